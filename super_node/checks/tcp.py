"""The check type tcp: connect, send SEND, and wait for TEXT."""

from __future__ import annotations

import time
from typing import Protocol

from super_node.checks.content import Body
from super_node.checks.curl import Client
from super_node.checks.dial import Attempt
from super_node.checks.result import ProbeError, Result
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, FindingCode, join_condition


class ProbeStream(Protocol):
    """A connection with or without TLS."""

    async def transmit(self, data: bytes) -> None:
        """See DialedConnection.transmit."""

    async def receive(self, most: int = ...) -> bytes:
        """See DialedConnection.receive."""


async def probe(check: Endpoint, target: Target, attempt: Attempt, _client: Client) -> Result:
    """See probe.TypeProbe. The service's time ends with the text, or without TEXT with the handshake."""
    with await attempt.connect(target.host, target.port) as line:
        began = time.monotonic()
        await converse(line, check, attempt)
        ended = time.monotonic()
        return Result(
            FindingCode.CONNECTED,
            service_s=line.service_s(ended - began if check.text else line.dial_s, ended),
        )


async def converse(stream: ProbeStream, check: Endpoint, attempt: Attempt) -> None:
    """Send SEND, and wait for each TEXT. Raises ProbeError."""
    attempt.if_late = Result(FindingCode.STALLED, Fault.TCP)
    try:
        if check.send:
            await stream.transmit(check.send.encode())
        body, missing = Body(keep=True), Result(FindingCode.NO_TEXT)
        for use, text in enumerate(check.texts):
            if check.more_text:
                attempt.if_late = missing = Result(FindingCode.UNMET, join_condition(Fault.NO_TEXT, use))
            if not await _receives(stream, body, text.encode()):
                raise ProbeError(missing.saw, missing.number)
    except OSError:
        raise ProbeError(FindingCode.GARBLED, Fault.TCP) from None


async def _receives(stream: ProbeStream, body: Body, text: bytes) -> bool:
    """Read until the body has the text, the stream ends or the size limit is reached."""
    searched = 0
    while body.data.find(text, searched) < 0:
        if body.full or not (piece := await stream.receive()):
            return False
        searched = max(len(body.data) - len(text), 0)
        body.add(piece)
    return True
