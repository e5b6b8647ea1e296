"""Probes of real services on loopback: what they send, and how they judge. See also test_curl.py."""

from __future__ import annotations

import asyncio
import base64
import gzip
import socket
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pycurl
import pytest

from super_node.checks import http, trust
from super_node.checks.content import MOST_BYTES, Body, judge
from super_node.checks.dial import DialedConnection
from super_node.checks.probe import Prober
from super_node.checks.result import Result
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import Fault, FindingCode
from super_node.raft.security.authority import DAYS
from super_node.raft.security.certificates import Files, node_name
from tests.checks.support import CHUNKED, days_noticed, endless, results, seen, setup
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.support.services import WELL, Answer, page, service, silence

UP, GZIP = (FindingCode.STATUS, 200), b"Content-Encoding: gzip\r\n"


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture
def tls(authority: Authority) -> Files:
    return authority.files("web", node_name("test", 1))


def in_pieces(sock: socket.socket) -> None:
    for piece in (CHUNKED, b"2\r\nK\xc3\r\n", b"3\r\n\xa4se\r\n", b"0\r\n\r\n"):
        sock.sendall(piece)
        time.sleep(0.01)


def redirect(location: str, status: int = 302) -> bytes:
    return page(b"", status, f"Location: {location}\r\n".encode())


def parsed(request: bytes) -> tuple[str, dict[str, str], str]:
    head, _, body = request.decode().partition("\r\n\r\n")
    first, *lines = head.split("\r\n")
    return first.removesuffix(" HTTP/1.1"), dict(line.split(": ") for line in lines), body


