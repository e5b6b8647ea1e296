"""The treasurer's pages and the plan. The ledger's days pass at once."""

from __future__ import annotations

import io
import re
import zipfile
from collections.abc import Iterator
from datetime import date, timedelta
from pathlib import Path
from unittest import mock

import openpyxl
import pytest
from playwright.sync_api import Page, expect

from super_node.ledger.state import Context
from super_node.ledger_client import LedgerClient
from super_node.machine.machine import Machine
from super_node.operations.payouts.downloads import known_details
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payment_files import FileRequest, assemble
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.plans import find_plan
from super_node.pay import safe
from super_node.pay.record import verify
from super_node.pay.transfers import Transfer
from super_node.restore.roll_forward import _add_lists
from super_node.runtime.asking import fields
from super_node.runtime.rules import NEWEST
from super_node.settings import PayoutSettings, settings_from
from tests.pay.test_bank_replies import DEBIT, listed, status_report, why, zipped
from tests.support.local_cluster import IBAN, SLOW_POLICY, LocalCluster
from tests.support.local_network import LocalNetwork, local_network
from tests.support.visitors import Document, Network, Visitor
from tests.web.browsing import assert_accessible, log_in

ANN, BOB = "Ann <b>Müller</b>", "Bob Stone"
NEW_IBAN, WALLET = "AT611904300234573201", "0x" + "1" * 40
TOKEN = "0x" + "2" * 40
PAYER = {"payer_name": "Net e.V.", "payer_iban": IBAN}
CALENDAR = {"period": "day", "timezone": "Asia/Tokyo"}
MAKE, DOWNLOAD = "Make the payout", "Download the file"
# The pages call money earned, owed, pending, paid, returned or undone.
OTHER_WORDS = re.compile(
    r"(?i)\b(credited|carried|due|in (?:a|no) (?:\w+ )?file|exported|cancell?ed(?! out)|reversed)\b"
)


class Club(LocalCluster):
    """Has daily periods in Tokyo. After open(), Ann earns 100.00 EUR a day and Bob 200.00."""

    def __init__(self, rules: int = NEWEST) -> None:
        super().__init__(rules, **SLOW_POLICY)
        self.begin_periods(PayoutSettings(**CALENDAR))

    def open(self) -> None:
        """Enroll the services, and let the first day end."""
        shared = ["SHARED"] if self.machine.rules == NEWEST else []
        for number, name in enumerate((ANN, BOB), 1):
            self.ok("OWNER", "SET", f"o-{number}", "NAME", name, "ACCOUNT", IBAN, *shared)
            self.ok("FOLLOWER", "SET", f"s-{number}", "ENROLL", "OWNER", f"o-{number}", "WEIGHT", number)
        if self.machine.rules == NEWEST:
            self.set_plan()
        self.period = self.day()

    def go_back_to_0_9(self) -> None:
        """Replace the state, with all logins, by the same first day under the rules of 0.9.0."""
        old = Club(9)
        old.open()
        self.machine, self.now_ms = old.machine, old.now_ms

    def day(self, **misses: int) -> str:
        return self.close_period({name.replace("_", "-"): count for name, count in misses.items()})

    def states(self) -> list[str]:
        return [each.state for each in LedgerClient(self).money.all_payments()]

    def owed(self) -> dict[str, str]:
        return {each.owner: each.owed for each in LedgerClient(self).money.all_balances(owed=True)}


@pytest.fixture
def net(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalNetwork]:
    """No page may use the words of the command line, or send a command that its user may not run."""
    follow = Visitor.follow

    def checked(visitor: Visitor, page: Document) -> Document:
        assert page.code < 500
        assert not re.search(r"`| --[a-z]|(?<!=)\bo-[12]\b|UTC", page.text), page.text
        assert not OTHER_WORDS.findall(page.text), page.url
        assert ANN.encode() not in page.body or not page.text
        return follow(visitor, page)

    monkeypatch.setattr(Visitor, "follow", checked)
    with local_network(tmp_path, Club(), payouts=CALENDAR, web={"contact": "help@example.org"}) as made:
        yield made
        denied = {fields(entry)["object"] for entry in made.admin.ask("ACL", "LOG")}
        assert denied <= {"login|proposals"}  # an auditor's page does without them


@pytest.fixture
def club(net: LocalNetwork) -> Club:
    net.cluster.open()
    return net.cluster


@pytest.fixture
def tess(net: LocalNetwork) -> Visitor:
    return net.visitor("treasurer")


