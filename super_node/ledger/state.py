"""The ledger: all of its replicated state, which the rules in this package change and nothing else."""

from __future__ import annotations

from typing import Any

import msgspec

from super_node.commands import LEAST, MOST, RefusedError
from super_node.ledger.arguments import integer, whole
from super_node.ledger.enrollment.audit import AuditEntry, AuditTrail
from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.edits import Edits
from super_node.ledger.enrollment.followers import LEFT, MEMBER, Follower, Followers
from super_node.ledger.enrollment.logins import Logins
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.replaced import Replaced
from super_node.ledger.enrollment.requests import OwnerRequests
from super_node.ledger.enrollment.terms import AllTerms
from super_node.ledger.events import Events
from super_node.ledger.lineage import Lineage
from super_node.ledger.measurement.excuses import Excuse
from super_node.ledger.measurement.intervals import Intervals
from super_node.ledger.measurement.pushes import Pushes
from super_node.ledger.measurement.uptime import Timeline, Timesheet, Untimed
from super_node.ledger.measurement.why import Trail
from super_node.ledger.money.books import Books
from super_node.ledger.money.corrections import Corrections
from super_node.ledger.money.payments import PageRow
from super_node.ledger.money.periods import Periods
from super_node.ledger.money.plans import PlanFile, Plans
from super_node.ledger.node_invitations import NodeInvitation
from super_node.ledger.notification.announcements import Announcements
from super_node.ledger.notification.leases import Lease
from super_node.ledger.notification.notices import Notices
from super_node.ledger.outbox import DEFAULT_BYTES, Outbox, Row
from super_node.ledger.paged_list import PagedDict
from super_node.ledger.points.claims import Adjustment, Claim, Claims, OwnClaims, PayoutProgress, PayoutRecord
from super_node.ledger.points.policy import Policy
from super_node.ledger.settings import APPROVAL, SharedSettings
from super_node.raft.core.invariants import InvariantError as InvariantError
from super_node.runtime.rules import Rules

OUTBOX_FULL = "outbox full: MongoDB was away too long, and will lack some outcomes, days or bans"


