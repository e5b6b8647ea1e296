"""Reads periods, shares, payouts and owners from the cluster. All functions raise ClusterError."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

import msgspec

from super_node.ledger.money.payments import Page, Share, Sums
from super_node.ledger.money.periods import MOST_LISTED, unit_of
from super_node.pay.plan import Plan
from super_node.pay.record import PeriodInfo
from super_node.runtime.asking import Asker, ClusterError, OldRulesError, Paged, ask_json, ask_pages, fields
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.rules import Rules
from super_node.runtime.zones import zone_named


class Period(msgspec.Struct, frozen=True):
    """A period as PERIOD LIST describes it. state: running, closing, closed or expired."""

    name: str = msgspec.field(name="period")
    begins_at: int = msgspec.field(name="from")
    until: int
    zone: str
    length_ms: int
    state: str
    corrected_at: int | None
    payout: str | None

    @classmethod
    def unknown(cls, name: str, payout: str | None) -> Period:
        """Return a stand-in for a period that the ledger does not have."""
        return cls(name, 0, 0, "UTC", 0, "expired", None, payout)

    @property
    def info(self) -> PeriodInfo:
        """The fields that a payout's record has."""
        return PeriodInfo(self.name, self.begins_at, self.until, self.zone, self.length_ms)

    @property
    def kind(self) -> str:
        """The period's unit, as payouts.period names it: month, week or day."""
        return unit_of(self.name)

    @property
    def is_partial(self) -> bool:
        """Whether it is shorter than its month, week or day."""
        return self.until - self.begins_at < self.length_ms

    def local(self, at_ms: int) -> str:
        """Return a moment as the clocks in the period's time zone show it."""
        try:
            return f"{datetime.fromtimestamp(at_ms // 1000, zone_named(self.zone)):%Y-%m-%d %H:%M}"
        except ValueError:  # this machine's time zone data is older than the leader's
            return f"{datetime.fromtimestamp(at_ms // 1000, UTC):%Y-%m-%d %H:%M} UTC"

    def span(self) -> str:
        """Return its beginning and end for people."""
        if not self.until:
            return "dates unknown"
        return f"{self.local(self.begins_at)} to {self.local(self.until)} ({self.zone})"


class Payout(msgspec.Struct):
    """A payout as the ledger describes it. Times are in ms. Payouts of older releases lack some fields."""

    name: str
    least: int = msgspec.field(name="min")
    members: int
    run: str  # which run has begun it
    done: int
    total: int
    begun_at: int | None
    complete_at: int | None
    paid_at: int | None
    undone_at: int | None
    undone: int | None  # None: nobody has begun to undo it
    followers: int | None
    points: int | None
    applied_index: int | None  # None: an older release began it
    period: str = ""  # this field and the following ones: see ledger.claims.OfPeriod
    plan: str = ""
    sha256: str = ""
    pages: int = 0
    totals: str | None = None  # JSON
    rules: int = 0

    @property
    def pays_money(self) -> bool:
        """Whether it pays a period or what is owed, rather than points."""
        return bool(self.period or self.plan)

    @property
    def state(self) -> str:
        """As `payouts` names it."""
        if self.undone is not None:
            return "undone" if self.undone_at else "half undone"
        if self.paid_at is not None:
            return "paid"
        if self.complete_at is None and (self.applied_index is not None or self.done < self.total):
            return "broken off"
        return "to pay" if self.complete_at else "complete"


class Owner(msgspec.Struct, frozen=True, gc=False):
    """What a payout needs of an owner in OWNER LIST."""

    id: str
    name: str
    account: str
    account_changed_at: int | None
    holder: str = ""
    erased: bool = False


class _Periods(msgspec.Struct):
    periods: list[Period]


class _Shares(Paged):
    total: int
    shares: list[Share]
    corrected: tuple[Share, ...] = ()


class Owners(Paged):
    """A page of OWNER LIST."""

    owners: list[Owner]


