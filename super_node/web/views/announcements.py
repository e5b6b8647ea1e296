"""/announcements: what the operator tells the public."""

from __future__ import annotations

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import StringField, TextAreaField
from wtforms.validators import DataRequired

from super_node.ledger.notification.announcement_commands import parse_text, parse_title
from super_node.ledger.notification.announcements import MAX_ANNOUNCEMENTS
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.maintenance import has_window
from super_node.web.forms import Form, done, refusals, show
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_POST = Needs("FLEET POST", "FLEET POSTS", "FLEET WINDOWS")

pages = Routes("announcements")


class AnnouncementForm(Form):
    """A new or corrected announcement."""

    title = StringField("Title", [DataRequired()])
    text = TextAreaField("Text", description="Plain text. Anybody can read it on the status page.")


def _back(message: str) -> Response:
    return done(message, url_for("announcements.index"))


@pages.form("/announcements", _POST)
def index() -> Response:
    form = AnnouncementForm()
    if form.validate_on_submit() and _posted(form, visit.key):
        return _back("The announcement is posted.")
    fleet = LedgerClient(visit.cluster).fleet
    return show(
        "announcements.html",
        form=form,
        posts=fleet.posts().announcements,
        most=MAX_ANNOUNCEMENTS,
    )


@pages.form("/announcements/<announcement>/edit", _POST)
def correct(announcement: str) -> Response:
    posts = LedgerClient(visit.cluster).fleet.posts().announcements
    post = next((post for post in posts if post.id == announcement), None)
    form = AnnouncementForm(obj=post or abort(404, "this announcement has been removed"))
    if form.validate_on_submit() and _posted(form, announcement):
        is_same = post in LedgerClient(visit.cluster).fleet.posts().announcements
        return _back("Nothing has changed." if is_same else "The announcement is corrected.")
    return show("announcement_form.html", form=form, announcement=announcement)


def _posted(form: AnnouncementForm, announcement_id: str) -> bool:
    with refusals(form, form.title):
        title = parse_title((form.title.data or "").encode())
    with refusals(form, form.text):
        text = parse_text((form.text.data or "").encode())
    if not form.errors:
        with refusals(form):
            LedgerClient(visit.cluster).fleet.post(announcement_id, title, text)
    return not form.errors


@pages.post("/announcements/<announcement>/remove", Needs("FLEET UNPOST"))
def remove(announcement: str) -> Response:
    LedgerClient(visit.cluster).fleet.unpost(announcement)
    return _back("The announcement is removed.")


@pages.post("/announcements/maintenance/cancel", Needs("FLEET CANCEL", "FLEET WINDOWS"))
def cancel_maintenance() -> Response:
    window_id = request.form.get("window", "")
    if not has_window(visit.cluster, window_id):
        return done("The maintenance has already ended or been canceled.", url_for("excuses.maintenance"))
    LedgerClient(visit.cluster).fleet.cancel(window_id)
    return done("The maintenance is canceled.", url_for("excuses.maintenance"))
