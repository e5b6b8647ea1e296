"""A whole pay period in a real browser. The only command is the operator's first `login-link`.

Three nodes with TLS and users run behind nginx, below a path, and each request goes to the next node.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.pay.test_bank_replies import listed, status_report, why
from tests.support import services
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.inboxes import Inbox, MailServer, inbox
from tests.support.ports import free_port
from tests.support.waiting import eventually
from tests.support.zones import node_ending_on_demand
from tests.web.browsing import assert_accessible, log_in
from tests.web.test_reverse_proxy import Port, documented

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("chromium"), pytest.mark.needs_tool("nginx")]

OLGA, TINA, DILEK = (f"{name}@example.org" for name in ("olga", "tina", "dilek"))
PAYER, OF_JAN = "DE02120300000000202051", "NL91ABNA0417164300"
CLOSED, NEW = "DE89370400440532013000", "AT611904300234573201"


@dataclass
class Club:
    """problems: script errors, and requests that have left the path of the pages."""

    cluster: Cluster
    url: str
    mail: Inbox
    browser: Browser
    problems: list[str] = field(default_factory=list)

    def window(self, **options: Any) -> Page:
        page = self.browser.new_page(ignore_https_errors=True, **options)
        page.set_default_timeout(60_000)
        page.on("pageerror", lambda error: self.problems.append(str(error)))
        page.on("request", lambda it: None if it.url.startswith(self.url) else self.problems.append(it.url))
        return page

    def mailed(self, to: str, subject: str) -> str:
        def found() -> str:
            return next((it.body for it in self.mail.got if it.to == to and re.search(subject, it.title)), "")

        return eventually(found, f"a mail to {to} about {subject}", 60)

    def link(self, to: str, subject: str) -> str:
        return re.findall(rf"{self.url}/login/[\w./-]+", self.mailed(to, subject))[0]


@pytest.fixture
def club(tmp_path: Path, browser: Browser, server: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[Club]:
    with ExitStack() as stack:
        mail, port, certs = stack.enter_context(inbox(MailServer)), free_port(), tmp_path / "certs"
        url = f"https://localhost:{port}/fleet"
        settings: dict[str, Any] = {
            "web": {"url": url, "title": "Valley Net", "contact": OLGA},
            "notify": {"mail_server": f"mailto://{mail.at}?from=fleet@example.org"},
            "database": {"uri": server.uri, "name": "month"},
            "checks": {"networks": ["127.0.0.1"]},
            "payouts": {"period": "day", "timezone": "Europe/Berlin"},
            "raft": {"election_timeout_ms": [1000, 2000]},
        }
        monkeypatch.setenv("SSL_CERT_FILE", str(certs / "ca.pem"))  # for the leader's test of web.url
        program = node_ending_on_demand(tmp_path / "end")
        cluster = stack.enter_context(running(tmp_path, secure=True, program=program, **settings))
        (certs / "fleet.pem").write_text(
            (certs / "node-1.pem").read_text() + (certs / "node-1.key").read_text()
        )
        proxy = documented(certs, port, {f"db{n}": it["http_port"] for n, it in cluster.addresses.items()})
        for command in (proxy, [*PROGRAM, "notify", "--config", cluster.config]):
            stack.callback(stack.enter_context(subprocess.Popen(command, cwd=ROOT)).kill)
        eventually(lambda: Port(port, certs / "ca.pem", "localhost").serves("GET /health/ready"), "the proxy")
        eventually(lambda: '"mailing":true' in cluster.execute(1, "LOGIN", "LIST", 0), "notify", 60)
        yield Club(cluster, url, mail, browser)


def follow(page: Page, *links: str) -> None:
    for name in links:
        with page.expect_navigation():
            page.get_by_role("link", name=re.compile(f"^{name}")).first.press("Enter")


def send(page: Page, button: str, outcome: str = "", /, **values: Any) -> None:
    """Fill in a form, check its page, and send it by keyboard. outcome: a text of the next page."""
    found = page.get_by_role("button", name=re.compile(f"^{button}")).first
    found.wait_for()
    page.wait_for_load_state()
    for name, value in values.items():
        control = page.locator(f"[name={name}]")
        if isinstance(value, tuple):
            control.set_input_files({"name": value[0], "mimeType": "text/plain", "buffer": value[1]})
        elif value is True:
            control.check()
        else:
            control.fill(value)
    assert_accessible(page)
    found.press("Enter")
    if outcome:
        expect(page.locator("main")).to_contain_text(outcome)


def bank_file(tina: Page, olga: Page, **payer: str) -> dict[str, tuple[str, str]]:
    """Make the payout that Tina is reviewing, and have Olga approve it. Return each IBAN's amount and id."""
    send(tina, "Make the payout", "The payout is made")
    expect(tina.get_by_role("link", name="Get the SEPA")).to_have_count(0)
    follow(olga, "Money", "Approve")
    send(olga, "Approve the payout", "You have approved")
    tina.reload()
    with tina.expect_download() as download:
        send(tina, "Download the file", **payer)
    expect(tina.locator("main")).to_contain_text("Downloaded. Next: confirm.")
    transfers = ElementTree.parse(download.value.path()).findall(".//{*}CdtTrfTxInf")
    rows = (
        [it.findtext(f".//{{*}}{tag}", "") for tag in ("IBAN", "InstdAmt", "EndToEndId")] for it in transfers
    )
    return {iban: (amount, payment) for iban, amount, payment in rows}


