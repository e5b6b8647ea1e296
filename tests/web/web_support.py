"""What tests of the HTTP port share: a node's status, and a client."""

from __future__ import annotations

import http.client
from collections.abc import Callable

from super_node.commands import Arguments, Reply
from super_node.raft.application.request import Request
from super_node.raft.settings import Member
from super_node.runtime.rules import NEWEST
from super_node.status import NodeStatus
from super_node.web.app import Application
from super_node.web.pages import HttpRequest, Page
from super_node.web.server import HttpServer
from super_node.web.site import Site

MEMBERS = tuple(Member(id=n, host="h", raft_port=1, client_port=2, http_port=3) for n in (1, 2, 3))


def status(**changes: object) -> NodeStatus:
    fields: dict[str, object] = {
        "node_id": 1,
        "cluster_name": "c",
        "run_id": "ab",
        "started_monotonic_s": 100.0,
        "role": "follower",
        "term": 7,
        "leader_id": 2,
        "voted_for": None,
        "commit_index": 5,
        "applied_index": 5,
        "last_log_index": 6,
        "first_log_index": 1,
        "members": MEMBERS,
        "voters": (1, 2, 3),
        "match": ((2, 6),),
        "rules": NEWEST,
        **changes,
    }
    return NodeStatus(**fields)  # type: ignore[arg-type]


def answer(site: Site, target: str, method: str = "GET", certificate: str = "", **headers: str) -> Page:
    """Return the site's response, without a socket."""
    given = {name.replace("_", "-"): value for name, value in headers.items() if value}
    return Application(site).answer(HttpRequest(method, target, given, certificate_user=certificate))


def worker(reply: Callable[[Arguments], Reply]) -> Callable[[Request], bool]:
    """Return a `submit` that answers each command at once."""

    def submit(request: Request) -> bool:
        request.reply([*map(reply, request.commands)])
        return True

    return submit


def get(server: HttpServer, path: str = "/health/live") -> tuple[int, bytes]:
    """The code and the body, over a connection of its own."""
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=10)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()
