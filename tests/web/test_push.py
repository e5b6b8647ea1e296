"""/push/TOKEN, its page and `fleet push`, on real nodes with TLS and users."""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from unittest import mock
from urllib.request import Request, urlopen

import msgspec
import pytest

from super_node.cli.main import main
from super_node.commands import RefusedError
from super_node.operations import pushes
from super_node.settings import Settings, WebSettings
from super_node.web.push_receiver import PushReceiver
from tests.conftest import require_tool
from tests.support.services import WELL, page, service
from tests.support.visitors import Network
from tests.support.waiting import eventually
from tests.web.browsing import network


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with network(tmp_path_factory.mktemp("push"), 2, secure=True) as made:
        yield made


@pytest.mark.process
def test_a_service_from_the_sheet_reports_with_the_printed_line(
    net: Network, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def fleet(*words: str, code: int = 0) -> str:
        assert main(["fleet", *words, "--config", str(net.config)]) == code
        return capsys.readouterr().out

    def run(line: str) -> int:
        command, environment = line.partition("; ")[2], {"HOME": str(tmp_path), "PATH": os.environ["PATH"]}
        return subprocess.run(["/bin/sh", "-c", command], env=environment, timeout=90, check=False).returncode

    require_tool("curl")
    shutil.copy(net.settings.security.tls.ca, tmp_path / pushes.CA_FILE)
    (tmp_path / "in.csv").write_text("name,owner\nOld Barn,ann\n")
    fleet("apply", str(tmp_path / "in.csv"))
    line = fleet("push", "old barn", "--every", "5m")
    assert json.loads(fleet("test", "old barn", "--json", code=1))["result"] == "undecided"
    audited = net.cluster.ask("FLEET", "AUDIT")
    fleet("export", str(tmp_path / "out.csv"))
    fleet("apply", str(tmp_path / "out.csv"))
    assert fleet("push", "old barn") == "" and net.cluster.ask("FLEET", "AUDIT") == audited
    assert run(line) == 0 and "5m" in fleet("test", "old barn")
    new = json.loads(fleet("push", "old barn", "--replace", "--json"))
    assert run(line) != 0 and run(new["cron"]) == 0 and new["push"]["every_s"] == 300
    fleet("push", "old barn", "--revoke")
    assert run(new["cron"]) != 0


@pytest.mark.process
def test_the_page_shows_a_token_once_and_any_node_takes_it(net: Network) -> None:
    net.cluster.ask("FOLLOWER", "SET", "roof", "ENROLL")
    olga, machine = net.visitor("operator"), net.visitor()
    form = olga.get(olga.get("/services/roof/edit").links["Push reports"])
    assert olga.send(form, "Create", every="often").invalid == ["every"]
    (url,) = re.findall(r"/push/\w{48}", olga.send(form, "Create", every="1h").text)
    assert olga.send(form, "Create", every="1h").code == 422  # a reload keeps the token
    assert url not in olga.send(form.url, "Save", grace="90").text
    assert "every 1 h, with a grace time of 1 min 30 s. No push" in olga.get("/f/roof").text
    for machine.port in net.ports:
        assert machine.request("POST", url, {"any": "text"}).code == machine.get(url).code == 200
        assert machine.get(url[:-1]).code == machine.get("/push/%ff").code == 404
    assert machine.request("POST", url, {"any": "x" * 66_000}).code == 413
    status = pushes.read_service(net.cluster, "roof").push
    assert status and (status.state, status.every_s, status.grace_s) == ("on_time", 3600, 90)
    olga.send(form.url, "Revoke")
    assert machine.get(url).code == 404


def test_only_needed_pushes_are_logged_and_a_failed_push_stands_for_none() -> None:
    clock, logged = mock.Mock(return_value=0), []
    receiver = PushReceiver(clock)

    def ask(command: str, key: str) -> int:
        if command == "~PUSH":
            logged.append(clock())
        if key == "unknown" or logged == [clock()]:
            raise RefusedError("ERR refused")
        return 6000

    for key in ("unknown", "known"):
        with pytest.raises(RefusedError):
            receiver.receive(key, ask)
    for clock.return_value in range(1, 15):
        receiver.receive("known", ask)
    assert logged == [0, 1, 7, 13]


@pytest.mark.parametrize(
    ("every_s", "minutes"), [(59, None), (90, "*"), (450, "*/4"), (3600, "*/30"), (86_400, "0")]
)
def test_the_cron_line_runs_twice_while_a_push_is_valid(every_s: int, minutes: str | None) -> None:
    web = msgspec.structs.replace(Settings().web, url="https://example.org/a%20b")
    line = pushes.instructions(msgspec.structs.replace(Settings(), web=web), "ab", every_s).cron
    assert (line and line.partition(" * * * * sleep")[0]) == minutes
    assert line is None or line.endswith(r" https://example.org/a\%20b/push/ab")


@pytest.mark.process
def test_a_preview_does_not_count_and_each_change_of_status_does(net: Network) -> None:
    def state_after(query: str, code: int = 200) -> str | None:
        assert machine.get(url + query).code == code
        return state_now()

    def state_now() -> str | None:
        status = pushes.read_service(net.cluster, "shed").push
        return status and status.state

    net.cluster.ask("FOLLOWER", "SET", "shed", "ENROLL")
    url, machine = pushes.issue(net.cluster, net.settings, "shed", 3600).urls[0], net.visitor()
    machine.headers = {"User-Agent": "Slackbot-LinkExpanding 1.0"}
    assert state_after("", 403) == "waiting"
    machine.headers = {}
    queries = ("", "?status=down&msg=x", "?status=up&ping=", "?status=DOWN", "?status=ok")
    assert list(map(state_after, queries)) == ["on_time", "overdue", "on_time", "overdue", "on_time"]
    assert machine.get(url[:-1] + "?status=down").code == 404
    for body, state in ((b"[", "on_time"), (b'{"status": "down"}', "overdue"), (b'{"status": 1}', "on_time")):
        urlopen(
            url, body, 30, context=ssl.create_default_context(cafile=net.settings.security.tls.ca)
        ).close()
        assert state_now() == state
    machine.request("POST", url, {"status": "down"})
    assert state_now() == "overdue"


@pytest.mark.process
def test_the_line_repeats_a_refused_connection() -> None:
    require_tool("curl")
    with socket.socket() as proxy:
        proxy.bind(("127.0.0.1", 0))
        _, port = proxy.getsockname()
        command = pushes.instructions(Settings(web=WebSettings(f"http://127.0.0.1:{port}")), "ab", 60).command
        with subprocess.Popen(
            command.split(), env={"PATH": os.environ["PATH"]}, stderr=subprocess.PIPE
        ) as curl:
            assert curl.stderr and b"(7)" in curl.stderr.readline()
            proxy.listen()
            proxy.settimeout(20)
            with proxy.accept()[0] as connection:
                connection.recv(4096)
                connection.sendall(WELL)
        assert curl.returncode == 0


@pytest.mark.process
def test_the_leader_tests_the_web_url_and_alerts_the_operator(tmp_path: Path) -> None:
    def forward(client: socket.socket) -> None:
        reply = net.visitor().get(proxy.requests[-1].split()[1].decode())
        client.sendall(page(reply.body, reply.code))

    def unmeasured() -> str:
        return json.loads(operator.get("/status").body)["unmeasured"]

    with service() as proxy, network(tmp_path, web={"url": proxy.url(path="/fleet")}) as net:
        net.cluster.ask("FOLLOWER", "SET", "barn", "ENROLL")
        pushes.issue(net.cluster, net.settings, "barn")
        operator = net.visitor("operator")
        for proxy.answer in (page(b"a parked domain"), page(status=502)):
            eventually(lambda: unmeasured() == "ingress=1/1", "the alert", 20)
            proxy.answer = forward
            eventually(lambda: not unmeasured(), "the end of the alert", 20)


@pytest.mark.process
def test_a_job_keeps_pushing_to_a_former_url_until_it_moves(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def warnings(*words: str) -> str:
        assert main(["settings", *words, "--json", "--config", str(net.config)]) == 0
        return " ".join(json.loads(capsys.readouterr().out)["warnings"])

    def push(host: str, path: str) -> None:
        url = f"http://127.0.0.1:{net.settings.cluster.nodes[0].http_port}{path}/push/{token}?status=down"
        urlopen(Request(url, headers={"Host": host}), timeout=20).close()

    with network(tmp_path) as net:
        assert not warnings("set", "web.url", "http://localhost:1/fleet")
        net.cluster.ask("FOLLOWER", "SET", "barn", "ENROLL")
        token = pushes.issue(net.cluster, net.settings, "barn").token
        assert "/push/" in warnings("set", "web.url", "http://localhost:2")
        push("localhost:1", "/fleet")
        assert "1 service still use http://localhost:1/fleet" in warnings("show", "web.url")
        push("localhost:2", "")
        assert not warnings("show", "web.url")
        assert "notified" not in warnings("set", "web.url", "null")


@pytest.mark.process
def test_only_a_new_url_on_a_node_s_own_port_needs_the_ca_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def move_to(url: str) -> str:
        assert main(["settings", "set", "web.url", url, "--json", "--yes", "--config", str(net.config)]) == 0
        return " ".join(json.loads(capsys.readouterr().out)["warnings"])

    with network(tmp_path, secure=True) as net:
        node = net.settings.member(1)
        move_to("https://localhost:1")
        net.cluster.ask("FOLLOWER", "SET", "barn", "ENROLL")
        pushes.issue(net.cluster, net.settings, "barn")

        behind_a_proxy = move_to("https://localhost:2")
        assert "/push/" in behind_a_proxy and "ca.pem" not in behind_a_proxy
        assert net.settings.security.tls.ca in move_to(f"https://{node.host}:{node.http_port}")

        assert "requires TLS" not in move_to("http://localhost:3")
        assert f"Give https://localhost:{node.http_port}" in move_to(f"http://localhost:{node.http_port}")
