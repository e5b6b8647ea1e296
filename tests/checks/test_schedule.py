"""Rounds: when probes start, whose fault a timeout is, and FRESH. Time is injected, except for lookups."""

from __future__ import annotations

import asyncio
import math
import random
import selectors
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from itertools import pairwise
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest
from msgspec.structs import replace

from super_node.checks import clock, hosts, moments, names, schedule
from super_node.checks.moments import BATCH, body_s, wait_s
from super_node.checks.probe import Prober
from super_node.checks.result import Result
from super_node.checks.rounds import MOST_TRIALS, Order, Round, RoundReport, Trial, Tried, back_by_s
from super_node.checks.schedule import Schedule
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.descriptions import describe
from super_node.ledger.measurement.findings import (
    FINDING,
    REFERENCE_ANSWERED,
    FindingCode,
    join_position,
)
from tests.checks.support import results, setup
from tests.support.examples import all_in_ci
from tests.support.services import service


class Finding(NamedTuple):
    saw: FindingCode
    number: int
    after_ms: int
    took_ms: int


class World(selectors.SelectSelector):
    """A loop whose waits take no time, and services that answer after as many seconds as their URL says.

    answer: gives the result of a service that answers. probed: when each probe started, and its check."""

    def __init__(self) -> None:
        super().__init__()
        self.now, self.late_s = 0.0, 0.0
        self.loop = asyncio.SelectorEventLoop(self)
        self.loop.time = lambda: self.now
        self.reports: list[tuple[float, RoundReport]] = []
        self.probed: list[tuple[float, Check]] = []
        self.answer: Callable[[Check], Result] = lambda _: Result(FindingCode.STATUS, 200)
        self.under_way = self.most = self.wake_ups = 0
        self.stalls: list[tuple[float, float]] = []  # a heap: from when, until when
        self.until = math.inf

    def start(self, slots: int = 1000) -> None:
        async def create() -> Schedule:
            return Schedule(self, slots, lambda report: self.reports.append((self.now, report)))

        self.schedule = self.loop.run_until_complete(create())

    def select(self, timeout: float | None = None) -> list[Any]:
        if timeout != 0:
            self.wake_ups += 1
            wakes = math.inf if timeout is None else self.now + timeout + self.late_s
            self.now = max(self.now, min(wakes, self.until))
            while self.stalls and self.stalls[0][0] <= self.now:
                self.now = max(self.now, heappop(self.stalls)[1])
        if self.now >= self.until:
            self.until = math.inf
            self.loop.stop()
        return []

    def stand_still(self, at: float, seconds: float) -> None:
        heappush(self.stalls, (at, at + seconds))

    async def probe(self, check: Check, wait_s: float, extra_s: float) -> Result:
        takes_s = float(check.url.rpartition("/")[2])
        self.probed.append((self.now, check))
        self.under_way += 1
        self.most = max(self.most, self.under_way)
        await asyncio.sleep(min(takes_s, wait_s) + 1e-6)
        self.under_way -= 1
        return self.answer(check) if takes_s < wait_s else Result(FindingCode.TIMEOUT)

    def run(self, tests: Round, passed_s: float = 0, seconds: float | None = None) -> dict[str, Finding]:
        """Run an interval that opens now, and return its findings."""
        opened, self.reports = self.now, []
        self.now += passed_s
        self.loop.call_soon(self.schedule.begin, Order(tests, opened))
        self.until = opened + (seconds or tests.length_ms / 1000)
        self.loop.run_forever()
        found = [
            each for _, it in self.reports if it.interval == tests.interval for each in it.findings.items()
        ]
        if seconds is None:
            assert [report.last for _, report in self.reports] == [False] * (len(self.reports) - 1) + [True]
            assert sorted(name for name, _ in found) == sorted(tests.checks)
        return {name: Finding(*FINDING.unpack(it)) for name, it in found}

    def round(self, checks: list[Check], length_s: float, passed_s: float = 0) -> list[Finding]:
        found = self.run(Round(7, round(1000 * length_s), 0, named(checks), b"seed"), passed_s)
        return [found[str(n)] for n in range(len(checks))]


def taking(seconds: float, **options: Any) -> Check:
    return Check(f"http://host/{seconds}", **options)


def named(checks: list[Check]) -> dict[str, Check]:
    """Each service gets a host of its own, unless it has CONNECT."""
    return {str(n): replace(each, connect=each.connect or f"{n}.test") for n, each in enumerate(checks)}


