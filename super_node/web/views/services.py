"""The forms that add, edit, test, retire and enroll one service, and that edit an owner."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import BooleanField, Field, HiddenField, StringField, TextAreaField
from wtforms.validators import DataRequired
from wtforms.widgets import CheckboxInput

from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.measurement.check_options import Option
from super_node.ledger.measurement.check_types import TYPES
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.follower import retire_command, set_command
from super_node.operations import people
from super_node.operations.fleet import single
from super_node.operations.fleet.apply import refuse_capped_points, verify_checks
from super_node.operations.fleet.export import owner_cells
from super_node.operations.fleet.forecast import forecast
from super_node.operations.fleet.handover import RENAMED_LABEL, SHARED_LABEL
from super_node.operations.fleet.owner_columns import OWNER_COLUMNS, owner_column
from super_node.operations.fleet.pay_changes import add_previews, warn_of_outdated_files
from super_node.operations.fleet.plan import FleetPlan
from super_node.operations.fleet.roster import Roster, read_roster
from super_node.operations.fleet.sheet_cells import OPTION_COLUMNS
from super_node.operations.fleet.single import CHECK_COLUMNS, CHECK_NUMBERS, Cells, CellsError, numbered
from super_node.operations.fleet.trial import TrialResult, decide
from super_node.runtime.asking import NoPermissionError
from super_node.web.forms import SUGGESTED, Previewed, done, refusals, refuse, sentence, show
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_URL_HINT = (
    f"As in https://example.org/health. The types are {', '.join(TYPES)}. "
    "To hide a key in the URL, write it as in /v2/{secret:4f9a}."
)
_REARRANGED = "Someone has changed this service's checks meanwhile. They are shown below: edit them again."
_EDIT_OWNER = Needs("FLEET LIST", "OWNER LIST", "FLEET LEASE", "OWNER SET")
_EDIT = Needs(*_EDIT_OWNER.commands, "FOLLOWER SET")

pages = Routes("services")


class CellsForm(Previewed):
    """Its fields are columns of a fleet file. shown: hashes of the cells when the form was opened."""

    shown = HiddenField()
    shared = BooleanField(SHARED_LABEL, description="Another owner has the same account or other details.")

    def field_of(self, column: str | None) -> Field | None:
        """Return a column's field, if the form has one."""
        return getattr(self, _field_name(column or ""), None)

    def _hashes(self) -> dict[str, str]:
        return dict(each.partition("=")[::2] for each in (self.shown.data or "").split(","))

    def merge(self, current: Cells) -> dict[str, str]:
        """Validate a submitted form, and return the cells that the user has changed.

        All other fields get the current cells. A cell that someone else has changed too is refused once."""
        shown = self._hashes()
        self.validate_on_submit()
        changed = {}
        for column, cell in current.items():
            field, before = self[_field_name(column)], shown.get(column)
            typed = (field.data or "").replace("\r\n", "\n").strip()
            if before is None or _hash(typed) == before or typed == cell:
                field.data = cell
                continue
            changed[column] = typed
            if _hash(cell) != before:
                refuse(self, field, f"This was changed to “{cell}” meanwhile. Save again to replace that.")
        self.shown.data = ",".join(f"{column}={_hash(cell)}" for column, cell in current.items())
        return changed

    @contextmanager
    def refusals(self) -> Iterator[None]:
        """Show each invalid cell at its field, and any other refusal above the form."""
        try:
            with refusals(self):
                yield
        except CellsError as error:
            for each in error.problems:
                refuse(
                    self, self.field_of(numbered(each.column or "", each.row or 1)), sentence(each.message)
                )


def _hash(cell: str) -> str:
    return hashlib.sha256(cell.encode()).hexdigest()[:16]


class CheckFields(NamedTuple):
    """The fields of one check."""

    url: Field
    options: list[Field]
    remove: Field

    @property
    def is_used(self) -> bool:
        """Whether any field has a value or an error."""
        return any(each.data or each.errors for each in (self.url, *self.options))


