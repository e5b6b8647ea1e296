"""A sheet or a form is recorded as one act, and its Undo restores all of it, or names what stays."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.export import export
from super_node.operations.fleet.roster import read_roster
from super_node.operations.people import owner_rules
from super_node.runtime.rules import OLDEST_RUNNING
from tests.support.local_cluster import LocalCluster
from tests.support.local_network import LocalNetwork, local_network
from tests.support.visitors import Document

ANN = "DE89370400440532013000"
BOB = "DE02120300000000202051"
OTHER = "DE02500105170137075030"
HEAD = "name,owner,account,weight"
RIGHT = (f"a,Ann,{ANN},1", f"b,Bob,{BOB},1")
TOKEN = "t" * 32


class Office:
    """An operator at the pages."""

    def __init__(self, local: LocalNetwork) -> None:
        self.local = local
        self.cluster = local.cluster
        self.operator = local.visitor("operator")

    def upload(self, *rows: str, head: str = HEAD, **options: str) -> None:
        content = "\n".join([head, *rows]).encode()
        preview = self.operator.send("/sheet", "Show", file=("fleet.csv", content), **options)
        assert "Changed elsewhere" not in preview.text or "overwrite_all" in options
        assert "The sheet is applied" in self.operator.send(preview, "Apply").text
        self.cluster.now_ms += 1

    def undo_page(self, page: str = "/sheet", link: str = "Undo the sheet") -> Document:
        self.cluster.now_ms += 1
        links = self.operator.get(page).links
        return self.operator.get(next(url for text, url in links.items() if text.startswith(link)))

    def undo(self, page: str = "/sheet", link: str = "Undo the sheet") -> tuple[str, str]:
        """Undo the latest sheet. Return the text before and after."""
        form = self.undo_page(page, link)
        outcome = self.operator.send(form, "Apply", reason="wrong")
        assert "is undone" in outcome.text
        self.cluster.now_ms += 1
        return form.text, outcome.text

    def fleet(self) -> bytes:
        return export(read_roster(self.cluster), ".csv")

    def sheets(self) -> int:
        return self.operator.get("/sheet").text.count("Undo the sheet")

    def owners(self) -> list[str]:
        return [login.name for login in LedgerClient(self.cluster).login.list(owners=True).logins]

    def give_token(self, service: str, token: str = TOKEN) -> None:
        self.cluster.ok("FOLLOWER", "PUSH", service, "TOKEN", hashlib.sha256(token.encode()).hexdigest())

    def accepts(self, token: str = TOKEN) -> bool:
        return self.cluster.do("~PUSH", hashlib.sha256(token.encode()).hexdigest()) == "OK"


@pytest.fixture
def office(local: LocalNetwork) -> Office:
    office = Office(local)
    office.upload(*RIGHT)
    office.cluster.run_interval()
    return office


def test_the_first_sheet_is_undone_and_the_corrected_sheet_applies(office: Office) -> None:
    office.undo()
    assert (read_roster(office.cluster).select(), office.owners(), office.sheets()) == ([], [], 0)

    office.upload(f"a,Anne,{ANN},2", "b,Bob,,3")
    roster = read_roster(office.cluster)
    assert [(roster.owner_of(it).account, it.weight) for it in roster.select()] == [(ANN, 2), ("", 3)]
    assert (sorted(office.owners()), office.sheets()) == (["Anne", "Bob"], 1)


def test_a_removed_owner_returns_without_the_details_of_the_wrong_sheet(office: Office) -> None:
    office.upload("c,Cy,wrong@example.org", head="name,owner,email")
    office.undo()
    office.upload("c,Cy", head="name,owner")
    assert read_roster(office.cluster).owner("Cy").email == ""

    office.undo()
    assert sorted(office.owners()) == ["Ann", "Bob"]


def test_a_removed_owner_is_listed_again_with_a_service(office: Office) -> None:
    office.upload("c,Cy,,1")
    office.undo()
    office.cluster.ok("FOLLOWER", "SET", "c", "ENROLL")
    assert "Cy" in office.owners()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("head", "row"),
    [
        ("name,weight", "a,44"),
        ("name,owner,account", f"a,Ann,{OTHER}"),
        ("name,owner,email", "a,Ann,ann@example.org"),
        ("name,owner,owner town,owner country", "a,Ann,Ulm,DE"),
        ("id,name", "a,Mast"),
        ("name,url", "a,https://a.example/"),
    ],
)
def test_a_sheet_that_changes_one_value_is_undone(office: Office, head: str, row: str) -> None:
    before = office.fleet()
    office.upload(row, head=head)
    assert office.fleet() != before
    _, outcome = office.undo()
    assert "The sheet is undone." in outcome
    assert (office.fleet(), office.sheets()) == (before, 1)

    office.upload(row, head=head, overwrite_all="y")  # it was right after all
    assert office.sheets() == 2


def test_sheets_in_the_same_second_are_undone_one_by_one(office: Office) -> None:
    fleets = []
    for account, weight in ((OTHER, 2), ("", 3)):
        fleets.append(office.fleet())
        office.upload(f"a,Ann,{account},{weight}", confirmed="account")
    for fleet in reversed(fleets):
        office.undo()
        assert office.fleet() == fleet


def test_a_change_beside_a_sheet_is_no_part_of_it(office: Office) -> None:
    office.upload(f"a,Ann,{ANN},2")
    office.cluster.user = "operator"
    office.cluster.ok("FOLLOWER", "WEIGHT", "b", 5)
    office.undo()
    assert [service.weight for service in read_roster(office.cluster).select()] == [1, 5]


def test_a_later_account_stays_and_no_account_becomes_shared(office: Office) -> None:
    office.upload(f"a,Ann,{OTHER},2", "b,Bob,,1", confirmed="account")
    office.cluster.ok("OWNER", "SET", "Bob", "ACCOUNT", ANN)
    for text in office.undo():
        assert "account of Ann stays" in text and "changed again since then stays, for Bob" in text
    assert [owner.account for owner in read_roster(office.cluster).owners.values()] == [OTHER, ANN]


def test_an_account_is_restored_only_after_its_preview(office: Office) -> None:
    office.upload(f"a,Ann,{OTHER},2")
    url = office.undo_page().url
    office.upload("a,Ann,,2", confirmed="account")
    form = office.operator.get(url)
    office.undo()

    again = office.operator.send(form, "Apply")
    assert ANN not in form.text and ANN in again.text and "is undone" not in again.text


def test_a_removed_owner_has_no_part_in_the_payout(tmp_path: Path) -> None:
    with local_network(tmp_path, payouts={"pool": "900", "currency": "EUR"}) as local:
        office = Office(local)
        office.upload(*RIGHT)
        office.cluster.run_interval()
        office.upload(f"a,Cy,{OTHER},1", RIGHT[1], "c,Cy,,1", sold_to="Cy")
        office.cluster.run_interval()
        office.undo()
        period = office.cluster.close_period()

        assert local.run("payout", "p", "--period", period).code == 0
        assert "Cy" not in office.operator.get("/payouts/p").text
        assert sorted(office.owners()) == ["Ann", "Bob"]


def review_of_first_period(office: Office) -> dict[str, list[dict[str, str]]]:
    office.cluster.set_plan()
    period = office.cluster.close_period()
    review: dict[str, list[dict[str, str]]] = office.cluster.command(
        "payout", "first", "--period", period, "--dry-run", "--json"
    ).json
    return review


def test_the_first_review_has_no_change_for_undone_additions(office: Office) -> None:
    office.undo()
    office.upload(f"a,Ann,{ANN},2", f"b,Bob,{BOB},3")
    office.upload("c,Cy,,5")
    office.cluster.run_interval()
    office.undo()

    review = review_of_first_period(office)
    assert [change["text"] for change in review["changes"]] == []
    assert len(review["cancelled"]) == 3


def test_the_first_review_has_the_changes_after_a_corrected_sheet(office: Office) -> None:
    office.upload("c,Cy,,5")
    office.undo()
    office.upload("c,Cy,,2")
    office.cluster.run_interval()
    office.upload("c,Cy,,9")
    (change,) = review_of_first_period(office)["changes"]
    assert "weight 9, was 2" in change["text"]


def test_a_service_that_returns_late_is_new_in_the_first_review(office: Office) -> None:
    office.upload("c,Cy,,1")
    office.undo()
    for _ in range(40):
        office.cluster.run_interval()
    office.upload("c,Cy,,900")
    (change,) = review_of_first_period(office)["changes"]
    assert "enrolled with weight" in change["text"]


def test_an_added_owner_is_removed_once_its_payout_is_undone(office: Office) -> None:
    office.cluster.set_plan()
    office.upload(f"c,Cy,{OTHER},1")
    period = office.cluster.close_period()
    office.cluster.pay(period)
    assert office.cluster.command("payout", period, "--undo").code == 0
    office.undo()
    assert sorted(office.owners()) == ["Ann", "Bob"]


@pytest.mark.parametrize("is_granted_late", [False, True])
def test_the_next_owner_of_a_name_inherits_no_login(office: Office, is_granted_late: bool) -> None:
    office.upload("c,Cy,,1")
    owner = read_roster(office.cluster).owner("Cy").id
    grant = ("ACL", "SETUSER", f"owner.{owner}", "on", "#" + "a" * 64, *owner_rules(owner))
    if not is_granted_late:
        office.cluster.ok(*grant)
    office.undo()
    assert f"owner.{owner}" not in office.cluster.machine.users.lines
    if is_granted_late:
        office.cluster.ok(*grant)

    office.upload(f"d,Cy,{OTHER},1")
    assert f"owner.{owner}" not in office.cluster.machine.users.lines
    assert office.local.visitor(owner=owner).get(f"/o/{owner}").code == 200


def test_a_review_offers_no_undo_for_a_cause_that_is_undone(office: Office) -> None:
    office.upload(f"a,Ann,{ANN},5")
    office.cluster.run_interval()
    office.undo()
    office.cluster.run_interval()
    office.cluster.ok("FOLLOWER", "WEIGHT", "a", 4)
    office.cluster.set_plan()
    page = office.operator.get(f"/payouts/periods/{office.cluster.close_period()}")
    assert "weight 4, was 1" in page.text and "Undo cause" not in page.text


def test_a_later_review_has_no_row_for_an_undone_addition(office: Office) -> None:
    office.cluster.set_plan()
    office.upload("c,Cy,,5")
    office.cluster.close_period()
    office.cluster.run_interval()
    office.undo()
    office.cluster.run_interval()
    running = LedgerClient(office.cluster).period.all_periods()[0].name
    assert "was enrolled" not in office.operator.get(f"/payouts/periods/{running}").text


def test_an_added_owner_with_a_bonus_is_named_as_staying(office: Office) -> None:
    office.upload("c,Cy,,1")
    office.cluster.ok(
        "MONEY", "ADJUST", read_roster(office.cluster).owner("Cy").id, "5", "EUR", "welcome", "id"
    )
    for text in office.undo():
        assert "added owner Cy stays" in text


def test_undoing_an_undo_names_the_token_that_it_ends(office: Office) -> None:
    office.give_token("a")
    office.upload(f"a,Bob,{BOB},1")
    office.cluster.run_interval()
    office.undo()
    links = office.operator.get("/corrections").links.values()
    preview = office.operator.get(next(url for url in links if "/withdraw" in url))
    assert "ends the push token" in preview.text


def test_a_sheet_that_was_applied_as_a_correction_is_undone(office: Office) -> None:
    office.give_token("a")
    before = office.fleet()
    period = LedgerClient(office.cluster).period.all_periods()[0].name
    office.upload(f"a,Bob,{BOB},4", f"b,Bob,{BOB},2", correct=period, reason="late")
    office.undo()
    assert (office.fleet(), office.sheets(), office.accepts()) == (before, 1, True)
    office.upload(f"a,Ann,{ANN},3")


def test_a_form_is_undone_as_a_whole(office: Office) -> None:
    before = office.fleet()
    office.operator.send("/services/a/edit", "Save", name="Mast", weight="3", owner="Cy", account=OTHER)
    assert office.fleet() != before and office.sheets() == 1
    office.undo("/corrections", "Undo Added 1 owner")
    assert (office.fleet(), sorted(office.owners())) == (before, ["Ann", "Bob"])


def test_a_large_sheet_is_listed_with_all_of_its_services(office: Office) -> None:
    office.upload(*(f"s{number},Ann,{ANN},1" for number in range(510)))
    office.upload(*(f"s{number},2,hill" for number in range(510)), head="name,weight,group")
    text = office.operator.get("/sheet").text
    assert "Changed 510 services" in text and "Added 510 services" in text


def test_corrections_names_each_service_of_an_undone_sheet_once(office: Office) -> None:
    office.upload("Mast,2", "Roof,3", head="name,weight")
    office.upload("Mast,4", "Roof,5", head="name,weight")
    _, outcome = office.undo()
    corrections = outcome.partition("Excuses and corrections")[2]
    assert (corrections.count("Mast"), corrections.count("Roof")) == (1, 1)


def test_the_form_asks_for_a_whole_weight(office: Office) -> None:
    page = office.operator.send("/services/a/edit", "Save", weight="1,5")
    assert page.invalid == ["weight"] and "whole number" in page.text and "upload option" not in page.text


@pytest.mark.slow
@pytest.mark.parametrize("repair", ["undo", "correcting sheet"])
def test_a_wrong_sale_shows_neither_owner_the_other_owners_values(local: LocalNetwork, repair: str) -> None:
    office = Office(local)
    head = "id,name,url,owner,email,account"
    others = (
        f"b,Mill,https://b.example,bob,bob@example.org,{BOB}",
        f"c,Shed,https://c.example,ann,ann@example.org,{ANN}",
    )
    right = ("a,Attic,https://attic.example,ann,,", *others)
    office.upload(*right, head=head)
    office.cluster.set_plan()
    office.cluster.run_interval()
    local.start_notifier()
    office.upload("a,Barn,https://barn.example,bob,,", *others, head=head)
    for _ in range(4):  # the next owner is notified of this outage
        office.cluster.run_interval(down=["a"])
    mails = local.mails()
    assert any("Barn is still down" in mail.title for mail in mails)
    if repair == "undo":
        office.undo()
    else:
        (running,) = LedgerClient(office.cluster).period.all_periods()
        office.upload(*right, head=head, correct=running.name, reason="wrong")
    service = read_roster(office.cluster).followers["a"]
    assert (service.owner, service.name) == ("ann", "Attic") and b"attic.example" in office.fleet()

    mails += local.mails()
    period = office.cluster.close_period()
    office.cluster.pay(period)
    mails += local.mails()
    for owner, hidden in (("ann", ["barn", '"bob"']), ("bob", ["attic", '"ann"'])):
        visitor = local.visitor(owner=owner)
        texts = [visitor.get(path).body.decode() for path in ("/api/v1/audit", f"/o/{owner}/{period}")]
        texts += [mail.title + mail.body for mail in mails if mail.to == f"{owner}@example.org"]
        assert len(texts) > 2
        assert [(word, text) for word in hidden for text in texts if word in text.lower()] == []


def test_everybody_is_warned_of_a_file_whose_account_is_replaced(office: Office) -> None:
    def previews() -> list[str]:
        file = ("a.csv", "\n".join([HEAD, *RIGHT]).encode())
        sheet = office.operator.send("/sheet", "Show", file=file, overwrite_all="y")
        return [sheet.text, office.undo_page().text]

    office.cluster.set_plan()
    for key, value in (("payer_name", "Fleet"), ("payer_iban", "NL91ABNA0417164300")):
        assert office.local.run("settings", "set", f"payouts.{key}", value).code == 0
    period = office.cluster.close_period()
    office.upload(RIGHT[0], f"b,Bob,{OTHER},1")
    office.cluster.pay(period)
    assert not any("do not upload" in text for text in previews())
    export = ["payout", period, "--json"]
    assert office.local.run(*export, "--sepa", office.local.config.with_name("file.xml")).code == 0
    assert "replaced_account" not in str(office.local.run(*export).json["concerns"])

    for text in (*previews(), office.operator.send("/owners/Bob/edit", "Save", account=BOB).text):
        assert "has the former account of Bob. If the bank has not executed it, do not upload" in text
    (concern,) = (
        row for row in office.local.run(*export).json["concerns"] if row["code"] == "replaced_account"
    )
    assert concern["owners"] == ["Bob"] and OTHER in concern["text"]
    assert "do not upload" in office.local.visitor("treasurer").get(f"/payouts/payout?name={period}").text


# --- Push tokens


@pytest.mark.parametrize(
    ("wrong", "options"), [(RIGHT[1:], {"prune": "y"}), ((f"a,Cy,{OTHER},1", RIGHT[1]), {"sold_to": "Cy"})]
)
def test_a_push_token_works_again(office: Office, wrong: tuple[str, ...], options: dict[str, str]) -> None:
    office.give_token("a")
    office.upload(*wrong, **options)
    assert not office.accepts()

    _, outcome = office.undo()
    assert "The sheet is undone." in outcome
    assert LedgerClient(office.cluster).follower.info("a").push.state == "waiting"
    assert office.accepts()


def test_a_sellers_token_does_not_outlive_a_real_sale(office: Office) -> None:
    office.give_token("a")
    office.upload(RIGHT[1], prune="y")
    office.cluster.ok("FOLLOWER", "SET", "a", "OWNER", "Bob")
    for text in office.undo():
        assert "reports of a do not resume" in text
    assert not office.accepts()


def test_neither_token_survives_once_the_buyer_has_got_one(office: Office) -> None:
    office.give_token("a")
    office.upload(f"a,Bob,{BOB},1")
    office.give_token("a", "the buyer's")
    for text in office.undo():
        assert "reports of a do not resume" in text
    assert not office.accepts() and not office.accepts("the buyer's")


def test_a_token_that_was_revoked_meanwhile_stays_revoked(office: Office) -> None:
    office.give_token("a")
    office.upload(RIGHT[1], prune="y")
    office.cluster.ok("FOLLOWER", "PUSH", "a", "OFF")
    office.undo()
    assert not office.accepts()


# --- During an upgrade


def test_under_the_previous_rules_the_changes_are_undone_singly(tmp_path: Path) -> None:
    with local_network(tmp_path, LocalCluster(OLDEST_RUNNING)) as local:
        office = Office(local)
        office.upload(*RIGHT)
        office.give_token("b")
        office.cluster.run_interval()
        before = office.fleet()
        office.upload(f"a,Ann,{ANN},2", prune="y")
        assert office.sheets() == 0

        office.undo("/corrections", "Undo a: weight 2")
        for text in office.undo("/corrections", "Undo b: retired"):
            assert "reports of b do not resume" in text
        assert office.fleet() == before

        office.upload(f"a,Ann,{ANN},3")
        assert "is saved" in office.operator.send("/services/a/edit", "Save", name="Mast").text
