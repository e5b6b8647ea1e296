"""Gives a new demo a past: the whole previous pay period, and the running period until now.

A Machine applies the commands that a leader and its users would have sent, with past log time. `restore` then
creates the nodes' data directories from its state. Only the observations are invented: the ledger derives
uptime, outages and amounts as it always does. Past intervals last up to half a day, which keeps this quick.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import msgspec

from super_node.commands import READ, Arguments, Error, lookup
from super_node.demo.plan import DemoError, services_address
from super_node.demo.sample_fleet import AWAY, DISPUTED, DOWN, PROBED, DemoService, fleet_file, is_unreachable
from super_node.fleet.calendar import due_plan
from super_node.fleet.intervals import policy
from super_node.fleet.shared_settings import due_update, settings_file
from super_node.ledger.arguments import member_name
from super_node.ledger.enrollment.logins import OWNER_PREFIX, LoginRole
from super_node.ledger.enrollment.terms import AwayRules
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement.findings import Fault, FindingCode, Findings, pack
from super_node.ledger.money.period_commands import due_closing
from super_node.ledger.state import ADMIN, OWNER
from super_node.ledger.turns.interval_commands import FOUND, next_system_command
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.follower import report_command
from super_node.machine.machine import Machine
from super_node.operations.fleet.apply import apply_sheet
from super_node.operations.fleet.sheet import read_sheet
from super_node.pay.calendar import period_at
from super_node.raft.core.configuration import encode_configuration
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.directories import new_configuration
from super_node.restore.errors import RestoreError
from super_node.restore.new_cluster import restore
from super_node.runtime.asking import ClusterError, cluster_error
from super_node.runtime.rules import NEWEST
from super_node.runtime.zones import zone_named
from super_node.settings import Settings

MINUTE_MS = 60_000
_MAX_RELAYS = 50  # that have a past; the others are enrolled at its end
_LEADER = _TERM = 1
_NOTE = "The network's own crew switched off the power on the roof to replace the mast. My gateway was fine."
_ANNOUNCEMENT = (
    "The photo archive is moving to larger disks",
    "The archive is offline for about four hours while we copy the pictures. Nothing else is affected.",
)


class LocalCluster:
    """A BatchAsker that applies each command to a Machine at once, at the log time `at_ms`.

    actor: the user and role that the ledger records, as in clients/attribution.py."""

    def __init__(self, name: str, at_ms: int) -> None:
        self.machine, self.at_ms = Machine(name), at_ms
        self.actor: tuple[str, str] = LoginRole.OPERATOR, ADMIN

    def ask(self, *command: str | bytes) -> Any:
        """Return the reply to a command, which may be an internal one. Raises ClusterError."""
        (reply,) = self.ask_all([command])
        if isinstance(reply, ClusterError):
            raise reply
        return reply

    def ask_all(self, commands: Sequence[Sequence[str | bytes]]) -> list[Any]:
        """See BatchAsker."""
        return [self._run([it.encode() if isinstance(it, str) else it for it in each]) for each in commands]

    def try_once(self, *command: str) -> None:
        """See BatchAsker."""
        self.ask_all([command])

    def _run(self, words: Arguments) -> Any:
        if words == [b"RAFT", b"INFO"]:  # only a node has it, and the caller then uses its own settings
            return ""
        machine, found = self.machine, lookup(words)
        if not isinstance(found, Error) and found.kind is READ:
            reply = machine.read(words, self.at_ms)
        else:
            by = [] if words[0].startswith(b"~") else [b"~BY", *map(str.encode, self.actor)]
            (reply,) = machine.apply_commands(machine.applied_index + 1, _TERM, self.at_ms, [[*by, *words]])
        return cluster_error(reply) if isinstance(reply, Error) else reply


class _DemoOutage(NamedTuple):
    service: DemoService
    begins_at: int
    until: int


def simulate(settings: Settings, relays: Sequence[DemoService], now_ms: int) -> LocalCluster:
    """Return a cluster that has run from the beginning of the previous period until now."""
    unit, zone = settings.payouts.period, zone_named(settings.payouts.timezone)
    running = period_at(now_ms, unit, zone)
    closed = period_at(running.until - running.length_ms - 1, unit, zone)
    begin, away_at = closed.until - closed.length_ms, now_ms - 50 * MINUTE_MS
    services = [*PROBED, *relays[:_MAX_RELAYS]]

    def moment(share: float) -> int:
        return begin + int(share * closed.length_ms) // MINUTE_MS * MINUTE_MS

    disputed = _DemoOutage(DISPUTED, moment(0.8113), moment(0.8246))
    outages = [disputed, _DemoOutage(DOWN, now_ms - 23 * MINUTE_MS, now_ms)]
    for n, service in enumerate(services[2:14] * 2):  # short ones, spread over both periods
        share = (0.11 + 0.437 * n) % 2
        outages.append(_DemoOutage(service, moment(share), moment(share + 0.0008 * (1 + n % 5))))
    boundaries = {
        *range(begin, now_ms, DAY_MS // 2),
        *range(now_ms, now_ms - DAY_MS, -30 * MINUTE_MS),
        *(at for each in outages for at in (each.begins_at, each.until)),
        *(disputed.until - MINUTE_MS, closed.until, away_at),
    }
    leader = _Leader(settings, begin)
    cluster = leader.cluster
    client = LedgerClient(cluster)
    leader.enroll(services)
    for first, last in pairwise(sorted(at for at in boundaries if begin <= at <= now_ms)):
        if first == away_at:
            client.follower.away(AWAY.id, "now", "4h", "moving to larger disks")
            client.fleet.post("larger-disks", *_ANNOUNCEMENT)
        leader.run_interval(
            last, services, {it.service for it in outages if it.begins_at <= first < it.until}
        )
    if relays[_MAX_RELAYS:]:
        leader.enroll(relays[_MAX_RELAYS:])
    cluster.actor = OWNER_PREFIX + DISPUTED.owner.id, OWNER + DISPUTED.owner.id
    client.request.dispute("town-hall-mast", DISPUTED.id, disputed.begins_at, disputed.until, _NOTE)
    cluster.actor = LoginRole.OPERATOR, ADMIN
    return cluster


class _Leader:
    """Sends what fleet/intervals.py proposes in a running cluster.

    It uses the default reward policy, because the user's might ban a service or refuse its maintenance."""

    def __init__(self, settings: Settings, at_ms: int) -> None:
        self.cluster = cluster = LocalCluster(settings.cluster.name, at_ms)
        self._settings, self._ledger, self._random = settings, cluster.machine.ledger, random.Random(1)
        nodes, defaults = settings.cluster.nodes, Settings()
        self._policy = msgspec.structs.replace(
            policy(defaults),
            follower_version=settings.rewards.follower_version,
            interval_ms=settings.rewards.interval_ms,
        )
        self._members = [member_name(each.id) for each in nodes]
        members = [{"id": member_name(it.id), "address": f"{it.host}:{it.client_port}"} for it in nodes]
        away_rules = msgspec.convert(defaults.rewards, AwayRules, from_attributes=True)
        cluster.ask("~RULES", str(int(NEWEST)))
        cluster.ask("~TERM", str(_LEADER), self._policy.encode(), msgspec.json.encode(members))
        cluster.ask("~BUDGET", msgspec.json.encode(away_rules))
        if periods := due_plan(self._ledger.periods, settings.payouts, at_ms):
            cluster.ask(*periods)
        files = dict.fromkeys(self._members, settings_file(settings, ""))
        update = due_update(self._ledger, files, dict.fromkeys(files, ""), at_ms)
        cluster.ask("~SETTINGS", msgspec.json.encode(update))

    def enroll(self, services: Sequence[DemoService]) -> None:
        file = fleet_file(services, services_address(self._settings.cluster.nodes))
        apply_sheet(self.cluster, self._settings, read_sheet(file, "fleet.csv", {}))
        for service in services:
            if not service.response_ms:
                LedgerClient(self.cluster).follower.join(service.id, self._policy.versions[0])

    def run_interval(self, until: int, services: Sequence[DemoService], down: set[DemoService]) -> None:
        cluster = self.cluster
        # The interval is longer than the policy says, because a changed policy would be a row of the review.
        number = self._ledger.intervals.last + 1
        self._ask_with_pieces("~OPEN", str(number), str(until), str(_LEADER), self._policy.encode())
        for service in services:
            if not service.response_ms and service not in down:
                cluster.ask(*report_command(service.id, self._ledger.intervals.last, "ok"))
        pongs = dict.fromkeys(self._members, pack(FindingCode.PONG, 0, 0, 1))
        found = {
            node.id: pongs | {each.id: self._probe(each, node.id, each in down) for each in PROBED}
            for node in self._settings.cluster.nodes
        }
        cluster.at_ms = until
        close = next_system_command(self._ledger, until, _LEADER, self._members[:1], False, self._policy)
        self._ask_with_pieces(*close, FOUND, msgspec.msgpack.encode(Findings.of([*found[_LEADER]], found)))
        while closing := due_closing(self._ledger, until):
            cluster.ask("~FINISH", str(closing.number))

    def _ask_with_pieces(self, *command: str | bytes) -> None:
        ledger, cluster = self._ledger, self.cluster
        cluster.ask(*command)
        while ledger.intervals.unfinished:
            cluster.ask("~PIECE", str(ledger.intervals.last))

    def _probe(self, service: DemoService, node: int, is_down: bool) -> bytes:
        took_ms = service.response_ms + self._random.uniform(1, 6)
        if is_unreachable(service, node, len(self._members)):
            return pack(FindingCode.GARBLED, Fault.NO_RESPONSE, 0, 2)
        if is_down and service == DISPUTED:
            return pack(FindingCode.NO_ROUTE, 0, 0, took_ms)
        if is_down:
            return pack(FindingCode.WRONG_STATUS, 503, 0, took_ms)
        return pack(FindingCode.STATUS, 200, 0, took_ms)


def seed_nodes(settings: Settings, machine: Machine) -> None:
    """Create the data directories of a new cluster with the machine's state. Raises DemoError."""
    configuration = encode_configuration(new_configuration(settings))
    try:
        with TemporaryDirectory() as scratch:
            store = SnapshotStore.open(Path(scratch), machine.cluster_name)
            writer = store.writer(machine.applied_index, machine.applied_term, configuration)
            for chunk in machine.dump():
                writer.write(chunk)
            restore(writer.commit().path, settings, lambda *_: None, lambda *_: None)
    except (RestoreError, StorageError) as error:
        raise DemoError(f"cannot write the nodes' data: {error}") from error
