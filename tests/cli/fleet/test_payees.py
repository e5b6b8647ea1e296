"""The columns for an owner's account holder and postal address."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.operations.fleet.roster import read_roster
from tests.cli.fleet.fleet_support import Admin
from tests.support.local_cluster import LocalCluster

HEAD = "name,owner,Account holder,Owner street,Owner house number,Owner ZIP,Owner city,Owner country\n"
ANN = "Meyer AG,Seestraße,12,01067,Dresden,de\n"
STORED = ("Meyer AG", "Seestraße", "12", "01067", "Dresden", "DE")


@pytest.fixture
def admin(tmp_path: Path) -> Admin:
    admin = Admin(tmp_path, LocalCluster())
    admin.apply(f"{HEAD}a,Ann,,,,,,\nb,Ann,{ANN}c,Bob,,,,,,\n")
    return admin


def details(admin: Admin) -> tuple[str, ...]:
    ann = read_roster(admin.cluster).owner("Ann")
    return ann.holder, ann.street, ann.building, ann.postcode, ann.town, ann.country


def test_a_missing_column_changes_nothing_and_an_empty_cell_clears(admin: Admin) -> None:
    assert admin.apply("name,owner,country,address,city,street,holder\na,Ann,France,x,Paris,y,z\n") == {}
    assert details(admin) == STORED
    assert admin.apply("name,owner,owner building\na,Ann,14\n") == {
        ("change", "Ann"): {"building": ("12", "14")}
    }
    admin.apply(f"{HEAD}a,Ann,,,,,,\n")
    assert not any(details(admin))
    assert "holder" not in admin.cluster.command("fleet", "export").out


@pytest.mark.parametrize(
    ("text", "column"),
    [
        ("name,owner,owner town,owner country\na,Ann,Paris,France\n", "owner country"),
        ("name,owner,owner street,owner town\na,Ann,Ring,\n", "owner town"),
        ("name,owner,account holder\na,Ann,One\nb,Ann,Two\n", "account holder"),
        ("name,account holder\na,One\n", "account holder"),
    ],
)
def test_an_invalid_detail_is_refused(admin: Admin, text: str, column: str) -> None:
    assert [refused for _, refused in admin.errors(text)] == [column]


def test_an_invalid_country_is_not_also_called_missing(admin: Admin) -> None:
    result = admin.run("name,owner,owner town,owner country\na,Ann,London,UK\n")
    assert result.code != 0
    assert result.err.count("column owner country") == 1


def test_a_buyer_does_not_inherit_the_holder_or_the_address(admin: Admin) -> None:
    assert [*admin.errors(f"{HEAD}a,Ann,{ANN}b,Bob,{ANN}")] == [(3, "account holder"), (3, "owner street")]


@pytest.mark.parametrize("suffix", [".csv", ".xlsx", ".yaml"])
def test_an_export_carries_the_details_to_another_cluster(admin: Admin, suffix: str) -> None:
    path, other = admin.folder / f"export{suffix}", Admin(admin.folder, LocalCluster())
    assert (
        admin.cluster.command("fleet", "export", path).code
        == other.cluster.command("fleet", "apply", path).code
        == 0
    )
    assert details(other) == STORED
