"""Sends one message to one address: an email, a plain webhook, or one of apprise's services. Thread-safe.

Errors never include the address or a library's own messages, because both can contain passwords.
"""

from __future__ import annotations

import logging
import re
import smtplib
import socket
import ssl
from concurrent.futures import Future, wait
from contextlib import closing, suppress
from http.client import HTTPException
from typing import Any, NamedTuple
from urllib.parse import quote, unquote

from apprise import Apprise, AppriseAsset, NotifyBase, NotifyFormat, NotifyType
from apprise.conversion import convert_between
from apprise.plugins import url_to_dict
from apprise.plugins.custom_json import NotifyJSON
from apprise.plugins.email import NotifyEmail

from super_node.ledger.enrollment.account_syntax import MAIL
from super_node.notify import mail, webhook
from super_node.raft.text.formatting import counted
from super_node.runtime.threads import DaemonThreads

ANSWER_S = 60.0  # for the response to an HTTP request
SEND_S = 120.0  # for one message in all; an email has mail.ACCEPT_S more
SHORTEST = 200  # characters: a shorter message is not rejected for its length
_TOO_LONG = (400, 413, 414, 422)  # the statuses with which services reject a long message
# Services that act on the machine that notify runs on, and parameters that name its files.
_LOCAL = {"blink1", "dbus", "gio", "glib", "gnome", "kde", "macosx", "qt", "syslog", "windows"}
_FILES = {"keyfile", "pgpprv", "pgppub", "subfile", "template"}
# With these a URL would follow redirects, hide a failure, or try again on its own.
_IGNORED = ("redirect", "optional", "retry", "wait")
_LOGIN = re.compile(r"(?i)^((?:mailto|json|form|xml)s?://)([^/?:]*)(?::([^/?]*))?@(?=[^/?@]*(?:[/?]|\Z))")
_MAIL_SCHEMES = ("mailto", "mailtos")
_MAIL_KEYS = "|".join({*NotifyEmail.template_args, "user", "pass", "password", "port"})
_QUERY_PASSWORD = re.compile(rf"(?i)([?&;]pass(?:word)?=)(.*?)(?=&[\w+-]+=|;(?:{_MAIL_KEYS})=|&?\Z)")
_WITH_APOSTROPHE = re.compile(rf"(?a)[\w.%+=-]+'{MAIL.pattern}")
_ENCODING = "in a password, write / as %2F, ? as %3F, & as %26 and % as %25"
_LATE = "its server did not respond in time"
_NAME = "super node"
_ASSET = AppriseAsset(app_id=_NAME, app_desc=_NAME, http_redirects=False)

logging.getLogger("apprise").addHandler(logging.NullHandler())
logging.getLogger("apprise").propagate = False

_overdue: dict[str, Future[None]] = {}  # by address: the attempts that outlasted their time and still run


class AddressError(Exception):
    """An address is invalid, or delivery to it failed. The message says why.

    retry_after_s: how long the server has asked to be left alone."""

    def __init__(self, why: str, retry_after_s: float = 0.0) -> None:
        super().__init__(why)
        self.retry_after_s = retry_after_s


class MailServerDown(AddressError):
    """The mail server accepts no mail at all: it is unreachable, or rejects the login or the sender."""


class MailServerBusy(AddressError):
    """The mail server has deferred a mail, or has broken off. It is likely to do so with other mails too."""


class MailRefused(AddressError):
    """The mail server's policy refuses a recipient. server_check.py finds out whether it refuses all."""


class Greylisted(AddressError):
    """The mail server defers the first mail to a recipient, and will accept a later attempt."""


class _MaybeTooLong(AddressError):
    """The server rejected the message in a way that its length can explain."""


class Message(NamedTuple):
    """A plain-text message. Chat services show an `alarming` message in another color."""

    title: str
    body: str
    alarming: bool = False
    private: bool = False  # the mail server's cc= and bcc= get no copy
    fields: dict[str, Any] | None = None  # for the JSON of a webhook: see webhook_fields.py


