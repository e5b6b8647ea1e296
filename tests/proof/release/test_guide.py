"""The program of docs/guides/state-machine.md runs as it is printed."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.manual.guide import follow_the_steps
from tests.proof.release.environment import Environment, built, built_library
from tests.support.cluster import ROOT

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]


def run_the_job_queue(new: Environment, package: str) -> None:
    assert new.python(f"import {package}; print({package}.__file__)").startswith(str(new.prefix))
    follow_the_steps(new.folder, str(new.prefix / "bin/python"), new.variables, package)


def test_the_job_queue_survives_its_leader_with_the_wheel(tmp_path: Path) -> None:
    new = Environment(tmp_path)
    new.install(built_library("*.whl"))
    assert new.is_compiled("super_raft.node")
    run_the_job_queue(new, "super_raft")


def test_the_job_queue_survives_its_leader_from_a_git_url(tmp_path: Path) -> None:
    """Install the last commit."""
    new = Environment(tmp_path)
    new.variables["MYPYC_OPT_LEVEL"] = "0"
    new.install("--no-cache-dir", f"git+{ROOT.as_uri()}#subdirectory=raft")
    assert new.is_compiled("super_raft.node")
    run_the_job_queue(new, "super_raft")


def test_the_job_queue_survives_its_leader_with_the_product(tmp_path: Path) -> None:
    """The product's other libraries are left out, because a user's machine must not need them."""
    new = Environment(tmp_path)
    new.install(
        "--no-deps", built("*.whl"), "msgspec", "pyyaml", "google-crc32c", "cryptography", "cffi", "iso4217"
    )
    assert new.is_compiled("super_node.raft.node")
    run_the_job_queue(new, "super_node")
