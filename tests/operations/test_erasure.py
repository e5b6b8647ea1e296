"""After an erasure, only the books have an owner's details: in a backup, in MongoDB and after a restore."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from super_node.database.client import new_client
from super_node.database.writer import LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger import paged_list
from super_node.ledger.projection import rewrite_batch
from super_node.ledger_client import LedgerClient
from super_node.operations import books, people, work
from super_node.operations.leaving import read_departure
from super_node.operations.payouts import recompute
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.period_payout import pay_period
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.payouts.statements import assemble_statements
from super_node.operations.plans import set_plan
from super_node.pay import record
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST
from super_node.settings import PayoutSettings, Settings
from tests.cli.fleet.fleet_support import Admin
from tests.operations.books_cluster import FragileCluster
from tests.support.local_cluster import IBAN, LocalCluster

NAME, ACCOUNT = IN_BOOKS = "Ann Müller", "AT611904300234573201"
FORMER, PROPOSED = "NL91ABNA0417164300", "GB29NWBK60161331926819"
GONE = "private", FORMER, PROPOSED  # every other detail has that word
SETTINGS = PayoutSettings()


class Network(FragileCluster):
    """The owner o-1 has left details everywhere, and has earned less than the minimum."""

    def __init__(self, uri: str, client: Any) -> None:
        super().__init__(NEWEST, uri, client)
        self.database = client["books_model"]
        set_plan(self, {"payouts": {"currency": "EUR", "pool": "300", "minimum": "150"}}, "test", None)
        for line in (
            f"OWNER SET o-1 NAME private EMAIL private@a.test ACCOUNT {FORMER} TOWN private COUNTRY DE",
            f"OWNER SET o-2 NAME Bob EMAIL bob@a.test ACCOUNT {IBAN}",
            "FOLLOWER SET s-2 ENROLL OWNER o-2 WEIGHT 2",
            "FOLLOWER JOIN s-1 1.0 private:1",
            "FOLLOWER SET s-1 NAME private-roof CHECK http://private.test/",
            "FOLLOWER SET s-1 OWNER o-1 NAME private-shed CHECK OFF",
            "FOLLOWER NOTIFY s-1 a@private.test",
            f"OWNER SET o-1 EMAIL private@b.test ACCOUNT {ACCOUNT} HOLDER private",
        ):
            self.ok("~BY", "otto", "browser:admin", *line.split())
        self.ok("~BY", "otto", "browser:admin", "OWNER", "SET", "o-1", "NAME", NAME)
        self.ok("LOGIN", "INVITE", people.add_owner(self, "o-1"))
        self.ok("~FORMDONE", "otto", "ab" * 32, '["private is saved", "/"]')
        LedgerClient(self).request.account("r", "o-1", PROPOSED, "private", "private")
        self.close_period()
        self.period = LedgerClient(self).period.all_periods()[1].name

    def settle(self) -> None:
        self.refuses("enrolled")
        self.ok("FOLLOWER", "SET", "s-1", "CHECK", "http://private.test/2")
        self.ok("FOLLOWER", "RETIRE", "s-1")
        self.refuses("no payout")
        pay_period(self, SETTINGS, "last", self.period)
        self.close_period()
        pay_period(self, SETTINGS, "next", LedgerClient(self).period.all_periods()[1].name)
        self.refuses("100.00 EUR")
        tasks = work.pending_work(LedgerClient(self).notice.work())
        assert [each.path for each in tasks if each.step == "leaving"] == ["/owners/o-1/leave"]
        pay_owed(self, SETTINGS, "rest", owners=["o-1"])
        self.refuses("pending")
        self.ok("REWARD", "PAID", "rest")

    def refuses(self, why: str) -> None:
        with pytest.raises(ClusterError, match=why):
            self.ask("OWNER", "ERASE", "o-1")

    def in_backup(self) -> list[str]:
        ledger, backup = self.machine.ledger, b"".join(self.machine.dump())
        found = [each for each in GONE if each.encode() in backup]
        for row in (*ledger.books.journal, *ledger.pay_pages.values()):
            backup = backup.replace(row.content, b"") if len(row.content) > 1 else backup
        assert b"bob@a.test" in backup
        return found + [each for each in IN_BOOKS if each.encode() in backup]

    def in_mongodb(self) -> list[tuple[str, str]]:
        texts = {name: repr([*self.database[name].find()]) for name in self.database.list_collection_names()}
        assert "bob@a.test" in texts["audit"]
        found = [(name, each) for name in texts for each in (*GONE, *IN_BOOKS) if each in texts[name]]
        return [(name, each) for name, each in found if each in GONE or name not in ("journal", "payments")]


@pytest.fixture
def net(server: EmbeddedServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    monkeypatch.setattr(paged_list, "KEPT_PAGES", 0)
    with new_client(server.uri) as client:
        yield Network(server.uri, client)


@pytest.mark.parametrize("mongodb", ["current", "down", "ahead of the trail", "disabled"])
def test_only_the_books_keep_the_details(net: Network, mongodb: str) -> None:
    net.settle()
    ledger = net.machine.ledger
    assert net.in_backup() == [*GONE, *IN_BOOKS]
    if mongodb != "down":
        net.project()
        assert net.in_mongodb()
    if mongodb == "ahead of the trail":
        del ledger.audit_trail.entries[:6]
    if mongodb == "disabled":
        net.ok("SETTINGS", "SET", "database.enabled", "false")
    before = net.ask("MONEY", "BALANCES", "0"), ledger.notices.newest
    assert net.ask("OWNER", "ERASE", "o-1") == net.ask("OWNER", "ERASE", "o-1")
    assert net.in_backup() == []
    assert (net.ask("MONEY", "BALANCES", "0"), ledger.notices.newest) == before
    assert net.machine.directory().is_revoked("owner.o-1")
    net.restart()
    net.project()
    if mongodb == "disabled":
        batch = rewrite_batch(ledger, 1000, 0)
        LedgerWriter(net.database.client, "books_model", "test", 1).rewrite(batch.rewards, batch.rows)
    assert net.in_mongodb() == []
    payout = pay_period(net, SETTINGS, "last", net.period)
    assert recompute.differences(Settlement(net, payout.period), payout.recorded) == []
    statements = assemble_statements(net, Settings(), payout, mock.Mock())
    assert record.verify(statements.record).sha256 == payout.recorded.sha256
    assert [b"private" in each.content for each in statements.files] == [False, False]


@pytest.mark.parametrize("requests", [2, 3, 10**9])
def test_a_restore_repeats_the_erasure(net: Network, requests: int) -> None:
    net.back_up()
    net.settle()
    net.project()
    net.ask("OWNER", "ERASE", "o-1")
    totals = books.read_totals(net)
    net.project(requests)
    net.restore()
    assert net.in_backup() == [] and books.read_totals(net) == totals
    net.project()
    assert net.in_mongodb() == []


def test_an_erased_owner_gets_no_new_balance(net: Network) -> None:
    net.settle()
    net.ask("OWNER", "ERASE", "o-1")
    net.ask("MONEY", "ADJUST", "o-2", "5", "EUR", "a bonus", "first")
    for line in ("ADJUST o-1 5", "MOVE o-2 o-1 5"):
        with pytest.raises(ClusterError, match="has left"):
            net.ask("MONEY", *line.split(), "EUR", "a bonus", "second")
    net.ask("MONEY", "RETURN", LedgerClient(net).money.all_payments()[-1].id, "closed")
    assert net.ask("MONEY", "ADJUST", "o-1", "-100", "EUR", "waived", "third") == "0.00"


def test_details_that_are_entered_again_survive_a_restore(net: Network) -> None:
    net.back_up()
    net.settle()
    net.ask("OWNER", "ERASE", "o-1")
    net.ok("OWNER", "SET", "o-1", "EMAIL", "back@a.test")
    net.project()
    net.restore()
    net.close_period()
    assert net.in_backup() == [] and "back@a.test" in net.ask("OWNER", "LIST")
    assert net.database["audit"].find_one({"new": "back@a.test"})


def test_a_former_service_a_dispute_and_back_pay_are_not_stranded(net: Network) -> None:
    pay_period(net, SETTINGS, "first", net.period)
    begins_at = net.now_ms
    net.close_period({"s-1": 3})
    period = LedgerClient(net).period.all_periods()[1].name
    LedgerClient(net).request.dispute("d", "s-1", begins_at, net.now_ms, "it was up")
    net.ok("FOLLOWER", "SET", "s-1", "OWNER", "o-2")
    left = read_departure(net, "o-1").unsettled
    assert (left.services, left.disputes, left.periods[0]) == ([], ["d"], period)
    pay_period(net, SETTINGS, "second", period)
    net.ok("REQUEST", "ACCEPT", "d")
    assert [read_departure(net, each).back_pay for each in ("o-1", "o-2")] == [{"EUR": "100.00"}, {}]


def test_a_share_from_a_correction_is_not_stranded(net: Network) -> None:
    net.ok("OWNER", "SET", "o-3")
    assert read_departure(net, "o-3").is_settled
    period = LedgerClient(net).period.all_periods()[1]
    net.ok("FLEET", "CORRECT", "c", "s-2", period.name, "sold", "OWNER", "o-3")
    assert read_departure(net, "o-3").periods[0].name == period.name


@pytest.mark.parametrize("owner_id", ["", "ann-meyer"])
def test_an_old_sheet_cannot_store_an_erased_owner_again(tmp_path: Path, owner_id: str) -> None:
    admin = Admin(tmp_path, LocalCluster())
    admin.cluster.ok("OWNER", "SET", "ann-meyer", "NAME", "Ann Meyer")
    sheet = f"name,owner,owner id,email\nroof,Ann Meyer,{owner_id},ann@example.org\nbarn,Bob,,\n"
    assert "erased owner" not in admin.run(sheet, "--dry-run", "--json").out
    admin.cluster.ok("OWNER", "ERASE", "ann-meyer")
    assert "erased owner" in admin.errors(sheet)[2, "owner"]
    assert ("add", "ann-2") in admin.apply(sheet.replace(f"Meyer,{owner_id},", "Meyer,ann-2,"))
