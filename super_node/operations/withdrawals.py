"""Lists and withdraws corrections, excuses and adjustments of points.

Repeating an interrupted withdrawal finishes it. All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from msgspec import to_builtins
from msgspec.structs import replace

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry, ListedFollower
from super_node.ledger.field_types import LAST_MS, Spans
from super_node.ledger.measurement.uptime import without
from super_node.ledger.money.correction_replies import FollowerCorrection
from super_node.ledger.money.corrections import CorrectedValues, Correction, WithdrawnKind
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.fleet import revert_command, withdraw_command
from super_node.ledger_client.section import CommandWords
from super_node.operations.correction_warnings import abbreviated, ended_reports
from super_node.operations.corrections import Outlook, preview_commands, send
from super_node.operations.fleet.maintenance import has_window
from super_node.operations.fleet.roster import NotFoundError, Roster
from super_node.operations.payouts.statement_facts import read_audit
from super_node.operations.service_history import histories_of, term_change
from super_node.operations.undo_changes import UndoPlan
from super_node.raft.text.formatting import short_duration
from super_node.runtime.asking import Asker, BatchAsker, ClusterError, NoPermissionError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import (
    abridged,
    moment_label,
    owner_label,
    payout_label,
    period_label,
    service_label,
)


class ExcuseOrCorrection(NamedTuple):
    """A correction, an excuse or an adjustment of points, with its record for each service.

    final: by service, the time that a payout includes."""

    records: dict[str, Correction]
    final: dict[str, Spans]
    can_be_withdrawn: bool

    @property
    def first(self) -> Correction:
        """A record for the id, the user, the reason and the withdrawal."""
        return next(iter(self.records.values()))

    @property
    def span(self) -> tuple[int, int]:
        """The time that it concerns."""
        records = self.records.values()
        return min(record.begins_at for record in records), max(record.until for record in records)

    @property
    def is_excuse(self) -> bool:
        """Whether it is an excuse, and not a correction."""
        return bool(self.first.outages)

    @property
    def kind(self) -> WithdrawnKind:
        """What it is."""
        if self.first.points:
            return WithdrawnKind.ADJUSTMENT
        return WithdrawnKind.EXCUSE if self.is_excuse else WithdrawnKind.CORRECTION

    @property
    def has_settings(self) -> bool:
        """Whether it has set values from its moment on that a withdrawal can reset."""
        return any(record.replaced or _lacks_former_values(record) for record in self.records.values())

    @property
    def keeps_settings(self) -> bool:
        """Whether any of those values was not reset."""
        return any(record.replaced and not record.reversal for record in self.records.values())

    @property
    def what(self) -> str:
        """What it does, in words."""
        if self.is_excuse:
            excused_ms = 0
            for record in self.records.values():
                excused_ms += sum(end - begin for begin, end, _ in record.outages)
            return f"{short_duration(excused_ms // 1000)} of downtime excused"

        services_by_text = self._services_by_text()
        return next(iter(services_by_text)) if len(services_by_text) == 1 else abbreviated(self.lines)

    @property
    def lines(self) -> list[str]:
        """What it does to which services: a line for each set of values."""
        services_by_text = {self.what: [*self.records]} if self.is_excuse else self._services_by_text()
        return [f"{abridged(services, service_label)}: {text}" for text, services in services_by_text.items()]

    def _services_by_text(self) -> dict[str, list[str]]:
        services_by_text: dict[str, list[str]] = defaultdict(list)
        for service, record in self.records.items():
            text = record.values.in_words(owner_label) if record.values else f"{record.points:+,} points"
            services_by_text[text].append(service)
        return services_by_text

    def commands(self, reason: str, *, onward: bool) -> dict[str, list[CommandWords]]:
        """Return the commands that withdraw it, by service. onward: also reset its settings."""
        by_service: dict[str, list[CommandWords]] = {}
        for service, record in self.records.items():
            commands = []
            if record.in_force != self.final.get(service, ()):
                commands.append(withdraw_command(record.id, service, reason))
            if record.reversal or (onward and record.replaced):
                commands.append(revert_command(record.id, service, reason))
            if commands:
                by_service[service] = commands
        return by_service


def _combined(rows: Sequence[FollowerCorrection]) -> ExcuseOrCorrection:
    return ExcuseOrCorrection(
        records={row.follower: row.record for row in rows},
        final={row.follower: row.final for row in rows if row.final},
        can_be_withdrawn=any(row.can_be_withdrawn for row in rows),
    )


def _is_undo_in_force(record: Correction) -> bool:
    return record.is_undo and not record.withdrawal


def list_corrections(cluster: Asker) -> list[ExcuseOrCorrection]:
    """Return the corrections and excuses that no payout includes yet, newest first."""
    groups: dict[tuple[str, bool], list[FollowerCorrection]] = defaultdict(list)
    rows = list(LedgerClient(cluster).fleet.all_corrections())
    undone_at = {(row.follower, row.record.begins_at) for row in rows if _is_undo_in_force(row.record)}
    for row in rows:
        if (row.follower, row.record.at) in undone_at:  # an undo has reset its settings
            row = replace(row, record=replace(row.record, replaced=None))
        groups[row.record.id, row.can_be_withdrawn].append(row)
    return sorted(map(_combined, groups.values()), key=lambda listed: -listed.first.at)


def find_correction(cluster: Asker, record_id: str, services: Collection[str] = ()) -> ExcuseOrCorrection:
    """Return a correction or an excuse, or else an adjustment of points. services: by default all of its."""

    def selected(rows: list[FollowerCorrection]) -> list[FollowerCorrection]:
        return [row for row in rows if not services or row.follower in services]

    rows = selected(list(LedgerClient(cluster).fleet.all_records(record_id)))
    if all(row.record.points for row in rows):
        with suppress(NoPermissionError):
            rows += selected(_adjustments(cluster, record_id))
    if not rows:
        raise NotFoundError(
            f"there is no excuse or correction {record_id!r}, or a payout already includes it"
        )
    return _combined(rows)


def _adjustments(cluster: Asker, record_id: str) -> list[FollowerCorrection]:
    """Return the adjustments of points with this id that are not withdrawn."""
    client = LedgerClient(cluster)
    rows = []
    for period in client.period.all_periods():
        if period.state == PeriodState.EXPIRED:
            continue
        for edited in client.period.all_edits(period.name):
            for record in (adjusted.record for adjusted in edited.adjustments):
                if record.id == record_id:
                    final = record.in_force if period.payout else ()
                    rows.append(FollowerCorrection(edited.follower, record, final))
    return rows


def withdraw(
    cluster: BatchAsker,
    listed: ExcuseOrCorrection,
    reason: str,
    *,
    onward: bool = False,
    progress: Progress = quiet,
) -> None:
    """Withdraw all that no payout includes, and end the maintenance that continues an excuse."""
    commands = withdrawal_commands(cluster, listed, reason, onward=onward)
    if _continues_as_window(cluster, listed):
        LedgerClient(cluster).fleet.cancel(listed.first.id)
    send(cluster, list(chain.from_iterable(commands.values())), progress)


def _continues_as_window(cluster: Asker, listed: ExcuseOrCorrection) -> bool:
    """Whether the excuse has a window, and no other service keeps the excuse."""
    if not (listed.is_excuse and has_window(cluster, listed.first.id)):
        return False
    whole = find_correction(cluster, listed.first.id)
    return whole.commands("", onward=False).keys() <= listed.records.keys()


def preview_withdrawal(
    cluster: Asker,
    roster: Roster,
    listed: ExcuseOrCorrection,
    *,
    onward: bool = False,
    progress: Progress = quiet,
) -> Outlook:
    """Return who gains and loses by a withdrawal. The warnings name all that stays."""
    commands = withdrawal_commands(cluster, listed, "preview", onward=onward)
    warnings = paid_parts(cluster, listed, onward=onward)
    if not commands and not any(record.withdrawal for record in listed.records.values()):
        raise NotFoundError(f"a payout already includes {listed.first.id!r}: {'; '.join(warnings)}")

    if _continues_as_window(cluster, listed):
        warnings.append(
            "the maintenance that was planned with this excuse ends too. Its time so far stays maintenance"
        )
    if commands and listed.kind == WithdrawnKind.ADJUSTMENT:
        warnings.append("these points stay in the balance, but their period pays no money for them")
    if not onward:
        _require_no_settings(roster, listed)
    if commands and listed.first.is_undo:
        _require_no_later_undo(cluster, listed)
        warnings += _after_an_undo(roster, listed)
    if commands and onward:
        warnings += ended_reports(roster, _former_owners(roster, listed))

    outlook = preview_commands(cluster, roster, commands, listed.span if listed.is_excuse else None, progress)
    return Outlook(outlook.previews, outlook.warnings + warnings)


def paid_parts(cluster: Asker, listed: ExcuseOrCorrection, *, onward: bool) -> list[str]:
    """Return a warning for each period in which a payout keeps some of it in force."""
    warnings = []
    client = LedgerClient(cluster)
    made_at = {payout.name: payout.complete_at for payout in client.reward.all_payouts()} if onward else {}
    for period in reversed(client.period.all_periods()):
        if period.payout is None:
            continue
        services = []
        for service, record in listed.records.items():
            spans = list(listed.final.get(service, ()))
            if onward and record.replaced and record.at <= (made_at.get(period.payout) or LAST_MS):
                reverted = record.reversal.spans if record.reversal else ()
                spans += without([(record.settings_from, LAST_MS)], reverted)
            if any(begin < period.until and period.begins_at < end for begin, end in spans):
                services.append(service)
        if services:
            payout = payout_label(period.payout) + (" or its back pay" if listed.is_excuse else "")
            warnings.append(
                f"in {period_label(period.name)} it stays for {abridged(services, service_label)}, because "
                f"{payout} includes it. If that money is not sent, undo its payout and try again"
            )
    return warnings


def _require_no_settings(roster: Roster, listed: ExcuseOrCorrection) -> None:
    """Raise ClusterError if a correction's values are still in force."""
    settings = []
    for service_id, record in listed.records.items():
        service = roster.followers.get(service_id)
        if record.values and service and record.until == record.at and not record.reversal:
            text = _still_in_force(record.values, service).in_words(owner_label)
            if text:
                settings.append(f"{service.name}: {text}")

    if settings:
        since = moment_label(listed.first.at)
        raise ClusterError(
            f"these values would still be paid from {since} on: {abbreviated(settings)}. Add --onward"
        )


