"""A payout's files as single downloads, and the payer's details that a payment file requires."""

from __future__ import annotations

import io
import re
import zipfile
from collections.abc import Iterable, Mapping
from datetime import date
from decimal import Decimal
from itertools import chain
from typing import Any, NamedTuple

import msgspec

from super_node.database.xlsx import XLSX, Cell, to_xlsx
from super_node.ledger.money.book_replies import BookedPayout, ListedTransaction
from super_node.ledger.money.payment_states import PaymentState
from super_node.operations.books import Totals, amount_columns
from super_node.operations.payouts import approvals, money_list
from super_node.operations.payouts.exports import (
    MAIN_KEYS,
    Draft,
    record_files,
    recorded_details,
    setting_keys,
)
from super_node.operations.payouts.lookups import list_payouts, totals_of
from super_node.operations.payouts.old_books import read_payout_state
from super_node.operations.payouts.payment_files import (
    FORMATS,
    FileRequest,
    PaymentFileError,
    check_format,
)
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.review import total
from super_node.operations.payouts.runs import ChangedError
from super_node.operations.payouts.statements import Statements
from super_node.pay.period_text import period_span
from super_node.pay.statement import ANONYMOUS_FILE
from super_node.pay.transfers import PayerError, Transfer
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress
from super_node.settings import ConfigError, PayoutSettings, settings_from

_MOST_SEARCHED = 24  # payouts, for the payer's details


class Download(NamedTuple):
    """A file for a browser."""

    name: str
    content: bytes
    media_type: str


def file_name(payout: PeriodPayout, ending: str) -> str:
    """Return a name that every file system takes."""
    return f"payout-{re.sub('[^A-Za-z0-9]+', '-', payout.name).strip('-')}-{ending}"


def latest_export(books: BookedPayout | None, form: str) -> ListedTransaction | None:
    """Return a payout's latest export in a format."""
    exports = reversed(books.exports) if books else ()
    return next((each for each in exports if each.file and each.file.format == form), None)


class PlannedFile(NamedTuple):
    """The payments that one format has or would take. format: "" for those that must be paid by hand."""

    format: str
    payments: int
    total: str
    export: ListedTransaction | None


def planned_files(payout: PeriodPayout) -> list[PlannedFile]:
    """Return how a payout's payments are sent."""
    exports = {form: latest_export(payout.books, form) for form in (*FORMATS, "")}
    amounts: dict[str, list[str]] = {form: [] for form in exports}
    for each in (
        each for each in payout.payments if each.file or each.recipient or each.state == PaymentState.DUE
    ):
        form = _format_for(Transfer(each.owner, "", each.account, each.amount), each.currency)
        if each.file is None and exports[form]:  # the file was made without it
            form = ""
        if form or each.state == PaymentState.DUE:
            amounts[form].append(each.amount)
    return [PlannedFile(form, len(its), total(its), exports[form]) for form, its in amounts.items() if its]


def _format_for(transfer: Transfer, currency: str) -> str:
    """Return the format that can carry a transfer; "" if it must be paid by hand."""
    for name, form in FORMATS.items():
        if form.ACCOUNT.fullmatch(transfer.account):
            return "" if form.wrong_unit(PayoutSettings(), currency) or form.why_not(transfer) else name
    return ""


def known_details(cluster: Asker, settings: PayoutSettings, form: str, currency: str) -> dict[str, Any]:
    """Return the payer's details for a format: those of the settings if they have the paying account or the
    token, or else those of the latest export in this currency."""
    if (settings.currency or "").upper() != currency.upper():
        settings = msgspec.structs.replace(settings, token=None)  # it is worth one unit of another currency
    for each in () if getattr(settings, MAIN_KEYS[form]) else list_payouts(cluster)[:_MOST_SEARCHED]:
        if (totals := totals_of(each)) and totals.currency == currency:
            export = latest_export(read_payout_state(cluster, each.name), form)
            if export and (recorded := recorded_details(export)):
                settings = recorded
                break
    return {key: getattr(settings, key) for key in setting_keys(form)}


def token_to_approve(cluster: Asker, settings: PayoutSettings, payout: PeriodPayout) -> str:
    """Return the token that was last named for the payout, or else the known one; "" if it needs none."""
    if not approvals.needs_token(payout):
        return ""
    if payout.books and payout.books.approval and payout.books.approval.tokens:
        return payout.books.approval.tokens[-1].token
    return known_details(cluster, settings, "safe", payout.plan.currency)["token"] or ""


