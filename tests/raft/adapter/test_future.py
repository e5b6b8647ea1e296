"""A call's future behaves like any other, but cannot be cancelled, and survives its callbacks."""

from __future__ import annotations

import asyncio
import gc
import os
import threading
import weakref
from collections import deque
from collections.abc import Awaitable, Callable
from concurrent.futures import FIRST_EXCEPTION, InvalidStateError, ThreadPoolExecutor, as_completed, wait
from contextlib import suppress
from queue import SimpleQueue
from typing import Any
from unittest.mock import patch

import pytest

from super_node.raft.calls import future as future_module
from super_node.raft.calls.future import SLOW_TURN_S, CallFuture, Wakeups


def new_future() -> CallFuture[Any]:
    return CallFuture(os.getpid(), Wakeups(lambda: None))


def test_it_works_with_wait_and_as_completed() -> None:
    failing = new_future()
    pending = new_future()
    threading.Timer(0.01, failing.set_exception, [KeyError()]).start()
    assert wait([failing, pending], 60, FIRST_EXCEPTION) == ({failing}, {pending})

    threading.Timer(0.01, pending.set_result, [1]).start()
    assert list(as_completed([pending, failing], 60))[-1].done()
    assert isinstance(failing.exception(), KeyError) and pending.result() == 1


@pytest.mark.parametrize("wrap", [lambda future: future, asyncio.wrap_future], ids=["await", "wrap_future"])
def test_it_works_with_asyncio_and_cannot_be_cancelled(
    wrap: Callable[[CallFuture[int]], Awaitable[int]], caplog: pytest.LogCaptureFixture
) -> None:
    future = new_future()

    async def main() -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(wrap(future), 0.001)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.001):
                await wrap(future)

        cancelled, *others = [asyncio.ensure_future(wrap(future)) for _ in range(3)]
        await asyncio.sleep(0)
        cancelled.cancel()
        threading.Thread(target=future.set_result, args=[1]).start()
        assert await asyncio.gather(*others) == [1, 1] and cancelled.cancelled()
        assert await wrap(future) == 1

    asyncio.run(main())
    assert not future.cancelled() and not caplog.records


def test_a_forked_child_cannot_await_its_parents_call() -> None:
    async def main() -> None:
        await CallFuture(os.getppid(), Wakeups(lambda: None))

    with pytest.raises(RuntimeError, match="before the fork"):
        asyncio.run(main())


@pytest.mark.parametrize("error", [SystemExit(0), asyncio.CancelledError()], ids=repr)
def test_a_callback_that_raises_is_logged(error: BaseException, caplog: pytest.LogCaptureFixture) -> None:
    def fail(_future: object) -> None:
        raise error

    future = new_future()
    called: list[object] = []
    future.add_done_callback(fail)
    future.add_done_callback(called.append)
    future.set_result(1)
    assert called == [future] and type(error).__name__ in caplog.text


def test_it_ends_only_once_and_calls_a_late_callback_at_once() -> None:
    future = new_future()
    assert not (future.done() or future.running() or future.cancelled()) and "pending" in repr(future)
    future.set_result(1)
    with pytest.raises(InvalidStateError):
        future.set_exception(KeyError())

    called: list[object] = []
    future.add_done_callback(called.append)
    assert called == [future] and future.result() == 1 and future.exception() is None


@pytest.mark.parametrize("timeout", [-1, 0, 0.001])
def test_a_wait_times_out_and_can_be_repeated(timeout: float) -> None:
    future = new_future()
    with pytest.raises(TimeoutError):
        future.result(timeout)
    with pytest.raises(TimeoutError):
        future.exception(timeout)

    threading.Timer(0.01, future.set_exception, [KeyError()]).start()
    with pytest.raises(KeyError):
        future.result(60)


def test_an_ended_future_is_freed_without_the_garbage_collector() -> None:
    future = new_future()
    future.add_done_callback(lambda _, itself=future: itself)  # type: ignore[misc]
    future.set_exception(KeyError())
    reference = weakref.ref(future)
    gc.disable()
    try:
        with suppress(KeyError):
            future.result()
        del future
        assert reference() is None
    finally:
        gc.enable()


