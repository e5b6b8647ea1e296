"""What people have changed that affects a payout, each with its author and any reason.

The journal and the plans are kept for ever. The audit trail is bounded, so a gap in it is reported.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import takewhile

from msgspec.structs import replace

from super_node.commands import MOST
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal_kinds import BookAccount, EntryKind, JournalAction
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plan_replies import ListedPlanChange
from super_node.ledger.money.plans import read_plan
from super_node.operations.payouts.concern import Code, Concern
from super_node.operations.payouts.concerns.corrections import corrections_in
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.exports import recorded_details
from super_node.operations.payouts.lookups import frozen_plan, totals_of
from super_node.operations.payouts.money_list import some
from super_node.operations.payouts.old_books import read_journal, read_payout_state, read_period_plan
from super_node.operations.payouts.statement_facts import read_audit
from super_node.pay.history import Entry
from super_node.pay.money import display
from super_node.pay.plan import Plan, in_words
from super_node.runtime.formatting import duration
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import moment_label, owner_label, service_label

_BY_HAND = (
    JournalAction.ADJUST,
    JournalAction.MOVE,
    JournalAction.TAKE_BACK,
    JournalAction.REVIVE,
    JournalAction.REOPEN,
)


def _by(change: ListedTransaction | Entry | ListedPlanChange) -> str:
    return f"by {change.user} on {moment_label(change.at)}"


# --- The books


def in_books(scope: Scope) -> Iterator[Concern]:
    """Yield what was entered by hand and is in no payout that was sent, the largest amount first."""
    payout = scope.payout
    sent = {each.name for each, _ in scope.sent}
    after = scope.previous_serial
    by_hand = []
    paid_up_to: dict[str, int] = {}  # a serial number for each owner
    for each in read_journal(scope.cluster, after, payout.books.opened.serial if payout.books else MOST):
        is_automatic = each.action == JournalAction.MOVE and not each.key  # to a service's first owner
        if each.action in _BY_HAND and each.currency == payout.plan.currency and not is_automatic:
            by_hand.append(each)
        elif each.action == JournalAction.BOOK and each.payout in sent:
            paid_up_to.update((entry.owner, each.serial) for entry in each.entries)
    for each in sorted(by_hand, key=lambda each: -journal.exact(each.entries[0].amount)):
        unpaid = {entry.owner for entry in each.entries if paid_up_to.get(entry.owner, 0) < each.serial}
        if unpaid and (payout.period.name or unpaid & scope.owners):
            code, what = _entered(each)
            yield Concern(code, f"{what} {_by(each)}: {each.reason}", [it.owner for it in each.entries])


def _entered(transaction: ListedTransaction) -> tuple[Code, str]:
    entry = transaction.entries[0]
    amount = display(entry.amount, transaction.currency)
    owner = owner_label(entry.owner)
    is_credit = entry.credit == BookAccount.OWED
    if transaction.action == JournalAction.ADJUST:
        return (
            Code.ADJUSTMENT,
            f"a {'bonus' if is_credit else 'deduction'} of {amount} for {owner} was entered",
        )
    if transaction.action == JournalAction.MOVE:
        target = owner_label(transaction.entries[1].owner)
        return (
            Code.MOVE,
            f"a {'debt' if is_credit else 'balance'} of {amount} was moved from {owner} to {target}",
        )
    state = "returned" if transaction.action == JournalAction.TAKE_BACK else "paid after all"
    if transaction.action == JournalAction.REOPEN:
        state = "pending instead of paid"
    if entry.kind == EntryKind.REFUNDED:
        amount = f"overpaid {amount}"
    return (
        Code.SETTLED_BY_HAND,
        f"the {amount} for {owner} in payout {transaction.payout} were marked as {state}",
    )


def unapproved_credits(scope: Scope) -> Iterator[Concern]:
    """Yield the earlier payouts that have credited balances although only their maker has seen them."""
    if journal.is_zero(scope.payout.result.totals.carried_in):
        return
    for each in takewhile(lambda each: each is not scope.previous, scope.earlier):
        sums = totals_of(each)
        if sums and sums.remainder == sums.budget and journal.is_zero(sums.total):  # it has credited nothing
            continue
        books = read_payout_state(scope.cluster, each.name)
        # A payout that carries everything requires no approval. A lapsed approval still covers the amounts.
        if books and not books.approved and (books.lacks_approval or not any(books.states.values())):
            text = f"the balances may come from payout {each.name}, which was made {_by(books.opened)}"
            yield Concern(Code.EARLIER_PERIODS, f"{text} and is not approved: review that payout too")


def of_token(scope: Scope) -> Iterator[Concern]:
    """Yield a token that is not that of the previous Safe file, or not the first one named for the payout."""
    books = scope.payout.books
    named = books.approval.tokens if books and books.approval else []
    if not named:
        return
    latest = named[-1].token.lower()
    details = (recorded_details(each) for _, sent in scope.sent for each in reversed(sent.exports))
    before = next((each.token for each in details if each and each.token), named[0].token)
    if before.lower() != latest:
        first = next(each for each in named if each.token.lower() == latest)
        yield Concern(
            Code.CHANGED_TOKEN, f"the token was changed from {before} to {first.token} by {first.user}"
        )


# --- The plan


def of_plan(scope: Scope) -> Iterator[Concern]:
    """Yield how the payout's plan differs from its period's, and that plan from the previous period's."""
    payout = scope.payout
    period = payout.period
    if not period.until or (payout.recorded and not payout.recorded.sha256):  # it has no plan
        return
    planned = read_period_plan(scope.cluster, period.name)
    before = _previous_plan(scope)
    subject = f"this payout, made {_by(payout.books.opened)}," if payout.books else "this payout"
    if planned is None or planned.change is None or (plan := planned.plan) is None:
        if before and before != payout.plan:
            text = f"{subject} differs from the previous one: {_difference(before, payout.plan, period.kind)}"
            yield Concern(Code.CHANGED_PLAN, text)
        return
    if payout.plan != plan:
        text = f"{subject} overrides the period's plan: {_difference(plan, payout.plan, period.kind)}"
        yield Concern(Code.OVERRIDDEN_PLAN, text)
    if before and before != plan:
        yield _changed_plan(planned.change, before, plan, period)


