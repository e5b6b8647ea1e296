"""The leader's test of web.url."""

from __future__ import annotations

import socket
import socketserver
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from urllib.parse import urlsplit

import pytest

from super_node.ledger.measurement.pushes import Ingress, Job, Pushes
from super_node.operations.people import site_needs_ca
from super_node.raft.settings import Member, TlsSettings
from super_node.runtime.rules import NEWEST
from super_node.settings import ClusterSettings, SecuritySettings, Settings, WebSettings
from super_node.web import url_probe
from super_node.web.former_url_watch import FormerUrlWatch
from super_node.web.ingress_watch import IDLE_PAUSES, IngressWatch, SiteTest, certificate_problems
from super_node.web.site import Site
from tests.support.certificates import Authority
from tests.support.services import page, service
from tests.support.waiting import eventually
from tests.web.web_support import status


class World:
    def __init__(self) -> None:
        self.site: Any = Mock(status=lambda: status(role="leader", cluster_id="ours", rules=NEWEST))
        self.pushes = Pushes()
        self.now_s = 0.0
        self.watch = IngressWatch(self.site, lambda: self.pushes, lambda: self.now_s)

    def codes(self, url: str | None, **sections: Any) -> list[str]:
        self.site.settings = Settings(web=WebSettings(url=url), **sections)
        self.watch.step(threading.Event())
        return [each.code for each in self.watch.problems()]


def test_it_follows_the_setting_and_rests_while_all_is_well() -> None:
    world = World()
    with service(page(b"ours")) as good, service(page(b"a parked domain")) as bad:
        assert world.codes(None) == []
        assert not any(world.codes(good.url()) for _ in range(IDLE_PAUSES + 1))
        assert len(good.requests) == 2
        assert world.codes(bad.url()) == ["site_down"]
        assert world.codes(None) == []
    world.site.reader.ask.assert_not_called()


def test_after_an_upgrade_a_failure_counts_only_once_the_test_has_passed() -> None:
    world = World()
    world.pushes.ingress = Ingress(may_be_unreachable=True)
    world.pushes.put("roof", Job(60, 60))
    world.site.reader.ask.side_effect = lambda _, url: world.pushes.test_passed(url, 1)
    with service(page(b"ours")) as good, service(page(b"log in first")) as bad:
        assert world.codes(bad.url()) == []
        world.site.reader.ask.assert_not_called()
        world.pushes.put("roof", None)
        assert world.codes(good.url()) == []
        assert world.codes(bad.url()) == ["site_down"]


def test_removing_the_url_ends_the_outage_of_pushes() -> None:
    world = World()
    world.pushes.test_failed("the old URL", 5, 5)
    world.codes(None)
    world.site.reader.ask.assert_called_once_with("~INGRESS", "")


@pytest.mark.parametrize(("age_days", "codes"), [(0, []), (820, ["site_certificate"]), (830, ["site_down"])])
def test_the_served_certificate_is_checked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, age_days: int, codes: list[str]
) -> None:
    files = Authority(tmp_path).files("site", "urn:site", datetime.now(UTC) - timedelta(days=age_days))
    monkeypatch.setenv("SSL_CERT_FILE", str(files.ca))
    with service(page(b"ours"), files) as proxy:
        assert World().codes(proxy.url("https")) == codes


def test_the_clusters_ca_is_trusted_only_on_a_nodes_own_port(tmp_path: Path) -> None:
    files = Authority(tmp_path).files("site", "urn:site")
    security = SecuritySettings(tls=TlsSettings(ca=str(files.ca)), client_tls=True)
    with service(page(b"ours"), files) as node:
        url = node.url("https")
        member = Member(1, urlsplit(url).hostname, 1, 2, urlsplit(url).port)
        assert World().codes(url, security=security, cluster=ClusterSettings(nodes=(member,))) == []
        assert World().codes(url, security=security) == ["site_down"]


