"""The list of services, without a browser and without JavaScript."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from super_node.web.service_list import HANDFUL, fleet_headline
from tests.support.local_network import LocalNetwork
from tests.web.served_ledger import ServedLedger, small_fleet


def listed(body: bytes) -> list[str]:
    return re.findall('href="/f/(.*?)"', body.decode())


@pytest.mark.parametrize(
    ("counts", "headline"),
    [
        ((0, 0, 0, 0), ("No services yet", "neutral", "")),
        ((20, 0, 0, 0), ("All 20 services are up", "good", "")),
        ((19, 1, 0, 0), ("19 of 20 services are up", "warning", "1 down")),
        ((4, 0, 0, 1), ("4 of 5 services are up", "good", "1 in maintenance")),
        ((3, 0, 2, 0), ("3 of 5 services are up", "warning", "2 not checked")),
        ((1, 2, 0, 2), ("1 of 5 services is up", "bad", "2 down, 2 in maintenance")),
        ((0, 1, 0, 0), ("The service is down", "bad", "")),
    ],
)
def test_the_headline_is_good_only_if_nothing_is_down_or_unmeasured(
    counts: tuple[int, ...], headline: tuple[str, ...]
) -> None:
    assert (
        fleet_headline(dict(zip(("up", "down", "unknown", "maintenance"), counts, strict=True))) == headline
    )


@pytest.mark.parametrize("path", ["/", "/services"])
def test_each_service_is_listed_once_and_links_filter(path: str) -> None:
    served = ServedLedger(small_fleet())
    body = served.get(f"{path}?sort=nonsense&page=x&health=&scope=owner").body
    assert listed(body) == ["db", "web-10", "mail", "api", "web-9"]
    assert not re.search(rb"(?i)\b(turn|follower|interval)", body)
    assert listed(served.get(f"{path}?health=down&q=main").body) == ["db"]
    assert listed(served.get(f"{path}?health=retired").body) == ["old"]


def test_a_handful_of_services_has_no_filters() -> None:
    served = ServedLedger(small_fleet())
    assert b'role="search"' not in served.get("/services").body
    for number in range(HANDFUL):
        served.book.join(f"more-{number}")
    assert b'role="search"' in served.get("/services").body


def test_without_a_leader_the_last_known_rows_are_not_called_current() -> None:
    served = ServedLedger(small_fleet())
    served.status = {"leader_id": None}
    body = served.get("/services").body
    assert len(listed(body)) == 5
    assert b"The current status is unknown" in body
    assert b"Not ready" in served.get("/cluster").body


def test_a_reader_gets_no_link_to_an_owner_that_it_may_not_open(tmp_path: Path) -> None:
    body = ServedLedger(small_fleet(), tmp_path, "user default on nopass ~* +@read").get("/services").body
    assert b"ann" in body
    assert b'href="/o/' not in body


def test_only_those_who_may_are_offered_actions(local: LocalNetwork) -> None:
    local.cluster.add_fleet()
    local.cluster.run_interval()
    began = local.cluster.now_ms
    local.cluster.run_interval(down=["mill"])

    links = local.visitor("operator").get("/services").links
    assert links["Excuse this outage"] == f"/excuses/new?service=mill&from={began}"
    assert "Add a service" in links
    assert (
        not {"Excuse this outage", "Add a service"} & local.visitor("auditor").get("/services").links.keys()
    )
    assert "mill" not in local.visitor(owner="ann").get("/services").text
