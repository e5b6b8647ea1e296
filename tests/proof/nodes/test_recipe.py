"""The manual's recipes for users and for certificates, as they stand there. Each machine is a directory."""

from __future__ import annotations

import contextlib
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from super_node.settings import load_settings
from tests.support.cluster import ROOT, Cluster
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
PROGRAM = (sys.executable, str(ROOT / "super_node.py"))
CODE_BLOCK = re.compile(r"```\w+\n(.*?)```", re.DOTALL)


def type_in(machine: Path, lines: str) -> tuple[int, str]:
    """The exit code, and what went to standard error."""
    script = lines.replace("super-node", shlex.join(PROGRAM))
    done = subprocess.run(["sh", "-ec", script], cwd=machine, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stderr


def test_the_commands_work_on_a_nodes_machine_and_write_no_errors(tmp_path: Path) -> None:
    recipe = (ROOT / "docs/operating/tls.md").read_text().partition("## Secure a running cluster")[2]
    make, security = CODE_BLOCK.findall(recipe)
    users = CODE_BLOCK.findall((ROOT / "docs/operating/users.md").read_text())[0]
    # As they are after the last step of the switch.
    security = security.replace("  insecure: true\n", "").replace(", migrating: true", "")
    make = make.replace("default on nopass ~* &* +@all", "default off")
    cluster = Cluster(tmp_path, raft={"election_timeout_ms": [1000, 2000]})
    settings = yaml.safe_load(cluster.config.read_text())
    del settings["security"]
    cluster.config.write_text(yaml.safe_dump(settings))
    assert type_in(tmp_path, make) == (0, "")
    cluster.config.write_text(yaml.safe_dump(settings) + security)
    (listed,) = re.findall(r"Copy (.*?) to each machine", " ".join(recipe.split()))
    copied = re.findall(r"[\w/-]+\.[\w*]+", listed)
    for node in cluster.ids:
        files = " ".join(copied).replace("-N.", f"-{node}.")
        assert type_in(tmp_path, f"mkdir machine-{node}; cp --parents {files} machine-{node}") == (0, "")

    def start(node: int) -> None:
        cluster.configs[node] = Path("config.yaml")
        cluster.start(node, program=("env", "-C", str(tmp_path / f"machine-{node}"), *PROGRAM))

    here = tmp_path / "machine-3"
    try:
        for node in cluster.ids:
            start(node)
        eventually(lambda: type_in(here, "super-node status") == (0, ""), "a healthy cluster", 60)
        cluster.security = load_settings(cluster.config).security
        with contextlib.chdir(here):  # the settings name the certificates from there
            cluster.founded()
        eventually(lambda: type_in(here, users) == (0, ""), "the rules that know users", 60)
        cluster.kill(3)
        shutil.rmtree(cluster.data(3))
        eventually(lambda: type_in(here, "super-node status") == (0, ""), "a leader among the others", 60)
        code, steps = type_in(here, "super-node replace --id 3")
        assert code == 0, steps
        start(3)
        for words in ("payout first --csv", "payouts", "backup --dir night --keep 14", "verify night/*"):
            assert type_in(here, f"super-node {words}") == (0, ""), words
    finally:
        cluster.stop()
    shutil.rmtree(tmp_path / "data")
    assert type_in(here, "super-node restore night/* --backup-only") == (0, "")
