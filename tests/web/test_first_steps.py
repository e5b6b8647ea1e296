"""A new network's first page, its settings form, and its site names."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from super_node import main
from super_node.ledger.money.periods import unit_of
from super_node.operations import people
from super_node.operations.plans import find_plan
from super_node.operations.settings import read_shared
from super_node.pay.reading import list_periods
from super_node.runtime.asking import ClusterError
from tests.support.waiting import eventually
from tests.web.browsing import Network, Visitor, network

IBAN = "DE89370400440532013000"


@pytest.fixture
def net(tmp_path: Path) -> Iterator[Network]:
    with network(tmp_path) as made:
        eventually(lambda: list_periods(made.cluster), "the first period")
        yield made


def add_service(net: Network) -> None:
    net.cluster.ask("OWNER", "SET", "ann")
    net.cluster.ask("FOLLOWER", "JOIN", "roof", "1.0")


def set_plan(operator: Visitor) -> None:
    operator.send(operator.send("/plan", "Preview", currency="EUR", pool="100"), "Apply this plan")


def test_one_person_finishes_with_the_defaults_and_without_an_iban(net: Network) -> None:
    olga = net.visitor("operator")
    assert olga.get("/").text.count("Done") == 0
    assert olga.send("/settings", "Save").text.count("Done") == 1
    add_service(net)
    set_plan(olga)
    people.add_owner(net.cluster, "ann")
    eventually(lambda: olga.get("/").text.count("Done") == 4)
    olga.send("/settings", "Save", payer_name="Valley Net")
    assert "Set up your network" not in olga.get("/").text


@pytest.mark.parametrize(("unit", "zone"), [("week", "Pacific/Kiritimati"), ("day", "Pacific/Pago_Pago")])
def test_the_first_period_follows_the_chosen_calendar(net: Network, unit: str, zone: str) -> None:
    olga = net.visitor("operator")
    saved = olga.send("/settings", "Save", period=unit, timezone=zone, payer_name="Valley Net").text
    assert "The settings are saved" in saved and "not reduced" not in saved
    assert [(it.kind, it.zone) for it in list_periods(net.cluster)] == [(unit, zone)]
    set_plan(olga)
    change = find_plan(net.cluster, None).change
    assert change and change.unit == unit


def test_a_period_with_a_service_keeps_its_name(net: Network) -> None:
    add_service(net)
    assert "not reduced" in net.visitor("operator").send("/settings", "Save", period="day").text
    eventually(lambda: unit_of(find_plan(net.cluster, None).coming[0]) == "day")
    assert list_periods(net.cluster)[-1].kind == "month"


def test_a_mistake_changes_nothing(net: Network) -> None:
    olga, before = net.visitor("operator"), read_shared(net.cluster)
    for mistake in (
        {"timezone": "Berlin"},
        {"period": "year"},
        {"payer_iban": IBAN},
        {"payer_name": "Net", "payer_iban": IBAN[:-1] + "1"},
    ):
        assert olga.send("/settings", "Save", title="Valley", **mistake).code == 422
    assert read_shared(net.cluster) == before


def test_an_old_page_changes_only_what_was_edited_on_it(net: Network) -> None:
    olga = net.visitor("operator")
    old = olga.get("/settings")
    olga.send("/settings", "Save", title="Valley", timezone="Europe/Berlin")
    olga.send(old, "Save", contact="olga@example.org", url="http://127.0.0.1:1", approval="false")
    shared = read_shared(net.cluster)
    assert {key: json.loads(shared.values[key]) for key in shared.set_by_command} == {
        "web.title": "Valley",
        "web.contact": "olga@example.org",
        "payouts.timezone": "Europe/Berlin",
    }


def test_a_site_name_stays_text(net: Network, capsys: pytest.CaptureFixture[str]) -> None:
    name, olga = '<b>Zürich</b>: [/red] "2"', net.visitor("operator")
    with pytest.raises(ClusterError, match="node 9"):
        net.cluster.ask("NODE", "SITE", "9", name)
    net.cluster.ask("NODE", "SITE", "1", name)
    eventually(lambda: json.loads(olga.get("/api/v1/overview").body)["members"][0]["site"] == name)
    assert json.loads(olga.get("/api/v1/followers/node-1").body)["name"] == name
    assert main(["status", "--config", str(net.nodes.cluster.config)]) == 0
    assert f"leader: {name} (node 1)" in capsys.readouterr().out
