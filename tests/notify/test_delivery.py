"""Delivery to servers that are slow, strict or never finish, and of URLs that apprise would rewrite."""

from __future__ import annotations

import base64
import json
import smtplib
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from super_node.notify import delivery, mail, webhook
from super_node.notify.delivery import AddressError, Message, send, service_for
from super_node.runtime.threads import DaemonThreads
from tests.support.certificates import Authority
from tests.support.cluster import ROOT
from tests.support.inboxes import Got, MailServer, Webhook, inbox
from tests.support.waiting import eventually

HELLO = Message("t", "b")
LINES = [f"service-{n} is <down> & out: {'é' * 40}" for n in range(200)]
OK = b"HTTP/1.1 200 OK\r\n"


@pytest.fixture
def over() -> Iterator[threading.Event]:
    """An event that ends the test's endless responses."""
    event = threading.Event()
    yield event
    event.set()


def endless(head: bytes, piece: bytes, over: threading.Event) -> type[Webhook]:
    """Return a webhook that sends `head`, and then `piece` again and again."""

    class Endless(Webhook):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.server.got.append(Got(self.path, "", ""))
            with suppress(OSError):
                self.wfile.write(head)
                while not over.wait(0.01):
                    self.wfile.write(piece)

    return Endless


def limited(most_bytes: int, status: int) -> type[Webhook]:
    """Return a webhook that rejects longer requests. The body that it keeps is the whole JSON."""

    class Limited(Webhook):
        def do_POST(self) -> None:
            sent = self.rfile.read(int(self.headers["Content-Length"]))
            if len(sent) <= most_bytes:
                self.server.got.append(Got(self.path, self.headers["Authorization"], sent.decode()))
            self.send_response(200 if len(sent) <= most_bytes else status)
            self.end_headers()

    return Limited


def rejecting(command: bytes, reply: bytes) -> type[socketserver.StreamRequestHandler]:
    """Return a mail server that gives this reply to one command, and keeps the logins."""

    class Rejecting(MailServer):
        def handle(self) -> None:
            self.wfile.write(b"220 here\r\n")
            replies = {b"EHLO": b"250-here\r\n250 AUTH PLAIN", b"AUTH": b"235 ok", command: reply}
            for line in self.rfile:
                if line.startswith(b"AUTH"):
                    self.server.got.append(Got(*base64.b64decode(line.split()[2]).decode().split("\0")))
                self.wfile.write(replies.get(line[:4].upper(), b"250 ok") + b"\r\n")

    return Rejecting


@pytest.mark.parametrize("scheme", ["http", "json"])
@pytest.mark.parametrize(
    ("head", "piece"),
    [
        (OK + b"\r\n", b": still here\n\n"),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n", b"1\r\nx\r\n"),
        (OK + b"Content-Length: 9\r\n\r\n", b""),
    ],
)
def test_a_response_whose_body_never_ends_counts_as_delivered(
    monkeypatch: pytest.MonkeyPatch, over: threading.Event, scheme: str, head: bytes, piece: bytes
) -> None:
    monkeypatch.setattr(webhook, "BODY_S", 0.05)
    with inbox(endless(head, piece, over)) as hook:
        send(f"{scheme}://{hook.at}/a", None, HELLO)
    assert len(hook.got) == 1


def test_a_header_that_never_ends_holds_one_thread_and_no_other_address(
    monkeypatch: pytest.MonkeyPatch, over: threading.Event
) -> None:
    with inbox(endless(OK + b"X: ", b"x", over)) as bad, inbox(Webhook) as good:
        addresses = [f"json://{bad.at}/{n}" for n in range(34)]  # apprise's pool has at most 32 threads
        with monkeypatch.context() as hurried:
            hurried.setattr(delivery, "SEND_S", 0.01)
            for address in addresses * 2:
                with pytest.raises(AddressError, match="in time"):
                    send(address, None, HELLO)
        eventually(lambda: len(bad.got) >= len(addresses))
        send(f"json://{good.at}/a", None, HELLO)
        assert (len(good.got), len(bad.got)) == (1, len(addresses))
        over.set()
        eventually(lambda: DaemonThreads().submit(send, addresses[0], None, HELLO).exception() is None)


