"""One test of a real service on loopback."""

from __future__ import annotations

import asyncio
import gzip
import socket
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from checks.guard import Guard
from checks.probe import MOST_BYTES, TLS_BYTES, Line, Prober
from ledger.check_types import Check
from ledger.findings import Saw
from security.authority import DAYS
from security.tls import Files, node_name
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.support.services import Answer, page, service, silence

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(params=["http", "https"])
def tls(request: pytest.FixtureRequest, authority: Authority) -> Files | None:
    return authority.files("web", node_name("test", 1)) if request.param == "https" else None


def seen(*checks: Check, ca: Path | None = None, wait_s: float = 20) -> tuple[Saw, int]:
    """What the last of them comes to. Each closes its socket, and has read no more than it may."""
    lines: list[Counted] = []

    class Counted(Line):
        count = 0

        def __init__(self, family: int) -> None:
            super().__init__(family)
            lines.append(self)

        def recv(self, *words: Any) -> bytes:
            self.count += len(data := super().recv(*words))
            return data

        def recv_into(self, *words: Any) -> int:
            self.count += (count := super().recv_into(*words))
            return count

    async def test() -> tuple[Saw, int]:
        prober = Prober(Guard(["127.0.0.1"]), ca.read_text() if ca else "", lambda _: ["127.0.0.1"], Counted)
        results = [await prober.test(each, wait_s) for each in checks]
        await asyncio.sleep(0.01)
        assert [each.fileno() for each in lines] == [-1] * len(checks)
        await prober.close()
        return results[-1].saw, results[-1].number

    found = asyncio.run(test())
    assert lines[-1].count <= MOST_BYTES + TLS_BYTES * checks[-1].url.startswith("https")
    return found


def endless(first: bytes, then: bytes, pause_s: float = 0) -> Answer:
    def answer(sock: socket.socket) -> None:
        sock.sendall(first)
        for _ in range(100_000):
            sock.sendall(then)
            time.sleep(pause_s)

    return answer


def in_pieces(sock: socket.socket) -> None:
    for piece in (CHUNKED, b"3\r\nK\xc3\xa4\r\n", b"2\r\nse\r\n"):
        sock.sendall(piece)
        time.sleep(0.01)
    silence(sock)


ANSWERS: dict[str, tuple[Answer, dict[str, Any], tuple[Saw, int]]] = {
    "200": (page(), {}, (Saw.STATUS, 200)),
    "any 2xx": (page(b"", 204), {}, (Saw.STATUS, 204)),
    "503": (page(status=503), {"text": "well"}, (Saw.WRONG_STATUS, 503)),
    "another status": (page(), {"status": 401}, (Saw.WRONG_STATUS, 200)),
    "redirect": (page(status=302, head=b"Location: /\r\n"), {}, (Saw.WRONG_STATUS, 302)),
    "wanted redirect": (page(status=302, head=b"Location: /\r\n"), {"status": 302}, (Saw.STATUS, 302)),
    "text": (page(), {"text": "is well"}, (Saw.STATUS, 200)),
    "no text": (page(), {"text": "Well"}, (Saw.NO_TEXT, 200)),
    "text in pieces": (in_pieces, {"text": "Käse"}, (Saw.STATUS, 200)),
    "text until the close": (b"HTTP/1.0 200 OK\r\n\r\nwell", {"text": "well"}, (Saw.STATUS, 200)),
    "text at 63 KiB": (page(b"." * 65_000 + b"well" + b"." * 99_000), {"text": "well"}, (Saw.STATUS, 200)),
    "text past 64 KiB": (page(b"." * MOST_BYTES + b"well"), {"text": "well"}, (Saw.NO_TEXT, 200)),
    "long header": (page(head=b"Policy: " + b"x" * 20_000 + b"\r\n"), {}, (Saw.STATUS, 200)),
    "gzip": (
        page(gzip.compress(b"well" * 99), head=b"Content-Encoding: gzip\r\n"),
        {"text": "wellwellwell"},
        (Saw.NO_TEXT, 200),
    ),
    "endless body": (endless(CHUNKED, b"400\r\n" + b"." * 1024 + b"\r\n"), {"text": "x"}, (Saw.NO_TEXT, 200)),
    "endless head": (endless(b"HTTP/1.1 200 OK\r\nA: ", b"a" * 1000), {}, (Saw.GARBLED, 0)),
    "endless 100": (endless(b"", b"HTTP/1.1 100 Continue\r\n\r\n" * 40), {}, (Saw.GARBLED, 0)),
    "closed": (b"", {}, (Saw.GARBLED, 0)),
    "no HTTP": (b"SSH-2.0-OpenSSH\r\n\r\n", {}, (Saw.GARBLED, 0)),
}


