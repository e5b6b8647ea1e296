"""Runs calls concurrently, without letting a call that hangs delay the exit of the program."""

from __future__ import annotations

import atexit
import os
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import suppress
from typing import Any

_THREAD_NAME = "daemon-call"


class DaemonThreads(Executor):
    """Runs each call in its own thread, so that no call delays another or the exit of the program."""

    def submit[Result](
        self, call: Callable[..., Result], /, *arguments: Any, **options: Any
    ) -> Future[Result]:
        """Start the call at once."""
        future: Future[Result] = Future()

        def run() -> None:
            try:
                future.set_result(call(*arguments, **options))
            except Exception as error:  # noqa: BLE001  # the caller receives it
                future.set_exception(error)

        threading.Thread(target=run, name=_THREAD_NAME, daemon=True).start()
        return future


def run_program(main: Callable[[], int]) -> int:
    """Return the exit code of `main`, and let the process exit safely even if calls are still running then.

    OpenSSL frees its global state when the process exits, which crashes a thread that is just opening a TLS
    connection. So such a process exits right after Python's own exit handlers."""
    exit_code: int | None = None

    def exit_early() -> None:
        if exit_code is not None and any(each.name == _THREAD_NAME for each in threading.enumerate()):
            for stream in filter(None, (sys.stdout, sys.stderr)):
                with suppress(OSError, ValueError):
                    stream.flush()
            os._exit(exit_code)

    atexit.register(exit_early)  # before the handlers of `main`, so that it runs after them
    exit_code = main()
    return exit_code


def free_in_steps(*containers: list[Any] | dict[Any, Any]) -> None:
    """Empty large containers. Dropping one would hold the GIL until all of its items are freed.

    Drop any other reference to those items first."""
    for items in containers:
        remove_last = items.popitem if isinstance(items, dict) else items.pop
        while items:
            remove_last()
