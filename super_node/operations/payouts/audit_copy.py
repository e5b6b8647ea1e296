"""Writes a payout's recorded payment files as one text that no bank accepts. Nothing is recorded.

A notice alone would not do, because an importer may skip the rows that it cannot read. So every line of a
file gets a number in front, which spoils each row of a CSV file too.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

from super_node.ledger.money.book_replies import ListedTransaction
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.exports import as_recorded
from super_node.operations.payouts.payment_files import NO_FILES, FileRequest, PaymentFileError, assemble
from super_node.pay.currency_units import display
from super_node.pay.transfers import PaymentOrder
from super_node.raft.text.formatting import counted
from super_node.runtime.asking import Asker
from super_node.runtime.formatting import printable, utc_minute
from super_node.settings import PayoutSettings

_NOTICE = (
    "AUDIT COPY - NOT A PAYMENT ORDER",
    "Each line of a file is shown after its number. The hash is that of the file without these numbers.",
)


def audit_copy(cluster: Asker, payout: PayoutDescription) -> bytes:
    """Return the files as they were written, whatever has changed since. The payout may be undone.

    Raises ClusterError and PaymentFileError."""
    books = LedgerClient(cluster).money.payout(payout.name) if payout.totals else None
    if books is None or not books.exports:
        raise PaymentFileError(f"the books have no payment file of payout '{payout.name}'")

    currency = books.opened.currency
    order = NO_FILES.order(payout.name, payout.period, currency, payout.begun_at or 0, PayoutSettings())
    order = order._replace(seed=books.file_seed)
    latest = {export.file.format: export for export in books.exports if export.file}

    lines = [*_NOTICE, "", f"Payout: {payout.name}"]
    if payout.undone_at:
        lines.append(f"The payout was undone on {utc_minute(payout.undone_at)}.")
    for export in books.exports:
        lines += _lines_of(cluster, order, export, is_replaced=export not in latest.values())
    return "".join(f"{printable(line)}\n" for line in lines).encode()


def _lines_of(
    cluster: Asker, order: PaymentOrder, export: ListedTransaction, *, is_replaced: bool
) -> Iterator[str]:
    assert export.file is not None
    format_name = export.file.format
    recorded = {format_name: as_recorded(cluster, order, export)}
    files = assemble(FileRequest({format_name: export.file.name}), order, (), already_exported=recorded)

    for summary in files.export.files:
        content = files.contents[format_name][summary.path]
        yield ""
        yield f"File: {summary.path}"
        yield f"Exported: {utc_minute(export.at)}"
        yield f"User: {export.user}"
        yield f"Content: {counted(summary.payments, 'payment')}, {display(summary.total, order.currency)}"
        yield f"SHA-256: {hashlib.sha256(content).hexdigest()}"
        if is_replaced:
            yield "A later export has replaced this file."
        yield ""
        for number, line in enumerate(content.decode().splitlines(), 1):
            yield f"{number:06} | {line}"
