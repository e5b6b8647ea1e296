"""Explains in plain text how an owner's amount comes about, for its statement and its page.

The texts reveal nothing about other owners except the two sums that set the price: all scores and all back
pay.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from fractions import Fraction
from functools import lru_cache
from typing import NamedTuple

from super_node.ledger.measurement.uptime import percent
from super_node.ledger.money.payments import Line, Payment
from super_node.ledger.money.plans import Budget
from super_node.pay.compute import FACTOR_DECIMALS, Result, base_of, charged, is_flagged
from super_node.pay.money import display, to_money, to_units, trimmed
from super_node.pay.plan import Plan, thresholds
from super_node.runtime.formatting import duration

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
        self._plan, self._length_ms, self._budgets = plan, length_ms, plan.by_group()
        self._thresholds = thresholds(plan)
        # A weight of 1 for the whole period is a base of 1, which a rate pays exactly once.
        self._base_unit = length_ms if plan.basis == "time" else 1
        self._longest_ms = _longest_enrollments(result.lines)
        scores, back_pay = self._scores(result.lines), charged(plan, result.back_pay)
        self._prices = {
            group: self._pricing(each, scores[group], to_money(back_pay[group], plan.decimals))
            for group, each in self._budgets.items()
        }

    def terms(self, lines: Iterable[Line]) -> Terms:
        """Explain the terms for an owner's lines. With several budgets, each text names its group."""
        base = "the period's points, not below zero, less those that were already claimed."
        if self._plan.basis == "time":
            base = f"weight × time enrolled ÷ the whole period's {seconds(self._length_ms)}."
        groups = sorted({line.group for line in lines}) or [""]
        titles = {
            each: f"group {each}: " if each else "other services: " * (len(groups) > 1) for each in groups
        }
        factor = " ".join(title + _steps_in_words(self._budgets[each]) for each, title in titles.items())
        return Terms(base, factor, " ".join(title + self._prices[each][1] for each, title in titles.items()))

    def of(self, line: Line) -> Explained:
        """Explain what one service has earned."""
        base = number(base_of(self._plan, line), self._base_unit)
        factor = number(to_units(line.factor, FACTOR_DECIMALS), 10**FACTOR_DECIMALS)
        product = f"{base} × {factor} × {self._prices[line.group][0]}"
        return Explained(base, self._why_base(line), factor, self._why_factor(line), product)

    def why_less(self, line: Line, left_ms: int = 0) -> str:
        """Return in plain words why a service has earned less than it could; "" if it has not. The sentence
        follows the service's name. left_ms: how much of a running period is still to be counted."""
        plan, factor, reasons = self._plan, to_units(line.factor, FACTOR_DECIMALS), []
        if line.corrections and line.enrolled_ms and not line.weight_ms:
            return "earned nothing, because the operator has corrected its weight to 0."
        if line.flagged:
            return "earned nothing, because too little of its time could be measured."
        if self._budgets[line.group].pool == "0":
            return "earned nothing, because the plan has no budget for its group."
        if line.factor != "1" and line.enrolled_ms:
            steps = self._budgets[line.group].steps
            missed = next(
                (each.uptime_percent for each in steps if to_units(each.factor, FACTOR_DECIMALS) > factor),
                None,
            )
            reasons.append(
                f"it was down for {_length(line.down_ms)}, so its uptime was {self.uptime(line)}"
                + f", below the {missed}% that the plan requires for {'more' if factor else 'any pay'}"
                * bool(missed)
                if line.down_ms and (missed or not steps)
                else f"the plan counts it {line.factor} times"
            )
        if reasons and not factor:
            return f"earned nothing, because {reasons[0]}."
        if plan.basis == "time" and self._has_lost_time(line, left_ms):
            reasons.append(f"it was yours and enrolled for only {_length(line.enrolled_ms)} of the period")
        if plan.basis == "points" and line.payable_points < line.points:
            reasons.append(f"{line.points - line.payable_points:,} of its points were already claimed")
        return (
            f"earned {'less' if factor else 'nothing'}, because {', and '.join(reasons)}." if reasons else ""
        )

    def _has_lost_time(self, line: Line, left_ms: int) -> bool:
        """A pool is divided in full, so time that all of its services lack costs nothing.

        A sheet adds its services one by one, so their times may differ slightly."""
        longest_ms = self._longest_ms[line.group]
        if self._budgets[line.group].pool is not None and longest_ms + left_ms < self._length_ms:
            return 100 * (line.enrolled_ms + left_ms) < 99 * (longest_ms + left_ms)
        return line.enrolled_ms + left_ms < self._length_ms

    def capped(self, payment: Payment, lines: Iterable[Line]) -> str:
        """Return how much of an owner's lines is above the plan's cap."""
        decimals = self._plan.decimals
        of_lines = sum(to_units(line.amount, decimals) for line in lines)
        return to_money(max(0, of_lines - to_units(payment.earned, decimals)), decimals)

    def uptime(self, line: Line) -> str:
        """Return a line's uptime with its unit."""
        shown = percent(line.up_ms, line.down_ms, steps=self._thresholds)
        return "–" if shown is None else f"{shown:.2f}%"

    def sums(self, payment: Payment, lines: Sequence[Line]) -> list[tuple[str, str]]:
        """Return the steps from an owner's lines to its amount: a text and an amount each."""
        decimals = self._plan.decimals
        of_lines = sum(to_units(line.amount, decimals) for line in lines)
        fractions = to_money(max(0, to_units(payment.earned, decimals) - of_lines), decimals)
        credited = sum(to_units(each, decimals) for each in (payment.earned, payment.back_pay))
        withheld = to_money(min(credited, to_units(payment.debt, decimals)), decimals)
        steps = (
            ("+ Fractions that were rounded off above, added up", fractions),
            ("− Above the most that one owner earns in a period", self.capped(payment, lines)),
            ("+ Back pay", payment.back_pay),
            ("− Withheld for your negative balance", withheld),
            ("+ Owed from earlier payouts", payment.carried_in),
            (f"− Stays owed ({payment.held})", payment.carried),
        )
        return [
            ("Earned by your services", to_money(of_lines, decimals)),
            *(step for step in steps if to_units(step[1], decimals)),
            ("Amount", payment.amount),
        ]

    def _scores(self, lines: Iterable[Line]) -> dict[str, Fraction]:
        sums = dict.fromkeys(self._budgets, 0)
        for line in lines:
            sums[line.group] += base_of(self._plan, line) * to_units(line.factor, FACTOR_DECIMALS)
        return {group: Fraction(each, self._base_unit * 10**FACTOR_DECIMALS) for group, each in sums.items()}

    def _pricing(self, budget: Budget, all_scores: Fraction, back_pay: str) -> tuple[str, str]:
        """Return the price of a base of 1 at a factor of 1, and how it comes about."""
        rate = f"the rate of {self._money(budget.rate or '0')}"
        if budget.pool is None:
            return display(budget.rate or "0"), f"{rate}."
        pool, left = f"the pool of {self._money(budget.pool)}", Fraction(budget.pool) - Fraction(back_pay)
        if Fraction(back_pay):
            pool = f"({pool} − {self._money(back_pay)} of back pay for earlier periods)"
        if budget.rate is not None and Fraction(budget.rate) * all_scores <= left:
            return display(budget.rate), f"{rate}, which {pool} covers."
        if not all_scores:
            return "0", f"0, because no service qualified for a share of {pool}."
        price = number(*(left / all_scores).as_integer_ratio())
        text = (
            f"{pool} ÷ {number(*all_scores.as_integer_ratio())}, the sum of base × factor of all "
            f"owners' services = {price} {self._plan.currency}."
        )
        return price, text if budget.rate is None else f"{text} The pool does not cover {rate}."

    def _why_base(self, line: Line) -> str:
        if self._plan.basis == "points":
            taken = max(line.points, 0) - line.payable_points
            text = f"{line.points:,} points" + f" − {taken:,} already claimed" * (taken > 0)
            return f"{text}, {line.corrected_points:+,} by a correction" if line.corrected_points else text
        if not line.enrolled_ms:
            return "not enrolled"
        weight = number(line.weight_ms, line.enrolled_ms)
        return f"{weight} × {seconds(line.enrolled_ms)} ÷ {seconds(self._length_ms)}"

    def _why_factor(self, line: Line) -> str:
        steps, measured = self._budgets[line.group].steps, line.up_ms + line.down_ms
        if not line.enrolled_ms:
            return "no time to measure"
        if not measured + line.excused_ms:
            return "flagged: none of its time was measured" if line.flagged else "it was in maintenance"
        if line.flagged:
            known_ms, how = measured + line.excused_ms, "measured"
            # If the line would not be flagged today, its payout is of a release that ignored maintenance.
            if line.maintenance_ms > line.excused_ms and is_flagged(self._plan, line):
                known_ms, how = measured + line.maintenance_ms, "measured or in maintenance"
            share = percent(known_ms, line.enrolled_ms - known_ms)
            return (
                f"flagged: only {share:.2f}% of its time was {how}, "
                f"and {self._plan.min_measured_percent}% is required"
            )
        if not measured:
            return "all of its downtime was excused"
        quotient, uptime = f"{seconds(line.up_ms)} ÷ {seconds(measured)}", self.uptime(line)
        for step in (each.uptime_percent for each in reversed(steps)):
            if Fraction(100 * line.up_ms, measured) >= Fraction(step):
                if Fraction(uptime.removesuffix("%")) < Fraction(step):  # the step has more decimals
                    uptime = f"{number(100 * line.up_ms, measured, len(step.partition('.')[2]))}%"
                return f"{quotient} = {uptime}, reaches the step at {step}%"
        below = f", below the step at {steps[0].uptime_percent}%" if steps else ""
        return f"{quotient} = {uptime}{below}"

    def _money(self, amount: str) -> str:
        return f"{display(amount)}\u00a0{self._plan.currency}"


def _steps_in_words(budget: Budget) -> str:
    if not budget.steps:
        return "the uptime."
    steps = (f"{step.factor} from {step.uptime_percent}%" for step in reversed(budget.steps))
    return f"{', '.join(steps)} uptime{', otherwise 0' * (budget.steps[0].uptime_percent != '0')}."


def _longest_enrollments(lines: Iterable[Line]) -> Counter[str]:
    """Return the longest time that a service of each group was enrolled, under any owners."""
    enrolled_ms, longest_ms = Counter[str](), Counter[str]()
    for line in lines:
        enrolled_ms[line.follower] += line.enrolled_ms
        longest_ms[line.group] = max(longest_ms[line.group], enrolled_ms[line.follower])
    return longest_ms


def _length(ms: int) -> str:
    return duration(str(ms // 1000)) if ms >= 1000 else "less than a second"


@lru_cache(maxsize=256)  # the period's length, weights and factors recur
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
