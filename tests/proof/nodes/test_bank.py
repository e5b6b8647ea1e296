"""Three periods are paid through a bank that this project did not write, and the books agree with it.

The bank rejects a payment, returns another and receives a file twice. The leader is killed during a payout.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml

from super_node.database.client import new_client
from super_node.demo.mongodb import MONGOD
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.mongodb import new_server
from tests.support.ports import free_port
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

PERIOD_MS = 6000
MONDAY = date(2027, 1, 4)  # the bank's first day
PAYER, OPENING = "DE02120300000000202051", Decimal("10000.00")
ANN, BOB, CY = "DE89370400440532013000", "NL91ABNA0417164300", "AT611904300234573201"
NEW_BOB, NEW_CY = "BE68539007547034", "FR1420041010050500013M02606"
OWNERS = {"ann": (ANN, 1), "bob": (BOB, 2), "cy": (CY, 4)}  # the account, and the weight of the service
PLAN = {
    "period": "day",
    "currency": "EUR",
    "pool": "1000.00",
    "steps": {0: 1},  # the amounts depend only on the weights, even if a busy machine misses a probe
    "min_measured_percent": 0,
    "payer_name": "The Fleet",
    "payer_iban": PAYER,
}
EARNED = {"ann": Decimal("142.85"), "bob": Decimal("285.71"), "cy": Decimal("571.42")}  # in each period
# A node whose days last a few seconds.
NODE = """
import runpy, sys
sys.path.insert(0, ".")
import super_node.fleet.calendar
from tests.support.zones import short_days
super_node.fleet.calendar.period_at = short_days({origin_ms}, {length_ms})
runpy.run_path("super_node.py", run_name="__main__")
"""
# A client that kills a node after it has recorded a payout's amounts, and before it commits them.
KILLING_CLIENT = """
import os, runpy, signal, sys
sys.path.insert(0, ".")
from super_node.remote.cluster import ClusterClient
real = ClusterClient.ask
def ask(self, *command):
    if command[:2] == ("PERIOD", "COMMIT"):
        os.kill({pid}, signal.SIGKILL)
    return real(self, *command)
