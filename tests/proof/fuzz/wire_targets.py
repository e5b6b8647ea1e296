"""Targets: what comes over a peer's connection, from bytes to the core's state and the machine."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import cache
from typing import Any, cast

import google_crc32c
import msgspec

from super_node.commands import Error
from super_node.machine.machine import Machine
from super_node.node import RaftNode, assembly_of
from super_node.raft.application.application import Application
from super_node.raft.application.request import Request
from super_node.raft.core.configuration import (
    ConfigurationFormatError,
    decode_configuration,
    encode_configuration,
)
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.core.messages import AppendEntries, Message, RequestVote
from super_node.raft.peers.dialer import Handover
from super_node.raft.peers.frames import (
    HEADER_BYTES,
    MAX_HELLO_BYTES,
    FrameDecoder,
    FrameError,
    FrameType,
    MessageCodec,
    MessageError,
    encode_frame,
)
from super_node.raft.peers.handshake import (
    PROTOCOL_VERSION,
    HandshakeError,
    Hello,
    PeerAddress,
    Refused,
    Welcome,
    introduce,
    receive,
)
from super_node.raft.peers.members import Peers
from super_node.raft.peers.messages import Forward, PeerMessage
from super_node.raft.settings import Member
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.worker.forwarded import OnceRequest, SendReply, may_accept, request_in
from super_node.runtime.rules import NEWEST
from super_node.server.application import MESSAGE_TYPES
from super_node.settings import ClusterSettings, Settings
from tests.proof.fuzz import samples
from tests.proof.fuzz.target import Feed, Target, check, piece
from tests.raft.core.situations import PreparedNode, entries

_codec = MessageCodec(MESSAGE_TYPES)
_pack = msgspec.msgpack.encode


# --- frames ---------------------------------------------------------------------------------------------


def seal_frames(data: bytes) -> bytes:
    """The same with the checksums of its frames put right, as far as their lengths lead through it."""
    out, at = bytearray(data), 0
    while at + HEADER_BYTES <= len(out):
        length = int.from_bytes(out[at + 8 : at + 12], "big")
        head_crc = google_crc32c.value(bytes(out[at : at + 12]))
        out[at + 12 : at + 16] = head_crc.to_bytes(4, "big")
        payload = bytes(out[at + HEADER_BYTES : at + HEADER_BYTES + length])
        out[at + 16 : at + 20] = google_crc32c.extend(head_crc, payload).to_bytes(4, "big")
        at += HEADER_BYTES + length
    return bytes(out)


def read_frames(data: bytes, cuts: list[int], cap: int) -> tuple[list[tuple[FrameType, bytes]], str | None]:
    """What a decoder makes of a stream that arrives cut at these places: frames, and the error's name."""
    decoder, found, start = FrameDecoder(cap), [], 0
    try:
        for end in [*sorted(cut % (len(data) + 1) for cut in cuts), len(data)]:
            found += decoder.feed(data[start:end])
            check(0 < decoder.missing_bytes <= HEADER_BYTES + cap, f"missing_bytes {decoder.missing_bytes}")
            start = end
    except FrameError as error:
        return found, type(error).__name__
    return found, None


def frames(data: bytes) -> None:
    """A stream of frames, whole and in pieces: the same frames, the same error."""
    feed = Feed(data)
    flags = feed.byte()
    cuts = [feed.byte() << 8 | feed.byte() for _ in range(flags >> 6)]
    stream = seal_frames(feed.rest()) if flags & 1 else feed.rest()
    whole, error = read_frames(stream, [], 512)
    pieces, error_in_pieces = read_frames(stream, cuts, 512)
    if flags & 6:  # bytewise is slow
        bytewise, error_bytewise = pieces, error_in_pieces
    else:
        bytewise, error_bytewise = read_frames(stream, list(range(len(stream))), 512)
    # A frame that stands whole before a bad one in one read goes with it; in pieces it has been given out.
    check(error_in_pieces == error == error_bytewise, f"{error} whole, {error_in_pieces} in pieces")
    check(error is not None or whole == pieces == bytewise, "other frames when cut")
    check(bytewise[: len(pieces)] == pieces, "other frames when cut bytewise")
    again = b"".join(encode_frame(kind, payload) for kind, payload in bytewise)
    check(stream.startswith(again), "the frames do not encode to what was read")


def _frame_seeds() -> Iterator[bytes]:
    messages = [_codec.encode(message) for message in samples.messages()[:9]]
    for flags in (0, 7, 0x47, 0xC6, 0xC7):
        yield bytes([flags, 0, 5, 0, 30, 0, 31][: 1 + 2 * (flags >> 6)]) + b"".join(messages[:3])
        yield bytes([flags & 7]) + encode_frame(FrameType.HELLO, b"x" * 100) + messages[8]


# --- handshake ------------------------------------------------------------------------------------------


