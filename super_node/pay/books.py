"""Reads the pay plans and the books from the cluster. All functions raise ClusterError."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import cast

import msgspec

from super_node.commands import MOST
from super_node.ledger.money import doubts, journal
from super_node.ledger.money.book_commands import Recipient
from super_node.ledger.money.journal import ENTRIES_A_PAGE, Booking, Entry, PaymentFile
from super_node.ledger.money.periods import Unit
from super_node.ledger.money.plans import FROM_COMMAND, Plan, PlanFile, read_plan
from super_node.ledger.money.transfer_count import Event
from super_node.runtime.asking import Asker, NoPermissionError, OldRulesError, Paged, ask_json, ask_pages
from super_node.runtime.progress import Progress, quiet


class Change(msgspec.Struct, frozen=True):
    """Who set a plan, and when. period: the first one that it applies to."""

    at: int
    user: str
    source: str
    period: str
    unit: Unit
    plan: str
    approval: bool


class PeriodPlan(msgspec.Struct, frozen=True):
    """A reply to PLAN SHOW. approval: whether payouts require one now. configured: the file of a majority of
    the members. differing: the members with another file."""

    period: str
    change: Change | None
    next_period: str | None
    approval: bool
    configured: PlanFile
    differing: list[str]
    changes: int = 0  # how often any plan was changed
    coming: list[str] = []  # the planned periods after the running one
    approval_source: str | None = None  # who has set payouts.approval; None under rules 10
    is_unused: bool = False  # see Ledger.is_unused

    @property
    def shows_approval(self) -> bool:
        """Whether this period's payout will require approval. Under rules 10, each plan decides that."""
        if self.approval_source is None:
            return self.change is not None and self.change.approval
        return self.approval

    @property
    def has_rules_11(self) -> bool:
        """Whether the cluster has put the rules of 0.11.0 in force."""
        return self.approval_source is not None

    @property
    def plan(self) -> Plan | None:
        """The period's plan, if it has one."""
        return read_plan(self.change.plan) if self.change else None

    def is_overridden_by(self, plan: Plan) -> bool:
        """Whether a plan differs from the period's in more than the pool that PERIOD START takes over."""
        own = self.plan
        return own is not None and plan != msgspec.structs.replace(own, pool=plan.pool or own.pool)

    @property
    def is_set_by_command(self) -> bool:
        """Whether the plan comes from `plan set` or the browser, and not from the nodes' configuration."""
        return self.change is not None and self.change.source == FROM_COMMAND


class Balance(msgspec.Struct, frozen=True, gc=False):
    """An owner's balance in one currency: credited = owed + pending + paid."""

    owner: str
    currency: str
    credited: str
    owed: str
    pending: str
    paid: str


class PaymentState(msgspec.Struct, frozen=True, gc=False):
    """A payment. at, user, action, reason: of its latest change. file: the latest of its `exports`.
    recipient: as a new file would have it; None if no new file may have the payment."""

    id: str
    payout: str
    owner: str
    account: str
    amount: str
    currency: str
    state: str
    at: int
    user: str
    action: str
    reason: str
    file: str | None
    exports: int
    recipient: Recipient | None
    overpaid: tuple[int, ...] = ()  # the dates of further debits
    was_paid: bool = False  # before its latest return
    is_set_off: bool = False  # that return has held it back to repay a debt
    takes_bookings: bool = False  # only MONEY FIND has these three, since rules 11
    may_be_repaid: bool = False
    history: list[Event] | None = None

    @property
    def events(self) -> list[Event]:
        """The history. Under rules 10, only its latest change is known."""
        return [Event(self.action, self.at)] if self.history is None else self.history


class Transaction(msgspec.Struct, frozen=True):
    """A transaction of the journal. pages: of an export, the serial numbers that have its recipients."""

    serial: int
    at: int
    date: int
    user: str
    action: str
    currency: str
    decimals: int
    payout: str
    key: str
    reason: str
    file: PaymentFile | None
    entries: list[Entry] = []
    pages: list[int] = []
    booking: Booking | None = None

    @property
    def issue(self) -> int:
        """Which message id an export has. The run of a reissued file ends with `/issue-2`, and so on."""
        found = re.search(r"/issue-([0-9]{1,3})\Z", self.key)
        return int(found[1]) if found else 1


class ApprovedToken(msgspec.Struct, frozen=True):
    """One user's approval of the token that a Safe file transfers."""

    token: str
    user: str


class Approval(msgspec.Struct, frozen=True):
    """users: all who have approved. excluded: the user whose approval would add nothing, if any."""

    is_required: bool
    is_complete: bool
    users: list[str]
    excluded: str
    tokens: list[ApprovedToken]

    def users_of(self, token: str) -> list[str]:
        """Return the users who have approved this token."""
        return sorted({each.user for each in self.tokens if each.token.lower() == token.lower()})


