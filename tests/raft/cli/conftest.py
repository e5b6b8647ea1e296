from __future__ import annotations

from pathlib import Path

import pytest

from tests.raft.adapter.conftest import nodes
from tests.raft.adapter.support import Nodes
from tests.raft.cli.support import Shell

__all__ = ["nodes"]


@pytest.fixture
def shell(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Shell:
    monkeypatch.chdir(tmp_path)
    nodes.sections["raft"] = {"ping_interval_ms": 100, "digest_interval_s": 1}
    shell = Shell(nodes, capsys)
    shell.write_config()
    return shell
