"""The documented nginx configuration, in front of a real node with TLS and users."""

from __future__ import annotations

import http.client
import re
import socket
import ssl
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import NamedTuple

import pytest

import super_node
from super_node.raft.security.authority import make_ca, make_certificate
from super_node.raft.security.certificates import node_name
from tests.support.certificates import Authority
from tests.support.cluster import ROOT
from tests.support.nodes import Nodes
from tests.support.ports import free_port
from tests.support.servers import nginx_command
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("nginx")]

HOST, SECRET = "fleet.example.org", "a-secret-of-some-length"
USERS = f"""
user default off
user admin on >{SECRET} ~* &* +@all
user ann on >{SECRET} ~owner:ann +@followers +@rewards +fleet|list
"""


class Port(NamedTuple):
    """A TLS port on loopback, the CA that a client trusts, and the name under which it connects."""

    number: int
    ca: Path
    host: str

    def ask(self, request: str, login: str = "") -> tuple[int, str | None, str | None]:
        """Return the status, and the headers that a browser acts on."""
        headers = {"Authorization": f"Basic {b64encode(login.encode()).decode()}"} if login else {}
        trusting = ssl.create_default_context(cafile=self.ca)
        with closing(http.client.HTTPConnection(self.host, self.number)) as connection:
            plain = socket.create_connection(("127.0.0.1", self.number), timeout=20)
            connection.sock = trusting.wrap_socket(plain, server_hostname=self.host)
            method, path = request.split()
            connection.request(method, path, headers=headers)
            response = connection.getresponse()
            response.read()
            return response.status, response.getheader("Location"), response.getheader("WWW-Authenticate")

    def serves(self, request: str) -> bool:
        with suppress(ConnectionError):
            return self.ask(request)[0] == 200
        return False


def documented(directory: Path, port: int, nodes: dict[str, int]) -> list[str]:
    """Return the command that runs the recipe, with fleet.pem instead of certbot's certificate."""
    guide = (ROOT / "docs/operating/tls.md").read_text()
    (recipe,) = re.findall(r"(?s)```nginx\n(.*?)```", guide)
    tls = f"listen 127.0.0.1:{port} ssl; ssl_certificate fleet.pem; ssl_certificate_key fleet.pem"
    recipe = recipe.replace("/etc/nginx", str(directory)).replace("listen 80", tls)
    recipe = re.sub(r"(db\d):7301", lambda found: f"127.0.0.1:{nodes[found[1]]}", recipe)
    return nginx_command(directory, recipe)


@pytest.fixture
def site(
    tmp_path: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[tuple[Nodes, Port, Port]]:
    """A cluster of `request.param` members, of which only node 1 runs, with its port and the proxy's."""
    # HOST does not resolve to this proxy, so the node must not request web.url.
    monkeypatch.setattr("super_node.web.ingress_watch.IngressWatch.run", lambda *_: None)
    cert, key, ca = Authority(tmp_path, "test-cluster").files("node-1", node_name("test-cluster", 1))
    (tmp_path / "users").write_text(USERS)
    tls = {"cert": str(cert), "key": str(key), "ca": str(ca)}
    security = {"tls": tls, "client_tls": True, "users_file": str(tmp_path / "users")}
    security["login"] = {"user": "admin", "secret": SECRET}
    nodes = Nodes(tmp_path, request.param, security=security, web={"url": f"https://{HOST}", "public": True})
    node, ordinary, port = nodes.by_id[1], tmp_path / "ordinary", free_port()
    make_ca(ordinary, "a-public-ca")
    pem = make_certificate(ordinary, "fleet", f"https://{HOST}", [HOST])
    (tmp_path / "fleet.pem").write_text(pem.read_text() + pem.with_suffix(".key").read_text())
    with ExitStack() as running:
        down = running.enter_context(socket.socket())  # a port that refuses connections
        down.bind(("127.0.0.1", 0))
        ports = {"db1": down.getsockname()[1], "db2": node.member.http_port, "db3": down.getsockname()[1]}
        node.start()
        running.callback(node.stop)
        command = documented(tmp_path, port, ports)
        running.callback(running.enter_context(subprocess.Popen(command)).kill)
        yield nodes, Port(node.member.http_port, ca, "localhost"), Port(port, ordinary / "ca.pem", HOST)


@pytest.mark.parametrize("site", [1], indirect=True)
def test_the_proxy_changes_no_permission_and_access_files_link_to_it(
    site: tuple[Nodes, Port, Port], capsys: pytest.CaptureFixture[str]
) -> None:
    nodes, node, proxy = site
    admin, ann = f"admin:{SECRET}", f"ann:{SECRET}"
    expected = {
        ("GET /public", ""): 200,
        ("GET /api/v1/public", ""): 200,
        ("GET /static/live.js", ""): 200,
        ("GET /", ""): 401,
        ("GET /metrics", ""): 401,
        ("GET /api/v1/fleet", "admin:wrong"): 401,
        ("GET /api/v1/fleet", admin): 200,
        ("GET /api/v1/members", ""): 401,  # the previous login does not stay with a reused connection
        ("GET /", ann): 302,
        ("GET /api/v1/fleet", ann): 200,
        ("GET /o/bob", ann): 403,
        ("GET /cluster", ann): 403,
        ("POST /api/v1/fleet", admin): 405,
        ("DELETE /api/v1/public", ""): 405,
    }
    nodes.leader()
    eventually(lambda: proxy.serves("GET /health/ready"), "the proxy")
    proxied = {each: proxy.ask(*each) for each in expected}
    assert proxied == {each: node.ask(*each) for each in expected}
    assert {each: code for each, (code, *_) in proxied.items()} == expected
    assert super_node.main(["follower-access", "shop", "--config", str(nodes.cluster.config)]) == 0
    access = capsys.readouterr().out
    assert f"page: https://{HOST}/f/shop\n" in access and "BEGIN CERTIFICATE" in access
    assert "fingerprint" not in access and "tls: no" not in access


@pytest.mark.parametrize("site", [3], indirect=True)
def test_the_pages_stay_reachable_without_a_quorum(site: tuple[Nodes, Port, Port]) -> None:
    _, node, proxy = site
    assert node.ask("GET /health/ready")[0] == 503
    eventually(lambda: proxy.serves("GET /api/v1/public"), "the proxy")
