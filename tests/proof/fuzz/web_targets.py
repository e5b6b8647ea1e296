"""Targets: what comes to the HTTP port, and the arguments of the RAFT commands that change the cluster."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator

import h11
import msgspec

from super_node.clients.request import ClientRequest
from super_node.commands import OK, Arguments, Error, RefusedError, Reply
from super_node.fleet.board import BoardScan
from super_node.fleet.summary import summary
from super_node.machine.machine import Machine
from super_node.raft.application.request import Request
from super_node.raft.core.configuration import Server, decode_configuration, encode_configuration
from super_node.raft.peers.frames import MessageError
from super_node.raft.peers.messages import ForwardReply
from super_node.raft.settings import Member
from super_node.security.users import Users
from super_node.server import raft_commands
from super_node.status import NodeStatus
from super_node.status.meter import Meter
from super_node.web.pages import JSON, HttpRequest, Page, answer, refusal
from super_node.web.server import MAX_BODY_BYTES, MAX_HEAD_BYTES, MAX_UNSENT_BYTES, Exchange
from super_node.web.site import Site
from tests.proof.fuzz import samples
from tests.proof.fuzz.machine_targets import _answerable
from tests.proof.fuzz.target import Feed, Target, check, piece
from tests.proof.fuzz.wire_targets import _codec, _payload
from tests.raft.core.situations import CONFIGURATION
from tests.web import web_support


def _status() -> NodeStatus:
    members = tuple(
        Member(id=n, host="127.0.0.1", raft_port=7100 + n, client_port=7200 + n, http_port=7300 + n)
        for n in (1, 2)
    )
    return NodeStatus(
        node_id=1, cluster_name="test", run_id="ab" * 20, started_monotonic_s=0.0, role="leader", term=7,
        leader_id=1, voted_for=1, commit_index=41, applied_index=40, last_log_index=42, first_log_index=1,
        members=members, voters=(1, 2), match=((2, 41),),
    )  # type: ignore[arg-type]  # fmt: skip


STATUS = _status()
MACHINE = Machine("fuzz")
MACHINE.apply_commands(1, 1, samples.START_MS, [[b"~TERM", b"1", samples.POLICY, samples.MEMBERS]])
SCAN = BoardScan(MACHINE)
SITE = Site(
    lambda: STATUS,
    Meter(),
    Users(),
    submit=web_support.worker(lambda words: _replied(words)),
    board=lambda: SCAN.latest,
)


def http(data: bytes) -> None:
    """A stream of requests, whole and cut: sound answers, as many as requests, however it is cut."""
    feed = Feed(data)
    step, ends = 1 + feed.byte(), feed.byte() & 1
    stream = feed.rest()
    whole, pieces = _exchanged(stream, len(stream) or 1, ends), _exchanged(stream, step, ends)
    check(whole[0] == pieces[0], f"{whole[0]} whole, {pieces[0]} in pieces")
    check(whole[1] == pieces[1] or whole[2], "other answers when cut")


def _exchanged(stream: bytes, step: int, ends: int) -> tuple[int, bytes, bool]:
    """How many were answered, the bytes, and whether it was closed."""
    asked: list[str] = []

    def respond(request: HttpRequest) -> Page:
        if request.body is None:
            return refusal("ERR too large", 413)
        asked.append(request.method)
        return answer(request.target.partition("?")[0], STATUS, 1.0)

    exchange = Exchange(respond)
    for at in range(0, len(stream), step):
        exchange.receive(stream[at : at + step])
        check(len(exchange.unsent) <= MAX_UNSENT_BYTES + 100_000, "more unsent than it may hold")
        trailing = exchange._protocol.trailing_data[0]
        check(len(trailing) <= MAX_HEAD_BYTES + MAX_BODY_BYTES + step, "more is held back than a request")
    if ends:
        exchange.receive(b"")
    check(exchange.answered == len(asked), "a request without an answer")
    _read_as_a_client(bytes(exchange.unsent), asked, exchange.closing)
    return exchange.answered, re.sub(rb"Date: .*\n", b"", bytes(exchange.unsent)), exchange.closing


def _read_as_a_client(sent: bytes, asked: list[str], closing: bool) -> None:
    for method in asked:
        client = h11.Connection(h11.CLIENT)
        client.send(
            h11.Request(method="HEAD" if method == "HEAD" else "GET", target="/", headers=[("Host", "x")])
        )
        client.send(h11.EndOfMessage())
        client.receive_data(sent)
        while not isinstance(event := client.next_event(), h11.EndOfMessage):
            check(event is not h11.NEED_DATA, "an answer without its end")
        sent = client.trailing_data[0]
    sent = sent.removeprefix(b"HTTP/1.1 100 Continue\r\n\r\n")
    check(
        not sent or (closing and sent.startswith((b"HTTP/1.1 4", b"HTTP/1.1 501"))),
        f"{sent[:60]!r} behind the answers",
    )


def _http_seeds() -> Iterator[bytes]:
    for head in (b"\xff\x00", b"\x06\x01", b"\x00\x00"):
        yield head + b"GET /status HTTP/1.1\r\nHost: a\r\n\r\nHEAD /health/ready HTTP/1.1\r\nHost: a\r\n\r\n"
        yield (
            head + b"HEAD http://a/status HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"
        )
        yield head + b"POST /x?y=1 HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabcGET / HTTP/1.0\r\n\r\n"
        yield (
            head
            + b"PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nA: b\r\n\r\n"
        )
        yield head + b"GET / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nab"
        yield (
            head
            + b"CONNECT a:1 HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade, close\r\n\r\nx"
        )


def site(data: bytes) -> None:
    """A path, a query and credentials: whatever they are, the machine can answer what they ask for, and the
    answer is a page."""
    feed = Feed(data)
    target, authorization = (feed.piece().decode("latin-1") for _ in range(2))
    page = web_support.answer(SITE, target, host="127.0.0.1", authorization=authorization)
    check(page.code in (200, 400, 401, 404, 410, 503), f"{page.code} for {target!r}")
    if page.kind == JSON:
        msgspec.json.decode(page.body)


def _replied(words: Arguments) -> Reply:
    ledger = MACHINE.ledger
    if words == [b"~LEDGER"]:
        return summary(ledger, ledger.followers.in_order, [], Counter())
    if words == [b"~BOARD"]:
        SCAN.take(ClientRequest([words], True, 3, lambda _replies: None), 0.0)
        SCAN.advance()
        return OK
    return MACHINE.read(words, samples.START_MS)


def _site_seeds() -> Iterator[bytes]:
    user = b"Basic ZGVmYXVsdDp4"  # default:x
    yield piece(b"/") + piece(b"")
    yield piece(b"/f/w%2D1") + piece(user)
    yield piece(b"/api/v1/overview?since=3") + piece(user)
    yield piece(b"/api/v1/fleet?q=w+up&health=up&owner=&group=&sort=-name&page=2") + piece(user)
    yield piece(b"/api/v1/followers?cursor=1&count=20&state=active") + piece(user)
    for path in (b"members", b"followers/node-1", b"intervals?before=9&count=2", b"claims?before=9&count=2"):
        yield piece(b"/api/v1/" + path) + piece(b"")


class _ReadableMembership:
    """Checks that every node can read the configuration which a RAFT ADD would lead to."""

    def add_member(self, server: Server, _request: Request, _now: float, *, promote: bool) -> None:
        if server.id not in (1, 2, 3):  # the real Membership refuses a member
            changed = CONFIGURATION.with_learner(server, promote=promote)
            check(decode_configuration(encode_configuration(changed)) == changed, f"{server} cannot be read")


def raft_arguments(data: bytes) -> None:
    """The words of RAFT ADD, TRANSFER, REMOVE and BACKUP READ: an error that can be answered, or values that
    every node can read in the configuration."""
    feed = Feed(data)
    words = [b"RAFT", b"X"]
    while feed.more and len(words) < 10:
        words.append(feed.piece())
    if len(words) in (7, 8):
        _taken(lambda: raft_commands.add(_ReadableMembership(), ClientRequest([words], True, 2), 0.0))
    for word in words[2:4]:
        _taken(lambda word=word: raft_commands._parse_number(word, "id"))
        _taken(lambda word=word: raft_commands._parse_position(word))


def _taken[T](parse: Callable[[], T]) -> T | None:
    try:
        return parse()
    except RefusedError as error:
        _answerable(error.error)
        return None


def _raft_seeds() -> Iterator[bytes]:
    for line in (
        b"4 host 1 2 3",
        b"4 host 1 2 3 AUTO",
        b"12345678901 h 0 70000 -1",
        b"2 10.0.0.1 7102 7202 7302",
    ):
        yield b"".join(map(piece, line.split()))
    yield piece(b"123456789012345678") + piece(b"0")


def forward_reply(data: bytes) -> None:
    """What another node says of commands that were passed on: its error can be given to a client."""
    decoded = _codec.decode(data)
    if isinstance(decoded, ForwardReply) and decoded.error is not None:
        _answerable(Error(decoded.error))


TARGETS = (
    Target("site", site, (), _site_seeds, max_bytes=2000, bytes_per_byte=500),
    Target("http", http, (), _http_seeds, max_bytes=12_000, bytes_per_byte=500),
    Target("raft-arguments", raft_arguments, (), _raft_seeds, max_bytes=256),
    Target(
        "forward-reply",
        forward_reply,
        (MessageError,),
        lambda: [_payload(ForwardReply(7, [b"+OK\r\n"])), _payload(ForwardReply(7, [], "BUSY no\r\n+OK"))],
        packed=True,
        max_bytes=1024,
    ),
)
