"""Links, passwords, sessions, CSRF and repeated forms, in a cluster with a users file."""

from __future__ import annotations

import gc
import json
import re
import threading
import tracemalloc
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from super_node.cli.main import main
from super_node.node import assembly_of
from super_node.operations import people
from super_node.remote.cluster import connect
from super_node.runtime.asking import ClusterError, NoPermissionError
from super_node.settings import LoginSettings, Settings, WebSettings
from super_node.web import app, gate, server
from super_node.web.lanes import aside
from super_node.web.pages import MAX_BODY_BYTES
from super_node.web.site import Site
from super_node.web.views import login
from super_node.web.visit import visit
from tests.support.local_network import LocalNetwork, local_network
from tests.support.visitors import Network, Visitor
from tests.support.waiting import eventually
from tests.web.browsing import NodeNetwork, network
from tests.web.test_site import SECRET, basic
from tests.web.web_support import answer, status


@pytest.fixture
def net(tmp_path: Path) -> Iterator[LocalNetwork]:
    users_file = tmp_path / "users.acl"
    users_file.write_text(f"user default off\nuser admin on >{SECRET} ~* &* +@all\n")
    security = {"users_file": str(users_file), "login": {"user": "admin", "secret": SECRET}, "insecure": True}
    with local_network(tmp_path, security=security) as made:
        yield made


@pytest.fixture(scope="module")
def two_nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeNetwork]:
    """Real nodes with TLS."""
    with network(tmp_path_factory.mktemp("login"), 2, secure=True) as made:
        yield made


def user_of(visitor: Visitor) -> str | None:
    return json.loads(visitor.get("/api/v1/me").body).get("user")


def test_a_link_survives_a_scanner_and_works_once(net: Network) -> None:
    link, scanner, person = net.link("treasurer"), net.visitor(), net.visitor()
    assert scanner.request("HEAD", link).code == 200
    opened = scanner.get(link)
    assert user_of(scanner) is None
    person.send(link, "Log in")
    assert user_of(person) == "treasurer"
    assert (scanner.send(opened, "Log in").code, person.get(link).code, user_of(scanner)) == (410, 410, None)


@pytest.mark.process
def test_a_double_click_logs_in_with_a_new_protected_cookie(two_nodes: Network) -> None:
    person = two_nodes.visitor()
    form, before = person.get(two_nodes.link("treasurer")).form("Log in"), dict(person.cookies)
    for _ in range(2):
        person.cookies = dict(before)
        cookie = person.request("POST", form.action, form.values).headers["Set-Cookie"]
    assert user_of(person) == "treasurer" and cookie.startswith("__Host-")
    assert {"Secure", "HttpOnly", "SameSite=Lax"} <= set(cookie.split("; "))
    person.cookies = before
    assert user_of(person) is None


@pytest.mark.parametrize("first", [0, 1])
@pytest.mark.process
def test_a_session_holds_on_every_node_until_the_logout(two_nodes: Network, first: int) -> None:
    person, thief = two_nodes.visitor(), two_nodes.visitor()
    person.port, thief.port = two_nodes.ports[first], two_nodes.ports[1 - first]
    person.send(two_nodes.link("operator"), "Log in")
    thief.cookies = dict(person.cookies)
    assert user_of(thief) == "operator"
    assert "You are logged out" in person.send("/cluster", "Log out").text
    assert (user_of(person), user_of(thief)) == (None, None)


@pytest.mark.parametrize(
    ("owner", "changes"),
    [
        ("a", ["ACL SETUSER owner.a +ping"]),
        ("b", ["ACL SETUSER owner.b off", "ACL SETUSER owner.b on"]),
        ("c", ["ACL DELUSER owner.c", f"ACL SETUSER owner.c {' '.join(people.owner_rules('c'))}"]),
        ("d", ["OWNER SET d EMAIL new@example.org"]),
    ],
)
def test_a_change_of_the_user_ends_sessions_and_links(net: Network, owner: str, changes: list[str]) -> None:
    net.admin.ask("OWNER", "SET", owner, "EMAIL", "old@example.org")
    person, link = net.visitor(owner=owner), net.link(owner=owner)
    for change in changes:
        net.admin.ask(*change.split())
    assert (user_of(person), person.get(link).code) == (None, 410)


