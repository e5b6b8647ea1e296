"""Decides what waits for the staff, and for whom. The start page, the navigation and the mails render it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum, StrEnum, auto
from typing import NamedTuple
from urllib.parse import urlencode

from super_node.ledger.enrollment.logins import LoginRole
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.notification.work_replies import MAX_LISTED_OWNERS, Colleague, PayoutInForce, WorkFacts
from super_node.runtime.formatting import counted

INTERRUPTED_AFTER_MS = 600_000  # until then, the payout is probably still being made
SKIPPED_AFTER_MS = 28 * DAY_MS  # a download or a confirmation that has waited so long was left out
HIDDEN_AFTER_MS = 90 * DAY_MS  # from then on, only the page of the payouts shows it


class TaskKind(StrEnum):
    """The kinds of work, in the order of the list."""

    PROBLEMS = auto()
    FINISH = auto()
    REQUESTS = auto()  # a dispute or a new account changes the next payout
    PLAN = auto()
    PAY = auto()
    APPROVE = auto()
    FIND_APPROVER = auto()
    EXPORT = auto()
    CONFIRM = auto()
    RETURNED = auto()
    REPAY = auto()
    ACCOUNT = auto()
    LEAVING = auto()
    STAFF = auto()
    INVITE = auto()


class Mail(Enum):
    """When a task causes a mail. Every mail lists all tasks of its recipient."""

    AT_ONCE = auto()
    AS_REMINDER = auto()  # a notice has announced it
    NEVER = auto()


_OF_TREASURERS = (
    TaskKind.FINISH,
    TaskKind.PAY,
    TaskKind.APPROVE,
    TaskKind.EXPORT,
    TaskKind.CONFIRM,
    TaskKind.REPAY,
    TaskKind.STAFF,
)
# What to do, with {} for the subject, and why.
_TEXTS = {
    TaskKind.PROBLEMS: ("Fix {} of the cluster", "The cluster's page names each cause and its fix."),
    TaskKind.FINISH: ("Finish payout {}", "It was interrupted, and no other payout can be made until then."),
    TaskKind.REQUESTS: ("Decide {}", "A dispute or a new account can change the next payout."),
    TaskKind.PLAN: ("Set a pay plan for {}", "The period has ended, and cannot be paid without a plan."),
    TaskKind.PAY: ("Review and pay {}", "The period has ended. Check the amounts, and make the payout."),
    TaskKind.APPROVE: ("Approve payout {}", "A second person must check its amounts and accounts."),
    TaskKind.FIND_APPROVER: (
        "Invite a second person for payout {}",
        "No other user can be asked to approve it.",
    ),
    TaskKind.EXPORT: ("Send the payments of {}", "Download the payment file for your bank, or pay by hand."),
    TaskKind.CONFIRM: (
        "Confirm the payments of {}",
        "Once the bank has executed the file, upload its statement, or mark the payout as paid.",
    ),
    TaskKind.RETURNED: (
        "Check the account of {}",
        "A payment was returned. The next payout goes to the same account.",
    ),
    TaskKind.REPAY: ("Pay {} again", "A payment was returned, and the account has been changed since."),
    TaskKind.ACCOUNT: ("Enter an account for {}", "This owner is owed money, and cannot be paid."),
    TaskKind.LEAVING: ("Pay the rest to {}", "This owner has no service left, and is still owed money."),
    TaskKind.STAFF: ("Confirm or reject the login of {}", "A change to the staff requires a second person."),
    TaskKind.INVITE: ("Invite {}", "Without an invitation, an owner cannot open the links in their mails."),
}


class Task(NamedTuple):
    """One thing to do. path: its page, below web.url. since: 0 if unknown, which means no reminders."""

    step: TaskKind
    subject: str
    path: str
    since: int = 0
    mail: Mail = Mail.AT_ONCE
    excluded: str = ""  # the user who cannot do it
    weight: int = 1  # in the navigation's counts
    identity: str = ""  # if the path does not identify it

    @property
    def key(self) -> str:
        """A task with another key is new."""
        return f"{self.step} {self.identity or self.path}"

    @property
    def text(self) -> str:
        """What to do."""
        return _TEXTS[self.step][0].format(self.subject)

    @property
    def why(self) -> str:
        """A sentence or two of explanation."""
        return _TEXTS[self.step][1]

    def is_for(self, user: str, role: str) -> bool:
        """Whether it waits for this user. Operators share the treasurers' work, so either may be absent."""
        has_role = role == LoginRole.OPERATOR or (role == LoginRole.TREASURER and self.step in _OF_TREASURERS)
        return has_role and user != self.excluded


def pending_work(facts: WorkFacts, problems: int = 0) -> list[Task]:
    """Return the tasks of all staff. problems: how many the cluster has; they have alerts of their own."""
    tasks = [*_of_periods(facts), *_of_payouts(facts), *_of_people(facts)]
    if problems:
        subject = counted(problems, "problem")
        tasks.append(Task(TaskKind.PROBLEMS, subject, "/cluster", mail=Mail.NEVER, weight=problems))

    kinds_in_order = list(TaskKind)
    return sorted(tasks, key=lambda task: kinds_in_order.index(task.step))


