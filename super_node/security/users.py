"""Who may say what: a node's users, and the one check of every command that comes from outside.

The users file is a subset of Redis' ACL file, one user a line, and may have comments:

    user default off  # everybody has to log in
    user app on #<sha256 of the secret> ~app:* +@read +@write +@connection
    user node-7 on #<sha256> ~follower:node-7 &turns &rewards:node-7 +@connection +@followers +subscribe

A follower's id counts as the key `follower:<id>`. A user whose only key pattern is `owner:<id>` is an owner's
login: it passes here for any follower, and the ledger lets it reach only its own (clients/attribution.py).

Rights are given and taken from left to right, the last one that fits a command counts. What a command needs
besides is in its description: `reach` and `admin` in commands.py. Commands for admins are given by @admin,
@dangerous, @all or their own name, by no other category and by no `+raft`, so that `+@write` never comes with
FLUSHALL; `-@write` takes them away like all others.

A node with a users file also lets the cluster's users in (machine/users.py), but for names that the file has.

Any thread may ask. A user never changes but for one thing: it is revoked when the file, or the log, says
something else.
"""

from __future__ import annotations

import hashlib
import heapq
import hmac
import re
import threading
import time
import unicodedata
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache
from itertools import count
from pathlib import Path
from typing import TypeVar
from weakref import WeakValueDictionary

from super_node.commands import (
    COMMANDS,
    CONNECTION,
    CONTAINERS,
    PLAIN,
    READ,
    WRITE,
    Arguments,
    Command,
    Error,
    Matcher,
    Reach,
    RefusedError,
    Reply,
    admitted_glob,
    glob_matcher,
    lookup,
    up_to_url,
)
from super_node.security.redis_rights import ONLY_IN_REDIS
from super_node.security.rights import HASH, NAME, Rights, UnknownRuleError, mark_of, rights_of
from super_node.settings import NOT_UTF_8, decode_text, is_misread, read_limited

SHORTEST_SECRET = 20  # characters; ACL GENPASS makes 64
NO_AUTH = Error("NOAUTH Authentication required.")
WRONG_PASS = Error("WRONGPASS invalid username-password pair or user is disabled.")

_OPEN, _KEYS = Reach.OPEN, Reach.KEYS  # to look a member up takes as long as to match a key
_Plain = dict[bytes, tuple[int, int, bool]]
_Item = TypeVar("_Item")
_OWNER = re.compile(r"owner:([A-Za-z0-9_.-]+)")
MAX_FILE_BYTES = 256 * 1024 * 1024  # about a million users
MAX_LINE = 1024 * 1024  # characters
_MOST_PROBLEMS = 50  # that are told of one file
_WORK_S, _PAUSE_S = 0.0005, 0.0001
# Commands that can do the work of others. A category grants one only if the user may also run those.
_AMOUNTS_TO = {
    b"NOTICE LINK": (b"ACL SETUSER",),
    b"REQUEST ACCEPT": (b"OWNER SET", b"FOLLOWER SET", b"FLEET EXCUSE"),
    b"FLEET CORRECT": (b"FOLLOWER SET", b"FLEET EXCUSE"),
    b"FLEET WITHDRAW": (b"FLEET EXCUSE",),
    b"FLEET TESTALL": (b"FLEET TEST",),
    b"SETTINGS SECRETS": (b"RAFT BACKUP",),
}


class UsersError(ValueError):
    """All that is wrong with a users file, or with a line of it. Its text is one line."""

    def __init__(self, problems: list[str]) -> None:
        self.problems = problems[:_MOST_PROBLEMS]
        if len(problems) > _MOST_PROBLEMS:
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


# --- Users ---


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
                if len(problems) > _MOST_PROBLEMS:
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
        self.plain: _Plain = {}
        if self._keys == ["*"] and not stored:
            self.plain = PLAIN if self._everything else _plain(tuple(self._rules))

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
            allowed = self._allowed[found.name] = _may_say(self._rules, found)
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


def _may_say(rules: Sequence[str], each: Command) -> bool:
    """Whether the last rule that names the command, or what it belongs to, gives it."""
    name, container = each.shown_name, each.shown_name.partition("|")[0]
    belongs_to = {f"@{category}" for category in _categories(each)}
    for rule in reversed(rules):
        gives, what = rule[0] == "+", rule[1:]
        if what == name or _is_granted_with(each, what):
            return gives
        for_admins = gives and each.admin and what not in ("@admin", "@dangerous")
        if what == "@all" or ((what == container or what in belongs_to) and not for_admins):
            return gives and all(_may_say(rules, COMMANDS[it]) for it in _AMOUNTS_TO.get(each.name, ()))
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
def _plain(rules: tuple[str, ...]) -> _Plain:
    found = {name: COMMANDS[name.upper()] for name in PLAIN}
    return {name: PLAIN[name] for name, each in found.items() if each.calls is None and _may_say(rules, each)}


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


def hash_of(secret: str) -> str:
    """What is kept of a secret."""
    return hashlib.sha256(secret.encode("utf-8", "surrogateescape")).hexdigest()


