"""The journal and the payments as files."""

from __future__ import annotations

import csv
import re
import subprocess
from collections import Counter
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

import openpyxl
import pytest

from tests.cli.payouts.test_books import adjust, payments, shown
from tests.cli.payouts.test_books import in_the_folder as in_the_folder
from tests.cli.payouts.test_period_payout import Office
from tests.cli.payouts.test_period_payout import office as office
from tests.conftest import require_tool
from tests.support.cluster import ROOT


@pytest.fixture
def years(office: Office) -> tuple[str, str]:
    """The first year ends with open payments, a bonus and a debt."""
    year = datetime.fromtimestamp(office.cluster.now_ms / 1000, UTC).year
    office.pay("first", "--period", office.day())
    office.pay("first", "--paid")
    office.pay("second", "--period", office.day(), "--sepa", "second.xml")
    adjust(office, "ann", "-7.01", "fee")
    adjust(office, "bob", "1234.50", "bonus")
    office.cluster.ok("MONEY", "ADJUST", "bob", "1.000", "KWD", "another currency", "dinar")
    office.cluster.now_ms = 1000 * int(datetime(year + 1, 1, 1, tzinfo=UTC).timestamp())
    office.pay("second", "--paid")
    shown(office, "money", "return", payments(office, "second", "id")["bob"], "--reason", '=closed, "gone"')
    office.pay("rest", "--owed", "--currency", "EUR")
    return str(year), str(year + 1)


@pytest.mark.slow
@pytest.mark.parametrize("token", ["USD1", "1INCH", "USDC.e", "W-ETH"])
def test_hledger_gives_our_balances_with_the_rules_in_the_guide(
    office: Office, years: tuple[str, str], token: str
) -> None:
    office.cluster.ok("MONEY", "ADJUST", "bob", "250.00", token, "a token", "token")
    command = [require_tool("hledger"), "-f", "year.csv", "balance", "-O", "csv", "--layout=bare"]
    guide = (ROOT / "docs/guides/books.md").read_text()
    Path("year.csv.rules").write_text(re.findall(r"(?s)```text\n(skip 1.*?)```", guide)[0])
    for year in years:
        Path("year.csv").write_text(office.run("money", "entries", "--year", year, "--csv").out)
        theirs: Counter[tuple[str, ...]] = Counter()
        for row in csv.DictReader(subprocess.check_output(command, text=True).splitlines()):
            theirs[*row["account"].split(":"), row["commodity"]] = Decimal(row["balance"])
        ours = shown(office, "money", "balances", "--year", year)["owners"]
        assert len(ours) == (3 if year == years[0] else 4)
        for each in ours:
            who = each["owner"], each["currency"]
            assert [Decimal(each[name]) for name in ("opening", "credited", "paid", "closing")] == [
                theirs["opening", *who],
                theirs["budget", *who] + theirs["adjustments", *who],
                -theirs["paid", *who],
                -theirs["owed", *who] - theirs["pending", *who],
            ]


@pytest.mark.parametrize(("report", "count"), [("entries", 4), ("payments", 3)])
def test_all_formats_have_the_years_rows(
    office: Office, years: tuple[str, str], report: str, count: int
) -> None:
    printed = office.run("money", report, "--year", years[1], "--csv", "--xlsx", "year.xlsx").out
    rows = list(csv.DictReader(printed.splitlines()))
    _, *cells = openpyxl.load_workbook("year.xlsx").active.rows
    assert [float(row["amount"]) for row in rows] == [row[3].value for row in cells]
    assert (rows[0]["name"], cells[0][2].value, cells[0][2].data_type) == ("'=Ann", "=Ann", "s")
    assert {row["date"] for row in rows} == {f"{years[1]}-01-01"}
    assert sum(row.get("kind") != "opening" for row in rows) == count
    assert len(shown(office, "money", report, "--year", years[1])[report]) == count
    assert Path("year.xlsx").stat().st_mode & 0o077 == 0


def test_an_owners_login_gets_only_its_own_entries(office: Office) -> None:
    office.pay("first", "--period", office.day())
    reply = office.cluster.machine.read(b"~FOR owner.ann owner:ann MONEY ENTRIES 0 bob".split(), 0)
    assert b'"ann"' in reply and b"bob" not in reply
