"""The example followers of docs/guides/self-reporting.md, run unchanged on a machine that is suspended."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import redis.backoff  # noqa: F401  # here, with the real clocks

from tests.support.cluster import ROOT
from tests.support.fake_nodes import FakeCluster, fake_cluster
from tests.support.waiting import eventually

SLEEP_S = 300
WAIT_S = 9
# Programs of this name that come before the machine's own: nobody waits in the test.
PROGRAMS = {
    "date": 'cat "$CLOCK/now"',
    "sleep": f"""
        slept=$1
        [ -e "$CLOCK/sleepy" ] && rm "$CLOCK/sleepy" && slept=$(($1 + {SLEEP_S}))
        echo $(($(cat "$CLOCK/now") + slept)) >"$CLOCK/now"
        """,
}


def example(language: str) -> str:
    """Return the example follower that is written in this language."""
    manual = (ROOT / "docs/guides/self-reporting.md").read_text(encoding="utf-8")
    examples = manual.partition("\n## A follower in ")[2]
    found = re.search(rf"^```{language}\n(.*?)^```$", examples, re.MULTILINE | re.DOTALL)
    assert found
    return found[1]


class Node:
    """What a follower says to a node, and when; its next turn is always in WAIT_S."""

    def __init__(self, cluster: FakeCluster) -> None:
        self.port = str(cluster.nodes[0].address[1])
        self.now: Callable[[], float] = lambda: 0.0
        self.fall_asleep: Callable[[], Any] = lambda: None
        self.heard: list[str] = []
        self.times: list[float] = []
        cluster.script = self._answer

    def _answer(self, _node: Any, words: tuple[str, ...]) -> Any:
        if words[0] != "FOLLOWER":
            return ...
        self.heard.append(words[1])
        self.times.append(self.now())
        if len(self.heard) == 2:
            self.fall_asleep()
        return f"OK 17 {WAIT_S * 1000}"

    def check(self) -> None:
        """It joined, answered its turn, and asked for its turn as soon as its machine was awake."""
        assert self.heard[:4] == ["JOIN", "REPORT", "JOIN", "REPORT"]
        first, slept, last = (self.times[n + 1] - self.times[n] for n in range(3))
        assert WAIT_S <= first < WAIT_S + 3 and WAIT_S <= last < WAIT_S + 3
        assert SLEEP_S <= slept < SLEEP_S + 5


@pytest.fixture
def node() -> Iterator[Node]:
    with fake_cluster(nodes=1) as cluster:
        yield Node(cluster)


def test_in_python(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    awake_s, asleep_s, sleepy = 1000.0, 0.0, False

    def fall_asleep() -> None:
        nonlocal sleepy
        sleepy = True

    def sleep(seconds: float) -> None:
        nonlocal awake_s, asleep_s, sleepy
        if len(node.heard) >= 4:
            raise KeyboardInterrupt
        awake_s += seconds
        asleep_s += SLEEP_S * sleepy
        sleepy = False

    node.fall_asleep, node.now = fall_asleep, lambda: awake_s + asleep_s
    clocks = SimpleNamespace(sleep=sleep, monotonic=lambda: awake_s, time=lambda: 1e9 + awake_s + asleep_s)
    monkeypatch.setitem(sys.modules, "time", clocks)
    with pytest.raises(KeyboardInterrupt):
        exec(example("python").replace("7201", node.port), {})
    node.check()


@pytest.mark.needs_tool("redis-cli")
def test_in_a_shell(node: Node, tmp_path: Path) -> None:
    for name, script in PROGRAMS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "now").write_text("1000")
    node.now = lambda: int((tmp_path / "now").read_text())
    node.fall_asleep = (tmp_path / "sleepy").touch
    environ = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "CLOCK": str(tmp_path)}
    follower = subprocess.Popen(["sh", "-c", example("sh").replace("7201", node.port)], env=environ)
    try:
        eventually(lambda: len(node.times) >= 4, "four commands", 30)
    finally:
        follower.kill()
        follower.wait()
    node.check()
