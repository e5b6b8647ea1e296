"""No redirect carries a secret out of TLS, and the result says what a redirect has withheld."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.ledger.measurement.descriptions import describe
from super_node.ledger.measurement.findings import (
    FINDING,
    LEAVES_TLS,
    WITHHELD,
    FindingCode,
    pack,
    without_details,
)
from super_node.raft.security.certificates import Files, node_name
from super_node.server import heartbeat_url
from tests.checks.support import parsed, seen
from tests.support.certificates import Authority
from tests.support.services import page, service

UP = FindingCode.STATUS, 200


@pytest.fixture
def tls(tmp_path: Path) -> Files:
    return Authority(tmp_path).files("web", node_name("test", 1))


def moved(url: str, status: int = 308, head: str = "") -> bytes:
    return page(b"", status, f"Location: {url}\r\n{head}".encode())


@pytest.mark.parametrize(
    "rest", ["/v2/{secret:s3cret}", "/?key={secret:s3cret}", "/?key=s3cret", "/ BODY s3cret"]
)
@pytest.mark.parametrize(("host", "option"), [("127.0.0.1", ""), ("other.test", "REDIRECTS 5")])
def test_a_chain_of_redirects_ends_before_a_secret_leaves_tls(
    tls: Files, rest: str, host: str, option: str
) -> None:
    with (
        service() as plain,
        service(moved(plain.url(host=host, path="/s3cret")), tls) as second,
        service(moved(second.url("https"), 307), tls) as first,
    ):
        finding = seen(parsed(f"{first.url('https')}{rest} {option}"), ca=tls.ca)
    assert (len(second.requests), plain.requests) == (1, [])
    assert finding == (FindingCode.WRONG_STATUS, LEAVES_TLS | 308)
    code, text = describe(*finding)
    assert code == "wrong_status" and "without TLS" in text


@pytest.mark.parametrize("options", ["", "BODY s3cret", "HEADER X-Key s3cret"])
def test_a_redirect_out_of_tls_is_followed_if_it_carries_no_secret(tls: Files, options: str) -> None:
    cookie = "Set-Cookie: session=s3cret\r\n" if "HEADER" in options else ""
    with service() as plain, service(moved(plain.url(), 302, cookie), tls) as first:
        assert seen(parsed(f"{first.url('https')} {options}"), ca=tls.ca) == UP
    (request,) = plain.requests
    assert b"s3cret" not in request


def test_the_result_says_that_a_password_was_withheld(tls: Files) -> None:
    with service(page(status=401), tls) as secure, service(moved(secure.url("https"), 301)) as first:
        redirected = seen(parsed(first.url(host="ann:s3cret@127.0.0.1")), ca=tls.ca)
        direct = seen(parsed(secure.url("https", "ann:wrong@127.0.0.1")), ca=tls.ca)
        anonymous = seen(parsed(first.url()), ca=tls.ca)
    assert direct == anonymous == (FindingCode.WRONG_STATUS, 401)
    assert redirected == (FindingCode.WRONG_STATUS, WITHHELD | 401)
    assert "withheld" in describe(*redirected)[1]
    assert FINDING.unpack(without_details(pack(*redirected, 0, 0)))[:2] == direct


def test_the_heartbeat_url_stays_inside_tls(tls: Files, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(tls.ca))
    monkeypatch.setenv("no_proxy", "*")
    with service() as plain, service(moved(plain.url(path="/s3cret")), tls) as first:
        assert "from https to http" in heartbeat_url._request(first.url("https", path="/s3cret"))
    assert not plain.requests
