"""Owners dispute outages and propose changes, and an operator decides."""

from __future__ import annotations

import json
from typing import Any
from unittest import mock

import pytest

from super_node.commands import Error
from super_node.ledger.enrollment import requests
from super_node.ledger.enrollment.erasure import erase
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.state import Context
from super_node.machine.machine import Machine
from super_node.runtime.rules import NEWEST
from tests.ledger.findings_support import check, judge
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_snapshot import restored
from tests.ledger.test_uptime import times

IBAN = "DE89370400440532013000"


@pytest.fixture(autouse=True)
def _fleet(book: Driver) -> None:
    check(book, "a", "b")
    for owner in ("ann", "bob"):
        book.ok("OWNER SET", owner, "ACCOUNT", f"{owner}@example.org")
        book.ok("FOLLOWER SET", owner[0], "OWNER", owner)


def by(book: Driver, owner: str, *words: object) -> Any:
    return book.by(f"owner.{owner}", f"owner:{owner}", *words)


def refused(book: Driver, role: str, *words: object) -> bool:
    before = book.digest()
    return isinstance(book.by("user", role, *words), Error) and book.digest() == before


def outage(book: Driver) -> tuple[int, int]:
    begin = book.at_ms
    for _ in range(2):
        judge(book, a="55+", b="+++")
    return begin, book.at_ms


def test_an_ongoing_outage_is_excused_once_and_only_as_far_as_it_was_disputed(book: Driver) -> None:
    words = "REQUEST DISPUTE", "d", "a", *outage(book), "your DNS"
    assert by(book, "ann", *words) == "OK"
    outage(book)
    assert refused(book, "owner:ann", words[0], "overlapping", *words[2:])
    book.ok("REQUEST ACCEPT", "d")
    assert times(book, "a") == (0, 4, 4, 0)
    decided = book.digest()
    assert book.do("REQUEST ACCEPT", "d", "second operator") == by(book, "ann", *words) == "OK"
    assert book.digest() == decided
    assert refused(book, "admin", "REQUEST REJECT", "d", "late")
    assert refused(book, "owner:ann", "REQUEST WITHDRAW", "d")
    assert refused(book, "owner:ann", words[0], "again", *words[2:])
    assert refused(book, "owner:ann", words[0], "future", "a", "-2s", "+1h", "x")


