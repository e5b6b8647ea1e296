"""The result of a probe, and its form as a finding."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from typing import NamedTuple

from super_node.ledger.measurement.findings import (
    FAILED,
    MOVED,
    NOT_DIALED,
    NOT_MOVED,
    PASSED,
    REFERENCE_ANSWERED,
    RESPONDED,
    SILENT,
    SKIPPED,
    FindingCode,
    join_count,
    join_position,
    join_skipped,
    join_status,
)

Number = int | Fraction


class ExpiringCertificate(NamedTuple):
    """A certificate whose notice is due. fails_at: the Unix time from which it fails the check."""

    fails_at: float
    host: str
    port: int
    position: int = 0  # which of several checks, from 1


@dataclass(slots=True)
class Result:
    """What a probe saw. `FindingCode` describes the number.

    note: for the node's log; never contains a secret. service_s: the time that WITHIN limits, if the service
    responded. value: the number at the path of FRESH. queued_s: how long the lookup waited for a thread."""

    saw: FindingCode
    number: int = 0
    note: str = ""
    service_s: float | None = None
    value: Number | None = None
    queued_s: float = 0.0
    expiring: tuple[ExpiringCertificate, ...] = ()
    address: str = ""  # the lowest address of the check's own host, if its name was resolved
    has_moved: bool = False  # to an address that is not dialed: see checks/last_addresses.py

    def for_finding(self, turn: int = 0) -> tuple[FindingCode, int]:
        """Return the code and the number of the finding.

        A finding has room for one certificate. `turn` counts the service's turns, and selects it."""
        if self.saw not in PASSED or not self.expiring:
            return self.saw, self.number

        certificates = _distinct(self.expiring)
        certificate = certificates[turn % len(certificates)]
        status = self.number
        if self.saw is FindingCode.PASSED:
            status = join_count(self.number, certificate.position)
        return self.saw, join_status(status, math.floor((certificate.fails_at - time.time()) / 3600))


def _distinct(certificates: Sequence[ExpiringCertificate]) -> list[ExpiringCertificate]:
    """Keep only the first use of a certificate that several checks or redirects share."""
    first_uses: dict[tuple[float, str, int], ExpiringCertificate] = {}
    for certificate in certificates:
        first_uses.setdefault((certificate.fails_at, certificate.host, certificate.port), certificate)
    return list(first_uses.values())


def combine(results: Sequence[Result]) -> Result:
    """Return a service's result from those of its endpoints.

    An endpoint that this node cannot probe is skipped, unless its owner has moved it. A busy node abstains
    for the whole service: skipping an endpoint now and then would overlook a share of its failures."""
    results = [_with_origin(each) for each in results]
    if len(results) == 1:
        return results[0]
    passed = {position: each for position, each in enumerate(results, 1) if each.saw in PASSED}
    others = {position: each for position, each in enumerate(results, 1) if each.saw not in PASSED}
    if not others:
        return _summary(passed, FindingCode.PASSED, len(results))
    position = min(others, key=lambda at: _rank(others[at]))
    first = others[position]
    if passed and first.saw in SKIPPED and not first.has_moved:
        return _summary(passed, FindingCode.PARTLY_PASSED, join_skipped(first.saw, others), first.note)
    network_works = first.saw in SILENT and any(each.saw in RESPONDED for each in results)
    number = join_position(position, REFERENCE_ANSWERED if network_works else first.number)
    return replace(
        first, saw=FindingCode.BEHIND if first.saw is FindingCode.STALE else first.saw, number=number
    )


def _with_origin(result: Result) -> Result:
    """Mark the result for a forbidden or undialable address as MOVED (by the owner) or NOT_MOVED."""
    if result.has_moved:
        saw = FindingCode.UNDIALABLE if result.saw is FindingCode.OFFLINE else result.saw
        note = f"DNS or a redirect has moved it, which can count as downtime: {result.note}"
        return replace(result, saw=saw, number=MOVED, note=note)
    return replace(result, number=NOT_MOVED) if result.saw in NOT_DIALED else result


def _rank(result: Result) -> int:
    """Rank a result that did not pass. The result with the lowest rank is reported for the service."""
    if result.saw is FindingCode.BUSY:
        return 0
    if result.saw in FAILED:
        return 1
    return 2 if result.has_moved else 3


def _summary(passed: dict[int, Result], saw: FindingCode, number: int, note: str = "") -> Result:
    """Return the result of the checks that have passed, which are given by their positions."""
    summary = Result(saw, number, note, service_s=max(each.service_s or 0 for each in passed.values()))
    for position, result in passed.items():
        summary.expiring += tuple(certificate._replace(position=position) for certificate in result.expiring)
    return summary


class ProbeError(Exception):
    """Ends a probe with a result."""

    def __init__(self, saw: FindingCode, number: int = 0, note: str = "") -> None:
        self.result = Result(saw, number, note)
