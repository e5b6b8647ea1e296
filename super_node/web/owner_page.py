"""Gathers what /o/OWNER shows. The page opens without the amounts while they are not available."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from super_node.commands import RefusedError
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger.views.board import RETIRED
from super_node.web.day_bars import days_of
from super_node.web.forms import Paged
from super_node.web.overview import is_measuring
from super_node.web.pages import PageError
from super_node.web.service import Headline
from super_node.web.visit import visit

SERVICES_A_PAGE = 20
SHOWN_DAYS = 31
PATIENCE_S = 1.0  # for the amounts; live.js then asks again
_UNKNOWN = Headline("unknown", "The current status is unknown")


def owner_page(owner: str, *, has_leader: bool) -> dict[str, Any]:
    """Return the context of own/page.html."""
    headline = _UNKNOWN
    with suppress(RefusedError):
        if is_measuring(visit.site.status()):
            rows = visit.site.boards.recent().rows
            headline = _health(Counter(row.health for row in rows if row.owner == owner))
    money: dict[str, Any] = {"is_unavailable": True}
    if has_leader:
        with suppress(RefusedError, PageError):
            money = _money(owner)
    level = headline.level
    if level == "ok" and "figures" not in money:
        level = "unknown"
    elif level == "ok" and money["unpaid_services"]:
        level = "warning"
    return {"level": level, "headline": headline, **money}


def _money(owner: str) -> dict[str, Any]:
    books = visit.site.owners.books(owner)
    earnings = visit.site.owners.recent_earnings(PATIENCE_S)
    if earnings is None:
        return {"is_pending": True}
    shares, unpaid_services = earnings.worst_first(owner)
    paged, figures = Paged(shares, SERVICES_A_PAGE, "part"), earnings.summary(owner, *books)
    services = []
    for share in paged.rows:
        row = earnings.row_of(share)
        days = days_of(row, earnings.counted_at, SHOWN_DAYS, visit.zone) if row else []
        outlook = earnings.outlook(share)
        services.append(earnings.service(share) | {"is_own": bool(row), "outlook": outlook, "days": days})
    return {"figures": figures, "paged": paged, "services": services, "unpaid_services": unpaid_services}


def _health(counts: Mapping[str, int]) -> Headline:
    """Return the headline for the number of services with each health."""
    total = sum(counts.values()) - counts[RETIRED]

    def some(health: str) -> str:
        if counts[health] < total:
            return f"{counts[health]:,} of {total:,} services {'is' if counts[health] == 1 else 'are'}"
        return "The service is" if total == 1 else f"All {total:,} services are"

    def also(health: str, text: str) -> str:
        return f", {counts[health]:,} {text}" if counts[health] else ""

    if not total:
        return Headline("unknown", "No service is enrolled")
    if counts[ServiceHealth.DOWN]:
        return Headline(
            "critical", f"{some(ServiceHealth.DOWN)} down{also(ServiceHealth.UNKNOWN, 'unmeasured')}"
        )
    if counts[ServiceHealth.UNKNOWN]:
        return Headline("warning", f"{some(ServiceHealth.UNKNOWN)} unmeasured")
    if not counts[ServiceHealth.UP]:
        return Headline("ok", f"{some(ServiceHealth.MAINTENANCE)} in maintenance")
    return Headline("ok", f"{some(ServiceHealth.UP)} up{also(ServiceHealth.MAINTENANCE, 'in maintenance')}")
