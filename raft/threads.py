"""Starts a node's threads, so that an exception in any of them stops the node."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable

log = logging.getLogger(__name__)

JOIN_S = 5.0
WORKER = "raft-worker"  # the name of the thread that runs a node's loop


class NodeThreads:
    """on_fatal(name, error) is called by a thread that has raised."""

    def __init__(self, on_fatal: Callable[[str, BaseException], None]) -> None:
        self.stopping = threading.Event()  # tells every thread to return
        self._on_fatal = on_fatal
        self._joined: list[threading.Thread] = []

    def start(self, name: str, body: Callable[[], None], *, joined: bool = True) -> None:
        """Start a thread. `joined`: the node waits for its end when it stops."""
        thread = threading.Thread(target=self._run, args=(name, body), name=name, daemon=True)
        if joined:
            self._joined.append(thread)
        thread.start()

    def join(self) -> None:
        """Wait for the threads to end, and log each that takes too long."""
        for thread in self._joined:
            thread.join(JOIN_S)
            if thread.is_alive():
                log.error("thread %s did not stop within %.0f s", thread.name, JOIN_S)

    def is_running(self, name: str) -> bool:
        """Return whether a thread of this name that join() waits for has not ended."""
        return any(thread.name == name and thread.is_alive() for thread in self._joined)

    def _run(self, name: str, body: Callable[[], None]) -> None:
        try:
            body()
        except BaseException as error:  # noqa: BLE001 - any exception stops the node
            self._on_fatal(name, error)
