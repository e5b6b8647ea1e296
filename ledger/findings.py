"""What the nodes have found when they tested a follower, and what a majority of them makes of its turn.

A finding is a code and three numbers, packed as FINDING. It has no text, so nothing that a tested machine
says gets into the log.
"""

from __future__ import annotations

import struct
from enum import IntEnum

FINDING = struct.Struct("<BHIH")  # Saw; its number; ms from the interval's opening to the test; ms it took


class Saw(IntEnum):
    """What one node saw in one test. The values stand in the log."""

    # The node could not test.
    NOTHING = 0  # the leader has no word from it
    FORBIDDEN = 1  # its checks.networks do not have the address
    BUSY = 2  # it had no time or no socket left, or stood still itself
    # The follower passed.
    STATUS = 10  # number: the status
    CONNECTED = 11
    PONG = 12
    # It answered, but not as it should.
    WRONG_STATUS = 20  # number: the status
    NO_TEXT = 21  # likewise
    SLOW = 22  # likewise; 0 for tcp
    CERTIFICATE_ENDS = 23  # number: whole days left
    BAD_CERTIFICATE = 24  # number: OpenSSL's X509_V_ERR
    GARBLED = 25  # it took the connection, and then closed it or spoke no TLS or no HTTP
    STALLED = 26  # it took the connection, and the time ran out
    # Nothing answered.
    REFUSED = 30
    TIMEOUT = 31
    NO_ROUTE = 32
    NO_ADDRESS = 33  # the name was not resolved
    NO_PONG = 34


def pack(saw: Saw, number: int, after_ms: float, took_ms: float) -> bytes:
    """One finding. A number that does not fit becomes the nearest that does."""
    number, after, took = max(number, 0), max(round(after_ms), 0), max(round(took_ms), 0)
    return FINDING.pack(saw, min(number, 0xFFFF), min(after, 0xFFFF_FFFF), min(took, 0xFFFF))
