"""What nodes say to each other beside Raft itself: pings, client commands forwarded to the leader, digests,
published messages, findings.

The same rules as in raft/core/messages.py: one narrow type each, the sender is the connection's, the tag is
the wire's name of the type, and a field is only ever added at the end, with a default. PeerMessage is the
union of both sides, so that one decoder serves everything that comes over a peer's connection.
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
    """Client commands that only the leader may answer, sent on by the node that the client talks to.

    request_id is unique in the sender's run; protocol (2 or 3) is the RESP version the replies are to be
    encoded in. A node that is not the leader answers with an error and never forwards again, so that no
    command goes round for ever.

    session, number: under which the log takes all commands as one, so that the sender may send them again
    (raft/sessions.py); b"" and 0 for a command to the leader itself.
    """

    request_id: int
    protocol: int
    commands: list[list[bytes]]
    session: bytes = b""
    number: int = 0


class ForwardReply(msgspec.Struct, frozen=True, array_like=True, tag="fwr"):
    """Answer to Forward: one RESP-encoded reply per command in their order, or one error for them all.

    error is a RESP error line without its dash ("CLUSTERDOWN ..."); replies is then empty. Every error but
    INDETERMINATE says that this very message has carried out nothing; one that begins with SESSION says that
    the session is of no use any more.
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


class Published(msgspec.Struct, frozen=True, array_like=True, tag="pu"):
    """What the sender's clients have published: raft/worker/relay.py. Only to a node that knows version 7 of
    the rules: earlier releases drop the connection for it.

    messages: channel, payload, and whether the channel is a sharded one. position: for Delivered to name.
    """

    position: int
    messages: list[tuple[bytes, bytes, bool]]


class Delivered(msgspec.Struct, frozen=True, array_like=True, tag="pud", gc=False):
    """Answer to Published: the sender's subscribers have been given all up to the one with this position."""

    position: int


class Found(msgspec.Struct, frozen=True, array_like=True, tag="fo"):
    """For the leader: more of the sender's findings in an interval, by follower (fleet/health_checks.py).
    Only once version 8 of the rules is in force."""

    interval: int
    findings: dict[str, bytes]


class Configured(msgspec.Struct, frozen=True, array_like=True, tag="cf", gc=False):
    """For the leader: the sender's config.yaml as the JSON of a SettingsFile, or of a PlanFile under rules 10
    (fleet/config_files.py)."""

    file: bytes


class TrialRequest(msgspec.Struct, frozen=True, array_like=True, tag="tr"):
    """Asks for one probe now (fleet/trials.py). Only to a node that knows version 10 of the rules.

    words: the FLEET TESTALL command."""

    number: int
    words: list[bytes]


class TrialReply(msgspec.Struct, frozen=True, array_like=True, tag="trr", gc=False):
    """Answer to TrialRequest, with the fields of FLEET TEST's reply."""

    number: int
    code: str
    saw: str
    ms: int | None = None
    note: str | None = None


FleetMessage: TypeAlias = Found | Configured | TrialRequest | TrialReply
NodeMessage: TypeAlias = (
    Ping | Pong | Forward | ForwardReply | DigestReport | Published | Delivered | FleetMessage
)
PeerMessage: TypeAlias = Message | NodeMessage
