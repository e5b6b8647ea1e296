"""The users of a node: loads the users file, and finds the user for a login or a new connection.

The users file is a subset of Redis' ACL file. It has one user on each line, and may have comments:

    user default off  # everybody has to log in
    user app on #<sha256 of the secret> ~app:* +@read +@write +@connection
    user node-7 on #<sha256> ~follower:node-7 &turns &rewards:node-7 +@connection +@followers +subscribe

security/acl_rules.py and security/permissions.py explain what the rules permit.

A node with a users file also accepts the replicated users, which ACL SETUSER stores in the state machine
(machine/users.py). If both have a user of the same name, the file's user takes precedence.

Any thread may look up a user. A User is revoked when the file or the Raft log changes or deletes it.
"""

from __future__ import annotations

import hashlib
import heapq
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from weakref import WeakValueDictionary

from super_node.commands import Error
from super_node.raft.settings.files import NOT_UTF_8, decode_text, is_misread, read_limited
from super_node.security.acl_log import Refusals
from super_node.security.permissions import MAX_PROBLEMS, User, UsersError
from super_node.security.rights import HASH, NAME, mark_of

WRONG_PASS = Error("WRONGPASS invalid username-password pair or user is disabled.")

MAX_FILE_BYTES = 256 * 1024 * 1024  # enough for about a million users
MAX_LINE = 1024 * 1024  # in characters
_WORK_S = 0.0005  # the time between two pauses while the file is loaded
_PAUSE_S = 0.0001


class Users:
    """All users of a node. Without a users file there is only `default`, who has all permissions."""

    def __init__(self, path: str | None = None) -> None:
        """Load the users file at `path`. If it is invalid, raise ValueError with the line and the problem."""
        self.log = Refusals()
        # These callbacks run after the file is reloaded, and after a Raft log entry changes a logged-in user.
        # The changed users are already revoked at that point.
        self.on_change: list[Callable[[], None]] = []
        self.digest = ""  # the SHA-256 of the users file, or "" without a file

        self.default = _unauthenticated_user()  # the user of a new connection
        # The user of a connection that must log in, even if `default` needs no password.
        self.unauthenticated = _unauthenticated_user()
        self.by_name: dict[str, User] = {}  # the users from the file

        # The rules of each replicated user by name, as far as this node has applied the log.
        self.replicated: Mapping[str, str] = {}
        # The same mapping if this node accepts replicated users, which requires a users file. Otherwise None.
        self.replicated_in_force: Mapping[str, str] | None = None
        self._in_use: WeakValueDictionary[str, User] = WeakValueDictionary()  # the replicated users in use
        self._in_use_lock = threading.Lock()

        self._path = path
        self._lock = threading.Lock()
        if path is not None:
            self.load()
        else:
            self.default = User(["default", "on", "nopass", "~*", "&*", "+@all"])
            self.by_name = {"default": self.default}

    def load(self) -> list[str]:
        """Reload the users file, and return the names of the users that were added, changed or deleted.

        If the file is invalid, raise ValueError and change nothing. Loading may take seconds, so it pauses
        often to let other threads run."""
        if self._path is None:
            raise ValueError("there is no users file: security.users_file in config.yaml names one")

        with self._lock:
            try:
                data = read_limited(Path(self._path), MAX_FILE_BYTES)
            except OSError as error:
                raise ValueError(f"{self._path}: cannot be read: {error.strerror or error}") from None

            old_users = self.by_name
            users = read_users(data, self._path, old_users)
            revoked = [user for name, user in _with_pauses(old_users.items()) if users.get(name) is not user]
            changed = {name for name in _with_pauses(users) if name not in old_users}
            digest = hashlib.sha256(data).hexdigest()
            self.by_name = users
            self.digest = digest

            # A new connection is logged in only if the file's `default` is enabled and needs no password.
            new_default = self.by_name.get("default")
            if new_default is None or not new_default.active or not new_default.open:
                new_default = self.default if not self.default.logged_in else _unauthenticated_user()
            if new_default is not self.default:
                revoked.append(self.default)
            self.default = new_default

            for user in _with_pauses(revoked):
                user.revoke()
            self._revoke_changed(None)

        for callback in self.on_change:
            callback()

        # Free the revoked users one by one. Freeing all at once would block the other threads.
        del old_users
        changed.update(revoked.pop().name for _ in _with_pauses(range(len(revoked))))
        return _sorted_with_pauses(changed)

    def named(self, name: str, *, for_pages: bool = False) -> User | None:
        """Return the user with this name, even if the user is disabled. Return None if there is none.

        With `for_pages`, replicated users are found even without a users file, because every change on the
        web pages requires a login."""
        if self.replicated_in_force is None and not for_pages:
            return self.by_name.get(name)

        with self._in_use_lock:
            user = self.by_name.get(name) or self._in_use.get(name)
            if user is None and (stored := self.replicated.get(name)):
                user = User([name], f"{name}:".encode(), stored=stored)
                self._in_use[name] = user
            return user

    def may_be_replicated(self, name: str) -> bool:
        """Return whether a user with this name, if there is one, must be a replicated user.

        Before such a user logs in, the node must catch up with the log (clients/logins.py)."""
        if self.replicated_in_force is None or name in self.by_name or name == "default":
            return False
        return NAME.fullmatch(name) is not None

    def may_fall_back_to_default(self, certificate_user: str) -> bool:
        """Return whether a client with this certificate may act as `default` if the node cannot catch up."""
        return self.default.logged_in and self.named(certificate_user) is None

    def follow(self, lines: Mapping[str, str], changed: Iterable[str] | None = None) -> None:
        """Adopt the replicated users' rules from the state machine, and revoke the users that have changed.

        The worker, the thread that runs the Raft loop, calls this method. `changed` has the names to check.
        If it is None, all users are checked."""
        self.replicated = lines
        self.replicated_in_force = None if self._path is None else lines

        if self._revoke_changed(changed):
            for callback in self.on_change:
                callback()

    def _revoke_changed(self, names: Iterable[str] | None) -> bool:
        """Revoke the replicated users in use that are outdated, and return whether there were any.

        A user is outdated if its rules have changed, or if the file now has a user of the same name. Only
        `names` are checked, or all users if `names` is None."""
        lines = self.replicated
        has_revoked = False
        with self._in_use_lock:
            for name in list(self._in_use) if names is None else names:
                user = self._in_use.get(name)
                if user is None:
                    continue
                if name in self.by_name or user.rules_hash != mark_of(lines.get(name, "")):
                    user.revoke()
                    del self._in_use[name]
                    has_revoked = True
        return has_revoked

    def initial_user(self, certificate_user: str = "") -> User:
        """Return a new connection's user: the user that its certificate names if enabled, else `default`."""
        user = self.named(certificate_user)
        return user if user is not None and user.active else self.default

    def login(self, name: str, secret: str, client: str = "") -> User | None:
        """Return the enabled user with this name and password, or None if there is none.

        A failed login is recorded in the ACL log, with `client` as the description of the client."""
        user = self.named(name)
        if user is not None and user.accepts(secret):
            return user

        logged_name = "(unknown)" if user is None else name  # an unknown name may be a misplaced password
        self.log.add("auth", "auth", logged_name, client)
        return None