ClusterClient.ask = ask
runpy.run_path("super_node.py", run_name="__main__")
"""


class Bank:
    """The HTTP API of mock-bank."""

    def __init__(self, port: int) -> None:
        self._url, self.today = f"http://127.0.0.1:{port}", MONDAY

    def ask(self, method: str, path: str, body: bytes | dict[str, Any] | None = None) -> Any:
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        kind = "application/xml" if isinstance(body, bytes) else "application/json"
        request = urllib.request.Request(self._url + path, data, {"Content-Type": kind}, method=method)
        with urllib.request.urlopen(request, timeout=10) as reply:
            return json.load(reply)

    def open_account(self, name: str, iban: str, **more: Any) -> None:
        self.ask("POST", "/_mock/accounts", {"id": name, "name": name, "iban": iban, **more})

    def accepts(self, file: Path) -> bool:
        try:
            self.ask("POST", "/payments", file.read_bytes())
        except urllib.error.HTTPError as error:
            with error:
                assert error.code == 422, error.read()
            return False
        return True

    def replies_of_a_week(self) -> list[Any]:
        """Return the new messages for the payer, without those between banks."""
        self.ask("POST", "/_mock/advance?days=7")
        self.today += timedelta(days=7)
        messages = self.ask("GET", "/_mock/mailbox")
        return [each for each in messages if each["account"] == "PAYER" and "pacs" not in each["type"]]

    def spent(self) -> Decimal:
        return OPENING - Decimal(self.ask("GET", "/_mock/accounts/PAYER")["balance"]) / 100


@pytest.fixture
def bank() -> Iterator[Bank]:
    with running_bank() as started:
        yield started


@contextmanager
def running_bank() -> Iterator[Bank]:
    port = free_port()
    command = [sys.executable, "-m", "mockbank", "--port", str(port), "--clock", f"{MONDAY}T09:00", "-q"]
    with subprocess.Popen(command) as process:
        try:
            found = Bank(port)
            eventually(lambda: found.ask("GET", "/_mock/health"), "the bank answering", 30)
            found.open_account("PAYER", PAYER, balance=int(100 * OPENING))
            yield found
        finally:
            process.kill()


class Cashier:
    """Runs the commands of super_node.py. replies: the bank's files so far."""

    def __init__(self, cluster: Cluster, program: list[str], uri: str, bank: Bank) -> None:
        self.cluster, self.program, self.uri, self.bank = cluster, program, uri, bank
        self.replies: list[Path] = []

    def tell(self, *words: str | int) -> Any:
        return self.cluster.execute(self.cluster.leader(), *words, idempotent=True)

    def run(self, *words: str | Path, program: Sequence[str] = PROGRAM) -> Any:
        command = [*program, *map(str, words), "--json", "--config", str(self.cluster.config)]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return json.loads(done.stdout)

    def closed_periods(self, since_ms: int) -> list[str]:
        periods = reversed(json.loads(self.tell("PERIOD", "LIST"))["periods"])
        return [each["period"] for each in periods if each["state"] == "closed" and each["from"] > since_ms]

    def export(self, name: str, *options: str, program: Sequence[str] = PROGRAM) -> Path:
        file = self.cluster.directory / f"{name}.xml"
        self.run(
            "payout", name, "--sepa", file, "--execute-on", str(self.bank.today), *options, program=program
        )
        return file

    def payments(self, name: str, field: str = "state") -> dict[str, str]:
        payments = self.run("money", "payments", "--payout", name)["payments"]
        return {each["owner"]: each[field] for each in payments}

    def reconcile(self) -> list[str]:
        """Read the replies of the next week. Return the outcomes of the reports that were not matched."""
        unmatched = []
        for message in self.bank.replies_of_a_week():
            file = self.cluster.directory / f"reply-{len(self.replies)}.xml"
            file.write_text(message["body"], "utf-8")
            self.replies.append(file)
            unmatched += [each["outcome"] for each in self.run("money", "reconcile", file)["unmatched"]]
        return unmatched

    def check_books(self, periods: int, **owed: Decimal) -> None:
        """Every owner has been paid all but `owed`, and the bank and MongoDB have the same sum."""
        fields = "credited", "owed", "pending", "paid"
        balances = self.run("money", "balances")["owners"]
        assert {each["owner"]: [Decimal(each[field]) for field in fields] for each in balances} == {
            owner: [periods * earned, owed.get(owner, 0), 0, periods * earned - owed.get(owner, 0)]
            for owner, earned in EARNED.items()
        }
        assert sum(Decimal(each["paid"]) for each in balances) == self.bank.spent() == self.paid_in_mongodb()

    def paid_in_mongodb(self) -> Decimal:
        index = int(self.cluster.info(self.cluster.leader())["applied_index"])

        def amount_if(side: str) -> dict[str, Any]:
            return {"$cond": [{"$eq": [f"$entries.{side}", "paid"]}, {"$toDecimal": "$entries.amount"}, 0]}

        paid = {"$sum": {"$subtract": [amount_if("credit"), amount_if("debit")]}}
        with new_client(self.uri) as client:
            database = client["tested"]
            written = {"applied_index": {"$gte": index}}
            eventually(lambda: database["projection"].find_one(written), "MongoDB having everything", 60)
            query = [{"$unwind": "$entries"}, {"$group": {"_id": None, "paid": paid}}]
            (found,) = database["journal"].aggregate(query)
        return Decimal(str(found["paid"]))


def transfers_in(file: Path) -> dict[str | None, Decimal]:
    return {
        each.findtext(".//{*}IBAN"): Decimal(each.findtext(".//{*}InstdAmt", ""))
        for each in ElementTree.parse(file).iterfind(".//{*}CdtTrfTxInf")
    }


@pytest.fixture
def cashier(tmp_path: Path, bank: Bank) -> Iterator[Cashier]:
    program = [sys.executable, "-c", NODE.format(origin_ms=int(time.time()) * 1000, length_ms=PERIOD_MS)]
    with (
        new_server(tmp_path / "mongo", MONGOD) as mongo,
        running(
            tmp_path,
            program=program,
            rewards={"interval_ms": 500, "ban_threshold": 1000},
            checks={"networks": ["127.0.0.0/8"]},
            database={"uri": mongo.uri, "name": "tested"},
            payouts=PLAN,
        ) as cluster,
    ):
        yield Cashier(cluster, program, mongo.uri, bank)


