"""Adds a payout of money to a restored ledger, when only the payout's list is left."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.enrollment.owner_commands import set_owner
from super_node.ledger.money import booking, journal
from super_node.ledger.money.books import BookedPayment
from super_node.ledger.money.journal import DUE, ENTRIES_A_PAGE, RETURNED
from super_node.ledger.money.payments import ROWS_A_PAGE, UNOWNED, Page, PageRow, Payment, Sums
from super_node.ledger.money.period_payouts import put_page
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points import payouts
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import Claim, OfPeriod, PayoutRecord
from super_node.ledger.restore.later_books import complete_books
from super_node.ledger.state import Context, Ledger


class PeriodList(NamedTuple):
    """What the list of a payout of money tells. period: "" for a payout of what is owed. plan: JSON, with
    only the currency and the sum."""

    payout: str
    period: str
    plan: str
    payments: Sequence[Payment]
    totals: Sums
    serial: int = 0  # larger for a later payout
    unpaid: Mapping[str, str] = {}  # the state of each payment that is due or returned, by owner

    @property
    def needs_books(self) -> bool:
        """Whether it says anything that the rules of 0.9.0 cannot hold."""
        return not self.period or bool(self.unpaid) or any(each.debt != "0" for each in self.payments)


class Taken(NamedTuple):
    """What a list has changed. claims: those that the ledger lacked. accounts: the owners whose account it
    has replaced. undone: the payouts that its payout has replaced."""

    claims: list[Claim]
    accounts: list[str]
    undone: list[str]


def add_period_from_list(ledger: Ledger, context: Context, listed: PeriodList) -> Taken:
    """Record the payout as paid. No owner is notified of it.

    The result has only payments and no hash. Each listed owner is then owed what the list has carried. Raises
    RefusedError if the ledger contradicts the list."""
    name = listed.payout
    undone = _undo_replaced(ledger, context, listed)
    _check(ledger, listed)
    if name not in ledger.payouts:
        of_period = OfPeriod(listed.period, listed.plan)
        payouts.begin_payout(ledger, context, name, 1, members=False, run="", of_period=of_period)
    payout, record = ledger.payouts[name], ledger.payout_records[name]
    if record.complete_at is not None:
        _mark_paid(ledger, context, listed)
        return Taken([], [], undone)
    unclaimed = [each for each in ledger.followers.in_order if claim_of(ledger, each, name) is None]
    payouts.claim_until(ledger, context, name, payout, payout.total)
    begins = range(0, len(listed.payments), ROWS_A_PAGE)
    for number, begin in enumerate(begins):
        page = Page(payments=tuple(listed.payments[begin : begin + ROWS_A_PAGE]))
        put_page(ledger, PageRow(name, number, "", page.pack(), context.index))
    record = ledger.payout_records[name]
    assert record.of_period is not None
    of_period = msgspec.structs.replace(record.of_period, sha256="", pages=len(begins), totals=listed.totals)
    payouts.keep(ledger, context, record, of_period=of_period, complete_at=context.at_ms)
    if listed.period:
        _clear_unlisted(ledger, context, listed)
    else:
        _return_repaid(ledger, context, listed)
    complete_books(ledger, context)
    _mark_paid(ledger, context, listed)
    claims = [claim for each in unclaimed if (claim := claim_of(ledger, each, name))]
    return Taken(claims, _take_accounts(ledger, context, listed), undone)


def _mark_paid(ledger: Ledger, context: Context, listed: PeriodList) -> None:
    """Mark the payout as paid, except for the payments that its list has as due or returned."""
    name, book = listed.payout, ledger.books.payouts.get(listed.payout)
    if book is not None:
        returned = [
            it for it in book.in_order if listed.unpaid.get(it.owner) == RETURNED and it.state != RETURNED
        ]
        _take_back(ledger, context, returned, f"the list of payout {name} has it as returned")
    if ledger.payout_records[name].paid_at is not None:
        return
    if book is not None and listed.unpaid:
        _export_list(
            ledger,
            context,
            name,
            [it for it in book.in_order if it.state == DUE and it.owner not in listed.unpaid],
        )
    payouts.keep(ledger, context, ledger.payout_records[name], paid_at=context.at_ms)
    complete_books(ledger, context)


def _export_list(ledger: Ledger, context: Context, name: str, sent: Sequence[BookedPayment]) -> None:
    """Record the list as the payout's file, because marking a payout as paid covers the exported payments."""
    entries = [msgspec.structs.replace(booking.change(ledger, it, DUE), kind=journal.PREPARED) for it in sent]
    for page, begin in enumerate(range(0, len(entries) or 1, ENTRIES_A_PAGE)):
        some = entries[begin : begin + ENTRIES_A_PAGE]
        booking.post(ledger, context, journal.PREPARE, some, payout=name, key="list", page=page)
    file = journal.PaymentFile("list", "(restored from its list)", "0000-00-00", "")
    booking.post(ledger, context, journal.EXPORT, payout=name, key="list", file=file)


