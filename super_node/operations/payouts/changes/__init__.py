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

_COMPARISONS = (of_services, of_measurement, of_plan, of_accounts, of_balances)
# A concern of concerns/ already stands for each of these changes.
_HAVE_CONCERNS = (ConcernCode.CLAIMED_POINTS, ConcernCode.EARLIER_PERIODS)
_CORRECTABLE = (ConcernCode.WEIGHT, ConcernCode.GROUP, ConcernCode.TRANSFER, ConcernCode.ENROLLMENT)


class Review(NamedTuple):
    """All that a maker or an approver is shown. previous: None if it is compared with the enrollment.

    is_complete: the user may read all that the comparison needs. rows: the changes by act, and the shared
    outages that nobody has excused. actions: the changes as concerns, for a script that reads only those."""

    concerns: list[Concern]
    actions: list[Concern]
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

    with_actions: also turn the changes into concerns, which a page does not need."""
    scope = Scope(cluster, payout)
    baseline = Baseline(scope)
    has_inputs = not (payout.recorded and payout.recorded.is_from_list)
    compared = _Compared([], [], None, "this payout was restored from its list")
    rows = []
    if has_inputs:
        compared = _compare(baseline, progress)
        rows = _rows(baseline, compared.changes)
    changes, cancelled, previous, obstacle = compared

    concerns = concerns_in(scope, progress)
    actions = []
    if scope.is_open and with_actions:
        listed = [change for change in (*changes, *cancelled) if _needs_attention(scope, change)]
        actions = [_as_concern(change, payout.plan.currency) for change in listed]
        if not obstacle:
            unlisted = _behind_unsent_payouts(baseline, listed, progress)
            concerns += [_as_concern(change, payout.plan.currency) for change in unlisted]
    if scope.is_open and obstacle and not any(concern.code == ConcernCode.UNKNOWN for concern in concerns):
        concerns.append(Concern(ConcernCode.UNKNOWN, f"some changes are not compared: {obstacle}"))
    del baseline  # its trail refers to the entries that close() frees
    scope.close()
    return Review(concerns, actions, changes, cancelled, previous, not obstacle, rows)


class _Compared(NamedTuple):
    """obstacle: why the comparison is incomplete; "" if it is complete."""

    changes: list[Change]
    cancelled: list[Change]
    previous: EarlierEarnings | None
    obstacle: str


def _compare(baseline: Baseline, progress: Progress) -> _Compared:
    changes: list[Change] = []
    cancelled: list[Change] = []
    previous = None
    obstacle = ""
    for done, compare in enumerate(_COMPARISONS):
        progress("comparing with the previous payout", done, len(_COMPARISONS))
        try:
            compared = compare(baseline)
            previous = baseline.previous_earnings
        except NoPermissionError:
            obstacle = "an operator can grant this user +period|page and +period|shares"
        except PlanError as error:
            obstacle = str(error)
        else:
            changes += compared.rows
            cancelled += compared.cancelled
    changes.sort(key=lambda change: change.size, reverse=True)
    return _Compared(changes, cancelled, previous, obstacle)


def _behind_unsent_payouts(baseline: Baseline, listed: Sequence[Change], progress: Progress) -> list[Change]:
    """Return the changes that only the review of an unsent payout has listed.

    A script that stopped on the concerns of that payout must not pay the same change with the next one."""
    since_sent = Baseline(baseline.scope, only_sent=True)
    if (since_sent.latest, since_sent.previous) == (baseline.latest, baseline.previous):
        return []
    known = {(change.service, author) for change in listed for author in change.authors}
    unlisted = []
    for change in _compare(since_sent, progress).changes:
        has_other_cause = any((change.service, author) not in known for author in change.authors)
        if has_other_cause and _needs_attention(baseline.scope, change):
            unlisted.append(change)
    return unlisted


def _rows(baseline: Baseline, changes: Sequence[Change]) -> list[Row]:
    try:
        rows = rows_by_act(baseline, changes)
    except NoPermissionError:
        rows = [Row(change) for change in changes]
    with suppress(NoPermissionError):
        rows += of_outages(baseline)
    return sorted(rows, key=lambda row: row.change.size, reverse=True)


def _needs_attention(scope: Scope, change: Change) -> bool:
    """Whether a change is a concern of its own. A rest was one in the previous review."""
    if change.code == ConcernCode.PAYEE:
        return change.owners[0] in scope.unsent and not change.is_routine
    return not (change.is_rest or change.is_routine or change.code in _HAVE_CONCERNS)


def _as_concern(change: Change, currency: str) -> Concern:
    code = change.code
    if code == ConcernCode.BACK_PAY:
        code = ConcernCode.EXCUSE
    elif code in _CORRECTABLE and any(author.record_id for author in change.authors):
        code = ConcernCode.CORRECTION

    text = f"{change.text}: {display(change.amount, currency)}" if change.size else change.text
    return Concern(code, text, change.owners)
