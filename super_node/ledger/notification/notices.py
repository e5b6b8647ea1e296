"""Numbered notices for owners and the operator, and which of them `super-node notify` has sent.

Channels lose messages when a node dies; these stand in the replicated state. Nothing is noted before version
8 of the rules.

    kind       about     number                  of               text
    down       follower  when the outage began   its reason       the follower's name, if it has one
    still down follower  likewise                likewise         likewise
    corrected  follower  from when its pay differs                likewise
    flapping   follower  when the latest began   its reason       likewise
    up         follower  when the outage began   its length, ms   likewise
    stable     follower  when flapping ended                      likewise
    certificate follower days until it fails                      likewise
    retired    follower                                           likewise, a newline, and the owner's name;
                                                                  also `transferred` and `received`
    pay at risk follower downtime left, ms       the period's end the uptime of the plan's step
    moved      follower                                           the URL to replace, a space, and web.url
    warning    follower  misses in a row         that bring a ban `outage` in an announced outage
    ban        follower  when it ends            1: likewise;     misses or spam
                                                 2: not its first ban
    ban over   follower                          as its ban
    pardon     follower                                           the reason
    payout     payout                                             its period; likewise `paid` and `undone`
    excused    -         the interval            intervals in a row   how many missed it
    counted    -         the interval after them
    unmeasured a cause   affected services       probed services  some of their ids
    measured   a cause
    outbox     -
    expiring   a period  closings until it expires
    expired    a period  how many periods are kept
    request    an owner's name                                    JSON: the request, when made or closed
    login      a user                                             the person's name; also `invited`
    account    an owner's name                                    from and to which account, abbreviated
    email      an owner's name                                    to which address, abbreviated
    sent       an owner's name  its effect on the balance         amount, currency, payout; also `returned`
    reopened   an owner's name                                    likewise
    erased     -                                                  what OWNER ERASE leaves of a notice
    staff      the acting user                                    a StaffNews, a space, and its subject
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from itertools import islice
from typing import Annotated, Protocol

import msgspec

from super_node.commands import Words
from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import HIT, Follower
from super_node.ledger.enrollment.terms import AllTerms
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import unmeasured, uptime
from super_node.ledger.measurement.interruptions import health_since
from super_node.ledger.measurement.intervals import OpenInterval
from super_node.ledger.notification.watch import (
    CERTIFICATE,
    DOWN,
    DOWN_AFTER,
    FLAPPING,
    STABLE,
    STILL_DOWN,
    UP,
    Watch,
)
from super_node.runtime.rules import Rules

LONGEST_LEASE_MS = 600_000
MOST_NOTICES = 50_000  # the oldest go
MOST_WATCHED = 25_000  # followers that one command looks at; those with the latest outages
PLACE_MARK, DOWN_AFTER_MARK = "place", "down after"  # see notify/marks.py
LINKS_MARK = "mails links"  # likewise
MOVES_MARK = "sends moves"  # likewise
IN_OUTAGE = "outage"
REPEATED_BAN = 2  # in `of`
PUSHING = 2  # in NOTICE LIST, where a follower with a health check has 1

WARNING, BAN, BAN_OVER, PARDON = "warning", "ban", "ban over", "pardon"
PAYOUT, PAID, UNDONE = "payout", "paid", "undone"
EXCUSED, COUNTED, OUTBOX = "excused", "counted", "outbox"
NO_PERIOD = "none"  # of a payout that only pays what is owed
SENT, RETURNED, REOPENED = "sent", "returned", "reopened"
DEDUCTED = 1  # in `number` of SENT: the payment was cancelled, or paid before
SET_OFF, IN_DEBT = 1, 2  # in `number` of RETURNED: held back, or came back, at a negative balance
ERASED = "erased"
EXPIRING, EXPIRED = "expiring", "expired"
LOGIN, INVITED = OF_LOGIN = "login", "invited"
ACCOUNT, EMAIL = "account", "email"
REQUEST = "request"
STAFF = "staff"
UNMEASURED, MEASURED = "unmeasured", "measured"
BY_PROBE, BY_RETIREMENT = "probe", "retirement"  # what has ended a ban
RETIRED, TRANSFERRED, RECEIVED, CORRECTED = OF_ENROLLMENT = "retired", "transferred", "received", "corrected"
PAY_AT_RISK = "pay at risk"
MOVED = "moved"
OF_HEALTH = (DOWN, STILL_DOWN, FLAPPING, UP, STABLE, CERTIFICATE)
OF_FOLLOWER = (*OF_HEALTH, PAY_AT_RISK, MOVED, WARNING, BAN, BAN_OVER, PARDON)
OF_PAYOUT = (PAYOUT, PAID, UNDONE)
_SINCE_0_11 = frozenset({STILL_DOWN, PAY_AT_RISK, REOPENED, STAFF, *OF_ENROLLMENT})


class StaffNews(StrEnum):
    """What all staff are told while payouts require approval. notify/staff.py has the texts."""

    APPROVAL_OFF = "off"
    SETTING = "setting"
    LINK = "link"
    EMAIL = "email"
    USER = "user"
    REVOKED = "revoked"
    PROPOSED = "proposed"
    REISSUED = "reissued"
    OWN_TOKEN = "token"
    JOINED = "joined"  # the acting user is the new machine's site name


class When(Protocol):
    """Of the entry being applied: a Context."""

    @property
    def at_ms(self) -> int: ...

    @property
    def rules(self) -> int: ...


class Notice(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One event: see the table above. serial: from 1, without gaps."""

    serial: int
    at: int
    kind: str
    about: str = ""
    number: int = 0
    of: int = 0
    text: str = ""
    to: Annotated[str, Rules.OWNERS] = ""  # the recipient of a notice about an owner