def steady(interval: int, checks: dict[str, Check], length_s: int = 60) -> Round:
    return Round(interval, 1000 * length_s, 0, checks, b"seed %d" % interval, checks)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    it = World()
    for module in (schedule, clock):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: it.now))
    it.start()
    yield it
    it.run(Round(0, 1000, 0, {}, b"seed"), seconds=1)  # cancels the probes that are left
    it.loop.close()


@pytest.fixture
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(moments, "_draw", lambda *_: 0)


def saws(findings: list[Finding]) -> list[FindingCode]:
    return [each.saw for each in findings]


@pytest.mark.parametrize(
    ("within_ms", "length_s", "seconds"), [(None, 60, 5), (100, 60, 5), (8000, 60, 9), (30_000, 20, 10)]
)
def test_how_long_a_service_has(within_ms: int | None, length_s: float, seconds: float) -> None:
    assert wait_s(Check("", within_ms=within_ms), length_s) == seconds


@pytest.mark.parametrize("length_s", [0.3, 2, 60])
def test_tests_are_spread_and_all_are_back_in_time(world: World, length_s: float) -> None:
    found = world.round([taking(0.001), taking(99)] * 200, length_s, length_s / 20)
    assert saws(found) == [FindingCode.STATUS, FindingCode.TIMEOUT] * 200
    assert found[1].took_ms == 1000 * min(5, length_s / 2)
    shares = [each.after_ms / 1000 / length_s for each in found]
    assert 0.05 <= min(shares) < 0.1 and max(shares) > 0.95 * body_s([taking(0)], length_s) / length_s > 0.18
    assert world.reports[-1][0] <= max(0.85 * length_s, length_s - 2)
    assert len(world.reports) <= 10 * length_s + 1


@pytest.mark.parametrize("length_s", [1, 60])
def test_each_turn_has_one_probe_and_all_time_is_sampled_alike(world: World, length_s: int) -> None:
    count = all_in_ci(400)
    checks = named([taking(0.001, status=n, within_ms=20_000 if n % 2 else None) for n in range(count)])
    starts = []
    for interval in range(21):
        opened = world.now
        found = world.run(steady(interval, checks, length_s))
        assert set(saws([*found.values()])) == {FindingCode.STATUS}
        assert world.reports[-1][0] <= opened + back_by_s(length_s)
        starts += [(int(name), opened + each.after_ms / 1000) for name, each in found.items()]
    last_opened = opened
    probed = sorted((check.status, at) for at, check in world.probed if at < last_opened)
    reported = sorted(each for each in starts if each[1] < last_opened - 0.0005)
    assert len(probed) - 5 <= len(reported) <= len(probed) + 5  # rounding at the last opening
    tenths = Counter(int(at / length_s % 1 * 10) for at, _ in world.probed if length_s <= at < last_opened)
    expected = 19 * count / 10
    assert len(tenths) == 10 and all(abs(n - expected) < 4 * expected**0.5 for n in tenths.values())


def test_nodes_probe_at_the_same_moments_which_the_seed_decides(world: World) -> None:
    checks = named([taking(0.001)] * 50)

    def node(seed: bytes, passed_s: float) -> list[int]:
        world.start()
        found = world.run(Round(1, 60_000, 0, checks, seed), passed_s)
        return [found[name].after_ms for name in checks]

    def same(one: list[int], other: list[int]) -> bool:
        return all(abs(a - b) <= 100 for a, b in zip(one, other, strict=True))

    assert same(node(b"a", 0), node(b"a", 0.04))
    assert not same(node(b"a", 0), node(b"b", 0))


def moments_of(tests: Round) -> dict[str, float]:
    """Return when each service is probed in a steady fleet, in seconds from the opening of an interval."""
    tail = {name: at for at, (name,) in moments.in_tail(tests)}
    return tail | {name: at for at, (name,) in moments.in_body(tests, tail)}


@pytest.mark.parametrize("hosts", [300, 30])
def test_a_small_fleet_needs_few_wake_ups(world: World, hosts: int) -> None:
    world.run(steady(1, named([taking(0, connect=f"{n % hosts}.test") for n in range(300)])))
    assert world.wake_ups < 500


def test_shared_moments_follow_no_grid_and_no_service_announces_another() -> None:
    checks = named([taking(0)] * 2)
    drawn = [moments_of(steady(interval, checks)) for interval in range(3000)]
    tenths = Counter(int(each["0"] % 1 * 10) for each in drawn)
    assert len(tenths) == 10 and all(abs(count - 300) < 4 * 300**0.5 for count in tenths.values())
    assert 0 < sum(each["0"] == each["1"] for each in drawn) < 0.05 * len(drawn)


