"""Only the first payout after a long gap in the record warns that the books may lack a payout."""

from __future__ import annotations

from pathlib import Path

from super_node.runtime.formatting import utc_minute
from tests.support.local_cluster import IBAN
from tests.support.local_network import LocalNetwork

MINUTE_MS = 60_000


def stop(local: LocalNetwork, minutes: int) -> tuple[int, int]:
    """Run no interval for so long, and return the gap."""
    local.cluster.run_interval()
    local.cluster.now_ms += minutes * MINUTE_MS
    local.cluster.run_interval()
    return local.cluster.machine.ledger.timeline.gaps[-1]


def warns_of_gap(local: LocalNetwork, name: str, *options: str | Path) -> bool:
    paid = local.run("payout", name, *options, "--json")
    assert paid.code == 0, paid.err
    assert not any("no record" in text for text in paid.json.get("warnings", ()))
    return "no record" in paid.err


def test_only_the_first_payout_of_points_after_a_long_gap_names_it(local: LocalNetwork) -> None:
    stop(local, 50)
    assert not warns_of_gap(local, "short")

    begin, end = stop(local, 70)
    gap = f"no record of the time from {utc_minute(begin)} to {utc_minute(end)}."
    assert gap in local.run("payout", "first").err
    assert not warns_of_gap(local, "second")


def test_only_the_payout_of_a_period_ends_the_warning(local: LocalNetwork, tmp_path: Path) -> None:
    local.cluster.add_fleet()
    for key, value in (("payer_name", "Fleet"), ("payer_iban", IBAN)):
        assert local.run("settings", "set", f"payouts.{key}", value).code == 0
    stop(local, 70)

    local.cluster.ok("MONEY", "ADJUST", "ann", "5", "EUR", "bonus", "ticket")
    assert warns_of_gap(local, "bonus", "--owed", "--sepa", tmp_path / "bonus.xml")
    assert warns_of_gap(
        local, "first", "--period", local.cluster.close_period(), "--sepa", tmp_path / "a.xml"
    )
    assert not warns_of_gap(local, "second", "--period", local.cluster.close_period())
