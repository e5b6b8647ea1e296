"""Detection of a node whose disk was restored to an older state, for example from an image or a copy.

Such a node has forgotten votes and entries that the other nodes rely on (paper 5.2, 5.4).

On a healthy disk, two values never decrease: the term, and the index of the last committed entry. Every node
records both values, called a *mark*, for each of its peers. Each handshake carries the mark that the sender
has recorded for the receiver, and the receiver compares that mark with its own disk. The receiver had reached
the mark before it was recorded, so even a long-delayed handshake cannot cause a false alarm.
"""

from __future__ import annotations

import logging
import threading

from ..core.state import CoreState
from .handshake import NO_MARK, Mark

log = logging.getLogger(__name__)

# The maximum number of marks. The most recently updated marks are kept. That includes the marks of
# replaced data directories, because restoring an image can bring such a directory back.
MAX_MARKS = 128


class Confirmations:
    """The marks of this node's peers. The worker, the thread that runs the Raft loop, records them.

    The handshake threads send and compare the marks.

    `identity` is the random id of this node's data directory. `marks` are the marks that an earlier run has
    saved. `syncs` is false for a node that runs without fsync. Such a node promises no durability, so
    compare() does not check its disk.
    """

    def __init__(
        self, identity: str = "", marks: dict[str, Mark] | None = None, *, syncs: bool = True
    ) -> None:
        self._identity = identity
        self._syncs = syncs
        self._lock = threading.Lock()

        # The marks by the identity of a data directory. This node's own identity is a key only if its disk
        # was found to be outdated. The dictionary is always replaced, and never changed in place.
        self.marks = marks or {}
        # This node's term and last log index. The worker updates them before any peer can learn of the new
        # values, so a peer's mark is never ahead of them on a healthy node.
        self.own = NO_MARK
        # The last entry that this run knows to be committed and on this node's disk. 0 without fsync.
        self.committed_index = 0

    def mark_of(self, identity: str) -> Mark:
        """Return the mark of the data directory with this identity, or NO_MARK."""
        return self.marks.get(identity, NO_MARK)

    def note(self, identity: str, mark: Mark) -> None:
        """Record that a peer's disk has the mark's term, and the committed log up to the mark's index."""
        term, index = mark
        old_term, old_index = self.mark_of(identity)
        if identity in ("", self._identity) or (term <= old_term and index <= old_index):
            return

        with self._lock:
            # Move the identity to the end, so that the least recently updated marks are dropped first.
            marks = {other: other_mark for other, other_mark in self.marks.items() if other != identity}
            marks[identity] = max(old_term, term), max(old_index, index)
            self.marks = dict(list(marks.items())[-MAX_MARKS:])

    def note_replication(self, state: CoreState) -> None:
        """Update `committed_index`. On a leader, record the followers' marks, and on a follower the leader's.

        The leader fsyncs an entry before it reads the replies that commit the entry. Every committed entry is
        therefore on the leader's disk, and a follower may use its commit index for the leader's mark.
        Followers learn each other's marks from the replies to pings."""
        if self._syncs:
            self.committed_index = min(state.commit_index, state.durable_index)

        identity_of = state.configuration.identity_of
        for peer, progress in state.progress.items():
            if progress.match_index:
                self.note(identity_of(peer), (state.term, min(progress.match_index, state.commit_index)))

        if state.leader_id is not None:
            self.note(identity_of(state.leader_id), (state.term, state.commit_index))

    def compare(self, peer_id: int, confirmed: Mark) -> None:
        """Check a peer's mark for this node. If this node's disk is behind that mark, set `is_outdated`."""
        term, index = self.own
        confirmed_term, confirmed_index = confirmed
        if self._syncs and not self.is_outdated and (term < confirmed_term or index < confirmed_index):
            text = "node %d saw this node confirm term %d and entry %d; the disk has term %d and entry %d"
            log.warning(text, peer_id, *confirmed, term, index)
            with self._lock:
                self.marks = self.marks | {self._identity: confirmed}

    @property
    def is_outdated(self) -> bool:
        """Whether this node's disk is behind a mark that it once confirmed. If so, it refuses all peers."""
        return self._identity in self.marks
