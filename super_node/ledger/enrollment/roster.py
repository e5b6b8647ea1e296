"""The commands behind the fleet file: FOLLOWER SET, FLEET LIST, and the lease that separates two imports."""

from __future__ import annotations

from functools import partial
from typing import Any, NamedTuple

import msgspec

from super_node.commands import (
    ANY,
    OK,
    READ,
    WRITE,
    Error,
    Reach,
    RefusedError,
    Reply,
    Words,
    command,
    lookup,
)
from super_node.ledger import arguments
from super_node.ledger.enrollment import admission, edits, owner_commands, services
from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.enrollment.terms import FormerOwner, Terms, audited
from super_node.ledger.measurement import push_commands
from super_node.ledger.measurement.check_parser import parse_change
from super_node.ledger.measurement.check_types import Check, Endpoint
from super_node.ledger.measurement.interruptions import health_since
from super_node.ledger.measurement.uptime import HEALTH_NAMES, MAINTENANCE, UNKNOWN, Timesheet
from super_node.ledger.measurement.why import Why
from super_node.ledger.money import booking
from super_node.ledger.notification.notice_commands import remove_address
from super_node.ledger.notification.notices import RECEIVED, TRANSFERRED, Lease, request_lease
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import NEWEST, Rules

MAX_TRANSFERS = 1000  # of one follower
FORMER_OWNERS_WINDOW = "announced by the former owner"
RENEWED_MS = 5000  # by each FLEET APPLY
FOLLOWERS_A_PAGE, _MAX_EXAMINED = 500, 10_000
_FLAGS, _VALUES = ("enroll", "keepsecrets"), ("name", "group", "owner", "weight")
_APPLIED = (b"FOLLOWER SET", b"FOLLOWER RETIRE", b"OWNER SET", b"FLEET CORRECT")

_admin = partial(command, on=Ledger, group="fleet", admin=True, rules=Rules.OWNERS)


class Settings(NamedTuple):
    """The arguments of FOLLOWER SET. check: the URL and its options; empty if CHECK is not given."""

    options: dict[str, bytes]
    check: Words

    def parse_check(self, rules: int = NEWEST) -> tuple[Check, list[int]]:
        """Return the check, and the positions of the endpoints with KEEPSECRETS. Raises RefusedError."""
        check, keeping = parse_change(self.check, rules)
        return check, [0] * ("keepsecrets" in self.options) + keeping


def split_settings(words: Words) -> Settings:
    """Separate the options of FOLLOWER SET from its check. Raises RefusedError."""
    at = 3
    while at < len(words) and (word := words[at].lower().decode("latin-1")) != "check":
        at += 1 if word in _FLAGS else 2
    if at == len(words) - 1:
        raise RefusedError("ERR CHECK takes a URL and its options, or OFF")
    return Settings(arguments.options(words[3:at], _VALUES, _FLAGS), words[at + 1 :])


