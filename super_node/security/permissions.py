"""A user, and the permission check of every command that comes from a client."""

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
from super_node.security.acl_rules import Plain, checked_rule, may_say, plain
from super_node.security.rights import NAME, hash_of, mark_of, rights_of

NO_AUTH = Error("NOAUTH Authentication required.")

_OPEN, _KEYS = Reach.OPEN, Reach.KEYS  # to look a member up takes as long as to match a key
_OWNER = re.compile(r"owner:([A-Za-z0-9_.-]+)")
MOST_PROBLEMS = 50  # that are told of one file


class UsersError(ValueError):
    """All that is wrong with a users file, or with a line of it. Its text is one line."""

    def __init__(self, problems: list[str]) -> None:
        self.problems = problems[:MOST_PROBLEMS]
        if len(problems) > MOST_PROBLEMS:
            self.problems.append("and more")
        super().__init__(" | ".join(self.problems))


class Denied(Error):
    """The answer to a user without the right. reason: "command", "key" or "channel"; what: which one."""

    __slots__ = ("reason", "what")

    def __new__(cls, text: str, reason: str, what: str) -> Denied:
        self = super().__new__(cls, f"NOPERM this user has no permissions to {text}")
        self.reason, self.what = reason, what
        return self

    reason: str
    what: str

    @property
    def detail(self) -> str:
        """The same with the name of the key or channel, as ACL DRYRUN says it."""
        does = (
            f"run the '{self.what}' command"
            if self.reason == "command"
            else f"access the '{self.what}' {self.reason}"
        )
        return f"This user has no permissions to {does}"


