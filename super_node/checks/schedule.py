"""Starts each probe at its moment, reports the findings, and excuses failures that this node has caused."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from operator import attrgetter

from msgspec.structs import replace

from super_node.checks.fresh import Freshness, Values
from super_node.checks.moments import WAIT_S, in_body, in_tail, slack_s, wait_s
from super_node.checks.probe import Prober
from super_node.checks.result import Result
from super_node.checks.rounds import Order, Report, Round, Trial, Tried, back_by_s
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import PASSED, Saw, pack

TICK_S = (0.005, 0.05)  # shortest, longest. Probes start at ticks: several together cost less than each alone
JITTER_S = 0.003  # a tick that is no later than this is on time
REPORT_S = (0.1, 1.0)  # between two reports: shortest, longest
LOST_SHARE = 0.1  # of a probe's timeout: if this node has wasted more, the service has not failed
MOST_NOTES = 4  # in a report
# Results that this node can cause by keeping a service waiting.
_FOR_LACK_OF_TIME = (Saw.NO_ADDRESS, Saw.TIMEOUT, Saw.STALLED, Saw.GARBLED)
_TOO_LATE = "its probe started too late in the interval: this machine is slow, or checks.at_once too low"
_DELAYED = "its probe was delayed: this machine is short of CPU time, or many names resolve slowly"


class Lateness:
    """Adds up by how much ticks were later than slack_s: the process was starved, stopped or busy."""

    def __init__(self, slack_s: float) -> None:
        self.slack_s, self._sum_s, self._due = slack_s, 0.0, math.inf

    def so_far_s(self) -> float:
        """Return the sum, including the tick that is due: after a stop, a probe may end before that tick."""
        return self._sum_s + max(time.monotonic() - self._due - self.slack_s, 0)

    def expect(self, tick: float) -> None:
        """Record that a tick has come, and the time of the next."""
        self._sum_s, self._due = self.so_far_s(), tick


@dataclass(slots=True, eq=False)
class _Batch:
    """The jobs that share a moment. Their findings wait for each other. earlier: see Freshness.judge."""

    interval: int
    unfinished: int = 0
    jobs: list[_Job] = field(default_factory=list)
    earlier: Values | None = None


@dataclass(slots=True, eq=False)
class _Job:
    """One probe. Times are monotonic. ends: when its finding must be ready."""

    name: str
    check: Check
    moment: float
    ends: float
    batch: _Batch
    began: float | None = None
    took_s: float = 0.0
    result: Result | None = None


class Schedule:
    """Create it in the running loop. slots: how many probes may run at once. send: takes the reports."""

    def __init__(self, prober: Prober, slots: int, send: Callable[[Report], object]) -> None:
        self._prober, self._slots, self._send = prober, slots, send
        self._freshness = Freshness()
        self._order = Order(Round(0, 0, 0, {}), 0.0)
        self._length_s = self._tick_s = self._reported = 0.0
        self._report = Report(0)
        self._unreported = 0  # findings of the current round
        self._upcoming: list[_Job] = []  # jobs in the tail, for the next round
        self._due: list[_Job] = []  # the earliest last
        self._running: dict[_Job, asyncio.Task[None]] = {}
        self._trials: set[asyncio.Task[Tried]] = set()  # the loop has only weak references to its tasks
        self._timer: asyncio.Handle | None = None
        # Any delay can make a response slow, but only long ones explain that none has come.
        self._delays, self._stalls = Lateness(JITTER_S), Lateness(JITTER_S)

    def begin(self, order: Order) -> None:
        """Start a round. Unfinished probes of the round before are canceled."""
        if self._report.findings:
            self._flush()
        tests, carried = order.tests, self._carried_into(order)
        for job in self._running.keys() - carried.values():
            self._running.pop(job).cancel()
        self._order, self._length_s = order, tests.length_ms / 1000
        self._report, self._unreported = Report(tests.interval), len(tests.checks)
        self._reported = time.monotonic()
        self._freshness.forget_before(tests.interval - tests.turn_every)
        strictest_s = min((it.within_ms or 1e9 for it in tests.checks.values()), default=1e9) / 1000
        self._tick_s = _between(min(self._length_s / 100, strictest_s / 10), *TICK_S)
        self._stalls.slack_s = max(JITTER_S, min(WAIT_S, self._length_s / 2) / 100)
        ends = order.opened + back_by_s(self._length_s)
        # The child may have started, or read the order, long after the node sent it.
        now = replace(tests, passed_ms=round(1000 * (time.monotonic() - order.opened)))
        own = self._jobs(in_body(now, carried), tests.checks, tests.interval, ends)
        self._upcoming = self._jobs(in_tail(tests), tests.upcoming, tests.interval + 1, math.inf)
        waiting = [job for job in carried.values() if job.began is None]
        for job in waiting:
            job.ends = ends
        self._due = sorted([*waiting, *own, *self._upcoming], key=attrgetter("moment"))[::-1]
        if not tests.checks:
            self._flush(last=True)
        for batch in {job.batch for job in carried.values()}:
            self._take_over(batch, carried)
        self._tick()

    def probe_now(self, trial: Trial) -> asyncio.Task[Tried]:
        """Start a probe that belongs to no round and takes none of the slots."""
        task = asyncio.create_task(self._try(trial))
        self._trials.add(task)
        task.add_done_callback(self._trials.discard)
        return task

    async def _try(self, trial: Trial) -> Tried:
        check, now = trial.check, time.monotonic()
        job = _Job(trial.name, check, now, trial.ends, _Batch(0))
        peers = self._freshness.known(check) if check.fresh else None
        result = Result(Saw.BUSY) if now >= job.ends else await self._probe(job, trial.length_ms / 1000)
        if result.saw is Saw.BUSY and result.note in ("", _TOO_LATE):
            result.note = _DELAYED
        if peers is not None:  # on a scratch copy: scheduled probes are not compared with a trial's number
            Freshness().judge(0, {trial.name: (check, result)}, peers)
        return Tried(trial.number, pack(*result.for_finding(), 0, 1000 * job.took_s), result.note)

    def _carried_into(self, order: Order) -> dict[str, _Job]:
        """Return the jobs of the last tail that are valid for this round."""
        old, new = self._order.tests, order.tests
        if not new.seed or (new.interval, new.length_ms) != (old.interval + 1, old.length_ms):
            return {}
        earliest, latest = order.opened - self._length_s, order.opened + slack_s(self._length_s)
        return {
            job.name: job
            for job in self._upcoming
            if new.checks.get(job.name) == job.check and earliest <= job.moment <= latest
        }

    def _take_over(self, batch: _Batch, carried: dict[str, _Job]) -> None:
        was_finished = not batch.unfinished
        batch.jobs = [job for job in batch.jobs if job.name in carried]
        batch.unfinished = sum(job.result is None for job in batch.jobs)
        if was_finished:
            self._report_on(batch)
        elif not batch.unfinished:
            self._finish(batch)

    def _jobs(
        self, moments: Iterable[tuple[float, list[str]]], checks: dict[str, Check], interval: int, ends: float
    ) -> list[_Job]:
        jobs = []
        for after_s, names in moments:
            batch = _Batch(interval, len(names))
            batch.jobs = [_Job(it, checks[it], self._order.opened + after_s, ends, batch) for it in names]
            jobs += batch.jobs
        return jobs

    def _tick(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._start_due()
        now = time.monotonic()
        if self._report.findings and now - self._reported >= _between(self._length_s / 100, *REPORT_S):
            self._flush()
        tick = now + self._tick_s
        if not self._running and not self._report.findings:
            tick = max(tick, self._due[-1].moment if self._due else math.inf)
        self._delays.expect(tick)
        self._stalls.expect(tick)
        if tick < math.inf:
            self._timer = asyncio.get_running_loop().call_later(tick - now, self._tick)

    def _start_due(self) -> None:
        now = time.monotonic()
        while self._due and (job := self._due[-1]).moment <= now:
            if now < job.ends and len(self._running) >= self._slots:
                break
            self._due.pop().began = now
            if job.check.fresh and job.batch.earlier is None:
                job.batch.earlier = self._freshness.known(job.check)
            if now >= job.ends:
                self._found(job, Result(Saw.BUSY, note=_TOO_LATE))
            else:
                self._running[job] = asyncio.create_task(self._run(job))

    async def _run(self, job: _Job) -> None:
        result = await self._probe(job, self._length_s)
        others_wait = len(self._running) >= self._slots
        if self._running.pop(job, None) is not None:
            self._found(job, result)
        if others_wait:
            self._start_due()

    async def _probe(self, job: _Job, length_s: float) -> Result:
        check, began = job.check, time.monotonic()
        delays_s, stalls_s = self._delays.so_far_s(), self._stalls.so_far_s()
        full_s = wait_s(check, length_s)
        given_s = min(full_s, job.ends - began)
        extra_s = min(slack_s(length_s), job.ends - began - given_s)
        try:
            result = await self._prober.probe(check, given_s, extra_s)
        except Exception as error:  # noqa: BLE001 - a bug here is no miss. Its message could contain a secret
            result = Result(Saw.BUSY, note=f"its probe has failed with {type(error).__name__}")
        job.took_s = time.monotonic() - began
        if result.saw in _FOR_LACK_OF_TIME:
            if given_s < full_s and job.took_s >= given_s:
                return Result(Saw.BUSY, note=_TOO_LATE)
            if self._stalls.so_far_s() - stalls_s + result.queued_s > LOST_SHARE * full_s:
                return Result(Saw.BUSY, note=_DELAYED)
        if result.service_s is not None:
            job.took_s = result.service_s
        if result.saw in PASSED and check.within_ms is not None and job.took_s > check.within_ms / 1000:
            if job.took_s - (self._delays.so_far_s() - delays_s) <= check.within_ms / 1000:
                return Result(Saw.BUSY, note=_DELAYED)
            result.saw = Saw.SLOW
        return result

    def _found(self, job: _Job, result: Result) -> None:
        job.result = result
        job.batch.unfinished -= 1
        if not job.batch.unfinished:
            self._finish(job.batch)

    def _finish(self, batch: _Batch) -> None:
        if batch.earlier is not None:
            results = {job.name: (job.check, job.result) for job in batch.jobs if job.result}
            self._freshness.judge(batch.interval, results, batch.earlier)
        if batch.interval == self._report.interval:
            self._report_on(batch)

    def _report_on(self, batch: _Batch) -> None:
        report, order = self._report, self._order
        for job in batch.jobs:
            result = job.result
            assert result is not None and job.began is not None
            saw, number = result.for_finding() if order.tests.seed else result.for_version_8()
            report.findings[job.name] = pack(
                saw, number, 1000 * (job.began - order.opened), 1000 * job.took_s
            )
            report.busy |= result.saw is Saw.BUSY
            if result.note and len(report.notes) < MOST_NOTES:
                cause = job.name if result.saw in (Saw.FORBIDDEN, Saw.UNUSABLE) else result.note
                prefix = f"{job.name} is not probed, because " if result.saw < Saw.STATUS else ""
                report.notes[cause] = prefix + result.note
        self._unreported -= len(batch.jobs)
        batch.jobs = []  # frees the jobs without the garbage collector
        if not self._unreported:
            self._flush(last=True)

    def _flush(self, last: bool = False) -> None:
        report, self._report = self._report, Report(self._report.interval)
        report.last, self._reported = last, time.monotonic()
        self._send(report)


def _between(value: float, least: float, most: float) -> float:
    return min(max(value, least), most)
