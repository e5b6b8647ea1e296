"""`super_node.py replace`: a damaged log, a damaged vote, a wiped disk; cut short anywhere, and run again."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from super_node.cli.replace import ReplaceError, replace
from super_node.raft.settings import ConfigError
from super_node.raft.storage.record import decode_header, scan_segment
from super_node.settings import load_settings
from tests.support.cluster import ROOT, Cluster, running
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]
# What the logs say of a node with damaged data, and of one with new data before the others know it again.
EXPECTED = ["cannot start: .*damaged at byte", "refused by the others", "has lost its data directory"]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes with a log of several files. Each test leaves them as it found them."""
    directory = tmp_path_factory.mktemp("replace")
    sections = {"storage": {"segment_bytes": 65536}, "raft": {"election_timeout_ms": [1000, 2000]}}
    with running(directory, allowed=EXPECTED, **sections) as cluster:
        leader = cluster.leader()
        for number in range(400):
            cluster.execute(leader, "SET", f"k{number % 50}", f"{number}" * 300, idempotent=True)
        cluster.agree()
        yield cluster


def logs(cluster: Cluster, node: int) -> list[Path]:
    return sorted(cluster.data(node).glob("log-*.seg"))


def rot_log(cluster: Cluster, node: int) -> Path:
    """A flipped bit in a record that others follow."""
    files = logs(cluster, node)
    path = files[len(files) // 2]
    blob = path.read_bytes()
    first, _ = decode_header(blob)
    content = bytearray(blob)
    content[scan_segment(blob, first, 0).offsets[3] + 40] ^= 8
    path.write_bytes(content)
    return path


def rot_vote(cluster: Cluster, node: int) -> Path:
    path = cluster.data(node) / "hard-state"
    content = bytearray(path.read_bytes())
    content[17] ^= 1
    path.write_bytes(content)
    return path


def command(config: Path, node: int) -> str:
    return f"super_node.py replace --id {node} --config {config}"


def run(command: str) -> tuple[int, str, str]:
    """What a command line of the program gives: its exit code, standard output and standard error."""
    words = [sys.executable, *shlex.split(command)]
    done = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, timeout=110, check=False)
    return done.returncode, done.stdout, done.stderr


def comes_back(cluster: Cluster, node: int) -> None:
    """The node gets everything again, and votes."""
    cluster.start(node)
    cluster.ready(node)
    eventually(
        lambda: str(node) in cluster.info(cluster.leader())["voters"].split(","), f"the vote of {node}", 60
    )
    assert cluster.execute(node, "GET", "k49") == "399" * 300
    cluster.agree()


@pytest.mark.parametrize("damage", [rot_log, rot_vote])
def test_a_damaged_node_says_what_to_type_and_that_brings_it_back(
    cluster: Cluster, damage: Callable[[Cluster, int], Path]
) -> None:
    victim = cluster.followers()[0]
    cluster.kill(victim)
    path = damage(cluster, victim)
    damaged = path.read_bytes()
    cluster.start(victim)
    assert cluster.exit_code(victim, 90) == 1
    told = cluster.log_of(victim)
    assert f"{path}: damaged at byte" in told
    advice = re.findall(r"run `(.*)`, which rebuilds this node", told)[-1]
    assert advice == command(cluster.config, victim)
    cluster.execute(cluster.leader(), "DEL", "counter:0", "counter:1")
    with Load(cluster, threads=2) as load:
        load.progress(20)
        code, out, err = run(advice)
        assert code == 0, err
        assert f"super_node.py --id {victim} --config {cluster.config}" in out
        load.progress(20)
        comes_back(cluster, victim)
        load.stop()
    load.check(cluster)
    (kept,) = cluster.data(victim).parent.glob(f"node-{victim}.replaced-*")
    assert (kept / path.name).read_bytes() == damaged, "nothing is deleted"
    shutil.rmtree(kept)


