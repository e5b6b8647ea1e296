"""The product's NodeStatus, which adds the keys, the ledger and MongoDB to the status of the Raft."""

from __future__ import annotations

from typing import Any

from msgspec import field
from msgspec.structs import asdict

from super_node.raft import status as raft
from super_node.raft.status import Figures as RaftFigures
from super_node.raft.status import Heard
from super_node.runtime.figures import Figures
from super_node.runtime.node_names import node_label


class NodeStatus(raft.NodeStatus, frozen=True, kw_only=True):
    """A node's state at one moment. It is immutable, so any thread may read it."""

    figures: Figures = Figures()
    heard: tuple[Heard[Figures], ...] = ()

    sites: dict[int, str] = field(default_factory=dict)  # the site names by node id, including former members
    database_lag: int = 0  # the rows that are not yet known to be in MongoDB
    database_state: str = "ok"  # the state of this node's writes to MongoDB
    unmeasured: str = ""  # why the services cannot be measured
    excused_intervals: int = 0  # the consecutive intervals in which too many services did not respond
    restored_at_ms: int = 0  # when this cluster was restored, or 0
    keys: int = 0
    keys_with_expiry: int = 0
    expired_keys: int = 0

    def label(self, node_id: int | None, noun: str = "node") -> str:
        """Return a node's name for messages to an operator: see node_label."""
        return node_label(self.sites, node_id, noun)


def extended(status: raft.NodeStatus, **own_fields: Any) -> NodeStatus:
    """Return the Raft's status with these fields of the product. The others have their defaults."""
    heard = tuple(
        Heard(pong.peer, pong.round_trip_ms, pong.heard_monotonic_s, _extended_figures(pong.figures))
        for pong in status.heard
    )
    fields: dict[str, Any] = {**asdict(status), "figures": _extended_figures(status.figures), "heard": heard}
    return NodeStatus(**fields, **own_fields)


def _extended_figures(figures: RaftFigures) -> Figures:
    return figures if isinstance(figures, Figures) else Figures(**asdict(figures))
