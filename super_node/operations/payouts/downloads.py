"""A payout's files as single downloads, and the payer's details that a payment file requires."""

from __future__ import annotations

import io
import re
import zipfile
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from datetime import date
from decimal import Decimal
from itertools import chain
from typing import Any, NamedTuple

import msgspec

from super_node.database.xlsx import XLSX, Cell, to_xlsx
from super_node.ledger.money.book_replies import BookedPayout, ListedPayment, ListedTransaction
from super_node.ledger.money.journal import sum_of
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger_client import LedgerClient
from super_node.operations.books import OwnerTotals, amount_columns
from super_node.operations.payouts import approvals, money_list
from super_node.operations.payouts.exports import (
    MAIN_KEYS,
    Draft,
    record_files,
    setting_keys,
)
from super_node.operations.payouts.lookups import recorded_details, totals_of
from super_node.operations.payouts.payment_files import (
    FORMATS,
    FileRequest,
    PaymentFileError,
    can_express,
    check_format,
)
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.runs import ChangedError
from super_node.operations.payouts.statements import PayoutStatements
from super_node.operations.payouts.token_accounts import contracts_among
from super_node.pay.period_text import period_span
from super_node.pay.statement import ANONYMOUS_FILE
from super_node.pay.transfers import PayerError, Transfer
from super_node.raft.settings import ConfigError
from super_node.runtime.asking import Asker
from super_node.runtime.progress import Progress
from super_node.settings import PayoutSettings, settings_from

_MAX_SEARCHED = 24  # payouts, for the payer's details


class Download(NamedTuple):
    """A file for a browser."""

    name: str
    content: bytes
    media_type: str


def file_name(payout: str, ending: str) -> str:
    """Return a name that every file system takes."""
    return f"payout-{re.sub('[^A-Za-z0-9]+', '-', payout).strip('-')}-{ending}"


def latest_export(books: BookedPayout | None, form: str) -> ListedTransaction | None:
    """Return a payout's latest export in a format."""
    if books is None:
        return None
    for export in reversed(books.exports):
        if export.file and export.file.format == form:
            return export
    return None


class PlannedFile(NamedTuple):
    """The payments that one format has or would take. format: "" for those that must be paid by hand."""

    format: str
    payments: list[ListedPayment]
    total: str
    export: ListedTransaction | None

    @property
    def awaits_download(self) -> bool:
        """Whether it is a file that has a payment to send."""
        return bool(self.format) and any(_is_unsent(payment) for payment in self.payments)

    @property
    def has_open_payments(self) -> bool:
        """Whether a copy or a reissue could have a payment."""
        return any(payment.state.is_open for payment in self.payments)


class SendingPlan(NamedTuple):
    """How a payout's payments are sent. unpayable: those to a token's contract, which must not be sent."""

    files: list[PlannedFile]
    by_hand: list[ListedPayment]
    unpayable: list[ListedPayment]


def plan_sending(cluster: Asker, books: BookedPayout, payments: Sequence[ListedPayment]) -> SendingPlan:
    """Return how a payout's payments are sent, or were to be sent before an undo. Raises ClusterError."""
    contracts = contracts_among(cluster, [payment.account for payment in payments], books)

    payable = []
    unpayable = []
    for payment in payments:
        if _is_unsent(payment) and payment.account in contracts:
            unpayable.append(payment)
        else:
            payable.append(payment)

    planned = _planned_files(books, payable)
    by_hand = []
    for file in planned:
        if not file.awaits_download:
            by_hand += [payment for payment in file.payments if _is_unsent(payment)]
    return SendingPlan([file for file in planned if file.format], by_hand, unpayable)


def _is_unsent(payment: ListedPayment) -> bool:
    """Whether a payment is due, or was due when its payout was undone."""
    if payment.state == PaymentState.CANCELLED:
        return payment.file is None
    return payment.state == PaymentState.DUE


def _planned_files(books: BookedPayout, payments: Iterable[ListedPayment]) -> list[PlannedFile]:
    exports = {form: latest_export(books, form) for form in (*FORMATS, "")}
    issues = Counter(export.file.format for export in books.exports if export.file)
    usable = [form for form in FORMATS if can_express(form, books.opened.currency, books.opened.decimals)]
    by_format: dict[str, list[ListedPayment]] = {form: [] for form in exports}
    for payment in payments:
        is_unsent = _is_unsent(payment)
        if not (payment.file or is_unsent):
            continue
        form = _format_for(Transfer(payment.owner, "", payment.account, payment.amount), usable)
        if payment.file is None and exports[form]:  # the file was made without it
            form = ""
        if not is_unsent and payment.recipient is None and payment.exports < issues[form]:
            continue  # a reissue has left it out
        if form or is_unsent:
            by_format[form].append(payment)

    planned = []
    for form, in_file in by_format.items():
        if in_file:
            total = sum_of([payment.amount for payment in in_file])
            planned.append(PlannedFile(form, in_file, total, exports[form]))
    return planned


def _format_for(transfer: Transfer, formats: Iterable[str]) -> str:
    """Return which of these formats can carry a transfer; "" if it must be paid by hand."""
    for name in formats:
        if FORMATS[name].ACCOUNT.fullmatch(transfer.account):
            return "" if FORMATS[name].why_not(transfer) else name
    return ""


