"""`fleet undo` undoes a sheet as the page does."""

from __future__ import annotations

import io
from collections.abc import Callable

import pytest

from super_node.cli.payouts import common
from super_node.operations.fleet.export import export
from super_node.operations.fleet.roster import read_roster
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import LocalNetwork


def apply(local: LocalNetwork, *rows: str) -> str:
    file = local.config.with_name("fleet.csv")
    file.write_text("\n".join(["name,owner,weight", *rows]))
    result = local.run("fleet", "apply", file)
    assert result.code == 0
    local.cluster.run_interval()
    return result.out


def fleet(local: LocalNetwork) -> bytes:
    return export(read_roster(local.cluster), ".csv")


def weights(local: LocalNetwork) -> list[int]:
    return [service.weight for service in read_roster(local.cluster).select()]


@pytest.fixture(autouse=True)
def _first_sheet(local: LocalNetwork) -> None:
    local.cluster.set_plan()
    apply(local, "a,Ann,1", "b,Bob,1")


def test_the_latest_sheet_is_previewed_and_undone(local: LocalNetwork) -> None:
    before = fleet(local)
    assert apply(local, "a,Ann,11", "c,Cy,1").endswith("super-node fleet undo\n")
    assert "fleet undo" not in apply(local, "a,Ann,11")
    wrong = fleet(local)

    preview = local.run("fleet", "undo", "--dry-run")
    assert preview.code == 0 and "a: weight 1 since" in preview.out
    refused = local.run("fleet", "undo")
    assert (refused.code, fleet(local)) == (1, wrong) and "--yes" in refused.err

    result = local.run("fleet", "undo", "--yes", "--json").json
    assert (result["applied"], result["complete"], fleet(local)) == (True, True, before)
    assert result["effects"] and len(result["restored"]) == 3

    again = local.run("fleet", "undo", result["sheet"], "--yes", "--json")
    assert (again.code, again.json["applied"], fleet(local)) == (0, False, before)


def test_an_earlier_sheet_is_named_by_its_number(local: LocalNetwork) -> None:
    apply(local, "a,Ann,2")
    apply(local, "b,Bob,3")
    _, earlier, _ = local.run("fleet", "undo", "--list", "--json").json["sheets"]
    assert earlier["summary"] in local.run("fleet", "undo", "--list").out

    assert local.run("fleet", "undo", earlier["sheet"], "--yes").code == 0
    assert weights(local) == [1, 3]
    assert local.run("fleet", "undo", 999, "--yes").code == 1


def test_a_repeated_command_undoes_no_earlier_sheet(local: LocalNetwork) -> None:
    apply(local, "a,Ann,2")
    for is_applied in (True, False):
        assert local.run("fleet", "undo", "--yes", "--json").json["applied"] == is_applied
        assert weights(local) == [1, 1]


def test_without_a_sheet_the_command_fails() -> None:
    assert LocalCluster().command("fleet", "undo", "--yes").code == 1


class Terminal(io.StringIO):
    """A person who answers after something else has happened."""

    def __init__(self, answer: str, meanwhile: Callable[[], object]) -> None:
        super().__init__(answer)
        self._meanwhile = meanwhile

    def readline(self, size: int = -1) -> str:
        self._meanwhile()
        return super().readline(size)


@pytest.mark.parametrize(("answer", "weight_meanwhile", "weight"), [("y", 2, 1), ("n", 2, 2), ("y", 5, 5)])
def test_only_the_previewed_undo_is_confirmed(
    local: LocalNetwork, monkeypatch: pytest.MonkeyPatch, answer: str, weight_meanwhile: int, weight: int
) -> None:
    apply(local, "a,Ann,2")
    terminal = Terminal(answer, lambda: local.cluster.ok("FOLLOWER", "WEIGHT", "a", weight_meanwhile))
    monkeypatch.setattr(common, "is_terminal", lambda: True)
    monkeypatch.setattr("sys.stdin", terminal)
    assert (local.run("fleet", "undo").code, weights(local)) == (int(weight != 1), [weight, 1])
