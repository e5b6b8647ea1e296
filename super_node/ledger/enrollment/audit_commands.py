"""Reads the audit trail. `Ledger.audit` writes it, in the log entry that makes the change."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice

import msgspec

from super_node.commands import MOST, READ, Reach, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

ENTRIES_A_PAGE, _MAX_EXAMINED = 1000, 50_000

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
    the time when it had them."""
    owner, terms = (
        context.actor.owner or (arguments.owner_id(words[3]) if len(words) > 3 else ""),
        ledger.terms,
    )
    return _page(
        ledger, words[2:3], lambda each: owner in ("", each.owner, terms.of(each.follower or "").owner)
    )


@_read(
    "FOLLOWER AUDIT name [before]",
    words=(3, 4),
    reach=Reach.FOLLOWER,
    group="followers",
    help="Returns up to 1000 of a follower's entries in the audit trail as JSON, newest first",
)
def audit_follower(ledger: Ledger, _context: Context, words: Words) -> Reply:
    follower_id = ledger.known(arguments.follower_id(words[2])).id
    return _page(ledger, words[3:], lambda each: each.follower == follower_id)


def _page(ledger: Ledger, before: Words, fits: Callable[[AuditEntry], bool]) -> bytes:
    """A page may be empty although more entries follow. A `before` of 0 begins with the newest entry."""
    serial = arguments.integer(before[0], "before", low=0) if before else 0
    examined = ledger.audit_trail.before(serial or MOST, _MAX_EXAMINED)
    found = list(islice(filter(fits, examined), ENTRIES_A_PAGE))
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
