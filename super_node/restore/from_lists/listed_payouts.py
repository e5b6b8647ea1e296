"""Adds a payout of money to a restored ledger, when only the payout's list is left."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.database.documents import plain
from super_node.ledger import arguments
from super_node.ledger.enrollment.account_syntax import OTHER
from super_node.ledger.enrollment.owner_commands import change_owner
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.money import back_pay, booking, doubts, journal
from super_node.ledger.money.books import BookedPayment
from super_node.ledger.money.journal import ENTRIES_A_PAGE, exact, rounded_down
from super_node.ledger.money.journal_kinds import BookAccount, JournalAction, JournalEntryKind
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import ROWS_A_PAGE, UNOWNED, PageRow, Payment, ResultPage, Sums
from super_node.ledger.money.period_payouts import put_page
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points import payouts
from super_node.ledger.points.balances import claim_of
from super_node.ledger.points.claims import Claim, OfPeriod, PayoutRecord
from super_node.ledger.state import Context, Ledger
from super_node.operations.payouts.money_list import SavedBooks
from super_node.restore.from_mongodb.later_books import complete_books
from super_node.runtime.rules import Rules


class MoneyPayoutList(NamedTuple):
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
    withheld: int | None = None  # only xlsx: the sum that has repaid debts, as journal.exact
    precedes_export: bool = False  # it does not show that anything was sent
    paid_dates: Mapping[str, int] = {}  # only JSON: when each paid payment counts, by owner
    books: SavedBooks | None = None  # the balances when the list was saved

    @property
    def needs_books(self) -> bool:
        """Whether it says anything that a stored state from before Rules.BOOKS cannot hold."""
        has_debts = any(payment.debt != "0" for payment in self.payments)
        return not self.period or bool(self.unpaid) or has_debts or self.books is not None


class ListChanges(NamedTuple):
    """What a list has changed. claims: those that the ledger lacked. accounts: the owners whose account it
    has replaced. undone: the payouts that its payout has replaced."""

    claims: list[Claim]
    accounts: list[str]
    undone: list[str]


def add_payouts_from_lists(
    ledger: Ledger, context: Context, lists: Sequence[MoneyPayoutList], books_as_of: int
) -> list[ListChanges]:
    """Record the payouts, and take the balances from the list that was saved last. Raises RefusedError.

    books_as_of: the time of the ledger's latest transaction. Older balances are not taken."""
    saved = [listed for listed in lists if listed.books and _as_of(listed) >= books_as_of]
    latest = max(saved, key=_as_of, default=None)

    # Each list has the balances after its payout, so the newest payout must come last.
    covered = []
    uncovered = []
    for listed in sorted(lists, key=lambda listed: (listed.serial, not listed.period, listed.period)):
        if latest is not None and listed.serial <= _as_of(latest) // 1000:
            covered.append(listed)
        else:
            uncovered.append(listed)

    changes = [_add_payout(ledger, context, listed) for listed in covered]
    if latest is not None:
        _take_saved_balances(ledger, context, latest)
    for listed in uncovered:
        _doubt_later_changes(ledger, context, listed)
        changes.append(_add_payout(ledger, context, listed))
    return changes


def _as_of(listed: MoneyPayoutList) -> int:
    assert listed.books is not None
    at_ms: int = plain(listed.books.as_of)
    return at_ms


