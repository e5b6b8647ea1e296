"""A follower that the log no longer reaches gets a snapshot, whoever dies meanwhile (paper section 7)."""

from __future__ import annotations

import random
from pathlib import Path
from typing import Any

import pytest

from tests.support.asking import ask_all, word
from tests.support.cluster import Cluster, running
from tests.support.installs import (
    LARGE,
    ON_REQUEST,
    PATIENT,
    fill,
    installs,
    kill_leave,
    node_with,
    start_of_log,
    wrapped,
)
from tests.support.load import Load
from tests.support.members import voters
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
CALM = {"interval_ms": 60_000}
STEADY: dict[str, Any] = {"storage": ON_REQUEST, "raft": PATIENT, "rewards": CALM}
SLOWLY = wrapped(
    "super_node.raft.storage.snapshots", "NewSnapshotFile.write", before="time.sleep(len(args[1]) / 6e6)"
)  # 6 MB/s


FILE, LOG = "super_node.raft.storage.snapshots", "super_node.raft.storage.log_store"
KILLS = {
    "with the first chunk": wrapped(FILE, "NewSnapshotFile.write", after="die()"),
    "while it loads": wrapped(
        "super_node.raft.worker.snapshot_receiver", "SnapshotReceiver._load", before="die()"
    ),
    "before its file has a name": wrapped(FILE, "NewSnapshotFile.put_in_place", before="die()"),
    "before the log is emptied": wrapped(LOG, "LogStore.reset", before="die()"),
    "with the log half emptied": wrapped("super_node.raft.storage.segments", "remove", after="die()"),
    "after the log was emptied": wrapped(LOG, "LogStore.reset", after="die()"),
    "with the first entries behind": wrapped(
        LOG, "LogStore.append", after="args[0].first_index - 1 and die()"
    ),
}


def outrun(cluster: Cluster, last: int) -> None:
    """Write, and have every living node take snapshots, until no log goes back to the entry behind `last`."""
    leader = cluster.leader()
    for _ in range(2):
        for number in range(4):
            cluster.execute(leader, "SET", f"large:{number}", LARGE)
        for node in cluster.alive():
            assert cluster.client(node).execute_command("RAFT", "SNAPSHOT") == "OK"
    for node in cluster.alive():
        eventually(lambda node=node: start_of_log(cluster, node) > last + 1, "a shorter log", 30)  # type: ignore[misc]


def incoming_bytes(cluster: Cluster, node: int) -> int:
    """The size of the file that this node is just receiving; 0 if it receives none."""
    sizes = [0]
    for path in cluster.data(node).glob("*.incoming.tmp"):
        try:
            sizes.append(path.stat().st_size)
        except FileNotFoundError:  # just done
            continue
    return max(sizes)


def memory_kb(cluster: Cluster, node: int, what: str) -> int:
    """VmRSS, or VmHWM (the most since it was reset), of a node."""
    status = Path(f"/proc/{cluster.processes[node].pid}/status").read_text()
    return int(next(line.split()[1] for line in status.splitlines() if line.startswith(what)))


def reset_high_water(cluster: Cluster, node: int) -> None:
    """VmHWM begins anew."""
    Path(f"/proc/{cluster.processes[node].pid}/clear_refs").write_text("5")


def test_kill_9_of_the_receiver_at_each_step_of_an_install(tmp_path: Path) -> None:
    """Whatever a crash leaves, the next start makes a whole node of it."""
    with running(tmp_path, **STEADY) as cluster:
        leader, victim = cluster.leader(), cluster.followers()[0]
        term = cluster.info(leader)["term"]
        fill(cluster, 1)
        for when, patch in KILLS.items():
            for number in range(4):  # so that the victim's log has several files
                cluster.execute(leader, "SET", f"large:{number}", "x" * 40_000)
            cluster.agree()
            outrun(cluster, kill_leave(cluster, victim))
            cluster.start(victim, program=node_with(patch))
            cluster.execute(leader, "SET", when, "meanwhile")
            assert cluster.exit_code(victim) == -9, when
            cluster.start(victim)
            cluster.ready(victim)
            cluster.agree()
            assert cluster.client(victim).get(when) == "meanwhile"
            assert not list(cluster.data(victim).glob("*.incoming.tmp")), when
            assert start_of_log(cluster, victim) > 1
        assert cluster.info(leader)["term"] == term, "nobody was disturbed"


