"""The form for the network's title, calendar and payer.

It has none of the keys with which one user could bypass an approval, such as web.url or payouts.token.
"""

from __future__ import annotations

from contextlib import suppress
from functools import cache
from operator import attrgetter
from zoneinfo import available_timezones

import msgspec
from flask import flash, url_for
from werkzeug import Response
from wtforms import Field, HiddenField, SelectChoice, SelectField, StringField
from wtforms.validators import DataRequired

from super_node.ledger.settings import PAYER_KEYS, PERIOD, TIMEZONE
from super_node.operations.settings import change_all, read_shared
from super_node.web.forms import Form, done, sentence, show
from super_node.web.money_pages import PayerFields, money_refusals
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

KEYS = ("web.title", "web.contact", TIMEZONE, PERIOD, *PAYER_KEYS)

pages = Routes("settings")


class SettingsForm(Form, PayerFields):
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
        "early, and requires a new plan.",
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


@pages.form("/settings", Needs("SETTINGS SET", "SETTINGS SHOW", "PLAN SET", "ACL SETUSER"))
def edit() -> Response:
    shared = read_shared(visit.cluster)
    settings = visit.site.settings  # the read has brought this node up to date
    values = {key: attrgetter(key)(settings) for key in KEYS}
    data = {key.partition(".")[2]: value for key, value in values.items()}
    form = SettingsForm(data=data, shown=msgspec.json.encode(values).decode())
    if form.validate_on_submit():
        edited = form.edited()
        if TIMEZONE not in shared.values:  # keeping the default completes the first step too
            edited.setdefault(TIMEZONE, settings.payouts.timezone)
        with money_refusals(form, form.by_key()):
            for warning in change_all(visit.cluster, settings, edited):
                flash(sentence(warning))
            return done("The settings are saved.", url_for("dashboard.fleet"))
    return show("settings.html", form=form, zones=_zones())


@cache
def _zones() -> list[str]:
    return ["UTC", *sorted(each for each in available_timezones() if "/" in each)]
