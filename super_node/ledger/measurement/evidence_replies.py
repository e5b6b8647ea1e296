"""What each node saw of a follower, as replies have it."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import UNSET, UnsetType

from super_node.ledger.measurement.findings import FAILED, PASSED, FindingCode


class NodeFinding(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """The result of one node's probe. saw: a description. ms: how long the probe took."""

    node: int
    at: int | None = None
    code: str
    saw: str
    ms: int | None = None
    site: str | UnsetType | None = UNSET

    @property
    def label(self) -> str:
        """The node's name."""
        return self.site or f"Node {self.node}"

    @property
    def failed(self) -> bool:
        """Whether the node found the service down."""
        return FindingCode.__members__.get(self.code.upper()) in FAILED

    @property
    def passed(self) -> bool:
        """Whether the node found the service up. A node that could not probe has done neither."""
        return FindingCode.__members__.get(self.code.upper()) in PASSED


def node_findings(rows: list[dict[str, Any]]) -> list[NodeFinding]:
    """Convert the rows of Why.seen. They are dicts because MongoDB stores them for every turn."""
    return [NodeFinding(**row) for row in rows]


class ProbedTurn(msgspec.Struct, frozen=True):
    """The nodes' findings in one turn."""

    opened_at: int
    seen: list[NodeFinding]


class ListedOutage(msgspec.Struct, frozen=True, kw_only=True):
    """A row of FOLLOWER OUTAGES. An ongoing outage ends at the latest counted moment."""

    begins_at: int = msgspec.field(name="from")
    until: int
    code: str
    reason: str
    ongoing: bool
    probes: list[ProbedTurn]
