"""Runs single probes against services on loopback."""

from __future__ import annotations

import asyncio
import shlex
import socket
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from super_node.checks.dial import DialedConnection
from super_node.checks.probe import Prober
from super_node.checks.result import Result
from super_node.checks.rounds import Setup
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.descriptions import describe, name_part
from super_node.ledger.measurement.findings import FindingCode, split_status
from super_node.settings import CheckSettings
from tests.support.services import Answer

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
key_of = cache(lambda _name: ec.generate_private_key(ec.SECP256R1()))


def certificate(subject: str, issuer: str, days: int) -> bytes:
    """Return a PEM certificate with this many whole days left. A subject without a dot is a CA."""
    now, names = datetime.now(UTC), [x509.Name.from_rfc4514_string(f"CN={it}") for it in (issuer, subject)]
    times = now - timedelta(900), now + timedelta(days + 0.5)
    builder = x509.CertificateBuilder(
        *names, key_of(subject).public_key(), x509.random_serial_number(), *times
    )
    use = (
        x509.SubjectAlternativeName([x509.DNSName(subject)])
        if "." in subject
        else x509.BasicConstraints(True, None)
    )
    return builder.add_extension(use, False).sign(key_of(issuer), hashes.SHA256()).public_bytes(Encoding.PEM)


def days_noticed(result: Result) -> int | None:
    """Return the whole days in a finding's notice of a certificate, if it has one."""
    _, expiry = split_status(*result.for_finding())
    return None if expiry is None else expiry.hours // 24


def setup(networks: tuple[str, ...] = ("127.0.0.1",), ca: str = "", reference: tuple[str, ...] = ()) -> Setup:
    return Setup(CheckSettings(networks=networks, reference=reference), ca, 1)


def loopback(_host: str) -> list[str]:
    return ["127.0.0.1"]


def results(
    *checks: Check,
    ca: Path | None = None,
    wait_s: float = 20,
    extra_s: float = 0,
    resolve: Callable[[str], list[str]] = loopback,
    line: type[DialedConnection] = DialedConnection,
    networks: tuple[str, ...] = ("127.0.0.1",),
    reference: tuple[str, ...] = (),
) -> list[Result]:
    """Probe the checks in turn with one prober. Assert that no socket stays open and nothing raises."""
    lines, errors = [], []

    class Tracked(line):
        def __init__(self, family: int) -> None:
            super().__init__(family)
            lines.append(self)

    async def probe() -> list[Result]:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        prober = Prober(setup(networks, ca.read_text() if ca else "", reference), resolve, Tracked)
        return [await prober.probe(each, wait_s, extra_s) for each in checks]

    found = asyncio.run(probe())
    assert not errors and all(each.fileno() == -1 for each in lines)
    return found


def seen(check: Check, **options: object) -> tuple[FindingCode, int]:
    (result,) = results(check, **options)
    return result.saw, result.number


def endless(first: bytes, then: bytes, pause_s: float = 0) -> Answer:
    def answer(sock: socket.socket) -> None:
        sock.sendall(first)
        while True:
            sock.sendall(then)
            time.sleep(pause_s)

    return answer


def parsed(line: str) -> Check:
    """Return the check for the arguments of FOLLOWER CHECK, as a shell splits them."""
    url, *options = (each.encode() for each in shlex.split(line))
    return parse_check(url, options)


def saw(*lines: str, **options: object) -> list[str]:
    """Probe some checks, and return each result's public code, with the part of the check that has failed."""
    checks = list(map(parsed, lines))
    findings = [each.for_finding() for each in results(*checks, **options)]
    return [
        f"{describe(*it)[0]} {name_part(check, *it)}".strip()
        for check, it in zip(checks, findings, strict=True)
    ]
