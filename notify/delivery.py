"""Sends one message to one address through apprise. Thread-safe.

Errors never include the address or apprise's own messages, because both can contain passwords.
"""

from __future__ import annotations

import logging
import re
from typing import Any, NamedTuple
from urllib.parse import parse_qsl

from apprise import Apprise, AppriseAsset, NotifyBase, NotifyFormat, NotifyType
from apprise.plugins import url_to_dict
from apprise.plugins.email import NotifyEmail

from ledger.owners import MAIL

SEND_S = 30  # for one message
# Services that act on the machine that notify runs on, and parameters that name its files.
_LOCAL = {"blink1", "dbus", "gio", "glib", "gnome", "kde", "macosx", "qt", "syslog", "windows"}
_FILES = {"keyfile", "pgpprv", "pgppub", "subfile", "template"}
# With these a URL would follow redirects, hide a failure, or try again on its own.
_IGNORED = ("redirect", "optional", "retry", "wait")
_NAME = "super node"
_ASSET = AppriseAsset(app_id=_NAME, app_desc=_NAME, http_redirects=False, service_timeout=SEND_S)

logging.getLogger("apprise").addHandler(logging.NullHandler())
logging.getLogger("apprise").propagate = False


class AddressError(Exception):
    """An address is invalid, or delivery to it failed. The message says why."""


class Message(NamedTuple):
    """A plain-text message. Chat services show an `alarming` message in another colour."""

    title: str
    body: str
    alarming: bool = False


def service_for(address: str, mail_server: str | None) -> NotifyBase:
    """What sends there. Opens no connection. Raises AddressError."""
    by_mail = MAIL.fullmatch(address) is not None
    url = mail_server if by_mail else address
    if url is None:
        raise AddressError(
            "an email address needs a mail server: set SUPER_NODE_NOTIFY__MAIL_SERVER, or add the row "
            "(mail server) to notify's file"
        )
    if url.partition(":")[0].lower() in _LOCAL:
        raise AddressError("this kind of address acts on notify's own machine: take mail, chat or a webhook")
    parts = _parts(url)
    if not parts:
        raise AddressError(
            "the address is neither a mail address, nor https://…, nor a URL that apprise knows"
        )
    if named := _FILES.intersection(parts.get("qsd", ())):
        raise AddressError(f"{min(named)}= would read a file of notify's own machine: leave it out")
    for name in (*_IGNORED, *["targets"] * by_mail):
        parts.pop(name, None)
    parts.setdefault("overflow", "truncate")  # a chat would refuse a long message again and again
    service = Apprise.instantiate(parts, asset=_ASSET)
    if service is None:
        raise AddressError("apprise cannot use this URL: a part is wrong or missing, or it needs a package")
    if isinstance(service, NotifyEmail) and by_mail:
        service.targets = [(False, address)]  # past apprise's parser, which makes brien@ of o'brien@
    return service


def _parts(url: str) -> Any:
    """None: it is no URL of apprise. A plain one that no service claims is a webhook, with its own query."""
    parts = url_to_dict(url)  # type: ignore[no-untyped-call]
    if not parts and url.lower().startswith(("http://", "https://")):
        path, _, query = url.partition("?")
        if parts := _parts("json" + path[len("http") :]):
            parts["params"] = dict(parse_qsl(query, keep_blank_values=True))
    return parts


def send(address: str, mail_server: str | None, message: Message) -> None:
    """Raises AddressError."""
    services = Apprise(service_for(address, mail_server), asset=_ASSET)
    kind = NotifyType.WARNING if message.alarming else NotifyType.INFO
    with services.notify(message.body, message.title, kind, NotifyFormat.TEXT) as result:
        if result:
            return
        said = " ".join(each.message for each in result.logs())
        if status := re.search(r"error=(\d{3})\b", said):
            raise AddressError(f"its server answers with status {status[1]}")
        if result.timeout_count:
            raise AddressError("its server does not answer in time")
        raise AddressError("its server cannot be reached, or refuses the login or the message")