def _still_in_force(values: CorrectedValues, service: ListedFollower) -> CorrectedValues:
    """Return those of a correction's values that the service has now."""
    return CorrectedValues(
        weight=values.weight if values.weight == service.weight else None,
        group=values.group if values.group == service.group else None,
        owner=values.owner if values.owner == service.owner else None,
        enrolled=values.enrolled and not service.retired,
    )


def withdrawal_commands(
    cluster: Asker, listed: ExcuseOrCorrection, reason: str, *, onward: bool
) -> dict[str, list[CommandWords]]:
    """Return the commands of a withdrawal by service.

    FLEET REVERT cannot tell a correction's value from the same value that was set again later, and it
    requires the former values. Otherwise a service gets an undo instead, which ends at the next change."""
    commands = listed.commands(reason, onward=onward)
    own_changes = _changes_to_undo(cluster, listed) if onward else []
    if not own_changes:
        return commands

    without_settings = listed.commands(reason, onward=False)
    undos = UndoPlan(cluster, own_changes).commands(f"undo-{own_changes[0].serial}", reason)
    for service in {change.follower or "" for change in own_changes}:
        commands[service] = without_settings.get(service, []) + undos.get(service, [])
    return {service: sequence for service, sequence in commands.items() if sequence}


def _lacks_former_values(record: Correction) -> bool:
    """Whether a correction has set values before Rules.FULL_WITHDRAWALS. Only the audit trail has them."""
    return record.values is not None and record.until == record.at and record.replaced is None


