"""Real curl pushes through a killed leader, a stopped cluster, an outage and a restore."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
import threading
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from super_node.cli.main import main
from super_node.database.client import new_client
from super_node.security.rights import hash_of
from tests.conftest import require_tool
from tests.proof.nodes.test_uptime import api, follower, program
from tests.support.cluster import Cluster, running
from tests.support.ledger import interval
from tests.support.mongodb import new_server
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

REWARDS = {"interval_ms": 1000, "ban_threshold": 10, "ban_cooldown_s": 2}
GRACE_S = 5


def push(issued: dict[str, Any]) -> bool:
    done = subprocess.run(["/bin/sh", "-c", issued["command"]], capture_output=True, timeout=90, check=False)
    return done.returncode == 0


@contextmanager
def every_second(issued: dict[str, Any]) -> Iterator[None]:
    """As in cron, a run does not wait for the run before it."""
    stop, runs = threading.Event(), []

    def schedule() -> None:
        while not stop.wait(1):
            runs.append(threading.Thread(target=push, args=(issued,)))
            runs[-1].start()

    runs.append(threading.Thread(target=schedule))
    runs[0].start()
    try:
        yield
    finally:
        stop.set()
        for each in runs:
            each.join()


def issue(cluster: Cluster, name: str, every: str) -> dict[str, Any]:
    follower(cluster, "SET", name, "ENROLL")
    follower(cluster, "PUSH", name, "TOKEN", hash_of(name), "GRACE", str(GRACE_S))  # before its first turn
    return json.loads(program(cluster, "fleet", "push", name, "--every", every, "--replace", "--json"))


def test_a_late_token_costs_no_uptime_after_the_printed_excuse(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def page() -> Any:
        return api(cluster, "followers/barn")

    require_tool("curl")
    (tmp_path / "fleet.csv").write_text("name,url,owner\nbarn,,Ann\n")
    with running(tmp_path, rewards=REWARDS) as cluster:
        interval(cluster, cluster.leader())
        program(cluster, "fleet", "apply", str(tmp_path / "fleet.csv"))
        eventually(lambda: page()["state"] == "banned", "a ban", 60)
        assert (
            main(["fleet", "push", "barn", "--every", "1h", "--json", "--config", str(cluster.config)]) == 0
        )
        out, err = capsys.readouterr()
        program(cluster, *shlex.split(err.partition("super-node")[2]))
        assert push(json.loads(out))
        eventually(lambda: page()["earned"], "a reward", 60)
        assert (page()["state"], page()["uptime_percent"]) == ("active", 100)


def test_only_a_stopped_job_is_down(tmp_path: Path) -> None:
    def page(name: str) -> Any:
        return api(cluster, f"followers/{name}")

    require_tool("curl")
    with (
        new_server(tmp_path / "mongo") as mongo,
        new_client(mongo.uri) as client,
        running(
            tmp_path, database={"uri": mongo.uri, "name": "push"}, rewards=REWARDS, allowed=("MongoDB",)
        ) as cluster,
    ):
        interval(cluster, cluster.leader())
        steady, stops, hourly = (
            issue(cluster, *it) for it in (("steady", "1s"), ("stops", "1s"), ("hourly", "1h"))
        )
        with every_second(steady):
            assert push(stops)
            first_at = page("stops")["push"]["pushed_at"]
            eventually(lambda: push(stops) and page("stops")["push"]["pushed_at"] > first_at + 1000, "setup")
            stopped = time.monotonic()
            eventually(lambda: page("stops")["state"] == "banned", "a ban", 60)
            with every_second(stops):
                true_s = time.monotonic() - stopped
                eventually(lambda: page("stops")["state"] == "active", "a return", 60)
                print(f"down for {true_s:.1f} s, measured {page('stops')['down_s']} s")
                assert page("stops")["down_s"] == pytest.approx(true_s - GRACE_S, abs=GRACE_S)

            leader = cluster.leader()
            assert push(hourly)
            cluster.kill(leader)
            assert page("hourly")["push"]["state"] == "on_time"
            up_s = page("steady")["up_s"]
            eventually(lambda: page("steady")["up_s"] > up_s + 2 * GRACE_S, "pushes to two nodes", 60)

            program(cluster, "backup", str(tmp_path / "backup.snap"))
            lost = issue(cluster, "hourly", "1s")
            program(cluster, "fleet", "push", "stops", "--revoke")
            eventually(lambda: client["push"]["audit"].find_one({"action": "push", "new": None}), "MongoDB")
            cluster.kill(*cluster.alive())
            stored = b"".join(each.read_bytes() for each in (tmp_path / "data").rglob("*") if each.is_file())
            assert hash_of(steady["token"]).encode() in stored and steady["token"].encode() not in stored
            shutil.rmtree(tmp_path / "data")
            assert "revoked tokens work again" in " ".join(
                program(cluster, "restore", str(tmp_path / "backup.snap"), "--backup-only").split()
            )
            shutil.rmtree(tmp_path / "data")
            restored = json.loads(program(cluster, "restore", str(tmp_path / "backup.snap"), "--json"))
            assert (restored["push_tokens"], restored["later"]["tokens_lost"]) == (["steady"], ["hourly"])
            cluster.start()
            cluster.ready()
            up_s = page("steady")["up_s"]
            eventually(lambda: page("steady")["up_s"] > up_s + 2 * GRACE_S, "pushes after the restore", 60)
            assert not any(map(push, (stops, hourly, lost)))
            for name in ("steady", "hourly"):
                assert (page(name)["uptime_percent"], page(name)["penalties"]) == (100, 0)
        cluster.agree()
        documents = [list(client["push"][each].find()) for each in client["push"].list_collection_names()]
        with urllib.request.urlopen(steady["urls"][0].partition("/push/")[0] + "/metrics", timeout=20) as got:
            visible = repr([documents, got.read(), page("steady"), *map(cluster.log_of, cluster.ids)])
        assert steady["token"] not in visible and hash_of(steady["token"]) not in visible
