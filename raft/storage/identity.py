"""The file `identity.json`, which names the node that owns a data directory, and the directory's lock.

A node must never run with another node's vote and log. The file also has the directory's random id, which the
other modules call the node's *identity*, and the *founding members*, with which the cluster began.
"""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import msgspec

from ..core.configuration import Server
from ..settings.modes import Mode, describe_mode_mismatch
from . import hard_state, segments, snapshot_format
from .disk import Disk, replace_file, sync_and_read_file
from .errors import DamageError, DirectoryLockedError, FormatVersionError, IdentityError, StorageError

NAME = "identity.json"
LOCK_NAME = "lock"
VERSION = 2
MAX_BYTES = 4 << 20  # enough for far more founding members than any cluster has


class Founder(msgspec.Struct, frozen=True):
    """A founding member in identity.json. It is a Server without an identity, stored with field names."""

    id: int
    host: str
    raft_port: int
    client_port: int
    http_port: int


class Identity(msgspec.Struct, frozen=True):
    """The content of identity.json."""

    format_version: int
    cluster: str  # the cluster's name
    node_id: int
    created_at: str  # in ISO 8601

    # The random id of this directory. A server that presents another identity under the same node id has
    # lost its vote and its log.
    identity: Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{32}\Z")]

    # The members that config.yaml listed when the directory was created. They are the configuration at index
    # 0. Their ids must never change, or nodes would use different quorums for the same entries. Only
    # correct_addresses() changes their addresses. A node that is not among these members joins their
    # cluster. Such a node cannot vote until the log makes it a voter, and never creates a cluster.
    founding: tuple[Founder, ...]

    cluster_id: str  # the new id that a restore from a backup has given the cluster, and otherwise ""

    def founding_servers(self) -> tuple[Server, ...]:
        """Return the founding members sorted by id, as a Configuration requires."""
        servers = (Server(*msgspec.structs.astuple(founder)) for founder in self.founding)
        return tuple(sorted(servers, key=lambda server: server.id))


class _Versioned(msgspec.Struct):
    """The one field that identity.json has in every format version."""

    format_version: int


class DirectoryLock:
    """A lock that keeps a second process out of a data directory. The kernel releases it on any exit."""

    def __init__(self, directory: Path, disk: Disk | None = None) -> None:
        """Take the lock. Raise DirectoryLockedError if it is held, or StorageError if the disk fails."""
        self._disk = disk or Disk()
        self.path = directory / LOCK_NAME
        try:
            self._fd = self._disk.lock(self.path)
        except OSError as error:
            raise StorageError(f"{self.path}: cannot lock the data directory: {error}") from error
        if self._fd is None:
            raise DirectoryLockedError(f"{directory}: another process is using this data directory")

    def release(self) -> None:
        """Release the lock. A second call does nothing."""
        fd = self._fd
        self._fd = None
        if fd is not None:
            self._disk.unlock(fd)


def decode_identity(content: bytes, file: Path) -> Identity:
    """Decode the content of identity.json. `file` is the path for error messages.

    Raise DamageError if the content is invalid, or FormatVersionError if it has another version."""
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
    """Check that the directory belongs to this node, and return its Identity.

    A new directory gets a new Identity with the members in `founding`. An existing Identity keeps its own
    founding members.

    Raise IdentityError if the directory belongs to another node or cluster. Other failures raise DamageError,
    FormatVersionError, StorageError or DiskFullError.
    """
    disk = disk or Disk()
    path = directory / NAME
    content = sync_and_read_file(disk, path, MAX_BYTES)
    if content is None:
        data_files = sorted(name for name in disk.listdir(directory) if _is_data(name))
        if data_files:
            raise DamageError(
                f"{directory}: has data ({data_files[0]}) but no {NAME}, so its owner is unknown; expected "
                f"node {node_id} of cluster {cluster!r}"
            )
        return new_identity(directory, cluster, node_id, founding=founding, disk=disk)

    identity = decode_identity(content, path)
    # The super node program and a program that uses Raft as a library must not share a directory.
    if mode_mismatch := describe_mode_mismatch(identity.cluster, cluster):
        raise IdentityError(
            f"{path}: this directory belongs to {mode_mismatch}: choose another storage.data_dir"
        )
    if (identity.cluster, identity.node_id) != (cluster, node_id):
        raise IdentityError(
            f"{path}: this directory belongs to node {identity.node_id} of cluster {identity.cluster!r}, "
            f"wanted node {node_id} of cluster {cluster!r}"
        )

    return identity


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
    """Write and return a new Identity for a directory without data, replacing any previous Identity.

    `name` is the directory's random id, if that has already been chosen. The class Identity describes
    `founding` and `cluster_id`. Raise StorageError or DiskFullError on failure."""
    identity = Identity(
        format_version=VERSION,
        cluster=cluster,
        node_id=node_id,
        created_at=datetime.fromtimestamp(int(time.time()), UTC).isoformat(),  # the clock of the log
        identity=name or os.urandom(16).hex(),
        founding=_founders(founding),
        cluster_id=cluster_id,
    )
    _write(disk or Disk(), directory / NAME, identity)
    return identity


def correct_addresses(
    directory: Path, identity: Identity, founding: Sequence[Server], mode: Mode, disk: Disk | None = None
) -> Identity:
    """Replace the founding members' stored addresses with those in `founding`, which come from config.yaml.

    Call this function only while the node's log is empty. Without this correction, a wrong address that was
    stored at the first start would keep the cluster from ever electing a leader. A node that is not a
    founding member keeps the addresses that it received from the cluster that it joins.

    Return the Identity that is now stored. Raise IdentityError if the members' ids differ."""
    path = directory / NAME
    founders = _founders(founding)
    stored_ids = sorted(founder.id for founder in identity.founding)
    configured_ids = sorted(founder.id for founder in founders)
    if identity.node_id not in stored_ids or not configured_ids or identity.founding == founders:
        return identity
    if stored_ids != configured_ids:
        raise IdentityError(
            f"{path}: the founding nodes are {_format_ids(stored_ids)}, cluster.nodes in config.yaml has "
            f"{_format_ids(configured_ids)}: correct config.yaml; other nodes join with "
            f"{mode.add}. If the cluster has never had a leader you can stop all its "
            "nodes and remove their data directories instead"
        )

    corrected = msgspec.structs.replace(identity, founding=founders)
    _write(disk or Disk(), path, corrected)
    return corrected


def _founders(servers: Sequence[Server]) -> tuple[Founder, ...]:
    # A Founder has the first five fields of a Server, which are all but the identity.
    return tuple(Founder(*msgspec.structs.astuple(server)[:5]) for server in servers)


def _write(disk: Disk, path: Path, identity: Identity) -> None:
    replace_file(disk, path, msgspec.json.format(msgspec.json.encode(identity)) + b"\n")


def _format_ids(ids: Sequence[int]) -> str:
    return ", ".join(map(str, ids))


def _is_data(name: str) -> bool:
    """Return whether `name` is the name of the hard state, of a log segment or of a snapshot."""
    return (
        name == hard_state.NAME
        or segments.first_index_of(name) is not None
        or snapshot_format.index_of(name) is not None
    )
