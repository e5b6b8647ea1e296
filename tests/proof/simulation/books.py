"""The ledger, kept a second time from what it tells: one outcome a turn, nothing paid or fined twice.

Everything here looks at an index once, when the first machine has applied it: that all machines agree is
checked elsewhere (tests/proof/simulation/machines.py).
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field

from ledger.claims import Adjustment, Claim
from ledger.followers import Follower
from ledger.policy import Policy
from machine.machine import Machine
from tests.proof.simulation.checker import violated
from tests.proof.simulation.process import Happenings

Turn = tuple[int, str]  # interval, follower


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
    told is in."""

    policy: Policy
    outcomes: dict[Turn, str] = field(default_factory=dict)
    judged_at: list[tuple[Turn, int]] = field(default_factory=list)
    opened: dict[int, tuple[int, int]] = field(default_factory=dict)
    closed: int = 0
    claims: dict[tuple[str, str], int] = field(default_factory=dict)
    paid: set[tuple[str, str]] = field(default_factory=set)
    sums: defaultdict[str, Sums] = field(default_factory=lambda: defaultdict(Sums))
    acknowledged: set[Turn] = field(default_factory=set)
    bans: int = 0
    pieces: int = 0
    excused: dict[int, bool] = field(default_factory=dict)  # by interval, as its ~CLOSE has it

    def write(self, index: int, machine: Machine, commands: list[list[bytes]], events: Happenings) -> None:
        """The entry at index was applied."""
        for words in commands:
            self.pieces += words[0] == b"~PIECE"
            if words[0] == b"~CLOSE":
                self._close(machine, int(words[1]), no_quorum=words[3] == b"1")
        for channel, payload in events:
            if channel.startswith("rewards:"):
                if payload.startswith("warning"):
                    continue
                number, outcome, delta, _balance = payload.split()
                self._outcome(index, (int(number), channel[8:]), outcome, int(delta))
            elif channel == "turns":
                self._open(index, machine, int(payload.split()[0]))
            elif payload.startswith("banned"):
                self.bans += 1
        state = machine.ledger
        for row in reversed(state.outbox.rows):
            if row.applied_index != index:
                break
            if isinstance(row, Adjustment):
                self.sums[row.node].adjusted += row.amount
            elif isinstance(row, Claim):
                self._claim(index, row)
        for each in touched_at(machine, index):
            sums = self.sums[each.id]
            if Sums(each.earned, each.penalties, each.claimed, each.adjusted) != sums:
                violated(f"after {index} the sums of {each.id} are {each}, but its outcomes give {sums}")

    def _claim(self, index: int, claim: Claim) -> None:
        key = (claim.node, claim.id)
        if key in self.paid:
            violated(f"claim {key} is paid at {self.claims[key]} and answered again at {index}")
        self.claims[key] = index
        sums = self.sums[claim.node]
        if claim.accepted:
            self.paid.add(key)
            sums.claimed += claim.amount
        else:
            sums.penalties += self.policy.penalty

    def _open(self, index: int, machine: Machine, number: int) -> None:
        if number in self.opened:
            violated(f"interval {number} is opened at {self.opened[number][0]} and at {index}")
        self.opened[number] = (index, machine.applied_term)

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
        wanted = {"hit": self.policy.reward, "missed": -self.policy.penalty}.get(outcome, 0)
        sums.earned += self.policy.reward if outcome == "hit" else 0
        sums.penalties += self.policy.penalty if outcome == "missed" else 0
        if delta != wanted:
            violated(f"the turn {turn} at {index} is {outcome}, and gives {delta}")
        if outcome == "missed" and self.excused[number]:
            violated(f"the turn {turn} at {index} counts as missed, though it is excused")
        if turn in self.acknowledged and outcome != "hit":
            violated(f"the report of {turn} was acknowledged, but at {index} its turn is {outcome}")

    def judged_between(self, after: int, upto: int) -> list[tuple[Turn, int]]:
        """The turns whose outcomes stand in the entries from after + 1 to upto, with their entries."""
        return [each for each in self.judged_at if after < each[1] <= upto]

    def acknowledge(self, turn: Turn) -> None:
        """A follower was told that its report is in."""
        self.acknowledged.add(turn)
        if self.outcomes.get(turn, "hit") != "hit":
            violated(f"the report of {turn} is acknowledged, but its turn was {self.outcomes[turn]}")


def touched_at(machine: Machine, index: int) -> list[Follower]:
    """The followers whose rows the entry at index has changed."""
    return [each for each in machine.ledger.followers.in_order if each.applied_index == index]
