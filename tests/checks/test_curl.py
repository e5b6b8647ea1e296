"""A probe passes exactly if the program `curl -f --compressed` gets the page."""

from __future__ import annotations

import asyncio
import gzip
import itertools
import socket
import ssl
import struct
import subprocess
import time
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from super_node.checks.dial import DialedConnection
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import PASSED, Fault, FindingCode
from tests.checks.support import CHUNKED, seen
from tests.support.ports import free_port
from tests.support.services import WELL, Answer, Service, page, service

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("curl")]
OK, UP = b"HTTP/1.1 200 OK\r\n", (FindingCode.STATUS, 200)
GZIP, ZIPPED = b"Content-Encoding: gzip\r\n", gzip.compress(b"all is well " * 50)
HOST = "www.shop.test"


def reset(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()


def compare(
    scheme: str, port: int, expected: tuple[FindingCode, int], host: str = HOST, ca: Path | None = None
) -> None:
    url = f"{scheme}://{host}:{port}/"
    words = ["curl", "-q", "-fsS", "--compressed", "--noproxy", "*", "--resolve", f"{host}:{port}:127.0.0.1"]
    curl = subprocess.run([*words, *(["--cacert", ca] if ca else []), url], capture_output=True, timeout=60)
    assert seen(Check(url), ca=ca) == expected
    assert (curl.returncode == 0) == (expected[0] in PASSED), curl.stderr


RESPONSES: dict[str, tuple[Answer, tuple[FindingCode, int]]] = {
    "plain": (WELL, UP),
    "chunked": (CHUNKED + b"4\r\nwell\r\n0\r\n\r\n", UP),
    "until the close": (b"HTTP/1.0 200 OK\r\n\r\nwell", UP),
    "early hints": (b"HTTP/1.1 103 Early Hints\r\n\r\n" + WELL, UP),
    "large": (page(b"." * 3_000_000), UP),
    "gzip": (page(ZIPPED, head=GZIP), UP),
    "deflate": (page(zlib.compress(b"well"), head=b"Content-Encoding: deflate\r\n"), UP),
    "length in characters": (OK + b"Content-Length: 4\r\n\r\n" + "Käse".encode(), UP),
    "length twice": (page(b"well", head=b"Content-Length: 4\r\n"), UP),
    "length and chunks": (OK + b"Content-Length: 4\r\n" + CHUNKED[len(OK) :] + b"4\r\nwell\r\n0\r\n\r\n", UP),
    "space before colon": (page(head=b"X-Frame-Options : DENY\r\n"), UP),
    "folded header": (page(head=b"A: b\r\n c\r\n"), UP),
    "Latin-1 header": (page(head=b"Server: K\xe4se\r\nContent-Type: text/\xe4\r\n"), UP),
    "long header": (page(head=b"Policy: " + b"x" * 50_000 + b"\r\n"), UP),
    "bare line feeds": (b"HTTP/1.1 200 OK\nContent-Length: 4\n\nwell", UP),
    "no reason": (b"HTTP/1.1 200\r\nContent-Length: 0\r\n\r\n", UP),
    "204 with a body": (page(b"{}", 204), (FindingCode.STATUS, 204)),
    "404": (page(status=404), (FindingCode.WRONG_STATUS, 404)),
    "503 that breaks off": (page(status=503)[:-3], (FindingCode.WRONG_STATUS, 503)),
    "body breaks off": (WELL[:-3], (FindingCode.GARBLED, Fault.INCOMPLETE)),
    "large body breaks off": (page(b"." * 500_000)[:-3], (FindingCode.GARBLED, Fault.INCOMPLETE)),
    "no last chunk": (CHUNKED + b"4\r\nwell\r\n", (FindingCode.GARBLED, Fault.INCOMPLETE)),
    "invalid chunk": (CHUNKED + b"well\r\n", (FindingCode.GARBLED, Fault.INCOMPLETE)),
    "invalid gzip": (page(b"this is not gzip", head=GZIP), (FindingCode.GARBLED, Fault.ENCODING)),
    "closed": (b"", (FindingCode.GARBLED, Fault.NO_RESPONSE)),
    "reset": (reset, (FindingCode.GARBLED, Fault.NO_RESPONSE)),
    "not HTTP": (b"SSH-2.0-OpenSSH\r\n\r\n", (FindingCode.GARBLED, Fault.HTTP)),
}


@pytest.mark.parametrize("case", RESPONSES)
def test_a_response(case: str) -> None:
    answer, expected = RESPONSES[case]
    with service(answer) as it:
        compare("http", it.port, expected)
        assert len(it.requests) == 2


@pytest.mark.parametrize("case", [each for each in RESPONSES if each != "until the close"])
def test_a_response_over_tls(tmp_path: Path, case: str) -> None:
    """The service closes its connections without close_notify."""
    (answer, expected), root = RESPONSES[case], Certificate(tmp_path / "root", None)
    with service(answer, Certificate(tmp_path / "web", root, HOST).context()) as it:
        compare("https", it.port, expected, ca=root.file)


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (OK + b"\r\nwell", UP),
        (OK + b"\r\nill", (FindingCode.NO_TEXT, 200)),
        (OK + b"Server: well\r\n", (FindingCode.GARBLED, Fault.INCOMPLETE)),
        (b"HTTP/1.1 103 Early Hints\r\n\r\n", (FindingCode.GARBLED, Fault.NO_RESPONSE)),
    ],
)
def test_a_body_may_end_without_close_notify(
    tmp_path: Path, answer: bytes, expected: tuple[FindingCode, int]
) -> None:
    """Here curl's verdict depends on its version of OpenSSL."""
    root = Certificate(tmp_path / "root", None)
    with service(answer, Certificate(tmp_path / "web", root, HOST).context()) as it:
        assert seen(Check(it.url("https", HOST), text="well"), ca=root.file) == expected


