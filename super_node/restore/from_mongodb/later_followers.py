"""Recovers the followers, with their terms, turns and points.

MongoDB may have a claim or a turn, but not yet the follower's row. A claim has the balance after it, so what
the follower's sums lack up to there was earned before it.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

import msgspec

from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    LEFT,
    MEMBER,
    Follower,
    FollowerRow,
    PastOutcome,
    TurnOutcome,
)
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.intervals import KEPT_CLOSED
from super_node.ledger.points.claims import PayoutClaim
from super_node.ledger.state import Context, Ledger
from super_node.restore.from_mongodb.later import LaterRows, in_log_order


class _BalanceChange(NamedTuple):
    """What a log entry did to a balance."""

    applied_index: int
    at_ms: int
    balance: int  # after it
    claimed: int = 0
    adjusted: int = 0


def take_intervals(ledger: Ledger, later: LaterRows) -> None:
    """Add the later intervals, and keep only those turns open that MongoDB cannot have."""
    intervals = ledger.intervals
    interval = intervals.open
    verdict = intervals.verdict
    if interval is not None and intervals.undealt:
        intervals.deal(ledger.followers, intervals.undealt)

    if interval is not None and verdict is not None and interval.number >= later.last_interval:
        # The backup came between two pieces. A follower that has changed since may have been scored
        # already, so its turn is dropped. The others still wait for their piece.
        for name in {row.id for row in later.followers}.union(_balance_changes(later)):
            interval.turns.pop(name, None)
        if not interval.turns:
            intervals.keep_closed(verdict.closed)
            intervals.end_open()
    elif interval is not None and interval.number <= later.last_interval:
        intervals.end_open()

    intervals.last = max(intervals.last, later.last_interval)
    closed = intervals.closed | {summary.number: summary for summary in later.closed}
    if intervals.open is not None:
        closed.pop(intervals.open.number, None)
    kept_numbers = sorted(number for number in closed if number > intervals.last - KEPT_CLOSED)
    intervals.closed = {number: closed[number] for number in kept_numbers}


def take_followers(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """Update each follower from its row, and then from the changes that are newer than its row."""
    rows = {row.id: row for row in _in_order_of_ordinals(later)}
    changes_by_follower = _balance_changes(later)
    for name in dict.fromkeys((*rows, *changes_by_follower)):
        row = rows.get(name)
        changes = changes_by_follower.get(name, [])
        follower = ledger.followers.by_id.get(name)
        if follower is None:
            follower = ledger.followers.add_later(name, row.joined_at if row else changes[0].at_ms)

        outcomes_in_backup = follower.latest_outcomes()  # as many as it had turns, so before these change
        missed_in_backup = follower.missed
        if row is not None:
            _take_row(follower, row, later)
        if name in later.bans:
            follower.banned_at = later.bans[name].begun_at
        _catch_up(follower, changes, context)
        _take_turns(follower, later, outcomes_in_backup)

        if follower.missed > missed_in_backup and name in ledger.trails:
            ledger.trails[name].last_miss = b""  # it is not the last miss any more


def _in_order_of_ordinals(later: LaterRows) -> list[FollowerRow]:
    """New followers come in the order of joining, but first those that an unfinished payout has claimed for.
    That payout continues behind the last of them."""
    complete_payouts = {payout.name for payout in later.payouts if payout.complete_at}
    claimed = set()
    for claim in later.claims:
        if isinstance(claim, PayoutClaim) and claim.payout not in complete_payouts:
            claimed.add(claim.node)
    return sorted(later.followers, key=lambda row: (row.id not in claimed, row.joined_at, row.id))


def _take_row(follower: Follower, row: FollowerRow, later: LaterRows) -> None:
    if row.id in later.timesheets:
        follower.departed = row.id in later.departed
    elif row.banned_until != follower.banned_until:
        follower.departed = False  # an older document does not say; the backup's LEAVE counts for its ban
    for field in FollowerRow.__struct_fields__:
        setattr(follower, field, getattr(row, field))


def _take_turns(follower: Follower, later: LaterRows, outcomes_in_backup: Sequence[PastOutcome]) -> None:
    """The newest day has the numbers of turns up to some entry, and the outcomes have what came next."""
    day = later.days.get(follower.id)
    counted_index = later.since
    if day is not None:
        follower.answered = day.answered
        follower.missed = day.missed
        follower.excused = day.excused
        counted_index = day.applied_index

    by_interval = {turn.interval: turn for turn in outcomes_in_backup}
    for index, turn in later.outcomes.get(follower.id, ()):
        by_interval[turn.interval] = turn
        is_after_day = day is not None and turn.closed_at >= day.day + DAY_MS
        if index <= counted_index and not is_after_day:
            continue
        if turn.outcome == TurnOutcome.HIT:
            follower.answered += 1
        elif turn.outcome == TurnOutcome.MISSED:
            follower.missed += 1
        elif turn.outcome == TurnOutcome.EXCUSED:
            follower.excused += 1

    if follower.earned and not follower.answered:
        # It has answered at least once. With 0 the ledger might forget the follower, and its balance too.
        follower.answered = 1
    follower.recall([by_interval[number] for number in sorted(by_interval)])


def _balance_changes(later: LaterRows) -> dict[str, list[_BalanceChange]]:
    """Return what is known to have changed each follower's balance, in order."""
    by_follower: dict[str, list[_BalanceChange]] = defaultdict(list)
    for adjustment in later.adjustments:
        change = _BalanceChange(
            adjustment.applied_index, adjustment.at, adjustment.balance, adjusted=adjustment.amount
        )
        by_follower[adjustment.node].append(change)

    for claim in later.claims:
        claimed = claim.amount if claim.accepted else 0
        change = _BalanceChange(claim.applied_index, claim.at, claim.balance, claimed=claimed)
        by_follower[claim.node].append(change)

    for name, outcomes in later.outcomes.items():
        by_follower[name] += [_BalanceChange(index, turn.closed_at, turn.balance) for index, turn in outcomes]
    return {name: in_log_order(changes) for name, changes in by_follower.items()}


