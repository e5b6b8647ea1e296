"""An owner's forms and the operator's decisions, on a real node."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Page, expect

from super_node.operations import own_maintenance, requests
from super_node.operations.fleet.roster import read_roster
from tests.support.local_network import LocalNetwork, local_network
from tests.support.visitors import Network
from tests.support.waiting import eventually
from tests.web.browsing import assert_accessible, log_in, network

IBAN, BERLIN = "DE89370400440532013000", ZoneInfo("Europe/Berlin")


SETTINGS: dict[str, Any] = {
    "checks": {"networks": ["127.0.0.1"]},
    "payouts": {"currency": "EUR", "pool": 100, "timezone": BERLIN.key, "min_measured_percent": 0},
}


def enroll(net: Network, ports: dict[str, int]) -> None:
    """Give each owner a service that is probed at this port."""
    for owner, port in ports.items():
        net.cluster.ask("OWNER", "SET", owner, "NAME", f"{owner.title()} <Müller>")
        words = "ENROLL", "NAME", "Shop", "OWNER", owner, "CHECK", f"tcp://127.0.0.1:{port}"
        net.cluster.ask("FOLLOWER", "SET", owner[0], *words)


@pytest.fixture
def net(tmp_path: Path) -> Iterator[LocalNetwork]:
    """Ann's service has been down for long enough to be banned, and Bob's is up."""
    with local_network(tmp_path, rewards={"interval_ms": 60_000, "ban_threshold": 3}, **SETTINGS) as made:
        enroll(made, {"ann": 9, "bob": made.ports[0]})
        for _ in range(4):
            made.cluster.run_interval(down=["a"])
        yield made


@pytest.fixture
def on_a_node(tmp_path: Path, server: Any) -> Iterator[Network]:
    """The same with real probes, whose results reach MongoDB."""
    rewards = {"interval_ms": 300, "ban_threshold": 3}
    database = {"uri": server.uri, "name": "requests"}
    with network(tmp_path, rewards=rewards, database=database, **SETTINGS) as made, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        eventually(lambda: "running" in made.cluster.ask("PERIOD", "LIST"), "a period")
        enroll(made, {"ann": closed.getsockname()[1], "bob": made.ports[0]})
        yield made


@pytest.mark.process
def test_a_dispute_shows_its_evidence_and_cost_and_the_first_decision_wins(on_a_node: Network) -> None:
    net = on_a_node
    ann, operator, treasurer = net.visitor(owner="ann"), net.visitor("operator"), net.visitor("treasurer")

    def outage_with_probes() -> str | None:
        """An unmeasured turn can end the first outage early."""
        url = ann.get("/f/a/outages").links.get("Dispute")
        return url if url and ann.get(url).text.count("Failed: connection refused") > 2 else None

    url = eventually(outage_with_probes, "an outage with probes from MongoDB")
    form = ann.get(url)
    assert ann.send(form, "Send", note=" ").invalid == ["note"]
    sent, again = (ann.send(form, "Send", note="<b>not\r\nus</b>") for _ in range(2))
    assert (again.url, len(requests.all_open_requests(net.cluster))) == (sent.url, 1)
    assert net.visitor(owner="bob").get(sent.url).code == 404
    listed = treasurer.get("/requests").text
    assert all(each in listed for each in ("<b>not us</b>", "Ann <Müller>", "without further downtime"))
    assert "without further downtime" not in ann.get("/requests").text
    stale = operator.get(sent.url)
    assert operator.send(stale, "Reject").invalid == ["reason"]
    operator.send(sent.url, "Accept", reason="Our firewall")
    assert operator.send(stale, "Reject", reason="No").code == ann.send(sent, "Undo").code == 422
    assert "Our firewall" in ann.get("/requests").text
    assert "no longer on record" in ann.get(url).text


def test_an_account_is_verified_and_changes_only_when_it_is_accepted(net: Network) -> None:
    ann, operator = net.visitor(owner="ann"), net.visitor("operator")
    net.cluster.ask("MONEY", "ADJUST", "ann", "12.50", "EUR", "Welcome", "bonus")
    mistyped = ann.send("/owners/ann/account", "Send", account=IBAN[:-1] + "1", holder="Ann Ltd")
    assert mistyped.invalid == ["account"]
    decision = operator.get(ann.send(mistyped, "Send", account=IBAN).url)
    assert "12.50 EUR" in decision.text
    assert read_roster(net.cluster).owners["ann"].account == ""
    operator.send(decision, "Accept")
    assert f"{IBAN} Held by Ann Ltd" in ann.get("/owners/ann/payments").text
    assert "Bonus: Welcome 12.50" in ann.get("/owners/ann/year").text
    assert "12.50" not in net.visitor(owner="bob").get("/owners/bob/year").text


def test_a_url_is_validated_and_can_be_withdrawn(net: Network) -> None:
    bob, port = net.visitor(owner="bob"), net.ports[0]
    for url in ("shop", f"http://127.0.0.2:{port}", f"http://bob:secret@127.0.0.1:{port}"):
        assert bob.send("/f/b/url", "Send", url=url).invalid == ["url"]
    assert "Undone" in bob.send(bob.send("/f/b/url", "Send", url=net.url), "Undo").text
    net.visitor("operator").send(bob.send("/f/b/url", "Send", url=f"{net.url}/health/live").url, "Accept")
    assert "Edit the service" in net.visitor("operator").get("/f/b").links.keys() - {*bob.get("/f/b").links}
    assert read_roster(net.cluster).followers["b"].url == f"{net.url}/health/live"


def test_maintenance_is_announced_in_the_plans_zone_and_cancelled(net: Network) -> None:
    bob, url = net.visitor(owner="bob"), "/f/b/maintenance"
    day = f"{datetime.now(BERLIN) + timedelta(days=2):%Y-%m-%d}"
    for values, field in [
        ({"begin": "2020-01-01T12:00", "minutes": "60"}, "begin"),
        ({"minutes": "9999"}, "minutes"),
    ]:
        assert bob.send(url, "Plan", reason="Disk", **values).invalid == [field]
    page = bob.send(url, "Plan", reason="Disk", begin=f"{day}T12:00", minutes="60")
    noon = datetime.fromisoformat(f"{day}T12:00").replace(tzinfo=BERLIN)
    assert int(page.form("Cancel").values["from"]) == 1000 * noon.timestamp()
    assert bob.send(url, "Plan", reason="Fan", begin=f"{day}T12:30", minutes="60").invalid == ["begin"]
    assert "Disk" not in bob.send(url, "Cancel").text
    assert bob.send(page, "Cancel").code == 200
    for _ in range(2):  # a double click
        assert bob.send(url, "Plan", reason="Fan", minutes="60").code == 200
        net.cluster.now_ms += 1000
    bob.send(url, "End now")
    net.cluster.run_interval()
    assert "Fan" not in bob.get(url).text


def test_maintenance_takes_an_end_and_says_what_more_than_the_allowance_would_mean(net: Network) -> None:
    net.cluster.now_ms += 3_600_000  # the allowance's month begins in UTC
    bob = net.visitor(owner="bob")
    url = "/f/b/maintenance"

    def after(hours: int) -> str:
        return f"{datetime.now(BERLIN) + timedelta(hours=hours):%Y-%m-%dT%H:%M}"

    for end in ("", after(23), "9999-12-31T23:59", after(96)):
        refused = bob.send(url, "Plan", reason="Roof", begin=after(24), end=end)
        assert refused.invalid == ["end"]
    for text in ("left this month 8 h", "3 days is more than", "can reduce your pay", "to the operator"):
        assert text in refused.text
    assert "left this month 6 h" in bob.send(refused, "Plan", end=after(26)).text
    assert "left this month 5 h" in bob.send(url, "Plan", reason="Fan", end=after(1)).text


def test_a_skipped_time_is_refused_and_a_repeated_time_is_the_first() -> None:
    with pytest.raises(own_maintenance.BeginError):
        own_maintenance.local_ms(datetime.fromisoformat("2027-03-28T02:30"), BERLIN)
    repeated = own_maintenance.local_ms(datetime.fromisoformat("2027-10-31T02:30"), BERLIN)
    assert repeated == 1000 * datetime(2027, 10, 31, 0, 30, tzinfo=UTC).timestamp()


def test_under_a_plan_for_time_a_services_page_leads_with_names_and_actions(net: Network, page: Page) -> None:
    assert read_roster(net.cluster).followers["a"].state == "banned"
    log_in(page, net.link(owner="ann"))
    page.goto(f"{net.url}/f/a")
    expect(page.locator("#profile a")).to_have_text("Ann <Müller>")
    expect(page.locator("#headline")).not_to_contain_text("Banned")
    expect(page.locator("#points")).to_be_hidden()
    page.get_by_role("link", name="Dispute").press("Enter")
    expect(page.locator("h1")).to_have_text("Dispute an outage of Shop")
    assert_accessible(page)
