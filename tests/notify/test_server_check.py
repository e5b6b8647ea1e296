"""Which refusals at RCPT count against a mail server. tests/proof/test_postfix.py uses a real Postfix."""

from __future__ import annotations

import base64
import email.policy
import re
import socketserver
from collections.abc import Iterator
from urllib.parse import quote

import pytest

from super_node.notify.delivery import MailRefused, MailServerDown, Message, send, sender_address
from super_node.notify.letters import Letter
from super_node.notify.markup import as_text
from super_node.notify.server_check import OUTSIDER, check_new_server, try_mail_server
from tests.support.inboxes import Inbox, MailServer, inbox

OPS, ANN, BOB = "ops@example.org", "ann@ann.test", "bob@bob.test"  # the sender is at example.org
RELAY_DENIED = "454 4.7.1 Relay access denied"
NULL_MX = "556 5.1.10 Recipient address rejected: Domain example.com does not accept mail (nullMX)"


@pytest.fixture
def server() -> Iterator[Inbox]:
    with inbox(MailServer) as running:
        running.password = "right"
        yield running


@pytest.mark.slow
@pytest.mark.parametrize(
    "reply",
    [
        RELAY_DENIED,
        "553 5.7.1 <fleet@example.org>: Sender address rejected: not owned by user fleet",
        "550 5.1.0 <fleet@example.org>: Sender address rejected: User unknown in local recipient table",
        "450 4.1.8 Domain not found",
        "504 5.5.2 <vm>: Helo command rejected: need fully-qualified hostname",
        "451 4.3.5 Server configuration error",
        "550 relay not permitted",
        "550 Sender verify failed",
        "421 go away",
    ],
)
@pytest.mark.parametrize("recipients", [[], [OPS, ANN]])
def test_a_refusal_of_everybody_fails(server: Inbox, reply: str, recipients: list[str]) -> None:
    server.refusal = lambda _: reply
    with pytest.raises(MailRefused, match=reply[:3]):
        try_mail_server(server.url("right"), None, recipients)
    assert reply[:3] in check_new_server(server.url("right"), None, recipients).failure


@pytest.mark.slow
@pytest.mark.parametrize(
    "reply",
    [
        "550 5.1.1 User unknown in relay recipient table",
        "556 5.1.10 Recipient address rejected: Domain does not accept mail (nullMX)",
        "552 5.2.2 Mailbox full",
        "550 <sender@relay.test>: no such user",
        "450 4.7.1 Recipient address rejected: Greylisted for 5 minutes",
        "451 4.3.0 Graylisting in action",
    ],
)
def test_a_mailbox_or_greylisting_passes_but_is_reported_for_a_new_server(server: Inbox, reply: str) -> None:
    server.refusal = lambda to: None if to == OUTSIDER else reply
    try_mail_server(server.url("right"), None, [])
    findings = check_new_server(server.url("right"), None, [OPS])
    (warning,) = findings.warnings
    assert OPS in warning and reply[:3] in warning and not findings.failure


@pytest.mark.parametrize("reply", [RELAY_DENIED, "450 4.1.2 Recipient address rejected: Domain not found"])
def test_a_null_mx_does_not_hide_that_nobody_is_accepted(server: Inbox, reply: str) -> None:
    server.refusal = {ANN: reply, OUTSIDER: NULL_MX}.get
    with pytest.raises(MailRefused, match=reply[:9]):
        try_mail_server(server.url("right"), None, [OPS, ANN])


def test_the_sender_needs_no_mailbox_on_a_server_that_checks_domains(server: Inbox) -> None:
    server.refusal = {"fleet@example.org": "550 5.1.1 User unknown", OUTSIDER: NULL_MX}.get
    try_mail_server(server.url("right"), None, [])


def test_a_server_that_greylists_everybody_passes(server: Inbox) -> None:
    server.refusal = lambda _: "450 4.7.1 Recipient address rejected: Greylisted for 5 minutes"
    try_mail_server(server.url("right"), None, [ANN])


