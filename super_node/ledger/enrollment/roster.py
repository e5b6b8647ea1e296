"""The commands behind the fleet file: FOLLOWER SET and FLEET LIST."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any, NamedTuple

from super_node.commands import (
    OK,
    READ,
    WRITE,
    Arguments,
    Reach,
    RefusedError,
    Reply,
)
from super_node.ledger import arguments
from super_node.ledger.arguments import Cursor
from super_node.ledger.enrollment import admission, owner_commands, services, transfers
from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.fleet_replies import FleetListPage, ListedFollower
from super_node.ledger.enrollment.followers import OUTSIDE, Follower
from super_node.ledger.enrollment.term_changes import put_first_terms, set_terms
from super_node.ledger.enrollment.terms import Terms, audited
from super_node.ledger.handlers import handler
from super_node.ledger.measurement import first_reports, push_commands
from super_node.ledger.measurement.check_parser import parse_change
from super_node.ledger.measurement.check_types import Check, Endpoint
from super_node.ledger.measurement.interruptions import health_since
from super_node.ledger.measurement.uptime import HEALTH_BY_NUMBER, MAINTENANCE, UNKNOWN, Timesheet, percent
from super_node.ledger.measurement.why import Why
from super_node.ledger.money import booking
from super_node.ledger.notification.addressed import notify_owner
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import NEWEST, Rules

FOLLOWERS_A_PAGE = 500
_MAX_EXAMINED = 10_000
_FLAGS = ("enroll", "keepsecrets")
_VALUES = ("name", "group", "owner", "weight")

ServiceId = Annotated[str, services.checked_id]

_admin = partial(handler, group="fleet", admin=True)


class FollowerSettings(NamedTuple):
    """The arguments of FOLLOWER SET. check: the URL and its options; empty if CHECK is not given."""

    options: dict[str, bytes]
    check: Arguments

    def parse_check(self, rules: int = NEWEST) -> tuple[Check, list[int]]:
        """Return the check, and the positions of the endpoints with KEEPSECRETS. Raises RefusedError."""
        check, keeping = parse_change(self.check, rules)
        if "keepsecrets" in self.options:
            keeping = [0, *keeping]
        return check, keeping


def parse_settings(raw_options: Sequence[bytes]) -> FollowerSettings:
    """Separate the options of FOLLOWER SET from its check. Raises RefusedError."""
    position = 0
    while position < len(raw_options):
        option = raw_options[position].lower().decode("latin-1")
        if option == "check":
            break
        position += 1 if option in _FLAGS else 2

    if position == len(raw_options) - 1:
        raise RefusedError("ERR CHECK takes a URL and its options, or OFF")
    return FollowerSettings(
        options=arguments.options(raw_options[:position], _VALUES, _FLAGS),
        check=list(raw_options[position + 1 :]),
    )


@_admin(
    "FOLLOWER SET name [ENROLL] [NAME text] [GROUP text] [OWNER owner] [WEIGHT n] [KEEPSECRETS] "
    "[CHECK url [option ...]]",
    WRITE,
    reach=Reach.FOLLOWER,
    help="Changes a follower's display name, group, owner, weight or check in one step",
)
def change_follower(ledger: Ledger, context: Context, follower_id: ServiceId, *raw_options: bytes) -> Reply:
    """Everything is validated before anything changes."""
    settings = parse_settings(raw_options)
    changes = _changes(ledger, context, follower_id, settings)
    enroll = "enroll" in settings.options

    before = ledger.terms.of(follower_id)
    owner = changes.get("owner", before.owner)
    is_transfer = transfers.is_transfer(before, owner)
    if is_transfer:
        transfers.require_room(before)

    if enroll and follower_id not in ledger.followers.by_id:
        put_first_terms(ledger, context, admission.admit_checked(ledger, context, follower_id), **changes)
        shown = {field: audited(value) for field, value in changes.items() if value}
        ledger.audit(context, AuditAction.ADD, None, shown, follower=follower_id)
        return OK

    follower = ledger.known(follower_id)
    timesheet = ledger.timesheet_of(follower)
    is_return = enroll and timesheet.retired
    if enroll:
        admission.admit_checked(ledger, context, follower_id)

    # The owner comes first: the former owner may read the audit entries up to the transfer.
    if owner != before.owner:
        transfers.change_owner(ledger, context, follower, owner)
    set_terms(ledger, context, follower, **changes)

    if is_transfer:
        notify_owner(ledger, context, NoticeKind.RECEIVED, follower_id)
    if ledger.terms.of(follower_id).owner not in ("", before.owner):
        hides_name = is_transfer and context.precedes_name
        ledger.notices.repeat(context, follower_id, ledger.terms, hides_name=hides_name)
        booking.owner_named(ledger, context, follower_id)

    if context.act_kind == ActKind.UNDO and (is_return or is_transfer):
        push_commands.restore_token(ledger, context, follower)
        if is_return:
            _await_reports(ledger, context, follower, retired_at=timesheet.until)
    return OK


def _await_reports(ledger: Ledger, context: Context, follower: Follower, retired_at: int) -> None:
    """After an undone retirement: a program that was refused meanwhile may have exited."""
    has_new_owner = ledger.terms.of(follower.id).owned_since >= retired_at
    if has_new_owner or context.rules < Rules.AWAITED_REPORTS:
        push_commands.await_new_access(ledger, context, follower)
    else:
        first_reports.await_report(ledger, context, follower)


def _changes(
    ledger: Ledger, context: Context, follower_id: str, settings: FollowerSettings
) -> dict[str, Any]:
    """Return the fields of Terms that the settings give. Raises RefusedError."""
    ledger.policy_in_force()
    options = settings.options
    changes: dict[str, Any] = {}
    if "name" in options:
        name = arguments.label(options["name"], "the name")
        changes["name"] = "" if name == follower_id else name
    if "group" in options:
        changes["group"] = arguments.label(options["group"], "the group")
    if "weight" in options:
        changes["weight"] = services.parse_weight(ledger, context, options["weight"])
    if "owner" in options:
        changes["owner"] = owner_commands.known_owner(ledger, options["owner"]) if options["owner"] else ""

    if len(settings.check) == 1 and settings.check[0].upper() in (b"OFF", b""):
        changes["check"] = None
    elif _names_former_check(context, settings.check):
        changes["check"] = _former_check(ledger, context, follower_id, settings.check[1])
    elif settings.check:
        check, keeping = settings.parse_check(context.rules)
        before = ledger.terms.of(follower_id).check
        services.require_room(ledger, follower_id)
        changes["check"] = check.keeping_secrets(before, keeping).replacing(before, context.index)
    return changes


def _names_former_check(context: Context, check: Arguments) -> bool:
    """Whether the arguments of CHECK are BEFORE and the serial number of an audit entry."""
    is_undo = context.act_kind == ActKind.UNDO and context.rules >= Rules.KEPT_FOR_UNDO
    return is_undo and len(check) == 2 and check[0].upper() == b"BEFORE"


def _former_check(ledger: Ledger, context: Context, follower_id: str, raw_serial: bytes) -> Check:
    check = ledger.replaced.check_before(follower_id, context.whole(raw_serial, "the serial number"))
    if check is None:
        raise RefusedError(f"ERR that former check of {follower_id} is not kept: enter it again")
    services.require_room(ledger, follower_id)
    return check


@_admin(
    "FLEET LIST [cursor]",
    READ,
    as_json=True,
    reach=Reach.FLEET,
    slow=True,
    nested=False,
    help="Returns up to 500 followers with their settings and health as JSON",
)
def list_fleet(ledger: Ledger, context: Context, cursor: Cursor = 0) -> FleetListPage:
    """The cursor is a place in join order. The cluster's members are left out."""
    followers = ledger.followers.in_order
    login_owner = context.actor.owner

    rows = []
    for follower in followers[cursor : cursor + _MAX_EXAMINED]:
        cursor += 1
        terms = ledger.terms.of(follower.id)
        if follower.kind == OUTSIDE and login_owner in ("", terms.owner):
            rows.append(_listed(ledger, context, follower, terms))
            if len(rows) == FOLLOWERS_A_PAGE:
                break

    return FleetListPage(
        cursor=cursor if cursor < len(followers) else None,
        followers=rows,
        max_weight=services.MAX_WEIGHT,
        rules=context.rules,
    )


