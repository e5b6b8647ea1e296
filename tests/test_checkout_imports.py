"""In a checkout, `raft` and `database.client` can also be imported by their folders' names."""

from __future__ import annotations

import subprocess
import sys

import pytest

import super_node
from super_node import raft
from tests.conftest import ROOT

CHECKOUT_IMPORTS = (
    "from database.client import new_client; assert new_client is super_node.database.client.new_client",
    "import database.client; assert database.client is super_node.database.client",
    "from database import client; assert client is super_node.database.client",
)
# Only the __init__.py of database/ runs under both names. It defines no class and has no state.
LOADED_ONCE = """
copies = [each.__name__ for each in sys.modules.values() if each.__name__.startswith("database.")]
assert not copies, copies
"""


def run(program: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", f"import sys, super_node\n{program}"]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.slow
@pytest.mark.parametrize("program", CHECKOUT_IMPORTS)
def test_an_import_needs_no_hook_and_loads_nothing_twice(program: str) -> None:
    no_hook = "assert all('super_node' not in finder.__module__ for finder in sys.meta_path)"
    result = run("\n".join((program, LOADED_ONCE, no_hook)))
    assert result.returncode == 0, result.stderr


def test_another_module_of_the_database_is_missing_instead_of_loaded_twice() -> None:
    assert "ModuleNotFoundError" in run("import database.writer").stderr


def test_raft_is_the_library_under_a_third_name() -> None:
    result = run(
        "from raft import *\n"
        "assert (RaftNode.__module__, Settings.program) == ('raft.node', 'super-raft')\n"
        "assert not [name for name in sys.modules if name.startswith('super_node.')]"
    )
    assert result.returncode == 0, result.stderr


def test_the_product_exports_every_name_of_the_library() -> None:
    assert set(super_node.__all__) == {*raft.__all__, "main"}
    for name in raft.__all__:
        assert getattr(super_node, name).__name__ == getattr(raft, name).__name__ == name


def test_importing_the_library_loads_none_of_its_modules() -> None:
    assert run("import raft; print([name for name in sys.modules if 'raft.' in name])").stdout == "[]\n"


def test_a_free_threaded_python_is_refused_by_name() -> None:
    for package in ("raft", "super_node.raft"):
        result = run(f"sys.version = '3.15.1 free-threading build (main)'; import {package}")
        assert f"ImportError: {package} does not support a free-threaded Python" in result.stderr


def test_on_another_system_only_the_library_refuses_the_import() -> None:
    result = run("sys.platform = 'darwin'; import super_node.raft.version; print('imported'); import raft")
    assert result.stdout == "imported\n"
    assert "ImportError: raft requires Linux" in result.stderr
