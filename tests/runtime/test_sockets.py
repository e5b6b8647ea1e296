"""A process ends with the one that started it; a poller is woken."""

from __future__ import annotations

import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from super_node.raft.system.sockets import Poller
from tests.support.waiting import eventually

ROOT = Path(__file__).resolve().parents[2]
CHILD = """
import os, signal, sys, time
from super_node.raft.system.sockets import end_with_parent
end_with_parent(int(sys.argv[1]), signal.SIGTERM)
print("ready", flush=True)
time.sleep(60)
"""
PARENT = """
import os, subprocess, sys, time
subprocess.Popen([sys.executable, "-c", sys.argv[1], str(os.getpid())], start_new_session=True)
time.sleep(60)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can do it")
def test_a_child_ends_when_its_parent_is_killed() -> None:
    command = [sys.executable, "-c", PARENT, CHILD]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == "ready\n"
        parent.kill()
        assert parent.stdout.read() == ""  # the end of the child's output, too


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can do it")
def test_a_child_whose_parent_has_ended_already_ends_at_once() -> None:
    child = subprocess.run([sys.executable, "-c", CHILD, "1"], cwd=ROOT, capture_output=True, timeout=30)
    assert (child.returncode, child.stdout) == (-15, b"")


@pytest.fixture
def poller() -> Iterator[Poller]:
    made = Poller()
    yield made
    made.close()


def waited_s(poller: Poller, timeout_s: float) -> float:
    began = time.monotonic()
    poller.wait(timeout_s)
    return time.monotonic() - began


def test_each_wake_from_another_thread_ends_a_wait(poller: Poller) -> None:
    for _ in range(3):
        thread = threading.Thread(target=lambda: (eventually(lambda: poller._asleep), poller.wake()))
        thread.start()
        assert waited_s(poller, 10) < 5
        thread.join()


def test_a_wake_before_the_wait_is_not_lost_and_is_used_up(poller: Poller) -> None:
    for _ in range(3):
        poller.wake()
    assert waited_s(poller, 10) < 5
    assert waited_s(poller, 0.05) >= 0.05


def test_no_wake_is_ever_lost(poller: Poller) -> None:
    """Two threads hand over items and wake; the worker must see each of them without a time-out's help."""
    items: list[int] = []
    count = 3000

    def work() -> None:
        for number in range(count):
            items.append(number)
            poller.wake()

    threads = [threading.Thread(target=work) for _ in range(2)]
    for thread in threads:
        thread.start()
    seen = 0
    while seen < 2 * count:
        if len(items) == seen:
            assert waited_s(poller, 5) < 4, "an item lay there and nobody woke the worker"
        seen = len(items)
    for thread in threads:
        thread.join()
