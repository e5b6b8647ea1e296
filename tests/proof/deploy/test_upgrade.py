"""Three machines from the previous release's `setup` and `join` are upgraded under load.

The treasurer has a half-reconciled payout, an approved payout and a corrected period, and keeps using the old
release. After each restart, she makes a payout and undoes it. One owner has a webhook.
"""

from __future__ import annotations

import calendar
import json
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import pytest

from super_node.raft.settings import TlsSettings
from super_node.remote.cluster import ClusterClient
from super_node.runtime.rules import NEWEST, OLDEST_RELEASE, OLDEST_RUNNING
from super_node.settings import LoginSettings, SecuritySettings
from tests.proof.deploy import steps
from tests.proof.deploy.internet import GATEWAY, Internet
from tests.proof.deploy.steps import DOMAIN, OPERATOR, as_anna
from tests.proof.deploy.test_disaster import QUIET_S, URI, start_mongodb
from tests.proof.nodes.test_bank import ANN, BOB, CY, PAYER, Bank, running_bank, transfers_in
from tests.support.inboxes import Webhook, inbox
from tests.support.releases import checkout
from tests.support.services import service
from tests.support.waiting import eventually
from tests.support.zones import write_zone

pytestmark = [pytest.mark.process, pytest.mark.alone, pytest.mark.timeout(1800)]

OLD = "super-node-old"
NEW = "super-node-new"
SECRET = "a-secret-of-twenty-characters"
AS_TREASURER = f"SUPER_NODE_SECURITY__LOGIN__USER=tina SUPER_NODE_SECURITY__LOGIN__SECRET={SECRET}"
# With this step, the amounts depend only on the weights, even if a busy machine misses a probe.
PLAN = "payouts: {currency: EUR, pool: 700, steps: {0: 1}, min_measured_percent: 0}"
SHEET = f"""\
name,url,owner,email,account,weight
roof,URL/roof,Ann,ann@example.org,{ANN},1
mill,URL/mill,Bob,bob@example.org,{BOB},2
barn,URL/barn,Cy,cy@example.org,{CY},4
"""
DATE = rf"\d{{4}}-[\d.-]+|\d+ (?:{'|'.join(calendar.month_name[1:])})(?: \d{{4}})?"
RESTARTS = ((1, NEW), (1, OLD), (2, NEW), (1, NEW), (3, NEW))
WRITERS = 3
DAY_S = 86_400


