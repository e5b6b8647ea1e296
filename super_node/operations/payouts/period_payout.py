"""Pays a closed period under its pay plan. ledger/money/period_payouts.py describes the commands."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from super_node.ledger.money.book_replies import BookedPayout, ListedPayment
from super_node.ledger.money.journal import is_zero
from super_node.ledger.money.payment_states import OPEN_STATES, PaymentState
from super_node.ledger.money.payments import ROWS_A_PAGE, Page
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import ClaimedPoints, PayoutDescription
from super_node.ledger_client.reward import decode_payout
from super_node.operations.payouts import payment_files, runs
from super_node.operations.payouts.concern import Code, Concern, warning
from super_node.operations.payouts.lookups import find_payout, frozen_plan, list_payouts, list_periods
from super_node.operations.payouts.old_books import finish_booking, read_payments, read_payout_state
from super_node.operations.payouts.payment_files import NO_FILES, FileRequest
from super_node.operations.payouts.periods import find_period
from super_node.operations.payouts.runs import Run
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.plans import choose_plan, effective_variables
from super_node.pay import record
from super_node.pay.compute import PlanError, Result
from super_node.pay.period_text import local_time
from super_node.pay.plan import Plan, in_words
from super_node.pay.record import PeriodInfo
from super_node.pay.variables import NO_VARIABLES, PlanVariables
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import worded
from super_node.settings import ConfigError, PayoutSettings, ambiguities


class PeriodPayout(NamedTuple):
    """The outcome of `pay_period` and `pay_owed`. unit: what the plan's amounts are for.

    is_checked: the amounts need not be recomputed before an export, as when this run has computed them."""

    name: str
    run: Run
    period: ListedPeriod
    plan: Plan
    result: Result
    noted: list[Concern]  # what only this run can know; `concerns` returns the whole list
    unit: str = ""
    recorded: PayoutDescription | None = None  # None for a dry run
    is_checked: bool = False
    books: BookedPayout | None = None  # None for a dry run, or while the cluster has no books
    payments: list[ListedPayment] = []  # noqa: RUF012  # never changed

    @property
    def serial(self) -> int:
        """A number that is larger for a later payout: the Unix time at which it began. 0 for a dry run."""
        return (self.recorded.begun_at or 0) // 1000 if self.recorded else 0

    @property
    def needs_approval(self) -> bool:
        """Whether a second user must approve the payout before its export."""
        return self.books is not None and self.books.lacks_approval and not self.books.is_paid_as_approved

    @property
    def states(self) -> dict[str, str]:
        """The payments' states by owner. It is empty until any of them has left the state due."""
        states: dict[str, str] = {each.owner: each.state for each in self.payments}
        return states if set(states.values()) - {PaymentState.DUE} else {}

    @property
    def holders(self) -> dict[str, str]:
        """By owner, the account holder that a file would name, if that is not the owner."""
        names = {each.owner: each.name for each in self.result.payments}
        recipients = (each.recipient for each in self.payments if each.recipient)
        return {each.owner: each.name for each in recipients if each.name != names[each.owner]}

    @property
    def listed(self) -> Result:
        """The result with the accounts that the payments go to, which an owner may have replaced since."""
        accounts = {each.owner: each.account for each in self.payments}
        rows = [
            each
            if accounts.get(each.owner, each.account) == each.account
            else msgspec.structs.replace(each, account=accounts[each.owner])
            for each in self.result.payments
        ]
        return msgspec.structs.replace(self.result, payments=rows)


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
    reviewed: str | None = None,
    progress: Progress = quiet,
) -> PeriodPayout:
    """Preview, make or resume a payout. For a complete payout, return its recorded amounts again.

    period_name: may be omitted for an existing payout. pool, variables: replace those parts of the plan.
    files: those that will be exported; a payout that they cannot express is not begun. mark_paid: first
    record that an existing payout's money is sent. reviewed: record only amounts with this runs.fingerprint.
    writes_list: the amounts go into a spreadsheet, from which somebody may pay.

    Raises ClusterError, ConfigError, PlanError and PaymentFileError."""
    # Refuse every fault that is known before anything is claimed.
    known = find_payout(cluster, name)
    if mark_paid:
        runs.check_exists(known, name)
        runs.check_period(known, period_name)
    if dry_run:
        period = find_period(cluster, period_name or (known.period if known else ""), progress)
        settlement = Settlement(cluster, period, progress)
        return _preview(settings, name, settlement, pool, variables, files, known)
    period = _payable_period(cluster, name, period_name, known, progress)
    settlement = Settlement(cluster, period, progress)
    first: _Computed | None = None
    if known:
        warnings = [f"{each}. This payout keeps its recorded plan" for each in ambiguities(settings)]
        payout = runs.settle_payments(cluster, name, progress) if mark_paid else known
        run = runs.standing(payout)
    else:
        plan, unit, warnings = choose_plan(settlement.period_plan, settings, pool, variables)
        payment_files.check(files, settings, plan)
        if problem := _wrong_length(unit, pool, period, plan):
            raise PlanError(problem[0])
        payout, run, first = _begin(cluster, settlement, name, plan, variables, reviewed)

    # Claim the points, and record the amounts. Another run may have begun the payout under another plan.
    plan, result = frozen_plan(payout), None
    if files.names or writes_list:
        _refuse_other_plan(settlement, settings, pool, variables, payout)
    if not payout.complete_at:
        payout, result = _complete(cluster, settlement, payout, first, reviewed, progress)

    is_checked = result is not None
    result = result or settlement.recorded(payout)
    run = _finished(run, result, known, _plan_note(settlement, settings, pool, variables, plan))
    run = run._replace(repeated=not mark_paid and (run.repeated or period.payout is not None))
    noted = noted_by(settlement, warnings)
    return with_books(cluster, PeriodPayout(name, run, period, plan, result, noted, "", payout, is_checked))


