"""What people have done that affects a payout, each with its author and any reason.

Programs read these concerns. People get ../changes/, which needs no list of actions to be complete.
The journal and the plans are kept for ever. The audit trail is bounded, so a gap in it is reported.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from super_node.commands import MOST
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plan_replies import ListedPlanChange
from super_node.ledger.money.plans import read_plan
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns.corrections import corrections_in
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.lookups import frozen_plan, recorded_details, totals_of
from super_node.operations.payouts.partial_periods import expected_plan
from super_node.pay.currency_units import display
from super_node.pay.plan import Plan, in_words
from super_node.runtime.formatting import short_duration
from super_node.runtime.wording import abridged, moment_label, owner_label, payout_label, service_label

_BY_HAND = (
    JournalAction.ADJUST,
    JournalAction.MOVE,
    JournalAction.TAKE_BACK,
    JournalAction.REVIVE,
    JournalAction.REOPEN,
)


def _by(change: ListedTransaction | ListedAuditEntry | ListedPlanChange) -> str:
    return f"by {change.user} on {moment_label(change.at)}"


# --- The books


def in_books(scope: Scope) -> Iterator[Concern]:
    """Yield what was entered by hand and is in no payout that was sent, the largest amount first."""
    payout = scope.payout
    sent = {earlier.name for earlier, _ in scope.sent}
    last_serial = payout.books.opened.serial if payout.books else MOST
    by_hand = []
    paid_up_to: dict[str, int] = {}  # a serial number for each owner
    for transaction in scope.transactions(scope.previous_serial):
        if transaction.serial > last_serial:
            break
        if _is_by_hand(transaction) and transaction.currency == payout.plan.currency:
            by_hand.append(transaction)
        elif transaction.action == JournalAction.BOOK and transaction.payout in sent:
            for entry in transaction.entries:
                paid_up_to[entry.owner] = transaction.serial

    by_hand.sort(key=lambda transaction: journal.exact(transaction.entries[0].amount), reverse=True)
    for transaction in by_hand:
        owners = [entry.owner for entry in transaction.entries]
        unpaid = [owner for owner in owners if paid_up_to.get(owner, 0) < transaction.serial]
        if any(scope.covers(owner) for owner in unpaid) and not _is_paid_since(scope, transaction):
            code, text = _entered(transaction)
            yield Concern(code, f"{text} {_by(transaction)}: {transaction.reason}", owners)


def _is_paid_since(scope: Scope, transaction: ListedTransaction) -> bool:
    """Whether a transaction has reopened a payment that is paid again, so that nothing remains of it."""
    if transaction.action != JournalAction.REOPEN:
        return False
    payments = scope.client.money.find([transaction.entries[0].payment])
    return any(payment.state == PaymentState.PAID for payment in payments)


def _is_by_hand(transaction: ListedTransaction) -> bool:
    """A move without a key follows from a new owner, or from a restore. changes/ adds its concern."""
    if transaction.action == JournalAction.MOVE and not transaction.key:
        return False
    return transaction.action in _BY_HAND


def _entered(transaction: ListedTransaction) -> tuple[ConcernCode, str]:
    """Return the code and the description of a transaction that was entered by hand."""
    entry = transaction.entries[0]
    amount = display(entry.amount, transaction.currency)
    owner = owner_label(entry.owner)
    is_credit = entry.credit == BookAccount.OWED

    if transaction.action == JournalAction.ADJUST and transaction.key.startswith(journal.UNDO_OF):
        kind = "deduction" if is_credit else "bonus"
        return ConcernCode.ADJUSTMENT, f"a {kind} of {amount} for {owner} was undone"

    if transaction.action == JournalAction.ADJUST:
        kind = "bonus" if is_credit else "deduction"
        return ConcernCode.ADJUSTMENT, f"a {kind} of {amount} for {owner} was entered"

    if transaction.action == JournalAction.MOVE:
        kind = "debt" if is_credit else "balance"
        target = owner_label(transaction.entries[1].owner)
        return ConcernCode.MOVE, f"a {kind} of {amount} was moved from {owner} to {target}"

    if transaction.action == JournalAction.TAKE_BACK:
        state = "returned"
    elif transaction.action == JournalAction.REOPEN:
        state = "pending instead of paid"
    else:
        state = "paid after all"
    if entry.kind == JournalEntryKind.REFUNDED:
        amount = f"overpaid {amount}"
    text = f"the {amount} for {owner} in {payout_label(transaction.payout)} were marked as {state}"
    return ConcernCode.SETTLED_BY_HAND, text


def unapproved_credits(scope: Scope) -> Iterator[Concern]:
    """Yield the earlier payouts that have credited balances although only their maker has seen them."""
    if journal.is_zero(scope.payout.result.totals.carried_in):
        return

    for payout in scope.earlier:
        if payout is scope.previous:
            break
        sums = totals_of(payout)
        if sums and sums.remainder == sums.budget and journal.is_zero(sums.total):  # it has credited nothing
            continue
        books = scope.books_of(payout.name)
        if books is None or books.approved:  # a lapsed approval still covers the amounts
            continue

        carries_everything = not any(books.states.values())  # such a payout requires no approval
        if books.lacks_approval or carries_everything:
            text = (
                f"the balances may come from {payout_label(payout.name)}, which was made {_by(books.opened)}"
            )
            yield Concern(ConcernCode.EARLIER_PERIODS, f"{text} and is not approved: review that payout too")


def of_token(scope: Scope) -> Iterator[Concern]:
    """Yield a token that is not that of the previous Safe file, or not the first one named for the payout."""
    books = scope.payout.books
    if books is None or books.approval is None or not books.approval.tokens:
        return

    approvals = books.approval.tokens
    latest = approvals[-1].token.lower()
    before = _previous_token(scope) or approvals[0].token
    if before.lower() != latest:
        first = next(approval for approval in approvals if approval.token.lower() == latest)
        text = f"the token was changed from {before} to {first.token} by {first.user}"
        yield Concern(ConcernCode.CHANGED_TOKEN, text)


def _previous_token(scope: Scope) -> str | None:
    for _, books in scope.sent:
        for export in reversed(books.exports):
            details = recorded_details(export)
            if details and details.token:
                return details.token
    return None


# --- The plan


def of_plan(scope: Scope) -> Iterator[Concern]:
    """Yield how the payout's plan differs from its period's, and that plan from the previous period's."""
    payout = scope.payout
    period = payout.period
    if not period.until or (payout.recorded and payout.recorded.is_from_list):  # it has no plan
        return

    period_plan = scope.client.plan.show(period.name)
    before = _previous_plan(scope)
    subject = f"this payout, made {_by(payout.books.opened)}," if payout.books else "this payout"
    if period_plan is None or period_plan.change is None or (plan := period_plan.plan) is None:
        if before and before != payout.plan:
            difference = plan_difference(before, payout.plan, period.kind)
            yield Concern(ConcernCode.CHANGED_PLAN, f"{subject} differs from the previous one: {difference}")
        return

    if payout.plan not in (plan, expected_plan(period, plan)):
        text = f"{subject} overrides the period's plan: {plan_difference(plan, payout.plan, period.kind)}"
        yield Concern(ConcernCode.OVERRIDDEN_PLAN, text)
    if before and before != plan:
        yield _changed_plan(period_plan.change, before, plan, period)


