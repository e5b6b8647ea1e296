"""The cluster's configuration: its voters, its learners and the definition of a quorum (thesis chapter 4).

A configuration is an immutable value. The first configuration lists the founding members. Every later
configuration is a log entry of the kind CONFIGURATION, and takes effect as soon as it is appended
(thesis 4.1).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec
from msgspec import structs


class ConfigurationFormatError(ValueError):
    """The bytes are not a valid configuration."""


class Server(msgspec.Struct, frozen=True, array_like=True):
    """A member's addresses, and the identity of its data directory."""

    id: int
    host: str
    raft_port: int
    client_port: int
    http_port: int
    # The random id of the member's data directory, or "" until a leader has recorded it. A server that
    # presents a different identity has a new data directory, so it has lost its vote and its log.
    identity: str = ""


class Configuration(msgspec.Struct, frozen=True, array_like=True):
    """The members of a cluster."""

    voters: tuple[int, ...]  # Voters decide elections and commitment.
    learners: tuple[int, ...] = ()  # Learners only receive the log (thesis 4.2.1).
    servers: tuple[Server, ...] = ()  # the addresses of the voters and learners, sorted by id
    cluster_id: str = ""  # the random id that the first leader gives the cluster, or "" until then
    promote: tuple[int, ...] = ()  # the learners that the leader promotes to voters once they have caught up

    def quorum(self) -> int:
        """Return the size of a majority of the voters (paper 5.2): 2 of 2, 2 of 3, 3 of 4."""
        return len(self.voters) // 2 + 1

    def peers(self, node_id: int) -> tuple[int, ...]:
        """Return all members except `node_id`, voters first."""
        return tuple([peer for peer in self.voters + self.learners if peer != node_id])

    def has_quorum(self, nodes: Iterable[int]) -> bool:
        """Return whether `nodes` include a majority of the voters. Non-voters and duplicates are ignored."""
        return len(set(nodes) & set(self.voters)) >= self.quorum()

    def quorum_value[Number: (int, float)](self, values: list[Number]) -> Number:
        """Return the largest value that a majority has reached (the commit rule, paper 5.3 and 5.4).

        `values` has one value per voter, in any order. This method sorts the list in place."""
        values.sort()
        # A majority has reached the smallest of the quorum() largest values.
        return values[-(len(self.voters) // 2 + 1)]

    def has(self, node_id: int) -> bool:
        """Return whether the node is a member, either a voter or a learner."""
        return node_id in self.voters or node_id in self.learners

    def server(self, node_id: int) -> Server | None:
        """Return the member's addresses, or None if the node is not a member or has no known addresses."""
        for server in self.servers:
            if server.id == node_id:
                return server
        return None

    def identity_of(self, node_id: int) -> str:
        """Return the identity of the member's data directory, or "" if it is not recorded."""
        server = self.server(node_id)
        return "" if server is None else server.identity

    def is_founded(self) -> bool:
        """Return whether any voter's identity is recorded, which the cluster's first leader does."""
        return any(self.identity_of(voter) for voter in self.voters)

    # --- changes, one server at a time (thesis 4.1) ---------------------------------------------------

    def with_learner(self, server: Server, *, promote: bool = False) -> Configuration:
        """Return a copy with `server` as a learner, which catches up before it votes (thesis 4.2.1).

        If `promote` is true, the leader promotes the learner to a voter once it has caught up."""
        learners_to_promote = self.promote
        if promote:
            learners_to_promote = (*learners_to_promote, server.id)

        return structs.replace(
            self,
            learners=tuple(sorted((*self.learners, server.id))),
            servers=_sorted_by_id((*self.servers, server)),
            promote=learners_to_promote,
        )

    def with_voter(self, node_id: int) -> Configuration:
        """Return a copy in which the learner `node_id` is a voter."""
        return structs.replace(
            self,
            voters=tuple(sorted((*self.voters, node_id))),
            learners=_without_id(self.learners, node_id),
            promote=_without_id(self.promote, node_id),
        )

    def without(self, node_id: int) -> Configuration:
        """Return a copy without the member `node_id`."""
        return structs.replace(
            self,
            voters=_without_id(self.voters, node_id),
            learners=_without_id(self.learners, node_id),
            servers=tuple(server for server in self.servers if server.id != node_id),
            promote=_without_id(self.promote, node_id),
        )

    def with_identities(self, identities: Mapping[int, str], cluster_id: str) -> Configuration:
        """Return a copy that records the `identities` (by node id) and the `cluster_id`.

        An identity or a cluster id that is already recorded does not change."""
        return structs.replace(
            self,
            servers=tuple(
                structs.replace(server, identity=server.identity or identities.get(server.id, ""))
                for server in self.servers
            ),
            cluster_id=self.cluster_id or cluster_id,
        )

    def with_addresses(self, moved: Iterable[Server]) -> Configuration:
        """Return a copy with the new addresses of the `moved` servers.

        A moved server is ignored unless its id and its identity match those of a member."""
        moved_servers = {(server.id, server.identity): server for server in moved}
        servers = tuple(moved_servers.get((server.id, server.identity), server) for server in self.servers)
        return structs.replace(self, servers=servers)


def _without_id(ids: tuple[int, ...], node_id: int) -> tuple[int, ...]:
    return tuple(other_id for other_id in ids if other_id != node_id)


def _sorted_by_id(servers: tuple[Server, ...]) -> tuple[Server, ...]:
    return tuple(sorted(servers, key=lambda server: server.id))


_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(Configuration)


def encode_configuration(configuration: Configuration) -> bytes:
    """Return the configuration as it is stored in a CONFIGURATION entry and in a snapshot's header."""
    return _encode(configuration)


def decode_configuration(data: bytes) -> Configuration:
    """Decode the result of encode_configuration().

    Raise ConfigurationFormatError if the data is not a configuration that a correct leader could propose."""
    try:
        configuration = _decoder.decode(data)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise ConfigurationFormatError(f"not a configuration: {error}") from error

    members = (*configuration.voters, *configuration.learners)
    server_ids = {server.id for server in configuration.servers}
    if (
        not configuration.voters
        or len(set(members)) != len(members)
        or min(members) < 1
        or len(server_ids) != len(configuration.servers)
        or not server_ids <= set(members)
        or not set(configuration.promote) <= set(configuration.learners)
    ):
        raise ConfigurationFormatError(
            f"not a configuration: voters {configuration.voters}, learners {configuration.learners}, "
            f"of them to promote {configuration.promote}, servers {sorted(server_ids)}"
        )

    return configuration
