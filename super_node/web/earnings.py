"""What an owner's page and JSON show: the running period so far, the ended ones, and the latest payouts.

One owner's amount depends on all services, so one computation serves all owners.
"""

from __future__ import annotations

import logging
import sys
import time
from collections import Counter
from collections.abc import Sequence
from fractions import Fraction
from functools import cached_property
from itertools import takewhile
from typing import Any
from urllib.parse import quote

import msgspec

from super_node.ledger.measurement.uptime import Totals
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import HoldReason, Line, Payment, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.plans import read_plan
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger.views.board import Board, Row
from super_node.operations.payouts.lookups import (
    list_payouts,
    list_periods,
    read_owners,
    read_page,
    read_shares,
    totals_of,
)
from super_node.operations.payouts.old_books import read_period_plan
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.payouts.statement_facts import by_owner
from super_node.pay.calculation import Calculation
from super_node.pay.compute import PlanError
from super_node.pay.money import to_money
from super_node.pay.plan import Plan, file_of, thresholds
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.program import PROGRAM
from super_node.settings import ConfigError, PayoutSettings
from super_node.web.outlook import Outlook, Outlooks

PAGE = 100  # services
MOST_STATEMENTS = 24
MOST_UNPAID = 6  # periods
# The plan's own error may name another owner or its amount.
_PROBLEM = f"the pay plan cannot be applied: `{PROGRAM} payout NAME --period current --dry-run` shows why"
_SUMS = ("earned", "back_pay", "carried_in", "amount", "carried")

logger = logging.getLogger(__name__)


class _Paid(msgspec.Struct, frozen=True, gc=False):
    earned: str
    amount: str
    carried: str


class _Past(msgspec.Struct, frozen=True):
    """A complete payout. paid: by owner."""

    payout: PayoutDescription
    currency: str
    paid: dict[str, _Paid]


class _Ended(msgspec.Struct, frozen=True):
    """A closed period without a payout. earned: by owner. inputs: what it was computed from."""

    period: str
    plan: Plan
    earned: dict[str, str]
    inputs: object


def has_statements(payout: PayoutDescription) -> bool:
    """Return whether the ledger has the recorded result of a period's payout that is still in force."""
    return bool(payout.period and payout.sha256 and payout.totals) and payout.undone is None