@pytest.fixture
def otto(net: LocalNetwork) -> Visitor:
    return net.visitor("operator")


def click(visitor: Visitor, page: Document | str, *links: str) -> Document:
    found = visitor.get(page) if isinstance(page, str) else page
    for link in links:
        urls = [url for text, url in found.links.items() if text.startswith(link)]
        assert urls, (link, found.text)
        found = visitor.get(urls[0])
    return found


def make(visitor: Visitor) -> str:
    return visitor.send(click(visitor, "/payouts", "Review"), MAKE).url


def export(visitor: Visitor, payout: str) -> Document:
    return visitor.send(click(visitor, payout, "Get the SEPA"), DOWNLOAD, **PAYER)


def transfers(file: Document) -> list[tuple[str, str]]:
    return re.findall(r'Ccy="EUR">([0-9.]+)<.*?<IBAN>(\w+)', file.body.decode(), re.DOTALL)


def reply(club: Club) -> tuple[str, bytes]:
    """The bank has paid Ann, and rejected the payment to Bob."""
    ann, bob = (each.id for each in LedgerClient(club).money.all_payments()[:2])
    return "reply.xml", status_report(
        "", listed(ann, "ACSC"), listed(bob, "RJCT", why("AC04")), listed("x", "RJCT")
    )


def test_back_pay_goes_by_hand_to_another_account_and_into_the_files(club: Club, tess: Visitor) -> None:
    account = "other:UPI <i>bob@okbank</i>"
    club.ok("OWNER", "SET", "o-2", "ACCOUNT", account)
    begins_at = club.now_ms
    pay_period(club, PayoutSettings(), "last", club.day(s_2=3))
    club.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault")
    preview = click(tess, "/payouts", "Pay the back pay")
    assert "costs 200.00 EUR more" in preview.text
    payout = tess.send(preview, MAKE)
    assert f"by hand {account.removeprefix('other:')}" in payout.text
    assert "Back pay of" not in tess.get("/payouts").text
    tess.send(click(tess, payout, "Change state"), "Save", outcome="paid")
    balances = f"/payouts/balances?year={club.period[:4]}"
    assert f"200.00,EUR,paid,{account}" in click(tess, balances, "payments as CSV").body.decode()
    journal = openpyxl.load_workbook(io.BytesIO(click(tess, balances, "journal as XLSX").body)).active
    assert [row[7] for row in journal.values][-3:] == ["back pay", "due", "paid"]


def test_a_booking_without_a_status_is_named(tess: Visitor) -> None:
    content = DEBIT.replace(b"<Sts><Cd>BOOK</Cd></Sts>", b"")
    preview = tess.send("/payouts/bank", "Show", file=("reply.xml", content))
    assert "Zoë" in preview.text and "no standard status" in preview.text


@pytest.mark.slow
def test_a_month_with_a_bonus_and_a_returned_transfer(club: Club, tess: Visitor) -> None:
    form = click(tess, "/payouts", "Review", "Add a bonus")
    bonus = {"owner": ANN, "amount": "12,50", "reason": "spare disk"}
    for name, wrong in (("owner", "Nobody"), ("amount", "1.2345"), ("amount", "0"), ("reason", "ü" * 200)):
        assert tess.send(form, "Add", **bonus | {name: wrong}).invalid == [name]
    tess.send(form, "Add", **bonus)
    payout = tess.send(tess.send(form, "Add", **bonus), MAKE).url
    assert transfers(export(tess, payout)) == [("112.50", IBAN), ("200.00", IBAN)]

    preview = tess.send("/payouts/bank", "Show", file=("replies.zip", zipped(dict([reply(club)]))))
    assert "closed account" in preview.text and club.states() == ["exported"] * 2
    index = tess.send(preview, "Record")
    assert club.states() == ["paid", "returned"]
    stale = click(tess, index, "Pay what is owed")
    assert f"still the same: {BOB}" in stale.text
    club.ok("OWNER", "SET", "o-2", "ACCOUNT", NEW_IBAN)
    fresh = tess.send(stale, MAKE)
    assert fresh.code == 422 and "still the same" not in fresh.text
    again = tess.send(fresh, MAKE).url
    # The form remembers the payer's details.
    assert transfers(tess.send(click(tess, again, "Get the SEPA"), DOWNLOAD)) == [("200.00", NEW_IBAN)]
    tess.send(click(tess, again, "Mark the payout"), "Mark")
    assert (club.states(), club.owed()) == (["paid", "returned", "paid"], {})
    assert "Bonus spare disk +12.50 EUR" in click(tess, "/payouts/balances", ANN).text
    found = tess.get("/payouts/balances?q=muller").text
    assert ANN in found and BOB not in found


