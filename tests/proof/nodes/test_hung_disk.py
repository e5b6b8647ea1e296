"""A disk hangs under a node: its clients are told in time, and nothing is lost."""

from __future__ import annotations

import socket
import time
from pathlib import Path

import pytest

from tests.support.asking import REFUSED, ask_all, word
from tests.support.cluster import running
from tests.support.installs import node_with
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


ENDS = ["fatal in thread", "stopped by a fatal error", "Traceback", "Error", "check the disk"]

ELECTION_S = 1.5  # the longest election timeout; a busy machine must ask its questions before the node ends

SLACK_S = 0.8  # for a busy machine


# The log's fdatasync hangs once the directory has a file named after the node's process. strace could delay
# the call, but it stops the node at every other system call too, which takes seconds on a busy machine.
HANGS = """
def fdatasync(fd, real=os.fdatasync):
    is_log = os.readlink(f"/proc/self/fd/{{fd}}").endswith(".seg")
    if is_log and os.path.exists(os.path.join({directory!r}, str(os.getpid()))):
        print("it hangs", flush=True)
        time.sleep(60)
    real(fd)
os.fdatasync = fdatasync
"""


@pytest.mark.parametrize("whom", ["leader", "follower"])
@pytest.mark.alone
def test_a_node_whose_disk_hangs_answers_its_clients_and_ends(tmp_path: Path, whom: str) -> None:
    """Gone within two election timeouts; what was in the log is INDETERMINATE, nothing is served."""
    program = node_with(HANGS.format(directory=str(tmp_path)))
    with running(
        tmp_path, allowed=ENDS, program=program, raft={"election_timeout_ms": [750, 1500]}
    ) as cluster:
        victim = cluster.leader() if whom == "leader" else cluster.followers()[0]
        others = [n for n in cluster.ids if n != victim]
        cluster.execute(victim, "SET", "k", "before")
        port = cluster.client_ports[victim]
        log = next(cluster.data(victim).glob("log-*.seg"))
        with Load(cluster, threads=2) as load:
            load.progress(10)
            (tmp_path / str(cluster.processes[victim].pid)).touch()
            eventually(lambda: "it hangs" in cluster.log_of(victim), "the hang", 30)
            began = time.monotonic()
            questions = [("SET", "k", "hung"), ("GET", "k"), ("INCR", "n"), ("SET", "a", "b")]
            answers = ask_all([(port, words) for words in questions], 2 * ELECTION_S + SLACK_S)
            eventually(lambda: refuses(port), "a closed client port", 10)
            took = time.monotonic() - began
            assert took < 2 * ELECTION_S + SLACK_S, f"it took {took:.2f} s"
            assert cluster.exit_code(victim, 15) == 1  # while the call still hangs
            assert {word(reply) for reply, _ in answers} <= REFUSED, answers
            load.progress(20)
            load.stop()
        told = cluster.log_of(victim)
        assert f"{log}: fdatasync has not returned for 2." in told, told[-2000:]
        assert cluster.execute(others[0], "GET", "k") in ("before", "hung")
        cluster.start(victim)
        cluster.ready(victim)
        load.check(cluster)
        cluster.agree()


def refuses(port: int) -> bool:
    """Whether nobody listens there."""
    try:
        socket.create_connection(("127.0.0.1", port), 1).close()
    except ConnectionRefusedError:
        return True
    return False
