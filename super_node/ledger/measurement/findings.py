"""The nodes' findings about a follower, and the majority vote that decides its turn.

A finding is a code and three numbers, packed as FINDING. It has no text, so nothing that a tested machine
says gets into the log.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from functools import cache, cached_property
from itertools import compress, count, repeat
from typing import NamedTuple

import msgspec

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.enrollment.followers import EXCUSED, HIT, MISSED

# A code; its number; ms from the interval's opening to the probe, negative if the probe ran in the tail of
# the interval before; the service's response time in ms, or without a response how long the probe took.
FINDING = struct.Struct("<BHiH")


class FindingCode(IntEnum):
    """What one node saw in one test. The values stand in the log."""

    # The node could not test.
    NOTHING = 0  # the leader has no word from it
    FORBIDDEN = 1  # its checks.networks do not have the address
    BUSY = 2  # it had no time or no socket left, or stood still itself
    UNDIALABLE = 3  # it cannot dial the address: it has no IPv6, for example
    OFFLINE = 4  # its own network or resolver does not work
    UNUSABLE = 5  # it cannot apply the check: the host or a path is invalid, or secrets or CAs are missing
    # The follower passed.
    STATUS = 10  # number: see join_status
    CONNECTED = 11
    PONG = 12
    PASSED = 13  # another type, or several checks. number: join_status with join_count, or with 0
    PARTLY_PASSED = 14  # all checks that the node could run. number: join_status with join_skipped
    # It answered, but not as it should.
    WRONG_STATUS = 20  # number: the status, perhaps with LEAVES_TLS or WITHHELD
    NO_TEXT = 21  # number: the status; 0 for tcp
    SLOW = 22  # likewise
    CERTIFICATE_ENDS = 23  # number: whole days left
    BAD_CERTIFICATE = 24  # number: OpenSSL's X509_V_ERR
    GARBLED = 25  # it took the connection, and then closed it or broke the protocol. number: a Fault or 0
    STALLED = 26  # it took the connection, and the time ran out. number: a Fault or 0
    WRONG_JSON = 27  # number: a Fault
    STALE = 28  # number: by how much its value is behind the median, rounded up
    # Nothing answered. number: REFERENCE_ANSWERED or 0.
    REFUSED = 30
    TIMEOUT = 31
    NO_ROUTE = 32
    NO_ADDRESS = 33  # the name was not resolved
    NO_PONG = 34
    NO_REPLY = 35  # to a datagram
    # It answered, but not as it should: the codes of Rules.CHECK_TYPES.
    UNMET = 40  # a condition. number: see join_condition
    BEHIND = 41  # STALE for any type, and with room for a position
    GRPC_STATUS = 42  # number: the status
    NOT_SERVING = 43  # according to gRPC's health service
    DNS_ERROR = 44  # number: the response code; 0 if there is no record of the type
    WRONG_PIN = 45
    NO_UPGRADE = 46  # to a WebSocket. number: the HTTP status


class Fault(IntEnum):
    """The detail of GARBLED, STALLED, WRONG_JSON or UNMET. The values are stored in the log."""

    TCP = 1  # while a tcp check sent or waited for its text, or a stream lacked its text
    TLS = 2  # in the handshake
    NO_RESPONSE = 3
    HTTP = 4  # the response is not valid HTTP
    INCOMPLETE = 5  # the body
    ENCODING = 6  # the body cannot be decompressed
    REDIRECT = 7  # to an invalid URL
    NOT_JSON = 8
    TOO_LARGE = 9  # or too costly to evaluate
    NO_PATH = 10
    WRONG_VALUE = 11
    NO_NUMBER = 12  # at the path of FRESH
    NO_TEXT = 13
    NO_TIME = 14  # at the path of AGE
    TOO_OLD = 15
    IN_FUTURE = 16
    NO_MESSAGE = 17  # on a WebSocket
    WEBSOCKET = 18  # the protocol is broken, or is another one
    GRPC = 19
    DNS = 20
    STARTTLS = 21
    CLOSED_AT_ONCE = 22  # a WebSocket
    RPC_ERROR = 23


REFERENCE_ANSWERED = 1  # the node reached one of its checks.reference at that time, so its network works
# The number of FORBIDDEN and UNDIALABLE since Rules.PARTIAL_CHECKS: see checks/last_addresses.py.
NOT_MOVED, MOVED = 1, 2
JOINED_LATE = 1  # the number of BUSY since Rules.LATE_STARTS: the node had too little of the interval left
# The log has indexes into this tuple.
SKIPPED = (FindingCode.FORBIDDEN, FindingCode.UNDIALABLE, FindingCode.OFFLINE, FindingCode.UNUSABLE)
CERTIFICATE_NOTICE_DAYS = 14  # the earliest notice before a certificate fails the check
_STATUS_BITS, _FAULT_BITS, _NUMBER_BITS = 10, 6, 12
_POSITION_BITS = 8  # one for each check of a service
LARGEST_NUMBER = (1 << _NUMBER_BITS) - 1  # beside a position
# Flags beside the status of WRONG_STATUS, since Rules.FINDING_DETAILS.
LEAVES_TLS = 1 << _STATUS_BITS  # the redirect was not followed, because it would send a secret without TLS
WITHHELD = 2 << _STATUS_BITS  # a redirect has led to another origin, which got no headers and no password
# Above the status, 1 to 14 mean 0 to 13 days. Since Rules.FINDING_DETAILS, 15 to 62 mean 0 to 47 hours.
_FIRST_HOUR = CERTIFICATE_NOTICE_DAYS + 1
EXACT_HOURS = 48
_COUNT_BITS = 4


class Expiry(NamedTuple):
    """A certificate that will soon fail its check: in at least `hours`, and less than `hours + precision`."""

    hours: int
    precision: int
    position: int  # which of several checks, from 1; 0 for the only check, or if a check was skipped


def join_status(status: int, certificate_hours: int | None) -> int:
    """Return the number of a pass.

    certificate_hours: for how many more whole hours a certificate passes the check, if its notice is due."""
    if certificate_hours is None:
        return status
    if certificate_hours < EXACT_HOURS:
        return (_FIRST_HOUR + max(certificate_hours, 0)) << _STATUS_BITS | status
    return min(certificate_hours // 24 + 1, CERTIFICATE_NOTICE_DAYS) << _STATUS_BITS | status


def join_count(checks: int, position: int) -> int:
    """Return the status of FindingCode.PASSED. position: the check with the expiring certificate, or 0."""
    return position << _COUNT_BITS | checks


def split_status(code: int, number: int) -> tuple[int, Expiry | None]:
    """Return the status of a pass, or its count of checks, and the certificate that expires soon."""
    time_left, status = divmod(number, 1 << _STATUS_BITS)
    if not time_left:
        return status, None

    position = 0
    if code == FindingCode.PASSED:
        position, status = divmod(status, 1 << _COUNT_BITS)
    if time_left >= _FIRST_HOUR:
        return status, Expiry(time_left - _FIRST_HOUR, 1, position)
    return status, Expiry(24 * (time_left - 1), 24, position)


def without_details(finding: bytes) -> bytes:
    """Return a packed finding as the rules before Rules.FINDING_DETAILS know it."""
    code, number, delay_ms, duration_ms = FINDING.unpack(finding)
    if code == FindingCode.WRONG_STATUS:
        number &= ~(LEAVES_TLS | WITHHELD)
    elif code in PASSED:
        number, expiry = split_status(code, number)
        if expiry is not None:
            number |= (expiry.hours // 24 + 1) << _STATUS_BITS
    return FINDING.pack(code, number, delay_ms, duration_ms)


def join_skipped(cause: FindingCode, positions: Iterable[int]) -> int:
    """Return which checks a node could not run, counted from 1, and the cause for the first of them."""
    cause_bits = SKIPPED.index(cause) << _POSITION_BITS
    skipped_bits = sum(1 << (position - 1) for position in positions)
    return cause_bits | skipped_bits


def split_skipped(number: int) -> tuple[FindingCode, list[int]]:
    """Return the two values of join_skipped from the number of FindingCode.PARTLY_PASSED."""
    cause = SKIPPED[split_status(FindingCode.PARTLY_PASSED, number)[0] >> _POSITION_BITS]
    return cause, [bit + 1 for bit in range(_POSITION_BITS) if number >> bit & 1]


def join_condition(fault: Fault, use: int) -> int:
    """Return the number of FindingCode.UNMET. use: which TEXT or JSON has failed, from 0."""
    return use << _FAULT_BITS | fault


def split_condition(number: int) -> tuple[int, int]:
    """Return the two values that join_condition has included."""
    return number % (1 << _FAULT_BITS), number >> _FAULT_BITS


def join_position(position: int, number: int) -> int:
    """Return the number of a finding that is not a pass. position: which of several checks, from 1."""
    return position << _NUMBER_BITS | min(max(number, 0), LARGEST_NUMBER)


def split_position(code: int, number: int) -> tuple[int, int]:
    """Return the two values that join_position has included. The position of a service's only check is 0."""
    return (0, number) if code in PASSED or code == FindingCode.STALE else divmod(number, 1 << _NUMBER_BITS)


