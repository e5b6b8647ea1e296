"""Explains in plain text how an owner's amount comes about, for its statement and its page.

The texts reveal nothing about other owners except the two sums that set the price: all scores and all back
pay.
"""

from __future__ import annotations

from collections.abc import Iterable
from fractions import Fraction
from typing import NamedTuple

from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.payments import Line, Payment
from super_node.pay.compute import FACTOR_DECIMALS, Result, base_of
from super_node.pay.money import display, to_money, to_units, trimmed
from super_node.pay.plan import Plan, thresholds

_DIGITS = 10  # of a figure that is not money: enough to recompute an amount to the cent


class Terms(NamedTuple):
    """What the three terms of base × factor × price are under a plan."""

    base: str
    factor: str
    price: str


class Explained(NamedTuple):
    """The figures of one line, and where they come from. Unlike Terms, they hold no text of a user."""

    base: str
    why_base: str
    factor: str
    why_factor: str
    product: str


class Calculation:
    """Explains the result of a period whose calendar length is `length_ms`."""

    def __init__(self, plan: Plan, length_ms: int, result: Result) -> None:
        self._plan, self._length_ms = plan, length_ms
        self._thresholds = thresholds(plan)
        # A weight of 1 for the whole period is a base of 1, which a rate pays exactly once.
        self._base_unit = length_ms if plan.basis == "time" else 1
        self._price, why_price = self._pricing(self._score(result.lines), result.totals.back_pay)
        base = "the period's points, not below zero, less those that were already claimed."
        if plan.basis == "time":
            base = f"weight × time enrolled ÷ the whole period's {seconds(length_ms)}."
        factor = "the uptime."
        if plan.steps:
            steps = (f"{step.factor} from {step.uptime_percent}%" for step in reversed(plan.steps))
            factor = f"{', '.join(steps)} uptime{', otherwise 0' * (plan.steps[0].uptime_percent != '0')}."
        self.terms = Terms(base, factor, why_price)

    def of(self, line: Line) -> Explained:
        """Explain what one service has earned."""
        base = number(base_of(self._plan, line), self._base_unit)
        factor = number(to_units(line.factor, FACTOR_DECIMALS), 10**FACTOR_DECIMALS)
        product = f"{base} × {factor} × {self._price}"
        return Explained(base, self._why_base(line), factor, self._why_factor(line), product)

    def uptime(self, line: Line) -> str:
        """Return a line's uptime with its unit."""
        shown = percent(line.up_ms, line.down_ms, steps=self._thresholds)
        return "–" if shown is None else f"{shown:.2f}%"

    def sums(self, payment: Payment, lines: Iterable[Line]) -> list[tuple[str, str]]:
        """Return the steps from an owner's lines to its amount: a text and an amount each."""
        decimals = self._plan.decimals
        of_lines = sum(to_units(line.amount, decimals) for line in lines)
        fractions = to_money(to_units(payment.earned, decimals) - of_lines, decimals)
        steps = (
            ("+ Fractions that were rounded off above, added up", fractions),
            ("+ Back pay", payment.back_pay),
            ("+ Carried from earlier payouts", payment.carried_in),
            (f"− Carried to the next payout ({payment.held})", payment.carried),
        )
        return [
            ("Earned by your services", to_money(of_lines, decimals)),
            *(step for step in steps if to_units(step[1], decimals)),
            ("Amount", payment.amount),
        ]

    def _score(self, lines: Iterable[Line]) -> Fraction:
        scores = (base_of(self._plan, line) * to_units(line.factor, FACTOR_DECIMALS) for line in lines)
        return Fraction(sum(scores), self._base_unit * 10**FACTOR_DECIMALS)

    def _pricing(self, all_scores: Fraction, back_pay: str) -> tuple[str, str]:
        """Return the price of a base of 1 at a factor of 1, and how it comes about."""
        plan = self._plan
        rate = f"the rate of {self._money(plan.rate or '0')}"
        if plan.pool is None:
            return display(plan.rate or "0"), f"{rate}."
        pool, left = f"the pool of {self._money(plan.pool)}", Fraction(plan.pool) - Fraction(back_pay)
        if Fraction(back_pay):
            pool = f"({pool} − {self._money(back_pay)} of back pay for earlier periods)"
        if plan.rate is not None and Fraction(plan.rate) * all_scores <= left:
            return display(plan.rate), f"{rate}, which {pool} covers."
        if not all_scores:
            return "0", f"0, because no service qualified for a share of {pool}."
        price = number(*(left / all_scores).as_integer_ratio())
        text = (
            f"{pool} ÷ {number(*all_scores.as_integer_ratio())}, the sum of base × factor of all "
            f"owners' services = {price} {plan.currency}."
        )
        return price, text if plan.rate is None else f"{text} The pool does not cover {rate}."

    def _why_base(self, line: Line) -> str:
        if self._plan.basis == "points":
            taken = max(line.points, 0) - line.payable_points
            return f"{line.points:,} points" + f" − {taken:,} already claimed" * (taken > 0)
        if not line.enrolled_ms:
            return "not enrolled"
        weight = number(line.weight_ms, line.enrolled_ms)
        return f"{weight} × {seconds(line.enrolled_ms)} ÷ {seconds(self._length_ms)}"

    def _why_factor(self, line: Line) -> str:
        plan, measured = self._plan, line.up_ms + line.down_ms
        if not line.enrolled_ms:
            return "no time to measure"
        if not measured:
            return "flagged: none of its time was measured"
        if line.flagged:
            share = percent(measured, line.enrolled_ms - measured)
            return (
                f"flagged: only {share:.2f}% of its time was measured, "
                f"and {plan.min_measured_percent}% is required"
            )
        quotient, uptime = f"{seconds(line.up_ms)} ÷ {seconds(measured)}", self.uptime(line)
        for step in (each.uptime_percent for each in reversed(plan.steps)):
            if Fraction(100 * line.up_ms, measured) >= Fraction(step):
                if Fraction(uptime.removesuffix("%")) < Fraction(step):  # the step has more decimals
                    uptime = f"{number(100 * line.up_ms, measured, len(step.partition('.')[2]))}%"
                return f"{quotient} = {uptime}, reaches the step at {step}%"
        below = f", below the step at {plan.steps[0].uptime_percent}%" if plan.steps else ""
        return f"{quotient} = {uptime}{below}"

    def _money(self, amount: str) -> str:
        return f"{display(amount)}\u00a0{self._plan.currency}"


def number(dividend: int, divisor: int, decimals: int | None = None) -> str:
    """Return a quotient that is cut after so many decimals. By default it keeps at least _DIGITS digits, and
    ends with an ellipsis if it has more."""
    places = max(2, _DIGITS + len(str(divisor)) - len(str(dividend))) if decimals is None else decimals
    units, rest = divmod(dividend * 10**places, divisor)
    whole, point, fraction = (
        to_money(units, places) if rest else trimmed(to_money(units, places))
    ).partition(".")
    return f"{int(whole):,}{point}{fraction}{'…' * (decimals is None and rest > 0)}"


def seconds(ms: int) -> str:
    """Return a time in seconds, with its unit."""
    return f"{number(ms, 1000, 3)}\u00a0s"
