"""Downloads a payout's files. The books record a payment file, so its download is a form."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from datetime import date

from flask import abort, request
from werkzeug import Response

from super_node.database.report import Records, ReportError
from super_node.operations.payouts import downloads, exports
from super_node.operations.payouts.concerns import concerns, with_files
from super_node.operations.payouts.lookups import recorded_details
from super_node.operations.payouts.payment_files import FORMATS
from super_node.operations.payouts.review import version_of
from super_node.operations.payouts.statements import StatementError, assemble_statements
from super_node.settings import ConfigError
from super_node.web.acknowledgements import acknowledge, unacknowledged
from super_node.web.file_form import file_form
from super_node.web.forms import download, show
from super_node.web.money_pages import (
    READ,
    booked,
    money_refusals,
    named_payout,
    payout_url,
)
from super_node.web.payout_page import warning_rows
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

pages = Routes("exports")


@pages.form("/payouts/file", Needs(*READ, "MONEY PREPARE", "MONEY EXPORT"), slow=True)
def payment_file() -> Response:
    """Parameters: `name`, `format`, and `reissue` to replace a file that was downloaded before."""
    known, kind = named_payout(), request.args.get("format", "")
    if kind not in FORMATS:
        abort(404, "there is no such format")
    if request.method == "POST":
        visit.job.again = payout_url(known.name)
    payout, books = booked(known)
    earlier = downloads.latest_export(books, kind)
    is_repeat = earlier is not None and "reissue" not in request.args and not books.is_imported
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
    found = concerns(visit.cluster, payout, visit.progress)
    if draft:
        found = with_files(found, draft, visit.settings.payouts)
    # The payout's page, which leads here, has the other concerns.
    if form.confirms(version_of(books), unacknowledged(known.name, found)) and draft:
        with money_refusals(form):
            response = download(*downloads.payment_file(visit.cluster, settings, draft, visit.progress))
            response.set_cookie("downloaded", visit.form_id, max_age=60, samesite="Lax")  # for download.js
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
        parts=draft.files.export.files if draft else [],
    )


@pages.get("/payouts/list.xlsx", Needs(*READ), slow=True)
def payment_list() -> Response:
    return download(*downloads.list_file(booked(named_payout())[0]))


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
