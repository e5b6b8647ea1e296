"""Sends each member's config.yaml to the leader, which proposes the shared settings and the pay periods.

The *shared settings* are stored in the ledger, which is a part of the replicated state.
fleet/shared_settings.py decides which of them the files change.

The *rules version* is the version of the state machine's behavior that all members apply (runtime/rules.py).
While any member still runs release 0.10.0, that version is 10, which has no shared settings. The members then
send only their *pay plans*, which say how much the services earn. The leader's file then decides the
*calendar*: the pay periods' length and time zone.

The names in Rules stand for versions: PERIODS is 9, BOOKS is 10, SHARED_SETTINGS is 11, and CLUSTER_KEYS and
SUCCESSORS are 12.
"""

from __future__ import annotations

import hashlib
import logging
from contextlib import suppress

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
from super_node.ledger.money.plan_commands import is_news
from super_node.ledger.money.plans import PlanFile
from super_node.ledger.settings import PERIOD, TIMEZONE, SettingsFile
from super_node.ledger.settings_commands import version_of
from super_node.machine.machine import Machine
from super_node.operations.settings import differing_file
from super_node.pay.plan import file_of
from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.worker.parts import Parts
from super_node.runtime.rules import Rules
from super_node.settings import ConfigError, Settings

log = logging.getLogger(__name__)

COMPARE_MS = 250  # how often a node compares its file with the ledger's copy


