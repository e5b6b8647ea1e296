"""The form for the network's title, calendar and payer.

It has none of the keys with which one user could bypass an approval, such as web.url or payouts.token.
"""

from __future__ import annotations

from contextlib import suppress
from functools import cache
from zoneinfo import available_timezones

import msgspec
from flask import flash, url_for
from werkzeug import Response
from wtforms import Field, HiddenField, SelectChoice, SelectField, StringField
from wtforms.validators import DataRequired

from super_node.ledger.settings import PAYER_KEYS, PERIOD, TIMEZONE
from super_node.operations.calendar_change import CalendarChange, preview_calendar
from super_node.operations.settings import change_all, read_shared
from super_node.operations.settings import show as show_settings
from super_node.settings.shared import valid_value
from super_node.web.forms import Previewed, done, sentence, show
from super_node.web.money_pages import PayerFields, money_refusals
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

KEYS = ("web.title", "web.contact", TIMEZONE, PERIOD, *PAYER_KEYS)

pages = Routes("settings")


class SettingsForm(Previewed, PayerFields):
    """The fields have the names of their settings. shown: the values when the page was made, as JSON."""

    shown = HiddenField()
    title = StringField("Title", description="The network's name on pages and in mails.")
    contact = StringField("Contact", description="How owners reach you, such as an email address.")
    timezone = StringField(
        "Time zone", [DataRequired()], description="Such as Europe/Berlin. Periods end at midnight there."
    )
    period = SelectField(
        "Pay period",
        choices=[SelectChoice(each, each.capitalize()) for each in ("month", "week", "day")],
        description="Choose it before the sheet and the plan. A later change can end the running period "
        "early, so you see its effect first.",
    )

    def by_key(self) -> dict[str, Field]:
        """Return the field of each setting."""
        return {key: self[key.partition(".")[2]] for key in KEYS}

    def edited(self) -> dict[str, str | None]:
        """Return what the user has changed, so that an old page does not revert another user's change."""
        shown: dict[str, str | None] = {}
        with suppress(msgspec.DecodeError):
            shown = msgspec.json.decode(self.shown.data or "", type=dict[str, str | None])
        typed = {key: " ".join((field.data or "").split()) or None for key, field in self.by_key().items()}
        return {key: value for key, value in typed.items() if value != shown.get(key)}


@pages.form("/settings", Needs("SETTINGS SET", "SETTINGS SHOW", "PLAN SET", "ACL SETUSER"), slow=True)
def edit() -> Response:
    values = _cluster_values()
    data = {key.partition(".")[2]: value for key, value in values.items()}
    form = SettingsForm(data=data, shown=msgspec.json.encode(values).decode())
    calendar = None
    if form.validate_on_submit():
        edited = {key: value for key, value in form.edited().items() if value != values[key]}
        with money_refusals(form, form.by_key()):
            if PERIOD in edited and not form.is_confirmed:
                calendar = _preview(values | edited)
            if calendar is None:
                return _save(values, edited)
            form.previews = calendar.previews
    return show("settings.html", form=form, zones=_zones(), calendar=calendar)


def _cluster_values() -> dict[str, str | None]:
    """A node's own settings can differ from these: it keeps the pay period of its file's plan."""
    rows, _warnings = show_settings(visit.cluster, KEYS)
    return {row.key: row.value for row in rows}


def _preview(values: dict[str, str | None]) -> CalendarChange | None:
    unit = valid_value(PERIOD, values[PERIOD])
    timezone = valid_value(TIMEZONE, values[TIMEZONE])
    return preview_calendar(visit.cluster, unit, timezone, visit.progress)


def _save(values: dict[str, str | None], edited: dict[str, str | None]) -> Response:
    is_first_step = TIMEZONE not in read_shared(visit.cluster).values
    if is_first_step:  # keeping the default completes that step too
        edited.setdefault(TIMEZONE, values[TIMEZONE])

    for warning in change_all(visit.cluster, visit.site.settings, edited):
        flash(sentence(warning))
    has_changed = is_first_step or _cluster_values() != values
    return done(
        "The settings are saved." if has_changed else "Nothing has changed.", url_for("dashboard.fleet")
    )


@cache
def _zones() -> list[str]:
    return ["UTC", *sorted(each for each in available_timezones() if "/" in each)]
