"""The calendar of a run: the monthly routine, and the incidents."""

from __future__ import annotations

import re
import shutil
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

from pymongo import MongoClient
from pymongo.database import Database

from super_node.demo.mongodb import MONGOD, EmbeddedServer
from super_node.ledger.measurement.daily import DAYS
from super_node.server.backups import EXTRAS
from super_node.settings import DatabaseSettings
from tests.proof.year.figures import Month, growth, measure
from tests.proof.year.model import DOWN, MAINTENANCE, Model, Plan
from tests.proof.year.node import Node, RunError
from tests.proof.year.office import Office
from tests.proof.year.post import Post
from tests.proof.year.staff import Staff
from tests.proof.year.world import World, hour_of, local
from tests.support.ports import free_port
from tests.support.usage import cpu_s_of

YEAR = 2038  # on 19 January, the seconds since the epoch outgrow 31 bits
PAYDAY = 2
KEPT_BACKUPS = 7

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


class Run(ABC):
    """A node, its fleet and their model. Pass it to live()."""

    def __init__(
        self, directory: Path, services: int, days: list[date], seed: int, *, incidents: bool
    ) -> None:
        self._directory, self._services, self._days = directory, services, days
        self._world, self._model = World(services, hour_of(days[0]), seed), Model()
        self._stack = ExitStack()
        self._node, self._office = self._set_up()
        self._incidents = self._plan_incidents() if incidents else []
        # Hours by which the node may be ahead of MongoDB. A run that measures costs waits for each interval.
        self._lead = 24 if incidents else 1
        self._months: list[Callable[[], Month]] = []
        self._days_complete_hour = 0  # until then, the ledger lacks some daily totals
        self._steps, self._took_s, self._cpu_s = self._story(), 0.0, defaultdict(float)

    @abstractmethod
    def _set_up(self) -> tuple[Node, Office]:
        """Return the node, which is not started yet, and its people."""

    @abstractmethod
    def _end_month(self) -> None:
        """Measure the node once the previous month is paid."""

    @abstractmethod
    def _surviving_backup(self) -> Path:
        """Return the backup to restore after the loss of the disk."""

    def _begin(self) -> None:
        self._node.start()
        self._office.apply_sheet()
        self._office.set_plan(Plan(pool=2000 * self._services, minimum=1500))
        self._office.announce_weekly_window()

    def _after_work(self) -> None:  # noqa: B027
        """Called after each day's routine, and after each incident."""

    def _has_mongodb(self) -> bool:
        return False

    def _day(self, percent: float, later: int = 0) -> date:
        return self._days[int(len(self._days) * percent / 100) + later]

    def _plan_incidents(self) -> list[tuple[date, Step]]:
        """The restarts come early, so that one process lives through the last seven months of a year."""
        office, services, day = self._office, self._services, self._day
        with_steps = Plan(pool=2500 * services, steps={90: 50, 98: 80, 99: 100}, minimum=1000)
        return [
            (day(8), partial(self._restart, hours=0, kill=True)),
            (day(14), partial(self._restart, hours=9, kill=False)),
            (day(23.3, 6), partial(self._restart, hours=1, kill=True)),
            (day(35), partial(office.set_plan, with_steps)),
            (day(39), self._restore),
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
        return {"node": self._node.cpu_s}

    def _story(self) -> Iterator[date]:
        node, office = self._node, self._office
        routine: dict[int, Step] = {
            PAYDAY: self._end_month,
            9: office.adjust,
            12: office.announce_maintenance,
            17: office.dispute_outages,
            28: office.change_fleet,
        }
        self._begin()
        for day in self._days:
            while node.hour < hour_of(day, 9):
                self._pass_time(min(node.hour + self._lead, hour_of(day, 9)))
                yield day
            if day.day in routine and day > date(YEAR, 1, PAYDAY):
                routine[day.day]()
            self._after_work()
            for step in (step for when, step in self._incidents if when == day):
                self._pass_time(node.hour + 2)
                step()
                self._after_work()
        self._pass_time(node.hour + 1)
        office.audit()

    def close(self) -> None:
        self._node.stop()
        self._stack.close()

    def report(self) -> Report:
        """Call this once, after close()."""
        months = [with_restart() for with_restart in self._months]
        return Report(
            services=self._services,
            days=len(self._days),
            took_s=self._took_s,
            cpu_s={what: each / len(self._days) for what, each in self._cpu_s.items()},
            done={**self._office.done, "cents of back pay": self._model.back_pay},
            months=months,
            violations=[*self._office.differences, *growth(months), *self._node.errors()],
        )

    def _pass_time(self, until: int, *, measured: bool = True) -> None:
        failing = []
        for hour in range(self._node.hour, until):
            states = self._world.states(hour, measured=measured)
            for name, service in self._world.services.items():
                self._model.note(name, hour, service.owner, service.weight, states[name])
            failing.append([name for name, state in states.items() if state in (DOWN, MAINTENANCE)])
        if measured:
            self._node.order(down=failing, mongodb=self._has_mongodb())
        else:
            self._office.stops.append(range(self._node.hour, until))
            self._node.hour = until

    def _restart(self, hours: int, *, kill: bool) -> None:
        self._node.stop(kill=kill)
        self._pass_time(self._node.hour + hours, measured=False)
        self._node.start()
        self._office.done["restarts"] += 1

    def _restore(self) -> None:
        self._node.stop()
        shutil.rmtree(self._node.data)
        self._pass_time(self._node.hour + 5, measured=False)
        self._node.run("restore", self._surviving_backup())
        self._node.start()
        self._office.done["restores"] += 1
        self._days_complete_hour = self._node.hour + 24 * DAYS

    def _begin_storm(self) -> None:
        self._world.storm = range(self._node.hour + 1, self._node.hour + 13)


class MongoRun(Run):
    """With MongoDB. One operator pays and makes backups on the command line, by the calendar."""

    def _set_up(self) -> tuple[Node, Office]:
        # The TTL monitor follows the real clock, so _expire_documents does its work.
        options = ["--setParameter", "ttlMonitorEnabled=false"]
        self._mongod = EmbeddedServer(
            self._directory / "mongodb", port=free_port(), program=MONGOD, options=options
        )
        self._mongod_cpu_s = 0.0
        self._stack.callback(self._mongod.kill)
        self._backups: list[Path] = []
        node = Node(self._directory, self._mongod.uri, hour_of(self._days[0]))
        return node, Office(node, self._world, self._model, self._directory)

    def _plan_incidents(self) -> list[tuple[date, Step]]:
        """In a year, the week without MongoDB has the change to summer time, a payout and then a restart."""
        return [
            (self._day(23.3), self._stop_mongodb),
            (self._day(23.3, 7), self._start_mongodb),
            (self._day(55), partial(self._office.open_account, self._world.owners[-1])),
            *super()._plan_incidents(),
        ]

    def _begin(self) -> None:
        self._start_mongodb()
        super()._begin()
        self._back_up()

    def _has_mongodb(self) -> bool:
        return self._mongod.running

    def _used_cpu_s(self) -> dict[str, float]:
        running_s = cpu_s_of(self._mongod.pid) if self._mongod.running and self._mongod.pid else 0.0
        return {"node": self._node.cpu_s, "mongod": self._mongod_cpu_s + running_s}

    def _end_month(self) -> None:
        self._office.pay_month()
        self._pass_time(self._node.hour + 1)
        self._back_up()
        month = max(self._office.paid_months)
        with MongoClient(self._mongod.uri) as client:
            database = client[DatabaseSettings().name] if self._mongod.running else None
            if database is not None:
                _expire_documents(database, self._node.hour)
            reads_days = self._node.hour < self._days_complete_hour
            self._months.append(
                measure(month, self._node, self._backups[-1], database, reads_days=reads_days)
            )

    def _back_up(self) -> None:
        self._backups.append(self._directory / f"{local(self._node.hour):%Y-%m-%d}.backup")
        self._node.run("backup", self._backups[-1])

    def _surviving_backup(self) -> Path:
        """The latest backup is lost too, so a payout must come from MongoDB."""
        return self._backups[-2:][0]

    def _start_mongodb(self) -> None:
        """The embedded server's cache is sized for the demo. A real server has a larger one."""
        self._mongod.start()
        with MongoClient(self._mongod.uri) as client:
            client.admin.command("setParameter", wiredTigerEngineRuntimeConfig="cache_size=2G")

    def _stop_mongodb(self) -> None:
        self._mongod_cpu_s = self._used_cpu_s()["mongod"]
        self._mongod.stop()


class MailRun(Run):
    """Without MongoDB. The node makes the backups and sends the mail, and payouts require approval."""

    _office: Staff
    _old_backups: frozenset[Path] = frozenset()  # a restored cluster keeps these beside its own

    def _set_up(self) -> tuple[Node, Office]:
        self._directory.mkdir(parents=True, exist_ok=True)
        post = self._stack.enter_context(closing(Post(self._directory)))
        notify = {"embedded": True, "mail_server": post.url}
        backup = {"keep": KEPT_BACKUPS, "dir": str(self._directory / "backups")}
        node = Node(self._directory, None, hour_of(self._days[0]), post.socket, notify=notify, backup=backup)
        return node, Staff(node, self._world, self._model, self._directory, post)

    def _begin(self) -> None:
        super()._begin()
        self._office.hire()

    def _after_work(self) -> None:
        self._office.read_mail()

    def _backups(self) -> list[Path]:
        return sorted((self._directory / "backups" / "node-1").glob("2*"))

    def _end_month(self) -> None:
        month, backups = self._office.previous_month, self._backups()
        if month not in self._office.paid_months:
            raise RunError(f"nobody was asked to pay {month}")
        own = set(backups) - self._old_backups
        if len(own) > KEPT_BACKUPS + EXTRAS:
            self._office.differences.append(f"{month}: the node keeps {len(own)} backups")
        if not self._old_backups.issubset(backups):
            self._office.differences.append(f"{month}: a backup from before the restore is gone")
        self._months.append(measure(month, self._node, backups[-1], None))

    def _surviving_backup(self) -> Path:
        """Only the measurements after the newest automatic backup are lost."""
        self._old_backups = frozenset(self._backups())
        newest = self._backups()[-1]
        made_at = datetime.strptime(re.sub(r"\D", "", newest.name)[:10] + "Z", "%Y%m%d%H%z")
        self._model.lose(range(int(made_at.timestamp()) // 3600, self._node.hour))
        return newest


def _expire_documents(database: Database[Any], hour: int) -> None:
    """Delete what the product's TTL indexes say has expired at the injected time."""
    for name in database.list_collection_names():
        for index in database[name].index_information().values():
            if "expireAfterSeconds" in index:
                oldest = local(hour - index["expireAfterSeconds"] // 3600)
                database[name].delete_many({index["key"][0][0]: {"$lt": oldest}})
