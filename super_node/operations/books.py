"""Reports on the books, and makes entries by hand. All operations raise ClusterError."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from datetime import datetime, tzinfo

import msgspec

from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money import journal
from super_node.ledger.money.book_replies import ListedPayment, ListedTransaction
from super_node.ledger.money.books import Balance
from super_node.ledger.money.journal import Entry, as_decimal
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger.money.transfer_count import TransferCount
from super_node.operations.payouts import old_books
from super_node.operations.payouts.lookups import list_periods, read_owners
from super_node.pay.plan import currency_of, typed_amount
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, begin_step, quiet
from super_node.runtime.wording import worded
from super_node.runtime.zones import zone_named
from super_node.settings import PayoutSettings


class Totals(msgspec.Struct, frozen=True):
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
    if typed.startswith(UNOWNED) or any(each.id == typed for each in owners):
        return typed
    named = [each.id for each in owners if typed.casefold() in (each.name.casefold(), each.id.casefold())]
    if len(named) != 1:
        fix = (
            f"give one of the ids {', '.join(named)}"
            if named
            else worded("`money balances` and `fleet list` have the ids", page="check the spelling")
        )
        raise ClusterError(
            f"{'several owners have' if named else 'no owner has'} the id or name {typed!r}: {fix}"
        )
    return named[0]


def choose_currency(cluster: Asker, settings: PayoutSettings, typed: str | None) -> tuple[str, int]:
    """Return a currency in use and its decimals; by default that of the running period's plan, or else of the
    latest payout. Also raises ConfigError."""
    known = old_books.read_currencies(cluster)
    if not known and settings.currency:
        known = dict([currency_of(settings.currency, settings.decimals)])
    default, running = next(reversed(known), None), list_periods(cluster)[:1]
    if (
        running
        and (planned := old_books.read_period_plan(cluster, running[0].name))
        and (plan := planned.plan)
    ):
        default = plan.currency
        known.setdefault(plan.currency, plan.decimals)
    wanted = (
        default
        if typed is None
        else next((it for it in (typed, *known) if it in known and it.upper() == typed.upper()), None)
    )
    if wanted is None:
        fix = f"the books have {', '.join(known)}" if known else "set a plan first"
        raise ClusterError(
            f"no plan or payout has {f'the currency {typed!r}' if typed else 'a currency'}: {fix}"
        )
    return wanted, known[wanted]


def read_totals(
    cluster: Asker, owner: str | None = None, year: int | None = None, progress: Progress = quiet
) -> list[Totals]:
    """Return the totals of all owners or of one, ever or in a calendar year of the periods' time zone."""
    owners, decimals = read_owners(cluster), old_books.read_currencies(cluster)
    names, only = {each.id: each.name for each in owners}, owner and owner_id(owners, owner)
    if year is None:
        read = old_books.read_balances(cluster, *(("OWNER", only) if only else ()))
        amounts = ((it, map(journal.exact, (it.credited, it.owed, it.pending, it.paid))) for it in read)
        found = [(0, Balance(it.owner, it.currency, *units)) for it, units in amounts]
    else:
        found = [each for each in _of_year(cluster, year, progress) if only in (None, each[1].owner)]
    totals = []
    for opening, it in sorted(found, key=lambda each: (each[1].owner, each[1].currency)):
        units = it.credited, it.owed, it.pending, it.paid, opening, opening + it.owed + it.pending
        if any(units):
            shown = (as_decimal(each, decimals.get(it.currency, 0)) for each in units)
            totals.append(Totals(it.owner, names.get(it.owner, it.owner), it.currency, *shown))
    return totals


def amount_columns(year: int | None) -> tuple[str, ...]:
    """Return the fields of Totals that a report of all time, or of a year, shows."""
    return ("opening", "credited", "paid", "closing") if year else ("credited", "owed", "pending", "paid")


def zone_of_books(cluster: Asker) -> tzinfo:
    """Return the time zone in which the books' days and years begin: that of the periods."""
    return zone_named(next((each.zone for each in list_periods(cluster)), "UTC"))


