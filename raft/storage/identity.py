"""Whose data directory this is: a node must never go on with another node's vote and log."""

from __future__ import annotations

import os
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import msgspec

from super_node.raft.core.configuration import Server
from super_node.raft.modes import mode_of, other_mode
from super_node.raft.storage import hard_state, segments, snapshot_format
from super_node.raft.storage.disk import Disk, read_file, replace_file
from super_node.raft.storage.errors import (
    DamageError,
    DirectoryLockedError,
    FormatVersionError,
    IdentityError,
    StorageError,
)

NAME = "identity.json"
LOCK_NAME = "lock"
VERSION = 2
MAX_BYTES = 4 << 20  # the founding list of more servers than any cluster has


class Founder(msgspec.Struct, frozen=True):
    """A founding member as it stands in identity.json: Server without an identity, its fields named."""

    id: int
    host: str
    raft_port: int
    client_port: int
    http_port: int


class Identity(msgspec.Struct, frozen=True):
    """The content of identity.json. created_at: ISO 8601, for people only.

    identity: the random name of this directory: whoever comes with another one under the same node id has
    lost its vote and its log. founding: the members as config.yaml had them when the directory was made; they
    are the configuration at index 0. Their ids must never change, or nodes would count different quorums for
    the same entries; their addresses: see correct_addresses. A node that is not among them joins their
    cluster: it has no vote before their log gives it one, and never founds a cluster. cluster_id: "" unless a
    restore gave the cluster a new one.
    """

    format_version: int
    cluster: str
    node_id: int
    created_at: str
    identity: Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{32}\Z")]
    founding: tuple[Founder, ...]
    cluster_id: str

    def founding_servers(self) -> tuple[Server, ...]:
        """The founding members with ascending ids, as the core wants them."""
        servers = (Server(*msgspec.structs.astuple(founder)) for founder in self.founding)
        return tuple(sorted(servers, key=lambda server: server.id))


class _Versioned(msgspec.Struct):
    format_version: int


class DirectoryLock:
    """Keeps a second process out of a data directory. The kernel frees it on any exit."""

    def __init__(self, directory: Path, disk: Disk | None = None) -> None:
        """Raises DirectoryLockedError, StorageError."""
        self._disk = disk or Disk()
        self.path = directory / LOCK_NAME
        try:
            self._fd = self._disk.lock(self.path)
        except OSError as error:
            raise StorageError(f"{self.path}: cannot lock the data directory: {error}") from error
        if self._fd is None:
            raise DirectoryLockedError(f"{directory}: another process is using this data directory")

    def release(self) -> None:
        """Let go. A second call does nothing."""
        fd, self._fd = self._fd, None
        if fd is not None:
            self._disk.close(fd)


def decode_identity(content: bytes, file: Path) -> Identity:
    """Raises DamageError, FormatVersionError; both name the file."""
    try:
        version = msgspec.json.decode(content, type=_Versioned).format_version
        if version != VERSION:
            raise FormatVersionError(file, version, VERSION)
        return msgspec.json.decode(content, type=Identity)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise DamageError(f"{file}: damaged: not a valid identity file: {error}") from error


def check_identity(
    directory: Path, cluster: str, node_id: int, *, founding: Sequence[Server] = (), disk: Disk | None = None
) -> Identity:
    """Make sure that an existing directory belongs to this node; a new one is made to belong to it.

    founding: for a new identity; an existing one keeps its own. Raises IdentityError saying what was found
    and what is wanted, DamageError, FormatVersionError, StorageError, DiskFullError.
    """
    disk = disk or Disk()
    path = directory / NAME
    content = read_file(disk, path, MAX_BYTES)
    if content is None:
        foreign = sorted(name for name in disk.listdir(directory) if _is_data(name))
        if foreign:
            raise DamageError(
                f"{directory}: has data ({foreign[0]}) but no {NAME}, so its owner is unknown; expected "
                f"node {node_id} of cluster {cluster!r}"
            )
        return new_identity(directory, cluster, node_id, founding=founding, disk=disk)
    found = decode_identity(content, path)
    if owner := other_mode(found.cluster, cluster):
        raise IdentityError(f"{path}: this directory belongs to {owner}: choose another storage.data_dir")
    if (found.cluster, found.node_id) != (cluster, node_id):
        raise IdentityError(
            f"{path}: this directory belongs to node {found.node_id} of cluster {found.cluster!r}, "
            f"wanted node {node_id} of cluster {cluster!r}"
        )
    return found


def new_identity(
    directory: Path,
    cluster: str,
    node_id: int,
    *,
    founding: Sequence[Server],
    cluster_id: str = "",
    name: str | None = None,
    disk: Disk | None = None,
) -> Identity:
    """Give a directory without data an identity of its own, in place of any that it had. name: if the random
    name is known already; founding, cluster_id: see Identity. Raises StorageError, DiskFullError."""
    identity = Identity(
        format_version=VERSION,
        cluster=cluster,
        node_id=node_id,
        created_at=datetime.now(UTC).isoformat(timespec="seconds"),
        identity=name or os.urandom(16).hex(),
        founding=_founders(founding),
        cluster_id=cluster_id,
    )
    _write(disk or Disk(), directory / NAME, identity)
    return identity


def correct_addresses(
    directory: Path, identity: Identity, founding: Sequence[Server], disk: Disk | None = None
) -> Identity:
    """For a node whose log is empty: write the addresses of founding (config.yaml's) over those noted before.
    A wrong one would otherwise keep the cluster from ever having a leader. A node that joins keeps those that
    its cluster told. Raises IdentityError if the ids differ."""
    path, founders = directory / NAME, _founders(founding)
    ours, theirs = (sorted(each.id for each in some) for some in (identity.founding, founders))
    if identity.node_id not in ours or not theirs or identity.founding == founders:
        return identity
    if ours != theirs:
        raise IdentityError(
            f"{path}: the founding nodes are {_listed(ours)}, cluster.nodes in config.yaml has "
            f"{_listed(theirs)}: correct config.yaml; other nodes join with "
            f"{mode_of(identity.cluster).add}. If the cluster has never had a leader you can stop all its "
            "nodes and remove their data directories instead"
        )
    corrected = msgspec.structs.replace(identity, founding=founders)
    _write(disk or Disk(), path, corrected)
    return corrected


def _founders(servers: Sequence[Server]) -> tuple[Founder, ...]:
    return tuple(Founder(*msgspec.structs.astuple(server)[:5]) for server in servers)


def _write(disk: Disk, path: Path, identity: Identity) -> None:
    replace_file(disk, path, msgspec.json.format(msgspec.json.encode(identity)) + b"\n")


def _listed(ids: Sequence[int]) -> str:
    return ", ".join(map(str, ids))


def _is_data(name: str) -> bool:
    return (
        name == hard_state.NAME
        or segments.first_index_of(name) is not None
        or snapshot_format.index_of(name) is not None
    )
