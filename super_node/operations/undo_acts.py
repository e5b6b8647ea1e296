"""Undoes an act (acts.py) with all of its effects, and names those that stay.

undo_changes.py restores what the pay depends on. The other values are restored from now on, unless they were
changed again. Planning again after an interruption gives the rest. Whatever takes a cluster raises
ClusterError.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import chain
from typing import NamedTuple

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.pushes import TokenChange
from super_node.ledger.money.journal import exact
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger_client import LedgerClient
from super_node.ledger_client import follower as follower_commands
from super_node.ledger_client import owner as owner_commands
from super_node.ledger_client.section import CommandWords
from super_node.operations import withdrawals
from super_node.operations.acts import SETTINGS, can_be_restored, standing_serials
from super_node.operations.corrections import Outlook, preview_commands
from super_node.operations.fleet.check_change import check_arguments
from super_node.operations.fleet.lease import FleetLease
from super_node.operations.fleet.regrouping import lost_maintenance
from super_node.operations.fleet.roster import Roster
from super_node.operations.outdated_files import outdated_file_warnings
from super_node.operations.service_history import term_change
from super_node.operations.undo_changes import RestoredValue, UndoPlan
from super_node.operations.undo_remainders import (
    POSSIBLE,
    Remainder,
    can_be_undone_now,
    in_words,
    lasting_effects,
)
from super_node.runtime.asking import Asker, BatchAsker, NoPermissionError
from super_node.runtime.progress import Progress, begin_step, quiet
from super_node.runtime.rules import NEWEST, Rules
from super_node.runtime.wording import abridged, moment_label, owner_label, period_label, service_label

WRONG_SHEET = "A wrong sheet was uploaded"  # the default reason


class RestoredSetting(NamedTuple):
    """A name, a check or an owner's detail that is restored from now on."""

    subject: str
    what: str
    value: str
    command: CommandWords
    follows_transfer: bool  # the service first returns to its owner, so that the other owner sees nothing


class UndoLine(NamedTuple):
    """One thing that an undo restores, for people. rest: the words after the value."""

    subject: str
    value: str
    rest: str
    is_account: bool = False  # whoever restores an account must have seen it

    @property
    def text(self) -> str:
        """The whole line."""
        return f"{self.subject}: {self.value} {self.rest}"


