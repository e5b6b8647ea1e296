"""Previews, makes, lists and withdraws corrections of unpaid periods, and previews excuses.

Each service has its own idempotent command, so repeating an interrupted run finishes it. A preview sends the
same commands inside FLEET PREVIEW. All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry, ListedFollower
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.money.correction_replies import PreviewedShares
from super_node.ledger.money.corrections import MAX_PREVIEWED, CorrectedValues, Correction
from super_node.ledger.money.journal import exact
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.ledger.money.periods import PeriodState
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.fleet import correct_command, excuse_command, withdraw_command
from super_node.ledger_client.section import CommandWords
from super_node.operations.effects import Basis, Preview, Pricing, compared
from super_node.operations.fleet.forecast import NewTerms, forecast
from super_node.operations.fleet.maintenance import has_window
from super_node.operations.fleet.regrouping import lost_maintenance, mismatched_excuses
from super_node.operations.fleet.roster import NotFoundError, Roster, read_roster
from super_node.operations.payouts.money_list import abridged
from super_node.operations.payouts.statement_facts import read_audit
from super_node.pay.compute import PlanError
from super_node.runtime.asking import Asker, BatchAsker, ClusterError
from super_node.runtime.formatting import duration
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import moment_label, owner_label, service_label

_AT_ONCE = 50  # commands
_MAX_SHOWN = 10  # in a sentence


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


class ExcuseOrCorrection(NamedTuple):
    """A correction or an excuse, with its record for each service."""

    records: dict[str, Correction]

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
    def what(self) -> str:
        """What it does, in words."""
        if self.is_excuse:
            excused_ms = 0
            for record in self.records.values():
                excused_ms += sum(end - begin for begin, end, _ in record.outages)
            return f"{duration(str(excused_ms / 1000))} of downtime excused"

        services_by_text: dict[str, list[str]] = {}
        for service, record in self.records.items():
            text = record.values.in_words(owner_label) if record.values else ""
            services_by_text.setdefault(text, []).append(service)

        if len(services_by_text) == 1:
            return next(iter(services_by_text))
        return _abbreviated(
            [f"{abridged(services, service_label)}: {text}" for text, services in services_by_text.items()]
        )

    def remains(self, roster: Roster) -> list[str]:
        """Return a warning about the values that the correction has set from then on, and that still hold."""
        settings = []
        for service_id, record in self.records.items():
            service = roster.followers.get(service_id)
            if record.values and service and record.until == record.at:
                text = _still_in_force(record.values, service).in_words(owner_label)
                if text:
                    settings.append(f"{service.name}: {text}")
        if not settings:
            return []

        since = moment_label(self.first.at)
        fix = "To change them, enter a new correction"
        return [f"these settings stay, and are paid from {since} on: {_abbreviated(settings)}. {fix}"]

    def withdrawals(self, reason: str) -> list[CommandWords]:
        """Return the commands that withdraw it."""
        return [withdraw_command(self.first.id, service, reason) for service in self.records]


def _abbreviated(texts: Sequence[str]) -> str:
    """Return the first texts, and the number of the others."""
    shown = list(texts[:_MAX_SHOWN])
    if len(texts) > _MAX_SHOWN:
        shown.append(f"and {len(texts) - _MAX_SHOWN:,} more")
    return "; ".join(shown)


def _still_in_force(values: CorrectedValues, service: ListedFollower) -> CorrectedValues:
    """Return those of a correction's values that the service has now."""
    return CorrectedValues(
        weight=values.weight if values.weight == service.weight else None,
        group=values.group if values.group == service.group else None,
        owner=values.owner if values.owner == service.owner else None,
        enrolled=values.enrolled and not service.retired,
    )


def unpaid_periods(cluster: Asker) -> list[ListedPeriod]:
    """Return the periods that can be corrected, newest first."""
    periods = LedgerClient(cluster).period.all_periods()
    return [period for period in periods if period.payout is None and period.state != PeriodState.EXPIRED]


def list_corrections(cluster: Asker) -> list[ExcuseOrCorrection]:
    """Return the corrections and excuses that no payout includes yet, newest first."""
    groups: dict[tuple[str, bool], ExcuseOrCorrection] = {}
    for row in LedgerClient(cluster).fleet.all_corrections():
        is_in_force = row.record.withdrawal is None
        listed = groups.setdefault((row.record.id, is_in_force), ExcuseOrCorrection({}))
        listed.records[row.follower] = row.record
    return sorted(groups.values(), key=lambda listed: -listed.first.at)


