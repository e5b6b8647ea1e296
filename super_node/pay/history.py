"""Selects from the audit trail and the recorded outages what an owner's statement may show.

An entry's values are copied only for the actions that are named here, because others hold URLs, addresses or
the ids of other owners.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from super_node.ledger.enrollment.account_syntax import abbreviated
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.money.corrections import Values
from super_node.pay.compute import Result
from super_node.pay.record import PeriodInfo
from super_node.pay.statement import Change, Downtime, total_ms

Span = tuple[int, int]

_FOREVER = 2**63
_SENTENCES = {
    "add": "Added",
    "check": "Health check changed",
    "remove": "Removed by an admin",
    "retire": "Retired",
    "enroll": "Enrolled again",
    "owner.add": "Registered as an owner",
    "owner.holder": "Account holder changed",
    "owner.address": "Postal address changed",
}
_SETTINGS = {"weight": "Weight", "name": "Name", "group": "Group", "owner.name": "Name"}
_PRIVATE_SETTINGS = {"owner.account": "Account", "owner.email": "E-mail address"}


class Entry(msgspec.Struct, frozen=True, gc=False):
    """An entry of FLEET AUDIT. owner: the one that has changed, or the follower's before the change."""

    at: int
    action: str
    follower: str | None = None
    owner: str | None = None
    old: Any = None
    new: Any = None
    user: str = ""

    def concerns(self, period: PeriodInfo) -> bool:
        """Whether the time of this correction or withdrawal reaches into a period."""
        return bool(self.new["from"] < period.until and period.begins_at < self.new["until"])


class History:
    """The audit trail as one payout's statements see it.

    entries: oldest first, from the period's beginning until now; with back pay, all of them. known_from: the
    trail lacks the entries before this moment. complete_at: later changes are ignored; None for a dry run."""

    def __init__(
        self,
        period: PeriodInfo,
        result: Result,
        entries: Sequence[Entry],
        known_from: int,
        complete_at: int | None,
    ) -> None:
        self._period, self._entries, self._known_from = period, entries, known_from
        self._complete_at = _FOREVER if complete_at is None else complete_at
        self._lines = {(line.follower, line.owner) for line in result.lines}
        self._back_pay = {(each.follower, each.owner) for each in result.back_pay}
        self._owners: dict[str, list[str]] = defaultdict(list)
        for follower, owner in sorted(self._lines | self._back_pay):
            self._owners[follower].append(owner)
        self._line_counts = Counter(line.follower for line in result.lines)
        self._transfers: dict[str, list[Entry]] = defaultdict(list)
        self._owners_then = {
            each.follower: each.owner for each in entries if each.action == AuditAction.CORRECT
        }
        self._reassigned = _reassigned(each for each in entries if each.at <= self._complete_at)
        for each in entries:
            # A follower's first owner also gets the time from before it was named.
            if each.action == "owner" and each.follower and (each.old or (each.follower, "") in self._lines):
                self._transfers[each.follower].append(each)

    def names_then(self) -> dict[str, str]:
        """Return the display names at the time of the payout, of the followers that were renamed since."""
        later = (each for each in reversed(self._entries) if each.at > self._complete_at)
        return {each.follower: each.old for each in later if each.action == "name" and each.follower}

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
        for new_owner, begin, end in self._reassigned.get(follower, {}).values():
            spans = _within(spans, 0, begin) + _within(spans, end, _FOREVER)
            if new_owner == owner:
                spans = sorted(spans + _within([whole], begin, end))
        return spans

    def _owned(self, follower: str, owner: str) -> Iterator[Span]:
        transfers, begin = self._transfers.get(follower, []), self._known_from
        for each in transfers:
            if (each.old or "") == owner:
                yield begin, each.at
            begin = each.at
        is_only_owner = self._owners[follower] == [owner] or self._owners_then.get(follower) == owner
        if (transfers[-1].new == owner) if transfers else is_only_owner:
            yield begin, _FOREVER

    def changes(self) -> dict[str, list[Change]]:
        """Return each owner's changes and corrections, oldest first."""
        found: dict[str, list[Change]] = defaultdict(list)
        windows = {each.new["id"]: each.new for each in self._entries if each.action == "correction"}
        for each in self._entries:
            if not self._period.begins_at <= each.at <= self._complete_at:
                continue
            if each.action in (AuditAction.CORRECT, AuditAction.WITHDRAW):
                for owner, change in self._corrected(each) if each.concerns(self._period) else ():
                    found[owner].append(change)
                continue
            if each.action == "excuse" and each.new["id"] in windows:
                changes = self._excused(each, windows[each.new["id"]])
            elif each.at < self._period.until or each.action == "owner.account":
                changes = _changed(each)
            else:
                continue
            for owner, change in changes:
                if not change.follower or owner in self._owners.get(change.follower, ()):
                    found[owner].append(change)
        return found

    def _corrected(self, entry: Entry) -> Iterator[tuple[str, Change]]:
        """Yield a correction or a withdrawal for the follower's owners, and for any that it has replaced."""
        follower, new = entry.follower or "", entry.new
        span = max(new["from"], self._period.begins_at), min(new["until"], self._period.until)
        values = msgspec.convert(new.get("values", {}), Values)
        owners = {
            each for each in self._owners.get(follower, ()) if _within(self.spans(follower, each), *span)
        }
        if values.owner is not None:
            transfers = self._transfers.get(follower, [])
            owners |= {it.old for it in transfers if it.old and _within(self._owned(follower, it.old), *span)}
            if not transfers or transfers[-1].at < span[1]:
                owners.add(entry.owner or "")
        for owner in sorted(filter(None, owners)):
            if entry.action == AuditAction.WITHDRAW:
                text = f"{new['kind'].capitalize()} withdrawn"
            else:
                whose = "you" if values.owner == owner else "someone else"
                text = f"Corrected ({replace(values, owner=values.owner and f'is {whose}').in_words()})"
            yield owner, Change(entry.at, follower, f"{text}: {new['reason']}", span)

    def _excused(self, entry: Entry, window: dict[str, Any]) -> Iterator[tuple[str, Change]]:
        """Yield a correction for each owner that had the follower during the correction's window."""
        follower, whole = entry.follower or "", (window["from"], window["until"])
        for owner in self._owners.get(follower, ()):
            spans = self.spans(follower, owner)
            if (follower, owner) in self._back_pay:
                spans = _within(self._owned(follower, owner), 0, self._period.until)
            for span in _within(spans, *whole):
                seconds = f"{entry.old['down_s'] - entry.new['down_s']:,.3f}".rstrip("0").rstrip(".")
                what = f"{seconds} s of downtime" if span == whole else "Downtime"
                text = f"{what} excused and counted as maintenance: {entry.new['reason']}"
                yield owner, Change(entry.at, follower, text, span)


