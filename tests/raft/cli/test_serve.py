"""`super-raft serve` as a real process: its errors, its signals, its exit code and its HTTP port."""

from __future__ import annotations

import http.client
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from super_node.raft.system.ports import FULL_SHARE
from tests.raft.adapter.support import PATIENT_S, Nodes, read, write
from tests.raft.cli.support import Shell
from tests.support.ports import free_ports
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

ROOT = Path(__file__).resolve().parents[3]
# What the installed program runs. Like that script, it does not have the working directory in its path.
PROGRAM = f"""
import sys
sys.path.append({str(ROOT)!r})
from super_node.raft.cli.main import run_program
sys.exit(run_program())
"""
MACHINE = """
import os, threading, time, warnings
from super_node.raft import StateMachine
from super_node.raft.worker import loop

loop.HANG_MS = 1500.0
warnings.filterwarnings("ignore", ".*use of fork", module=__name__)

def pause(step):
    while os.path.exists(step):
        open("paused", "w").close()
        time.sleep(0.02)

pause("import")

class Notes(StateMachine):
    def __init__(self):
        self.notes = []

    def apply(self, command):
        pause("apply")
        if command == "fail":
            raise MemoryError
        if command == "fork" and (pid := os.fork()) == 0:
            pause("child")
            os._exit(0)
        self.notes.append(command)

    def query(self, question):
        return self.notes

    def snapshot(self):
        pause("snapshot")
        return self.notes

    def restore(self, state):
        pause("restore")
        self.notes = state

class Threaded(Notes):
    def __init__(self):
        super().__init__()
        threading.Thread(target=threading.Event().wait, name="endless").start()

class Needy(Notes):
    def __init__(self, size): ...

class Async(Notes):
    async def apply(self, command): ...
"""


class Server:
    """Runs the only node of a cluster."""

    def __init__(self, shell: Shell, nodes: Nodes, stack: ExitStack) -> None:
        self.port = free_ports(1)[0]
        self._stack = stack
        nodes.size = 1
        storage = {"data_dir": "data", "snapshot_every_entries": 1, "segment_bytes": 2**16}
        shell.write_config(storage=storage)
        Path("notes.py").write_text(MACHINE)

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        arguments = arguments or ("notes:Notes", "--id", "1", "--http", f"127.0.0.1:{self.port}")
        command = [sys.executable, "-P", "-W", "error", "-c", PROGRAM, "serve", *arguments]
        with Path("log").open("wb") as log:
            process = self._stack.enter_context(subprocess.Popen(command, stderr=log))
        self._stack.callback(process.kill)
        return process

    def get(self, path: str) -> tuple[int, str]:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENT_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def wait_for(self, path: str, code: int) -> None:
        eventually(lambda: self.get(path)[0] == code, f"{code} at {path}")

    def log(self) -> str:
        return Path("log").read_text()


@pytest.fixture
def server(shell: Shell, nodes: Nodes) -> Iterator[Server]:
    with ExitStack() as stack:
        yield Server(shell, nodes, stack)


def test_a_node_serves_clients_and_stops_in_order(server: Server, nodes: Nodes) -> None:
    process = server.start()
    server.wait_for("/health/ready", 200)
    write(nodes.client(), "first")
    assert server.get("/health/live") == (200, "live\n")
    assert 'super_raft_server_is_leader{node="1"} 1.0' in server.get("/metrics")[1]
    assert server.get("/other")[0] == 404
    eventually(lambda: list(Path("data/node-1").glob("*.snap")), "a snapshot")
    process.terminate()
    assert process.wait(PATIENT_S) == 0
    assert server.log().endswith("stopped\n") and "Warning" not in server.log()

    process = server.start("notes:Notes", "--id", "1", "--log-level", "error")
    assert read(nodes.client()) == ["first"]
    process.send_signal(signal.SIGINT)
    assert (process.wait(PATIENT_S), server.log()) == (0, "")