RESPONSES: dict[str, tuple[Answer, dict[str, Any], tuple[FindingCode, int]]] = {
    "503": (page(status=503), {"text": "well"}, (FindingCode.WRONG_STATUS, 503)),
    "another status": (WELL, {"status": 401}, (FindingCode.WRONG_STATUS, 200)),
    "wanted error": (page(status=401), {"status": 401, "text": "well"}, (FindingCode.STATUS, 401)),
    "redirect to another host": (redirect("http://b.test/"), {}, (FindingCode.WRONG_STATUS, 302)),
    "wanted redirect": (redirect("/"), {"status": 302}, (FindingCode.STATUS, 302)),
    "redirect to nowhere": (page(status=302), {"redirects": 1}, (FindingCode.WRONG_STATUS, 302)),
    "redirect to ftp": (
        redirect("ftp://127.0.0.1/"),
        {"redirects": 1},
        (FindingCode.GARBLED, Fault.REDIRECT),
    ),
    "redirect to no URL": (redirect("http://[x/"), {"redirects": 1}, (FindingCode.GARBLED, Fault.REDIRECT)),
    "redirect past the guard": (
        redirect("http://127.0.0.2:1/"),
        {"redirects": 1},
        (FindingCode.FORBIDDEN, 0),
    ),
    "HEAD": (WELL[:-11], {"method": "HEAD"}, UP),
    "no text": (WELL, {"text": "Well"}, (FindingCode.NO_TEXT, 200)),
    "text in pieces": (in_pieces, {"text": "Käse"}, UP),
    "text in gzip": (page(gzip.compress(b"well" * 99), head=GZIP), {"text": "wellwellwell"}, UP),
    "text in a charset": (
        page("Привет".encode("koi8-r"), head=b"Content-Type: text/html; charset=KOI8-R\r\n"),
        {"text": "Привет"},
        UP,
    ),
    "text, then it breaks off": (WELL[:-1], {"text": "all"}, (FindingCode.GARBLED, Fault.INCOMPLETE)),
    "text at the limit": (page(b"." * (MOST_BYTES - 4) + b"well."), {"text": "well"}, UP),
    "text past the limit": (
        page(b"." * (MOST_BYTES - 3) + b"well"),
        {"text": "well"},
        (FindingCode.NO_TEXT, 200),
    ),
    "JSON": (
        page(b'{"a": "unhealthy"}'),
        {"json": ("a", "==", "healthy")},
        (FindingCode.WRONG_JSON, Fault.WRONG_VALUE),
    ),
    "endless body": (endless(CHUNKED, b"400\r\n" + b"." * 1024 + b"\r\n"), {}, UP),
    "200,000 chunks": (CHUNKED + b"1\r\n.\r\n" * 200_000 + b"0\r\n\r\n", {"text": "..."}, UP),
    "endless single bytes": (
        endless(CHUNKED, b"1\r\n.\r\n" * 1000),
        {"text": "x"},
        (FindingCode.NO_TEXT, 200),
    ),
    "endless head": (endless(b"HTTP/1.1 200 OK\r\nA: ", b"a" * 1000), {}, (FindingCode.GARBLED, Fault.HTTP)),
    "endless 100": (
        endless(b"", b"HTTP/1.1 100 Continue\r\n\r\n" * 40),
        {},
        (FindingCode.GARBLED, Fault.HTTP),
    ),
    "endless gzip of nothing": (
        endless(b"HTTP/1.1 200 OK\r\n" + GZIP + b"\r\n" + gzip.compress(b"")[:10], b"\0\0\0\xff\xff" * 9999),
        {},
        (FindingCode.GARBLED, Fault.HTTP),
    ),
    "gzip bomb": (
        page(gzip.compress(b"0" * 8 * MOST_BYTES), head=GZIP),
        {"json": ("a", "==", "1")},
        (FindingCode.WRONG_JSON, Fault.TOO_LARGE),
    ),
    "nested gzip": (
        page(gzip.compress(gzip.compress(b"a")), head=GZIP * 2),
        {},
        (FindingCode.GARBLED, Fault.ENCODING),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", RESPONSES)
def test_a_response(case: str) -> None:
    answer, options, expected = RESPONSES[case]
    with service(answer) as it:
        assert seen(Check(it.url(), **options)) == expected
        assert len(it.requests) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scheme", "answer", "faults"),
    [
        ("http", silence, [Fault.NO_RESPONSE]),
        ("https", silence, [Fault.TLS]),
        # A busy machine may not deliver the head in time.
        ("http", endless(CHUNKED, b"1\r\n.\r\n", 0.02), [Fault.TCP, Fault.NO_RESPONSE]),
        ("tcp", silence, [Fault.TCP]),
    ],
)
def test_the_timeout_is_for_the_whole_probe(scheme: str, answer: Answer, faults: list[Fault]) -> None:
    with service(answer) as it:
        saw, fault = seen(Check(it.url(scheme), text="x"), wait_s=1.5)
    assert saw is FindingCode.STALLED and fault in faults


def test_the_request_is_as_given_and_brings_nothing_along(monkeypatch: pytest.MonkeyPatch) -> None:
    path = "/a/../b//%7E%2F|{}?x=%zz&y=a+b?"
    with service(page(head=b"Set-Cookie: a=b\r\n")) as it, service() as proxy:
        monkeypatch.setenv("http_proxy", proxy.url())
        check = Check(it.url(host="Web.invalid", path=path))
        assert [each.saw for each in results(check, check)] == [FindingCode.STATUS] * 2
    first, headers, _ = parsed(it.requests[1])
    assert (first, headers["Host"]) == (f"GET {path}", f"web.invalid:{it.port}")
    assert headers["User-Agent"].startswith("super-node/")
    assert it.requests[0] == it.requests[1] and not proxy.requests


def test_a_url_is_encoded_as_a_browser_does() -> None:
    asked = []
    with service() as it:
        check = Check(it.url(host="my_app.STRAßE.☃.test", path="/menü à?q=ä b"))
        assert seen(check, resolve=lambda host: asked.append(host) or ["127.0.0.1"]) == UP
    first, headers, _ = parsed(it.requests[0])
    assert first == "GET /men%C3%BC%20%C3%A0?q=%C3%A4%20b"
    assert asked == ["my_app.xn--strae-oqa.xn--n3h.test"] and headers["Host"] == f"{asked[0]}:{it.port}"


@pytest.mark.parametrize(
    "check",
    [
        Check("http://a\ufffd.test/?secret"),
        Check("http://a\uff0fb.test/?secret"),
        Check("http://a.test/?secret", json=("$[", "==", "1")),
        Check("http://a.test/?secret", fresh=("$[", 1)),
        Check("http://a.test/?secret", secrets_lost=True),
    ],
)
def test_a_node_abstains_from_a_check_that_it_cannot_use(check: Check) -> None:
    (result,) = results(check, resolve=pytest.fail)
    assert result.saw is FindingCode.UNUSABLE and "?secret" not in result.note


@pytest.mark.parametrize(
    ("options", "method", "content_type"),
    [
        ({"body": '{"ä": 1}'}, "POST", "application/json"),
        ({"body": "a=1", "method": "PUT"}, "PUT", "application/x-www-form-urlencoded"),
        ({"body": "{}", "method": "GET", "headers": (("Content-Type", "text/x"),)}, "GET", "text/x"),
        ({"method": "DELETE"}, "DELETE", None),
    ],
)
def test_method_and_body(options: dict[str, Any], method: str, content_type: str | None) -> None:
    with service() as it:
        assert seen(Check(it.url(), **options)) == UP
    first, headers, body = parsed(it.requests[0])
    assert (first, headers.get("Content-Type"), body) == (
        f"{method} /",
        content_type,
        options.get("body", ""),
    )


@pytest.mark.parametrize("change", ["nothing", "host", "port"])
def test_secrets_follow_a_redirect_only_within_the_origin(change: str) -> None:
    with service() as first, service() as other:
        second = other if change == "port" else first
        location = second.url(host="b.test" if change == "host" else "a.test", path="/next")
        first.answer = lambda sock: sock.sendall(WELL if first.requests[1:] else redirect(location))
        secrets = {"headers": (("X-Key", "ö"),), "credentials": "me:p%40ss%3A"}
        assert seen(Check(first.url(host="a.test"), redirects=1, **secrets)) == UP
    sent = [
        [parsed(it)[1].get(name) for name in ("X-Key", "Authorization")]
        for it in first.requests + other.requests
    ]
    both = ["ö", "Basic " + base64.b64encode(b"me:p@ss:").decode()]
    assert sent == [both, both if change == "nothing" else [None, None]]


@pytest.mark.parametrize(
    ("change", "options", "expected", "keys"),
    [
        ("nothing", "", UP, ["k", "k"]),
        ("port", "", UP, ["k", None]),
        ("host", "", (FindingCode.WRONG_STATUS, 302), ["k"]),
        ("nothing", "STATUS 200", (FindingCode.WRONG_STATUS, 302), ["k"]),
        ("nothing", "REDIRECTS 0", (FindingCode.WRONG_STATUS, 302), ["k"]),
    ],
)
def test_by_default_redirects_are_followed_within_the_host(
    change: str, options: str, expected: tuple[FindingCode, int], keys: list[str | None]
) -> None:
    with service() as first, service() as other:
        second = other if change == "port" else first
        location = second.url(host="b.test" if change == "host" else "a.test", path="/next")
        first.answer = lambda sock: sock.sendall(WELL if first.requests[1:] else redirect(location))
        arguments = f"HEADER X-Key k {options}".encode().split()
        assert seen(parse_check(first.url(host="a.test").encode(), arguments)) == expected
    assert [parsed(request)[1].get("X-Key") for request in first.requests + other.requests] == keys


def test_a_probe_requests_the_secret_parts_of_a_url() -> None:
    with service() as web:
        url = web.url(host="{secret:key}.test", path="/v2/{secret:abc}")
        assert seen(parse_check(url.encode(), [])) == UP
        (result,) = results(parse_check(b"tcp://{secret:127.0.0.1}:9", []), networks=("public",))
    request_line, headers, _ = parsed(web.requests[0])
    assert (request_line, headers["Host"]) == ("GET /v2/abc", f"key.test:{web.port}")
    assert result.saw is FindingCode.FORBIDDEN and "127.0.0.1" not in result.note


@pytest.mark.parametrize(("status", "then"), [(302, ("GET /b", "")), (307, ("POST /b", "{}"))])
def test_redirects_are_counted_and_change_the_method_as_in_curl(status: int, then: tuple[str, str]) -> None:
    with service(redirect("b", status)) as it:
        assert seen(Check(it.url(path="/a"), body="{}", redirects=2)) == (FindingCode.WRONG_STATUS, status)
    assert [parsed(each)[::2] for each in it.requests] == [("POST /a", "{}"), then, then]


def test_tcp() -> None:
    with service(silence) as it:
        assert seen(Check(it.url("tcp"))) == (FindingCode.CONNECTED, 0)
        assert not any(it.requests)
    with service(in_pieces) as it:
        assert seen(Check(it.url("tcp"), send="PING\r\n", text="\r\n\r\n2\r\nK")) == (
            FindingCode.CONNECTED,
            0,
        )
        assert seen(Check(it.url("tcp"), send="PING\r\n", text="PONG")) == (FindingCode.NO_TEXT, 0)
        assert it.requests == [b"PING\r\n"] * 2
    with service(endless(b"", b"." * 9999)) as it:
        assert seen(Check(it.url("tcp"), send="a", text="b")) == (FindingCode.NO_TEXT, 0)
    assert seen(Check(f"tcp://127.0.0.1:{free_port()}")) == (FindingCode.REFUSED, 0)


@pytest.mark.parametrize("scheme", ["http", "tcp"])
def test_the_service_s_time_leaves_out_the_lookup_and_the_distance(scheme: str) -> None:
    class Distant(DialedConnection):
        async def established(self) -> None:
            await super().established()
            assert 0 < self.round_trip_s < 60
            self.round_trip_s = 60

    def slowly(sock: socket.socket) -> None:
        sock.sendall(WELL[:-4])
        time.sleep(0.05)
        sock.sendall(WELL[-4:])

    resolved = []

    def resolve(_host: str) -> list[str]:
        time.sleep(0.1)
        resolved.append(time.monotonic())
        return ["127.0.0.1"]

    with service(slowly) as it:
        check = Check(it.url(scheme, "a.test"), text="well", send="a" if scheme == "tcp" else None)
        (near,) = results(check, resolve=resolve)
        assert 0 < near.service_s <= time.monotonic() - resolved[0]
        assert results(check, line=Distant)[0].service_s == 0


@pytest.mark.parametrize("scheme", ["http", "tcp"])
def test_the_service_s_time_leaves_out_a_delay_of_this_node(
    monkeypatch: pytest.MonkeyPatch, scheme: str
) -> None:
    add, delayed_at = Body.add, []

    def slow_add(body: Body, piece: bytes) -> int | None:
        delayed_at.append(time.monotonic())
        time.sleep(0.3)
        return add(body, piece)

    monkeypatch.setattr(Body, "add", slow_add)
    with service() as it:
        began = time.monotonic()
        (result,) = results(Check(it.url(scheme), text="well", send="a" if scheme == "tcp" else None))
    assert result.service_s < delayed_at[0] - began + 0.2


def test_cert(authority: Authority) -> None:
    made = datetime.now(UTC) - timedelta(days=DAYS - 11, hours=12)
    files = authority.files("old", node_name("test", 1), made)
    with service(tls=files) as it:
        url = it.url("https", "localhost.")
        found = results(Check(url, certificate_days=10), Check(url, certificate_days=11), ca=files.ca)
    assert [(each.saw, each.number) for each in found] == [UP, (FindingCode.CERTIFICATE_ENDS, 10)]


def test_an_expiring_certificate_is_in_the_finding(authority: Authority) -> None:
    made = datetime.now(UTC) - timedelta(days=DAYS - 15, hours=12)
    files = authority.files("older", node_name("test", 1), made)
    with service(tls=files) as it:
        url = it.url("https")
        found = results(*(Check(url, certificate_days=days) for days in (None, 1, 14)), ca=files.ca)
    assert [days_noticed(each) for each in found] == [None, 13, 0]


def test_the_certificate_of_a_redirect_expires_too(authority: Authority) -> None:
    made = datetime.now(UTC) - timedelta(days=DAYS - 3, hours=12)
    files = authority.files("oldest", node_name("test", 1), made)
    with service(tls=files) as it:
        moved = f"HTTP/1.1 301 Moved\r\nLocation: {it.url('https')}\r\nContent-Length: 0\r\n\r\n".encode()
        with service(lambda sock: sock.sendall(moved)) as first:
            (result,) = results(Check(first.url("http"), redirects=1), ca=files.ca)
    assert (result.saw, days_noticed(result)) == (FindingCode.STATUS, 2)


def test_no_tls_session_is_resumed(tls: Files) -> None:
    resumed = []
    with service(lambda sock: (resumed.append(sock.session_reused), sock.sendall(WELL)), tls) as it:
        assert {each.saw for each in results(*[Check(it.url("https"))] * 3, ca=tls.ca)} == {
            FindingCode.STATUS
        }
    assert resumed == [False] * 3


@pytest.mark.parametrize("scheme", ["http", "ws", "grpc", "tls"])
def test_a_failure_of_libcurl_itself_is_no_miss(monkeypatch: pytest.MonkeyPatch, scheme: str) -> None:
    class OutOfMemory(pycurl.CurlMulti):
        def socket_action(self, *_: int) -> None:
            raise pycurl.error(pycurl.E_MULTI_OUT_OF_MEMORY, "")

    monkeypatch.setattr(pycurl, "CurlMulti", OutOfMemory)
    with service() as healthy:
        assert seen(Check(healthy.url(scheme))) == (FindingCode.BUSY, 0)


def test_the_system_s_cas_are_trusted(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, tls: Files) -> None:
    monkeypatch.setattr(trust, "_BUNDLES", ())
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    monkeypatch.setenv("SSL_CERT_FILE", str(tls.ca))
    with service(tls=tls) as it:
        check = Check(it.url("https"))
        assert seen(check) == UP
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "absent"))
        assert seen(check) == (FindingCode.UNUSABLE, 0)
        (tmp_path / "0123abcd.0").symlink_to(tls.ca)
        assert seen(check) == UP


def test_large_bodies_that_arrive_together_do_not_stall_other_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    order = []

    def slowly(*arguments: Any) -> Result:
        time.sleep(0 if order else 0.2)  # meanwhile, the other responses arrive
        order.append("body")
        asyncio.get_running_loop().call_soon(order.append, "loop")
        return judge(*arguments)

    async def probe(check: Check) -> list[Result]:
        prober = Prober(setup())
        return await asyncio.gather(*(prober.probe(check, 20) for _ in range(6)))

    monkeypatch.setattr(http, "judge", slowly)
    with service(page(b'{"a": 1}' + b" " * 40_000)) as it:
        found = asyncio.run(probe(Check(it.url(), fresh=("a", 0))))
    assert [each.value for each in found] == [1] * 6 and order == ["body", "loop"] * 6