class ActUndo:
    """What undoes some audit entries, as of the moment at which it is made.

    tokens: the services whose push token works again. remainders: the names for each kind."""

    def __init__(self, cluster: Asker, roster: Roster, entries: Sequence[ListedAuditEntry]) -> None:
        self._cluster = cluster
        self._roster = roster
        self._entries = entries
        self.remainders: dict[Remainder, list[str]] = defaultdict(list)

        corrected = _corrected_terms(entries)
        changes = [entry for entry in entries if _term_of(entry) not in corrected]
        self.pay = UndoPlan(cluster, [entry for entry in changes if can_be_undone_now(entry, roster)])
        self._standing = standing_serials(self.pay.trail)
        self.correction = self._own_correction()

        self._owners: dict[str, str] = {}  # the services' new owners
        self._enrolled: dict[str, bool] = {}  # likewise
        self._note_new_terms(corrected)

        self.removed_owners = self._owners_to_remove()
        self.settings: list[RestoredSetting] = []
        self._accounts: dict[str, str] = {}  # those that are restored, by owner
        self._plan_settings()
        self.tokens: list[str] = []
        self._plan_reports()
        self._note_other_remainders()

    @property
    def is_empty(self) -> bool:
        """Whether nothing is left to undo."""
        return not (self.pay.restored or self.correction or self.settings or self.removed_owners)

    @property
    def is_whole(self) -> bool:
        """Whether nothing of the act stays."""
        return not any(names for kind, names in self.remainders.items() if kind not in POSSIBLE)

    @property
    def cautions(self) -> list[str]:
        """The effects that may remain after the undo, such as downtime, as sentences."""
        return in_words({kind: self.remainders[kind] for kind in POSSIBLE})

    @property
    def lines(self) -> list[UndoLine]:
        """All that the undo restores."""
        lines = list(map(_line_of_value, self.pay.restored))
        if self.correction:
            subject = "The sheet's correction"
            lines += [UndoLine(subject, values, "no longer applies") for values in self.correction.lines]
        for setting in self.settings:
            value = f"{setting.what} {setting.value}" if setting.value else f"no {setting.what}"
            lines.append(UndoLine(setting.subject, value, "from now on", setting.what == OwnerField.ACCOUNT))

        if self.tokens:
            services = abridged(self.tokens, service_label)
            lines.append(UndoLine(services, "the former push token", "works again"))
        if self.removed_owners:
            owners = abridged(self.removed_owners, owner_label)
            lines.append(UndoLine(owners, "removed", "from the owners, with any login and access file"))
        return lines

    @property
    def remainders_in_words(self) -> list[str]:
        """A sentence for each kind of effect that stays, the most urgent first."""
        return in_words(self.remainders)

    def _standing_entries(self, action: AuditAction) -> list[ListedAuditEntry]:
        return [entry for entry in self._entries if entry.action == action and entry.serial in self._standing]

    def _own_correction(self) -> withdrawals.ExcuseOrCorrection | None:
        """Return the correction with which a sheet was applied to the past."""
        entries = self._standing_entries(AuditAction.CORRECT)
        if not entries:
            return None
        services = {entry.follower or "" for entry in entries}
        return withdrawals.find_correction(self._cluster, entries[0].new["id"], services)

    def _note_new_terms(self, corrected: set[tuple[str, str]]) -> None:
        for restored in self.pay.restored:
            if restored.until is None and restored.change.term == "owner":
                self._owners[restored.service] = str(restored.value)
            elif restored.until is None and restored.change.term == "enrolled":
                self._enrolled[restored.service] = bool(restored.value)

        for service, record in self.correction.records.items() if self.correction else ():
            if not (record.values and record.replaced):
                continue
            if record.values.owner == self._roster.followers[service].owner:
                self._owners[service] = record.replaced.owner
            if (service, "enrolled") in corrected:
                self._enrolled[service] = record.replaced.enrolled

    def _owner_afterwards(self, service: str) -> str:
        return self._owners.get(service, self._roster.followers[service].owner)

    def _is_enrolled_afterwards(self, service: str) -> bool:
        return self._enrolled.get(service, not self._roster.followers[service].retired)

    def _name(self, entry: ListedAuditEntry) -> str:
        return service_label(entry.follower) if entry.follower else owner_label(entry.owner or "")

    def _owners_to_remove(self) -> list[str]:
        added = [entry.owner or "" for entry in self._standing_entries(AuditAction.OWNER_ADD)]
        enrolled = filter(self._is_enrolled_afterwards, self._roster.followers)
        with_service = set(map(self._owner_afterwards, enrolled))
        with_money = self._keeping_money(added) if added else set()

        removed = []
        for owner in added:
            if owner in with_service or owner in with_money or self.pay.paid_periods:
                self.remainders[Remainder.OWNER].append(owner_label(owner))
            else:
                removed.append(owner)
        return removed

    def _returned_balances(self) -> set[int]:
        """Return the moves from the services that this undo leaves without an owner, by serial number."""
        money = LedgerClient(self._cluster).money
        serials = set()
        for service in (service for service, owner in self._owners.items() if not owner):
            for transaction, _ in money.all_entries(UNOWNED + service):
                if transaction.action == JournalAction.MOVE and not transaction.key:
                    serials.add(transaction.serial)
        return serials

    def _keeping_money(self, owners: Sequence[str]) -> set[str]:
        """Return those of these owners who still have money in the books after the undo."""
        with_money = _owners_with_money(self._cluster).intersection(owners)
        returned = self._returned_balances() if with_money else set()
        money = LedgerClient(self._cluster).money

        keeping = set()
        for owner in with_money:
            if any(transaction.serial not in returned for transaction, _ in money.all_entries(owner)):
                keeping.add(owner)
        return keeping

    def _plan_settings(self) -> None:
        removed = set(self.removed_owners)
        taken_accounts = self._accounts_given_since()
        replaced = self._replaced_serials()
        for entry in self._entries:
            if entry.action not in SETTINGS or (not entry.follower and entry.owner in removed):
                continue
            if entry.serial not in self._standing:
                if entry.serial in replaced:
                    self.remainders[Remainder.CHANGED_AGAIN].append(self._name(entry))
            elif not can_be_restored(entry):
                continue  # see _note_other_remainders
            elif entry.action == AuditAction.OWNER_ACCOUNT and (entry.old or "").lower() in taken_accounts:
                self.remainders[Remainder.ACCOUNT].append(self._name(entry))
            else:
                is_transferred = self._is_transferred(entry.follower or "")
                self.settings.append(RestoredSetting(self._name(entry), *_restoration(entry), is_transferred))
                if entry.action == AuditAction.OWNER_ACCOUNT:
                    self._accounts[entry.owner or ""] = entry.old or ""

    def _is_transferred(self, service: str) -> bool:
        """Return whether the undo gives an enrolled service to another owner."""
        if service not in self._owners:
            return False
        current = self._roster.followers[service]
        return not current.retired and self._owners[service] != current.owner

    def _later_standing(self) -> Iterable[ListedAuditEntry]:
        last = max(entry.serial for entry in self._entries)
        return (entry for entry in self.pay.trail if entry.serial > last and entry.serial in self._standing)

    def _accounts_given_since(self) -> set[str]:
        """Return the accounts that owners have got after the act. Nobody has allowed to share those."""
        accounts = set()
        for entry in self._later_standing():
            if entry.action in (AuditAction.OWNER_ADD, AuditAction.OWNER_ACCOUNT):
                accounts.add(self._roster.owners[entry.owner or ""].account.lower())
        return accounts - {""}

    def _replaced_serials(self) -> set[int]:
        """Return the act's settings that a later change has replaced."""
        later = {(entry.follower or entry.owner, entry.action) for entry in self._later_standing()}
        return {
            entry.serial for entry in self._entries if (entry.follower or entry.owner, entry.action) in later
        }

    def _plan_reports(self) -> None:
        """Find out how the services that are enrolled again, or go back to their owner, will report."""
        lacks_access = self._services_without_access()
        for service_id in filter(self._is_enrolled_afterwards, self._owners | self._enrolled):
            service = self._roster.followers[service_id]
            owner = self._owner_afterwards(service_id)
            if not service.retired and owner == service.owner:
                continue
            if service.ended_token_of == owner:
                self.tokens.append(service_id)
            elif service_id in lacks_access:
                self.remainders[Remainder.REPORTS].append(service_label(service_id))

    def _services_without_access(self) -> set[str]:
        """Return the services that need a new push token or access file, unless their token is restored."""
        last = max(entry.serial for entry in self._entries)
        kept = {
            entry.follower for entry in self._entries if entry.action == AuditAction.OWNER and entry.is_kept
        }
        has_job = {}
        sold = set()
        for entry in self.pay.trail:
            if entry.action == AuditAction.PUSH:
                has_job[entry.follower] = entry.new is not None
                if entry.serial > last and entry.new and entry.new["token"] == TokenChange.NEW:
                    kept.discard(entry.follower)
            elif entry.action == AuditAction.OWNER and entry.old and entry.serial > last:
                sold.add(entry.follower)

        services = set()
        for service in map(self._roster.followers.__getitem__, self._owners | self._enrolled):
            stays_silent = service.id in sold or self._roster.rules < Rules.AWAITED_REPORTS
            if has_job.get(service.id) and service.id not in kept:
                services.add(service.id)
            if service.retired and service.check is None and stays_silent:
                services.add(service.id)
        return services

    def _note_other_remainders(self) -> None:
        for entry in filter(self._has_lasted, self._entries):
            for remainder in lasting_effects(entry, self._roster):
                self.remainders[remainder].append(self._name(entry))

        if self.pay.paid_periods:
            self.remainders[Remainder.PAID] = [period_label(name) for name in sorted(self.pay.paid_periods)]

    def _has_lasted(self, entry: ListedAuditEntry) -> bool:
        """Whether a change is still in force."""
        service = self._roster.followers.get(entry.follower or "")
        if service and not can_be_undone_now(entry, self._roster):
            return self._owner_afterwards(service.id) == str(entry.new)
        if service and entry.action == AuditAction.OWNER:
            return self._is_transferred(service.id)
        if service and entry.action == AuditAction.RETIRE:
            return service.retired and self._is_enrolled_afterwards(service.id)
        return entry.serial in self._standing

    def _pay_commands(self, record_id: str, reason: str) -> dict[str, list[CommandWords]]:
        commands = {}
        if self.correction:
            commands = withdrawals.withdrawal_commands(self._cluster, self.correction, reason, onward=True)
        for service, undos in self.pay.commands(record_id, reason).items():
            commands[service] = commands.get(service, []) + undos
        return commands

    def preview(self, progress: Progress = quiet) -> Outlook:
        """Return who gains and loses. The warnings name all that stays."""
        cluster = self._cluster
        commands = self._pay_commands("preview", "preview")
        outlook = preview_commands(cluster, self._roster, commands, None, progress)
        outlook.warnings.extend(outdated_file_warnings(cluster, self._accounts))
        outlook.warnings.extend(self.remainders_in_words)
        if self.correction:
            outlook.warnings.extend(withdrawals.paid_parts(cluster, self.correction, onward=True))

        regrouped = [restored for restored in self.pay.restored if restored.change.term == "group"]
        onward = {restored.service: restored.values.group for restored in regrouped if not restored.until}
        outlook.warnings.extend(lost_maintenance(cluster, self._roster, onward))
        return outlook

    def apply(
        self,
        cluster: BatchAsker,
        record_id: str,
        reason: str,
        progress: Progress = quiet,
        rules: int = NEWEST,
    ) -> None:
        """Undo the act. Preview it first, which validates the corrections. rules: the version in force."""
        # The checks come first, because a service that returns without a check waits for its own reports.
        commands = [setting.command for setting in self.settings if not setting.follows_transfer]
        commands += chain.from_iterable(self._pay_commands(record_id, reason).values())
        commands += [setting.command for setting in self.settings if setting.follows_transfer]
        commands += map(owner_commands.remove_command, self.removed_owners)

        kind = ActKind.UNDO if rules >= Rules.ACTS else ActKind.SHEET
        with FleetLease(cluster) as lease:
            lease.hold(lambda: None, lambda: None)
            lease.apply(commands, begin_step(progress, "applying", len(commands)), kind)


