"""Starts each probe at its moment, decides whether it counts, and reports the findings.

Whether a probe counts must not depend on its result. A pass takes milliseconds and a silence the whole
timeout, so anything that discards unfinished or disturbed probes would discard mostly failures. Therefore
each probe has a *window*, the longest time that it could take. A probe starts only if its window fits into
the interval. The node judges its own delays over the window, and reports the finding at the window's end,
however early the service has responded.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count

from msgspec.structs import replace

from super_node.checks.clock import JITTER_S, LoopClock
from super_node.checks.fresh import Comparison, Freshness, peers_of
from super_node.checks.hosts import STEP_S, Hosts, dialed_target
from super_node.checks.moments import (
    BESIDES_WITHIN_S,
    RUN,
    WAIT_S,
    in_body,
    in_tail,
    leading,
    ranks,
    slack_s,
    wait_s,
)
from super_node.checks.probe import Prober, probe_of
from super_node.checks.result import Result, combine
from super_node.checks.rounds import Order, Round, RoundReport, Trial, Tried, back_by_s
from super_node.checks.start_queue import StartQueue
from super_node.ledger.measurement.check_types import Check, Endpoint
from super_node.ledger.measurement.findings import JOINED_LATE, PASSED, FindingCode, pack

TICK_S = (0.005, 0.05)  # shortest, longest. Probes start at ticks: several together cost less than each alone
WATCH_S = 0.2  # between ticks that start nothing and only detect stalls, at most
REPORT_S = (0.1, 2.0)  # between two reports: shortest, longest
MOST_STARTS = 16  # of different batches in one tick
BACKLOG_STARTS = 4  # in each further tick: a backlog that starts at once would stall the process
PLANNING_S = 0.02  # in one tick, for the same reason
LONGEST_STALL_S = 1.0  # during a longer one, a healthy service may give up on the connection
NOISE_S = 0.05  # a shorter delay does not prevent the measurement of any WITHIN
QUEUED_SHARE = 0.1  # of a probe's timeout: how long its lookups may wait for a thread
MOST_NOTES = 4  # in a report
_NOTED_BY_SERVICE = (
    FindingCode.FORBIDDEN,
    FindingCode.UNUSABLE,
    FindingCode.PARTLY_PASSED,
    FindingCode.WRONG_PIN,
)
_TOO_LATE = (
    "its probe could not start in time: this machine is slow, checks.at_once is too low, "
    "or many probes of its host were due at once"
)
_LATE_START = "this node joined the interval late, as it does after a start or a full disk"
_DELAYED = "its probe was delayed: this machine is short of CPU time, or many names resolve slowly"


@dataclass(slots=True, eq=False)
class _Job:
    """The probes of one service for one turn or trial. Times are monotonic. ends: its windows must fit in
    before. unsettled: the number of its probes whose windows are not over. defer_s: how long it waits for
    its batch if it is a suspect (checks/fresh.py). batch: the name of that batch's first service.
    rank: see moments.ranks."""

    name: str
    check: Check
    interval: int
    length_s: float
    moment: float
    ends: float
    trial: asyncio.Future[Result] | None = None
    began: float | None = None
    probes: Sequence[_Probe] = ()
    unsettled: int = 0
    defer_s: float = 0.0
    batch: str = ""
    rank: float = 0.0
    result: Result | None = None


@dataclass(slots=True, eq=False)
class _Probe:
    """That of one endpoint. opened: when its window began, by the loop's clock."""

    job: _Job
    endpoint: Endpoint
    wait_s: float
    began: float = 0.0
    ended: float = 0.0
    opened: float = 0.0
    comparison: Comparison | None = None
    result: Result | None = None


