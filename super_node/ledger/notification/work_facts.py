"""NOTICE WORK: the facts from which operations/work.py decides what waits for the staff."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import filterfalse, islice
from operator import attrgetter

import msgspec

from super_node.commands import READ, Reply, Words, command
from super_node.ledger.enrollment.followers import LEFT, OUTSIDE
from super_node.ledger.enrollment.logins import OWNER_PREFIX, PROPOSAL_MS
from super_node.ledger.money import approval, journal
from super_node.ledger.money.books import PayoutBook
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MOST_PERIODS, MOST_PAYOUTS = 12, 100  # the latest
MOST_OWNERS = 5  # in each list; the others follow once these are settled
_MOST_HASHED = 20_000  # payments, after which an older payout's approval is assumed to be current


class Item(msgspec.Struct, frozen=True):
    """A pending period, payout or proposal. since: when it became pending. by: a proposal's author."""

    name: str
    since: int
    by: str = ""


class Payout(msgspec.Struct, frozen=True):
    """A payout in force. since: its latest step. approvals: how many it and its tokens have had.
    excluded: the user who cannot give the approval that it lacks."""

    name: str
    since: int
    states: dict[str, int]
    approvals: int
    lacks_approval: bool
    excluded: str


class Payee(msgspec.Struct, frozen=True):
    """An owner who is owed money. since: when a payment was returned."""

    id: str
    name: str
    currency: str
    since: int = 0
    has_new_account: bool = False


class Totals(msgspec.Struct, frozen=True):
    """The sums of all balances in one currency. An owner's debt does not reduce `owed`."""

    currency: str
    owed: str
    pending: str
    paid: str
    debts: str = ""  # empty if no balance is negative


class Colleague(msgspec.Struct, frozen=True):
    """A staff login. has_paid: the user has made or approved one of the latest payouts."""

    user: str
    role: str
    email: str
    has_paid: bool


class WorkFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The reply. Periods and payouts are oldest first. size: the rows that the command has examined."""

    at: int
    size: int
    staff: list[Colleague]
    running: str
    unpaid: list[Item]
    unplanned: list[Item]
    interrupted: list[Item]
    payouts: list[Payout]
    returned: list[Payee]
    without_account: list[Payee]
    totals: list[Totals]
    proposals: list[Item]
    requests: int
    requested_at: int
    uninvited: list[str]
    leaving: list[Payee] = []


@command(
    "NOTICE WORK",
    READ,
    on=Ledger,
    words=2,
    group="followers",
    admin=True,
    slow=True,
    nested=False,
    rules=Rules.PENDING_WORK,
    granted_with="notice|list",
    help="Returns the periods, payouts, owners and requests that wait for the staff as JSON",
)
def show_work(ledger: Ledger, context: Context, _words: Words) -> Reply:
    if ledger.books.queue or context.rules < Rules.PENDING_WORK or ledger.lineage.successor is not None:
        return b"null"
    in_force = (each for each in reversed(ledger.books.payouts.values()) if not each.undone)
    books = [*islice(in_force, MOST_PAYOUTS)]
    payers = {each.user for book in books for each in (book.opened, *book.approvals)}
    running = ledger.periods.running(context.at_ms)
    logins = ledger.logins
    facts = WorkFacts(
        at=context.at_ms,
        size=len(ledger.owners) + len(ledger.books.in_order),
        staff=[Colleague(user, it.role, it.email, user in payers) for user, it in logins.staff().items()],
        running=running.name if running and _has_plan(ledger, running.begins_at) else "",
        unpaid=[*islice(_unpaid(ledger), MOST_PERIODS)][::-1],
        unplanned=_unplanned(ledger, context),
        interrupted=[*_interrupted(ledger)],
        payouts=[*_payouts(ledger, context, books)][::-1],
        returned=[*islice(_returned(ledger, books), MOST_OWNERS)],
        without_account=[*islice(_without_account(ledger), MOST_OWNERS)],
        leaving=[*islice(_leaving(ledger), MOST_OWNERS)],
        totals=[*_totals(ledger)],
        proposals=[
            Item(it.user, it.until - PROPOSAL_MS, it.by) for it in logins.open_proposals(context.at_ms)
        ],
        requests=len(ledger.requests.open),
        requested_at=max((each.at for each in ledger.requests.open.values()), default=0),
        uninvited=_uninvited(ledger),
    )
    return msgspec.json.encode(facts)


def _has_plan(ledger: Ledger, at_ms: int) -> bool:
    change = ledger.plans.at(at_ms)
    return change is not None and bool(change.plan)


def _unpaid(ledger: Ledger) -> Iterator[Item]:
    """Yield the closed periods that have services and a plan but no payout, newest first."""
    paid = payouts_by_period(ledger)
    first = next((each for each in ledger.followers.in_order if each.kind == OUTSIDE), None)
    if first is None:
        return
    since = ledger.corrections.enrolled_since(first.id, ledger.timesheet_of(first))
    for period in reversed(ledger.periods.in_order):
        if period.until <= since or period.expired_at:
            return
        if period.closed_at and period.name not in paid and _has_plan(ledger, period.begins_at):
            yield Item(period.name, period.closed_at)


def _unplanned(ledger: Ledger, context: Context) -> list[Item]:
    """Return the latest closed period, if owners have accounts but nothing says how to pay them."""
    periods = ledger.periods
    if not periods.closed or ledger.payouts or _has_plan(ledger, context.at_ms):
        return []
    if not any(each.account for each in ledger.owners.values()):
        return []
    return [Item(periods.in_order[periods.closed - 1].name, periods.ends[0])]


def _interrupted(ledger: Ledger) -> Iterator[Item]:
    for each in ledger.payout_records.values():
        is_in_force = each.complete_at is not None and each.undone is None
        if each.of_period and each.undone_at is None and not is_in_force:
            yield Item(each.name, each.begun_at or 0)


def _payouts(ledger: Ledger, context: Context, books: list[PayoutBook]) -> Iterator[Payout]:
    """An approval lapses only when an owner changes. Only then must its payments be hashed."""
    changed = max(map(attrgetter("applied_index"), ledger.owners.values()), default=0)
    hashed = 0
    for book in books:
        lacks_approval = False
        is_approved = book.approved and (changed < book.approved.applied_index or hashed >= _MOST_HASHED)
        if book.states[journal.DUE] and not is_approved:
            lacks_approval = approval.lacks_approval(ledger, context, book)
            hashed += len(book.payments) if book.approvals else 0
        steps = (book.opened, *book.approvals, *book.reopened, *(export for export, _ in book.exports))
        yield Payout(
            name=book.opened.payout,
            since=max(each.at for each in steps),
            states={state: book.states[state] for state in journal.OPEN_STATES},
            approvals=len(book.approvals) + len(book.tokens),
            lacks_approval=lacks_approval,
            excluded=_excluded(ledger, context, book) if lacks_approval else "",
        )


def _excluded(ledger: Ledger, context: Context, book: PayoutBook) -> str:
    """Return the user who cannot complete the approval, such as the user who has reopened a payment."""
    if book.reopened and book.approvals and book.approvals[-1].serial < book.reopened[-1].serial:
        return book.reopened[-1].user
    return approval.excluded_user(ledger, context, book)


def _returned(ledger: Ledger, books: list[PayoutBook]) -> Iterator[Payee]:
    """Yield the owners of the returned payments that are still owed. A period's payout pays all balances, so
    only the returns after the latest such payout count."""
    of_periods = {each.name for each in payouts_by_period(ledger).values()}
    swept = next((each.opened.serial for each in books if each.opened.payout in of_periods), 0)
    for payment in reversed(ledger.books.returned.values()):
        owner = ledger.owners.get(payment.owner)
        change = payment.changed
        if payment.state != journal.RETURNED or change.serial < swept or not (owner and owner.account):
            continue
        if ledger.books.owed(owner.id, change.currency) >= journal.exact(payment.amount):
            is_new = owner.account != payment.account
            yield Payee(owner.id, owner.name or owner.id, change.currency, change.at, is_new)


def _without_account(ledger: Ledger) -> Iterator[Payee]:
    for owner in filterfalse(attrgetter("account"), reversed(ledger.owners.values())):
        for currency in ledger.books.balances:
            if ledger.books.owed(owner.id, currency) > 0:
                yield Payee(owner.id, owner.name or owner.id, currency)
                break


def _leaving(ledger: Ledger) -> Iterator[Payee]:
    """Yield the owners who are owed money and no longer have a service. They may never reach the minimum."""
    owed = {each.owner: each.currency for each in ledger.books.in_order if each.owed > 0}
    former = set[str]()
    for name, terms in ledger.terms.latest.items() if owed else ():
        if terms.former_owners:
            former.update(each.owner for each in terms.former_owners)
        if terms.owner in owed:
            follower = ledger.known(name)
            if follower.state == LEFT and ledger.timesheet_of(follower).retired:
                former.add(terms.owner)
            else:
                del owed[terms.owner]
    for owner in (ledger.owners[each] for each in owed if each in former):
        if owner.account:
            yield Payee(owner.id, owner.name or owner.id, owed[owner.id])


def _totals(ledger: Ledger) -> Iterator[Totals]:
    for currency, balances in ledger.books.balances.items():
        owed = sum(each.owed for each in balances.values() if each.owed > 0)
        pending = sum(map(attrgetter("pending"), balances.values()))
        paid = sum(map(attrgetter("paid"), balances.values()))
        debts = -sum(each.owed for each in balances.values() if each.owed < 0)
        if owed or pending or paid or debts:
            decimals = ledger.books.decimals[currency]
            sums = (owed, pending, paid, debts) if debts else (owed, pending, paid)
            yield Totals(currency, *(journal.as_decimal(each, decimals) for each in sums))


def _uninvited(ledger: Ledger) -> list[str]:
    """Return the names of the owners who were added after the newest owner with a login, newest first."""
    names: list[str] = []
    for owner in reversed(ledger.owners.values()) if ledger.logins.has_owners() else ():
        if OWNER_PREFIX + owner.id in ledger.logins.by_user or len(names) == MOST_OWNERS:
            break
        if owner.email:
            names.append(owner.name or owner.id)
    return names
