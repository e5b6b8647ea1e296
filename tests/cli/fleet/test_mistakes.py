"""Ordinary edits of a fleet file that must not be misread, and the way through for each refusal."""

from __future__ import annotations

from pathlib import Path

import pytest
from openpyxl import Workbook

from super_node.operations.fleet.roster import read_roster
from super_node.tables.cells import TableLimits
from tests.cli.fleet.fleet_support import HOST, Admin
from tests.support.local_cluster import IBAN, OTHER_IBAN, LocalCluster, Result
from tests.support.workbooks import text_cell, text_row, workbook_parts, zipped

FLEET = [("name", "url"), ("a", f"{HOST}/a"), ("b", f"{HOST}/b")]
CONTACTS = [("Name", "Phone"), ("Ann", "555 0100")]
HEAD, ANN = "name,owner,email,account\n", f"ann@example.org,{IBAN}\n"


@pytest.fixture
def admin(tmp_path: Path) -> Admin:
    return Admin(tmp_path, LocalCluster())


def apply_bytes(admin: Admin, content: bytes, *options: str) -> Result:
    (admin.folder / "fleet").write_bytes(content)
    return admin.cluster.command("fleet", "apply", admin.folder / "fleet", *options)


def apply_book(admin: Admin, *options: str, **sheets: list[tuple[str, ...]]) -> Result:
    book = Workbook()
    for title, rows in sheets.items():
        sheet = book.create_sheet(title)
        for row in rows:
            sheet.append(row)
    book.save(admin.folder / "fleet.xlsx")
    return admin.cluster.command("fleet", "apply", admin.folder / "fleet.xlsx", *options)


def enrolled(admin: Admin) -> list[str]:
    return [each.name for each in read_roster(admin.cluster).followers.values() if not each.retired]


def accounts(admin: Admin) -> dict[str, str]:
    return {each.name: each.account for each in read_roster(admin.cluster).owners.values()}


def test_another_list_in_front_is_not_taken_for_the_fleet(admin: Admin) -> None:
    first = apply_book(admin, Contacts=CONTACTS, Fleet=FLEET)
    assert (first.code, "--sheet" in first.err, enrolled(admin)) == (2, True, [])
    assert "'Fleet'" in apply_book(admin, "--sheet", "Flet", Contacts=CONTACTS, Fleet=FLEET).err
    assert apply_book(admin, "--sheet", "fleet", Contacts=CONTACTS, Fleet=FLEET).code == 0
    links = [("Name", "Link"), ("Manual", HOST)]
    renamed = [("Box", "url", "owner"), *FLEET[1:]]
    for front, fleet in ((CONTACTS, FLEET), (links, FLEET), (CONTACTS, renamed)):
        assert apply_book(admin, "--prune", Front=front, Fleet=fleet).code == 2
    assert enrolled(admin) == ["a", "b"]


def test_the_fleet_in_front_needs_no_option(admin: Admin) -> None:
    old = [("name", "url", "owner"), ("old", HOST, "Ann")]
    assert apply_book(admin, "--prune", Fleet=FLEET, Old=old, Contacts=CONTACTS).code == 0
    assert apply_book(admin, "--prune", Fleet=[("name",), ("a",)], Old=FLEET).code == 0
    assert enrolled(admin) == ["a"]


def test_a_new_fleet_in_front_of_other_lists_needs_no_option(admin: Admin) -> None:
    owners = [("Name", "E-mail", "IBAN"), ("Ann", "ann@example.org", IBAN)]
    assert apply_book(admin, Fleet=[("name", "owner"), ("c", "Ann")], Owners=owners, Links=FLEET).code == 0
    assert apply_book(admin, "--prune", Fleet=FLEET, Owners=owners).code == 0
    assert enrolled(admin) == ["a", "b"]


def test_a_file_that_is_not_utf_8_requires_its_encoding(admin: Admin) -> None:
    text = "name;owner\r\na;Jiří Dvořák\r\n"
    refused = apply_bytes(admin, text.encode("cp1250"))
    assert (refused.code, "--encoding" in refused.err, accounts(admin)) == (2, True, {})
    assert apply_bytes(admin, text.encode("cp1250"), "--encoding", "windows-1250").code == 0
    assert [*accounts(admin)] == ["Jiří Dvořák"]


def test_a_buyer_does_not_inherit_the_seller_s_details(admin: Admin) -> None:
    admin.apply(f"{HEAD}a,Ann,{ANN}b,Ann,,\nc,Bob,,\n")
    for buyer in ("Zoe", "Bob"):
        errors = admin.errors(f"{HEAD}a,{buyer},{ANN}b,Ann,,\n")
        assert {*errors} == {(2, "account"), (2, "email"), (3, "account")}
    sold = f"{HEAD}a,Zoe,zoe@example.org,{IBAN}\nb,Zoe,,\n"
    assert [*admin.errors(sold, "--sold-to", "Zoe")] == [(2, "account")]
    admin.apply(f"{HEAD}a,Zoe,zoe@example.org,{OTHER_IBAN}\nb,Ann,{ANN}")
    assert accounts(admin) == {"Ann": IBAN, "Bob": "", "Zoe": OTHER_IBAN}
    admin.apply(f"{HEAD}a,Ann,{ANN}")


