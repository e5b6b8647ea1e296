"""The values that were last set in a browser form, which a fleet file must not revert unnoticed.

The table follows the audit trail, so every command that audits a change is covered. Unlike the trail, it
never drops an entry. It has at most one Edit for each field of a follower or an owner.
"""

from __future__ import annotations

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.owners import ADDRESS_LENGTHS
from super_node.ledger.field_types import Time

FOLLOWER, OWNER = "follower", "owner"
ENROLLED, RETIRED, ADDRESS = "enrolled", "retired", "address"
MAX_FORMER_NAMES = 8
# The kind and the field that each action of the audit trail changes.
_CHANGED = {
    **{field: (FOLLOWER, field) for field in ("name", "group", "owner", "weight", "check")},
    **{f"owner.{field}": (OWNER, field) for field in ("name", "email", "account", "holder", ADDRESS)},
    "add": (FOLLOWER, ENROLLED),
    "enroll": (FOLLOWER, ENROLLED),
    "retire": (FOLLOWER, RETIRED),
    "owner.add": (OWNER, "name"),
}


class Edit(msgspec.Struct, frozen=True, gc=False):
    """Who set a field in a browser, and when. former: the names or owner ids that older files may have."""

    field: str
    user: str
    at: Time
    former: tuple[str, ...] = ()


class Edits:
    """by_subject: the edits of each follower and owner that has any, by its kind and id."""

    def __init__(self) -> None:
        self.by_subject: dict[str, tuple[Edit, ...]] = {}

    def of(self, kind: str, its_id: str) -> tuple[Edit, ...]:
        """Return the edits of a FOLLOWER or an OWNER."""
        return self.by_subject.get(f"{kind} {its_id}", ())

    def forget(self, kind: str, its_id: str) -> None:
        """Remove all edits of a FOLLOWER or an OWNER."""
        self.by_subject.pop(f"{kind} {its_id}", None)

    def keep_only(self, kind: str, its_id: str, field: str) -> None:
        """Remove the edits of all other fields."""
        kept = tuple(each for each in self.of(kind, its_id) if each.field == field)
        self.forget(kind, its_id)
        if kept:
            self.by_subject[f"{kind} {its_id}"] = kept

    def note(self, entry: AuditEntry) -> None:
        """Record a change from a browser form. Any other change of the field removes the record."""
        if entry.action not in _CHANGED:
            return
        kind, field = _CHANGED[entry.action]
        its_id = (entry.owner if kind == OWNER else entry.follower) or ""
        edits = {each.field: each for each in self.of(kind, its_id)}
        replaced = edits.pop(field, None)
        if entry.in_browser and entry.action in ("add", "owner.add"):
            given = (ADDRESS if each in ADDRESS_LENGTHS else each for each in msgspec.json.decode(entry.new))
            edits = {each: Edit(each, entry.user, entry.at) for each in (field, *given)}
        elif entry.in_browser:
            former = list(replaced.former if replaced else ())
            if field in ("name", "owner"):  # the first value stays, because a file has set it
                unset = its_id if field == "name" else ""
                former[MAX_FORMER_NAMES - 1 :] = [msgspec.json.decode(entry.old) or unset]
            edits[field] = Edit(field, entry.user, entry.at, tuple(former))
        if edits:
            self.by_subject[f"{kind} {its_id}"] = tuple(edits.values())
        else:
            self.forget(kind, its_id)
