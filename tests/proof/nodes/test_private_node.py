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


def test_a_closed_page_stays_closed_on_a_node_that_starts_without_a_leader(tmp_path: Path) -> None:
    # The first SETTINGS SET may overtake the leader's own update, which the leader then repeats.
    with running(tmp_path, allowed=["the settings have changed in the meantime"]) as cluster:
        cluster.execute(1, "SETTINGS", "SET", "web.public", "true")
        eventually(lambda: get(cluster, 1, "/public")[0] == 200, "the status page", 30)
        cluster.execute(1, "RAFT", "SNAPSHOT")
        eventually(lambda: int(cluster.info(1)["snapshot_index"]), "the snapshot", 30)
        cluster.execute(1, "SETTINGS", "SET", "web.public", "false")
        eventually(lambda: get(cluster, 1, "/public")[0] == 404, "the closed page", 30)
        for node in cluster.ids:
            cluster.kill(node)

        cluster.start(1)
        cluster.ready(1)
        for path in ("/public", "/public/feed.atom", "/public/badge/a.svg", "/api/v1/public"):
            assert get(cluster, 1, path)[0] == 503
        cluster.start(2)
        eventually(lambda: get(cluster, 1, "/public")[0] == 404, "the setting from the log", 30)
