"""Downloads of the journal and the payments. Parameters: `year`, and `format`, which is csv or xlsx."""

from __future__ import annotations

import io

from flask import abort, request
from werkzeug import Response

from super_node.database.xlsx import MAX_ROWS, XLSX, to_xlsx
from super_node.operations import book_tables, books
from super_node.web.forms import download
from super_node.web.money_pages import READ
from super_node.web.pages import number
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

pages = Routes("book_files")


@pages.get("/payouts/journal", Needs(*READ, "MONEY JOURNAL"), slow=True)
def entries() -> Response:
    year = _year()
    return _download(book_tables.entries_table(books.read_entries(visit.cluster, None, visit.progress), year))


@pages.get("/payouts/payments", Needs(*READ), slow=True)
def payments() -> Response:
    year = _year()
    return _download(book_tables.payments_table(books.list_payments(visit.cluster), year))


def _year() -> book_tables.BookYear:
    year = number(request.args, "year", 0, 1970, 9000) if request.args.get("year") else None
    return book_tables.read_year(visit.cluster, year)


def _download(table: book_tables.BookTable) -> Response:
    name = table.title.replace(" ", "-")
    if request.args.get("format") != "xlsx":
        return download(f"{name}.csv", "".join(table.csv_lines()).encode(), "text/csv")
    if len(table.rows) > MAX_ROWS:
        abort(400, f"a spreadsheet holds at most {MAX_ROWS:,} rows: download the CSV file")
    content = io.BytesIO()
    to_xlsx(content, *table)
    return download(f"{name}.xlsx", content.getvalue(), XLSX)
