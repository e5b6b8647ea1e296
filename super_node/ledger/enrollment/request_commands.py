"""The REQUEST commands: an owner makes or withdraws a request, and an operator decides it.

REQUEST ACCEPT runs FLEET EXCUSE, OWNER SET or FOLLOWER SET in its own log entry. A decision and its effect
therefore cannot be separated, and the first of two decisions wins.
"""

from __future__ import annotations

import re
from functools import partial
from itertools import islice
from operator import attrgetter
from typing import Annotated

import msgspec
from msgspec.structs import replace

from super_node.commands import OK, READ, WRITE, Arguments, Reach, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import Cursor, LookupKey
from super_node.ledger.enrollment import owner_commands, requests, roster
from super_node.ledger.enrollment.account_syntax import abbreviated
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.parameters import Moment
from super_node.ledger.enrollment.request_replies import ListedRequest, RequestListPage
from super_node.ledger.enrollment.requests import OwnerRequest, RequestKind, RequestState
from super_node.ledger.enrollment.tenure import tenure_of
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.measurement import evidence
from super_node.ledger.measurement.check_parser import parse_check, words_keeping_secrets
from super_node.ledger.measurement.check_types import Check, target_of
from super_node.ledger.measurement.why import Why
from super_node.ledger.money import excuse_commands
from super_node.ledger.notification.notice_kinds import RequestNotice
from super_node.ledger.state import ADMIN, UNNAMED, Context, Ledger
from super_node.runtime.rules import Rules

MAX_NOTE_BYTES = 1000
REQUESTS_A_PAGE = 100
_ID = re.compile(rb"[A-Za-z0-9_-]{1,64}")
_BY_HAND = "an operator must first change the URL in the service's settings"
_REVOKED = "The login that made this proposal was revoked."

_asked = attrgetter("kind", "owner", "follower", "begins_at", "until", "value", "holder", "note")
_command = partial(handler, nested=False)
_by_owner = partial(_command, kind=WRITE, group="followers", reach=Reach.FLEET, bulk=True)
_by_operator = partial(_command, kind=WRITE, group="fleet", admin=True, bulk=True)


# --- Making a request ---


@_by_owner("REQUEST DISPUTE id name from until note", help="Asks the operator to excuse past downtime")
def dispute(
    ledger: Ledger,
    context: Context,
    raw_id: bytes,
    raw_name: bytes,
    begin: Moment,
    end: Moment,
    raw_note: bytes,
) -> Reply:
    request = _about_service(ledger, context, RequestKind.DISPUTE, raw_id, raw_name, raw_note)
    request = replace(request, begins_at=begin, until=end)
    if _is_retry(ledger, request):
        return OK

    if not request.note:
        raise RefusedError("ERR the note is empty: say why this downtime should not count")
    if not begin < end <= context.at_ms:
        raise RefusedError("ERR the disputed time must begin before it ends, and must be over")
    tenure = tenure_of(ledger, request.follower, request.owner)
    if not any(first <= begin and end <= last for first, last in tenure.spans):
        raise RefusedError("ERR the service had another owner in that time: dispute only your own time")
    if why := obstacle(ledger, request, context.rules):
        raise RefusedError(f"ERR {why}")

    whys = evidence.between(evidence.kept(ledger, request.follower), begin, end)
    return _open(ledger, context, replace(request, evidence=tuple(turn.encode() for turn in whys)))


@_by_owner("REQUEST URL id name url [note]", help="Proposes a new URL for a health check")
def propose_url(
    ledger: Ledger, context: Context, raw_id: bytes, raw_name: bytes, raw_url: bytes, raw_note: bytes = b""
) -> Reply:
    request = _about_service(ledger, context, RequestKind.URL, raw_id, raw_name, raw_note)
    proposed = parse_check(raw_url, [], context.rules)
    request = replace(request, value=proposed.url)
    if proposed.credentials is not None:
        raise RefusedError("ERR the URL has a user or password: remove them, and give them to the operator")
    if proposed.secret_url is not None:
        raise RefusedError("ERR the URL has a secret part: give that URL to the operator instead")
    if _is_retry(ledger, request):
        return OK

    check = ledger.terms.of(request.follower).check
    if check is None or ledger.timesheet_of(ledger.known(request.follower)).retired:
        raise RefusedError("ERR the service is retired or has no health check: contact the operator")
    if check.url == request.value:
        raise RefusedError("ERR the service already has this URL")
    return _open(ledger, context, replace(request, old=check.url))


