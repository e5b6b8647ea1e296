"""Pub/sub in both protocols, from any thread, to any number of clients."""

from __future__ import annotations

import threading
from collections.abc import Callable

import pytest

from super_node.clients import connection as connection_module
from super_node.clients import handler as handler_module
from super_node.clients import subscriptions
from tests.clients.clients_support import Harness, Wire, resp
from tests.support.waiting import eventually

ALLOWED = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"


LISTENS = b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"


def resp3(harness: Harness) -> Wire:
    wire = harness.connect()
    wire.send(resp(b"HELLO", b"3"))
    while wire.line() != b"*0\r\n":
        pass
    return wire


def test_resp2_subscriber(harness: Harness, wire: Wire) -> None:
    wire.send(resp(b"SUBSCRIBE", b"turns", b"cluster") + resp(b"PSUBSCRIBE", b"rewards:*"))
    wire.expect(
        b"*3\r\n$9\r\nsubscribe\r\n$5\r\nturns\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$7\r\ncluster\r\n:2\r\n"
    )
    wire.expect(b"*3\r\n$10\r\npsubscribe\r\n$9\r\nrewards:*\r\n:3\r\n")
    harness.server.handler.publish("turns", "1 1000")
    wire.expect(b"*3\r\n$7\r\nmessage\r\n$5\r\nturns\r\n$6\r\n1 1000\r\n")
    harness.server.handler.publish("rewards:a", "1 hit 10 10")
    wire.expect(b"*4\r\n$8\r\npmessage\r\n$9\r\nrewards:*\r\n$9\r\nrewards:a\r\n$11\r\n1 hit 10 10\r\n")
    wire.send(
        resp(b"PING") + resp(b"PING", b"x") + resp(b"get", b"a") + resp(b"RAFT", b"INFO") + b"nonsense\r\n"
    )
    wire.expect(b"*2\r\n$4\r\npong\r\n$0\r\n\r\n*2\r\n$4\r\npong\r\n$1\r\nx\r\n")
    wire.expect(b"-ERR Can't execute 'get': %b\r\n" % ALLOWED.encode())
    wire.expect(b"-ERR Can't execute 'raft|info': %b\r\n" % ALLOWED.encode())
    wire.expect(b"-ERR unknown command 'nonsense', with args beginning with: \r\n")
    wire.send(resp(b"UNSUBSCRIBE") + resp(b"PUNSUBSCRIBE", b"rewards:*") + resp(b"GET", b"a") + resp(b"PING"))
    wire.expect(
        b"*3\r\n$11\r\nunsubscribe\r\n$7\r\ncluster\r\n:2\r\n*3\r\n$11\r\nunsubscribe\r\n$5\r\nturns\r\n:1\r\n"
    )
    wire.expect(b"*3\r\n$12\r\npunsubscribe\r\n$9\r\nrewards:*\r\n:0\r\n$-1\r\n+PONG\r\n")


def test_resp3_subscriber_goes_on_with_other_commands(harness: Harness) -> None:
    wire = resp3(harness)
    wire.send(resp(b"SET", b"a", b"1") + resp(b"SUBSCRIBE", b"turns") + resp(b"GET", b"a") + resp(b"PING"))
    wire.expect(b"+OK\r\n>3\r\n$9\r\nsubscribe\r\n$5\r\nturns\r\n:1\r\n$1\r\n1\r\n+PONG\r\n")
    harness.server.handler.publish("turns", "x")
    wire.expect(b">3\r\n$7\r\nmessage\r\n$5\r\nturns\r\n$1\r\nx\r\n")
    wire.send(resp(b"UNSUBSCRIBE", b"other", b"turns") + resp(b"PUNSUBSCRIBE"))
    wire.expect(
        b">3\r\n$11\r\nunsubscribe\r\n$5\r\nother\r\n:1\r\n>3\r\n$11\r\nunsubscribe\r\n$5\r\nturns\r\n:0\r\n"
    )
    wire.expect(b">3\r\n$12\r\npunsubscribe\r\n_\r\n:0\r\n")


