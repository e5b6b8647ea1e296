"""No mistake with data directories, addresses or working directories begins a second history."""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from super_node.raft import ConfigError, NotAppliedError, RaftNode, StorageError, load_settings
from super_node.raft.storage.confirmed import ConfirmedFile
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, read, write
from tests.support.ports import free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow


def directory_of(nodes: Nodes, node_id: int) -> Path:
    return nodes.directory / f"node-{node_id}"


def wait_until_recorded(nodes: Nodes, node_id: int) -> None:
    """Wait until the node has saved that its whole log is committed."""
    last_index = nodes[node_id].status().last_log_index
    eventually(lambda: ConfirmedFile(directory_of(nodes, node_id)).committed_index >= last_index)


# --- founding


def test_a_new_cluster_waits_for_all_founders_and_names_them(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    for node_id in (1, 2):
        nodes.start(node_id)
    for node_id in (1, 2):
        eventually(lambda node_id=node_id: f"node {node_id} is waiting for node 3" in caplog.text)
        assert nodes[node_id].status().missing_founders == (3,)
    with pytest.raises(NotAppliedError, match="all nodes"):
        nodes[1].propose("early", timeout=1).result()

    nodes.start(3)
    assert write(nodes[1], "first") == 1
    nodes.stop(nodes.leader().node_id)
    survivor = next(iter(nodes.running.values()))
    assert write(survivor, "second") == 2
    assert survivor.status().missing_founders == ()


def test_a_majority_of_empty_nodes_serves_nothing_and_says_why(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    nodes.start_all()
    write(nodes[3], "kept")
    eventually(lambda: ConfirmedFile(directory_of(nodes, 3)).cluster_id)
    nodes.stop(1, 2, 3)
    for node_id in (1, 2):
        directory_of(nodes, node_id).rename(nodes.directory / f"volume-{node_id}")
        nodes.start(node_id)
    eventually(lambda: nodes[1].status().missing_founders == (3,))

    nodes.start(3)
    eventually(lambda: "data directory is new" in str(nodes[1].propose("lost", timeout=0.2).exception()))
    eventually(lambda: re.search(r"node 1 cannot vote.*super-raft backup", caplog.text), "the advice")

    nodes.stop(1, 2)
    shutil.rmtree(directory_of(nodes, 1))
    (nodes.directory / "volume-1").rename(directory_of(nodes, 1))
    assert read(nodes.start(1)) == ["kept"]


def test_a_lone_founder_stops_for_good_when_its_cluster_reaches_it(nodes: Nodes) -> None:
    nodes.start_all()
    write(nodes[2], "kept")
    nodes.stop(1)
    shutil.rmtree(directory_of(nodes, 1))
    nodes.ports[1] = free_port()  # the cluster does not know this address yet
    lone = nodes.start_alone()
    write(lone, "lost")

    eventually(lambda: nodes[2].remove_member(1).exception() is None)
    eventually(lambda: nodes[2].add_member(1, "127.0.0.1", nodes.ports[1]).exception() is None)
    assert lone.wait(PATIENT_S) and lone.exit_code == 1
    assert isinstance(lone.propose("refused").exception(), NotAppliedError)
    nodes.stop(1)
    with pytest.raises(StorageError, match="has founded a cluster alone"):
        nodes.start_alone()

    shutil.rmtree(directory_of(nodes, 1))
    nodes.size = 3
    del nodes.sections["raft"]
    assert read(nodes.start(1)) == ["kept"]


# --- copies


def test_a_copy_of_a_running_node_never_starts(
    nodes: Nodes, tmp_path_factory: pytest.TempPathFactory
) -> None:
    nodes.start_all()
    nodes.stop(1)
    staging = Nodes(tmp_path_factory.mktemp("staging"))
    shutil.copytree(directory_of(nodes, 1), directory_of(staging, 1))
    nodes.start(1)

    with pytest.raises(StorageError, match="is a copy"):
        staging.start(1)
    assert write(nodes[1], "unharmed") == 1

    nodes.stop(1)  # a supervisor tries the copy again while the original restarts
    with pytest.raises(StorageError, match="is a copy"):
        staging.start(1)


def test_a_stopped_node_can_move(nodes: Nodes) -> None:
    nodes.start_all()
    write(nodes[1], "before")
    nodes.stop(1)
    nodes.ports[1] = free_port()
    assert read(nodes.start(1)) == ["before"]


# --- the end of the log


def cut_off(file: Path, offset: int) -> None:
    os.truncate(file, offset)


def overwrite_with_zeros(file: Path, offset: int) -> None:
    content = file.read_bytes()
    file.write_bytes(content[:offset].ljust(len(content), b"\0"))


def flip_a_bit(file: Path, offset: int) -> None:
    content = bytearray(file.read_bytes())
    content[offset] ^= 1
    file.write_bytes(content)


def remove(file: Path, _offset: int) -> None:
    file.unlink()


@pytest.mark.parametrize("damage", [cut_off, overwrite_with_zeros, flip_a_bit, remove])
def test_a_log_that_lacks_committed_entries_is_refused_and_left_alone(
    nodes: Nodes, damage: Callable[[Path, int], None]
) -> None:
    write(nodes.start_alone(), "first")
    write(nodes[1], "acknowledged")
    eventually(lambda: nodes[1].status().applied_index >= 4)
    wait_until_recorded(nodes, 1)
    nodes.stop(1)
    (file,) = directory_of(nodes, 1).glob("log-*.seg")
    damage(file, file.read_bytes().index(b"acknowledged"))
    damaged = {log: log.read_bytes() for log in file.parent.glob("log-*.seg")}

    with pytest.raises(StorageError, match="had the committed entries up to 4"):
        nodes.start_alone()
    assert {log: log.read_bytes() for log in file.parent.glob("log-*.seg")} == damaged

    (file.parent / "confirmed.json").unlink()  # the last resort that the error names
    assert read(nodes.start_alone()) == (["first"] if damaged else [])


# --- snapshots


@pytest.mark.parametrize("damage", [flip_a_bit, cut_off])
def test_a_leader_replaces_its_damaged_snapshot(nodes: Nodes, damage: Callable[[Path, int], None]) -> None:
    nodes.sections = {"storage": {"snapshot_every_entries": 3}, "raft": {"election_timeout_ms": [1000, 2000]}}
    nodes.start_all()
    leader = nodes.leader()
    absent = nodes.follower().node_id
    nodes.stop(absent)
    needed_index = leader.status().last_log_index + 1

    def write_until_compacted() -> bool:
        write(leader, "x" * 40_000)
        return leader.status().first_log_index > needed_index

    eventually(write_until_compacted)
    notes = read(leader)
    eventually(lambda: leader.status().applied_index - leader.status().snapshot_index < 3)
    for node_id in nodes.running:  # either node may lead by now
        newest = max(directory_of(nodes, node_id).glob("*.snap"))
        damage(newest, newest.stat().st_size // 2)

    assert read(nodes.start(absent)) == notes


# --- the working directory


@pytest.fixture
def config(tmp_path: Path) -> Path:
    """A config.yaml with the default data_dir, beside the folder `elsewhere`."""
    node = {"id": 1, "host": "127.0.0.1", "raft_port": free_port()}
    raft = {"election_timeout_ms": [50, 100], "heartbeat_interval_ms": 20}
    for folder in ("program", "elsewhere"):
        (tmp_path / folder).mkdir()
    file = tmp_path / "program" / "config.yaml"
    file.write_text(json.dumps({"cluster": {"nodes": [node]}, "raft": raft}))
    return file


@pytest.mark.parametrize("has_data", [True, False])
def test_a_node_does_not_begin_empty_in_another_folder(
    config: Path, monkeypatch: pytest.MonkeyPatch, has_data: bool
) -> None:
    if has_data:
        (config.parent / "data/node-1").mkdir(parents=True)
        (config.parent / "data/node-1/identity.json").touch()
    monkeypatch.chdir(config.parent.with_name("elsewhere"))

    with pytest.raises(ConfigError, match=str(config.parent)) as refusal:
        RaftNode(1, settings=load_settings(config, {}), machine=Notes()).start()
    assert refusal.value.key == "storage.data_dir"
    assert not list(Path().iterdir())


def test_a_link_to_the_file_does_not_make_another_folder_its_home(
    config: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(config.parent.with_name("elsewhere"))
    Path("config.yaml").symlink_to(config)
    with pytest.raises(ConfigError, match=str(config.parent)):
        RaftNode(1, machine=Notes())


def test_data_below_the_working_directory_stays_in_use(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    elsewhere = config.parent.with_name("elsewhere")
    monkeypatch.chdir(elsewhere)
    for count, variables in enumerate([{"SUPER_NODE_STORAGE__DATA_DIR": str(elsewhere / "data")}, {}], 1):
        node = RaftNode(1, settings=load_settings(config, variables), machine=Notes())
        node.start()
        try:
            assert write(node, "note") == count
        finally:
            node.stop()


def test_a_node_keeps_its_directory_after_chdir(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(config.parent)
    settings = load_settings("config.yaml", {})
    monkeypatch.chdir("../elsewhere")
    node = RaftNode(1, settings=settings, machine=Notes())
    node.start()
    try:
        write(node, "note")
        eventually(lambda: ConfirmedFile(config.parent / "data/node-1").committed_index >= 3)
    finally:
        node.stop()
    assert node.exit_code == 0
    assert not list(Path().iterdir())
