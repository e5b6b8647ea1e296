"""The check type tls: complete a TLS handshake, judge the certificate, and continue as the type tcp does."""

from __future__ import annotations

import asyncio
import time

import pycurl

from super_node.checks.curl import Client, Handshake, Options
from super_node.checks.dial import Attempt, readable
from super_node.checks.result import Result
from super_node.checks.tcp import converse
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import FindingCode

_FULL_BUFFER_S = 0.01  # the pause before sending again


async def probe(check: Endpoint, target: Target, attempt: Attempt, client: Client) -> Result:
    """See probe.TypeProbe. The service's time is that of the text, or without TEXT that of the handshake."""
    line = await attempt.connect(target.host, target.port)
    if not (check.send or check.text):
        with Handshake(client, line, check, target, attempt) as handshake:
            return await handshake.perform()
    with Tunnel(client, line, check, target, attempt) as tunnel:
        result = await tunnel.perform()
        if result.saw is FindingCode.PASSED:
            began = time.monotonic()
            await converse(tunnel, check, attempt)
            if check.text:
                ended = time.monotonic()
                result.service_s = line.service_s(ended - began, ended)
        return result


class Tunnel(Handshake):
    """A TLS connection that stays open after perform(), as a tcp.ProbeStream."""

    def start(self, options: Options) -> asyncio.Future[None]:
        return super().start(options | {pycurl.FORBID_REUSE: 0})  # or libcurl closes it after the handshake

    async def transmit(self, data: bytes) -> None:
        """See DialedConnection.transmit."""
        while data:
            try:
                data = data[self.curl.send(data) :]
            except BlockingIOError:
                await asyncio.sleep(_FULL_BUFFER_S)
            except pycurl.error as error:
                raise ConnectionError from error

    async def receive(self, most: int = 65_536) -> bytes:
        """See DialedConnection.receive."""
        await asyncio.sleep(0)  # a service that never pauses must not stall the other probes
        while True:
            try:
                return bytes(self.curl.recv(most))
            except BlockingIOError:
                await readable(self.line)
            except pycurl.error as error:
                raise ConnectionError from error
