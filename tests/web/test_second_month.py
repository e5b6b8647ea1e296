"""Two months in a real browser. Both have the same real outage, and the second also has every mistake.

Any downtime costs a service its pay, so both months must pay the same, however long they last.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from playwright.sync_api import Browser, Page, expect

from super_node.operations import people
from super_node.operations.fleet.roster import read_roster
from super_node.pay.reading import list_periods
from super_node.remote.cluster import ClusterClient, connect
from super_node.settings import load_settings
from tests.support import services
from tests.support.cluster import running
from tests.support.waiting import eventually
from tests.support.zones import node_with_calendar
from tests.web.browsing import assert_accessible, log_in
from tests.web.test_month import PAYER, follow, send

pytestmark = [pytest.mark.process, pytest.mark.timeout(420), pytest.mark.needs_tool("chromium")]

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
PLAN = {
    "period": "day",
    "currency": "EUR",
    "pool": 400,
    "budgets": {"hill": {"pool": 600}},
    "steps": {100: 1},
}


@dataclass
class Town:
    url: str
    cluster: ClusterClient
    ends: Path
    hosts: dict[str, Any]

    def sheet(self, rows: dict[str, str]) -> tuple[str, bytes]:
        lines = [
            f"{it};{self.hosts[it].url()};{row};{ACCOUNTS[row.split(';')[0]]}" for it, row in rows.items()
        ]
        return "fleet.csv", "\n".join(["name;url;owner;group;weight;account", *lines]).encode()

    def wait_for(self, health: str, *names: str) -> None:
        for name in names:
            eventually(
                lambda it=name: read_roster(self.cluster).follower(it).health == health,
                f"{name}: {health}",
                30,
            )

    def outage(self, *names: str) -> None:
        for health, answer in (("down", services.page(status=503)), ("up", services.WELL)):
            for name in names:
                self.hosts[name].answer = answer
            self.wait_for(health, *names)

    def end_the_month(self) -> str:
        name = list_periods(self.cluster)[0].name
        with self.ends.open("a") as file:
            print(round(1000 * time.time()) + 2000, file=file)
        self.cluster.ask("SETTINGS", "SET", "web.title", f'"After {name}"')  # so the leader plans again
        eventually(
            lambda: (name, "closed") in [(it.name, it.state) for it in list_periods(self.cluster)],
            "the close",
            60,
        )
        return name


@pytest.fixture
def town(tmp_path: Path) -> Iterator[Town]:
    settings: dict[str, Any] = {
        "checks": {"networks": ["127.0.0.1"]},
        "web": {"public": True},
        "database": {"enabled": False},
        "payouts": PLAN | {"payer_name": "Town Net", "payer_iban": PAYER},
        "rewards": {"interval_ms": 1000, "ban_threshold": 1000, "excuse_above_percent": 100},
    }
    ends = tmp_path / "ends"
    ends.touch()
    with ExitStack() as stack:
        program = node_with_calendar("ending_as_listed", ends)
        nodes = stack.enter_context(running(tmp_path, count=1, program=program, **settings))
        cluster = stack.enter_context(connect(load_settings(nodes.config, {}), 30))
        eventually(lambda: list_periods(cluster), "a period")
        hosts = {name: stack.enter_context(services.service()) for name in RIGHT | WRONG}
        yield Town(f"http://127.0.0.1:{nodes.addresses[1]['http_port']}", cluster, ends, hosts)


def pay(town: Town, olga: Page, period: str) -> dict[str, str]:
    """Make a period's payout, mark it as paid, and return the amounts in its file."""
    olga.goto(f"{town.url}/payouts/periods/{period}")
    send(olga, "Make the payout", "The payout is made")
    payout = olga.url
    follow(olga, "Get the SEPA")
    with olga.expect_download() as download:
        send(olga, "Download the file")
    transfers = ElementTree.parse(download.value.path()).findall(".//{*}CdtTrfTxInf")
    olga.goto(payout)
    follow(olga, "Mark the payout as paid")
    send(olga, "Mark as paid", "marked as paid")
    return {each.findtext(".//{*}Nm", ""): each.findtext(".//{*}InstdAmt", "") for each in transfers}


