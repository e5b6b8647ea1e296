"""The cluster's page in a real browser."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import pytest
from playwright.sync_api import Page, Request, Route, expect

from super_node.settings import PayoutSettings, Settings
from super_node.web.site import Site
from tests.support.cluster import running
from tests.support.followers import join
from tests.web import web_support

pytestmark = pytest.mark.needs_tool("chromium")

IN_TOKYO = Settings(payouts=PayoutSettings(timezone="Asia/Tokyo"))
NODE = "http://node.test"
CLUSTER = f"{NODE}/cluster"
EVIL = "<img src=x onerror=alert(1)>"
LONG = "w" * 64
POLL_MS = 2000  # the dashboard asks so often
NOW = 1_766_000_000_000  # ms
FIXED = {"me": {"owner": None, "whole_fleet": True}}


def member(node: int, role: str, **changes: Any) -> dict[str, Any]:
    return {
        "id": node, "role": role, "voter": True, "answers": True, "heard_s": 0.4, "behind": 0,
        "round_trip_ms": 0.3, "fsync_p99_ms": 1.2, "latency_p99_ms": 2.1, "commands_s": 120.5, "clients": 7,
        "disk_free_bytes": 10**10, "version": "0.1.0", "compiled": True, "certificate_days": None,
        "url": f"http://127.0.0.1:730{node}/", **changes,
    }  # fmt: skip


def overview(name: str = "w-1", balance: int = 120) -> dict[str, Any]:
    """What /api/v1/overview answers; name: of each follower in it."""
    return {
        "cluster": "test", "node": 1, "at": NOW, "leader": 2, "term": 5, "ledger_age_s": 0.3,
        "health": {"level": "ok", "text": "Healthy: node 2 leads"},
        "members": [member(1, "follower"), member(2, "leader"), member(3, "silent", answers=False)],
        "interval": {"interval": 17, "opened_at": NOW, "due_at": NOW + 2000, "expected": 12, "answered": 3},
        "intervals": [{"interval": 16, "closed_at": NOW, "leader": 2, "hit": 9, "missed": 2, "excused": 1}],
        "fleet": {
            "active": 12, "banned": 1, "left": 0, "top": [{"id": name, "balance": balance}],
            "close_to_ban": [{"id": name, "misses_in_row": 7, "ban_threshold": 10}],
        },
        "problems": [],
        "database": {"waiting_rows": 0}, "troubles": [{"at": NOW, "what": f"{name} is banned"}],
        "history": {
            "step_s": 5, "next": 3, "commands_s": [1, None, 3], "latency_p99_ms": [1, 2, 3],
            "fsync_p99_ms": [None, None, None],
        },
    }  # fmt: skip


def serve(page: Page, answer: Callable[[str], dict[str, Any] | None]) -> None:
    """Give the page its files, and for /api/v1/<path> what answer(path) gives; None: no answer."""

    def fulfil(route: Route, request: Request) -> None:
        path = unquote(urlsplit(request.url).path)
        if path.startswith("/api/v1/"):
            path = path.removeprefix("/api/v1/")
            found = FIXED.get(path) or answer(path)
            if found is None:
                route.abort()
            else:
                route.fulfill(body=json.dumps(found), content_type="application/json")
            return
        file = web_support.answer(Site(web_support.status, current_settings=lambda: IN_TOKYO), path)
        route.fulfill(body=file.body, headers={"Content-Type": file.kind, **dict(file.headers)})

    page.route("**/*", fulfil)


def test_a_name_is_text(page: Page) -> None:
    serve(page, lambda path: overview(EVIL))
    page.goto(CLUSTER)
    expect(page.get_by_text(EVIL).first).to_be_visible()
    assert page.locator("img").count() == 0


def test_fits_into_360_pixels(page: Page) -> None:
    serve(page, lambda path: overview(LONG))
    page.set_viewport_size({"width": 360, "height": 640})
    page.goto(CLUSTER)
    expect(page.get_by_text(LONG).first).to_be_visible()
    assert page.evaluate("document.documentElement.scrollWidth") <= 360


def test_shows_each_outcome_of_an_interval(page: Page) -> None:
    """Also at an address with a user and a secret in it."""
    serve(page, lambda path: overview())
    page.goto(CLUSTER.replace("//", "//monitor:secret@"))
    expect(page.get_by_role("img", name="9 answered, 1 excused, 2 missed")).to_be_visible()
    heights = [float(part.get_attribute("height") or 0) for part in page.locator("#intervals rect").all()]
    assert heights == pytest.approx([75, 100 / 12, 200 / 12])


def test_shows_what_a_node_knows_before_the_first_leader(page: Page) -> None:
    unknown = dict.fromkeys(
        ("round_trip_ms", "fsync_p99_ms", "commands_s", "disk_free_bytes", "version", "behind")
    )
    health = {"level": "critical", "text": "Out of order: node 1 knows of no leader"}
    known = {
        "health": health,
        "members": [member(1, "follower", **unknown)],
        "interval": None,
        "intervals": [],
    }
    serve(page, lambda path: {**overview(), **known, "fleet": None, "ledger_age_s": None, "troubles": []})
    page.goto(CLUSTER)
    expect(page.get_by_role("status").first).to_have_text(health["text"])
    expect(page.locator("#troubles")).to_have_text("None since this node started.")


def test_says_how_old_the_figures_of_a_silent_node_are(page: Page) -> None:
    silent = False
    serve(page, lambda path: None if silent else overview())
    page.clock.install()
    page.goto(CLUSTER)
    expect(page.get_by_role("status").first).to_have_text("Healthy: node 2 leads")
    silent = True
    page.clock.run_for(POLL_MS)
    expect(page.get_by_role("status").first).to_have_text("Node 1 is unreachable")
    expect(page.locator("#seen")).to_contain_text("ago")
    links = page.locator("#seen a")
    assert [link.get_attribute("href") for link in links.all()] == [
        "http://127.0.0.1:7302/cluster",
        "http://127.0.0.1:7303/cluster",
    ]
    silent = False
    page.clock.run_for(POLL_MS)
    expect(page.get_by_role("status").first).to_have_text("Healthy: node 2 leads")


def test_a_poll_moves_neither_the_page_nor_the_focus(page: Page) -> None:
    balance = 1
    serve(page, lambda path: overview(balance=balance))
    page.clock.install()
    page.goto(CLUSTER)
    page.locator("#balances a").focus()
    places = "headings => headings.map(heading => heading.offsetTop)"
    before = page.locator("h2").evaluate_all(places)
    balance = 20_000
    page.clock.run_for(POLL_MS)
    expect(page.locator("#balances")).to_have_text("w-120,000")
    assert page.locator("h2").evaluate_all(places) == before
    expect(page.locator("#balances a")).to_be_focused()


def test_rests_while_it_is_hidden(page: Page) -> None:
    asked = []
    serve(page, lambda path: asked.append(path) or overview())
    page.clock.install(time=0)
    page.clock.pause_at(1000)
    page.add_init_script("Object.defineProperty(document, 'hidden', {get: () => window.away ?? false})")
    page.goto(CLUSTER)
    expect(page.locator("#members tr")).to_have_count(4)
    page.evaluate("window.away = true")
    page.clock.run_for(60_000)
    assert len(asked) == 1
    with page.expect_request("**/overview?since=3"):
        page.evaluate("window.away = false; document.dispatchEvent(new Event('visibilitychange'))")


def test_each_time_has_the_zone_of_the_plan(page: Page) -> None:
    serve(page, lambda path: overview())
    page.goto(CLUSTER)
    expect(page.locator("#seen")).to_contain_text(" GMT+9")
    expect(page.locator(".events time").first).to_contain_text(" GMT+9")
    assert re.findall(r"\d:\d\d:\d\d(?! GMT\+9)", page.content()) == []


@pytest.mark.parametrize(
    ("turns", "told"),
    [
        ({}, ": 3 of 12 have reported"),
        ({"tested": 6, "away": 2}, ": 3 of 4 have reported, 6 being checked, 2 in maintenance"),
        ({"tested": 12, "answered": 0}, ": 12 being checked"),
    ],
)
def test_services_that_are_being_tested_do_not_look_dead(
    page: Page, turns: dict[str, int], told: str
) -> None:
    shown = overview()
    shown["interval"] |= turns
    serve(page, lambda path: shown)
    page.goto(CLUSTER)
    expect(page.locator("#interval")).to_have_text(re.compile(f"{told}$"))
    expect(page.locator("#intervals title")).to_contain_text("Excused: maintenance, a ban, or")


@pytest.mark.proof
def test_follows_a_failover_and_finds_a_follower(page: Page, tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        leader = cluster.leader()
        join(cluster, leader, "worker-17")
        node = next(n for n in cluster.ids if n != leader)
        page.goto(f"http://127.0.0.1:{cluster.addresses[node]['http_port']}/cluster")
        leads = page.locator("#members .leader th")
        expect(leads).to_have_text(f"Node {leader}")

        cluster.kill(leader)
        successor = cluster.leader()
        expect(leads).to_have_text(f"Node {successor}", timeout=4000)

        page.get_by_role("link", name="Fleet").click()
        expect(page.locator("#problems")).to_contain_text(f"Node {leader} is unreachable")
        page.get_by_label("Search").fill("KER-17")
        page.locator("#services").get_by_role("link", name="worker-17").click()
        expect(page).to_have_url(re.compile("/f/worker-17$"))
        expect(page.get_by_role("heading", name="worker-17")).to_be_visible()
        expect(page.get_by_role("status")).to_contain_text(re.compile("since|first turn"))
        page.close()  # it would go on asking the nodes while they stop


def test_the_cluster_is_not_called_healthy_above_a_problem(page: Page) -> None:
    problem = {"code": "disk_full", "since": NOW, "text": "<b>full</b>", "fix": "Run `df`"}
    serve(page, lambda path: {**overview(), "cluster_health": "warning", "problems": [problem]})
    page.goto(CLUSTER)
    expect(page.get_by_role("status").first).to_have_text("The cluster has 1 problem")
    expect(page.locator("#problems strong")).to_have_text("<b>full</b>")
    expect(page.locator("#problems code")).to_have_text("df")
