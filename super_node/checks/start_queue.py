"""The jobs whose moment has come, in the order in which they may start."""

from __future__ import annotations

import math
from heapq import heappop, heappush
from itertools import count

from super_node.checks.hosts import Hosts

type _Entry[Job] = tuple[float, int, str, Job]  # rank, order of arrival, host, job


class StartQueue[Job]:
    """One priority queue for all hosts, so that a service's chance does not depend on the size of its host.

    A job that must wait for its host is *parked*, and holds up no job of another host."""

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts
        self._serial = count()
        self._ready: list[_Entry[Job]] = []  # a heap
        self._parked: dict[str, list[_Entry[Job]]] = {}  # a heap for each host
        self._parked_count = 0

    def __bool__(self) -> bool:
        return bool(self._ready or self._parked)

    def add(self, job: Job, host: str, rank: float) -> None:
        """Queue a job. The lowest rank comes first, and equal ranks keep their order."""
        heappush(self._ready, (rank, next(self._serial), host, job))

    def first(self) -> tuple[str, Job] | None:
        """Return the host and the job with the lowest rank that is not parked."""
        return self._ready[0][2:] if self._ready else None

    def remove_first(self) -> None:
        """Remove that job. Its host may admit another one at once."""
        _, _, host, _ = heappop(self._ready)
        if host in self._parked:
            self._unpark(host)

    def park_first(self) -> None:
        """Set that job aside until its host is free."""
        entry = heappop(self._ready)
        heappush(self._parked.setdefault(entry[2], []), entry)
        self._parked_count += 1

    def parked_elsewhere(self, host: str) -> int:
        """Return the number of jobs that wait for other hosts."""
        return self._parked_count - len(self._parked.get(host, ()))

    def release(self, now: float) -> None:
        """Take back the first parked job of each host that is free."""
        for host in list(self._parked):
            if self._hosts.free_at(host) <= now:
                self._unpark(host)

    def next_release(self) -> float:
        """Return when release() has work."""
        return min(map(self._hosts.free_at, self._parked), default=math.inf)

    def _unpark(self, host: str) -> None:
        parked = self._parked[host]
        heappush(self._ready, heappop(parked))
        self._parked_count -= 1
        if not parked:
            del self._parked[host]
