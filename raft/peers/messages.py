"""The messages between nodes beside those of the algorithm: pings, forwarded commands and digests.

The rules of raft/core/messages.py apply. Each message has one narrow type, whose tag names it on the wire.
The connection identifies the sender. A field is only ever added at the end, with a default.
"""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from super_node.raft.core.configuration import Server
from super_node.raft.core.messages import Message
from super_node.runtime.figures import Figures


class Ping(msgspec.Struct, frozen=True, array_like=True, tag="pi", gc=False):
    """Is your worker alive? nonce tells apart the answers; sent_ms is the sender's own monotonic clock."""

    nonce: int
    sent_ms: int


class Standing(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How well a node is placed to lead: see raft/worker/placement.py."""

    priority: int
    majority_ms: int  # the round trip to the nearest majority of the voters
    degraded: bool = False  # that round trip is much longer than usual


class Pong(msgspec.Struct, frozen=True, array_like=True, tag="po", gc=False):
    """Answer to Ping: nonce and sent_ms are echoed, so that the sender can take the round-trip time."""

    nonce: int
    sent_ms: int
    figures: Figures = Figures()
    wall_ms: int = 0  # the answering node's clock, ms since the epoch; 0: unknown
    identity: str = ""  # of its data directory
    confirmed: tuple[int, int] = (0, 0)  # the term and the last committed entry that are safe in there
    moved_to: Server | None = None  # its addresses, if its log has others
    standing: Standing | None = None  # None: it should not lead now


class Forward(msgspec.Struct, frozen=True, array_like=True, tag="fw"):
    """Commands that only the leader may answer, from the node that has the client.

    request_id is unique in the sender's run. protocol tells the application how to encode the replies. A node
    that is not the leader refuses the message and never forwards it, so no command can circle for ever.

    session and number let the sender repeat the message safely (raft/sessions.py). They are b"" and 0 for a
    command to the leader itself.
    """

    request_id: int
    protocol: int
    commands: list[list[bytes]]
    session: bytes = b""
    number: int = 0


class ForwardReply(msgspec.Struct, frozen=True, array_like=True, tag="fwr"):
    """The response to Forward: one encoded reply for each command, or one error for them all.

    error is one of raft/failures.py, and replies is then empty. Every error but INDETERMINATE says that this
    very message has executed nothing. One that begins with SESSION says that the session cannot be used.
    """

    request_id: int
    replies: list[bytes]
    error: str | None = None


class DigestReport(msgspec.Struct, frozen=True, array_like=True, tag="dr", gc=False):
    """The digest of the sender's replicated state right after the entry at index: raft/worker/digests.py.

    digest: SHA-256 in hex. Release 0.1.0 also asks for the receiver's own (wanted) and may answer "" or "?":
    both are ignored, because reports accompany the answers to pings.
    """

    index: int
    digest: str
    wanted: bool = False


class ApplicationMessage(msgspec.Struct, frozen=True, array_like=True):
    """The base of an application's own messages. Each needs a tag, and a place in `message_types`."""


NodeMessage: TypeAlias = Ping | Pong | Forward | ForwardReply | DigestReport
RaftMessage: TypeAlias = Message | NodeMessage
PeerMessage: TypeAlias = RaftMessage | ApplicationMessage
