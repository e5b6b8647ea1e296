"""Gives pages a recent board (ledger/views/board.py), and bounds what that costs the worker."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress

from super_node.commands import RefusedError
from super_node.ledger.views.board import Board
from super_node.web.reader import WorkerAsker

MIN_FRESH_S = 1.0
REST = 100  # a result is reused for this many times its CPU time, so renewing it takes at most 1%
PATIENCE_S = 2.0  # then the previous board is shown
MAX_OVERDUE_S = 15.0  # unless it has been stale for this long


class Boards:
    """Any thread may use it. latest(): the newest board that the worker has made."""

    def __init__(self, latest: Callable[[], Board | None], reader: WorkerAsker) -> None:
        self._latest, self._reader = latest, reader

    def recent(self, patience_s: float = PATIENCE_S) -> Board:
        """Return the board, after a scan if it is stale. Raises RefusedError."""
        board, renewed = self._latest(), False
        if board is not None and _overdue_s(board) < 0:
            return board
        with suppress(RefusedError):
            renewed = bool(self._reader.ask("~BOARD", patience_s=patience_s))
        board = self._latest()
        if board is None or not (renewed or _overdue_s(board) < MAX_OVERDUE_S):
            raise RefusedError("BUSY this node is still reading the fleet: try again")
        return board


def _overdue_s(board: Board) -> float:
    """Return for how long a board has been stale. The result is negative while it is fresh."""
    return time.monotonic() - board.made_s - max(MIN_FRESH_S, REST * board.cpu_s)
