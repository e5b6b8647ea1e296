"""Downloads a payout's files. The books record a payment file, so its download is a form."""

from __future__ import annotations

import time
from contextlib import nullcontext, suppress
from datetime import date

from flask import abort, request
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.database.report import Records, ReportError
from super_node.ledger.enrollment.logins import TicketKind
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.operations.payouts import downloads, exports
from super_node.operations.payouts.audit_copy import audit_copy
from super_node.operations.payouts.concerns import concerns, with_doubts, with_files
from super_node.operations.payouts.lookups import recorded_details
from super_node.operations.payouts.payment_files import FORMATS, PaymentFileError
from super_node.operations.payouts.review import version_of
from super_node.operations.payouts.statements import StatementError, assemble_statements
from super_node.raft.settings import ConfigError
from super_node.runtime.asking import ClusterError
from super_node.security.rights import hash_of
from super_node.web import sessions
from super_node.web.acknowledgements import acknowledge, unacknowledged
from super_node.web.file_form import file_form
from super_node.web.forms import download, show
from super_node.web.money_pages import (
    READ,
    booked,
    books_of,
    money_refusals,
    named_payout,
    payout_url,
)
from super_node.web.payout_page import warning_rows
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_DOUBLE_CLICK_S = 5

pages = Routes("exports")


@pages.form("/payouts/file", Needs(*READ, "MONEY PREPARE", "MONEY EXPORT"), slow=True)
def payment_file() -> Response:
    """Parameters: `name`, `format`, and `reissue` to replace a file that was downloaded before."""
    known, kind = named_payout(), request.args.get("format", "")
    if kind not in FORMATS:
        abort(404, "there is no such format")
    if request.method == "POST":
        visit.job.again = payout_url(known.name)
    is_double_click = request.method == "POST" and _was_just_downloaded(known)
    payout, books = booked(known)
    earlier = downloads.latest_export(books, kind)
    wants_copy = is_double_click or "reissue" not in request.args
    is_repeat = earlier is not None and wants_copy and not books.is_imported
    planned = date.fromisoformat(earlier.file.execute_on) if earlier and earlier.file else None
    form = file_form(payout, books, kind, planned)
    draft, settings, fields = None, visit.settings.payouts, {f"payouts.{each.name}": each for each in form}
    # Details that are still to be entered are no mistake.
    unasked = () if form.is_submitted() else (ConfigError,)
    with money_refusals(form, fields), suppress(*unasked):
        execute_on = form.execute_on.data
        if earlier and planned and is_repeat:
            settings = recorded_details(earlier) or settings
            execute_on = planned
        else:
            settings = downloads.with_details(settings, payout, kind, form.data)
        reissue = not (is_repeat or books.is_imported)
        wanted = downloads.file_request(payout, kind, execute_on if kind == "sepa" else None, reissue=reissue)
        draft = exports.draft_files(visit.cluster, settings, payout, wanted, visit.progress)
    if draft and is_double_click:
        return _delivered(downloads.drafted_file(draft))

    found = concerns(visit.cluster, payout, visit.progress)
    if draft:
        found = with_files(found, with_doubts(visit.cluster, draft), visit.settings.payouts)
    # The payout's page, which leads here, has the other concerns.
    if form.confirms(version_of(books), unacknowledged(known.name, found)) and draft:
        with money_refusals(form):
            response = _delivered(downloads.payment_file(visit.cluster, settings, draft, visit.progress))
            _note_download(known)
            acknowledge(response, known.name, form.concerns)
            return response
    return show(
        "money/file.html",
        form=form,
        warnings=warning_rows(form.concerns, payout),
        known=known,
        payout=payout,
        kind=kind,
        is_repeat=is_repeat,
        has_pending=any(payment.state.is_open for payment in payout.payments),
        parts=draft.files.export.files if draft else [],
    )


def _delivered(file: downloads.Download) -> Response:
    response = download(*file)
    response.set_cookie("downloaded", visit.form_id, max_age=60, samesite="Lax")  # for download.js
    return response


def _download_key(payout: PayoutDescription) -> str:
    """Identify the submitted form and the payout's state, so that any later change ends a double click."""
    return hash_of(f"{visit.key} {version_of(books_of(payout))}")


def _note_download(payout: PayoutDescription) -> None:
    with suppress(RefusedError, ClusterError):  # the file is recorded, so it must be delivered
        sessions.client.login.complete_form(visit.user.name, _download_key(payout), str(time.time()))


def _was_just_downloaded(payout: PayoutDescription) -> bool:
    """Whether the same form has just got its file. At a second click, a browser drops the first response."""
    downloaded_s = sessions.client.login.ticket(visit.user.name, TicketKind.FORM, _download_key(payout))
    if not downloaded_s:
        return False
    return abs(time.time() - float(downloaded_s)) < _DOUBLE_CLICK_S


@pages.get("/payouts/list.xlsx", Needs(*READ), slow=True)
def payment_list() -> Response:
    return download(*downloads.list_file(visit.cluster, booked(named_payout())[0]))


@pages.get("/payouts/audit-copy.txt", Needs(*READ, "MONEY JOURNAL"), slow=True)
def files_for_audit() -> Response:
    description = named_payout()
    try:
        content = audit_copy(visit.cluster, description)
    except PaymentFileError as error:
        abort(404, str(error))
    return download(downloads.file_name(description.name, "audit-copy.txt"), content, "text/plain")


@pages.get("/payouts/statements.zip", Needs(*READ, "FLEET AUDIT", "MONEY JOURNAL"), slow=True)
def statements() -> Response:
    payout, _ = booked(named_payout())
    if not payout.period.name:
        abort(404, "this payout has no statements: those of the next period list it")
    try:
        found = assemble_statements(visit.cluster, visit.settings, payout, _records, visit.progress)
    except StatementError as error:
        abort(404, str(error))
    return download(*downloads.statements_file(payout, found))


def _records() -> nullcontext[Records]:
    """The node's connection to MongoDB is shared, so it stays open."""
    if visit.site.records is None:
        raise ReportError("this node has no MongoDB")
    return nullcontext(visit.site.records)