class Schedule:
    """Create it in the running loop. slots: how many probes may run at once. send: takes the reports."""

    def __init__(self, prober: Prober, slots: int, send: Callable[[RoundReport], object]) -> None:
        self._prober, self._slots, self._send = prober, slots, send
        self._clock, self._hosts, self._freshness = LoopClock(self._tick), Hosts(), Freshness()
        self._order = Order(Round(0, 0, 0, {}, b""), 0.0)
        self._length_s = self._reported = 0.0
        self._tick_s, self._ends = TICK_S[1], math.inf
        self._watch_s = self._tick_s
        self._report, self._serial = RoundReport(0), count()
        self._unreported: set[_Job] = set()  # of the current round
        self._missing = 0  # its findings, including those of jobs that are not planned yet
        self._upcoming: list[_Job] = []  # jobs in the tail, for the next round
        self._trials: set[asyncio.Task[Tried]] = set()  # the loop has only weak references to its tasks
        self._with_slot: set[_Probe] = set()
        self._lacks_slots = self._has_backlog = False
        self._joined_late = False  # the current round
        self._ranks: dict[int, dict[str, float]] = {}  # by interval and service
        # The stages of a job and its probes:
        self._planning: Iterator[None] = iter(())
        self._planned: list[tuple[float, int, _Job]] = []  # a heap, by moment
        self._queued = StartQueue[_Job](self._hosts)
        self._following: list[_Probe] = []  # their jobs have begun, and they wait for their hosts
        self._to_try: list[_Probe] = []  # the same for trials
        self._running: dict[_Probe, asyncio.Task[None]] = {}
        self._held: list[tuple[float, int, _Probe]] = []  # a heap, by the end of the window

    def begin(self, order: Order) -> None:
        """Start a round. The unreported jobs of the round before are canceled."""
        tests, carried = order.tests, self._carried_into(order)
        self._end_round(carried)
        self._order, self._length_s = order, tests.length_ms / 1000
        self._report, self._reported = RoundReport(tests.interval), time.monotonic()
        self._ends = order.opened + back_by_s(self._length_s)
        self._joined_late = tests.passed_ms / 1000 > slack_s(self._length_s)
        self._freshness.forget_before(tests.interval - tests.turn_every)
        self._set_pace(self._length_s, tests.checks.values())
        self._unreported, self._missing = set(carried.values()), len(tests.checks)
        self._planning, self._planned, self._upcoming = self._plan(order, carried), [], []
        for job in carried.values():
            job.ends = self._ends
            if job.result is not None:
                self._report_on(job, job.result)
            elif job.began is None:
                heappush(self._planned, (job.moment, next(self._serial), job))
        if not tests.checks:
            self._flush(last=True)
        self._tick()

    def probe_now(self, trial: Trial) -> asyncio.Task[Tried]:
        """Start a job that belongs to no round, takes none of the slots, and ends with its probes."""
        task = asyncio.create_task(self._try(trial))
        self._trials.add(task)
        task.add_done_callback(self._trials.discard)
        return task

    async def _try(self, trial: Trial) -> Tried:
        _prepare(trial.check)
        now, future = time.monotonic(), asyncio.Future[Result]()
        job = _Job(trial.name, trial.check, 0, trial.length_ms / 1000, now, trial.ends, future)
        self._hosts.forget_idle(now)
        if not self._length_s:
            self._set_pace(trial.length_ms / 1000, [trial.check])
        self._to_try += _open(job, now)
        self._tick()
        result = await future
        finding = pack(*result.for_finding(), 0, 1000 * (result.service_s or 0))
        return Tried(trial.number, finding, _DELAYED if result.note == _TOO_LATE else result.note)

    # --- rounds ---

    def _carried_into(self, order: Order) -> dict[str, _Job]:
        """Return the jobs of the last tail that are valid for this round."""
        old, new = self._order.tests, order.tests
        if (new.interval, new.length_ms) != (old.interval + 1, old.length_ms):
            return {}
        earliest, latest = order.opened - self._length_s, order.opened + slack_s(self._length_s)
        return {
            job.name: job
            for job in self._upcoming
            if new.checks.get(job.name) == job.check and earliest <= job.moment <= latest
        }

    def _end_round(self, carried: dict[str, _Job]) -> None:
        now = time.monotonic()
        note = _DELAYED if now >= self._order.opened + back_by_s(self._length_s) else ""
        for job in (*self._unreported, *(job for job in self._upcoming if job.name not in carried)):
            self._cancel(job, note)
        if self._report.findings:
            self._flush()
        self._queued = StartQueue(self._hosts)
        self._hosts.forget_idle(now)

    def _set_pace(self, length_s: float, checks: Iterable[Check]) -> None:
        limits_ms = (each.within_ms or math.inf for it in checks for each in it.endpoints)
        strictest_s = min(limits_ms, default=math.inf) / 1000
        usual_wait_s = min(WAIT_S, length_s / 2)
        self._tick_s = _between(min(length_s / 100, strictest_s / 10), *TICK_S)
        self._watch_s = _between(min(length_s / 300, strictest_s / 10), self._tick_s, WATCH_S)
        # A service loses a short delay only at the few steps in which it waits for the node.
        self._clock.slack_s = max(JITTER_S, usual_wait_s / 25)
        self._freshness.prompt_s = usual_wait_s / 5

    def _plan(self, order: Order, carried: dict[str, _Job]) -> Iterator[None]:
        """Create a round's jobs in small steps."""
        tests, ends = order.tests, self._ends
        for check in (tests.checks | tests.upcoming).values():
            _prepare(check)
            yield
        self._hosts.begin(tests)
        self._ranks = {}
        for interval, checks in ((tests.interval, tests.checks), (tests.interval + 1, tests.upcoming)):
            yield
            self._ranks[interval] = ranks(checks, interval // tests.turn_every)
        # The child may have started, or read the order, long after the node sent it.
        now = replace(tests, passed_ms=round(1000 * (time.monotonic() - order.opened)))
        for batch in in_body(now, carried):
            self._unreported.update(self._jobs(*batch, tests.checks, tests.interval, ends))
            yield
        for batch in in_tail(tests):
            self._upcoming += self._jobs(*batch, tests.upcoming, tests.interval + 1, math.inf)
            yield

    def _jobs(
        self, after_s: float, names: list[str], checks: dict[str, Check], interval: int, ends: float
    ) -> list[_Job]:
        hosts, moment = self._hosts, self._order.opened + after_s
        if phase := self._order.tests.phase:
            moment += phase * max(hosts.gap_s(hosts.of(leading(checks[name]))) for name in names)
        jobs = [_Job(name, checks[name], interval, self._length_s, moment, ends) for name in names]
        defer_s = self._run_s(jobs) if len(jobs) > 1 else 0.0
        batch_rank = self._ranks[interval][min(names)]
        for job in jobs:
            job.rank = batch_rank
            job.defer_s = defer_s
            job.batch = names[0]
            heappush(self._planned, (moment, next(self._serial), job))
        return jobs

    def _run_s(self, batch: list[_Job]) -> float:
        """Return the time from the first probe of a batch to the last one of its longest run."""
        counts = Counter(self._hosts.of(leading(job.check)) for job in batch)
        return max((min(jobs, 2 * RUN) - 1) * self._hosts.gap_s(host) for host, jobs in counts.items())

    def _tick(self) -> None:
        until = time.monotonic() + PLANNING_S
        is_planning = any(time.monotonic() >= until for _ in self._planning)
        now = self._clock.resume()
        self._freshness.advance(now)
        loop_time = self._clock.time()
        while self._held and self._held[0][0] <= loop_time:
            self._settle(heappop(self._held)[2], now)
        if now >= self._ends:
            self._ends = math.inf
            for job in [job for job in self._unreported if job.began is None]:
                self._cancel(job, _TOO_LATE)
        self._following = self._start_admitted(self._following, now)
        while self._planned and self._planned[0][0] <= now:
            self._enqueue(heappop(self._planned)[2])
        self._has_backlog = self._start_queued(now)
        self._to_try = self._start_admitted(self._to_try, now)
        pause_s = 0 if self._ends == math.inf else _between(self._length_s / 30, *REPORT_S)
        if self._report.findings and now - self._reported >= pause_s:
            self._flush()
        self._clock.tick_at(now if is_planning or self._has_backlog else self._next_tick(now))

    def _next_tick(self, now: float) -> float:
        """A running probe and a held one need the same ticks, or its result would decide which stalls are
        detected."""
        earliest = now + self._tick_s
        if self._lacks_slots or self._following or self._to_try:
            return earliest
        due = self._planned[0][0] if self._planned else math.inf
        due = min(due, self._queued.next_release())
        if self._queued or self._running or self._held or self._report.findings:
            round_ends = self._order.opened + back_by_s(self._length_s)
            is_awaited = self._trials or (self._unreported and now + self._watch_s >= round_ends)
            due = min(due, now if is_awaited else now + self._watch_s)
        return max(earliest, due)

    # --- starting ---

    def _enqueue(self, job: _Job) -> None:
        first = leading(job.check)
        if self._freshness.is_suspect(job.name, first) and job.defer_s:
            latest = job.ends - wait_s(job.check, job.length_s) - slack_s(job.length_s)
            heappush(self._planned, (min(job.moment + job.defer_s, latest), next(self._serial), job))
            job.defer_s = 0.0
        else:
            self._queued.add(job, self._hosts.of(first), job.interval + job.rank)

    def _start_queued(self, now: float) -> bool:
        """Start the jobs that hosts and slots allow, in the order of rank. Return whether more could."""
        batches: set[str] = set()
        most = BACKLOG_STARTS if self._has_backlog else MOST_STARTS
        self._lacks_slots = False
        self._queued.release(now)
        while first := self._queued.first():
            host, job = first
            if job.result is not None or now + wait_s(job.check, job.length_s) > job.ends:
                self._queued.remove_first()
                self._cancel(job, _TOO_LATE)
            elif len(batches) >= most and job.batch not in batches:
                return True
            elif not self._has_slots_for(job, host):
                self._lacks_slots = True
                break
            elif self._hosts.admit(host, now):
                self._queued.remove_first()
                batches.add(job.batch)
                self._start_job(job, now)
            else:
                self._queued.park_first()
        return False

    def _has_slots_for(self, job: _Job, host: str) -> bool:
        """A job takes all its slots at once, or its silent endpoints could keep the others from starting.

        Some slots are reserved for parked jobs, or the services of a crowded host would seldom get one."""
        reserved = min(self._queued.parked_elsewhere(host), self._slots // 2)
        needed = len(self._with_slot) + reserved + len(job.check.endpoints)
        return needed <= self._slots or not self._with_slot

    def _start_job(self, job: _Job, now: float) -> None:
        first, *others = probes = _open(job, now)
        self._with_slot.update(probes)
        self._start(first, now)
        self._following += self._start_admitted(others, now)

    def _start_admitted(self, probes: list[_Probe], now: float) -> list[_Probe]:
        """Start the probes that their hosts allow, past the queues. Return those that must wait."""
        waiting, hosts = [], self._hosts
        for probe in probes:
            job, host = probe.job, hosts.of(probe.endpoint)
            if job.result is not None:
                continue
            if hosts.admit_trial(host, now, job.length_s) if job.trial else hosts.admit(host, now, STEP_S):
                self._start(probe, now)
            else:
                waiting.append(probe)
        return waiting

    def _start(self, probe: _Probe, now: float) -> None:
        if now + probe.wait_s > probe.job.ends:
            self._cancel(probe.job, _TOO_LATE)
            return
        probe.began = now
        if probe.endpoint.fresh:
            probe.comparison = self._freshness.compare(probe.job.name, probe.endpoint, now)
        self._running[probe] = asyncio.create_task(self._run(probe))

    async def _run(self, probe: _Probe) -> None:
        probe.opened = self._clock.time()
        job, began = probe.job, time.monotonic()
        spare_s = job.ends - began - probe.wait_s - 2 * self._tick_s
        extra_s = _between(spare_s, 0, slack_s(job.length_s))
        # A probe that times out needs some iterations of the loop to end, and each of them can be late.
        window_s = probe.wait_s + max(extra_s + self._tick_s, 2 * (self._tick_s + self._clock.slack_s))
        try:
            result = await self._prober.probe(probe.endpoint, probe.wait_s, extra_s)
        except Exception as error:  # noqa: BLE001 - a bug here is no miss. Its message could contain a secret
            result = Result(FindingCode.BUSY, note=f"its probe has failed with {type(error).__name__}")
        if self._running.pop(probe, None) is None:
            return
        probe.result, probe.ended = result, time.monotonic()
        if result.service_s is None:
            result.service_s = probe.ended - began
        if job.trial:
            window_s = self._clock.time() - probe.opened
        else:
            self._with_slot.remove(probe)
            self._learn(probe, result)
        heappush(self._held, (probe.opened + window_s, next(self._serial), probe))
        if self._lacks_slots:
            self._clock.tick_at(0)

    def _learn(self, probe: _Probe, result: Result) -> None:
        if result.address:
            self._hosts.learn(probe.endpoint, result.address)
        if comparison := probe.comparison:
            # A service has one vote in a group: that of its first check there.
            in_group = (
                it
                for it in probe.job.probes
                if it.endpoint.fresh and peers_of(it.endpoint) == comparison.peers
            )
            if next(in_group) is probe:
                self._freshness.record(comparison, probe.job.interval, result.value, probe.ended)

    # --- judging and reporting ---

    def _settle(self, probe: _Probe, now: float) -> None:
        """Judge a probe whose window is over."""
        job, endpoint, result = probe.job, probe.endpoint, probe.result
        if job.result is not None:
            return
        assert result is not None and result.service_s is not None
        if result.saw in PASSED and endpoint.within_ms and result.service_s > endpoint.within_ms / 1000:
            own_s = result.service_s - sum(self._clock.delays_s(probe.began, probe.ended))
            if own_s > endpoint.within_ms / 1000:
                result.saw = FindingCode.SLOW
            elif job.trial:
                result.saw, result.number, result.note = FindingCode.BUSY, 0, _DELAYED
            else:
                result.service_s = endpoint.within_ms / 1000
        if probe.comparison:
            probe.comparison.judge(result, endpoint)
        # A trial is no sample, so its pass stands.
        stands = result.saw < FindingCode.STATUS or (
            job.trial and (result.saw in PASSED or result.saw is FindingCode.SLOW)
        )
        if not stands and self._was_disturbed(probe, result.queued_s, now):
            probe.result = Result(FindingCode.BUSY, note=_DELAYED)
        job.unsettled -= 1
        if not job.unsettled:
            self._finish(job, combine([each.result for each in job.probes if each.result]))

    def _was_disturbed(self, probe: _Probe, queued_s: float, now: float) -> bool:
        """Whether this node could have failed a healthy service. The probe's result has no part in this."""
        if max(self._clock.delays_s(probe.began, now), default=0) > LONGEST_STALL_S:
            return True
        refunded_s = now - probe.began - (self._clock.time() - probe.opened)
        if queued_s - refunded_s > QUEUED_SHARE * probe.wait_s:
            return True
        if probe.endpoint.within_ms is None:
            return False
        within_s = probe.endpoint.within_ms / 1000
        span_s = min(within_s + BESIDES_WITHIN_S, probe.wait_s)
        delays_s = self._clock.delays_s(probe.began, probe.began + span_s)
        return max(delays_s, default=0) > max(within_s / 2, NOISE_S) or sum(delays_s) > max(
            within_s, span_s / 2
        )

    def _cancel(self, job: _Job, note: str) -> None:
        if job.result is None:
            for probe in job.probes:
                self._with_slot.discard(probe)
                if task := self._running.pop(probe, None):
                    task.cancel()
            result = Result(FindingCode.BUSY, note=note)
            if note == _TOO_LATE and self._joined_late and not job.trial:
                result = Result(FindingCode.BUSY, JOINED_LATE, note=_LATE_START)
            self._finish(job, result)

    def _finish(self, job: _Job, result: Result) -> None:
        job.result, job.probes = result, ()  # frees the probes without the garbage collector
        if job.trial:
            job.trial.set_result(result)
        elif job in self._unreported:
            self._report_on(job, result)

    def _report_on(self, job: _Job, result: Result) -> None:
        report, order = self._report, self._order
        saw, number = result.for_finding(order.tests.interval // order.tests.turn_every)
        after_s = (job.moment if job.began is None else job.began) - order.opened
        report.findings[job.name] = pack(saw, number, 1000 * after_s, 1000 * (result.service_s or 0))
        if result.note and len(report.notes) < MOST_NOTES:
            cause = job.name if result.saw in _NOTED_BY_SERVICE else result.note
            report.notes[cause] = _log_line(job.name, result)
        self._unreported.remove(job)
        self._missing -= 1
        if not self._missing:
            self._flush(last=True)

    def _flush(self, last: bool = False) -> None:
        report, self._report = self._report, RoundReport(self._report.interval)
        report.last, self._reported = last, time.monotonic()
        self._send(report)


def _prepare(check: Check) -> None:
    """Parse a check's URLs and import their types, so that this does not delay its probes."""
    for each in check.endpoints:
        probe_of(dialed_target(each.url, each.connect).scheme)


def _open(job: _Job, now: float) -> Sequence[_Probe]:
    """Create a job's probes, and return them in the order in which they start: see `leading`."""
    job.probes = [_Probe(job, each, wait_s(each, job.length_s)) for each in job.check.endpoints]
    job.began, job.unsettled = now, len(job.probes)
    return sorted(job.probes, key=lambda it: not it.endpoint.fresh) if job.check.also else job.probes


def _log_line(name: str, result: Result) -> str:
    if result.saw < FindingCode.STATUS:
        return f"{name} is not probed, because {result.note}"
    if result.saw is FindingCode.PARTLY_PASSED:
        return f"a check of {name} is not probed, because {result.note}"
    return f"{name}: {result.note}" if result.saw in _NOTED_BY_SERVICE else result.note


def _between(value: float, least: float, most: float) -> float:
    return min(max(value, least), most)
