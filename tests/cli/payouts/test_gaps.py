"""Only the first payout after a long gap in the record warns that the books may lack a payout."""

from __future__ import annotations

from pathlib import Path

import pytest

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


@pytest.mark.parametrize("pays_money", [True, False], ids=["money", "points"])
def test_only_the_first_payout_after_a_long_gap_names_it(
    local: LocalNetwork, tmp_path: Path, pays_money: bool
) -> None:
    def pay(name: str) -> str:
        local.cluster.do("MONEY", "ADJUST", "ann", "5", "EUR", "bonus", name)
        options = ("--owed", "--sepa", tmp_path / f"{name}.xml") if pays_money else ()
        paid = local.run("payout", name, *options, "--json")
        assert paid.code == 0, paid.err
        assert not any("no record" in text for text in paid.json.get("warnings", ()))
        return paid.err

    local.cluster.add_fleet()
    for key, value in (("payer_name", "Fleet"), ("payer_iban", IBAN)):
        assert local.run("settings", "set", f"payouts.{key}", value).code == 0
    stop(local, 50)
    assert "no record" not in pay("short")

    begin, end = stop(local, 70)
    assert f"no record of the time from {utc_minute(begin)} to {utc_minute(end)}." in pay("first")
    assert "no record" not in pay("second")
