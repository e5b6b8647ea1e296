"""Every failure either heals by itself or reaches a person: three nodes with TLS, users and embedded mail.

Alerts wait for 5 seconds instead of 60, so in production each limit is 55 seconds longer. A whole day, with
its reminders and tests of the mail server, is in tests/notify/test_health.py. `-s` prints the times.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import redis
import yaml

from super_node.notify.marks import LEASE_S
from super_node.raft.security.authority import DAYS, make_certificate
from super_node.raft.security.certificates import node_name
from super_node.server import heartbeat_url
from tests.proof.nodes.test_disk import FULL, small_disk
from tests.support.cluster import NAME, PROGRAM, ROOT, Cluster, running
from tests.support.embedded import ALERT_AFTER_S, HANGS_S, QUICK, notifiers
from tests.support.inboxes import Got, Inbox, MailServer, Webhook, inbox
from tests.support.ports import absent_mongodb
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.alone]

OWNER, CHAT = "ann@example.org", "/chat"
INVITED, LISTED = "olga@example.org", "ops@example.org"
OPERATORS = {INVITED, LISTED, CHAT}
PAYOUTS = {"period": "week", "timezone": "Europe/Berlin", "currency": "EUR", "pool": 1000}
SOON_S = ALERT_AFTER_S + 15
TAKEOVER_S = SOON_S + LEASE_S


class Proxy(Webhook):
    """Stands in for the reverse proxy at web.url. Without a cluster's id, it is down."""

    cluster_id = ""

    def do_GET(self) -> None:
        self.send_response(200 if self.cluster_id else 502)
        self.end_headers()
        self.wfile.write(self.cluster_id.encode())


class Scene:
    """The cluster, and everything that it can reach."""

    def __init__(self, cluster: Cluster, mails: Inbox, chat: Inbox, heartbeats: Inbox) -> None:
        self.cluster, self.mails, self.chat, self.heartbeats = cluster, mails, chat, heartbeats
        self.account = ""

    def ask(self, *words: str | int) -> Any:
        return self.cluster.execute(self.cluster.alive()[0], *words, idempotent=True)

    def run(self, *words: str | Path, check: bool = True) -> str:
        command = [*PROGRAM, *words, "--config", self.cluster.config]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60)
        assert not (check and done.returncode), done.stdout + done.stderr
        return done.stdout

    def problems(self) -> set[str]:
        return {each["code"] for each in json.loads(self.run("status", "--json", check=False))["problems"]}

    def settings(self) -> dict[str, Any]:
        rows = json.loads(self.run("settings", "show", "--json"))["settings"]
        return {each["key"]: each["value"] for each in rows}

    def messages(self) -> list[Got]:
        return self.mails.got + self.chat.got

    def sender(self) -> int:
        """Wait until only one node runs a notifier, and return that node."""
        return eventually(lambda: len(found := notifiers(self.cluster)) == 1 and min(found), "one notifier")

    def change_account(self) -> None:
        """Cause a mail to the owner."""
        self.account = f"pay{time.monotonic_ns()}@example.org"
        self.ask("OWNER", "SET", "ann", "ACCOUNT", self.account)

    def start(self, *nodes: int) -> None:
        self.cluster.start(*nodes, program=QUICK)
        self.cluster.ready(*nodes)

    def restart(self, node: int) -> None:
        self.cluster.kill(node, sig=signal.SIGTERM)
        self.start(node)

    def write_config(self, file: Path, **sections: Any) -> Path:
        file.write_text(yaml.safe_dump(yaml.safe_load(self.cluster.config.read_text()) | sections))
        return file

    @contextmanager
    def notifies(self, who: set[str], pattern: str, within_s: float) -> Iterator[None]:
        """The block causes a matching message to exactly these recipients, and no message to anybody else."""
        self.mails.got.clear()
        self.chat.got.clear()
        yield
        began = time.monotonic()

        def arrived() -> bool:
            assert {each.to for each in self.messages() if re.search(pattern, each.body)} == who, (
                self.messages()
            )
            return True

        eventually(arrived, pattern, within_s)
        print(f"{time.monotonic() - began:5.1f} s  {pattern}")
        assert {each.to for each in self.messages()} == who, self.messages()

    @contextmanager
    def stays_quiet(self) -> Iterator[None]:
        """After the block, nobody is notified, there is no problem, and the heartbeat continues."""
        before = self.messages()
        yield
        self.heartbeats.got.clear()
        eventually(lambda: len(self.heartbeats.got) >= 3, "heartbeats for longer than an alert waits")
        assert self.messages() == before
        self.run("status", "--strict")

    def assert_no_heartbeat(self) -> None:
        self.heartbeats.got.clear()
        time.sleep(heartbeat_url.POLL_S + 1)
        assert self.heartbeats.got == []

    def settle(self) -> None:
        """Wait until every notifier has reported the end of its alerts."""
        self.sender()
        eventually(lambda: "troubles" not in str(self.ask("NOTICE", "MARKS", 0)), "no open alert")


