"""Runs `super-raft` in this process, with a config.yaml that lists the test's nodes."""

from __future__ import annotations

import json
import shlex
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from super_node.raft.cli.main import main
from tests.raft.adapter.support import Nodes
from tests.support.waiting import eventually


class Result(NamedTuple):
    exit_code: int
    out: str
    err: str

    def json(self) -> Any:
        return json.loads(self.out)


class Shell:
    def __init__(self, nodes: Nodes, capsys: pytest.CaptureFixture[str]) -> None:
        self._nodes = nodes
        self._capsys = capsys

    def write_config(self, *node_ids: int, name: str = "", **sections: Any) -> None:
        """Write config.yaml with these nodes, by default with all."""
        settings = self._nodes.settings()
        members = [
            {"id": node_id, "host": "127.0.0.1", "raft_port": self._nodes.ports[node_id]}
            for node_id in node_ids or range(1, self._nodes.size + 1)
        ]
        tree = {
            "cluster": {"name": name or settings.cluster.name, "nodes": members},
            "storage": {"data_dir": settings.storage.data_dir, "segment_bytes": 2**16},
        }
        Path("config.yaml").write_text(json.dumps(tree | sections))

    def run(self, line: str) -> Result:
        try:
            exit_code = main(shlex.split(line))
        except SystemExit as error:  # from argparse
            assert isinstance(error.code, int)
            exit_code = error.code
        return Result(exit_code, *self._capsys.readouterr())

    def succeed(self, line: str) -> Result:
        """Run the command until it succeeds, because a busy machine can cause an election at any time."""

        def attempt() -> Result:
            result = self.run(line)
            assert result.exit_code == 0, result
            return result

        return eventually(attempt, line)
