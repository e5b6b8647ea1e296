"""A follower's outages, with what each node saw during them."""

from __future__ import annotations

from collections.abc import Sequence

from super_node.commands import READ, Reach
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.parameters import KnownFollower
from super_node.ledger.enrollment.tenure import tenure_of
from super_node.ledger.field_types import Spans
from super_node.ledger.handlers import handler
from super_node.ledger.measurement.evidence_replies import ListedOutage, ProbedTurn, node_findings
from super_node.ledger.measurement.uptime import Outage
from super_node.ledger.measurement.why import Trail, Why
from super_node.ledger.state import Context, Ledger


@handler(
    "FOLLOWER OUTAGES name",
    READ,
    as_json=True,
    reach=Reach.FOLLOWER,
    group="followers",
    slow=True,
    nested=False,
    help="Returns the outages in the current owner's time as JSON, with each node's results",
)
def list_outages(ledger: Ledger, context: Context, follower: KnownFollower) -> list[ListedOutage]:
    tenure = tenure_of(ledger, follower.id, ledger.terms.of(follower.id).owner)
    whys = kept(ledger, follower.id)

    rows = []
    for begin, end, outage in reversed(outages(ledger, follower, tenure.spans)):
        described = outage.as_reply(ledger.trails.get(follower.id))
        row = ListedOutage(
            begins_at=begin,
            until=end,
            code=described.code,
            reason=described.reason,
            ongoing=outage.until is None,
            probes=[probed_turn(ledger, context, why) for why in between(whys, begin, end)],
        )
        rows.append(row)
    return rows


def outages(ledger: Ledger, follower: Follower, spans: Spans) -> list[tuple[int, int, Outage]]:
    """Return the begin and end of each kept outage within these spans, oldest first. The current outage ends
    at the latest counted moment."""
    timesheet = ledger.timesheet_of(follower)
    all_outages = timesheet.past_outages()
    if timesheet.outage:
        all_outages.append(timesheet.outage)

    clipped = []
    for outage in all_outages:
        for first, last in spans:
            if outage.begins_at >= last:
                continue
            begin = max(outage.begins_at, first)
            end = min(outage.until or timesheet.until, last)
            if begin < end:
                clipped.append((begin, end, outage))
    return clipped


def kept(ledger: Ledger, name: str) -> list[Why]:
    """Return the probed turns that the ledger has of a follower, oldest first."""
    trail = ledger.trails.get(name) or Trail()
    packed = filter(None, (*trail.first_failures, trail.last_miss, *trail.latest))
    whys = {why.interval: why for why in map(Why.decode, packed) if why.found}
    return [whys[interval] for interval in sorted(whys)]


def between(whys: Sequence[Why], begin: int, end: int) -> list[Why]:
    """Return the first and the last of the turns that opened in this time."""
    turns = [why for why in whys if begin <= why.opened_at < end]
    if len(turns) <= 2:
        return turns
    return [turns[0], turns[-1]]


def probed_turn(ledger: Ledger, context: Context, why: Why) -> ProbedTurn:
    """Return a turn as replies have it."""
    return ProbedTurn(opened_at=why.opened_at, seen=node_findings(why.seen(context.rules, ledger.sites)))
