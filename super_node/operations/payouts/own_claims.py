"""The part of `super-node payouts` that lists the followers' own claims and marks them as paid."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from super_node.cli.options import command_line
from super_node.cli.output import print_table
from super_node.database.documents import to_date
from super_node.remote.cluster import ClusterClient, ClusterError, OldRulesError
from super_node.runtime.formatting import counted, utc_minute


class WaitingClaim(NamedTuple):
    """An own claim that is not marked as paid. owner: the follower's owner at the time of the claim."""

    follower: str
    owner: str | None
    id: str
    points: int
    at: int

    def as_json(self) -> dict[str, Any]:
        """Return the claim as --json prints it."""
        return self._asdict() | {"at": to_date(self.at)}


def read_waiting(cluster: ClusterClient, advance: Callable[[int], None]) -> list[WaitingClaim]:
    """Return all waiting claims, oldest first. Raises ClusterError."""
    found: list[WaitingClaim] = []
    while True:
        after = (found[-1].follower, found[-1].id) if found else ()
        try:
            reply = cluster.ask("REWARD", "UNPAID", *after)
        except OldRulesError:
            if found:
                raise
            return []  # the ledger lists own claims only once all nodes are upgraded
        if not (page := _decode(reply, list[WaitingClaim], "UNPAID")):
            return found
        found += page
        advance(len(page))


def mark_paid(cluster: ClusterClient, follower: str, claim_id: str) -> str:
    """Mark a claim as paid, and return a confirmation for people. Raises ClusterError."""
    paid_at = _decode(cluster.ask("REWARD", "SETTLE", follower, claim_id), int, "SETTLE")
    return f"claim '{claim_id}' of {follower}: marked as paid since {utc_minute(paid_at)}"


def print_waiting(claims: Sequence[WaitingClaim], config: Path) -> None:
    """Print the claims, if there are any, and the command that marks a claim as paid."""
    if not claims:
        return
    points = sum(each.points for each in claims)
    print(f"\nwaiting for payment: {counted(len(claims), 'own claim')} of {counted(points, 'point')}")
    rows = [
        (each.follower, each.owner or "", each.id, f"{each.points:,}", utc_minute(each.at)) for each in claims
    ]
    print_table(("follower", "owner", "claim id", "points", "claimed"), rows, right={"points"})
    print(f"once the money is sent: `{command_line(config, 'payouts', '--paid', 'FOLLOWER', 'CLAIM-ID')}`")


def _decode(reply: Any, kind: Any, command: str) -> Any:
    try:
        return msgspec.convert(reply, kind)
    except msgspec.ValidationError as problem:
        raise ClusterError(f"unexpected reply to REWARD {command}: {str(reply)[:100]!r}") from problem
