"""The record of an act survives whatever happens to the cluster."""

from __future__ import annotations

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.enrollment.acts import RENEWED_MS
from super_node.ledger_client import LedgerClient
from super_node.operations.acts import RecentActs
from super_node.operations.fleet.roster import read_roster
from super_node.operations.undo_acts import ActUndo
from tests.operations.test_corrections import Fleet

TOKEN = "ab" * 32


def apply(fleet: Fleet, command: str) -> None:
    fleet.ok("FLEET", "APPLY", "run", *command.split())


def acts(fleet: Fleet) -> list[tuple[bool, list[str]]]:
    return [(act.is_sheet, act.services) for act in RecentActs(fleet).undoable()]


def undo_latest(fleet: Fleet) -> ActUndo:
    fleet.live(1)
    undo = ActUndo(fleet, read_roster(fleet), next(RecentActs(fleet).undoable()).entries)
    undo.apply(fleet, "undo", "wrong")
    return undo


def test_a_sheet_stays_one_act_across_a_pause_and_a_snapshot() -> None:
    fleet = Fleet()
    fleet.ok("FOLLOWER", "PUSH", "a", "TOKEN", TOKEN)
    LedgerClient(fleet).fleet.lease("run", RENEWED_MS)
    apply(fleet, "FOLLOWER RETIRE a")
    fleet.ok("FOLLOWER", "WEIGHT", "c", 2)

    fleet.now_ms += 10 * RENEWED_MS  # an election
    fleet.restart()
    for command in ("FOLLOWER RETIRE a", "FOLLOWER SET b WEIGHT 2"):  # the batch is sent again
        apply(fleet, command)
    assert acts(fleet) == [(False, ["c"]), (True, ["a", "b"])]

    fleet.ok("FOLLOWER", "WEIGHT", "c", 1)
    _, _, sheet = RecentActs(fleet).undoable()
    fleet.live(1)
    ActUndo(fleet, read_roster(fleet), sheet.entries).apply(fleet, "undo", "wrong")
    fleet.ok("~PUSH", TOKEN)


def test_each_lease_of_the_same_run_is_an_act() -> None:
    fleet = Fleet()
    client = LedgerClient(fleet).fleet
    for services in ("ab", "c"):
        for service in services:
            client.lease("run", RENEWED_MS)
            apply(fleet, f"FOLLOWER SET {service} WEIGHT 2")
        client.lease("run", 0)
    assert acts(fleet) == [(True, ["c"]), (True, ["a", "b"])]


@pytest.mark.parametrize("is_undone_before", [True, False])
def test_a_restore_recovers_a_sheet_and_its_undo(server: EmbeddedServer, is_undone_before: bool) -> None:
    with new_client(server.uri) as client:
        fleet = Fleet(server.uri, client)
        fleet.back_up()
        LedgerClient(fleet).fleet.lease("run", RENEWED_MS)
        for command in ("OWNER SET dee", "FOLLOWER SET a OWNER dee", "OWNER SET bob NAME Bobby"):
            apply(fleet, command)
        if is_undone_before:
            undo_latest(fleet)
        fleet.project()
        fleet.restore()
    if not is_undone_before:
        undo_latest(fleet)

    owners = read_roster(fleet).current_owners()
    assert ([owner.name for owner in owners], acts(fleet)) == (["ann", "bob", "cy"], [])


@pytest.mark.parametrize("wrong", ["FOLLOWER SET a OWNER bob", "FOLLOWER RETIRE a"])
@pytest.mark.parametrize("last_in_backup", ["token", "sheet", "old token"])
def test_a_restore_keeps_the_backups_token_that_an_undo_has_restored(
    server: EmbeddedServer, wrong: str, last_in_backup: str
) -> None:
    with new_client(server.uri) as client:
        fleet = Fleet(server.uri, client)
        fleet.ok("FOLLOWER", "PUSH", "a", "TOKEN", TOKEN)
        if last_in_backup != "sheet":
            fleet.back_up()
        if last_in_backup == "old token":
            fleet.ok("FOLLOWER", "PUSH", "a", "TOKEN", "cd" * 32)
        LedgerClient(fleet).fleet.lease("run", RENEWED_MS)
        apply(fleet, wrong)
        if last_in_backup == "sheet":
            fleet.back_up()
        undo_latest(fleet)
        fleet.project()
        fleet.restore()
    assert (fleet.do("~PUSH", TOKEN) == "OK") == (last_in_backup != "old token")


def test_a_restore_recovers_an_undone_check_and_first_owner(server: EmbeddedServer) -> None:
    with new_client(server.uri) as client:
        fleet = Fleet(server.uri, client)
        fleet.ok("FOLLOWER", "SET", "d", "ENROLL", "CHECK", "https://user:hush@d.example/")
        before = fleet.machine.ledger.terms.of("d").check
        fleet.back_up()
        LedgerClient(fleet).fleet.lease("run", RENEWED_MS)
        apply(fleet, "FOLLOWER SET d OWNER bob CHECK https://wrong.example/")
        undo_latest(fleet)
        fleet.project()
        for database in map(client.get_database, set(client.list_database_names()) - {"admin", "local"}):
            for name in database.list_collection_names():
                assert "hush" not in str(list(database[name].find()))
        fleet.restore()
    terms = fleet.machine.ledger.terms.of("d")
    assert (terms.owner, terms.check) == ("", before)