@_by_owner("REQUEST ACCOUNT id owner account holder [note]", help="Proposes a new account for an owner")
def propose_account(
    ledger: Ledger,
    context: Context,
    raw_id: bytes,
    raw_owner: bytes,
    raw_account: bytes,
    raw_holder: bytes,
    raw_note: bytes = b"",
) -> Reply:
    """The node that receives the command verifies the checksum, as for OWNER SET."""
    _require_acts_for(context, arguments.owner_id(raw_owner))
    owner = ledger.owners[owner_commands.known_owner(ledger, raw_owner)]
    request = OwnerRequest(
        id=_parse_id(raw_id),
        kind=RequestKind.ACCOUNT,
        owner=owner.id,
        value=OwnerField.ACCOUNT.parse(raw_account, context.rules),
        holder=OwnerField.HOLDER.parse(raw_holder, context.rules),
        note=_parse_note(raw_note),
        old=owner.account,
        old_holder=owner.holder,
    )
    if _is_retry(ledger, request):
        return OK

    if not request.value or (request.value, request.holder) == (owner.account, owner.holder):
        raise RefusedError("ERR give an account or a holder that differs from the current one")
    return _open(ledger, context, request)


def _parse_id(raw: bytes) -> str:
    if _ID.fullmatch(raw) is None:
        raise RefusedError("ERR invalid request id: use 1 to 64 of A-Z a-z 0-9 _ -")
    return raw.decode()


def _parse_note(raw: bytes) -> str:
    return arguments.line(raw.strip(), "the note", MAX_NOTE_BYTES)


def _require_acts_for(context: Context, owner: str) -> None:
    """A broad rule such as +@write must not let an application speak for an owner."""
    actor = context.actor
    if actor is not UNNAMED and actor.role != ADMIN and not (owner and actor.owner == owner):
        raise RefusedError("NOPERM only the owner's login or an admin may make or withdraw this request")


def _about_service(
    ledger: Ledger, context: Context, kind: RequestKind, raw_id: bytes, raw_name: bytes, raw_note: bytes
) -> OwnerRequest:
    name = arguments.follower_id(raw_name)
    terms = ledger.terms.of(name)
    owner = terms.owner
    if kind == RequestKind.DISPUTE and context.rules >= Rules.FORMER_DISPUTES:
        asking = context.actor.owner
        if asking and any(former.owner == asking for former in terms.former_owners):
            owner = asking
    _require_acts_for(context, owner)
    if not owner:
        raise RefusedError(f"ERR {name} is not a service with an owner")
    return OwnerRequest(
        id=_parse_id(raw_id), kind=kind, owner=owner, follower=name, note=_parse_note(raw_note)
    )


def _is_retry(ledger: Ledger, request: OwnerRequest) -> bool:
    earlier = ledger.requests.by_id.get(request.id)
    if earlier is not None and _asked(earlier) != _asked(request):
        raise RefusedError("ERR this id was used for another request: take a new id, or reload the form")
    return earlier is not None


def _have_same_subject(first: OwnerRequest, second: OwnerRequest) -> bool:
    if first.kind != second.kind or first.follower != second.follower:
        return False
    if first.kind == RequestKind.DISPUTE:
        return first.begins_at < second.until and second.begins_at < first.until
    return True


