"""What people stored with a release opens whole in this one; what 74e8c6b stored comes over by `restore`."""

from __future__ import annotations

import json
import random
import tarfile
import time
from itertools import dropwhile
from pathlib import Path
from typing import Any

import msgspec
import pytest

import super_node
from super_node import RaftNode
from super_node.database.documents import row_document
from super_node.ledger.projection import next_batch
from super_node.raft.storage.snapshot_format import SnapshotEncoder
from super_node.raft.version import OtherReleaseError
from super_node.raft.worker.clock import SystemClock
from super_node.restore.new_cluster import restore
from super_node.restore.verification import load_file
from super_node.settings import Settings, load_settings
from super_node.status import NodeStatus
from tests.released.kept import CLUSTER, HERE, PRERELEASE, archive_of
from tests.released.write import HOUR_MS, PLAN, SERVICES, answer, with_users
from tests.support.cluster import Cluster
from tests.support.documents import interval_document
from tests.support.nodes import through
from tests.support.waiting import eventually

RELEASES = [path.name.removesuffix(".tar.gz") for path in HERE.glob("*.tar.gz")]
RELEASES.remove(PRERELEASE)
RELEASES.sort(key=lambda name: [*map(int, name.split("."))])
FROM_CONFIG = ("settings", "policy")  # actions of the audit trail


class Then(SystemClock):
    """The wall clock as it was when the answers were noted: sessions and bans end by it."""

    def __init__(self, at_ms: int) -> None:
        self._ahead_ms = at_ms - time.time_ns() // 1_000_000

    def wall_ms(self) -> int:
        return super().wall_ms() + self._ahead_ms


def as_today(question: list[Any]) -> list[Any]:
    """Return a recorded question with the command that reads the same data today."""
    return ["MONEY", *question[1:]] if question[:2] == ["PERIOD", "PAGE"] else question


class Kept:
    """The data of a release, unpacked where node 1 of `cluster` looks for it."""

    def __init__(self, release: str, directory: Path) -> None:
        rewards = {"interval_ms": HOUR_MS, "ban_threshold": 5}
        security = with_users(directory) if release in RELEASES[RELEASES.index("0.6.0") :] else {}
        # Another plan in config.yaml would be a change, with an audit entry.
        payouts = PLAN | {"timezone": "UTC"} if release in RELEASES[RELEASES.index("0.9.0") + 1 :] else {}
        self.cluster = Cluster(
            directory, 1, cluster={"name": CLUSTER}, rewards=rewards, security=security, payouts=payouts
        )
        self.data = self.cluster.data(1)
        with tarfile.open(archive_of(release)) as archive:
            archive.extractall(self.data.parent)
        noted = json.loads((self.data.parent / "answers.json").read_text())
        self.at_ms: int = noted["at_ms"]
        self.answers: list[tuple[list[Any], Any]] = [
            (as_today(words), was) for words, was in noted["answers"]
        ]
        self.snapshots = sorted(self.data.glob("*.snap"))

    @property
    def settings(self) -> Settings:
        return load_settings(self.cluster.config, {})

    def check(self, *, is_restored: bool = False) -> None:
        """Starts a node of this release on the data: it gives the answers of then."""
        node = RaftNode(1, settings=self.settings, clock=Then(self.at_ms), rng=random.Random(1))
        node.start()
        try:
            eventually(lambda: leads_with_its_whole_log(node.status()), "a leader that has caught up", 60)
            replies = through(node, *(words for words, _ in self.answers))
        finally:
            node.stop()
        for (words, was), reply in zip(self.answers, replies, strict=True):
            now = answer(words, reply)
            if words == ["FLEET", "AUDIT"]:  # the node records what it takes from its own config.yaml
                now["entries"] = [*dropwhile(lambda entry: entry["action"] in FROM_CONFIG, now["entries"])]
            if is_restored and words == ["LOGIN", "PROPOSALS"]:  # they may have been rejected since
                assert now["proposals"] == []
                continue
            assert (words, same(was, now)) == (words, was)


def leads_with_its_whole_log(status: NodeStatus) -> bool:
    """Whether a read need not wait for the replay of the log, which may outlast its deadline."""
    return status.role == "leader" and status.applied_index == status.last_log_index


