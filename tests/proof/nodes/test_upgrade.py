"""A cluster of an earlier release is upgraded node by node, as docs/operating/upgrade.md describes.

It has TLS, users, MongoDB and clients at work. Of its periods, one is paid, one has a payout that is not
marked as paid, one has no payout, and one is running.
"""

from __future__ import annotations

import json
import operator
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import redis
import yaml

from super_node.database.client import new_client
from super_node.runtime.rules import NEWEST, OLDEST_RELEASE, OLDEST_RUNNING
from tests.proof.chaos import login
from tests.proof.chaos.books import REWARDS
from tests.proof.chaos.followers import Follower
from tests.proof.chaos.judge import check_counters
from tests.proof.chaos.linearizability import LINEARIZABLE, check
from tests.proof.chaos.mongo import DATABASE, check_mongo
from tests.proof.chaos.work import Work
from tests.proof.nodes.test_bank import ANN, BOB, CY, PAYER, transfers_in
from tests.support.cluster import ROOT, Cluster
from tests.support.installs import last_of_log
from tests.support.ledger import check_balances, follower_info
from tests.support.mongodb import new_server
from tests.support.releases import checkout
from tests.support.services import service
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

SECRET = "a-secret-of-twenty-characters"
WEIGHTS = {"ann": 1, "bob": 2, "cy": 4}
PLAN = {
    "period": "day",
    "currency": "EUR",
    "rate": 864_000,  # a cent for each millisecond and unit of weight
    "steps": {0: 1},  # the amounts depend only on the time, even if a busy machine misses a probe
    "min_measured_percent": 0,
    "payer_name": "The Fleet",
    "payer_iban": PAYER,
}
# A node of either release whose days end at the times in a file. The next leader replaces a `?` with a time.
NODE = """
import datetime, pathlib, runpy, sys
release, file = sys.argv.pop(1), pathlib.Path(sys.argv.pop(1))
sys.path[0] = release
from super_node.fleet import calendar
DAY_MS = 86_400_000
def period_at(at_ms, unit, zone):
    if "?" in file.read_text():
        file.write_text(file.read_text().replace("?", str(at_ms + 3000)))
    ends = [int(each) for each in file.read_text().split()]
    while ends[-1] <= at_ms:
        ends.append(ends[-1] + DAY_MS)
    number = sum(end <= at_ms for end in ends)
    name = datetime.date(1999, 12, 31) + datetime.timedelta(days=number)
    planned = getattr(calendar, "PlannedPeriod", None) or calendar.Planned  # its name in 0.11.0
    return planned(str(name), ends[number], zone.key, DAY_MS)
calendar.period_at = period_at
runpy.run_path(release + "/super_node.py", run_name="__main__")
"""


