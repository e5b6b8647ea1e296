"""Selects from the audit trail and the recorded outages what an owner's statement may show.

An entry's values are copied only for the actions that are named here, because others hold URLs, addresses or
the ids of other owners.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from super_node.ledger.enrollment.account_syntax import abbreviated
from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.money.corrected_figures import by_precedence, values_at
from super_node.ledger.money.correction_replies import audited_corrections
from super_node.ledger.money.corrections import CorrectedValues
from super_node.pay.compute import PayoutResult
from super_node.pay.record import PeriodInfo
from super_node.pay.statement import Change, Downtime, total_ms
from super_node.runtime.formatting import exact_duration
from super_node.runtime.threads import free_in_steps

Span = tuple[int, int]

_FOREVER = 2**63
_SENTENCES = {
    AuditAction.ADD: "Added",
    AuditAction.CHECK: "Health check changed",
    AuditAction.REMOVE: "Removed by an admin",
    AuditAction.RETIRE: "Retired",
    AuditAction.ENROLL: "Added again",
    AuditAction.OWNER_ADD: "Registered as an owner",
    AuditAction.OWNER_HOLDER: "Account holder changed",
    AuditAction.OWNER_ADDRESS: "Postal address changed",
}
_SETTINGS = {
    AuditAction.WEIGHT: "Weight",
    AuditAction.NAME: "Name",
    AuditAction.GROUP: "Group",
    AuditAction.OWNER_NAME: "Name",
}
_PRIVATE_SETTINGS = {AuditAction.OWNER_ACCOUNT: "Account", AuditAction.OWNER_EMAIL: "E-mail address"}


class StatementHistory:
    """The audit trail as one payout's statements see it.

    entries: oldest first, from the period's beginning until now; with back pay, all of them. known_from: the
    trail lacks the entries before this moment. complete_at: later changes are ignored; None for a dry run."""

    def __init__(
        self,
        period: PeriodInfo,
        result: PayoutResult,
        entries: Sequence[ListedAuditEntry],
        known_from: int,
        complete_at: int | None,
    ) -> None:
        self._period = period
        self._entries = entries
        self._known_from = known_from
        self._complete_at = _FOREVER if complete_at is None else complete_at

        self._lines = {(line.follower, line.owner) for line in result.lines}
        self._back_pay = {(row.follower, row.owner) for row in result.back_pay}
        self._owners: dict[str, list[str]] = defaultdict(list)
        for follower, owner in sorted(self._lines | self._back_pay):
            self._owners[follower].append(owner)
        self._line_counts = Counter(line.follower for line in result.lines)

        self._transfers: dict[str, list[ListedAuditEntry]] = defaultdict(list)
        self._owners_then = {
            entry.follower: entry.owner for entry in entries if entry.action == AuditAction.CORRECT
        }
        self._corrections = audited_corrections(entry for entry in entries if entry.at <= self._complete_at)
        for entry in entries:
            if entry.action == AuditAction.OWNER and entry.follower and self._is_transfer(entry):
                self._transfers[entry.follower].append(entry)

    def _is_transfer(self, entry: ListedAuditEntry) -> bool:
        """A follower's first owner also gets the time before it was named, even after an undone owner."""
        if (entry.follower, "") in self._lines:
            return True
        is_first = entry.follower not in self._transfers
        removes_first_owner = is_first and entry.act_kind == ActKind.UNDO and not entry.new
        return bool(entry.old) and not removes_first_owner

    def close(self) -> None:
        """Free the corrections in steps, so that a node's other threads can run."""
        free_in_steps(self._corrections)

    def names_then(self) -> dict[str, str]:
        """Return the display names at the time of the payout, of the followers that were renamed since."""
        names = {}
        for entry in reversed(self._entries):
            if entry.at > self._complete_at and entry.action == AuditAction.NAME and entry.follower:
                names[entry.follower] = entry.old
        return names

    def former_names(self, names: Mapping[str, str]) -> dict[str, dict[str, str]]:
        """Return the names of the followers that an owner had transferred by the time of the payout, as they
        were at the transfer. names: at the time of the payout. The result is by owner and follower."""
        earlier_names: dict[str, str] = {}
        seen: set[tuple[str, str]] = set()
        by_owner: dict[str, dict[str, str]] = defaultdict(dict)
        for entry in reversed(self._entries):
            follower = entry.follower
            if not follower or entry.at > self._complete_at:
                continue
            if entry.action == AuditAction.NAME:
                earlier_names[follower] = entry.old
            elif entry.action == AuditAction.OWNER:
                if entry.old and (entry.old, follower) not in seen:
                    name = earlier_names.get(follower) or names.get(follower, follower)
                    by_owner[entry.old][follower] = name
                seen.update([(entry.old, follower), (entry.new, follower)])
        return by_owner

    def spans(self, follower: str, owner: str) -> list[Span]:
        """Return the parts of the period in which the follower is known to have been this owner's."""
        whole = self._period.begins_at, self._period.until
        if (
            self._line_counts[follower] == 1
            and (follower, owner) in self._lines
            and not self._transfers.get(follower)
        ):
            return [whole]
        spans = _within(self._owned(follower, owner), *whole)
        for new_owner, begin, end in self._reassigned(follower):
            spans = _within(spans, 0, begin) + _within(spans, end, _FOREVER)
            if new_owner == owner:
                spans = sorted(spans + _within([whole], begin, end))
        return spans

    def _reassigned(self, follower: str) -> Iterator[tuple[str, int, int]]:
        """Yield each owner and span that replace those of the transfers. A later span takes precedence."""
        records = self._corrections.get(follower, {}).values()
        corrections = [record for record in records if record.values and record.values.owner]
        for correction in corrections:
            if correction.reversal and correction.replaced:
                later = [entry.at for entry in self._transfers.get(follower, []) if entry.at > correction.at]
                for span in _within(correction.reversal.spans, 0, min([correction.reversal.at, *later])):
                    yield correction.replaced.owner, *span
        for correction in by_precedence(corrections):
            for begin, end in correction.in_force:
                yield values_at(correction, corrections, self._period.begins_at).owner or "", begin, end

    def _owned(self, follower: str, owner: str) -> Iterator[Span]:
        transfers = self._transfers.get(follower, [])
        begin = self._known_from
        for transfer in transfers:
            if (transfer.old or "") == owner:
                yield begin, transfer.at
            begin = transfer.at

        is_only_owner = self._owners[follower] == [owner] or self._owners_then.get(follower) == owner
        is_current_owner = transfers[-1].new == owner if transfers else is_only_owner
        if is_current_owner:
            yield begin, _FOREVER

    def changes(self) -> dict[str, list[Change]]:
        """Return each owner's changes and corrections, oldest first."""
        by_owner: dict[str, list[Change]] = defaultdict(list)
        windows = {
            entry.new["id"]: entry.new for entry in self._entries if entry.action == AuditAction.EXCUSE_BEGIN
        }
        for entry in self._entries:
            if not self._period.begins_at <= entry.at <= self._complete_at:
                continue
            if entry.action in (AuditAction.CORRECT, AuditAction.WITHDRAW):
                if entry.concerns(self._period):
                    for owner, change in self._corrected(entry):
                        by_owner[owner].append(change)
                continue

            if entry.action == AuditAction.EXCUSE and entry.new["id"] in windows:
                changes = self._excused(entry, windows[entry.new["id"]])
            elif entry.at < self._period.until or entry.action == AuditAction.OWNER_ACCOUNT:
                changes = _changed(entry, is_inherited=self._follows_transfer(entry))
            else:
                continue
            for owner, change in changes:
                if not change.follower or owner in self._owners.get(change.follower, ()):
                    by_owner[owner].append(change)
        return by_owner

    def _follows_transfer(self, entry: ListedAuditEntry) -> bool:
        transfers = self._transfers.get(entry.follower or "", ())
        return any(transfer.old and transfer.serial < entry.serial for transfer in transfers)

    def _corrected(self, entry: ListedAuditEntry) -> Iterator[tuple[str, Change]]:
        """Yield a correction or a withdrawal for the follower's owners, and for any that it has replaced."""
        follower = entry.follower or ""
        new = entry.new
        span = max(new["from"], self._period.begins_at), min(new["until"], self._period.until)
        values = msgspec.convert(new.get("values", {}), CorrectedValues)

        owners = {
            owner for owner in self._owners.get(follower, ()) if _within(self.spans(follower, owner), *span)
        }
        if values.owner is not None:
            transfers = self._transfers.get(follower, [])
            for transfer in transfers:
                if transfer.old and _within(self._owned(follower, transfer.old), *span):
                    owners.add(transfer.old)
            if not transfers or transfers[-1].at < span[1]:
                owners.add(entry.owner or "")

        for owner in sorted(filter(None, owners)):
            if entry.action == AuditAction.WITHDRAW:
                text = f"{new['kind'].capitalize()} undone"
            else:
                whose = "you" if values.owner == owner else "someone else"
                text = f"Corrected ({replace(values, owner=values.owner and f'is {whose}').in_words()})"
            yield owner, Change(entry.at, follower, f"{text}: {new['reason']}", span)

    def _excused(self, entry: ListedAuditEntry, window: dict[str, Any]) -> Iterator[tuple[str, Change]]:
        """Yield an excuse for each owner that had the follower during the excuse's window."""
        follower = entry.follower or ""
        whole = (window["from"], window["until"])
        for owner in self._owners.get(follower, ()):
            spans = self.spans(follower, owner)
            if (follower, owner) in self._back_pay:
                spans = _within(self._owned(follower, owner), 0, self._period.until)
            for span in _within(spans, *whole):
                excused_ms = round(1000 * (entry.old["down_s"] - entry.new["down_s"]))
                downtime = f"{exact_duration(excused_ms)} of downtime" if span == whole else "Downtime"
                text = f"{downtime} excused and counted as maintenance: {entry.new['reason']}"
                yield owner, Change(entry.at, follower, text, span)


