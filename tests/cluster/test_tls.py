"""RaftNode objects in this process that speak TLS with each other."""

from __future__ import annotations

import random
import re
import socket
import ssl
import subprocess
import time
import urllib.request
from pathlib import Path

import msgspec
import pytest
from cryptography import x509

from super_node import RaftNode
from super_node.node import assembly_of
from super_node.raft.security.certificates import node_name
from super_node.raft.settings import TlsSettings
from super_node.settings import Settings, load_settings
from tests.support.certificates import Authority
from tests.support.cluster import NAME, PROGRAM, ROOT, Cluster
from tests.support.nodes import Nodes, through


def with_tls(settings: Settings, directory: Path, *, client_tls: bool = False) -> Settings:
    """Each node has its own certificate in the directory."""
    cert, key = (str(directory / f"node-{{id}}.{ending}") for ending in ("pem", "key"))
    tls = TlsSettings(cert=cert, key=key, ca=str(directory / "ca.pem"))
    security = msgspec.structs.replace(settings.security, tls=tls, client_tls=client_tls)
    return msgspec.structs.replace(settings, security=security)


@pytest.mark.process
def test_a_cluster_agrees_over_tls(tmp_path: Path) -> None:
    nodes = Nodes(tmp_path)
    settings = with_tls(load_settings(nodes.cluster.config, {}), tmp_path / "certs")
    authority = Authority(tmp_path / "certs", settings.cluster.name)
    for n in nodes.by_id:
        authority.node(n)
        nodes.by_id[n] = RaftNode(n, settings=settings, rng=random.Random(n))
    nodes.start()
    try:
        leader, other = nodes.leader(), nodes.others()[0]
        assert through(other, ("SET", "a", "1")) == [b"OK"]
        assert through(leader, ("GET", "a")) == [b"1"]
        for node in nodes.by_id.values():
            assembly_of(node).reload()
        metrics = f"http://127.0.0.1:{leader.member.http_port}/metrics"
        ends = rb'supernode_tls_certificate_expiry_timestamp_seconds\{use="node"\} (\S+)'
        (when,) = re.findall(ends, urllib.request.urlopen(metrics, timeout=10).read())
        assert float(when) > time.time()
    finally:
        nodes.stop()
    assert [node.exit_code for node in nodes.by_id.values()] == [0, 0, 0]


def authority_at(port: int) -> str:
    """Who has signed what a node shows on this port."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 10)) as sock:
        shown = sock.getpeercert(binary_form=True)
    assert shown is not None
    return x509.load_der_x509_certificate(shown).issuer.rfc4514_string()


def test_a_renewed_certificate_on_one_listener_only_clickhouse_89670(tmp_path: Path) -> None:
    """reload() renews it on every port, without a restart."""
    nodes = Nodes(tmp_path, 1)
    settings = with_tls(load_settings(nodes.cluster.config, {}), tmp_path / "certs", client_tls=True)
    Authority(tmp_path / "certs", "old").files("node-1", node_name(NAME, 1))
    Authority(tmp_path / "new", "new").files("node-1", node_name(NAME, 1))
    nodes.by_id[1] = node = RaftNode(1, settings=settings, rng=random.Random(1))
    nodes.start()
    try:
        ports = (node.member.raft_port, node.member.client_port)
        assert [authority_at(port) for port in ports] == ["CN=old CA"] * len(ports)
        for file in (tmp_path / "new").iterdir():
            file.replace(tmp_path / "certs" / file.name)
        assembly_of(node).reload()
        assert [authority_at(port) for port in ports] == ["CN=new CA"] * len(ports)
    finally:
        nodes.stop()


def test_a_node_without_its_certificate_opens_nothing_and_names_the_file(tmp_path: Path) -> None:
    nodes = Nodes(tmp_path)
    settings = with_tls(load_settings(nodes.cluster.config, {}), tmp_path / "certs")
    with pytest.raises(OSError, match=r"security\.tls: .*node-1\.pem"):
        RaftNode(1, settings=settings).start()
    assert not (tmp_path / "data").exists()


@pytest.mark.process
def test_a_certificate_from_before_the_cluster_was_renamed_ends_the_start(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, secure=True, cluster={"name": "renamed"})
    command = [*PROGRAM, "--id", "1", "--config", str(cluster.config)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=20)
    assert done.returncode == 2
    assert f"is for node 1 of cluster '{NAME}'" in done.stderr and "certs node 1" in done.stderr
    assert "Traceback" not in done.stderr and not cluster.data(1).exists()
