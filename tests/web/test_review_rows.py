"""One act is one row of a review, with its total and one Undo. A shared outage is a row too."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from super_node.ledger.money.period_replies import ShareOutage
from super_node.operations.wide_outages import past_outages
from tests.support.local_cluster import IBAN
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Document

HOUR_MS = 3_600_000


def begin(local: LocalNetwork, **plan: Any) -> str:
    """Pay a month of the services a to d, of which a and b are in the valley. Return the next month."""
    cluster = local.cluster
    for name in "abcd":
        cluster.ok("OWNER", "SET", f"o{name}", "ACCOUNT", IBAN, "SHARED")
        group = "valley" if name in "ab" else ""
        cluster.ok("FOLLOWER", "SET", name, "ENROLL", "OWNER", f"o{name}", "GROUP", group)
    cluster.set_plan(**{"pool": "400"} | plan)
    cluster.pay(cluster.close_period())
    cluster.user = "olaf"
    return cluster.machine.ledger.periods.running(cluster.now_ms).name


def outage(local: LocalNetwork, turns: int, *down: str) -> tuple[int, int]:
    since = local.cluster.now_ms
    for _ in range(turns):
        local.cluster.run_interval(down)
    until = local.cluster.now_ms
    local.cluster.run_interval()
    return since // 1000, until // 1000


def rows(page: Document) -> list[tuple[str, list[str]]]:
    """Return the amount and the links of each row."""
    listed = []
    for row in re.findall(r"<tr data-change.*?</tr>", page.body.decode(), re.DOTALL):
        links = [url.replace("&amp;", "&") for url in re.findall(r'href="(.*?)"', row)]
        listed.append((re.findall(r"<strong>(.*?)</strong>", row)[0], links))
    return listed


def test_a_sheet_is_one_row_with_its_joint_effect(local: LocalNetwork, tmp_path: Path) -> None:
    month = begin(local)
    sheet = tmp_path / "fleet.csv"
    sheet.write_text("id,name,weight,owner\na,a,3,oa\nb,b,3,ob\nc,c,1,od\n")
    applied = local.run("fleet", "apply", sheet)
    assert applied.code == 0, applied.err
    local.cluster.close_period()

    operator = local.visitor("operator")
    page = operator.get(f"/payouts/periods/{month}")
    ((amount, (undo,)),) = rows(page)
    assert amount == "+100.00"  # each weight alone gives 83.34
    assert "50.00 EUR goes to other owners" in page.text
    assert len(local.run("payout", "p", "--period", month, "--dry-run", "--json").json["changes"]) == 3
    assert local.run("payout", "p", "--period", month, "--dry-run").out.count("a sheet changed") == 1

    operator.send(undo, "Apply")
    assert rows(operator.get(f"/payouts/periods/{month}")) == []


def test_changes_at_the_same_moment_are_no_sheet(local: LocalNetwork) -> None:
    month = begin(local, pool=None, rate="100")
    for service in "ab":
        local.cluster.ok("FOLLOWER", "SET", service, "WEIGHT", 2)
    local.cluster.close_period()

    page = local.visitor("operator").get(f"/payouts/periods/{month}")
    assert [amount for amount, _ in rows(page)] == ["+100.00", "+100.00"]


def test_a_sheet_has_the_amount_that_it_redirects_if_that_is_larger(
    local: LocalNetwork, tmp_path: Path
) -> None:
    month = begin(local, pool=None, rate="100")
    sheet = tmp_path / "fleet.csv"
    sheet.write_text("name,weight,owner\na,2,oa\nb,1,od\nc,1,od\n")
    assert local.run("fleet", "apply", sheet).code == 0
    local.cluster.close_period()

    page = local.visitor("operator").get(f"/payouts/periods/{month}")
    assert [amount for amount, _ in rows(page)] == ["200.00"]
    assert "pay changes by 100.00 EUR; 200.00 EUR goes to other owners" in page.text


def test_a_correction_of_several_values_and_services_is_one_row(local: LocalNetwork) -> None:
    month = begin(local, pool=None, rate="100", budgets={"hill": {"rate": "200"}})
    local.cluster.close_period()
    for service in "cd":
        local.cluster.ask("FLEET", "CORRECT", "fix", service, month, "why", "WEIGHT", "3", "GROUP", "hill")

    operator = local.visitor("operator")
    ((amount, (undo,)),) = rows(operator.get(f"/payouts/periods/{month}"))
    assert amount == "+1,000.00"
    operator.send(undo, "Undo", reason="wrong")
    assert rows(operator.get(f"/payouts/periods/{month}")) == []


def test_two_excuses_of_one_service_are_two_rows(local: LocalNetwork) -> None:
    month = begin(local, pool=None, rate="100", steps={"99.5": "1"})
    local.cluster.ask("FLEET", "EXCUSE", "storm", *map(str, outage(local, 3, "a", "c")), "a storm")
    local.cluster.ask("FLEET", "EXCUSE", "fuse", *map(str, outage(local, 1, "a")), "a fuse")
    local.cluster.close_period()

    operator = local.visitor("operator")
    page = operator.get(f"/payouts/periods/{month}")
    (both, (storm,)), (one, (fuse,)) = rows(page)
    assert (both, one) == ("+200.00", "+100.00")
    assert "a: 8 h of downtime excused" in page.text
    assert ("id=storm" in storm, "service=" in storm, "id=fuse" in fuse) == (True, False, True)
    assert len(local.run("payout", "p", "--period", month, "--dry-run", "--json").json["changes"]) == 2


def test_two_excuses_do_not_hide_each_other(local: LocalNetwork) -> None:
    month = begin(local, pool=None, rate="100", steps={"98": "1"})
    for name in ("first", "second"):
        local.cluster.ask("FLEET", "EXCUSE", name, *map(str, outage(local, 1, "a")), "a fuse")
    local.cluster.close_period()
    page = local.visitor("treasurer").get(f"/payouts/periods/{month}")
    assert page.text.count("100.00 EUR together with the other excuses") == 2


def test_an_undone_deduction_is_no_bonus(local: LocalNetwork) -> None:
    begin(local)
    local.cluster.ask("MONEY", "ADJUST", "oa", "-25", "EUR", "a fee", "fee")
    local.cluster.pay(local.cluster.close_period())
    assert local.run("money", "undo", "fee").code == 0
    month = local.cluster.close_period()
    (change,) = local.run("payout", "p", "--period", month, "--json").json["changes"]
    assert change["text"].startswith("deduction for oa undone")


def test_a_shared_outage_is_a_row_until_it_is_excused(local: LocalNetwork) -> None:
    month = begin(local, pool=None, rate="100", steps={"99": "1"})
    outage(local, 3, "a", "b")
    outage(local, 3, "c", "d")  # they are in no group
    local.cluster.close_period()

    payout = local.run("payout", "p", "--period", month, "--dry-run", "--json").json
    assert payout["changes"] == []
    assert [(row["services"], row["amount"]) for row in payout["outages"]] == [(["a", "b"], "-200.00")]
    assert rows(local.visitor("treasurer").get(f"/payouts/periods/{month}")) == [("-200.00", [])]

    operator = local.visitor("operator")
    ((_, (excuse,)),) = rows(operator.get(f"/payouts/periods/{month}"))
    operator.send(excuse, "Apply", reason="a power cut")
    ((amount, (undo,)),) = rows(operator.get(f"/payouts/periods/{month}"))
    assert (amount, undo.startswith("/corrections/withdraw")) == ("+200.00", True)


def test_a_shared_outage_that_costs_nothing_is_no_row(local: LocalNetwork) -> None:
    month = begin(local, steps={"90": "1"})
    outage(local, 1, "a", "b")
    local.cluster.close_period()
    assert rows(local.visitor("operator").get(f"/payouts/periods/{month}")) == []


@pytest.mark.parametrize(
    ("hours", "expected"),
    [
        ({"a": (5, 9), "b": (5, 9), "c": (5.5, 9.5)}, [("valley", 5, 9.5, "abc")]),
        ({"a": (5, 9), "b": (5, 9)}, []),
        ({"a": (5, 5.1), "b": (5.2, 5.3), "c": (5.4, 5.5), "d": (5.6, 5.7)}, []),
        ({"a": (0, 99), "b": (5, 9), "c": (5, 9)}, [("valley", 5, 9, "bc")]),
        ({"a": (5, 99), "b": (5, 9), "c": (5, 9)}, [("valley", 5, 9, "abc")]),
        (dict.fromkeys("abcd", (5, 9)), [("", 5, 9, "abcd")]),
        ({"d": (1, 9), "e": (3, 9), "f": (5, 9), "g": (7, 9)}, []),
    ],
)
def test_which_services_were_down_together(hours: dict[str, tuple[float, float]], expected: object) -> None:
    groups = dict.fromkeys("abc", "valley") | dict.fromkeys("defghij", "")
    parts = [
        ShareOutage(service, "ann", int(begin * HOUR_MS), int(end * HOUR_MS), "", "")
        for service, (begin, end) in hours.items()
    ]
    assert [
        (shared.group, shared.since / HOUR_MS, shared.until / HOUR_MS, "".join(shared.down_ms))
        for shared in past_outages(parts, {}, groups)
    ] == expected
