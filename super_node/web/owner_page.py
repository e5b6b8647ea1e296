"""Gathers what /o/OWNER shows. The page opens without the amounts while they are not available."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from flask import request

from super_node.commands import RefusedError
from super_node.ledger.enrollment.terms import Away
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.interruptions import interruptions_of, joined
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger.views.board import RETIRED, Board, BoardRow, Summary
from super_node.web.day_bars import DayBar, days_of
from super_node.web.earnings import Earnings, ServiceShares
from super_node.web.fleet_view import MAX_SEARCH, SORTS, first_rows, searchable
from super_node.web.forms import Paged
from super_node.web.outage_rows import OutageRow, open_disputes
from super_node.web.outlook import Outlook, maintenance_of
from super_node.web.overview import is_measuring
from super_node.web.pages import PageError
from super_node.web.visit import visit

SERVICES_A_PAGE = 20
SHOWN_DAYS = 31
SHOWN_OUTAGES = 2  # on a card
PATIENCE_S = 1.0  # for the amounts; live.js then asks again
_NO_BOARD = Board(0, None, (), Summary())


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

    @property
    def is_plain(self) -> bool:
        """Whether the service is up, and has nothing to explain."""
        is_flawless = self.outlook is None or self.outlook.is_flawless
        return self.health == ServiceHealth.UP and is_flawless and not self.outages


def owner_page(owner: str, name: str | None) -> dict[str, Any]:
    """Return the context of own/page.html. name: None if the cluster has no leader to provide it."""
    board = _NO_BOARD
    with suppress(RefusedError):
        board = visit.site.boards.recent()
    rows = {row.id: row for row in board.rows if row.owner == owner}
    is_current = board is not _NO_BOARD and is_measuring(visit.site.status())

    earnings = None
    money: dict[str, Any] = {"is_unavailable": True}
    if name is not None and board is not _NO_BOARD:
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
                }

    shares, unpaid_services = earnings.worst_first(owner) if earnings else ({}, 0)
    paged = Paged(_listed(rows, shares), SERVICES_A_PAGE, "part" if "part" in request.args else "page")
    cards = [
        _card(follower, rows.get(follower), shares.get(follower), earnings, board) for follower in paged.rows
    ]
    return {
        "owner": owner,
        "name": name or board.owner_names.get(owner, owner),
        "is_current": is_current,
        "health": _health(rows.values()) if is_current else "The current status is unknown",
        "unpaid_services": unpaid_services,
        "has_services": bool(rows or shares),
        "paged": paged,
        "cards": cards,
        "disputes": open_disputes(owner) if earnings and any(card.outages for card in cards) else [],
        **money,
    }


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
    follower: str, row: BoardRow | None, shares: ServiceShares | None, earnings: Earnings | None, board: Board
) -> ServiceCard:
    figures = earnings.service(shares.so_far) if earnings and shares and shares.so_far else None
    outlook = earnings.outlook(shares) if earnings and shares else None
    if row is None:  # a former owner does not learn the new name
        return ServiceCard(follower, follower, figures, outlook)

    outages, more_outages = _latest_outages(row, board.at)
    return ServiceCard(
        id=follower,
        name=row.name,
        figures=figures,
        outlook=outlook,
        health=row.health,
        days=days_of(row, board.at, SHOWN_DAYS, visit.zone),
        outages=outages,
        more_outages=more_outages,
        maintenance=[] if row.health == RETIRED else maintenance_of(row, board.windows, board.at),
    )


def _latest_outages(row: BoardRow, at_ms: int) -> tuple[list[OutageRow], int]:
    """Return the newest outages of the owner's time in the shown days, and the number of the others."""
    timesheet = row.timesheet
    since = max(row.owned_since, at_ms - SHOWN_DAYS * DAY_MS)
    recent = [outage for outage in timesheet.past_outages() if (outage.until or at_ms) > since]
    if timesheet.outage:
        recent.append(timesheet.outage)
    outages = joined(recent, interruptions_of(row.follower))

    shown = []
    for parts in reversed(outages[-SHOWN_OUTAGES:]):
        spans = [part.as_reply() for part in parts]
        shown.append(OutageRow.of(row.id, spans, at_ms, row.owned_since))
    return shown, len(outages) - len(shown)


def _health(rows: Iterable[BoardRow]) -> str:
    """Return how many of the services are up, or else down."""
    counts = Counter([row.health for row in rows])
    total = counts.total() - counts[RETIRED]

    def some(health: str) -> str:
        if counts[health] < total:
            return f"{counts[health]:,} of {total:,} services {'is' if counts[health] == 1 else 'are'}"
        return "The service is" if total == 1 else f"All {total:,} services are"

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
