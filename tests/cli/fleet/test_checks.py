"""Several checks and conditions in a fleet file, further options, and the warnings about FRESH."""

from __future__ import annotations

import io
import json
from itertools import permutations
from pathlib import Path

import openpyxl
import pytest

from super_node.ledger.measurement.check_types import Check, Endpoint
from super_node.operations.fleet.sheet import read_fleet_table
from tests.cli.fleet.fleet_support import HOST, Admin, guide_sheets, plan_of
from tests.support.local_cluster import LocalCluster

TLS, WS = "https://127.0.0.1", "ws://127.0.0.1"
KEYS = "name,url,header,text\na,HOST/1,K: one,x\na,HOST/2,K: two,y\na,HOST/3,,z\n"


@pytest.fixture
def admin(tmp_path: Path) -> Admin:
    return Admin(tmp_path, LocalCluster())


def checks(admin: Admin) -> tuple[Endpoint, ...]:
    """Return the checks of the follower a, with their secrets."""
    return admin.cluster.machine.ledger.terms.of("a").check.endpoints


def keys(admin: Admin) -> list[tuple[str, str | None, str | None]]:
    return [(each.url[-1], dict(each.headers).get("K"), each.text) for each in checks(admin)]


def warnings(admin: Admin, text: str, *options: str, suffix: str = ".csv") -> dict[str, str]:
    result = admin.run(text, "--json", *options, suffix=suffix)
    assert result.code == 0, result
    return {each["column"]: each["message"] for each in json.loads(result.out)["warnings"] if each["column"]}


def test_rows_with_one_name_are_one_follower_and_the_plan_says_so(admin: Admin) -> None:
    text = "name,url,owner,weight,id\na,HOST,,,\nb,HOST,,10,\na,icmp://127.0.0.1,Ann,30,a\n"
    plan = admin.run(text, "--dry-run").out
    assert "a: (none) -> 2" in plan[plan.index("! Number of checks") :]
    assert admin.apply(text, "--scale-weights", "0.1")["add", "a"]["checks"] == (None, 2)
    a, _ = json.loads(admin.cluster.command("fleet", "list", "--json").out)["followers"]
    assert (a["url"], a["urls"], a["owner"], a["weight"]) == (HOST, [HOST, "icmp://127.0.0.1"], "Ann", 3)
    assert admin.apply("name,url\nc,icmp://127.0.0.1\nc,HOST") == {("change", "a"): {"name": ("a", "c")}}
    assert admin.apply("name,url\nc,HOST")["change", "a"]["checks"] == (2, 1)


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("name,url\na,HOST\na,HOST/", (3, "name")),
        ("name,url\na,\na,HOST", (3, "name")),
        ("name,weight\na,1\na,1", (3, "name")),
        ("name,url,owner\na,HOST/1,Ann\na,HOST/2,Bob", (3, "owner")),
        ("name,url,weight\na,HOST/1,1\na,HOST/2,2", (3, "weight")),
        ("name,url,id\na,HOST/1,x\nb,HOST/2,x", (3, "id")),
        ("name,url\n" + "".join(f"a,HOST/{at}\n" for at in range(9)), (10, "name")),
        ("name,url,text\na,HOST,x\na,icmp://127.0.0.1,x", (3, "text")),
        ("name,url,age\na,HOST,$.time 2x", (2, "age")),
        ("name,url,age\na,HOST,$.time 2m\nb,HOST,2m", (3, "age")),
        (f"name,url,pin\na,{TLS},{'a' * 63}", (2, "pin")),
        (f"name,url,connect\na,{WS},127.0.0.1:x", (2, "connect")),
        ("name,url,insecure\na,tls://127.0.0.1,yes\nb,tls://127.0.0.1,yse", (3, "insecure")),
        ("name,url,status\na,HOST,200.4", (2, "status")),
    ],
)
def test_a_mistake_is_refused_at_its_cell(admin: Admin, text: str, place: tuple[int, str]) -> None:
    assert list(admin.errors(text)) == [place]


