"""What a node asks of whatever does its tests, and what it and its child tell each other."""

from __future__ import annotations

import struct
from collections import deque
from concurrent.futures import Future
from typing import Protocol

import msgspec

from super_node.ledger.measurement.check_types import Check
from super_node.settings import CheckSettings

MOST_TRIALS = 8  # that a node runs at once


def back_by_s(length_s: float) -> float:
    """Return how long after an interval's opening all of its findings are reported."""
    return length_s - min(0.15 * length_s, 2.0)


class Round(msgspec.Struct, frozen=True, array_like=True):
    """The tests of one interval, by follower. passed_ms: how much of its length is over already.

    seed: a secret of all nodes, from which each derives the same moment for a probe. upcoming: the checks
    that the next interval is expected to have. turn_every: the number of intervals from one turn of a service
    to its next. phase: from 0 to below 1, and different on each node; the share of a host's gap
    (checks/hosts.py) by which this node's probes follow their moments."""

    interval: int
    length_ms: int
    passed_ms: int
    checks: dict[str, Check]
    seed: bytes
    upcoming: dict[str, Check] = {}
    turn_every: int = 1
    phase: float = 0.0


class Trial(msgspec.Struct, frozen=True, tag=True):
    """A probe on demand, which counts for nothing. name: the follower, or "" for a bare URL. length_ms: of an
    interval, which limits the probe's timeout. ends: by time.monotonic(); nobody waits for longer."""

    number: int
    name: str
    check: Check
    length_ms: int
    ends: float


class Tried(msgspec.Struct, frozen=True, tag=True):
    """The result of the trial with this number. finding: packed by findings.pack(). note: see Result."""

    number: int
    finding: bytes
    note: str = ""


class Tester(Protocol):
    """found: intervals with some of their findings (ledger/measurement/findings.py) by follower, for the
    worker to take. The tester wakes the worker when it appends there."""

    found: deque[tuple[int, dict[str, bytes]]]

    def begin(self, tests: Round) -> None:
        """Starts the round and returns at once. The tester reports one finding for each check, on time unless
        it stalls, and cancels the unfinished probes of the round before. It may probe upcoming checks in
        this interval's tail, and reports those findings in the next round."""

    def probe_now(self, trial: Trial) -> Future[Tried]:
        """Starts a probe beside those of the round, and returns at once. The tester wakes the worker when it
        sets the result. If the probe is lost, it never does."""


# Between a node and its child, in MessagePack, each behind its LENGTH: first a Setup, then Orders and
# Trials; back come Reports, and a Tried for each Trial.
LENGTH = struct.Struct("<I")


class Setup(msgspec.Struct, frozen=True):
    """ca: the certificates of settings.ca as PEM, or empty. directory: the node's data directory."""

    settings: CheckSettings
    ca: str
    node: int
    directory: str = ""


class Order(msgspec.Struct, frozen=True, tag=True):
    """opened: when the interval opened by time.monotonic(), which is the same in all processes."""

    tests: Round
    opened: float


class RoundReport(msgspec.Struct, tag="Report"):
    """notes: lines for the node's log, by their cause. last: the round is over."""

    interval: int
    findings: dict[str, bytes] = {}
    notes: dict[str, str] = {}
    last: bool = False


def framed(message: Setup | Order | RoundReport | Trial | Tried) -> bytes:
    """As it is sent."""
    body = msgspec.msgpack.encode(message)
    return LENGTH.pack(len(body)) + body
