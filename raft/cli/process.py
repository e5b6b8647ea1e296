"""Sets up a long-running process: logging, stop signals, and exit on a fatal error."""

from __future__ import annotations

import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from queue import SimpleQueue
from types import FrameType
from typing import TextIO

log = logging.getLogger(__name__)


def log_to(stream: TextIO, level: str, formatter: logging.Formatter) -> None:
    """Send all logging of this process to the stream, replacing earlier handlers."""
    handler = logging.StreamHandler(stream)
    handler.setFormatter(formatter)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    logging.captureWarnings(True)


def time_of(record: logging.LogRecord) -> str:
    """Return the record's time in UTC, in the format of RFC 3339."""
    moment = datetime.fromtimestamp(record.created, UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.") + f"{moment.microsecond // 1000:03d}Z"


class TextFormatter(logging.Formatter):
    """Formats a record as `time LEVEL node thread: message`, followed by any traceback."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self._name = name

    def format(self, record: logging.LogRecord) -> str:
        # What others sent may be part of a message: it must not be able to forge a line of the log.
        message = "".join(
            c if c.isprintable() else c.encode("unicode_escape").decode() for c in record.getMessage()
        )
        line = f"{time_of(record)} {record.levelname:<7} {self._name} {record.threadName}: {message}"
        if record.exc_info:
            line += "\n" + self.formatException(record.exc_info)
        return line


class StopSignal:
    """Records SIGTERM, SIGINT and the signals in `also`: `requested` is true once one has arrived.

    Create it in the main thread. A signal in `also` that is ignored, as SIGHUP is under nohup, stays ignored.
    Each signal puts an item into `wakes`. A SimpleQueue is reentrant, unlike a threading.Event, whose lock
    the interrupted code might hold. While `interrupts` is true, the first signal raises KeyboardInterrupt.
    """

    def __init__(self, also: Sequence[signal.Signals] = (), *, interrupts: bool = False) -> None:
        self.requested = False
        self.interrupts = interrupts
        self.wakes: SimpleQueue[object] = SimpleQueue()
        wanted = [number for number in also if signal.getsignal(number) is not signal.SIG_IGN]
        for number in (signal.SIGTERM, signal.SIGINT, *wanted):
            signal.signal(number, self._handle)

    def _handle(self, number: int, _frame: FrameType | None) -> None:
        self.requested = True
        self.wakes.put(number)
        if self.interrupts:
            self.interrupts = False
            raise KeyboardInterrupt

    def wait(self, timeout_s: float) -> bool:
        """Waits up to timeout_s for a signal; whether one came."""
        deadline = time.monotonic() + timeout_s
        while not self.requested and (left_s := deadline - time.monotonic()) > 0:
            time.sleep(min(left_s, 0.05))
        return self.requested


def end_with_any_thread() -> None:
    """From now on an exception that ends any thread ends the process with exit 1: half a program is worse."""

    def hook(args: threading.ExceptHookArgs) -> None:
        name = args.thread.name if args.thread else "?"
        error = args.exc_value or args.exc_type()
        log.critical("thread %s died", name, exc_info=(args.exc_type, error, args.exc_traceback))
        sys.stderr.flush()
        os._exit(1)

    threading.excepthook = hook


@contextmanager
def ended_after(seconds: float) -> Iterator[None]:
    """Ends the process with exit 1 if the block takes longer."""

    def give_up() -> None:
        log.critical("stopping took longer than %g s: exiting now", seconds)
        os._exit(1)

    timer = threading.Timer(seconds, give_up)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
