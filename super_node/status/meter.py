"""Meter: the Raft's metrics, and those of the clients and of MongoDB. /metrics, INFO and the pages read them.

Nothing takes a lock, so where two threads add to the same number, one in very many may be lost.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from super_node.raft.application.meter import (
    CLOCK,
    FULL_DISK,
    KEPT_ALERTS,
    SAMPLE_INTERVAL_S,
    SLOW_FSYNC,
    SLOW_S,
    Histogram,
    RaftMeter,
    RaisedAlert,
)
from super_node.raft.version import VERSION
from super_node.runtime.program import how_it_runs
from super_node.status import Figures, History
from super_node.status.problems import Problem

WINDOW = 5  # looks that rates and percentiles are taken over
KEPT_COMMANDS = 128  # slow ones, as in Redis
KEPT_SPIKES = 160  # of each event, as in Redis
_SHOWN_WORDS, _SHOWN_BYTES = 32, 128  # of a slow command, as in Redis

# Kinds of alerts, as /metrics names them.
SLOW_COMMAND = "slow_command"
NO_QUORUM = "no_quorum"
BAN = "ban"
DATABASE = "database"
CERTIFICATE = "certificate"


def percentile_ms(bounds: list[float], counts: list[int], percent: float) -> float | None:
    """The time that so many per cent stayed below, about: Prometheus' histogram_quantile, in ms. None if
    nothing was counted."""
    rank = sum(counts) * percent / 100
    if not rank:
        return None
    lower = 0.0
    for bound, count in zip(bounds, counts, strict=False):
        if rank <= count:
            return 1000 * (lower + (bound - lower) * rank / count)
        rank -= count
        lower = bound
    return 1000 * lower


@dataclass
class SlowCommand:
    """An entry of SLOWLOG."""

    number: int
    at_s: int  # wall clock
    took_us: int
    words: list[bytes]
    address: str
    client_name: bytes


class Spikes:
    """When an event took long: wall clock (s) and ms, the longest of each second, the newest last."""

    def __init__(self) -> None:
        self.latest: deque[tuple[int, int]] = deque(maxlen=KEPT_SPIKES)
        self.longest_ms = 0  # ever


class Meter(RaftMeter):
    """One a node. Any thread may read, and call alert()."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(clock)
        self.figures: Figures = Figures()
        self.fsyncs = Histogram(0.001, 14)  # etcd's buckets
        # Of clients: counted by the thread that serves them; times and errors by the one that answers.
        self.calls: dict[bytes, int] = {}  # commands by name, in any case
        self.seconds: dict[bytes, float] = {}  # from taking to answering, of those that the worker answers
        self.reads = Histogram(0.0001, 16)
        self.writes = Histogram(0.0001, 16)
        self.errors: dict[str, int] = {}  # by code
        self.hits = self.misses = 0  # reads that found a value, or none
        self.bytes_in = self.bytes_out = 0
        self.clients_accepted = self.clients_rejected = 0
        self.slow_factor = 1.0  # multiplies SLOW_S in the threshold for a slow command
        # The projector.
        self.database_written_s = 0.0  # wall clock; 0: this node has written nothing there
        self.database_state = "ok"  # see Projector

        self.problems: tuple[Problem, ...] = ()  # the cluster's, at the last look
        self.events: deque[RaisedAlert] = deque(maxlen=KEPT_ALERTS)  # the newest last
        self.history = History()
        self.alert_counts = dict.fromkeys(
            (SLOW_COMMAND, SLOW_FSYNC, NO_QUORUM, BAN, FULL_DISK, DATABASE, CERTIFICATE, CLOCK), 0
        )
        self.slow_commands: deque[SlowCommand] = deque(maxlen=KEPT_COMMANDS)  # the newest last
        self._slow_count = 0
        self.spikes: dict[str, Spikes] = {}  # by event, for LATENCY
        self._compiled = how_it_runs() == "compiled"
        self._looks: deque[tuple[float, int, list[int], list[int]]] = deque(maxlen=WINDOW + 1)
        self._sample_at_s = 0.0

    @property
    def commands(self) -> int:
        """How many commands clients have sent."""
        return sum(self.calls.copy().values())

    def failed(self, answer: bytes) -> None:
        """A client was answered with this error."""
        code = answer[1:32].split(b" ", 1)[0].strip().decode("latin-1")
        if code not in self.errors and not (code.isalpha() and code.isupper() and len(self.errors) < 32):
            code = "other"
        self.errors[code] = self.errors.get(code, 0) + 1

    # --- what people should know ------------------------------------------------------------------------

    def event(self, text: str) -> None:
        """Keep an event for the cluster's page. Unlike an alert, it is neither counted nor logged here."""
        self.events.append(RaisedAlert(time.time_ns() // 1_000_000, text))

    def allow_for_distance(self, round_trip_ms: float) -> None:
        """Raise the threshold for a slow command by two round trips and a retransmission in each."""
        self.slow_factor = 1 + 5 * round_trip_ms / 1000 / SLOW_S

    def slow_command(self, name: str, words: list[bytes], took_s: float, address: str, client: bytes) -> None:
        """A client has waited for longer than distance explains. words: without secrets."""
        if len(words) > _SHOWN_WORDS:
            words = [*words[: _SHOWN_WORDS - 1], b"... (%d more arguments)" % (len(words) - _SHOWN_WORDS + 1)]
        shown = [
            word
            if len(word) <= _SHOWN_BYTES
            else b"%b... (%d more bytes)" % (word[:_SHOWN_BYTES], len(word) - _SHOWN_BYTES)
            for word in words
        ]
        at_s, took_us = int(time.time()), int(took_s * 1e6)
        self.slow_commands.append(SlowCommand(self._slow_count, at_s, took_us, shown, address, client))
        self._slow_count += 1
        self._spike("command", took_s)
        self.alert_rate_limited(SLOW_COMMAND, f"slow command: {name} took {took_s:.2f} s")

    def fsync(self, took_s: float) -> None:
        """Count an fsync of the log, and keep a slow one for LATENCY."""
        super().fsync(took_s)
        if took_s >= SLOW_S:
            self._spike("aof-fsync-always", took_s)

    def _spike(self, event: str, took_s: float) -> None:
        """Keep one for LATENCY."""
        at_s, took_ms = int(time.time()), int(took_s * 1000)
        spikes = self.spikes.setdefault(event, Spikes())
        spikes.longest_ms = max(spikes.longest_ms, took_ms)
        if spikes.latest and spikes.latest[-1][0] == at_s:
            spikes.latest[-1] = (at_s, max(took_ms, spikes.latest[-1][1]))
        else:
            spikes.latest.append((at_s, took_ms))

    # --- the node's figures -----------------------------------------------------------------------------

    def look(self, now_s: float, known: Figures) -> None:
        """Make new `figures`, and a sample for the history when it is time.

        One thread calls this every SAMPLE_INTERVAL_S. now_s: time.monotonic(). known: what is not measured
        here."""
        both = [reads + writes for reads, writes in zip(self.reads.counts, self.writes.counts, strict=True)]
        self._looks.append((now_s, self.commands, both, self.fsyncs.counts.copy()))
        then_s, commands, answered, synced = self._looks[0]
        self.figures = replace(
            known,
            version=VERSION,
            compiled=self._compiled,
            commands_s=round((self._looks[-1][1] - commands) / max(now_s - then_s, SAMPLE_INTERVAL_S), 1),
            latency_p99_ms=_p99_ms(self.reads.bounds, answered, both),
            fsync_p99_ms=_p99_ms(self.fsyncs.bounds, synced, self._looks[-1][3]),
        )
        if now_s >= self._sample_at_s:
            self._sample_at_s = max(
                self._sample_at_s + History.STEP_S, now_s + History.STEP_S - SAMPLE_INTERVAL_S
            )
            self.history.add(self.figures)


def _p99_ms(bounds: list[float], before: list[int], after: list[int]) -> float | None:
    """Of what was counted meanwhile."""
    new = [late - early for early, late in zip(before, after, strict=True)]
    found = percentile_ms(bounds, new, 99)
    return None if found is None else round(found, 2)


def by_shown_name(counted: Mapping[bytes, float]) -> dict[str, float]:
    """What was counted by a command's name in any case, by the name as Redis shows it."""
    found: dict[str, float] = {}
    for name, count in dict(counted).items():
        shown = name.decode("ascii").replace(" ", "|").lower() or "unknown"
        found[shown] = found.get(shown, 0) + count
    return found