def test_a_message_never_comes_before_its_confirmation(harness: Harness) -> None:
    """SUBSCRIBE waits for the commands before it, and its confirmation does not wait for those after it."""
    harness.backend.gate.clear()
    wire = resp3(harness)
    wire.send(resp(b"INCR", b"a") + resp(b"SUBSCRIBE", b"c") + resp(b"INCR", b"a"))
    eventually(lambda: harness.backend.batches == [1])
    harness.server.handler.publish("c", "too early")
    harness.backend.gate.set()
    wire.expect(b":1\r\n>3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n:2\r\n")
    harness.server.handler.publish("c", "x")
    wire.expect(b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nx\r\n")


def test_reset_ends_subscriptions_and_resp3(harness: Harness) -> None:
    wire = resp3(harness)
    wire.send(resp(b"CLIENT", b"SETNAME", b"me") + resp(b"SUBSCRIBE", b"c") + resp(b"PSUBSCRIBE", b"*"))
    wire.expect(
        b"+OK\r\n>3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n>3\r\n$10\r\npsubscribe\r\n$1\r\n*\r\n:2\r\n"
    )
    wire.send(resp(b"RESET") + resp(b"CLIENT", b"GETNAME"))
    wire.expect(b"+RESET\r\n$-1\r\n")
    harness.server.handler.publish("c", "x")
    wire.ping()
    assert not harness.server._state.subscriptions.subscribers()


def test_commands_come_between_many_messages(harness: Harness) -> None:
    """A close publishes thousands; a client with thousands of patterns makes each of them long."""
    wire, other = harness.pair(), harness.pair()
    patterns = [b"*a*b*c%d" % n for n in range(5000)]
    wire.send(resp(b"PSUBSCRIBE", *patterns))
    for number, pattern in enumerate(patterns, 1):
        wire.expect(b"*3\r\n$10\r\npsubscribe\r\n$%d\r\n%b\r\n:%d\r\n" % (len(pattern), pattern, number))
    for _ in range(1000):
        harness.server.handler.publish("a" * 50, "x")
    for _ in range(5):
        other.ping()
    assert harness.server.handler._events, "all messages were matched before the commands"


def test_pushes_do_not_break_into_answers(harness: Harness) -> None:
    """Worker and handler send on one socket at once: messages stay whole, also through a full socket."""
    harness.backend.apply([[b"SET", b"big", b"\r\n" * 50_000]])  # all answers and messages may wait unread
    wire = resp3(harness)
    wire.talk(("SUBSCRIBE c", LISTENS.replace(b"*", b">")))
    wire.send(resp(b"GET", b"big") * 100)

    def publish() -> None:
        for number in range(2000):
            harness.server.handler.publish("c", f"{number:01000}")

    publisher = threading.Thread(target=publish)
    publisher.start()
    answers = pushes = 0
    while answers < 100 or pushes < 2000:
        head = wire.line()
        if head == b">3\r\n":
            wire.expect(b"$7\r\nmessage\r\n$1\r\nc\r\n$1000\r\n%01000d\r\n" % pushes)
            pushes += 1
        else:
            assert head == b"$100000\r\n"
            wire.expect(b"\r\n" * 50_001)
            answers += 1
    publisher.join()


def test_a_subscriber_that_does_not_read_is_dropped(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(connection_module, "MAX_PUSH_BYTES", 100_000)
    slow, good = harness.pair(), harness.connect()
    for wire in (slow, good):
        wire.talk(("SUBSCRIBE c", LISTENS))
    message = b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$10000\r\n" + b"x" * 10_000 + b"\r\n"
    for _ in range(200):
        harness.server.handler.publish("c", "x" * 10_000)
        good.expect(message)
    eventually(lambda: harness.server.connected == 1)
    assert "bytes unread (limit 100000)" in caplog.text


def test_when_messages_are_lost_their_subscribers_are_cut_off(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(handler_module, "MAX_EVENTS", 10)
    subscriber, other = harness.connect(), harness.connect()
    subscriber.talk(("SUBSCRIBE c", LISTENS))
    burst = [(b"c", b"x")] * 11  # it comes faster than the thread runs
    harness.server.handler._events.extend(burst)
    harness.server.handler.publish("c", "one more")
    assert subscriber.until_closed() == b""
    assert "more than 10 messages wait" in caplog.text
    other.ping()


def test_what_nobody_hears_wakes_no_handler(
    harness: Harness, wire: Wire, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A close publishes an outcome for every follower: who hears the turns must not pay for all of them."""
    wire.send(resp(b"SUBSCRIBE", b"turns"))
    wire.expect(b"*3\r\n$9\r\nsubscribe\r\n$5\r\nturns\r\n:1\r\n")
    handler = harness.server.handler
    woken: list[int] = []
    monkeypatch.setattr(handler._work, "set", lambda: woken.append(1))
    harness.server.handler.publish("rewards:f1", "1 hit 10 10")
    assert not woken
    assert not handler._events
    harness.server.handler.publish("turns", "1 2")
    assert woken


@pytest.mark.parametrize("command", [b"SUBSCRIBE", b"PSUBSCRIBE"])
def test_subscriptions_are_bounded(
    make_harness: Callable[..., Harness], monkeypatch: pytest.MonkeyPatch, command: bytes
) -> None:
    monkeypatch.setattr(subscriptions, "MAX_SUBSCRIPTIONS", 3)
    wire = make_harness().connect()
    wire.send(resp(command, b"a", b"b") + resp(command, b"c", b"d") + resp(command, b"x" * 5000))
    for _ in range(12):  # two confirmations of six lines
        wire.line()
    wire.expect(b"-ERR a client may have at most 3 subscriptions\r\n")
    wire.expect(b"-ERR a channel's name may have at most 4096 bytes\r\n")


def test_a_subscriber_that_leaves_is_forgotten(harness: Harness, wire: Wire) -> None:
    wire.send(resp(b"SUBSCRIBE", b"c") + resp(b"PSUBSCRIBE", b"c*") + resp(b"QUIT"))
    assert wire.until_closed().endswith(b"+OK\r\n")
    eventually(lambda: not harness.server._state.subscriptions.subscribers())
    harness.server.handler.publish("c", "x")