@_admin(
    "FOLLOWER SET name [ENROLL] [NAME text] [GROUP text] [OWNER owner] [WEIGHT n] [KEEPSECRETS] "
    "[CHECK url [option ...]]",
    WRITE,
    words=(3, ANY),
    reach=Reach.FOLLOWER,
    help="Changes a follower's display name, group, owner, weight or check in one step",
)
def set_follower(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Everything is validated before anything changes."""
    follower_id, settings = services.checked_id(words[2]), split_settings(words)
    changes, enroll = _changes(ledger, context, follower_id, settings), "enroll" in settings.options
    before = ledger.terms.of(follower_id)
    is_transfer = changes.get("owner", before.owner) != before.owner and (
        before.owner or before.former_owners
    )
    if is_transfer and len(before.former_owners) >= MAX_TRANSFERS:
        raise RefusedError(f"ERR {follower_id} has been transferred {MAX_TRANSFERS} times: enroll a new id")
    if enroll and follower_id not in ledger.followers.by_id:
        ledger.put_terms(admission.admit_checked(ledger, context, follower_id), context, **changes)
        shown = {field: audited(value) for field, value in changes.items() if value}
        ledger.audit(context, "add", None, shown, follower=follower_id)
        return OK
    follower = admission.admit_checked(ledger, context, follower_id) if enroll else ledger.known(follower_id)
    if is_transfer:
        ledger.notify_owner(context, TRANSFERRED, follower_id)
        ledger.put_terms(follower, context, former_owners=_with_former(ledger, context, follower, before))
        if context.rules >= Rules.OWN_POINTS:
            _remove_private_details(ledger, context, follower)
        push_commands.end_token(ledger, context, follower)
    # The owner comes first: the former owner may read the audit entries up to the transfer.
    ledger.set_terms(follower, context, owner=changes.pop("owner", before.owner))
    ledger.set_terms(follower, context, **changes)
    if is_transfer:
        ledger.notify_owner(context, RECEIVED, follower_id)
    if ledger.terms.of(follower_id).owner not in ("", before.owner):
        ledger.notices.repeat(context, follower_id, ledger.terms)
        booking.owner_named(ledger, context, follower_id)
    return OK


def _remove_private_details(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Before a transfer: remove the notification address, and the reasons of current and future windows.
    The audit trail keeps those reasons."""
    remove_address(ledger, context, follower.id)
    away = tuple(
        msgspec.structs.replace(each, reason=FORMER_OWNERS_WINDOW) if each.until > context.at_ms else each
        for each in ledger.terms.of(follower.id).away
    )
    ledger.put_terms(follower, context, away=away)


def _changes(ledger: Ledger, context: Context, follower_id: str, settings: Settings) -> dict[str, Any]:
    """Return the fields of Terms that the settings give. Raises RefusedError."""
    ledger.policy_in_force()
    given = settings.options
    changes: dict[str, Any] = {}
    if "name" in given:
        name = arguments.label(given["name"], "the name")
        changes["name"] = "" if name == follower_id else name
    if "group" in given:
        changes["group"] = arguments.label(given["group"], "the group")
    if "weight" in given:
        changes["weight"] = services.parse_weight(ledger, context, given["weight"])
    if "owner" in given:
        changes["owner"] = owner_commands.known_owner(ledger, given["owner"]) if given["owner"] else ""
    if len(settings.check) == 1 and settings.check[0].upper() in (b"OFF", b""):
        changes["check"] = None
    elif settings.check:
        check, keeping = settings.parse_check(context.rules)
        before = ledger.terms.of(follower_id).check
        services.require_room(ledger, follower_id)
        changes["check"] = check.keeping_secrets(before, keeping).replacing(before, context.index)
    return changes


def _with_former(
    ledger: Ledger, context: Context, follower: Follower, terms: Terms
) -> tuple[FormerOwner, ...]:
    """Count the follower's time up to this moment, and return its former owners with the current one."""
    ledger.count_time(follower, context)
    ledger.changed(follower, context)
    times = ledger.timesheet_of(follower).times
    former = FormerOwner(terms.owner, context.at_ms, *times, follower.balance + follower.claimed)
    return (*terms.former_owners, former)


@_admin(
    "FLEET LIST [cursor]",
    READ,
    words=(2, 3),
    reach=Reach.FLEET,
    slow=True,
    nested=False,
    help="Returns up to 500 followers with their settings and health as JSON",
)
def list_fleet(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The cursor is a place in join order. The cluster's members are left out."""
    cursor = arguments.integer(words[2], "cursor", low=0) if len(words) > 2 else 0
    followers, own = ledger.followers.in_order, context.actor.owner
    page: list[dict[str, Any]] = []
    for follower in followers[cursor : cursor + _MAX_EXAMINED]:
        cursor += 1
        terms = ledger.terms.of(follower.id)
        if follower.kind == OUTSIDE and own in ("", terms.owner):
            page.append(_listed(ledger, context, follower, terms))
            if cursor <= ledger.followers_of_0_9:
                page[-1]["from_0_9"] = True
            if len(page) == FOLLOWERS_A_PAGE:
                break
    listed = {"cursor": cursor if cursor < len(followers) else None, "followers": page}
    limits = {"max_weight": services.MAX_WEIGHT} if context.rules >= Rules.LARGE_WEIGHTS else {}
    return msgspec.json.encode(listed | limits)


def _listed(ledger: Ledger, context: Context, follower: Follower, terms: Terms) -> dict[str, Any]:
    timesheet, check = ledger.timesheet_of(follower), terms.check
    return {
        "id": follower.id,
        **terms.profile(follower.id),
        "weight": terms.weight,
        "state": follower.state,
        "retired": timesheet.retired,
        "removed": timesheet.removed,
        "health": HEALTH_NAMES[timesheet.health],
        "health_since": health_since(follower, timesheet),
        "why": why_not_up(ledger, follower, timesheet),
        "uptime_percent": timesheet.totals.percentages(context.rules)["uptime_percent"],
        "check": check and check.shown(context.rules),
        "secrets": check.secrets_digest(follower.id) if check and not context.actor.owner else None,
        **(
            {"check_secrets": [own_digest(each, follower.id) for each in check.endpoints]}
            if check and check.also and not context.actor.owner
            else {}
        ),
        **owner_commands.listed_edits(ledger, context, edits.FOLLOWER, follower.id),
    }


def own_digest(endpoint: Endpoint, follower_id: str) -> str | None:
    """Return Check.secrets_digest as if this were the follower's only check."""
    if not endpoint.has_secrets:
        return None
    alone = Check(endpoint.url, headers=endpoint.headers, credentials=endpoint.credentials)
    return alone.secrets_digest(follower_id)


def why_not_up(ledger: Ledger, follower: Follower, timesheet: Timesheet) -> str | None:
    """Return why a follower is not up."""
    if timesheet.removed and timesheet.outage:
        return "an admin removed it"
    if timesheet.outage:
        return str(timesheet.outage.shown(ledger.trails.get(follower.id))["reason"])
    if timesheet.health == MAINTENANCE:
        away = ledger.terms.away_between(follower.id, timesheet.until - 1, timesheet.until)
        return away.reason if away else None
    trail = ledger.trails.get(follower.id)
    if timesheet.health == UNKNOWN and not timesheet.retired and trail and trail.latest:
        why, formers = Why.decode(trail.latest[0]), ledger.terms.of(follower.id).former_owners
        if not formers or formers[-1].until < why.opened_at:  # an excuse can quote the former owner
            return why.sentence(sites=ledger.sites)
    return None


@_admin(
    "FLEET LEASE run milliseconds",
    WRITE,
    words=4,
    help="Acquires, renews or releases the lease for FLEET APPLY",
)
def lease(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Return 0 if the run has the lease, or else for how many milliseconds another run still has it."""
    ledger.fleet_lease, granted = request_lease(ledger.fleet_lease, context.at_ms, words)
    return 0 if granted else ledger.fleet_lease.until - context.at_ms


def _check_apply(words: Words) -> Error | None:
    inner = lookup(words[3:])
    if isinstance(inner, Error):
        return inner
    if inner.name not in _APPLIED:
        return Error(f"ERR FLEET APPLY takes {', '.join(each.decode() for each in _APPLIED)}")
    return None


@_admin(
    "FLEET APPLY run command [arg ...]",
    WRITE,
    words=(4, ANY),
    reach=Reach.COMMAND,
    check=_check_apply,
    nested=False,
    help="Runs a change of the fleet unless another run has taken the lease, and renews the lease",
)
def apply(ledger: Ledger, context: Context, words: Words) -> Reply:
    """An expired lease still counts: only another run can have mixed its changes in."""
    held, inner = ledger.fleet_lease, lookup(words[3:])
    if isinstance(inner, Error) or inner.name not in _APPLIED:
        return _check_apply(words)
    if inner.rules > context.rules:
        raise RefusedError(f"ERR {inner.name.decode()} requires that all nodes are upgraded")
    if held is None or held.run.encode() != words[2] or context.actor.owner:
        raise RefusedError("LEASE this run does not have the fleet's lease: begin again with FLEET LEASE")
    if held.until < context.at_ms + RENEWED_MS:
        ledger.fleet_lease = Lease(held.run, held.turn, context.at_ms + RENEWED_MS)
    reply: Reply = inner.function(ledger, context.with_origin(in_browser=False), words[3:])
    return reply
