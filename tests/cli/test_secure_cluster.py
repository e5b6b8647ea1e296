"""Operators' commands against a cluster with TLS and users: nobody locks himself out, and each refusal says
which key of config.yaml mends it."""

from __future__ import annotations

import http.client
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import redis
from msgspec.structs import replace

import super_node
from super_node.demo.protection import MONITOR
from super_node.raft.security.authority import make_ca, make_certificate
from super_node.raft.security.certificates import client_name, node_name
from super_node.raft.settings import ConfigError
from super_node.remote.link import OPEN, login_options
from super_node.remote.reports import ask_node
from super_node.runtime.rules import NEWEST
from super_node.settings import LoginSettings, SecuritySettings, load_settings
from tests.support.cluster import NAME, ROOT, Cluster, running
from tests.support.services import page, service
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    raft = {"election_timeout_ms": [1000, 2000]}
    checks = {"networks": ["127.0.0.1"]}
    with running(tmp_path_factory.mktemp("secure"), secure=True, raft=raft, checks=checks) as cluster:
        cluster.leader()
        yield cluster


def run(capsys: pytest.CaptureFixture[str], cluster: Cluster, *words: str) -> tuple[int, Any]:
    """A command's exit code, and what its --json said."""
    code = super_node.main([*words, "--json", "--config", str(cluster.config)])
    captured = capsys.readouterr()
    assert captured.out, captured.err
    return code, json.loads(captured.out)


def problem(cluster: Cluster, security: SecuritySettings) -> str | None:
    """Why node 1 gives no RAFT INFO to who comes with these settings."""
    return ask_node(load_settings(cluster.config, {}).member(1), security, timeout_s=10).problem


