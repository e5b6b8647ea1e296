"""Who may see what on the HTTP port, without sockets."""

from __future__ import annotations

import json
from base64 import b64encode
from pathlib import Path

import pytest

from super_node.security.users import Users
from super_node.settings import Settings, WebSettings
from super_node.status.meter import Meter
from super_node.web.pages import Page
from super_node.web.sessions import credentials
from super_node.web.site import Site
from tests.web.web_support import answer, status, worker

SECRET = "a-secret-of-some-length"
FILE = f"""
user default off
user admin on >{SECRET} ~* &* +@all
user owner on >{SECRET} ~follower:w-1 +@followers
user monitor on >{SECRET} +info
"""
OPEN = {"/health/live", "/health/ready", "/static/style.css", "/api/v1/openapi.json"}
PATHS = {
    *OPEN,
    *("/", "/f/w-1", "/f/w-2", "/f/%77-1", "/status", "/nothing", "/api/v1/overview", "/api/v1/members"),
    *("/api/v1/followers", "/api/v1/followers/w-1", "/api/v1/followers/w-2", "/api/v1/intervals"),
    *("/api/v1/records/w-1", "/api/v1/records/w-2", "/api/v1/rewards.csv", "/api/v1/rewards.xlsx"),
    *("/api/v1/turns/w-1", "/api/v1/turns/w-2"),
    *("/api/v1/claims", "/api/v1/nothing", "/static/../server.py"),
}
MAY_SEE = {
    "admin": PATHS,
    "owner": {
        *OPEN,
        *("/f/w-1", "/f/%77-1", "/api/v1/followers/w-1", "/api/v1/records/w-1", "/static/../server.py"),
        "/api/v1/turns/w-1",
    },
    "monitor": {*OPEN, "/status", "/static/../server.py"},
}


@pytest.fixture
def users(tmp_path: Path) -> Users:
    file = tmp_path / "users.acl"
    file.write_text(FILE)
    return Users(str(file))


def ask(users: Users, path: str, method: str = "GET", **headers: str) -> Page:
    return answer(Site(status, Meter(), users), path, method, **{"host": "h:1", **headers})


def basic(name: str, secret: str = SECRET) -> str:
    return f"Basic {b64encode(f'{name}:{secret}'.encode()).decode()}"


def code(page: Page) -> int:
    return page.code


@pytest.mark.parametrize("name", MAY_SEE)
def test_each_user_sees_what_its_rights_allow(users: Users, name: str) -> None:
    codes = {path: code(ask(users, path, authorization=basic(name))) for path in PATHS}
    assert {path for path in PATHS if codes[path] == 403} == PATHS - MAY_SEE[name]


@pytest.mark.parametrize("login", ["", "default", "admin", "certificate", "no users"])
def test_private_parts_of_a_check_are_shown_only_after_a_login(tmp_path: Path, login: str) -> None:
    (tmp_path / "users").write_text(FILE.replace("default off", "default on nopass ~* +@all"))
    check = {"url": "http://a/b?key", "body": "key", "send": None, "text": "ok"}
    users = Users(None if login == "no users" else str(tmp_path / "users"))
    site = Site(
        status, Meter(), users, submit=worker(lambda _: json.dumps({"address": "a:1", "check": check}))
    )
    authorization = basic(login) if login in ("default", "admin") else ""
    certificate = "owner" if login == "certificate" else ""
    page = answer(site, "/api/v1/followers/w-1", certificate=certificate, authorization=authorization)
    hidden = {} if login in ("admin", "certificate") else {"url": "http://a/b?…", "body": "…"}
    assert json.loads(page.body)["check"] == check | hidden


def test_a_stranger_is_asked_to_log_in(users: Users) -> None:
    for path in PATHS - OPEN - {"/static/../server.py"}:
        page = ask(users, path)
        assert page.code == 401, path
        assert dict(page.headers)["WWW-Authenticate"] == 'Basic realm="super node", charset="UTF-8"'
    assert all(code(ask(users, path)) == 200 for path in OPEN)


def test_a_wrong_secret_is_noted_without_it(users: Users) -> None:
    for name, secret in (("admin", "wrong"), ("wrong", SECRET), ("nobody", "")):
        assert code(ask(users, "/status", authorization=basic(name, secret))) == 401
    assert code(ask(users, "/status", authorization="Bearer x")) == 401
    assert (
        users.log.logins == 4
        and "wrong" not in str(users.log.latest(9))
        and SECRET not in str(users.log.latest(9))
    )


@pytest.mark.parametrize(
    ("header", "found"),
    [
        (basic("a", "b:c"), ("a", "b:c")),
        ("basic  " + basic("é", "ü")[6:], ("é", "ü")),
        ("Basic", ("", "")),
        ("Basic YTpi YTpi", ("", "")),
        ("Digest YTpi", ("", "")),
        ("Basic \xff", ("", "")),
    ],
)
def test_credentials(header: str, found: tuple[str, str]) -> None:
    assert credentials(header) == found


@pytest.mark.parametrize(
    ("host", "ours"),
    [
        *(
            (host, True)
            for host in ("127.0.0.1:7301", "[::1]:7301", "10.1.2.3", "localhost:1", "H:3", "h", "")
        ),
        *(
            (host, False)
            for host in ("evil.example:7301", "127.0.0.1.evil.example", "h.evil.example:3", "h:x")
        ),
    ],
)
def test_pages_from_elsewhere_do_not_reach_the_node_by_a_name_of_theirs(host: str, ours: bool) -> None:
    assert (code(ask(Users(), "/status", host=host)) == 421) is not ours
    assert code(ask(Users(), "/health/live", host=host)) == 200


@pytest.mark.parametrize(
    ("host", "expected"), [("fleet.example.org", 401), ("FLEET.example.org:8443", 401), ("example.org", 421)]
)
def test_the_host_of_the_web_url_is_accepted(host: str, expected: int) -> None:
    site = Site(
        status,
        Meter(),
        Users(),
        current_settings=lambda: Settings(web=WebSettings(url="https://Fleet.example.org:8443")),
    )
    assert code(answer(site, "/status", host=host)) == expected


def test_the_pages_run_nothing_but_their_own_scripts() -> None:
    for path in ("/", "/f/w-1"):
        page = ask(Users(), path)
        assert b"<!doctype html>" in page.body
        policy = dict(page.headers)["Content-Security-Policy"]
        assert "default-src 'none'; script-src 'self';" in policy and "unsafe" not in policy


def test_only_reading_is_possible() -> None:
    for path in ("/", "/status", "/static/style.css", "/api/v1/followers"):
        page = ask(Users(), path, "POST")
        assert page.code == 405 and ("Allow", "GET, HEAD") in page.headers
