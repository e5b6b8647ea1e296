"""Old payouts leave the memory and the first page of each list, and keep their statements without MongoDB."""

from __future__ import annotations

import gc
import tracemalloc
from pathlib import Path

import pytest

from super_node.ledger.money import period_commands
from super_node.ledger.money.payments import PageRow
from super_node.ledger.points import payouts
from super_node.ledger.projection import rewrite_batch
from super_node.ledger_client import LedgerClient
from super_node.ledger_client import period as period_client
from super_node.ledger_client import reward as reward_client
from super_node.machine import snapshot
from super_node.machine.machine import Machine
from super_node.runtime import page_file
from tests.cli.payouts.test_period_payout import Office
from tests.cli.payouts.test_period_payout import office as office
from tests.runtime.test_paged_list import small_pages as small_pages


def statements(office: Office, name: str, folder: Path) -> dict[str, bytes]:
    office.pay(name, "--statements", folder)
    return {each.name: each.read_bytes() for each in folder.iterdir()}


def test_an_old_payout_has_the_same_statements(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (period_commands, payouts, period_client, reward_client):
        monkeypatch.setattr(module, "MAX_LISTED", 3)
    monkeypatch.setattr(period_commands, "MAX_KEPT", 2)
    office.pay("0", "--period", office.day())
    assert office.run("money", "adjust", "ann", "5", "--reason", "spare disk", "--id", "1").code == 0
    office.pay("1", "--period", office.day())
    then = statements(office, "1", office.folder / "then")
    for number in range(2, 9):
        office.pay(str(number), "--period", office.day())
    assert b"spare disk" in then["ann.html"] and statements(office, "1", office.folder / "now") == then
    assert [each.name for each in LedgerClient(office.cluster).reward.all_payouts()] == list("876543210")


def test_a_wiped_mongodb_gets_the_results_a_few_pages_at_a_time(office: Office) -> None:
    for name in "xyz":
        office.pay(name, "--period", office.day())
    batches = [rewrite_batch(office.ledger, 70, 0)]
    while batches[-1].next_ordinal:
        batches.append(rewrite_batch(office.ledger, 70, batches[-1].next_ordinal))
    pages = [[row for row in each.rows if isinstance(row, PageRow)] for each in batches]
    assert [row for some in pages for row in some] == [*office.ledger.pay_pages.values()]
    assert max(map(len, pages)) == 2


@pytest.mark.slow
def test_the_memory_does_not_grow_with_the_lines_of_payouts(
    office: Office, monkeypatch: pytest.MonkeyPatch
) -> None:
    """MongoDB has nothing, so all rows also wait in the outbox."""
    monkeypatch.setattr(page_file, "WRITE_BYTES", 4096)
    machine, services = office.cluster.machine, 256
    for number in range(services):
        office.cluster.ok("FOLLOWER", "SET", f"service-{number}", "ENROLL", "OWNER", "ann")
    periods, sizes = [office.day() for _ in range(4)], []
    for period in periods:
        office.pay(period, "--period", period)
        if period in (periods[0], periods[1], periods[-1]):  # the first load fills caches
            chunks = list(machine.dump())
            tracemalloc.start()
            loaded = snapshot.load(Machine(machine.cluster_name), chunks)
            gc.collect()
            sizes.append(tracemalloc.get_traced_memory()[0])
            tracemalloc.stop()
            assert loaded.digest() == machine.digest()
    per_line = (sizes[2] - sizes[1]) / (2 * services)
    assert per_line < 100  # bytes, mostly of the books; a claim as an object takes 260
    assert office.cluster.ask("REWARD", "DUE", periods[0], "0")[2][-1][1] == 90