@pytest.mark.parametrize(("within_ms", "count"), [(None, 61), (100, 600)])
def test_moments_are_not_shared_with_a_strict_limit(within_ms: int | None, count: int) -> None:
    tests = steady(1, named([taking(0, within_ms=within_ms)] * 600))
    assert len(set(moments_of(tests).values())) == count


def test_a_late_round_spreads_its_overdue_probes(world: World) -> None:
    world.round([taking(0.01)] * 400, 60, 30)
    assert world.most < 3 * moments.PER_SPAN  # only those of one shared moment run together


def test_probes_in_the_tail_survive_the_next_round_s_arrival(world: World) -> None:
    checks = named([taking(4)] * 300)
    world.run(steady(1, checks), seconds=59)
    found = world.run(steady(2, checks)).values()
    assert set(saws([*found])) == {FindingCode.STATUS} and any(-4000 < each.after_ms < 0 for each in found)


@pytest.mark.parametrize("change", ["interval", "check", "length", "pause"])
def test_a_probe_in_the_tail_is_discarded_if_the_next_round_differs(world: World, change: str) -> None:
    checks = named([taking(0.01)] * 100)
    first = steady(1, checks)
    world.run(first, seconds=200 if change == "pause" else 60)
    assert len(world.probed) > 100
    checks = named([taking(0.02)] * 100) if change == "check" else checks
    found = world.run(steady(2 + (change == "interval"), checks, 60 + (change == "length")))
    assert min(each.after_ms for each in found.values()) >= 0


def test_within_and_the_finding_use_the_service_s_own_time(world: World) -> None:
    world.answer = lambda _: Result(FindingCode.STATUS, 200, service_s=0.08)
    found = world.round([taking(2, within_ms=100), taking(2, within_ms=50)], 60)
    assert [(each.saw, each.took_ms) for each in found] == [(FindingCode.STATUS, 80), (FindingCode.SLOW, 80)]


def chain(world: World, lags: list[int], path: str = "height") -> dict[str, Check]:
    """Services that are so many blocks behind a chain with one block per second. They may lag by 2."""
    world.answer = lambda check: Result(FindingCode.STATUS, 200, value=int(world.now) - check.status)
    return named([taking(0.01, status=lag, fresh=(path, 2)) for lag in lags])


def stale(found: dict[str, Finding]) -> dict[str, int]:
    return {name: each.number for name, each in found.items() if each.saw != FindingCode.STATUS}


@pytest.mark.parametrize(
    ("lags", "expected"), [([0, 0, 0, 1, 9], {"4": 9}), ([0, -(10**30)], {}), ([0, 0, -999], {}), ([500], {})]
)
def test_fresh_compares_with_the_low_median(world: World, lags: list[int], expected: dict[str, int]) -> None:
    checks = chain(world, lags)
    checks["dead"] = taking(99, fresh=("$.height", 2))
    checks["other chain"] = taking(0.01, status=10**6, body="{}", fresh=("height", 2))
    for interval in range(12):
        assert stale(world.run(steady(interval, checks))) == expected | {"dead": 0}


@pytest.mark.parametrize(
    ("scheme", "expected"),
    [
        ("HTTPS", (FindingCode.STALE, 5000)),
        ("ws", (FindingCode.BEHIND, 4095)),
        ("wss", (FindingCode.BEHIND, 4095)),
    ],
)
def test_only_http_has_the_stale_code_that_names_http(
    world: World, scheme: str, expected: tuple[FindingCode, int]
) -> None:
    checks = [replace(it, url=f"{scheme}://host/0.01") for it in chain(world, [5000, 0, 0]).values()]
    assert world.round(checks, 60)[0][:2] == expected


def test_a_large_group_is_probed_in_batches_and_compared_fairly(world: World) -> None:
    checks = chain(world, [1000] + [0] * 5 * BATCH)
    for interval in range(4):
        assert [*stale(world.run(steady(interval, checks)))] == ["0"]
    assert world.most < 3 * BATCH


def test_fresh_remembers_peers_for_one_cycle_of_turns(world: World) -> None:
    checks = chain(world, [0, 0, 1000])

    def turn(interval: int, name: str) -> list[str]:
        return [*stale(world.run(Round(interval, 60_000, 0, {name: checks[name]}, b"seed", turn_every=3)))]

    assert [turn(n, str(n % 3)) for n in range(6)] == [[], [], ["2"]] * 2
    assert turn(8, "2") == []  # its peers have been removed


