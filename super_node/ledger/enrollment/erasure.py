"""Removes an owner's personal data from the ledger. machine/leaving.py decides when that is allowed.

The journal, the payouts' results, the measurements and all ids stay, so no amount or hash changes.
`Owner.erased_index` carries the erasure further: database/writer.py clears MongoDB's audit trail, and
raft/worker/snapshots.py replaces the node's older files.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable

import msgspec
from msgspec.structs import replace

from super_node.ledger import timekeeping
from super_node.ledger.enrollment import edits
from super_node.ledger.enrollment.audit import AuditEntry, erased_value
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.term_changes import put_terms
from super_node.ledger.notification import notices
from super_node.ledger.notification.notice_kinds import OF_PAYOUT, ErasedNotice, NoticeKind
from super_node.ledger.notification.notices import Notice
from super_node.ledger.outbox import Row
from super_node.ledger.state import Context, Ledger

_MAX_SEARCHED = 20  # ids; for more, it is faster to decode a page of the outbox
_ROW_TAGS = [msgspec.msgpack.encode(kind.__struct_config__.tag) for kind in (Owner, AuditEntry)]


def services_of(ledger: Ledger, owner_id: str) -> list[str]:
    """Return the ids of an owner's services, including the retired services."""
    return [name for name, terms in ledger.terms.latest.items() if terms.owner == owner_id]


def _former_services(ledger: Ledger, owner_id: str) -> list[str]:
    names = []
    for name, terms in ledger.terms.latest.items():
        if any(former.owner == owner_id for former in terms.former_owners):
            names.append(name)
    return names


def erase(ledger: Ledger, context: Context, owner_id: str) -> None:
    """Remove the current and the former details of an owner and of their retired services."""
    erase_history(ledger, owner_id)
    for follower in map(ledger.known, services_of(ledger, owner_id)):
        if not ledger.timesheet_of(follower).retired:  # a restore may lack its transfer
            continue
        away = tuple(replace(window, reason="") for window in ledger.terms.of(follower.id).away)
        put_terms(ledger, context, follower, name="", check=None, away=away)
        ledger.terms.at_open.pop(follower.id, None)
        ledger.trails.pop(follower.id, None)
        if follower.address:
            follower.address = ""
            timekeeping.note_change(ledger, context, follower)

    # An empty name defaults to the id, so a sheet could match a new owner of that name to this owner.
    name = f"Erased owner {[*ledger.owners].index(owner_id) + 1}"
    ledger.put_owner(Owner(owner_id, name, applied_index=context.index, erased_index=context.index))
    ledger.for_mongodb(ledger.owners[owner_id])
    ledger.erased_index = context.index


def erase_history(ledger: Ledger, owner_id: str) -> None:
    """Remove an owner's details from everything that records the past."""
    services = set(services_of(ledger, owner_id))
    ids = [msgspec.msgpack.encode(name) for name in (owner_id, *services)]

    def is_theirs(entry: AuditEntry) -> bool:
        return entry.owner == owner_id if entry.owner else entry.follower in services

    def may_have_theirs(page: bytes) -> bool:
        if not any(map(page.__contains__, _ROW_TAGS)):
            return False
        return len(ids) > _MAX_SEARCHED or any(map(page.__contains__, ids))

    def erased_row(row: Row) -> Row:
        if isinstance(row, Owner) and row.id == owner_id:
            return Owner(owner_id, applied_index=row.applied_index)
        return _erased_entry(row) if isinstance(row, AuditEntry) and is_theirs(row) else row

    trail = ledger.audit_trail.entries
    theirs = {place: entry for place, entry in enumerate(trail) if is_theirs(entry)}
    _erase_notices(ledger, ledger.owners[owner_id], services, theirs.values())
    for place, entry in theirs.items():
        trail[place] = _erased_entry(entry)
    ledger.outbox.rows.rewrite(may_have_theirs, erased_row)
    ledger.audit_trail.rebuild_derived()

    ledger.replaced.forget(services)
    ledger.replaced.forget(_former_services(ledger, owner_id))
    ledger.requests.forget(owner_id)
    ledger.edits.forget(EditSubject.OWNER, owner_id)
    for name in services:
        ledger.notices.addresses.pop(name, None)
        ledger.pushes.ended.pop(name, None)
        ledger.edits.keep_only(EditSubject.FOLLOWER, name, edits.RETIRED)
    for login in ledger.logins.by_user.values():  # any form's message may name the owner
        login.forms = [replace(form, value="") for form in login.forms]


def _erased_entry(entry: AuditEntry) -> AuditEntry:
    old = erased_value(entry.action, entry.follower, msgspec.json.decode(entry.old))
    new = erased_value(entry.action, entry.follower, msgspec.json.decode(entry.new))
    return replace(entry, old=msgspec.json.encode(old), new=msgspec.json.encode(new))


def _erase_notices(ledger: Ledger, owner: Owner, services: set[str], entries: Collection[AuditEntry]) -> None:
    """Owners may share a name or a mailbox, so a notice without the owner's id must match in both."""
    subjects = {owner.id, owner.name, OWNER_PREFIX + owner.id, *_former(entries, OwnerField.NAME)}
    subjects.update(services, (entry.follower for entry in entries if entry.follower))
    emails = {owner.email, owner.earlier_email, *_former(entries, OwnerField.EMAIL)}

    def is_theirs(notice: Notice) -> bool:
        if notice.details and notice.details.owner == owner.id:
            return True
        if notice.to:
            return notice.to in emails and notice.about in subjects and notice.kind != NoticeKind.STAFF
        if notice.kind == NoticeKind.REQUEST:
            return notice.about in subjects
        return notice.about in services and notice.kind not in OF_PAYOUT

    kept = []
    for notice in ledger.notices.kept:
        if is_theirs(notice):
            kept.append(Notice.with_content(notice.serial, notice.at, ErasedNotice()))
        else:
            kept.append(notice)
    ledger.notices.kept = deque(kept, notices.MAX_NOTICES)


def _former(entries: Iterable[AuditEntry], field: OwnerField) -> list[str]:
    action = field.action
    return [msgspec.json.decode(entry.old) for entry in entries if entry.action == action]
