"""Each step of a payout is requested by mail, and owners are notified after the approval."""

from __future__ import annotations

import json
from typing import Any

import msgspec
import pytest

from super_node.commands import COMMANDS
from super_node.ledger.field_types import DAY_MS
from super_node.ledger_client import LedgerClient
from super_node.notify.addresses import OPERATOR, Addresses, AddressRow
from super_node.operations import people
from super_node.operations.payouts import runs
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.plans import set_plan
from super_node.runtime.rules import NEWEST
from super_node.security.permissions import User
from super_node.settings import NotifySettings, PayoutSettings
from tests.notify.test_notifier import World
from tests.operations.books_cluster import FragileCluster

STAFF = {"otto": "operator", "tina": "treasurer"}


class Club(World):
    """Ann has one service, and the first daily period has closed."""

    def __init__(self, staff: dict[str, str] = STAFF, rules: int = NEWEST, *, approval: bool = True) -> None:
        super().__init__()
        self.cluster = FragileCluster(rules, "mongodb://unused", None)
        for user, role in staff.items():
            self.ask("LOGIN", "ADD", user, role, "" if user == "nomail" else f"{user}@example.org")
        plan = {"currency": "EUR", "pool": "10", "period": "day", "approval": approval}
        set_plan(self.cluster, {"payouts": plan}, "test")
        self.ask("OWNER", "SET", "ann", "EMAIL", "ann@example.org", "ACCOUNT", "ann@example.org")
        self.ask("FOLLOWER", "JOIN", "roof", "1.0")
        self.ask("FOLLOWER", "SET", "roof", "OWNER", "ann")
        self.period = self.close()
        self.start()

    def ask(self, *words: str) -> Any:
        return self.cluster.ask(*words)

    def addresses(self) -> Addresses:
        return Addresses(
            [AddressRow(2, OPERATOR, "ops@example.org", False)], "mailto://127.0.0.1?from=a@example.org"
        )

    def wait(self, seconds: int = 5, step_s: int = 1) -> None:
        for _ in range(seconds):
            self.cluster.now_ms += 1000
            super().wait(1)

    def mails(self, days: int = 0) -> dict[str, str]:
        """Return the titles that each person has received since the last call, after so many days."""
        self.cluster.now_ms += days * DAY_MS
        self.wait(12)
        return {address.partition("@")[0]: "; ".join(titles) for address, titles in self.take().items()}

    def close(self) -> str:
        name = LedgerClient(self.cluster).period.all_periods()[0].name
        self.cluster.close_period()
        return name

    def pay(self, name: str = "p", period: str = "", user: str = "tina") -> None:
        self.cluster.user = user
        try:
            pay_period(self.cluster, PayoutSettings(), name, period or self.period)
        finally:
            self.cluster.user = ""

    def approve(self, user: str) -> None:
        state = LedgerClient(self.cluster).money.payout("p")
        assert state
        self.ask("~BY", user, "admin", "MONEY", "APPROVE", "p", state.fingerprint)

    def export(self, name: str = "p") -> None:
        rows = msgspec.json.encode(
            [each.recipient for each in LedgerClient(self.cluster).money.all_payments(payout=name)]
        )
        file = {"format": "paypal", "name": "f", "execute_on": "2027-01-01", "settings": "{}"}
        self.ask("MONEY", "PREPARE", name, "run", "0", rows.decode())
        self.ask("MONEY", "EXPORT", name, "run", "1", "0", json.dumps(file))


def to_both(title: str) -> dict[str, str]:
    return dict.fromkeys(STAFF, title)


def test_each_step_is_requested_once_from_those_who_can_take_it() -> None:
    club = Club(STAFF | {"aude": "auditor", "viewer": "other"})
    assert club.mails() == to_both("Review and pay 15 November 2023: 10.00 EUR")
    assert f"http://n/payouts/periods/{club.period}" in club.bodies["tina@example.org"]
    club.pay()
    assert club.mails() == {"otto": "Approve payout p: 10.00 EUR"}
    club.cluster.restart()
    club.restart()
    assert club.mails() == {}
    club.approve("otto")
    assert club.mails() == to_both("Send payout p: 10.00 EUR") | {
        "ann": "Your pay for 15 November, 10.00 EUR, will be sent to an… at example.org"
    }
    club.export()
    assert club.mails() == to_both("Confirm payout p: 10.00 EUR")
    club.ask("MONEY", "RETURN", LedgerClient(club.cluster).money.all_payments()[0].id, "closed")
    assert club.mails()["otto"] == "Check the account of ann: 10.00 EUR"
    club.ask("OWNER", "SET", "ann", "ACCOUNT", "")
    assert club.mails()["otto"] == "Enter an account for ann: 10.00 EUR"
    club.ask("OWNER", "SET", "ann", "ACCOUNT", "new@example.org")
    assert club.mails()["tina"] == "Pay ann again: 10.00 EUR"
    club.pay("q", club.close())
    assert club.mails() == {"otto": "Approve payout q: 20.00 EUR"}


