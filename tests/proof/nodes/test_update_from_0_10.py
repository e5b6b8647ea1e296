"""A cluster of release 0.10.0 is upgraded, and its operator takes no other step.

It has TLS, MongoDB and the users of that release's manual. Its commands and its `notify` stay in use.
"""

from __future__ import annotations

import json
import re
import signal
import ssl
import subprocess
import time
from base64 import b64encode
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing
from decimal import Decimal
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

import pytest
import yaml

from super_node.operations.sender import MISSING_AFTER_MS
from super_node.runtime.rules import NEWEST
from tests.proof.chaos import login
from tests.proof.chaos.followers import Follower
from tests.proof.chaos.mongo import check_mongo
from tests.proof.chaos.work import Work
from tests.proof.nodes.test_bank import ANN, BOB, CY, Bank, bank, transfers_in
from tests.proof.nodes.test_update import check_everything, checkout, rules
from tests.proof.nodes.test_update_with_money import PLAN, SECRET, WEIGHTS, Office, paid_in_mongodb
from tests.support.cluster import ROOT
from tests.support.services import page, service
from tests.support.waiting import eventually

__all__ = ["bank"]

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

ACCOUNTS = {"ann": ANN, "bob": BOB, "cy": CY}
OPERATOR = "operator@example.org"
SETTINGS: dict[str, dict[str, Any]] = {
    "payouts": {"approval": True, "timezone": "Europe/Zurich"},
    "web": {"title": "The Fleet", "public": True},
    "notify": {"down_after": 20},
}


class Upgrade(Office):
    """An office of 0.10.0, with a separate `notify`."""

    def __init__(self, directory: Path, stack: ExitStack, **more: dict[str, Any]) -> None:
        super().__init__(directory, stack, "0.10.0", **more)
        self.log = directory / "notify.log"
        self.changes = 0

    def tell(self, *words: str | int) -> Any:
        return self.cluster.execute(self.cluster.leader(), *words, idempotent=True)

    def start_notify(self, release: Path) -> subprocess.Popen[str]:
        (self.directory / "addresses.csv").write_text(f"follower,address\n(operator),{OPERATOR}\n")
        with self.log.open("w") as stream:
            process = self.launch(release, "notify", "notify", "addresses.csv", stderr=stream)
        eventually(lambda: "sends the notices" in self.log.read_text(), "notify at work", 60)
        return process

    def stop_notify(self, process: subprocess.Popen[str]) -> None:
        assert process.poll() is None
        process.terminate()
        assert process.wait(30) == 0
        logged = self.log.read_text()
        assert not re.search(r"NOPERM|Traceback|missed \S+ notice", logged), logged

    def cause_mail(self) -> None:
        """Change the account of Dee, who has no service."""
        self.changes += 1
        self.tell("OWNER", "SET", "dee", "ACCOUNT", f"dee-{self.changes}@example.org")

    def wait_for_mail(self) -> None:
        def mailed() -> int:
            return len(
                re.findall(
                    r"(?m)^20\d\d-.*account|Your payment account was changed",
                    self.mails.text("dee@example.org"),
                )
            )

        eventually(lambda: mailed() >= self.changes, "a mail for each change", 60)
        assert mailed() == self.changes

    def approve(self, release: Path, name: str, period: str) -> None:
        self.run(release, "cashier", f"payout {name} --period {period}")
        self.run(release, "admin", f"payout {name} --approve" + (" --yes" if release == ROOT else ""))

    def transfers(self, release: Path, name: str, period: str) -> dict[str, Decimal]:
        self.export(release, name, period)
        found = transfers_in(self.directory / f"{name}.xml")
        return {owner: found[account] for owner, account in ACCOUNTS.items()}

    def states(self, name: str) -> dict[str, str]:
        payments = self.run(self.old, "cashier", f"money payments --payout {name}")["payments"]
        return {each["owner"]: each["state"] for each in payments}

    def reconcile(self, release: Path, replies: list[Any]) -> None:
        for reply in replies:
            (self.directory / "reply.xml").write_text(reply["body"], "utf-8")
            assert self.run(release, "cashier", "money reconcile reply.xml")["unmatched"] == []


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Upgrade]:
    with ExitStack() as stack:
        yield Upgrade(tmp_path, stack, **SETTINGS)


