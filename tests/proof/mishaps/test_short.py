"""A few mishaps on three real nodes under clients, and the order in which mishaps are drawn."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.proof.mishaps.run import NEEDS, MishapRun, draw, possible

SHORT = (
    "majority-emptied",
    "all-moved",
    "remove-after-transfer",
    "set-back",
    "own-name-is-loopback",
    "too-many-clients",
)


@pytest.mark.process
@pytest.mark.timeout(300)
@pytest.mark.needs_tool("ip")
@pytest.mark.needs_tool("iptables")
def test_the_cluster_is_back_after_each_mishap(tmp_path: Path) -> None:
    """Where there is no root, the nodes share loopback and one disk, and no machine moves."""
    kinds = possible()
    mishaps = [kind for kind in SHORT if kind in kinds]
    run = MishapRun(tmp_path, 2, mishaps, print, mongo=False)
    report = run.run()
    assert report.violations == [], f"look at {tmp_path}/timeline.txt"
    typed = {each.kind: each.typed for each in run.survived}
    assert list(typed) == mishaps
    assert typed["set-back"] == ["super_node.py replace"]
    assert report.operations["ok"] > 100


def test_a_seed_decides_the_order_and_a_hundred_have_every_kind() -> None:
    drawn = draw(7, list(NEEDS), 100)
    assert drawn == draw(7, list(NEEDS), 100) != draw(8, list(NEEDS), 100)
    assert len(drawn) == 100 and set(drawn) == set(NEEDS)
