"""Why a turn ended as it did: which node saw what and when, in words; and a follower's response times."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from operator import itemgetter
from typing import Annotated, Any

import msgspec

from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.descriptions import describe, name_part
from super_node.ledger.measurement.findings import FINDING, PASSED, SILENT, Saw, split_position
from super_node.runtime.rules import NEWEST, Rules

KEPT_TURNS = 10  # of each follower; MongoDB has the earlier ones
KEPT_FAILURES = 20  # outages of each follower whose first failed turn is kept
_DAY_MS, _QUARTER_MS = 86_400_000, 900_000
# Some turns: when the first opened; how many they are, were missed, and have a time; its sum; the longest.
_POINT = struct.Struct("<qHHHIH")
_MOST_TURNS = 0xFFFF  # in a point
_TIMED = PASSED | {Saw.SLOW}

_NOT_COUNTED = " (not counted: it reached nothing)"
_WITH_TIME = _TIMED | {Saw.WRONG_STATUS, Saw.NO_TEXT, Saw.WRONG_JSON, Saw.STALLED, Saw.TIMEOUT, Saw.NO_REPLY}
_node, _ms = itemgetter("node"), itemgetter("ms")
_encode = msgspec.msgpack.Encoder().encode


class Why(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Of one turn. found: each voting node's finding; none in a maintenance."""

    interval: int
    opened_at: int
    excuse: str | None
    found: dict[int, bytes]
    cut_off: list[int]
    parts: Annotated[tuple[tuple[int, int, str], ...], Rules.CHECK_TYPES] = ()  # code, number and name_part

    def naming_parts_of(self, check: Check | None) -> Why:
        """Return this turn with the names of the checks and conditions that failed, as they are now."""
        if check is None:
            return self
        failures = {FINDING.unpack(each)[:2] for each in self.found.values() if each[0] not in PASSED}
        if not failures:
            return self
        named = (
            (*each, name_part(check, *each))
            for each in sorted(failures)
            if check.also or each[0] == Saw.UNMET
        )
        return msgspec.structs.replace(self, parts=tuple(each for each in named if each[2]))

    def part(self, code: int, number: int) -> str:
        """Return the name of the check or condition that a finding is about, or ""."""
        return next((each[2] for each in self.parts if each[:2] == (code, number)), "") if self.parts else ""

    @classmethod
    def decode(cls, data: bytes) -> Why:
        """The one that encode() has packed."""
        return _decode(data)

    def encode(self) -> bytes:
        """Packed, as the ledger keeps it. Without parts, the bytes are those of older rules versions."""
        return _encode(self if self.parts else msgspec.structs.astuple(self)[:-1])

    def seen(self, rules: int = NEWEST) -> list[dict[str, Any]]:
        """Return each node's finding as fields: node, at, code, saw (a description), ms. A member does not
        probe itself. A reply must pass the rules version in force."""
        rows = []
        for node, finding in self.found.items():
            code, number, after_ms, took_ms = FINDING.unpack(finding)
            name, words = describe(code, number, self.part(code, number), rules)
            if node in self.cut_off and code in SILENT:
                words += _NOT_COUNTED
            at = None if name == "nothing" else self.opened_at + after_ms
            took = took_ms if code in _WITH_TIME and name != "nothing" else None
            rows.append({"node": node, "at": at, "code": name, "saw": words, "ms": took})
        return rows

    def sentence(self, seen: Sequence[dict[str, Any]] = (), *, rules: int = NEWEST) -> str:
        """Such as "node 2: connection refused; 1 and 3: 200 in 84 to 91 ms". seen: what seen() has returned,
        if the caller has it."""
        groups: dict[str, list[dict[str, Any]]] = {}
        for row in seen or self.seen(rules):
            groups.setdefault(row["saw"], []).append(row)
        in_order = sorted(groups.values(), key=len)
        parts = list(map(_said_by, in_order))
        if parts:
            parts[0] = ("node " if len(in_order[0]) == 1 else "nodes ") + parts[0]
        if self.excuse is not None:
            parts.append(f"excused: {self.excuse}")
        return "; ".join(parts)


_decode = msgspec.msgpack.Decoder(Why).decode


