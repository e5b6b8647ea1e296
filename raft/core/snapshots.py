"""InstallSnapshot: for a follower whose next entry is compacted away (paper section 7, figure 13).

The core decides who needs a snapshot and what one means for term, log, commit index and configuration. The
bytes are streamed by the node (raft/worker/snapshot_sender.py), which tells the core once a snapshot is
durable and loaded.
"""

from __future__ import annotations

from super_node.raft.core.configuration import Configuration
from super_node.raft.core.invariants import ProtocolViolation, require
from super_node.raft.core.messages import AppendEntriesResponse, InstallSnapshot, InstallSnapshotResponse
from super_node.raft.core.replication import hear_leader
from super_node.raft.core.state import CoreState, Role

_LARGEST_INDEX = 2**62  # what is appended behind it still has an index of 64 bits


def needs_snapshot(state: CoreState, peer: int) -> bool:
    """Whether this node leads, and its log no longer has the peer's next entry."""
    progress = state.progress.get(peer)
    return state.role is Role.LEADER and progress is not None and progress.next_index < state.log.first_index


def handle_install_snapshot(state: CoreState, sender: int, request: InstallSnapshot) -> None:
    """InstallSnapshot RPC, receiver (paper figure 13, step 1). A snapshot of what is committed here already
    is answered with how far that goes: a late or repeated one changes nothing."""
    if request.term < state.term:
        refusal = InstallSnapshotResponse(state.term, request.last_index, 0)
        state.effects.messages.append((sender, refusal))
        return
    sane = 0 < request.last_term <= request.term and 0 < request.last_index <= _LARGEST_INDEX
    if not sane:
        raise ProtocolViolation(f"a snapshot of entry {request.last_index}, term {request.last_term}")
    hear_leader(state, sender, request.term)
    if request.last_index <= state.commit_index:
        _tell_match(state, sender)


def takes_chunk(state: CoreState, request: InstallSnapshot) -> bool:
    """Whether a chunk that the core has just seen is to be written down: it comes from this term's leader,
    and is of a snapshot beyond the commit index."""
    return request.term == state.term and request.last_index > state.commit_index


def handle_install_snapshot_response(
    state: CoreState, sender: int, response: InstallSnapshotResponse
) -> None:
    """A sign of life, or of a newer term. How far the snapshot has come is the node's affair."""
    if response.term > state.term:
        state.become_follower(response.term, None, f"term {response.term} seen at {sender}")
        return
    progress = state.progress.get(sender)
    if state.role is Role.LEADER and response.term == state.term and progress is not None:
        progress.last_contact_ms = state.now


def snapshot_installed(state: CoreState, index: int, term: int, configuration: Configuration) -> bool:
    """A received snapshot is durable and loaded (paper figure 13, steps 5 to 8). Returns whether it counts:
    not if the log has been committed past it meanwhile."""
    counts = index > state.commit_index
    if counts:
        require(term <= state.term, f"a snapshot of term {term} in term {state.term}")
        state.install(index, term, configuration)
        state.effects.news.append(f"installed the snapshot of entry {index}, term {term}")
    if state.role is Role.FOLLOWER and state.leader_id is not None:
        _tell_match(state, state.leader_id)
    return counts


def _tell_match(state: CoreState, leader: int) -> None:
    """What is committed here is in every later leader's log, too (paper 5.4.3), and on this disk."""
    state.effects.messages.append((leader, AppendEntriesResponse(state.term, True, state.commit_index)))
