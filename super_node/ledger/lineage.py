"""How a cluster recognizes its successor, which is a cluster that was restored from the same books.

The first leader logs a secret, so every backup has it. A restore keeps the secret, and records its own time.
If two clusters know the secret, the cluster that was restored later is authoritative. The earlier cluster is
superseded: it keeps measuring, but it must not pay or mail anybody. server/successor_watch.py looks for a
successor.

A cluster is also superseded by its own later history. If its machines return to a VM snapshot, MongoDB or a
backup has changes that the log lacks, and these may be payouts. Such a cluster is *behind*, and a restore
recovers them.
"""

from __future__ import annotations

import msgspec

from super_node.commands import RefusedError

AT_WEB_URL = "web.url"
IN_MONGODB = "MongoDB"
IN_BACKUPS = "backups"
LATER_HISTORY = "later history in MongoDB"
LATER_BACKUP = "later history in a backup"  # from Rules.LATER_BACKUPS on

# These three texts are replicated state.
_RESTORED_ELSEWHERE = (
    "this cluster is superseded: it has been restored elsewhere, so it pays and notifies nobody. Use the "
    "restored cluster; `status` has the details"
)
_BEHIND = (
    "this cluster has returned to an older state: MongoDB has later changes, which may include payouts. It "
    "pays and notifies nobody until it is restored; `status` has the steps"
)
_BEHIND_BACKUP = (
    "this cluster has returned to an older state: a backup has later changes, which may include payouts. It "
    "pays and notifies nobody until that backup is restored; `status` has the steps"
)
# For programs, which know only that the cluster is superseded.
REFUSAL = (
    "this cluster is superseded: newer books exist in a restored cluster, in MongoDB or in a backup, so it "
    "pays and notifies nobody. `status` has the details"
)
# A superseded cluster refuses these commands. Without NOTICE LIST, a notifier of any release only alerts.
# The commands that also return an existing payout or claim refuse only where they would change something.
REFUSED_COMMANDS = frozenset((
    b"MONEY ADJUST", b"MONEY MOVE", b"MONEY APPROVE", b"MONEY TOKEN", b"MONEY PREPARE", b"MONEY EXPORT",
    b"MONEY CONFIRM", b"MONEY RETURN", b"MONEY REOPEN", b"MONEY BANK", b"MONEY RECONCILE", b"MONEY REPEAT",
    b"REWARD PAID", b"REWARD SETTLE", b"NODE INVITE", b"NOTICE LIST",
    b"MONEY SENT", b"REWARD SENT",
))  # fmt: skip


class Successor(msgspec.Struct, frozen=True):
    """restored_at: as in Lineage; 0 if it is not known. place: where it was found, such as AT_WEB_URL."""

    cluster_id: str
    restored_at: int
    place: str


class StoredHistory(msgspec.Struct, frozen=True):
    """How far MongoDB has this cluster's own history, according to its checkpoint."""

    applied_index: int  # MongoDB has everything up to this entry
    projected_index: int  # the writer's Outbox.projected_index
    written_at: int
    differs: bool = False  # whether a stored record contradicts a committed record of this cluster

    def is_ahead_of(self, applied_index: int, projected_index: int) -> bool:
        """Whether a ledger with these indexes lacks a part of this history.

        A log that was set back soon grows past the checkpoint again. But its projected index advances only
        when the cluster writes to MongoDB, so that index stays behind."""
        return self.differs or self.applied_index > applied_index or self.projected_index > projected_index

    def as_successor(self) -> Successor:
        """Return the history as a successor. Its id lets the operator overrule this history, and no other."""
        return Successor(f"history-{self.applied_index}", self.written_at, LATER_HISTORY)


class Lineage(msgspec.Struct, frozen=True):
    """restored_at: when this cluster took the books over, in epoch milliseconds; 0 if it founded them.
    successor: set while this cluster is superseded, which it has been since `superseded_at`.
    overruled: the ids of the clusters that the operator has declared not to be successors."""

    secret: str = ""
    restored_at: int = 0
    successor: Successor | None = None
    superseded_at: int = 0
    overruled: tuple[str, ...] = ()

    @property
    def is_behind(self) -> bool:
        """Whether the successor is this cluster's own later history."""
        return self.successor is not None and self.successor.place in (LATER_HISTORY, LATER_BACKUP)

    def succeeds(self, other: Lineage) -> bool:
        """Return whether this cluster has taken over the other cluster's books."""
        return bool(self.secret) and self.secret == other.secret and self.restored_at > other.restored_at

    def taken_over(self, at_ms: int) -> Lineage:
        """Return the lineage of a cluster that is authoritative from now on, even if a clock is behind."""
        latest = self.restored_at
        if self.successor is not None:
            latest = max(latest, self.successor.restored_at)
        return Lineage(self.secret, max(at_ms, latest + 1), overruled=self.overruled)

    def require_not_superseded(self) -> None:
        """Raise RefusedError if this cluster has a successor."""
        if self.successor is not None:
            raise RefusedError(refusal_for(self.successor))


def refusal_for(successor: Successor) -> str:
    """Return the error with which a cluster that has this successor refuses to pay."""
    texts = {LATER_HISTORY: _BEHIND, LATER_BACKUP: _BEHIND_BACKUP}
    return f"ERR {texts.get(successor.place, _RESTORED_ELSEWHERE)}"
