"""Decides which services are down together, as in a power cut, and what that costs their owners.

The start page, `status` and the operator's mails render it. Finding an outage is cheap. Pricing it reads all
shares of the running period, so `priced` is a separate step.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from msgspec import Struct
from msgspec.structs import replace

from super_node.ledger.notification.overview_replies import DownService, FleetHealth
from super_node.ledger_client import LedgerClient
from super_node.pay.currency_units import display, to_money
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.formatting import listed
from super_node.runtime.titles import period_title
from super_node.runtime.wording import moment_label

if TYPE_CHECKING:  # `status` must start quickly, so only pricing imports the modules about money
    from super_node.ledger.money.payments import Share
    from super_node.ledger.views.board import Board

EXCUSE_LINK = "Excuse this outage"
NAMED_SERVICES = 8
_FLEET_PERCENT = 30
_SMALLEST_FLEET = 10
_SMALLEST_GROUP = 2
_MAX_GROUPS = 5  # more are one outage of the fleet
TOGETHER_MS = 3_600_000  # outages that begin within this time probably have one cause


class OutageCost(Struct, frozen=True):
    """What the owners would earn more in the running period after an excuse, if all is up from now on.

    if_it_lasts: that is nothing yet, so the amount is for an outage until the period's end."""

    period: str
    amount: str
    currency: str
    if_it_lasts: bool = False

    @property
    def money(self) -> str:
        """The amount for people; "" if it is zero."""
        return display(self.amount, self.currency) if float(self.amount) else ""


class WideOutage(Struct, frozen=True):
    """Services that are down together. group: "" unless all of them are in one group.

    `services` is empty if many checks fail, but nothing counts as down. cost: see `priced`."""

    group: str
    since: int
    services: Sequence[DownService]
    cost: OutageCost | None = None

    @property
    def subject(self) -> str:
        """Such as "4 services of the group Valley"."""
        if not self.services:
            return "Many services"
        count = f"{len(self.services):,} services"
        return f"{count} of the group {self.group}" if self.group else count

    @property
    def headline(self) -> str:
        """Such as "7 services are down"."""
        return f"{self.subject} are down"

    @property
    def names(self) -> str:
        """The first services, and the number of the others."""
        names = [service.name for service in self.services[:NAMED_SERVICES]]
        if others := len(self.services) - len(names):
            names.append(f"{others:,} more")
        return listed(names) if names else self.subject

    @property
    def effect(self) -> str:
        """The sentence on pay."""
        if self.cost is None:
            return "This counts as downtime, which reduces their pay."
        if not self.cost.money:
            return "This counts as downtime, and can reduce their pay if it lasts."
        period = period_title(self.cost.period, year=False)
        if self.cost.if_it_lasts:
            return (
                f"This counts as downtime. If it lasts, it reduces their pay for {period} by up to "
                f"{self.cost.money}."
            )
        return (
            f"This reduces their pay for {period} by about {self.cost.money}, even without further downtime."
        )

    @property
    def sentence(self) -> str:
        """What follows the headline: who, since when, and the effect on pay."""
        if not self.services:
            return "They fail their checks, or their reports do not arrive. This can reduce their pay."
        return f"{self.names} have been down since {moment_label(self.since)}. {self.effect}"

    @property
    def path(self) -> str:
        """The filled form that excuses the outage, below web.url."""
        return excuse_path(self.group, self.since)


def excuse_path(group: str, since: int, until: int = 0) -> str:
    """Return the path of the filled form. Without `until`, the services are still down."""
    query = {"group": group, "from": since, "until": until}
    return "/excuses/new?" + urlencode({name: value for name, value in query.items() if value})


def wide_outages(health: FleetHealth) -> list[WideOutage]:
    """Return the outage of much of the fleet, and that of each whole group that it does not cover."""
    down_by_group = defaultdict(list)
    for service in health.down:
        down_by_group[service.group].append(service)

    by_group = {}
    for group, services in down_by_group.items():
        if group and len(services) == health.groups[group] >= _SMALLEST_GROUP:
            by_group[group] = _outage_of(services)

    together = _began_together(health.down)
    fleet_size = sum(health.groups.values())
    is_large = fleet_size >= _SMALLEST_FLEET and 100 * len(together) > _FLEET_PERCENT * fleet_size
    if is_large or (health.many_fail and len(together) > 1):
        largest = _outage_of(together)
        if not largest.group:
            return [largest]
        by_group.setdefault(largest.group, largest)
    elif health.many_fail:
        return [WideOutage(group="", since=health.at, services=())]

    if len(by_group) > _MAX_GROUPS:
        return [_outage_of([service for outage in by_group.values() for service in outage.services])]
    return sorted(by_group.values(), key=lambda outage: -len(outage.services))