class ConfigFiles:
    """Keeps the ledger's copy of each member's config.yaml up to date. Only the Raft loop uses it."""

    def __init__(self, settings: Settings, parts: Parts, machine: Machine) -> None:
        self._state = parts.core.state
        self._machine = machine
        self._network = parts.network
        self._name = member_name(self._state.node_id)
        self._payouts = settings.payouts
        self._is_restored = bool(parts.storage.identity.cluster_id)  # only a restore sets this id
        # From rules version 12 on, a file also has the keys of fleet/cluster_keys.py. Version 11 lacks those.
        self._file_of_rules_11 = settings_file(settings, parts.storage.identity.identity)
        self._file = with_cluster_keys(self._file_of_rules_11, settings)
        self._rng = parts.rng

        # The pay plan that this node sends under rules version 10. A restored node sends none, because its
        # config.yaml may be new, and would then remove the plan that the backup had.
        self._own_plan: PlanFile | None = None
        if not self._is_restored:
            with suppress(ConfigError):  # cli/node.py logs the error
                self._own_plan = file_of(settings.payouts)

        self._compare_at_ms = 0.0
        # By member, the keys in which its file differs from the majority of the files.
        self._differing: dict[str, list[str]] = {}  # at the last comparison
        self._logged: dict[str, list[str]] = {}  # at the last warning

        # These are used only while this node is the leader.
        self._files: dict[str, SettingsFile] = {}  # by member: received, but not yet proposed
        self._plans: dict[str, PlanFile] = {}  # used instead of `_files` under rules version 10
        # The inputs of take_commands() when it last had nothing to propose. It waits for them to change.
        self._idle_state: object = None

    @property
    def _own_file(self) -> SettingsFile:
        return self._file if self._machine.rules >= Rules.CLUSTER_KEYS else self._file_of_rules_11

    def compare(self, now: float) -> None:
        """Send this node's file to the leader if the ledger's copy of the file is missing or outdated."""
        leader = self._state.leader_id
        if now < self._compare_at_ms or self._machine.rules < Rules.BOOKS or leader is None:
            return
        self._compare_at_ms = now + COMPARE_MS

        missing = self._missing_file()
        if missing is None:
            self._warn(confirmed_differences(self._machine.ledger, self._machine.rules))
        elif leader != self._state.node_id:  # the leader adds its own file in take_commands()
            self._network.send(leader, Configured(msgspec.json.encode(missing)))

    def _missing_file(self) -> SettingsFile | PlanFile | None:
        """Return this node's file, or None if the ledger already has it."""
        ledger = self._machine.ledger
        if self._machine.rules < Rules.SHARED_SETTINGS:
            if self._own_plan and is_news(ledger, self._name, self._own_plan):
                return self._own_plan
            return None

        stored = ledger.settings.files.get(self._name)

        # The ledger's copy also has marks for the keys that the file once had. present() drops those marks.
        if stored and replace(stored, values=present(stored.values)) == self._own_file:
            return None
        return self._own_file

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
            file = msgspec.json.decode(message.file, type=dict)
            if "identity" in file:  # a SettingsFile has this field, and a PlanFile does not
                received = msgspec.convert(file, SettingsFile)
                for value in (*received.values.values(), *received.cluster_values.values()):
                    msgspec.json.decode(value)  # only to validate it
                self._files[member_name(sender)] = received
            else:
                self._plans[member_name(sender)] = msgspec.convert(file, PlanFile)
        except msgspec.MsgspecError as error:
            raise ProtocolViolation(f"its settings cannot be read: {error}") from None
        self._idle_state = None

    def begin_leadership(self) -> None:
        """Forget the files received in an earlier term, because their members may have restarted since."""
        self._files = {}
        self._plans = {}
        self._idle_state = None

    def take_commands(self, at_ms: int) -> list[Arguments]:
        """Return the commands that the leader must propose.

        The ledger may reject a command. So the next call does not assume success, but compares again."""
        ledger = self._machine.ledger
        rules = self._machine.rules
        state = rules, version_of(ledger), ledger.periods.number_at(at_ms), self._state.configuration
        if rules < Rules.PERIODS or state == self._idle_state:
            return []

        if rules < Rules.SHARED_SETTINGS:
            commands = self._commands_of_rules_10(at_ms)
        elif self.awaits_calendar():
            return []
        else:
            commands = self._commands(at_ms)

        self._idle_state = None if commands else state
        return commands

    def _commands(self, at_ms: int) -> list[Arguments]:
        ledger = self._machine.ledger
        identities = {member_name(server.id): server.identity for server in self._state.configuration.servers}
        files = self._files | {self._name: self._own_file}
        self._files = {}

        update = due_update(ledger, files, identities, at_ms, is_restored=self._is_restored)
        calendar = calendar_of(ledger, update.values if update else {})
        periods = due_plan(ledger.periods, calendar, at_ms, afresh=ledger.is_unused)

        commands = [periods] if periods else []
        if update:
            commands.append([b"~SETTINGS", msgspec.json.encode(update)])
        if self._machine.rules >= Rules.SUCCESSORS and not ledger.lineage.secret:
            # This must precede ~PERIODS, because the ledger recognizes a new cluster by its lack of periods.
            commands.insert(0, [b"~LINEAGE", self._new_secret()])
        return commands

    def _new_secret(self) -> bytes:
        """Return the secret by which this cluster recognizes a restored copy of itself (ledger/lineage.py).

        `_rng` alone would not be safe: some of its other outputs are public, and could let somebody predict
        this one. So the data directory's random id is hashed in too."""
        random = self._rng.randbytes(32) + self._file.identity.encode()
        return hashlib.sha256(random).hexdigest().encode()

    def awaits_calendar(self) -> bool:
        """Return whether a new cluster must wait for more members' files before it plans its first period.

        A period's name, such as 2026-03 or 2026-W10, depends on the calendar, and is permanent once it is in
        use. So the leader waits until a majority agrees on the calendar, or until it has the files of all
        connected members."""
        if self._machine.ledger.periods.in_order or self._machine.rules < Rules.SHARED_SETTINGS:
            return False

        peers = self._state.configuration.peers(self._state.node_id)
        files = [self._own_file, *self._files.values()]
        calendars = [(file.values.get(PERIOD), file.values.get(TIMEZONE)) for file in files]
        if 2 * max(map(calendars.count, calendars)) > len(peers) + 1:
            return False

        # newest_rules() is 0 for a peer that has no connection to this node.
        return any(
            self._network.newest_rules(peer) and member_name(peer) not in self._files for peer in peers
        )

    def _commands_of_rules_10(self, at_ms: int) -> list[Arguments]:
        """Return the commands to propose while the ledger has no shared settings."""
        ledger = self._machine.ledger
        # A restored cluster keeps the calendar of its backup, whatever its config.yaml says.
        keeps_calendar = self._is_restored and ledger.periods.in_order
        calendar = calendar_of(ledger, {}) if keeps_calendar else self._payouts
        periods = due_plan(ledger.periods, calendar, at_ms)
        commands = [periods] if periods else []
        for member, file in (self._plans | {self._name: self._own_plan}).items():
            if self._machine.rules >= Rules.BOOKS and file and is_news(ledger, member, file):
                commands.append([b"~PLAN", member.encode(), msgspec.json.encode(file)])
        self._plans = {}
        return commands