def _unauthenticated_user() -> User:
    """Return a user for connections that must log in first."""
    user = User(["default"])
    user.logged_in = False
    return user


# --- The users file ---


def read_users(data: bytes, path: str, old_users: Mapping[str, User] | None = None) -> dict[str, User]:
    """Parse a users file, and return its users by name. An unchanged user keeps its object from `old_users`.

    Raise UsersError if the file is invalid. `path` is used only in the error's message."""
    text = decode_text(data)
    lines = re.finditer("(?m)^.*", text if "\n" in text else text.replace("\r", "\n"))

    users: dict[str, User] = {}
    problems: list[str] = []
    for number, line in enumerate(_with_pauses(lines), 1):
        if len(problems) > MAX_PROBLEMS:
            break

        try:
            if line.end() - line.start() > MAX_LINE:
                raise ValueError(f"is longer than {MAX_LINE:,} characters: check that this is the users file")
            if not (words := _words_before_comment(line[0])):
                continue
            if is_misread("".join(words)):
                raise ValueError(NOT_UTF_8)
            if words[0].lower() != "user":
                raise ValueError(
                    "wants `user`, a name and rights, with spaces between and without quotes, as in: "
                    "user app on nopass ~app:* +@read"
                )

            session_prefix = f"{words[1]}:".encode() if len(words) > 1 else b""
            user = User(words[1:], session_prefix)
            if user.name in users:
                raise ValueError("the same user stands in a line above")
        except ValueError as error:
            line_problems = error.problems if isinstance(error, UsersError) else [str(error)]
            problems += [f"{path}:{number}: {problem}" for problem in line_problems]
            continue

        old_user = old_users.get(user.name) if old_users else None
        users[user.name] = old_user if old_user is not None and old_user.acl == user.acl else user

    if problems:
        raise UsersError(problems)
    return users


def _words_before_comment(line: str) -> list[str]:
    """Split a line into words, and drop its comment.

    A # before a password's hash never begins a comment, even with a space in between. Otherwise, rules that
    follow the hash and remove permissions would be ignored."""
    words = line.lstrip("\ufeff").split()  # each of several concatenated files may have a byte order mark
    if words and words[0].startswith("#") and not HASH.fullmatch(words[0]):
        return []

    if "#" in words:
        position = words.index("#")
        if not HASH.fullmatch("".join(words[position : position + 2])):
            return words[:position]
    return words


def _with_pauses[Item](items: Iterable[Item]) -> Iterator[Item]:
    """Yield the items, and sleep briefly at short intervals to release the GIL.

    Without the pauses, other threads would wait 5 ms for the GIL after each of their system calls."""
    next_pause = time.monotonic() + _WORK_S
    for item in items:
        yield item
        if time.monotonic() >= next_pause:
            time.sleep(_PAUSE_S)
            next_pause = time.monotonic() + _WORK_S


def _sorted_with_pauses(names: Iterable[str]) -> list[str]:
    """Sort the names with pauses. The built-in sorted() would hold the GIL until it is done."""
    heap: list[str] = []
    for name in _with_pauses(names):
        heapq.heappush(heap, name)
    return [heapq.heappop(heap) for _ in _with_pauses(range(len(heap)))]
