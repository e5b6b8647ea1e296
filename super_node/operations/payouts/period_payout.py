"""Pays a closed period under the pay plan. ledger/money/period_payouts.py describes the commands."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from super_node.ledger.money.payments import ROWS_A_PAGE, Page
from super_node.operations.payouts import money_list, payment_files, runs
from super_node.operations.payouts.payment_files import NO_FILES, FileRequest, PaymentFiles
from super_node.operations.payouts.periods import find_period
from super_node.operations.payouts.runs import Claim, Run
from super_node.pay import record, safe
from super_node.pay.compute import PlanError, Result
from super_node.pay.plan import Plan, plan_of
from super_node.pay.reading import Payout, Period, as_payout, find_payout, frozen_plan, list_periods
from super_node.pay.settlement import Settlement
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.settings import ConfigError, PayoutSettings, ambiguities


class PeriodPayout(NamedTuple):
    """The outcome of `pay_period`."""

    name: str
    run: Run
    period: Period
    plan: Plan
    result: Result
    warnings: list[str]
    recorded: Payout | None = None  # None for a dry run
    files: PaymentFiles | None = None  # None for a dry run, or if none were requested

    @property
    def serial(self) -> int:
        """A number that is larger for a later payout: the Unix time at which it began. 0 for a dry run."""
        return (self.recorded.begun_at or 0) // 1000 if self.recorded else 0


def pay_period(
    cluster: Asker,
    settings: PayoutSettings,
    name: str,
    period_name: str | None = None,
    *,
    pool: str | None = None,
    files: FileRequest = NO_FILES,
    dry_run: bool = False,
    mark_paid: bool = False,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Preview, make or resume a payout. For a complete payout, return its recorded amounts and files again.

    period_name: may be omitted for an existing payout. pool: replaces the plan's pool.
    mark_paid: first record that an existing payout's money is sent.
    Raises ClusterError, ConfigError, PlanError and PaymentFileError."""
    # Refuse every fault that is known before anything is claimed.
    known = find_payout(cluster, name)
    if mark_paid:
        runs.check_period(known, period_name)
    if dry_run:
        period = find_period(cluster, period_name or (known.period if known else ""), progress)
    else:
        period = _payable_period(cluster, name, period_name, known, progress)
    resumed = None if dry_run else known
    plan = frozen_plan(resumed) if resumed else plan_of(settings, pool)
    any_unit = known is not None and safe.takes_any_unit(known.rules)
    payment_files.check(files, settings, plan, any_unit=any_unit)
    wrong_length = [] if resumed else _wrong_length(settings, pool, period, plan)
    if wrong_length and not dry_run:
        raise PlanError(wrong_length[0])
    if mark_paid and not dry_run:
        cluster.ask("REWARD", "PAID", name)
        resumed = find_payout(cluster, name)

    # Compute. A dry run ends here, and a plan or a login that fails does so before anything is claimed.
    settlement, before = Settlement(cluster, period, progress), (known.followers or 0) if known else 0
    if resumed:
        payout, run = resumed, runs.standing(resumed)
    else:
        result = settlement.compute(plan)
        if dry_run:
            run = _dry_run(period)._replace(claims=_claims(result), claimed_before=before)
            warnings = [*money_list.warnings(period, plan, result), *settlement.warnings, *wrong_length]
            return PeriodPayout(name, run, period, plan, result, warnings)
        payout, run = runs.start(cluster, "PERIOD", "START", name, period.name, _json(plan))
        if payout.period != period.name:
            raise ClusterError(f"another run has just taken the name '{name}': see `payouts`")

    # Claim the points, compute again now that nobody else can claim them, and record the amounts.
    note = run.note + runs.PAY_ONCE * (run.state == "continued") + _plan_note(settings, pool, plan)
    plan = frozen_plan(payout)  # another run may have begun the payout first, under another plan
    if not payout.complete_at:
        runs.all_claims(cluster, "PAYOUT", name, progress=progress)
        payout = _record(cluster, name, period, plan, settlement.compute(plan), progress)

    # Read back, so that every run returns what the ledger has recorded.
    result = settlement.recorded(payout)
    warnings = [*money_list.warnings(period, plan, result), *settlement.warnings]
    if resumed:
        warnings += (f"{each}. This payout keeps its recorded plan" for each in ambiguities(settings))
    run = run._replace(
        note=note,
        claims=_claims(result),
        claimed_before=before,
        to_pay=run.state != "paid",
        repeated=not mark_paid and (run.repeated or period.payout is not None),
    )

    # Assemble the payment files.
    assembled = None
    if files.names:
        payment_files.check(files, settings, plan, any_unit=any_unit)
        order = files.order(name, period.name, plan.currency, payout.begun_at or 0, settings)
        assembled = payment_files.assemble(files, order, result.payments, any_unit=any_unit)
    return PeriodPayout(name, run, period, plan, result, warnings, payout, assembled)


