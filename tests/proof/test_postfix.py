"""`setup`, `settings set` and the mails to owners with a real Postfix, which gives every verdict at RCPT.

The instance has its own directory, listens on loopback, asks no DNS server, and delivers into files.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from email import message_from_bytes, policy
from email.message import EmailMessage
from pathlib import Path
from urllib.parse import quote, urlsplit

import pytest

from super_node.notify.delivery import AddressError, MailRefused, Message, send, try_recipient
from super_node.notify.server_check import OUTSIDER, check_new_server, try_mail_server
from tests.support.inboxes import Webhook, inbox
from tests.support.local_cluster import IBAN, OTHER_IBAN
from tests.support.machines import Machine, machines_in
from tests.support.ports import free_ports
from tests.support.visitors import Visitor
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]
PASSWORD = "Bären-7"
SENDER = "fleet@mail.test"  # it has no mailbox
OPERATOR = "ops@elsewhere.test"
OWNER = "jo@elsewhere.test"
POSTMASTER = "postmaster@mail.test"
BLOCKED = "blocked@blocked.test"

MAIN_CF = """\
compatibility_level = 3.6
queue_directory = {directory}/queue
data_directory = {directory}/data
maillog_file = /dev/stdout
myhostname = mail.test
mydestination = mail.test
mynetworks =
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
smtpd_peername_lookup = no
alias_maps =
local_recipient_maps = inline:{{postmaster=yes}}
local_transport = files
default_transport = files
files_destination_recipient_limit = 1
smtpd_sasl_auth_enable = yes
smtpd_sasl_local_domain = mail.test
cyrus_sasl_config_path = {directory}/sasl
smtpd_sender_login_maps = inline:{{{sender}=fleet@mail.test}}
smtpd_sender_restrictions = reject_authenticated_sender_login_mismatch
smtpd_recipient_restrictions = check_recipient_access inline:{{{blocked}=REJECT}}
"""
MASTER_CF = """\
127.0.0.1:{port} inet n - n - - smtpd
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
files unix - n n - - pipe user=nobody argv=/bin/dd status=none of={directory}/mail/${{queue_id}}
anvil unix - - n - 1 anvil
proxymap unix - - n - - proxymap
postlog unix-dgram n - n - 1 postlogd
"""
# Only LOGIN, as Microsoft 365 offers it.
SASL_CONF = "pwcheck_method: auxprop\nauxprop_plugin: sasldb\nmech_list: LOGIN\nsasldb_path: {path}\n"


class Postfix:
    """Relays for the user `fleet`, who owns SENDER. Without a login, it accepts only its own domain."""

    def __init__(self, directory: Path) -> None:
        (self.port,) = free_ports(1)
        self.log = directory / "log"
        self.mail = directory / "mail"
        self.command = ["postfix", "-c", str(directory)]
        directory.chmod(0o755)
        for name in ("queue", "sasl", "mail"):
            (directory / name).mkdir()
        shutil.chown(self.mail, "nobody")
        (directory / "main.cf").write_text(
            MAIN_CF.format(directory=directory, sender=SENDER, blocked=BLOCKED)
        )
        (directory / "master.cf").write_text(MASTER_CF.format(port=self.port, directory=directory))

        users = directory / "sasl/users"
        (directory / "sasl/smtpd.conf").write_text(SASL_CONF.format(path=users))
        add_user = ["saslpasswd2", "-p", "-c", "-f", str(users), "-u", "mail.test", "fleet"]
        subprocess.run(add_user, input=PASSWORD.encode(), check=True)
        shutil.chown(users, "postfix")

    def url(self, sender: str = SENDER, password: str | None = PASSWORD) -> str:
        login = f"fleet:{quote(password)}@" if password else ""
        return f"mailto://{login}127.0.0.1:{self.port}?from={sender}"

    def configure(self, line: str) -> None:
        subprocess.run(["postconf", *self.command[1:], "-e", line], check=True)
        subprocess.run([*self.command, "reload"], capture_output=True, check=True)

    def delivered(self) -> list[str]:
        return re.findall(r"to=<(\S+)>.* status=sent", self.log.read_text())

    def mails(self, recipient: str, subject: str) -> list[EmailMessage]:
        """Return the delivered mails that have this in their subjects."""
        sent = re.findall(rf"(\w+): to=<{re.escape(recipient)}>.* status=sent", self.log.read_text())
        mails = [message_from_bytes((self.mail / name).read_bytes(), policy=policy.default) for name in sent]
        return [mail for mail in mails if subject in mail["Subject"]]

    def text_of_only(self, recipient: str, subject: str) -> str:
        """Wait for such a mail, and return its text on one line."""
        (mail,) = eventually(lambda: self.mails(recipient, subject), f"{subject!r} to {recipient}", 120)
        assert not mail.defects and mail["Date"] and mail["Message-ID"]
        assert SENDER in mail["From"] and recipient in mail["To"]
        return " ".join(mail.get_body(("plain",)).get_content().split())

    def greets(self) -> bool:
        with socket.create_connection(("127.0.0.1", self.port), 10) as connection:
            return connection.recv(3) == b"220"


@pytest.fixture
def postfix(require_tool: Callable[[str], str]) -> Iterator[Postfix]:
    for tool in ("postfix", "saslpasswd2"):
        require_tool(tool)
    if os.geteuid() != 0:
        pytest.skip("only root can start Postfix")

    with tempfile.TemporaryDirectory() as directory:  # the user postfix cannot enter pytest's directories
        server = Postfix(Path(directory))
        with server.log.open("a") as log:
            process = subprocess.Popen([*server.command, "start-fg"], stdout=log, stderr=log)
        try:
            eventually(server.greets, "Postfix")
            yield server
        finally:
            subprocess.run([*server.command, "stop"], capture_output=True, check=False)
            process.wait(30)
            print(server.log.read_text())


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    with machines_in(tmp_path) as machines:
        yield machines["Bern"]


def wait_for_mail_failing(machine: Machine, reply: str) -> None:
    eventually(lambda: reply in machine.run("status").stdout, "the reply in `status`")
    status = machine.run("status", "--strict", "--json")
    assert status.returncode != 0
    assert "mail_failing" in status.stdout
    assert "operator's addresses" not in status.stdout


def test_setup_mails_the_operator_once(postfix: Postfix, machine: Machine) -> None:
    options = ("--email", OPERATOR, "--mail", postfix.url())
    printed = machine.start("setup", *options)
    assert f"a test mail was sent to {OPERATOR}" in printed
    assert "warning:" not in printed
    eventually(lambda: machine.run("status", "--strict").returncode == 0, "no problem")

    machine.kill()
    assert "test mail" not in machine.start("setup", *options)
    assert eventually(postfix.delivered) == [OPERATOR]


def test_a_sender_that_the_login_does_not_own_fails_until_it_is_corrected(
    postfix: Postfix, machine: Machine
) -> None:
    printed = machine.start("setup", "--email", OPERATOR, "--mail", postfix.url("other@mail.test"))
    assert "553 5.7.1" in printed
    assert "✓ the mail server" not in printed
    wait_for_mail_failing(machine, "not owned by user")

    with inbox(Webhook) as hook:
        machine.json("settings", "set", "notify.heartbeat_url", f"http://{hook.at}/beat")
        eventually(lambda: "heartbeat_url is not requested" in machine.output(), "the withheld heartbeat")
        assert hook.got == []

        assert machine.json("settings", "set", "notify.mail_server", postfix.url())["warnings"] == []
        eventually(lambda: hook.got, "the heartbeat")
        eventually(lambda: machine.run("status", "--strict").returncode == 0, "no problem")


def test_a_denied_relay_fails(postfix: Postfix, machine: Machine) -> None:
    printed = machine.start("setup", "--email", OPERATOR, "--mail", postfix.url(password=None))
    assert "454 4.7.1" in printed
    wait_for_mail_failing(machine, "Relay access denied")
    assert postfix.delivered() == []


def test_a_denied_relay_is_found_although_the_operator_is_in_its_domain(
    postfix: Postfix, machine: Machine
) -> None:
    printed = machine.start("setup", "--email", POSTMASTER, "--mail", postfix.url(password=None))
    assert "may not relay to other domains" in printed
    eventually(lambda: "this notify sends the notices" in machine.output(), "the notifier")

    assert machine.run("cli", "OWNER", "SET", "ann", "EMAIL", "ann@elsewhere.test").returncode == 0
    assert machine.run("cli", "OWNER", "SET", "ann", "ACCOUNT", "other:cash").returncode == 0
    wait_for_mail_failing(machine, "Relay access denied")
    eventually(lambda: "notified the operator: " in machine.output(), "the alert", 120)
    assert set(postfix.delivered()) == {POSTMASTER}


def test_refusals_of_single_recipients_pass_the_test(postfix: Postfix) -> None:
    for recipients in ([], [BLOCKED], ["gone@mail.test"]):
        try_mail_server(postfix.url(), None, recipients)

    for address, reply in ((BLOCKED, "554 5.7.1"), ("gone@mail.test", "550 5.1.1")):
        findings = check_new_server(postfix.url(), None, [address])
        (warning,) = findings.warnings
        assert address in warning and reply in warning and not findings.failure

    assert check_new_server(postfix.url(password="Bären-8"), None, []).is_unusable
    send(OPERATOR, postfix.url(), Message("Grüße", "text"))
    assert eventually(postfix.delivered) == [OPERATOR]


def test_a_denied_relay_fails_although_the_domain_is_checked_first(postfix: Postfix) -> None:
    """An access table simulates the null MX record of example.com, because this Postfix has no DNS."""
    null_mx = "check_recipient_access inline:{ {example.com = 556 5.1.2 Domain does not accept mail} }"
    postfix.configure(f"smtpd_relay_restrictions = {null_mx}, permit_sasl_authenticated, reject")
    url = postfix.url(password=None)
    eventually(lambda: "556 5.1.2" in refusal_of(url, OUTSIDER), "the new restrictions")

    with pytest.raises(MailRefused, match=r"554 5\.7\.1"):
        try_mail_server(url, None, [OPERATOR])
    try_mail_server(postfix.url(), None, [OPERATOR])


def refusal_of(url: str, recipient: str) -> str:
    try:
        try_recipient(url, None, recipient)
    except AddressError as error:
        return str(error)
    return ""


# --- The mails to an owner


def visitor_of(link: str, machine: Machine) -> Visitor:
    visitor = Visitor(urlsplit(link).port, str(machine.directory / "certs/ca.pem"))
    visitor.log_in(link)
    return visitor


@pytest.fixture
def operator(postfix: Postfix, machine: Machine) -> Visitor:
    """Is logged in to a cluster that mails through Postfix, and has the owner `jo`."""
    machine.environment = {"SUPER_NODE_REWARDS__INTERVAL_MS": "1000"}
    printed = machine.start("setup", "--email", OPERATOR, "--mail", postfix.url(), "--networks", "127.0.0.1")
    eventually(lambda: "this notify sends the notices" in machine.output(), "the notifier")
    owner = ("OWNER", "SET", "jo", "NAME", "Jörg Müller", "EMAIL", OWNER, "ACCOUNT", IBAN)
    assert machine.run("cli", *owner).returncode == 0

    (link,) = re.findall(r"https://\S+/login/\S+", printed)
    return visitor_of(link, machine)


def invited_owner(postfix: Postfix, machine: Machine, operator: Visitor) -> Visitor:
    assert "Invited 1 owner" in operator.send("/people", "Invite 1 new owner").text
    invitation = postfix.text_of_only(OWNER, "Your invitation")
    assert "Log in as Jörg Müller" in invitation
    (link,) = re.findall(r"https://\S+/login/owner\S+", invitation)
    return visitor_of(link, machine)


def test_the_link_in_an_invitation_logs_the_owner_in(
    postfix: Postfix, machine: Machine, operator: Visitor
) -> None:
    page = invited_owner(postfix, machine, operator).get("/")
    assert page.url == "/o/jo" and "Jörg Müller" in page.text


@pytest.mark.parametrize(
    ("button", "decision", "effect"),
    [
        ("Accept", "accepted", "no longer counts as downtime"),
        ("Reject", "rejected", "time counts as downtime"),
    ],
)
def test_a_dispute_reaches_the_operator_and_its_decision_the_owner(
    postfix: Postfix, machine: Machine, operator: Visitor, button: str, decision: str, effect: str
) -> None:
    (closed_port,) = free_ports(1)
    service = (
        "roof",
        "ENROLL",
        "OWNER",
        "jo",
        "NAME",
        "Dach Süd",
        "CHECK",
        f"http://127.0.0.1:{closed_port}/",
    )
    assert machine.run("cli", "FOLLOWER", "SET", *service).returncode == 0
    owner = invited_owner(postfix, machine, operator)
    form = eventually(lambda: owner.get("/o/jo").links.get("Dispute"), "the outage")
    request = owner.send(form, "Send", note="Stromausfall in der Straße").url

    assert request in postfix.text_of_only(OPERATOR, "disputes an outage of Dach Süd")
    assert f"The request is {decision}" in operator.send(request, button, reason="Geprüft.").text

    mail = postfix.text_of_only(OWNER, f"The dispute about Dach Süd was {decision}")
    assert "Geprüft." in mail and effect in mail and request in mail


def test_a_changed_account_is_mailed_to_the_new_and_the_replaced_address(
    postfix: Postfix, machine: Machine, operator: Visitor
) -> None:
    new_address = "joerg@another.test"
    assert operator.send("/owners/jo/edit", "Save", email=new_address).code == 200
    assert machine.run("cli", "OWNER", "SET", "jo", "ACCOUNT", OTHER_IBAN).returncode == 0

    for address in (OWNER, new_address):
        mail = postfix.text_of_only(address, "Your payment account was changed")
        assert IBAN[-4:] in mail and OTHER_IBAN[-4:] in mail
        assert IBAN not in mail and OTHER_IBAN not in mail and "https://" not in mail
