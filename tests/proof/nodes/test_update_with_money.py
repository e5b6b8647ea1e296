"""A cluster of release 0.9.0 is upgraded node by node, as docs/operating/upgrade.md describes.

It has TLS, users, MongoDB and clients at work. Of its periods, one is paid, one has a payout that is not
marked as paid, one has no payout, and one is running. The programs of 0.9.0 keep their documented users.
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
from collections.abc import Iterator
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import yaml

from super_node.database.client import new_client
from super_node.runtime.rules import NEWEST
from tests.proof.chaos import login
from tests.proof.chaos.books import REWARDS
from tests.proof.chaos.followers import Follower
from tests.proof.chaos.mongo import DATABASE, check_mongo
from tests.proof.chaos.work import Work
from tests.proof.nodes.test_bank import ANN, BOB, CY, PAYER, transfers_in
from tests.proof.nodes.test_update import answers_its_turns, check_everything, checkout, program, rules
from tests.support.cluster import FOLLOWERS, ROOT, Cluster
from tests.support.inboxes import MailServer, inbox
from tests.support.installs import last_of_log
from tests.support.ledger import follower_info
from tests.support.mongodb import new_server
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
import datetime, importlib, pathlib, runpy, sys
release, module, file = sys.argv.pop(1), sys.argv.pop(1), pathlib.Path(sys.argv.pop(1))
sys.path[0] = release
calendar, DAY_MS = importlib.import_module(module), 86_400_000
def period_at(at_ms, unit, zone):
    if "?" in file.read_text():
        file.write_text(file.read_text().replace("?", str(at_ms + 3000)))
    ends = [int(each) for each in file.read_text().split()]
    while ends[-1] <= at_ms:
        ends.append(ends[-1] + DAY_MS)
    number = sum(end <= at_ms for end in ends)
    name = datetime.date(1999, 12, 31) + datetime.timedelta(days=number)
    planned = getattr(calendar, "PlannedPeriod", None) or calendar.Planned  # its name until 0.11.0
    return planned(str(name), ends[number], zone.key, DAY_MS)
calendar.period_at = period_at
runpy.run_path(release + "/super_node.py", run_name="__main__")
"""