def _payable_period(
    cluster: Asker, name: str, typed: str | None, known: Payout | None, progress: Progress
) -> Period:
    """Return the period, unless it is still running, or it or the name belongs to another payout."""
    if known and known.paid_at and not known.sha256 and not typed:
        # Restored from its list, perhaps into a backup that does not have the period.
        unknown = Period(known.period, 0, 0, "UTC", 0, "expired", None, known.name)
        return next((each for each in list_periods(cluster) if each.name == known.period), unknown)
    period = find_period(cluster, typed or (known.period if known else ""), progress)
    if known and known.undone is not None:
        raise ClusterError(f"payout '{known.name}' was undone: choose another name")
    if known and known.period != period.name:
        pays = f"period {known.period}" if known.period else "balances, not a period"
        raise ClusterError(f"payout '{known.name}' exists and pays {pays}: choose another name")
    if period.payout not in (None, name):
        raise ClusterError(f"period {period.name} already has the payout '{period.payout}': use that name")
    if period.state == "running" and not known:
        raise ClusterError(
            f"period {period.name} runs until {period.local(period.until)} ({period.zone}): "
            "pay it then, or add --dry-run to preview the amounts so far"
        )
    return period


def _wrong_length(settings: PayoutSettings, pool: str | None, period: Period, plan: Plan) -> list[str]:
    """Return the problem if, for example, a day would be paid with a month's pool or rate."""
    has_rate_by_time = plan.rate is not None and plan.basis == "time"
    if period.kind == settings.period or not (has_rate_by_time or (plan.pool and pool is None)):
        return []
    problem = (
        f"period {period.name} is a {period.kind}, but the plan's amounts are for a {settings.period}: "
        f"pay it with a plan that has `period: {period.kind}`. The nodes take a new payouts.period when they "
        "restart"
    )
    return [problem]


def _dry_run(period: Period) -> Run:
    note = runs.DRY_RUN.note
    if period.state == "running":
        note += "; the period so far"
    if period.payout:
        note += f"; period {period.name} already has the payout '{period.payout}'"
    return runs.DRY_RUN._replace(note=note, repeated=period.payout is not None)


def _plan_note(settings: PayoutSettings, pool: str | None, frozen: Plan) -> str:
    try:
        is_same = plan_of(settings, pool) == frozen
    except ConfigError:
        is_same = pool is None
    return "" if is_same else ". The plan is that of the first run, not the one given now"


def _record(
    cluster: Asker, name: str, period: Period, plan: Plan, result: Result, progress: Progress
) -> Payout:
    """Store the amounts in the ledger, and return the complete payout."""
    sha256, pages = record.sha256_of(record.encode(name, period.info, plan, result)), list(_pages(result))
    for number, page in enumerate(pages):
        cluster.ask("PERIOD", "RECORD", name, sha256, str(number), _json(page))
        progress("recording the amounts", number + 1, len(pages))
    return as_payout(cluster.ask("PERIOD", "COMMIT", name, sha256, str(len(pages)), _json(result.totals)))


def _pages(result: Result) -> Iterator[Page]:
    for table in Page.__struct_fields__:
        rows = getattr(result, table)
        for begin in range(0, len(rows), ROWS_A_PAGE):
            yield Page(**{table: tuple(rows[begin : begin + ROWS_A_PAGE])})


def _json(value: msgspec.Struct) -> str:
    return msgspec.json.encode(value).decode()


def _claims(result: Result) -> list[Claim]:
    points: dict[str, int] = {}
    for line in result.lines:
        points[line.follower] = points.get(line.follower, 0) + line.payable_points
    return [(follower, each) for follower, each in points.items() if each]