def set_up(scene: Scene, proxy: Inbox) -> None:
    Proxy.cluster_id = scene.cluster.info(1)["cluster_id"]
    scene.mails.password = "first-password"
    scene.ask("LOGIN", "ADD", "olga", "operator", INVITED, "on")
    scene.ask("OWNER", "SET", "ann", "EMAIL", OWNER)
    with scene.stays_quiet():
        scene.run("settings", "set", "web.url", f"http://{proxy.at}")
        scene.run("settings", "set", "notify.mail_server", scene.mails.url("first-password"))
        scene.run("settings", "set", "notify.alerts", json.dumps([LISTED, f"json://{scene.chat.at}{CHAT}"]))
        scene.run("settings", "set", "notify.heartbeat_url", f"http://{scene.heartbeats.at}/token")
        assert notifiers(scene.cluster) == {}
        scene.run("settings", "set", "notify.embedded", "true")


def one_key_is_edited(scene: Scene) -> None:
    scene.run("settings", "set", "payouts.pool", "3000")
    before = scene.settings()
    with scene.stays_quiet():
        scene.write_config(scene.cluster.config, payouts=PAYOUTS | {"approval": True})
        for node in scene.cluster.ids:
            scene.restart(node)
            scene.cluster.agree()
    assert scene.settings() == before | {"payouts.approval": True}
    assert re.search("3,?000", scene.run("plan", "show"))


def a_node_with_an_old_file_leads(scene: Scene) -> None:
    cluster, before = scene.cluster, scene.settings()
    with scene.stays_quiet():
        cluster.configs[3] = scene.write_config(cluster.directory / "old.yaml", payouts={})
        scene.restart(3)
        cluster.lead(3)
    del cluster.configs[3]
    period = json.loads(scene.ask("PERIOD", "LIST"))["periods"][0]
    assert "-W" in json.loads(scene.ask("PLAN", "SHOW", period["period"]))["coming"][0]
    assert scene.settings() == before and period["zone"] == "Europe/Berlin"


def the_notifier_dies_or_hangs(scene: Scene) -> None:
    for fault, within_s in ((signal.SIGKILL, 15), (signal.SIGSTOP, HANGS_S + 20)):
        node = scene.sender()
        child = notifiers(scene.cluster)[node]
        with scene.notifies({OWNER}, "account", within_s):
            os.kill(child, fault)
            scene.change_account()
        assert child not in notifiers(scene.cluster).values() and node in scene.cluster.alive()
        eventually(lambda: "waits" not in str(scene.ask("NOTICE", "MARKS", 0)))


def the_mail_password_changes(scene: Scene) -> None:
    with scene.notifies({CHAT}, "Email cannot be delivered.*535.*notify.mail_server", TAKEOVER_S + 10):
        scene.mails.password = "second-password"
        scene.change_account()
    assert scene.problems() == {"mail_failing"}
    # Notifiers that kept replacing each other would never reach the real delay of an alert.
    children = eventually(
        lambda: len(found := notifiers(scene.cluster)) == 3 and found, "all nodes to try", 60
    )
    time.sleep(2 * LEASE_S)
    assert notifiers(scene.cluster) == children
    assert not json.loads(scene.ask("LOGIN", "LIST", 0))["mailing"]
    scene.assert_no_heartbeat()
    # Only the chat webhook received the alert, so only it receives the "Resolved" notification.
    with scene.notifies({OWNER, CHAT}, "account|is resolved: Email cannot", SOON_S):
        scene.run("settings", "set", "notify.mail_server", scene.mails.url("second-password"))


def the_site_goes_down(scene: Scene) -> None:
    with scene.notifies(OPERATORS, "web.url does not answer.*reverse proxy", SOON_S + 6):
        cluster_id, Proxy.cluster_id = Proxy.cluster_id, ""
    with scene.notifies(OPERATORS, "is resolved: web.url", SOON_S):
        Proxy.cluster_id = cluster_id
    assert len(scene.messages()) == len(OPERATORS)


def a_certificate_expires(scene: Scene) -> None:
    cluster, certs = scene.cluster, scene.cluster.directory / "certs"
    node = scene.sender() % 3 + 1
    with scene.notifies(OPERATORS, f"certificate of node {node} expires soon.*certs node {node}", SOON_S):
        for file in certs.glob(f"node-{node}.*"):
            file.unlink()
        issued = datetime.now(UTC) - timedelta(days=DAYS - 10)
        make_certificate(certs, f"node-{node}", node_name(NAME, node), ["127.0.0.1"], issued)
        cluster.kill(node, sig=signal.SIGHUP)
    with scene.notifies(OPERATORS, "is resolved: The certificate", SOON_S):
        cluster.certify(node)
        cluster.kill(node, sig=signal.SIGHUP)


