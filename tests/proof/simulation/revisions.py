"""Corrections of closed periods, withdrawals and erasures: who sends them, and what they must leave behind.

The audit trail tells which commands were accepted. office.py checks the withdrawal of an excuse.
"""

from __future__ import annotations

import json
import random
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, NamedTuple

from super_node.commands import Arguments
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.money.shares import PeriodReader
from super_node.ledger.state import Ledger
from super_node.machine.machine import Machine
from tests.proof.simulation.checker import violated
from tests.proof.simulation.money import CURRENCY, Money
from tests.proof.simulation.office import GUEST, OWNERS
from tests.proof.simulation.periods import Periods

if TYPE_CHECKING:
    from tests.proof.simulation.simulation import Simulation


class Correction(NamedTuple):
    follower: str
    period: str
    weight: int
    owner: str


@dataclass(slots=True)
class Revisions:
    """sent, in_force: by id. erased: the log index of each owner's erasure. index: of the latest change."""

    periods: Periods
    money: Money
    sent: dict[str, Correction] = field(default_factory=dict)
    accepted: set[str] = field(default_factory=set)
    in_force: dict[str, Correction] = field(default_factory=dict)
    erased: dict[str, int] = field(default_factory=dict)
    audited: int = 0
    index: int = 0
    _payouts: dict[str, str] = field(default_factory=dict)  # before the newest entry, by period

    def take(self, words: Arguments) -> None:
        """A command is carried out or refused."""
        if words[:2] == [b"FLEET", b"CORRECT"]:
            key, name, period, _reason, _, weight, _, owner = (each.decode() for each in words[2:])
            self.sent[key] = Correction(name, period, int(weight), owner)

    def write(self, machine: Machine) -> None:
        """An entry is applied, and its periods and money are checked."""
        trail = machine.ledger.audit_trail
        for entry in trail.entries[self.audited :]:
            new = json.loads(entry.new)
            if entry.action == AuditAction.OWNER_ERASE:
                self._erase(machine, entry.owner or "")
            elif entry.action in ("correct", "withdraw") and new["id"] in self.sent:
                self._change(entry.action, new["id"])
                self.index = machine.applied_index
        if self.audited != trail.newest:
            self.compare(machine.ledger, f"after {machine.applied_index}")
        self.audited = trail.newest
        self._payouts = dict(self.periods.payouts)

    def _change(self, action: str, key: str) -> None:
        correction = self.sent[key]
        payout = self._payouts.get(correction.period)
        if payout and payout not in self.periods.undone:
            violated(f"{action} {correction} changes a period that has the payout {payout}")
        if action == "withdraw":
            del self.in_force[key]
        elif key in self.accepted:
            violated(f"the correction {key} is recorded twice")
        else:
            self.accepted.add(key)
            self.in_force[key] = correction
        self.money.cases[f"periods: {action}"] += 1

    def _erase(self, machine: Machine, owner: str) -> None:
        if self.money.owed(owner):
            violated(f"{owner} is erased with a balance of {self.money.owed(owner)}")
        if f"{owner}@".encode() in b"".join(machine.dump()):
            violated(f"a snapshot has an address of the erased owner {owner}")
        self.erased[owner] = machine.applied_index
        self.money.cases["owners erased"] += 1

    def compare(self, ledger: Ledger, when: str) -> None:
        """The latest correction in force decides a follower's weight and owner, and changes no time."""
        latest = {each[:2]: each for each in self.in_force.values()}
        for name, period_name in sorted({self.sent[key][:2] for key in self.accepted}):
            period = ledger.periods.named(period_name)
            if period is None or period.expired_at:
                continue
            reader, follower = PeriodReader(ledger, period), ledger.known(name)
            found, wanted = (
                [(it.enrolled_ms, it.up_ms, it.weight_ms, it.owner) for it in each.parts if it.enrolled_ms]
                for each in (reader.figures(follower), reader.measured(follower))
            )
            if last := latest.get((name, period_name)):
                wanted = [(ms, up_ms, ms * last.weight, last.owner) for ms, up_ms, _, _ in wanted]
            if found != wanted:
                violated(f"{when} the corrected figures of {name} in {period_name} are {found}, not {wanted}")

    def check_documents(self, text: str, checkpoint: int) -> None:
        """text: MongoDB's owners and audit trail."""
        for owner, index in self.erased.items():
            if index <= checkpoint and f"{owner}@" in text:
                violated(f"MongoDB has an address of the erased owner {owner}")


class Reviser:
    """Works as long as the cashier does, and sends each correction and withdrawal twice."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._books = simulation.machines.books
        self._numbers = count()

    def act(self, rng: random.Random) -> None:
        simulation = self._simulation
        if simulation.cashier.is_closed:
            return
        pause_ms = rng.uniform(0.3, 0.9) * simulation.scenario.service.policy.interval_ms
        simulation.at(simulation.now + pause_ms, partial(self.act, rng))
        lines = self._erase(rng) if rng.random() < 0.15 else 2 * (self._withdraw(rng) + self._correct(rng))
        if lines and (node := simulation.any_node(rng)) is not None:
            commands = [line.encode().split() for line in lines]
            simulation.workload.ask(node, commands, True, lambda _replies: None, lambda: None)

    def _correct(self, rng: random.Random) -> list[str]:
        closed = [*self._books.periods.closed.items()][-2:]
        shares = [f"{name} {period}" for period, each in closed for name, _ in each.figures]
        if not shares:
            return []
        values = f"WEIGHT {rng.choice((0, 1, 7))} OWNER {rng.choice(OWNERS)}"
        return [f"FLEET CORRECT fix{next(self._numbers)} {rng.choice(shares)} typo {values}"]

    def _withdraw(self, rng: random.Random) -> list[str]:
        known = [(key, each.follower) for key, each in self._books.revisions.in_force.items()][-2:]
        known += self._books.office.excuses[-2:]
        return [f"FLEET WITHDRAW {key} {name} mistake" for key, name in known if rng.random() < 0.4]

    def _erase(self, rng: random.Random) -> list[str]:
        """A guest has no service, but may be owed a bonus."""
        guest = f"{GUEST}{next(self._numbers)}"
        lines = [f"OWNER SET {guest} EMAIL {guest}@{host}.example.org" for host in ("old", "new")]
        if rng.random() < 0.3:
            lines.append(f"MONEY ADJUST {guest} 5.00 {CURRENCY} agreed {guest}")
        waiting = [each for each in self._books.office.guests if each not in self._books.revisions.erased]
        return [*lines, f"OWNER ERASE {rng.choice([guest, *waiting[-2:]])}"]