class Lease(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Which run of `notify` or of `fleet apply` may work. turn: grows whenever another one takes over."""

    run: str
    turn: int
    until: int


def request_lease(last: Lease | None, at_ms: int, words: Words) -> tuple[Lease, bool]:
    """Return the lease after NOTICE LEASE or FLEET LEASE, and whether it is granted. Raises RefusedError."""
    run = arguments.claim_id(words[2], "run")
    length_ms = arguments.integer(words[3], "milliseconds", low=0, high=LONGEST_LEASE_MS)
    last = last or Lease("", 0, 0)
    if last.run != run and at_ms < last.until:
        return last, False
    return Lease(run, last.turn + (last.run != run), at_ms + length_ms), True


class Notices:
    """kept: the latest, in order. ban_ends: (end, follower) of bans whose end is not noted yet, sorted.
    excused: intervals in a row that too many have missed. outbox_at: when a full outbox was last noted.
    addresses: (address, whether it wants a daily summary) by follower. marks: what `notify` remembers."""

    def __init__(self) -> None:
        self.kept: deque[Notice] = deque(maxlen=MOST_NOTICES)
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
        self.offered_turn = 0  # the latest turn of the lease that NOTICE OFFER has granted
        self.marks: dict[str, str] = {}

    @property
    def has_old_sender(self) -> bool:
        """Whether the lease's latest holder is older than 0.11.0, and so reports newer kinds as unknown."""
        return self.lease is not None and self.lease.turn != self.offered_turn

    @property
    def sends_moves(self) -> bool:
        """Whether the lease's latest holder knows the kind MOVED, and would not skip a new notice."""
        if self.lease is None or PLACE_MARK not in self.marks:
            return False
        return self.marks.get(MOVES_MARK) == str(self.lease.turn)

    @property
    def newest(self) -> int:
        """The last notice's serial; 0 before the first."""
        return self.kept[-1].serial if self.kept else 0

    def add(
        self,
        when: When,
        kind: str,
        about: str = "",
        number: int = 0,
        of: int = 0,
        text: str = "",
        to: str = "",
    ) -> None:
        """Add a notice, unless the notifier is too old for its kind."""
        if when.rules >= Rules.NOTICES and not (kind in _SINCE_0_11 and self.has_old_sender):
            self.kept.append(Notice(self.newest + 1, when.at_ms, kind, about, number, of, text, to))

    @property
    def down_after(self) -> int:
        """How many consecutive misses make an outage that is announced."""
        text = self.marks.get(DOWN_AFTER_MARK, "")
        return (text.isascii() and text.isdigit() and int(text[:9])) or DOWN_AFTER

    def turn_measured(
        self,
        when: When,
        follower: Follower,
        terms: AllTerms,
        measured: uptime.Measured,
        days: list[int],
        nodes: int,
    ) -> None:
        """Note what a turn changes for the follower's owner. Its time is counted already.

        days: from certificate_days(). nodes: how many have a finding."""
        watch = self.watched.get(follower.id)
        if measured.health == uptime.DOWN:
            watch = watch or Watch()
            if not watch.misses:
                timesheet = uptime.Timesheet.decode(follower.timesheet)
                if timesheet.retired:  # during its last turn
                    return
                watch.since = health_since(follower, timesheet)
                self.watched.pop(follower.id, None)
                self.watched[follower.id] = watch
            watch.reason = measured.reason
            kind = watch.missed(self.down_after)
            if when.rules >= Rules.OWNER_NEWS and watch.reminder_is_due(when.at_ms):
                kind = kind or STILL_DOWN
            if kind:
                self.add(when, kind, follower.id, watch.since, watch.reason, terms.of(follower.id).name)
        elif measured.health == uptime.UP and (watch or days):
            timesheet = uptime.Timesheet.decode(follower.timesheet)
            if (
                timesheet.retired or timesheet.health == uptime.DOWN
            ):  # it has left, or was banned, in this turn
                return
            watch = self.watched.setdefault(follower.id, watch or Watch())
            if kind := watch.passed():
                ended = timesheet.since
                numbers = (watch.since, max(ended - watch.since, 0)) if kind == UP else (ended, 0)
                self.add(when, kind, follower.id, *numbers, terms.of(follower.id).name)
            if watch.certificate_is_due(days, nodes):
                self.add(when, CERTIFICATE, follower.id, max(days), text=terms.of(follower.id).name)
            if watch.is_over:
                del self.watched[follower.id]

    def _is_in_outage(self, follower: Follower) -> bool:
        """Whether the owner has been notified that the follower is down or flapping."""
        return follower.id in self.watched and bool(self.watched[follower.id].announced)

    def _enter_ban(self, when: When, follower: Follower) -> int:
        """Return `of` for the notice of a ban for misses."""
        watch, in_outage = self.watched.get(follower.id, Watch()), self._is_in_outage(follower)
        watch.in_ban |= in_outage
        if when.rules >= Rules.REPEATED_BANS:
            watch.in_repeated_ban, watch.was_banned = in_outage and watch.was_banned, True
        return REPEATED_BAN if watch.in_repeated_ban else int(in_outage)

    def _leave_ban(self, name: str) -> int:
        """Return `of` as it was in the notice of the ban that is ending."""
        watch = self.watched.get(name, Watch())
        of = REPEATED_BAN if watch.in_repeated_ban else int(watch.in_ban)
        watch.in_ban = watch.in_repeated_ban = False
        return of

    def warned(self, when: When, follower: Follower, threshold: int) -> None:
        """A follower is close to a ban. One miss alarms nobody."""
        if follower.misses_in_row > 1:
            text = IN_OUTAGE if self._is_in_outage(follower) else ""
            self.add(when, WARNING, follower.id, follower.misses_in_row, threshold, text)

    def banned(self, when: When, follower: Follower) -> None:
        """A ban has begun."""
        if when.rules >= Rules.NOTICES:
            until = follower.banned_until or 0
            of = self._enter_ban(when, follower) if follower.ban_reason == "misses" else 0
            self.add(when, BAN, follower.id, until, of, follower.ban_reason or "")
            insort(self.ban_ends, (until, follower.id))

    def ban_ends_now(self, when: When, follower: Follower, by: str, *, deferred: bool) -> None:
        """The ledger is about to forget a ban. by: see BanRow. deferred: see bans_run_out."""
        waited_for, in_outage = self._stop_waiting(follower), self._leave_ban(follower.id)
        if by.startswith(PARDON):
            self.add(when, PARDON, follower.id, text=by.partition(": ")[2])
        elif (waited_for or deferred) and by != BY_RETIREMENT:
            self.add(when, BAN_OVER, follower.id, of=in_outage)

    def bans_run_out(self, when: When, most: int, is_deferred: Callable[[str], bool]) -> None:
        """Note bans whose time is up, because the JOIN that ends them may never come. is_deferred(name): the
        ban ends without a JOIN, and is noted then."""
        over = min(bisect_left(self.ban_ends, (when.at_ms + 1, "")), most)
        for _, name in self.ban_ends[:over]:
            if not is_deferred(name):
                self.add(when, BAN_OVER, name, of=self._leave_ban(name))
        del self.ban_ends[:over]

    def _stop_waiting(self, follower: Follower) -> bool:
        """Whether the end of its ban was still to be noted."""
        end = (follower.banned_until or 0, follower.id)
        at = bisect_left(self.ban_ends, end)
        found = self.ban_ends[at : at + 1] == [end]
        del self.ban_ends[at : at + found]
        return found

    def interval_decided(self, when: When, number: int, excuse: str | None, *, mass: bool) -> None:
        """mass: too many have missed it. An interval with another excuse tells nothing of the followers."""
        if mass and when.rules >= Rules.NOTICES:
            self.excused += 1
            if self.excused == unmeasured.EXCUSED_IN_ROW:
                self.add(when, EXCUSED, "", number, unmeasured.EXCUSED_IN_ROW, excuse or "")
        elif excuse is None:
            if self.excused >= unmeasured.EXCUSED_IN_ROW:
                self.add(when, COUNTED, "", number)
            self.excused = 0

    def services_probed(
        self,
        when: When,
        interval: OpenInterval,
        undecided: Mapping[str, Sequence[str]],
        probed: int,
        in_maintenance: set[str],
        outcomes: Mapping[str, int],
    ) -> None:
        """Note which of an interval's probed services were not measured. undecided: their ids by cause."""
        self.probed += probed
        for cause in filter(undecided.get, undecided):
            self.unmeasured.setdefault(cause, unmeasured.Unmeasured())
        not_probed = in_maintenance.union(undecided.get(unmeasured.OVERLOADED, ()))
        for cause, its in self.unmeasured.items():
            unknown = in_maintenance if cause == unmeasured.OVERLOADED else not_probed
            if cause.startswith(unmeasured.PARTLY):  # only a pass shows whether a check was skipped
                unknown = unknown.union(name for name in its.examples if outcomes.get(name, HIT) != HIT)
            its.add(undecided.get(cause, ()), unknown)
        if interval.number % interval.policy.turn_every:
            return
        for cause, its in list(self.unmeasured.items()):
            was_lasting = its.is_lasting
            its.end_turn(cause, self.probed)
            if its.turns_without >= unmeasured.LASTING_TURNS:
                del self.unmeasured[cause]
                if was_lasting:
                    self.add(when, MEASURED, cause)
            elif not was_lasting:
                self._announce_unmeasured(when, cause)
        self.probed = 0

    def _announce_unmeasured(self, when: When, cause: str) -> None:
        if (its := self.unmeasured[cause]).is_lasting:
            self.add(when, UNMEASURED, cause, its.services, its.probed, " ".join(its.examples))

    def repeat(self, when: When, name: str, terms: AllTerms) -> None:
        """Announce an outage again, for a new recipient. The next turn repeats a certificate's notice."""
        if watch := self.watched.get(name):
            watch.certificate_notices = 0
            if watch.announced:
                self.add(when, watch.announced, name, watch.since, watch.reason, terms.of(name).name)

    def repeat_all(self, when: When, terms: AllTerms) -> None:
        """Announce again all that still lasts, because nobody has received the earlier notices."""
        for name in islice(reversed(self.watched), MOST_WATCHED):
            self.repeat(when, name, terms)
        for cause in self.unmeasured:
            self._announce_unmeasured(when, cause)

    def lasting_unmeasured(self) -> str:
        """Return the announced causes as RAFT INFO shows them, such as "forbidden=2/300,dark=9/300"."""
        if not self.unmeasured:  # the worker asks in every iteration
            return ""
        lasting = (each for each in self.unmeasured.items() if each[1].is_lasting)
        return ",".join(f"{cause}={its.services}/{its.probed}" for cause, its in lasting)

    def outbox_full(self, when: When) -> None:
        """Once a day at most: beside a slow MongoDB the outbox overflows after each batch."""
        if when.rules >= Rules.NOTICES and when.at_ms >= self.outbox_at + DAY_MS:
            self.outbox_at = when.at_ms
            self.add(when, OUTBOX)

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
