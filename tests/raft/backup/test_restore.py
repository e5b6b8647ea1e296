"""A survivor's directory becomes a backup, and the backup becomes a new cluster of real nodes."""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path

import pytest

from super_node.raft import StorageError
from super_node.raft.backup.errors import BackupError, RestoreError
from super_node.raft.backup.file import BackupFile, quiet, write_backup
from super_node.raft.backup.restore import restore
from super_node.raft.backup.sources import contents_of_directory
from super_node.raft.storage.disk import Disk
from tests.raft.adapter.support import PATIENT_S, Nodes, read, write
from tests.raft.backup.support import contents_with
from tests.support.waiting import eventually

QUICK = {"election_timeout_ms": [150, 300], "heartbeat_interval_ms": 30, "ping_interval_ms": 100}


def back_up(directory: Path, path: Path) -> BackupFile:
    with contents_of_directory(directory, quiet) as contents:
        return write_backup(path, contents, quiet, replace=False)


def files_in(directory: Path) -> dict[str, tuple[int, bytes]]:
    return {path.name: (path.stat().st_mtime_ns, path.read_bytes()) for path in directory.iterdir()}


def lose_the_cluster(nodes: Nodes, *, has_snapshot: bool) -> BackupFile:
    """Write notes, change the members, and stop. Return a backup of node 1. The old data is below `old`."""
    nodes.sections = {"raft": QUICK, "storage": {"snapshot_every_entries": 1 if has_snapshot else 10**6}}
    nodes.start_all()
    write(nodes[1], "first")
    if has_snapshot:
        eventually(lambda: nodes[1].status().snapshot_index, "a snapshot")
        nodes.stop(1, 2, 3)
        nodes.sections["storage"] = {}
        nodes.start_all()

    eventually(lambda: nodes[1].add_member(4, "127.0.0.1", nodes.ports[4]).exception() is None)
    write(nodes[1], "last")
    read(nodes[1])
    nodes.stop(1, 2, 3)

    old = nodes.directory / "old"
    old.mkdir()
    for node_id in (1, 2, 3):
        (nodes.directory / f"node-{node_id}").rename(old / f"node-{node_id}")
    return back_up(old / "node-1", nodes.directory / "jobs.backup")


def change(nodes: Nodes, method: str, *arguments: object) -> None:
    eventually(lambda: getattr(nodes[1], method)(*arguments).exception() is None, method)


@pytest.mark.slow
@pytest.mark.parametrize("has_snapshot", [True, False])
def test_a_restored_cluster_works_restarts_and_replaces_a_node(nodes: Nodes, has_snapshot: bool) -> None:
    backup = lose_the_cluster(nodes, has_snapshot=has_snapshot)
    assert bool(backup.manifest.snapshot_index) == has_snapshot
    configuration = restore(backup, nodes.settings(), quiet)
    assert configuration.cluster_id != backup.manifest.cluster_id

    nodes.start(1)
    nodes.start(2)  # a majority suffices
    assert read(nodes[2]) == ["first", "last"]
    assert write(nodes[2], "new") == 3
    nodes.stop(1, 2)

    nodes.start_all()
    assert read(nodes[3]) == ["first", "last", "new"]
    status = nodes[3].status()
    assert (status.cluster_id, status.voters, status.learners) == (configuration.cluster_id, (1, 2, 3), ())

    nodes.stop(3)
    shutil.rmtree(nodes.directory / "node-3")
    change(nodes, "remove_member", 3)
    change(nodes, "add_member", 3, "127.0.0.1", nodes.ports[3])
    nodes.start(3)
    eventually(lambda: 3 in nodes[1].status().voters, "the promotion")
    assert read(nodes[3]) == ["first", "last", "new"]


@pytest.mark.slow
@pytest.mark.parametrize("has_snapshot", [True, False])
@pytest.mark.parametrize("stranger", ["old", "restored earlier"])
def test_a_node_of_another_cluster_cannot_join(
    nodes: Nodes, has_snapshot: bool, stranger: str, caplog: pytest.LogCaptureFixture
) -> None:
    backup = lose_the_cluster(nodes, has_snapshot=has_snapshot)
    if stranger == "restored earlier":
        nodes.sections["storage"] = {"data_dir": str(nodes.directory / stranger)}
        restore(backup, nodes.settings(), quiet)

    # The strangers get a higher term and a longer log.
    nodes.sections["storage"] = {"data_dir": str(nodes.directory / stranger)}
    nodes.start(1)
    nodes.start(3)
    write(nodes[3], "given up")
    nodes.stop(1)

    nodes.sections["storage"] = {}
    restore(backup, nodes.settings(), quiet)
    caplog.clear()
    nodes.start(1)
    assert nodes[3].wait(PATIENT_S) and "replaced by a restored one" in caplog.text
    assert nodes[1].status().term == backup.term

    nodes.start(2)
    assert write(nodes[1], "new") == 3
    assert read(nodes[2]) == ["first", "last", "new"]
    nodes.stop(3)
    nodes.sections["storage"] = {"data_dir": str(nodes.directory / stranger)}
    with pytest.raises(StorageError, match="replaced by a restored one"):
        nodes.start(3)


