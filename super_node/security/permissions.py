"""A user, and the permission check for every command that comes from a client.

A user needs permission for the command itself (security/acl_rules.py). The user also needs permission for the
keys or channels that the command accesses, which `reach` in commands.py describes.

A follower is a service that the cluster scores. Its id counts as the key `follower:<id>`. A user whose only
key pattern is `owner:<id>` is the login of an owner of followers. Such a user passes this check for any
follower, and the ledger restricts the user to the owner's own followers (clients/attribution.py).

Any thread may check permissions. A User's rules never change. If the users file or the Raft log changes a
user, security/users.py revokes the User and creates a new one.
"""

from __future__ import annotations

import hmac
import re

from super_node.commands import (
    COMMANDS,
    PLAIN,
    READ,
    WRITE,
    Arguments,
    Command,
    Error,
    Matcher,
    Reach,
    Reply,
    glob_matcher,
    lookup,
    up_to_url,
)
from super_node.security.acl_rules import PlainCommands, checked_rule, grants, plain_commands
from super_node.security.rights import NAME, hash_of, mark_of, rights_of

NO_AUTH = Error("NOAUTH Authentication required.")
MAX_PROBLEMS = 50  # the limit for the problems that are reported for one users file

# These aliases exist for speed: looking up an enum member takes as long as matching a key.
_OPEN = Reach.OPEN
_KEYS = Reach.KEYS
_OWNER = re.compile(r"owner:([A-Za-z0-9_.-]+)")


class UsersError(ValueError):
    """The problems of a users file, or of one of its lines. The message lists them on a single line."""

    def __init__(self, problems: list[str]) -> None:
        self.problems = problems[:MAX_PROBLEMS]
        if len(problems) > MAX_PROBLEMS:
            self.problems.append("and more")
        super().__init__(" | ".join(self.problems))


class Denied(Error):
    """The NOPERM reply to a user who lacks a permission."""

    __slots__ = ("object_name", "reason")

    def __new__(cls, text: str, reason: str, object_name: str) -> Denied:
        self = super().__new__(cls, f"NOPERM this user has no permissions to {text}")
        self.reason = reason
        self.object_name = object_name
        return self

    reason: str  # "command", "key" or "channel"
    object_name: str  # the name of that command, key or channel

    @property
    def detail(self) -> str:
        """The message for ACL DRYRUN, which also names the key or channel."""
        action = (
            f"run the '{self.object_name}' command"
            if self.reason == "command"
            else f"access the '{self.object_name}' {self.reason}"
        )
        return f"This user has no permissions to {action}"