def test_the_clusters_ca_is_trusted_on_the_new_port_of_a_node_that_has_moved(tmp_path: Path) -> None:
    files = Authority(tmp_path).files("site", "urn:site")
    with service(page(b"ours"), files) as node:
        url = node.url("https")
        host, port = urlsplit(url).hostname, urlsplit(url).port
        at_start = Settings(
            security=SecuritySettings(tls=TlsSettings(ca=str(files.ca)), client_tls=True),
            cluster=ClusterSettings(nodes=(Member(1, host, 1, 2, 3),)),
        )
        moved = status(cluster_id="ours", members=(Member(1, host, 1, 2, port),))
        site = Site(lambda: moved, current_settings=lambda: at_start)
        assert SiteTest(site, url, lambda: 0.0).run() is None


@pytest.mark.parametrize(
    ("host", "url", "needs_ca"),
    [
        ("a.example", None, True),
        ("A.example", "https://a.EXAMPLE:7301/fleet", True),
        ("127.0.0.1", "https://localhost:7301", True),
        ("localhost", "https://127.0.0.1:7301", True),
        ("127.0.0.1", "https://127.0.0.2:7301", False),
        ("a.example", "https://a.example:8443", False),
        ("a.example", "http://a.example:7301", False),
    ],
)
def test_which_urls_are_a_nodes_own_https_port(host: str, url: str | None, needs_ca: bool) -> None:
    settings = Settings(
        security=SecuritySettings(client_tls=True),
        cluster=ClusterSettings(nodes=(Member(1, host, 7101, 7201, 7301),)),
        web=WebSettings(url=url),
    )
    assert site_needs_ca(settings) == needs_ca


@pytest.mark.parametrize("hours", [12, 160, 45 * 24, 90 * 24])
def test_a_certificate_is_a_problem_only_once_its_renewal_is_overdue(hours: int) -> None:
    ends_s = hours * 3600
    assert not certificate_problems("", 0, ends_s, ends_s * 0.75)
    assert certificate_problems("", 0, ends_s, ends_s * 0.85)


def test_a_managed_cluster_offers_its_reachable_machines_for_the_dns_record() -> None:
    world = World()
    members = tuple(Member(id=n, host=f"host-{n}", raft_port=1, client_port=2, http_port=3) for n in (1, 2))
    world.site.status = lambda: status(role="leader", members=members, silent=(1,), sites={2: "Chur"})
    with service(page(b"a parked domain")) as bad:
        world.codes(bad.url(), cluster=ClusterSettings(managed=True))
    (problem,) = world.watch.problems()
    assert "Chur (node 2) at host-2" in problem.fix and "host-1" not in problem.fix


class Proxy(socketserver.ThreadingTCPServer):
    """An HTTPS server. on_hello: what it does with a connection that begins a handshake."""

    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, context: ssl.SSLContext, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), socketserver.BaseRequestHandler)
        self.context = context
        self.port = self.server_address[1]
        self.url = f"https://127.0.0.1:{self.port}"
        self.on_hello: Callable[[socket.socket], None] = self.serve
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def finish_request(self, request: Any, _address: Any) -> None:
        with suppress(OSError):
            if request.recv(1, socket.MSG_PEEK):
                self.on_hello(request)

    def stop(self) -> None:
        self.shutdown()
        self.server_close()

    def serve(self, sock: socket.socket) -> None:
        with self.context.wrap_socket(sock, server_side=True) as secure:
            secure.recv(4096)
            secure.sendall(page(b"ours"))

    def hang(self, sock: socket.socket) -> None:
        while sock.recv(4096):
            pass

    def reject(self, sock: socket.socket) -> None:
        sock.sendall(bytes.fromhex("15030300020250"))  # the alert internal_error
        self.hang(sock)

    def drop(self, sock: socket.socket) -> None:
        sock.recv(4096)


@pytest.fixture
def proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    files = Authority(tmp_path).files("site", "urn:site")
    monkeypatch.setenv("SSL_CERT_FILE", str(files.ca))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.cert, files.key)
    made = Proxy(context)
    yield made
    made.stop()


def fail_for_a_round(world: World, proxy: Proxy, fault: str) -> None:
    """Let the tests of a minute fail, and then repair the proxy."""
    proxy.on_hello = getattr(proxy, fault)
    with pytest.MonkeyPatch.context() as patch:
        if fault == "hang":
            patch.setattr(socket, "create_connection", _impatient(socket.create_connection))
        assert world.codes(proxy.url) == ["site_down"]
    world.now_s += url_probe.ROUND_S
    proxy.on_hello = proxy.serve


