"""The check type icmp: send echo requests until one is answered.

Linux's ping sockets need no privilege. The kernel fills in the identifier and the checksum, and delivers only
the replies to this socket.
"""

from __future__ import annotations

import errno
import os
import socket
import struct

from super_node.checks.curl import Client
from super_node.checks.datagrams import TRIES, Reply, exchange
from super_node.checks.dial import Attempt, failure
from super_node.checks.guard import Address
from super_node.checks.result import ProbeError, Result
from super_node.ledger.measurement.check_types import Endpoint, Target
from super_node.ledger.measurement.findings import FindingCode

_ECHO = struct.Struct(">B5xH16s")  # type, sequence number, data
_SEQUENCE_AND_DATA = slice(6, _ECHO.size)
# By IP version: the family, the protocol, and the type of an echo request.
_VERSIONS = {4: (socket.AF_INET, socket.IPPROTO_ICMP, 8), 6: (socket.AF_INET6, socket.IPPROTO_ICMPV6, 128)}
_NOT_ALLOWED = (errno.EACCES, errno.EPERM, errno.EPROTONOSUPPORT)


async def probe(_check: Endpoint, target: Target, attempt: Attempt, _client: Client) -> Result:
    """See probe.TypeProbe. The service's time is the round trip."""

    async def ping(address: Address, _port: int) -> Reply:
        (family, protocol, kind), data = _VERSIONS[address.version], os.urandom(16)
        try:
            sock = socket.socket(family, socket.SOCK_DGRAM, protocol)
        except OSError as error:
            raise _not_allowed() if error.errno in _NOT_ALLOWED else failure(error, address, False) from None
        requests = [_ECHO.pack(kind, number, data) for number in range(TRIES)]
        return await exchange(sock, address, 0, requests, _SEQUENCE_AND_DATA, attempt.wait_s)

    reply = await attempt.reach(target.host, 0, ping, FindingCode.NO_REPLY)
    return Result(FindingCode.PASSED, service_s=reply.round_trip_s)


def _not_allowed() -> ProbeError:
    setting = f'net.ipv4.ping_group_range="{os.getegid()} {os.getegid()}"'
    note = f"this node may not send pings; allow its group with `sysctl -w {setting}`, and in /etc/sysctl.d"
    return ProbeError(FindingCode.UNUSABLE, note=note)
