"""`money reconcile` with unusual files: bookings without a status, booking times, and a huge reply."""

from __future__ import annotations

import tracemalloc
from functools import partial
from itertools import permutations
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from super_node.operations import booking_days
from super_node.pay.bank_replies import MAX_BYTES
from super_node.settings import PayoutSettings
from tests.cli.payouts.test_books import payments, shown
from tests.cli.payouts.test_period_payout import TURN_MS, Office
from tests.cli.payouts.test_reconcile import exported as exported
from tests.cli.payouts.test_reconcile import paid_to_bob
from tests.pay.test_bank_replies import at, entry, statement, transfer
from tests.support.local_cluster import LocalCluster


def debit_of_bob(office: Office, status: str = "BOOK") -> str:
    details = at("NtryDtls", transfer(payments(office, "first", "id")["bob"]))
    return entry("DBIT", details, amount="200.00", status=status)


def read(office: Office, content: bytes) -> Any:
    Path("reply.xml").write_bytes(content)
    return shown(office, "money", "reconcile", "reply.xml")


@pytest.mark.parametrize("status", ["", "<Prtry>DONE</Prtry>"])
def test_a_booking_without_a_status_is_named(office: Office, status: str) -> None:
    result = read(office, statement(debit_of_bob(office, status), debit_of_bob(office, "PDNG")))
    (listed,) = result["unmatched"]
    assert (listed["outcome"], listed["amount"]) == ("unknown", "200.00")
    assert (result["changes"], result["ignored"]) == ([], 1)
    assert listed["payment_id"] in office.run("money", "reconcile", "reply.xml").out


# In Tokyo, all of these are 1 January.
NIGHT = at("DtTm", "2030-12-31T20:00:00Z")
MORNING = at("DtTm", "2031-01-01T09:00:00Z")
NEW_YEAR = at("Dt", "2031-01-01")


@pytest.fixture
def office(tmp_path: Path) -> Office:
    """Has its books in Tokyo."""
    cluster = LocalCluster(interval_ms=TURN_MS, ban_threshold=1000)
    in_tokyo = PayoutSettings(period="day", timezone="Asia/Tokyo")
    with mock.patch.object(cluster, "begin_periods", partial(cluster.begin_periods, in_tokyo)):
        return Office(tmp_path, cluster)


def debits(office: Office, *dates: str, kind: str = "camt.053") -> bytes:
    entries = [debit_of_bob(office).replace(at("Dt", "2027-01-04"), date) for date in dates]
    return statement(*entries).replace(b"camt.053", kind.encode())


@pytest.mark.parametrize(
    ("time", "year"),
    [
        ("2030-12-31T20:00:00.123456789Z", "2031"),
        ("2030-12-31T20:00:00+00:00", "2031"),
        ("2030-12-31T14:00:00Z", "2030"),
        ("2030-12-31T24:00:00Z", "2031"),
        ("2030-12-31T20:00:00-05:00", "2030"),
        ("2031-01-01T00:00:00+13:00", "2031"),
        ("2030-12-31T24:00:00-01:00", "2030"),
        ("2030-12-31T23:30:00", "2030"),
        ("2030-12-31T99:00:00-05:00", "2030"),
    ],
)
def test_a_booking_keeps_the_banks_day_unless_its_time_is_in_utc(
    office: Office, time: str, year: str
) -> None:
    read(office, debits(office, at("DtTm", time)))
    assert paid_to_bob(office, "--year", year) == "200.00"


def test_a_listed_booking_has_its_local_day(office: Office) -> None:
    (listed,) = read(office, debits(office, NIGHT).replace(b"200.00", b"7.00"))["unmatched"]
    assert (listed["date"], listed["time"]) == ("2031-01-01", "2030-12-31T20:00:00+00:00")


@pytest.mark.parametrize("dates", [[NIGHT], [NIGHT, NIGHT], [NIGHT, MORNING], [MORNING, NIGHT, NIGHT]])
@pytest.mark.parametrize("amount", [b"200.00", b"7.00"])
def test_a_booking_that_was_dated_by_its_written_day_is_known(
    office: Office, dates: list[str], amount: bytes
) -> None:
    content = debits(office, *dates).replace(b"200.00", amount)
    read(office, content.replace(b":00Z", b":00"))  # as release 0.11.0 has read it
    transactions = len(office.ledger.books.journal)
    assert read(office, content)["changes"] == []
    assert len(office.ledger.books.journal) == transactions


@pytest.mark.parametrize("amount", [b"200.00", b"7.00"])
def test_a_booking_whose_name_has_a_stray_byte_is_known(office: Office, amount: bytes) -> None:
    booking = debit_of_bob(office).replace("</TxDtls>", at("RltdPties/Cdtr/Nm", "Böb") + "</TxDtls>")
    content = statement(booking).replace(b"200.00", amount)
    read(office, content)  # as release 0.13.0 has read the stray byte
    transactions = len(office.ledger.books.journal)
    assert read(office, content.decode().encode("iso-8859-15"))["changes"] == []
    assert len(office.ledger.books.journal) == transactions


def test_a_booking_whose_reference_has_a_stray_byte_counts_once(office: Office) -> None:
    content = statement(debit_of_bob(office).replace("<NtryDtls>", at("AcctSvcrRef", "Bü1") + "<NtryDtls>"))
    read(office, content)  # as release 0.13.0 has read the stray byte
    balances = shown(office, "money", "balances")
    assert read(office, content.decode().encode("iso-8859-15"))["changes"] == []
    assert shown(office, "money", "balances") == balances


def test_the_bookings_whose_offsets_were_converted_are_known(office: Office) -> None:
    nights = [at("DtTm", f"2030-12-{day}T20:00:00-05:00") for day in (30, 31)]
    with mock.patch.object(booking_days, "_has_offset", return_value=False):  # as release 0.12.0 has read it
        read(office, debits(office, *nights))
    transactions = len(office.ledger.books.journal)
    for dates in (nights[1:], nights, nights[::-1]):
        assert read(office, debits(office, *dates))["changes"] == []
    assert len(office.ledger.books.journal) == transactions


@pytest.mark.slow
@pytest.mark.parametrize("order", [*permutations(range(3))])
@pytest.mark.parametrize("times", [[NIGHT], [NIGHT, MORNING]], ids=["once", "twice"])
def test_a_time_and_its_local_day_are_one_booking(
    office: Office, order: tuple[int, ...], times: list[str]
) -> None:
    messages = [
        debits(office, *times, kind="camt.052"),
        debits(office, *[NEW_YEAR] * len(times)),
        debits(office, times[-1], kind="camt.054"),
    ]
    for index in order * 2:
        assert read(office, messages[index])["unmatched"] == []
    assert paid_to_bob(office, "--year", "2031") == paid_to_bob(office) == f"{200 * len(times)}.00"


def test_debits_of_two_nights_are_two_bookings(office: Office) -> None:
    next_night = NIGHT.replace("2030-12-31", "2031-01-01")
    for night in (NIGHT, next_night):
        read(office, debits(office, night, kind="camt.054"))
    for _ in range(2):
        assert read(office, debits(office, NEW_YEAR, at("Dt", "2031-01-02")))["known"] == 2
    assert paid_to_bob(office) == "400.00"


def test_a_huge_reply_is_refused_by_its_size(office: Office) -> None:
    with Path("reply.xml").open("wb") as file:
        file.truncate(MAX_BYTES + 1)
    tracemalloc.start()
    try:
        result = office.run("money", "reconcile", "reply.xml")
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert "larger than 400 MB" in result.err
    assert peak_bytes < MAX_BYTES // 10
