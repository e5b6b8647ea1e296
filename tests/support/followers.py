"""Followers of a real cluster: they join, listen, answer their turns, and are told what it brought."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import hiredis
import redis

from tests.support.asking import ask_all
from tests.support.cluster import Cluster, code_of
from tests.support.ledger import interval
from tests.support.waiting import eventually

REWARDS = {
    "interval_ms": 400,
    "reward": 10,
    "penalty": 5,
    "ban_threshold": 3,
    "ban_cooldown_s": 3,
    "max_spam": 4,
}


def refusal(cluster: Cluster, node: int, *words: str | int) -> str:
    """The error that a command is answered with, to the letter."""
    ((reply, _),) = ask_all([(cluster.client_ports[node], words)], 10)
    assert isinstance(reply, hiredis.ReplyError), reply
    return str(reply)


def history(cluster: Cluster, node: int, name: str) -> dict[int, list[Any]]:
    """REWARD HISTORY by interval: [outcome, delta, balance, closed_at]."""
    rows = cluster.execute(node, "REWARD", "HISTORY", name, "COUNT", 32)
    assert [row[0] for row in rows] == sorted({row[0] for row in rows}, reverse=True), "twice or out of order"
    return {row[0]: row[1:] for row in rows}


def outcome(cluster: Cluster, name: str, number: int, timeout_s: float = 15.0, through: int = 1) -> list[Any]:
    """What an interval brought to a follower, once it is closed."""
    return eventually(
        lambda: history(cluster, through, name).get(number, []), f"outcome of {number} for {name}", timeout_s
    )


@contextlib.contextmanager
def listening(cluster: Cluster, node: int, *channels: str) -> Iterator[Any]:
    """Confirmed subscriptions on a node."""
    client: Any = redis.Redis(port=cluster.client_ports[node], decode_responses=True)
    subscriber = client.pubsub()
    subscriber.subscribe(*channels)
    for _ in channels:
        assert subscriber.get_message(timeout=10)["type"] == "subscribe"
    try:
        yield subscriber
    finally:
        subscriber.close()
        client.close()


def heard(subscriber: Any, channel: str, timeout_s: float = 15.0) -> str:
    """The next message on a channel; those on others are dropped."""

    def next_one() -> str | None:
        message = subscriber.get_message(timeout=0.2)
        return message["data"] if message and message["channel"] == channel else None

    return eventually(next_one, f"a message on {channel}", timeout_s)  # type: ignore[return-value]


def answer_turn(cluster: Cluster, node: int, name: str, data: str = "done") -> int:
    """Answer turns as they come until one answer is OK; the interval's number."""
    with listening(cluster, node, "turns") as turns:
        while True:
            number = int(heard(turns, "turns").split()[0])
            try:
                assert cluster.execute(node, "FOLLOWER", "REPORT", name, number, data).startswith("OK ")
                return number
            except redis.ResponseError as error:  # a slow machine: the turn was over
                assert code_of(error) == "NOTURN", error


def join(cluster: Cluster, node: int, name: str) -> None:
    """While an interval is open: the follower's first turn is still to come."""
    interval(cluster, node)
    assert cluster.execute(node, "FOLLOWER", "JOIN", name, "1.0", f"{name}:1").startswith("OK ")
