"""What pip installs and mypyc compiles is the same program as this checkout."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cluster import ROOT, running
from tests.support.load import Load

pytestmark = pytest.mark.process
INSTALLED = ROOT / ".venv-installed/bin/super-node"


@pytest.fixture
def modules(require_tool: Callable[[str], str]) -> Path:
    """Where the installed modules are. They are compiled where gcc is."""
    require_tool("gcc")
    require_tool(str(INSTALLED))
    return next(INSTALLED.parents[1].glob("lib/python*/site-packages"))


def python(modules: Path, *arguments: str, timeout_s: float = 60) -> str:
    """What Python prints that takes modules from this directory first, and only then from the checkout."""
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=ROOT,
        env={**os.environ, "PYTHONSAFEPATH": "1", "PYTHONPATH": f"{modules}{os.pathsep}{ROOT}"},
        capture_output=True,
        text=True,
        timeout=timeout_s,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
    return done.stdout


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
def test_the_simulation_finds_nothing_in_compiled_modules(modules: Path) -> None:
    probe = "import raft.core.core, raft.storage.log_store as s; print(raft.core.core.__file__, s.__file__)"
    assert [Path(file).suffix for file in python(modules, "-c", probe).split()] == [".so", ".so"]
    schedules = ("--seeds", "40")
    told = python(modules, "-m", "tests.proof.simulation", *schedules, "--jobs", "1", timeout_s=500)
    assert "40 of 40 schedules, 0 failed" in told


def test_the_functions_in_c_do_what_their_twins_do(modules: Path) -> None:
    program = """
import sys, pytest, _speedups, sockets, clients.resp
assert sockets.send is _speedups.send and clients.resp.read_commands is _speedups.read_commands
sys.exit(pytest.main(["-q", "tests/test_speedups.py"]))
"""
    python(modules, "-c", program)


BROKEN_CLIENT = """
import socket
from clients.connection import Connection, ServerState
from status.meter import Meter
from security.users import Users
from settings import Settings
from runtime.sockets import Poller

server, (ours, theirs) = ServerState(None, Settings(), Poller(), Users(), Meter()), socket.socketpair()
connection = Connection(ours, "there", server)
theirs.close()
connection.send(b"news")
print(connection.failure, len(server.ready))
"""


def test_a_client_that_is_gone_ends_no_compiled_node(modules: Path) -> None:
    """Found by chaos: the second look at an attribute that had been None before a call was a TypeError, which
    ended the handler."""
    assert python(modules, "-c", BROKEN_CLIENT) == "sending failed: Broken pipe 1\n"


@pytest.mark.timeout(300)
def test_without_a_c_compiler_it_is_installed_as_python(tmp_path: Path) -> None:
    target = tmp_path / "modules"
    command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps"]
    command += ["--no-build-isolation", "--target", str(target)]  # a build environment would take a minute
    subprocess.run([*command, str(ROOT)], env={**os.environ, "CC": "false"}, timeout=300, check=True)
    assert list(target.rglob("*.so")) == []
    assert "no C compiler" in python(target, "-m", "super_node", "--version")
