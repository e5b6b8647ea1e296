"""/announcements: what the operator tells the public, and maintenance for a group or the whole fleet."""

from __future__ import annotations

import time

from flask import abort, request, url_for
from werkzeug import Response
from wtforms import BooleanField, DateTimeLocalField, SelectChoice, SelectField, StringField, TextAreaField
from wtforms.validators import DataRequired, InputRequired, Optional

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.measurement.windows import MAX_WEEKLY_S
from super_node.ledger.notification.announcement_commands import parse_text, parse_title
from super_node.ledger.notification.announcements import MAX_ANNOUNCEMENTS
from super_node.ledger.times import YEAR_S
from super_node.operations.announcements import list_announcements, post_announcement, remove_announcement
from super_node.operations.fleet.maintenance import announce_window, cancel_window, list_windows
from super_node.operations.fleet.roster import read_roster
from super_node.operations.own_maintenance import local_ms
from super_node.web.forms import Form, done, one_line, refusals, refuse, show
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

_POST = Needs("FLEET POST", "FLEET POSTS", "FLEET WINDOWS")
_PLAN = Needs("FLEET ANNOUNCE", "FLEET WINDOWS", "FLEET LIST", "OWNER LIST")
_SLACK_S = 300  # a start that has passed while the user was typing means now

pages = Routes("announcements")


class AnnouncementForm(Form):
    """A new or corrected announcement."""

    title = StringField("Title", [DataRequired()])
    text = TextAreaField("Text", description="Plain text. Anybody can read it on the status page.")


class WindowForm(Form):
    """A maintenance window."""

    group = SelectField("Services")
    begins = DateTimeLocalField("Start", [Optional()], description="Leave it empty to start now.")
    ends = DateTimeLocalField("End", [InputRequired()])
    weekly = BooleanField("Repeat every week")
    reason = StringField(
        "Reason",
        description="Owners see the reason. The public sees only the time and the group.",
        **one_line(MAX_REASON_BYTES, required=True),
    )


def _back(message: str) -> Response:
    return done(message, url_for("announcements.index"))


@pages.form("/announcements", _POST, menu="Announcements")
def index() -> Response:
    form = AnnouncementForm()
    if form.validate_on_submit() and _posted(form, visit.key):
        return _back("The announcement is posted.")
    posts, windows = list_announcements(visit.cluster), list_windows(visit.cluster)
    return show("announcements.html", form=form, posts=posts, windows=windows, most=MAX_ANNOUNCEMENTS)


@pages.form("/announcements/<announcement>/edit", _POST)
def correct(announcement: str) -> Response:
    found = next((each for each in list_announcements(visit.cluster) if each.id == announcement), None)
    form = AnnouncementForm(obj=found or abort(404, "this announcement has been removed"))
    if form.validate_on_submit() and _posted(form, announcement):
        return _back("The announcement is corrected.")
    return show("announcement_form.html", form=form, announcement=announcement)


def _posted(form: AnnouncementForm, its_id: str) -> bool:
    with refusals(form, form.title):
        title = parse_title((form.title.data or "").encode())
    with refusals(form, form.text):
        text = parse_text((form.text.data or "").encode())
    if not form.errors:
        with refusals(form):
            post_announcement(visit.cluster, its_id, title, text)
    return not form.errors


@pages.post("/announcements/<announcement>/remove", Needs("FLEET UNPOST"))
def remove(announcement: str) -> Response:
    remove_announcement(visit.cluster, announcement)
    return _back("The announcement is removed.")


@pages.form("/announcements/maintenance", _PLAN, slow=True)
def plan_maintenance() -> Response:
    form, groups = WindowForm(), read_roster(visit.cluster).groups()
    form.group.choices = [
        SelectChoice(each, f"Group {each}" if each else "All services") for each in ("", *groups)
    ]
    if form.validate_on_submit():
        with refusals(form):
            window_id = f"web-{visit.key[:12]}"
            if all(each["id"] != window_id for each in list_windows(visit.cluster)):
                _announce(form, window_id)
        if not form.errors:
            return _back("The maintenance is planned.")
    return show("window_form.html", form=form)


def _announce(form: WindowForm, window_id: str) -> None:
    now_s, zone = int(time.time()), visit.zone if form.weekly.data else None
    begin_s, end_s = (_seconds(form, each) or now_s for each in (form.begins, form.ends))
    if not -_SLACK_S <= begin_s - now_s <= YEAR_S:
        refuse(form, form.begins, "Choose a start between now and a year ahead.")
    length_s, most_s = end_s - max(begin_s, now_s), MAX_WEEKLY_S if zone else YEAR_S
    if not 0 < length_s <= most_s:
        refuse(
            form, form.ends, f"Choose a future end, after the start and within {most_s // 86_400} days of it."
        )
    if not form.errors:
        begin, group = str(begin_s) if begin_s > now_s else "now", form.group.data or None
        announce_window(
            visit.cluster, window_id, begin, str(length_s), form.data["reason"], group=group, weekly=zone
        )


def _seconds(form: WindowForm, field: DateTimeLocalField) -> int | None:
    """Return a field's local time as Unix time."""
    if field.data:
        with refusals(form, field):
            return local_ms(field.data, visit.zone) // 1000
    return None


@pages.post("/announcements/maintenance/cancel", Needs("FLEET CANCEL", "FLEET WINDOWS"))
def cancel_maintenance() -> Response:
    window_id = request.form.get("window", "")
    if all(each["id"] != window_id for each in list_windows(visit.cluster)):
        return _back("The maintenance has already ended or been canceled.")
    cancel_window(visit.cluster, window_id)
    return _back("The maintenance is canceled.")
