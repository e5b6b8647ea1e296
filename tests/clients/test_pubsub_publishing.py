"""PUBLISH, PUBSUB and sharded channels on one node. The test plays the worker's part at the mailbox."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from pathlib import Path

import pytest

from super_node.clients.mailbox import MAX_OUTGOING, MAX_PAYLOAD_BYTES, Message, Parcel
from super_node.commands import Error
from super_node.ledger.events import Events, is_own_channel
from super_node.security.users import Users
from tests.clients.clients_support import Backend, Harness, Wire, resp
from tests.machine.machine_support import RealRedis
from tests.support.asking import connect
from tests.support.waiting import eventually

LISTENS = b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"

# Who says what. Nothing here depends on the order of a set.
TALK = """
a SUBSCRIBE n m | a PSUBSCRIBE n* | a SSUBSCRIBE n s | a SSUBSCRIBE n | b SUBSCRIBE n | b PSUBSCRIBE n*
p PUBLISH n 1 | p publish nn "\\x00\\r\\n\\xff" | p PUBLISH s 3 | p SPUBLISH n 4 | p sPublish nn 5
p PUBLISH "" "" | p PUBLISH n | p SPUBLISH n 1 2 | p SSUBSCRIBE | p PUBSUB | p PUBSUB nothing
p PUBSUB CHANNELS n* | p PUBSUB CHANNELS s | p PUBSUB SHARDCHANNELS s* | p pubsub channels a b
p PUBSUB SHARDCHANNELS a b | p PUBSUB NUMSUB | p PUBSUB NUMSUB n m s n | p PUBSUB SHARDNUMSUB n m s
p PUBSUB NUMPAT | p PUBSUB NUMPAT x | b PUBLISH m 6 | b PUBSUB NUMPAT | b SPUBLISH s 7
p MULTI | p SET k v | p PUBLISH n 8 | p GET k | p SPUBLISH s 9 | p PUBSUB NUMSUB n | p EXEC
p MULTI | p PUBLISH n 10 | p DISCARD | p MULTI | p PUBLISH n 11 | p PUBLISH n | p EXEC
p WATCH k | p SET k w | p MULTI | p PUBLISH n 12 | p EXEC
a UNSUBSCRIBE m n | a PUNSUBSCRIBE | a GET k | a SUNSUBSCRIBE n x | p PUBSUB CHANNELS | p PUBSUB SHARDCHANNELS
a SUNSUBSCRIBE | a SUNSUBSCRIBE | a GET k | b SSUBSCRIBE s | b RESET | p SPUBLISH s 13 | p PUBLISH n 14
p PUBSUB NUMPAT | a PING | b PING
"""


def heard(port: int, protocol: int) -> dict[str, list[bytes]]:
    """For each client, what it has got by the end of each of its commands."""

    def say(wire: Wire, said: str) -> bytes:
        wire.send(said.encode() + b"\r\nend-mark\r\n")  # an unknown command is answered alike in every state
        got = b""
        while b"end-mark" not in (line := wire.line()):
            got += line
        return got

    with connect(port) as a, connect(port) as b, connect(port) as p:
        wires = {"a": Wire(a), "b": Wire(b), "p": Wire(p)}
        for wire in wires.values():
            say(wire, f"HELLO {protocol}")
        found: dict[str, list[bytes]] = {name: [] for name in wires}
        queued: list[str] = []  # the mark would abort a transaction
        for step in TALK.strip().replace("\n", " | ").split(" | "):
            who, said = step.split(" ", 1)
            queued.append(said)
            if queued[0] != "MULTI" or said in ("EXEC", "DISCARD"):
                found[who].append(f"{queued}: ".encode() + say(wires[who], "\r\n".join(queued)))
                queued = []
        return found


@pytest.mark.parametrize("protocol", [2, 3])
def test_answers_and_messages_are_those_of_redis(
    harness: Harness, real_redis: RealRedis, protocol: int
) -> None:
    ours, theirs = heard(harness.server.port, protocol), heard(real_redis.port, protocol)
    for who in theirs:
        assert ours[who] == theirs[who]


def test_a_pipeline_keeps_its_order_around_refusals(backend: Backend, wire: Wire) -> None:
    wire.send(b"INCR n\r\nPUBLISH c 1\r\nPUBLISH c\r\nSPUBLISH c 2\r\nINCR n\r\nPUBLISH c 3\r\nPING\r\n")
    wire.expect(
        b":1\r\n:0\r\n-ERR wrong number of arguments for 'publish' command\r\n:0\r\n:2\r\n:0\r\n+PONG\r\n"
    )
    assert list(backend.mailbox.outgoing) == [(b"c", b"1", False), (b"c", b"2", True), (b"c", b"3", False)]


@pytest.mark.parametrize(
    "said", [b"SET k v\r\nPUBLISH c x\r\n", b"MULTI\r\nPUBLISH c x\r\nSET k v\r\nEXEC\r\n"]
)
def test_a_message_waits_for_the_write(harness: Harness, backend: Backend, wire: Wire, said: bytes) -> None:
    backend.gate.clear()
    wire.send(said)
    eventually(lambda: backend.batches)
    harness.connect().talk(("PUBLISH c first", b":0\r\n"))
    backend.gate.set()
    eventually(lambda: len(backend.mailbox.outgoing) == 2)
    assert [payload for _, payload, _ in backend.mailbox.outgoing] == [b"first", b"x"]


def test_a_transaction_that_fails_publishes_nothing(backend: Backend, wire: Wire) -> None:
    backend.fail = Error("CLUSTERDOWN no")
    wire.talk(("MULTI", b"+OK\r\n"), ("PUBLISH c x", b"+QUEUED\r\n"), ("EXEC", b"-CLUSTERDOWN no\r\n"))
    assert not backend.mailbox.outgoing


def assert_refused(backend: Backend, wire: Wire, words: list[bytes], error: bytes) -> None:
    """By itself, and in a transaction, which then writes nothing."""
    wire.send(resp(*words) + b"MULTI\r\nSET k v\r\n" + resp(*words) + b"EXEC\r\n")
    answers = [wire.line() for _ in range(5)]
    assert answers[0].startswith(error)
    assert answers[3] == answers[0]
    assert answers[4].startswith(b"-EXECABORT")
    assert not backend.mailbox.outgoing
    assert not backend.values


@pytest.mark.parametrize("name", [b"PUBLISH", b"SPUBLISH"])
def test_what_nobody_may_publish(make_harness: Callable[..., Harness], name: bytes) -> None:
    harness = make_harness(max_request_bytes=2 * MAX_PAYLOAD_BYTES)
    backend, wire = harness.backend, harness.connect()
    for channel in (b"turns", b"cluster", b"rewards:w-1", b"rewards:"):
        assert_refused(backend, wire, [name, channel, b"x"], b"-ERR only the cluster itself")
    assert_refused(backend, wire, [name, b"c" * 4097, b"x"], b"-ERR a channel's name")
    assert_refused(backend, wire, [name, b"c", bytes(MAX_PAYLOAD_BYTES + 1)], b"-ERR a message may")
    backend.member = False
    assert_refused(backend, wire, [name, b"c", b"x"], b"-CLUSTERDOWN")


def test_every_channel_of_the_ledger_is_guarded() -> None:
    events = Events()
    events.turns(1, 2)
    events.follower("w", "news")
    events.cluster("news")
    assert [is_own_channel(channel.encode()) for channel, _ in events.take()] == [True] * 3
    assert not any(map(is_own_channel, [b"Turns", b"clusters", b"rewards", b""]))


def test_rights_are_to_the_channel_and_not_to_the_message(
    make_harness: Callable[..., Harness], tmp_path: Path
) -> None:
    (tmp_path / "users.acl").write_text("user default on nopass &news:* +@pubsub\n")
    wire = make_harness(users=Users(str(tmp_path / "users.acl"))).connect()
    wire.talk(("PUBLISH news:1 other", b":0\r\n"), ("SPUBLISH news:1 other", b":0\r\n"))
    for said in (b"PUBLISH other news:1", b"SPUBLISH other news:1", b"SSUBSCRIBE news:1 other"):
        wire.send(said + b"\r\n")
        assert wire.line().startswith(b"-NOPERM")


def test_publishers_wait_for_room_and_nobody_else_does(
    harness: Harness, backend: Backend, wire: Wire
) -> None:
    mailbox, listener, count = backend.mailbox, harness.connect(), 1000
    listener.talk(("SUBSCRIBE turns", b"*3\r\n$9\r\nsubscribe\r\n$5\r\nturns\r\n:1\r\n"))
    wire.send(b"".join(resp(b"PUBLISH", b"c", b"%050d" % n) for n in range(count)))
    eventually(lambda: mailbox.full)
    harness.server.handler.publish("turns", "1")
    listener.expect(b"*3\r\n$7\r\nmessage\r\n$5\r\nturns\r\n$1\r\n1\r\n")
    harness.connect().talk(("PUBSUB NUMPAT", b":0\r\n"))
    taken, size = mailbox.take(10 * MAX_OUTGOING)
    assert len(taken) < count
    assert size < MAX_OUTGOING + 1000
    wire.expect(b":0\r\n" * count)
    assert [int(payload) for _, payload, _ in (*taken, *mailbox.outgoing)] == list(range(count))


def test_a_user_that_is_revoked_while_it_waits_publishes_nothing_more(harness: Harness, wire: Wire) -> None:
    mailbox = harness.backend.mailbox
    wire.send(resp(b"PUBLISH", b"c", bytes(MAX_OUTGOING)) + resp(b"PUBLISH", b"c", b"late"))
    eventually(lambda: mailbox.full)
    users = harness.server._state.users
    users.default.revoke()
    mailbox.take(MAX_OUTGOING)
    wire.expect(b":0\r\n")
    assert wire.line().startswith(b"-NOAUTH")
    assert not mailbox.outgoing


def test_a_transaction_cannot_hear_itself_before_it_is_answered(wire: Wire) -> None:
    wire.send(b"MULTI\r\nSUBSCRIBE c\r\nPUBLISH c x\r\nEXEC\r\n")
    assert [wire.line()[:4] for _ in range(4)] == [b"+OK\r", b"+QUE", b"-ERR", b"-EXE"]


def test_a_parcel_is_confirmed_once_it_is_delivered(backend: Backend, wire: Wire) -> None:
    wire.talk(("SUBSCRIBE c", LISTENS))
    messages: list[Message] = [(b"c", b"1", False), (b"c", b"2", True), (b"c", b"3", False)]
    backend.mailbox.incoming.extend([Parcel(2, 7, 0, deque(messages)), Parcel(2, 8, 0, deque())])
    backend.mailbox.work.set()
    wire.expect(b"".join(resp(b"message", b"c", payload) for payload in (b"1", b"3")))
    eventually(lambda: [parcel.position for parcel in list(backend.mailbox.delivered)] == [7, 8])


def test_info_and_client_list_know_sharded_channels(harness: Harness, wire: Wire) -> None:
    wire.talk(("SSUBSCRIBE c", LISTENS.replace(b"$9\r\n", b"$10\r\ns")))
    client = harness.redis()
    (row,) = client.client_list(_type="pubsub")
    assert (row["flags"], row["sub"], row["ssub"]) == ("P", "0", "1")
    info = client.info()
    assert (info["pubsub_clients"], info["pubsub_channels"], info["pubsubshard_channels"]) == (1, 0, 1)
    wire.sock.close()
    eventually(lambda: client.info()["pubsubshard_channels"] == 0)
