"""The payout of a period. PERIOD START freezes the plan, and REWARD PAYOUT claims the period's points. The
client computes the amounts and sends them in pages with PERIOD RECORD. PERIOD COMMIT completes the payout.

Every later run reads the recorded result with PERIOD PAGE, so it does not depend on later changes.
"""

from __future__ import annotations

import re
from functools import partial

import msgspec

from super_node.commands import OK, READ, WRITE, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.arguments import integer
from super_node.ledger.money.payments import Page, PageRow, Sums
from super_node.ledger.money.period_commands import readable_period
from super_node.ledger.money.periods import Period
from super_node.ledger.money.shares import payouts_by_period
from super_node.ledger.points import payouts
from super_node.ledger.points.claims import OfPeriod, PayoutRecord, key
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_PLAN_BYTES = 16_384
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
        period = readable_period(ledger, context, words[3])
        if period.closed_at is None:
            raise RefusedError(f"ERR period {period.name} is not closed yet")
        _require_unpaid(ledger, period)
        payouts.begin_payout(
            ledger, context, name, 1, members=False, run=run, of_period=OfPeriod(period.name, plan)
        )
    return payouts.describe(ledger, context, name)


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
    record, sha256 = _of_period(ledger, words[2])[0], _sha256(words[3])
    number, page = (
        integer(words[4], "page", low=0, high=MAX_PAGES - 1),
        arguments.json(words[5], Page, "page"),
    )
    if record.complete_at is None:
        put_page(ledger, PageRow(record.name, number, sha256, page.pack(), context.index))
    ledger.events.worked_on += len(page.lines) + len(page.back_pay) + len(page.payments)
    return OK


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
        if ledger.payouts[name].done < ledger.payouts[name].total:
            raise RefusedError(f"ERR payout '{name}' has not claimed all points yet")
        if not has_pages(ledger, name, sha256, pages):
            raise RefusedError(
                f"ERR another run has recorded other amounts for payout '{name}': run it again"
            )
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
    help="Returns a page of the recorded result of a period's payout as JSON",
)
def read_page(ledger: Ledger, _context: Context, words: Words) -> Reply:
    name, number = arguments.claim_id(words[2], "payout"), integer(words[3], "page", low=0)
    record = ledger.payout_records.get(name)
    if record is None or record.of_period is None or number >= record.of_period.pages:
        raise RefusedError(f"ERR payout '{name}' has no recorded page {number}")
    return msgspec.json.encode(Page.unpack(ledger.pay_pages[key(str(number), name)].content))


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
