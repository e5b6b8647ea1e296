"""The cluster's users on real processes with TLS: certificates, lost quorums, snapshots, backups, and the way
from `follower-access` to a follower that is paid."""

from __future__ import annotations

import hashlib
import json
import re
import shlex
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect, sync_playwright

import super_node
from super_node.follower import access_file
from super_node.raft.security.authority import make_certificate
from super_node.raft.security.certificates import client_name
from super_node.runtime.rules import NEWEST
from tests.conftest import require_tool
from tests.proof.nodes.test_disk import FULL, fill, follow, small_disk
from tests.proof.nodes.test_installs import STEADY, outrun
from tests.support.asking import Arguments, pack, read_replies, word
from tests.support.cluster import NAME, ROOT, Cluster, running
from tests.support.installs import installs, last_of_log
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
SECRET = "a-secret-of-some-length"
EVERYTHING = ("on", f">{SECRET}", "~*", "&*", "+@all")


def with_rules(cluster: Cluster) -> None:
    eventually(lambda: all(cluster.info(n)["rules"] == str(NEWEST) for n in cluster.alive()), "the rules", 20)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with running(tmp_path, secure=True, rewards={"interval_ms": 500}) as made:
        with_rules(made)
        yield made


def dial(cluster: Cluster, node: int, certificate: str = "", port: str = "client_port") -> ssl.SSLSocket:
    certs = cluster.directory / "certs"
    context = ssl.create_default_context(cafile=certs / "ca.pem")
    if certificate:
        context.load_cert_chain(certs / f"client-{certificate}.pem", certs / f"client-{certificate}.key")
    sock = socket.create_connection(("127.0.0.1", cluster.addresses[node][port]), 10)
    return context.wrap_socket(sock, server_hostname="127.0.0.1")


def say(cluster: Cluster, node: int, *commands: Arguments, certificate: str = "") -> list[Any]:
    with dial(cluster, node, certificate) as sock:
        sock.sendall(pack(*commands))
        return read_replies(sock, len(commands))


def login(cluster: Cluster, node: int, user: str) -> str:
    return word(say(cluster, node, ("AUTH", user, SECRET))[0])


def status_page(cluster: Cluster, node: int, certificate: str) -> int:
    with dial(cluster, node, certificate, "http_port") as sock:
        sock.sendall(b"GET /status HTTP/1.0\r\n\r\n")
        return int(sock.recv(100).split()[1])


def test_a_certificate_logs_a_user_of_the_cluster_in(cluster: Cluster) -> None:
    make_certificate(cluster.directory / "certs", "client-ann", client_name(NAME, "ann"))
    assert word(say(cluster, 2, ("PING",), certificate="ann")[0]) == "NOAUTH"
    cluster.execute(1, "ACL", "SETUSER", "ann", "on", "~*", "+@all")
    for node in cluster.ids:
        said = [("SET", "a", "x" * 200_000), ("RESET",), ("ACL", "WHOAMI")]
        assert say(cluster, node, *said, certificate="ann") == [b"OK", b"RESET", b"ann"]
        assert status_page(cluster, node, "ann") == 200
    cluster.execute(1, "ACL", "DELUSER", "ann")
    for node in cluster.ids:
        assert word(say(cluster, node, ("GET", "a"), certificate="ann")[0]) == "NOAUTH"
        assert status_page(cluster, node, "ann") == 401


def test_a_node_that_has_missed_a_deletion_lets_only_the_files_users_in(cluster: Cluster) -> None:
    make_certificate(cluster.directory / "certs", "client-ann", client_name(NAME, "ann"))
    for name in ("ann", "bob"):
        cluster.execute(1, "ACL", "SETUSER", name, *EVERYTHING)
    assert login(cluster, 3, "ann") == "ok"
    cluster.execute(3, "RAFT", "SNAPSHOT")
    cluster.kill(3)
    cluster.execute(cluster.leader(), "ACL", "DELUSER", "ann", idempotent=True)
    cluster.kill(1, 2)
    cluster.start(3)
    cluster.ready(3)
    assert "ann" in cluster.execute(3, "ACL", "USERS"), "as far as it knows"
    assert login(cluster, 3, "ann") == "CLUSTERDOWN"
    assert word(say(cluster, 3, ("INFO",), certificate="ann")[0]) == "CLUSTERDOWN"
    assert status_page(cluster, 3, "ann") == 503
    assert cluster.protection is not None
    assert say(cluster, 3, ("AUTH", "monitor", cluster.protection.secret), certificate="ann") == [b"OK"]
    cluster.start(1, 2)
    seen: list[str] = []
    eventually(lambda: seen.append(login(cluster, 3, "ann")) or seen[-1] == "WRONGPASS", "the refusal", 30)  # type: ignore[func-returns-value]
    assert "ok" not in seen
    assert login(cluster, 3, "bob") == "ok"