class ServiceForm(CellsForm):
    """It also has the CheckFields of every possible check."""

    name = StringField("Name", [DataRequired()])
    url = StringField(
        "URL",
        description=f"{_URL_HINT} Without a URL, save the service and then choose “Push reports”.",
    )
    owner = StringField("Owner", description="Who is paid for this service from now on.")
    new_owner = BooleanField("Add the new owner even without these details")
    email = StringField("Email", description="The owner gets an invitation at this address.")
    account = StringField("Account", description=owner_column(OwnerField.ACCOUNT).hint)
    group = StringField("Group")
    weight = StringField("Weight", description="Weight 2 counts twice as much as weight 1.")

    def checks(self) -> list[CheckFields]:
        """Return the checks to show: up to the last used check, and an empty check if there is room."""
        checks = []
        for number in CHECK_NUMBERS:
            url, *options = (self[_field_name(column, number)] for column in CHECK_COLUMNS)
            checks.append(CheckFields(url, options, self[f"remove_{number}"]))
        return checks[: max((at for at, each in enumerate(checks) if each.is_used), default=0) + 2]

    def merge(self, current: Cells) -> dict[str, str]:
        """Also empty the cells of removed checks, and refuse edits of checks whose numbers may be stale."""
        shown, urls = self._hashes(), [numbered("url", number) for number in CHECK_NUMBERS]
        has_several = current[urls[1]] or shown.get(urls[1]) != _hash("")
        is_stale = has_several and any(shown[it] != _hash(current[it]) for it in urls if it in shown)
        changed = super().merge(current)
        for number in CHECK_NUMBERS:
            if self[f"remove_{number}"].data:
                changed |= {numbered(column, number): "" for column in CHECK_COLUMNS}
                self[f"remove_{number}"].data = not is_stale
        if is_stale and (edited := changed.keys() - single.SERVICE_COLUMNS):
            for column in edited:
                field = self[_field_name(column)]
                field.data, field.errors = current[column], []
            refuse(self, None, _REARRANGED)
        return changed


def _field_name(column: str, number: int = 1) -> str:
    return numbered(column, number).replace(" ", "_")


def _option_field(name: str, option: Option) -> Field:
    schemes = [scheme for scheme, each in TYPES.items() if name in each.options]
    only = f" Only for {', '.join(schemes)}." if len(schemes) < len(TYPES) else ""
    if not option.values:
        return StringField(
            option.label, description=option.hint + only, widget=CheckboxInput(), render_kw={"value": "yes"}
        )
    kind = TextAreaField if option.most > 1 else StringField
    return kind(option.label or name.capitalize(), description=option.hint + only)


for _number in CHECK_NUMBERS:
    if _number > 1:
        setattr(ServiceForm, _field_name("url", _number), StringField("URL"))
    setattr(ServiceForm, f"remove_{_number}", BooleanField(f"Remove check {_number}"))
    for _column, _option in OPTION_COLUMNS.items():
        setattr(ServiceForm, _field_name(_column, _number), _option_field(_column.upper(), _option))


class OwnerForm(CellsForm):
    """An owner's details. It has a field for each of the OWNER_COLUMNS."""

    renamed = BooleanField(RENAMED_LABEL, description="The owner keeps all pay and history.")


def _detail_field(field: OwnerField) -> Field:
    column = owner_column(field)
    validators = [DataRequired()] if field == OwnerField.NAME else []
    return StringField(column.label, validators, description=column.hint)


for _column, _detail in OWNER_COLUMNS.items():
    setattr(OwnerForm, _field_name(_column), _detail_field(_detail))


@pages.form("/services/new", _EDIT, slow=True)
def add() -> Response:
    return _service_form(read_roster(visit.cluster), None)


@pages.form("/services/<follower>/edit", _EDIT, slow=True)
def edit(follower: str) -> Response:
    roster = read_roster(visit.cluster)
    return _service_form(roster, roster.followers.get(follower) or abort(404, "there is no such service"))