def test_a_message_in_flight_does_not_keep_the_program_from_exiting() -> None:
    program = (
        "import threading; from super_node.runtime.threads import DaemonThreads\n"
        "with DaemonThreads() as pool: pool.submit(threading.Event().wait)"
    )
    assert subprocess.run([sys.executable, "-c", program], timeout=60, check=False).returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize("address", ["http://{hook}/a", "json://{hook}/a", "ann@example.org"])
def test_a_slow_server_has_time_to_acknowledge(monkeypatch: pytest.MonkeyPatch, address: str) -> None:
    """Time runs 20 times as fast for sockets, and the servers take 20 seconds of it."""

    class SlowWebhook(Webhook):
        def send_response(self, code: int, message: str | None = None) -> None:
            threading.Event().wait(1)
            super().send_response(code, message)

    class SlowMailServer(MailServer):
        def handle(self) -> None:
            threading.Event().wait(1)
            super().handle()

    def faster(sock: socket.socket, seconds: float | None) -> None:
        super(socket.socket, sock).settimeout(seconds and (seconds / 20 if seconds < 20 else seconds))

    monkeypatch.setattr(socket.socket, "settimeout", faster)
    with inbox(SlowWebhook) as hook, inbox(SlowMailServer) as mails:
        send(address.format(hook=hook.at), f"mailto://{mails.at}?from=c@example.org", HELLO)
    assert len(hook.got + mails.got) == 1


@pytest.mark.parametrize(
    ("address", "status"), [("http://{}/a", 413), ("json://{}/a", 422), ("ntfy://{}/topic?mode=private", 400)]
)
def test_a_message_that_is_rejected_as_too_long_is_shortened(address: str, status: int) -> None:
    with inbox(limited(4096, status)) as hook:
        send(address.format(hook.at), None, Message("t", "\n".join(LINES)))
    (got,) = hook.got
    *lines, note = json.loads(got.body)["message"].splitlines()
    assert len(lines) > 5 and lines == LINES[: len(lines)] and f"{200 - len(lines)} more lines" in note


def test_a_message_fits_a_known_limit_after_its_conversion_to_html() -> None:
    with inbox(Webhook) as hook:
        send(f"json://{hook.at}/a?format=html", None, Message("t", "\n".join(LINES * 3)))
    (got,) = hook.got
    assert 30_000 < len(got.body) <= 32_768 and got.body.endswith("service.")


def test_a_url_can_ask_for_a_long_message_in_parts() -> None:
    with inbox(Webhook) as hook:
        send(f"json://{hook.at}/a?overflow=split", None, Message("t", "\n".join(LINES * 3)))
    assert len(hook.got) == 2 and hook.text("/a").splitlines() == LINES * 3


def test_a_long_mail_is_whole() -> None:
    with inbox(MailServer) as mails:
        server = f"mailto://{mails.at}?from=c@example.org&format=text"
        send("ann@example.org", server, Message("t", "\n".join(LINES * 3)))
    assert mails.text("ann@example.org").splitlines() == LINES * 3


def test_a_server_that_rejects_every_length_fails() -> None:
    with inbox(limited(0, 400)) as hook, pytest.raises(AddressError, match="status 400"):
        send(f"http://{hook.at}/a", None, Message("t", "\n".join(LINES)))


@pytest.mark.parametrize(
    ("login", "query", "user", "password"),
    [
        ("ops:red:fox@", "", "ops", "red:fox"),
        ("ops:r;e@d#f+o&x@", "", "ops", "r;e@d#f+o&x"),
        ("ops@example.org:50%25%2F@", "", "ops@example.org", "50%/"),
        ("ops:größe@", "", "ops", "größe"),
        ("", "&user=ops&pass=red;fox=1&x&mode=insecure", "ops", "red;fox=1&x"),
        ("", ";pass=a:b@c%2541;user=ops", "ops", "a:b@c%41"),
    ],
)
def test_a_mail_password_arrives_whole(login: str, query: str, user: str, password: str) -> None:
    with inbox(rejecting(b"MAIL", b"451 later")) as mails, pytest.raises(AddressError, match="451 later"):
        send("ann@example.org", f"mailto://{login}{mails.at}?from=c@example.org{query}", HELLO)
    assert mails.got == [Got("", user, password)]