def _changed(entry: ListedAuditEntry, *, is_inherited: bool) -> Iterator[tuple[str, Change]]:
    """is_inherited: the old value can be a former owner's."""
    follower = entry.follower or ""
    if entry.action == AuditAction.NAME and entry.owner and is_inherited:
        yield entry.owner, Change(entry.at, follower, f"Name changed to {entry.new}")
        return
    if entry.action == AuditAction.OWNER:
        if entry.old:
            yield entry.old, Change(entry.at, follower, "Transferred away from you")
        if entry.new:
            yield (
                entry.new,
                Change(entry.at, follower, "Transferred to you" if entry.old else "Assigned to you"),
            )
        return

    span = None
    if entry.action == AuditAction.MAINTENANCE:
        window = entry.new or entry.old
        span = window["from"], window["until"]
    if entry.owner and (text := _sentence(entry.action, entry.old, entry.new)):
        yield entry.owner, Change(entry.at, follower, text, span)


def _sentence(action: AuditAction, old: Any, new: Any) -> str:
    """Return "" for an action that is not for statements."""
    if old == new and (setting := _SETTINGS.get(action) or _PRIVATE_SETTINGS.get(action)):
        return f"{setting} changed"  # the values are erased
    if action in _SETTINGS:
        return f"{_SETTINGS[action]} changed from {old or 'none'} to {new or 'none'}"
    if action in _PRIVATE_SETTINGS:
        return (
            f"{_PRIVATE_SETTINGS[action]} changed from {abbreviated(old or '')} to {abbreviated(new or '')}"
        )
    if action == AuditAction.POINTS_ADJUST:
        return f"Points adjusted by {new['balance'] - old['balance']:+,}: {new['reason']}"
    if action == AuditAction.PARDON:
        return f"Pardoned: {new['reason']}"
    if action == AuditAction.MAINTENANCE:
        if old is None:
            text = f"Maintenance announced: {new['reason']}"
        elif new is None:
            text = f"Maintenance canceled: {old['reason']}"
        else:
            text = f"Maintenance ended early: {new['reason']}"
        return text.removesuffix(": ")
    return _SENTENCES.get(action, "")


