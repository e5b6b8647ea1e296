"""What is still open for an owner who leaves, and OWNER ERASE, which requires that nothing is."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import msgspec

from super_node.commands import READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment import audit, erasure
from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.requests import DISPUTE, OPEN
from super_node.ledger.money import booking
from super_node.ledger.money.journal import OPEN_STATES, as_decimal
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.state import Context, Ledger
from super_node.machine.logins import Directory, revoke
from super_node.runtime.rules import Rules

KEPT = (
    "the ids of the owner and of their services, which may derive from their names",
    "each payout's record and payment, with the name, account, holder and postal address of that time",
    "the staff's announcements, and their reasons for bonuses, returns, excuses and corrections",
    "the services' groups, uptime and points, and who changed what and when",
    "the names and URLs of services that now belong to another owner",
    "single checks in MongoDB, with report data and reasons for maintenance, until they expire",
    "earlier backups, sheets, downloaded files, mails and the log of notifications: delete these yourself",
)

_owner = partial(command, words=3, group="fleet", admin=True, nested=False, rules=Rules.ERASURE)


class Unsettled(msgspec.Struct, frozen=True):
    """The reply to OWNER UNSETTLED. checking: retired services whose last turn is open. periods: those that
    have yet to pay the owner. owed: by currency. payouts: those with an open payment to the owner."""

    services: list[str]
    checking: list[str]
    disputes: list[str]
    periods: list[str]
    owed: dict[str, str]
    payouts: list[str]
    is_erased: bool

    @property
    def obstacle(self) -> str:
        """The first reason against an erasure, with its fix; "" if there is none."""
        if self.services:
            return f"the service {self.services[0]} is enrolled: retire or transfer it"
        if self.disputes:
            return f"the dispute {self.disputes[0]} is open: decide it"
        if self.periods:
            return f"period {self.periods[0]} has no payout: pay it once it has closed"
        for currency, amount in self.owed.items():
            return f"the balance is {amount} {currency}: pay what is owed, or adjust it to zero"
        if self.payouts:
            return f"a payment of payout '{self.payouts[0]}' is pending: send and confirm it"
        if self.checking:
            return f"the last check of {self.checking[0]} is running: wait for the end of the interval"
        return ""


def _unsettled(ledger: Ledger, context: Context, owner: str) -> Unsettled:
    booking.require_current(ledger)
    if owner not in ledger.owners:
        raise RefusedError(f"ERR there is no owner {owner}: OWNER LIST has the ids")
    books, interval = ledger.books, ledger.intervals.open
    services = erasure.services_of(ledger, owner)
    enrolled = {name for name in services if not ledger.timesheet_of(ledger.known(name)).retired}
    payments = (each.payments[owner] for each in books.payouts.values() if owner in each.payments)
    return Unsettled(
        services=sorted(enrolled),
        checking=[name for name in services if interval and name in interval.turns and name not in enrolled],
        disputes=[
            each.id for each in ledger.requests.of(owner) if (each.kind, each.state) == (DISPUTE, OPEN)
        ],
        periods=[*_unpaid_periods(ledger, context, owner)],
        owed={
            currency: as_decimal(units, decimals)
            for currency, decimals in books.decimals.items()
            if (units := books.owed(owner, currency))
        },
        payouts=[each.payout for each in payments if each.state in OPEN_STATES],
        is_erased=ledger.owners[owner].is_erased,
    )


def _ever_owned(ledger: Ledger, owner: str) -> Iterator[str]:
    for name, terms in ledger.terms.latest.items():
        if terms.owner == owner or owner in [each.owner for each in terms.former_owners]:
            yield name
    for name, records in ledger.corrections.by_follower.items():
        if any(each.values and each.values.owner == owner for each in records):
            yield name


def _unpaid_periods(ledger: Ledger, context: Context, owner: str) -> Iterator[str]:
    """A period from before the first plan and the first payout does not count: nobody will pay it."""
    followers = [ledger.known(name) for name in dict.fromkeys(_ever_owned(ledger, owner))]
    payouts = payouts_by_period(ledger)
    pays_money = False
    for period in ledger.periods.begun(context.at_ms):
        payout = payouts.get(period.name)
        change = ledger.plans.at(period.begins_at)
        pays_money |= bool(payout or (change and change.plan))
        is_paid = payout and payout.complete_at and payout.undone is None
        if pays_money and not is_paid and not period.expired_at:
            reader = PeriodReader(ledger, period)
            shares = (share for each in followers for share in reader.shares(each, reader.measured(each)))
            if any(each.owner == owner for each in shares):
                yield period.name


@_owner(
    "OWNER UNSETTLED owner",
    READ,
    on=Ledger,
    slow=True,
    help="Returns what must be settled before an owner's erasure as JSON",
)
def show_unsettled(ledger: Ledger, context: Context, words: Words) -> Reply:
    return msgspec.json.encode(_unsettled(ledger, context, arguments.owner_id(words[2])))


@_owner(
    "OWNER ERASE owner",
    WRITE,
    on=Directory,
    bulk=True,
    help="Erases the personal data of an owner who has left, and lists the data that is retained",
)
def erase(directory: Directory, context: Context, words: Words) -> Reply:
    ledger = directory.ledger
    owner = arguments.owner_id(words[2])
    if obstacle := _unsettled(ledger, context, owner).obstacle:
        raise RefusedError(f"ERR the owner cannot be erased yet, because {obstacle}")
    booking.require_no_unfinished_payout(ledger)
    revoke(directory, context, OWNER_PREFIX + owner)
    erasure.erase(ledger, context, owner)
    ledger.audit(context, audit.ERASE, None, None, owner=owner)
    return [f"kept: {each}" for each in KEPT]