@pytest.mark.parametrize("step", ["import", "restore"])
def test_a_signal_ends_a_slow_start(server: Server, nodes: Nodes, step: str) -> None:
    if step == "restore":
        process = server.start()
        write(nodes.client(), "first")
        eventually(lambda: list(Path("data/node-1").glob("*.snap")), "a snapshot")
        process.kill()
        process.wait()

    Path(step).touch()
    process = server.start()
    eventually(Path("paused").exists)
    if step == "restore":
        assert (server.get("/health/live")[0], server.get("/health/ready")[0]) == (200, 503)
    process.terminate()
    assert process.wait(PATIENT_S) == 0
    assert "Traceback" not in server.log()


def test_a_hanging_worker_is_not_live_and_a_failed_node_exits_with_1(server: Server, nodes: Nodes) -> None:
    process = server.start()
    server.wait_for("/health/ready", 200)
    Path("apply").touch()
    nodes.client().propose("fail", timeout=PATIENT_S)
    server.wait_for("/health/live", 503)
    assert server.get("/health/ready")[0] == 503
    assert server.get("/metrics")[0] == 200
    Path("apply").unlink()
    assert process.wait(PATIENT_S) == 1


def test_stalled_clients_block_no_check_and_a_child_keeps_no_port(server: Server, nodes: Nodes) -> None:
    process = server.start()
    server.wait_for("/health/ready", 200)
    with ExitStack() as stack:
        stalled = []
        for _ in range(FULL_SHARE + 10):
            stalled.append(stack.enter_context(socket.create_connection(("127.0.0.1", server.port))))
            stalled[-1].sendall(b"GET /health/li")
        assert server.get("/health/live")[0] == 200
        assert len(list(Path(f"/proc/{process.pid}/task").iterdir())) < FULL_SHARE + 30

        Path("child").touch()
        stack.callback(Path("child").unlink)
        write(nodes.client(), "fork")
        eventually(Path("paused").exists, "the child")
        process.kill()
        process.wait()
        with pytest.raises(ConnectionRefusedError):
            server.get("/health/live")


@pytest.mark.parametrize(
    ("arguments", "text", "has_traceback"),
    [
        ("notes.py:Notes --id 1", "not a file", False),
        ("notes --id 1", "jobs:Jobs", False),
        ("nothing.here:Notes --id 1", "no module nothing.here", False),
        ("broken:Notes --id 1", "No module named 'a_dependency'", True),
        ("notes:Note --id 1", "no class Note", False),
        ("notes:pause --id 1", "subclass", False),
        ("notes:Needy --id 1", "'size'", True),
        ("notes:Async --id 1", "async", False),
        ("notes:Notes --id 7", "config.yaml", False),
        ("notes:Notes --id 1 --config other.yaml", "other.yaml", False),
        ("notes:Notes --id 1 --http 9101", "a host and a port", False),
    ],
)
def test_a_mistake_is_named_and_creates_no_data(
    server: Server, arguments: str, text: str, has_traceback: bool
) -> None:
    Path("broken.py").write_text("import a_dependency")
    assert server.start(*arguments.split()).wait(PATIENT_S) == 2
    assert text in server.log().splitlines()[-1]
    assert ("Traceback" in server.log()) == has_traceback
    assert not Path("data").exists()


def test_a_thread_of_the_users_code_does_not_keep_the_process(server: Server) -> None:
    process = server.start("notes:Threaded", "--id", "1")
    eventually(lambda: "leader of term" in server.log(), "the start")
    process.terminate()
    assert process.wait(PATIENT_S) == 0
    assert "endless" in server.log().splitlines()[-1]


def test_a_port_in_use_is_named(server: Server) -> None:
    with socket.create_server(("127.0.0.1", server.port)):
        assert server.start().wait(PATIENT_S) == 1
    assert f"--http on 127.0.0.1:{server.port}" in server.log()
