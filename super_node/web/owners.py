"""The data behind /o/OWNER, /o/OWNER/PAYOUT and /api/v1/owners/OWNER.

OWNER is an owner's id, or else its name. The computations read the whole ledger, so this module decides whose
part a user gets: an owner's login gets only its own, and learns nothing about which other owners exist.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable
from functools import partial

from super_node.commands import RefusedError
from super_node.database.report import Records
from super_node.ledger import arguments
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.journal_kinds import JournalEntryKind
from super_node.ledger.money.pay_history import PayHistory
from super_node.ledger.money.payments import BackPay
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger.state import OWNER
from super_node.ledger_client import LedgerClient
from super_node.operations.pay_histories import PayHistories, read_back_pay
from super_node.operations.payouts.lookups import frozen_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.settings import Settings
from super_node.web.boards import Boards
from super_node.web.computations import PATIENCE_S, Computations
from super_node.web.earnings import Earnings, EarningsReader, has_statements
from super_node.web.owner_amounts import OwnerAmounts
from super_node.web.pages import Page, PageError, json_page, refusal
from super_node.web.period_pay import ExcuseGains
from super_node.web.reader import WorkerAsker, client_for
from super_node.web.routes import NOT_OWN, Needs
from super_node.web.statements import NO_STATEMENT, StatementPages

# The amounts follow from PERIOD SHARES. An open dashboard must not publish money and accounts.
OWNERS = Needs("FOLLOWER LIST", "PERIOD SHARES", owner=["FLEET LIST"], default=["OWNER LIST"])

KEPT_PAYOUTS = 3
STATEMENTS_FRESH_S = 60.0  # only what MongoDB adds to a statement can change
_NO_OWNER = refusal("ERR no owner has this id, and the name is unknown or ambiguous", 404)


class OwnerPages:
    """Use it in the shared lane (web/lanes.py). The methods raise RefusedError or PageError."""

    def __init__(
        self,
        reader: WorkerAsker,
        boards: Boards,
        records: Records | None,
        settings: Callable[[], Settings],
        cluster_name: Callable[[], str],
    ) -> None:
        self._cluster, self._boards, self._records = reader, boards, records
        self._settings, self._cluster_name = settings, cluster_name
        self._reader = EarningsReader(reader, settings().payouts)
        alone = threading.Lock()
        self._earnings = Computations[Earnings](alone)
        self._statements = Computations[StatementPages](alone, KEPT_PAYOUTS, STATEMENTS_FRESH_S)
        self._gains = Computations[ExcuseGains](alone, KEPT_PAYOUTS, math.inf)
        self._back_pay: dict[tuple[str, str | None], dict[str, list[BackPay]]] = {}

    def find(self, typed: str, own: str) -> ListedOwner:
        """Return the owner with this id or name. own: the owner whose login asks; "" for a user who may read
        the whole fleet."""
        owner = self.by_id(own or typed) if own or is_id(typed) else None
        if owner is not None and typed in (owner.id, owner.name):
            return owner
        if own:
            raise PageError(_NO_OWNER if typed == own else refusal(NOT_OWN))
        named = self._read_earnings().ids_by_name.get(typed)
        if named is None or (owner := self.by_id(named)) is None:
            raise PageError(_NO_OWNER)
        return owner

    def by_id(self, owner_id: str) -> ListedOwner | None:
        """Return an owner. OWNER LIST returns just that owner if it is asked in the role of its login."""
        as_owner = client_for(partial(self._cluster.ask, "~FOR", "http", f"{OWNER}{owner_id}"))
        owners = as_owner.owner.list().owners
        return owners[0] if owners else None

    def _read_earnings(self) -> Earnings:
        return self._earnings.result("", self._compute)

    def _compute(self) -> Earnings:
        return self._reader.read(self._boards.recent(PATIENCE_S))

    def recent_earnings(self, patience_s: float) -> Earnings | None:
        """Return all owners' figures; None if they are still being computed."""
        return self._earnings.recent("", self._compute, patience_s)

    def recorded_gains(
        self, period: ListedPeriod, payout: PayoutDescription, patience_s: float
    ) -> ExcuseGains | None:
        """Return what excuses have added to a period's payout; None if that is still being computed."""

        def compute() -> ExcuseGains:
            result = Settlement(self._cluster, period).recorded(payout)
            return ExcuseGains(frozen_plan(payout), period, result)

        return self._gains.recent(payout.sha256, compute, patience_s)

    def books(self, owner: str) -> tuple[list[ListedBalance], list[ListedPayment]]:
        """Return an owner's balances and latest payments. They are read for each request."""
        money = LedgerClient(self._cluster).money
        balances = money.balances(owner=owner).balances
        payments = money.payments(owner=owner, latest=True).payments
        return balances, payments

    def amounts(self, owner: str, history: PayHistory | None = None) -> OwnerAmounts:
        """Return an owner's amounts. They are read for each request, unless the caller has the history."""
        history = history or PayHistories(self._cluster).of(owner)
        payouts = {payout.name: payout for payout in LedgerClient(self._cluster).reward.all_payouts()}
        names = {}
        if any(credit.entry.kind == JournalEntryKind.BACK_PAY for credit in history.credits):
            names = {row.id: row.name for row in self._boards.recent().rows if row.owner == owner}
        return OwnerAmounts(owner, history, payouts, partial(self._back_pay_of, owner), names)

    def _back_pay_of(self, owner: str, payout: PayoutDescription) -> list[BackPay]:
        """A payout's result never changes, so its back pay is read once."""
        key = payout.name, payout.sha256
        if key not in self._back_pay:
            self._back_pay[key] = read_back_pay(self._cluster, payout)
        return self._back_pay[key].get(owner, [])

    def figures(self, page: int, owner: ListedOwner) -> Page:
        """Return /api/v1/owners/OWNER."""
        books, earnings = self.books(owner.id), self._read_earnings()
        shown = earnings.summary(owner.id, *books) | earnings.services(owner.id, page)
        return json_page({"id": owner.id, "name": owner.name} | shown)

    def statement(self, name: str, owner: ListedOwner, *, as_file: bool = False) -> Page:
        """Return a statement. The payout is looked up each time, because it may have been undone."""
        try:
            arguments.claim_id(name.encode())
        except RefusedError:
            return NO_STATEMENT
        payout = LedgerClient(self._cluster).reward.find_payout(name)
        if payout is None or not has_statements(payout):
            return NO_STATEMENT
        settings = self._settings()
        payer = settings.payouts.payer_name or settings.web.title or self._cluster_name()
        compute = partial(StatementPages, self._cluster, self._records, settings.web, payer, payout)
        return self._statements.result(payout.sha256, compute).page(owner.id, as_file=as_file)


def is_id(typed: str) -> bool:
    """Whether a text can be an owner's id."""
    try:
        return bool(arguments.owner_id(typed.encode()))
    except RefusedError:
        return False
