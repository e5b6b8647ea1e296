"""A disk stalls or hangs under a node: its clients get their errors in time, and nothing is lost."""

from __future__ import annotations

import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.support.asking import REFUSED, ask_all, connect, pack, word
from tests.support.cluster import PROGRAM, ROOT, running
from tests.support.installs import node_with
from tests.support.load import Load
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

ENDS = ["fatal in thread", "stopped by a fatal error", "Traceback", "Error", "check the disk"]
ELECTION_S = 1.5  # the longest election timeout, which is also the request deadline
TIMEOUTS = {"election_timeout_ms": [750, 1500]}
SLACK_S = 0.8  # for a busy machine

# A sync stalls while the directory has a file named after the node's process, whose text is a part of the
# synced path. strace could delay the call, but it stops the node at every other system call too, which takes
# seconds on a busy machine.
STALLS = """
def stalling(real, switch=os.path.join({directory!r}, str(os.getpid()))):
    def sync(fd):
        if os.path.exists(switch) and open(switch).read() in os.readlink(f"/proc/self/fd/{{fd}}"):
            open(os.path.join({directory!r}, "stalls"), "w").close()
            while os.path.exists(switch):
                time.sleep(0.02)
        real(fd)
    return sync
os.fdatasync, os.fsync = stalling(os.fdatasync), stalling(os.fsync)
"""
HANGS_SOON = """
from super_node.raft.worker import disk_trouble
disk_trouble.HANG_MS = 3000.0
"""


def stall(directory: Path, pid: int, part: str) -> Path:
    """Stall the syncs of the paths that contain `part`. Removing the returned file ends the stall."""
    (directory / "switch").write_text(part)
    return (directory / "switch").rename(directory / str(pid))


def http_status(port: int, path: str) -> int:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://127.0.0.1:{port}{path}", timeout=2 * ELECTION_S + SLACK_S) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        with error:
            return error.code


@pytest.mark.parametrize("whom", ["leader", "follower"])
@pytest.mark.alone
def test_a_node_whose_disk_stalls_answers_its_clients_and_resumes(tmp_path: Path, whom: str) -> None:
    program = node_with(STALLS.format(directory=str(tmp_path)))
    with running(tmp_path, program=program, raft=TIMEOUTS) as cluster:
        victim = cluster.leader() if whom == "leader" else cluster.followers()[0]
        others = [n for n in cluster.ids if n != victim]
        cluster.execute(victim, "SET", "k", "before")
        port, http_port = cluster.client_ports[victim], cluster.addresses[victim]["http_port"]
        assert http_status(http_port, "/api/v1/followers/nobody") == 404
        with Load(cluster, threads=2) as load:
            load.progress(10)
            switch = stall(tmp_path, cluster.processes[victim].pid, ".seg")
            eventually((tmp_path / "stalls").exists, "the stall", 30)
            questions = [("SET", "k", "stalled"), ("GET", "k"), ("INCR", "n"), ("SET", "a", "b")]
            answers = ask_all([(port, words) for words in questions], 2 * ELECTION_S + SLACK_S)
            assert {word(reply) for reply, _ in answers} <= REFUSED, answers
            assert http_status(http_port, "/api/v1/followers/nobody") == 503
            assert http_status(http_port, "/health/ready") == 503
            assert http_status(http_port, "/health/live") == 200

            cluster.execute(others[0], "SET", "k", "meanwhile", idempotent=True)
            switch.unlink()
            cluster.ready(victim)
            load.progress(20)
        assert cluster.execute(victim, "GET", "k", idempotent=True) == "meanwhile"
        load.check(cluster)
        cluster.agree()


def test_a_single_node_with_a_stalled_disk_is_not_ready_and_names_the_disk(tmp_path: Path) -> None:
    with running(tmp_path, 1, program=node_with(STALLS.format(directory=str(tmp_path)))) as cluster:
        http_port = cluster.addresses[1]["http_port"]
        cluster.execute(1, "SET", "k", "before")
        switch = stall(tmp_path, cluster.processes[1].pid, ".seg")
        ask_all([(cluster.client_ports[1], ("SET", "k", "stalled"))], 10)
        assert http_status(http_port, "/health/ready") == 503
        command = [*PROGRAM, "status", "--config", str(cluster.config)]
        status = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        assert "The disk of node 1 does not respond" in status.stdout, status

        switch.unlink()
        eventually(lambda: http_status(http_port, "/health/ready") == 200, "the node is ready again")


@pytest.mark.parametrize("part", ["prealloc", "hard-state", "snapshot"])
def test_a_single_node_rides_out_a_stall_in_any_file(tmp_path: Path, part: str) -> None:
    begin = f"open(os.path.join({str(tmp_path)!r}, str(os.getpid())), 'w').write({part!r})"
    program = node_with(STALLS.format(directory=str(tmp_path)) + begin)
    with running(tmp_path, 1) as cluster:
        cluster.execute(1, "SET", "k", "before")
        cluster.kill(1)
        cluster.start(1, program=program)
        if part == "snapshot":
            cluster.ready(1)
            cluster.execute(1, "SET", "other", "1", idempotent=True)
            with connect(cluster.client_ports[1]) as sock:
                sock.sendall(pack(("RAFT", "SNAPSHOT")))
        eventually((tmp_path / "stalls").exists, "the stall", 30)
        time.sleep(2.0)  # the stall
        (tmp_path / str(cluster.processes[1].pid)).unlink()
        cluster.ready(1)
        assert cluster.execute(1, "GET", "k", idempotent=True) == "before"


def test_a_node_whose_disk_hangs_exits_and_names_the_file(tmp_path: Path) -> None:
    program = node_with(STALLS.format(directory=str(tmp_path)) + HANGS_SOON)
    with running(tmp_path, 1, allowed=ENDS, program=program) as cluster:
        cluster.execute(1, "SET", "k", "before")
        log = next(cluster.data(1).glob("log-*.seg"))
        stall(tmp_path, cluster.processes[1].pid, ".seg")
        ((reply, _),) = ask_all([(cluster.client_ports[1], ("SET", "k", "hung"))], 10)
        assert word(reply) in REFUSED
        assert cluster.exit_code(1, 15) == 1  # while the call still hangs
        assert f"{log}: fdatasync has not returned for 3." in cluster.log_of(1)

        cluster.start(1)
        cluster.ready(1)
        assert cluster.execute(1, "GET", "k", idempotent=True) in ("before", "hung")
