"""A cluster of real nodes, each in its own place of the network, with its own disk, and under watch."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

from tests.proof.chaos import login
from tests.proof.chaos.books import REWARDS
from tests.proof.chaos.network import Loopback, Network
from tests.proof.chaos.payroll import PLAN
from tests.support.cluster import TROUBLE, Cluster
from tests.support.usage import Usage, usage_of
from tests.support.waiting import eventually

ELECTION_S = 0.6  # the longest election timeout
DIGEST_INTERVAL_S = 2
MAX_DESCRIPTORS, MAX_THREADS = 150, 50
RAFT_THREADS = {  # what every node must have, beside a dialer for each peer
    "MainThread", "raft-worker", "election", "heartbeat", "disk-watch", "ping", "meter", "segment-preparer",
    "raft-accept",
}  # fmt: skip
PRODUCT_THREADS = {
    "ingress", "backup", "projector", "clients-acceptor", "client-handler", "http", "former-urls",
}  # fmt: skip
_STAMP = re.compile(r"^\d{4}-\d\d-\d\dT[\d:.]+Z")
TIMING = {
    "election_timeout_ms": [300, int(ELECTION_S * 1000)],
    "ping_interval_ms": 500,
    "digest_interval_s": DIGEST_INTERVAL_S,
}


def deadlines_allow(recorded: str, began: int, ended: int) -> bool:
    """Whether a request may wait so long: one deadline for a leader, and two for its reply.

    recorded: the lines of CHAOS_DEADLINES. Slow links and slow members extend the deadline."""
    longest_ms = 0
    for at, deadline_ms in (map(int, line.split()) for line in recorded.splitlines()):
        if at <= ended:
            longest_ms = deadline_ms if at <= began else max(longest_ms, deadline_ms)
    return 3 * longest_ms * 1_000_000 >= ended - began


@dataclass
class Watch:
    """What happened to processes: who may be dead now, and who died without leave."""

    down: set[int] = field(default_factory=set)  # stopped by the nemesis
    may_die: set[int] = field(default_factory=set)  # the fault allows exit 1
    deaths: list[str] = field(default_factory=list)  # without leave
    usage: dict[int, Usage] = field(default_factory=dict)


class ChaosCluster(Cluster):
    """Nodes 1..count, all in `network`. disks: whether each has a small disk of its own (tmpfs; root);
    clocks: whether their wall clocks can be set; power: whether a kill loses what was not synced; secure: see
    Cluster; period_s: the length of a pay period, or 0 for no pay plan and no health checks; older: the
    checkout of another release, which the nodes with odd ids run."""

    threads = RAFT_THREADS | PRODUCT_THREADS
    disk_mb = 256
    max_rss_mb = 200
    replace_advice = "replace --id {id}"  # in the log of a node that the others refuse

    def __init__(
        self, directory: Path, network: Network, count: int, *, disks: bool, clocks: bool, mongo_port: int,
        power: bool, secure: bool, lease_reads: bool, period_s: float = 0, older: Path | None = None,
    ) -> None:  # fmt: skip
        self.network, self.disks, self.clocks, self.power = network, disks, clocks, power
        self.older = older
        storage = {"segment_bytes": 65536, "snapshot_every_entries": 500}
        database = {"uri": f"mongodb://{network.gateway}:{mongo_port}/?directConnection=true"}
        fleet: dict[str, Any] = (
            {"payouts": PLAN, "checks": {"networks": [network.gateway]}} if period_s else {}
        )
        self._periods = (
            [f"CHAOS_PERIODS={int(time.time() * 1000)} {int(period_s * 1000)}"] if period_s else []
        )
        super().__init__(
            directory, count, secure=secure, storage=storage, database=database, rewards=REWARDS,
            raft={**TIMING, "lease_reads": lease_reads}, **fleet,
        )  # fmt: skip
        login.log_in(self.security)
        self.watch = Watch()
        self.ever = set(self.ids)
        self._mounted: list[Path] = []
        self._read_to: dict[int, tuple[int, bool]] = {}  # by log: bytes, whether the last line was excused

    def new_address(self, node: int) -> dict[str, Any]:
        """See Cluster."""
        return self.network.add(node)

    # --- processes ----------------------------------------------------------------------------------------

    def start(self, *ids: int, before: Sequence[str] = ()) -> None:
        """before: words before the program. Main thread only: nodes end with the thread that starts them."""
        for n in ids or self.ids:
            self._disk(n)
            holes = [f"CHAOS_CLOCK={self._clock(n)}"] if self.clocks else []
            holes += [*self._periods, f"CHAOS_DEADLINES={self._deadlines(n)}"]
            if self.power:
                holes.append("CHAOS_POWER=1")
            if isinstance(self.network, Loopback):
                holes.append(f"CHAOS_ROUTES={self.network.routes(n)}")
            program = "tests/proof/chaos/node_program.py"
            if self.runs_older(n):
                program = f"{self.older}/{program}"
            command = [*self.prefix(n), "env", *holes, *before, sys.executable, program]
            super().start(n, program=[*command, "--die-with-parent", str(os.getpid())])
            self.watch.down.discard(n)

    def runs_older(self, node: int) -> bool:
        """Whether the node runs the older release."""
        return self.older is not None and node % 2 == 1

    def prefix(self, node: int) -> list[str]:
        """Words before a command that is to run where the node does."""
        return self.network.prefix(node)

    def _disk(self, node: int) -> None:
        place = self.data(node)
        if self.disks and place not in self._mounted:
            place.mkdir(parents=True)
            command = ["mount", "-t", "tmpfs", "-o", f"size={self.disk_mb}m", "super-node-chaos", str(place)]
            subprocess.run(command, check=True)
            self._mounted.append(place)

    def _clock(self, node: int) -> Path:
        file = self.directory / f"clock-{node}"
        if not file.exists():
            file.write_text("0 0")
        return file

    def set_clock(self, node: int, offset_ms: int = 0, drift: float = 0.0) -> None:
        """Put the node's wall clock that far off, and let its monotonic one run faster by that share."""
        fresh = self.directory / f"clock-{node}.new"
        fresh.write_text(f"{offset_ms} {drift}")
        fresh.rename(self._clock(node))

    def _deadlines(self, node: int) -> Path:
        return self.directory / f"deadlines-{node}"

    def may_have_waited(self, node: int, began: int, ended: int) -> bool:
        """Whether the node's request deadlines allow a silence between these two time.monotonic_ns()."""
        file = self._deadlines(node)
        return deadlines_allow(file.read_text() if file.exists() else "", began, ended)

    def crash(self, node: int) -> None:
        """kill -9, with leave."""
        self.watch.down.add(node)
        process = self.processes[node]
        process.kill()
        process.wait(25)

    def prepare(self, node: int) -> list[Any]:
        """See Cluster."""
        self.ever.add(node)
        return super().prepare(node)

    def forget(self, node: int) -> None:
        """The node was removed: end it; its logs stay."""
        if node in self.processes:
            self.crash(node)
            del self.processes[node]
        self.client_ports.pop(node, None)
        if node in self.ids:
            self.ids.remove(node)

    def empty(self, node: int) -> None:
        """A new disk in the place of a lost one. The node must not run."""
        kept = self.directory / f"lost-{node}-{time.monotonic_ns()}"
        kept.mkdir()
        for each in list(self.data(node).iterdir()):
            subprocess.run(["mv", str(each), str(kept)], check=True)
        if not self.disks:
            self.data(node).rmdir()

    def stop(self) -> None:
        """See Cluster; and the disks are taken away."""
        for process in self.processes.values():
            if process.poll() is None:
                with contextlib.suppress(ProcessLookupError):
                    process.send_signal(signal.SIGCONT)
        super().stop()
        for place in self._mounted:
            subprocess.run(["umount", "-l", str(place)], check=False)

    # --- watching -----------------------------------------------------------------------------------------

    def look(self) -> None:
        """Note what the processes take, and who has died without leave."""
        for n, process in self.processes.items():
            code = process.poll()
            if code is None:
                self._measure(n, process.pid)
            elif n not in self.watch.down:
                self.watch.down.add(n)
                if n not in self.watch.may_die:
                    self.watch.deaths.append(f"node {n} ended by itself with exit code {code}")

    def _measure(self, node: int, pid: int) -> None:
        usage, now = self.watch.usage.setdefault(node, Usage()), usage_of(pid)
        usage.rss_mb = max(usage.rss_mb, now.rss_mb)
        usage.threads = max(usage.threads, now.threads)
        usage.descriptors = max(usage.descriptors, now.descriptors)

    def excesses(self) -> list[str]:
        """Nodes that took more than they may."""
        return [
            f"node {n} took {usage}"
            for n, usage in self.watch.usage.items()
            if usage.rss_mb > self.max_rss_mb
            or usage.descriptors > MAX_DESCRIPTORS
            or usage.threads > MAX_THREADS
        ]

    def missing_threads(self, timeout_s: float = 10.0) -> list[str]:
        """Threads that a node should have and has not, told by name. A node that has just started, or has
        just learned of a peer, is given some time."""
        wrong = []
        for n in self.ids:
            wanted = self.threads | {f"raft-dial-{peer}" for peer in self.ids if peer != n}
            missing: set[str] = set()

            def complete(n: int = n, wanted: set[str] = wanted, missing: set[str] = missing) -> bool:
                there = self.info(n)["threads"].split(",")
                missing.clear()
                missing.update(wanted.difference(there))
                return not missing

            try:
                eventually(complete, "all threads", timeout_s)
            except AssertionError as error:
                wrong.append(f"node {n} is without {sorted(missing) or error}")
        return wrong

    def new_troubles(self, excused: Callable[[int, float, str], bool]) -> list[str]:
        """Lines since the last call that no log may have, of nodes that are and that were.

        excused(node, wall clock, line): whether a fault explains it; what follows without a time, such as a
        traceback, goes with it.
        """
        found = []
        for n in sorted(self.ever):
            path = self.directory / f"node-{n}.log"
            if not path.exists():
                continue
            start, allowed = self._read_to.get(n, (0, False))
            with path.open("rb") as file:
                file.seek(start)
                fresh = file.read()
            fresh = fresh[: fresh.rfind(b"\n") + 1]  # the rest is being written
            for line in fresh.decode(errors="replace").splitlines():
                if stamp := _STAMP.match(line):
                    trouble = TROUBLE.search(line) is not None
                    moment = datetime.fromisoformat(stamp[0]).timestamp() if trouble else 0.0
                    allowed = trouble and excused(n, moment, line)
                if TROUBLE.search(line) and not allowed:
                    found.append(f"node {n}: {line}")
            self._read_to[n] = (start + len(fresh), allowed)
        return found
