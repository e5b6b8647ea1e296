"""Which nodes the cluster client tries, in which order, and for how long."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from super_node.remote.cluster import ClusterClient, ClusterError, TryNextNode, UnavailableError, try_nodes
from super_node.remote.link import OPEN, Address, LinkLost
from tests.support.fake_nodes import FakeCluster, FakeError, FakeNode, fake_cluster

NODES = [("a", 1), ("b", 2), ("c", 3)]


class Clock:
    """Stands in for the module `time`."""

    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


@pytest.mark.parametrize(
    ("failure", "retry_s", "wait_for_nodes", "expected"),
    [
        (TryNextNode, 0, False, "abc"),
        (TryNextNode, 4, False, "abcabc"),
        (LinkLost, 4, False, "abc"),
        (LinkLost, 4, True, "abca"),
        (TryNextNode, 2, True, "ab"),
    ],
)
def test_when_it_gives_up(
    failure: type[Exception],
    retry_s: float,
    wait_for_nodes: bool,
    expected: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock, tried = Clock(), []
    monkeypatch.setattr("super_node.remote.cluster.time", clock)

    def attempt(node: Address) -> None:
        tried.append(node[0])
        clock.sleep(1)
        raise failure("why")

    with pytest.raises(UnavailableError) as error:
        try_nodes(NODES, attempt, retry_s, wait_for_nodes=wait_for_nodes)
    assert "".join(tried) == expected
    assert error.value.failures == {node: "why" for node in NODES if node[0] in expected}


@pytest.fixture
def cluster() -> Iterator[FakeCluster]:
    with fake_cluster(3) as made:
        yield made


def reply_with(cluster: FakeCluster, *replies: Any) -> list[int]:
    """Give each node its reply to WORK. Return a list that collects the position of each node asked."""
    asked: list[int] = []

    def script(node: FakeNode, words: tuple[str, ...]) -> Any:
        if words != ("WORK",):
            return ...
        asked.append(cluster.nodes.index(node))
        return replies[asked[-1]]

    cluster.script = script
    return asked


def test_it_stays_with_the_node_that_replied(cluster: FakeCluster) -> None:
    cluster.nodes[0].kill()
    asked = reply_with(cluster, None, FakeError("CLUSTERDOWN no leader"), 7)
    with ClusterClient([each.address for each in cluster.nodes], OPEN) as client:
        assert [client.ask("WORK"), client.ask("WORK")] == [7, 7]
        assert (asked, client.address) == ([1, 2, 2], cluster.nodes[2].address)


def test_a_definite_error_is_not_retried(cluster: FakeCluster) -> None:
    asked = reply_with(cluster, FakeError("ERR no"), 7, 7)
    with (
        ClusterClient([each.address for each in cluster.nodes], OPEN, 30) as client,
        pytest.raises(ClusterError),
    ):
        client.ask("WORK")
    assert asked == [0]


def test_after_a_deadline_the_next_request_starts_at_the_next_node(cluster: FakeCluster) -> None:
    reply_with(cluster, FakeError("BUSY"), 7, 7)
    with ClusterClient([each.address for each in cluster.nodes], OPEN, wait_for_nodes=True) as client:
        with pytest.raises(UnavailableError):
            client.ask("WORK")
        assert client.ask("WORK") == 7
