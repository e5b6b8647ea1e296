"""Months of a release's data keep their payouts, balances and daily totals.

months/RELEASE.tar.gz is a working directory of that release: config.yaml, the node's data, and the files of
the payout Dec. behavior/ has the same for the latest release.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.released.behavior.scenario import Installation, unix_time
from tests.support.cluster import ROOT

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

MONTHS = Path(__file__).with_name("months")


@pytest.fixture
def upgraded(release: str, tmp_path: Path) -> Iterator[Installation]:
    with closing(Installation(ROOT, tmp_path, plain_ids=False)) as installation:
        installation.unpack(MONTHS / f"{release}.tar.gz")
        installation.start()
        yield installation


@pytest.mark.parametrize("release", ["0.9.0", "0.10.0"])
def test_a_half_exported_payout_is_finished_and_its_balances_are_carried(upgraded: Installation) -> None:
    run = upgraded.run_command
    assert run("verify dec/payout.json") == {"exit": 0}
    assert run("verify old.backup") == {"exit": 0}
    assert run("payout Dec --paypal dec.csv")["dec.csv"] == [
        "pia@example.org,200.00,EUR,Dec-EAD3A4652C53ABA4,Payout Dec for 2026-12,PAYPAL"
    ]

    assert run("payout Dec --paid") == {"exit": 0}
    payments = run("money payments --json | payments:owner,amount,state")["payments"]
    assert payments == [f"owner='{owner}' amount='200.00' state='paid'" for owner in ("Ann", "Bob", "Pia")]

    upgraded.pass_time(unix_time("2027-02-02"), [])
    january = run("payout Jan --period 2027-01 --json | total carried_in")
    assert january == {"exit": 0, "total": "600.00", "carried_in": "400.00"}


@pytest.mark.parametrize("release", ["0.11.0"])
def test_daily_totals_and_a_corrected_payout_are_kept(upgraded: Installation) -> None:
    page = upgraded.get("/api/v1/followers/b", ["recent_uptime:days,uptime_percent"])
    assert page["recent_uptime"][2:] == ["days=30 uptime_percent=86.21", "days=90 uptime_percent=75.0"]

    run = upgraded.run_command
    assert run("verify dec/payout.json") == {"exit": 0}
    assert run("money payments --json | payments:owner,amount,state")["payments"] == [
        "owner='Ann' amount='664.28' state='paid'",
        "owner='Bob' amount='235.71' state='due'",
    ]


@pytest.mark.parametrize("release", ["0.12.0"])
def test_own_payment_ids_and_a_partly_paid_correction_are_kept(upgraded: Installation) -> None:
    run = upgraded.run_command
    assert run("payout Dec --sepa again.xml")["exit"] == 0
    assert (upgraded.home / "again.xml").read_bytes() == (upgraded.home / "dec.xml").read_bytes()

    assert run("money undo t-2") == {"exit": 0}
    assert run("fleet withdraw t-1 --follower a --onward --reason mistake") == {"exit": 0}
    january = run("payout Jan --period 2027-01 --json | owners:owner,amount")
    assert january["owners"] == ["owner='Ann' amount='450.00'", "owner='Bob' amount='450.00'"]


@pytest.mark.parametrize("release", ["0.13.0"])
def test_a_payment_stays_in_the_year_in_which_it_was_sent(upgraded: Installation) -> None:
    run = upgraded.run_command
    assert run("payout Dec --sepa again.xml")["exit"] == 0
    assert (upgraded.home / "again.xml").read_bytes() == (upgraded.home / "dec.xml").read_bytes()

    assert run("payout Dec --paid --on 2027-01-04") == {"exit": 0}
    for year, ann, bob in ((2026, "0.00", "250.00"), (2027, "300.00", "600.00")):
        paid = run(f"money balances --year {year} --json | owners:owner,paid")["owners"]
        assert paid == [f"owner='Ann' paid='{ann}'", f"owner='Bob' paid='{bob}'"]
