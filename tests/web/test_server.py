"""The HTTP port's thread, over real sockets."""

from __future__ import annotations

import http.client
import json
import select
import socket
import ssl
import sys
import threading
import time
from base64 import b64encode
from contextlib import ExitStack
from email.utils import parsedate_to_datetime
from pathlib import Path
from queue import Queue

import pytest

from super_node.commands import Error, Reply
from super_node.raft.application.request import Request
from super_node.raft.security.certificates import client_name
from super_node.security.users import Users
from super_node.web import app
from super_node.web.app import Application
from super_node.web.pages import MAX_BODY_BYTES, TEXT, HttpRequest, Page
from super_node.web.server import HttpServer
from super_node.web.site import Site
from super_node.web.views import monitoring
from tests.support.certificates import Authority
from tests.web.conftest import Serve
from tests.web.web_support import get, status

SECRET = "a-secret-of-some-length"


@pytest.fixture
def server(serve: Serve) -> HttpServer:
    return serve()


def dial(server: HttpServer) -> socket.socket:
    return socket.create_connection(("127.0.0.1", server.port), 10)


def ended(sock: socket.socket) -> bool:
    """Whether the server ends the connection (within the socket's timeout)."""
    try:
        while sock.recv(65536):
            pass
    except ConnectionError:
        pass
    return True


def test_a_browser_asks_again_for_what_it_has(server: HttpServer) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=10)
    connection.request("GET", "/")
    first = connection.getresponse()
    assert first.read().startswith(b"<!doctype html>")
    for _ in range(2):
        connection.request("GET", "/", headers={"If-None-Match": first.getheader("ETag", "")})
        again = connection.getresponse()
        assert (again.status, again.read()) == (304, b"")
    connection.close()


def test_clients_that_never_finish_keep_no_monitor_out(server: HttpServer) -> None:
    with ExitStack() as stack:
        stuck = [stack.enter_context(dial(server)) for _ in range(20)]
        for sock in stuck[-8:]:
            sock.sendall(b"GET /status HT")
        for _ in range(30):
            assert get(server) == (200, b"live\n")
        assert all(ended(sock) for sock in stuck[:12])


def test_a_client_that_never_reads_is_cut_off_and_disturbs_nobody(serve: Serve) -> None:
    server = serve(deadline_s=1)
    requests = b"GET /api/v1/openapi.json HTTP/1.1\r\nHost: localhost\r\n\r\n" * 500
    with dial(server) as greedy:
        greedy.sendall(requests)  # the responses exceed the sockets' buffers
        assert greedy.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 200"
        assert get(server) == (200, b"live\n")
        closed = select.poll()
        closed.register(greedy, select.POLLRDHUP)
        greedy.sendall(requests)  # unread data makes the server's close a reset, which is not queued
        assert closed.poll(20_000)


def test_who_is_silent_is_cut_off_after_the_deadline(serve: Serve) -> None:
    server = serve(deadline_s=0.1)
    with dial(server) as silent, dial(server) as half:
        half.sendall(b"GET /health/live HTTP/1.1\r\n")
        assert ended(silent) and ended(half)
    assert get(server)[0] == 200


def test_noise_and_resets(server: HttpServer) -> None:
    for number in range(50):
        with dial(server) as sock:
            sock.sendall(bytes((number * 37 + i * 11) % 256 for i in range(number * 20 + 1)))
            if number % 2:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
    assert get(server) == (200, b"live\n")


def broken(*_arguments: object) -> object:
    raise RuntimeError("broken")


