"""The future that RaftNode.propose and the user's other calls return.

The *owner* is the thread that takes the calls and completes their futures: a node's worker, or the thread of
a RaftClient.
"""

from __future__ import annotations

import logging
import threading
from _thread import RLock
from collections import deque
from collections.abc import Callable, Generator
from concurrent.futures import Future, InvalidStateError
from concurrent.futures._base import FINISHED, PENDING
from contextlib import suppress
from os import getpid
from threading import current_thread, main_thread
from time import monotonic
from typing import TYPE_CHECKING, Any

from ..system.threads import CLIENT, DISK_WATCH, WORKER

if TYPE_CHECKING:
    import asyncio

log = logging.getLogger(__name__)

SLOW_TURN_S = 0.002  # below the interval at which a busy thread has to give up the GIL

Callback = Callable[[Future[Any]], object]


class _AwaitingTasks:
    """Resumes the tasks of one event loop in batches, so that many results wake the loop only once.

    Each wake-up from another thread costs a system call, and loses the GIL to the loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._due: deque[asyncio.Future[None]] = deque()
        self._is_scheduled = False

    def resume(self, waiter: asyncio.Future[None]) -> None:
        """Have the loop resume the task that awaits `waiter`. Any thread."""
        self._due.append(waiter)
        if not self._is_scheduled:
            self._is_scheduled = True
            with suppress(RuntimeError):  # the loop is closed, so nothing awaits the result
                self.loop.call_soon_threadsafe(self._resume_due)

    def _resume_due(self) -> None:
        self._is_scheduled = False
        while self._due:
            waiter = self._due.popleft()
            if not waiter.cancelled():
                waiter.set_result(None)


_this_thread = threading.local()


def _tasks_of_running_loop() -> _AwaitingTasks:
    import asyncio  # a program without asyncio does not pay for loading it

    loop = asyncio.get_running_loop()
    tasks: _AwaitingTasks | None = getattr(_this_thread, "tasks", None)
    if tasks is None or tasks.loop is not loop:
        tasks = _AwaitingTasks(loop)
        _this_thread.tasks = tasks
    return tasks


class Wakeups:
    """Wakes the waiting callers one at a time, and then the owner. Any thread may use it.

    Only one thread can hold the GIL. Callers that were woken together would block on the GIL, and each would
    need a second wake-up. So the callers form a queue. Each caller wakes the next one as soon as it resumes,
    before it returns to the user's code. If a wake-up takes longer than SLOW_TURN_S, a busy thread is
    competing for the GIL. All remaining callers are then woken at once.

    A woken caller usually makes another call. The owner is woken only after the last caller has resumed, so
    that the owner processes the new calls as one batch."""

    def __init__(self, wake_owner: Callable[[], None]) -> None:
        self._wake_owner = wake_owner
        self._resuming: set[threading.Lock] = set()  # the locks of the callers that are due to resume
        self._in_line: deque[threading.Lock] = deque()  # those locks that are not released yet
        self._woken_s = 0.0  # when the last one was released
        self._lock = RLock()  # for these three; reentrant, because a finalizer may make a call
        self._has_calls = False  # the owner has not been woken for a queued call

    def call_queued(self) -> None:
        """Wake the owner, now or when the callers in line have resumed."""
        self._has_calls = True  # before `_resuming` is read; caller_resumed() has the opposite order
        if not self._resuming:
            self._has_calls = False
            self._wake_owner()

    def wake_caller(self, lock: threading.Lock, thread: threading.Thread) -> None:
        """Wake the thread that waits for this lock, now or in its turn. It must call caller_resumed()."""
        if thread is main_thread():  # KeyboardInterrupt could prevent that call
            lock.release()
            return
        with self._lock:
            self._resuming.add(lock)
            self._in_line.append(lock)
            if len(self._resuming) == 1:
                self._wake_next(1)

    def caller_resumed(self, lock: threading.Lock) -> None:
        """Note that the caller runs again, and wake the next thread."""
        if lock not in self._resuming:
            return
        with self._lock:
            self._resuming.remove(lock)
            if self._in_line:
                is_slow = monotonic() - self._woken_s > SLOW_TURN_S
                self._wake_next(len(self._in_line) if is_slow else 1)
        if self._has_calls and not self._resuming:
            self._has_calls = False
            self._wake_owner()

    def _wake_next(self, count: int) -> None:
        self._woken_s = monotonic()
        while count and self._in_line:
            lock = self._in_line.popleft()
            if lock in self._resuming:  # otherwise an exception has ended its wait
                lock.release()
                count -= 1


class CallFuture[T](Future[T]):
    """The future of a call: a `concurrent.futures.Future` that an asyncio task can also await.

    It cannot be cancelled, because the command may be in the log already. Cancelling a task that awaits it
    ends only that task's wait. `asyncio.wait` accepts only asyncio's own futures, which
    `asyncio.ensure_future` returns."""

    # Future's own Condition costs more than the rest of a call. So this class replaces every method that
    # waits for it or notifies it. concurrent.futures.wait() and as_completed() use `_condition` only as a
    # lock, under which they read `_state` and change `_waiters`.
    #
    # The callers' own methods take no lock, because KeyboardInterrupt can leave one locked, which would block
    # the owner forever. The thread that removes an item from `_sleepers` or `_callbacks` must handle it.

    def __init__(self, pid: int, wakeups: Wakeups) -> None:
        self._condition = RLock()  # type: ignore[assignment]
        self._state = PENDING
        self._result: Any = None
        self._exception = None
        self._waiters = []
        self._callbacks: list[Callback] = []
        self._sleepers: dict[threading.Lock, threading.Thread] = {}  # the threads in _wait()
        self._pid = pid  # the process that completes it
        self._wakeups = wakeups

    def __await__(self) -> Generator[Any, None, T]:
        if self._state is not FINISHED:
            self._refuse_in_child()
            tasks = _tasks_of_running_loop()
            waiter = tasks.loop.create_future()
            self.add_done_callback(lambda _: tasks.resume(waiter))
            yield from waiter
        try:
            return self.result()
        finally:
            del self  # as in result()

    def cancel(self) -> bool:
        return False

    def cancelled(self) -> bool:
        return False

    def done(self) -> bool:
        return self._state is FINISHED

    def result(self, timeout: float | None = None) -> T:
        if self._state is not FINISHED:
            self._wait(timeout)
        if self._exception is None:
            return self._result  # type: ignore[no-any-return]
        try:
            raise self._exception
        finally:
            del self  # the traceback would otherwise form a cycle with the future

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if self._state is not FINISHED:
            self._wait(timeout)
        return self._exception

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        if self._state is not FINISHED:
            self._callbacks.append(fn)
            if self._state is not FINISHED:
                return
            try:
                self._callbacks.remove(fn)
            except ValueError:  # the owner has taken it
                return
        _call_back(fn, self)

    def set_result(self, result: T) -> None:
        self._finish(result, None)

    def set_exception(self, exception: BaseException | None) -> None:
        self._finish(None, exception)

    def _finish(self, result: object, exception: BaseException | None) -> None:
        with self._condition:
            if self._state is FINISHED:
                raise InvalidStateError(f"{self!r} has ended already")
            self._result = result
            self._exception = exception
            self._state = FINISHED  # last, because result() and exception() take no lock

            for waiter in self._waiters:
                if exception is None:
                    waiter.add_result(self)
                else:
                    waiter.add_exception(self)

        while self._sleepers:
            try:
                lock, thread = self._sleepers.popitem()
            except KeyError:
                break
            self._wakeups.wake_caller(lock, thread)

        while self._callbacks:
            try:
                callback = self._callbacks.pop(0)
            except IndexError:
                break
            _call_back(callback, self)

    def _wait(self, timeout: float | None) -> None:
        """Return once the future has ended. Raise TimeoutError after `timeout` seconds."""
        thread = current_thread()
        self._refuse_endless_wait(thread)
        seconds = -1 if timeout is None else max(timeout, 0)
        lock = threading.Lock()
        lock.acquire()

        self._sleepers[lock] = thread
        try:
            is_woken = self._state is not FINISHED and lock.acquire(True, seconds)
            if not is_woken and self._sleepers.pop(lock, None) is None:
                lock.acquire()  # the owner has just put this thread in line
        finally:
            self._sleepers.pop(lock, None)
            self._wakeups.caller_resumed(lock)
        if self._state is not FINISHED:
            raise TimeoutError

    def _refuse_in_child(self) -> None:
        if self._pid != getpid():
            raise RuntimeError(
                "this call was made before the fork, so only the parent process gets its result"
            )

    def _refuse_endless_wait(self, thread: threading.Thread) -> None:
        """Raise RuntimeError in a forked child, and on a thread that would wait for itself."""
        self._refuse_in_child()
        if thread.name in (WORKER, DISK_WATCH, CLIENT):
            raise RuntimeError(
                "cannot wait for a result inside a StateMachine's method, on_leadership or a future's "
                "callback: no future ends until that returns. Wait on another thread"
            )


def _call_back(callback: Callback, future: Future[Any]) -> None:
    """Call a callback, and log its error. Future itself lets SystemExit and CancelledError stop the node."""
    try:
        callback(future)
    except BaseException as error:
        if isinstance(error, KeyboardInterrupt) and current_thread() is main_thread():
            raise  # Ctrl-C during RaftNode.stop
        log.exception("a future's callback has raised an exception")