def _changed_plan(
    change: ListedPlanChange | ListedAuditEntry, before: Plan, after: Plan, period: ListedPeriod
) -> Concern:
    text = f"the plan was changed {_by(change)}: {plan_difference(before, after, period.kind)}"
    return Concern(ConcernCode.CHANGED_PLAN, text)


def _previous_plan(scope: Scope) -> Plan | None:
    if scope.preceding is None or scope.preceding.is_from_list:
        return None
    period_plan = scope.client.plan.show(scope.preceding.period)
    if period_plan and period_plan.plan:
        return period_plan.plan
    return frozen_plan(scope.preceding)


def plan_difference(before: Plan, after: Plan, unit: str) -> str:
    """Return what a plan has instead of another, in words."""
    if before.pool and after.pool and replace(before, pool=after.pool) == after:
        return f"the pool is {display(after.pool, after.currency)} instead of {display(before.pool)}"
    return f"{in_words(after, unit)} Before: {in_words(before, unit)}"


# --- The audit trail


def _audited_since(scope: Scope) -> tuple[int, int]:
    """Return from when the audit trail matters, and when the previous payout began."""
    since = scope.payout.period.begins_at
    previous_at = 0
    if scope.previous:
        previous_at = scope.previous.begun_at or 0
        if not since or previous_at < since:
            since = previous_at
    return since, previous_at


def gap_in_audit_trail(scope: Scope) -> Iterator[Concern]:
    """Yield a concern if the trail has dropped entries that matter."""
    since, _ = _audited_since(scope)
    _, known_from = scope.audit(since)
    if known_from:
        yield Concern(
            ConcernCode.UNKNOWN,
            f"the cluster's audit trail begins on {moment_label(known_from)}, so earlier excuses and changes "
            "of services and owners lack their authors, and may not be listed",
        )


def in_audit_trail(scope: Scope) -> Iterator[Concern]:
    """Yield the excuses, and the changes of services and of the owners' accounts."""
    payout = scope.payout
    since, previous_at = _audited_since(scope)
    entries, _ = scope.audit(since)
    yield from _changed_payees(scope, entries, since=max(since, previous_at))

    # The other changes affect the amounts, so they count only until the payout was made.
    entries = [entry for entry in entries if since <= entry.at <= scope.made_at]

    yield from corrections_in(payout, entries)
    yield from _excuses(scope, entries, previous_at)
    if scope.preceding is None:  # so `of_plan` has nothing to compare with
        yield from _replaced_plans(payout.period, entries)
    yield from _changed_services(scope, entries)


