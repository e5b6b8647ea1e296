"""Webhooks keep the titles that their cluster had before its upgrade, and their JSON has fields."""

from __future__ import annotations

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs
from zoneinfo import ZoneInfo

import pytest

from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.notification.notice_replies import NoticeRow, NotifiedPayment
from super_node.machine.machine import Machine
from super_node.notify import titles_of_0_11, webhook_fields
from super_node.notify.addresses import OPERATOR
from super_node.notify.delivery import Message, is_webhook, send
from super_node.notify.events import DROPPED, DroppedNotices, Event, MoneyInPayout, PointsInPayout
from super_node.notify.network import NetworkFacts
from super_node.notify.work import WorkNews
from super_node.operations.work import Task, TaskKind
from super_node.runtime.rules import NEWEST
from tests.notify.test_notifier import DAY_S, World
from tests.support.examples import for_each
from tests.support.inboxes import Got, Inbox, MailServer, inbox
from tests.support.local_cluster import LocalCluster

AT = 1_800_000_000_000
HOOK = "json://127.0.0.1:1/hook"
NETWORK = NetworkFacts(zone=ZoneInfo("Europe/Zurich"), pays_for_time=True, names={"shop": "Shop"})


def event(kind: str, about: str = "shop", number: int = 0, of: int = 0, text: str = "") -> Event:
    return Event.of(NoticeRow(1, AT, NoticeKind(kind), about, number, of, text, why="connection refused"))


def points(kind: str) -> Event:
    return event(kind, "jan")._replace(content=PointsInPayout("jan", "shop", 120), subject="shop")


def money(kind: str, amount: str = "1500.00", follower: str = "", payout: str = "jan") -> Event:
    payment = NotifiedPayment("ann", "Ann", "", "EUR", amount, "0.00", "")
    return event(kind, payout)._replace(content=MoneyInPayout(payout, "2027-01", payment, follower))


def request(kind: str, state: str) -> Event:
    stored = {"id": "r", "kind": kind, "owner": "ann", "follower": "shop", "state": state}
    return event("request", "Ann", text=json.dumps(stored))


DOWN = event("down", number=AT, text="Shop")
UP = event("up", number=AT, of=720_000, text="Shop")
# Release 0.11.0 has produced these titles.
TITLES = {
    "Shop is down: connection refused": [DOWN],
    "Shop is up again after 12 min 0 s": [UP],
    "Shop is up again after 12 min 0 s (+2 more)": [DOWN, event("ban", number=AT, of=1), UP],
    "Shop is flapping: it keeps going down and up": [event("flapping", text="Shop")],
    "2 services are flapping": [event("flapping"), event("flapping", "farm")],
    "Shop is up, and has stopped flapping": [event("stable", text="Shop")],
    "the certificate of shop expires soon: renew it within 13 days": [event("certificate", number=13)],
    "the pay for Shop falls after 2 d more downtime": [event("pay at risk", number=2 * DAY_S * 1000)],
    "Shop has missed 3 turns in a row": [event("warning", number=3, of=5)],
    "Shop is banned until 2027-01-15 09:00 CET": [event("ban", number=AT)],
    "the ban of Shop has ended": [event("ban over")],
    "the ban of Shop was lifted": [event("pardon")],
    "payout jan will pay 120 points for Shop": [points("payout")],
    "payout jan has paid 120 points for Shop": [points("paid")],
    "payout jan was undone, which returns 120 points to Shop": [points("undone")],
    "payout jan will pay 1500.00 EUR to Ann": [money("payout")],
    "payout jan will pay 1500.00 EUR to Ann (+1 more)": [money("payout"), money("paid")],
    "payout jan has no payment for Ann": [money("payout", "0.00")],
    "payout jan has paid 1500.00 EUR to Ann": [money("paid")],
    "payout jan of 1500.00 EUR to Ann was canceled": [money("undone")],
    "Shop has earned 5.00 EUR in payout jan": [money("payout", "5.00", "shop")],
    "payout jan, in which Shop has earned 5.00 EUR, was paid": [money("paid", "5.00", "shop")],
    "Ann disputes an outage of Shop": [request("dispute", "open")],
    "the new account of Ann was accepted": [request("account", "accepted")],
    "Ann proposes a new URL for Shop": [request("url", "open")],
    "many services have been down at once for 3 intervals": [event("excused", "", 7, 3)],
    "misses are no longer excused, starting with interval 9": [event("counted", "", 9)],
    "1 of 10 services cannot be fully measured: the nodes' resolver or a part of their network is down": [
        event("unmeasured", "partly_offline", 1, 10, "shop")
    ],
    "services are measured again (before, the nodes' resolver or a part of their network is down)": [
        event("measured", "partly_offline")
    ],
    "MongoDB will lack some outcomes, days or bans": [event("outbox", "")],
    "period 2027-01 has no payout, and expires soon": [event("expiring", "2027-01", 2)],
    "period 2027-01 has expired without a payout": [event("expired", "2027-01", 24)],
    "notify missed 5 notices": [Event(1, AT, DROPPED, DroppedNotices(5))],
}