def test_the_payer_of_the_last_file_stands_in_for_missing_settings(club: Club, tess: Visitor) -> None:
    export(tess, make(tess))
    assert PAYER.items() <= known_details(club, PayoutSettings(), "sepa", "EUR").items()
    assert not known_details(club, PayoutSettings(), "sepa", "USD")["payer_iban"]


def test_the_review_has_the_amount_and_its_button_before_the_warnings(club: Club, tess: Visitor) -> None:
    make(tess)
    club.day(s_2=3)
    period, before = LedgerClient(club).period.all_periods()[1], click(tess, "/payouts", "Review")
    assert "+200.00 300.00" in before.text and "-200.00 0.00" in before.text
    LedgerClient(club).request.dispute("d", "s-2", period.begins_at, period.until, "it was up")
    assert tess.send(before, MAKE).invalid == ["understood"]
    club.ok("OWNER", "SET", "o-1", "ACCOUNT", "")
    assert re.search(
        f"EUR.*{MAKE}.*open dispute.*{BOB}.*without an account.*{ANN}", tess.get(before.url).text
    )


def test_a_payout_tells_of_a_dispute_that_was_accepted_since(club: Club, tess: Visitor) -> None:
    club.day(s_2=3)
    payout, period = make(tess), LedgerClient(club).period.all_periods()[1]
    LedgerClient(club).request.dispute("d", "s-2", period.begins_at, period.until, "it was up")
    club.ok("REQUEST", "ACCEPT", "d")
    assert "was excused after" in tess.get(payout).text
    tess.send(click(tess, payout, "Undo"), "Undo")
    club.now_ms += 1
    payout = make(tess)
    assert "was excused after" not in tess.get(payout).text
    assert transfers(export(tess, payout)) == [("100.00", IBAN), ("200.00", IBAN)]


def test_a_payout_tells_of_a_payment_that_is_no_longer_owed(club: Club, tess: Visitor) -> None:
    form = click(tess, make(tess), "Change state for Bob")
    first = tess.send(form, "Save", outcome="returned", reason="a mistake")
    second = tess.send(click(tess, first, "pay what is owed"), MAKE)
    tess.send(form.url, "Save", outcome="paid", reason="it has arrived")
    assert f"payments: {BOB} -200.00" in tess.get(second.url).text


def test_only_the_reviewed_amounts_are_paid(club: Club, tess: Visitor, otto: Visitor) -> None:
    url = f"/payouts/periods/{club.period}"
    assert tess.get(f"{url}?pool=much").invalid == ["pool"]
    page, other = tess.get(f"{url}?pool=600"), otto.get(url)
    club.ok("OWNER", "SET", "o-2", "ACCOUNT", NEW_IBAN)
    page = tess.send(page, MAKE)
    assert (page.code, LedgerClient(club).reward.all_payouts()) == (422, [])

    assert tess.send(page, MAKE).url == otto.send(other, MAKE).url
    assert [each.amount for each in LedgerClient(club).money.all_payments()] == ["200.00", "400.00"]


def assert_no_sepa_file(visitor: Visitor, payout: str) -> None:
    form = visitor.get(f"/payouts/file?name={payout}&format=sepa").forms[-1]
    assert (
        visitor.follow(visitor.request("POST", form.action, form.values | PAYER | {"understood": "y"})).code
        == 422
    )


def test_a_second_user_approves_the_accounts_that_they_see(club: Club, tess: Visitor, otto: Visitor) -> None:
    club.set_plan(approval=True)
    payout = make(tess)
    assert not re.search("Approve the|Get the|Mark the", tess.get(payout).text)
    assert_no_sepa_file(tess, club.period)
    stale = otto.get(payout)
    club.ok("OWNER", "SET", "o-2", "ACCOUNT", NEW_IBAN)
    fresh = otto.send(stale, "Approve")
    assert fresh.code == 422 and "Get the" not in fresh.text
    assert "Approved by operator" in otto.send(fresh, "Approve").text
    warned = export(tess, payout)
    assert NEW_IBAN in warned.text and club.states() == ["due"] * 2
    assert transfers(tess.send(warned, DOWNLOAD, understood="y"))[1] == ("200.00", NEW_IBAN)


