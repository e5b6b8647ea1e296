"""An owner is warned once in a period, before downtime reduces a service's pay."""

from __future__ import annotations

import msgspec
import pytest

from super_node.ledger.money.plans import PlanFile
from super_node.ledger.notification import pay_warning_commands
from tests.ledger import periods_support
from tests.notify.test_notifier import World
from tests.notify.test_outages import refuse, run, world  # noqa: F401 - a fixture
from tests.pay.figures import plan

# ruff: noqa: F811 - the fixture is imported


def start(world: World, keys: str = "steps: {50: 0.5, 80: 1}") -> None:
    """Begin periods of 50 turns, in which 10 turns of downtime cost nothing."""
    periods_support.plan(world.book, length_ms=3_000_000, count=3)
    rules = msgspec.json.encode(plan(f"currency: EUR, pool: 10, {keys}")).decode()
    world.book.ok("PLAN SET", 0, msgspec.json.encode(PlanFile(plan=rules)))
    world.start()


def warnings(world: World, *turns: str) -> list[str]:
    return [title for titles in run(world, *turns).values() for title in titles if "The pay for" in title]


def test_one_warning_comes_in_time_in_each_period(world: World) -> None:
    start(world)
    assert warnings(world, "+rrrr+") == []
    (title,) = warnings(world, "rrr")
    assert title.startswith(("The pay for a1 falls after 3 min", "The pay for a1 falls after 4 min"))
    world.restart()
    assert warnings(world, "r" * 15 + "+" * 28) == []
    assert len(warnings(world, "r" * 8)) == 1
    assert "80%" in world.bodies["ann"] and "http://n/f/a1" in world.bodies["ann"]


def test_all_pages_are_read_and_leaving_is_downtime(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pay_warning_commands, "SERVICES_A_PAGE", 1)
    start(world)
    run(world, "+")
    world.book.ok("FOLLOWER RETIRE", "a2")
    world.book.ok("FOLLOWER LEAVE", "b")
    assert sorted(each.split()[3] for each in warnings(world, "r" * 8)) == ["a1", "b"]


def test_the_ledger_ignores_a_repeated_or_late_warning(world: World) -> None:
    start(world)
    assert [world.book.do("NOTICE WARN", period, "a1", 5, 80) for period in (1, 0, 0)] == [0, 1, 0]


def test_a_plan_without_steps_has_no_warning(world: World) -> None:
    start(world, "basis: time")
    assert warnings(world, "r" * 8) == []


def test_other_messages_do_not_need_the_permission(world: World) -> None:
    refuse(world, "DOWNTIME")
    start(world)
    assert run(world, "r" * 8) == {"ann": ["a1 is down: connection refused"]}