@for_each(TITLES)
def test_the_titles_of_0_11_stay(title: str) -> None:
    assert titles_of_0_11.of_events(TITLES[title], NETWORK) == title


def test_a_task_names_its_payout() -> None:
    task = Task(TaskKind.BY_HAND, "Ann 5.00 EUR", "/", payout="2027-01")
    news = WorkNews([task], task, is_reminder=True, at=AT)
    assert titles_of_0_11.of_work(news) == "Reminder: Send the payments of 2027-01"
    assert webhook_fields.of_work(news).items() >= {"kind": "task by_hand", "payout": "2027-01"}.items()


@pytest.mark.parametrize(
    ("versions", "keeps_titles"),
    [
        ([NEWEST], False),
        ([12, NEWEST], False),
        ([11, 12, NEWEST], False),
        ([11, NEWEST], True),
        ([8, NEWEST], True),
    ],
)
def test_only_an_upgrade_that_skips_0_12_keeps_the_titles(versions: list[int], keeps_titles: bool) -> None:
    cluster = LocalCluster(rules=1)
    for version in versions:
        cluster.ok("~RULES", version)
    cluster.machine = Machine.load("test", cluster.machine.dump())
    assert json.loads(cluster.ask("NOTICE", "HEALTH", "0"))["keeps_titles_of_0_11"] is keeps_titles


def pardon(world: World) -> Message:
    """Return the message to the webhook of `b` about a pardon."""
    world.miss(3, "a1", "a2")
    world.wait()
    world.got.clear()
    world.book.ok("FOLLOWER PARDON", "b", "our fault")
    world.wait()
    ((_, message),) = world.got
    return message


@pytest.mark.parametrize(("rules", "title"), [(12, ""), (NEWEST, "c: the ban of b was lifted")])
def test_a_running_notifier_follows_the_upgrade(rules: int, title: str) -> None:
    world = World()
    world.book.rules = 11
    world.rows = [("b", HOOK, False)]
    world.start()
    assert pardon(world).webhook_title == "c: the ban of b was lifted"

    world.book.rules = rules
    world.book.ledger.keeps_titles_of_0_11 = rules == NEWEST
    message = pardon(world)
    assert (message.title, message.webhook_title) == ("c: The ban of b was lifted", title)


def test_a_new_cluster_has_fields_for_owners_and_operators() -> None:
    world = World()
    world.book.ok("OWNER SET", "bob", "NAME", "Bob")
    world.book.ok("FOLLOWER SET", "b", "OWNER", "bob")
    world.rows = [("b", HOOK, False), (OPERATOR, f"{HOOK}/ops", False)]
    world.start()
    message = pardon(world)
    assert not message.webhook_title
    assert (
        message.fields.items() >= {"kind": "pardon", "service": "b", "owner": "bob", "amount": None}.items()
    )

    world.got.clear()
    for troubles in (["Disk: full"], []):
        world.troubles = troubles
        world.wait(70)
    alerts = [(message.fields["kind"], message.fields["alert"]) for _, message in world.got]
    assert alerts == [("alert", "Disk"), ("alert over", "Disk")]


