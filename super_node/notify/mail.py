"""Sends email over reusable connections. Thread-safe.

Apprise reads the URL and composes the mail; smtplib sends it, so that errors are not lost.
"""

from __future__ import annotations

import base64
import re
import smtplib
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from email.header import Header
from functools import cache
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from apprise import NotifyFormat
from apprise.conversion import convert_between
from apprise.plugins.email import NotifyEmail

from super_node.notify.markup import without_escapes

IMPLICIT_TLS_PORT = 465  # RFC 8314
STEP_S = 60.0  # for the connection, and for each reply before the mail is transmitted
ACCEPT_S = 600.0  # for the reply to the mail, which may be delivered already (RFC 5321, 4.5.3.2.6)
IDLE_S = 10.0  # an unused connection stays open for so long
TOO_LARGE = 552
_CLOSING, _TOO_MANY_RECIPIENTS, _LOGIN_REQUIRED = 421, 452, 530
_CHALLENGE = 334
_QUIT_S = 2.0
_DOMAIN = re.compile(r"([a-z0-9-]+\.)+[a-z][a-z0-9-]*")
_REPLY_CHARACTERS = 200
_HEADER_COLUMNS = 76  # of a line with an encoded word (RFC 2047, section 2)
_SUBJECT = re.compile(r"(?m)^Subject:.*(?:\n[ \t].*)*")
# Enhanced status codes (RFC 3463). The subjects 3, 5 and 7 are the mail system, the protocol and policy.
_ABOUT_SERVER_OR_SENDER = re.compile(rb"[45]\.(?:[357]\.\d+|1\.[78])\b")
_ABOUT_MAILBOX = re.compile(rb"[45]\.(?:2\.\d+|1\.(?:[1-6]|10))\b")
# For replies without such a code, as Exim's "550 relay not permitted" and "550 Sender verify failed".
_POLICY_WORDS = re.compile(
    rb"(?i)relay|sender|client|helo|authenticat|authori[sz]|polic|prohibit|denied|blocked|listed|rcpthosts"
)
_GREYLISTING = re.compile(rb"(?i)gr[ae]y[ -]?list")
_ADDRESS = re.compile(rb"\S+@\S+")


class Account(NamedTuple):
    """A mail server and the login to it. Mails with the same account can share a connection."""

    host: str
    port: int
    user: str | None
    password: str | None
    secure_mode: str
    verify: bool

    @classmethod
    def of(cls, service: Any) -> Account:
        """Return the account of a NotifyEmail."""
        login, verify = (service.user, service.password), bool(service.verify_certificate)
        return cls(service.smtp_host, service.port, *login, service.secure_mode, verify)


class _Mail(NamedTuple):
    """to_addrs: the recipient, and those who get a copy. body: with the header."""

    recipient: str
    to_addrs: list[str]
    body: str


class NoMailAccepted(OSError):
    """The server failed before it knew the recipient, so any other mail would fail too. See `__cause__`."""


class _Interrupted(OSError):
    """The connection failed before the mail was transmitted."""


class Connections:
    """Keeps logged-in connections between mails. The caller limits how many mails are in flight."""

    def __init__(self, clock: Callable[[], float] = time.monotonic, *, web_url: str | None = None) -> None:
        self.web_url = web_url
        self._clock = clock
        self._idle: list[tuple[Account, smtplib.SMTP, float]] = []  # the longest idle first
        self._lock = threading.Lock()

    @property
    def has_idle(self) -> bool:
        """Whether any connection is open and unused."""
        return bool(self._idle)

    def take(self, account: Account) -> smtplib.SMTP | None:
        """Return an idle connection, which the server may have closed."""
        with self._lock:
            places = [at for at, each in enumerate(self._idle) if each[0] == account]
            return self._idle.pop(places[-1])[1] if places else None

    def put(self, account: Account, server: smtplib.SMTP) -> None:
        """Keep a connection that is ready for the next mail."""
        with self._lock:
            self._idle.append((account, server, self._clock()))

    def close_idle(self, idle_s: float = IDLE_S) -> None:
        """Close the connections that have been idle for so long."""
        with self._lock:
            count = sum(self._clock() - since >= idle_s for _, _, since in self._idle)
            old, self._idle = self._idle[:count], self._idle[count:]
        for _, server, _ in old:
            _quit(server)

    def close(self) -> None:
        """Close all idle connections."""
        self.close_idle(0)


