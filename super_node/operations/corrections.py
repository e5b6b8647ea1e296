"""Previews, makes, lists and withdraws corrections of unpaid periods, and previews excuses.

Each service has its own idempotent command, so repeating an interrupted run finishes it. A preview sends the
same commands inside FLEET PREVIEW. All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec

from super_node.ledger.field_types import LAST_MS
from super_node.ledger.money.correction_queries import MAX_PREVIEWED
from super_node.ledger.money.corrections import Correction, Values
from super_node.ledger.money.journal import exact
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.operations.effects import Basis, Preview, Pricing, compared
from super_node.operations.fleet.forecast import NewTerms, forecast
from super_node.operations.fleet.maintenance import cancel_window, list_windows
from super_node.operations.fleet.regrouping import lost_maintenance, mismatched_excuses
from super_node.operations.fleet.roster import NotFoundError, Roster, read_roster
from super_node.operations.payouts.lookups import list_periods, read_owners, read_shares
from super_node.operations.payouts.money_list import some
from super_node.operations.payouts.statement_facts import read_audit
from super_node.pay.compute import PlanError
from super_node.pay.history import Entry
from super_node.runtime.asking import Asker, BatchAsker, ClusterError, Paged, ask_json, ask_pages
from super_node.runtime.formatting import duration
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.threads import free_in_steps
from super_node.runtime.wording import moment_label, owner_label, service_label

Command = list[str]
_AT_ONCE = 50  # commands
_MOST_SHOWN = 10  # in a sentence
_SETTINGS = ("weight", "group", "owner")


class CorrectionRequest(NamedTuple):
    """What the services of one correction share. begin: in Unix milliseconds; 0 for the
    period's start. onward: it also holds for the later periods, and from now on."""

    id: str
    period: str
    reason: str
    begin: int = 0
    onward: bool = False

    def commands(self, values: Mapping[str, Values]) -> list[Command]:
        """Return the commands for these values by service."""
        return [self.command(*each) for each in values.items()]

    def command(self, service: str, values: Values) -> Command:
        """Return the command that corrects one service."""
        words = ["FLEET", "CORRECT", self.id, service, self.period, self.reason]
        options = {
            "FROM": self.begin or None,
            "WEIGHT": values.weight,
            "GROUP": values.group,
            "OWNER": values.owner,
        }
        for option, value in options.items():
            if value is not None:
                words += [option, str(value)]
        if values.enrolled:
            words.append("ENROLLED")
        if self.onward:
            words.append("ONWARD")
        return words


class Listed(NamedTuple):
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
        return min(each.begins_at for each in records), max(each.until for each in records)

    @property
    def what(self) -> str:
        """What it does, in words."""
        records = self.records.values()
        if self.first.outages:
            excused_ms = sum(end - begin for each in records for begin, end, _ in each.outages)
            return f"{duration(str(excused_ms / 1000))} of downtime excused"
        alike: dict[str, list[str]] = {}
        for service, each in self.records.items():
            alike.setdefault(each.values.in_words(owner_label) if each.values else "", []).append(service)
        if len(alike) == 1:
            return next(iter(alike))
        return _first([f"{some(services, service_label)}: {text}" for text, services in alike.items()])

    def remains(self, roster: Roster) -> list[str]:
        """Return a warning about the values that the correction has set from then on, and that still hold."""
        found = []
        for name, record in self.records.items():
            values, service = record.values, roster.followers.get(name)
            if values and service and record.until == record.at:
                kept = {
                    it: getattr(values, it) for it in _SETTINGS if getattr(values, it) == getattr(service, it)
                }
                if text := Values(**kept, enrolled=values.enrolled and not service.retired).in_words(
                    owner_label
                ):
                    found.append(f"{service.name}: {text}")
        since = moment_label(self.first.at)
        fix = "To change them, enter a new correction"
        return [f"these settings stay, and are paid from {since} on: {_first(found)}. {fix}"] if found else []

    def withdrawals(self, reason: str) -> list[Command]:
        """Return the commands that withdraw it."""
        return [["FLEET", "WITHDRAW", self.first.id, each, reason] for each in self.records]


class _Row(msgspec.Struct):
    follower: str
    record: Correction


class _Rows(Paged):
    corrections: list[_Row]


class _Changed(msgspec.Struct):
    before: list[Share]
    after: list[Share]


def _first(texts: Sequence[str]) -> str:
    more = [f"and {len(texts) - _MOST_SHOWN:,} more"] if texts[_MOST_SHOWN:] else []
    return "; ".join([*texts[:_MOST_SHOWN], *more])


