"""Measures the pauses, the elections and the memory of a user's StateMachine with a large state.

As a program, it measures one state, and prints JSON:

    python -m bench.large_state --python VENV/bin/python --rows 1000000 --typed --serve
"""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from bench.figures import rounded
from bench.machine_nodes import (
    CHECKOUT,
    INSTALLED,
    SUPER_RAFT,
    Nodes,
    ServedNodes,
    System,
    builds,
    cluster,
    pysyncobj,
)
from bench.machine_program import BATCH_BYTES, NOTE_BYTES, PLAIN, PYSYNCOBJ_SETTINGS, TYPED, Status
from bench.run import ROOT, Run
from bench.servers import until
from tests.support.usage import usage_of

EMBEDDED = "embedded"
SERVE = "serve"
LARGE_VALUES = 200
# The way, the kind, the rows and the bytes of a row's note.
STATES = (
    (EMBEDDED, PLAIN, 100_000, NOTE_BYTES),
    (EMBEDDED, TYPED, 100_000, NOTE_BYTES),
    (EMBEDDED, TYPED, 300_000, NOTE_BYTES),
    (SERVE, TYPED, 100_000, NOTE_BYTES),
    (SERVE, PLAIN, 1_000_000, NOTE_BYTES),
    (SERVE, TYPED, 1_000_000, NOTE_BYTES),
    (SERVE, TYPED, LARGE_VALUES, BATCH_BYTES),
)
HUGE_ROWS = 3_000_000
PYSYNCOBJ_ROWS = 1_000_000
PYSYNCOBJ_KIND = "unbatched"  # the faster settings for one caller
PHASES = ("growth", "steady", "restart", "backup", "catch-up")
PATIENCE_S = 120.0  # for each phase
OVERTIME_S = 90.0  # for a snapshot or a digest that has not ended within the steady phase
SAMPLE_EVERY_S = 0.2
BALLAST_KEY = -1000


class Pace(NamedTuple):
    """The least duration of the steady phase, and the settings that put a digest and a snapshot into it."""

    seconds: float
    digest_interval_s: int
    snapshot_every_entries: int


LONG_FROM_ROWS = 1_000_000
LONG = Pace(70, 60, 50_000)  # one caller does not reach the default of 200,000 entries in that time
SHORT = Pace(12, 10, 10_000)


class State(NamedTuple):
    """What is measured: a system, the rows that it is filled with, and how its nodes run."""

    system: System
    rows: int
    note_bytes: int = NOTE_BYTES
    way: str = EMBEDDED

    def pace(self) -> Pace:
        return LONG if self.rows >= LONG_FROM_ROWS else SHORT


def large_states(run: Run) -> dict[str, Any]:
    """Measure STATES, and one size with PySyncObj."""
    theirs = State(pysyncobj(builds(run)[0].python, PYSYNCOBJ_KIND), _scaled(run, PYSYNCOBJ_ROWS))
    return _measure_all(run, [*(_our_state(run, *state) for state in STATES), theirs])


def huge_states(run: Run) -> dict[str, Any]:
    """Measure the largest size, with `super-raft serve`."""
    return _measure_all(run, [_our_state(run, SERVE, kind, HUGE_ROWS, NOTE_BYTES) for kind in (PLAIN, TYPED)])


