"""The ledger, kept a second time from what it tells: one outcome a turn, nothing paid or fined twice.

Everything here looks at an index once, when the first machine has applied it: that all machines agree is
checked elsewhere (tests/proof/simulation/machines.py).
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field, replace
from itertools import takewhile

from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.points.claims import Adjustment, Claim, PayoutClaim
from super_node.ledger.points.policy import Policy
from super_node.machine.machine import Machine
from super_node.raft.core.configuration import Configuration
from tests.proof.simulation.checker import violated
from tests.proof.simulation.money import Money
from tests.proof.simulation.office import Office
from tests.proof.simulation.periods import Periods
from tests.proof.simulation.process import Happenings
from tests.proof.simulation.revisions import Revisions
from tests.proof.simulation.roster import Roster, Standing
from tests.proof.simulation.shared_settings import SharedValues
from tests.proof.simulation.terms import Agreements
from tests.proof.simulation.times import Times
from tests.proof.simulation.verdicts import Verdicts

Turn = tuple[int, str]  # interval, follower
CROWD = 10  # turns, from which on many misses excuse each other


@dataclass(slots=True)
class Sums:
    """What a follower must have earned, been fined and claimed, and what was adjusted."""

    earned: int = 0
    penalties: int = 0
    claimed: int = 0
    adjusted: int = 0


@dataclass(slots=True)
class Books:
    """outcomes: by turn, for ever. opened: interval -> (index, term). closed: how many were. claims: by
    follower and id, where last; paid: those that were accepted. acknowledged: turns whose report a client was
    told is in; reported: those with one in the log. judging: outcomes and deltas of the open interval;
    measured: what the timesheets show of its turns. in_ban: the turns of followers that were banned at ~OPEN.
    exact: the model knows which commands are carried out."""

    policy: Policy
    exact: bool
    outcomes: dict[Turn, str] = field(default_factory=dict)
    judged_at: list[tuple[Turn, int]] = field(default_factory=list)
    opened: dict[int, tuple[int, int]] = field(default_factory=dict)
    closed: int = 0
    summed_up: int = 0  # the newest interval whose turns are all judged
    claims: dict[tuple[str, str], int] = field(default_factory=dict)
    paid: set[tuple[str, str]] = field(default_factory=set)
    sums: defaultdict[str, Sums] = field(default_factory=lambda: defaultdict(Sums))
    acknowledged: set[Turn] = field(default_factory=set)
    bans: int = 0
    pieces: int = 0
    rules_before: int = 1  # the version before the newest entry
    excused: dict[int, bool] = field(default_factory=dict)  # by interval, as its ~CLOSE has it
    reported: set[Turn] = field(default_factory=set)
    judging: dict[str, tuple[str, int]] = field(default_factory=dict)
    measured: dict[str, str] = field(default_factory=dict)
    in_ban: set[Turn] = field(default_factory=set)
    terms: Agreements = field(init=False)
    roster: Roster = field(init=False)
    times: Times = field(init=False)
    office: Office = field(init=False)
    periods: Periods = field(init=False)
    money: Money = field(init=False)
    revisions: Revisions = field(init=False)
    settings: SharedValues = field(init=False)
    verdicts: Verdicts = field(default_factory=Verdicts)
    before: dict[str, Standing] = field(default_factory=dict)  # the banned and gone ones, before the entry
    absent: set[str] = field(default_factory=set)  # those of them that can have no turns

    def __post_init__(self) -> None:
        self.terms = Agreements(self.policy.interval_ms, self.policy.turn_every)
        self.roster = Roster(self.verdicts.cases)
        self.times = Times(self.roster, self.terms)
        self.office = Office(self.terms, self.roster, self.times)
        self.periods = Periods(self.times)
        self.money = Money(self.office, self.verdicts.cases)
        self.revisions = Revisions(self.periods, self.money)
        self.settings = SharedValues(self.verdicts.cases)

    def take(
        self, machine: Machine, commands: list[list[bytes]], at_ms: int, configuration: Configuration
    ) -> None:
        """An entry has carried out these commands, under this configuration."""
        last = len(self.opened)
        self.rules_before = self.terms.rules
        self.roster.begin_entry(unclear=not self.exact and any(each[0] == b"~ONCE" for each in commands))
        for words in filter(None, (self.office.take(each, at_ms) for each in commands)):
            self.pieces += words[0] == b"~PIECE"
            if words[0] == b"~CLOSE":
                self._close(machine, int(words[1]), no_quorum=words[3] == b"1")
                self.verdicts.close(words, configuration.voters, self.terms.rules)
                self.verdicts.in_window = self.terms.probed_in_windows(int(words[1]), self.verdicts.delays)
            elif words[:2] == [b"FOLLOWER", b"REPORT"]:
                self.reported.add((int(words[3]), words[2].decode()))
            if words[0] in (b"~CLOSE", b"~PIECE") and last in machine.ledger.intervals.closed:
                self.terms.open = None
            self.terms.take(words, at_ms)
            self.roster.take(words, at_ms, self.terms.rules)
            self.times.take(words, at_ms, machine.ledger.timeline.began)
            self.periods.take(words, at_ms, is_unused=machine.ledger.is_unused)
            self.money.take(words)
            self.revisions.take(words)
        self.settings.take(machine, commands, at_ms, len(configuration.servers))
        if any(words[0] in (b"FOLLOWER", b"~BY") for words in commands):
            self.terms.compare(machine)
        self.office.compare(machine.ledger, machine.applied_index)

    def write(self, index: int, machine: Machine, events: Happenings, at_ms: int) -> None:
        """The entry at index was applied, and its commands are taken."""
        judged = len(self.judged_at)
        for channel, payload in events:
            if channel.startswith("rewards:"):
                if payload.startswith("warning"):
                    continue
                number, outcome, delta, _balance = payload.split()
                self._outcome(index, (int(number), channel[8:]), outcome, int(delta))
            elif channel == "turns":
                self._open(index, machine, int(payload.split()[0]))
            elif payload.startswith(("banned", "joined", "pardoned", "left")):
                self._hear(payload, at_ms)
        state, touched = machine.ledger, touched_at(machine, index)
        if touched or self.roster.named:
            self._timesheet(machine, touched, at_ms, {turn[1] for turn, _ in self.judged_at[judged:]})
        if summary := state.intervals.closed.get(self.summed_up + 1):
            self._sum_up(summary)
        self.periods.note_undone(state)
        for row in reversed(state.outbox.rows):
            if row.applied_index != index:
                break
            if isinstance(row, Adjustment):
                self.sums[row.node].adjusted += row.amount
            elif isinstance(row, Claim):
                self._claim(index, row)
        for each in touched:
            sums = self.sums[each.id]
            if Sums(each.earned, each.penalties, each.claimed, each.adjusted) != sums:
                violated(f"after {index} the sums of {each.id} are {each}, but its outcomes give {sums}")
            self.periods.note_points(each.id, at_ms, sums.earned - sums.penalties + sums.adjusted)
        self.periods.write(state, index, events, at_ms)
        self.money.write(state, index, at_ms)
        self.revisions.write(machine)

    def _hear(self, payload: str, at_ms: int) -> None:
        if payload.startswith("banned"):
            self.bans += 1
            self.times.reschedule(payload.split()[1])
        self.roster.hear(payload, at_ms)

    def _timesheet(self, machine: Machine, touched: list[Follower], at_ms: int, judged: set[str]) -> None:
        """Check the followers' states and time after an entry. judged: whose turns the entry has judged."""
        roster, index = self.roster, machine.applied_index
        for follower in machine.ledger.followers.in_order:
            roster.compare(follower, index)
        rows = takewhile(lambda row: row.applied_index == index, reversed(machine.ledger.outbox.rows))
        claimed = {row.node for row in rows if isinstance(row, Claim)}
        for follower in touched:
            name = follower.id
            # A check that is set or removed in this entry decides whether a banned follower is absent.
            unclear = not {b"CHECK", b"OFF", b"SET"}.isdisjoint(roster.named.get(name, ()))
            absent = name in self.absent and (self.before[name].gone or not unclear)
            measured = self.times.count(
                follower, at_ms, absent=absent, judged=name in judged, claimed=name in claimed
            )
            if measured:
                self.measured[name] = measured
            if self.times.began and name in self.before and self.before[name].is_banned:
                self._check_ban(name, at_ms, judged=name in judged)
        self.before = {
            name: replace(each) for name, each in roster.standings.items() if each.gone or each.is_banned
        }
        self.absent = {
            name for name, each in self.before.items() if each.gone or not self.terms.is_probed(name)
        }

    def _check_ban(self, name: str, at_ms: int, *, judged: bool) -> None:
        """A probed follower's ban ends exactly when the cooldown is over and a probe passes, unless an admin
        ends it. After LEAVE the cooldown is enough, and the follower stays away."""
        before, now, verbs = self.before[name], self.roster.standings[name], self.roster.named.get(name, [])
        cases, served = self.verdicts.cases, before.has_served(at_ms)
        if before.gone and not verbs:
            swept = self.times.closed_at[-1:] == [at_ms] and served
            if not now.gone or (swept and now.is_banned) or not (served or now.is_banned):
                violated(f"{name} sent LEAVE in its ban, and has {now} at {at_ms}")
            cases["bans that ended in left"] += not now.is_banned
        elif name not in self.absent and {b"JOIN", b"REPORT"}.issuperset(verbs):
            probed = judged and (len(self.times.closed_at), name) in self.in_ban
            measured, is_back = self.measured.get(name), name in self.roster.admitted
            if is_back and not (served and probed and measured in ("up", None)):
                violated(f"the ban of {name} ends at {at_ms} without a passed probe after {before}")
            if served and probed and measured == "up" and not is_back:
                violated(f"{name} has passed a probe at {at_ms} after its cooldown, and is still banned")
            cases["bans ended by a probe"] += is_back

    def _claim(self, index: int, claim: Claim) -> None:
        key = (claim.node, claim.id)
        if key in self.paid:
            violated(f"claim {key} is paid at {self.claims[key]} and answered again at {index}")
        self.claims[key] = index
        if isinstance(claim, PayoutClaim):
            self.periods.claim(claim)
        sums = self.sums[claim.node]
        if claim.accepted:
            self.paid.add(key)
            sums.claimed += claim.amount
        else:
            # The entry may have raised the rules before or after the claim.
            fines = {
                self.policy.penalty if rules < 14 else 0 for rules in (self.rules_before, self.terms.rules)
            }
            if claim.penalty not in fines:
                violated(f"claim {key} costs {claim.penalty} at {index}")
            sums.penalties += claim.penalty

    def _open(self, index: int, machine: Machine, number: int) -> None:
        if number in self.opened:
            violated(f"interval {number} is opened at {self.opened[number][0]} and at {index}")
        self.opened[number] = (index, machine.applied_term)
        self.in_ban.update((number, name) for name in self.roster.banned)

    def _close(self, machine: Machine, number: int, *, no_quorum: bool) -> None:
        """Silence is excused if the leader has changed, or says that its quorum was away."""
        changed = self.opened.get(number, (0, machine.applied_term))[1] != machine.applied_term
        self.excused.setdefault(number, changed or no_quorum)

    def _outcome(self, index: int, turn: Turn, outcome: str, delta: int) -> None:
        number, follower = turn
        if turn in self.outcomes:
            violated(f"the turn {turn} has the outcome {self.outcomes[turn]}, and at {index} {outcome}")
        if not self.outcomes or next(reversed(self.outcomes))[0] != number:
            self.closed += 1
        self.outcomes[turn] = outcome
        self.judged_at.append((turn, index))
        sums = self.sums[follower]
        weight = self.terms.opened[number].of(follower).weight
        wanted = {"hit": self.policy.reward, "missed": -self.policy.penalty}.get(outcome, 0) * weight
        sums.earned += max(wanted, 0)
        sums.penalties -= min(wanted, 0)
        self.judging[follower] = outcome, wanted
        self._count(turn, outcome)
        if delta != wanted:
            violated(f"the turn {turn} at {index} is {outcome}, and gives {delta}")
        if outcome == "missed" and self.excused[number]:
            violated(f"the turn {turn} at {index} counts as missed, though it is excused")
        if turn in self.in_ban and (outcome != "excused" or not self.times.began or self._needs_report(turn)):
            violated(f"the turn {turn} at {index} is {outcome}, though its follower was banned")
        if not self._needs_report(turn):
            return
        if turn in self.acknowledged and outcome != "hit":
            violated(f"the report of {turn} was acknowledged, but at {index} its turn is {outcome}")
        if outcome == "hit" and turn not in self.reported and follower in self.terms.latest:
            violated(f"the turn {turn} is paid at {index}, with neither a check nor a report")

    def _needs_report(self, turn: Turn) -> bool:
        opened, name = self.terms.opened[turn[0]], turn[1]
        return not (name.startswith("node-") or opened.of(name).url or opened.away(name))

    def _count(self, turn: Turn, outcome: str) -> None:
        opened, name, cases = self.terms.opened[turn[0]], turn[1], self.verdicts.cases
        weight = opened.of(name).weight
        if outcome != "excused" and name in self.terms.latest:
            cases["turns with a weight"] += weight > 1
            cases["turns whose weight changed meanwhile"] += weight != self.terms.latest[name].weight
        if outcome != "hit" and opened.tested(name):
            cases["checked turns reported in vain"] += turn in self.reported

    def _sum_up(self, summary: ClosedInterval) -> None:
        """The last turn of an interval is judged."""
        number, deltas = summary.number, [delta for _, delta in self.judging.values()]
        outcomes = {name: outcome for name, (outcome, _) in self.judging.items()}
        counts = [*map([*outcomes.values()].count, ("hit", "missed", "excused"))]
        sums = [sum(max(each, 0) for each in deltas), sum(max(-each, 0) for each in deltas)]
        told = [summary.answered, summary.missed, summary.excused, summary.earned, summary.penalties]
        if told != counts + sums:
            violated(f"the summary is not the sum of its outcomes: {summary}, {self.judging}")
        paid = {name: outcome for name, outcome in outcomes.items() if (number, name) not in self.in_ban}
        self.verdicts.cases["turns in a ban"] += len(outcomes) - len(paid)
        lenient, opened = self.excused[number] or len(paid) >= CROWD, self.terms.opened[number]
        self.verdicts.judge(number, opened, paid, lenient=lenient)
        for name, measured in self.measured.items():
            self._check_measured((number, name), measured, outcomes)
        self.verdicts.measure(number, opened, self.measured, outcomes)
        self.times.check_lag(number)
        self.summed_up, self.judging, self.measured = number, {}, {}

    def _check_measured(self, turn: Turn, measured: str, outcomes: dict[str, str]) -> None:
        """A paid turn is uptime and a fined turn is downtime. A missing report that is excused is downtime
        only if the cluster could receive reports, and the service has not just lost its check."""
        number, name = turn
        if outcomes[name] == "hit" and self._needs_report(turn) and not self.terms.is_probed(name):
            self.terms.awaited.discard(name)
        wanted = {"hit": "up", "missed": "down"}.get(outcomes[name])
        if wanted is None and self._needs_report(turn):
            if self.excused[number]:
                wanted = "unmeasured"
            elif name not in self.terms.awaited and any(
                each == "hit" and self._needs_report((number, other)) for other, each in outcomes.items()
            ):
                wanted = "down"
        if wanted not in (None, measured):
            violated(f"the turn {turn} is {outcomes[name]}, and its time is {measured}")

    def since(self, number: int, name: str) -> set[str]:
        """The outcomes of the follower's turns after this interval, except those in a ban."""
        turns = ((each + 1, name) for each in range(number, len(self.opened)))
        return {self.outcomes[turn] for turn in turns if turn in self.outcomes and turn not in self.in_ban}

    def judged_between(self, after: int, upto: int) -> list[tuple[Turn, int]]:
        """The turns whose outcomes stand in the entries from after + 1 to upto, with their entries."""
        return [each for each in self.judged_at if after < each[1] <= upto]

    def acknowledge(self, turn: Turn) -> None:
        """A follower was told that its report is in."""
        self.acknowledged.add(turn)
        if self.outcomes.get(turn, "hit") != "hit" and self._needs_report(turn):
            violated(f"the report of {turn} is acknowledged, but its turn was {self.outcomes[turn]}")


def touched_at(machine: Machine, index: int) -> list[Follower]:
    """The followers whose rows the entry at index has changed."""
    return [each for each in machine.ledger.followers.in_order if each.applied_index == index]
