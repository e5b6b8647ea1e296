"""Pays a closed period under its pay plan. ledger/money/period_payouts.py describes the commands.

`pay_period` takes these steps. The ledger records steps 2 to 4, so a later run resumes an interrupted payout.

    1. Choose the plan, and compute the amounts. Settlement reads the figures, and calls pay/compute.py.
    2. Begin the payout, which freezes the plan.
    3. Claim the period's points, and compute the amounts again if their inputs have changed.
    4. Record the amounts. The ledger then books them as payments.

exports.py makes the payment files from those payments.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import date
from difflib import get_close_matches
from functools import partial
from typing import NamedTuple

import msgspec

from super_node.ledger.money.book_replies import BookedPayout, ListedPayment
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import ROWS_A_PAGE, ResultPage
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.payout_replies import ClaimedPoints, PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.books import zone_of_books
from super_node.operations.forecast import Forecast, Scenario
from super_node.operations.payouts import partial_periods, payment_files, runs, token_accounts
from super_node.operations.payouts.concern import Concern, ConcernCode, warning
from super_node.operations.payouts.lookups import frozen_plan, read_groups
from super_node.operations.payouts.partial_periods import UnnamedPool
from super_node.operations.payouts.payment_files import NO_FILES, FileRequest, PlanOrigin
from super_node.operations.payouts.periods import find_period
from super_node.operations.payouts.plan_advice import plan_advice
from super_node.operations.payouts.runs import Run, RunState
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.plans import Chosen, choose_plan, effective_variables
from super_node.pay import record
from super_node.pay.compute import PayoutResult, PlanError
from super_node.pay.period_text import local_time
from super_node.pay.plan import Plan, in_words
from super_node.pay.record import PeriodInfo
from super_node.pay.variables import NO_VARIABLES, PlanVariables
from super_node.raft.settings import ConfigError
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded
from super_node.settings import PayoutSettings, ambiguities


class PeriodPayout(NamedTuple):
    """The outcome of `pay_period` and `pay_owed`. unit: what the plan's amounts are for.

    is_checked: the amounts need not be recomputed before an export, as when this run has computed them."""

    name: str
    run: Run
    period: ListedPeriod
    plan: Plan
    result: PayoutResult
    noted: list[Concern]  # what only this run can know; `concerns` returns the whole list
    unit: str = ""
    recorded: PayoutDescription | None = None  # None for a dry run
    is_checked: bool = False
    books: BookedPayout | None = None  # None for a dry run, and until the payout is booked
    payments: list[ListedPayment] = []  # noqa: RUF012  # never changed
    unnamed_pool: UnnamedPool | None = None  # only a dry run can have one
    forecast: Forecast | None = None  # only the running period's dry run has one

    @property
    def serial(self) -> int:
        """A number that is larger for a later payout: the Unix time at which it began. 0 for a dry run."""
        if self.recorded is None:
            return 0
        return (self.recorded.begun_at or 0) // 1000

    @property
    def plan_origin(self) -> PlanOrigin:
        """Where the plan can be changed. The preview of an interrupted payout has a frozen plan too."""
        return PlanOrigin(self.period.name, self.name if self.recorded else self.period.payout or "")

    @property
    def needs_approval(self) -> bool:
        """Whether a second user must approve the payout before its export."""
        return self.books is not None and self.books.lacks_approval and not self.books.is_paid_as_approved

    @property
    def states(self) -> dict[str, PaymentState]:
        """The payments' states by owner. It is empty until any of them has left the state due."""
        states = {payment.owner: payment.state for payment in self.payments}
        if set(states.values()) == {PaymentState.DUE}:
            return {}
        return states

    @property
    def holders(self) -> dict[str, str]:
        """By owner, the account holder that a file would name, if that is not the owner."""
        names = {row.owner: row.name for row in self.result.payments}
        holders = {}
        for payment in self.payments:
            recipient = payment.recipient
            if recipient and recipient.name != names[recipient.owner]:
                holders[recipient.owner] = recipient.name
        return holders

    @property
    def redirected(self) -> dict[str, ListedPayment]:
        """By owner, the payments whose account was replaced after the payout was made."""
        recorded = {row.owner: row.account for row in self.result.payments}
        redirected = {}
        for payment in self.payments:
            if payment.account != recorded.get(payment.owner, payment.account):
                redirected[payment.owner] = payment
        return redirected

    @property
    def listed(self) -> PayoutResult:
        """The result with the accounts that the payments go to."""
        redirected = self.redirected
        rows = []
        for row in self.result.payments:
            if row.owner in redirected:
                rows.append(msgspec.structs.replace(row, account=redirected[row.owner].account))
            else:
                rows.append(row)
        return msgspec.structs.replace(self.result, payments=rows)


