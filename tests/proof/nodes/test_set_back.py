"""A node comes back with less than it has confirmed: an older image of its machine, a disk that lied."""

from __future__ import annotations

import json
import shutil
import signal
import subprocess
from contextlib import AbstractContextManager
from pathlib import Path

import pytest
import redis

import super_node.cli.replace
from super_node.cli.replace import ReplaceError
from super_node.settings import load_settings
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.members import wait_for_voter
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
LESS = "has less than it once confirmed"


def write(cluster: Cluster, count: int) -> None:
    leader = cluster.leader()
    for _ in range(count):
        cluster.execute(leader, "INCR", "n")
    cluster.agree()


def take_image(cluster: Cluster, node: int) -> None:
    cluster.pause(node)
    shutil.copytree(cluster.data(node), cluster.directory / f"image-{node}")
    cluster.resume(node)


def set_back(cluster: Cluster, node: int) -> None:
    shutil.rmtree(cluster.data(node))
    (cluster.directory / f"image-{node}").rename(cluster.data(node))


def wait_for_refusal(cluster: Cluster, node: int) -> None:
    eventually(lambda: LESS in cluster.info(node).get("refusal", ""), "a refusal", 20)
    assert f"`super_node.py replace --id {node}`" in cluster.log_of(node)


def replace(cluster: Cluster, node: int) -> None:
    cluster.kill(node)
    cluster.leader()
    command = [*PROGRAM, "replace", "--id", str(node), "--config", str(cluster.config)]
    subprocess.run(command, cwd=ROOT, check=True, timeout=60)
    cluster.start(node)
    wait_for_voter(cluster, node)


def patient(directory: Path, *, fsync: bool = True) -> AbstractContextManager[Cluster]:
    return running(
        directory,
        allowed=[LESS],
        raft={"election_timeout_ms": [1000, 1500]},
        rewards={"interval_ms": 60_000},
        storage={"segment_bytes": 65536, "fsync": fsync},
    )


def test_it_makes_no_majority_with_the_node_that_has_missed_writes(tmp_path: Path) -> None:
    """That node has been restarted, and has never led: it knows of the other by pings and from its disk."""
    with patient(tmp_path) as cluster:
        write(cluster, 1)
        leader, (victim, away) = cluster.leader(), cluster.followers()
        take_image(cluster, victim)
        write(cluster, 5)
        identity = json.loads((cluster.data(victim) / "identity.json").read_text())["identity"]
        notes, index = cluster.data(away) / "confirmed.json", cluster.digests()[victim][0]
        eventually(
            lambda: json.loads(notes.read_text())["marks"].get(identity, [0, 0])[1] >= index, "a note", 20
        )
        cluster.kill(away)
        write(cluster, 50)
        cluster.kill(leader, victim)
        set_back(cluster, victim)
        cluster.start(victim, away)
        wait_for_refusal(cluster, victim)
        eventually(lambda: f"node {victim} {LESS}" in cluster.log_of(away), "a word of the other", 20)
        with pytest.raises(redis.exceptions.ClusterDownError):
            cluster.client(away).get("n")
        cluster.start(leader)
        replace(cluster, victim)
        assert cluster.execute(victim, "GET", "n") == "56"


def test_a_leader_is_refused_too_until_somebody_accepts_the_loss(tmp_path: Path) -> None:
    with patient(tmp_path) as cluster:
        write(cluster, 1)
        victim = cluster.leader()
        take_image(cluster, victim)
        write(cluster, 5)
        cluster.kill(victim)
        set_back(cluster, victim)
        cluster.start(victim)
        wait_for_refusal(cluster, victim)
        cluster.kill(*cluster.ids, sig=signal.SIGTERM)
        cluster.start(victim)
        wait_for_refusal(cluster, victim)  # although nobody is there to tell it
        with pytest.raises(ReplaceError, match=r"delete confirmed\.json"):
            super_node.cli.replace.replace(
                load_settings(cluster.config), victim % 3 + 1, cluster.config, print
            )
        cluster.kill(victim)
        for node in cluster.ids:
            (cluster.data(node) / "confirmed.json").unlink()
        cluster.start()
        cluster.ready()
        assert cluster.execute(victim, "GET", "n") == "6"


@pytest.mark.parametrize("fsync", [True, False])
def test_a_log_that_was_cut_is_refused_unless_it_promised_nothing(tmp_path: Path, fsync: bool) -> None:
    """To the node itself the cut looks like a torn tail."""
    with patient(tmp_path, fsync=fsync) as cluster:
        write(cluster, 20)
        leader, victim = cluster.leader(), cluster.followers()[0]
        cluster.kill(victim)
        segment = max(cluster.data(victim).glob("log-*.seg"))
        content = segment.read_bytes()
        segment.write_bytes(content.rstrip(b"\0")[:-300].ljust(len(content), b"\0"))
        cluster.start(victim)
        if fsync:
            wait_for_refusal(cluster, victim)
        else:
            cluster.agree()
            assert f"node {victim} has lost entries that it had acknowledged" in cluster.log_of(leader)
        assert cluster.leader() == leader