class _Webhook(NotifyJSON):
    """Posts what json:// posts, but to a URL that apprise's parser has not rewritten."""

    def __init__(self, url: str) -> None:
        super().__init__(asset=_ASSET, overflow="truncate")  # type: ignore[no-untyped-call]
        try:
            webhook.request_to(url)
        except ValueError:
            raise AddressError(f"the URL has no valid host and port; {_ENCODING}") from None
        self._url = url

    def send(
        self, body: str, title: str = "", notify_type: Any = NotifyType.INFO, *_: Any, **__: Any
    ) -> bool:
        fields = {
            "version": "1.0",
            "title": title,
            "message": body,
            "attachments": [],
            "type": notify_type.value,
            **self.payload_extras,
        }
        outcome = webhook.post(self._url, fields, _NAME, ANSWER_S)
        if not 200 <= outcome.status < 300:
            raise _rejection(outcome)
        return True


def service_for(address: str, mail_server: str | None) -> NotifyBase:
    """Return the service that sends to an address, without opening a connection. Raises AddressError."""
    by_mail = MAIL.fullmatch(address) is not None
    url = mail_server if by_mail else address
    if url is None:
        raise AddressError(
            "an email address needs a mail server: set notify.mail_server, or add the row "
            "(mail server) to notify's file"
        )
    if url.partition(":")[0].lower() in _LOCAL:
        raise AddressError(
            "this kind of address acts on the machine that runs notify: use email, chat or a webhook"
        )
    parts = _parsed(_with_whole_password(url))
    if not parts and url.lower().startswith(("http://", "https://")):
        return _Webhook(url)
    if not parts:
        raise AddressError("the address must be an email address, an https:// URL or an Apprise URL")
    if named := _FILES.intersection(parts.get("qsd", ())):
        raise AddressError(f"{min(named)}= would read a file on the machine that runs notify: remove it")
    for name in (*_IGNORED, *["targets"] * by_mail):
        parts.pop(name, None)
    parts = {"overflow": "truncate", "cto": ANSWER_S, "rto": ANSWER_S, **parts}
    service = _instantiated(parts)
    if service is None or (isinstance(service, NotifyEmail) and not service.smtp_host):
        hint = f"; {_ENCODING}" * ("@" in url)
        raise AddressError(
            f"Apprise cannot use this URL: a part is wrong or missing, or it needs a package{hint}"
        )
    if isinstance(service, NotifyEmail):
        if by_mail:
            service.targets = [(False, address)]  # past apprise's parser, which makes brien@ of o'brien@
        if service.port == mail.IMPLICIT_TLS_PORT and "secure_mode" not in parts:
            service.secure_mode = "ssl"
    return service


def _parsed(url: str) -> Any:
    """Return the parts of an Apprise URL, or None.

    Email bypasses Apprise's registry, which imports the modules of all its services."""
    if url.partition("://")[0] in _MAIL_SCHEMES:
        return NotifyEmail.parse_url(url.replace("/#", "/%23"))  # type: ignore[no-untyped-call]
    return url_to_dict(url)  # type: ignore[no-untyped-call]


def _instantiated(parts: dict[str, Any]) -> NotifyBase | None:
    if parts.get("schema") not in _MAIL_SCHEMES:
        return Apprise.instantiate(parts, asset=_ASSET)

    # Apprise's parser makes brien@ of o'brien@, so it gets the sender without the apostrophe.
    sender = _WITH_APOSTROPHE.search(parts["from_addr"])
    if sender:
        parts = parts | {"from_addr": parts["from_addr"].replace(sender[0], sender[0].replace("'", ""))}
    try:
        service = NotifyEmail(**parts | {"asset": _ASSET})  # type: ignore[no-untyped-call]
    except Exception:  # noqa: BLE001 - Apprise treats any exception as an invalid URL
        return None
    if sender:
        service.from_addr = [service.from_addr[0], sender[0]]
    return service


def mail_account(address: str, mail_server: str | None) -> mail.Account | None:
    """Return the account through which an address gets email, or None for any other address."""
    with suppress(AddressError):
        if MAIL.fullmatch(address) or address.lower().startswith("mailto"):
            service = service_for(address, mail_server)
            return mail.Account.of(service) if isinstance(service, NotifyEmail) else None
    return None


