"""Hands the ledger's rows to the projector, which writes them to MongoDB."""

from __future__ import annotations

from copy import copy
from itertools import islice, takewhile
from typing import Annotated

import msgspec

from super_node.commands import OK, WRITE, Reply
from super_node.ledger.arguments import integer
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.outbox import ProjectionBatch, Row
from super_node.ledger.state import Context, Ledger

_ROWS_A_TRANSACTION = 10  # what a transaction of the books counts for when MongoDB is rewritten
_ROWS_A_PAGE = 50  # likewise, a page of a payout's result


def next_batch(ledger: Ledger, max_rows: int) -> ProjectionBatch | None:
    """Return what MongoDB may not have yet, oldest first, or None if it has everything.

    A batch has whole log entries with at most max_rows documents, but at least one entry. A follower comes as
    it is now, once, with its last change. Once the batch is written, propose ~PROJECTED upto_index.
    """
    outbox = ledger.outbox
    if outbox.lag() == 0:
        return None

    last_index = outbox.end_of_batch(max_rows)
    followers = takewhile(lambda follower: follower.applied_index <= last_index, outbox.changed())
    records = takewhile(lambda record: record.applied_index <= last_index, outbox.records)
    rows = takewhile(lambda row: row.applied_index <= last_index, outbox.rows)
    all_terms = takewhile(lambda terms: terms.applied_index <= last_index, outbox.terms.values())
    return ProjectionBatch(
        upto_index=last_index,
        rewards=tuple(map(msgspec.structs.replace, followers)),  # copies, for another thread
        records=tuple(records),
        rows=(*rows, *all_terms),
    )


def rewrite_batch(ledger: Ledger, max_rows: int, begin: int) -> ProjectionBatch:
    """Return max_rows rows of each large table from a position on, whatever MongoDB has.

    The first batch also has everything else that the ledger keeps for ever."""
    end = begin + max_rows
    followers = ledger.followers.in_order
    claims = ledger.claims.in_order
    audit = ledger.audit_trail.entries
    journal = ledger.books.journal

    rows = _small_tables(ledger) if begin == 0 else []
    rows += ledger.own_claims.with_marks(claims[begin:end])
    # The audit trail is read from its end, because its oldest entries may be dropped meanwhile.
    rows += audit[-end : max(0, len(audit) - begin)]
    page_keys = islice(ledger.pay_pages, begin // _ROWS_A_PAGE, end // _ROWS_A_PAGE)
    rows += [ledger.pay_pages[key] for key in page_keys]
    rows += journal[begin // _ROWS_A_TRANSACTION : end // _ROWS_A_TRANSACTION]

    longest_table = max(
        len(followers),
        len(claims),
        len(audit),
        _ROWS_A_TRANSACTION * len(journal),
        _ROWS_A_PAGE * len(ledger.pay_pages),
    )
    return ProjectionBatch(
        upto_index=ledger.outbox.projected_index,
        rewards=tuple(map(copy, followers[begin:end])),
        rows=tuple(rows),
        next_ordinal=end if end < longest_table else None,
    )


def _small_tables(ledger: Ledger) -> list[Row | Terms]:
    return [
        *ledger.periods.in_order,
        *ledger.plans.changes,
        *ledger.refused_claims.values(),  # they must precede an accepted claim with the same id
        *ledger.payout_records.values(),
        *ledger.adjustments.values(),
        *ledger.terms.latest.values(),
        *ledger.owners.values(),
        *ledger.terms.windows.values(),
    ]


def unprojected_payouts(ledger: Ledger) -> list[str]:
    """Return the payouts that MongoDB may lack, or whose payments it may have in older states."""
    projected_index = ledger.outbox.projected_index
    records = list(ledger.payout_records.values())
    names = {record.name for record in records if record.applied_index > projected_index}

    for transaction in reversed(ledger.books.journal):
        if transaction.applied_index <= projected_index:
            break
        if transaction.payout:
            names.add(transaction.payout)
    return sorted(name for name in names if ledger.payout_records[name].undone is None)


def _parse_index(_ledger: Ledger, context: Context, raw: bytes) -> int:
    """Only what was applied before this entry can be in MongoDB."""
    return integer(raw, "index", low=0, high=max(context.index - 1, 0))


@handler("~PROJECTED index", WRITE, group="internal", help="MongoDB has everything up to this entry")
def projected(ledger: Ledger, _context: Context, index: Annotated[int, WithLedger(_parse_index)]) -> Reply:
    ledger.outbox.trim(index)
    return OK
