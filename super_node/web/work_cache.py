"""Keeps the reply to NOTICE WORK, from which the staff's pages show counts, and the amounts at stake."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from functools import partial

from super_node.commands import RefusedError
from super_node.ledger.notification.work_replies import WorkFacts
from super_node.ledger.views.board import Board
from super_node.operations.payouts.period_totals import PeriodTotal, read_period_totals
from super_node.operations.wide_outages import WideOutage, outages_on, priced
from super_node.runtime.progress import quiet
from super_node.status import NodeStatus, why_no_quorum
from super_node.web.computations import Computations
from super_node.web.lanes import Lanes
from super_node.web.pages import PageError
from super_node.web.reader import WorkerAsker

ROWS_A_SECOND = 10_000  # a large ledger is read less often
_PATIENCE_S = 1.5  # then the page is shown without the facts
_TOTALS_FRESH_S = 30.0  # unless the books have changed, or a form was sent
_LARGE_FLEET = 2000  # services or owners; its pages do not wait for amounts
_GIVE_WAY_S = 3.0  # for which amounts that no page waits for let slow pages go first
_PRICED_PERIODS = 3  # of those that wait for a payout


class WorkCache:
    """Any thread may use it."""

    def __init__(self, reader: WorkerAsker, status: Callable[[], NodeStatus], lanes: Lanes) -> None:
        self._lanes = lanes
        self._reader = reader
        self._status = status
        self._facts: WorkFacts | None = None
        self._fresh_until = -float("inf")
        self._forms = 0  # that were sent to this node
        alone = threading.Lock()
        self._totals = Computations[dict[str, PeriodTotal]](alone, 2, _TOTALS_FRESH_S)
        self._priced = Computations[list[WideOutage]](alone, 2, _TOTALS_FRESH_S)
        self._outages: tuple[int, list[WideOutage]] = (0, [])  # with the time of their board

    def expire(self) -> None:
        """Make the next page read the facts again."""
        self._forms += 1
        self._fresh_until = -float("inf")

    def get(self, tolerance_s: float) -> WorkFacts | None:
        """Return facts that have been stale for at most this long; None if the cluster does not reply."""
        now = time.monotonic()
        if why_no_quorum(self._status()):
            return None
        if now >= self._fresh_until + tolerance_s:
            # Set before the read, so that concurrent pages do not each cause one.
            self._fresh_until = now + (self._facts.size / ROWS_A_SECOND if self._facts else 0)
            try:
                self._facts = self._reader.client(_PATIENCE_S).notice.work()
            except RefusedError:
                self._facts = None
        return self._facts

    def period_totals(self, facts: WorkFacts, board: Board | None) -> dict[str, PeriodTotal] | None:
        """Return the totals of the oldest unpaid periods and the running one; None while computing them."""
        names = [period.name for period in facts.unpaid[:_PRICED_PERIODS]]
        if facts.running:
            names.append(facts.running)
        if not names:
            return {}

        key = repr((names, facts.totals, self._forms))
        patience_s = _patience_s(max(facts.size, len(board.rows) if board else 0))
        progress = quiet if patience_s else self._lanes.giving_way(_GIVE_WAY_S)
        compute = partial(read_period_totals, self._reader, names, progress)
        try:
            return self._totals.recent(key, compute, patience_s)
        except PageError:  # each period's own page has its amount, or the cause
            return {}

    def outages(self, board: Board, *, with_costs: bool) -> list[WideOutage]:
        """Return the board's wide outages. They have no costs until the node has computed those."""
        if self._outages[0] != board.at:
            self._outages = board.at, outages_on(board)
        outages = self._outages[1]
        if not (outages and with_costs):
            return outages

        key = repr(([(outage.path, len(outage.services)) for outage in outages], self._forms))
        compute = partial(priced, self._reader, outages)
        try:
            return self._priced.recent(key, compute, _patience_s(len(board.rows))) or outages
        except PageError:
            return outages


def _patience_s(size: int) -> float:
    return 0 if size > _LARGE_FLEET else _PATIENCE_S
