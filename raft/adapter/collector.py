"""Keeps the garbage collector's pauses short while a user's state grows.

A full collection visits every list, dict and record of the process, and no thread runs meanwhile. With
millions of them, that takes longer than an election timeout. So the survivors of a slow full collection are
*frozen* with gc.freeze(), and later collections skip them. From then on, full collections are more frequent,
so that each has few new objects to visit.

A frozen object is still freed once nothing refers to it, unless it is a part of a reference cycle. Such
cycles must not pile up. An *audit* therefore counts the frozen objects outside the machines, in a forked
child. If that number has doubled, all objects are unfrozen, and the next full collection visits them again.
"""

from __future__ import annotations

import gc
import logging
import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from types import FunctionType, ModuleType

from ..threads import FREE_STATE, LOADER
from ..worker.child import Child, fork_result

log = logging.getLogger(__name__)

SLOW_S = 0.05  # the CPU time of a full collection from which on the process needs help
SLOW_AGAIN_S = 0.02  # the same once objects are frozen
OBJECTS_PER_FREEZE = 100_000  # about as many as a slow collection visits
_OLDEST_GENERATION = 2


class Collector:
    """The policy for one process, which applies while a machine is watched. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()  # never taken during a collection, which can interrupt its holder
        self._machines: list[object] = []
        self._began_s = 0.0
        self._threshold: int | None = None  # the program's threshold2; None while nothing is frozen
        self._freezes = 0  # since the last audit began
        self._frozen = 0  # how many objects were frozen at the last audit
        self._outside: int | None = None  # how many of them were outside the machines at the first audit
        self._audit: Child | None = None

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
            self._unfreeze()
        self._machines = others

    def reset_in_child(self) -> None:
        """Forget the parent's machines, because nothing would audit the program's forked child."""
        if self._machines:
            gc.callbacks.remove(self._on_collection)
        if self._threshold is not None:
            _replace_threshold(self._threshold)
        Collector.__init__(self)

    def audit(self) -> None:
        """Begin an audit if one is due, or finish one. Call it about once a second."""
        with self._lock:
            if self._audit is None:
                if self._is_audit_due():
                    self._freezes = 0
                    with suppress(OSError):  # the next freeze causes another attempt
                        self._audit = fork_result(self._count)
            elif self._audit.poll() is not None:
                result = self._audit.result
                self._audit = None
                if result is not None:
                    self._judge(*map(int, result.split()))

    def _is_audit_due(self) -> bool:
        """Return whether a quarter more objects may be frozen, and no state is being replaced."""
        if self._freezes * OBJECTS_PER_FREEZE <= self._frozen // 4:
            return False
        return not any(thread.name in (LOADER, FREE_STATE) for thread in threading.enumerate())

    def _judge(self, frozen: int, in_machines: int) -> None:
        self._frozen = frozen
        outside = frozen - in_machines
        if self._outside is None:
            self._outside = max(outside, OBJECTS_PER_FREEZE)
        elif outside > 2 * self._outside:
            log.info("%d frozen objects are outside the state, so the next full collection has all", outside)
            self._unfreeze()

    def _unfreeze(self) -> None:
        if self._threshold is None:
            return
        gc.unfreeze()
        _replace_threshold(self._threshold)
        self._threshold = None
        self._freezes = 0
        self._frozen = 0
        self._outside = None

    def _on_collection(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] != _OLDEST_GENERATION:
            return
        if phase == "start":
            self._began_s = time.thread_time()
        elif time.thread_time() - self._began_s > (SLOW_S if self._threshold is None else SLOW_AGAIN_S):
            gc.freeze()
            self._freezes += 1
            if self._threshold is None:
                self._threshold = _replace_threshold(1)

    def _count(self) -> bytes:
        """Run in the child: return the number of frozen objects, and how many of them the machines reach."""
        frozen = gc.get_freeze_count()
        unfrozen_ids = set(map(id, gc.get_objects()))
        reached_ids: set[int] = set()
        level = self._machines
        while level:
            new = {id(value): value for value in level if id(value) not in reached_ids and _is_data(value)}
            reached_ids.update(new)
            level = list(filter(gc.is_tracked, gc.get_referents(*new.values())))
        return b"%d %d" % (frozen, len(reached_ids - unfrozen_ids))


def _replace_threshold(new: int) -> int:
    """Set how many middle collections precede a full one, and return the previous value."""
    young, middle, previous = gc.get_threshold()
    gc.set_threshold(young, middle, new)
    return previous


def _is_data(value: object) -> bool:
    """Return False for the objects through which a state reaches the whole program."""
    return not issubclass(type(value), (type, FunctionType, ModuleType))


COLLECTOR = Collector()
os.register_at_fork(after_in_child=COLLECTOR.reset_in_child)
