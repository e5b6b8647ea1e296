"""Payouts of points. A payout claims each follower's balance under one name, and happens once. The payout of
a period claims only that period's points (ledger/money/period_payouts.py).

A payout runs in batches, so that a million followers do not block the log. The ledger stores its progress, so
any client may request the next batch, repeat a batch, or resume an interrupted payout.

A follower may have a claim of its own whose id is the payout's name. The payout's claim then ends with
" (payout)": no follower may take such an id.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import dropwhile, islice
from typing import Annotated, Any

import msgspec

from super_node.commands import OK, READ, WRITE, RefusedError, Reply
from super_node.ledger import arguments, timekeeping
from super_node.ledger.arguments import PayoutName, RunId
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import MEMBER, Follower
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.money import back_pay, booking, payment_dates
from super_node.ledger.money.payment_dates import Noon
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.periods import MAX_LISTED
from super_node.ledger.money.plans import read_plan
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.notification import payout_notices
from super_node.ledger.points.balances import (
    PAYOUT_SUFFIX,
    REFUND_SUFFIX,
    RESERVED_SUFFIXES,
    claim_of,
    free_id,
    make_claim,
)
from super_node.ledger.points.claims import Claim, OfPeriod, PayoutProgress, PayoutRecord, key
from super_node.ledger.points.payout_replies import (
    ClaimBatch,
    ClaimedPoints,
    PayoutDescription,
    PayoutSummary,
)
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

PIECE = 1000  # followers in one batch
PERIOD_PIECE = 400  # likewise, in the payout of a period
_FOLLOWERS_FOR_DATE = 100  # whose claims may show when a payout without a record was made

_payout = partial(handler, group="rewards")


def _parse_minimum(_ledger: Ledger, context: Context, raw: bytes) -> int:
    return context.whole(raw, "min", low=1)


def _parse_selection(raw: bytes) -> bool:
    """Return whether the cluster's own nodes take part."""
    selection = raw.upper()
    if selection not in (b"ALL", b"OUTSIDE"):
        raise RefusedError("ERR all or outside wanted")
    return selection == b"ALL"


MinimumPoints = Annotated[int, WithLedger(_parse_minimum)]
WithMembers = Annotated[bool, _parse_selection]
BatchStart = Annotated[int, arguments.integer_named("from", low=0)]


@_payout(
    "REWARD START name min all|outside run",
    kind=WRITE,
    help="Begins a payout unless it already exists, and returns its state",
)
def start(
    ledger: Ledger,
    context: Context,
    name: PayoutName,
    minimum: MinimumPoints,
    members: WithMembers,
    run: RunId,
) -> PayoutSummary:
    """The caller has begun the payout if the reply has the caller's `run`."""
    if name not in ledger.payouts:
        _require_no_pay_plan(ledger, context)
        begin_payout(ledger, context, name, minimum, members=members, run=run)
    return describe_payout(ledger, name)


@_payout(
    "REWARD PAYOUT name from [min]",
    kind=WRITE,
    bulk=True,
    help="Claims the balances of the next 1000 followers for a payout",
)
def claim_batch(
    ledger: Ledger, context: Context, name: PayoutName, begin: BatchStart, raw_minimum: bytes = b"1"
) -> ClaimBatch:
    """Claim a batch, or return its claims again. begin: 0, then `done` of the previous reply.

    An unknown payout begins here, for all followers that have the minimum. A follower that joins later takes
    part only if it has the place of a forgotten follower, or if a restored payout resumes."""
    payout = ledger.payouts.get(name)
    if payout is None:
        minimum = _parse_minimum(ledger, context, raw_minimum)
        _check_batch_start(name, begin, 0, len(ledger.followers.in_order))
        _require_no_pay_plan(ledger, context)
        payout = begin_payout(ledger, context, name, minimum, members=True, run="")

    _check_batch_start(name, begin, payout.done, payout.total)
    record = ledger.payout_records.get(name)
    if record is not None:
        check_not_undone(record)

    end = min(begin + _batch_size(record), payout.total)
    is_incomplete = record is not None and record.complete_at is None
    if end > payout.done or is_incomplete:
        ledger.lineage.require_not_superseded()
        claim_until(ledger, context, name, payout, end)
    return ClaimBatch(done=end, total=payout.total, claims=_claimed_points(ledger, name, begin, end))