def test_a_second_download_is_a_confirmed_copy_or_a_reissue(club: Club, tess: Visitor) -> None:
    form = click(tess, make(tess), "Get the SEPA")
    for name, wrong in (
        ("payer_iban", IBAN[:-1] + "1"),
        ("payer_name", ""),
        ("payer_bic", "x"),
        ("execute_on", "x"),
    ):
        assert tess.send(form, DOWNLOAD, **PAYER | {name: wrong}).invalid == [name]
    assert club.states() == ["due"] * 2
    first, twice = tess.send(form, DOWNLOAD, **PAYER), tess.send(form, DOWNLOAD, **PAYER, understood="y")
    assert twice.code == 422 and "already downloaded" in twice.text
    assert tess.send(twice, DOWNLOAD).invalid == ["understood"]
    assert tess.send(twice, DOWNLOAD, understood="y").body == first.body
    reissued = tess.send(click(tess, twice, "reissue"), DOWNLOAD, payer_name="Other", understood="y")
    old_id, new_id = (re.findall(rb"<MsgId>(.*?)<", each.body)[0] for each in (first, reissued))
    assert old_id != new_id
    assert reissued.body == first.body.replace(b"Net e.V.", b"Other").replace(old_id, new_id)


@pytest.mark.slow
@pytest.mark.parametrize("days", [-3, 12])
def test_a_reissue_keeps_the_execution_date_unless_it_has_passed(
    club: Club, tess: Visitor, days: int
) -> None:
    form = click(tess, make(tess), "Get the SEPA")
    today = date.fromisoformat(form.form(DOWNLOAD).values["execute_on"])
    planned = today + timedelta(days)
    first = tess.send(form, DOWNLOAD, **PAYER, execute_on=str(planned), understood="y")
    if first.code == 422:  # a past date has a warning
        first = tess.send(first, DOWNLOAD, understood="y")
    assert f"<Dt>{planned}<".encode() in first.body

    reissued = tess.send(click(tess, tess.get(form.url), "reissue"), DOWNLOAD, understood="y")
    assert f"<Dt>{max(planned, today)}<".encode() in reissued.body


