"""Gathers what /o/OWNER shows. The page opens without the amounts while they are not available."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from flask import request

from super_node.commands import RefusedError
from super_node.ledger.enrollment.request_replies import ListedRequest
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.enrollment.terms import Away
from super_node.ledger.field_types import DAY_MS, LAST_MS
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger.money.payments import Line
from super_node.ledger.views.board import RETIRED, Board, BoardRow, Summary
from super_node.operations.requests import open_requests
from super_node.pay.currency_units import display
from super_node.web.day_bars import DayBar, days_of
from super_node.web.dispute_gains import gain_in_words
from super_node.web.earnings import Earnings, ServiceShares
from super_node.web.fleet_view import MAX_SEARCH, SORTS, first_rows, searchable
from super_node.web.forms import Paged
from super_node.web.outage_rows import OutageRow, disputes_of, outages_of
from super_node.web.outlook import Outlook, maintenance_of
from super_node.web.overview import is_measuring
from super_node.web.pages import PageError
from super_node.web.period_pay import EndedPay
from super_node.web.service_data import tenure_of_owner
from super_node.web.service_list import all_services_are
from super_node.web.visit import visit

SERVICES_A_PAGE = 20
SHOWN_DAYS = 31
SHOWN_OUTAGES = 2  # on a card
SHOWN_REASONS = 5  # services, for each ended period
PATIENCE_S = 1.0  # for the amounts; live.js then asks again
_NO_BOARD = Board(0, None, (), Summary())


class ExcusedOutage(NamedTuple):
    """An accepted dispute. gain: what it means in money, as sentences; "" while that is unknown."""

    dispute: ListedRequest
    gain: str


class ServiceCard(NamedTuple):
    """health: None if the service has another owner now. figures: as in /api/v1/owners/OWNER."""

    id: str
    name: str
    figures: dict[str, Any] | None
    outlook: Outlook | None
    health: str | None = None
    days: Sequence[DayBar] = ()
    outages: Sequence[OutageRow] = ()
    more_outages: int = 0
    maintenance: Sequence[Away] = ()  # in progress or planned
    excused: Sequence[ExcusedOutage] = ()

    @property
    def is_plain(self) -> bool:
        """Whether the service is up, and has nothing to explain."""
        is_flawless = self.outlook is None or self.outlook.is_flawless
        return self.health == ServiceHealth.UP and is_flawless and not self.outages and not self.excused


class EndedService(NamedTuple):
    """A service that was down in an ended period, or does not get its full pay. outages: the longest."""

    id: str
    name: str
    amount: str
    sentence: str
    is_owned: bool = False
    outages: Sequence[OutageRow] = ()
    more_outages: int = 0


class EndedPeriod(NamedTuple):
    """The reasons for the pay of a period that waits for its payout. cap: a sentence, if the cap applies."""

    name: str
    cap: str
    services: list[EndedService]
    more_services: int


def owner_page(owner: str, name: str | None) -> dict[str, Any]:
    """Return the context of own/page.html. name: None if the cluster has no leader to provide it."""
    board = _NO_BOARD
    with suppress(RefusedError):
        board = visit.site.boards.recent()
    rows = {row.id: row for row in board.rows if row.owner == owner}
    is_current = board is not _NO_BOARD and is_measuring(visit.site.status())

    earnings = None
    money: dict[str, Any] = {"is_unavailable": True}
    disputes = None
    if name is not None and board is not _NO_BOARD:
        disputes = disputes_of(owner)
        with suppress(RefusedError, PageError):
            balances, payments = visit.site.owners.books(owner)
            earnings = visit.site.owners.recent_earnings(PATIENCE_S)
            money = {"is_pending": True}
            if earnings:
                figures = earnings.summary(owner, balances, payments)
                amounts = visit.site.owners.amounts(owner).rows(figures)
                money = {
                    "figures": figures,
                    "amounts": amounts,
                    "ended": [row for row in amounts if row.period],
                    "forecast": earnings.forecast(owner),
                    "proposed_account": _proposed_account(owner),
                }

    shares, unpaid_services = earnings.worst_first(owner) if earnings else ({}, 0)
    paged = Paged(_listed(rows, shares), SERVICES_A_PAGE, "part" if "part" in request.args else "page")
    explained = _explained(owner, earnings.ended if earnings else (), rows, board)
    listed_above = {
        outage for period in explained[:1] for service in period.services for outage in service.outages
    }
    cards = []
    for follower in paged.rows:
        card = _card(owner, follower, rows.get(follower), shares.get(follower), earnings, board)
        outages = [outage for outage in card.outages if outage not in listed_above]
        cards.append(
            card._replace(outages=outages, excused=_excused(follower, disputes or (), earnings, board))
        )
    return {
        "owner": owner,
        "name": name or board.owner_names.get(owner, owner),
        "is_current": is_current,
        "health": _health(rows.values()) if is_current else "The current status is unknown",
        "unpaid_services": unpaid_services,
        "has_services": bool(rows or shares),
        "paged": paged,
        "cards": cards,
        "disputes": disputes,
        "explained": explained,
        **money,
    }


def _explained(
    owner: str, periods: Iterable[EndedPay], rows: Mapping[str, BoardRow], board: Board
) -> list[EndedPeriod]:
    """Return the ended periods in which the owner's pay needs an explanation, newest first."""
    explained = []
    for ended in periods:
        lines = ended.flawed.get(owner, [])
        cap = ended.caps.get(owner, "")
        if lines or cap:
            shown = [
                _ended_service(ended, line, rows.get(line.follower), board) for line in lines[:SHOWN_REASONS]
            ]
            explained.append(EndedPeriod(ended.period.name, cap, shown, len(lines) - len(shown)))
    return explained


