"""The accidents of a spreadsheet: a partial sort, a shifted column, emptied cells and an old copy."""

from __future__ import annotations

import re
from pathlib import Path
from random import Random
from unittest import mock

import pytest

from super_node.operations.fleet.roster import Roster, read_roster
from tests.cli.fleet.fleet_support import Admin
from tests.support.examples import examples
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import LocalNetwork

Sheet = list[dict[str, str]]

FLEET = [
    {
        "name": name,
        "url": f"HOST/{name}",
        "header": f"X-Key: of-{name}",
        "owner": owner,
        "email": f"{owner}@example.org",
        "account": f"{owner}@example.com",
        "account holder": f"{owner} Ltd",
        "weight": weight,
    }
    for name, owner, weight in (("roof", "ann", "7"), ("mill", "bob", "2"), ("barn", "cy", "3"))
]


@pytest.fixture
def admin(tmp_path: Path) -> Admin:
    made = Admin(tmp_path, LocalCluster())
    made.apply(text_of(FLEET))
    return made


def text_of(sheet: Sheet) -> str:
    lines = [",".join(sheet[0]), *(",".join(row.values()) for row in sheet)]
    return "\n".join(lines) + "\n"


def with_cells(sheet: Sheet, columns: list[str], source: Sheet) -> Sheet:
    """Return the sheet with these columns from the rows of `source`."""
    return [
        row | {column: other[column] for column in columns} for row, other in zip(sheet, source, strict=True)
    ]


def blank(sheet: Sheet) -> dict[str, str]:
    return dict.fromkeys(sheet[0], "")


@pytest.mark.parametrize("column", ["url", "header", "account", "weight"])
def test_an_emptied_cell_is_refused_until_its_column_is_confirmed(admin: Admin, column: str) -> None:
    emptied = {column: "", "header": ""} if column == "url" else {column: ""}
    sheet = text_of([FLEET[0] | emptied, *FLEET[1:]])
    assert [*admin.errors(sheet)] == [(2, column)]
    assert admin.errors(sheet, "--confirm", "owner")
    assert admin.apply(sheet, "--confirm", column)


@pytest.mark.parametrize("way", ["sheet", "form", "command"])
def test_a_service_without_its_url_has_a_day_for_its_first_report(local: LocalNetwork, way: str) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    cluster.run_interval()
    if way == "sheet":
        admin = Admin(local.config.parent, cluster)
        assert "fleet push" in admin.run("name,url\nroof,\n", "--confirm", "url").err
    elif way == "form":
        assert "within a day" in local.visitor("operator").send("/services/roof/edit", "Save", url="").text
    else:
        cluster.ok("FOLLOWER", "CHECK", "roof", "OFF")

    healths = []
    for _ in range(5):  # eight hours each
        cluster.run_interval(down=["roof"])
        healths.append(read_roster(cluster).followers["roof"].health)
    assert "down" not in healths[:3] and healths[-1] == "down"


def test_a_probe_that_has_failed_counts_although_its_check_is_removed(local: LocalNetwork) -> None:
    cluster = local.cluster
    cluster.add_fleet()
    cluster.run_interval()
    open_interval = cluster.open_interval

    def open_and_remove() -> None:
        open_interval()
        cluster.ok("FOLLOWER", "CHECK", "roof", "OFF")

    with mock.patch.object(cluster, "open_interval", open_and_remove):
        cluster.run_interval(down=["roof"])
    assert read_roster(cluster).followers["roof"].health == "down"


def test_the_page_asks_for_the_same_confirmation_and_marks_the_change(local: LocalNetwork) -> None:
    operator = local.visitor("operator")
    Admin(local.config.parent, local.cluster).apply(text_of(FLEET))
    refused = operator.send("/sheet", "Show", file=("fleet.csv", b"name,weight\nroof,3\nbarn,7\n"))
    assert (refused.code, "Changed on purpose" in refused.text) == (422, True)

    preview = operator.send(refused, "Update the preview", confirmed="weight")
    assert "Changed services (2)" in preview.links
    another_file = ("other.csv", b"name,weight\nroof,2\nmill,7\n")
    assert operator.send(preview, "Show", file=another_file).code == 422
    assert "The sheet is applied" in operator.send(preview, "Apply").text


def test_an_emptied_owner_is_refused(admin: Admin) -> None:
    assert [*admin.errors("name,owner\nroof,\n")] == [(2, "owner")]
    assert admin.apply("name,owner\nroof,\n", "--confirm", "owner")


def test_a_confirmation_cannot_stay_in_a_script(admin: Admin) -> None:
    assert [*admin.errors("name,weight\nroof,8\n", "--confirm", "url")] == [(None, None)]


