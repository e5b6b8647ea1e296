"""The notices about a certificate fit its lifetime, and each certificate has its own."""

from __future__ import annotations

import time

import msgspec
import pytest

from super_node.checks.certificates import Validity
from super_node.checks.curl import judge_expiry
from super_node.checks.result import Result, combine
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import FindingCode, Findings, pack, without_details
from super_node.ledger.notification.notice_format import from_columns
from super_node.ledger.notification.notice_kinds import CertificateNotice
from super_node.runtime.rules import NEWEST, Rules
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_snapshot import restored

HOUR_MS = 3_600_000
DAYS_90 = 90 * 24


class Service:
    """A service with one check for each certificate, and a turn in every hour."""

    def __init__(self, rules: int = NEWEST) -> None:
        self.book = Driver(rules=rules)
        self.book.take_office(interval_ms=HOUR_MS)
        self.book.ok("FOLLOWER CHECK a https://one.example/ AND https://two.example/")

    def turn(self, *certificates: tuple[int, int], required_days: int | None = None) -> None:
        """certificates: the whole hours that are left, and those of the lifetime."""
        results = []
        for number, (left, lifetime) in enumerate(certificates):
            expires = time.time() + 3600 * (left + 0.5)
            check = Check(f"https://{number}.example/", certificate_days=required_days)
            validity = Validity(expires, begins=expires - 3600 * lifetime)
            results.append(judge_expiry(Result(FindingCode.STATUS, 200), check, validity))

        self.book.open(interval_ms=HOUR_MS)
        finding = pack(*combine(results).for_finding(self.book.interval), 0, 0)
        if self.book.rules < Rules.FINDING_DETAILS:
            finding = without_details(finding)
        self.book.at_ms += HOUR_MS
        self.book.close(b"FOUND", msgspec.msgpack.encode(Findings.of(["a"], {1: {"a": finding}})))

    def notices(self) -> list[tuple[int, int, int | None]]:
        """Return the check, the days and the hours of each notice."""
        notices = [from_columns(*row[2:7]) for row in self.book.read("NOTICE LIST", 0)[1]]
        return [
            (notice.position, notice.days_left, notice.hours_left)
            for notice in notices
            if isinstance(notice, CertificateNotice)
        ]


def test_a_short_lived_certificate_has_notices_only_once_its_renewal_has_failed() -> None:
    service = Service()
    for left in [*range(60, 52, -1), 159, 158]:
        service.turn((left, 160))
    assert service.notices() == []

    for left in range(45, 0, -1):
        service.turn((left, 160))
    assert service.notices() == [(0, 1, 39), (0, 0, 18)]


def test_a_long_lived_certificate_has_notices_14_and_3_days_before() -> None:
    service = Service()
    for left in range(14 * 24 + 2, 60, -1):
        service.turn((left, DAYS_90))
    assert service.notices() == [(0, 13, None), (0, 2, None)]


@pytest.mark.parametrize(("left", "notices"), [(54, 0), (39, 1)])
def test_cert_brings_no_notice_before_the_renewal_is_overdue(left: int, notices: int) -> None:
    service = Service()
    service.turn((left, 160), required_days=1)
    assert len(service.notices()) == notices


@pytest.mark.parametrize(("first", "expected"), [((20, 24), []), ((4, 24), [1]), ((200, DAYS_90), [1])])
def test_one_certificate_does_not_silence_another(first: tuple[int, int], expected: list[int]) -> None:
    service = Service()
    service.turn(first, (2000, DAYS_90))
    service.book = restored(service.book)
    for hour in (1, 2):
        service.turn((first[0] - hour, first[1]), (30 - hour, DAYS_90))
    assert [position for position, _, _ in service.notices()] == [*expected, 2]


def test_a_renewed_certificate_has_its_own_notice_at_once() -> None:
    service = Service()
    for left in (1, 23, 5, 4):
        service.turn((left, 24))
    assert service.notices() == [(0, 0, 1), (0, 0, 5)]


def test_servers_with_different_certificates_cause_one_notice_each() -> None:
    service = Service()
    for hour in range(20):
        service.turn((300 - hour if hour % 2 else 200 - hour, DAYS_90))
    assert len(service.notices()) == 2


def test_a_cluster_of_the_previous_release_gets_findings_that_it_understands() -> None:
    service = Service(rules=14)
    service.turn((159, 160), (2000, DAYS_90))
    service.turn((159, 160), (30, DAYS_90))
    assert service.notices() == [(0, 1, None)]
    assert "all 2 checks passed" in service.book.info("a")["why"]
