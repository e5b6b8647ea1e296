"""Who may take part: JOIN, LEAVE, RETIRE, bans and PARDON, and the cluster's own members."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from functools import partial
from operator import attrgetter
from typing import Annotated

import msgspec

from super_node.commands import OK, WRITE, Reach, RefusedError, Reply
from super_node.ledger import arguments, timekeeping
from super_node.ledger.arguments import OutsideId
from super_node.ledger.enrollment import lifecycle
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    LEFT,
    MAX_FOLLOWERS,
    MEMBER,
    OUTSIDE,
    BanReason,
    Follower,
    FollowerKind,
)
from super_node.ledger.enrollment.parameters import KnownOutsideFollower
from super_node.ledger.events import BanEvent
from super_node.ledger.handlers import handler
from super_node.ledger.measurement import counting, push_commands
from super_node.ledger.measurement.intervals import PIECE
from super_node.ledger.measurement.next_turn import next_turn_reply
from super_node.ledger.measurement.uptime import DOWN, HAS_LEFT, UNKNOWN, Measured
from super_node.ledger.notification.addressed import notify_owner
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.notification.notices import BY_PROBE, BY_RETIREMENT
from super_node.ledger.outbox import BanRow
from super_node.ledger.state import ADMIN, Context, Ledger
from super_node.runtime.rules import Rules

_follower = partial(handler, kind=WRITE, group="followers")


class _Dismissal(StrEnum):
    """How an admin has ended a follower's turns. The audit trail has this in place of the state."""

    RETIRED = "retired"
    REMOVED = "removed"


class LoggedMember(msgspec.Struct, frozen=True, gc=False):
    """One member of the cluster in the members_json of ~TERM and ~MEMBERS."""

    id: str
    address: str


_members_decoder: msgspec.json.Decoder[list[LoggedMember]] = msgspec.json.Decoder(list[LoggedMember])


def decode_members(data: bytes) -> list[LoggedMember]:
    """Return the validated members in members_json. Raises RefusedError."""
    try:
        members = _members_decoder.decode(data)
    except (ValueError, RecursionError) as error:
        raise RefusedError(f"ERR invalid members: {arguments.shown(str(error).encode())}") from None
    checked = [_checked(member) for member in members]
    if len({member.id for member in checked}) != len(checked):
        raise RefusedError("ERR invalid members: the same id twice")
    return checked


def _checked(member: LoggedMember) -> LoggedMember:
    name = arguments.follower_id(member.id.encode("utf-8", "replace"))
    if not name.startswith(arguments.MEMBER_PREFIX):
        raise RefusedError(f"ERR invalid members: '{name}' does not begin with node-")
    raw_address = member.address.encode("utf-8", "replace")
    return LoggedMember(name, _parse_address(raw_address))


def _parse_address(raw: bytes) -> str:
    return arguments.line(raw, "address", arguments.MAX_ADDRESS_BYTES)


FollowerAddress = Annotated[str, _parse_address]
MemberList = Annotated[list[LoggedMember], decode_members]


@_follower(
    "FOLLOWER JOIN name version [address]",
    reach=Reach.FOLLOWER,
    help="Admits a follower that sends its own reports, and returns its next turn",
)
def join(
    ledger: Ledger,
    context: Context,
    follower_id: OutsideId,
    version: bytes,
    address: FollowerAddress | None = None,
) -> Reply:
    """Admit, admit again, or refuse with BANNED or VERSION. A retry is OK again, and a way to ask.

    LEAVE and JOIN keep the misses in a row: otherwise they would be a way around the ban.
    """
    policy = ledger.policy_in_force()
    follower = ledger.followers.by_id.get(follower_id)
    if follower is not None and follower.state != ACTIVE:
        _require_may_return(ledger, context, follower)
    if version.decode("latin-1") not in policy.versions:
        wanted = " or ".join(f"'{admitted}'" for admitted in policy.versions)
        raise RefusedError(
            f"VERSION {follower_id} has version '{arguments.shown(version)}' but {wanted} is wanted"
        )

    if follower is None:
        follower = _admit_outside(ledger, context, follower_id, address or "")
    elif follower.state != ACTIVE:
        _rejoin(ledger, context, follower, address)
    elif address is not None and address != follower.address:
        follower.address = address
        timekeeping.note_change(ledger, context, follower)
    return next_turn_reply(ledger, context, follower)


