"""Derives a follower's health from what the nodes observed. counting.py counts it as time."""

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
from super_node.ledger.measurement import counting
from super_node.ledger.measurement.findings import (
    FAILED,
    FINDING,
    NOT_DIALED,
    NOT_MOVED,
    PASSED,
    FindingCode,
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
_SILENT: Final = Measured(DOWN, NO_REPORT)
_UNKNOWN: Final = Measured(UNKNOWN)


def of_report(interval: OpenInterval, verdict: Verdict, observed: int, outcome: int) -> Measured:
    """Measure a turn that a report decides. observed: its outcome before the interval's excuse.

    Silence is unmeasured if the cluster may not have received the report: it had no quorum, its leader
    changed, or a mass miss was excused and no follower at all got through."""
    if observed == HIT:
        return _REPORTED
    if outcome == MISSED:
        return _SILENT
    others_got_through = verdict.mass and interval.answered > 0
    return _SILENT if observed == MISSED and others_got_through else _UNKNOWN


def of_push(ledger: Ledger, follower: Follower, observed: int, outcome: int) -> Measured:
    """Measure a turn that pushes decide. observed: its outcome before any excuse.

    An excused mass miss is unmeasured if no push at all has got through since this follower's was due."""
    if observed != MISSED:
        return _REPORTED if observed == HIT else _UNKNOWN
    job = ledger.pushes.jobs[follower.id]
    if job.reported_down:
        return Measured(DOWN, REPORTED_DOWN)
    got_through = ledger.pushes.received_at >= (job.pushed_at or 0) + 1000 * job.every_s
    is_down = outcome == MISSED or follower.state == BANNED or got_through
    return Measured(DOWN, NO_PUSH) if is_down else _UNKNOWN


def of_probes(ledger: Ledger, follower: Follower, observed: int, findings: Mapping[int, bytes]) -> Measured:
    """Measure a turn that the nodes' findings decide. observed: what their majority made of it.

    An address that the nodes do not dial is downtime once the service has passed a probe. Otherwise an owner
    could hide an outage by changing a DNS record. A node that is cut off has no say in that, and neither has
    one that reports NOT_MOVED, which nodes do only since Rules.PARTIAL_CHECKS."""
    if observed == HIT:
        return _PASSED

    is_member = follower.kind == MEMBER
    decided = ledger.intervals.decided
    if decided and follower.id in decided.excuses:
        return _UNKNOWN

    cut_off = decided.cut_off if decided and not is_member else ()
    results = [FINDING.unpack(finding)[:2] for node, finding in findings.items() if node not in cut_off]
    if not is_member:
        results = [
            (code, number) for code, number in results if code not in (FindingCode.PONG, FindingCode.NO_PONG)
        ]
    failures = [(code, number) for code, number in results if code in FAILED]

    if observed != MISSED:
        not_dialed = []
        for code, number in results:
            if code in NOT_DIALED and split_position(code, number)[1] != NOT_MOVED:
                not_dialed.append((code, number))
        failures += not_dialed
        is_hidden = not_dialed and 2 * len(failures) > len(findings) and not _is_reached(not_dialed, results)
        if not is_hidden or not ledger.timesheet_of(follower).passed:
            return _UNKNOWN

    if not failures:
        return _SILENT
    commonest_failure, _ = Counter(failures).most_common(1)[0]
    return Measured(DOWN, reason_of(*commonest_failure))


def _is_reached(not_dialed: list[tuple[int, int]], results: list[tuple[int, int]]) -> bool:
    """Whether some node has passed the checks that others have not dialed. Both have codes and numbers."""
    positions = {split_position(code, number)[0] for code, number in not_dialed}
    for code, number in results:
        if code == FindingCode.PARTLY_PASSED:
            _, skipped_positions = split_skipped(number)
            if positions.isdisjoint(skipped_positions):
                return True
        elif code in PASSED:
            return True
    return False


def next_absent(ledger: Ledger) -> Iterator[Follower]:
    """Yield the next followers whose downtime no turn counts, in a round over all followers.

    A full register gives the places of idle followers away, which it cannot do while their rows wait for
    MongoDB. So they are left alone."""
    followers = ledger.followers
    timeline = ledger.timeline
    if not followers.counts[BANNED] and not followers.counts[LEFT]:
        return

    is_full = len(followers.in_order) >= MAX_FOLLOWERS
    count = 0
    for follower in followers.in_order[timeline.swept : timeline.swept + MAX_SWEPT]:
        timeline.swept = (follower.ordinal + 1) % len(followers.in_order)
        if follower.state == ACTIVE or (is_full and follower.ordinal in followers.idle):
            continue
        if counting.absence_of(ledger, follower) and not ledger.timesheet_of(follower).retired:
            yield follower
            count += 1
            if count == PIECE:
                return