def find_correction(cluster: Asker, record_id: str) -> ExcuseOrCorrection:
    """Return what is in force of a correction or an excuse, or else what was withdrawn of it."""
    matches = [listed for listed in list_corrections(cluster) if listed.first.id == record_id]
    if not matches:
        raise NotFoundError(
            f"there is no excuse or correction {record_id!r}, or a payout already includes it"
        )

    for listed in matches:
        if listed.first.withdrawal is None:
            return listed
    return matches[0]


def send(cluster: BatchAsker, commands: Sequence[CommandWords], progress: Progress = quiet) -> None:
    """Apply the commands of a correction or a withdrawal. Preview them first, which validates them all."""
    for start in range(0, len(commands), _AT_ONCE):
        progress("applying", start, len(commands))
        for reply in cluster.ask_all(commands[start : start + _AT_ONCE]):
            if isinstance(reply, ClusterError):
                raise reply


def withdraw(
    cluster: BatchAsker, listed: ExcuseOrCorrection, reason: str, progress: Progress = quiet
) -> None:
    """Withdraw a correction, or an excuse and the maintenance that continues it."""
    if _continues_as_window(cluster, listed):
        LedgerClient(cluster).fleet.cancel(listed.first.id)
    send(cluster, listed.withdrawals(reason), progress)


def withdrawal_warnings(
    cluster: Asker, listed: ExcuseOrCorrection, previews: Sequence[Preview] = ()
) -> list[str]:
    """Return what a withdrawal does besides its preview, and what it leaves."""
    warnings = _erased_gainers(cluster, previews)
    if _continues_as_window(cluster, listed):
        warnings.append(
            "the maintenance that was planned with this excuse ends too. Its time so far stays maintenance"
        )
    elif listed.first.values:
        warnings += listed.remains(read_roster(cluster))
    return warnings


def _continues_as_window(cluster: Asker, listed: ExcuseOrCorrection) -> bool:
    return listed.is_excuse and has_window(cluster, listed.first.id)


# --- Previews


def span_of(cluster: Asker, correction: CorrectionRequest) -> tuple[int, int]:
    """Return the time for which a correction holds."""
    periods = LedgerClient(cluster).period.all_periods()
    period = next((period for period in periods if period.name == correction.period), None)
    if period is None:
        raise ClusterError(f"there is no period {correction.period!r}: `payouts` lists them")

    begins_at = correction.begin or period.begins_at
    if not period.begins_at <= begins_at < period.until:
        raise ClusterError(f"the start must be within period {period.name}")
    until = LAST_MS if correction.onward else period.until
    return begins_at, until


def preview_correction(
    cluster: Asker,
    correction: CorrectionRequest,
    values: Mapping[str, CorrectedValues],
    progress: Progress = quiet,
) -> tuple[list[Preview], list[str]]:
    """Return who gains and loses in the time so far, and warnings. values: by service."""
    span = span_of(cluster, correction)
    previews = _previews(cluster, span, lambda _shares: correction.commands(values), progress)
    entries, _ = read_audit(cluster, span[0])
    groups = {service: corrected.group for service, corrected in values.items()}
    warnings = [*_replaced_changes(entries, values, span), *mismatched_excuses(entries, groups, span)]
    free_in_steps(entries)
    return previews, warnings + _erased_gainers(cluster, previews)


def _erased_gainers(cluster: Asker, previews: Sequence[Preview]) -> list[str]:
    """Return a warning if a change gives money to erased owners."""
    gainers: set[str] = set()
    for preview in previews:
        gainers.update(effect.owner for effect in preview.owners if exact(effect.change) > 0)
    if not gainers:
        return []

    erased = [owner for owner in LedgerClient(cluster).owner.list_all() if owner.erased]
    names = [owner.name for owner in erased if owner.id in gainers]
    if not names:
        return []

    fix = "The money stays owed until you enter their details again"
    return [f"this gives money to owners who have left and cannot be paid: {abridged(names)}. {fix}"]


def preview_onward(
    cluster: Asker,
    roster: Roster,
    correction: CorrectionRequest,
    values: Mapping[str, CorrectedValues],
    progress: Progress,
) -> tuple[list[Preview], list[str]]:
    """Return who gains and loses in the next period, and warnings, if a correction holds from now on."""
    if not correction.onward:
        latest_period = LedgerClient(cluster).period.all_periods()[0]
        if correction.period != latest_period.name:
            return [], []

    terms = {}
    groups = {}
    for service, corrected in values.items():
        terms[service] = NewTerms(
            weight=corrected.weight or None,
            group=corrected.group,
            owner=corrected.owner,
            enrolled=corrected.enrolled or None,
        )
        groups[service] = corrected.group

    previews = forecast(cluster, roster, terms, progress)
    next_period = [preview for preview in previews if preview.basis == Basis.NEXT]
    return next_period, list(lost_maintenance(cluster, roster, groups))


