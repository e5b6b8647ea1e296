"""Adds a payout of money to a restored ledger, when only the payout's list is left."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.enrollment.owner_commands import OTHER, set_owner
from super_node.ledger.money import back_pay, booking, doubts, journal
from super_node.ledger.money.books import BookedPayment
from super_node.ledger.money.journal import DUE, ENTRIES_A_PAGE, RETURNED, exact, rounded_down
from super_node.ledger.money.payments import ROWS_A_PAGE, UNOWNED, Page, PageRow, Payment, Sums
from super_node.ledger.money.period_payouts import put_page
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points import payouts
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import Claim, OfPeriod, PayoutRecord
from super_node.ledger.restore.later_books import complete_books
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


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
    openings: Mapping[str, int] | None = None  # only JSON: each balance before the payout, as journal.exact
    carried_in: str | None = None  # only xlsx: the sum of those balances that are above zero
    precedes_export: bool = False  # it does not show that anything was sent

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
        accounts = _take_accounts(ledger, context, _with_newer_accounts(ledger, context, listed))
        _mark_paid(ledger, context, listed)
        return Taken([], accounts, undone)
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
    if context.rules >= Rules.BOOKS:
        _take_openings(ledger, context, listed)
    complete_books(ledger, context)
    _mark_paid(ledger, context, listed)
    claims = [claim for each in unclaimed if (claim := claim_of(ledger, each, name))]
    return Taken(claims, _take_accounts(ledger, context, listed.payments), undone)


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
    if book is not None and listed.precedes_export and not book.exports:
        due = (each.owner for each in book.in_order if each.state == DUE)
        unit = {"currency": book.opened.currency, "decimals": book.opened.decimals}
        doubts.record(ledger, context, journal.MAYBE_UNSENT, due, **unit)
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
    names = {it.name for each in replaced for it in (each, *back_pay.built_on(ledger, each))}
    replaced = [each for each in reversed(ledger.payout_records.values()) if each.name in names]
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


def _take_openings(ledger: Ledger, context: Context, listed: PeriodList) -> None:
    """Give the owners the balances that they had before the payout. No list explains a difference."""
    books, currency = ledger.books, listed.totals.currency
    decimals = journal.decimals_of(listed.totals.total)
    uncertain = _without_opening(ledger, listed, decimals)
    entries = []
    for owner, opening in _openings(ledger, listed).items():
        owed = books.owed(owner, currency)
        if rounded_down(opening, decimals) != rounded_down(owed, decimals):
            entries.append(journal.credit(journal.CARRIED, owner, journal.CLEARING, opening - owed, decimals))
    unit = {"currency": currency, "decimals": decimals}
    reason = f"the list of payout {listed.payout} has another balance than the backup"
    for begin in range(0, len(entries), ENTRIES_A_PAGE):
        some = entries[begin : begin + ENTRIES_A_PAGE]
        booking.post(ledger, context, journal.MOVE, some, reason=reason, **unit)
    doubts.record(ledger, context, journal.OTHER_BALANCE, (each.owner for each in entries), **unit)
    doubts.record(ledger, context, journal.UNKNOWN_BALANCE, uncertain, **unit)


def _openings(ledger: Ledger, listed: PeriodList) -> Mapping[str, int]:
    """Return the balances before the payout, as far as they follow from its list."""
    totals = {each.owner: exact(each.amount) + exact(each.carried) for each in listed.payments}
    if not listed.period:
        return totals
    # A period's list has every owner that is owed something.
    balances = ledger.books.balances.get(listed.totals.currency, {}).values()
    unlisted = {each.owner: 0 for each in balances if each.owed > 0 and each.owner not in totals}
    return {**unlisted, **(listed.openings or {})}


def _without_opening(ledger: Ledger, listed: PeriodList, decimals: int) -> set[str]:
    """Return the owners whose listed amount may contain a return that the books lack."""
    if not listed.period or listed.openings is not None:
        return set()
    books, currency = ledger.books, listed.totals.currency
    named = {each.owner for each in listed.payments}
    owed = sum(rounded_down(max(0, books.owed(owner, currency)), decimals) for owner in named)
    if listed.carried_in is not None and rounded_down(exact(listed.carried_in), decimals) == owed:
        return set()
    sent = (each for each in books.payments if each.state not in (RETURNED, journal.CANCELLED))
    return named & {each.owner for each in sent if each.changed.currency == currency}


def _with_newer_accounts(ledger: Ledger, context: Context, listed: PeriodList) -> list[Payment]:
    """Return the rows whose account was set after the backup, which already has the list's payout.

    A due payment follows its owner's account. If the backup has a change since the payout too, the list may
    be from before or after that change."""
    book = ledger.books.payouts.get(listed.payout)
    if book is None or book.is_imported:
        return []
    newer, unclear = [], []
    for row in listed.payments:
        owner, payment = ledger.owners.get(row.owner), book.payments.get(row.owner)
        if owner and payment and payment.state == DUE and row.account not in ("", owner.account):
            if owner.account == payment.account and (owner.account_changed_at or 0) <= book.opened.at:
                newer.append(row)
            else:
                unclear.append(row.owner)
    unit = {"currency": book.opened.currency, "decimals": book.opened.decimals}
    doubts.record(ledger, context, journal.OTHER_ACCOUNT, unclear, **unit)
    return newer


def _take_accounts(ledger: Ledger, context: Context, rows: Sequence[Payment]) -> list[str]:
    """Give the owners the accounts of these rows, and return the owners whose account has changed."""
    changed = []
    for each in rows:
        owner = ledger.owners.get(each.owner)
        if each.owner.startswith(UNOWNED) or (owner and each.account in ("", owner.account)):
            continue
        words = ["OWNER", "SET", each.owner, "ACCOUNT", each.account]
        rules = max(context.rules, Rules.OTHER_ACCOUNTS) if each.account.startswith(OTHER) else context.rules
        set_owner(ledger, msgspec.structs.replace(context, rules=rules), [word.encode() for word in words])
        changed.append(each.owner)
    return changed
