"""The PERIOD commands."""

from __future__ import annotations

import builtins
from collections.abc import Iterator, Sequence

import msgspec

from super_node.ledger.money.correction_replies import EditedFollower, EditsPage, PreviewedChange
from super_node.ledger.money.payments import ResultPage, Share, Sums
from super_node.ledger.money.period_replies import GapsReply, ListedPeriod, PeriodsPage, SharesPage
from super_node.ledger.money.periods import MAX_LISTED
from super_node.ledger.money.plans import Plan
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger_client.section import ClientSection, all_pages
from super_node.runtime.progress import Progress, quiet


class PeriodCommands(ClientSection):
    """The commands about pay periods."""

    def list(self) -> builtins.list[ListedPeriod]:
        """Return the latest periods that have begun, newest first."""
        return self._json(PeriodsPage, "PERIOD", "LIST").periods

    def before(self, period: str) -> builtins.list[ListedPeriod]:
        """Return the latest periods before this period, newest first."""
        return self._json(PeriodsPage, "PERIOD", "BEFORE", period).periods

    def all_periods(self) -> builtins.list[ListedPeriod]:
        """Return all periods that have begun, newest first."""
        page = self.list()
        periods = page.copy()
        while len(page) == MAX_LISTED:
            page = self.before(page[-1].name)
            periods += page
        return periods

    def gaps(self) -> builtins.list[tuple[int, int]]:
        """Return the latest spans in which no interval ran."""
        return self._json(GapsReply, "PERIOD", "GAPS").gaps

    def shares(
        self, period: str, cursor: int = 0, *, outages: bool = False, full: bool = False
    ) -> SharesPage:
        """Return a page of a period's shares. full: with groups and excused time."""
        options = []
        if outages:
            options.append("OUTAGES")
        if full:
            options.append("FULL")
        return self._json(SharesPage, "PERIOD", "SHARES", period, cursor, *options)

    def share_pages(self, period: str, *, outages: bool = False, full: bool = False) -> Iterator[SharesPage]:
        """Yield all pages of a period's shares."""
        return all_pages(
            "PERIOD SHARES", lambda cursor: self.shares(period, cursor, outages=outages, full=full)
        )

    def all_shares(
        self, period: str, progress: Progress = quiet, *, full: bool = False
    ) -> builtins.list[Share]:
        """Return a period's shares with their corrections, in the followers' join order."""
        shares = []
        for page in self.share_pages(period, full=full):
            shares += page.shares_with_corrections()
            done = page.total if page.cursor is None else page.cursor
            progress(f"reading period {period}", done, page.total)
        return shares

    def edits(self, period: str, cursor: int = 0) -> EditsPage:
        """Return a page of the followers with corrections or adjusted points in a period."""
        return self._json(EditsPage, "PERIOD", "EDITS", period, cursor)

    def all_edits(self, period: str) -> Iterator[EditedFollower]:
        """Yield the rows of all pages of `edits`."""
        for page in all_pages("PERIOD EDITS", lambda cursor: self.edits(period, cursor)):
            yield from page.followers

    def preview(
        self, periods: Sequence[str], followers: Sequence[str], commands: Sequence[Sequence[str]]
    ) -> PreviewedChange:
        """Return what these commands would change for these followers. Nothing changes."""
        return self._json(
            PreviewedChange, "PERIOD", "PREVIEW", _as_json(periods), _as_json(followers), _as_json(commands)
        )

    def start(self, name: str, period: str, plan: Plan, run: str) -> PayoutDescription:
        """Begin a period's payout unless the name exists. If the period has a plan, only the pool counts."""
        return self._ask(PayoutDescription, "PERIOD", "START", name, period, _as_json(plan), run)

    def override(self, name: str, period: str, plan: Plan, run: str) -> PayoutDescription:
        """Begin a payout as `start` does, but under this plan instead of the period's."""
        return self._ask(PayoutDescription, "PERIOD", "OVERRIDE", name, period, _as_json(plan), run)

    def record(self, name: str, sha256: str, number: int, page: ResultPage) -> None:
        """Store a page of a payout's result. sha256: of the whole result."""
        self._send("PERIOD", "RECORD", name, sha256, number, _as_json(page))

    def commit(self, name: str, sha256: str, pages: int, totals: Sums) -> PayoutDescription:
        """Complete a payout whose pages are all recorded."""
        return self._ask(PayoutDescription, "PERIOD", "COMMIT", name, sha256, pages, _as_json(totals))


def _as_json(value: object) -> str:
    return msgspec.json.encode(value).decode()
