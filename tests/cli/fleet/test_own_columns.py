"""A column that 0.10.0 added keeps the meaning that it had in the cluster's previous release."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.machine.machine import Machine
from super_node.operations.fleet.roster import read_roster
from super_node.runtime.rules import NEWEST
from tests.cli.fleet.fleet_support import Admin
from tests.support.examples import sample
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


def upgraded(folder: Path, *versions: int, fresh: bool = False) -> Admin:
    admin = Admin(folder, LocalCluster(9))
    admin.apply(f"name,url,owner,fresh\n{ROW}")
    if fresh:  # without PEERS, which a new check requires
        admin.cluster.ok("FOLLOWER", "CHECK", "a", "https://127.0.0.1:9/", "FRESH", "$.height", 5)
    for version in versions:
        admin.cluster.ok("~RULES", version)
    admin.cluster.machine = Machine.load("test", [*admin.cluster.machine.dump()])
    return admin


@pytest.mark.parametrize(("plain", "explicit", "cell"), sample(COLUMNS))
def test_a_service_of_0_9_changes_only_on_request(
    tmp_path: Path, plain: str, explicit: str, cell: str
) -> None:
    fresh = plain == "peers"
    row = ROW + "$.height 5" if fresh else ROW
    old, renamed = (f"name,url,owner,fresh,{header}\n{row},{cell}" for header in (plain, explicit))
    assert upgraded(tmp_path, fresh=fresh).errors(old)
    admin = upgraded(tmp_path, NEWEST, fresh=fresh)
    assert admin.errors(old)
    assert admin.apply(renamed) == upgraded(tmp_path, 10, NEWEST, fresh=fresh).apply(old) != {}
    assert admin.apply(admin.cluster.command("fleet", "export").out) == {}


def test_a_later_service_takes_the_plain_column(tmp_path: Path) -> None:
    admin = upgraded(tmp_path, NEWEST)
    admin.apply("name,url\nb,HOST")
    assert [*admin.apply("name,connect\na,\nb,127.0.0.2")] == [("change", "b")]


def test_an_owner_s_detail_must_be_text_and_in_one_column(tmp_path: Path) -> None:
    admin = upgraded(tmp_path, NEWEST)
    assert admin.errors("followers: [{name: a, owner: Ann, payee name: [x, y]}]", suffix=".yaml")
    assert admin.errors("name,owner,owner city,payee city\na,Ann,Bonn,Kiel")


@pytest.mark.parametrize("placeholder", ["-", "N/A"])
def test_a_placeholder_is_an_empty_cell(tmp_path: Path, placeholder: str) -> None:
    admin = Admin(tmp_path, LocalCluster())
    admin.apply(f"name,url,connect\na,HOST,127.0.0.2\nb,HOST,{placeholder}")
    checks = [each.checks[0] for each in read_roster(admin.cluster).followers.values()]
    assert [each.as_dict().get("connect") for each in checks] == ["127.0.0.2", None]
    assert [*admin.errors("name,url,check connect\nc,HOST/c,not an address")] == [(2, "connect")]


def test_a_copied_name_is_refused(tmp_path: Path) -> None:
    admin, rows = upgraded(tmp_path, NEWEST), "name,url,id\n{0},HOST,{1}\n{0},http://127.0.0.2:9,"
    assert [*admin.errors(rows.format("a", ""))] == [(3, "name")]
    assert admin.apply(rows.format("a", "a"))
    admin = Admin(tmp_path, LocalCluster())
    assert [*admin.errors(rows.format("b", ""))] == [(3, "name")]
    assert "one spelling" in admin.errors("name,url\nHall roof,HOST/1\nhall roof,HOST/2")[3, "name"]
