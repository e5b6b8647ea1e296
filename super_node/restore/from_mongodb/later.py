"""The rows that MongoDB has from after a backup."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple, Protocol

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.followers import FollowerRow, PastOutcome
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.terms import Terms, Window
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.measurement.uptime import Timesheet
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.payments import PageRow
from super_node.ledger.money.periods import Period
from super_node.ledger.money.plans import PlanChange
from super_node.ledger.money.tally import FiguresRow
from super_node.ledger.outbox import BanRow, DayRow, OutageRow
from super_node.ledger.points.claims import Adjustment, Claim, PaidClaim, PayoutRecord


class LaterRows(NamedTuple):
    """What a database has that came after entry `since`, the backup's last."""

    since: int
    projected_index: int  # the database has everything up to this entry, and some of what came next
    last_index: int  # of all that it has
    last_interval: int  # likewise
    followers: Sequence[FollowerRow]
    days: Mapping[str, DayRow]  # each follower's newest
    bans: Mapping[str, BanRow]  # likewise
    outcomes: Mapping[str, Sequence[tuple[int, PastOutcome]]]  # each follower's last ones and their entries
    claims: Sequence[Claim]
    adjustments: Sequence[Adjustment]
    payouts: Sequence[PayoutRecord]
    closed: Sequence[ClosedInterval]  # the last ones, in order
    cluster_id: str = ""  # of the cluster that wrote it; "": not known
    terms: Sequence[Terms] = ()
    timesheets: Mapping[str, Timesheet] = {}  # of these followers, since Rules.UPTIME; without past outages
    departed: frozenset[str] = frozenset()  # those of them that sent LEAVE during their ban
    paid_claims: Sequence[PaidClaim] = ()
    outages: Sequence[OutageRow] = ()
    owners: Sequence[Owner] = ()
    windows: Sequence[Window] = ()
    excuses: Sequence[ExcuseRow] = ()
    audit: Sequence[AuditEntry] = ()  # in order
    periods: Sequence[Period] = ()
    figures: Sequence[FiguresRow] = ()
    pay_pages: Sequence[PageRow] = ()
    plans: Sequence[PlanChange] = ()
    journal: Sequence[Transaction] = ()
    is_half_rewritten: bool = False  # it was restored to an older state, and the leader was writing it again

    def excuses_by_follower(self) -> dict[str, list[ExcuseRow]]:
        """Return each follower's excuses and withdrawals, in the order of the log."""
        by_follower: dict[str, list[ExcuseRow]] = {}
        for row in in_log_order(self.excuses):
            by_follower.setdefault(row.node, []).append(row)
        return by_follower


class _Logged(Protocol):
    @property
    def applied_index(self) -> int: ...


def in_log_order[Row: _Logged](rows: Iterable[Row]) -> list[Row]:
    """Return rows in the order of the log entries that wrote them."""
    return sorted(rows, key=attrgetter("applied_index"))