def test_a_rolling_upgrade_loses_no_write_amount_setting_or_mail(office: Upgrade, bank: Bank) -> None:
    old = office.old
    office.found()
    office.apply_fleet(**ACCOUNTS)
    office.tell("OWNER", "SET", "dee", "NAME", "Dee", "EMAIL", "dee@example.org", "ACCOUNT", ANN)
    notify = office.start_notify(old)
    office.close_period()  # the services were enrolled for only a part of it
    first, uploaded = office.close_period()
    second, approved = office.close_period()
    office.approve(old, "pay-1", first)
    office.approve(old, "pay-2", second)
    replies = reconcile_half(office, bank)
    scheduled = "2000-01-05"  # the period after the running one
    plan = PLAN | SETTINGS["payouts"] | {"rate": 2 * 864_000}
    (office.directory / "plan.yaml").write_text(yaml.safe_dump({"payouts": plan}))
    office.run(old, "admin", f"plan set plan.yaml --from {scheduled}")

    upgrade_under_load(office, f"plan show --period {scheduled}", f"rewards --period {second}")
    shown = {each["key"]: each["value"] for each in office.run(ROOT, "admin", "settings show")["settings"]}
    for section, values in SETTINGS.items():
        assert {key: shown[f"{section}.{key}"] for key in values} == values

    # Both payouts are finished, while the old programs are still in use.
    assert office.transfers(old, "pay-2", second) == office.transfers(ROOT, "pay-2", second) == approved
    office.run(old, "cashier", "payout pay-2 --paid")
    for release in (ROOT, old):
        office.reconcile(release, replies)
        assert office.states("pay-1") == {"ann": "paid", "bob": "returned", "cy": "paid"}
    assert bank.spent() == uploaded["ann"] + uploaded["cy"]
    office.tell("FOLLOWER", "SET", "dee-1", "ENROLL", "OWNER", "dee")
    office.tell("FOLLOWER", "RETIRE", "dee-1")  # 0.10.0 has no such notice
    office.cause_mail()
    office.wait_for_mail()

    office.stop_notify(notify)
    office.cause_mail()
    notify = office.start_notify(ROOT)
    third, running = office.close_period()
    assert office.preview(old, third) == office.preview(ROOT, third) == running
    fourth, single = office.close_period()
    doubled = {owner: 2 * amount for owner, amount in single.items()}
    assert fourth == scheduled and office.preview(old, fourth) == office.preview(ROOT, fourth) == doubled
    office.approve(ROOT, "pay-3", fourth)
    assert office.transfers(ROOT, "pay-3", fourth) == doubled | {"bob": doubled["bob"] + uploaded["bob"]}
    # A mail that says that a payment was sent does not announce it too.
    eventually(lambda: len(office.mailed_amounts("ann", "will pay")) >= 3, "the announcement", 60)
    office.run(ROOT, "cashier", "payout pay-3 --paid")
    totals = {owner: uploaded[owner] + approved[owner] + doubled[owner] for owner in WEIGHTS}
    assert office.books() == {owner: [0, 0, total] for owner, total in totals.items()}
    eventually(lambda: paid_in_mongodb(office) == sum(totals.values()), "all payments in MongoDB", 60)

    check_mail(office, [uploaded["ann"], approved["ann"], doubled["ann"]])
    office.stop_notify(notify)
    assert office.cluster.troubles() == []
    office.cluster.agree()


def reconcile_half(office: Upgrade, bank: Bank) -> list[Any]:
    """Upload pay-1, and read only the status report, which rejects Bob's payment. Return all replies."""
    bank.open_account("BOB", BOB, behaviour="closed-account")
    office.run(office.old, "cashier", f"payout pay-1 --sepa pay-1.xml --execute-on {bank.today}")
    assert bank.accepts(office.directory / "pay-1.xml")
    replies = bank.replies_of_a_week()
    office.reconcile(office.old, [each for each in replies if "pain" in each["type"]])
    assert office.states("pay-1") == {"ann": "exported", "bob": "returned", "cy": "exported"}
    return [each for each in replies if "pay-1" in each["body"]]


