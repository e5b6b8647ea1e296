"""A group's excuse covers the members of the excused time, and a corrected group must agree with it."""

from __future__ import annotations

import pytest

from super_node.ledger.money.corrections import CorrectedValues
from super_node.operations import corrections
from super_node.operations.fleet.maintenance import excuse_downtime
from super_node.operations.fleet.roster import read_roster
from super_node.runtime.asking import ClusterError
from tests.operations.test_corrections import TURN_MS, Fleet


def excuse(fleet: Fleet, group: str = "hill", excuse_id: str = "cut") -> None:
    """Excuse period 1 for a group, and compare the result with the preview."""
    begin, until = fleet.period(1).begins_at, fleet.period(1).until
    previews, warnings, _ = corrections.preview_excuse(fleet, read_roster(fleet), begin, until, group=group)
    assert warnings == []
    fleet.as_previewed(
        previews, lambda: excuse_downtime(fleet, excuse_id, str(begin), str(until), "power", group=group)
    )


def turns_down(fleet: Fleet) -> list[int]:
    ledger = fleet.machine.ledger
    return [round(ledger.timesheet_of(ledger.known(name)).down_ms / TURN_MS) for name in "abc"]


def after_an_outage(group_of_a: str = "hill") -> Fleet:
    fleet = Fleet(rate="30")
    fleet.ok("FOLLOWER", "SET", "a", "GROUP", group_of_a)
    fleet.live(1, "a", "b", "c")
    fleet.live(5)
    return fleet


def test_an_excuse_takes_the_members_of_its_time() -> None:
    fleet = after_an_outage()
    for service, group in (("a", "town"), ("b", "town"), ("b", "hill"), ("c", "hill")):
        fleet.ok("FOLLOWER", "SET", service, "GROUP", group)
    fleet.restart()
    excuse(fleet, "Hill")
    assert turns_down(fleet) == [0, 0, 1]


def test_an_excuse_leaves_out_the_time_in_another_group() -> None:
    fleet = Fleet(rate="30")
    for group in ("hill", "town", "hill"):
        fleet.ok("FOLLOWER", "SET", "a", "GROUP", group)
        fleet.live(1, "a")
    fleet.live(3)
    (before, _, _) = turns_down(fleet)
    excuse(fleet)
    assert turns_down(fleet)[0] == before - 2 > 0
    fleet.withdraw("cut")
    assert turns_down(fleet)[0] == before


def test_a_group_without_members_at_that_time_is_refused() -> None:
    fleet = after_an_outage()
    fleet.ok("FOLLOWER", "SET", "a", "GROUP", "upland")
    with pytest.raises(ClusterError, match="at that time"):
        excuse(fleet, "upland")
    fleet.correct(CorrectedValues(group="upland"))
    excuse(fleet, "upland")
    assert turns_down(fleet) == [0, 1, 1]


def test_a_correction_out_of_a_group_waits_until_its_excuse_is_undone() -> None:
    fleet = after_an_outage()
    excuse(fleet)
    fleet.correct(CorrectedValues(group="town"), 2, "next-period")
    with pytest.raises(ClusterError, match="would still cover a"):
        fleet.correct(CorrectedValues(group="town"))
    assert "'cut'" in fleet.do("FLEET", "CORRECT", "fix", "a", fleet.period(1).name, "typo", "GROUP", "")

    fleet.withdraw("cut", "a")
    fleet.correct(CorrectedValues(group="town"))
    assert turns_down(fleet) == [1, 0, 1]


@pytest.mark.parametrize("undoes_the_excuse", [False, True])
def test_a_correction_into_a_group_waits_until_the_service_is_excused(undoes_the_excuse: bool) -> None:
    fleet = after_an_outage("town")
    excuse(fleet)
    with pytest.raises(ClusterError, match="would not cover a"):
        fleet.correct(CorrectedValues(group="hill"))

    if undoes_the_excuse:
        fleet.withdraw("cut")
    else:
        period = fleet.period(1)
        excuse_downtime(fleet, "own", str(period.begins_at), str(period.until), "power", follower="a")
    fleet.correct(CorrectedValues(group="hill"))
    excuse(fleet, excuse_id="again")
    assert turns_down(fleet) == [0, 0, 1]


@pytest.mark.parametrize("corrected_before_the_outage", [False, True])
def test_a_corrected_group_is_not_withdrawn_from_under_an_excuse(corrected_before_the_outage: bool) -> None:
    fleet = Fleet(rate="30")
    fleet.ok("FOLLOWER", "SET", "a", "GROUP", "town")
    fleet.live(1, *([] if corrected_before_the_outage else ["a"]))
    fleet.correct(CorrectedValues(group="hill"))
    fleet.live(1, "a")
    fleet.live(4)
    excuse(fleet)
    with pytest.raises(ClusterError, match="would still cover a"):
        fleet.withdraw("fix", onward=True)

    fleet.withdraw("cut", "a")
    fleet.withdraw("fix", onward=True)
    down = turns_down(fleet)
    excuse(fleet, excuse_id="again")
    assert turns_down(fleet) == down
