"""The one text that a follower's owner needs: `follower-access` writes it, `follower FILE` reads it.

Lines of `key: value`, comments behind #, and at the end the cluster's CA as PEM. OpenSSL skips all that
stands before a certificate, so the same file is the CA's file for curl and redis-py. Nothing is indented, so
that it can be pasted into a mail.
"""

from __future__ import annotations

import argparse
import re
from pathlib import Path

import msgspec

from cli.client import Address
from cli.options import addresses
from security.pem import read_certificates
from settings import ConfigError, SecuritySettings, decode_text
from settings.keys import LoginSettings, TlsSettings

_KEYS = ("follower", "user", "secret", "connect", "version")
_LINE = re.compile(rf"^\s*({'|'.join(_KEYS)})\s*:(.*)$", re.MULTILINE | re.IGNORECASE)
_WITHOUT_TLS = re.compile(r"^\s*tls\s*:\s*no\s*$", re.MULTILINE | re.IGNORECASE)
_MOST_BYTES = 1 << 20


class Access(msgspec.Struct, frozen=True):
    """connect: HOST:PORT of each node. fingerprint: SHA-256 of the certificate that the page shows. ca: PEM.
    Both are empty without TLS."""

    cluster: str
    follower: str
    user: str
    secret: str
    connect: list[str]
    version: str
    page: str
    fingerprint: str
    ca: str


def file_name(user: str) -> str:
    """What the user's file is called."""
    return f"{user}.access"


def to_text(access: Access) -> str:
    """The file's content."""
    file = ("./" if access.user.startswith("-") else "") + file_name(access.user)
    browser = [
        "# The browser will warn that it does not know who made the page's certificate. Look at the",
        "# certificate: if its SHA-256 fingerprint is the one below, go on, for this page alone.",
        "# Do not import the CA into a browser: its holder could pose as any site to you.",
        f"fingerprint: {access.fingerprint}",
    ]
    lines = [
        f"# Access for the follower {access.follower} to the cluster {access.cluster}. Keep it secret.",
        f"# Save all of this text as {file}, and type:",
        f"#   super-node follower {file}",
        f"follower: {access.follower}",
        f"user: {access.user}",
        f"secret: {access.secret}",
        f"connect: {','.join(access.connect)}",
        f"version: {access.version}",
        "# Your turns and points; log in there with the user and the secret above.",
        f"page: {access.page}",
        *(browser if access.ca else ["tls: no"]),
    ]
    return "\n".join([*lines, access.ca])


def read(path: Path) -> tuple[str, str, list[Address], SecuritySettings]:
    """The follower's name and version, the nodes, and how to log in there. Raises ConfigError."""
    try:
        with path.open("rb") as file:
            text = decode_text(file.read(_MOST_BYTES)).lstrip("\ufeff").replace("\r", "\n")
    except OSError as error:
        raise _wrong(path, f"cannot be read: {error.strerror}") from None
    found: dict[str, str] = {}
    for key, value in _LINE.findall(text):
        if found.setdefault(key.lower(), value.strip()) != value.strip():
            raise _wrong(path, f"has two lines `{key}: …`: save each follower's text by itself")
    for key in _KEYS:
        if not found.get(key):
            raise _wrong(path, f"lacks the line `{key}: …`: save all of the text that you were sent")
    try:
        nodes = addresses(found["connect"].rstrip(","))
    except argparse.ArgumentTypeError as error:
        raise _wrong(path, f"connect: {error}") from None
    tls = _WITHOUT_TLS.search(text) is None  # a text that was cut short must not send the secret in the clear
    if tls:
        try:
            read_certificates(path)
        except OSError:
            raise _wrong(
                path, "lacks the CA, down to END CERTIFICATE: save all of the text that you were sent"
            ) from None
    login = LoginSettings(user=found["user"], secret=found["secret"])
    security = SecuritySettings(tls=TlsSettings(ca=str(path) if tls else None), client_tls=tls, login=login)
    return found["follower"], found["version"], nodes, security


def _wrong(path: Path, problem: str) -> ConfigError:
    return ConfigError("", problem, str(path))
