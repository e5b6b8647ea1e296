"""How a cluster recognizes its successor, which is a cluster that was restored from the same books.

The first leader logs a secret, so every backup has it. A restore keeps the secret, and records its own time.
If two clusters know the secret, the cluster that was restored later is authoritative. The earlier cluster is
superseded: it keeps measuring, but it must not pay or mail anybody. server/successor_watch.py looks for a
successor.
"""

from __future__ import annotations

import msgspec

from super_node.commands import RefusedError

AT_WEB_URL = "web.url"
IN_MONGODB = "MongoDB"

REFUSAL = (
    "this cluster is superseded: it has been restored elsewhere, so it pays and notifies nobody. Use the "
    "restored cluster; `status` has the details"
)
# A superseded cluster refuses these commands. Without NOTICE LIST, a notifier of any release only alerts.
# The commands that also return an existing payout or claim refuse only where they would change something.
REFUSED_COMMANDS = frozenset((
    b"MONEY ADJUST", b"MONEY MOVE", b"MONEY APPROVE", b"MONEY TOKEN", b"MONEY PREPARE", b"MONEY EXPORT",
    b"MONEY CONFIRM", b"MONEY RETURN", b"MONEY REOPEN", b"MONEY BANK", b"MONEY RECONCILE", b"MONEY REPEAT",
    b"REWARD PAID", b"REWARD SETTLE", b"NODE INVITE", b"NOTICE LIST",
))  # fmt: skip


class Successor(msgspec.Struct, frozen=True):
    """restored_at: as in Lineage; 0 if it is not known. place: AT_WEB_URL or IN_MONGODB."""

    cluster_id: str
    restored_at: int
    place: str


class Lineage(msgspec.Struct, frozen=True):
    """restored_at: when this cluster took the books over, in epoch milliseconds; 0 if it founded them.
    successor: set while this cluster is superseded, which it has been since `superseded_at`.
    overruled: the ids of the clusters that the operator has declared not to be successors."""

    secret: str = ""
    restored_at: int = 0
    successor: Successor | None = None
    superseded_at: int = 0
    overruled: tuple[str, ...] = ()

    def taken_over(self, at_ms: int) -> Lineage:
        """Return the lineage of a cluster that is authoritative from now on, even if a clock is behind."""
        latest = self.restored_at
        if self.successor is not None:
            latest = max(latest, self.successor.restored_at)
        return Lineage(self.secret, max(at_ms, latest + 1), overruled=self.overruled)

    def require_not_superseded(self) -> None:
        """Raise RefusedError if this cluster has a successor."""
        if self.successor is not None:
            raise RefusedError(f"ERR {REFUSAL}")
