"""How a link classifies failed connections and error replies."""

from __future__ import annotations

import errno
import socket
from unittest.mock import Mock

import pytest

from super_node.raft.application.failures import UNKNOWN_COMMAND
from super_node.remote.link import Failure, Link, LinkLost, error_text
from super_node.runtime.asking import is_unknown_command
from super_node.runtime.threads import DaemonThreads
from tests.support.fake_nodes import FakeError, fake_cluster
from tests.support.waiting import eventually


@pytest.mark.parametrize(
    ("error", "failure"),
    [
        (ConnectionRefusedError(errno.ECONNREFUSED, "in any language"), Failure.REFUSED),
        (TimeoutError(), Failure.UNREACHABLE),
        (OSError(errno.EHOSTUNREACH, "in any language"), Failure.UNREACHABLE),
        (OSError(errno.ENETUNREACH, "in any language"), Failure.UNREACHABLE),
        (socket.gaierror(socket.EAI_NONAME, "in any language"), Failure.UNREACHABLE),
        (socket.gaierror(socket.EAI_AGAIN, "in any language"), Failure.UNREACHABLE),
        (OSError(errno.EMFILE, "in any language"), Failure.OTHER),
    ],
)
def test_a_failure_is_classified_by_its_type(
    error: OSError, failure: Failure, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(socket, "getaddrinfo", Mock(side_effect=error))
    with Link(("127.0.0.1", 1), 1.0) as link, pytest.raises(LinkLost) as lost:
        link.ask("PING")
    assert lost.value.failure is failure


def test_the_reply_of_a_cluster_with_older_rules_is_recognised() -> None:
    with fake_cluster(1) as cluster, Link(cluster.nodes[0].address, 5.0) as link:
        cluster.script = lambda _node, words: FakeError(UNKNOWN_COMMAND) if words == ("NEW",) else ...
        assert is_unknown_command(error_text(link.ask("NEW")) or "")


def test_a_stream_keeps_its_window_in_flight_and_drops_unread_replies() -> None:
    with fake_cluster(1) as cluster, Link(cluster.nodes[0].address, 30.0) as link:
        cluster.script = lambda _node, words: words[1]
        replies = link.stream([("ECHO", str(number)) for number in range(10)], 3)
        assert [next(replies), next(replies)] == ["0", "1"]
        eventually(lambda: len(cluster.received) == 4, "two more commands are in flight")
        replies.close()
        assert link.ask("ECHO", "next") == "next"
        assert len(cluster.received) == 5


def test_a_connection_that_was_closed_while_idle_is_replaced() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, Link(listener.getsockname(), 30.0) as link:
        listener.settimeout(30)
        for _ in range(2):
            reply = DaemonThreads().submit(link.ask, "ECHO", "\udcff")
            with listener.accept()[0] as node:
                assert node.recv(100).endswith(b"$1\r\n?\r\n")
                node.sendall(b"+OK\r\n")
            assert reply.result(30) == "OK"


def test_a_diagnosis_that_fails_leaves_the_plain_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    for step in ("RespConnection", "shown_at"):
        monkeypatch.setattr(
            f"super_node.remote.link.{step}", Mock(side_effect=OSError(errno.EMFILE, "no files"))
        )
    with pytest.raises(LinkLost, match="no files"):
        Link(("127.0.0.1", 1), 1).ask("PING")
