"""Sends each member's config.yaml to the leader, which proposes the shared settings and the pay periods.

The *shared settings* are stored in the ledger, which is a part of the replicated state.
fleet/shared_settings.py decides which of them the files change.
"""

from __future__ import annotations

import hashlib
import logging

import msgspec
from msgspec.structs import replace

from super_node.commands import Arguments
from super_node.fleet.calendar import due_plan
from super_node.fleet.cluster_keys import with_cluster_keys
from super_node.fleet.messages import Configured
from super_node.fleet.shared_settings import (
    calendar_of,
    confirmed_differences,
    due_update,
    present,
    settings_file,
)
from super_node.ledger.arguments import member_name
from super_node.ledger.settings import PERIOD, TIMEZONE, SettingsFile
from super_node.ledger.settings_commands import version_of
from super_node.machine.machine import Machine
from super_node.operations.settings import differing_file
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.worker.access import NodeAccess
from super_node.settings import Settings

log = logging.getLogger(__name__)

COMPARE_MS = 250  # how often a node compares its file with the ledger's copy


class ConfigFiles:
    """Keeps the ledger's copy of each member's config.yaml up to date. Only the Raft loop uses it."""

    def __init__(self, settings: Settings, raft: NodeAccess, machine: Machine) -> None:
        self._raft = raft
        self._machine = machine
        self._name = member_name(self._raft.node_id)
        self._is_restored = bool(raft.identity.cluster_id)  # only a restore sets this id
        self._own_file = with_cluster_keys(settings_file(settings, raft.identity.identity), settings)

        self._compare_at_ms = 0.0
        # By member, the keys in which its file differs from the majority of the files.
        self._differing: dict[str, list[str]] = {}  # at the last comparison
        self._logged: dict[str, list[str]] = {}  # at the last warning

        # These are used only while this node is the leader.
        self._files: dict[str, SettingsFile] = {}  # by member: received, but not yet proposed
        # The inputs of take_commands() when it last had nothing to propose. It waits for them to change.
        self._idle_state: object = None

    def compare(self, now: float) -> None:
        """Send this node's file to the leader if the ledger's copy of the file is missing or outdated."""
        leader = self._raft.leader_id
        if now < self._compare_at_ms or leader is None:
            return
        self._compare_at_ms = now + COMPARE_MS

        if self._is_stored():
            self._warn(confirmed_differences(self._machine.ledger))
        elif leader != self._raft.node_id:  # the leader adds its own file in take_commands()
            self._raft.send(leader, Configured(msgspec.json.encode(self._own_file)))

    def _is_stored(self) -> bool:
        """Return whether the ledger has this node's file."""
        stored = self._machine.ledger.settings.files.get(self._name)
        # The ledger's copy also has marks for the keys that the file once had. present() drops those marks.
        return stored is not None and replace(stored, values=present(stored.values)) == self._own_file

    def _warn(self, differing: dict[str, list[str]]) -> None:
        """Log each new difference between a member's file and the majority of the files.

        A difference must last for two comparisons, because the files of a new cluster arrive one by one."""
        if differing == self._differing and differing != self._logged:
            self._logged = differing
            for member, keys in differing.items():
                log.warning("%s", differing_file(member, keys))
        self._differing = differing

    def receive(self, sender: int, message: Configured) -> None:
        """Store a peer's file, which the peer resends until the ledger has it.

        Raises ProtocolViolation if the file cannot be decoded."""
        try:
            file = msgspec.json.decode(message.file, type=SettingsFile)
            for value in (*file.values.values(), *file.cluster_values.values()):
                msgspec.json.decode(value)  # only to validate it
        except msgspec.MsgspecError as error:
            raise ProtocolViolation(f"its settings cannot be read: {error}") from None
        self._files[member_name(sender)] = file
        self._idle_state = None

    def begin_leadership(self) -> None:
        """Forget the files received in an earlier term, because their members may have restarted since."""
        self._files = {}
        self._idle_state = None

    def take_commands(self, at_ms: int) -> list[Arguments]:
        """Return the commands that the leader must propose.

        The ledger may reject a command. So the next call does not assume success, but compares again."""
        ledger = self._machine.ledger
        state = version_of(ledger), ledger.periods.number_at(at_ms), self._raft.configuration
        if state == self._idle_state or self.awaits_calendar():
            return []

        commands = self._commands(at_ms)
        self._idle_state = None if commands else state
        return commands

    def _commands(self, at_ms: int) -> list[Arguments]:
        ledger = self._machine.ledger
        identities = {member_name(server.id): server.identity for server in self._raft.configuration.servers}
        files = self._files | {self._name: self._own_file}
        self._files = {}

        update = due_update(ledger, files, identities, at_ms, is_restored=self._is_restored)
        calendar = calendar_of(ledger, update.values if update else {})
        periods = due_plan(ledger.periods, calendar, at_ms, afresh=ledger.is_unused)

        commands = [periods] if periods else []
        if update:
            commands.append([b"~SETTINGS", msgspec.json.encode(update)])
        if not ledger.lineage.secret:
            # This must precede ~PERIODS, because the ledger recognizes a new cluster by its lack of periods.
            commands.insert(0, [b"~LINEAGE", self._new_secret()])
        return commands

    def _new_secret(self) -> bytes:
        """Return the secret by which this cluster recognizes a restored copy of itself (ledger/lineage.py).

        NodeAccess.rng alone would not be safe: some of its other outputs are public, and could let somebody
        predict this one. So the data directory's random id is hashed in too."""
        random = self._raft.rng.randbytes(32) + self._own_file.identity.encode()
        return hashlib.sha256(random).hexdigest().encode()

    def awaits_calendar(self) -> bool:
        """Return whether a new cluster must wait for more members' files before it plans its first period.

        A period's name, such as 2026-03 or 2026-W10, depends on the calendar, and is permanent once it is in
        use. So the leader waits until a majority agrees on the calendar, or until it has the files of all
        connected members."""
        if self._machine.ledger.periods.in_order:
            return False

        peers = self._raft.peers
        files = [self._own_file, *self._files.values()]
        calendars = [(file.values.get(PERIOD), file.values.get(TIMEZONE)) for file in files]
        if 2 * max(map(calendars.count, calendars)) > len(peers) + 1:
            return False

        # newest_rules() is 0 for a peer that has no connection to this node.
        return any(self._raft.newest_rules(peer) and member_name(peer) not in self._files for peer in peers)