def test_status_logs_in_as_the_settings_say(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    code, told = run(capsys, cluster, "status")
    notes = [note for note in told["notes"] if not note.startswith("MongoDB is unreachable")]  # there is none
    assert (code, told["healthy"], notes) == (0, True, [])


def test_status_loads_no_slow_module(cluster: Cluster) -> None:
    code = "import sys, super_node; assert super_node.main() == 0; print(*sys.modules, file=sys.stderr)"
    command = [sys.executable, "-c", code, "status", "--config", str(cluster.config)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    assert "leader: node" in done.stdout
    slow = {"asyncio", "cryptography", "flask", "jinja2", "pymongo", "redis", "rich"}
    slow |= {f"super_node.{name}" for name in ("clients", "ledger.money", "machine")}
    slow |= {f"super_node.raft.{name}" for name in ("adapter", "core", "node", "peers", "storage", "worker")}
    slow |= {f"super_node.raft.{name}" for name in ("calls", "client_service", "machine", "values")}
    assert slow & set(done.stderr.split()) == set()


def test_a_client_also_trusts_the_cas_of_the_system(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert cluster.protection is not None
    own = cluster.security
    login = LoginSettings(user=MONITOR, secret=cluster.protection.secret)
    make_ca(tmp_path, NAME)
    other = replace(own, login=login, tls=replace(own.tls, ca=str(tmp_path / "ca.pem")))
    assert "cannot be verified" in (problem(cluster, other) or "")
    monkeypatch.setenv("SSL_CERT_FILE", str(own.tls.ca))
    assert problem(cluster, other) == problem(cluster, replace(own, login=login))


def test_cli_logs_in_by_certificate_or_secret(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert cluster.protection is not None
    words = ["cli", "--config", str(cluster.config), "ACL", "WHOAMI"]
    assert (super_node.main(words), capsys.readouterr().out) == (0, "admin\n")
    monkeypatch.setenv("SUPER_NODE_SECURITY__LOGIN__USER", MONITOR)
    monkeypatch.setenv("SUPER_NODE_SECURITY__LOGIN__SECRET", cluster.protection.secret)
    assert super_node.main([*words[:3], "CLIENT", "INFO"]) == 0
    assert f"user={MONITOR}" in capsys.readouterr().out
    monkeypatch.setenv("SUPER_NODE_SECURITY__LOGIN__SECRET", "wrong")
    assert super_node.main([*words[:3], "--node", "2", "PING"]) == 1
    assert "rejects security.login" in capsys.readouterr().err


def test_each_refusal_names_the_key_that_mends_it(cluster: Cluster, tmp_path: Path) -> None:
    assert cluster.protection is not None
    security, monitor = cluster.security, LoginSettings(user=MONITOR, secret=cluster.protection.secret)
    assert problem(cluster, replace(security, login=monitor)) is None
    wrong = replace(security, login=LoginSettings(user=MONITOR, secret="0" * 64))
    make_ca(tmp_path, "another")
    foreign = replace(security, login=monitor, tls=replace(security.tls, ca=str(tmp_path / "ca.pem")))
    (tmp_path / "no-ca").write_text("nonsense")
    spoiled = replace(security, login=monitor, tls=replace(security.tls, ca=str(tmp_path / "no-ca")))
    for settings, key in (
        (OPEN, "set security.client_tls to true"),
        (
            replace(security, login=LoginSettings()),
            "requires a login: set security.login",
        ),
        (wrong, f"rejects security.login: the password is wrong, or the user {MONITOR}"),
        (cluster.protection.of("w-1"), "NOPERM this user has no permissions to run the 'raft|info' command"),
        (foreign, "cannot be verified with security.tls.ca"),
    ):
        told = str(problem(cluster, settings))
        assert key in told
        assert "0000" not in told
    assert "no-ca contains no usable certificate" in str(problem(cluster, spoiled))
    with pytest.raises(ConfigError, match=r"login\.user: requires .*client-nobody\.pem.*certs client nobody"):
        problem(cluster, cluster.protection.of("nobody"))


@pytest.mark.parametrize(
    ("name", "own_ca", "age_days", "says"),
    [
        (client_name("before", "admin"), True, 0, "is for client admin of cluster 'before'"),
        (node_name(NAME, 1), True, 0, "is for node 1 of"),
        (client_name(NAME, "admin"), False, 0, "a CA that is not in"),
        (client_name(NAME, "admin"), True, 1000, "not now"),
    ],
)
def test_a_wrong_certificate_of_a_client_is_told_as_what_it_is(
    cluster: Cluster, tmp_path: Path, name: str, own_ca: bool, age_days: int, says: str
) -> None:
    make_ca(tmp_path, NAME)
    for file in ("ca.pem", "ca.key") if own_ca else ():
        shutil.copy(cluster.directory / "certs" / file, tmp_path)
    make_certificate(tmp_path, "client-admin", name, now=datetime.now(UTC) - timedelta(days=age_days))
    ca = shutil.copy(cluster.directory / "certs" / "ca.pem", tmp_path)
    told = str(problem(cluster, replace(cluster.security, tls=replace(cluster.security.tls, ca=ca))))
    assert says in told and "client-admin.pem" in told and "certs client admin" in told


def test_a_certificate_for_another_host_is_told_with_its_cure(cluster: Cluster) -> None:
    moved = replace(load_settings(cluster.config, {}).member(1), host="127.1")
    told = str(ask_node(moved, cluster.security, timeout_s=10).problem)
    assert "not valid for the host" in told and "certs node 1" in told


def test_the_treasurer_of_the_manual_pays(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert cluster.protection is not None
    (line,) = re.findall(r"`(treasurer on .*)`", (ROOT / "docs/operating/users.md").read_text())
    users, secret = Path(cluster.security.users_file), "a-secret-for-the-treasurer"
    with users.open("a") as file:
        file.write(f"user {line} >{secret}\n".replace("\\|", "|"))
    for node in cluster.ids:
        cluster.client(node).execute_command("ACL", "LOAD")
    eventually(lambda: cluster.info(1)["rules"] == str(NEWEST), "the newest rules")
    monkeypatch.setenv("SUPER_NODE_SECURITY__LOGIN__USER", "treasurer")
    monkeypatch.setenv("SUPER_NODE_SECURITY__LOGIN__SECRET", secret)
    for words, state in (
        (["x", "--dry-run"], "dry run"), (["x"], "new"), (["x", "--undo"], "undone"),
        (["y", "--no-members"], "new"), (["y", "--paid"], "paid"),
    ):  # fmt: skip
        code, told = run(capsys, cluster, "payout", *words)
        assert (code, told["state"]) == (0, state)
    states = [each["state"] for each in run(capsys, cluster, "payouts")[1]["payouts"]]
    assert states == ["paid", "undone"]


def test_fleet_test_has_every_node_probe_and_keeps_secrets(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    with service(page(b"private words")) as web:
        words = ("fleet", "test", web.url(), "HEADER", "X-Key", "s3cret", "TEXT")
        code, told = run(capsys, cluster, *words, "private")
        assert (code, told["result"]) == (0, "passed")
        assert [(it["node"], it["passed"], it["saw"]) for it in told["nodes"]] == [
            (node, True, "200") for node in cluster.ids
        ]
        assert [b"X-Key: s3cret" in each for each in web.requests] == [True] * 3

        check = ("CHECK", web.url(path="/named"), "HEADER", "X-Key", "s3cret")
        cluster.execute(1, "FOLLOWER", "SET", "roof", "ENROLL", "NAME", "Town Hall roof", *check)
        code, told = run(capsys, cluster, "fleet", "test", "town hall roof")
        cluster.execute(1, "FOLLOWER", "RETIRE", "roof")
        assert (code, told["follower"], [it["passed"] for it in told["nodes"]]) == (0, "roof", [True] * 3)
        assert sum(b"/named" in each and b"X-Key: s3cret" in each for each in web.requests) >= 3

        web.answer = lambda sock: sock.recv(1)  # each probe takes long enough for the slow log
        assert super_node.main([*words, "private", "--config", str(cluster.config)]) == 1
        shown = capsys.readouterr().out
        assert shown.count("no answer to the HTTP request") == 3 and "Failed" in shown
    for node in cluster.ids:
        slow_log = str(cluster.execute(node, "SLOWLOG", "GET", -1))
        assert "FLEET" not in slow_log and "s3cret" not in shown + cluster.log_of(node)


def test_a_fleet_file_is_applied_listed_and_exported(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    sheet, exported = tmp_path / "fleet.csv", tmp_path / "fleet.xlsx"
    sheet.write_text("name;owner;size\ncafé-müller;Jörg Weiß;2\n", encoding="utf-8")
    assert run(capsys, cluster, "fleet", "apply", str(sheet))[1]["applied"]
    (listed,) = run(capsys, cluster, "fleet", "list", "--owner", "Jörg Weiß")[1]["followers"]
    assert (listed["name"], listed["weight"]) == ("café-müller", 2)
    assert super_node.main(["fleet", "export", str(exported), "--config", str(cluster.config)]) == 0
    capsys.readouterr()
    code, plan = run(capsys, cluster, "fleet", "apply", str(exported), "--prune")
    assert (code, plan["changes"]) == (0, [])


def test_a_backup(cluster: Cluster, capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    assert run(capsys, cluster, "backup", str(tmp_path / "file"))[0] == 0
    assert super_node.main(["verify", str(tmp_path / "file")]) == 0


def test_the_reference_follower_speaks_for_itself_alone(cluster: Cluster, tmp_path: Path) -> None:
    """On a machine that has its certificate and ca.pem, and no config.yaml."""
    assert cluster.protection is not None
    nodes = ",".join(f"127.0.0.1:{port}" for port in cluster.client_ports.values())
    for file in ("ca.pem", "client-w-1.pem", "client-w-1.key"):
        shutil.copy(cluster.directory / "certs" / file, tmp_path)
    security = {"CLIENT_TLS": "true", "TLS__CA": "ca.pem", "LOGIN__USER": "w-1"}
    environ = os.environ | {f"SUPER_NODE_SECURITY__{key}": value for key, value in security.items()}
    command = [sys.executable, str(ROOT / "super_node.py"), "follower", "--id", "w-1", "--connect", nodes]
    follower = subprocess.Popen(command, cwd=tmp_path, env=environ)
    try:
        eventually(lambda: cluster.execute(1, "REWARD", "BALANCE", "w-1") > 0, "a reward")
        with redis.Redis(
            port=cluster.client_ports[1], **login_options(cluster.protection.of("w-1"))
        ) as itself:
            assert itself.execute_command("FOLLOWER", "INFO", "w-1")
            with pytest.raises(redis.exceptions.NoPermissionError):
                itself.execute_command("FOLLOWER", "JOIN", "w-2", "1.0")
    finally:
        follower.send_signal(signal.SIGTERM)
        assert follower.wait(30) == 0


def test_an_owner_sees_its_page_alone_with_what_it_was_given(cluster: Cluster, tmp_path: Path) -> None:
    """tests/proof/nodes/test_owner.py does it with a browser."""
    certs = cluster.directory / "certs"
    for file in ("ca.pem", "ca.key"):
        shutil.copy(certs / file, tmp_path)
    assert (
        super_node.main(["certs", "client", "w-2", "--dir", str(tmp_path), "--config", str(cluster.config)])
        == 0
    )
    context = ssl.create_default_context(cafile=str(tmp_path / "ca.pem"))
    context.load_cert_chain(tmp_path / "client-w-2.pem", tmp_path / "client-w-2.key")
    port = cluster.addresses[1]["http_port"]
    node = http.client.HTTPSConnection("127.0.0.1", port, timeout=10, context=context)
    for path, code in (("/f/w-2", 200), ("/f/w-1", 403), ("/api/v1/turns/w-1", 403)):
        node.request("GET", path)
        answer = node.getresponse()
        assert (answer.status, len(answer.read()) > 0) == (code, True), path
    node.close()


def test_status_says_when_the_users_files_differ(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    users = cluster.directory / "users.acl"
    users.write_text(users.read_text() + "user new on ~new:* +@read\n")
    cluster.execute(2, "ACL", "LOAD")

    def notes() -> str:
        return "".join(run(capsys, cluster, "status")[1]["notes"])

    eventually(lambda: "users_file differs between nodes 1, 3 / 2" in notes(), "the note")
    for node in (1, 3):
        cluster.kill(node, sig=signal.SIGHUP)
    eventually(lambda: "users_file" not in notes(), "no such note any more")


@pytest.mark.proof
def test_replace(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.kill(3, sig=signal.SIGTERM)
    shutil.rmtree(cluster.data(3))
    assert run(capsys, cluster, "replace", "--id", "3")[0] == 0
    cluster.start(3)
    eventually(lambda: cluster.info(3)["voters"] == "1,2,3", "its vote")
