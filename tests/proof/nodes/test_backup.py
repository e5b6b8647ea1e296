"""Backup and restore with real nodes: a consistent copy of a cluster under load, a new cluster from it."""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from super_node.ledger.invariants import check_ledger
from super_node.machine.machine import Machine
from super_node.raft.storage.confirmed import ConfirmedFile
from super_node.raft.storage.disk import Disk
from super_node.raft.storage.snapshots import SnapshotFile
from tests.support.cluster import ROOT, Cluster, running
from tests.support.ledger import check_balances
from tests.support.waiting import eventually

QUICK = {"rewards": {"interval_ms": 100}}


def program(*arguments: str | Path, code: int = 0) -> Any:
    """What super_node.py … --json says."""
    done = subprocess.run(
        [sys.executable, "super_node.py", *arguments, "--json"],
        cwd=ROOT, capture_output=True, text=True, timeout=90, check=False,
    )  # fmt: skip
    assert done.returncode == code, done.stderr
    return json.loads(done.stdout) if code == 0 else done.stderr


class Mirrors:
    """Clients of several nodes that count in two places at once, in one transaction: never apart."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._stop = threading.Event()
        self.acked = dict.fromkeys(cluster.ids, 0)
        self._threads = [threading.Thread(target=self._run, args=(n,), daemon=True) for n in cluster.ids]

    def __enter__(self) -> Mirrors:
        for thread in self._threads:
            thread.start()
        eventually(lambda: min(self.acked.values()) > 20, "some load", 20)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(10)

    def _run(self, node: int) -> None:
        client = redis.Redis(port=self._cluster.client_ports[node], socket_timeout=10)
        while not self._stop.is_set():
            with contextlib.suppress(redis.RedisError), client.pipeline(transaction=True) as pipe:
                pipe.incr(f"counter:{node}")
                pipe.set(f"filler:{node}:{self.acked[node]}", "x" * 500)
                pipe.incr(f"mirror:{node}")
                pipe.execute()
                self.acked[node] += 1


@pytest.fixture
def old(tmp_path: Path) -> Iterator[Cluster]:
    (tmp_path / "old").mkdir()
    with running(tmp_path / "old", **QUICK) as started:
        started.leader()
        for name in ("good", "bad"):
            started.execute(1, "FOLLOWER", "JOIN", name, "1.0")
        yield started


def restored(tmp_path: Path, file: Path, count: int = 3) -> Cluster:
    """A new cluster, not started, from a backup."""
    (tmp_path / "new").mkdir()
    cluster = Cluster(tmp_path / "new", count, **QUICK)
    told = program("restore", file, "--config", cluster.config)
    assert [node["id"] for node in told["nodes"]] == cluster.ids
    return cluster


def counters(cluster: Cluster, node: int) -> dict[str, int]:
    names = [f"{what}:{n}" for n in (1, 2, 3) for what in ("counter", "mirror")]
    return dict(zip(names, map(int, cluster.execute(node, "MGET", *names)), strict=True))


@pytest.mark.parametrize("through", ["config", "leader", "follower"])
def test_a_backup_under_load_is_a_consistent_prefix(old: Cluster, tmp_path: Path, through: str) -> None:
    file = tmp_path / "today.backup"
    where = ["--config", str(old.config)]
    if through != "config":
        node = old.leader() if through == "leader" else old.followers()[0]
        where = ["--connect", f"127.0.0.1:{old.client_ports[node]}"]
    with Mirrors(old) as load:
        before = dict(load.acked)
        told = program("backup", file, *where)
        after = dict(load.acked)
        eventually(lambda: min(load.acked[n] - after[n] for n in old.ids) > 5, "the load goes on", 20)
    assert told["bytes"] == file.stat().st_size
    machine = Machine.load("test-cluster", SnapshotFile(Disk(), file).chunks())
    assert machine.applied_index == told["index"]
    for node in old.ids:
        counter = int(machine.kv.values[b"counter:%d" % node])
        assert machine.kv.values[b"mirror:%d" % node] == b"%d" % counter
        assert counter >= before[node], "acknowledged before the backup began"
        fillers = sum(key.startswith(b"filler:%d:" % node) for key in machine.kv.values)
        assert fillers == counter
    check_ledger(machine.ledger)  # balance = earned − penalties − claimed, for everyone
    assert sum(machine.ledger.followers.counts.values()) == 5


@pytest.mark.parametrize("count", [3, 1, 5])
def test_a_restored_cluster_goes_on(old: Cluster, tmp_path: Path, count: int) -> None:
    """The old cluster goes on beside it: neither hears of the other."""
    file = tmp_path / "today.backup"
    with Mirrors(old):
        program("backup", file, "--config", old.config)
    kept = Machine.load("test-cluster", SnapshotFile(Disk(), file).chunks())
    wanted = {name: int(kept.kv.values[name.encode()]) for name in counters(old, 1)}
    new = restored(tmp_path, file, count)
    try:
        new.start()
        new.ready()
        for node in new.ids:
            assert counters(new, node) == wanted
            assert new.execute(node, "INCR", "written after") == node
        assert int(new.info(new.leader())["term"]) > kept.applied_term
        assert new.execute(1, "FOLLOWER", "INFO", "good")[:2] == ["node", "good"]
        check_balances(new)
        new.agree()
        new.kill(*new.ids)
        new.start()
        new.ready()
        assert new.execute(new.ids[-1], "INCR", "written after") == count + 1
        new.agree()
        assert new.troubles() == []
        assert old.execute(1, "EXISTS", "written after") == 0
    finally:
        for node in new.ids:
            print(f"--- new node {node}\n{new.log_of(node)[-3000:] if node in new.processes else ''}")
        new.stop()


def test_a_node_that_is_away_is_named_and_the_others_are_asked(old: Cluster, tmp_path: Path) -> None:
    node = old.followers()[0]
    old.kill(node)
    where = f"127.0.0.1:{old.client_ports[node]}"
    said = program("backup", tmp_path / "x.backup", "--connect", where, code=1)
    assert where in said
    assert not list(tmp_path.glob("x.backup*"))
    assert program("backup", tmp_path / "x.backup", "--config", old.config)["node"] != str(node)


def test_a_survivors_snapshot_restores_a_cluster_that_lost_its_majority(old: Cluster, tmp_path: Path) -> None:
    """No leader, so no backup: but the newest snapshot file of any node is one."""
    old.execute(1, "SET", "k", "v")
    survivor = old.followers()[0]
    eventually(lambda: old.execute(survivor, "GET", "k") == "v", "the survivor has it", 10)
    old.client(survivor).execute_command("RAFT", "SNAPSHOT")
    old.kill(*old.ids)
    newest = max((old.directory / "data" / f"node-{survivor}").glob("snapshot-*.snap"))
    new = restored(tmp_path, newest)
    try:
        new.start()
        new.ready()
        assert new.execute(2, "GET", "k") == "v"
    finally:
        new.stop()


@pytest.mark.parametrize("remembers", [True, False], ids=["remembers its cluster", "data of 0.3.0"])
def test_an_old_member_cannot_mix_in(old: Cluster, tmp_path: Path, remembers: bool) -> None:
    """Bug: a node with the old data directory, at the right address and with the right name and id. It meets
    a node that has no leader yet, and would win its vote with the longer log."""
    file = tmp_path / "today.backup"
    old.execute(1, "SET", "k", "v")
    # Not from node 3, where the backup would leave a snapshot that names the cluster.
    program("backup", file, "--config", old.config, "--connect", f"127.0.0.1:{old.client_ports[1]}")
    old.execute(3, "SET", "k", "later than the backup")
    assert old.execute(3, "GET", "k") == "later than the backup"
    kept = old.data(3)
    eventually(lambda: ConfirmedFile(kept).cluster_id, "it has noted its cluster", 15)
    old.kill(*old.ids)
    if not remembers:
        (kept / "confirmed.json").unlink()
    new = restored(tmp_path, file)
    shutil.rmtree(new.data(3))
    shutil.copytree(kept, new.data(3))
    why = "restored from a backup" if remembers else "from before a restore"
    try:
        new.start(1)
        new.ready(1)
        new.start(3)
        new.ready(3)
        eventually(lambda: "the peer refuses this node" in new.log_of(3), "it is refused", 15)
        assert why in new.log_of(3)
        new.start(2)
        new.ready(2)
        leader = new.leader()
        assert leader in (1, 2)
        assert new.execute(leader, "GET", "k") == "v"
        eventually(lambda: why in new.log_of(leader), "the leader says why", 15)
        assert new.info(3)["leader_id"] == "0"
        assert new.execute(leader, "SET", "k", "new")
        new.kill(3)
        shutil.rmtree(new.data(3))
        new.execute(leader, "RAFT", "REMOVE", 3)
        new.execute(leader, *new.add_words(3))
        new.start(3)
        new.ready(3)
        eventually(lambda: new.execute(3, "GET", "k") == "new", "it joins with an empty directory", 30)
    finally:
        new.stop()


def lose_a_majority(old: Cluster) -> None:
    """Stops all nodes, before any snapshot. Only node 3 keeps its data."""
    eventually(lambda: ConfirmedFile(old.data(3)).cluster_id, "node 3 has noted its cluster", 15)
    old.kill(*old.ids)
    for node in (1, 2):
        shutil.rmtree(old.data(node))


def test_an_old_member_cannot_mix_into_a_cluster_that_was_founded_anew(old: Cluster) -> None:
    """After a start only confirmed.json tells the two clusters apart."""
    lose_a_majority(old)
    kept = old.data(3).rename(old.data(3).with_name("kept"))
    old.start()
    old.ready()
    eventually(lambda: ConfirmedFile(old.data(1)).cluster_id, "node 1 has noted the new one", 30)
    old.kill(*old.ids)
    shutil.rmtree(old.data(3))
    kept.rename(old.data(3))
    old.start(1, 3)
    old.ready(1, 3)
    eventually(lambda: "belong to different clusters" in old.log_of(3), "it is refused", 15)


def test_emptied_nodes_found_no_cluster_beside_an_old_member_and_ask_for_a_restore(old: Cluster) -> None:
    lose_a_majority(old)
    for node in (3, 1, 2):
        old.start(node)
        old.ready(node)
    eventually(
        lambda: "`super_node.py restore` the data directory" in old.log_of(2), "it says what to do", 30
    )
    assert [old.info(node)["leader_id"] for node in old.ids] == ["0"] * 3


def test_the_id_of_a_cluster_whose_logs_are_gone_keeps_nobody_from_founding(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 3)
    for node in cluster.ids:
        cluster.data(node).mkdir(parents=True)
        ConfirmedFile(cluster.data(node)).save({}, "gone")
    try:
        cluster.start()
        cluster.ready()
        assert cluster.execute(cluster.leader(), "SET", "k", "v")
    finally:
        cluster.stop()
