"""Reads the audit trail. `Ledger.audit` writes it, in the log entry that makes the change."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice

import msgspec

from super_node.commands import MOST, READ, Reach, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.tenure import Tenure, restricted_owner, tenure_of
from super_node.ledger.money.corrections import CORRECTED, EXCUSED_AGAIN, WITHDRAWN
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

ENTRIES_A_PAGE, _MAX_EXAMINED = 1000, 50_000
_INHERITED = ("check", "notify")  # actions whose old value can be a former owner's URL or address
_HIDDEN = msgspec.json.encode("…")

_read = partial(command, kind=READ, on=Ledger, slow=True, nested=False, rules=Rules.OWNERS)


@_read(
    "FLEET AUDIT [before [owner]]",
    words=(2, 4),
    reach=Reach.FLEET,
    admin=True,
    group="fleet",
    help="Returns up to 1000 entries of the audit trail as JSON, newest first",
)
def audit_fleet(ledger: Ledger, context: Context, words: Words) -> Reply:
    """An owner's entries are those about the owner, about its followers, and about its former followers from
    the time when it had them. Its login gets only the entries from its own time."""
    if owner := restricted_owner(context):
        return _page(ledger, words[2:3], partial(_for_owner, ledger, owner))
    owner, terms = (
        context.actor.owner or (arguments.owner_id(words[3]) if len(words) > 3 else ""),
        ledger.terms,
    )
    return _page(
        ledger,
        words[2:3],
        lambda each: each if owner in ("", each.owner, terms.of(each.follower or "").owner) else None,
    )


@_read(
    "FOLLOWER AUDIT name [before]",
    words=(3, 4),
    reach=Reach.FOLLOWER,
    group="followers",
    help="Returns up to 1000 of a follower's entries in the audit trail as JSON, newest first",
)
def audit_follower(ledger: Ledger, context: Context, words: Words) -> Reply:
    follower_id = ledger.known(arguments.follower_id(words[2])).id
    owner = restricted_owner(context)

    def shown(entry: AuditEntry) -> AuditEntry | None:
        if entry.follower != follower_id:
            return None
        return _for_owner(ledger, owner, entry) if owner else entry

    return _page(ledger, words[3:], shown)


def _for_owner(ledger: Ledger, owner: str, entry: AuditEntry) -> AuditEntry | None:
    """Return an entry as an owner's login may read it; None if it concerns other owners."""
    terms = ledger.terms.of(entry.follower or "")
    if not terms.former_owners:
        return entry if owner in (entry.owner, terms.owner) else None
    if entry.action == "owner" and msgspec.json.decode(entry.new) == owner:
        return entry
    if entry.owner != owner and (entry.owner or not Tenure.of(terms, owner).contains(entry.at)):
        return None
    if entry.action == "excuse":  # an excuse can be for the time of a former owner
        excuse = ledger.excuses.get(msgspec.json.decode(entry.new)["id"])
        if excuse is None or not Tenure.of(terms, owner).overlaps(excuse.begins_at, excuse.until):
            return None
    if entry.action in (CORRECTED, WITHDRAWN, EXCUSED_AGAIN):
        span = msgspec.json.decode(entry.new)
        if not tenure_of(ledger, terms.node, owner).overlaps(span["from"], span["until"]):
            return None
    if entry.action in _INHERITED and entry.old != b"null" and entry.at >= terms.former_owners[0].until:
        return msgspec.structs.replace(entry, old=_HIDDEN)
    return entry


def _page(ledger: Ledger, before: Words, shown: Callable[[AuditEntry], AuditEntry | None]) -> bytes:
    """A page may be empty although more entries follow. A `before` of 0 begins with the newest entry."""
    serial = arguments.integer(before[0], "before", low=0) if before else 0
    examined = ledger.audit_trail.before(serial or MOST, _MAX_EXAMINED)
    found = list(islice(filter(None, map(shown, examined)), ENTRIES_A_PAGE))
    reached = (found if len(found) == ENTRIES_A_PAGE else examined)[-1].serial if examined else 0
    kept = ledger.audit_trail.entries
    has_more = bool(examined) and reached > kept[0].serial
    entries = [
        {
            **{name: getattr(each, name) for name in ("serial", "at", "user", "action", "follower", "owner")},
            "old": msgspec.Raw(each.old),
            "new": msgspec.Raw(each.new),
        }
        for each in found
    ]
    return msgspec.json.encode(
        {
            "before": reached if has_more else None,
            "dropped": ledger.audit_trail.newest - len(kept),
            "entries": entries,
        }
    )
