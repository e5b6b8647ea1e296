"""Tracks this node's own place in the cluster's configuration: its peers, its address, and its removal."""

from __future__ import annotations

import logging

from msgspec.structs import replace

from ..core.configuration import Server
from ..core.state import CoreState
from ..peers.members import peer_addresses
from ..settings import Member
from ..settings.modes import Mode
from .interfaces import Members
from .startup import servers_of

log = logging.getLogger(__name__)


class OwnMembership:
    """This node's own membership. Owned by the thread that runs the Raft loop.

    `configured` is the node's entry in config.yaml. An `identity` is the random id of a data directory."""

    def __init__(self, state: CoreState, peers: Members, configured: Member, mode: Mode) -> None:
        self._mode = mode
        self._state = state
        self._peers = peers
        self._server = replace(servers_of([configured])[0], identity=state.identity)
        self._was_member = self._is_member()

    def connect_members(self) -> None:
        """Pass the current members to the network."""
        self._peers.set_members(peer_addresses(self._state), self._state.committed_configuration.cluster_id)

    def configuration_changed(self) -> None:
        """Connect to the current members, and log a warning if this node has been removed."""
        state = self._state
        self.connect_members()

        if self._was_member and not state.committed_configuration.has(state.node_id):
            log.warning(
                "node %d does not belong to the cluster any more (entry %d): stop it, or add it again "
                "with %s",
                state.node_id,
                state.configurations[0][0],  # the index of the committed configuration
                self._mode.add,
            )
        self._was_member = self._is_member()

    def moved_to(self) -> Server | None:
        """Return this node's configured address if the log records a different address, and otherwise None.

        The result stays None until a member has connected to this node at the new address, because the
        address may be valid only on this host. A node without peers reports its new address at once."""
        node_id = self._state.node_id
        configuration = self._state.configuration
        if configuration.server(node_id) == self._server:
            return None
        if self._peers.reached or not configuration.peers(node_id):
            return self._server
        return None

    def _is_member(self) -> bool:
        """Return whether the committed configuration has this node with its current data directory.

        The node id alone is not enough. A new node replays the configurations from before it joined. One of
        them may list its id, for example for a predecessor, and a later one may not. That must not be logged
        as this node's removal."""
        server = self._state.committed_configuration.server(self._state.node_id)
        return server is not None and server.identity == self._state.identity