def _shown(word: bytes) -> str:
    return word[:128].decode("utf-8", "backslashreplace")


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


# --- The users of a node ---


class Users:
    """All users of a node; without a file there is one, who may do everything.

    default: who a new connection is. stranger: who has to log in, whatever `default` may do. by_name: the
    file's users. digest: the file's SHA-256, "" without one. of_cluster: the rules of the cluster's users by
    their names, as far as this node has applied the log; None: they do not count here. on_change: called
    after the file was read anew, or the log has changed a user who is logged in; those are revoked by then.
    log: what was refused lately.
    """

    def __init__(self, path: str | None = None) -> None:
        """Raises ValueError naming the file, the line and what it wants there."""
        self.log = Refusals()
        self.on_change: list[Callable[[], None]] = []
        self.digest = ""
        self.default, self.stranger = _stranger(), _stranger()
        self.by_name: dict[str, User] = {}
        self.of_cluster: Mapping[str, str] | None = None
        self.replicated: Mapping[str, str] = {}  # the same, also where they do not count
        self._in_use: WeakValueDictionary[str, User] = WeakValueDictionary()  # of the cluster's
        self._in_use_lock = threading.Lock()
        self._path = path
        self._lock = threading.Lock()
        if path is not None:
            self.load()
        else:
            self.default = User(["default", "on", "nopass", "~*", "&*", "+@all"])
            self.by_name = {"default": self.default}

    def load(self) -> list[str]:
        """Reads the file again. Returns the names of users that are new, changed or gone. Raises ValueError:
        it is wrong, and nothing has changed. It may take seconds, and lets other threads run meanwhile."""
        if self._path is None:
            raise ValueError("there is no users file: security.users_file in config.yaml names one")
        with self._lock:
            try:
                data = read_limited(Path(self._path), MAX_FILE_BYTES)
            except OSError as error:
                raise ValueError(f"{self._path}: cannot be read: {error.strerror or error}") from None
            old = self.by_name
            read = read_users(data, self._path, old)
            revoked = [user for name, user in _with_pauses(old.items()) if read.get(name) is not user]
            changed = {name for name in _with_pauses(read) if name not in old}
            self.by_name, self.digest = read, hashlib.sha256(data).hexdigest()
            newcomer = self.by_name.get("default")
            if newcomer is None or not newcomer.active or not newcomer.open:
                newcomer = self.default if not self.default.logged_in else _stranger()
            if newcomer is not self.default:
                revoked.append(self.default)
            self.default = newcomer
            for user in _with_pauses(revoked):
                user.revoke()
            self._revoke_changed(None)
        for tell in self.on_change:
            tell()
        del old  # so that the revoked are freed one by one, and not in one step that no thread can interrupt
        changed.update(revoked.pop().name for _ in _with_pauses(range(len(revoked))))
        return _sorted_with_pauses(changed)

    def named(self, name: str, *, for_pages: bool = False) -> User | None:
        """The user of that name, also one that is off. for_pages: count the cluster's users even without a
        users file, because the pages change nothing without a login."""
        if self.of_cluster is None and not for_pages:
            return self.by_name.get(name)
        with self._in_use_lock:
            user = self.by_name.get(name) or self._in_use.get(name)
            if user is None and (stored := self.replicated.get(name)):
                user = self._in_use[name] = User([name], f"{name}:".encode(), stored=stored)
            return user

    def is_up_to_cluster(self, name: str) -> bool:
        """Whether this name can only be one of the cluster's users: a login then waits for the log."""
        if self.of_cluster is None or name in self.by_name or name == "default":
            return False
        return NAME.fullmatch(name) is not None

    def is_default_anyway(self, certificate_user: str) -> bool:
        """Whether a client with this certificate may go on as `default` while the node cannot catch up."""
        return self.default.logged_in and self.named(certificate_user) is None

    def follow(self, lines: Mapping[str, str], changed: Iterable[str] | None = None) -> None:
        """The worker hands over the cluster's users. changed: the names to check again; None: all."""
        self.replicated, self.of_cluster = lines, None if self._path is None else lines
        if self._revoke_changed(changed):
            for tell in self.on_change:
                tell()

    def _revoke_changed(self, names: Iterable[str] | None) -> bool:
        """Of the cluster's users that are in use. Returns whether there were any."""
        lines, found = self.replicated, False
        with self._in_use_lock:
            for name in list(self._in_use) if names is None else names:
                user = self._in_use.get(name)
                if user is not None and (name in self.by_name or user.mark != mark_of(lines.get(name, ""))):
                    user.revoke()
                    del self._in_use[name]
                    found = True
        return found

    def at_first(self, certificate_user: str = "") -> User:
        """The user of a new connection: the one that its certificate names, if that one is on, else
        `default`."""
        user = self.named(certificate_user)
        return user if user is not None and user.active else self.default

    def login(self, name: str, secret: str, client: str = "") -> User | None:
        """The user with this name and this secret; None: there is none, or it is off. client: for the log."""
        user = self.named(name)
        if user is not None and user.accepts(secret):
            return user
        known = "(unknown)" if user is None else name  # it may be a secret in the wrong place
        self.log.add("auth", "auth", known, client)
        return None


