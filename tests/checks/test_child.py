"""A round: when tests begin, and whose fault a timeout is. Time is the test's own, but for the names."""

from __future__ import annotations

import asyncio
import selectors
import socket
import threading
import time
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from checks import child, probe
from checks.child import Run, wait_s
from checks.guard import Guard
from checks.probe import Prober, Result
from checks.rounds import Order, Report, Round
from ledger.check_types import Check
from ledger.findings import FINDING, Saw
from tests.support.services import service


class Finding(NamedTuple):
    saw: Saw
    number: int
    after_ms: int
    took_ms: int


class World(selectors.SelectSelector):
    """A loop whose waits take no time, and services that answer after as many seconds as their URL says."""

    def __init__(self) -> None:
        super().__init__()
        self.now, self.late_s = 0.0, 0.0
        self.loop = asyncio.SelectorEventLoop(self)
        self.loop.time = lambda: self.now
        self.reports: list[tuple[float, Report]] = []
        self.under_way = self.most = 0

    def select(self, timeout: float | None = None) -> list[Any]:
        self.now += timeout + self.late_s if timeout else 0
        return []

    def stand_still(self, at: float, seconds: float) -> None:
        self.loop.call_at(at, lambda: setattr(self, "now", self.now + seconds))

    async def test(self, check: Check, wait_s: float) -> Result:
        takes_s = float(check.url)
        self.under_way += 1
        self.most = max(self.most, self.under_way)
        await asyncio.sleep(min(takes_s, wait_s) + 1e-6)
        self.under_way -= 1
        return Result(Saw.STATUS, 200) if takes_s < wait_s else Result(Saw.TIMEOUT)

    def begin(self, checks: list[Check], length_s: float, passed_s: float = 0, slots: int = 1000) -> Run:
        tests = Round(7, round(1000 * length_s), 0, {str(n): each for n, each in enumerate(checks)})
        self.now = passed_s
        return Run(Order(tests, 0), self, slots, lambda report: self.reports.append((self.now, report)))

    def round(self, checks: list[Check], *when: float, slots: int = 1000) -> list[Finding]:
        self.loop.run_until_complete(self.begin(checks, *when, slots=slots).run())
        assert [report.last for _, report in self.reports] == [False] * (len(self.reports) - 1) + [True]
        found = sorted((int(name), it) for _, each in self.reports for name, it in each.findings.items())
        assert [name for name, _ in found] == [*range(len(checks))]
        return [Finding(*FINDING.unpack(it)) for _, it in found]


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    it = World()
    monkeypatch.setattr(child, "time", SimpleNamespace(monotonic=lambda: it.now))
    yield it
    it.loop.close()


@pytest.fixture
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(child, "random", SimpleNamespace(random=lambda: 0))


def saws(findings: list[Finding]) -> list[Saw]:
    return [each.saw for each in findings]


@pytest.mark.parametrize(
    ("within_ms", "length_s", "seconds"), [(None, 60, 5), (100, 60, 5), (8000, 60, 8), (30_000, 20, 10)]
)
def test_how_long_a_service_has(within_ms: int | None, length_s: float, seconds: float) -> None:
    assert wait_s(Check("", within_ms=within_ms), length_s) == seconds


@pytest.mark.parametrize("length_s", [0.3, 2, 60])
def test_tests_are_spread_and_all_are_back_in_time(world: World, length_s: float) -> None:
    found = world.round([Check("0.001"), Check("99")] * 200, length_s, length_s / 20)
    assert saws(found) == [Saw.STATUS, Saw.TIMEOUT] * 200
    assert found[1].took_ms == 1000 * min(5, length_s / 2)
    moments = [each.after_ms / 1000 / length_s for each in found]
    assert 0.05 <= min(moments) < 0.1 and max(moments) > 0.2
    assert world.reports[-1][0] <= max(0.85 * length_s, length_s - 2)
    assert len(world.reports) <= 10 * length_s + 1


