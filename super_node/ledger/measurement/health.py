"""Derives a follower's health from what the nodes observed. uptime.py counts it as time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    HIT,
    LEFT,
    MAX_FOLLOWERS,
    MEMBER,
    MISSED,
    Follower,
)
from super_node.ledger.measurement.findings import (
    FAILED,
    FINDING,
    NOT_DIALED,
    NOT_MOVED,
    PASSED,
    Saw,
    split_position,
    split_skipped,
)
from super_node.ledger.measurement.intervals import PIECE, OpenInterval, Verdict
from super_node.ledger.measurement.uptime import (
    DOWN,
    NO_PUSH,
    NO_REPORT,
    REPORTED_DOWN,
    UNKNOWN,
    UP,
    Measured,
    reason_of,
)
from super_node.ledger.state import Ledger

MAX_SWEPT = 10_000  # followers that one log entry looks at
_REPORTED: Final = Measured(UP)
_PASSED: Final = Measured(UP, probed=True)
_SILENT, _UNKNOWN = Measured(DOWN, NO_REPORT), Measured(UNKNOWN)


def of_report(interval: OpenInterval, verdict: Verdict, found: int, outcome: int) -> Measured:
    """Measure a turn that a report decides. found: its outcome before the interval's excuse.

    Silence is unmeasured if the cluster may not have received the report: it had no quorum, its leader
    changed, or a mass miss was excused and no follower at all got through."""
    if found == HIT:
        return _REPORTED
    return (
        _SILENT if outcome == MISSED or (found == MISSED and verdict.mass and interval.answered) else _UNKNOWN
    )


def of_push(ledger: Ledger, follower: Follower, found: int, outcome: int) -> Measured:
    """Measure a turn that pushes decide. found: its outcome before any excuse.

    An excused mass miss is unmeasured if no push at all has got through since this follower's was due."""
    if found != MISSED:
        return _REPORTED if found == HIT else _UNKNOWN
    job = ledger.pushes.jobs[follower.id]
    if job.reported_down:
        return Measured(DOWN, REPORTED_DOWN)
    got_through = ledger.pushes.received_at >= (job.pushed_at or 0) + 1000 * job.every_s
    is_down = outcome == MISSED or follower.state == BANNED or got_through
    return Measured(DOWN, NO_PUSH) if is_down else _UNKNOWN


def of_probes(ledger: Ledger, follower: Follower, found: int, findings: Mapping[int, bytes]) -> Measured:
    """Measure a turn that the nodes' findings decide. found: what their majority made of it.

    An address that the nodes do not dial is downtime once the service has passed a probe. Otherwise an owner
    could hide an outage by changing a DNS record. A node that is cut off has no say in that, and neither has
    one that reports NOT_MOVED, which nodes do only since Rules.PARTIAL_CHECKS."""
    if found == HIT:
        return _PASSED
    decided = ledger.intervals.decided
    cut_off = decided.cut_off if decided and follower.kind != MEMBER else ()
    seen = [FINDING.unpack(each)[:2] for node, each in findings.items() if node not in cut_off]
    if follower.kind != MEMBER:
        seen = [each for each in seen if each[0] not in (Saw.PONG, Saw.NO_PONG)]
    against = [each for each in seen if each[0] in FAILED]
    if found != MISSED:
        not_dialed = [
            each for each in seen if each[0] in NOT_DIALED and split_position(*each)[1] != NOT_MOVED
        ]
        against += not_dialed
        is_hidden = not_dialed and 2 * len(against) > len(findings) and not _is_reached(not_dialed, seen)
        if not is_hidden or not ledger.timesheet_of(follower).passed:
            return _UNKNOWN
    return Measured(DOWN, reason_of(*Counter(against).most_common(1)[0][0])) if against else _SILENT


def _is_reached(not_dialed: list[tuple[int, int]], seen: list[tuple[int, int]]) -> bool:
    """Whether some node has passed the checks that others have not dialed. Both have codes and numbers."""
    positions = {split_position(code, number)[0] for code, number in not_dialed}
    return any(
        positions.isdisjoint(split_skipped(number)[1]) if code == Saw.PARTLY_PASSED else code in PASSED
        for code, number in seen
    )


def next_absent(ledger: Ledger) -> Iterator[Follower]:
    """Yield the next followers whose downtime no turn counts, in a round over all followers.

    A full register gives the places of idle followers away, which it cannot do while their rows wait for
    MongoDB. So they are left alone."""
    followers, timeline = ledger.followers, ledger.timeline
    if not followers.counts[BANNED] and not followers.counts[LEFT]:
        return
    is_full, found = len(followers.in_order) >= MAX_FOLLOWERS, 0
    for follower in followers.in_order[timeline.swept : timeline.swept + MAX_SWEPT]:
        timeline.swept = (follower.ordinal + 1) % len(followers.in_order)
        if follower.state == ACTIVE or (is_full and follower.ordinal in followers.idle):
            continue
        if ledger.absence(follower) and not ledger.timesheet_of(follower).retired:
            yield follower
            found += 1
            if found == PIECE:
                return
