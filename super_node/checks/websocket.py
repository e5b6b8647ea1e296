"""The check types ws and wss: send the messages, and read replies until each condition is met by one of them.

libcurl does TLS and the upgrade, and wsproto the frames. A reply that meets no condition can be a greeting or
the confirmation of a subscription, so a probe with an unmet condition reads until its timeout.
"""

from __future__ import annotations

import asyncio
import json
import time
from contextlib import suppress

import pycurl
from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import CloseConnection, Event, Message, Ping, TextMessage
from wsproto.utilities import generate_accept_token, generate_nonce

from super_node.checks.content import LARGE_BODY, Body, Conditions, take_turn
from super_node.checks.curl import Client, CurlTransfer, header_lines, judge_expiry
from super_node.checks.dial import Attempt, DialedConnection
from super_node.checks.result import ProbeError, Result
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, FindingCode

MOST_FRAMES = 2000
FRAMES_IN_A_ROW = 50  # before the loop runs: a stall would cost other probes their results
_OLDEST_LIBCURL = 0x081000  # 8.16, the first that sends on a WebSocket from a read callback
_CLOSED = (pycurl.E_GOT_NOTHING, pycurl.E_SEND_ERROR, pycurl.E_RECV_ERROR)
_KEY = "Sec-WebSocket-Key"
_SWITCHING, _NORMAL_CLOSURE = 101, 1000
# A gateway upgrades before it contacts its backend. So a probe without messages and conditions listens for
# this long, or for this many messages. It sends no ping: a gateway would answer it, and some servers cannot.
LISTEN_S, LISTEN_MESSAGES = 0.5, 3
_SERVER_ERRORS = range(1011, 1015)  # close codes: internal error, restart, try again later, bad gateway
_WRONG_REQUEST = (-32700, -32600, -32601, -32602)  # JSON-RPC errors that the check's own message causes


async def probe(check: Endpoint, target: Target, attempt: Attempt, client: Client) -> Result:
    """See probe.TypeProbe."""
    if "ws" not in pycurl.version_info()[8] or pycurl.version_info()[2] < _OLDEST_LIBCURL:
        raise ProbeError(
            FindingCode.UNUSABLE,
            note="this node's libcurl is too old for WebSocket; install the wheel of pycurl",
        )
    with _Session(client, await client.connect(check, target, attempt), check, target, attempt) as session:
        return await session.perform()


def _is_rpc_failure(message: Body) -> bool:
    """Whether a reply is a JSON-RPC error that is the server's fault."""
    if len(message.data) < LARGE_BODY:
        with suppress(ValueError, RecursionError):
            match json.loads(message.data):
                case {"jsonrpc": "2.0", "error": {"code": code}}:
                    return code not in _WRONG_REQUEST
    return False