def upgrade_under_load(office: Upgrade, *reports: str) -> None:
    """Upgrade node by node. These reports and the books must stay the same under old and new leaders."""
    cluster, old = office.cluster, office.old
    lines = [*reports, "plan show", "money balances", "money payments", "payout pay-2"]
    before = [office.run(old, "cashier", line) for line in lines]
    books = office.books()

    def install(node: int, release: Path, leader: int) -> None:
        office.cause_mail()
        office.install(node, release)
        office.cause_mail()
        cluster.lead(leader)
        assert [office.run(old, "cashier", line) for line in lines] == before
        assert office.books() == books

    login.log_in(cluster.security)
    with Work(cluster, "upgrade", 4, [Follower, Follower]) as work:
        install(1, ROOT, leader=1)
        cluster.execute(1, "RAFT", "SNAPSHOT")
        install(1, old, leader=2)  # a rollback, with the log and the snapshot that the new release wrote
        install(2, ROOT, leader=2)
        install(1, ROOT, leader=3)
        assert rules(cluster) == {10}
        install(3, ROOT, leader=1)
        assert rules(cluster) == {NEWEST}
        check_everything(cluster, work)
    assert check_mongo(cluster, office.mongo, [each.book for each in work.followers], work.ear.heard)[0] == []


def check_mail(office: Upgrade, amounts: list[Decimal]) -> None:
    """Each event was mailed once. amounts: Ann's payments."""
    office.tell("FOLLOWER", "RETIRE", "ann-1")
    eventually(lambda: "ann-1 was retired" in office.mails.text("ann@example.org"), "a new kind of mail", 60)
    office.wait_for_mail()
    assert office.mailed_amounts("ann", "will pay") == amounts
    assert Counter(office.mailed_amounts("ann", "has paid")) == Counter(amounts)
    assert office.mails.text("bob@example.org").count("did not arrive") == 1
    assert not re.search("unknown kind|notif(y|ier) missed|shared settings", office.mails.text(OPERATOR))


@pytest.fixture(scope="module")
def untidy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Upgrade]:
    """An upgraded cluster that pays for points. Its `notify` was stopped for good, its proxy admits no node,
    and node 3 has a web.url of its own."""
    with ExitStack() as stack:
        proxy = stack.enter_context(service(page(b"log in first")))
        payouts = {"basis": "points", "rate": None, "pool": 1000}
        office = Upgrade(tmp_path_factory.mktemp("untidy"), stack, payouts=payouts, web={"url": proxy.url()})
        cluster = office.cluster
        settings = yaml.safe_load(cluster.config.read_text())
        settings["web"]["url"] = proxy.url(path="/third")
        cluster.configs[3] = office.directory / "config-3.yaml"
        cluster.configs[3].write_text(yaml.safe_dump(settings))
        office.found()
        office.stop_notify(office.start_notify(office.old))
        missed_at = time.monotonic() + MISSING_AFTER_MS / 1000
        office.apply_fleet(**ACCOUNTS)
        assert '"/third/' in start_page(office, 3)
        cluster.kill(*cluster.ids, sig=signal.SIGTERM)
        office.start(ROOT)
        eventually(lambda: rules(cluster) == {NEWEST}, "the newest rules", 30)
        eventually(lambda: len(proxy.requests) > 4 and time.monotonic() > missed_at, "time for problems", 90)
        yield office


def start_page(office: Upgrade, node: int) -> str:
    context = ssl.create_default_context(cafile=office.directory / "certs/ca.pem")
    port = office.cluster.addresses[node]["http_port"]
    credentials = b64encode(f"monitor:{SECRET}".encode()).decode()
    with closing(HTTPSConnection("127.0.0.1", port, context=context, timeout=30)) as connection:
        connection.request("GET", "/", headers={"Authorization": f"Basic {credentials}"})
        return connection.getresponse().read().decode()


