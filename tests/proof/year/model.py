"""What the fleet's uptime and pay should be, by the steps of docs/guides/pay.md.

The model writes down every hour of every service, and counts those notes. It imports nothing from the
product. Amounts are cents.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Iterable
from dataclasses import dataclass, field
from fractions import Fraction
from functools import cache
from math import floor
from typing import NamedTuple

STATES = UP, DOWN, MAINTENANCE, UNMEASURED = "up", "down", "maintenance", "unmeasured"
EXCUSED = "excused"  # maintenance that was measured as downtime

Line = tuple[str, str]  # a service and its owner


class Hour(NamedTuple):
    owner: str
    weight: int
    state: str


@dataclass(frozen=True)
class Plan:
    """steps: the percentage of the pay from each percentage of uptime on."""

    pool: int | None = None
    rate: int | None = None
    cap: int | None = None
    steps: dict[int, int] = field(default_factory=dict)
    minimum: int = 0

    def factor(self, hours: Counter[str]) -> Fraction:
        if 2 * (hours[UP] + hours[DOWN] + hours[EXCUSED]) < hours.total():
            return Fraction(0)
        uptime = Fraction(hours[UP], hours[UP] + hours[DOWN]) if hours[DOWN] else Fraction(1)
        if not self.steps:
            return Fraction(floor(uptime * 10**18), 10**18)  # a factor has 18 decimals
        return Fraction(max((pay for at, pay in self.steps.items() if 100 * uptime >= at), default=0), 100)


@dataclass
class _Month:
    """A paid month. charged: the back pay that its pool has covered. lines: what each has got so far."""

    hours: range
    plan: Plan
    charged: int
    lines: dict[Line, int]
    credited: Counter[str]
    unspent: int
    corrected: set[Line] = field(default_factory=set)


class Model:
    """credited, paid: by year and owner."""

    def __init__(self) -> None:
        self.diary: defaultdict[str, dict[int, Hour]] = defaultdict(dict)
        self.owed: Counter[str] = Counter()
        self.credited: defaultdict[int, Counter[str]] = defaultdict(Counter)
        self.paid: defaultdict[int, Counter[str]] = defaultdict(Counter)
        self.back_pay = 0
        self._months: list[_Month] = []
        self._shared = cache(Hour)

    def note(self, service: str, hour: int, owner: str, weight: int, state: str) -> None:
        self.diary[service][hour] = self._shared(owner, weight, state)

    def excuse(self, service: str, hours: Iterable[int]) -> None:
        diary = self.diary[service]
        for hour in hours:
            if hour in diary and diary[hour].state == DOWN:
                diary[hour] = diary[hour]._replace(state=EXCUSED)
                for month in self._months:
                    if hour in month.hours:
                        month.corrected.add((service, diary[hour].owner))

    def lose(self, hours: range) -> None:
        """Forget the measurements of these hours, which no backup has."""
        for diary in self.diary.values():
            for hour in hours:
                if hour in diary and diary[hour].state != MAINTENANCE:
                    diary[hour] = diary[hour]._replace(state=UNMEASURED)

    def seconds(self, hours: range) -> dict[str, tuple[int, ...]]:
        """Return the time in each of STATES, for the services that were enrolled in these hours."""
        found = {}
        for service, diary in self.diary.items():
            if counts := Counter(diary[hour].state for hour in hours if hour in diary):
                counts[MAINTENANCE] += counts[EXCUSED]
                found[service] = tuple(3600 * counts[state] for state in STATES)
        return found

    def credit(self, year: int, owner: str, cents: int) -> None:
        self.credited[year][owner] += cents
        self.owed[owner] += cents

    def credit_month(self, year: int, hours: range, plan: Plan) -> None:
        """Credit a month's earnings, and the back pay for earlier months."""
        charged = sum(self._credit_back_pay(year, month) for month in self._months if month.corrected)
        lines, sums = self._amounts(hours, plan, charged), defaultdict(Fraction)
        for (_, owner), amount in lines.items():
            sums[owner] += amount
        earned = Counter({owner: floor(min(each, plan.cap or each)) for owner, each in sums.items()})
        for owner, cents in earned.items():
            self.credit(year, owner, cents)
        unspent = plan.pool - charged - earned.total() if plan.pool else 0
        rounded = {line: floor(amount) for line, amount in lines.items()}
        self._months.append(_Month(hours, plan, charged, rounded, earned, unspent))

    def _credit_back_pay(self, year: int, month: _Month) -> int:
        """Return the part that the next pool must cover."""
        due, total = self._amounts(month.hours, month.plan, month.charged), 0
        for service, owner in sorted(month.corrected):
            more = max(0, floor(due[service, owner]) - month.lines[service, owner])
            if month.plan.cap:
                more = min(more, month.plan.cap - month.credited[owner])
            month.lines[service, owner] += more
            month.credited[owner] += more
            self.credit(year, owner, more)
            total += more
        month.corrected.clear()
        self.back_pay += total
        if not month.plan.pool:
            return 0
        covered = min(total, month.unspent)
        month.unspent -= covered
        return total - covered

    def _amounts(self, hours: range, plan: Plan, charged: int) -> dict[Line, Fraction]:
        weights: Counter[Line] = Counter()
        states: defaultdict[Line, Counter[str]] = defaultdict(Counter)
        for service, diary in self.diary.items():
            for each, count in Counter(diary[hour] for hour in hours if hour in diary).items():
                weights[service, each.owner] += each.weight * count
                states[service, each.owner][each.state] += count
        scores = {line: weight * plan.factor(states[line]) for line, weight in weights.items()}
        if plan.pool:
            price = Fraction(plan.pool - charged) / sum(scores.values())
        else:
            price = Fraction(plan.rate or 0, len(hours))
        return {line: score * price for line, score in scores.items()}

    def transfer(self, year: int, with_account: Container[str], minimum: int) -> dict[str, int]:
        """Pay the balances that can be paid, and return the transfers."""
        transfers = {
            owner: cents
            for owner, cents in self.owed.items()
            if owner in with_account and cents >= max(minimum, 1)
        }
        self.owed.subtract(transfers)
        self.paid[year].update(transfers)
        return transfers

    def come_back(self, year: int, owner: str, cents: int) -> None:
        self.paid[year][owner] -= cents
        self.owed[owner] += cents