def send_mail(service: Any, title: str, body: str, connections: Connections) -> None:
    """Send plain text through a NotifyEmail. Raises OSError, which includes smtplib's errors."""
    kind = service.resolve_format(NotifyFormat.TEXT)
    subject = " ".join(title.replace("`", "").replace("\u200b", "").split())  # these protect names in a chat
    mails = NotifyEmail.prepare_emails(
        subject=subject,
        body=convert_between(NotifyFormat.TEXT, kind, without_escapes(body)),  # type: ignore[no-untyped-call]
        notify_format=kind,
        from_addr=service.from_addr,
        to=service.targets,
        headers={"X-Application": service.app_id, "Auto-Submitted": "auto-generated", **service.headers},
        **{
            name: getattr(service, name)
            for name in ("cc", "bcc", "reply_to", "smtp_host", "names", "pgp", "pgp_mode", "tzinfo")
        },
    )
    account, sender = Account.of(service), service.from_addr[1]
    for mail in mails:
        envelope = _Mail(mail.recipient, mail.to_addrs, _with_encoded_subject(mail.body, subject))
        _deliver(connections, account, sender, envelope)


def try_account(service: Any, recipient: str, web_url: str | None) -> None:
    """Log in and begin a mail, but do not send it. Raises OSError."""
    server = _connect(Account.of(service), _own_name(web_url))
    try:
        _send_envelope(server, service.from_addr[1], _Mail(recipient, [recipient], ""))
    finally:
        _quit(server)


def _with_encoded_subject(body: str, subject: str) -> str:
    """Return the mail with a folded subject. Apprise writes one encoded word of any length, and leaves a name
    such as =?utf-8?q?x?= as it is, which the reader would decode."""
    if subject.isascii() and "=?" not in subject:
        return body
    folded = Header(subject, "utf-8", _HEADER_COLUMNS, "Subject").encode()
    return _SUBJECT.sub(lambda _: f"Subject: {folded}", body, count=1)


def _deliver(connections: Connections, account: Account, sender: str, mail: _Mail) -> None:
    """Send one mail. A server may end a connection when it is idle or has carried enough mails. That shows
    before the mail is accepted, so it is safe to repeat the mail on a new connection."""
    reused = connections.take(account)
    server, is_usable = reused or _connect(account, _own_name(connections.web_url)), False
    try:
        _send_envelope(server, sender, mail)
        _transmit(server, mail.body)
        is_usable = True
    except OSError as error:
        if reused is None or not _ends_connection(error):
            is_usable = not isinstance(error, NoMailAccepted) and not is_busy(error) and _reset(server)
            raise
    finally:
        if is_usable:
            connections.put(account, server)
        else:
            _quit(server)
    if not is_usable:
        _deliver(connections, account, sender, mail)


def _own_name(web_url: str | None) -> str | None:
    """Return the name for EHLO, or None for smtplib's choice. On a machine without a domain, smtplib sends an
    address such as [127.0.0.1], which some relays refuse."""
    host = urlsplit(web_url or "").hostname or ""
    return host if _DOMAIN.fullmatch(host) and "." not in socket.getfqdn() else None


def _connect(account: Account, own_name: str | None) -> smtplib.SMTP:
    """Return a connection that is logged in. Raises NoMailAccepted."""
    context, server = tls_context(verify=account.verify), None
    try:
        server = (
            smtplib.SMTP_SSL(account.host, account.port, own_name, timeout=STEP_S, context=context)
            if account.secure_mode == "ssl"
            else smtplib.SMTP(account.host, account.port, own_name, timeout=STEP_S)
        )
        if account.secure_mode == "starttls":
            server.starttls(context=context)
        server.ehlo_or_helo_if_needed()
        if account.user and account.password:
            _log_in(server, account.user, account.password)
    except OSError as error:
        if server is not None:
            _quit(server)
        raise NoMailAccepted from error
    return server


def _send_envelope(server: smtplib.SMTP, sender: str, mail: _Mail) -> None:
    """Send MAIL and RCPT."""
    try:
        _set_timeout(server, STEP_S)
        size = len(mail.body) + mail.body.count("\n")  # lines are sent with CRLF
        code, reply = server.mail(sender, [f"size={size}"] * server.has_extn("size"))
    except OSError as error:
        raise NoMailAccepted from error
    if code != 250:
        refused = smtplib.SMTPSenderRefused(code, reply, sender)
        if code == TOO_LARGE:
            raise refused
        raise NoMailAccepted from refused
    for recipient in mail.to_addrs:
        try:
            code, reply = server.rcpt(recipient)
        except OSError as error:
            raise _Interrupted from error
        # A refused copy (cc=, bcc=) is ignored: a retry would repeat the mail to the recipient.
        if code not in (250, 251) and (recipient == mail.recipient or code == _CLOSING):
            rejected = smtplib.SMTPRecipientsRefused({recipient: (code, reply)})
            if code == _LOGIN_REQUIRED:
                raise NoMailAccepted from rejected
            raise rejected