def test_a_trial_applies_within_and_fresh_and_leaves_no_trace(world: World) -> None:
    async def trial(name: str, check: Check) -> FindingCode:
        return FindingCode(
            (await world.schedule.probe_now(Trial(1, name, check, 60_000, world.now + 15))).finding[0]
        )

    checks = chain(world, [0, 1000])
    ahead = replace(checks["0"], status=-1000)
    trials = [("a", ahead), ("b", ahead), ("c", checks["0"]), ("0", taking(0.2, status=0, within_ms=100))]
    found = [world.loop.run_until_complete(trial(*each)) for each in trials]
    # c is not compared with a and b.
    assert found == [FindingCode.STATUS, FindingCode.STATUS, FindingCode.STATUS, FindingCode.SLOW]
    world.run(steady(1, named([checks["0"]] * 2)))
    reports = len(world.reports)
    assert world.loop.run_until_complete(trial("", checks["1"])) is FindingCode.STALE
    assert len(world.reports) == reports


def test_an_answer_after_its_time_is_slow(world: World) -> None:
    found = world.round([taking(0.09, within_ms=100), taking(0.2, within_ms=100)], 60)
    assert [each[:2] for each in found] == [(FindingCode.STATUS, 200), (FindingCode.SLOW, 200)]


@pytest.mark.parametrize("passed_s", [52.4, 55, 57.9, 59])
def test_a_late_round_counts_passes_and_misses_or_neither(world: World, passed_s: float) -> None:
    expected = (
        [FindingCode.STATUS, FindingCode.STATUS, FindingCode.TIMEOUT]
        if passed_s < 53
        else [FindingCode.BUSY] * 3
    )
    assert saws(world.round([taking(0.01), taking(4), taking(99)], 60, passed_s)) == expected
    assert world.reports[-1][0] < max(58, passed_s) + 0.001


def test_a_node_that_starts_at_the_end_of_an_interval_is_not_busy(world: World) -> None:
    found = world.run(Round(7, 60_000, 56_000, named([taking(0.01)]), b"seed"), passed_s=56)
    code, description = describe(found["0"].saw, found["0"].number)
    assert (code, "busy" in description) == ("busy", False)


def test_tests_wait_for_a_slot_and_are_no_miss_without_one(world: World) -> None:
    world.start(slots=2)
    found = saws(world.round([taking(99)] * 40, 60))
    assert world.most == 2 and set(found) == {FindingCode.TIMEOUT, FindingCode.BUSY}
    assert "checks.at_once" in str([report.notes for _, report in world.reports])


@pytest.mark.usefixtures("_at_once")
def test_a_process_that_stands_still_finds_nothing(world: World) -> None:
    world.stand_still(0.01, 6)
    checks = [taking(99), taking(0.05, within_ms=100), taking(0.05)]
    assert saws(world.round(checks, 60)) == [FindingCode.BUSY] * 3


def test_small_delays_excuse_no_dead_service(world: World) -> None:
    world.late_s = 0.01
    assert saws(world.round([taking(99), taking(2, within_ms=50)], 60)) == [
        FindingCode.TIMEOUT,
        FindingCode.SLOW,
    ]


def test_a_mistake_of_ours_is_no_miss_and_ends_no_round(world: World) -> None:
    assert saws(world.round([Check("http://host/no-number"), taking(0.01)], 60)) == [
        FindingCode.BUSY,
        FindingCode.STATUS,
    ]
    assert "ValueError" in str(world.reports) and "no-number" not in str(world.reports)


@pytest.mark.usefixtures("_at_once")
def test_a_round_that_is_given_up_does_not_keep_only_its_quick_results(world: World) -> None:
    assert not world.run(Round(1, 60_000, 0, named([taking(0.01), taking(99)]), b"seed"), seconds=4)
    world.run(Round(2, 60_000, 0, {}, b"seed"), seconds=60)
    told = [(it.interval, [each[0] for each in it.findings.values()]) for _, it in world.reports]
    assert told == [(1, [FindingCode.BUSY] * 2), (2, [])]


