"""The secrets that a change has replaced. The audit trail cannot have them, but an undo needs them.

They are only in the replicated state: no reply and no document of MongoDB has them.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.terms import Away
from super_node.ledger.field_types import Long, Time
from super_node.ledger.measurement.check_types import Check

MAX_KEPT = 3  # checks of one follower, and as many tenures


class FormerCheck(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A check with a secret, a query or a body. serial: of the audit entry that has replaced it."""

    serial: Long
    check: Check


class FormerTenure(msgspec.Struct, array_like=True, gc=False):
    """What a follower had under an owner, or without one, until it got another owner."""

    owner: str
    until: Time
    address: tuple[str, bool] | None  # of FOLLOWER NOTIFY
    away: tuple[Away, ...]
    had_job: bool
    keeps_access: bool  # the next owner was the first, so the push token and the access file stayed valid
    serial: Long = 0  # of the audit entry with the next owner
    user_rules: str = ""  # of the access file's user, if the transfer has deleted that user


class Replaced:
    """checks, tenures: by follower, oldest first."""

    def __init__(self) -> None:
        self.checks: dict[str, tuple[FormerCheck, ...]] = {}
        self.tenures: dict[str, tuple[FormerTenure, ...]] = {}

    def keep_check(self, name: str, former: FormerCheck) -> None:
        """Add a check, and forget the oldest beyond the bound."""
        self.checks[name] = (*self.checks.get(name, ()), former)[-MAX_KEPT:]

    def check_before(self, name: str, serial: int) -> Check | None:
        """Return the check that an audit entry has replaced, if it is kept."""
        return next((former.check for former in self.checks.get(name, ()) if former.serial == serial), None)

    def keep_tenure(self, name: str, tenure: FormerTenure) -> None:
        """Add a tenure in place of that owner's earlier tenure, and forget the oldest beyond the bound."""
        others = [other for other in self.tenures.get(name, ()) if other.owner != tenure.owner]
        self.tenures[name] = (*others, tenure)[-MAX_KEPT:]

    def take_tenure(self, name: str, owner: str) -> FormerTenure | None:
        """Remove and return an owner's tenure."""
        tenures = self.tenures.pop(name, ())
        if others := tuple(tenure for tenure in tenures if tenure.owner != owner):
            self.tenures[name] = others
        return next((tenure for tenure in tenures if tenure.owner == owner), None)

    def has(self, entry: AuditEntry) -> bool:
        """Whether the secrets that an audit entry has replaced are kept."""
        if entry.action == AuditAction.CHECK:
            return self.check_before(entry.follower or "", entry.serial) is not None
        if entry.action == AuditAction.OWNER:
            tenures = self.tenures.get(entry.follower or "", ())
            return any(tenure.owner == (entry.owner or "") for tenure in tenures)
        return False

    def forget(self, names: Collection[str]) -> None:
        """Remove all that is kept of these followers."""
        for name in names:
            self.checks.pop(name, None)
            self.tenures.pop(name, None)