def _stranger() -> User:
    """The user of a connection that has to log in first."""
    user = User(["default"])
    user.logged_in = False
    return user


def read_users(data: bytes, path: str, known: Mapping[str, User] | None = None) -> dict[str, User]:
    """The users in a file, by name; those of `known` that it does not change stay the same objects.

    path: for errors. Raises UsersError."""
    text = decode_text(data)
    users: dict[str, User] = {}
    problems: list[str] = []
    lines = re.finditer("(?m)^.*", text if "\n" in text else text.replace("\r", "\n"))
    for number, line in enumerate(_with_pauses(lines), 1):
        if len(problems) > _MOST_PROBLEMS:
            break
        try:
            if line.end() - line.start() > MAX_LINE:
                raise ValueError(f"is longer than {MAX_LINE:,} characters: check that this is the users file")
            if not (words := _words(line[0])):
                continue
            if is_misread("".join(words)):
                raise ValueError(NOT_UTF_8)
            if words[0].lower() != "user":
                raise ValueError(
                    "wants `user`, a name and rights, with spaces between and without quotes, as in: "
                    "user app on nopass ~app:* +@read"
                )
            user = User(words[1:], f"{words[1]}:".encode() if len(words) > 1 else b"")
            if user.name in users:
                raise ValueError("the same user stands in a line above")
        except ValueError as error:
            found = error.problems if isinstance(error, UsersError) else [str(error)]
            problems += [f"{path}:{number}: {problem}" for problem in found]
            continue
        before = known.get(user.name) if known else None
        users[user.name] = before if before is not None and before.acl == user.acl else user
    if problems:
        raise UsersError(problems)
    return users


def _words(line: str) -> list[str]:
    """The words before the comment. A hash begins none: rights that are taken away may stand behind it."""
    words = line.lstrip("\ufeff").split()  # joined files have a byte order mark each
    if words and words[0].startswith("#") and not HASH.fullmatch(words[0]):
        return []
    if "#" in words:
        at = words.index("#")
        if not HASH.fullmatch("".join(words[at : at + 2])):
            return words[:at]
    return words


def _with_pauses(items: Iterable[_Item]) -> Iterator[_Item]:
    """Gives the interpreter's lock away often. Else other threads wait 5 ms for it after each system call."""
    until = time.monotonic() + _WORK_S
    for item in items:
        yield item
        if time.monotonic() >= until:
            time.sleep(_PAUSE_S)
            until = time.monotonic() + _WORK_S


def _sorted_with_pauses(names: Iterable[str]) -> list[str]:
    """sorted() would keep the interpreter's lock until it is done."""
    heap: list[str] = []
    for name in _with_pauses(names):
        heapq.heappush(heap, name)
    return [heapq.heappop(heap) for _ in _with_pauses(range(len(heap)))]


# --- What was refused ---

_KEPT = 128
_SAME_S = 60.0  # the same again within this time is counted, not noted anew


class _Refusal:
    """One entry of ACL LOG."""

    __slots__ = ("client", "count", "created_ms", "number", "updated_ms", "what")

    def __init__(self, number: int, what: tuple[str, str, str, str], client: str, now_ms: int) -> None:
        self.number = number
        self.what = what
        self.client = client
        self.count = 1
        self.created_ms = self.updated_ms = now_ms


class Refusals:
    """The last refused commands and logins, as ACL LOG answers them. Any thread."""

    def __init__(self) -> None:
        self.logins = 0  # refused since the start
        self._numbers = count()
        self._entries: deque[_Refusal] = deque(maxlen=_KEPT)  # the newest first
        self._lock = threading.Lock()

    def add(self, reason: str, what: str, user: str, client: str, context: str = "toplevel") -> None:
        """reason: "auth" for a login, else that of a Denied. client: who it was, as in CLIENT LIST."""
        key, now_ms = (reason, context, what, user[:64]), time.time_ns() // 1_000_000
        with self._lock:
            self.logins += reason == "auth"
            for entry in self._entries:
                if entry.what == key and now_ms - entry.updated_ms < _SAME_S * 1000:
                    entry.count += 1
                    entry.updated_ms, entry.client = now_ms, client
                    return
            self._entries.appendleft(_Refusal(next(self._numbers), key, client, now_ms))

    def clear(self) -> None:
        """Forgets all entries."""
        with self._lock:
            self._entries.clear()

    def latest(self, most: int) -> list[Reply]:
        """At most so many, the newest first."""
        now_ms = time.time_ns() // 1_000_000
        with self._lock:
            entries = list(self._entries)[:most]
        return [
            {
                "count": each.count,
                **dict(zip(("reason", "context", "object", "username"), each.what, strict=True)),
                "age-seconds": f"{(now_ms - each.created_ms) / 1000:.3f}",
                "client-info": each.client,
                "entry-id": each.number,
                "timestamp-created": each.created_ms,
                "timestamp-last-updated": each.updated_ms,
            }
            for each in entries
        ]
