"""Gives pages a recent board (ledger/views/board.py), and bounds what that costs the worker."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from super_node.commands import Error
from super_node.ledger.views.board import Board
from super_node.web.pages import Later, Page, refusal

MIN_FRESH_S = 1.0
REST = 100  # a result is reused for this many times its CPU time, so renewing it takes at most 1%
PATIENCE_S = 2.0  # then the previous board is shown
MAX_OVERDUE_S = 15.0  # unless it has been stale for this long
SCRAPE_PATIENCE_S = 0.5  # the metrics matter most when the worker hangs


class Boards:
    """Owned by the HTTP thread. latest(): the newest board that the worker has made."""

    def __init__(self, latest: Callable[[], Board | None]) -> None:
        self._latest = latest

    def with_board(
        self, page: Callable[[Board], Page | Later], without: Callable[[], Page] | None = None
    ) -> Page | Later:
        """Return page(board), after a scan if the board is stale. without(): the page if there is no recent
        board in time; by default a refusal."""
        board = self._latest()
        if board is not None and _overdue_s(board) < 0:
            return page(board)

        def show(*, renewed: bool = False) -> Page | Later:
            board = self._latest()
            if board is not None and (renewed or _overdue_s(board) < MAX_OVERDUE_S):
                return page(board)
            return without() if without else refusal("BUSY this node is still reading the fleet: try again")

        def replied(replies: list[Any]) -> Page | Later:
            return show(renewed=not isinstance(replies[0], Error))

        return Later([[b"~BOARD"]], replied, show, PATIENCE_S, writes=True)

    def with_any_board(self, page: Callable[[], Page]) -> Page | Later:
        """Return page(), after a short wait for a scan if the board is stale. It is never a refusal."""
        found = self.with_board(lambda _board: page(), page)
        return found._replace(patience_s=SCRAPE_PATIENCE_S) if isinstance(found, Later) else found


def _overdue_s(board: Board) -> float:
    """Return for how long a board has been stale. The result is negative while it is fresh."""
    return time.monotonic() - board.made_s - max(MIN_FRESH_S, REST * board.cpu_s)
