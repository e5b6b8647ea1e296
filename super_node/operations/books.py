"""Reports on the books, and makes entries by hand. All operations raise ClusterError."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import date, datetime, time, tzinfo
from typing import NamedTuple

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import BookedPayout, ListedPayment, ListedTransaction
from super_node.ledger.money.books import Balance
from super_node.ledger.money.journal import JournalEntry, as_decimal
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.transfer_count import TransferCount
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.roster import NotFoundError, Roster, folded
from super_node.operations.payouts.file_contents import by_file
from super_node.pay.currency_units import display
from super_node.pay.plan import Plan, currency_of, typed_amount
from super_node.runtime.asking import Asker, ClusterError, NoPermissionError, parse_info
from super_node.runtime.progress import Progress, begin_step, quiet
from super_node.runtime.wording import moment_label, worded
from super_node.runtime.zones import zone_named
from super_node.settings import PayoutSettings

_MAX_OFFERED = 6  # payments in an error


class OwnerTotals(msgspec.Struct, frozen=True):
    """An owner's totals in one currency: credited = owed + pending + paid.

    For a year, these four are the year's changes. opening, closing: owed + pending, before and after."""

    owner: str
    name: str
    currency: str
    credited: str
    owed: str
    pending: str
    paid: str
    opening: str
    closing: str


def owner_id(owners: Collection[ListedOwner], typed: str) -> str:
    """Return the id of the owner with this id or unique name. A service without an owner stands for
    itself."""
    if typed.startswith(UNOWNED):
        return typed
    return _named_owner(owners, typed).id


def _named_owner(owners: Collection[ListedOwner], typed: str) -> ListedOwner:
    roster = Roster(owners={owner.id: owner for owner in owners})
    if not any(folded(owner.name) == folded(typed) for owner in owners):
        same_id = [owner.id for owner in owners if owner.id.casefold() == typed.casefold()]
        if len(same_id) == 1:
            return roster.owners[same_id[0]]
    return roster.owner(typed)


class AccountChange(NamedTuple):
    """An owner before and after `set_account`."""

    before: ListedOwner
    after: ListedOwner


def set_account(
    cluster: Asker, typed: str, account: str, *, holder: str | None = None, is_shared: bool = False
) -> AccountChange:
    """Give an existing owner another account. holder: None keeps it. is_shared: another owner may have it."""
    client = LedgerClient(cluster)
    owners = client.owner.list_all()
    owner = _named_owner(owners, typed)
    if owner.removed or owner.erased:
        raise ClusterError(f"{owner.name} was removed or has left: enter the owner again with `fleet apply`")

    try:
        account = OwnerField.ACCOUNT.parse(account.strip().encode(errors="replace"))
    except RefusedError as error:
        raise ClusterError(str(error).removeprefix("ERR ")) from None
    if not account:
        raise ClusterError(f"the account is empty: give the account to which {owner.name} is paid")

    holders = [other for other in owners if other.account.lower() == account.lower() and not other.removed]
    if holders and owner not in holders and not is_shared:
        raise ClusterError(
            f"{holders[0].name} has this account: give {owner.name} their own account, or add --allow-shared"
        )

    details = {OwnerField.ACCOUNT: account}
    if holder is not None:
        details[OwnerField.HOLDER] = holder
    client.owner.set(owner.id, details, is_shared=is_shared)
    return AccountChange(owner, _named_owner(client.owner.list_all(), owner.id))


def payment_id_of(cluster: Asker, typed: str, payout: str | None = None) -> str:
    """Return the id of the payment that an id or an owner names. payout: the payment must be in it.

    An owner's latest payment is no default, because a retry or a late return would change another one."""
    client = LedgerClient(cluster)
    typed = typed.strip()
    try:
        payments = client.money.find([typed])
    except NoPermissionError:  # changing a payment requires no permission to read the books
        if payout is None:
            return typed
        raise
    if not payments:
        try:
            owner = _named_owner(client.owner.list_all(), typed)
        except NotFoundError as error:
            raise ClusterError(
                f"no payment has the id {typed!r} (see `money payments`), and {error}"
            ) from None
        payments = client.money.all_payments(owner=owner.id)

    matches = [payment for payment in payments if payout in (None, payment.payout)]
    if len(matches) == 1:
        return matches[0].id
    if not payments:
        raise ClusterError(f"{typed} has no payment")

    problem = "has several payments" if matches else f"has no payment in a payout {payout!r}"
    latest = [
        f"{payment.payout!r} ({display(payment.amount, payment.currency)}, {payment.state})"
        for payment in reversed(payments[-_MAX_OFFERED:])
    ]
    raise ClusterError(f"{typed} {problem}: give --payout with one such as {', '.join(latest)}")


