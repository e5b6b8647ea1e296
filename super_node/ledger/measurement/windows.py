"""Maintenance windows that an admin announces for a follower, a group or all. They use no owner's budget.

The ledger knows no time zone rules. The leader writes each further occurrence of a weekly window into the log
ahead of time (fleet/weekly.py).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial
from operator import attrgetter
from typing import Annotated

import msgspec
from msgspec import UNSET

from super_node.commands import OK, READ, WRITE, Reach, RefusedError, Reply
from super_node.ledger import arguments, times
from super_node.ledger.arguments import LookupKey
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.terms import Window
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import handler
from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import NEWEST, Rules

MAX_WINDOWS = 200  # each follower's count looks at the occurrences for its group
KEPT_MS = 35 * DAY_MS  # after its end; by then every follower's time in it is counted
RETRY_MS = 60_000  # for so long, a relative time may be that of a retry
MAX_WEEKLY_S = 6 * 86_400
_ZONE = re.compile(rb"[A-Za-z][A-Za-z0-9_+/-]{0,63}")

_request = attrgetter("scope", "seconds", "zone", "reason")  # the same for a retry
_admin = partial(handler, group="fleet", admin=True)

WindowId = Annotated[str, arguments.id_named("window")]
Week = Annotated[int, arguments.integer_named("week", 1, 10**6)]
OccurrenceBegin = Annotated[int, arguments.integer_named("from", 0, 10**15)]


def parse_group(raw: bytes) -> str:
    """Return the value of the option GROUP. Raises RefusedError."""
    group = arguments.label(raw, "the group")
    if not group:
        raise RefusedError("ERR the group is empty: leave GROUP out to include all followers")
    return group


def require_group(ledger: Ledger, group: str) -> None:
    """Raise RefusedError if no follower is in the group: a typing error would affect nobody."""
    if group and not any(terms.group == group for terms in ledger.terms.latest.values()):
        raise RefusedError("ERR no follower is in that group: give its name exactly as FLEET LIST shows it")


def parse_window_options(raw_options: Sequence[bytes], rules: int = NEWEST) -> dict[str, bytes]:
    """Return the options of FLEET ANNOUNCE. Raises RefusedError."""
    names = ("group", "weekly", "follower") if rules >= Rules.SERVICE_WINDOWS else ("group", "weekly")
    options = arguments.options(raw_options, names)
    if "group" in options and "follower" in options:
        raise RefusedError("ERR give GROUP or FOLLOWER, but not both")
    if "weekly" in options and _ZONE.fullmatch(options["weekly"]) is None:
        raise RefusedError("ERR WEEKLY takes the name of a time zone, such as Europe/Berlin or UTC")
    return options


@_admin(
    "FLEET ANNOUNCE id from seconds reason [GROUP text | FOLLOWER name] [WEEKLY zone]",
    WRITE,
    arity=(6, 10),
    bulk=True,
    help="Announces a maintenance window for a follower, a group or all, once or weekly",
)
def announce(
    ledger: Ledger,
    context: Context,
    window_id: WindowId,
    raw_begin: bytes,
    raw_seconds: bytes,
    raw_reason: bytes,
    *raw_options: bytes,
) -> Reply:
    """A retry is OK again. As with FOLLOWER AWAY, an open turn is excused if it fails in the window."""
    begins_at = times.moment(raw_begin, context)
    options = parse_window_options(raw_options, context.rules)
    group = parse_group(options["group"]) if "group" in options else ""
    zone = options.get("weekly", b"").decode()
    seconds = arguments.duration(raw_seconds, "seconds", 1, MAX_WEEKLY_S if zone else times.YEAR_S)
    reason = arguments.reason(raw_reason)
    follower = _with_terms(ledger, options["follower"]) if "follower" in options else ""

    until = begins_at + seconds * 1000
    first = (begins_at, until)
    if context.rules >= Rules.LATE_WINDOWS and begins_at < context.at_ms < until:
        first = (context.at_ms, until)  # earlier time may be counted already
    window = Window(
        id=window_id,
        group=group,
        reason=reason,
        begins_at=begins_at,
        seconds=seconds,
        zone=zone,
        next_week=1,
        spans=(first,),
        follower=follower,
    )

    before = ledger.terms.windows.get(window_id)
    if before is not None and not before.is_over(context.at_ms):
        tolerance_ms = RETRY_MS if times.is_relative(raw_begin) else 0
        is_same_time = 0 <= begins_at - before.begins_at <= tolerance_ms
        if is_same_time and _request(before) == _request(window):
            return OK
        raise RefusedError(
            f"ERR the window '{window_id}' exists: take another id, or end it with FLEET CANCEL"
        )

    if not -times.JUST_NOW_MS <= begins_at - context.at_ms <= times.YEAR_S * 1000:
        if before is not None and before.begins_at == begins_at:
            return OK
        raise RefusedError("ERR a window begins between now and a year ahead: FLEET EXCUSE corrects the past")

    require_group(ledger, group)
    if before is not None:
        if before.scope != window.scope and before.spans:
            raise RefusedError(f"ERR the window '{window_id}' was for other followers: take another id")
        window = msgspec.structs.replace(window, spans=(*_recent(before, context), first))

    ledger.terms.forget_windows(context.at_ms - KEPT_MS)
    if before is None and len(ledger.terms.windows) >= MAX_WINDOWS:
        raise RefusedError(f"ERR {MAX_WINDOWS} windows are announced or have ended lately: no more are kept")

    _keep(ledger, context, _dated(window, context))
    ledger.audit(context, AuditAction.WINDOW, None, _listed(window))
    return OK


@_admin("FLEET CANCEL id", WRITE, help="Ends an announced window now, and cancels its repetitions")
def cancel(ledger: Ledger, context: Context, window_id: WindowId) -> Reply:
    """A retry is OK again."""
    now_ms = context.at_ms
    window = ledger.terms.windows.get(window_id)
    if window is None:
        raise RefusedError("ERR there is no window with that id: FLEET WINDOWS lists them")

    if not window.is_over(now_ms):
        spans = tuple((begin, min(end, now_ms)) for begin, end in window.spans if begin < now_ms)
        _keep(ledger, context, _dated(msgspec.structs.replace(window, spans=spans, zone=""), context))
        ledger.audit(context, AuditAction.WINDOW, _listed(window), None)
    return OK


@handler(
    "~REPEAT id week from",
    WRITE,
    group="internal",
    help="Adds an occurrence of a weekly window",
)
def repeat(
    ledger: Ledger, context: Context, window_id: LookupKey, week: Week, begin: OccurrenceBegin
) -> Reply:
    """The window may have been canceled or replaced since the leader proposed this."""
    window = ledger.terms.windows.get(window_id)
    if window is None or not window.zone or week < window.next_week:
        return OK

    if abs(begin - window.begins_at - week * 7 * DAY_MS) <= DAY_MS:
        spans = (*_recent(window, context), (begin, begin + window.seconds * 1000))
        _keep(ledger, context, msgspec.structs.replace(window, spans=spans, next_week=week + 1))
    return OK


@handler(
    "FLEET WINDOWS",
    READ,
    reach=Reach.EVERYTHING,
    slow=True,
    group="fleet",
    help="Returns the current and future windows of FLEET ANNOUNCE",
)
def list_windows(ledger: Ledger, context: Context) -> list[ListedWindow]:
    rows = []
    for window in ledger.terms.windows.values():
        if not window.is_over(context.at_ms):
            next_begin = next((begin for begin, end in window.spans if end > context.at_ms), None)
            rows.append(msgspec.structs.replace(_listed(window), next=next_begin))
    return rows


def _with_terms(ledger: Ledger, raw: bytes) -> str:
    """Return a follower's id. Only the turns of followers with terms are compared with the windows."""
    name = ledger.known(arguments.outside_id(raw)).id
    if name not in ledger.terms.latest:
        raise RefusedError(f"ERR {name} has only joined so far: give it a name, an owner or a group first")
    return name


def _recent(window: Window, context: Context) -> list[tuple[int, int]]:
    return [(begin, end) for begin, end in window.spans if end > context.at_ms - KEPT_MS]


def _listed(window: Window) -> ListedWindow:
    return ListedWindow(
        id=window.id,
        group=window.group or None,
        begins_at=window.begins_at,
        seconds=window.seconds,
        weekly=window.zone or None,
        reason=window.reason,
        follower=window.follower or UNSET,
    )


def _dated(window: Window, context: Context) -> Window:
    changed_at = context.at_ms if context.rules >= Rules.ANNOUNCEMENTS else None
    return msgspec.structs.replace(window, changed_at=changed_at)


def _keep(ledger: Ledger, context: Context, window: Window) -> None:
    window = msgspec.structs.replace(window, applied_index=context.index)
    ledger.terms.put_window(window)
    ledger.for_mongodb(window)
