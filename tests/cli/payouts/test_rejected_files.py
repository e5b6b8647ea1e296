"""What follows when a file is rejected, a payment comes back, or an auditor asks for a paid file."""

from __future__ import annotations

import csv
import hashlib
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from super_node.ledger.enrollment.account_syntax import ETHEREUM, MAIL
from super_node.pay import safe
from tests.support.local_cluster import IBAN, OTHER_IBAN
from tests.support.local_network import LocalNetwork, local_network

NEW_IBAN = "BE68539007547034"
ACCOUNTS = {"ann": IBAN, "bob": "bob@example.org", "cy": "0x" + "1" * 40, "di": "DE02500105170137075030"}
NAMES = {"ann": "Anna Müller", "bob": "Bob Keller", "cy": "Cy Okafor", "di": "Di Weiss"}
FORMATS = {"sepa": "ann", "paypal": "bob", "safe": "cy"}
PAYER = {"payer_name": "Mesh", "payer_iban": "DE02120300000000202051", "token": "0x" + "2" * 40}


@pytest.fixture
def local(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalNetwork]:
    """Four owners share 400 EUR a day. The payout `first` has a file in each format, and is paid."""
    monkeypatch.chdir(tmp_path)
    with local_network(
        tmp_path, payouts={"period": "day", "currency": "EUR", "pool": 400, **PAYER}
    ) as network:
        for owner, account in ACCOUNTS.items():
            network.cluster.ok("OWNER", "SET", owner, "NAME", NAMES[owner], "ACCOUNT", account)
            url = f"https://{owner}.example/"
            network.cluster.ok("FOLLOWER", "SET", f"{owner}-1", "ENROLL", "OWNER", owner, "CHECK", url)
        ok(network, "payout", "first", "--period", network.cluster.close_period(), *files("first"))
        ok(network, "payout", "first", "--paid")
        yield network


def ok(local: LocalNetwork, *words: str) -> str:
    result = local.run(*words)
    assert result.code == 0, result.err
    return result.out + result.err


def refused(local: LocalNetwork, *words: str) -> str:
    result = local.run(*words)
    assert result.code == 1, result.out
    return result.err


def files(stem: str) -> list[str]:
    return [word for name in FORMATS for word in (f"--{name}", f"{stem}.{name}")]


def payments(local: LocalNetwork, payout: str = "first") -> dict[str, Any]:
    listed = local.run("money", "payments", "--payout", payout, "--json").json["payments"]
    return {payment["owner"]: payment for payment in listed}


def in_state(local: LocalNetwork, state: str, payout: str = "first") -> set[str]:
    return {owner for owner, payment in payments(local, payout).items() if payment["state"] == state}


def reopen_commands(text: str) -> list[list[str]]:
    return [shlex.split(command) for command in re.findall(r"`(money reopen [^`]*)`", text)]


# --- A rejected file


@pytest.mark.parametrize(("form", "owners"), [("sepa", {"ann", "di"}), ("paypal", {"bob"}), ("safe", {"cy"})])
def test_the_advice_reopens_only_the_rejected_file(local: LocalNetwork, form: str, owners: set[str]) -> None:
    (advice,) = reopen_commands(refused(local, "payout", "first", f"--{form}", "new", "--reissue"))
    ok(local, *advice)
    assert in_state(local, "exported") == owners

    about_others = refused(local, "payout", "first", *files("again"), "--reissue")
    assert not reopen_commands(about_others) and not list(Path().glob("again*"))
    assert set(re.findall(r"--(sepa|paypal|safe)", about_others)) == FORMATS.keys() - {form}
    ok(local, "payout", "first", f"--{form}", "new", "--reissue")


def test_the_advice_names_each_file(local: LocalNetwork) -> None:
    text = refused(local, "payout", "first", *files("again"), "--reissue")
    advised = dict(re.findall(r"If first\.(\w+) [^`]*`money reopen (\S+)", text))
    assert advised == {form: payments(local)[owner]["id"] for form, owner in FORMATS.items()}