def test_a_weight_of_1_that_is_typed_or_unchanged_needs_no_confirmation(admin: Admin) -> None:
    assert admin.apply("name,weight\nroof,1\n") == {("change", "roof"): {"weight": (7, 1)}}
    assert admin.apply("name,weight\nroof,\n") == {}


@pytest.mark.parametrize("column", ["url", "email", "account", "account holder"])
def test_cells_that_change_places_are_refused(admin: Admin, column: str) -> None:
    exchanged = with_cells(FLEET, [column], FLEET[::-1])
    assert {*admin.errors(text_of(exchanged))} == {(2, column), (4, column)}

    moved_up = with_cells(FLEET, [column], [*FLEET[1:], blank(FLEET)])
    assert (2, column) in admin.errors(text_of(moved_up))


@pytest.mark.parametrize("column", ["weight", "group"])
def test_values_that_are_only_reordered_are_refused(admin: Admin, column: str) -> None:
    sheet = "name,%s\nroof,%d\nmill,%d\nbarn,%d\n"
    admin.apply(sheet % (column, 7, 2, 3))
    assert [*admin.errors(sheet % (column, 2, 3, 7))] == [(2, column)]
    assert len(admin.apply(sheet % (column, 2, 3, 7), "--confirm", column)) == 3


@pytest.mark.parametrize(
    ("column", "command", "cell"),
    [
        ("account", "OWNER SET ann ACCOUNT new@example.com", "new@example.com"),
        ("email", "OWNER SET ann EMAIL new@example.org", "new@example.org"),
        ("url", "FOLLOWER SET roof KEEPSECRETS CHECK http://127.0.0.1:9/new", "HOST/new"),
        ("weight", "FOLLOWER SET roof WEIGHT 9", "9"),
    ],
)
def test_a_kept_value_does_not_hide_a_partial_sort(
    admin: Admin, column: str, command: str, cell: str
) -> None:
    admin.cluster.ok(*command.split())
    updated = [FLEET[0] | {column: cell}, *FLEET[1:]]
    for sheet in [updated] if column == "weight" else [updated, FLEET]:  # a former weight is unknown
        exchanged = text_of(with_cells(sheet, [column], sheet[::-1]))
        assert column in {name for _, name in admin.errors(exchanged, "--browser-changes", "keep")}


def test_an_owner_does_not_get_the_former_account_of_another(admin: Admin) -> None:
    admin.cluster.ok("OWNER", "SET", "ann", "ACCOUNT", "new@example.com")
    sheet = "name,owner,account\nmill,bob,ann@example.com\n"
    assert "former account" in admin.errors(sheet)[2, "account"]
    assert admin.apply(sheet, "--allow-shared", "bob")


def test_owners_who_change_places_with_all_their_details_are_refused(admin: Admin) -> None:
    sheet = text_of(with_cells(FLEET, ["owner", "email", "account", "account holder"], FLEET[::-1]))
    assert {*admin.errors(sheet)} == {(2, "owner"), (4, "owner")}
    assert len(admin.apply(sheet, "--confirm", "owner")) == 2


def test_an_ordinary_month_needs_no_option(admin: Admin) -> None:
    roof, mill, barn = FLEET
    sold = barn | {key: mill[key] for key in ("owner", "email", "account", "account holder")}
    added = {column: cell.replace("roof", "shed").replace("ann", "dee") for column, cell in roof.items()}
    sheet = [added, sold, mill | {"url": "HOST/moved", "weight": "7"}, roof | {"weight": "8"}]
    assert len(admin.apply(text_of(sheet))) == 5

    sheet[3]["account"] = "ann@example.net"
    assert admin.apply(text_of(sheet[::-1])) == {
        ("change", "ann"): {"account": ("ann@example.com", "ann@example.net")}
    }


# --- Drawn accidents


def drawn_sheet(random: Random) -> Sheet:
    """Return a fleet with some of the optional columns. Only some rows repeat an owner's details."""
    owners = ["ann", "bob", "cy", "dee"][: random.randint(2, 4)]
    optional = ["id", "owner id", "email", "weight", "group", "status"]
    omitted = random.sample(optional, random.randint(0, len(optional)))

    sheet = []
    for number in range(random.randint(len(owners), 6)):
        is_first = number < len(owners)
        owner = owners[number] if is_first else random.choice(owners)
        has_details = is_first or random.random() < 0.5
        row = {
            "id": f"s{number}",
            "name": f"s{number}",
            "url": f"HOST/{number}",
            "owner id": owner,
            "owner": owner,
            "email": f"{owner}@example.org" if has_details else "",
            "account": f"{owner}@example.com" if has_details else "",
            "weight": str(random.randint(1, 4)),
            "group": random.choice(["", "north", "south"]),
            "status": random.choice(["", "401"]),
        }
        sheet.append({column: cell for column, cell in row.items() if column not in omitted})
    return sheet


