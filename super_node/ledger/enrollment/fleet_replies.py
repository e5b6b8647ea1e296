"""The replies to FLEET LIST, FLEET AUDIT and FOLLOWER AUDIT."""

from __future__ import annotations

from typing import Annotated, Any, Protocol

import msgspec
from msgspec import UNSET, UnsetType

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.followers import FollowerState
from super_node.ledger.measurement.check_replies import CheckReply, EndpointReply
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.runtime.rules import Rules


class ListedFollower(msgspec.Struct, gc=False):
    """A follower as FLEET LIST returns it. Without a name, `name` is the id."""

    id: str
    name: str = ""
    group: str = ""
    owner: str = ""  # the owner's id
    weight: int = 1
    state: FollowerState = FollowerState.ACTIVE
    retired: bool = False
    removed: bool = False  # by an admin's LEAVE
    health: ServiceHealth = ServiceHealth.UNKNOWN
    health_since: int | None = None
    why: str | None = None
    uptime_percent: float | None = None
    check: CheckReply | None = None
    secrets: str | None = None  # Check.secrets_digest
    check_secrets_if_any: tuple[str | None, ...] | UnsetType = msgspec.field(
        name="check_secrets", default=UNSET
    )
    edits_if_any: tuple[Edit, ...] | UnsetType = msgspec.field(name="edits", default=UNSET)
    ended_token_of: str | UnsetType = UNSET  # the owner to whom an undo would give a push token back

    def __post_init__(self) -> None:
        self.name = self.name or self.id

    @property
    def edits(self) -> tuple[Edit, ...]:
        """The fields that were last set outside a sheet. An owner's login gets none."""
        return self.edits_if_any or ()

    @property
    def check_secrets(self) -> tuple[str | None, ...]:
        """The digest of each check's secrets, if there are several checks."""
        return self.check_secrets_if_any or ()

    @property
    def url(self) -> str:
        """The check's URL without credentials, or "" if the follower sends its own reports."""
        return self.check.url if self.check else ""

    @property
    def checks(self) -> list[EndpointReply]:
        """Each of the follower's checks."""
        return self.check.endpoints if self.check else []

    @property
    def urls(self) -> list[str]:
        """The URL of each check."""
        return [check.url for check in self.checks]


class FleetListPage(msgspec.Struct):
    """A page of FLEET LIST. cursor: where the next page begins; None on the last page."""

    cursor: int | None
    followers: list[ListedFollower]
    max_weight: Annotated[int | None, Rules.LARGE_WEIGHTS] = None
    rules: Annotated[int, Rules.UNDONE_OWNERS] = Rules.ACTS  # the version in force; older ones omit it


class _HasDates(Protocol):
    @property
    def begins_at(self) -> int: ...

    @property
    def until(self) -> int: ...


class ListedAuditEntry(msgspec.Struct, frozen=True, gc=False, kw_only=True):
    """An entry of the audit trail: see AuditEntry. old, new: JSON values, which depend on the action."""

    serial: int = 0
    at: int
    user: str = ""
    action: AuditAction
    follower: str | None = None
    owner: str | None = None
    old: Any = None
    new: Any = None
    act_if_any: int | UnsetType = msgspec.field(name="act", default=UNSET)
    act_kind_if_any: ActKind | UnsetType = msgspec.field(name="act_kind", default=UNSET)
    is_kept_if_true: bool | UnsetType = msgspec.field(name="secrets_kept", default=UNSET)

    @property
    def is_kept(self) -> bool:
        """Whether the ledger has the secrets that this change of a check or an owner has replaced."""
        return bool(self.is_kept_if_true)

    @property
    def act(self) -> int:
        """The number of its sheet, form or undo; 0 for a single change."""
        return self.act_if_any or 0

    @property
    def act_kind(self) -> ActKind:
        """What has made the changes of its act."""
        return self.act_kind_if_any or ActKind.NONE

    def concerns(self, period: _HasDates) -> bool:
        """Whether the time of this excuse, correction or withdrawal reaches into a period."""
        return bool(self.new["from"] < period.until and period.begins_at < self.new["until"])


class AuditTrailPage(msgspec.Struct):
    """A page of the audit trail, newest first. It may be empty although more entries follow."""

    before: int | None  # selects the next page; None on the last page
    dropped: int  # the number of entries that the ledger no longer has
    entries: list[ListedAuditEntry]
