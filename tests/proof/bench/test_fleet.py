"""The load of a million followers, in small: whom it counts as told OK, and what it sends again."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from bench.fleet import Fleet, name_of
from tests.support.fake_nodes import FakeCluster, FakeError, FakeNode, fake_cluster
from tests.support.waiting import eventually

INTERVAL_S, TURN_EVERY = 0.1, 3
Fault = Callable[[FakeNode, tuple[str, ...]], Any]  # ...: there is none; called before the turn is taken


class Ledger:
    """Opens an interval every INTERVAL_S, and takes the turns of followers that joined."""

    def __init__(self) -> None:
        self.turns: set[tuple[str, int]] = set()
        self.next_turn: dict[str, int] = {}
        self.before: Fault = lambda node, words: ...
        self.after: Fault = lambda node, words: ...
        self._began = time.monotonic()

    @property
    def interval(self) -> int:
        return int((time.monotonic() - self._began) / INTERVAL_S)

    def answer(self, node: FakeNode, words: tuple[str, ...]) -> Any:
        fault = self.before(node, words)
        if fault is not ...:
            return fault
        name = words[2]
        while self.next_turn.setdefault(name, self.interval + 1 + len(self.next_turn) % 3) <= self.interval:
            if words[1] == "REPORT" and int(words[3]) == self.interval == self.next_turn[name]:
                self.turns.add((name, self.interval))
            self.next_turn[name] += TURN_EVERY
        opens_in = round(1000 * (self._began + self.next_turn[name] * INTERVAL_S - time.monotonic()))
        if words[1] == "REPORT" and (name, int(words[3])) not in self.turns:
            early = f": its next turn, opens in {opens_in} ms"
            return FakeError(f"NOTURN {name}{early if int(words[3]) == self.next_turn[name] else ''}")
        fault = self.after(node, words)
        return f"OK {self.next_turn[name]} {max(0, opens_in)}" if fault is ... else fault


@pytest.fixture
def cluster() -> Iterator[FakeCluster]:
    with fake_cluster(3) as made:
        yield made


def serve(cluster: FakeCluster, ledger: Ledger, missing: float, over: Callable[[], bool]) -> Fleet:
    """Until over() is true."""
    cluster.script = ledger.answer
    with Fleet([node.address for node in cluster.nodes], 60, 9, INTERVAL_S, missing) as fleet:
        eventually(over, timeout_s=30)
        fleet.finish(30)
    assert fleet.joined == 60
    return fleet


def test_what_was_told_ok_is_what_the_ledger_has(cluster: FakeCluster) -> None:
    """Also when nodes refuse, do not know, or die: each turn is counted once."""
    ledger, asked = Ledger(), Counter[str]()
    refused: dict[tuple[str, ...], int] = {}
    elsewhere: list[bool] = []

    def before(node: FakeNode, words: tuple[str, ...]) -> Any:
        if words in refused:
            elsewhere.append(refused.pop(words) != node.node_id)
        asked["before"] += 1
        if asked["before"] % 7:
            return ...
        refused[words] = node.node_id
        return FakeError("CLUSTERDOWN no leader")

    def after(node: FakeNode, words: tuple[str, ...]) -> Any:
        asked["after"] += 1
        if asked["after"] == 150:
            refused.clear()  # their next try may be lost with this node, and then go back to the first one
            node.die_after_this()
            raise ConnectionResetError
        return FakeError("INDETERMINATE who knows") if asked["after"] % 11 == 0 else ...

    ledger.before, ledger.after = before, after
    fleet = serve(cluster, ledger, 0.0, lambda: asked["after"] > 150 and len(ledger.turns) > 200)
    counted = Counter(name for name, _ in ledger.turns)
    assert {name_of(n): turns for n, turns in enumerate(fleet.acknowledged) if turns} == counted
    assert fleet.errors["LOST"] and fleet.errors["INDETERMINATE"]
    assert elsewhere and all(elsewhere)


def test_who_misses_a_turn_asks_for_the_next(cluster: FakeCluster) -> None:
    ledger, joins = Ledger(), Counter[str]()

    def before(_node: FakeNode, words: tuple[str, ...]) -> Any:
        joins[words[2]] += words[1] == "JOIN"
        return ...

    ledger.before = before
    fleet = serve(cluster, ledger, 1.0, lambda: len(joins) == 60 and min(joins.values()) > 2)
    assert not ledger.turns and not any(fleet.acknowledged)