def _changed_payees(scope: Scope, entries: Sequence[ListedAuditEntry], since: int) -> Iterator[Concern]:
    fields = {AuditAction.OWNER_ACCOUNT: "account", AuditAction.OWNER_HOLDER: "account holder"}
    for entry in entries:
        if entry.action not in fields or entry.at < since:
            continue
        if entry.owner and entry.owner in scope.unsent:
            text = f"the {fields[entry.action]} of {owner_label(entry.owner)} {_from_to(entry)} {_by(entry)}"
            yield Concern(ConcernCode.PAYEE, text, [entry.owner])


def _changed_services(scope: Scope, entries: Sequence[ListedAuditEntry]) -> Iterator[Concern]:
    period = scope.payout.period
    services = {line.follower for line in scope.payout.result.lines}
    for entry in entries:
        if entry.follower not in services or entry.at < period.begins_at:
            continue
        is_first_owner = entry.action == AuditAction.OWNER and not entry.old  # who also gets the time before
        if entry.at >= period.until and not is_first_owner:
            continue
        if concern := _of_service(scope, entry):
            yield concern


def _replaced_plans(period: ListedPeriod, entries: Sequence[ListedAuditEntry]) -> Iterator[Concern]:
    for entry in entries:
        if entry.action == AuditAction.PLAN and entry.old and entry.new["period"] == period.name:
            before = read_plan(entry.old["plan"] or "")
            after = read_plan(entry.new["plan"] or "")
            if before and after and before != after:
                yield _changed_plan(entry, before, after, period)


def _from_to(entry: ListedAuditEntry) -> str:
    return f"was changed from {entry.old or 'none'} to {entry.new or 'none'}"


def _of_service(scope: Scope, entry: ListedAuditEntry) -> Concern | None:
    owners = [entry.owner] if entry.owner else []
    match entry.action:
        case AuditAction.WEIGHT | AuditAction.GROUP:
            code = ConcernCode.WEIGHT if entry.action == AuditAction.WEIGHT else ConcernCode.GROUP
            text = f"the {entry.action} of {_service(entry)} {_from_to(entry)} {_by(entry)}"
        case AuditAction.OWNER:
            code = ConcernCode.TRANSFER
            owners = [owner for owner in (entry.old, entry.new) if owner]
            target = owner_label(entry.new) if entry.new else "nobody"
            text = f"service {_service(entry)} was transferred to {target} {_by(entry)}"
        case AuditAction.ADD if scope.earlier:  # for the first payout, every service is new
            code = ConcernCode.ENROLLMENT
            text = (
                f"service {_service(entry)} was added with weight {entry.new.get('weight', 1)} {_by(entry)}"
            )
        case AuditAction.RETIRE | AuditAction.REMOVE:
            code = ConcernCode.ENROLLMENT
            text = f"service {_service(entry)} was {entry.new} {_by(entry)}"
        case AuditAction.POINTS_ADJUST if scope.payout.plan.basis == "points":
            code = ConcernCode.POINTS
            points = entry.new["balance"] - entry.old["balance"]
            text = (
                f"service {_service(entry)} was given {points:+,} points {_by(entry)}: {entry.new['reason']}"
            )
        case _:
            return None
    return Concern(code, text, owners, services=[entry.follower or ""])


def _service(entry: ListedAuditEntry) -> str:
    owner = owner_label(entry.owner) if entry.owner else "no owner"
    return f"{service_label(entry.follower or '')} ({owner})"


def _excuses(scope: Scope, entries: Sequence[ListedAuditEntry], previous_at: int) -> Iterator[Concern]:
    """Yield one concern for each excuse that has changed this period or given back pay."""
    period = scope.payout.period
    excuses = {}  # by id
    effects = []  # of an excuse on one service
    withdrawn = set()
    for entry in entries:
        if entry.action == AuditAction.EXCUSE_BEGIN:
            excuses[entry.new["id"]] = entry
        elif entry.action == AuditAction.EXCUSE:
            effects.append(entry)
        elif entry.action == AuditAction.WITHDRAW and entry.new["from"] < period.until:
            withdrawn.add((entry.new["id"], entry.follower))

    with_back_pay = {row.follower for row in scope.payout.result.back_pay}
    by_excuse: dict[str, list[ListedAuditEntry]] = defaultdict(list)
    for effect in effects:
        excuse = excuses.get(effect.new["id"])
        if excuse is None:
            continue
        gives_back_pay = effect.follower in with_back_pay and effect.at >= previous_at
        if excuse.concerns(period) or gives_back_pay:
            by_excuse[effect.new["id"]].append(effect)

    for excuse_id, parts in by_excuse.items():
        excuse = excuses[excuse_id]
        excused_s = sum(part.old["down_s"] - part.new["down_s"] for part in parts)
        services = abridged([_service(part) for part in parts])
        text = (
            f"{short_duration(excused_s)} of downtime of {services} "
            f"since {moment_label(excuse.new['from'])} was excused {_by(excuse)}: {excuse.new['reason']}"
        )
        if all((excuse_id, part.follower) in withdrawn for part in parts):
            text += " (withdrawn later)"
        owners = sorted({part.owner for part in parts if part.owner})
        yield Concern(ConcernCode.EXCUSE, text, owners, services=[part.follower or "" for part in parts])