def minute(from_now_s: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M", time.gmtime(time.time() + from_now_s))


def make_mistakes(town: Town, olga: Page, dee: Page) -> None:
    town.outage("Roof", "Mill")  # a power cut
    follow(olga, "Fleet", "This time does not count")
    olga.select_option("[name=group]", "hill")
    send(olga, "Preview", "Who gains and who loses", begins=minute(-3600), reason="Power cut")
    send(olga, "Apply", "The downtime is excused")
    follow(olga, "This time does not count")
    send(olga, "Preview", "will not be measured", service="mill", ends=minute(86_400), reason="New mast")
    send(olga, "Apply", "The maintenance is planned")
    town.wait_for("maintenance", "Mill")
    assert "<entry" not in dee.request.get(f"{town.url}/public/feed.atom", fail_on_status_code=True).text()
    town.hosts["Mill"].answer = services.page(status=503)

    dee.goto(f"{town.url}/f/{read_roster(town.cluster).follower('Shed').id}/outages")
    follow(dee, "See the evidence")
    send(dee, "Send the dispute", "Your dispute was sent", note="Not my fault")
    follow(olga, "Requests", "Decide")
    expect(olga.locator("#effects")).to_contain_text("+80.00")
    send(olga, "Accept", "The request is accepted")

    follow(olga, "Sheet")
    send(olga, "Show the changes", "Who gains and who loses", file=town.sheet(WRONG), prune=True)
    send(olga, "Apply", "The sheet is applied")
    olga.goto(f"{town.url}/services/{read_roster(town.cluster).follower('Roof').id}/edit")
    send(olga, "Save", "Nothing has changed yet", weight="11")
    send(olga, "Save with these amounts", "Roof is saved")


def correct_them(town: Town, olga: Page, period: str) -> None:
    follow(olga, "correct the period")
    olga.select_option("[name=period]", period)
    send(olga, "Preview", f"Earned in {period}", weight="2", reason="Typed as 11")
    send(olga, "Apply the correction", "Nothing has changed yet", weight="1")  # an edit needs a new preview
    expect(olga.locator("[name=weight]")).to_have_attribute("value", "1")
    send(olga, "Apply the correction", "The correction is applied")
    follow(olga, "Withdraw dispute accepted")
    send(olga, "Withdraw", "The excuse is withdrawn", reason="It was her router")
    assert_accessible(olga)
    follow(olga, "Sheet")
    olga.get_by_text("Take back a wrong sheet").click()
    olga.select_option("[name=correct]", period)
    send(
        olga,
        "Show the changes",
        f"Earned in {period}",
        file=town.sheet(RIGHT),
        prune=True,
        reason="An old sheet",
    )
    send(olga, "Apply", "The sheet is applied")


def test_a_corrected_month_pays_what_a_month_without_mistakes_pays(town: Town, browser: Browser) -> None:
    olga = browser.new_page()
    dee = browser.new_page(viewport={"width": 390, "height": 800}, color_scheme="dark")
    people.add_staff(town.cluster, "olga", "operator")
    log_in(olga, people.make_link(town.cluster, town.url, "olga"))
    follow(olga, "Sheet")
    send(olga, "Show the changes", "Not applied yet", file=town.sheet(RIGHT))
    send(olga, "Apply", "The sheet is applied")
    town.wait_for("up", *RIGHT)
    owner = read_roster(town.cluster).owner("Dee").id
    log_in(dee, people.make_link(town.cluster, town.url, people.add_owner(town.cluster, owner)))
    pay(town, olga, town.end_the_month())  # the rest of the month of the installation

    town.outage("Shed")
    first = pay(town, olga, town.end_the_month())
    assert first == {"Ann": "500.00", "Bob": "400.00", "Cy": "100.00"}

    town.outage("Shed")
    make_mistakes(town, olga, dee)
    period = town.end_the_month()
    correct_them(town, olga, period)
    olga.goto(f"{town.url}/payouts/periods/{period}")
    for reason in ("Power cut", "Typed as 11", "It was her router", "An old sheet"):
        expect(olga.locator("main")).to_contain_text(reason)
    assert pay(town, olga, period) == first

    olga.get_by_role("row", name="Cy").locator("a[href*='/payment?']").first.click()
    olga.get_by_label("Pending: it was marked as paid by mistake").check()
    send(olga, "Save the state", reason="The wrong row")
    expect(olga.get_by_role("row", name="Cy").first).to_contain_text("Pending")
