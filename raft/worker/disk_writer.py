"""Executes the disk writes that the Raft core asks for. A write is durable when its method returns."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Any

from ..application.meter import FULL_DISK, RaftMeter
from ..core.effects import AppendLog, HardState, LogOperation, TruncateLog
from ..storage.errors import DiskFullError
from .clock import Clock
from .interfaces import Storage

log = logging.getLogger(__name__)

RETRY_S = 0.2  # the time between two attempts to write to a full disk


class DiskWriter:
    """Writes the term, the vote and the log, and retries while the disk is full.

    It is owned by the worker, the thread that runs the Raft loop.

    A full disk is the only write error that is not fatal. Waiting for space is safe, because the node has not
    acknowledged the data yet. While the writer waits, this node sends no Raft messages. A leader is therefore
    replaced, and a follower does not count towards a quorum.

    `while_full(now, waited_ms)` is called before each retry, so that clients still get replies. Once
    `stopping` is set, the writer stops waiting and raises the DiskFullError.
    """

    def __init__(
        self,
        storage: Storage,
        clock: Clock,
        while_full: Callable[[float, float], None],
        meter: RaftMeter,
        stopping: threading.Event,
    ) -> None:
        self._stopping = stopping
        self._storage = storage
        self._log = storage.log
        self._clock = clock
        self._while_full = while_full
        self._meter = meter

    def save_hard_state(self, state: HardState) -> None:
        """Replace the term and the vote on disk."""
        try:
            self._storage.save_hard_state(state)
        except DiskFullError as error:
            self._retry_until_written(error, self._storage.save_hard_state, state)

    def write_log(self, operations: list[LogOperation]) -> None:
        """Execute the operations in order. They are nearly always a single append, with one fsync."""
        for operation in operations:
            if isinstance(operation, AppendLog):
                try:
                    size, seconds = self._log.append(operation.entries)
                except DiskFullError as error:
                    size, seconds = self._retry_until_written(error, self._log.append, operation.entries)
                self._meter.log_bytes += size
                self._meter.fsync(seconds)
            elif isinstance(operation, TruncateLog):
                self._log.truncate_suffix(operation.from_index)
            else:
                self._log.reset(operation.index, operation.term)

    def _retry_until_written[T](self, error: DiskFullError, write: Callable[[Any], T], data: object) -> T:
        """Retry write(data) after a DiskFullError. Raise `error` if the worker must stop first."""
        since_ms = self._clock.monotonic_ms()
        fix = "waiting for space: free some space on this disk; nothing is lost"
        self._meter.alert(FULL_DISK, f"{error}; {fix}", logging.ERROR, log)

        while not self._stopping.is_set():
            self._clock.sleep(RETRY_S)
            now = self._clock.monotonic_ms()
            self._while_full(now, now - since_ms)
            try:
                result = write(data)
            except DiskFullError:
                continue
            log.warning("there is space on the disk again: resuming")
            return result
        raise error
