"""Decides which services are down together, as in a power cut, and what that costs their owners.

The start page, `status` and the operator's mails render it. Finding an outage is cheap. Pricing it reads all
shares of the running period, so `priced` is a separate step. `past_outages` applies the same rule to a
period's record, for the review of its payout.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from heapq import heappop, heappush
from operator import attrgetter
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from msgspec import Struct
from msgspec.structs import replace

from super_node.ledger.field_types import LAST_MS
from super_node.ledger.notification.overview_replies import DownService, FleetHealth
from super_node.pay.currency_units import display, to_money
from super_node.raft.text.formatting import listed
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.threads import free_in_steps
from super_node.runtime.titles import period_title
from super_node.runtime.wording import moment_label

if TYPE_CHECKING:  # `status` must start quickly, so only pricing imports the modules about money
    from super_node.ledger.money.payments import Share
    from super_node.ledger.money.period_replies import ShareOutage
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
        return _subject(len(self.services), self.group)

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


class PastOutage(Struct, frozen=True):
    """Services that were down together. down_ms: between `since` and `until`, by service and owner."""

    group: str
    since: int
    until: int
    down_ms: dict[str, Counter[str]]

    @property
    def subject(self) -> str:
        """Such as "4 services of the group Valley"."""
        return _subject(len(self.down_ms), self.group)

    @property
    def path(self) -> str:
        """The filled form that excuses the outage, below web.url."""
        return excuse_path(self.group, self.since, self.until)


def _subject(count: int, group: str) -> str:
    return f"{count:,} services of the group {group}" if group else f"{count:,} services"


def _is_much_of_fleet(count: int, fleet_size: int) -> bool:
    return fleet_size >= _SMALLEST_FLEET and 100 * count > _FLEET_PERCENT * fleet_size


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
    is_large = _is_much_of_fleet(len(together), sum(health.groups.values()))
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


def _began_together[Down: (DownService, _Downtime)](services: Sequence[Down]) -> list[Down]:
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


class _Downtime(Struct, eq=False):
    """One service's outage. A transfer or unmeasured time divides it into parts."""

    service: str
    since: int
    until: int
    parts: list[ShareOutage]


def past_outages(
    parts: Sequence[ShareOutage],
    interruptions: Mapping[str, Sequence[tuple[int, int]]],
    groups: Mapping[str, str],
) -> list[PastOutage]:
    """Return the shared outages among the parts that PERIOD SHARES lists. groups: of all services."""
    downtimes = _downtimes((part for part in parts if part.follower in groups), interruptions)
    shared = [_past_outage(together, groups) for together in _shared(downtimes, groups)]
    free_in_steps(downtimes)
    return shared


def _shared(downtimes: Sequence[_Downtime], groups: Mapping[str, str]) -> list[list[_Downtime]]:
    """Return the downtimes of each shared outage, first those of the fleet and then those of groups."""
    of_fleet = list(_at_once(downtimes, lambda count: _is_much_of_fleet(count, len(groups))))
    covered = {downtime for together in of_fleet for downtime in together}

    by_group = defaultdict(list)
    for downtime in downtimes:
        if groups[downtime.service]:
            by_group[groups[downtime.service]].append(downtime)

    sizes = Counter(groups.values())
    of_groups = []
    for group, in_group in by_group.items():
        for together in _whole_group(in_group, sizes[group]):
            others = [downtime for downtime in together if downtime not in covered]
            if len({downtime.service for downtime in others}) >= _SMALLEST_GROUP:
                of_groups.append(others)
    return [*of_fleet, *_merged(of_groups)]


def _downtimes(
    parts: Iterable[ShareOutage], interruptions: Mapping[str, Sequence[tuple[int, int]]]
) -> list[_Downtime]:
    """Join the parts of each outage, and return the outages in the order of their starts."""
    by_service = defaultdict(list)  # one sort of all parts would hold the GIL for too long
    for part in parts:
        by_service[part.follower].append(part)

    downtimes = []
    for service, of_service in by_service.items():
        gaps = set(interruptions.get(service, ()))
        last: _Downtime | None = None
        for part in sorted(of_service, key=attrgetter("begins_at")):
            if last and (last.until == part.begins_at or (last.until, part.begins_at) in gaps):
                last.until = part.until
                last.parts.append(part)
            else:
                last = _Downtime(service, part.begins_at, part.until, [part])
                downtimes.append(last)
    free_in_steps(by_service)
    return sorted(downtimes, key=attrgetter("since"))


