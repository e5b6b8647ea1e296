"""A revocation voids the login's proposals, and holds after a restore and an upgrade."""

from __future__ import annotations

import pytest

from super_node.machine.machine import Machine
from super_node.machine.revocations import after_restore
from super_node.operations.requests import read_requests
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST, Rules
from super_node.security.rights import hash_of, rights_of
from tests.notify.test_logins import USER, Office

OLD, NEW = hash_of("old"), hash_of("new")


def propose(office: Office, owner: str) -> None:
    office.ask("OWNER", "SET", owner)
    office.ask(
        "~BY", f"owner.{owner}", f"owner:{owner}", "REQUEST", "ACCOUNT", owner, owner, "a@example.org", ""
    )


def states(office: Office) -> dict[str, str]:
    return {each.id: each.state for each in read_requests(office).requests}


@pytest.mark.parametrize("rules", [int(Rules.LOGINS), NEWEST])
@pytest.mark.parametrize(
    "revocation", [f"LOGIN REVOKE {USER}", f"ACL DELUSER {USER}", f"ACL SETUSER {USER} off"]
)
def test_a_revocation_voids_only_that_logins_proposals(rules: int, revocation: str) -> None:
    office = Office(rules)
    for owner in ("ann", "bob"):
        propose(office, owner)
    office.ask(*revocation.split())
    assert states(office)["ann"] == ("rejected" if rules == NEWEST else "open")
    office.ask("~RULES", str(NEWEST))
    office.ask("LOGIN", "RESTORE", USER)
    assert states(office) == {"ann": "rejected", "bob": "open"}
    with pytest.raises(ClusterError):
        office.ask("REQUEST", "ACCEPT", "ann")


def test_a_proposal_is_marked_when_the_address_is_replaced() -> None:
    office = Office()
    propose(office, "ann")
    assert not read_requests(office).requests[0].email_replaced
    office.ask("OWNER", "SET", "ann", "EMAIL", "correct@example.org")
    assert read_requests(office).requests[0].email_replaced


def restored_after(changes: list[str], rules: int = NEWEST) -> tuple[Office, int]:
    """Return a backup that has received the later audit entries, and the backup's own last serial number."""
    office = Office(rules)
    office.ask("ACL", "SETUSER", "tina", "on", f"#{OLD}", "~*", "+@all")
    backup = Machine.load("test", office.machine.dump())
    serial = backup.ledger.audit_trail.newest
    for change in changes:
        office.ask(*change.split())
    backup.ledger.audit_trail = office.machine.ledger.audit_trail
    office.machine = backup
    return office, serial


@pytest.mark.parametrize("rules", [int(Rules.OWNERS), NEWEST])
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (["SETUSER tina off resetpass"], "off ~* +@all"),
        (["SETUSER tina off resetpass", "SETUSER tina on"], "on ~* +@all"),
        (["SETUSER tina off", "SETUSER tina on"], f"on #{OLD} ~* +@all"),
        (["DELUSER tina"], None),
        (["DELUSER tina", f"SETUSER tina on #{NEW}"], None),
        ([f"SETUSER tina resetpass #{NEW}"], "on ~* +@all"),
        ([f"SETUSER tina #{NEW}"], f"on #{OLD} ~* +@all"),
        (["SETUSER tina -@admin"], f"on #{OLD} ~* +@all -@admin"),
    ],
)
def test_a_restore_gives_back_no_access(rules: int, changes: list[str], expected: str | None) -> None:
    office, serial = restored_after([f"ACL {each}" for each in changes], rules)
    after_restore(office.machine.directory(), serial)
    users = Machine.load("test", office.machine.dump()).users
    assert users.lines.get("tina") == (expected and rights_of(expected).line())


def test_an_owner_that_was_deleted_after_a_backup_of_0_9_0_stays_deleted() -> None:
    changes = ["ACL SETUSER owner.zoe on ~owner:zoe", "ACL DELUSER owner.zoe"]
    office, serial = restored_after(changes, int(Rules.OWNERS))
    after_restore(office.machine.directory(), serial)
    assert not office.machine.ledger.logins.by_user  # a snapshot of these rules cannot hold a login

    office.machine = Machine.load("test", office.machine.dump())
    office.ask("~RULES", str(NEWEST))
    assert office.machine.directory().is_revoked("owner.zoe")


@pytest.mark.parametrize("is_readmitted", [False, True])
def test_the_upgrade_turns_off_a_user_that_an_older_restore_only_marked(is_readmitted: bool) -> None:
    office, _ = restored_after(["LOGIN REVOKE tina"], int(Rules.LOGINS))
    office.machine.ledger.logins.of("tina").deleted = True
    if is_readmitted:
        office.ask("ACL", "SETUSER", "tina", "on", f"#{NEW}")
    office.ask("~RULES", str(NEWEST))
    assert rights_of(office.machine.users.lines["tina"]).active == is_readmitted