def _return_repaid(ledger: Ledger, context: Context, listed: PeriodList) -> None:
    """A payout of what is owed may pay exactly an earlier payment more than the books owe. That payment has
    then come back, and the bank's reply must not make it owed a second time."""
    currency, books = listed.totals.currency, ledger.books
    lacking = {
        each.owner: journal.exact(each.amount) - books.owed(each.owner, currency) for each in listed.payments
    }
    latest = {
        each.owner: each
        for each in books.payments
        if each.state not in (RETURNED, journal.CANCELLED)
        and (each.changed.currency, journal.exact(each.amount)) == (currency, lacking.get(each.owner))
    }
    _take_back(ledger, context, [*latest.values()], f"payout {listed.payout} has paid it again")


def _take_back(ledger: Ledger, context: Context, payments: Sequence[BookedPayment], reason: str) -> None:
    for each in payments:
        entries = [booking.change(ledger, each, RETURNED)]
        booking.post(ledger, context, journal.TAKE_BACK, entries, payout=each.payout, reason=reason)


def _undo_replaced(ledger: Ledger, context: Context, listed: PeriodList) -> list[str]:
    """A period has one payout, so a later one proves that the backup's was undone, and first all after it."""
    live = [*payouts_by_period(ledger).items()]
    at = next((at for at, (period, _) in enumerate(live) if period == listed.period), len(live))
    replaced = [record for _, record in reversed(live[at:])]
    if not replaced or replaced[-1].name == listed.payout or listed.payout in ledger.payouts:
        return []
    if any(each.paid_at is not None or listed.serial < each.begun_at // 1000 for each in replaced):
        return []
    for record in replaced:
        _undo(ledger, context, record)
    return [each.name for each in replaced]


def _undo(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    while record.undone_at is None:
        payouts.undo(
            ledger, context, [b"REWARD", b"UNDO", record.name.encode(), b"%d" % (record.undone or 0)]
        )
        complete_books(ledger, context)
        record = ledger.payout_records[record.name]


def _check(ledger: Ledger, listed: PeriodList) -> None:
    name, other = listed.payout, payouts_by_period(ledger).get(listed.period)
    if other is not None and other.name != name:
        raise RefusedError(f"ERR period {listed.period} already has the payout '{other.name}', not '{name}'")
    if name not in ledger.payouts:
        return
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None or record.of_period.period != listed.period:
        raise RefusedError(f"ERR payout '{name}' does not pay period {listed.period or 'none'}")
    payouts.check_not_undone(record)


def _clear_unlisted(ledger: Ledger, context: Context, listed: PeriodList) -> None:
    """A period's list has every owner that is owed something, so the others were paid or moved before it."""
    currency, named = listed.totals.currency, {each.owner for each in listed.payments}
    balances = ledger.books.balances.get(currency, {}).values()
    decimals = journal.decimals_of(listed.totals.total)
    entries = [
        journal.credit(journal.CARRIED, each.owner, journal.CLEARING, -each.owed, decimals)
        for each in balances
        if each.owed > 0 and each.owner not in named
    ]
    reason = f"the list of payout {listed.payout} has no such balance"
    for begin in range(0, len(entries), ENTRIES_A_PAGE):
        some = entries[begin : begin + ENTRIES_A_PAGE]
        booking.post(ledger, context, journal.MOVE, some, currency=currency, decimals=decimals, reason=reason)


def _take_accounts(ledger: Ledger, context: Context, listed: PeriodList) -> list[str]:
    """The ledger did not know the payout, so its list has the newer accounts."""
    changed = []
    for each in listed.payments:
        owner = ledger.owners.get(each.owner)
        if each.owner.startswith(UNOWNED) or (owner and each.account in ("", owner.account)):
            continue
        words = ["OWNER", "SET", each.owner, "ACCOUNT", each.account]
        set_owner(ledger, context, [word.encode() for word in words])
        changed.append(each.owner)
    return changed
