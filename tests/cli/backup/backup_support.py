"""A node to back up: a machine with values and a ledger, snapshots of it on disk, and the real RAFT BACKUP
behind a fake client port."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from pathlib import Path
from typing import Any

from super_node.clients.request import ClientRequest
from super_node.commands import RefusedError
from super_node.machine.machine import Machine
from super_node.raft.core.configuration import Configuration, encode_configuration
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.verification import load_file
from super_node.runtime.rules import NEWEST
from super_node.server import raft_commands
from super_node.server.snapshot_streams import SnapshotStreams
from tests.support.clock import START_MS
from tests.support.fake_nodes import Encoded, FakeCluster, FakeError, FakeNode, fake_cluster
from tests.support.local_cluster import Result
from tests.support.local_network import LocalNetwork
from tests.support.policy import members_json, policy_json

TERM = 4
POLICY, MEMBERS = policy_json().decode(), members_json("node-1").decode()


class FilledMachine:
    """A machine that is fed one entry a call."""

    def __init__(self, cluster: str = "old") -> None:
        self.machine = Machine(cluster)
        self("~TERM", 1, POLICY, MEMBERS)
        for number in range(40):
            self("SET", f"key {number}", f"value {number}")
        self("SET", "passing", "by", "PX", 60_000)
        self("ONCE", "session", 1, "INCR", "counter")
        for name in ("good", "bad"):
            self("FOLLOWER", "JOIN", name, "1.0")
        for number in (1, 2):
            self("~OPEN", number, START_MS + 2000, 1, POLICY)
            self("FOLLOWER", "REPORT", "good", number, "done")
            self("~CLOSE", number, 1, 0, "node-1")
        self("REWARD", "CLAIM", "good", 7, "claim-1")

    def __call__(self, *words: str | int) -> Any:
        index = self.machine.applied_index + 1
        command = [str(word).encode() for word in words]
        (reply,) = self.machine.apply_commands(index, TERM, START_MS + index, [command])
        return reply


def write_snapshot(store: SnapshotStore, machine: Machine, cluster_id: str = "") -> Path:
    """As RAFT SNAPSHOT does; the path."""
    configuration = encode_configuration(Configuration((1, 2, 3), cluster_id=cluster_id))
    writer = store.writer(machine.applied_index, machine.applied_term, configuration)
    for chunk in machine.dump():
        writer.write(chunk)
    return writer.commit().path


class SnapshotNode:
    """Node `node_id` of a fake cluster: it answers what `backup` asks. Commands run on the node's thread.

    before(words) may answer instead of it (anything but ...), kill the node or raise.
    """

    def __init__(
        self, cluster: FakeCluster, directory: Path, node_id: int = 1, role: str = "follower"
    ) -> None:
        self.data = FilledMachine()
        self.store = SnapshotStore.open(directory, "old")
        self.backups = SnapshotStreams(self.store)
        self.role = role
        self.cluster_id = ""
        self.asked: list[tuple[str, ...]] = []
        self.before: Callable[[tuple[str, ...]], Any] = lambda words: ...
        self.node_id = node_id
        self.node = cluster.add_node()
        self.address = self.node.address
        known = getattr(cluster, "snapshot_nodes", {})
        known[self.node] = self
        cluster.snapshot_nodes = known  # type: ignore[attr-defined]
        cluster.script = lambda node, words: known[node].answer(node, words) if node in known else ...

    def on_read(self, answer: Callable[[int, int], Any]) -> None:
        """Have answer(number of the read, offset) give a piece of the file, kill the node or raise; it gives
        ... for the true piece."""
        count = itertools.count(1)
        self.before = lambda words: (
            answer(next(count), int(words[4])) if words[:3] == ("RAFT", "BACKUP", "READ") else ...
        )

    def answer(self, node: FakeNode, words: tuple[str, ...]) -> Any:
        self.asked.append(words)
        scripted = self.before(words)
        if scripted is not ...:
            return scripted
        if words == ("DBSIZE",):
            return len(self.data.machine.kv.values)
        if words == ("RAFT", "INFO"):
            applied = self.data.machine.applied_index
            role = f"node_id:{self.node_id}\r\nrole:{self.role}\r\nleader_id:1"
            return f"{role}\r\napplied_index:{applied}\r\nnewest_rules:{NEWEST}\r\n"
        if words == ("RAFT", "SNAPSHOT"):
            write_snapshot(self.store, self.data.machine, self.cluster_id)
            self.store.prune()
            return "OK"
        if words[:2] == ("RAFT", "BACKUP"):
            return self._backup(words)
        return FakeError("ERR unexpected")

    def _backup(self, words: tuple[str, ...]) -> Encoded:
        answers: list[bytes] = []
        request = ClientRequest([[word.encode() for word in words]], True, 2, answers.extend)
        try:
            raft_commands.backup(self.backups, request, 0.0)
        except RefusedError as refused:
            request.fail(refused.error)
        return Encoded(answers[0])


def run_backup(local: LocalNetwork, *arguments: str) -> Result:
    """Run `backup`. A local network has no disk, so a fake node serves the snapshot of its state."""
    directory = local.config.with_name("snapshots")
    directory.mkdir()
    with fake_cluster(0) as cluster:
        node = SnapshotNode(cluster, directory)
        node.data.machine = local.cluster.machine
        node.store = SnapshotStore.open(directory, local.cluster.machine.cluster_name)
        node.backups = SnapshotStreams(node.store)
        host, port = node.address
        return local.run(*arguments, "--connect", f"{host}:{port}")


def start_restored_node(local: LocalNetwork) -> None:
    """Lose the running state, and serve the state that `restore` has written."""
    (snapshot,) = local.settings.storage.node_dir(1).glob("*.snap")
    with local.cluster.lock:
        local.cluster.machine = load_file(snapshot, lambda _bytes: None).machine
