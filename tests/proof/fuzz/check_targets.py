"""The arguments of a health check, and the replies and certificates that its conditions read."""

from __future__ import annotations

import re
from pathlib import Path

import certifi

from super_node.checks.certificates import chain_link, der_of, public_key
from super_node.checks.content import Body, Conditions
from super_node.commands import RefusedError
from super_node.ledger.enrollment.roster import parse_settings
from super_node.ledger.measurement.check_parser import parse_change, words_keeping_secrets
from super_node.ledger.measurement.check_spelling import mistakes, words_as_meant
from super_node.ledger.measurement.check_types import Check
from super_node.runtime.rules import NEWEST
from tests.proof.fuzz.target import FuzzFailure, Target, check

_CHECKS = (
    b"https://a/ STATUS 2xx,401 TEXT a AND TEXT b AGE t 2m INSECURE CONNECT [::1]:8443 AND icmp://a",
    b"wss://me:pw@b/x?y SEND a SEND b JSON a == 1 JSON b >= 5 FRESH h 0 AGE t 1h PEERS x PIN " + b"AB:" * 32,
    b"grpcs://c/a.B/C HEADER K v AND KEEPSECRETS dns://d/_x.e?type=srv AND starttls://g:587 CERT 7d",
)
_MISSPELLED = (
    b"https://192.168.001.010/ JSON a != 'error' JSON b == False AND tls://a:1 SEND a TEXT b",
    b"icmp://::1 AND http://a/ JSON $.a !== None AGE $.time 2min",
)
_REPLIES = (
    b'{"a": 1, "t": "2026-01-02T03:04:05.6+01:00"}\n{"b": "0x10", "h": 1e3}',
    b'hi\n{"t": 1790000000123}',
)
_WEBSOCKET, _ = parse_change(_CHECKS[1].split())


def arguments(data: bytes) -> None:
    parsed, _ = parse_change(data.split(b" "))
    shown = parsed.shown(NEWEST)
    check(Check.from_shown(shown).shown(NEWEST) == shown, f"{shown} is read back changed")
    check(all(each.dialed.host for each in parsed.endpoints), "nothing to dial")
    if not any(each.url.endswith(" ") for each in parsed.endpoints):  # only a fragment preserves such a space
        again, keeping = parse_settings(words_keeping_secrets(parsed)).parse_check()
        kept = again.keeping_secrets(parsed, keeping)
        check(kept == parsed, f"{shown} is set again as {kept.shown(NEWEST)}")


def spelling(data: bytes) -> None:
    """Correcting the spelling never turns a valid check into an invalid check."""
    typed = data.split(b" ")
    meant = words_as_meant(typed)
    parse_change(typed)
    try:
        parsed, _ = parse_change(meant)
    except RefusedError as error:
        raise FuzzFailure(f"{typed} is rewritten to {meant}: {error}") from error
    check(all(text for endpoint in parsed.endpoints for _, text in mistakes(endpoint)), "an empty mistake")


def replies(data: bytes) -> None:
    conditions = Conditions(_WEBSOCKET, 1_790_000_000)
    for line in data.split(b"\n"):
        (reply := Body(keep=True)).add(line)
        conditions.apply(reply, also_listed=True)
    check(0 <= conditions.result().number < 1 << 12, "a number that leaves no room for a position")


def served_certificate(data: bytes) -> None:
    check(public_key(data) in data, "a key that is not in the certificate")
    chain_link(data)


def _public_cas() -> list[bytes]:
    pems = re.findall(rb"-----BEGIN[^#]+", Path(certifi.where()).read_bytes())
    return [der_of(pem) for pem in pems[:5]]


TARGETS = (
    Target("check-certificate", served_certificate, (ValueError,), _public_cas),
    Target("check-arguments", arguments, (RefusedError,), lambda: _CHECKS, max_bytes=1024),
    Target("check-spelling", spelling, (RefusedError,), lambda: _CHECKS + _MISSPELLED, max_bytes=1024),
    Target("check-replies", replies, (), lambda: _REPLIES, max_bytes=1024, bytes_per_byte=2000),
)
