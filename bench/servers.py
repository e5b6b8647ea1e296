"""What is measured: nodes of super node, redis-server, members of etcd. Each is a context that cleans up."""

from __future__ import annotations

import http.client
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import redis

from bench.run import SOURCES
from super_node.settings import RewardSettings
from tests.support.cluster import Cluster
from tests.support.ports import free_port, free_ports

HOST = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class Server:
    """A port that takes load, and the processes behind it: first the one that owns the port."""

    port: int
    pids: tuple[int, ...]

    def cpu_s(self) -> list[float]:
        """The CPU time of each process so far. The clock's id is that of clock_getcpuclockid(3)."""
        return [time.clock_gettime(~pid << 3 | 2) for pid in self.pids]


def spawn(command: Sequence[str], log: Path) -> subprocess.Popen[bytes]:
    """Starts a process that the kernel ends with this one. It stays in this session: where the kernel shares
    the CPU out by sessions, three nodes would get three shares and redis-server one."""
    with log.open("ab") as out:
        command = ["setpriv", "--pdeathsig", "KILL", *command]
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out, process_group=0)


def until[T](check: Callable[[], T], what: str, seconds: float = 60.0, pause_s: float = 0.1) -> T:
    """The first answer of check() that is true. It asks too seldom to be a load. Raises RuntimeError."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(OSError, redis.RedisError):
            if answer := check():
                return answer
        time.sleep(pause_s)
    raise RuntimeError(f"not within {seconds:.0f} s: {what}")


class Nodes(Cluster):
    """The tests' cluster, started by spawn()."""

    def start(self, *ids: int, program: Sequence[str] = SOURCES) -> None:
        """Starts these nodes (default: all)."""
        for n in ids or self.ids:
            command = [*program, "--id", str(n), "--config", str(self.config)]
            self.processes[n] = spawn(command, self.directory / f"node-{n}.log")

    def server(self, *, follower: bool = False) -> Server:
        """The leader, or a follower."""
        leader = self.leader()
        order = sorted(self.ids, key=lambda n: (n == leader) == follower)
        return Server(self.client_ports[order[0]], tuple(self.processes[n].pid for n in order))

    def number(self, node: int, field: str) -> int:
        """A field of RAFT INFO."""
        return int(self.info(node)[field])

    def catch_up(self, node: int, seconds: float = 60.0) -> None:
        """Waits until the node has applied what the leader has committed."""

        def level() -> bool:
            committed = self.number(self.leader(), "commit_index")
            return self.number(node, "applied_index") >= committed

        until(level, f"node {node} has caught up", seconds)


def cluster(
    path: Path, program: Sequence[str], count: int = 3, **settings: Any
) -> AbstractContextManager[Nodes]:
    """Nodes with the shipped settings but for the sections given; without MongoDB unless they name one."""
    path.mkdir(parents=True, exist_ok=True)
    # Only what the tests' cluster changes: an older build refuses keys that it does not know.
    shipped = {key: getattr(RewardSettings(), key) for key in ("interval_ms", "ban_threshold")}
    settings["rewards"] = shipped | settings.get("rewards", {})
    return founded(Nodes(path, count, **settings), program)


@contextmanager
def founded[N: Nodes](nodes: N, program: Sequence[str]) -> Iterator[N]:
    """These nodes, running."""
    try:
        nodes.start(program=program)
        nodes.ready()
        nodes.founded()
        yield nodes
    finally:
        nodes.stop()


@contextmanager
def redis_server(path: Path) -> Iterator[Server]:
    """It syncs its append-only file before it answers; all else as it comes."""
    port = free_port()
    command = ["redis-server", "--bind", HOST, "--port", str(port), "--dir", str(path), "--save", ""]
    command += ["--appendonly", "yes", "--appendfsync", "always"]
    with running(command, path / "redis.log") as pid, redis.Redis(HOST, port) as client:
        until(client.ping, "redis-server answers")
        yield Server(port, (pid,))


@contextmanager
def etcd(path: Path) -> Iterator[Server]:
    """The leader of three members with etcd's default settings."""
    ports = free_ports(6)
    peers = {port: f"http://{HOST}:{peer}" for port, peer in zip(ports[:3], ports[3:], strict=True)}
    everyone = ",".join(f"{port}={peer}" for port, peer in peers.items())
    with ExitStack() as stack:
        pids = {}
        for port, peer in peers.items():
            url = f"http://{HOST}:{port}"
            command = ["etcd", "--name", str(port), "--data-dir", str(path / f"etcd-{port}")]
            command += ["--listen-client-urls", url, "--advertise-client-urls", url]
            command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
            command += ["--initial-cluster", everyone]
            pids[port] = stack.enter_context(running(command, path / f"etcd-{port}.log"))
        leaders = until(lambda: [p for p in pids if etcd_metric(p, "etcd_server_is_leader")], "etcd leads")
        yield Server(leaders[0], (pids.pop(leaders[0]), *pids.values()))


def etcd_metric(port: int, name: str) -> float:
    """A value from a member's /metrics."""
    with closing(http.client.HTTPConnection(HOST, port, timeout=5)) as connection:
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
    return sum(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


@contextmanager
def running(command: Sequence[str], log: Path) -> Iterator[int]:
    """The id of a process that is killed at the end."""
    with spawn(command, log) as process:
        try:
            yield process.pid
        finally:
            process.kill()
