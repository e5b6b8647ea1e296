"""/push/TOKEN, its page and `fleet push`, on real nodes with TLS and users."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import msgspec
import pytest

from super_node.cli.main import main
from super_node.commands import RefusedError
from super_node.operations import pushes
from super_node.settings import Settings
from super_node.web.push_receiver import PushReceiver
from tests.conftest import require_tool
from tests.web.browsing import Network, network


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with network(tmp_path_factory.mktemp("push"), 2, secure=True) as made:
        yield made


def test_a_service_from_the_sheet_reports_with_the_printed_line(
    net: Network, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def fleet(*words: str, code: int = 0) -> str:
        assert main(["fleet", *words, "--config", str(net.nodes.cluster.config)]) == code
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


def test_the_page_shows_a_token_once_and_any_node_takes_it(net: Network) -> None:
    net.cluster.ask("FOLLOWER", "SET", "roof", "ENROLL")
    olga, machine = net.visitor("operator"), net.visitor()
    form = olga.get(olga.get("/services/roof/edit").links["Push reports"])
    assert olga.send(form, "Create", every="often").invalid == ["every"]
    (url,) = re.findall(r"/push/\w{48}", olga.send(form, "Create", every="1h").text)
    assert olga.send(form, "Create", every="1h").code == 422  # a reload keeps the token
    assert url not in olga.send(form.url, "Save", grace="90").text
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


@pytest.mark.parametrize(("every_s", "minutes"), [(59, None), (90, "*"), (450, "*/7"), (86_400, "0")])
def test_the_cron_line_runs_at_least_once_in_each_period(every_s: int, minutes: str | None) -> None:
    web = msgspec.structs.replace(Settings().web, url="https://example.org/a%20b")
    line = pushes.instructions(msgspec.structs.replace(Settings(), web=web), "ab", every_s).cron
    assert (line and line.partition(" * * * * sleep")[0]) == minutes
    assert line is None or line.endswith(r" https://example.org/a\%20b/push/ab")
