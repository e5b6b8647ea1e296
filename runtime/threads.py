"""Runs calls concurrently, without letting a call that hangs delay the exit of the program."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any, TypeVar

_Result = TypeVar("_Result")


class DaemonThreads(Executor):
    """Runs each call in its own thread, so that no call delays another or the exit of the program."""

    def submit(self, call: Callable[..., _Result], /, *arguments: Any, **options: Any) -> Future[_Result]:
        """Start the call at once."""
        future: Future[_Result] = Future()

        def run() -> None:
            try:
                future.set_result(call(*arguments, **options))
            except Exception as error:  # noqa: BLE001  # the caller receives it
                future.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        return future
