"""Decides which commands a user's ACL rules grant, and validates rules that a person has typed.

Both depend on the commands that this release has. security/rights.py has the part of the rules that is the
same in every release.

Rules apply from left to right, so the last rule that matches a command decides. An admin command (`admin` in
commands.py) is granted by @admin, @dangerous, @all or its own name. No other category grants it, and neither
does its container, such as `+raft`. So `+@write` never grants FLUSHALL, although `-@write` denies it.
"""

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

MIN_SECRET_LENGTH = 20  # in characters; ACL GENPASS generates 64

PlainCommands = dict[bytes, tuple[int, int, bool]]  # a subset of commands.PLAIN

# Commands that can do the work of other commands. A category or a container grants such a command only if the
# user may also run the commands that are listed for it.
_AMOUNTS_TO = {
    b"NOTICE LINK": (b"ACL SETUSER",),
    b"REQUEST ACCEPT": (b"OWNER SET", b"FOLLOWER SET", b"FLEET EXCUSE"),
    b"FLEET CORRECT": (b"FOLLOWER SET", b"FLEET EXCUSE"),
    b"FLEET WITHDRAW": (b"FLEET EXCUSE",),
    b"FLEET TESTALL": (b"FLEET TEST",),
    b"SETTINGS SECRETS": (b"RAFT BACKUP",),
}


# --- Categories ---

# A command group that is not listed here has a category of the same name.
_CATEGORY_OF_GROUP = {"string": "string", "generic": "keyspace", "transactions": "transaction"}


def _categories_of(command: Command) -> set[str]:
    """Return a command's ACL categories. A command that Redis also has gets the same categories as in Redis.

    The categories `followers`, `fleet`, `rewards` and `cluster` are this project's own."""
    names = {"slow" if command.slow else "fast", _CATEGORY_OF_GROUP.get(command.group, command.group)}

    if command.group == "server":  # Redis has no such category, and puts these commands into others
        names.remove("server")
        if command.kind is not CONNECTION and command.container != b"ACL":
            names.add("keyspace")
        elif command.name.startswith(b"COMMAND"):
            names.add("connection")
    if command.name == b"PUBSUB HELP":
        names.remove("pubsub")

    if command.kind in (READ, WRITE) and command.container != b"ACL" and command.calls is None:
        names.add(command.kind.value)
    if command.admin:
        names |= {"admin", "dangerous"}
    return names


def categories() -> dict[str, list[str]]:
    """Return the names of the commands in each category."""
    commands_by_category: dict[str, list[str]] = {}
    for command in COMMANDS.values():
        for category in sorted(_categories_of(command)):
            commands_by_category.setdefault(category, []).append(command.shown_name)
    return commands_by_category


# --- Granted commands ---


def grants(rules: Sequence[str], command: Command) -> bool:
    """Return whether the rules grant the command. The last rule that matches the command decides."""
    name = command.shown_name
    container = command.shown_name.partition("|")[0]
    own_categories = {f"@{category}" for category in _categories_of(command)}

    for rule in reversed(rules):
        is_grant = rule[0] == "+"
        target = rule[1:]
        if target == name or _is_granted_with(command, target):
            return is_grant

        is_reserved_for_admins = is_grant and command.admin and target not in ("@admin", "@dangerous")
        includes_command = target == container or target in own_categories
        if target == "@all" or (includes_command and not is_reserved_for_admins):
            equivalents = _AMOUNTS_TO.get(command.name, ())
            return is_grant and all(grants(rules, COMMANDS[equivalent]) for equivalent in equivalents)

        # A rule that grants the container of the older command also grants the newer command.
        if is_grant and not command.admin and target and target == command.granted_with.partition("|")[0]:
            return True
    return False


def _is_granted_with(command: Command, name: str) -> bool:
    """Return whether `name` is an older command whose rule also applies to `command`.

    The older command is `command.granted_with`, or the `granted_with` of that command, and so on."""
    if not command.granted_with:
        return False
    older = COMMANDS.get(command.granted_with.upper().replace("|", " ").encode())
    return name == command.granted_with or (older is not None and _is_granted_with(older, name))


