"""The owners' routes agree with `super-node payout`, and show each owner only its own part."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any
from urllib.parse import quote

import jsonschema_rs
import pytest

from super_node.commands import Error
from super_node.database.report import DatabaseUnreachableError
from super_node.web import earnings, statements
from tests.cli.payouts.test_period_payout import POOL, TURN_MS, Office, office  # noqa: F401 - a fixture
from tests.support.cluster import ROOT
from tests.web.conftest import Serve
from tests.web.owner_support import Port, turns

# ruff: noqa: F811 - the fixture is imported

ODD_NAME, ODD_PAYOUT = "Müller / 李 <b>& Söhne? 100%", "2026/12 #1?"
OPENAPI = json.loads((ROOT / "super_node/web/openapi.json").read_text())


def check_described(shown: dict[str, Any]) -> None:
    jsonschema_rs.validate({"$ref": "#/components/schemas/Owner", "components": OPENAPI["components"]}, shown)
    assert shown.keys() == OPENAPI["components"]["schemas"]["Owner"]["properties"].keys()


@pytest.mark.parametrize("unpaid_days", [0, 1])
def test_the_amount_so_far_is_that_of_a_dry_run_with_back_pay_and_carry(
    office: Office, serve: Serve, unpaid_days: int
) -> None:
    office.plan(POOL.replace("pool: 300", "pool: 300, minimum: 250"))
    begins_at = office.cluster.now_ms
    office.pay("first", "--period", office.day())
    office.pay("second", "--period", office.day(a=2))
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault", "FOLLOWER", "a")
    unpaid = [office.day() for _ in range(unpaid_days)]
    turns(office, 3)
    dry_run, port = office.pay("now", "--period", "current", "--dry-run"), Port(office, serve)
    for payment, line in zip(dry_run["owners"], dry_run["services"], strict=True):
        shown = port.owner(payment["owner"], payment["owner"])
        check_described(shown)
        for field in ("earned", "back_pay", "carried_in", "amount", "carried"):
            assert shown["pay"][field] == payment[field]
        assert [(each["id"], each["pay"]["amount"]) for each in shown["services"]] == [
            (line["follower"], line["amount"])
        ]
        assert (shown["period"]["name"], shown["unpaid_periods"]) == (dry_run["period"], unpaid)
    ann = port.owner("ann")
    pay = ann["pay"]
    if unpaid:  # its payout comes first, and takes both
        assert [(each["earned"], each["back_pay"]) for each in ann["ended"]] == [("66.66", "100.00")]
        assert (pay["earned"], pay["back_pay"], pay["carried_in"]) == ("100.00", "0.00", "0.00")
    else:
        assert (pay["back_pay"], pay["carried_in"], pay["provisional"]) == ("100.00", "100.00", True)
        assert [each["amount"] for each in pay["steps"]] == ["66.66", "100.00", "100.00", "266.66"]
    listed = [(each["payout"], each["amount"], each["carried"]) for each in port.owner("bob")["statements"]]
    assert listed == [("second", "500.00", "0.00"), ("first", "0.00", "200.00")]


@pytest.mark.parametrize("long", [0, 100])
def test_a_statement_is_the_file_that_payout_writes(
    office: Office, serve: Serve, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, long: int
) -> None:
    monkeypatch.setattr(statements, "_LONG", long)
    office.cluster.ok("OWNER", "SET", "ann", "NAME", ODD_NAME)
    office.cluster.ok("FOLLOWER", "SET", "a", "NAME", "<i>Roof גג")
    office.pay(ODD_PAYOUT, "--period", office.day(a=1), "--statements", tmp_path / "files")
    office.day()
    office.cluster.ok("FOLLOWER", "SET", "a", "NAME", "Barn", "OWNER", "bob")
    port = Port(office, serve)
    for owner in ("ann", "bob"):
        (listed,) = port.owner(owner)["statements"]
        written = (tmp_path / "files" / f"{owner}.html").read_text("utf-8")
        served = port.get(listed["url"], owner).text
        assert served == port.get(listed["url"], "viewer").text
        assert re.subn(f'<nav><a href="/o/{owner}">.*</a></nav>', "", served) == (written, 1)
    url = port.owner("ann")["statements"][0]["url"]
    assert port.get(url.replace("ann", quote(ODD_NAME, safe=""))).text == port.get(url).text
    assert port.get(url.replace("%2F", "/")).code == 200, "a proxy may decode the slash"
    assert office.run("payout", ODD_PAYOUT, "--undo").code == 0
    assert port.get(url).code == 404
    assert Port(office, serve).owner("ann")["statements"] == []


def test_outages_that_the_ledger_lacks_come_from_mongodb_if_it_answers(office: Office, serve: Serve) -> None:
    begins_at = office.cluster.now_ms
    office.pay("first", "--period", office.day(a=1))
    office.cluster.now_ms += 1
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault", "FOLLOWER", "a")
    office.cluster.machine.ledger.corrections.by_follower.clear()  # it keeps only a service's latest records

    class Stored:
        def outages(self, *_: object) -> dict[str, list[tuple[int, int, str]]]:
            return {"a": [(begins_at, begins_at + TURN_MS, "stored reason")]}

        def excused(self, *_: object) -> dict[str, list[tuple[int, int]]]:
            return {}

    class Away:
        def outages(self, *_: object) -> None:
            raise DatabaseUnreachableError

    for records, text in ((Stored(), "stored reason"), (Away(), "Not itemized"), (None, "Not itemized")):
        assert text in Port(office, serve, records=records).get("/o/ann/first").text


def test_only_the_owner_and_readers_of_the_whole_fleet_get_in(office: Office, serve: Serve) -> None:
    office.cluster.ok("OWNER", "SET", "bob", "NAME", "Bob Novak")
    office.pay("first", "--period", office.day())
    port = Port(office, serve)
    for form in ("/o/{}", "/o/{}/first", "/api/v1/owners/{}"):
        codes = {
            user: port.get(form.format("bob"), user).code for user in ("bob", "viewer", "ann", "service", "")
        }
        assert codes == {"bob": 200, "viewer": 200, "ann": 403, "service": 403, "": 401}
        others = [
            port.get(form.format(each)) for each in ("bob", "Bob%20Novak", "nobody", "service:a", "%ff")
        ]
        assert {(each.code, each.text) for each in others} == {(403, others[0].text)}
        assert port.get(form.format("nobody"), "viewer").code == 404
    for path in ("/api/v1/owners/ann", "/o/ann/first"):
        assert not [each for each in ("bob", "Bob", "200.00", "GB82") if each in port.get(path).text]
    assert "DE89" not in port.get("/api/v1/owners/ann", "viewer").text


def test_an_owner_is_found_by_its_id_or_its_name(office: Office, serve: Serve) -> None:
    office.cluster.ok("OWNER", "SET", "ann", "NAME", ODD_NAME)
    for owner, name in (("bob", "ann"), ("c", "Twin"), ("d", "Twin")):
        office.cluster.ok("OWNER", "SET", owner, "NAME", name)
    port, odd = Port(office, serve), quote(ODD_NAME, safe="")
    for user in ("ann", "viewer"):
        assert port.owner(odd, user)["id"] == port.owner("ann", user)["id"] == "ann"
        for path in (f"/o/{odd}", "/o/ann/"):
            assert port.get(path, user).headers["Location"] == "/o/ann"
    assert port.get("/o/ann", "bob").headers["Location"] == "/o/bob"
    assert [port.get(path, "viewer").code for path in ("/o/Twin", "/o/", "/o//x")] == [404] * 3


def test_only_a_complete_payout_of_a_period_has_statements(office: Office, serve: Serve) -> None:
    office.pay("first", "--period", office.day())
    office.day()
    office.cluster.ok("OWNER", "SET", "new")
    office.cluster.ok("REWARD", "PAYOUT", "points", 0)
    port = Port(office, serve)
    for path in ("ann/points", "ann/second", "ann/%C3%A4", "ann/" + "x" * 200, "new/first"):
        assert port.get(f"/o/{path}", "viewer").code == 404, path
    assert [each["payout"] for each in port.owner("ann")["statements"]] == ["first"]
    new = port.owner("new")
    assert (new["pay"]["amount"], new["services"], new["statements"]) == ("0.00", [], [])


@pytest.mark.parametrize(
    ("plan", "has_problem"),
    [("{period: day}", False), ("{period: day, currency: EUR}", False), ("{pool: 5, currency: Ducat}", True)],
)
def test_without_a_usable_plan_there_are_points_and_no_money(
    office: Office, serve: Serve, plan: str, has_problem: bool
) -> None:
    office.plan(f"payouts: {plan}")
    turns(office, 3)
    turns(office, 1, "a")
    shown = Port(office, serve).owner("ann")
    check_described(shown)
    assert (shown["pay"], shown["points"], shown["uptime_percent"]) == (None, 25, 75.0)
    assert [(each["id"], each["points"], each["pay"]) for each in shown["services"]] == [("a", 25, None)]
    assert bool(shown["problem"]) is has_problem


def test_a_plan_s_error_stays_in_the_log(
    office: Office, serve: Serve, caplog: pytest.LogCaptureFixture
) -> None:
    office.plan(POOL.replace("pool: 300", "pool: 100, minimum: 500"))
    office.pay("first", "--period", office.day())
    office.plan(POOL.replace("pool: 300", "pool: 100, decimals: 0, cap: 0.5"))
    shown = Port(office, serve).owner("bob", "bob")
    assert shown["pay"] is None and shown["problem"] and shown["statements"]
    assert "payouts.cap" in caplog.text and "33.33" not in json.dumps(shown)


@pytest.mark.parametrize("mistake", ["pool: 2.500", "pool: 300 USD", "pool: 300, steps: {0.9: 1}"])
def test_an_ambiguous_plan_shows_no_amounts(office: Office, serve: Serve, mistake: str) -> None:
    office.day()
    office.plan(POOL.replace("pool: 300, steps: {90: 1}", mistake))
    shown = Port(office, serve).owner("bob", "bob")
    assert shown["problem"] and shown["pay"] is None
    assert [each["pay"] for each in shown["services"]] == [None]


def test_no_page_shows_a_step_that_was_missed(office: Office, serve: Serve) -> None:
    turns(office, 1, "a")
    turns(office, 2)
    office.plan(POOL.replace("90:", "66.667:"))
    port = Port(office, serve)
    shown, fleet = port.owner("ann", "ann"), json.loads(port.get("/api/v1/fleet").text)
    views = (shown, *shown["services"], fleet, *fleet["services"])
    assert [each["uptime_percent"] for each in views] == [66.66] * 4


def test_many_services_come_page_by_page(
    office: Office, serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(earnings, "PAGE", 2)
    for name in "cd":
        office.cluster.ok("FOLLOWER", "SET", name, "ENROLL", "OWNER", "ann")
    turns(office, 2)
    port = Port(office, serve)
    pages = [port.owner(f"ann?page={page}") for page in (1, 2, 9)]
    assert [[each["id"] for each in page["services"]] for page in pages] == [["a", "c"], ["d"], ["d"]]
    assert {(page["pages"], page["pay"]["earned"]) for page in pages} == {(2, "180.00")}
    assert port.get("/api/v1/owners/ann?page=0").code == 400


def test_all_owners_share_one_reading_of_a_payout(office: Office, serve: Serve) -> None:
    office.pay("first", "--period", office.day())
    port = Port(office, serve)
    assert [port.get(f"/o/{owner}/first", owner).code for owner in ("ann", "bob", "ann")] == [200] * 3
    assert port.asked.count("MONEY PAGE first 0 CORRECTIONS") == 1


def test_without_a_leader_the_page_opens_for_those_who_may_see_it(office: Office, serve: Serve) -> None:
    port = Port(office, serve)
    port.error = Error("CLUSTERDOWN no leader")
    assert [port.get("/o/ann", user).code for user in ("ann", "viewer", "bob")] == [200, 200, 503]
    assert 'href="/f/a"' in port.get("/o/ann").text
    assert [port.get(path).code for path in ("/api/v1/owners/ann", "/o/ann/first")] == [503, 503]


def test_a_former_owner_does_not_learn_the_new_name_of_a_service(office: Office, serve: Serve) -> None:
    turns(office, 2)
    office.cluster.ok("FOLLOWER", "SET", "a", "OWNER", "bob", "NAME", "Bob's barn")
    turns(office, 2)
    port = Port(office, serve)
    assert [each["name"] for each in port.owner("ann", "ann")["services"]] == ["a"]
    assert "Bob's barn" in [each["name"] for each in port.owner("bob", "bob")["services"]]
