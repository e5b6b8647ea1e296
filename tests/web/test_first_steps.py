"""A new network's first page, its settings form, and its site names."""

from __future__ import annotations

import json

import pytest

from super_node.ledger.money.periods import unit_of
from super_node.ledger_client import LedgerClient
from super_node.operations import people
from super_node.operations.plans import find_plan
from super_node.operations.settings import read_shared
from super_node.runtime.asking import ClusterError
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Visitor

IBAN = "DE89370400440532013000"


def add_service(local: LocalNetwork) -> None:
    local.admin.ask("OWNER", "SET", "ann")
    local.admin.ask("FOLLOWER", "JOIN", "roof", "1.0")


def set_plan(operator: Visitor) -> None:
    operator.send(operator.send("/plan", "Preview", currency="EUR", pool="100"), "Apply this plan")


def test_one_person_finishes_with_the_defaults_and_without_an_iban(local: LocalNetwork) -> None:
    olga = local.visitor("operator")
    assert olga.get("/").text.count("Done") == 0
    assert olga.send("/settings", "Save").text.count("Done") == 1
    add_service(local)
    set_plan(olga)
    people.add_owner(local.cluster, "ann")
    assert olga.get("/").text.count("Done") == 4
    olga.send("/settings", "Save", payer_name="Valley Net")
    assert "Set up your network" not in olga.get("/").text


def test_the_first_page_recommends_a_heartbeat(local: LocalNetwork) -> None:
    olga = local.visitor("operator")
    assert "settings set notify.heartbeat_url" in olga.get("/").text
    assert local.run("settings", "set", "notify.heartbeat_url", "http://127.0.0.1:1/secret").code == 0
    page = olga.get("/").text
    assert page.count("Done") == 1
    assert "/secret" not in page


def test_the_first_page_of_a_single_machine_recommends_backups_elsewhere(local: LocalNetwork) -> None:
    assert "backup.dir" in local.visitor("operator").get("/").text


@pytest.mark.parametrize(("unit", "zone"), [("week", "Pacific/Kiritimati"), ("day", "Pacific/Pago_Pago")])
def test_the_first_period_follows_the_chosen_calendar(local: LocalNetwork, unit: str, zone: str) -> None:
    olga = local.visitor("operator")
    saved = olga.send("/settings", "Save", period=unit, timezone=zone, payer_name="Valley Net").text
    assert "The settings are saved" in saved and "asks for its pool" not in saved
    assert [(it.kind, it.zone) for it in LedgerClient(local.cluster).period.all_periods()] == [(unit, zone)]
    set_plan(olga)
    change = find_plan(local.cluster, None).change
    assert change and change.unit == unit


def test_a_period_with_a_service_keeps_its_name(local: LocalNetwork) -> None:
    add_service(local)
    olga = local.visitor("operator")
    preview = olga.send("/settings", "Save", period="day")
    assert "asks for its pool" in olga.send(preview, "Change the pay period").text
    assert unit_of(find_plan(local.cluster, None).coming[0]) == "day"
    assert LedgerClient(local.cluster).period.all_periods()[-1].kind == "month"


def test_a_mistake_changes_nothing(local: LocalNetwork) -> None:
    olga, before = local.visitor("operator"), read_shared(local.cluster)
    for mistake in (
        {"timezone": "Berlin"},
        {"period": "year"},
        {"payer_iban": IBAN},
        {"payer_name": "Net", "payer_iban": IBAN[:-1] + "1"},
    ):
        assert olga.send("/settings", "Save", title="Valley", **mistake).code == 422
    assert read_shared(local.cluster) == before


def test_an_old_page_changes_only_what_was_edited_on_it(local: LocalNetwork) -> None:
    olga = local.visitor("operator")
    old = olga.get("/settings")
    olga.send("/settings", "Save", title="Valley", timezone="Europe/Berlin")
    olga.send(old, "Save", contact="olga@example.org", url="http://127.0.0.1:1", approval="false")
    shared = read_shared(local.cluster)
    assert {key: json.loads(shared.values[key]) for key in shared.set_by_command} == {
        "web.title": "Valley",
        "web.contact": "olga@example.org",
        "payouts.timezone": "Europe/Berlin",
    }


def test_a_site_name_stays_text(local: LocalNetwork) -> None:
    name, olga = '<b>Zürich</b>: [/red] "2"', local.visitor("operator")
    with pytest.raises(ClusterError, match="node 9"):
        local.admin.ask("NODE", "SITE", "9", name)
    local.admin.ask("NODE", "SITE", "1", name)
    assert json.loads(olga.get("/api/v1/overview").body)["members"][0]["site"] == name
    assert json.loads(olga.get("/api/v1/followers/node-1").body)["name"] == name
    status = local.run("status")
    assert status.code == 0 and f"leader: {name} (node 1)" in status.out
