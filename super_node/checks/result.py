"""The result of a probe, and its form as a finding."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from fractions import Fraction

from super_node.ledger.measurement.findings import (
    FAILED,
    PASSED,
    REFERENCE_ANSWERED,
    RESPONDED,
    SILENT,
    Saw,
    join_position,
    join_status,
)

Number = int | Fraction

_NEAREST_IN_VERSION_8 = {
    Saw.UNDIALABLE: Saw.FORBIDDEN,
    Saw.OFFLINE: Saw.BUSY,
    Saw.UNUSABLE: Saw.BUSY,
    Saw.WRONG_JSON: Saw.NO_TEXT,
    Saw.STALE: Saw.NO_TEXT,
}


@dataclass(slots=True)
class Result:
    """What a probe saw. `Saw` describes the number.

    note: for the node's log; never contains a secret. service_s: the time that WITHIN limits, if the service
    responded. value: the number at the path of FRESH. queued_s: how long the lookup waited for a thread.
    certificate_days: for how many more whole days the certificates pass the check."""

    saw: Saw
    number: int = 0
    note: str = ""
    service_s: float | None = None
    value: Number | None = None
    queued_s: float = 0.0
    certificate_days: int | None = None
    address: str = ""  # the lowest address of the check's own host, if its name was resolved

    def for_finding(self) -> tuple[Saw, int]:
        """Return the code and the number of the finding."""
        if self.saw in (Saw.STATUS, Saw.PASSED):
            return self.saw, join_status(self.number, self.certificate_days)
        return self.saw, self.number

    def for_version_8(self) -> tuple[Saw, int]:
        """Return the nearest code and number that nodes know before Rules.CURL_PROBES."""
        has_number = Saw.STATUS <= self.saw <= Saw.BAD_CERTIFICATE
        return _NEAREST_IN_VERSION_8.get(self.saw, self.saw), self.number if has_number else 0


def combine(results: Sequence[Result]) -> Result:
    """Return a service's result from those of its endpoints: the first abstention, or else the first failure.

    A node that cannot probe one endpoint could never pass the service, so no failure counts either."""
    if len(results) == 1:
        return results[0]
    others = [(position, each) for position, each in enumerate(results, 1) if each.saw not in PASSED]
    if not others:
        days = min((it.certificate_days for it in results if it.certificate_days is not None), default=None)
        slowest_s = max(each.service_s or 0 for each in results)
        return Result(Saw.PASSED, len(results), service_s=slowest_s, certificate_days=days)
    position, first = min(others, key=lambda each: each[1].saw in FAILED)
    network_works = first.saw in SILENT and any(each.saw in RESPONDED for each in results)
    number = join_position(position, REFERENCE_ANSWERED if network_works else first.number)
    return replace(first, saw=Saw.BEHIND if first.saw is Saw.STALE else first.saw, number=number)


class ProbeError(Exception):
    """Ends a probe with a result."""

    def __init__(self, saw: Saw, number: int = 0, note: str = "") -> None:
        self.result = Result(saw, number, note)
