"""Why a turn ended as it did: which node saw what and when, in words; and a follower's response times."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from operator import itemgetter
from typing import Annotated, Any

import msgspec

from super_node.ledger.measurement.findings import FINDING, PASSED, Fault, Saw, split_status
from super_node.runtime.rules import NEWEST, Rules

KEPT_TURNS = 10  # of each follower; MongoDB has the earlier ones
KEPT_FAILURES = 20  # outages of each follower whose first failed turn is kept
REDIRECT_STATUSES = (301, 302, 303, 307, 308)
_DAY_MS, _QUARTER_MS = 86_400_000, 900_000
# Some turns: when the first opened; how many they are, were missed, and have a time; its sum; the longest.
_POINT = struct.Struct("<qHHHIH")
_MOST_TURNS = 0xFFFF  # in a point
_TIMED = PASSED | {Saw.SLOW}

# Before Rules.CURL_PROBES. Replies are replicated state, so these never change.
_WORDS_8: dict[int, str] = {
    Saw.NOTHING: "no word",
    Saw.FORBIDDEN: "not tested, as checks.networks does not allow the address",
    Saw.BUSY: "too busy to test",
    Saw.STATUS: "{}",
    Saw.CONNECTED: "connected",
    Saw.PONG: "ping answered",
    Saw.WRONG_STATUS: "wrong status {}",
    Saw.NO_TEXT: "{} without the text",
    Saw.SLOW: "answered too slowly",
    Saw.CERTIFICATE_ENDS: "the certificate ends in {} days",
    Saw.BAD_CERTIFICATE: "the certificate is not trusted (OpenSSL's error {})",
    Saw.GARBLED: "connected, but no proper answer",
    Saw.STALLED: "connected, but no answer",
    Saw.REFUSED: "connection refused",
    Saw.TIMEOUT: "no answer",
    Saw.NO_ROUTE: "no route to it",
    Saw.NO_ADDRESS: "its name has no address",
    Saw.NO_PONG: "no answer to pings",
}
# Every failure of a probe names its layer: DNS, connection, TLS or HTTP.
_WORDS = _WORDS_8 | {
    Saw.FORBIDDEN: "not probed, as checks.networks does not allow the address",
    Saw.BUSY: "too busy to probe",
    Saw.UNDIALABLE: "not probed, as this node cannot dial the address (no IPv6, or no route)",
    Saw.OFFLINE: "not probed, as this node's own network or resolver is down",
    Saw.UNUSABLE: "not probed, as this node cannot use the check (see its log)",
    Saw.WRONG_STATUS: "wrong status {} (HTTP)",
    Saw.NO_TEXT: "{} without the text (HTTP)",
    Saw.SLOW: "answered too slowly (HTTP)",
    Saw.CERTIFICATE_ENDS: "the certificate ends in {} days (TLS)",
    Saw.GARBLED: "connection accepted, but no proper answer",
    Saw.STALLED: "connection accepted, but no answer",
    Saw.WRONG_JSON: "wrong JSON (HTTP)",
    Saw.STALE: "stale: {} behind the median of its peers (HTTP)",
    Saw.TIMEOUT: "no answer to the connection attempt",
    Saw.NO_ROUTE: "no route to it (connection)",
    Saw.NO_ADDRESS: "its name has no address (DNS)",
}
# By code and number.
_DETAILS: dict[tuple[int, int], str] = {
    **{
        (Saw.WRONG_STATUS, status): f"wrong status {status} (HTTP; set or raise REDIRECTS to follow it)"
        for status in REDIRECT_STATUSES
    },
    (Saw.NO_TEXT, 0): "connection ended without the text",
    (Saw.SLOW, 0): "answered too slowly (connection)",
    (Saw.GARBLED, Fault.TCP): "connection accepted, but then reset",
    (Saw.GARBLED, Fault.TLS): "the TLS handshake failed",
    (Saw.GARBLED, Fault.NO_RESPONSE): "connection closed without an HTTP response",
    (Saw.GARBLED, Fault.HTTP): "the response is not valid HTTP",
    (Saw.GARBLED, Fault.INCOMPLETE): "the HTTP response broke off",
    (Saw.GARBLED, Fault.ENCODING): "the HTTP response cannot be decompressed",
    (Saw.GARBLED, Fault.REDIRECT): "an HTTP redirect to an invalid URL",
    (Saw.STALLED, Fault.TCP): "connection accepted, but the text did not arrive",
    (Saw.STALLED, Fault.TLS): "connected, but no answer to the TLS handshake",
    (Saw.STALLED, Fault.NO_RESPONSE): "connected, but no answer to the HTTP request",
    (Saw.STALLED, Fault.INCOMPLETE): "the HTTP response did not end",
    (Saw.WRONG_JSON, Fault.NOT_JSON): "the HTTP response is not JSON",
    (Saw.WRONG_JSON, Fault.TOO_LARGE): "the JSON is too large or too complex to evaluate (HTTP)",
    (Saw.WRONG_JSON, Fault.NO_PATH): "the JSON has nothing at the path (HTTP)",
    (Saw.WRONG_JSON, Fault.WRONG_VALUE): "the JSON has a wrong value at the path (HTTP)",
    (Saw.WRONG_JSON, Fault.NO_NUMBER): "the JSON has no number at the path of FRESH (HTTP)",
    (Saw.STALE, 0xFFFF): "stale: 65535 or more behind the median of its peers (HTTP)",
}
# By X509_V_ERR of OpenSSL's x509_vfy.h.
_CERTIFICATES = {
    9: "the certificate is not valid yet",
    10: "the certificate has expired",
    **dict.fromkeys((18, 19), "the certificate is self-signed"),
    20: "the certificate's issuer is unknown",
    **dict.fromkeys((62, 64), "the certificate is for another name"),
}
_NOT_COUNTED = " (not counted: it reached nothing)"
_WITH_TIME = _TIMED | {Saw.WRONG_STATUS, Saw.NO_TEXT, Saw.WRONG_JSON, Saw.STALLED, Saw.TIMEOUT}
_node, _ms = itemgetter("node"), itemgetter("ms")
_encode = msgspec.msgpack.Encoder().encode


class Why(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Of one turn. found: each voting node's finding; none in a maintenance."""

    interval: int
    opened_at: int
    excuse: str | None
    found: dict[int, bytes]
    cut_off: list[int]

    @classmethod
    def decode(cls, data: bytes) -> Why:
        """The one that encode() has packed."""
        return _decode(data)

    def encode(self) -> bytes:
        """Packed, as the ledger keeps it."""
        return _encode(self)

    def seen(self, rules: int = NEWEST) -> list[dict[str, Any]]:
        """Return each node's finding as fields: node, at, code, saw (a description), ms. A member does not
        probe itself. A reply must pass the rules version in force."""
        rows = []
        for node, finding in self.found.items():
            code, number, after_ms, took_ms = FINDING.unpack(finding)
            name, words = _described(code, number, node in self.cut_off, rules)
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


@lru_cache(maxsize=1000)  # most findings are alike
def _described(code: int, number: int, cut_off: bool, rules: int) -> tuple[str, str]:
    """Return a finding's public code and its description under a rules version."""
    is_new = rules >= Rules.CURL_PROBES
    table = _WORDS if is_new else _WORDS_8
    saw = Saw(code) if code in table else Saw.NOTHING
    words = table[saw].format(number)
    if saw is Saw.BAD_CERTIFICATE:
        words = _CERTIFICATES.get(number, words) + " (TLS)" * is_new
    elif is_new and saw is Saw.STATUS:
        status, days = split_status(number)
        words = str(status) + " (certificate expires soon)" * (days is not None)
    elif is_new:
        words = _DETAILS.get((saw, number), words)
    if cut_off and saw >= Saw.REFUSED:
        words += _NOT_COUNTED
    return saw.name.lower(), words


def describe(code: int, number: int) -> tuple[str, str]:
    """Return a finding's public code and its description."""
    return _described(code, number, False, NEWEST)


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