def pack(saw: FindingCode, number: int, after_ms: float, took_ms: float) -> bytes:
    """Return one packed finding. Each number is clamped to the range of its field."""
    number = min(max(number, 0), 0xFFFF)
    delay_ms = min(max(round(after_ms), -(2**31)), 2**31 - 1)
    duration_ms = min(max(round(took_ms), 0), 0xFFFF)
    return FINDING.pack(saw, number, delay_ms, duration_ms)


PASSED = frozenset(each for each in FindingCode if FindingCode.STATUS <= each < FindingCode.WRONG_STATUS)
FAILED = frozenset(each for each in FindingCode if each >= FindingCode.WRONG_STATUS)
NOT_DIALED = frozenset((FindingCode.FORBIDDEN, FindingCode.UNDIALABLE))
SILENT = frozenset(
    (
        FindingCode.REFUSED,
        FindingCode.TIMEOUT,
        FindingCode.NO_ROUTE,
        FindingCode.NO_ADDRESS,
        FindingCode.NO_PONG,
        FindingCode.NO_REPLY,
    )
)
RESPONDED = (PASSED | FAILED) - SILENT
_OF_SERVICES = (PASSED | FAILED) - {FindingCode.PONG, FindingCode.NO_PONG}
_NO_SERVICE_TESTED = bytes(set(range(256)) - _OF_SERVICES)
_NOTHING = pack(FindingCode.NOTHING, 0, 0, 0)


