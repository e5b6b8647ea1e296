"""A disk hangs under a node: its clients are told in time, and nothing is lost."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.asking import REFUSED, ask_all, word
from tests.support.cluster import running
from tests.support.faults import injected
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


ENDS = ["fatal in thread", "stopped by a fatal fault", "Traceback", "Error", "is the disk ill"]

ELECTION_S = 1.5  # the longest election timeout; a busy machine must ask its questions before the node ends

SLACK_S = 0.8  # for a busy machine


@pytest.mark.parametrize("whom", ["leader", "follower"])
def test_a_node_whose_disk_hangs_answers_its_clients_and_ends(
    tmp_path: Path, require_tool: Callable[[str], str], whom: str
) -> None:
    """Gone within two election timeouts; what was in the log is INDETERMINATE, nothing is served."""
    strace = require_tool("strace")
    with running(tmp_path, allowed=ENDS, raft={"election_timeout_ms": [750, 1500]}) as cluster:
        victim = cluster.leader() if whom == "leader" else cluster.followers()[0]
        others = [n for n in cluster.ids if n != victim]
        cluster.execute(victim, "SET", "k", "before")
        port = cluster.client_ports[victim]
        log = next(cluster.data(victim).glob("log-*.seg"))
        with Load(cluster, threads=2) as load:
            load.progress(10)
            hang = "fdatasync:delay_enter=5s"
            began = time.monotonic()
            with injected(strace, cluster.processes[victim].pid, hang, tmp_path / "strace", log):
                questions = [("SET", "k", "hung"), ("GET", "k"), ("INCR", "n"), ("SET", "a", "b")]
                answers = ask_all([(port, words) for words in questions], 2 * ELECTION_S + SLACK_S)
                eventually(lambda: refuses(port), "a closed client port", 10)
                took = time.monotonic() - began
                assert cluster.exit_code(victim, 15) == 1  # strace lets no thread go before its delay is over
            assert took < 2 * ELECTION_S + SLACK_S, f"it took {took:.2f} s"
            assert {word(reply) for reply, _ in answers} <= {*REFUSED, "ok"}, answers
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
