"""Numbered notices for owners and the operator, and which of them `super-node notify` has sent.

Channels lose messages when a node dies, so notices are part of the replicated state. There are none before
Rules.NOTICES. notice_kinds.py describes each kind.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import Annotated, Protocol

import msgspec

from super_node.ledger.enrollment.followers import HIT, BanReason, Follower
from super_node.ledger.enrollment.terms import AllTerms
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import unmeasured, uptime
from super_node.ledger.measurement.interruptions import health_since
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.notification import notice_kinds
from super_node.ledger.notification.leases import Lease
from super_node.ledger.notification.notice_format import from_columns, to_columns
from super_node.ledger.notification.notice_kinds import (
    BanInOutage,
    BanNotice,
    BanOverNotice,
    BanWarningNotice,
    CertificateNotice,
    CountedNotice,
    ExcusedNotice,
    MeasuredNotice,
    NoticeContent,
    NoticeDetails,
    NoticeKind,
    OutageNotice,
    OutboxNotice,
    PardonNotice,
    StableNotice,
    UnmeasuredNotice,
    UpNotice,
)
from super_node.ledger.notification.watch import DOWN_AFTER, SeenCertificates, Watch
from super_node.runtime.rules import Rules

MAX_NOTICES = 50_000  # the oldest go
MAX_WATCHED = 25_000  # followers that one command looks at; those with the latest outages
PLACE_MARK = "place"  # see notify/marks.py
DOWN_AFTER_MARK = "down after"  # likewise
LINKS_MARK = "mails links"  # likewise
MOVES_MARK = "sends moves"  # likewise
BY_PROBE = "probe"  # what has ended a ban
BY_RETIREMENT = "retirement"  # likewise
_BY_PARDON = "pardon"  # likewise; a colon and the reason follow
_SINCE_0_11 = frozenset(
    {
        NoticeKind.STILL_DOWN,
        NoticeKind.PAY_AT_RISK,
        NoticeKind.REOPENED,
        NoticeKind.STAFF,
        *notice_kinds.OF_ENROLLMENT,
    }
)


class When(Protocol):
    """Of the entry being applied: a Context."""

    @property
    def at_ms(self) -> int: ...

    @property
    def rules(self) -> int: ...


class Notice(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A stored notice: see notice_format.py. serial: from 1, without gaps."""

    serial: int
    at: int
    kind: str
    about: str = ""
    number: int = 0
    of: int = 0
    text: str = ""
    to: Annotated[str, Rules.OWNERS] = ""  # the recipient of a notice about an owner
    details: Annotated[NoticeDetails | None, Rules.NOTICE_DETAILS] = None

    @classmethod
    def with_content(cls, serial: int, at: int, content: NoticeContent, to: str = "") -> Notice:
        """Return the stored form of a notice."""
        columns = to_columns(content)
        return cls(serial, at, str(columns.kind), columns.about, columns.number, columns.of, columns.text, to)

    @property
    def content(self) -> NoticeContent | None:
        """The notice with named fields."""
        return from_columns(self.kind, self.about, self.number, self.of, self.text)


