"""A month as a cashier lives it, in a minute: whatever happens around the ledger, each follower is paid
exactly what it has earned, and every page and file says the same.

A follower earns 10 points with each answered turn and loses none with a missed one, so the answers that it
got say what is due.
"""

from __future__ import annotations

import contextlib
import csv
import io
import json
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import openpyxl
import pytest
import redis
from pymongo.errors import BulkWriteError

from database.client import new_client
from demo.mongodb import MONGOD
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.ledger import interval
from tests.support.mongodb import new_server
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

DAY_S = 86_400
ODD = ["0042", "1e5", "12:30", "-w1", "1-2", "TRUE"]  # names that a spreadsheet changes
NAMES = ODD + [f"w-{n:03}" for n in range(200 - len(ODD))]
POINTS = 10
REWARDS = {"interval_ms": 1000, "reward": POINTS, "penalty": 0, "ban_threshold": 1000, "max_spam": 1000}
# A node whose wall clock begins half a minute before midnight, is 8 hours ahead from one signal to the other,
# and that makes payouts in pieces of 20 followers.
NODE = """
import runpy, signal, sys, time
sys.path.insert(0, ".")
import ledger.payouts
ledger.payouts.PIECE = 20
real, ahead_s = time.time_ns, [0]
time.time_ns = lambda: real() + ahead_s[0] * 10**9 - {shift_s} * 10**9
signal.signal(signal.SIGUSR1, lambda *_: ahead_s.__setitem__(0, 8 * 3600))
signal.signal(signal.SIGUSR2, lambda *_: ahead_s.__setitem__(0, 0))
runpy.run_path("super_node.py", run_name="__main__")
"""