def test_a_service_cannot_count_on_the_end_of_a_long_interval_being_free_of_tests(world: World) -> None:
    found = world.round([Check("0.001")] * 400, 3600)
    assert 3400_000 < max(each.after_ms for each in found) <= 3588_100


def test_an_answer_after_its_time_is_slow(world: World) -> None:
    found = world.round([Check("0.09", within_ms=100), Check("0.2", within_ms=100)], 60)
    assert [each[:2] for each in found] == [(Saw.STATUS, 200), (Saw.SLOW, 200)]


@pytest.mark.parametrize(("passed_s", "quick"), [(55, Saw.STATUS), (57.9, Saw.STATUS), (59, Saw.BUSY)])
def test_a_late_round_finds_no_miss(world: World, passed_s: float, quick: Saw) -> None:
    assert saws(world.round([Check("0.01"), Check("4")], 60, passed_s)) == [quick, Saw.BUSY]
    assert world.reports[-1][0] < max(58, passed_s) + 0.001


def test_tests_wait_for_a_slot_and_are_no_miss_without_one(world: World) -> None:
    found = saws(world.round([Check("99")] * 40, 60, slots=2))
    assert world.most == 2 and set(found) == {Saw.TIMEOUT, Saw.BUSY}
    assert "checks.at_once" in str(world.reports[-1][1].notes)


@pytest.mark.usefixtures("_at_once")
def test_a_process_that_stands_still_finds_no_miss(world: World) -> None:
    world.stand_still(0.01, 6)
    checks = [Check("99"), Check("0.05", within_ms=100), Check("0.05")]
    assert saws(world.round(checks, 60)) == [Saw.BUSY, Saw.BUSY, Saw.STATUS]


def test_small_delays_excuse_no_dead_service(world: World) -> None:
    world.late_s = 0.01
    assert saws(world.round([Check("99"), Check("2", within_ms=50)], 60)) == [Saw.TIMEOUT, Saw.SLOW]


def test_a_mistake_of_ours_is_no_miss_and_ends_no_round(world: World) -> None:
    assert saws(world.round([Check("no number"), Check("0.01")], 60)) == [Saw.BUSY, Saw.STATUS]
    assert "ValueError" in str(world.reports)


@pytest.mark.usefixtures("_at_once")
def test_a_round_that_is_given_up_tells_what_it_has(world: World) -> None:
    running = world.loop.create_task(world.begin([Check("0.01"), Check("3")], 60).run())
    world.loop.call_at(0.2, running.cancel)
    world.loop.run_until_complete(asyncio.sleep(60))
    assert [([*report.findings], report.last) for _, report in world.reports] == [(["0"], False)]


@pytest.mark.usefixtures("_at_once")
def test_slow_names_make_no_miss_of_others_and_then_keep_out_of_their_way(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(probe, "LOOKUPS", 1)
    monkeypatch.setattr(probe, "SLOW_NAME_S", 0.1)
    gives_up, asked = threading.Semaphore(0), []

    def resolve(host: str) -> list[str]:
        asked.append(host)
        if host == "slow":
            gives_up.acquire(timeout=20)
            raise socket.gaierror(socket.EAI_AGAIN, "")
        return ["127.0.0.1"]

    async def rounds(url: Callable[[str, str], str]) -> list[Saw]:
        prober, found = Prober(Guard(["127.0.0.1"]), "", resolve), []
        # Tests that are due together begin with the first name.
        checks = {
            name: Check(url("tcp", host)) for name, host in zip("abc", ["slow", "slow", "quick"], strict=True)
        }
        for _ in range(2):
            reports: list[Report] = []
            await Run(Order(Round(1, 1000, 0, checks), time.monotonic()), prober, 9, reports.append).run()
            found += [each.findings["c"][0] for each in reports if "c" in each.findings]
            gives_up.release()
            await asyncio.sleep(0.1)
        await prober.close()
        return found

    with service() as it:
        assert asyncio.run(rounds(it.url)) == [Saw.BUSY, Saw.CONNECTED]
    assert asked.count("slow") == 2
