"""Repeats the revocations that the audit trail records, after a restore and when the rules are upgraded."""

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
    rules: str = ""
    passwords: int = 0
    new_passwords: int = 0


class _Change(NamedTuple):
    """An audit entry about a user. old is None for a new user, and new for a deleted user."""

    serial: int
    action: str
    user: str
    old: _User | None
    new: _User | None

    @property
    def revokes(self) -> bool:
        return self.new is None or self.new.rules.startswith("off")


def _changes(directory: Directory, *actions: str) -> Iterator[_Change]:
    decode = msgspec.json.Decoder(_User | None).decode
    for entry in directory.ledger.audit_trail.entries:
        if entry.action in actions:
            old, new = decode(entry.old), decode(entry.new)
            if user := new or old:
                yield _Change(entry.serial, entry.action, user.name, old, new)


def remember_deleted_owners(directory: Directory) -> None:
    """At the upgrade to Rules.LOGINS, find the owners whose users were deleted."""
    for change in _changes(directory, "user"):
        is_gone = change.new is None and change.user not in directory.users.lines
        if is_gone and change.user.startswith(OWNER_PREFIX):
            directory.ledger.logins.of(change.user).deleted = True


def complete_revocations(directory: Directory) -> None:
    """At the upgrade to Rules.LASTING_REVOCATIONS, finish the revocations that are still in force.

    Older rules left proposals open. An older `restore` marked a login as revoked, but left its user on."""
    latest = {change.user: change for change in _changes(directory, "user")}
    proposers = {request.user for request in directory.ledger.requests.open.values()}
    for user, change in latest.items():
        is_on = directory.users.lines.get(user, "").startswith("on")
        if change.revokes and is_on and directory.login(user).deleted:
            directory.change_user(user, [b"off", b"resetpass"])
        elif change.revokes and not is_on and user in proposers:
            void_proposals(directory.ledger, directory.context, user)


def after_restore(directory: Directory, serial: int) -> None:
    """Log everybody out. Repeat the changes to the backup's users that the audit trail has after this serial
    number, and drop the addresses that have changed since."""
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
        _repeat(change, directory.users.lines)
        is_missing = change.user not in directory.users.lines
        if is_missing:
            logins.by_user.pop(change.user, None)
        if change.user.startswith(OWNER_PREFIX) and directory.context.rules >= Rules.LOGINS:
            logins.of(change.user).deleted = is_missing and change.revokes


def _repeat(change: _Change, lines: dict[str, str]) -> None:
    """The audit trail only counts passwords. If any was removed, it may be any, so none is kept."""
    old, new = change.old, change.new
    if old is None or new is None:
        lines.pop(change.user, None)
    elif change.user in lines:
        rights = rights_of(new.rules)
        if new.passwords == old.passwords + new.new_passwords and not rights.open:
            rights.hashes = rights_of(lines[change.user]).hashes
        lines[change.user] = rights.line()
