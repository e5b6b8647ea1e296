"""The jobs of the latest release still get their exit codes, amounts and files: see behavior/scenario.py."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from tests.released.behavior.results import differences
from tests.released.behavior.scenario import SCENARIOS, run
from tests.released.deliberate import listed_breaks, problems
from tests.support.cluster import ROOT


@pytest.mark.process
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", SCENARIOS)
def test_only_deliberate_differences_occur(name: str, tmp_path: Path) -> None:
    scenario = SCENARIOS[name]
    recorded = yaml.safe_load(scenario.recording.read_bytes())
    current = run(scenario, ROOT, tmp_path)
    assert [*current] == [*recorded], "the steps have changed: record the latest release again"

    found = problems(f"behavior/{name}/", [*differences(recorded, current)], listed_breaks())
    if found:
        pytest.fail("\n".join(found), pytrace=False)
