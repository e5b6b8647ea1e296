"""Two different users have seen every amount, account and token in a file, and two users are enough."""

from __future__ import annotations

import json
import random
from contextlib import suppress
from typing import Any

import msgspec
import pytest

from super_node.ledger.money.book_replies import BookedPayout
from super_node.ledger.notification.notice_kinds import NoticeKind, StaffNews
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.plans import find_plan, set_plan
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST, Rules
from super_node.settings import PayoutSettings
from tests.operations.books_cluster import FragileCluster
from tests.support.examples import examples

OWNERS = ("ann", "bob")


class Books(FragileCluster):
    """Otto has entered the accounts, and Tina has made the payout `p`."""

    def __init__(self, rules: int = NEWEST) -> None:
        super().__init__(rules, "mongodb://unused", None)
        self.ok("LOGIN", "ADD", "tina", "treasurer", "tina@example.org")
        set_plan(self, {"payouts": {"currency": "EUR", "pool": "1", "approval": True}}, "test")
        for owner in OWNERS:
            self.by("otto", "OWNER", "SET", owner, "ACCOUNT", f"{owner}@example.org")
            self.by("otto", "MONEY", "ADJUST", owner, "5.00", "EUR", "bonus", owner)
        self.user = "tina"
        pay_owed(self, PayoutSettings(), "p")
        self.user = ""

    def by(self, user: str, *words: str, role: str = "admin") -> Any:
        return self.ask("~BY", user, role, *words)

    @property
    def state(self) -> BookedPayout:
        found = LedgerClient(self).money.payout("p")
        assert found is not None
        return found

    def approve(self, user: str) -> bool:
        """Return whether the payout is then approved."""
        self.by(user, "MONEY", "APPROVE", "p", self.state.fingerprint)
        return not self.state.lacks_approval

    def export(self, user: str, token: str, role: str = "admin") -> None:
        run = f"run-{self.machine.applied_index}"
        rows = msgspec.json.encode(
            [each.recipient for each in LedgerClient(self).money.all_payments()]
        ).decode()
        settings = json.dumps({"token": token})
        file = json.dumps({"format": "safe", "name": "f", "execute_on": "2027-01-01", "settings": settings})
        self.by(user, "MONEY", "PREPARE", "p", run, "0", rows)
        assert self.by(user, "MONEY", "EXPORT", "p", run, "1", str(len(self.state.exports)), file, role=role)

    def news(self) -> list[str]:
        return [
            each.text.split()[0] for each in self.machine.ledger.notices.kept if each.kind == NoticeKind.STAFF
        ]


@pytest.mark.parametrize("seed", range(examples(100)))
def test_a_payout_is_approved_exactly_when_two_users_have_seen_each_value(seed: int) -> None:
    books = Books()
    rng = random.Random(seed)
    witnesses = {("", "amounts"): {"tina"}}
    for step in range(30):
        user = rng.choice(("otto", "tina", "otto", "tina", "zoe"))
        if rng.random() < 0.4:
            owner, field = rng.choice(OWNERS), rng.choice(("ACCOUNT", "HOLDER"))
            books.by(user, "OWNER", "SET", owner, field, f"v{step}@example.org")
            witnesses[owner, field] = {user}
        else:
            with suppress(ClusterError):
                books.approve(user)
                for users in witnesses.values():
                    users.add(user)
        if rng.random() < 0.1:
            books.restart()
        assert books.state.lacks_approval == any(len(users) < 2 for users in witnesses.values()), step
    assert books.approve("otto") or books.approve("tina")


def test_the_maker_approves_only_what_the_approver_has_changed() -> None:
    books = Books()
    with pytest.raises(ClusterError, match="another user"):
        books.approve("tina")
    assert books.approve("otto")
    books.by("otto", "OWNER", "SET", "bob", "ACCOUNT", "otto@example.org")
    assert not books.approve("otto") and books.state.excluded_approver == "otto"
    with pytest.raises(ClusterError, match="other than otto"):
        books.export("otto", "native")
    assert books.approve("tina") and books.approve("tina")


def test_a_name_counts_only_as_the_holder_and_a_reverted_account_stays_approved() -> None:
    books = Books()
    books.by("tina", "OWNER", "SET", "ann", "HOLDER", "Ann Ltd")
    assert books.approve("otto")
    books.by("otto", "OWNER", "SET", "ann", "NAME", "Anna", "ACCOUNT", "typo@example.org")
    books.by("otto", "OWNER", "SET", "ann", "ACCOUNT", "ann@example.org")
    assert not books.state.lacks_approval
    books.by("otto", "OWNER", "SET", "bob", "NAME", "Otto")
    assert books.state.lacks_approval


