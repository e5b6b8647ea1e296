"""While payouts require approval: what a page may do to staff logins, and what all staff are mailed."""

from __future__ import annotations

import json
from typing import Any

import pytest

from super_node.ledger.enrollment.login_replies import PROPOSED
from super_node.ledger.notification.notice_kinds import NoticeKind, PaymentNotice
from super_node.machine import logins
from super_node.machine.machine import Machine
from super_node.machine.revocations import after_restore
from super_node.operations import people
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import Rules
from tests.notify.test_logins import USER, Office

OTTO, TINA, NEW = "otto@example.org", "tina@example.org", "new@example.org"
HASH = "0" * 64


class Staff(Office):
    """Otto is the operator, and has turned approval on."""

    def __init__(self, *, with_tina: bool = True) -> None:
        super().__init__()
        self.start()
        self.add("otto", "otto", OTTO)
        if with_tina:
            self.add("otto", "tina", TINA)
        self.ask("~BY", "otto", "admin", "SETTINGS", "SET", "payouts.approval", "true")

    def page(self, user: str, line: str) -> Any:
        return self.ask("~BY", user, "browser:admin", *line.split())

    def add(self, by: str, user: str, email: str) -> Any:
        return self.page(by, f"LOGIN ADD {user} operator {email} {people.STAFF_RULES['operator']}")

    def proposed(self) -> list[int]:
        return [each.serial for each in people.read_proposals(self)]

    def mails(self) -> dict[str, str]:
        self.got.clear()
        self.wait(70)
        return {address: mail.body for address, mail in self.got}


@pytest.mark.parametrize(
    ("command", "named"),
    [
        ("SETTINGS SET payouts.approval false", "turned off"),
        (f"LOGIN LINK tina {HASH} 60", "link for tina"),
        (f"LOGIN ADD tina operator {NEW}", NEW),
        ("LOGIN ADD zoe operator z@example.org on ~* +@all", "zoe"),
        (f"ACL SETUSER tina #{HASH}", "password of tina"),
        ("ACL SETUSER cashier on ~follower:* +@all", "cashier"),
        ("ACL DELUSER tina", "access of tina"),
        ("LOGIN REVOKE tina", "access of tina"),
        ('SETTINGS SET web.url "http://n"', "web.url"),
        ('SETTINGS SET payouts.token "native"', "payouts.token"),
    ],
)
def test_the_command_line_recovers_and_all_staff_are_mailed(command: str, named: str) -> None:
    staff = Staff()
    staff.ask("~BY", "root", "admin", *command.split())
    mails = staff.mails()
    assert sorted(mails) == [OTTO, TINA]
    assert all("root " in body and named in body for body in mails.values()), mails


def test_a_proposed_rule_that_is_not_utf_8_is_refused_in_a_log_of_0_11_0() -> None:
    """0.11.0 has stopped at such an entry, so a log can end with one."""
    machine = Staff().machine
    machine.rules = Rules.TWO_PEOPLE
    command = [*f"~BY otto browser:admin LOGIN ADD zoe operator {NEW} on".encode().split(), b"~\xff"]
    (reply,) = machine.apply_commands(machine.applied_index + 1, 1, machine.at_ms, [command])
    assert "UTF-8" in reply and not machine.ledger.logins.proposals


def test_an_auditor_does_not_count_as_the_second_user() -> None:
    staff = Staff(with_tina=False)
    staff.page("otto", f"LOGIN ADD audrey auditor {NEW} {people.STAFF_RULES['auditor']}")
    assert staff.add("otto", "tina", TINA) == "OK"


def test_owners_followers_and_clusters_without_approval_cause_no_mail() -> None:
    staff = Staff()
    staff.page("otto", f"LOGIN LINK {USER} {HASH} 60")
    staff.ask("ACL", "SETUSER", "w-1", "on", "~follower:w-1", "+@followers")
    assert staff.mails() == {}
    staff.ask("SETTINGS", "SET", "payouts.approval", "false")
    assert len(staff.mails()) == 2
    staff.ask("SETTINGS", "SET", "payouts.approval", "false")
    staff.page("otto", f"LOGIN LINK tina {HASH} 60")
    assert (staff.add("otto", "zoe", NEW), staff.mails()) == ("OK", {})


