"""Rolling upgrades of a user's StateMachine.

A *schema* is what a machine's code supports: its `version`, and the names of the classes, fields and
constants in its commands and its state. Each node sends its code's schema with its replies to pings. The
replicated state has the schema that is *in force*. Once all members support a newer schema, the leader logs
the command `UPGRADE schema`, which every node applies at the same index (machine.py).

Until then, the nodes with newer code are *ahead*:

- The leader refuses a command that uses a name which is not in force, and its sender tries again.
- A node that is ahead takes no part in the comparison of digests, because its state may have more fields.
- The upgrade resets those fields to their defaults, so all states are equal again.

A schema only grows. A node may replay any entry since the first, also from a backup, and code that lacked a
field would silently compute another state from that entry.

The replies to pings only decide when the leader proposes an upgrade. Safety does not depend on them: a node
that lacks a schema stops at its entry or snapshot, and refuses to start with either of them on its disk.
"""

from __future__ import annotations

from ..application.batch import decode_batch
from ..core.messages import Entry, EntryKind
from ..peers.messages import Schema
from ..values.codec import Codec
from ..worker.access import NodeAccess
from .machine import UPGRADE, AdaptedMachine, schema_in, upgrade_command


class Upgrades:
    """Tracks the members' schemas, and proposes upgrades. Owned by the thread that runs the Raft loop."""

    def __init__(self, raft: NodeAccess, machine: AdaptedMachine, codec: Codec) -> None:
        self._raft = raft
        self._machine = machine
        self._codec = codec
        self._schemas: dict[int, Schema] = {}  # by peer
        self._index_at_start = 0  # of the last upgrade that was in the log at the start, and not applied
        self._logged: Schema | None = None  # an upgrade in this leader's log, which may not be applied yet

    def check_log(self) -> None:
        """Raise OutdatedMachineError if this code could not apply an upgrade in the log."""
        for entry in self._raft.entries_from(self._machine.applied_index + 1):
            for schema in _schemas_in(entry):
                self._codec.require(schema)
                self._index_at_start = entry.index

    def note(self, peer: int, schema: Schema) -> None:
        """Record the schema of a peer's code."""
        self._schemas[peer] = schema

    def for_next_entry(self) -> Schema:
        """Return the schema under which a command runs if this node logs it now."""
        in_force = self._machine.schema
        if self._logged is not None and self._raft.leads and self._logged.covers(in_force):
            return self._logged
        return in_force

    def begin_leadership(self, now: float, at_ms: int) -> None:
        """Propose an upgrade that is due, so that it precedes the first command of a new cluster."""
        self._logged = None
        if self._machine.applied_index < self._index_at_start <= self._raft.last_index:
            # The entry is read again, because another leader may have replaced it.
            for schema in _schemas_in(next(self._raft.entries_from(self._index_at_start))):
                self._logged = schema
        self.propose_if_due(now, at_ms)

    def propose_if_due(self, now: float, at_ms: int) -> None:
        """Log the newest schema that all members support, unless it is logged. Only on the leader."""
        current = self.for_next_entry()
        if current.covers(self._codec.schema) or self._raft.is_disputed or self._raft.lacks_space():
            return

        common = self._common_schema()
        if common is not None and common.covers(current) and not current.covers(common):
            last_index = self._raft.last_index
            defaults = self._codec.defaults_added_to(current, common)
            self._raft.propose_internal(upgrade_command(Schema(common.version, common.names, defaults)))
            if self._raft.append_proposed(now, at_ms) > last_index:
                self._logged = common

    def _common_schema(self) -> Schema | None:
        """Return what all members support, or None if a member has never replied."""
        schemas = [self._codec.schema]
        for peer in self._raft.peers:
            if peer not in self._schemas:
                return None
            schemas.append(self._schemas[peer])

        version = min(schema.version for schema in schemas)
        return Schema(version, frozenset.intersection(*[schema.names for schema in schemas]))


def _schemas_in(entry: Entry) -> list[Schema]:
    """Return the schemas of the entry's UPGRADE commands."""
    if entry.kind != EntryKind.COMMANDS or UPGRADE not in entry.data:
        return []
    schemas = map(schema_in, decode_batch(entry.data).commands)
    return [schema for schema in schemas if schema is not None]