def test_two_followers_with_one_name_stay_apart(admin: Admin) -> None:
    for its_id in "12":
        admin.cluster.ok("FOLLOWER", "SET", its_id, "ENROLL", "NAME", "a", "CHECK", f"{HOST}/{its_id}")
    assert admin.apply("name,url,id\na,HOST/1,1\na,HOST/2,") == {}


def test_connect_tells_a_new_member_from_a_renamed_member(admin: Admin) -> None:
    head = "name,url,connect\n"
    admin.apply(head + "a,HOST,127.0.0.2")
    assert list(admin.apply("name,url\nb,HOST")) == [("change", "a")]
    assert list(admin.apply(head + "c,HOST,localhost")) == [("add", "c")]
    assert admin.apply(head + "d,HOST,LocalHost\ne,HOST,127.0.0.2") == {
        ("change", "c"): {"name": ("c", "d")},
        ("change", "a"): {"name": ("b", "e")},
    }


def test_other_data_in_connect_does_not_prevent_a_rename(admin: Admin) -> None:
    admin.apply("name,url\na,HOST/1\nb,HOST/2")
    assert list(admin.apply("name,url,connect\nc,HOST/1,dsl\nb,HOST/2,fiber")) == [("change", "a")]


def test_a_new_row_without_a_url_is_pointed_to_push_reports(admin: Admin) -> None:
    (warning,) = json.loads(admin.run("name,url\na,", "--json").out)["warnings"]
    assert "fleet push" in warning["message"]


def test_sorting_and_deleting_rows_moves_no_secret(admin: Admin) -> None:
    admin.apply(KEYS)
    head, *rows = admin.cluster.command("fleet", "export").out.splitlines()
    assert head.endswith(",redirects,send")
    for order in permutations(rows):
        assert admin.apply("\n".join([head, *order])) == {}
    admin.apply("\n".join([head, rows[2], rows[1]]))
    assert keys(admin) == [("2", "two", "y"), ("3", None, "z")]


def test_missing_columns_leave_each_check_unchanged(admin: Admin) -> None:
    admin.apply(KEYS)
    assert admin.apply("name,weight\na,2") == {("change", "a"): {"weight": (1, 2)}}
    assert admin.apply("name,text\na,z\na,y\na,x") == {}
    assert "column url" in admin.errors("name,text\na,new")[2, "text"]
    assert admin.errors("name,url\na,HOST/4\na,HOST/5\na,HOST/3")
    admin.apply("name,url\na,HOST/3\na,HOST/1\na,HOST/4")
    assert keys(admin) == [("1", "one", "x"), ("4", "two", "y"), ("3", None, "z")]


def test_one_secret_is_replaced_and_another_is_kept(admin: Admin) -> None:
    admin.apply(KEYS)
    changes = admin.apply(KEYS.replace("one", "${unchanged}").replace("two", "new"))
    assert list(changes["change", "a"]) == ["check 2 secrets"]
    assert keys(admin)[:2] == [("1", "one", "x"), ("2", "new", "y")]
    assert "different secrets" in admin.errors(KEYS + "a,HOST/4,K: ${unchanged},")[5, "url"]
    assert "different secrets" in admin.errors("name,url,text\na,HOST/4,y")[2, "url"]
    assert list(admin.errors("name,url,connect\na,HOST/1,127.0.0.2")) == [(2, "connect")]


def test_each_line_is_a_condition_or_a_message_except_for_tcp(admin: Admin) -> None:
    admin.apply(
        f'name,url,text,json,send\na,{WS},"x\r\n\r\ny","a == 1\nb > 2","p\nq"\n'
        f'a,tcp://127.0.0.1:9,,,"p\nq"\na,{WS}/2,,"a ==\n1","[\n 1\n]"'
    )
    ws, tcp, indented = checks(admin)
    assert (ws.texts, len(ws.comparisons), ws.messages) == (("x", "y"), 2, ("p", "q"))
    assert (tcp.messages, indented.messages, indented.json) == (("p\nq",), ("[\n 1\n]",), ("a", "==", "1"))


