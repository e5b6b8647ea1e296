"""The audit trail: who changed what, and when."""

from __future__ import annotations

from bisect import bisect_left
from operator import attrgetter
from typing import Annotated, Any

import msgspec

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.owner_fields import DETAIL_ACTIONS
from super_node.ledger.field_types import Long, Time
from super_node.runtime.rules import Rules

MAX_AUDIT_ENTRIES = 250_000  # in the ledger; MongoDB keeps all
_MOVES = frozenset((AuditAction.GROUP, AuditAction.OWNER))
_INDEXED = _MOVES | {AuditAction.OWNER_ACCOUNT}
_DROPPED_AT_ONCE = 5000
# The actions whose values are personal as a whole, and the personal keys in the values of other actions.
_PERSONAL = DETAIL_ACTIONS | {AuditAction.CHECK, AuditAction.NOTIFY}
_PERSONAL_KEYS: dict[str, tuple[str, ...]] = {
    AuditAction.ADD: ("name", "check"),
    AuditAction.OWNER_REQUEST: ("note", "value", "holder", "old", "old_holder", "reason"),
}


class AuditEntry(msgspec.Struct, frozen=True, array_like=True, gc=False, tag="audit"):
    """One change: a document of `audit`.

    follower: the id of the follower that has changed, if any. owner: the id of the owner that has changed,
    or of the follower's owner before the change. old, new: JSON without secrets."""

    serial: Long
    at: Time
    user: str
    action: AuditAction
    follower: str | None
    owner: str | None
    old: bytes
    new: bytes
    applied_index: Long
    in_browser: Annotated[bool, Rules.BROWSER_EDITS] = False  # by a form, and not by an uploaded sheet
    act: Annotated[Long, Rules.ACTS] = 0  # see acts.py; 0 for a single change
    act_kind: Annotated[ActKind, Rules.ACTS] = ActKind.NONE


def erased_value(action: str, follower: str | None, value: Any) -> Any:
    """Return what OWNER ERASE leaves of an entry's old or new value, in the ledger and in MongoDB."""
    if value is None or action in _PERSONAL:
        return None
    if action == AuditAction.OWNER_ADD:
        return {}
    if action == AuditAction.NAME:
        return follower
    if action == AuditAction.MAINTENANCE:
        return value | {"reason": ""}
    if action in _PERSONAL_KEYS:
        return {key: detail for key, detail in value.items() if key not in _PERSONAL_KEYS[action]}
    return value


class AuditTrail:
    """The latest entries, in the order of their serial numbers."""

    def __init__(self) -> None:
        self.entries: list[AuditEntry] = []
        self._moves: dict[str, list[AuditEntry]] = {}  # derived: each follower's changes of group or owner
        self._accounts: dict[str, list[AuditEntry]] = {}  # derived: each owner's changes of the account

    @property
    def newest(self) -> int:
        """The last entry's serial number; 0 before the first."""
        return self.entries[-1].serial if self.entries else 0

    def add(self, entry: AuditEntry) -> None:
        """Append an entry, and drop the oldest ones beyond the bound. Any owner can cause entries about
        maintenance, so those never displace the others from their half."""
        self.entries.append(entry)
        self._index(entry)
        if len(self.entries) < MAX_AUDIT_ENTRIES + _DROPPED_AT_ONCE:
            return

        maintenance = AuditAction.MAINTENANCE
        places = [place for place, older in enumerate(self.entries) if older.action == maintenance]
        if len(places) <= MAX_AUDIT_ENTRIES // 2:
            del self.entries[:_DROPPED_AT_ONCE]
        else:
            end = places[_DROPPED_AT_ONCE]
            self.entries[:end] = [older for older in self.entries[:end] if older.action != maintenance]
        self.rebuild_derived()

    def _index(self, entry: AuditEntry) -> None:
        if entry.action in _MOVES and entry.follower:
            self._moves.setdefault(entry.follower, []).append(entry)
        elif entry.action == AuditAction.OWNER_ACCOUNT and entry.owner:
            self._accounts.setdefault(entry.owner, []).append(entry)

    def rebuild_derived(self) -> None:
        """Make what a snapshot leaves out."""
        self._moves = {}
        self._accounts = {}
        for entry in [entry for entry in self.entries if entry.action in _INDEXED]:
            self._index(entry)

    def moves_of(self, name: str, action: AuditAction) -> list[AuditEntry]:
        """Return a follower's entries with the action GROUP or OWNER, oldest first."""
        return [entry for entry in self._moves.get(name, ()) if entry.action == action]

    def accounts_of(self, owner: str) -> list[AuditEntry]:
        """Return an owner's entries with the action OWNER_ACCOUNT, oldest first."""
        return self._accounts.get(owner, [])

    def before(self, serial: int, limit: int) -> list[AuditEntry]:
        """Return up to `limit` entries that precede this serial number, newest first."""
        end = bisect_left(self.entries, serial, key=attrgetter("serial"))
        return self.entries[max(end - limit, 0) : end][::-1]
