"""Two months in a real browser. Both have the same real outage, and the second also has every mistake.

Any downtime costs a service its pay, so both months must pay the same, however long they last.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

import pytest
from playwright.sync_api import Browser, Page, expect

from super_node.ledger.field_types import DAY_MS
from super_node.operations.fleet.roster import read_roster
from super_node.runtime.titles import period_title
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import LocalNetwork, local_network
from tests.web.browsing import assert_accessible, log_in
from tests.web.test_month import PAYER, follow, send

ACCOUNTS = {
    "Ann": "DE89370400440532013000",
    "Bob": "NL91ABNA0417164300",
    "Cy": "AT611904300234573201",
    "Dee": "BE68539007547034",
}
RIGHT = {
    "Roof": "Ann;hill;1",
    "Mill": "Bob;hill;2",
    "Barn": "Cy;town;1",
    "Inn": "Ann;town;3",
    "Shed": "Dee;town;1",
}
WRONG = {"Roof": "Ann;upland;1", "Mill": "Bob;hill;2", "Inn": "Bob;town;3", "Shed": "Dee;town;1"}
WRONG["Hut"] = "Bob;town;4"
INTERVAL_MS = 600_000
PLAN = {
    "period": "day",
    "currency": "EUR",
    "pool": 400,
    "budgets": {"hill": {"pool": 600}},
    "steps": {100: 1},
}


@dataclass
class Town:
    """Its months are days. down: the ids of the services that fail their probes."""

    net: LocalNetwork
    down: set[str] = field(default_factory=set)

    @property
    def url(self) -> str:
        return self.net.url

    @property
    def cluster(self) -> LocalCluster:
        return self.net.cluster

    def sheet(self, rows: dict[str, str]) -> tuple[str, bytes]:
        lines = [
            f"{it};https://{it}.example/;{row};{ACCOUNTS[row.split(';')[0]]}" for it, row in rows.items()
        ]
        return "fleet.csv", "\n".join(["name;url;owner;group;weight;account", *lines]).encode()

    def id_of(self, name: str) -> str:
        return read_roster(self.cluster).follower(name).id

    def probe(self, health: str, *names: str) -> None:
        """Let an interval pass, after which these services must have this health."""
        self.cluster.run_interval(self.down)
        assert {read_roster(self.cluster).follower(name).health for name in names} == {health}

    def outage(self, *names: str) -> None:
        self.down = {self.id_of(name) for name in names}
        self.probe("down", *names)
        self.down = set()
        self.probe("up", *names)

    def end_the_month(self) -> str:
        return self.cluster.close_period(dict.fromkeys(self.down, DAY_MS // INTERVAL_MS))

    def log_in(self, page: Page, role: str = "", **who: str) -> None:
        log_in(page, self.net.link(role, **who))


@pytest.fixture
def town(tmp_path: Path) -> Iterator[Town]:
    rewards = {"interval_ms": INTERVAL_MS, "excuse_above_percent": 100}
    payouts = PLAN | {"payer_name": "Town Net", "payer_iban": PAYER}
    with local_network(tmp_path, rewards=rewards, web={"public": True}, payouts=payouts) as net:
        yield Town(net)


def pay(town: Town, olga: Page, period: str) -> dict[str, str]:
    """Make a period's payout, mark it as paid, and return the amounts in its file."""
    town.log_in(olga, "operator", user="olga")  # a session lasts less than a day
    olga.goto(f"{town.url}/payouts/periods/{period}")
    send(olga, "Make the payout", "The payout is made")
    with olga.expect_download() as download:
        send(olga, "Download the file")
    transfers = ElementTree.parse(download.value.path()).findall(".//{*}CdtTrfTxInf")
    expect(olga.locator("main")).to_contain_text("Downloaded. Next: confirm.")
    follow(olga, "Mark the payout as paid")
    send(olga, "Mark as paid", "marked as paid")
    return {each.findtext(".//{*}Nm", ""): each.findtext(".//{*}InstdAmt", "") for each in transfers}