class Office:
    """The cluster, its MongoDB, and the programs of both releases."""

    def __init__(self, directory: Path, stack: ExitStack, release: str) -> None:
        self.directory = directory
        self.old = checkout(release, directory / f"release-{release}")
        self.old_rules = int(release.split(".")[1])
        self.mongo = stack.enter_context(new_server(directory / "mongo"))
        self._service = stack.enter_context(service())
        sample = yaml.safe_load((self.old / "config.yaml").read_text())
        changes: dict[str, dict[str, Any]] = {
            "raft": {"digest_interval_s": 1},
            "rewards": REWARDS,
            "payouts": PLAN,
            "checks": {"networks": ["127.0.0.1"]},
            "database": {"uri": self.mongo.uri, "name": DATABASE},
        }
        sections = {key: sample[key] | changes[key] for key in changes}
        self.cluster = Cluster(directory, secure=True, **sections)
        stack.callback(self.cluster.stop)
        self._ends = directory / "ends"
        self._ends.write_text(str(int(time.time()) * 1000))

    def attempt(self, release: Path, user: str, line: str) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"SUPER_NODE_SECURITY__LOGIN__USER": user}
        if user != "admin":
            environment["SUPER_NODE_SECURITY__LOGIN__SECRET"] = SECRET
        command = [sys.executable, str(release / "super_node.py"), *line.split()]
        return subprocess.run(
            command,
            cwd=self.directory,
            env=environment,
            input="",
            text=True,
            capture_output=True,
            timeout=120,
        )

    def type(self, release: Path, user: str, line: str) -> str:
        done = self.attempt(release, user, line)
        assert done.returncode == 0, done
        return done.stdout

    def run(self, release: Path, user: str, line: str) -> Any:
        return json.loads(self.type(release, user, f"{line} --json"))

    def start(self, release: Path, *nodes: int) -> None:
        self.cluster.start(*nodes, program=[sys.executable, "-c", NODE, str(release), str(self._ends)])

    def stop(self, node: int) -> None:
        self.cluster.kill(node, sig=signal.SIGTERM)
        assert self.cluster.exit_code(node) == 0

    def found(self) -> None:
        """Create certificates and users with the old release and its manual, and start its nodes."""
        shutil.rmtree(self.directory / "certs")
        for line in ("init", "node 1", "node 2", "node 3", "client admin"):
            self.type(self.old, "admin", f"certs {line}")
        manual = "".join(page.read_text() for page in self.old.glob("docs/*/*.md")).replace("\\|", "|")
        roles = dict(re.findall(r"(?:\| `|user )(admin|monitor|treasurer) on (?:#HASH )?([^`'\n]+)", manual))
        users = [f"user {name} on >{SECRET} {roles[name]}\n" for name in ("admin", "monitor")]
        (self.directory / "users.acl").write_text("".join(["user default off\n", *users]))
        self.start(self.old)
        self.cluster.ready()
        self.cluster.founded()
        eventually(lambda: self.rules() == {self.old_rules}, "the old rules", 30)
        self.type(self.old, "admin", f"cli ACL SETUSER treasurer on >{SECRET} {roles['treasurer']}")

    def rules(self) -> set[int]:
        """Return the rules versions that are active on the running nodes."""
        return {int(self.cluster.info(node)["rules"]) for node in self.cluster.alive()}

    def apply_fleet(self, release: Path, **accounts: str) -> Any:
        """Give each owner one service. Return the changes."""
        url = self._service.url(path="/")
        rows = [
            f"{owner}-1,{url},{owner},{owner}@example.org,{accounts.get(owner, '')},{weight}"
            for owner, weight in WEIGHTS.items()
        ]
        (self.directory / "fleet.csv").write_text("\n".join(["name,url,owner,email,account,weight", *rows]))
        return self.run(release, "admin", "fleet apply fleet.csv")["changes"]

    def closed_periods(self) -> list[Any]:
        listed = json.loads(self.cluster.execute(self.cluster.leader(), "PERIOD", "LIST"))["periods"]
        return [each for each in listed if each["state"] == "closed"]

    def _points(self) -> list[int]:
        return [follower_info(self.cluster, 1, f"{owner}-1")["earned"] for owner in WEIGHTS]

    def close_period(self) -> tuple[str, dict[str, Decimal]]:
        """Return the period's name, and what each owner has earned if enrolled for all of it."""
        start = self._points()
        eventually(
            lambda: all(map(operator.gt, self._points(), start, strict=True)),
            "a passed probe of each service",
            60,
        )
        before = len(self.closed_periods())
        self._ends.write_text(self._ends.read_text() + " ?")
        self.cluster.lead(self.cluster.followers()[0])
        eventually(lambda: len(self.closed_periods()) > before, "the close of the period", 60)
        period = self.closed_periods()[0]
        euros = Decimal(period["until"] - period["from"]) / 100
        return period["period"], {owner: weight * euros for owner, weight in WEIGHTS.items()}

    def install(self, node: int, release: Path) -> None:
        """Restart a node with a release, and wait until it has compared its state with the others'."""
        self.stop(node)
        self.start(release, node)
        self.cluster.ready(node)
        newest = last_of_log(self.cluster, self.cluster.leader())
        eventually(
            lambda: int(self.cluster.info(node)["last_digest_index"]) > newest, "a compared digest", 60
        )
        eventually(lambda: self.problems() <= {"upgrade_pending"}, "a good status", 60)

    def problems(self) -> set[str]:
        """Return the codes of the problems that this release's `status` shows."""
        report = json.loads(self.attempt(ROOT, "monitor", "status --json").stdout)
        return {problem["code"] for problem in report["problems"]}

    def export(self, release: Path, name: str, period: str) -> bytes:
        file = self.directory / f"{name}.xml"
        file.unlink(missing_ok=True)
        self.run(release, "treasurer", f"payout {name} --period {period} --sepa {file.name}")
        return file.read_bytes()

    def preview(self, release: Path, period: str) -> dict[str, Decimal]:
        owners = self.run(release, "treasurer", f"payout preview --period {period} --dry-run")["owners"]
        return {each["owner"]: Decimal(each["earned"]) for each in owners if each["owner"] in WEIGHTS}

    def books(self) -> dict[str, list[Decimal]]:
        """Return each owner's owed, pending and paid amounts."""
        return {
            each["owner"]: [Decimal(each[field]) for field in ("owed", "pending", "paid")]
            for each in self.run(ROOT, "treasurer", "money balances")["owners"]
            if each["owner"] in WEIGHTS
        }