def test_clients_go_on_from_a_node_whose_disk_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with (
        small_disk(tmp_path / "data" / "node-1", "20m"),
        running(tmp_path, secure=True, allowed=FULL, rewards={"interval_ms": 500}) as cluster,
    ):
        with_rules(cluster)
        leader, config = follow(cluster, 1), ("--config", str(cluster.config))
        give, file = ["follower-access", "w-9", "--dir", str(tmp_path), *config], tmp_path / "w-9.access"
        make_certificate(tmp_path / "certs", "client-ann", client_name(NAME, "ann"))
        cluster.execute(leader, "ACL", "SETUSER", "ann", *EVERYTHING)
        fill(cluster, leader, 1)
        assert super_node.main(give) == 0
        old = access_file.read(file)[3].login.secret or ""
        assert login(cluster, 1, "ann") == "CLUSTERDOWN"
        assert super_node.main([*give, "--new-secret"]) == 0
        assert word(say(cluster, leader, ("AUTH", "w-9", old))[0]) == "WRONGPASS"
        with subprocess.Popen([sys.executable, str(ROOT / "super_node.py"), "follower", file]) as follower:
            try:
                for key, value in (("USER", "ann"), ("SECRET", SECRET)):  # by certificate, then by secret
                    monkeypatch.setenv(f"SUPER_NODE_SECURITY__LOGIN__{key}", value)
                    assert super_node.main(["cli", *config, "DBSIZE"]) == 0
                eventually(lambda: cluster.execute(leader, "REWARD", "BALANCE", "w-9") > 0, "points", 30)
            finally:
                follower.kill()


def test_each_write_of_a_user_counts_once_while_leaders_change(cluster: Cluster) -> None:
    cluster.execute(1, "ACL", "SETUSER", "ann", *EVERYTHING)
    counted, done = dict.fromkeys(cluster.ids, 0), threading.Event()

    def count(node: int) -> None:
        while not done.is_set():
            once = ("ONCE", f"s{node}", counted[node] + 1, "INCR", f"n{node}")
            replies = say(cluster, node, ("AUTH", "ann", SECRET), once, ("GET", f"n{node}"))
            failures = [each for each in map(word, replies) if each != "ok"]
            assert not failures or failures[0] in ("CLUSTERDOWN", "INDETERMINATE"), replies
            if not failures:
                counted[node] += 1
                assert replies[1:] == [counted[node], b"%d" % counted[node]]

    def all_go_on(nodes: list[int]) -> None:
        before = dict(counted)
        eventually(lambda: all(counted[n] > before[n] + 20 for n in nodes), "more writes", 20)

    leader, others = cluster.leader(), cluster.followers()
    with ThreadPoolExecutor() as pool:
        counting = [pool.submit(count, node) for node in others]
        try:
            all_go_on(others)
            cluster.kill(leader)
            all_go_on(others)
            cluster.start(leader)
            cluster.ready(leader)
            follow(cluster, cluster.leader())
            all_go_on(others)
        finally:
            done.set()
            for each in counting:
                each.result()
    cluster.agree()


