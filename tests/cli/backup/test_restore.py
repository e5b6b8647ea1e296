"""restore: the whole state comes back as a new cluster, damage is refused, and nothing half done is left."""

from __future__ import annotations

import dataclasses
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

import super_node
from super_node.ledger.invariants import check_ledger
from super_node.ledger.lineage import Lineage
from super_node.machine.machine import Machine
from super_node.raft.core.configuration import decode_configuration
from super_node.raft.core.effects import HardState
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.storage.snapshot_format import SnapshotEncoder, SnapshotHeader
from super_node.raft.storage.snapshots import SnapshotFile, SnapshotStore
from super_node.restore import directories
from super_node.restore.errors import RestoreError
from super_node.restore.new_cluster import restore
from super_node.restore.restored import Restored
from super_node.runtime.rules import NEWEST
from super_node.settings import Settings, settings_from
from tests.cli.backup.backup_support import TERM, FilledMachine, write_snapshot
from tests.support.cluster import ROOT
from tests.support.ports import absent_mongodb
from tests.support.waiting import eventually


@pytest.fixture
def data() -> FilledMachine:
    data = FilledMachine("old")
    data("~RULES", NEWEST)
    return data


@pytest.fixture
def file(tmp_path: Path, data: FilledMachine) -> Path:
    """A backup under a name of its own."""
    (tmp_path / "node").mkdir()
    made = write_snapshot(SnapshotStore.open(tmp_path / "node", "old"), data.machine)
    return made.rename(tmp_path / "today.backup")


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    return settings_of(tmp_path)


def settings_of(tmp_path: Path, name: str = "old", ids: tuple[int, ...] = (1, 2, 3)) -> Settings:
    nodes = [
        {"id": n, "host": "127.0.0.1", "raft_port": 7000 + n, "client_port": 7100 + n, "http_port": 7200 + n}
        for n in ids
    ]
    return settings_from(
        {
            "cluster": {"name": name, "nodes": nodes},
            "storage": {"data_dir": str(tmp_path / "data")},
            "database": {"uri": absent_mongodb()},
        }
    )


def run(file: Path, settings: Settings) -> Restored:
    return restore(file, settings, lambda _what, _total: None, lambda more: None)


def tree(directory: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(directory)): path.read_bytes() if path.is_file() else b"/"
        for path in directory.rglob("*")
    }


def opened(settings: Settings, node_id: int) -> tuple[NodeStorage, Machine]:
    storage = NodeStorage.open(
        settings.storage.node_dir(node_id), settings.cluster.name, node_id, prepare_ahead=False
    )
    info = storage.snapshots.latest()
    assert info is not None
    return storage, Machine.load(settings.cluster.name, storage.snapshots.open_chunks(info))


def test_every_node_has_the_whole_state(file: Path, settings: Settings, data: FilledMachine) -> None:
    restored = run(file, settings)
    assert (restored.keys, restored.followers) == (42, 3)
    for node in restored.nodes:
        storage, machine = opened(settings, node.id)
        try:
            assert machine.digest() == data.machine.digest()
            check_ledger(machine.ledger)
            assert storage.hard_state == HardState(TERM, None)
            assert (storage.log.first_index, storage.log.last_index) == (restored.index + 1, restored.index)
            assert storage.log.term(restored.index) == TERM
        finally:
            storage.close()
    assert sorted(os.listdir(settings.storage.data_dir)) == ["node-1", "node-2", "node-3"]  # noqa: PTH208


def test_the_cluster_is_a_new_one(file: Path, settings: Settings) -> None:
    """The old members' cluster id and identities are unknown to it, and its own are known from the start."""
    restored = run(file, settings)
    again = run(file, msgspec.structs.replace(settings, storage=settings_of(file.parent / "b").storage))
    names = [restored.cluster_id, *(node.identity for node in restored.nodes)]
    others = [again.cluster_id, *(node.identity for node in again.nodes)]
    assert len({*names, *others}) == 8
    assert all(len(bytes.fromhex(name)) == 16 for name in names)
    for node in restored.nodes:
        storage, _ = opened(settings, node.id)
        storage.close()
        info = storage.snapshots.latest()
        assert info is not None
        configuration = decode_configuration(info.configuration)
        assert (configuration.voters, configuration.learners) == ((1, 2, 3), ())
        assert configuration.cluster_id == restored.cluster_id
        assert [configuration.identity_of(n) for n in (1, 2, 3)] == [each.identity for each in restored.nodes]
        server = configuration.server(2)
        assert server is not None
        assert (server.host, server.raft_port, server.client_port, server.http_port) == (
            "127.0.0.1",
            7002,
            7102,
            7202,
        )
        written = json.loads((Path(node.directory) / "identity.json").read_text())
        assert (written["cluster"], written["node_id"]) == ("old", node.id)
        assert (written["identity"], written["cluster_id"]) == (node.identity, restored.cluster_id)
        assert [each["id"] for each in written["founding"]] == [1, 2, 3]
        assert set(written["founding"][0]) == {"id", "host", "raft_port", "client_port", "http_port"}