class FakeSocket:
    """A blocking socket whose other end has sent `data` in pieces and closed; keeps what is sent."""

    def __init__(self, data: bytes, step: int) -> None:
        self._data = data
        self._step = step or 1 << 20
        self.sent = b""

    def settimeout(self, seconds: float) -> None:
        pass

    def recv(self, size: int) -> bytes:
        size = min(size, self._step)
        check(size > 0, "recv of nothing")
        taken, self._data = self._data[:size], self._data[size:]
        return taken

    def sendall(self, data: bytes) -> None:
        self.sent += data


class NoDialers(Peers):
    """Peers whom nobody dials."""

    def _dial(self, peer_id: int, addresses: tuple[tuple[str, int], ...]) -> None:
        check(all(0 < port < 65536 for _, port in addresses), f"dials {addresses}")


OWN = Hello("test", PROTOCOL_VERSION, 1, 2, "run", "ab" * 16, "cd" * 16, "127.0.0.1", 7101, "ab" * 16)


def _fatal(name: str, error: BaseException) -> None:
    raise error


def handshake(data: bytes) -> None:
    """One end of a handshake against a stranger's bytes; an answer is a sound frame, and says no more."""
    feed = Feed(data)
    mode = feed.byte()
    stream = seal_frames(feed.rest()) if mode & 1 else feed.rest()
    sock = FakeSocket(stream, mode >> 4)
    if mode & 2:
        welcome = introduce(cast("Any", sock), OWN)
        check(isinstance(welcome, Welcome) and welcome.node_id == 2, "welcomed by another")
        return
    members = {1: PeerAddress("h", 1), 2: PeerAddress("h", 2, "ab" * 16), 3: PeerAddress("h", 3)}
    peers = NoDialers(OWN, members, Handover(lambda: None), QuietLog(_LOG), _fatal)
    peers.follow(None, bool(mode & 4))
    peers._running = True
    try:
        receive(cast("Any", sock), lambda hello: peers.admit(hello, "10.0.0.9"))
    finally:
        if sock.sent:
            ((kind, payload),) = FrameDecoder(MAX_HELLO_BYTES).feed(sock.sent)
            expected = Welcome if kind is FrameType.WELCOME else Refused
            msgspec.msgpack.decode(payload, type=expected)


def _handshake_seeds() -> Iterator[bytes]:
    theirs = msgspec.structs.replace(OWN, from_id=2, to_id=1)
    stranger = msgspec.structs.replace(theirs, from_id=9, host="0.0.0.0")
    for own in (theirs, stranger, msgspec.structs.replace(theirs, cluster="other", from_id=3)):
        for mode in (0, 1, 5, 0x35):
            yield bytes([mode]) + encode_frame(FrameType.HELLO, _pack(own))
    for mode in (2, 3):
        yield bytes([mode]) + encode_frame(FrameType.WELCOME, _pack(Welcome(2, "run", "ab" * 16, "cd" * 16)))
        yield bytes([mode]) + encode_frame(FrameType.REFUSED, _pack(Refused("sender", "because")))
    old = msgspec.structs.replace(theirs, protocol=1)
    yield b"\x01" + encode_frame(FrameType.HELLO, _pack(old))
    yield b"\x01" + encode_frame(
        FrameType.HELLO, msgspec.msgpack.encode(msgspec.to_builtins(Hello("", 2, 1, 1, "")))
    )


# --- messages -------------------------------------------------------------------------------------------


def message(data: bytes) -> None:
    """The payload of a MESSAGE frame: what decodes encodes to something that decodes to the same."""
    decoded = _codec.decode(data)
    frame = MessageCodec().encode(decoded)
    ((_, payload),) = FrameDecoder().feed(frame)
    check(_codec.decode(payload) == decoded, f"{decoded} comes back changed")


def _payload(each: PeerMessage) -> bytes:
    return MessageCodec().encode(each)[HEADER_BYTES:]


def _message_seeds() -> Iterator[bytes]:
    return map(_payload, samples.messages())


def configuration(data: bytes) -> None:
    """A configuration: what is accepted makes a cluster that can be led and changed."""
    decoded = decode_configuration(data)
    check(decode_configuration(encode_configuration(decoded)) == decoded, "comes back changed")
    check(1 <= decoded.quorum() <= len(decoded.voters), "no quorum")
    for learner in decoded.promote:
        decode_configuration(encode_configuration(decoded.with_voter(learner)))


# --- the core -------------------------------------------------------------------------------------------


def core(data: bytes) -> None:
    """Messages to a core: refused with nothing changed, or taken; then the node can still be led or lead."""
    feed = Feed(data)
    node = PreparedNode(feed.byte() % PreparedNode.SITUATIONS)
    for _ in range(8):
        if not feed.more:
            break
        sender = 2 + feed.byte() % 3
        try:
            decoded = _codec.decode(feed.piece())
        except MessageError:
            continue
        _receive(node, sender, decoded)
        node.now += feed.byte()
        node.core.tick(node.now)
        node.settle()
    _go_on(node)


