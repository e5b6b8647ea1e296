"""Records what a release does in each scenario.

make released                                                     the release of this checkout
python -m tests.released.behavior CHECKOUT RELEASE [SCENARIO…]    another release, from `git archive`
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from super_node.runtime.program import VERSION
from tests.released.behavior.results import as_yaml
from tests.released.behavior.scenario import SCENARIOS, Scenario, run
from tests.support.cluster import ROOT


def record(scenario: Scenario, checkout: Path, release: str) -> None:
    """Write a release's results, each below its command line."""
    path = scenario.recording(release)
    path.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as directory:
        results = run(scenario, checkout, Path(directory), scenario.archive(release), is_recording=True)
    commands = {label: line.partition(" | ")[0] for label, line in scenario.steps.items()}
    steps = (f"# $ {commands[label]}\n{as_yaml({label: result})}" for label, result in results.items())
    path.write_text("\n".join(steps))


def main(checkout: str = str(ROOT), release: str = VERSION, *names: str) -> None:
    for name in names or SCENARIOS:
        if SCENARIOS[name].runs_on(release):
            record(SCENARIOS[name], Path(checkout).resolve(), release)


if __name__ == "__main__":
    main(*sys.argv[1:])
