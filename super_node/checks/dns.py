"""The check type dns: ask a name server one question over UDP, and over TCP if the answer is truncated."""

from __future__ import annotations

import os
import socket
from functools import lru_cache
from ipaddress import ip_address

import dns.exception
import dns.message
from dns.rcode import FORMERR, NOTIMP
from dns.rdata import Rdata
from dns.rdatatype import AAAA, SOA, A
from dns.rdtypes.txtbase import TXTBase

from super_node.checks.content import JSON_CPU_S, cpu_limit
from super_node.checks.curl import Client
from super_node.checks.datagrams import TRIES, Reply, exchange
from super_node.checks.dial import Attempt, failure
from super_node.checks.guard import Address
from super_node.checks.host_names import ascii_host
from super_node.checks.result import ProbeError, Result
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import Fault, FindingCode, join_condition

UDP_BYTES = 1232  # the usual limit, with which no packet is fragmented
_ID = slice(0, 2)
_TRUNCATED = 0x02  # in a message's third byte
_RESPONSE_CODE = 0x0F  # in the fourth


async def probe(check: Endpoint, target: Target, attempt: Attempt, _client: Client) -> Result:
    """See probe.TypeProbe. The service's time is the round trip over UDP."""
    query, wire = _query(target.path, with_edns=True)
    reply = await _over_udp(wire, target, attempt)
    code = int.from_bytes(reply.data[3:4]) & _RESPONSE_CODE
    if code in (FORMERR, NOTIMP):  # the server may lack EDNS (RFC 6891, 7)
        query, wire = _query(target.path, with_edns=False)
        reply = await _over_udp(wire, target, attempt)
    request, data, round_trip_s = reply
    if int.from_bytes(data[2:3]) & _TRUNCATED:
        data = await _over_tcp(request, target, attempt)
    result = judge(check, query, data)
    result.service_s = round_trip_s
    return result


async def _over_udp(wire: bytes, target: Target, attempt: Attempt) -> Reply:
    requests = [os.urandom(1) + bytes([number]) + wire[2:] for number in range(TRIES)]

    async def ask(address: Address, port: int) -> Reply:
        try:
            sock = socket.socket(
                socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM
            )
        except OSError as error:
            raise failure(error, address, started=False) from None
        return await exchange(sock, address, port, requests, _ID, attempt.wait_s)

    return await attempt.reach(target.host, target.port, ask, FindingCode.NO_REPLY)


@lru_cache(maxsize=1000)
def _query(path: str, *, with_edns: bool) -> tuple[dns.message.Message, bytes]:
    """Return the query for /NAME?type=TYPE, and its bytes. Raises ProbeError."""
    name, _, kind = path[1:].partition("?")
    try:
        name = name if name == "." else ascii_host(name)
        query = dns.message.make_query(name, kind.partition("=")[2] or "A", id=0)
    except ValueError, dns.exception.DNSException:
        raise ProbeError(
            FindingCode.UNUSABLE, note="its check asks for an invalid name; set it again"
        ) from None
    if with_edns:
        query.use_edns(0, payload=UDP_BYTES)
    return query, query.to_wire()


async def _over_tcp(request: bytes, target: Target, attempt: Attempt) -> bytes:
    """Return the reply as far as it arrives. Each message follows its length in two bytes."""
    with await attempt.connect(target.host, target.port) as line:
        attempt.if_late, data = Result(FindingCode.STALLED, Fault.DNS), bytearray()
        try:
            await line.transmit(len(request).to_bytes(2) + request)
            while len(data) < 2 + int.from_bytes(data[:2]) and (piece := await line.receive()):
                data += piece
        except OSError:
            return b""
        return bytes(data[2:])


def judge(check: Endpoint, query: dns.message.Message, data: bytes) -> Result:
    """Return the result for a reply, whatever its id."""
    try:
        with cpu_limit(JSON_CPU_S):
            reply = dns.message.from_wire(b"\0\0" + data[2:], one_rr_per_rrset=True, ignore_trailing=True)
            records = [record for each in reply.answer for record in each]
            found = [any(_has(record, text) for record in records) for text in check.texts]
    except Exception:  # noqa: BLE001 - whatever the reply causes is the service's miss, and no abstention
        return Result(FindingCode.GARBLED, Fault.DNS)
    if not query.is_response(reply):
        return Result(FindingCode.GARBLED, Fault.DNS)
    # An alias alone is a full answer from a server that lacks the target's zone. With an SOA record, the
    # server states that the target has no such record (RFC 2308, 2.2).
    has_type = any(each.rdtype == query.question[0].rdtype for each in records)
    is_denied = not has_type and any(each.rdtype == SOA for each in reply.authority)
    if reply.rcode() or not records or is_denied:
        return Result(FindingCode.DNS_ERROR, reply.rcode())
    if not all(found):
        return Result(FindingCode.UNMET, join_condition(Fault.NO_TEXT, found.index(False)))
    return Result(FindingCode.PASSED)


def _has(record: Rdata, text: str) -> bool:
    """Whether a record is this address, or contains this text. 10.0.0.12 does not pass for 10.0.0.1."""
    if record.rdtype in (A, AAAA):
        try:
            return ip_address(text) == ip_address(record.to_text())
        except ValueError:
            return False
    if isinstance(record, TXTBase):  # a long text is split into several strings
        return text.encode() in b"".join(record.strings)
    return text.lower() in record.to_text().lower()