def unpaid_periods(cluster: Asker) -> list[ListedPeriod]:
    """Return the periods that can be corrected, newest first."""
    return [each for each in list_periods(cluster) if each.payout is None and each.state != "expired"]


def list_corrections(cluster: Asker) -> list[Listed]:
    """Return the corrections and excuses that no payout includes yet, newest first."""
    found: dict[tuple[str, bool], Listed] = {}
    for page in ask_pages(cluster, _Rows, "FLEET", "CORRECTIONS"):
        for row in page.corrections:
            key = row.record.id, row.record.withdrawal is None
            found.setdefault(key, Listed({})).records[row.follower] = row.record
    return sorted(found.values(), key=lambda each: -each.first.at)


def find_correction(cluster: Asker, its_id: str) -> Listed:
    """Return what is in force of a correction or an excuse, or else what was withdrawn of it."""
    found = [each for each in list_corrections(cluster) if each.first.id == its_id]
    if not found:
        raise NotFoundError(f"there is no excuse or correction {its_id!r}, or a payout already includes it")
    return min(found, key=lambda each: each.first.withdrawal is not None)


def send(cluster: BatchAsker, commands: Sequence[Command], progress: Progress = quiet) -> None:
    """Apply the commands of a correction or a withdrawal. Preview them first, which validates them all."""
    for start in range(0, len(commands), _AT_ONCE):
        progress("applying", start, len(commands))
        for reply in cluster.ask_all(commands[start : start + _AT_ONCE]):
            if isinstance(reply, ClusterError):
                raise reply


def withdraw(cluster: BatchAsker, listed: Listed, reason: str, progress: Progress = quiet) -> None:
    """Withdraw a correction, or an excuse and the maintenance that continues it."""
    if _has_window(cluster, listed):
        cancel_window(cluster, listed.first.id)
    send(cluster, listed.withdrawals(reason), progress)


def withdrawal_warnings(cluster: Asker, listed: Listed, previews: Sequence[Preview] = ()) -> list[str]:
    """Return what a withdrawal does besides its preview, and what it leaves."""
    warnings = _erased_gainers(cluster, previews)
    if _has_window(cluster, listed):
        warnings.append(
            "the maintenance that was planned with this excuse ends too. Its time so far stays maintenance"
        )
    elif listed.first.values:
        warnings += listed.remains(read_roster(cluster))
    return warnings


def _has_window(cluster: Asker, listed: Listed) -> bool:
    return bool(listed.first.outages) and any(each["id"] == listed.first.id for each in list_windows(cluster))


# --- Previews


def span_of(cluster: Asker, correction: CorrectionRequest) -> tuple[int, int]:
    """Return the time for which a correction holds."""
    period = next((each for each in list_periods(cluster) if each.name == correction.period), None)
    if period is None:
        raise ClusterError(f"there is no period {correction.period!r}: `payouts` lists them")
    span = correction.begin or period.begins_at, LAST_MS if correction.onward else period.until
    if not period.begins_at <= span[0] < period.until:
        raise ClusterError(f"the start must be within period {period.name}")
    return span


def preview_correction(
    cluster: Asker, correction: CorrectionRequest, values: Mapping[str, Values], progress: Progress = quiet
) -> tuple[list[Preview], list[str]]:
    """Return who gains and loses in the time so far, and warnings. values: by service."""
    span = span_of(cluster, correction)
    previews = _previews(cluster, span, lambda _shares: correction.commands(values), progress)
    entries, _ = read_audit(cluster, span[0])
    groups = {service: each.group for service, each in values.items()}
    warnings = [*_replaced_changes(entries, values, span), *mismatched_excuses(entries, groups, span)]
    free_in_steps(entries)
    return previews, warnings + _erased_gainers(cluster, previews)


def _erased_gainers(cluster: Asker, previews: Sequence[Preview]) -> list[str]:
    """Return a warning if a change gives money to erased owners."""
    gainers = {it.owner for each in previews for it in each.owners if exact(it.change) > 0}
    owners = read_owners(cluster) if gainers else []
    names = [each.name for each in owners if each.erased and each.id in gainers]
    fix = "The money stays owed until you enter their details again"
    return (
        [f"this gives money to owners who have left and cannot be paid: {some(names)}. {fix}"]
        if names
        else []
    )


