"""Decides what waits for the staff, and for whom. The start page, the navigation and the mails render it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum, StrEnum, auto
from typing import NamedTuple
from urllib.parse import urlencode

from super_node.ledger.enrollment.logins import LoginRole
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.journal import decimals_of, sum_of
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.notification.work_replies import (
    MAX_LISTED_OWNERS,
    Colleague,
    OpenPayments,
    OwedOwner,
    PayoutInForce,
    WorkFacts,
)
from super_node.operations.payouts.payment_files import can_express
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import counted, listed
from super_node.runtime.titles import payout_phrase, period_title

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
    BY_HAND = auto()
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
    TaskKind.BY_HAND,
    TaskKind.CONFIRM,
    TaskKind.REPAY,
    TaskKind.STAFF,
)
# What to do, with {} for the subject; why; and the label of its button.
_TEXTS = {
    TaskKind.PROBLEMS: ("Fix {} of the cluster", "The cluster's page names each cause and its fix.", "Open"),
    TaskKind.FINISH: (
        "Finish {}",
        "It was interrupted, and no other payout can be made until then.",
        "Finish",
    ),
    TaskKind.REQUESTS: ("Decide {}", "A dispute or a new account can change the next payout.", "Decide"),
    TaskKind.PLAN: (
        "Set a pay plan for {}",
        "The period has ended, and cannot be paid without a plan.",
        "Set",
    ),
    TaskKind.PAY: (
        "Review and pay {}",
        "The period has ended. Check the amounts, and make the payout.",
        "Review",
    ),
    TaskKind.APPROVE: ("Approve {}", "A second person must check its amounts and accounts.", "Approve"),
    TaskKind.FIND_APPROVER: (
        "Invite a second person to approve {}",
        "Nobody who can approve it has an email address.",
        "Invite",
    ),
    TaskKind.EXPORT: ("Send {}", "The payout's page has the payments that remain to be sent.", "Send"),
    TaskKind.BY_HAND: (
        "Pay {} by hand",
        "No payment file has this money. Send it, and mark it as paid.",
        "Pay",
    ),
    TaskKind.CONFIRM: (
        "Confirm {}",
        "Once the bank has sent the money, upload its statement, or mark the payout as paid.",
        "Confirm",
    ),
    TaskKind.RETURNED: (
        "Check the account of {}",
        "A payment was returned. The next payout goes to the same account.",
        "Check",
    ),
    TaskKind.REPAY: (
        "Pay {} again",
        "A payment was returned, and the account has been changed since.",
        "Pay",
    ),
    TaskKind.ACCOUNT: ("Enter an account for {}", "This owner is owed money, and cannot be paid.", "Enter"),
    TaskKind.LEAVING: (
        "Pay the rest to {}",
        "This owner has no service left, and is still owed money.",
        "Pay",
    ),
    TaskKind.STAFF: (
        "Confirm or reject the login of {}",
        "A change to the staff requires a second person.",
        "Confirm",
    ),
    TaskKind.INVITE: (
        "Invite {}",
        "Without an invitation, an owner cannot open the links in their mails.",
        "Invite",
    ),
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
    amount: str = ""  # with its currency
    period: str = ""  # to plan or to pay; the facts do not have its amount
    payout: str = ""

    @property
    def key(self) -> str:
        """A task with another key is new. Paying by hand is only the rest of sending a payout."""
        step = TaskKind.EXPORT if self.step is TaskKind.BY_HAND else self.step
        return f"{step} {self.identity or self.path}"

    @property
    def text(self) -> str:
        """What to do, with the amount."""
        text = _TEXTS[self.step][0].format(self.subject)
        return f"{text}: {self.amount}" if self.amount else text

    @property
    def why(self) -> str:
        """A sentence or two of explanation."""
        return _TEXTS[self.step][1]

    @property
    def action(self) -> str:
        """The label of its button."""
        return _TEXTS[self.step][2]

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
        path = f"/payouts/periods/{period.name}"
        yield Task(TaskKind.PAY, period_title(period.name), path, period.since, period=period.name)
    for period in facts.unplanned:
        path = f"/plan?period={period.name}"
        yield Task(
            TaskKind.PLAN, period_title(period.name), path, period.since, identity="first", period=period.name
        )
    for payout in facts.interrupted:
        if facts.at >= payout.since + INTERRUPTED_AFTER_MS:
            path = _payout_path(payout.name)
            yield Task(TaskKind.FINISH, payout_phrase(payout.name), path, payout.since, payout=payout.name)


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
            task = _sending(payout) if step is TaskKind.EXPORT else _payout_task(step, payout)
            yield task._replace(mail=mail)
            if step is TaskKind.EXPORT and payout.states[PaymentState.EXPORTED]:
                yield _payout_task(TaskKind.CONFIRM, payout)._replace(mail=Mail.NEVER, identity="in part")
        if age_ms >= SKIPPED_AFTER_MS or step is None:
            left_at.append(step)


def _payout_task(step: TaskKind, payout: PayoutInForce) -> Task:
    amount = ""
    if remaining := payout.remaining:
        amount = display(_amount_of(step, remaining), remaining.currency)
    return Task(
        step,
        payout_phrase(payout.name),
        _payout_path(payout.name),
        payout.since,
        excluded=payout.excluded_approver,
        identity=f"{payout.name} {payout.approvals}",
        amount=amount,
        payout=payout.name,
    )


def _amount_of(step: TaskKind, remaining: OpenPayments) -> str:
    """An approval covers all open payments, because a new file would also have those that were exported."""
    if step is TaskKind.APPROVE:
        return sum_of([remaining.unsent, remaining.sent])
    return remaining.sent if step is TaskKind.CONFIRM else remaining.unsent


def _sending(payout: PayoutInForce) -> Task:
    """Return the task for the payments that are not sent. It never asks for a file that was downloaded."""
    task = _payout_task(TaskKind.EXPORT, payout)
    remaining = payout.remaining
    if remaining is None or remaining.formats is None:
        return task
    decimals = decimals_of(remaining.unsent)
    if any(can_express(name, remaining.currency, decimals) for name in remaining.formats):
        return task

    count = payout.states[PaymentState.DUE]
    owners = listed(remaining.names) if count == len(remaining.names) else counted(count, "owner")
    amount = task.amount if count == 1 else f"a total of {task.amount}"
    return task._replace(step=TaskKind.BY_HAND, subject=f"{owners} {amount}", amount="")


def _owner_task(step: TaskKind, payee: OwedOwner, path: str) -> Task:
    amount = display(payee.owed, payee.currency) if payee.owed else ""
    return Task(step, payee.name, path, payee.since, amount=amount)


def _approval(facts: WorkFacts, payout: PayoutInForce) -> Iterator[Task]:
    task = _payout_task(TaskKind.APPROVE, payout)
    yield task
    if not any(_can_be_asked_to_approve(colleague, payout) for colleague in facts.staff):
        yield task._replace(step=TaskKind.FIND_APPROVER, path="/people", excluded="")


def _can_be_asked_to_approve(colleague: Colleague, payout: PayoutInForce) -> bool:
    if colleague.user == payout.excluded_approver:
        return False
    if colleague.role not in (LoginRole.OPERATOR, LoginRole.TREASURER, LoginRole.OTHER):
        return False
    return bool(colleague.email) or colleague.has_paid


def _of_people(facts: WorkFacts) -> Iterator[Task]:
    """Yield the tasks that concern owners and staff."""
    for payee in facts.returned:
        if payee.has_new_account:
            query = urlencode({"currency": payee.currency, "owner": payee.id})
            yield _owner_task(TaskKind.REPAY, payee, f"/payouts/owed?{query}")
        else:
            yield _owner_task(TaskKind.RETURNED, payee, f"/owners/{payee.id}/edit")

    for payee in facts.without_account:
        yield _owner_task(TaskKind.ACCOUNT, payee, f"/owners/{payee.id}/edit")

    returned_owners = {payee.id for payee in facts.returned}
    for payee in facts.leaving:
        if payee.id not in returned_owners:
            yield _owner_task(TaskKind.LEAVING, payee, f"/owners/{payee.id}/leave")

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
