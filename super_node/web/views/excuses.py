"""Outages and maintenance. One form excuses the past part of a window, and plans its future part."""

from __future__ import annotations

import math
import time
from collections import Counter
from contextlib import suppress
from typing import NamedTuple

from flask import flash, request, url_for
from werkzeug import Response
from wtforms import BooleanField, SelectChoice, SelectField, StringField
from wtforms.validators import Optional

from super_node.ledger.arguments import MAX_REASON_BYTES
from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger.measurement.windows import MAX_WEEKLY_S
from super_node.ledger.times import YEAR_S
from super_node.ledger_client import LedgerClient
from super_node.operations.corrections import Outlook, preview_excuse
from super_node.operations.fleet.forecast import forecast_maintenance
from super_node.operations.fleet.maintenance import (
    announce_window,
    excuse_downtime,
    has_window,
    lasting_outages,
    outage_end,
    services_of,
    window_warnings,
)
from super_node.operations.fleet.roster import Roster, read_roster
from super_node.operations.plans import find_plan
from super_node.raft.text.formatting import counted, short_duration
from super_node.runtime.asking import ClusterError
from super_node.runtime.wording import service_label
from super_node.web.forms import SUGGESTED, Previewed, done, one_line, refusals, refuse, show
from super_node.web.moment_field import MomentField
from super_node.web.pages import number
from super_node.web.routes import Needs, Routes
from super_node.web.visit import visit

# The cluster checks the permissions for an excuse. A user without them can still plan maintenance.
_PLAN = Needs("FLEET ANNOUNCE", "FLEET WINDOWS", "FLEET LIST", "OWNER LIST")
_LISTED = 8  # services in a preview
_SLACK_S = 300  # a planned start that has passed while the user was typing means now

pages = Routes("excuses")


class WindowForm(Previewed):
    """A time that does not reduce pay."""

    group = SelectField("Services")
    service = StringField("Only this service", description="Leave it empty for all, or for the group.")
    begins = MomentField("Start", [Optional()], description="Leave it empty to start now.")
    ends = MomentField("End", [Optional()], description="Leave it empty to end now.")
    weekly = BooleanField("Repeat every week")
    reason = StringField(
        "Reason",
        description="Owners see the reason. The public sees only what has planned maintenance, and when.",
        **one_line(MAX_REASON_BYTES, required=True),
    )


class _Window(NamedTuple):
    """A valid form. The times are Unix times."""

    now_s: int
    begin_s: int
    end_s: int
    follower: str | None
    group: str | None

    @property
    def has_past(self) -> bool:
        return self.begin_s < self.now_s

    @property
    def future_s(self) -> int:
        return max(0, self.end_s - max(self.begin_s, self.now_s))


@pages.get("/maintenance", Needs("FLEET WINDOWS", "FLEET LIST"))
def maintenance() -> Response:
    windows = [window for window in LedgerClient(visit.cluster).fleet.windows() if window.next is not None]
    return show("maintenance.html", windows=windows, name_of=service_label)


@pages.form("/excuses/new", _PLAN, slow=True)
def new() -> Response:
    """Parameters: `service` or `group`; `from` and `until` of an outage, in ms; `planned` for maintenance."""
    roster = read_roster(visit.cluster)
    form = WindowForm(group=request.args.get("group"), service=roster.label(request.args.get("service", "")))
    form.group.choices = [
        SelectChoice(each, f"Group {each}" if each else "All services") for each in ("", *roster.groups())
    ]
    is_filled = "from" in request.args and not form.is_submitted() and _fill_with_outage(form, roster)
    is_valid = is_filled or form.validate_for_preview()

    outlook = Outlook(None, [])
    window = _window(form, roster) if is_valid else None
    if window:
        if window.follower or window.group:
            form.depends_on(roster.followers[it] for it in services_of(roster, window.follower, window.group))
        with refusals(form):
            if form.is_confirmed:
                return _apply(form, roster, window)
            outlook = _preview(form, roster, window)
            form.previews = outlook.previews

    names = sorted(each.name for each in roster.select())[:SUGGESTED]
    return show(
        "corrections/excuse.html",
        form=form,
        names=names,
        window=window,
        outlook=outlook,
        still_down=_still_down(roster, window) if window else "",
        longest=Counter(outlook.excused_ms).most_common(_LISTED),
        own_group=roster.followers[window.follower].group if window and window.follower else "",
        name_of=service_label,
        is_planned=not window.has_past if window else "planned" in request.args,
        pays_points=_pays_points(),
    )


def _fill_with_outage(form: WindowForm, roster: Roster) -> bool:
    """Return whether there is an outage. An alert's link has no end, and may be opened much later."""
    began_at = number(request.args, "from", 0)
    form.begins.fill(began_at)

    until = number(request.args, "until", 0) or None
    if until is None:
        with suppress(ClusterError):  # the service or the group no longer exists
            ids = set(services_of(roster, request.args.get("service"), request.args.get("group")))
            until = outage_end([row for row in visit.site.boards.recent().rows if row.id in ids], began_at)
    if until is None:
        flash("No outage from that time counts as downtime. It may be excused already.")
        return False

    until_s = math.ceil(until / 1000)
    if until_s < time.time():
        form.ends.fill(1000 * until_s)
    return True


