"""Columns whose names an operator may also use for other data."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.operations.fleet.roster import read_roster
from super_node.runtime.rules import NEWEST
from tests.cli.fleet.fleet_support import Admin
from tests.support.local_cluster import LocalCluster

ROW = "a,https://127.0.0.1:9/,Ann,"
COLUMNS = [
    ("connect", "check connect", "127.0.0.2"),
    ("insecure", "Check_Insecure", "yes"),
    ("pin", "check pin", "ab" * 32),
    ("age", "check age", "$.time 2m"),
    ("peers", "check peers", "uplink"),
    ("payee name", "sepa holder", "Accounts"),
    ("owner city,owner country", "sepa town,sepa country", "Bonn,DE"),
]


def with_a_service(folder: Path, *, enrolled_under: int = NEWEST, fresh: bool = False) -> Admin:
    admin = Admin(folder, LocalCluster(enrolled_under))
    admin.cluster.ok("OWNER", "SET", "ann", "NAME", "Ann")
    check = ("https://127.0.0.1:9/", *(("FRESH", "$.height", 5) if fresh else ()))
    admin.cluster.ok("FOLLOWER", "SET", "a", "ENROLL", "OWNER", "ann")
    if enrolled_under < NEWEST:
        admin.cluster.ok("~RULES", NEWEST)
    admin.cluster.ok("FOLLOWER", "CHECK", "a", *check)
    return admin


@pytest.mark.slow
@pytest.mark.parametrize(("plain", "explicit", "cell"), COLUMNS)
def test_a_column_means_the_same_under_both_names_and_in_every_cluster(
    tmp_path: Path, plain: str, explicit: str, cell: str
) -> None:
    fresh = plain == "peers"
    row = ROW + "$.height 5" if fresh else ROW
    changes = []
    for header, rules in ((plain, 9), (plain, NEWEST), (explicit, NEWEST)):
        admin = with_a_service(tmp_path, enrolled_under=rules, fresh=fresh)
        changes.append(admin.apply(f"name,url,owner,fresh,{header}\n{row},{cell}"))
        assert admin.apply(admin.cluster.command("fleet", "export").out) == {}
    assert changes[0] == changes[1] == changes[2] != {}


def test_an_owner_s_detail_must_be_text_and_in_one_column(tmp_path: Path) -> None:
    admin = with_a_service(tmp_path)
    assert admin.errors("followers: [{name: a, owner: Ann, payee name: [x, y]}]", suffix=".yaml")
    assert admin.errors("name,owner,owner city,payee city\na,Ann,Bonn,Kiel")


@pytest.mark.parametrize("placeholder", ["-", "N/A"])
def test_a_placeholder_is_an_empty_cell(tmp_path: Path, placeholder: str) -> None:
    admin = Admin(tmp_path, LocalCluster())
    admin.apply("name,url\na,HOST")
    admin.apply(f"name,url,connect\na,HOST,127.0.0.2\nb,HOST,{placeholder}")
    checks = [each.checks[0] for each in read_roster(admin.cluster).followers.values()]
    assert [each.as_dict().get("connect") for each in checks] == ["127.0.0.2", None]
    assert [*admin.errors("name,url,check connect\nc,HOST/c,not an address")] == [(2, "connect")]


def test_a_copied_name_is_refused(tmp_path: Path) -> None:
    admin, rows = with_a_service(tmp_path), "name,url,id\n{0},HOST,{1}\n{0},http://127.0.0.2:9,"
    assert [*admin.errors(rows.format("a", ""))] == [(3, "name")]
    assert admin.apply(rows.format("a", "a"))
    admin = Admin(tmp_path, LocalCluster())
    assert [*admin.errors(rows.format("b", ""))] == [(3, "name")]
    assert "one spelling" in admin.errors("name,url\nHall roof,HOST/1\nhall roof,HOST/2")[3, "name"]
