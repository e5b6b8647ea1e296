"""The REQUEST commands: an owner makes or withdraws a request, and an operator decides it.

REQUEST ACCEPT runs FLEET EXCUSE, OWNER SET or FOLLOWER SET in its own log entry. A decision and its effect
therefore cannot be separated, and the first of two decisions wins.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import partial
from itertools import islice
from operator import attrgetter
from typing import Any

import msgspec
from msgspec.structs import replace

from super_node.commands import OK, READ, WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments, times
from super_node.ledger.enrollment import owner_commands, requests, roster
from super_node.ledger.enrollment.requests import ACCEPTED, ACCOUNT, DISPUTE, OPEN, URL, Request
from super_node.ledger.enrollment.tenure import tenure_of
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import evidence, excuse_commands
from super_node.ledger.measurement.check_parser import parse_check, words_keeping_secrets
from super_node.ledger.measurement.check_types import Check, target_of
from super_node.ledger.measurement.why import Why
from super_node.ledger.notification import notices
from super_node.ledger.state import ADMIN, UNNAMED, Context, Ledger
from super_node.runtime.rules import Rules

MAX_NOTE_BYTES = 1000
REQUESTS_A_PAGE = 100
_ID = re.compile(rb"[A-Za-z0-9_-]{1,64}")
_BY_HAND = "an operator must first change the URL in the service's settings"
_REVOKED = "The login that made this proposal was revoked."

_asked = attrgetter("kind", "owner", "follower", "begins_at", "until", "value", "holder", "note")
_command = partial(command, on=Ledger, rules=Rules.REQUESTS, nested=False)
_by_owner = partial(_command, kind=WRITE, group="followers", reach=Reach.FLEET, bulk=True)
_by_operator = partial(_command, kind=WRITE, group="fleet", admin=True, bulk=True)


# --- Making a request ---


@_by_owner(
    "REQUEST DISPUTE id name from until note", words=7, help="Asks the operator to excuse past downtime"
)
def dispute(ledger: Ledger, context: Context, words: Words) -> Reply:
    begin, end = times.moment(words[4], context), times.moment(words[5], context)
    request = replace(_about_service(ledger, context, DISPUTE, words, words[6]), begins_at=begin, until=end)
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
    return _open(ledger, context, replace(request, evidence=tuple(each.encode() for each in whys)))


@_by_owner("REQUEST URL id name url [note]", words=(5, 6), help="Proposes a new URL for a health check")
def propose_url(ledger: Ledger, context: Context, words: Words) -> Reply:
    request = _about_service(ledger, context, URL, words, b"".join(words[5:]))
    proposed, check = parse_check(words[4], []), ledger.terms.of(request.follower).check
    request = replace(request, value=proposed.url)
    if proposed.credentials is not None:
        raise RefusedError("ERR the URL has a user or password: remove them, and give them to the operator")
    if _is_retry(ledger, request):
        return OK
    if check is None or ledger.timesheet_of(ledger.known(request.follower)).retired:
        raise RefusedError("ERR the service is retired or has no health check: contact the operator")
    if check.url == request.value:
        raise RefusedError("ERR the service already has this URL")
    return _open(ledger, context, replace(request, old=check.url))


@_by_owner(
    "REQUEST ACCOUNT id owner account holder [note]", words=(6, 7), help="Proposes a new account for an owner"
)
def propose_account(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The node that receives the command verifies the checksum, as for OWNER SET."""
    _require_acts_for(context, arguments.owner_id(words[3]))
    owner = ledger.owners[owner_commands.known_owner(ledger, words[3])]
    request = Request(
        id=_parse_id(words[2]),
        kind=ACCOUNT,
        owner=owner.id,
        value=owner_commands.parse_account(words[4], context.rules),
        holder=owner_commands.parse_payee_field("holder", words[5]),
        note=_parse_note(b"".join(words[6:])),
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


def _about_service(ledger: Ledger, context: Context, kind: str, words: Words, note: bytes) -> Request:
    name = arguments.follower_id(words[3])
    owner = ledger.terms.of(name).owner
    _require_acts_for(context, owner)
    if not owner:
        raise RefusedError(f"ERR {name} is not a service with an owner")
    return Request(id=_parse_id(words[2]), kind=kind, owner=owner, follower=name, note=_parse_note(note))


def _is_retry(ledger: Ledger, request: Request) -> bool:
    known = ledger.requests.by_id.get(request.id)
    if known is not None and _asked(known) != _asked(request):
        raise RefusedError("ERR this id was used for another request: take a new id, or reload the form")
    return known is not None


def _open(ledger: Ledger, context: Context, request: Request) -> Reply:
    own = ledger.requests.of(request.owner)
    waiting = [each for each in own if each.state == OPEN]
    for each in waiting:
        overlaps = each.kind != DISPUTE or (each.begins_at < request.until and request.begins_at < each.until)
        if overlaps and (each.kind, each.follower) == (request.kind, request.follower):
            raise RefusedError("ERR a request about this is already open: withdraw that request first")
    if len(waiting) >= requests.MAX_OPEN_EACH:
        raise RefusedError(f"ERR {len(waiting)} requests are open: withdraw one, or wait for a decision")
    if sum(each.at > context.at_ms - DAY_MS for each in own) >= requests.MAX_A_DAY:
        raise RefusedError(f"ERR an owner can make {requests.MAX_A_DAY} requests a day: try again tomorrow")
    if len(ledger.requests.open) >= requests.MAX_OPEN:
        raise RefusedError(f"ERR {requests.MAX_OPEN} requests await a decision: contact the operator")
    serial = ledger.audit_trail.newest + 1
    return _record(
        ledger, context, replace(request, serial=serial, at=context.at_ms, user=context.actor.user)
    )


def _record(ledger: Ledger, context: Context, request: Request) -> Reply:
    """The audit entry names no follower, so that a later owner of the service cannot read it."""
    ledger.requests.put(request)
    shown, owner = request.audited(), ledger.owners[request.owner]
    ledger.audit(context, requests.AUDITED, None, shown, owner=owner.id)
    if request.kind == ACCOUNT:
        shown["value"] = owner_commands.abbreviated(request.value)
    text = msgspec.json.encode(shown | {"old": ""}).decode()
    ledger.notices.add(context, notices.REQUEST, owner.name or owner.id, text=text, to=owner.email)
    return OK


# --- Closing a request ---


@_by_owner("REQUEST WITHDRAW id", words=3, help="Withdraws an open request")
def withdraw(ledger: Ledger, context: Context, words: Words) -> Reply:
    request = _known(ledger, context, words[2])
    _require_acts_for(context, request.owner)
    return _close(ledger, context, request, requests.WITHDRAWN, "")


@_by_operator("REQUEST ACCEPT id [reason]", words=(3, 4), help="Accepts a request, and makes its change")
def accept(ledger: Ledger, context: Context, words: Words) -> Reply:
    reason = arguments.line(b"".join(words[3:]).strip(), "reason", arguments.MAX_REASON_BYTES)
    return _close(ledger, context, _known(ledger, context, words[2]), ACCEPTED, reason)


@_by_operator("REQUEST REJECT id reason", words=4, help="Rejects a request")
def reject(ledger: Ledger, context: Context, words: Words) -> Reply:
    request = _known(ledger, context, words[2])
    return _close(ledger, context, request, requests.REJECTED, arguments.reason(words[3]))


def void_proposals(ledger: Ledger, context: Context, user: str) -> None:
    """Reject the open proposals of a revoked user. Disputes stay open, because their evidence decides."""
    if context.rules < Rules.LASTING_REVOCATIONS:
        return
    for request in [each for each in ledger.requests.open.values() if each.user == user]:
        if request.kind != DISPUTE:
            _close(ledger, context, request, requests.REJECTED, _REVOKED)


def _known(ledger: Ledger, context: Context, raw_id: bytes) -> Request:
    request = ledger.requests.by_id.get(_parse_id(raw_id))
    if request is None or context.actor.owner not in ("", request.owner):
        raise RefusedError("ERR there is no request with this id")
    return request


def _close(ledger: Ledger, context: Context, request: Request, state: str, reason: str) -> Reply:
    if request.state == state:
        return OK
    if request.state != OPEN:
        raise RefusedError(f"ERR the request was already {request.state}")
    closed = replace(
        request, state=state, closed_at=context.at_ms, closed_by=context.actor.user, reason=reason
    )
    if state == ACCEPTED:
        if why := obstacle(ledger, request, context.rules):
            raise RefusedError(f"ERR the request cannot be accepted: {why}")
        _carry_out(ledger, context, closed)
    return _record(ledger, context, closed)


def _carry_out(ledger: Ledger, context: Context, request: Request) -> None:
    context = context.with_origin(in_browser=True)  # an older fleet file must not revert it: see edits.py
    if request.kind == DISPUTE:
        correction = excuse_id(request), request.begins_at, request.until
        words = _words("FLEET", "EXCUSE", *correction, request.reason or "dispute accepted")
        excuse_commands.excuse(ledger, context, words + _words("FOLLOWER", request.follower))
    elif request.kind == ACCOUNT:
        words = _words("OWNER", "SET", request.owner, "ACCOUNT", request.value, "HOLDER", request.holder)
        owner_commands.set_owner(ledger, context, words)
    elif (check := ledger.terms.of(request.follower).check) and check.url != request.value:
        roster.set_follower(ledger, context, _url_command(request, check))


def excuse_id(dispute: Request) -> str:
    """Return the id of the excuse that accepting a dispute makes."""
    return f"dispute {dispute.serial} {dispute.id}"


def reject_after_all(ledger: Ledger, context: Context, withdrawn_id: str, reason: str) -> None:
    """If a withdrawn excuse came from a dispute, reject that dispute, which notifies the owner."""
    request = ledger.requests.by_id.get(withdrawn_id.rpartition(" ")[2])
    if request is not None and request.state == ACCEPTED and excuse_id(request) == withdrawn_id:
        _close(ledger, context, replace(request, state=OPEN), requests.REJECTED, reason)


def _words(*values: object) -> Words:
    return [str(each).encode() for each in values]


def _url_command(request: Request, check: Check) -> Words:
    """Return the command that gives the service's first check the proposed URL."""
    change = words_keeping_secrets(replace(check, url=request.value))
    return _words("FOLLOWER", "SET", request.follower) + change


def obstacle(ledger: Ledger, request: Request, rules: int) -> str:
    """Return why an open request cannot be accepted now; "" if it can."""
    if request.kind == URL:
        return _url_obstacle(ledger, request, rules)
    if request.kind == DISPUTE:
        gone = "no downtime is on record in that time; it may be excused already, or be too old"
        return "" if _downtime(ledger, request) else gone
    owner = ledger.owners[request.owner]
    expected = (request.old, request.old_holder), (request.value, request.holder)
    return "" if (owner.account, owner.holder) in expected else "the account has changed since the proposal"


def _url_obstacle(ledger: Ledger, request: Request, rules: int) -> str:
    terms = ledger.terms.of(request.follower)
    if terms.owner != request.owner:
        return "the service no longer belongs to this owner"
    if terms.check is None or ledger.timesheet_of(ledger.known(request.follower)).retired:
        return "the service is retired or has no health check"
    if terms.check.url == request.value:
        return ""
    if terms.check.url != request.old:
        return "the URL has changed since the proposal"
    if terms.check.has_secrets and not terms.check.has_origin_of(request.value):
        return f"the check's secret headers or password would go to another server, so {_BY_HAND}"
    if (terms.check.connect or terms.check.pin) and terms.check.target.host != target_of(request.value).host:
        return f"the check's CONNECT or PIN belongs to the current host, so {_BY_HAND}"
    try:
        roster.split_settings(_url_command(request, terms.check)).parse_check(rules)
    except RefusedError:
        return f"the check has options that do not fit the new URL, so {_BY_HAND}"
    return ""


def _downtime(ledger: Ledger, request: Request) -> list[tuple[int, int]]:
    """Return the spans that accepting a dispute would excuse."""
    follower = ledger.followers.by_id.get(request.follower)
    outages = evidence.outages(ledger, follower, ((request.begins_at, request.until),)) if follower else []
    return [(begin, end) for begin, end, _ in outages]


# --- Reading ---


@_command(
    "REQUEST LIST cursor [OWNER owner] [ID id] [OPEN | CLOSED]",
    READ,
    words=(3, 8),
    reach=Reach.FLEET,
    group="fleet",
    admin=True,
    granted_with="owner|list",
    slow=True,
    help="Returns up to 100 requests as JSON, newest first",
)
def list_requests(ledger: Ledger, context: Context, words: Words) -> Reply:
    """The cursor is a serial number, so a decision between two pages hides no request."""
    before = arguments.integer(words[2], "cursor", low=0)
    found = _selected(ledger, context, arguments.options(words[3:], ("owner", "id"), ("open", "closed")))
    page = [*islice((it for it in reversed(found) if not before or it.serial < before), REQUESTS_A_PAGE)]
    cursor = page[-1].serial if page and page[-1] is not found[0] else None
    shown = [_listed(ledger, context, each) for each in page]
    return msgspec.json.encode({"cursor": cursor, "total": len(found), "requests": shown})


def _selected(ledger: Ledger, context: Context, given: dict[str, bytes]) -> list[Request]:
    kept, owner = ledger.requests, context.actor.owner or given.get("owner", b"").decode("latin-1")
    found: Iterable[Request] = kept.of(owner) if owner else kept.by_id.values()
    if "id" in given:
        request = kept.by_id.get(given["id"].decode("latin-1"))
        found = [request] if request and owner in ("", request.owner) else []
    return [each for each in found if ("closed" if each.state == OPEN else "open") not in given]


def _may_be_from_former_address(ledger: Ledger, request: Request) -> bool:
    """The owner's record dates only the first of the changes within EARLIER_EMAIL_MS."""
    changed_at = ledger.owners[request.owner].email_changed_at
    return changed_at is not None and request.at < changed_at + owner_commands.EARLIER_EMAIL_MS


def _listed(ledger: Ledger, context: Context, request: Request) -> dict[str, Any]:
    terms, is_open = ledger.terms.of(request.follower), request.state == OPEN
    name = terms.name if context.actor.owner in ("", terms.owner) else ""  # a new owner may have renamed it
    shown = request.shown()
    if (
        is_open
        and context.rules >= Rules.LASTING_REVOCATIONS
        and _may_be_from_former_address(ledger, request)
    ):
        shown["email_replaced"] = True
    return shown | {
        "owner_name": ledger.owners[request.owner].name or request.owner,
        "name": name or request.follower,
        "obstacle": obstacle(ledger, request, context.rules) if is_open else "",
        "downtime": _downtime(ledger, request) if is_open and request.kind == DISPUTE else [],
        "probes": [evidence.shown(ledger, context, Why.decode(each)) for each in request.evidence],
    }
