"""Disks that hang, fail, fill up or rot under real processes: strace delays and fails the system calls, a
small tmpfs is full. What the node promised stands; what it cannot promise it refuses, in time."""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import redis

from tests.support.asking import LIMIT_S, REFUSED, ask_all, word
from tests.support.cluster import Cluster, running
from tests.support.faults import injected
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

ENDS = ["fatal in thread", "stopped by a fatal error", "Traceback", "Error", "check the disk"]


SLACK_S = 0.8  # for a busy machine


# --- a full disk ----------------------------------------------------------------------------------------

FULL = ["waiting for space", "disk is full", "is full: writes are refused", "no space"]
BIG = "x" * 200_000


@contextlib.contextmanager
def small_disk(where: Path, size: str) -> Iterator[Callable[[str], None]]:
    """A tmpfs of that size; the function that is yielded gives it another size."""
    if os.geteuid() != 0:
        pytest.skip("needs root for a mount")
    where.mkdir(parents=True)
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={size}", "super-node-test", where],
        capture_output=True,
        text=True,
    )
    if mounted.returncode:
        pytest.skip(f"cannot mount a tmpfs: {mounted.stderr.strip()}")

    def resize(new: str) -> None:
        subprocess.run(["mount", "-o", f"remount,size={new}", where], check=True)

    try:
        yield resize
    finally:
        subprocess.run(["umount", "-l", where], check=True)


def is_full(cluster: Cluster, node: int) -> bool:
    return "waiting for space" in cluster.log_of(node)


def fill(cluster: Cluster, through: int, *victims: int) -> None:
    """Write until the victims' disks are full: about one log segment."""
    for number in range(600):
        if all(is_full(cluster, victim) for victim in victims):
            return
        cluster.execute(through, "SET", f"fill:{number % 10}", BIG)
    raise AssertionError("the disk never became full")


def follow(cluster: Cluster, node: int) -> int:
    """Make the node a follower; returns the leader."""
    eventually(lambda: cluster.leader() != node or not hand_over(cluster, node), "another leader", 20)
    return cluster.leader()


def hand_over(cluster: Cluster, node: int) -> bool:
    return bool(cluster.client(node).execute_command("RAFT", "TRANSFER"))


@pytest.mark.alone
def test_a_follower_with_a_full_disk_goes_on_as_far_as_it_can(tmp_path: Path) -> None:
    """It hears its leader, passes its clients' commands on, and catches up by itself."""
    with (
        small_disk(tmp_path / "data" / "node-1", "20m") as resize,
        running(tmp_path, allowed=FULL) as cluster,
    ):
        leader = follow(cluster, 1)
        fill(cluster, leader, 1)
        term = cluster.info(1)["term"]
        for number in range(30):
            cluster.execute(leader, "SET", "more", BIG + str(number))
        asked = [("SET", "a", "1"), ("GET", "more"), ("INCR", "n"), ("PING",)]
        for reply, seconds in ask_all([(cluster.client_ports[1], words) for words in asked], 10):
            assert word(reply) == "ok" and seconds < LIMIT_S, (reply, seconds)
        info = cluster.info(1)
        assert (info["term"], info["leader_id"]) == (term, str(leader)), "it took heartbeats for silence"
        behind = int(cluster.info(leader)["commit_index"]) - int(info["commit_index"])
        assert behind > 10, "nothing was refused: this test is about nothing"
        resize("80m")
        eventually(lambda: "there is space on the disk again" in cluster.log_of(1), "space", 10)
        cluster.agree()
        assert cluster.execute(1, "GET", "more") == BIG + "29"
        assert cluster.processes[1].poll() is None