def test_the_clock_runs_on_after_an_exception_in_a_tick(world: World) -> None:
    errors: list[Exception] = []
    world.loop.set_exception_handler(lambda _, context: errors.append(context["exception"]))
    world.answer = lambda check: Result(FindingCode.STATUS, 200, queued_s=None if check.status else 0)
    checks = named([taking(0.01, status=1), *[taking(0.01), taking(99)] * 20])
    found = world.run(Round(1, 60_000, 0, checks, b"seed"), seconds=60)
    assert Counter(saws([*found.values()])) == {FindingCode.STATUS: 20, FindingCode.TIMEOUT: 20}
    assert [type(each) for each in errors] == [TypeError]


# --- a busy node ---


@pytest.mark.slow
@pytest.mark.parametrize(
    ("length_s", "stall_s", "within_ms"),
    [(1, 0.15, None), (1, 0.4, None), (10, 1.5, None), (10, 0.3, 200), (60, 1.1, None)],
)
def test_whether_a_probe_counts_does_not_depend_on_its_result(
    world: World, length_s: int, stall_s: float, within_ms: int | None
) -> None:
    def history(takes_s: float) -> list[FindingCode]:
        """The same moments and stalls, with other services."""
        world.run(Round(0, 1000, 0, {}, b"seed"), seconds=100)
        draw, at = random.Random(1), world.now
        while (at := at + stall_s * draw.uniform(1, 8)) < world.now + 12 * length_s:
            world.stand_still(at, stall_s)
        checks = named([taking(takes_s, within_ms=within_ms)] * 30)
        rounds = [world.run(steady(n, checks, length_s), seconds=length_s) for n in range(1, 13)]
        return [found[name].saw if name in found else FindingCode.BUSY for found in rounds for name in checks]

    world.late_s = 1e-7  # or rounding decides whether a window that ends at a tick is over
    pairs = Counter(zip(history(0.001), history(0.3 if within_ms else 99), strict=True))
    counted = (FindingCode.STATUS, FindingCode.SLOW if within_ms else FindingCode.TIMEOUT)
    assert pairs.keys() - {(FindingCode.BUSY, FindingCode.BUSY)} == {counted}, pairs


@pytest.mark.usefixtures("_at_once")
def test_a_short_stall_extends_the_timeout(world: World) -> None:
    world.stand_still(1, 0.9)
    (found,) = world.round([taking(99)], 60)
    assert found.saw == FindingCode.TIMEOUT and 5600 < found.took_ms <= 5900


