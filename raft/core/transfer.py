"""Leadership transfer (thesis 3.10).

The leader brings a follower's log up to date, and then asks that follower to start an election at once.
"""

from __future__ import annotations

from .election import start_election
from .messages import TimeoutNow
from .replication import send_append_entries
from .state import CoreState, Role


def begin_transfer(state: CoreState, target: int | None) -> str | None:
    """Begin to transfer leadership to `target`. If `target` is None, choose the voter with the longest log.

    Return the reason for a refusal, or None if the transfer has begun.

    The leader accepts no proposals during a transfer, because a stream of writes could keep the target
    behind forever (hashicorp/raft 581). The leader abandons the transfer after an election timeout.
    """
    if state.role is not Role.LEADER:
        return "this node is not the leader"
    if state.transfer_target is not None:
        return f"a transfer to node {state.transfer_target} is under way"

    other_voters = [voter for voter in state.configuration.voters if voter != state.node_id]
    if target is None:
        eligible = [voter for voter in other_voters if _can_take_over(state, voter)]
        target = max(eligible, key=lambda voter: state.progress[voter].match_index, default=None)
        if target is None:
            return "no other voter answers, and has space on its disk"
    if target == state.node_id:
        return "this node leads already"
    if target not in other_voters:
        return f"node {target} is not a voter"

    state.transfer_target = target
    state.transfer_sent = False
    state.transfer_deadline_ms = state.now + state.options.election_timeout_max_ms
    state.effects.log_lines.append(f"handing leadership of term {state.term} over to node {target}")
    advance_transfer(state)
    return None


def _can_take_over(state: CoreState, voter: int) -> bool:
    """Return whether the voter has disk space, and has replied recently.

    A reply from before the voter's last disconnect does not count."""
    progress = state.progress[voter]
    cutoff_ms = state.now - state.options.election_timeout_min_ms
    return (
        progress.last_contact_ms >= cutoff_ms
        and progress.last_contact_ms > progress.disconnected_ms
        and not progress.full
    )


def advance_transfer(state: CoreState) -> None:
    """Send TimeoutNow once the target has the whole log. Abandon the transfer at its deadline.

    The leader calls this function after each batch of events."""
    target = state.transfer_target
    if target is None:
        return

    if state.now >= state.transfer_deadline_ms:
        state.transfer_target = None
        state.effects.log_lines.append(
            f"node {target} did not take over in time: still leader of term {state.term}"
        )
        return

    progress = state.progress[target]
    if progress.match_index < state.log.last_index:
        send_append_entries(state, target)
    elif not state.transfer_sent:
        # The target may now start an election at any time, even after the leader abandons the transfer.
        # In that election, servers vote even if the leader's read lease relies on their not voting. So no
        # lease is safe for the rest of this term (openraft 1749).
        state.transfer_sent = True
        state.lease_void = True
        state.lease_from_ms = float("-inf")
        state.effects.messages.append((target, TimeoutNow(state.term)))


def handle_timeout_now(state: CoreState, sender: int, message: TimeoutNow) -> None:
    """Start an election at once, because the current leader is transferring leadership here (thesis 3.10)."""
    if message.term != state.term or sender != state.leader_id or state.role is not Role.FOLLOWER:
        return
    if state.node_id not in state.configuration.voters:
        return

    state.effects.log_lines.append(f"leader {sender} hands over: campaigning at once")
    state.become_pre_candidate()
    start_election(state, transfer=True)
