"""NOTICE HEALTH and NOTICE DETAILS: what messages need to know besides the notices themselves."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import msgspec

from super_node.commands import READ
from super_node.ledger.arguments import Cursor, LookupKey, integer_named
from super_node.ledger.enrollment.account_syntax import abbreviated
from super_node.ledger.enrollment.followers import OUTSIDE
from super_node.ledger.enrollment.requests import OwnerRequest
from super_node.ledger.handlers import handler
from super_node.ledger.measurement.interruptions import health_since
from super_node.ledger.measurement.unmeasured import EXCUSED_IN_ROW
from super_node.ledger.measurement.uptime import DOWN, MAINTENANCE, UP
from super_node.ledger.money.approval import account_of
from super_node.ledger.notification.notice_kinds import OF_FOLLOWER, OF_PAYOUT, NoticeDetails, NoticeKind
from super_node.ledger.notification.overview_replies import DownService, FleetHealth
from super_node.ledger.state import Context, Ledger

SERVICES_A_PAGE = 2000

Serial = Annotated[int, integer_named("serial", low=1)]

_read = partial(
    handler,
    kind=READ,
    as_json=True,
    group="followers",
    admin=True,
    slow=True,
    nested=False,
    granted_with="notice|list",
)


@_read("NOTICE HEALTH cursor", help="Counts up to 2000 services, and lists those that are down, as JSON")
def show_health(ledger: Ledger, context: Context, cursor: Cursor) -> FleetHealth | None:
    """A superseded cluster has no reply."""
    if ledger.lineage.successor is not None:
        return None

    followers = ledger.followers.in_order
    end = cursor + SERVICES_A_PAGE
    health = FleetHealth(
        cursor=end if end < len(followers) else 0,
        at=context.at_ms,
        turn_ms=ledger.policy.interval_ms * ledger.policy.turn_every if ledger.policy else 0,
        many_fail=ledger.notices.excused >= EXCUSED_IN_ROW,
    )

    for follower in followers[cursor:end]:
        timesheet = ledger.timesheet_of(follower)
        if follower.kind != OUTSIDE or timesheet.retired:
            continue

        terms = ledger.terms.of(follower.id)
        health.services += 1
        if timesheet.health != MAINTENANCE:
            health.groups[terms.group] = health.groups.get(terms.group, 0) + 1
        if timesheet.health == UP:
            health.up += 1
        elif timesheet.health == DOWN:
            name = terms.name or follower.id
            since = health_since(follower, timesheet)
            health.down.append(
                DownService(follower.id, name, terms.owner, terms.group, since, timesheet.until)
            )
    return health


@_read("NOTICE DETAILS serial [payee]", help="Returns the account or the correction behind a notice as JSON")
def show_details(ledger: Ledger, _context: Context, serial: Serial, payee: LookupKey = "") -> NoticeDetails:
    notices = ledger.notices
    age = notices.newest - serial
    if not 0 <= age < len(notices.kept):
        return NoticeDetails()

    notice = notices.kept[-1 - age]
    if notice.kind in OF_FOLLOWER:
        return NoticeDetails(owner=ledger.terms.of(notice.about).owner)

    if notice.kind == NoticeKind.REQUEST:
        request = msgspec.json.decode(notice.text, type=OwnerRequest)
        return NoticeDetails(owner=ledger.terms.of(request.follower).owner)

    book = ledger.books.payouts.get(notice.about) if notice.kind in OF_PAYOUT else None
    payment = book.payments.get(payee) if book else None
    if payment and (account := account_of(ledger, payment)):
        return NoticeDetails(owner=payee, account=abbreviated(account))
    return notice.details or NoticeDetails()
