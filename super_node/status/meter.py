"""Meter: what a node counts and measures of itself.

Whatever happens often is counted in plain numbers: the thread that does it adds, without a lock and without
looking up a metric; /metrics, INFO and the dashboard read them. A reader may see a sum that is a moment older
than its count, and where two threads add to the same number, one in very many may be lost.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from super_node.runtime.program import VERSION, how_it_runs
from super_node.status import Figures, History, Trouble
from super_node.status.problems import Problem

LOOK_S = 1.0  # how often look() is to be called
WINDOW = 5  # looks that rates and percentiles are taken over
SLOW_S: Final = 0.1  # a command or an fsync that takes longer is told of
QUIET_S = 60.0  # for so long after a slow one or a ban no other is told of, only counted
KEPT_TROUBLES = 50
KEPT_COMMANDS = 128  # slow ones, as in Redis
KEPT_SPIKES = 160  # of each event, as in Redis
_SHOWN_WORDS, _SHOWN_BYTES = 32, 128  # of a slow command, as in Redis

# Kinds of troubles, as /metrics names them.
SLOW_COMMAND, SLOW_FSYNC, NO_QUORUM = "slow_command", "slow_fsync", "no_quorum"
BAN, FULL_DISK, DATABASE, CERTIFICATE, CLOCK = "ban", "full_disk", "database", "certificate", "clock"

log = logging.getLogger(__name__)


class Histogram:
    """How often something took how long. bounds: the longest time of each bucket, each twice the one before;
    counts has one more, for what took longer than all. One thread adds."""

    def __init__(self, shortest_s: float, buckets: int) -> None:
        self.bounds: list[float] = [shortest_s * 2**n for n in range(buckets)]
        self.counts = [0] * (buckets + 1)
        self.sum_s = 0.0

    def add(self, seconds: float, times: int = 1) -> None:
        """Something took so long, so many times."""
        bucket, bound, last = 0, self.bounds[0], len(self.bounds)
        while seconds > bound and bucket < last:  # compiled, quicker than a call of bisect
            bucket, bound = bucket + 1, 2 * bound
        self.counts[bucket] += times
        self.sum_s += seconds * times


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


class Meter:
    """One a node. Any thread may read, and call tell()."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        # Of clients: counted by the thread that serves them; times and errors by the one that answers.
        self.calls: dict[bytes, int] = {}  # commands by name, in any case
        self.seconds: dict[bytes, float] = {}  # from taking to answering, of those that the worker answers
        self.reads = Histogram(0.0001, 16)
        self.writes = Histogram(0.0001, 16)
        self.errors: dict[str, int] = {}  # by code
        self.hits = self.misses = 0  # reads that found a value, or none
        self.bytes_in = self.bytes_out = 0
        self.clients_accepted = self.clients_rejected = 0
        # The worker.
        self.fsyncs = Histogram(0.001, 14)
        self.log_bytes = 0
        self.round_trips: dict[int, Histogram] = {}  # by peer
        self.leader_changes = 0
        self.slow_factor = 1.0  # multiplies SLOW_S in the threshold for a slow command
        # The projector.
        self.database_written_s = 0.0  # wall clock; 0: this node has written nothing there
        self.database_state = "ok"  # see Projector

        self.figures = Figures()  # until the first look
        self.problems: tuple[Problem, ...] = ()  # the cluster's, at the last look
        self.history = History()
        self.troubles: deque[Trouble] = deque(maxlen=KEPT_TROUBLES)  # the newest last
        self.told: dict[str, int] = dict.fromkeys(
            (SLOW_COMMAND, SLOW_FSYNC, NO_QUORUM, BAN, FULL_DISK, DATABASE, CERTIFICATE, CLOCK), 0
        )  # how many troubles there were of each kind
        self._quiet: dict[str, tuple[float, int]] = {}  # by kind: when one was written, `told` at that time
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

    def tell(self, kind: str, what: str, level: int = logging.WARNING, logger: logging.Logger = log) -> None:
        """A trouble: the log, /metrics and the dashboard tell of it, in the same words."""
        self.told[kind] += 1
        self.troubles.append(Trouble(time.time_ns() // 1_000_000, what))
        logger.log(level, "%s", what)

    def tell_seldom(self, kind: str, what: str) -> None:
        """The same for what may come in crowds: some are only counted, which the next one says."""
        written_s, told = self._quiet.get(kind, (-QUIET_S, 0))
        now_s = self._clock()
        if now_s - written_s < QUIET_S:
            self.told[kind] += 1
            return
        hidden = self.told[kind] - told
        self.tell(kind, f"{what} ({hidden} more before it)" if hidden else what)
        self._quiet[kind] = (now_s, self.told[kind])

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
        self.tell_seldom(SLOW_COMMAND, f"slow command: {name} took {took_s:.2f} s")

    def fsync(self, took_s: float) -> None:
        """The worker has made its log durable."""
        self.fsyncs.add(took_s)
        if took_s >= SLOW_S:
            self._spike("aof-fsync-always", took_s)
            self.tell_seldom(SLOW_FSYNC, f"slow fsync: the disk took {took_s:.2f} s to keep the log")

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
        """Make new `figures`, and a sample for the history when it is time. One thread, every LOOK_S.

        now_s: time.monotonic(). known: what is not measured here."""
        both = [reads + writes for reads, writes in zip(self.reads.counts, self.writes.counts, strict=True)]
        self._looks.append((now_s, self.commands, both, self.fsyncs.counts.copy()))
        then_s, commands, answered, synced = self._looks[0]
        self.figures = replace(
            known,
            version=VERSION,
            compiled=self._compiled,
            commands_s=round((self._looks[-1][1] - commands) / max(now_s - then_s, LOOK_S), 1),
            latency_p99_ms=_p99_ms(self.reads.bounds, answered, both),
            fsync_p99_ms=_p99_ms(self.fsyncs.bounds, synced, self._looks[-1][3]),
        )
        if now_s >= self._sample_at_s:
            self._sample_at_s = max(self._sample_at_s + History.STEP_S, now_s + History.STEP_S - LOOK_S)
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
