"""Finds out which of a payout's payments were sent together. A bank accepts or rejects one file at a time."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from super_node.ledger.money.book_replies import BookedPayout, ListedPayment
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.payment_files import FORMATS, format_of, part_name
from super_node.runtime.asking import Asker


class SentFile(NamedTuple):
    """A file that a payment was sent in. serial: of its export; 0 if the books have no record of the file."""

    format: str
    name: str
    serial: int = 0


NO_FILE = SentFile("", "")


def by_file(
    cluster: Asker, books: BookedPayout, payments: Iterable[ListedPayment]
) -> dict[SentFile, list[ListedPayment]]:
    """Group payments by the latest file that has them, in the order of FORMATS. Raises ClusterError."""
    latest = {}
    for export in books.exports:
        if export.file is None:
            continue
        rows_a_part = FORMATS[export.file.format].MAX_ROWS
        for position, entry in enumerate(LedgerClient(cluster).money.exported_entries(export)):
            name = part_name(export.file.name, position // rows_a_part + 1)
            latest[entry.owner] = SentFile(export.file.format, name, export.serial)

    groups: dict[SentFile, list[ListedPayment]] = {}
    for payment in payments:
        file = latest.get(payment.owner, NO_FILE)
        if file == NO_FILE and books.is_imported and (format_name := format_of(payment.account)):
            file = SentFile(format_name, f"the --{format_name} file")
        groups.setdefault(file, []).append(payment)

    order = [*FORMATS, NO_FILE.format]
    return dict(sorted(groups.items(), key=lambda group: order.index(group[0].format)))
