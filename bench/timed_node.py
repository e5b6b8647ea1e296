"""A node that prints the long steps of its worker. A step is one call of RaftNode.turn.

It runs the installed program where this Python has one, else the checkout. Compiled code would call `turn`
past any wrapper, so raft/node.py alone is loaded from its source.
"""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Sequence
from importlib import import_module
from importlib.util import find_spec, module_from_spec, spec_from_file_location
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


def _time_turns() -> None:
    spec = spec_from_file_location("raft.node", Path(import_module("raft").__path__[0], "node.py"))
    assert spec is not None and spec.loader is not None
    module = sys.modules["raft.node"] = module_from_spec(spec)
    spec.loader.exec_module(module)
    turn = module.RaftNode.turn

    def timed(*arguments: Any, **named: Any) -> Any:
        began, cpu = time.monotonic(), time.thread_time()
        result = turn(*arguments, **named)
        now = time.monotonic()
        if (clock_ms := 1000 * (now - began)) >= LONG_MS:
            os.write(1, b"long step: %.3f %.1f %.1f\n" % (now, clock_ms, 1000 * (time.thread_time() - cpu)))
        return result

    module.RaftNode.turn = timed


if __name__ == "__main__":
    sys.path.pop(0)  # this folder
    if find_spec("super_node") is None:
        sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
    _time_turns()
    sys.exit(import_module("super_node").main())
