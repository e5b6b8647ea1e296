"""InstallSnapshot, for a follower whose next entry has been compacted (paper section 7, figure 13).

The core decides which follower needs a snapshot, and how a snapshot changes the term, the log, the commit
index and the configuration. The node sends and receives the bytes (raft/worker/snapshot_sender.py and
raft/worker/snapshot_receiver.py), and notifies the core once a snapshot is durable and loaded.
"""

from __future__ import annotations

from .configuration import Configuration
from .invariants import ProtocolViolation, require
from .messages import AppendEntriesResponse, InstallSnapshot, InstallSnapshotResponse
from .replication import record_leader_contact
from .state import CoreState, Role

_MAX_INDEX = 2**62  # This limit on a snapshot's index leaves room for later entries in 64 bits.


def needs_snapshot(state: CoreState, peer: int) -> bool:
    """Return whether this node is the leader and has compacted the next entry that the peer needs."""
    progress = state.progress.get(peer)
    return state.role is Role.LEADER and progress is not None and progress.next_index < state.log.first_index


def handle_install_snapshot(state: CoreState, sender: int, request: InstallSnapshot) -> None:
    """Handle an InstallSnapshot RPC (paper figure 13, step 1).

    If the snapshot covers only entries that are already committed here, reply with the commit index. A late
    or duplicate snapshot therefore changes nothing."""
    if request.term < state.term:
        rejection = InstallSnapshotResponse(state.term, request.last_index, 0)
        state.effects.messages.append((sender, rejection))
        return

    is_valid = 0 < request.last_term <= request.term and 0 < request.last_index <= _MAX_INDEX
    if not is_valid:
        raise ProtocolViolation(f"a snapshot of entry {request.last_index}, term {request.last_term}")

    record_leader_contact(state, sender, request.term)
    if request.last_index <= state.commit_index:
        _acknowledge_committed(state, sender)


def accepts_chunk(state: CoreState, request: InstallSnapshot) -> bool:
    """Return whether the node should store a chunk that it has just passed to the core.

    The chunk must come from the current term's leader, and its snapshot must reach beyond the commit index.
    """
    return request.term == state.term and request.last_index > state.commit_index


def handle_install_snapshot_response(
    state: CoreState, sender: int, response: InstallSnapshotResponse
) -> None:
    """Record the contact with a follower, or step down if its term is newer.

    The node, not the core, tracks the progress of the snapshot transfer."""
    if response.term > state.term:
        state.become_follower(response.term, None, f"term {response.term} seen at {sender}")
        return

    progress = state.progress.get(sender)
    if state.role is Role.LEADER and response.term == state.term and progress is not None:
        progress.last_contact_ms = state.now


def snapshot_installed(state: CoreState, index: int, term: int, configuration: Configuration) -> bool:
    """Install a received snapshot that is durable and loaded (paper figure 13, steps 5 to 8).

    Return False, and ignore the snapshot, if the commit index has reached `index` in the meantime."""
    accepted = index > state.commit_index
    if accepted:
        require(term <= state.term, f"a snapshot of term {term} in term {state.term}")
        state.install(index, term, configuration)
        state.effects.log_lines.append(f"installed the snapshot of entry {index}, term {term}")

    if state.role is Role.FOLLOWER and state.leader_id is not None:
        _acknowledge_committed(state, state.leader_id)
    return accepted


def _acknowledge_committed(state: CoreState, leader: int) -> None:
    """Send the leader a successful AppendEntriesResponse for the commit index.

    This is safe because the committed entries are on this node's disk, and in the log of every later leader
    (paper 5.4.3)."""
    state.effects.messages.append((leader, AppendEntriesResponse(state.term, True, state.commit_index)))