class PayoutState(msgspec.Struct, frozen=True):
    """A reply to MONEY PAYOUT. states: how many payments have each state."""

    opened: Transaction
    states: dict[str, int]
    fingerprint: str
    approved: Transaction | None
    lacks_approval: bool
    exports: list[Transaction]
    has_unrecorded_files: bool = False
    approval: Approval | None = None  # None under rules 10
    is_superseded: bool = False  # whether the cluster has a successor: see ledger/lineage.py

    @property
    def is_approved(self) -> bool:
        """Whether the payout is approved as it is now, even if that is not required."""
        if self.approval:
            return self.approval.is_complete
        return self.approved is not None and self.approved.key == self.fingerprint

    @property
    def is_paid_as_approved(self) -> bool:
        """Whether all payments are paid to the approved accounts. A new file may still require approval."""
        is_paid = self.states[journal.PAID] == sum(self.states.values())
        return is_paid and self.approved is not None and self.approved.key == self.fingerprint

    @property
    def was_approved(self) -> bool:
        """Whether any user has approved the payout, or an earlier state of it."""
        return bool(self.approved or (self.approval and self.approval.users))

    @property
    def excluded_approver(self) -> str:
        """The user who cannot give the next approval; "" if anybody can."""
        return self.approval.excluded if self.approval else self.opened.user

    @property
    def next_approver(self) -> str:
        """Who must approve, as the subject of a sentence."""
        excluded = self.excluded_approver
        return f"a user other than {excluded}" if excluded else "a user who has not made that change"

    @property
    def marks_due(self) -> bool:
        """Whether marking the payout as paid also covers the payments that are due."""
        return self.has_unrecorded_files or not self.exports

    @property
    def is_imported(self) -> bool:
        """Whether the payout was made without the books, so that its earlier exports are not known."""
        return self.opened.action == journal.IMPORT


class Balances(Paged):
    """A reply to MONEY BALANCES."""

    decimals: dict[str, int]
    balances: list[Balance]


class Payments(Paged):
    """A reply to MONEY PAYMENTS."""

    payments: list[PaymentState]


class _Journal(Paged):
    transactions: list[Transaction]


def read_period_plan(cluster: Asker, period: str) -> PeriodPlan | None:
    """Return a period's plan; None while the cluster has the rules of 0.9.0, and so neither plans nor
    books."""
    try:
        return ask_json(cluster, PeriodPlan, "PLAN", "SHOW", period)
    except OldRulesError:
        return None


def read_balances(cluster: Asker, *options: str) -> list[Balance]:
    """Return the balances that the options of MONEY BALANCES select."""
    pages = ask_pages(cluster, Balances, "MONEY", "BALANCES", options=options)
    return [each for page in pages for each in page.balances]


def read_currencies(cluster: Asker) -> dict[str, int]:
    """Return the decimals of each currency in the books. That of the latest payout comes last."""
    return ask_json(cluster, Balances, "MONEY", "BALANCES", str(MOST)).decimals


def read_payments(cluster: Asker, *options: str) -> list[PaymentState]:
    """Return the payments that the options of MONEY PAYMENTS select, oldest first."""
    pages = ask_pages(cluster, Payments, "MONEY", "PAYMENTS", options=options)
    return [each for page in pages for each in page.payments]


def find_payments(cluster: Asker, ids: Sequence[str]) -> list[PaymentState]:
    """Return those of these payments that exist."""
    parts = (ids[begin : begin + ENTRIES_A_PAGE] for begin in range(0, len(ids), ENTRIES_A_PAGE))
    return [each for part in parts for each in ask_json(cluster, Payments, "MONEY", "FIND", *part).payments]


def read_payout_state(cluster: Asker, name: str) -> PayoutState | None:
    """Return what the books have of a complete payout; None if they have nothing, or do not exist yet."""
    try:
        return ask_json(cluster, cast("type[PayoutState]", PayoutState | None), "MONEY", "PAYOUT", name)
    except OldRulesError:
        return None


def read_journal(
    cluster: Asker, after: int = 0, last: int = MOST, progress: Progress = quiet
) -> Iterator[Transaction]:
    """Yield the transactions after one serial number, up to another."""
    cursor: int | None = after
    while cursor is not None:
        page = ask_json(cluster, _Journal, "MONEY", "JOURNAL", str(cursor), str(last))
        yield from page.transactions
        cursor = page.cursor
        progress("reading the books", cursor or 0, 0)


def read_entries(cluster: Asker, owner: str) -> Iterator[tuple[Transaction, Entry]]:
    """Yield an owner's entries with their transactions, oldest first."""
    for page in ask_pages(cluster, _Journal, "MONEY", "ENTRIES", options=[owner]):
        yield from ((each, each.entries[0]) for each in page.transactions)


def read_doubts(cluster: Asker, *payout: str) -> list[doubts.Doubt]:
    """Return what a restore could not establish, as of this complete payout or else of the next payout."""
    try:
        pages = list(ask_pages(cluster, _Journal, "MONEY", "DOUBTS", options=payout))
    except OldRulesError:
        return []
    return doubts.by_kind(entry for page in pages for each in page.transactions for entry in each.entries)


def read_exported(cluster: Asker, export: Transaction) -> list[Entry]:
    """Return the payments of an export, with their recipients."""
    pages = (page for serial in export.pages for page in read_journal(cluster, serial - 1, serial))
    return [entry for page in pages for entry in page.entries]


def finish_booking(cluster: Asker, progress: Progress = quiet) -> None:
    """Have the ledger book what it has begun, which is faster than to wait for the leader."""
    try:
        while cluster.ask("MONEY", "BOOK"):
            progress("booking", 0, 0)
    except (OldRulesError, NoPermissionError):
        return
