"""The recorded machine with types, and its commands. Every recording has the same, so never change them."""

from __future__ import annotations

import tarfile
import tempfile
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag, auto
from pathlib import Path
from typing import Any, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec

from super_node.raft import RaftClient, RaftNode, Settings, StateMachine, load_settings
from super_node.raft.cli.main import main
from super_node.raft.version import VERSION
from tests.support.ports import free_port
from tests.support.waiting import eventually

FOLDER = Path(__file__).parent / "typed"
BACKUP = "node-1.backup"
SNAPSHOT_EVERY = 12


class Color(Enum):
    RED = 1


class Mode(Flag):
    READ = auto()
    WRITE = auto()


class Point(NamedTuple):
    x: int
    y: int


@dataclass
class Keep:
    value: Any
    note: str = ""


class Refuse(msgspec.Struct, frozen=True):
    reason: Color | Mode | Point


@dataclass
class Contents:
    kept: list[Keep] = field(default_factory=list)
    latest: Keep | None = None  # the same object as the last of `kept`
    version: int = 1
    times_ms: list[int] = field(default_factory=list)


class RefusedError(Exception):
    pass


VALUES: list[Any] = [
    *(Decimal("-1.10"), UUID(int=7), date(2026, 1, 31), time(12, 30, tzinfo=UTC), timedelta(-1, 2, 3)),
    datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")),
    datetime(2026, 1, 31, tzinfo=timezone(timedelta(hours=-3), "west")),
    *(Color.RED, Mode.READ | Mode.WRITE, Point(1, 2), Refuse(Color.RED), (1, (2.0,)), {3}, frozenset({"a"})),
    *(bytearray(b"\x00"), {"$": 1, (1, 2): [None], UUID(int=1): 2**70}),
]
COMMANDS = [*map(Keep, VALUES), Refuse(Point(0, 0)), *(Keep(value, "again") for value in VALUES)]


class Archive(StateMachine[Keep | Refuse, None, Contents], errors=(RefusedError,), version=2):
    def __init__(self) -> None:
        self.contents = Contents()

    def apply(self, command: Keep | Refuse) -> Keep:
        if isinstance(command, Refuse):
            raise RefusedError(command.reason)
        self.contents.kept.append(command)
        self.contents.latest = command
        self.contents.times_ms.append(self.log_time_ms)
        return command

    def query(self, question: None) -> Contents:
        return self.contents

    def snapshot(self) -> Contents:
        return self.contents

    def restore(self, state: Contents) -> None:
        self.contents = state

    def upgrade(self, version: int) -> None:
        self.contents.version += 1


def settings_for(data_dir: Path) -> Settings:
    cluster = {"name": "released", "nodes": [{"id": 1, "host": "127.0.0.1", "raft_port": free_port()}]}
    storage = {"data_dir": str(data_dir), "segment_bytes": 2**16, "snapshot_every_entries": SNAPSHOT_EVERY}
    return load_settings({"cluster": cluster, "storage": storage}, {})


def record() -> None:
    """Write node-1/ with two snapshots and the whole log, its backup, and the log times of its commands."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        settings = settings_for(directory)
        with (
            RaftNode(1, settings=settings, machine=Archive()) as node,
            RaftClient(settings=settings, machine=Archive) as client,
        ):
            for number, command in enumerate(COMMANDS, 1):
                (node, client)[number % 2].propose(command).exception()
                if number % SNAPSHOT_EVERY == 0:
                    eventually(lambda number=number: node.status().snapshot_index >= number, "a snapshot")
            (directory / "times.json").write_bytes(msgspec.json.encode(node.query(None).result().times_ms))
        assert main(["backup", str(directory / BACKUP), "--from", str(directory / "node-1")]) == 0

        with tarfile.open(FOLDER / f"{VERSION}.tar.gz", "w:gz") as archive:
            for path in sorted(directory.iterdir()):
                archive.add(path, path.name)