def test_the_books_and_the_bank_agree_to_the_cent(cashier: Cashier, bank: Bank) -> None:
    cluster = cashier.cluster
    lead_with_another_plan(cashier, 3)
    url = f"tcp://127.0.0.1:{cluster.addresses[1]['http_port']}"
    for owner, (account, weight) in OWNERS.items():
        cashier.tell("OWNER", "SET", owner, "NAME", owner.title(), "ACCOUNT", account)
        cashier.tell(
            "FOLLOWER", "SET", f"{owner}-1", "ENROLL", "OWNER", owner, "WEIGHT", weight, "CHECK", url
        )
    enrolled_ms = int(time.time() * 1000)
    eventually(lambda: len(cashier.closed_periods(enrolled_ms)) >= 3, "three closed periods", 90)
    first, second, third = cashier.closed_periods(enrolled_ms)[:3]
    assert cashier.run("plan", "show")["plan"]["pool"] == PLAN["pool"]

    # Bob's account is closed, so the bank rejects his payment.
    bank.open_account("BOB", BOB, behaviour="closed-account")
    assert bank.accepts(cashier.export("first", "--period", first))
    assert cashier.reconcile() == []
    assert cashier.payments("first") == {"ann": "paid", "bob": "returned", "cy": "paid"}
    cashier.check_books(1, bob=EARNED["bob"])

    # Bob's new account gets both periods. Cy's payment comes back after the payout is marked as paid.
    cashier.tell("OWNER", "SET", "bob", "ACCOUNT", NEW_BOB)
    file = cashier.export("second", "--period", second)
    assert transfers_in(file) == {ANN: EARNED["ann"], NEW_BOB: 2 * EARNED["bob"], CY: EARNED["cy"]}
    parameters = {"days": 2, "reason": "AC04", "end_to_end_id": cashier.payments("second", "id")["cy"]}
    bank.ask("PATCH", "/_mock/accounts/PAYER", {"behaviour": "return-later", "parameters": parameters})
    assert bank.accepts(file)
    cashier.run("payout", "second", "--paid")
    assert cashier.reconcile() == []
    assert cashier.payments("second") == {"ann": "paid", "bob": "paid", "cy": "returned"}
    cashier.check_books(2, cy=EARNED["cy"])

    # The leader is killed during the third payout. Its file is exported again, and uploaded twice.
    cashier.tell("OWNER", "SET", "cy", "ACCOUNT", NEW_CY)
    file = kill_leader_during_payout(cashier, "third", third)
    uploaded = file.read_bytes()
    assert transfers_in(file) == {ANN: EARNED["ann"], NEW_BOB: EARNED["bob"], NEW_CY: 2 * EARNED["cy"]}
    assert bank.accepts(file)
    file.unlink()
    assert cashier.export("third").read_bytes() == uploaded
    assert not bank.accepts(file)
    assert cashier.reconcile() == []  # the debit of the first upload answers the duplicate
    cashier.check_books(3)

    # No reply changes anything when it is read again, even in another order.
    entries = cashier.run("money", "entries")
    for file in reversed(cashier.replies):
        assert cashier.run("money", "reconcile", file)["changes"] == []
    assert cashier.run("money", "entries") == entries
    cashier.check_books(3)
    cluster.agree()


def lead_with_another_plan(cashier: Cashier, node: int) -> None:
    """Restart a node with a larger pool in its file, and make it the leader."""
    cluster = cashier.cluster
    before = eventually(lambda: cashier.run("plan", "show")["set"], "the plan of config.yaml", 30)
    settings = yaml.safe_load(cluster.config.read_text())
    settings["payouts"]["pool"] = "9000.00"
    cluster.configs[node] = cluster.directory / "other.yaml"
    cluster.configs[node].write_text(yaml.safe_dump(settings))
    cluster.kill(node)
    cluster.start(node, program=cashier.program)
    cluster.ready(node)
    cluster.lead(node)
    warning = f"config.yaml of node-{node} does not count"
    eventually(lambda: all(warning in cluster.log_of(each) for each in cluster.ids), "the warnings", 30)
    shown = cashier.run("plan", "show")
    assert (shown["plan"]["pool"], shown["set"]) == (PLAN["pool"], before)
    assert [f"node-{node}" in each for each in shown["warnings"]] == [True]


def kill_leader_during_payout(cashier: Cashier, name: str, period: str) -> Path:
    """The run that loses its leader must complete the payout, and write the file."""
    cluster, leader = cashier.cluster, cashier.cluster.leader()
    program = sys.executable, "-c", KILLING_CLIENT.format(pid=cluster.processes[leader].pid)
    file = cashier.export(name, "--period", period, program=program)
    assert cluster.exit_code(leader) == -signal.SIGKILL
    cluster.start(leader, program=cashier.program)
    cluster.ready(leader)
    return file