def _scaled(run: Run, rows: int) -> int:
    return max(1, rows * run.amounts.state_rows // HUGE_ROWS)


def _our_state(run: Run, way: str, kind: str, rows: int, note_bytes: int) -> State:
    system = builds(run)[0]._replace(name=f"{way}-{kind}-{rows}x{note_bytes}", kind=kind)
    return State(system, _scaled(run, rows), note_bytes, way)


def _measure_all(run: Run, states: Sequence[State]) -> dict[str, Any]:
    results = []
    for done, state in enumerate(states):
        run.tell(f"{state.rows:,} rows, {state.system.kind}, {state.way}", done, len(states))
        results.append(measure(state, state.pace(), run.directory))
    return {"states": results}


def measure(state: State, pace: Pace, directory: Path, phases: Sequence[str] = PHASES) -> dict[str, Any]:
    """Return the figures of each phase. After a phase that fails, `failed` has the reason."""
    figures: dict[str, Any] = {
        "way": state.way,
        "kind": state.system.kind,
        "rows": state.rows,
        "note_bytes": state.note_bytes,
    }
    way = ServedNodes if state.way == SERVE else Nodes
    raft = {"digest_interval_s": pace.digest_interval_s}
    storage = {"snapshot_every_entries": pace.snapshot_every_entries}
    try:
        with cluster(state.system, directory, way, raft=raft, storage=storage) as nodes:
            trial = Trial(nodes, state, pace)
            for name, phase in trial.phases().items():
                if name in phases:
                    figures[name] = {}
                    phase(figures[name])
            trial.check_rows()
    except (RuntimeError, OSError) as error:
        figures["failed"] = str(error)
    return figures


class Trial:
    """The phases of one cluster. Each writes into its `figures`, which therefore survive a failure."""

    def __init__(self, nodes: Nodes, state: State, pace: Pace) -> None:
        self._nodes = nodes
        self._state = state
        self._pace = pace
        self._is_ours = state.system.kind not in PYSYNCOBJ_SETTINGS
        self._writer_node = nodes.settled_leader()

    def phases(self) -> dict[str, Callable[[dict[str, Any]], None]]:
        """Return the phases in the order of PHASES. PySyncObj has only the first two."""
        methods = [self._growth, self._steady]
        if self._is_ours:
            methods += [self._restart, self._backup, self._catch_up]
        return dict(zip(PHASES, methods, strict=False))

    def check_rows(self) -> None:
        until(lambda: self._nodes.have_rows(self._state.rows), "every node has all rows", PATIENCE_S)

    def _statuses(self) -> dict[int, Status]:
        return {node_id: self._nodes.status(node_id) for node_id in self._nodes.processes}

    def _term(self) -> int:
        return max(status.term for status in self._statuses().values())

    def _under_writer(self, figures: dict[str, Any], action: Callable[[], object]) -> None:
        """Run `action` while one caller writes: in the leader's process, or a client of `serve`."""
        self._writer_node = self._nodes.leader(PATIENCE_S)
        term = self._term()
        self._nodes.ask(self._writer_node, "start_writer")
        began = time.monotonic()
        try:
            action()
        except RuntimeError:
            with suppress(RuntimeError, OSError):  # the first error has the cause
                self._stop_writer(figures, term)
            raise
        figures["seconds"] = rounded(time.monotonic() - began)
        self._stop_writer(figures, term)

    def _stop_writer(self, figures: dict[str, Any], first_term: int) -> None:
        writes, longest_wait_s = self._nodes.ask(self._writer_node, "stop_writer")
        figures["writes"] = writes
        figures["longest_wait_ms"] = rounded(1000 * longest_wait_s)
        figures["elections"] = self._term() - first_term

    def _growth(self, figures: dict[str, Any]) -> None:
        def fill() -> None:
            state = self._state
            patience_s = 2 * PATIENCE_S
            if not self._nodes.ask(self._writer_node, "fill", 0, state.rows, state.note_bytes, patience_s):
                raise RuntimeError(f"not within {patience_s:.0f} s: the state is filled")
            self.check_rows()

        self._under_writer(figures, fill)

    def _steady(self, figures: dict[str, Any]) -> None:
        memories = [Memory(process.pid) for process in self._nodes.processes.values()]
        first_index = max(status.last_log_index for status in self._statuses().values())
        earliest_end = time.monotonic() + self._pace.seconds

        def missing_events() -> list[str]:
            if not self._is_ours:  # PySyncObj takes a snapshot every 5,000 entries, and has no digests
                return []
            statuses = self._statuses().values()
            indexes = {
                "snapshot": min(status.snapshot_index for status in statuses),
                "agreed digest": min(status.last_digest_index for status in statuses),
            }
            return [event for event, index in indexes.items() if index <= first_index]

        def wait() -> None:
            while time.monotonic() < earliest_end + OVERTIME_S:
                time.sleep(SAMPLE_EVERY_S)
                for memory in memories:
                    memory.sample()
                if time.monotonic() > earliest_end and not missing_events():
                    return
            figures["missing"] = missing_events()

        try:
            self._under_writer(figures, wait)
        finally:
            figures.update(worst_of(memories))

    def _restart(self, figures: dict[str, Any]) -> None:
        follower = self._nodes.follower(PATIENCE_S)
        self._nodes.kill(follower)
        self._under_writer(figures, lambda: self._start_and_wait(follower))

    def _backup(self, figures: dict[str, Any]) -> None:
        system = self._nodes.system
        file = self._nodes.directory / "state.backup"
        command = [system.python, "-P", "-c", SUPER_RAFT, "backup", str(file)]
        command += ["--config", str(self._nodes.directory / "config.yaml")]

        def back_up() -> None:
            done = subprocess.run(command, env=system.environment(), capture_output=True, text=True)
            if done.returncode:
                raise RuntimeError(f"the backup has failed: {done.stderr.strip()}")

        self._under_writer(figures, back_up)
        figures["megabytes"] = rounded(file.stat().st_size / 1e6)
        file.unlink()

    def _catch_up(self, figures: dict[str, Any]) -> None:
        follower = self._nodes.follower(PATIENCE_S)
        self._nodes.kill(follower)
        self._compact_logs()
        self._under_writer(figures, lambda: self._start_and_wait(follower))

    def _compact_logs(self) -> None:
        """Overwrite one large row until the running nodes have removed every entry that they have now."""
        last_index = max(status.last_log_index for status in self._statuses().values())
        node_id = self._nodes.leader(PATIENCE_S)

        def is_compacted() -> bool:
            statuses = self._statuses().values()
            if any(status.snapshotting for status in statuses):
                return False
            if all(status.first_log_index > last_index + 1 for status in statuses):
                return True
            for _ in range(8):
                self._nodes.ask(node_id, "fill", BALLAST_KEY, BALLAST_KEY + 1, BATCH_BYTES, PATIENCE_S)
            return False

        until(is_compacted, "the logs are compacted", PATIENCE_S, pause_s=0.05)

    def _start_and_wait(self, node_id: int) -> None:
        """Start a node, and wait until it lags by at most 50 ms."""

        def has_caught_up() -> bool:
            commit_index = self._nodes.status(self._writer_node).commit_index
            time.sleep(0.05)
            return self._nodes.status(node_id).applied_index >= commit_index

        self._nodes.start(node_id)
        self._nodes.status(node_id)  # it answers once start() has returned
        until(has_caught_up, f"node {node_id} has caught up", PATIENCE_S, pause_s=0)


class Memory:
    """The memory of a node from now on, in MiB. Its resting size is the lowest sample."""

    def __init__(self, pid: int) -> None:
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets VmHWM, which misses no peak between samples
        self.resting_mib = usage_of(pid).rss_mb
        self.peak_mib = self.resting_mib
        self.children_mib = 0.0
        self._pid = pid

    def sample(self) -> None:
        if not (resident_mib := usage_of(self._pid).rss_mb):
            raise RuntimeError("a node has exited")
        self.resting_mib = min(self.resting_mib, resident_mib)
        self.peak_mib = max(self.peak_mib, _mib_of(self._pid, "status", "VmHWM"))
        private_mib = sum(_mib_of(pid, "smaps_rollup", "Private_Dirty") for pid in self._children())
        self.children_mib = max(self.children_mib, private_mib)

    def _children(self) -> list[int]:
        """Return the other processes of the node's process group."""
        children = []
        for directory in Path("/proc").glob("[0-9]*"):
            pid = int(directory.name)
            with suppress(ProcessLookupError):
                if pid != self._pid and os.getpgid(pid) == self._pid:
                    children.append(pid)
        return children


def _mib_of(pid: int, file: str, field: str) -> float:
    """Return a field of a file in /proc, or 0 if the process has exited."""
    with suppress(OSError):
        if match := re.search(
            rf"^{field}:\s+(\d+) kB", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE
        ):
            return int(match[1]) / 1024
    return 0.0


def worst_of(memories: Sequence[Memory]) -> Mapping[str, float]:
    """Return the sizes of the node with the highest ratio of peak to resting size, and the largest child."""
    worst = max(memories, key=lambda memory: memory.peak_mib / memory.resting_mib)
    return {
        "resting_mib": rounded(worst.resting_mib),
        "peak_mib": rounded(worst.peak_mib),
        "child_mib": rounded(max(memory.children_mib for memory in memories)),
    }


def main(arguments: Sequence[str] | None = None) -> int:
    """Return 0, or 1 if a phase has failed."""
    parser = argparse.ArgumentParser(
        prog="python -m bench.large_state", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    add = parser.add_argument
    add(
        "--python", type=Path, metavar="FILE", help="a Python with super node installed; default: the sources"
    )
    add("--rows", type=int, default=LONG_FROM_ROWS, metavar="N", help="default: %(default)s")
    add("--large-values", action="store_true", help="each row has 1 MB")
    kinds = parser.add_mutually_exclusive_group()
    kinds.add_argument("--typed", action="store_true", help="the rows are dataclasses")
    kinds.add_argument("--pysyncobj", action="store_true", help="measure PySyncObj")
    add("--serve", action="store_true", help="run the nodes with super-raft serve; default: embedded")
    add("--short", action="store_true", help=f"a steady phase of {SHORT.seconds} s at any size")
    add("--phases", nargs="*", choices=PHASES[1:], default=PHASES, help="those after growth; default: all")
    add("--dir", type=Path, help="a directory for the data, which keeps the logs after a failure")
    options = parser.parse_args(arguments)
    if options.rows < 1:
        parser.error("--rows requires a positive number")
    if options.serve and options.pysyncobj:
        parser.error("--serve excludes --pysyncobj")
    if options.large_values and options.rows > 10 * LARGE_VALUES:
        parser.error(f"--large-values requires fewer rows, such as --rows {LARGE_VALUES}")

    kind = TYPED if options.typed else PLAIN
    system = System(CHECKOUT, sys.executable, str(ROOT), kind)
    if options.python:
        system = System(INSTALLED, str(options.python.absolute()), "", kind)
    if options.pysyncobj:
        system = pysyncobj(system.python, PYSYNCOBJ_KIND)
    note_bytes = BATCH_BYTES if options.large_values else NOTE_BYTES
    state = State(system, options.rows, note_bytes, SERVE if options.serve else EMBEDDED)
    pace = SHORT if options.short else state.pace()

    keeps_logs = options.dir is not None
    with tempfile.TemporaryDirectory(
        prefix="super-node-bench-", dir=options.dir, delete=not keeps_logs
    ) as path:
        figures = measure(state, pace, Path(path).absolute(), [PHASES[0], *options.phases])
    print(json.dumps(figures))
    return int("failed" in figures)


if __name__ == "__main__":
    sys.exit(main())
