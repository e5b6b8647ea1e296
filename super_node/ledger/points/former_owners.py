"""Keeps an own claim from taking the points of a follower's former owners.

A claim takes the follower's oldest points, and a period's payout does not pay those again (money/shares.py).
So after a transfer, the former owner's points must be paid first: by the payout of their period, or by a
claim that an admin makes for the former owner.
"""

from __future__ import annotations

from collections.abc import Iterator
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

    unpaid = [part for part in _unpaid(ledger, context, follower) if part.points > 0]
    if not is_admin(context):
        for part in unpaid:
            if part.owner != terms.owner:
                raise RefusedError(
                    f"ERR {follower.id} has unpaid points of a former owner, and a claim takes the oldest "
                    f"points: claim again once {_remedy(part)}"
                )
        return terms.owner

    unclaimed = [part for part in unpaid if not part.payout]
    if all(part.owner == terms.owner for part in unclaimed):
        return terms.owner

    owner = unclaimed[0].owner
    maximum = 0
    for part in unclaimed:
        if part.owner != owner:
            break
        maximum += part.points

    if amount > maximum:
        whose = f"belong to {owner}" if owner else "were earned without an owner"
        raise RefusedError(
            f"ERR a claim takes the points of one owner, and the oldest {maximum} points of {follower.id} "
            f"{whose}: claim at most {maximum}, and the rest with another claim-id"
        )
    return owner


def _remedy(unpaid: _Unpaid) -> str:
    if unpaid.payout:
        return f"payout '{unpaid.payout}' is marked as paid"
    by_admin = "an admin has claimed those points for the former owner with REWARD CLAIM"
    if unpaid.period:
        return f"period {unpaid.period} is paid, or {by_admin}"
    return by_admin


def _unpaid(ledger: Ledger, context: Context, follower: Follower) -> Iterator[_Unpaid]:
    """Yield the points that no own claim and no final payout has taken, oldest first."""
    periods = ledger.periods
    tally = Tally.of(follower, periods)
    terms = ledger.terms.of(follower.id)
    kept_periods = [period for period in periods.begun(context.at_ms) if not period.expired_at]
    if not kept_periods:
        gained = follower.balance + follower.claimed
        yield from _outside_periods(terms, follower.claimed, gained, context.at_ms + 1)
        return

    # A period's payout has taken that period's points. All other claims have taken the oldest points.
    payouts = payouts_by_period(ledger)
    claimed_by = {}
    taken = follower.claimed
    for period in kept_periods:
        payout = payouts.get(period.name)
        if payout is not None and (claim := claim_of(ledger, follower, payout.name)):
            claimed_by[period.name] = payout
            taken -= claim.amount

    first = next((period for period in kept_periods if period.number in tally.kept), kept_periods[0])
    gained = tally.figures(first, terms).gained_before
    yield from _outside_periods(terms, taken, gained, max(first.begins_at, periods.points_from))

    for period in kept_periods:
        payout = claimed_by.get(period.name)
        if payout is not None and payout.paid_at is not None:
            continue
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
