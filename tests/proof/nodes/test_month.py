"""A month as a cashier lives it, in a minute: whatever happens around the ledger, each follower is paid
exactly what it has earned, and every page and file says the same.

A follower earns 10 points with each answered turn and loses none with a missed one, so the answers that it
got say what is due.

All of that happens in one pay period, with owners, a transfer and a dispute. The period is then paid in
money, and every view and file agrees to the cent.
"""

from __future__ import annotations

import contextlib
import csv
import hashlib
import io
import itertools
import json
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from collections import Counter
from collections.abc import Iterator, Sequence
from decimal import Decimal
from fractions import Fraction
from operator import itemgetter
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import openpyxl
import pytest
import redis
from pymongo.errors import BulkWriteError

from super_node.database.client import new_client
from super_node.demo.mongodb import MONGOD
from super_node.remote.link import fields
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.ledger import interval
from tests.support.mongodb import new_server
from tests.support.waiting import eventually
from tests.support.zones import ZONE, zone_with_midnight

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

DAY_S = 86_400
ODD = ["0042", "1e5", "12:30", "-w1", "1-2", "TRUE"]  # names that a spreadsheet changes
NAMES = ODD + [f"w-{n:03}" for n in range(200 - len(ODD))]
POINTS = 10
REWARDS = {"interval_ms": 1000, "reward": POINTS, "penalty": 0, "ban_threshold": 1000, "max_spam": 1000}
# The last service has no owner, and Cy has no account: their money is carried.
ACCOUNTS = {"ann": "DE89370400440532013000", "bob": "NL91ABNA0417164300", "cy": ""}
OWNERS = dict(zip(NAMES[:-1], itertools.cycle(ACCOUNTS)))
TRANSFERRED, DISPUTED, DOWN, HEAVY = "w-000", "w-007", "w-008", "w-010"
PERIOD_S = 900  # from the start to the period's end: longer than the test may take
# A plan forbids payouts of points, so it is set after them. The cluster is down for most of the period.
PLAN = "payouts: {currency: EUR, pool: 50000, min_measured_percent: 0}"
PAYOUTS = {
    "period": "day",
    "timezone": ZONE,
    "payer_name": "The Fleet",
    "payer_iban": "DE02120300000000202051",
}
# A node whose wall clock begins half a minute before midnight, is 8 hours ahead from one signal to the other,
# and that makes payouts in pieces of 20 followers.
NODE = """
import runpy, signal, sys, time
sys.path.insert(0, ".")
import super_node.ledger.points.payouts
super_node.ledger.points.payouts.PIECE = 20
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
        self.silent: set[str] = set()  # these miss their turns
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
                except redis.ConnectionError, redis.TimeoutError:
                    at += 1  # this node is away

    def _answer(self, node: Any) -> None:
        """Everybody asks for its turn, and answers it if it is open."""
        turns = _ask(node, [("FOLLOWER", "JOIN", name, "1.0") for name in NAMES])
        open_now = [
            (name, turn.split()[1])
            for name, turn in zip(NAMES, turns, strict=True)
            if turn.endswith(" 0") and name not in self.silent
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

    def __init__(self, cluster: Cluster, uri: str, shift_s: int) -> None:
        self.shift_s = shift_s
        self.cluster, self.uri, self.fleet = cluster, uri, Fleet(cluster)
        self.paid: Counter[str] = Counter()  # as the cashier's lists say, each sent once

    def program(self, later_s: int = 0) -> Sequence[str]:
        """Return super_node.py with the nodes' clock, or with a later one."""
        return shifted(self.shift_s - later_s)

    def tell(self, *words: str | int) -> Any:
        """Send an idempotent command to the leader."""
        return self.cluster.execute(self.cluster.leader(), *words, idempotent=True)

    def type(self, *words: str, program: Sequence[str] = PROGRAM) -> str:
        """A command of super_node.py, which succeeds."""
        config = () if words[0] == "verify" else ("--config", str(self.cluster.config))
        done = subprocess.run(
            [*program, *words, *config],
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


def shifted(shift_s: int) -> Sequence[str]:
    return sys.executable, "-c", NODE.format(shift_s=shift_s)


@pytest.fixture
def month(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Month]:
    shift_s = int(time.time()) % DAY_S + 30
    for name, value in zone_with_midnight(tmp_path, int(time.time()) - shift_s + PERIOD_S).items():
        monkeypatch.setenv(name, value)
    with new_server(tmp_path / "mongo", MONGOD) as mongo:
        database = {"uri": mongo.uri, "name": "tested"}
        noise = ("MongoDB", "clock")
        with running(
            tmp_path,
            program=shifted(shift_s),
            rewards=REWARDS,
            database=database,
            payouts=PAYOUTS,
            allowed=noise,
        ) as cluster:
            found = Month(cluster, mongo.uri, shift_s)
            try:
                yield found
            finally:
                found.fleet.end()


def test_everybody_is_paid_exactly_what_it_earned(month: Month, tmp_path: Path) -> None:
    cluster, fleet, tell = month.cluster, month.fleet, month.tell
    fleet.work(5)
    add_owners(month)
    # A dispute, and an owner who names its own claim as the payout will be named.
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
    cluster.start(leader, program=month.program())
    november = month.payout("2026-11")
    month.pay(november)
    fleet.silent = {DISPUTED, DOWN}
    fleet.work(3)
    assert month.payout("2026-11")["claims"] == november["claims"]
    assert "nothing taken now" in month.said
    month.type("payout", "2026-11", "--paid")
    transfer_and_dispute(month)
    # All disks are lost, and last night's backup is restored.
    month.settled()
    cluster.kill(*cluster.ids)
    shutil.rmtree(tmp_path / "data")
    told = month.type("restore", str(tmp_path / "night.backup"), program=month.program())
    assert "2026-11" in told, told
    cluster.start(program=month.program())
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
    pay_the_period(month, balances, tmp_path)


def add_owners(month: Month) -> None:
    for owner, account in ACCOUNTS.items():
        month.tell("OWNER", "SET", owner, "NAME", owner.title(), *(("ACCOUNT", account) if account else ()))
    leader = month.cluster.leader()
    for name, owner in OWNERS.items():
        month.cluster.execute(leader, "FOLLOWER", "SET", name, "OWNER", owner, idempotent=True)


def transfer_and_dispute(month: Month) -> None:
    """Both come after the backup, so only MongoDB has them when the disks are lost."""
    month.tell("FOLLOWER", "SET", TRANSFERRED, "OWNER", "bob")
    period = json.loads(month.tell("PERIOD", "LIST"))["periods"][0]

    def are_down() -> bool:
        month.fleet.work(0.5)
        shares = read_shares(month, period["period"])
        return {each["follower"] for each in shares if each["down_ms"]} >= {DISPUTED, DOWN}

    eventually(are_down, "downtime of the silent services", 60)
    month.fleet.silent = set()
    month.tell("FLEET", "EXCUSE", "ticket-8", period["from"], "now", "power cut", "FOLLOWER", DISPUTED)


def read_shares(month: Month, period: str) -> list[Any]:
    page = json.loads(month.tell("PERIOD", "SHARES", period, 0))
    assert page["cursor"] is None
    return list(page["shares"])


def pay_the_period(month: Month, balances: dict[str, int], folder: Path) -> None:
    """The cluster is down when the period ends, and the payout breaks off with its leader."""
    cluster = month.cluster
    month.tell("FOLLOWER", "WEIGHT", HEAVY, 3)  # only now, because a weight also multiplies points
    cluster.kill(*cluster.ids)
    cluster.start(program=month.program(later_s=PERIOD_S))
    cluster.ready()

    def closed() -> list[str]:
        periods = json.loads(month.tell("PERIOD", "LIST"))["periods"]
        return [each["period"] for each in periods if each["state"] == "closed"]

    eventually(closed, "the period closing", 60)
    (period,) = closed()
    (folder / "plan.yaml").write_text(PLAN)
    month.type("plan", "set", str(folder / "plan.yaml"), "--from", period)
    preview = json.loads(
        month.type("payout", "money", "--period", period, "--pool", "50000", "--dry-run", "--json")
    )
    month.tell("PERIOD", "START", "money", period, json.dumps(preview["plan"]), "broken off")
    month.tell("REWARD", "PAYOUT", "money", 0)
    cluster.kill(cluster.leader())
    files = [f"--xlsx={folder}/money.xlsx", f"--sepa={folder}/money.xml", f"--statements={folder}/statements"]
    paid = json.loads(month.type("payout", "money", "--period", period, "--json", *files))
    assert (paid["state"], paid["owners"]) == ("continued", preview["owners"])
    # It claims the points that no other payout has claimed.
    claimed = {each["follower"]: each["points"] for each in paid["claims"]}
    assert claimed == {name: balance for name, balance in balances.items() if balance}
    owners = {each["owner"]: (Decimal(each["amount"]), Decimal(each["carried"])) for each in paid["owners"]}
    assert owners == due_for(read_shares(month, period))
    assert sum(map(sum, owners.values())) + Decimal(paid["remainder"]) == Decimal("50000.00")
    assert Decimal(paid["total"]) == owners["ann"][0] + owners["bob"][0]
    check_lists(month, folder, owners)
    check_record(month, folder, paid)
    check_reports(month, paid)


Amounts = dict[str, tuple[Decimal, Decimal]]  # what each owner is paid, and what is carried


def due_for(shares: list[Any]) -> Amounts:
    """Share the pool by weight × time × uptime, independently of pay/."""
    assert {each["owner"] for each in shares if each["follower"] == TRANSFERRED} >= {"ann", "bob"}
    assert {each["follower"] for each in shares if each["maintenance_ms"]} == {DISPUTED}
    assert any(each["down_ms"] for each in shares if each["follower"] == DOWN)
    assert {each["follower"] for each in shares} == set(NAMES)
    assert max(shares, key=itemgetter("weight_ms"))["follower"] == HEAVY
    scores: dict[str, Fraction] = {}
    for each in shares:
        payee = each["owner"] or f"service:{each['follower']}"
        uptime = Fraction(each["up_ms"], each["up_ms"] + each["down_ms"] or 1)
        scores[payee] = scores.get(payee, Fraction(0)) + each["weight_ms"] * uptime
    total, none = sum(scores.values()), Decimal(0)
    due = {payee: Decimal(5_000_000 * score // total) / 100 for payee, score in scores.items()}
    assert all(due[owner] for owner in ACCOUNTS)
    return {payee: (each, none) if ACCOUNTS.get(payee) else (none, each) for payee, each in due.items()}


def check_lists(month: Month, folder: Path, owners: Amounts) -> None:
    """The table, CSV, xlsx, the SEPA file and the statements have the same amounts."""
    printed = csv.DictReader(io.StringIO(month.type("payout", "money", "--csv")))
    head, *cells = openpyxl.load_workbook(folder / "money.xlsx").worksheets[0].values
    sheet = (dict(zip(map(str, head), map(str, row), strict=True)) for row in cells)
    for rows in (printed, sheet):
        assert {row["owner"]: (Decimal(row["amount"]), Decimal(row["carried"])) for row in rows} == owners
    sent = {account: owners[owner][0] for owner, account in ACCOUNTS.items() if account}
    table = month.type("payout", "money")
    for account, amount in sent.items():
        assert re.search(rf"{amount:,}\W+{account}", table), table
    assert f"to pay: {sum(sent.values()):,} EUR to 2 owners" in table
    sepa = ElementTree.parse(folder / "money.xml")
    assert sent == {
        each.findtext(".//{*}IBAN"): Decimal(each.findtext(".//{*}InstdAmt", ""))
        for each in sepa.iterfind(".//{*}CdtTrfTxInf")
    }
    assert {Decimal(each.text or "") for each in sepa.iterfind(".//{*}CtrlSum")} == {sum(sent.values())}
    pages = {owner: (folder / "statements" / f"{owner}.html").read_text("utf-8") for owner in ACCOUNTS}
    for owner, page in pages.items():
        assert f"<strong>{owners[owner][0]:,.2f}\u00a0EUR</strong>" in page
    assert f"{owners['cy'][1]:,}" in pages["cy"]
    assert TRANSFERRED in pages["ann"] and TRANSFERRED in pages["bob"]
    assert "power cut" in pages[OWNERS[DISPUTED]]


def check_reports(month: Month, paid: Any) -> None:
    """`rewards --period` has every point that the fleet has earned, and `payouts` has the hash."""
    report = json.loads(month.type("rewards", "--period", paid["period"], "--json"))
    lines = {each["follower"]: each for each in report["followers"]}
    earned = {name: POINTS * len(month.fleet.answered[name]) for name in NAMES}
    earned["w-007"] += 120
    assert {name: line["points"] for name, line in lines.items()} == earned
    assert lines[TRANSFERRED]["owners"] == ["ann", "bob"]
    (down,) = (each for each in paid["services"] if each["follower"] == DOWN)
    assert lines[DOWN]["uptime_percent"] == down["uptime_percent"] < 100
    listed = json.loads(month.type("payouts", "--json"))
    assert itemgetter("total", "sha256")(listed["payouts"][0]) == (paid["total"], paid["sha256"])
    assert [each["state"] for each in listed["unpaid_periods"]] == ["running"]


def check_record(month: Month, folder: Path, paid: Any) -> None:
    """The record has the hash that the log has, and MongoDB has the same payments."""
    record = folder / "statements" / "payout.json"
    sha256 = hashlib.sha256(record.read_bytes()).hexdigest()
    logged = fields(month.tell("REWARD", "PAYOUTS", "money")[0])
    assert sha256 == paid["sha256"] == logged["sha256"]
    totals = json.loads(logged["totals"])
    assert totals == {name: paid[name] for name in totals}
    verified = json.loads(month.type("verify", str(record), "--sha256", sha256, "--json"))
    assert (verified["sound"], verified["totals"]) == (True, totals)
    month.settled()
    with new_client(month.uri) as client:
        stored = client["tested"]["payouts"].find_one({"_id": "money"}) or {}
        pages = list(client["tested"]["payments"].find({"payout": "money"}).sort("page"))
    assert (stored["sha256"], stored["totals"], stored["period"]) == (sha256, totals, paid["period"])
    amounts = itemgetter("owner", "amount", "carried")
    assert [amounts(each) for page in pages for each in page["payments"]] == [*map(amounts, paid["owners"])]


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
