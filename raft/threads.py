"""Starts a node's threads, so that an exception in any of them stops the node."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable

log = logging.getLogger(__name__)

JOIN_S = 5.0  # how long join() waits for each thread
WORKER = "raft-worker"  # the name of the thread that runs a node's loop


class NodeThreads:
    """The threads of one node. A thread that raises an exception calls on_fatal(name, error)."""

    def __init__(self, on_fatal: Callable[[str, BaseException], None]) -> None:
        self.stopping = threading.Event()  # signals every thread to return
        self._on_fatal = on_fatal
        self._joined: list[threading.Thread] = []

    def start(self, name: str, body: Callable[[], None], *, joined: bool = True) -> None:
        """Start a thread. If `joined` is true, join() waits for the thread when the node stops."""
        thread = threading.Thread(target=self._run, args=(name, body), name=name, daemon=True)
        if joined:
            self._joined.append(thread)
        thread.start()

    def join(self) -> None:
        """Wait for the threads to end, and log an error for each thread that takes too long."""
        for thread in self._joined:
            thread.join(JOIN_S)
            if thread.is_alive():
                log.error("thread %s did not stop within %.0f s", thread.name, JOIN_S)

    def is_running(self, name: str) -> bool:
        """Return whether a thread with this name is alive. Only threads started with `joined` count."""
        return any(thread.name == name and thread.is_alive() for thread in self._joined)

    def _run(self, name: str, body: Callable[[], None]) -> None:
        try:
            body()
        except BaseException as error:  # noqa: BLE001 - any exception stops the node
            self._on_fatal(name, error)
