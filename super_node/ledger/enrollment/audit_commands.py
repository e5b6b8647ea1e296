"""Reads the audit trail. `Ledger.audit` writes it, in the log entry that makes the change."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Annotated

import msgspec

from super_node.commands import MOST, READ, Reach
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import AuditTrailPage, ListedAuditEntry
from super_node.ledger.enrollment.parameters import KnownFollower
from super_node.ledger.enrollment.tenure import restricted_owner, tenure_of
from super_node.ledger.enrollment.tenure_spans import Tenure
from super_node.ledger.handlers import handler
from super_node.ledger.state import Context, Ledger

ENTRIES_A_PAGE = 1000
_MAX_EXAMINED = 50_000
# The old value can be a former owner's URL or address, or that owner's name for the service.
_INHERITED = (AuditAction.CHECK, AuditAction.NOTIFY, AuditAction.NAME)
_HIDDEN_TEXT = "…"
_HIDDEN = msgspec.json.encode(_HIDDEN_TEXT)

_parse_before = arguments.integer_named("before", low=0)
Before = Annotated[int, _parse_before]

_read = partial(handler, kind=READ, as_json=True, slow=True, nested=False)


@_read(
    "FLEET AUDIT [before [owner]]",
    reach=Reach.FLEET,
    admin=True,
    group="fleet",
    help="Returns up to 1000 entries of the audit trail as JSON, newest first",
)
def audit_fleet(
    ledger: Ledger, context: Context, raw_before: bytes = b"0", raw_owner: bytes | None = None
) -> AuditTrailPage:
    """An owner's entries are those about the owner, about its followers, and about its former followers from
    the time when it had them. Its login gets only the entries from its own time."""
    if login_owner := restricted_owner(context):
        return _page(ledger, _parse_before(raw_before), partial(_for_owner, ledger, login_owner))

    owner = context.actor.owner
    if not owner and raw_owner is not None:
        owner = arguments.owner_id(raw_owner)

    def shown(entry: AuditEntry) -> AuditEntry | None:
        if owner in (entry.owner, ledger.terms.of(entry.follower or "").owner):
            return entry
        return None

    return _page(ledger, _parse_before(raw_before), shown if owner else None)


@_read(
    "FOLLOWER AUDIT name [before]",
    reach=Reach.FOLLOWER,
    group="followers",
    help="Returns up to 1000 of a follower's entries in the audit trail as JSON, newest first",
)
def audit_follower(
    ledger: Ledger, context: Context, follower: KnownFollower, before: Before = 0
) -> AuditTrailPage:
    owner = restricted_owner(context)

    def shown(entry: AuditEntry) -> AuditEntry | None:
        return _for_owner(ledger, owner, entry) if owner else entry

    return _page(ledger, before, shown, follower.id)


def _for_owner(ledger: Ledger, owner: str, entry: AuditEntry) -> AuditEntry | None:
    """Return an entry as an owner's login may read it; None if it concerns other owners."""
    if entry.action == AuditAction.CORRECT:
        entry = _without_other_owners(owner, entry)

    terms = ledger.terms.of(entry.follower or "")
    if not terms.former_owners:
        return entry if owner in (entry.owner, terms.owner) else None

    if entry.action == AuditAction.OWNER:
        return _own_side(owner, entry)
    if entry.owner != owner and (entry.owner or not Tenure.of(terms, owner).contains(entry.at)):
        return None

    if entry.action == AuditAction.EXCUSE:  # an excuse can be for the time of a former owner
        excuse = ledger.excuses.get(msgspec.json.decode(entry.new)["id"])
        if excuse is None or not Tenure.of(terms, owner).overlaps(excuse.begins_at, excuse.until):
            return None
    if entry.action in (AuditAction.CORRECT, AuditAction.WITHDRAW, AuditAction.EXCUSE_AGAIN):
        span = msgspec.json.decode(entry.new)
        if not tenure_of(ledger, terms.node, owner).overlaps(span["from"], span["until"]):
            return None
    if entry.action in _INHERITED and entry.old != b"null" and entry.at >= terms.former_owners[0].until:
        return msgspec.structs.replace(entry, old=_HIDDEN)
    return entry


def _without_other_owners(owner: str, correction: AuditEntry) -> AuditEntry:
    """Return a correction without the other owner whom it has named or replaced."""
    record = msgspec.json.decode(correction.new)
    for terms in (record.get("values"), record.get("replaced")):
        if terms and terms.get("owner") not in (None, "", owner):
            terms["owner"] = _HIDDEN_TEXT
    return msgspec.structs.replace(correction, new=msgspec.json.encode(record))


def _own_side(owner: str, transfer: AuditEntry) -> AuditEntry | None:
    """Return a transfer from or to an owner without the other owner; None if it is between others."""
    if msgspec.json.decode(transfer.new) == owner:
        return msgspec.structs.replace(transfer, owner=owner, old=_HIDDEN) if transfer.owner else transfer
    if transfer.owner != owner:
        return None
    return transfer if transfer.new == b"null" else msgspec.structs.replace(transfer, new=_HIDDEN)


def _page(
    ledger: Ledger, before: int, shown: Callable[[AuditEntry], AuditEntry | None] | None, follower: str = ""
) -> AuditTrailPage:
    """Return the entries that `shown` selects, or all. A `before` of 0 begins with the newest entry.

    follower: skip the entries of others, which is faster than calling `shown` for them."""
    trail = ledger.audit_trail
    examined = trail.before(before or MOST, _MAX_EXAMINED if shown else ENTRIES_A_PAGE)
    candidates = [entry for entry in examined if entry.follower == follower] if follower else examined
    selected = list(islice(filter(None, map(shown, candidates)), ENTRIES_A_PAGE)) if shown else candidates

    next_before = None
    if examined:
        last = selected[-1] if len(selected) == ENTRIES_A_PAGE else examined[-1]
        if last.serial > trail.entries[0].serial:
            next_before = last.serial

    return AuditTrailPage(
        before=next_before,
        dropped=trail.newest - len(trail.entries),
        entries=[_listed(ledger, entry) for entry in selected],
    )


def _listed(ledger: Ledger, entry: AuditEntry) -> ListedAuditEntry:
    return ListedAuditEntry(
        serial=entry.serial,
        at=entry.at,
        user=entry.user,
        action=entry.action,
        follower=entry.follower,
        owner=entry.owner,
        old=msgspec.Raw(entry.old),
        new=msgspec.Raw(entry.new),
        act_if_any=entry.act or msgspec.UNSET,
        act_kind_if_any=entry.act_kind or msgspec.UNSET,
        is_kept_if_true=ledger.replaced.has(entry) or msgspec.UNSET,
    )
