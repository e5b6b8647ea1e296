"""The site file in a real Caddy, in front of servers that echo each request and fail on command."""

from __future__ import annotations

import json
import ssl
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from super_node.raft.security.certificates import node_name
from super_node.raft.settings import Member
from super_node.server.caddy_site import write_site
from tests.proof.chaos.network import run
from tests.proof.https.internet import NAME, OTHER_NAME, Internet
from tests.support.certificates import Authority
from tests.support.waiting import eventually


class Echo(BaseHTTPRequestHandler):
    server: Upstream

    def do_GET(self) -> None:
        size = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.server.paths.append(self.path)
        if self.path == "/crash":
            return
        body = json.dumps({"node": self.server.member.id, "size": size, **self.headers}).encode()
        self.send_response(503 if self.path == "/health/ready" and not self.server.is_ready else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, *_: Any) -> None:
        pass


class Upstream(ThreadingHTTPServer):
    def __init__(self, node: int, authority: Authority) -> None:
        self.member = Member(id=node, host="127.0.0.1", raft_port=1, client_port=2, http_port=7300 + node)
        self.is_ready = True
        self.paths: list[str] = []
        super().__init__((self.member.host, self.member.http_port), Echo)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.certify(authority)
        self.socket = self.context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def certify(self, authority: Authority) -> None:
        cert, key, _ = authority.files(f"node-{self.member.id}", node_name("test", self.member.id))
        self.context.load_cert_chain(cert, key)

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


@pytest.fixture
def nodes(internet: Internet, tmp_path: Path) -> Iterator[dict[int, Upstream]]:
    """Three servers behind the Caddy of node 2."""
    authority = Authority(tmp_path / "certs")
    nodes = {node: Upstream(node, authority) for node in (1, 2, 3)}
    members = [each.member for each in nodes.values()]
    write_site(tmp_path, NAME, members, 2, (tmp_path / "certs/ca.pem").read_text())
    internet.start_caddy(tmp_path / "caddy/Caddyfile")
    yield nodes
    for each in nodes.values():
        each.stop()


def echo(internet: Internet, request: str, **options: Any) -> Any:
    status, body = internet.ask(request, **options)
    assert status == 200, internet.log("caddy")[-1500:]
    return json.loads(body)


def upload(internet: Internet, size: int = 60_000) -> int:
    """Return the node that has received a whole body."""
    reply = echo(internet, "POST /", body=bytes(size))
    assert reply["size"] == size
    return int(reply["node"])


def test_requests_reach_the_right_node_once(internet: Internet, nodes: dict[int, Upstream]) -> None:
    internet.start_authority()
    reply = echo(internet, "GET /", headers={"X-Forwarded-For": "192.0.2.1"})
    assert (reply["node"], reply["Host"], reply["X-Forwarded-For"]) == (2, NAME, "127.0.0.1")
    assert echo(internet, "GET /fleet/jobs/3/0a1b?file=1")["node"] == 3
    assert upload(internet, 32 << 20) == 2
    nodes[3].stop()
    assert echo(internet, "GET /jobs/3/0a1b")["node"] != 3
    assert internet.ask("POST /crash")[0] == 502
    assert sum(each.paths.count("/crash") for each in nodes.values()) == 1


@pytest.mark.needs_tool("iptables")
@pytest.mark.parametrize("fault", ["stopped", "black hole", "hung", "foreign"])
def test_a_failed_node_is_skipped(
    internet: Internet, nodes: dict[int, Upstream], fault: str, tmp_path: Path
) -> None:
    internet.start_authority()
    assert upload(internet) == 2
    began_s = time.monotonic()
    if fault == "stopped":
        nodes[2].stop()
    elif fault == "black hole":
        run("iptables", "-A", "INPUT", "-p", "tcp", "--dport", "7302", "-j", "DROP")
    else:
        if fault == "hung":
            nodes[2].shutdown()
        else:
            nodes[2].certify(Authority(tmp_path / "foreign"))
        assert echo(internet, "GET /")["node"] == 1  # once it has connected, Caddy repeats only a GET
    assert upload(internet) == 1
    assert time.monotonic() - began_s < 10


def test_a_node_that_is_not_ready_is_the_last_resort(internet: Internet, nodes: dict[int, Upstream]) -> None:
    internet.start_authority()
    nodes[2].is_ready = False
    eventually(lambda: upload(internet) == 1, "the ready node")
    nodes[1].stop()
    nodes[3].stop()
    assert echo(internet, "GET /")["node"] == 2
    assert [upload(internet) for _ in range(3)] == [2, 2, 2]
    nodes[2].stop()
    assert internet.ask("GET /")[0] in (502, 503)


def test_certificates_are_obtained_and_renewed_only_for_visitors(
    internet: Internet, nodes: dict[int, Upstream]
) -> None:
    def certificate() -> Any:
        with internet.connect() as connection:
            return connection.getpeercert()

    internet.start_authority(valid_s=15)
    with pytest.raises(ssl.SSLError):
        internet.connect(OTHER_NAME)
    eventually(lambda: nodes[1].paths.count("/health/ready") > 1, "five seconds as a standby")
    assert "tls.obtain" not in internet.log("caddy")
    first = certificate()
    assert "tls.obtain" in internet.log("caddy")
    eventually(lambda: certificate() != first, "a renewal", 30)
    second = certificate()
    eventually(lambda: time.time() > ssl.cert_time_to_seconds(second["notAfter"]) + 2, "its expiry", 30)
    assert certificate() != second


def test_a_former_domain_serves_only_pushes(internet: Internet, tmp_path: Path) -> None:
    node = Upstream(1, Authority(tmp_path / "certs"))
    former_urls = [f"https://{OTHER_NAME}/fleet", f"https://{OTHER_NAME}", f"https://{NAME}/a", "https://["]
    write_site(tmp_path, NAME, [node.member], 1, (tmp_path / "certs/ca.pem").read_text(), former_urls)
    internet.start_authority()
    internet.start_caddy(tmp_path / "caddy/Caddyfile")
    try:
        assert echo(internet, "GET /")["Host"] == NAME
        for request in (
            "GET /push/0a1b?status=up",
            "POST /fleet/push/0a1b",
            "GET /push/-/test",
            "GET /push/-/lineage",
        ):
            assert echo(internet, request, name=OTHER_NAME)["Host"] == OTHER_NAME
        for request in ("GET /", "GET /jobs/1/0a1b", "GET /services/barn/push"):
            status, body = internet.ask(request, OTHER_NAME)
            assert status == 404 and NAME.encode() in body
    finally:
        node.stop()
