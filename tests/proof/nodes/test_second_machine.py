"""What the operator sees of a machine that has joined a running node."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.inboxes import MailServer, inbox
from tests.support.machines import machines_in
from tests.support.visitors import Visitor
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def test_a_learner_gets_pushes_and_alerts_by_name_after_a_restart_without_a_quorum(tmp_path: Path) -> None:
    with inbox(MailServer) as mails, machines_in(tmp_path) as machines:
        mails.password = "mail-password"
        bern, chur = machines["Bern"], machines["Chur"]
        output = bern.start("setup", "--email", "ops@example.org", "--mail", mails.url(mails.password))
        token = bern.invite()
        chur.start("join", token)
        eventually(lambda: bern.json("status", "--strict")["nodes"][0]["info"]["waiting"] == 2)

        ((port, path),) = re.findall(r":(\d+)(/login/\S+)", output)
        admin = Visitor(int(port), str(bern.directory / "certs/ca.pem"))
        admin.send(path, "Log in")
        assert bern.run("cli", "FOLLOWER", "JOIN", "roof", "1.0").returncode == 0
        assert "https://127.0.0.2:" in admin.send("/services/roof/push", "Create").text

        cache = chur.directory / "data/node-2/notifier.json"
        eventually(lambda: cache.exists() and "Chur" in cache.read_text())
        (first_mail,) = [each.title for each in mails.got if "is joining the cluster" not in each.title]
        assert "mail works" in first_mail
        bern.kill()
        chur.kill()
        chur.launch("join", token)
        eventually(lambda: "Bern (node 1) is unreachable" in mails.text("ops@example.org"), "the alert", 110)
        assert "setup --restore" in mails.text("ops@example.org")
