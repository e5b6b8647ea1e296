"""The demo's followers: as many as asked for, and of each kind."""

from __future__ import annotations

from collections import Counter

import pytest

from super_node.demo.fleet import Flaky, Spammer, fleet
from super_node.demo.plan import QUICK_RULES


@pytest.mark.parametrize("count", [0, 1, 2, 3, 4, 12, 100, 1000])
def test_the_fleet_has_as_many_as_asked_for_and_all_kinds(count: int) -> None:
    names = [follower.name for follower in fleet(count, "1.0", 5)]
    assert len(set(names)) == count
    kinds = Counter(name.split("-")[0] for name in names)
    assert kinds["outdated"] == (count >= 4)
    assert (kinds["flaky"] > 0) is (count >= 2)
    assert (kinds["spammer"] > 0) is (count >= 3)
    assert kinds["reliable"] >= min(count, 1)


def test_only_the_outdated_claim_another_version() -> None:
    versions = {follower.name: follower.commands()[0][3] for follower in fleet(12, "2.5", 5)}
    assert versions.pop("outdated-01") != "2.5"
    assert set(versions.values()) == {"2.5"}


def test_the_first_flaky_one_misses_enough_in_a_row_to_be_banned() -> None:
    flaky = next(follower for follower in fleet(12, "1.0", 5) if follower.name == "flaky-01")
    silent = [not flaky.answers(interval) for interval in range(1, 21)]
    assert silent.count(True) == 18


@pytest.mark.parametrize("nodes", [3, 5])
def test_the_flaky_ones_and_the_failing_services_excuse_nobody(nodes: int) -> None:
    """Not even while the spammers are banned and a node is dead."""
    failing, paid = 3, 2  # services
    followers = [each for each in fleet(12, "1.0", 5)[:-1] if not isinstance(each, Spammer)]
    flaky = [each for each in followers if isinstance(each, Flaky)]
    missed = max(sum(not each.answers(interval) for each in flaky) for interval in range(10)) + failing + 1
    turns = len(followers) + nodes + failing + paid
    assert missed * 100 <= QUICK_RULES["excuse_above_percent"] * turns