def set_up(club: Club, olga: Page, roof: str, mill: str) -> None:
    command = [*PROGRAM, "login-link", "admin", "--email", OLGA, "--config", club.cluster.config]
    log_in(olga, subprocess.check_output(command, cwd=ROOT, text=True).strip())
    follow(olga, "Upload your sheet")
    sheet = f"""Name;URL;Owner;Email;Account;Weight
Roof;{roof};Dilek Yılmaz;{DILEK};{CLOSED};1
Mill;{mill};Jan Müller;jan@example.org;{OF_JAN};2
"""
    send(olga, "Show the changes", "Jan Müller", file=("fleet.csv", sheet.encode("utf-8-sig")))
    send(olga, "Apply", "The sheet is applied")
    follow(olga, "Start page", "Set the pay plan")
    olga.get_by_text("Minimum, cap and other options").click()
    # Any downtime costs Dilek all of her pay.
    send(
        olga,
        "Preview",
        currency="EUR",
        pool="300.01",
        steps="100%: 1",
        min_measured_percent="0",
        approval=True,
    )
    send(olga, "Apply this plan", "The plan is set")
    follow(olga, "Start page", "Invite")
    send(olga, "Send invitation", "An invitation is on its way", user="tina", email=TINA)
    send(olga, "Invite 2 new owners", "Invited 2 owners")


def test_a_month_needs_no_terminal(club: Club) -> None:
    olga, tina = club.window(), club.window()
    dilek = club.window(viewport={"width": 390, "height": 800}, color_scheme="dark")
    with services.service() as roof, services.service() as mill:
        set_up(club, olga, roof.url(), mill.url())
        log_in(tina, club.link(TINA, "Valley Net: Your invitation"))
        club.mailed(DILEK, "Your invitation")
        dilek.goto(f"{club.url}/")
        send(dilek, "Mail me", "on its way", email=DILEK)
        log_in(dilek, club.link(DILEK, "Your login link"))
        expect(dilek.locator("#health")).to_have_text("The service is up")

        roof.answer = services.page(status=503)
        club.mailed(DILEK, "Roof is down")
        roof.answer = services.WELL
        club.mailed(DILEK, "Roof is up again")
        follow(dilek, "Roof", "Dispute")
        expect(dilek.locator("main")).to_contain_text("503")
        send(dilek, "Send the dispute", "Your dispute was sent", note="The club replaced its switch")
        assert "The club replaced its switch" in club.mailed(OLGA, "dispute").replace("&nbsp;", " ")

        follow(olga, "Services", "Requests", "Decide")
        olga.get_by_role("button", name="Accept").wait_for()
        (club.cluster.directory / "end").touch()
        club.cluster.kill(club.cluster.leader())
        send(olga, "Accept", "The request is accepted")
        club.mailed(DILEK, "accepted")
        survivor = club.cluster.alive()[0]
        eventually(lambda: '"closed"' in club.cluster.execute(survivor, "PERIOD", "LIST"), "the close", 60)

        follow(tina, "Money", "Review")
        send(tina, "Review with this pool", "Make the payout", pool="300")  # the first period is partial
        first = bank_file(tina, olga, payer_name="Valley Net", payer_iban=PAYER)
        assert {iban: amount for iban, (amount, _) in first.items()} == {CLOSED: "100.00", OF_JAN: "200.00"}
        reply = status_report(
            "", listed(first[OF_JAN][1], "ACSC"), listed(first[CLOSED][1], "RJCT", why("AC04"))
        )
        follow(tina, "Money", "Upload the bank's reply")
        send(tina, "Show the changes", "Dilek Yılmaz", file=("reply.xml", reply))
        send(tina, "Record", "1 payment paid, 1 returned")

        follow(dilek, "Payments")
        expect(dilek.locator("main")).to_contain_text("closed account")
        follow(dilek, "Propose a new account")
        send(dilek, "Send the proposal", "wrong checksum", account=NEW[:-1] + "2")
        expect(dilek.locator("[name=account]")).to_be_focused()
        send(dilek, "Send the proposal", "Your proposal was sent", account=NEW)
        follow(olga, "Services", "Requests", "Decide")
        send(olga, "Accept", "The request is accepted")

        follow(tina, "Money", "Pay what is owed")
        assert {iban: amount for iban, (amount, _) in bank_file(tina, olga).items()} == {NEW: "100.00"}
        follow(tina, "Money", "Confirm", "Mark the payout as paid")
        send(tina, "Mark as paid", "are marked as paid")
        follow(dilek, "Payments")
        expect(dilek.get_by_role("row", name="Paid")).to_contain_text(["100.00 EUR", "and paid again"])
        send(dilek, "Log out", "You are logged out")
    assert club.problems == []
    club.cluster.agree()
