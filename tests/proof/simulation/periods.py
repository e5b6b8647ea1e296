"""Pay periods and their payouts, checked against the log without the ledger's arithmetic.

A period closes once, in order, and after its end. Its figures are then exactly its part of each follower's
time and points, and only a correction changes them. A period has one payout that is not undone, and a
recorded result is final.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from super_node.commands import Arguments
from super_node.ledger.measurement.uptime import MAX_OUTAGES
from super_node.ledger.money.shares import PeriodReader
from super_node.ledger.points.claims import PayoutClaim
from super_node.ledger.state import Ledger
from tests.proof.simulation.checker import violated
from tests.proof.simulation.process import Happenings
from tests.proof.simulation.roster import FOREVER
from tests.proof.simulation.terms import Agreed, Span
from tests.proof.simulation.times import Times, covered, ms_of

TIMES = ("up_ms", "down_ms", "maintenance_ms", "unmeasured_ms")
Figures = dict[tuple[str, str], Counter[str]]  # of one period, by follower and owner


@dataclass(slots=True)
class Closed:
    """A closed period. index: of the entry that closed it, or that last corrected it."""

    span: Span
    at_ms: int
    index: int
    figures: Figures


@dataclass(slots=True)
class Periods:
    """ends: of the planned periods, by name. points_after: when the first one was planned. points: each
    follower's total after each change, with the time. held: likewise its owner and weight. payouts: by
    period, the payout that has claimed points or is complete. results: the hash of each complete payout."""

    times: Times
    ends: dict[str, int] = field(default_factory=dict)
    points_after: int = FOREVER
    closed: dict[str, Closed] = field(default_factory=dict)
    points: defaultdict[str, list[tuple[int, int]]] = field(default_factory=lambda: defaultdict(list))
    held: defaultdict[str, list[tuple[int, Agreed]]] = field(default_factory=lambda: defaultdict(list))
    payouts: dict[str, str] = field(default_factory=dict)
    results: dict[str, str] = field(default_factory=dict)
    undone: set[str] = field(default_factory=set)  # payouts
    unfinished: str = ""  # the payout that is begun and not complete
    _must_compare: bool = False

    def ended(self, at_ms: int) -> int:
        """Return how many periods have ended."""
        return sum(until <= at_ms for until in self.ends.values())

    def take(self, words: Arguments, at_ms: int, *, is_unused: bool) -> None:
        """A command is carried out, and the terms are up to date.

        is_unused: there is no service and no plan yet, so a new calendar replaces the running period."""
        if words[0] == b"~PERIODS":
            planned = {each["name"]: each["until"] for each in json.loads(words[2])}
            if int(words[1]) == self.ended(at_ms) and min(planned.values()) > at_ms:
                if is_unused:
                    self.ends = {name: until for name, until in self.ends.items() if until <= at_ms}
                self.ends |= planned
                self.points_after = min(self.points_after, at_ms)
        elif words[:2] in ([b"FOLLOWER", b"SET"], [b"FOLLOWER", b"WEIGHT"]):
            name = words[2].decode()
            # The ledger cannot divide a period that is not planned yet, as after a very long stop.
            since = min(at_ms, max(self.ends.values(), default=0))
            self.held[name].append((since, self.times.terms.latest.get(name, Agreed())))
        self._must_compare |= words[0] in (b"PERIOD", b"~FINISH") or words[1:2] in (
            [b"EXCUSE"],
            [b"CORRECT"],
            [b"WITHDRAW"],
            [b"OWED"],
            [b"UNDO"],
        )

    def note_undone(self, ledger: Ledger) -> None:
        """An entry is applied, and its claims are not checked yet. An undo frees a payout's period."""
        if self._must_compare:
            self.undone = {name for name, each in ledger.payout_records.items() if each.undone is not None}
            self.payouts = {period: name for period, name in self.payouts.items() if name not in self.undone}

    def note_points(self, name: str, at_ms: int, total: int) -> None:
        """An entry has left a follower with this many points, earned − penalties + adjusted."""
        self.points[name].append((at_ms, total))

    def write(self, ledger: Ledger, index: int, events: Happenings, at_ms: int) -> None:
        """An entry is applied, and its time and points are counted."""
        for channel, payload in events:
            if channel == "cluster" and payload.startswith("closed period "):
                self._close(payload.split()[2], ledger, index, at_ms)
        if self._must_compare:
            self.compare(ledger, index)

    def _close(self, name: str, ledger: Ledger, index: int, at_ms: int) -> None:
        names, number = [*self.ends], len(self.closed)
        if names[number : number + 1] != [name] or at_ms < self.ends[name]:
            violated(f"period {name} closes at {at_ms}, after {[*self.closed]} of {self.ends}")
        span = self.ends[names[number - 1]] if number else self.times.began, self.ends[name]
        closed = self.closed[name] = Closed(span, at_ms, index, _figures(ledger, name))
        cases = self.times.roster.cases
        cases["periods closed"] += 1
        cases["periods with a gap"] += covered(self.times.gaps, *span) > 0
        for follower in self.times.roster.standings:
            own = {owner: each for (other, owner), each in closed.figures.items() if other == follower}
            if not follower.startswith("node-"):
                self._check_follower(f"in period {name}, {span}, {follower} has {own}", follower, span, own)
                cases["periods shared by two owners"] += len(own) > 1
            elif own:
                violated(f"the member {follower} has a share of period {name}")

    def _check_follower(self, told: str, name: str, span: Span, own: dict[str, Counter[str]]) -> None:
        (begin, end), total = span, _total(*own.values())
        enrolled = self.times.roster.standings[name].enrolled
        found = Counter({owner: sum(each[kind] for kind in TIMES) for owner, each in own.items()})
        wanted: Counter[str] = Counter()
        weights = set()
        for since, until, owner, weight in self._tenures(name):
            wanted[owner] += covered(enrolled, max(since, begin), min(until, end))
            weights |= {weight} if since <= end and until >= begin else set()
        if found != wanted:
            violated(f"{told}, but its owners had it for {wanted} ms")
        if not min(weights) * found.total() <= total["weight_ms"] <= max(weights) * found.total():
            violated(f"{told}, but its weights were {weights}")
        least = most = 0  # a turn that spans a boundary does not say on which side its uptime lies
        for first, last, up_ms in self.times.uptime[name]:
            inside = max(0, min(last, end) - max(first, begin))
            least, most = least + max(0, up_ms - (last - first - inside)), most + min(up_ms, inside)
        if not least <= total["up_ms"] <= most:
            violated(f"{told}, but it was up for {least} to {most} ms")
        self._check_downtime(told, name, span, total["down_ms"])
        gained = self._points_before(name, end) - self._points_before(name, max(begin, self.points_after + 1))
        if total["points"] != gained:
            violated(f"{told}, but it gained {gained} points")

    def _tenures(self, name: str) -> list[tuple[int, int, str, int]]:
        """Return from and until when each owner and weight applied. The first owner gets the time before."""
        changes = [(0, Agreed()), *self.held[name], (FOREVER, Agreed())]
        first = next((terms.owner for _, terms in changes if terms.owner), "")
        return [
            (since, changes[at + 1][0], terms.owner or first, terms.weight)
            for at, (since, terms) in enumerate(changes[:-1])
        ]

    def _points_before(self, name: str, at_ms: int) -> int:
        return next((total for since, total in reversed(self.points[name]) if since < at_ms), 0)

    def _check_downtime(self, told: str, name: str, span: Span, down_ms: int) -> None:
        timesheet = self.times.timesheets.get(name)
        outages = (
            [each for each in (*timesheet.past_outages(), timesheet.outage) if each] if timesheet else []
        )
        spans = [(each.begins_at, each.until or timesheet.until) for each in outages] if timesheet else []
        if len(spans) < MAX_OUTAGES and covered(spans, *span) != down_ms:
            violated(f"{told}, but its outages are {spans}")

    def compare(self, ledger: Ledger, index: int) -> None:
        """The closed periods and the complete payouts are as they were."""
        self._must_compare = False
        for period in ledger.periods.in_order[: len(self.closed)]:
            closed = self.closed[period.name]
            if (period.begins_at, period.until, period.closed_at) != (*closed.span, closed.at_ms):
                violated(f"the closed period {closed} has become {period}")
            if not period.expired_at:
                self._compare_figures(closed, _figures(ledger, period.name), index)
        begun = (name for name, each in ledger.payout_records.items() if each.complete_at is None)
        self.unfinished = next((name for name in begun if name not in self.undone), "")
        for name, record in ledger.payout_records.items():
            if record.of_period and (record.complete_at is not None or name in self.results):
                self._compare_result(ledger, name, record.of_period.period, record.of_period.sha256)

    def _compare_figures(self, closed: Closed, figures: Figures, index: int) -> None:
        """A correction turns downtime into maintenance. A share without an owner goes to the first one."""
        before = {
            (name, owner or self._tenures(name)[0][2]): it for (name, owner), it in closed.figures.items()
        }
        if figures != before:
            if _without_corrections(figures) != _without_corrections(before):
                violated(f"after {index} the closed period {closed} has the figures {figures}")
            self.times.roster.cases["closed periods corrected"] += 1
            closed.index = index
        closed.figures = figures
        for name in {name for name, _ in figures}:
            down_ms = sum(each["down_ms"] for key, each in figures.items() if key[0] == name)
            self._check_downtime(
                f"after {index} {name} has {figures} in {closed.span}", name, closed.span, down_ms
            )

    def _compare_result(self, ledger: Ledger, name: str, period: str, sha256: str) -> None:
        if period:
            self._note_payout(name, period)
            self.times.roster.cases["periods paid"] += name not in self.results
        pages = {each.sha256 for each in ledger.pay_pages.values() if each.payout == name}
        if pages != {sha256} or self.results.setdefault(name, sha256) != sha256:
            violated(f"payout {name} has the result {sha256} and the pages {pages}, after {self.results}")

    def _note_payout(self, name: str, period: str) -> None:
        if period not in self.closed or (
            name not in self.undone and self.payouts.setdefault(period, name) != name
        ):
            violated(f"{name} pays period {period}, after {self.payouts} of the closed {[*self.closed]}")

    def claim(self, claim: PayoutClaim) -> None:
        """A payout claims no more than the follower's owners have gained in its period."""
        if claim.amount < 0 and claim.payout in self.undone:
            return
        period = claim.payout.partition(".")[0]
        self._note_payout(claim.payout, period)
        shares = [each for (name, _), each in self.closed[period].figures.items() if name == claim.node]
        if not 0 < claim.amount <= sum(max(0, each["points"]) for each in shares):
            violated(f"{claim} is more than the period's shares, {shares}")
        self.times.roster.cases["claims of a period's points"] += 1

    def check_documents(self, tables: Mapping[str, Any], checkpoint: int) -> None:
        """MongoDB has every period that was closed and corrected up to its checkpoint."""
        stored = {each["period"]: each for each in tables["periods"].documents.values()}
        for name, closed in self.closed.items():
            if closed.index > checkpoint:
                continue
            times = [stored[name][key] and ms_of(stored[name][key]) for key in ("from", "until", "closed_at")]
            shares = [each for each in tables["shares"].documents.values() if each["period"] == name]
            found = _summed([(each["node"], part) for each in shares for part in each["parts"]])
            if times != [*closed.span, closed.at_ms] or _by_follower(found) != _by_follower(closed.figures):
                violated(f"the period {closed} is {stored[name]} with {shares} in MongoDB")
            self.times.roster.cases["closed periods in MongoDB"] += 1


