"""The guide's shorter examples. tests/proof/release/test_guide.py runs its program from the wheel."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from super_node import load_settings
from tests.manual.guide import RESCUE, TEST, library_example, save_files, with_free_ports
from tests.support.cluster import ROOT


@pytest.mark.slow
def test_the_guides_test_passes_and_its_data_is_rescued(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    save_files(tmp_path, "super_node")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    names: dict[str, Any] = {}
    exec(with_free_ports(TEST).replace("super_raft", "super_node"), names)
    del sys.modules["jobs"]
    names["test_a_job_survives_a_restart"](tmp_path / "data")

    names["settings"] = load_settings("config.yaml", {})
    exec(RESCUE, names)
    assert names["state"] == [1, {1: "report"}]


@pytest.mark.slow
def test_the_librarys_example_runs_in_a_checkout(tmp_path: Path) -> None:
    command = [sys.executable, "-c", library_example().replace("super_raft", "raft")]
    variables = os.environ | {"PYTHONPATH": str(ROOT)}
    assert subprocess.check_output(command, cwd=tmp_path, env=variables, text=True) == "5\n"