def known_details(cluster: Asker, settings: PayoutSettings, form: str, currency: str) -> dict[str, Any]:
    """Return the payer's details for a format: those of the settings if they have the paying account or the
    token, or else those of the latest export in this currency."""
    if (settings.currency or "").upper() != currency.upper():
        settings = msgspec.structs.replace(settings, token=None)  # it is worth one unit of another currency
    if not getattr(settings, MAIN_KEYS[form]):
        settings = _latest_details(cluster, form, currency) or settings
    return {key: getattr(settings, key) for key in setting_keys(form)}


def _latest_details(cluster: Asker, form: str, currency: str) -> PayoutSettings | None:
    """Return the settings of the latest export in this format and currency."""
    client = LedgerClient(cluster)
    for payout in client.reward.all_payouts()[:_MAX_SEARCHED]:
        totals = totals_of(payout)
        if totals is None or totals.currency != currency:
            continue
        export = latest_export(client.money.payout(payout.name), form)
        if export and (details := recorded_details(export)):
            return details
    return None


def token_to_approve(cluster: Asker, settings: PayoutSettings, payout: PeriodPayout) -> str:
    """Return the token that was last named for the payout, or else the known one; "" if it needs none."""
    if not approvals.needs_token(payout):
        return ""
    if payout.books and payout.books.approval.tokens:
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
    file_settings = settings_from({"payouts": section}).payouts
    try:
        check_format(form, file_settings, payout.plan, payout.plan_origin)
    except PayerError as error:
        raise ConfigError(f"payouts.{error.key}", error.problem) from error
    except ValueError as error:
        raise PaymentFileError(str(error)) from error
    return file_settings


def file_request(payout: PeriodPayout, form: str, execute_on: date | None, *, reissue: bool) -> FileRequest:
    """Return the request for one format."""
    extension = "xml" if form == "sepa" else "csv"
    name = file_name(payout.name, f"{form}.{extension}")
    return FileRequest(names={form: name}, execute_on=execute_on, reissue=reissue, may_be_retry=False)


def payment_file(cluster: Asker, settings: PayoutSettings, draft: Draft, progress: Progress) -> Download:
    """Record a draft of one format. Return its file, or an archive if it has several parts.

    Raises ClusterError, PlanError and PaymentFileError."""
    if record_files(cluster, settings, draft, progress) is not draft.files:
        raise ChangedError("another file of this payout has just been downloaded: check the payout first")
    return drafted_file(draft)


def drafted_file(draft: Draft) -> Download:
    """As `payment_file`, for a download that is already recorded."""
    ((form, contents),) = draft.files.contents.items()
    if len(contents) > 1:
        return _archive(file_name(draft.payout.name, f"{form}.zip"), contents.items())

    name, content = next(iter(contents.items()))
    return Download(name, content, "application/xml" if form == "sepa" else "text/csv")


def list_notes(kind: str, payout: PeriodPayout) -> list[tuple[str, Cell]]:
    """Return the second sheet of a payout's list. kind: `payout` or `dry run of payout`."""
    return [
        (kind, payout.name),
        ("state", payout.run.note),
        ("period", period_span(payout.period) if payout.period.name else "none"),
        *msgspec.structs.asdict(payout.result.totals).items(),
    ]


def list_file(cluster: Asker, payout: PeriodPayout) -> Download:
    """Return the list as a workbook, which `restore` can read."""
    content = io.BytesIO()
    rows = money_list.rows(
        payout.name,
        payout.period,
        payout.listed,
        payout.serial,
        payout.states,
        money_list.read_books(cluster, payout.books),
        typed=True,
        needs_approval=payout.needs_approval,
    )
    to_xlsx(content, f"payout {payout.name}", money_list.HEAD, rows, list_notes("payout", payout))
    ending = "list-not-approved.xlsx" if payout.needs_approval else "list.xlsx"
    return Download(file_name(payout.name, ending), content.getvalue(), XLSX)


def balances_file(totals: Iterable[OwnerTotals], year: int | None) -> Download:
    """Return the owners' totals as a workbook."""
    title = f"balances of {year}" if year else "balances"
    columns = amount_columns(year)
    rows: list[list[Cell]] = []
    for balance in totals:
        amounts = [Decimal(getattr(balance, column)) for column in columns]
        rows.append([balance.owner, balance.name, balance.currency, *amounts])

    content = io.BytesIO()
    to_xlsx(content, title, ("owner", "name", "currency", *columns), rows)
    return Download(f"{title.replace(' ', '-')}.xlsx", content.getvalue(), XLSX)


def statements_file(payout: PeriodPayout, statements: PayoutStatements) -> Download:
    """Return an archive of the statements and both records, with any warnings in a text file."""
    files = [(statements.record_name, statements.record), (ANONYMOUS_FILE, statements.anonymous)]
    if statements.warnings:
        files.append(("WARNINGS.txt", "\n".join(statements.warnings).encode()))
    pages = ((file.name, file.content) for file in statements.files)
    return _archive(file_name(payout.name, "statements.zip"), chain(files, pages))


def _archive(name: str, files: Iterable[tuple[str, bytes]]) -> Download:
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for member_name, member_content in files:
            archive.writestr(member_name, member_content)
    return Download(name, content.getvalue(), "application/zip")
