"""Which services count as down together."""

from __future__ import annotations

from super_node.ledger.field_types import DAY_MS
from super_node.ledger.notification.overview_replies import DownService, FleetHealth
from super_node.operations.wide_outages import wide_outages

NOW = 100 * DAY_MS


def down(group: str, count: int, since: int = NOW) -> list[DownService]:
    names = [f"{group}{since}-{number}" for number in range(count)]
    return [DownService(name, name, "ann", group, since, NOW) for name in names]


def headlines(services: list[DownService], **groups: int) -> list[str]:
    return [outage.headline for outage in wide_outages(FleetHealth(groups=groups, down=services))]


def test_a_group_counts_only_as_a_whole() -> None:
    assert headlines(down("a", 4), a=4, b=20) == ["4 services of the group a are down"]
    assert headlines(down("a", 3), a=4, b=20) == []
    assert headlines(down("a", 1), a=1, b=20) == []


def test_an_outage_of_the_fleet_includes_its_groups() -> None:
    assert headlines(down("a", 4) + down("b", 4), a=4, b=20) == ["8 services are down"]


def test_unrelated_outages_do_not_add_up() -> None:
    assert headlines(down("a", 4, DAY_MS) + down("a", 4), a=20) == []


def test_an_old_outage_does_not_move_the_start_of_the_excuse() -> None:
    health = FleetHealth(groups={"a&b": 3}, down=down("a&b", 1, DAY_MS) + down("a&b", 2))
    assert [outage.path for outage in wide_outages(health)] == [f"/excuses/new?group=a%26b&from={NOW}"]