@_payout(
    "REWARD DUE name from [min [all|outside]]",
    kind=READ,
    slow=True,
    help="Returns what REWARD PAYOUT would claim, without changing anything",
)
def due(
    ledger: Ledger,
    context: Context,
    name: PayoutName,
    begin: BatchStart,
    minimum: MinimumPoints = 1,
    selection: bytes = b"all",
) -> ClaimBatch:
    """A payout that has begun keeps its own minimum and selection."""
    payout = ledger.payouts.get(name)
    record = ledger.payout_records.get(name)
    members = True
    if payout is None:
        _require_no_pay_plan(ledger, context)
        payout = PayoutProgress(len(ledger.followers.in_order), minimum)
        members = _parse_selection(selection)
    elif record is not None:
        check_not_undone(record)
        members = record.members

    end = min(begin + _batch_size(record), payout.total)
    points_due = _rule_for_points_due(ledger, record, payout.least, members=members)
    claims = []
    for ordinal, follower in enumerate(ledger.followers.in_order[begin:end], begin):
        claim = claim_of(ledger, follower, name)
        if claim is not None:
            claims.append((claim.node, claim.amount))
        elif ordinal >= payout.done and (points := points_due(follower)):
            claims.append((follower.id, points))
    return ClaimBatch(done=end, total=payout.total, claims=claims)


@_payout(
    "REWARD UNDO name from",
    kind=WRITE,
    bulk=True,
    help="Refunds the claims of an unpaid payout to the next 1000 followers",
)
def undo_batch(ledger: Ledger, context: Context, name: PayoutName, begin: BatchStart) -> ClaimBatch:
    """Refund each claim of a batch once. The payout is no longer in force from the first batch on."""
    record = _require_record(ledger, name)
    booking.before_undo(ledger, record)
    _check_may_undo(ledger, context, record)
    total = ledger.payouts[name].done
    undone = record.undone or 0
    _check_batch_start(name, begin, undone, total)

    end = min(begin + PIECE, total)
    for follower in ledger.followers.in_order[undone:end]:
        claim = claim_of(ledger, follower, name)
        if claim is None:
            continue
        refund_id = free_id(ledger, follower, claim.id + REFUND_SUFFIX, REFUND_SUFFIX)
        if key(follower.id, refund_id) not in ledger.claims:  # a restore may begin an undo again
            make_claim(ledger, context, follower, refund_id, -claim.amount, payout=name)

    is_first_batch = record.undone is None
    if is_first_batch or end > undone:
        undone_at = context.at_ms if end == total else None
        store_record(ledger, context, record, undone=end, undone_at=undone_at)
        if is_first_batch and record.of_period:
            booking.payout_changed(ledger, context, name)
        if undone_at is not None:
            payout_notices.undone(ledger, context, record)
    return ClaimBatch(done=end, total=total, claims=_claimed_points(ledger, name, begin, end))


