"""The connections between simulated RaftClients and nodes, and the node's side of them.

Like TCP, a stream delivers its messages in order and at most once. It may delay them, stall without notice,
or break. Each end learns of a break at its own time, so a node may receive a write long after its client has
sent another copy elsewhere, or has exited.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from super_node.raft.application.request import Request
from super_node.raft.calls.client_messages import Reply, ServerMessage, Write, decode_client_message
from super_node.raft.client_service.client_port import ClientPort
from super_node.raft.client_service.clients import Client, ClientService, Link

if TYPE_CHECKING:
    from tests.proof.simulation.adapter.replicas import AdapterNode
    from tests.proof.simulation.adapter.simulation import AdapterSimulation

LONGEST_STALL_MS = 1500.0
LOST_REPLY_FACTOR = 3  # a stream breaks this much more often directly before the reply to a write


class Signal(Enum):
    """What a stream delivers besides messages."""

    OPENED = auto()
    ENDED = auto()


Arrival = list[bytes] | Signal


class Pipe:
    """One direction of a stream."""

    def __init__(self, stream: Stream, deliver: Callable[[Stream, Arrival], None]) -> None:
        self.stalled_until = 0.0
        self._stream = stream
        self._deliver = deliver
        self._last_arrival = 0.0
        self._has_ended = False
        self._is_cut = False  # the messages that are under way are lost

    def send(self, arrival: Arrival) -> None:
        """Deliver it after everything that was sent earlier, unless the pipe has ended."""
        if self._has_ended:
            return
        simulation = self._stream.simulation
        delay_ms = self._stream.rng.uniform(*simulation.faults.delay_ms)
        self._last_arrival = max(simulation.now + delay_ms, self.stalled_until, self._last_arrival + 1e-6)
        simulation.at(self._last_arrival, partial(self._arrive, arrival))

    def stall(self) -> None:
        """Hold back what is sent from now on."""
        stall_ms = self._stream.rng.choice((0.05, 0.3, 1.0)) * self._stream.rng.uniform(0, LONGEST_STALL_MS)
        self.stalled_until = max(self.stalled_until, self._stream.simulation.now + stall_ms)

    def end(self, *, cuts: bool) -> None:
        """Let the receiver learn of the end. If `cuts`, it receives no further message."""
        self._is_cut |= cuts
        self.send(Signal.ENDED)
        self._has_ended = True

    def _arrive(self, arrival: Arrival) -> None:
        if isinstance(arrival, Signal) or not self._is_cut:
            self._deliver(self._stream, arrival)


class Stream(Link):
    """One connection. deliver(stream, arrival) is its client's end."""

    def __init__(
        self,
        simulation: AdapterSimulation,
        port: SimulatedPort,
        rng: random.Random,
        deliver: Callable[[Stream, Arrival], None],
    ) -> None:
        self.simulation = simulation
        self.node_id = port.node.node_id
        self.rng = rng
        self.up = Pipe(self, port.arrive)
        self.down = Pipe(self, deliver)
        self.outbox: list[ServerMessage] = []  # until the node flushes
        self.write_ids: set[int] = set()  # the request ids of the writes that the node has received
        self._is_broken = False
        port.streams[self] = None
        self.up.send(Signal.OPENED)

    def send(self, message: ServerMessage) -> None:
        self.outbox.append(message)

    def is_congested(self) -> bool:
        return self.simulation.now < self.down.stalled_until

    def transmit(self, pipe: Pipe, messages: list[object]) -> None:
        """Send the messages in one piece. The stream may stall before that, or break afterwards."""
        simulation = self.simulation
        chance = 0.0 if simulation.calm or self._is_broken else simulation.clients.fault_chance
        if self.rng.random() < chance:
            simulation.cases["streams stalled"] += 1
            pipe.stall()

        has_result = any(isinstance(sent, Reply) and sent.request_id in self.write_ids for sent in messages)
        if has_result and self.rng.random() < LOST_REPLY_FACTOR * chance:
            simulation.cases["streams broken between a write and its reply"] += 1
            self.break_off()

        pipe.send([msgspec.msgpack.encode(message) for message in messages])
        if self.rng.random() < chance:
            simulation.cases["streams broken"] += 1
            self.break_off()

    def break_off(self) -> None:
        """End both directions. Each may lose the messages under way, and may stay silent for a while."""
        self._is_broken = True
        for pipe in (self.up, self.down):
            if not self.simulation.calm and self.rng.random() < 0.2:
                pipe.stall()
            pipe.end(cuts=self.rng.random() < 0.5)


class SimulatedPort(ClientPort):
    """Takes the place of the ClientPort of one process, without its sockets."""

    def __init__(self, node: AdapterNode, service: ClientService) -> None:
        self.node = node
        self.streams: dict[Stream, None] = {}  # all whose end the process has not read
        self._service = service
        self._clients: dict[Stream, Client] = {}
        self._arrived: list[tuple[Stream, Arrival]] = []

    def arrive(self, stream: Stream, arrival: Arrival) -> None:
        """Keep it for the next iteration, and wake the node."""
        if stream not in self.streams:
            return
        self._arrived.append((stream, arrival))
        self.node.connections.woken = True
        stream.simulation.wake(stream.simulation.hosts[stream.node_id])

    def read(self, _events: object) -> list[Request]:
        """Return the new requests. A ProtocolViolation fails the schedule, since all clients are correct."""
        arrived = self._arrived
        self._arrived = []
        requests: list[Request] = []
        for stream, arrival in arrived:
            if arrival is Signal.OPENED:
                self._clients[stream] = self._service.connect(stream)
                stream.simulation.clients.note_lease(self._clients[stream].lease)
            elif arrival is Signal.ENDED:
                del self.streams[stream]
                self._service.disconnect(self._clients.pop(stream))
            else:
                requests += self._receive(stream, arrival)
        return requests

    def _receive(self, stream: Stream, payloads: list[bytes]) -> list[Request]:
        requests: list[Request] = []
        for payload in payloads:
            message = decode_client_message(payload)
            if isinstance(message, Write):
                stream.write_ids.add(message.request_id)
                stream.simulation.clients.note_copy(message, stream.node_id)
            request = self._service.receive(self._clients[stream], message)
            if request is not None:
                requests.append(request)
        return requests

    def flush(self, _now: float) -> None:
        """Send the queued messages. The process may die before each client's."""
        for stream in list(self._clients):
            if stream.outbox:
                self.node.pause("message")
                messages: list[object] = list(stream.outbox)
                stream.outbox.clear()
                stream.transmit(stream.down, messages)

    def close(self) -> None:
        """Send the last replies, and end all streams."""
        self.flush(0.0)
        self.break_all()

    def break_all(self) -> None:
        """End all streams, as the death of the process does."""
        for stream in self.streams:
            stream.break_off()
        self.streams.clear()
        self._clients.clear()
        self._arrived.clear()
