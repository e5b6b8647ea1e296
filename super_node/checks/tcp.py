"""The check type tcp: connect, send SEND, and wait for TEXT."""

from __future__ import annotations

import asyncio
import time

from super_node.checks.content import Body
from super_node.checks.dial import Attempt, Line
from super_node.checks.result import Result
from super_node.checks.rounds import Setup
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, Saw


class Probe:
    """See TypeProbe."""

    def __init__(self, setup: Setup) -> None:
        pass

    async def run(self, check: Endpoint, target: Target, attempt: Attempt) -> Result:
        """The service's time ends with the text, or without TEXT with the handshake."""
        with await attempt.connect(target.host, target.port) as line:
            attempt.if_late, began = Result(Saw.STALLED, Fault.TCP), time.monotonic()
            try:
                if check.send:
                    await asyncio.get_running_loop().sock_sendall(line, check.send.encode())
                if check.text and not await _receives(line, check.text.encode()):
                    return Result(Saw.NO_TEXT)
            except OSError:
                return Result(Saw.GARBLED, Fault.TCP)
            ended = time.monotonic()
            took_s = (ended - began if check.text else line.dial_s) - line.unread_s(ended)
            return Result(Saw.CONNECTED, service_s=max(took_s - line.round_trip_s, 0))


async def _receives(line: Line, text: bytes) -> bool:
    """Read until the text arrives, the stream ends or the size limit is reached."""
    body = Body(keep=True)
    while not body.full and (piece := await asyncio.get_running_loop().sock_recv(line, 65_536)):
        searched = max(len(body.data) - len(text), 0)
        body.add(piece)
        if body.data.find(text, searched) >= 0:
            return True
    return False
