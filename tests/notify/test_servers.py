"""Delivery respects the receiving server: few connections, a back-off for each server, and Retry-After."""

from __future__ import annotations

import email.utils
import socketserver
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import pytest

from super_node.notify import mail, notifier
from super_node.notify.addresses import Addresses, AddressRow
from super_node.notify.delivery import (
    AddressError,
    Greylisted,
    MailRefused,
    MailServerBusy,
    MailServerDown,
    Message,
    send,
)
from super_node.notify.mail_servers import CONNECTIONS
from super_node.notify.markup import as_text
from tests.notify.test_delivery import HELLO, rejecting
from tests.notify.test_notifier import World
from tests.support.inboxes import Got, Inbox, MailServer, Webhook, inbox

OWNERS = [f"o{n}@example.org" for n in range(20)]


def url_of(server: Inbox) -> str:
    return f"mailto://ops:secret@{server.at}?from=c@example.org"


@contextmanager
def strict_server(
    mails: int = 99, at: bytes = b"", reply: bytes = b""
) -> Iterator[tuple[Inbox, list[bytes]]]:
    """Yield a mail server and the commands that it gets. After so many mails on a connection, it gives the
    reply at that command, or at once, and closes. It rejects recipients that are named `gone`."""
    heard: list[bytes] = []

    class Strict(socketserver.StreamRequestHandler):
        server: Inbox

        def handle(self) -> None:
            self.wfile.write(b"220 here\r\n")
            left, to = mails, ""
            replies = {b"EHLO": b"250-here\r\n250 AUTH PLAIN", b"AUTH": b"235 ok"}
            while (left or at) and (line := self.rfile.readline()):
                heard.append(word := line[:4].upper())
                if not left and word == at:
                    break
                if word == b"RCPT":
                    to = line.decode().partition("<")[2].partition(">")[0]
                elif word == b"DATA":
                    self.wfile.write(b"354 go on\r\n")
                    for _ in iter(self.rfile.readline, b".\r\n"):
                        pass
                    self.server.got.append(Got(to, "", ""))
                    left -= 1
                self.wfile.write((b"550 no" if b"<gone" in line else replies.get(word, b"250 ok")) + b"\r\n")
            self.wfile.write(reply)

    with inbox(Strict) as server:
        yield server, heard


def test_one_login_carries_many_mails_and_outlasts_a_bad_recipient() -> None:
    now = [0.0]
    with strict_server() as (server, heard), closing(mail.Connections(lambda: now[0])) as connections:
        for address in OWNERS:
            send(address, url_of(server), HELLO, connections)
            with pytest.raises(AddressError, match="550") as caught:
                send("gone@example.org", url_of(server), HELLO, connections)
            assert type(caught.value) is AddressError
            connections.close_idle()
        assert ([each.to for each in server.got], heard.count(b"AUTH")) == (OWNERS, 1)
        now[0] += mail.IDLE_S
        connections.close_idle()
        assert heard[-1] == b"QUIT"


@pytest.mark.parametrize(
    ("at", "reply"),
    [
        *[(b"", b""), (b"", b"421 idle\r\n"), (b"MAIL", b""), (b"MAIL", b"451 enough\r\n"), (b"RCPT", b"")],
        *[(b"RCPT", b"421 enough\r\n"), (b"RCPT", b"452 enough\r\n"), (b"DATA", b"421 enough\r\n")],
    ],
)
def test_a_connection_that_the_server_ends_loses_and_repeats_nothing(at: bytes, reply: bytes) -> None:
    with strict_server(2, at, reply) as (server, heard), closing(mail.Connections()) as connections:
        for address in OWNERS[:6]:
            send(address, url_of(server), HELLO, connections)
    assert ([each.to for each in server.got], heard.count(b"AUTH")) == (OWNERS[:6], 3)


@pytest.mark.parametrize(
    ("command", "reply", "kind"),
    [
        (b"AUTH", b"535 5.7.8 no", MailServerDown),
        (b"MAIL", b"450 4.7.1 too much mail", MailServerDown),
        (b"RCPT", b"530 5.7.0 log in first", MailServerDown),
        (b"RCPT", b"451 4.3.0 try later", MailServerBusy),
        (b"DATA", b"432 4.3.2 too many connections", MailServerBusy),
        (b"RCPT", b"450 4.2.0 greylisted", Greylisted),
        (b"RCPT", b"554 5.7.1 access denied", MailRefused),
        (b"DATA", b"554 5.7.1 spam", AddressError),
    ],
)
def test_an_error_says_whether_it_concerns_the_server(command: bytes, reply: bytes, kind: type) -> None:
    with inbox(rejecting(command, reply)) as server, pytest.raises(AddressError) as caught:
        send("ann@example.org", url_of(server), HELLO)
    assert type(caught.value) is kind and reply[:3].decode() in str(caught.value)


@pytest.mark.parametrize("name", ["R&D #1", "@all", "=?utf-8?q?Ann?=", "é =?utf-8?b?QW5u?= " + "x" * 90])
def test_a_subject_shows_a_name_as_it_is(name: str) -> None:
    with inbox(MailServer) as server:
        send(
            "ann@example.org",
            f"mailto://{server.at}?from=c@example.org",
            Message(f"{as_text(name)} is down", "b"),
        )
    assert server.got[0].title == f"{name} is down"


