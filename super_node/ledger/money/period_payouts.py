"""A payout of money. PERIOD START freezes the period's plan, and REWARD PAYOUT claims its points. The client
computes the amounts and sends them in pages with PERIOD RECORD. PERIOD COMMIT completes the payout, and the
ledger books it. A payout of what is owed begins with MONEY OWED instead, and has no period and no points.

Every later run reads the recorded result with MONEY PAGE, so it does not depend on later changes.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Annotated, NamedTuple

import msgspec

from super_node.commands import MOST, OK, READ, WRITE, RefusedError, Reply
from super_node.ledger import arguments, versioned
from super_node.ledger.arguments import PayoutName, RunId, integer, integer_named, json_named
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.money import back_pay, booking, budget
from super_node.ledger.money.books import CheckedPage
from super_node.ledger.money.payments import PageRow, ResultPage, Sums
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import MAX_PLAN_BYTES, Plan, read_plan
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points import payouts
from super_node.ledger.points.claims import OfPeriod, PayoutRecord, key
from super_node.ledger.points.payout_replies import PayoutSummary
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_PAGES = 20_000
_SHA256 = re.compile(rb"[0-9a-f]{64}")

_admin = partial(handler, kind=WRITE, group="rewards", admin=True)


class _MoneyPayout(NamedTuple):
    """A payout of money that is not undone."""

    record: PayoutRecord
    of_period: OfPeriod


def _parse_payout(ledger: Ledger, _context: Context, raw_name: bytes) -> _MoneyPayout:
    name = arguments.claim_id(raw_name, "payout")
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None:
        raise RefusedError(f"ERR '{name}' is not the payout of a period")
    payouts.check_not_undone(record)
    return _MoneyPayout(record, record.of_period)


def _parse_sha256(raw: bytes) -> str:
    if _SHA256.fullmatch(raw) is None:
        raise RefusedError("ERR invalid sha256: give 64 hexadecimal digits in lower case")
    return raw.decode()


def _parse_result_page(_ledger: Ledger, context: Context, raw: bytes) -> ResultPage:
    if context.rules < Rules.DRAFT_PERIODS:
        return _parse_page_before_rules_11(raw, context.rules)
    return arguments.json(raw, ResultPage, "page")


def _parse_page_before_rules_11(raw: bytes, rules: int) -> ResultPage:
    """Return a page, and refuse all that the release of these rules refuses."""
    page: ResultPage = versioned.upgrade(arguments.json(raw, versioned.type_at(ResultPage, rules), "page"))
    if rules < Rules.BOOKS and any(line.weight_ms > MOST for line in page.lines):
        raise RefusedError("ERR invalid page: the JSON does not have the documented fields")
    return page


_KnownPayout = Annotated[_MoneyPayout, WithLedger(_parse_payout)]
_Sha256 = Annotated[str, _parse_sha256]
_ResultPage = Annotated[ResultPage, WithLedger(_parse_result_page)]
_PageNumber = Annotated[int, integer_named("page", low=0, high=MAX_PAGES - 1)]
_PageCount = Annotated[int, integer_named("pages", low=0, high=MAX_PAGES)]
_Totals = Annotated[Sums, json_named("totals", Sums)]


@_admin(
    "PERIOD START name period plan run",
    help="Begins the payout of a closed period unless the name exists, and returns the payout's state",
)
def start(
    ledger: Ledger, context: Context, name: PayoutName, raw_period: bytes, raw_plan: bytes, run: RunId
) -> PayoutSummary:
    """A payout builds on the amounts that the previous one has carried, so only one may be unfinished."""
    requested_plan = arguments.line(raw_plan, "the plan", MAX_PLAN_BYTES)
    if name in ledger.payouts:
        return payouts.describe_payout(ledger, name)

    period = _payable_period(ledger, context, raw_period)
    change = ledger.plans.at(period.begins_at)
    period_plan = read_plan(change.plan) if change else None
    if change is None or period_plan is None:
        _begin(ledger, context, name, run, OfPeriod(period.name, requested_plan))
    elif pool := _other_pool(period_plan, read_plan(requested_plan)):
        plan = msgspec.json.encode(msgspec.structs.replace(period_plan, pool=pool)).decode()
        _begin(ledger, context, name, run, OfPeriod(period.name, plan))
        before = {"name": name, "pool": period_plan.pool}
        ledger.audit(context, AuditAction.PAYOUT_POOL, before, {"name": name, "pool": pool})
    else:
        _begin(ledger, context, name, run, OfPeriod(period.name, change.plan))
    return payouts.describe_payout(ledger, name)


@_admin(
    "PERIOD OVERRIDE name period plan run",
    granted_with="period|start",
    help="Begins a payout as PERIOD START does, but under the given plan instead of the period's",
)
def override(
    ledger: Ledger, context: Context, name: PayoutName, raw_period: bytes, raw_plan: bytes, run: RunId
) -> PayoutSummary:
    """An approver relies on the period's plan, so a cluster that requires approval takes only other pools."""
    plan = _valid_plan(raw_plan)
    if name in ledger.payouts:
        return payouts.describe_payout(ledger, name)

    period = _payable_period(ledger, context, raw_period)
    change = ledger.plans.at(period.begins_at)
    changes_only_pools = change is not None and _without_pools(change.plan) == _without_pools(plan)
    is_approvable = changes_only_pools and context.rules >= Rules.GROUP_POOLS
    if ledger.requires_approval(context.at_ms) and not is_approvable:
        raise RefusedError("ERR payouts require approval, so only `plan set` can change a period's plan")
    _begin(ledger, context, name, run, OfPeriod(period.name, plan))

    before = {"name": name, "plan": change.plan if change else None}
    ledger.audit(context, AuditAction.PAYOUT_PLAN, before, {"name": name, "plan": plan})
    return payouts.describe_payout(ledger, name)


