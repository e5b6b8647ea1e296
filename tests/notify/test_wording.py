"""Both sides hear of a request, and messages use the network's names, time zone, plan and contact."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import msgspec
import pytest

from super_node.fleet.calendar import due_plan
from super_node.ledger.enrollment.logins import Login
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.descriptions import describe, name_part
from super_node.ledger.measurement.findings import Fault, FindingCode, join_condition, join_position
from super_node.ledger.measurement.uptime import reason_of
from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.notification.notice_replies import NoticeRow
from super_node.notify.addresses import OPERATOR
from super_node.notify.events import Event
from super_node.notify.messages import of_events
from super_node.notify.network import NetworkFacts
from super_node.pay.plan import file_of
from super_node.settings import PayoutSettings
from tests.ledger.findings_support import check, judge
from tests.notify.test_notifier import DAY_S, World

IBAN, ANN = "DE89370400440532013000", "ann@example.org"


def network(basis: str = "time") -> World:
    world = World()
    book, settings = world.book, PayoutSettings(timezone="Asia/Tokyo", currency="EUR", pool="9", basis=basis)
    book.ok(*due_plan(book.ledger.periods, settings, book.at_ms))
    book.ok("PLAN SET", book.ledger.periods.in_order[0].name, msgspec.json.encode(file_of(settings)))
    check(book, "web-1")
    book.ok("OWNER SET", "o-1", "NAME", "Ann Müller", "EMAIL", ANN)
    book.ok("FOLLOWER SET", "web-1", "NAME", "Shop", "OWNER", "o-1")
    world.rows = [(OPERATOR, "ops", False), (OPERATOR, ANN.title(), False), ("web-1", "hook", True)]
    world.start().network.contact = "help@example.org"
    return world


def test_both_sides_get_one_message_for_a_request_and_one_for_its_decision() -> None:
    world = network()
    world.book.ledger.logins.by_user["oz"] = Login(role="operator", email="oz@example.org")
    judge(world.book, **{"web-1": "555"})
    local = f"{datetime.fromtimestamp(world.now(), ZoneInfo('Asia/Tokyo')):%H:%M} JST"
    for words, expected in [
        (("DISPUTE", "d", "web-1", "-2s", "now", "your DNS"), ("Ann Müller", "Shop", "your DNS", local)),
        (("REJECT", "d", "ours was fine"), ("rejected", "ours was fine", "http://n/requests/d")),
        (("ACCOUNT", "a", "o-1", IBAN, ""), ("DE89…3000", "help@example.org")),
    ]:
        world.got.clear()
        world.book.ok("REQUEST", *words)
        world.wait()
        assert sorted(address for address, _ in world.got) == [ANN, "ops", "oz@example.org"]
        assert all(part in message.body for _, message in world.got for part in expected)


@pytest.mark.parametrize("basis", ["time", "points"])
def test_points_and_bans_appear_only_if_they_affect_money(basis: str) -> None:
    world = network(basis)
    for seen in ["555"] * 5 + ["+++"] * 3:
        judge(world.book, **{"web-1": seen})
        world.wait()
    world.wait(DAY_S + 7200, 3600)
    messages = [each for address, each in world.got if address == "hook"]
    text = " ".join(each.title + each.body for each in messages).replace("/f/web-1", "")
    assert "daily summary" in text
    assert "web-1" not in text
    assert ("points" in text, "is banned" in text) == (basis == "points",) * 2


@pytest.mark.parametrize(("services", "title"), [("aa", "a was corrected"), ("aab", "2 services were")])
def test_a_title_counts_services_and_not_their_events(services: str, title: str) -> None:
    events = [
        Event.of(NoticeRow(serial, 0, NoticeKind.CORRECTED, each)) for serial, each in enumerate(services)
    ]
    assert title in of_events(events, NetworkFacts()).message("club", "", "").title


@pytest.mark.parametrize(
    "kind", [NoticeKind.DOWN, NoticeKind.STILL_DOWN, NoticeKind.FLAPPING, NoticeKind.WARNING, NoticeKind.BAN]
)
@pytest.mark.parametrize(
    "url",
    [
        "https://example.org/v2/hunter2",
        "https://hunter2.example.org?key=hunter2",
        "https://[2001:db8::1]:8443/(a)/hunter2",
        "https://example.org/" + "hunter2" * 30,
    ],
)
@pytest.mark.parametrize(
    ("saw", "number", "kept"),
    [
        (FindingCode.WRONG_STATUS, 503, "503"),
        (FindingCode.UNMET, join_condition(Fault.NO_TEXT, 0), "TEXT (ok)"),
    ],
)
def test_a_message_names_a_failed_check_without_its_url(
    kind: str, url: str, saw: FindingCode, number: int, kept: str
) -> None:
    checks = parse_check(b"icmp://a", [b"AND", url.encode(), b"TEXT", b"(ok)", b"CONNECT", b"192.0.2.1"])
    number = join_position(2, number)
    why = describe(saw, number, name_part(checks, saw, number))[1]
    assert "hunter2" in why
    event = Event.of(
        NoticeRow(
            1, 0, NoticeKind(kind), "rpc", of=reason_of(saw, number), why=f"node 1: {why}; 2 and 3: {why}"
        )
    )
    message = of_events([event], NetworkFacts()).message("club", "", "")
    assert "hunter2" not in message.title + message.body
    assert "check 2 (https)" in message.body and kept in message.body


def test_a_proposed_url_is_sent_without_its_path_and_query() -> None:
    world = network()
    for words in (("URL", "u", "web-1", "https://example.org/hunter2?key=hunter2"), ("REJECT", "u", "no")):
        world.got.clear()
        world.book.ok("REQUEST", *words)
        world.wait()
        assert world.got and "hunter2" not in str(world.got)
        assert all("https://example.org/…" in message.body for _, message in world.got)
