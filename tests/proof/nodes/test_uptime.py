"""Services with known outages, through killed leaders, a rolling restart and a restore: the reported uptime
is the true one, and every view agrees.

UPTIME_SECONDS makes the run longer, and with -s it prints the truth beside the report.
"""

from __future__ import annotations

import asyncio
import csv
import io
import json
import math
import os
import shutil
import signal
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import MONGOD
from super_node.remote.link import fields
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.ledger import interval
from tests.support.mongodb import new_server
from tests.support.waiting import eventually

SECONDS = float(os.environ.get("UPTIME_SECONDS", "50"))
pytestmark = [pytest.mark.process, pytest.mark.timeout(SECONDS + 250)]

INTERVAL_S = 1.0
REWARDS = {"interval_ms": int(1000 * INTERVAL_S), "ban_threshold": 4, "ban_cooldown_s": 2}
TIMES = ("up_s", "down_s", "maintenance_s", "unmeasured_s")
LEAVE_AT, JOIN_AT = 0.15, 0.42  # shares of the run


def between(first: float, last: float) -> Callable[[float], bool]:
    return lambda seconds: first * SECONDS <= seconds < last * SECONDS


# For each kind of service: how many there are, and whether it is down so many seconds into the run.
KINDS: dict[str, tuple[int, Callable[[float], bool]]] = {
    "steady": (4, lambda _: False),
    "provider": (15, between(0.2, 0.46)),  # so many that their penalties are waived
    "dead": (2, between(0.55, 0.9)),  # banned, through the restore
    "leaver": (3, between(LEAVE_AT, JOIN_AT)),  # its owner sends LEAVE, and later JOIN
    "blips": (12, lambda seconds: seconds % 0.37 < 0.074),  # much shorter than an interval
}
NAMES = {f"{kind}-{number}": kind for kind, (count, _) in KINDS.items() for number in range(count)}


class Script:
    """The run's clock. Until it starts, all services are up."""

    def __init__(self) -> None:
        self.began = math.inf

    def is_down(self, kind: str, at: float) -> bool:
        return at >= self.began and KINDS[kind][1](at - self.began)

    def down_s(self, kind: str, begin: float, end: float) -> float:
        return (
            sum(self.is_down(kind, begin + step / 1000) for step in range(int(1000 * (end - begin)))) / 1000
        )

    def wait_for(self, share: float) -> None:
        time.sleep(max(self.began + share * SECONDS - time.time(), 0))


@contextmanager
def services(script: Script) -> Iterator[str]:
    """Serve all services from one thread. On a busy machine, starting a thread for each probe takes longer
    than the probe's timeout, and that is downtime which the script does not know."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
            name = (await reader.readuntil(b"\r\n\r\n")).split()[1][1:].decode()
            status = b"503 Down" if script.is_down(NAMES[name], time.time()) else b"200 OK"
            writer.write(b"HTTP/1.0 %b\r\n\r\n" % status)

    with asyncio.Runner() as runner:
        server = runner.run(asyncio.start_server(answer, "127.0.0.1", 0, backlog=512))
        loop = runner.get_loop()
        thread = threading.Thread(target=loop.run_forever, daemon=True)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            server.close()


def program(cluster: Cluster, *words: str) -> str:
    command = [*PROGRAM, *words, "--config", str(cluster.config)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def follower(cluster: Cluster, *words: str) -> Any:
    return cluster.execute(cluster.leader(), "FOLLOWER", *words, idempotent=True)


def api(cluster: Cluster, path: str) -> Any:
    url = f"http://127.0.0.1:{cluster.addresses[cluster.leader()]['http_port']}/api/v1/{path}"
    with urllib.request.urlopen(url, timeout=20) as answer:
        return json.load(answer)


def restart(cluster: Cluster, node: int, sig: int) -> None:
    cluster.kill(node, sig=sig)
    cluster.start(node)
    cluster.ready(node)


def live(cluster: Cluster, script: Script) -> dict[str, float]:
    """Put the cluster through its faults. Return for how many seconds LEAVE and JOIN came late."""
    backup, late_s = str(cluster.directory / "night.backup"), dict.fromkeys(NAMES, 0.0)

    def leavers(share: float, command: str, *words: str) -> None:
        script.wait_for(share)
        for name in (name for name, kind in NAMES.items() if kind == "leaver"):
            follower(cluster, command, name, *words)
            late_s[name] += time.time() - script.began - share * SECONDS

    script.began = time.time()
    program(cluster, "backup", backup)
    leavers(LEAVE_AT, "LEAVE")
    for share in (0.22, 0.32):
        script.wait_for(share)
        restart(cluster, cluster.leader(), signal.SIGKILL)
    leavers(JOIN_AT, "JOIN", "1.0")
    for node in cluster.ids:
        restart(cluster, node, signal.SIGTERM)
    script.wait_for(0.7)
    cluster.kill(*cluster.ids)
    shutil.rmtree(cluster.directory / "data")
    program(cluster, "restore", backup)
    cluster.start()
    cluster.ready()
    script.wait_for(1.0)
    return late_s


def views(cluster: Cluster, uri: str) -> dict[str, dict[str, Any]]:
    """Return each service's page, once the reports have its retirement. Assert that all views agree."""
    pages = {name: api(cluster, f"followers/{name}") for name in NAMES}
    with new_client(uri) as client:
        database = client["tested"]
        retired = {"node": {"$in": list(NAMES)}, "retired": True}
        eventually(lambda: database["rewards"].count_documents(retired) == len(NAMES), "the last documents")
        eventually(lambda: cluster.info(cluster.leader())["database_lag"] == "0", "an empty outbox", 30)
        documents = {each["node"]: each for each in database["rewards"].find()}
        outages = list(database["outages"].find())
    report = json.loads(program(cluster, "rewards", "--since", "7d", "--json"))["followers"]
    table = csv.DictReader(
        io.StringIO(program(cluster, "rewards", "--since", "7d", "--csv", "--all-columns"))
    )
    others = [
        documents,
        {each["follower"]: each for each in report},
        {each["follower"]: each for each in table},
        {each["id"]: each for each in api(cluster, "followers")["followers"]},
        {name: api(cluster, f"records/{name}")["periods"][-1] for name in NAMES},
    ]
    for name, page in pages.items():
        info = fields(follower(cluster, "INFO", name))
        for field in (*TIMES, "uptime_percent", "unmeasured_percent"):
            assert [float(view[name][field]) for view in others] == [page[field]] * len(others), (name, field)
            assert float(info[field]) == (round(page[field]) if field in TIMES else page[field])
        stored = {(each["until"] - each["from"]).total_seconds() for each in outages if each["node"] == name}
        assert {(each["until"] - each["from"]) / 1000 for each in page["outages"]} <= stored
    return pages