def sender_address(url: str) -> str:
    """Return the address from which a mail server's URL sends. Raises MailServerDown."""
    service = _service_to_send("somebody@example.org", url)
    if not isinstance(service, NotifyEmail):
        raise MailServerDown("the mail server's URL must begin with mailto:// or mailtos://")
    return str(service.from_addr[1])


def try_recipient(url: str, web_url: str | None, recipient: str) -> None:
    """Find out whether the server would accept a mail, without sending one. Raises AddressError."""
    service: Any = _service_to_send("somebody@example.org", url)
    service.targets = [(False, recipient)]  # an error hides these addresses
    try:
        mail.try_account(service, recipient, web_url)
    except OSError as error:
        raise _mail_failure(error, service) from None
    except ValueError:  # such as a host name that IDNA cannot encode
        raise MailServerDown("the mail server's URL has an invalid host or sender") from None


def _service_to_send(address: str, mail_server: str | None) -> NotifyBase:
    """As service_for. The shared settings can hold an unusable mail server, which affects every email."""
    try:
        return service_for(address, mail_server)
    except AddressError as error:
        if mail_server and MAIL.fullmatch(address):
            raise MailServerDown(f"the mail server's URL is invalid: {error}") from None
        raise


def _with_whole_password(url: str) -> str:
    """Percent-encode the characters of a login at which apprise's parser would cut it."""

    def login(found: re.Match[str]) -> str:
        return (
            found[1]
            + ":".join(quote(each, safe="%") for each in found.groups()[1:] if each is not None)
            + "@"
        )

    def parameter(found: re.Match[str]) -> str:
        return found[1] + quote(unquote(found[2]), safe="")

    url = _LOGIN.sub(login, url)
    return _QUERY_PASSWORD.sub(parameter, url) if url.lower().startswith("mailto") else url


def send(
    address: str, mail_server: str | None, message: Message, connections: mail.Connections | None = None
) -> None:
    """Send a message, shortened if the service requires it. Raises AddressError.

    A server can keep an attempt alive by answering byte by byte, and a thread cannot be stopped. Such an
    attempt is left behind, and its address gets no other until it has ended.
    """
    if connections is None:
        with closing(mail.Connections()) as own:
            return send(address, mail_server, message, own)
    service = _service_to_send(address, mail_server)
    if message.private and isinstance(service, NotifyEmail):
        service.cc, service.bcc = set(), set()
    if address in _overdue:
        raise AddressError(_LATE)
    attempt = DaemonThreads().submit(_send_with_fields, service, message, connections)
    if not wait([attempt], SEND_S + mail.ACCEPT_S * isinstance(service, NotifyEmail)).done:
        _overdue[address] = attempt
        attempt.add_done_callback(lambda _: _overdue.pop(address, None))
        raise AddressError(_LATE)
    return attempt.result()


def _send_with_fields(service: NotifyBase, message: Message, connections: mail.Connections) -> None:
    """Add the fields to a webhook's JSON, unless the receiver rejects them as unknown or too long."""
    if isinstance(service, NotifyJSON) and message.fields:
        of_address = service.payload_extras  # the URL's `:name=value` adds or renames a field
        service.payload_extras = message.fields | of_address
        with suppress(_MaybeTooLong):
            body = _shortened(message.body, _room(service, message))
            return _send_once(service, message._replace(body=body), connections)
        service.payload_extras = of_address
    return _send_fitting(service, message, connections)