def _of_year(cluster: Asker, year: int, progress: Progress) -> Iterator[tuple[int, Balance]]:
    """Yield each balance at the beginning of the year, and its changes in the year."""
    zone = zone_of_books(cluster)
    begin, end = (1000 * int(datetime(each, 1, 1, tzinfo=zone).timestamp()) for each in (year, year + 1))
    balances: dict[tuple[str, str], tuple[Balance, Balance]] = {}
    for transaction in old_books.read_journal(cluster, progress=progress):
        for entry in transaction.entries if transaction.date < end else ():
            key = entry.owner, transaction.currency
            if key not in balances:
                balances[key] = Balance(*key), Balance(*key)
            balances[key][transaction.date >= begin].apply(entry)
    return ((before.owed + before.pending, during) for before, during in balances.values())


def read_entries(
    cluster: Asker, owner: str | None = None, progress: Progress = quiet
) -> list[tuple[ListedTransaction, Entry]]:
    """Return the entries that move money, oldest first, of all owners or of one."""
    only = owner and owner_id(read_owners(cluster), owner)
    return [
        (transaction, entry)
        for transaction in old_books.read_journal(cluster, progress=progress)
        for entry in transaction.entries
        if entry.debit != entry.credit and only in (None, entry.owner)
    ]


def list_payments(
    cluster: Asker, payout: str | None = None, owner: str | None = None, *, only_open: bool = False
) -> list[ListedPayment]:
    """Return the payments, oldest first."""
    options = ["PAYOUT", payout] if payout else []
    options += ["OWNER", owner_id(read_owners(cluster), owner)] if owner else []
    return old_books.read_payments(cluster, *options, *["OPEN"] * only_open)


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
    owner = owner_id(read_owners(cluster), owner)
    currency, amount = _amount(cluster, settings, owner, typed, currency)
    return Posted(
        owner, amount, currency, cluster.ask("MONEY", "ADJUST", owner, amount, currency, reason, key)
    )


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
    owners = read_owners(cluster)
    source, target = owner_id(owners, source), owner_id(owners, target)
    currency, amount = _amount(cluster, settings, source, typed or "0", currency)
    amount = cluster.ask("MONEY", "MOVE", source, target, amount if typed else "ALL", currency, reason, key)
    return Posted(target, amount, currency, _owed(cluster, target, currency))


def _amount(
    cluster: Asker, settings: PayoutSettings, owner: str, typed: str, currency: str | None
) -> tuple[str, str]:
    """Return the currency, and the amount with its sign. A balance may have more decimals than the plan."""
    currency, decimals = choose_currency(cluster, settings, currency)
    decimals = max(decimals, journal.decimals_of(_owed(cluster, owner, currency)))
    unsigned = typed.strip().removeprefix("-").removeprefix("−")
    return currency, "-" * (unsigned != typed.strip()) + typed_amount(unsigned, currency, decimals, "AMOUNT")


def _owed(cluster: Asker, owner: str, currency: str) -> str:
    return next(
        (it.owed for it in old_books.read_balances(cluster, "OWNER", owner) if it.currency == currency), "0"
    )


def settle(cluster: Asker, payment: str, *, is_paid: bool, reason: str | None) -> tuple[ListedPayment, str]:
    """Mark a payment as paid or as returned. Return it, and what its owner is owed now."""
    cluster.ask(
        "MONEY", "CONFIRM" if is_paid else "RETURN", payment.strip(), *([] if reason is None else [reason])
    )
    found = old_books.find_payments(cluster, [payment.strip()])[0]
    return found, _owed(cluster, found.owner, found.currency)


def can_reopen(payment: ListedPayment) -> bool:
    """Whether MONEY REOPEN would put back a payment from `find_payments`."""
    return payment.state == PaymentState.PAID and TransferCount(payment.history or ()).is_only_marked


def reopen(
    cluster: Asker, payment: str, reason: str, *, whole_payout: bool = False, progress: Progress = quiet
) -> list[ListedPayment]:
    """Put back a payment that was marked as paid by mistake, and return the payments that were put back.

    whole_payout: also all payments that are paid only because its payout was marked as paid."""
    ids = [payment.strip()]
    cluster.ask("MONEY", "REOPEN", ids[0], reason)
    if whole_payout:
        payments = list_payments(cluster, old_books.find_payments(cluster, ids)[0].payout)
        marked = old_books.find_payments(
            cluster, [each.id for each in payments if each.action == JournalAction.SETTLE]
        )
        advance = begin_step(progress, "reopening", len(marked))
        for each in filter(can_reopen, marked):
            cluster.ask("MONEY", "REOPEN", each.id, reason)
            ids.append(each.id)
            advance(1)
    return old_books.find_payments(cluster, ids)
