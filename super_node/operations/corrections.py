"""Previews, makes, lists and withdraws corrections of unpaid periods, and previews excuses.

Each service has its own idempotent command, so repeating an interrupted run finishes it. A preview sends the
same commands inside FLEET PREVIEW. All functions that take a cluster raise ClusterError.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec

from super_node.ledger.field_types import LAST_MS
from super_node.ledger.money.amendment_queries import MAX_PREVIEWED
from super_node.ledger.money.amendments import Amendment, Values
from super_node.ledger.money.payments import Share
from super_node.operations.effects import Preview, Pricing, compared
from super_node.operations.fleet.roster import NotFoundError
from super_node.pay.compute import PlanError
from super_node.pay.reading import Period, list_periods, read_owners, read_shares
from super_node.runtime.asking import Asker, BatchAsker, ClusterError, Paged, ask_json, ask_pages
from super_node.runtime.formatting import counted, duration
from super_node.runtime.progress import Progress, quiet
from super_node.runtime.wording import owner_label

Command = list[str]
_AT_ONCE = 50  # commands
_MOST_SHOWN = 5  # different values of one correction


class Correction(NamedTuple):
    """What the services of one correction share. begin: an argument such as Unix milliseconds; "" for the
    period's start. onward: it also holds for the later periods, and from now on."""

    id: str
    period: str
    reason: str
    begin: str = ""
    onward: bool = False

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

    records: dict[str, Amendment]

    @property
    def first(self) -> Amendment:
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
        texts = [*dict.fromkeys(each.values.in_words(owner_label) for each in records if each.values)]
        return "; ".join(texts) if len(texts) <= _MOST_SHOWN else counted(len(texts), "different value")

    def withdrawals(self, reason: str) -> list[Command]:
        """Return the commands that withdraw it."""
        return [["FLEET", "WITHDRAW", self.first.id, each, reason] for each in self.records]


class _Row(msgspec.Struct):
    follower: str
    record: Amendment


class _Rows(Paged):
    corrections: list[_Row]


class _Changed(msgspec.Struct):
    before: list[Share]
    after: list[Share]


def unpaid_periods(cluster: Asker) -> list[Period]:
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


# --- Previews


def preview_correction(
    cluster: Asker, correction: Correction, commands: Sequence[Command], progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses by a correction's commands."""
    period = next((each for each in list_periods(cluster) if each.name == correction.period), None)
    if period is None:
        raise ClusterError(f"there is no period {correction.period!r}: `payouts` lists them")
    span = period.begins_at, LAST_MS if correction.onward else period.until
    return _previews(cluster, span, lambda _shares: commands, progress)


def preview_withdrawal(cluster: Asker, listed: Listed, progress: Progress = quiet) -> list[Preview]:
    """Return who gains and loses by withdrawing a correction or an excuse."""
    return _previews(cluster, listed.span, lambda _shares: listed.withdrawals("preview"), progress)


def preview_excuse(
    cluster: Asker, services: Collection[str], begin_ms: int, until_ms: int, progress: Progress = quiet
) -> list[Preview]:
    """Return who gains and loses if these services' downtime in a window is excused."""
    words = ["FLEET", "EXCUSE", "preview", str(begin_ms), str(until_ms), "preview", "FOLLOWER"]

    def commands(shares: Sequence[Share]) -> list[Command]:
        with_downtime = {each.follower for each in shares if each.down_ms}
        return [[*words, each] for each in sorted(with_downtime.intersection(services))]

    return _previews(cluster, (begin_ms, until_ms), commands, progress)


def _previews(
    cluster: Asker,
    span: tuple[int, int],
    commands_for: Callable[[Sequence[Share]], Sequence[Command]],
    progress: Progress,
) -> list[Preview]:
    """Return a preview for each period in a span that has a plan, and in which an amount changes."""
    names = {each.id: each.name for each in read_owners(cluster)}
    previews = []
    for period in reversed(list_periods(cluster)):
        if period.state == "expired" or period.until <= span[0] or span[1] <= period.begins_at:
            continue
        shares = read_shares(cluster, period.name, progress, full=True)
        changed = _changed(cluster, period, commands_for(shares), progress)
        # A running period has moved on since `shares` was read, so both sides come from FLEET PREVIEW.
        services = {each.follower for each in changed.before + changed.after}
        others = [each for each in shares if each.follower not in services]
        with suppress(PlanError):
            pricing = Pricing(cluster, period, progress)
            before, after = pricing.amounts(others + changed.before), pricing.amounts(others + changed.after)
            previews.append(compared(period.name, pricing.basis, pricing.plan, before, after, names))
    return [each for each in previews if each.owners]


def _changed(cluster: Asker, period: Period, commands: Sequence[Command], progress: Progress) -> _Changed:
    changed = _Changed([], [])
    for start in range(0, len(commands), MAX_PREVIEWED):
        progress(f"computing the effect on {period.name}", start, len(commands))
        some = msgspec.json.encode(commands[start : start + MAX_PREVIEWED]).decode()
        page = ask_json(cluster, _Changed, "FLEET", "PREVIEW", period.name, some)
        changed.before += page.before
        changed.after += page.after
    return changed