class User:
    """One line of the users file, or one of the cluster's users.

    active, open, hashes: see Rights. logged_in: False if a secret has to be given first. plain: the rows of
    commands.PLAIN that this user may say whatever the keys, so that nothing else needs to be looked at. acl:
    the line as ACL LIST shows it. session_prefix: what its sessions' names begin with in the log, so that
    nobody can ask for another's answers. mark: of one of the cluster's users, see mark_of; else empty.
    owner: the id of the owner whose login this is; else empty.
    revoked: by now the file or the cluster says something else, or nothing, of this user.
    """

    __slots__ = (
        "__weakref__", "_allowed", "_channel_matchers", "_channels", "_everything", "_flags", "_key_matchers",
        "_keys", "_rules", "acl", "active", "hashes", "logged_in", "mark", "name", "open", "owner", "plain",
        "revoked", "session_prefix",
    )  # fmt: skip

    def __init__(self, words: list[str], session_prefix: bytes = b"", *, stored: str = "") -> None:
        """words: the line behind "user". ValueError says what is wrong, and shows no word: it may be a secret
        in the wrong place. stored: the rules that the cluster has for this name; they may name commands of a
        later release."""
        if not words or NAME.fullmatch(words[0]) is None:
            raise ValueError("wants a user's name of 1 to 64 letters, digits and _ . @ - behind `user`")
        self.name = words[0]
        self.session_prefix = session_prefix
        self.logged_in, self.revoked = True, False
        rights, problems = rights_of(stored), []
        for place, word in enumerate(words[1:], 3):
            try:
                rights.take(checked_rule(word, in_file=True))
            except ValueError as error:
                problems.append(f"word {place}: {error}")
                if len(problems) > MOST_PROBLEMS:
                    break
        if problems:
            raise UsersError(problems)
        self.active, self.open, self.hashes = rights.active, rights.open, rights.hashes
        self._keys, self._channels, self._rules = rights.keys, rights.channels, rights.commands
        self._flags = rights.flags()
        owner = _OWNER.fullmatch(" ".join(self._keys))
        self.owner = owner[1] if owner else ""
        self._key_matchers: list[Matcher] | None = None  # compiled at first use, which takes long
        self._channel_matchers: dict[bytes, Matcher] | None = None  # likewise
        self._allowed: dict[bytes, bool] = {}  # by the command's name, as was found out
        self._everything = self._keys == self._channels == ["*"] and self._rules == ["+@all"]
        self.acl = f"user {self.name} {rights.line()}"
        self.mark = mark_of(stored) if stored else b""
        self.plain: Plain = {}
        if self._keys == ["*"] and not stored:
            self.plain = PLAIN if self._everything else plain(tuple(self._rules))

    def describe(self) -> dict[str, Reply]:
        """As ACL GETUSER answers."""
        return {
            "flags": [*self._flags],
            "passwords": [*self.hashes],
            "commands": " ".join(self._rules),
            "keys": " ".join([f"~{pattern}" for pattern in self._keys]),
            "channels": " ".join([f"&{pattern}" for pattern in self._channels]),
            "selectors": [],
        }

    def accepts(self, secret: str) -> bool:
        """Whether the user is on and this is one of its secrets."""
        given = hash_of(secret)
        known = [hmac.compare_digest(given, each) for each in self.hashes]
        return self.active and (self.open or any(known))

    def revoke(self) -> None:
        """Takes everything away from those who are logged in as this user."""
        self.revoked, self.logged_in = True, False
        self._everything, self.plain = False, {}

    def may_run(self, found: Command) -> bool:
        """Whether the user's rules give this command, whatever its arguments."""
        allowed = self._allowed.get(found.name)
        if allowed is None:
            allowed = self._allowed[found.name] = may_say(self._rules, found)
        return allowed

    def refusal(self, found: Command, words: Arguments) -> Error | None:
        """Why the user may not say this command with these words, None if it may."""
        reach = found.reach
        if self._everything or reach is _OPEN:
            return None
        if not self.logged_in:
            return NO_AUTH
        if not self.may_run(found):
            return Denied(f"run the '{found.shown_name}' command", "command", found.shown_name)
        if reach is _KEYS:
            return self._refuse_keys(found.keys_in(words)) if found.keys[0] else None
        if self.owner and reach in (Reach.FOLLOWER, Reach.FLEET) and found.kind in (READ, WRITE):
            return None
        if reach is Reach.FOLLOWER:
            return self._refuse_keys([b"follower:" + up_to_url(words[2])])
        if reach is Reach.COMMAND:
            return self._refuse_inner(words[3:])
        if found.calls is not None:
            return self._refuse_script(*found.calls(words))
        if reach in (Reach.EVERYTHING, Reach.FLEET):
            if self._keys != ["*"]:
                return Denied(f"reach all keys (~*), as '{found.shown_name}' does", "key", "*")
        elif reach is not Reach.NOTHING:
            names = words[1:2] if reach is Reach.MESSAGE else words[1:]
            return self._refuse_channels(names, literally=reach is Reach.PATTERNS)
        return None

    def _refuse_inner(self, words: Arguments) -> Error | None:
        inner = lookup(words)
        if isinstance(inner, Error):
            return inner
        if inner.reach is not Reach.COMMAND:  # thousands could stand in each other
            return self.refusal(inner, words)
        return Denied(f"run the '{inner.shown_name}' command inside another", "command", inner.shown_name)

    def _refuse_script(self, names: Arguments, keys: Arguments) -> Error | None:
        for name in names:
            if error := self.refusal(COMMANDS[name], [name]):
                return error
        return self._refuse_keys(keys)

    def _refuse_keys(self, keys: Arguments) -> Error | None:
        if self._key_matchers is None:
            self._key_matchers = [glob_matcher(pattern.encode()) for pattern in self._keys]
        for key in keys:
            for matches in self._key_matchers:
                if matches(key):
                    break
            else:
                return Denied("access one of the keys used as arguments", "key", _shown(key))
        return None

    def _refuse_channels(self, names: Arguments, literally: bool) -> Error | None:
        """A pattern must stand in the file as it is: the right to news:1 must not open PSUBSCRIBE news:*."""
        if self._channel_matchers is None:
            self._channel_matchers = {each: glob_matcher(each) for each in map(str.encode, self._channels)}
        matchers = self._channel_matchers
        for name in names:
            if b"*" in matchers or name in matchers:
                continue
            if literally or not any(matches(name) for matches in matchers.values()):
                return Denied("access one of the channels used as arguments", "channel", _shown(name))
        return None


def permitted(user: User, words: Arguments) -> Command | Error:
    """The command that these words name, if the user may say it, or the error to answer. Whatever a client
    says comes through here: on the client port, in MULTI and ONCE, over HTTP."""
    found = lookup(words)
    return found if isinstance(found, Error) else user.refusal(found, words) or found


def _shown(word: bytes) -> str:
    return word[:128].decode("utf-8", "backslashreplace")
