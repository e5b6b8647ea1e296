"""The recorded machine and its commands. Every recording has the same, so never change them."""

from __future__ import annotations

import tarfile
import tempfile
from pathlib import Path
from typing import Any

from super_node import RaftNode, StateMachine
from super_node.raft.version import VERSION
from super_node.settings import settings_from
from tests.support.ports import free_port
from tests.support.waiting import eventually

HERE = Path(__file__).parent
SNAPSHOT_EVERY = 20
REFUSED = "refused"
VALUES: list[Any] = [
    *(None, True, False, 0, -1, 2**64 - 1, 2**64, -(2**200), 1.0, -0.0, float("inf"), "", "é✓", b"\x00\xff"),
    *([], {}, [[1], {"a": None}], {"z": 1, "a": 2, 3: 4, b"5": 6, None: 7, 2**70: 8, 0.5: 9}, REFUSED),
]
COMMANDS = VALUES * 2 + VALUES[:10]


class Journal(StateMachine):
    def __init__(self) -> None:
        self.commands: list[Any] = []

    def apply(self, command: Any) -> Any:
        self.commands.append(command)
        if command == REFUSED:
            raise ValueError(command)
        return command

    def query(self, question: Any) -> Any:
        return self.commands

    def snapshot(self) -> Any:
        return self.commands

    def restore(self, state: Any) -> None:
        self.commands = state


def new_node(data_dir: Path) -> RaftNode:
    tree = {
        "cluster": {"name": "released", "nodes": [{"id": 1, "host": "127.0.0.1", "raft_port": free_port()}]},
        "storage": {
            "data_dir": str(data_dir),
            "segment_bytes": 2**16,
            "snapshot_every_entries": SNAPSHOT_EVERY,
        },
    }
    return RaftNode(1, settings=settings_from(tree), machine=Journal())


def record() -> None:
    """Write node-1/ with two snapshots, the whole log, and commands after the last snapshot."""
    with tempfile.TemporaryDirectory() as directory:
        node = new_node(Path(directory))
        node.start()
        try:
            for number, command in enumerate(COMMANDS, 1):
                node.propose(command).exception()
                if number % SNAPSHOT_EVERY == 0:
                    eventually(lambda number=number: node.status().snapshot_index >= number, "a snapshot")
        finally:
            node.stop()

        with tarfile.open(HERE / f"{VERSION}.tar.gz", "w:gz") as archive:
            archive.add(Path(directory, "node-1"), "node-1")