def _take_saved_balances(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> None:
    """Give all owners the balances that they had when the list was saved."""
    assert listed.books is not None
    decimals = dict(ledger.books.decimals)
    by_currency = {currency: dict.fromkeys(owners, 0) for currency, owners in ledger.books.balances.items()}
    for balance in listed.books.balances:
        decimals.setdefault(balance.currency, journal.decimals_of(balance.owed))
        by_currency.setdefault(balance.currency, {})[balance.owner] = exact(balance.owed)
        if balance.owner not in ledger.owners and not balance.owner.startswith(UNOWNED):
            change_owner(ledger, context, arguments.owner_id(balance.owner.encode()), {})

    for currency, balances in by_currency.items():
        _set_balances(ledger, context, listed.payout, balances, currency, decimals[currency])


def _doubt_later_changes(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> None:
    """Name the owners of a list that does not establish their balances after its payout.

    The doubt precedes the payout in the journal, so the bank's later returns of its payments are recorded."""
    record = ledger.payout_records.get(listed.payout)
    if record is not None and record.complete_at is not None:
        is_older_than_ledger = listed.books is not None
        if is_older_than_ledger or (record.paid_at is not None and not listed.unpaid):
            return

    doubts.record_doubt(
        ledger,
        context,
        JournalEntryKind.UNKNOWN_BALANCE,
        [payment.owner for payment in listed.payments],
        currency=listed.totals.currency,
        decimals=journal.decimals_of(listed.totals.total),
    )


def _add_payout(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> ListChanges:
    """Record the payout as paid. No owner is notified of it.

    The result has only payments and no hash. Each listed owner is then owed what the list has carried. Raises
    RefusedError if the ledger contradicts the list."""
    name = listed.payout
    undone = _undo_replaced(ledger, context, listed)
    _require_consistent(ledger, listed)
    if name not in ledger.payouts:
        of_period = OfPeriod(listed.period, listed.plan)
        payouts.begin_payout(ledger, context, name, 1, members=False, run="", of_period=of_period)

    if ledger.payout_records[name].complete_at is not None:
        accounts = _take_accounts(ledger, context, _with_newer_accounts(ledger, context, listed))
        _mark_paid(ledger, context, listed)
        return ListChanges([], accounts, undone)

    unclaimed = [
        follower for follower in ledger.followers.in_order if claim_of(ledger, follower, name) is None
    ]
    payout = ledger.payouts[name]
    payouts.claim_until(ledger, context, name, payout, payout.total)
    _record_result(ledger, context, listed)

    if context.rules >= Rules.BOOKS:
        _take_openings(ledger, context, listed)
    complete_books(ledger, context)
    _mark_paid(ledger, context, listed)

    new_claims = [claim for follower in unclaimed if (claim := claim_of(ledger, follower, name))]
    return ListChanges(new_claims, _take_accounts(ledger, context, listed.payments), undone)


def _record_result(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> None:
    """Store the list's payments as the payout's result, which completes the payout."""
    page_starts = range(0, len(listed.payments), ROWS_A_PAGE)
    for number, start in enumerate(page_starts):
        page = ResultPage(payments=tuple(listed.payments[start : start + ROWS_A_PAGE]))
        put_page(ledger, PageRow(listed.payout, number, "", page.pack(), context.index))

    record = ledger.payout_records[listed.payout]
    assert record.of_period is not None
    of_period = msgspec.structs.replace(
        record.of_period, sha256="", pages=len(page_starts), totals=listed.totals
    )
    payouts.store_record(ledger, context, record, of_period=of_period, complete_at=context.at_ms)


def _mark_paid(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> None:
    """Mark the payout as paid, except for the payments that its list has as due or returned."""
    name = listed.payout
    book = ledger.books.payouts.get(name)
    if book is not None:
        _take_returns(ledger, context, listed, book.in_order)
    if ledger.payout_records[name].paid_at is not None:
        return

    if book is not None:
        due = [payment for payment in book.in_order if payment.state == PaymentState.DUE]
        if listed.precedes_export and not book.exports:
            owners = [payment.owner for payment in due]
            doubts.record_doubt(
                ledger,
                context,
                JournalEntryKind.MAYBE_UNSENT,
                owners,
                currency=book.opened.currency,
                decimals=book.opened.decimals,
            )
        if listed.unpaid:
            sent = [payment for payment in due if payment.owner not in listed.unpaid]
            _export_list(ledger, context, name, sent)

    paid_at = max(listed.paid_dates.values(), default=context.at_ms)
    if book is not None:
        _confirm_earlier(ledger, context, listed, book.in_order, paid_at)
    payouts.store_record(ledger, context, ledger.payout_records[name], paid_at=paid_at)
    complete_books(ledger, context)


def _confirm_earlier(
    ledger: Ledger, context: Context, listed: MoneyPayoutList, payments: Sequence[BookedPayment], paid_at: int
) -> None:
    """Confirm the payments that count before the payout's mark, each with its own date."""
    reason = f"the list of payout {listed.payout} has it as paid"
    for payment in payments:
        date = listed.paid_dates.get(payment.owner, paid_at)
        if date < paid_at and payment.state.is_open:
            entries = [booking.state_entry(ledger, payment, PaymentState.PAID)]
            booking.post_transaction(
                ledger,
                context,
                JournalAction.CONFIRM,
                entries,
                payout=payment.payout,
                date=date,
                reason=reason,
            )


def _export_list(ledger: Ledger, context: Context, name: str, sent: Sequence[BookedPayment]) -> None:
    """Record the list as the payout's file, because marking a payout as paid covers the exported payments."""
    entries = []
    for payment in sent:
        entry = booking.state_entry(ledger, payment, PaymentState.DUE)
        entries.append(msgspec.structs.replace(entry, kind=JournalEntryKind.PREPARED))

    for page, start in enumerate(range(0, len(entries) or 1, ENTRIES_A_PAGE)):
        page_entries = entries[start : start + ENTRIES_A_PAGE]
        booking.post_transaction(
            ledger, context, JournalAction.PREPARE, page_entries, payout=name, key="list", page=page
        )
    file = journal.PaymentFile("list", "(restored from its list)", "0000-00-00", "")
    booking.post_transaction(ledger, context, JournalAction.EXPORT, payout=name, key="list", file=file)


def _take_returns(
    ledger: Ledger, context: Context, listed: MoneyPayoutList, payments: Sequence[BookedPayment]
) -> None:
    reason = f"the list of payout {listed.payout} has it as returned"
    for payment in payments:
        if (
            listed.unpaid.get(payment.owner) == PaymentState.RETURNED
            and payment.state != PaymentState.RETURNED
        ):
            entries = [booking.state_entry(ledger, payment, PaymentState.RETURNED)]
            booking.post_transaction(
                ledger, context, JournalAction.TAKE_BACK, entries, payout=payment.payout, reason=reason
            )


def _undo_replaced(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> list[str]:
    """Undo the backup's payout of the list's period, and first all payouts after it. Return their names.

    A period has one payout, so a later payout proves that the backup's was undone."""
    standing = payouts_by_period(ledger)
    if listed.period not in standing or listed.payout in ledger.payouts:
        return []

    names = set()
    position = list(standing).index(listed.period)
    for record in list(standing.values())[position:]:
        names.add(record.name)
        names.update(dependent.name for dependent in back_pay.built_on(ledger, record))
    replaced = [record for record in reversed(ledger.payout_records.values()) if record.name in names]

    for record in replaced:
        is_newer_than_list = listed.serial < record.begun_at // 1000
        if record.paid_at is not None or is_newer_than_list:
            return []

    for record in replaced:
        _undo(ledger, context, record)
    return [record.name for record in replaced]


def _undo(ledger: Ledger, context: Context, record: PayoutRecord) -> None:
    while record.undone_at is None:
        payouts.undo_batch(ledger, context, record.name, record.undone or 0)
        complete_books(ledger, context)
        record = ledger.payout_records[record.name]


def _require_consistent(ledger: Ledger, listed: MoneyPayoutList) -> None:
    name = listed.payout
    other = payouts_by_period(ledger).get(listed.period)
    if other is not None and other.name != name:
        raise RefusedError(f"ERR period {listed.period} already has the payout '{other.name}', not '{name}'")
    if name not in ledger.payouts:
        return
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None or record.of_period.period != listed.period:
        raise RefusedError(f"ERR payout '{name}' does not pay period {listed.period or 'none'}")
    payouts.check_not_undone(record)

    totals = record.of_period.totals
    is_made_later = listed.serial > record.begun_at // 1000
    if totals and is_made_later and exact(totals.total) != exact(listed.totals.total):
        raise RefusedError(f"ERR the books have another payout '{name}', of {totals.total} {totals.currency}")


def _take_openings(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> None:
    """Give the owners the balances that they had before the payout."""
    currency = listed.totals.currency
    decimals = journal.decimals_of(listed.totals.total)
    uncertain = _without_opening(ledger, listed, decimals)

    _set_balances(ledger, context, listed.payout, _openings(ledger, listed), currency, decimals)
    doubts.record_doubt(
        ledger, context, JournalEntryKind.UNKNOWN_BALANCE, uncertain, currency=currency, decimals=decimals
    )


def _set_balances(
    ledger: Ledger, context: Context, payout: str, balances: Mapping[str, int], currency: str, decimals: int
) -> None:
    """Book the differences to the balances from a payout's list.

    A list does not explain a difference from the books, so that is also recorded as a doubt."""
    entries = []
    for owner, balance in balances.items():
        owed = ledger.books.owed(owner, currency)
        if rounded_down(balance, decimals) != rounded_down(owed, decimals):
            entries.append(
                journal.credit(
                    JournalEntryKind.CARRIED, owner, BookAccount.CLEARING, balance - owed, decimals
                )
            )

    reason = f"the list of payout {payout} has another balance than the backup"
    for begin in range(0, len(entries), ENTRIES_A_PAGE):
        page_entries = entries[begin : begin + ENTRIES_A_PAGE]
        booking.post_transaction(
            ledger,
            context,
            JournalAction.MOVE,
            page_entries,
            reason=reason,
            currency=currency,
            decimals=decimals,
        )

    changed = [entry.owner for entry in entries]
    doubts.record_doubt(
        ledger, context, JournalEntryKind.OTHER_BALANCE, changed, currency=currency, decimals=decimals
    )


def _openings(ledger: Ledger, listed: MoneyPayoutList) -> Mapping[str, int]:
    """Return the balances before the payout, as far as they follow from its list."""
    totals = {payment.owner: exact(payment.amount) + exact(payment.carried) for payment in listed.payments}
    if not listed.period:
        return totals

    # A period's list has every owner that is owed something.
    openings = {}
    for balance in ledger.books.balances.get(listed.totals.currency, {}).values():
        if balance.owed > 0 and balance.owner not in totals:
            openings[balance.owner] = 0
    openings.update(listed.openings or {})
    return openings


def _without_opening(ledger: Ledger, listed: MoneyPayoutList, decimals: int) -> set[str]:
    """Return the owners whose listed amount may reflect a return or a debit that the books lack."""
    if not listed.period or listed.openings is not None or _has_same_sums(ledger, listed, decimals):
        return set()

    # The bank can still debit a payment that was rejected or cancelled, so the state does not matter.
    currency = listed.totals.currency
    with_payment = {
        payment.owner for payment in ledger.books.payments if payment.changed.currency == currency
    }
    return with_payment.intersection(payment.owner for payment in listed.payments)


def _has_same_sums(ledger: Ledger, listed: MoneyPayoutList, decimals: int) -> bool:
    """Whether the list and the books agree on what the owners were owed, and on their debts."""
    if listed.carried_in is None or listed.withheld is None:
        return False

    owed = 0
    debts = 0
    for payment in listed.payments:
        balance = rounded_down(ledger.books.owed(payment.owner, listed.totals.currency), decimals)
        owed += max(balance, 0)
        debts += max(-balance, 0)

    remaining_debts = sum(exact(payment.debt) for payment in listed.payments)
    listed_debts = rounded_down(listed.withheld + remaining_debts, decimals)
    return owed == rounded_down(exact(listed.carried_in), decimals) and debts == listed_debts


def _with_newer_accounts(ledger: Ledger, context: Context, listed: MoneyPayoutList) -> list[Payment]:
    """Return the rows whose account was set after the backup, which already has the list's payout.

    A due payment follows its owner's account. If the backup has a change since the payout too, the list may
    be from before or after that change."""
    book = ledger.books.payouts.get(listed.payout)
    if book is None or book.is_imported:
        return []

    newer = []
    unclear = []
    for row in listed.payments:
        owner = ledger.owners.get(row.owner)
        payment = book.payments.get(row.owner)
        if owner and payment and payment.state == PaymentState.DUE and row.account not in ("", owner.account):
            if owner.account == payment.account and (owner.account_changed_at or 0) <= book.opened.at:
                newer.append(row)
            else:
                unclear.append(row.owner)

    doubts.record_doubt(
        ledger,
        context,
        JournalEntryKind.OTHER_ACCOUNT,
        unclear,
        currency=book.opened.currency,
        decimals=book.opened.decimals,
    )
    return newer


def _take_accounts(ledger: Ledger, context: Context, rows: Sequence[Payment]) -> list[str]:
    """Give the owners the accounts of these rows, and return the owners whose account has changed."""
    changed = []
    for row in rows:
        owner = ledger.owners.get(row.owner)
        if row.owner.startswith(UNOWNED) or (owner and row.account in ("", owner.account)):
            continue

        rules = max(context.rules, Rules.OTHER_ACCOUNTS) if row.account.startswith(OTHER) else context.rules
        owner_id = arguments.owner_id(row.owner.encode())
        details = {OwnerField.ACCOUNT: OwnerField.ACCOUNT.parse(row.account.encode(), rules)}
        change_owner(ledger, msgspec.structs.replace(context, rules=rules), owner_id, details)
        changed.append(row.owner)
    return changed
