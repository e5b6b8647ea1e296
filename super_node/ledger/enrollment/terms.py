"""The terms on which a follower is judged: its check, its weight and its announced maintenance; and its name,
group and owner.

A change counts from the next interval on, so all nodes probe and judge a turn by the same terms. Only a
transfer to another owner takes effect at once.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from copy import copy
from itertools import chain, islice
from operator import attrgetter
from typing import Annotated, Any, Literal

import msgspec
from msgspec import Meta

from super_node.ledger.arguments import MEMBER_PREFIX
from super_node.ledger.field_types import Long, Spans, Time
from super_node.ledger.measurement.check_types import Check, without_private
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.measurement.uptime_replies import MaintenanceSpan
from super_node.ledger.points.policy import Amount
from super_node.runtime.rules import Rules

MAX_CHECKS = 20_000  # what all nodes find in one interval has to fit into one log entry
MAX_POINTS = 10**9  # of one turn, as without a weight: with it no sum outgrows 64 bits
_ONE = "\n"  # precedes a follower's id in a window's scope; no group's name has this character


class Away(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One announced maintenance."""

    begins_at: Time = msgspec.field(name="from")
    until: Time
    reason: str

    @property
    def excuse(self) -> str:
        """Of the turns that it touches."""
        return f"maintenance: {self.reason}"

    def as_reply(self) -> MaintenanceSpan:
        """Return the maintenance as replies and the audit trail have it."""
        return MaintenanceSpan(begins_at=self.begins_at, until=self.until, reason=self.reason)


class AwayRules(msgspec.Struct, frozen=True, gc=False):
    """The `rewards.away_…` keys of config.yaml, as the leader has put them into the log."""

    away_budget_s: Amount
    away_budget_per: Literal["month", "year"]
    away_notice_s: Annotated[int, Meta(ge=0, le=86_400 * 30)]


class Window(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="window"):
    """Maintenance that an admin has announced: a document of `windows`."""

    id: str = msgspec.field(name="window")
    group: str  # "": all followers but the cluster's members
    reason: str
    begins_at: Time = msgspec.field(name="from")  # the first time
    seconds: int
    zone: str  # in which it is repeated weekly; "": it is not repeated
    next_week: int  # the first repetition that is not in `spans` yet, counted from begins_at
    spans: Spans  # the recent and coming occurrences
    applied_index: Long = 0
    changed_at: Annotated[Time | None, Rules.ANNOUNCEMENTS] = None  # when it was announced or canceled
    follower: Annotated[str, Rules.SERVICE_WINDOWS] = ""  # if set, the window is for this follower alone

    @property
    def scope(self) -> str:
        """Whom the window is for, as a key of OpenInterval.windows."""
        return _ONE + self.follower if self.follower else self.group

    def is_over(self, at_ms: int) -> bool:
        """Whether no occurrence lasts beyond this moment."""
        return not self.zone and all(until <= at_ms for _, until in self.spans)


