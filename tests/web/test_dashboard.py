"""The cluster's page in a real browser."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import pytest
from playwright.sync_api import Page, Request, Route, expect

from super_node.settings import PayoutSettings, Settings
from super_node.status.problems import Problem
from super_node.web.pages import json_page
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
        "cluster_health": "ok", "problems": [],
        "database": {"waiting_rows": 0}, "troubles": [{"at": NOW, "what": f"{name} is banned"}],
        "history": {
            "step_s": 5, "next": 3, "commands_s": [1, None, 3], "latency_p99_ms": [1, 2, 3],
            "fsync_p99_ms": [None, None, None],
        },
    }  # fmt: skip


def serve(page: Page, answer: Callable[[str], dict[str, Any] | None], *problems: Problem) -> None:
    """Serve /cluster for the overview that answer(path) returns; None: the node is unreachable."""
    site = Site(web_support.status, current_settings=lambda: IN_TOKYO, problems=lambda: problems)

    def fulfil(route: Route, request: Request) -> None:
        path = unquote(urlsplit(request.url).path)
        if path == "/cluster":
            shown = answer(path)
            if shown is None:
                route.abort()
                return
            site.overview.answer = lambda since: json_page(shown)
        file = web_support.answer(site, path)
        route.fulfill(body=file.body, headers={"Content-Type": file.kind, **dict(file.headers)})

    page.route("**/*", fulfil)


def test_a_name_is_text(page: Page) -> None:
    serve(page, lambda path: overview(EVIL))
    page.goto(CLUSTER)
    expect(page.get_by_text(EVIL).first).to_be_visible()
    assert page.locator("main img").count() == 0


def test_fits_into_360_pixels(page: Page) -> None:
    serve(page, lambda path: overview(LONG))
    page.set_viewport_size({"width": 360, "height": 640})
    page.goto(CLUSTER)
    page.locator("#points summary").click()
    expect(page.get_by_text(LONG).first).to_be_visible()
    assert page.evaluate("document.documentElement.scrollWidth") <= 360


def test_shows_each_outcome_of_an_interval(page: Page) -> None:
    serve(page, lambda path: overview())
    page.goto(CLUSTER)
    expect(page.get_by_role("img", name="9 answered, 1 not scored, 2 missed")).to_be_visible()
    heights = [float(part.get_attribute("height") or 0) for part in page.locator("#intervals rect").all()]
    assert heights == pytest.approx([75, 100 / 12, 200 / 12], abs=0.01)


def test_shows_what_a_node_knows_before_the_first_leader(page: Page) -> None:
    unknown = dict.fromkeys(
        ("round_trip_ms", "fsync_p99_ms", "commands_s", "disk_free_bytes", "version", "behind")
    )
    health = {"level": "critical", "text": "Out of order: node 1 knows of no leader"}
    known = {
        "health": health,
        "cluster_health": "critical",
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
    page.goto(CLUSTER.replace("//", "//monitor:secret@"))  # as a wall display logs in
    expect(page.get_by_role("status").first).to_have_text("Healthy: node 2 leads")
    silent = True
    page.clock.run_for(POLL_MS)
    expect(page.get_by_role("status").first).to_contain_text("This node is unreachable")
    expect(page.locator("#stale")).to_contain_text("18 Dec 2025, 04:33:20 JST")
    links = page.locator("#stale a")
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
    page.locator("#points summary").click()
    page.locator("#balances a").focus()
    places = "headings => headings.map(heading => heading.offsetTop)"
    before = page.locator("h2").evaluate_all(places)
    balance = 20_000
    page.clock.run_for(POLL_MS)
    expect(page.locator("#balances")).to_contain_text("20,000")
    assert page.locator("#balances .amount").inner_text() == "20,000"  # already after the first refresh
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
    with page.expect_request("**/cluster"):
        page.evaluate("window.away = false; document.dispatchEvent(new Event('visibilitychange'))")


def test_each_time_has_the_zone_of_the_plan(page: Page) -> None:
    serve(page, lambda path: overview())
    page.goto(CLUSTER)
    expect(page.locator("#seen")).to_contain_text(" JST")
    expect(page.locator("#troubles time").first).to_contain_text(" JST")
    assert re.findall(r"\d:\d\d:\d\d(?! JST)", page.content()) == []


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
    expect(page.locator("#intervals title")).to_contain_text("Not scored: maintenance, a ban, or")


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

        page.get_by_role("link", name="Services").click()
        expect(page.locator("#problems")).to_contain_text(f"Node {leader} is unreachable")
        page.goto(f"{page.url}?q=KER-17")
        page.locator("#services").get_by_role("link", name="worker-17").click()
        expect(page).to_have_url(re.compile("/f/worker-17$"))
        expect(page.get_by_role("heading", name="worker-17")).to_be_visible()
        expect(page.locator("#health")).to_contain_text(re.compile("since|first check"))
        page.close()  # it would go on asking the nodes while they stop


def test_the_cluster_is_not_called_healthy_above_a_problem(page: Page) -> None:
    problem = Problem(code="disk_full", since=NOW, text="<b>full</b>", fix="Run `df`")
    serve(page, lambda path: {**overview(), "cluster_health": "warning", "problems": [problem]}, problem)
    page.goto(CLUSTER)
    expect(page.get_by_role("status").first).to_have_text("The cluster has 1 problem")
    expect(page.locator("#problems strong")).to_have_text("<b>full</b>")
    expect(page.locator("#problems code")).to_have_text("df")