def _changed_plan(
    change: ListedPlanChange | Entry, before: Plan, after: Plan, period: ListedPeriod
) -> Concern:
    text = f"the plan was changed {_by(change)}: {_difference(before, after, period.kind)}"
    return Concern(Code.CHANGED_PLAN, text)


def _previous_plan(scope: Scope) -> Plan | None:
    if scope.preceding is None or not scope.preceding.sha256:
        return None
    planned = read_period_plan(scope.cluster, scope.preceding.period)
    return (planned.plan if planned else None) or frozen_plan(scope.preceding)


def _difference(before: Plan, after: Plan, unit: str) -> str:
    if before.pool and after.pool and replace(before, pool=after.pool) == after:
        return f"the pool is {display(after.pool, after.currency)} instead of {display(before.pool)}"
    return f"{in_words(after, unit)} Before: {in_words(before, unit)}"


# --- The audit trail


def in_audit_trail(scope: Scope) -> Iterator[Concern]:
    """Yield the excuses, and the changes of services and of the owners' accounts."""
    payout = scope.payout
    previous_at = (scope.previous.begun_at or 0) if scope.previous else 0
    since = payout.period.begins_at
    if scope.previous and (not since or previous_at < since):
        since = previous_at
    entries, known_from = read_audit(scope.cluster, since)
    if known_from:
        yield Concern(
            Code.UNKNOWN,
            f"the cluster's audit trail begins on {moment_label(known_from)}, so earlier excuses and changes "
            "of services and owners are not listed",
        )
    for each in entries:
        is_payee = each.action in ("owner.account", "owner.holder") and each.at >= max(since, previous_at)
        if is_payee and each.owner and each.owner in scope.unsent:
            field = "account" if each.action == "owner.account" else "account holder"
            text = f"the {field} of {owner_label(each.owner)} {_from_to(each)} {_by(each)}"
            yield Concern(Code.PAYEE, text, [each.owner])
    made_at = (payout.recorded.complete_at or MOST) if payout.recorded else MOST
    entries = [each for each in entries if since <= each.at <= made_at]
    yield from corrections_in(payout, entries)
    yield from _excuses(scope, entries, previous_at)
    if scope.preceding is None:  # so `of_plan` has nothing to compare with
        yield from _replaced_plans(payout.period, entries)
    services = {line.follower for line in payout.result.lines}
    for each in entries:
        is_first_owner = each.action == "owner" and not each.old  # who also gets the time before
        counts = payout.period.begins_at <= each.at and (each.at < payout.period.until or is_first_owner)
        if counts and each.follower in services and (concern := _of_service(scope, each)):
            yield concern
    free_in_steps(entries)


