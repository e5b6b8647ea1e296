"""Mailed links, with a real state machine and a clock that is moved by hand."""

from __future__ import annotations

import re
import smtplib
from contextlib import closing
from typing import Any

import pytest

from super_node.commands import INTERNAL, WRITE, Error, lookup
from super_node.ledger.enrollment.logins import LINK_S
from super_node.machine import logins
from super_node.machine.machine import Machine
from super_node.machine.revocations import after_restore
from super_node.notify.addresses import Addresses
from super_node.notify.delivery import Message, send
from super_node.notify.mail import Connections
from super_node.notify.marks import LEASE_S
from super_node.operations import people
from super_node.runtime.asking import ClusterError, NoPermissionError
from super_node.runtime.rules import NEWEST, Rules
from super_node.security.rights import hash_of
from tests.notify.test_notifier import World
from tests.support.inboxes import MailServer, inbox

ANN, USER = "ann@example.org", "owner.ann"


class Office(World):
    """logged: the text of every command."""

    def __init__(self, rules: int = NEWEST) -> None:
        super().__init__()
        self.machine, self.logged = Machine("test"), ""
        self.ask("~RULES", str(rules))
        self.ask("OWNER", "SET", "ann", "NAME", "Ann Müller", "EMAIL", ANN)
        self.ask("ACL", "SETUSER", USER, *people.owner_rules("ann"))

    def ask(self, *command: str) -> Any:
        machine, words = self.machine, [each.encode(errors="surrogateescape") for each in command]
        self.logged += " ".join(command)
        found = INTERNAL.get(words[0]) or lookup(words)
        replies = machine.apply_commands(
            machine.applied_index + 1, 1, self.book.at_ms, [words] * (found.kind is WRITE)
        )
        reply = replies[0] if replies else machine.read(words, self.book.at_ms)
        if isinstance(reply, Error):
            raise ClusterError(reply)
        return reply

    def addresses(self) -> Addresses:
        return Addresses([], "mailto://127.0.0.1?from=fleet@example.org")

    def request_link(self, email: str = ANN) -> int:
        return self.ask("~MAILLINKS", *self.ask("~USERSOF", email))

    def secrets(self) -> list[str]:
        self.wait(8)
        return [found for _, mail in self.got for found in re.findall(r"http://n/login/\S+/(\w+)", mail.body)]

    def log_in(self, secret: str, session: str = "session") -> int:
        return self.ask("~LOGIN", USER, hash_of(session), "mark", hash_of(secret))

    def has_session(self, session: str = "session") -> bool:
        return self.ask("~TICKET", USER, "session", hash_of(session)) is not None


@pytest.fixture
def office() -> Office:
    made = Office()
    made.start()
    return made


@pytest.mark.parametrize(("days", "works"), [(6, 1), (7, 0)])
def test_an_invitation_lasts_a_week_and_no_other_link_displaces_it(
    office: Office, days: int, works: int
) -> None:
    office.ask("LOGIN", "INVITE", USER)
    (invitation,) = office.secrets()
    assert "a week" in office.got[0][1].body
    for number in range(logins.MAX_LINKS):
        assert office.ask("NOTICE", "LINK", USER, hash_of(str(number)), ANN)
    office.book.at_ms += days * 86_400_000
    assert (office.log_in("1"), office.log_in(invitation)) == (0, works)


def test_a_mailed_link_logs_in_once_and_is_not_in_the_log(office: Office) -> None:
    office.request_link("Ann@Example.org")
    (secret,) = office.secrets()
    assert office.got[0][0] == ANN and "Ann Müller" in office.got[0][1].body
    office.machine = Machine.load("test", office.machine.dump())
    assert (office.log_in(secret), office.log_in(secret, "another")) == (1, 0)
    assert secret not in office.logged + "".join(office.log)


def test_links_and_sessions_expire(office: Office) -> None:
    for _ in range(2):
        office.request_link()
        secrets = office.secrets()
    assert office.log_in(secrets[0])
    office.book.at_ms += 1000 * LINK_S
    assert not office.log_in(secrets[1], "late") and office.has_session()
    office.book.at_ms += 1000 * (logins.SESSION_S - LINK_S)
    assert not office.has_session()


def test_only_an_invited_address_gets_mail_but_all_get_the_same_reply(office: Office) -> None:
    office.ask("OWNER", "SET", "bob", "EMAIL", "bob@example.org")
    office.ask("OWNER", "SET", "cy", "EMAIL", "cy@example.org")
    office.ask("ACL", "SETUSER", "owner.cy", "on", "~*", "+@all")
    assert [office.request_link(f"{name}@example.org") for name in ("ann", "bob", "cy", "nobody")] == [1] * 4
    assert len(office.secrets()) == 1


