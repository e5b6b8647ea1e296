"""The guide's shorter examples. tests/proof/release/test_guide.py runs its program from the wheel."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.raft.adapter.guide import PROGRAM, TEST, save_files


def test_the_guides_test_passes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    save_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    names: dict[str, Any] = {}
    exec(PROGRAM.partition("def on_leadership")[0] + TEST, names)
    names["test_a_job_survives_its_node"](tmp_path / "test")
    assert (tmp_path / "test/node-3").is_dir()
