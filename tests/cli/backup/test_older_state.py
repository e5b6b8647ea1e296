"""`restore` of a cluster that has returned to an older state, and has logged other entries since."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from super_node.cli.backup.report import what_may_be_missing
from super_node.demo.mongodb import EmbeddedServer
from super_node.machine.machine import Machine
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.errors import RestoreError
from super_node.restore.new_cluster import restore
from super_node.restore.survivor import load_directory
from super_node.runtime.rules import NEWEST
from tests.cli.backup.backup_support import POLICY, write_snapshot
from tests.cli.backup.test_roll_forward import Lost
from tests.cli.backup.test_survivor import state, survivor
from tests.support.ports import absent_mongodb

INTERVAL = (f"~OPEN 3 0 1 {POLICY.replace(' ', '')}", "~CLOSE 3 1 0")
FOUND = "~STORED " + json.dumps(
    {"applied_index": 10**6, "projected_index": 0, "written_at": 1}, separators=(",", ":")
)


def returned(tmp_path: Path, server: EmbeddedServer, *commands: str) -> Lost:
    """The cluster has made the payout `paid`, has returned to the state before, and has run the commands."""
    lost = Lost(tmp_path, server.uri)
    lost.data("~RULES", NEWEST)
    lost.data("REWARD", "ADJUST", "good", 5, "bonus", "1")
    projected_index = lost.data.machine.applied_index
    image = Machine.load("old", lost.data.machine.dump())
    image.ledger.outbox.trim(projected_index)
    lost.file = survivor(tmp_path / "old", image, *commands)

    lost.data("REWARD", "PAYOUT", "paid", 0)
    for command in INTERVAL:
        lost.data(*command.split())
    lost.project()
    return lost


def take_snapshot(directory: Path) -> Path:
    """As a backup does on the node that it asks."""
    loaded, _ = load_directory(directory, lambda _what, _total: None, lambda _more: None)
    with closing(NodeStorage.open(directory, "old", 3, prepare_ahead=False)) as storage:
        return write_snapshot(storage.snapshots, loaded.machine)


@pytest.mark.parametrize("has_later_snapshot", [False, True])
@pytest.mark.parametrize(
    "commands", [INTERVAL, (*INTERVAL, FOUND), (FOUND,)], ids=["unaware", "late", "at once"]
)
def test_the_data_directory_gets_the_payout_back(
    tmp_path: Path, server: EmbeddedServer, commands: tuple[str, ...], has_later_snapshot: bool
) -> None:
    lost = returned(tmp_path, server, *commands, *["SET a b"] * 5)
    if has_later_snapshot:
        take_snapshot(lost.file)

    assert [payout.payout for payout in lost.restore().later.payouts] == ["paid"]
    ledger = state(lost.settings).ledger
    assert ledger.known("good").claimed == lost.data.machine.ledger.known("good").claimed
    assert ledger.lineage.successor is None


def test_a_payout_that_only_the_left_out_entries_have_is_named(
    tmp_path: Path, server: EmbeddedServer
) -> None:
    restored = returned(tmp_path, server, *INTERVAL, "REWARD PAYOUT again 0").restore()
    assert restored.left_out.not_deducted == ("again",)
    assert "again" in what_may_be_missing(restored)[0]


@pytest.mark.parametrize("commands", [INTERVAL, (FOUND,)], ids=["unaware", "aware"])
@pytest.mark.parametrize("source", ["backup", "compacted log"])
def test_a_state_from_after_the_return_is_refused(
    tmp_path: Path, server: EmbeddedServer, commands: tuple[str, ...], source: str
) -> None:
    lost = returned(tmp_path, server, *commands, *["SET a b"] * 5)
    snapshot = take_snapshot(lost.file)
    if source == "backup":
        lost.file = snapshot
    else:
        SnapshotStore.open(lost.file, "old").prune(keep=1)

    with pytest.raises(RestoreError, match="backup from before that return"):
        lost.restore()


def test_without_mongodb_only_an_overrule_restores_the_older_books(
    tmp_path: Path, server: EmbeddedServer
) -> None:
    lost = returned(tmp_path, server, FOUND)
    database = msgspec.structs.replace(lost.settings.database, uri=absent_mongodb())
    lost.settings = msgspec.structs.replace(lost.settings, database=database)
    with pytest.raises(RestoreError, match="Restore again with that database"):
        lost.restore()

    restored = restore(
        lost.file, lost.settings, lambda _what, _total: None, lambda _more: None, (), overrule=True
    )
    assert restored.settings.was_superseded


def test_the_list_of_a_left_out_payout_is_refused(tmp_path: Path, server: EmbeddedServer) -> None:
    lost = returned(tmp_path, server, *INTERVAL, "REWARD PAYOUT again 0")
    (tmp_path / "again.csv").write_text("follower,points\ngood,8\n")
    with pytest.raises(RestoreError, match="restore without it"):
        lost.restore(f"again={tmp_path / 'again.csv'}")