def _figures(ledger: Ledger, name: str) -> Figures:
    """Return the measured figures. revisions.py checks what FLEET CORRECT makes of them."""
    period = ledger.periods.named(name)
    assert period is not None
    reader = PeriodReader(ledger, period)
    return _summed(
        [
            (each.id, {key: getattr(part, key) for key in part.__struct_fields__})
            for each in ledger.followers.in_order
            for part in reader.measured(each).parts
        ]
    )


def _summed(parts: list[tuple[str, dict[str, Any]]]) -> Figures:
    found: defaultdict[tuple[str, str], Counter[str]] = defaultdict(Counter)
    for name, part in parts:
        found[name, part["owner"]].update({key: part[key] for key in (*TIMES, "weight_ms", "points")})
    return {key: each for key, each in found.items() if any(each.values())}


def _total(*figures: Counter[str]) -> Counter[str]:
    total: Counter[str] = Counter()
    for each in figures:
        total.update(each)  # unlike +, this keeps negative points
    return total


def _by_follower(figures: Figures) -> dict[str, Counter[str]]:
    return {name: _total(*(it for key, it in figures.items() if key[0] == name)) for name, _ in figures}


def _without_corrections(figures: Figures) -> dict[tuple[str, str], dict[str, int]]:
    return {
        key: {**each, "down_ms": 0, "maintenance_ms": each["down_ms"] + each["maintenance_ms"]}
        for key, each in figures.items()
    }