def test_a_mailbox_cannot_be_flooded(office: Office) -> None:
    for _ in range(10):
        office.request_link()
        secrets = office.secrets()
    assert len(secrets) == logins.MAX_MAILS and office.log_in(secrets[0])


@pytest.mark.parametrize("change", [f"LOGIN REVOKE {USER}", "OWNER SET ann EMAIL new@example.org"])
def test_a_waiting_mail_is_dropped_after_a_change(office: Office, change: str) -> None:
    office.request_link()
    office.ask(*change.split())
    assert office.secrets() == []


def test_a_link_is_never_part_of_other_news(office: Office) -> None:
    office.request_link()
    office.ask("OWNER", "SET", "ann", "ACCOUNT", ANN)
    assert len(office.secrets()) == 1 and [mail.private for _, mail in office.got] == [True, False]


def test_the_copies_of_the_mail_server_get_no_link() -> None:
    with inbox(MailServer) as server:
        url = f"mailto://{server.at}?from=fleet@example.org&bcc=archive@example.org&cc=board@example.org"
        send(ANN, url, Message("link", "secret", private=True))
        assert [each.to for each in server.got] == [ANN]


def test_notify_cannot_make_a_link_that_nobody_requested(office: Office) -> None:
    assert office.ask("NOTICE", "LINK", USER, hash_of("secret"), ANN) == 0


def test_the_pages_know_when_no_mail_is_sent(office: Office) -> None:
    office.book.at_ms += 1000 * LEASE_S
    assert office.request_link() == 0
    office.ask("NOTICE", "LEASE", "an-older-notify", "9000")
    assert office.request_link() == 0


@pytest.mark.parametrize("rules", [Rules.OWNERS, NEWEST])
@pytest.mark.parametrize("revocation", [f"ACL DELUSER {USER}", f"ACL SETUSER {USER} off"])
def test_a_revoked_owner_stays_revoked(rules: int, revocation: str) -> None:
    office = Office(int(rules))
    office.ask(*revocation.split())
    office.ask("~RULES", str(NEWEST))
    assert office.ask("~USERSOF", ANN) == [] and office.ask("LOGIN", "INVITE", USER) == 0
    assert not people.read_people(office, owners=True).persons[0].awaits_invitation
    with pytest.raises(ClusterError, match="revoked"):
        people.add_owner(office, "ann")
    office.ask("LOGIN", "RESTORE", USER)
    assert office.ask("LOGIN", "INVITE", people.add_owner(office, "ann")) == 1


def test_a_restore_revives_neither_a_session_nor_a_revoked_owner(office: Office) -> None:
    office.log_in(people.make_link(office, "", USER).rpartition("/")[2])
    backup, trail = Machine.load("test", office.machine.dump()), office.machine.ledger.audit_trail
    office.ask("LOGIN", "REVOKE", USER)
    office.machine, serial, backup.ledger.audit_trail = backup, backup.ledger.audit_trail.newest, trail
    assert office.has_session()
    after_restore(backup.directory(), serial)
    assert not office.has_session() and office.ask("~USERSOF", ANN) == []


def test_a_notifier_that_may_not_make_links_still_sends_other_mail() -> None:
    class Restricted(Office):
        def ask(self, *command: str) -> Any:
            if command[:2] == ("NOTICE", "LINK"):
                raise NoPermissionError("NOPERM")
            return super().ask(*command)

    office = Restricted()
    office.start()
    office.request_link()
    office.ask("OWNER", "SET", "ann", "ACCOUNT", "pay@example.org")
    assert not office.secrets() and office.got and "+notice|link" in "".join(office.log)


def test_retries_of_a_mail_do_not_displace_the_operators_link(office: Office) -> None:
    link = people.make_link(office, "", USER)
    office.request_link()
    for attempt in range(logins.MAX_LINKS + 1):
        assert office.ask("NOTICE", "LINK", USER, hash_of(str(attempt)), ANN) == 1
    assert not office.log_in("0")
    assert office.log_in(link.rpartition("/")[2]) and office.log_in("1", "another")


@pytest.mark.parametrize(
    ("machine", "site", "name"),
    [
        ("box", "https://fleet.example.org/a", "fleet.example.org"),
        ("box.example.net", "https://fleet.example.org", None),
        ("box", "http://192.0.2.1:7301", None),
        ("box", None, None),
    ],
)
def test_a_machine_without_a_domain_greets_with_the_name_of_the_pages(
    machine: str, site: str | None, name: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("socket.getfqdn", lambda: machine)
    with inbox(MailServer) as server, closing(Connections(web_url=site)) as connections:
        send(ANN, f"mailto://{server.at}?from=fleet@example.org", Message("a", "b"), connections)
        assert server.greetings == [name or smtplib.SMTP().local_hostname]
