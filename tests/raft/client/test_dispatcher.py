"""The routes and the pages of a client's calls, with scripted nodes and an injected clock."""

from __future__ import annotations

from typing import Any

import pytest

from super_node.raft import IndeterminateError, NotAppliedError, ResultLostError
from super_node.raft.application.failures import NO_SPACE, NOT_LEADER, REPLY_TOO_LARGE
from super_node.raft.calls.calls import Calls
from super_node.raft.calls.client_messages import REPORT, Lease, Refusal, Reply, ServerMessage, View
from super_node.raft.calls.requests import REMOVE
from super_node.raft.client.dispatcher import IDLE_PROBE_MS, SILENT_MS, Dispatcher
from super_node.raft.settings import LimitSettings
from super_node.raft.values import plain
from super_node.raft.values.codec import Codec
from super_node.raft.values.replies import encode_reply
from super_node.raft.worker.requests import RETRY_MS
from tests.raft.worker.runtime_support import FakeClock

LEADS = View(1, (), "cluster")
FOLLOWS = View(0, (), "cluster", 1)
ALONE = View(0, (), "cluster")  # also the view of a Raft follower with release 0.14.0
TIMEOUT_S = 60.0


class Client:
    """A Dispatcher with a connection for each view. The nodes' ids count from 1."""

    def __init__(self, *views: View) -> None:
        self.clock = FakeClock()
        self._submitted: list[Any] = []
        self._sent: list[tuple[int, Any]] = []
        self.calls = Calls(
            "the client", Codec(None), LimitSettings(), self.clock, self._submit, lambda: None, is_local=False
        )
        self.calls.open()
        self.calls.command_weight.value = 1
        self.dispatcher = Dispatcher(lambda *sent: self._sent.append(sent), self.calls.command_weight)
        for node_id, view in enumerate(views, 1):
            self.connect(node_id, view)

    def connect(self, node_id: int, view: View) -> None:
        self.dispatcher.connected(node_id)
        self.receive(node_id, Lease(b"~c%d" % node_id, 0))
        self.receive(node_id, view)

    def receive(self, node_id: int, message: ServerMessage) -> None:
        self.dispatcher.receive(node_id, message, self.clock.now)

    def reply(self, node_id: int, request: Any, *results: object) -> None:
        replies = [plain.encode(result, "result") for result in results]
        self.receive(node_id, Reply(request.request_id, replies, 1))

    def run(self, after_ms: float = 0.0) -> list[tuple[int, Any]]:
        """Let time pass, and return the new messages with their receivers."""
        self.clock.now += after_ms
        while self._submitted:
            self.dispatcher.submit(self._submitted.pop(0))
        self.dispatcher.advance(self.clock.now)
        sent = self._sent[:]
        self._sent.clear()
        return sent

    def sent_to(self, node_id: int, after_ms: float = 0.0) -> Any:
        """Let time pass, and return the only new message, which must be for that node."""
        ((receiver, message),) = self.run(after_ms)
        assert receiver == node_id
        return message

    def _submit(self, call: Any) -> bool:
        self._submitted.append(call)
        return True


def test_only_a_follower_with_a_leader_gets_calls_and_only_until_the_leader_is_reachable() -> None:
    client = Client(ALONE, FOLLOWS)
    first = client.calls.propose("a", TIMEOUT_S)
    client.reply(2, client.sent_to(2), 1)
    assert first.result(0) == 1

    client.connect(3, LEADS)
    client.calls.propose("b", TIMEOUT_S)
    client.sent_to(3)


def test_a_batch_passes_silent_nodes_with_one_number_and_the_calls_return_to_the_leader() -> None:
    client = Client(LEADS, FOLLOWS, FOLLOWS)
    future = client.calls.propose("a", TIMEOUT_S)
    copies = [client.sent_to(1), client.sent_to(2, SILENT_MS), client.sent_to(3, SILENT_MS)]
    assert {(copy.session, copy.number) for copy in copies} == {(b"~c1", 1)}
    client.reply(3, copies[2], 1)
    assert future.result(0) == 1

    client.receive(1, LEADS)  # the leader's own messages may still arrive
    client.calls.query(None, TIMEOUT_S)
    client.reply(3, client.sent_to(3), 1)

    client.reply(1, copies[0], 1)
    client.calls.query(None, TIMEOUT_S)
    client.sent_to(1)