def _preview(form: WindowForm, roster: Roster, window: _Window) -> Outlook:
    """Return who gains and loses, and warnings."""
    cluster = visit.cluster
    begin_ms, end_ms = 1000 * window.begin_s, 1000 * window.end_s
    outlook = Outlook([], [])
    if window.has_past:
        until_ms = end_ms if window.end_s < window.now_s else None
        outlook = preview_excuse(
            cluster,
            roster,
            begin_ms,
            until_ms,
            follower=window.follower,
            group=window.group,
            progress=visit.progress,
        )

    previews = outlook.previews or []
    warnings = outlook.warnings
    if window.future_s:
        warnings += window_warnings(
            roster, window.follower, window.group, window.future_s, weekly=form.weekly.data
        )
        if not previews:  # otherwise the forecast would count the downtime that is being excused
            planned = ListedWindow(
                id="",
                group=window.group,
                follower=window.follower or "",
                begins_at=max(begin_ms, 1000 * window.now_s),
                seconds=window.future_s,
                weekly=visit.zone.key if form.weekly.data else None,
                reason="",
            )
            previews = forecast_maintenance(cluster, roster, planned, visit.progress)
    return Outlook(previews, warnings, outlook.excused_ms)


def _apply(form: WindowForm, roster: Roster, window: _Window) -> Response:
    # In this order, no downtime remains between the two parts.
    planned = _announce(form, window) if window.future_s else ""
    if not window.has_past:
        return done(planned, url_for("excuses.maintenance"))
    rest = planned or _still_down(roster, window)
    return done(f"{_excuse(form, window)} {rest}", url_for("corrections.index"))


def _still_down(roster: Roster, window: _Window) -> str:
    if window.future_s:  # maintenance follows the excuse
        return ""
    return lasting_outages(roster, window.follower, window.group, 1000 * (window.end_s + 1))


def _pays_points() -> bool:
    with suppress(ClusterError):
        plan = find_plan(visit.cluster, None).plan
        return plan is not None and plan.basis == "points"
    return False


def _window(form: WindowForm, roster: Roster) -> _Window | None:
    """Return None if a field is refused."""
    now_s, follower = int(time.time()), None
    if name := (form.service.data or "").strip():
        with refusals(form, form.service):
            follower = roster.follower(name).id
    begin_s, end_s = (_seconds(form, each) or now_s for each in (form.begins, form.ends))
    if form.weekly.data and begin_s < now_s - _SLACK_S:
        refuse(form, form.begins, "A weekly window starts now or later.")
    elif abs(begin_s - now_s) > YEAR_S:
        refuse(form, form.begins, "Choose a start within a year from now.")
    if follower and roster.followers[follower].retired and begin_s >= now_s:
        refuse(form, form.service, "This service is retired, so it needs no maintenance window.")
    if form.weekly.data:
        begin_s = max(begin_s, now_s)
    max_s = MAX_WEEKLY_S if form.weekly.data else YEAR_S
    if not 0 < end_s - begin_s <= max_s:
        refuse(form, form.ends, f"Choose an end after the start, and within {max_s // 86_400} days of it.")
    group = None if follower else form.group.data or None
    return None if form.errors else _Window(now_s, begin_s, end_s, follower, group)


def _seconds(form: WindowForm, field: MomentField) -> int | None:
    """Return a field's local time as Unix time."""
    if field.data:
        with refusals(form, field):
            return field.at_ms() // 1000
    return None


def _announce(form: WindowForm, window: _Window) -> str:
    if not has_window(visit.cluster, visit.short_key):
        announce_window(
            visit.cluster,
            visit.short_key,
            str(window.begin_s) if window.begin_s > window.now_s else "now",
            str(window.future_s),
            form.data["reason"],
            follower=window.follower,
            group=window.group,
            weekly=visit.zone if form.weekly.data else None,
        )
    return "The maintenance is planned."


def _excuse(form: WindowForm, window: _Window) -> str:
    excuse = excuse_downtime(
        visit.cluster,
        visit.short_key,
        str(window.begin_s),
        str(window.end_s) if window.end_s < window.now_s else "now",
        form.data["reason"],
        follower=window.follower,
        group=window.group,
        progress=visit.progress,
    )
    message = "There was no downtime to excuse."
    if excuse.followers:
        downtime = short_duration(excuse.excused_ms // 1000)
        message = f"The downtime is excused: {downtime} of {counted(excuse.followers, 'service')}."
    if excuse.incomplete:
        message += (
            f" {counted(excuse.incomplete, 'service')} may have had more downtime then, which is too old to "
            "excuse: a bonus can make up for it."
        )
    return message