def _open(ledger: Ledger, context: Context, request: OwnerRequest) -> Reply:
    own = ledger.requests.of(request.owner)
    waiting = [earlier for earlier in own if earlier.state == RequestState.OPEN]
    recent = [earlier for earlier in own if earlier.at > context.at_ms - DAY_MS]

    for earlier in waiting:
        if _have_same_subject(earlier, request):
            raise RefusedError("ERR a request about this is already open: withdraw that request first")
    if len(waiting) >= requests.MAX_OPEN_EACH:
        raise RefusedError(f"ERR {len(waiting)} requests are open: withdraw one, or wait for a decision")
    if len(recent) >= requests.MAX_A_DAY:
        raise RefusedError(f"ERR an owner can make {requests.MAX_A_DAY} requests a day: try again tomorrow")
    if len(ledger.requests.open) >= requests.MAX_OPEN:
        raise RefusedError(f"ERR {requests.MAX_OPEN} requests await a decision: contact the operator")

    serial = ledger.audit_trail.newest + 1
    return _record(
        ledger, context, replace(request, serial=serial, at=context.at_ms, user=context.actor.user)
    )


def _record(ledger: Ledger, context: Context, request: OwnerRequest) -> Reply:
    """The audit entry names no follower, so that a later owner of the service cannot read it."""
    ledger.requests.put(request)
    shown = request.audited()
    owner = ledger.owners[request.owner]
    ledger.audit(context, AuditAction.OWNER_REQUEST, None, shown, owner=owner.id)
    if request.kind == RequestKind.ACCOUNT:
        shown["value"] = abbreviated(request.value)
    text = msgspec.json.encode(shown | {"old": ""}).decode()
    notice = RequestNotice(owner_name=owner.name or owner.id, request_json=text)
    ledger.notices.announce(context, notice, to=owner.email)
    return OK


# --- Closing a request ---


def _known(ledger: Ledger, context: Context, raw_id: bytes) -> OwnerRequest:
    request = ledger.requests.by_id.get(_parse_id(raw_id))
    if request is None or context.actor.owner not in ("", request.owner):
        raise RefusedError("ERR there is no request with this id")
    return request


KnownRequest = Annotated[OwnerRequest, WithLedger(_known)]


@_by_owner("REQUEST WITHDRAW id", help="Withdraws an open request")
def withdraw(ledger: Ledger, context: Context, request: KnownRequest) -> Reply:
    _require_acts_for(context, request.owner)
    return _close(ledger, context, request, RequestState.WITHDRAWN, "")


@_by_operator("REQUEST ACCEPT id [reason]", help="Accepts a request, and makes its change")
def accept(ledger: Ledger, context: Context, raw_id: bytes, raw_reason: bytes = b"") -> Reply:
    reason = arguments.line(raw_reason.strip(), "reason", arguments.MAX_REASON_BYTES)
    return _close(ledger, context, _known(ledger, context, raw_id), RequestState.ACCEPTED, reason)


@_by_operator("REQUEST REJECT id reason", help="Rejects a request")
def reject(ledger: Ledger, context: Context, request: KnownRequest, reason: arguments.Reason) -> Reply:
    return _close(ledger, context, request, RequestState.REJECTED, reason)


def void_proposals(ledger: Ledger, context: Context, user: str) -> None:
    """Reject the open proposals of a revoked user. Disputes stay open, because their evidence decides."""
    if context.rules < Rules.LASTING_REVOCATIONS:
        return
    for request in list(ledger.requests.open.values()):
        if request.user == user and request.kind != RequestKind.DISPUTE:
            _close(ledger, context, request, RequestState.REJECTED, _REVOKED)


def _close(
    ledger: Ledger, context: Context, request: OwnerRequest, state: RequestState, reason: str
) -> Reply:
    if request.state == state:
        return OK
    if request.state != RequestState.OPEN:
        raise RefusedError(f"ERR the request was already {request.state}")

    closed = replace(
        request, state=state, closed_at=context.at_ms, closed_by=context.actor.user, reason=reason
    )
    if state == RequestState.ACCEPTED:
        if why := obstacle(ledger, request, context.rules):
            raise RefusedError(f"ERR the request cannot be accepted: {why}")
        _carry_out(ledger, context, closed)
    return _record(ledger, context, closed)