def _changes_to_undo(cluster: Asker, listed: ExcuseOrCorrection) -> list[ListedAuditEntry]:
    """Return the changes that a correction has made to the services that FLEET REVERT cannot reset."""
    unrecorded = {service for service, record in listed.records.items() if _lacks_former_values(record)}
    if not (unrecorded or listed.keeps_settings):
        return []

    entries, missing_before = read_audit(cluster, 0)
    histories = histories_of(entries, listed.records)
    own_changes = []
    services = set(unrecorded)
    for entry in entries:
        record = listed.records.get(entry.follower or "")
        change = term_change(entry)
        if not (record and record.values and change) or record.reversal or entry.at < record.at:
            continue

        history = histories[entry.follower or ""]
        is_same_value = change.new == getattr(record.values, change.term) and change.new is not False
        if is_same_value and entry.at == record.at:
            own_changes.append(entry)
        elif is_same_value and not history.is_by_correction(change) and history.has_effect(change):
            services.add(entry.follower or "")
    free_in_steps(entries)

    own_changes = [entry for entry in own_changes if entry.follower in services]
    namings = [entry for entry in own_changes if entry.action == AuditAction.OWNER and not entry.old]
    first_owners = [entry.follower or "" for entry in namings]
    if unrecorded and (listed.first.at < missing_before or unrecorded.intersection(first_owners)):
        raise ClusterError(
            f"the values from before {listed.first.id!r} cannot be restored: instead of undoing it, enter a "
            "new correction with the right values, from the same period and onward"
        )
    if first_owners:
        raise ClusterError(
            f"these services were changed again since they got this owner: "
            f"{abridged(first_owners, service_label)}. First undo those changes on the page Corrections"
        )
    return own_changes


