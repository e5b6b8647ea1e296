"""A machine of the simulation: the node on it, its clocks, and what it is in the middle of."""

from __future__ import annotations

from super_node.raft.peers.messages import PeerMessage
from tests.proof.simulation.events import Plan
from tests.proof.simulation.process import SimulatedNode, Turn
from tests.support.clock import START_MS

MIDNIGHT_MS = START_MS + -START_MS % 86_400_000


def _epoch_ms(plan: Plan) -> int:
    """Return when the schedule begins. Two of three begin shortly before midnight."""
    rng = plan.stream("epoch")
    return rng.choice((START_MS, MIDNIGHT_MS - 1500, MIDNIGHT_MS - 3000))


class Host:
    """A machine in the simulation: a node's clock, inbox, and the turn that it is in the middle of."""

    def __init__(self, node: SimulatedNode, rate: float, start: float, plan: Plan) -> None:
        self.node = node
        self.rate = rate
        self.clock_start = start
        self.epoch_ms = _epoch_ms(plan)
        self.wall_offset = plan.stream(f"wall {node.node_id}").uniform(-2000, 2000)
        self.wrong_ms = 0  # see cold_starts.py
        self.rng = plan.stream(f"core {node.node_id}")  # seeds the core's own generator at each start
        self.turn_rng = plan.stream(f"turns {node.node_id}")
        self.snapshot_rng = plan.stream(f"snapshots {node.node_id}")
        self.crash_rng = self.turn_rng  # of the fault event that lets it crash
        self.inbox: list[tuple[int, PeerMessage]] = []
        self.turn: Turn | None = None
        self.paused_until = 0.0
        self.stall_ms = 0.0  # the next turn stops for so long after its look at the clock
        self.down_until = 0.0
        self.crash_in: int | None = None  # crash after that many more effects
        self.wake_at = float("inf")
        self.next_snapshot = 0  # entries from the last one
        self.loading = False  # a received snapshot becomes the machine at some later time
        self.snapshot_step_at: float | None = None  # the child that writes one goes on then

    @property
    def up(self) -> bool:
        return self.node.process is not None

    def wall_ms(self, now: float) -> int:
        return int(self.epoch_ms + self.wrong_ms + self.wall_offset + now * self.rate)

    def synchronize_clock(self, now: float) -> None:
        """Remove the wall clock's drift and jumps. `wrong_ms` is unchanged."""
        self.wall_offset = now * (1 - self.rate)


class Refused(Exception):
    """A node's storage does not open: it is damaged."""
