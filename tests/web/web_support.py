"""What tests of the HTTP port share: a node's status, and a client."""

from __future__ import annotations

import http.client

from super_node.settings import Member
from super_node.status import NodeStatus
from super_node.web.server import HttpServer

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
        **changes,
    }
    return NodeStatus(**fields)  # type: ignore[arg-type]


def get(server: HttpServer, path: str = "/health/live") -> tuple[int, bytes]:
    """The code and the body, over a connection of its own."""
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=10)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()