def _service_form(roster: Roster, service: ListedFollower | None) -> Response:
    form = ServiceForm()
    form.depends_on([service] if service else [])
    seen: list[TrialResult] = []
    changed = form.merge(single.service_cells(service or ListedFollower(""), roster))
    if form.is_submitted() and not form.errors:
        with form.refusals():
            if request.form.get("action") == "test":
                visit.progress("probing from every node", 0, 0)
                seen = single.probe_service(visit.cluster, service, changed)
            else:
                service_id = service.id if service else single.new_service_id(roster, changed.get("name", ""))
                details = _new_owner_cells(form)
                is_new_owner = form.new_owner.data or bool(details)
                plan = single.plan_service(
                    roster,
                    service_id,
                    changed | details,
                    new_owner=is_new_owner,
                    is_shared=form.shared.data,
                )
                refuse_capped_points(visit.cluster, visit.settings, plan)
                verify_checks(visit.cluster, plan, visit.settings)
                if plan.errors:
                    raise CellsError(*plan.errors)
                if not form.is_confirmed:
                    add_previews(visit.cluster, roster, plan, visit.progress)
                if not (plan.previews or (service and plan.is_priced)):
                    url = url_for("services.edit", follower=service_id)
                    return _save(plan, form.name, url, invites="email" in details)
                form.previews = plan.previews
    return show(
        "service_form.html",
        form=form,
        service=service,
        owner=service and roster.owner_of(service),
        checks=form.checks(),
        owners=sorted(each.name for each in roster.current_owners())[:SUGGESTED],
        groups=roster.groups()[:SUGGESTED],
        seen=seen,
        verdict=seen and decide(seen),
    )


def _new_owner_cells(form: ServiceForm) -> dict[str, str]:
    typed = {field.name: (field.data or "").strip() for field in (form.email, form.account)}
    return {column: cell for column, cell in typed.items() if cell}


def _invite_new_owner(plan: FleetPlan) -> str:
    """Return the outcome for the user."""
    users = [OWNER_PREFIX + change.id for change in plan.changes if change.kind == EditSubject.OWNER]
    with suppress(NoPermissionError):
        if people.read_people(visit.cluster).mailing and not people.invite(visit.cluster, users):
            return "An invitation is on its way to the owner."
    return "No invitation was sent: create the owner's login link under People."


def _save(plan: FleetPlan, name: Field, url: str, *, invites: bool = False) -> Response:
    single.save(visit.cluster, plan, visit.site.status().rules)
    outcome = f"{name.data} is saved." if plan.changes else "Nothing has changed."
    if invites:
        outcome += f" {_invite_new_owner(plan)}"
    return done(" ".join([outcome, *(sentence(each.message) for each in plan.warnings)]), url)


def _preview(follower: str, *, enrolled: bool) -> Response | None:
    """Return the page that asks for a confirmation, if retiring or enrolling the service moves money."""
    form = Previewed()
    roster = read_roster(visit.cluster)
    service = roster.followers.get(follower) or abort(404, "there is no such service")
    form.depends_on([service])
    if form.is_confirmed:
        return None
    command = set_command(follower, enroll=True) if enrolled else retire_command(follower)
    form.previews = forecast(visit.cluster, roster, {follower: [command]}, visit.progress)
    if not form.previews:
        return None
    return show("service_enrollment.html", form=form, service=service, enrolled=enrolled)


@pages.post("/services/<follower>/retire", Needs("FOLLOWER RETIRE"), slow=True)
def retire(follower: str) -> Response:
    if page := _preview(follower, enrolled=False):
        return page
    LedgerClient(visit.cluster).follower.retire(follower)
    return done("The service is retired.", url_for("services.edit", follower=follower))


@pages.post("/services/<follower>/enroll", Needs("FOLLOWER SET"), slow=True)
def enroll(follower: str) -> Response:
    if page := _preview(follower, enrolled=True):
        return page
    single.enroll_service(visit.cluster, follower)
    return done("The service is enrolled again.", url_for("services.edit", follower=follower))


@pages.form("/owners/<owner>/edit", _EDIT_OWNER, slow=True)
def edit_owner(owner: str) -> Response:
    form = OwnerForm()
    roster = read_roster(visit.cluster)
    current = roster.owners.get(owner) or abort(404, "there is no such owner")
    changed = form.merge(owner_cells(current))
    if form.is_submitted() and not form.errors:
        with form.refusals():
            plan = single.plan_owner(
                roster,
                owner,
                changed,
                is_renamed=form.renamed.data,
                is_shared=form.shared.data,
            )
            warn_of_outdated_files(visit.cluster, plan)
            return _save(plan, form["owner"], url_for("services.edit_owner", owner=owner))
    return show("owner_form.html", form=form, owner=current)
