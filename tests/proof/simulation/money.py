"""The books of money, kept a second time from the log's commands. cashier.py sends them.

The journal only tells which commands were accepted: every amount comes from a command. After each entry,
credited = owed + pending + paid for every owner, and no cent is in two live payments.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Mapping
from copy import copy
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

from super_node.commands import Arguments
from super_node.ledger.money.journal import Transaction
from super_node.ledger.settings import APPROVAL
from super_node.ledger.state import Ledger
from tests.proof.simulation.checker import violated
from tests.proof.simulation.office import Office

CURRENCY = "EUR"
OPEN, LIVE = ("due", "exported"), ("due", "exported", "paid")
# By the action of a transaction: the command that causes it, a payment's states before, and its state after.
_CHANGES = {
    "confirm": (["CONFIRM"], OPEN, "paid"),
    "revive": (["CONFIRM"], ("returned", "cancelled"), "paid"),
    "take back": (["RETURN"], LIVE, "returned"),
    "reopen": (["REOPEN"], ("paid",), "due"),
}
Row = dict[str, Any]  # of a page's payments


@dataclass(slots=True)
class Payment:
    """account: as it was exported. changed_by: the latest action of _CHANGES.
    bookings: the day and action of each. extra: how many times it is overpaid."""

    id: str
    payout: str
    owner: str
    amount: Decimal
    state: str = "due"
    account: str = ""
    changed_by: str = ""
    bookings: set[tuple[str, str]] = field(default_factory=set)
    extra: int = 0


@dataclass(slots=True)
class Payout:
    """pages: those that are still to book. booked: those that an undo would reverse. marking: the ids of the
    payments that the latest mark has still to confirm."""

    user: str
    pages: list[list[Row]]
    booked: list[list[Row]] = field(default_factory=list)
    payments: dict[str, Payment] = field(default_factory=dict)  # by owner
    marking: set[str] = field(default_factory=set)
    exports: int = 0
    approvers: set[str] = field(default_factory=set)
    is_approved: bool = False
    is_undone: bool = False


@dataclass(slots=True)
class Money:
    """sent: the pages in the log, by payout, hash and number. prepared: likewise the recipients, by run.
    keys: the ids of the adjustments and moves. commands: the newest entry's, each with the owners' accounts
    at that moment. index: of the newest entry that may have changed the books or a payout."""

    office: Office
    cases: Counter[str]
    credited: defaultdict[str, Decimal] = field(default_factory=lambda: defaultdict(Decimal))
    payouts: dict[str, Payout] = field(default_factory=dict)
    payments: dict[str, Payment] = field(default_factory=dict)
    sent: dict[tuple[str, str, int], list[Row]] = field(default_factory=dict)
    prepared: defaultdict[str, dict[str, str]] = field(default_factory=lambda: defaultdict(dict))
    keys: set[str] = field(default_factory=set)
    commands: list[tuple[list[str], dict[str, str]]] = field(default_factory=list)
    transactions: int = 0
    index: int = 0
    is_booking: bool = False
    approval: bool | None = None  # the setting before the newest entry

    def total(self, owner: str, *states: str) -> Decimal:
        """Return the sum of an owner's payments in these states."""
        amounts = (
            it.amount * (1 + it.extra)
            for it in self.payments.values()
            if it.owner == owner and it.state in states
        )
        return sum(amounts, Decimal(0))

    def owed(self, owner: str) -> Decimal:
        """Return what is credited to an owner and in no live payment."""
        return self.credited.get(owner, 0) - self.total(owner, *LIVE)

    def take(self, words: Arguments) -> None:
        """A command is carried out or refused."""
        if words[:2] == [b"PERIOD", b"RECORD"]:
            name, sha256, number, page = (each.decode() for each in words[2:])
            self.sent[name, sha256, int(number)] = json.loads(page).get("payments", [])
        elif words[:2] == [b"MONEY", b"PREPARE"]:
            self.prepared[words[3].decode()] |= {each[0]: each[1] for each in json.loads(words[5])}
        if words[0] in (b"MONEY", b"PERIOD", b"PLAN") or words[:2] in (
            [b"REWARD", b"UNDO"],
            [b"REWARD", b"PAID"],
        ):
            self.commands.append(([each.decode() for each in words[1:]], dict(self.office.accounts)))

    def write(self, ledger: Ledger, index: int, at_ms: int) -> None:
        """An entry is applied."""
        new, self.transactions = ledger.books.journal[self.transactions :], len(ledger.books.journal)
        for transaction in new:
            self._audit(ledger, transaction, self._requires_approval(ledger, transaction, index, at_ms))
            self.cases[f"money: {transaction.action}"] += 1
        self.cases["changes of the plan"] += any(
            it.applied_index == index for it in ledger.plans.changes[-1:]
        )
        self.approval = ledger.settings.get(APPROVAL)
        self.is_booking = bool(ledger.books.queue)
        if new or self.commands:
            self.index, self.commands = index, []
            self.compare(ledger, f"after {index}")
            self.cases["entries that leave booking to the leader"] += self.is_booking

    def _requires_approval(self, ledger: Ledger, export: Transaction, index: int, at_ms: int) -> bool:
        """Whether approval was on at the export's place in the entry, which the audit trail shows."""
        plans, approval = copy(ledger.plans), self.approval
        plans.changes = [it for it in ledger.plans.changes if it.applied_index < index]
        for entry in (each for each in ledger.audit_trail.entries if each.applied_index == index):
            new = json.loads(entry.new)
            if entry.action == "plan":
                plans.changes.append(ledger.plans.changes[len(plans.changes)])
            elif entry.action == "settings":
                approval = new.get(APPROVAL, approval)
            elif entry.action == "payout.export" and new["name"] == export.payout:
                running = plans.at(at_ms)
                if not (running and running.approval if approval is None else approval):
                    return False
        return True

    def _command(self, transaction: Transaction, *words: str) -> tuple[list[str], dict[str, str]]:
        """Return the newest entry's command that begins with the first word, and has the others."""
        found = [each for each in self.commands if each[0][0] == words[0] and set(words) <= set(each[0])]
        if not found:
            violated(f"{transaction} has no command with {words} in its entry")
        return found[0]

    def _audit(self, ledger: Ledger, transaction: Transaction, requires_approval: bool) -> None:
        action = transaction.action
        if action in ("open", "import"):
            self._open(ledger, transaction)
            return
        if action in ("adjust", "move"):
            self._by_hand(transaction)
            return
        payout = self.payouts[transaction.payout]
        if action == "book":
            self._book(payout, transaction)
        elif action in ("approve", "approve part"):
            self._command(transaction, "APPROVE", transaction.payout)
            payout.approvers.add(transaction.user)
            if payout.approvers == {payout.user}:
                violated(f"{payout.user} has made and approved {transaction.payout}")
            payout.is_approved |= action == "approve"
        elif action == "export":
            if requires_approval and not payout.is_approved:
                violated(f"{transaction.payout} is exported without an approval")
            self._export(payout, transaction)
        elif action in ("mark", "settle"):
            self._mark(payout, transaction)
        elif action in ("undo", "cancel"):
            self._undo(payout, transaction)
        elif transaction.booking:
            self._booking(transaction, transaction.booking.day)
        elif action == "redate":
            self._command(transaction, "BANK")
        elif action != "prepare":
            self._change(transaction)

    def _open(self, ledger: Ledger, transaction: Transaction) -> None:
        name, result = transaction.payout, ledger.payout_records[transaction.payout].of_period
        assert result is not None
        pages = [self.sent[name, result.sha256, number] for number in range(result.pages)]
        earned = sum(Decimal(row["earned"]) for page in pages for row in page)
        pool = json.loads(result.plan).get("pool") if result.period else "0"
        if name in self.payouts or (pool is not None and earned > Decimal(pool)):
            violated(f"{name} is opened again, or credits more than its pool of {pool}: {pages}")
        self.payouts[name] = Payout(transaction.user, [*filter(None, pages)])
        self.cases["payouts of what is owed"] += not result.period

    def _book(self, payout: Payout, transaction: Transaction) -> None:
        ids = {each.owner: each.payment for each in transaction.entries() if each.payment}
        payout.booked.append(payout.pages.pop(0))
        for row in payout.booked[-1]:
            owner, amount = row["owner"], Decimal(row["amount"])
            self.credited[owner] += Decimal(row["earned"])
            if not amount:
                continue
            if amount > self.owed(owner) or ids[owner] in self.payments:
                violated(f"a cent is in two live payments: {row}, but {self.owed(owner)} is owed")
            payment = Payment(ids[owner], transaction.payout, owner, amount)
            self.payments[payment.id] = payout.payments[owner] = payment

    def _by_hand(self, transaction: Transaction) -> None:
        words = self._command(transaction, transaction.action.upper(), transaction.key)[0]
        if transaction.key in self.keys:
            violated(f"the id {transaction.key} is booked twice")
        self.keys.add(transaction.key)
        if transaction.action == "adjust":
            self.credited[words[1]] += Decimal(words[2])
            return
        owed = self.owed(words[1])
        amount = owed if words[3] == "ALL" else Decimal(words[3])
        if not min(owed, 0) <= amount <= max(owed, 0):
            violated(f"{words} moves more than {owed}")
        self.credited[words[1]] -= amount
        self.credited[words[2]] += amount

    def _export(self, payout: Payout, transaction: Transaction) -> None:
        accounts = self._command(transaction, "EXPORT", transaction.key)[1]
        payout.exports += 1
        for owner, account in self.prepared[transaction.key].items():
            payment = payout.payments[owner]
            if account != accounts[owner] or payment.account not in ("", account):
                violated(f"{payment} is exported to {account}, but the accounts are {accounts}")
            if payment.state not in LIVE:
                violated(f"{payment} is exported, although its amount is owed again")
            payment.account, payment.state = account, "paid" if payment.state == "paid" else "exported"

    def _mark(self, payout: Payout, transaction: Transaction) -> None:
        """A mark confirms the exported payments, or all if no file was written."""
        if transaction.action == "mark":
            state = "exported" if payout.exports else "due"
            payout.marking = {each.id for each in payout.payments.values() if each.state == state}
        for entry in transaction.entries():
            if entry.payment not in payout.marking:
                violated(
                    f"{self.payments[entry.payment]} is marked as paid, but only {payout.marking} may be"
                )
            payout.marking.remove(entry.payment)
            self.payments[entry.payment].state = "paid"

    def _undo(self, payout: Payout, transaction: Transaction) -> None:
        if transaction.action == "undo":
            self._command(transaction, "UNDO", transaction.payout)
            if any(each.state == "paid" for each in payout.payments.values()):
                violated(f"{payout} is undone, although it is paid")
            payout.is_undone = True
            return
        for row in payout.booked.pop(0):
            self.credited[row["owner"]] -= Decimal(row["earned"])
            if (payment := payout.payments.get(row["owner"])) and payment.state in OPEN:
                payment.state = "cancelled"

    def _change(self, transaction: Transaction) -> None:
        action = transaction.action
        words, before, after = _CHANGES[action]
        for entry in transaction.entries():
            payment = self.payments[entry.payment]
            self._command(transaction, *words, payment.id)
            if payment.state not in before:
                violated(f"{action} changes {payment}")
            payment.changed_by = action
            if payment.extra and action == "take back":
                payment.extra -= 1
            elif action == "reopen" and payment.account:
                payment.state = "exported"
            else:
                payment.state = after

    def _booking(self, transaction: Transaction, day: str) -> None:
        """A known booking moves nothing. Unless another command changed a payment, its bookings decide."""
        self._command(transaction, "BANK")
        (entry,) = transaction.entries()
        payment, key = self.payments[entry.payment], (day, transaction.action)
        moved = (entry.credit == "paid") - (entry.debit == "paid")
        is_known = key in payment.bookings
        allowed = {0} if is_known else {0, 1 if transaction.action == "debit" else -1}
        payment.bookings.add(key)
        transfers, wanted = (payment.state == "paid") + payment.extra + moved, 0
        for _, action in sorted(payment.bookings):
            wanted = wanted + 1 if action == "debit" else max(wanted - 1, 0)
        # A return's day can show that a later debit stands. Returns by hand may keep the count below that.
        if (transfers == wanted or (payment.changed_by and transfers < wanted)) and not is_known:
            allowed.add(1)
        if moved not in allowed or (not payment.changed_by and transfers != wanted):
            violated(f"{transaction} leaves {payment} with {transfers} transfers")
        payment.extra = max(transfers - 1, 0)
        if transfers or payment.state != "cancelled":
            payment.state = "paid" if transfers else "returned"
        self.cases["bookings of the bank"] += 1

    def compare(self, ledger: Ledger, when: str) -> None:
        """The ledger has these balances and payments, and has left nothing half done."""
        books, unit = ledger.books, Decimal(10) ** 36
        found = {
            it.owner: [each / unit for each in (it.credited, it.owed, it.pending, it.paid)]
            for it in books.in_order
        }
        for owner in {*found, *self.credited}:
            wanted = [
                self.credited[owner],
                self.owed(owner),
                self.total(owner, *OPEN),
                self.total(owner, "paid"),
            ]
            if found.get(owner, [0] * 4) != wanted:
                violated(f"the balances differ: {when} {owner} has {found.get(owner)}, not {wanted}")
        payments = [(it.id, Decimal(it.amount), it.state) for it in books.payments]
        if payments != [(it.id, it.amount, it.state) for it in self.payments.values()]:
            violated(f"the payments differ: {when} they are {payments}, not {self.payments}")
        if not books.queue:
            self._compare_payouts(ledger, when)

    def _compare_payouts(self, ledger: Ledger, when: str) -> None:
        for name, record in ledger.payout_records.items():
            if record.of_period is None or record.complete_at is None:
                continue
            payout, is_undone = self.payouts.get(name), record.undone is not None
            if payout is None or payout.is_undone != is_undone or payout.pages or payout.marking:
                violated(f"the books lag: {when} {record} is {payout}")
            if is_undone and payout.booked:
                violated(f"the books lag: {when} the undone {name} still credits {payout.booked}")
            period = None if is_undone else ledger.periods.named(record.of_period.period)
            change = ledger.plans.at(period.begins_at) if period else None
            if change and change.plan != record.of_period.plan:
                violated(f"{when} {record} is paid under another plan than its period's, {change}")

    def acknowledge(self, words: Arguments, reply: object) -> None:
        """A client has this reply. An adjustment or a move that it confirms is in the books."""
        is_by_hand = words[:2] in ([b"MONEY", b"ADJUST"], [b"MONEY", b"MOVE"])
        if is_by_hand and isinstance(reply, bytes) and words[-1].decode() not in self.keys:
            violated(f"{words} is answered {reply!r}, but the books lack it")

    def check_documents(self, tables: Mapping[str, Any]) -> None:
        """The entries in MongoDB's `journal` add up to what each owner was paid."""
        paid: defaultdict[str, Decimal] = defaultdict(Decimal)
        for entry in (entry for each in tables["journal"].documents.values() for entry in each["entries"]):
            sign = (entry["credit"] == "paid") - (entry["debit"] == "paid")
            paid[entry["owner"]] += sign * Decimal(entry["amount"])
        if any(paid[owner] != self.total(owner, "paid") for owner in self.credited):
            violated(f"MongoDB's journal has paid {paid}, but the payments are {self.payments}")