@pytest.mark.parametrize(
    ("column", "cells"),
    [
        ("age", ("3 years", "since 2019")),
        ("age", ("ca.2019", "$5")),
        ("connect", ("2.4GHz", "802.11ac")),
        ("connect", ("12.03.2021", "2.5")),
        ("connect", ("00:1a:2b:3c:4d:5e", "10:30")),
        ("pin", ("560001", "")),
        ("peers", ("12", "7")),
        ("connect", ("fiber", "dsl")),
    ],
)
def test_other_data_in_a_column_is_ignored_with_a_warning(
    admin: Admin, column: str, cells: tuple[str, str]
) -> None:
    assert "ignored" in warnings(admin, f"name,url,{column}\na,HOST,{cells[0]}\nb,HOST,{cells[1]}")[column]
    assert checks(admin) == (Check(HOST),)


@pytest.mark.parametrize(
    ("column", "cells"),
    [("peers", ("roof", "barn")), ("connect", ("127.0.0.2", "ask Ann")), ("insecure", ("no", "yes"))],
)
def test_a_column_that_may_be_an_option_is_refused(admin: Admin, column: str, cells: tuple[str, str]) -> None:
    (message,) = admin.errors(f"name,url,{column}\na,HOST,{cells[0]}\nb,HOST,{cells[1]}").values()
    assert f"'check {column}'" in message


def test_an_age_that_could_be_prose_is_not_read_silently(admin: Admin) -> None:
    assert "'check age'" in admin.errors("name,url,age\na,HOST,about 5m")[2, "age"]


def test_other_data_may_have_any_shape_and_clears_nothing(admin: Admin) -> None:
    admin.apply("name,url,age\na,HOST,$.time 2m")
    assert list(admin.apply("name,age,pin\na,,1\nb,3,")) == [("add", "b")]
    assert "keep one" in admin.errors("name,pin,PIN\na,1,2")[None, None]
    assert "peers" in warnings(admin, "- {name: a, peers: [b, c]}", suffix=".yaml")


def test_the_first_use_of_connect_is_pointed_out(admin: Admin) -> None:
    text = "name,url,connect\na,HOST/1,\na,HOST/2,127.0.0.2"
    printed = admin.run(text).err
    assert "is read as the check option" in printed
    assert (warnings(admin, text), checks(admin)[1].connect) == ({}, "127.0.0.2")


def test_cells_as_a_spreadsheet_saves_them(admin: Admin) -> None:
    book, file = openpyxl.Workbook(), io.BytesIO()
    book.active.append(["Name", "URL", "Insecure?", "Status", "Age"])
    statuses = [200401, 200.401, "200,401", "200; 401"] * 2
    for at, flag in enumerate([True, "Yes", "x", 1, False, "no", 0, None]):
        book.active.append(["a", f"{TLS}/{at}", flag, statuses[at], "#N/A"])
    book.save(file)
    (admin.folder / "f.xlsx").write_bytes(file.getvalue())
    assert admin.cluster.command("fleet", "apply", admin.folder / "f.xlsx").code == 0
    assert [(each.insecure, each.statuses) for each in checks(admin)] == [
        (at < 4, "200,401") for at in range(8)
    ]
    assert "grpcs://" in admin.errors("name,url\nb,grpc.example.org:443")[2, "url"]


def test_the_sheets_of_the_guide_are_valid(admin: Admin) -> None:
    """tests/proof/nodes/test_networks.py probes their services."""
    plans = [
        plan_of(admin.cluster, read_fleet_table(text.encode(), f"f.{kind}")) for kind, text in guide_sheets()
    ]
    assert [each.errors for each in plans] == [[]] * 4
    assert [it.column for each in plans for it in each.warnings] == ["connect", "insecure"]


def test_fresh_requires_peers_and_warns_of_few_services(admin: Admin) -> None:
    assert [*admin.errors("name,url,fresh\na,HOST,$.h 5")] == [(2, "peers")]
    head = "name,url,peers,fresh\n"
    assert "AGE" in warnings(admin, head + "a,HOST,old,$.h 5\nb,HOST,old,h 5\nb,HOST/2,old,h 5")["fresh"]
    assert warnings(admin, head + "c,HOST/c,old,h 9") == {}
    assert "AGE" in warnings(admin, head + "d,HOST/d,young,h 5")["fresh"]
    assert warnings(admin, "name,url,peers,age\nd,HOST/d,young,$.t 1m") == {}
