"""Deletes the users of sold services and removed owners, and reapplies the audit trail's revocations.

A user is revoked by being disabled or deleted. A user's *login* is the record of its access to the web pages
(machine/logins.py). An *owner* is a person who is paid for services.

A restore from a backup would bring back the users who were revoked after the backup, so it reapplies those
revocations. Two rules versions, which are versions of the state machine's behavior (runtime/rules.py), give
a revocation further effects. Activating such a version applies its effects to the earlier revocations.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.replaced import FormerTenure
from super_node.ledger.enrollment.request_commands import void_proposals
from super_node.ledger.measurement.first_reports import await_report
from super_node.ledger.measurement.push_commands import await_new_access
from super_node.machine.logins import Directory
from super_node.machine.users import delete_users
from super_node.runtime.rules import Rules
from super_node.security.rights import rights_of, user_of


class _User(msgspec.Struct, frozen=True):
    """A user as `audited_change` in machine/users.py describes it."""

    name: str
    rules: str = ""  # the ACL rules, without passwords
    passwords: int = 0  # the number of the user's passwords
    new_passwords: int = 0  # how many of them the change has added


class _Change(NamedTuple):
    """An entry of the audit trail about a user."""

    serial: int  # the entry's number in the audit trail
    action: str  # "user" if the ACL rules changed; "user.email" or "user.logout" if the login changed
    user: str
    old: _User | None  # None if the user was created
    new: _User | None  # None if the user was deleted

    @property
    def revokes(self) -> bool:
        """Whether the user was deleted or is disabled after this change."""
        return self.new is None or self.new.rules.startswith("off")


def _changes(directory: Directory, *actions: str) -> Iterator[_Change]:
    decode = msgspec.json.Decoder(_User | None).decode
    for entry in directory.ledger.audit_trail.entries:
        if entry.action in actions:
            old = decode(entry.old)
            new = decode(entry.new)
            if user := new or old:
                yield _Change(entry.serial, entry.action, user.name, old, new)


def end_service_logins(directory: Directory) -> None:
    """Delete the user of each service that was just transferred, because the seller has its access file.

    The service may also have reported with the seller's own access file, which no longer covers it."""
    ledger = directory.ledger
    lines = directory.users.lines
    while ledger.events.transferred:
        service_id, resumed = ledger.events.transferred.popitem()
        seller = OWNER_PREFIX + ledger.terms.of(service_id).former_owners[-1].owner
        has_lost_access = seller in lines and bool(rights_of(lines[seller]).hashes)

        user = user_of(service_id)
        line = lines.get(user)
        is_own_user = line is not None and rights_of(line).keys == [f"follower:{service_id}"]
        if line and is_own_user and not _predates_first_owner(directory, user, resumed):
            delete_users(directory.users, [b"ACL", b"DELUSER", user.encode()])
            directory.note_change(user, line)
            has_lost_access = True
            if tenures := ledger.replaced.tenures.get(service_id):
                tenures[-1].user_rules = line

        if resumed and not resumed.keeps_access:
            _restore_access(directory, service_id, resumed, was_refused=has_lost_access)
        elif has_lost_access:
            await_new_access(ledger, directory.context, ledger.known(service_id))


def _predates_first_owner(directory: Directory, user: str, resumed: FormerTenure | None) -> bool:
    """Whether an undo removes a service's first owner, under whom the service's user has not changed."""
    if resumed is None or not resumed.keeps_access:
        return False
    changes = _changes(directory, "user")
    return not any(change.user == user and change.serial > resumed.serial for change in changes)


def _restore_access(
    directory: Directory, service_id: str, resumed: FormerTenure, *, was_refused: bool
) -> None:
    """After an undone transfer: accept the former access file again, and stop waiting for a new one.

    was_refused: the undone owner has had access, so the former owner's program may have lost it."""
    ledger = directory.ledger
    user = user_of(service_id)
    if resumed.user_rules and user not in directory.users.lines:
        directory.users.lines[user] = resumed.user_rules
        directory.users.changed.add(user)
        directory.note_change(user, None)
        was_refused = True

    job = ledger.pushes.jobs.get(service_id)
    if job and not (job.key or resumed.had_job):
        ledger.pushes.put(service_id, None)
        was_refused = True
    if was_refused:
        await_report(ledger, directory.context, ledger.known(service_id))


def end_owner_logins(directory: Directory) -> None:
    """Delete the user of each owner who was added by mistake. A later owner with that id can be invited."""
    ledger = directory.ledger
    while ledger.events.removed_owners:
        user = OWNER_PREFIX + ledger.events.removed_owners.pop()
        line = directory.users.lines.get(user)
        if line is not None:
            delete_users(directory.users, [b"ACL", b"DELUSER", user.encode()])
            directory.note_change(user, line)
        ledger.logins.by_user.pop(user, None)


def remember_deleted_owners(directory: Directory) -> None:
    """Mark each owner's login whose user was deleted, so that no invitation creates that user again.

    This runs when Rules.LOGINS is activated."""
    for change in _changes(directory, "user"):
        is_deleted = change.new is None and change.user not in directory.users.lines
        if is_deleted and change.user.startswith(OWNER_PREFIX):
            directory.ledger.logins.of(change.user).deleted = True


def complete_revocations(directory: Directory) -> None:
    """Complete the revocations that still apply. This runs when Rules.LASTING_REVOCATIONS is activated.

    It repairs two cases. An older release's `restore` marked a login as revoked but left its user enabled,
    so that user is now disabled. Older rules versions left a revoked user's proposals of a new payment
    account or URL open, so those proposals are now rejected."""
    latest = {change.user: change for change in _changes(directory, "user")}
    proposers = {request.user for request in directory.ledger.requests.open.values()}
    for user, change in latest.items():
        is_on = directory.users.lines.get(user, "").startswith("on")
        if change.revokes and is_on and directory.login(user).deleted:
            directory.change_user(user, [b"off", b"resetpass"])
        elif change.revokes and not is_on and user in proposers:
            void_proposals(directory.ledger, directory.context, user)


def after_restore(directory: Directory, serial: int) -> None:
    """Log out all users, and reapply the changes to users that happened after the backup.

    `serial` is the number of the last audit entry in the backup. `restore` has already appended the later
    entries to the audit trail. Every user who is named in a later change also loses the stored email
    address."""
    logins = directory.ledger.logins
    logins.proposals.clear()
    for login in logins.by_user.values():
        login.log_out()

    for change in _changes(directory, "user", "user.email", "user.logout"):
        if change.serial <= serial:
            continue
        directory.login(change.user).email = ""
        if change.action != "user":
            continue

        _reapply(change, directory.users.lines)
        is_missing = change.user not in directory.users.lines
        if is_missing:
            logins.by_user.pop(change.user, None)
        if change.user.startswith(OWNER_PREFIX) and directory.context.rules >= Rules.LOGINS:
            logins.of(change.user).deleted = is_missing and change.revokes


def _reapply(change: _Change, lines: dict[str, str]) -> None:
    """Apply a change from the audit trail to the users' ACL rules in `lines`.

    The audit trail records only the number of passwords. If a password was removed, it could have been any
    of the user's passwords, so all of them are dropped."""
    old = change.old
    new = change.new
    if old is None or new is None:  # the user was created or deleted, so no earlier user of that name remains
        lines.pop(change.user, None)
    elif change.user in lines:
        rights = rights_of(new.rules)
        # Keep the passwords from the backup if the change removed none. `open` is the ACL rule nopass.
        if new.passwords == old.passwords + new.new_passwords and not rights.open:
            rights.hashes = rights_of(lines[change.user]).hashes
        lines[change.user] = rights.line()
