"""The guide's shorter examples. tests/proof/release/test_guide.py runs its program from the wheel."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.manual.guide import (
    EXAMPLES,
    GUIDE,
    PYTHON_BLOCKS,
    TEST,
    save_files,
)
from tests.support.ports import free_port


def test_the_guide_prints_the_job_queue_of_the_examples() -> None:
    assert PYTHON_BLOCKS[0] == (EXAMPLES / "jobs/jobs.py").read_text()
    assert f"```yaml\n{(EXAMPLES / 'jobs/config.yaml').read_text()}```" in GUIDE


@pytest.mark.slow
def test_the_guides_test_passes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    save_files(tmp_path, "super_node")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    names: dict[str, Any] = {}
    exec(TEST.replace("7101", str(free_port())).replace("super_raft", "super_node"), names)
    names["test_a_job_survives_a_restart"](tmp_path / "data")
    del sys.modules["jobs"]


@pytest.mark.needs_tool("systemd-analyze")
def test_systemd_accepts_the_guides_unit(tmp_path: Path) -> None:
    (unit,) = re.findall(r"(?s)```ini\n(.*?)```", GUIDE)
    file = tmp_path / "jobs@1.service"
    file.write_text(unit.replace("/opt/jobs/.venv/bin/super-raft", sys.executable))
    done = subprocess.run(["systemd-analyze", "verify", file], capture_output=True, text=True, check=False)
    assert done.returncode == 0 and file.name not in done.stderr, done.stderr
