"""A cluster whose web.url names a proxy requires a login, also on a node that cannot apply its log."""

from __future__ import annotations

import http.client
from contextlib import closing, suppress
from pathlib import Path

import pytest

from tests.support.cluster import running
from tests.support.services import service
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def status_of(port: int, path: str) -> int | None:
    with suppress(ConnectionError), closing(http.client.HTTPConnection("127.0.0.1", port, timeout=20)) as it:
        it.request("GET", path)
        return it.getresponse().status
    return None


def test_a_restart_without_a_quorum_does_not_open_the_dashboard(tmp_path: Path) -> None:
    with service() as proxy, running(tmp_path, 2, allowed=["the test of web.url"]) as cluster:
        port = cluster.addresses[1]["http_port"]
        assert status_of(port, "/api/v1/fleet") == 200
        cluster.execute(1, "SETTINGS", "SET", "web.url", f'"{proxy.url()}"', idempotent=True)
        eventually((cluster.data(1) / "notifier.json").exists, "the saved URL")
        assert status_of(port, "/api/v1/fleet") == 401

        cluster.kill(1, 2)
        cluster.start(1)
        assert eventually(lambda: status_of(port, "/status"), "the restart") == 401
        assert status_of(port, "/api/v1/fleet") == 401
