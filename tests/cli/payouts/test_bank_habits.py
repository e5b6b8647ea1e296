"""`money reconcile` with bookings that lack a status, or that have a time instead of a day."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.cli.payouts.test_books import payments, shown
from tests.cli.payouts.test_period_payout import Office
from tests.cli.payouts.test_period_payout import office as office
from tests.cli.payouts.test_reconcile import exported as exported
from tests.pay.test_bank_replies import at, entry, statement, transfer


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