def same(was: Any, now: Any) -> Any:
    """The answer as it is now, without what a later release tells besides."""
    if isinstance(was, dict) and isinstance(now, dict):
        return {name: same(each, now.get(name)) for name, each in was.items()}
    if isinstance(was, list) and isinstance(now, list):
        return [same(*each) for each in zip(was, now, strict=False)]
    return now


@pytest.mark.parametrize("kept", ["both snapshots", "the older snapshot", "the log alone"])
@pytest.mark.parametrize("release", RELEASES)
def test_a_data_directory_opens_whole(release: str, kept: str, tmp_path: Path) -> None:
    found = Kept(release, tmp_path)
    older, newest = found.snapshots
    if kept != "both snapshots":
        newest.unlink()
    if kept == "the log alone":
        older.unlink()
    found.check()


@pytest.mark.parametrize("release", [*RELEASES, PRERELEASE])
def test_a_backup_is_restored_whole(release: str, tmp_path: Path) -> None:
    """A backup is a copy of a node's snapshot."""
    found = Kept(release, tmp_path)
    backup = found.snapshots[-1].rename(tmp_path / "whole.backup")
    found.data.rename(tmp_path / "old")
    restore(backup, found.settings, lambda _what, _total: None, lambda _more: None)
    found.check(is_restored=True)


@pytest.mark.parametrize("release", RELEASES[RELEASES.index("0.8.0") :])
def test_terms_and_explained_turns_that_waited_for_mongodb_become_documents(
    release: str, tmp_path: Path
) -> None:
    _, machine, *_ = load_file(Kept(release, tmp_path).snapshots[-1], lambda _more: None)
    waiting = next_batch(machine.ledger, 1_000_000)
    terms = {each["_id"]: each for name, each in map(row_document, waiting.rows) if name == "terms"}
    assert (terms["up"]["weight"], terms["down"]["check"]["status"]) == (4, 418)
    assert [each["reason"] for each in terms["resting"]["away"]] == ["new disks", "a move"]
    turns = [each for each in map(interval_document, waiting.intervals) if each["node"] in SERVICES]
    seen = {(each["node"], each["outcome"], row["code"]) for each in turns for row in each["seen"]}
    assert seen >= {
        ("up", "hit", "status"),
        ("down", "missed", "wrong_status"),
        ("resting", "hit", "connected"),
    }
    assert any("new disks" in each["why"] for each in turns)


def contents(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


@pytest.mark.parametrize("kept", ["snapshots", "the log alone", "lost entries"])
def test_no_node_starts_on_data_of_74e8c6b(kept: str, tmp_path: Path) -> None:
    """It says what to type, changes nothing, and is not started again: exit code 2."""
    found = Kept(PRERELEASE, tmp_path)
    if kept != "snapshots":
        for snapshot in found.snapshots:
            snapshot.unlink()
    if kept == "lost entries":
        (found.data / "log-0000000000000001.seg").unlink()
        (found.data / "lost-entries").write_bytes(b"SNLOSTEN")
    before = contents(found.data)
    found.cluster.start()
    try:
        assert found.cluster.exit_code(1) == 2
    finally:
        found.cluster.stop()
    assert contents(found.data) == before
    (line,) = found.cluster.troubles()
    for words in (PRERELEASE, "release 0.", "super_node.py backup FILE", "super_node.py restore FILE"):
        assert words in line
    assert ("another node" in line) is (kept == "lost entries")


def test_verify_knows_data_of_74e8c6b(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """`restore` takes its backup, but no node starts on its directory."""
    found = Kept(PRERELEASE, tmp_path)
    for path, code in ((found.snapshots[-1], 0), (found.data, 1)):
        assert super_node.main(["verify", str(path), "--json"]) == code
        report = msgspec.json.decode(capsys.readouterr().out)
        assert PRERELEASE in (report["problem"] or report["files"][0]["content"])


def test_data_of_a_newer_release_is_refused_with_the_cure(tmp_path: Path) -> None:
    found = Kept(RELEASES[0], tmp_path)
    newest = found.snapshots[-1]
    header, machine, *_ = load_file(newest, lambda _more: None)
    machine.rules = machine.newest_rules + 1
    encoder = SnapshotEncoder(header)
    newest.write_bytes(encoder.header() + b"".join(map(encoder.chunk, machine.dump())) + encoder.footer())
    with pytest.raises(OtherReleaseError, match=rf"{newest.name}: .* version \d+, .* install the release"):
        RaftNode(1, settings=found.settings).start()