def _transmit(server: smtplib.SMTP, body: str) -> None:
    _set_timeout(server, ACCEPT_S)
    code, reply = server.data(body)
    if code != 250:
        raise smtplib.SMTPDataError(code, reply)


def _ends_connection(error: OSError) -> bool:
    """Whether the mail was certainly not accepted, and a new connection may do better."""
    code, _ = _reply_in(error) or (0, b"")
    return isinstance(error, NoMailAccepted | _Interrupted) or code in (_CLOSING, _TOO_MANY_RECIPIENTS)


def is_busy(error: OSError) -> bool:
    """Whether the server failed during a mail for a reason that is probably not that mail."""
    code, text = _reply_in(error) or (_CLOSING, b"")
    if isinstance(error, smtplib.SMTPRecipientsRefused):
        return code == _CLOSING or text.startswith(b"4.3.")  # the state of the mail system (RFC 3463)
    return code < 500


def is_greylisted(error: OSError) -> bool:
    """Whether the server has deferred a recipient, and says that it will accept a later attempt."""
    code, text = _reply_to_recipient(error)
    return code < 500 and _GREYLISTING.search(text) is not None


def is_policy_refusal(error: OSError) -> bool:
    """Whether the server has refused a recipient for a reason other than that recipient's mailbox."""
    _, text = _reply_to_recipient(error)
    if _ABOUT_MAILBOX.match(text):
        return False
    return bool(_ABOUT_SERVER_OR_SENDER.match(text) or _POLICY_WORDS.search(text))


def _reply_to_recipient(error: OSError) -> tuple[int, bytes]:
    """Return the refusal of RCPT without the addresses that it quotes. Other errors have no text."""
    if not isinstance(error, smtplib.SMTPRecipientsRefused):
        return 0, b""
    code, text = next(iter(error.recipients.values()))
    return code, _ADDRESS.sub(b"", text)


def _reset(server: smtplib.SMTP) -> bool:
    """Abort a rejected mail. Return whether the connection can carry another."""
    try:
        _set_timeout(server, STEP_S)
        return server.rset()[0] == 250
    except OSError:
        return False


def _quit(server: smtplib.SMTP) -> None:
    with closing(server), suppress(OSError):
        _set_timeout(server, _QUIT_S)
        server.quit()


def _set_timeout(server: smtplib.SMTP, seconds: float) -> None:
    if server.sock is not None:
        server.sock.settimeout(seconds)


@cache
def tls_context(*, verify: bool) -> ssl.SSLContext:
    """Return a shared context, because loading the system's CAs takes longer than sending a mail."""
    context = ssl.create_default_context()
    if not verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _log_in(server: smtplib.SMTP, user: str, password: str) -> None:
    """Log in. smtplib takes only ASCII, so other logins are sent here, in UTF-8 as RFC 4616 defines it."""
    if (user + password).isascii():
        server.login(user, password)
        return

    offered = server.esmtp_features.get("auth", "").upper().split()
    if "LOGIN" in offered and "PLAIN" not in offered:
        code, reply = server.docmd("AUTH LOGIN")
        for answer in (user, password):
            if code == _CHALLENGE:
                code, reply = server.docmd(_base64(answer))
    else:
        code, reply = server.docmd("AUTH PLAIN", _base64(f"\0{user}\0{password}"))
    if code != 235:
        raise smtplib.SMTPAuthenticationError(code, reply)


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _reply_in(error: OSError) -> tuple[int, bytes] | None:
    if isinstance(error, smtplib.SMTPRecipientsRefused):
        return next(iter(error.recipients.values()))
    if isinstance(error, smtplib.SMTPResponseException):
        text = error.smtp_error
        return error.smtp_code, text.encode() if isinstance(text, str) else text
    return None


def reply_of(error: OSError, service: Any) -> tuple[int, str] | None:
    """Return the SMTP reply behind an error, on one line and without the password or a recipient."""
    if (found := _reply_in(error)) is None:
        return None
    code, text = found[0], found[1].decode(errors="replace")
    for private in _private_texts(service):
        text = text.replace(private, "…")
    text = " ".join("".join(char if char.isprintable() else " " for char in text).split())
    return code, text[:_REPLY_CHARACTERS]


def _private_texts(service: Any) -> Iterator[str]:
    if service.password:
        yield from map(_base64, (f"\0{service.user}\0{service.password}", service.password))
        yield service.password
    yield from (address for _name, address in service.targets)
