"""Real nodes in this process, which replicate a small class through the public API."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from super_node.raft import RaftClient, RaftNode, Settings, StateMachine, load_settings
from super_node.raft.node import own_process
from super_node.raft.worker.clock import SystemClock
from tests.support.loop import loop_of
from tests.support.ports import free_ports
from tests.support.waiting import eventually

PATIENT_S = 60.0  # a timeout that a busy machine does not reach


class SkippingClock(SystemClock):
    """The real time, plus what a test has skipped."""

    skipped_ms = 0.0

    def monotonic_ms(self) -> float:
        return super().monotonic_ms() + self.skipped_ms

    def wall_ms(self) -> int:
        return super().wall_ms() + int(self.skipped_ms)


class Notes(StateMachine):
    """Appends each command to a list, and returns the list's length."""

    def __init__(self) -> None:
        self.notes: list[Any] = []

    def apply(self, command: Any) -> Any:
        self.notes.append(command)
        return len(self.notes)

    def query(self, question: Any) -> Any:
        return self.notes

    def snapshot(self) -> Any:
        return self.notes

    def restore(self, state: Any) -> None:
        self.notes = state


def notes_with(**methods: Callable[..., Any]) -> Notes:
    """Return a Notes in which these functions replace the methods. They get no `self`."""
    machine = Notes()
    vars(machine).update(methods)
    return machine


class Nodes:
    """The nodes of one test. `sections` are those of config.yaml, for the nodes that start later."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ports = dict(enumerate(free_ports(4), 1))
        self.size = 3
        self.node_class = RaftNode
        self.may_fork = False  # as with `super-raft serve`
        self.sections: dict[str, dict[str, Any]] = {}
        self.running: dict[int, RaftNode] = {}
        self.clients: list[RaftClient] = []

    def __getitem__(self, node_id: int) -> RaftNode:
        return self.running[node_id]

    def settings(self) -> Settings:
        members = [
            {"id": n, "host": "127.0.0.1", "raft_port": self.ports[n]} for n in range(1, self.size + 1)
        ]
        storage = {"data_dir": str(self.directory), "segment_bytes": 2**16} | self.sections.get("storage", {})
        return load_settings(self.sections | {"cluster": {"nodes": members}, "storage": storage}, {})

    def start(self, node_id: int, machine: StateMachine | None = None, **options: Any) -> RaftNode:
        node = self.node_class(node_id, settings=self.settings(), machine=machine or Notes(), **options)
        if self.may_fork:
            own_process(node)
        node.start()
        self.running[node_id] = node
        return node

    def start_alone(self, machine: StateMachine | None = None, **options: Any) -> RaftNode:
        self.size = 1
        self.sections.setdefault("raft", {"election_timeout_ms": [50, 100], "heartbeat_interval_ms": 20})
        return self.start(1, machine, **options)

    def start_all(self, new_machine: Callable[[], StateMachine] = Notes) -> None:
        for node_id in range(1, self.size + 1):
            self.start(node_id, new_machine())
        eventually(self._are_all_recorded, "the leader has recorded every data directory")

    def _are_all_recorded(self) -> bool:
        configurations = [loop_of(node).core.state.committed_configuration for node in self.running.values()]
        return all(server.identity for each in configurations for server in each.servers)

    def stop(self, *node_ids: int) -> None:
        for node_id in node_ids:
            self.running.pop(node_id).stop()

    def client(self, machine: type[StateMachine] | None = None, **sections: Any) -> RaftClient:
        """Return a client that is closed after the test. `sections` replace those of the nodes' settings."""
        settings = self.settings()
        if sections:
            settings = load_settings({"cluster": settings.cluster} | sections, {})
        self.clients.append(RaftClient(settings=settings, machine=machine))
        return self.clients[-1]

    def leader(self) -> RaftNode:
        leaders = eventually(
            lambda: [node for node in self.running.values() if node.status().role == "leader"]
        )
        return leaders[0]

    def follower(self) -> RaftNode:
        leader = self.leader()
        return next(node for node in self.running.values() if node is not leader)


def write(node: RaftNode | RaftClient, command: Any) -> Any:
    return node.propose(command, timeout=PATIENT_S).result()


def read(node: RaftNode | RaftClient) -> Any:
    return node.query(None, timeout=PATIENT_S).result()


def wait_for_snapshot(node: RaftNode) -> None:
    """Wait until the node's snapshot includes every acknowledged write."""
    read(node)  # a write's reply can arrive before a follower has the entry, and before status() shows it
    index = loop_of(node).machine.applied_index
    eventually(lambda: node.status().snapshot_index >= index, f"a snapshot of entry {index}")