def test_owners_can_share_an_account(admin: Admin) -> None:
    admin.apply(f"{HEAD}a,Ann,{ANN}b,Ann,{ANN}")
    shared = f"{HEAD}a,Ann,{ANN}b,Zoe,{ANN}"
    assert admin.errors(shared, "--allow-shared", "Bob")
    admin.apply(shared, "--allow-shared", "zoe")
    assert [*admin.errors(f"{shared}c,Bob,{ANN}")] == [(4, "account")]
    admin.apply(f"{shared}c,Bob,{ANN}", "--allow-shared", "Bob")
    assert admin.apply(admin.cluster.command("fleet", "export").out) == {}
    assert accounts(admin) == {"Ann": IBAN, "Zoe": IBAN, "Bob": IBAN}


def test_a_first_sheet_cannot_repeat_an_account_and_an_exchange_needs_both_names(admin: Admin) -> None:
    sheet = "name,owner,account\na,Ann,{}\nb,Bob,{}\n"
    assert [*admin.errors(sheet.format(IBAN, IBAN))] == [(3, "account")]
    admin.apply(sheet.format(IBAN, OTHER_IBAN))
    exchanged = sheet.format(OTHER_IBAN, IBAN)
    assert [*admin.errors(exchanged)] == [(2, "account"), (3, "account")]
    assert [*admin.errors(exchanged, "--allow-shared", "Ann")] == [(3, "account")]
    admin.apply(exchanged, "--allow-shared", "Ann", "--allow-shared", "Bob")
    assert accounts(admin) == {"Ann": OTHER_IBAN, "Bob": IBAN}


def test_an_heir_can_take_over_all_followers_and_the_account(admin: Admin) -> None:
    admin.apply(f"{HEAD}a,Ann,{ANN}")
    changes = admin.apply(f"{HEAD}a,Zoe,{ANN}", "--sold-to", "Zoe", "--allow-shared", "Zoe")
    assert changes["change", "a"] == {"owner": ("Ann", "Zoe")}


def test_an_email_address_identifies_no_owner(admin: Admin) -> None:
    admin.apply(f"{HEAD}a,Ann,{ANN}")
    admin.apply(f"{HEAD}b,Zoe,ann@example.org,{OTHER_IBAN}\n")
    assert accounts(admin) == {"Ann": IBAN, "Zoe": OTHER_IBAN}


@pytest.mark.parametrize(
    "sheet",
    [
        f"{HEAD}a,Zoe,{ANN}b,Zoe,,\n",
        f"{HEAD}a,Zoe,ann@example.org,{OTHER_IBAN}\n",
        f"{HEAD}a,Zoe,zoe@example.org,{OTHER_IBAN}\n",
        f"name,owner,account\na,Zoe,{OTHER_IBAN}\n",
        "name,owner\na,Zoe\nb,Zoe\n",
        f"owner id,{HEAD}Ann,a,Zoe,zoe@example.org,{OTHER_IBAN}\n",
    ],
)
def test_a_new_name_is_refused_until_it_is_called_a_rename(admin: Admin, sheet: str) -> None:
    admin.apply(f"{HEAD}a,Ann,{ANN}b,Ann,,\n")
    assert "--renamed-to Zoe" in admin.errors(sheet)[2, "owner"]
    assert admin.errors(sheet, "--renamed-to", "Zoe", "--sold-to", "Zoe")
    assert [*admin.apply(sheet, "--renamed-to", "Zoe")] == [("change", "Ann")]
    assert admin.apply(admin.cluster.command("fleet", "export").out) == {}


@pytest.mark.parametrize(
    ("sheet", "options"),
    [
        ("name,owner\na,Zoe\n", ["--sold-to", "Zoe"]),
        ("name,owner,owner id\na,Zoe,zoe\n", []),
        (f"{HEAD}a,Zoe,zoe@example.org,{OTHER_IBAN}\n", ["--sold-to", "Zoe"]),
    ],
)
def test_a_sale_leaves_the_seller_as_they_are(admin: Admin, sheet: str, options: list[str]) -> None:
    admin.apply(f"{HEAD}a,Ann,{ANN}")
    assert admin.errors("name,owner,owner id\na,Zoe,Ann\n", "--sold-to", "Zoe")
    assert admin.apply(sheet, *options)["change", "a"] == {"owner": ("Ann", "Zoe")}
    assert accounts(admin)["Ann"] == IBAN


@pytest.mark.parametrize("option", ["--renamed-to", "--sold-to", "--allow-shared"])
def test_an_option_for_an_owner_whom_the_file_lacks_is_refused(admin: Admin, option: str) -> None:
    admin.apply("name,owner\na,Ann Meyer\n")
    assert "'Ann Meyer'" in admin.errors("name,owner\na,Ann Meyer\n", option, "Ann Meier")[None, None]


