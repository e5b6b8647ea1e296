"""The sections in the header, and the tabs of each section. A user sees only the pages that they may open."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, NamedTuple

from flask import request, url_for

from super_node.ledger.enrollment.logins import LoginRole
from super_node.web import work
from super_node.web.routes import PUBLIC
from super_node.web.views import ROUTES
from super_node.web.visit import visit


class _Tab(NamedTuple):
    """subpages: the other endpoints that mark this tab, or the modules of web/views/ that have them."""

    text: str
    endpoint: str
    subpages: tuple[str, ...] = ()


class Link(NamedTuple):
    """waiting: the number of the user's tasks behind the link."""

    text: str
    url: str
    waiting: int
    is_current: bool


class Navigation(NamedTuple):
    """tabs: those of the current section, if it has several."""

    sections: list[Link]
    tabs: list[Link]


_CLUSTER = _Tab("Cluster", "monitoring.cluster")
_PUBLIC_PAGE = _Tab("Public page", "public.page")
_STAFF_SECTIONS = {
    "Services": (
        _Tab("All services", "dashboard.services", ("dashboard.service", "services", "own_service", "push")),
        _Tab("Requests", "requests.index", ("requests",)),
        _Tab("Maintenance", "excuses.maintenance", ("excuses",)),
        _Tab("Sheet", "sheet.upload"),
    ),
    "Money": (
        _Tab("Payouts", "payouts.index", ("payouts", "exports", "books")),
        _Tab("Balances", "books.balances", ("books.entries", "books.adjust", "owners", "own_money")),
        _Tab("Corrections", "corrections.index", ("corrections",)),
        _Tab("Plan", "plan.edit", ("plan",)),
        _Tab("Audit", "audit.index"),
    ),
    "People": (_Tab("People", "people.index", ("people", "leaving", "services.edit_owner")),),
    "Status page": (_Tab("Announcements", "announcements.index", ("announcements",)), _PUBLIC_PAGE),
    "Settings": (_Tab("Network", "settings.edit"), _CLUSTER),
}
_OWNER_SECTIONS = {
    "My services": (_Tab("My services", "owners.page", ("dashboard.service", "own_service", "push")),),
    "Payments": (_Tab("Payments", "own_money.payments", ("own_money",)),),
    "Requests": (_Tab("Requests", "requests.index", ("requests",)),),
}


def may(endpoint: str, **arguments: Any) -> bool:
    """Return whether the user may open a route."""
    route = ROUTES[endpoint][0]
    if route.needs is PUBLIC:
        return True
    return (route.dashboard or visit.is_logged_in) and route.needs.denial(visit.user, arguments) is None


def navigation() -> Navigation:
    """Return the links for the current user and page."""
    sections = _OWNER_SECTIONS if visit.user.owner else _STAFF_SECTIONS
    current = _current_tab([tab for tabs in sections.values() for tab in tabs])
    counts = work.menu_counts()

    shown = Navigation([], [])
    for text, all_tabs in sections.items():
        tabs = [tab for tab in all_tabs if _is_offered(tab)]
        if not tabs:
            continue

        waiting = sum(counts[tab.endpoint] for tab in tabs)
        label = _CLUSTER.text if tabs == [_CLUSTER] else text
        shown.sections.append(Link(label, _url_of(tabs[0]), waiting, current in all_tabs))
        if current in all_tabs and len(tabs) > 1:
            shown.tabs.extend(
                Link(tab.text, _url_of(tab), counts[tab.endpoint], tab == current) for tab in tabs
            )
    return shown


def _current_tab(tabs: list[_Tab]) -> _Tab | None:
    endpoint = request.endpoint or ""
    module = endpoint.partition(".")[0]
    for name in (endpoint, module):
        for tab in tabs:
            if name == tab.endpoint or name in tab.subpages:
                return tab
    return None


def _is_offered(tab: _Tab) -> bool:
    if tab == _PUBLIC_PAGE:
        return visit.settings.web.public
    if tab == _CLUSTER and work.role() == LoginRole.TREASURER:
        return False
    return may(tab.endpoint)


def _url_of(tab: _Tab) -> str:
    if tab.endpoint == "owners.page":
        return url_for(tab.endpoint, typed=visit.user.owner)
    if tab.endpoint == "own_money.payments":
        return url_for(tab.endpoint, owner=visit.user.owner)
    return _url_below(request.script_root, tab.endpoint)


@lru_cache(maxsize=256)
def _url_below(_root: str, endpoint: str) -> str:
    """A URL without variables depends only on the site's root path."""
    return url_for(endpoint)
