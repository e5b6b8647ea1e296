"""`setup --restore` with real nodes: the lost config.yaml, the old cluster, and a drill beside production."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
from contextlib import chdir
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import pytest
import requests
import yaml

from super_node.cli.setup.answers import Answers
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.from_backup import name_unknown_keys, read_backup
from super_node.database.client import new_client
from super_node.database.documents import retention_days
from super_node.database.writer import LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.money.journal_kinds import JournalAction
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.verification import load_file
from super_node.runtime.program import ROOT, START
from super_node.settings import Settings
from tests.cli.backup.backup_support import FilledMachine, write_snapshot
from tests.cli.setup.conftest import Refused
from tests.support.certificates import Authority
from tests.support.local_cluster import IBAN, OTHER_IBAN, run_program
from tests.support.machines import Machine, Machines
from tests.support.ports import free_client_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def codes(machine: Machine) -> list[str]:
    return [problem["code"] for problem in json.loads(machine.run("status", "--json").stdout)["problems"]]


def secret_in(backup: Path) -> str:
    return load_file(backup, lambda _more: None).machine.ledger.lineage.secret


def pages_of(machine: Machine) -> str:
    host, port = machine.host.split(":")
    return f"https://{host}:{int(port) + 100}"


def test_the_clusters_keys_come_back_and_the_old_cluster_finds_its_successor_in_mongodb(
    machines: Machines, server: EmbeddedServer, tmp_path: Path
) -> None:
    old, new = machines["Bern"], machines["Chur"]
    Authority(tmp_path)
    old.environment = {
        "SUPER_NODE_CHECKS__CA": str(tmp_path / "ca.pem"),
        "SUPER_NODE_CHECKS__REFERENCE": "[tcp://127.0.0.1:9]",
        "SUPER_NODE_DATABASE__NAME": "restored_keys",
        "SUPER_NODE_DATABASE__INTERVALS_TTL_DAYS": "3650",
        "SUPER_NODE_REWARDS__INTERVAL_MS": "500",
        "SUPER_NODE_REWARDS__REWARD": "7",
        "SUPER_NODE_LIMITS__MAX_CLIENTS": "99",
    }
    old.start("setup", "--database", server.uri, "--networks", "127.0.0.1")
    with new_client(server.uri) as client:
        database = client["restored_keys"]
        eventually(lambda: database["summary"].find_one(), "an interval in MongoDB")
        old.json("settings", "set", "notify.embedded", "false")
        old.json("backup", "old.backup")
        old.kill()
        other_fleet = LedgerWriter(client, "other_fleet", "super-node", 1)
        other_fleet.ensure_indexes(5000)
        other_fleet.write_checkpoint(1, 0, expected=None, cluster_id="ab" * 16)
        uri = urlsplit(server.uri)._replace(path="/other_fleet").geturl()

        new.environment = {"SUPER_NODE_REWARDS__REWARD": "10", "SUPER_NODE_DATABASE__INTERVALS_TTL_DAYS": "9"}
        printed = new.start("setup", "--restore", "old.backup", "--database", uri)
        new_id = new.json("status")["nodes"][0]["info"]["cluster_id"]
        eventually(lambda: database["projection"].find_one()["cluster_id"] == new_id, "the takeover")
        assert retention_days(database) == 3650

    before, after = (yaml.safe_load(each.config.read_text()) for each in (old, new))
    assert after["database"] == before["database"] | {"uri": uri}
    assert new.json("settings", "show", "notify.embedded")["settings"][0]["value"] is False
    assert after["checks"] == before["checks"] | {"ca": "checks-ca.pem"}
    assert (new.directory / "checks-ca.pem").read_text() == (tmp_path / "ca.pem").read_text()
    assert after["rewards"] == {"interval_ms": 500}
    for named in ("rewards.reward (was 7, is 10)", "limits.max_clients", "never shortens"):
        assert named in printed

    old.launch("setup")
    waiting = old.run("payout", "again")  # it is sent as soon as the node leads
    assert (waiting.returncode, "superseded" in waiting.stderr) == (1, True)
    eventually(lambda: codes(old) == ["superseded"], "the old cluster's problem")
    assert old.run("status").returncode == 1
    assert "superseded" in old.run("backup", "stale.backup").stderr
    assert "superseded" not in codes(new)


def test_a_machine_from_an_image_pays_nobody_and_its_advice_recovers_the_payout(
    machines: Machines, server: EmbeddedServer, tmp_path: Path
) -> None:
    machine = machines["Bern"]
    machine.environment = {
        "SUPER_NODE_DATABASE__NAME": "from_image",
        "SUPER_NODE_REWARDS__INTERVAL_MS": "300",
    }
    machine.start("setup", "--database", server.uri)
    assert machine.run("cli", "OWNER", "SET", "ann", "ACCOUNT", IBAN).returncode == 0
    for key, value in (("currency", "EUR"), ("payer_name", "Fleet"), ("payer_iban", OTHER_IBAN)):
        machine.json("settings", "set", f"payouts.{key}", value)
    machine.json("money", "adjust", "ann", "300", "--currency", "EUR", "--reason", "mast")
    with new_client(server.uri) as client:
        database = client["from_image"]
        eventually(lambda: (machine.directory / "data/node-1/lineage.json").exists(), "the node's notes")
        machine.kill()
        shutil.copytree(machine.directory, tmp_path / "image")
        machine.start("setup")
        machine.json("payout", "first", "--owed", "--sepa", "first.xml")
        machine.json("payout", "first", "--paid")
        eventually(
            lambda: database["journal"].find_one({"action": JournalAction.SETTLE}), "the payout in MongoDB"
        )
    machine.kill()
    shutil.rmtree(machine.directory)
    (tmp_path / "image").rename(machine.directory)

    machine.launch("setup")
    waiting = machine.run("payout", "second", "--owed")  # it is sent as soon as the node leads
    assert (waiting.returncode, "older state" in waiting.stderr) == (1, True)
    eventually(lambda: codes(machine) == ["superseded"], "the problem")
    (problem,) = json.loads(machine.run("status", "--json").stdout)["problems"]
    move, restore = map(shlex.split, re.findall(r"`([^`]*)`", problem["fix"]))
    machine.kill()
    subprocess.run(move, check=True, env={"PATH": os.defpath})  # `make test-stand-in` hides mv
    assert "Payout first" in run_program(*restore[1:]).out

    machine.start("setup")
    (balance,) = machine.json("money", "balances")["owners"]
    assert (balance["owed"], balance["paid"]) == ("0.00", "300.00")
    assert "superseded" not in codes(machine)


def test_a_restore_asks_the_domain_for_the_old_cluster_and_for_a_successor(
    machines: Machines, refused: Refused, tmp_path: Path
) -> None:
    old, new, third = machines["Bern"], machines["Chur"], machines["Sion"]
    old.start("setup")
    old.json("settings", "set", "web.url", pages_of(new))
    old.json("backup", "old.backup")
    old.kill()
    new.start("setup", "--restore", "old.backup")
    assert "restored before" in refused(third, "setup", "--restore", str(tmp_path / "old.backup"))

    old.start("setup")
    eventually(lambda: codes(old) == ["superseded"], "the old cluster's problem")
    (problem,) = json.loads(old.run("status", "--json").stdout)["problems"]
    overrule = shlex.split(re.findall(r"`([^`]* OVERRULE [^`]*)`", problem["fix"])[0])
    new.kill()
    eventually(lambda: run_program(*overrule[1:]).code == 0, "the overrule")
    eventually(lambda: "superseded" not in codes(old), "the end of the problem")
    assert old.run("payout", "again").returncode == 0


def test_the_advice_for_locked_out_services_works_as_printed(machines: Machines) -> None:
    old, new = machines["Bern"], machines["Chur"]
    old.start("setup")
    old.json("settings", "set", "web.url", pages_of(new))
    for service in ("agent", "job"):
        assert old.run("cli", "FOLLOWER", "SET", service, "ENROLL").returncode == 0
    old.json("follower-access", "agent")
    old.json("fleet", "push", "job")
    old.json("backup", "old.backup")
    old.kill()

    printed = " ".join(new.start("setup", "--restore", "old.backup").split())
    assert "agent, job." in printed and "unmeasured, for 7 days at most" in printed
    assert "needs a proxy" not in printed
    (ca_file,) = re.findall(r"\((\S+/ca\.pem)\)", printed)
    assert (new.root / ca_file).read_text() == (new.directory / "certs/ca.pem").read_text()

    for_agent, for_job = re.findall(r"`([^`]* NAME[^`]*)`", printed)
    assert new.run(*for_agent.replace("NAME", "agent").split()).returncode == 0
    assert "--cacert" in new.json(*for_job.replace("NAME", "job").split())["cron"]


def test_the_operator_can_log_in_while_the_url_points_at_the_lost_machine(machines: Machines) -> None:
    old, new = machines["Bern"], machines["Chur"]
    old.start("setup")
    old.json("settings", "set", "web.url", pages_of(old))
    old.json("backup", "old.backup")
    old.kill()

    printed = new.start("setup", "--restore", "old.backup")
    assert "caddy run" not in printed  # no site is generated for such a URL
    (printed_link,) = re.findall(r"\S+/login/\S+", printed)
    (direct,) = re.findall(r"replace that part of the link with (\S+)", printed)
    link = printed_link.replace(pages_of(old), direct)

    ca_file = str(new.directory / "certs/ca.pem")
    with requests.Session() as browser:
        browser.trust_env = False
        form = browser.get(link, verify=ca_file, timeout=20).text
        (token,) = re.findall(r'name="csrf_token"[^>]* value="([^"]+)"', form)
        assert "Log out" in browser.post(link, {"csrf_token": token}, verify=ca_file, timeout=20).text


def test_a_repeat_says_that_it_does_not_save_a_variable(machines: Machines) -> None:
    first = machines["Bern"]
    first.environment = {"SUPER_NODE_REWARDS__REWARD": "7"}
    first.start("setup")
    first.kill()
    first.environment["SUPER_NODE_CHECKS__AT_ONCE"] = "5"
    assert re.findall(r"(\w+) is not saved", first.start("setup")) == ["SUPER_NODE_CHECKS__AT_ONCE"]


def test_the_keys_that_an_older_backup_lacks_are_named_and_a_terminal_asks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    data = FilledMachine()
    data("~RULES", 11)
    backup = read_backup(write_snapshot(SnapshotStore.open(tmp_path, "old"), data.machine))
    name_unknown_keys(backup, Settings(), Answers(networks=("public",)), may_ask=False)
    warning = capsys.readouterr().err
    assert "SUPER_NODE_CHECKS__CA" in warning
    assert "database.intervals_ttl_days: 30" in warning
    assert "checks.networks" not in warning

    monkeypatch.setattr("builtins.input", lambda _prompt: "")
    with pytest.raises(SetupError):
        name_unknown_keys(backup, Settings(), Answers(), may_ask=True)


def test_the_manuals_drill_leaves_production_alone(
    machines: Machines, server: EmbeddedServer, tmp_path: Path
) -> None:
    production = machines["Bern"]
    production.environment = {"SUPER_NODE_DATABASE__URI": server.uri, "SUPER_NODE_DATABASE__NAME": "drilled"}
    production.start("setup")
    production.json("settings", "set", "web.url", pages_of(production))
    production.json("settings", "set", "notify.heartbeat_url", "http://127.0.0.1:9/beat")
    production.run("cli", "FOLLOWER", "JOIN", "roof", "1.0")
    production.json("backup", "nightly.backup")

    section = (ROOT / "docs/operating/backup.md").read_text().partition("## Rehearse a restore")[2]
    section = section.replace("/path/to", str(tmp_path)).replace("8201", str(free_client_port()))
    init, restore, start, *comparisons = map(shlex.split, re.findall(r"(?m)^super-node (.*)", section))
    (tmp_path / "laptop").mkdir()
    variables = dict(re.findall(r"(?m)^export (\w+)=(.*)", section))
    with chdir(tmp_path / "laptop"), mock.patch.dict(os.environ, variables):
        for words in (init, restore):
            done = run_program(*words)
            assert done.code == 0, done.err
        with subprocess.Popen([*START, *start], stderr=subprocess.DEVNULL) as drill:
            try:
                eventually(lambda: run_program("status").code == 0, "the drill")
                assert "roof" in run_program(*comparisons[0]).out
                assert all(run_program(*words).code == 0 for words in comparisons)
                shown = run_program("settings", "show", "--json").json["settings"]
                assert not [
                    row
                    for row in shown
                    if row["key"].endswith(("embedded", "_url", "enabled")) and row["value"]
                ]
                assert run_program("backup", "drill.backup").code == 0
            finally:
                drill.kill()

    # So the drill could not supersede production even if the domain led to it.
    assert secret_in(tmp_path / "laptop/drill.backup") != secret_in(tmp_path / "nightly.backup")
    assert "superseded" not in codes(production)
    assert production.run("payout", "real").returncode == 0
