"""Owners: OWNER SET, REMOVE and LIST, and which followers an owner's login reaches."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from itertools import islice
from operator import attrgetter

import msgspec
from msgspec import UNSET, UnsetType

from super_node.commands import OK, READ, WRITE, Reach, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import Cursor, OwnerId
from super_node.ledger.enrollment.account_changes import account_changed_at
from super_node.ledger.enrollment.account_syntax import abbreviated
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.edit_record import Edit
from super_node.ledger.enrollment.edits import EditSubject
from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.owner_fields import OwnerField, ends_with_shared, parse_details
from super_node.ledger.enrollment.owner_replies import ListedOwner, OwnerListPage
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import handler
from super_node.ledger.notification.notice_kinds import AccountNotice, EmailNotice, NoticeDetails
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

MAX_OWNERS = 100_000
EARLIER_EMAIL_MS = 60 * DAY_MS  # longer than a month, so that it includes the next payout
OWNERS_A_PAGE = 2000

# Reads the fields of an Owner with which ListedOwner begins. Copying them by keyword slows OWNER LIST down.
_listed_values = attrgetter(
    *[name for name in ListedOwner.__struct_fields__ if name in Owner.__struct_fields__]
)


_owner = partial(handler, group="fleet", admin=True)


def _newer_options() -> str:
    names = [field.name for field in OwnerField if field.since > Rules.OWNERS]
    return f"{', '.join(names[:-1])} and {names[-1]}"


# The usage line is also the text of a replicated error, so only `help` names the newer options.
@_owner(
    "OWNER SET owner [NAME text] [EMAIL address] [ACCOUNT account]",
    WRITE,
    help="Creates an owner, or changes the given fields; an empty value clears a field. "
    f"Also takes {_newer_options()}. Another owner's account requires SHARED at the end",
)
def set_details(ledger: Ledger, context: Context, owner_id: OwnerId, *raw_options: bytes) -> Reply:
    details = parse_details(raw_options, context.rules)
    is_confirmed = ends_with_shared(raw_options) or context.actor.in_browser  # a form asks by itself
    if not is_confirmed and (other := other_holder(ledger, context, owner_id, details)):
        raise RefusedError(
            f"ERR the owner {other} has this account: give {owner_id} their own account, or add SHARED"
        )
    change_owner(ledger, context, owner_id, details)
    return OK


def other_holder(ledger: Ledger, context: Context, owner_id: str, details: Mapping[OwnerField, str]) -> str:
    """Return the owner who has the account that these details would newly give to another owner; or ""."""
    account = details.get(OwnerField.ACCOUNT, "").lower()
    current = ledger.owners.get(owner_id) or Owner(owner_id)
    if context.rules < Rules.OWN_ACCOUNTS or account in ("", current.account.lower()):
        return ""
    if account not in ledger.account_uses:
        return ""
    holders = [owner for owner in ledger.owners.values() if owner.account.lower() == account]
    removed = removed_among(ledger, holders)
    return next((owner.id for owner in holders if owner.id not in removed), "")


def change_owner(ledger: Ledger, context: Context, owner_id: str, details: Mapping[OwnerField, str]) -> None:
    """Create an owner, or change some details. The values are from OwnerField.parse. Raises RefusedError."""
    before = ledger.owners.get(owner_id)
    if before is None and len(ledger.owners) >= MAX_OWNERS:
        raise RefusedError(f"ERR the ledger is full: it holds {MAX_OWNERS} owners")

    by_name = {str(field): value for field, value in details.items()}
    owner = msgspec.structs.replace(
        before or Owner(owner_id), applied_index=context.index, removed=False, **by_name
    )
    if owner.address and (lacking := owner.address.lacking):
        raise RefusedError(
            f"ERR the postal address lacks {' and '.join(lacking).upper()}: "
            "give a town and a country, or clear all parts of the address"
        )

    if before is not None:  # the id may pass to another person, who must inherit no login
        ledger.events.removed_owners += removed_among(ledger, [before])
    if before is None or before.removed:
        ledger.audit(context, AuditAction.OWNER_ADD, None, by_name, owner=owner_id)
    if before is not None:
        changed = [field for field, value in details.items() if value != field.of(before)]
        if not (changed or before.removed):
            return
        _audit_changes(ledger, context, before, owner, changed)
        if before.email and owner.email != before.email:
            if not _earlier_email(before, context):
                owner = msgspec.structs.replace(
                    owner, earlier_email=before.email, email_changed_at=context.at_ms
                )
            # The former mailbox may belong to somebody else now.
            ledger.logins.log_out(OWNER_PREFIX + owner_id)
        if owner.account != before.account:
            changed_at = account_changed_at(ledger, context, owner_id)
            owner = msgspec.structs.replace(owner, account_changed_at=changed_at)
        _notify(ledger, context, before, owner)

    ledger.put_owner(owner)
    ledger.for_mongodb(owner)


def _audit_changes(
    ledger: Ledger, context: Context, before: Owner, after: Owner, changed: list[OwnerField]
) -> None:
    for field in changed:
        if field.action != AuditAction.OWNER_ADDRESS:
            old = field.of(before) or None
            new = field.of(after) or None
            ledger.audit(context, field.action, old, new, owner=after.id)

    if after.address != before.address:
        ledger.audit(context, AuditAction.OWNER_ADDRESS, before.address, after.address, owner=after.id)


def _earlier_email(owner: Owner, context: Context) -> str:
    """Return the address that was replaced lately. Further changes in that time do not displace it, so nobody
    can redirect the warning about a changed account by changing the address first."""
    return owner.earlier_email if context.at_ms < (owner.email_changed_at or 0) + EARLIER_EMAIL_MS else ""


def _notify(ledger: Ledger, context: Context, before: Owner, after: Owner) -> None:
    name = before.name or before.id
    if after.account != before.account:
        notice = AccountNotice(
            owner_name=name, old_account=abbreviated(before.account), new_account=abbreviated(after.account)
        )
        for address in dict.fromkeys((_earlier_email(before, context), before.email, after.email)):
            if address:
                ledger.notices.announce(context, notice, to=address)

    if after.email != before.email and before.email:
        email_notice = EmailNotice(owner_name=name, new_email=abbreviated(after.email))
        ledger.notices.announce(context, email_notice, to=before.email)
        if after.email and ledger.notices.sends_details(context):
            welcome = msgspec.structs.replace(email_notice, is_for_new_address=True)
            ledger.notices.announce(context, welcome, to=after.email, details=NoticeDetails(owner=after.id))


@_owner(
    "OWNER REMOVE owner",
    WRITE,
    rules=Rules.ACTS,
    granted_with="owner|set",
    help="Marks an owner as added by mistake, and deletes their user. OWNER SET adds the owner again",
)
def remove(ledger: Ledger, context: Context, raw_owner: bytes) -> Reply:
    """The details stay. Otherwise removing and adding an owner would change an account without a notice."""
    before = ledger.owners[known_owner(ledger, raw_owner)]
    if before.removed or before.is_erased:
        return OK

    ledger.audit(context, AuditAction.OWNER_REMOVE, None, None, owner=before.id)
    owner = msgspec.structs.replace(before, applied_index=context.index, removed=True)
    ledger.put_owner(owner)
    ledger.events.removed_owners += removed_among(ledger, [owner])
    ledger.for_mongodb(owner)
    return OK


def removed_among(ledger: Ledger, owners: Iterable[Owner]) -> set[str]:
    """Return the ids of those owners who count as removed.

    The mark has no effect on an owner with an enrolled service, or with money in the books."""
    removed = {owner.id for owner in owners if owner.removed and not ledger.books.has_money(owner.id)}
    if not removed:
        return removed

    for name, terms in ledger.terms.latest.items():
        if terms.owner in removed and not ledger.timesheet_of(ledger.known(name)).retired:
            removed.remove(terms.owner)
    return removed


@_owner(
    "OWNER LIST [cursor]",
    READ,
    as_json=True,
    reach=Reach.FLEET,
    slow=True,
    nested=False,
    help="Returns up to 2000 owners as JSON",
)
def list_owners(ledger: Ledger, context: Context, cursor: Cursor = 0) -> OwnerListPage:
    """Owners are never deleted, so the cursor is a place in the order of their creation."""
    if context.actor.owner:
        owner = ledger.owners.get(context.actor.owner)
        return OwnerListPage(cursor=None, owners=_listed(ledger, context, [owner] if owner else []))

    begin = min(cursor, len(ledger.owners))
    end = begin + OWNERS_A_PAGE
    return OwnerListPage(
        cursor=end if end < len(ledger.owners) else None,
        owners=_listed(ledger, context, list(islice(ledger.owners.values(), begin, end))),
    )


def _listed(ledger: Ledger, context: Context, owners: list[Owner]) -> list[ListedOwner]:
    removed = removed_among(ledger, owners)
    rows = []
    for owner in owners:
        row = ListedOwner(*_listed_values(owner))
        row.erased_if_true = owner.is_erased or UNSET
        row.removed_if_true = owner.id in removed or UNSET
        row.edits_if_any = listed_edits(ledger, context, EditSubject.OWNER, owner.id)
        rows.append(row)
    return rows


def listed_edits(
    ledger: Ledger, context: Context, subject: EditSubject, subject_id: str
) -> tuple[Edit, ...] | UnsetType:
    """Return the field `edits` of a list's row, if it has any. An owner's login does not get the field."""
    edits = ledger.edits.of(subject, subject_id)
    if not edits or context.actor.owner:
        return UNSET
    return edits


def known_owner(ledger: Ledger, raw: bytes) -> str:
    """Return the id of an existing owner. Raises RefusedError."""
    owner_id = arguments.owner_id(raw)
    if owner_id not in ledger.owners:
        raise RefusedError(f"ERR there is no owner {owner_id}: create it with OWNER SET {owner_id}")
    return owner_id


def require_own(ledger: Ledger, owner_id: str, raw_follower: bytes) -> None:
    """Raise RefusedError unless the follower is this owner's. The error does not reveal whether it exists."""
    if ledger.terms.of(raw_follower.decode("latin-1")).owner != owner_id:
        raise RefusedError(f"NOPERM this user reaches only the followers of the owner {owner_id}")


def email_of(ledger: Ledger, follower_id: str) -> str:
    """Return the e-mail address of a follower's owner; "" if there is none."""
    owner = ledger.owners.get(ledger.terms.of(follower_id).owner)
    return owner.email if owner else ""