@pytest.mark.parametrize(("step", "call"), [("write", "args[0]._disk.pwrite"), ("put_in_place", "os.rename")])
def test_clients_are_answered_when_the_disk_hangs_under_a_snapshot(
    tmp_path: Path, step: str, call: str
) -> None:
    hang = f"{call} = lambda *_: (print('it hangs', flush=True), time.sleep(60))"
    with running(tmp_path, **STEADY) as cluster:
        victim = cluster.followers()[0]
        outrun(cluster, kill_leave(cluster, victim))
        cluster.start(victim, program=node_with(wrapped(FILE, f"NewSnapshotFile.{step}", before=hang)))
        eventually(lambda: "it hangs" in cluster.log_of(victim), "the hang", 30)
        port = cluster.client_ports[victim]
        answers = ask_all([(port, ("SET", "k", "v")), (port, ("GET", "k"))], 10)
        assert [word(reply) for reply, _ in answers] == ["CLUSTERDOWN"] * 2
        assert cluster.processes[victim].poll() is None
        cluster.kill(victim)


def test_kill_9_of_the_receiver_at_random_moments_under_load(tmp_path: Path) -> None:
    rng = random.Random(str(tmp_path))
    with running(tmp_path, **STEADY) as cluster:
        cluster.leader()
        victim = cluster.followers()[0]
        fill(cluster, 4)
        outrun(cluster, kill_leave(cluster, victim))
        with Load(cluster, threads=2) as load:
            for _ in range(4):
                goal = rng.randrange(1, 4_000_000)
                cluster.start(victim, program=node_with(SLOWLY))
                eventually(
                    lambda goal=goal: incoming_bytes(cluster, victim) >= goal or installs(cluster, victim),  # type: ignore[misc]
                    "a part of a snapshot",
                    30,
                )
                cluster.kill(victim)
                load.progress(10)
            cluster.start(victim)
            cluster.ready(victim)
            load.progress(10)
        eventually(
            lambda: installs(cluster, victim) or "loaded the snapshot" in cluster.log_of(victim), timeout_s=30
        )
        load.check(cluster)
        cluster.agree()


def test_kill_9_of_the_leader_in_the_middle_of_an_install(tmp_path: Path) -> None:
    """The next leader begins anew with its own file; until that has come it has no quorum to commit with."""
    with running(tmp_path, storage=ON_REQUEST, rewards=CALM) as cluster:
        leader = cluster.leader()
        away, other = cluster.followers()
        fill(cluster, 4)
        outrun(cluster, kill_leave(cluster, away))
        cluster.start(away, program=node_with(SLOWLY))
        eventually(lambda: incoming_bytes(cluster, away) > 1_000_000, "a part of a snapshot", 30)
        cluster.kill(leader)
        assert cluster.leader() == other, "the other lacks entries"
        cluster.execute(other, "SET", "after", "it", idempotent=True, timeout_s=40)
        assert f"from node {other}, " in cluster.log_of(away)
        assert installs(cluster, away) == 1
        cluster.start(leader)
        cluster.ready(leader)
        cluster.agree()
        assert cluster.client(away).get("after") == "it"


