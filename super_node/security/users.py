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
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TypeVar
from weakref import WeakValueDictionary

from super_node.commands import (
    Error,
)
from super_node.security.acl_log import Refusals
from super_node.security.permissions import MOST_PROBLEMS, User, UsersError
from super_node.security.rights import HASH, NAME, mark_of
from super_node.settings import NOT_UTF_8, decode_text, is_misread, read_limited

WRONG_PASS = Error("WRONGPASS invalid username-password pair or user is disabled.")

_Item = TypeVar("_Item")
MAX_FILE_BYTES = 256 * 1024 * 1024  # about a million users
MAX_LINE = 1024 * 1024  # characters
_WORK_S, _PAUSE_S = 0.0005, 0.0001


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
        if len(problems) > MOST_PROBLEMS:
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
