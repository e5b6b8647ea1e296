"""Finds each service's inputs in this payout and in its baseline. service_differences.py compares them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain
from operator import attrgetter

from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.money.correction_replies import EditedFollower
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Change, Changes
from super_node.operations.payouts.changes.inputs import (
    NO_FIGURES,
    Inputs,
    always_up,
    by_service,
    earns_nothing,
    joined,
    owners_of,
    with_weight,
)
from super_node.operations.payouts.changes.pricing import Pricing
from super_node.operations.payouts.changes.service_differences import Comparison, is_mostly
from super_node.operations.payouts.changes.trail import EntriesByCode, authors_of
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.payouts.settlement import Settlement
from super_node.runtime.wording import period_label

_NOUNS = {
    ConcernCode.WEIGHT: "weight",
    ConcernCode.GROUP: "group",
    ConcernCode.TRANSFER: "owner",
    ConcernCode.ENROLLMENT: "enrollment",
    ConcernCode.EXCUSE: "excused time",
    ConcernCode.POINTS: "points",
    ConcernCode.MEASUREMENT: "measurement",
}


def of_services(baseline: Baseline) -> Changes:
    """Return the differences in the services' inputs, and the back pay."""
    changes = Changes(list(_back_pay(baseline)), [])
    payout = baseline.payout
    if not payout.period.until:  # it pays only what is owed
        return changes

    for service, undo in baseline.trail.undone_additions.items():
        mistake = Change(ConcernCode.ENROLLMENT, "added by mistake", "0", [], service, authors_of([undo]))
        changes.cancelled.append(mistake)

    fleet = Fleet(baseline)
    pricing = Pricing(payout)
    for service in fleet.candidates():
        comparison = fleet.comparison(service)
        lines = comparison.now.shares
        unexplained = dict(comparison.entries)
        for difference in comparison.differences():
            amount, addition = pricing.effect(lines, difference)
            row = Change(
                code=difference.code,
                summary=difference.summary + addition,
                amount=amount,
                owners=owners_of([*lines, *difference.instead]),
                service=service,
                authors=difference.authors,
                is_rest=comparison.is_rest(difference.code),
                is_routine=difference.is_routine,
            )
            changes.rows.append(row)
            unexplained.pop(difference.code, None)

        is_enrolled_anew = (
            comparison.now.enrolled_ms and not comparison.before.enrolled_ms and comparison.now.weight
        )
        if any(unexplained.values()) and not is_enrolled_anew:  # that row has all of its pay
            changes.cancelled.extend(_cancelled(service, lines, unexplained))
    return changes


def _cancelled(service: str, lines: Sequence[Share], entries: EntriesByCode) -> Iterator[Change]:
    """Yield one line for all changes of a service that have left no difference."""
    codes = [code for code in _NOUNS if entries.get(code)]
    if codes:
        in_order = sorted(chain.from_iterable(entries[code] for code in codes), key=attrgetter("serial"))
        summary = f"{', '.join(_NOUNS[code] for code in codes)} changed"
        yield Change(codes[0], summary, "0", owners_of(lines), service, authors_of(in_order))


def _back_pay(baseline: Baseline) -> Iterator[Change]:
    for row in baseline.payout.result.back_pay:
        period = baseline.periods.get(row.period)
        entries = baseline.trail.of_period(row.follower, period, 0)[ConcernCode.EXCUSE] if period else []
        summary = f"back pay for {period_label(row.period)}"
        yield Change(
            ConcernCode.BACK_PAY, summary, row.amount, owners_of([row]), row.follower, authors_of(entries)
        )


def _longest_ms(fleet: Mapping[str, Sequence[Share]]) -> int:
    enrolled_ms = attrgetter("enrolled_ms")
    return max((sum(map(enrolled_ms, shares)) for shares in fleet.values()), default=0)