@pytest.mark.parametrize("password", ["red/fox", "red?fox"])
def test_a_password_that_ends_the_host_is_rejected_with_its_spelling(password: str) -> None:
    for url in (f"mailtos://ops:{password}@example.org", f"mailtos://ops:{password}@h.org?from=c@h.org"):
        with pytest.raises(AddressError, match="%2F") as caught:
            service_for("ann@example.org", url)
        assert "fox" not in str(caught.value)


@pytest.mark.parametrize(
    ("command", "reply", "shown"),
    [
        (b"AUTH", b"535 5.7.8 hunter2 is wrong", "login: 535 5.7.8 … is wrong"),
        (b"MAIL", b"553-not your\r\n553 \x1b[2Jsender", "553 not your [2Jsender"),
        (b"RCPT", b"550 <ann@example.org>: no such user", "550 <…>: no such user"),
        (b"DATA", b"554 spam", "554 spam"),
    ],
)
def test_the_mail_servers_reply_is_shown(command: bytes, reply: bytes, shown: str) -> None:
    with inbox(rejecting(command, reply)) as mails, pytest.raises(AddressError) as caught:
        send("ann@example.org", f"mailto://ops:hunter2@{mails.at}?from=c@example.org", HELLO)
    assert shown in str(caught.value)


def test_a_mail_server_without_starttls_gets_no_password() -> None:
    with inbox(rejecting(b"", b"")) as mails, pytest.raises(AddressError, match="STARTTLS"):
        send("ann@example.org", f"mailtos://ops:hunter2@{mails.at}?from=c@example.org", HELLO)
    assert mails.got == []


def test_port_465_begins_with_tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert mail.IMPLICIT_TLS_PORT == smtplib.SMTP_SSL_PORT
    files = Authority(tmp_path).files("mail", "urn:mail")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(files.cert, files.key)

    class OverTls(MailServer):
        def setup(self) -> None:
            self.request: Any = context.wrap_socket(self.request, server_side=True)
            super().setup()

        def finish(self) -> None:
            super().finish()
            self.request.close()

    with inbox(OverTls) as mails:
        monkeypatch.setattr(mail, "IMPLICIT_TLS_PORT", mails.server_address[1])
        server = f"mailtos://{mails.at}?from=c@example.org"
        with pytest.raises(AddressError, match="certificate is rejected"):
            send("ann@example.org", server, HELLO)
        monkeypatch.setenv("SSL_CERT_FILE", str(files.ca))
        mail.tls_context.cache_clear()
        send("ann@example.org", server, HELLO)
        files.ca.unlink()  # the CAs are not loaded again for each mail
        send("bob@example.org", server, HELLO)
    assert [each.to for each in mails.got] == ["ann@example.org", "bob@example.org"]


def test_a_plain_url_is_sent_as_it_is_written() -> None:
    paths = [
        *("/hook", "/a%20b/", "/hook?token=a%2Bb&format=x&template=y", "/a;b=c//d/../e,f", "/a?"),
        *("/a?k=1&k=2;x&y=a%20b+c&flag", "/%7e%41?a[]=%2b|50%"),
    ]
    with inbox(Webhook) as hook:
        for path in (*paths, "/é b#fragment"):
            send(f"http://{hook.at}{path}", None, HELLO)
    assert [each.to for each in hook.got] == [*paths, "/%C3%A9%20b"]


def test_a_plain_url_gets_the_same_login_and_fields_as_json() -> None:
    with inbox(limited(4096, 413)) as hook:
        for scheme in ("http", "json"):
            send(f"{scheme}://ann:a:b@c%2F@{hook.at}/a", None, Message("t", "b", alarming=True))
    plain, by_apprise = hook.got
    assert plain == by_apprise and base64.b64decode(plain.title.split()[1]) == b"ann:a:b@c/"


def test_a_plain_url_follows_no_redirect() -> None:
    with inbox(Webhook) as hook, pytest.raises(AddressError, match="status 302"):
        hook.statuses["/a"] = 302
        send(f"http://{hook.at}/a", None, HELLO)


def test_email_does_not_load_the_other_services() -> None:
    code = (
        "import sys; from super_node.notify.delivery import service_for; "
        "service_for('ann@example.org', 'mailtos://fleet:secret@example.org'); "
        "sys.exit('apprise.plugins.slack' in sys.modules)"
    )
    subprocess.run([sys.executable, "-c", code], cwd=ROOT, check=True)