@pytest.mark.parametrize(("first", "second"), [("--sold-to", "--renamed-to"), ("--renamed-to", "--sold-to")])
def test_the_other_answer_names_the_way_back(admin: Admin, first: str, second: str) -> None:
    admin.apply("name,owner\na,Ann\n")
    admin.apply("name,owner\na,Zoe\n", first, "Zoe")
    assert "fleet undo" in admin.errors("name,owner\na,Zoe\n", second, "Zoe")[None, None]


@pytest.mark.parametrize("sheet", ["name,owner\na,Zoe\nb,Ann\n", "name,owner,owner id\na,Zoe,zoe\n"])
def test_a_rename_that_would_be_a_sale_is_refused(admin: Admin, sheet: str) -> None:
    admin.apply("name,owner\na,Ann\nb,Ann\n")
    assert [*admin.errors(sheet, "--renamed-to", "Zoe")] == [(None, None)]


def test_a_correction_that_matches_nothing_is_refused(admin: Admin) -> None:
    admin.cluster.begin_periods()
    admin.apply("name,weight\na,1\n")
    admin.cluster.run_interval()
    admin.apply("name,weight\na,2\n")
    period = admin.cluster.machine.ledger.periods.running(admin.cluster.now_ms).name

    backdated = ("--from-period", period, "a typo")
    assert "fleet correct" in admin.errors("name,weight\na,2\nb,1\n", *backdated)[None, None]
    assert admin.apply("name,weight\na,3\n", *backdated)


def test_a_rename_needs_one_former_name_and_one_new_name(admin: Admin) -> None:
    admin.apply("name,owner\na,Ann\nb,Ann\nc,Bob\n")
    assert admin.errors("name,owner\na,Zoe\nb,Zoe\nc,Zoe\n", "--renamed-to", "Zoe")
    divided = "name,owner\na,Zoe\nb,Cy\n"
    assert admin.errors(divided, "--renamed-to", "Zoe", "--renamed-to", "Cy")
    changes = admin.apply(divided, "--renamed-to", "Zoe", "--sold-to", "Cy")
    assert [*changes] == [("change", "Ann"), ("add", "Cy"), ("change", "b")]


def test_each_kind_of_account_may_have_its_own_column(admin: Admin) -> None:
    wallet = "0x" + "ab" * 20
    text = (
        f"name,owner,IBAN,PayPal,Wallet\na,Ann,{IBAN},,\nb,Bob,,bob@example.org,\nc,Cy,,,{wallet}\nd,Ann,,,\n"
    )
    assert "ignored" not in admin.run(text).err
    assert accounts(admin) == {"Ann": IBAN, "Bob": "bob@example.org", "Cy": wallet}
    assert "'IBAN' and 'PayPal'" in admin.errors(f"{text}e,Ann,{IBAN},ann@example.org,\n")[None, None]
    entry = f"- {{name: a, owner: Ann, iban: {IBAN}, paypal: %s}}"
    assert admin.apply(entry % "", suffix=".yaml") == {}
    assert admin.errors(entry % "ann@example.org", suffix=".yaml")


def test_the_cause_is_named_if_two_columns_mean_the_same(admin: Admin) -> None:
    said = admin.run(f"Name,Gateway,owner,account,iban\na,b,Ann,,{IBAN}\n").err
    assert "read from 'Name'" in said and "read from 'account'" in said and "did you mean" not in said
    assert "'Service' and 'Gateway'" in admin.errors("Service,Gateway\na,b\n")[None, None]


def test_a_dividing_line_is_no_follower(admin: Admin) -> None:
    done = admin.run("name,weight\na,2\n-----,---\nb,3\n```,\n")
    assert (done.code, done.err.count("dividing line"), enrolled(admin)) == (0, 2, ["a", "b"])


def test_a_formula_for_an_empty_cell_makes_no_owner(admin: Admin) -> None:
    lookup = "<f>Owners!B2</f>"
    for column, formula, code in (("owner", lookup, 2), ("owner", "", 0), ("group", lookup, 2)):
        rows = text_row("name", column) + f"<row>{text_cell('a')}<c>{formula}<v>0</v></c></row>"
        assert apply_bytes(admin, zipped(workbook_parts(rows))).code == code


@pytest.mark.parametrize("text", ["followers:\n" + "  - name: a\n" * 3 + "'", "[a, b, c,\n d,\n '"])
def test_too_many_rows_of_yaml_are_refused_before_the_end(
    admin: Admin, monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    monkeypatch.setattr("super_node.operations.fleet.yaml_table.LIMITS", TableLimits(rows=2))
    assert "2 rows" in admin.errors(text, suffix=".yaml")[None, None]


def test_another_list_in_yaml_does_not_count_as_rows(admin: Admin, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.operations.fleet.yaml_table.LIMITS", TableLimits(rows=2))
    admin.apply("followers:\n- name: a\n- name: b\nnotes:\n- new\n", suffix=".yaml")