def choose_currency(cluster: Asker, settings: PayoutSettings, typed: str | None) -> tuple[str, int]:
    """Return a currency in use and its decimals; by default that of the running period's plan, or else of the
    latest payout. Also raises ConfigError."""
    decimals = LedgerClient(cluster).money.currencies()
    if not decimals and settings.currency:
        configured, configured_decimals = currency_of(settings.currency, settings.decimals)
        decimals = {configured: configured_decimals}

    currency = next(reversed(decimals), None)  # of the latest payout
    if plan := _running_plan(cluster):
        currency = plan.currency
        decimals.setdefault(plan.currency, plan.decimals)
    if typed is not None:
        currency = _find_currency(decimals, typed)

    if currency is None:
        missing = f"the currency {typed!r}" if typed else "a currency"
        fix = f"the books have {', '.join(decimals)}" if decimals else "set a plan first"
        raise ClusterError(f"no plan or payout has {missing}: {fix}")
    return currency, decimals[currency]


def _running_plan(cluster: Asker) -> Plan | None:
    client = LedgerClient(cluster)
    periods = client.period.all_periods()
    return client.plan.show(periods[0].name).plan if periods else None


def _find_currency(currencies: Collection[str], typed: str) -> str | None:
    """Return the currency with exactly this code, or else with this code in another case."""
    if typed in currencies:
        return typed
    return next((currency for currency in currencies if currency.upper() == typed.upper()), None)


class _BalanceSpan(NamedTuple):
    """A balance over a span of time. opening: what was owed or pending when the span began."""

    opening: int
    change: Balance


def read_totals(
    cluster: Asker, owner: str | None = None, year: int | None = None, progress: Progress = quiet
) -> list[OwnerTotals]:
    """Return the totals of all owners or of one, ever or in a calendar year of the periods' time zone."""
    client = LedgerClient(cluster)
    owners = client.owner.list_all()
    currencies = client.money.currencies()
    names = {listed.id: listed.name for listed in owners}
    if owner:
        owner = owner_id(owners, owner)

    if year is None:
        spans = list(_of_all_time(cluster, owner or None))
    else:
        spans = [span for span in _of_year(cluster, year, progress) if owner in (None, span.change.owner)]
    spans.sort(key=lambda span: (span.change.owner, span.change.currency))

    totals = []
    for opening, change in spans:
        if not (opening or change.credited or change.owed or change.pending or change.paid):
            continue
        decimals = currencies.get(change.currency, 0)
        totals.append(
            OwnerTotals(
                owner=change.owner,
                name=names.get(change.owner, change.owner),
                currency=change.currency,
                credited=as_decimal(change.credited, decimals),
                owed=as_decimal(change.owed, decimals),
                pending=as_decimal(change.pending, decimals),
                paid=as_decimal(change.paid, decimals),
                opening=as_decimal(opening, decimals),
                closing=as_decimal(opening + change.owed + change.pending, decimals),
            )
        )
    return totals


def amount_columns(year: int | None) -> tuple[str, ...]:
    """Return the fields of Totals that a report of all time, or of a year, shows."""
    return ("opening", "credited", "paid", "closing") if year else ("credited", "owed", "pending", "paid")


def zone_of_books(cluster: Asker) -> tzinfo:
    """Return the time zone in which the books' days and years begin: that of the periods."""
    periods = LedgerClient(cluster).period.all_periods()
    return zone_named(periods[0].zone if periods else "UTC")


def year_start(year: int, zone: tzinfo) -> int:
    """Return the first millisecond of a calendar year."""
    return 1000 * int(datetime(year, 1, 1, tzinfo=zone).timestamp())


def noon_of(day: date, zone: tzinfo) -> int:
    """Return the moment at which a payment or a booking of this day counts."""
    return 1000 * int(datetime.combine(day, time(hour=12), zone).timestamp())


