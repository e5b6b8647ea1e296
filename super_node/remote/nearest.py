"""Finds the nearest suitable node: it connects to all nodes at once, and keeps the first that is ready.

So a program needs no map of the sites, and a node that is down or far away delays nothing.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from queue import Empty, SimpleQueue
from typing import Protocol

from super_node.remote.link import LinkLost, TryNextNode
from super_node.runtime.threads import DaemonThreads

EQUALLY_NEAR_S = 0.15  # nodes that are ready within this time of the first count as equally near


class _Closable(Protocol):
    def close(self) -> None: ...


def nearest[Node, Connection: _Closable](
    nodes: Sequence[Node], connect: Callable[[Node], Connection], rank: Callable[[Connection], int]
) -> tuple[Connection | None, dict[Node, Exception]]:
    """Return the connection to the nearest node, if any, and the failures so far by node.

    `connect` fails by raising LinkLost or TryNextNode. Among equally near nodes the lowest rank wins, and
    rank 0 wins at once. All other connections are closed, including those that are established later."""
    attempts = {DaemonThreads().submit(connect, node): node for node in nodes}
    finished: SimpleQueue[Future[Connection]] = SimpleQueue()
    for attempt in attempts:
        attempt.add_done_callback(finished.put)
    ranks: dict[Future[Connection], int] = {}
    failures: dict[Node, Exception] = {}
    deadline = None
    while len(ranks) + len(failures) < len(attempts) and 0 not in ranks.values():
        try:
            attempt = finished.get(timeout=deadline and max(0.0, deadline - time.monotonic()))
            ranks[attempt] = rank(attempt.result())
            deadline = deadline or time.monotonic() + EQUALLY_NEAR_S
        except (LinkLost, TryNextNode) as failure:
            failures[attempts[attempt]] = failure
        except Empty:
            break
    best = min((each for each in attempts if each in ranks), key=ranks.__getitem__, default=None)
    for attempt in attempts.keys() - {best}:
        attempt.add_done_callback(_close)
    return None if best is None else best.result(), failures


def _close[Connection: _Closable](attempt: Future[Connection]) -> None:
    if attempt.exception() is None:
        attempt.result().close()
