"""An undo restores what the audit trail lacks: a check's secrets, a service's access, and a missing owner."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.ledger.enrollment.replaced import MAX_KEPT
from super_node.ledger.measurement.check_types import Check
from super_node.ledger_client import LedgerClient
from super_node.machine import snapshot
from super_node.machine.machine import Machine
from super_node.operations.fleet.roster import read_roster
from super_node.runtime.rules import Rules
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import LocalNetwork, local_network
from tests.web.test_undone_sheets import ANN, BOB, HEAD, OTHER, RIGHT, Office

SECRET_CHECKS = [
    ("https://a.example/two?key=hush",),
    ("https://a.example/{secret:hush}/health",),
    ("https://user:hush@a.example/",),
    ("https://a.example/", "HEADER", "X-Key", "hush"),
    ("https://a.example/", "BODY", "hush"),
    ("https://a.example/", "STATUS", "204", "AND", "tcp://a.example:22", "SEND", "hush"),
]
USER = ("ACL", "SETUSER", "a", "on", "#" + "a" * 64, "~follower:a", "+follower|report")


@pytest.fixture
def office(local: LocalNetwork) -> Office:
    office = Office(local)
    office.cluster.set_plan()
    office.upload(*RIGHT)
    office.cluster.run_interval()
    return office


def check_of(office: Office) -> Check | None:
    return office.cluster.machine.ledger.terms.of("a").check


def state(office: Office) -> bytes:
    return b"".join(snapshot.dump(office.cluster.machine))


def assert_survives_a_snapshot(office: Office) -> None:
    machine = office.cluster.machine
    loaded = snapshot.load(Machine(machine.cluster_name), [state(office)])
    assert vars(loaded.ledger.replaced) == vars(machine.ledger.replaced)


def paid(office: Office, period: str = "") -> dict[str, str]:
    period = period or office.cluster.close_period()
    payout = office.local.run("payout", period, "--period", period, "--json").json
    return {owner["name"]: owner["amount"] for owner in payout["owners"]}


def previews(office: Office, *rows: str, head: str = HEAD) -> list[str]:
    """Return what the page, the command and its JSON show before a sheet is applied."""
    file = office.local.config.with_name("fleet.csv")
    file.write_text("\n".join([head, *rows]))
    command = ("fleet", "apply", file, "--dry-run", "--prune")
    return [
        office.operator.send("/sheet", "Show", file=(file.name, file.read_bytes()), prune="y").text,
        office.local.run(*command).out,
        " ".join(office.local.run(*command, "--json").json["not_undoable"]),
    ]


# --- Checks


@pytest.mark.slow
@pytest.mark.parametrize("check", SECRET_CHECKS)
def test_a_check_is_restored_with_its_secrets(office: Office, check: tuple[str, ...]) -> None:
    office.cluster.ok("FOLLOWER", "SET", "a", "CHECK", *check)
    before = check_of(office)
    lease = LedgerClient(office.cluster).fleet.lease
    lease("run", 1000)
    office.cluster.ok("FLEET", "APPLY", "run", "FOLLOWER", "SET", "a", "CHECK", "https://wrong.example/")
    lease("run", 0)
    assert_survives_a_snapshot(office)

    texts = office.undo()
    assert check_of(office) == before and "The sheet is undone." in texts[1]
    audit = office.operator.get("/api/v1/audit").body.decode()
    assert not any("hush" in text for text in (*texts, audit, office.operator.get("/audit").text))


def test_a_forms_check_is_restored(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "CHECK", "a", "https://a.example/?key=hush")
    before = check_of(office)
    office.operator.send("/services/a/edit", "Save", url="https://wrong.example/")
    office.undo("/corrections", "Undo Changed 1 service")
    assert check_of(office) == before


def test_only_the_latest_checks_are_kept(office: Office) -> None:
    for number in range(MAX_KEPT + 2):
        office.upload(f"a,https://a.example/?key={number}", head="name,url")
    for _ in range(MAX_KEPT):
        office.undo()
    assert read_roster(office.cluster).followers["a"].url == "https://a.example/?key=1"
    assert "health check of a stays" in office.undo_page().text


def test_only_an_undo_gets_a_former_check(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "CHECK", "a", "https://a.example/?key=hush")
    office.upload("a,https://wrong.example/", head="name,url")
    serial = LedgerClient(office.cluster).fleet.audit().entries[0].serial
    assert office.cluster.do("FOLLOWER", "SET", "a", "CHECK", "BEFORE", serial) != "OK"


@pytest.mark.parametrize("row", ["a,https://other.example/,Ann", "a,https://other.example/,Bob"])
def test_an_erasure_removes_what_was_kept(local: LocalNetwork, row: str) -> None:
    office = Office(local)
    head = "name,url,owner"
    office.upload("a,https://a.example/?key=hush,Ann", "b,,Bob", head=head)
    office.cluster.ok("FOLLOWER", "NOTIFY", "a", "https://hook.example/hush")
    office.upload(row, head=head)
    office.cluster.ok("FOLLOWER", "RETIRE", "a")
    for _ in range(2):
        office.cluster.run_interval()
    assert b"hush" in state(office)

    office.cluster.ask("OWNER", "ERASE", "Ann")
    assert b"hush" not in state(office)


# --- Services that report by themselves


def test_a_retired_service_is_measured_again(office: Office) -> None:
    office.upload(RIGHT[1], prune="y")
    office.cluster.run_interval()
    _, outcome = office.undo()
    assert "The sheet is undone." in outcome
    for _ in range(2):
        office.cluster.run_interval(["a"])

    service = read_roster(office.cluster).followers["a"]
    assert (service.uptime_percent, service.health) == (100, "unknown") and "undo" in str(service.why)
    assert LedgerClient(office.cluster).follower.info("a").push is None
    assert not any(entry.action == "push" for entry in LedgerClient(office.cluster).fleet.audit().entries)

    office.cluster.run_interval()
    assert read_roster(office.cluster).followers["a"].health == "up"
    office.cluster.run_interval(["a"])
    assert read_roster(office.cluster).followers["a"].health == "down"


def test_a_service_that_stays_silent_is_down_after_a_day(office: Office) -> None:
    office.upload(RIGHT[1], prune="y")
    office.undo()
    for _ in range(5):
        office.cluster.run_interval(["a"])
    assert read_roster(office.cluster).followers["a"].health == "down"


def test_a_service_that_was_sold_while_retired_waits_for_new_access(office: Office) -> None:
    office.cluster.ok(*USER)
    office.upload(RIGHT[1], prune="y")
    office.cluster.ok("FOLLOWER", "SET", "a", "OWNER", "Bob")
    office.cluster.run_interval()
    assert "reports of a do not resume" in office.undo()[1]
    assert LedgerClient(office.cluster).follower.info("a").push.state == "no_token"


def test_a_transfer_is_undone_with_the_access_the_address_and_the_reasons(office: Office) -> None:
    def private() -> tuple[object, ...]:
        machine = office.cluster.machine
        away = machine.ledger.terms.of("a").away
        return machine.users.lines.get("a"), machine.ledger.notices.addresses.get("a"), away

    office.cluster.ok(*USER)
    office.cluster.ok("FOLLOWER", "NOTIFY", "a", "ann@example.org")
    office.cluster.ok("FOLLOWER", "AWAY", "a", "+30d", "60", "a new mast")
    before = private()
    office.upload(f"a,Bob,{BOB},1")
    assert all(now != former for now, former in zip(private(), before, strict=True))
    office.cluster.ok("ACL", "SETUSER", "a", "on", "#" + "b" * 64, "~follower:a")
    assert_survives_a_snapshot(office)

    assert "The sheet is undone." in office.undo()[1]
    assert private() == before
    assert "added the push" not in office.operator.get("/audit").text
    assert LedgerClient(office.cluster).follower.info("a").push is None


# --- Missing owners


def add_unowned(office: Office) -> None:
    office.upload("c,,,1")
    office.cluster.run_interval()


@pytest.mark.slow
@pytest.mark.parametrize("right_owner", ["", "Dee"])
def test_an_undone_first_owner_changes_no_pay(tmp_path: Path, right_owner: str) -> None:
    def amounts(*, has_mistake: bool) -> list[dict[str, str]]:
        directory = tmp_path / str(has_mistake)
        directory.mkdir()
        with local_network(directory) as local:
            office = Office(local)
            office.cluster.set_plan()
            office.upload(*RIGHT, "c,,,1")
            earlier = office.cluster.close_period()
            for wrong in ("Cy", "Bob") if has_mistake else ("", ""):
                if wrong:
                    office.upload(f"c,{wrong}", head="name,owner")
                office.cluster.run_interval()
                if wrong:
                    assert "The sheet is undone." in office.undo()[1]
                    assert read_roster(office.cluster).followers["c"].owner == ""
            assert sorted(office.owners()) == ["Ann", "Bob"]

            office.cluster.run_interval()
            if right_owner:
                office.upload(f"c,{right_owner},{OTHER},1")
            return [paid(office, earlier), paid(office)]

    assert amounts(has_mistake=True) == amounts(has_mistake=False)


def test_a_balance_returns_from_an_undone_first_owner(office: Office) -> None:
    def owed() -> dict[str, str]:
        balances = LedgerClient(office.cluster).money.all_balances()
        return {balance.owner: balance.owed for balance in balances if float(balance.owed)}

    add_unowned(office)
    paid(office)
    before = owed()
    office.upload("c,Cy,,1")
    assert owed() == {"Cy": before["service:c"]}

    preview, outcome = office.undo()
    assert before["service:c"] in preview and "The sheet is undone." in outcome
    assert (owed(), sorted(office.owners())) == (before, ["Ann", "Bob"])
    office.upload("c,Dee,,1")
    assert owed() == {"Dee": before["service:c"]}


def test_a_payout_to_the_first_owner_is_named(office: Office) -> None:
    add_unowned(office)
    period = office.cluster.close_period()
    office.upload(f"c,Cy,{OTHER},1")
    assert "Cy" in paid(office, period)
    assert "has a payout, and stays" in office.undo()[1]


def test_the_undo_of_a_first_owner_can_be_undone(office: Office) -> None:
    add_unowned(office)
    office.upload("c,Bob", head="name,owner")
    office.cluster.run_interval()
    office.undo()
    (listed,) = office.local.run("fleet", "withdraw", "--json").json["corrections"]
    assert office.local.run("fleet", "withdraw", listed["id"], "--onward", "--reason", "right").code == 0
    assert read_roster(office.cluster).followers["c"].owner == "Bob"
    assert sorted(paid(office)) == ["Ann", "Bob"]


def test_a_first_owner_is_undone_after_a_real_sale(office: Office) -> None:
    add_unowned(office)
    office.upload("c,Cy,,1")
    office.cluster.run_interval()
    office.cluster.ok("FOLLOWER", "SET", "c", "OWNER", "Bob")
    office.undo()
    assert read_roster(office.cluster).followers["c"].owner == "Bob"
    assert sorted(paid(office)) == ["Ann", "Bob"]


def test_a_first_owner_from_a_backdated_sheet_is_undone(office: Office) -> None:
    add_unowned(office)
    (running,) = LedgerClient(office.cluster).period.all_periods()
    office.upload("c,Bob", head="name,owner", correct=running.name, reason="late")
    office.cluster.run_interval()
    assert "The sheet is undone." in office.undo()[1]
    assert read_roster(office.cluster).followers["c"].owner == ""
    assert len(paid(office)) == 3


def test_an_owner_after_a_gap_is_undone(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "SET", "a", "OWNER", "")
    office.cluster.run_interval()
    office.upload(f"a,Cy,{OTHER},1", overwrite_all="y")
    office.cluster.run_interval()
    office.undo()
    amounts = paid(office)
    assert "Cy" not in amounts and float(amounts["Ann"]) > 0


@pytest.mark.parametrize("is_earlier", [True, False])
def test_only_the_access_from_before_a_first_owner_outlasts_the_undo(
    office: Office, is_earlier: bool
) -> None:
    def give_access() -> None:
        office.give_token("c")
        office.cluster.ok("ACL", "SETUSER", "c", "on", "#" + "c" * 64, "~follower:c")
        office.cluster.now_ms += 1

    add_unowned(office)
    if is_earlier:
        give_access()
    office.upload("c,Cy,,1")
    if not is_earlier:
        give_access()
    office.undo()
    office.upload("c,Dee,,1")
    assert (office.accepts(), "c" in office.cluster.machine.users.lines) == (is_earlier, is_earlier)


def test_the_next_owner_sees_the_outages_that_reduce_their_pay(office: Office) -> None:
    office.upload("c,https://c.example/", head="name,url")
    office.cluster.run_interval()
    office.cluster.run_interval(["c"])
    office.upload("c,Cy,,1")
    office.cluster.run_interval()
    office.undo()
    office.upload(f"c,Dee,{OTHER},1")
    period = office.cluster.close_period()
    paid(office, period)

    statement = office.local.visitor(owner="Dee").get(f"/o/Dee/{period}").text
    assert "8 h" in statement and "Cy" not in statement


# --- The preview


def test_the_preview_names_what_an_undo_would_leave(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "LEAVE", "b")
    for text in previews(office, "a,https://a.example/", head="name,url"):
        assert "returns as an active service" in text and "changed health check of a" in text
    assert previews(office, f"a,Ann,{ANN},2", RIGHT[1])[2] == ""


def test_during_an_upgrade_the_preview_and_the_undo_name_the_same(tmp_path: Path) -> None:
    with local_network(tmp_path, LocalCluster(Rules.ACTS)) as local:
        office = Office(local)
        head = "name,url,owner"
        office.upload("a,https://a.example/?key=1,Ann", "b,,Bob", "c,,", head=head)
        office.cluster.run_interval()
        rows = ("a,https://wrong.example/,Ann", "b,,Ann", "c,,Ann")
        texts = previews(office, *rows, head=head)
        office.upload(*rows, head=head)
        for text in (*texts, *office.undo()):
            for remainder in ("health check of a stays", "access file of b", "first owner of c stays"):
                assert remainder in text


# --- The review


def exchange_accounts(office: Office) -> None:
    file = office.local.config.with_name("fleet.csv")
    file.write_text(f"{HEAD}\na,Ann,{BOB},1\nb,Bob,{ANN},1")
    result = office.local.run("fleet", "apply", file, "--allow-shared", "Ann", "--allow-shared", "Bob")
    assert result.code == 0, result.err
    office.cluster.now_ms += 1


def account_concerns(office: Office, period: str) -> list[str]:
    review = office.local.run("payout", period, "--period", period, "--dry-run", "--json").json
    return [row["text"] for row in review["concerns"] + review["changes"] if "account" in row["text"]]


@pytest.mark.parametrize("is_first_payout", [True, False])
def test_restored_accounts_are_no_change(office: Office, is_first_payout: bool) -> None:
    if not is_first_payout:
        paid(office)
    period = office.cluster.close_period()
    concerns = account_concerns(office, period)
    exchange_accounts(office)
    assert account_concerns(office, period) != concerns

    office.undo()
    assert account_concerns(office, period) == concerns
    text = office.operator.get(f"/payouts/periods/{period}").text
    assert "changed" not in text.lower()


def test_an_undo_hides_no_other_change_of_an_account(office: Office) -> None:
    office.cluster.ok("OWNER", "SET", "Ann", "ACCOUNT", OTHER)
    changed_at = read_roster(office.cluster).owners["Ann"].account_changed_at
    office.cluster.now_ms += 1
    office.upload(f"a,Ann,{ANN},1", overwrite_all="y")
    office.undo()
    assert read_roster(office.cluster).owners["Ann"].account_changed_at == changed_at


def test_an_account_that_is_restored_after_a_payout_is_a_change(office: Office) -> None:
    exchange_accounts(office)
    paid(office)
    (sheet, *_) = (entry.act for entry in LedgerClient(office.cluster).fleet.audit().entries if entry.act)
    assert office.local.run("fleet", "undo", sheet, "--yes").code == 0
    owner = read_roster(office.cluster).owners["Ann"]
    assert owner.account == ANN and owner.account_changed_at


def test_the_review_counts_an_owners_payment_once(office: Office) -> None:
    office.upload(f"a,Ann,Ann,{OTHER},Ann Meyer,2", head="name,owner id,owner,account,account holder,weight")
    period = office.cluster.close_period()
    text = office.operator.get(f"/payouts/periods/{period}").text
    assert f"{paid(office, period)['Ann']} EUR goes to changed accounts" in text