def upgrade_without_a_pause(office: Office, check_amounts: Callable[[], None]) -> None:
    """Each release leads the other, and a node is rolled back with the files that this release wrote."""
    cluster = office.cluster
    (first, second), last = cluster.followers(), cluster.leader()
    office.install(first, ROOT)
    cluster.lead(first)
    check_amounts()
    cluster.execute(first, "RAFT", "SNAPSHOT")
    office.install(first, office.old)
    office.install(first, ROOT)
    office.install(second, ROOT)
    cluster.lead(last)
    check_amounts()
    assert office.rules() == {office.old_rules}
    office.install(last, ROOT)
    assert not any("paused for an upgrade" in cluster.log_of(node) for node in cluster.ids)


def upgrade_with_a_pause(office: Office, check_amounts: Callable[[], None]) -> None:
    """The upgraded nodes are killed at each step. The old leader is killed with writes in flight."""
    cluster = office.cluster
    (first, last), leader = cluster.followers(), cluster.leader()

    def assert_is_paused(problem: str) -> None:
        eventually(lambda: office.problems() == {problem}, "the pause in the status", 60)
        eventually(lambda: cluster.info(first)["outdated"], "a handshake with an old node", 60)
        with pytest.raises(redis.RedisError, match="paused for an upgrade"):
            cluster.client(first).execute_command("GET", "key")

    office.stop(first)
    for _ in range(2):
        office.start(ROOT, first)
        assert_is_paused("upgrade_pending")  # the old nodes are still a majority
        cluster.kill(first)
    office.start(ROOT, first)
    assert_is_paused("upgrade_pending")
    assert "upgrade to finish" in office.attempt(ROOT, "treasurer", "payouts").stderr

    cluster.kill(leader)
    assert_is_paused("no_leader")
    for _ in range(2):
        office.start(ROOT, leader)
        eventually(lambda: cluster.info(leader)["leader_id"], "an election among the upgraded nodes", 60)
        cluster.kill(leader)
    office.start(ROOT, leader)
    cluster.ready(leader)
    eventually(lambda: office.rules() == {office.old_rules, OLDEST_RUNNING}, "the floor", 60)
    eventually(lambda: office.problems() == {"node_rejected"}, "the last old node in the status", 60)
    check_amounts()
    office.install(last, ROOT)


