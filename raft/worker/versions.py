"""How the members agree on the version of the rules by which they apply the log.

Each node names the newest version that it supports in its handshakes. Once all members support a version, the
leader's application logs a command that raises ReplicatedMachine.rules. From then on, a node that does not
support that version is refused (raft/peers/members.py). What a version means is up to the application.
"""

from __future__ import annotations

from super_node.raft.application import ReplicatedMachine
from super_node.raft.core.state import CoreState
from super_node.raft.worker.interfaces import Network


class Versions:
    """Owned by the worker."""

    def __init__(self, state: CoreState, machine: ReplicatedMachine, network: Network) -> None:
        self._state = state
        self._machine = machine
        self._network = network

    def of_all_members(self) -> int:
        """Return the newest version that all members support, or 0 if a member is not connected."""
        newest = self._machine.newest_rules
        if self._machine.rules == newest:  # nearly always
            return newest
        return min([newest, *self._of_peers()])

    def of_connected_members(self) -> int:
        """Return the newest version that this node and all connected members support."""
        connected = [version for version in self._of_peers() if version]
        return min([self._machine.newest_rules, *connected])

    def _of_peers(self) -> list[int]:
        peers = self._state.configuration.peers(self._state.node_id)
        return [self._network.newest_rules(peer) for peer in peers]
