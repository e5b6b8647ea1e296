"""`restore` of a source beside which a newer backup lies."""

from __future__ import annotations

from contextlib import closing
from copy import deepcopy
from pathlib import Path

import pytest

from super_node.demo.mongodb import EmbeddedServer
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.errors import RestoreError
from super_node.restore.new_cluster import restore
from super_node.runtime.rules import NEWEST
from tests.cli.backup.backup_support import write_snapshot
from tests.cli.backup.test_roll_forward import Lost
from tests.cli.backup.test_survivor import survivor
from tests.support.ports import absent_mongodb

CLUSTER_ID = "ab" * 16


def back_up(lost: Lost, file: Path, cluster_id: str = CLUSTER_ID) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    store = SnapshotStore.open(file.parent, "old")
    return write_snapshot(store, lost.data.machine, cluster_id).rename(file)


def paid_after_backup(tmp_path: Path, uri: str) -> Lost:
    lost = Lost(tmp_path, uri)
    lost.data("~RULES", NEWEST)
    lost.file = back_up(lost, tmp_path / "nas/node-1/daily.backup")
    lost.data("REWARD", "PAYOUT", "paid", 0)
    return lost


@pytest.mark.slow
@pytest.mark.parametrize("place", ["nas/node-1", "nas/node-2", "backup.dir"])
def test_the_newer_backup_is_named(tmp_path: Path, place: str) -> None:
    lost = paid_after_backup(tmp_path, absent_mongodb())
    directory = lost.settings.backup_dir / "node-3" if place == "backup.dir" else tmp_path / place
    newer = back_up(lost, directory / "late.extra.backup")
    with pytest.raises(RestoreError, match=f"Restore the newer backup {newer}"):
        lost.restore()
    assert not lost.settings.storage.node_dir(1).exists()

    lost.file = newer
    assert lost.restore().index == lost.data.machine.applied_index


@pytest.mark.slow
@pytest.mark.parametrize("cluster_id", [CLUSTER_ID, "cd" * 16], ids=["same cluster", "other cluster"])
def test_a_newer_data_directory_is_named(tmp_path: Path, cluster_id: str) -> None:
    lost = paid_after_backup(tmp_path, absent_mongodb())
    aside = survivor(Path(lost.settings.storage.data_dir) / "node-3.old", None)
    with closing(NodeStorage.open(aside, "old", 3, prepare_ahead=False)) as storage:
        write_snapshot(storage.snapshots, lost.data.machine, cluster_id)
    NodeStorage.open(aside, "old", 3, prepare_ahead=False).close()

    if cluster_id == CLUSTER_ID:
        with pytest.raises(RestoreError, match=f"Restore the newer data directory {aside}"):
            lost.restore()
        lost.file = aside
    assert lost.restore().file == str(lost.file)


@pytest.mark.parametrize("option", ["overrule", "is_drill"])
def test_an_overrule_and_a_drill_take_the_older_backup(tmp_path: Path, option: str) -> None:
    lost = paid_after_backup(tmp_path, absent_mongodb())
    back_up(lost, lost.file.with_name("late.backup"))
    restored = restore(lost.file, lost.settings, lambda *_: None, lambda _: None, **{option: True})
    assert restored.index < lost.data.machine.applied_index


def test_only_an_intact_backup_of_the_same_cluster_with_changes_counts(tmp_path: Path) -> None:
    lost = Lost(tmp_path, absent_mongodb())
    lost.data("~RULES", NEWEST)
    lost.file = back_up(lost, tmp_path / "nas/daily.backup")
    lost.data("SET", "a", "b")
    back_up(lost, tmp_path / "nas/idle.backup")
    lost.data("REWARD", "PAYOUT", "paid", 0)
    back_up(lost, tmp_path / "nas/other.backup", "cd" * 16)
    damaged = back_up(lost, tmp_path / "nas/damaged.backup")
    damaged.write_bytes(damaged.read_bytes()[:-1])
    assert lost.restore().index == lost.data.machine.applied_index - 2


def test_a_newer_backup_does_not_count_if_mongodb_has_its_changes(
    tmp_path: Path, server: EmbeddedServer
) -> None:
    lost = paid_after_backup(tmp_path, server.uri)
    lost.project()
    lost.data("SET", "a", "b")
    back_up(lost, lost.file.with_name("late.backup"))
    assert [payout.payout for payout in lost.restore().later.payouts] == ["paid"]


@pytest.mark.slow
@pytest.mark.parametrize("has_paid", [True, False])
def test_the_backup_of_a_restored_cluster_counts_once_it_has_changes(tmp_path: Path, has_paid: bool) -> None:
    lost = Lost(tmp_path, absent_mongodb())
    lost.data("~RULES", NEWEST)
    lost.data("~LINEAGE", "secret")
    successor = deepcopy(lost.data)
    for _ in range(5):  # the old cluster's log stays the longer one
        lost.data("SET", "a", "b")
    lost.file = back_up(lost, tmp_path / "nas/node-1/old.backup")

    lost.data = successor
    ledger = successor.machine.ledger
    ledger.lineage = ledger.lineage.taken_over(successor.machine.at_ms + 1)
    if not has_paid:
        back_up(lost, tmp_path / "nas/node-2/restored.backup", "cd" * 16)
        assert lost.restore().index == successor.machine.applied_index + 5
        return

    successor("REWARD", "PAYOUT", "paid", 0)
    newer = back_up(lost, tmp_path / "nas/node-2/restored.backup", "cd" * 16)
    with pytest.raises(RestoreError, match=f"Restore the newer backup {newer}"):
        lost.restore()
    lost.file = newer
    assert lost.restore().index == successor.machine.applied_index
