"""backup: what is in the file, what a broken connection does, and that nothing half done is left."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import super_node
import super_node.cli.backup.backup
from super_node.cli.backup.backup import BackupError, back_up
from super_node.machine.machine import Machine
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.snapshot_format import SnapshotEncoder, SnapshotHeader
from super_node.raft.storage.snapshots import PIECE_BYTES, SnapshotFile
from super_node.remote.cluster import ClusterClient
from super_node.remote.link import OPEN, Address
from tests.cli.backup.backup_support import SnapshotNode, write_snapshot
from tests.support.cluster import ROOT
from tests.support.fake_nodes import Encoded, FakeCluster, FakeError, fake_cluster
from tests.support.waiting import eventually


@pytest.fixture
def cluster() -> Iterator[FakeCluster]:
    with fake_cluster(0) as made:
        yield made


@pytest.fixture
def node(cluster: FakeCluster, tmp_path: Path) -> SnapshotNode:
    (tmp_path / "node").mkdir()
    return SnapshotNode(cluster, tmp_path / "node")


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups" / "today.snap"


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(super_node.cli.backup.backup, "RESUME_PAUSE_S", 0.001)
    monkeypatch.setattr(super_node.cli.backup.backup, "REPLY_TIMEOUT_S", 2.0)
    monkeypatch.setattr("super_node.remote.nearest.EQUALLY_NEAR_S", 60.0)


def take(file: Path, *addresses: Address, force: bool = False) -> Any:
    done = [0, 0]
    stages: list[tuple[str, int | None]] = []

    def advance(more: int) -> None:
        assert more > 0
        done[1] += more

    with ClusterClient(addresses, OPEN) as client:
        backup = back_up(
            file, client, force=force, stage=lambda *stage: stages.append(stage), advance=advance
        )
    assert done[1] == sum(total for _, total in stages if total is not None), "the bar comes to its end"
    return backup


def names_beside(file: Path) -> list[str]:
    return sorted(path.name for path in file.parent.iterdir())


def load(file: Path) -> Machine:
    return Machine.load("old", SnapshotFile(Disk(), file).chunks())


def large(node: SnapshotNode) -> None:
    """So much data that the backup takes several pieces."""
    node.data("SET", "large", os.urandom(2 * PIECE_BYTES).hex())


def test_the_file_is_the_snapshot(node: SnapshotNode, file: Path) -> None:
    large(node)
    backup = take(file, node.address)
    newest = node.store.latest()
    assert newest is not None
    assert file.read_bytes() == newest.path.read_bytes()
    assert load(file).digest() == node.data.machine.digest()
    assert (backup.index, backup.term, backup.bytes) == (newest.index, newest.term, newest.bytes)
    assert (backup.cluster, backup.node, backup.file) == ("old", "1", str(file))
    assert names_beside(file) == [file.name]
    assert file.stat().st_mode & 0o77 == 0, "for its owner only: it holds everything"


def test_it_reads_first_and_lets_go_at_the_end(node: SnapshotNode, file: Path) -> None:
    take(file, node.address)
    asked = [" ".join(words[:3]) for words in node.asked if words[0] != "CLIENT"]
    assert asked[0] == "DBSIZE"
    assert asked.index("RAFT SNAPSHOT") < asked.index("RAFT BACKUP OPEN")
    assert asked[-1].startswith("RAFT BACKUP CLOSE")
    assert node.backups.open == {}


def test_a_snapshot_that_was_begun_before_the_read_is_not_enough(node: SnapshotNode, file: Path) -> None:
    """The node may be in the middle of taking one: its OK is then for a state before our read."""
    stale: list[str] = []

    def before(words: tuple[str, ...]) -> Any:
        if words == ("RAFT", "SNAPSHOT") and not stale:
            stale.append("yes")
            return "OK"
        return ...

    write_snapshot(node.store, node.data.machine)
    node.data("SET", "acknowledged", "before the backup")
    node.before = before
    backup = take(file, node.address)
    assert backup.index == node.data.machine.applied_index
    assert load(file).kv.values[b"acknowledged"] == b"before the backup"


def test_a_node_that_never_takes_one_is_an_error(node: SnapshotNode, file: Path) -> None:
    write_snapshot(node.store, node.data.machine)
    node.data("SET", "a", "b")
    node.before = lambda words: "OK" if words == ("RAFT", "SNAPSHOT") else ...
    with pytest.raises(BackupError, match=r"node 1 at .* newest snapshot ends at entry \d+, but"):
        take(file, node.address)
    assert names_beside(file) == []


def test_a_connection_that_breaks_is_taken_up_where_it_broke(node: SnapshotNode, file: Path) -> None:
    """Whatever newer snapshots the node has by then."""
    large(node)
    digest = node.data.machine.digest()
    reads: list[int] = []

    def cut(number: int, offset: int) -> Any:
        reads.append(offset)
        if number in (2, 3):
            node.data("SET", "later", number)
            write_snapshot(node.store, node.data.machine)
            node.store.prune()
            raise OSError("the connection is cut")  # the fake node then answers nothing
        return ...

    node.on_read(cut)
    super_node.cli.backup.backup.REPLY_TIMEOUT_S = 0.2
    take(file, node.address)
    assert load(file).digest() == digest
    assert reads.count(0) == 1 and reads.count(PIECE_BYTES) > 1


@pytest.mark.parametrize("same", [True, False])
def test_a_node_that_was_started_again_in_the_middle(node: SnapshotNode, file: Path, same: bool) -> None:
    """Its newest snapshot is the same file, or the backup cannot be finished."""
    large(node)

    def start_again(number: int, _offset: int) -> Any:
        if number == 2:
            node.backups.close()
            if not same:
                node.data("SET", "later", 1)
                write_snapshot(node.store, node.data.machine)
        return ...

    node.on_read(start_again)
    if same:
        take(file, node.address)
        assert load(file).digest() == node.data.machine.digest()
    else:
        with pytest.raises(BackupError, match="restarted during the backup"):
            take(file, node.address)
        assert names_beside(file) == []


def test_a_node_that_stays_away_is_an_error(node: SnapshotNode, file: Path) -> None:
    large(node)

    def die(_number: int, offset: int) -> Any:
        if offset:
            node.node.die_after_this()
            raise OSError("gone")
        return ...

    node.on_read(die)
    with pytest.raises(BackupError, match=rf"node 1 at .*: the transfer failed at byte {PIECE_BYTES} of"):
        take(file, node.address)
    assert names_beside(file) == []


def test_damage_on_the_way_is_never_kept(node: SnapshotNode, file: Path) -> None:
    def damaged(_number: int, offset: int) -> Any:
        content = bytearray(node.store.latest().path.read_bytes())  # type: ignore[union-attr]
        content[1_500_000] ^= 4
        piece = bytes(content[offset:][:PIECE_BYTES])
        return Encoded(b"$%d\r\n%b\r\n" % (len(piece), piece))

    node.data("SET", "large", os.urandom(1_000_000).hex())
    node.on_read(damaged)
    file.write_bytes(b"the backup of yesterday")
    with pytest.raises(BackupError, match=r"node 1 at .* damaged at byte"):
        take(file, node.address, force=True)
    assert names_beside(file) == [file.name]
    assert file.read_bytes() == b"the backup of yesterday"


def test_a_snapshot_shorter_than_it_says_is_an_error(node: SnapshotNode, file: Path) -> None:
    large(node)
    node.on_read(lambda _number, offset: Encoded(b"$0\r\n\r\n") if offset else ...)
    with pytest.raises(BackupError, match=rf"ends at byte {PIECE_BYTES}, but it announced"):
        take(file, node.address)


def test_an_existing_file_is_kept_unless_forced(node: SnapshotNode, file: Path) -> None:
    file.write_bytes(b"precious")
    with pytest.raises(BackupError, match=r"today\.snap: already exists; use --force"):
        take(file, node.address)
    assert file.read_bytes() == b"precious"
    assert node.asked == []
    take(file, node.address, force=True)
    assert load(file).digest() == node.data.machine.digest()


def test_a_file_that_comes_meanwhile_is_kept_too(node: SnapshotNode, file: Path) -> None:
    def before(words: tuple[str, ...]) -> Any:
        if words == ("RAFT", "SNAPSHOT"):
            file.write_bytes(b"precious")
        return ...

    node.before = before
    with pytest.raises(BackupError, match="exists"):
        take(file, node.address)
    assert file.read_bytes() == b"precious"
    assert names_beside(file) == [file.name]


@pytest.mark.parametrize(("name", "words"), [("", "is a directory"), ("no/such", "there is no directory")])
def test_a_wrong_file_is_told(node: SnapshotNode, file: Path, name: str, words: str) -> None:
    with pytest.raises(BackupError, match=words):
        take(file.parent / name, node.address)


def test_the_first_node_that_can_read_is_asked(cluster: FakeCluster, tmp_path: Path, file: Path) -> None:
    nodes = []
    for number in (1, 2, 3):
        (tmp_path / str(number)).mkdir()
        nodes.append(SnapshotNode(cluster, tmp_path / str(number), number))
    nodes[0].node.kill()
    nodes[1].before = lambda words: FakeError("CLUSTERDOWN no leader") if words == ("DBSIZE",) else ...
    assert take(file, *(node.address for node in nodes)).node == "3"
    nodes[2].before = nodes[1].before
    with pytest.raises(BackupError, match=r"no node can serve a read: .*refused.*CLUSTERDOWN.*CLUSTERDOWN"):
        take(file, *(node.address for node in nodes), force=True)


def test_an_error_of_the_node_is_told_with_its_name(node: SnapshotNode, file: Path) -> None:
    node.before = lambda words: FakeError("ERR the disk is full") if words == ("RAFT", "SNAPSHOT") else ...
    with pytest.raises(BackupError, match=r"node 1 at 127\.0\.0\.1:\d+: RAFT SNAPSHOT: .*the disk is full"):
        take(file, node.address)


def test_the_command(
    node: SnapshotNode, cluster: FakeCluster, file: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "other").mkdir()
    leader, node.role = node, "leader"
    node = SnapshotNode(cluster, tmp_path / "other", 2)
    config = cluster.config(tmp_path)
    assert super_node.main(["backup", str(file), "--config", str(config), "--json"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert (told["node"], told["index"]) == ("2", node.data.machine.applied_index), "a follower comes first"
    assert super_node.main(["backup", str(file), "--config", str(config)]) == 1
    captured = capsys.readouterr()
    assert captured.out == ""
    assert "exists; use --force" in captured.err
    host, port = leader.address
    again = ["backup", str(file), "--config", str(config), "--connect", f"{host}:{port}", "--force"]
    assert super_node.main(again) == 0
    shown = capsys.readouterr().out
    assert "every checksum verified" in shown
    assert f"restore {file} --config {config}" in " ".join(shown.split())
    assert super_node.main(["verify", str(file), "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert (report["sound"], report["cluster"]) == (True, "old")
    assert report["files"][0]["content"] == f"up to entry {told['index']}, term 4"
    content = bytearray(file.read_bytes())
    content[-40] ^= 1
    file.write_bytes(content)
    assert super_node.main(["verify", str(file)]) == 1
    assert "NOT SOUND: damaged at byte" in capsys.readouterr().out


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.process
def test_interrupted_it_leaves_nothing(
    node: SnapshotNode, file: Path, number: signal.Signals, tmp_path: Path
) -> None:
    large(node)
    held = threading.Event()

    def hold(_number: int, offset: int) -> Any:
        if offset:
            held.set()
            raise OSError("no answer, however often it asks: the backup cannot end before the signal")
        return ...

    node.on_read(hold)
    host, port = node.address
    command = [sys.executable, ROOT / "super_node.py", "backup", file, "--connect", f"{host}:{port}"]
    process = subprocess.Popen(command, stderr=subprocess.PIPE)
    try:
        assert held.wait(60), "the backup does not come to its middle"
        assert names_beside(file) == [f"{file.name}.partial"]
        process.send_signal(number)
        assert process.wait(20) == 130
    finally:
        process.kill()
        process.communicate()
    assert names_beside(file) == []
    eventually(lambda: node.backups.open == {}, "the node is told")


# --- as cron types it


def nightly(node: SnapshotNode, directory: Path, *more: str) -> int:
    host, port = node.address
    return super_node.main(["backup", "--connect", f"{host}:{port}", "--dir", str(directory), *more])


def test_it_keeps_the_newest_and_prints_nothing(
    node: SnapshotNode, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    directory = tmp_path / "new"
    assert [nightly(node, directory) for _ in range(3)] == [0] * 3
    assert capsys.readouterr() == ("", "")
    *oldest, newest = sorted(map(str, directory.iterdir()))
    assert nightly(node, directory, "--keep", "2", "--json") == 0
    told = json.loads(capsys.readouterr().out)
    assert told["dropped"] == oldest and len(oldest) == 2
    assert sorted(map(str, directory.iterdir())) == [newest, told["file"]]
    assert load(Path(told["file"])).digest() == node.data.machine.digest()


def test_a_backup_below_an_absent_mount_is_refused(
    node: SnapshotNode, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    fstab = tmp_path / "fstab"
    fstab.write_text(f"nas:/export {tmp_path}/nas nfs nofail 0 0\n")
    monkeypatch.setattr("super_node.runtime.mounts.FSTAB", fstab)
    assert nightly(node, tmp_path / "nas/nightly") == 1
    assert not (tmp_path / "nas").exists()
    assert f"{tmp_path}/nas is in /etc/fstab, but is not mounted" in capsys.readouterr().err


def test_it_drops_nothing_but_its_own_older_files(node: SnapshotNode, file: Path) -> None:
    def dated(year: int, ending: str = "") -> Path:
        return file.with_name(f"{year}-01-01T030000.000000Z.backup{ending}")

    take(file, node.address)
    dated(2001).write_text("no backup")
    dated(2002).mkdir()
    dated(2003).symlink_to(file)
    other = SnapshotEncoder(SnapshotHeader(1, 1, "another cluster", b""))
    dated(2004).write_bytes(other.header() + other.footer())
    dated(2000).write_bytes(file.read_bytes()[:-40] + bytes(40))
    own = {dated(2005), dated(2006, ".partial")}
    for each in (*own, dated(2007, ".keep"), dated(2008, ".partial"), dated(2999)):
        each.write_bytes(file.read_bytes())
    os.utime(dated(2006, ".partial"), (0, 0))
    before = set(file.parent.iterdir())
    assert nightly(node, file.parent, "--keep", "1") == 0
    after = set(file.parent.iterdir())
    assert (before - after, len(after - before)) == (own, 1)


def test_a_backup_that_fails_drops_nothing(node: SnapshotNode, file: Path) -> None:
    assert [nightly(node, file.parent) for _ in range(2)] == [0, 0]
    before = names_beside(file)
    node.on_read(lambda *_: FakeError("ERR the disk is broken"))
    assert nightly(node, file.parent, "--keep", "1") == 1
    assert names_beside(file) == before


def test_keep_goes_with_dir_alone(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert super_node.main(["backup", str(file), "--keep", "2", "--config", str(file)]) == 2
    assert "--dir" in capsys.readouterr().err


def found_anew(node: SnapshotNode) -> None:
    node.cluster_id = "b" * 32
    node.data("SET", "next", "entry")


def test_a_new_cluster_of_the_same_name_rotates_only_its_own_backups(
    node: SnapshotNode, file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node.cluster_id = "a" * 32
    assert [nightly(node, file.parent) for _ in range(2)] == [0, 0]
    real = sorted(map(str, file.parent.iterdir()), reverse=True)
    found_anew(node)
    for _ in range(3):
        assert nightly(node, file.parent, "--keep", "1", "--json") == 0
        printed = capsys.readouterr()
        assert json.loads(printed.out)["of_other_clusters"] == real and real[0] in printed.err
        assert len(names_beside(file)) == 3
    node.cluster_id = "c" * 32
    node.data("SET", "empty", "again")
    assert nightly(node, file.parent) == 0 and real[0] in capsys.readouterr().err


def test_force_keeps_the_backup_of_another_cluster_of_the_same_name(node: SnapshotNode, file: Path) -> None:
    node.cluster_id = "a" * 32
    take(file, node.address)
    real = file.read_bytes()
    found_anew(node)
    (kept,) = take(file, node.address, force=True).of_other_clusters
    assert take(file, node.address, force=True).of_other_clusters == ()
    assert Path(kept).read_bytes() == real != file.read_bytes()