def test_the_page_reopens_only_one_file(local: LocalNetwork) -> None:
    url = f"/payouts/payment?id={payments(local)['di']['id']}"
    local.visitor("treasurer").send(url, "Save", outcome="all pending", reason="rejected")
    assert in_state(local, "exported") == {"ann", "di"}


def test_each_part_of_a_full_file_is_a_file(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(safe, "MAX_ROWS", 2)
    ok(local, "money", "account", "ann", "0x" + "3" * 40)
    ok(local, "money", "account", "bob", "0x" + "4" * 40)
    ok(local, "payout", "second", "--period", local.cluster.close_period(), "--safe", "safe.csv")
    ok(local, "payout", "second", "--paid")
    ok(local, "money", "reopen", "bob", "--payout", "second", "--all", "--reason", "not signed")
    assert in_state(local, "paid", "second") == {"cy"}


# --- Accounts


@pytest.mark.parametrize("typed", ["Anna Müller", "anna  mu\u0308ller", "ann", "ANN"])
def test_an_account_is_set_by_name_or_id(local: LocalNetwork, typed: str) -> None:
    shown = local.run("money", "account", typed, "be68 5390 0754 7034", "--json").json
    assert (shown["owner"], shown["account"], shown["before"]) == ("ann", NEW_IBAN, IBAN)


def test_setting_an_account_creates_no_owner_and_takes_no_other_account(local: LocalNetwork) -> None:
    local.cluster.ok("OWNER", "SET", "bob-2", "NAME", "Bob Keller")
    local.cluster.ok("OWNER", "SET", "gone")
    local.cluster.ok("OWNER", "REMOVE", "gone")
    before = local.cluster.ask("OWNER", "LIST")

    assert "Anna Müller" in refused(local, "money", "account", "anna-mueller", NEW_IBAN)
    assert "bob-2" in refused(local, "money", "account", "Bob Keller", NEW_IBAN)
    assert "--allow-shared" in refused(local, "money", "account", "di", IBAN.lower())
    for owner, account in [("gone", NEW_IBAN), ("", NEW_IBAN), ("ann", " "), ("ann", "BE69539007547034")]:
        refused(local, "money", "account", owner, account)
    assert local.cluster.ask("OWNER", "LIST") == before

    assert "Anna" in ok(local, "money", "account", "di", IBAN, "--allow-shared", "--holder", "Anna Müller")


def test_a_name_stands_for_a_payment_only_if_there_is_no_doubt(local: LocalNetwork) -> None:
    ok(local, "money", "reopen", "Cy Okafor", "--reason", "too early")
    ok(local, "payout", "second", "--period", local.cluster.close_period())
    text = refused(local, "money", "confirm", "Cy Okafor")
    assert "'first'" in text and "'second'" in text

    refused(local, "money", "confirm", payments(local)["cy"]["id"], "--payout", "second")
    refused(local, "money", "confirm", "Cy Okafor", "--payout", "")
    ok(local, "money", "confirm", "Cy Okafor", "--payout", "first")
    assert in_state(local, "paid") == ACCOUNTS.keys() and not in_state(local, "paid", "second")


@pytest.mark.parametrize("form", FORMATS)
@pytest.mark.parametrize("way", ["owed", "period", "reissue", "copy", "late return"])
def test_a_file_pays_a_failed_account_only_if_confirmed(local: LocalNetwork, form: str, way: str) -> None:
    command = ["payout", "second", "--period", local.cluster.close_period()]
    if way in ("reissue", "copy", "late return"):
        ok(local, *command, f"--{form}", "earlier")
    ok(local, "money", "return", FORMATS[form], "--payout", "first", "--reason", "closed")
    if way in ("owed", "late return"):
        command = ["payout", "rest", "--owed"]
    command += [f"--{form}", "new", *(["--reissue"] if way == "reissue" else [])]

    assert f"money account {FORMATS[form]}" in refused(local, *command)
    assert not Path("new").exists()
    ok(local, *command, "--yes")
    assert ACCOUNTS[FORMATS[form]] in Path("new").read_text()


def test_only_a_file_with_the_failed_account_asks_and_only_once(local: LocalNetwork) -> None:
    ok(local, "money", "return", "ann", "--reason", "closed")
    ok(local, "payout", "second", "--period", local.cluster.close_period(), "--paypal", "second.paypal")
    ok(local, "payout", "second", "--sepa", "second.sepa", "--yes")
    ok(local, "payout", "second", "--sepa", "copy.sepa")
    ok(local, "payout", "second", "--paid")
    ok(local, "payout", "third", "--period", local.cluster.close_period(), "--sepa", "third.sepa")


@pytest.mark.parametrize("way", ["owed", "period"])
def test_a_script_that_ignores_the_refusal_marks_nothing_as_paid(local: LocalNetwork, way: str) -> None:
    ok(local, "money", "return", "ann", "--reason", "closed")
    selection = ["--owed"] if way == "owed" else ["--period", local.cluster.close_period()]
    ok(local, "payout", "second", *selection)
    refused(local, "payout", "second", "--sepa", "second.sepa")

    text = refused(local, "payout", "second", "--paid")
    assert "money account ann" in text and "No payment file was written" in text
    assert not in_state(local, "paid", "second")

    ok(local, "payout", "second", "--paid", "--yes")
    assert not in_state(local, "due", "second")


def test_a_payout_from_the_list_asks_nothing_once_the_account_is_corrected(local: LocalNetwork) -> None:
    ok(local, "money", "return", "ann", "--reason", "closed")
    ok(local, "payout", "second", "--period", local.cluster.close_period())
    ok(local, "money", "account", "ann", NEW_IBAN)
    ok(local, "payout", "second", "--paid")
    assert in_state(local, "paid", "second") == ACCOUNTS.keys()


def test_the_other_owners_can_be_paid_first(local: LocalNetwork) -> None:
    ok(local, "money", "return", "ann", "--reason", "closed")
    export = ("payout", "second", "--period", local.cluster.close_period(), "--sepa", "second.sepa")
    refused(local, *export)
    ok(local, "money", "return", "ann", "--payout", "second", "--reason", "no account yet")
    ok(local, *export)
    assert IBAN not in Path("second.sepa").read_text()
    refused(local, "payout", "rest", "--owed", "--sepa", "rest.sepa")


def test_a_failed_account_stays_failed_under_another_owner(local: LocalNetwork) -> None:
    ok(local, "money", "return", "ann", "--reason", "closed")
    ok(local, "money", "account", "ann", OTHER_IBAN)
    ok(local, "money", "account", "di", IBAN)
    assert "money account di" in refused(
        local, "payout", "second", "--period", local.cluster.close_period(), "--sepa", "new"
    )


def test_a_failed_account_stays_failed_in_another_case(local: LocalNetwork) -> None:
    owner = FORMATS["paypal"]
    ok(local, "money", "return", owner, "--reason", "closed")
    ok(local, "money", "account", owner, ACCOUNTS[owner].upper())
    assert "money account" in refused(local, "payout", "rest", "--owed", "--paypal", "new")


def test_the_page_of_a_reissue_names_a_failed_account(local: LocalNetwork) -> None:
    ok(local, "payout", "second", "--period", local.cluster.close_period(), "--sepa", "second.sepa")
    ok(local, "money", "return", "ann", "--payout", "first", "--reason", "closed")
    tess = local.visitor("treasurer")
    page = tess.get("/payouts/file?name=second&format=sepa&reissue=1")
    assert b'data-code="failed_account"' in page.body
    assert tess.send(page, "Download").invalid == ["understood"]
    assert IBAN.encode() in tess.send(page, "Download", understood="y").body


# --- An undo after a payment was repeated


@pytest.mark.parametrize("is_sent", [True, False])
@pytest.mark.parametrize("where", ["browser", "command line"])
def test_an_undo_does_not_pay_a_repaid_owner_twice(local: LocalNetwork, where: str, is_sent: bool) -> None:
    ok(local, "money", "return", "ann", "--reason", "closed")
    ok(local, "money", "account", "ann", NEW_IBAN)
    ok(local, "payout", "extra", "--owed", "--sepa", "extra.sepa")
    if is_sent:
        ok(local, "payout", "extra", "--paid")
    for owner in ("bob", "cy", "di"):
        ok(local, "money", "reopen", owner, "--reason", "too early")

    if where == "browser":
        tess = local.visitor("treasurer")
        page = tess.get("/payouts/undo?name=first")
        assert re.search(r"100\.00 EUR of this period's pay to Anna Müller", page.text)
        assert tess.send(page, "Undo").invalid == ["understood"]
        tess.send(page, "Undo", understood="y")
    else:
        assert "100.00 EUR of this period's pay to ann" in refused(local, "payout", "first", "--undo")
        ok(local, "payout", "first", "--undo", "--yes")

    again = local.run("payout", "again", "--period", "previous", *files("again"), "--yes", "--json").json
    assert {row["owner"]: row["amount"] for row in again["owners"]}["ann"] == "0.00"
    assert "debt" in {concern["code"] for concern in again["concerns"]}
    assert NEW_IBAN not in Path("again.sepa").read_text()
    (ann,) = local.run("money", "balances", "ann", "--json").json["owners"]
    assert (ann["credited"], ann["owed"], ann["paid" if is_sent else "pending"]) == (
        "100.00",
        "0.00",
        "100.00",
    )


# --- The audit copy


def test_the_audit_copy_has_the_files_as_they_were_sent(local: LocalNetwork) -> None:
    assert "--audit-copy" in refused(local, "payout", "first", "--sepa", "copy.sepa")
    ok(local, "money", "return", "ann", "--reason", "closed")
    assert "--audit-copy" in refused(local, "payout", "first", "--sepa", "copy.sepa")
    for owner in FORMATS.values():
        local.cluster.ok("OWNER", "SET", owner, "NAME", "Renamed", "ACCOUNT", f"other:{owner}")
    ok(local, "settings", "set", "payouts.payer_iban", NEW_IBAN)
    tess = local.visitor("treasurer")
    page = tess.get("/payouts/payout?name=first")
    journal = list(local.cluster.machine.ledger.books.journal)

    ok(local, "payout", "first", "--audit-copy", "audit.txt")
    copy = Path("audit.txt").read_text()
    assert tess.get(page.links["Download an audit copy"]).body.decode() == copy
    assert local.cluster.machine.ledger.books.journal == journal

    unnumbered = "\n".join(re.findall(r"(?m)^\d+ \| (.*)", copy))
    for form in FORMATS:
        sent = Path(f"first.{form}").read_bytes()
        assert sent.decode().strip() in unnumbered and hashlib.sha256(sent).hexdigest() in copy
    for first_cell, *_ in filter(None, csv.reader(copy.splitlines())):
        assert not (MAIL.fullmatch(first_cell) or ETHEREUM.fullmatch(first_cell))
        assert not first_cell.startswith(("<", "erc20", "token_type"))


def test_an_undone_payout_has_an_audit_copy_with_its_replaced_file(local: LocalNetwork) -> None:
    ok(local, "payout", "second", "--period", local.cluster.close_period(), "--sepa", "1.xml")
    ok(local, "payout", "second", "--sepa", "2.xml", "--reissue")
    ok(local, "payout", "second", "--undo", "--yes")

    tess = local.visitor("treasurer")
    copy = tess.get(tess.get("/payouts/payout?name=second").links["Download an audit copy"]).body.decode()
    hashes = [hashlib.sha256(Path(name).read_bytes()).hexdigest() for name in ("1.xml", "2.xml")]
    assert re.findall(r"SHA-256: (\w+)", copy) == hashes and copy.count("replaced") == 1


def test_the_audit_copy_makes_no_payout_and_replaces_no_file(local: LocalNetwork) -> None:
    sent = Path("first.sepa").read_bytes()
    refused(local, "payout", "first", "--audit-copy", "first.sepa")
    assert Path("first.sepa").read_bytes() == sent

    refused(local, "payout", "second", "--period", local.cluster.close_period(), "--audit-copy", "audit.txt")
    assert "second" not in local.cluster.machine.ledger.payouts


# --- Empty values, and messages


def test_an_empty_value_is_not_a_default(local: LocalNetwork) -> None:
    ok(local, "money", "adjust", "ann", "25", "--reason", "spare disk")
    Path("plan.yaml").write_text("payouts: {currency: EUR, pool: 9}")
    ledger = local.cluster.machine.ledger
    period = local.cluster.close_period()
    before = len(ledger.books.journal), ok(local, "plan", "show")

    for line in (
        "money move ann bob --amount '' --reason sold --id a",
        "money move ann bob --currency '' --reason sold --id a",
        "money move ann bob --reason sold --id ''",
        "money move ann '' --reason sold --id a",
        "money adjust '' 5 --reason why",
        "money adjust ann '' --reason why",
        "money adjust ann 5 --reason ''",
        "money adjust ann 5 --reason why --id ''",
        "money adjust service:none 5 --reason why",
        "money undo ''",
        "money return '' --reason why",
        "money return ann --reason ''",
        "payout rest --owed --currency ''",
        "payout rest --owed --owner ''",
        "payout rest --owed --owner ann --owner nobody",
        "payout rest --owed --owner ann --owner service:none",
        "payout '' --owed",
        f"payout '' --period {period}",
        f"payout second --period {period} --pool ''",
        f"payout second --period {period} --sepa ''",
        "plan set plan.yaml --from ''",
    ):
        assert local.run(*shlex.split(line)).code in (1, 2), line
    assert (len(ledger.books.journal), ok(local, "plan", "show")) == before


def test_the_messages_about_a_payout_are_true(local: LocalNetwork) -> None:
    period = local.cluster.close_period()
    ok(local, "payout", "second", "--period", period, "--pool", "40", "--sepa", "second.sepa")
    assert "first run" in ok(local, "payout", "second", "--pool", "50")

    printed = ok(local, "payout", "second", "--paid")
    assert "first run" not in printed and "--safe FILE --paypal FILE" in printed

    ok(local, "money", "reopen", "ann", "--payout", "second", "--reason", "too early")
    assert "by default" not in ok(local, "payout", "third", "--period", local.cluster.close_period())


def test_both_missing_details_of_the_payer_are_named(tmp_path: Path) -> None:
    with local_network(tmp_path) as local:
        local.cluster.add_fleet()
        text = refused(
            local, "payout", "--period", local.cluster.close_period(), "--sepa", f"{tmp_path}/a.xml"
        )
    assert "settings set payouts.payer_name" in text and "settings set payouts.payer_iban" in text


def test_a_time_is_in_the_zone_of_the_payouts_if_that_is_set(local: LocalNetwork) -> None:
    window = (
        "fleet",
        "window",
        "patch",
        "--all",
        "--from",
        "sun 04:00",
        "--for",
        "1h",
        "--reason",
        "patches",
    )
    assert local.run(*window, "--weekly").code == 2

    ok(local, "settings", "set", "payouts.timezone", "Europe/Berlin")
    assert "Sunday 04:00 Europe/Berlin" in ok(local, *window, "--weekly")

    day = local.cluster.close_period()[:10]
    excuse = ("fleet", "excuse", "storm", "--all", "--from", f"{day} 05:00", "--until", f"{day} 06:00")
    excuse += ("--reason", "storm", "--json")
    assert local.run(*excuse).json == local.run(*excuse, "--timezone", "Europe/Berlin").json