def minute(from_now_s: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M", time.gmtime(time.time() + from_now_s))


def make_mistakes(town: Town, olga: Page, dee: Page) -> None:
    town.outage("Roof", "Mill")  # a power cut
    follow(olga, "Money", "Corrections", "Excuse an outage")
    olga.select_option("[name=group]", "hill")
    send(olga, "Preview", "Who gains and who loses", begins=minute(-3600), reason="Power cut")
    send(olga, "Apply", "The downtime is excused")
    follow(olga, "Services", "Maintenance", "Plan maintenance")
    send(olga, "Preview", "will not be measured", service="mill", ends=minute(86_400), reason="New mast")
    send(olga, "Apply", "The maintenance is planned")
    town.probe("maintenance", "Mill")
    feed = dee.request.get(f"{town.url}/public/feed.atom", fail_on_status_code=True).text()
    assert "Planned maintenance: Mill" in feed and "New mast" not in feed
    town.down = {town.id_of("Mill")}

    dee.goto(f"{town.url}/f/{town.id_of('Shed')}/outages")
    follow(dee, "Dispute")
    send(dee, "Send the dispute", "Your dispute was sent", note="Not my fault")
    follow(olga, "Services", "Requests", "Decide")
    expect(olga.locator("#effects")).to_contain_text("+80.00")
    send(olga, "Accept", "The request is accepted")

    follow(olga, "Services", "Sheet")
    send(olga, "Show the changes", "Who gains and who loses", file=town.sheet(WRONG), prune=True)
    send(olga, "Apply", "The sheet is applied")
    olga.goto(f"{town.url}/services/{town.id_of('Roof')}/edit")
    send(olga, "Save", "Nothing has changed yet", weight="11")
    send(olga, "Save with these amounts", "Roof is saved")


def correct_them(town: Town, olga: Page, period: str) -> None:
    edited = olga.url
    town.log_in(olga, "operator", user="olga")
    olga.goto(edited)
    follow(olga, "correct the period")
    olga.select_option("[name=period]", period)
    send(olga, "Preview", f"Pay for {period_title(period)}", weight="2", reason="Typed as 11")
    send(olga, "Apply the correction", "Nothing has changed yet", weight="1")  # an edit needs a new preview
    expect(olga.locator("[name=weight]")).to_have_attribute("value", "1")
    send(olga, "Apply the correction", "The correction is applied")
    follow(olga, "Undo dispute accepted")
    send(olga, "Undo the excuse", "The excuse no longer applies", reason="It was her router")
    assert_accessible(olga)
    follow(olga, "Services", "Sheet")
    olga.get_by_text("Apply it to the past").click()
    olga.select_option("[name=correct]", period)
    send(
        olga,
        "Show the changes",
        f"Pay for {period_title(period)}",
        file=town.sheet(RIGHT),
        prune=True,
        reason="An old sheet",
    )
    send(olga, "Apply", "The sheet is applied")


def test_a_corrected_month_pays_what_a_month_without_mistakes_pays(town: Town, browser: Browser) -> None:
    olga = browser.new_page()
    dee = browser.new_page(viewport={"width": 390, "height": 800}, color_scheme="dark")
    town.log_in(olga, "operator", user="olga")
    follow(olga, "Services", "Sheet")
    send(olga, "Show the changes", "Not applied yet", file=town.sheet(RIGHT))
    send(olga, "Apply", "The sheet is applied")
    town.probe("up", *RIGHT)
    pay(town, olga, town.end_the_month())  # the rest of the month of the installation

    town.outage("Shed")
    first = pay(town, olga, town.end_the_month())
    assert first == {"Ann": "500.00", "Bob": "400.00", "Cy": "100.00"}

    town.outage("Shed")
    town.log_in(dee, owner=read_roster(town.cluster).owner("Dee").id)
    make_mistakes(town, olga, dee)
    period = town.end_the_month()
    correct_them(town, olga, period)
    olga.goto(f"{town.url}/payouts/periods/{period}")
    for reason in ("Power cut", "Typed as 11", "It was her router", "An old sheet"):
        expect(olga.locator("main")).to_contain_text(reason)
    assert pay(town, olga, period) == first

    olga.get_by_role("row", name="Cy").locator("a[href*='/payment?']").first.click()
    olga.get_by_label("Undo: it was marked as paid by mistake").check()
    send(olga, "Save the state", reason="The wrong row")
    expect(olga.locator("#payments").get_by_role("row", name="Cy")).to_contain_text("Pending")
