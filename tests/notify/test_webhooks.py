"""A webhook's JSON has fields for programs, and the same title in every cluster."""

from __future__ import annotations

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest

from super_node.ledger.notification.notice_kinds import NoticeKind
from super_node.ledger.notification.notice_replies import NoticeRow, NotifiedPayment
from super_node.machine.machine import Machine
from super_node.notify import webhook_fields
from super_node.notify.addresses import OPERATOR
from super_node.notify.delivery import Message, send
from super_node.notify.events import Event, MoneyInPayout
from super_node.notify.work import WorkNews
from super_node.operations.work import Task, TaskKind
from super_node.runtime.rules import NEWEST
from tests.notify.test_notifier import World
from tests.support.inboxes import Got, Inbox, inbox
from tests.support.local_cluster import LocalCluster

AT = 1_800_000_000_000
HOOK = "json://127.0.0.1:1/hook"


def event(kind: str, about: str = "shop", number: int = 0, of: int = 0, text: str = "") -> Event:
    return Event.of(NoticeRow(1, AT, NoticeKind(kind), about, number, of, text, why="connection refused"))


def money(kind: str, amount: str = "1500.00", follower: str = "", payout: str = "jan") -> Event:
    payment = NotifiedPayment("ann", "Ann", "", "EUR", amount, "0.00", "")
    return event(kind, payout)._replace(content=MoneyInPayout(payout, "2027-01", payment, follower))


def test_a_task_names_its_payout() -> None:
    task = Task(TaskKind.BY_HAND, "Ann 5.00 EUR", "/", payout="2027-01")
    news = WorkNews([task], task, is_reminder=True, at=AT)
    assert webhook_fields.of_work(news).items() >= {"kind": "task by_hand", "payout": "2027-01"}.items()


@pytest.mark.parametrize(
    ("versions", "is_marked"),
    [
        ([NEWEST], False),
        ([12, NEWEST], False),
        ([11, 12, NEWEST], False),
        ([11, NEWEST], True),
        ([8, NEWEST], True),
    ],
)
def test_an_upgrade_that_skips_0_12_leaves_its_mark(versions: list[int], is_marked: bool) -> None:
    """Nothing reads the mark, but the digest covers it."""
    cluster = LocalCluster(rules=1)
    for version in versions:
        cluster.ok("~RULES", version)
    cluster.machine = Machine.load("test", cluster.machine.dump())
    assert cluster.machine.ledger.keeps_titles_of_0_11 is is_marked


def pardon(world: World) -> Message:
    """Return the message to the webhook of `b` about a pardon."""
    world.miss(3, "a1", "a2")
    world.wait()
    world.got.clear()
    world.book.ok("FOLLOWER PARDON", "b", "our fault")
    world.wait()
    ((_, message),) = world.got
    return message


def test_messages_have_fields_for_owners_and_operators() -> None:
    world = World()
    world.book.ok("OWNER SET", "bob", "NAME", "Bob")
    world.book.ok("FOLLOWER SET", "b", "OWNER", "bob")
    world.rows = [("b", HOOK, False), (OPERATOR, f"{HOOK}/ops", False)]
    world.start()
    message = pardon(world)
    assert message.title == "c: The ban of b was lifted"
    assert (
        message.fields.items() >= {"kind": "pardon", "service": "b", "owner": "bob", "amount": None}.items()
    )

    world.got.clear()
    for troubles in (["Disk: full"], []):
        world.troubles = troubles
        world.wait(70)
    alerts = [(message.fields["kind"], message.fields["alert"]) for _, message in world.got]
    assert alerts == [("alert", "Disk"), ("alert over", "Disk")]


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
MESSAGE = Message("A title", "text" * 100, fields=FIELDS)


def received(receiver: Inbox, address: str) -> str:
    send(address.format(receiver.at), None, MESSAGE)
    return receiver.got.pop().body


@pytest.mark.parametrize("address", ["json://{}/", "http://{}/"])
def test_json_has_the_fields_beside_the_text(receiver: Inbox, address: str) -> None:
    text = {
        "version": "1.0",
        "title": "A title",
        "message": MESSAGE.body,
        "attachments": [],
        "type": "info",
    }
    assert json.loads(received(receiver, address)) == text | FIELDS
    assert json.loads(received(receiver, f"{address}strict")) == text


def test_the_fields_of_a_url_take_precedence(receiver: Inbox) -> None:
    sent = json.loads(received(receiver, "json://{}/?:kind=mine&:title=service"))
    assert (sent["kind"], sent["service"], sent["owner"]) == ("mine", "A title", "ann")


def test_an_upgraded_cluster_sends_the_same_title(receiver: Inbox, tmp_path: Path) -> None:
    cluster = LocalCluster(rules=11)
    cluster.ok("~RULES", NEWEST)
    file = tmp_path / "owners.csv"
    file.write_text(f"follower,address\n(operator),json://{receiver.at}/\n")
    assert cluster.command("notify", file, "--test", "operator").code == 0

    sent = json.loads(receiver.got[0].body)
    assert sent["title"].endswith(": This is a test message") and sent["kind"] == "test"
