"""A payout of money. PERIOD START freezes the period's plan, and REWARD PAYOUT claims its points. The client
computes the amounts and sends them in pages with PERIOD RECORD. PERIOD COMMIT completes the payout, and the
ledger books it. A payout of what is owed begins with MONEY OWED instead, and has no period and no points.

Every later run reads the recorded result with MONEY PAGE, so it does not depend on later changes.
"""

from __future__ import annotations

import re
from functools import partial

import msgspec

from super_node.commands import MOST, OK, READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments, versioned
from super_node.ledger.arguments import integer
from super_node.ledger.money import approval, back_pay, booking, budget
from super_node.ledger.money.approval_commands import book_of
from super_node.ledger.money.payments import Page, PageRow, Sums
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import MAX_PLAN_BYTES, read_plan
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points import payouts
from super_node.ledger.points.claims import OfPeriod, PayoutRecord, key
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_PAGES = 20_000
_SHA256 = re.compile(rb"[0-9a-f]{64}")

_admin = partial(command, kind=WRITE, on=Ledger, group="rewards", admin=True, rules=Rules.PERIODS)


@_admin(
    "PERIOD START name period plan run",
    words=6,
    help="Begins the payout of a closed period unless the name exists, and returns the payout's state",
)
def start(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A payout builds on the amounts that the previous one has carried, so only one may be unfinished."""
    name, run = arguments.claim_id(words[2], "payout"), arguments.claim_id(words[5], "run")
    plan = arguments.line(words[4], "the plan", MAX_PLAN_BYTES)
    if name not in ledger.payouts:
        period = _payable_period(ledger, context, words[3])
        plan, pools = _plan_for(ledger, period, plan)
        _begin(ledger, context, name, run, OfPeriod(period.name, plan))
        if pools:
            ledger.audit(context, "payout.pool", *({"name": name, "pool": each} for each in pools))
    return payouts.describe(ledger, context, name)


@_admin(
    "PERIOD OVERRIDE name period plan run",
    words=6,
    rules=Rules.OVERRIDDEN_PLANS,
    granted_with="period|start",
    help="Begins a payout as PERIOD START does, but under the given plan instead of the period's",
)
def override(ledger: Ledger, context: Context, words: Words) -> Reply:
    """An approver relies on the period's plan, so a cluster that requires approval refuses it."""
    name, run = arguments.claim_id(words[2], "payout"), arguments.claim_id(words[5], "run")
    plan = _valid_plan(words[4])
    if name not in ledger.payouts:
        period = _payable_period(ledger, context, words[3])
        if ledger.requires_approval(context.at_ms):
            raise RefusedError("ERR payouts require approval, so only `plan set` can change a period's plan")
        _begin(ledger, context, name, run, OfPeriod(period.name, plan))
        own = ledger.plans.at(period.begins_at)
        before = {"name": name, "plan": own and own.plan}
        ledger.audit(context, "payout.plan", before, {"name": name, "plan": plan})
    return payouts.describe(ledger, context, name)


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


def _plan_for(ledger: Ledger, period: Period, given: str) -> tuple[str, tuple[str | None, ...]]:
    """Return the period's plan with the given plan's pool, and both pools if they differ. A period without a
    plan gets the given one."""
    change = ledger.plans.at(period.begins_at)
    own, other = read_plan(change.plan) if change else None, read_plan(given)
    if change is None or own is None:
        return given, ()
    if (
        other is None
        or other.pool in (None, own.pool)
        or (other.currency, other.decimals) != (own.currency, own.decimals)
    ):
        return change.plan, ()
    return msgspec.json.encode(msgspec.structs.replace(own, pool=other.pool)).decode(), (own.pool, other.pool)


@_admin(
    "MONEY OWED name plan run",
    words=5,
    rules=Rules.BOOKS,
    granted_with="period|start",
    help="Begins a payout of what is owed unless the name exists, and returns the payout's state",
)
def start_owed(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Only the plan's currency and decimals count."""
    name, run = arguments.claim_id(words[2], "payout"), arguments.claim_id(words[4], "run")
    plan = _valid_plan(words[3])
    if name not in ledger.payouts:
        booking.require_no_unfinished_payout(ledger)
        _begin(ledger, context, name, run, OfPeriod("", plan))
    return payouts.describe(ledger, context, name)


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
    words=6,
    help="Stores a page of the result of a period's payout, unless the payout is complete",
)
def record_page(ledger: Ledger, context: Context, words: Words) -> Reply:
    (record, of_period), sha256 = _of_period(ledger, words[2]), _sha256(words[3])
    number = integer(words[4], "page", low=0, high=MAX_PAGES - 1)
    page = _parse_page(words[5], context.rules)
    if record.complete_at is None:
        if context.rules >= Rules.BOOKS:
            booking.require_current(ledger)
            back_pay.require_unpaid(ledger, page.back_pay)
            ledger.books.checked[number] = budget.check_page(ledger, of_period, sha256, page.payments)
        put_page(ledger, PageRow(record.name, number, sha256, page.pack(), context.index))
    ledger.events.worked_on += len(page.lines) + len(page.back_pay) + len(page.payments)
    return OK


def _parse_page(raw: bytes, rules: int) -> Page:
    """Under older rules, refuse all that their release refuses."""
    if rules >= Rules.DRAFT_PERIODS:
        return arguments.json(raw, Page, "page")
    page: Page = versioned.upgrade(arguments.json(raw, versioned.type_at(Page, rules), "page"))
    if rules < Rules.BOOKS and any(each.weight_ms > MOST for each in page.lines):
        raise RefusedError("ERR invalid page: the JSON does not have the documented fields")
    return page


def put_page(ledger: Ledger, row: PageRow) -> None:
    """Keep a page of a result, here and in MongoDB."""
    ledger.pay_pages[key(str(row.page), row.payout)] = row
    ledger.for_mongodb(row)


@_admin(
    "PERIOD COMMIT name sha256 pages totals",
    words=6,
    help="Completes a period's payout unless it is complete, and returns its state",
)
def commit(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Require every page to have this hash, so that concurrent runs cannot mix different results."""
    (record, of_period), sha256 = _of_period(ledger, words[2]), _sha256(words[3])
    pages, totals = (
        integer(words[4], "pages", low=0, high=MAX_PAGES),
        arguments.json(words[5], Sums, "totals"),
    )
    name = record.name
    if record.complete_at is None:
        ledger.lineage.require_not_superseded()
        if ledger.payouts[name].done < ledger.payouts[name].total:
            raise RefusedError(f"ERR payout '{name}' has not claimed all points yet")
        checked = [
            each for n, each in sorted(ledger.books.checked.items()) if n < pages and each.sha256 == sha256
        ]
        if not has_pages(ledger, name, sha256, pages) or (
            context.rules >= Rules.BOOKS and len(checked) < pages
        ):
            raise RefusedError(
                f"ERR another run has recorded other amounts for payout '{name}': run it again"
            )
        if context.rules >= Rules.BOOKS:
            booking.require_current(ledger)
            budget.check_totals(ledger, of_period, checked, totals, context.rules)
            ledger.books.checked.clear()
        of_period = msgspec.structs.replace(of_period, sha256=sha256, pages=pages, totals=totals)
        payouts.complete(ledger, context, msgspec.structs.replace(record, of_period=of_period))
    return payouts.describe(ledger, context, name)


def has_pages(ledger: Ledger, name: str, sha256: str, pages: int) -> bool:
    """Whether the ledger holds all pages of the result with this hash."""
    rows = (ledger.pay_pages.get(key(str(number), name)) for number in range(pages))
    return all(row is not None and row.sha256 == sha256 for row in rows)


@_admin(
    "PERIOD PAGE name page",
    kind=READ,
    words=4,
    slow=True,
    nested=False,
    help="Returns a page of the recorded result of a period's payout as JSON, with the fields of 0.9.0",
)
def read_older_page(ledger: Ledger, context: Context, words: Words) -> Reply:
    """A client of 0.9.0 writes its payment files from these pages, and knows nothing of an approval."""
    record, page = _recorded_page(ledger, words)
    if ledger.requires_approval(context.at_ms) and record.paid_at is None and record.undone is None:
        approval.require_approval(ledger, context, book_of(ledger, words[2]))
    if book := ledger.books.payouts.get(record.name):  # its file must not have a replaced account
        accounts = {
            it.owner: approval.account_of(ledger, book.payments[it.owner])
            for it in page.payments
            if it.owner in book.payments
        }
        rows = (
            msgspec.structs.replace(it, account=accounts.get(it.owner, it.account)) for it in page.payments
        )
        page = msgspec.structs.replace(page, payments=tuple(rows))
    return msgspec.json.encode(versioned.without_newer(_for_0_10(page), Rules.PERIODS))


@_admin(
    "MONEY PAGE name page [CORRECTIONS]",
    kind=READ,
    words=(4, 5),
    slow=True,
    nested=False,
    rules=Rules.BOOKS,
    granted_with="period|page",
    help="Returns a page of the recorded result of a payout of money as JSON",
)
def read_page(ledger: Ledger, _context: Context, words: Words) -> Reply:
    given = arguments.options(words[4:], (), ("corrections",))
    _, page = _recorded_page(ledger, words)
    return msgspec.json.encode(page if "corrections" in given else _for_0_10(page))


def _for_0_10(page: Page) -> Page:
    return msgspec.structs.replace(page, lines=tuple(each.for_0_10() for each in page.lines))


def _recorded_page(ledger: Ledger, words: Words) -> tuple[PayoutRecord, Page]:
    name, number = arguments.claim_id(words[2], "payout"), integer(words[3], "page", low=0)
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None or number >= record.of_period.pages:
        raise RefusedError(f"ERR payout '{name}' has no recorded page {number}")
    return record, Page.unpack(ledger.pay_pages[key(str(number), name)].content)


def _of_period(ledger: Ledger, raw_name: bytes) -> tuple[PayoutRecord, OfPeriod]:
    name = arguments.claim_id(raw_name, "payout")
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None:
        raise RefusedError(f"ERR '{name}' is not the payout of a period")
    payouts.check_not_undone(record)
    return record, record.of_period


def _sha256(raw: bytes) -> str:
    if _SHA256.fullmatch(raw) is None:
        raise RefusedError("ERR invalid sha256: give 64 hexadecimal digits in lower case")
    return raw.decode()