def test_a_second_approval_is_requested_but_not_announced_again() -> None:
    club = Club()
    club.pay()
    club.approve("otto")
    club.ask("~BY", "otto", "admin", "OWNER", "SET", "ann", "ACCOUNT", "new@example.org")
    club.mails()
    club.approve("otto")
    assert club.mails() == {"tina": "Approve payout p: 10.00 EUR"}
    club.approve("tina")
    assert club.mails() == to_both("Send payout p: 10.00 EUR")


@pytest.mark.parametrize("is_approved", [False, True])
def test_owners_hear_of_an_undo_only_after_an_approval(is_approved: bool) -> None:
    club = Club()
    club.pay()
    if is_approved:
        club.approve("otto")
    club.mails()
    runs.undo(club.cluster, "p")
    mails = club.mails()
    assert ("ann" in mails) == is_approved
    assert mails["tina"] == "Review and pay 15 November 2023: 10.00 EUR"


def test_a_lone_admin_learns_why_a_payout_waits() -> None:
    club = Club({"admin": "operator"})
    assert [*club.mails()] == ["admin"]
    club.pay(user="admin")
    assert club.mails() == {"admin": "Invite a second person to approve payout p: 10.00 EUR"}
    club.ask("SETTINGS", "SET", "payouts.approval", "false")
    assert "Send payout p" in club.mails()["admin"]
    club.export()
    assert "will be sent" in club.mails()["ann"]


@pytest.mark.parametrize(
    ("staff", "asked"), [({}, []), ({"nomail": "operator"}, ["ops"]), ({"cashier": "other"}, ["cashier"])]
)
def test_somebody_is_asked_wherever_the_pages_are_in_use(staff: dict[str, str], asked: list[str]) -> None:
    assert [*Club(staff).mails()] == asked


def test_reminders_become_rarer_and_end() -> None:
    club = Club()
    club.mails()
    assert [day for day in range(1, 120) if club.mails(days=1)] == [3, 7, 14, 28, 56]


def test_a_request_has_its_own_notice_and_then_a_reminder() -> None:
    club = Club(approval=False)
    club.pay()
    club.ask("REWARD", "PAID", "p")
    club.mails()
    club.ask("REQUEST", "ACCOUNT", "r", "ann", "new@example.org", "", "")
    assert club.mails()["otto"] == "ann proposes a new payment account"
    assert club.mails(days=3) == {"otto": "Reminder: Decide 1 request"}


def test_a_network_that_never_confirms_is_no_longer_asked_to() -> None:
    club = Club(approval=False)
    asked = []
    for name, period in zip("pqr", [club.period, club.close(), club.close()], strict=True):
        club.mails()
        club.pay(name, period)
        club.export(name)
        asked.append(f"Confirm payout {name}" in club.mails().get("tina", ""))
        club.mails(days=30)
    assert asked == [True, True, False]


def test_an_interrupted_payout_is_reported_after_a_while() -> None:
    club = Club()
    club.mails()
    assert club.cluster.interrupt(club.pay, lambda words: "COMMIT" in words)
    assert club.mails() == {}
    assert club.mails(days=1) == to_both("Finish payout p")


def test_a_failed_mail_is_retried_and_the_setting_stops_all() -> None:
    club = Club()
    club.mails()
    club.failing = {"otto@example.org"}
    club.pay()
    assert club.mails() == {}
    club.failing = set()
    club.wait(60)
    assert club.mails() == {"otto": "Approve payout p: 10.00 EUR"}
    club.settings = NotifySettings(pending_work=False)
    club.restart()
    assert club.mails(days=7) == {}


def test_a_forgotten_invitation_and_a_new_machine_are_reported() -> None:
    club = Club(approval=False)
    people.add_owner(club.cluster, "ann")
    club.mails()
    club.ask("OWNER", "SET", "zoe", "EMAIL", "zoe@example.org")
    assert club.mails() == {"otto": "Invite zoe (+1 more)"}
    club.ask("NODE", "INVITE", "a" * 64, "60", "0")
    for _ in range(2):
        club.cluster.do("~NODEJOIN", "a" * 64, "b" * 64, "Chur", "3")
    assert club.mails() == to_both("Chur is joining the cluster as node 4")


def test_the_notifiers_permissions_of_0_10_suffice() -> None:
    user = User(["notify", "on", "~*", "+notice|list", "+notice|mark"])
    assert user.may_run(COMMANDS[b"NOTICE WORK"]) and user.may_run(COMMANDS[b"NOTICE INVITE"])
