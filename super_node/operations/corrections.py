"""Previews and makes corrections of unpaid periods, and previews excuses. withdrawals.py undoes both.

Each service has its own idempotent command, so repeating an interrupted run finishes it. All functions that
take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple
from uuid import uuid4

from super_node.ledger.field_types import LAST_MS
from super_node.ledger.money.correction_replies import PreviewedChange
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger.money.journal import exact
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.fleet import correct_command, excuse_command
from super_node.ledger_client.section import CommandWords
from super_node.operations.correction_warnings import ended_reports, new_first_owners, overridden
from super_node.operations.effects import Preview
from super_node.operations.fleet.forecast import later_periods, with_expected
from super_node.operations.fleet.maintenance import services_of
from super_node.operations.fleet.regrouping import lost_maintenance
from super_node.operations.fleet.roster import Roster
from super_node.operations.payouts.statement_facts import read_audit
from super_node.operations.previews import CommandsByService, Previewer
from super_node.runtime.asking import Asker, BatchAsker, ClusterError
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import abridged, period_label

_AT_ONCE = 50  # commands


class CorrectionRequest(NamedTuple):
    """What the services of one correction share. begin: in Unix milliseconds; 0 for the
    period's start. onward: it also holds for the later periods, and from now on."""

    id: str
    period: str
    reason: str
    begin: int = 0
    onward: bool = False

    def commands(self, values: Mapping[str, CorrectedValues]) -> list[CommandWords]:
        """Return the commands for these values by service."""
        return [self.command(service, corrected) for service, corrected in values.items()]

    def command(self, service: str, values: CorrectedValues) -> CommandWords:
        """Return the command that corrects one service."""
        return correct_command(
            self.id, service, self.period, self.reason, values, begins_at=self.begin, onward=self.onward
        )


def unpaid_periods(cluster: Asker) -> list[ListedPeriod]:
    """Return the periods that can be corrected, newest first."""
    periods = LedgerClient(cluster).period.all_periods()
    return [period for period in periods if period.payout is None and period.state != PeriodState.EXPIRED]


def send(cluster: BatchAsker, commands: Sequence[CommandWords], progress: Progress = quiet) -> None:
    """Apply the commands of a correction or a withdrawal. Preview them first, which validates them all."""
    for start in range(0, len(commands), _AT_ONCE):
        progress("applying", start, len(commands))
        for reply in cluster.ask_all(commands[start : start + _AT_ONCE]):
            if isinstance(reply, ClusterError):
                raise reply


# --- Previews


def span_of(cluster: Asker, correction: CorrectionRequest) -> tuple[int, int]:
    """Return the time for which a correction holds."""
    periods = LedgerClient(cluster).period.all_periods()
    period = next((period for period in periods if period.name == correction.period), None)
    if period is None:
        raise ClusterError(f"there is no period {correction.period!r}: `payouts` lists them")

    begins_at = correction.begin or period.begins_at
    if not period.begins_at <= begins_at < period.until:
        raise ClusterError(f"the start must be within period {period_label(period.name)}")
    until = LAST_MS if correction.onward else period.until
    return begins_at, until


class Outlook(NamedTuple):
    """Who gains and loses by a change, and warnings. previews: None if none was requested.

    excused_ms: by service, the downtime that the change excuses in the periods that have a plan."""

    previews: list[Preview] | None
    warnings: list[str]
    excused_ms: Mapping[str, int] = {}


def preview_commands(
    cluster: Asker,
    roster: Roster,
    commands: CommandsByService,
    span: tuple[int, int] | None,
    progress: Progress,
) -> Outlook:
    """Return the effects on the time so far, and on the next period. span: of an excuse, which can also
    change paid periods."""
    previewer = Previewer(cluster, progress)
    previewer.use_roster(roster)
    change = previewer.run(commands, previewer.overlapping(*span) if span else previewer.unpaid())

    previews = with_expected(previewer, change) + later_periods(previewer, change)
    return Outlook(previews, _erased_gainers(roster, previews), _excused_ms(change) if span else {})


def _excused_ms(change: PreviewedChange) -> dict[str, int]:
    added = Counter[str]()
    for shares in change.periods.values():
        for share in shares.before:
            added[share.follower] -= share.excused_ms
        for share in shares.after:
            added[share.follower] += share.excused_ms
    return {service: excused_ms for service, excused_ms in added.items() if excused_ms > 0}


def preview_correction(
    cluster: Asker,
    roster: Roster,
    correction: CorrectionRequest,
    values: Mapping[str, CorrectedValues],
    progress: Progress = quiet,
) -> Outlook:
    """Return who gains and loses by a correction. values: by service."""
    commands = {service: [correction.command(service, corrected)] for service, corrected in values.items()}
    outlook = preview_backdated(cluster, roster, correction, values, commands, progress)

    latest_period = LedgerClient(cluster).period.all_periods()[0]
    if correction.onward or correction.period == latest_period.name:
        groups = {service: corrected.group for service, corrected in values.items()}
        outlook.warnings.extend(lost_maintenance(cluster, roster, groups))
        outlook.warnings.extend(new_first_owners(roster, values))
        owners = {service: corrected.owner for service, corrected in values.items()}
        outlook.warnings.extend(ended_reports(roster, owners))
    return outlook


def preview_backdated(
    cluster: Asker,
    roster: Roster,
    correction: CorrectionRequest,
    values: Mapping[str, CorrectedValues],
    commands: CommandsByService,
    progress: Progress,
) -> Outlook:
    """Return who gains and loses by some commands, which include those of the correction."""
    span = span_of(cluster, correction)
    outlook = preview_commands(cluster, roster, commands, None, progress)

    entries, _ = read_audit(cluster, span[0])
    warnings = list(overridden(entries, values, span, has_start=correction.begin > 0))
    free_in_steps(entries)
    return Outlook(outlook.previews, warnings + outlook.warnings)


def _erased_gainers(roster: Roster, previews: Sequence[Preview]) -> list[str]:
    """Return a warning if a change gives money to erased owners."""
    erased = [owner for owner in roster.owners.values() if owner.erased]
    if not erased:
        return []

    gainers: set[str] = set()
    for preview in previews:
        gainers.update(effect.owner for effect in preview.owners if exact(effect.change) > 0)

    names = [owner.name for owner in erased if owner.id in gainers]
    if not names:
        return []

    fix = "The money stays owed until you enter their details again"
    return [f"this gives money to owners who have left and cannot be paid: {abridged(names)}. {fix}"]


def preview_excuse(
    cluster: Asker,
    roster: Roster,
    begin_ms: int,
    until_ms: int | None,
    *,
    follower: str | None = None,
    group: str | None = None,
    progress: Progress = quiet,
) -> Outlook:
    """Return who gains and loses by a new excuse for a follower, a group, or else all services.

    until_ms: None if the window ends now."""
    if group is not None:
        follower = None
        group = roster.group(group)
    command = excuse_command(uuid4().hex, str(begin_ms), str(until_ms or "now"), "preview", group=group)
    commands = {}
    for service in services_of(roster, follower, None):  # the ledger knows who was in the group
        if roster.followers[service].uptime_percent != 100:  # no uptime is rounded up to 100%
            commands[service] = [command]

    return preview_commands(cluster, roster, commands, (begin_ms, until_ms or LAST_MS), progress)
