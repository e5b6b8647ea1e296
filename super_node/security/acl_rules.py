"""Validates ACL rules against the commands of this release, and decides which commands they grant."""

from __future__ import annotations

import unicodedata
from collections.abc import Sequence
from functools import cache, lru_cache

from super_node.commands import (
    COMMANDS,
    CONNECTION,
    CONTAINERS,
    PLAIN,
    READ,
    WRITE,
    Command,
    RefusedError,
    admitted_glob,
)
from super_node.security.redis_rights import ONLY_IN_REDIS
from super_node.security.rights import HASH, Rights, UnknownRuleError, hash_of

SHORTEST_SECRET = 20  # characters; ACL GENPASS makes 64

Plain = dict[bytes, tuple[int, int, bool]]
# Commands that can do the work of others. A category grants one only if the user may also run those.
_AMOUNTS_TO = {
    b"NOTICE LINK": (b"ACL SETUSER",),
    b"REQUEST ACCEPT": (b"OWNER SET", b"FOLLOWER SET", b"FLEET EXCUSE"),
    b"FLEET CORRECT": (b"FOLLOWER SET", b"FLEET EXCUSE"),
    b"FLEET WITHDRAW": (b"FLEET EXCUSE",),
    b"FLEET TESTALL": (b"FLEET TEST",),
    b"SETTINGS SECRETS": (b"RAFT BACKUP",),
}

# --- Categories ---

_GROUPS = {"string": "string", "generic": "keyspace", "transactions": "transaction"}  # else as the group


def _categories(each: Command) -> set[str]:
    """As in Redis, where Redis has the command; `followers`, `fleet`, `rewards` and `cluster` are ours."""
    found = {"slow" if each.slow else "fast", _GROUPS.get(each.group, each.group)}
    if each.group == "server":  # no category in Redis, which has its commands elsewhere
        found.remove("server")
        if each.kind is not CONNECTION and each.container != b"ACL":
            found.add("keyspace")
        elif each.name.startswith(b"COMMAND"):
            found.add("connection")
    if each.name == b"PUBSUB HELP":
        found.remove("pubsub")
    if each.kind in (READ, WRITE) and each.container != b"ACL" and each.calls is None:
        found.add(each.kind.value)
    if each.admin:
        found |= {"admin", "dangerous"}
    return found


def categories() -> dict[str, list[str]]:
    """All categories with the names of their commands."""
    found: dict[str, list[str]] = {}
    for each in COMMANDS.values():
        for category in sorted(_categories(each)):
            found.setdefault(category, []).append(each.shown_name)
    return found


def may_say(rules: Sequence[str], each: Command) -> bool:
    """Whether the last rule that names the command, or what it belongs to, gives it."""
    name, container = each.shown_name, each.shown_name.partition("|")[0]
    belongs_to = {f"@{category}" for category in _categories(each)}
    for rule in reversed(rules):
        gives, what = rule[0] == "+", rule[1:]
        if what == name or _is_granted_with(each, what):
            return gives
        for_admins = gives and each.admin and what not in ("@admin", "@dangerous")
        if what == "@all" or ((what == container or what in belongs_to) and not for_admins):
            return gives and all(may_say(rules, COMMANDS[it]) for it in _AMOUNTS_TO.get(each.name, ()))
        if gives and not each.admin and what and what == each.granted_with.partition("|")[0]:
            return True
    return False


def _is_granted_with(each: Command, name: str) -> bool:
    """Whether a name stands for a newer command, directly or through a command in between."""
    if not each.granted_with:
        return False
    older = COMMANDS.get(each.granted_with.upper().replace("|", " ").encode())
    return name == each.granted_with or (older is not None and _is_granted_with(older, name))


@lru_cache(maxsize=128)  # many users have the same rules
def plain(rules: tuple[str, ...]) -> Plain:
    found = {name: COMMANDS[name.upper()] for name in PLAIN}
    return {name: PLAIN[name] for name, each in found.items() if each.calls is None and may_say(rules, each)}


def checked_rule(word: str, *, in_file: bool = False) -> str:
    """A rule that somebody has typed, as Rights takes it: a secret as its hash, and only commands that this
    release knows. Raises ValueError, which shows nothing of the word."""
    sign, rest = word[0], word[1:]
    if sign == ">" and len(rest) < SHORTEST_SECRET:
        raise ValueError(f"wants a secret of {SHORTEST_SECRET} characters or more: ACL GENPASS makes one")
    if sign in "<!" and in_file:  # only ACL SETUSER has a secret to take away
        raise ValueError(_why_unknown(word))
    if sign in "><":
        return ("#" if sign == ">" else "!") + hash_of(rest)
    if sign in "#!":
        if HASH.fullmatch(f"#{rest}") is None:
            wants = f"wants the secret's SHA-256 right behind {sign}, in 64 small hexadecimal digits"
            raise ValueError(f"{wants}; a comment wants a space behind #" if in_file else wants)
    elif sign in "+-":
        return word if rest.lower() == "@all" else sign + _known(rest.lower())
    elif sign in "~&":
        try:
            # The users file is the operator's own, and what an earlier release accepted must still load.
            if not in_file and rest.count("*") > 1:  # others are always cheap, and compiling takes long
                admitted_glob(rest.encode("utf-8", "surrogateescape"))
        except RefusedError as refused:
            raise ValueError(refused.error.removeprefix("ERR ")) from None
    else:
        try:
            Rights().take(word)
        except UnknownRuleError:
            raise ValueError(_why_unknown(word)) from None
    return word


def _why_unknown(word: str) -> str:
    if word.upper().startswith(("%R~", "%W~", "%RW~")):
        return "a right to keys is for reading and writing alike here: write ~key, and +@read or +@write"
    if word[0] == "(":
        return "there are no selectors here: give the rights in the brackets to a user of its own"
    wants = "wants on, off, nopass, #hash, >secret, ~key, &channel, +command, -command or +@category"
    if word[0].isascii() or word[0].isalnum():
        return wants
    return f"{wants}; it begins with the character {unicodedata.name(word[0], ascii(word[0]))}"


@cache  # 10,000 users may name the same few; what is wrong is not kept
def _known(name: str) -> str:
    """A command, as `get` or `client|list`, what commands of two words begin with, or a category."""
    if name in ONLY_IN_REDIS:
        return name
    if name == "select|0":  # the only database here
        return "select"
    if name.startswith("@"):
        if name[1:] not in categories():
            raise ValueError("there is no such category: ACL CAT lists them")
    elif name.encode() not in {each.lower() for each in CONTAINERS}:
        found = COMMANDS.get(name.upper().replace("|", " ").encode())
        if found is None or found.shown_name != name:
            raise ValueError("there is no such command: COMMAND LIST lists them")
    return name
