"""The demo's fleet and its simulated past, whenever and however the demo is started."""

from __future__ import annotations

from collections import Counter
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from super_node.demo.past import seed_nodes, simulate
from super_node.demo.plan import plan_members, plan_settings
from super_node.demo.sample_fleet import ANN, OWNERS, PROBED, followers_of, relays
from super_node.ledger.measurement.uptime import DOWN, MAINTENANCE, UP
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.settlement import Settlement
from super_node.operations.plans import choose_plan
from super_node.operations.requests import all_open_requests
from super_node.restore.verification import load_file
from super_node.settings import settings_from


@pytest.mark.slow
@pytest.mark.parametrize(
    ("now", "nodes", "followers", "base"),
    [
        ("2027-01-01T00:00:00Z", 3, 12, {}),
        ("2027-03-31T23:59:59Z", 1, 0, {}),
        ("2027-03-29T00:10:00+02:00", 2, 1, {"payouts": {"period": "day", "timezone": "Europe/Berlin"}}),
        ("2027-06-09T12:00:00Z", 5, 60, {"payouts": {"period": "week"}, "rewards": {"away_budget_s": 0}}),
    ],
)
def test_a_healthy_fleet_has_a_closed_period_and_a_dispute_that_matters(
    tmp_path: Path, now: str, nodes: int, followers: int, base: dict[str, Any]
) -> None:
    settings = settings_from(plan_settings(settings_from(base), plan_members(nodes, 9000), tmp_path, {}))
    cluster = simulate(settings, relays(followers), int(datetime.fromisoformat(now).timestamp()) * 1000)
    ledger = cluster.machine.ledger
    health = Counter(ledger.timesheet_of(ledger.known(each.id)).health for each in PROBED)
    assert health == {UP: 6, DOWN: 1, MAINTENANCE: 1}
    assert all(ledger.terms.of(each.id).owner == each.owner.id for each in relays(followers))

    def earned() -> dict[str, Decimal]:
        _running, closed = LedgerClient(cluster).period.all_periods()
        settlement = Settlement(cluster, closed)
        plan = choose_plan(settlement.period_plan, settings.payouts, None).plan
        return {each.owner: Decimal(each.earned) for each in settlement.compute(plan).payments}

    before, period = earned(), ledger.periods.in_order[0]
    assert period.closed_at and period.until - period.begins_at == period.length_ms
    assert all(before[each.id] > 20 for each in OWNERS) and 899 < sum(before.values()) <= 900
    assert not [entry for entry in LedgerClient(cluster).fleet.audit().entries if entry.action == "policy"]
    (request,) = (
        each for each in all_open_requests(cluster) if period.begins_at <= each.begins_at < period.until
    )
    assert request.probes
    LedgerClient(cluster).request.accept(request.id, "")
    assert earned()[ANN.id] > before[ANN.id] + 5

    seed_nodes(settings, cluster.machine)
    (snapshot,) = settings.storage.node_dir(nodes).rglob("*.snap")
    assert load_file(snapshot, lambda _: None).machine.digest() == cluster.machine.digest()


@pytest.mark.parametrize("count", [0, 1, 12, 100])
def test_there_are_as_many_followers_as_asked_for_and_they_rarely_miss_a_turn(count: int) -> None:
    followers = followers_of(relays(count), "1.0")
    assert len({each.name for each in followers}) == count
    assert sum(not each.answers(turn) for each in followers for turn in range(300)) == 2 * (count > 1)
