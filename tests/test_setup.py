"""What an installation is made of."""

from __future__ import annotations

import subprocess
import sys
import tomllib

import pytest

from setup import COMPILED
from tests.raft.core.test_tidy import PACKAGE, ROOT, SOURCES

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
RELEASED_IMPORTS = (
    "import raft; from raft import RaftNode; assert RaftNode is raft.RaftNode is super_node.RaftNode",
    "from raft import *; assert raft_node_worker is super_node.raft_node_worker",
    "import raft.node; assert raft.node is super_node.raft.node",
    "from raft.core.core import RaftCore; assert RaftCore is super_node.raft.core.core.RaftCore",
    "import database.client; assert database.client is super_node.database.client",
    "from database import client; assert client is super_node.database.client",
    "from settings import ConfigError; assert ConfigError is super_node.ConfigError",
    "import settings.keys; assert settings.load_settings is super_node.load_settings",
    "from status import NodeStatus; assert NodeStatus is super_node.status.NodeStatus",
)
LOADED_ONCE = """
files = [os.path.realpath(each.__file__) for each in set(sys.modules.values()) if vars(each).get("__file__")]
assert len(files) == len(set(files)), [each for each in files if files.count(each) > 1]
"""


def test_what_is_compiled_is_there_and_defines_no_struct() -> None:
    assert [name for name in COMPILED if "msgspec.Struct" in (PACKAGE / name).read_text()] == []


def test_the_top_level_has_only_the_documented_code() -> None:
    folders = {path.parent.name for path in ROOT.glob("*/__init__.py")}
    assert folders == {"raft", "database", "super_node", "tests", "bench", "docs"}
    assert {path.name for path in ROOT.glob("*.py")} == {
        "super_node.py",
        "setup.py",
        "settings.py",
        "status.py",
    }


def test_every_folder_with_modules_is_a_package() -> None:
    """setuptools would leave any other folder out of the wheel."""
    assert {path.parent for path in SOURCES if not path.with_name("__init__.py").exists()} == set()


@pytest.mark.parametrize("program", RELEASED_IMPORTS)
def test_released_imports_work_in_a_checkout_and_load_nothing_twice(program: str) -> None:
    script = f"import os, sys, super_node\n{program}\n{LOADED_ONCE}"
    subprocess.run([sys.executable, "-c", script], cwd=ROOT, check=True)


def test_the_build_uses_the_locked_versions() -> None:
    locked = (ROOT / "requirements.lock").read_text().splitlines()
    assert set(PROJECT["build-system"]["requires"]) <= set(locked)
