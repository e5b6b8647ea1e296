"""A running cluster gets TLS and users as in docs/operating/tls.md, and stays available."""

from __future__ import annotations

import signal
from pathlib import Path
from typing import Any

import msgspec
import pytest
import redis
import yaml
from msgspec.structs import replace

import super_node
from super_node.demo.protection import protect
from super_node.remote.link import login_options
from super_node.settings import SecuritySettings
from tests.support.cluster import NAME, Cluster, running
from tests.support.waiting import eventually

OPEN_DEFAULT = "user default on nopass ~* &* +@all"


@pytest.mark.process
@pytest.mark.timeout(300)
def test_a_running_cluster_is_switched_over(tmp_path: Path) -> None:
    with running(tmp_path, raft={"election_timeout_ms": [1000, 2000]}) as cluster:
        hosts = dict.fromkeys(cluster.ids, "127.0.0.1")
        security = protect(tmp_path, NAME, hosts, ()).security
        users = tmp_path / "users.acl"
        users.write_text(users.read_text().replace("user default off", OPEN_DEFAULT))

        migrating = replace(security, tls=replace(security.tls, migrating=True))
        restart_all(cluster, migrating, client={})  # whoever comes as before is served
        assert redis.Redis(port=cluster.client_ports[1], **login_options(security)).ping()

        restart_all(cluster, security, client=login_options(security))
        with pytest.raises(redis.RedisError):
            redis.Redis(port=cluster.client_ports[1]).ping()

        stranger = {**login_options(security), "ssl_certfile": None, "ssl_keyfile": None}
        assert redis.Redis(port=cluster.client_ports[1], **stranger).get("step") is not None
        users.write_text(users.read_text().replace(OPEN_DEFAULT, "user default off"))
        cluster.kill(*cluster.ids, sig=signal.SIGHUP)
        for port in cluster.client_ports.values():
            eventually(lambda port=port: refuses(port, stranger), "who has not logged in is refused")  # type: ignore[misc]
        assert super_node.main(["status", "--config", str(cluster.config)]) == 0


def restart_all(cluster: Cluster, security: SecuritySettings, client: dict[str, Any]) -> None:
    """Each node with new settings, one after the other. The two others always take a client's writes, and
    operators see the whole cluster with the settings of that moment."""
    settings = yaml.safe_load(cluster.config.read_text())
    settings["security"] = msgspec.to_builtins(security)
    cluster.config.write_text(yaml.safe_dump(settings))
    for node in cluster.ids:
        cluster.kill(node, sig=signal.SIGTERM)
        others = [port for other, port in cluster.client_ports.items() if other != node]
        eventually(lambda ports=others: [write(port, client) for port in ports], "writes without it", 20)  # type: ignore[misc]
        cluster.start(node)
        eventually(lambda node=node: write(cluster.client_ports[node], client), "writes through it", 60)  # type: ignore[misc]
        eventually(
            lambda: super_node.main(["status", "--config", str(cluster.config)]) == 0, "its status", 20
        )


def write(port: int, client: dict[str, Any]) -> bool:
    with redis.Redis(port=port, socket_timeout=5, **client) as connection:
        return bool(connection.incr("step"))


def refuses(port: int, client: dict[str, Any]) -> bool:
    with redis.Redis(port=port, socket_timeout=5, **client) as connection:
        try:
            connection.get("step")
        except redis.AuthenticationError:
            return True
    return False
