"""Moves a follower between the states active, banned and left, and gives it a place in the register."""

from __future__ import annotations

from super_node.ledger import timekeeping
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    LEFT,
    MAX_FOLLOWERS,
    MEMBER,
    Follower,
    FollowerState,
)
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.uptime import DOWN, HAS_LEFT, MAINTENANCE, UNKNOWN, Timesheet
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def set_state(
    ledger: Ledger, context: Context, follower: Follower, state: FollowerState, *, retire: bool = False
) -> None:
    """Move a follower to a state. Only active followers have turns. retire: with LEFT, end its enrollment."""
    is_new_ban = follower.state == ACTIVE and state == BANNED
    if is_new_ban and counting.is_measured_in_ban(ledger, follower):
        counting.note_gap(ledger, context)  # the probes continue, so its next turn counts this time
    else:
        timekeeping.count_until_now(ledger, context, follower)

    _move(ledger, follower, state)
    note_presence(ledger, context, follower, retire=retire)


def enroll(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Activate a follower that has just been added."""
    _move(ledger, follower, ACTIVE)
    if context.rules >= Rules.UPTIME:
        counting.note_gap(ledger, context)
        follower.timesheet = Timesheet(context.at_ms).encode()


def _move(ledger: Ledger, follower: Follower, state: FollowerState) -> None:
    followers = ledger.followers
    old_state = follower.state
    follower.state = state
    if old_state == ACTIVE:
        ledger.intervals.deal_to(followers, follower)  # it has had its turn since ~OPEN

    if state == ACTIVE:
        followers.idle.pop(follower.ordinal, None)
    elif follower.never_earned:
        followers.idle[follower.ordinal] = None
    followers.counts[old_state] -= 1
    followers.counts[state] += 1

    if old_state != ACTIVE and state == ACTIVE:
        ledger.intervals.give_turns(follower, ledger.policy.turn_every if ledger.policy else 1)
    elif old_state == ACTIVE and state != ACTIVE:
        ledger.intervals.take_turns(follower)


def note_presence(ledger: Ledger, context: Context, follower: Follower, *, retire: bool = False) -> None:
    """Begin the follower's absence, or begin or end its enrollment, after a change of state.

    Its time must be counted up to now. A member is enrolled while it is in the cluster."""
    if context.rules < Rules.UPTIME:
        return

    timesheet = ledger.timesheet_of(follower)
    absence = counting.absence_of(ledger, follower)
    if absence is None or absence.reason != HAS_LEFT:
        timesheet.removed = False

    retired = follower.state == LEFT and (retire or timesheet.retired or follower.kind == MEMBER)
    if retired != timesheet.retired:
        if timesheet.retired and context.rules >= Rules.DRAFT_PERIODS:
            enrolled_since = ledger.corrections.enrolled_since(follower.id, timesheet)
            ledger.corrections.first_enrolled[follower.id] = enrolled_since
        counting.extend(ledger, context, follower, timesheet, timesheet.until, UNKNOWN, 0)
        timesheet.retired = retired
        timesheet.until = context.at_ms
        timesheet.lasted_ms = 0
        ledger.notices.watched.pop(follower.id, None)
    elif absence and not retired and timesheet.health != MAINTENANCE:
        counting.extend(ledger, context, follower, timesheet, timesheet.until, DOWN, absence.reason)

    follower.timesheet = timesheet.encode()


def free_place(ledger: Ledger) -> int | None:
    """Return the ordinal for one more follower, or None if there is no room.

    A full register forgets the follower that went first, among those that never earned anything."""
    followers = ledger.followers
    if len(followers.in_order) < MAX_FOLLOWERS:
        return len(followers.in_order)

    place = next(iter(followers.idle), None)
    if place is None:
        return None

    follower = followers.in_order[place]
    interval = ledger.intervals.open
    has_open_turn = interval is not None and follower.id in interval.turns
    if has_open_turn or ledger.outbox.lacks(follower):
        return None

    _forget(ledger, follower)
    return place


def _forget(ledger: Ledger, follower: Follower) -> None:
    ledger.followers.forget(follower)
    ledger.notices.forget(follower)
    ledger.refused_claims.pop(follower.id, None)
    ledger.terms.forget(follower.id)
    ledger.corrections.forget(follower.id)
    ledger.pushes.put(follower.id, None)
    ledger.pushes.ended.pop(follower.id, None)
    ledger.awaited.pop(follower.id, None)
    ledger.replaced.forget([follower.id])
    ledger.edits.forget(EditSubject.FOLLOWER, follower.id)
    ledger.trails.pop(follower.id, None)
