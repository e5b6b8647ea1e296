"""A request and its reply over UDP or ICMP. A lost packet is no outage, so the request is repeated."""

from __future__ import annotations

import errno
import socket
import struct
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from super_node.checks.dial import failure, readable
from super_node.checks.guard import Address
from super_node.checks.result import ProbeError
from super_node.ledger.measurement.findings import FindingCode

TRIES = 4  # a fifth of the timeout apart
MOST_STRAYS = 100  # datagrams that answer no request
MOST_BYTES = 4096  # of a datagram
_SO_TIMESTAMP, _TIMEVAL = 29, struct.Struct("ll")  # of Linux; Python has no name for the option


class Reply(NamedTuple):
    """round_trip_s: without the time that the reply waited in the kernel."""

    request: bytes
    data: bytes
    round_trip_s: float


async def exchange(
    sock: socket.socket, address: Address, port: int, requests: Sequence[bytes], key: slice, wait_s: float
) -> Reply:
    """Send one request after another until any is answered, and close the socket. Raises ProbeError.

    key: the bytes of a request that its reply repeats. wait_s: the probe's timeout, which ends the wait."""
    sent: dict[bytes, tuple[bytes, float]] = {}
    strays, due = 0, 0.0
    try:
        sock.setblocking(False)
        with suppress(OSError):  # a sandbox may lack it
            sock.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMP, 1)
        sock.connect((str(address), port))
        while strays < MOST_STRAYS:
            if len(sent) < len(requests) and (now := time.monotonic()) >= due:
                sock.send(request := requests[len(sent)])
                sent[request[key]], due = (request, now), now + wait_s / (TRIES + 1)
            await readable(sock, due if len(sent) < len(requests) else None)
            with suppress(BlockingIOError):
                data, arrived_at = _receive(sock)
                if data[key] in sent:
                    request, sent_at = sent[data[key]]
                    return Reply(request, data, max(arrived_at - sent_at, 0))
                strays += 1
    except OSError as error:
        if error.errno == errno.EPERM:
            raise ProbeError(
                FindingCode.UNUSABLE, note="this node's firewall drops the request; allow it"
            ) from None
        raise failure(error, address, started=bool(sent) and error.errno != errno.ENOBUFS) from None
    finally:
        sock.close()
    raise ProbeError(FindingCode.NO_REPLY)


def _receive(sock: socket.socket) -> tuple[bytes, float]:
    """Return a datagram, and when the kernel received it by time.monotonic()."""
    data, stamps, _, _ = sock.recvmsg(MOST_BYTES, socket.CMSG_SPACE(_TIMEVAL.size))
    now, unread_s = time.monotonic(), 0.0
    for _, _, stamp in stamps:
        seconds, microseconds = _TIMEVAL.unpack(stamp)
        unread_s = max(time.time() - seconds - microseconds / 1e6, 0)
    return data, now - unread_s