def _listed(ledger: Ledger, context: Context, follower: Follower, terms: Terms) -> ListedFollower:
    timesheet = ledger.timesheet_of(follower)
    check = terms.check
    row = ListedFollower(
        id=follower.id,
        name=terms.name,
        group=terms.group,
        owner=terms.owner,
        weight=terms.weight,
        state=follower.state,
        retired=timesheet.retired,
        removed=timesheet.removed,
        health=HEALTH_BY_NUMBER[timesheet.health],
        health_since=health_since(follower, timesheet),
        why=why_not_up(ledger, follower, timesheet),
        uptime_percent=percent(timesheet.up_ms, timesheet.down_ms, context.rules),
        check=check.as_reply(context.rules) if check else None,
        edits_if_any=owner_commands.listed_edits(ledger, context, EditSubject.FOLLOWER, follower.id),
    )

    if (ended := ledger.pushes.ended.get(follower.id)) and not context.actor.owner:
        row.ended_token_of = ended.owner
    if check and not context.actor.owner:
        row.secrets = check.secrets_digest(follower.id)
        if check.also:
            row.check_secrets_if_any = tuple(
                own_digest(endpoint, follower.id) for endpoint in check.endpoints
            )
    return row


def own_digest(endpoint: Endpoint, follower_id: str) -> str | None:
    """Return Check.secrets_digest as if this were the follower's only check."""
    if not endpoint.has_secrets:
        return None
    headers, credentials, secret_url = endpoint.secrets
    alone = Check(endpoint.url, headers=headers, credentials=credentials, secret_url=secret_url)
    return alone.secrets_digest(follower_id)


def why_not_up(ledger: Ledger, follower: Follower, timesheet: Timesheet) -> str | None:
    """Return why a follower is not up."""
    if timesheet.removed and timesheet.outage:
        return "an admin removed it"
    trail = ledger.trails.get(follower.id)
    if timesheet.outage:
        return timesheet.outage.with_latest_reason(trail).as_reply(trail).reason
    if timesheet.health == MAINTENANCE:
        away = ledger.terms.away_between(follower.id, timesheet.until - 1, timesheet.until)
        return away.reason if away else None
    if timesheet.health == UNKNOWN and not timesheet.retired and trail and trail.latest:
        why = Why.decode(trail.latest[0])
        formers = ledger.terms.of(follower.id).former_owners
        if not formers or formers[-1].until < why.opened_at:  # an excuse can quote the former owner
            return why.sentence(sites=ledger.sites)
    return None
