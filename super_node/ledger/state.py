"""The ledger: all of its replicated state, which the rules in this package change and nothing else."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from itertools import islice, pairwise, takewhile
from typing import Annotated, Any

import msgspec

from super_node.commands import LEAST, MOST, OK, WRITE, Error, RefusedError, Reply, Simple, Words, command
from super_node.ledger.arguments import integer, whole
from super_node.ledger.enrollment.audit import AuditEntry, AuditTrail
from super_node.ledger.enrollment.edits import FOLLOWER, Edit, Edits
from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    LEFT,
    MAX_FOLLOWERS,
    MEMBER,
    Follower,
    Followers,
)
from super_node.ledger.enrollment.logins import Login, Logins, Proposal
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.requests import Request, Requests
from super_node.ledger.enrollment.terms import AllTerms, AwayRules, Terms, Window, audited
from super_node.ledger.events import Events
from super_node.ledger.field_types import DAY_MS, Spans, day_of
from super_node.ledger.lineage import Lineage
from super_node.ledger.measurement.daily import DailyTotals
from super_node.ledger.measurement.excuses import Excuse
from super_node.ledger.measurement.interruptions import note_interruption
from super_node.ledger.measurement.intervals import (
    PIECE,
    PIECE_MS,
    ClosedInterval,
    Decided,
    Intervals,
    OpenInterval,
    Verdict,
)
from super_node.ledger.measurement.push_urls import FormerUrl
from super_node.ledger.measurement.pushes import Ingress, Job, Pushes
from super_node.ledger.measurement.unmeasured import Unmeasured
from super_node.ledger.measurement.uptime import (
    DOWN,
    HAS_LEFT,
    IS_BANNED,
    MAINTENANCE,
    UNKNOWN,
    Measured,
    Outage,
    Timeline,
    Timesheet,
    Untimed,
)
from super_node.ledger.measurement.why import Trail
from super_node.ledger.money.books import Books, CheckedPage
from super_node.ledger.money.corrections import Correction, Corrections
from super_node.ledger.money.journal import Transaction
from super_node.ledger.money.payments import PageRow
from super_node.ledger.money.periods import Period, Periods
from super_node.ledger.money.plans import PlanChange, PlanFile, Plans
from super_node.ledger.money.tally import DETAILED_PERIODS, FiguresRow, Tally, counted_until
from super_node.ledger.node_invitations import NodeInvitation
from super_node.ledger.notification.announcements import Announcement, Announcements
from super_node.ledger.notification.notices import STAFF, Lease, Notice, Notices, StaffNews
from super_node.ledger.notification.watch import Watch
from super_node.ledger.outbox import (
    DEFAULT_BYTES,
    DayRow,
    IntervalRecord,
    OutageRow,
    Outbox,
    Pause,
    ProjectionBatch,
    Row,
)
from super_node.ledger.paged_list import PagedDict
from super_node.ledger.points.claims import (
    Adjustment,
    Claim,
    Claims,
    OwnClaim,
    OwnClaims,
    PaidClaim,
    Payout,
    PayoutClaim,
    PayoutRecord,
)
from super_node.ledger.points.policy import Policy
from super_node.ledger.settings import (
    APPROVAL,
    AUDITED,
    REPORTED_KEYS,
    Setting,
    SettingsFile,
    SharedSettings,
    Values,
    without_secret,
)
from super_node.runtime.rules import Rules

# Everything that is replicated, by its path from a Ledger, with its type: a snapshot keeps it and the digest
# covers it. A new attribute of the ledger needs a line here; unless it is a table, with its rules version.
REPLICATED: dict[str, Any] = {
    "policy": Policy | None,
    "followers.members": list[str],
    "followers.counts": dict[str, int],
    "followers.in_order": list[Follower],
    "followers.idle": dict[int, None],
    "intervals.last": int,
    "intervals.open": OpenInterval | None,
    "intervals.verdict": Annotated[Verdict | None, Rules.PIECES],
    "intervals.closed": dict[int, ClosedInterval],
    "claims": dict[str, Claim | PayoutClaim | OwnClaim],
    "own_claims.paid": dict[str, PaidClaim],
    "refused_claims": dict[str, Claim],
    "adjustments": dict[str, Adjustment],
    "payouts": dict[str, Payout],
    "payout_records": dict[str, PayoutRecord],
    "notices.kept": list[Notice],
    "notices.ban_ends": list[tuple[int, str]],
    "notices.excused": Annotated[int, Rules.NOTICES],
    "notices.outbox_at": Annotated[int, Rules.NOTICES],
    "notices.addresses": dict[str, tuple[str, bool]],
    "notices.lease": Annotated[Lease | None, Rules.NOTICES],
    "notices.marks": dict[str, str],
    "outbox.max_bytes": int,
    "outbox.projected_index": int,
    "outbox.dropped_rows": int,
    "outbox.overflowing": bool,
    "outbox.bytes": int,
    "outbox.record_rows": int,
    "outbox.records": list[IntervalRecord],
    "outbox.rows": list[Row],
    "outbox.terms": dict[str, Terms],
    "outbox.pauses": Annotated[tuple[Pause, ...], Rules.OPTIONAL_DATABASE],
    "intervals.decided": Annotated[Decided | None, Rules.HEALTH_CHECKS],
    "terms.latest": dict[str, Terms],
    "terms.at_open": dict[str, Terms],
    "terms.away_rules": Annotated[AwayRules | None, Rules.HEALTH_CHECKS],
    "trails": dict[str, Trail],
    "notices.held_payouts": list[str],
    "notices.watched": dict[str, Watch],
    "notices.unmeasured": dict[str, Unmeasured],
    "notices.rank": Annotated[int, Rules.SENDER_RANKS],
    "notices.offered_turn": Annotated[int, Rules.SENDER_RANKS],
    "notices.probed": Annotated[int, Rules.OUTAGE_NOTICES],
    "timeline": Annotated[Timeline, Rules.UPTIME],
    "owners": dict[str, Owner],
    "audit_trail.entries": list[AuditEntry],
    "corrections": dict[str, Excuse],
    "amendments.by_follower": dict[str, tuple[Correction, ...]],
    "amendments.first_enrolled": dict[str, int],
    "terms.windows": dict[str, Window],
    "fleet_lease": Annotated[Lease | None, Rules.OWNERS],
    "upgraded_at": Annotated[int, Rules.UPGRADE_TIME],
    "followers_of_0_9": Annotated[int, Rules.OWN_COLUMNS],
    "periods.in_order": list[Period],
    "periods.swept": Annotated[int, Rules.PERIODS],
    "pay_pages": dict[str, PageRow],
    "requests.by_id": dict[str, Request],
    "edits.by_subject": dict[str, tuple[Edit, ...]],
    "announcements.by_id": dict[str, Announcement],
    "logins.by_user": dict[str, Login],
    "logins.in_use": Annotated[bool, Rules.LOGINS],
    "logins.proposals": dict[str, Proposal],
    "pushes.jobs": dict[str, Job],
    "pushes.received_at": Annotated[int, Rules.PUSHES],
    "pushes.interrupted_at": Annotated[int, Rules.PUSHES],
    "pushes.blocked_at": Annotated[int, Rules.PUSH_OUTAGES],
    "pushes.ingress": Annotated[Ingress, Rules.PUSH_OUTAGES],
    "pushes.former_urls": dict[str, FormerUrl],
    "plans.changes": list[PlanChange],
    "plans.files": dict[str, PlanFile],
    "plans.by_name_since": Annotated[int, Rules.SHARED_SETTINGS],
    "settings.values": dict[str, Setting],
    "settings.files": dict[str, SettingsFile],
    "settings.agreed": dict[str, str],
    "settings.configured": Annotated[PlanFile, Rules.SHARED_SETTINGS],
    "settings.revision": Annotated[int, Rules.SHARED_SETTINGS],
    "lineage": Annotated[Lineage, Rules.SUCCESSORS],
    "sites": dict[int, str],
    "node_invitations": dict[str, NodeInvitation],
    "books.journal": list[Transaction],
    "books.queue": list[str],
    "books.checked": dict[int, CheckedPage],
}
# A snapshot contains the paths above, so they cannot change. These tables have another attribute in the code.
ATTRIBUTE_OF_PATH = {
    "corrections": "excuses",
    "amendments.by_follower": "corrections.by_follower",
    "amendments.first_enrolled": "corrections.first_enrolled",
}

MAX_DAYS_AT_ONCE = 31  # rows of one follower after a long gap; earlier time counts for the first of them
_ROWS_A_TRANSACTION = 10  # what a transaction of the books counts for when MongoDB is written anew
_ROWS_A_PAGE = 50  # likewise, a page of a payout's result
MIN_GAP_MS = 1000  # a shorter delay between intervals is no gap; nor is a tenth of an interval

OUTBOX_FULL = "outbox full: MongoDB was away too long, and will lack some outcomes, days or bans"


class InvariantError(Exception):
    """The ledger contradicts itself: a bug. The node must stop."""


ADMIN, USER, OWNER = "admin", "user", "owner:"  # roles; the last one is followed by an owner's id
IN_BROWSER = "browser:"  # precedes the role in ~BY, if a page sends the command


class Actor(msgspec.Struct, frozen=True, gc=False):
    """Who has sent a command: see clients/attribution.py."""

    user: str = "default"
    role: str = USER
    in_browser: bool = False

    @property
    def owner(self) -> str:
        """The id of the owner whose login this is; "" for any other user."""
        return self.role.partition(OWNER)[2]


UNNAMED = Actor()


class Context(msgspec.Struct, frozen=True, gc=False):
    """The entry being applied: its index and term, the leader's stamp at_ms (ms since the epoch), and the
    version of the rules that judges it (runtime/rules.py).

    The only source of time in the rules."""

    index: int
    term: int
    at_ms: int
    rules: int
    actor: Actor = UNNAMED

    def by(self, user: str) -> Context:
        """Return the same entry as the work of another user."""
        return msgspec.structs.replace(self, actor=Actor(user))

    def with_origin(self, *, in_browser: bool) -> Context:
        """Return the same entry as a change that a browser form has made, or has not made."""
        if self.actor.in_browser == in_browser:
            return self
        return msgspec.structs.replace(self, actor=msgspec.structs.replace(self.actor, in_browser=in_browser))

    def whole(self, raw: bytes, name: str, low: int = LEAST, high: int = MOST) -> int:
        """Return an integer argument that people type, as this version reads it. Raises RefusedError."""
        return (whole if self.rules >= Rules.TYPED_ARGUMENTS else integer)(raw, name, low, high)


class Ledger:
    """Followers, intervals and rewards as the log made them.

    Owned by the thread that applies entries: no other may touch it. Batches for the projector and events are
    immutable and may travel. outbox_bytes bounds the outcomes kept for MongoDB; it shapes the replicated
    state, so every node must use the same, and only tests use another.
    """

    def __init__(self, outbox_bytes: int = DEFAULT_BYTES) -> None:
        self.policy: Policy | None = None  # the latest set by ~TERM or ~OPEN
        self.followers = Followers()
        self.intervals = Intervals()
        self.claims = Claims()  # for ever: else they were paid twice
        self.own_claims = OwnClaims()
        self.refused_claims: dict[str, Claim] = {}  # each follower's last
        self.adjustments: dict[str, Adjustment] = {}  # by claims.key, for ever
        self.payouts: dict[str, Payout] = {}  # by name, for ever
        self.payout_records: dict[str, PayoutRecord] = {}  # likewise, since Rules.PAYOUT_RECORDS
        self.periods = Periods()
        self.pay_pages = PagedDict[PageRow](PageRow)  # by claims.key(page, payout), for ever
        self.plans = Plans(self.periods)
        self.settings = SharedSettings()
        self.lineage = Lineage()
        self.sites: dict[int, str] = {}  # the names by node id, for ever
        self.node_invitations: dict[str, NodeInvitation] = {}  # by the hash of the secret
        self.books = Books()
        self.terms = AllTerms()
        self.owners: dict[str, Owner] = {}  # by id, for ever
        self.erased_index = 0  # derived: the highest of the owners
        self.requests = Requests()
        self.logins = Logins()
        self.pushes = Pushes()
        self.audit_trail = AuditTrail()
        self.edits = Edits()
        self.announcements = Announcements()
        self.excuses: dict[str, Excuse] = {}  # by id, for ever
        self.corrections = Corrections()
        self.fleet_lease: Lease | None = None
        self.upgraded_at = 0  # to rules 11; 0 in a cluster that began with them
        self.followers_of_0_9 = 0  # how many had joined when an upgrade from 0.9.0 skipped 0.10.0
        self.trails: dict[str, Trail] = {}  # by follower
        self.timeline = Timeline()
        self.notices = Notices()
        self.outbox = Outbox(outbox_bytes)
        self.events = Events()

    def policy_in_force(self) -> Policy:
        """The latest policy. Raises RefusedError before the first leader has set one."""
        if self.policy is None:
            raise RefusedError(
                Error("ERR the ledger has no policy yet: the first leader is still taking office")
            )
        return self.policy

    def known(self, follower_id: str) -> Follower:
        """The follower of that id, whatever its state. Raises RefusedError (NOFOLLOWER)."""
        follower = self.followers.by_id.get(follower_id)
        if follower is None:
            raise RefusedError(Error(f"NOFOLLOWER {follower_id} has never joined"))
        return follower

    def set_state(self, follower: Follower, state: str, context: Context, *, retire: bool = False) -> None:
        """Move follower to state. Only active ones have turns. retire: with LEFT, end its enrollment."""
        if (follower.state, state) == (ACTIVE, BANNED) and self.is_measured_in_ban(follower):
            self.note_gap(context)  # the probes continue, so its next turn counts this time
        else:
            self.count_time(follower, context)
        self._move(follower, state)
        self.note_presence(follower, context, retire=retire)

    def enroll(self, follower: Follower, context: Context) -> None:
        """Make a follower active that has just been added."""
        self._move(follower, ACTIVE)
        if context.rules >= Rules.UPTIME:
            self.note_gap(context)
            follower.timesheet = Timesheet(context.at_ms).encode()

    def _move(self, follower: Follower, state: str) -> None:
        was, follower.state = follower.state, state
        if was == ACTIVE:
            self.intervals.deal_to(self.followers, follower)  # it has had its turn since ~OPEN
        if state == ACTIVE:
            self.followers.idle.pop(follower.ordinal, None)
        elif follower.never_earned:
            self.followers.idle[follower.ordinal] = None
        self.followers.counts[was] -= 1
        self.followers.counts[state] += 1
        if was != ACTIVE and state == ACTIVE:
            self.intervals.give_turns(follower, self.policy.turn_every if self.policy else 1)
        elif was == ACTIVE and state != ACTIVE:
            self.intervals.take_turns(follower)

    def free_place(self) -> int | None:
        """The ordinal for one more follower. In a full register it is that of the one which went first of
        those that never earned anything, which is forgotten. None: there is none, or its last turn or its row
        for MongoDB is still needed."""
        followers, interval = self.followers, self.intervals.open
        if len(followers.in_order) < MAX_FOLLOWERS:
            return len(followers.in_order)
        place = next(iter(followers.idle), None)
        if place is not None:
            follower = followers.in_order[place]
            if self.outbox.lacks(follower) or (interval and follower.id in interval.turns):
                return None
            followers.forget(follower)
            self.notices.forget(follower)
            self.refused_claims.pop(follower.id, None)
            self.terms.forget(follower.id)
            self.corrections.forget(follower.id)
            self.pushes.put(follower.id, None)
            self.edits.forget(FOLLOWER, follower.id)
            self.trails.pop(follower.id, None)
        return place

    def turn_told(self, follower: Follower, context: Context) -> Reply:
        """OK, the interval of an active follower's next turn, and in how many ms that opens: 0 for one that
        is open and waits for its answer."""
        if self.intervals.waits_for(follower):
            return Simple(f"OK {self.intervals.last} 0")
        return Simple(f"OK {follower.next_turn} {self.ms_until(follower.next_turn, context)}")

    def ms_until(self, number: int, context: Context) -> int:
        """When an interval to come will open, if nothing delays it."""
        interval, length_ms = self.intervals.open, self.policy_in_force().interval_ms
        left_ms = 0 if interval is None else interval.ends_at(length_ms) - context.at_ms
        if context.rules >= Rules.BOUNDED_WAITS:  # the log's time may have jumped, which ends no interval
            left_ms = min(max(left_ms, 0), length_ms)
        if context.rules >= Rules.PIECES and interval is not None:
            # Only this close counts: the errors of many would add up, and a late follower loses its turn.
            left_ms += (len(interval.turns) + self.intervals.undealt) // PIECE * PIECE_MS
        return max(0, (number - self.intervals.last - 1) * length_ms + left_ms)

    def changed(self, follower: Follower, context: Context) -> None:
        """Note that follower's row changed at context: MongoDB needs it again. Where sums or turns change,
        begin_day comes before."""
        self.begin_day(follower, context)
        follower.updated_at = context.at_ms
        self.outbox.touch(context.index, (follower,))
        self.followers.balances[follower.ordinal] = follower.balance

    def begin_day(self, follower: Follower, context: Context, measured: Measured | None = None) -> None:
        """Before a follower's first change on a new day or in a new period: keep what it had at the end of
        the days and periods before. measured: see count_until."""
        today, boundary = day_of(context.at_ms), self.periods.last_boundary(context.at_ms)
        if follower.updated_at >= today and follower.updated_at >= boundary:
            return
        if follower.updated_at < self.periods.points_from:
            self._keep_older_points(follower, context)
        if follower.updated_at < today:
            self._end_days(follower, context, today, measured)
        if follower.updated_at < boundary != self.periods.points_from:
            self.note_gap(context)
            self.count_until(follower, context, boundary, measured)
        follower.updated_at = context.at_ms

    def _end_days(self, follower: Follower, context: Context, today: int, measured: Measured | None) -> None:
        if context.rules >= Rules.UPTIME:
            self.note_gap(context)
            timesheet, last = self.timesheet_of(follower), day_of(follower.updated_at)
            first = max(last + DAY_MS, day_of(timesheet.until), today - MAX_DAYS_AT_ONCE * DAY_MS)
            between = () if timesheet.retired else range(first, today, DAY_MS)
            for day, next_day in pairwise((last, *between, today)):
                self.count_until(follower, context, day + DAY_MS, measured)
                self.for_mongodb(DayRow.of(follower, context.index, day))
                if follower.daily:
                    daily = DailyTotals.decode(follower.daily)
                    daily.close_day(self.timesheet_of(follower), self.response_points(follower), next_day)
                    follower.daily = daily.encode()
        elif self.outbox.lacks(follower):
            self.for_mongodb(DayRow.of(follower, context.index))

    # --- Time: see ledger/measurement/uptime.py. The caller notes the change of the follower's row. ---

    def timesheet_of(self, follower: Follower) -> Timesheet:
        """Return a copy of the follower's timesheet. The first begins at the upgrade, or when it joined."""
        if follower.timesheet:
            return Timesheet.decode(follower.timesheet)
        timeline, has_turns = self.timeline, follower.answered or follower.missed
        return Timesheet(
            max(timeline.began, follower.joined_at),
            passed=follower.answered > 0 and follower.id in self.terms.checked,
            retired=follower.kind == MEMBER and follower.state == LEFT,
            untimed=Untimed(follower.answered, follower.missed, timeline.turn_ms) if has_turns else None,
        )

    def response_points(self, follower: Follower) -> bytes:
        """Return the follower's recent response times: see ledger/measurement/response_times.py."""
        trail = self.trails.get(follower.id)
        return trail.points if trail else b""

    def is_probed(self, follower: Follower) -> bool:
        """Whether the nodes probe or ping the follower, so that it need not report."""
        return follower.kind == MEMBER or follower.id in self.terms.checked

    def is_measured_in_ban(self, follower: Follower) -> bool:
        """Whether probes or pushes continue during a ban, and end it without a JOIN."""
        return self.is_probed(follower) or follower.id in self.pushes.jobs

    def is_pushing(self, name: str) -> bool:
        """Whether pushes decide a follower's turn in the open interval. A health check takes precedence."""
        return name in self.pushes.jobs and self.terms.in_force(name).check is None

    def absence(self, follower: Follower) -> Measured | None:
        """Return the downtime of a follower that has no turns; None if it has turns."""
        if follower.state == LEFT or (follower.state == BANNED and follower.departed):
            return Measured(DOWN, HAS_LEFT)
        is_shut_out = follower.state == BANNED and not self.is_measured_in_ban(follower)
        return Measured(DOWN, IS_BANNED) if is_shut_out else None

    def note_gap(self, context: Context) -> None:
        """Before time is counted: note a gap if the next ~OPEN or ~CLOSE is overdue."""
        timeline, intervals, policy = self.timeline, self.intervals, self.policy
        if context.rules < Rules.UPTIME or policy is None:
            return
        if not timeline.began:
            timeline.began, timeline.turn_ms = context.at_ms, policy.interval_ms * policy.turn_every
        if intervals.open is not None:
            due_at = intervals.verdict.closed.closed_at if intervals.verdict else intervals.open.due_at
        elif intervals.closed:
            due_at = next(reversed(intervals.closed.values())).closed_at
        else:
            due_at = timeline.began
        if context.at_ms - due_at > max(MIN_GAP_MS, policy.interval_ms // 10):
            timeline.add_gap(due_at, context.at_ms)
            self.pushes.interrupt(context.at_ms)

    def count_time(self, follower: Follower, context: Context, measured: Measured | None = None) -> None:
        """Count the follower's time up to now, as before a change of its state. measured: see count_until."""
        if context.rules >= Rules.UPTIME:
            self.note_gap(context)
            self.begin_day(follower, context, measured)
            self.count_until(follower, context, context.at_ms, measured)

    def count_until(
        self, follower: Follower, context: Context, until: int, measured: Measured | None = None
    ) -> None:
        """Count the follower's time up to `until`. measured: its turn's result; without one, its health
        continues. Cut at the end of each period in that time."""
        timesheet = self.timesheet_of(follower)
        if timesheet.until < self.periods.last_boundary(until):
            for period in self.periods.ending(counted_until(follower, timesheet), until):
                self._count(follower, context, timesheet, period.until, measured)
                self._cut(follower, context, timesheet, period, period.until)
        self._count(follower, context, timesheet, until, measured)
        follower.timesheet = timesheet.encode()

    def _count(
        self,
        follower: Follower,
        context: Context,
        timesheet: Timesheet,
        until: int,
        measured: Measured | None,
    ) -> None:
        terms = self.terms
        its_terms = terms.in_force(follower.id) if measured else terms.of(follower.id)
        away = terms.away_of(follower.id, its_terms, timesheet.until, until)
        absence = None if follower.state == ACTIVE else self.absence(follower)
        health, reason, probed = absence or measured or Measured(timesheet.health, timesheet.reason)
        timesheet.passed |= probed
        if not timesheet.retired:
            health = UNKNOWN if health == MAINTENANCE else health  # only a window is maintenance
            for end, its_health in self.timeline.spans(timesheet.until, until, health, away):
                self._extend(
                    follower, context, timesheet, end, its_health, reason if its_health == DOWN else 0
                )

    def note_presence(self, follower: Follower, context: Context, *, retire: bool = False) -> None:
        """After count_time and a change of state: begin the follower's absence, or begin or end its
        enrollment. A member is enrolled while it is in the cluster."""
        if context.rules < Rules.UPTIME:
            return
        timesheet, absence = self.timesheet_of(follower), self.absence(follower)
        retired = follower.state == LEFT and (retire or timesheet.retired or follower.kind == MEMBER)
        timesheet.removed &= absence is not None and absence.reason == HAS_LEFT
        if retired != timesheet.retired:
            if timesheet.retired and context.rules >= Rules.DRAFT_PERIODS:
                since = self.corrections.enrolled_since(follower.id, timesheet)
                self.corrections.first_enrolled[follower.id] = since
            self._extend(follower, context, timesheet, timesheet.until, UNKNOWN, 0)
            timesheet.retired, timesheet.until, timesheet.lasted_ms = retired, context.at_ms, 0
            self.notices.watched.pop(follower.id, None)
        elif absence and not retired and timesheet.health != MAINTENANCE:
            self._extend(follower, context, timesheet, timesheet.until, DOWN, absence.reason)
        follower.timesheet = timesheet.encode()

    def _extend(
        self, follower: Follower, context: Context, timesheet: Timesheet, until: int, health: int, reason: int
    ) -> None:
        if health == DOWN and timesheet.health == UNKNOWN and context.rules >= Rules.WHOLE_OUTAGES:
            note_interruption(follower, timesheet)
        if ended := timesheet.extend(until, health, reason):
            self.keep_outage(follower, timesheet, ended)
            self.note_outage(follower, context, ended)

    def keep_outage(self, follower: Follower, timesheet: Timesheet, ended: Outage) -> None:
        """Add an ended outage to the follower's timesheet. Only kept outages can be excused."""
        timesheet.keep(ended, len(self.followers.in_order), disputed=self.requests.is_disputed(follower.id))

    def note_outage(self, follower: Follower, context: Context, ended: Outage) -> None:
        """Have MongoDB get an outage that has ended."""
        self.for_mongodb(OutageRow.of(follower.id, ended, context.index))

    # --- Periods: see ledger/money/tally.py ---

    @property
    def is_unused(self) -> bool:
        """Whether there has never been a plan or a service, so that nothing refers to a period's name."""
        return not self.plans.changes and all(each.kind == MEMBER for each in self.followers.in_order)

    def put_period(self, period: Period, context: Context, **changes: Any) -> None:
        """Keep a period with these changes, here and in MongoDB."""
        period = msgspec.structs.replace(period, applied_index=context.index, **changes)
        self.periods.put(period)
        self.for_mongodb(period)

    def _keep_older_points(self, follower: Follower, context: Context) -> None:
        """Store the points from before the first period, which Tally.of has set aside."""
        if follower.kind != MEMBER and (follower.balance or follower.claimed or follower.tally):
            tally, first = Tally.of(follower, self.periods), self.periods.in_order[0]
            figures = tally.figures(first, self.terms.of(follower.id))
            figures.gained_before = tally.cut.gained
            tally.keep(first, figures)
            self.keep_tally(follower, context, tally, [first])

    def _cut(
        self, follower: Follower, context: Context, timesheet: Timesheet, period: Period, at_ms: int
    ) -> None:
        """Members are left out: nobody owns them, so no period pays them."""
        if follower.kind == MEMBER:
            return
        tally = Tally.of(follower, self.periods)
        figures = tally.cut_at(at_ms, period, follower, timesheet, self.terms.of(follower.id), context.rules)
        changed = [period]
        if at_ms == period.until:
            tally.cut.gained = figures.gained()
            if context.rules >= Rules.DRAFT_PERIODS and period.number >= DETAILED_PERIODS:
                old = self.periods.in_order[period.number - DETAILED_PERIODS]
                is_corrected = any(each.corrects(old) for each in self.corrections.of(follower.id))
                if not is_corrected and tally.join_parts(old, self.terms.of(follower.id)):
                    changed.append(old)
        if figures.parts:
            self.keep_tally(follower, context, tally, changed)

    def cut_running(self, follower: Follower, context: Context) -> None:
        """Cut at the follower's latest counted moment, so that its terms so far apply up to there."""
        periods = self.periods
        if periods.ending(counted_until(follower, self.timesheet_of(follower)), context.at_ms):
            self.changed(follower, context)
        timesheet, number = self.timesheet_of(follower), periods.number_at(context.at_ms)
        if number < len(periods.in_order):
            self._cut(
                follower, context, timesheet, periods.in_order[number], counted_until(follower, timesheet)
            )

    def correct_periods(self, follower: Follower, context: Context, spans: Spans, sign: int) -> None:
        """Apply Figures.excuse to the parts of periods that are already cut."""
        tally, periods = Tally.of(follower, self.periods), self.periods
        if spans[0][0] >= tally.cut.at:
            return
        changed = tally.excuse(
            spans, periods.overlapping(spans), self.terms.of(follower.id), context.rules, sign
        )
        # MongoDB's row with the latest cut must have the corrected totals, if this entry has made that cut.
        latest = [periods.in_order[max(tally.kept)]] if context.rules >= Rules.BOOKS and tally.kept else []
        self.keep_tally(
            follower, context, tally, [*changed, *(each for each in latest if each not in changed)]
        )
        self.mark_corrected(changed, context)

    def mark_corrected(self, periods: Sequence[Period], context: Context) -> None:
        """Record that the figures of those periods have changed that are closed."""
        for period in periods:
            if period.closed_at is not None and period.corrected_at != context.at_ms:
                self.put_period(period, context, corrected_at=context.at_ms)

    def keep_tally(
        self, follower: Follower, context: Context, tally: Tally, changed: Sequence[Period]
    ) -> None:
        """Store a follower's tally, and have MongoDB get the figures of these periods."""
        for period in changed:
            figures = tally.figures(period, self.terms.of(follower.id))
            self.for_mongodb(FiguresRow(follower.id, figures, tally.cut, context.index))
        follower.tally = tally.encode(self.periods)

    # --- Shared settings: see ledger/settings.py ---

    def change_settings(self, context: Context, values: Values, source: str) -> None:
        """Set these values, and record those that change in the audit trail."""
        settings, old, new = self.settings, {}, {}
        self._report_settings(context, values)
        for key, value in values.items():
            before = settings.values.get(key)
            if before is None or (before.value, before.source) != (value, source):
                old[key] = without_secret(key, settings.get(key))
                settings.values[key] = Setting(value, source, context.actor.user, context.at_ms)
                new[key] = without_secret(key, settings.get(key))
        if new:
            settings.revision += 1
            self.audit(context, AUDITED, old, new | {"source": source})
            self.follow_database_setting(context)
            if context.rules >= Rules.FORMER_DOMAINS:
                self.pushes.settings_changed(old, new, context.at_ms)

    def _report_settings(self, context: Context, values: Values) -> None:
        for key in REPORTED_KEYS:
            if key in values and msgspec.json.decode(values[key]) != self.settings.get(key):
                self.notify_staff(context, StaffNews.SETTING, key)
        # If a plan of rules 10 has turned approval on, PLAN SET has already replaced that plan.
        was_on = self.settings.get(APPROVAL, any(each.approval for each in self.plans.changes))
        if was_on and values.get(APPROVAL) == "false":
            self.notify_staff(context, StaffNews.APPROVAL_OFF)

    def notify_staff(self, context: Context, news: StaffNews, subject: str = "") -> None:
        """Add a notice for each address of the staff. Most news matter only if payouts require approval."""
        is_relevant = news in (StaffNews.APPROVAL_OFF, StaffNews.JOINED) or self.requires_approval(
            context.at_ms
        )
        if is_relevant and context.rules >= Rules.TWO_PEOPLE:
            for email in sorted({each.email for each in self.logins.staff().values() if each.email}):
                self.notices.add(context, STAFF, context.actor.user, text=f"{news} {subject}", to=email)

    def notify_owner(self, context: Context, kind: str, follower_id: str) -> None:
        """Add a notice of a kind in OF_ENROLLMENT for the email address of the follower's current owner."""
        terms = self.terms.of(follower_id)
        owner = self.owners.get(terms.owner)
        if owner and owner.email and context.rules >= Rules.OWNER_NEWS:
            text = f"{terms.name}\n{owner.name or owner.id}"
            self.notices.add(context, kind, follower_id, text=text, to=owner.email)

    def follow_database_setting(self, context: Context) -> None:
        """Pause or resume the outbox if database.enabled has changed."""
        enabled = bool(self.settings.get("database.enabled", True))
        self.outbox.set_enabled(context.index, context.at_ms, enabled=enabled)

    def requires_approval(self, at_ms: int) -> bool:
        """Whether payouts require a second user. Until the key is set, the plans of rules 10 decide."""
        change = self.plans.at(at_ms)
        return bool(self.settings.get(APPROVAL, change is not None and change.approval))

    @property
    def configured_plan(self) -> PlanFile:
        """The latest plan that a majority of the members has had in config.yaml."""
        return self.settings.configured if self.plans.by_name_since else self.plans.configured

    # --- Terms, the audit trail and MongoDB ---

    def set_terms(self, follower: Follower, context: Context, **changes: Any) -> None:
        """Change these fields of the follower's terms, and record each change in the audit trail."""
        before = self.terms.of(follower.id)
        for field, value in changes.items():
            if value != getattr(before, field):
                unset = follower.id if field == "name" else None
                old, new = audited(getattr(before, field)) or unset, audited(value) or unset
                self.audit(context, field, old, new, follower=follower.id)
        self.put_terms(follower, context, **changes)

    def put_terms(self, follower: Follower, context: Context, **changes: Any) -> None:
        """Change these fields of the follower's terms, from the next interval on. The caller records that."""
        before = self.terms.of(follower.id)
        if any(getattr(before, field) != value for field, value in changes.items()):
            terms = msgspec.structs.replace(before, node=follower.id, applied_index=context.index, **changes)
            regrouped = terms.group != before.group and context.rules >= Rules.BOOKS
            if self.periods.in_order and (
                regrouped or (terms.owner, terms.weight) != (before.owner, before.weight)
            ):
                self.cut_running(follower, context)
            self.terms.put(terms)
            self.outbox.add_terms(terms)

    def audit(
        self,
        context: Context,
        action: str,
        old: Any,
        new: Any,
        *,
        follower: str | None = None,
        owner: str = "",
    ) -> None:
        """Record who makes a change. old, new: values for JSON, without secrets."""
        if context.rules < Rules.OWNERS:
            return
        entry = AuditEntry(
            *(self.audit_trail.newest + 1, context.at_ms, context.actor.user, action),
            *(follower, owner or self.terms.of(follower or "").owner or None),
            *(bytes(memoryview(msgspec.json.encode(old))), bytes(memoryview(msgspec.json.encode(new)))),
            context.index,
            context.actor.in_browser and context.rules >= Rules.BROWSER_EDITS,
        )
        self.add_audit_entry(entry)
        self.for_mongodb(entry)

    def add_audit_entry(self, entry: AuditEntry) -> None:
        """Append a new or restored entry to the audit trail, and update the state that follows the trail."""
        self.audit_trail.add(entry)
        self.edits.note(entry)
        self.announcements.note(entry)

    def for_mongodb(self, row: Row) -> None:
        """Have MongoDB get a row."""
        if self.outbox.add_row(row):
            self.events.cluster(OUTBOX_FULL)

    def pull(self, max_rows: int, begin: int | None = None) -> ProjectionBatch | None:
        """What MongoDB may not have yet, oldest first, or None when it has everything.

        Whole entries with at most max_rows documents, but at least one entry. A follower comes as it is now,
        once, with its last change. Once written, propose ~PROJECTED upto_index.

        begin: instead, max_rows followers and as many accepted claims and audit entries from that place on,
        whatever MongoDB has; never None. With the first of them comes all else that is kept for ever.
        """
        outbox, in_order = self.outbox, self.followers.in_order
        if begin is not None:
            end, claims = begin + max_rows, self.claims.in_order
            some, audit = tuple(map(copy, in_order[begin:end])), self.audit_trail.entries
            latest = audit[
                -end : len(audit) - min(begin, len(audit))
            ]  # from the end: the oldest may be dropped
            most = max(len(in_order), len(claims), len(audit), _ROWS_A_TRANSACTION * len(self.books.journal))
            most = max(most, _ROWS_A_PAGE * len(self.pay_pages))
            pages = islice(self.pay_pages, begin // _ROWS_A_PAGE, end // _ROWS_A_PAGE)
            return ProjectionBatch(
                outbox.projected_index,
                some,
                rows=(
                    *(() if begin else self._seldom_rows()),
                    *self.own_claims.with_marks(claims[begin:end]),
                    *latest,
                    *(self.pay_pages[each] for each in pages),
                    *self.books.journal[begin // _ROWS_A_TRANSACTION : end // _ROWS_A_TRANSACTION],
                ),
                next_ordinal=end if end < most else None,
            )
        if outbox.lag() == 0:
            return None
        upto = outbox.end_of_batch(max_rows)
        return ProjectionBatch(
            upto_index=upto,
            rewards=tuple(
                map(
                    msgspec.structs.replace,
                    takewhile(lambda each: each.applied_index <= upto, outbox.changed()),
                )
            ),
            records=tuple(takewhile(lambda record: record.applied_index <= upto, outbox.records)),
            rows=(
                *takewhile(lambda row: row.applied_index <= upto, outbox.rows),
                *takewhile(lambda each: each.applied_index <= upto, outbox.terms.values()),
            ),
        )

    def _seldom_rows(self) -> Sequence[Row | Terms]:
        """Each follower's last refused claim, which must come before an accepted one with its id; payouts,
        adjustments, terms, owners, windows, periods and plans."""
        kept = self.refused_claims, self.payout_records, self.adjustments, self.terms.latest
        tables = *kept, self.owners, self.terms.windows
        return [
            *self.periods.in_order,
            *self.plans.changes,
            *(row for rows in tables for row in rows.values()),
        ]

    def restored(self) -> None:
        """Everything REPLICATED has been read from a snapshot: make the rest. Raises InvariantError."""
        self.followers.restored()
        self.terms.restored()
        self.pushes.restored()
        self.requests.restored()
        self.erased_index = max((each.erased_index for each in self.owners.values()), default=0)
        self.own_claims.restored(self.claims.own.values())
        self.periods.restored()
        self.books.restored()
        turns = self.intervals.open.turns if self.intervals.open and self.intervals.verdict is None else {}
        if any(data is None and name not in self.followers.by_id for name, data in turns.items()):
            raise InvariantError("the open interval has a turn of an unknown follower")
        self.intervals.coming, self.intervals.silent_and_gone = self.intervals.derived(self.followers)
        self.outbox.restored(self.followers.in_order)
        self.check()

    def check(self) -> None:
        """Raises InvariantError unless balance = earned − penalties − claimed + adjusted for every follower,
        and all else holds that the rules rely on."""
        counts = {ACTIVE: 0, BANNED: 0, LEFT: 0}
        for ordinal, follower in enumerate(self.followers.in_order):
            if follower.state not in counts:
                raise InvariantError(f"{follower.id} is in the unknown state {follower.state}")
            counts[follower.state] += 1
            due = follower.earned - follower.penalties - follower.claimed + follower.adjusted
            if follower.balance != due:
                raise InvariantError(f"balance of {follower.id} is {follower.balance}, its sums give {due}")
            if self.followers.balances[ordinal] != follower.balance:
                raise InvariantError(f"the balance of {follower.id} is not what REWARD TOP would say")
            if follower.ordinal != ordinal or self.followers.by_id.get(follower.id) is not follower:
                raise InvariantError(f"{follower.id} is out of join order")
            if follower.state == BANNED and follower.banned_until is None:
                raise InvariantError(f"{follower.id} is banned without an end")
        for name, payout in self.payouts.items():
            if not 0 <= payout.done <= payout.total <= len(self.followers.in_order):
                raise InvariantError(f"payout {name} got to {payout.done} of {payout.total} followers")
        if counts != self.followers.counts:
            raise InvariantError(f"states are counted as {self.followers.counts} but are {counts}")
        if contradiction := self.books.contradiction():
            raise InvariantError(contradiction)
        self._check_intervals()
        self._check_outbox()

    def _check_intervals(self) -> None:
        intervals = self.intervals
        if (intervals.coming, intervals.silent_and_gone) != intervals.derived(self.followers):
            raise InvariantError("the turns to come are not the next turns of the active followers")
        dealing = intervals.open is not None and intervals.verdict is None
        if any(number <= intervals.last - dealing for number in intervals.coming):
            raise InvariantError("a turn is still to come in an interval that was closed")
        if any(number > intervals.last for number in intervals.closed):
            raise InvariantError("an interval is closed that was never opened")
        if intervals.open is not None and intervals.open.number in intervals.closed:
            raise InvariantError(f"interval {intervals.open.number} is open and closed")
        if intervals.verdict is not None and not (intervals.open and intervals.open.turns):
            raise InvariantError("there is a verdict, but no turn to judge")

    def _check_outbox(self) -> None:
        outbox = self.outbox
        size = sum(len(record.outcomes) for record in outbox.records)
        if outbox.bytes != size or size > outbox.max_bytes:
            raise InvariantError(f"the outbox counts {outbox.bytes} bytes of {outbox.max_bytes} wrongly")
        if outbox.record_rows != sum(record.size for record in outbox.records):
            raise InvariantError("the outbox counts its rows wrongly")
        for name, indexes in (
            ("outcomes", [record.applied_index for record in outbox.records]),
            ("rows", [row.applied_index for row in outbox.rows]),
            ("terms", [each.applied_index for each in outbox.terms.values()]),
            ("changes", [each.applied_index for each in outbox.changed()]),
        ):
            if indexes != sorted(indexes) or (indexes and indexes[0] <= outbox.projected_index):
                raise InvariantError(f"the outbox holds {name} out of order or already projected")


@command(
    "~PROJECTED index",
    WRITE,
    on=Ledger,
    words=2,
    group="internal",
    help="MongoDB has everything up to this entry",
)
def projected(ledger: Ledger, context: Context, words: Words) -> Reply:
    """Only what was applied before this entry can be in MongoDB."""
    index = integer(words[1], "index", low=0, high=max(context.index - 1, 0))
    ledger.outbox.trim(index)
    return OK
