"""A call's future behaves like any other, but cannot be cancelled, and survives its callbacks."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import FIRST_EXCEPTION, as_completed, wait

import pytest

from super_node.raft.adapter.future import CallFuture


def test_it_works_with_wait_and_as_completed() -> None:
    failing = CallFuture()
    pending = CallFuture()
    threading.Timer(0.01, failing.set_exception, [KeyError()]).start()
    assert wait([failing, pending], 60, FIRST_EXCEPTION) == ({failing}, {pending})

    threading.Timer(0.01, pending.set_result, [1]).start()
    assert list(as_completed([pending, failing], 60))[-1].done()
    assert isinstance(failing.exception(), KeyError) and pending.result() == 1


def test_it_works_with_asyncio_and_cannot_be_cancelled() -> None:
    future = CallFuture()

    async def main() -> object:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.wrap_future(future), 0.001)
        threading.Timer(0.01, future.set_result, [1]).start()
        return await asyncio.wrap_future(future)

    assert asyncio.run(main()) == 1


@pytest.mark.parametrize("error", [SystemExit(0), asyncio.CancelledError()], ids=repr)
def test_a_callback_that_raises_is_logged(error: BaseException, caplog: pytest.LogCaptureFixture) -> None:
    def fail(_future: object) -> None:
        raise error

    future = CallFuture()
    called: list[object] = []
    future.add_done_callback(fail)
    future.add_done_callback(called.append)
    future.set_result(1)
    assert called == [future] and type(error).__name__ in caplog.text