def _reassigned(entries: Iterable[Entry]) -> dict[str, dict[str, tuple[str, int, int]]]:
    """Return the owner, start and end of each correction of an owner, by follower and id."""
    found: dict[str, dict[str, tuple[str, int, int]]] = defaultdict(dict)
    for each in entries:
        follower, new = each.follower or "", each.new
        if each.action == AuditAction.CORRECT and "owner" in new["values"]:
            found[follower][new["id"]] = new["values"]["owner"], new["from"], new["until"]
        elif each.action == AuditAction.WITHDRAW and new["id"] in found[follower]:
            found[follower][new["id"]] = *found[follower][new["id"]][:2], new["from"]
    return found


def _changed(entry: Entry) -> Iterator[tuple[str, Change]]:
    follower, span = entry.follower or "", None
    if entry.action == "owner":
        if entry.old:
            yield entry.old, Change(entry.at, follower, "Transferred away from you")
        if entry.new:
            yield (
                entry.new,
                Change(entry.at, follower, "Transferred to you" if entry.old else "Assigned to you"),
            )
        return
    if entry.action == "maintenance":
        window = entry.new or entry.old
        span = window["from"], window["until"]
    if entry.owner and (text := _sentence(entry.action, entry.old, entry.new)):
        yield entry.owner, Change(entry.at, follower, text, span)


def _sentence(action: str, old: Any, new: Any) -> str:
    """Return "" for an action that is not for statements."""
    if old == new and (setting := _SETTINGS.get(action) or _PRIVATE_SETTINGS.get(action)):
        return f"{setting} changed"  # the values are erased
    if action in _SETTINGS:
        return f"{_SETTINGS[action]} changed from {old or 'none'} to {new or 'none'}"
    if action in _PRIVATE_SETTINGS:
        return (
            f"{_PRIVATE_SETTINGS[action]} changed from {abbreviated(old or '')} to {abbreviated(new or '')}"
        )
    if action == "adjustment":
        return f"Points adjusted by {new['balance'] - old['balance']:+,}: {new['reason']}"
    if action == "pardon":
        return f"Pardoned: {new['reason']}"
    if action == "maintenance":
        what = "announced" if old is None else "canceled" if new is None else "ended early"
        return f"Maintenance {what}: {(new or old)['reason']}".removesuffix(": ")
    return _SENTENCES.get(action, "")


def _within(spans: Iterable[Span], begin: int, end: int) -> list[Span]:
    clipped = ((max(first, begin), min(last, end)) for first, last in spans)
    return [(first, last) for first, last in clipped if first < last]


def limited(outages: Iterable[Downtime], most_ms: int) -> list[Downtime]:
    """Return the outages in order, up to that much downtime: a running period goes on after it was computed.

    Adjoining outages with one reason are joined, because a later correction may split an outage."""
    kept: list[Downtime] = []
    for begins_at, until, reason in sorted(outages):
        if (length_ms := min(until - begins_at, most_ms)) <= 0:
            continue
        most_ms -= length_ms
        adjoins = bool(kept) and (kept[-1].until, kept[-1].reason) == (begins_at, reason)
        kept.append(Downtime(kept.pop().begins_at if adjoins else begins_at, begins_at + length_ms, reason))
    return kept


def completed(
    listed: Sequence[Downtime],
    stored: Sequence[Downtime],
    excused: Sequence[Span],
    spans: Sequence[Span],
    down_ms: int,
) -> list[Downtime]:
    """Add MongoDB's outages, less what was excused before the payout, to those that the ledger has listed.

    spans: the owner's time. If the sum exceeds down_ms, MongoDB lacks a correction, and nothing is added."""
    covered = sorted([*excused, *((each.begins_at, each.until) for each in listed)])
    added = [
        Downtime(*span, each.reason)
        for each in _without(sorted(stored), covered)
        for span in _within(spans, each.begins_at, each.until)
    ]
    outages = [*listed, *added]
    return limited(outages if total_ms(outages) <= down_ms else listed, down_ms)


def _without(outages: Iterable[Downtime], spans: Sequence[Span]) -> Iterator[Downtime]:
    """Yield what the spans leave of the outages. Both are sorted."""
    at = reached = 0
    for begins_at, until, reason in outages:
        reached = max(reached, begins_at)
        while at < len(spans) and spans[at][0] < until:
            if reached < spans[at][0]:
                yield Downtime(reached, spans[at][0], reason)
            reached, at = max(reached, spans[at][1]), at + 1
        if reached < until:
            yield Downtime(reached, until, reason)
            reached = until