class Fleet:
    """Answers the turns of all followers from a thread of its own, through any node, and counts them."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._working, self._ended = threading.Event(), threading.Event()
        self._idle = threading.Event()
        self.answered: dict[str, set[int]] = {name: set() for name in NAMES}
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def work(self, seconds: float) -> None:
        """Answer turns for so long, then none until the next call."""
        self._working.set()
        time.sleep(seconds)
        self._working.clear()
        assert self._idle.wait(60)

    def end(self) -> None:
        self._working.clear()
        self._ended.set()
        self._thread.join()

    def _run(self) -> None:
        at = 0
        while not self._ended.is_set():
            if not self._working.is_set():
                self._idle.set()
                time.sleep(0.02)
                continue
            self._idle.clear()
            port = self._cluster.client_ports[at % 3 + 1]
            with redis.Redis(port=port, decode_responses=True, socket_timeout=5) as node:
                try:
                    while self._working.is_set():
                        self._answer(node)
                        time.sleep(0.1)
                except (redis.ConnectionError, redis.TimeoutError):
                    at += 1  # this node is away

    def _answer(self, node: Any) -> None:
        """Everybody asks for its turn, and answers it if it is open."""
        turns = _ask(node, [("FOLLOWER", "JOIN", name, "1.0") for name in NAMES])
        open_now = [
            (name, turn.split()[1]) for name, turn in zip(NAMES, turns, strict=True) if turn.endswith(" 0")
        ]
        replies = _ask(node, [("FOLLOWER", "REPORT", name, number, "") for name, number in open_now])
        for (name, number), reply in zip(open_now, replies, strict=True):
            if reply.startswith("OK"):
                self.answered[name].add(int(number))


def _ask(node: Any, commands: list[tuple[str, ...]]) -> list[str]:
    pipeline = node.pipeline(transaction=False)
    for words in commands:
        pipeline.execute_command(*words)
    return [str(reply) for reply in pipeline.execute(raise_on_error=False)] if commands else []


class Month:
    """The cluster, its MongoDB, and the cashier's commands."""

    def __init__(self, cluster: Cluster, uri: str) -> None:
        self.cluster, self.uri, self.fleet = cluster, uri, Fleet(cluster)
        self.paid: Counter[str] = Counter()  # as the cashier's lists say, each sent once

    def type(self, *words: str) -> str:
        """A command of super_node.py, which succeeds."""
        done = subprocess.run(
            [*PROGRAM, *words, "--config", str(self.cluster.config)],
            cwd=ROOT,
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        self.said = done.stderr
        return done.stdout

    def payout(self, name: str, *more: str) -> Any:
        return json.loads(self.type("payout", name, "--no-members", "--json", *more))

    def pay(self, listed: Any) -> None:
        """The cashier sends the money for a list."""
        self.paid.update({each["follower"]: each["points"] for each in listed["claims"]})

    def settled(self) -> None:
        """Wait until no turn of the fleet is open and MongoDB has everything."""
        leader = self.cluster.leader()
        last = interval(self.cluster, leader)["interval"]
        eventually(lambda: interval(self.cluster, leader)["interval"] > last, "the next interval", 20)
        index = int(self.cluster.info(leader)["applied_index"])
        with new_client(self.uri) as client:
            checkpoint = lambda: (client["tested"]["projection"].find_one() or {}).get("applied_index", 0)  # noqa: E731
            eventually(lambda: checkpoint() >= index, "MongoDB having everything", 60)

    def compared(self) -> None:
        """Wait until MongoDB has all claims again: the dump may have replaced some that were written anew."""
        with new_client(self.uri) as client:
            database = client["tested"]

            def has_all() -> bool:
                claims = database["claims"].find({"payout": {"$ne": ""}})
                points = sum(each["amount"] for each in claims)
                return points == self.paid.total() and database["payouts"].count_documents({}) == 3

            eventually(has_all, "MongoDB having all payouts", 90)

    def documents(self) -> dict[str, list[Any]]:
        """What a dump of the database has."""
        with new_client(self.uri) as client:
            database = client["tested"]
            return {name: list(database[name].find()) for name in database.list_collection_names()}

    def set_back(self, dump: dict[str, list[Any]]) -> None:
        """As mongorestore --drop does it, while the cluster writes on."""
        with new_client(self.uri) as client:
            database = client["tested"]
            for name in database.list_collection_names():
                database[name].delete_many({})
                if dump.get(name):
                    with contextlib.suppress(BulkWriteError):  # what the cluster has written meanwhile
                        database[name].insert_many(dump[name], ordered=False)


@pytest.fixture
def month(tmp_path: Path) -> Iterator[Month]:
    shift_s = int(time.time()) % DAY_S + 30
    program = (sys.executable, "-c", NODE.format(shift_s=shift_s))
    with new_server(tmp_path / "mongo", MONGOD) as mongo:
        database = {"uri": mongo.uri, "name": "tested"}
        noise = ("MongoDB", "clock")
        with running(tmp_path, program=program, rewards=REWARDS, database=database, allowed=noise) as cluster:
            cluster.program = program  # type: ignore[attr-defined]
            found = Month(cluster, mongo.uri)
            try:
                yield found
            finally:
                found.fleet.end()


def test_everybody_is_paid_exactly_what_it_earned(month: Month, tmp_path: Path) -> None:
    cluster, fleet = month.cluster, month.fleet
    fleet.work(5)
    # A dispute, and an owner who names its own claim as the payout will be named.
    tell = lambda *words: cluster.execute(cluster.leader(), *words, idempotent=True)  # noqa: E731
    tell("REWARD", "ADJUST", "w-007", 120, "our switch was down", "ticket-7")
    own = POINTS
    tell("REWARD", "CLAIM", "w-003", own, "2026-11")
    month.settled()
    yesterday = month.documents()
    month.type("backup", str(tmp_path / "night.backup"))
    # All clocks are 8 hours ahead for a moment.
    for sent in (signal.SIGUSR1, signal.SIGUSR2):
        cluster.kill(*cluster.ids, sig=sent)
        fleet.work(3)
    # A typo, seen before and after it has claimed.
    assert month.payout("2026-11x", "--dry-run")["claims"]
    month.payout("2026-11x")
    month.type("payout", "2026-11x", "--undo")
    # MongoDB is set back to yesterday under the running cluster.
    month.set_back(yesterday)
    fleet.work(3)
    # The payout breaks off with its leader, and is typed again, and again.
    tell("REWARD", "START", "2026-11", 1, "outside", "broken off")
    for begin in (0, 20, 40):
        tell("REWARD", "PAYOUT", "2026-11", begin)
    leader = cluster.leader()
    cluster.kill(leader)
    cluster.start(leader, program=cluster.program)  # type: ignore[attr-defined]
    november = month.payout("2026-11")
    month.pay(november)
    fleet.work(3)
    assert month.payout("2026-11")["claims"] == november["claims"]
    assert "nothing taken now" in month.said
    month.type("payout", "2026-11", "--paid")
    # All disks are lost, and last night's backup is restored.
    month.settled()
    cluster.kill(*cluster.ids)
    shutil.rmtree(tmp_path / "data")
    told = month.type("restore", str(tmp_path / "night.backup"))
    assert "2026-11" in told
    cluster.start(program=cluster.program)  # type: ignore[attr-defined]
    cluster.ready()
    fleet.work(5)
    assert month.payout("2026-11")["claims"] == november["claims"]
    assert "nothing taken now" in month.said
    month.pay(month.payout("2026-12"))
    # MongoDB is set back once more: the dump is now that of the lost cluster.
    month.set_back(yesterday)
    fleet.work(3)
    month.settled()
    month.compared()

    due = {name: POINTS * len(fleet.answered[name]) for name in NAMES}
    due["w-007"] += 120
    due["w-003"] -= own
    balances = {name: tell("REWARD", "BALANCE", name) for name in NAMES}
    assert {name: month.paid[name] + balances[name] for name in NAMES} == due
    check_files(month, balances, own)


def check_files(month: Month, balances: dict[str, int], own: int) -> None:
    """The rewards file, the list of payouts, an owner's page and MongoDB say what the ledger says."""
    sheet = month.cluster.config.with_name("rewards.xlsx")
    printed = month.type("rewards", "--no-members", "--csv", "--since", "7d", "--xlsx", str(sheet))
    head, *rows = openpyxl.load_workbook(sheet).worksheets[0].values
    assert {row[0]: row[head.index("closing")] for row in rows} == balances
    lines = {each["follower"]: each for each in csv.DictReader(io.StringIO(printed))}
    assert lines.keys() == balances.keys()
    for name, balance in balances.items():
        claimed = month.paid[name] + (own if name == "w-003" else 0)
        sums = {
            "opening": 0,
            "adjusted": 120 if name == "w-007" else 0,
            "claimed": claimed,
            "closing": balance,
        }
        assert {field: int(lines[name][field]) for field in sums} == sums, name
    payouts = json.loads(month.type("payouts", "--json"))["payouts"]
    assert [(each["payout"], each["state"]) for each in payouts] == [
        ("2026-12", "to pay"),
        ("2026-11", "paid"),
        ("2026-11x", "undone"),
    ]
    assert sum(each["points"] for each in payouts[:2]) == month.paid.total()
    port = month.cluster.addresses[month.cluster.leader()]["http_port"]
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/v1/followers/w-007", timeout=10) as page:
        assert json.load(page)["balance"] == balances["w-007"]
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/api/v1/records/w-007", timeout=10) as page:
        assert sum(each["amount"] for each in json.load(page)["claims"]) == month.paid["w-007"]
    with new_client(month.uri) as client:
        stored = {
            each["_id"]: each["amount"] for each in client["tested"]["rewards"].find({"kind": "outside"})
        }
    assert stored == balances
