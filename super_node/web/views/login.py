"""Logging in with a mailed link or a password, and logging out."""

from __future__ import annotations

from flask import redirect, request, url_for
from werkzeug import Response
from wtforms import EmailField, PasswordField, StringField
from wtforms.validators import DataRequired, InputRequired

from super_node.ledger.enrollment.account_syntax import parse_email
from super_node.ledger.enrollment.logins import LINK_S
from super_node.security.permissions import User
from super_node.web import sessions
from super_node.web.forms import Form, done, refusals, refuse, show
from super_node.web.pages import PageError
from super_node.web.routes import PUBLIC, Routes
from super_node.web.views.dashboard import OWN_FLEET
from super_node.web.visit import visit

# A minute, on each node. A proxy is one peer, and names each of its clients in X-Forwarded-For.
OF_CLIENT, OF_PEER = 10, 60  # wrong passwords
MAILS_OF_CLIENT, MAILS_OF_PEER, MAILS_OF_ALL = 60, 200, 300  # the people at a meeting share one address

pages = Routes("login")


class MailForm(Form):
    """Asks for a link."""

    email = EmailField("Email address", [DataRequired()], render_kw={"autocomplete": "email"})


class PasswordForm(Form):
    """Logs in with a secret of the users file, of ACL SETUSER or of an access file."""

    user = StringField(
        "User", [DataRequired()], render_kw={"autocomplete": "username", "autocapitalize": "off"}
    )
    password = PasswordField("Password", [InputRequired()], render_kw={"autocomplete": "current-password"})


@pages.form("/login", PUBLIC)
def log_in() -> Response:
    mail, password = MailForm(), PasswordForm()
    if "password" in request.form:
        if password.validate_on_submit():
            with refusals(password):
                if user := _verified(password):
                    sessions.begin(user)
                    return _welcome(user)
                refuse(password, password.password, "The user or the password is wrong.")
    elif mail.validate_on_submit():
        with refusals(mail, mail.email):
            if _mail_links(parse_email((mail.email.data or "").encode())):
                response = show("login.html", sent_to=mail.email.data, minutes=LINK_S // 60)
                sessions.remember_page(response)
                return response
            refuse(
                mail, None, "This site is not sending mail at the moment. Ask the operator for a login link."
            )
    return show("login.html", mail=mail, password=password)


def _attempt(kind: str, of_client: int, of_peer: int) -> list[tuple[str, ...]]:
    """Count an attempt, and return its keys. Raises PageError if there have been too many."""
    peer = visit.http.address
    client = kind, peer, request.headers.get("X-Forwarded-For", "").rpartition(",")[2][:64]
    visit.site.limit.spend(client, of_client)
    try:
        visit.site.limit.spend((kind, peer), of_peer)
    except PageError:
        visit.site.limit.refund(client)  # invented clients must not fill the table
        raise
    return [client, (kind, peer)]


def _verified(form: PasswordForm) -> User | None:
    """Attempts are not counted by user, so nobody can lock another person out."""
    keys = _attempt("password", OF_CLIENT, OF_PEER)
    user = sessions.with_password((form.user.data or "").strip(), form.password.data or "")
    if user is None or user.open:
        return None
    for key in keys:
        visit.site.limit.refund(key)
    visit.site.limit.spend(("login", user.name), OF_PEER)
    return user


def _mail_links(email: str) -> bool:
    """An unknown address takes the same steps, so neither the page nor its timing reveals who has a login."""
    _attempt("mail", MAILS_OF_CLIENT, MAILS_OF_PEER)
    visit.site.limit.spend("mail", MAILS_OF_ALL)
    users = sessions.client.login.users_of(email)
    return sessions.client.login.mail_links(users)


@pages.form("/login/<name>/<secret>", PUBLIC)
def link(name: str, secret: str) -> Response:
    """Only the button spends the link, because mail scanners open it."""
    is_valid = sessions.is_valid_link(name, secret)
    user = visit.site.users.named(name, for_pages=True)
    if is_valid and user is not None and user.active:
        if request.method != "POST":
            return show("login.html", link_of=visit.name_of(user))
        if sessions.begin(user, secret):
            return _welcome(user)
    response = show("login.html", expired=True, mail=MailForm(), password=PasswordForm())
    response.status_code = 410
    return response


def _welcome(user: User) -> Response:
    """A follower's user may open only that follower's page."""
    follower = str(user.describe()["keys"]).partition("~follower:")[2].partition(" ")[0]
    url = sessions.remembered_page()
    if follower and url == url_for("dashboard.fleet") and OWN_FLEET.denial(user, {}):
        url = url_for("dashboard.service", follower=follower)
    response = redirect(url, 303)
    sessions.forget_page(response)
    return response


@pages.form("/logout", PUBLIC)
def log_out() -> Response:
    if request.method != "POST":
        return show("logout.html")
    sessions.end()
    return done("You are logged out.", url_for("login.log_in"))
