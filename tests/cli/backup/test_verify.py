"""verify: sound directories, each kind of damage, a running node; nothing is ever changed."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import super_node
from super_node.machine.machine import Machine
from super_node.raft.core.effects import HardState
from super_node.raft.core.messages import Entry
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.node_storage import NodeStorage
from super_node.raft.storage.snapshot_format import SnapshotEncoder
from super_node.raft.storage.snapshots import SnapshotFile
from tests.cli.backup.backup_support import write_snapshot


def open_node(directory: Path) -> NodeStorage:
    return NodeStorage.open(directory, "test", 1, segment_bytes=600, prepare_ahead=False)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """A stopped node with a log of several files and two snapshots."""
    made = tmp_path / "node-1"
    node = open_node(made)
    node.save_hard_state(HardState(3, 2))
    machine = Machine("test")
    for index in range(1, 61):
        node.log.append([Entry(index, 1 + index // 30, 1, b"x" * 30)])
        machine.apply_commands(index, node.log.term(index), index, [[b"SET", b"key", b"%d" % index]])
        if index in (20, 40):
            write_snapshot(node.snapshots, machine)
    node.log.truncate_prefix(20)
    node.close()
    return made


def contents(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


Verify = Callable[[int], dict[str, Any]]


@pytest.fixture
def verify(directory: Path, capsys: pytest.CaptureFixture[str]) -> Verify:
    """verify(exit code): the report. The directory stays as it is."""

    def run(code: int) -> dict[str, Any]:
        before = contents(directory)
        assert super_node.main(["verify", str(directory), "--json"]) == code
        assert contents(directory) == before, "verify is read-only"
        found: dict[str, Any] = json.loads(capsys.readouterr().out)
        return found

    return run


def problems(report: dict[str, Any]) -> dict[str, str]:
    return {each["file"]: each["problem"] for each in report["files"] if each["problem"]}


def damage(path: Path, at: int) -> None:
    content = bytearray(path.read_bytes())
    content[at] ^= 4
    path.write_bytes(bytes(content))


def logs(directory: Path) -> list[Path]:
    return sorted(directory.glob("log-*.seg"))


def test_a_sound_directory(directory: Path, verify: Verify) -> None:
    report = verify(0)
    assert (report["sound"], report["node_id"], report["cluster"]) == (True, 1, "test")
    assert (report["problem"], report["notes"], problems(report)) == (None, [], {})
    files = report["files"]
    whats = [each["what"] for each in files]
    assert whats[:4] == ["identity", "hard state", "snapshot", "snapshot"]
    assert whats.count("log") == len(logs(directory)) > 2
    told = {each["file"]: each["content"] for each in files}
    assert told["hard-state"] == "term 3, vote 2"
    assert told["snapshot-0000000000000040.snap"] == "up to entry 40, term 2"
    assert told[logs(directory)[-1].name].endswith("to 60")


def test_the_table(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert super_node.main(["verify", str(directory)]) == 0
    shown = capsys.readouterr().out
    for word in ("identity.json", "node 1 of test", "up to entry 20, term 1", "sound"):
        assert word in shown
    damage(directory / "hard-state", 20)
    assert super_node.main(["verify", str(directory)]) == 1
    assert "NOT SOUND" in capsys.readouterr().out


def test_damage_that_a_start_would_not_mind_is_damage(directory: Path, verify: Verify) -> None:
    damage(directory / "snapshot-0000000000000020.snap", 3)
    report = verify(1)
    assert report["sound"] is False
    assert list(problems(report)) == ["snapshot-0000000000000020.snap"]


@pytest.mark.parametrize("at", [3, 20, 40, 80, 150])
def test_a_damaged_log_is_refused_with_file_and_byte(at: int, directory: Path, verify: Verify) -> None:
    path = logs(directory)[1]
    damage(path, at)
    report = verify(1)
    assert f"{path}: damaged at byte" in str(report["problem"])


def test_a_missing_file_of_the_log_is_noticed(directory: Path, verify: Verify) -> None:
    logs(directory)[1].unlink()
    assert "missing" in str(verify(1)["problem"])


def test_a_gap_between_snapshot_and_log_is_noticed(directory: Path, verify: Verify) -> None:
    for path in directory.glob("*.snap"):
        path.unlink()
    assert "missing before it" in str(verify(1)["problem"])


def test_a_missing_identity_or_hard_state_is_noticed(directory: Path, verify: Verify) -> None:
    content = (directory / "identity.json").read_bytes()
    (directory / "identity.json").unlink()
    assert "identity.json: missing" in str(verify(1)["problem"])
    (directory / "identity.json").write_bytes(content)
    (directory / "hard-state").unlink()
    assert "lost" in str(verify(1)["problem"])


def test_a_torn_tail_is_sound_and_told(directory: Path, verify: Verify) -> None:
    """What a crash leaves is no damage; the next start cuts it, verify does not."""
    path = logs(directory)[-1]
    used = len(path.read_bytes().rstrip(b"\0"))
    damage(path, used - 5)
    report = verify(0)
    assert "torn tail" in str(report["notes"])


def test_all_damage_is_told_not_only_the_first(directory: Path, verify: Verify) -> None:
    snapshots = ["snapshot-0000000000000020.snap", "snapshot-0000000000000040.snap"]
    names = ["identity.json", "hard-state", *snapshots, logs(directory)[0].name]
    for name in names:
        damage(directory / name, 3)
    assert list(problems(verify(1))) == names


@pytest.mark.parametrize("state", [b"the state", b"\5\0\0\0\x94 etc."])
def test_a_whole_file_without_a_state_is_not_sound(
    state: bytes, directory: Path, verify: Verify, capsys: pytest.CaptureFixture[str]
) -> None:
    """All checksums are right, but no node could load it."""
    newest = directory / "snapshot-0000000000000040.snap"
    header = SnapshotFile(Disk(), newest).header
    encoder = SnapshotEncoder(header)
    newest.write_bytes(encoder.header() + encoder.chunk(state) + encoder.footer())
    assert list(problems(verify(1))) == [newest.name]
    assert super_node.main(["verify", str(newest)]) == 1
    assert "NOT SOUND" in capsys.readouterr().out


def test_a_running_node_is_left_alone(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    node = open_node(directory)
    try:
        assert super_node.main(["verify", str(directory), "--json"]) == 1
    finally:
        node.close()
    shown = capsys.readouterr()
    assert "a node is running here" in shown.err
    assert shown.out == ""
    assert super_node.main(["verify", str(directory), "--json"]) == 0


@pytest.mark.parametrize(("where", "words"), [("nothing", "cannot read"), ("", "choose one: node-1")])
def test_a_wrong_directory_is_told(
    where: str, words: str, directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert super_node.main(["verify", str(directory.parent / where)]) == 1
    assert words in capsys.readouterr().err


def test_a_directory_of_something_else_is_told(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "letter.txt").write_text("hello")
    assert super_node.main(["verify", str(tmp_path)]) == 1
    assert "no node data" in capsys.readouterr().err
