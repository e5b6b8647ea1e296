"""The sheets of docs/guides/networks.md, exactly as typed, on a real node against mocks.

The scenario runs in its own network and mount namespaces, where the guide's hosts and addresses are local.
nginx serves the HTTP replies, and terminates TLS for websockets and grpcio.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from super_node.raft.security.authority import make_ca, make_certificate
from tests.cli.fleet.fleet_support import guide_sheets
from tests.support import servers
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.waiting import eventually

HOSTS = [
    f"{each}.example"
    for each in ("eth.ann", "eth.bob", "eth.cem", "eth.dee", "rpc.ann", "rest.ann", "grpc.ann")
]
IBP_HOSTS = ["rpc.ibp.example", "polkadot.dotters.example"]  # they do not resolve: only CONNECT reaches them
ADDRESSES = ["192.0.2.7", "10.20.0.1", "10.20.0.2", "10.20.0.53"]
GENESIS = "0x91b171bb158e2d3848fa23a9f1c25182fb8e20313b2c1eb49219da7a70ce90c3"
HEIGHT = 21_000_000
# A part of each service's reason, once the mocks fail. "": it is up.
REASONS = {
    "eth-ann": "@.id==2",
    "eth-bob": "behind",
    "eth-cem": "old",
    "eth-dee": "",
    "hub-ann": "grpc",
    "dot-bob": "isSyncing",
    "roof": "ping",
    "tower": "503",
    "resolver": "10.20.0.80",
}


@pytest.mark.timeout(300)
@pytest.mark.needs_tool("nginx")
@pytest.mark.needs_tool("dnsmasq")
@pytest.mark.needs_tool("ip")
def test_the_sheets_find_healthy_services_up_and_failing_services_down(tmp_path: Path) -> None:
    # With its own process ids, the namespace leaves no server behind.
    unshare = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child"]
    if subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("this user cannot create namespaces")
    code = f"import {__name__} as it; it.scenario(it.Path({str(tmp_path)!r}))"
    subprocess.run([*unshare, sys.executable, "-c", code], cwd=ROOT, check=True, timeout=240)


def block(lag: int = 0, age_s: int = 0) -> dict[str, str]:
    return {"number": hex(HEIGHT - lag), "timestamp": hex(int(time.time()) - age_s)}


def http_replies(failing: bool) -> dict[str, object]:
    now = time.strftime("%Y-%m-%dT%H:%M:%S.237599298Z", time.gmtime())
    sync = {"latest_block_height": str(HEIGHT), "latest_block_time": now, "catching_up": False}
    results = {
        "eth.ann.example/": block(),
        "eth.bob.example/": block(lag=50 if failing else 2),
        "eth.cem.example/": block(age_s=600 * failing),
        "eth.dee.example/": block(),
        "rpc.ann.example/status": {"node_info": {"network": "cosmoshub-4"}, "sync_info": sync},
    }
    header = {"chain_id": "cosmoshub-4", "height": str(HEIGHT), "time": now}
    return {
        **{url: {"jsonrpc": "2.0", "id": 1, "result": each} for url, each in results.items()},
        "rest.ann.example/cosmos/base/tendermint/v1beta1/blocks/latest": {"block": {"header": header}},
    }


@contextmanager
def mocks(folder: Path, *, failing: bool) -> Iterator[None]:
    def json_rpc(connection: Any) -> None:
        for call in map(json.loads, connection):
            result = {
                ("eth_getBlockByNumber", "latest", False): block(),
                ("eth_chainId",): "0x89" if failing else "0x1",
                ("system_chain",): "Polkadot",
                ("chain_getBlockHash", 0): GENESIS,
                ("system_health",): {"peers": 40, "isSyncing": failing, "shouldHavePeers": True},
            }[(call["method"], *call["params"])]
            connection.send(json.dumps({"jsonrpc": "2.0", "id": call["id"], "result": result}))

    node_info = b"\x0a\x0d\x22\x0b" + (
        b"cosmoshub-3" if failing else b"cosmoshub-4"
    )  # default_node_info.network
    methods = {"cosmos.base.tendermint.v1beta1.Service/GetNodeInfo": lambda *_: node_info}
    replies = "".join(
        f"if ($url = {url}) {{ return 200 '{json.dumps(each)}'; }}"
        for url, each in http_replies(failing).items()
    )
    with ExitStack() as stack:
        ws = stack.enter_context(servers.websockets(json_rpc))
        grpc = stack.enter_context(servers.grpcio(methods=methods))
        server = f"""
            listen ADDRESS; listen 443 ssl http2; ssl_certificate site.pem; ssl_certificate_key site.key;
            set $url $host$uri; set $call $request_method$content_type;
            if ($call ~ ^POST(?!application/(json|grpc))) {{ return 415; }}
            if ($host = 10.20.0.2) {{ return {503 if failing else 401}; }}
            {replies}
            location /cosmos. {{ grpc_pass 127.0.0.1:{grpc}; }}
            location / {{
                proxy_pass http://127.0.0.1:{ws}; proxy_http_version 1.1;
                proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
            }}"""
        stack.enter_context(servers.nginx(folder, server))
        record = f"--host-record=wiki.mesh.example,10.20.0.{8 if failing else 80}"
        stack.enter_context(servers.dnsmasq("--listen-address=10.20.0.53", record, port=53))
        yield


def fleet(cluster: Cluster, *words: str) -> Any:
    command = [*PROGRAM, "fleet", *words, "--json", "--config", str(cluster.config)]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout)


def wait_for(cluster: Cluster, reasons: dict[str, str]) -> None:
    def listed() -> bool:
        found = {
            each["name"]: (each["health"], each["why"] or "") for each in fleet(cluster, "list")["followers"]
        }
        assert all(
            found[name][0] == ("down" if part else "up") and part in found[name][1]
            for name, part in reasons.items()
        ), found
        return found.keys() == reasons.keys()

    eventually(listed, "the health of all services", 60)


def ip(words: str) -> None:
    subprocess.run(["ip", *words.split()], check=True)


def scenario(folder: Path) -> None:
    assert os.getpid() == 1, "this changes the network, so it needs its own namespaces"
    ip("link set lo up")
    for address in ADDRESSES:
        ip(f"address add {address}/32 dev lo")
    Path("/proc/sys/net/ipv4/ping_group_range").write_text(f"{os.getgid()} {os.getgid()}")
    (folder / "hosts").write_text(f"127.0.0.1 localhost {' '.join(HOSTS)}\n")
    subprocess.run(["mount", "--bind", folder / "hosts", "/etc/hosts"], check=True)
    make_ca(folder, "mocks")
    make_certificate(folder, "site", "urn:mocks", HOSTS + IBP_HOSTS)
    checks = {"networks": ["127.0.0.1", "192.0.2.7", "10.20.0.0/16"], "ca": str(folder / "ca.pem")}
    for failing in (False, True):  # on a new node, because an outage keeps its first reason
        (home := folder / f"failing-{failing}").mkdir()
        if failing:
            ip("address del 10.20.0.1/32 dev lo")
            ip("link add mesh up type veth peer name void")
            ip("link set void up")
            ip("route add 10.20.0.1 dev mesh")
        with (
            mocks(folder, failing=failing),
            running(home, 1, checks=checks, rewards={"interval_ms": 4000}) as cluster,
        ):
            for kind, text in guide_sheets():
                (file := folder / f"fleet.{kind}").write_text(text)
                applied = fleet(cluster, "apply", str(file))
                assert applied["applied"], applied
            wait_for(cluster, REASONS if failing else dict.fromkeys(REASONS, ""))
            result = "failed" if failing else "passed"
            eventually(lambda it=result: fleet(cluster, "test", "hub-ann")["result"] == it, result)
