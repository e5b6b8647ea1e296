"""gRPC probes against grpcio, also behind nginx."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path
from typing import Any

import pytest

from super_node.checks.probe import Prober
from super_node.ledger.measurement.findings import Fault, FindingCode
from super_node.raft.security.certificates import Files
from tests.checks.support import parsed, results, seen, setup
from tests.support import servers
from tests.support.services import service

PASSED = FindingCode.PASSED, 0


def node_info(request: bytes, call: Any) -> bytes:
    assert request == b"" and dict(call.invocation_metadata())["x-key"] == "7"
    return b"\x0a\x0bcosmoshub-4"


@pytest.mark.parametrize("scheme", ["grpc", "grpcs"])
def test_a_call_is_judged_by_its_status(scheme: str, tls: Files) -> None:
    expected = {
        "": PASSED,
        "/a.Up": PASSED,
        "/a.Down": (FindingCode.NOT_SERVING, 0),
        "/a.Unknown": (FindingCode.GRPC_STATUS, 5),
        "/a.Node/Info HEADER X-Key 7 TEXT cosmoshub-4": PASSED,
        "/a.Node/Info HEADER X-Key 7 TEXT osmosis-1": (FindingCode.UNMET, Fault.NO_TEXT),
        "/a.Node/Info": (FindingCode.GRPC_STATUS, 2),
        "/a.Node/Block": PASSED,
        "/a.Node/Huge": (FindingCode.GARBLED, Fault.GRPC),
        "/a.Node/Missing": (FindingCode.GRPC_STATUS, 12),
    }
    methods = {
        "a.Node/Info": node_info,
        "a.Node/Block": lambda *_: bytes(3 << 20),
        "a.Node/Huge": lambda *_: bytes(40 << 20),
    }
    with servers.grpcio({"a.Up": True, "a.Down": False}, methods, tls if scheme == "grpcs" else None) as port:
        found = results(*(parsed(f"{scheme}://localhost:{port}{each}") for each in expected), ca=tls.ca)
    assert dict(zip(expected, (each.for_finding() for each in found), strict=True)) == expected


def test_a_server_that_is_not_serving_fails_even_if_the_url_names_the_health_method() -> None:
    with servers.grpcio({"": False}) as port:
        for path in ("", "/grpc.health.v1.Health/Check"):
            assert seen(parsed(f"grpc://localhost:{port}{path}")) == (FindingCode.NOT_SERVING, 0)


@pytest.mark.parametrize("algorithm", ["Gzip", "Deflate"])
def test_text_is_found_in_a_compressed_reply(algorithm: str) -> None:
    import grpc

    def compressed(_request: bytes, call: Any) -> bytes:
        call.set_compression(grpc.Compression[algorithm])
        return b"cosmoshub-4" * 500

    with servers.grpcio(methods={"a/b": compressed}) as port:
        assert seen(parsed(f"grpc://127.0.0.1:{port}/a/b TEXT cosmoshub-4")) == PASSED


def test_a_call_that_hangs_times_out() -> None:
    over = threading.Event()
    with servers.grpcio(methods={"a/b": lambda *_: bytes(over.wait(60))}) as port:
        assert seen(parsed(f"grpc://127.0.0.1:{port}/a/b"), wait_s=1) == (FindingCode.STALLED, Fault.GRPC)
        over.set()


@pytest.mark.needs_tool("nginx")
def test_a_web_server_passes_only_as_a_proxy(tls: Files, tmp_path: Path) -> None:
    with servers.grpcio({"": True}) as behind, service() as page:
        site = f"""listen ADDRESS ssl http2; ssl_certificate {tls.cert}; ssl_certificate_key {tls.key};
            location /down {{ return 502; }} location /page {{ return 200 ok; }}
            location / {{ grpc_pass 127.0.0.1:{behind}; }}"""
        with servers.nginx(tmp_path, site) as port:
            urls = [f"grpcs://localhost:{port}/{each}" for each in ("", "down/a", "page/a")]
            found = results(*map(parsed, (*urls, page.url("grpc"))), ca=tls.ca)
    assert [each.for_finding() for each in found] == [
        PASSED,
        (FindingCode.WRONG_STATUS, 502),
        *[(FindingCode.GARBLED, Fault.GRPC)] * 2,
    ]


def test_no_socket_lingers_after_a_call(tls: Files) -> None:
    async def probe() -> None:
        prober = Prober(setup(ca=tls.ca.read_text()))
        for _ in range(5):
            assert (await prober.probe(parsed(f"grpcs://127.0.0.1:{port}"), 20)).saw is FindingCode.PASSED
            rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
            assert [f"0100007F:{port:04X}", "01"] not in [row[2:4] for row in rows]  # 01: established

    with servers.grpcio({"": True}, tls=tls) as port:
        asyncio.run(probe())
