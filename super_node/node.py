"""The product's RaftNode, which supplies the super node program to the Raft library's node."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

from super_node.raft import node as raft
from super_node.raft.application.application import Application
from super_node.raft.state_machine import Machine
from super_node.raft.system.compiling import mypyc_attr
from super_node.raft.worker.access import NodeAccess
from super_node.raft.worker.clock import Clock
from super_node.runtime.figures import Figures
from super_node.settings import Settings, load_settings
from super_node.status.node_status import NodeStatus, extended

if TYPE_CHECKING:
    from super_node.server.assembly import Assembly

# With the syntax `class RaftNode[…]`, mypyc would put Generic before the base class, which Python refuses.
Command = TypeVar("Command", default=Any)
Question = TypeVar("Question", default=Any)
Result = TypeVar("Result", default=Any)
Answer = TypeVar("Answer", default=Any)


@mypyc_attr(allow_interpreted_subclasses=True)  # mypyc compiles this module, and users subclass RaftNode
class RaftNode(raft.RaftNode[Command, Question, Result, Answer]):
    """The library's RaftNode, which runs the super node program unless it gets a `machine`."""

    settings: Settings

    def __init__(
        self,
        node_id: int,
        *,
        settings: Settings | None = None,
        clock: Clock | None = None,
        rng: random.Random | None = None,
        machine: Machine[Command, Question, Result, Answer] | None = None,
        on_leadership: Callable[[bool], object] | None = None,
    ) -> None:
        self._assembly: Assembly | None = None
        super().__init__(
            node_id,
            settings=load_settings("config.yaml") if settings is None else settings,
            clock=clock,
            rng=rng,
            machine=machine,
            on_leadership=on_leadership,
            application=self._assemble if machine is None else None,
        )
        if self._adapter is not None:
            self._adapter.meter.figures = Figures()  # its pongs have the same fields as the program's

    def _assemble(self, access: NodeAccess) -> Application:
        from super_node.server.assembly import Assembly  # here, because a machine needs none of its libraries

        self._assembly = Assembly(access)
        return self._assembly.application

    def publish_status(self) -> None:
        """Publish the product's fields and then the Raft's, which are therefore never newer. Worker only."""
        if self._assembly is not None:
            self._assembly.application.publish_ledger_fields()
        super().publish_status()

    def status(self) -> NodeStatus:
        """Return the Raft's status with the product's fields. Any thread, at any time."""
        status = super().status()
        if self._assembly is None:
            return extended(status)
        return self._assembly.application.extend_status(status)


def assembly_of(node: RaftNode) -> Assembly:
    """Return the ports and threads of a node that runs the program.

    This is not a public attribute of RaftNode, because a user's subclass might already use that name."""
    assert node._assembly is not None
    return node._assembly
