"""An operator uploads sheets, edits services and owners, and posts announcements."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import Page, expect

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.roster import read_roster
from super_node.operations.fleet.sheet import read_sheet
from tests.support.local_cluster import IBAN, OTHER_IBAN
from tests.support.local_network import LocalNetwork, local_network
from tests.support.visitors import Document, Network, Visitor
from tests.web.browsing import assert_accessible, log_in

ZONE = ZoneInfo("Europe/Berlin")
SHEET = f"""name,url,header,owner,IBAN,group,weight
roof,URL,X-Key: s3cret,ann,{IBAN},north,2
barn,URL?barn,,bob,,,1
"""
ROOF, ANN = "/services/roof/edit", "/owners/ann/edit"


class Operator(Visitor):
    """The services' URL is a node's own liveness probe."""

    def __init__(self, net: Network) -> None:
        super().__init__(net.ports[0])
        self.net, self.url = net, f"{net.url}/health/live"
        self.cookies = net.visitor("operator", user="olga").cookies

    def preview(self, text: str, **options: str) -> Document:
        return self.send("/sheet", "Show", file=("f.csv", text.replace("URL", self.url).encode()), **options)

    def service(self, name: str) -> ListedFollower:
        return read_roster(self.net.cluster).follower(name)

    def owner(self, name: str) -> ListedOwner:
        return read_roster(self.net.cluster).owner(name)


@pytest.fixture
def net(tmp_path: Path) -> Iterator[LocalNetwork]:
    with local_network(tmp_path, checks={"networks": ["127.0.0.1"]}, payouts={"timezone": ZONE.key}) as made:
        yield made


@pytest.fixture
def olga(net: Network) -> Operator:
    """The fleet is SHEET."""
    made = Operator(net)
    page = made.preview(SHEET, prune="y", overwrite_all="y")
    assert "nothing to apply" in page.text or made.send(page, "Apply").code == 200
    return made


def test_only_what_was_shown_is_applied(olga: Operator) -> None:
    page = olga.preview(SHEET.replace(",2", ",5"), prune="y")
    olga.net.admin.ask("FOLLOWER", "JOIN", "late", "1.0")
    page = olga.send(page, "Apply")
    assert page.code == 422 and olga.service("roof").weight == 2 and not olga.service("late").retired
    assert olga.send(page, "Apply").code == 200 and olga.service("late").retired


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "shown"),
    [
        (SHEET.replace(IBAN, IBAN[:-1] + "1"), "2 IBAN"),
        (SHEET.replace("s3cret", "${PATH}"), "2 header"),
        (SHEET.replace(",2", ",2.5"), "“Weight factor” 2"),
        (f"name,owner,iban\nroof,bob,{IBAN}", "Shared on purpose”"),
        ("name,url\n", "every service"),
        ("%PDF", "PDF"),
    ],
)
def test_errors_name_their_place_and_no_flag(olga: Operator, text: str, shown: str) -> None:
    page = olga.preview(text, prune="y")
    assert page.code == 422 and shown in page.text and "--" not in page.text
    assert olga.send(page, "Show", action="apply").code == 422 and not olga.service("barn").retired


def test_options_are_corrected_without_a_new_upload(olga: Operator) -> None:
    assert olga.send("/sheet", "Show").invalid == ["file"]
    page = olga.preview(SHEET.replace(",2", ",2.5"), factor="many", encoding="rot13")
    assert page.invalid == ["encoding", "factor"]
    olga.send(olga.send(page, "Show", factor="2", encoding=""), "Apply")
    assert olga.service("roof").weight == 5


def test_an_encoding_is_named_without_a_new_upload(olga: Operator) -> None:
    content = "name;owner\r\nshed;Jiří Dvořák\r\n".encode("cp1250")
    page = olga.send("/sheet", "Show", file=("f.csv", content), prune="y")
    assert (page.code, page.invalid) == (422, ["encoding"])
    assert "Line 2" in page.text and "CSV UTF-8" in page.text and "--" not in page.text

    olga.send(olga.send(page, "Show", encoding="windows-1250"), "Apply")
    assert olga.service("shed").owner == olga.owner("Jiří Dvořák").id and olga.service("barn").retired


def test_downloads_apply_without_a_change_and_have_no_secret(olga: Operator) -> None:
    links = olga.get("/sheet").links
    for label, suffix in (("Excel", "xlsx"), ("CSV", "csv"), ("YAML", "yaml")):
        content = olga.get(links[label]).body
        page = olga.send("/sheet", "Show", file=(f"f.{suffix}", content), prune="y")
        assert b"s3cret" not in content and "nothing to apply" in page.text
    example = read_sheet(olga.get(links["example sheet"]).body, "example.csv", {})
    assert example.entries and not example.errors + example.warnings


def test_a_long_preview_can_be_downloaded(olga: Operator) -> None:
    page = olga.preview("name\n" + "".join(f"={number}x\n" for number in range(300)))
    rows = csv.DictReader(olga.send(page, "Download").body.decode().splitlines())
    assert "=299x" not in page.text and "'=299x" in [each["name"] for each in rows]


def test_an_older_sheet_overwrites_only_the_chosen_edits(olga: Operator) -> None:
    olga.send(ANN, "Save", account=OTHER_IBAN)
    olga.send(ROOF, "Save", weight="9")
    page = olga.preview(SHEET.replace("north", "east"))
    assert page.text.count("By olga") == 2 and OTHER_IBAN in page.text
    _account, weight = re.findall('name="overwrite" value="(.+?)"', page.body.decode())
    olga.send(olga.send(page, "Update", overwrite=weight), "Apply")
    roof = olga.service("roof")
    assert (olga.owner("ann").account, roof.weight, roof.group) == (OTHER_IBAN, 2, "east")


def test_an_accepted_proposal_is_kept(olga: Operator) -> None:
    olga.net.admin.ask("REQUEST", "ACCOUNT", "r1", "ann", OTHER_IBAN, "")
    olga.net.admin.ask("REQUEST", "ACCEPT", "r1")
    assert "nothing to apply" in olga.preview(SHEET).text and olga.owner("ann").account == OTHER_IBAN


def test_a_stale_form_changes_only_what_it_touched(olga: Operator) -> None:
    stale = olga.get(ROOF)
    olga.send(ROOF, "Save", weight="7", group="east", within="900")
    page = olga.send(stale, "Save", group="west", redirects="1")
    assert page.invalid == ["group"] and olga.service("roof").group == "east"
    olga.send(page, "Save")
    roof = olga.service("roof")
    assert (roof.weight, roof.group, roof.check.within_ms, roof.check.redirects) == (7, "west", 900, 1)


def test_a_form_refuses_fresh_without_peers(olga: Operator) -> None:
    assert "requires PEERS" in olga.send(ROOF, "Save", fresh="h 5").text
    assert olga.service("roof").check.fresh is None
    assert "AGE" in olga.send(ROOF, "Save", fresh="h 5", peers="mainnet").text
    olga.send(olga.preview("name,fresh,peers\nroof,,", overwrite_all="y"), "Apply")


def test_a_form_hides_and_keeps_a_secret_part_of_a_url(olga: Operator) -> None:
    page = olga.send("/services/new", "Save", name="rpc", url="http://127.0.0.1:9/v2/{secret:hunter2}")
    digest = olga.service("rpc").secrets
    assert "hunter2" not in page.text + olga.send("/services/rpc/edit", "Save", within="900").text
    service = olga.service("rpc")
    assert (service.url, service.check.within_ms) == ("http://127.0.0.1:9/v2/__secret__", 900)
    assert service.secrets == digest is not None
    olga.send("/services/rpc/edit", "Retire the service")


def test_an_owner_is_edited(olga: Operator) -> None:
    stale = olga.get(ANN)
    page = olga.send(ANN, "Save", owner="Bob", email="x", account="DE00", owner_town="Bonn")
    assert page.invalid == ["owner", "email", "account", "owner_country"]
    page = olga.send(page, "Save", owner="Ann Müller", email="", account=OTHER_IBAN, owner_country="de")
    assert page.invalid == ["owner"] and "Same owner, new name" in page.text
    olga.send(page, "Save", renamed="y")
    olga.send(stale, "Save", email="ann@example.org")
    ann = olga.owner("Ann Müller")
    assert (ann.id, ann.email, ann.account, ann.country) == ("ann", "ann@example.org", OTHER_IBAN, "DE")


def test_a_form_gives_another_owner_s_account_only_on_purpose(olga: Operator) -> None:
    for url, values in (("/owners/bob/edit", {}), ("/services/new", {"name": "mill", "owner": "Cy"})):
        page = olga.send(url, "Save", account=IBAN, **values)
        assert page.invalid == ["account"] and b'name="shared"' in page.body
        olga.send(page, "Save", shared="y")
    assert olga.owner("bob").account == olga.owner("Cy").account == IBAN


def test_a_new_owner_is_never_an_existing_owner(olga: Operator) -> None:
    olga.send(ANN, "Save", email="ann@example.org")
    olga.send("/services/new", "Save", name="mill", owner="Cy", email="ann@example.org", account=OTHER_IBAN)
    assert (olga.owner("ann").account, olga.owner("Cy").account) == (IBAN, OTHER_IBAN)
    assert olga.send("/services/new", "Save", name="hut", owner="ann", new_owner="y").invalid == ["owner"]


@pytest.mark.parametrize(
    ("choices", "owner_id"), [({"renamed_to": "Cy"}, "ann"), ({"sold_to": "Cy", "sharing": "Cy"}, "Cy")]
)
def test_a_sheet_s_new_name_is_confirmed_on_the_page(
    olga: Operator, choices: dict[str, str], owner_id: str
) -> None:
    page = olga.preview(SHEET.replace("ann", "Cy"))
    for field, name in choices.items():
        assert page.code == 422 and f'name="{field}" value="{name}"' in page.body.decode()
        page = olga.send(page, "Update the preview", **{field: name})
    olga.send(page, "Apply")
    assert olga.service("roof").owner == olga.owner("Cy").id == owner_id


def test_an_announcement_is_posted_corrected_and_removed(olga: Operator) -> None:
    page = olga.send("/announcements", "Post", title="<b>News", text="x" * 5000)
    assert page.invalid == ["text"]
    olga.send(page, "Post", text="one")
    form = olga.get(olga.send(page, "Post", text="one").links["Correct or remove <b>News"])
    olga.send(form, "Save", text="two")
    assert [
        (each.title, each.text) for each in LedgerClient(olga.net.cluster).fleet.posts().announcements
    ] == [("<b>News", "two")]
    olga.send(form, "Remove")
    assert (
        olga.send(form, "Save", text="three").code == 404
        and not LedgerClient(olga.net.cluster).fleet.posts().announcements
    )


def test_maintenance_is_planned_in_local_time_and_canceled(olga: Operator) -> None:
    noon = datetime.now(ZONE).replace(hour=12, minute=0, second=0, microsecond=0) + timedelta(days=2)
    values = {"group": "north", "reason": "power", "begins": f"{noon:%F}T12:00", "weekly": "y"}
    page = olga.send("/excuses/new", "Preview", ends=f"{noon:%F}T11:00", **values)
    assert page.invalid == ["ends"]
    assert olga.send(page, "Preview", begins="0001-01-01T00:00", ends="9999-12-31T23:59").invalid == [
        "begins",
        "ends",
    ]
    page = olga.send(page, "Preview", ends=f"{noon:%F}T13:00")
    assert "will not be measured for 1 h" in page.text and "in every week" in page.text
    assert not LedgerClient(olga.net.cluster).fleet.windows()
    page = olga.send(page, "Apply")
    (window,) = LedgerClient(olga.net.cluster).fleet.windows()
    assert [window.group, window.begins_at, window.seconds, window.weekly] == [
        "north",
        noon.timestamp() * 1000,
        3600,
        ZONE.key,
    ]
    assert olga.send(page, "Cancel").code == 200 and not LedgerClient(olga.net.cluster).fleet.windows()


def test_a_correction_is_previewed_again_after_a_colleagues_change(olga: Operator) -> None:
    olga.net.cluster.run_interval()
    page = olga.send("/corrections/new", "Preview", services="barn", weight="5", reason="typo")
    olga.net.admin.ask("FOLLOWER", "SET", "barn", "GROUP", "south")
    page = olga.send(page, "Apply")
    assert "since your last preview" in page.text and olga.service("barn").weight == 1
    olga.send(page, "Apply")
    assert olga.service("barn").weight == 5


@pytest.mark.needs_tool("chromium")
def test_enter_in_a_preview_applies_nothing(olga: Operator, page: Page) -> None:
    log_in(page, olga.net.link("operator"))
    page.goto(f"{olga.net.url}/sheet")
    page.set_input_files("#file", {"name": "f.csv", "mimeType": "text/csv", "buffer": b"name,weight\nroof,8"})
    page.get_by_role("button", name="Show the changes").press("Enter")
    apply = page.get_by_role("button", name="Apply 1 change")
    expect(apply).to_be_visible()
    assert_accessible(page)
    with page.expect_navigation():
        page.get_by_label("Retire missing services").press("Enter")
    assert olga.service("roof").weight == 2
    apply.press("Enter")
    expect(page.get_by_text("1 service changed").filter(has_text="is applied")).to_be_visible()
