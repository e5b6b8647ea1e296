"""Clusters with one node at each of three sites: super node and etcd, behind one interface.

A client always runs at the site of the node that it uses.
"""

from __future__ import annotations

import base64
import http.client
import json
import re
import ssl
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple, Self

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from bench.servers import spawn, until
from bench.sites import SITES, Sites, address

TIMEOUT_S = 30.0
REFUSALS = (OSError, redis.RedisError)


class View(NamedTuple):
    """What a node knows. leader: a site, or 0."""

    leader: int
    term: int
    applied: int


class Spread(ABC):
    """As a context, the cluster runs.

    Requests raise one of REFUSALS. slow_line: what marks a line about a slow request in a node's log.
    """

    slow_line: str

    def __init__(self, sites: Sites, directory: Path) -> None:
        self.sites = sites
        self.directory = directory
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._starter = ThreadPoolExecutor(1)  # a node exits with the thread that has started it
        directory.mkdir(parents=True, exist_ok=True)

    @abstractmethod
    def command(self, site: int) -> list[str]:
        """Return the command that runs the site's node."""

    @abstractmethod
    def write(self, site: int, key: str = "key", value: bytes = b"x" * 64) -> object:
        """Write through the site's node."""

    @abstractmethod
    def read(self, site: int) -> object:
        """Read linearizably through the site's node."""

    @abstractmethod
    def view(self, site: int) -> View:
        """Return the state of the site's node."""

    @abstractmethod
    def transfer(self, leader: int, site: int) -> object:
        """Ask the leader to hand over to the site's node."""

    def __enter__(self) -> Self:
        try:
            for site in SITES:
                self.start(site)
            self.settle()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for site in list(self._processes):
            self.kill(site)
        self._starter.shutdown()

    def start(self, site: int) -> None:
        """Start the site's node."""

        def at_its_site() -> subprocess.Popen[bytes]:
            with self.sites.at(site):
                return spawn(self.command(site), self.directory / f"node-{site}.log")

        self._processes[site] = self._starter.submit(at_its_site).result()

    def kill(self, site: int) -> None:
        """End the site's node with SIGKILL."""
        with self._processes.pop(site) as process:
            process.kill()

    def leader(self) -> int:
        """Wait until all running nodes name the same running leader, and return its site."""

        def agreed() -> int:
            named = {self.view(site).leader for site in self._processes}
            return named.pop() if len(named) == 1 and named <= set(self._processes) else 0

        return until(agreed, "the nodes agree on a leader", 120)

    def settle(self, leader: int = 0) -> None:
        """Wait until every node serves writes and reads, and until `leader` leads if one is given."""

        def serves() -> bool:
            if leader and (present := self.leader()) != leader:
                self.transfer(present, leader)
            for site in SITES:
                self.write(site)
                self.read(site)
            return leader in (0, self.leader())

        until(serves, "every node serves", 180, pause_s=0.5)

    def slow_lines(self) -> int:
        """Return how many lines about slow requests the nodes have logged."""
        logs = (self.directory / f"node-{site}.log" for site in SITES)
        return sum(log.read_text(errors="replace").count(self.slow_line) for log in logs)


