"""Automatic backups of a real node. The tests take the steps of its backup thread, with their own clock."""

from __future__ import annotations

import shutil
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from super_node.ledger.lineage import IN_BACKUPS, IN_MONGODB, Lineage, Successor
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.state import Ledger
from super_node.node import assembly_of
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.snapshots import RawReader, SnapshotStore
from super_node.restore.verification import load_file
from super_node.server.backups import DAY_S, EXTRAS, AutomaticBackups, has_changed
from super_node.server.retention import new_name
from super_node.settings import BackupSettings, Settings
from super_node.status import LOW_DISK_BYTES, why_not_ready
from tests.cli.backup.backup_support import write_snapshot
from tests.support.loop import loop_of
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually


class World:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.now_s = 20_000.0 * DAY_S
        self.keep = 2
        self.backup_dir: str | None = None
        self.start()

    def start(self) -> None:
        nodes = Nodes(self.directory, 1, raft={"election_timeout_ms": [300, 600]})
        loop_of(nodes.by_id[1]).rng.seed(self.now_s)  # it draws the cluster's id
        with mock.patch.multiple(AutomaticBackups, run=mock.DEFAULT, wait_for_first_look=mock.DEFAULT):
            nodes.start()  # without a backup thread of its own
            self.node = nodes.leader()
        eventually(lambda: self.node.status().cluster_id, "the cluster's id", 10)
        eventually(lambda: why_not_ready(self.node.status()) is None, "the first entries", 10)
        self.forget()

    def forget(self) -> None:
        application = assembly_of(self.node).application
        self.backups = AutomaticBackups(
            application.raft,
            application.machine,
            self.settings,
            application.published_status,
            lambda: self.now_s,
        )

    def settings(self) -> Settings:
        return replace(self.node.settings, backup=BackupSettings(keep=self.keep, dir=self.backup_dir))

    def step(self, after_s: float = 60) -> str:
        """Return a letter for each file, oldest first: Daily or extra."""
        self.now_s += after_s
        self.backups.step()
        return "".join("e" if "extra" in each.name else "D" for each in self.files())

    def files(self) -> list[Path]:
        return sorted(self.backups.directory.glob("*"))

    def change_account(self) -> str:
        account = f"a{self.now_s:.0f}@example.org"
        through(self.node, ("OWNER", "SET", "ann", "ACCOUNT", account))
        return account

    def codes(self) -> list[str]:
        return [each.code for each in self.backups.problems()]


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    made = World(tmp_path)
    yield made
    made.node.stop()


@pytest.mark.process
def test_without_keep_there_is_no_backup_and_no_problem(world: World) -> None:
    world.keep = 0
    assert world.step() == world.step(9 * DAY_S) == "" and not world.codes()
    world.keep = 1
    assert world.step() == "D" and not world.codes()


@pytest.mark.process
def test_extra_backups_are_bounded_and_expire_with_their_day(world: World) -> None:
    assert [world.step(), world.step(), world.step(DAY_S)] == ["D", "D", "DD"]
    for _ in range(EXTRAS + 2):
        account = world.change_account()
        world.step()
    assert world.step() == "DD" + "e" * EXTRAS
    assert load_file(world.files()[-1], lambda _: None).machine.ledger.owners["ann"].account == account
    assert not any(each.stat().st_mode & 0o077 for each in (world.backups.directory, *world.files()))
    assert [world.step(DAY_S), world.step(DAY_S)] == ["D" + "e" * EXTRAS + "D", "DD"]


@pytest.mark.process
def test_a_restart_neither_repeats_nor_forgets_a_backup(world: World) -> None:
    world.step()
    world.change_account()
    for _ in range(2):
        world.forget()
        assert world.step() == "De"


@pytest.mark.process
def test_a_damaged_backup_is_made_again(world: World) -> None:
    world.step()
    (file,) = world.files()
    file.write_bytes(file.read_bytes()[:-1])
    world.forget()
    assert world.step() == "DD"


@pytest.mark.process
def test_a_backup_from_a_wrong_clock_neither_blocks_nor_repeats_the_daily_one(world: World) -> None:
    world.step(400 * DAY_S)
    assert world.step(-399 * DAY_S) == "DD"
    world.forget()
    assert world.step() == "DD"