@pytest.mark.process
def test_a_password_of_the_file_logs_in_until_the_file_changes(two_nodes: NodeNetwork) -> None:
    file, users, person = (
        Path(two_nodes.settings.security.users_file),
        assembly_of(two_nodes.nodes.by_id[1]).application.users,
        two_nodes.visitor(),
    )
    text = f"{file.read_text()}user eve on >{SECRET} ~* +@all\nuser anyone on nopass ~* +@all\n"
    file.write_text(text)
    users.load()
    for user, password in (("eve", "wrong"), ("nobody", SECRET), ("anyone", SECRET)):
        page = person.send("/login", "Log in", user=user, password=password)
        assert (page.code, page.invalid, page.form("Log in").values["user"]) == (422, ["password"], user)
    assert person.send("/people?q=a", "Log in", user="eve", password=SECRET).url == "/people?q=a"
    for content in (text.replace("eve on", "eve on &a"), text):
        file.write_text(content)
        users.load()
        assert user_of(person) is None
    person.headers = {"Authorization": basic("anyone")}
    assert (person.get("/cluster").code, person.get("/people").code) == (200, 401)


@pytest.mark.parametrize(
    "target", ["https://example.org/", "//example.org", "/%5Cexample.org", "/%09/example.org"]
)
def test_a_login_never_leads_to_another_site(net: Network, target: str) -> None:
    person = net.visitor()
    form = person.get(f"{net.link('operator')}?next={target}").form("Log in")
    assert person.request("POST", form.action, form.values).headers["Location"] == "/"


@pytest.mark.parametrize(("wanted", "reached"), [("/plan?a=1", "/plan?a=1"), ("//example.org", "/")])
def test_a_mailed_link_returns_to_the_page_once(
    net: Network, monkeypatch: pytest.MonkeyPatch, wanted: str, reached: str
) -> None:
    monkeypatch.setattr("super_node.web.views.login._mail_links", lambda _email: True)
    person = net.visitor()
    person.send(f"/login?next={wanted}", "Mail me", email="olga@example.org")
    assert [person.send(net.link("operator"), "Log in").url for _ in range(2)] == [reached, "/"]


def test_programs_keep_the_basic_challenge(net: Network) -> None:
    net.link("operator")
    browser, program = net.visitor(), net.visitor()
    program.headers = {"Accept": "text/html"}
    assert browser.get("/cluster").url == "/login?next=/cluster"
    for page in (program.get("/cluster"), browser.get("/cluster?basic"), browser.get("/metrics")):
        assert page.code == 401 and page.headers["WWW-Authenticate"].startswith("Basic")