class Office:
    """The cluster, its MongoDB and mail server, and the programs of both releases."""

    def __init__(
        self, directory: Path, stack: ExitStack, release: str = "0.9.0", **more: dict[str, Any]
    ) -> None:
        """more: further keys for the sections of config.yaml."""
        self.directory, self._stack = directory, stack
        self.old = checkout(release, directory / f"release-{release}")
        self._old_rules = int(release.split(".")[1])
        self.mongo = stack.enter_context(new_server(directory / "mongo"))
        self.mails = stack.enter_context(inbox(MailServer))
        self._service = stack.enter_context(service())
        sample = yaml.safe_load((self.old / "config.yaml").read_text())
        changes: dict[str, dict[str, Any]] = {
            "raft": {"digest_interval_s": 1},
            "rewards": REWARDS,
            "payouts": PLAN,
            "checks": {"networks": ["127.0.0.1"]},
            "database": {"uri": self.mongo.uri, "name": DATABASE},
            "notify": {"mail_server": f"mailto://{self.mails.at}?from=fleet@example.org"},
        }
        sections = {key: sample[key] | changes.get(key, {}) | more.get(key, {}) for key in changes | more}
        self.cluster = Cluster(directory, secure=True, **sections)
        stack.callback(self.cluster.stop)
        self.options: list[str] = []  # of every program
        self._ends = directory / "ends"
        self._ends.write_text(str(int(time.time()) * 1000))

    def launch(self, release: Path, user: str, *words: str, **streams: Any) -> subprocess.Popen[str]:
        """Start a program, which lives until the end of the test at most."""
        environment = os.environ | {"SUPER_NODE_SECURITY__LOGIN__USER": user}
        if user != "admin":
            environment["SUPER_NODE_SECURITY__LOGIN__SECRET"] = SECRET
        command = [*program(release), *words, *self.options]
        process = subprocess.Popen(command, cwd=self.directory, env=environment, text=True, **streams)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def type(self, release: Path, user: str, line: str) -> str:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        process = self.launch(release, user, *line.split(), **pipes)
        out, err = process.communicate(timeout=120)
        assert process.returncode == 0, (release, user, line, out, err)
        return out

    def run(self, release: Path, user: str, line: str) -> Any:
        return json.loads(self.type(release, user, f"{line} --json"))

    def start(self, release: Path, *nodes: int) -> None:
        module = "fleet.calendar" if (release / "fleet/calendar.py").exists() else "super_node.fleet.calendar"
        self.cluster.start(
            *nodes, program=[sys.executable, "-c", NODE, str(release), module, str(self._ends)]
        )
        self.cluster.ready(*nodes)

    def found(self) -> None:
        """Create certificates and users with the old release and its manual, and start its nodes."""
        shutil.rmtree(self.directory / "certs")
        for line in ("init", "node 1", "node 2", "node 3", "client admin"):
            self.type(self.old, "admin", f"certs {line}")
        manual = "".join(page.read_text() for page in self.old.glob("docs/*/*.md")).replace("\\|", "|")
        roles = dict(
            re.findall(r"(?:\| `|user )(admin|monitor|cashier|notify) on (?:#HASH )?([^`'\n]+)", manual)
        )
        users = [f"user {name} on >{SECRET} {roles[name]}\n" for name in ("admin", "monitor", "notify")]
        (self.directory / "users.acl").write_text("".join(["user default off\n", *users]))
        self.start(self.old)
        self.cluster.founded()
        eventually(lambda: rules(self.cluster) == {self._old_rules}, "the old rules", 30)
        self.type(self.old, "admin", f"cli ACL SETUSER cashier on >{SECRET} {roles['cashier']}")

    def apply_fleet(self, **accounts: str) -> Any:
        """Give each owner one service. Return the changes."""
        url = self._service.url(path="/")
        rows = [
            f"{owner}-1,{url},{owner},{owner}@example.org,{accounts.get(owner, '')},{weight}"
            for owner, weight in WEIGHTS.items()
        ]
        (self.directory / "fleet.csv").write_text("\n".join(["name,url,owner,email,account,weight", *rows]))
        return self.run(self.old, "admin", "fleet apply fleet.csv")["changes"]

    def closed_periods(self) -> list[Any]:
        listed = json.loads(self.cluster.execute(self.cluster.leader(), "PERIOD", "LIST"))["periods"]
        return [each for each in listed if each["state"] == "closed"]

    def _points(self) -> list[int]:
        return [follower_info(self.cluster, 1, f"{owner}-1")["earned"] for owner in WEIGHTS]

    def close_period(self) -> tuple[str, dict[str, Decimal]]:
        """Return the period's name, and what each owner has earned if enrolled for all of it."""
        start = self._points()
        eventually(lambda: all(map(operator.gt, self._points(), start)), "a passed probe of each service", 60)
        before = len(self.closed_periods())
        self._ends.write_text(self._ends.read_text() + " ?")
        self.cluster.lead(self.cluster.followers()[0])
        eventually(lambda: len(self.closed_periods()) > before, "the close of the period", 60)
        period = self.closed_periods()[0]
        euros = Decimal(period["until"] - period["from"]) / 100
        return period["period"], {owner: weight * euros for owner, weight in WEIGHTS.items()}

    def install(self, node: int, release: Path) -> None:
        """Restart a node with a release, and wait until it has compared its state with the others'."""
        cluster = self.cluster
        cluster.kill(node, sig=signal.SIGTERM)
        assert cluster.exit_code(node) == 0
        self.start(release, node)
        newest = last_of_log(cluster, cluster.leader())
        eventually(lambda: int(cluster.info(node)["last_digest_index"]) > newest, "a compared digest", 60)
        eventually(lambda: self.run(self.old, "monitor", "status"), "a good status", 60)

    def export(self, release: Path, name: str, period: str) -> bytes:
        file = self.directory / f"{name}.xml"
        file.unlink(missing_ok=True)
        self.run(release, "cashier", f"payout {name} --period {period} --sepa {file.name}")
        return file.read_bytes()

    def preview(self, release: Path, period: str) -> dict[str, Decimal]:
        owners = self.run(release, "cashier", f"payout preview --period {period} --dry-run")["owners"]
        return {each["owner"]: Decimal(each["earned"]) for each in owners if each["owner"] in WEIGHTS}

    def books(self) -> dict[str, list[Decimal]]:
        """Return each owner's owed, pending and paid amounts."""
        return {
            each["owner"]: [Decimal(each[field]) for field in ("owed", "pending", "paid")]
            for each in self.run(ROOT, "cashier", "money balances")["owners"]
            if each["owner"] in WEIGHTS
        }

    def mailed_amounts(self, owner: str, verb: str) -> list[Decimal]:
        text = self.mails.text(f"{owner}@example.org")
        in_letter = {"will pay": "will be sent", "has paid": "was sent"}[verb]  # since 0.12.0
        amounts = re.findall(rf"payout pay-\d {verb} (\S+) EUR|(\S+) EUR,? {in_letter}", text)
        return [Decimal((old or new).replace(",", "")) for old, new in amounts]


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    with ExitStack() as stack:
        yield Office(tmp_path, stack)


