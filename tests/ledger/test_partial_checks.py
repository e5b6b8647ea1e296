"""A service whose checks the nodes cannot all run is down if another check fails, and else unmeasured."""

from __future__ import annotations

import msgspec
import pytest

from super_node.checks.result import ExpiringCertificate, Result, combine
from super_node.ledger.measurement.findings import FindingCode, Findings, pack
from super_node.operations.unmeasured import UnmeasuredServices
from tests.ledger.ledger_driver import Driver, under_rules

RESULTS = {
    "+": Result(FindingCode.STATUS, 200),
    "c": Result(FindingCode.STATUS, 200, expiring=(ExpiringCertificate(2.0**32, "a", 443),)),
    "5": Result(FindingCode.WRONG_STATUS, 503),
    "b": Result(FindingCode.BUSY),
    "f": Result(FindingCode.FORBIDDEN),
    "6": Result(FindingCode.UNDIALABLE),
    "o": Result(FindingCode.OFFLINE),
    "u": Result(FindingCode.UNUSABLE),
    "m": Result(FindingCode.FORBIDDEN, has_moved=True),
    "M": Result(FindingCode.OFFLINE, has_moved=True),
}


@pytest.fixture(autouse=True)
def _service_that_has_passed(book: Driver) -> None:
    book.ok("FOLLOWER CHECK svc http://a/ AND icmp://b AND tcp://c:1")
    turn(book, "+++")


def turn(book: Driver, seen: str) -> str:
    """Return the health after a turn. seen: a letter for each check; one word for all nodes, or for each."""
    found = [pack(*combine([RESULTS[it] for it in word]).for_finding(), 0, 0) for word in seen.split() * 3]
    book.open()
    book.close(b"FOUND", msgspec.msgpack.encode(Findings(["svc"], dict(enumerate(found[:3], 1)))))
    return book.info("svc")["health"]


@pytest.mark.parametrize("cause", "f6ou")
def test_a_skipped_check_is_no_pass_and_hides_no_failure(book: Driver, cause: str) -> None:
    found = [turn(book, each.replace("?", cause)) for each in ("+?+", "?5+", "5??", "???", "?")]
    assert found == ["unknown", "down", "down", "unknown", "unknown"]


@under_rules(13)
def test_under_rules_13_the_checks_that_can_run_decide(book: Driver) -> None:
    assert turn(book, "+f+") == "up"


@pytest.mark.parametrize(
    ("seen", "health"),
    [
        *((each, "up") for each in ("+6 ++ ++", "+m ++ ++")),
        *((each, "down") for each in ("m", "+m", "+M", "u+m", "+5 +5 +6", "+m +m +f", "m m f")),
        *((each, "unknown") for each in ("+5 +6 +6", "+b", "5b", "+m +m ++", "+m +m u+", "m f f", "5 6 6")),
    ],
)
def test_moved_checks_busy_nodes_and_nodes_that_differ(book: Driver, seen: str, health: str) -> None:
    assert turn(book, seen) == health


def test_a_pass_names_the_skipped_checks(book: Driver) -> None:
    turn(book, "c6u")
    assert all(each in book.info("svc")["why"] for each in ("icmp://b", "IPv6", "check 3", "certificate"))
    assert book.info("svc")["outcomes"][0][1] == "excused"


def test_the_operator_is_alerted_while_most_nodes_skip_a_check(book: Driver) -> None:
    for seen, alert in (("+6 ++ ++", False), ("+6 +6 ++", True), ("56", True), ("++", False)):
        for _ in range(3):
            turn(book, seen)
        assert book.ledger.notices.lasting_unmeasured() == ("partly_undialable=1/1" if alert else "")
    assert "IPv6" in UnmeasuredServices("partly_undialable", 1, 1).sentence()