def check_clients(cluster: Cluster, work: Work) -> None:
    """Stop the clients and followers. Every node must have what they were told."""
    assert sorted(cluster.alive()) == cluster.ids, "a node has exited"
    operations = work.rest()
    print(f"{len(operations)} operations")
    assert [verdict for verdict in check(operations) if verdict.answer != LINEARIZABLE] == []
    assert check_counters(operations) == []
    for follower in work.followers:
        for node in cluster.ids:
            assert work.check_follower(follower, node, later=False) == []
    assert work.findings.wrong == [] and work.findings.silences == []
    check_balances(cluster)
    cluster.agree()


@pytest.fixture(params=[OLDEST_RELEASE, "0.11.0"])
def office(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Office]:
    with ExitStack() as stack:
        yield Office(tmp_path, stack, request.param)


def test_an_upgrade_under_load_loses_no_write_and_changes_no_amount(office: Office) -> None:
    cluster, old = office.cluster, office.old
    office.found()
    office.apply_fleet(old, ann=ANN, bob=BOB)  # Cy has no account, so Cy's money is carried
    office.close_period()  # the services were enrolled for only a part of it

    first, paid = office.close_period()
    office.export(old, "pay-1", first)
    office.run(old, "treasurer", "payout pay-1 --paid")
    second, unmarked = office.close_period()
    uploaded = office.export(old, "pay-2", second)
    assert transfers_in(office.directory / "pay-2.xml") == {ANN: unmarked["ann"], BOB: unmarked["bob"]}
    third, unpaid = office.close_period()

    def check_amounts() -> None:
        for release in (old, ROOT) if office.old_rules == OLDEST_RUNNING else (ROOT,):
            assert office.export(release, "pay-2", second) == uploaded
            assert office.preview(release, third) == unpaid

    login.log_in(cluster.security)
    with Work(cluster, "upgrade", 4, [Follower, Follower]) as work:
        office.type(old, "admin", "backup before-upgrade.backup")
        upgrade = upgrade_without_a_pause if office.old_rules == OLDEST_RUNNING else upgrade_with_a_pause
        upgrade(office, check_amounts)
        eventually(lambda: office.rules() == {NEWEST}, "the newest rules", 30)
        check_amounts()
        check_clients(cluster, work)
    assert check_mongo(cluster, office.mongo, [each.book for each in work.followers], work.ear.heard)[0] == []
    assert office.books() == {
        "ann": [0, unmarked["ann"], paid["ann"]],
        "bob": [0, unmarked["bob"], paid["bob"]],
        "cy": [paid["cy"] + unmarked["cy"], 0, 0],
    }

    # The next payout has the carried money, and the period of the upgrade is paid in full.
    office.run(ROOT, "treasurer", "payout pay-2 --paid")
    assert [each["id"] for each in office.apply_fleet(ROOT, ann=ANN, bob=BOB, cy=CY)] == ["cy"]
    office.export(ROOT, "pay-3", third)
    expected = {ANN: unpaid["ann"], BOB: unpaid["bob"], CY: paid["cy"] + unmarked["cy"] + unpaid["cy"]}
    assert transfers_in(office.directory / "pay-3.xml") == expected
    office.run(ROOT, "treasurer", "payout pay-3 --paid")
    fourth, running = office.close_period()
    office.export(ROOT, "pay-4", fourth)
    office.run(ROOT, "treasurer", "payout pay-4 --paid")
    totals = {owner: sum(each[owner] for each in (paid, unmarked, unpaid, running)) for owner in WEIGHTS}
    assert office.books() == {owner: [0, 0, total] for owner, total in totals.items()}
    eventually(lambda: paid_in_mongodb(office) == sum(totals.values()), "all payments in MongoDB", 60)
    office.type(ROOT, "admin", "verify before-upgrade.backup")
    assert cluster.troubles("upgrade") == []
    cluster.agree()


def paid_in_mongodb(office: Office) -> Decimal:
    with new_client(office.mongo.uri) as client:
        entries = [each for found in client[DATABASE]["journal"].find() for each in found["entries"]]
    return sum((Decimal(each["amount"]) for each in entries if each["credit"] == "paid"), Decimal(0))
