"""`super-node money balances`, `payments` and `entries`. Each raises ClusterError and SpreadsheetError."""

from __future__ import annotations

import argparse
from decimal import Decimal

from super_node.cli.output import print_json, print_table, step_bar
from super_node.cli.payouts.common import payment_as_json
from super_node.cli.payouts.spreadsheet import check_target, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.documents import to_date
from super_node.database.report import to_csv
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal import as_decimal, decimals_of, exact
from super_node.ledger.money.payment_states import PaymentState
from super_node.operations import book_tables, books
from super_node.operations.balance_lines import balance_lines
from super_node.operations.pay_histories import PayHistories
from super_node.operations.payouts.money_list import as_csv_text
from super_node.pay.currency_units import display
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import utc_minute
from super_node.settings import Settings


def balances(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    """Print each owner's totals."""
    title = f"balances of {options.year}" if options.year else "balances"
    if options.xlsx is not None:
        check_target(options.xlsx, title)
    with step_bar() as progress:
        totals = books.read_totals(cluster, options.owner, options.year, progress)
    amounts = books.amount_columns(options.year)
    head = ("owner", "name", "currency", *amounts)
    rows = [([it.owner, it.name, it.currency], [getattr(it, name) for name in amounts]) for it in totals]
    if options.json:
        print_json({"year": options.year, "owners": totals})
    elif options.csv:
        print_csv(to_csv(head, ([*map(as_csv_text, texts), *money] for texts, money in rows)))
    else:
        sums = [
            (["total", "", currency], _sums([money for texts, money in rows if texts[2] == currency]))
            for currency in sorted({it.currency for it in totals})
        ]
        shown = [[*texts, *map(display, money)] for texts, money in (*rows, *sums)]
        print_table(head, shown, right=amounts, title=title if rows else f"no {title}")
    if options.xlsx is not None:
        write_xlsx(options.xlsx, title, head, ([*texts, *map(Decimal, money)] for texts, money in rows))


def _sums(rows: list[list[str]]) -> list[str]:
    return [
        as_decimal(sum(map(exact, column)), min(map(decimals_of, column)))
        for column in zip(*rows, strict=True)
    ]


def _export(table: book_tables.BookTable, options: argparse.Namespace) -> bool:
    """Serve --xlsx and --csv. Return whether the table was printed."""
    if options.xlsx is not None:
        write_xlsx(options.xlsx, *table)
    if options.json or not options.csv:
        return False
    print_csv(table.csv_lines())
    return True


def payments(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    """Print the payments, oldest first."""
    found = books.list_payments(cluster, options.payout, options.owner, only_open=options.open)
    if options.year or options.csv or options.xlsx:
        year = book_tables.read_year(cluster, options.year)
        found = [each for each in found if any(map(year.has, (each.at, *each.overpaid)))]
        if _export(book_tables.payments_table(found, year), options):
            return
    if options.json:
        print_json({"payments": [*map(payment_as_json, found)]})
        return
    histories = PayHistories(cluster)
    zone = books.zone_of_books(cluster)
    head = ("payment", "payout", "owner", "account", "amount", "state", "since", "file", "reason")
    rows = [
        (
            it.id,
            it.payout,
            it.owner,
            it.account,
            display(it.amount, it.currency),
            _state(it, histories),
            str(books.day_of(it.at, zone)),
            it.file or "",
            it.reason,
        )
        for it in found
    ]
    print_table(head, rows, right={"amount"}, title="payments" if rows else "no payments")


def _state(payment: ListedPayment, histories: PayHistories) -> str:
    if payment.overpaid:
        return f"paid {1 + len(payment.overpaid)} times"
    return (
        histories.return_label(payment).lower() if payment.state == PaymentState.RETURNED else payment.state
    )


def entries(cluster: Asker, _settings: Settings, options: argparse.Namespace) -> None:
    """Print the entries that move money, oldest first."""
    with step_bar() as progress:
        journal = books.read_entries(cluster, options.owner, progress)
    lines = balance_lines(journal)
    if options.year or options.csv or options.xlsx:
        year = book_tables.read_year(cluster, options.year)
        if _export(book_tables.entries_table(journal, year), options):
            return
        lines = [line for line in lines if year.has(line.transaction.date)]

    if options.json:
        shown = [
            {
                "serial": transaction.serial,
                "at": to_date(transaction.at),
                "date": to_date(transaction.date),
                "user": transaction.user,
                "payout": transaction.payout,
                "currency": transaction.currency,
                "reason": transaction.reason,
                "kind": entry.kind,
                "owner": entry.owner,
                "debit": entry.debit,
                "credit": entry.credit,
                "amount": entry.amount,
                "payment": entry.payment,
            }
            for transaction, entry, _, _ in lines
        ]
        print_json({"entries": shown})
        return

    head = ("time", "owner", "entry", "amount", "from", "to", "owed", "payout", "user", "reason")
    rows = [
        (
            utc_minute(transaction.at),
            entry.owner,
            entry.kind,
            display(entry.amount, transaction.currency),
            entry.debit,
            entry.credit,
            display(owed),
            transaction.payout,
            transaction.user,
            transaction.reason,
        )
        for transaction, entry, _, owed in lines
    ]
    print_table(head, rows, right={"amount", "owed"}, title="entries" if rows else "no entries")