def _said_by(rows: Sequence[dict[str, Any]]) -> str:
    """What several nodes saw alike."""
    words = rows[0]["saw"].removesuffix(_NOT_COUNTED)
    remark = rows[0]["saw"].removeprefix(words)
    if rows[0]["ms"] is not None:
        times = sorted(map(_ms, rows))
        words += f" in {times[0]} ms" if times[0] == times[-1] else f" in {times[0]} to {times[-1]} ms"
    return f"{_listed(*map(_node, rows))}: {words}{remark}"


@lru_cache(maxsize=1000)
def _listed(*nodes: int) -> str:
    """Such as "1, 2 and 3"."""
    *others, last = map(str, nodes)
    return f"{', '.join(others)} and {last}" if others else last


class Trail(msgspec.Struct, array_like=True, gc=False):
    """What the ledger keeps of one follower's explained turns. latest, last_miss: packed Whys, the newest
    first. points: the last day, the oldest first. first_failures: a packed Why of each recent outage."""

    latest: tuple[bytes, ...] = ()
    last_miss: bytes = b""
    points: bytes = b""
    first_failures: Annotated[tuple[bytes, ...], Rules.REQUESTS] = ()

    def keep_failure(self, down_since: int) -> None:
        """Keep the latest turn as evidence, unless the current outage has some already."""
        if not self.first_failures or Why.decode(self.first_failures[-1]).opened_at < down_since:
            self.first_failures = (*self.first_failures[1 - KEPT_FAILURES :], self.latest[0])

    def part(self, code: int, number: int, since: int, until: int | None) -> str:
        """Return Why.part for the reason of an outage, or "" if none of its turns is kept."""
        if code != Saw.UNMET and not split_position(code, number)[0]:
            return ""
        for why in map(Why.decode, (*self.latest, *reversed(self.first_failures))):
            if since <= why.opened_at and (until is None or why.opened_at < until) and why.part(code, number):
                return why.part(code, number)
        return ""

    def add(self, why: Why, *, missed: bool) -> bytes:
        """Keep one more turn. Returns it packed."""
        packed = why.encode()
        self.latest = (packed, *self.latest[: KEPT_TURNS - 1])
        if missed:
            self.last_miss = packed
        if why.found:
            times = sorted([FINDING.unpack(each)[3] for each in why.found.values() if each[0] in _TIMED])
            self._add_time(why.opened_at, missed, times[len(times) // 2 : len(times) // 2 + 1])
        return packed

    def _add_time(self, at_ms: int, missed: bool, median_ms: list[int]) -> None:
        """A point takes in a quarter of an hour. While the trail is young it takes in less, so that the
        picture shows something from the first turns on."""
        points, size = self.points, _POINT.size
        while points and _POINT.unpack_from(points)[0] <= at_ms - _DAY_MS:
            points = points[size:]
        begun, turns, misses, timed, sum_ms, longest_ms = at_ms, 0, 0, 0, 0, 0
        if points:
            last = _POINT.unpack_from(points, len(points) - size)
            width_ms = min(_QUARTER_MS, (at_ms - _POINT.unpack_from(points)[0]) // 16)
            if at_ms - last[0] <= width_ms and last[1] < _MOST_TURNS:
                points, (begun, turns, misses, timed, sum_ms, longest_ms) = points[:-size], last
        times = timed + len(median_ms), sum_ms + sum(median_ms), max([longest_ms, *median_ms])
        self.points = points + _POINT.pack(begun, turns + 1, misses + missed, *times)

    def whys(self) -> dict[int, Why]:
        """The latest, by interval."""
        return {why.interval: why for why in map(Why.decode, self.latest)}

    def miss(self) -> Why | None:
        """Of its last miss, however long ago."""
        return Why.decode(self.last_miss) if self.last_miss else None

    def recent_ms(self) -> int | None:
        """Return the mean response time of the newest point, which covers up to a quarter of an hour."""
        timed, sum_ms = _POINT.unpack(self.points[-_POINT.size :])[3:5] if self.points else (0, 0)
        return (sum_ms + timed // 2) // timed if timed else None

    def last_day(self, now_ms: int) -> list[dict[str, int | None]]:
        """Response times, the oldest first. A turn's is the median of the nodes that got the right answer."""
        return [
            {
                "at": at_ms,
                "turns": turns,
                "missed": missed,
                "mean_ms": (sum_ms + timed // 2) // timed if timed else None,
                "longest_ms": longest_ms if timed else None,
            }
            for at_ms, turns, missed, timed, sum_ms, longest_ms in _POINT.iter_unpack(self.points)
            if at_ms > now_ms - _DAY_MS
        ]