def test_later_outages_do_not_displace_a_disputed_one(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    def flap() -> list[int]:
        for seen in ("+++", "555") * 3 + ("+++",):
            judge(book, a=seen, b=seen)
        return [len(book.json("FOLLOWER OUTAGES", name)) for name in "ab"]

    monkeypatch.setattr("super_node.ledger.measurement.uptime.MAX_OUTAGES", 2)
    by(book, "ann", "REQUEST DISPUTE", "d", "a", *outage(book), "your DNS")
    assert flap() == [4, 2]
    book.ok("REQUEST ACCEPT", "d")
    assert times(book, "a")[2] == 4 and flap() == [2, 2]


def test_the_evidence_of_an_old_outage_is_kept(book: Driver) -> None:
    span = outage(book)
    for seen in ["+++"] * 11 + ["rrr"]:
        judge(book, a=seen, b="+++")
    by(book, "ann", "REQUEST DISPUTE", "d", "a", *span, "x")
    probes = book.json("FOLLOWER OUTAGES", "a")[1]["probes"]
    assert [each["code"] for each in probes[0]["seen"]] == ["wrong_status", "wrong_status", "status"]
    assert book.json("REQUEST LIST", 0)["requests"][0]["probes"] == probes


def test_each_owner_disputes_only_its_own_time(book: Driver) -> None:
    anns = outage(book)
    by(book, "ann", "REQUEST DISPUTE", "d", "a", *anns, "private")
    book.ok("FOLLOWER SET", "a", "OWNER", "bob")
    bobs = outage(book)
    assert [(each["from"], each["until"]) for each in book.json("FOLLOWER OUTAGES", "a")] == [bobs]
    assert refused(book, "owner:bob", "REQUEST DISPUTE", "e", "a", anns[0], bobs[1], "x")
    book.ok("REQUEST ACCEPT", "d")
    assert book.info("a")["former_owners"][0]["down_s"] == 0
    assert b"private" not in by(book, "bob", "FLEET AUDIT") + by(book, "bob", "REQUEST LIST", 0, "ID", "d")


@pytest.mark.parametrize("role", ["owner:bob", "user"])
def test_nobody_else_speaks_for_an_owner(book: Driver, role: str) -> None:
    assert refused(book, role, "REQUEST ACCOUNT", "r", "ann", IBAN, "")
    assert refused(book, role, "REQUEST URL", "r", "a", "https://new.example")
    assert refused(book, role, "REQUEST DISPUTE", "r", "a", *outage(book), "x")
    assert by(book, "ann", "REQUEST ACCOUNT", "r", "ann", IBAN, "") == "OK"
    assert refused(book, role, "REQUEST WITHDRAW", "r")


def test_a_proposal_does_not_replace_a_newer_account(book: Driver) -> None:
    by(book, "ann", "REQUEST ACCOUNT", "r", "ann", IBAN, "Ann Ltd")
    book.ok("OWNER SET", "ann", "ACCOUNT", "newer@example.org")
    assert refused(book, "admin", "REQUEST ACCEPT", "r")
    book.ok("OWNER SET", "ann", "ACCOUNT", "ann@example.org")
    book.ok("REQUEST ACCEPT", "r")
    assert book.json("OWNER LIST")["owners"][0].items() >= {"account": IBAN, "holder": "Ann Ltd"}.items()


def test_a_new_url_keeps_the_options_and_secrets(book: Driver) -> None:
    options = "HEADER Key secret JSON $.a == 1 FRESH $.b 0 CERT 7 WITHIN 900 BODY x REDIRECTS 2"
    book.ok(f"FOLLOWER CHECK a https://u:p@a.example/ {options}")
    before, url = book.json("FLEET LIST")["followers"][0], "https://a.example/v2?key=hidden"
    by(book, "ann", "REQUEST URL", "r", "a", url)
    book.ok("REQUEST ACCEPT", "r")
    after = book.json("FLEET LIST")["followers"][0]
    assert (after["check"], after["secrets"]) == (before["check"] | {"url": url}, before["secrets"])
    assert "hidden" not in f"{book.audited()} {book.read('NOTICE LIST', 0)}"


@pytest.mark.parametrize(
    "meanwhile",
    [
        "FOLLOWER SET a OWNER bob",
        "FOLLOWER RETIRE a",
        "FOLLOWER CHECK a OFF",
        "FOLLOWER CHECK a https://newer.example",
        "FOLLOWER CHECK a https://a.example/health HEADER Key secret",
        "FOLLOWER CHECK a https://a.example/health CERT 7",
    ],
)
def test_a_url_that_no_longer_fits_can_only_be_rejected(book: Driver, meanwhile: str) -> None:
    by(book, "ann", "REQUEST URL", "r", "a", "http://new.example")
    book.ok(meanwhile)
    assert book.json("REQUEST LIST", 0)["requests"][0]["obstacle"]
    assert refused(book, "admin", "REQUEST ACCEPT", "r")
    book.ok("REQUEST REJECT", "r", "no")


def test_withdrawing_and_repeating_is_bounded_and_displaces_no_open_request(book: Driver) -> None:
    by(book, "bob", "REQUEST URL", "bobs", "b", "http://new.example")
    by(book, "ann", "REQUEST URL", "open", "a", "http://new.example")
    for day in range(4):
        book.at_ms += DAY_MS
        for number in range(requests.MAX_A_DAY):
            by(book, "ann", "REQUEST ACCOUNT", f"{day}-{number}", "ann", IBAN, "")
            assert by(book, "ann", "REQUEST WITHDRAW", f"{day}-{number}") == "OK"
        book.ledger = Machine.load("test", book.machine().dump()).ledger
        assert refused(book, "owner:ann", "REQUEST ACCOUNT", "more", "ann", IBAN, "")
    own = json.loads(by(book, "ann", "REQUEST LIST", 0))
    assert (own["total"], own["requests"][-1]["id"]) == (requests.MAX_KEPT_EACH, "open")
    rest = book.json("REQUEST LIST", book.json("REQUEST LIST", 0)["cursor"])
    assert (rest["cursor"], [each["id"] for each in rest["requests"]]) == (None, ["bobs"])


@pytest.mark.parametrize("bound", ["MAX_OPEN", "MAX_OPEN_EACH"])
def test_open_requests_are_bounded(book: Driver, monkeypatch: pytest.MonkeyPatch, bound: str) -> None:
    monkeypatch.setattr(requests, bound, 1)
    by(book, "ann", "REQUEST URL", "u", "a", "http://new.example")
    assert refused(book, "owner:ann", "REQUEST ACCOUNT", "r", "ann", IBAN, "")
    book.ok("REQUEST REJECT", "u", "no")
    assert by(book, "ann", "REQUEST ACCOUNT", "r", "ann", IBAN, "") == "OK"


def test_another_owners_account_needs_shared(book: Driver) -> None:
    assert by(book, "ann", "REQUEST ACCOUNT", "r", "ann", "bob@example.org", "") == "OK"
    assert refused(book, "admin", "REQUEST ACCEPT", "r")
    assert refused(book, "admin", "OWNER SET", "ann", "ACCOUNT", "Bob@example.org")
    book.ok("OWNER SET", "ann", "ACCOUNT", "bob@example.org", "SHARED")
    book.ok("OWNER SET", "ann", "ACCOUNT", "bob@example.org", "NAME", "SHARED")
    book.ok("REQUEST ACCEPT", "r")


def test_an_account_is_taken_until_its_last_holder_gives_it_up(book: Driver) -> None:
    book.ok("OWNER SET", "cy", "ACCOUNT", "Bob@example.org", "SHARED")
    book.ok("OWNER SET", "bob", "ACCOUNT", IBAN)
    for driver in (restored(book), book):
        assert refused(driver, "admin", "OWNER SET", "ann", "ACCOUNT", IBAN)
        assert refused(driver, "admin", "OWNER SET", "ann", "ACCOUNT", "bob@example.org")
        erase(driver.ledger, Context(driver.index, 1, 0, NEWEST), "cy")
        assert "bob@example.org" not in driver.ledger.account_uses
        driver.ok("OWNER SET", "ann", "ACCOUNT", "bob@example.org")


def test_a_new_account_needs_no_search_of_the_owners(book: Driver) -> None:
    book.ledger.owners = owners = mock.MagicMock(wraps=book.ledger.owners)
    book.ok("OWNER SET", "cy", "ACCOUNT", IBAN)
    owners.values.assert_not_called()
