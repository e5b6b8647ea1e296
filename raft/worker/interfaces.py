"""The interfaces through which the Raft loop uses the disk and the network.

The tests' simulation of a cluster implements them too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from ..core.effects import HardState
from ..core.log import LogReader
from ..core.messages import Entry
from ..peers.handshake import PeerAddress
from ..peers.messages import PeerMessage
from ..storage.identity import Identity
from ..storage.snapshots import SnapshotStore


class Log(LogReader, Protocol):
    """The log on disk. raft/storage/log_store.py documents the methods."""

    def free_space(self) -> tuple[int | None, bool]: ...

    def configurations(self) -> list[Entry]: ...

    def append(self, entries: Sequence[Entry]) -> tuple[int, float]: ...

    def seal(self) -> None: ...

    def truncate_suffix(self, from_index: int) -> None: ...

    def truncate_prefix(self, upto_index: int, *, max_files: int | None = None) -> bool: ...

    def reset(self, index: int, term: int) -> None: ...

    def check_alive(self) -> None: ...


class Storage(Protocol):
    """A node's open data directory. raft/storage/node_storage.py documents the methods."""

    @property
    def identity(self) -> Identity: ...

    @property
    def log(self) -> Log: ...

    @property
    def snapshots(self) -> SnapshotStore: ...

    @property
    def hard_state(self) -> HardState: ...

    def save_hard_state(self, state: HardState) -> None: ...

    def close(self) -> None: ...


class Members(Protocol):
    """The known peers and the results of their handshakes. raft/peers/members.py documents each name."""

    cluster_exists: bool
    other_identity_expected: bool
    reached: bool
    not_member_according_to: frozenset[int]
    outdated: frozenset[int]

    def set_members(self, members: Mapping[int, PeerAddress], cluster_id: str) -> None: ...

    def presented_identities(self) -> dict[int, str]: ...


class Poller(Protocol):
    """The poller on which the worker waits for its sockets. raft/system/sockets.py documents the methods."""

    def wait(self, timeout_s: float) -> list[tuple[int, int]]: ...

    def wake(self) -> None: ...


class Network(Protocol):
    """The connections to the other members. raft/peers/network.py documents each name."""

    broken: list[int]
    refused: list[int]
    receiving: set[int]
    batches: bool

    @property
    def peers(self) -> Members: ...

    @property
    def poller(self) -> Poller: ...

    def receive(self, events: list[tuple[int, int]]) -> list[tuple[int, PeerMessage]]: ...

    def send(self, peer_id: int, message: PeerMessage) -> bool: ...

    def flush(self) -> None: ...

    def connected(self, peer_id: int) -> bool: ...

    def waiting_bytes(self, peer_id: int) -> int: ...

    def update_admission(self, leader_id: int | None, leaderless: bool, rules: int) -> None: ...

    def newest_rules(self, peer_id: int) -> int: ...
