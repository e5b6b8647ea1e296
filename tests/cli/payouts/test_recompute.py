"""The check of a payout's amounts before its first export accepts what was right when the payout was made."""

from __future__ import annotations

from tests.cli.payouts.test_period_payout import Office, amounts
from tests.cli.payouts.test_period_payout import office as office


def test_a_later_excuse_of_another_service_does_not_block_the_export_of_back_pay(office: Office) -> None:
    span = office.cluster.now_ms, "now"
    office.pay("first", "--period", office.day(a=2, b=2))
    office.cluster.ok("FLEET", "EXCUSE", "one", *span, "our fault", "FOLLOWER", "a")
    office.plan((office.folder / "config.yaml").read_text().replace("pool: 300", "pool: 900"))
    assert amounts(office.pay("second", "--period", office.day()), "back_pay")["ann"] == "300.00"
    # Now both services share the first pool, and Ann would get only 100.
    office.cluster.ok("FLEET", "EXCUSE", "two", *span, "our fault", "FOLLOWER", "b")
    exported = office.run("payout", "second", "--sepa", office.folder / "second.xml")
    assert exported.code == 0, exported.err