class Fleet:
    """All services of the payout and of its baseline."""

    def __init__(self, baseline: Baseline) -> None:
        self._baseline = baseline
        self._trail = baseline.trail
        self._plan = baseline.payout.plan
        self._period = period = baseline.payout.period
        self._now: Mapping[str, Sequence[Share]] = by_service(baseline.payout.result.lines)
        self._before = by_service(baseline.previous_shares or ())
        self._previous = None if baseline.previous_shares is None else baseline.previous_period

        self._edits = self._edits_in(period)

        self._is_running = period.state in (PeriodState.RUNNING, PeriodState.CLOSING)
        self._whole_ms = _longest_ms(self._now) if self._is_running else period.until - period.begins_at
        self._whole_before_ms = self._previous.until - self._previous.begins_at if self._previous else 0
        if len(baseline.of_earlier_periods) == 1:  # the fleet may have been enrolled during its first period
            self._whole_before_ms = _longest_ms(self._before)

    def candidates(self) -> list[str]:
        """Return the services that may differ. Leaving out the others makes a large review quick."""
        services = dict.fromkeys([*self._now, *self._before, *self._trail.by_service])
        return [service for service in services if not self._is_plainly_the_same(service)]

    def _is_plainly_the_same(self, service: str) -> bool:
        if service in self._trail.undone_additions:
            return not self._trail.by_service[service] and not self._is_new(service)

        lines = self._now.get(service, ())
        if len(lines) != 1 or service in self._edits or service in self._trail.by_service:
            return False
        line = lines[0]
        enrolled_ms = line.enrolled_ms
        if (
            not enrolled_ms
            or line.maintenance_ms
            or line.weight_ms % enrolled_ms
            or line.payable_points < line.points
        ):
            return False
        if self._previous is None:
            return not self._is_new(service) and (
                self._is_running or enrolled_ms >= self._since_added_ms(service)
            )

        before = self._before.get(service, ())
        if len(before) != 1 or not (self._is_running or enrolled_ms == self._whole_ms):
            return False
        old = before[0]
        return (
            (old.owner, old.group) == (line.owner, line.group)
            and old.weight_ms * enrolled_ms == line.weight_ms * old.enrolled_ms
            and is_mostly(old.enrolled_ms, self._whole_before_ms)
            and not (self._is_new(service) and earns_nothing(before))
        )

    def _edits_in(self, period: ListedPeriod | None) -> dict[str, EditedFollower]:
        if period is None or period.state == PeriodState.EXPIRED:
            return {}
        return {edit.follower: edit for edit in self._baseline.scope.client.period.all_edits(period.name)}

    @cached_property
    def _previous_edits(self) -> dict[str, EditedFollower]:
        return self._edits_in(self._previous)

    @cached_property
    def _enrolled_until(self) -> int:
        """The end of the fleet's enrollment. If that began in the first paid period, it has a tenth of it."""
        payouts = self._baseline.of_earlier_periods
        first_period = self._baseline.periods[payouts[-1].period] if payouts else self._period
        first_added = min((entry.at for entry in self._trail.added.values()), default=LAST_MS)
        if first_added < first_period.begins_at:
            return first_period.begins_at
        return min(first_period.until, first_added + first_period.length_ms // 10)

    def _is_new(self, service: str) -> bool:
        """Whether a service was added after the fleet's enrollment."""
        added = self._trail.added.get(service)
        return added is not None and added.at >= self._enrolled_until

    def _since_added_ms(self, service: str) -> int:
        """Return the period's time since a service was added; 0 if that moment is not known."""
        added = self._trail.added.get(service)
        return self._whole_ms - max(0, added.at - self._period.begins_at) if added else 0

    def comparison(self, service: str) -> Comparison:
        """Return a service's inputs on both sides, with their audit entries."""
        lines = self._now.get(service, [])
        previous = self._previous
        entries = self._trail.of_period(service, self._period, previous.until if previous else 0)
        earlier: EntriesByCode = defaultdict(list)
        if previous:
            earlier = self._trail.of_period(service, previous, previous.begins_at)

        now = Inputs(lines, self._whole_ms)
        if self._is_running and not entries[ConcernCode.ENROLLMENT] and not self._is_new(service):
            now = Inputs(lines, now.enrolled_ms or self._whole_ms)  # each is counted up to its own last turn
        if now.announced_ms:
            entries[ConcernCode.MAINTENANCE] += self._windows(service)

        before = Inputs(self._before.get(service, []), self._whole_before_ms)
        if previous is None:
            now, before = self._since_enrollment(service, now, entries)
        elif earns_nothing(before.shares) and not earns_nothing(lines):
            # The previous review could show no effect, so its changes count again.
            edited = self._previous_edits.get(service)
            measured = edited.measured if edited and before.shares else before.shares
            shares = [] if self._is_new(service) else [_rewound(share, earlier) for share in measured]
            before = Inputs(shares, self._whole_before_ms)

        added = self._trail.added.get(service)
        return Comparison(self._plan, now, before, entries, earlier, added, self._edits.get(service))

    def _since_enrollment(self, service: str, now: Inputs, entries: EntriesByCode) -> tuple[Inputs, Inputs]:
        """Return a service's inputs in its time since it was added, and the inputs that it was added with."""
        if self._is_new(service):
            return now, Inputs([], 0)

        edited = None if service in self._trail.undone_additions else self._edits.get(service)
        measured = edited.measured[::-1] if edited and edited.measured else now.shares
        measured = [share for share in measured if share.enrolled_ms]
        has_left = bool(entries[ConcernCode.ENROLLMENT])
        whole_ms = self._since_added_ms(service) or (self._whole_ms if has_left else now.enrolled_ms)
        if self._is_running and not has_left:
            whole_ms = now.enrolled_ms
        now = Inputs(now.shares, max(whole_ms, now.enrolled_ms))
        added = self._trail.added.get(service)
        if added and has_left and not measured:  # it was retired before any of its time counted
            share = replace(
                NO_FIGURES,
                follower=service,
                owner=added.new.get("owner", ""),
                group=added.new.get("group", ""),
            )
            measured = [with_weight(replace(share, up_ms=max(0, whole_ms)), added.new.get("weight", 1))]
        if not measured:
            return now, Inputs([], 0)

        share = always_up(_rewound(joined(measured), entries))
        return now, Inputs([share], share.enrolled_ms)

    def _windows(self, service: str) -> list[ListedAuditEntry]:
        """Return the announcements of the admins' windows for a service that began in the period."""
        entries = []
        for entry in self._trail.windows:
            window = entry.new
            is_in_period = self._period.begins_at <= window["from"] < self._period.until
            if not is_in_period or window.get("follower", service) != service:
                continue
            if not window["group"] or window["group"] == self._groups.get(service):
                entries.append(entry)
        return entries

    @cached_property
    def _groups(self) -> dict[str, str]:
        """The services' groups, of which a line has only those with a budget."""
        if self._period.state == PeriodState.EXPIRED:
            return {}
        shares = Settlement(self._baseline.scope.cluster, self._period).shares()
        return {share.follower: share.group for share in shares}


def _rewound(share: Share, entries: EntriesByCode) -> Share:
    """Return a share with the weight, the group and the owner from before these entries."""
    for code in (ConcernCode.WEIGHT, ConcernCode.GROUP, ConcernCode.TRANSFER):
        for entry in reversed(entries[code]):
            if entry.action == AuditAction.WEIGHT:
                share = with_weight(share, entry.old)
            elif entry.action == AuditAction.GROUP:
                share = replace(share, group=entry.old or "")
            elif entry.action == AuditAction.OWNER:
                share = replace(share, owner=entry.old or "")
    return share
