"""What pip installs and mypyc compiles is the same program as this checkout."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cluster import ROOT, running
from tests.support.load import Load

pytestmark = pytest.mark.process
INSTALLED = ROOT / ".venv-installed/bin/super-node"


@pytest.fixture(scope="module")
def modules(require_tool: Callable[[str], str]) -> Path:
    """Where the installed modules are. They are compiled where gcc is."""
    require_tool("gcc")
    require_tool(str(INSTALLED))
    return next(INSTALLED.parents[1].glob("lib/python*/site-packages"))


@pytest.fixture(scope="module")
def python(modules: Path, tmp_path_factory: pytest.TempPathFactory) -> Callable[..., str]:
    """Runs Python on a copy of tests/ that imports the installed modules, and returns what it prints."""
    tmp_path = tmp_path_factory.mktemp("tests")
    shutil.copytree(ROOT / "tests", tmp_path / "tests", ignore=shutil.ignore_patterns("__pycache__"))

    def run(*arguments: str) -> str:
        done = subprocess.run(
            [sys.executable, *arguments],
            cwd=tmp_path,
            env={**os.environ, "PYTHONPATH": str(modules)},
            capture_output=True,
            text=True,
            timeout=500,
            check=False,
        )
        assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
        return done.stdout

    return run


@pytest.mark.usefixtures("modules")
def test_installed_nodes_and_those_of_the_checkout_are_one_cluster(tmp_path: Path) -> None:
    with running(tmp_path, raft={"digest_interval_s": 1}) as cluster:
        with Load(cluster) as load:
            for node in cluster.ids[:2]:
                load.progress(20)
                cluster.kill(node)
                cluster.start(node, program=(str(INSTALLED),))
                cluster.ready(node)
                assert ", compiled" in cluster.log_of(node)
            for leader in cluster.ids:
                cluster.lead(leader)
                load.progress(20)
        load.check(cluster)
        cluster.agree()


@pytest.mark.timeout(600)
def test_the_simulation_finds_nothing_in_compiled_modules(python: Callable[..., str]) -> None:
    probe = "import super_node.raft.core.core as c, super_node.raft.storage.log_store as s\n"
    probe += "print(c.__file__, s.__file__)"
    assert [Path(file).suffix for file in python("-c", probe).split()] == [".so", ".so"]
    schedules = ("--seeds", "40")
    told = python("-m", "tests.proof.simulation", *schedules, "--jobs", "1")
    assert "40 of 40 schedules, 0 failed" in told


def test_the_functions_in_c_do_what_their_twins_do(python: Callable[..., str]) -> None:
    program = """
import sys, pytest
from super_node.clients import _speedups, resp
assert resp.read_commands is _speedups.read_commands
from super_node.raft.system import _speedups, sockets
assert sockets.send is _speedups.send
sys.exit(pytest.main(["-q", "tests/runtime/test_speedups.py"]))
"""
    python("-c", program)


BROKEN_CLIENT = """
import socket
from super_node.clients.connection import Connection, ServerState
from super_node.status.meter import Meter
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.raft.system.sockets import Poller

server, (ours, theirs) = ServerState(None, Settings(), Poller(), Users(), Meter()), socket.socketpair()
connection = Connection(ours, "there", server)
theirs.close()
connection.send(b"news")
print(connection.failure, len(server.ready))
"""


def test_a_client_that_is_gone_ends_no_compiled_node(python: Callable[..., str]) -> None:
    """Found by chaos: the second look at an attribute that had been None before a call was a TypeError, which
    ended the handler."""
    assert python("-c", BROKEN_CLIENT) == "sending failed: Broken pipe 1\n"
