"""The check type tcp: connect, send SEND, and wait for TEXT."""

from __future__ import annotations

import asyncio
import time

from super_node.checks.content import Body
from super_node.checks.curl import Client
from super_node.checks.dial import Attempt, Line
from super_node.checks.result import Result
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, Saw, join_condition


async def probe(check: Endpoint, target: Target, attempt: Attempt, _client: Client) -> Result:
    """See probe.TypeProbe. The service's time ends with the text, or without TEXT with the handshake."""
    with await attempt.connect(target.host, target.port) as line:
        attempt.if_late, began = Result(Saw.STALLED, Fault.TCP), time.monotonic()
        try:
            if check.send:
                await asyncio.get_running_loop().sock_sendall(line, check.send.encode())
            body, missing = Body(keep=True), Result(Saw.NO_TEXT)
            for use, text in enumerate(check.texts):
                if check.more_text:
                    attempt.if_late = missing = Result(Saw.UNMET, join_condition(Fault.NO_TEXT, use))
                if not await _receives(line, body, text.encode()):
                    return missing
        except OSError:
            return Result(Saw.GARBLED, Fault.TCP)
        ended = time.monotonic()
        return Result(
            Saw.CONNECTED, service_s=line.service_s(ended - began if check.text else line.dial_s, ended)
        )


async def _receives(line: Line, body: Body, text: bytes) -> bool:
    """Read until the body has the text, the stream ends or the size limit is reached."""
    searched = 0
    while body.data.find(text, searched) < 0:
        if body.full or not (piece := await line.receive()):
            return False
        searched = max(len(body.data) - len(text), 0)
        body.add(piece)
    return True
