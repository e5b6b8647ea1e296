"""The NOTICE commands."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain

import msgspec

from super_node.ledger.notification.notice_kinds import NoticeDetails
from super_node.ledger.notification.notice_replies import (
    FailingFollower,
    FailingPage,
    MarkPage,
    NoticeContext,
    NoticePage,
    NotifiedFollower,
    NotifiedFollowerPage,
    NotifiedPaymentPage,
)
from super_node.ledger.notification.pay_warning_replies import DowntimePage, PayWarning
from super_node.ledger.notification.work_replies import WorkFacts
from super_node.ledger_client.overview import OverviewCommands
from super_node.runtime.asking import ClusterError


class NoticeCommands(OverviewCommands):
    """The commands about notices."""

    def list(self, after: int) -> NoticePage:
        """Return a page of the notices after this serial."""
        return self._ask_privately(NoticePage, "LIST", after)

    def followers(self, cursor: int, payout: str | None = None) -> NotifiedFollowerPage:
        """Return a page of followers with their addresses, and what this payout has claimed for them."""
        options = [] if payout is None else [payout]
        return self._ask_privately(NotifiedFollowerPage, "FOLLOWERS", cursor, *options)

    def all_followers(self, payout: str | None = None) -> Iterator[NotifiedFollower]:
        """Yield the rows of all pages of `followers`."""
        for page in _pages(lambda cursor: self.followers(cursor, payout)):
            yield from page.followers

    def failing(self, cursor: int) -> FailingPage:
        """Return a page of the followers that have failed their latest turn."""
        return self._ask_privately(FailingPage, "FAILING", cursor)

    def all_failing(self) -> Iterator[FailingFollower]:
        """Yield the rows of all pages of `failing`."""
        for page in _pages(self.failing):
            yield from page.followers

    def payments(self, cursor: int, payout: str) -> NotifiedPaymentPage:
        """Return a page of a payout's amounts, with the addresses to notify."""
        return self._ask_privately(NotifiedPaymentPage, "PAYMENTS", cursor, payout)

    def payment_pages(self, payout: str) -> Iterator[NotifiedPaymentPage]:
        """Yield all pages of `payments`."""
        return _pages(lambda cursor: self.payments(cursor, payout))

    def context(self, followers: Iterable[str] = ()) -> NoticeContext:
        """Return what messages need besides notices, with the names of up to NAMES_AT_ONCE followers."""
        return self._ask_privately(NoticeContext, "CONTEXT", *followers)

    def work(self) -> WorkFacts | None:
        """Return what waits for the staff; None during booking, or when superseded."""
        facts: WorkFacts | None = msgspec.json.decode(
            self._cluster.ask("NOTICE", "WORK"), type=WorkFacts | None
        )
        return facts

    def details(self, serial: int, payee: str | None = None) -> NoticeDetails:
        """Return what the row of a notice lacks. payee: for the notice of a payout."""
        options = [] if payee is None else [payee]
        return self._json(NoticeDetails, "NOTICE", "DETAILS", serial, *options)

    # --- The lease and the marks

    def lease(self, run: str, length_ms: int) -> int:
        """Acquire or renew the lease. Return its generation, or 0 if another run holds the lease."""
        return self._ask_privately(int, "LEASE", run, length_ms)

    def offer(self, run: str, length_ms: int, rank: int) -> int:
        """Do what `lease` does, but let a run with a lower rank take over at any time."""
        return self._ask_privately(int, "OFFER", run, length_ms, rank)

    def mark(self, generation: int, marks: Iterable[tuple[str, str]]) -> bool:
        """Store marks; an empty value deletes a mark. Return False if the lease is lost."""
        return bool(self._ask_privately(int, "MARK", generation, *chain.from_iterable(marks)))

    def marks(self, cursor: int) -> MarkPage:
        """Return a page of the marks."""
        return self._ask_privately(MarkPage, "MARKS", cursor)

    def all_marks(self) -> dict[str, str]:
        """Return the values of all marks by name."""
        marks: dict[str, str] = {}
        for page in _pages(self.marks):
            marks.update(page.marks)
        return marks

    # --- Warnings about pay

    def downtime(self, cursor: int) -> DowntimePage:
        """Return a page of the services with recent downtime."""
        return self._json(DowntimePage, "NOTICE", "DOWNTIME", cursor)

    def downtime_pages(self) -> Iterator[DowntimePage]:
        """Yield all pages of `downtime`."""
        return _pages(self.downtime)

    def warn(self, period: str, warnings: Iterable[PayWarning]) -> int:
        """Add a notice for each service that has had no warning in this period. Return their number."""
        arguments: list[str | int] = []
        for warning in warnings:
            arguments += [warning.follower, warning.spare_ms, warning.uptime_percent]
        return self._ask_privately(int, "WARN", period, *arguments)

    # --- Mailed login links

    def link(self, user: str, link_hash: str, email: str) -> bool:
        """Register a login link. Return False unless a link was recently requested for this address."""
        return bool(self._ask_privately(int, "LINK", user, link_hash, email))

    def invite(self, user: str, link_hash: str, email: str) -> bool:
        """Do what `link` does for an invitation, which lasts a week."""
        return bool(self._ask_privately(int, "INVITE", user, link_hash, email))

    def _ask_privately[Reply](self, kind: type[Reply], *arguments: str | int) -> Reply:
        """Send a subcommand. No error shows the reply, because an address can contain a secret."""
        reply = self._cluster.ask("NOTICE", *map(str, arguments))
        try:
            return msgspec.convert(reply, kind)
        except msgspec.ValidationError:
            raise ClusterError(
                "a node's reply to NOTICE has a format that this release does not support"
            ) from None


def _pages[Page: (NotifiedFollowerPage, FailingPage, NotifiedPaymentPage, MarkPage, DowntimePage)](
    read_page: Callable[[int], Page],
) -> Iterator[Page]:
    """Yield all pages of a NOTICE command. Its last page has the cursor 0."""
    page = read_page(0)
    yield page
    while page.cursor:
        page = read_page(page.cursor)
        yield page
