"""Records why a turn that no report decides has ended as it did."""

from __future__ import annotations

from typing import Final

import msgspec

from super_node.ledger.arguments import MEMBER_PREFIX, member_name
from super_node.ledger.enrollment.followers import EXCUSED, MISSED
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.measurement import counting, observations, pushes, unmeasured
from super_node.ledger.measurement.findings import FINDING, Findings
from super_node.ledger.measurement.intervals import ClosedInterval, Decided, OpenInterval
from super_node.ledger.measurement.response_times import with_turn
from super_node.ledger.measurement.why import KEPT_TURNS, Trail, Why
from super_node.ledger.state import Ledger

IN_BAN = "banned, so the turn brings no points"
SECRETS_LOST = "a restore lost the secrets of its check; repeat FOLLOWER CHECK"
NO_MAJORITY = "too few nodes could test it, or they were split"
_encode: Final = msgspec.msgpack.Encoder().encode


class Explainer:
    """Explains the decided turns of one log entry. `terms` are always the follower's terms in force."""

    def __init__(self, ledger: Ledger, interval: OpenInterval, closed: ClosedInterval) -> None:
        self._ledger, self._interval, self._closed = ledger, interval, closed
        self._number, self._opened_at = interval.number, interval.opened_at
        self._decided = ledger.intervals.decided or Decided({}, Findings([], {}), [])
        self._places, self._by_node = self._decided.findings.places, self._decided.findings.by_node
        self._trails, self._jobs, self._size = ledger.trails, ledger.pushes.jobs, FINDING.size

    def findings_of(self, name: str, terms: Terms) -> dict[int, bytes] | None:
        """Return each node's finding for a follower; None if a report decides its turn."""
        if (terms.away or self._interval.windows) and terms.excuse_in(self._interval):
            return {}
        if (
            name in self._jobs
            and counting.is_pushing(self._ledger, name)
            and self._decided.outcomes[name] == EXCUSED
        ):
            return {}

        place = self._places.get(name)
        if place is None:
            is_awaited = name in self._ledger.lockouts or name in self._ledger.awaited
            if is_awaited and self._decided.outcomes[name] == EXCUSED:
                return {}
            return None if terms.check is None else {}
        begin = place * self._size
        return {node: packed[begin : begin + self._size] for node, packed in self._by_node.items()}

    def explain(self, name: str, terms: Terms, found: int, outcome: int, seen: dict[int, bytes]) -> bytes:
        """Add the turn to the follower's trail, and return the packed Why.

        found: the outcome before any excuse. seen: from findings_of()."""
        excuse = self._excuse(name, terms, found) if outcome == EXCUSED else None
        cut_off = self._decided.cut_off
        if name.startswith(MEMBER_PREFIX):  # it does not ping itself
            seen, cut_off = {node: each for node, each in seen.items() if member_name(node) != name}, []
        if observations.all_passed(seen):
            packed: bytes = _encode((self._number, self._opened_at, excuse, seen, cut_off))  # as Why.encode
        else:
            packed = (
                Why(self._number, self._opened_at, excuse, seen, cut_off)
                .naming_parts_of(terms.check)
                .encode()
            )
        trail = self._trails.get(name)
        if trail is None:
            trail = self._trails[name] = Trail()
        latest: tuple[bytes, ...] = (packed,)
        trail.latest = latest + trail.latest[: KEPT_TURNS - 1]
        if outcome == MISSED:
            trail.last_miss = packed
        if seen:
            trail.points = with_turn(
                trail.points, self._opened_at, outcome == MISSED, observations.median_ms(seen)
            )
        return packed

    def _excuse(self, name: str, terms: Terms, measured_outcome: int) -> str | None:
        """Return why a turn is excused. measured_outcome: the outcome before any excuse."""
        if measured_outcome != EXCUSED:
            return IN_BAN if name in self._decided.banned else self._closed.excuse

        if name in self._decided.excuses:
            return self._decided.excuses[name]

        ledger = self._ledger
        maintenance = terms.excuse_in(self._interval)
        if name in ledger.lockouts:
            return maintenance or unmeasured.LOCKED_OUT
        if counting.is_pushing(ledger, name):
            state = ledger.pushes.state(name, self._closed.closed_at, ledger.terms)
            return maintenance or self._interval.windows.get("") or pushes.EXCUSES.get(state)

        if maintenance is None:
            ledger.events.undecided += 1
        if maintenance:
            return maintenance
        if terms.check and terms.check.secrets_lost:
            return SECRETS_LOST
        return NO_MAJORITY
