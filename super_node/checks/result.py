"""The result of a probe, and its form as a finding."""

from __future__ import annotations

from dataclasses import dataclass
from fractions import Fraction

from super_node.ledger.measurement.findings import Saw, join_status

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

    def for_finding(self) -> tuple[Saw, int]:
        """Return the code and the number of the finding."""
        if self.saw is Saw.STATUS:
            return self.saw, join_status(self.number, self.certificate_days)
        return self.saw, self.number

    def for_version_8(self) -> tuple[Saw, int]:
        """Return the nearest code and number that nodes know before Rules.CURL_PROBES."""
        has_number = Saw.STATUS <= self.saw <= Saw.BAD_CERTIFICATE
        return _NEAREST_IN_VERSION_8.get(self.saw, self.saw), self.number if has_number else 0


class ProbeError(Exception):
    """Ends a probe with a result."""

    def __init__(self, saw: Saw, number: int = 0, note: str = "") -> None:
        self.result = Result(saw, number, note)