class Network:
    """The three machines. Each has both releases, and its `super-node` is one of them."""

    def __init__(self, internet: Internet) -> None:
        self.internet = internet
        self.webhook = internet.stack.enter_context(inbox(Webhook, GATEWAY))
        self.hosts = [internet.machine(name) for name in ("berlin", "paris", "rome")]
        self.desk = self.hosts[0]  # where the staff type
        self.account_changes = 0
        for host in self.hosts:
            checkout(OLDEST_RELEASE, host.root / "opt/old")
            host.type(f"cd /usr/local/bin; cp super-node {NEW}")
            host.type(
                f"cd /usr/local/bin; sed -i s,/opt/super-node/,/opt/old/, super-node; cp super-node {OLD}"
            )

    def operator(self, line: str, program: str = OLD) -> Any:
        return self._run(f"{program} {line}")

    def treasurer(self, line: str, program: str = OLD) -> Any:
        return self._run(f"{AS_TREASURER} {program} {line}")

    def _run(self, line: str) -> Any:
        self.desk.type(f"{line} --json >reply.json")
        return json.loads(self.file("reply.json"))

    def file(self, name: str) -> str:
        return (self.desk.root / "root" / name).read_text()

    def client(self, first: int = 0) -> ClusterClient:
        """Return an admin's client, which begins at this index of `hosts`."""
        certs = self.desk.root / "var/lib/super-node/certs"
        tls = TlsSettings(f"{certs}/node-{{id}}.pem", f"{certs}/node-{{id}}.key", f"{certs}/ca.pem")
        security = SecuritySettings(tls=tls, client_tls=True, login=LoginSettings("admin"))
        nodes = [(host.address, 7201) for host in self.hosts[first:] + self.hosts[:first]]
        return ClusterClient(nodes, security, retry_s=30, wait_for_nodes=True)

    def ask(self, *command: str) -> Any:
        with self.client() as client:
            return client.ask(*command)

    def info(self, node_id: int) -> dict[str, str]:
        printed = self.desk.type(f"{OLD} cli --node {node_id} RAFT INFO")
        return dict(re.findall(r"(?m)^(\w+):(\S*)", printed))

    def periods(self) -> dict[str, str]:
        """Return each period's state, beginning with the running period."""
        listed = json.loads(self.ask("PERIOD", "LIST"))["periods"]
        return {period["period"]: period["state"] for period in listed}

    def close_period(self) -> str:
        """End the running day by moving to a time zone whose midnight is near. Return the period's name."""
        running = next(iter(self.periods()))
        midnight_s = int(time.time()) + 20
        offset_s = -midnight_s % DAY_S
        next_day = datetime.fromtimestamp(midnight_s + offset_s, UTC).date()
        if running.startswith(next_day.isoformat()):  # the period would last for that day too
            offset_s -= DAY_S

        zone = f"Test/Midnight{midnight_s}"
        for host in self.hosts:
            write_zone(host.root / "etc/zoneinfo" / zone, offset_s)
        self.operator(f"settings set payouts.timezone {zone}")
        eventually(lambda: self.periods()[running] == "closed", "the close of the period", 90)
        return running

    def cause_mail(self) -> None:
        """Trigger a mail by changing Dee's account. Dee owns no service, so no payout is affected."""
        self.account_changes += 1
        self.ask("OWNER", "SET", "dee", "ACCOUNT", f"dee-{self.account_changes}@example.org")

    def mailed(self, owner: str, pattern: str) -> list[Any]:
        """Return all matches in the bodies of an owner's mails."""
        bodies = [text.partition("\n")[2] for to, text in self.internet.mails if to == f"{owner}@example.org"]
        return re.findall(pattern, "\n".join(bodies))


def set_up(network: Network) -> None:
    """Install the old release, with the treasurer of its manual."""
    desk = network.desk
    network.internet.point(DOMAIN, desk.address)
    desk.type(as_anna(f"{steps.SETUP} --database {URI}"))
    for host in network.hosts[1:]:
        host.type(as_anna(steps.invitation(desk)))

    manual = (desk.root / "opt/old/docs/operating/users.md").read_text().replace("\\|", "|")
    (permissions,) = re.findall("`treasurer on (.*?)`", manual)
    network.ask("ACL", "SETUSER", "tina", "on", f">{SECRET}", *permissions.split())
    network.ask("OWNER", "SET", "dee", "NAME", "Dee", "EMAIL", "dee@example.org", "ACCOUNT", ANN)

    url = network.internet.stack.enter_context(service(host=GATEWAY)).url("http", GATEWAY)
    desk.write("/root/fleet.csv", SHEET.replace("URL", url))
    desk.write("/root/plan.yaml", PLAN)
    for line in (
        "settings set payouts.period day",
        "settings set payouts.payer_name Fleet",
        f"settings set payouts.payer_iban {PAYER}",
        "settings set web.public true",
        "settings set notify.down_after 20",
        "plan set plan.yaml",
        "fleet apply fleet.csv",
        "settings set payouts.approval true",
    ):
        network.operator(line)
    network.ask("FOLLOWER", "NOTIFY", "barn", f"http://{network.webhook.at}/cy")
    network.close_period()  # the services were enrolled for only a part of it


def make_and_approve(network: Network, name: str, period: str) -> None:
    network.treasurer(f"payout {name} --period {period}")
    network.operator(f"payout {name} --approve")


@contextmanager
def webhook_title(network: Network, payout: str, titles: list[str]) -> Iterator[None]:
    """Append the title that the block causes on Cy's webhook, without the payout's name and any date."""
    received = len(network.webhook.got)
    yield
    (got,) = eventually(lambda: network.webhook.got[received:], f"the webhook about {payout}", 90)
    titles.append(re.sub(DATE, "DATE", got.title.replace(payout, "NAME")))