def test_an_operators_webhook_keeps_the_notices_of_many_failures() -> None:
    world = World()
    world.book.ledger.keeps_titles_of_0_11 = True
    world.book.join(*(f"s{number}" for number in range(20)))
    world.book.take_office(excuse_above_percent=30, ban_threshold=100)
    world.rows = [(OPERATOR, HOOK, False), (OPERATOR, "chat", False)]
    world.start()
    world.miss(4)
    world.wait(15)
    (address,) = [address for address, message in world.got if message.fields["kind"] == "excused"]
    assert address == HOOK


def test_the_fields_are_those_of_the_latest_state_and_list_every_event() -> None:
    name = '@all "<jan>" & co'
    fields = webhook_fields.of_events([money("payout", payout=name), money("paid", payout=name)])
    events = fields.pop("events")
    assert [event["kind"] for event in events] == ["payout", "paid"]
    assert fields == events[1]
    assert fields == {
        "kind": "paid",
        "service": None,
        "owner": "ann",
        "payout": name,
        "period": "2027-01",
        "amount": "1500.00",
        "currency": "EUR",
        "alert": None,
    }


class Receiver(BaseHTTPRequestHandler):
    """Keeps each request's body. The path /strict rejects the field `kind`."""

    server: Inbox

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        is_rejected = self.path == "/strict" and "kind" in json.loads(body)
        if not is_rejected:
            self.server.got.append(Got(self.path, "", body))
        self.send_response(422 if is_rejected else 200)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


@pytest.fixture
def receiver() -> Iterator[Inbox]:
    with inbox(Receiver) as running:
        yield running


FIELDS = webhook_fields.of_events([money("paid", payout='"<jan>" & é')])
MESSAGE = Message("New title", "text" * 100, fields=FIELDS, webhook_title="old title")


def received(receiver: Inbox, address: str) -> str:
    send(address.format(receiver.at), None, MESSAGE)
    return receiver.got.pop().body


@pytest.mark.parametrize("address", ["json://{}/", "http://{}/"])
def test_json_has_the_fields_beside_the_former_ones(receiver: Inbox, address: str) -> None:
    former = {
        "version": "1.0",
        "title": "old title",
        "message": MESSAGE.body,
        "attachments": [],
        "type": "info",
    }
    assert json.loads(received(receiver, address)) == former | FIELDS
    assert json.loads(received(receiver, f"{address}strict")) == former


def test_the_fields_of_a_url_take_precedence(receiver: Inbox) -> None:
    sent = json.loads(received(receiver, "json://{}/?:kind=mine&:title=service"))
    assert (sent["kind"], sent["service"], sent["owner"]) == ("mine", "old title", "ann")


def test_only_programs_get_the_former_title(receiver: Inbox) -> None:
    assert parse_qs(received(receiver, "form://{}/"))["title"] == ["old title"]
    assert ">old title<" in received(receiver, "xml://{}/")
    assert "New title" in received(receiver, "mmost://{}/token")
    assert not is_webhook("https://discord.com/api/webhooks/123456789012/" + "a" * 64)

    with inbox(MailServer) as server:
        send("ann@example.org", f"mailto://{server.at}?from=fleet@example.org", MESSAGE)
    assert server.got[0].title == "New title"


def test_the_test_message_keeps_its_title(receiver: Inbox, tmp_path: Path) -> None:
    cluster = LocalCluster(rules=11)
    cluster.ok("~RULES", NEWEST)
    file = tmp_path / "owners.csv"
    file.write_text(f"follower,address\n(operator),json://{receiver.at}/\n")
    assert cluster.command("notify", file, "--test", "operator").code == 0

    sent = json.loads(receiver.got[0].body)
    assert sent["title"].endswith(": test message") and sent["kind"] == "test"