def _without_pools(text: str) -> Plan | None:
    """Return a plan with 0 in each pool that it has."""
    plan = read_plan(text)
    if plan is None:
        return None
    replace = msgspec.structs.replace
    budgets = tuple(replace(budget, pool=budget.pool and "0") for budget in plan.budgets or ())
    return replace(plan, pool=plan.pool and "0", budgets=budgets)


def _payable_period(ledger: Ledger, context: Context, raw: bytes) -> Period:
    period = readable_period(ledger, context, raw)
    if period.closed_at is None:
        raise RefusedError(f"ERR period {period.name} is not closed yet")
    _require_unpaid(ledger, period)
    booking.require_no_unfinished_payout(ledger)
    return period


def _valid_plan(raw: bytes) -> str:
    plan = arguments.line(raw, "the plan", MAX_PLAN_BYTES)
    if read_plan(plan) is None:
        raise RefusedError("ERR invalid plan: the JSON does not have the documented fields")
    return plan


def _other_pool(period_plan: Plan, requested: Plan | None) -> str | None:
    """Return the requested pool if it replaces the period's. PERIOD START changes nothing else in a plan."""
    if requested is None or requested.pool == period_plan.pool:
        return None
    if requested.currency != period_plan.currency or requested.decimals != period_plan.decimals:
        return None
    return requested.pool


@_admin(
    "MONEY OWED name plan run",
    granted_with="period|start",
    help="Begins a payout of what is owed unless the name exists, and returns the payout's state",
)
def start_owed(
    ledger: Ledger, context: Context, name: PayoutName, raw_plan: bytes, run: RunId
) -> PayoutSummary:
    """Only the plan's currency and decimals count."""
    plan = _valid_plan(raw_plan)
    if name not in ledger.payouts:
        booking.require_no_unfinished_payout(ledger)
        _begin(ledger, context, name, run, OfPeriod("", plan))
    return payouts.describe_payout(ledger, name)


def _begin(ledger: Ledger, context: Context, name: str, run: str, of_period: OfPeriod) -> None:
    payouts.begin_payout(ledger, context, name, 1, members=False, run=run, of_period=of_period)
    ledger.books.checked.clear()


def _require_unpaid(ledger: Ledger, period: Period) -> None:
    for paid_period, other in payouts_by_period(ledger).items():
        if other.undone is not None:
            raise RefusedError(f"ERR payout '{other.name}' is half undone: finish that first")
        if paid_period == period.name:
            raise RefusedError(
                f"ERR period {period.name} already has the payout '{other.name}': use that name"
            )
        if other.complete_at is None:
            raise RefusedError(f"ERR payout '{other.name}' is not complete: finish or undo it first")