# The roles of an Actor.
ADMIN = "admin"
USER = "user"
OWNER = "owner:"  # followed by an owner's id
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
    act: int = 0  # see enrollment/acts.py
    act_kind: ActKind = ActKind.NONE
    precedes_name: bool = False  # the act may rename the service later, so a new owner is not told its name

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
    """The parts of the state, as the log has made them. replicated.py lists what a snapshot keeps.

    The thread that applies entries owns the ledger, and no other thread may touch it. Batches for the
    projector and events are immutable, and may be handed on. outbox_bytes bounds the outcomes that are kept
    for MongoDB. It shapes the replicated state, so only tests change it.
    """

    def __init__(self, outbox_bytes: int = DEFAULT_BYTES) -> None:
        # Enrollment
        self.followers = Followers()
        self.terms = AllTerms()
        self.owners: dict[str, Owner] = {}  # by id, for ever
        self.account_uses: dict[str, int] = {}  # derived: the number of owners by account, in lower case
        self.erased_index = 0  # derived: the highest of the owners
        self.requests = OwnerRequests()
        self.logins = Logins()
        self.audit_trail = AuditTrail()
        self.edits = Edits()
        self.replaced = Replaced()
        self.fleet_lease: Lease | None = None
        self.fleet_act = 0  # the act of the run that has the lease; 0 before its first change

        # Measurement
        self.intervals = Intervals()
        self.timeline = Timeline()
        self.trails: dict[str, Trail] = {}  # by follower
        self.pushes = Pushes()
        self.awaited: dict[str, int] = {}  # see measurement/first_reports.py
        self.excuses: dict[str, Excuse] = {}  # by id, for ever

        # Points
        self.policy: Policy | None = None  # the latest set by ~TERM or ~OPEN
        self.claims = Claims()  # for ever, so that none is paid twice
        self.own_claims = OwnClaims()
        self.refused_claims: dict[str, Claim] = {}  # each follower's last
        self.adjustments: dict[str, Adjustment] = {}  # by claims.key, for ever
        self.adjustments_by_follower: dict[str, list[Adjustment]] = {}  # derived, oldest first
        self.payouts: dict[str, PayoutProgress] = {}  # by name, for ever
        self.payout_records: dict[str, PayoutRecord] = {}  # likewise, since Rules.PAYOUT_RECORDS

        # Money
        self.periods = Periods()
        self.plans = Plans(self.periods)
        self.corrections = Corrections()
        self.pay_pages = PagedDict[PageRow](PageRow)  # by claims.key(page, payout), for ever
        self.books = Books()

        # The cluster
        self.settings = SharedSettings()
        self.lineage = Lineage()
        self.lockouts: dict[str, int] = {}  # see measurement/lockouts.py
        self.id_seed = ""  # see money/own_ids.py; "" in a cluster that began with plain ids
        self.own_ids_since: int | None = None  # 0: always; None until Rules.ONLY_OWN_IDS is active
        self.sites: dict[int, str] = {}  # the names by node id, for ever
        self.node_invitations: dict[str, NodeInvitation] = {}  # by the hash of the secret
        self.upgraded_at = 0  # to rules 11; 0 in a cluster that began with them
        self.followers_of_0_9 = 0  # nothing reads these two, but they are stored and in the digest
        self.keeps_titles_of_0_11 = False

        # Output: for people, MongoDB and subscribers
        self.notices = Notices()
        self.announcements = Announcements()
        self.outbox = Outbox(outbox_bytes)
        self.events = Events()

    # --- Lookups ---

    def policy_in_force(self) -> Policy:
        """Return the latest policy. Raises RefusedError before the first leader has set one."""
        if self.policy is None:
            raise RefusedError("ERR the ledger has no policy yet: the first leader is still taking office")
        return self.policy

    def known(self, follower_id: str) -> Follower:
        """Return the follower with this id, whatever its state. Raises RefusedError (NOFOLLOWER)."""
        follower = self.followers.by_id.get(follower_id)
        if follower is None:
            raise RefusedError(f"NOFOLLOWER {follower_id} has never joined")
        return follower

    def timesheet_of(self, follower: Follower) -> Timesheet:
        """Return a copy of the follower's timesheet. The first begins at the upgrade, or when it joined."""
        if follower.timesheet:
            return Timesheet.decode(follower.timesheet)

        untimed = None
        if follower.answered or follower.missed:
            untimed = Untimed(follower.answered, follower.missed, self.timeline.turn_ms)
        return Timesheet(
            max(self.timeline.began, follower.joined_at),
            passed=follower.answered > 0 and follower.id in self.terms.checked,
            retired=follower.kind == MEMBER and follower.state == LEFT,
            untimed=untimed,
        )

    def requires_approval(self, at_ms: int) -> bool:
        """Whether payouts require a second user. Until the key is set, the plans of rules 10 decide."""
        change = self.plans.at(at_ms)
        return bool(self.settings.get(APPROVAL, change is not None and change.approval))

    @property
    def configured_plan(self) -> PlanFile:
        """The latest plan that a majority of the members has had in config.yaml."""
        return self.settings.configured if self.plans.by_name_since else self.plans.configured

    @property
    def is_unused(self) -> bool:
        """Whether there has never been a plan or a service, so that nothing refers to a period's name."""
        return not self.plans.changes and all(follower.kind == MEMBER for follower in self.followers.in_order)

    @property
    def real(self) -> Ledger:
        """The ledger with all followers and their history. It is another ledger only in a sandbox."""
        return self

    # --- Records ---

    def put_owner(self, owner: Owner) -> None:
        """Store a new, changed or restored owner."""
        if before := self.owners.get(owner.id):
            old_account = before.account.lower()
            self.account_uses[old_account] -= 1
            if not self.account_uses[old_account]:
                del self.account_uses[old_account]

        account = owner.account.lower()
        self.account_uses[account] = self.account_uses.get(account, 0) + 1
        self.owners[owner.id] = owner

    def audit(
        self,
        context: Context,
        action: AuditAction,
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
            serial=self.audit_trail.newest + 1,
            at=context.at_ms,
            user=context.actor.user,
            action=action,
            follower=follower,
            owner=owner or self.terms.of(follower or "").owner or None,
            old=_compact_json(old),
            new=_compact_json(new),
            applied_index=context.index,
            in_browser=context.actor.in_browser and context.rules >= Rules.BROWSER_EDITS,
            act=context.act,
            act_kind=context.act_kind,
        )
        self.add_audit_entry(entry, context.rules)
        self.for_mongodb(entry)

    def add_audit_entry(self, entry: AuditEntry, rules: int) -> None:
        """Append a new or restored entry to the audit trail, and update the state that follows the trail."""
        self.audit_trail.add(entry)
        self.edits.note(entry, rules)
        self.announcements.note(entry)

    def for_mongodb(self, row: Row) -> None:
        """Queue a row for MongoDB."""
        if self.outbox.add_row(row):
            self.events.cluster(OUTBOX_FULL)


def _compact_json(value: Any) -> bytes:
    """Return JSON to keep. The copy has no spare room, unlike the encoder's result."""
    return bytes(memoryview(msgspec.json.encode(value)))
