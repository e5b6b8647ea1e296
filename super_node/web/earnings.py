"""What an owner's page and JSON show: the running period, the ended ones, and the latest payouts.

One owner's amount depends on all services, so one computation serves all owners. For the running period, the
page has the expected amounts, and the JSON has the amounts so far. operations/forecast.py computes both.
"""

from __future__ import annotations

import logging
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from fractions import Fraction
from functools import cached_property
from itertools import takewhile
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec

from super_node.ledger.measurement.uptime import Totals
from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.money.payments import BackPay, HoldReason, Line, Payment, Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger.money.plans import read_plan
from super_node.ledger.points.payout_replies import PayoutDescription
from super_node.ledger.views.board import Board, BoardRow
from super_node.ledger_client import LedgerClient
from super_node.operations.forecast import Forecast, KnownEarnings, Scenario
from super_node.operations.payouts.lookups import totals_of
from super_node.operations.payouts.statement_facts import by_owner
from super_node.pay.compute import PayoutResult, PlanError
from super_node.pay.currency_units import to_money
from super_node.pay.explanation import Calculation
from super_node.pay.plan import Plan, file_of, thresholds
from super_node.raft.settings import ConfigError
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.program import PROGRAM
from super_node.settings import PayoutSettings
from super_node.web.outlook import Outlook, Outlooks, OwnerForecast, WaitingBackPay
from super_node.web.period_pay import EndedPay, ExcuseGains, Reason

PAGE = 100  # services
MAX_STATEMENTS = 24
MAX_UNPAID = 6  # periods
# The plan's own error may name another owner or its amount.
_PROBLEM = f"the pay plan cannot be applied: `{PROGRAM} payout NAME --period current --dry-run` shows why"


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


class ServiceShares(NamedTuple):
    """An owner's part of a service. so_far: None before its first check. expected: None without a plan."""

    so_far: Share | None
    expected: Line | None = None


def has_statements(payout: PayoutDescription) -> bool:
    """Return whether the ledger has the recorded result of a period's payout that is still in force."""
    return bool(payout.period and payout.sha256 and payout.totals) and payout.undone is None


class _Priced:
    """A result for the running period, by owner."""

    def __init__(self, plan: Plan, period: ListedPeriod, result: PayoutResult, *, is_forecast: bool) -> None:
        self._plan = plan
        self._period = period
        self._result = result
        self._payments = {payment.owner: payment for payment in result.payments}
        self.lines = by_owner(result.lines)
        self.calculation = Calculation(plan, period.length_ms, result, is_forecast=is_forecast)

    @cached_property
    def gains(self) -> ExcuseGains:
        return ExcuseGains(self._plan, self._period, self._result)

    def payment(self, owner: str) -> Payment:
        return self._payments.get(owner) or _zero_payment(owner, self._plan)

    def of_owner(self, owner: str) -> dict[str, Any]:
        plan = self._plan
        payment = self.payment(owner)
        lines = self.lines.get(owner, ())
        steps = self.calculation.sums(payment, lines)

        return {
            "provisional": True,
            "currency": plan.currency,
            "pool": plan.pool,
            "rate": plan.rate,
            "basis": plan.basis,
            "earned": payment.earned,
            "back_pay": payment.back_pay,
            "carried_in": payment.carried_in,
            "amount": payment.amount,
            "carried": payment.carried,
            "held": payment.held or None,
            "terms": self.calculation.terms(lines)._asdict(),
            "steps": [{"text": text, "amount": amount} for text, amount in steps],
        }


