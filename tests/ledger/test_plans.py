"""When the members' files become the pay plan."""

from __future__ import annotations

import json

import pytest

from tests.ledger.ledger_driver import Driver
from tests.ledger.periods_support import plan


def file(pool: int | None) -> str:
    return json.dumps(
        {"plan": json.dumps({"currency": "EUR", "decimals": 0, "pool": str(pool)}) if pool else ""}
    )


def report(book: Driver, *pools: int | None) -> None:
    for number, pool in enumerate(pools, 1):
        book.ok("~PLAN", f"node-{number}", file(pool))


def pools(book: Driver, count: int) -> list[str | None]:
    changes = (book.json("PLAN SHOW", number)["change"] for number in range(count))
    return [json.loads(each["plan"])["pool"] if each and each["plan"] else None for each in changes]


@pytest.fixture
def three(book: Driver) -> Driver:
    book.take_office("node-1", "node-2", "node-3")
    plan(book)
    return book


def test_a_file_counts_once_a_majority_has_it_and_never_for_a_closed_period(three: Driver) -> None:
    report(three, None, None, None)
    assert three.ledger.plans.changes == []
    three.at_ms += 5000
    report(three, 10, 10, 30)
    assert (pools(three, 3), three.json("PLAN SHOW", 1)["differing"]) == ([None, "10", "10"], ["node-3"])
    three.at_ms += 5000
    report(three, 20, 10, 30)
    assert pools(three, 3) == [None, "10", "10"]
    report(three, 20, 20, 20)
    assert (pools(three, 3), three.json("PLAN SHOW", 1)["differing"]) == ([None, "10", "20"], [])


def test_a_set_plan_outlasts_a_restart_until_the_files_change(three: Driver) -> None:
    report(three, 10, 10, 10)
    three.ok("PLAN SET", 0, file(50))
    three.ok("PLAN SET", 2, file(70))
    report(three, 10, 10, 10)
    assert pools(three, 4) == ["50", "50", "70", "70"]
    report(three, 20, 20, 20)
    assert pools(three, 4) == ["20", "20", "70", "70"]
    assert [new["period"] for action, _, _, new in three.audited() if action == "plan"] == [
        "0",
        "0",
        "2",
        "0",
    ]


def test_approval_alone_leaves_a_set_plan_in_force(three: Driver) -> None:
    three.ok("PLAN SET", 0, file(50))
    for number in (1, 2, 3):
        three.ok("~PLAN", f"node-{number}", '{"approval": true}')
    assert (pools(three, 1), three.json("PLAN SHOW", 0)["approval"]) == (["50"], True)


def test_a_conditional_change_can_be_retried_but_overwrites_no_newer_plan(three: Driver) -> None:
    seen = three.json("PLAN SHOW", 0)["changes"]
    three.ok("PLAN SET", 0, file(50), seen)
    three.ok("PLAN SET", 0, file(50), seen)
    three.do("PLAN SET", 0, file(70), seen)
    assert pools(three, 1) == ["50"]
