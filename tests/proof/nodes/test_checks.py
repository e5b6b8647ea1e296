"""Real nodes test real services on loopback, and pay for them."""

from __future__ import annotations

import os
import signal
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from super_node.raft.security.certificates import node_name
from super_node.remote.link import fields
from tests.support import servers
from tests.support.certificates import Authority
from tests.support.cluster import PROGRAM, Cluster, running
from tests.support.followers import history
from tests.support.ledger import interval
from tests.support.services import WELL, page, service
from tests.support.usage import checkers_of, usage_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
REWARDS = {"interval_ms": 800, "ban_threshold": 1000}


def comes_to(cluster: Cluster, name: str, outcome: str, *seen: str) -> dict[str, Any]:
    """FOLLOWER INFO, once a turn that opens from now on has ended so, and `why` has these words."""
    leader = cluster.leader()
    now = interval(cluster, leader)["interval"]

    def so() -> dict[str, Any]:
        info = fields(cluster.execute(leader, "FOLLOWER", "INFO", name))
        assert info["outcomes"] and info["outcomes"][0][0] > now and info["outcomes"][0][1] == outcome, info
        assert all(words in info["why"] for words in seen), info["why"]
        return info

    return eventually(so, f"a turn of {name} that is {outcome}")


def checkers(cluster: Cluster) -> list[int]:
    return [pid for node in cluster.alive() for pid in checkers_of(cluster.processes[node].pid)]


def test_services_are_paid_through_the_loss_of_children_and_leader(tmp_path: Path) -> None:
    tls = Authority(tmp_path / "ca").files("web", node_name("web", 1))
    with (
        service() as web,
        service(tls=tls) as secure,
        running(tmp_path, rewards=REWARDS, checks={"networks": ["127.0.0.1"], "ca": str(tls.ca)}) as cluster,
    ):
        interval(cluster, 1)
        assert not checkers(cluster)
        checks = {
            "http": (web.url(), "TEXT", "is well"),
            "https": (secure.url("https", "localhost"), "CERT", 30),
            "tcp": (web.url("tcp"),),
        }
        for name, words in checks.items():
            cluster.execute(1, "FOLLOWER", "CHECK", name, *words)
        assert all(int(comes_to(cluster, name, "hit")["earned"]) > 0 for name in checks)

        for pid in eventually(lambda: len(found := checkers(cluster)) == 3 and found):
            os.kill(pid, signal.SIGKILL)
        comes_to(cluster, "https", "hit")
        assert all("the process that probes services is lost" in cluster.log_of(n) for n in cluster.ids)

        leader = cluster.leader()
        (orphan,) = eventually(lambda: checkers_of(cluster.processes[leader].pid))
        cluster.kill(leader)
        eventually(lambda: not usage_of(orphan).rss_mb, "the child ending with its node")
        for name in checks:
            comes_to(cluster, name, "hit")
            assert "missed" not in [row[0] for row in history(cluster, cluster.leader(), name).values()]

        web.answer = page(status=503)
        assert int(comes_to(cluster, "http", "missed", "503")["penalties"]) > 0
        web.answer = WELL
        comes_to(cluster, "http", "hit", "200")
        cluster.agree()
        children, living = checkers(cluster), cluster.alive()
        cluster.kill(*living, sig=signal.SIGTERM)
        assert [cluster.exit_code(n) for n in living] == [0, 0]
        assert not any(Path(f"/proc/{pid}").exists() for pid in children)


@pytest.mark.needs_tool("dnsmasq")
def test_a_service_with_several_checks_is_paid_once_and_its_failed_check_is_named(tmp_path: Path) -> None:
    tls, reply = Authority(tmp_path / "ca").files("web", node_name("web", 1)), ['{"peers": 9}']
    settings = {"networks": ["127.0.0.1"], "ca": str(tls.ca)}
    with (
        servers.websockets(lambda it: [it.send(reply[0]) for _ in it], tls) as ws,
        servers.grpcio({"": True}, tls=tls) as grpc,
        servers.aiosmtpd(tls) as mail,
        ExitStack() as name_server,
        running(tmp_path, rewards=REWARDS | {"interval_ms": 3000}, checks=settings) as cluster,
    ):
        dns = name_server.enter_context(servers.dnsmasq("--host-record=hub.test,10.0.0.1"))
        checks = (
            f"grpcs://localhost:{grpc} AND wss://localhost CONNECT 127.0.0.1:{ws} SEND hi JSON peers >= 5 "
            f"AND starttls://localhost:{mail} CERT 7 AND dns://127.0.0.1:{dns}/hub.test TEXT 10.0.0.1"
        )
        interval(cluster, 1)
        cluster.execute(1, "FOLLOWER", "CHECK", "hub", *checks.split())
        assert comes_to(cluster, "hub", "hit", "4 checks")["outcomes"][0][2] == 10
        cluster.kill(cluster.leader())
        comes_to(cluster, "hub", "hit")
        name_server.close()
        comes_to(cluster, "hub", "missed", "check 4 (dns://", "refused")
        reply[0] = '{"peers": 2}'
        info = comes_to(cluster, "hub", "missed", "check 2 (wss://", "JSON peers >= 5")
        assert "://" in fields(info["outages"][0])["reason"]
        cluster.agree()


def test_a_node_that_may_not_dial_the_address_is_outvoted(tmp_path: Path) -> None:
    with service() as web, running(tmp_path, rewards=REWARDS, checks={"networks": ["127.0.0.1"]}) as cluster:
        cluster.kill(3)
        cluster.start(3, program=("env", "SUPER_NODE_CHECKS__NETWORKS=[public]", *PROGRAM))
        cluster.ready(3)
        interval(cluster, 1)
        cluster.execute(1, "FOLLOWER", "CHECK", "web", web.url())
        for _ in range(3):
            comes_to(cluster, "web", "hit", "checks.networks")
        (line,) = (each for each in cluster.log_of(3).splitlines() if "checks.networks" in each)
        assert "web is not probed" in line and "127.0.0.1" in line