@pytest.mark.parametrize("recipients", [[ANN], [ANN, BOB], [OPS, ANN]])
def test_a_rule_about_one_recipient_passes(server: Inbox, recipients: list[str]) -> None:
    server.refusal = {ANN: "554 5.7.1 Recipient address rejected: Access denied"}.get
    try_mail_server(server.url("right"), None, recipients)


def test_an_accepted_recipient_in_another_domain_outweighs_the_outsider(server: Inbox) -> None:
    server.refusal = {ANN: RELAY_DENIED, OUTSIDER: RELAY_DENIED}.get
    try_mail_server(server.url("right"), None, [ANN, BOB])


def test_a_server_for_its_own_domain_fails_only_if_others_get_mail(server: Inbox) -> None:
    server.refusal = lambda to: None if to.endswith("@example.org") else f"554 5.7.1 <{to}>: Access denied"
    try_mail_server(server.url("right"), None, [OPS])
    (warning,) = check_new_server(server.url("right"), None, [OPS]).warnings
    assert "relay" in warning

    with pytest.raises(MailRefused) as caught:
        try_mail_server(server.url("right"), None, [OPS, ANN])
    assert ANN not in str(caught.value)
    assert server.got == []


class LoginOnly(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(b"220 here\r\n")
        for line in self.rfile:
            reply = b"250 ok"
            if line.upper().startswith(b"EHLO"):
                reply = b"250-here\r\n250 AUTH LOGIN XOAUTH2"
            elif line.strip() == b"AUTH LOGIN":
                reply = b"235 ok" if [self._ask(), self._ask()] == ["fleet", "Bären"] else b"535 wrong"
            elif line.startswith(b"AUTH"):
                reply = b"504 not offered"
            self.wfile.write(reply + b"\r\n")

    def _ask(self) -> str:
        self.wfile.write(b"334 \r\n")
        return base64.b64decode(self.rfile.readline()).decode()


def test_a_password_with_an_umlaut_works_with_auth_login() -> None:
    with inbox(LoginOnly) as server:
        try_mail_server(server.url(quote("Bären")), None)
        with pytest.raises(MailServerDown, match="535"):
            try_mail_server(server.url(quote("Bärin")), None)


@pytest.mark.parametrize(
    ("given", "address"),
    [
        ("o'brien@example.org", "o'brien@example.org"),
        ("Pat <pat.o'brien+x@example.org>", "pat.o'brien+x@example.org"),
        ("d'o'b@example.org", "d'o'b@example.org"),
        ("Pat <pat@example.org>", "pat@example.org"),
    ],
)
def test_a_sender_keeps_its_apostrophe(server: Inbox, given: str, address: str) -> None:
    url = server.url("right").replace("fleet@example.org", quote(given))
    assert sender_address(url) == address
    send(ANN, url, Message("title", "body"))
    mail = email.message_from_bytes(server.raw[0], policy=email.policy.default)
    assert mail["From"].addresses[0].addr_spec == address


@pytest.mark.parametrize("title", ["Bärental " * 20 + "is down", "山" * 90, "é", "=?utf-8?q?x?= " * 9 + "x"])
def test_an_encoded_subject_is_folded(server: Inbox, title: str) -> None:
    send(ANN, server.url("right"), Message(title, "Subject: body"))
    (subject,) = re.findall(rb"(?m)^Subject: =\?.*(?:\n .*)*", server.raw[0])
    assert max(map(len, subject.splitlines())) <= 76
    assert server.got[0].title == title


def test_a_mail_has_no_chat_markup_and_asks_for_no_automatic_reply(server: Inbox) -> None:
    commands = "Run `crontab -l`, `sudo systemctl stop super-node@1`."
    letter = Letter("News", [f"{as_text('@all #1')} is down. {commands}"], reader="Acme GmbH & Co. KG")
    send(ANN, server.url("right") + "&format=text", letter.message("Fleet", "", ""))
    assert server.got[0].body.splitlines()[:3] == [
        "Hello Acme GmbH & Co. KG,",
        "",
        f"@all #1 is down. {commands}",
    ]
    assert email.message_from_bytes(server.raw[0])["Auto-Submitted"] == "auto-generated"
