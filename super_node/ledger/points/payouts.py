"""Payouts: each claims what every follower has, under one name, and happens once. The payout of a period
claims only that period's points (ledger/money/period_payouts.py).

A payout is made piece by piece, so that a million followers hold nothing up. The ledger keeps how far it
got: it does not matter who asks for the next piece, how often, or where somebody gave up.

A follower may have a claim of its own whose id is the payout's name. The payout's claim then ends with
" (payout)": no follower may take such an id.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import dropwhile, islice
from typing import Any

import msgspec

from super_node.commands import OK, READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.arguments import integer
from super_node.ledger.enrollment.followers import MEMBER, Follower
from super_node.ledger.handlers import as_reply
from super_node.ledger.money import back_pay, booking
from super_node.ledger.money.periods import MOST_LISTED
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.notification import payout_notices
from super_node.ledger.points.balances import OF_PAYOUT, PAYOUTS_OWN, UNDONE, claim_of, free_id, make_claim
from super_node.ledger.points.claims import Claim, OfPeriod, Payout, PayoutRecord, key
from super_node.ledger.points.payout_replies import PayoutDescription, PayoutSummary
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

PIECE, PERIOD_PIECE = 1000, 400  # followers
_DATED = 100  # followers whose claims may tell when a payout without a record was made

_payout = partial(command, on=Ledger, group="rewards")


@_payout(
    "REWARD START name min all|outside run",
    kind=WRITE,
    words=6,
    rules=Rules.PAYOUT_RECORDS,
    help="Begins a payout unless it already exists, and returns its state",
)
def start(ledger: Ledger, context: Context, words: Words) -> Reply:
    """run: a text of the caller's, by which it sees in the description whether it has begun the payout."""
    name, least, members = _name(words[2]), _least(context, words[3:4]), _members(words[4:5])
    run = arguments.claim_id(words[5], "run")
    if name not in ledger.payouts:
        begin_payout(ledger, context, name, least, members=members, run=run)
    return describe(ledger, context, name)


@_payout(
    "REWARD PAYOUT name from [min]",
    kind=WRITE,
    words=(4, 5),
    bulk=True,
    help="Claims the balances of the next 1000 followers for a payout",
)
def payout(ledger: Ledger, context: Context, words: Words) -> Reply:
    """from: 0, then the first number of the last answer, until it is equal to the second. What was claimed
    before is told again. A payout that was not begun begins, for all followers that have min (1) points. Who
    joins later is not in it, unless in the place of somebody forgotten or when a restored payout goes on.
    """
    name, begin = _name(words[2]), integer(words[3], "from", low=0)
    payout = ledger.payouts.get(name)
    if payout is None:
        least = _least(context, words[4:])
        _check_from(name, begin, 0, len(ledger.followers.in_order))
        payout = begin_payout(ledger, context, name, least, members=True, run="")
    _check_from(name, begin, payout.done, payout.total)
    record = ledger.payout_records.get(name)
    if record is not None:
        check_not_undone(record)
    end = min(begin + _piece(record), payout.total)
    if end > payout.done or (record is not None and record.complete_at is None):
        ledger.lineage.require_not_superseded()
        claim_until(ledger, context, name, payout, end)
    return [end, payout.total, _claims(ledger, name, begin, end)]


@_payout(
    "REWARD DUE name from [min [all|outside]]",
    kind=READ,
    words=(4, 6),
    rules=Rules.PAYOUT_RECORDS,
    slow=True,
    help="Returns what REWARD PAYOUT would claim, without changing anything",
)
def due(ledger: Ledger, context: Context, words: Words) -> Reply:
    name, begin, least, members = (
        _name(words[2]),
        integer(words[3], "from", low=0),
        _least(context, words[4:]),
        True,
    )
    payout, record = ledger.payouts.get(name), ledger.payout_records.get(name)
    if payout is None:
        payout, members = Payout(len(ledger.followers.in_order), least), _members(words[5:])
    elif record is not None:
        check_not_undone(record)
        members = record.members
    end = min(begin + _piece(record), payout.total)
    found: list[Reply] = []
    due_of = _due_of(ledger, record, payout.least, members=members)
    for ordinal, follower in enumerate(ledger.followers.in_order[begin:end], begin):
        claim = claim_of(ledger, follower, name)
        if claim is not None:
            found.append([claim.node, claim.amount])
        elif ordinal >= payout.done and (points := due_of(follower)):
            found.append([follower.id, points])
    return [end, payout.total, found]


