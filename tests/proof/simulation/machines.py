"""What must hold of every machine after every entry: one state at one index, each command once, each value
at its time. The ledger's rules are in tests/proof/simulation/books.py.

The first node to apply an index says what the state is there; the others, and those that come from a snapshot
or apply their log again, must agree: by a cheap print at every index, by the real digest at every 16th.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from super_node.ledger.invariants import check_ledger
from super_node.machine.machine import Machine
from super_node.raft.application.batch import decode_batch
from super_node.raft.core.configuration import decode_configuration
from super_node.raft.core.messages import EntryKind
from super_node.runtime.rules import FIRST
from tests.proof.simulation.books import Books, touched_at
from tests.proof.simulation.checker import violated
from tests.proof.simulation.faults import ServicePlan
from tests.proof.simulation.model import UNKNOWN, Answer, Arguments, Model
from tests.proof.simulation.process import Happenings, SimulatedNode

DIGEST_EVERY = 16
APPENDED = (b"plain", b"once0", b"once1")  # keys of which every client appends its own tags, each once
Print = tuple[Any, ...]
Value = bytes | int | None
Moment = tuple[int, int]
LAST = 1 << 30
NEVER_SET: tuple[Moment, Value] = ((0, LAST), None)


class Machines:
    """Watches all machines of a cluster (tests.proof.simulation.process.Watcher)."""

    def __init__(self, plan: ServicePlan) -> None:
        self.exact = not plan.sessions_expire  # else the model does not know which sessions are gone
        self.model = Model(self.exact)
        self.books = Books(plan.policy, self.exact)
        self.prints: list[Print] = []  # by index, from 1 on
        self.events: list[Happenings] = []
        self.digests: dict[int, str] = {}
        # What a key was from which moment on: an entry, and a command of it (reads may be passed on, and then
        # stand between two); LAST for what the entry has left.
        self.history: dict[bytes, list[tuple[Moment, Value]]] = {}
        self.backup = b""  # the first snapshot
        self.listener: Callable[[str, str], None] = _nobody
        self.rules = FIRST  # of the newest entry that any machine has applied
        self.projected = 0
        self.vouched_for: Callable[[], int] = _zero  # MongoDB's checkpoint
        self._values: dict[bytes, bytes] = {}

    @property
    def last_index(self) -> int:
        """The newest entry that any machine has applied."""
        return len(self.prints)

    def applied(self, node: SimulatedNode, machine: Machine, events: Happenings) -> None:
        """An entry was applied."""
        index, seen = machine.applied_index, print_of(machine)
        if index > len(self.prints):
            self.prints.append(seen)
            self.events.append(events)
            self._first(node, machine, events)
        elif self.prints[index - 1] != seen or self.events[index - 1] != events:
            violated(self._difference(node, index, seen, events))
        touched = touched_at(machine, index)
        for follower in touched:
            sums = follower.earned - follower.penalties - follower.claimed + follower.adjusted
            if follower.balance != sums:
                violated(f"balance of {follower.id} at {node.node_id} after {index}: {follower}")
        if index % DIGEST_EVERY == 0:
            self.compare_digest(node, machine)

    def compare_digest(self, node: SimulatedNode, machine: Machine) -> None:
        """The real digest, which must be everybody's at this index."""
        self._compare(node, machine.applied_index, machine.digest())

    def _compare(self, node: SimulatedNode, index: int, digest: str) -> None:
        if self.digests.setdefault(index, digest) != digest:
            violated(f"the machine of {node.node_id} has another digest at {index}")

    def dumped(self, node: SimulatedNode, machine: Machine, dump: bytes) -> None:
        """What the snapshot is of. A dump ends with the digest."""
        check_ledger(machine.ledger)
        self._compare(node, machine.applied_index, dump[-32:].hex())
        self.backup = self.backup or dump

    def loaded(self, node: SimulatedNode, machine: Machine) -> None:
        """A machine from a snapshot is the one that the snapshot was taken of."""
        index = machine.applied_index
        if index not in self.digests:
            violated(f"{node.node_id} has loaded a machine of {index}, of which no snapshot was taken")
        self.compare_digest(node, machine)
        if self.prints[index - 1] != print_of(machine):
            violated(self._difference(node, index, print_of(machine), self.events[index - 1]))

    def published(self, _node: SimulatedNode, channel: str, payload: str) -> None:
        """What subscribers at a node hear."""
        self.listener(channel, payload)

    def _difference(self, node: SimulatedNode, index: int, seen: Print, events: Happenings) -> str:
        first = self.prints[index - 1]
        if first == seen:
            return f"{node.node_id} hears {events} at {index}, the first node heard {self.events[index - 1]}"
        parts = [f"{a} was {b}" for a, b in zip(seen, first, strict=True) if a != b]
        return f"the machine of {node.node_id} differs at {index}: {'; '.join(parts)}"

    # --- once for every index ---------------------------------------------------------------------------

    def _first(self, node: SimulatedNode, machine: Machine, events: Happenings) -> None:
        index, entry = machine.applied_index, node.applied[-1]
        self.rules = machine.rules
        data = node.applied_configuration
        configuration = decode_configuration(data) if data else node.founding
        if entry.kind != EntryKind.COMMANDS:
            self.books.take(machine, [], self.model.at_ms, configuration)
        else:
            batch = decode_batch(entry.data)
            self.model.apply(index, batch.at_ms, batch.commands)
            self.books.take(machine, self.model.carried_out, self.model.at_ms, configuration)
            for number, (key, between) in enumerate(self.model.changes):
                self._became(key, (index, number), between)
                self._became(key, (index, LAST), machine.kv.values.get(key))
        values = machine.kv.values
        if values != self._values:
            for key in values.keys() | self._values.keys():
                value = values.get(key)
                if value != self._values.get(key):
                    if value is not None and key in APPENDED and has_repeats(value):
                        violated(f"{key!r} at {node.node_id} after {index} has something twice: {value!r}")
                    self._became(key, (index, LAST), value)
            self._values = dict(values)
        if values != self.model.values:
            if self.exact:
                violated(f"after {index} {node.node_id} has {values}, but should have {self.model.values}")
            self.model.values = dict(values)  # the model has carried out a command of an expired session
        for follower in touched_at(machine, index):
            key = b"balance " + follower.id.encode()
            self._became(key, (index, LAST), follower.balance)
        self.books.write(index, machine, events, self.model.at_ms)
        projected = machine.ledger.outbox.projected_index
        if projected > self.projected:
            self.projected = projected
            if projected > self.vouched_for():
                violated(f"{index} drops what is projected up to {projected}: MongoDB has not so much")

    def _became(self, key: bytes, moment: Moment, value: Value) -> None:
        self.history.setdefault(key, [NEVER_SET]).append((moment, value))

    # --- what clients see -------------------------------------------------------------------------------

    def index_of(self, words: Arguments, answer: object) -> int:
        """The entry that carried out a command which a client was answered."""
        index = self.model.applied_at.get(words)
        if index is None:
            violated(f"{words} is answered {answer!r}, but stands nowhere in the log")
        return index

    def refuse(self, words: Arguments) -> None:
        """A client was told that this command, which it sent once, is certainly not executed."""
        if self.exact and words in self.model.applied_at:
            violated(f"{words} is refused, but stands at {self.model.applied_at[words]}")
        self.model.refused.add(words)

    def check_answer(self, words: Arguments, answer: Answer) -> None:
        """The answer is that of the command's one execution."""
        wanted = self.model.answers.get(words, UNKNOWN)
        if self.exact and wanted != UNKNOWN and wanted != answer:
            violated(f"{words} is answered {answer!r}, not {wanted!r}")

    def check_read(self, keys: list[bytes], values: list[Any], floor: int, who: str) -> None:
        """All values held together at one moment since the read began, when clients had seen `floor`."""
        seen = (floor, LAST)
        moments = {seen}
        for key in keys:
            moments.update(moment for moment, _ in self.history.get(key, ()) if moment > seen)
        for moment in moments:
            if all(self._value_at(key, moment) == value for key, value in zip(keys, values, strict=True)):
                return
        history = {key: self.history.get(key, [])[-4:] for key in keys}
        violated(f"stale read {who}: {keys} gave {values}, clients had seen {floor}; {history}")

    def _value_at(self, key: bytes, moment: Moment) -> Value:
        for since, value in reversed(self.history.get(key, ())):
            if since <= moment:
                return value
        return None


