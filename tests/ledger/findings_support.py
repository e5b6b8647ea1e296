"""Intervals that the nodes' findings decide."""

from __future__ import annotations

import msgspec

from super_node.ledger.enrollment.terms import AwayRules
from super_node.ledger.measurement.findings import FindingCode, Findings, join_status, pack
from tests.ledger.ledger_driver import Driver

# One letter for what each node saw, node 1 first.
LETTERS = {
    "+": (FindingCode.STATUS, 200),
    "c": (FindingCode.STATUS, join_status(200, 13 * 24)),  # the certificate passes for 13 more days
    "C": (FindingCode.STATUS, join_status(200, 2 * 24)),
    "e": (FindingCode.CERTIFICATE_ENDS, 6),
    "5": (FindingCode.WRONG_STATUS, 500),
    "r": (FindingCode.REFUSED, 0),
    "t": (FindingCode.TIMEOUT, 0),
    "f": (FindingCode.FORBIDDEN, 0),
    "b": (FindingCode.BUSY, 0),
    "?": (FindingCode.NOTHING, 0),
    "p": (FindingCode.PONG, 0),
    "n": (FindingCode.NO_PONG, 0),
}


def findings(seen: dict[str, str], took_ms: int = 84) -> Findings:
    """seen: by follower a letter for each node. Node n tests 100·n ms after the interval has opened."""
    nodes = range(1, len(next(iter(seen.values()), "???")) + 1)
    found = {
        node: {name: pack(*LETTERS[letters[node - 1]], 100 * node, took_ms) for name, letters in seen.items()}
        for node in nodes
    }
    return Findings.of(list(seen), found)


def close(book: Driver, seen: dict[str, str], *named: str, took_ms: int = 84, excused: int = 0) -> None:
    """Closes the open interval, with all its pieces."""
    book.close(*named, b"FOUND", msgspec.msgpack.encode(findings(seen, took_ms)), excused=excused)
    while book.ledger.intervals.unfinished:
        book.ok("~PIECE", book.interval)


def judge(book: Driver, took_ms: int = 84, **seen: str) -> None:
    """One whole interval."""
    book.open()
    close(book, seen, took_ms=took_ms)


def check(book: Driver, *names: str) -> None:
    for name in names:
        book.ok("FOLLOWER CHECK", name, f"https://{name}.example/health")


def last(book: Driver, name: str) -> tuple[str, int]:
    """The outcome and the points of its last turn."""
    _, outcome, delta, *_ = book.info(name)["outcomes"][0]
    return outcome, delta


def allow_maintenance(book: Driver) -> None:
    """An hour a month."""
    book.ok("~BUDGET", msgspec.json.encode(AwayRules(3600, "month", 0)))