class Earnings:
    """All owners' figures at one moment. Once they are read, only the shared lane uses them."""

    def __init__(self, cluster: Asker, board: Board, past: list[_Past], steps: Sequence[Fraction]) -> None:
        self._at = round(1000 * time.time())
        self._past, self._steps = past, steps
        self._board, self.counted_at = board, board.at
        self._rows = {row.id: row for row in board.rows}
        owners = read_owners(cluster)
        alike = Counter(each.name for each in owners)
        self.ids_by_name = {each.name: each.id for each in owners if alike[each.name] == 1}
        periods = list_periods(cluster)
        self.period = next((each for each in periods if each.state == "running"), None)
        recent = takewhile(lambda each: each.payout is None, periods)
        self.unpaid = [each for each in recent if each.state in ("closing", "closed")][:MOST_UNPAID]
        self.ended: list[_Ended] = []
        self.problem: str | None = None
        self._shares: dict[str, Sequence[Share]] = {}
        self._payments: dict[str, Payment] = {}
        self._pay: Outlooks | None = None
        self._sums: dict[str, dict[str, Any]] = {}  # of the owners that have asked
        self._ranked: dict[str, tuple[list[Share], int]] = {}  # likewise

    def read_pay(self, cluster: Asker, period: ListedPeriod, plan: Plan) -> None:
        """Compute what a dry run of the period's payout does. Raises PlanError."""
        result = Settlement(cluster, period).compute(plan)
        self._shares = {**by_owner(result.lines)}
        self._payments = {each.owner: each for each in result.payments}
        self._pay = Outlooks(plan, Calculation(plan, period.length_ms, result), period.until, self._board)

    def read_points(self, cluster: Asker, period: ListedPeriod) -> None:
        """Read the period's times and points, without money."""
        self._shares = {**by_owner(sorted(read_shares(cluster, period.name), key=lambda each: each.follower))}

    def summary(
        self, owner: str, balances: Sequence[ListedBalance], payments: Sequence[ListedPayment]
    ) -> dict[str, Any]:
        """Return one owner's figures, without its services. balances, payments: the owner's."""
        states = {each.payout: each for each in payments}
        shares, period = self._shares.get(owner, ()), self.period
        if owner not in self._sums:
            self._sums[owner] = {**_figures(shares, self._steps), "pay": self._pay_of(owner, shares)}
        return {
            "at": self._at,
            "period": period
            and {
                "name": period.name,
                "from": period.begins_at,
                "until": period.until,
                "timezone": period.zone,
            },
            **self._sums[owner],
            "problem": self.problem,
            "unpaid_periods": [each.name for each in self.unpaid] if self._pay or self.ended else [],
            "ended": [
                {
                    "period": it.period,
                    "currency": it.plan.currency,
                    "earned": it.earned.get(owner, to_money(0, it.plan.decimals)),
                }
                for it in self.ended
            ],
            "balances": [
                {name: getattr(it, name) for name in ListedBalance.__struct_fields__[1:]} for it in balances
            ],
            "statements": [
                _statement(each, owner, states.get(each.payout.name))
                for each in self._past
                if owner in each.paid
            ],
        }

    def _pay_of(self, owner: str, shares: Sequence[Share]) -> dict[str, Any] | None:
        if self._pay is None:
            return None
        plan, calculation = self._pay.plan, self._pay.calculation
        nothing = dict.fromkeys(_SUMS, to_money(0, plan.decimals))
        payment = self._payments.get(owner) or Payment(
            owner=owner, name=owner, account="", account_changed_at=None, held=HoldReason.NOT_HELD, **nothing
        )
        lines = [each for each in shares if isinstance(each, Line)]
        steps = calculation.sums(payment, lines)
        return {
            "provisional": True,
            "currency": plan.currency,
            "pool": plan.pool,
            "rate": plan.rate,
            "basis": plan.basis,
            **{name: getattr(payment, name) for name in _SUMS},
            "held": payment.held or None,
            "terms": calculation.terms(lines)._asdict(),
            "steps": [{"text": text, "amount": amount} for text, amount in steps],
        }

    def services(self, owner: str, page: int) -> dict[str, Any]:
        """Return one page of an owner's services, by id."""
        shares = self._shares.get(owner, ())
        pages = max(1, -(-len(shares) // PAGE))
        page = min(page, pages)
        services = [self.service(each) for each in shares[(page - 1) * PAGE : page * PAGE]]
        return {"page": page, "pages": pages, "services": services}

    def worst_first(self, owner: str) -> tuple[list[Share], int]:
        """Return an owner's shares, and how many earn nothing. These come first, then the most downtime."""
        if owner not in self._ranked:
            unpaid: list[Share] = []
            others: list[Share] = []
            for each in sorted(self._shares.get(owner, ()), key=lambda each: -each.down_ms):
                is_unpaid = self._pay and isinstance(each, Line) and self._pay.earns_nothing(each)
                (unpaid if is_unpaid else others).append(each)
            self._ranked[owner] = unpaid + others, len(unpaid)
        return self._ranked[owner]

    def row_of(self, share: Share) -> Row | None:
        """Return a share's service, unless that has another owner now."""
        row = self._rows.get(share.follower)
        return row if row and row.owner == share.owner else None

    def outlook(self, share: Share) -> Outlook | None:
        """Describe a share's pay; None without a plan."""
        return self._pay.of(share, self.row_of(share)) if self._pay and isinstance(share, Line) else None

    def outlook_of(self, owner: str, follower: str) -> Outlook | None:
        """Describe a service's pay; None without a plan or a share."""
        shares = self._shares.get(owner, ())
        return next((self.outlook(each) for each in shares if each.follower == follower), None)

    def service(self, share: Share) -> dict[str, Any]:
        """Return a share's figures and its calculation."""
        pay = None
        if self._pay and isinstance(share, Line):
            pay = {
                "amount": share.amount,
                "flagged": share.flagged,
                **self._pay.calculation.of(share)._asdict(),
            }
        name = row.name if (row := self.row_of(share)) else share.follower  # a former owner gets the id
        return {"id": share.follower, "name": name, **_figures([share], self._steps), "pay": pay}


class EarningsReader:
    """Reads Earnings, on one thread at a time. A period without a plan gets that of the node's settings."""

    def __init__(self, cluster: Asker, settings: PayoutSettings) -> None:
        self._cluster, self._settings = cluster, settings
        self._past: list[_Past] = []
        self._ended: list[_Ended] = []
        self._logged = ""

    def read(self, board: Board) -> Earnings:
        """Return the figures as they are now. The board has the services' names."""
        earnings = Earnings(self._cluster, board, self._read_past(), thresholds(board.plan or self._settings))
        if (period := earnings.period) is None:
            return earnings
        owners = hash(tuple(row.owner for row in board.rows))  # a first owner also gets the ended periods
        ended = (self._read_ended(each, owners) for each in earnings.unpaid if each.state == "closed")
        earnings.ended = self._ended = [*filter(None, ended)]
        try:
            if (plan := self._plan_of(period)) is not None:
                earnings.read_pay(self._cluster, period, plan)
                return earnings
        except (ConfigError, PlanError, ClusterError) as problem:
            earnings.problem = _PROBLEM
            if self._logged != str(problem):
                self._logged = str(problem)
                logger.warning("the owners' pages show no amounts: %s", problem)
        earnings.read_points(self._cluster, period)
        return earnings

    def _read_ended(self, period: ListedPeriod, owners: int) -> _Ended | None:
        """A closed period seldom changes, so it is computed again only if its inputs have changed."""
        try:
            if (plan := self._plan_of(period)) is None:
                return None
            inputs = period, plan, owners, list_periods(self._cluster)[1:]
            if known := next((each for each in self._ended if each.inputs == inputs), None):
                return known
            payments = Settlement(self._cluster, period).compute(plan).payments
        except (ConfigError, PlanError, ClusterError):  # the period's dry run shows why
            return None
        return _Ended(period.name, plan, {each.owner: each.earned for each in payments}, inputs)

    def _plan_of(self, period: ListedPeriod) -> Plan | None:
        planned = read_period_plan(self._cluster, period.name)
        return (planned and planned.plan) or self._configured

    @cached_property
    def _configured(self) -> Plan | None:
        """None if the settings have no amount: the payer then gives --pool, or pays points."""
        return read_plan(file_of(self._settings).plan)

    def _read_past(self) -> list[_Past]:
        """A recorded result never changes, so each is read once."""
        known = {each.payout.sha256: each.paid for each in self._past}
        payouts = [each for each in list_payouts(self._cluster) if has_statements(each)][:MOST_STATEMENTS]
        self._past = [
            _Past(each, totals.currency, known.get(each.sha256) or self._read_paid(each))
            for each in payouts
            if (totals := totals_of(each))
        ]
        return self._past

    def _read_paid(self, payout: PayoutDescription) -> dict[str, _Paid]:
        paid: dict[str, _Paid] = {}
        for number in reversed(range(payout.pages)):
            if not (payments := read_page(self._cluster, payout, number).payments):
                break
            paid |= {
                sys.intern(each.owner): _Paid(each.earned, each.amount, sys.intern(each.carried))
                for each in payments
            }
        return paid


def _figures(shares: Sequence[Share], steps: Sequence[Fraction]) -> dict[str, Any]:
    times = {name: sum(getattr(each, name) for each in shares) for name in Totals.__struct_fields__[:4]}
    return {**Totals(**times).shown(steps=steps), "points": sum(each.points for each in shares)}


def _statement(past: _Past, owner: str, payment: ListedPayment | None) -> dict[str, Any]:
    payout = past.payout
    paid_at = (
        payout.paid_at if payment is None else payment.at if payment.state == PaymentState.PAID else None
    )
    return {
        "payout": payout.name,
        "period": payout.period,
        "currency": past.currency,
        **msgspec.structs.asdict(past.paid[owner]),
        "state": payment and payment.state,
        "paid_at": paid_at,
        "url": f"/o/{owner}/{quote(payout.name, safe='')}",
    }
