"""Real LibreOffice Calc saves the sheets that the cluster reads, and opens those that it writes."""

from __future__ import annotations

from datetime import date
from decimal import Decimal
from pathlib import Path

import pytest

from super_node.database.xlsx import to_xlsx
from tests.conftest import require_tool
from tests.libreoffice import calc
from tests.libreoffice.test_saved import check_upload
from tests.support.local_network import LocalNetwork

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def profiles(tmp_path_factory: pytest.TempPathFactory) -> Path:
    require_tool("soffice")
    return tmp_path_factory.mktemp("libreoffice")


@pytest.mark.parametrize("name", calc.FILES)
def test_a_sheet_that_calc_has_just_saved_is_applied(local: LocalNetwork, profiles: Path, name: str) -> None:
    check_upload(local, name, calc.save_as(calc.SOURCE, *calc.FILES[name], profiles))


@pytest.mark.parametrize("language", calc.LOCALES)
@pytest.mark.parametrize(("suffix", "file_filter"), [("xlsx", calc.XLSX), ("csv", calc.COMMAS_UTF_8)])
def test_an_export_that_calc_has_saved_changes_nothing(
    local: LocalNetwork, profiles: Path, tmp_path: Path, language: str, suffix: str, file_filter: str
) -> None:
    assert local.run("fleet", "apply", calc.SAVED / "en.xlsx", "--scale-weights", "4").code == 0
    operator = local.visitor("operator")
    exported = tmp_path / "fleet.xlsx"
    exported.write_bytes(operator.get("/sheet/export?format=xlsx").body)

    saved = calc.save_as(exported, language, file_filter, profiles)
    assert (
        "nothing to apply" in operator.send("/sheet", "Show", file=(f"fleet.{suffix}", saved), prune="y").text
    )


def test_a_weight_with_three_decimals_is_not_read_as_thousands(
    local: LocalNetwork, profiles: Path, tmp_path: Path
) -> None:
    source = tmp_path / "fleet.fods"
    text = calc.SOURCE.read_text()
    for old, new in (("1.5", "1.125"), ("1234.25", "1"), ("2000", "2")):
        text = text.replace(f'office:value="{old}"', f'office:value="{new}"')
    source.write_text(text.replace('table:style-name="amount" ', ""))

    saved = calc.save_as(source, "de", calc.COMMAS_UTF_8, profiles)
    assert (
        "can be read in two ways"
        in local.visitor("operator").send("/sheet", "Show", file=("f.csv", saved)).text
    )


@pytest.mark.parametrize(("language", "row"), [("en", "3/4/2026;1,234.50"), ("de", "04.03.2026;1.234,50")])
def test_calc_shows_dates_and_money_in_its_locale(
    profiles: Path, tmp_path: Path, language: str, row: str
) -> None:
    journal = tmp_path / "journal.xlsx"
    with journal.open("wb") as file:
        to_xlsx(file, "journal", ("date", "amount"), [(date(2026, 3, 4), Decimal("1234.50"))])
    shown = calc.save_as(journal, language, calc.SEMICOLONS_WINDOWS_1252, profiles)
    assert shown.decode().splitlines() == ["date;amount", row]
