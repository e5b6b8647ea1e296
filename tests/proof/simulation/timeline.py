"""A simulated cluster's story as text, one column per node.

        ms   step  1                                 2
     208.4     31  |                                 candidate t1 vote 2 log 0.0 c0
     210.9     36  <2 vote? t1 0.0                   :

A line tells what a node has become, or what has reached it. The other columns show what the others are:
| follower, : candidate, # leader, nothing: it is down.
"""

from __future__ import annotations

from typing import Any

from super_node.raft.core.messages import AppendEntries, AppendEntriesResponse, InstallSnapshot, RequestVote
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import PeerMessage
from tests.proof.simulation.adapter.callers import Call
from tests.proof.simulation.adapter.simulation import AdapterSimulation
from tests.proof.simulation.events import Plan
from tests.proof.simulation.network import Link
from tests.proof.simulation.process import SimulatedNode
from tests.proof.simulation.simulation import Simulation
from tests.proof.simulation.workload import Request

WIDTH = 34
SIGNS = {None: " ", Role.FOLLOWER: "|", Role.LEADER: "#"}


class RecordedSimulation(Simulation):
    """Behaves exactly like any other, and writes its timeline."""

    def __init__(self, seed: int, plan: Plan) -> None:
        self.lines: list[str] = []
        self.known: dict[int, str] = {}  # what was last told of each node
        plan.tell = lambda event: self._add(f"--- {event.name} {event.told}")
        super().__init__(seed, plan)
        self.workload.watcher = self._answered

    @property
    def head(self) -> str:
        """The line above the others."""
        return "       ms   step  " + "".join(f"{node_id:<{WIDTH}}" for node_id in self.nodes)

    def _add(self, text: str) -> None:
        self.lines.append(f"{self.now:9.1f} {self.steps:6}  {text}".rstrip())

    def _tell(self, node_id: int, text: str) -> None:
        cells = [text if n == node_id else SIGNS.get(node.role, ":") for n, node in self.nodes.items()]
        self._add("".join(f"{cell[: WIDTH - 1]:<{WIDTH}}" for cell in cells))

    def step(self) -> None:
        """See Simulation."""
        try:
            super().step()
        finally:
            for node_id, node in self.nodes.items():
                if (now := _state(node)) != self.known.get(node_id):
                    self.known[node_id] = now
                    self._tell(node_id, now)

    def _deliver(self, link: Link, message: PeerMessage) -> None:
        sender, receiver = link
        if self.hosts[receiver].up and (told := _message(message)):
            self._tell(receiver, f"<{sender} {told}")
        super()._deliver(link, message)

    def _answered(self, request: Request, replies: list[Any]) -> None:
        words = b" ".join(request.commands[0]).decode("ascii", "backslashreplace")
        self._tell(request.node.node_id, f"answers {replies[0]!r} to {words}")


class RecordedAdapterSimulation(RecordedSimulation, AdapterSimulation):
    """The same for a user's StateMachine. Its timeline shows how each future has ended."""

    def __init__(self, seed: int, plan: Plan) -> None:
        super().__init__(seed, plan)
        self.workload.on_end = self._ended

    def _ended(self, call: Call) -> None:
        self._add(f"--- {call}")


def _state(node: SimulatedNode) -> str:
    if node.core is None:
        return "DOWN"
    state = node.core.state
    log = f"{state.log.last_index}.{state.log.last_term}"
    return f"{state.role.value} t{state.term} vote {state.voted_for} log {log} c{state.commit_index}"


def _message(message: PeerMessage) -> str:
    """In a few words; "" for what is of interest to few."""
    if isinstance(message, RequestVote) and not message.pre_vote:
        return f"vote? t{message.term} {message.last_log_index}.{message.last_log_term}"
    if isinstance(message, AppendEntries) and message.entries:
        last = message.prev_log_index + len(message.entries)
        return f"entries {message.prev_log_index + 1} to {last} t{message.term} c{message.leader_commit}"
    if isinstance(message, AppendEntriesResponse) and not message.success:
        return f"refuses t{message.term}"
    return f"snapshot {message.last_index} @{message.offset}" if isinstance(message, InstallSnapshot) else ""
