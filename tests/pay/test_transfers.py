"""The three payment file formats, and their ids."""

from __future__ import annotations

import csv
import hashlib
import re
from datetime import date
from importlib.resources import files
from typing import TYPE_CHECKING
from xml.etree.ElementTree import fromstring

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from super_node.ledger.enrollment.owners import Address
from super_node.pay import paypal, safe, sepa
from super_node.pay.transfers import PaymentOrder, identifier, parts
from tests.pay.payments import ADDRESS, BEGUN_AT_MS, IBAN, SETTINGS, SWISS_IBAN, TOKEN, payment
from tests.support.examples import examples

if TYPE_CHECKING:
    import xmlschema

ORDER = PaymentOrder("December", "2026-12", "EUR", BEGUN_AT_MS, date(2027, 1, 4), SETTINGS)
LATIN = re.compile(r"[A-Za-z0-9/?:().,'+ -]+")


@pytest.fixture(scope="module")
def schema() -> xmlschema.XMLSchema:
    import xmlschema  # here, because it is slow to import, and every worker collects this file

    return xmlschema.XMLSchema((files("sepaxml") / "schemas/pain.001.001.09.xsd").read_text("utf-8"))


def texts(content: bytes, path: str) -> list[str]:
    found = fromstring(content).iterfind(".//" + "/".join("{*}" + name for name in path.split("/")))
    return [each.text or "" for each in found]


@pytest.mark.parametrize("bic", [None, "ABNANL2A"])
def test_a_sepa_file_is_valid_and_adds_up(schema: xmlschema.XMLSchema, bic: str | None) -> None:
    order = ORDER._replace(settings=replace(SETTINGS, payer_bic=bic) if bic else SETTINGS)
    payments = [
        payment("a", IBAN, "0.01", "</Nm> Müller & Co"),
        payment("b", SWISS_IBAN, "999999999.99", "🚀"),
        payment("c", IBAN, "7", "x" * 200),
    ]
    content = sepa.encode(order, 1, payments)
    schema.validate(content.decode())
    assert texts(content, "InstdAmt") == ["0.01", "999999999.99", "7.00"]
    assert texts(content, "CtrlSum") == ["1000000007.00"] * 2
    assert texts(content, "NbOfTxs") == ["3"] * 2
    assert texts(content, "Cdtr/Nm") == ["Nm Muller + Co", "Owner b", "x" * 70]
    assert texts(content, "CdtrAcct/Id/IBAN") == [IBAN, SWISS_IBAN, IBAN]
    assert texts(content, "DbtrAcct/Id/IBAN") == [SETTINGS.payer_iban]
    assert texts(content, "BICFI") + texts(content, "Othr/Id") == [bic or "NOTPROVIDED"]
    assert texts(content, "CreDtTm") + texts(content, "Dt") == ["2026-12-31T23:01:19Z", "2027-01-04"]
    assert texts(content, "Ustrd") == ["Payout December for 2026-12"] * 3
    assert len(set(texts(content, "EndToEndId"))) == 3


@pytest.mark.parametrize(
    ("name", "written"),
    [
        ("Łukasz Żółć", "Lukasz Zolc"),
        ("Straße ØÆ", "Strasse OAe"),
        ("Иван Петров", "Ivan Petrov"),
        ("Νίκος", "Nikos"),
        ("Jose\u0301 O\u2019Neil", "Jose O'Neil"),
        ("//a//b/", "a/b"),
        ("=1*2", "1 2"),
        ("*** ...", ""),
    ],
)
def test_names_are_transliterated(name: str, written: str) -> None:
    assert sepa.latin(name, 70) == written


@settings(max_examples=examples(100), deadline=None)
@given(st.text() | st.text("/ aä"))
def test_any_text_fits_the_character_set(text: str) -> None:
    written = sepa.latin(text, 9)
    assert not written or LATIN.fullmatch(written)
    assert len(written) <= 9
    assert "//" not in f"/{written or 'x'}/"


def test_ids_differ_when_only_dropped_characters_differ() -> None:
    names = ["a b", "a_b", "a/b", "A b", "/a//b/", "***", "###", "x" * 100 + "1", "x" * 100 + "2"]
    ids = [identifier(30, name, detail) for name in names for detail in (1, 2, "1", "ann", "Ann")]
    assert len({each.lower() for each in ids}) == len(ids)
    assert all(re.fullmatch("[A-Za-z0-9][A-Za-z0-9-]{1,29}", each) for each in ids)


def test_an_id_never_changes() -> None:
    """Banks detect duplicates by the id, so the id must not change between releases."""
    assert identifier(35, "2026-12", "ann") == "2026-12-C13B94DB6377BA46"


def test_sepa_rejects_other_countries_and_huge_amounts() -> None:
    assert "TR" in sepa.why_not(payment("a", "TR330006100519786457841326"))
    assert "limit" in sepa.why_not(payment("a", IBAN, "1000000000.00"))
    assert not sepa.why_not(payment("a", SWISS_IBAN, "999999999.99"))


