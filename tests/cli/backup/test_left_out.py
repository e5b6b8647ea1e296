"""A cluster has returned to an older state, and has paid before it found its later history in MongoDB."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.database.client import new_client
from super_node.database.writer import ForeignDataError, LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.invariants import check_ledger
from super_node.ledger.money.journal import exact
from super_node.ledger.projection import next_batch
from super_node.machine.machine import Machine
from super_node.operations.reconcile import reconcile
from super_node.restore.left_out import LeftOut, Unprojected, settle
from tests.cli.payouts.test_period_payout import Office
from tests.pay import test_bank_replies as bank


@pytest.fixture(autouse=True)
def _in_the_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


class Histories:
    """`later` is the history in MongoDB, and `returned` the one after the return. Bob earns 200 EUR a day."""

    def __init__(self, directory: Path, *payout: str) -> None:
        self.later = Office(directory)
        self.period = self.later.day()
        if payout:
            self.later.pay(*payout, "--period", self.period)
        machine = self.later.cluster.machine
        machine.ledger.outbox.trim(machine.applied_index)

        self.returned = Office(directory)
        self.returned.cluster.machine = Machine.load("test", machine.dump())
        self.returned.cluster.now_ms = self.later.cluster.now_ms + 60_000

    def restore(self) -> LeftOut:
        machine = self.later.cluster.machine
        machine.applied_index += 1
        left_out = settle(
            machine.ledger, machine.context(), Unprojected.of(self.returned.cluster.machine.ledger)
        )
        check_ledger(machine.ledger)
        return left_out

    def owed(self, owner: str = "bob") -> int:
        return self.later.cluster.machine.ledger.books.owed(owner, "EUR")


@pytest.mark.parametrize("name", ["first", "again"], ids=["same name", "other name"])
def test_a_period_that_was_paid_twice_leaves_a_debt(tmp_path: Path, name: str) -> None:
    histories = Histories(tmp_path)
    histories.later.pay("first", "--period", histories.period, "--sepa", "later.xml")
    histories.returned.pay(name, "--period", histories.period, "--sepa", "returned.xml")

    deductions = {deduction.owner: deduction for deduction in histories.restore().deductions}
    assert histories.owed() == exact("-200")
    assert histories.later.run("money", "undo", deductions["bob"].id).code == 0
    assert histories.owed() == 0


def test_a_period_that_only_the_returned_cluster_has_paid_is_not_paid_again(tmp_path: Path) -> None:
    histories = Histories(tmp_path)
    histories.returned.pay("lost", "--period", histories.period, "--sepa", "returned.xml")
    histories.restore()
    assert histories.later.pay("again", "--period", histories.period)["payments"] == []


def test_a_repeated_bonus_is_paid_once_and_the_later_history_keeps_its_bonus(tmp_path: Path) -> None:
    histories = Histories(tmp_path)
    bonus = ("MONEY", "ADJUST", "bob", "70", "EUR", "cable", "ticket-7")
    histories.later.cluster.ok("MONEY", "ADJUST", "bob", "200", "EUR", "mast", "ticket-6")
    histories.returned.cluster.ok(*bonus)
    histories.returned.pay("cable", "--owed", "--sepa", "returned.xml")

    assert "ticket-7" in histories.restore().changes[0]
    histories.later.cluster.ok(*bonus)
    assert histories.owed() == exact("200")


def test_the_bank_statement_asks_for_no_second_deduction(tmp_path: Path) -> None:
    histories = Histories(tmp_path)
    payout = histories.returned.pay("lost", "--period", histories.period, "--sepa", "returned.xml")
    histories.restore()

    payment = payout["payments"][-1]
    debit = bank.entry("DBIT", bank.at("NtryDtls", bank.transfer(payment["id"])), amount=payment["amount"])
    result = reconcile(histories.later.cluster, bank.statement(debit))
    assert (result.known, result.unmatched) == (1, [])


def test_a_payout_without_a_file_is_named_but_not_deducted(tmp_path: Path) -> None:
    histories = Histories(tmp_path)
    histories.returned.pay("unsent", "--period", histories.period)
    left_out = histories.restore()
    assert (left_out.deductions, left_out.not_deducted) == ((), ("unsent",))


@pytest.mark.parametrize("is_undone", [False, True])
def test_an_earlier_payout_that_only_the_returned_cluster_has_exported(
    tmp_path: Path, is_undone: bool
) -> None:
    histories = Histories(tmp_path, "first")
    histories.returned.pay("first", "--sepa", "returned.xml")
    if is_undone:
        histories.later.pay("first", "--undo")

    histories.restore()
    if is_undone:
        assert histories.owed() == exact("-200")
    else:
        assert histories.owed() == 0
        assert "may have been sent" in histories.later.run("payout", "first").err


def test_the_projector_does_not_write_over_the_other_history(tmp_path: Path, server: EmbeddedServer) -> None:
    histories = Histories(tmp_path)
    projected_index = histories.later.ledger.outbox.projected_index
    batches = []
    for office in (histories.later, histories.returned):
        office.cluster.ok("MONEY", "ADJUST", "bob", "70", "EUR", "cable", "1")
        batches.append(next_batch(office.cluster.machine.ledger, 100))

    with new_client(server.uri) as client:
        writer = LedgerWriter(client, "two_histories", "test", 1)
        writer.write_rows(batches[0].rows)
        writer.compare_replay([], batches[0].rows, projected_index)
        with pytest.raises(ForeignDataError):
            writer.compare_replay([], batches[1].rows, projected_index)
