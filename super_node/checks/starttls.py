"""The check type starttls: ask a mail server to start TLS, judge the certificate, and log out.

The greeting shows whether the server speaks SMTP (RFC 3207), IMAP or POP3 (RFC 2595).
"""

from __future__ import annotations

import asyncio
import re
from contextlib import suppress
from typing import NamedTuple

from super_node.checks.curl import Client
from super_node.checks.dial import Attempt, DialedConnection
from super_node.checks.result import Result
from super_node.checks.tcp import ProbeStream
from super_node.checks.tls import Tunnel
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, FindingCode

MOST_REPLY_BYTES = 8192
LOGOUT_S = 1.0  # the longest wait for the reply to the last command


class _Dialogue(NamedTuple):
    """steps: each command up to the handshake, and the start of its reply's last line."""

    steps: tuple[tuple[str, bytes], ...]
    logout: bytes


# By the start of the greeting.
_DIALOGUES = {
    b"220": _Dialogue((("EHLO [{}]", b"250"), ("STARTTLS", b"220")), b"QUIT\r\n"),
    b"* OK": _Dialogue((("A STARTTLS", b"A OK"),), b"B LOGOUT\r\n"),
    b"+OK": _Dialogue((("STLS", b"+OK"),), b"QUIT\r\n"),
}
_GREETING_GOES_ON = re.compile(rb"\d{3}-")
_REPLY_GOES_ON = re.compile(rb"\d{3}-|\* ")


async def probe(check: Endpoint, target: Target, attempt: Attempt, client: Client) -> Result:
    """See probe.TypeProbe. Only the handshake is the service's time: servers delay greetings on purpose."""
    with await attempt.connect(target.host, target.port) as line:
        attempt.if_late = Result(FindingCode.STALLED, Fault.STARTTLS)
        refused = Result(FindingCode.GARBLED, Fault.STARTTLS)
        try:
            greeting = await _last_line(line, _GREETING_GOES_ON)
            dialogue = next((each for start, each in _DIALOGUES.items() if greeting.startswith(start)), None)
            if dialogue is None:
                return refused
            if not await _request_tls(line, dialogue):
                attempt.if_late = refused
                await _log_out(line, dialogue)
                return refused
        except OSError:
            return refused
        with Tunnel(client, line, check, target, attempt) as tunnel:
            attempt.if_late = result = await tunnel.perform()
            await _log_out(tunnel, dialogue)
            return result


async def _request_tls(line: DialedConnection, dialogue: _Dialogue) -> bool:
    own = line.getsockname()[0]
    for command, wanted in dialogue.steps:
        await line.transmit(command.format(f"IPv6:{own}" if ":" in own else own).encode() + b"\r\n")
        if not (await _last_line(line, _REPLY_GOES_ON)).startswith(wanted):
            return False
    return True


async def _log_out(stream: ProbeStream, dialogue: _Dialogue) -> None:
    """Servers ban clients that keep hanging up (RFC 5321, 4.1.1.10). The reply does not affect the result."""
    with suppress(OSError, TimeoutError):
        async with asyncio.timeout(LOGOUT_S):
            await stream.transmit(dialogue.logout)
            await _last_line(stream, _REPLY_GOES_ON)


async def _last_line(stream: ProbeStream, goes_on: re.Pattern[bytes]) -> bytes:
    """Return the last line of a reply in upper case, or nothing if the reply breaks off or is too long."""
    rest, left = b"", MOST_REPLY_BYTES
    while left and (piece := await stream.receive(left)):
        left -= len(piece)
        *lines, rest = (rest + piece).split(b"\n")
        for each in lines:
            if not goes_on.match(each):
                return each.upper()
    return b""