@_payout(
    "REWARD UNDO name from",
    kind=WRITE,
    words=4,
    rules=Rules.PAYOUT_RECORDS,
    bulk=True,
    help="Refunds the claims of an unpaid payout to the next 1000 followers",
)
def undo(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Once, in pieces like the payout, which is over from the first piece on."""
    name, begin = _name(words[2]), integer(words[3], "from", low=0)
    record = _record(ledger, name)
    booking.before_undo(ledger, record)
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
    total, undone = ledger.payouts[name].done, record.undone or 0
    _check_from(name, begin, undone, total)
    end = min(begin + PIECE, total)
    for follower in ledger.followers.in_order[undone:end]:
        claim = claim_of(ledger, follower, name)
        if claim is not None:
            claim_id = free_id(ledger, follower, claim.id + UNDONE, UNDONE)
            if key(follower.id, claim_id) not in ledger.claims:  # a restore may begin an undo again
                make_claim(ledger, context, follower, claim_id, -claim.amount, payout=name)
    undone = max(undone, end)
    if record.undone is None or undone > record.undone:
        undone_at = context.at_ms if undone == total else None
        keep(ledger, context, record, undone=undone, undone_at=undone_at)
        if record.undone is None and record.of_period:
            booking.payout_changed(ledger, context, name)
        if undone_at is not None:
            payout_notices.undone(ledger, context, record)
    return [end, total, _claims(ledger, name, begin, end)]


@_payout(
    "REWARD PAID name",
    kind=WRITE,
    words=3,
    rules=Rules.PAYOUT_RECORDS,
    help="Marks a payout as paid, after which it cannot be undone",
)
def paid(ledger: Ledger, context: Context, words: Words) -> Reply:
    name = _name(words[2])
    record = _record(ledger, name)
    if record.complete_at is None or record.undone is not None:
        raise RefusedError(f"ERR payout '{name}' {'was undone' if record.complete_at else 'is not complete'}")
    booking.before_paid(ledger, context, record)
    if record.paid_at is None:
        mark_paid(ledger, context, record)
    return OK


def mark_paid(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Record that a payout's money is sent, and notify the owners."""
    keep(ledger, context, record, paid_at=context.at_ms)
    payout_notices.paid(ledger, context, record)
    if record.of_period:
        booking.payout_changed(ledger, context, record.name)


@_payout(
    "REWARD PAYOUTS [name]",
    kind=READ,
    words=(2, 3),
    rules=Rules.PAYOUT_RECORDS,
    bulk=True,
    help="Returns the last 1000 payouts, newest first, or the named payout",
)
def payouts(ledger: Ledger, context: Context, words: Words) -> Reply:
    if len(words) == 3:
        name = _name(words[2])
        return [describe(ledger, context, name)] if name in ledger.payouts else []
    return [describe(ledger, context, name) for name in islice(reversed(ledger.payouts), MOST_LISTED)]


@_payout(
    "REWARD BEFORE name",
    kind=READ,
    words=3,
    rules=Rules.OLD_PERIODS,
    slow=True,
    nested=False,
    granted_with="reward|payouts",
    help="Continues REWARD PAYOUTS with the 1000 payouts before this one",
)
def earlier_payouts(ledger: Ledger, context: Context, words: Words) -> Reply:
    last = _name(words[2])
    names = dropwhile(lambda name: name != last, reversed(ledger.payouts))
    return [describe(ledger, context, name) for name in islice(names, 1, MOST_LISTED + 1)]


def describe(ledger: Ledger, _context: Context, name: str) -> Reply:  # TRANSITIONAL
    """Use describe_payout."""
    reply: Reply = as_reply(describe_payout(ledger, name))
    return reply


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
    for follower in ledger.followers.in_order[:_DATED]:
        claim = claim_of(ledger, follower, name)
        if claim is not None:
            begun_at = claim.at
            break

    payout = ledger.payouts[name]
    return PayoutSummary(
        name=name, begun_at=begun_at, members=True, least=payout.least, done=payout.done, total=payout.total
    )


# --- what they share


def _name(word: bytes) -> str:
    return arguments.claim_id(word, "payout")


def _least(context: Context, words: Words) -> int:
    return context.whole(words[0], "min", low=1) if words else 1


def _members(words: Words) -> bool:
    """Whether the cluster's own nodes take part."""
    who = words[0].upper() if words else b"ALL"
    if who not in (b"ALL", b"OUTSIDE"):
        raise RefusedError("ERR all or outside wanted")
    return who == b"ALL"


def _check_from(name: str, begin: int, done: int, total: int) -> None:
    if begin > done:
        raise RefusedError(f"ERR payout '{name}' got to {done} of {total}: go on from there")


def check_not_undone(record: PayoutRecord) -> None:
    """Raise RefusedError if an undo of the payout has begun."""
    if record.undone is not None:
        raise RefusedError(f"ERR payout '{record.name}' was undone: take another name")


def _record(ledger: Ledger, name: str) -> PayoutRecord:
    record = ledger.payout_records.get(name)
    if record is None:
        why = "begun by an older release, which kept no record: correct balances with REWARD ADJUST"
        raise RefusedError(f"ERR payout '{name}' was {why if name in ledger.payouts else 'never begun'}")
    return record


def keep(ledger: Ledger, context: Context, record: PayoutRecord, **changes: Any) -> None:
    """Have the record say so, here and in MongoDB."""
    record = msgspec.structs.replace(record, applied_index=context.index, **changes)
    old, new = _audited(ledger.payout_records.get(record.name)), _audited(record)
    if old is None and new is not None and record.of_period:
        new["plan"] = record.of_period.plan  # MongoDB gets this entry before the claims: a restore needs it
        if record.of_period.rules:
            new["rules"] = record.of_period.rules
    if old is None or new is None or old["state"] != new["state"]:
        ledger.audit(context, "payout", old, new)
    ledger.payout_records[record.name] = record
    ledger.for_mongodb(record)


def _audited(record: PayoutRecord | None) -> dict[str, Any] | None:
    if record is None:
        return None
    state = "paid" if record.paid_at else "complete" if record.complete_at else "begun"
    if record.undone is not None:
        state = "undone" if record.undone_at else "being undone"
    shown = {"name": record.name, "state": state, "followers": record.followers, "points": record.points}
    if of_period := record.of_period:
        shown |= {"period": of_period.period, "sha256": of_period.sha256 or None}
    return shown


def begin_payout(
    ledger: Ledger,
    context: Context,
    name: str,
    least: int,
    *,
    members: bool,
    run: str,
    of_period: OfPeriod | None = None,
) -> Payout:
    """Add a payout that has not claimed anything yet. Raises RefusedError."""
    ledger.lineage.require_not_superseded()
    if context.rules >= Rules.PAYOUT_RECORDS:
        if name.endswith(PAYOUTS_OWN):
            raise RefusedError(f"ERR invalid payout id '{name}': it must not end with{OF_PAYOUT} or{UNDONE}")
        if of_period and context.rules >= Rules.PAYOUT_RULES:
            of_period = msgspec.structs.replace(of_period, rules=int(context.rules))
        fields: dict[str, Any] = {
            "name": name,
            "run": run,
            "members": members,
            "least": least,
            "of_period": of_period,
        }
        keep(ledger, context, PayoutRecord(**fields, begun_at=context.at_ms, applied_index=context.index))
    claims_points = of_period is None or of_period.period
    payout = ledger.payouts[name] = Payout(len(ledger.followers.in_order) if claims_points else 0, least)
    return payout


def _piece(record: PayoutRecord | None) -> int:
    return PERIOD_PIECE if record and record.of_period else PIECE


def _due_of(
    ledger: Ledger, record: PayoutRecord | None, least: int, *, members: bool
) -> Callable[[Follower], int]:
    """Return a function that tells how many points a payout claims for a follower."""
    if record is None or record.of_period is None:
        return lambda each: each.balance if each.balance >= least and (members or each.kind != MEMBER) else 0
    period = ledger.periods.named(record.of_period.period)
    if period is None:  # a payout that was restored from its list, into a backup without that period
        return lambda _each: 0
    reader = PeriodReader(ledger, period)
    return lambda each: reader.payable_points(each, reader.figures(each))


def claim_until(ledger: Ledger, context: Context, name: str, payout: Payout, end: int) -> None:
    """Claim what is due to the followers up to this ordinal, each as one claim."""
    record = ledger.payout_records.get(name)
    due_of, made = _due_of(ledger, record, payout.least, members=record is None or record.members), []
    for follower in ledger.followers.in_order[payout.done : end]:
        if (points := due_of(follower)) and not claim_of(ledger, follower, name):
            claim_id, of = (name, None) if record is None else (free_id(ledger, follower, name), name)
            made.append(make_claim(ledger, context, follower, claim_id, points, payout=of).amount)
    payout.done = max(payout.done, end)
    if record is not None:
        record = msgspec.structs.replace(
            record, followers=record.followers + len(made), points=record.points + sum(made)
        )
        if payout.done == payout.total and record.of_period is None:
            complete(ledger, context, record)
        else:
            keep(ledger, context, record)


def complete(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    """Record that a payout is ready to be paid, and notify the owners."""
    keep(ledger, context, record, complete_at=context.at_ms)
    payout_notices.completed(ledger, context, record)
    if record.of_period:
        booking.payout_changed(ledger, context, record.name)


def _claims(ledger: Ledger, name: str, begin: int, end: int) -> list[Reply]:
    """Lists what the payout has claimed for the followers from begin to end: their names and points."""
    ledger.events.worked_on += end - begin
    found = [claim_of(ledger, each, name) for each in ledger.followers.in_order[begin:end]]
    return [[claim.node, claim.amount] for claim in found if claim is not None]


# --- after a restore


def add_from_list(
    ledger: Ledger, context: Context, name: str, listed: Sequence[tuple[str, int]]
) -> list[Claim]:
    """Has the ledger know a payout of which only the list (follower, points) is left, and returns the claims
    that it lacked. A payout takes all that a follower has: so what its balance lacks was earned since the
    backup, and what it has too much was lost. The payout is then paid. Raises RefusedError if the ledger
    knows that it has claimed another amount, or was undone."""
    payout = ledger.payouts.get(name)
    if payout is None and _is_of_older_release(ledger, name, listed):
        payout = ledger.payouts[name] = Payout(len(ledger.followers.in_order), 1)
    elif payout is None:
        payout = begin_payout(ledger, context, name, 1, members=True, run="")
    record, made = ledger.payout_records.get(name), []
    if record is not None:
        check_not_undone(record)
        if record.of_period and record.complete_at is None:
            raise RefusedError(f"ERR payout '{name}' pays a period, but the list has no owners and amounts")
    by_id, in_order = ledger.followers.by_id, ledger.followers.in_order
    for follower_id, amount in listed:
        follower = by_id.get(follower_id)
        if follower is None:  # it joined after the backup
            follower = ledger.followers.add_later(follower_id, context.at_ms)
        known = claim_of(ledger, follower, name)
        if known is not None:
            if known.amount != amount:
                raise RefusedError(f"ERR payout '{name}' paid {known.amount} to {follower_id}, not {amount}")
            continue
        ledger.begin_day(follower, context)
        ledger.followers.idle.pop(follower.ordinal, None)
        follower.earned += max(0, amount - follower.balance)
        follower.penalties += max(0, follower.balance - amount)
        follower.balance = amount
        claim_id, of = (name, None) if record is None else (free_id(ledger, follower, name), name)
        made.append(make_claim(ledger, context, follower, claim_id, amount, payout=of))
    payout.done = payout.total = len(in_order)
    if record is not None and record.paid_at is None:
        keep(
            ledger,
            context,
            record,
            followers=record.followers + len(made),
            points=record.points + sum(each.amount for each in made),
            complete_at=record.complete_at or context.at_ms,
            paid_at=context.at_ms,
        )
    return made


def _is_of_older_release(ledger: Ledger, name: str, listed: Sequence[tuple[str, int]]) -> bool:
    """Whether the claims of that id are the listed ones, but do not say that they are a payout's."""
    found = [(ledger.claims.find(follower_id, name), amount) for follower_id, amount in listed]
    same = [claim.amount == amount for claim, amount in found if claim is not None]
    return bool(same) and all(same)
