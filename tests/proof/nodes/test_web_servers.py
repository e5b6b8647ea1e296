"""A RaftClient in the workers of real gunicorn and uWSGI servers, and in other processes under gevent."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.raft.adapter.conftest import nodes
from tests.raft.adapter.support import PATIENT_S, Nodes, read
from tests.raft.client.test_client import ROOT, tls_section
from tests.support.certificates import Authority
from tests.support.ports import free_ports
from tests.support.waiting import eventually

__all__ = ["nodes"]

PATCH = "import gevent.monkey; gevent.monkey.patch_all({})\n"
CLIENT = f"""
import os
from super_node.raft import RaftClient

client = RaftClient()

def write(note):
    return client.propose(note, timeout={PATIENT_S}).result()
"""
APPLICATION = """
write("at import")

def application(environ, start_response):
    position = write(environ["PATH_INFO"])
    start_response("200 OK", [])
    return [b"%d" % position]
"""
UWSGI = ["-c", "import sys, pyuwsgi; pyuwsgi.run(*sys.argv[1:])", "--need-app", "--wsgi-file", "web.py"]


@pytest.fixture
def folder(nodes: Nodes, tmp_path: Path) -> Path:
    """Start three nodes with TLS, and return a folder with their config.yaml."""
    authority = Authority(tmp_path / "certs", "super-node")
    for node_id in (1, 2, 3):
        authority.node(node_id)
    nodes.sections["security"] = tls_section(authority.directory, "node-{id}")
    nodes.start_all()

    members = [{"id": n, "host": "127.0.0.1", "raft_port": nodes.ports[n]} for n in (1, 2, 3)]
    tree = {"cluster": {"nodes": members}, "security": nodes.sections["security"]}
    (tmp_path / "config.yaml").write_text(json.dumps(tree, default=str))
    return tmp_path


@contextmanager
def python(folder: Path, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program, whose log must have no traceback."""
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, *arguments], cwd=folder, env=environment, stdout=log, stderr=log, process_group=0
        )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        print((folder / "log").read_text())
    assert "Traceback" not in (folder / "log").read_text()


def check_requests(nodes: Nodes, port: int) -> None:
    """Send concurrent requests before and after the leader stops. Each must be applied once."""

    def get(number: int) -> int:
        with urlopen(f"http://127.0.0.1:{port}/{number}", timeout=PATIENT_S) as response:
            return int(response.read())

    with ThreadPoolExecutor(10) as pool:
        positions = list(pool.map(get, range(50)))
        nodes.stop(nodes.leader().node_id)
        positions += pool.map(get, range(50, 100))

    notes = read(nodes.leader())
    assert [notes[position - 1] for position in positions] == [f"/{number}" for number in range(100)]
    assert len([note for note in notes if note != "at import"]) == 100


@pytest.mark.parametrize(
    ("options", "patch"),
    [([], ""), (["--preload"], ""), (["--preload"], PATCH.format(""))],
    ids=["patched in the worker", "preloaded before the patch", "preloaded after the patch"],
)
def test_gunicorn_with_gevent(nodes: Nodes, folder: Path, options: list[str], patch: str) -> None:
    (folder / "web.py").write_text(patch + CLIENT + APPLICATION)
    (port,) = free_ports(1)
    server = ["-m", "gunicorn", "-k", "gevent", "-w", "3", "-b", f"127.0.0.1:{port}", "--no-control-socket"]
    with python(folder, *server, *options, "web"):
        eventually(lambda: "Booting worker" in (folder / "log").read_text())
        check_requests(nodes, port)


@pytest.mark.parametrize("options", ["", "aggressive=False", "thread=False"])
def test_greenlets_share_a_client(nodes: Nodes, folder: Path, options: str) -> None:
    program = """
import gevent

watch = client.watch(None, seen=[])
greenlets = [gevent.spawn(write, "x" * size) for size in [1] * 100 + [900_000] * 5]
assert sorted(greenlet.get() for greenlet in greenlets) == list(range(1, 106))
assert watch.result()
client.close()
"""
    with python(folder, "-c", PATCH.format(options) + CLIENT + program) as process:
        assert process.wait(PATIENT_S) == 0
    assert len(read(nodes.leader())) == 105


@pytest.mark.parametrize("loop", ["libev-cext", "libuv-cffi"])
def test_a_child_under_gevent_leaves_its_parents_calls_alone(
    nodes: Nodes, folder: Path, loop: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GEVENT_LOOP", loop)
    program = """
write("connect")
pending = client.propose("pending", timeout=60)
if os.fork() == 0:
    for _ in range(20):
        write("child")
    os._exit(pending.done())

pending.result()
for _ in range(20):
    write("parent")
assert os.waitpid(-1, 0)[1] == 0
"""
    with python(folder, "-c", PATCH.format("") + CLIENT + program) as process:
        assert process.wait(PATIENT_S) == 0
    assert sorted(read(nodes.leader())) == ["child"] * 20 + ["connect"] + ["parent"] * 20 + ["pending"]


def test_the_first_call_may_come_from_the_thread_pool_of_gevent(nodes: Nodes, folder: Path) -> None:
    program = """
pool = gevent.get_hub().threadpool
assert [pool.apply(write, "a"), write("b"), pool.apply(write, "c")] == [1, 2, 3]
"""
    with python(folder, "-c", PATCH.format("") + CLIENT + program) as process:
        assert process.wait(PATIENT_S) == 0


def test_a_node_refuses_gevent(folder: Path) -> None:
    program = """
import pytest
from super_node.raft import RaftNode
from tests.raft.adapter.support import Notes

with pytest.raises(RuntimeError, match="gevent"):
    RaftNode(1, machine=Notes()).start()
"""
    with python(folder, "-c", PATCH.format("") + program) as process:
        assert process.wait(PATIENT_S) == 0


@pytest.mark.parametrize("options", ["--master", "", "--master --lazy-apps"], ids=repr)
def test_uwsgi_forks_while_the_client_has_no_thread(nodes: Nodes, folder: Path, options: str) -> None:
    notes_its_start = """
import threading, uwsgi

assert uwsgi.worker_id() or threading.active_count() == 1
uwsgi.post_fork_hook = lambda: open(f"worker-{uwsgi.worker_id()}", "w").close()
if uwsgi.worker_id():
    uwsgi.post_fork_hook()
"""
    (folder / "web.py").write_text(CLIENT + APPLICATION + notes_its_start)
    (port,) = free_ports(1)
    with python(folder, *UWSGI, "--http-socket", f"127.0.0.1:{port}", "--processes", "6", *options.split()):
        eventually(lambda: len(list(folder.glob("worker-*"))) == 6, "all workers run")
        check_requests(nodes, port)