def _require_may_return(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Raise RefusedError unless JOIN can make this banned or departed follower active."""
    timesheet = ledger.timesheet_of(follower)
    if timesheet.removed and context.actor.role != ADMIN:
        raise RefusedError(
            f"RETIRED {follower.id} was removed by an admin; an admin can reverse that with FOLLOWER PARDON"
        )

    if follower.state == BANNED:
        refuse_banned(follower, context, only_if_time_left=True)
        if context.rules >= Rules.UPTIME and counting.is_probed(ledger, follower) and not follower.departed:
            seconds = -(-ledger.policy_in_force().interval_ms // 1000)
            raise RefusedError(f"BANNED {seconds} seconds or more: {follower.id} returns when a probe passes")
    elif timesheet.retired:
        raise RefusedError(
            f"RETIRED {follower.id} was retired; an admin can reverse that with FOLLOWER PARDON"
        )


def _rejoin(ledger: Ledger, context: Context, follower: Follower, address: str | None) -> None:
    was_removed = ledger.timesheet_of(follower).removed
    if follower.state == BANNED:
        end_ban(ledger, context, follower)
    if address is not None:
        follower.address = address
    if was_removed:
        ledger.audit(context, AuditAction.ENROLL, _Dismissal.REMOVED, ACTIVE, follower=follower.id)
    _admit_again(ledger, context, follower)


@_follower(
    "FOLLOWER LEAVE name",
    reach=Reach.FOLLOWER,
    help="Stops scoring a follower; it keeps its balance, and its later time is downtime",
)
def leave(ledger: Ledger, context: Context, follower: KnownOutsideFollower) -> Reply:
    """No more turns. A ban stands until its end, and then leaves the follower left.

    After an admin's LEAVE, only an admin can bring the follower back.

    A probed service's time since its last turn is downtime, or unmeasured if it leaves in a maintenance
    window. If its last health continued, LEAVE and JOIN just before a close would hide a failed probe."""
    before = _standing(ledger, follower)
    if counting.is_measured_in_ban(ledger, follower) and not counting.absence_of(ledger, follower):
        is_away = ledger.terms.away_between(follower.id, context.at_ms, context.at_ms + 1)
        timekeeping.count_until_now(
            ledger, context, follower, Measured(UNKNOWN) if is_away else Measured(DOWN, HAS_LEFT)
        )

    if follower.state == BANNED and follower.seconds_left(context.at_ms):
        _set_departed(ledger, context, follower, True)
    elif follower.state != LEFT:
        if follower.state == BANNED:
            end_ban(ledger, context, follower)
        _depart(ledger, context, follower)

    if context.actor.role == ADMIN and before not in (_Dismissal.REMOVED, _Dismissal.RETIRED):
        timekeeping.note_change(ledger, context, follower)
        timesheet = ledger.timesheet_of(follower)
        timesheet.removed = True
        follower.timesheet = timesheet.encode()
        ledger.audit(context, AuditAction.REMOVE, before, _Dismissal.REMOVED, follower=follower.id)
    return OK


def _standing(ledger: Ledger, follower: Follower) -> str:
    """Return the follower's state as the audit trail names it."""
    timesheet = ledger.timesheet_of(follower)
    if timesheet.retired:
        return _Dismissal.RETIRED
    if timesheet.removed:
        return _Dismissal.REMOVED
    return str(follower.state)


@_follower(
    "FOLLOWER RETIRE name",
    reach=Reach.FOLLOWER,
    admin=True,
    help="Ends a follower's enrollment; it keeps its balance, and its later time counts for nothing",
)
def retire(ledger: Ledger, context: Context, follower: KnownOutsideFollower) -> Reply:
    """A retry is OK again. FOLLOWER PARDON and FOLLOWER CHECK enroll the follower again."""
    if not ledger.timesheet_of(follower).retired:
        ledger.audit(
            context, AuditAction.RETIRE, _standing(ledger, follower), _Dismissal.RETIRED, follower=follower.id
        )
        if follower.state == BANNED:
            end_ban(ledger, context, follower, BY_RETIREMENT)
        _depart(ledger, context, follower, retire=True)
        push_commands.keep_for_undo(ledger, context, follower)
        push_commands.revoke(ledger, context, follower)
        if context.rules >= Rules.DRAFT_PERIODS and ledger.periods.in_order:
            timekeeping.cut_running(ledger, context, follower)
        notify_owner(ledger, context, NoticeKind.RETIRED, follower.id)
    return OK


@_follower(
    "FOLLOWER PARDON name reason",
    reach=Reach.FOLLOWER,
    admin=True,
    help="Lifts a ban early, or enrolls a retired or removed follower again, and records the reason",
)
def pardon(ledger: Ledger, context: Context, raw_name: bytes, raw_reason: bytes) -> Reply:
    """The follower begins again without misses."""
    reason = arguments.line(raw_reason, "reason", arguments.MAX_REASON_BYTES)
    follower = ledger.known(arguments.follower_id(raw_name))

    before = _standing(ledger, follower)
    if follower.state == BANNED:
        lifecycle.set_state(
            ledger, context, follower, LEFT if follower.departed and before != _Dismissal.REMOVED else ACTIVE
        )
        end_ban(ledger, context, follower, f"pardon: {reason}")
    elif follower.kind == OUTSIDE and before in (_Dismissal.RETIRED, _Dismissal.REMOVED):
        follower.misses_in_row = 0
        _admit_again(ledger, context, follower)
    else:
        raise RefusedError(f"ERR follower {follower.id} is not banned")

    follower.pardon_reason = reason
    ledger.audit(
        context, AuditAction.PARDON, before, {"state": follower.state, "reason": reason}, follower=follower.id
    )
    timekeeping.note_change(ledger, context, follower)
    ledger.events.cluster(f"pardoned {follower.id} {reason}")
    return OK


def ban(ledger: Ledger, context: Context, follower: Follower, reason: BanReason, cooldown_s: int) -> None:
    """Ban a follower from now for cooldown_s. The caller notes the change of the row."""
    cause = reason.value
    follower.departed = follower.state == LEFT
    follower.banned_at = context.at_ms
    follower.banned_until = context.at_ms + cooldown_s * 1000
    follower.ban_reason = cause
    lifecycle.set_state(ledger, context, follower, BANNED)

    ledger.events.bans[cause] += 1
    ledger.notices.banned(context, follower)
    _record_ban(ledger, context, follower, None)
    ledger.events.cluster(BanEvent(follower.id, follower.banned_until, cause))
    # "warning", as before a ban: listeners take anything else for an outcome.
    ledger.events.follower(follower.id, f"warning banned until {follower.banned_until} {cause}")


def end_ban(ledger: Ledger, context: Context, follower: Follower, by: str = "time") -> None:
    """Forget the ban, misses in a row and spam. The caller sets the state and notes the change of the row.

    excused_in_row stays until the follower answers: a crowd that is silent for good would otherwise be
    excused again after each ban."""
    timekeeping.count_until_now(ledger, context, follower)
    _record_ban(ledger, context, follower, by)
    ledger.notices.ban_ends_now(context, follower, by, deferred=ends_by_itself(ledger, context, follower))

    follower.misses_in_row = 0
    follower.spam = 0
    follower.banned_until = None
    follower.ban_reason = None
    follower.departed = False


def ends_by_itself(ledger: Ledger, context: Context, follower: Follower) -> bool:
    """Whether the ledger will end this follower's ban without a JOIN, at some time after the cooldown."""
    return context.rules >= Rules.UPTIME and (
        follower.departed or counting.is_measured_in_ban(ledger, follower)
    )


def _record_ban(ledger: Ledger, context: Context, follower: Follower, ended_by: str | None) -> None:
    until = follower.banned_until or 0
    reason = follower.ban_reason or ""
    if ended_by is not None:
        until = min(until, context.at_ms)  # a pardon ends it early
    ledger.for_mongodb(BanRow(follower.id, follower.banned_at, until, reason, ended_by, context.index))


def refuse_banned(follower: Follower, context: Context, *, only_if_time_left: bool = False) -> None:
    """Raise RefusedError (BANNED) with the time left of a banned follower's ban."""
    seconds = follower.seconds_left(context.at_ms)
    if seconds:
        raise RefusedError(f"BANNED {seconds} seconds left of the ban of {follower.id}, then JOIN again")
    if not only_if_time_left:
        raise RefusedError(f"BANNED 0 seconds left of the ban of {follower.id}, JOIN again")


@handler(
    "~MEMBERS members_json",
    WRITE,
    group="internal",
    help="The members changed while a leader is in office",
)
def change_members(ledger: Ledger, context: Context, members: MemberList) -> Reply:
    """Nothing is opened, closed or excused: a member removed with a turn open is judged like a follower that
    has left."""
    set_members(ledger, context, members)
    return OK


def set_members(ledger: Ledger, context: Context, members: list[LoggedMember]) -> None:
    """The cluster's members are now these: admit the new ones, let go of those no longer in it."""
    followers = ledger.followers
    listed = {member.id: member.address for member in members}
    for member_id in followers.members:
        if member_id not in listed:
            _depart(ledger, context, followers.by_id[member_id])

    followers.members = list(listed)
    for member_id, address in listed.items():
        follower = followers.by_id.get(member_id)
        if follower is None:
            _admit_new(ledger, context, len(followers.in_order), member_id, MEMBER, address)
            continue
        if follower.address != address:
            follower.address = address
            timekeeping.note_change(ledger, context, follower)
        if follower.state == LEFT:
            _member_returns(ledger, context, follower)


def _member_returns(ledger: Ledger, context: Context, follower: Follower) -> None:
    """A removed member is back; what is left of its ban goes on."""
    if follower.seconds_left(context.at_ms):
        lifecycle.set_state(ledger, context, follower, BANNED)
        timekeeping.note_change(ledger, context, follower)
        return
    if follower.banned_until is not None:
        end_ban(ledger, context, follower)
    _admit_again(ledger, context, follower)


def readmit_before_rules_9(ledger: Ledger, context: Context) -> None:
    """Before Rules.UPTIME: members and followers that have a check do not JOIN, so a ban that is over ends at
    the next ~OPEN. Of a crowd only a piece comes back at a time."""
    followers = ledger.followers
    if not followers.counts[BANNED]:
        return

    def served(names: Iterable[str]) -> list[Follower]:
        banned = [
            follower for follower in map(followers.by_id.__getitem__, names) if follower.state == BANNED
        ]
        return [follower for follower in banned if not follower.seconds_left(context.at_ms)]

    checked = [follower for follower in served(ledger.terms.checked) if not follower.departed]
    checked.sort(key=attrgetter("banned_until", "ordinal"))
    for follower in (*served(followers.members), *checked[:PIECE]):
        end_ban(ledger, context, follower)
        _admit_again(ledger, context, follower)


def banned_to_probe(ledger: Ledger, number: int, turn_every: int) -> list[Follower]:
    """Return the banned members and services that are measured in an interval, in join order."""
    followers = ledger.followers
    if not followers.counts[BANNED]:
        return []
    probed = map(
        followers.by_id.__getitem__, {*followers.members, *ledger.terms.checked, *ledger.pushes.jobs}
    )
    banned = [follower for follower in probed if follower.state == BANNED and not follower.departed]
    return sorted(
        (follower for follower in banned if (number + follower.ordinal) % turn_every == 0),
        key=attrgetter("ordinal"),
    )


def probe_passed(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Admit a banned follower again if its cooldown is over."""
    if follower.state == BANNED and not follower.departed and not follower.seconds_left(context.at_ms):
        end_ban(ledger, context, follower, BY_PROBE)
        _admit_again(ledger, context, follower)


def count_absent(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Count the downtime of a follower without turns. After LEAVE in a ban that is over, it leaves."""
    timekeeping.count_until_now(ledger, context, follower)
    if follower.state == BANNED and follower.departed and not follower.seconds_left(context.at_ms):
        end_ban(ledger, context, follower)
        _depart(ledger, context, follower)
    timekeeping.note_change(ledger, context, follower)


def _set_departed(ledger: Ledger, context: Context, follower: Follower, departed: bool) -> None:
    if context.rules >= Rules.UPTIME and follower.departed != departed:
        timekeeping.count_until_now(ledger, context, follower)
        follower.departed = departed
        lifecycle.note_presence(ledger, context, follower)
        timekeeping.note_change(ledger, context, follower)
    follower.departed = departed


def admit_checked(ledger: Ledger, context: Context, follower_id: str) -> Follower:
    """An admin's word stands for the JOIN of a follower that has no program. A ban goes on to its end.
    Raises RefusedError."""
    follower = ledger.followers.by_id.get(follower_id)
    if follower is None:
        return _admit_outside(ledger, context, follower_id, "")
    if follower.state == LEFT or follower.departed:
        after = ACTIVE if follower.state == LEFT else follower.state
        ledger.audit(context, AuditAction.ENROLL, _standing(ledger, follower), after, follower=follower_id)
    if follower.state == LEFT:
        _admit_again(ledger, context, follower)
    _set_departed(ledger, context, follower, False)
    return follower


def _admit_outside(ledger: Ledger, context: Context, follower_id: str, address: str) -> Follower:
    place = lifecycle.free_place(ledger)
    if place is None:
        raise RefusedError(f"ERR the ledger is full: it holds {MAX_FOLLOWERS} followers")
    return _admit_new(ledger, context, place, follower_id, OUTSIDE, address)


def _admit_new(
    ledger: Ledger, context: Context, place: int, follower_id: str, kind: FollowerKind, address: str
) -> Follower:
    follower = ledger.followers.add(place, follower_id, kind, address, context.at_ms)
    lifecycle.enroll(ledger, context, follower)
    ledger.outbox.touch(context.index, (follower,))
    ledger.events.cluster(f"joined {follower_id}")
    return follower


def _admit_again(ledger: Ledger, context: Context, follower: Follower) -> None:
    lifecycle.set_state(ledger, context, follower, ACTIVE)
    follower.joined_at = context.at_ms
    timekeeping.note_change(ledger, context, follower)
    ledger.events.cluster(f"joined {follower.id}")


def _depart(ledger: Ledger, context: Context, follower: Follower, *, retire: bool = False) -> None:
    lifecycle.set_state(ledger, context, follower, LEFT, retire=retire)
    timekeeping.note_change(ledger, context, follower)
    ledger.events.cluster(f"left {follower.id}")