def _receive(node: PreparedNode, sender: int, decoded: PeerMessage) -> None:
    named = getattr(decoded, "leader_id", getattr(decoded, "candidate_id", sender))
    if not isinstance(decoded, Message) or (
        isinstance(decoded, AppendEntries | RequestVote) and named != sender
    ):
        return  # the loop drops it
    before = node.picture()
    try:
        node.core.receive(sender, decoded, node.now)
    except ProtocolViolation:
        check(node.picture() == before, f"{decoded} was refused, but it changed the state")
    node.settle()


def _go_on(node: PreparedNode) -> None:
    """A correct leader of the next term is followed, and what it sends is committed."""
    state = node.core.state
    node.now += 5000
    node.core.tick(node.now)
    node.settle()
    term, last = state.term + 1, state.log.last_index
    node.receive(3, AppendEntries(term, 3, last, state.log.term(last), entries(last + 1, term), last + 1))
    check(
        state.leader_id == 3 and state.commit_index == last + 1, "a correct leader is not followed any more"
    )


def _core_seeds() -> Iterator[bytes]:
    payloads = [_payload(each) for each in samples.messages() if isinstance(each, Message)]
    for situation in range(PreparedNode.SITUATIONS):
        for at, each in enumerate(payloads):
            yield bytes([situation, 0]) + piece(each)
            if at % 4 == 0:
                more = b"".join(b"\x00" + piece(other) + b"\x10" for other in payloads[at : at + 4])
                yield bytes([situation]) + more


def core_packed(data: bytes) -> None:
    """The same with one message, so that its fields are what changes: situation, sender, message."""
    feed = Feed(data)
    situation, sender = feed.byte(), feed.byte()
    core(bytes([situation, sender]) + piece(feed.rest()))


def _core_packed_seeds() -> Iterator[bytes]:
    for situation in range(PreparedNode.SITUATIONS):
        for each in samples.messages():
            if isinstance(each, Message):
                yield bytes([situation, 0]) + _payload(each)


# --- what a peer passes on ------------------------------------------------------------------------------


@cache
def _application() -> Application:
    member = Member(id=1, host="127.0.0.1", raft_port=1, client_port=2, http_port=3)
    settings = Settings(cluster=ClusterSettings(nodes=(member,)))
    return assembly_of(RaftNode(1, settings=settings)).application


def accepted(message: Forward, send_reply: SendReply = lambda _reply: None) -> Request | None:
    """Return the request for the message if a leader accepts it."""
    request = request_in(message, _application(), send_reply)
    return request if request is not None and may_accept(message, request, NEWEST) else None


def forwarded(data: bytes) -> None:
    """What the leader accepts never raises in the machine, and its replies can be answered."""
    decoded = _codec.decode(data)
    if not isinstance(decoded, Forward) or not decoded.session:
        return
    answers = []
    request = accepted(decoded, answers.append)
    if request is None:
        return
    machine = Machine("test")
    machine.apply_commands(1, 1, samples.START_MS, [samples.SYSTEM[0]])
    machine.apply_commands(2, 1, samples.START_MS, [samples.COMMAND_LINES[36], [b"SET", b"a", b"1"]])
    passed = OnceRequest(decoded, request, answers.append)
    words = passed.commands
    for index in (3, 4):
        (reply,) = machine.apply_commands(index, 1, samples.START_MS, words)
    check(isinstance(reply, list | Error), f"answers {reply!r}")
    passed.reply([reply])
    (answer,) = answers
    check(answer.error is not None or len(answer.replies) == len(decoded.commands), "wrong number of replies")
    _payload(answer)


def _forward_seeds() -> Iterator[bytes]:
    for words in samples.COMMAND_LINES:
        yield _payload(samples.forward([words]))
    yield _payload(samples.forward([list(words) for words in samples.COMMAND_LINES]))
    yield _payload(samples.forward([[b"~EXEC", samples.TRANSACTION]]))
    yield _payload(samples.forward([[b"SET", b"a", b"1"]], number=2**63 - 1))
    for received in (0, 1, 2):  # the product knows no pages
        yield _payload(Forward(7, 3, [[b"SET", b"a", b"1"], [b"GET", b"a"]], b"~2.run.1", 1, received))


_LOG = logging.getLogger("fuzz.silent")
_LOG.disabled = True

TARGETS = (
    Target("frames", frames, (), _frame_seeds, max_bytes=1024),
    Target("handshake", handshake, (HandshakeError,), _handshake_seeds, max_bytes=2048),
    Target("message", message, (MessageError,), _message_seeds, packed=True),
    Target(
        "configuration",
        configuration,
        (ConfigurationFormatError,),
        lambda: map(encode_configuration, samples.CONFIGURATIONS),
        packed=True,
        max_bytes=1024,
    ),
    Target("core", core, (), _core_seeds, max_bytes=2048, bytes_per_byte=1000),
    Target(
        "core-fields",
        core_packed,
        (),
        _core_packed_seeds,
        packed=True,
        packed_from=2,
        max_bytes=2048,
        bytes_per_byte=1000,
    ),
    Target("forward", forwarded, (MessageError,), _forward_seeds, packed=True, bytes_per_byte=1000),
)