def test_reported_uptime_is_the_true_uptime(tmp_path: Path) -> None:
    script = Script()
    with services(script) as url, new_server(tmp_path / "mongo", MONGOD) as mongo:
        settings: dict[str, Any] = {"rewards": REWARDS, "checks": {"networks": ["127.0.0.1"]}}
        database = {"uri": mongo.uri, "name": "tested"}
        with running(tmp_path, database=database, allowed=("MongoDB",), **settings) as cluster:
            interval(cluster, cluster.leader())
            enrolled = {}
            for name in NAMES:
                follower(cluster, "CHECK", name, f"{url}/{name}")
                enrolled[name] = fields(follower(cluster, "INFO", name))["joined_at"] / 1000
            eventually(lambda: fields(follower(cluster, "INFO", name))["health"] == "up", "a first turn", 30)
            late_s = live(cluster, script)
            eventually(
                lambda: fields(follower(cluster, "INFO", "dead-0"))["state"] == "active", "a return", 30
            )
            for name in NAMES:
                follower(cluster, "RETIRE", name)
            number = interval(cluster, cluster.leader())["interval"]
            eventually(lambda: interval(cluster, cluster.leader())["interval"] > number, "the last turns")
            pages = views(cluster, mongo.uri)

    for name, page in pages.items():
        kind, end = NAMES[name], page["counted_until"] / 1000
        enrolled_s, down_s = end - enrolled[name], script.down_s(kind, enrolled[name], end)
        measured_s, true_percent = page["up_s"] + page["down_s"], 100 * (1 - down_s / enrolled_s)
        print(f"{name}: {true_percent:.2f} % true, {page['uptime_percent']} % reported,", end=" ")
        print(f"{page['unmeasured_percent']} % unmeasured, {len(page['outages'])} outages")
        assert sum(page[each] for each in TIMES) == pytest.approx(enrolled_s, abs=0.002), name
        assert measured_s > enrolled_s / 3, name
        if kind != "blips":
            # Sampling moves each of an outage's two edges by up to an interval and the carried-over probe.
            sampling_s = 0 if kind == "steady" else 3 * INTERVAL_S + late_s[name]
            slack_s = enrolled_s / 100 + sampling_s
            assert down_s - page["unmeasured_s"] - slack_s <= page["down_s"] <= down_s + slack_s, name
    blips = [page for name, page in pages.items() if NAMES[name] == "blips"]
    up_s, down_s = (sum(page[each] for page in blips) for each in ("up_s", "down_s"))
    deviation = math.sqrt(0.2 * 0.8 * INTERVAL_S / (up_s + down_s))
    assert down_s / (up_s + down_s) == pytest.approx(0.2, abs=0.01 + 4 * deviation)
    assert (
        pages["provider-0"]["down_s"] > 0 and pages["dead-0"]["penalties"] <= 5 * 2 * REWARDS["ban_threshold"]
    )
