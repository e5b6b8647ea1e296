"""/corrections: correct an unpaid period, and undo a change, a correction or an excuse."""

from __future__ import annotations

from collections.abc import Sequence

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import BooleanField, SelectField, StringField, TextAreaField
from wtforms.validators import DataRequired, Optional

from super_node.ledger import arguments
from super_node.ledger.enrollment.services import MAX_WEIGHT
from super_node.ledger.money.corrections import CorrectedValues
from super_node.operations import acts, corrections, withdrawals
from super_node.operations.acts import Act
from super_node.operations.corrections import CorrectionRequest, Outlook
from super_node.operations.fleet.roster import NotFoundError, Roster, read_roster
from super_node.operations.undo_acts import WRONG_SHEET, ActUndo, RestoredSetting
from super_node.runtime.threads import free_in_steps
from super_node.runtime.titles import period_title
from super_node.runtime.wording import abridged, moment_label, owner_label, service_label
from super_node.web.audit_undo import undoable_acts
from super_node.web.forms import (
    SUGGESTED,
    Form,
    Paged,
    Previewed,
    done,
    one_line,
    refusals,
    refuse,
    sentence,
    show,
)
from super_node.web.moment_field import MomentField
from super_node.web.money_pages import unpaid_period_choices
from super_node.web.pages import number
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_READ = ("FLEET CORRECTIONS", "FLEET LIST", "OWNER LIST")
_REASON = one_line(arguments.MAX_REASON_BYTES, required=True)
_WHO_READS = "The treasurer and the owners concerned read it."

pages = Routes("corrections")


class CorrectionForm(Previewed):
    """What some services should have had."""

    services = TextAreaField("Services", [DataRequired()], description="One name on each line.")
    period = SelectField("Period", validate_choice=False)  # the ledger explains why a period is final
    begins = MomentField("Start", [Optional()], description="Leave it empty for the whole period.")
    onward = BooleanField(
        "Also in later periods, and from now on",
        default=True,
        description="A correction of the running period always holds from now on.",
    )
    weight = StringField("Weight", description="0 takes away the pay up to now.")
    group = StringField("Group", description="A service's last group counts for the whole period.")
    no_group = BooleanField("It should have had no group")
    owner = StringField("Owner")
    enrolled = BooleanField(
        "It was retired by mistake",
        description="That time is paid like maintenance, at the uptime of the rest of the period.",
    )
    reason = StringField("Reason", description=_WHO_READS, **_REASON)


class UndoForm(Previewed):
    """Undoes a change of a service, a form or a sheet."""

    reason = StringField("Reason", description=_WHO_READS, **_REASON)

    def restores(self, settings: Sequence[RestoredSetting]) -> None:
        """After depends_on: also require a new preview if the undo would restore other settings."""
        self._terms = [*self._terms, *settings]


class WithdrawalForm(Form):
    """Withdraws a correction or an excuse."""

    reason = StringField("Reason", description=_WHO_READS, **_REASON)


@pages.get("/corrections", Needs(*_READ), slow=True)
def index() -> Response:
    paged = Paged(withdrawals.list_corrections(visit.cluster))
    return show("corrections/index.html", acts=undoable_acts(), paged=paged)


@pages.form("/corrections/new", Needs(*_READ, "FLEET PREVIEW", "FLEET CORRECT"), slow=True)
def new() -> Response:
    """Parameters: `service` and `period`; or `undo` with the serial number of an audit entry; or `act` with
    the number of a sheet or a form to undo."""
    roster = read_roster(visit.cluster)
    if "undo" in request.args or "act" in request.args:
        return _undo(roster)

    service_id = request.args.get("service", "")
    form = CorrectionForm(services=roster.label(service_id), period=request.args.get("period"))
    form.period.choices = unpaid_period_choices()

    warnings: list[str] = []
    summary = ""
    if form.validate_for_preview():
        correction, values = _correction(form, roster)
        form.depends_on(roster.followers[service] for service in values)
        service_id = next(iter(values)) if len(values) == 1 else ""
        if not form.errors:
            with refusals(form):
                outlook = corrections.preview_correction(
                    visit.cluster, roster, correction, values, visit.progress
                )
                if form.is_confirmed:
                    corrections.send(visit.cluster, correction.commands(values), visit.progress)
                    return done("The correction is applied.", url_for("corrections.index"))
                form.previews = outlook.previews or []
                warnings = outlook.warnings
                summary = _summary(correction, values)

    return show(
        "corrections/new.html",
        form=form,
        service=roster.followers.get(service_id),
        summary=summary,
        warnings=warnings,
        owners=sorted(owner.name for owner in roster.current_owners())[:SUGGESTED],
        groups=roster.groups()[:SUGGESTED],
        name_of=owner_label,
    )


