"""The list of services on /services and on the start page. templates/service_list.html draws it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple
from urllib.parse import urlencode

from flask import get_template_attribute, request
from markupsafe import Markup

from super_node.commands import RefusedError
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger.views.board import RETIRED
from super_node.raft.text.formatting import counted
from super_node.web.charts import check_strip
from super_node.web.fleet_view import FleetQuery, Selection
from super_node.web.overview import is_measuring
from super_node.web.owners import OWNERS
from super_node.web.visit import visit

HANDFUL = 10  # so many services need no search and no filters
_COUNTED: dict[str, str] = {
    ServiceHealth.DOWN: "down",
    ServiceHealth.UNKNOWN: "not checked",
    ServiceHealth.MAINTENANCE: "in maintenance",
}
_HEALTHS = {ServiceHealth.UP: "up", **_COUNTED, RETIRED: "retired"}
_ORDERS = {
    "": "Down first",
    "name": "By name",
    "uptime": "Lowest uptime",
    "-response": "Slowest first",
    "owner": "By owner",
    "group": "By group",
}


class FleetHeadline(NamedTuple):
    """text: as in "19 of 20 services are up". tone: good, warning, bad or neutral, as a badge has it.
    note: what the other services are, as in "1 down"."""

    text: str
    tone: str
    note: str = ""


UNKNOWN = FleetHeadline("The current status is unknown", "neutral")


def all_services_are(total: int) -> str:
    """Return the beginning of a sentence about all of so many services."""
    return {1: "The service is", 2: "Both services are"}.get(total, f"All {total:,} services are")


def fleet_headline(counts: Mapping[str, int]) -> FleetHeadline:
    """Return the headline for the number of services with each health. It is bad if most are down."""
    total = sum(counts[health] for health in ServiceHealth)
    up = counts[ServiceHealth.UP]
    if not total:
        return FleetHeadline("No services yet", "neutral")
    if up == total:
        return FleetHeadline(f"{all_services_are(total)} up", "good")

    expected = total - counts[ServiceHealth.MAINTENANCE]
    tone = "good" if up == expected else "warning"
    if 2 * counts[ServiceHealth.DOWN] > expected:
        tone = "bad"

    others = {word: counts[health] for health, word in _COUNTED.items() if counts[health]}
    if counts[ServiceHealth.UNKNOWN] == total > 1:
        return FleetHeadline(f"None of the {total:,} services has a current result", tone)
    if not up and len(others) == 1:
        return FleetHeadline(f"{all_services_are(total)} {next(iter(others))}", tone)
    note = ", ".join(f"{count:,} {word}" for word, count in others.items())
    return FleetHeadline(f"{up:,} of {counted(total, 'service')} {'is' if up == 1 else 'are'} up", tone, note)


class Menu(NamedTuple):
    """A filter. options: the text of each value."""

    name: str
    label: str
    options: Mapping[str, str]
    chosen: str


class ServiceList(NamedTuple):
    """The headline covers the whole fleet, whatever the query. selection: None while the node has not read
    the fleet. is_current: False without a leader, when the rows are the last that the node knows."""

    headline: FleetHeadline
    query: FleetQuery
    selection: Selection | None = None
    is_current: bool = False

    @property
    def total(self) -> int:
        """The number of services that are not retired."""
        return sum(self.selection.counts[health] for health in ServiceHealth) if self.selection else 0

    @property
    def is_filtered(self) -> bool:
        """Whether the query has a search or a filter."""
        return any((self.query.q, self.query.health, self.query.owner, self.query.group))

    @property
    def has_filters(self) -> bool:
        """Whether to offer the search and the menus."""
        return self.total > HANDFUL or self.is_filtered

    def menus(self) -> Sequence[Menu]:
        """Return the filters that offer a choice."""
        selection = self.selection
        assert selection is not None
        query = self.query
        healths = {
            health: f"{word.capitalize()} ({selection.counts[health]:,})" for health, word in _HEALTHS.items()
        }
        owners = {
            owner: selection.scope.name_of(owner) for owner in (*selection.scope.owners, query.owner) if owner
        }
        groups = {group: group for group in (*selection.scope.groups, query.group) if group}
        order = "" if query.sort == "health" else query.sort
        menus = [
            Menu("health", "Status", {"": "Any status", **healths}, query.health),
            Menu("owner", "Owner", {"": "All owners", **owners}, query.owner),
            Menu("group", "Group", {"": "All groups", **groups}, query.group),
            Menu("sort", "Order", _ORDERS | {order: _ORDERS.get(order, "Other order")}, order),
        ]
        return [menu for menu in menus if len(menu.options) > 1]

    def sort_url(self, column: str) -> str:
        """Return the link of a column's heading, which reverses the order if the column has it already."""
        query = self.query
        parameters = {"q": query.q, "health": query.health, "owner": query.owner, "group": query.group}
        parameters["sort"] = f"-{column}" if query.sort == column else column
        return "?" + urlencode({name: value for name, value in parameters.items() if value})

    def rows_html(self, *, may_excuse: bool) -> Markup:
        """Return the table's rows. They are drawn once for a board, however many dashboards are open."""
        selection = self.selection
        assert selection is not None
        key = visit.site.root, may_excuse, _may_read_owners()
        if key not in selection.drawn:
            draw = get_template_attribute("service_list.html", "rows")
            selection.drawn[key] = draw(selection, check_strip, *key)
        return selection.drawn[key]


def service_list() -> ServiceList:
    """Return the list for the request's parameters. It covers all owners, so it is not for an owner's login.

    Call it in the shared lane (web/lanes.py)."""
    query = FleetQuery.of_link(request.args)
    try:
        selection = visit.site.fleet.select(query, with_names=_may_read_owners())
    except RefusedError:
        return ServiceList(UNKNOWN, query)

    if not is_measuring(visit.site.status()):
        return ServiceList(
            UNKNOWN._replace(tone="bad", note="The cluster is not measuring"), query, selection
        )
    return ServiceList(fleet_headline(selection.counts), query, selection, is_current=True)


def _may_read_owners() -> bool:
    return OWNERS.denial(visit.user, {}) is None
