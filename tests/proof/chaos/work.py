"""Clients and followers at work on a cluster, whatever happens to it; and what they know when they rest."""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from pathlib import Path

from tests.proof.chaos.books import check_book
from tests.proof.chaos.clerks import Clerk
from tests.proof.chaos.clients import Client, Findings, Targets, Worker
from tests.proof.chaos.followers import Follower, flat
from tests.proof.chaos.history import History, Operation
from tests.proof.chaos.judge import ask_once, final_reads, open_interval
from tests.proof.chaos.listeners import Ear
from tests.proof.chaos.login import add_fleet_user
from tests.support.cluster import Cluster


class Work:
    """Threads that go on until stop(), through whichever nodes answer. To be used in `with`, by one thread.

    followers: what kinds of them; the n-th is called wN. file: where all operations are kept."""

    worker_class = Worker
    listens = True  # to what the nodes publish

    def __init__(
        self, cluster: Cluster, seed: str, clients: int, followers: Sequence[type[Follower]],
        file: Path | None = None,
    ) -> None:  # fmt: skip
        self._cluster, self._seed = cluster, seed
        self.findings, self.history, self.stopped = Findings(), History(file), threading.Event()
        self.aim(0)
        names = [f"c{n}" for n in range(clients)]
        self.workers = [self.worker_class(self.client(name), self.history, self.stopped) for name in names]
        auth = add_fleet_user(cluster) if followers else ()
        self.followers = [kind(self.client(f"w{n}", auth), self.stopped) for n, kind in enumerate(followers)]
        self.threads: list[Worker | Follower | Clerk] = [*self.workers, *self.followers]
        self.ear = Ear(seed, lambda: self.targets, self.findings, self.stopped)

    def client(self, name: str, auth: Sequence[str] = ()) -> Client:
        """Return a client of whichever nodes there are."""
        return Client(name, self._seed, lambda: self.targets, self.findings, auth)

    def aim(self, generation: int) -> None:
        """At the nodes that there are now; another generation works on other keys."""
        found = {n: self._cluster.addresses[n] for n in self._cluster.ids}
        self.targets = Targets({n: (it["host"], it["client_port"]) for n, it in found.items()}, generation)

    def __enter__(self) -> Work:
        for thread in self.threads:
            thread.start()
        if self.listens:
            self.ear.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def rest(self) -> list[Operation]:
        """Nothing is under way any more, and every key was read through every node: what was done since the
        last rest."""
        for thread in self.threads:
            thread.resting.clear()
            thread.rest.set()
        for thread in self.threads:
            if not thread.resting.wait(60):
                self.findings.wrong.append(f"client {thread.name} hangs")
        operations = self.history.take()
        final_reads(self.history, self.targets.addresses, sorted({each.key for each in operations}))
        return operations + self.history.take()

    def go_on(self) -> None:
        """After a rest."""
        for thread in self.threads:
            thread.rest.clear()

    def stop(self) -> None:
        """End them all."""
        self.stopped.set()
        for thread in self.threads:
            thread.join(30)
        if self.listens:
            self.ear.join(30)

    def check_follower(self, follower: Follower, node: int, *, later: bool) -> list[str]:
        """What is wrong between a resting follower's book and what this node says. later: see check_book."""
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:  # one interval must be open from the first question to the last
            before = open_interval(self._cluster, node)
            info = flat(ask_once(self._cluster, node, "FOLLOWER", "INFO", follower.name))
            if before and info and follower.look() and open_interval(self._cluster, node) == before:
                return check_book(follower.book, info, before, later=later)
            time.sleep(0.05)
        return [f"node {node} has no quiet moment within an interval to read the ledger of {follower.name}"]
