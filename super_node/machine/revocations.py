"""Reapplies the revocations of users that the audit trail records.

A user is revoked by being disabled or deleted. A user's *login* is the record of its access to the web pages
(machine/logins.py). An *owner* is a person who is paid for services.

Reapplying is needed after a restore from a backup. It is also needed on activating certain rules versions,
which are versions of the state machine's behavior (runtime/rules.py).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from super_node.ledger.enrollment.logins import OWNER_PREFIX
from super_node.ledger.enrollment.request_commands import void_proposals
from super_node.machine.logins import Directory
from super_node.runtime.rules import Rules
from super_node.security.rights import rights_of


class _User(msgspec.Struct, frozen=True):
    """A user as `audited_change` in machine/users.py describes it."""

    name: str
    rules: str = ""  # the ACL rules, without passwords
    passwords: int = 0
    new_passwords: int = 0


class _Change(NamedTuple):
    """An entry of the audit trail about a user."""

    serial: int
    action: str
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


def remember_deleted_owners(directory: Directory) -> None:
    """Mark the logins of owners whose users were deleted. This runs when Rules.LOGINS is activated."""
    for change in _changes(directory, "user"):
        is_deleted = change.new is None and change.user not in directory.users.lines
        if is_deleted and change.user.startswith(OWNER_PREFIX):
            directory.ledger.logins.of(change.user).deleted = True


def complete_revocations(directory: Directory) -> None:
    """Complete the revocations that still apply. This runs when Rules.LASTING_REVOCATIONS is activated.

    Older rules versions did not reject a revoked user's open proposals of a new payment account or URL. An
    older release's `restore` marked a login as revoked, but left its user enabled."""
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

    `restore` has added these changes to the audit trail, as the entries after the number `serial`. Every user
    that they name also loses the stored email address."""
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
        if new.passwords == old.passwords + new.new_passwords and not rights.open:
            rights.hashes = rights_of(lines[change.user]).hashes
        lines[change.user] = rights.line()
