"""A node that prints the long steps of its worker. A step is all between two waits for the sockets: reading
them, and a turn.

It runs the installed program where this Python has one, else the checkout.
"""

from __future__ import annotations

import os
import re
import sys
import threading
import time
from collections.abc import Sequence
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NamedTuple

LONG_MS = 5.0


class Step(NamedTuple):
    """at: time.monotonic() at its end. cpu_ms: of the worker's thread."""

    at: float
    clock_ms: float
    cpu_ms: float


def command(program: Sequence[str]) -> tuple[str, ...]:
    """The command of a timed node. program: that of a usual one; beside an installed one lies its Python."""
    python = program[0] if len(program) > 1 else str(Path(program[0]).resolve().with_name("python"))
    return python, str(Path(__file__).resolve())


def steps_in(log: str) -> list[Step]:
    """The steps that a node has printed."""
    return [Step(*map(float, found)) for found in re.findall(r"long step: (\S+) (\S+) (\S+)\n", log)]


def _time_steps() -> None:
    network = import_module("super_node.raft.peers.network")  # the previous release has this module too
    poller = network.Poller  # never compiled, so its method can be replaced
    wait, began, cpu = poller.wait, float("inf"), 0.0

    def timed(self: Any, timeout_s: float) -> Any:
        nonlocal began, cpu
        if threading.current_thread().name != "raft-worker":
            return wait(self, timeout_s)
        now = time.monotonic()
        if (clock_ms := 1000 * (now - began)) >= LONG_MS:
            os.write(1, b"long step: %.3f %.1f %.1f\n" % (now, clock_ms, 1000 * (time.thread_time() - cpu)))
        events = wait(self, timeout_s)
        began, cpu = time.monotonic(), time.thread_time()
        return events

    poller.wait = timed


if __name__ == "__main__":
    sys.path.pop(0)  # this folder
    if find_spec("super_node") is None:
        sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
    _time_steps()
    sys.exit(import_module("super_node").main())