class Earnings:
    """All owners' figures at one moment. They do not change once they are read."""

    def __init__(
        self, forecast: Forecast, board: Board, past: list[_Past], steps: Sequence[Fraction]
    ) -> None:
        self._at = round(1000 * time.time())
        self._past = past
        self._steps = steps
        self.board = board
        self._rows = {row.id: row for row in board.rows}

        owners = forecast.owners
        name_counts = Counter(owner.name for owner in owners)
        self.ids_by_name = {owner.name: owner.id for owner in owners if name_counts[owner.name] == 1}

        self.periods = forecast.periods
        self.period = forecast.running
        recent = takewhile(lambda period: period.payout is None, reversed(forecast.periods))
        unpaid = [period for period in recent if period.state in (PeriodState.CLOSING, PeriodState.CLOSED)]
        self.unpaid = unpaid[:MAX_UNPAID]

        self.ended: list[EndedPay] = []
        self.back_pay: list[WaitingBackPay] = []
        self.waiting_back_pay: list[BackPay] = []  # also that which no unpaid period can take
        self.problem: str | None = None
        self._shares: dict[str, Sequence[Share]] = {}
        self._so_far: _Priced | None = None
        self._expected: _Priced | None = None
        self._pay: Outlooks | None = None
        self._sums: dict[str, dict[str, Any]] = {}  # of the owners that have asked
        self._ranked: dict[str, tuple[dict[str, ServiceShares], int]] = {}  # likewise
        self._forecasts: dict[str, OwnerForecast] = {}  # likewise

    def read_pay(self, forecast: Forecast, period: ListedPeriod, plan: Plan) -> None:
        """Compute the running period's amounts so far and at its end. Raises PlanError."""
        until_now = Scenario(shares={period.name: forecast.recorded_shares(period)})
        so_far = _Priced(plan, period, forecast.payout(period, until_now), is_forecast=False)
        self._expected = _Priced(plan, period, forecast.payout(period), is_forecast=True)
        self._so_far = so_far
        self._shares = {**so_far.lines}
        self._pay = Outlooks(plan, self._expected.calculation, period, self.board)

    def read_points(self, cluster: Asker, period: ListedPeriod) -> None:
        """Read the period's times and points, without money."""
        shares = LedgerClient(cluster).period.all_shares(period.name)
        self._shares = {**by_owner(sorted(shares, key=lambda share: share.follower))}

    def summary(
        self, owner: str, balances: Sequence[ListedBalance], payments: Sequence[ListedPayment]
    ) -> dict[str, Any]:
        """Return one owner's figures, without its services. balances, payments: the owner's."""
        payment_in = {payment.payout: payment for payment in payments}
        shares = self._shares.get(owner, ())
        if owner not in self._sums:
            pay = self._so_far.of_owner(owner) if self._so_far else None
            self._sums[owner] = {**_figures(shares, self._steps), "pay": pay}

        return {
            "at": self._at,
            "period": _period(self.period) if self.period else None,
            **self._sums[owner],
            "problem": self.problem,
            "unpaid_periods": [period.name for period in self.unpaid] if self._pay or self.ended else [],
            "ended": [_earned_in(ended, self.back_pay, owner) for ended in self.ended],
            "balances": [_balance(balance) for balance in balances],
            "statements": [
                _statement(past, owner, payment_in.get(past.payout.name))
                for past in self._past
                if owner in past.paid
            ],
        }

    def services(self, owner: str, page: int) -> dict[str, Any]:
        """Return one page of an owner's services, by id."""
        shares = self._shares.get(owner, ())
        pages = max(1, -(-len(shares) // PAGE))
        page = min(page, pages)
        services = [self.service(each) for each in shares[(page - 1) * PAGE : page * PAGE]]
        return {"page": page, "pages": pages, "services": services}

    def worst_first(self, owner: str) -> tuple[dict[str, ServiceShares], int]:
        """Return an owner's shares by id, and how many are unpaid. These come first, then by downtime."""
        if owner not in self._ranked:
            self._ranked[owner] = self._rank(owner)
        return self._ranked[owner]

    def _rank(self, owner: str) -> tuple[dict[str, ServiceShares], int]:
        so_far = {share.follower: share for share in self._shares.get(owner, ())}
        if self._expected is None or self._pay is None:
            by_downtime = sorted(so_far.values(), key=lambda share: -share.down_ms)
            return {share.follower: ServiceShares(share) for share in by_downtime}, 0

        unpaid: dict[str, ServiceShares] = {}
        others: dict[str, ServiceShares] = {}
        for line in sorted(self._expected.lines.get(owner, ()), key=lambda line: -line.down_ms):
            ranked = unpaid if self._pay.earns_nothing(line) else others
            ranked[line.follower] = ServiceShares(so_far.get(line.follower), line)
        return unpaid | others, len(unpaid)

    def _row_of(self, share: Share) -> BoardRow | None:
        """Return a share's service, unless that has another owner now."""
        row = self._rows.get(share.follower)
        return row if row and row.owner == share.owner else None

    def outlook(self, shares: ServiceShares) -> Outlook | None:
        """Describe a service's expected pay; None without a plan."""
        if self._pay is None or shares.expected is None:
            return None
        return self._pay.of(shares.expected, shares.so_far, self._row_of(shares.expected))

    def ended_reasons(self, owner: str, follower: str) -> list[tuple[EndedPay, Reason]]:
        """Explain a service's pay in the periods that wait for their payout, unless it is flawless."""
        reasons = []
        for ended in self.ended:
            lines = ended.flawed.get(owner, ())
            reasons += [(ended, ended.reason(line)) for line in lines if line.follower == follower]
        return reasons

    def outlook_of(self, owner: str, follower: str) -> Outlook | None:
        """Describe a service's expected pay; None without a plan or a share."""
        ranked, _unpaid = self.worst_first(owner)
        outlook = self.outlook(ranked[follower]) if follower in ranked else None
        if outlook and (forecast := self.forecast(owner)):
            return outlook._replace(cap=forecast.cap)
        return None

    def expected_gains(self, period: ListedPeriod) -> ExcuseGains | None:
        """Return what excuses add to an unpaid period; None if its amounts are unknown."""
        if period == self.period:
            return self._expected.gains if self._expected else None
        return next((ended.gains for ended in self.ended if ended.period == period), None)

    def payout_of(self, period: ListedPeriod) -> tuple[PayoutDescription, str] | None:
        """Return a period's payout and its currency, if it is among the latest."""
        for past in self._past:
            if past.payout.period == period.name:
                return past.payout, past.currency
        return None

    def forecast(self, owner: str) -> OwnerForecast | None:
        """Describe an owner's expected pay; None without a plan."""
        if self._pay and self._expected and owner not in self._forecasts:
            expected = self._expected
            lines = expected.lines.get(owner, ())
            self._forecasts[owner] = self._pay.of_owner(
                expected.payment(owner), lines, expected.of_owner(owner), self.back_pay
            )
        return self._forecasts.get(owner)

    def service(self, share: Share) -> dict[str, Any]:
        """Return a share's figures and its calculation."""
        pay = None
        if self._so_far and isinstance(share, Line):
            pay = {
                "amount": share.amount,
                "flagged": share.flagged,
                **self._so_far.calculation.of(share)._asdict(),
            }
        name = row.name if (row := self._row_of(share)) else share.follower  # a former owner gets the id
        return {"id": share.follower, "name": name, **_figures([share], self._steps), "pay": pay}


class EarningsReader:
    """Reads Earnings, on one thread at a time. A period without a plan gets that of the node's settings."""

    def __init__(self, cluster: Asker, settings: PayoutSettings) -> None:
        self._cluster, self._settings = cluster, settings
        self._past: list[_Past] = []
        self._known: KnownEarnings = {}
        self._ended: dict[object, EndedPay] = {}  # like `_known`, by all that they were computed from
        self._known_for: object = None
        self._logged = ""

    def read(self, board: Board) -> Earnings:
        """Return the figures as they are now. The board has the services' names."""
        # A closed period seldom changes. A service's first owner also gets its ended periods.
        owners = hash(tuple(row.owner for row in board.rows))
        state = owners, LedgerClient(self._cluster).period.all_periods()[1:]
        fallback = None
        with suppress(ConfigError):
            fallback = self._configured
        if state != self._known_for:
            self._known = {}
            self._ended = {}
        forecast = Forecast(self._cluster, fallback=fallback, known=self._known)
        self._known = forecast.known
        self._known_for = state

        earnings = Earnings(forecast, board, self._read_past(), thresholds(board.plan or self._settings))
        if (period := earnings.period) is None:
            return earnings
        earnings.ended = self._read_ended(forecast, earnings.unpaid)
        earnings.back_pay = _waiting_back_pay(forecast)
        with suppress(PlanError, ClusterError):
            earnings.waiting_back_pay = [row for rows in forecast.back_pay.values() for row in rows]

        try:
            if (plan := forecast.plan_of(period) or self._configured) is not None:
                earnings.read_pay(forecast, period, plan)
                return earnings
        except (ConfigError, PlanError, ClusterError) as problem:
            earnings.problem = _PROBLEM
            if self._logged != str(problem):
                self._logged = str(problem)
                logger.warning("the owners' pages show no amounts: %s", problem)
        earnings.read_points(self._cluster, period)
        return earnings

    @cached_property
    def _configured(self) -> Plan | None:
        """None if the settings have no amount: the payer then gives --pool, or pays points."""
        return read_plan(file_of(self._settings).plan)

    def _read_ended(self, forecast: Forecast, periods: Sequence[ListedPeriod]) -> list[EndedPay]:
        ended: dict[object, EndedPay] = {}
        for period in periods:
            with suppress(PlanError, ClusterError):  # the period's review shows why
                if period.state == PeriodState.CLOSED and (plan := forecast.plan_of(period)):
                    inputs = period, plan, tuple(forecast.back_pay_in(period))
                    ended[inputs] = self._ended.get(inputs) or EndedPay(plan, period, forecast.payout(period))
        self._ended = ended
        return list(ended.values())

    def _read_past(self) -> list[_Past]:
        """A recorded result never changes, so each is read once."""
        already_read = {past.payout.sha256: past.paid for past in self._past}
        payouts = list(filter(has_statements, LedgerClient(self._cluster).reward.all_payouts()))

        latest = []
        for payout in payouts[:MAX_STATEMENTS]:
            if totals := totals_of(payout):
                paid = already_read.get(payout.sha256) or self._read_paid(payout)
                latest.append(_Past(payout, totals.currency, paid))
        self._past = latest
        return latest

    def _read_paid(self, payout: PayoutDescription) -> dict[str, _Paid]:
        paid: dict[str, _Paid] = {}
        for number in reversed(range(payout.pages)):
            page = LedgerClient(self._cluster).money.recorded_page(payout, number)
            if not page.payments:
                break
            for payment in page.payments:
                paid[sys.intern(payment.owner)] = _Paid(
                    payment.earned, payment.amount, sys.intern(payment.carried)
                )
        return paid


def _waiting_back_pay(forecast: Forecast) -> list[WaitingBackPay]:
    waiting = []
    for period in forecast.periods:
        with suppress(PlanError, ClusterError):
            rows = [] if forecast.is_paid(period) else forecast.back_pay_in(period)
            if rows and (plan := forecast.plan_of(period)):
                waiting.append(WaitingBackPay.of(period, plan, rows, forecast.cost_of_back_pay(period)))
    return waiting


def _zero_payment(owner: str, plan: Plan) -> Payment:
    zero = to_money(0, plan.decimals)
    return Payment(
        owner=owner,
        name=owner,
        account="",
        account_changed_at=None,
        held=HoldReason.NOT_HELD,
        earned=zero,
        back_pay=zero,
        carried_in=zero,
        amount=zero,
        carried=zero,
    )


def _period(period: ListedPeriod) -> dict[str, Any]:
    return {"name": period.name, "from": period.begins_at, "until": period.until, "timezone": period.zone}


def _earned_in(ended: EndedPay, back_pay: Sequence[WaitingBackPay], owner: str) -> dict[str, Any]:
    plan = ended.plan
    period = ended.period.name
    own_back_pay = sum(waiting.by_owner[owner] for waiting in back_pay if waiting.period == period)
    reasons = map(ended.reason, ended.flawed.get(owner, ())[:PAGE])
    return {
        "period": period,
        "currency": plan.currency,
        "earned": ended.earned.get(owner, to_money(0, plan.decimals)),
        "back_pay": to_money(own_back_pay, plan.decimals),
        "reasons": [{"id": follower, "amount": amount, "text": text} for follower, amount, text in reasons],
    }


def _balance(balance: ListedBalance) -> dict[str, str]:
    return {
        "currency": balance.currency,
        "credited": balance.credited,
        "owed": balance.owed,
        "pending": balance.pending,
        "paid": balance.paid,
    }


def _figures(shares: Sequence[Share], steps: Sequence[Fraction]) -> dict[str, Any]:
    times = Totals(
        up_ms=sum(share.up_ms for share in shares),
        down_ms=sum(share.down_ms for share in shares),
        maintenance_ms=sum(share.maintenance_ms for share in shares),
        unmeasured_ms=sum(share.unmeasured_ms for share in shares),
    )
    return {**times.shown(steps=steps), "points": sum(share.points for share in shares)}


def _statement(past: _Past, owner: str, payment: ListedPayment | None) -> dict[str, Any]:
    payout = past.payout
    paid = past.paid[owner]
    if payment is None:
        paid_at = payout.paid_at
    elif payment.state == PaymentState.PAID:
        paid_at = payment.at
    else:
        paid_at = None

    return {
        "payout": payout.name,
        "period": payout.period,
        "currency": past.currency,
        "earned": paid.earned,
        "amount": paid.amount,
        "carried": paid.carried,
        "state": payment.state if payment else None,
        "paid_at": paid_at,
        "url": f"/o/{owner}/{quote(payout.name, safe='')}",
    }
