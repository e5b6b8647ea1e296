"""A payment that was marked as paid by mistake is put back."""

from __future__ import annotations

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.field_types import DAY_MS
from super_node.ledger_client import LedgerClient
from super_node.operations import books
from super_node.operations.payouts import approvals, exports, runs
from super_node.operations.payouts.concerns import concerns
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payment_files import FileRequest, PaymentFileError
from super_node.operations.yearly_statement import read_year
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST
from tests.operations.books_cluster import FragileCluster
from tests.operations.test_books_model import SETTINGS
from tests.support.local_cluster import IBAN


class Desk(FragileCluster):
    """Max has made the payout `p` of 10.00 EUR each to Ann and Bob, and Ada has approved it."""

    def __init__(self, uri: str = "mongodb://unused", client: object = None) -> None:
        super().__init__(NEWEST, uri, client)
        self.ok("SETTINGS", "SET", "payouts.approval", "true")
        for owner in ("ann", "bob"):
            self.ok("OWNER", "SET", owner, "ACCOUNT", IBAN, "SHARED")
            self.ok("MONEY", "ADJUST", owner, "10.00", "EUR", "bonus", owner)
        self.user = "max"
        self.payment = pay_owed(self, SETTINGS, "p").payments[0].id
        self.approve("ada")

    def approve(self, user: str) -> None:
        self.user = user
        approvals.approve(self, pay_owed(self, SETTINGS, "p"))

    def export(self) -> None:
        request = FileRequest({"sepa": f"file-{self.machine.applied_index}"}, reissue=True)
        exports.record_files(
            self, SETTINGS, exports.draft_files(self, SETTINGS, pay_owed(self, SETTINGS, "p"), request)
        )

    def states(self) -> list[str]:
        return [each.state for each in books.list_payments(self)]


@pytest.mark.parametrize("state", ["due", "exported"])
@pytest.mark.parametrize(("user", "other"), [("max", "ada"), ("ada", "max")])
def test_one_user_cannot_send_it_again(state: str, user: str, other: str) -> None:
    desk = Desk()
    if state == "exported":
        desk.export()
    desk.ask("REWARD", "PAID", "p")
    desk.user = user
    for _ in range(2):
        books.reopen(desk, desk.payment, "wrong row")
    desk.restart()
    assert desk.states() == [state, "paid"]
    assert [(it.owed, it.pending, it.paid) for it in books.read_totals(desk, "ann")] == [
        ("0.00", "10.00", "0.00")
    ]
    (concern,) = (each for each in concerns(desk, pay_owed(desk, SETTINGS, "p")) if each.code == "reopened")
    assert user in concern.text and "wrong row" in concern.text and concern.needs_consent
    desk.approve(user)
    with pytest.raises(PaymentFileError):
        desk.export()
    for command in [("REWARD", "PAID", "p"), ("MONEY", "CONFIRM", desk.payment)] if state == "due" else []:
        with pytest.raises(ClusterError, match="not approved"):
            desk.ask(*command)
    desk.approve(other)
    desk.ask("REWARD", "PAID", "p")
    assert desk.states() == ["paid", "paid"]


def test_a_whole_payout_is_put_back_in_its_own_year_and_restored(server: EmbeddedServer) -> None:
    with new_client(server.uri) as client:
        desk = Desk(server.uri, client)
        year = int(LedgerClient(desk).period.all_periods()[0].name[:4])
        before = [books.read_totals(desk, year=each) for each in (year, year + 1)]
        desk.ask("REWARD", "PAID", "p")
        desk.back_up()
        desk.now_ms += 366 * DAY_MS
        books.reopen(desk, desk.payment, "too early", whole_file=True)
        desk.project()
        desk.restore()
    assert (desk.states(), LedgerClient(desk).reward.all_payouts()[0].state) == (["due", "due"], "to pay")
    assert [books.read_totals(desk, year=each) for each in (year, year + 1)] == before
    (statement,) = read_year(desk, "ann", year, books.zone_of_books(desk))
    assert statement.paid == 0 and "too early" in statement.lines[-1].text
    runs.undo(desk, "p")
    assert any("too early" in it.text for it in concerns(desk, pay_owed(desk, SETTINGS, "q", dry_run=True)))


@pytest.mark.parametrize(
    "commands", [["RECONCILE DEBIT bank {}"], ["RETURN {} a"], ["RETURN {} a", "CONFIRM {} b"]]
)
def test_a_debit_or_a_return_is_not_put_back(commands: list[str]) -> None:
    desk = Desk()
    desk.ask("REWARD", "PAID", "p")
    for each in commands:
        desk.ask("MONEY", *each.format(desk.payment).split())
    with pytest.raises(ClusterError):
        books.reopen(desk, desk.payment, "why not")