class Line:
    """Three callers whose futures have just ended."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 0.0
        monkeypatch.setattr(future_module, "monotonic", lambda: self.now)
        self.owner_wakes: list[None] = []
        self.wakeups = Wakeups(lambda: self.owner_wakes.append(None))
        self.locks = [threading.Lock() for _ in range(3)]
        for lock in self.locks:
            lock.acquire()
            self.wakeups.wake_caller(lock, threading.Thread())

    def resume(self, caller: int) -> list[int]:
        """Let a caller resume, and return all that have been woken."""
        self.wakeups.caller_resumed(self.locks[caller])
        return [number for number, lock in enumerate(self.locks) if not lock.locked()]


def test_callers_are_woken_in_turn_and_the_owner_after_the_last(monkeypatch: pytest.MonkeyPatch) -> None:
    line = Line(monkeypatch)
    assert line.resume(0) == [0, 1]
    line.wakeups.call_queued()
    assert line.resume(1) == [0, 1, 2]
    line.wakeups.call_queued()
    assert len(line.owner_wakes) == 0

    line.resume(2)
    assert len(line.owner_wakes) == 1
    line.wakeups.call_queued()
    assert len(line.owner_wakes) == 2


def test_after_a_slow_turn_all_callers_are_woken(monkeypatch: pytest.MonkeyPatch) -> None:
    line = Line(monkeypatch)
    line.now += 2 * SLOW_TURN_S
    assert line.resume(0) == [0, 1, 2]


def test_a_caller_whose_wait_times_out_in_line_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    line = Line(monkeypatch)
    assert line.resume(1) == [0, 2]


def test_the_owner_never_waits_for_the_main_thread() -> None:
    wakes: list[None] = []
    wakeups = Wakeups(lambda: wakes.append(None))
    lock = threading.Lock()
    lock.acquire()
    wakeups.wake_caller(lock, threading.main_thread())
    wakeups.call_queued()
    assert len(wakes) == 1 and not lock.locked()


def test_no_wakeup_is_lost_among_threads_whose_waits_time_out() -> None:
    queued: deque[CallFuture[int]] = deque()
    wakes: SimpleQueue[bool] = SimpleQueue()
    wakeups = Wakeups(lambda: wakes.put(True))

    def own() -> None:
        while wakes.get():
            while queued:
                queued.popleft().set_result(1)

    def call(number: int) -> int:
        future = CallFuture(os.getpid(), wakeups)
        queued.append(future)
        wakeups.call_queued()
        with suppress(TimeoutError):
            future.result(number % 20 * 1e-5)
        return int(future.result(30))

    with ThreadPoolExecutor(9) as pool:
        pool.submit(own)
        try:
            assert sum(pool.map(call, range(2000))) == 2000
        finally:
            wakes.put(False)


def test_all_threads_that_wait_get_the_result() -> None:
    future = new_future()
    with ThreadPoolExecutor(4) as pool:
        threading.Timer(0.05, future.set_result, [1]).start()
        assert list(pool.map(future.exception, [None] * 4, timeout=30)) == [None] * 4


def test_an_event_loop_is_woken_once_for_many_results() -> None:
    futures = [new_future() for _ in range(10)]

    def finish() -> None:
        futures[0].set_exception(KeyError())
        for number, future in enumerate(futures[1:]):
            future.set_result(number)

    async def main() -> None:
        loop = asyncio.get_running_loop()
        gathered = asyncio.gather(*futures, return_exceptions=True)
        await asyncio.sleep(0)
        with patch.object(loop, "call_soon_threadsafe", wraps=loop.call_soon_threadsafe) as wake:
            thread = threading.Thread(target=finish)
            thread.start()
            thread.join()
        error, *results = await gathered
        assert wake.call_count == 1 and isinstance(error, KeyError) and results == list(range(9))

    asyncio.run(main())


def test_each_event_loop_gets_its_results_and_a_closed_one_is_skipped(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with asyncio.Runner() as first, asyncio.Runner() as second:
        with asyncio.Runner() as closed:
            loops = [runner.get_loop() for runner in (first, closed, second, first)]
            futures = [new_future() for _ in loops]
            tasks = []
            for future, loop in zip(futures, loops, strict=True):
                tasks.append(asyncio.ensure_future(future, loop=loop))
                loop.run_until_complete(asyncio.sleep(0))

        for number, future in enumerate(futures):
            future.set_result(number)
        assert [loops[number].run_until_complete(tasks[number]) for number in (2, 3, 0)] == [2, 3, 0]
    assert not caplog.records


def test_a_caller_takes_no_lock_that_an_interrupt_could_keep_from_the_owner() -> None:
    future = new_future()
    called: list[object] = []
    with patch.object(future, "_condition", None):
        future.add_done_callback(called.append)
        with pytest.raises(TimeoutError):
            future.result(0.001)
    future.set_result(1)
    assert called == [future]
