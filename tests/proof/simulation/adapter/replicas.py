"""The user's machine, the simulated node that runs it, and the checks that compare the nodes' machines.

The adapter catches whatever a machine or a hook raises, so these only record, and the checks come afterwards.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator
from typing import Any

from msgspec.structs import replace

from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.core.configuration import decode_configuration
from super_node.raft.core.messages import EntryKind
from super_node.raft.core.state import Role
from super_node.raft.machine.machine import UPGRADE
from super_node.raft.node import RaftNode
from super_node.raft.peers.messages import DigestReport, PeerMessage
from super_node.raft.state_machine import StateMachine
from super_node.raft.version import FIRST_RULES
from super_node.raft.worker.loop import Loop
from tests.proof.chaos.linearizability import MODELS
from tests.proof.simulation.adapter.streams import SimulatedPort
from tests.proof.simulation.checker import violated
from tests.proof.simulation.process import Clock, Happenings, SimulatedNode, StoppingStorage
from tests.support.loop import build_loop

RAISE = "raise"  # the command for which apply() raises
STORED_BYTES = 16  # of a batch's results, so that many results are only in their session's overflow
DIGEST_INTERVAL_MS = 300.0  # the setting allows only whole seconds


class Registers(StateMachine):
    """A command is [number, key, operation, argument], with an operation of the linearizability checker.

    The number is that of the call, or None if the commands of different calls are to be equal."""

    def __init__(self) -> None:
        self.values: dict[str, Any] = {}
        self.commands = 0  # how many were applied
        self.upgrades: list[int] = []  # for each call of upgrade(), how many commands preceded it
        # The number, the position and the log time of the latest commands. This is no part of the state.
        self.unchecked: list[tuple[int | None, int, int]] = []

    def apply(self, command: Any) -> Any:
        number, key, what, argument = command
        self.commands += 1
        self.unchecked.append((number, self.commands, self.log_time_ms))
        if what == RAISE:
            raise LookupError(number)
        self.values[key], result = MODELS[what](self.values.get(key), argument)
        return result

    def query(self, question: Any) -> Any:
        return self.values.get(question)

    def snapshot(self) -> Any:
        return {"values": self.values, "commands": self.commands}

    def restore(self, state: Any) -> None:
        self.values = dict(reversed(state["values"].items()))  # an equal state, so the digest must be equal
        self.commands = state["commands"]


class NewerRegisters(Registers, version=2):
    """Its snapshot has another key, so its digest differs from that of Registers."""

    def upgrade(self, version: int) -> None:
        self.upgrades.append(self.commands)

    def snapshot(self) -> Any:
        return super().snapshot() | {"upgrades": self.upgrades}

    def restore(self, state: Any) -> None:
        super().restore(state)
        self.upgrades = state.get("upgrades", [])


class AdapterNode(SimulatedNode):
    """Its process is a RaftNode(machine=…, on_leadership=…)."""

    has_newer_code = False  # from its next start on
    registers: Registers
    port: SimulatedPort
    _is_unchecked = False  # the last recorded entry was unfinished
    has_run: bool  # this process has finished an iteration
    notices: list[tuple[bool, int]]  # this process' calls of on_leadership, each with its term

    @property
    def name(self) -> str:
        return f"node {self.node_id}"

    @property
    def is_running(self) -> bool:
        return self.process is not None

    @property
    def handle(self) -> RaftNode:
        """The public methods of a process that must be up."""
        assert self.process is not None
        return self.process.node

    def monotonic_ms(self) -> float:
        return self.outside.monotonic_ms()

    def _build(self, rng: random.Random) -> Loop:
        self.newest_rules = FIRST_RULES
        self.registers = NewerRegisters() if self.has_newer_code else Registers()
        self.has_run = False
        self._had_given_up = False
        self.notices = []
        node = RaftNode(
            self.node_id,
            settings=self.settings,
            clock=Clock(self),
            rng=rng,
            machine=self.registers,
            on_leadership=lambda leads: self.notices.append((leads, self.running.state.term)),
        )
        process = build_loop(node, StoppingStorage(self), self.connections, self.founding)
        process.parts.digests._interval_ms = DIGEST_INTERVAL_MS
        if rng.random() < 0.5:
            process.machine.steps.step_ms = 0.0  # each command of an entry takes an iteration
        self._is_unchecked = False
        self.port = SimulatedPort(self, process.application.clients)
        process.application.lifecycle.client_port = self.port
        return process

    def _iterate(self, process: Loop, messages: Iterator[tuple[int, PeerMessage]]) -> None:
        process.node.iterate(messages, process.application.read_clients([]))

    def crash(self, rng: random.Random, *, power_cut: bool) -> None:
        if self.process is not None:
            self.port.break_all()
        super().crash(rng, power_cut=power_cut)

    def look(self) -> None:
        super().look()
        self._record_applied()

    def pause(self, step: str) -> None:
        self._record_applied()
        super().pause(step)

    def _record_applied(self) -> None:
        """Record the entries applied since the last call. A compiled adapter takes no hook for each entry."""
        process = self.process
        if process is None:
            return
        if len(self.applied) < process.machine.applied_index:
            super().look()
            self._is_unchecked = True
        while len(self.applied) < process.machine.applied_index:
            self._record_entry()

        if self._is_unchecked:
            self._is_unchecked = process.machine.is_busy
            self.watcher.applied(self, process.machine, [])

    def _watch_machine(self, machine: ReplicatedMachine) -> None:
        machine.sessions._limits = replace(
            self.scenario.service.limits, forwarded_bytes=STORED_BYTES, overflow_bytes=1 << 20
        )

    def _read_machine(self, data: list[bytes]) -> ReplicatedMachine:
        assert self.process is not None
        return self.process.application.load_machine(data, "the leader", None)

    def end_turn(self) -> float:
        self.has_run = True
        assert self.process is not None
        # A leader that has waited for disk space tells the hook at once, and steps down in its next turn.
        is_leader = self.role is Role.LEADER
        has_given_up = is_leader and self.process.node.status().role != "leader"
        if has_given_up and self._had_given_up:
            violated(f"node {self.node_id} has given up the leadership, but does not step down")
        self._had_given_up = has_given_up

        self.check_notices(leads=is_leader and not has_given_up)
        return super().end_turn()

    def check_notices(self, *, leads: bool) -> None:
        """Check that on_leadership alternates, begins with True, and is up to date."""
        for position, (notice, _term) in enumerate(self.notices):
            if notice != (position % 2 == 0):
                violated(f"on_leadership of {self.node_id} does not alternate: {self.notices}")

        term = self.running.state.term
        last_notice, last_term = self.notices[-1] if self.notices else (False, 0)
        if last_notice != leads or (leads and last_term != term):
            violated(f"on_leadership of {self.node_id} is out of date: term {term}, {self.notices}")


class Replicas:
    """Watches all machines (process.Watcher). The first state seen at an index is the reference."""

    def __init__(self, cases: Counter[str], nodes: dict[int, AdapterNode]) -> None:
        self.has_upgraded = False  # some node has called upgrade()
        self.applied_at: dict[int, int] = {}  # by a command's number, an index at which it was applied
        self._positions: dict[int, int] = {}  # by a command's number, its position among all commands
        self._cases = cases
        self._nodes = nodes
        self._log_times: dict[int, int] = {}  # by a command's position
        self._states: dict[int, tuple[int, dict[str, Any], list[int]]] = {}  # by index
        self._log_times_after: dict[int, int] = {}  # by index
        self._digests: dict[int, str] = {}  # by index

    def applied(self, node: AdapterNode, machine: ReplicatedMachine, _events: Happenings) -> None:
        """Check that the entries have repeated no command, and have led to the other nodes' state."""
        index = machine.applied_index
        for number, position, log_time_ms in node.registers.unchecked:
            self._check_log_time(node, position, log_time_ms)
            if number is None:
                continue
            self.applied_at.setdefault(number, index)
            first = self._positions.setdefault(number, position)
            if position != first:
                violated(f"{node.node_id} applies call {number} twice: as command {first} and {position}")
        node.registers.unchecked.clear()

        if node.registers.upgrades and not self.has_upgraded:
            self.has_upgraded = True
            self._cases["upgrades"] += 1
            self._check_members_are_upgraded(node)
        if machine.is_busy:
            self._cases["looks inside an entry"] += 1
        else:
            self._compare(node, index)

    def _check_log_time(self, node: AdapterNode, position: int, log_time_ms: int) -> None:
        first = self._log_times.setdefault(position, log_time_ms)
        if log_time_ms != first:
            violated(f"log_time_ms differs on {node.node_id} in command {position}: {log_time_ms}, {first}")
        previous = self._log_times.get(position - 1, 1)
        if log_time_ms < previous:
            violated(f"log_time_ms decreases in command {position}: {log_time_ms} after {previous}")

    def _check_members_are_upgraded(self, node: AdapterNode) -> None:
        """Check the members at the upgrade's entry, except one whose addition may have overtaken it."""
        previous = node.founding
        latest = node.founding
        for entry in node.applied:
            if entry.kind == EntryKind.CONFIGURATION:
                previous = latest
                latest = decode_configuration(entry.data)
            elif UPGRADE in entry.data:
                break

        for node_id, member in self._nodes.items():
            if previous.has(node_id) and latest.has(node_id) and not member.has_newer_code:
                violated(f"upgrade() runs although member {node_id} has the older code")

    def dumped(self, node: AdapterNode, machine: ReplicatedMachine, _dump: bytes) -> None:
        """Check the state of which a snapshot is taken."""
        self._cases["snapshots taken"] += 1
        self._compare(node, machine.applied_index)

    def loaded(self, node: AdapterNode, machine: ReplicatedMachine) -> None:
        """Check the state that restore() has left, at a start or from the leader's snapshot."""
        if not node.has_run:
            self._cases["snapshots restored at a start"] += 1
        self._compare(node, machine.applied_index)

    def reported(self, node_id: int, report: DigestReport) -> None:
        """Check a digest that a node sends. The states are equal, so a difference would be a false alarm."""
        self._cases["digests sent"] += 1
        if self._digests.setdefault(report.index, report.digest) != report.digest:
            violated(f"{node_id} reports another digest of an equal state at {report.index}")

    def _compare(self, node: AdapterNode, index: int) -> None:
        registers = node.registers
        if len(registers.upgrades) > 1:
            violated(f"upgrade() runs twice on {node.node_id}: after the commands {registers.upgrades}")

        state = (registers.commands, dict(registers.values), list(registers.upgrades))
        first = self._states.setdefault(index, state)
        if state != first:
            violated(f"the machine of {node.node_id} differs at {index}: {state}, not {first}")

        log_time_ms = self._log_times_after.setdefault(index, registers.log_time_ms)
        if registers.log_time_ms != log_time_ms:
            violated(f"log_time_ms differs on {node.node_id} after entry {index}: {registers.log_time_ms}")