def test_neither_a_waiting_watch_nor_a_long_reply_is_silence() -> None:
    client = Client(LEADS, FOLLOWS)
    client.calls.watch(None, "seen", TIMEOUT_S)
    client.reply(1, client.sent_to(1), "seen")
    client.sent_to(1)
    assert client.run(IDLE_PROBE_MS - 1) == []

    client.calls.query(None, TIMEOUT_S)
    client.sent_to(1)
    for _ in range(10):
        assert client.run(SILENT_MS / 4) == []
        client.dispatcher.heard(1, client.clock.now)
    assert [node_id for node_id, _ in client.run(SILENT_MS)] == [2, 2]


@pytest.mark.parametrize("view", [LEADS, FOLLOWS])
def test_a_waiting_watch_leaves_a_route_that_stops_replying_to_probes(view: View) -> None:
    client = Client(view, FOLLOWS)
    watch = client.calls.watch(None, "seen", TIMEOUT_S)
    client.reply(1, client.sent_to(1), "seen")
    client.sent_to(1)
    client.reply(1, client.sent_to(1, IDLE_PROBE_MS), b"a report")

    assert client.sent_to(1, IDLE_PROBE_MS).command == [REPORT]
    (_, moved_watch), (_, probe) = client.run(SILENT_MS)
    client.reply(2, probe, b"a report")
    client.reply(2, moved_watch, "new")
    assert watch.result(0) == "new"
    assert client.run(10 * IDLE_PROBE_MS) == []


def test_a_slow_leader_that_replies_to_probes_keeps_its_calls() -> None:
    client = Client(LEADS, FOLLOWS)
    client.calls.propose("a", TIMEOUT_S)
    client.sent_to(1)
    for _ in range(5):
        probe = client.sent_to(1, SILENT_MS / 2)
        assert probe.command == [REPORT]
        client.reply(1, probe, b"a report")


def test_a_change_of_the_members_is_not_sent_to_a_silent_leader() -> None:
    client = Client(LEADS, FOLLOWS)
    client.run(SILENT_MS)
    future = client.calls.ask_leader(REMOVE, 3, TIMEOUT_S)
    assert client.sent_to(1).command == [REPORT]
    client.reply(2, client.sent_to(2, SILENT_MS), b"a report")
    client.reply(2, client.sent_to(2, RETRY_MS), None)
    assert future.result(0) is None


def test_the_error_names_the_follower_that_did_not_reply() -> None:
    client = Client(FOLLOWS, ALONE)
    client.dispatcher.problems[3] = "node 3: no connection"
    future = client.calls.query(None, TIMEOUT_S)
    client.run()
    client.run(SILENT_MS)
    client.run(TIMEOUT_S * 1000)
    with pytest.raises(NotAppliedError, match=r"Raft follower, node 1, .* node 3: no connection"):
        future.result(0)


def after_the_first_page() -> tuple[Client, list[Any], Any]:
    """Return a client, the futures of three commands, and the copy that asks for the last two results."""
    client = Client(LEADS, FOLLOWS)
    futures = [client.calls.propose(number, TIMEOUT_S) for number in range(3)]
    client.reply(1, client.sent_to(1), "first")
    assert futures[0].result(0) == "first"
    copy = client.sent_to(1)
    assert (copy.number, copy.received) == (1, 1)
    return client, futures, copy


@pytest.mark.parametrize("error", [NOT_LEADER, NO_SPACE, "SESSION ERR expired"])
def test_a_batch_is_never_refused_after_its_first_page(error: str) -> None:
    client, futures, copy = after_the_first_page()
    client.receive(1, Refusal(copy.request_id, str(error)))
    assert all(later.number == 1 for _, later in client.run(RETRY_MS))
    client.run(TIMEOUT_S * 1000)
    assert [type(future.exception(0)) for future in futures[1:]] == [IndeterminateError] * 2


def test_a_late_page_of_another_copy_is_ignored() -> None:
    client, futures, late_copy = after_the_first_page()
    client.reply(2, client.sent_to(2, SILENT_MS), "second")
    client.reply(1, late_copy, "second")
    client.reply(1, client.sent_to(1), "third")
    assert [future.result(0) for future in futures] == ["first", "second", "third"]


def test_a_leader_without_pages_ends_the_batch() -> None:
    client, futures, copy = after_the_first_page()
    stored = [plain.encode("first", "result"), plain.encode("second", "result")]
    client.receive(1, Reply(copy.request_id, [*stored, encode_reply(REPLY_TOO_LARGE)], 1))
    assert futures[1].result(0) == "second"
    assert isinstance(futures[2].exception(0), ResultLostError)
    assert client.run() == []
