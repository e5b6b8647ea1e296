"""An older file does not silently revert what a form, a command or a newer file has changed."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.operations.fleet.export import export
from super_node.operations.fleet.roster import read_roster
from super_node.runtime.rules import Rules
from tests.cli.fleet.fleet_support import HOST, Admin
from tests.support.local_cluster import IBAN, OTHER_IBAN, LocalCluster

OLD = f"""name,url,owner,email,account,owner town,owner country,group,weight
Roof,HOST/roof,Ann,ann@example.org,{IBAN},Bonn,DE,north,2
Barn,HOST/barn,Bob,,,,,,1
"""
KEEP, OVERWRITE = ("--browser-changes", "keep"), ("--browser-changes", "overwrite")
EDITS = [
    f"OWNER SET Ann ACCOUNT {OTHER_IBAN}",
    f"OWNER SET Ann NAME Anna EMAIL anna@example.org ACCOUNT {OTHER_IBAN}",
    "OWNER SET Ann TOWN Bern COUNTRY CH",
    f"OWNER SET Bob ACCOUNT {OTHER_IBAN}",
    "FOLLOWER SET Roof WEIGHT 5 GROUP south",
    "FOLLOWER SET Roof OWNER Bob",
    "FOLLOWER SET Roof CHECK OFF",
    f"FOLLOWER SET Roof NAME Tower CHECK {HOST}/tower",
    f"FOLLOWER CHECK Roof {HOST}/roof?key=s3cret",
    "FOLLOWER SET mill ENROLL",
    "FOLLOWER RETIRE Barn",
]


@pytest.fixture
def admin(tmp_path: Path) -> Admin:
    made = Admin(tmp_path, LocalCluster())
    made.apply(OLD)
    return made


def in_browser(admin: Admin, command: str) -> None:
    admin.cluster.ok("~BY", "olga", "browser:admin", *command.split())


def exported(admin: Admin) -> str:
    return export(read_roster(admin.cluster), ".csv").decode()


@pytest.mark.slow
@pytest.mark.parametrize("role", ["browser:admin", "admin"])
@pytest.mark.parametrize("edit", EDITS)
def test_an_older_file_is_refused_until_the_operator_decides(admin: Admin, edit: str, role: str) -> None:
    before = exported(admin)
    admin.cluster.ok("~BY", "olga", role, *edit.split())
    assert admin.apply(exported(admin), "--prune") == {}  # a newer file does not end the protection
    for options in ((), ("--dry-run",)):
        messages = admin.errors(OLD, "--prune", *options).values()
        assert all("olga" in each and "UTC" in each and "s3cret" not in each for each in messages)
    assert admin.apply(OLD, "--prune", *KEEP) == {}
    assert admin.apply(OLD, "--prune", *OVERWRITE) and exported(admin) == before


def test_a_correction_and_a_pardon_are_protected(admin: Admin) -> None:
    without_barn = OLD[: OLD.index("Barn")]
    admin.apply(without_barn, "--prune")
    admin.cluster.ok("FOLLOWER", "PARDON", "Barn", "it is back")
    assert "Barn" in admin.errors(without_barn, "--prune")[None, None]

    admin.cluster.ok("FOLLOWER", "WEIGHT", "Roof", 9)
    assert [*admin.errors(OLD)] == [(2, None)]


def test_a_file_takes_over_what_a_script_has_created(admin: Admin) -> None:
    admin.cluster.ok("OWNER", "SET", "Cy", "EMAIL", "cy@example.org")
    admin.cluster.ok("FOLLOWER", "CHECK", "mill", f"{HOST}/mill")
    assert [*admin.errors("name,url\nmill,\n")] == [(2, "url")]
    assert admin.apply("name,url,owner,email\nmill,HOST/new,Cy,cy@example.com\n")


def test_an_old_copy_does_not_bring_back_an_account_that_a_file_has_replaced(admin: Admin) -> None:
    admin.apply(f"name,owner,account\nRoof,Ann,{OTHER_IBAN}\n")
    assert IBAN in admin.errors(OLD)[2, None]
    assert admin.apply(OLD, *KEEP) == {}

    admin.apply(OLD.replace(IBAN, "ann@example.com"))
    assert [*admin.errors(OLD)] == [(2, None)]
    assert admin.apply(OLD, *OVERWRITE) == {("change", "Ann"): {"account": ("ann@example.com", IBAN)}}


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("north,2", "south,20"),
        ("HOST/roof", "HOST/wrong"),
        ("ann@example.org", "ann@example.com"),
        ("Bonn", "Kiel"),
        (IBAN, OTHER_IBAN),
        ("Bob,,,,,,1\n", "Ann,,,,,,1\nMill,HOST/mill,Bob,,,,,,1\n"),
        ("Barn,HOST/barn,Bob,,,,,,1\n", ""),
    ],
)
def test_the_unchanged_file_does_not_take_back_its_undo(admin: Admin, right: str, wrong: str) -> None:
    wrong_file = OLD.replace(right, wrong)
    undo_after(admin, wrong_file)
    assert all("--browser-changes" in message for message in admin.errors(wrong_file, "--prune").values())
    assert admin.apply(wrong_file, "--prune", *KEEP) == {}
    assert admin.apply(wrong_file, "--prune", *OVERWRITE)


def test_a_corrected_file_applies_after_an_undo(admin: Admin) -> None:
    right_file = OLD.replace("north", "south").replace(IBAN, OTHER_IBAN)
    wrong_file = right_file.replace(",2", ",20")
    undo_after(admin, wrong_file)
    assert admin.apply(right_file) == {
        ("change", "Ann"): {"account": (IBAN, OTHER_IBAN)},
        ("change", "Roof"): {"group": ("north", "south")},
    }
    assert [*admin.errors(wrong_file)] == [(2, None)]


def test_undone_additions_return_only_if_the_file_was_corrected(admin: Admin) -> None:
    wrong_file = OLD + "Mill,HOST/mill,Cy,cy@example.org,,,,,1\n"
    undo_after(admin, wrong_file)
    assert [*admin.errors(wrong_file)] == [(4, None)]
    assert ("enroll", "Mill") in admin.apply(wrong_file.replace("cy@", "cyril@"))


def undo_after(admin: Admin, wrong_file: str) -> None:
    admin.cluster.begin_periods()
    admin.cluster.run_interval()
    admin.apply(wrong_file, "--prune")
    admin.cluster.run_interval()
    assert admin.cluster.command("fleet", "undo", "--yes").code == 0


@pytest.mark.parametrize("role", ["browser:admin", "admin"])
def test_a_file_can_change_a_changed_account_again(admin: Admin, role: str) -> None:
    admin.cluster.ok("~BY", "olga", role, "OWNER", "SET", "Ann", "ACCOUNT", OTHER_IBAN)
    changes = admin.apply(OLD.replace(IBAN, "ann@example.com"))
    assert changes == {("change", "Ann"): {"account": (OTHER_IBAN, "ann@example.com")}}


def test_an_emptied_account_can_be_entered_again(admin: Admin) -> None:
    admin.apply(OLD.replace(IBAN, ""), "--confirm", "account")
    assert admin.apply(OLD) == {("change", "Ann"): {"account": (None, IBAN)}}


def test_erasing_an_owner_erases_their_former_accounts(admin: Admin) -> None:
    admin.apply(OLD.replace(IBAN, OTHER_IBAN))
    admin.cluster.ok("FOLLOWER", "RETIRE", "Roof")
    admin.cluster.ok("OWNER", "ERASE", "Ann")
    assert read_roster(admin.cluster).owners["Ann"].edits == ()


def test_commands_from_before_the_upgrade_are_protected(tmp_path: Path) -> None:
    admin = Admin(tmp_path, LocalCluster(Rules.ACTS))
    admin.apply(OLD)
    admin.cluster.ok("FOLLOWER", "SET", "Barn", "WEIGHT", 7)
    admin.apply(OLD)
    admin.cluster.ok("FOLLOWER", "SET", "Roof", "WEIGHT", 5)
    admin.cluster.ok("OWNER", "SET", "Ann", "ACCOUNT", OTHER_IBAN)
    admin.cluster.ok("~RULES", Rules.OUTSIDE_EDITS)

    changes = admin.apply(OLD.replace(",,1", ",,4"), *KEEP)
    assert changes == {("change", "Barn"): {"weight": (1, 4)}}


def test_other_cells_apply_and_overwriting_ends_the_protection(admin: Admin) -> None:
    in_browser(admin, "FOLLOWER SET Roof WEIGHT 5")
    assert admin.apply(OLD.replace("north", "east"), *KEEP) == {
        ("change", "Roof"): {"group": ("north", "east")}
    }
    admin.apply(OLD, *OVERWRITE)
    assert admin.apply(OLD.replace(",2", ",3")) == {("change", "Roof"): {"weight": (2, 3)}}


@pytest.mark.parametrize("buyer", ["Bob", "Cem"])
def test_a_buyer_inherits_nothing_after_a_transfer_in_the_browser(admin: Admin, buyer: str) -> None:
    in_browser(admin, "FOLLOWER SET Roof OWNER Bob")
    sold = OLD.replace("Ann", buyer) + "Mill,HOST/mill,Ann,,,,,,1\n"
    messages = admin.errors(sold, *KEEP, "--confirm", "account").values()
    assert ["of 'Ann'" in each for each in messages] == [True, True]
    assert admin.apply(sold, *KEEP, "--confirm", "account", "--allow-shared", buyer)


def test_an_export_whose_secrets_have_moved_is_a_conflict(admin: Admin) -> None:
    admin.apply("name,header\nRoof,X-Key: one")
    old = exported(admin)
    in_browser(admin, "FOLLOWER SET Roof CHECK http://127.0.0.1:10 HEADER X-Key two")
    assert admin.apply(old, *KEEP) == {}


def test_the_first_name_is_known_after_many_renames(admin: Admin) -> None:
    for number in range(20):
        in_browser(admin, f"OWNER SET Bob NAME Bob{number}")
    assert admin.apply(OLD, *KEEP) == {}


def test_the_protection_survives_a_snapshot(admin: Admin) -> None:
    in_browser(admin, EDITS[1])
    machine = admin.cluster.machine
    admin.cluster.machine = type(machine).load("test", machine.dump())
    assert admin.errors(OLD) and admin.apply(OLD, *KEEP) == {}