def test_a_wiped_disk_comes_back_and_its_vote_counts(cluster: Cluster) -> None:
    """Also with a config.yaml that knows only one of the others: the cluster names the rest."""
    victim, other = cluster.followers()
    leader = cluster.leader()
    cluster.kill(victim)
    shutil.rmtree(cluster.data(victim))
    shorter = yaml.safe_load(cluster.config.read_text())
    shorter["cluster"]["nodes"] = [cluster.addresses[victim], cluster.addresses[other]]
    old = cluster.directory / "old.yaml"
    old.write_text(yaml.safe_dump(shorter))
    code, out, err = run(f"{command(old, victim)} --json")
    assert code == 0, err
    told = json.loads(out)
    assert (told["id"], told["old_data"], told["directory"]) == (victim, None, str(cluster.data(victim)))
    assert told["start"] == f"super_node.py --id {victim} --config {old}"
    founding = json.loads((cluster.data(victim) / "identity.json").read_bytes())["founding"]
    assert sorted(each["id"] for each in founding) == sorted((other, leader)), "it founds no cluster itself"
    comes_back(cluster, victim)
    cluster.kill(leader)
    assert eventually(lambda: cluster.leader() in (victim, other), "a leader by its vote")
    cluster.start(leader)
    cluster.ready(leader)
    cluster.agree()


class CutShort(Exception):
    """The command ends here."""


def test_cut_short_after_any_step_it_is_run_again(cluster: Cluster) -> None:
    victim = cluster.followers()[0]
    cluster.kill(victim)
    rot_vote(cluster, victim)
    settings = load_settings(cluster.config)
    steps = []
    for last in range(1, 20):
        told: list[str] = []

        def tell(what: str, told: list[str] = told, last: int = last) -> None:
            told.append(what)
            if len(told) == last:
                raise CutShort

        try:
            replace(settings, victim, cluster.config, tell)
            break
        except CutShort:
            steps.append(told[-1])
    assert len(steps) == 5, steps
    assert len(list(cluster.data(victim).parent.glob(f"node-{victim}.replaced-*"))) == 1, "one old directory"
    comes_back(cluster, victim)
    shutil.rmtree(next(cluster.data(victim).parent.glob(f"node-{victim}.replaced-*")))


def test_killed_in_the_middle_and_the_node_started_it_is_run_again(cluster: Cluster) -> None:
    """As under a supervisor, which starts the node whatever its data directory is like just then."""
    victim = cluster.followers()[0]
    cluster.kill(victim)
    rot_log(cluster, victim)
    words = [sys.executable, *shlex.split(command(cluster.config, victim))]
    for lines in (2, 4):
        with subprocess.Popen(words, cwd=ROOT, stderr=subprocess.PIPE, text=True) as process:
            assert process.stderr is not None
            told = [process.stderr.readline() for _ in range(lines)]
            process.send_signal(signal.SIGKILL)
        assert all(line.startswith("✓") for line in told), told
        cluster.start(victim)
        eventually(lambda: victim not in cluster.alive() or cluster.client(victim).ping(), "its start")
        if victim in cluster.alive():
            cluster.kill(victim)
    code, _, err = run(command(cluster.config, victim))
    assert code == 0, err
    comes_back(cluster, victim)
    for kept in cluster.data(victim).parent.glob(f"node-{victim}.replaced-*"):
        shutil.rmtree(kept)


def test_it_refuses_before_it_changes_anything(cluster: Cluster, tmp_path: Path) -> None:
    leader, (victim, other) = cluster.leader(), cluster.followers()
    code, _, err = run(command(cluster.config, victim))
    assert code == 1 and f"node {victim} is running: stop it first" in err
    shorter = yaml.safe_load(cluster.config.read_text())

    def refusal(**changes: object) -> str:
        config = tmp_path / "config.yaml"
        config.write_text(yaml.safe_dump({**shorter, "cluster": {**shorter["cluster"], **changes}}))
        with pytest.raises((ReplaceError, ConfigError)) as caught:
            replace(load_settings(config), victim, config, lambda _: None)
        return str(caught.value)

    cluster.kill(victim)
    me = cluster.addresses[victim]
    assert "restore" in refusal(nodes=[me]), "nobody else is known"
    assert "belongs to cluster" in refusal(name="another")
    taken = {**me, "raft_port": cluster.addresses[leader]["raft_port"]}
    assert "port" in refusal(nodes=[taken, cluster.addresses[other]]), "the address of another member"
    cluster.kill(other)
    eventually(lambda: cluster.info(leader)["role"] != "leader", "a leader without a quorum")
    assert f"no quorum without node {victim}" in refusal()
    cluster.start(victim, other)
    cluster.ready(victim, other)
    assert cluster.data(victim).is_dir()
    assert not list(cluster.data(victim).parent.glob("*.replaced-*"))
    cluster.agree()
