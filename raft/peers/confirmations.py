"""What each member has confirmed to have on its disk. A node that comes back with less was set back to an
older image or copy: it has forgotten votes and entries on which the others rely (paper 5.2, 5.4).

Two things never shrink on a sound disk: the term, and the committed part of the log. Every node notes both
for each of its peers, and tells a peer in each handshake what it has noted of it. The peer compares: what it
has when it hears this is newer than any note, however long the handshake was on its way.
"""

from __future__ import annotations

import logging
import threading

from super_node.raft.core.state import CoreState
from super_node.raft.peers.handshake import NOTHING, Mark

log = logging.getLogger(__name__)

KEPT = 128  # data directories, the latest; replaced ones too, for an image may bring one back


class Confirmations:
    """The worker notes; the threads of handshakes ask and compare.

    identity: of this node's data directory. marks: by the identities of data directories, as an earlier run
    has left them; this node's own is there once it was found to have less. syncs: False for a node without
    fsync, which promises nothing.

    own: this node's term and last index. The worker sets it before it tells any peer of them.
    """

    def __init__(
        self, identity: str = "", marks: dict[str, Mark] | None = None, *, syncs: bool = True
    ) -> None:
        self._identity = identity
        self._syncs = syncs
        self._lock = threading.Lock()
        self.marks = marks or {}  # replaced, never changed
        self.own = NOTHING

    def of(self, identity: str) -> Mark:
        """What that data directory has confirmed."""
        return self.marks.get(identity, NOTHING)

    def note(self, identity: str, mark: Mark) -> None:
        """A peer has this term on its disk, and the committed log up to this index."""
        term, index = self.of(identity)
        if identity in ("", self._identity) or (mark[0] <= term and mark[1] <= index):
            return
        with self._lock:
            marks = {name: its for name, its in self.marks.items() if name != identity}
            marks[identity] = max(term, mark[0]), max(index, mark[1])
            self.marks = dict(list(marks.items())[-KEPT:])

    def note_replication(self, state: CoreState) -> None:
        """Note what a leader knows of its followers, and a follower of its leader, which has synced an entry
        before it reads the answers that commit it. Of each other, followers learn by pings."""
        recorded = state.configuration.identity_of
        for peer, progress in state.progress.items():
            if progress.match_index:
                self.note(recorded(peer), (state.term, min(progress.match_index, state.commit_index)))
        if state.leader_id is not None:
            self.note(recorded(state.leader_id), (state.term, state.commit_index))

    def compare(self, peer_id: int, confirmed: Mark) -> None:
        """A peer says that this node has confirmed so much."""
        term, index = self.own
        if self._syncs and not self.set_back and (term < confirmed[0] or index < confirmed[1]):
            text = "node %d saw this node confirm term %d and entry %d; the disk has term %d and entry %d"
            log.warning(text, peer_id, *confirmed, term, index)
            with self._lock:
                self.marks = self.marks | {self._identity: confirmed}

    @property
    def set_back(self) -> bool:
        """Whether this node was found to have less than it confirmed: it talks to no peer any more."""
        return self._identity in self.marks