class SuperNodes(Spread):
    """The cluster that `init --hosts` writes, unchanged. It expects MongoDB at site 1."""

    slow_line = "slow command"

    def __init__(self, sites: Sites, directory: Path, program: Sequence[str]) -> None:
        super().__init__(sites, directory)
        self._program = program
        init = [*program, "init", "--hosts", ",".join(map(address, SITES)), "--database", address(1)]
        subprocess.run(init, cwd=directory, check=True, capture_output=True, stdin=subprocess.DEVNULL)
        self._ca, self._cert, self._key = (
            str(directory / "certs" / name) for name in ("ca.pem", "client-admin.pem", "client-admin.key")
        )
        tls: dict[str, Any] = {"ssl_ca_certs": self._ca, "ssl_certfile": self._cert, "ssl_keyfile": self._key}
        once = Retry(NoBackoff(), 0)
        self._clients = {
            site: redis.Redis(address(site), 7201, socket_timeout=TIMEOUT_S, retry=once, ssl=True, **tls)
            for site in SITES
        }

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        for client in self._clients.values():
            client.close()

    def _typed(self, site: int, *words: str) -> list[str]:
        return ["env", "-C", str(self.directory / f"machine-{site}"), *self._program, *words]

    def command(self, site: int) -> list[str]:
        return self._typed(site, "--id", str(site))

    def ask(self, site: int, *words: str | bytes) -> Any:
        """Send a command to the site's node."""
        with self.sites.at(site):
            return self._clients[site].execute_command(*words)  # type: ignore[no-untyped-call]

    def write(self, site: int, key: str = "key", value: bytes = b"x" * 64) -> object:
        return self.ask(site, "SET", key, value)

    def read(self, site: int) -> object:
        return self.ask(site, "GET", "key")

    def info(self, site: int) -> dict[str, int]:
        """Return the numbers in RAFT INFO."""
        found = re.findall(r"(?m)^(\w+):(\d+)\r?$", self.ask(site, "RAFT", "INFO").decode())
        return {name: int(value) for name, value in found}

    def view(self, site: int) -> View:
        info = self.info(site)
        return View(info["leader_id"], info["term"], info["applied_index"])

    def transfer(self, leader: int, site: int) -> object:
        return self.ask(leader, "RAFT", "TRANSFER", str(site))

    def type(self, site: int, *words: str) -> float:
        """Run the program on the site's machine, and return the seconds. Raises RuntimeError if it fails."""
        began = time.monotonic()
        with self.sites.at(site):
            done = subprocess.run(self._typed(site, *words), capture_output=True, text=True, timeout=300)
        if done.returncode:
            raise RuntimeError(f"{words[0]} exits with {done.returncode}: {done.stderr or done.stdout}")
        return time.monotonic() - began

    def get(self, site: int, path: str) -> float:
        """Get a path from the site's node, and return the seconds. Raises RuntimeError if that fails."""
        context = ssl.create_default_context(cafile=self._ca)
        context.load_cert_chain(self._cert, self._key)
        connection = http.client.HTTPSConnection(address(site), 7301, timeout=TIMEOUT_S, context=context)
        began = time.monotonic()
        with self.sites.at(site), closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read()
        if response.status != 200:
            raise RuntimeError(f"{path} returns {response.status}: {body[:200]!r}")
        return time.monotonic() - began


class Etcd(Spread):
    """etcd with its default settings, used through its JSON gateway."""

    slow_line = "took too long"

    def __init__(self, sites: Sites, directory: Path) -> None:
        super().__init__(sites, directory)
        self._members: dict[int, str] = {}

    def command(self, site: int) -> list[str]:
        clients, peers = f"http://{address(site)}:2379", f"http://{address(site)}:2380"
        return [
            *("etcd", "--name", str(site), "--data-dir", str(self.directory / f"data-{site}")),
            *("--listen-client-urls", clients, "--advertise-client-urls", clients),
            *("--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers),
            *("--initial-cluster", ",".join(f"{each}=http://{address(each)}:2380" for each in SITES)),
            "--pre-vote",  # the default from etcd 3.5 on
        ]

    def _post(self, site: int, path: str, **fields: str) -> Any:
        connection = http.client.HTTPConnection(address(site), 2379, timeout=TIMEOUT_S)
        with self.sites.at(site), closing(connection):
            connection.request("POST", f"/v3/{path}", json.dumps(fields).encode())
            response = connection.getresponse()
            body = response.read()
        if response.status != 200:
            raise ConnectionError(f"etcd returns {response.status}: {body[:200]!r}")
        return json.loads(body)

    def write(self, site: int, key: str = "key", value: bytes = b"x" * 64) -> object:
        return self._post(site, "kv/put", key=_base64(key.encode()), value=_base64(value))

    def read(self, site: int) -> object:
        return self._post(site, "kv/range", key=_base64(b"key"))

    def view(self, site: int) -> View:
        status = self._post(site, "maintenance/status")
        self._members[site] = status["header"]["member_id"]
        leader = next((each for each, member in self._members.items() if member == status.get("leader")), 0)
        return View(leader, int(status["raftTerm"]), int(status.get("raftAppliedIndex", 0)))

    def transfer(self, leader: int, site: int) -> object:
        return self._post(leader, "maintenance/transfer-leadership", targetID=self._members[site])


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
