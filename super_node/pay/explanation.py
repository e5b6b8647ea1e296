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
from super_node.ledger.money.journal import decimals_of
from super_node.ledger.money.payments import Line, Payment
from super_node.ledger.money.plans import Budget
from super_node.pay.allowance import is_funded
from super_node.pay.compute import FACTOR_DECIMALS, PayoutResult, back_pay_by_budget, base_of, is_flagged
from super_node.pay.currency_units import as_percent, display, to_money, to_units, trimmed
from super_node.pay.plan import Plan, thresholds
from super_node.raft.text.formatting import counted, short_duration

_DIGITS = 10  # of a figure that is not money: enough to recompute an amount to the cent


class FormulaTerms(NamedTuple):
    """What the three terms of base × factor × price are under a plan."""

    base: str
    factor: str
    price: str


class Explained(NamedTuple):
    """The figures of one line, and where they come from. Unlike FormulaTerms, they hold no text of a user."""

    base: str
    why_base: str
    factor: str
    why_factor: str
    product: str


class _Price(NamedTuple):
    figure: str
    explanation: str


class Calculation:
    """Explains the result of a period whose calendar length is `length_ms`.

    is_forecast: the result is that of a running period, without further downtime."""

    def __init__(
        self, plan: Plan, length_ms: int, result: PayoutResult, *, is_forecast: bool = False
    ) -> None:
        self._is_forecast = is_forecast
        self._plan = plan
        self._length_ms = length_ms
        self._budgets = plan.by_group()
        self.unfunded_groups = {group for group, budget in self._budgets.items() if not is_funded(budget)}
        self._thresholds = thresholds(plan)
        # A weight of 1 for the whole period is a base of 1, which a rate pays exactly once.
        self._base_unit = length_ms if plan.basis == "time" else 1
        self._longest_ms = _longest_enrollments(result.lines)

        scores = self._scores(result.lines)
        back_pay = back_pay_by_budget(plan, result.back_pay)
        self._prices = {
            group: self._pricing(budget, scores[group], to_money(back_pay[group], plan.decimals))
            for group, budget in self._budgets.items()
        }

    def terms(self, lines: Iterable[Line]) -> FormulaTerms:
        """Explain the terms for an owner's lines. With several budgets, each text names its group."""
        base = "the period's points, not below zero, less those that were already claimed."
        if self._plan.basis == "time":
            base = f"weight × its time in the network ÷ the whole period's {seconds(self._length_ms)}."

        groups = sorted({line.group for line in lines}) or [""]
        factors = []
        prices = []
        for group in groups:
            title = ""
            if group:
                title = f"group {group}: "
            elif len(groups) > 1:
                title = "other services: "
            factors.append(title + _steps_in_words(self._budgets[group]))
            prices.append(title + self._prices[group].explanation)
        return FormulaTerms(base=base, factor=" ".join(factors), price=" ".join(prices))

    def of(self, line: Line) -> Explained:
        """Explain what one service has earned."""
        base = number(base_of(self._plan, line), self._base_unit)
        factor = number(to_units(line.factor, FACTOR_DECIMALS), 10**FACTOR_DECIMALS)
        product = f"{base} × {factor} × {self._prices[line.group].figure}"
        return Explained(base, self._why_base(line), factor, self._why_factor(line), product)

    def sentence(self, line: Line) -> str:
        """Say whether a service gets its full pay, and why."""
        pay = "pay is expected" if self._is_forecast else "pay"
        if reason := self._why_nothing(line):
            return f"No {pay}: {reason}."
        if reasons := self._why_less(line):
            return f"Reduced {pay}: {', and '.join(reasons)}."
        if self._plan.basis == "points":
            return f"{pay.capitalize()} for {counted(base_of(self._plan, line), 'point')}."
        if line.down_ms and self._is_forecast:
            return f"Full {pay}: its uptime can still reach {self.uptime(line)}, which is high enough."
        if line.down_ms:
            return f"Full {pay}: its uptime of {self.uptime(line)} is high enough."
        return (
            f"Full {pay}: it had no downtime{' that counts' if line.maintenance_ms else ''} in this period."
        )

    def is_flawless(self, line: Line) -> bool:
        """Whether a service gets its full pay and had no downtime, so that `sentence` has nothing to add."""
        return not (line.down_ms or self._why_nothing(line) or self._why_less(line))

    def _why_nothing(self, line: Line) -> str:
        if line.corrections and line.enrolled_ms and not line.weight_ms:
            return "the operator has corrected its weight to 0"
        if line.flagged:
            return "it could not be checked for enough of the time"
        if line.group in self.unfunded_groups:
            return "the plan has no budget for its group"
        if line.factor == "0" and line.enrolled_ms:
            return self._why_lower_factor(line)
        if base_of(self._plan, line):
            return ""
        if self._plan.basis == "points":
            is_claimed = line.payable_points < line.points
            return "its points were already claimed" if is_claimed else "it has no points in this period"
        return "its weight is 0" if line.enrolled_ms else "it has no time in this period"

    def _why_less(self, line: Line) -> list[str]:
        reasons = []
        if line.factor != "1" and line.enrolled_ms:
            reasons.append(self._why_lower_factor(line))
        if self._plan.basis == "time" and self._has_lost_time(line):
            enrolled = short_duration(line.enrolled_ms // 1000, in_minutes=True)
            reasons.append(f"it counts for only {enrolled} of the period")
        if self._plan.basis == "points" and line.payable_points < line.points:
            reasons.append(f"{line.points - line.payable_points:,} of its points were already claimed")
        return reasons

    def _why_lower_factor(self, line: Line) -> str:
        factor = to_units(line.factor, FACTOR_DECIMALS)
        steps = self._budgets[line.group].steps
        better_steps = [step for step in steps if to_units(step.factor, FACTOR_DECIMALS) > factor]
        has_best_step = bool(steps) and not better_steps
        if not line.down_ms or has_best_step:
            return f"the plan gives it {as_percent(line.factor)} of the full pay"

        verb = "can reach only" if self._is_forecast else "was"
        downtime = short_duration(line.down_ms // 1000, in_minutes=True)
        reason = f"it was down for {downtime}, so its uptime {verb} {self.uptime(line)}"
        if better_steps:
            goal = "more pay" if factor else "any pay"
            reason += f", below the {better_steps[0].uptime_percent}% required for {goal}"
        return reason

    def _has_lost_time(self, line: Line) -> bool:
        """A pool is divided in full, so time that all of its services lack costs nothing.

        A sheet adds its services one by one, so their times may differ slightly."""
        longest_ms = self._longest_ms[line.group]
        if self._budgets[line.group].pool is not None and longest_ms < self._length_ms:
            return 100 * line.enrolled_ms < 99 * longest_ms
        return line.enrolled_ms < self._length_ms

    def capped(self, payment: Payment, lines: Iterable[Line]) -> str:
        """Return how much of an owner's lines is above the plan's cap."""
        decimals = self._plan.decimals
        of_lines = sum(to_units(line.amount, decimals) for line in lines)
        return to_money(max(0, of_lines - to_units(payment.earned, decimals)), decimals)

    def cap_sentence(self, payment: Payment, lines: Iterable[Line]) -> str:
        """Say what the plan's cap costs an owner; "" if it costs nothing."""
        if not self._plan.cap:
            return ""
        above_cap = self.capped(payment, lines)
        if not Fraction(above_cap):
            return ""
        return (
            f"One owner gets at most {self._money(self._plan.cap)} in a period. "
            f"The {self._money(above_cap)} above this cap is not paid."
        )

    def uptime(self, line: Line) -> str:
        """Return a line's uptime with its unit."""
        shown = percent(line.up_ms, line.down_ms, steps=self._thresholds)
        return "–" if shown is None else f"{shown:.2f}%"

    def sums(self, payment: Payment, lines: Sequence[Line]) -> list[tuple[str, str]]:
        """Return the steps from an owner's lines to its amount: a text and an amount each."""
        decimals = self._plan.decimals
        of_lines = sum(to_units(line.amount, decimals) for line in lines)
        fractions = to_money(max(0, to_units(payment.earned, decimals) - of_lines), decimals)

        steps = (
            ("+ Fractions that were rounded off above, added up", fractions),
            ("− Above the most that one owner earns in a period", self.capped(payment, lines)),
            ("+ Back pay", payment.back_pay),
            ("− Withheld for your negative balance", payment.withheld(decimals)),
            ("+ Your balance, such as a bonus or earlier pay", payment.carried_in),
            (f"− Stays owed ({payment.held})", payment.carried),
        )
        rows = [("Sum of your services", to_money(of_lines, decimals))]
        rows += [(text, amount) for text, amount in steps if to_units(amount, decimals)]
        rows.append(("Amount", payment.amount))
        return rows

    def _scores(self, lines: Iterable[Line]) -> dict[str, Fraction]:
        sums = dict.fromkeys(self._budgets, 0)
        for line in lines:
            sums[line.group] += base_of(self._plan, line) * to_units(line.factor, FACTOR_DECIMALS)
        return {
            group: Fraction(score, self._base_unit * 10**FACTOR_DECIMALS) for group, score in sums.items()
        }

    def _pricing(self, budget: Budget, all_scores: Fraction, back_pay: str) -> _Price:
        """Return the price of a base of 1 at a factor of 1, and how it comes about."""
        rate = f"the rate of {self._money(budget.rate or '0')}"
        if budget.pool is None:
            return _Price(display(budget.rate or "0"), f"{rate}.")

        pool = f"the pool of {self._money(budget.pool)}"
        if Fraction(back_pay):
            pool = f"({pool} − {self._money(back_pay)} of back pay for earlier periods)"
        pool_left = Fraction(budget.pool) - Fraction(back_pay)
        if budget.rate is not None and Fraction(budget.rate) * all_scores <= pool_left:
            return _Price(display(budget.rate), f"{rate}, which {pool} covers.")
        if not all_scores:
            return _Price("0", f"0, because no service qualified for a share of {pool}.")

        price = pool_left / all_scores
        figure = number(price.numerator, price.denominator)
        explanation = (
            f"{pool} ÷ {number(all_scores.numerator, all_scores.denominator)}, the sum of base × factor of "
            f"all owners' services = {figure} {self._plan.currency}."
        )
        if budget.rate is not None:
            explanation += f" The pool does not cover {rate}."
        return _Price(figure, explanation)

    def _why_base(self, line: Line) -> str:
        if self._plan.basis == "points":
            text = f"{line.points:,} points"
            claimed = max(line.points, 0) - line.payable_points
            if claimed > 0:
                text += f" − {claimed:,} already claimed"
            if line.corrected_points:
                text += f", {line.corrected_points:+,} by a correction"
            return text

        if not line.enrolled_ms:
            return "not in the network"
        weight = number(line.weight_ms, line.enrolled_ms)
        return f"{weight} × {seconds(line.enrolled_ms)} ÷ {seconds(self._length_ms)}"

    def _why_factor(self, line: Line) -> str:
        measured_ms = line.up_ms + line.down_ms
        if not line.enrolled_ms:
            return "no time to measure"
        if line.flagged:
            return self._why_flagged(line)
        if not measured_ms:
            return "all of its downtime was excused" if line.excused_ms else "it was in maintenance"

        quotient = f"{seconds(line.up_ms)} ÷ {seconds(measured_ms)}"
        uptime = self.uptime(line)
        steps = self._budgets[line.group].steps
        if not steps:
            return f"{quotient} = {uptime}"

        for step in reversed(steps):
            threshold = Fraction(step.uptime_percent)
            if Fraction(100 * line.up_ms, measured_ms) >= threshold:
                if Fraction(uptime.removesuffix("%")) < threshold:  # the step has more decimals
                    uptime = f"{number(100 * line.up_ms, measured_ms, decimals_of(step.uptime_percent))}%"
                return f"{quotient} = {uptime}, reaches the step at {step.uptime_percent}%"
        return f"{quotient} = {uptime}, below the step at {steps[0].uptime_percent}%"

    def _why_flagged(self, line: Line) -> str:
        known_ms = line.up_ms + line.down_ms + line.excused_ms
        if not known_ms:
            return "flagged: none of its time was measured"

        known_as = "measured"
        # If the line would not be flagged today, its payout is of a release that ignored maintenance.
        if line.maintenance_ms > line.excused_ms and is_flagged(self._plan, line):
            known_ms = line.up_ms + line.down_ms + line.maintenance_ms
            known_as = "measured or in maintenance"
        known_percent = percent(known_ms, line.enrolled_ms - known_ms)
        return (
            f"flagged: only {known_percent:.2f}% of its time was {known_as}, "
            f"and {self._plan.min_measured_percent}% is required"
        )

    def _money(self, amount: str) -> str:
        return f"{display(amount)}\u00a0{self._plan.currency}"


def _steps_in_words(budget: Budget) -> str:
    if not budget.steps:
        return "the uptime."
    steps = ", ".join(f"{step.factor} from {step.uptime_percent}%" for step in reversed(budget.steps))
    if budget.steps[0].uptime_percent == "0":
        return f"{steps} uptime."
    return f"{steps} uptime, otherwise 0."


def _longest_enrollments(lines: Iterable[Line]) -> Counter[str]:
    """Return the longest time that a service of each group was enrolled, under any owners."""
    enrolled_ms = Counter[str]()
    longest_ms = Counter[str]()
    for line in lines:
        enrolled_ms[line.follower] += line.enrolled_ms
        longest_ms[line.group] = max(longest_ms[line.group], enrolled_ms[line.follower])
    return longest_ms


@lru_cache(maxsize=256)  # the period's length, weights and factors recur
def number(dividend: int, divisor: int, decimals: int | None = None) -> str:
    """Return a quotient that is cut after so many decimals. By default it keeps at least _DIGITS digits, and
    ends with an ellipsis if it has more."""
    places = max(2, _DIGITS + len(str(divisor)) - len(str(dividend))) if decimals is None else decimals
    units, rest = divmod(dividend * 10**places, divisor)

    text = to_money(units, places)
    if not rest:
        text = trimmed(text)
    whole, point, fraction = text.partition(".")
    ellipsis = "…" if decimals is None and rest > 0 else ""
    return f"{int(whole):,}{point}{fraction}{ellipsis}"


@lru_cache(maxsize=256)  # most services have the same times
def seconds(ms: int) -> str:
    """Return a time in seconds, with its unit."""
    return f"{number(ms, 1000, 3)}\u00a0s"
