"""The calendar of a run: the monthly routine, and the incidents."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import date, timedelta
from functools import partial
from pathlib import Path
from typing import Any

from pymongo import MongoClient
from pymongo.database import Database

from super_node.demo.mongodb import MONGOD, EmbeddedServer
from super_node.settings import DatabaseSettings
from tests.proof.year.figures import Month, growth, measure
from tests.proof.year.model import DOWN, MAINTENANCE, Model, Plan
from tests.proof.year.node import Node
from tests.proof.year.office import Office
from tests.proof.year.world import World, hour_of, local
from tests.support.ports import free_port
from tests.support.usage import cpu_s_of

YEAR = 2038  # on 19 January, the seconds since the epoch outgrow 31 bits
PAYDAY = 2

Step = Callable[[], object]


def days_of(months: int, first_day: int = 1) -> list[date]:
    """Return the days from one in January until the last of these months is paid."""
    first, last = date(YEAR, 1, first_day), date(YEAR + months // 12, 1 + months % 12, PAYDAY)
    return [first + timedelta(days=n) for n in range((last - first).days + 1)]


@dataclass
class Report:
    """cpu_s: for each day, of the node and of mongod."""

    services: int
    days: int
    took_s: float
    cpu_s: dict[str, float]
    done: dict[str, int]
    months: list[Month]
    violations: list[str]


def cost_ratios(small: Report, large: Report) -> dict[str, float]:
    """Return how many times as much the larger fleet costs in the same days."""
    ratios = {f"CPU of {what}": large.cpu_s[what] / each for what, each in small.cpu_s.items()}
    for what in ("memory", "disk", "backup", "mongodb", "restart_s"):
        ratios[what.removesuffix("_s")] = getattr(large.months[-1], what) / getattr(small.months[-1], what)
    return ratios


def live(*runs: Run, on_day: Callable[[date], None] = lambda _day: None) -> list[Report]:
    """Live through runs of the same days. They take turns, so the machine's load affects all alike.

    Raises RunError."""
    with ExitStack() as stack:
        for run in runs:
            stack.callback(run.close)
        while days := [day for run in runs if (day := run.step())]:
            on_day(days[0])
    return [run.report() for run in runs]


class Run:
    """A node, its mongod, its fleet and their model. Pass it to live()."""

    def __init__(
        self, directory: Path, services: int, days: list[date], seed: int, *, incidents: bool
    ) -> None:
        self._directory, self._services, self._days = directory, services, days
        # The TTL monitor follows the real clock, so _expire_documents does its work.
        options = ["--setParameter", "ttlMonitorEnabled=false"]
        self._mongod = EmbeddedServer(
            directory / "mongodb", port=free_port(), program=MONGOD, options=options
        )
        self._mongod_cpu_s = 0.0
        self._node = Node(directory, self._mongod.uri, hour_of(days[0]))
        self._world, self._model = World(services, self._node.hour, seed), Model()
        self._office = Office(self._node, self._world, self._model, directory)
        self._incidents = self._plan_incidents() if incidents else []
        # Hours by which the node may be ahead of MongoDB. A run that measures costs waits for each interval.
        self._lead = 24 if incidents else 1
        self._backups: list[Path] = []
        self._months: list[Month] = []
        self._steps, self._took_s, self._cpu_s = self._story(), 0.0, {"node": 0.0, "mongod": 0.0}

    def _plan_incidents(self) -> list[tuple[date, Step]]:
        """The restarts come early, so that one process lives through the last seven months of a year. The
        week without MongoDB then has the change to summer time and a payout."""
        office, services = self._office, self._services

        def day(percent: float, later: int = 0) -> date:
            return self._days[int(len(self._days) * percent / 100) + later]

        with_steps = Plan(pool=2500 * services, steps={90: 50, 98: 80, 99: 100}, minimum=1000)
        return [
            (day(8), partial(self._restart, hours=0, kill=True)),
            (day(14), partial(self._restart, hours=9, kill=False)),
            (day(23.3), self._stop_mongodb),
            (day(23.3, 4), partial(self._restart, hours=1, kill=True)),
            (day(23.3, 7), self._start_mongodb),
            (day(35), partial(office.set_plan, with_steps)),
            (day(39), self._restore),
            (day(55), partial(office.open_account, self._world.owners[-1])),
            (day(64), self._begin_storm),
            (day(64, 14), office.excuse_storm),
            (day(78), partial(office.set_plan, Plan(rate=1250, cap=15_000))),
        ]

    def step(self) -> date | None:
        """Live a little longer, and return the day; None at the end. Only the CPU time of steps counts."""
        began_s, before = time.monotonic(), self._used_cpu_s()
        day = next(self._steps, None)
        self._took_s += time.monotonic() - began_s
        for what, used_s in self._used_cpu_s().items():
            self._cpu_s[what] += used_s - before[what]
        return day

    def _used_cpu_s(self) -> dict[str, float]:
        running_s = cpu_s_of(self._mongod.pid) if self._mongod.running and self._mongod.pid else 0.0
        return {"node": self._node.cpu_s, "mongod": self._mongod_cpu_s + running_s}

    def _story(self) -> Iterator[date]:
        node, office = self._node, self._office
        routine: dict[int, Step] = {
            PAYDAY: self._end_month,
            9: office.adjust,
            12: office.announce_maintenance,
            17: office.settle_disputes,
            28: office.change_fleet,
        }
        self._start_mongodb()
        node.start()
        office.apply_sheet()
        office.set_plan(Plan(pool=2000 * self._services, minimum=1500))
        office.announce_weekly_window()
        self._back_up()
        for day in self._days:
            while node.hour < hour_of(day, 9):
                self._pass_time(min(node.hour + self._lead, hour_of(day, 9)))
                yield day
            if day.day in routine and day > date(YEAR, 1, PAYDAY):
                routine[day.day]()
            for step in (step for when, step in self._incidents if when == day):
                self._pass_time(node.hour + 2)
                step()
        self._pass_time(node.hour + 1)
        office.audit()

    def close(self) -> None:
        self._node.stop()
        self._mongod.kill()

    def report(self) -> Report:
        return Report(
            services=self._services,
            days=len(self._days),
            took_s=self._took_s,
            cpu_s={what: each / len(self._days) for what, each in self._cpu_s.items()},
            done={**self._office.done, "cents of back pay": self._model.back_pay},
            months=self._months,
            violations=[*self._office.differences, *growth(self._months), *self._node.errors()],
        )

    def _pass_time(self, until: int, *, measured: bool = True) -> None:
        failing = []
        for hour in range(self._node.hour, until):
            states = self._world.states(hour, measured=measured)
            for name, service in self._world.services.items():
                self._model.note(name, hour, service.owner, service.weight, states[name])
            failing.append([name for name, state in states.items() if state in (DOWN, MAINTENANCE)])
        if measured:
            self._node.order(down=failing, mongodb=self._mongod.running)
        else:
            self._node.hour = until

    def _end_month(self) -> None:
        self._office.pay_month()
        self._pass_time(self._node.hour + 1)
        self._back_up()
        month = max(self._office.paid_months)
        with MongoClient(self._mongod.uri) as client:
            database = client[DatabaseSettings().name] if self._mongod.running else None
            if database is not None:
                _expire_documents(database, self._node.hour)
            self._months.append(measure(month, self._node, self._backups[-1], database))

    def _back_up(self) -> None:
        self._backups.append(self._directory / f"{local(self._node.hour):%Y-%m-%d}.backup")
        self._node.run("backup", self._backups[-1])

    def _restart(self, hours: int, *, kill: bool) -> None:
        self._node.stop(kill=kill)
        self._pass_time(self._node.hour + hours, measured=False)
        self._node.start()
        self._office.done["restarts"] += 1

    def _restore(self) -> None:
        """The disk and the latest backup are lost, so a payout must come from MongoDB."""
        self._node.stop()
        shutil.rmtree(self._node.data)
        self._pass_time(self._node.hour + 5, measured=False)
        self._node.run("restore", self._backups[-2:][0])
        self._node.start()
        self._office.done["restores"] += 1

    def _start_mongodb(self) -> None:
        """The embedded server's cache is sized for the demo. A real server has a larger one."""
        self._mongod.start()
        with MongoClient(self._mongod.uri) as client:
            client.admin.command("setParameter", wiredTigerEngineRuntimeConfig="cache_size=2G")

    def _stop_mongodb(self) -> None:
        self._mongod_cpu_s = self._used_cpu_s()["mongod"]
        self._mongod.stop()

    def _begin_storm(self) -> None:
        self._world.storm = range(self._node.hour + 1, self._node.hour + 13)


def _expire_documents(database: Database[Any], hour: int) -> None:
    """Delete what the product's TTL indexes say has expired at the injected time."""
    for name in database.list_collection_names():
        for index in database[name].index_information().values():
            if "expireAfterSeconds" in index:
                oldest = local(hour - index["expireAfterSeconds"] // 3600)
                database[name].delete_many({index["key"][0][0]: {"$lt": oldest}})
