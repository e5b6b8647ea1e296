"""Tries every route with every method, as every role, as another owner and without a login."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

import pytest

from super_node.commands import COMMANDS, OK, READ, Arguments, Reply
from super_node.ledger_client import LedgerClient
from super_node.operations import people
from super_node.security.permissions import User
from super_node.security.users import Users
from super_node.settings import Settings, WebSettings
from super_node.web import app
from super_node.web.pages import TEXT, HttpRequest, Page
from super_node.web.site import Site
from super_node.web.views import ROUTES
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Network, Visitor
from tests.web.browsing import network
from tests.web.test_site import basic
from tests.web.web_support import answer, status, worker

OPERATOR, STAFF = {"operator"}, {"operator", "treasurer"}
BOOKS = {*STAFF, "auditor"}
READERS = {*BOOKS, "viewer"}
USERS = {*READERS, "ann", "bob"}
ALL = {*USERS, "nobody"}
# Who is admitted, by endpoint. It is written apart from the views' declarations. The URLs name Ann's things.
ADMITTED = {
    "dashboard.static dashboard.logo api.description monitoring.health push.receive": ALL,
    "login.log_in login.link login.log_out public.page public.feed public.badge public.data": ALL,
    "dashboard.fleet dashboard.services api.me api.fleet jobs.watch": USERS,
    "dashboard.service api.one_follower api.records api.turns": {*READERS, "ann"},
    "owners.page owners.statement owners.figures": {*READERS, "ann"},
    "api.overview api.problems api.members api.followers api.newest api.rewards": READERS,
    "monitoring.cluster monitoring.unknown": READERS,
    "monitoring.status monitoring.metrics": {"operator", "viewer"},
    "api.follower_audit": {"operator", "auditor", "viewer", "ann"},
    "api.audit requests.index requests.one": {*BOOKS, "ann", "bob"},
    "requests.withdraw": {"operator", "ann", "bob"},
    "own_money.payments own_money.year": {*BOOKS, "ann"},
    "own_money.account own_service.*": {"operator", "ann"},
    "payouts.index payouts.review payouts.payout exports.payment_list exports.statements": BOOKS,
    "exports.files_for_audit": BOOKS,
    "audit.index books.balances books.entries book_files.* plan.edit sheet.export sheet.example": BOOKS,
    "payouts.make payouts.owed payouts.approve payouts.mark_paid payouts.undo exports.payment_file": STAFF,
    "books.adjust books.undo books.payment books.bank": STAFF,
    "sheet.upload services.* requests.decide plan.change announcements.* settings.*": OPERATOR,
    "people.index people.invite* people.link people.revoke people.restore leaving.leave": OPERATOR,
    "people.role": OPERATOR,
    "people.proposals people.decide": STAFF,
    "corrections.index": BOOKS,
    "corrections.new corrections.withdraw excuses.*": OPERATOR,
    "push.test monitoring.lineage join.*": ALL,
    "push.edit push.revoke": OPERATOR,
}
NAMES = {"owner": "ann", "typed": "ann", "follower": "roof", "request_id": "of-ann", "node": "1"}
NAMES["service"] = NAMES["follower"]
IBAN, PROPOSED = "DE89370400440532013000", "AT611904300234573201"
PRIVATE = (IBAN, PROPOSED, "Ann Meyer", "ann@example.org")


def admitted(endpoint: str) -> set[str]:
    (found,) = (who for names, who in ADMITTED.items() if any(fnmatch(endpoint, it) for it in names.split()))
    return found


def requests() -> Iterator[tuple[str, str, str | None]]:
    """Yield each method and URL, with the endpoint if the route takes that method."""
    rules = list(app.flask_app().url_map.iter_rules())
    for rule in dict.fromkeys(each.rule for each in rules):
        url = re.sub(r"<(?:any\((\w+).*?:|\w+:)?(\w+)>", lambda it: it[1] or NAMES.get(it[2], "x"), rule)
        for method in ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"):
            yield (
                method,
                url,
                next((it.endpoint for it in rules if it.rule == rule and method in it.methods), None),
            )


def with_owners(net: Network) -> Network:
    net.cluster.ask("OWNER", "SET", "ann", "NAME", "Ann Meyer", "EMAIL", "ann@example.org", "ACCOUNT", IBAN)
    net.cluster.ask("OWNER", "SET", "bob")
    net.cluster.ask("FOLLOWER", "SET", "roof", "ENROLL", "OWNER", "ann")
    LedgerClient(net.cluster).request.account("of-ann", "ann", PROPOSED, "", "")
    return net


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory, server: Any) -> Iterator[Network]:
    settings = {"web": {"public": True}, "database": {"uri": server.uri, "name": "permissions"}}
    with network(tmp_path_factory.mktemp("permissions"), secure=True, **settings) as made:
        yield with_owners(made)


def logged_in(net: Network, who: str) -> tuple[Visitor, dict[str, str]]:
    """Return a client, and the fields that pass the check for CSRF."""
    visitor = net.visitor(who * (who in BOOKS), owner=who * (who in ("ann", "bob")))
    if who == "viewer":
        visitor.send(people.make_link(net.cluster, "", "monitor"), "Log in")
    visitor.headers = {}
    return visitor, {"csrf_token": visitor.get("/logout").form("Log out").values["csrf_token"]}


@pytest.mark.parametrize("who", ["nobody", "bob", "viewer", "auditor", "treasurer", "ann", "operator"])
def test_every_route_admits_only_its_roles(net: Network, who: str, request: pytest.FixtureRequest) -> None:
    (visitor, token), wrong = logged_in(net, who), []
    request.addfinalizer(visitor.keep_alive().close)
    audited = net.cluster.ask("FLEET", "AUDIT")
    for method, url, endpoint in sorted(requests(), key=lambda each: each[1] == "/logout"):
        is_admitted = endpoint is not None and who in admitted(endpoint)
        if is_admitted and method == "POST" and not endpoint.startswith(("push.receive", "join.")):
            assert b"another site" in visitor.request(method, url, {}).body, url
        page = visitor.request(method, url, None if method in ("GET", "HEAD") else token)
        if (page.code in (401, 403, 405)) == is_admitted or page.code == 500:
            wrong.append((method, url, page.code))
        if who in ("nobody", "bob"):
            assert not [each for each in PRIVATE if each.encode() in page.body], url
    assert wrong == []
    assert who in ("ann", "operator") or net.cluster.ask("FLEET", "AUDIT") == audited


def test_an_auditor_may_run_no_command_that_changes_anything() -> None:
    auditor = User(["audrey", *people.STAFF_RULES["auditor"].split()])
    allowed = [each for each in COMMANDS.values() if auditor.may_run(each)]
    others = [it.shown_name for it in allowed if it.kind is not READ and it.group != "connection"]
    assert [each for each in others if not re.search(r"^command|\|help$", each)] == ["raft|info"]


def test_without_users_only_the_dashboard_needs_no_login(local: LocalNetwork) -> None:
    visitor, token = logged_in(with_owners(local), "nobody")
    for method, url, endpoint in requests():
        if (
            endpoint
            and admitted(endpoint) != ALL
            and (method == "POST" or "viewer" not in admitted(endpoint))
        ):
            assert visitor.request(method, url, token).code == 401 or endpoint == "api.audit", url


def test_without_users_a_proxys_visitors_need_a_login(local: LocalNetwork) -> None:
    visitor, _ = logged_in(with_owners(local), "nobody")
    proxied = {"X-Forwarded-For": "192.0.2.7"}
    visitor.headers = proxied
    assert visitor.get("/o/ann").code == 401
    ann = local.visitor(owner="ann")
    for method, url, endpoint in requests():
        if endpoint and method == "GET":
            assert (visitor.get(url).code == 401) == (admitted(endpoint) != ALL), url
    visitor.headers = proxied | {"Authorization": basic("default")}
    assert visitor.get("/o/ann").code == 401
    visitor.headers = ann.headers = ann.headers | proxied
    assert (visitor.get("/o/ann").url, ann.get("/o/ann").url) == ("/login?next=/o/ann", "/o/ann")
    visitor.headers = {}
    assert visitor.get("/o/ann").code == visitor.get("/metrics").code == 200


@pytest.mark.parametrize(
    ("url", "code"),
    [
        (None, 200),
        ("http://h:3", 200),
        ("http://localhost:3", 200),
        ("https://fleet.test", 401),
        ("https://fleet.test:3", 401),
        ("https://h", 401),
        ("https://h:99999", 401),
        ("http://localhost:8080", 401),
    ],
)
@pytest.mark.parametrize(
    "headers", [{}, {"host": "127.0.0.1:3"}, {"host": "h:3", "connection": "upgrade", "upgrade": "websocket"}]
)
def test_web_url_decides_on_the_login_whatever_the_request_looks_like(
    url: str | None, code: int, headers: dict[str, str]
) -> None:
    site = Site(status, current_settings=lambda: Settings(web=WebSettings(url=url)))
    assert answer(site, "/status", "GET", "", **headers).code == code
    assert answer(site, "/health/ready", "GET", "", **headers).code != 401


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
def test_a_local_client_is_direct_only_while_no_local_proxy_listens(host: str) -> None:
    def code_for(address: str) -> int:
        return app.Application(site).answer(HttpRequest("GET", "/status", {}, address=address)).code

    with socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))
        settings = Settings(web=WebSettings(url=f"http://{host}:{proxy.getsockname()[1]}"))
        site = Site(status, current_settings=lambda: settings)
        assert (code_for("127.0.0.1"), code_for("192.0.2.7")) == (200, 401)
        proxy.listen()
        assert code_for("127.0.0.1") == 401


def test_a_node_that_learns_web_url_while_it_reads_withholds_the_page() -> None:
    settings = [Settings()]

    def catch_up(_command: Arguments) -> Reply:
        settings.append(Settings(web=WebSettings(url="https://fleet.test")))
        return OK

    page = Page(200, TEXT, b"the metrics")
    site = Site(status, metrics=lambda: page, current_settings=lambda: settings[-1], submit=worker(catch_up))
    assert answer(site, "/metrics").code == 401


def test_a_nodes_own_url_requires_a_login_although_the_cluster_has_another() -> None:
    site = Site(status, current_settings=lambda: Settings(web=WebSettings(url="https://fleet.test")))
    site.own_settings = Settings(web=WebSettings(url="https://own.test"))
    assert app.Application(site).answer(HttpRequest("GET", "/status", {"host": "own.test"})).code == 401


@pytest.mark.parametrize("default", ["off", "on nopass ~* &* +@all"])
def test_a_proxys_visitor_is_neither_default_nor_the_user_of_its_certificate(
    tmp_path: Path, default: str
) -> None:
    (tmp_path / "users.acl").write_text(f"user default {default}\nuser admin on ~* &* +@all\n")
    site = Site(status, users=Users(str(tmp_path / "users.acl")))
    assert answer(site, "/status", certificate="admin").code == 200
    assert answer(site, "/status", certificate="admin", x_forwarded_for="192.0.2.7").code == 401
    site.own_settings = Settings(web=WebSettings(url="https://fleet.test"))
    assert answer(site, "/status", certificate="admin").code == 401


def test_a_route_that_declares_no_permission_is_not_served(monkeypatch: pytest.MonkeyPatch) -> None:
    assert {each.endpoint for each in app.flask_app().url_map.iter_rules()} == ROUTES.keys()
    assert all(len({each.needs for each in routes}) == 1 for routes in ROUTES.values())
    careless = app.flask_app.__wrapped__()
    careless.add_url_rule("/forgotten", "forgotten", lambda: "secret")
    monkeypatch.setattr(app, "flask_app", lambda: careless)
    assert answer(Site(status), "/forgotten").code == 500