def test_what_was_no_problem_does_not_become_one(untidy: Upgrade) -> None:
    codes = {each["code"] for each in untidy.run(ROOT, "monitor", "status")["problems"]}
    assert codes <= {"unmeasured"}  # a busy machine may skip probes


def test_a_node_keeps_its_own_address_until_one_is_set(untidy: Upgrade) -> None:
    assert '"/third/' in start_page(untidy, 3) and '"/third/' not in start_page(untidy, 1)
    (shared,) = untidy.run(ROOT, "admin", "settings show web.url")["settings"]
    untidy.type(ROOT, "admin", f"settings set web.url {shared['value'].rstrip('/')}/all")
    eventually(lambda: '"/all/' in start_page(untidy, 3), "the shared address")


@pytest.mark.parametrize("release", ["0.9.0", "0.10.0"])
def test_old_commands_pay_a_corrected_period(untidy: Upgrade, tmp_path: Path, release: str) -> None:
    old = checkout(release, tmp_path)
    settings = yaml.safe_load(untidy.cluster.config.read_text())
    sample = yaml.safe_load((old / "config.yaml").read_text())
    settings = {key: settings[key] for key in ("cluster", "security", "database", "payouts")}
    settings["payouts"] = {key: settings["payouts"][key] for key in sample["payouts"]}
    with pytest.MonkeyPatch.context() as patch:
        (tmp_path / "own.yaml").write_text(yaml.safe_dump(settings))
        patch.setattr(untidy, "options", ["--config", str(tmp_path / "own.yaml")])
        for maker, exporter in ((old, ROOT), (ROOT, old)):
            period, _ = untidy.close_period()
            measured = untidy.preview(old, period)
            untidy.tell("FLEET", "CORRECT", period, "ann-1", period, "a typo", "WEIGHT", 8)
            corrected = untidy.preview(ROOT, period)
            assert untidy.preview(old, period) == corrected != measured
            untidy.run(
                maker, "cashier", f"payout p{period} --period {period} --pool 1000 --statements {period}"
            )
            assert untidy.transfers(exporter, f"p{period}", period) == corrected
            untidy.run(old, "cashier", f"payout p{period} --paid")
            untidy.run(ROOT, "cashier", f"payout p{period} --statements again-{period}")


def test_old_programs_read_what_new_features_have_written(untidy: Upgrade) -> None:
    old = untidy.old
    notify = untidy.start_notify(old)
    untidy.tell("LOGIN", "ADD", "audrey", "auditor", "audrey@example.org")
    untidy.tell("NODE", "SITE", 1, "Chur")
    untidy.tell("OWNER", "SET", "cy", "ACCOUNT", "other:cash")
    untidy.tell("FOLLOWER", "SET", "bob-1", "OWNER", "ann")
    period, _ = untidy.close_period()
    untidy.export(old, "new", period)
    untidy.run(ROOT, "cashier", "payout new --paid")
    payment = json.loads(untidy.tell("MONEY", "PAYMENTS", 0, "PAYOUT", "new"))["payments"][0]["id"]
    untidy.run(ROOT, "admin", f"money reopen {payment} --reason mistake")
    untidy.stop_notify(notify)
    for owner in ("dee", "eve"):
        untidy.tell(
            "OWNER", "SET", owner, "NAME", owner, "EMAIL", f"{owner}@example.org", "ACCOUNT", ANN, "SHARED"
        )
    untidy.tell("OWNER", "SET", "eve", "ACCOUNT", BOB, "SHARED")
    untidy.tell("OWNER", "ERASE", "eve")
    untidy.cause_mail()
    notify = untidy.start_notify(old)

    reports = ["status", "payouts", "rewards", "audit", "fleet list", "fleet export", "plan show"]
    reports += ["money balances", "money payments", "money entries ann", "payout new --statements new"]
    for line in (*reports, "backup after.backup"):
        untidy.type(old, "admin", line)
    untidy.stop_notify(notify)
    assert "account" in untidy.mails.text("dee@example.org")
    assert "unknown kind" not in untidy.mails.text(OPERATOR)