def preview_onward(
    cluster: Asker,
    roster: Roster,
    correction: CorrectionRequest,
    values: Mapping[str, Values],
    progress: Progress,
) -> tuple[list[Preview], list[str]]:
    """Return who gains and loses in the next period, and warnings, if a correction holds from now on."""
    if not correction.onward and correction.period != list_periods(cluster)[0].name:
        return [], []
    terms = {
        service: NewTerms(it.weight or None, it.group, it.owner, it.enrolled or None)
        for service, it in values.items()
    }
    previews = [each for each in forecast(cluster, roster, terms, progress) if each.basis == Basis.NEXT]
    groups = {service: each.group for service, each in values.items()}
    return previews, [*lost_maintenance(cluster, roster, groups)]


def _replaced_changes(
    entries: Sequence[Entry], values: Mapping[str, Values], span: tuple[int, int]
) -> list[str]:
    """Return a warning with the changes that a correction overrides. Some of them may have been right."""
    found = []
    for each in entries:
        service = each.follower or ""
        is_replaced = each.action in _SETTINGS and getattr(values.get(service), each.action, None) is not None
        if is_replaced and span[0] <= each.at < span[1]:
            label = owner_label if each.action == "owner" else str
            old, new = (label(it) if it else "none" for it in (each.old, each.new))
            found.append(
                f"{each.action} of {service_label(service)} from {old} to {new} on {moment_label(each.at)}"
            )
    fix = "If one of them was right, choose a start after it"
    return [f"the correction overrides these changes: {_first(found)}. {fix}"] if found else []


def preview_withdrawal(cluster: Asker, listed: Listed, progress: Progress = quiet) -> list[Preview]:
    """Return who gains and loses by withdrawing a correction or an excuse."""
    return _previews(cluster, listed.span, lambda _shares: listed.withdrawals("preview"), progress)


def preview_excuse(
    cluster: Asker, services: Collection[str], begin_ms: int, until_ms: int | None, progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses if these services' downtime in a window is excused.

    until_ms: None if the window ends now."""
    words = ["FLEET", "EXCUSE", "preview", str(begin_ms), str(until_ms or "now"), "preview", "FOLLOWER"]

    def commands(shares: Sequence[Share]) -> list[Command]:
        with_downtime = {each.follower for each in shares if each.down_ms}
        return [[*words, each] for each in sorted(with_downtime.intersection(services))]

    return _previews(cluster, (begin_ms, until_ms or LAST_MS), commands, progress)


def _previews(
    cluster: Asker,
    span: tuple[int, int],
    commands_for: Callable[[Sequence[Share]], Sequence[Command]],
    progress: Progress,
) -> list[Preview]:
    """Return a preview for each period in a span that has a plan, and in which an amount changes.

    The first unpaid period after a paid period is included, because it bears the back pay."""
    names = {each.id: each.name for each in read_owners(cluster)}
    previews = []
    paid: list[dict[str, list[Share]]] = [{}, {}]  # before and after
    for period in reversed(list_periods(cluster)):
        is_in_span = period.begins_at < span[1] and span[0] < period.until
        if period.state == "expired" or not (is_in_span or (paid[0] and not period.payout)):
            continue
        shares = read_shares(cluster, period.name, progress, full=True)
        changed = _changed(cluster, period, commands_for(shares) if is_in_span else [], progress)
        # A running period has moved on since `shares` was read, so both sides come from FLEET PREVIEW.
        services = {each.follower for each in changed.before + changed.after}
        others = [each for each in shares if each.follower not in services]
        with suppress(PlanError):
            pricing, amounts = Pricing(cluster, period, progress), []
            for own, assumed in zip((changed.before, changed.after), paid, strict=True):
                pricing.assume(assumed)
                amounts.append(pricing.amounts(others + own))
                assumed[period.name] = others + own
            previews.append(compared(period.name, pricing.basis, pricing.plan, amounts[0], amounts[1], names))
        if not period.payout:
            paid = [{}, {}]
    return [each for each in previews if each.owners]


def _changed(
    cluster: Asker, period: ListedPeriod, commands: Sequence[Command], progress: Progress
) -> _Changed:
    changed = _Changed([], [])
    for start in range(0, len(commands), MAX_PREVIEWED):
        progress(f"computing the effect on {period.name}", start, len(commands))
        batch = msgspec.json.encode(commands[start : start + MAX_PREVIEWED]).decode()
        page = ask_json(cluster, _Changed, "FLEET", "PREVIEW", period.name, batch)
        changed.before += page.before
        changed.after += page.after
    return changed
