"""An owner's account holder and postal address."""

from __future__ import annotations

import pytest

from super_node.ledger.enrollment.owners import Address
from super_node.runtime.rules import Rules
from tests.ledger.ledger_driver import Driver

ADDRESS = ("STREET", "Seestraße", "BUILDING", "12", "POSTCODE", "8002", "TOWN", "Zürich", "COUNTRY", "ch")
STORED = {"street": "Seestraße", "building": "12", "postcode": "8002", "town": "Zürich", "country": "CH"}


def test_details_are_listed_audited_once_and_cleared(book: Driver) -> None:
    book.ok("OWNER SET", "ann")
    for _ in range(2):
        book.ok("OWNER SET", "ann", "HOLDER", " Meyer AG ", *ADDRESS)
    (listed,) = book.json("OWNER LIST")["owners"]
    assert listed == listed | STORED | {"holder": "Meyer AG", "account_changed_at": None}
    assert book.audited()[1:] == [
        ("owner.holder", "ann", None, "Meyer AG"),
        ("owner.address", "ann", None, STORED),
    ]
    book.ok("OWNER SET", "ann", "BUILDING", "")
    assert book.ledger.owners["ann"].address == Address(**STORED | {"building": ""})
    book.ok("OWNER SET", "ann", "STREET", "", "POSTCODE", "", "TOWN", "", "COUNTRY", "")
    assert book.ledger.owners["ann"].address is None


@pytest.mark.parametrize(
    "words",
    [
        ("TOWN", ""),
        ("COUNTRY", ""),
        ("COUNTRY", "UK"),
        ("COUNTRY", "ß"),
        ("TOWN", "x" * 36),
        ("HOLDER", "a\nb"),
    ],
)
def test_an_invalid_detail_changes_nothing(book: Driver, words: tuple[str, str]) -> None:
    book.ok("OWNER SET", "ann", *ADDRESS)
    before = dict(book.ledger.owners), book.audited()
    assert str(book.do("OWNER SET", "ann", "NAME", "Ann", *words)).startswith("ERR")
    assert (book.ledger.owners, book.audited()) == before


def test_version_9_replies_as_before() -> None:
    book = Driver(rules=Rules.PAYEE_DETAILS - 1)
    error = "ERR invalid option: use NAME, EMAIL, ACCOUNT, and quote a value that has spaces"
    assert book.do("OWNER SET", "ann", "HOLDER", "Meyer AG") == error
    book.ok("OWNER SET", "ann")
    assert [*book.json("OWNER LIST")["owners"][0]] == ["id", "name", "email", "account", "account_changed_at"]