def make_and_undo(network: Network, name: str, period: str) -> list[str]:
    """Return the webhook's titles."""
    titles: list[str] = []
    with webhook_title(network, name, titles):
        make_and_approve(network, name, period)
    with webhook_title(network, name, titles):
        network.treasurer(f"payout {name} --undo")
    return titles


def reconcile(network: Network, replies: list[Any], program: str = OLD) -> dict[str, str]:
    """Return the state of each owner's payment in the payout `First`."""
    for reply in replies:
        network.desk.write("/root/reply.xml", reply["body"])
        assert network.treasurer("money reconcile reply.xml", program)["unmatched"] == []
    payments = network.treasurer("money payments --payout First", program)["payments"]
    return {payment["owner"]: payment["state"] for payment in payments}


def reconcile_half(network: Network, bank: Bank) -> list[Any]:
    """Upload `First`, and read only the status report, which rejects Bob's payment. Return all replies."""
    bank.open_account("BOB", BOB, behaviour="closed-account")
    network.treasurer(f"payout First --sepa first.xml --execute-on {bank.today}")
    assert bank.accepts(network.desk.root / "root/first.xml")

    replies = [reply for reply in bank.replies_of_a_week() if "First" in reply["body"]]
    reports = [reply for reply in replies if "pain" in reply["type"]]
    assert reconcile(network, reports) == {"Ann": "exported", "Bob": "returned", "Cy": "exported"}
    return replies


def what_must_stay(network: Network, corrected: str, program: str = OLD) -> dict[str, Any]:
    """Return the books with their payment ids, the plan, the corrected amounts and the settings."""
    lines = ("money balances", "money payments", "money entries", "plan show")
    reports = {line: network.treasurer(line, program) for line in lines}
    for line in ("payout Second", f"payout Third --period {corrected} --pool 700 --dry-run"):
        reports[line] = network.treasurer(line, program)["owners"]
    settings = network.operator("settings show", program)["settings"]
    reports["settings"] = {setting["key"]: setting["value"] for setting in settings}
    return reports


def without_new_fields(report: Any, before: Any) -> Any:
    if isinstance(before, dict):
        return {key: without_new_fields(report[key], value) for key, value in before.items()}
    if isinstance(before, list):
        return [without_new_fields(new, old) for new, old in zip(report, before, strict=True)]
    return report


@contextmanager
def counting(network: Network) -> Iterator[None]:
    """Increment counters during the block. Each reply shows that no write was lost or repeated."""
    stopped = threading.Event()

    def count(writer: int) -> int:
        name = f"counter-{writer}"
        writes = 0
        with network.client(writer) as client:
            while not stopped.wait(0.01):
                writes += 1
                assert client.ask("ONCE", name, writes, "INCR", name) == writes
        return writes

    with ThreadPoolExecutor(WRITERS) as pool:
        totals = pool.map(count, range(WRITERS))
        try:
            yield
        finally:
            stopped.set()
    for writer, writes in enumerate(totals):
        print(f"writer {writer}: {writes} acknowledged writes")
        assert int(network.ask("GET", f"counter-{writer}")) == writes > 0


def install(network: Network, node_id: int, program: str) -> None:
    """Restart a node with a release while mail is due, and make it the leader."""
    network.cause_mail()
    host = network.hosts[node_id - 1]
    host.type(f"cd /usr/local/bin; cp {program} super-node; systemctl restart super-node@{node_id}")
    network.cause_mail()
    eventually(lambda: network.operator("status"), "a good status", 90)

    def leads() -> bool:
        if network.info(node_id)["role"] != "leader":  # it may have won the election after its restart
            host.type(f"{OLD} cli RAFT TRANSFER {node_id}")
        return network.info(node_id)["role"] == "leader"

    eventually(leads, "the transfer", 60)


def upgrade(network: Network, corrected: str) -> None:
    titles = make_and_undo(network, "Trial", corrected)
    with counting(network):
        for number, (node_id, program) in enumerate(RESTARTS):
            assert network.info(node_id)["rules"] == str(OLDEST_RUNNING)
            before = what_must_stay(network, corrected)
            network.desk.type(f"{OLD} cli --node {node_id} RAFT SNAPSHOT")  # which the other release reads
            install(network, node_id, program)
            assert what_must_stay(network, corrected) == before
            assert json.loads(steps.fetch(network.desk, f"{steps.SITE}/api/v1/public"))
            assert make_and_undo(network, f"Trial{number}", corrected) == titles
        assert {network.info(node_id)["rules"] for node_id in (1, 2, 3)} == {str(NEWEST)}

    before = what_must_stay(network, corrected)
    before["settings"].pop("payouts.own_ids", None)  # this setting is gone
    assert without_new_fields(what_must_stay(network, corrected, NEW), before) == before


