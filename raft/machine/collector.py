"""Keeps the garbage collector's pauses short while a user's state is large.

A full collection visits every list, dict and record of the process, and no thread runs meanwhile. With
millions of them, that takes longer than an election timeout. So the survivors of a slow full collection are
*frozen* with gc.freeze(), and later collections skip them. From then on, full collections are more frequent,
so that each has few new objects to visit.

That also freezes the program's other objects. A frozen object is freed once nothing refers to it, but never
as a part of a reference cycle. An *audit* in a forked child therefore decides whether the node may freeze:

- The machines must hold most of the process' references, which are what a collection follows.
- The process' memory must not have grown twice as fast as the machines' references.

Otherwise, or if the audit fails, all objects are *thawed*, and the collector works as it does without a node.
"""

from __future__ import annotations

import gc
import logging
import math
import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FunctionType, ModuleType

from ..system.threads import FREE_STATE
from ..worker.child import Child, fork_result
from .frozen import GUEST_NICE, is_small

log = logging.getLogger(__name__)

SLOW_S = 0.02  # a full collection is slow if it takes more CPU time than this
MIN_REFERENCES = 300_000  # a smaller state cannot make a collection slow
AUDIT_PAUSE_FACTOR = 4  # the least time between two audits, as a multiple of the first one's duration
THAWED_S = 600.0  # nothing is frozen for this long after a thaw, whose cause is likely to last
_OLDEST_GENERATION = 2


class Collector:
    """The policy for one process, which applies while a machine is watched. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()  # never taken during a collection, which can interrupt its holder
        self._machines: list[object] = []
        self._loads = 0  # how many snapshots are being loaded
        self._began_s = 0.0
        self._was_slow = False  # a collection has been slow since the last audit began
        self._may_freeze = False
        self._threshold: int | None = None  # the program's threshold2; None while nothing is frozen
        self._most_pages = math.inf  # of memory per reference in the machines
        self._audit: Child | None = None
        self._next_audit_s = 0.0

    @contextmanager
    def watching(self, machine: object) -> Iterator[None]:
        """Apply the policy while a machine's node runs. Afterwards, the collector works as it did before."""
        with self._lock:
            if not self._machines:
                gc.callbacks.append(self._on_collection)
            self._machines.append(machine)
        try:
            yield
        finally:
            with self._lock:
                self._remove(machine)

    def _remove(self, machine: object) -> None:
        others = [other for other in self._machines if other is not machine]
        if self._machines and not others:
            gc.callbacks.remove(self._on_collection)
            if self._audit is not None:
                self._audit.cancel()
                self._audit = None
            self._thaw()
            self._next_audit_s = 0.0
        self._machines = others

    @contextmanager
    def loading(self) -> Iterator[None]:
        """Freeze without an audit while a snapshot is loaded, because no machine has that state yet."""
        with self._lock:
            self._loads += 1
            self._most_pages = math.inf  # the process may keep the memory of both states
        try:
            yield
        finally:
            with self._lock:
                self._loads -= 1

    def reset_in_child(self) -> None:
        """Forget the parent's machines, because nothing would audit the program's forked child."""
        if self._machines:
            gc.callbacks.remove(self._on_collection)
        if self._threshold is not None:
            _replace_threshold(self._threshold)
        Collector.__init__(self)

    def _on_collection(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] != _OLDEST_GENERATION:
            return
        if phase == "start":
            self._began_s = time.thread_time()
        elif time.thread_time() - self._began_s > SLOW_S:
            self._was_slow = True
            if self._may_freeze or self._loads:
                self._freeze()

    def _freeze(self) -> None:
        gc.freeze()
        self._may_freeze = True
        if self._threshold is None:
            self._threshold = _replace_threshold(1)

    def _thaw(self) -> None:
        self._may_freeze = False
        self._most_pages = math.inf
        if self._threshold is not None:
            gc.unfreeze()
            _replace_threshold(self._threshold)
            self._threshold = None

    # --- audits ---------------------------------------------------------------------------------------

    def audit(self) -> None:
        """Begin an audit if one is due, or finish one. Call it about once a second."""
        with self._lock:
            if self._audit is None:
                if self._is_audit_due():
                    self._begin_audit()
            elif (outcome := self._audit.poll()) is not None:
                result = self._audit.result
                self._audit = None
                self._next_audit_s = time.monotonic() + AUDIT_PAUSE_FACTOR * outcome.seconds
                if result is None:
                    self._forbid(f"its check has failed: {outcome.message}")
                else:
                    self._judge(*map(int, result.split()))

    def _is_audit_due(self) -> bool:
        if not self._was_slow or self._loads or time.monotonic() < self._next_audit_s:
            return False
        return not any(thread.name == FREE_STATE for thread in threading.enumerate())

    def _begin_audit(self) -> None:
        self._was_slow = False
        if is_small(self._machines):
            self._judge(0, 0, 0)
            return
        try:
            self._audit = fork_result(self._count, nice=GUEST_NICE)
        except OSError as error:
            self._forbid(f"its check has no child process: {error}")

    def _count(self) -> bytes:
        """Run in the child: return the arguments of _judge()."""
        pages = int(Path("/proc/self/statm").read_bytes().split()[1])
        in_machines = _references_below(self._machines)
        if in_machines < MIN_REFERENCES:
            return b"0 0 0"

        gc.unfreeze()
        in_process = sum(map(len, map(gc.get_referents, gc.get_objects())))
        return b"%d %d %d" % (in_machines, in_process - in_machines, pages)

    def _judge(self, in_machines: int, outside: int, pages: int) -> None:
        if in_machines > outside and pages <= self._most_pages * in_machines:
            self._may_freeze = True
            self._most_pages = min(self._most_pages, 2 * pages / in_machines)
        else:
            self._forbid("the program has too many objects besides its state")

    def _forbid(self, reason: str) -> None:
        if self._threshold is not None:
            log.info("gc.freeze() is undone, because %s", reason)
            self._next_audit_s = time.monotonic() + THAWED_S
        self._thaw()


def _references_below(roots: list[object]) -> int:
    """Return how many references the roots have, together with all data that they reach."""
    references = 0
    reached_ids: set[int] = set()
    level = roots
    while level:
        new = {id(value): value for value in level if id(value) not in reached_ids and _is_data(value)}
        reached_ids.update(new)
        parts = gc.get_referents(*new.values())
        references += len(parts)
        level = list(filter(gc.is_tracked, parts))
    return references


def _is_data(value: object) -> bool:
    """Return False for the objects through which a state reaches the whole program."""
    return not issubclass(type(value), (type, FunctionType, ModuleType))


def _replace_threshold(new: int) -> int:
    """Set how many middle collections precede a full one, and return the previous value."""
    young, middle, previous = gc.get_threshold()
    gc.set_threshold(young, middle, new)
    return previous


COLLECTOR = Collector()
os.register_at_fork(after_in_child=COLLECTOR.reset_in_child)
