"""The operator's forms that need real nodes: those that probe from each node, or move between nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from super_node.operations.fleet.sheet_cells import OPTION_COLUMNS
from tests.support.local_cluster import IBAN, OTHER_IBAN
from tests.support.visitors import Document, Network
from tests.support.waiting import eventually
from tests.web.browsing import network
from tests.web.test_fleet_forms import ROOF, SHEET, Operator
from tests.web.test_fleet_forms import olga as olga

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    folder = tmp_path_factory.mktemp("forms")
    rewards = {"interval_ms": 5000}  # a probe's timeout follows the interval
    with network(folder, 2, rewards=rewards, checks={"networks": ["127.0.0.1"]}) as made:
        yield made


def test_a_preview_leads_with_money_and_applies_on_any_node_once(olga: Operator) -> None:
    page = olga.preview(f"name,owner,iban,weight\nroof,ann,{OTHER_IBAN},77", prune="y")
    assert page.text.index(OTHER_IBAN) < page.text.index("barn") < page.text.index("weight 77")
    assert olga.owner("ann").account == IBAN
    olga.port = olga.net.ports[1]
    assert olga.send(page, "Apply").code == 200
    assert olga.owner("ann").account == OTHER_IBAN and olga.service("barn").retired
    olga.net.cluster.ask("FOLLOWER", "WEIGHT", "roof", "3")
    assert olga.send(page, "Apply").code == 200 and olga.service("roof").weight == 3


def probed(olga: Operator, form: Document | str, result: str, **values: str) -> Document:
    """Press Test until both nodes have this result. A node abstains while its machine is too busy."""

    def tested() -> Document:
        page = olga.send(form, "Test", **values)
        assert f"Node 1 {result}" in page.text and f"Node 2 {result}" in page.text, page.text
        return page

    return eventually(tested, f"the result {result}", 60)


def test_a_service_is_tested_added_retired_and_enrolled_again(olga: Operator) -> None:
    page = probed(olga, "/services/new", "Failed", name="Mühle", url=olga.url, status="201", owner="Cem")
    page = olga.send(page, "Save", status="x", weight="0")
    assert page.invalid == ["owner", "weight", "status"]
    page = olga.send(page, "Save", status="", weight="3", new_owner="y")
    assert (olga.service("Mühle").weight, olga.service("Mühle").owner) == (3, olga.owner("Cem").id)
    probed(olga, page, "Passed")
    assert olga.send("/services/new", "Save", name="mühle").invalid == ["name"]
    retired = olga.send(page, "Retire")
    assert olga.send(page, "Save", weight="4").code == 200 and olga.service("Mühle").retired
    olga.send(retired, "Enroll")
    assert not olga.service("Mühle").retired


def test_secrets_are_hidden_kept_and_not_sent_elsewhere(olga: Operator) -> None:
    page, before = olga.get(ROOF), olga.service("roof").secrets
    assert b"s3cret" not in page.body and all(f'name="{it}"'.encode() in page.body for it in OPTION_COLUMNS)
    probed(olga, page, "Passed", text="live")
    for button in ("Test", "Save"):
        assert olga.send(page, button, url=f"http://127.0.0.1:{olga.net.ports[1]}/").invalid == ["url"]
    olga.send(page, "Save", url=f"{olga.url}?new")
    assert olga.service("roof").url.endswith("?new") and olga.service("roof").secrets == before
    assert b"n3w!" not in olga.send(ROOF, "Save", header="X-Key: n3w!").body
    assert olga.service("roof").secrets not in (None, before)


def test_further_checks_are_added_tested_protected_and_removed(olga: Operator) -> None:
    second = f"{olga.url}?2"
    assert olga.send(ROOF, "Save", text_2="x").invalid == ["url_2"]
    assert olga.send(ROOF, "Save", url_2=second, age_2="3").invalid == ["age_2"]
    assert olga.send(ROOF, "Save", url_2=second, insecure_2="yes").invalid == ["insecure_2"]
    page = probed(olga, ROOF, "Failed", url_2=second, header_2="X-Key: other", status_2="201")
    stale = olga.send(page, "Save", status_2="")
    roof = olga.service("roof")
    assert roof.urls == [olga.url, second]
    probed(olga, stale, "Passed", text_2="live")
    preview = olga.preview(SHEET).text
    assert "By olga" in preview and "nothing to apply" in preview
    olga.send(ROOF, "Save", remove_1="y")
    page = olga.send(stale, "Save", text="meant for the removed check", remove_1="y")
    assert page.code == 422 and "Nothing has changed" in olga.send(page, "Save").text
    assert (olga.service("roof").urls, olga.service("roof").secrets) == ([second], roof.check_secrets[1])