@pytest.mark.process
def test_a_new_cluster_keeps_the_backups_of_the_old_one(world: World) -> None:
    world.keep = 1
    world.step()
    world.change_account()
    world.step()
    old = world.files()
    world.node.stop()
    shutil.rmtree(world.node.settings.storage.node_dir(1))
    world.start()
    assert world.step() == world.step(DAY_S) == "DeD" and world.files()[:2] == old
    world.forget()
    world.step()
    assert world.codes() == ["backup_foreign"] and str(old[-1]) in world.backups.problems()[0].fix
    for file in old:
        file.unlink()
    assert world.step() == "D" and not world.codes()


@pytest.mark.process
def test_a_nearly_full_disk_costs_extra_backups_first(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def free_bytes(_disk: Disk, _directory: Path) -> int:
        return LOW_DISK_BYTES + 10**6 * (places - len(world.files()))

    places = 3
    monkeypatch.setattr(Disk, "free_bytes", free_bytes)
    for _ in range(3):
        world.change_account()
        world.step()
    assert world.step(DAY_S) == "DeD" and not world.codes()
    before = world.files()
    world.step(DAY_S)
    assert world.files() == before and world.codes() == ["backup_failed"]
    assert "backup.keep" in world.backups.problems()[0].fix
    world.step(2 * 3600)
    assert world.codes() == ["backup_failed", "backup_old"]
    world.keep = 1
    assert world.step() == "D" and not world.codes()


@pytest.mark.process
def test_a_bad_copy_leaves_no_file_and_replaces_none(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    class Truncated(RawReader):
        def read_at(self, offset: int, size: int) -> bytes:
            return b"" if offset else super().read_at(offset, size)[:-1]

    world.keep = 1
    world.step()
    before = world.files()
    monkeypatch.setattr("super_node.server.backups.RawReader", Truncated)
    world.step(DAY_S)
    assert world.files() == before and world.codes() == ["backup_failed"]


@pytest.mark.process
def test_an_unusable_directory_is_a_problem_until_it_is_fixed(world: World) -> None:
    obstacle = world.backups.directory.parent
    obstacle.touch()
    world.step()
    assert str(obstacle) in world.backups.problems()[0].detail
    obstacle.unlink()
    assert world.step() == "D" and not world.codes()


@pytest.mark.process
def test_no_backup_goes_to_the_local_disk_below_an_absent_mount(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    mount_point = world.directory / "my nas"
    mount_point.mkdir()
    fstab = world.directory / "fstab"
    fstab.write_text(f"/dev/a / ext4 defaults\n\nnas:/export {world.directory}/my\\040nas nfs nofail 0 0\n")
    monkeypatch.setattr("super_node.runtime.mounts.FSTAB", fstab)
    world.backup_dir = str(mount_point / "super-node")
    world.forget()
    world.step()
    assert world.codes() == ["backup_failed"]
    assert "ReadWritePaths=-" in world.backups.problems()[0].fix
    assert not list(mount_point.iterdir())

    monkeypatch.setattr("os.path.ismount", lambda _: True)
    assert world.step() == "D" and not world.codes()


@pytest.mark.process
def test_an_empty_replacement_of_the_directory_gets_a_daily_backup(world: World) -> None:
    world.step()
    shutil.rmtree(world.backups.directory)
    world.change_account()
    assert world.step() == "D" and not world.codes()


def test_a_reconciliation_is_a_change_without_an_audit_entry() -> None:
    ledger = Ledger()
    fields = {"serial": 1, "at": 0, "date": 0, "user": "", "currency": "EUR", "decimals": 2, "content": b""}
    ledger.books.journal.append(Transaction(action=JournalAction.DEBIT, applied_index=7, **fields))
    assert has_changed(ledger, 6) and not has_changed(ledger, 7)


def test_a_superseded_cluster_adds_no_backup_and_deletes_none(world: World) -> None:
    world.step()
    before = world.files()
    loop_of(world.node).machine.ledger.lineage = Lineage(successor=Successor("new", 0, IN_MONGODB))
    for _ in range(3):
        world.step(DAY_S)
    assert world.files() == before


def test_a_restarted_node_reports_its_newest_backup_before_its_first_step(world: World) -> None:
    world.step()
    world.forget()
    stopping = threading.Event()
    stopping.set()
    world.backups.run(stopping)
    assert world.backups.newest.file == world.files()[0]


def test_backups_are_on_by_default() -> None:
    assert Settings().backup.keep == 14


def set_back(world: World) -> Path:
    """Return the node to an image from before its newest backup, and return that backup."""
    world.backup_dir = str(world.directory / "nas" / "backups")
    node_dir = world.node.settings.storage.node_dir(1)
    world.forget()
    world.step()
    world.node.stop()
    shutil.copytree(node_dir, world.directory / "image")

    world.start()
    grow_log(world, 40)
    world.change_account()
    assert world.step() == "De"
    world.node.stop()
    shutil.rmtree(node_dir)
    (world.directory / "image").rename(node_dir)
    world.start()
    return world.files()[-1]


def grow_log(world: World, entries: int) -> None:
    for _ in range(entries):
        through(world.node, ("SET", "a", "b"))


@pytest.mark.process
def test_a_backup_ahead_of_the_log_is_a_later_history_until_it_is_overruled(world: World) -> None:
    later = set_back(world)
    grow_log(world, 80)
    assert world.step(DAY_S) == "De"
    assert world.backups.later.successor.cluster_id == f"node-1/{later.name}"

    ledger = loop_of(world.node).machine.ledger
    ledger.lineage = Lineage(restored_at=int(world.now_s * 1000), overruled=("another node's backup",))
    assert world.backups.later.successor is None
    world.step()
    assert [file.name for file in world.files()][1] == f"{later.name}.overruled"
    assert len(world.files()) == 3 and world.backups.why_not_paying() is None


@pytest.mark.process
def test_a_later_backup_is_found_although_its_mount_was_absent_for_several_starts(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    later = set_back(world)
    fstab = world.directory / "fstab"
    fstab.write_text(f"nas:/export {world.directory}/nas nfs nofail 0 0\n")
    monkeypatch.setattr("super_node.runtime.mounts.FSTAB", fstab)
    stopping = threading.Event()
    stopping.set()
    world.backups.run(stopping)
    world.step()
    assert "is not mounted" in world.backups.why_not_paying()

    grow_log(world, 80)
    world.node.stop()
    world.start()
    monkeypatch.setattr("os.path.ismount", lambda _: True)
    world.step()
    assert world.backups.later.successor.cluster_id == f"node-1/{later.name}"


@pytest.mark.process
def test_a_directory_that_had_backups_is_not_created_again(world: World) -> None:
    nas = world.directory / "nas"
    world.backup_dir = str(nas)
    world.forget()
    assert world.step() == world.step() == "D"

    nas.rename(world.directory / "unmounted")
    world.forget()
    world.step()
    assert "is missing" in world.backups.why_not_paying() and not nas.exists()

    world.backups.directory.mkdir(parents=True)
    assert world.step() == "D" and world.backups.why_not_paying() is None


@pytest.mark.process
@pytest.mark.parametrize("later_ms", [1, 0, -1])
def test_only_the_backup_of_a_cluster_that_was_restored_later_is_a_successors(
    world: World, later_ms: int
) -> None:
    ledger = loop_of(world.node).machine.ledger
    eventually(lambda: ledger.lineage.secret, "the secret", 10)
    ledger.lineage = replace(ledger.lineage, restored_at=1000)
    world.step()

    other = load_file(world.files()[0], lambda _: None).machine
    other.ledger.lineage = replace(ledger.lineage, restored_at=1000 + later_ms)
    directory = world.backups.directory.with_name("node-7")
    directory.mkdir()
    file = write_snapshot(SnapshotStore.open(directory, other.cluster_name), other, "cd" * 16)
    file.rename(directory / new_name(world.now_s))
    world.step()
    assert world.backups.later.successor == (Successor("cd" * 16, 1001, IN_BACKUPS) if later_ms > 0 else None)

    ledger.lineage = ledger.lineage.taken_over(2000)
    world.step()
    assert world.backups.later.successor is None and world.backups.why_not_paying() is None