def test_an_installed_snapshot_brings_users_and_ends_deleted_ones(tmp_path: Path) -> None:
    with running(tmp_path, secure=True, **STEADY) as cluster:
        with_rules(cluster)
        leader, late = cluster.leader(), cluster.followers()[0]
        for name in ("ann", "bob"):
            cluster.execute(leader, "ACL", "SETUSER", name, *EVERYTHING)
        with dial(cluster, late) as ann, dial(cluster, late) as bob:
            for sock, name in ((ann, "ann"), (bob, "bob")):
                sock.sendall(pack(("AUTH", name, SECRET)))
                assert read_replies(sock, 1) == [b"OK"]
            cluster.pause(late)
            process = cluster.processes.pop(late)
            try:
                for _ in range(40):  # more than the leader sends to a node that does not answer
                    cluster.execute(leader, "SET", "filler", "x" * 900_000)
                cluster.execute(leader, "ACL", "DELUSER", "ann")
                cluster.execute(leader, "ACL", "SETUSER", "new", *EVERYTHING)
                outrun(cluster, last_of_log(cluster, leader))
            finally:
                cluster.processes[late] = process
                cluster.resume(late)
            eventually(lambda: installs(cluster, late), "an installed snapshot", 30)
            assert ann.recv(100) == b""
            bob.sendall(pack(("SET", "a", "b")))
            assert read_replies(bob, 1) == [b"OK"]
        assert [login(cluster, late, name) for name in ("ann", "new")] == ["WRONGPASS", "ok"]
        cluster.agree()


def test_a_restore_brings_the_users_of_the_backup_and_says_so(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    file, config = str(cluster.directory / "whole.backup"), ("--config", str(cluster.config))
    cluster.execute(1, "ACL", "SETUSER", "ann", *EVERYTHING)
    assert super_node.main(["backup", file, *config]) == 0
    assert super_node.main(["verify", file]) == 0
    assert SECRET.encode() not in Path(file).read_bytes()
    cluster.execute(1, "ACL", "DELUSER", "ann")
    cluster.execute(1, "ACL", "SETUSER", "bob", *EVERYTHING)
    cluster.kill(*cluster.ids)
    shutil.rmtree(cluster.directory / "data")
    capsys.readouterr()
    assert super_node.main(["restore", file, "--backup-only", *config]) == 0
    assert f"cli --config {cluster.config} ACL USERS" in " ".join(capsys.readouterr().out.split())
    cluster.start()
    cluster.ready()
    eventually(lambda: login(cluster, 2, "ann") == "ok", "a login", 20)
    assert login(cluster, 2, "bob") == "WRONGPASS"


@pytest.mark.needs_tool("chromium")
@pytest.mark.needs_tool("curl")
def test_an_owner_needs_nothing_but_the_text(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    home, command = cluster.directory / "home", ["follower-access", "eu:w-9", "--config", str(cluster.config)]
    home.mkdir()
    assert super_node.main(command) == 0
    text = capsys.readouterr().out
    told = dict(line.split(": ") for line in text.splitlines() if ": " in line and line[0] != "#")
    (example,) = [shlex.split(line[1:]) for line in text.splitlines() if line.startswith("#   super-node")]
    (home / example[-1]).write_text(text)
    program = [sys.executable, str(ROOT / "super_node.py"), *example[1:]]
    with subprocess.Popen(program, cwd=home, stderr=subprocess.PIPE, text=True) as follower:
        try:
            eventually(lambda: cluster.execute(1, "REWARD", "BALANCE", "eu:w-9") > 0, "points", 30)
            assert super_node.main(command) == 1, "a second call locks nobody out"
            api, user = told["page"].replace("/f/", "/api/v1/followers/"), f"{told['user']}:{told['secret']}"
            curl = [require_tool("curl"), "-s", "--noproxy", "*", "--cacert", example[-1], "-u", user, api]
            assert json.loads(subprocess.check_output(curl, cwd=home))["state"] == "active"
            with dial(cluster, 1, port="http_port") as sock:
                assert hashlib.sha256(sock.getpeercert(True) or b"").hexdigest() == told["fingerprint"]
            browser_path = require_tool("chromium")
            with sync_playwright() as playwright:
                chromium = playwright.chromium.launch(
                    executable_path=browser_path, args=["--no-sandbox", "--disable-gpu"]
                )
                owner: Any = {"username": told["user"], "password": told["secret"]}
                page = chromium.new_context(ignore_https_errors=True, http_credentials=owner).new_page()
                page.goto(told["page"])
                expect(page.locator("#health")).to_contain_text(re.compile("since|first check"))
                chromium.close()
            assert follower.poll() is None
            assert super_node.main([*command, "--new-secret"]) == 0
            assert "ask its operator for a new file" in follower.communicate(timeout=20)[1]
            assert follower.returncode == 1
        finally:
            follower.kill()
