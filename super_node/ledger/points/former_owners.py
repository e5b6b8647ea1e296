"""Keeps an own claim from taking the points of a follower's former owners.

A claim takes the follower's oldest points, and a period's payout does not pay those again (money/shares.py).
So after a transfer, the former owner's points must be paid first: by the payout of their period, or by a
claim that an admin makes for the former owner.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import takewhile
from typing import NamedTuple

from super_node.commands import RefusedError
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.money.tally import Tally
from super_node.ledger.points.balances import claim_of
from super_node.ledger.state import ADMIN, UNNAMED, Context, Ledger


class _Unpaid(NamedTuple):
    """Points that one owner has earned. period: "" if no period's payout can pay them. payout: the payout
    that has claimed them, and can still be undone; "" if they are unclaimed."""

    owner: str
    points: int
    period: str = ""
    payout: str = ""


def is_admin(context: Context) -> bool:
    """Whether the user may claim for a former owner. On a cluster without users, every client may."""
    return context.actor.role == ADMIN or context.actor is UNNAMED


def claimant(ledger: Ledger, context: Context, follower: Follower, amount: int) -> str:
    """Return the owner whose points a claim would take. Raises RefusedError if the claim is not allowed."""
    terms = ledger.terms.of(follower.id)
    if not terms.former_owners:
        return terms.owner
    unpaid = [each for each in _unpaid(ledger, context, follower) if each.points > 0]
    if not is_admin(context):
        if first := next((each for each in unpaid if each.owner != terms.owner), None):
            raise RefusedError(
                f"ERR {follower.id} has unpaid points of a former owner, and a claim takes the oldest "
                f"points: claim again once {_remedy(first)}"
            )
        return terms.owner
    unclaimed = [each for each in unpaid if not each.payout]
    if all(each.owner == terms.owner for each in unclaimed):
        return terms.owner
    owner = unclaimed[0].owner
    most = sum(each.points for each in takewhile(lambda each: each.owner == owner, unclaimed))
    if amount > most:
        whose = f"belong to {owner}" if owner else "were earned without an owner"
        raise RefusedError(
            f"ERR a claim takes the points of one owner, and the oldest {most} points of {follower.id} "
            f"{whose}: claim at most {most}, and the rest with another claim-id"
        )
    return owner


def _remedy(unpaid: _Unpaid) -> str:
    if unpaid.payout:
        return f"payout '{unpaid.payout}' is marked as paid"
    by_payout = f"period {unpaid.period} is paid, or " if unpaid.period else ""
    return f"{by_payout}an admin has claimed those points for the former owner with REWARD CLAIM"


def _unpaid(ledger: Ledger, context: Context, follower: Follower) -> Iterator[_Unpaid]:
    """Yield the points that no own claim and no final payout has taken, oldest first."""
    periods, payouts = ledger.periods, payouts_by_period(ledger)
    tally, terms = Tally.of(follower, periods), ledger.terms.of(follower.id)
    kept = [each for each in periods.begun(context.at_ms) if not each.expired_at]
    claims = {
        each.name: claim_of(ledger, follower, payouts[each.name].name)
        for each in kept
        if each.name in payouts
    }
    taken = follower.claimed - sum(each.amount for each in claims.values() if each)
    if not kept:
        yield from _outside_periods(terms, taken, follower.balance + follower.claimed, context.at_ms + 1)
        return
    first = next((each for each in kept if each.number in tally.kept), kept[0])
    gained = tally.figures(first, terms).gained_before
    yield from _outside_periods(terms, taken, gained, max(first.begins_at, periods.points_from))
    for period in kept:
        payout = payouts[period.name] if claims.get(period.name) else None
        if payout is None or payout.paid_at is None:
            reader = PeriodReader(ledger, period)
            for owner, points in reversed(reader.payable_parts(follower, reader.figures(follower))):
                yield _Unpaid(owner, points, period.name, payout.name if payout else "")


def _outside_periods(terms: Terms, taken: int, gained: int, until_ms: int) -> Iterator[_Unpaid]:
    """Yield each owner's part of the points from before the kept periods.

    gained: all points up to until_ms. taken: how many of the oldest points are claimed."""
    for former in terms.former_owners:
        end = min(former.points, gained) if former.until < until_ms else gained
        yield _Unpaid(former.owner, end - taken)
        taken = max(taken, end)
    yield _Unpaid(terms.owner, gained - taken)