@_admin(
    "PERIOD RECORD name sha256 page json",
    help="Stores a page of the result of a period's payout, unless the payout is complete",
)
def record_page(
    ledger: Ledger,
    context: Context,
    payout: _KnownPayout,
    sha256: _Sha256,
    number: _PageNumber,
    page: _ResultPage,
) -> Reply:
    if payout.record.complete_at is None:
        if context.rules >= Rules.BOOKS:
            booking.require_current(ledger)
            back_pay.require_unpaid(ledger, page.back_pay)
            ledger.books.checked[number] = budget.check_page(ledger, payout.of_period, sha256, page.payments)
        put_page(ledger, PageRow(payout.record.name, number, sha256, page.pack(), context.index))

    ledger.events.worked_on += len(page.lines) + len(page.back_pay) + len(page.payments)
    return OK


def put_page(ledger: Ledger, row: PageRow) -> None:
    """Keep a page of a result, here and in MongoDB."""
    ledger.pay_pages[key(str(row.page), row.payout)] = row
    ledger.for_mongodb(row)


@_admin(
    "PERIOD COMMIT name sha256 pages totals",
    help="Completes a period's payout unless it is complete, and returns its state",
)
def commit(
    ledger: Ledger,
    context: Context,
    payout: _KnownPayout,
    sha256: _Sha256,
    pages: _PageCount,
    totals: _Totals,
) -> PayoutSummary:
    """Require every page to have this hash, so that concurrent runs cannot mix different results."""
    name = payout.record.name
    if payout.record.complete_at is not None:
        return payouts.describe_payout(ledger, name)

    ledger.lineage.require_not_superseded()
    if ledger.payouts[name].done < ledger.payouts[name].total:
        raise RefusedError(f"ERR payout '{name}' has not claimed all points yet")
    if not has_pages(ledger, name, sha256, pages):
        raise _other_run_error(name)
    if context.rules >= Rules.BOOKS:
        checked_pages = _checked_pages(ledger, name, sha256, pages)
        booking.require_current(ledger)
        budget.check_totals(ledger, payout.of_period, checked_pages, totals, context.rules)
        ledger.books.checked.clear()

    of_period = msgspec.structs.replace(payout.of_period, sha256=sha256, pages=pages, totals=totals)
    # This also begins the booking: see booking.payout_changed.
    payouts.complete(ledger, context, msgspec.structs.replace(payout.record, of_period=of_period))
    return payouts.describe_payout(ledger, name)


def _checked_pages(ledger: Ledger, name: str, sha256: str, pages: int) -> list[CheckedPage]:
    """Return the sums of each page of the result with this hash. Raises RefusedError."""
    checked_pages = []
    for number in range(pages):
        page = ledger.books.checked.get(number)
        if page is None or page.sha256 != sha256:
            raise _other_run_error(name)
        checked_pages.append(page)
    return checked_pages


def _other_run_error(name: str) -> RefusedError:
    return RefusedError(f"ERR another run has recorded other amounts for payout '{name}': run it again")


def has_pages(ledger: Ledger, name: str, sha256: str, pages: int) -> bool:
    """Whether the ledger holds all pages of the result with this hash."""
    rows = (ledger.pay_pages.get(key(str(number), name)) for number in range(pages))
    return all(row is not None and row.sha256 == sha256 for row in rows)


@_admin(
    "MONEY PAGE name page [CORRECTIONS]",
    kind=READ,
    slow=True,
    nested=False,
    granted_with="period|page",
    help="Returns a page of the recorded result of a payout of money as JSON",
)
def read_page(
    ledger: Ledger, _context: Context, raw_name: bytes, raw_number: bytes, *, corrections: bool = False
) -> bytes:
    page = _recorded_page(ledger, raw_name, raw_number)
    if not corrections:
        lines = tuple(line.with_corrections_applied() for line in page.lines)
        page = msgspec.structs.replace(page, lines=lines)
    return msgspec.json.encode(page)  # not as_json: CORRECTIONS selects a line's fields, and the rules do not


def _recorded_page(ledger: Ledger, raw_name: bytes, raw_number: bytes) -> ResultPage:
    name = arguments.claim_id(raw_name, "payout")
    number = integer(raw_number, "page", low=0)
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None or number >= record.of_period.pages:
        raise RefusedError(f"ERR payout '{name}' has no recorded page {number}")
    return ResultPage.unpack(ledger.pay_pages[key(str(number), name)].content)
