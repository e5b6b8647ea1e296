"""Reads the books. An owner's login sees only its own balances and payments."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Any, TypeVar

import msgspec

from super_node.commands import ANY, READ, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.money import approval, booking, doubts, journal
from super_node.ledger.money.approval_commands import book_of
from super_node.ledger.money.book_commands import recipient_of
from super_node.ledger.money.books import Balance, BookedPayment
from super_node.ledger.money.journal import ENTRIES_A_PAGE, OPEN_STATES, as_decimal
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

ROWS_A_PAGE, _MAX_EXAMINED = 1000, 50_000
OWN_ENTRIES_A_PAGE = 100
_Row = TypeVar("_Row", Balance, BookedPayment)

_read = partial(
    command,
    kind=READ,
    on=Ledger,
    group="rewards",
    admin=True,
    granted_with="period|page",
    rules=Rules.BOOKS,
    slow=True,
    nested=False,
)


@_read(
    "MONEY BALANCES cursor [OWNER id] [OWED]",
    words=(3, 6),
    reach=Reach.FLEET,
    help="Returns up to 1000 balances as JSON",
)
def list_balances(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Balances are never removed, so the cursor is a place in the order of their creation."""
    _require_readable(ledger, context)
    books, given = ledger.books, arguments.options(words[3:], ("owner",), ("owed",))
    owner, balances = context.actor.owner or given.get("owner", b"").decode("latin-1"), books.in_order
    if owner:
        balances = [each[owner] for each in books.balances.values() if owner in each]
    cursor, page = _page(balances, words[2], (lambda each: each.owed) if "owed" in given else None)
    shown = [_balance(each, books.decimals[each.currency]) for each in page]
    return msgspec.json.encode({"cursor": cursor, "decimals": books.decimals, "balances": shown})


def _balance(balance: Balance, decimals: int) -> dict[str, str]:
    amounts = {name: as_decimal(getattr(balance, name), decimals) for name in ("credited", *journal.OF_OWNER)}
    return {"owner": balance.owner, "currency": balance.currency, **amounts}


@_read(
    "MONEY PAYMENTS cursor [PAYOUT name] [OWNER id] [OPEN] [LATEST]",
    words=(3, 9),
    reach=Reach.FLEET,
    help="Returns up to 1000 payments as JSON, oldest first",
)
def list_payments(ledger: Ledger, context: Context, words: Words) -> Reply:
    _require_readable(ledger, context)
    books, given = ledger.books, arguments.options(words[3:], ("payout", "owner"), ("open", "latest"))
    owner = context.actor.owner or given.get("owner", b"").decode("latin-1")
    payouts = [book_of(ledger, given["payout"])] if "payout" in given else books.payouts.values()
    payments = books.payments
    if owner:
        payments = [each.payments[owner] for each in payouts if owner in each.payments]
    elif "payout" in given:
        payments = book_of(ledger, given["payout"]).in_order
    if "latest" in given:
        payments = payments[-ROWS_A_PAGE:]
    cursor, page = _page(
        payments, words[2], (lambda each: each.state in OPEN_STATES) if "open" in given else None
    )
    return msgspec.json.encode({"cursor": cursor, "payments": _payments(ledger, page)})


@_read(
    "MONEY FIND payment [payment ...]", words=(3, ANY), help="Returns those of up to 500 payments that exist"
)
def find_payments(ledger: Ledger, context: Context, words: Words) -> Reply:
    _require_readable(ledger, context)
    if len(words) > 2 + ENTRIES_A_PAGE:
        raise RefusedError(f"ERR give at most {ENTRIES_A_PAGE} payments")
    found = [*filter(None, (ledger.books.payment(each.decode("latin-1")) for each in words[2:]))]
    shown = _payments(ledger, found)
    if context.rules >= Rules.BANK_BOOKINGS:
        for row, payment in zip(shown, found, strict=True):
            row |= {"takes_bookings": True, "history": payment.events()}
            row["may_be_repaid"] = ledger.books.may_be_repaid(payment)
    return msgspec.json.encode({"cursor": None, "payments": shown})