def _at_once(
    downtimes: Sequence[_Downtime], is_enough: Callable[[int], bool], recent_ms: int = TOGETHER_MS
) -> Iterator[list[_Downtime]]:
    """Yield the downtimes that ran at a moment at which enough were running, each in order and only once.

    recent_ms: a downtime counts only for so long."""
    ends: list[tuple[int, int]] = []  # a heap of the running downtimes, with their positions
    waiting: dict[int, _Downtime] = {}  # the running downtimes that are in no outage
    together: list[_Downtime] = []
    for position, downtime in enumerate(downtimes):
        while ends and ends[0][0] <= downtime.since:
            waiting.pop(heappop(ends)[1], None)
        if together and (not ends or downtime.since > together[-1].since + TOGETHER_MS):
            yield together
            together = []

        heappush(ends, (min(downtime.until, downtime.since + recent_ms + 1), position))
        waiting[position] = downtime
        if is_enough(len(ends)):
            together += waiting.values()
            waiting.clear()
    if together:
        yield together


def _whole_group(downtimes: Sequence[_Downtime], size: int) -> Iterator[list[_Downtime]]:
    """A service that has been down for weeks completes its group, but is no part of the outage."""
    for together in _at_once(downtimes, lambda count: count == size, LAST_MS):
        yield _began_together(together)


def _merged(of_groups: Sequence[list[_Downtime]]) -> Iterator[list[_Downtime]]:
    """Yield the outages of the groups. Many at about the same time are one outage."""
    in_order = sorted(of_groups, key=lambda together: together[0].since)
    starts = [together[0].since for together in in_order]
    first = 0
    while first < len(in_order):
        end = bisect_right(starts, starts[first] + TOGETHER_MS)
        if end - first > _MAX_GROUPS:
            yield [downtime for together in in_order[first:end] for downtime in together]
        else:
            yield from in_order[first:end]
        first = end


def _past_outage(together: Sequence[_Downtime], groups: Mapping[str, str]) -> PastOutage:
    """A service that stays down long after all others must not move the end of the excuse."""
    *_, next_to_last, last = sorted(downtime.until for downtime in together)
    until = last if last - next_to_last <= TOGETHER_MS else next_to_last

    down_ms: dict[str, Counter[str]] = defaultdict(Counter)
    for downtime in together:
        for part in downtime.parts:
            down_ms[part.follower][part.owner] += max(0, min(part.until, until) - part.begins_at)

    names = {groups[service] for service in down_ms}
    since = min(downtime.since for downtime in together)
    return PastOutage(names.pop() if len(names) == 1 else "", since, until, down_ms)


def priced(cluster: Asker, outages: Sequence[WideOutage]) -> list[WideOutage]:
    """Return the outages with their costs, if there is a plan that the user may read. Raises ClusterError."""
    from super_node.pay.compute import PlanError

    if any(outage.services for outage in outages):
        with suppress(NoPermissionError, PlanError):
            return _with_costs(cluster, outages)
    return list(outages)


def _with_costs(cluster: Asker, outages: Sequence[WideOutage]) -> list[WideOutage]:
    from super_node.operations.forecast import Forecast, Scenario

    forecast = Forecast(cluster)
    running = forecast.running
    plan = forecast.plan_of(running) if running else None
    if running is None or plan is None:
        return list(outages)

    def earned(shares: Sequence[Share]) -> dict[str, int]:
        return forecast.earned(running, Scenario(shares={running.name: shares}))

    so_far = forecast.recorded_shares(running)
    shares = forecast.expected_shares(running)
    before = earned(shares)
    with_costs = []
    for outage in outages:
        after = earned(_excused(shares, outage))
        gain = _gain(before, after)
        if plan.basis == "points" and not gain:  # an excuse does not award the missed points
            with_costs.append(outage)
            continue

        if_it_lasts = not gain
        if if_it_lasts:
            gain = _gain(earned(_lasting(shares, so_far, outage)), after)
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
    return [without_downtime(share, lengths.get((share.follower, share.owner), 0)) for share in shares]


def without_downtime(share: Share, length_ms: int) -> Share:
    """Return a share after an excuse of so much downtime."""
    moved_ms = min(share.down_ms, length_ms)
    if moved_ms <= 0:
        return share
    return replace(
        share,
        down_ms=share.down_ms - moved_ms,
        maintenance_ms=share.maintenance_ms + moved_ms,
        excused_ms=share.excused_ms + moved_ms,
    )