def _carry_out(ledger: Ledger, context: Context, request: OwnerRequest) -> None:
    context = context.with_origin(in_browser=True)  # an older fleet file must not revert it: see edits.py
    if request.kind == RequestKind.DISPUTE:
        _excuse_disputed(ledger, context, request)
    elif request.kind == RequestKind.ACCOUNT:
        details = {
            OwnerField.ACCOUNT: OwnerField.ACCOUNT.parse(request.value.encode(), context.rules),
            OwnerField.HOLDER: OwnerField.HOLDER.parse(request.holder.encode(), context.rules),
        }
        # This is no `obstacle`, which would tell the owner about another owner's account.
        if other := owner_commands.other_holder(ledger, context, request.owner, details):
            raise RefusedError(
                f"ERR the owner {other} has this account: if both use it, first give {request.owner} the "
                "account and its holder, in the owner's form or with OWNER SET and SHARED"
            )
        owner_commands.change_owner(ledger, context, request.owner, details)
    else:
        check = ledger.terms.of(request.follower).check
        if check is not None and check.url != request.value:
            roster.change_follower(ledger, context, request.follower, *_url_options(request, check))


def _excuse_disputed(ledger: Ledger, context: Context, dispute: OwnerRequest) -> None:
    reason = dispute.reason or "dispute accepted"
    begin = excuse_commands.parse_bound(ledger, context, b"%d" % dispute.begins_at)
    end = excuse_commands.parse_bound(ledger, context, b"%d" % dispute.until)
    excuse_commands.excuse_downtime(
        ledger, context, excuse_id(dispute), begin, end, reason, follower=dispute.follower.encode()
    )


def excuse_id(dispute: OwnerRequest) -> str:
    """Return the id of the excuse that accepting a dispute makes."""
    return f"{excuse_commands.DISPUTE_PREFIX}{dispute.serial} {dispute.id}"


def reject_after_all(ledger: Ledger, context: Context, withdrawn_id: str, reason: str) -> None:
    """If a withdrawn excuse came from a dispute, reject that dispute, which notifies the owner."""
    request = ledger.requests.by_id.get(withdrawn_id.rpartition(" ")[2])
    if request is not None and request.state == RequestState.ACCEPTED and excuse_id(request) == withdrawn_id:
        _close(ledger, context, replace(request, state=RequestState.OPEN), RequestState.REJECTED, reason)


def _url_options(request: OwnerRequest, check: Check) -> Arguments:
    """Return the options of FOLLOWER SET that give the service's first check the proposed URL."""
    return words_keeping_secrets(replace(check, url=request.value))


def obstacle(ledger: Ledger, request: OwnerRequest, rules: int) -> str:
    """Return why an open request cannot be accepted now; "" if it can."""
    if request.kind == RequestKind.URL:
        return _url_obstacle(ledger, request, rules)
    if request.kind == RequestKind.DISPUTE:
        may_be_excused = rules >= Rules.EXCUSED_DISPUTES and request.id in ledger.requests.open
        if may_be_excused and ledger.corrections.excused(request.follower, request.begins_at, request.until):
            return ""
        gone = "no downtime is on record in that time; it may be excused already, or be too old"
        return "" if _downtime(ledger, request) else gone
    owner = ledger.owners[request.owner]
    expected = (request.old, request.old_holder), (request.value, request.holder)
    return "" if (owner.account, owner.holder) in expected else "the account has changed since the proposal"


def _url_obstacle(ledger: Ledger, request: OwnerRequest, rules: int) -> str:
    terms = ledger.terms.of(request.follower)
    if terms.owner != request.owner:
        return "the service no longer belongs to this owner"
    if terms.check is None or ledger.timesheet_of(ledger.known(request.follower)).retired:
        return "the service is retired or has no health check"
    if terms.check.url == request.value:
        return ""
    if terms.check.url != request.old:
        return "the URL has changed since the proposal"

    if terms.check.secret_url is not None:
        return f"the current URL has a secret part, so {_BY_HAND}"
    if terms.check.has_secrets and not terms.check.has_origin_of(request.value):
        return f"the check's secret headers or password would go to another server, so {_BY_HAND}"
    if (terms.check.connect or terms.check.pin) and terms.check.target.host != target_of(request.value).host:
        return f"the check's CONNECT or PIN belongs to the current host, so {_BY_HAND}"
    try:
        roster.parse_settings(_url_options(request, terms.check)).parse_check(rules)
    except RefusedError:
        return f"the check has options that do not fit the new URL, so {_BY_HAND}"
    return ""


