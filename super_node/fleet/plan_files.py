"""Brings the pay plan in each member's config.yaml into the log, and warns if the members' files differ.

ledger/money/plan_commands.py decides when a file becomes the plan.
"""

from __future__ import annotations

import logging

import msgspec

from super_node.commands import Words
from super_node.ledger.arguments import member_name
from super_node.ledger.money.plan_commands import differing_members, is_news
from super_node.ledger.money.plans import PlanFile
from super_node.pay.plan import file_of
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.peers.messages import Configured
from super_node.raft.worker.parts import Parts
from super_node.runtime.rules import Rules
from super_node.settings import ConfigError, PayoutSettings

log = logging.getLogger(__name__)

COMPARE_MS = 250


class PlanFiles:
    """Owned by the worker. waiting: the files that this leader has still to propose, by node. due_ms: the
    monotonic time of the next compare()."""

    def __init__(self, settings: PayoutSettings, parts: Parts) -> None:
        self._state, self._machine, self._network = parts.core.state, parts.machine, parts.network
        self.waiting: dict[int, PlanFile] = {}
        self.due_ms = 0.0
        self._differing: list[str] = []
        self._logged: list[str] = []
        try:
            self._own = file_of(settings)
        except ConfigError:  # cli/node.py logs it. The ledger keeps what this member has said before
            self.due_ms = float("inf")

    def begin_leadership(self) -> None:
        """Have this leader's file proposed with its first commands, if the ledger lacks it."""
        self.waiting = {self._state.node_id: self._own} if self.due_ms < float("inf") else {}

    def compare(self, now: float) -> None:
        """Send this node's file to the leader while the ledger has another one for it."""
        self.due_ms, ledger, state = now + COMPARE_MS, self._machine.ledger, self._state
        if self._machine.rules < Rules.BOOKS or state.leader_id is None:
            return
        if not is_news(ledger, member_name(state.node_id), self._own):
            self._warn(differing_members(ledger))
        elif state.leader_id == state.node_id:
            self.waiting[state.node_id] = self._own
        else:
            self._network.send(state.leader_id, Configured(msgspec.json.encode(self._own)))

    def _warn(self, differing: list[str]) -> None:
        """A difference must last for two comparisons, because the files of a new cluster arrive one by
        one."""
        is_lasting, self._differing = differing == self._differing, differing
        if is_lasting and differing != self._logged:
            self._logged = differing
            if differing:
                log.warning(
                    "`payouts` in config.yaml of %s does not count, because a majority of the nodes does not "
                    "have it: make it the same on all nodes. `plan show` has the plan in force",
                    ", ".join(differing),
                )

    def receive(self, sender: int, message: Configured) -> None:
        """Note a peer's file. The peer sends it again if this node does not lead. Raises
        ProtocolViolation."""
        try:
            file = msgspec.json.decode(message.file, type=PlanFile)
        except msgspec.MsgspecError as error:
            raise ProtocolViolation(f"its pay plan cannot be read: {error}") from None
        if self._state.leader_id == self._state.node_id:
            self.waiting[sender] = file

    def take_commands(self) -> list[Words]:
        """Return ~PLAN for each waiting file that would change the ledger."""
        waiting, self.waiting, ledger = self.waiting, {}, self._machine.ledger
        return [
            [b"~PLAN", member_name(node).encode(), msgspec.json.encode(file)]
            for node, file in waiting.items()
            if self._machine.rules >= Rules.BOOKS and is_news(ledger, member_name(node), file)
        ]
