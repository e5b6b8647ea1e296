"""In a checkout, `raft` and `database.client` can also be imported by their folders' names."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.conftest import ROOT

CHECKOUT_IMPORTS = (
    "import raft; from raft import RaftNode; assert RaftNode is raft.RaftNode is super_node.RaftNode",
    "from raft import *; assert raft_node_worker is super_node.raft_node_worker",
    "from database.client import new_client; assert new_client is super_node.database.client.new_client",
    "import database.client; assert database.client is super_node.database.client",
    "from database import client; assert client is super_node.database.client",
)
# Only the __init__.py of the two folders runs under both names. Neither defines a class or has state.
LOADED_ONCE = """
copies = [each.__name__ for each in sys.modules.values() if each.__name__.startswith(("raft.", "database."))]
assert not copies, copies
"""


def run(program: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", f"import sys, super_node\n{program}"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("program", CHECKOUT_IMPORTS)
def test_an_import_needs_no_hook_and_loads_nothing_twice(program: str) -> None:
    no_hook = "assert all('super_node' not in finder.__module__ for finder in sys.meta_path)"
    result = run("\n".join((program, LOADED_ONCE, no_hook)))
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("module", ["raft.state_machine", "raft.core.core", "database.writer"])
def test_another_module_is_missing_instead_of_loaded_twice(module: str) -> None:
    assert "ModuleNotFoundError" in run(f"import {module}").stderr
