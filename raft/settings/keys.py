"""Every key of the Raft's settings, with its type, bounds and default."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, ClassVar

import msgspec
from msgspec import Meta

from ..text.quantities import MAX_NODE_ID, MAX_PORT

DAY_MS = 86_400_000

Port = Annotated[int, Meta(ge=1, le=MAX_PORT)]
Milliseconds = Annotated[int, Meta(ge=1, le=DAY_MS)]
Positive = Annotated[int, Meta(ge=1, le=10**9)]
NotNegative = Annotated[int, Meta(ge=0, le=10**9)]
Host = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._:-]{1,253}\Z", description="a host name or an IP address")]


class ConfigError(Exception):
    """The configuration is invalid.

    The message has one line for each mistake, which names the file or environment variable, the key and the
    problem. The attributes `key` (such as "raft.ping_interval_ms"; may be empty) and `problem` describe the
    first mistake.
    """

    def __init__(self, key: str, problem: str, source: str = "settings") -> None:
        self.key, self.problem = key, problem
        super().__init__(" ".join(": ".join(filter(None, (source, key, problem))).split()))

    @classmethod
    def of_all(cls, errors: Sequence[ConfigError]) -> ConfigError:
        """One error with the lines of all, and the key and problem of the first."""
        joined = cls(errors[0].key, errors[0].problem)
        joined.args = ("\n".join(map(str, errors)),)
        return joined


class Section(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """What every part of the settings is: immutable, and without room for a misspelt key."""


class Member(Section, frozen=True, omit_defaults=True):
    """One node of the cluster: `host` is where the others and clients reach its ports.

    The Raft listens only on `raft_port`. It stores the other two ports for an application that has them.
    They are 0 if the settings omit them."""

    id: Annotated[int, Meta(ge=1, le=MAX_NODE_ID)]
    host: Host
    raft_port: Port
    client_port: Port
    http_port: Port
    priority: Annotated[int, Meta(ge=-1000, le=1000)] = 0


class RaftMember(Member, frozen=True, kw_only=True):
    """The keys of a node that has only a `raft_port`. Its Member has two ports of 0."""

    client_port: int = 0
    http_port: int = 0


class ClusterSettings(Section, frozen=True):
    """`cluster`: the cluster's name and founding members."""

    name: Annotated[
        str, Meta(pattern=r"^[A-Za-z0-9._-]{1,64}\Z", description="1 to 64 ASCII letters, digits and . _ -")
    ] = "super-node"
    listen: Host | None = None
    nodes: Annotated[tuple[Member, ...], Meta(min_length=1)] = tuple(
        Member(id=n, host="127.0.0.1", raft_port=7100 + n, client_port=0, http_port=0) for n in (1, 2, 3)
    )

    def has_only_raft_ports(self) -> bool:
        """Return whether the nodes have no ports for clients and HTTP."""
        return not self.nodes[0].client_port


class RaftSettings(Section, frozen=True):
    """`raft`: timing of the consensus; times in milliseconds where the name does not say otherwise."""

    election_timeout_ms: tuple[Milliseconds, Milliseconds] = (300, 600)  # shortest, longest
    heartbeat_interval_ms: Milliseconds = 60
    ping_interval_ms: Milliseconds = 1000
    lease_reads: bool = False
    digest_interval_s: NotNegative = 60


class StorageSettings(Section, frozen=True):
    """`storage`: where and how a node keeps its log."""

    data_dir: Annotated[str, Meta(min_length=1, description="the name of a directory")] = "data"
    fsync: bool = True
    segment_bytes: Annotated[int, Meta(ge=2**16, le=2**30)] = 16 << 20
    snapshot_every_entries: Positive = 200_000

    def node_dir(self, node_id: int) -> Path:
        """The directory that belongs to node `node_id` alone."""
        return Path(self.data_dir) / f"node-{node_id}"


class TlsSettings(Section, frozen=True):
    """`security.tls`: file names, in which {id} stands for the node's id."""

    cert: str | None = None
    key: str | None = None
    ca: str | None = None
    migrating: bool = False


class SecuritySettings(Section, frozen=True):
    """`security`: off by default on loopback; any other address needs TLS, or `insecure: true`."""

    insecure: bool = False
    tls: TlsSettings = TlsSettings()


class LimitSettings(Section, frozen=True, kw_only=True):  # kw_only: a subclass's keys come first
    """`limits`: the bounds of what requests may take up on one node."""

    # At most half of what one frame between nodes carries: a command must fit into one with room to spare.
    max_request_bytes: Annotated[int, Meta(ge=1024, le=2**23)] = 1_048_576
    max_pending_requests: Positive = 20_000


class Settings(Section, frozen=True, dict=True):  # paths.py uses the dict
    """All settings of a Raft node. A program can add sections and keys in a subclass."""

    # What a person types to run the commands that an error message recommends.
    program: ClassVar[str] = "super-raft"
    # The keys whose values name files or directories.
    path_keys: ClassVar[tuple[str, ...]] = (
        "storage.data_dir",
        "security.tls.cert",
        "security.tls.key",
        "security.tls.ca",
    )

    cluster: ClusterSettings = ClusterSettings()
    raft: RaftSettings = RaftSettings()
    storage: StorageSettings = StorageSettings()
    security: SecuritySettings = SecuritySettings()
    limits: LimitSettings = LimitSettings()

    def member(self, node_id: int, source: str = "settings") -> Member:
        """The founding member `node_id`. Raises ConfigError, naming `source` and the ids, for any other."""
        for member in self.cluster.nodes:
            if member.id == node_id:
                return member
        ids = ", ".join(str(member.id) for member in self.cluster.nodes)
        raise ConfigError("cluster.nodes", f"has no node with id {node_id}; its ids are {ids}", source)
