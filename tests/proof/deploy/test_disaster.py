"""Two machines of three are lost and come back, or all machines return to a VM snapshot.

The operator does only what is printed."""

from __future__ import annotations

import re
import shutil
import ssl
import subprocess
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from super_node.database.client import new_client
from super_node.database.documents import retention_days
from super_node.raft.security.authority import make_ca, make_certificate
from tests.proof.deploy import steps
from tests.proof.deploy.internet import GATEWAY, Host, Internet
from tests.proof.deploy.steps import DOMAIN, OPERATOR, as_anna
from tests.support.local_cluster import IBAN, OTHER_IBAN
from tests.support.services import page, service
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.alone, pytest.mark.timeout(1200)]

URI = f"mongodb://{GATEWAY}:27017/fleet"
PAY_BONUS = "super-node payout Bonus --owed --sepa bonus.xml"
OLD_TURN = {"closed_at": datetime.now(UTC).replace(microsecond=0) - timedelta(days=60)}
QUIET_S = 75  # longer than the delay of an alert, and than the pause between two heartbeats


def start_mongodb(internet: Internet, mongod: str) -> Any:
    """Return the cluster's database."""
    directory = internet.directory / "mongodb"
    directory.mkdir()
    command = [mongod, "--dbpath", str(directory), "--bind_ip", GATEWAY, "--nounixsocket"]
    server = internet.stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
    internet.stack.callback(server.kill)
    client = internet.stack.enter_context(new_client(URI))
    eventually(client.server_info, "MongoDB", 60)
    return client["fleet"]


def start_clinic(internet: Internet, host: Host) -> str:
    """Return the URL of a service that only the host's /etc/clinic-ca.pem makes trustworthy."""
    directory = internet.directory / "clinic"
    directory.mkdir()
    host.write("/etc/clinic-ca.pem", make_ca(directory, "clinic").read_text())
    certificate = make_certificate(directory, "clinic", "test:clinic", [GATEWAY])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, certificate.with_suffix(".key"))
    return internet.stack.enter_context(service(tls=tls, host=GATEWAY)).url("https", GATEWAY)


def start_heartbeat_service(internet: Internet, senders: list[str]) -> str:
    """Return its URL. It adds the address of each request to `senders`."""

    def answer(sock: Any) -> None:
        senders.append(sock.getpeername()[0])
        sock.sendall(page())

    return internet.stack.enter_context(service(answer, host=GATEWAY)).url("http", GATEWAY)


def clinic(host: Host) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\w+): *(.*)$", host.type("super-node cli FOLLOWER INFO clinic")))


def restore_as_the_alert_says(internet: Internet, survivor: Host, new: Host) -> str:
    """Return the report."""
    directory = internet.mailed(OPERATOR, r"/var/lib/super-node/node-\d+(?= on rome)", 240)
    command = internet.mailed(OPERATOR, r"sudo super-node setup --restore [^`]*")
    survivor.type("systemctl stop super-node@3")
    shutil.copytree(survivor.root / directory.lstrip("/"), new.root / "home/anna/COPY")
    internet.point(DOMAIN, new.address)
    return new.type(f"cd /home/anna; runuser -u anna -- {command.replace('URI', URI)}")


@pytest.mark.parametrize("has_mongodb", [True, False], ids=["mongodb", "domain_only"])
def test_the_printed_advice_leaves_one_cluster_with_all_history_and_no_second_payment(
    internet: Internet, require_tool: Callable[[str], str], has_mongodb: bool
) -> None:
    berlin, paris, rome = map(internet.machine, ("berlin", "paris", "rome"))
    database = start_mongodb(internet, require_tool("mongod")) if has_mongodb else None
    url = start_clinic(internet, berlin)
    heartbeats: list[str] = []
    variables = "SUPER_NODE_CHECKS__CA=/etc/clinic-ca.pem SUPER_NODE_DATABASE__INTERVALS_TTL_DAYS=3650"
    setup = steps.SETUP.replace("sudo", f"sudo {variables}") + (f" --database {URI}" if has_mongodb else "")
    internet.point(DOMAIN, berlin.address)
    berlin.type(as_anna(setup))
    for host in (paris, rome):
        host.type(as_anna(steps.invitation(berlin)))

    berlin.write(
        "/root/fleet.csv", f"name,url,owner,email,account\nclinic,{url},Ann,ann@example.org,{IBAN}\n"
    )
    berlin.write("/root/plan.yaml", "payouts: {currency: EUR, pool: 100}")
    for line in (
        "fleet apply fleet.csv",
        "plan set plan.yaml",
        "settings set payouts.payer_name Fleet",
        f"settings set payouts.payer_iban {OTHER_IBAN}",
        f"settings set notify.heartbeat_url {start_heartbeat_service(internet, heartbeats)}",
        "money adjust ann 250 --reason Bonus --id 1",
    ):
        berlin.type(f"super-node {line}")
    steps.wait_until_healthy(rome)
    eventually(lambda: int(clinic(rome)["earned"]) >= 30, "passed probes")
    if database is not None:
        assert database["intervals"].update_one({"node": "clinic"}, {"$set": OLD_TURN}).modified_count
    before = clinic(rome)

    for host in (berlin, paris):
        host.cut_power()
    lisbon = internet.machine("lisbon")
    report = restore_as_the_alert_says(internet, rome, lisbon)
    print(report)
    assert int(clinic(lisbon)["earned"]) >= int(before["earned"])
    lisbon.type(PAY_BONUS)
    assert lisbon.type("cat bonus.xml").count('<InstdAmt Ccy="EUR">250.00<') == 1
    lisbon.type("super-node payout Bonus --paid")
    internet.mailed("ann@example.org", "250")
    steps.wait_until_healthy(lisbon)

    internet.mails.clear()
    heartbeats.clear()
    for host in (berlin, paris):
        host.boot()
    code, printed = berlin.attempt(PAY_BONUS)  # as a job at boot, which waits for the election
    assert code != 0 and "superseded" in printed
    berlin.type("test ! -e bonus.xml")
    stop = internet.mailed(OPERATOR, r"sudo systemctl disable --now super-node@N", 120)
    time.sleep(QUIET_S)
    assert [text.splitlines()[0] for _, text in internet.mails] == [
        "super-node: This cluster is superseded, and must be stopped"
    ]
    assert set(heartbeats) == {lisbon.address}

    for node_id, host in enumerate((berlin, paris), 1):
        host.type(stop.replace("@N", f"@{node_id}"))
    assert berlin.attempt("super-node cli PING")[0] != 0
    steps.wait_until_healthy(lisbon)
    after = clinic(lisbon)
    assert int(after["earned"]) > int(before["earned"]) + 100
    assert after["penalties"] == before["penalties"] == "0"
    if database is not None:
        assert retention_days(database) == 3650
        assert database["intervals"].find_one(OLD_TURN)
        assert (
            database["projection"].find_one()["cluster_id"] == steps.raft_info(lisbon)["cluster_id"].strip()
        )