def _finished(run: Run, result: Result, known: PayoutDescription | None, plan_note: str) -> Run:
    note = run.note
    if run.state == "continued":
        note += runs.PAY_ONCE
    return run._replace(
        note=note + plan_note,
        claims=_claims(result),
        claimed_before=(known.followers or 0) if known else 0,
        to_pay=run.state != "paid",
    )


def noted_by(settlement: Settlement, about_plan: Iterable[str] = ()) -> list[Concern]:
    """Return the warnings that arose from computing the amounts and from choosing the plan."""
    return [
        *(warning(Code.EARLIER_PERIODS, text) for text in settlement.warnings),
        *(warning(Code.PLAN, text) for text in about_plan),
    ]


def _begin(
    cluster: Asker,
    settlement: Settlement,
    name: str,
    plan: Plan,
    variables: PlanVariables,
    reviewed: str | None,
) -> tuple[PayoutDescription, Run, _Computed]:
    """Begin a payout. Compute it first, so that a faulty plan or a missing permission claims nothing."""
    first = _Computed(_inputs(cluster, name), plan, settlement.compute(plan))
    runs.check_reviewed(first.result, reviewed)
    planned = settlement.period_plan
    command = "OVERRIDE" if variables.keys and planned and planned.is_overridden_by(plan) else "START"
    payout, run = runs.start(cluster, "PERIOD", command, name, settlement.period.name, _json(plan))
    if payout.period != settlement.period.name:
        raise ClusterError(f"another run has just taken the name '{name}': see `payouts`")
    return payout, run, first


def _complete(
    cluster: Asker,
    settlement: Settlement,
    payout: PayoutDescription,
    first: _Computed | None,
    reviewed: str | None,
    progress: Progress,
) -> tuple[PayoutDescription, Result | None]:
    """Return the complete payout, and its result unless another run has recorded another one."""
    name, plan = payout.name, frozen_plan(payout)
    claims = dict(runs.all_claims(cluster, "PAYOUT", name, progress=progress))
    is_valid = first is not None and (first.plan, dict(_claims(first.result))) == (plan, claims)
    result = (
        first.result
        if first and is_valid and first.inputs == _inputs(cluster, name)
        else settlement.compute(plan)
    )
    runs.check_reviewed(result, reviewed)
    sha256 = record.sha256_of(record.encode(name, PeriodInfo.of(settlement.period), plan, result))
    payout = record_result(cluster, name, sha256, result, progress)
    return payout, result if payout.sha256 == sha256 else None


class _Computed(NamedTuple):
    """A result from before the payout began. It still holds if the inputs and the claimed points are the
    same. The ledger checks the balances and the accounts."""

    inputs: object
    plan: Plan
    result: Result


def _inputs(cluster: Asker, name: str) -> object:
    """Return what changes with a correction or with another payout."""
    corrections = [(each.name, each.corrected_at) for each in list_periods(cluster)]
    return corrections, [each for each in list_payouts(cluster) if each.name != name]


def with_books(cluster: Asker, payout: PeriodPayout) -> PeriodPayout:
    """Return a complete payout with the states of its payments."""
    if (books := read_payout_state(cluster, payout.name)) is None:
        return payout
    payments = read_payments(cluster, "PAYOUT", payout.name)
    wanted = {each.owner: each.amount for each in payout.result.payments if not is_zero(each.amount)}
    booked = {each.owner: each.amount for each in payments}
    if payout.is_checked and booked != wanted:  # the ledger cannot check a result's hash
        raise ClusterError(f"another run has recorded other amounts for payout {payout.name}: run this again")
    run = payout.run
    if payments and not any(each.state in OPEN_STATES for each in payments):  # all have come back
        run = run._replace(to_pay=False)
    return payout._replace(run=run, books=books, payments=payments)


