"""The example of docs/operating/restore.md: a payout that is newer than the backup is not paid again."""

from __future__ import annotations

from decimal import Decimal
from functools import partial
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

from super_node.pay.bank_reports import BankReply, BankReport
from tests.cli.backup.backup_support import run_backup, start_restored_node
from tests.manual.example import Example, close_november
from tests.support.local_cluster import Result
from tests.support.local_network import LocalNetwork


def run_redirected(local: LocalNetwork, *arguments: str) -> Result:
    """Run a command line that ends with `> FILE`."""
    *words, operator, file = arguments
    assert operator == ">"
    result = local.run(*words)
    Path(file).write_text(result.out, encoding="utf-8")
    return result._replace(out="")


def test_with_the_list_nobody_is_paid_twice(local: LocalNetwork) -> None:
    backup, payout, save_list, restore, balances, second_payout = Example("operating/restore.md").commands()
    close_november(local)
    backup.check(partial(run_backup, local))

    local.cluster.run_interval()
    payout.check(local.run)
    save_list.check(partial(run_redirected, local))

    local.cluster.run_interval()
    restore.check(local.run)
    start_restored_node(local)

    balances.check(local.run)
    second_payout.check(local.run, code=1)
    assert not Path(second_payout.arguments[-1]).exists()

    repeated = local.run(*payout.arguments[:2])
    assert repeated.code == 0
    assert "not the one given now" not in repeated.out + repeated.err  # a list has no plan to differ from
    assert "Not downloaded" not in local.visitor("treasurer").get("/payouts/payout?name=2027-11").text
    assert "restored" in local.visitor(owner="bob-keller").get("/o/bob-keller/2027-11").text


def test_a_batch_debit_of_the_restored_payout_gets_the_next_step(local: LocalNetwork) -> None:
    backup, payout, save_list, restore, _, _ = Example("operating/restore.md").commands()
    close_november(local)
    backup.check(partial(run_backup, local))
    payout.check(local.run)
    save_list.check(partial(run_redirected, local))
    assert "0 services" not in local.run(*restore.arguments).out
    start_restored_node(local)

    (file,) = Path().glob("*.xml")
    file_id = ElementTree.parse(file).findtext(".//{*}MsgId")
    debit = BankReport(
        outcome="debited",
        file_id=file_id,
        whole_file=True,
        amount="1000.00",
        currency="EUR",
        date="2027-12-01",
    )
    with mock.patch("super_node.pay.bank_replies.parse", return_value=BankReply("camt.053", [debit])):
        advice = local.run("money", "reconcile", file.name).out
    assert "choose a paid payment" in advice
    assert "--paid" not in advice  # the payout is already marked as paid


def test_without_the_list_the_pool_is_paid_again(local: LocalNetwork) -> None:
    example = Example("operating/restore.md")
    backup, payout, _, restore, _, second_payout = example.commands()
    close_november(local)
    backup.check(partial(run_backup, local))
    payout.check(local.run)

    without_list = restore.arguments[: restore.arguments.index("--paid")]
    assert local.run(*without_list).code == 0
    start_restored_node(local)

    payments = local.run(*second_payout.arguments, "--json").json["payments"]
    total = sum(Decimal(payment["amount"]) for payment in payments)
    pool, paid_again = example.amounts()
    assert pool == paid_again == f"{total:,}"
