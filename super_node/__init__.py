"""super node: a Raft cluster that checks a fleet's uptime and keeps a ledger of rewards and penalties.

Programs import the names in __all__ from here. docs/internals/architecture.md describes the packages.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from super_node.cli.main import main
    from super_node.node import RaftNode
    from super_node.raft.calls.future import CallFuture
    from super_node.raft.client.handle import RaftClient
    from super_node.raft.metrics import RaftCollector
    from super_node.raft.node import raft_node_worker
    from super_node.raft.settings import ConfigError
    from super_node.raft.state_machine import (
        CommandError,
        IndeterminateError,
        NotAppliedError,
        ResultLostError,
        StateMachine,
    )
    from super_node.raft.storage.errors import StorageError
    from super_node.raft.version import VERSION as VERSION
    from super_node.settings import Settings, load_settings
    from super_node.status.node_status import NodeStatus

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
    "main",
    "raft_node_worker",
]

_MODULES = {
    "CallFuture": "raft.calls.future",
    "CommandError": "raft.state_machine",
    "ConfigError": "raft.settings",
    "IndeterminateError": "raft.state_machine",
    "NodeStatus": "status.node_status",
    "NotAppliedError": "raft.state_machine",
    "RaftClient": "raft.client.handle",
    "RaftCollector": "raft.metrics",
    "RaftNode": "node",
    "ResultLostError": "raft.state_machine",
    "Settings": "settings",
    "StateMachine": "raft.state_machine",
    "StorageError": "raft.storage.errors",
    "VERSION": "raft.version",
    "load_settings": "settings",
    "main": "cli.main",
    "raft_node_worker": "raft.node",
}

if not TYPE_CHECKING:  # a type checker that saw __getattr__ would accept any misspelled name

    def __getattr__(name: str) -> object:
        """Import a name on its first use, because most commands need no node."""
        if name not in _MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

        try:
            module = import_module(f"super_node.{_MODULES[name]}")
        except AttributeError as error:  # such as for select.EPOLLIN; `from … import` would hide this error
            raise ImportError(f"cannot import {name}, which requires Linux: {error}") from error
        return getattr(module, name)