class User:
    """A user from the users file, or a replicated user, which ACL SETUSER has created."""

    __slots__ = (
        "__weakref__", "_allowed", "_channel_matchers", "_channels", "_flags", "_is_unrestricted",
        "_key_matchers", "_keys", "_rules", "acl", "active", "hashes", "logged_in", "name", "open", "owner",
        "plain", "revoked", "rules_hash", "session_prefix",
    )  # fmt: skip

    def __init__(self, words: list[str], session_prefix: bytes = b"", *, stored: str = "") -> None:
        """Create a user from `words`, which are the name and the rules that follow "user" in a users file.

        `stored` has the rules of a replicated user. They are not checked against this release's commands,
        because they may name commands of a later release.

        Raise ValueError if a word is invalid. The message quotes no word, because the word may be a
        misplaced password."""
        if not words or NAME.fullmatch(words[0]) is None:
            raise ValueError("wants a user's name of 1 to 64 letters, digits and _ . @ - behind `user`")

        self.name = words[0]
        # The prefix of this user's session names in the log, so that no other user can fetch their replies.
        self.session_prefix = session_prefix
        self.logged_in = True  # False if a connection with this user must authenticate first
        self.revoked = False  # True once the users file or the log has changed or deleted this user

        rights = rights_of(stored)
        problems = []
        for position, rule in enumerate(words[1:], 3):  # the first rule is the third word of its line
            try:
                rights.take(checked_rule(rule, in_file=True))
            except ValueError as error:
                problems.append(f"word {position}: {error}")
                if len(problems) > MAX_PROBLEMS:
                    break
        if problems:
            raise UsersError(problems)

        self.active = rights.active  # the rule `on`
        self.open = rights.open  # the rule `nopass`, which accepts any password
        self.hashes = rights.hashes  # the hashes of the passwords
        self._keys = rights.keys
        self._channels = rights.channels
        self._rules = rights.commands
        self._flags = rights.flags()

        owner_match = _OWNER.fullmatch(" ".join(self._keys))
        self.owner = owner_match[1] if owner_match else ""  # the owner's id, if this is an owner's login

        # The patterns are compiled on first use, because compiling is slow.
        self._key_matchers: list[Matcher] | None = None
        self._channel_matchers: dict[bytes, Matcher] | None = None
        self._allowed: dict[bytes, bool] = {}  # the cached results of may_run, by command name
        self._is_unrestricted = self._keys == self._channels == ["*"] and self._rules == ["+@all"]

        self.acl = f"user {self.name} {rights.line()}"  # the user's line in ACL LIST
        self.rules_hash = mark_of(stored) if stored else b""  # empty unless this is a replicated user

        # The entries of commands.PLAIN that this user may run on any key. They need no further check.
        self.plain: PlainCommands = {}
        if self._keys == ["*"] and not stored:
            self.plain = PLAIN if self._is_unrestricted else plain_commands(tuple(self._rules))

    @property
    def has_all_keys(self) -> bool:
        """Whether the user has the key pattern `*`, as the staff does."""
        return "*" in self._keys

    def describe(self) -> dict[str, Reply]:
        """Return the reply to ACL GETUSER."""
        return {
            "flags": [*self._flags],
            "passwords": [*self.hashes],
            "commands": " ".join(self._rules),
            "keys": " ".join([f"~{pattern}" for pattern in self._keys]),
            "channels": " ".join([f"&{pattern}" for pattern in self._channels]),
            "selectors": [],
        }

    def accepts(self, secret: str) -> bool:
        """Return whether the user is enabled and accepts this password."""
        secret_hash = hash_of(secret)
        matches = [hmac.compare_digest(secret_hash, stored_hash) for stored_hash in self.hashes]
        return self.active and (self.open or any(matches))

    def revoke(self) -> None:
        """Remove all permissions from the connections that are logged in as this user."""
        self.revoked = True
        self.logged_in = False
        self._is_unrestricted = False
        self.plain = {}

    def may_run(self, command: Command) -> bool:
        """Return whether the user's rules grant this command, regardless of its arguments."""
        allowed = self._allowed.get(command.name)
        if allowed is None:
            allowed = grants(self._rules, command)
            self._allowed[command.name] = allowed
        return allowed

    def refusal(self, command: Command, arguments: Arguments) -> Error | None:
        """Return the error reply if the user may not run the command with these arguments, or else None."""
        reach = command.reach
        if self._is_unrestricted or reach is _OPEN:
            return None
        if not self.logged_in:
            return NO_AUTH
        if not self.may_run(command):
            return Denied(f"run the '{command.shown_name}' command", "command", command.shown_name)

        if reach is _KEYS:
            return self._refuse_keys(command.keys_in(arguments)) if command.keys[0] else None
        if self.owner and reach in (Reach.FOLLOWER, Reach.FLEET) and command.kind in (READ, WRITE):
            return None  # the ledger restricts an owner
        if reach is Reach.FOLLOWER:
            follower_id = arguments[2]
            return self._refuse_keys([b"follower:" + up_to_url(follower_id)])
        if reach is Reach.COMMAND:
            return self._refuse_inner(arguments[3:])
        if command.calls is not None:
            return self._refuse_script(*command.calls(arguments))

        if reach in (Reach.EVERYTHING, Reach.FLEET):
            if self._keys != ["*"]:
                return Denied(f"reach all keys (~*), as '{command.shown_name}' does", "key", "*")
        elif reach is not Reach.NOTHING:
            channels = arguments[1:2] if reach is Reach.MESSAGE else arguments[1:]
            return self._refuse_channels(channels, literally=reach is Reach.PATTERNS)
        return None

    def _refuse_inner(self, arguments: Arguments) -> Error | None:
        """Check the command that another command, such as ONCE, wraps."""
        inner = lookup(arguments)
        if isinstance(inner, Error):
            return inner
        if inner.reach is not Reach.COMMAND:  # otherwise a client could nest thousands of wrappers
            return self.refusal(inner, arguments)
        return Denied(f"run the '{inner.shown_name}' command inside another", "command", inner.shown_name)

    def _refuse_script(self, command_names: Arguments, keys: Arguments) -> Error | None:
        """Check the commands that a script runs, and the script's keys."""
        for name in command_names:
            if error := self.refusal(COMMANDS[name], [name]):
                return error
        return self._refuse_keys(keys)

    def _refuse_keys(self, keys: Arguments) -> Error | None:
        """Check that each key matches one of the user's key patterns."""
        if self._key_matchers is None:
            self._key_matchers = [glob_matcher(pattern.encode()) for pattern in self._keys]

        for key in keys:
            for matches in self._key_matchers:
                if matches(key):
                    break
            else:
                return Denied("access one of the keys used as arguments", "key", _printable(key))
        return None

    def _refuse_channels(self, channels: Arguments, literally: bool) -> Error | None:
        """Check that each channel matches one of the user's channel patterns.

        With `literally`, the channels are patterns themselves. Each must then equal one of the user's
        patterns, unless the user may access all channels. Permission for news:1 must not allow
        PSUBSCRIBE news:*."""
        if self._channel_matchers is None:
            patterns = map(str.encode, self._channels)
            self._channel_matchers = {pattern: glob_matcher(pattern) for pattern in patterns}

        matchers = self._channel_matchers
        for channel in channels:
            if b"*" in matchers or channel in matchers:
                continue
            if literally or not any(matches(channel) for matches in matchers.values()):
                return Denied("access one of the channels used as arguments", "channel", _printable(channel))
        return None


def permitted(user: User, arguments: Arguments) -> Command | Error:
    """Return the command that `arguments` name if the user may run it, or else the error reply.

    This is the check for commands on the client port, inside MULTI and ONCE, and over HTTP."""
    command = lookup(arguments)
    if isinstance(command, Error):
        return command
    return user.refusal(command, arguments) or command


def _printable(name: bytes) -> str:
    """Return the beginning of a key's or channel's name as text."""
    return name[:128].decode("utf-8", "backslashreplace")
