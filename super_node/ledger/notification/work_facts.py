"""NOTICE WORK: the facts from which operations/work.py decides what waits for the staff."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import filterfalse, islice
from operator import attrgetter

from msgspec import UNSET
from msgspec.structs import replace

from super_node.commands import READ
from super_node.ledger.enrollment.account_syntax import ETHEREUM, IBAN, MAIL
from super_node.ledger.enrollment.followers import LEFT, OUTSIDE
from super_node.ledger.enrollment.logins import OWNER_PREFIX, PROPOSAL_MS
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.handlers import handler
from super_node.ledger.money import approval, journal
from super_node.ledger.money.books import BookedPayment, PayoutBook
from super_node.ledger.money.pay_history import Fate, PayHistory, fate_of
from super_node.ledger.money.payment_states import OPEN_STATES, PaymentState
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.notification.work_replies import (
    MAX_LISTED_OWNERS,
    Colleague,
    CurrencyTotals,
    OpenPayments,
    OwedOwner,
    PayoutInForce,
    PendingMatter,
    WorkFacts,
)
from super_node.ledger.state import Context, Ledger

MAX_PERIODS = 12  # the latest
MAX_PAYOUTS = 100  # likewise
_MAX_HASHED = 20_000  # payments, after which an older payout's approval is assumed to be current
_MAX_ADDED = 20_000  # payments, after which an older payout has no sums
_MAX_EXAMINED = 1000  # accounts in a payout
_ACCOUNTS_BY_FORMAT = {"sepa": IBAN, "safe": ETHEREUM, "paypal": MAIL}


@handler(
    "NOTICE WORK",
    READ,
    as_json=True,
    group="followers",
    admin=True,
    slow=True,
    nested=False,
    granted_with="notice|list",
    help="Returns the periods, payouts, owners and requests that wait for the staff as JSON",
)
def show_work(ledger: Ledger, context: Context) -> WorkFacts | None:
    """There are no facts during booking, or in a superseded cluster."""
    if ledger.books.queue or ledger.lineage.successor is not None:
        return None

    in_force = (book for book in reversed(ledger.books.payouts.values()) if not book.undone)
    books = list(islice(in_force, MAX_PAYOUTS))
    running = ledger.periods.running(context.at_ms)
    proposals = [
        PendingMatter(name=proposal.user, since=proposal.until - PROPOSAL_MS, by=proposal.by)
        for proposal in ledger.logins.open_proposals(context.at_ms)
    ]

    return WorkFacts(
        at=context.at_ms,
        size=len(ledger.owners) + len(ledger.books.in_order),
        staff=_staff(ledger, books),
        running=running.name if running and _has_plan(ledger, running.begins_at) else "",
        unpaid=list(islice(_unpaid(ledger), MAX_PERIODS))[::-1],
        unplanned=_unplanned(ledger, context),
        interrupted=list(_interrupted(ledger)),
        payouts=list(_payouts(ledger, context, books))[::-1],
        returned=list(islice(_returned(ledger, books), MAX_LISTED_OWNERS)),
        without_account=list(islice(_without_account(ledger), MAX_LISTED_OWNERS)),
        leaving=list(islice(_leaving(ledger), MAX_LISTED_OWNERS)),
        totals=list(_totals(ledger)),
        proposals=proposals,
        requests=len(ledger.requests.open),
        requested_at=max((request.at for request in ledger.requests.open.values()), default=0),
        uninvited=_uninvited(ledger),
    )


def _staff(ledger: Ledger, books: list[PayoutBook]) -> list[Colleague]:
    payers = set()
    for book in books:
        payers.add(book.opened.user)
        payers.update(step.user for step in book.approvals)
    return [
        Colleague(user=user, role=login.role, email=login.email, has_paid=user in payers)
        for user, login in ledger.logins.staff().items()
    ]


def _has_plan(ledger: Ledger, at_ms: int) -> bool:
    change = ledger.plans.at(at_ms)
    return change is not None and bool(change.plan)


def _unpaid(ledger: Ledger) -> Iterator[PendingMatter]:
    """Yield the closed periods that have services and a plan but no payout, newest first."""
    paid = payouts_by_period(ledger)
    first = next((follower for follower in ledger.followers.in_order if follower.kind == OUTSIDE), None)
    if first is None:
        return
    since = ledger.corrections.enrolled_since(first.id, ledger.timesheet_of(first))
    for period in reversed(ledger.periods.in_order):
        if period.until <= since or period.expired_at:
            return
        if period.closed_at and period.name not in paid and _has_plan(ledger, period.begins_at):
            yield PendingMatter(period.name, period.closed_at)


def _unplanned(ledger: Ledger, context: Context) -> list[PendingMatter]:
    """Return the latest closed period, if owners have accounts but nothing says how to pay them."""
    periods = ledger.periods
    if not periods.closed or ledger.payouts or _has_plan(ledger, context.at_ms):
        return []
    if not any(owner.account for owner in ledger.owners.values()):
        return []
    return [PendingMatter(periods.in_order[periods.closed - 1].name, periods.ends[0])]


def _interrupted(ledger: Ledger) -> Iterator[PendingMatter]:
    for record in ledger.payout_records.values():
        is_in_force = record.complete_at is not None and record.undone is None
        if record.of_period and record.undone_at is None and not is_in_force:
            yield PendingMatter(record.name, record.begun_at or 0)


def _payouts(ledger: Ledger, context: Context, books: list[PayoutBook]) -> Iterator[PayoutInForce]:
    """An approval lapses only when an owner changes or a payment is reopened. Only then is it verified."""
    changed = max(map(attrgetter("applied_index"), ledger.owners.values()), default=0)
    hashed = 0
    added = 0
    for book in books:
        lacks_approval = False
        is_approved = book.approved and (changed < book.approved.applied_index or hashed >= _MAX_HASHED)
        was_reopened = book.approved and book.was_reopened_after(book.approved)
        if book.states[PaymentState.DUE] and (was_reopened or not is_approved):
            lacks_approval = approval.lacks_approval(ledger, context, book)
            if book.approvals:
                hashed += len(book.payments)

        remaining = None
        if book.has_open_payments and added < _MAX_ADDED:
            remaining = _open_payments(ledger, book)
            added += len(book.payments)

        steps = (book.opened, *book.approvals, *book.reopened, *(export for export, _ in book.exports))
        sole_author = approval.sole_author(ledger, book) if lacks_approval else ""
        yield PayoutInForce(
            name=book.opened.payout,
            since=max(step.at for step in steps),
            states={state: book.states[state] for state in OPEN_STATES},
            approvals=len(book.approvals) + len(book.tokens),
            lacks_approval=lacks_approval,
            excluded=_excluded(ledger, context, book) if lacks_approval else "",
            remaining=remaining,
            sole_author=sole_author or UNSET,
        )


def _open_payments(ledger: Ledger, book: PayoutBook) -> OpenPayments:
    by_state: dict[PaymentState, list[BookedPayment]] = defaultdict(list)
    for payment in book.in_order:
        by_state[payment.state].append(payment)
    due = by_state[PaymentState.DUE]
    sent = by_state[PaymentState.EXPORTED]

    formats = None
    if len(due) <= _MAX_EXAMINED:
        exported = {export.file.format for export, _ in book.exports if export.file}
        accounts = [approval.account_of(ledger, payment) for payment in due]
        formats = []
        for name, pattern in _ACCOUNTS_BY_FORMAT.items():
            if name not in exported and any(map(pattern.fullmatch, accounts)):
                formats.append(name)

    return OpenPayments(
        currency=book.opened.currency,
        unsent=journal.sum_of([payment.amount for payment in due], book.opened.decimals),
        sent=journal.sum_of([payment.amount for payment in sent], book.opened.decimals),
        names=[payment.name or payment.owner for payment in due[:MAX_LISTED_OWNERS]],
        formats=formats,
    )


def _owed_owner(ledger: Ledger, owner: Owner, currency: str) -> OwedOwner:
    owed = journal.as_decimal(ledger.books.owed(owner.id, currency), ledger.books.decimals[currency])
    return OwedOwner(owner.id, owner.name or owner.id, currency, owed=owed)


def _excluded(ledger: Ledger, context: Context, book: PayoutBook) -> str:
    """Return the user who cannot complete the approval, such as the user who has reopened a payment."""
    if book.reopened and book.approvals and book.approvals[-1].serial < book.reopened[-1].serial:
        return book.reopened[-1].user
    return approval.excluded_user(ledger, context, book)


def _returned(ledger: Ledger, books: list[PayoutBook]) -> Iterator[OwedOwner]:
    """Yield the owners of the returned payments that are still owed. A period's payout pays all balances, so
    only the returns after the latest such payout count."""
    of_periods = {record.name for record in payouts_by_period(ledger).values()}
    swept = next((book.opened.serial for book in books if book.opened.payout in of_periods), 0)
    for payment in reversed(ledger.books.returned.values()):
        owner = ledger.owners.get(payment.owner)
        change = payment.changed
        if payment.state != PaymentState.RETURNED or change.serial < swept or not (owner and owner.account):
            continue
        if ledger.books.owed(owner.id, change.currency) <= 0:  # this saves reading the history
            continue
        if fate_of(PayHistory(ledger.books.entries_of(owner.id)).after_return(payment.id)) == Fate.OWED:
            is_new = owner.account != payment.account
            yield replace(
                _owed_owner(ledger, owner, change.currency), since=change.at, has_new_account=is_new
            )


def _without_account(ledger: Ledger) -> Iterator[OwedOwner]:
    for owner in filterfalse(attrgetter("account"), reversed(ledger.owners.values())):
        for currency in ledger.books.balances:
            if ledger.books.owed(owner.id, currency) > 0:
                yield _owed_owner(ledger, owner, currency)
                break


def _leaving(ledger: Ledger) -> Iterator[OwedOwner]:
    """Yield the owners who are owed money and no longer have a service. They may never reach the minimum."""
    currencies = {balance.owner: balance.currency for balance in ledger.books.in_order if balance.owed > 0}
    if not currencies:
        return

    former_owners = set[str]()
    for follower_id, terms in ledger.terms.latest.items():
        if terms.former_owners:
            former_owners.update(former.owner for former in terms.former_owners)
        if terms.owner in currencies:
            follower = ledger.known(follower_id)
            if follower.state == LEFT and ledger.timesheet_of(follower).retired:
                former_owners.add(terms.owner)
            else:
                del currencies[terms.owner]

    for owner_id, currency in currencies.items():
        if owner_id not in former_owners:
            continue
        owner = ledger.owners[owner_id]
        if owner.account:
            yield _owed_owner(ledger, owner, currency)


def _totals(ledger: Ledger) -> Iterator[CurrencyTotals]:
    for currency, balances in ledger.books.balances.items():
        owed = sum(balance.owed for balance in balances.values() if balance.owed > 0)
        pending = sum(map(attrgetter("pending"), balances.values()))
        paid = sum(map(attrgetter("paid"), balances.values()))
        debts = -sum(balance.owed for balance in balances.values() if balance.owed < 0)
        if not (owed or pending or paid or debts):
            continue

        decimals = ledger.books.decimals[currency]
        yield CurrencyTotals(
            currency=currency,
            owed=journal.as_decimal(owed, decimals),
            pending=journal.as_decimal(pending, decimals),
            paid=journal.as_decimal(paid, decimals),
            debts=journal.as_decimal(debts, decimals) if debts else "",
        )


def _uninvited(ledger: Ledger) -> list[str]:
    """Return the names of the owners who were added after the newest owner with a login, newest first."""
    if not ledger.logins.has_owners():
        return []

    names: list[str] = []
    for owner in reversed(ledger.owners.values()):
        if OWNER_PREFIX + owner.id in ledger.logins.by_user or len(names) == MAX_LISTED_OWNERS:
            break
        if owner.email:
            names.append(owner.name or owner.id)
    return names