@pytest.mark.parametrize("case", ANSWERS)
def test_an_answer_to_the_one_request(case: str, tls: Files | None) -> None:
    answer, asked, expected = ANSWERS[case]
    with service(answer, tls) as it:
        assert seen(Check(it.url("https" if tls else "http"), **asked), ca=tls and tls.ca) == expected
        assert len(it.requests) == 1


@pytest.mark.parametrize("answer", [silence, endless(CHUNKED, b"1\r\n.\r\n", 0.02)], ids=["silent", "drips"])
def test_the_time_is_for_the_whole_test(answer: Answer, tls: Files | None) -> None:
    with service(answer, tls) as it:
        check = Check(it.url("https" if tls else "http"), text="x")
        assert seen(check, ca=tls and tls.ca, wait_s=0.2) == (Saw.STALLED, 0)


def test_the_request_is_as_given_and_brings_nothing_along(monkeypatch: pytest.MonkeyPatch) -> None:
    path = "/a/../b//%7e%2F|{}?x=%zz&y=a+b?"
    with service(page(head=b"Set-Cookie: a=b\r\n")) as it, service() as proxy:
        monkeypatch.setenv("http_proxy", proxy.url())
        check = Check(it.url(host="Web.invalid", path=path))
        assert seen(check, check) == (Saw.STATUS, 200)
    first, *lines = it.requests[1].decode().strip().splitlines()
    headers = dict(line.split(": ") for line in lines)
    assert (first, headers["Host"]) == (f"GET {path} HTTP/1.1", f"web.invalid:{it.port}")
    assert headers["User-Agent"].startswith("super-node/")
    assert it.requests[0] == it.requests[1] and not proxy.requests


def test_tcp_connects_and_says_nothing() -> None:
    with service(silence) as it:
        assert seen(Check(it.url("tcp"))) == (Saw.CONNECTED, 0)
        assert not any(it.requests)
    assert seen(Check(f"tcp://127.0.0.1:{free_port()}")) == (Saw.REFUSED, 0)


def test_certificates(authority: Authority) -> None:
    def made(days_ago: int) -> Files:
        now = datetime.now(UTC) - timedelta(days=days_ago, hours=12)
        return authority.files(f"old-{days_ago}", node_name("test", 1), now)

    files = made(DAYS - 11)
    with service(tls=files) as it:
        url = it.url("https", "localhost.")
        assert seen(Check(url, certificate_days=10), ca=files.ca) == (Saw.STATUS, 200)
        assert seen(Check(url, certificate_days=11), ca=files.ca) == (Saw.CERTIFICATE_ENDS, 10)
        assert seen(Check(url)) == (Saw.BAD_CERTIFICATE, 20)  # no issuer that is known
        assert seen(Check(it.url("https", "other.invalid")), ca=files.ca) == (Saw.BAD_CERTIFICATE, 62)
    with service(tls=made(DAYS + 1)) as it:
        assert seen(Check(it.url("https")), ca=files.ca) == (Saw.BAD_CERTIFICATE, 10)  # it has ended


@pytest.mark.parametrize(
    ("answer", "saw"), [(page(), Saw.GARBLED), (b"", Saw.GARBLED), (silence, Saw.STALLED)]
)
def test_https_to_a_service_without_tls(answer: Answer, saw: Saw) -> None:
    with service(answer) as it:
        assert seen(Check(it.url("https")), wait_s=0.2 if saw is Saw.STALLED else 20) == (saw, 0)