def _send_fitting(service: NotifyBase, message: Message, connections: mail.Connections) -> None:
    """Halve a rejected message until it is accepted: a server's limit may be lower than apprise knows."""
    size = _room(service, message)
    while True:
        try:
            return _send_once(service, message._replace(body=_shortened(message.body, size)), connections)
        except _MaybeTooLong:
            if size <= SHORTEST:
                raise
            size = max(size // 2, SHORTEST)


def _room(service: NotifyBase, message: Message) -> int:
    """Return how many characters of the body fit the service's known limit after conversion to its format."""
    size = len(message.body)
    if isinstance(service, NotifyEmail) or service.overflow_mode != "truncate":
        return size
    shares_limit = service.title_maxlen <= 0 or service.overflow_amalgamate_title
    title = f"{message.title}\n{'_' * 20}" * shares_limit  # with room for the markup around it
    kind = service.resolve_format(NotifyFormat.TEXT)
    while size > SHORTEST:
        converted = convert_between(NotifyFormat.TEXT, kind, title + message.body[:size])  # type: ignore[no-untyped-call]
        if len(converted) <= service.body_maxlen:
            break
        size = size * service.body_maxlen // len(converted)
    return max(size, SHORTEST)


def _shortened(body: str, size: int) -> str:
    """Return at most `size` characters: whole lines if possible, and a note on what is missing."""
    if len(body) <= size:
        return body
    kept = body[: size - 70]
    kept = kept.rpartition("\n")[0] or kept
    missing = sum(map(bool, body[len(kept) :].splitlines()))
    return f"{kept.rstrip()}\n… and {counted(missing, 'more line')}, too long for this service."


def _send_once(service: NotifyBase, message: Message, connections: mail.Connections) -> None:
    kind = NotifyType.WARNING if message.alarming else NotifyType.INFO
    is_mail = type(service) is NotifyEmail and bool(service.targets)
    try:
        if is_mail:
            mail.send_mail(service, message.title, message.body, connections)
            return
        with webhook.bounded_requests() as outcome:
            if service.notify(message.body, message.title, kind, body_format=NotifyFormat.TEXT):
                return
    except OSError as error:
        raise _mail_failure(error, service) if is_mail else _failure(error) from None
    except HTTPException:
        raise AddressError("its server's response is not HTTP") from None
    except AddressError:
        raise
    except Exception as error:  # noqa: BLE001  # any of apprise's services may raise anything
        raise AddressError(f"the message cannot be sent to this service ({type(error).__name__})") from None
    if outcome.status >= 300:
        raise _rejection(outcome)
    raise (
        _failure(outcome.error)
        if outcome.error
        else AddressError("its service rejects the login or the message")
    )


def _rejection(outcome: webhook.WebhookOutcome) -> AddressError:
    kind = _MaybeTooLong if outcome.status in _TOO_LONG and not outcome.retry_after_s else AddressError
    return kind(f"its server responded with status {outcome.status}", outcome.retry_after_s)


def _mail_failure(error: OSError, service: NotifyBase) -> AddressError:
    """Return the error for a mail. Its class says whether other mails are affected too."""
    kind: type[AddressError] = AddressError
    if mail.is_greylisted(error):
        kind = Greylisted
    elif mail.is_busy(error):
        kind = MailServerBusy
    elif mail.is_policy_refusal(error):
        kind = MailRefused
    if isinstance(error, mail.NoMailAccepted) and isinstance(error.__cause__, OSError):
        kind, error = MailServerDown, error.__cause__
    if isinstance(error, smtplib.SMTPNotSupportedError):
        return kind(f"the mail server cannot be used with this URL: {str(error).rstrip('.')}")
    if (reply := mail.reply_of(error, service)) is None:
        return kind(str(_failure(error)))
    code, text = reply
    if isinstance(error, smtplib.SMTPAuthenticationError):
        return kind(f"the mail server rejects the login: {code} {text} ({_ENCODING})")
    return (_MaybeTooLong if code == mail.TOO_LARGE else kind)(f"the mail server replies: {code} {text}")


def _failure(error: BaseException) -> AddressError:
    """Return the error for a failed connection. The libraries wrap the cause in their own exceptions."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, ssl.SSLCertVerificationError):
            return AddressError(
                f"its server's certificate is rejected: {cause.verify_message.partition(',')[0]}"
            )
        if isinstance(cause, ssl.SSLError):
            return AddressError("the TLS handshake with its server fails: check the scheme and the port")
        if isinstance(cause, TimeoutError):
            return AddressError(_LATE)
        if isinstance(cause, socket.gaierror):
            return AddressError("its server's name cannot be resolved")
        cause = cause.__cause__ or cause.__context__
    return AddressError("its server cannot be reached, or closes the connection")
