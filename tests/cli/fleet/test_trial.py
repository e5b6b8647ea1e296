"""`fleet test` without a cluster. tests/cli/test_secure_cluster.py runs it against real nodes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import super_node
from super_node.operations.fleet.trial import UNREACHABLE, TrialResult, decide
from tests.support.cluster import Cluster


@pytest.mark.parametrize(
    ("codes", "result"),
    [
        (("status", "status", "refused"), "passed"),
        (("status", "status", UNREACHABLE), "passed"),
        (("status", "timeout", "timeout"), "failed"),
        (("status", "wrong_status", UNREACHABLE), "undecided"),
        (("status", "forbidden", "forbidden"), "undecided"),
    ],
)
def test_the_majority_of_the_voters_decides(codes: tuple[str, ...], result: str) -> None:
    voters = [TrialResult(node, True, code, "") for node, code in enumerate(codes, 1)]
    assert decide(voters) == decide([*voters, TrialResult(9, False, "status", "")]) == result


def test_nodes_that_are_down_are_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config = Cluster(tmp_path).config  # never started
    assert super_node.main(["fleet", "test", "http://web.example/", "--json", "--config", str(config)]) == 1
    told = json.loads(capsys.readouterr().out)
    assert told["result"] == "undecided"
    assert [(it["code"], it["passed"]) for it in told["nodes"]] == [(UNREACHABLE, None)] * 3


@pytest.mark.parametrize("words", ["http://web.example/ HEADER X-Key Bearer s3cret", "Town Hall s3cret"])
def test_invalid_arguments(tmp_path: Path, capsys: pytest.CaptureFixture[str], words: str) -> None:
    assert super_node.main(["fleet", "test", *words.split(), "--config", str(Cluster(tmp_path).config)]) == 2
    error = capsys.readouterr().err
    assert "quote" in error and "s3cret" not in error
