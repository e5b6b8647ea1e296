"""What a release has stored for a StateMachine with types and a version opens whole in this one."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from super_node.raft import RaftNode
from super_node.raft.backup.file import BackupFile, quiet
from super_node.raft.backup.restore import restore
from tests.released.own_machine.typed_recording import BACKUP, COMMANDS, FOLDER, Archive, Keep, settings_for

ARCHIVES = sorted(FOLDER.glob("*.tar.gz"))


def check_contents(directory: Path) -> None:
    machine = Archive()
    with RaftNode(1, settings=settings_for(directory), machine=machine) as node:
        contents = node.query(None, timeout=60).result()

    # repr shows the types, a Decimal's exponent, and a datetime's zone and fold.
    assert repr(contents.kept) == repr([command for command in COMMANDS if isinstance(command, Keep)])
    assert contents.times_ms == json.loads((directory / "times.json").read_text())
    assert contents.version == 2
    assert machine.contents.latest is machine.contents.kept[-1]


@pytest.mark.parametrize("snapshots_kept", [2, 1, 0])
@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name)
def test_every_value_is_unchanged(tmp_path: Path, archive: Path, snapshots_kept: int) -> None:
    shutil.unpack_archive(archive, tmp_path)
    snapshots = sorted(tmp_path.glob("node-1/*.snap"))
    assert len(snapshots) == 2
    for snapshot in snapshots[snapshots_kept:]:
        snapshot.unlink()
    check_contents(tmp_path)


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name)
def test_a_backup_restores(tmp_path: Path, archive: Path) -> None:
    shutil.unpack_archive(archive, tmp_path)
    shutil.rmtree(tmp_path / "node-1")
    restore(BackupFile(tmp_path / BACKUP), settings_for(tmp_path), quiet)
    check_contents(tmp_path)


def test_there_is_a_recording() -> None:
    assert ARCHIVES
