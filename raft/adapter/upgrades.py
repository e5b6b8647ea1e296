"""Rolling upgrades of a user's StateMachine.

A *schema* is what a machine's code supports: its `version`, and the names of the classes, fields and
constants in its commands and its state. Each node sends its code's schema with its replies to pings. The
replicated state has the schema that is *in force*. Once all members support a newer schema, the leader logs
the command `UPGRADE schema`, which every node applies at the same index (machine.py).

Until then, the nodes with newer code are *ahead*:

- The leader refuses a command that uses a name which is not in force, and its sender tries again.
- A node that is ahead takes no part in the comparison of digests, because its state may have more fields.
- The upgrade resets those fields to their defaults, so all states are equal again.

The replies to pings only decide when the leader proposes an upgrade. Safety does not depend on them: a node
that lacks a schema stops at its entry or snapshot, and refuses to start with either of them on its disk.
"""

from __future__ import annotations

from typing import Final

from ..access import Raft
from ..batch import decode_batch
from ..core.messages import EntryKind
from ..peers.messages import Schema
from .codec import Codec
from .machine import UPGRADE, AdaptedMachine, schema_in, upgrade_command

REPEAT_MS: Final = 1000.0  # an upgrade that is not in force after this time is proposed again


class Upgrades:
    """Tracks the members' schemas, and proposes upgrades. Owned by the thread that runs the Raft loop."""

    def __init__(self, raft: Raft, machine: AdaptedMachine, codec: Codec) -> None:
        self._raft = raft
        self._machine = machine
        self._codec = codec
        self._schemas: dict[int, Schema] = {}  # by peer
        self._next_ms = 0.0  # the earliest time for the next proposal
        self._logged_index = 0  # the entry that had this code's schema at the start, unless it was applied

    def check_log(self) -> None:
        """Raise OutdatedMachineError if this code could not apply an upgrade in the log."""
        for entry in self._raft.unapplied_entries():
            if entry.kind != EntryKind.COMMANDS or UPGRADE not in entry.data:
                continue
            for command in decode_batch(entry.data).commands:
                schema = schema_in(command)
                if schema is not None:
                    self._codec.require(schema)
                if schema == self._codec.schema:
                    self._logged_index = entry.index

    def note(self, peer: int, schema: Schema) -> None:
        """Record the schema of a peer's code."""
        self._schemas[peer] = schema

    def propose_if_due(self, now: float) -> None:
        """Propose the newest schema that all members support, unless it is in force. Only on the leader."""
        in_force = self._machine.schema
        if self._codec.schema == in_force or now < self._next_ms:
            return
        if self._machine.applied_index < min(self._logged_index, self._raft.last_index):
            return
        if self._raft.is_disputed or self._raft.lacks_space():
            return

        common = self._common_schema()
        if common is not None and common != in_force and common.covers(in_force):
            self._next_ms = now + REPEAT_MS
            self._raft.propose_internal(upgrade_command(common))

    def _common_schema(self) -> Schema | None:
        """Return what the members with the lowest version share, or None if a member has never replied."""
        schemas = [self._codec.schema]
        for peer in self._raft.peers:
            if peer not in self._schemas:
                return None
            schemas.append(self._schemas[peer])

        version = min(schema.version for schema in schemas)
        names = [schema.names for schema in schemas if schema.version == version]
        return Schema(version, names[0].intersection(*names))