def _replaced_plans(period: ListedPeriod, entries: Sequence[Entry]) -> Iterator[Concern]:
    for each in entries:
        if each.action == "plan" and each.old and each.new["period"] == period.name:
            before, after = (read_plan(side["plan"] or "") for side in (each.old, each.new))
            if before and after and before != after:
                yield _changed_plan(each, before, after, period)


def _from_to(entry: Entry) -> str:
    return f"was changed from {entry.old or 'none'} to {entry.new or 'none'}"


def _of_service(scope: Scope, entry: Entry) -> Concern | None:
    owners = [entry.owner] if entry.owner else []
    match entry.action:
        case "weight" | "group":
            code = Code(entry.action)
            text = f"the {entry.action} of {_service(entry)} {_from_to(entry)} {_by(entry)}"
        case "owner":
            code = Code.TRANSFER
            owners = [each for each in (entry.old, entry.new) if each]
            target = owner_label(entry.new) if entry.new else "nobody"
            text = f"service {_service(entry)} was transferred to {target} {_by(entry)}"
        case "add" if scope.earlier:  # for the first payout, every service is new
            code = Code.ENROLLMENT
            text = (
                f"service {_service(entry)} was added with weight {entry.new.get('weight', 1)} {_by(entry)}"
            )
        case "retire" | "remove":
            code = Code.ENROLLMENT
            text = f"service {_service(entry)} was {entry.new} {_by(entry)}"
        case "adjustment" if scope.payout.plan.basis == "points":
            code = Code.POINTS
            points = entry.new["balance"] - entry.old["balance"]
            text = (
                f"service {_service(entry)} was given {points:+,} points {_by(entry)}: {entry.new['reason']}"
            )
        case _:
            return None
    return Concern(code, text, owners)


def _service(entry: Entry) -> str:
    return (
        f"{service_label(entry.follower or '')} ({owner_label(entry.owner) if entry.owner else 'no owner'})"
    )


def _excuses(scope: Scope, entries: Sequence[Entry], previous_at: int) -> Iterator[Concern]:
    """Yield one concern for each correction that has changed this period or given back pay."""
    period = scope.payout.period
    windows = {each.new["id"]: each for each in entries if each.action == "correction"}
    withdrawn = {
        (each.new["id"], each.follower)
        for each in entries
        if each.action == AuditAction.WITHDRAW and each.new["from"] < period.until
    }
    with_back_pay = {each.follower for each in scope.payout.result.back_pay}
    excused: dict[str, list[Entry]] = defaultdict(list)
    for each in entries:
        if each.action == "excuse" and (window := windows.get(each.new["id"])):
            is_in_period = window.new["from"] < period.until and period.begins_at < window.new["until"]
            if is_in_period or (each.follower in with_back_pay and each.at >= previous_at):
                excused[each.new["id"]].append(each)
    for key, parts in excused.items():
        window = windows[key]
        downtime = duration(str(sum(each.old["down_s"] - each.new["down_s"] for each in parts)))
        text = (
            f"{downtime} of downtime of {some([*map(_service, parts)])} "
            f"since {moment_label(window.new['from'])} was excused {_by(window)}: {window.new['reason']}"
        )
        if all((key, each.follower) in withdrawn for each in parts):
            text += " (withdrawn later)"
        yield Concern(Code.EXCUSE, text, sorted({each.owner for each in parts if each.owner}))