def _check_may_undo(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Raise RefusedError if the payout is paid, or if a later payout depends on it."""
    name = record.name
    if record.paid_at is not None:
        raise RefusedError(f"ERR payout '{name}' is paid: correct balances with REWARD ADJUST")

    if record.of_period and record.of_period.period and record.undone is None:
        latest = next(reversed(payouts_by_period(ledger).values()))
        if latest is not record:
            raise RefusedError(
                f"ERR payout '{latest.name}' builds on what '{name}' has carried: undo it first"
            )

    if context.rules >= Rules.OWED_BACK_PAY and (later := back_pay.built_on(ledger, record)):
        raise RefusedError(f"ERR payout '{later[-1].name}' builds on what '{name}' has paid: undo it first")


@_payout(
    "REWARD PAID name",
    kind=WRITE,
    help="Marks a payout as paid, after which it cannot be undone",
)
def paid(ledger: Ledger, context: Context, name: PayoutName) -> Reply:
    record = _complete_record(ledger, name)
    booking.before_paid(ledger, context, record, context.at_ms)
    if record.paid_at is None:
        mark_paid(ledger, context, record, context.at_ms)
    return OK


@_payout(
    "REWARD SENT name date",
    kind=WRITE,
    granted_with="reward|paid",
    help="Marks a payout of money as paid on a given day",
)
def paid_on(ledger: Ledger, context: Context, name: PayoutName, noon: Noon) -> Reply:
    record = _complete_record(ledger, name)
    booking.require_current(ledger)
    book = ledger.books.payouts.get(name)
    if book is None:
        raise RefusedError(f"ERR payout '{name}' pays points, so it is not in the books: give no date")

    date = payment_dates.date_on(noon, book, context)
    if date == record.paid_at:  # the owners of a later mark are notified only if its date is another
        date += 1
    earlier_mark = book.marked
    booking.before_paid(ledger, context, record, date)

    if record.paid_at is None:
        mark_paid(ledger, context, record, date)
    elif book.marked is earlier_mark:  # nothing was left to mark
        dates = [payment.changed.date for payment in book.in_order if payment.state == PaymentState.PAID]
        payment_dates.require_paid_on(noon, [record.paid_at, *dates])
    return OK


def _complete_record(ledger: Ledger, name: str) -> PayoutRecord:
    """Return a payout that is complete and not undone. Raises RefusedError."""
    record = _require_record(ledger, name)
    if record.complete_at is None or record.undone is not None:
        problem = "was undone" if record.complete_at else "is not complete"
        raise RefusedError(f"ERR payout '{name}' {problem}")
    return record


def mark_paid(ledger: Ledger, context: Context, record: PayoutRecord, date: int) -> None:
    """Record that a payout's money was sent at this moment, and notify the owners."""
    store_record(ledger, context, record, paid_at=date)
    payout_notices.paid(ledger, context, record)
    if record.of_period:
        booking.payout_changed(ledger, context, record.name)


@_payout(
    "REWARD PAYOUTS [name]",
    kind=READ,
    bulk=True,
    help="Returns the last 1000 payouts, newest first, or the named payout",
)
def latest_payouts(ledger: Ledger, _context: Context, name: PayoutName | None = None) -> list[PayoutSummary]:
    if name is None:
        return [describe_payout(ledger, listed) for listed in islice(reversed(ledger.payouts), MAX_LISTED)]
    if name not in ledger.payouts:
        return []
    return [describe_payout(ledger, name)]


@_payout(
    "REWARD BEFORE name",
    kind=READ,
    slow=True,
    nested=False,
    granted_with="reward|payouts",
    help="Continues REWARD PAYOUTS with the 1000 payouts before this one",
)
def earlier_payouts(ledger: Ledger, _context: Context, last_listed: PayoutName) -> list[PayoutSummary]:
    names = dropwhile(lambda name: name != last_listed, reversed(ledger.payouts))
    return [describe_payout(ledger, name) for name in islice(names, 1, MAX_LISTED + 1)]


def describe_payout(ledger: Ledger, name: str) -> PayoutSummary:
    """Return the reply that describes a payout. For a payout of money, it is a PayoutDescription."""
    record = ledger.payout_records.get(name)
    if record is None:
        return _describe_without_record(ledger, name)

    payout = ledger.payouts[name]
    summary = PayoutSummary(
        name=name,
        begun_at=record.begun_at,
        complete_at=record.complete_at,
        paid_at=record.paid_at,
        undone_at=record.undone_at,
        members=record.members,
        least=payout.least,
        followers=record.followers,
        points=record.points,
        applied_index=record.applied_index,
        done=payout.done,
        total=payout.total,
        run=record.run,
        undone=record.undone,
    )
    of_period = record.of_period
    if of_period is None:
        return summary

    return PayoutDescription(
        **msgspec.structs.asdict(summary),
        period=of_period.period,
        plan=of_period.plan,
        sha256=of_period.sha256,
        pages=of_period.pages,
        totals=msgspec.json.encode(of_period.totals).decode() if of_period.totals else None,
        recorded_rules=of_period.rules or msgspec.UNSET,
    )


def _describe_without_record(ledger: Ledger, name: str) -> PayoutSummary:
    """Describe a payout from before Rules.PAYOUT_RECORDS. Only its claims show when it began."""
    begun_at = None
    for follower in ledger.followers.in_order[:_FOLLOWERS_FOR_DATE]:
        claim = claim_of(ledger, follower, name)
        if claim is not None:
            begun_at = claim.at
            break

    payout = ledger.payouts[name]
    return PayoutSummary(
        name=name, begun_at=begun_at, members=True, least=payout.least, done=payout.done, total=payout.total
    )


# --- The steps of a payout


def _require_no_pay_plan(ledger: Ledger, context: Context) -> None:
    """Raise RefusedError if whole balances have points of a period that a pay plan has yet to pay.

    That period's payout would then lack the points, or pay for the same time again."""
    if context.rules < Rules.PLANNED_POINTS:
        return

    paid_periods = payouts_by_period(ledger)
    for period in ledger.periods.begun(context.at_ms):
        if period.expired_at or period.name in paid_periods:
            continue
        change = ledger.plans.at(period.begins_at)
        plan = read_plan(change.plan) if change else None
        if plan is not None and plan.pays_anything:
            ledger.lineage.require_not_superseded()  # or else the advice would be wrong
            raise RefusedError(
                f"ERR a payout of points would take what the pay plan pays for period {period.name}: "
                f"run `payout NAME --period {period.name}` once that period has ended"
            )


def _check_batch_start(name: str, begin: int, done: int, total: int) -> None:
    if begin > done:
        raise RefusedError(f"ERR payout '{name}' got to {done} of {total}: go on from there")


def check_not_undone(record: PayoutRecord) -> None:
    """Raise RefusedError if an undo of the payout has begun."""
    if record.undone is not None:
        raise RefusedError(f"ERR payout '{record.name}' was undone: take another name")


def _require_record(ledger: Ledger, name: str) -> PayoutRecord:
    record = ledger.payout_records.get(name)
    if record is not None:
        return record
    if name not in ledger.payouts:
        raise RefusedError(f"ERR payout '{name}' was never begun")
    raise RefusedError(
        f"ERR payout '{name}' was begun by an older release, which kept no record: correct balances with "
        "REWARD ADJUST"
    )


def store_record(ledger: Ledger, context: Context, record: PayoutRecord, **changes: Any) -> None:
    """Store a payout's record with these changes, here and in MongoDB. A new state gets an audit entry."""
    record = msgspec.structs.replace(record, applied_index=context.index, **changes)
    previous = ledger.payout_records.get(record.name)
    if previous is None:
        ledger.audit(context, AuditAction.PAYOUT, None, _first_audit_details(record))
    elif previous.audited_state != record.audited_state:
        ledger.audit(context, AuditAction.PAYOUT, _audit_details(previous), _audit_details(record))

    ledger.payout_records[record.name] = record
    ledger.for_mongodb(record)


def _audit_details(record: PayoutRecord) -> dict[str, object]:
    details: dict[str, object] = {
        "name": record.name,
        "state": record.audited_state,
        "followers": record.followers,
        "points": record.points,
    }
    if record.of_period:
        details["period"] = record.of_period.period
        details["sha256"] = record.of_period.sha256 or None
    return details


def _first_audit_details(record: PayoutRecord) -> dict[str, object]:
    """Return the details with the plan, which a restore needs: MongoDB gets this entry before the claims."""
    details = _audit_details(record)
    if record.of_period:
        details["plan"] = record.of_period.plan
        if record.of_period.rules:
            details["rules"] = record.of_period.rules
    return details


def begin_payout(
    ledger: Ledger,
    context: Context,
    name: str,
    minimum: int,
    *,
    members: bool,
    run: str,
    of_period: OfPeriod | None = None,
) -> PayoutProgress:
    """Add a payout that has not claimed anything yet. Raises RefusedError."""
    ledger.lineage.require_not_superseded()
    if context.rules < Rules.PAYOUT_RECORDS:
        return _add_progress(ledger, name, minimum, of_period)
    if name.endswith(RESERVED_SUFFIXES):
        raise RefusedError(
            f"ERR invalid payout id '{name}': it must not end with{PAYOUT_SUFFIX} or{REFUND_SUFFIX}"
        )

    if of_period and context.rules >= Rules.PAYOUT_RULES:
        of_period = msgspec.structs.replace(of_period, rules=int(context.rules))
    record = PayoutRecord(
        name=name,
        run=run,
        members=members,
        least=minimum,
        of_period=of_period,
        begun_at=context.at_ms,
        applied_index=context.index,
    )
    store_record(ledger, context, record)
    return _add_progress(ledger, name, minimum, of_period)


def _add_progress(ledger: Ledger, name: str, minimum: int, of_period: OfPeriod | None) -> PayoutProgress:
    """Store a new payout's progress. Before Rules.PAYOUT_RECORDS, the ledger stored nothing else."""
    pays_only_what_is_owed = of_period is not None and not of_period.period
    total = 0 if pays_only_what_is_owed else len(ledger.followers.in_order)
    payout = PayoutProgress(total, minimum)
    ledger.payouts[name] = payout
    return payout


def _batch_size(record: PayoutRecord | None) -> int:
    return PERIOD_PIECE if record and record.of_period else PIECE


def _rule_for_points_due(
    ledger: Ledger, record: PayoutRecord | None, minimum: int, *, members: bool
) -> Callable[[Follower], int]:
    """Return the function that computes how many points a payout claims for a follower."""

    def whole_balance(follower: Follower) -> int:
        if follower.balance < minimum:
            return 0
        if not members and follower.kind == MEMBER:
            return 0
        return follower.balance

    if record is None or record.of_period is None:
        return whole_balance

    period = ledger.periods.named(record.of_period.period)
    if period is None:  # a payout that was restored from its list, into a backup without that period
        return lambda _follower: 0
    reader = PeriodReader(ledger, period)
    return lambda follower: reader.payable_points(follower, reader.figures(follower))


def claim_until(ledger: Ledger, context: Context, name: str, payout: PayoutProgress, end: int) -> None:
    """Claim what is due to the followers up to this ordinal, each as one claim."""
    record = ledger.payout_records.get(name)
    if record is None:
        _claim_without_record(ledger, context, name, payout, end)
        return

    points_due = _rule_for_points_due(ledger, record, payout.least, members=record.members)
    total_followers = record.followers
    total_points = record.points
    for follower in ledger.followers.in_order[payout.done : end]:
        points = points_due(follower)
        if points and claim_of(ledger, follower, name) is None:
            make_claim(ledger, context, follower, free_id(ledger, follower, name), points, payout=name)
            total_followers += 1
            total_points += points
    payout.done = max(payout.done, end)

    record = msgspec.structs.replace(record, followers=total_followers, points=total_points)
    if payout.done == payout.total and record.of_period is None:
        complete(ledger, context, record)
    else:
        store_record(ledger, context, record)


def _claim_without_record(
    ledger: Ledger, context: Context, name: str, payout: PayoutProgress, end: int
) -> None:
    """Continue a payout from before Rules.PAYOUT_RECORDS. Its claims look like the followers' own."""
    points_due = _rule_for_points_due(ledger, None, payout.least, members=True)
    for follower in ledger.followers.in_order[payout.done : end]:
        points = points_due(follower)
        if points and claim_of(ledger, follower, name) is None:
            make_claim(ledger, context, follower, name, points)
    payout.done = max(payout.done, end)


def complete(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Record that a payout is ready to be paid, and notify the owners."""
    store_record(ledger, context, record, complete_at=context.at_ms)
    payout_notices.completed(ledger, context, record)
    if record.of_period:
        booking.payout_changed(ledger, context, record.name)


def _claimed_points(ledger: Ledger, name: str, begin: int, end: int) -> list[ClaimedPoints]:
    """Return what the payout has claimed for the followers from begin to end."""
    ledger.events.worked_on += end - begin
    claims = [claim_of(ledger, follower, name) for follower in ledger.followers.in_order[begin:end]]
    return [(claim.node, claim.amount) for claim in claims if claim is not None]


# --- After a restore


def add_from_list(
    ledger: Ledger, context: Context, name: str, listed: Sequence[ClaimedPoints]
) -> list[Claim]:
    """Restore a payout of which only the list is left, mark it as paid, and return the claims that it lacked.

    Raises RefusedError if the ledger knows that the payout has claimed another amount, or was undone."""
    payout = ledger.payouts.get(name)
    if payout is None and _is_of_older_release(ledger, name, listed):
        payout = _add_progress(ledger, name, minimum=1, of_period=None)
    elif payout is None:
        payout = begin_payout(ledger, context, name, minimum=1, members=True, run="")

    record = ledger.payout_records.get(name)
    if record is not None:
        check_not_undone(record)
        if record.of_period and record.complete_at is None:
            raise RefusedError(f"ERR payout '{name}' pays a period, but the list has no owners and amounts")

    added = []
    for follower_id, amount in listed:
        follower = ledger.followers.by_id.get(follower_id)
        if follower is None:  # it joined after the backup
            follower = ledger.followers.add_later(follower_id, context.at_ms)
        claim = claim_of(ledger, follower, name)
        if claim is None:
            added.append(_restore_claim(ledger, context, name, follower, amount))
        elif claim.amount != amount:
            raise RefusedError(f"ERR payout '{name}' paid {claim.amount} to {follower_id}, not {amount}")

    payout.total = len(ledger.followers.in_order)
    payout.done = payout.total
    if record is not None and record.paid_at is None:
        store_record(
            ledger,
            context,
            record,
            followers=record.followers + len(added),
            points=record.points + sum(claim.amount for claim in added),
            complete_at=record.complete_at or context.at_ms,
            paid_at=context.at_ms,
        )
    return added


def _restore_claim(ledger: Ledger, context: Context, name: str, follower: Follower, amount: int) -> Claim:
    """Claim a listed amount. The payout took the whole balance, so any difference from the restored balance
    was earned or lost after the backup."""
    timekeeping.pass_boundaries(ledger, context, follower)
    ledger.followers.idle.pop(follower.ordinal, None)
    follower.earned += max(0, amount - follower.balance)
    follower.penalties += max(0, follower.balance - amount)
    follower.balance = amount

    if name not in ledger.payout_records:
        return make_claim(ledger, context, follower, name, amount)
    return make_claim(ledger, context, follower, free_id(ledger, follower, name), amount, payout=name)


def _is_of_older_release(ledger: Ledger, name: str, listed: Sequence[ClaimedPoints]) -> bool:
    """Whether there are claims with this id, and all of them match the list, although they name no payout."""
    has_claims = False
    for follower_id, amount in listed:
        claim = ledger.claims.find(follower_id, name)
        if claim is None:
            continue
        if claim.amount != amount:
            return False
        has_claims = True
    return has_claims