def test_planning_a_large_round_costs_no_running_probe(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def slow_body_s(*arguments: Any) -> float:
        world.now += 0.005
        return body_s(*arguments)

    monkeypatch.setattr(moments, "body_s", slow_body_s)
    checks = named([taking(0.01)] * 200)
    assert {it.saw for n in range(2) for it in world.run(steady(n, checks)).values()} == {FindingCode.STATUS}


def test_an_overloaded_node_measures_as_much_as_its_cpu_allows(world: World) -> None:
    async def costly(*_: object) -> Result:
        world.now += 0.05
        return Result(FindingCode.STATUS, 200)

    world.probe, checks = costly, named([taking(0)] * 600)
    *_, found = (world.run(steady(n, checks, 10), seconds=10) for n in range(3))
    assert saws([*found.values()]).count(FindingCode.STATUS) > 100  # of at most 200


def measured_turns(
    world: World, checks: dict[str, Check], share: float, turn_every: int = 1
) -> list[set[str]]:
    """Return the services that a new node measures in each of 13 turns, with CPU time for this share."""

    async def costly(*_: object) -> Result:
        world.now += 10 / (share * len(checks))
        return Result(FindingCode.STATUS, 200)

    world.run(Round(0, 1000, 0, {}, b"seed"), seconds=1)
    world.probe = costly
    world.start()
    turns = []
    for interval in range(14 * turn_every):
        tests = replace(steady(interval, checks, 10), turn_every=turn_every)
        findings = world.run(tests, seconds=10)
        turns.append({name for name, finding in findings.items() if finding.saw == FindingCode.STATUS})
    return turns[turn_every::turn_every]  # the first turn has no probes in a tail


def half_on_one_host() -> dict[str, Check]:
    return named([taking(0), taking(0, connect="crowded")] * 300)


def assert_rotation(checks: dict[str, Check], turns: list[set[str]], within_turns: int) -> None:
    """Assert that every turn leaves services out, and that all services are measured equally often."""
    assert all(len(measured) < len(checks) for measured in turns)
    for first in range(len(turns) - within_turns + 1):
        assert set().union(*turns[first : first + within_turns]) == checks.keys()
    counts = Counter(name for measured in turns for name in measured)
    mean = counts.total() / len(checks)
    assert mean - 2 < min(counts.values()) and max(counts.values()) < mean + 2


@pytest.mark.slow
@pytest.mark.parametrize(("share", "turn_every", "within_turns"), [(0.8, 1, 2), (0.3, 1, 5), (0.7, 2, 2)])
def test_the_shortfall_of_an_overloaded_node_rotates(
    world: World, share: float, turn_every: int, within_turns: int
) -> None:
    checks = half_on_one_host()
    assert_rotation(checks, measured_turns(world, checks, share, turn_every), within_turns)


@pytest.mark.slow
def test_overloaded_nodes_probe_the_same_services_so_that_those_have_a_majority(world: World) -> None:
    checks = half_on_one_host()
    slow, middle, fast = (measured_turns(world, checks, share) for share in (0.3, 0.5, 0.7))
    majorities = [a & b | a & c | b & c for a, b, c in zip(slow, middle, fast, strict=True)]
    assert majorities == middle
    assert_rotation(checks, majorities, within_turns=3)


def test_a_shortage_of_slots_rotates_too(world: World) -> None:
    world.start(slots=all_in_ci(25))
    checks = named([taking(4), taking(4, connect="crowded")] * all_in_ci(300))
    turns = []
    for interval in range(14):
        findings = world.run(steady(interval, checks))
        turns.append({name for name, finding in findings.items() if finding.saw == FindingCode.STATUS})
    assert_rotation(checks, turns[1:], within_turns=3)


def measured_counts(world: World, checks: dict[str, Check], turns: int) -> list[int]:
    """Return how often a node with one slot measures each service."""
    world.start(slots=1)
    counts = Counter[str]()
    for interval in range(turns):
        findings = world.run(steady(interval, checks, 4), seconds=4)
        counts.update(name for name, finding in findings.items() if finding.saw == FindingCode.STATUS)
    return [counts[name] for name in checks]


def test_the_names_of_a_small_fleet_do_not_decide_how_often_they_are_measured(world: World) -> None:
    counts = measured_counts(world, named([taking(0.65)] * 10), turns=105)
    assert max(counts) < 1.2 * min(counts) < 105


def test_no_service_waits_behind_the_same_slow_one_forever(world: World) -> None:
    turns = all_in_ci(630)
    _slow, *counts = measured_counts(world, named([taking(1.9)] + [taking(0.5)] * 9), turns)
    assert max(counts) < 1.2 * min(counts) < turns


def test_a_noisy_machine_measures_short_intervals(world: World) -> None:
    world.late_s, checks = 0.025, named([taking(0.001, connect="one"), taking(99, connect="one")] * 3)
    for interval in range(20):
        assert Counter(saws([*world.run(steady(interval, checks, 1)).values()])) == {
            FindingCode.STATUS: 3,
            FindingCode.TIMEOUT: 3,
        }


def test_a_long_wait_for_a_lookup_discards_a_pass_too(world: World) -> None:
    world.answer = lambda check: Result(FindingCode(check.status), queued_s=1)
    assert (
        saws(world.round([taking(1, status=FindingCode.STATUS), taking(1, status=FindingCode.UNMET)], 60))
        == [FindingCode.BUSY] * 2
    )


# --- the load on a host ---


def least_gap_s(world: World) -> float:
    return min(b - a for a, b in pairwise(at for at, _ in world.probed))


@pytest.mark.parametrize("kind", ["plain", "fresh", "names", "several", "late", "stall"])
def test_a_host_gets_at_most_twice_its_average_rate(world: World, kind: str) -> None:
    world.answer = lambda _: Result(FindingCode.WRONG_STATUS, 429, address="192.0.2.1")
    one = taking(0.01, connect="192.0.2.1")
    services = {
        "fresh": [replace(one, fresh=("height", 2))] * 120,
        "names": [taking(0.01, connect=f"rpc-{n}.example.org") for n in range(120)],
        "several": [replace(one, also=(one, one))] * 40,
    }
    checks = named(services.get(kind, [one] * 120))
    if kind == "stall":
        world.stand_still(10, 20)
    found = [world.run(steady(n, checks), 45 * (kind == "late" and not n)) for n in range(3)]
    assert least_gap_s(world) > 0.249
    assert {it.saw for each in found[kind in ("late", "stall") :] for it in each.values()} == {
        FindingCode.WRONG_STATUS
    }


def test_a_large_round_parses_each_url_once() -> None:
    urls = [[Check(f"tcp://{n}.test:{port}") for port in range(1, 9)] for n in range(5001)]
    checks = {first.url: replace(first, also=tuple(others)) for first, *others in urls}
    hosts.dialed_target.cache_clear()
    hosts.Hosts().begin(steady(1, checks))
    assert hosts.dialed_target.cache_info().misses == 8 * len(checks)


def test_unrelated_names_share_a_host_once_their_address_is_known(world: World) -> None:
    checks = chain(world, [0] * 40)
    world.answer = lambda _: Result(FindingCode.STATUS, 200, value=int(world.now), address="192.0.2.1")
    world.run(steady(0, checks))
    world.probed.clear()
    for interval in range(1, 9):
        assert not stale(world.run(steady(interval, checks)))
    assert least_gap_s(world) > 0.749


def test_a_probe_reports_the_address_of_its_name() -> None:
    with service() as it:
        assert results(Check(it.url("tcp", "name.test")))[0].address == "127.0.0.1"


def test_nodes_take_turns_at_a_host(world: World) -> None:
    def node(phase: float) -> int:
        return world.run(Round(1, 60_000, 0, named([taking(0.01)]), b"seed", phase=phase))["0"].after_ms

    assert [b - a for a, b in pairwise(node(n / 4) for n in range(4))] == [250] * 3


def tried(world: World, *checks: Check) -> list[Finding]:
    async def run() -> list[Tried]:
        trials = [Trial(1, "", each, 60_000, world.now + 15) for each in checks]
        return await asyncio.gather(*map(world.schedule.probe_now, trials))

    return [Finding(*FINDING.unpack(each.finding)) for each in world.loop.run_until_complete(run())]


def test_the_most_trials_of_one_host_are_spaced_and_end_in_time(world: World) -> None:
    largest = taking(0.01, also=(taking(0.01),) * 7)
    assert saws(tried(world, *[largest] * MOST_TRIALS)) == [FindingCode.PASSED] * MOST_TRIALS
    assert least_gap_s(world) > 0.124


def test_trials_cannot_keep_a_service_from_being_measured(world: World) -> None:
    dead = taking(99, connect="one")
    for at in range(500):
        world.loop.call_at(at * 0.12, world.schedule.probe_now, Trial(at, "", dead, 60_000, 100))
    assert saws(world.round([dead] * 5, 60)) == [FindingCode.TIMEOUT] * 5
    world.run(Round(8, 60_000, 0, {}, b"seed"))
    assert least_gap_s(world) > 0.124


def test_fresh_on_one_host_fails_only_the_stale_service(world: World) -> None:
    checks = {name: replace(it, connect="one") for name, it in chain(world, [130] + [0] * 39).items()}
    assert stale(world.run(steady(0, checks))).keys() <= {"0"}
    for interval in range(1, 6):
        assert [*stale(world.run(steady(interval, checks)))] == ["0"]


def on_one_host(lags: list[int]) -> dict[str, Check]:
    return named([taking(0.01, status=lag, fresh=("height", 5), connect="one") for lag in lags])


@pytest.mark.slow
@pytest.mark.parametrize(("peers", "host"), [(2, "one"), (4, "one"), (4, "own"), (11, "one"), (119, "one")])
def test_a_lag_of_less_than_a_turn_fails_among_peers_on_one_host(world: World, peers: int, host: str) -> None:
    world.answer = lambda check: Result(FindingCode.STATUS, 200, value=int(world.now / 5) - check.status)
    checks = on_one_host([8] + [0] * peers)
    checks["0"] = replace(checks["0"], connect=host)
    found = [[*stale(world.run(steady(interval, checks)))] for interval in range(10)]
    assert found[2:] == [["0"]] * 8 and {*found[0], *found[1]} <= {"0"}


@pytest.mark.parametrize(
    "height",
    [lambda now: min(int(now), 200), lambda now: int(now / 100) * 32, lambda now: int(now) * 10**400],
    ids=["halts", "jumps", "huge"],
)
def test_an_uneven_chain_and_a_minority_that_is_ahead_fail_no_healthy_peer(
    world: World, height: Callable[[float], int]
) -> None:
    world.answer = lambda check: Result(FindingCode.STATUS, 200, value=height(world.now) - check.status)
    checks = on_one_host([0, 0, 0, 5, -1000] * 4)
    assert not any(stale(world.run(steady(interval, checks))) for interval in range(10))


def test_a_mail_server_has_time_for_a_delayed_greeting(world: World) -> None:
    assert saws(world.round([Check("STARTTLS://host/8"), taking(8)], 60)) == [
        FindingCode.STATUS,
        FindingCode.TIMEOUT,
    ]


def test_peers_that_respond_later_fail_no_quick_service(world: World) -> None:
    chain(world, [])
    checks = named([taking(seconds, status=0, fresh=("height", 2)) for seconds in (0.01, 4, 4)])
    assert not any(stale(world.run(steady(interval, checks))) for interval in range(3))


def test_peers_names_the_group_and_a_service_has_one_vote(world: World) -> None:
    def node(lag: int, peers: str, path: str = "height") -> Check:
        return taking(0.01, status=lag, fresh=(path, 2), peers=peers)

    chain(world, [])
    ahead = replace(node(-999, "a"), also=(node(-999, "a"),) * 7)
    behind = replace(node(0, "a"), also=(node(50, "A", "other.path"),))
    checks = named([ahead, behind, node(0, "a"), node(10**6, "b")])
    for interval in range(2):
        found = world.run(steady(interval, checks))
        assert [found[name].saw for name in checks] == [
            FindingCode.PASSED,
            FindingCode.BEHIND,
            FindingCode.STATUS,
            FindingCode.STATUS,
        ]


# --- several checks ---


def test_several_checks_make_one_finding_in_rounds_and_trials(world: World) -> None:
    last = [taking(0.2), taking(0.2, within_ms=100), taking(99), taking(7, within_ms=8000)]
    checks = [taking(0.01, within_ms=100, also=(taking(0.01), each)) for each in last]
    expected = [
        (FindingCode.PASSED, 3, 200),
        (FindingCode.SLOW, join_position(3, 200), 200),
        (FindingCode.TIMEOUT, join_position(3, REFERENCE_ANSWERED), 5000),
        (FindingCode.PASSED, 3, 7000),
    ]
    for found in (world.round(checks, 60), tried(world, *checks)):
        assert [(each.saw, each.number, each.took_ms) for each in found] == expected


def test_a_check_that_cannot_run_is_skipped(world: World) -> None:
    world.answer = lambda check: Result(FindingCode(check.status))
    checks = named([taking(0, status=FindingCode.STATUS, also=(taking(0, status=FindingCode.UNUSABLE),))])
    assert world.run(steady(1, checks))["0"].saw == FindingCode.PARTLY_PASSED


def test_a_service_s_checks_start_together_and_each_takes_a_slot(world: World) -> None:
    world.start(slots=7)
    endpoints = [taking(99, status=n, connect="one") for n in range(8)]
    world.round([replace(each, also=(each, each)) for each in endpoints], 60)
    starts = [at for at, _ in sorted(world.probed, key=lambda each: each[1].status)]
    assert 6 <= world.most <= 7
    assert all(last - first < 0.61 for first, last in zip(starts[::3], starts[2::3], strict=True))


@pytest.mark.usefixtures("_at_once")
def test_slow_names_make_no_miss_of_others_and_then_keep_out_of_their_way(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(names, "LOOKUPS", 1)
    monkeypatch.setattr(names, "SLOW_NAME_S", 0.1)
    gives_up, asked = threading.Semaphore(0), []

    def resolve(host: str) -> list[str]:
        asked.append(host)
        if host.endswith(".example."):
            raise socket.gaierror(socket.EAI_NONAME, "")
        if host == "slow":
            gives_up.acquire(timeout=20)
            raise socket.gaierror(socket.EAI_AGAIN, "")
        return ["127.0.0.1"]

    async def rounds(url: Callable[[str, str], str]) -> list[FindingCode]:
        prober, found = Prober(setup(), resolve), []
        ranks = moments.ranks("abc", turn=1)
        last = max(ranks, key=ranks.__getitem__)  # of the probes that are due together
        checks = {name: Check(url("tcp", "quick" if name == last else "slow")) for name in ranks}
        reports: list[RoundReport] = []
        schedule = Schedule(prober, 9, reports.append)
        for _ in range(2):
            reports.clear()
            schedule.begin(Order(Round(1, 1000, 0, checks, b"seed"), time.monotonic()))
            while not any(each.last for each in reports):
                await asyncio.sleep(0.01)
            found += [each.findings[last][0] for each in reports if last in each.findings]
            gives_up.release()
            await asyncio.sleep(0.1)
        return found

    with service() as it:
        assert asyncio.run(rounds(it.url)) == [FindingCode.BUSY, FindingCode.CONNECTED]
    assert asked.count("slow") == 2
