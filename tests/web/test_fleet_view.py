"""/api/v1/fleet, /api/v1/me, and what a person gets in place of a refusal."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from super_node.commands import RefusedError
from super_node.raft.application.failures import BUSY
from super_node.raft.status import Heard
from super_node.security.users import Users
from super_node.status import Figures
from super_node.status.meter import Meter
from super_node.web.boards import REST, Boards
from super_node.web.fleet_view import PAGE
from super_node.web.pages import JSON, TEXT
from super_node.web.reader import WorkerAsker
from super_node.web.site import Site
from tests.ledger.ledger_driver import Driver
from tests.web.served_ledger import USERS, ServedLedger, scanned, small_fleet
from tests.web.web_support import answer, status, worker

BROWSER = "text/html,application/xhtml+xml,*/*;q=0.8"


@pytest.mark.parametrize(
    ("query", "ids"),
    [
        ("", "db web-10 mail api web-9"),
        ("q=down", "db"),
        ("q=UNMEASURED", "web-10"),
        ("q=refused+main", "db"),
        ("q=bob+north", "web-10 web-9"),
        ("q=old", "old"),
        ("q=.*", ""),
        ("health=retired", "old"),
        ("health=up&owner=bob", "web-9"),
        ("group=north&sort=name", "api web-9 web-10"),
        ("sort=-name", "web-10 web-9 db mail api"),
        ("sort=uptime", "db api web-9 web-10 mail"),
        ("sort=-uptime", "api web-9 db web-10 mail"),
        ("sort=-response", "api web-9 db web-10 mail"),
        ("sort=-group", "db api web-10 web-9 mail"),
        ("sort=-owner&page=7", "web-10 web-9 mail api db"),
    ],
)
def test_search_filters_and_order_change_the_list_and_not_the_counts(query: str, ids: str) -> None:
    shown = ServedLedger(small_fleet()).json(f"fleet?{query}")
    assert [each["id"] for each in shown["services"]] == ids.split()
    assert shown["counts"] == {"up": 2, "down": 1, "maintenance": 1, "unknown": 1, "retired": 1}
    assert [(each["name"], each["why"]) for each in shown["outages"]] == [
        ("Main database", "connection refused")
    ]


@pytest.mark.parametrize("query", ["health=sad", "sort=--name", "page=0", "scope=all", "q=" + "a" * 201])
def test_a_wrong_parameter_is_named(query: str) -> None:
    assert ServedLedger(small_fleet()).json(f"fleet?{query}")["error"].split()[1] == query.partition("=")[0]


@pytest.mark.parametrize("sort", ["health", "-name", "uptime"])
def test_the_pages_have_each_service_once(sort: str) -> None:
    book = Driver()
    book.take_office()
    names = [f"w-{n}" for n in range(2 * PAGE + 5)]
    book.join(*names[:PAGE])
    book.round(*names[:PAGE][::2], *names[:PAGE][1::4])
    book.join(*names[PAGE:])
    pages = [ServedLedger(book).json(f"fleet?sort={sort}&page={n}") for n in (1, 2, 3)]
    assert sorted(each["id"] for page in pages for each in page["services"]) == sorted(names)
    assert {(page["pages"], page["matches"]) for page in pages} == {(3, len(names))}


def test_an_owner_sees_only_its_own_services(tmp_path: Path) -> None:
    served = ServedLedger(small_fleet(), tmp_path)
    served.status = {"silent": (3,)}
    for query in ("", "?scope=fleet&owner=ann"):
        shown = served.json(f"fleet{query}", "ann")
        assert [each["id"] for each in shown["services"]] == ["db", "api"]
        assert (sum(shown["counts"].values()), shown["uptime_percent"]) == (2, 87.5)
        assert shown["owners"] == shown["cluster_troubles"] == shown["problems"] == []
    assert served.json("fleet?owner=ann&scope=owner", "admin")["counts"] == shown["counts"]
    assert served.json("fleet?q=bob", "ann")["services"] == []
    for target, user in (("fleet?owner=bob", "ann"), ("overview", "ann"), ("fleet", "api")):
        assert served.get(f"/api/v1/{target}", user).code == 403


def test_each_login_learns_which_pages_are_open_to_it(tmp_path: Path) -> None:
    served = ServedLedger(small_fleet(), tmp_path)
    assert [tuple(served.json("me", user).values()) for user in ("admin", "ann", "api")] == [
        ("admin", None, True, True),
        ("ann", "ann", False, False),
        ("api", None, False, False),
    ]
    assert served.get("/api/v1/me").code == 401
    home = served.get("/", "ann")
    assert (home.code, dict(home.headers)["Location"]) == (302, "/o/ann")


@pytest.mark.parametrize(
    ("target", "user", "code"),
    [
        ("/", "", 401),
        ("/cluster", "ann", 403),
        ("/f/mail", "ann", 403),
        ("/", "api", 403),
        ("/x", "admin", 404),
    ],
)
def test_a_person_gets_a_page_and_a_program_does_not(
    tmp_path: Path, target: str, user: str, code: int
) -> None:
    served = ServedLedger(small_fleet(), tmp_path)
    page = served.get(target, user, BROWSER)
    assert (page.code, page.kind) == (code, "text/html; charset=utf-8") and b"{" not in page.body
    assert "Content-Security-Policy" in dict(page.headers) and "ETag" not in dict(page.headers)
    assert ("WWW-Authenticate" in dict(page.headers)) is (code == 401)
    assert (served.get(target, user).code, served.get(target, user).kind) in ((code, JSON), (code, TEXT))
    assert served.get("/api/v1/nothing", user, BROWSER).kind == JSON


NO_MONGODB = {"node_id": 1, "leader_id": 1, "figures": Figures(disk_free_bytes=10**10, database_state="away")}


def test_trouble_in_the_cluster_is_told() -> None:
    served = ServedLedger(small_fleet())
    assert served.json("fleet")["cluster_troubles"] == []
    served.status = {"unmeasured": "overloaded=2/4"}
    shown = served.json("fleet")
    assert shown["cluster_health"] == "warning" and "cannot be measured" in shown["cluster_troubles"][0]
    figures = Figures(version="0.9.0", disk_free_bytes=10**6, certificate_expires=86_400)
    served.status = {"silent": (3,), "heard": (Heard(2, 1.0, 0.0, figures),)}
    served.status |= NO_MONGODB
    shown = served.json("fleet")
    assert shown["cluster_health"] == "warning"
    codes = ["node_unreachable", "disk_low", "node_certificate", "database_unreachable"]
    assert [each["code"] for each in shown["problems"]] == codes
    assert shown["cluster_troubles"] == [f"{each['text']}. {each['fix']}" for each in shown["problems"]]
    assert served.json("problems")["problems"] == shown["problems"]


@pytest.mark.parametrize(("age_s", "cpu_s", "reused"), [(0, 0, True), (2, 0, False), (2, 100 / REST, True)])
def test_a_costly_board_is_reused_for_longer(
    monkeypatch: pytest.MonkeyPatch, age_s: float, cpu_s: float, reused: bool
) -> None:
    board, asked = replace(scanned(small_fleet()), made_s=1000 - age_s, cpu_s=cpu_s), []
    with monkeypatch.context() as patch:
        patch.setattr(time, "monotonic", lambda: 1000.0)
        assert Boards(lambda: board, WorkerAsker(asked.append)).recent() is board  # the worker is busy
    assert len(asked) == (not reused)


@pytest.mark.parametrize("is_old", [False, True])
def test_without_a_recent_board_the_client_is_asked_to_try_again(is_old: bool) -> None:
    board = replace(scanned(small_fleet()), made_s=time.monotonic() - 3600, cpu_s=0) if is_old else None
    for submit in (lambda _request: True, worker(lambda _words: BUSY)):
        with pytest.raises(RefusedError, match=r"^BUSY"):
            Boards(lambda: board, WorkerAsker(submit)).recent(0)


@pytest.mark.parametrize(
    "figures", [Figures(version="0.9.0", disk_free_bytes=10**6), Figures(certificate_expires=86_400)]
)
def test_a_member_that_needs_attention_is_a_warning(figures: Figures) -> None:
    served = ServedLedger(small_fleet())
    served.status |= NO_MONGODB
    assert served.json("fleet")["cluster_health"] == "ok", "MongoDB is optional"
    served.status = {"heard": (Heard(2, 1.0, 0.0, figures),)}
    assert served.json("fleet")["cluster_health"] == "warning"


@pytest.mark.parametrize(("rule", "code"), [("", 401), ("+owner|list", 200), ("+owner|list -period", 401)])
def test_an_open_dashboard_does_not_open_the_owners_pages(tmp_path: Path, rule: str, code: int) -> None:
    served = ServedLedger(small_fleet(), tmp_path, f"user default on nopass ~* +@read {rule}")
    assert served.get("/").code == 200
    assert served.get("/o/ann").code == code
    assert served.json("me")["all_owners"] is (code == 200)
    if code == 401:
        assert {served.get(path).code for path in ("/o/ann/first", "/api/v1/owners/ann")} == {401}


def test_a_page_that_is_unavailable_reloads_itself() -> None:
    site = Site(status, Meter(), Users())
    page = answer(site, "/o/ann/first", accept=BROWSER)
    assert page.code == 503 and "Refresh" in dict(page.headers)


def test_a_visitor_of_a_status_page_that_is_off_is_not_asked_to_log_in(tmp_path: Path) -> None:
    page = ServedLedger(small_fleet(), tmp_path).get("/public", accept=BROWSER)
    assert page.code == 404 and b"<script" not in page.body


@pytest.mark.parametrize("path", ["/f/", "/f/db/", "/f/%zz", "/f/%ff", "/f/x/db"])
def test_an_address_that_cannot_be_a_service_is_not_found(path: str) -> None:
    assert ServedLedger(small_fleet()).get(path, accept=BROWSER).code == 404


@pytest.mark.parametrize("typed", ["M%C3%BCller", "MULLER", "Mu%CC%88ller", "yilmaz"])
def test_an_owner_is_found_by_name_unless_the_dashboard_is_open_to_all(tmp_path: Path, typed: str) -> None:
    served = ServedLedger(
        small_fleet(), tmp_path, USERS.replace("default off", "default on nopass ~* +@read")
    )
    served.book.ok("OWNER SET", "ann", "NAME", "Dilek Yılmaz-Müller")
    shown = served.json(f"fleet?q={typed}", "admin")
    assert [each["owner_name"] for each in shown["services"]] == ["Dilek Yılmaz-Müller"] * 2
    assert shown["owner_names"] == ["Dilek Yılmaz-Müller", "bob"]
    assert (
        served.json(f"fleet?q={typed}")["matches"] == 0 and b"Dilek" not in served.get("/api/v1/fleet").body
    )
