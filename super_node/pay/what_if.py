"""Prices other figures for one service, at a cost that does not grow with the fleet.

compute.py explains scores and prices. A test holds the results against computing the whole payout again.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from super_node.ledger.money.payments import Share
from super_node.ledger.money.plans import Plan
from super_node.pay.compute import PayoutResult, back_pay_by_budget, base_of, factor_rule, price_of
from super_node.pay.currency_units import to_units

_Scores = dict[str, dict[str, int]]  # by payee and group
_Price = tuple[int, int]  # a numerator and a denominator, which are much faster than a Fraction


class WhatIf:
    """The sums of one payout's scores. All amounts are in the currency's smallest unit."""

    def __init__(self, plan: Plan, length_ms: int, result: PayoutResult) -> None:
        self._plan = plan
        self._budgets = plan.by_group()
        self._factors = {group: factor_rule(plan, budget) for group, budget in self._budgets.items()}
        self._cap = to_units(plan.cap, plan.decimals) if plan.cap else None

        back_pay = back_pay_by_budget(plan, result.back_pay)
        self._rates: dict[str, _Price] = {}
        self._pools: dict[str, int] = {}  # what the back pay leaves of them
        for group, budget in self._budgets.items():
            if budget.rate is not None:
                self._rates[group] = price_of(
                    plan, replace(budget, pool=None), length_ms, 1, 0
                ).as_integer_ratio()
            if budget.pool is not None:
                self._pools[group] = to_units(budget.pool, plan.decimals) - back_pay[group]

        self._scores = self._scores_of(result.lines)
        self._totals: dict[str, int] = {}
        for scores in self._scores.values():
            _add(self._totals, scores)

    def _scores_of(self, shares: Iterable[Share], less: Iterable[Share] = ()) -> _Scores:
        scores: _Scores = defaultdict(dict)
        for sign, signed_shares in ((1, shares), (-1, less)):
            for share in signed_shares:
                group = share.group if share.group in self._budgets else ""
                score = base_of(self._plan, share) * (self._factors[group](share) or 0)
                by_group = scores[share.payee]
                by_group[group] = by_group.get(group, 0) + sign * score
        return scores

    def gains(
        self, lines: Sequence[Share], instead: Sequence[Share], *, capped: bool = True
    ) -> dict[str, int]:
        """Return how much more their payees earn with some of the payout's lines than with other shares."""
        differences = self._scores_of(instead, less=lines)
        other_totals = self._totals.copy()
        for by_group in differences.values():
            _add(other_totals, by_group)

        gains = {}
        for payee, by_group in differences.items():
            scores = self._scores[payee].copy()
            earned = self._earned(scores, self._totals, capped)
            _add(scores, by_group)
            gains[payee] = earned - self._earned(scores, other_totals, capped)
        return gains

    def above_cap(self, payee: str) -> int:
        """Return what the cap takes from a payee."""
        scores = self._scores[payee]
        return self._earned(scores, self._totals, False) - self._earned(scores, self._totals, True)

    def _earned(self, scores: Mapping[str, int], totals: Mapping[str, int], capped: bool) -> int:
        numerator = 0
        denominator = 1
        for group, score in scores.items():
            units, per_score = self._price(group, totals[group])
            numerator = numerator * per_score + score * units * denominator
            denominator *= per_score
        earned = numerator // denominator
        return min(earned, self._cap) if capped and self._cap is not None else earned

    def _price(self, group: str, total: int) -> _Price:
        """Return the rate, unless it would exceed the pool."""
        if group in self._rates:
            units, per_score = self._rates[group]
            if group not in self._pools or total * units <= self._pools[group] * per_score:
                return units, per_score
        return self._pools[group], total or 1


def _add(scores: dict[str, int], more: Mapping[str, int]) -> None:
    for group, score in more.items():
        scores[group] = scores.get(group, 0) + score