def _nobody(_channel: str, _payload: str) -> None:
    pass


def _zero() -> int:
    return 0


def has_repeats(value: bytes) -> bool:
    """Whether something was appended twice."""
    parts = value.split(b";")
    return len(set(parts)) < len(parts)


def print_of(machine: Machine) -> Print:
    """Whatever is cheap to see of the state and likely to differ if the states do."""
    kv, sessions, ledger = machine.kv, machine.sessions, machine.ledger
    newest = next(reversed(sessions.by_name.items()), None)
    opened = ledger.intervals.open
    return (
        machine.applied_term,
        kv.at_ms,
        tuple(kv.values.items()),
        tuple(kv.expiries.items()),
        len(sessions),
        sessions.taken_bytes,
        len(sessions.tombstones),
        newest and (newest[0], newest[1].last_ms, len(newest[1].answers)),
        ledger.intervals.last,
        opened and (opened.number, opened.term, opened.answered, opened.due_at),
        len(ledger.intervals.closed),
        (len(ledger.claims), len(ledger.refused_claims), len(ledger.adjustments)),
        (len(ledger.terms.latest), len(ledger.terms.at_open), len(ledger.terms.checked)),
        (ledger.audit_trail.newest, ledger.fleet_lease),
        (len(ledger.periods.ends), ledger.periods.closed, len(ledger.payout_records)),
        (
            len(ledger.books.journal),
            len(ledger.books.queue),
            len(ledger.books.checked),
            len(ledger.plans.changes),
        ),
        ledger.outbox.projected_index,
        ledger.outbox.bytes,
        tuple(
            (each.id, each.state, each.balance, each.spam, each.timesheet, each.tally)
            for each in touched_at(machine, machine.applied_index)
        ),
    )
