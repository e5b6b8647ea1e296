"""The check type starttls: ask a mail server to start TLS, and continue as the type tls does.

The greeting shows whether the server speaks SMTP (RFC 3207), IMAP or POP3 (RFC 2595).
"""

from __future__ import annotations

import asyncio
import re

from super_node.checks.curl import Client, Handshake
from super_node.checks.dial import Attempt, Line
from super_node.checks.result import ProbeError, Result
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, Saw

MOST_REPLY_BYTES = 8192
# By the start of the greeting: each command, and the start of its reply's last line.
_DIALOGUES = {
    b"220": (("EHLO [{}]", b"250"), ("STARTTLS", b"220")),
    b"* OK": (("A STARTTLS", b"A OK"),),
    b"+OK": (("STLS", b"+OK"),),
}
_GREETING_GOES_ON = re.compile(rb"\d{3}-")
_REPLY_GOES_ON = re.compile(rb"\d{3}-|\* ")


async def probe(check: Endpoint, target: Target, attempt: Attempt, client: Client) -> Result:
    """See probe.TypeProbe. Only the handshake is the service's time: servers delay greetings on purpose."""
    with await attempt.connect(target.host, target.port) as line:
        attempt.if_late = Result(Saw.STALLED, Fault.STARTTLS)
        try:
            is_ready = await _request_tls(line)
        except OSError:
            is_ready = False
        if not is_ready:
            raise ProbeError(Saw.GARBLED, Fault.STARTTLS)
        with Handshake(client, line, check, target, attempt) as handshake:
            return await handshake.perform()


async def _request_tls(line: Line) -> bool:
    greeting, own = await _last_line(line, _GREETING_GOES_ON), line.getsockname()[0]
    dialogue = next((each for start, each in _DIALOGUES.items() if greeting.startswith(start)), ())
    for command, wanted in dialogue:
        text = command.format(f"IPv6:{own}" if ":" in own else own) + "\r\n"
        await asyncio.get_running_loop().sock_sendall(line, text.encode())
        if not (await _last_line(line, _REPLY_GOES_ON)).startswith(wanted):
            return False
    return bool(dialogue)


async def _last_line(line: Line, goes_on: re.Pattern[bytes]) -> bytes:
    """Return the last line of a reply in upper case, or nothing if the reply breaks off or is too long."""
    rest, left = b"", MOST_REPLY_BYTES
    while left and (piece := await line.receive(left)):
        left -= len(piece)
        *lines, rest = (rest + piece).split(b"\n")
        for each in lines:
            if not goes_on.match(each):
                return each.upper()
    return b""
