"""The imports that programs for earlier releases use in a checkout."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.conftest import ROOT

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


@pytest.mark.parametrize("program", RELEASED_IMPORTS)
def test_released_imports_work_in_a_checkout_and_load_nothing_twice(program: str) -> None:
    script = f"import os, sys, super_node\n{program}\n{LOADED_ONCE}"
    subprocess.run([sys.executable, "-c", script], cwd=ROOT, check=True)
