"""`restore` from a stopped node's data directory."""

from __future__ import annotations

import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from super_node.demo.mongodb import EmbeddedServer
from super_node.machine.machine import Machine
from super_node.machine.prerelease_marks import NAME as PRERELEASE
from super_node.raft.application.batch import encode_batch
from super_node.raft.core.effects import HardState
from super_node.raft.core.messages import Entry, EntryKind
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.worker.startup import servers_of
from super_node.restore.errors import RestoreError
from super_node.settings import Settings
from tests.cli.backup.backup_support import POLICY, TERM, FilledMachine, write_snapshot
from tests.cli.backup.test_restore import opened, run, settings_of, tree
from tests.cli.backup.test_roll_forward import Lost
from tests.released.kept import HERE
from tests.support.clock import START_MS


def survivor(directory: Path, snapshot: Machine | None, *commands: str) -> Path:
    """Write a directory whose log has one entry for each command."""
    founding = servers_of(settings_of(directory).cluster.nodes)
    with closing(NodeStorage.open(directory, "old", 3, founding=founding, prepare_ahead=False)) as storage:
        storage.save_hard_state(HardState(TERM, None))
        if snapshot is not None:
            write_snapshot(storage.snapshots, snapshot)
    with closing(NodeStorage.open(directory, "old", 3, prepare_ahead=False)) as storage:
        for index, command in enumerate(commands, storage.log.last_index + 1):
            data = encode_batch(START_MS + index, [command.encode().split()])
            storage.log.append([Entry(index, TERM, EntryKind.COMMANDS, data)])
    return directory


def state(settings: Settings) -> Machine:
    storage, machine = opened(settings, 1)
    storage.close()
    return machine


def damage(directory: Path, value: bytes) -> Path:
    (file,) = (each for each in directory.iterdir() if value in each.read_bytes())
    file.write_bytes(file.read_bytes().replace(value, bytes(len(value))))
    return file


@pytest.mark.slow
@pytest.mark.parametrize("is_torn", [False, True])
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_the_log_is_applied_and_the_source_is_unchanged(
    tmp_path: Path, has_snapshot: bool, is_torn: bool
) -> None:
    snapshot = FilledMachine().machine if has_snapshot else None
    source = survivor(tmp_path / "old", snapshot, "SET a earlier", "SET a latest")
    if is_torn:
        damage(source, b"latest")
    before, settings = tree(source), settings_of(tmp_path, "renamed")
    restored = run(source, settings)
    assert state(settings).kv.values[b"a"] == (b"earlier" if is_torn else b"latest")
    assert (restored.keys, restored.log.torn_tail) == (43 if has_snapshot else 1, is_torn)
    assert tree(source) == before


def test_an_unusable_source_is_refused(tmp_path: Path) -> None:
    def refusal(source: Path) -> str:
        with pytest.raises(RestoreError) as refused:
            run(source, settings_of(tmp_path))
        assert not (tmp_path / "data/node-1").exists()
        return str(refused.value)

    own = survivor(tmp_path / "data/node-3", None, "SET a earlier", "SET a latest")
    assert f"mv {own} {own}.old" in refusal(own)
    source = own.rename(f"{own}.old")
    assert source.name in refusal(source.parent)
    with closing(NodeStorage.open(source, "old", 3, prepare_ahead=False)):
        assert "running" in refusal(source)
    assert f"{damage(source, b'earlier')}: damaged" in refusal(source)
    assert "no log" in refusal(survivor(tmp_path / "empty", None))
    assert "release" in refusal(survivor(tmp_path / "newer", None, "~RULES 999"))


@pytest.mark.parametrize("sequel", ["same", "other claim", "other term"])
def test_a_tail_that_another_leader_replaced_is_left_out(
    tmp_path: Path, server: EmbeddedServer, sequel: str
) -> None:
    lost = Lost(tmp_path, server.uri)
    machine = lost.data.machine
    tail = "SET a b", "REWARD CLAIM good 1 tail"
    lost.file = survivor(tmp_path / "old", machine, *tail)
    if sequel == "same":
        for command in tail:
            lost.data(*command.split())
    elif sequel == "other claim":
        lost.data("REWARD", "CLAIM", "good", 3, "real")
    else:
        interval = [[b"~OPEN", b"3", b"0", b"2", POLICY.encode()], [b"~CLOSE", b"3", b"2", b"1"]]
        machine.apply_commands(machine.applied_index + 1, TERM + 1, machine.at_ms, interval)
    lost.project()
    lost.restore()
    restored = state(lost.settings)
    assert restored.ledger.known("good").claimed == machine.ledger.known("good").claimed
    assert (b"a" in restored.kv.values) == (sequel == "same")


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", sorted(each.name for each in HERE.glob("*.tar.gz") if PRERELEASE not in each.name)
)
def test_the_directory_of_every_release_is_restored(tmp_path: Path, name: str) -> None:
    with tarfile.open(HERE / name) as archive:
        archive.extractall(tmp_path / "old")
    restored = run(min(tmp_path.rglob("identity.json")).parent, settings_of(tmp_path, ids=(1,)))
    assert restored.followers and restored.index > restored.log.snapshot_index