def test_a_closed_port_and_a_port_without_tls() -> None:
    compare("http", free_port(), (FindingCode.REFUSED, 0))
    with service() as it:
        compare("https", it.port, (FindingCode.GARBLED, Fault.TLS))


class Certificate:
    """A certificate and its key in one PEM file. Without an issuer it is self-signed."""

    def __init__(
        self,
        file: Path,
        issuer: Certificate | None,
        host: str = "",
        age_days: int = 1,
        with_rsa: bool = False,
    ) -> None:
        self.file, self.name = file, x509.Name.from_rfc4514_string(f"CN={file.name}")
        self.key = (
            rsa.generate_private_key(65537, 2048) if with_rsa else ec.generate_private_key(ec.SECP256R1())
        )
        issuer, start = issuer or self, datetime.now(UTC) - timedelta(age_days)
        builder = x509.CertificateBuilder(
            issuer.name,
            self.name,
            self.key.public_key(),
            x509.random_serial_number(),
            start,
            start + timedelta(9),
        ).add_extension(x509.BasicConstraints(not host, None), critical=True)
        if host:
            builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
        pem = serialization.Encoding.PEM
        key = self.key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        file.write_bytes(builder.sign(issuer.key, hashes.SHA256()).public_bytes(pem) + key)

    def context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.file)
        return context


@pytest.mark.parametrize(
    ("name", "host", "age_days", "trusted", "expected"),
    [
        pytest.param(HOST, HOST, 1, "issuing", UP, id="an issuing CA is trusted"),
        pytest.param("*.shop.test", "my_app.shop.test", 1, "issuing", UP, id="underscore under a wildcard"),
        pytest.param(HOST, "other.test", 1, "issuing", (FindingCode.BAD_CERTIFICATE, 62), id="another name"),
        pytest.param(HOST, HOST, 10, "issuing", (FindingCode.BAD_CERTIFICATE, 10), id="expired"),
        pytest.param(HOST, HOST, -1, "issuing", (FindingCode.BAD_CERTIFICATE, 9), id="not valid yet"),
        pytest.param(HOST, HOST, 1, "root", (FindingCode.BAD_CERTIFICATE, 20), id="incomplete chain"),
    ],
)
def test_a_certificate(
    tmp_path: Path, name: str, host: str, age_days: int, trusted: str, expected: tuple[FindingCode, int]
) -> None:
    issuing = Certificate(tmp_path / "issuing", Certificate(tmp_path / "root", None))
    with service(tls=Certificate(tmp_path / "web", issuing, name, age_days).context()) as it:
        compare("https", it.port, expected, host, tmp_path / trusted)