def test_other_nodes_and_another_name(file: Path, tmp_path: Path, data: FilledMachine) -> None:
    """The cluster is config.yaml's, however many nodes it has and whatever it is called."""
    settings = settings_of(tmp_path, "new", (7, 4))
    restored = run(file, settings)
    assert (restored.cluster, restored.backup_of) == ("new", "old")
    assert [node.id for node in restored.nodes] == [4, 7]
    storage, machine = opened(settings, 7)
    storage.close()
    assert machine.cluster_name == "new"
    data.machine.cluster_name = "new"
    assert machine.digest() == data.machine.digest()


def test_a_node_with_anything_in_its_directory_is_never_touched(file: Path, settings: Settings) -> None:
    data_dir = Path(settings.storage.data_dir)
    (data_dir / "node-1").mkdir(parents=True)
    (data_dir / "node-3").mkdir()
    (data_dir / "node-3" / "lock").touch()
    before = tree(data_dir)
    with pytest.raises(RestoreError, match=r"node-3: is not empty"):
        run(file, settings)
    assert tree(data_dir) == before
    (data_dir / "node-3" / "lock").unlink()
    run(file, settings)  # empty directories will do


@pytest.mark.parametrize(
    "damage", [lambda whole: whole[:-1], lambda whole: whole + b"x", lambda whole: b"x" + whole[1:]]
)
def test_a_damaged_file_is_refused(file: Path, settings: Settings, damage: Callable[[bytes], bytes]) -> None:
    """tests/raft/storage/test_snapshots.py damages every byte."""
    file.write_bytes(damage(file.read_bytes()))
    with pytest.raises(RestoreError, match=r"today\.backup: damaged at byte"):
        run(file, settings)
    assert not Path(settings.storage.data_dir).exists(), "not even looked at"


def encoded(machine: Machine, **changes: Any) -> bytes:
    """A file whose checksums are all right, with another header."""
    header = SnapshotHeader(machine.applied_index, machine.applied_term, "old", b"any")
    encoder = SnapshotEncoder(dataclasses.replace(header, **changes))
    return b"".join([encoder.header(), *map(encoder.chunk, machine.dump()), encoder.footer()])


@pytest.mark.parametrize("changes", [{"index": 5}, {"term": TERM + 1}, {"cluster": "other"}])
def test_a_header_that_does_not_fit_the_content_is_refused(
    file: Path, settings: Settings, data: FilledMachine, changes: dict[str, Any]
) -> None:
    file.write_bytes(encoded(data.machine))
    SnapshotFile(Disk(), file).verify()
    file.write_bytes(encoded(data.machine, **changes))
    SnapshotFile(Disk(), file).verify()
    with pytest.raises(RestoreError, match=r"today\.backup"):
        run(file, settings)


def test_a_ledger_that_contradicts_itself_is_refused(
    file: Path, settings: Settings, data: FilledMachine
) -> None:
    """Rule 8: balance = earned − penalties − claimed."""
    data.machine.ledger.followers.by_id["good"].balance += 1
    file.write_bytes(encoded(data.machine))
    with pytest.raises(RestoreError, match="balance of good"):
        run(file, settings)


def test_something_else_is_no_backup(file: Path, settings: Settings) -> None:
    file.write_text("hello " * 100)
    with pytest.raises(RestoreError, match="not a snapshot"):
        run(file, settings)
    with pytest.raises(RestoreError, match=r"nothing: cannot read it: No such file"):
        run(file.with_name("nothing"), settings)


def left_in(settings: Settings) -> list[str]:
    data_dir = Path(settings.storage.data_dir)
    return sorted(path.name for path in data_dir.iterdir()) if data_dir.exists() else []


