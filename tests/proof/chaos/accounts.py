"""What the books must say after the cashier's exports, marks, returns and bonuses. Amounts are in cents."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from xml.etree import ElementTree

from tests.proof.chaos.payroll import ACCOUNTS, Json, cents, check_copies


def transfers_in(file: Path) -> dict[str, tuple[str, int]]:
    """Return the id and the amount of each transfer in a SEPA file, by owner."""
    owners = {account: owner for owner, account in ACCOUNTS.items()}
    return {
        owners[each.findtext(".//{*}IBAN")]: (
            each.findtext(".//{*}EndToEndId"),
            cents(each.findtext(".//{*}InstdAmt")),
        )
        for each in (ElementTree.parse(file).iterfind(".//{*}CdtTrfTxInf") if file.exists() else ())
    }


class Accounts:
    """credited: earnings and bonuses, by owner. received: what the files have paid and has not come back."""

    def __init__(self) -> None:
        self.credited: Counter[str] = Counter()
        self.received: Counter[str] = Counter()

    def check_balances(self, copies: Mapping[str, Iterable[Json]]) -> list[str]:
        """Every node has these sums, and no payment is pending."""
        wanted = {
            owner: (credited, credited - self.received[owner], 0, self.received[owner])
            for owner, credited in (+self.credited).items()
        }
        fields = "credited", "owed", "pending", "paid"
        found = {
            where: {each["owner"]: tuple(cents(each[name]) for name in fields) for each in rows}
            for where, rows in copies.items()
        }
        return check_copies(f"{fields}", wanted, found)

    def check_journal(self, transactions: Iterable[Json]) -> list[str]:
        """MongoDB's entries add up to what the owners have received."""
        paid: Counter[str] = Counter()
        for entry in (entry for each in transactions for entry in each["entries"]):
            sign = (entry["credit"] == "paid") - (entry["debit"] == "paid")
            paid[entry["owner"]] += sign * cents(entry["amount"])
        return check_copies("what was paid", self.received, {"MongoDB's journal": paid})