def _within(spans: Iterable[Span], begin: int, end: int) -> list[Span]:
    clipped = ((max(first, begin), min(last, end)) for first, last in spans)
    return [(first, last) for first, last in clipped if first < last]


def limited(outages: Iterable[Downtime], max_ms: int) -> list[Downtime]:
    """Return the outages in order, up to that much downtime: a running period goes on after it was computed.

    Adjoining outages with one reason are joined, because a later excuse may split an outage."""
    kept: list[Downtime] = []
    for begins_at, until, reason in sorted(outages):
        if (length_ms := min(until - begins_at, max_ms)) <= 0:
            continue
        max_ms -= length_ms
        adjoins = bool(kept) and (kept[-1].until, kept[-1].reason) == (begins_at, reason)
        first_begin = kept.pop().begins_at if adjoins else begins_at
        kept.append(Downtime(first_begin, begins_at + length_ms, reason))
    return kept


def completed(
    listed: Sequence[Downtime],
    stored: Sequence[Downtime],
    excused: Sequence[Span],
    spans: Sequence[Span],
    down_ms: int,
) -> list[Downtime]:
    """Add MongoDB's outages, less what was excused before the payout, to those that the ledger has listed.

    spans: the owner's time. If the sum exceeds down_ms, MongoDB lacks an excuse, and nothing is added."""
    covered = list(excused) + [(outage.begins_at, outage.until) for outage in listed]
    outages = list(listed)
    for outage in _without(sorted(stored), sorted(covered)):
        for begin, end in _within(spans, outage.begins_at, outage.until):
            outages.append(Downtime(begin, end, outage.reason))
    return limited(outages if total_ms(outages) <= down_ms else listed, down_ms)


def _without(outages: Iterable[Downtime], spans: Sequence[Span]) -> Iterator[Downtime]:
    """Yield what the spans leave of the outages. Both are sorted."""
    at = reached = 0
    for begins_at, until, reason in outages:
        reached = max(reached, begins_at)
        while at < len(spans) and spans[at][0] < until:
            if reached < spans[at][0]:
                yield Downtime(reached, spans[at][0], reason)
            reached = max(reached, spans[at][1])
            at += 1
        if reached < until:
            yield Downtime(reached, until, reason)
            reached = until
