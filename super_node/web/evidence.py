"""What each node saw during an outage, for the pages that make and decide a dispute."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import msgspec

from super_node.commands import RefusedError
from super_node.ledger.measurement.evidence_replies import ProbedTurn
from super_node.web.visit import visit

STORED_PROBES = 5  # from each end of an outage


def evidence(follower: str, begins_at: int, until: int, kept: Sequence[ProbedTurn]) -> list[ProbedTurn]:
    """Return the ledger's probes of an outage, and more from MongoDB if it is available. Oldest first."""
    stored: list[ProbedTurn] = []
    with suppress(RefusedError):
        found = visit.site.history.read(lambda it: it.probes(follower, begins_at, until, STORED_PROBES))
        stored = msgspec.convert(found, list[ProbedTurn])
    by_time = {each.opened_at: each for each in (*stored, *kept)}
    return [by_time[at] for at in sorted(by_time)]