@pytest.mark.slow
@pytest.mark.parametrize("button", ["Log in", "Mail me"])
def test_attempts_are_limited_for_each_client(
    net: Network, button: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(login, "MAILS_OF_CLIENT", login.OF_CLIENT + 2)
    one, other = net.visitor(), net.visitor()
    one.headers["X-Forwarded-For"] = "192.0.2.1"
    values = {"user": "admin", "password": "guess"} if button == "Log in" else {"email": "a@example.org"}
    most = login.OF_CLIENT if button == "Log in" else login.MAILS_OF_CLIENT
    codes = [one.send("/login", button, **values).code for _ in range(2 * most + 1)]
    assert 429 in codes and 429 not in codes[:most]
    assert other.send("/login", button, **values).code == 422


def test_a_form_needs_the_token_of_its_own_browser(net: Network) -> None:
    operator = net.visitor("operator")
    foreign = net.visitor("operator").get("/people").form("Send").values["csrf_token"]
    for token in (None, "ä", foreign):
        assert operator.send("/people", "Send", user="mallory", csrf_token=token).code == 400
    operator.headers["Sec-Fetch-Site"] = "same-site"
    assert operator.send("/people", "Send", user="mallory").code == 400
    assert net.admin.ask("ACL", "GETUSER", "mallory") is None


@pytest.mark.process
def test_a_form_applies_once_on_whichever_node(two_nodes: Network) -> None:
    operator = two_nodes.visitor("operator")
    two_nodes.link("treasurer", user="tom")
    page = operator.get("/people/tom/revoke")
    operator.send(page, "Revoke")
    with pytest.raises(ClusterError, match="revoked"):
        two_nodes.link("treasurer", user="tom")
    operator.send("/people", "Restore: tom")
    operator.port = two_nodes.ports[1]
    assert "tom no longer has access" in operator.send(page, "Revoke").text
    assert user_of(two_nodes.visitor("treasurer", user="tom")) == "tom"


@pytest.mark.parametrize("user", ["admin", "operator", "owner.x", "two words"])
def test_an_invitation_cannot_take_over_another_user(net: Network, user: str) -> None:
    page = net.visitor("operator").send("/people", "Send", user=user, email="t@example.org", role="treasurer")
    assert (page.code, page.invalid, page.form("Send").values["email"]) == (422, ["user"], "t@example.org")


def test_a_link_ignores_the_host_of_the_request(net: Network) -> None:
    operator = net.visitor("operator")
    net.link("treasurer")
    operator.headers |= {"Host": "evil.example", "X-Forwarded-Host": "evil.example"}
    assert f"{net.url}/login/treasurer/" in operator.send("/people", "Create link: treasurer").text


def test_a_user_who_may_not_change_users_cannot_become_one(net: Network) -> None:
    net.admin.ask("ACL", "SETUSER", "limited", "on", "~*", "+@all", "-acl", f">{SECRET}")
    limited = LoginSettings(user="limited", secret=SECRET)
    settings = replace(net.settings, security=replace(net.settings.security, login=limited))
    with connect(settings, 10) as cluster, pytest.raises(NoPermissionError):
        people.make_link(cluster, "", "admin")


@pytest.mark.parametrize(
    ("denied", "command"),
    [
        ("-acl", "SETTINGS SET notify.mail_server null"),
        ("-plan|set", "SETTINGS SET payouts.approval false"),
        ("-raft", "SETTINGS SECRETS"),
    ],
)
def test_the_settings_give_no_way_around_a_denied_command(net: Network, denied: str, command: str) -> None:
    net.admin.ask("ACL", "SETUSER", "limited", "reset", "on", "~*", "+@all", denied, f">{SECRET}")
    limited = LoginSettings(user="limited", secret=SECRET)
    settings = replace(net.settings, security=replace(net.settings.security, login=limited))
    with connect(settings, 10) as cluster, pytest.raises(NoPermissionError):
        cluster.ask(*command.split())


def test_only_an_upload_may_be_large(net: Network) -> None:
    page = net.visitor("operator").send("/people", "Send", user="x" * 2 * MAX_BODY_BYTES)
    assert page.code == 413 and "64 KiB" in page.text


def test_long_work_shows_its_progress_only_to_its_user(net: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    operator, other, go = net.visitor("operator"), net.visitor("treasurer"), threading.Event()
    form = operator.get("/people").form("Send")
    monkeypatch.setattr(app, "DETACH_S", 0.01)
    monkeypatch.setattr(people, "add_staff", lambda *_: (visit.progress("counting", 3, 7), go.wait(60)))
    url = operator.request("POST", form.action, form.values | {"user": "slow"}).headers["Location"]
    eventually(lambda: "Counting: 3 of 7" in operator.request("GET", url).text, "the progress")
    assert "not available" in other.request("GET", url).text
    go.set()
    assert "slow has access" in operator.get(url).text


def test_without_users_nothing_changes_before_a_login(local: LocalNetwork) -> None:
    person = local.visitor()
    person.headers["Authorization"] = basic("default")
    token = person.get("/login").form("Mail me").values
    assert person.get("/").code == 200 and person.request("POST", "/people", token).code == 401
    assert person.request("POST", "/login", token | {"user": "default", "password": "x"}).code == 422
    link = local.run("login-link", "olga")
    assert link.code == 0
    person.send(link.out.strip(), "Log in")
    person.send("/people", "Send", user="tina")
    entry = json.loads(local.cluster.ask("FLEET", "AUDIT"))["entries"][0]
    assert (entry["user"], entry["new"]["name"]) == ("olga", "tina")
    assert local.admin.ask("ACL", "USERS") == ["default"]


def test_an_invited_owner_can_get_a_password_and_a_revoked_one_cannot(
    net: Network, capsys: pytest.CaptureFixture[str]
) -> None:
    config = ["--json", "--config", str(net.config)]
    for owner in ("kept", "gone"):
        net.admin.ask("OWNER", "SET", owner)
        net.link(owner=owner)
    net.admin.ask("LOGIN", "REVOKE", "owner.gone")
    assert main(["login-link", "--owner", "gone", *config]) == main(["login-link", "typo", *config]) == 1
    assert main(["owner-access", "kept", "gone", *config]) == 1
    (access,) = json.loads(capsys.readouterr().out)
    assert (
        net.visitor().send("/login", "Log in", user=access["user"], password=access["secret"]).url
        == "/o/kept"
    )


@pytest.mark.parametrize("root", ["/pay/fleet", "/status"])
def test_a_proxy_may_keep_or_remove_the_path_of_the_web_url(root: str) -> None:
    site = Site(status, current_settings=lambda: Settings(web=WebSettings(url=f"https://example.org{root}")))
    for path in ("/login", f"{root}/login"):
        page = answer(site, path)
        assert all(
            url.startswith(f"{root}/")
            for url in re.findall('(?:href|action)="([^#].*?)"', page.body.decode())
        )
        assert {f"Path={root}", "Secure"} <= set(dict(page.headers)["Set-Cookie"].split("; "))
    assert json.loads(answer(site, "/status").body)["error"].startswith("NOAUTH")  # not the first page


@pytest.mark.parametrize(
    ("rules", "command", "is_permitted"),
    [
        ("+@all -acl", "NOTICE LINK admin hash a@example.org", False),
        ("+notice|mark", "NOTICE LINK admin hash a@example.org", True),
        ("+@all -owner|set", "REQUEST ACCEPT r", False),
        ("+@admin -fleet|excuse", "REQUEST ACCEPT r", False),
        ("+@admin", "REQUEST ACCEPT r", True),
        ("+request|accept", "REQUEST ACCEPT r", True),
        ("+@all -fleet|test", "FLEET TESTALL web", False),
    ],
)
def test_a_broad_rule_gives_no_way_around_a_denied_command(
    net: Network, rules: str, command: str, is_permitted: bool
) -> None:
    net.admin.ask("ACL", "SETUSER", "broad", "reset", "on", "~*", *rules.split())
    assert (net.admin.ask("ACL", "DRYRUN", "broad", *command.split()) == "OK") == is_permitted


def test_a_misspelled_rule_creates_no_user(net: Network) -> None:
    with pytest.raises(ClusterError, match="no such command"):
        net.admin.ask("LOGIN", "ADD", "misspelled", "other", "", "on", "~*", "+@all", "-flushal")


def test_an_owners_name_needs_access_to_the_owners_page(net: Network) -> None:
    net.admin.ask("OWNER", "SET", "o7", "NAME", "Ann Meyer")
    net.admin.ask("FOLLOWER", "SET", "web", "ENROLL", "OWNER", "o7")
    net.admin.ask("ACL", "SETUSER", "web", "on", f">{SECRET}", "~follower:web", "+@followers")
    program = net.visitor()
    program.headers = {"Authorization": basic("web")}
    for visitor, name in ((program, None), (net.visitor(owner="o7"), "Ann Meyer")):
        shown = json.loads(visitor.get("/api/v1/followers/web").body)
        assert (shown["owner"], shown.get("owner_name")) == ("o7", name)


def test_a_session_does_not_delay_the_state_of_a_cluster_without_a_leader() -> None:
    asked: list[bytes] = []
    site = Site(lambda: status(leader_id=None), submit=lambda it: bool(asked.append(it.commands[0][0])))
    for path in ("/cluster", "/api/v1/overview"):
        assert answer(site, path, cookie=f"super-node-login=olga:{'0' * 64}").code == 200
    assert b"~TICKET" not in asked


def test_uploads_that_begin_together_are_limited(net: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    operator, together, admit = net.visitor("operator"), threading.Barrier(2), gate.admit

    def admit_together(*arguments: Any) -> None:
        if visit.http.body is None:
            with aside():
                together.wait(30)
        admit(*arguments)

    monkeypatch.setattr(gate, "admit", admit_together)
    monkeypatch.setattr(server, "MAX_UPLOADS", 1)
    with ThreadPoolExecutor() as pool:
        sent = pool.map(lambda _: operator.request("POST", "/sheet", {"file": ("a", bytes(4 << 20))}), "ab")
        assert sorted(each.code for each in sent) == [400, 503]


@pytest.mark.parametrize(("denied", "code"), [("-acl", 200), ("-fleet|apply", 403)])
def test_a_restricted_admin_can_open_the_sheet(net: Network, denied: str, code: int) -> None:
    net.admin.ask("ACL", "SETUSER", "editor", "on", f">{SECRET}", "~*", "+@all", denied)
    editor = net.visitor()
    editor.headers["Authorization"] = basic("editor")
    assert editor.get("/sheet").code == code


def test_two_clusters_on_one_host_name_have_their_own_cookies() -> None:
    names = set()
    for url in ("https://example.org", "https://example.org:8443"):
        page = answer(
            Site(status, current_settings=lambda url=url: Settings(web=WebSettings(url=url))), "/login"
        )
        names.add(dict(page.headers)["Set-Cookie"].partition("=")[0])
    assert len(names) == 2 and "__Host-super-node-login" in names


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/sheet", "/payouts/bank"])
def test_a_refused_upload_is_freed_without_the_garbage_collector(net: Network, path: str) -> None:
    operator, content = net.visitor("operator"), bytes(4 << 20)
    form = operator.get("/people").form("Send").values
    operator.request("POST", path, form | {"file": ("a", b"\0")})  # loads the modules and templates
    gc.disable()
    tracemalloc.start()
    try:
        for _ in range(3):
            assert operator.request("POST", path, form | {"file": ("a", content)}).code == 422
        eventually(lambda: tracemalloc.get_traced_memory()[0] < len(content), "the memory to be freed", 10)
    finally:
        tracemalloc.stop()
        gc.enable()


@pytest.mark.parametrize("email", ["max.two@example.org", ""])
def test_a_second_invitation_takes_over_no_login(net: Network, email: str) -> None:
    user = "max-" + ("mailed" if email else "linked")
    people.add_staff(net.admin, user, "operator", f"{user}@example.org")
    page = net.visitor("operator").send("/people", "Send", user=user, email=email, role="operator")
    assert "already exists" in page.text
    addresses = {person.user: person.email for person in people.read_people(net.admin).persons}
    assert addresses[user] == f"{user}@example.org"


def test_an_owner_whose_invitation_was_invalidated_is_not_called_uninvited(net: Network) -> None:
    net.admin.ask("OWNER", "SET", "moved", "EMAIL", "old@example.org")
    net.link(owner="moved")
    net.admin.ask("LOGIN", "INVITE", "owner.moved")
    operator = net.visitor("operator")
    assert "old@example.org Invited" in operator.get("/people").text
    net.admin.ask("OWNER", "SET", "moved", "EMAIL", "new@example.org")  # logs out, as a restore does
    assert "new@example.org Not logged in yet" in operator.get("/people").text
