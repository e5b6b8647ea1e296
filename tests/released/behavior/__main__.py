"""Records what a release does in each scenario, in place of the previous recording.

make released                                             the release of this checkout
python -m tests.released.behavior CHECKOUT [SCENARIO…]    the latest release, from `git archive`
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from tests.released.behavior.results import as_yaml
from tests.released.behavior.scenario import SCENARIOS, Scenario, run
from tests.support.cluster import ROOT


def record(scenario: Scenario, checkout: Path) -> None:
    """Write a release's results, each below its command line."""
    if checkout == ROOT and scenario.added_options:
        sys.exit(f"scenarios/{scenario.name}.yaml: first move `added_options` into the steps")

    with tempfile.TemporaryDirectory() as directory:
        results = run(scenario, checkout, Path(directory), is_recording=True)
    commands = {label: line.partition(" | ")[0] for label, line in scenario.steps.items()}
    steps = (f"# $ {commands[label]}\n{as_yaml({label: result})}" for label, result in results.items())
    scenario.recording.write_text("\n".join(steps))


def main(checkout: str = str(ROOT), *names: str) -> None:
    for name in names or SCENARIOS:
        record(SCENARIOS[name], Path(checkout).resolve())


if __name__ == "__main__":
    main(*sys.argv[1:])