class Notices:
    """kept: the latest, in order. ban_ends: (end, follower) of bans whose end is not noted yet, sorted.
    excused: intervals in a row that too many have missed. outbox_at: when a full outbox was last noted.
    addresses: (address, whether it wants a daily summary) by follower. marks: what `notify` remembers."""

    def __init__(self) -> None:
        self.kept: deque[Notice] = deque(maxlen=MAX_NOTICES)
        self.ban_ends: list[tuple[int, str]] = []
        self.excused = 0
        self.watched: dict[str, Watch] = {}  # by follower; the one whose outage began last is at the end
        self.unmeasured: dict[str, unmeasured.Unmeasured] = {}  # by cause
        self.probed = 0  # services, since the current turn of `unmeasured` began
        self.outbox_at = 0
        self.held_payouts: list[str] = []  # see payout_notices.py
        self.addresses: dict[str, tuple[str, bool]] = {}
        self.lease: Lease | None = None
        self.rank = 0  # of the lease's holder: see NOTICE OFFER
        self.offered_turn = 0  # the latest generation of the lease that NOTICE OFFER has granted
        self.marks: dict[str, str] = {}

    @property
    def has_old_sender(self) -> bool:
        """Whether the lease's latest holder is older than 0.11.0, and so reports newer kinds as unknown."""
        return self.lease is not None and self.lease.generation != self.offered_turn

    @property
    def sends_moves(self) -> bool:
        """Whether the lease's latest holder knows the kind MOVED, and would not skip a new notice."""
        if self.lease is None or PLACE_MARK not in self.marks:
            return False
        return self.marks.get(MOVES_MARK) == str(self.lease.generation)

    def sends_details(self, when: When) -> bool:
        """Whether the notifier reads details. An older one would misreport the notices that rely on them."""
        return when.rules >= Rules.NOTICE_DETAILS and self.sends_moves

    @property
    def newest(self) -> int:
        """The last notice's serial; 0 before the first."""
        return self.kept[-1].serial if self.kept else 0

    def announce(
        self, when: When, content: NoticeContent, *, to: str = "", details: NoticeDetails | None = None
    ) -> None:
        """Add a notice. to: the recipient's email address, if the notice is for one person."""
        if when.rules < Rules.NOTICES:
            return
        notice = Notice.with_content(self.newest + 1, when.at_ms, content, to)
        if when.rules < Rules.ALL_NOTICE_KINDS and notice.kind in _SINCE_0_11 and self.has_old_sender:
            return
        if details and when.rules >= Rules.NOTICE_DETAILS:
            notice = msgspec.structs.replace(notice, details=details)
        self.kept.append(notice)

    @property
    def down_after(self) -> int:
        """How many consecutive misses make an outage that is announced."""
        text = self.marks.get(DOWN_AFTER_MARK, "")
        if text.isascii() and text.isdigit():
            return int(text[:9]) or DOWN_AFTER
        return DOWN_AFTER

    def turn_measured(
        self,
        when: When,
        follower: Follower,
        terms: AllTerms,
        measured: uptime.Measured,
        seen: SeenCertificates,
    ) -> None:
        """Note what a turn changes for the follower's owner. Its time is counted already."""
        watch = self.watched.get(follower.id)
        if measured.health == uptime.DOWN:
            self._turn_failed(when, follower, terms, watch or Watch(), measured.reason)
        elif measured.health == uptime.UP and (watch or seen.expiries):
            self._turn_passed(when, follower, terms, seen)

    def _turn_failed(
        self, when: When, follower: Follower, terms: AllTerms, watch: Watch, reason: int
    ) -> None:
        if not watch.misses:
            timesheet = uptime.Timesheet.decode(follower.timesheet)
            if timesheet.retired:  # during its last turn
                return
            watch.since = health_since(follower, timesheet)
            self.watched.pop(follower.id, None)
            self.watched[follower.id] = watch

        watch.reason = reason
        kind = watch.missed(self.down_after)
        if when.rules >= Rules.OWNER_NEWS and watch.reminder_is_due(when.at_ms):
            kind = kind or NoticeKind.STILL_DOWN
        if kind:
            name = terms.of(follower.id).name
            self.announce(when, OutageNotice(kind, follower.id, name, since=watch.since, reason=reason))

    def _turn_passed(self, when: When, follower: Follower, terms: AllTerms, seen: SeenCertificates) -> None:
        timesheet = uptime.Timesheet.decode(follower.timesheet)
        if timesheet.retired or timesheet.health == uptime.DOWN:  # it has left, or was banned, in this turn
            return

        watch = self.watched.setdefault(follower.id, Watch())
        name = terms.of(follower.id).name
        if kind := watch.passed():
            if kind == NoticeKind.UP:
                down_ms = max(timesheet.since - watch.since, 0)
                self.announce(when, UpNotice(follower.id, name, down_since=watch.since, down_ms=down_ms))
            else:
                self.announce(when, StableNotice(follower.id, name, up_since=timesheet.since))

        if when.rules < Rules.OWN_CERTIFICATES:
            days = [expiry.hours // 24 for expiry in seen.expiries]
            if watch.certificate_is_due_before_rules_15(days, seen.nodes):
                self.announce(when, CertificateNotice(follower.id, name, days_left=max(days)))
        elif expiry := watch.due_certificate(seen, when.at_ms):
            hours_left = expiry.hours if expiry.precision == 1 else None
            notice = CertificateNotice(follower.id, name, expiry.hours // 24, hours_left, expiry.position)
            self.announce(when, notice)
        if watch.is_over:
            del self.watched[follower.id]

    def _is_in_outage(self, follower: Follower) -> bool:
        """Whether the owner has been notified that the follower is down or flapping."""
        return follower.id in self.watched and bool(self.watched[follower.id].announced)

    def _enter_ban(self, when: When, follower: Follower) -> BanInOutage:
        """Record a ban for misses, and return whether it belongs to an outage."""
        watch = self.watched.get(follower.id, Watch())
        in_outage = self._is_in_outage(follower)
        if in_outage:
            watch.in_ban = True
        if when.rules >= Rules.REPEATED_BANS:
            watch.in_repeated_ban = in_outage and watch.was_banned
            watch.was_banned = True

        if watch.in_repeated_ban:
            return BanInOutage.REPEATED
        return BanInOutage.FIRST if in_outage else BanInOutage.NO

    def _leave_ban(self, follower_id: str) -> BanInOutage:
        """Record the end of a ban, and return what _enter_ban returned for it."""
        watch = self.watched.get(follower_id, Watch())
        if watch.in_repeated_ban:
            in_outage = BanInOutage.REPEATED
        elif watch.in_ban:
            in_outage = BanInOutage.FIRST
        else:
            in_outage = BanInOutage.NO

        watch.in_ban = False
        watch.in_repeated_ban = False
        return in_outage

    def warned(self, when: When, follower: Follower, threshold: int) -> None:
        """Announce that a follower is close to a ban. One miss alarms nobody."""
        if follower.misses_in_row > 1:
            in_outage = self._is_in_outage(follower)
            self.announce(when, BanWarningNotice(follower.id, follower.misses_in_row, threshold, in_outage))

    def banned(self, when: When, follower: Follower) -> None:
        """Announce that a ban has begun."""
        if when.rules < Rules.NOTICES:
            return
        until = follower.banned_until or 0
        in_outage = (
            self._enter_ban(when, follower) if follower.ban_reason == BanReason.MISSES else BanInOutage.NO
        )
        self.announce(when, BanNotice(follower.id, until, str(follower.ban_reason or ""), in_outage))
        insort(self.ban_ends, (until, follower.id))

    def ban_ends_now(self, when: When, follower: Follower, by: str, *, deferred: bool) -> None:
        """Announce the end of a ban, before the ledger forgets it.

        by: see BanRow. deferred: see bans_run_out."""
        was_awaited = self._stop_waiting(follower)
        in_outage = self._leave_ban(follower.id)
        if by.startswith(_BY_PARDON):
            self.announce(when, PardonNotice(follower.id, reason=by.partition(": ")[2]))
        elif (was_awaited or deferred) and by != BY_RETIREMENT:
            self.announce(when, BanOverNotice(follower.id, in_outage))

    def bans_run_out(self, when: When, most: int, is_deferred: Callable[[str], bool]) -> None:
        """Note bans whose time is up, because the JOIN that ends them may never come. is_deferred(name): the
        ban ends without a JOIN, and is noted then."""
        over = min(bisect_left(self.ban_ends, (when.at_ms + 1, "")), most)
        for _, name in self.ban_ends[:over]:
            if not is_deferred(name):
                self.announce(when, BanOverNotice(name, self._leave_ban(name)))
        del self.ban_ends[:over]

    def _stop_waiting(self, follower: Follower) -> bool:
        """Whether the end of its ban was still to be noted."""
        end = (follower.banned_until or 0, follower.id)
        position = bisect_left(self.ban_ends, end)
        if position == len(self.ban_ends) or self.ban_ends[position] != end:
            return False
        del self.ban_ends[position]
        return True

    def interval_decided(self, when: When, number: int, excuse: str | None, *, mass: bool) -> None:
        """mass: too many have missed it. An interval with another excuse tells nothing of the followers."""
        if mass and when.rules >= Rules.NOTICES:
            self.excused += 1
            if self.excused == unmeasured.EXCUSED_IN_ROW:
                self.announce(when, ExcusedNotice(number, unmeasured.EXCUSED_IN_ROW, excuse or ""))
        elif excuse is None:
            if self.excused >= unmeasured.EXCUSED_IN_ROW:
                self.announce(when, CountedNotice(number))
            self.excused = 0

    def services_probed(
        self,
        when: When,
        interval: OpenInterval,
        undecided: Mapping[str, Sequence[str]],
        probed: int,
        exempt: set[str],
        outcomes: Mapping[str, int],
    ) -> None:
        """Note which of an interval's probed services were not measured. undecided: their ids by cause.

        exempt: the services whose turns show no cause, because of maintenance or a change of leader."""
        self.probed += probed
        for cause in filter(undecided.get, undecided):
            self.unmeasured.setdefault(cause, unmeasured.Unmeasured())
        not_probed = exempt.union(undecided.get(unmeasured.OVERLOADED, ()))
        for cause, affected in self.unmeasured.items():
            unknown = exempt if cause == unmeasured.OVERLOADED else not_probed
            if cause.startswith(unmeasured.PARTLY):  # only a pass shows whether a check was skipped
                unknown = unknown.union(name for name in affected.examples if outcomes.get(name, HIT) != HIT)
            affected.add(undecided.get(cause, ()), unknown)
        if interval.number % interval.policy.turn_every:
            return
        for cause, affected in list(self.unmeasured.items()):
            was_lasting = affected.is_lasting
            affected.end_turn(cause, self.probed)
            if affected.turns_without >= unmeasured.LASTING_TURNS:
                del self.unmeasured[cause]
                if was_lasting:
                    self.announce(when, MeasuredNotice(cause))
            elif not was_lasting:
                self._announce_unmeasured(when, cause)
        self.probed = 0

    def _announce_unmeasured(self, when: When, cause: str) -> None:
        affected = self.unmeasured[cause]
        if affected.is_lasting:
            examples = tuple(affected.examples)
            self.announce(when, UnmeasuredNotice(cause, affected.services, affected.probed, examples))

    def repeat(self, when: When, name: str, terms: AllTerms, *, hides_name: bool = False) -> None:
        """Announce an outage again, for a new recipient. The next turn repeats a certificate's notice."""
        if watch := self.watched.get(name):
            watch.certificate_notices = 0
            watch.certificates = ()
            if watch.announced:
                kind = NoticeKind(watch.announced)
                label = "" if hides_name else terms.of(name).name
                self.announce(when, OutageNotice(kind, name, label, watch.since, watch.reason))

    def repeat_all(self, when: When, terms: AllTerms) -> None:
        """Announce again all that still lasts, because nobody has received the earlier notices."""
        for name in islice(reversed(self.watched), MAX_WATCHED):
            self.repeat(when, name, terms)
        for cause in self.unmeasured:
            self._announce_unmeasured(when, cause)

    def lasting_unmeasured(self) -> str:
        """Return the announced causes as RAFT INFO shows them, such as "forbidden=2/300,dark=9/300"."""
        if not self.unmeasured:  # the worker asks in every iteration
            return ""
        return ",".join(
            f"{cause}={affected.services}/{affected.probed}"
            for cause, affected in self.unmeasured.items()
            if affected.is_lasting
        )

    def outbox_full(self, when: When) -> None:
        """Once a day at most: beside a slow MongoDB the outbox overflows after each batch."""
        if when.rules >= Rules.NOTICES and when.at_ms >= self.outbox_at + DAY_MS:
            self.outbox_at = when.at_ms
            self.announce(when, OutboxNotice())

    def count_as_sent(self) -> None:
        """`notify` is to send none of those that are kept. notify/marks.py explains the marks."""
        self.marks = {name: value for name, value in self.marks.items() if not name.startswith("waits ")}
        if PLACE_MARK in self.marks:
            self.marks[PLACE_MARK] = str(self.newest)

    def forget(self, follower: Follower) -> None:
        """The ledger forgets a follower."""
        self.addresses.pop(follower.id, None)
        self.watched.pop(follower.id, None)
        self._stop_waiting(follower)
