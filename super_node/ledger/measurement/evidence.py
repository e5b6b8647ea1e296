"""A follower's outages, with what each node saw during them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from super_node.commands import READ, Reach, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.tenure import tenure_of
from super_node.ledger.field_types import Spans
from super_node.ledger.measurement.uptime import Outage
from super_node.ledger.measurement.why import Trail, Why
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


@command(
    "FOLLOWER OUTAGES name",
    READ,
    on=Ledger,
    words=3,
    reach=Reach.FOLLOWER,
    group="followers",
    rules=Rules.REQUESTS,
    slow=True,
    nested=False,
    help="Returns the outages in the current owner's time as JSON, with each node's results",
)
def list_outages(ledger: Ledger, context: Context, words: Words) -> Reply:
    follower = ledger.known(arguments.follower_id(words[2]))
    terms, whys = ledger.terms.of(follower.id), kept(ledger, follower.id)
    found = [
        outage.shown(ledger.trails.get(follower.id))
        | {"from": begin, "until": end, "ongoing": outage.until is None}
        | {"probes": [shown(ledger, context, each) for each in between(whys, begin, end)]}
        for begin, end, outage in outages(ledger, follower, tenure_of(ledger, follower.id, terms.owner).spans)
    ]
    return msgspec.json.encode(found[::-1])


def outages(ledger: Ledger, follower: Follower, spans: Spans) -> list[tuple[int, int, Outage]]:
    """Return the begin and end of each kept outage within these spans, oldest first. The current outage ends
    at the latest counted moment."""
    timesheet = ledger.timesheet_of(follower)
    return [
        (begin, end, each)
        for each in filter(None, (*timesheet.past_outages(), timesheet.outage))
        for first, last in spans
        if each.begins_at < last
        and (begin := max(each.begins_at, first)) < (end := min(each.until or timesheet.until, last))
    ]


def kept(ledger: Ledger, name: str) -> list[Why]:
    """Return the probed turns that the ledger has of a follower, oldest first."""
    trail = ledger.trails.get(name) or Trail()
    packed = filter(None, (*trail.first_failures, trail.last_miss, *trail.latest))
    whys = {why.interval: why for why in map(Why.decode, packed) if why.found}
    return [whys[interval] for interval in sorted(whys)]


def between(whys: Sequence[Why], begin: int, end: int) -> list[Why]:
    """Return the first and the last of the turns that opened in this time."""
    found = [each for each in whys if begin <= each.opened_at < end]
    return found[:1] + found[1:][-1:]


def shown(ledger: Ledger, context: Context, why: Why) -> dict[str, Any]:
    """Return a turn as replies have it."""
    return {"opened_at": why.opened_at, "seen": why.seen(context.rules, ledger.sites)}
