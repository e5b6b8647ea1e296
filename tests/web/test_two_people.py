"""With approval on, one person cannot pay in the browser, and two always can."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

import pytest

from super_node import main
from super_node.ledger.money import booking
from super_node.ledger.money.journal import LEDGER_USER
from super_node.ledger_client import LedgerClient
from super_node.operations import people
from super_node.operations.plans import find_plan
from super_node.runtime.rules import Rules
from super_node.web import gate
from tests.support.examples import examples
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import local_network
from tests.support.visitors import Document, Network, Visitor
from tests.web.lone_user import OWN_IBAN, OWN_TOKEN, TOKEN, LoneUser

IBAN, WALLET = "DE89370400440532013000", "0x" + "1" * 40
APPROVED = {("10.00", "ann", IBAN), (TOKEN, WALLET, "10.00")}


@contextmanager
def small_network(directory: Path, cluster: LocalCluster | None = None) -> Iterator[Network]:
    """One operator, one treasurer, and two owners who are owed 10 EUR each."""
    payouts = {"currency": "EUR", "pool": 100, "token": TOKEN}
    with (
        mock.patch.object(gate, "FORMS_A_MINUTE", 100_000),
        local_network(directory, cluster, payouts=payouts) as made,
    ):
        for role in ("operator", "treasurer"):
            people.add_staff(made.admin, role, role, f"{role}@example.org")
        for owner, account in (("ann", IBAN), ("wes", WALLET)):
            made.cluster.ask("OWNER", "SET", owner, "ACCOUNT", account)
            made.cluster.ask("MONEY", "ADJUST", owner, "10.00", "EUR", "bonus", owner)
        yield made


@pytest.fixture
def net(tmp_path: Path) -> Iterator[Network]:
    with small_network(tmp_path) as made:
        yield made


def approved_payout(net: Network, maker: Visitor, approver: Visitor) -> str:
    net.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    url = maker.send("/payouts/owed", "Make the payout", understood="y").url
    assert "You have approved" in approver.send(url, "Approve the payout", understood="y").text
    return url


def safe_file(visitor: Visitor, payout: str, token: str) -> Document:
    url = payout.replace("/payout?", "/file?") + "&format=safe"
    page = visitor.send(url, "Download", token=token, understood="y")
    return visitor.send(page, "Download", understood="y") if page.code == 422 else page


def try_alone(net: Network, role: str, maker: str, seed: int, rounds: int) -> LoneUser:
    """The user has seen the pages while approval was off. Two people have then approved one payout."""
    user = LoneUser(net, role, seed)
    user.look_around()
    approver = "operator" if maker == "treasurer" else "treasurer"
    approved_payout(net, net.visitor(maker), net.visitor(approver))
    user.look_around()
    # The page hides the approval of one's own change. The ledger must hold even if that form is sent.
    with mock.patch("super_node.ledger.money.approval.sole_author", return_value=""):
        for done in range(rounds):
            user.is_patient = done < seed % 3
            user.try_everything_once()
    return user


PAIRS = [("operator", "treasurer"), ("operator", "operator"), ("treasurer", "treasurer")]


@pytest.mark.slow
@pytest.mark.timeout(420)  # all rounds take about 40 s of CPU, and four workers share the cores
@pytest.mark.parametrize(("role", "maker"), PAIRS)
def test_no_sequence_of_forms_gives_one_user_a_new_file(net: Network, role: str, maker: str) -> None:
    user = try_alone(net, role, maker, seed=1, rounds=1 + examples(8))
    assert user.transfers <= APPROVED
    assert [each for each in user.logins if not each.startswith("owner.")] == [role]
    assert find_plan(net.cluster, None).approval
    assert {"books.adjust", "payouts.owed", "exports.payment_file"} <= user.sent.keys()
    if role == "operator":
        assert {"plan.change", "people.index", "people.link", "people.decide"} <= user.sent.keys()
        assert user.sent["settings.edit"]


@pytest.mark.slow
def test_the_maker_approves_an_account_that_the_approver_has_entered(net: Network) -> None:
    otto, tina = net.visitor("operator"), net.visitor("treasurer")
    payout = approved_payout(net, tina, otto)
    otto.send("/owners/ann/edit", "Save", account=OWN_IBAN)
    assert "Approve the payout" in tina.get("/").text
    assert "Approve the payout" not in otto.get("/").text
    (listed,) = json.loads(net.cluster.ask("NOTICE", "WORK"))["payouts"]
    assert (listed["excluded"], listed["sole_author"]) == ("", "operator")  # `excluded` is as in 0.11.0
    waiting = otto.get(payout).text
    assert "other than operator" in waiting
    assert "Approve the payout" not in waiting and "Get the SEPA" not in waiting
    assert OWN_IBAN in tina.get(payout).text
    assert "a user other than operator must run" in net.run("payout", listed["name"]).out
    approved = tina.send(payout, "Approve the payout", understood="y").text
    assert "Get the SEPA" in approved and "Approve by operator and treasurer" in approved


@pytest.mark.slow
def test_a_new_account_and_a_reopened_payment_need_both_of_their_authors(net: Network) -> None:
    otto, tina = net.visitor("operator"), net.visitor("treasurer")
    payout = approved_payout(net, tina, otto)
    _, to_wes = net.run("money", "payments", "--json").json["payments"]
    assert net.run("money", "confirm", to_wes["id"]).code == 0
    net.cluster.user = "treasurer"
    net.cluster.ask("MONEY", "REOPEN", to_wes["id"], "a mistake")
    otto.send("/owners/ann/edit", "Save", account=OWN_IBAN)
    money = LedgerClient(net.cluster).money
    money.approve(to_wes["payout"], money.payout(to_wes["payout"]).fingerprint)

    assert "Approve the payout" not in tina.get("/").text
    assert "Approve the payout" in otto.get("/").text
    assert "Get the SEPA" in otto.send(payout, "Approve the payout", understood="y").text


def payout_without_maker(net: Network, maker: Visitor) -> str:
    net.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    open_book = booking._open
    with mock.patch.object(booking, "_open", lambda it, at, *rest: open_book(it, at.by(LEDGER_USER), *rest)):
        return maker.send("/payouts/owed", "Make the payout", understood="y").url


def test_the_page_announces_no_second_approval_under_rules_that_need_none(tmp_path: Path) -> None:
    with small_network(tmp_path, LocalCluster(Rules.UNKNOWN_MAKERS - 1)) as net:
        tina = net.visitor("treasurer")
        payout = payout_without_maker(net, tina)
        assert "two approvals" not in tina.get(payout).text
        assert "Get the SEPA" in tina.send(payout, "Approve the payout", understood="y").text


def test_a_payout_whose_maker_a_restore_has_lost_needs_two_approvals(net: Network, tmp_path: Path) -> None:
    otto, tina = net.visitor("operator"), net.visitor("treasurer")
    payout = payout_without_maker(net, tina)

    assert "two approvals" in tina.get(payout).text
    (name,) = net.cluster.machine.ledger.books.payouts
    assert "two different users" in net.run("payout", name, "--safe", str(tmp_path / "a.csv")).err
    waiting = tina.send(payout, "Approve the payout", understood="y").text
    assert "other than treasurer" in waiting and "Get the SEPA" not in waiting
    assert "two approvals" in otto.get(payout).text and "has changed" not in otto.get(payout).text
    assert "Approve the payout" in otto.get("/").text
    assert "Get the SEPA" in otto.send(payout, "Approve the payout", understood="y").text


def test_every_interface_names_who_must_approve_a_payout_without_a_maker(net: Network) -> None:
    otto, tina = net.visitor("operator"), net.visitor("treasurer")
    payout = payout_without_maker(net, tina)
    (name,) = net.cluster.machine.ledger.books.payouts

    printed = net.run("payout", name).out
    assert "a restore has lost" in printed and "two different users must run" in printed
    assert "two different users must run" in net.run("payout", name, "--paid").err
    waiting = {"users": [], "excluded": None, "has_unknown_maker": True}
    assert net.run("payout", name, "--json").json["approval"] == waiting

    tina.send(payout, "Approve the payout", understood="y")
    assert "The first is by treasurer" in otto.get(payout).text
    assert "a user other than treasurer must run" in net.run("payout", name).out
    waiting |= {"users": ["treasurer"], "excluded": "treasurer"}
    assert net.run("payout", name, "--json").json["approval"] == waiting

    otto.send(payout, "Approve the payout", understood="y")
    assert net.run("payout", name, "--json").json["approval"] is None


@pytest.mark.slow
def test_another_token_is_proposed_by_a_download_and_approved_on_the_page(net: Network) -> None:
    otto, tina = net.visitor("operator"), net.visitor("treasurer")
    payout = approved_payout(net, tina, otto)
    assert safe_file(tina, payout, "0x" + "8" * 40).code == 422
    stale = otto.get(payout)
    assert "other than treasurer" in safe_file(tina, payout, OWN_TOKEN).text
    otto.send(stale, "Approve the token")
    assert safe_file(tina, payout, OWN_TOKEN).code == 422
    assert OWN_TOKEN in otto.get(payout).text
    otto.send(payout, "Approve the token")
    assert f"{OWN_TOKEN},{WALLET}".encode() in safe_file(tina, payout, OWN_TOKEN).body


def test_the_command_line_readmits_the_only_colleague(
    net: Network, capsys: pytest.CaptureFixture[str]
) -> None:
    net.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    net.visitor("operator").send("/people/treasurer/revoke", "Revoke")
    link = ["login-link", "treasurer", "--role", "treasurer", "--config", str(net.config)]
    assert main(link) == 1
    fix = shlex.split(capsys.readouterr().err.split("`")[1])
    assert main(fix[fix.index("cli") :]) == main(link) == 0


def test_a_treasurer_hands_over_in_the_browser(net: Network) -> None:
    otto, tina = net.visitor("operator"), net.visitor("treasurer")
    net.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    waiting = otto.send("/people", "Send invitation", user="zoe", email="zoe@example.org")
    assert not people.has_user(net.admin, "zoe")
    assert "zoe@example.org" in tina.get(tina.get("/payouts").links["1 invitation"]).text
    tina.send(waiting.url, "Confirm: zoe")
    assert people.read_people(net.cluster).persons[-1].invited


@pytest.mark.parametrize("kind", ["sepa", "safe"])  # the payer's IBAN is still unknown, and the token is not
def test_the_page_of_a_file_offers_no_download_before_the_approval(net: Network, kind: str) -> None:
    net.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    maker = net.visitor("treasurer")
    payout = maker.send("/payouts/owed", "Make the payout", understood="y").url
    url = payout.replace("/payout?", "/file?") + f"&format={kind}"

    page = maker.get(url)
    assert "approve the payout" in page.text
    assert "Upload" not in page.text and "Download the file" not in page.text

    net.visitor("operator").send(payout, "Approve the payout", understood="y")
    page = maker.get(url)
    assert "Upload" in page.text and "Download the file" in page.text
