"""The check type tls: complete a TLS handshake, and judge the certificate."""

from __future__ import annotations

from super_node.checks.curl import Client, Handshake
from super_node.checks.dial import Attempt
from super_node.checks.result import Result
from super_node.ledger.measurement.check_types import Endpoint, Target


async def probe(check: Endpoint, target: Target, attempt: Attempt, client: Client) -> Result:
    """See probe.TypeProbe."""
    line = await attempt.connect(target.host, target.port)
    with Handshake(client, line, check, target, attempt) as handshake:
        return await handshake.perform()
