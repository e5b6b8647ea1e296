"""/sheet: upload a fleet file, review its changes and apply them; download the fleet."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from fractions import Fraction
from functools import partial

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import (
    BooleanField,
    FileField,
    HiddenField,
    SelectChoice,
    SelectField,
    StringField,
    ValidationError,
)
from wtforms.validators import Optional

from super_node.database.xlsx import XLSX
from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.operations.corrections import CorrectionRequest, unpaid_periods
from super_node.operations.fleet.accidents import CONFIRMED_LABEL
from super_node.operations.fleet.answers import NO_ANSWERS, SheetAnswers
from super_node.operations.fleet.apply import PartlyAppliedError, apply_sheet, plan_sheet
from super_node.operations.fleet.export import example_file, export_file
from super_node.operations.fleet.handover import RENAMED_LABEL, SHARED_LABEL, SOLD_LABEL
from super_node.operations.fleet.plan import FleetPlan
from super_node.operations.fleet.roster import read_roster
from super_node.operations.fleet.sheet import (
    FleetSheet,
    SheetEncodingError,
    SheetError,
    parse_factor,
    read_sheet,
)
from super_node.operations.fleet.sheet_review import MARKED_TITLES, review_file, sections_of, summary
from super_node.runtime.asking import NoPermissionError
from super_node.runtime.progress import begin_step
from super_node.runtime.threads import free_in_steps
from super_node.runtime.titles import period_title
from super_node.tables.encodings import parse_encoding
from super_node.web.audit_undo import undoable_acts
from super_node.web.forms import (
    CarriedFile,
    Form,
    done,
    download,
    one_line,
    refusals,
    refuse,
    sentence,
    show,
    uploaded,
)
from super_node.web.history import CSV
from super_node.web.moment_field import MomentField
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

MAX_LINES = 200  # of each section of a preview; its download has all
_READ = Needs("FLEET LIST", "OWNER LIST")
_APPLY = Needs(*_READ.commands, "FLEET LEASE", "FLEET APPLY", "FOLLOWER SET", "FOLLOWER RETIRE", "OWNER SET")
_TYPES = {"csv": CSV, "xlsx": XLSX, "yaml": "application/yaml"}
_OUTDATED = "Nothing was applied, because the fleet or your choices have changed. Review the changes again."
_ANSWER_LABELS = {
    "renamed_to": RENAMED_LABEL,
    "sold_to": SOLD_LABEL,
    "sharing": SHARED_LABEL,
    "confirmed": CONFIRMED_LABEL,
}

pages = Routes("sheet")


class _OutdatedError(Exception):
    """The plan is not the plan that the user has seen."""


def _parsed_by(parse: Callable[[str], object]) -> Callable[[Form, StringField], None]:
    def validate(_form: Form, field: StringField) -> None:
        try:
            if field.data:
                parse(field.data)
        except ValueError as error:
            raise ValidationError(sentence(error)) from None

    return validate


class SheetForm(Form):
    """shown: the digest of the plan in the preview."""

    file = FileField("Sheet", description="An Excel (xlsx), CSV or YAML file with a row for each service.")
    prune = BooleanField(
        "Retire missing services",
        description="Services that the sheet does not list stop earning. They keep their history and pay.",
    )
    correct = SelectField(
        "The changes apply",
        default="",
        description="A correction backdates the weights, groups and owners that this sheet changes, and "
        "undoes retirements. Its new services count from now on.",
    )
    since = MomentField(
        "But only since",
        [Optional()],
        description="A few minutes before the wrong sheet, so that earlier changes keep their dates.",
    )
    reason = StringField("Reason for the correction", **one_line(MAX_REASON_BYTES))
    worksheet = StringField("Worksheet", description="By default, the first one that has a column “name”.")
    encoding = StringField(
        "Encoding",
        [_parsed_by(parse_encoding)],
        description="For a CSV file that is not UTF-8, such as windows-1250.",
    )
    factor = StringField(
        "Weight factor",
        [_parsed_by(parse_factor)],
        description="Multiplies all weights, such as 100 for two decimals.",
    )
    round_weights = BooleanField("Round weights")
    overwrite_all = BooleanField("Overwrite all changes that were made elsewhere")
    carried = CarriedFile()
    shown = HiddenField()


@pages.form("/sheet", _APPLY, slow=True, upload=True)
def upload() -> Response:
    form = SheetForm()
    choices = [SelectChoice("", "From now on")]
    with suppress(NoPermissionError):
        choices += [
            SelectChoice(each.name, f"From the start of {period_title(each.name)}, as a correction")
            for each in unpaid_periods(visit.cluster)
        ]
    form.correct.choices = choices
    if form.is_submitted():
        is_valid = form.validate()
        if form.correct.data and not form.reason.data:
            refuse(form, form.reason, "A correction requires a reason.")
        if not form.correct.data and (form.since.data or form.reason.data):
            refuse(form, form.correct, "Choose the period to correct, or empty the two fields below.")
        with refusals(form, form.file):
            if form.file.data or not form.carried.data:
                form.carried.put(*uploaded(form.file))
        if is_valid and not form.errors:
            with refusals(form):
                return _review(form, *form.carried.get())
    return show("sheet.html", form=form, sheets=undoable_acts(only_sheets=True))


def _review(form: SheetForm, name: str, content: bytes) -> Response:
    """Apply the file if the user has confirmed its plan, and otherwise show the plan."""
    action, prune = request.form.get("action"), form.prune.data
    try:
        sheet = _read(form, name, content)
    except SheetEncodingError as error:
        refuse(form, form.encoding, sentence(error))
        return show("sheet.html", form=form)
    except SheetError as error:
        sheet, plan = FleetSheet(), FleetPlan(errors=error.problems)
    else:
        applied = _apply(form, sheet) if action == "apply" else None
        plan = applied or _run(plan_sheet, form, sheet)
        free_in_steps(sheet.entries)
        if applied:
            message = f"The sheet is applied: {summary(applied, prune=prune)}."
            free_in_steps(applied.changes)
            return done(message, url_for("sheet.upload"))
    if action == "download":
        return download("changes.csv", review_file(plan, prune=prune), CSV)
    if plan.errors:
        has_questions = plan.name_changes or plan.shared or plan.doubtful_columns
        fix = "or confirm the changes below" if has_questions else "and upload it again"
        refuse(form, None, f"The sheet has errors, and is not applied. Correct them, {fix}.")
    form.shown.data = plan.digest()
    sections = {} if plan.errors else sections_of(plan, prune=prune)
    return show(
        "sheet.html",
        form=form,
        name=name,
        plan=plan,
        headers=sheet.headers,
        conflicts=sorted(plan.conflicts, key=lambda conflict: conflict.edit.field != OwnerField.ACCOUNT),
        sections=sections,
        marked=[title for title in sections if title in MARKED_TITLES],
        summary=summary(plan, prune=prune),
        answers=_answers(),
        labels=_ANSWER_LABELS,
        most=MAX_LINES,
    )


def _read(form: SheetForm, name: str, content: bytes) -> FleetSheet:
    return read_sheet(
        content,
        name,
        variables={},
        sheet_name=form.worksheet.data or None,
        encoding=form.encoding.data or None,
        weight_factor=parse_factor(form.factor.data) if form.factor.data else Fraction(1),
        round_weights=form.round_weights.data,
        progress=visit.progress,
    )


def _run(operation: Callable[..., FleetPlan], form: SheetForm, sheet: FleetSheet) -> FleetPlan:
    chosen = set(request.form.getlist("overwrite"))
    begin = form.since.at_ms()
    correction = None
    if form.correct.data:
        correction = CorrectionRequest(visit.short_key, form.correct.data, form.data["reason"], begin)
    return operation(
        visit.cluster,
        visit.settings,
        sheet,
        prune=form.prune.data,
        answers=_answers(),
        overwrite=lambda conflict: form.overwrite_all.data or conflict.key in chosen,
        correction=correction,
        progress=visit.progress,
    )


def _answers() -> SheetAnswers:
    """Return the choices under "Changes to confirm". They do not pass to another file."""
    if request.files.get("file") and request.form.get("carried"):
        return NO_ANSWERS
    return SheetAnswers(*(request.form.getlist(field) for field in SheetAnswers._fields))


def _apply(form: SheetForm, sheet: FleetSheet) -> FleetPlan | None:
    """Return the applied plan, or None if the user must review the sheet again."""

    def require_shown(plan: FleetPlan) -> None:
        if plan.digest() != form.shown.data:
            raise _OutdatedError

    try:
        plan = _run(partial(apply_sheet, on_plan=require_shown), form, sheet)
    except _OutdatedError:
        refuse(form, None, _OUTDATED)
    except PartlyAppliedError as error:
        why = sentence(error) if error.problem else "The cluster was interrupted."
        refuse(form, None, f"{why} The sheet may be partly applied: review and apply the remaining changes.")
    else:
        return None if plan.errors else plan
    return None


@pages.get("/sheet/export", _READ, slow=True)
def export() -> Response:
    if (suffix := request.args.get("format", "csv")) not in _TYPES:
        abort(400, f"format must be one of {', '.join(_TYPES)}")
    roster = read_roster(visit.cluster, begin_step(visit.progress, "reading the fleet"))
    return download(f"fleet.{suffix}", export_file(roster, f".{suffix}"), _TYPES[suffix])


@pages.get("/sheet/example.csv", _READ)
def example() -> Response:
    return download("example.csv", example_file(), CSV)