def partly_sorted(sheet: Sheet, random: Random) -> Sheet:
    columns = list(sheet[0])
    begin = random.randrange(len(columns))
    selection = columns[begin : random.randint(begin + 1, len(columns))]
    return with_cells(sheet, selection, random.sample(sheet, len(sheet)))


def shifted(sheet: Sheet, random: Random) -> Sheet:
    """Delete a cell, so that the cells below move up; or insert one, and lose the last."""
    at = random.randrange(len(sheet))
    moved_up = [*sheet[:at], *sheet[at + 1 :], blank(sheet)]
    moved_down = [*sheet[:at], blank(sheet), *sheet[at:-1]]
    return with_cells(sheet, [random.choice(list(sheet[0]))], random.choice([moved_up, moved_down]))


def emptied(sheet: Sheet, random: Random) -> Sheet:
    source = [random.choice([row, blank(sheet)]) for row in sheet]
    return with_cells(sheet, random.sample(list(sheet[0]), random.randint(1, 2)), source)


def outdated(admin: Admin, sheet: Sheet, random: Random) -> bool:
    """Change the fleet, so that the sheet is an old copy. Return whether a form or command did that."""
    service = random.choice(sheet)["name"]
    command, newer_sheet = random.choice(
        [
            ("OWNER SET ann ACCOUNT new@example.com", "name,owner,account\ns0,ann,new@example.com"),
            (f"FOLLOWER SET {service} WEIGHT 9", f"name,weight\n{service},9"),
            (f"FOLLOWER SET {service} GROUP east", f"name,group\n{service},east"),
            (f"FOLLOWER SET {service} CHECK http://127.0.0.1:9/new", f"name,url\n{service},HOST/new"),
            ("FOLLOWER SET s0 OWNER bob", "name,owner\ns0,bob"),
            (f"FOLLOWER RETIRE {service}", text_of([row for row in sheet if row["name"] != service])),
        ]
    )
    if role := random.choice(["browser:admin", "admin", ""]):
        admin.cluster.ok("~BY", "olga", role, *command.split())
    elif "RETIRE" in command:
        if admin.run(newer_sheet, "--prune").code:  # the deleted row had the only account of its owner
            admin.apply(newer_sheet, "--prune", "--confirm", "account")
    else:
        admin.apply(newer_sheet)
    return bool(role)


def accounts_of(roster: Roster) -> dict[str, str]:
    return {owner.id: owner.account for owner in roster.owners.values() if owner.account}


def terms_of(roster: Roster) -> dict[str, tuple[object, ...]]:
    """Return what decides each service's pay, and who gets it."""
    return {
        service.id: (service.owner, service.weight, service.group, service.check, service.retired)
        for service in roster.followers.values()
    }


def marked_words(preview: str) -> set[str]:
    sections = [section for section in preview.split("\n\n") if section.startswith("!")]
    return set(re.findall(r"\w+", "".join(sections)))


@pytest.mark.slow
@pytest.mark.parametrize("accident", [partly_sorted, shifted, emptied, outdated])
def test_an_accident_is_refused_or_harmless_or_marked(tmp_path: Path, accident: object) -> None:
    outcomes = set()
    for seed in range(max(examples(400), 40)):
        random = Random(seed)
        admin = Admin(tmp_path, LocalCluster())
        sheet = drawn_sheet(random)
        assert admin.run(text_of(sheet)).code == 0

        is_protected = False
        if accident is outdated:
            is_protected = outdated(admin, sheet, random)
        else:
            if random.random() < 0.5:
                outdated(admin, sheet, random)
            sheet = accident(sheet, random)

        before = read_roster(admin.cluster)
        result = admin.run(text_of(sheet), *random.choice([(), ("--browser-changes", "keep")]))
        after = read_roster(admin.cluster)
        story = f"seed {seed}:\n{text_of(sheet)}\n{result.out}{result.err}"
        if result.code:
            assert (result.code, after) == (2, before), story
            outcomes.add("refused")
            continue

        assert accounts_of(before).items() <= accounts_of(after).items(), story
        changed = {
            service for service, terms in terms_of(after).items() if terms != terms_of(before).get(service)
        }
        assert changed <= marked_words(result.out), story
        assert not (changed and is_protected), story
        assert all(service.owner and service.check for service in after.followers.values()), story
        outcomes.add("marked" if changed else "harmless")

    assert outcomes == {"refused", "marked", "harmless"}