def _downtime(ledger: Ledger, request: OwnerRequest) -> list[tuple[int, int]]:
    """Return the spans that accepting a dispute would excuse."""
    follower = ledger.followers.by_id.get(request.follower)
    outages = evidence.outages(ledger, follower, ((request.begins_at, request.until),)) if follower else []
    return [(begin, end) for begin, end, _ in outages]


# --- Reading ---


@_command(
    "REQUEST LIST cursor [OWNER owner] [ID id] [OPEN | CLOSED]",
    READ,
    arity=(3, 8),
    as_json=True,
    reach=Reach.FLEET,
    group="fleet",
    admin=True,
    granted_with="owner|list",
    slow=True,
    help="Returns up to 100 requests as JSON, newest first",
)
def list_requests(
    ledger: Ledger,
    context: Context,
    cursor: Cursor,
    *,
    owner: LookupKey = "",
    id_: LookupKey | None = None,
    open_: bool = False,
    closed: bool = False,
) -> RequestListPage:
    """The cursor is a serial number, so a decision between two pages hides no request."""
    selected = _selected(ledger, context.actor.owner or owner, id_)
    open_state = RequestState.OPEN
    if open_:
        selected = [request for request in selected if request.state == open_state]
    if closed:
        selected = [request for request in selected if request.state != open_state]

    remaining = (request for request in reversed(selected) if not cursor or request.serial < cursor)
    page = list(islice(remaining, REQUESTS_A_PAGE))
    has_more = bool(page) and page[-1] is not selected[0]
    return RequestListPage(
        cursor=page[-1].serial if has_more else None,
        total=len(selected),
        requests=[_listed(ledger, context, request) for request in page],
    )


def _selected(ledger: Ledger, owner: str, request_id: str | None) -> list[OwnerRequest]:
    """Return the matching requests, oldest first. owner: "" for all owners."""
    if request_id is not None:
        request = ledger.requests.by_id.get(request_id)
        if request is None or owner not in ("", request.owner):
            return []
        return [request]
    if owner:
        return ledger.requests.of(owner)
    return list(ledger.requests.by_id.values())


def _may_be_from_former_address(ledger: Ledger, request: OwnerRequest) -> bool:
    """The owner's record dates only the first of the changes within EARLIER_EMAIL_MS."""
    changed_at = ledger.owners[request.owner].email_changed_at
    return changed_at is not None and request.at < changed_at + owner_commands.EARLIER_EMAIL_MS


def _listed(ledger: Ledger, context: Context, request: OwnerRequest) -> ListedRequest:
    terms = ledger.terms.of(request.follower)
    name = terms.name if context.actor.owner in ("", terms.owner) else ""  # a new owner may have renamed it

    is_open = request.state == RequestState.OPEN
    email_replaced = is_open and _may_be_from_former_address(ledger, request)

    excuse = ledger.excuses.get(excuse_id(request)) if request.state == RequestState.ACCEPTED else None

    return ListedRequest(
        **msgspec.structs.asdict(replace(request, evidence=())),
        email_replaced=email_replaced,
        excused_ms=excuse.excused_ms if excuse else 0,
        owner_name=ledger.owners[request.owner].name or request.owner,
        name=name or request.follower,
        obstacle=obstacle(ledger, request, context.rules) if is_open else "",
        downtime=_downtime(ledger, request) if is_open and request.kind == RequestKind.DISPUTE else [],
        probes=[evidence.probed_turn(ledger, context, Why.decode(packed)) for packed in request.evidence],
    )
