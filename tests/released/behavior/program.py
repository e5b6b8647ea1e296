"""Runs a checkout under an injected clock. It imports nothing from its own checkout.

    program.py CHECKOUT node SECONDS ARGUMENT…    a node, whose clock stands still at this Unix time
    program.py CHECKOUT commands                  forks a process for each command line

Both read one request in JSON from each line of standard input, and reply with one line.
"""

from __future__ import annotations

import gc
import json
import os
import runpy
import sys
import threading
from collections import deque
from importlib import import_module
from pathlib import Path
from typing import Any

import time_machine

IDLE_ITERATIONS = 3  # after which the node has done all that is due
PRELOADED = ("cli.payouts.payout", "cli.fleet.command", "cli.fleet.apply")
LIBRARIES = ("iso4217", "jinja2", "rich.progress", "rich.table")  # the commands import these late


def module(name: str) -> Any:
    """Import a module of the checkout."""
    return import_module(f"super_node.{name}")


def launch(arguments: list[str]) -> None:
    """Run the release's command line, and exit."""
    sys.argv = [str(Path(sys.path[0], "super_node.py")), *arguments]
    runpy.run_path(sys.argv[0], run_name="__main__")


def loop_of(node: Any) -> Any:
    """Return the node's loop. In release 0.13.0, the node is its own loop."""
    return getattr(node, "_raft_loop", node)


def housekeeping_of(node: Any) -> Any:
    return node._housekeeping if loop_of(node) is node else loop_of(node).housekeeping


class SteppedNode:
    """Moves the clocks by one interval whenever the node is idle, and scripts the results of its probes.

    A request has `until`, a Unix time, and `down`, the services that fail until then."""

    def __init__(self, seconds: int) -> None:
        self._at_ms, self._skipped_ms, self._idle = 1000 * seconds, 0, 0
        self._time_of_day = time_machine.travel(seconds, tick=False).start()
        self._requests: deque[dict[str, Any]] = deque()
        self._round: Any = None

    def install(self) -> None:
        clocks, node_type = module("raft.worker.clock"), module("raft.node").RaftNode
        monotonic_ms, start, iterate = clocks.SystemClock.monotonic_ms, node_type.start, node_type.iterate

        def started(node: Any) -> None:
            start(node)
            threading.Thread(target=self._read_requests, args=(node,), daemon=True).start()

        def iterated(node: Any, *arrived: Any) -> None:
            applied = loop_of(node).machine.applied_index
            iterate(node, *arrived)
            if self._requests:
                is_idle = loop_of(node).machine.applied_index == applied and self._is_settled(node)
                self._idle = self._idle + 1 if is_idle else 0
                if self._idle == IDLE_ITERATIONS:
                    self._step(node)
                housekeeping_of(node).due_ms = 0.0
                if is_idle or loop_of(node).machine.applied_index != applied:
                    loop_of(node).parts.network.poller.wake()

        clocks.SystemClock.monotonic_ms = lambda clock: monotonic_ms(clock) + self._skipped_ms
        clocks.LogClock.stamp = lambda *_, **__: self._at_ms
        module("checks.process").ChildTester.begin = lambda *begun: setattr(self, "_round", begun)
        application = module("server.application").ServerApplication
        application.stalled = lambda *_: None  # a busy machine must not excuse a turn
        node_type.start, node_type.iterate = started, iterated

        if os.environ.get("PLAIN_IDS"):
            own_ids = module("ledger.money.own_ids")
            own_ids.seed_new_cluster = own_ids.switch = lambda *_: None

    def _read_requests(self, node: Any) -> None:
        for line in os.fdopen(os.dup(0)):  # sys.stdin's lock would block the exit
            self._requests.append(json.loads(line))
            loop_of(node).parts.network.poller.wake()

    def _is_settled(self, node: Any) -> bool:
        machine, intervals = loop_of(node).machine, loop_of(node).machine.ledger.intervals
        return bool(
            node.is_raft_leader(node.node_id)
            and machine.applied_index == loop_of(node).core.state.log.last_index
            and machine.rules == machine.newest_rules
            and machine.ledger.periods.in_order
            and intervals.open
            and intervals.open.opened_at == self._at_ms
            and not intervals.unfinished
            and not machine.ledger.periods.closing(self._at_ms)
        )

    def _step(self, node: Any) -> None:
        request, self._idle = self._requests[0], 0
        if self._at_ms >= 1000 * request["until"]:
            self._requests.popleft()
            print(self._at_ms // 1000, flush=True)
            return
        self._report_probes(request["down"])
        length_ms = loop_of(node).machine.ledger.intervals.open.due_at - self._at_ms
        self._at_ms += length_ms
        self._skipped_ms += length_ms
        loop_of(node).now += length_ms
        self._time_of_day.move_to(self._at_ms // 1000)

    def _report_probes(self, down: list[str]) -> None:
        if self._round is not None:
            (tester, tests), self._round = self._round, None
            findings = module("ledger.measurement.findings")
            codes = findings.FindingCode
            passed = findings.pack(codes.STATUS, 200, 0, 20)
            failed = findings.pack(codes.REFUSED, 0, 0, 5)
            found = {each: failed if each in down else passed for each in tests.checks}
            tester.found.append((tests.interval, found))


def serve_commands() -> None:
    """Reply to each request with its exit code. Forking saves the imports, which take most of the time."""
    for name in PRELOADED:
        module(name)
    for name in LIBRARIES:
        import_module(name)
    gc.freeze()  # or else each child's collections copy all of its parent's memory
    for line in sys.stdin:
        request = json.loads(line)
        if (child := os.fork()) == 0:
            os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
            for descriptor, path in enumerate(request["outputs"], 1):
                os.dup2(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), descriptor)
            os.environ.update(request["variables"])
            time_machine.travel(request["at"], tick=False).start()
            launch(request["arguments"])
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)


if __name__ == "__main__":
    sys.path[0] = sys.argv[1]
    if sys.argv[2] == "node":
        SteppedNode(int(sys.argv[3])).install()
        launch(sys.argv[4:])
    else:
        serve_commands()
