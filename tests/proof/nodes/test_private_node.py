"""A node whose file keeps the status page off stays private beside a majority of public nodes."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.support.cluster import PROGRAM, Cluster, running
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

PUBLIC = ("env", "SUPER_NODE_WEB__PUBLIC=true", "SUPER_NODE_WEB__TITLE=Valley", *PROGRAM)


def get(cluster: Cluster, node: int, path: str) -> tuple[int, bytes]:
    with closing(HTTPConnection("127.0.0.1", cluster.addresses[node]["http_port"], timeout=10)) as http:
        http.request("GET", path)
        response = http.getresponse()
        return response.status, response.read()


def test_only_settings_set_opens_a_private_node(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        for node in (1, 2):
            cluster.kill(node)
            cluster.start(node, program=PUBLIC)
            cluster.ready(node)
        eventually(lambda: b"Valley" in get(cluster, 3, "/login")[1], "the majority's title on node 3", 30)

        for path in ("/public", "/public/feed.atom", "/api/v1/public"):
            assert [get(cluster, node, path)[0] == 404 for node in cluster.ids] == [False, False, True]
        assert "`settings set web.public`" in cluster.log_of(3)

        cluster.execute(1, "SETTINGS", "SET", "web.public", "true")
        eventually(lambda: get(cluster, 3, "/public")[0] == 200, "the status page on node 3", 30)
