"""The messages between nodes that are not part of the Raft algorithm: pings, forwarded commands and digests.

As in raft/core/messages.py, each message has its own type, whose `tag` is its name on the wire. The
connection identifies the sender. `array_like` encodes the fields by position, so add a field only at the end
of a message, and give it a default. `gc=False` exempts a type from Python's cyclic garbage collector.
"""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from ..core.configuration import Server
from ..core.messages import Message
from ..status import Figures


class Ping(msgspec.Struct, frozen=True, array_like=True, tag="pi", gc=False):
    """A check that the peer's Raft loop is responsive."""

    nonce: int  # matches the Pong to this Ping
    sent_ms: int  # the sender's monotonic clock


class Standing(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How suitable a node is as the leader (raft/worker/placement.py)."""

    priority: int
    majority_ms: int  # the round trip to the nearest majority of the voters
    degraded: bool = False  # whether that round trip is much longer than usual


class Schema(msgspec.Struct, frozen=True, array_like=True):
    """What the code of a user's StateMachine supports, or what its cluster requires (machine/upgrades.py)."""

    version: int = 1
    names: frozenset[str] = frozenset()  # the classes, fields and constants in its commands and its state
    # In a cluster's schema: the default of each field that older data lacks, by the field's name.
    defaults: dict[str, str] = {}

    def covers(self, required: Schema) -> bool:
        """Return whether this schema has the version and the names of `required`, or more."""
        return self.version >= required.version and self.names >= required.names


FIRST_SCHEMA = Schema()  # in force until a cluster's first upgrade


class Pong(msgspec.Struct, frozen=True, array_like=True, tag="po", gc=False):
    """The reply to Ping. It echoes `nonce` and `sent_ms`, so that the pinger can measure the round trip."""

    nonce: int
    sent_ms: int
    figures: Figures = Figures()  # the replying node's metrics
    wall_ms: int = 0  # the replying node's wall clock in milliseconds since the epoch, or 0 if unknown
    identity: str = ""  # the random id of the replying node's data directory
    confirmed: tuple[int, int] = (0, 0)  # the term and the last committed index that are durable on its disk
    moved_to: Server | None = None  # the replying node's new addresses, if its log still has the old ones
    standing: Standing | None = None  # None if the replying node should not lead now
    schema: Schema = FIRST_SCHEMA  # of the replying node's code


class Forward(msgspec.Struct, frozen=True, array_like=True, tag="fw"):
    """A client's commands, which the client's node forwards because only the leader may execute them.

    A receiver that is not the leader refuses the message and never forwards it again, so no command can
    circulate forever.
    """

    request_id: int  # unique until the sender restarts
    protocol: int  # selects the application's encoding of the replies
    commands: list[list[bytes]]
    # The name of one of the sender's sessions, and a sequence number within that session (thesis 6.3). The
    # cluster executes each number only once, so the message can safely be sent again
    # (raft/application/sessions.py). They are b"" and 0 for a control command, which is for the leader itself
    # instead of the state machine.
    session: bytes = b""
    number: int = 0
    # How many replies the sender has already, or None if it fetches no pages (raft/worker/forwarded.py).
    received: int | None = None


class ForwardReply(msgspec.Struct, frozen=True, array_like=True, tag="fwr"):
    """The reply to Forward. It has either one encoded reply per command, or one error for all commands.

    Fewer replies are a page, which begins at the position Forward.received.

    If `error` is set, `replies` is empty. The error's first word is its code (raft/application/failures.py).
    After INDETERMINATE, the commands may have been executed. Every other code means that this particular
    message has executed nothing. SESSION means that the message's session cannot be used.
    """

    request_id: int
    replies: list[bytes]
    error: str | None = None


class DigestReport(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True, tag="dr", gc=False):
    """The sender's *digest*, a hash of its replicated state, which the members compare to detect divergence.

    A node sends it together with its replies to pings (raft/worker/digests.py)."""

    index: int  # The digest covers the state immediately after this entry.
    digest: str  # SHA-256 in hex; may be empty if there is a `bytes_hash`
    wanted: bool = False  # unused, but members with release 0.13.0 send and expect a bool in this position
    bytes_hash: str = ""  # the SHA-256 of a large state's encoding, in hex


class ApplicationMessage(msgspec.Struct, frozen=True, array_like=True):
    """The base class of the messages that the application on top of Raft defines for itself.

    Each subclass needs a tag, and must be in the application's `message_types`
    (raft/application/application.py)."""


NodeMessage: TypeAlias = Ping | Pong | Forward | ForwardReply | DigestReport
RaftMessage: TypeAlias = Message | NodeMessage
PeerMessage: TypeAlias = RaftMessage | ApplicationMessage
MessageTypes: TypeAlias = tuple[type[ApplicationMessage | Pong], ...]  # those that an application defines
