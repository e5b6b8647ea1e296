"""A disk or a system call fails under a node: it ends loudly, or waits if that is right; nothing is lost."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.asking import LIMIT_S, ask_all, word
from tests.support.cluster import running
from tests.support.faults import injected
from tests.support.load import Load

pytestmark = pytest.mark.process


FAULTS = {
    "fdatasync": ("fdatasync:error=EIO", r"\d+\.log: fsync failed|fsync failed"),
    "write": ("pwrite64:error=EIO", "cannot write"),
    "poll": ("epoll_wait:error=EBADF", "Bad file descriptor"),
}


# A follower whose fdatasync fails: test_disk.py.
@pytest.mark.parametrize(
    ("fault", "whom"),
    [("fdatasync", "leader"), ("write", "follower"), ("poll", "leader")],
)
def test_a_failing_system_call_ends_the_node_and_loses_nothing(
    tmp_path: Path, require_tool: Callable[[str], str], fault: str, whom: str
) -> None:
    strace = require_tool("strace")
    inject, says = FAULTS[fault]
    ends = [
        "fatal in thread",
        "stopped by a fatal error",
        "Traceback",
        "Error",
        says,
        r"thread clients-\w+ failed",
    ]
    with running(tmp_path, allowed=ends) as cluster:
        victim = cluster.leader() if whom == "leader" else cluster.followers()[0]
        with Load(cluster, threads=3) as load:
            load.progress(20)
            with injected(strace, cluster.processes[victim].pid, inject, tmp_path / "strace"):
                assert cluster.exit_code(victim) == 1
            load.progress(20)
            load.stop()
        log = cluster.log_of(victim)
        assert "fatal in thread" in log
        assert says.split("|")[-1] in log, log[-2000:]
        if fault != "poll":
            assert f"{tmp_path}/data/node-{victim}/" in log[log.index("fatal in thread") :], (
                "the file is not named"
            )
        cluster.start(victim)
        cluster.ready(victim)
        load.check(cluster)
        cluster.agree()


def test_a_vote_that_cannot_be_stored_is_not_given(
    tmp_path: Path, require_tool: Callable[[str], str]
) -> None:
    """The hard state's fsync fails in an election: the node ends instead of voting; no majority is left."""
    strace = require_tool("strace")
    with running(tmp_path, allowed=["fatal", "Traceback", "Error", "hard-state"]) as cluster:
        leader = cluster.leader()
        victim, other = cluster.followers()
        cluster.execute(leader, "SET", "k", "v")
        # On that file alone: the segment preparer may still be about its own.
        file = tmp_path / "data" / f"node-{victim}" / "hard-state.tmp"
        with injected(strace, cluster.processes[victim].pid, "fsync:error=EIO", tmp_path / "strace", file):
            cluster.kill(leader)
            assert cluster.exit_code(victim) == 1
        assert "hard-state" in cluster.log_of(victim)
        replies = ask_all([(cluster.client_ports[other], ("GET", "k"))], LIMIT_S)
        assert word(replies[0][0]) == "CLUSTERDOWN"
        cluster.start(victim)
        cluster.ready(victim)
        assert cluster.execute(other, "GET", "k") == "v"
