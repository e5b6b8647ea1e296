"""Prices other figures for one service, at a cost that does not grow with the fleet.

compute.py explains scores and prices. A test holds the results against computing the whole payout again.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from fractions import Fraction
from math import floor

from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Plan
from super_node.pay.compute import PayoutResult, back_pay_by_budget, base_of, factor_rule, price_of
from super_node.pay.currency_units import to_units

_Scores = dict[str, dict[str, int]]  # by payee and group


class WhatIf:
    """The sums of one payout's scores. All amounts are in the currency's smallest unit."""

    def __init__(self, plan: Plan, length_ms: int, result: PayoutResult) -> None:
        self._plan = plan
        self._length_ms = length_ms
        self._budgets = plan.by_group()
        self._factors = {group: factor_rule(plan, budget) for group, budget in self._budgets.items()}
        self._back_pay = back_pay_by_budget(plan, result.back_pay)
        self._cap = to_units(plan.cap, plan.decimals) if plan.cap else None

        self._scores = self._scores_of(result.lines)
        self._totals = dict.fromkeys(self._budgets, 0)
        for scores in self._scores.values():
            for group, score in scores.items():
                self._totals[group] += score
        self._prices = {group: self._price(group, total) for group, total in self._totals.items()}

    def _scores_of(self, shares: Iterable[Share], less: Iterable[Share] = ()) -> _Scores:
        scores: _Scores = defaultdict(dict)
        for sign, signed_shares in ((1, shares), (-1, less)):
            for share in signed_shares:
                group = share.group if share.group in self._budgets else ""
                score = base_of(self._plan, share) * (self._factors[group](share) or 0)
                by_group = scores[share.payee]
                by_group[group] = by_group.get(group, 0) + sign * score
        return scores

    def _price(self, group: str, total: int) -> Fraction:
        return price_of(self._plan, self._budgets[group], self._length_ms, total, self._back_pay[group])

    def gains(
        self, lines: Sequence[Share], instead: Sequence[Share], *, capped: bool = True
    ) -> dict[str, int]:
        """Return how much more their payees earn with some of the payout's lines than with other shares."""
        differences = self._scores_of(instead, less=lines)
        other_totals: dict[str, int] = {}
        for by_group in differences.values():
            for group, difference in by_group.items():
                other_totals[group] = other_totals.get(group, self._totals[group]) + difference
        other_prices = self._prices | {
            group: self._price(group, total) for group, total in other_totals.items()
        }

        gains = {}
        for payee, by_group in differences.items():
            scores = self._scores.get(payee, {})
            other_scores = scores | {group: scores.get(group, 0) + more for group, more in by_group.items()}
            gains[payee] = self._earned(scores, self._prices, capped) - self._earned(
                other_scores, other_prices, capped
            )
        return gains

    def _earned(self, scores: Mapping[str, int], prices: Mapping[str, Fraction], capped: bool) -> int:
        earned = floor(sum(score * prices[group] for group, score in scores.items()))
        return min(earned, self._cap) if capped and self._cap is not None else earned
