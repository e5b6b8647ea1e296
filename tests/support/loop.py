"""Access to the loop inside a RaftNode, for the tests that run its iterations or look at its parts."""

from __future__ import annotations

from typing import Any

from super_node.raft.core.configuration import Configuration
from super_node.raft.node import RaftNode
from super_node.raft.worker.loop import Loop


def loop_of(node: RaftNode) -> Loop:
    return node._raft_loop


def build_loop(node: RaftNode, storage: Any, network: Any, founding: Configuration) -> Loop:
    """Build the node's loop on a test's own disk and network, in place of start()."""
    node._life.begin_start()
    loop = loop_of(node)
    loop.build(storage, network, founding)
    return loop
