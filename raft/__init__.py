"""A Raft library for any state machine. Start reading at node.py, which has RaftNode and its loop."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .node import RaftNode, raft_node_worker

__all__ = ["RaftNode", "raft_node_worker"]

# In a checkout, `from raft import RaftNode` works too. The empty path keeps Python from loading a second copy
# of a module, with classes of its own, under a name such as `raft.state_machine`.
if __name__ == "raft":
    __path__ = []


def __getattr__(name: str) -> Any:
    """Import node.py on first use, so that importing only raft.core does not load the whole node."""
    if name in __all__:
        from . import node

        return getattr(node, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
