"""Writes what the core wants on disk. On return it is durable; while the disk is full, the writer waits."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from meter import FULL_DISK, Meter
from raft.core.effects import AppendLog, HardState, LogOperation, TruncateLog
from raft.storage.errors import DiskFullError, HungDiskError
from raft.storage.record import record_size
from raft.worker.clock import Clock
from raft.worker.outside import Storage

log = logging.getLogger(__name__)

RETRY_S = 0.2


class DiskWait:
    """The worker writes inside `with wait:`. While it hangs there, another thread may take its requests over.

    number: of the wait under way; 0: there is none."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._inside = False
        self._taken = False
        self._count = 0
        self.number = 0

    def __enter__(self) -> None:
        self._count += 1
        self._inside, self.number = True, self._count

    def __exit__(self, *_: object) -> None:
        """Raises HungDiskError if the requests were taken over: the worker must touch nothing any more."""
        with self._lock:
            self._inside, self.number = False, 0
            if self._taken:
                raise HungDiskError("the disk has answered too late")

    def take(self) -> bool:
        """Take over what the worker owns: it will end when its disk answers. False: it does not wait for its
        disk. Any thread."""
        with self._lock:
            self._taken = self._taken or self._inside
            return self._taken


class DiskWriter:
    """Owned by the worker.

    A full disk is the one error to outlive, since nothing was promised to anyone yet. While the writer waits,
    this node is silent: a leader is replaced, a follower does not count. while_full(now, waited_ms) is called
    at each try, so that clients need not wait as long.
    """

    def __init__(
        self, storage: Storage, clock: Clock, while_full: Callable[[float, float], None], meter: Meter
    ) -> None:
        self.wait = DiskWait()
        self.stopping = False  # the worker ends after its turn: do not wait for space
        self._storage = storage
        self._clock = clock
        self._while_full = while_full
        self._meter = meter

    def save_hard_state(self, state: HardState) -> None:
        """Replace term and vote."""
        self._outlast_full_disk(partial(self._storage.save_hard_state, state))

    def write_log(self, operations: list[LogOperation]) -> None:
        """Carry out all operations, then one fsync."""
        stored = self._storage.log
        first = operations[0]
        if len(operations) == 1 and isinstance(first, AppendLog):
            with self.wait, suppress(DiskFullError):  # nearly always: one wait for both
                self._append(first)
                self._sync()
                return
        for operation in operations:
            if isinstance(operation, AppendLog):
                self._outlast_full_disk(partial(self._append, operation))
                continue
            with self.wait:
                if isinstance(operation, TruncateLog):
                    stored.truncate_suffix(operation.from_index)
                else:
                    stored.reset(operation.index, operation.term)
        with self.wait:
            self._sync()

    def _append(self, operation: AppendLog) -> None:
        self._storage.log.append(operation.entries)
        self._meter.log_bytes += sum([record_size(len(entry.data)) for entry in operation.entries])

    def _sync(self) -> None:
        began_ms = self._clock.monotonic_ms()
        self._storage.log.sync()
        self._meter.fsync((self._clock.monotonic_ms() - began_ms) / 1000)

    def _outlast_full_disk(self, write: Callable[[], None]) -> None:
        told, since_ms = False, self._clock.monotonic_ms()
        while True:
            try:
                with self.wait:
                    write()
                break
            except DiskFullError as error:
                if self.stopping:
                    raise
                if not told:
                    what = f"{error}; waiting for space: free some on this disk, nothing is lost"
                    self._meter.tell(FULL_DISK, what, logging.ERROR, log)
                    told = True
                self._clock.sleep(RETRY_S)
                now = self._clock.monotonic_ms()
                self._while_full(now, now - since_ms)
        if told:
            log.warning("there is space on the disk again: going on")