def with_details(
    settings: PayoutSettings, payout: PeriodPayout, form: str, typed: Mapping[str, Any]
) -> PayoutSettings:
    """Return the settings for a file with these details of the payer. Raises ConfigError, which names the
    key, and PaymentFileError."""
    section = {key: typed[key] for key in setting_keys(form) if typed.get(key)}
    section |= {
        "timezone": settings.timezone,
        "currency": payout.plan.currency,
        "decimals": payout.plan.decimals,
    }
    found = settings_from({"payouts": section}).payouts
    try:
        check_format(form, found, payout.plan, needs_unit=False)
    except PayerError as error:
        raise ConfigError(f"payouts.{error.key}", error.problem) from error
    except ValueError as error:
        raise PaymentFileError(str(error)) from error
    if form == "safe" and (problem := FORMATS[form].wrong_unit(found, payout.plan.currency)):
        raise ConfigError("payouts.token", problem)
    return found


def file_request(payout: PeriodPayout, form: str, execute_on: date | None, *, reissue: bool) -> FileRequest:
    """Return the request for one format."""
    return FileRequest(
        {form: file_name(payout, f"{form}.{'xml' if form == 'sepa' else 'csv'}")},
        execute_on,
        reissue,
        may_be_retry=False,
    )


def payment_file(cluster: Asker, settings: PayoutSettings, draft: Draft, progress: Progress) -> Download:
    """Record a draft of one format. Return its file, or an archive if it has several parts.

    Raises ClusterError, PlanError and PaymentFileError."""
    ((form, contents),) = draft.files.contents.items()
    if not draft.files.transfers[form]:
        raise PaymentFileError("no payment is left for this file")
    if record_files(cluster, settings, draft, progress) is not draft.files:
        raise ChangedError("another file of this payout has just been downloaded: check the payout first")
    if len(contents) > 1:
        return _archive(file_name(draft.payout, f"{form}.zip"), contents.items())
    return Download(*next(iter(contents.items())), "application/xml" if form == "sepa" else "text/csv")


def list_notes(kind: str, payout: PeriodPayout) -> list[tuple[str, Cell]]:
    """Return the second sheet of a payout's list. kind: `payout` or `dry run of payout`."""
    return [
        (kind, payout.name),
        ("state", payout.run.note),
        ("period", period_span(payout.period) if payout.period.name else "none"),
        *msgspec.structs.asdict(payout.result.totals).items(),
    ]


def list_file(payout: PeriodPayout) -> Download:
    """Return the list as a workbook, which `restore` can read."""
    content = io.BytesIO()
    rows = money_list.rows(
        payout.name,
        payout.period,
        payout.listed,
        payout.serial,
        payout.states,
        typed=True,
        needs_approval=payout.needs_approval,
    )
    to_xlsx(content, f"payout {payout.name}", money_list.HEAD, rows, list_notes("payout", payout))
    ending = "list-not-approved.xlsx" if payout.needs_approval else "list.xlsx"
    return Download(file_name(payout, ending), content.getvalue(), XLSX)


def balances_file(totals: Iterable[Totals], year: int | None) -> Download:
    """Return the owners' totals as a workbook."""
    title, columns, content = (
        f"balances of {year}" if year else "balances",
        amount_columns(year),
        io.BytesIO(),
    )
    rows: Iterable[tuple[Cell, ...]] = (
        (it.owner, it.name, it.currency, *(Decimal(getattr(it, name)) for name in columns)) for it in totals
    )
    to_xlsx(content, title, ("owner", "name", "currency", *columns), rows)
    return Download(f"{title.replace(' ', '-')}.xlsx", content.getvalue(), XLSX)


def statements_file(payout: PeriodPayout, statements: Statements) -> Download:
    """Return an archive of the statements and both records, with any warnings in a text file."""
    files = [(statements.record_name, statements.record), (ANONYMOUS_FILE, statements.anonymous)]
    if statements.warnings:
        files.append(("WARNINGS.txt", "\n".join(statements.warnings).encode()))
    pages = ((each.name, each.content) for each in statements.files)
    return _archive(file_name(payout, "statements.zip"), chain(files, pages))


def _archive(name: str, files: Iterable[tuple[str, bytes]]) -> Download:
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for each in files:
            archive.writestr(*each)
    return Download(name, content.getvalue(), "application/zip")