def test_a_self_signed_certificate(tmp_path: Path) -> None:
    other = Certificate(tmp_path / "root", None)
    with service(tls=Certificate(tmp_path / "web", None, HOST).context()) as it:
        compare("https", it.port, (FindingCode.BAD_CERTIFICATE, 18), ca=other.file)


@pytest.mark.parametrize(
    ("ciphers", "curve", "expected"),
    [
        ("AES128-SHA", "prime256v1", UP),
        ("ECDHE-RSA-AES256-SHA", "secp384r1", UP),
        ("NULL-SHA256:@SECLEVEL=0", "prime256v1", (FindingCode.GARBLED, Fault.TLS)),
    ],
)
def test_older_ciphers(tmp_path: Path, ciphers: str, curve: str, expected: tuple[FindingCode, int]) -> None:
    root = Certificate(tmp_path / "root", None)
    context = Certificate(tmp_path / "web", root, HOST, with_rsa=True).context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(ciphers)
    context.set_ecdh_curve(curve)
    with service(tls=context) as it:
        compare("https", it.port, expected, ca=root.file)


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload


@pytest.mark.parametrize(
    ("frames", "expected"),
    [
        pytest.param(frame(1, 4, 1, b"\x88") + frame(0, 1, 1, b"well"), UP, id="200"),
        pytest.param(frame(3, 0, 1, (13).to_bytes(4)), UP, id="HTTP/1.1 required"),
        pytest.param(
            frame(1, 4, 1, b"\x88") + frame(3, 0, 1, (2).to_bytes(4)),
            (FindingCode.GARBLED, Fault.INCOMPLETE),
            id="reset",
        ),
    ],
)
def test_http_2(tmp_path: Path, frames: bytes, expected: tuple[FindingCode, int]) -> None:
    with http_2_service(tmp_path, frames) as (it, ca):
        compare("https", it.port, expected, ca=ca)


def test_the_timeout_covers_the_second_connection_after_a_refusal_of_http_2(tmp_path: Path) -> None:
    dials = itertools.count()

    class SecondIsLate(DialedConnection):
        async def established(self) -> None:
            if next(dials):
                asyncio.get_running_loop().time = lambda: time.monotonic() + 3600
                await asyncio.sleep(1)
            await super().established()

    with http_2_service(tmp_path, frame(3, 0, 1, (13).to_bytes(4))) as (it, ca):
        assert seen(Check(it.url("https", HOST), connect="127.0.0.1"), ca=ca, line=SecondIsLate) == (
            FindingCode.TIMEOUT,
            0,
        )


def test_an_http_2_stream_passes_although_curl_would_wait(tmp_path: Path) -> None:
    head = b"\x88\x5f\x11text/event-stream"  # HPACK: status 200, and a content-type
    with http_2_service(tmp_path, frame(1, 4, 1, head) + frame(0, 0, 1, b"well")) as (it, ca):
        assert seen(Check(it.url("https", HOST), text="well"), ca=ca) == UP


@contextmanager
def http_2_service(tmp_path: Path, frames: bytes) -> Iterator[tuple[Service, Path]]:
    """Yield a service that replies with these frames and keeps the connection open, and its CA."""

    def answer(sock: ssl.SSLSocket) -> None:
        if sock.selected_alpn_protocol() != "h2":
            return sock.sendall(WELL)
        received = it.requests[-1]
        while b"\x01\x05\0\0\0\x01" not in received and (piece := sock.recv(9999)):  # the request's HEADERS
            received += piece
        sock.sendall(frame(4, 0, 0) + frames)
        while sock.recv(9999):
            pass
        return None

    root = Certificate(tmp_path / "root", None)
    context = Certificate(tmp_path / "web", root, HOST).context()
    context.set_alpn_protocols(["h2", "http/1.1"])
    with service(answer, context) as it:
        yield it, root.file