def export_and_confirm(network: Network, name: str) -> dict[str | None, Decimal]:
    """Return the amount for each account. Both releases must write the same file, with the books' ids."""
    network.treasurer(f"payout {name} --sepa {name}.xml --yes", NEW)  # Bob's account has returned a payment
    network.treasurer(f"payout {name} --sepa {name}-copy.xml", OLD)
    content = network.file(f"{name}.xml")
    assert network.file(f"{name}-copy.xml") == content
    payments = network.treasurer(f"money payments --payout {name}")["payments"]
    assert set(re.findall("<EndToEndId>(.*?)<", content)) == {payment["id"] for payment in payments}

    network.treasurer(f"payout {name} --paid")
    return transfers_in(network.desk.root / f"root/{name}.xml")


def assert_each_event_was_mailed_once(network: Network, corrected: str) -> None:
    time.sleep(QUIET_S)
    changes = network.mailed("dee", "Your payment account was changed")
    assert len(changes) == network.account_changes
    paid = ["100.00", "100.00", "100.00", "280.00"]
    undone = ["280.00"] * (1 + len(RESTARTS))
    for pattern, amounts in (
        (r"(\S+) EUR,? will be sent", paid + undone),
        (r"(\S+) EUR,? was sent", paid),
    ):
        assert network.mailed("ann", pattern) == amounts
    assert len(network.mailed("bob", "did not arrive")) == 1
    to_operator = Counter(text for to, text in network.internet.mails if to == OPERATOR)
    reopened = [text for text in to_operator if text.startswith(f"super-node: Review and pay {corrected}")]
    reminders = sum(to_operator.pop(text) for text in reopened)
    assert 0 < reminders <= 1 + len(undone)  # each undo reopens the task
    assert set(to_operator.values()) == {1}


def test_a_rolling_upgrade_changes_no_amount_setting_id_or_title_and_repeats_no_mail(
    internet: Internet, require_tool: Callable[[str], str]
) -> None:
    database = start_mongodb(internet, require_tool("mongod"))
    bank = internet.stack.enter_context(running_bank())
    network = Network(internet)
    set_up(network)
    for name in ("Earlier", "First", "Second"):
        with webhook_title(network, name, []):
            make_and_approve(network, name, network.close_period())
    paid_titles: list[str] = []
    with webhook_title(network, "Earlier", paid_titles):
        network.treasurer("payout Earlier --paid")
    replies = reconcile_half(network, bank)
    corrected = network.close_period()
    network.operator(f"fleet correct typo --follower roof --period {corrected} --weight 4 --reason typo")

    upgrade(network, corrected)

    with webhook_title(network, "First", []):
        for program in (NEW, OLD):
            assert reconcile(network, replies, program) == {"Ann": "paid", "Bob": "returned", "Cy": "paid"}
    assert bank.spent() == 100 + 400
    with webhook_title(network, "Second", paid_titles):
        assert export_and_confirm(network, "Second") == {ANN: 100, BOB: 200, CY: 400}
    assert paid_titles[0] == paid_titles[1]
    with webhook_title(network, "Third", []):  # Ann's mail is then on its way too
        make_and_approve(network, "Third", corrected)
    assert export_and_confirm(network, "Third") == {ANN: 280, BOB: 140 + 200, CY: 280}

    assert_each_event_was_mailed_once(network, corrected)
    entries = [entry for transaction in database["journal"].find() for entry in transaction["entries"]]
    assert sum(Decimal(entry["amount"]) for entry in entries if entry["credit"] == "paid") == 4 * 700
    steps.wait_until_healthy(network.desk)
    for host in network.hosts:
        assert "Traceback" not in host.type("journalctl --unit 'super-node*'")
