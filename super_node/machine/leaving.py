"""The commands for an owner who leaves. An owner is a person who runs services and is paid for them.

OWNER UNSETTLED lists what is still open for the owner, such as enrolled services or unpaid periods. OWNER
ERASE erases the owner's personal data, and requires that nothing is open.

Both work on the ledger, the part of the replicated state with the services, their points and their pay. The
ledger also calls a service a *follower*. Services are paid per *period*, such as a month. An owner's *share*
is the part of a service's period that belongs to that owner. A *payout* has one payment for each owner.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from super_node.commands import READ, WRITE, RefusedError
from super_node.ledger.arguments import OwnerId
from super_node.ledger.enrollment import erasure
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.owner_replies import Unsettled
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.handlers import handler
from super_node.ledger.money import booking
from super_node.ledger.money.journal import as_decimal
from super_node.ledger.money.payment_states import OPEN_STATES
from super_node.ledger.money.shares import PeriodReader, payouts_by_period
from super_node.ledger.state import Context, Ledger
from super_node.machine.logins import Directory, revoke

# The data that remains after an erasure.
KEPT = (
    "the ids of the owner and of their services, which may derive from their names",
    "each payout's record and payment, with the name, account, holder and postal address of that time",
    "the staff's announcements, and their reasons for bonuses, returns, excuses and corrections",
    "the services' groups, uptime and points, and who changed what and when",
    "the names and URLs of services that now belong to another owner",
    "single checks in MongoDB, with report data and reasons for maintenance, until they expire",
    "earlier backups, sheets, downloaded files, mails and the log of notifications: delete these yourself",
)

# These commands are not allowed in MULTI (`nested`).
_owner = partial(handler, group="fleet", admin=True, nested=False)


def _unsettled(ledger: Ledger, context: Context, owner: str) -> Unsettled:
    """Return everything that is still open for the owner. Raise RefusedError if there is no such owner."""
    # A payout is entered into the accounts in several steps. This raises RefusedError until the last step.
    booking.require_current(ledger)
    if owner not in ledger.owners:
        raise RefusedError(f"ERR there is no owner {owner}: OWNER LIST has the ids")

    interval = ledger.intervals.open  # the current round of health checks, or None
    enrolled = []
    checking = []  # the services that have been retired, but are still to be checked in that round
    for name in erasure.services_of(ledger, owner):
        if not ledger.timesheet_of(ledger.known(name)).retired:
            enrolled.append(name)
        elif interval is not None and name in interval.turns:
            checking.append(name)

    open_requests = [request for request in ledger.requests.of(owner) if request.state == RequestState.OPEN]
    return Unsettled(
        services=sorted(enrolled),
        checking=checking,
        disputes=[request.id for request in open_requests if request.kind == RequestKind.DISPUTE],
        periods=list(_unpaid_periods(ledger, context, owner)),
        owed=_owed(ledger, owner),
        payouts=list(_pending_payouts(ledger, owner)),
        is_erased=ledger.owners[owner].is_erased,
    )


def _owed(ledger: Ledger, owner: str) -> dict[str, str]:
    """Return the owner's balances that are not zero, by currency."""
    owed = {}
    for currency, decimals in ledger.books.decimals.items():
        units = ledger.books.owed(owner, currency)
        if units:
            owed[currency] = as_decimal(units, decimals)
    return owed


def _pending_payouts(ledger: Ledger, owner: str) -> Iterator[str]:
    """Yield the payouts in which the owner's payment is still open."""
    for payout in ledger.books.payouts.values():
        if owner in payout.payments:
            payment = payout.payments[owner]
            if payment.state in OPEN_STATES:
                yield payment.payout


def _ever_owned(ledger: Ledger, owner: str) -> Iterator[str]:
    """Yield the services that the owner has or had. A name may repeat.

    This includes the services that a correction has assigned to the owner for some time in the past."""
    for name, terms in ledger.terms.latest.items():  # `terms` are a service's conditions, not Raft terms
        if terms.owner == owner or owner in [former.owner for former in terms.former_owners]:
            yield name
    for name, corrections in ledger.corrections.by_follower.items():
        if any(correction.values and correction.values.owner == owner for correction in corrections):
            yield name


def _unpaid_periods(ledger: Ledger, context: Context, owner: str) -> Iterator[str]:
    """Yield the pay periods in which the owner has a share, and which have no complete payout yet.

    Expired periods are skipped. So are the periods before the first one that has a pay plan or a payout,
    because nobody will pay them."""
    followers = [ledger.known(name) for name in dict.fromkeys(_ever_owned(ledger, owner))]
    payouts = payouts_by_period(ledger)

    pays_money = False  # this period or an earlier one has a pay plan or a payout
    for period in ledger.periods.begun(context.at_ms):
        payout = payouts.get(period.name)
        change = ledger.plans.at(period.begins_at)  # the change of the pay plan that applies to this period
        if payout or (change and change.plan):
            pays_money = True
        if not pays_money or period.expired_at:
            continue
        if payout and payout.complete_at and payout.undone is None:  # complete, and not undone since
            continue

        reader = PeriodReader(ledger, period)
        for follower in followers:
            shares = reader.shares(follower, reader.measured(follower))
            if any(share.owner == owner for share in shares):
                yield period.name
                break


@_owner(
    "OWNER UNSETTLED owner",
    READ,
    as_json=True,
    slow=True,
    help="Returns what must be settled before an owner's erasure as JSON",
)
def show_unsettled(ledger: Ledger, context: Context, owner: OwnerId) -> Unsettled:
    return _unsettled(ledger, context, owner)


@_owner(
    "OWNER ERASE owner",
    WRITE,
    on=Directory,
    bulk=True,
    help="Erases the personal data of an owner who has left, and lists the data that is retained",
)
def erase(directory: Directory, context: Context, owner: OwnerId) -> list[str]:
    ledger = directory.ledger
    if obstacle := _unsettled(ledger, context, owner).obstacle:
        raise RefusedError(f"ERR the owner cannot be erased yet, because {obstacle}")
    booking.require_no_unfinished_payout(ledger)

    revoke(directory, context, OWNER_PREFIX + owner)
    erasure.erase(ledger, context, owner)
    ledger.audit(context, AuditAction.OWNER_ERASE, None, None, owner=owner)
    return [f"kept: {data}" for data in KEPT]
