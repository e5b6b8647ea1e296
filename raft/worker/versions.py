"""Finds the newest *rules version* that the members support.

The rules version is the version of the state machine's behavior that all members apply. In its handshakes,
each node announces the newest version that it supports. The *application*, which is the program whose state
is replicated, defines what each version means. Once all members support a version, the application on the
leader proposes a command that increases ReplicatedMachine.rules. From then on, a node that does not support
that version is rejected (raft/peers/members.py).
"""

from __future__ import annotations

from super_node.raft.application import ReplicatedMachine
from super_node.raft.core.state import CoreState
from super_node.raft.worker.interfaces import Network


class Versions:
    """The rules versions that this node and its peers support. Owned by the Raft loop's thread."""

    def __init__(self, state: CoreState, machine: ReplicatedMachine, network: Network) -> None:
        self._state = state
        self._machine = machine
        self._network = network

    def of_all_members(self) -> int:
        """Return the newest version that all members support.

        That is the lowest of the members' newest versions. A member that has not connected to this node
        counts as 0, unless this node's newest version is in force already."""
        newest = self._machine.newest_rules
        if self._machine.rules == newest:  # the usual case: all members support the version in force
            return newest
        return min([newest, *self._of_peers()])

    def of_connected_members(self) -> int:
        """Return the newest version that this node and all connected members support."""
        connected = [version for version in self._of_peers() if version]
        return min([self._machine.newest_rules, *connected])

    def _of_peers(self) -> list[int]:
        """Return each peer's newest version, or 0 for a peer that has no incoming connection to this node."""
        peers = self._state.configuration.peers(self._state.node_id)
        return [self._network.newest_rules(peer) for peer in peers]
