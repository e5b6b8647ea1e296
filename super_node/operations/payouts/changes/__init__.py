"""The review of a payout: what differs from the previous payout, largest effect first, and the concerns.

    baseline.py               the previous payout
    services.py               each service's inputs (inputs.py) on both sides
    service_differences.py    weight, group, owner, enrollment, excused time, maintenance and points
    pricing.py                the effect of such a difference
    measurement.py            health checks, push reports, the reward policy and the calendar
    plan.py, accounts.py      the plan, and where the money goes
    balances.py               every movement of a balance
    acts.py, outages.py       the rows for people: one for each act, and for each shared outage
    trail.py                  who has caused a difference, when and why

The rows follow from the figures and the books, so they cover any command that has changed those. Only the
rows of measurement.py require the audit trail.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from super_node.operations.payouts.changes.accounts import of_accounts
from super_node.operations.payouts.changes.acts import rows_by_act
from super_node.operations.payouts.changes.balances import of_balances
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Change, Row
from super_node.operations.payouts.changes.measurement import of_measurement
from super_node.operations.payouts.changes.outages import of_outages
from super_node.operations.payouts.changes.plan import of_plan
from super_node.operations.payouts.changes.services import of_services
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.concerns import concerns_in
from super_node.operations.payouts.concerns.scope import Scope
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.review import EarlierEarnings
from super_node.pay.compute import PlanError
from super_node.pay.currency_units import display
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import period_label

# Short maintenance is a change, but has never been a concern.
_OF_SERVICES = {
    ConcernCode.WEIGHT,
    ConcernCode.GROUP,
    ConcernCode.TRANSFER,
    ConcernCode.ENROLLMENT,
    ConcernCode.EXCUSE,
    ConcernCode.POINTS,
    ConcernCode.MEASUREMENT,
}


class Review(NamedTuple):
    """All that a maker or an approver is shown. previous: None if it is compared with the enrollment.

    is_complete: the user may read all that the comparison needs. rows: the changes by act, and the shared
    outages that nobody has excused."""

    concerns: list[Concern]
    changes: list[Change]
    cancelled: list[Change]
    previous: EarlierEarnings | None
    is_complete: bool
    rows: list[Row]

    @property
    def title(self) -> str:
        """The heading of the changes."""
        start = period_label(self.previous.period) if self.previous else "the services were added"
        return f"Changes since {start}"


def review(
    cluster: Asker, payout: PeriodPayout, progress: Progress = quiet, *, with_actions: bool = False
) -> Review:
    """Review a preview or a complete payout. Raises ClusterError.

    with_actions: add the concerns that the changes stand for. An incomplete comparison has them anyway."""
    scope = Scope(cluster, payout)
    baseline = Baseline(scope)
    changes: list[Change] = []
    cancelled: list[Change] = []
    previous = None
    is_complete = True

    has_inputs = not (payout.recorded and payout.recorded.is_from_list)
    comparisons = [of_services, of_measurement, of_plan, of_accounts, of_balances] if has_inputs else []
    for done, compare in enumerate(comparisons):
        progress("comparing with the previous payout", done, len(comparisons))
        try:
            compared = compare(baseline)
            previous = baseline.previous_earnings
        except (NoPermissionError, PlanError):
            is_complete = False
        else:
            changes += compared.rows
            cancelled += compared.cancelled
    changes.sort(key=lambda change: change.size, reverse=True)
    rows = _rows(baseline, changes) if has_inputs else []

    concerns = concerns_in(scope, progress, with_actions=with_actions or not (is_complete and has_inputs))
    if scope.is_open:
        if with_actions:
            concerns += _missing_concerns(concerns, changes)
        if not is_complete and not any(concern.code == ConcernCode.UNKNOWN for concern in concerns):
            text = "some changes are not compared: that requires +period|page"
            concerns.append(Concern(ConcernCode.UNKNOWN, text))
    scope.close()
    return Review(concerns, changes, cancelled, previous, is_complete and has_inputs, rows)


def _rows(baseline: Baseline, changes: Sequence[Change]) -> list[Row]:
    try:
        rows = rows_by_act(baseline, changes)
    except NoPermissionError:
        rows = [Row(change) for change in changes]
    with suppress(NoPermissionError):
        rows += of_outages(baseline)
    return sorted(rows, key=lambda row: row.change.size, reverse=True)


def _missing_concerns(concerns: Sequence[Concern], rows: Sequence[Change]) -> list[Concern]:
    """Return a concern for each change that lacks one, because older programs do not read `changes`."""
    covered = {(concern.code, service) for concern in concerns for service in concern.services}
    moves = {tuple(concern.owners) for concern in concerns if concern.code == ConcernCode.MOVE}
    missing = []
    for row in rows:
        is_covered = (row.code, row.service) in covered or (ConcernCode.CORRECTION, row.service) in covered
        if row.service and row.code in _OF_SERVICES and not (is_covered or row.is_rest):
            missing.append(Concern(row.code, row.text, row.owners, services=[row.service]))
        elif row.code == ConcernCode.MEASUREMENT and not (row.service or row.is_rest):  # a setting
            missing.append(Concern(row.code, row.text))
        elif row.code == ConcernCode.MOVE and tuple(row.owners) not in moves:
            missing.append(Concern(row.code, f"{display(row.amount)} of {row.text}", row.owners))
    return missing
