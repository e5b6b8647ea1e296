"""Who has access to the pages: the operator invites and revokes owners and staff."""

from __future__ import annotations

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import EmailField, SelectChoice, SelectField, StringField
from wtforms.validators import DataRequired

from super_node.clients.accounts import email_warning
from super_node.commands import RefusedError
from super_node.ledger.enrollment.account_syntax import parse_email
from super_node.ledger.enrollment.login_replies import LoginRow, LoginState
from super_node.ledger.enrollment.logins import INVITATION_S, LINK_S, OWNER_PREFIX, LoginRole
from super_node.ledger_client import LedgerClient
from super_node.operations import people
from super_node.raft.text.formatting import counted
from super_node.web.fleet_view import searchable
from super_node.web.forms import Form, Paged, done, refusals, sentence, show
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_NEEDS = Needs("ACL SETUSER", "LOGIN LIST")
_NO_MAIL = (
    "ERR no mail is being sent, because no notifier runs or its mail server fails. Create a link instead"
)

pages = Routes("people")

_ROLES = [
    SelectChoice(LoginRole.TREASURER, "Treasurer: reviews and pays"),
    SelectChoice(LoginRole.OPERATOR, "Operator: may change everything"),
    SelectChoice(LoginRole.AUDITOR, "Auditor: reads, and changes nothing"),
]


class RoleForm(Form):
    """Changes the role of a member of the staff."""

    role = SelectField("Role", choices=_ROLES)


class StaffForm(Form):
    """Invites a treasurer, an operator or an auditor."""

    user = StringField(
        "User name", [DataRequired()], description="A short name for the audit trail, such as tina."
    )
    email = EmailField("Email address", description="Login links go to this address.")
    role = SelectField(
        "Role", choices=[*_ROLES, SelectChoice("", "An existing user: changes only the address")]
    )


@pages.form("/people", _NEEDS, slow=True)
def index() -> Response:
    form = StaffForm(role=request.args.get("role"))
    staff = people.read_people(visit.cluster)
    if form.validate_on_submit():
        with refusals(form, form.email):
            user = (form.user.data or "").strip()
            email = parse_email((form.email.data or "").encode())
            with refusals(form, form.user):
                if form.role.data and not email and staff.has_active(user):
                    raise RefusedError(f"ERR the user {user} already exists: choose another name")
                if not people.add_staff(visit.cluster, user, form.role.data, email):
                    return done("Another user must confirm this invitation.", url_for("people.proposals"))
                if not (email and staff.mailing):
                    where = " on the command line" if staff.approval else ""
                    return _done(
                        f"{user} has access, but no mail was sent. Create a link{where} and pass it on."
                    )
                LedgerClient(visit.cluster).login.invite(user)
                if warning := email_warning(email):
                    return _done(f"{user} has access, but {warning}.")
                return _done(f"An invitation is on its way to {email}.")

    owners = people.read_people(visit.cluster, owners=True).persons
    search = searchable(request.args.get("q", ""))
    matching = [owner for owner in owners if search in searchable(f"{owner.name} {owner.email}")]
    matching.sort(key=lambda owner: searchable(owner.name))
    waiting = sum(1 for owner in owners if owner.awaits_invitation)
    colleagues = [person for person in staff.persons if person.user != visit.user.name]
    roles = [person.role for person in colleagues if person.state == LoginState.ACTIVE]
    return show(
        "people.html",
        lacks_deputy=people.lacks_deputy(roles),
        proposals=people.read_proposals(visit.cluster),
        form=form,
        staff=staff,
        owners=Paged(matching),
        waiting=waiting,
    )


@pages.get("/people/proposals", Needs("LOGIN PROPOSALS"), slow=True)
def proposals() -> Response:
    return show("proposals.html", proposals=people.read_proposals(visit.cluster))