def _after_an_undo(roster: Roster, listed: ExcuseOrCorrection) -> list[str]:
    """Return warnings about what has followed from an undo, and stays without it."""
    retired = []
    for service_id, record in listed.records.items():
        service = roster.followers.get(service_id)
        if service and service.retired and record.replaced and record.values == CorrectedValues(weight=0):
            retired.append(service.name)

    if not retired:
        return []
    fix = "To pay them again, choose Undo beside each retirement on the page Corrections"
    return [f"these services stay retired: {abridged(retired)}. {fix}"]


def _former_owners(roster: Roster, listed: ExcuseOrCorrection) -> dict[str, str]:
    """Return the owners that a withdrawal gives back to the services."""
    owners = {}
    for service_id, record in listed.records.items():
        service = roster.followers.get(service_id)
        if service and record.replaced and record.values and record.values.owner == service.owner:
            owners[service_id] = record.replaced.owner
    return owners


def _require_no_later_undo(cluster: Asker, listed: ExcuseOrCorrection) -> None:
    """Raise ClusterError if a later undo of the same value may have taken its value from this undo."""
    for row in LedgerClient(cluster).fleet.all_corrections():
        own = listed.records.get(row.follower)
        if own is None or row.record.at <= own.at or not row.can_be_withdrawn:
            continue
        is_adjacent = row.record.begins_at <= own.until and own.begins_at <= row.record.until
        if is_adjacent and _is_undo_in_force(row.record) and _terms_of(own) & _terms_of(row.record):
            raise ClusterError(
                f"the later Undo {row.record.id!r} of {service_label(row.follower)}, from "
                f"{moment_label(row.record.at)}, builds on this one: undo it first, and repeat it afterwards"
            )


def _terms_of(record: Correction) -> set[str]:
    """Return the names of the values that a correction sets. The weight 0 stands for an enrollment."""
    if record.values == CorrectedValues(weight=0):
        return {"enrolled"}
    return set(to_builtins(record.values) or ())