class FormerOwner(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A follower's owner until a transfer ("": none), and the follower's running totals at that moment.
    points: earned − penalties + adjusted."""

    owner: str
    until: Time
    up_ms: Long
    down_ms: Long
    maintenance_ms: Long
    unmeasured_ms: Long
    points: Long


class Terms(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="terms"):
    """One follower's: a document of `terms`. away: in order; what is over stays while it counts for a
    budget."""

    node: str
    check: Check | None = None
    weight: int = 1
    away: tuple[Away, ...] = ()
    applied_index: Long = 0
    name: Annotated[str, Rules.OWNERS] = ""  # "": the id
    group: Annotated[str, Rules.OWNERS] = ""
    owner: Annotated[str, Rules.OWNERS] = ""  # the first owner also has the time before it was named
    former_owners: Annotated[tuple[FormerOwner, ...], Rules.OWNERS] = ()

    @property
    def owned_since(self) -> int:
        """When the follower was last transferred; 0 if it never was."""
        return self.former_owners[-1].until if self.former_owners else 0

    def owner_at(self, at_ms: int) -> str:
        """Return who owned the follower up to a moment."""
        return next((former.owner for former in self.former_owners if at_ms <= former.until), self.owner)

    def away_between(self, begin_ms: int, end_ms: int) -> Away | None:
        """The maintenance that touches this time."""
        return next((each for each in self.away if each.begins_at < end_ms and begin_ms < each.until), None)

    def away_in(self, interval: OpenInterval) -> Away | None:
        """The follower's own maintenance that excuses a turn in this interval."""
        return self.away_between(interval.opened_at, interval.due_at) if self.away else None

    def excuse_in(self, interval: OpenInterval) -> str | None:
        """Return the excuse of a turn in this interval that its own or an admin's maintenance touches."""
        if away := self.away_in(interval):
            return away.excuse
        if not interval.windows or not self.node or self.node.startswith(MEMBER_PREFIX):
            return None
        windows = interval.windows
        return windows.get(_ONE + self.node) or windows.get(self.group) or windows.get("")

    def points(self, amount: int) -> int:
        """What a turn brings or costs this follower, where it is amount for others."""
        return max(-MAX_POINTS, min(amount * self.weight, MAX_POINTS))


USUAL = Terms("")


def audited(value: Any) -> Any:
    """Return a field of Terms as the audit trail keeps it: of a check, the options that are set, and nothing
    that may hold a key."""
    if not isinstance(value, Check):
        return value or None
    return audited_check(value.shown(Rules.CHECK_TYPES), value.secrets_index)


def audited_check(fields: dict[str, Any], secrets_index: int) -> dict[str, Any]:
    """Return the result of Check.shown as the audit trail keeps it."""
    shown = _those_set(without_private(fields))
    if "also" in shown:
        shown["also"] = list(map(_those_set, shown["also"]))
    return shown | ({"secrets_index": secrets_index} if secrets_index else {})


def hides_a_part(shown: dict[str, Any]) -> bool:
    """Whether the audit trail lacks a secret, a query or a body of a check. shown: from `audited`."""
    if "secrets_index" in shown:
        return True
    for endpoint in (shown, *shown.get("also", ())):
        if endpoint["url"].endswith("?…") or "body" in endpoint or "send" in endpoint:
            return True
    return False


def _those_set(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: each for name, each in fields.items() if each}


class AllTerms:
    """latest: by follower, of those for which any were ever set. at_open: of those that have changed since
    the newest interval opened, what they were then. windows: by id.

    Rebuilt when a snapshot is loaded: checked, the followers whose latest terms have a check; and the
    windows' occurrences by group."""

    def __init__(self) -> None:
        self.latest: dict[str, Terms] = {}
        self.at_open: dict[str, Terms] = {}
        self.away_rules: AwayRules | None = None
        self.windows: dict[str, Window] = {}
        self.checked: set[str] = set()
        self._announced: dict[str, list[Away]] = {}

    def of(self, name: str) -> Terms:
        """A follower's latest."""
        return self.latest.get(name, USUAL)

    def in_force(self, name: str) -> Terms:
        """Those by which its turn in the open interval is judged."""
        return self.at_open.get(name) or self.latest.get(name, USUAL)

    def in_force_for(self, names: Iterable[str]) -> list[Terms]:
        """The same of those among these followers that have any."""
        at_open, latest = self.at_open, self.latest
        found = list(filter(None, map(latest.get, names))) if latest else []
        return [its for each in found if (its := at_open.get(each.node, each)).node] if at_open else found

    def touch(self, start: int, stop: int) -> None:
        """Read what ~CLOSE reads of these probed services. A read changes reference counts, so after a fork
        the kernel copies the memory pages now. Otherwise ~CLOSE would wait for all of them in one step."""
        if start >= len(self.checked):
            return
        for name in islice(self.checked, start, stop):
            terms = self.latest[name]
            _ = terms.node, terms.away, terms.check

    def put(self, terms: Terms) -> None:
        """These count from the next interval on."""
        self.at_open.setdefault(terms.node, self.of(terms.node))
        self.latest[terms.node] = terms
        if terms.check is None:
            self.checked.discard(terms.node)
        else:
            self.checked.add(terms.node)

    def away_of(self, name: str, terms: Terms, begin_ms: int, end_ms: int) -> Sequence[Away]:
        """Return a follower's own maintenance and the admins' windows that touch this time, in order."""
        if not self._announced or name.startswith(MEMBER_PREFIX):
            return terms.away
        announced = [
            each
            for group in dict.fromkeys(("", terms.group, _ONE + name))
            for each in self._announced.get(group, ())
            if each.begins_at < end_ms and begin_ms < each.until
        ]
        return sorted([*terms.away, *announced], key=attrgetter("begins_at")) if announced else terms.away

    def away_between(self, name: str, begin_ms: int, end_ms: int) -> Away | None:
        """Return the first maintenance of either kind that touches this time."""
        away = self.away_of(name, self.of(name), begin_ms, end_ms)
        return next((each for each in away if each.begins_at < end_ms and begin_ms < each.until), None)

    def excuses_between(self, begin_ms: int, end_ms: int) -> dict[str, str]:
        """Return the excuse of each group that has a window in this time."""
        return {
            group: each.excuse
            for group, announced in self._announced.items()
            for each in announced
            if each.begins_at < end_ms and begin_ms < each.until
        }

    def last_window_end(self, at_ms: int) -> int:
        """Return the latest end among the admins' windows that began before `at_ms`, or 0."""
        occurrences = chain.from_iterable(self._announced.values())
        return max((each.until for each in occurrences if each.begins_at < at_ms), default=0)

    def put_window(self, window: Window) -> None:
        """Add a window, or replace the one with its id."""
        self.windows[window.id] = window
        self._index_windows()

    def forget_windows(self, at_ms: int) -> None:
        """Forget the windows that were over at this moment."""
        self.windows = {name: each for name, each in self.windows.items() if not each.is_over(at_ms)}
        self._index_windows()

    def _index_windows(self) -> None:
        self._announced = {}
        for window in self.windows.values():
            for begin_ms, end_ms in window.spans:
                self._announced.setdefault(window.scope, []).append(Away(begin_ms, end_ms, window.reason))

    def copy_for(self, names: Iterable[str]) -> AllTerms:
        """Return a copy with only these followers' terms. The windows are shared."""
        terms = copy(self)
        terms.latest = {name: self.latest[name] for name in names if name in self.latest}
        terms.at_open = {name: self.at_open[name] for name in terms.latest if name in self.at_open}
        terms.checked = self.checked.intersection(terms.latest)
        return terms

    def forget(self, name: str) -> None:
        """The ledger forgets a follower that has no open turn."""
        self.latest.pop(name, None)
        self.at_open.pop(name, None)
        self.checked.discard(name)

    def rebuild_derived(self) -> None:
        """Make what a snapshot leaves out."""
        self.checked = {name for name, terms in self.latest.items() if terms.check is not None}
        self._index_windows()