class _LedgerInputs(NamedTuple):
    """What can still change a closed period's amounts: a correction, or another payout."""

    corrected_at: dict[str, int | None]  # by period
    other_payouts: list[PayoutDescription]


class _Precomputed(NamedTuple):
    """A result from before the payout began. It still holds if the plan, the inputs and the claimed points
    are the same. The ledger checks the balances and the accounts."""

    inputs: _LedgerInputs
    plan: Plan
    result: PayoutResult


def pay_period(
    cluster: Asker,
    settings: PayoutSettings,
    name: str,
    period_name: str | None = None,
    *,
    pool: str | None = None,
    variables: PlanVariables = NO_VARIABLES,
    files: FileRequest = NO_FILES,
    writes_list: bool = False,
    dry_run: bool = False,
    mark_paid: bool = False,
    paid_on: date | None = None,
    reviewed: str | None = None,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Preview, make or resume a payout. For a complete payout, return its recorded amounts again.

    period_name: may be omitted for an existing payout. pool, variables: replace those parts of the plan.
    files: those that will be exported; a payout that they cannot express is not begun. mark_paid: first
    record that an existing payout's money was sent, on the day paid_on or else today. reviewed: record only
    amounts with this runs.fingerprint. writes_list: the amounts go into a spreadsheet, from which somebody
    may pay.

    Raises ClusterError, ConfigError, PlanError and PaymentFileError."""
    existing = LedgerClient(cluster).reward.find_payout(name)
    if mark_paid:
        runs.check_exists(existing, name)
        runs.check_period(existing, period_name)

    if dry_run:
        period = _requested_period(cluster, period_name, existing, progress)
        settlement = Settlement(cluster, period, progress)
        return _preview(cluster, settings, name, settlement, pool, variables, files, existing, progress)

    period = _payable_period(cluster, name, period_name, existing, progress)
    settlement = Settlement(cluster, period, progress)

    if existing is None:
        # Steps 1 and 2. Compute first, so that a faulty plan or a missing permission claims nothing.
        chosen = _choose_plan(settlement, settings, pool, variables)
        plan = chosen.plan
        warnings = chosen.warnings
        payment_files.check(files, settings, plan, PlanOrigin(period.name))
        precomputed = _Precomputed(_read_inputs(cluster, name), plan, settlement.compute(plan))
        if problem := _misfit(cluster, settlement, chosen, pool, precomputed.result):
            raise PlanError(problem)
        runs.check_reviewed(precomputed.result, reviewed)
        check_files(cluster, files, settings, precomputed.result)
        payout, run = _begin(cluster, settlement, name, plan)
    else:
        warnings = [
            f"{ambiguity}. This payout keeps its recorded plan" for ambiguity in ambiguities(settings)
        ]
        precomputed = None
        payout = runs.settle_payments(cluster, name, progress, paid_on) if mark_paid else existing
        run = runs.of_existing(payout, zone_of_books(cluster))

    # Only the frozen plan counts from here on: another run may have begun the payout under another plan.
    plan = frozen_plan(payout)
    if files.names or writes_list:
        _refuse_other_plan(settlement, settings, pool, variables, payout)

    # Steps 3 and 4
    own_result = None
    if not payout.complete_at:
        payout, own_result = _claim_and_record(cluster, settlement, payout, precomputed, reviewed, progress)

    # Report the amounts that the ledger has, whichever run has recorded them.
    result = own_result or settlement.recorded(payout)
    plan_note = "" if payout.is_from_list else _plan_note(settlement, settings, pool, variables, plan)
    run = _finished(run, result, existing, plan_note)
    was_begun_earlier = run.repeated or period.payout is not None
    outcome = PeriodPayout(
        name=name,
        run=run._replace(repeated=was_begun_earlier and not mark_paid),
        period=period,
        plan=plan,
        result=result,
        noted=noted_by(settlement, warnings),
        recorded=payout,
        is_checked=own_result is not None,
    )
    return with_books(cluster, outcome)


def _finished(run: Run, result: PayoutResult, existing: PayoutDescription | None, plan_note: str) -> Run:
    """Return the run with its claims and its final note."""
    note = run.note
    if run.state == RunState.CONTINUED:
        note += runs.PAY_ONCE
    return run._replace(
        note=note + plan_note,
        claims=_claims(result),
        claimed_before=_claimed_before(existing),
        to_pay=run.state != RunState.PAID,
    )


def _claimed_before(existing: PayoutDescription | None) -> int:
    """Return for how many followers earlier runs have claimed points."""
    if existing is None:
        return 0
    return existing.followers or 0


def noted_by(settlement: Settlement, about_plan: Iterable[str] = ()) -> list[Concern]:
    """Return the warnings that arose from computing the amounts and from choosing the plan."""
    concerns = [warning(ConcernCode.EARLIER_PERIODS, text) for text in settlement.warnings]
    concerns += [warning(ConcernCode.PLAN, text) for text in about_plan]
    return concerns


def _begin(cluster: Asker, settlement: Settlement, name: str, plan: Plan) -> tuple[PayoutDescription, Run]:
    """Begin the payout in the ledger, unless another run has just done so."""
    client = LedgerClient(cluster)
    run_id = runs.new_run_id()
    period_plan = settlement.period_plan
    if period_plan and period_plan.is_overridden_by(plan):
        payout = client.period.override(name, settlement.period.name, plan, run_id)
    else:
        payout = client.period.start(name, settlement.period.name, plan, run_id)

    if payout.period != settlement.period.name:
        raise ClusterError(f"another run has just taken the name '{name}': see `payouts`")
    return payout, runs.after_start(payout, run_id)


def _claim_and_record(
    cluster: Asker,
    settlement: Settlement,
    payout: PayoutDescription,
    precomputed: _Precomputed | None,
    reviewed: str | None,
    progress: Progress,
) -> tuple[PayoutDescription, PayoutResult | None]:
    """Return the complete payout and its result. The result is None if another run's result was recorded."""
    name = payout.name
    plan = frozen_plan(payout)
    claims = runs.all_claims(LedgerClient(cluster).reward.payout, name, progress)

    if (
        precomputed is not None
        and precomputed.plan == plan
        and dict(_claims(precomputed.result)) == dict(claims)
        and precomputed.inputs == _read_inputs(cluster, name)
    ):
        result = precomputed.result
    else:
        result = settlement.compute(plan)
    runs.check_reviewed(result, reviewed)

    sha256 = record.sha256_of(record.encode(name, PeriodInfo.of(settlement.period), plan, result))
    payout = record_result(cluster, name, sha256, result, progress)
    if payout.sha256 != sha256:
        return payout, None
    return payout, result


def _read_inputs(cluster: Asker, name: str) -> _LedgerInputs:
    client = LedgerClient(cluster)
    return _LedgerInputs(
        corrected_at={period.name: period.corrected_at for period in client.period.all_periods()},
        other_payouts=[payout for payout in client.reward.all_payouts() if payout.name != name],
    )


def with_books(cluster: Asker, payout: PeriodPayout) -> PeriodPayout:
    """Return a complete payout with the states of its payments."""
    money = LedgerClient(cluster).money
    books = money.payout(payout.name)
    if books is None:
        return payout

    payments = money.all_payments(payout=payout.name)
    if payout.is_checked:  # the ledger cannot check a result's hash
        expected = {row.owner: row.amount for row in payout.result.payments if not is_zero(row.amount)}
        if {payment.owner: payment.amount for payment in payments} != expected:
            raise ClusterError(
                f"another run has recorded other amounts for payout {payout.name}: run this again"
            )

    run = payout.run
    if payments and not any(payment.state.is_open for payment in payments):  # all have come back
        run = run._replace(to_pay=False)
    return payout._replace(run=run, books=books, payments=payments)


def _preview(
    cluster: Asker,
    settings: PayoutSettings,
    name: str,
    settlement: Settlement,
    pool: str | None,
    variables: PlanVariables,
    files: FileRequest,
    existing: PayoutDescription | None,
    progress: Progress,
) -> PeriodPayout:
    """Return a dry run. A period that has a payout cannot be paid again, so its dry run shows what the
    settings' plan would do."""
    period = settlement.period
    chosen = _choose_plan(settlement, settings, pool, variables, prefer_settings=period.payout is not None)
    plan, unit, warnings = chosen
    if unnamed := _unnamed_pool(settlement, plan, pool):
        plan = partial_periods.expected_plan(period, plan)
    payment_files.check(files, settings, plan, PlanOrigin(period.name, period.payout or ""))

    # An ended period can be paid now, even ahead of an earlier one. The running period is paid last.
    forecast = None
    if period.state == PeriodState.RUNNING:
        forecast = Forecast.for_review(cluster, period, plan, progress)
    scenario = Scenario(plans={period.name: plan})
    if forecast and forecast.unpaid_before(period, scenario):
        so_far = {period.name: forecast.recorded_shares(period)}
        result = forecast.payout(period, scenario._replace(shares=so_far))
    else:
        result = settlement.compute(plan)

    run = _dry_run(period)._replace(claims=_claims(result), claimed_before=_claimed_before(existing))
    if problem := _misfit(cluster, settlement, chosen, pool, result):
        warnings.append(problem)
    return PeriodPayout(
        name=name,
        run=run,
        period=period,
        plan=plan,
        result=result,
        noted=noted_by(settlement, warnings),
        unit=unit,
        unnamed_pool=unnamed,
        forecast=forecast,
    )


def _requested_period(
    cluster: Asker, typed: str | None, existing: PayoutDescription | None, progress: Progress
) -> ListedPeriod:
    """Return the period that the user has named, or else the existing payout's period."""
    if existing and not typed:
        return find_period(cluster, existing.period, progress)
    return find_period(cluster, typed or "", progress)


def _payable_period(
    cluster: Asker, name: str, typed: str | None, existing: PayoutDescription | None, progress: Progress
) -> ListedPeriod:
    """Return the period, unless it is still running, or it or the name belongs to another payout."""
    if existing and existing.paid_at and existing.is_from_list and not typed:
        # Restored from its list, perhaps into a backup that does not have the period.
        periods = {period.name: period for period in LedgerClient(cluster).period.all_periods()}
        return periods.get(existing.period) or ListedPeriod.unknown(existing.period, existing.name)

    period = _requested_period(cluster, typed, existing, progress)
    if existing and existing.undone is not None:
        raise ClusterError(f"payout '{existing.name}' was undone: choose another name")
    if existing and existing.period != period.name:
        pays = f"period {existing.period}" if existing.period else "balances, not a period"
        raise ClusterError(f"payout '{existing.name}' exists and pays {pays}: choose another name")

    if period.payout not in (None, name):
        fix = worded(": use that name", page="")
        raise ClusterError(f"period {period.name} already has the payout '{period.payout}'{fix}")
    if period.state == PeriodState.RUNNING and not existing:
        end = local_time(period, period.until)
        fix = worded("pay it then, or add --dry-run to preview the amounts so far", page="pay it then")
        raise ClusterError(f"period {period.name} runs until {end} ({period.zone}): {fix}")
    return period


def _choose_plan(
    settlement: Settlement,
    settings: PayoutSettings,
    pool: str | None,
    variables: PlanVariables,
    *,
    prefer_settings: bool = False,
) -> Chosen:
    """As `choose_plan`. In a partial period, --pool also covers the pools of groups."""
    choose = partial(
        choose_plan, settlement.period_plan, settings, variables=variables, prefer_settings=prefer_settings
    )
    chosen = choose(pool)
    if pool is None or not partial_periods.names_all_pools(settlement.period, chosen.plan):
        return chosen
    return chosen._replace(plan=partial_periods.with_total(choose(None).plan, pool))


def _unnamed_pool(settlement: Settlement, plan: Plan, pool: str | None) -> UnnamedPool | None:
    stored = settlement.period_plan.plan if settlement.period_plan else None
    return partial_periods.unnamed_pool(settlement.period, plan, stored, pool)


def _misfit(
    cluster: Asker, settlement: Settlement, chosen: Chosen, pool: str | None, result: PayoutResult
) -> str | None:
    """Return why the plan would pay the period wrongly, and the fix; None if the payout may begin."""
    period = settlement.period
    if problem := partial_periods.wrong_length(chosen.unit, pool, period, chosen.plan):
        return problem
    if unnamed := _unnamed_pool(settlement, chosen.plan, pool):
        return unnamed.problem(period)
    return _misspelled_group(cluster, period, chosen.plan, result)


def _misspelled_group(cluster: Asker, period: ListedPeriod, plan: Plan, result: PayoutResult) -> str | None:
    """Return the problem if a budget pays nobody, while a group with nearly its name has no budget."""
    budgeted = {budget.group for budget in plan.budgets or ()}
    unused = budgeted - {line.group for line in result.lines}
    if not unused:
        return None

    groups = read_groups(cluster)
    without_budget = {group.lower(): group for group in groups - budgeted if group}
    for group in sorted(unused - groups):
        for similar in get_close_matches(group.lower(), without_budget, n=1, cutoff=0.8):
            return (
                f"no service is in the group '{group}', but the group '{without_budget[similar]}' has no "
                f"budget: {plan_advice('that budget renamed or removed', period.name, '')}"
            )
    return None


def _dry_run(period: ListedPeriod) -> Run:
    note = runs.DRY_RUN.note
    if period.state == PeriodState.RUNNING:
        note += "; the period so far"
    if period.payout:
        note += f"; period {period.name} already has the payout '{period.payout}'"
    return runs.DRY_RUN._replace(note=note, repeated=period.payout is not None)


def _refuse_other_plan(
    settlement: Settlement,
    settings: PayoutSettings,
    pool: str | None,
    variables: PlanVariables,
    payout: PayoutDescription,
) -> None:
    """Raise PlanError if --pool or a variable contradicts the plan that the payout has frozen."""
    period_plan = settlement.period_plan
    frozen = frozen_plan(payout)
    if period_plan and variables.configure_nodes(settings, period_plan.configured):
        variables = NO_VARIABLES
    elif period_plan:
        variables, _ = effective_variables(period_plan, settings, pool, variables)

    if payout.complete_at and payout.is_from_list:  # a list has no plan
        return
    if pool is not None and partial_periods.names_all_pools(settlement.period, frozen):
        requested = partial_periods.with_total(variables.apply(frozen, settings, None), pool)
    else:
        requested = variables.apply(frozen, settings, pool)
    if requested == frozen:
        return

    overrides = []
    if pool:
        overrides.append(worded("--pool", page="the pool"))
    if variables.names:
        overrides.append(variables.names)
    raise PlanError(
        f"payout '{payout.name}' exists with another plan: {in_words(frozen, settlement.period.kind)} To "
        f"export its amounts, omit {', '.join(overrides)}. To pay other amounts, undo it"
    )


def _plan_note(
    settlement: Settlement, settings: PayoutSettings, pool: str | None, variables: PlanVariables, frozen: Plan
) -> str:
    is_given = pool is not None or bool(variables.keys)
    if not is_given and settlement.period_plan and settlement.period_plan.plan:
        return ""

    try:
        is_same = _choose_plan(settlement, settings, pool, variables).plan == frozen
    except ConfigError:
        is_same = pool is None
    if is_same:
        return ""
    return f". The plan is that of the first run, not the one {'given now' if is_given else 'in config.yaml'}"


def check_files(cluster: Asker, files: FileRequest, settings: PayoutSettings, result: PayoutResult) -> None:
    """Raise PaymentFileError if files are requested with a new payout, and none could have a payment."""
    if files.names:
        accounts = [payment.account for payment in result.payments]
        contracts = token_accounts.contracts_among(cluster, accounts, None, settings.token)
        payment_files.check_payments(files, result, contracts)


def record_result(
    cluster: Asker, name: str, sha256: str, result: PayoutResult, progress: Progress
) -> PayoutDescription:
    """Store the amounts in the ledger, have it book them, and return the complete payout."""
    client = LedgerClient(cluster)
    pages = list(_pages(result))
    for number, page in enumerate(pages):
        client.period.record(name, sha256, number, page)
        progress("recording the amounts", number + 1, len(pages))

    payout = client.period.commit(name, sha256, len(pages), result.totals)
    client.money.finish_booking(progress)
    return payout


def _pages(result: PayoutResult) -> Iterator[ResultPage]:
    """Split a result into pages. Readers expect the payments on the last pages."""
    for begin in range(0, len(result.lines), ROWS_A_PAGE):
        yield ResultPage(lines=tuple(result.lines[begin : begin + ROWS_A_PAGE]))
    for begin in range(0, len(result.back_pay), ROWS_A_PAGE):
        yield ResultPage(back_pay=tuple(result.back_pay[begin : begin + ROWS_A_PAGE]))
    for begin in range(0, len(result.payments), ROWS_A_PAGE):
        yield ResultPage(payments=tuple(result.payments[begin : begin + ROWS_A_PAGE]))


def _claims(result: PayoutResult) -> list[ClaimedPoints]:
    """Return the points that a result pays for. A follower has a line for each of its owners."""
    by_follower: dict[str, int] = {}
    for line in result.lines:
        by_follower[line.follower] = by_follower.get(line.follower, 0) + line.payable_points
    return [(follower, points) for follower, points in by_follower.items() if points]
