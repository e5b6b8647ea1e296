"""A command that no release had cannot claim a released rules version."""

from __future__ import annotations

from unittest import mock

import pytest

from super_node.commands import COMMANDS, OK, PLAIN, READ, WRITE, Kind, command
from super_node.machine.strings import KeyValue
from super_node.runtime.rules import OLDEST_RUNNING, Rules
from tests.released.commands import claimed, problems, recorded


def test_only_released_commands_claim_a_released_version() -> None:
    assert [*problems(recorded(), claimed())] == []


@pytest.mark.parametrize("kind", [READ, WRITE])
@pytest.mark.parametrize(
    "rules", [{}, {"rules": Rules.HEALTH_CHECKS}, {"rules": Rules.ACTS}], ids=["default", "named", "latest"]
)
def test_a_new_command_with_a_released_version_is_reported(kind: Kind, rules: dict[str, Rules]) -> None:
    with mock.patch.dict(COMMANDS), mock.patch.dict(PLAIN):
        command("BRANDNEW key", kind, on=KeyValue, arity=2, group="string", help="", **rules)(lambda *_: OK)
        (problem,) = problems(recorded(), claimed())
    assert problem.startswith("BRANDNEW ")


def test_a_new_command_may_claim_an_unreleased_version() -> None:
    assert [*problems({"SET": 1}, {"SET": OLDEST_RUNNING, "NEW": OLDEST_RUNNING + 1})] == []


@pytest.mark.parametrize("claims", [{}, {"SET": OLDEST_RUNNING + 1}])
def test_a_released_command_stays(claims: dict[str, int]) -> None:
    assert len([*problems({"SET": 1}, claims)]) == 1