def test_safe_files_in_parts_paypal_and_a_payment_by_hand(
    club: Club, tess: Visitor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(safe, "MAX_ROWS", 1)
    for number, account in enumerate((WALLET, WALLET, "cy@example.org", "TR330006100519786457841326"), 1):
        club.ok("OWNER", "SET", f"o-{number}", "ACCOUNT", account, "SHARED")
        club.ok("MONEY", "ADJUST", f"o-{number}", 5, "EUR", "bonus", number)
    payout = make(tess)
    assert " 5.00 EUR by hand" in tess.get(payout).text
    form, stale = click(tess, payout, "Get the Safe"), click(tess, payout, "Mark the payout")
    assert tess.send(form, DOWNLOAD, token="native").invalid == ["token"]
    assert len(zipfile.ZipFile(io.BytesIO(tess.send(form, DOWNLOAD, token=TOKEN).body)).namelist()) == 2
    assert tess.send(click(tess, payout, "Get the PayPal"), DOWNLOAD).body.startswith(b"cy@example.org,5.00")
    fresh = tess.send(stale, "Mark")
    assert fresh.code == 422
    tess.send(fresh, "Mark")
    assert club.states() == ["paid", "paid", "paid", "due"]
    tess.send(click(tess, payout, "Change state"), "Save", outcome="paid")
    assert club.states() == ["paid"] * 4


def test_a_wrong_return_is_corrected_but_not_by_a_stale_page(club: Club, tess: Visitor) -> None:
    payout = make(tess)
    form = click(tess, payout, "Change state for Bob")
    assert tess.send(form, "Save", outcome="returned").invalid == ["reason"]
    tess.send(form, "Save", outcome="returned", reason="closed")
    fresh = tess.send(form, "Save", outcome="paid", reason="it has arrived")
    assert (fresh.code, club.owed()) == (422, {"o-2": "200.00"})
    assert "Undo the payout" not in tess.send(fresh, "Save").links
    assert (club.states(), club.owed()) == (["due", "paid"], {})


def test_paying_again_after_a_download_must_be_confirmed(club: Club, tess: Visitor) -> None:
    payout = make(tess)
    stale = click(tess, payout, "Undo")
    export(tess, payout)
    fresh = tess.send(stale, "Undo")
    assert tess.send(fresh, "Undo").invalid == ["understood"]
    review = click(tess, tess.send(fresh, "Undo", understood="y"), "Review")
    assert "Undone" in tess.get(payout).text
    assert "twice" in review.text and tess.send(review, MAKE).invalid == ["understood"]
    tess.send(review, MAKE, understood="y")
    assert club.states() == ["cancelled", "cancelled", "due", "due"]


@pytest.mark.parametrize("last", ["PAYOUT", "COMMIT"])
def test_an_interrupted_payout_is_finished_only_as_reviewed(club: Club, tess: Visitor, last: str) -> None:
    name = '../a&b "c"'
    assert club.interrupt(
        lambda: pay_period(club, PayoutSettings(), name, club.period, pool="30"), lambda words: last in words
    )
    stale = click(tess, "/payouts", "Finish", "Review and finish")
    club.ok("MONEY", "ADJUST", "o-1", 5, "EUR", "bonus", "id")
    fresh = tess.send(stale, "Finish")
    assert (fresh.code, club.states()) == (422, [])
    file = export(tess, tess.send(fresh, "Finish").url)
    assert transfers(file) == [("15.00", IBAN), ("20.00", IBAN)]
    assert file.headers.get_filename() == "payout-a-b-c-sepa.xml"


def test_an_interrupted_payout_of_what_is_owed(club: Club, tess: Visitor) -> None:
    for owner in ("o-1", "o-2"):
        club.ok("MONEY", "ADJUST", owner, 5, "EUR", "bonus", owner)
    assert club.interrupt(lambda: pay_owed(club, PayoutSettings(), "rest"), lambda words: "COMMIT" in words)
    tess.send(click(tess, "/payouts", "Finish", "Review and finish", "Pay only Bob"), "Finish")
    assert [(each.payout, each.owner) for each in LedgerClient(club).money.all_payments()] == [
        ("rest", "o-2")
    ]


def test_the_file_of_an_earlier_release_keeps_its_bytes_and_has_a_warning(
    club: Club, net: LocalNetwork
) -> None:
    club.go_back_to_0_9()
    wanted = FileRequest({"sepa": "old.xml"})
    settings = settings_from({"payouts": {**CALENDAR, "currency": "EUR", "pool": 30, **PAYER}}).payouts
    payout = pay_period(club, settings, "old", club.period)
    order = wanted.order("old", club.period, "EUR", payout.recorded.begun_at, settings)
    rows = [Transfer(row.owner, row.name, row.account, row.amount) for row in payout.result.payments]
    old = assemble(wanted, order, rows)
    club.ok("~RULES", NEWEST)
    tess = net.visitor("treasurer")
    warned = export(tess, click(tess, "/payouts", "old").url)
    assert tess.send(warned, DOWNLOAD, understood="y").body == old.contents["sepa"]["old.xml"]


def test_the_downloaded_list_restores_the_payout(club: Club, tess: Visitor, tmp_path: Path) -> None:
    backup, path = [*club.machine.dump()], tmp_path / "list.xlsx"
    review, payout = click(tess, "/payouts", "Review"), make(tess)
    path.write_bytes(click(tess, payout, "Download the list").body)
    club.machine = machine = Machine.load("test", backup)
    context = Context(machine.applied_index + 1, 1, club.now_ms, NEWEST)
    _add_lists(machine.ledger, context, settings_from({}), [str(path)])
    assert "300.00 EUR" in tess.send(review, MAKE).text
    assert club.states() == ["paid", "paid"] and "2 paid" in tess.get("/payouts").text
    assert "Get the SEPA" not in tess.get(payout).text
    assert_no_sepa_file(tess, club.period)


def test_the_records(club: Club, tess: Visitor) -> None:
    payout = make(tess)
    archive = zipfile.ZipFile(io.BytesIO(click(tess, payout, "Download the statements").body))
    assert verify(archive.read("payout.json")).sha256 == LedgerClient(club).reward.all_payouts()[0].sha256
    assert b"help@example.org" in archive.read("o-1.html")
    for file in (click(tess, payout, "Download the list"), tess.get("/payouts/balances?xlsx=1")):
        rows = [*openpyxl.load_workbook(io.BytesIO(file.body)).worksheets[0].values]
        assert ANN in rows[1] and 100 in rows[1]
    assert club.states() == ["due"] * 2


def test_a_reply_reads_no_file_and_applies_only_as_previewed(
    club: Club, tess: Visitor, tmp_path: Path
) -> None:
    export(tess, make(tess))
    (secret := tmp_path / "secret").write_text("hunter2")
    entity = f'<!DOCTYPE d [<!ENTITY e SYSTEM "{secret.as_uri()}">]>'.encode()
    for content in (entity + status_report("", listed("&e;", "RJCT")), b"PK\x03\x04", b""):
        refused = tess.send("/payouts/bank", "Show", file=("reply.xml", content))
        assert refused.invalid == ["file"] and "hunter2" not in refused.text
    stale = tess.send("/payouts/bank", "Show", file=reply(club))
    with mock.patch("super_node.web.forms.MAX_FILE_BYTES", 100):  # the carried file unpacks to more
        assert tess.send(stale, "Record").invalid == ["file"]
    club.ok("MONEY", "RETURN", LedgerClient(club).money.all_payments()[0].id, "by hand")
    assert (tess.send(stale, "Record").code, club.states()) == (422, ["returned", "exported"])


# --- The plan


def test_the_first_plan_of_an_empty_cluster(local: LocalNetwork) -> None:
    tess, otto = local.visitor("treasurer"), local.visitor("operator")
    form = click(otto, "/payouts", "See the amounts", "Set a plan")
    assert otto.send(form, "Preview", currency="EUR").invalid == ["pool"]
    preview = otto.send(form, "Preview", currency="eur", pool="5,000")
    assert find_plan(local.cluster, None).plan is None
    otto.send(preview, "Apply")
    read = tess.get("/plan")
    assert "5,000.00 EUR a month" in read.text and "Preview" not in read.text
    assert tess.request("POST", "/plan", read.form("Log out").values).code == 403


def test_a_plan_applies_only_as_previewed_and_over_no_newer_plan(club: Club, otto: Visitor) -> None:
    preview = otto.send("/plan", "Preview", period=club.period, pool="450", cap="180")
    assert f"{BOB} 200.00 EUR 180.00 EUR -20.00 {ANN} 100.00 EUR 150.00 EUR +50.00" in preview.text
    assert otto.send(preview, "Apply", pool="9000").code == 422
    club.set_plan(club.period, pool="30")
    fresh = otto.send(preview, "Apply")
    assert fresh.code == 422 and "pool of 30.00" in otto.get("/plan").text
    assert "pool of 450.00" in otto.send(fresh, "Apply").text
    later = otto.send("/plan", "Preview", period=find_plan(club, None).coming[0], cap="")
    assert f"{BOB} 180.00 EUR 300.00 EUR" in later.text
    otto.send(later, "Apply")
    assert "at most" in otto.get("/plan").text and "at most" not in click(otto, "/plan", "Another plan").text


def test_the_form_holds_a_whole_plan_and_marks_each_mistake(club: Club, otto: Visitor) -> None:
    budgets = {"gold": {"pool": "7", "steps": {"0.5%": "0.12345"}}, "relays": {"rate": "2.1250"}}
    amounts = {"currency": "KWD", "rate": "1.0050", "minimum": "1", "cap": "20", "budgets": budgets}
    club.set_plan(
        None, **amounts, steps={"99.125%": 1}, basis="points", min_measured_percent=0, approval=True
    )
    form = otto.get("/plan")
    assert "nothing to apply" in otto.send(form, "Preview").text
    for name, wrong in (
        ("pool", "2,500"),
        ("rate", "5 USD"),
        ("decimals", "x"),
        ("steps", "90%"),
        ("steps", "90%: 2"),
        ("min_measured_percent", "101"),
        ("budgets-0-pool", "-1"),
        ("budgets-0-group", "x" * 300),
        ("budgets-1-group", "gold"),
        ("budgets-2-group", "new"),
    ):
        refused = otto.send(form, "Preview", **{name: wrong})
        assert (refused.invalid, refused.form("Preview").values[name]) == ([name], wrong)
    otto.send(otto.send(form, "Preview", **{"budgets-1-group": "", "budgets-1-rate": ""}), "Apply")
    assert (plan := find_plan(club, None).plan) and [*plan.by_group()] == ["", "gold"]


def test_in_a_browser_enter_previews_a_plan_and_never_applies_it(
    net: Network, club: Club, page: Page
) -> None:
    page.set_viewport_size({"width": 390, "height": 800})
    log_in(page, net.link("operator", user="olga"))
    page.goto(f"{net.url}/plan?period={club.period}")
    page.locator("#pool").fill("600")
    for _ in range(2):
        with page.expect_navigation():
            page.locator("#pool").press("Enter")
        expect(page.get_by_role("button", name="Apply")).to_be_visible()
    assert_accessible(page)
    page.goto(f"{net.url}/payouts/periods/{club.period}")
    assert_accessible(page)