def _replaced_changes(
    entries: Sequence[ListedAuditEntry], values: Mapping[str, CorrectedValues], span: tuple[int, int]
) -> list[str]:
    """Return a warning with the changes that a correction overrides. Some of them may have been right."""
    begins_at, until = span
    changes = []
    for entry in entries:
        service = entry.follower or ""
        if service in values and begins_at <= entry.at < until and _overrides(values[service], entry):
            label = owner_label if entry.action == AuditAction.OWNER else str
            old = label(entry.old) if entry.old else "none"
            new = label(entry.new) if entry.new else "none"
            changes.append(
                f"{entry.action} of {service_label(service)} from {old} to {new} on {moment_label(entry.at)}"
            )
    if not changes:
        return []

    fix = "If one of them was right, choose a start after it"
    return [f"the correction overrides these changes: {_abbreviated(changes)}. {fix}"]


def _overrides(values: CorrectedValues, entry: ListedAuditEntry) -> bool:
    """Return whether a correction sets the value that an audit entry has changed."""
    match entry.action:
        case AuditAction.WEIGHT:
            return values.weight is not None
        case AuditAction.GROUP:
            return values.group is not None
        case AuditAction.OWNER:
            return values.owner is not None
    return False


def preview_withdrawal(
    cluster: Asker, listed: ExcuseOrCorrection, progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses by withdrawing a correction or an excuse."""
    return _previews(cluster, listed.span, lambda _shares: listed.withdrawals("preview"), progress)


def preview_excuse(
    cluster: Asker, services: Collection[str], begin_ms: int, until_ms: int | None, progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses if these services' downtime in a window is excused.

    until_ms: None if the window ends now."""
    until = str(until_ms or "now")

    def commands(shares: Sequence[Share]) -> list[CommandWords]:
        with_downtime = {share.follower for share in shares if share.down_ms}
        return [
            excuse_command("preview", str(begin_ms), until, "preview", follower=service)
            for service in sorted(with_downtime.intersection(services))
        ]

    return _previews(cluster, (begin_ms, until_ms or LAST_MS), commands, progress)


def _previews(
    cluster: Asker,
    span: tuple[int, int],
    commands_for: Callable[[Sequence[Share]], Sequence[CommandWords]],
    progress: Progress,
) -> list[Preview]:
    """Return a preview for each period in a span that has a plan, and in which an amount changes.

    The first unpaid period after a paid period is included, because it bears the back pay."""
    client = LedgerClient(cluster)
    names = {owner.id: owner.name for owner in client.owner.list_all()}
    begins_at, until = span

    previews = []
    # The shares of the paid periods whose back pay is still to be borne, without and with the change.
    paid_before: dict[str, list[Share]] = {}
    paid_after: dict[str, list[Share]] = {}
    for period in reversed(client.period.all_periods()):
        is_in_span = period.begins_at < until and begins_at < period.until
        bears_back_pay = bool(paid_before) and not period.payout
        if period.state == PeriodState.EXPIRED or not (is_in_span or bears_back_pay):
            continue

        current = client.period.all_shares(period.name, progress, full=True)
        commands = commands_for(current) if is_in_span else []
        shares = _preview_shares(cluster, period, current, commands, progress)

        with suppress(PlanError):
            pricing = Pricing(cluster, period, progress)
            pricing.assume(paid_before)
            before = pricing.amounts(shares.before)
            paid_before[period.name] = shares.before

            pricing.assume(paid_after)
            after = pricing.amounts(shares.after)
            paid_after[period.name] = shares.after
            previews.append(compared(period.name, pricing.basis, pricing.plan, before, after, names))

        if not period.payout:
            paid_before = {}
            paid_after = {}
    return [preview for preview in previews if preview.owners]


def _preview_shares(
    cluster: Asker,
    period: ListedPeriod,
    shares: Sequence[Share],
    commands: Sequence[CommandWords],
    progress: Progress,
) -> PreviewedShares:
    """Return all of a period's shares before and after some commands."""
    before = []
    after = []
    for start in range(0, len(commands), MAX_PREVIEWED):
        progress(f"computing the effect on {period.name}", start, len(commands))
        page = LedgerClient(cluster).fleet.preview(period.name, commands[start : start + MAX_PREVIEWED])
        before += page.before
        after += page.after

    # A running period has moved on since `shares` was read, so both sides come from FLEET PREVIEW.
    changed = {share.follower for share in before + after}
    others = [share for share in shares if share.follower not in changed]
    return PreviewedShares(before=others + before, after=others + after)
