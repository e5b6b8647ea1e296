"""What the pages about payouts, the books and the pay plan share."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import msgspec
import wtforms
from flask import abort, request, url_for
from wtforms import BooleanField, DateField, Field, HiddenField, SelectChoice, StringField
from wtforms.validators import Optional

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client import LedgerClient
from super_node.operations.corrections import unpaid_periods
from super_node.operations.payouts.changes import Review
from super_node.operations.payouts.changes.change import Change, Row
from super_node.operations.payouts.concern import Concern, by_code
from super_node.operations.payouts.payment_files import PaymentFileError
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.review import read_payout, require_in_force
from super_node.pay.compute import PlanError
from super_node.raft.settings import ConfigError
from super_node.raft.text.formatting import capitalized
from super_node.runtime.asking import ClusterError
from super_node.runtime.titles import period_title
from super_node.runtime.wording import owner_label
from super_node.web.fleet_view import searchable
from super_node.web.forms import Form, Paged, refusals, refuse, sentence
from super_node.web.visit import visit

READ = ("REWARD PAYOUTS", "MONEY PAGE", "MONEY PAYMENTS", "MONEY BALANCES", "OWNER LIST", "FLEET LIST")
STALE = "Nothing was done, because something has changed since you opened this page. Check it again."

_CHANGES_A_PAGE = 25
_HASHED_AT_ONCE = 1000  # rows; the encoder holds the interpreter


class PayerFields(wtforms.Form):
    """The details of the paying account, under the names of their settings."""

    payer_name = StringField("Account holder", description="Of the account that pays.")
    payer_iban = StringField("IBAN", description="Of the account that pays.")
    payer_bic = StringField("BIC")
    payer_id = StringField("Organisation id", description="Only if your bank requires one.")
    payer_street = StringField("Street")
    payer_building = StringField("House number")
    payer_postcode = StringField("Postcode")
    payer_town = StringField("Town")
    payer_country = StringField("Country", description="Two letters, such as DE.")


class Reviewed(Form):
    """A form that applies only to what its page has shown. seen: a hash of the state. warned: a hash of the
    concerns with each code, so a concern that is new stops the form, and a code that has gone does not."""

    seen = HiddenField()
    warned = HiddenField()
    understood = BooleanField("I have read the warnings, and want to continue")
    concerns: Sequence[Concern] = ()
    review: Review | None = None

    @property
    def changes(self) -> Paged[Row]:
        """A page of the review's rows."""
        return Paged(self.review.rows if self.review else [], _CHANGES_A_PAGE, "changes")

    @property
    def cancelled(self) -> Paged[Change]:
        """A page of what has cancelled out."""
        return Paged(self.review.cancelled if self.review else [], _CHANGES_A_PAGE, "cancelled")

    @property
    def needs_consent(self) -> bool:
        """Whether the user must tick the box."""
        return any(each.needs_consent for each in self.concerns)

    @property
    def expanded(self) -> Paged[Concern]:
        """A page of the concerns that have the code in the parameter `concern`."""
        code = request.args.get("concern")
        return Paged([each for each in self.concerns if each.code == code])

    def confirms(self, current: str, concerns: Sequence[Concern] = ()) -> bool:
        """Return whether the form was sent for the current state and concerns, with any consent that they
        need. If not, the form is ready to be shown with them."""
        hashes = [_hash(group) for group in by_code(concerns).values()]
        if self.review and self.review.changes:
            hashes.append(_hash(self.review.changes))
        is_current = self.seen.data == current
        was_warned = set(hashes) <= set((self.warned.data or "").split())
        self.seen.data = current
        self.warned.data = " ".join(hashes)
        self.concerns = concerns
        if not self.is_submitted():
            return False
        if not (is_current and was_warned):
            self.understood.data = False
        if not is_current or not (was_warned or self.needs_consent):
            refuse(self, None, STALE)
        elif not self.errors and self.validate() and self.needs_consent and not self.understood.data:
            refuse(self, self.understood, "Read the warnings, and tick this box to continue.")
        return not self.errors


class PaidForm(Reviewed):
    """Marks a payment or a payout as paid."""

    paid_on = DateField(
        "Paid on",
        [Optional()],
        description="The day on which the money was sent. Leave it empty for today.",
    )


def _hash(rows: Sequence[Concern] | Sequence[Change]) -> str:
    digest = hashlib.sha256()
    for start in range(0, len(rows), _HASHED_AT_ONCE):
        digest.update(msgspec.msgpack.encode(rows[start : start + _HASHED_AT_ONCE]))
    return digest.hexdigest()


@contextmanager
def money_refusals(form: Form, fields: dict[str, Field] | None = None) -> Iterator[None]:
    """Like `refusals`, for the errors of a payout. fields: by the key that a ConfigError names."""
    with refusals(form):
        try:
            yield
        except (PlanError, PaymentFileError) as error:
            refuse(form, None, sentence(error))
        except ConfigError as error:
            key = max((each for each in fields or () if error.key.startswith(each)), key=len, default=None)
            if fields is None or key is None:
                raise
            refuse(form, fields[key], f"{fields[key].label.text}: {error.problem}.")


def searched[T](rows: Sequence[T], owner_of: Callable[[T], str]) -> Paged[T]:
    """Return a page of the rows whose owner's name or id has the parameter `q`."""
    if wanted := searchable(request.args.get("q", "").strip()):
        rows = [
            each for each in rows if wanted in searchable(f"{owner_label(owner_of(each))}\n{owner_of(each)}")
        ]
    return Paged(rows)


def payout_url(name: str) -> str:
    """A payout's name is a parameter, because a path cannot hold names such as `..`."""
    return url_for("payouts.payout", name=name)


def named_payout() -> PayoutDescription:
    """Return the payout of money that the parameter `name` names."""
    name = request.args.get("name")
    description = LedgerClient(visit.cluster).reward.find_payout(name) if name else None
    if description is None or not description.pays_money:
        abort(404, "there is no payout of money with this name")
    return description


def booked(description: PayoutDescription) -> tuple[PeriodPayout, BookedPayout]:
    """Return a payout that is in force, and its books. Raises ClusterError."""
    payout = read_payout(visit.cluster, visit.settings.payouts, description, visit.progress)
    return payout, _required(payout.books)


def books_of(description: PayoutDescription) -> BookedPayout:
    """As `booked`, but without reading the payout's result."""
    require_in_force(description)
    return _required(LedgerClient(visit.cluster).money.payout(description.name))


def _required(books: BookedPayout | None) -> BookedPayout:
    if books is None:
        raise ClusterError("the payout is not complete yet: run it again to finish it")
    return books


def unpaid_period_choices() -> list[SelectChoice]:
    """Return the periods that have begun and have no payout, the running period first."""
    choices = []
    for period in unpaid_periods(visit.cluster):
        state = "running" if period.state == PeriodState.RUNNING else "ended"
        choices.append(SelectChoice(period.name, f"{capitalized(period_title(period.name))} ({state})"))
    return choices