def _undo(roster: Roster) -> Response:
    act = _act_to_undo()
    undo = ActUndo(visit.cluster, roster, act.entries)

    form = UndoForm(reason=WRONG_SHEET if act.is_sheet else "")
    form.depends_on(roster.followers[service] for service in act.services if service in roster.followers)
    form.restores(undo.settings)
    is_valid = form.validate_for_preview()
    warnings: list[str] = []
    with refusals(form):
        outlook = undo.preview(visit.progress)
        if is_valid and form.is_confirmed:
            rules = visit.site.status().rules
            undo.apply(visit.cluster, visit.short_key, form.data["reason"], visit.progress, rules)
            return done(_outcome(act, undo), url_for("corrections.index"))
        form.previews = outlook.previews
        warnings = outlook.warnings

    return show("corrections/undo.html", form=form, act=act, undo=undo, warnings=warnings)


def _act_to_undo() -> Act:
    if "act" in request.args:
        act = acts.find_act(visit.cluster, number(request.args, "act", 0))
    else:
        act = acts.find_change(visit.cluster, number(request.args, "undo", 0))
    if act is None or not corrections.unpaid_periods(visit.cluster):
        abort(404, "there is no such change to undo")
    return act


def _outcome(act: Act, undo: ActUndo) -> str:
    message = f"The {'sheet' if act.is_sheet else 'change'} is undone{'' if undo.is_whole else ' in part'}."
    return " ".join([message, *map(sentence, undo.remainders_in_words)])


def _summary(correction: CorrectionRequest, values: dict[str, CorrectedValues]) -> str:
    start = moment_label(correction.begin) if correction.begin else period_title(correction.period)
    span = f"since {start}" if correction.onward or correction.begin else f"in {start}"
    corrected = next(iter(values.values()))
    return f"{abridged([*values], service_label)}: {corrected.in_words(owner_label)}, {span}"


def _correction(form: CorrectionForm, roster: Roster) -> tuple[CorrectionRequest, dict[str, CorrectedValues]]:
    """Return the correction and its values by service, and refuse each field that is invalid."""
    services, begin, values = [], 0, _values(form, roster)
    with refusals(form, form.services):
        names = filter(None, map(str.strip, form.data["services"].splitlines()))
        services = [roster.follower(each).id for each in names]
    with refusals(form, form.begins):
        begin = form.begins.at_ms()
    reason = form.reason.data or "preview"  # a confirmed form has a reason
    correction = CorrectionRequest(visit.short_key, form.period.data, reason, begin, form.onward.data)
    return correction, dict.fromkeys(services, values)


def _values(form: CorrectionForm, roster: Roster) -> CorrectedValues:
    weight = owner = None
    if typed := (form.weight.data or "").strip():
        with refusals(form, form.weight):
            weight = arguments.whole(typed.encode(), "weight", 0, MAX_WEIGHT)
    if typed := (form.owner.data or "").strip():
        with refusals(form, form.owner):
            owner = roster.owner(typed).id
    group = roster.spelled((form.group.data or "").strip())
    if group and form.no_group.data:
        refuse(form, form.group, "Enter a group or choose no group, but not both.")
    values = CorrectedValues(weight, "" if form.no_group.data else group or None, owner, form.enrolled.data)
    if values == CorrectedValues() and not form.errors:
        refuse(form, form.weight, "Enter a weight, a group or an owner, or tick a box.")
    return values


@pages.form("/corrections/withdraw", Needs(*_READ, "FLEET PREVIEW", "FLEET WITHDRAW"), slow=True)
def withdraw() -> Response:
    """Parameters: `id`, and `service` for only that service."""
    cluster = visit.cluster
    roster = read_roster(cluster)
    form = WithdrawalForm()
    is_valid = form.validate_on_submit()
    try:
        listed = withdrawals.find_correction(
            cluster, request.args.get("id", ""), request.args.getlist("service")
        )
    except NotFoundError:
        abort(404, "there is no such excuse or correction, or a payout includes it: undo that payout first")

    message = f"The {listed.kind} no longer applies."
    if not (listed.final or listed.has_settings or listed.can_be_withdrawn):
        return done(message, url_for("corrections.index"))

    outlook = Outlook(None, [])
    with refusals(form):
        outlook = withdrawals.preview_withdrawal(
            cluster, roster, listed, onward=True, progress=visit.progress
        )
        if is_valid:
            withdrawals.withdraw(cluster, listed, form.data["reason"], onward=True, progress=visit.progress)
            free_in_steps(roster.followers, listed.records)
            return done(" ".join([message, *map(sentence, outlook.warnings)]), url_for("corrections.index"))
    return show(
        "corrections/withdraw.html",
        form=form,
        it=listed,
        outlook=outlook,
        name_of=service_label,
    )
