"""`notify` beside real nodes with TLS and users, through kill -9 of the leader and of itself."""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from super_node.notify.marks import key_of
from super_node.remote.link import Link, error_text
from super_node.settings import LoginSettings, SecuritySettings
from tests.support.cluster import PROGRAM, ROOT, Cluster, running
from tests.support.inboxes import MailServer, Webhook, inbox
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
SECRET = "a-secret-of-twenty-characters"
RIGHTS = re.findall(r"user notify on #HASH (.*)", (ROOT / "docs/operating/notifier.md").read_text())[0]


class Notify:
    """Its processes, as the user that the manual makes."""

    def __init__(self, cluster: Cluster, stack: ExitStack) -> None:
        self.file = cluster.directory / "owners.csv"
        self._cluster, self._stack = cluster, stack
        self._words = [*PROGRAM, "notify", str(self.file), "--config", str(cluster.config)]
        login = {"SUPER_NODE_SECURITY__LOGIN__USER": "notify", "SUPER_NODE_SECURITY__LOGIN__SECRET": SECRET}
        self._environment = os.environ | login

    def start(self, name: str, *more: str) -> subprocess.Popen[bytes]:
        with (self._cluster.directory / f"{name}.log").open("wb") as log:
            words = [*self._words, "--trouble-after", "3", *more]
            process = subprocess.Popen(words, cwd=ROOT, env=self._environment, stdout=log, stderr=log)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def log(self, name: str) -> str:
        return (self._cluster.directory / f"{name}.log").read_text()


def test_each_message_comes_once_whatever_is_killed(tmp_path: Path) -> None:
    rewards = {"interval_ms": 300, "ban_threshold": 3, "ban_cooldown_s": 2}
    with ExitStack() as stack:
        hook, mails = stack.enter_context(inbox(Webhook)), stack.enter_context(inbox(MailServer))
        cluster = stack.enter_context(running(tmp_path, secure=True, rewards=rewards))
        leader, other = cluster.leader(), cluster.followers()[0]

        def say(*words: str | int) -> object:
            return cluster.execute(other, *words, idempotent=True)

        def noted(address: str) -> bool:
            return f"waits {key_of(address)}" not in str(say("NOTICE", "MARKS", 0))

        with (tmp_path / "users.acl").open("a") as users:
            users.write(f"user notify on >{SECRET} {RIGHTS}\n")
        for node in cluster.ids:
            cluster.execute(node, "ACL", "LOAD")
        notify, own = Notify(cluster, stack), f"json://{hook.at}/{SECRET}"
        notify.file.write_text(
            f"follower;address\n(operator);json://{hook.at}/ops\nw-*;ann@example.org\n"
            f"(mail server);mailto://{mails.at}?from=cluster@example.org\n"
        )
        first = notify.start("first")
        eventually(lambda: "this notify sends the notices" in notify.log("first"))
        second = notify.start("second")
        eventually(lambda: "stands by" in notify.log("second"))

        hook.statuses[f"/{SECRET}"] = 503
        say("FOLLOWER", "JOIN", "w-1", "1.0")
        say("FOLLOWER", "NOTIFY", "w-1", own)
        cluster.kill(leader)
        eventually(lambda: "w-1 has been down" in mails.text("ann@example.org") and noted("ann@example.org"))
        eventually(lambda: "ban over" in str(say("NOTICE", "LIST", 0)))
        eventually(lambda: f"Node {leader} is unreachable" in hook.text("/ops"))
        eventually(lambda: f"Node {leader} is away" in str(say("NOTICE", "MARKS", 0)))
        first.kill()
        hook.statuses.clear()
        cluster.start(leader)
        say("REWARD", "ADJUST", "w-1", 115, "a gift", "gift")
        say("REWARD", "PAYOUT", "november", 0)
        for box, to in ((mails, "ann@example.org"), (hook, f"/{SECRET}")):
            eventually(lambda box=box, to=to: "100 points from the balance of w-1" in box.text(to))  # type: ignore[misc]
            for said in ("w-1 has been down", "w-1 is banned", "The ban of w-1 has ended", "november"):
                assert box.text(to).count(said) == 1, box.text(to)
        eventually(lambda: f"resolved: Node {leader} is unreachable" in hook.text("/ops"))
        assert hook.text("/ops").count(f"Node {leader} is unreachable") == 2
        assert "quorum" not in hook.text("/ops"), "a failover is no trouble"
        assert notify.start("trial", "--test", "w-1").wait(30) == 0
        assert "test" in mails.got[-1].title and "notifications for w-1" in hook.text(f"/{SECRET}")

        assert cluster.protection is not None
        monitor = LoginSettings(user="monitor", secret=cluster.protection.secret)
        for login in (monitor, LoginSettings(user="w-1")):
            security = SecuritySettings(tls=cluster.security.tls, client_tls=True, login=login)
            with Link(("127.0.0.1", cluster.client_ports[other]), 5, security) as link:
                for words in (
                    "NOTICE LIST 0",
                    "NOTICE FOLLOWERS 0",
                    "NOTICE MARKS 0",
                    "FOLLOWER NOTIFY w-1 OFF",
                ):
                    assert str(error_text(link.ask(*words.split()))).startswith("NOPERM")

        cluster.kill(*(node for node in cluster.ids if node != other))
        for words in (("FOLLOWER", "NOTIFY", "w-1", own), ("ONCE", "s", 1, "FOLLOWER", "NOTIFY", "w-1", own)):
            with pytest.raises(redis.RedisError):
                cluster.client(other).execute_command(*words)
        slow = str(cluster.client(other).execute_command("SLOWLOG", "GET", -1))
        assert "'NOTIFY'" in slow and SECRET not in slow
        eventually(lambda: "No leader with a quorum" in hook.text("/ops"))
        second.terminate()
        assert second.wait(30) == 0
        logs = [*map(notify.log, ("first", "second", "trial")), *map(cluster.log_of, cluster.ids)]
        assert not any(SECRET in each or "Traceback" in each for each in logs)
