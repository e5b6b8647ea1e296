"""A real node runs its own notifier. tests/proof/nodes/test_unattended.py has the failures."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

import super_node
from tests.support.cluster import running
from tests.support.embedded import notifiers
from tests.support.inboxes import MailServer, inbox
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def test_the_shared_settings_alone_turn_mail_on_and_off(tmp_path: Path) -> None:
    with inbox(MailServer) as mails, running(tmp_path, 1, secure=True) as cluster:

        def run(*words: str) -> int:
            return super_node.main([*words, "--config", str(cluster.config)])

        mails.password = "mail-password"
        assert run("settings", "set", "notify.mail_server", mails.url(mails.password)) == 0
        assert run("settings", "set", "notify.alerts", "ops@example.org") == 0
        cluster.execute(1, "LOGIN", "ADD", "olga", "operator", "olga@example.org", "on")
        assert notifiers(cluster) == {}
        assert run("settings", "set", "notify.embedded", "true") == 0
        eventually(lambda: "place" in str(cluster.execute(1, "NOTICE", "MARKS", 0)))
        cluster.execute(1, "LOGIN", "INVITE", "olga")
        eventually(lambda: "/login/olga/" in mails.text("olga@example.org"))
        assert run("notify", "--test", "operator") == 0
        assert [each.to for each in mails.got[1:]] == ["olga@example.org", "ops@example.org"]
        assert (cluster.data(1) / "notifier.json").stat().st_mode & 0o077 == 0

        assert run("settings", "set", "notify.embedded", "false") == 0
        eventually(lambda: not notifiers(cluster))
        assert run("notify", "--retire") == 0
        assert cluster.execute(1, "NOTICE", "MARKS", 0) == [0, []]
        cluster.kill(1, sig=signal.SIGTERM)
        assert cluster.exit_code(1) == 0 and mails.password not in cluster.log_of(1)
