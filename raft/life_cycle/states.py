"""A node's life cycle: its state, its threads, and the files and sockets that it has opened.

    new ──▶ starting ──▶ running ──▶ stopping ──▶ stopped
     ▲         │            │           │
     └─────────┘            └───────────┴───────▶ failed
    start() raises           a fatal error

stop() also leads from `new` and `starting` to `stopped`. `stopped` and `failed` are final, so a node runs at
most once. A failed node keeps its files and sockets until stop() is called.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable
from contextlib import ExitStack

from ..status import NodeState
from ..system.threads import NodeThreads

log = logging.getLogger(__name__)


class LifeCycle:
    """The state of one node, and its transitions. Any thread may use this class."""

    def __init__(self, node_id: int, on_fatal: Callable[[str, BaseException], None]) -> None:
        self.exit_code = 0
        self.had_error = False  # also True after an error that came too late to change `exit_code`
        self.threads = NodeThreads(on_fatal)
        self.opened = ExitStack()  # closes the node's files and sockets
        self.control = threading.RLock()  # held throughout RaftNode.start and RaftNode.stop
        self._node_id = node_id
        self._state = NodeState.NEW
        self._lock = threading.RLock()  # for the transitions; reentrant, because a signal handler may stop
        self._pid: int | None = None  # the process that has started the node
        self._is_releasing = False
        self._ended = threading.Event()

    @property
    def state(self) -> NodeState:
        """The state in this process. A forked child has none of the node's threads."""
        return NodeState.STOPPED if self.is_in_child() else self._state

    def is_in_child(self) -> bool:
        """Return whether this process was forked from the process that has started the node."""
        return self._pid not in (None, os.getpid())

    def wait(self, timeout_s: float | None) -> bool:
        """Block until the node has stopped or failed. Return False after `timeout_s`."""
        return self.is_in_child() or self._ended.wait(timeout_s)

    # --- starting -------------------------------------------------------------------------------------

    def begin_start(self) -> None:
        """Enter `starting`. Raise RuntimeError unless the node is new."""
        if self.is_in_child() or not self._change(NodeState.STARTING, NodeState.NEW):
            raise RuntimeError(
                f"node {self._node_id} cannot start, because its state is {self.state.value!r}: "
                "a RaftNode runs only once, so create a new one"
            )
        self._pid = os.getpid()

    def undo_start(self) -> None:
        """Close everything after a failed start, which may then be repeated."""
        try:
            self.opened.close()
        finally:
            if self._change(NodeState.NEW, NodeState.STARTING):
                self._pid = None

    def finish_start(self) -> None:
        """Enter `running`, unless the node has failed already. The caller starts the threads next."""
        if self._is_releasing:  # a signal handler has interrupted start()
            raise RuntimeError(f"node {self._node_id} was stopped during its start")
        self._change(NodeState.RUNNING, NodeState.STARTING)

    # --- ending ---------------------------------------------------------------------------------------

    def fail(self, exit_code: int) -> bool:
        """Enter `failed`, and signal the threads to end. Return False if they have that signal already.

        The caller reports the error, and then calls end_waiting()."""
        with self._lock:
            self.had_error = True
            if self.threads.stopping.is_set():
                return False
            self.exit_code = exit_code
            self._state = NodeState.FAILED
            self.threads.stopping.set()
        return True

    def begin_stop(self) -> bool:
        """Enter `stopping`, unless the node has failed. Return False if an earlier stop() did everything."""
        self._change(NodeState.STOPPING, NodeState.NEW, NodeState.STARTING, NodeState.RUNNING)
        return not self._is_releasing

    def release(self, last_step: Callable[[], None], *, in_background: bool) -> None:
        """Wait for the threads, call last_step(), close the files and sockets, and enter `stopped`.

        A blocked thread would use the files when it resumes, so they must stay open until then. Pass
        `in_background` to leave the wait to a new thread."""
        self._is_releasing = True
        if in_background:
            threading.Thread(
                target=self._release_later, args=(last_step,), name="release", daemon=True
            ).start()
        else:
            self._release(last_step)

    def end_waiting(self) -> None:
        """Make wait() return."""
        self._ended.set()

    def _release_later(self, last_step: Callable[[], None]) -> None:
        try:
            self._release(last_step)
        except Exception:
            log.exception("node %d could not close all of its files", self._node_id)

    def _release(self, last_step: Callable[[], None]) -> None:
        self.threads.wait()
        try:
            with self.opened:
                last_step()
        finally:
            self._change(NodeState.STOPPED, NodeState.STOPPING)
            self.end_waiting()

    def _change(self, new_state: NodeState, *old_states: NodeState) -> bool:
        """Enter `new_state` if the state is one of `old_states`. Return whether it was."""
        with self._lock:
            if self._state not in old_states:
                return False
            self._state = new_state
        return True