def day_of(at_ms: int, zone: tzinfo) -> date:
    """Return the day on which a moment of the books counts."""
    return datetime.fromtimestamp(at_ms // 1000, zone).date()


def noon_of_sending(cluster: Asker, payout: str, day: date) -> int:
    """Return the moment for a payout's money that was sent on this day. Refuse a day that is too early."""
    zone = zone_of_books(cluster)
    if booked := LedgerClient(cluster).money.payout(payout):
        earliest = day_of(_earliest_sending(cluster, booked), zone)
        if day < earliest:
            named = worded(earliest.isoformat(), page=f"{earliest:%-d %b %Y}")
            raise ClusterError(
                f"the date is before the payout was made: give the day on which the money was sent, {named} "
                "or later"
            )
    return noon_of(day, zone)


def _earliest_sending(cluster: Asker, booked: BookedPayout) -> int:
    """Return when a payout was made, or else an undone payout of the same period.

    The time of an imported payout is unknown. So is the time of a payout that a restore may have lost."""
    opened = booked.opened
    credited_at = opened.date + 1
    restored_at = 0
    with suppress(NoPermissionError):
        restored_at = int(parse_info(cluster.ask("RAFT", "INFO")).get("restored_at_ms", 0))
    if booked.is_imported or credited_at <= restored_at <= opened.at:
        return credited_at

    moments = [opened.at]
    payouts = LedgerClient(cluster).reward.all_payouts()
    if period := next((payout.period for payout in payouts if payout.name == opened.payout), ""):
        moments += [payout.begun_at or 0 for payout in payouts if payout.period == period]
    return max(credited_at, min(moments))


def _of_all_time(cluster: Asker, owner: str | None) -> Iterator[_BalanceSpan]:
    for listed in LedgerClient(cluster).money.all_balances(owner=owner):
        balance = Balance(
            owner=listed.owner,
            currency=listed.currency,
            credited=journal.exact(listed.credited),
            owed=journal.exact(listed.owed),
            pending=journal.exact(listed.pending),
            paid=journal.exact(listed.paid),
        )
        yield _BalanceSpan(opening=0, change=balance)


def _of_year(cluster: Asker, year: int, progress: Progress) -> Iterator[_BalanceSpan]:
    """Yield each balance at the beginning of the year, and its changes in the year."""
    zone = zone_of_books(cluster)
    begin = year_start(year, zone)
    end = year_start(year + 1, zone)

    balances: dict[tuple[str, str], tuple[Balance, Balance]] = {}
    for transaction in LedgerClient(cluster).money.all_transactions(progress=progress):
        if transaction.date >= end:
            continue
        currency = transaction.currency
        for entry in transaction.entries:
            key = (entry.owner, currency)
            if key not in balances:
                balances[key] = (Balance(entry.owner, currency), Balance(entry.owner, currency))
            before, during = balances[key]
            if transaction.date < begin:
                before.apply(entry)
            else:
                during.apply(entry)

    for before, during in balances.values():
        yield _BalanceSpan(opening=before.owed + before.pending, change=during)


def read_entries(
    cluster: Asker, owner: str | None = None, progress: Progress = quiet
) -> list[tuple[ListedTransaction, JournalEntry]]:
    """Return the entries that move money, oldest first, of all owners or of one."""
    client = LedgerClient(cluster)
    if owner:
        owner = owner_id(client.owner.list_all(), owner)

    entries = []
    for transaction in client.money.all_transactions(progress=progress):
        for entry in transaction.entries:
            moves_money = entry.debit != entry.credit
            if moves_money and owner in (None, entry.owner):
                entries.append((transaction, entry))
    return entries


def list_payments(
    cluster: Asker, payout: str | None = None, owner: str | None = None, *, only_open: bool = False
) -> list[ListedPayment]:
    """Return the payments, oldest first."""
    client = LedgerClient(cluster)
    if owner:
        owner = owner_id(client.owner.list_all(), owner)
    return client.money.all_payments(payout=payout or None, owner=owner or None, only_open=only_open)


class Posted(msgspec.Struct, frozen=True):
    """An entry that was made by hand. owed: what its owner is owed now."""

    owner: str
    amount: str
    currency: str
    owed: str


def adjust(
    cluster: Asker,
    settings: PayoutSettings,
    owner: str,
    typed: str,
    currency: str | None,
    reason: str,
    key: str,
) -> Posted:
    """Credit a bonus, or a deduction below zero, once for each key. Also raises ConfigError."""
    client = LedgerClient(cluster)
    owner = owner_id(client.owner.list_all(), owner)
    currency, amount = _amount(cluster, settings, owner, typed, currency)

    owed = client.money.adjust(owner, amount, currency, reason, key)
    return Posted(owner, amount, currency, owed)


def new_adjustment_key(
    cluster: Asker, settings: PayoutSettings, owner: str, typed: str, currency: str | None, reason: str
) -> str:
    """Return a key that is the same for a repeated adjustment. Also raises ConfigError.

    A repetition is refused and not ignored, because it may be meant as another month's bonus."""
    client = LedgerClient(cluster)
    owner = owner_id(client.owner.list_all(), owner)
    currency, amount = _amount(cluster, settings, owner, typed, currency)
    content = ascii((owner, journal.exact(amount), currency, reason.split()))
    key = f"adjust-{hashlib.sha256(content.encode()).hexdigest()[:10]}"

    for transaction, _ in client.money.all_entries(owner):
        if transaction.key == key:
            raise ClusterError(
                f"this was already entered as {key} at {moment_label(transaction.at)}, so nothing has "
                "changed. To enter it a second time, give another --reason, or an --id"
            )
    return key


def move(
    cluster: Asker,
    settings: PayoutSettings,
    source: str,
    target: str,
    typed: str | None,
    currency: str | None,
    reason: str,
    key: str,
) -> Posted:
    """Move an amount, by default all that is owed, to another owner, once for each key. Also raises
    ConfigError."""
    client = LedgerClient(cluster)
    owners = client.owner.list_all()
    source = owner_id(owners, source)
    target = owner_id(owners, target)
    currency, amount = _amount(cluster, settings, source, "0" if typed is None else typed, currency)

    moved = client.money.move(source, target, None if typed is None else amount, currency, reason, key)
    return Posted(target, moved, currency, _owed(cluster, target, currency))


def _amount(
    cluster: Asker, settings: PayoutSettings, owner: str, typed: str, currency: str | None
) -> tuple[str, str]:
    """Return the currency, and the amount with its sign. A balance may have more decimals than the plan."""
    currency, decimals = choose_currency(cluster, settings, currency)
    decimals = max(decimals, journal.decimals_of(_owed(cluster, owner, currency)))

    unsigned = typed.strip().removeprefix("-").removeprefix("−")
    amount = typed_amount(unsigned, currency, decimals, "AMOUNT")
    if unsigned != typed.strip():
        amount = f"-{amount}"
    return currency, amount


def _owed(cluster: Asker, owner: str, currency: str) -> str:
    for balance in LedgerClient(cluster).money.all_balances(owner=owner):
        if balance.currency == currency:
            return balance.owed
    return "0"


def settle(
    cluster: Asker, payment_id: str, *, is_paid: bool, reason: str | None, paid_on: date | None = None
) -> tuple[ListedPayment, str]:
    """Mark a payment as paid or as returned. Return it, and what its owner is owed now.

    paid_on: the day on which the money was sent; by default today."""
    money = LedgerClient(cluster).money
    payment_id = payment_id.strip()
    if is_paid and paid_on:
        known = money.find([payment_id])  # the ledger refuses an unknown id
        money.sent(payment_id, noon_of_sending(cluster, known[0].payout, paid_on) if known else 0, reason)
    elif is_paid:
        money.confirm(payment_id, reason)
    else:
        money.return_(payment_id, reason or "")

    payment = money.find([payment_id])[0]
    return payment, _owed(cluster, payment.owner, payment.currency)


def can_reopen(payment: ListedPayment) -> bool:
    """Whether MONEY REOPEN would put back a payment from MONEY FIND."""
    return payment.state == PaymentState.PAID and TransferCount(payment.history or ()).is_only_marked


def reopen(
    cluster: Asker, payment_id: str, reason: str, *, whole_file: bool = False, progress: Progress = quiet
) -> list[ListedPayment]:
    """Put back a payment that was marked as paid by mistake, and return the payments that were put back.

    whole_file: also the other payments of its file that are paid only because the payout was marked as paid.
    The payments that are in no file count as one file."""
    money = LedgerClient(cluster).money
    payment_id = payment_id.strip()
    others = _marked_in_same_file(cluster, payment_id) if whole_file else []

    money.reopen(payment_id, reason)
    advance = begin_step(progress, "reopening", len(others))
    for payment in others:
        money.reopen(payment.id, reason)
        advance(1)
    return money.find([payment_id, *(payment.id for payment in others)])


def _marked_in_same_file(cluster: Asker, payment_id: str) -> list[ListedPayment]:
    money = LedgerClient(cluster).money
    named = next(iter(money.find([payment_id])), None)
    books = money.payout(named.payout) if named else None
    if named is None or books is None:  # MONEY REOPEN refuses it
        return []

    marked = []
    for payments in by_file(cluster, books, money.all_payments(payout=named.payout)).values():
        if any(payment.owner == named.owner for payment in payments):
            marked = [payment.id for payment in payments if payment.action == JournalAction.SETTLE]
    return [payment for payment in money.find(marked) if payment.owner != named.owner and can_reopen(payment)]
