"""The same sheet gives the same fleet, whichever locale and format LibreOffice Calc has saved it in.

tests/proof/test_libreoffice.py runs these checks on files that the installed Calc has just saved.
"""

from __future__ import annotations

import pytest

from super_node.operations.fleet.roster import read_roster
from tests.libreoffice.calc import FILES, SAVED
from tests.support.local_network import LocalNetwork

ENCODINGS = {"de.csv": "windows-1252", "de-utf-16.csv": "utf-16"}
# A date is text in a CSV file, and a number in a workbook.
DATES = {"en.xlsx": "2026-03-04", "de.xlsx": "2026-03-04", "en.csv": "3/4/26"}


def check_upload(local: LocalNetwork, name: str, content: bytes) -> None:
    """Upload one of the FILES, follow the page's advice, compare the fleet, and undo the sheet."""
    operator = local.visitor("operator")
    page = operator.send("/sheet", "Show", file=(name, content))
    if name in ENCODINGS:
        assert page.invalid == ["encoding"] and ENCODINGS[name] in page.text
        page = operator.send(page, "Show", encoding=ENCODINGS[name])
    assert "“Weight factor” 4" in page.text
    operator.send(operator.send(page, "Show", factor="4"), "Apply")

    roster = read_roster(local.cluster)
    services = [(it.name, it.group, it.weight, roster.owner_of(it).name) for it in roster.select()]
    assert services == [
        ("Rathaus Süd; Dach", "5 € Tarif", 6, "Müller, Jörg"),
        ('Café „Weiß“ 5"', "5 € Tarif", 4937, "Zoë O’Neill"),
        ("0042", DATES.get(name, "04.03.26"), 8000, "Müller, Jörg"),
    ]
    assert [(it.account, it.postcode, it.town) for it in roster.owners.values()] == [
        ("DE89370400440532013000", "01067", "Dresden"),
        ("DE02120300000000202051", "80331", "München"),
    ]
    assert roster.select()[0].url == "https://rathaus.example/health?a=1&b=2"

    local.cluster.run_interval()
    operator.send(operator.get("/sheet").links["Undo the sheet"], "Apply")
    roster = read_roster(local.cluster)
    assert (roster.select(), roster.current_owners()) == ([], [])


@pytest.mark.slow
@pytest.mark.parametrize("name", FILES)
def test_a_saved_sheet_is_applied_and_undone(local: LocalNetwork, name: str) -> None:
    check_upload(local, name, (SAVED / name).read_bytes())
