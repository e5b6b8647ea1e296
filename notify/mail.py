"""Sends email. Apprise reads the URL and composes the mail; smtplib sends it, so that errors are not lost."""

from __future__ import annotations

import base64
import smtplib
import ssl
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import cache
from typing import Any

from apprise import NotifyFormat
from apprise.conversion import convert_between
from apprise.plugins.email import NotifyEmail

IMPLICIT_TLS_PORT = 465  # RFC 8314
STEP_S = 60.0  # for the connection, and for each reply before the mail is transmitted
ACCEPT_S = 600.0  # for the reply to the mail, which may be delivered already (RFC 5321, 4.5.3.2.6)
TOO_LARGE = 552
_QUIT_S = 2.0
_REPLY_CHARACTERS = 200


def send_mail(service: Any, title: str, body: str) -> None:
    """Send plain text through a NotifyEmail. Raises OSError, which includes smtplib's errors."""
    kind = service.resolve_format(NotifyFormat.TEXT)
    mails = NotifyEmail.prepare_emails(
        subject=title,
        body=convert_between(NotifyFormat.TEXT, kind, body),  # type: ignore[no-untyped-call]
        notify_format=kind,
        from_addr=service.from_addr,
        to=service.targets,
        headers={"X-Application": service.app_id, **service.headers},
        **{
            name: getattr(service, name)
            for name in ("cc", "bcc", "reply_to", "smtp_host", "names", "pgp", "pgp_mode", "tzinfo")
        },
    )
    context = tls_context(verify=bool(service.verify_certificate))
    server = (
        smtplib.SMTP_SSL(service.smtp_host, service.port, timeout=STEP_S, context=context)
        if service.secure_mode == "ssl"
        else smtplib.SMTP(service.smtp_host, service.port, timeout=STEP_S)
    )
    with closing(server):
        if service.secure_mode == "starttls":
            server.starttls(context=context)
        server.ehlo_or_helo_if_needed()
        if service.user and service.password:
            _log_in(server, service.user, service.password)
        assert server.sock is not None
        server.sock.settimeout(ACCEPT_S)
        for mail in mails:
            # A refused copy (cc=, bcc=) is ignored: a retry would repeat the mail to the recipient.
            refused = server.sendmail(service.from_addr[1], mail.to_addrs, mail.body)
            if mail.recipient in refused:
                raise smtplib.SMTPRecipientsRefused({mail.recipient: refused[mail.recipient]})
        with suppress(OSError):
            server.sock.settimeout(_QUIT_S)
            server.quit()


@cache
def tls_context(*, verify: bool) -> ssl.SSLContext:
    """Return a shared context, because loading the system's CAs takes longer than sending a mail."""
    context = ssl.create_default_context()
    if not verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _log_in(server: smtplib.SMTP, user: str, password: str) -> None:
    """Log in. smtplib takes only ASCII, but AUTH PLAIN is defined for UTF-8 (RFC 4616)."""
    if (user + password).isascii():
        server.login(user, password)
        return
    code, reply = server.docmd("AUTH PLAIN", _base64(f"\0{user}\0{password}"))
    if code != 235:
        raise smtplib.SMTPAuthenticationError(code, reply)


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def reply_of(error: OSError, service: Any) -> tuple[int, str] | None:
    """Return the SMTP reply behind an error, on one line and without the password or a recipient."""
    if isinstance(error, smtplib.SMTPRecipientsRefused):
        code, reply = next(iter(error.recipients.values()))
    elif isinstance(error, smtplib.SMTPResponseException):
        code, reply = error.smtp_code, error.smtp_error  # type: ignore[assignment]
    else:
        return None
    text = reply.decode(errors="replace") if isinstance(reply, bytes) else reply
    for private in _private_texts(service):
        text = text.replace(private, "…")
    text = " ".join("".join(char if char.isprintable() else " " for char in text).split())
    return code, text[:_REPLY_CHARACTERS]


def _private_texts(service: Any) -> Iterator[str]:
    if service.password:
        yield from map(_base64, (f"\0{service.user}\0{service.password}", service.password))
        yield service.password
    yield from (address for _name, address in service.targets)