def _ended_service(ended: EndedPay, line: Line, row: BoardRow | None, board: Board) -> EndedService:
    reason = ended.reason(line)
    amount = display(reason.amount, ended.plan.currency)
    if row is None:  # a former owner does not learn the new name
        return EndedService(line.follower, line.follower, amount, reason.sentence)

    period = ended.period
    owned = outages_of(row, ((row.owned_since, LAST_MS),), board.at)
    begun = [outage for outage in owned if outage.begins_at < period.until]
    outages = [outage for outage in begun if outage.seen_until > period.begins_at]
    outages.sort(key=lambda outage: -outage.down_ms)
    return EndedService(
        id=row.id,
        name=row.name,
        amount=amount,
        sentence=reason.sentence,
        is_owned=True,
        outages=outages[:SHOWN_OUTAGES],
        more_outages=len(outages[SHOWN_OUTAGES:]),
    )


def _proposed_account(owner: str) -> ListedRequest | None:
    if visit.user.owner != owner:
        return None
    return next(iter(open_requests(visit.site.reader, owner, RequestKind.ACCOUNT)), None)


def _listed(rows: Mapping[str, BoardRow], shares: Mapping[str, ServiceShares]) -> list[str]:
    """Return the ids that the query asks for. By default, services that are down precede the other shares."""
    sort = request.args.get("sort", "")
    if sort.removeprefix("-") in SORTS:
        leading = first_rows(list(rows.values()), sort, len(rows))
    else:
        down = ServiceHealth.DOWN
        leading = [row for row in rows.values() if row.health == down]
    ordered: dict[str, object] = {row.id: row for row in leading}
    ordered.update(shares)

    words = set(searchable(request.args.get("q", "")[:MAX_SEARCH]).split())
    health = request.args.get("health")
    group = request.args.get("group")
    if not (words or health or group):
        return [
            *ordered,
            *(row.id for row in rows.values() if row.id not in ordered and row.health != RETIRED),
        ]

    matching = []
    for follower in {**ordered, **rows}:
        row = rows.get(follower)
        if row is None or (health and row.health != health) or (group and row.group != group):
            continue
        text = searchable(f"{row.id} {row.name} {row.group} {row.health} {row.why or ''}")
        if all(word in text for word in words):
            matching.append(follower)
    return matching


def _card(
    owner: str,
    follower: str,
    row: BoardRow | None,
    shares: ServiceShares | None,
    earnings: Earnings | None,
    board: Board,
) -> ServiceCard:
    figures = earnings.service(shares.so_far) if earnings and shares and shares.so_far else None
    outlook = earnings.outlook(shares) if earnings and shares else None
    if row is None:  # a former owner does not learn the new name
        return ServiceCard(
            follower, follower, figures, outlook, outages=_former_outages(owner, follower, board)
        )

    since = board.at - SHOWN_DAYS * DAY_MS
    owned = outages_of(row, ((row.owned_since, LAST_MS),), board.at)
    outages = [outage for outage in owned if outage.seen_until > since]
    return ServiceCard(
        id=follower,
        name=row.name,
        figures=figures,
        outlook=outlook,
        health=row.health,
        days=days_of(row, board.at, SHOWN_DAYS, visit.zone),
        outages=outages[:SHOWN_OUTAGES],
        more_outages=len(outages[SHOWN_OUTAGES:]),
        maintenance=[] if row.health == RETIRED else maintenance_of(row, board.windows, board.at),
    )


def _former_outages(owner: str, follower: str, board: Board) -> list[OutageRow]:
    """Return the outages of a transferred service that count for its former owner in the running period."""
    row = next((row for row in board.rows if row.id == follower), None)
    if row is None or board.period is None:
        return []
    with suppress(RefusedError):
        outages = outages_of(row, tenure_of_owner(owner, follower).spans, board.at)
        return [outage for outage in outages if outage.seen_until > board.period.begins_at]
    return []


def _excused(
    follower: str, disputes: Iterable[ListedRequest], earnings: Earnings | None, board: Board
) -> list[ExcusedOutage]:
    """Return a service's newest disputes that were accepted in the shown days."""
    accepted = []
    for dispute in disputes:
        is_recent = dispute.closed_at > board.at - SHOWN_DAYS * DAY_MS
        if dispute.follower == follower and dispute.state == RequestState.ACCEPTED and is_recent:
            accepted.append(dispute)
    return [
        ExcusedOutage(dispute, gain_in_words(dispute, earnings) if earnings else "")
        for dispute in accepted[:SHOWN_OUTAGES]
    ]


def _health(rows: Iterable[BoardRow]) -> str:
    """Return how many of the services are up, or else down."""
    counts = Counter([row.health for row in rows])
    total = counts.total() - counts[RETIRED]

    def some(health: str) -> str:
        if counts[health] < total:
            return f"{counts[health]:,} of {total:,} services {'is' if counts[health] == 1 else 'are'}"
        return all_services_are(total)

    def also(health: str, text: str) -> str:
        return f", {counts[health]:,} {text}" if counts[health] else ""

    if not total:
        return "No service is being checked"
    if counts[ServiceHealth.DOWN]:
        return f"{some(ServiceHealth.DOWN)} down{also(ServiceHealth.UNKNOWN, 'not checked')}"
    if counts[ServiceHealth.UNKNOWN]:
        return f"{some(ServiceHealth.UNKNOWN)} not checked"
    if not counts[ServiceHealth.UP]:
        return f"{some(ServiceHealth.MAINTENANCE)} in maintenance"
    return f"{some(ServiceHealth.UP)} up{also(ServiceHealth.MAINTENANCE, 'in maintenance')}"
