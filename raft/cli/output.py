"""How the commands report: tables, JSON, a progress bar, and the error that ends a command."""

from __future__ import annotations

import argparse
import shlex
import shutil
import sys
import time
from collections.abc import Sequence

import msgspec

from ..settings import Settings
from .options import config_arguments

_QUIET_S = 0.5  # work that ends sooner shows no progress bar
_REDRAW_S = 0.1
_BAR_WIDTH = 30
_CLEAR_LINE = "\r\x1b[K"


class CommandFailedError(Exception):
    """The command ends with exit code 1. The message names the cause and the fix."""


def print_json(value: object) -> None:
    """Print one JSON document."""
    print(msgspec.json.format(msgspec.json.encode(value)).decode())


def print_table(rows: Sequence[Sequence[object]]) -> None:
    """Print rows of equal length in aligned columns. None is shown as a dash."""
    texts = [["-" if cell is None else str(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*texts, strict=True)]
    for row in texts:
        print("  ".join(map(str.ljust, row, widths, strict=True)).rstrip())


def command_line(options: argparse.Namespace, *arguments: str) -> str:
    """Return what a person types for another command with the same --config, in backticks."""
    return f"`{shlex.join((Settings.program, *arguments, *config_arguments(options.config)))}`"


class ProgressBar:
    """Shows the progress of long work on standard error, if that is a terminal. A context manager."""

    def __init__(self) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._next_s = time.monotonic() + _QUIET_S
        self._is_shown = False

    def __enter__(self) -> ProgressBar:
        return self

    def __exit__(self, *_: object) -> None:
        if self._is_shown:
            print(_CLEAR_LINE, end="", file=sys.stderr, flush=True)

    def __call__(self, step: str, done: int, total: int) -> None:
        if self._is_terminal and time.monotonic() >= self._next_s:
            share = min(1.0, done / max(total, 1))
            self.show(f"[{'#' * int(share * _BAR_WIDTH):{_BAR_WIDTH}}] {share:4.0%} {step}")

    def show(self, text: str) -> None:
        """Show a text in place of the bar, for a step whose length is unknown."""
        if self._is_terminal:
            self._next_s = max(self._next_s, time.monotonic() + _REDRAW_S)
            self._is_shown = True
            line = text[: shutil.get_terminal_size().columns - 1]
            print(_CLEAR_LINE + line, end="", file=sys.stderr, flush=True)