def _preview(
    settings: PayoutSettings,
    name: str,
    settlement: Settlement,
    pool: str | None,
    variables: PlanVariables,
    files: FileRequest,
    known: PayoutDescription | None,
) -> PeriodPayout:
    """A period that has a payout cannot be paid again, so its dry run shows what the settings' plan would
    do."""
    period = settlement.period
    plan, unit, warnings = choose_plan(
        settlement.period_plan, settings, pool, variables, prefer_settings=period.payout is not None
    )
    payment_files.check(files, settings, plan)
    result = settlement.compute(plan)
    run = _dry_run(period)._replace(
        claims=_claims(result), claimed_before=(known.followers or 0) if known else 0
    )
    warnings += _wrong_length(unit, pool, period, plan)
    return PeriodPayout(name, run, period, plan, result, noted_by(settlement, warnings), unit)


def _payable_period(
    cluster: Asker, name: str, typed: str | None, known: PayoutDescription | None, progress: Progress
) -> ListedPeriod:
    """Return the period, unless it is still running, or it or the name belongs to another payout."""
    if known and known.paid_at and not known.sha256 and not typed:
        # Restored from its list, perhaps into a backup that does not have the period.
        unknown = ListedPeriod.unknown(known.period, known.name)
        return next((each for each in list_periods(cluster) if each.name == known.period), unknown)
    period = find_period(cluster, typed or (known.period if known else ""), progress)
    if known and known.undone is not None:
        raise ClusterError(f"payout '{known.name}' was undone: choose another name")
    if known and known.period != period.name:
        pays = f"period {known.period}" if known.period else "balances, not a period"
        raise ClusterError(f"payout '{known.name}' exists and pays {pays}: choose another name")
    if period.payout not in (None, name):
        raise ClusterError(
            f"period {period.name} already has the payout '{period.payout}'"
            + worded(": use that name", page="")
        )
    if period.state == "running" and not known:
        raise ClusterError(
            f"period {period.name} runs until {local_time(period, period.until)} ({period.zone}): "
            + worded("pay it then, or add --dry-run to preview the amounts so far", page="pay it then")
        )
    return period


def _wrong_length(unit: str, pool: str | None, period: ListedPeriod, plan: Plan) -> list[str]:
    """Return the problem if, for example, a day would be paid with a month's pool or rate."""
    has_rate_by_time = plan.rate is not None and plan.basis == "time"
    if period.kind == unit or not (has_rate_by_time or plan.budgets or (plan.pool and pool is None)):
        return []
    problem = (
        f"period {period.name} is a {period.kind}, but the plan's amounts are for a {unit}: give it a plan "
        + worded(
            f"with `period: {period.kind}`, using `plan set FILE --from {period.name}`",
            page="of its own",
        )
    )
    return [problem]


def _dry_run(period: ListedPeriod) -> Run:
    note = runs.DRY_RUN.note
    if period.state == "running":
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
    planned, frozen = settlement.period_plan, frozen_plan(payout)
    if planned and variables.configure_nodes(settings, planned.configured):
        variables = NO_VARIABLES
    elif planned:
        variables, _ = effective_variables(planned, settings, pool, variables)
    if payout.complete_at and not payout.sha256:  # restored from its list, which has no plan
        return
    if variables.apply(frozen, settings, pool) != frozen:
        given = [worded("--pool", page="the pool") if pool else "", variables.names]
        raise PlanError(
            f"payout '{payout.name}' exists with another plan: {in_words(frozen, settlement.period.kind)} To "
            f"export its amounts, omit {', '.join(filter(None, given))}. To pay other amounts, undo it"
        )


def _plan_note(
    settlement: Settlement, settings: PayoutSettings, pool: str | None, variables: PlanVariables, frozen: Plan
) -> str:
    try:
        is_same = choose_plan(settlement.period_plan, settings, pool, variables).plan == frozen
    except ConfigError:
        is_same = pool is None
    return "" if is_same else ". The plan is that of the first run, not the one given now"


def record_result(
    cluster: Asker, name: str, sha256: str, result: Result, progress: Progress
) -> PayoutDescription:
    """Store the amounts in the ledger, have it book them, and return the complete payout."""
    pages = list(_pages(result))
    for number, page in enumerate(pages):
        cluster.ask("PERIOD", "RECORD", name, sha256, str(number), _json(page))
        progress("recording the amounts", number + 1, len(pages))
    payout = decode_payout(
        cluster.ask("PERIOD", "COMMIT", name, sha256, str(len(pages)), _json(result.totals))
    )
    finish_booking(cluster, progress)
    return payout


def _pages(result: Result) -> Iterator[Page]:
    for table in Page.__struct_fields__:
        rows = getattr(result, table)
        for begin in range(0, len(rows), ROWS_A_PAGE):
            yield Page(**{table: tuple(rows[begin : begin + ROWS_A_PAGE])})


def _json(value: msgspec.Struct) -> str:
    return msgspec.json.encode(value).decode()


def _claims(result: Result) -> list[ClaimedPoints]:
    points: dict[str, int] = {}
    for line in result.lines:
        points[line.follower] = points.get(line.follower, 0) + line.payable_points
    return [(follower, each) for follower, each in points.items() if each]
