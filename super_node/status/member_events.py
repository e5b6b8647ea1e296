"""Notices when a node is lost or is back, and when the cluster has a new leader."""

from __future__ import annotations

from super_node.runtime.node_names import node_label
from super_node.status import NodeStatus


class MemberEvents:
    """Compares each status of this node with the earlier statuses."""

    def __init__(self) -> None:
        self._reached: set[int] = set()  # a node that has not started yet is not lost
        self._lost: set[int] = set()
        self._leader: int | None = None

    def since_last(self, status: NodeStatus) -> list[str]:
        """Return a sentence for each change since the previous call."""
        events = []
        for member in status.members:
            name = node_label(status.sites, member.id, "Node")
            if member.id not in status.silent:
                self._reached.add(member.id)
                if member.id in self._lost:
                    self._lost.remove(member.id)
                    events.append(f"{name} is reachable again")
            elif member.id in self._reached and member.id not in self._lost:
                self._lost.add(member.id)
                events.append(f"{name} became unreachable")

        if status.leader_id not in (None, self._leader):
            name = node_label(status.sites, status.leader_id, "Node")
            events.append(f"{name} is the {'new ' if self._leader else ''}leader, in term {status.term}")
            self._leader = status.leader_id
        return events
