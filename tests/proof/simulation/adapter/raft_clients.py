"""Simulated RaftClients. Each runs the real Calls and Dispatcher, with streams.py in place of its sockets.

A *resident* lives for the whole schedule. A *visitor* makes a few calls and exits, with or without a Goodbye,
so the nodes lend its sessions again.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from super_node.raft.application.failures import Unavailable
from super_node.raft.application.request import NEVER
from super_node.raft.calls.calls import Call, Calls
from super_node.raft.calls.client_messages import (
    ClientMessage,
    Goodbye,
    Lease,
    Write,
    decode_server_message,
)
from super_node.raft.client.dispatcher import Dispatcher
from super_node.raft.client.handle import RaftClient
from super_node.raft.settings import LimitSettings
from super_node.raft.values.codec import Codec
from tests.proof.simulation.adapter.replicas import Registers
from tests.proof.simulation.adapter.streams import Arrival, Signal, Stream

if TYPE_CHECKING:
    from tests.proof.simulation.adapter.simulation import AdapterSimulation

RESIDENTS = 2
FAULT_CHANCES = (0.005, 0.02, 0.05)  # of a stall, and of a break, each time a stream carries messages
CALLS_EVERY_MS = 90.0  # of the residents together
VISITOR_EVERY_MS = 300.0
LATE_COPY_CHANCE = 0.3  # that a resent batch stalls
REDIAL_MS = (10.0, 150.0)
_CLOSED = Unavailable("CLUSTERDOWN the client is closed")


class _Handle(RaftClient):
    """The public methods, without the thread."""

    def __init__(self, calls: Calls) -> None:
        self._connections = None
        self._simulated_calls = calls

    def _call(self, method: Callable[..., Any], *arguments: object) -> Any:
        return method(self._simulated_calls, *arguments)


class SimulatedClient:
    """One process with a RaftClient. It does what raft/client/connections.py does, and dials every node."""

    def __init__(self, simulation: AdapterSimulation, number: int) -> None:
        self.name = f"client {number}"
        self.is_running = True
        self._simulation = simulation
        self._rng = simulation.plan.stream(f"raft client {number}")
        clock: Any = self
        self._calls = Calls(
            self.name, Codec(Registers), LimitSettings(), clock, self._submit, lambda: None, is_local=False
        )
        self._calls.open()
        self.handle = _Handle(self._calls)
        self._dispatcher = Dispatcher(self._send, self._calls.command_weight)
        self._streams: dict[int, Stream] = {}  # by node id
        self._submitted: list[Call] = []
        self._outboxes: dict[int, list[object]] = {}  # by node id
        self._last_batch = (b"", 0)  # the session and the number of the latest Write
        self._wakes_ms = NEVER
        self._will_dial = False
        self._cut_until: dict[int, float] = {}  # by node id
        self._dial()

    def monotonic_ms(self) -> float:
        """Return the simulation's time. The nodes' clocks run at other rates, and jump."""
        return self._simulation.now

    def close(self) -> None:
        """End all calls, and say goodbye."""
        self._calls.close("is closed")
        for call in self._submitted:
            call.fail(_CLOSED)
        self._dispatcher.give_up_all(_CLOSED)
        for stream in self._streams.values():
            stream.transmit(stream.up, [Goodbye()])
        self.exit()

    def exit(self) -> None:
        """End the process. What it has sent still arrives."""
        self.is_running = False
        for stream in self._streams.values():
            stream.up.end(cuts=False)
            stream.down.end(cuts=True)

    def cut(self, node_id: int, until_ms: float, *, is_silent: bool) -> None:
        """Lose the route to one node. The connection ends, or stays open and delivers nothing meanwhile."""
        self._cut_until[node_id] = until_ms
        stream = self._streams.get(node_id)
        if stream is None:
            return
        if is_silent:
            for pipe in (stream.up, stream.down):
                pipe.stalled_until = max(pipe.stalled_until, until_ms)
        else:
            stream.break_off()

    def _submit(self, call: Call) -> bool:
        self._submitted.append(call)
        self._wake_at(self._simulation.now)
        return True

    def _send(self, node_id: int, message: ClientMessage) -> None:
        self._outboxes.setdefault(node_id, []).append(message)
        if not isinstance(message, Write):
            return
        is_resent = self._last_batch == (message.session, message.number)
        self._last_batch = (message.session, message.number)
        if is_resent and not self._simulation.calm and self._rng.random() < LATE_COPY_CHANCE:
            self._streams[node_id].up.stall()

    def _wake_at(self, when: float) -> None:
        if when < self._wakes_ms:
            self._wakes_ms = when
            self._simulation.at(when, partial(self._wake, when))

    def _wake(self, when: float) -> None:
        if self.is_running and when == self._wakes_ms:
            self._wakes_ms = NEVER
            self._advance()

    def _advance(self) -> None:
        while self._submitted:
            self._dispatcher.submit(self._submitted.pop(0))
        self._wake_at(self._dispatcher.advance(self._simulation.now))

        for node_id, messages in self._outboxes.items():
            stream = self._streams[node_id]
            stream.transmit(stream.up, messages)
        self._outboxes.clear()

    def _arrive(self, stream: Stream, arrival: Arrival) -> None:
        if not self.is_running:
            return
        if isinstance(arrival, Signal):
            del self._streams[stream.node_id]
            self._dispatcher.disconnected(stream.node_id)
            self._dial_later()
        else:
            for payload in arrival:
                message = decode_server_message(payload)
                self._dispatcher.receive(stream.node_id, message, self._simulation.now)
        self._advance()

    def _dial_later(self) -> None:
        if not self._will_dial:
            self._will_dial = True
            self._simulation.at(self._simulation.now + self._rng.uniform(*REDIAL_MS), self._dial)

    def _dial(self) -> None:
        self._will_dial = False
        if not self.is_running:
            return
        for node_id, node in self._simulation.nodes.items():
            if node_id in self._streams:
                continue
            if node.process is None or self._simulation.now < self._cut_until.get(node_id, 0.0):
                self._dial_later()
            else:
                rng = random.Random(self._rng.random())
                self._streams[node_id] = Stream(self._simulation, node.port, rng, self._arrive)
                self._dispatcher.connected(node_id)


class Clients:
    """All RaftClients of a schedule. It also counts the cases that their sessions meet."""

    def __init__(self, simulation: AdapterSimulation) -> None:
        self.residents: list[SimulatedClient] = []
        self._simulation = simulation
        self._rng = simulation.plan.stream("raft clients")
        self.fault_chance = self._rng.choice(FAULT_CHANCES)
        self._started = 0
        self._lent_from: dict[bytes, int] = {}  # by session, the number of its latest Lease
        self._receivers: dict[tuple[bytes, int], int] = {}  # by session and number, the first node to get it

    def start(self) -> None:
        """Start the residents, each with a watch that has to outlast all faults."""
        self.residents = [self._new_client() for _ in range(RESIDENTS)]
        for client in self.residents:
            self._simulation.workload.await_signal(client)
        self._act()
        self._visit()

    def _new_client(self) -> SimulatedClient:
        self._started += 1
        return SimulatedClient(self._simulation, self._started)

    def _act(self) -> None:
        simulation = self._simulation
        every_ms = CALLS_EVERY_MS * (4 if simulation.calm else 1)
        simulation.at(simulation.now + self._rng.expovariate(1 / every_ms), self._act)
        simulation.workload.act_on(self._rng.choice(self.residents), self._rng)

    def _visit(self) -> None:
        simulation = self._simulation
        if simulation.calm:
            return
        simulation.at(simulation.now + self._rng.expovariate(1 / VISITOR_EVERY_MS), self._visit)
        visitor = self._new_client()
        simulation.workload.take_ticket(visitor)
        if self._rng.random() < 0.4:
            simulation.workload.act_on(visitor, self._rng)
        stay_ms = self._rng.choice((60, 200, 600)) * self._rng.uniform(0.5, 1)
        simulation.at(simulation.now + stay_ms, partial(self._leave, visitor))

    def _leave(self, visitor: SimulatedClient) -> None:
        workload = self._simulation.workload
        if self._rng.random() < 0.7:
            self._simulation.cases["clients closed"] += 1
            workload.close(visitor)
        else:
            self._simulation.cases["clients killed"] += 1
            visitor.exit()
            workload.forget(visitor)

    def note_lease(self, lease: Lease) -> None:
        """Record the Lease of a new connection."""
        self._simulation.cases["sessions lent again"] += lease.session in self._lent_from
        self._lent_from[lease.session] = lease.number

    def note_copy(self, write: Write, node_id: int) -> None:
        """Record a Write that a node has received."""
        cases = self._simulation.cases
        first = self._receivers.setdefault((write.session, write.number), node_id)
        cases["batches resent to another node"] += first != node_id
        cases["pages fetched by clients"] += bool(write.received)
        is_late = write.number <= self._lent_from.get(write.session, 0)
        cases["copies received after their session was lent again"] += is_late
