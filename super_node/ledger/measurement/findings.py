"""What the nodes have found when they tested a follower, and what a majority of them makes of its turn.

A finding is a code and three numbers, packed as FINDING. It has no text, so nothing that a tested machine
says gets into the log.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from functools import cache, cached_property
from itertools import count, repeat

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
    PASSED = 13  # another type, or several checks. number: join_status with the count of checks, or with 0
    PARTLY_PASSED = 14  # all checks that the node could run. number: join_status with join_skipped
    # It answered, but not as it should.
    WRONG_STATUS = 20  # number: the status
    NO_TEXT = 21  # likewise; 0 for tcp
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
SKIPPED = (
    FindingCode.FORBIDDEN,
    FindingCode.UNDIALABLE,
    FindingCode.OFFLINE,
    FindingCode.UNUSABLE,
)  # the log has indexes into this
CERTIFICATE_NOTICE_DAYS = 14  # how long before a certificate fails the check its owner is notified
_STATUS_BITS, _FAULT_BITS, _NUMBER_BITS = 10, 6, 12
_POSITION_BITS = 8  # one for each check of a service
LARGEST_NUMBER = (1 << _NUMBER_BITS) - 1  # beside a position


def join_status(status: int, certificate_days: int | None) -> int:
    """Return the number of FindingCode.STATUS.

    certificate_days: for how many more whole days the certificate passes
    the check. It is included if it is below CERTIFICATE_NOTICE_DAYS, since Rules.OUTAGE_NOTICES."""
    if certificate_days is None or certificate_days >= CERTIFICATE_NOTICE_DAYS:
        return status
    return (max(certificate_days, 0) + 1) << _STATUS_BITS | status


def split_status(number: int) -> tuple[int, int | None]:
    """Return the two values that join_status has included."""
    days, status = divmod(number, 1 << _STATUS_BITS)
    return status, days - 1 if days else None


def join_skipped(cause: FindingCode, positions: Iterable[int]) -> int:
    """Return which checks a node could not run, counted from 1, and the cause for the first of them."""
    return SKIPPED.index(cause) << _POSITION_BITS | sum(1 << (each - 1) for each in positions)


def split_skipped(number: int) -> tuple[FindingCode, list[int]]:
    """Return the two values of join_skipped from the number of FindingCode.PARTLY_PASSED."""
    cause = SKIPPED[split_status(number)[0] >> _POSITION_BITS]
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
    """One finding. A number that does not fit becomes the nearest that does."""
    number, after, took = max(number, 0), max(round(after_ms), -(2**31)), max(round(took_ms), 0)
    return FINDING.pack(saw, min(number, 0xFFFF), min(after, 2**31 - 1), min(took, 0xFFFF))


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

    def cut_off(self) -> list[int]:
        """The nodes that have tested services and reached none, nor a reference: the fault is theirs.

        But where no node has reached any, a refusal shows that the network works, and a lone service that is
        silent is rather down than every node cut off."""
        tests = {
            node: each[:: FINDING.size].translate(None, _NO_SERVICE_TESTED)
            for node, each in self.by_node.items()
        }
        in_vain = [node for node, codes in tests.items() if codes and RESPONDED.isdisjoint(codes)]
        in_vain = [node for node in in_vain if not self._reached_reference(node)]
        if any(codes and node not in in_vain for node, codes in tests.items()):
            return in_vain
        return [node for node in in_vain if len(tests[node]) > 1 and FindingCode.REFUSED not in tests[node]]

    def _reached_reference(self, node: int) -> bool:
        findings = FINDING.iter_unpack(self.by_node[node])
        return any(
            number & LARGEST_NUMBER == REFERENCE_ANSWERED and code in SILENT
            for code, number, _, _ in findings
        )

    def outcomes(self, cut_off: Sequence[int]) -> dict[str, int]:
        """What the nodes make of each turn."""
        counts = [node not in cut_off for node in self.by_node]
        decide = cache(lambda of_member, *codes: _majority(codes, counts, of_member=of_member))
        by_node = (each[:: FINDING.size] for each in self.by_node.values())
        return dict(zip(self.names, map(decide, self.is_member, *by_node), strict=True))


def _majority(codes: Sequence[int], counts: Sequence[bool], *, of_member: bool) -> int:
    """The outcome of a turn in which the voting nodes saw this. counts: which of them are not cut off.

    A member that some node has reached has a voice too, its own: so one broken link costs nobody its pay.
    A tie is excused: so the word of one node alone never costs points."""
    if of_member:
        passed, failed = (
            codes.count(FindingCode.PONG) + (FindingCode.PONG in codes),
            codes.count(FindingCode.NO_PONG),
        )
        if passed > failed:
            return HIT
    else:
        counted = [code for code, does in zip(codes, counts, strict=True) if does and code in _OF_SERVICES]
        passed, failed = sum(code in PASSED for code in counted), sum(code in FAILED for code in counted)
    if passed == failed or passed + failed <= len(codes) // 2:
        return EXCUSED
    return HIT if passed > failed else MISSED