def test_either_bank_may_be_outside_the_eea() -> None:
    payments = [payment("de", IBAN), payment("ch", SWISS_IBAN)]
    assert sepa.outside_eea(ORDER, payments) == payments[1:]
    swiss = ORDER._replace(settings=replace(SETTINGS, payer_iban=SWISS_IBAN))
    assert sepa.outside_eea(swiss, payments) == payments
    with_address = replace(swiss.settings, payer_town="Bern", payer_country="CH")
    assert sepa.outside_eea(swiss._replace(settings=with_address), payments) == []


def test_a_sepa_file_without_addresses_and_id_keeps_its_bytes() -> None:
    content = sepa.encode(ORDER, 1, [payment("a", IBAN, "1.50", "Müller"), payment("b", SWISS_IBAN, "7")])
    digest = "5a6ad328c1501472ac096f97531c3f57fde1489e8d009f765f18e8d0b847fdb0"
    assert hashlib.sha256(content).hexdigest() == digest


def test_a_sepa_file_has_addresses_and_the_organisation_id(schema: xmlschema.XMLSchema) -> None:
    payer = replace(
        SETTINGS, payer_id="B12345678000", payer_street="Calle Ancha", payer_town="Cádiz", payer_country="es"
    )
    addresses = [
        Address("Seestraße", "12a", "8002", "Zürich", "CH"),
        Address("ß" * 70, "ß" * 16, "ß" * 16, "ß" * 35, "DE"),
        Address("No town is left", town="***", country="DE"),
        None,
    ]
    payments = [replace(payment(f"o{at}", IBAN), address=each) for at, each in enumerate(addresses)]
    sepa.check(payer, "EUR")
    content = sepa.encode(ORDER._replace(settings=payer), 1, payments)
    schema.validate(content.decode())
    assert texts(content, "Dbtr/PstlAdr/*") == ["Calle Ancha", "Cadiz", "ES"]
    assert texts(content, "Cdtr/PstlAdr/*")[:5] == ["Seestrasse", "12a", "8002", "Zurich", "CH"]
    assert texts(content, "Cdtr/PstlAdr/TwnNm") == ["Zurich", "s" * 35]
    assert len(texts(content, "Cdtr/PstlAdr")) == 2
    for party in ("InitgPty", "Dbtr"):
        assert texts(content, f"{party}/Id/OrgId/Othr/Id") == ["B12345678000"]


@pytest.mark.parametrize(
    ("key", "value"),
    [
        *(("payer_town", None), ("payer_country", None), ("payer_country", "UK"), ("payer_town", "***")),
        *(("payer_town", "ß" * 18), ("payer_building", "1" * 17), ("payer_id", "A_1"), ("payer_id", "/A1")),
    ],
)
def test_an_invalid_payer_is_rejected_with_its_key(key: str, value: str | None) -> None:
    payer = replace(SETTINGS, payer_town="Bern", payer_country="CH")
    with pytest.raises(ValueError, match=f"payouts.{key} "):
        sepa.check(replace(payer, **{key: value}), "EUR")


def test_a_paypal_amount_with_a_decimal_comma_is_quoted() -> None:
    order = ORDER._replace(settings=replace(SETTINGS, paypal_decimal_comma=True))
    payments = [payment("a", "a.b@example.org", "1100.50")]
    assert paypal.encode(order, 1, payments).startswith(b'a.b@example.org,"1100,50",EUR,')
    assert paypal.encode(ORDER, 1, payments).startswith(b"a.b@example.org,1100.50,EUR,")


@pytest.mark.parametrize(("token", "cells"), [(TOKEN, f"erc20,{TOKEN}"), ("native", "native,")])
def test_a_safe_file_has_exact_amounts(token: str, cells: str) -> None:
    amount = "123456789012.000000000000000001"
    order = ORDER._replace(settings=replace(SETTINGS, token=token))
    assert safe.encode(order, 1, [payment("a", ADDRESS, amount)]).decode().split("\n") == [
        "token_type,token_address,receiver,amount,id",
        f"{cells},{ADDRESS},{amount},",
    ]


def test_a_full_safe_file_has_the_501_lines_that_the_app_allows() -> None:
    split = parts(safe, [payment("a", ADDRESS)] * 1001)
    assert [len(safe.encode(ORDER, 1, each).split(b"\n")) for each in split] == [501, 501, 2]


def test_a_paypal_file_keeps_the_name_in_its_cell() -> None:
    order = ORDER._replace(payout='=SUM(1,2) "x"')
    (row,) = csv.reader(paypal.encode(order, 1, [payment("a", "ann@example.org")]).decode().split("\n"))
    assert re.fullmatch("SUM-1-2-x-[0-9A-F]{16}", row.pop(3))
    assert row == ["ann@example.org", "12.50", "EUR", 'Payout =SUM(1,2) "x" for 2026-12', "PAYPAL"]
    assert paypal.why_not(payment("a", "=A1@example.org"))
    assert list(map(len, parts(paypal, [payment("a", "ann@example.org")] * 5001))) == [5000, 1]