@pytest.mark.alone
def test_a_leader_with_a_full_disk_hands_over(tmp_path: Path) -> None:
    with (
        small_disk(tmp_path / "data" / "node-1", "20m") as resize,
        running(tmp_path, allowed=FULL) as cluster,
    ):
        cluster.lead(1)
        for number in range(600):
            reply, seconds = ask_all([(cluster.client_ports[1], ("SET", f"f:{number % 10}", BIG))], 10)[0]
            assert seconds < LIMIT_S + SLACK_S and word(reply) in {"ok", *REFUSED}
            if is_full(cluster, 1):
                break
        eventually(lambda: cluster.leader() != 1, "another leader", 10)
        assert "handing leadership" in cluster.log_of(1)
        assert "stepped down" not in cluster.log_of(1), "nobody had to notice"
        assert cluster.execute(1, "SET", "after", "full") and cluster.execute(1, "GET", "after") == "full"
        resize("80m")
        cluster.agree()
        assert cluster.execute(1, "GET", "after") == "full"


@pytest.mark.alone
def test_a_majority_of_full_disks_refuses_writes_and_serves_reads(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with (
        small_disk(data / "node-1", "20m") as resize_1,
        small_disk(data / "node-2", "20m") as resize_2,
        running(tmp_path, allowed=FULL) as cluster,
    ):
        cluster.execute(1, "SET", "k", "v")
        number = 0
        while not all(is_full(cluster, node) for node in (1, 2)):
            number += 1
            assert number < 600
            reply, seconds = ask_all([(cluster.client_ports[3], ("SET", f"f:{number % 10}", BIG))], 10)[0]
            assert seconds < LIMIT_S + SLACK_S and word(reply) in {"ok", *REFUSED}, reply

        attempts, not_executed = itertools.count(), []

        def refused() -> bool:
            asked = [(port, f"no:{next(attempts)}") for port in cluster.client_ports.values()]
            answers = ask_all([(port, ("SET", key, "v")) for port, key in asked], 10)
            assert all(seconds < LIMIT_S + SLACK_S for _, seconds in answers)
            assert all(word(reply) in REFUSED for reply, _ in answers)
            clearly = ["is full; the command was not executed" in str(reply) for reply, _ in answers]
            not_executed.extend(key for (_, key), clear in zip(asked, clearly, strict=True) if clear)
            return all(clearly)

        eventually(refused, "a clear refusal on every node", 20)
        for _ in range(3):  # it stays so, and reads go on
            assert refused()
            reads = ask_all([(port, ("GET", "k")) for port in cluster.client_ports.values()], 10)
            assert [str(reply) for reply, _ in reads] == ["b'v'"] * 3, reads
        resize_1("80m")
        resize_2("80m")
        assert cluster.execute(1, "SET", "k", "later")
        cluster.agree()
        for node in cluster.ids:
            assert cluster.execute(node, "GET", "k") == "later"
            for key in not_executed:
                assert cluster.execute(node, "GET", key) is None


def test_a_node_votes_while_its_disk_is_full(tmp_path: Path) -> None:
    """Term and vote have their file already."""
    with (
        small_disk(tmp_path / "data" / "node-1", "60m") as resize,
        running(tmp_path, allowed=FULL) as cluster,
    ):
        leader = follow(cluster, 1)
        ballast = cluster.data(1) / "ballast"
        with ballast.open("wb", buffering=0) as file, contextlib.suppress(OSError):
            while True:
                file.write(bytes(4096))
        other = next(n for n in (2, 3) if n != leader)
        cluster.kill(leader)
        assert cluster.execute(other, "SET", "later", "yes"), "node 1 and the other are a majority"
        assert "hard-state: the disk is full" not in cluster.log_of(1)
        assert cluster.execute(1, "GET", "later") == "yes"
        resize("100m")
        cluster.start(leader)
        cluster.ready(leader)
        cluster.agree()


# --- OK waits for the disks of a majority ---------------------------------------------------------------


def test_no_ok_leaves_before_a_majority_has_synced(
    tmp_path: Path, require_tool: Callable[[str], str]
) -> None:
    """Each fdatasync of both followers takes 150 ms longer: so does each answer. With one it does not."""
    strace = require_tool("strace")
    slow_elections = {"election_timeout_ms": [1500, 3000]}
    with running(tmp_path, raft=slow_elections) as cluster, contextlib.ExitStack() as stack:
        leader = cluster.leader()

        def fastest() -> float:
            answers = []
            for number in range(8):
                (answer,) = ask_all([(cluster.client_ports[leader], ("SET", "k", number))], 10)
                assert word(answer[0]) == "ok"
                answers.append(answer[1])
            return min(answers)

        for number, follower in enumerate(cluster.followers()):
            log = next(cluster.data(follower).glob("log-*.seg"))
            pid = cluster.processes[follower].pid
            delay = "fdatasync:delay_exit=150000"
            stack.enter_context(injected(strace, pid, delay, tmp_path / f"strace-{follower}", log))
            assert (fastest() >= 0.15) is (number == 1)


FILES = {
    "log": ("log-*.seg", "fdatasync"),
    "hard state": ("hard-state.tmp", "fsync"),
}


@pytest.mark.parametrize("kind", FILES)
def test_a_failed_sync_ends_the_node_and_is_never_repeated(
    tmp_path: Path, require_tool: Callable[[str], str], kind: str
) -> None:
    """strace writes down every sync of the file; the one that failed is the last."""
    strace = require_tool("strace")
    pattern, call = FILES[kind]
    with running(tmp_path, allowed=ENDS) as cluster:
        leader = cluster.leader()
        victim = cluster.followers()[0]
        with Load(cluster, threads=2) as load:
            load.progress(10)
            file = next(cluster.data(victim).glob(pattern))
            # The third: those before it succeed, and those after it would.
            when = 3 if kind == "log" else 1
            output = tmp_path / "strace"
            fault = f"{call}:error=EIO:when={when}"
            with injected(strace, cluster.processes[victim].pid, fault, output, file):
                if kind == "hard state":
                    with contextlib.suppress(redis.RedisError):  # if it was to be the victim
                        cluster.execute(leader, "RAFT", "TRANSFER")
                assert cluster.exit_code(victim) == 1
            load.progress(10)
            load.stop()
        syncs = [line for line in output.read_text().splitlines() if "sync(" in line]
        assert sum("(INJECTED)" in line for line in syncs) == 1, syncs
        assert "(INJECTED)" in syncs[-1], syncs
        assert str(file).removesuffix(".tmp") in cluster.log_of(victim)
        cluster.start(victim)
        cluster.ready(victim)
        load.check(cluster)
        cluster.agree()


@pytest.mark.parametrize("call", ["fdatasync", "fsync"])
def test_a_snapshot_that_cannot_be_synced_ends_the_node_and_never_counts(
    tmp_path: Path, require_tool: Callable[[str], str], call: str
) -> None:
    """The child fails; what it wrote goes, the log stays, and the next start takes another."""
    strace = require_tool("strace")
    quiet = {"interval_ms": 600_000}  # nothing else is applied: the file's name is known in advance
    with running(tmp_path, count=1, allowed=[*ENDS, "snapshot of entry"], rewards=quiet) as cluster:
        for number in range(12):
            cluster.execute(1, "SET", f"k:{number}", BIG)
        file = cluster.data(1) / f"snapshot-{cluster.execute(1, 'RAFT', 'DIGEST')[0]:016d}.taking.tmp"
        pid = cluster.processes[1].pid
        with injected(strace, pid, f"{call}:error=EIO", tmp_path / "strace", file):
            with contextlib.suppress(redis.RedisError):
                cluster.client(1).execute_command("RAFT", "SNAPSHOT")
            assert cluster.exit_code(1) == 1
        assert "snapshot" in cluster.log_of(1)[cluster.log_of(1).index("fatal in thread") :]
        assert not list(cluster.data(1).glob("snapshot-*.snap"))
        cluster.start(1)
        cluster.ready(1)
        assert cluster.execute(1, "GET", "k:11") == BIG
        assert cluster.execute(1, "RAFT", "SNAPSHOT") in (True, "OK")
        assert not list(cluster.data(1).glob("*.taking.tmp"))
