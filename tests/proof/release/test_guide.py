"""The program of docs/guides/state-machine.md runs as it is printed."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.manual.guide import follow_the_steps
from tests.proof.release.environment import Environment, built

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]


def test_the_job_queue_survives_its_leader_with_the_wheel(tmp_path: Path) -> None:
    """The product's other libraries are left out, because a user's machine must not need them."""
    new = Environment(tmp_path)
    new.install("--no-deps", built("*.whl"), "msgspec", "pyyaml", "google-crc32c", "iso4217")
    assert new.python("import super_node.raft.node as node; print(node.__file__)").endswith(".so\n")
    follow_the_steps(new.folder, str(new.prefix / "bin/python"), new.variables)