@lru_cache(maxsize=128)  # many users have the same rules
def plain_commands(rules: tuple[str, ...]) -> PlainCommands:
    """Return the entries of commands.PLAIN that the rules grant, except for commands that run scripts."""
    granted: PlainCommands = {}
    for name in PLAIN:
        command = COMMANDS[name.upper()]
        if command.calls is None and grants(rules, command):
            granted[name] = PLAIN[name]
    return granted


# --- Validation ---


def checked_rule(rule: str, *, in_file: bool = False) -> str:
    """Validate a rule that a person has typed, and return it in the form that Rights.take accepts.

    A password is replaced with its hash. A command or category must be known to this release. `in_file` is
    True for a rule from the users file. Raise ValueError for an invalid rule. The message never quotes the
    rule, which may contain a password."""
    sign = rule[0]
    operand = rule[1:]
    if sign == ">" and len(operand) < MIN_SECRET_LENGTH:
        raise ValueError(f"wants a secret of {MIN_SECRET_LENGTH} characters or more: ACL GENPASS makes one")
    if sign in "<!" and in_file:  # only ACL SETUSER can remove a password
        raise ValueError(_why_unknown(rule))

    if sign in "><":
        return ("#" if sign == ">" else "!") + hash_of(operand)
    if sign in "#!":
        if HASH.fullmatch(f"#{operand}") is None:
            problem = f"wants the secret's SHA-256 right behind {sign}, in 64 small hexadecimal digits"
            raise ValueError(f"{problem}; a comment wants a space behind #" if in_file else problem)
    elif sign in "+-":
        return rule if operand.lower() == "@all" else sign + _checked_name(operand.lower())
    elif sign in "~&":
        try:
            # The users file is exempt: the operator controls it, and a file that an earlier release accepted
            # must still load. A pattern with at most one * is always cheap to match, and compiling is slow.
            if not in_file and operand.count("*") > 1:
                admitted_glob(operand.encode("utf-8", "surrogateescape"))
        except RefusedError as refused:
            raise ValueError(refused.error.removeprefix("ERR ")) from None
    else:
        try:
            Rights().take(rule)
        except UnknownRuleError:
            raise ValueError(_why_unknown(rule)) from None
    return rule


def _why_unknown(rule: str) -> str:
    """Return the error message for a rule that is not supported."""
    if rule.upper().startswith(("%R~", "%W~", "%RW~")):
        return "a right to keys is for reading and writing alike here: write ~key, and +@read or +@write"
    if rule[0] == "(":
        return "there are no selectors here: give the rights in the brackets to a user of its own"

    problem = "wants on, off, nopass, #hash, >secret, ~key, &channel, +command, -command or +@category"
    if rule[0].isascii() or rule[0].isalnum():
        return problem
    return f"{problem}; it begins with the character {unicodedata.name(rule[0], ascii(rule[0]))}"


@cache  # many users name the same few commands; an invalid name raises, so it is not cached
def _checked_name(name: str) -> str:
    """Return the name that follows + or - in a rule, normalized. Raise ValueError if the name is unknown.

    The name is a command (`get`, `client|list`), a container of commands (`client`) or a category."""
    # A `granted_with` remains a permission after its command is gone, because stored rules name it.
    permissions = {command.granted_with for command in COMMANDS.values() if command.granted_with}
    if name in ONLY_IN_REDIS or name in permissions:
        return name
    if name == "select|0":  # 0 is the only database
        return "select"

    if name.startswith("@"):
        if name[1:] not in categories():
            raise ValueError("there is no such category: ACL CAT lists them")
    elif name.encode() not in {container.lower() for container in CONTAINERS}:
        command = COMMANDS.get(name.upper().replace("|", " ").encode())
        if command is None or command.shown_name != name:
            raise ValueError("there is no such command: COMMAND LIST lists them")
    return name
