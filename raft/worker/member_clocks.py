"""The wall clocks of the members, as their replies to pings report them."""

from __future__ import annotations

from ..core.messages import EntryKind
from ..core.state import CoreState
from .pings import PingBoard

# Two clocks agree if they are this close. Log time, the leader's clock as stamped into log entries, also uses
# this limit: a step of more than AGREEMENT_MS requires that a majority of the clocks agree with the new time
# (raft/worker/clock.py).
AGREEMENT_MS = 60_000


class MemberClocks:
    """Reads the members' wall clocks. Owned by the thread that runs the Raft loop.

    In the methods, `now` is this node's monotonic clock, and `own_ms` is its wall clock."""

    def __init__(self, state: CoreState, pings: PingBoard) -> None:
        self._state = state
        self._pings = pings

    def read(self, now: float, own_ms: float) -> dict[int, float]:
        """Return the clocks of this node and of the members that reply to its pings, by node id."""
        node_id = self._state.node_id
        # An offset is a peer's wall clock minus this node's monotonic clock.
        offsets = self._pings.clocks(self._state.configuration.peers(node_id))
        return {node_id: own_ms} | {peer: now + offset for peer, offset in offsets.items()}

    def majority_agrees(self, time_ms: float, now: float, own_ms: float) -> bool:
        """Return whether the clocks of a majority of the voters agree with `time_ms`."""
        agreeing = [node for node, ms in self.read(now, own_ms).items() if abs(ms - time_ms) <= AGREEMENT_MS]
        return self._state.configuration.has_quorum(agreeing)

    def log_has_time(self) -> bool:
        """Return whether any entry, applied or not, has a log time. Only entries with commands have one.

        Also return True if the log has been compacted, because the removed entries cannot be checked."""
        log = self._state.log
        entries = (
            log.entries(index, index + 1, 0)[0] for index in range(log.first_index, log.last_index + 1)
        )
        return log.first_index > 1 or any(entry.kind == EntryKind.COMMANDS for entry in entries)
