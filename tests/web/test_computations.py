"""Long computations are shared, reused, and limited to a small part of the node's time."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

import pytest

from super_node.commands import RefusedError
from super_node.web.boards import REST
from super_node.web.computations import BURST_CPU_S, MAX_FAILED_S, Computations
from super_node.web.lanes import Lanes
from super_node.web.pages import TEXT, Page, PageError
from super_node.web.reader import WorkerAsker


class Node:
    """Each computation costs one second of CPU time, and returns its own number."""

    def __init__(self, size: int) -> None:
        self.now_s, self.count = 1000.0, 0
        self.computations = Computations[int](
            threading.Lock(), size, clock=lambda: self.now_s, cpu_clock=lambda: self.count
        )

    def get(self, key: str, work: Callable[[], object] = lambda: None, patience_s: float = 30) -> Page:
        def compute() -> int:
            self.count += 1
            work()
            return self.count

        try:
            return Page(200, TEXT, b"%d" % self.computations.result(key, compute, patience_s))
        except PageError as refused:
            return refused.page


def test_a_result_is_reused_in_proportion_to_its_cost() -> None:
    node = Node(1)
    assert node.get("a").body == b"1"
    node.now_s += REST - 1
    assert node.get("a").body == b"1"
    node.now_s += 1
    assert node.get("a").body == b"2"


def test_requests_share_a_running_computation_and_the_queue_is_bounded() -> None:
    node, go = Node(2), threading.Event()
    assert [node.get(key, lambda: go.wait(30), 0).code for key in "aaab"] == [503] * 4
    assert node.get("c").code == 503
    go.set()
    first, *again, other = (node.get(key).body for key in "aaab")
    assert again == [first] * 2 and {first, other} == {b"1", b"2"}


def test_asking_for_ever_other_results_cannot_load_the_node() -> None:
    node, seconds = Node(2), 2000
    for second in range(seconds):
        node.now_s += 1
        node.get(str(second % 3))
    assert seconds / REST <= node.count <= BURST_CPU_S + 1 + seconds / REST


@pytest.mark.parametrize(("error", "code"), [(RefusedError("CLUSTERDOWN no leader"), 503), (KeyError(), 500)])
def test_a_failure_is_reused_briefly(error: Exception, code: int) -> None:
    def fail() -> None:
        raise error

    node = Node(1)
    assert [node.get("a", fail).code, node.get("a").code, node.count] == [code, code, 1]
    node.now_s += MAX_FAILED_S
    assert node.get("a").code == 200


def test_a_worker_that_takes_nothing_more_is_busy() -> None:
    with pytest.raises(RefusedError, match=r"^BUSY"):
        WorkerAsker(lambda _request: False).ask("PERIOD", "LIST")


def test_background_work_gives_way_to_a_slow_request_for_a_limited_time() -> None:
    lanes = Lanes()
    began = time.monotonic()
    lanes.giving_way(60)("reading", 0, 0)
    with lanes.slow():
        lanes.giving_way(0.1)("reading", 0, 0)
    assert 0.1 <= time.monotonic() - began < 60
