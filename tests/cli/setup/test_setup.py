"""`setup --dir`: its checks, its result, repeats and restores. tests/proof/deploy covers systemd."""

from __future__ import annotations

import hashlib
import re
import shutil
import socket
import ssl
from typing import Any
from urllib.parse import urlsplit

import pytest
import requests
import yaml

import super_node
from super_node.cli.setup.answers import Answers, ask_for_missing
from super_node.cli.setup.errors import SetupError
from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.notify.delivery import mail_account
from tests.cli.setup.conftest import Refused, files_in
from tests.support.inboxes import MailServer, inbox
from tests.support.machines import Machine, Machines
from tests.support.mongodb import need_mongod
from tests.support.ports import absent_mongodb, free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
EMAIL = ("--email", "ann@example.org")


def shared(machine: Machine) -> dict[str, Any]:
    return {each["key"]: each["value"] for each in machine.json("settings", "show")["settings"]}


def test_one_command_leaves_a_login_mail_and_a_backup_that_restores(
    machines: Machines, refused: Refused
) -> None:
    first, second = machines["Bern"], machines["Chur"]
    with inbox(MailServer) as mail:
        mail.password = "s3cret"
        first.environment = {"SUPER_NODE_REWARDS__REWARD": "7", "SUPER_NODE_REWARDS__AWAY_BUDGET_S": "60"}
        printed = first.start("setup", *EMAIL, "--mail", mail.url("s3cret"))
        assert "s3cret" not in printed + first.config.read_text()
        assert set(yaml.safe_load(first.config.read_text())) == {"cluster", "database", "rewards", "security"}
        (link,) = re.findall(r"https://\S+/login/\S+", printed)
        with requests.Session() as browser:
            browser.trust_env = False
            assert browser.get(link, verify=str(first.directory / "certs/ca.pem"), timeout=20).ok
        served = ssl.get_server_certificate((urlsplit(link).hostname, urlsplit(link).port))
        assert hashlib.sha256(ssl.PEM_cert_to_DER_cert(served)).hexdigest() in printed
        backup = str(eventually(lambda: sorted(first.directory.glob("data/backups/*/*.backup")))[0])
        eventually(lambda: first.run("status", "--strict").returncode == 0, "no problem")
        settings = shared(first)
        assert "still works" in refused(second, "setup", "--restore", backup)
        first.kill()

        assert second.launch("setup", "--restore", backup, "--paid", "missing.csv").wait(60) == 1
        assert "has not finished" in refused(second, "setup")
        assert "never overwrites" in refused(first, "setup", "--restore", backup)
        assert "would be paid again" in second.start("setup", "--restore", backup)
        assert shared(second) == settings
        assert yaml.safe_load(second.config.read_text())["rewards"] == {"reward": 7, "away_budget_s": 60}
        assert '{"1":"Bern","2":"Chur"}' in second.run("cli", "NODE", "SITES").stdout
        # A notifier's first start skips earlier events, and the backup may be from before that start.
        eventually(lambda: "this notify sends the notices" in second.output(), "the notifier")
        second.run("cli", "LOGIN", "INVITE", "admin")
        eventually(lambda: "/login/admin/" in mail.text("ann@example.org"), "mail from the restored cluster")
        second.run("cli", "SET", "later", "kept")
        second.kill()
        second.start("setup", "--restore", backup)
        assert "kept" in second.run("cli", "GET", "later").stdout


def test_a_repeat_fills_what_is_unset_and_undoes_nothing(machines: Machines, refused: Refused) -> None:
    first = machines["Bern"]
    first.start("setup", *EMAIL)
    first.json("settings", "set", "backup.keep", "3")
    first.run("certs", "client", "tina")
    certificates = files_in(first.directory / "certs")
    assert first.directory / "certs/client-tina.key" in certificates
    first.kill()
    with inbox(MailServer) as mail:
        mail.password = "x"
        printed = first.start("setup", "--email", "bob@example.org", "--mail", mail.url("x"))
    assert "login-link admin --email bob@example.org" in printed
    assert "ann@example.org" in first.run("cli", "LOGIN", "LIST", "0").stdout
    settings = shared(first)
    assert settings["backup.keep"] == 3
    assert settings["notify.mail_server"]
    assert files_in(first.directory / "certs") == certificates

    first.kill()
    shutil.rmtree(first.directory / "data")
    assert "its data is missing" in refused(first, "setup")
    for words in (("--id", "1"), ("status",), ("replace", "--id", "1"), ("invite-node",)):
        assert "never starts without its data" in first.run(*words).stderr


def test_the_operator_gets_one_mail_when_the_server_and_the_address_are_known(machines: Machines) -> None:
    first = machines["Bern"]
    with inbox(MailServer) as mail:
        mail.password = "x"
        for options, mails in (((), 0), (EMAIL, 1), (EMAIL, 0)):
            mail.got.clear()
            printed = first.start("setup", "--mail", mail.url("x"), *options)
            first.kill()
            assert [each.to for each in mail.got if "mail works" in each.title] == [EMAIL[1]] * mails
            assert printed.count("a test mail was sent") == mails


