"""Pages that name the thing concerned, and state nothing that is not so."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from super_node.ledger.measurement.unmeasured import LASTING_TURNS, TOKENS, Unmeasured
from super_node.ledger_client import LedgerClient
from super_node.operations import people
from tests.support.local_network import LocalNetwork, local_network


def test_all_windows_of_an_owner_are_planned_maintenance_in_public(tmp_path: Path) -> None:
    with local_network(tmp_path, web={"public": True}, rewards={"away_budget_s": 86_400}) as local:
        local.cluster.add_fleet()
        local.cluster.run_interval()
        for begin in ("+2d", "+4d"):
            LedgerClient(local.cluster).follower.away("mill", begin, "1h", "new disk")

        visitor = local.visitor()
        page = visitor.get("/public").text
        planned = page.partition("Planned maintenance")[2].partition("Services")[0]
        assert "3 Dec 2023" in planned and "5 Dec 2023" in planned
        status = json.loads(visitor.get("/api/v1/public").body)
        assert [window["name"] for window in status["service_maintenance"]] == ["mill", "mill"]
        feed = visitor.get("/public/feed.atom").body.decode()
        assert feed.count("Planned maintenance: mill") == 2 and "new disk" not in feed + page


def test_the_plan_of_a_paid_period_does_not_claim_todays_approval(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    december = local.cluster.close_period()
    local.cluster.pay(december)
    treasurer = local.visitor("treasurer")
    local.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")

    paid = treasurer.get(f"/plan?period={december}").text
    assert "Set by" in paid and "must approve" not in paid
    plan, _, rest = treasurer.get("/plan").text.partition("Set by")
    assert "must approve" in rest and "must approve" not in plan


@pytest.mark.parametrize("url", ["/", "/services", "/cluster"])
def test_services_that_cannot_be_measured_are_named_with_a_fix_on_the_pages(
    local: LocalNetwork, url: str
) -> None:
    local.cluster.add_fleet()
    local.cluster.ok("FOLLOWER", "SET", "mill", "NAME", "Old Mill")
    lasting = Unmeasured(turns=LASTING_TURNS, services=3, probed=12, examples=["mill"])
    local.cluster.machine.ledger.notices.unmeasured[TOKENS] = lasting

    page = local.visitor("operator").get(url)
    assert "3 services cannot be measured" in page.text and "of 12" not in page.text
    assert "This affects Old Mill and 2 more. Open each service" in page.text
    assert page.links["Old Mill"] == "/f/mill"


def test_a_name_that_differs_only_in_case_cannot_be_invited(local: LocalNetwork) -> None:
    people.add_staff(local.admin, "tom", "treasurer")
    operator = local.visitor("operator")
    for name in ("Tom", "Default"):
        refused = operator.send(
            "/people", "Send invitation", user=name, email="t@example.org", role="operator"
        )
        assert refused.invalid == ["user"] and "only in case" in refused.text

    refused_command = local.run("login-link", "TOM", "--role", "auditor")
    assert refused_command.code == 1 and "only in case" in refused_command.err
    assert {person.user for person in people.read_people(local.admin).persons} == {"tom", "operator"}