@pytest.mark.slow
def test_an_old_node_that_returns_alone_stops_before_any_election(nodes: Nodes) -> None:
    restore(lose_the_cluster(nodes, has_snapshot=False), nodes.settings(), quiet)
    nodes.start(1)
    nodes.sections["storage"] = {"data_dir": str(nodes.directory / "old")}
    assert nodes.start(2).wait(PATIENT_S)


@pytest.mark.slow
def test_a_rehearsal_cannot_stop_the_cluster_that_adds_its_address(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    write(nodes.start_alone(), "first")
    nodes.stop(1)
    backup = back_up(nodes.directory / "node-1", nodes.directory / "jobs.backup")
    nodes.size = 2
    own_port = nodes.ports[1]
    nodes.ports[1] = nodes.ports[3]
    nodes.sections["storage"] = {"data_dir": str(nodes.directory / "rehearsal")}
    restore(backup, nodes.settings(), quiet)
    nodes.start(2)

    nodes.ports[1] = own_port
    nodes.sections["storage"] = {}
    nodes.start(1)
    change(nodes, "add_member", 2, "127.0.0.1", nodes.ports[2])
    eventually(lambda: "node 2 belongs to a cluster that was restored" in caplog.text)
    assert write(nodes[1], "second") == 2


def test_a_survivor_is_read_without_a_change(nodes: Nodes, tmp_path: Path) -> None:
    write(nodes.start_alone(), "note")
    directory = tmp_path / "node-1"
    with pytest.raises(BackupError, match="is running"):
        back_up(directory, tmp_path / "jobs.backup")
    nodes.stop(1)

    # A start would remove the first file, and refuse to run because of the second.
    (directory / "snapshot-0000000000000009.taking.tmp").write_bytes(b"unfinished")
    (directory / "diverged.txt").write_text("no majority agrees")
    before = files_in(directory)
    backup = back_up(directory, tmp_path / "jobs.backup")
    assert files_in(directory) == before
    assert backup.manifest.diverged

    nodes.sections["storage"] = {"data_dir": str(tmp_path / "new")}
    restore(backup, nodes.settings(), quiet)
    assert read(nodes.start(1)) == ["note"]


def test_an_unusable_directory_is_named(nodes: Nodes, tmp_path: Path) -> None:
    write(nodes.start_alone(), "note")
    nodes.stop(1)
    path = tmp_path / "jobs.backup"
    with pytest.raises(BackupError, match=r"choose .*node-1"):
        back_up(tmp_path, path)
    with pytest.raises(BackupError, match="No such file"):
        back_up(tmp_path / "node-2", path)

    (segment,) = (tmp_path / "node-1").glob("log-*.seg")
    segment.write_bytes(segment.read_bytes().replace(b"note", b"nope"))
    with pytest.raises(BackupError, match="another node"):
        back_up(tmp_path / "node-1", path)
    assert not path.exists()


@pytest.mark.parametrize("obstacle", ["data", "damage", "full disk"])
def test_a_failed_restore_leaves_nothing(
    nodes: Nodes, tmp_path: Path, obstacle: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    backup = write_backup(tmp_path / "jobs.backup", contents_with(), quiet, replace=False)

    def write_until_the_last_log(descriptor: int, data: bytes, offset: int) -> int:
        if b"first" in data and "node-3" in str(Path(f"/proc/self/fd/{descriptor}").readlink()):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return os.pwrite(descriptor, data, offset)

    if obstacle == "data":
        (tmp_path / "node-3").mkdir()
        (tmp_path / "node-3/identity.json").touch()
    elif obstacle == "damage":
        backup.path.write_bytes(backup.path.read_bytes()[:-1])
    else:
        monkeypatch.setattr(Disk, "pwrite", staticmethod(write_until_the_last_log))

    before = sorted(tmp_path.rglob("*"))
    with pytest.raises((BackupError, RestoreError)):
        restore(backup, nodes.settings(), quiet)
    assert sorted(tmp_path.rglob("*")) == before