def _payments(ledger: Ledger, payments: Iterable[BookedPayment]) -> list[dict[str, Any]]:
    shown = []
    for each in payments:
        book, changed = ledger.books.payouts[each.payout], each.changed
        file = each.export and each.export.file
        shown.append(
            {
                "id": each.id,
                "payout": each.payout,
                "owner": each.owner,
                "account": approval.account_of(ledger, each),
                "amount": each.amount,
                "currency": book.opened.currency,
                "state": each.state,
                "at": changed.at
                if each.state in OPEN_STATES or changed.action == journal.CANCEL
                else changed.date,
                "user": changed.user,
                "action": changed.action,
                "reason": changed.reason,
                "file": file and file.name,
                "exports": each.exports,
                "recipient": recipient_of(ledger, book, each),
                **({"overpaid": each.overpaid} if each.overpaid else {}),
                **({"was_paid": True} if each.was_paid else {}),
                **({"is_set_off": True} if each.is_set_off else {}),
            }
        )
    return shown


def _page(
    rows: list[_Row], raw_cursor: bytes, fits: Callable[[_Row], object] | None
) -> tuple[int | None, list[_Row]]:
    """Return the next cursor, and the rows that fit. A page may be empty although more rows follow."""
    begin: int = min(arguments.integer(raw_cursor, "cursor", low=0), len(rows))
    end: int = min(begin + _MAX_EXAMINED, len(rows))
    places = [*islice((at for at in range(begin, end) if fits is None or fits(rows[at])), ROWS_A_PAGE)]
    end = places[-1] + 1 if len(places) == ROWS_A_PAGE else end
    return end if end < len(rows) else None, [rows[at] for at in places]


@_read(
    "MONEY PAYOUT name", words=3, help="Returns a payout's approval, exports and payments by state as JSON"
)
def show_payout(ledger: Ledger, context: Context, words: Words) -> Reply:
    _require_readable(ledger, context)
    book = ledger.books.payouts.get(arguments.claim_id(words[2], "payout"))
    is_of_0_9 = book and booking.has_unrecorded_files(context, ledger.payout_records[book.opened.payout])
    return msgspec.json.encode(
        book
        and {
            "opened": book.opened.head(),
            "states": {state: book.states[state] for state in journal.ACCOUNT_OF_STATE},
            **approval.described(ledger, context, book),
            "exports": [each.head() | {"pages": pages} for each, pages in book.exports],
            **({"has_unrecorded_files": True} if is_of_0_9 else {}),
            **({"is_superseded": True} if ledger.lineage.successor else {}),
        }
    )


@_read(
    "MONEY JOURNAL cursor [last]",
    words=(3, 4),
    help="Returns the transactions after a serial number as JSON, about 500 entries at a time",
)
def read_journal(ledger: Ledger, context: Context, words: Words) -> Reply:
    _require_readable(ledger, context)
    transactions, cursor = ledger.books.journal, arguments.integer(words[2], "cursor", low=0)
    last = min([len(transactions), *(arguments.integer(each, "last", low=0) for each in words[3:])])
    page, size = [], 0
    while cursor < last and size < ENTRIES_A_PAGE:
        entries = transactions[cursor].entries()
        page.append(transactions[cursor].head() | {"entries": entries})
        cursor, size = cursor + 1, size + len(entries) + 1
    return msgspec.json.encode({"cursor": cursor if cursor < last else None, "transactions": page})


@_read(
    "MONEY ENTRIES cursor owner",
    words=4,
    reach=Reach.FLEET,
    help="Returns up to 100 of an owner's entries as JSON, oldest first",
)
def list_entries(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The cost does not depend on the number of other owners."""
    _require_readable(ledger, context)
    begin, owner = arguments.integer(words[2], "cursor", low=0), words[3].decode("latin-1")
    found = ledger.books.entries_of(context.actor.owner or owner, begin, begin + OWN_ENTRIES_A_PAGE)
    page = [transaction.head() | {"entries": [entry]} for transaction, entry in found]
    cursor = begin + len(page) if len(page) == OWN_ENTRIES_A_PAGE else None
    return msgspec.json.encode({"cursor": cursor, "transactions": page})


@_read(
    "MONEY DOUBTS cursor [payout]",
    words=(3, 4),
    rules=Rules.RESTORE_DOUBTS,
    help="Returns up to 500 owners whose books a restore could not establish, as JSON",
)
def list_doubts(ledger: Ledger, context: Context, words: Words) -> Reply:
    _require_readable(ledger, context)
    books, cursor = ledger.books, arguments.integer(words[2], "cursor", low=0)
    payout = book_of(ledger, words[3]) if words[3:] else None
    page = [
        each.head() | {"entries": doubts.remaining(books, each, payout)}
        for each in books.doubts[cursor : cursor + 1]
    ]
    following = cursor + 1 if cursor + 1 < len(books.doubts) else None
    return msgspec.json.encode({"cursor": following, "transactions": page})


def _require_readable(ledger: Ledger, context: Context) -> None:
    booking.require_books(context)
    booking.require_current(ledger)