class _Session(CurlTransfer):
    protocol = "ws"

    def __init__(
        self, client: Client, line: DialedConnection, check: Endpoint, target: Target, attempt: Attempt
    ) -> None:
        super().__init__(client, line, check, target, attempt)
        self._frames = Connection(ConnectionType.CLIENT)
        self._received = Body(keep=True)
        self._unsent = b""
        self._has_news = asyncio.Event()
        self._key = {name.lower(): value.encode() for name, value in check.headers}.get(
            _KEY.lower(), generate_nonce()
        )
        self._is_switching = self._is_accepted = False
        self._upgraded_at = self._last_byte_at = 0.0
        self._parsed = self._frame_count = 0
        self._close_code: int | None = None

    async def perform(self) -> Result:
        """The service's time is that of the replies, or else that of the upgrade. Raises ProbeError."""
        check, info = self.check, self.curl.getinfo
        await self._upgrade()
        validity = self.validity()
        if check.send or check.text or check.paths:
            result = await self._converse()
        else:
            took_s = info(pycurl.STARTTRANSFER_TIME) - info(pycurl.PRETRANSFER_TIME)
            result = Result(FindingCode.PASSED, service_s=self.line.service_s(took_s, self._upgraded_at))
            self.attempt.if_late = judge_expiry(result, check, validity)
            if await self._breaks_off():
                result = Result(FindingCode.GARBLED, Fault.CLOSED_AT_ONCE)
        self.attempt.if_late = judge_expiry(result, check, validity)
        self._send(CloseConnection(_NORMAL_CLOSURE))
        await asyncio.sleep(0)  # libcurl sends it in the next iteration
        return result

    async def _upgrade(self) -> None:
        self.attempt.if_late = Result(FindingCode.STALLED, Fault.NO_RESPONSE)
        self._ended = self.start(
            {
                pycurl.WS_OPTIONS: pycurl.WS_RAW_MODE,
                pycurl.HTTPHEADER: header_lines(self.check, {_KEY: self._key.decode()}),
                pycurl.UPLOAD: 1,  # after the upgrade, libcurl sends what it reads
                pycurl.READFUNCTION: self._on_read,
            }
        )
        self._ended.add_done_callback(lambda _: self._has_news.set())
        await self._has_news.wait()
        if self._upgraded_at:
            if not self._is_accepted:  # libcurl takes any response with status 101
                raise ProbeError(FindingCode.GARBLED, Fault.WEBSOCKET)
            return
        if self.status() >= 200:
            raise ProbeError(FindingCode.NO_UPGRADE, self.status())
        error = self._ended.exception()
        fault = Fault.NO_RESPONSE if error and error.args[0] in _CLOSED else Fault.WEBSOCKET
        raise self.setup_failure(error) or ProbeError(FindingCode.GARBLED, fault)

    async def _breaks_off(self) -> bool:
        """Whether the service at once reports an error of its own, or hangs up without a word.

        Any other closure passes, because a healthy service may turn away a client that has not logged in."""
        with suppress(TimeoutError, ProbeError):
            async with asyncio.timeout(LISTEN_S):
                for received in range(LISTEN_MESSAGES):
                    if await self._next_message() is None:
                        return self._close_code in _SERVER_ERRORS if self._close_code else not received
        return False

    async def _converse(self) -> Result:
        conditions = Conditions(self.check, self.attempt.asked_at)
        result = Result(FindingCode.GARBLED, Fault.NO_MESSAGE)
        self.attempt.if_late = Result(FindingCode.STALLED, Fault.NO_MESSAGE)
        self._send(*map(TextMessage, self.check.messages))
        sent_at = time.monotonic()
        while (message := await self._next_message()) is not None:
            service_s = self.line.service_s(self._last_byte_at - sent_at, self._last_byte_at, self._parsed)
            await take_turn(message, self.attempt, self.client.judging)
            conditions.apply(message, also_listed=True)
            self.attempt.if_late = result = conditions.result()
            if not (self.check.text or self.check.paths) and _is_rpc_failure(message):
                self.attempt.if_late = result = Result(FindingCode.GARBLED, Fault.RPC_ERROR)
            if result.saw is FindingCode.PASSED:
                result.service_s = service_s
                break
        return result

    async def _next_message(self) -> Body | None:
        """Return a whole message, or None if the service has closed the WebSocket. Raises ProbeError."""
        message = Body(keep=True)
        while (event := await self._next_event()) is not None:
            if isinstance(event, CloseConnection):
                if self._frames.state is ConnectionState.OPEN:  # wsproto reports an invalid frame this way
                    raise ProbeError(FindingCode.GARBLED, Fault.WEBSOCKET)
                self._close_code = event.code
                break
            if isinstance(event, Ping):
                self._send(event.response())
            elif isinstance(event, Message):
                message.add(event.data.encode() if isinstance(event.data, str) else event.data)
                if event.message_finished:
                    return message
        return None

    async def _next_event(self) -> Event | None:
        self._frame_count += 1
        if self._frame_count % FRAMES_IN_A_ROW == 0:
            await asyncio.sleep(0)
        while self._frame_count <= MOST_FRAMES:
            if (event := next(self._frames.events(), None)) is not None:
                return event
            if unparsed := self._received.data[self._parsed :]:
                self._frames.receive_data(bytes(unparsed))
                self._parsed += len(unparsed)
            elif self._received.full:
                break
            elif self._ended.done():
                return None
            else:
                self._has_news.clear()
                await self._has_news.wait()
        raise ProbeError(FindingCode.UNMET, Fault.TOO_LARGE)

    def _send(self, *events: Event) -> None:
        if events and not self._ended.done():
            self._unsent += b"".join(map(self._frames.send, events))
            with suppress(pycurl.error):  # the connection is broken, which also ends the transfer
                self.curl.pause(pycurl.PAUSE_CONT)

    def _on_read(self, most: int) -> bytes | int:
        piece, self._unsent = self._unsent[:most], self._unsent[most:]
        return piece or pycurl.READFUNC_PAUSE

    def on_header(self, line: bytes) -> None:
        if line.startswith(b"http/"):
            self._is_switching = line.split()[1:2] == [b"%d" % _SWITCHING]
        elif line.startswith(b"sec-websocket-accept:"):
            self._is_accepted = line.partition(b":")[2].strip() == generate_accept_token(self._key).lower()
        elif self._is_switching and line.isspace():
            self._upgraded_at = time.monotonic()
            self._has_news.set()

    def on_body(self, piece: bytes) -> int | None:
        self._last_byte_at = time.monotonic()
        self._has_news.set()
        return self._received.add(piece)
