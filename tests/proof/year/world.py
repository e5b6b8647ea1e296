"""The fleet as it really is: services, their owners, and their outages. Times are hours since the epoch."""

from __future__ import annotations

import random
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from itertools import count
from zoneinfo import ZoneInfo

from tests.proof.year.model import DOWN, MAINTENANCE, UNMEASURED, UP

ZONE = ZoneInfo("Europe/Berlin")
GROUPS = PATCHED, STORMY, _ = "north", "coast", "south"  # the first has a window on Sundays from 4 to 6
_OUTAGE_HOURS = (1,) * 20 + (2, 3, 4, 6, 9) * 3 + (30, 100)  # the longest leads to a ban


def hour_of(day: date, at: int = 0) -> int:
    return int(datetime.combine(day, time(at), ZONE).timestamp()) // 3600


def local(hour: int) -> datetime:
    return datetime.fromtimestamp(3600 * hour, ZONE)


def typed(hour: int) -> str:
    return f"{datetime.fromtimestamp(3600 * hour, UTC):%Y-%m-%dT%H:%M}Z"


def iban(number: int) -> str:
    account = f"37040044{number:010}"
    return f"DE{98 - int(account + '131400') % 97:02}{account}"


@dataclass
class Service:
    """fails_every: the mean time between its outages. outage: the current or the next one."""

    owner: str
    weight: int
    group: str
    fails_every: int
    outage: range = range(0)
    window: range = range(0)


class World:
    """An owner has three services on average. The last owner has no account at first."""

    def __init__(self, services: int, hour: int, seed: int) -> None:
        self.random = random.Random(seed)
        self.owners = [f"owner-{n:04}" for n in range(services // 3)]
        self.accounts: dict[str, str] = {}
        self.services: dict[str, Service] = {}
        self.retired: dict[str, Service] = {}
        self.storm = range(0)  # all of the group STORMY fail
        self._numbers, self._account_numbers = count(), count(1)
        for owner in self.owners[:-1]:
            self.open_account(owner)
        for n in range(services):
            self._add(self.owners[n] if n < len(self.owners) else self.random.choice(self.owners), hour)
        self._founders = set(list(self.services)[: len(self.owners)])  # they keep each owner in the sheet

    def open_account(self, owner: str) -> None:
        self.accounts[owner] = iban(next(self._account_numbers))

    def _add(self, owner: str, hour: int) -> None:
        """One service in thirty fails daily, which is more often than the ledger keeps outages."""
        n = next(self._numbers)
        service = Service(owner, self.random.choice((1, 1, 1, 2, 5)), GROUPS[n % 3], 360 if n % 30 else 24)
        self._plan_outage(service, hour + 1)  # its first turn also stands for the hour in which it is added
        self.services[f"service-{n:05}"] = service

    def _plan_outage(self, service: Service, hour: int) -> None:
        begin = hour + 1 + int(self.random.expovariate(1 / service.fails_every))
        length = self.random.choice(_OUTAGE_HOURS) if service.fails_every > 24 else 1
        service.outage = range(begin, begin + length)

    def some(self, percent: int) -> list[str]:
        names = [name for name in self.services if name not in self._founders]
        return self.random.sample(names, max(1, len(self.services) * percent // 100))

    def change(self, hour: int) -> None:
        """Replace 1% of the services, transfer 1%, and give 2% another weight."""
        for name in self.some(1):
            self.services[name].owner = self.random.choice(self.owners)
        for name in self.some(2):
            self.services[name].weight = self.random.randint(1, 6)
        for name in self.some(1):
            self.retired[name] = self.services.pop(name)
            self._add(self.random.choice(self.owners), hour)

    def sheet(self) -> str:
        return "name,url,owner,email,account,weight,group\n" + "".join(
            f"{name},http://127.0.0.1:8080/{name}/health,{it.owner},{it.owner}@example.org,"
            f"{self.accounts.get(it.owner, '')},{it.weight},{it.group}\n"
            for name, it in self.services.items()
        )

    def states(self, hour: int, *, measured: bool) -> dict[str, str]:
        """Return how each service spends an hour. Call it for each hour in turn."""
        is_patch_time, found = local(hour).isoweekday() == 7 and local(hour).hour in (4, 5), {}
        for name, service in self.services.items():
            if hour >= service.outage.stop:
                self._plan_outage(service, hour)
            fails = hour in service.outage or (hour in self.storm and service.group == STORMY)
            if hour in service.window or (is_patch_time and service.group == PATCHED):
                found[name] = MAINTENANCE
            else:
                found[name] = UNMEASURED if not measured else DOWN if fails else UP
        return found