@pytest.mark.parametrize("error", [OSError(28, "No space left on device"), KeyboardInterrupt()])
@pytest.mark.parametrize("step", range(1, 4))
def test_a_failure_at_any_rename_leaves_nothing(
    file: Path, settings: Settings, monkeypatch: pytest.MonkeyPatch, step: int, error: BaseException
) -> None:
    targets = [settings.storage.node_dir(member.id) for member in settings.cluster.nodes]
    real = os.rename

    def rename(old: Path, new: Path) -> None:
        if new == targets[step - 1]:
            raise error
        real(old, new)

    monkeypatch.setattr(directories.os, "rename", rename)
    with pytest.raises((RestoreError, KeyboardInterrupt)):
        run(file, settings)
    assert left_in(settings) == []


def test_a_node_that_was_started_meanwhile_is_not_replaced(
    file: Path, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    checked = directories.check_built

    def check_built(*arguments: Any) -> None:
        checked(*arguments)
        directory = settings.storage.node_dir(2)
        directory.mkdir()
        (directory / "identity.json").write_text("mine")

    monkeypatch.setattr(directories, "check_built", check_built)
    with pytest.raises(RestoreError, match="node-2: cannot be created"):
        run(file, settings)
    assert tree(Path(settings.storage.data_dir)) == {"node-2": b"/", "node-2/identity.json": b"mine"}


def test_a_disk_that_is_full_is_told_and_leaves_nothing(
    file: Path, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    def pwrite(_: Disk, fd: int, data: bytes, offset: int) -> int:
        if "snapshot-" in os.readlink(f"/proc/self/fd/{fd}"):  # noqa: PTH115
            raise OSError(28, "No space left on device")
        return os.pwrite(fd, data, offset)

    monkeypatch.setattr(Disk, "pwrite", pwrite)
    with pytest.raises(RestoreError, match="the disk is full; nothing was restored"):
        run(file, settings)
    assert left_in(settings) == []


def test_what_does_not_read_back_is_not_restored(
    file: Path, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    build = directories.build

    def build_and_damage(built: dict[int, Path], *others: Any) -> None:
        build(built, *others)
        (path,) = built[3].glob("snapshot-*.snap")
        content = bytearray(path.read_bytes())
        content[len(content) // 2] ^= 1
        path.write_bytes(content)

    monkeypatch.setattr(directories, "build", build_and_damage)
    with pytest.raises(RestoreError, match="fails verification"):
        run(file, settings)
    assert left_in(settings) == []


def test_everything_is_durable_before_it_has_its_name(
    file: Path, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A power loss after the rename must find whole files behind the names."""
    dirty: set[str] = set()
    events: list[str] = []

    class Watching(Disk):
        def pwrite(self, fd: int, data: bytes, offset: int) -> int:
            dirty.add(os.readlink(f"/proc/self/fd/{fd}"))  # noqa: PTH115
            return os.pwrite(fd, data, offset)

        def fsync(self, fd: int) -> None:
            os.fsync(fd)
            dirty.discard(os.readlink(f"/proc/self/fd/{fd}"))  # noqa: PTH115

        def rename(self, old: Path, new: Path) -> None:
            assert str(old) not in dirty
            super().rename(old, new)
            dirty.add(str(new.parent))

        def fsync_dir(self, directory: Path) -> None:
            super().fsync_dir(directory)
            dirty.discard(str(directory))
            events.append(f"fsync {directory.name}")

    real = os.rename

    def rename(old: Path, new: Path) -> None:
        if Path(new).name.startswith("node-"):
            # What is reserved for the next vote says nothing yet.
            assert {path for path in dirty if not path.endswith("/hard-state.tmp")} == set()
            events.append(f"rename {Path(new).name}")
        real(old, new)

    monkeypatch.setattr(directories, "Disk", Watching)
    monkeypatch.setattr("super_node.restore.new_cluster.Disk", Watching)
    monkeypatch.setattr(directories.os, "rename", rename)
    run(file, settings)
    assert events[-4:] == ["rename node-1", "rename node-2", "rename node-3", "fsync data"]


def config_of(tmp_path: Path, settings: Settings) -> Path:
    config = tmp_path / "config.yaml"
    config.write_bytes(msgspec.json.encode(settings))  # JSON is YAML
    return config


def test_it_says_that_addresses_are_the_backups(
    tmp_path: Path, data: FilledMachine, settings: Settings, capsys: pytest.CaptureFixture[str]
) -> None:
    ledger = data.machine.ledger
    ledger.notices.addresses = {ledger.followers.in_order[0].id: ("former@example.org", False)}
    (tmp_path / "node").mkdir()
    file = write_snapshot(SnapshotStore.open(tmp_path / "node", "old"), data.machine)
    config = config_of(tmp_path, settings)
    assert super_node.main(["restore", str(file), "--backup-only", "--config", str(config)]) == 0
    shown = " ".join(capsys.readouterr().out.split())
    assert "The addresses of 1 follower are as in the backup" in shown and "former@" not in shown


def test_the_command(
    file: Path, settings: Settings, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config = config_of(tmp_path, settings_of(tmp_path, "new"))
    (tmp_path / "data" / ".restore-1234").mkdir(parents=True)
    assert super_node.main(["restore", str(file), "--config", str(config)]) == 0
    shown = capsys.readouterr().out
    for words in ("renamed from old", "node 2: ", "database.name", "An earlier restore"):
        assert words in shown
    assert f"super_node.py --id 3 --config {config}" in " ".join(shown.split())
    assert super_node.main(["restore", str(file), "--config", str(config)]) == 1
    captured = capsys.readouterr()
    assert captured.out == ""
    assert "node-1: is not empty" in captured.err
    config = config_of(tmp_path, settings_of(tmp_path / "else", "new"))
    assert super_node.main(["restore", str(file), "--config", str(config), "--json"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert (told["cluster"], told["backup_of"], len(told["nodes"])) == ("new", "old", 3)


@pytest.mark.process
def test_killed_it_leaves_no_node_and_terminated_nothing(
    settings: Settings, tmp_path: Path, data: FilledMachine
) -> None:
    for number in range(30):
        data("SET", f"large {number}", os.urandom(500_000).hex())
    file = write_snapshot(SnapshotStore.open(tmp_path, "old"), data.machine)
    config = config_of(tmp_path, settings)
    data_dir = Path(settings.storage.data_dir)
    command = [sys.executable, str(ROOT / "super_node.py"), "restore", str(file), "--config", str(config)]
    for number, code in ((signal.SIGTERM, 130), (signal.SIGKILL, -9)):
        process = subprocess.Popen(command, stderr=subprocess.PIPE)
        try:
            eventually(lambda: list(data_dir.glob(".restore-*/node-*/*.tmp")), "it writes", 30)
            process.send_signal(number)
            assert process.wait(20) == code
        finally:
            process.kill()
            process.communicate()
        left = left_in(settings)
        assert not [name for name in left if name.startswith("node-")]
        assert bool(left) is (number is signal.SIGKILL)


def test_the_new_cluster_is_the_successor_and_resolves_no_alert_of_the_old_one(
    tmp_path: Path, data: FilledMachine, settings: Settings
) -> None:
    data("~LINEAGE", "secret")
    data("~SUPERSEDED", json.dumps({"cluster_id": "other", "restored_at": 2**45, "place": "web.url"}))
    data.machine.ledger.notices.marks = {"troubles ops": '["Node 1 is away"]', "place": "3"}
    (tmp_path / "node").mkdir()
    file = write_snapshot(SnapshotStore.open(tmp_path / "node", "old"), data.machine)
    with pytest.raises(RestoreError, match="superseded"):
        run(file, settings)
    restored = restore(file, settings, lambda _what, _total: None, lambda _more: None, overrule=True)
    assert restored.settings.was_superseded
    storage, machine = opened(settings, 1)
    storage.close()
    assert machine.ledger.lineage == Lineage("secret", restored_at=2**45 + 1)
    assert machine.ledger.notices.marks == {"place": "3"}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_root_gives_the_directories_to_the_owner_of_the_data_directory(
    tmp_path: Path, file: Path, settings: Settings
) -> None:
    data_dir = Path(settings.storage.data_dir)
    data_dir.mkdir()
    os.chown(data_dir, 4711, 4712)
    config = tmp_path / "config.yaml"
    config.write_text(json.dumps({"storage": {"data_dir": str(data_dir)}, "database": {"enabled": False}}))

    assert super_node.main(["restore", str(file), "--config", str(config), "--backup-only"]) == 0
    assert {(path.stat().st_uid, path.stat().st_gid) for path in data_dir.rglob("*")} == {(4711, 4712)}