def take_snapshots(hosts: Sequence[Host]) -> None:
    for host in hosts:
        host.cut_power()
    for host in hosts:
        subprocess.run(["cp", "--archive", host.root, f"{host.root}.image"], check=True)
        host.boot()


def return_to_snapshots(hosts: Sequence[Host]) -> None:
    for host in hosts:
        host.cut_power()
    for host in hosts:
        shutil.rmtree(host.root)
        Path(f"{host.root}.image").rename(host.root)
        host.boot()


def pay_what_is_owed(host: Host, name: str) -> list[str]:
    """Return the amounts in the payout's file."""
    host.type(f"super-node payout {name} --owed --sepa {name}.xml")
    host.type(f"super-node payout {name} --paid")
    return re.findall(r'<InstdAmt Ccy="EUR">(.*?)<', host.type(f"cat {name}.xml"))


def restore_after_the_return(internet: Internet, hosts: Sequence[Host]) -> None:
    """Type the commands of the alert, and then those of the restore's report."""
    alert = internet.mailed(OPERATOR, r"(?s)has returned to an older state.*for good", 120)
    stop, move, restore = re.findall(r"`([^`]*)`", alert)
    for node_id, host in enumerate(hosts, 1):
        for line in (stop, move):
            host.type(line.replace("@N", f"@{node_id}").replace("node-N", f"node-{node_id}"))

    restored_id = int(re.findall(r"node-(\d+)\.old", restore)[0])
    first = hosts[restored_id - 1]
    internet.point(DOMAIN, first.address)
    report = first.type(restore.replace("URI", URI))
    print(report)
    if len(hosts) == 1:
        first.type(re.findall(r"sudo systemctl enable .*", report)[0])
    for host in hosts:
        if host is not first:
            host.type(as_anna(steps.invitation(first)))


@pytest.mark.parametrize("sites", [("berlin",), ("berlin", "paris", "rome")], ids=["one", "three"])
def test_after_a_return_to_vm_snapshots_every_payout_is_in_the_books_and_none_is_made_twice(
    internet: Internet, require_tool: Callable[[str], str], sites: Sequence[str]
) -> None:
    hosts = [internet.machine(site) for site in sites]
    berlin = hosts[0]
    database = start_mongodb(internet, require_tool("mongod"))
    internet.point(DOMAIN, berlin.address)
    berlin.type(as_anna(f"{steps.SETUP} --database {URI}"))
    for host in hosts[1:]:
        host.type(as_anna(steps.invitation(berlin)))
    for line in (
        f"cli OWNER SET ann ACCOUNT {IBAN}",
        "settings set payouts.currency EUR",
        "settings set payouts.payer_name Fleet",
        f"settings set payouts.payer_iban {OTHER_IBAN}",
        "money adjust ann 250 --reason Bonus --id 1",
    ):
        berlin.type(f"super-node {line}")
    steps.wait_until_healthy(berlin)

    take_snapshots(hosts)
    steps.wait_until_healthy(berlin)
    assert pay_what_is_owed(berlin, "First") == ["250.00"]
    berlin.type("super-node money adjust ann 40 --reason Cable --id 2")
    eventually(lambda: database["journal"].find_one({"reason": "Cable"}), "the books in MongoDB")

    internet.mails.clear()
    return_to_snapshots(hosts)
    code, printed = berlin.attempt(PAY_BONUS)  # as a job at boot, which waits for the election
    assert code != 0 and "older state" in printed
    stored_index = database["projection"].find_one()["applied_index"]
    eventually(lambda: int(steps.raft_info(berlin)["commit_index"]) > stored_index + 5, "a longer log", 240)
    berlin.cut_power()
    berlin.boot()
    assert berlin.attempt(PAY_BONUS)[0] != 0
    berlin.type("test ! -e bonus.xml")

    restore_after_the_return(internet, hosts)
    steps.wait_until_healthy(berlin)
    assert pay_what_is_owed(berlin, "Second") == ["40.00"]
    (balance,) = steps.report(berlin, "money balances")["owners"]
    assert (balance["owed"], balance["paid"]) == ("0.00", "290.00")
    eventually(lambda: sorted(database["payouts"].distinct("_id")) == ["First", "Second"], "both payouts")