def test_a_fault_of_its_own_is_fatal(
    serve: Serve, fatal: Queue[BaseException], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Application, "begin", broken)
    with dial(serve()) as sock:
        sock.sendall(b"GET /api/v1/members HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert str(fatal.get(timeout=10)) == "broken"


@pytest.mark.parametrize("when", ["at once", "after the reply", "without a reply"])
def test_a_fault_in_a_page_costs_only_that_page(
    serve: Serve, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, when: str
) -> None:
    def submit(request: Request) -> bool:
        if when == "after the reply":
            request.reply(["OK"])
        return True

    monkeypatch.setattr(monitoring, "SCRAPE_PATIENCE_S", 0 if when == "without a reply" else 60)
    server = serve(metrics=broken, submit=submit, board=broken if when == "at once" else lambda: None)
    assert get(server, "/metrics")[0] == 500
    assert "RuntimeError: broken" in caplog.text
    assert get(server) == (200, b"live\n")


def test_a_lack_of_threads_costs_only_that_page(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(app, "MOST_REQUESTS", 1)
    server = serve()
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", broken)
        assert get(server, "/cluster")[0] == 503
    assert get(server, "/cluster")[0] == 200


@pytest.mark.parametrize("value", ["bücher.example", "a\0"])
def test_an_invalid_header_costs_only_that_page(serve: Serve, value: str) -> None:
    server = serve(metrics=lambda: Page(200, TEXT, b"", (("Location", value),)))
    assert (get(server, "/metrics")[0], get(server)[0]) == (500, 200)


@pytest.mark.parametrize(("limit", "size"), [("MOST_REQUESTS", 0), ("MOST_UPLOADED", MAX_BODY_BYTES + 1)])
def test_waiting_requests_are_limited_and_keep_no_monitor_out(
    monkeypatch: pytest.MonkeyPatch, limit: str, size: int
) -> None:
    monkeypatch.setattr(app, limit, 1)
    site = Site(status, metrics=lambda: Page(200, TEXT, b""))
    application, request = Application(site), HttpRequest("POST", "/sheet", {}, bytes(size))
    with site.lanes.shared():
        first, second = application.begin(request), application.begin(request)
        scrape = application.begin(HttpRequest("GET", "/metrics", {}))
    assert (first.result.result(30).code, second.code, scrape.result.result(30).code) == (401, 503, 200)


def test_pages_that_cannot_be_loaded_do_not_stop_the_server(server: HttpServer) -> None:
    def status_line() -> bytes:
        with dial(server) as sock:
            sock.sendall(b"GET /health/live HTTP/1.0\r\n\r\n")
            return sock.recv(12)

    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "super_node.web.app", None)
        assert status_line() == b"HTTP/1.1 500"
    assert status_line() == b"HTTP/1.1 200"


def test_a_taken_port_is_named(server: HttpServer) -> None:
    second = HttpServer(server.site, "127.0.0.1", server.port, print)
    with pytest.raises(OSError, match=f"cannot listen for HTTP on 127.0.0.1:{server.port}: .*in use"):
        second.start()
    second.stop()
    second.stop()


def test_stop_ends_every_connection(server: HttpServer) -> None:
    with dial(server) as sock:
        sock.sendall(b"GET /sta")
        began = time.monotonic()
        server.stop()
        assert ended(sock) and time.monotonic() - began < 10
    with pytest.raises(OSError):
        dial(server)


# --- Answers that need the worker ---


class Worker:
    """Takes requests, and answers when the test says so."""

    def __init__(self) -> None:
        self.requests: Queue[Request] = Queue()

    def submit(self, request: Request) -> bool:
        self.requests.put(request)
        return True

    def answer(self, *replies: Reply) -> None:
        """The oldest request that waits gets these replies."""
        request = self.requests.get(timeout=10)
        assert len(replies) == len(request.commands)
        request.reply(list(replies))


@pytest.fixture
def worker() -> Worker:
    return Worker()


@pytest.fixture
def asking(serve: Serve, worker: Worker) -> HttpServer:
    """A server whose worker is the test."""
    return serve(submit=worker.submit)


FOLLOWERS = b"GET /api/v1/followers HTTP/1.1\r\nHost: localhost\r\n\r\n"
LIVE = b"GET /health/live HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"


def test_who_waits_for_the_worker_keeps_no_monitor_waiting(asking: HttpServer, worker: Worker) -> None:
    with dial(asking) as one, dial(asking) as other:
        for sock in (one, other):
            sock.sendall(FOLLOWERS)
        assert get(asking) == (200, b"live\n")
        worker.answer(b'{"first":1}')
        worker.answer(b'{"second":2}')
        assert {json.loads(sock.recv(4096).split(b"\r\n\r\n")[1]).popitem()[1] for sock in (one, other)} == {
            1,
            2,
        }


def test_requests_behind_one_that_waits_are_answered_in_their_order(
    asking: HttpServer, worker: Worker
) -> None:
    with dial(asking) as sock:
        sock.sendall(FOLLOWERS + FOLLOWERS + LIVE)
        worker.answer(b'"one"')
        assert worker.requests.qsize() <= 1  # the next is asked once this one is answered
        worker.answer(b'"two"')
        said = b"".join(iter(lambda: sock.recv(4096), b""))
    assert said.index(b'"one"') < said.index(b'"two"') < said.index(b"live")


def test_nothing_more_is_read_from_who_waits(asking: HttpServer, worker: Worker) -> None:
    with dial(asking) as greedy:
        greedy.sendall(FOLLOWERS)
        request = worker.requests.get(timeout=10)
        greedy.settimeout(0.5)
        with pytest.raises(TimeoutError):
            while True:
                greedy.sendall(LIVE * 10_000)
        request.reply([b"{}"])
        assert greedy.recv(100).startswith(b"HTTP/1.1 200")


def test_who_has_gone_gets_no_answer_and_does_no_harm(asking: HttpServer, worker: Worker) -> None:
    for reset in (False, True):
        with dial(asking) as sock:
            sock.sendall(FOLLOWERS)
            request = worker.requests.get(timeout=10)
            if reset:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        request.reply([b"{}"])
        assert get(asking) == (200, b"live\n")


@pytest.mark.parametrize(
    ("error", "code"),
    [
        ("CLUSTERDOWN no leader", 503),
        ("BUSY too much", 503),
        ("NOFOLLOWER x has never joined", 404),
        ("NOPERM no", 403),
        ("ERR what", 400),
    ],
)
def test_errors_of_the_client_port_become_codes(
    asking: HttpServer, worker: Worker, error: str, code: int
) -> None:
    with dial(asking) as sock:
        sock.sendall(FOLLOWERS)
        worker.answer(Error(error))
        head, body = sock.recv(4096).split(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 %d " % code) and json.loads(body) == {"error": error}
    assert (b"\r\nRetry-After: 1\r\n" in head) == (code == 503)


def test_a_worker_that_takes_nothing_more_is_busy(server: HttpServer) -> None:
    code, body = get(server, "/api/v1/followers")
    assert code == 503 and b"BUSY" in body


def test_the_overview_is_there_when_the_worker_hangs(asking: HttpServer, worker: Worker) -> None:
    shown = json.loads(get(asking, "/api/v1/overview")[1])
    assert shown["leader"] == 2 and shown["fleet"] is None and shown["ledger_age_s"] is None
    worker.answer(b'{"fleet":{"active":7}}')  # too late for that one
    with dial(asking) as sock:
        sock.sendall(b"GET /api/v1/overview HTTP/1.1\r\nHost: localhost\r\n\r\n")
        worker.answer(b'{"fleet":{"active":8}}')
        assert json.loads(sock.recv(65536).split(b"\r\n\r\n")[1])["fleet"] == {"active": 8}
    assert json.loads(get(asking, "/api/v1/overview")[1])["fleet"] == {"active": 8}  # asked for once
    assert worker.requests.empty()


# --- TLS, and wrong secrets ---


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("certs"))


@pytest.fixture
def trusting(authority: Authority) -> ssl.SSLContext:
    """A browser that knows the cluster's CA."""
    return ssl.create_default_context(cafile=str(authority.directory / "ca.pem"))


@pytest.mark.slow
def test_many_requests_in_few_records(serve: Serve, authority: Authority, trusting: ssl.SSLContext) -> None:
    """epoll does not tell of what TLS has read ahead: nothing may be left there."""
    server = serve(certificates=authority.node(1))
    with trusting.wrap_socket(dial(server), server_hostname="localhost") as sock:
        sock.sendall(b"GET /health/live HTTP/1.1\r\nHost: x\r\n\r\n" * 1500 + LIVE)
        said = b"".join(iter(lambda: sock.recv(65536), b""))
    assert said.count(b"live\n") == 1501


def test_who_speaks_plain_http_to_tls_is_told_so(serve: Serve, authority: Authority) -> None:
    code, body = get(serve(certificates=authority.node(1)))
    assert code == 400 and b"https://" in body


def test_while_migrating_both_are_served(
    serve: Serve, authority: Authority, trusting: ssl.SSLContext, caplog: pytest.LogCaptureFixture
) -> None:
    server = serve(certificates=authority.node(1, migrating=True))
    assert get(server) == (200, b"live\n")
    assert "security.tls.migrating" in caplog.text
    with trusting.wrap_socket(dial(server), server_hostname="localhost") as sock:
        sock.sendall(LIVE)
        assert sock.recv(100).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize(
    ("certificate", "path", "secret", "code"),
    [
        ("w-1", "/f/w-1", None, 200),
        ("w-1", "/f/w-2", None, 403),
        ("w-1", "/status", SECRET, 200),  # what a browser is told to say counts more
        ("gone", "/f/w-1", None, 401),  # its user is not in the users file any more
        (None, "/f/w-1", None, 401),
        (None, "/status", SECRET, 200),
    ],
)
def test_a_certificate_logs_in(
    serve: Serve,
    authority: Authority,
    trusting: ssl.SSLContext,
    tmp_path: Path,
    certificate: str | None,
    path: str,
    secret: str | None,
    code: int,
) -> None:
    (tmp_path / "users").write_text(
        f"user w-1 on ~follower:w-1 +follower|info\nuser monitor on >{SECRET} +info\n"
    )
    server = serve(
        lambda: status(cluster_name=authority.cluster),
        certificates=authority.node(1),
        users=Users(str(tmp_path / "users")),
    )
    if certificate is not None:
        files = authority.files(f"client-{certificate}", client_name(authority.cluster, certificate))
        trusting.load_cert_chain(files.cert, files.key)
    connection = http.client.HTTPSConnection("localhost", server.port, timeout=10, context=trusting)
    login = {"Authorization": f"Basic {b64encode(f'monitor:{secret}'.encode()).decode()}"} if secret else {}
    for _ in range(2):
        connection.request("GET", path, headers=login)
        response = connection.getresponse()
        assert (response.status, len(response.read()) > 0) == (code, True)
    connection.close()


def test_without_users_nobody_is_asked_for_a_certificate(
    serve: Serve, authority: Authority, trusting: ssl.SSLContext, tmp_path: Path
) -> None:
    """A monitor may have one for other servers: before 0.3.0 it was not looked at."""
    strange = Authority(tmp_path).files("client-x", client_name("elsewhere", "x"))
    trusting.load_cert_chain(strange.cert, strange.key)
    with trusting.wrap_socket(
        dial(serve(certificates=authority.node(1))), server_hostname="localhost"
    ) as sock:
        sock.sendall(LIVE)
        assert sock.recv(100).startswith(b"HTTP/1.1 200")


def test_a_stalled_handshake_is_cut_off(serve: Serve, authority: Authority) -> None:
    server = serve(certificates=authority.node(1), deadline_s=0.1)
    with dial(server) as silent, dial(server) as half, dial(server) as wrong:
        half.sendall(b"\x16\x03\x01\x02\x00")
        wrong.sendall(b"\x16" * 100)
        assert ended(silent) and ended(half) and ended(wrong)


def test_three_wrong_secrets_end_the_connection(serve: Serve, tmp_path: Path) -> None:
    (tmp_path / "users").write_text("user app on >a-secret-of-some-length +info\n")
    server = serve(users=Users(str(tmp_path / "users")))
    guess = b"GET /status HTTP/1.1\r\nHost: x\r\nAuthorization: Basic YXBwOmE=\r\n\r\n"
    with dial(server) as sock:
        sock.sendall(guess * 10)
        said = b"".join(iter(lambda: sock.recv(65536), b""))
    assert said.count(b"HTTP/1.1 401 ") == 3 and said.count(b"Connection: close") == 1


def said(server: HttpServer, request: str) -> http.client.HTTPResponse:
    """The head of the answer to a request, whose lines end in \\n here."""
    with dial(server) as sock, http.client.HTTPResponse(sock) as response:
        sock.sendall(request.replace("\n", "\r\n").encode())
        response.begin()
        return response


def test_a_client_that_asks_before_it_sends_a_body_is_told_to_go_on(server: HttpServer) -> None:
    with dial(server) as sock:
        sock.sendall(
            b"GET /status HTTP/1.1\r\nHost: [::1]\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n"
        )
        assert sock.recv(1000) == b"HTTP/1.1 100 Continue\r\n\r\n"
        sock.sendall(b"{}")
        assert sock.recv(1000).startswith(b"HTTP/1.1 200 OK\r\n")


@pytest.mark.parametrize(
    ("target", "host", "code"),
    [
        ("http://localhost:7301/status?a=b", "other.example", 200),
        ("HTTPS://[::1]", "localhost", 200),
        ("http://localhost?a=/b", "localhost", 200),
        ("http://other.example/status", "localhost", 421),
        ("http:///status", "other.example", 421),
        ("//localhost/status", "other.example", 421),
    ],
)
def test_an_absolute_url_names_host_and_path(server: HttpServer, target: str, host: str, code: int) -> None:
    assert said(server, f"GET {target} HTTP/1.1\nHost: {host}\n\n").status == code


@pytest.mark.parametrize("line", ["GET /status HTTP/1.0", "nonsense"])
def test_answers_have_a_date(server: HttpServer, line: str) -> None:
    before = int(time.time())
    date = said(server, f"{line}\n\n").getheader("Date", "")
    assert before <= parsedate_to_datetime(date).timestamp() <= time.time()


@pytest.mark.parametrize("form", ["{}", "W/{}", '"other", {}', "*"])
def test_not_modified_tells_a_cache_no_other_length(server: HttpServer, form: str) -> None:
    tag = said(server, "GET / HTTP/1.0\n\n").getheader("ETag")
    again = said(server, f"GET / HTTP/1.0\nIf-None-Match: {form.format(tag)}\n\n")
    assert (again.status, again.getheader("ETag"), again.getheader("Content-Length")) == (304, tag, None)


def test_head_with_a_broken_body_is_refused(server: HttpServer) -> None:
    assert said(server, "HEAD / HTTP/1.1\nHost: localhost\nTransfer-Encoding: chunked\n\nxyz\n").status == 400


@pytest.mark.parametrize(
    ("chunks", "size", "code"), [(500, 1, 405), (200_000, 1, 413), (2000, 1, 413), (10, 1_000_000, 413)]
)
def test_a_client_that_sends_its_whole_body_first_gets_the_response(
    server: HttpServer, chunks: int, size: int, code: int
) -> None:
    with dial(server) as sock:
        sock.sendall(b"POST / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n")
        sock.sendall(b"%x\r\n%b\r\n" % (size, b"x" * size) * chunks + b"0\r\n\r\n")
        assert sock.recv(12) == b"HTTP/1.1 %d" % code


def test_empty_lines_before_a_request_are_ignored(server: HttpServer) -> None:
    with dial(server) as sock:
        sock.sendall(b"\r\nGET /status HTTP/1.1\r\nHost: [::1]\r\n\r\n\r\nGET /status HTTP/1.0\r\n\r\n")
        assert b"".join(iter(lambda: sock.recv(65536), b"")).count(b"HTTP/1.1 200 ") == 2


def test_a_request_with_two_lengths_is_the_last_on_its_connection(server: HttpServer) -> None:
    response = said(
        server, "GET /status HTTP/1.1\nHost: [::1]\nContent-Length: 5\nTransfer-Encoding: chunked\n\n0\n\n"
    )
    assert (response.status, response.getheader("Connection")) == (200, "close")


def test_a_body_that_stalls_gets_an_explanation(serve: Serve) -> None:
    assert (
        said(serve(deadline_s=0.5), "POST /login HTTP/1.1\nHost: [::1]\nContent-Length: 9\n\na").status == 408
    )


UPLOAD = b"POST /sheet HTTP/1.1\r\nHost: [::1]\r\nExpect: 100-continue\r\nContent-Length: 100000\r\n"


def test_a_large_body_is_not_invited_without_a_login(server: HttpServer) -> None:
    with dial(server) as sock:
        sock.sendall(UPLOAD + b"\r\n")
        assert sock.recv(12) == b"HTTP/1.1 401"


def test_idle_connections_give_way_before_an_upload(serve: Serve, tmp_path: Path) -> None:
    (tmp_path / "users").write_text(f"user admin on >{SECRET} ~* +@all\n")
    server = serve(users=Users(str(tmp_path / "users")), max_connections=2)
    with dial(server) as upload:
        upload.sendall(UPLOAD + b"Authorization: Basic %b\r\n\r\n" % b64encode(f"admin:{SECRET}".encode()))
        assert upload.recv(1000) == b"HTTP/1.1 100 Continue\r\n\r\n"
        with dial(server) as idle:
            assert get(server)[0] == 200 and ended(idle)
        upload.sendall(bytes(100_000))
        assert upload.recv(12) == b"HTTP/1.1 400"  # it has no CSRF token