@pytest.mark.parametrize("user", ["zoe", "tina"])
def test_a_new_user_or_address_waits_for_a_second_user(user: str) -> None:
    staff = Staff()
    rules = "" if user == "tina" else people.STAFF_RULES["operator"]
    line = f"LOGIN ADD {user} operator {NEW} {rules}"
    assert [staff.page("otto", line) for _ in range(2)] == [PROPOSED] * 2
    (serial,) = staff.proposed()
    assert staff.mails()[TINA].count("/people/proposals") == 1
    with pytest.raises(ClusterError, match="another user"):
        staff.page("otto", f"LOGIN DECIDE {serial} CONFIRM")
    assert staff.ask("~USERSOF", NEW) == []

    staff.machine = Machine.load("test", staff.machine.dump())
    assert [staff.page("tina", f"LOGIN DECIDE {serial} CONFIRM") for _ in range(2)] == [1, 0]
    assert f"/login/{user}/" in staff.mails()[NEW]


@pytest.mark.parametrize("end", ["replaced", "rejected", "expired", "revoked", "restored"])
def test_a_proposal_that_has_ended_cannot_be_confirmed(end: str) -> None:
    staff = Staff()
    staff.add("otto", "zoe", NEW)
    (serial,) = staff.proposed()
    if end == "replaced":
        staff.add("otto", "zoe", "otto2@example.org")
    elif end == "rejected":
        staff.page("otto", f"LOGIN DECIDE {serial} REJECT")
    elif end == "expired":
        staff.book.at_ms += logins.PROPOSAL_MS
    elif end == "revoked":
        staff.page("tina", "LOGIN REVOKE otto")
    else:
        after_restore(staff.machine.directory(), serial)
    assert staff.page("tina", f"LOGIN DECIDE {serial} CONFIRM") == 0
    assert "zoe" not in staff.machine.users.lines


def test_only_the_first_colleague_is_invited_alone() -> None:
    staff = Staff(with_tina=False)
    with pytest.raises(ClusterError, match="otto has this address"):
        staff.add("otto", "tina", OTTO.upper())
    assert staff.add("otto", "tina", TINA) == "OK"
    staff.page("otto", "LOGIN REVOKE tina")
    with pytest.raises(ClusterError, match="two people"):
        staff.page("otto", "LOGIN RESTORE tina")
    assert {staff.add("otto", "tina", NEW), staff.add("otto", "zoe", NEW)} == {PROPOSED}
    assert staff.add("otto", "otto", "own@example.org") == "OK"


def test_revoking_a_user_of_the_users_file_does_not_make_room_for_a_first_colleague() -> None:
    staff = Staff(with_tina=False)
    staff.ask("LOGIN", "ADD", "cashier", "other", TINA)
    staff.page("otto", "LOGIN REVOKE cashier")
    assert [each["user"] for each in json.loads(staff.ask("LOGIN", "LIST", "0"))["logins"]] == ["otto"]
    assert staff.add("otto", "zoe", NEW) == PROPOSED


def test_a_rule_that_is_not_utf_8_is_not_proposed() -> None:
    staff = Staff()
    with pytest.raises(ClusterError, match="UTF-8"):
        staff.page("otto", f"LOGIN ADD zoe operator {NEW} ~\udcff")
    assert staff.proposed() == []


def test_an_erasure_mails_nobody_and_drops_the_waiting_mails() -> None:
    staff = Staff()
    staff.ask("OWNER", "SET", "ann", "ACCOUNT", "other:cash")
    staff.page("otto", "OWNER ERASE ann")
    assert staff.mails() == {}


def test_an_owner_is_told_of_a_payment_that_was_put_back() -> None:
    staff = Staff()
    directory = staff.machine.directory()
    reopened = PaymentNotice(NoticeKind.REOPENED, "Ann", "5.00", "EUR", "p")
    directory.ledger.notices.announce(directory.context, reopened, to=NEW)
    assert "by mistake" in staff.mails()[NEW]