def test_a_refusing_relay_stops_a_person_and_warns_a_script(
    machines: Machines, refused: Refused, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.cli.setup.machine_checks.is_interactive", lambda: True)
    with inbox(MailServer) as mail:
        mail.password = "x"
        mail.refusal = lambda _: "554 5.7.1 Relay access denied"
        options = (*EMAIL, "--mail", mail.url("x"))
        assert "Relay access denied" in refused(machines["Bern"], "setup", *options)
        printed = machines["Bern"].start("setup", *options)
    assert re.search("warning: --mail: .*Relay access denied", printed)
    assert "was not accepted" in printed


@pytest.mark.parametrize("step", ["installation.certify_client", "setup.make_directory"])
def test_an_interrupted_setup_can_be_repeated(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    def interrupt(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    first = machines["Bern"]
    monkeypatch.setattr(f"super_node.cli.setup.{step}", interrupt)
    assert super_node.main(["setup", *first.options()]) == 130
    first.start("setup")
    assert shared(first)["backup.keep"] == 14


@pytest.mark.parametrize(
    ("words", "named"),
    [
        (("--email", "ann"), "--email"),
        (("--mail", "smtp://me:s3cret@host"), "mailtos://"),
        (("--domain", "two words"), "--domain"),
        (("--networks", "10.1.2.3/8"), "10.0.0.0/8"),
        (("--host", "127.0.0.1,127.0.0.2"), "join"),
        (("--site", "x" * 41), "--site"),
        (("--paid", "list.csv"), "--restore"),
        (("--restore", "missing.backup"), "missing.backup"),
        (("--restore", __file__), "test_setup.py"),
    ],
)
def test_a_wrong_answer_is_named(
    machines: Machines, refused: Refused, words: tuple[str, ...], named: str
) -> None:
    message = refused(machines["Bern"], "setup", *words)
    assert named in message
    assert "s3cret" not in message


def test_ports_mail_and_mongodb_are_checked_first(machines: Machines, refused: Refused) -> None:
    first = machines["Bern"]
    with socket.create_server(("127.0.0.1", machines.port + 100)):
        assert f"port {machines.port + 100}" in refused(first, "setup")
    with inbox(MailServer) as mail:
        mail.password = "right"
        assert "535" in refused(first, "setup", "--mail", mail.url("s3cret"))
    assert "unreachable" in refused(first, "setup", "--database", absent_mongodb())


def test_tls_to_a_mongodb_without_tls_is_named(
    machines: Machines, refused: Refused, server: EmbeddedServer
) -> None:
    need_mongod()  # the stand-in does not answer a TLS handshake
    uri = f"mongodb://127.0.0.1:{server.port}/?tls=true&serverSelectionTimeoutMS=500"
    assert "TLS handshake" in refused(machines["Bern"], "setup", "--database", uri)


def test_the_fault_of_mongodb_is_named(machines: Machines, refused: Refused, server: EmbeddedServer) -> None:
    def message_for(uri: str) -> str:
        return refused(machines["Bern"], "setup", "--database", uri)

    address = f"127.0.0.1:{server.port}"
    assert "Connection refused" in message_for(absent_mongodb())

    inside_password = f"127.0.0.1:{free_port()}"
    message = message_for(f"mongodb://ann:p@{inside_password}/rd@{address}?serverSelectionTimeoutMS=50")
    assert "percent-encode" in message
    assert inside_password not in message


def test_a_variable_that_would_move_the_data_is_refused(
    machines: Machines, refused: Refused, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUPER_NODE_STORAGE__DATA_DIR", "elsewhere")
    assert "SUPER_NODE_STORAGE__DATA_DIR" in refused(machines["Bern"], "setup")


def test_another_clusters_database_is_refused(
    machines: Machines, refused: Refused, server: EmbeddedServer
) -> None:
    with new_client(server.uri) as client:
        client["taken_by_setup"]["rewards"].insert_one({"node": "a"})
    uri = f"mongodb://127.0.0.1:{server.port}/taken_by_setup"
    assert "another cluster" in refused(machines["Bern"], "setup", "--database", uri)


def test_a_cluster_from_init_is_left_alone(machines: Machines, refused: Refused) -> None:
    first = machines["Bern"]
    assert super_node.main(["init", "--json", "--dir", str(first.directory)]) == 0
    assert "never overwritten" in refused(first, "setup")
    assert "init --machine" in first.run("invite-node").stderr


@pytest.mark.parametrize("password", ["plain", "a/b?c&d%20e@f:g #ü+"])
def test_the_questions_take_a_mail_login_as_it_is(monkeypatch: pytest.MonkeyPatch, password: str) -> None:
    def check_mail(url: str, *_: object) -> None:
        if "mistyped" in url:
            raise SetupError("wrong password")

    login = ["mx.example.org:465", "a@example.org", ""]
    typed = iter(["LocalHost", "ann", "ann@example.org", *login, *login, "None"])
    passwords = iter(["mistyped", password])
    monkeypatch.setattr("builtins.input", lambda _: next(typed))
    monkeypatch.setattr("getpass.getpass", lambda _: next(passwords))
    monkeypatch.setattr("super_node.cli.setup.answers.check_mail", check_mail)
    answers = Answers()
    ask_for_missing(answers)
    assert (answers.url, answers.email, answers.database) == ("https://localhost", EMAIL[1], None)
    account = mail_account(EMAIL[1], answers.mail)
    assert account == ("mx.example.org", 465, "a@example.org", password, "ssl", True)


def test_a_restore_names_the_services_that_it_would_not_probe(machines: Machines) -> None:
    first = machines["Bern"]
    first.start("setup", "--networks", "127.0.0.1")
    first.run("cli", "FOLLOWER", "CHECK", "roof", f"tcp://{first.host}")
    first.json("backup", "old.backup")
    first.kill()
    printed = machines["Chur"].start("setup", "--restore", "old.backup", "--networks", "10.0.0.0/8")
    assert "'roof' cannot be measured" in printed