def _catch_up(follower: Follower, changes: Sequence[_BalanceChange], context: Context) -> None:
    """Apply the changes that are newer than the follower's row, if the projection was cut short or behind."""
    newer = [change for change in changes if change.applied_index > follower.applied_index]
    if not newer:
        return

    for _, group in groupby(newer, key=attrgetter("applied_index")):
        of_entry = list(group)
        claimed = sum(change.claimed for change in of_entry)
        adjusted = sum(change.adjusted for change in of_entry)
        balance = _final_balance(of_entry)
        earned = balance + claimed - adjusted - follower.balance

        follower.earned += max(0, earned)
        follower.penalties += max(0, -earned)
        follower.claimed += claimed
        follower.adjusted += adjusted
        follower.balance = balance

    follower.updated_at = max(follower.updated_at, newer[-1].at_ms)
    follower.applied_index = context.index


def _final_balance(changes: Sequence[_BalanceChange]) -> int:
    """One entry's changes come in any order. The final balance is that with which no other change began."""
    opening_balances = [change.balance + change.claimed - change.adjusted for change in changes]
    for change in changes:
        if change.balance not in opening_balances:
            return change.balance
    return changes[-1].balance


def take_terms(ledger: Ledger, later: LaterRows, context: Context) -> None:
    """Set the later terms. They count from the next interval on, because an open interval is older.

    The database may have a follower's terms but not yet its row. If they have a check, nobody will JOIN for
    it."""
    with_row = {row.id for row in later.followers}
    for terms in sorted(later.terms, key=attrgetter("applied_index", "node")):
        before = ledger.terms.of(terms.node)
        if terms.check is not None:
            terms = msgspec.structs.replace(terms, check=terms.check.with_secrets_of(before.check))

        follower = ledger.followers.by_id.get(terms.node)
        if follower is None:
            follower = ledger.followers.add_later(terms.node, context.at_ms)
            follower.applied_index = context.index

        # Since Rules.OWNERS a check can change without admitting the follower, so its row decides if it can.
        has_timesheet = follower.id in later.timesheets or bool(follower.timesheet)
        is_row_current = has_timesheet and terms.applied_index <= later.projected_index
        if terms.check is not None and terms.check != before.check and not is_row_current:
            follower.departed = False
            if follower.state == LEFT and follower.id not in with_row:
                follower.state = ACTIVE
                follower.applied_index = context.index
        ledger.terms.put(terms)


def rebuild_register(ledger: Ledger) -> None:
    """Derive the counts, the members and the coming turns from the followers as they are now."""
    followers = ledger.followers
    followers.counts = {ACTIVE: 0, BANNED: 0, LEFT: 0}
    followers.members = []
    idle = set()
    for follower in followers.in_order:
        if follower.state in followers.counts:  # check_ledger reports any other state
            followers.counts[follower.state] += 1
        if follower.kind == MEMBER and follower.state != LEFT:
            followers.members.append(follower.id)
        if follower.state != ACTIVE and follower.never_earned:
            idle.add(follower.ordinal)
    idle_in_backup = [ordinal for ordinal in followers.idle if ordinal in idle]
    followers.idle = OrderedDict.fromkeys(idle_in_backup + sorted(idle))

    turn_every = ledger.policy.turn_every if ledger.policy else 1
    for follower in followers.in_order:
        follower.next_turn = max(follower.next_turn, follower.judged_interval + turn_every)

    # Followers that know of a coming turn keep it. After them, the others get the emptiest intervals.
    intervals = ledger.intervals
    intervals.coming = {}
    active = [follower for follower in followers.in_order if follower.state == ACTIVE]
    for follower in sorted(active, key=lambda follower: follower.next_turn <= intervals.last):
        intervals.give_turns(follower, turn_every)
