"""A Raft library that replicates a class of your own. Start reading at node.py, which has RaftNode.

Programs import the names in __all__ from here. README.md has an example.
"""

from __future__ import annotations

import sys
from importlib import import_module
from typing import TYPE_CHECKING

# A program that embeds this package may use its portable parts on any system.
if "." not in __name__ and sys.platform != "linux":
    raise ImportError(f"{__name__} requires Linux, but this system is {sys.platform}", name=__name__)

# The futures, the pollers and the encoding of a state depend on the global interpreter lock.
if "free-threading" in sys.version:
    raise ImportError(
        f"{__name__} does not support a free-threaded Python ({sys.executable}): use the default build",
        name=__name__,
    )

__all__ = [
    "CallFuture",
    "CommandError",
    "ConfigError",
    "IndeterminateError",
    "NodeStatus",
    "NotAppliedError",
    "RaftClient",
    "RaftCollector",
    "RaftNode",
    "ResultLostError",
    "Settings",
    "StateMachine",
    "StorageError",
    "load_settings",
    "raft_node_worker",
]

_MODULES = {
    "CallFuture": ".calls.future",
    "CommandError": ".state_machine",
    "ConfigError": ".settings",
    "IndeterminateError": ".state_machine",
    "NodeStatus": ".status",
    "NotAppliedError": ".state_machine",
    "RaftClient": ".client.handle",
    "RaftCollector": ".metrics",
    "RaftNode": ".node",
    "ResultLostError": ".state_machine",
    "Settings": ".settings",
    "StateMachine": ".state_machine",
    "StorageError": ".storage.errors",
    "load_settings": ".settings",
    "raft_node_worker": ".node",
}

if TYPE_CHECKING:
    from .calls.future import CallFuture
    from .client.handle import RaftClient
    from .metrics import RaftCollector
    from .node import RaftNode, raft_node_worker
    from .settings import ConfigError, Settings, load_settings
    from .state_machine import (
        CommandError,
        IndeterminateError,
        NotAppliedError,
        ResultLostError,
        StateMachine,
    )
    from .status import NodeStatus
    from .storage.errors import StorageError
else:  # a type checker that saw __getattr__ would accept any misspelled name

    def __getattr__(name: str) -> object:
        """Import a name on its first use, so that importing one part does not load the whole node."""
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(_MODULES[name], __name__), name)
