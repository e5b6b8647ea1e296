"""Starts a node's threads, so that an exception in any of them stops the node."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable

log = logging.getLogger(__name__)

JOIN_S = 5.0  # how long a stopping node waits for its threads
WORKER = "raft-worker"  # the name of the thread that runs a node's loop
DISK_WATCH = "disk-watch"  # the name of the thread that acts for the worker while the disk blocks it
FREE_STATE = "free-state"  # the name of the thread that frees a user's state after a leader's snapshot
CLIENT = "raft-client"  # the name of the thread that completes the futures of a RaftClient


class NodeThreads:
    """The threads of one node. A thread that raises an exception calls on_fatal(name, error)."""

    def __init__(self, on_fatal: Callable[[str, BaseException], None]) -> None:
        self.stopping = threading.Event()  # signals every thread to return
        self._on_fatal = on_fatal
        self._joined: dict[str, threading.Thread] = {}
        self._local = threading.local()

    def start(self, name: str, body: Callable[[], None], *, joined: bool = True) -> None:
        """Start a thread. If `joined` is true, join() waits for the thread when the node stops."""
        thread = threading.Thread(target=self._run, args=(name, body), name=name, daemon=True)
        if joined:
            self._joined[name] = thread
        thread.start()

    def have_started(self) -> bool:
        """Return whether any thread was started."""
        return bool(self._joined)

    def is_current(self) -> bool:
        """Return whether the calling thread is one of the node's threads."""
        return getattr(self._local, "is_own", False)

    def has_ended(self, name: str, timeout_s: float | None = 0.0) -> bool:
        """Wait up to `timeout_s` for a thread that was started with `joined`. Return whether it has ended."""
        thread = self._joined[name]
        if thread.is_alive():
            thread.join(timeout_s)
        return not thread.is_alive()

    def join(self) -> bool:
        """Wait up to JOIN_S for the threads to end. Return False, and log an error, if any takes longer."""
        deadline = time.monotonic() + JOIN_S
        late = [name for name in self._joined if not self.has_ended(name, deadline - time.monotonic())]
        for name in late:
            text = "thread %s did not stop within %.0f s: the node releases its port and its data once it has"
            log.error(text, name, JOIN_S)
        return not late

    def wait(self) -> None:
        """Wait for the threads to end, however long that takes."""
        for name in self._joined:
            self.has_ended(name, None)

    def _run(self, name: str, body: Callable[[], None]) -> None:
        self._local.is_own = True
        try:
            body()
        except BaseException as error:  # noqa: BLE001 - any exception stops the node
            self._on_fatal(name, error)