def test_an_upgrade_from_0_9_0_loses_no_write_and_changes_no_amount(office: Office) -> None:
    cluster, old = office.cluster, office.old
    office.found()
    office.apply_fleet(ann=ANN, bob=BOB)  # Cy has no account, so Cy's money is carried
    office.type(old, "admin", f"follower-access {FOLLOWERS[0]} --dir .")
    log = office.directory / "daemons.log"
    with log.open("w") as stream:
        daemons = [
            office.launch(old, "notify", "notify", stderr=stream),
            office.launch(old, "admin", "follower", f"{FOLLOWERS[0]}.access", stderr=stream),
        ]
    eventually(lambda: "this notify sends" in log.read_text(), "notify at work", 60)
    office.close_period()  # the services were enrolled for only a part of it

    first, paid = office.close_period()
    office.export(old, "pay-1", first)
    office.run(old, "cashier", "payout pay-1 --paid")
    second, unmarked = office.close_period()
    uploaded = office.export(old, "pay-2", second)
    assert transfers_in(office.directory / "pay-2.xml") == {ANN: unmarked["ann"], BOB: unmarked["bob"]}
    third, unpaid = office.close_period()
    figures = office.run(old, "cashier", f"rewards --period {third}")

    def check_amounts() -> None:
        assert office.run(old, "cashier", f"rewards --period {third}") == figures
        for release in (old, ROOT):
            if release == old or rules(cluster) == {NEWEST}:  # the books must record today's export
                assert office.export(release, "pay-2", second) == uploaded
            assert office.preview(release, third) == unpaid

    login.log_in(cluster.security)
    with Work(cluster, "upgrade", 4, [Follower, Follower]) as work:
        office.type(old, "admin", "backup before-upgrade.backup")
        (one, two), last = cluster.followers(), cluster.leader()
        office.install(one, ROOT)
        cluster.lead(one)
        check_amounts()
        cluster.execute(one, "RAFT", "SNAPSHOT")
        office.install(one, old)  # a rollback, with the log and the snapshot that the new release wrote
        office.install(one, ROOT)
        office.install(two, ROOT)
        cluster.lead(last)
        check_amounts()
        assert rules(cluster) == {9}
        office.install(last, ROOT)
        eventually(lambda: rules(cluster) == {NEWEST}, "the newest rules", 30)
        check_amounts()
        eventually(lambda: answers_its_turns(cluster), "a turn of the old follower", 30)
        check_everything(cluster, work)
    assert check_mongo(cluster, office.mongo, [each.book for each in work.followers], work.ear.heard)[0] == []
    assert office.books() == {
        "ann": [0, unmarked["ann"], paid["ann"]],
        "bob": [0, unmarked["bob"], paid["bob"]],
        "cy": [paid["cy"] + unmarked["cy"], 0, 0],
    }

    # The old command line finishes the unmarked payout, and makes the next one with the carried money.
    office.run(old, "cashier", "payout pay-2 --paid")
    assert [each["id"] for each in office.apply_fleet(ann=ANN, bob=BOB, cy=CY)] == ["cy"]
    office.export(old, "pay-3", third)
    expected = {ANN: unpaid["ann"], BOB: unpaid["bob"], CY: paid["cy"] + unmarked["cy"] + unpaid["cy"]}
    assert transfers_in(office.directory / "pay-3.xml") == expected
    office.run(old, "cashier", "payout pay-3 --paid")

    # The period of the upgrade is paid in full.
    fourth, running = office.close_period()
    assert office.preview(old, fourth) == running
    office.export(ROOT, "pay-4", fourth)
    office.run(ROOT, "cashier", "payout pay-4 --paid")
    totals = {owner: sum(each[owner] for each in (paid, unmarked, unpaid, running)) for owner in WEIGHTS}
    assert office.books() == {owner: [0, 0, total] for owner, total in totals.items()}
    eventually(lambda: paid_in_mongodb(office) == sum(totals.values()), "all payments in MongoDB", 60)

    for line in ("payouts", "rewards", "fleet list", "audit"):
        office.type(old, "cashier", line)
    for line in ("fleet export", "fleet test ann-1", "owner-access ann", "backup after-upgrade.backup"):
        office.type(old, "admin", line)
    office.type(ROOT, "admin", "verify before-upgrade.backup")

    # The old notify has announced each payout and each payment once.
    amounts = [each["ann"] for each in (paid, unmarked, unpaid, running)]
    eventually(lambda: len(office.mailed_amounts("ann", "has paid")) >= len(amounts), "the last mail", 60)
    assert office.mailed_amounts("ann", "will pay") == office.mailed_amounts("ann", "has paid") == amounts
    assert [each.poll() for each in daemons] == [None, None]
    assert not re.search("NOPERM|Traceback", log.read_text())
    assert cluster.troubles() == []
    cluster.agree()


def paid_in_mongodb(office: Office) -> Decimal:
    with new_client(office.mongo.uri) as client:
        entries = [each for found in client[DATABASE]["journal"].find() for each in found["entries"]]
    return sum((Decimal(each["amount"]) for each in entries if each["credit"] == "paid"), Decimal(0))
