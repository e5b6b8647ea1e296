"""Adds JSON logs and SIGHUP to the set-up of a long-running process in raft/cli/process.py."""

from __future__ import annotations

import logging
import signal
import sys
from types import FrameType
from typing import TextIO

import msgspec

from super_node.cli.streams import json_for
from super_node.raft.cli.process import StopSignal, TextFormatter, log_to, time_of


def configure_logging(level: str, style: str, name: str, stream: TextIO | None = None) -> None:
    """Sends all logging of this process to `stream` (default: standard error), replacing earlier handlers.

    level: DEBUG, INFO, WARNING or ERROR; style: "text" or "json"; name: who is speaking ("node-1").
    Call it in the main thread, before others begin.
    """
    log_to(stream or sys.stderr, level, JsonFormatter(name) if style == "json" else TextFormatter(name))
    for chatty in ("pymongo", "redis", "asyncio"):  # at DEBUG they tell of every packet
        logging.getLogger(chatty).setLevel(max(logging.getLogger().level, logging.WARNING))


class JsonFormatter(logging.Formatter):
    """Formats a record as JSON with the fields time, level, node, thread, message and, if any, exception."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self._name = name

    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "time": time_of(record),
            "level": record.levelname,
            "node": self._name,
            "thread": record.threadName,
            "message": record.getMessage(),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return json_for(sys.stderr, msgspec.json.encode(fields).decode())


class NodeSignals(StopSignal):
    """A StopSignal that also records SIGHUP, which makes a node reload instead of exit."""

    def __init__(self) -> None:
        super().__init__()
        self._hung_up = False
        signal.signal(signal.SIGHUP, self._handle_hangup)

    def _handle_hangup(self, number: int, _frame: FrameType | None) -> None:
        self._hung_up = True
        self.wakes.put(number)

    def take_hangup(self) -> bool:
        """Whether SIGHUP came since the last call."""
        came, self._hung_up = self._hung_up, False
        return came
