"""An operator who changes settings and edits config.yaml, and the check of what the ledger makes of it.

Every edit has a value of its own. So a value from the files takes effect only if a majority has had it, and
at most once: no restart, election, upgrade or restore may repeat it.
"""

from __future__ import annotations

import json
import random
from collections import Counter, defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Any

from super_node.commands import Arguments
from super_node.fleet.shared_settings import due_update, values_of
from super_node.ledger.settings import SettingsFile
from super_node.ledger.state import Ledger
from super_node.machine.machine import Machine
from super_node.settings.shared import shared_values, with_values
from tests.proof.simulation.checker import violated

if TYPE_CHECKING:
    from tests.proof.simulation.simulation import Simulation

KEYS = ("web.title", "web.contact", "payouts.payer_town")
NULL = "null"


@dataclass(slots=True)
class SharedValues:
    """values: of KEYS. edited: the nodes whose file has got a key's value. used: the files' values that have
    taken effect. money: the number of changes of the plan, and whether approval is on."""

    cases: Counter[str]
    values: dict[str, str] = field(default_factory=dict)
    edited: defaultdict[tuple[str, str], set[int]] = field(default_factory=lambda: defaultdict(set))
    used: set[str] = field(default_factory=set)
    money: tuple[int, bool] = (0, False)
    index: int = 0  # of the latest change

    def take(self, machine: Machine, commands: list[Arguments], at_ms: int, members: int) -> None:
        """An entry has carried out these commands. members: the size of the Raft configuration."""
        ledger, index = machine.ledger, machine.applied_index
        asked = [(it[2].decode(), it[3].decode()) for it in commands if it[:2] == [b"SETTINGS", b"SET"]]
        has_files = any(each[0] == b"~SETTINGS" for each in commands)
        for command in commands:
            if command[0] == b"~SETTINGS":
                self._forget_lapsed(json.loads(command[1])["files"], members)
        expected = self.values | {key: value for key, value in asked if key in KEYS}
        found = _values_of(ledger)
        for key in KEYS:
            if found.get(key) != expected.get(key):
                if not has_files:
                    violated(f"a setting changed by itself: after {index} they are {found}, not {expected}")
                self._check_edit(key, found[key], members)
        if found != self.values:
            self.values, self.index = found, index
        self.cases["settings set"] += len(asked)
        money = len(ledger.plans.changes), ledger.requires_approval(at_ms)
        if has_files and not asked and all(each[0] != b"PLAN" for each in commands):
            is_dated = "payouts.approval" not in ledger.settings.values
            if money[0] != self.money[0] or (self.money[1] > money[1] and not is_dated):
                violated(f"the files, which have no plan, change {self.money} to {money} in {index}")
        self.money = money

    def _forget_lapsed(self, files: dict[str, Any], members: int) -> None:
        """A key's values may take effect again once most members' files lack the key, as after a join."""
        for key, value in self.edited:
            if 2 * sum(key not in file["values"] for file in files.values()) > members:
                self.used.discard(value)

    def _check_edit(self, key: str, value: str, members: int) -> None:
        if 2 * len(self.edited[key, value]) <= members:
            violated(f"a minority's files set {key} to {value}: {self.edited[key, value]}")
        if value != NULL and value in self.used:
            violated(f"the files set {key} to {value} again")
        self.used.add(value)
        self.cases["settings changed by the files"] += 1

    def check_restore(self, ledger: Ledger, at_ms: int) -> None:
        """A restored ledger has the settings, and a new file with one key changes only that key."""
        if _values_of(ledger) != self.values:
            violated(f"after a restore the settings are {_values_of(ledger)}, not {self.values}")
        edit = {"web.title": '"restored"'}
        files = {"node-1": SettingsFile("new", edit)}
        update = due_update(ledger, files, {"node-1": "new"}, at_ms, is_restored=True)
        before = values_of(ledger)  # the first update also records the calendar that is in force
        if update is None or before | update.values != before | edit or update.plan:
            violated(f"after a restore, a file with {edit} causes {update}")
        self.cases["settings restored"] += 1


def _values_of(ledger: Ledger) -> dict[str, str]:
    return {key: each.value for key, each in ledger.settings.values.items() if key in KEYS}


class Operator:
    """An edited file takes effect when a fault next restarts its node."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._model = simulation.machines.books.settings
        self._numbers = count()

    def act(self, rng: random.Random) -> None:
        """Set a key or edit some files, until the faults end."""
        simulation = self._simulation
        if simulation.calm:
            return
        simulation.at(simulation.now + rng.uniform(50, 300), partial(self.act, rng))
        key, value = rng.choice(KEYS), json.dumps(f"v{next(self._numbers)}")
        if rng.random() < 0.4:
            self._edit(rng, key, NULL if rng.random() < 0.3 else value)
        elif (node := simulation.any_node(rng)) is not None:
            if rng.random() < 0.2:
                key, value = "payouts.approval", rng.choice(("true", "false", "false"))
            words = f"SETTINGS SET {key} {value}".encode().split()
            simulation.workload.ask(node, [words], True, lambda _: None, lambda: None)

    def _edit(self, rng: random.Random, key: str, value: str) -> None:
        """Edit one node's file, or those of most nodes."""
        nodes = [*self._simulation.nodes.values()]
        for node in rng.sample(nodes, rng.choice((1, len(nodes) - 1, len(nodes)))):
            if shared_values(node.settings).get(key, NULL) != value:
                node.settings = with_values(node.settings, {key: value})
                self._model.edited[key, value].add(node.node_id)

    def files_count(self, healthy: Collection[int]) -> bool:
        """Whether the ledger has agreed on each value with which a majority of the members runs."""
        nodes = self._simulation.nodes
        configuration = self._simulation.members.committed()
        members = [each.id for each in configuration.servers]
        heard = [
            it for it in members if it in healthy and not self._simulation.members.is_lost(it, configuration)
        ]
        running = [process for each in heard if (process := nodes[each].process)]
        votes = Counter(item for each in running for item in shared_values(each.settings).items())
        wanted = {item for item, number in votes.items() if 2 * number > len(members)}
        return any(wanted <= each.machine.ledger.settings.agreed.items() for each in running)
