"""A Bench whose node runs the product: keys, ledger, pub/sub and the scoring of the fleet."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from msgspec.structs import asdict

from super_node import RaftNode
from super_node.clients.request import ClientRequest
from super_node.fleet.intervals import policy
from super_node.machine.machine import activate_rules
from super_node.raft import settings as raft_settings
from super_node.raft.application.request import OnDone, Request
from super_node.runtime.rules import NEWEST
from super_node.settings import ClusterSettings, LimitSettings, RewardSettings, Settings
from tests.raft.worker.runtime_support import Bench

INTERVAL_MS = 2000
WRITES = {b"RAFT", b"ONCE", b"SET", b"DEL", b"INCR", b"APPEND", b"FLUSHALL", b"FOLLOWER", b"FLEET"}


class ProductBench(Bench):
    """published: what this node's subscribers have got."""

    def __init__(self, *, tester: Any = None, interval_ms: int = INTERVAL_MS, **options: Any) -> None:
        self.published: list[tuple[str, str]] = []
        options.setdefault("newest_rules", NEWEST)
        self._sections = {name: options.pop(name) for name in Settings.__struct_fields__ if name in options}
        self._sections["rewards"] = RewardSettings(interval_ms=interval_ms)
        self._is_managed = options.get("managed", False)
        super().__init__(**options)
        self.application.attach(lambda *news: self.published.append(news), tester)
        self.feed = self.application.feed
        self.policy = policy(self.node.settings)

    def new_node(self, settings: raft_settings.Settings, **options: Any) -> RaftNode:
        del options["application"]
        extended = Settings(
            cluster=ClusterSettings(**asdict(settings.cluster), managed=self._is_managed),
            raft=settings.raft,
            storage=settings.storage,
            limits=LimitSettings(**asdict(settings.limits)),
            **self._sections,
        )
        return RaftNode(1, settings=extended, **options)

    def close(self) -> None:
        self.application.snapshot_streams.close()
        super().close()

    def new_request(self, commands: list[list[bytes]], protocol: int, on_done: OnDone) -> Request:
        writes = any(command[0] in WRITES for command in commands)
        return ClientRequest(commands, writes, protocol, on_done)

    def lead(self) -> None:
        """Node 1 wins an election, and its ~TERM is applied."""
        super().lead()
        assert self.application.intervals.established


def leading(**options: Any) -> ProductBench:
    """It leads, its first interval is open, and nothing is in flight."""
    bench = ProductBench(**options)
    bench.lead()
    bench.turn()
    bench.settle()
    return bench


def following(leader: int = 2, **options: Any) -> ProductBench:
    """It has just received a heartbeat of its leader, in term 1. Its newest rules are active."""
    bench = ProductBench(**options)
    activate_rules(bench.machine, bench.machine.newest_rules)
    bench.follow(leader, term=1)
    return bench


def leading_alone(directory: Path, **options: Any) -> ProductBench:
    """Return the leader of a cluster of one node, with a real data directory."""
    bench = ProductBench(directory=directory, voters=1, **options)
    bench.win()
    bench.turn()
    return bench