def all_disks_fill_up(scene: Scene, resize: Callable[[str], None]) -> None:
    """Nobody can renew the lease, or record what was sent."""
    with scene.notifies(OPERATORS, r"disk of node \d is full", TAKEOVER_S):
        resize(str(shutil.disk_usage(scene.cluster.directory / "data").used + (1 << 20)))
        with suppress(OSError):
            (scene.cluster.directory / "data" / "filler").write_bytes(bytes(2 << 20))
        with pytest.raises(redis.RedisError):
            for _ in range(1000):
                scene.cluster.execute(1, "SET", "filler", "x" * 10_000, timeout_s=2)
    scene.assert_no_heartbeat()
    with scene.notifies(OPERATORS, r"is resolved: The disk of node \d is full", TAKEOVER_S):
        resize("2g")


def the_quorum_is_lost_with_the_sender(scene: Scene) -> None:
    cluster, survivor = scene.cluster, scene.sender() % 3 + 1
    lost = [node for node in cluster.ids if node != survivor]
    with scene.notifies(OPERATORS, "No leader with a quorum", TAKEOVER_S):
        cluster.kill(*lost)
    assert [*notifiers(cluster)] == [survivor]
    scene.assert_no_heartbeat()
    with scene.notifies(OPERATORS, "No leader with a quorum", TAKEOVER_S):
        cluster.kill(survivor)
        scene.start(survivor)
        assert cluster.info(survivor)["snapshot_index"] == "0", "the addresses must not come from a snapshot"
    with scene.notifies(OPERATORS, "is resolved: No leader with a quorum", TAKEOVER_S):
        scene.start(*lost)


def restore(scene: Scene, source: Path) -> None:
    """Restore node 3 alone, with a config.yaml that has no shared setting."""
    cluster = scene.cluster
    storage = {"data_dir": str(cluster.directory / "data" / f"from-{source.name}")}
    alone = {"name": NAME, "nodes": [cluster.addresses[3]]}
    scene.write_config(
        cluster.config, cluster=alone, storage=storage, payouts={}, database={"uri": absent_mongodb()}
    )
    scene.run("restore", source)
    scene.start(3)
    Proxy.cluster_id = eventually(lambda: cluster.info(3)["cluster_id"])


def two_machines_are_lost_for_good(scene: Scene) -> None:
    cluster, before = scene.cluster, scene.settings()
    scene.cluster.execute(3, "RAFT", "SNAPSHOT")
    with scene.notifies({OWNER}, "account", SOON_S):
        scene.change_account()
    eventually(lambda: "waits" not in str(cluster.execute(3, "NOTICE", "MARKS", 0)))
    with scene.notifies(OPERATORS, "No leader with a quorum", TAKEOVER_S):
        cluster.kill(1, 2)
    cluster.kill(3, sig=signal.SIGTERM)
    with scene.stays_quiet():
        restore(scene, cluster.data(3))
    assert scene.account in scene.ask("OWNER", "LIST", 0) and scene.settings() == before


def only_a_backup_is_left(scene: Scene) -> None:
    scene.run("settings", "set", "backup.keep", "2")
    before = scene.settings()
    with scene.stays_quiet():
        (backup,) = eventually(lambda: [*scene.cluster.directory.rglob("*.backup")], "an automatic backup")
        scene.cluster.kill(3)
        restore(scene, backup)
    assert scene.account in scene.ask("OWNER", "LIST", 0) and scene.settings() == before
    assert re.search("3,?000", scene.run("plan", "show"))
    with scene.notifies(OPERATORS, "web.url does not answer", SOON_S + 6):
        Proxy.cluster_id = ""


@pytest.mark.timeout(900)
def test_every_failure_heals_or_reaches_a_person(tmp_path: Path) -> None:
    sections: dict[str, Any] = {
        "payouts": PAYOUTS,
        "database": {"enabled": False},
        "backup": {"keep": 0},  # a backup takes a snapshot; the last failure turns backups on
        "rewards": {"interval_ms": 1000},
        "storage": {"segment_bytes": 1 << 18},
    }
    with ExitStack() as stack:
        *inboxes, proxy = (stack.enter_context(inbox(each)) for each in (MailServer, Webhook, Webhook, Proxy))
        resize = stack.enter_context(small_disk(tmp_path / "data", "2g"))
        cluster = stack.enter_context(running(tmp_path, secure=True, program=QUICK, allowed=FULL, **sections))
        scene = Scene(cluster, *inboxes)
        set_up(scene, proxy)
        for failure in (
            the_notifier_dies_or_hangs,
            the_mail_password_changes,
            the_quorum_is_lost_with_the_sender,
            the_site_goes_down,
            a_certificate_expires,
            lambda scene: all_disks_fill_up(scene, resize),
            one_key_is_edited,
            a_node_with_an_old_file_leads,
            two_machines_are_lost_for_good,
            only_a_backup_is_left,
        ):
            scene.settle()
            failure(scene)
        assert not any(re.search("-password|/token", cluster.log_of(node)) for node in cluster.ids)
