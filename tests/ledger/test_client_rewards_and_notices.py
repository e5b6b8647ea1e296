"""The client decodes the replies to REWARD, NOTICE, SETTINGS, NODE and LOGIN in RESP2 and RESP3."""

from __future__ import annotations

from typing import Any

import hiredis
import pytest

from super_node.clients.resp import encode_reply
from super_node.commands import INTERNAL, WRITE, Error, lookup
from super_node.ledger.enrollment.login_replies import LoginState
from super_node.ledger.enrollment.logins import LoginRole, TicketKind
from super_node.ledger.notification import notice_commands
from super_node.ledger.notification.notice_kinds import NoticeKind, PayoutNotice
from super_node.ledger.notification.pay_warning_replies import PayWarning
from super_node.ledger.points import payouts
from super_node.ledger.points.payout_replies import PayoutStatus
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.reward import all_batches
from super_node.machine.machine import Machine
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import FIRST, NEWEST, Rules
from tests.ledger.ledger_driver import Driver

pytestmark = pytest.mark.parametrize("protocol", [2, 3])
HASH = "a" * 64
OTHER_HASH = "b" * 64


class EncodingNode:
    """A machine whose replies pass through the protocol. The follower `a` is up, and `b` is down."""

    def __init__(self, protocol: int, rules: int) -> None:
        book = Driver(rules=rules)
        book.take_office()
        book.join("a", "b")
        book.round("a")
        self.protocol = protocol
        self.at_ms = book.at_ms
        self.machine = Machine("test")
        self.machine.ledger = book.ledger
        self.machine.rules = rules
        self.machine.applied_index = book.index

    def ask(self, *command: str) -> Any:
        machine = self.machine
        words = [word.encode() for word in command]
        description = INTERNAL.get(words[0]) or lookup(words)
        assert not isinstance(description, Error), description
        if description.kind is WRITE:
            (reply,) = machine.apply_commands(machine.applied_index + 1, 1, self.at_ms, [words])
        else:
            reply = machine.read(words, self.at_ms)
        if isinstance(reply, Error):
            raise ClusterError(reply)

        reader = hiredis.Reader(encoding="utf-8")
        reader.feed(encode_reply(reply, self.protocol))
        return reader.gets()


@pytest.mark.parametrize("rules", [Rules.PAYOUT_RECORDS, NEWEST])
def test_payouts(protocol: int, rules: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(payouts, "PIECE", 1)
    reward = LedgerClient(EncodingNode(protocol, rules)).reward
    points = reward.adjust("a", 100, "bonus", "1")
    assert reward.top(1) == {"a": points}
    assert reward.history("a", count=1)[0].balance == points - 100
    assert reward.find_payout("p") is None

    assert reward.start("p", 1, members=False, run="r").state is PayoutStatus.INTERRUPTED
    due = list(all_batches(reward.due, "p"))
    assert [batch.claims for _, batch in due if batch.claims] == [[("a", points)]]
    assert list(all_batches(reward.payout, "p")) == due
    assert reward.payouts()[0].state is PayoutStatus.TO_PAY
    assert list(all_batches(reward.undo, "p")) == due
    assert reward.balance("a") == points

    list(all_batches(reward.payout, "q"))
    reward.paid("q")
    assert [payout.state for payout in reward.all_payouts()] == [PayoutStatus.PAID, PayoutStatus.UNDONE]
    assert reward.before("q") == [reward.find_payout("p")]


def test_a_payout_without_a_record(protocol: int) -> None:
    reward = LedgerClient(EncodingNode(protocol, FIRST)).reward
    reward.payout("p", 0)
    (payout,) = reward.payouts()
    assert payout.state is PayoutStatus.COMPLETE
    assert (payout.points, payout.rules, payout.pays_money) == (None, 0, False)


def test_own_claims(protocol: int) -> None:
    reward = LedgerClient(EncodingNode(protocol, NEWEST)).reward
    reward.claim("a", 1, "c")
    ((claim,),) = reward.unpaid_pages()
    assert (claim.follower, claim.owner, claim.points) == ("a", None, 1)
    assert reward.settle("a", claim.id) == claim.at
    assert reward.unpaid() == []


def test_notices(protocol: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notice_commands, "MARKS_A_PAGE", 1)
    client = LedgerClient(EncodingNode(protocol, NEWEST))
    notice = client.notice
    claims = client.reward.payout("p", 0).claims
    assert notice.list(0).notices[-1].content == PayoutNotice(NoticeKind.PAYOUT, "p", pays_money=False)
    assert [(row.name, row.claimed) for row in notice.all_followers("p") if row.claimed] == claims
    assert "b" in [row.name for row in notice.all_failing()]
    assert [page.payments for page in notice.payment_pages("p")] == [[]]
    assert notice.context(["a"]).names == [""]
    assert [page.services for page in notice.downtime_pages()] == [[]]
    assert notice.warn("2000-01", [PayWarning("a", 1, "99")]) == 0
    assert notice.work() is not None

    generation = notice.lease("r", 1000)
    assert notice.offer("s", 1000, rank=1) == 0
    assert notice.mark(generation, [("x", "1"), ("y", "2")])
    assert notice.all_marks() == {"x": "1", "y": "2"}


@pytest.mark.parametrize("rules", [Rules.SHARED_SETTINGS, NEWEST])
def test_settings_and_nodes(protocol: int, rules: int) -> None:
    client = LedgerClient(EncodingNode(protocol, rules))
    client.settings.set("notify.mail_server", '"mailto://secret"')
    shown = client.settings.show()
    assert shown.settings[0].value == "mailto://***"
    assert not shown.superseded
    assert (shown.former_urls is None) == (rules < Rules.FORMER_DOMAINS)
    assert client.settings.secrets().settings[0].value == "mailto://secret"

    client.node.invite(HASH, 60, replaces=2)
    assert client.node.invitation(HASH, OTHER_HASH).replaces == 2
    assert client.node.join(HASH, OTHER_HASH, "Bern", highest_id=3) == 4
    client.node.site(4, "Basel")
    assert client.node.sites().sites == {4: "Basel"}
    with pytest.raises(ClusterError, match="not superseded"):
        client.node.overrule("other")


@pytest.mark.parametrize("rules", [Rules.LOGINS, NEWEST])
def test_logins(protocol: int, rules: int) -> None:
    client = LedgerClient(EncodingNode(protocol, rules))
    login = client.login
    assert login.add("ann", LoginRole.OPERATOR, "ann@example.org", ["on", "~*"])
    assert login.users_of("ann@example.org") == ["ann"]
    assert not login.mail_links(["ann"])
    assert login.invite("ann")
    assert client.notice.invite("ann", OTHER_HASH, "ann@example.org")
    assert not client.notice.link("ann", OTHER_HASH, "bob@example.org")

    login.link("ann", HASH, 60)
    assert login.log_in("ann", OTHER_HASH, "mark", HASH)
    login.complete_form("ann", HASH, "done")
    assert login.ticket("ann", TicketKind.FORM, HASH) == "done"
    login.log_out("ann", OTHER_HASH)
    assert login.ticket("ann", TicketKind.SESSION, OTHER_HASH) is None

    login.revoke("ann")
    assert login.list().logins[0].state is LoginState.REVOKED
    login.restore("ann")
    assert [page.logins[0].state for page in login.list_pages()] == [LoginState.ACTIVE]
    assert login.proposals().proposals == []
    assert not login.decide(1, "confirm")