def test_a_new_member_gets_configuration_and_sessions_with_the_snapshot(tmp_path: Path) -> None:
    with running(tmp_path, allowed=["not a member"], **STEADY) as cluster:
        leader = cluster.leader()
        assert cluster.execute(leader, "ONCE", "session", 7, "INCRBY", "counted", 5) == 5
        cluster.execute(leader, "INCRBY", "counted", 10)
        cluster.execute(leader, "SET", "fleeting", "yes", "PX", 3_600_000)
        words = cluster.prepare(4)
        outrun(cluster, 1)
        with Load(cluster, threads=2) as load:
            cluster.start(4)
            cluster.ready(4)
            assert cluster.execute(leader, *words, "AUTO") == "OK"
            eventually(lambda: "4" in voters(cluster, leader), "node 4 votes", 30)
            load.progress(10)
        assert installs(cluster, 4) == 1
        assert cluster.execute(4, "ONCE", "session", 7, "INCRBY", "counted", 5) == 5, "the first answer"
        assert cluster.execute(4, "GET", "counted") == "15"
        assert 0 < cluster.execute(4, "PTTL", "fleeting") <= 3_600_000
        load.check(cluster)
        cluster.agree()
        # Its vote and its copy of the session table count: it and one other go on without the rest.
        cluster.kill(next(n for n in cluster.followers() if n != 4))
        assert cluster.execute(4, "ONCE", "session", 7, "INCRBY", "counted", 5, timeout_s=30) == 5


def test_a_follower_that_was_away_learns_the_members_from_the_snapshot(tmp_path: Path) -> None:
    """The changes are compacted away, and so are the nodes that it knew."""
    with running(tmp_path, allowed=["not a member"], **STEADY) as cluster:
        leader = cluster.leader()
        away, gone = cluster.followers()
        for new in (4, 5):
            words = cluster.prepare(new)
            cluster.start(new)
            cluster.ready(new)
            assert cluster.execute(leader, *words, "AUTO") == "OK"
            eventually(lambda new=new: str(new) in voters(cluster, leader), "it votes", 30)  # type: ignore[misc]
        last = kill_leave(cluster, away)
        assert cluster.execute(leader, "RAFT", "REMOVE", gone) == "OK"
        cluster.kill(gone)
        cluster.ids.remove(gone)
        del cluster.processes[gone]
        outrun(cluster, last)
        cluster.start(away)
        cluster.ready(away)
        cluster.agree()
        expected = [str(n) for n in sorted([leader, away, 4, 5])]
        assert installs(cluster, away) == 1
        # INFO shows what the last turn published: a moment after the first answer of the new state.
        eventually(lambda: voters(cluster, away) == expected, "the members of the snapshot", 5)
        cluster.execute(leader, "SET", "one", "more")
        cluster.agree()
        assert cluster.client(away).execute_command("RAFT", "SNAPSHOT") == "OK"
        cluster.kill(away)
        cluster.start(away)
        cluster.ready(away)
        assert voters(cluster, away) == expected, "kept in its own snapshot"
        assert "the log decides" in cluster.log_of(away)
        cluster.agree()


def test_a_large_snapshot_costs_the_leader_no_memory_and_no_heartbeat(tmp_path: Path) -> None:
    """A file of 30 MB, one chunk of which is on the way at a time."""
    with running(tmp_path, storage=ON_REQUEST, rewards=CALM) as cluster:
        leader, away = cluster.leader(), cluster.followers()[0]
        fill(cluster, 30)
        outrun(cluster, kill_leave(cluster, away))
        size = max(path.stat().st_size for path in cluster.data(leader).glob("*.snap"))
        assert size > 28_000_000
        with Load(cluster, threads=2) as load:
            load.progress(20)
            term = cluster.info(leader)["term"]
            reset_high_water(cluster, leader)
            before = memory_kb(cluster, leader, "VmRSS")
            began = load.acked
            cluster.start(away)
            eventually(lambda: installs(cluster, away), "the install", 60)
            assert load.acked > began, "clients stood still"
            load.progress(20)
            grown = memory_kb(cluster, leader, "VmHWM") - before
            assert cluster.info(leader)["term"] == term, "an election"
        assert grown < 12_000, f"{grown} KB more for a snapshot of {size / 1024:.0f} KB"
        load.check(cluster)
        cluster.agree()