def recipients(task: Task, facts: WorkFacts) -> list[str]:
    """Return the email addresses of the staff for whom a task waits.

    The permissions of an existing user without a role are not known here. Such a user counts as a treasurer
    after a payout of their own, or if there is nobody else to ask."""
    addresses = []
    without_role = []
    for colleague in facts.staff:
        if not colleague.email:
            continue
        if task.is_for(colleague.user, _role_of(colleague)):
            addresses.append(colleague.email)
        elif colleague.role == LoginRole.OTHER and task.is_for(colleague.user, LoginRole.TREASURER):
            without_role.append(colleague.email)
    return addresses or without_role


def _role_of(colleague: Colleague) -> str:
    return LoginRole.TREASURER if colleague.role == LoginRole.OTHER and colleague.has_paid else colleague.role


def payout_step(states: Mapping[PaymentState, int], lacks_approval: bool) -> TaskKind | None:
    """Return what a payout in force waits for. states: the number of its payments in each state."""
    if states[PaymentState.DUE]:
        return TaskKind.APPROVE if lacks_approval else TaskKind.EXPORT
    return TaskKind.CONFIRM if states[PaymentState.EXPORTED] else None


def _payout_path(name: str) -> str:
    return f"/payouts/payout?{urlencode({'name': name})}"


def _of_periods(facts: WorkFacts) -> Iterator[Task]:
    for period in facts.unpaid:
        yield Task(TaskKind.PAY, period.name, f"/payouts/periods/{period.name}", period.since)
    for period in facts.unplanned:
        yield Task(TaskKind.PLAN, period.name, f"/plan?period={period.name}", period.since, identity="first")
    for payout in facts.interrupted:
        if facts.at >= payout.since + INTERRUPTED_AFTER_MS:
            yield Task(TaskKind.FINISH, payout.name, _payout_path(payout.name), payout.since)


def _of_payouts(facts: WorkFacts) -> Iterator[Task]:
    """A step that was left out twice in a row is not part of this network's routine, and causes no mail."""
    left_at: list[TaskKind | None] = []
    for payout in facts.payouts:
        step = payout_step(payout.states, payout.lacks_approval)
        age_ms = facts.at - payout.since
        if step is TaskKind.APPROVE:
            yield from _approval(facts, payout)
        elif step and age_ms < HIDDEN_AFTER_MS:
            mail = Mail.NEVER if left_at[-2:] == [step, step] else Mail.AT_ONCE
            yield _payout_task(step, payout)._replace(mail=mail)
        if age_ms >= SKIPPED_AFTER_MS or step is None:
            left_at.append(step)


def _payout_task(step: TaskKind, payout: PayoutInForce) -> Task:
    identity = f"{payout.name} {payout.approvals}"
    path = _payout_path(payout.name)
    return Task(step, payout.name, path, payout.since, excluded=payout.excluded, identity=identity)


def _approval(facts: WorkFacts, payout: PayoutInForce) -> Iterator[Task]:
    task = _payout_task(TaskKind.APPROVE, payout)
    yield task
    if not any(_can_be_asked_to_approve(colleague, payout) for colleague in facts.staff):
        yield task._replace(step=TaskKind.FIND_APPROVER, path="/people", excluded="")


def _can_be_asked_to_approve(colleague: Colleague, payout: PayoutInForce) -> bool:
    if colleague.user == payout.excluded:
        return False
    if colleague.role not in (LoginRole.OPERATOR, LoginRole.TREASURER, LoginRole.OTHER):
        return False
    return bool(colleague.email) or colleague.has_paid


def _of_people(facts: WorkFacts) -> Iterator[Task]:
    """Yield the tasks that concern owners and staff."""
    for payee in facts.returned:
        if payee.has_new_account:
            query = urlencode({"currency": payee.currency, "owner": payee.id})
            yield Task(TaskKind.REPAY, payee.name, f"/payouts/owed?{query}", payee.since)
        else:
            yield Task(TaskKind.RETURNED, payee.name, f"/owners/{payee.id}/edit", payee.since)

    for payee in facts.without_account:
        yield Task(TaskKind.ACCOUNT, payee.name, f"/owners/{payee.id}/edit")

    returned_owners = {payee.id for payee in facts.returned}
    for payee in facts.leaving:
        if payee.id not in returned_owners:
            yield Task(TaskKind.LEAVING, payee.name, f"/owners/{payee.id}/leave")

    for proposal in facts.proposals:
        yield Task(
            TaskKind.STAFF,
            proposal.name,
            "/people/proposals",
            since=proposal.since,
            mail=Mail.AS_REMINDER,
            excluded=proposal.by,
        )

    if count := facts.requests:
        subject = counted(count, "request")
        yield Task(
            TaskKind.REQUESTS, subject, "/requests", facts.requested_at, Mail.AS_REMINDER, weight=count
        )

    if names := facts.uninvited:
        subject = ", ".join(names) if len(names) < MAX_LISTED_OWNERS else "the new owners"
        yield Task(TaskKind.INVITE, subject, "/people", identity=names[0])
