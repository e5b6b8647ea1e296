"""A command that no release had cannot claim a released rules version."""

from __future__ import annotations

from unittest import mock

import pytest

from super_node.commands import COMMANDS, OK, PLAIN, READ, WRITE, Kind, command
from super_node.machine.strings import KeyValue
from super_node.runtime.rules import Rules
from tests.released.commands import claimed, problems, recorded


def test_every_logged_command_claims_the_version_that_introduced_it() -> None:
    assert [*problems(recorded(), claimed())] == []


@pytest.mark.parametrize("kind", [READ, WRITE])
@pytest.mark.parametrize("rules", [{}, {"rules": Rules.HEALTH_CHECKS}], ids=["default", "named"])
def test_a_new_command_with_a_released_version_is_reported(kind: Kind, rules: dict[str, Rules]) -> None:
    with mock.patch.dict(COMMANDS), mock.patch.dict(PLAIN):
        command("BRANDNEW key", kind, on=KeyValue, arity=2, group="string", help="", **rules)(lambda *_: OK)
        (problem,) = problems(recorded(), claimed())
    assert problem.startswith("BRANDNEW ")


def test_a_new_command_may_claim_an_unreleased_version() -> None:
    assert [*problems({1: ["SET"], 2: []}, {"SET": 1, "NEW": 3})] == []


@pytest.mark.parametrize("claims", [{}, {"SET": 2}, {"SET": 3}])
def test_a_released_command_keeps_its_version(claims: dict[str, int]) -> None:
    assert len([*problems({1: ["SET"], 2: []}, claims)]) == 1