class Findings(msgspec.Struct, frozen=True, array_like=True, dict=True):
    """Those of one interval, as ~CLOSE has them. by_node: of every voting node a finding for each name."""

    names: list[str]
    by_node: dict[int, bytes]

    @classmethod
    def of(cls, names: Sequence[str], found: Mapping[int, Mapping[str, bytes]]) -> Findings:
        """found: by voting node and follower, as far as the leader has word."""
        by_node = {node: b"".join(map(found[node].get, names, repeat(_NOTHING))) for node in sorted(found)}
        return cls(list(names), by_node)

    @classmethod
    def decode(cls, data: bytes) -> Findings:
        """Raises ValueError."""
        findings = msgspec.msgpack.decode(data, type=Findings)
        if any(len(each) != len(findings.names) * FINDING.size for each in findings.by_node.values()):
            raise ValueError("each node needs one finding for each name")
        return findings

    @cached_property
    def places(self) -> dict[str, int]:
        """The index of each name."""
        return dict(zip(self.names, count()))

    @cached_property
    def is_member(self) -> bytes:
        """For each name, whether it is a member's."""
        return bytes(map(str.startswith, self.names, repeat(MEMBER_PREFIX)))

    def codes(self) -> Iterator[tuple[int, ...]]:
        """Yield for each name what the nodes saw, in the order of by_node."""
        return zip(*(each[:: FINDING.size] for each in self.by_node.values()), strict=True)

    def delays_ms(self, name: str) -> list[int]:
        """Return how long after the interval's opening each node probed a service, if it did."""
        offset = self.places[name] * FINDING.size
        findings = [FINDING.unpack_from(packed, offset) for packed in self.by_node.values()]
        return [delay_ms for code, _, delay_ms, _ in findings if code != FindingCode.NOTHING]

    def cut_off(self) -> list[int]:
        """Return the nodes that have probed services, but reached neither a service nor a reference.

        If no node has reached anything, a node is cut off only if it has probed several services, and none
        has refused the connection. A refusal shows that the network works, and a single silent service is
        more likely down than all nodes cut off."""
        service_codes = {}  # by node, if it has probed any service
        for node, packed in self.by_node.items():
            if codes := packed[:: FINDING.size].translate(None, _NO_SERVICE_TESTED):
                service_codes[node] = codes

        silent = [node for node, codes in service_codes.items() if RESPONDED.isdisjoint(codes)]
        reached_nothing = [node for node in silent if not self._reached_reference(node)]
        if len(reached_nothing) < len(service_codes):
            return reached_nothing

        probed_several = [node for node in reached_nothing if len(service_codes[node]) > 1]
        return [node for node in probed_several if FindingCode.REFUSED not in service_codes[node]]

    def _reached_reference(self, node: int) -> bool:
        findings = FINDING.iter_unpack(self.by_node[node])
        return any(
            number & LARGEST_NUMBER == REFERENCE_ANSWERED and code in SILENT
            for code, number, _, _ in findings
        )

    def outcomes(self, cut_off: Sequence[int]) -> dict[str, int]:
        """Return the outcome of each name's turn."""
        is_connected = [node not in cut_off for node in self.by_node]

        @cache  # most followers have the same codes
        def decide(is_member: int, *codes: int) -> int:
            return _member_outcome(codes) if is_member else _service_outcome(codes, is_connected)

        codes_by_node = [packed[:: FINDING.size] for packed in self.by_node.values()]
        return dict(zip(self.names, map(decide, self.is_member, *codes_by_node, strict=False), strict=True))


def _service_outcome(codes: Sequence[int], is_connected: Sequence[bool]) -> int:
    """codes: one for each voting node. A node that is cut off has no vote."""
    votes = [code for code in compress(codes, is_connected) if code in _OF_SERVICES]
    passed = len([code for code in votes if code in PASSED])
    failed = len([code for code in votes if code in FAILED])
    return _majority(passed, failed, voters=len(codes))


def _member_outcome(codes: Sequence[int]) -> int:
    """A member that some node has reached votes for itself, so one broken link costs nobody its pay."""
    passed = codes.count(FindingCode.PONG)
    if passed:
        passed += 1
    failed = codes.count(FindingCode.NO_PONG)
    return HIT if passed > failed else _majority(passed, failed, voters=len(codes))


def _majority(passed: int, failed: int, voters: int) -> int:
    """The turn is excused on a tie, or if at most half of the voters have a usable finding. So one of several
    nodes alone never costs points."""
    if passed == failed or passed + failed <= voters // 2:
        return EXCUSED
    return HIT if passed > failed else MISSED
