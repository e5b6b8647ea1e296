"""The messages between a RaftClient and a node, after the handshake (raft/peers/handshake.py).

Each message is one frame (raft/peers/frames.py) with a msgpack array. Add a field only at the end of a
message, and give it a default.

A client connects to every member. Each node sends a Lease and a View at once, and a new View whenever that
changes. The client sends its calls to the node that leads in the highest term. It therefore learns of a
failover from the new leader, even if the old leader is frozen, and needs no heartbeats. If the leader is
unreachable or silent, the client sends its calls to a Raft follower. That node serves the reads itself, and
relays the other calls to the leader.

Every Write and Ask gets exactly one Reply or Refusal, unless the connection ends.
"""

from __future__ import annotations

from typing import Annotated, Final, TypeAlias

import msgspec
from msgspec import Meta

from ..application.sessions import MAX_NAME_BYTES
from ..core.configuration import Server
from ..settings.keys import RaftMember
from ..status import NodeStatus
from ..worker.writes import MAX_ENTRY_COMMANDS

# The operator's commands. The others are in requests.py.
REPORT: Final = b"REPORT"  # returns a NodeReport, in msgpack; a RaftClient probes a connection with it
CONFIRM: Final = b"CONFIRM"  # a linearizable read of nothing
SNAPSHOT: Final = b"SNAPSHOT"  # ends once a snapshot on disk covers all applied entries
PIECE: Final = b"PIECE"  # takes an offset, and returns a snapshot's size and a piece; 0 opens the newest

SESSION_PREFIX: Final = b"~c"  # of the sessions that nodes lend to clients
MAX_TIMEOUT_MS: Final = 2**53

TimeoutMs = Annotated[int, Meta(ge=0, le=MAX_TIMEOUT_MS)]


class Write(msgspec.Struct, frozen=True, array_like=True, tag="w"):
    """Encoded commands for the leader's log. They run only once for each session and number."""

    request_id: int  # unique within the connection
    session: Annotated[bytes, Meta(max_length=MAX_NAME_BYTES)]
    number: Annotated[int, Meta(ge=1, le=2**63 - 1)]
    commands: Annotated[list[bytes], Meta(min_length=1, max_length=MAX_ENTRY_COMMANDS)]
    timeout_ms: TimeoutMs  # how long the client may still resend them
    is_typed: bool = False  # the client's machine has types
    received: int | None = None  # as in Forward (raft/peers/messages.py)


class Ask(msgspec.Struct, frozen=True, array_like=True, tag="a"):
    """Any other command, such as a query. It has no session."""

    request_id: int
    command: Annotated[list[bytes], Meta(min_length=1, max_length=3)]
    timeout_ms: TimeoutMs


class Goodbye(msgspec.Struct, frozen=True, array_like=True, tag="g"):
    """The client is closed, and will resend nothing."""


class Lease(msgspec.Struct, frozen=True, array_like=True, tag="l"):
    """A session for the client's writes (raft/client_service/leases.py). It replaces the previous Lease."""

    session: bytes
    number: int  # the client counts up from the next number


class View(msgspec.Struct, frozen=True, array_like=True, tag="v"):
    """The node's view of the cluster."""

    leads_term: int  # the term in which the node is the leader, or 0 if it is not
    members: tuple[Server, ...]
    cluster_id: str = ""  # known to be committed; a node sets either term only together with it
    # For a Raft follower that can serve reads and relay writes now: the term of its leader.
    follows_term: int = 0


class Reply(msgspec.Struct, frozen=True, array_like=True, tag="r"):
    """One encoded reply for each command (raft/values/replies.py), or a page of them, as in ForwardReply."""

    request_id: int
    replies: list[bytes]
    command_weight: int  # by which the client sizes its next Write: see CommandWeight in requests.py


class Refusal(msgspec.Struct, frozen=True, array_like=True, tag="x"):
    """One of raft/application/failures.py. Unless it is INDETERMINATE, this copy has run nothing."""

    request_id: int  # 0 if the node refuses the connection
    error: str
    # If not empty, only these commands are at fault: why, by their positions. A later attempt may succeed.
    problems: dict[int, str] = {}


ClientMessage: TypeAlias = Write | Ask | Goodbye
ServerMessage: TypeAlias = Lease | View | Reply | Refusal

decode_client_message: Final = msgspec.msgpack.Decoder(ClientMessage).decode
decode_server_message: Final = msgspec.msgpack.Decoder(ServerMessage).decode


class NodeReport(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a node with a user's machine, for `super-raft status` and the metrics."""

    status: NodeStatus
    digest_index: int = 0  # the index of the node's latest digest
    digest: str = ""
    machine_version: int  # of the node's code
    cluster_version: int = 1  # the version in force
    is_ahead: bool = False  # the node's code has a version, a field or a command that is not in force
    clients: int = 0
    watches: int = 0


class _ReceivedStatus(NodeStatus, frozen=True, kw_only=True):
    members: tuple[RaftMember, ...]  # a Member cannot be decoded with ports of 0


class _ReceivedReport(NodeReport, frozen=True, kw_only=True):
    status: _ReceivedStatus


def decode_report(data: bytes) -> NodeReport:
    """Return the report in the result of REPORT. Raise msgspec.DecodeError if it is invalid."""
    return msgspec.msgpack.decode(data, type=_ReceivedReport)