def _impatient(connect: Callable[..., socket.socket]) -> Callable[..., socket.socket]:
    def connected(*arguments: Any) -> socket.socket:
        sock = connect(*arguments)
        sock.settimeout(0.05)
        return sock

    return connected


@pytest.mark.parametrize(("fault", "pause_s"), [("hang", 2400), ("reject", 60)])
def test_failed_handshakes_are_followed_by_a_pause(proxy: Proxy, fault: str, pause_s: int) -> None:
    world = World()
    fail_for_a_round(world, proxy, fault)
    world.now_s += pause_s - 1
    assert world.codes(proxy.url) == ["site_down"]
    assert "journalctl -u caddy" in world.watch.problems()[0].fix
    assert not world.watch.is_answered_by_another
    world.now_s += 1
    assert world.codes(proxy.url) == []


def test_an_ordinary_outage_causes_no_pause(proxy: Proxy) -> None:
    world = World()
    world.pushes.put("roof", Job(60, 60))
    for fault in ("drop", "hang"):  # a proxy that hangs has just shown its certificate
        fail_for_a_round(world, proxy, fault)
        assert world.codes(proxy.url) == []


def test_a_restart_of_the_proxy_ends_the_pause(proxy: Proxy) -> None:
    world = World()
    fail_for_a_round(world, proxy, "hang")
    proxy.stop()
    assert world.codes(proxy.url) == ["site_down"]
    restarted = Proxy(proxy.context, proxy.port)
    try:
        assert world.codes(proxy.url) == []
    finally:
        restarted.stop()


def test_it_knows_whether_another_server_answers(tmp_path: Path) -> None:
    def is_another(url: str | None) -> bool:
        world.codes(url)
        return world.watch.is_answered_by_another

    world = World()
    with (
        service(page(b"theirs")) as server,
        service(tls=Authority(tmp_path).files("a", "urn:a")) as untrusted,
    ):
        assert is_another(server.url()) and is_another(untrusted.url("https"))
        for server.answer in (page(status=502), page(b"ours")):
            assert not is_another(server.url())
    assert not is_another(untrusted.url("https")) and not is_another(None)


def test_before_it_asks_for_the_domain_it_says_that_the_cluster_may_have_been_restored() -> None:
    world = World()
    with service(page(b"theirs")) as server:
        assert world.codes(server.url()) == ["site_down"]
    fix = world.watch.problems()[0].fix
    assert fix.index("restored elsewhere, stop its nodes") < fix.index("Check the reverse proxy")


def test_a_new_leader_does_not_wait_for_the_next_pause() -> None:
    world, stopping = World(), threading.Event()
    world.site.status = lambda: status(role="leader", leader_id=1, last_log_index=5)
    with service(page(b"theirs")) as server:
        world.site.settings = Settings(web=WebSettings(url=server.url()))
        thread = threading.Thread(target=world.watch.run, args=(stopping,))
        thread.start()
        try:
            eventually(lambda: world.watch.is_answered_by_another, "a test while the clock stands still")
        finally:
            stopping.set()
            thread.join()


def test_only_a_former_url_that_a_job_uses_is_tested() -> None:
    def logged() -> list[tuple[str, ...]]:
        world.site.reader.ask.reset_mock()
        world.now_s += 10
        watch.step(threading.Event())
        return [call.args for call in world.site.reader.ask.call_args_list]

    world = World()
    world.site.settings = Settings()
    watch = FormerUrlWatch(world.site, lambda: world.pushes, lambda: world.now_s)
    world.pushes.put("roof", Job(60, 60, "key"))
    with service(page(b"ours")) as used, service() as mistyped:
        for old, new in ((used.url(), mistyped.url()), (mistyped.url(), "http://new")):
            world.pushes.settings_changed({"web.url": old}, {"web.url": new}, 1)
        assert logged() == [("~FORMERURL", used.url())]
        world.pushes.former_url_tested(used.url(), 2, None)
        assert logged() == []
        used.answer = page(status=404)
        assert logged() == [("~FORMERURL", used.url(), "10000")]
        world.pushes.former_url_tested(used.url(), 3, 2)
        assert logged() == [] and not mistyped.requests
