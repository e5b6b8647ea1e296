"""Decides which version of the state machine's behavior (*rules version*) each peer must support.

The rules version is the version of the state machine's behavior that all members apply. In its handshakes,
each node announces the newest version that it supports. The *application*, which is the program whose state
is replicated, defines what each version means. Once all members support a version, the application on the
leader proposes a command that increases ReplicatedMachine.rules. From then on, a node that does not support
that version is rejected (raft/peers/members.py).

ReplicatedMachine.oldest_rules is a *floor*. A peer that does not support it is always rejected, so a new
leader can activate the floor without waiting for absent members. The application must do that in the leader's
first entry. Every write then follows that entry, and reads wait until it is applied (raft/worker/reads.py).
"""

from __future__ import annotations

from ..application.replicated import ReplicatedMachine
from ..core.state import CoreState
from .interfaces import Network


class Versions:
    """The rules versions that this node and its peers support. Owned by the Raft loop's thread."""

    def __init__(self, state: CoreState, machine: ReplicatedMachine, network: Network) -> None:
        self._state = state
        self._machine = machine
        self._network = network

    def required(self) -> int:
        """Return the version that every peer must support, and under which the leader's next entry runs."""
        return max(self._machine.rules, self._machine.oldest_rules)

    def of_all_members(self) -> int:
        """Return the newest version that all members support.

        A member that has no connection to this node is known to support only the required version."""
        newest = self._machine.newest_rules
        if self._machine.rules == newest:  # the usual case: all members support the version in force
            return newest
        peers = self._state.configuration.peers(self._state.node_id)
        return max(self.required(), min([newest, *map(self._network.newest_rules, peers)]))

    def outdated_members(self) -> tuple[int, ...]:
        """Return the members that this node has rejected because their release is too old."""
        peers = self._state.configuration.peers(self._state.node_id)
        return tuple(peer for peer in peers if peer in self._network.peers.outdated)
