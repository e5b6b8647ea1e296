"""The form that downloads a payment file. A payout's page has it, and so has the file's own page."""

from __future__ import annotations

from datetime import date, datetime

from wtforms import BooleanField, DateField, StringField
from wtforms.validators import Optional

from super_node.ledger.money.book_replies import BookedPayout
from super_node.operations.payouts import downloads
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.web.money_pages import PayerFields, Reviewed
from super_node.web.visit import visit


class FileForm(Reviewed, PayerFields):
    """The payer's details have the names of their settings."""

    execute_on = DateField(
        "Execution date", [Optional()], description="The day on which the bank sends the money."
    )
    token = StringField(
        "Token", description="The token's contract address, or “native” for the chain's own coin."
    )
    paypal_decimal_comma = BooleanField(
        "Write amounts with a decimal comma", description="PayPal requires this in some countries."
    )


def file_form(payout: PeriodPayout, books: BookedPayout, kind: str, planned: date | None = None) -> FileForm:
    """Return the form for a format, with the payer's details as far as they are known.

    planned: the execution date of the file that the new file replaces."""
    settings = visit.settings.payouts
    details = downloads.known_details(visit.cluster, settings, kind, payout.plan.currency)
    if kind == "safe" and (token := downloads.token_to_approve(visit.cluster, settings, payout)):
        details["token"] = token

    today = datetime.now(visit.zone).date()
    return FileForm(data=details, execute_on=None if books.is_imported else max(planned or today, today))
