"""A preview also shows what a change does through groups, maintenance and services that a sheet has added."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.operations.fleet import forecast
from super_node.operations.fleet.maintenance import announce_window
from super_node.operations.fleet.roster import read_roster
from super_node.operations.forecast import Forecast
from super_node.pay.explanation import Calculation
from tests.operations.test_corrections import TURN_MS, Fleet


def test_a_corrected_sheet_takes_back_the_services_that_the_wrong_sheet_has_added(tmp_path: Path) -> None:
    fleet, sheet = Fleet(pool="900"), tmp_path / "fleet.csv"
    fleet.live(1)
    fleet.ok("FOLLOWER", "SET", "x", "ENROLL", "OWNER", "bob", "WEIGHT", "3")
    fleet.ok("FOLLOWER", "RETIRE", "c")
    fleet.ok("FOLLOWER", "SET", "c", "ENROLL")
    fleet.live(3)
    assert float(fleet.earned(1)["bob"]) > 400
    sheet.write_text("name\na\nb\n")
    options = (
        "--prune",
        "--browser-changes",
        "overwrite",
        "--from-period",
        fleet.period(1).name,
        "wrong sheet",
    )
    run = fleet.command("fleet", "apply", sheet, *options)
    assert "lose their pay since then: x" in run.err and "keep what they have earned: c" in run.err
    assert [*map(float, fleet.earned(1).values())] == pytest.approx([300] * 3, abs=0.011)
    assert read_roster(fleet).followers["x"].retired
    paid = fleet.pay(1)
    calculation = Calculation(paid.plan, paid.period.length_ms, paid.result)
    (line,) = [each for each in paid.result.lines if each.follower == "x"]
    assert "corrected its weight to 0" in calculation.sentence(line)


def test_leaving_a_group_names_its_planned_maintenance(tmp_path: Path) -> None:
    fleet, sheet = Fleet(), tmp_path / "fleet.csv"
    announce_window(fleet, "mast", "+1d", "3d", "a new mast", group="hill")
    fleet.live(1)
    sheet.write_text("name,group\na,upland\nb,hill\nc,upland\n")
    correction = "correct", "fix", "--follower", "a", "--group", "upland", "--reason", "typo", "--period"
    for words in (("apply", sheet), (*correction, "current")):
        assert "no longer covers a:" in fleet.command("fleet", *words, "--dry-run").err
    assert (
        "no longer covers" not in fleet.command("fleet", *correction, fleet.period(0).name, "--dry-run").err
    )


@pytest.mark.parametrize("plan", [{"steps": {"60": "1"}}, {}], ids=["steps", "proportional"])
def test_the_forecast_of_maintenance_comes_true(plan: dict[str, Any]) -> None:
    without, fleet = Fleet(pool="900", **plan), Fleet(pool="900", **plan)
    for each in (without, fleet):
        each.live(1, "a")
    span = fleet.now_ms + TURN_MS, fleet.now_ms + 9 * TURN_MS
    window = ListedWindow(
        id="", group=None, begins_at=span[0], seconds=8 * TURN_MS // 1000, weekly=None, reason=""
    )
    assert forecast.forecast_maintenance(fleet, read_roster(fleet), replace(window, follower="b")) == []
    (preview,) = forecast.forecast_maintenance(fleet, read_roster(fleet), replace(window, follower="a"))
    announce_window(fleet, "mast", str(span[0]), str(8 * TURN_MS // 1000), "a new mast", follower="a")
    loser = preview.owners[0]
    expected = Forecast(fleet).payout(fleet.period(1))
    assert expected.payments[0].earned == loser.after
    for each, shown in ((without, loser.before), (fleet, loser.after)):
        each.live(3)
        assert float(each.earned(1).get("ann", 0)) == pytest.approx(float(shown), abs=0.011)