def test_a_change_that_the_audit_trail_has_dropped_takes_both_users() -> None:
    books = Books()
    assert books.approve("otto")
    books.by("otto", "OWNER", "SET", "bob", "HOLDER", "Otto")
    books.by("otto", "OWNER", "SET", "filler")
    del books.machine.ledger.audit_trail.entries[:-1]
    assert not books.approve("otto")
    assert books.approve("tina")


def test_an_approval_under_rules_10_stays_valid() -> None:
    books = Books(Rules.BOOKS)
    books.by("otto", "OWNER", "SET", "bob", "ACCOUNT", "new@example.org")
    assert books.approve("otto")
    books.ok("~RULES", NEWEST)
    books.restart()
    assert not books.state.lacks_approval


def test_a_return_is_no_way_to_confirm_an_unapproved_payment() -> None:
    books = Books()
    payment = LedgerClient(books).money.all_payments()[0].id
    books.by("tina", "MONEY", "RETURN", payment, "why")
    with pytest.raises(ClusterError, match="not approved"):
        books.by("tina", "MONEY", "CONFIRM", payment, "why")
    assert books.approve("otto")
    assert books.by("tina", "MONEY", "CONFIRM", payment, "why") == "OK"


@pytest.mark.parametrize("role", ["admin", "browser:admin"])
def test_a_token_other_than_the_approved_one_takes_a_second_user(role: str) -> None:
    books = Books()
    books.approve("otto")
    books.by("otto", "MONEY", "TOKEN", "p", "0xAA")
    books.by("tina", "MONEY", "TOKEN", "p", "0xBB")
    with pytest.raises(ClusterError, match="other than tina"):
        books.export("tina", "0xBB", role)
    books.export("tina", "0xaa", role)
    assert books.news() == []
    books.export("otto", "0xBB", role)
    assert books.news() == [StaffNews.REISSUED]


@pytest.mark.parametrize("role", ["admin", "browser:admin"])
def test_nobody_exports_with_a_token_that_no_other_user_has_approved(role: str) -> None:
    books = Books()
    books.approve("otto")
    with pytest.raises(ClusterError, match="token"):
        books.export("tina", "0xAA", role)


@pytest.mark.parametrize(
    ("rules", "advice"),
    [(Rules.APPROVED_TOKENS - 1, "has a new token"), (Rules.APPROVED_TOKENS, "such as tina, must export")],
)
def test_the_only_approver_of_a_token_leaves_the_export_to_another_user(rules: int, advice: str) -> None:
    books = Books(rules)
    books.approve("otto")
    books.by("otto", "MONEY", "TOKEN", "p", "0xAA")
    with pytest.raises(ClusterError, match=advice):
        books.export("otto", "0xAA", "browser:admin")
    books.export("tina", "0xAA", "browser:admin")


def test_under_older_rules_the_command_line_exports_with_a_token_that_nobody_has_named() -> None:
    books = Books(Rules.APPROVED_TOKENS - 1)
    books.approve("otto")
    with pytest.raises(ClusterError, match="token"):
        books.export("tina", "0xAA", "browser:admin")
    books.export("tina", "0xAA")
    assert books.news() == [StaffNews.OWN_TOKEN]


def test_an_approval_under_0_10_needs_an_approved_token_only_under_the_newer_rules() -> None:
    books = Books(Rules.TWO_PEOPLE - 1)
    books.approve("otto")
    books.now_ms += 1000
    books.ok("~RULES", Rules.APPROVED_TOKENS - 1)
    books.by("tina", "MONEY", "TOKEN", "p", "0xAA")  # as the page does
    books.export("tina", "0xAA", "browser:admin")
    assert books.news() == [StaffNews.OWN_TOKEN]

    books.ok("~RULES", NEWEST)
    with pytest.raises(ClusterError, match="token"):
        books.export("tina", "0xAA", "browser:admin")


def test_only_the_command_line_turns_approval_off_with_a_plan() -> None:
    books = Books()
    words = "PLAN", "SET", find_plan(books, None).period, '{"unit":"day"}'
    with pytest.raises(ClusterError, match="command line"):
        books.by("otto", *words, role="browser:admin")
    assert books.state.lacks_approval
    books.by("otto", *words)
    assert not books.state.lacks_approval and books.news() == [StaffNews.APPROVAL_OFF]


@pytest.mark.parametrize("rules", [Rules.APPROVERS_ADDRESS - 1, Rules.APPROVERS_ADDRESS])
def test_a_user_with_the_makers_mailbox_is_no_second_person(rules: int) -> None:
    books = Books(rules)
    books.ok("LOGIN", "ADD", "tina2", "treasurer", "Tina@example.org")
    if rules < Rules.APPROVERS_ADDRESS:
        assert books.approve("tina2")
    else:
        with pytest.raises(ClusterError, match="another address"):
            books.approve("tina2")
        assert books.approve("otto")