class _Named(msgspec.Struct, gc=False):
    id: str
    name: str = ""
    group: str = ""


class _Fleet(Paged):
    followers: list[_Named]


def list_periods(cluster: Asker) -> list[Period]:
    """Return the periods that have begun, newest first."""
    found = page = ask_json(cluster, _Periods, "PERIOD", "LIST").periods
    with suppress(OldRulesError):  # a node of 0.9.0 has only the first page
        while len(page) == MOST_LISTED:
            page = ask_json(cluster, _Periods, "PERIOD", "BEFORE", page[-1].name).periods
            found += page
    return found


def read_shares(
    cluster: Asker, period: str, progress: Progress = quiet, *, full: bool = False
) -> list[Share]:
    """Return a period's shares in the followers' join order. full: with groups and excused time, which
    requires the books."""
    shares: list[Share] = []
    for page in ask_pages(cluster, _Shares, "PERIOD", "SHARES", period, options=["FULL"] * full):
        corrected = {(each.follower, each.owner): each for each in page.corrected}
        shares += (corrected.get((each.follower, each.owner), each) for each in page.shares)
        progress(f"reading period {period}", page.total if page.cursor is None else page.cursor, page.total)
    return shares


def read_owners(cluster: Asker) -> list[Owner]:
    """Return the owners that the login may see."""
    return [owner for page in ask_pages(cluster, Owners, "OWNER", "LIST") for owner in page.owners]


def read_names(cluster: Asker) -> dict[str, str]:
    """Return the followers' display names by id."""
    pages = ask_pages(cluster, _Fleet, "FLEET", "LIST")
    return {each.id: each.name or each.id for page in pages for each in page.followers}


def read_groups(cluster: Asker) -> set[str]:
    """Return the groups that have a follower."""
    return {each.group for page in ask_pages(cluster, _Fleet, "FLEET", "LIST") for each in page.followers}


def read_page(cluster: Asker, payout: Payout, number: int) -> Page:
    """Return a page of a payout's recorded result. The payments are on the last pages."""
    options = ["CORRECTIONS"] if payout.rules >= Rules.DRAFT_PERIODS else []
    try:
        return ask_json(cluster, Page, "MONEY", "PAGE", payout.name, str(number), *options)
    except OldRulesError:  # the node is not upgraded yet
        return ask_json(cluster, Page, "PERIOD", "PAGE", payout.name, str(number))


def list_payouts(cluster: Asker, *name: str) -> list[Payout]:
    """Return all payouts, newest first, or only the payout with this name."""
    found = page = [*map(as_payout, cluster.ask("REWARD", "PAYOUTS", *name))]
    with suppress(OldRulesError):  # a node of 0.9.0 has only the first page
        while len(page) == MOST_LISTED:
            page = [*map(as_payout, cluster.ask("REWARD", "BEFORE", page[-1].name))]
            found += page
    return found


def find_payout(cluster: Asker, name: str) -> Payout | None:
    """Return the payout with this name, if it exists."""
    return next(iter(list_payouts(cluster, name)), None)


def as_payout(answer: Any) -> Payout:
    """Decode a node's description of a payout."""
    try:
        return msgspec.convert(fields(answer), Payout)
    except msgspec.ValidationError as problem:
        raise ClusterError(
            f"invalid description of a payout in a node's reply: {str(answer)[:100]!r}"
        ) from problem


def frozen_plan(payout: Payout) -> Plan:
    """Return the plan with which a period's payout began."""
    try:
        return msgspec.json.decode(payout.plan, type=Plan)
    except msgspec.MsgspecError as problem:
        raise ClusterError(f"payout {payout.name} has a plan that this release cannot read") from problem


def totals_of(payout: Payout) -> Sums | None:
    """Return the sums of a period's payout, once it is complete."""
    return msgspec.json.decode(payout.totals, type=Sums) if payout.totals else None
