"""The types tls and starttls, and what all types with TLS share: CAs, CERT, PIN, INSECURE and CONNECT."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from super_node.checks.probe import Prober
from super_node.checks.result import Result
from super_node.ledger.measurement.check_types import TYPES
from super_node.ledger.measurement.findings import PASSED, Fault, FindingCode
from super_node.raft.security.certificates import Files
from tests.checks.support import certificate, days_noticed, key_of, parsed, results, saw, seen, setup
from tests.conftest import require_tool
from tests.support import servers
from tests.support.services import page, service, silence

WITH_TLS = [scheme for scheme, each in TYPES.items() if each.tls]


def shop(directory: Path, days: int = 90, issuer: str = "root", *chain: tuple[str, str, int]) -> Files:
    directory.mkdir(exist_ok=True)
    files = Files(*(directory / each for each in ("cert", "key", "ca")))
    files.cert.write_bytes(b"".join(certificate(*each) for each in (("shop.test", issuer, days), *chain)))
    files.key.write_bytes(
        key_of("shop.test").private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    )
    files.ca.write_bytes(certificate("root", "root", 3000))
    return files


def fingerprint(files: Files) -> str:
    words = [require_tool("openssl"), "x509", "-noout", "-fingerprint", "-sha256", "-in", files.cert]
    return repr(subprocess.check_output(words, text=True).strip())


def server_for(scheme: str, files: Files):
    site = f"listen ADDRESS ssl; ssl_certificate {files.cert}; ssl_certificate_key {files.key}; return 200;"
    return {
        "wss": servers.websockets(list, files),
        "grpcs": servers.grpcio({"": True}, tls=files),
        "starttls": servers.aiosmtpd(files),
    }.get(scheme) or servers.nginx(files.cert.parent, site)


@pytest.mark.slow
@pytest.mark.needs_tool("nginx")
@pytest.mark.parametrize("scheme", WITH_TLS)
def test_every_type_judges_the_certificate_alike(scheme: str, tmp_path: Path) -> None:
    files = shop(tmp_path, days=20)
    key = key_of("shop.test").public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    expected = {  # for a pass: the days until the check fails, if the notice is due
        "shop.test": None,
        "shop.test CERT 15": 5,
        "shop.test CERT 21": (FindingCode.CERTIFICATE_ENDS, 20),
        "other.test": (FindingCode.BAD_CERTIFICATE, 62),
        "other.test INSECURE": None,
        "other.test INSECURE CERT 21": (FindingCode.CERTIFICATE_ENDS, 20),
        f"other.test PIN {fingerprint(files)}": None,
        f"other.test PIN sha256//{base64.b64encode(hashlib.sha256(key).digest()).decode()}": None,
        f"shop.test PIN {'ab' * 32}": (FindingCode.WRONG_PIN, 0),
        "other.test CERT 1": (FindingCode.BAD_CERTIFICATE, 62),
    }
    with server_for(scheme, files) as port:
        checks = [parsed(f"{scheme}://{each} CONNECT 127.0.0.1:{port}") for each in expected]
        found = results(*checks, ca=files.ca, resolve=lambda _: [])
        assert seen(checks[0]) == (FindingCode.BAD_CERTIFICATE, 20)
    shown = (days_noticed(each) if each.saw in PASSED else each.for_finding() for each in found)
    assert dict(zip(expected, shown, strict=True)) == expected


def test_a_pin_protects_the_secrets_and_names_one_certificate(tls: Files, tmp_path: Path) -> None:
    expired, renewed = shop(tmp_path / "a", -5, "shop.test"), shop(tmp_path / "b")
    with service(tls=expired) as right, service(tls=tls) as wrong, service(tls=renewed) as same_key:
        options = f"PIN {fingerprint(expired)} HEADER X-Key secret"
        found = saw(*(f"{each.url('https')} {options}" for each in (wrong, right, wrong, same_key)))
    assert found == ["bad_certificate", "status", "bad_certificate", "bad_certificate"]
    assert b"secret" in b"".join(right.requests) and not any(wrong.requests)


def test_insecure_and_connect_end_at_a_redirect_to_another_host(tls: Files) -> None:
    with service(tls=tls) as last, service(tls=tls) as first:
        for host, expected in (
            ("shop.test", "status"),
            ("127.0.0.1", "bad_certificate"),
            ("b.test", "forbidden"),
        ):
            first.answer = page(b"", 302, f"Location: {last.url('https', host)}\r\n".encode())
            check = f"https://shop.test INSECURE REDIRECTS 1 CONNECT 127.0.0.1:{first.port}"
            assert saw(check, resolve=lambda _: ["127.0.0.2"]) == [expected]
    assert b"Host: shop.test\r\n" in first.requests[0]


@pytest.mark.parametrize(
    ("chain", "days"),
    [
        ([("issuing", "root", 3)], 3),
        ([("issuing", "upper", 400), ("upper", "root", 4)], 4),
        ([("issuing", "root", 400), ("root", "older root", 3)], 90),
        ([("issuing", "root", 400), ("root", "older root", -3), ("unrelated", "root", 3)], 90),
        ([("issuing", "root", 3), ("issuing", "root", 50)], 50),
    ],
)
def test_cert_counts_the_intermediates_that_are_needed(chain: list, days: int, tmp_path: Path) -> None:
    files = shop(tmp_path, 90, "issuing", *chain)
    with service(tls=files) as it:
        assert seen(parsed(f"{it.url('https', 'shop.test')} CERT 99"), ca=files.ca) == (
            FindingCode.CERTIFICATE_ENDS,
            days,
        )


def test_a_replaced_certificate_fails_at_once_and_its_expiry_is_noticed_soon(tmp_path: Path) -> None:
    def after_replacement(days: int, options: str = "") -> list[Result]:
        first, second = shop(tmp_path / "a"), shop(tmp_path / "b", days)
        context = servers.server_context(first)
        with service(
            lambda it: (context.load_cert_chain(second.cert, second.key), it.sendall(page())), context
        ) as site:
            return results(*[parsed(f"{site.url('https', 'shop.test')} {options}")] * 12, ca=first.ca)[1:]

    assert {each.saw for each in after_replacement(-2)} == {FindingCode.BAD_CERTIFICATE}
    assert {each.saw for each in after_replacement(3, "CERT 7")} == {FindingCode.CERTIFICATE_ENDS}
    assert [days_noticed(each) for each in after_replacement(3)[-2:]] == [3, 3]


def test_damaged_cas_are_skipped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files, lines = shop(tmp_path), certificate("other", "other", 9).splitlines(keepends=True)
    damaged = lines[:2] + lines[3:], [lines[0], b"\xff not base64\n", lines[-1]], lines[:-1]
    (tmp_path / "bundle").write_bytes(b"".join(map(b"".join, damaged)) + files.ca.read_bytes())
    (tmp_path / "0badbad0.0").write_bytes(b"".join(lines[:3] + lines[4:]))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "bundle"))
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    with service(tls=files) as it:
        assert saw(it.url("https", "shop.test")) == ["status"]


@pytest.mark.slow
def test_a_handshake_that_fails_or_hangs() -> None:
    with service() as plain, service(silence) as silent, servers.aiosmtpd(None) as port:
        assert seen(parsed(plain.url("tls"))) == (FindingCode.GARBLED, Fault.TLS)
        assert seen(parsed(silent.url("tls")), wait_s=1) == (FindingCode.STALLED, Fault.TLS)
        assert seen(parsed(silent.url("starttls")), wait_s=1) == (FindingCode.STALLED, Fault.STARTTLS)
        assert seen(parsed(f"starttls://127.0.0.1:{port}")) == (FindingCode.GARBLED, Fault.STARTTLS)


DIALOGUES = {
    "IMAP": ([b"* OK ready\r\n", b"A STARTTLS\r\n", b"* CAPABILITY\r\nA OK go\r\n"], "passed"),
    "POP3": ([b"+OK ready\r\n", b"STLS\r\n", b"+OK\r\n"], "passed"),
    "long greeting": (
        [b"220-a\r\n220 b\r\n", b"EHLO [127.0.0.1]\r\n", b"250\n", b"STARTTLS\r\n", b"220\n"],
        "passed",
    ),
    "no TLS": ([b"+OK ready\r\n", b"STLS\r\n", b"-ERR\r\n"], "garbled"),
    "out of service": ([b"421 busy\r\n"], "garbled"),
    "endless greeting": ([b"220-\r\n" * 2000], "garbled"),
}


@pytest.mark.parametrize("name", DIALOGUES)
def test_the_greeting_selects_the_dialogue(name: str, tls: Files) -> None:
    (greeting, *rest), expected = DIALOGUES[name]

    def serve() -> bytes:
        with listener.accept()[0] as sock:
            sock.sendall(greeting)
            for command, reply in zip(rest[::2], rest[1::2], strict=True):
                assert sock.recv(100) == command
                sock.sendall(reply)
            if expected != "passed":
                return sock.recv(100)
            with servers.server_context(tls).wrap_socket(sock, server_side=True) as secured:
                return secured.recv(100)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as threads:
        listener.settimeout(30)
        last_words = threads.submit(serve)
        assert saw(f"starttls://127.0.0.1:{listener.getsockname()[1]}", ca=tls.ca) == [expected]
    if rest:
        assert last_words.result() == (b"B LOGOUT\r\n" if name == "IMAP" else b"QUIT\r\n")


@pytest.mark.slow
def test_tls_sends_and_finds_text_only_behind_a_trusted_certificate(tls: Files) -> None:
    with service(b"." * 100_000 + b"+PONG", tls) as it, service(silence, tls) as silent:
        check = f"{it.url('tls')} SEND PING"
        assert saw(check, f"{check} PIN {'ab' * 32}") == ["bad_certificate"] * 2 and not any(it.requests)
        found = results(parsed(f"{check} TEXT PONG"), parsed(f"{check} TEXT other"), ca=tls.ca)
        assert [each.saw in PASSED for each in found] == [True, False] and b"PING" in it.requests
        assert saw(f"{silent.url('tls')} TEXT a", ca=tls.ca, wait_s=2) == ["stalled"]
    with service(silence) as plain:
        assert seen(parsed(f"{plain.url('tls')} TEXT a"), wait_s=2) == (FindingCode.STALLED, Fault.TLS)


def test_many_tls_dialogues_run_at_once(tls: Files) -> None:
    async def probe() -> list[Result]:
        prober = Prober(setup(ca=tls.ca.read_text()))
        return await asyncio.gather(*(prober.probe(check, 20) for _ in range(40)))

    with service(b"+PONG", tls) as it:
        check = parsed(f"{it.url('tls')} SEND PING TEXT PONG")
        assert {each.saw for each in asyncio.run(probe())} == {FindingCode.PASSED}


def test_a_wrong_pin_shows_the_served_fingerprint(tls: Files, tmp_path: Path) -> None:
    def digest(files: Files) -> str:
        return x509.load_pem_x509_certificate(files.cert.read_bytes()).fingerprint(hashes.SHA256()).hex(":")

    pinned = shop(tmp_path)
    with service(tls=pinned) as right, service(tls=tls) as wrong:
        found = results(*(parsed(f"{it.url('https')} PIN {digest(pinned)}") for it in (wrong, right, wrong)))
    assert [digest(tls) in each.note.lower() for each in found] == [True, False, True]