def outage(addresses: list[str], error: AddressError | None = None, failing: int | None = None) -> World:
    """Return a world in which each address is about to get a message, and the first ones fail."""
    world = World()
    world.rows = [*(("b", each, False) for each in addresses), world.rows[-1]]
    if error is not None:
        world.failing, world.error = set(addresses[:failing]), error
    world.start()
    world.miss(2, "a1", "a2")
    return world


@pytest.mark.slow
@pytest.mark.parametrize("pattern", ["{}", "mailtos://ops:old@example.org?to={}"])
def test_a_rejected_login_pauses_all_mail_to_that_server(pattern: str) -> None:
    addresses = [*map(pattern.format, OWNERS)]
    world = outage([*addresses, "mailtos://ann:secret@example.net"], MailServerDown("535"), -1)
    world.wait(10)
    assert [*world.take()] == ["mailtos://ann:secret@example.net"]
    world.wait(3600, 5)
    assert sum(map(addresses.__contains__, world.tried)) <= CONNECTIONS + 10
    if pattern == "{}":
        assert world.take() == {"ops": ["Email cannot be delivered"]}
    world.failing = set()
    world.wait(1000, 5)
    assert sorted(address for address, _ in world.got if address != "ops") == sorted(addresses)


def test_a_new_password_is_tried_at_once() -> None:
    world = outage(OWNERS, MailServerDown("535"))
    world.wait(3600, 5)
    world.failing = set()
    (run,) = world.runs
    run.use(Addresses([AddressRow(2, *row) for row in world.rows], "mailtos://ops:new@example.org"))
    world.wait(10)
    assert world.take().keys() >= set(OWNERS)


@pytest.mark.slow
@pytest.mark.parametrize("error", [AddressError("550"), MailServerBusy("451")])
def test_bad_recipients_delay_the_others_by_seconds_at_most(error: AddressError) -> None:
    world = outage(OWNERS, error, 4)
    world.wait(30)
    assert world.take().keys() == set(OWNERS[4:])
    world.wait(3600, 5)
    world.take()
    world.book.ok("FOLLOWER NOTIFY", "a1", "new@example.org")
    world.miss(2, "a2")
    world.wait(15)
    assert "new@example.org" in world.take()


def test_a_server_that_allows_one_connection_gets_one() -> None:
    world = outage(OWNERS, MailServerDown("421 too many connections"))
    world.slow = set(OWNERS)
    submit, refused = world.submit, []

    def one_at_a_time(*given: Any) -> Any:
        world.failing = set(OWNERS) if world.hanging else set()
        refused.extend(world.hanging)
        return submit(*given)

    world.submit = one_at_a_time  # type: ignore[method-assign,assignment]
    for _ in range(25):
        world.wait(2)
        while world.hanging:
            world.hanging.pop().set_result(None)
    assert sorted(address for address, _ in world.got) == sorted(OWNERS) and len(refused) == CONNECTIONS - 1


@pytest.mark.parametrize("scheme", ["http", "json"])
@pytest.mark.parametrize(
    ("value", "seconds"),
    [
        *[("60", 60), ("Sun, 06 Nov 1994 08:51:00 GMT", 120), ("Sunday, 06-Nov-94 08:51:00 GMT", 120)],
        *[("Sun Nov  6 08:51:00 1994", 120), ("Sun, 06 Nov 1994 08:00:00 GMT", 0), ("-5", 0), ("soon", 0)],
    ],
)
def test_retry_after_is_read_against_the_servers_clock(scheme: str, value: str, seconds: int) -> None:
    with (
        inbox(asking_to_wait(value, "Sun, 06 Nov 1994 08:49:00 GMT")) as hook,
        pytest.raises(AddressError) as caught,
    ):
        send(f"{scheme}://{hook.at}/a", None, HELLO)
    assert caught.value.retry_after_s == seconds


def test_retry_after_without_a_date_is_read_against_our_clock() -> None:
    value = email.utils.formatdate(time.time() + 3000, usegmt=True)
    with inbox(asking_to_wait(value, "")) as hook, pytest.raises(AddressError) as caught:
        send(f"http://{hook.at}/a", None, HELLO)
    assert 2000 < caught.value.retry_after_s <= 3000


def asking_to_wait(value: str, date: str) -> type[Webhook]:
    class Limited(Webhook):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(429)
            self.send_header("Retry-After", value)
            if date:
                self.send_header("Date", date)
            self.end_headers()

    return Limited


@pytest.mark.parametrize(
    ("asked_s", "waited_s"), [(1, 5), (100, 100), (1e99, notifier.LONGEST_RETRY_AFTER_S)]
)
def test_an_address_waits_as_long_as_its_server_asks(asked_s: float, waited_s: float) -> None:
    world = outage(["hook"], AddressError("429", asked_s))
    while not world.tried:
        world.wait(1)
    began, (run,) = world.now(), world.runs
    world.failing = set()
    while "hook" not in world.take():
        if world.now() > began + 10:
            run.use(world.addresses())  # a changed file ends a back-off, but not this wait
        step_s = 20 if began + 30 < world.now() < began + waited_s - 30 else 1
        world.wait(step_s, step_s)
    assert waited_s <= world.now() - began <= waited_s + 2
