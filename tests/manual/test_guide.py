"""The guide's shorter examples. tests/proof/release/test_guide.py runs its program from the wheel."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest

from super_node import load_settings
from tests.manual.guide import RESCUE, TEST, save_files


@pytest.mark.slow
def test_the_guides_test_passes_and_its_data_is_rescued(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    save_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    names: dict[str, Any] = {}
    exec(TEST, names)
    del sys.modules["jobs"]
    names["test_a_job_survives_a_restart"](tmp_path / "data")

    names["settings"] = load_settings("config.yaml", {})
    exec(RESCUE, names)
    assert names["state"] == [1, {1: "report"}]