@pages.post("/people/proposals", Needs("LOGIN PROPOSALS", "LOGIN DECIDE"), slow=True)
def decide() -> Response:
    decision = request.form.get("decision", "")
    if not LedgerClient(visit.cluster).login.decide(request.form.get("serial", ""), decision):
        message = "This proposal no longer waits for a decision."
    else:
        message = "You have confirmed the proposal." if decision == "CONFIRM" else "The proposal is rejected."
    return done(message, url_for("people.proposals"))


@pages.post("/people/invite-owners", _NEEDS, slow=True)
def invite_owners() -> Response:
    owners = people.read_people(visit.cluster, owners=True)
    if not owners.mailing:
        raise RefusedError(_NO_MAIL)
    users = [each.user for each in owners.persons if each.awaits_invitation]
    refused = people.invite(visit.cluster, users, visit.progress)
    return _done(
        " ".join([f"Invited {counted(len(users) - len(refused), 'owner')}.", *map(sentence, refused[:3])])
    )


@pages.post("/people/<user>/invite", _NEEDS, slow=True)
def invite(user: str) -> Response:
    person = _admitted(user)
    if not people.read_people(visit.cluster).mailing:
        raise RefusedError(_NO_MAIL)
    if LedgerClient(visit.cluster).login.invite(user):
        return _done(f"An invitation is on its way to {person.email}.")
    return _done(
        f"No new mail was sent: {person.name} has no address, or already has a link that is still valid."
    )


@pages.post("/people/<user>/link", _NEEDS, slow=True)
def link(user: str) -> Response:
    person, site = (
        _admitted(user),
        people.site_url(visit.settings, visit.settings.member(visit.site.status().node_id)),
    )
    seconds = LINK_S if person.logged_in_at else INVITATION_S
    url = people.make_link(visit.cluster, site, user, seconds)
    return show("person.html", person=person, link=url, validity=people.link_validity(seconds))


@pages.form("/people/<user>/revoke", _NEEDS, slow=True)
def revoke(user: str) -> Response:
    person = _find(user)
    if user == visit.user.name:
        raise RefusedError("ERR you cannot revoke your own access: ask another operator")
    if request.method != "POST":
        is_last = people.read_people(visit.cluster).is_last_approver(user, visit.user.name)
        return show("person.html", person=person, is_last_approver=is_last)
    LedgerClient(visit.cluster).login.revoke(user)
    if user in visit.site.users.by_name:
        return _done(f"{user} is logged out. Their password works until you change the users file.")
    return _done(f"{person.name} no longer has access.")


@pages.form("/people/<user>/role", _NEEDS, slow=True)
def role(user: str) -> Response:
    person = _find(user)
    if user == visit.user.name:
        raise RefusedError("ERR you cannot change your own role: ask another operator")

    form = RoleForm(role=person.role)
    if form.validate_on_submit():
        if form.role.data == person.role:
            return _done(f"{user} already has this role.")
        with refusals(form, form.role):
            if not people.change_role(visit.cluster, user, form.role.data):
                return done("Another user must confirm the new role.", url_for("people.proposals"))
            return _done(f"{user} now has the role {form.role.data}, and must log in again.")

    staff = people.read_people(visit.cluster)
    is_last = staff.is_last_approver(user, visit.user.name)
    return show("role.html", person=person, form=form, approval=staff.approval, is_last_approver=is_last)


@pages.post("/people/<user>/restore", _NEEDS, slow=True)
def restore(user: str) -> Response:
    person = _find(user)
    LedgerClient(visit.cluster).login.restore(user)
    return _done(f"{person.name} can be invited again.")


def _find(user: str) -> LoginRow:
    persons = people.read_people(visit.cluster, owners=user.startswith(OWNER_PREFIX)).persons
    return next((each for each in persons if each.user == user), None) or abort(404)


def _admitted(user: str) -> LoginRow:
    person = _find(user)
    if person.role == LoginRole.OWNER:
        people.add_owner(visit.cluster, user.removeprefix(OWNER_PREFIX))
    return person


def _done(message: str) -> Response:
    return done(message, url_for("people.index"))
