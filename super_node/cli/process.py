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

import msgspec

from super_node.cli.streams import json_for

log = logging.getLogger("super_node")


def configure_logging(level: str, style: str, name: str, stream: TextIO | None = None) -> None:
    """Sends all logging of this process to `stream` (default: standard error), replacing earlier handlers.

    level: DEBUG, INFO, WARNING or ERROR; style: "text" or "json"; name: who is speaking ("node-1").
    Call it in the main thread, before others begin.
    """
    handler = logging.StreamHandler(stream or sys.stderr)
    handler.setFormatter(JsonFormatter(name) if style == "json" else TextFormatter(name))
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    logging.captureWarnings(True)
    for chatty in ("pymongo", "redis", "asyncio"):  # at DEBUG they tell of every packet
        logging.getLogger(chatty).setLevel(max(root.level, logging.WARNING))


def _time(record: logging.LogRecord) -> str:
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
        line = f"{_time(record)} {record.levelname:<7} {self._name} {record.threadName}: {message}"
        if record.exc_info:
            line += "\n" + self.formatException(record.exc_info)
        return line


class JsonFormatter(logging.Formatter):
    """Formats a record as JSON with the fields time, level, node, thread, message and, if any, exception."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self._name = name

    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "time": _time(record),
            "level": record.levelname,
            "node": self._name,
            "thread": record.threadName,
            "message": record.getMessage(),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return json_for(sys.stderr, msgspec.json.encode(fields).decode())


class StopSignal:
    """Records SIGTERM, SIGINT and the signals in `also`: `requested` is true once one has arrived.

    Create it in the main thread. A signal in `also` that is ignored, as SIGHUP is under nohup, stays ignored.
    The handler only sets a flag: a threading.Event has a lock, which the interrupted code might hold.
    """

    def __init__(self, also: Sequence[signal.Signals] = ()) -> None:
        self.requested = False
        wanted = [number for number in also if signal.getsignal(number) is not signal.SIG_IGN]
        for number in (signal.SIGTERM, signal.SIGINT, *wanted):
            signal.signal(number, self._handle)

    def _handle(self, _number: int, _frame: FrameType | None) -> None:
        self.requested = True

    def wait(self, timeout_s: float) -> bool:
        """Waits up to timeout_s for a signal; whether one came."""
        deadline = time.monotonic() + timeout_s
        while not self.requested and (left_s := deadline - time.monotonic()) > 0:
            time.sleep(min(left_s, 0.05))
        return self.requested


class NodeSignals(StopSignal):
    """A StopSignal that also records SIGHUP, which makes a node reload instead of exit.

    Each signal puts an item into `wakes`. A SimpleQueue is reentrant, so a handler may use it."""

    def __init__(self) -> None:
        self.wakes: SimpleQueue[object] = SimpleQueue()
        super().__init__()
        self._hung_up = False
        signal.signal(signal.SIGHUP, self._handle)

    def _handle(self, number: int, _frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            self._hung_up = True
        else:
            self.requested = True
        self.wakes.put(number)

    def take_hangup(self) -> bool:
        """Whether SIGHUP came since the last call."""
        came, self._hung_up = self._hung_up, False
        return came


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