def outages_on(board: Board) -> list[WideOutage]:
    """Return `wide_outages` for a node's board, without a command."""
    if board.summary.counts["down"] < _SMALLEST_GROUP:
        return []

    groups = Counter(row.group for row in board.rows if row.health not in ("retired", "maintenance"))
    down = [
        DownService(row.id, row.name, row.owner, row.group, row.since, row.timesheet.until)
        for row in board.rows
        if row.health == "down" and row.since
    ]
    return wide_outages(FleetHealth(at=board.at, groups=groups, down=down))


def _began_together(services: Sequence[DownService]) -> list[DownService]:
    """Return the most services that went down at about the same time; the latest, if there is a tie."""
    in_order = sorted(services, key=attrgetter("since"))
    starts = [service.since for service in in_order]
    best = slice(0, 0)
    for first, start in enumerate(starts):
        end = bisect_right(starts, start + TOGETHER_MS)
        if end - first >= best.stop - best.start:
            best = slice(first, end)
    return in_order[best]


def _outage_of(services: Sequence[DownService]) -> WideOutage:
    """A service that has been down for weeks must not move the start of the excuse."""
    groups = {service.group for service in services}
    return WideOutage(
        group=groups.pop() if len(groups) == 1 else "",
        since=_began_together(services)[0].since,
        services=sorted(services, key=attrgetter("name")),
    )


def priced(cluster: Asker, outages: Sequence[WideOutage]) -> list[WideOutage]:
    """Return the outages with their costs, if there is a plan that the user may read. Raises ClusterError."""
    from super_node.pay.compute import PlanError

    if any(outage.services for outage in outages):
        with suppress(NoPermissionError, PlanError):
            return _with_costs(LedgerClient(cluster), outages)
    return list(outages)


def _with_costs(client: LedgerClient, outages: Sequence[WideOutage]) -> list[WideOutage]:
    from super_node.ledger.money.periods import PeriodState
    from super_node.operations.effects import earned
    from super_node.operations.rest_of_period import read_rest

    periods = client.period.all_periods()
    running = next((period for period in periods if period.state == PeriodState.RUNNING), None)
    planned = client.plan.show(running.name) if running else None
    if running is None or planned is None or planned.plan is None:
        return list(outages)

    plan = planned.plan
    so_far = client.period.all_shares(running.name, full=True)
    shares = read_rest(client, running, so_far).completed(so_far)
    before = earned(plan, running.length_ms, shares)
    with_costs = []
    for outage in outages:
        after = earned(plan, running.length_ms, _excused(shares, outage))
        gain = _gain(before, after)
        if plan.basis == "points" and not gain:  # an excuse does not award the missed points
            with_costs.append(outage)
            continue

        if_it_lasts = not gain
        if if_it_lasts:
            gain = _gain(earned(plan, running.length_ms, _lasting(shares, so_far, outage)), after)
        cost = OutageCost(running.name, to_money(gain, plan.decimals), plan.currency, if_it_lasts)
        with_costs.append(replace(outage, cost=cost))
    return with_costs


def _gain(before: Mapping[str, int], after: Mapping[str, int]) -> int:
    return sum(max(0, units - before[payee]) for payee, units in after.items())


def _lasting(shares: Sequence[Share], so_far: Sequence[Share], outage: WideOutage) -> list[Share]:
    """Return the shares if the outage's services are down for the rest of the period, instead of up."""
    down = {(service.id, service.owner) for service in outage.services}
    up_so_far_ms = {(share.follower, share.owner): share.up_ms for share in so_far}
    lasting = []
    for share in shares:
        key = share.follower, share.owner
        moved_ms = share.up_ms - up_so_far_ms.get(key, 0) if key in down else 0
        lasting.append(replace(share, up_ms=share.up_ms - moved_ms, down_ms=share.down_ms + moved_ms))
    return lasting


def _excused(shares: Sequence[Share], outage: WideOutage) -> list[Share]:
    """Return the shares without the outage. PERIOD PREVIEW would copy every service on the node's worker."""
    lengths = {
        (service.id, service.owner): service.until - max(service.since, outage.since)
        for service in outage.services
    }
    return [_without_downtime(share, lengths.get((share.follower, share.owner), 0)) for share in shares]


def _without_downtime(share: Share, length_ms: int) -> Share:
    moved_ms = min(share.down_ms, length_ms)
    if moved_ms <= 0:
        return share
    return replace(
        share,
        down_ms=share.down_ms - moved_ms,
        maintenance_ms=share.maintenance_ms + moved_ms,
        excused_ms=share.excused_ms + moved_ms,
    )