def _line_of_value(restored: RestoredValue) -> UndoLine:
    begin = moment_label(restored.spans[0][0])
    if restored.until:
        rest = f"from {begin} until {moment_label(restored.until)}. What applies after that stays"
    else:
        rest = f"since {begin}, and {'retired ' if restored.is_wrong_enrollment else ''}from now on"
    value = "no pay" if restored.is_wrong_enrollment else restored.values.in_words(owner_label)
    return UndoLine(service_label(restored.service), value, rest)


def _owners_with_money(cluster: Asker) -> set[str]:
    owners = set()
    with suppress(NoPermissionError):
        for balance in LedgerClient(cluster).money.all_balances():
            if any(map(exact, (balance.owed, balance.pending, balance.paid))):
                owners.add(balance.owner)
    return owners


def _term_of(entry: ListedAuditEntry) -> tuple[str, str] | None:
    """Return the service and the term that an entry has changed."""
    change = term_change(entry)
    return (entry.follower or "", change.term) if change else None


def _corrected_terms(entries: Sequence[ListedAuditEntry]) -> set[tuple[str, str]]:
    """Return the services and the terms that an act has changed with a correction."""
    terms: set[tuple[str, str]] = set()
    for entry in entries:
        if entry.action == AuditAction.CORRECT:
            terms.update((entry.follower or "", term) for term in entry.new["values"])
    return terms


def _restoration(entry: ListedAuditEntry) -> tuple[str, str, CommandWords]:
    """Return the name and the former value of a setting for people, and the command that restores it."""
    service = entry.follower or ""
    if entry.action == AuditAction.NAME:
        return "name", entry.old or service, follower_commands.set_command(service, name=entry.old)
    if entry.action == AuditAction.CHECK:
        check = Check.from_shown(entry.old) if entry.old else None
        urls = ", ".join(endpoint.url for endpoint in check.endpoints) if check else ""
        arguments = ["BEFORE", str(entry.serial)] if entry.is_kept else check_arguments(check)
        return "health check", urls, follower_commands.set_command(service, check=arguments)

    fields = [field for field in OwnerField if field.action == entry.action]
    if entry.action == AuditAction.OWNER_ADDRESS:
        what = "postal address"
        details = {field: (entry.old or {}).get(field.value, "") for field in fields}
    else:
        what = fields[0].value
        details = {fields[0]: entry.old or ""}
    value = " ".join(filter(None, details.values()))
    if entry.action == AuditAction.OWNER_NAME:
        value = value or entry.owner or ""
    return what, value, owner_commands.set_command(entry.owner or "", details)
