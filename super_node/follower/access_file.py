"""The access file for a follower's owner: `follower-access` or `owner-access` writes it, and `follower FILE`
reads it.

It has lines of `key: value`, comments after #, and finally the cluster's CA as PEM. OpenSSL skips everything
before a certificate, so curl and redis-py can use the same file as their CA file. Nothing is indented and
each node has its own line, so that the text survives being pasted into an email.
"""

from __future__ import annotations

import argparse
import re
import unicodedata
from collections.abc import Iterator
from pathlib import Path

import msgspec

from super_node.raft.security.pem import kept_in_memory
from super_node.raft.settings import ConfigError, TlsSettings
from super_node.raft.settings.files import decode_text
from super_node.remote.link import Address, addresses
from super_node.settings import SecuritySettings
from super_node.settings.keys import LoginSettings

_KEYS = ("follower", "user", "secret", "connect", "version")
ANY_OWN = "*"  # in place of a follower's id, in an owner's file
_LINE = re.compile(rf"({'|'.join(_KEYS)}|page|fingerprint|tls)\s*:\s*(.*)", re.IGNORECASE)
_NOTE = re.compile(r"\s#.*")
_QUOTES = "\"'`\u201c\u201d\u201e\u2018\u2019"
_WORD = re.compile(r"[!-~]+")
_MAX_BYTES = 1 << 20


class Access(msgspec.Struct, frozen=True):
    """The content of an access file. `connect` has the HOST:PORT of each node.

    `fingerprint` is the SHA-256 of the page's certificate, and `ca` is PEM. Both are empty without TLS.
    The fingerprint is also empty behind a reverse proxy.
    """

    cluster: str
    follower: str
    user: str
    secret: str
    connect: list[str]
    version: str
    page: str
    fingerprint: str
    ca: str
    checked: bool = False  # the nodes probe the follower, so it needs no program
    owner: str = ""  # the name of an owner whose login this is; `follower` is then empty


def file_name(user: str) -> str:
    """What the user's file is called."""
    return f"{user}.access"


def to_text(access: Access) -> str:
    """The file's content."""
    file = ("./" if access.user.startswith("-") else "") + file_name(access.user)
    browser = [
        "# The browser will warn that the page's certificate has an unknown issuer. View the",
        "# certificate: if its SHA-256 fingerprint is the one below, continue, for this page only.",
        "# Do not import the CA into a browser: its holder could impersonate any site.",
        f"fingerprint: {access.fingerprint}",
    ]
    lines = [
        *_introduction(access, file),
        f"user: {access.user}",
        f"secret: {access.secret}",
        *(f"connect: {node}" for node in access.connect),
        f"version: {access.version}",
        "# Your uptime and points; log in there with the user and the secret above.",
        f"page: {access.page}",
        *(browser if access.fingerprint else []),
        *([] if access.ca else ["tls: no"]),
    ]
    return "\n".join([*lines, access.ca])


def _introduction(access: Access, file: str) -> list[str]:
    """Return the first lines, which say whose access this is and what to do with it."""
    if access.owner:
        owner = " ".join(access.owner.split())  # on one line
        return [
            f"# Access for {owner} to the cluster {access.cluster}. Keep it secret.",
            "# Open the page below in a browser. A service that the cluster checks needs nothing else.",
            f"follower: {ANY_OWN}",
        ]
    steps = [f"# Save all of this text as {file}, and run:", f"#   super-node follower {file}"]
    return [
        f"# Access for the follower {access.follower} to the cluster {access.cluster}. Keep it secret.",
        *(
            ["# The cluster checks your service, so there is nothing to run. Open the page below."]
            if access.checked
            else steps
        ),
        f"follower: {access.follower}",
    ]


def read(path: Path) -> tuple[str, str, list[Address], SecuritySettings]:
    """The follower's name and version, the nodes, and how to log in there. It reads the file once, which may
    be a pipe. Raises ConfigError."""
    try:
        with path.open("rb") as file:
            lines = _clean_lines(decode_text(file.read(_MAX_BYTES)))
    except OSError as error:
        raise _wrong(path, f"cannot be read: {error.strerror}") from None
    found: dict[str, str] = {}
    nodes: list[Address] = []
    for where, key, value in _values(path, lines):
        if key == "connect":
            try:
                nodes += addresses(value.rstrip(","))
            except argparse.ArgumentTypeError as error:
                raise _wrong(path, f"{where} {error}") from None
        elif key in _KEYS and _WORD.fullmatch(value) is None:
            raise _wrong(path, f"{where} must be one word in ASCII: save the text exactly as you received it")
        elif key in _KEYS and found.get(key, value) != value:
            raise _wrong(
                path, f"{where} differs from a line above: save each follower's text in a separate file"
            )
        found[key] = value
    for key in _KEYS:
        if key not in found:
            raise _wrong(path, f"lacks the line `{key}: …`: save all of the text that you received")
    tls = found.get("tls", "").lower() != "no"  # a text that was cut short must not send the secret openly
    try:
        ca = str(kept_in_memory(path, "\n".join(lines).encode())) if tls else None
    except OSError:
        problem = "the CA, from -----BEGIN CERTIFICATE----- to its END, is missing or damaged"
        raise _wrong(path, f"{problem}: save all of the text exactly as you received it") from None
    login = LoginSettings(user=found["user"], secret=found["secret"])
    security = SecuritySettings(tls=TlsSettings(ca=ca), client_tls=tls, login=login)
    return found["follower"], found["version"], list(dict.fromkeys(nodes)), security


def _clean_lines(text: str) -> list[str]:
    """Without what mail adds: the marks of a quotation, invisible characters, spaces of other encodings."""
    visible = "".join(each for each in text if unicodedata.category(each) != "Cf").replace("\ufffd", " ")
    return [re.sub(r"^[\s>]+", "", line).rstrip() for line in visible.splitlines()]


def _values(path: Path, lines: list[str]) -> Iterator[tuple[str, str, str]]:
    """Of each line with a value: its name for errors, its key, its value. Raises ConfigError."""
    key = ""
    for number, line in enumerate(lines, 1):
        if match := _LINE.fullmatch(line):
            key, value = match[1].lower(), _NOTE.sub("", match[2]).rstrip()
            if value and value[0] in _QUOTES and value[-1] in _QUOTES:
                value = value[1:-1]
            if value:
                yield f"line {number}: `{key}:`", key, value
        elif key in _KEYS and line and not line.startswith(("#", "-----BEGIN")):
            problem = (
                f"has no key: if `{key}:` above it was wrapped, join the two lines; otherwise put # before it"
            )
            raise _wrong(path, f"line {number}: {problem}")
        elif line:
            key = ""


def _wrong(path: Path, problem: str) -> ConfigError:
    return ConfigError("", problem, str(path))
