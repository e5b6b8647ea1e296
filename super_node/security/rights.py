"""A user's rules, as the users file and ACL SETUSER have them: what each word changes.

Log entries are applied with this (machine/users.py), so it must give the same in every release: it does not
ask which commands there are, and a new kind of rule needs a new version in runtime/rules.py.
"""

from __future__ import annotations

import hashlib
import re

from super_node.commands import LONGEST_PATTERN

NAME = re.compile(r"[A-Za-z0-9_.@-]{1,64}")  # no colon: it parts a user's name from its session's
HASH = re.compile(r"#[0-9a-f]{64}")
# Words of Redis and Valkey for what a super node does not have: RESTORE, selectors, several databases.
_WITHOUT_EFFECT = ("sanitize-payload", "skip-sanitize-payload", "clearselectors", "alldbs")


class UnknownRuleError(ValueError):
    """A word that is no rule."""


class Rights:
    """active: `on`. open: `nopass`, any secret will do. hashes: of the secrets. keys, channels: patterns.
    commands: what is given and taken, from left to right."""

    __slots__ = ("active", "channels", "commands", "hashes", "keys", "open")

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self.active = self.open = False
        self.hashes: list[str] = []
        self.keys: list[str] = []
        self.channels: list[str] = []
        self.commands = ["-@all"]

    def take(self, rule: str) -> None:
        """One rule, in which a secret stands as its hash. ValueError shows nothing of the rule."""
        sign, rest, keyword = rule[0], rule[1:], rule.lower()
        if keyword in ("on", "off"):
            self.active = keyword == "on"
        elif keyword == "reset":
            self._reset()
        elif keyword in ("nopass", "resetpass"):
            self.open, self.hashes = keyword == "nopass", []
        elif sign in "#!" and HASH.fullmatch(f"#{rest}"):
            self._change_secrets(rest, add=sign == "#")
        elif keyword == "resetkeys":
            self.keys = []
        elif keyword == "resetchannels":
            self.channels = []
        elif sign == "~" or keyword == "allkeys":
            _add_pattern(self.keys, rest if sign == "~" else "*", "keys")
        elif sign == "&" or keyword == "allchannels":
            _add_pattern(self.channels, rest if sign == "&" else "*", "channels")
        elif keyword in ("+@all", "allcommands", "-@all", "nocommands"):
            self.commands = ["+@all" if keyword in ("+@all", "allcommands") else "-@all"]
        elif sign in "+-":
            if keyword in self.commands:  # said again and again, it must not make the user larger
                self.commands.remove(keyword)
            self.commands.append(keyword)
        elif keyword not in _WITHOUT_EFFECT:
            raise UnknownRuleError("is no rule")

    def _change_secrets(self, hashed: str, *, add: bool) -> None:
        if add:
            self.open = False
            if hashed not in self.hashes:
                self.hashes.append(hashed)
        elif hashed in self.hashes:
            self.hashes.remove(hashed)
        else:
            raise ValueError("the user has no such secret")

    def flags(self) -> list[str]:
        """As ACL GETUSER shows them."""
        return ["on" if self.active else "off", *(["nopass"] if self.open else [])]

    def line(self) -> str:
        """The rules that make these rights, as ACL LIST shows them behind the name."""
        words = [*self.flags(), *[f"#{each}" for each in self.hashes], *[f"~{each}" for each in self.keys]]
        words += [] if self.channels == ["*"] else ["resetchannels"]
        return " ".join([*words, *[f"&{pattern}" for pattern in self.channels], *self.commands])


def rights_of(line: str) -> Rights:
    """Inverse of Rights.line; for "" the rights of a new user."""
    rights = Rights()
    for rule in filter(None, line.split(" ")):
        rights.take(rule)
    return rights


def user_of(follower: str) -> str:
    """Return the name of a follower's own user. A user's name has no colon, and a follower's id no @."""
    return follower.replace(":", "@")


def hash_of(secret: str) -> str:
    """Return the SHA-256 of a password or token, which is stored instead of the secret itself."""
    return hashlib.sha256(secret.encode("utf-8", "surrogateescape")).hexdigest()


def mark_of(line: str) -> bytes:
    """Eight bytes that tell a user with this line from the same user with another."""
    return hashlib.blake2b(line.encode(), digest_size=8).digest()


def _add_pattern(patterns: list[str], pattern: str, what: str) -> None:
    if patterns == ["*"] and pattern != "*":
        raise ValueError(f"gives nothing: all {what} are given already; reset{what} would begin anew")
    if len(pattern.encode()) > LONGEST_PATTERN:
        raise ValueError(f"wants a pattern of at most {LONGEST_PATTERN} bytes")
    if pattern == "*":
        patterns.clear()
    if pattern not in patterns:
        patterns.append(pattern)
