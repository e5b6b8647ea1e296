"""The jobs of every release still get their exit codes, amounts and files: see behavior/scenario.py."""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest
import yaml

from super_node.runtime.program import VERSION
from tests.released.behavior.results import Result, as_yaml, differences
from tests.released.behavior.scenario import HERE, SCENARIOS, run
from tests.support.cluster import ROOT

RELEASES = sorted({VERSION, *(each.name for each in HERE.glob("[0-9]*"))})
ACCEPTED = yaml.safe_load((HERE / "accepted.yaml").read_bytes())


@cache
def recording(name: str, release: str) -> dict[str, Result]:
    return yaml.safe_load(SCENARIOS[name].recording(release).read_bytes())


def accepted_for(name: str, release: str) -> dict[str, Result]:
    found: dict[str, Result] = {}
    for each in ACCEPTED:
        if each["scenario"] == name and release in each["releases"]:
            for label, values in each["now"].items():
                if isinstance(values, str):
                    found |= differences(recording(name, release), {label: recording(name, values)[label]})
                    assert label in found, f"{label}: is the same in {release} and {values}"
                else:
                    found[label] = found.get(label, {}) | values
    return found


@pytest.mark.process
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", SCENARIOS)
def test_only_the_accepted_differences_occur(name: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    scenario, problems = SCENARIOS[name], []

    @cache
    def results_from(archive: Path | None) -> dict[str, Result]:
        return run(scenario, ROOT, tmp_path_factory.mktemp(name), archive)

    for release in filter(scenario.runs_on, RELEASES):
        recorded = recording(name, release)
        current = results_from(scenario.archive(release))
        assert [*current] == [*recorded], f"the steps have changed: record {release} again"
        found, accepted = differences(recorded, current), accepted_for(name, release)
        for label in found | accepted:
            if label not in found:
                problems.append(f"{label}: no longer differs from {release}: remove it from accepted.yaml\n")
            elif found[label] != accepted.get(label):
                then = {key: recorded[label].get(key) for key in found[label]}
                problems.append(as_yaml({label: {release: then, "now": found[label]}}))
    if problems:
        pytest.fail("\n".join(problems), pytrace=False)


def test_each_accepted_difference_is_compared_and_has_a_reason() -> None:
    for each in ACCEPTED:
        assert len(each["why"].splitlines()) == 1
        assert each["now"] and each["releases"]
        assert all(SCENARIOS[each["scenario"]].recording(release).exists() for release in each["releases"])
