"""What a client can say, and what it is answered.

A command is described once, where it is carried out:

    @command("APPEND key value", WRITE, on=KeyValue, arity=3, keys=ONE, group="string", help="Adds bytes")
    def append(kv: KeyValue, arguments: Arguments) -> Reply: ...

`command` notes the description in COMMANDS and gives the function back as it is. Whoever wants to know
anything about a command reads it there: which thread answers it, how many words it takes, whether it may
stand in MULTI or ONCE, what HELP and COMMAND DOCS say. A command is known once its module is imported; a node
imports them all before it listens. After that nothing here changes: any thread may read it.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from enum import Enum, auto
from functools import lru_cache
from itertools import pairwise
from operator import methodcaller
from typing import Any, NamedTuple, TypeAlias

from super_node.raft.application.replies import OK as OK
from super_node.raft.application.replies import Error as Error
from super_node.raft.application.replies import RefusedError as RefusedError
from super_node.raft.application.replies import Reply as Reply
from super_node.raft.application.replies import Simple as Simple
from super_node.runtime.rules import OLDEST_RUNNING


def size_of(reply: Reply) -> int:
    """What a reply takes, about."""
    if isinstance(reply, bytes | str):
        return len(reply)
    if isinstance(reply, list):
        return 8 * len(reply) + sum(map(size_of, reply))
    return 8


# --- Descriptions ---


class Kind(Enum):
    """Who answers a command, and what its function is given."""

    CONNECTION = "connection"  # the thread that serves the client: function(connection, words)
    READ = "read"  # the machine, linearizably: function(state, words)
    WRITE = "write"  # the machine, through the log: function(state, words)
    LEADER = "leader"  # the leader's worker, not through the log: function(part, request, now)
    NODE = "node"  # this node's worker, whoever leads: likewise


CONNECTION, READ, WRITE, LEADER, NODE = Kind


class Reach(Enum):
    """What a user must have a right to, besides the command itself: see security/permissions.py."""

    KEYS = auto()  # the keys that `keys` names
    FOLLOWER = auto()  # the follower whose id is the third word
    FLEET = auto()  # all keys; or an owner's login, to which the ledger shows only its own followers
    CHANNELS = auto()  # the channels behind the name
    PATTERNS = auto()  # the same as patterns
    MESSAGE = auto()  # the channel behind the name, on which it publishes the next word
    COMMAND = auto()  # what the command from the fourth word on needs
    EVERYTHING = auto()  # all keys: it tells of, or changes, what it does not name
    NOTHING = auto()
    OPEN = auto()  # not even the command: it may be said before AUTH


Arguments: TypeAlias = list[bytes]  # a whole command: like argv, it begins with the name
Keys: TypeAlias = tuple[int, int, int]  # first key, last key (-1: the last word), step: as in COMMAND INFO
NO_KEY, ONE, TWO, ALL, KEY_VALUES = (0, 0, 0), (1, 1, 1), (1, 2, 1), (1, -1, 1), (1, -1, 2)
ANY = sys.maxsize  # for the most words


class Command(NamedTuple):
    """The description of one command: see `command` for what the fields say."""

    name: bytes  # in upper case: b"SET", b"FOLLOWER JOIN"
    use: str
    kind: Kind
    function: Callable[..., Any]
    on: type
    fewest: int
    most: int
    keys: Keys
    reach: Reach
    admin: bool
    group: str
    help: str
    slow: bool | Callable[[Arguments], bool]
    bulk: bool
    check: Callable[[Arguments], Error | None] | None
    nested: bool
    alone: bool
    quick: bool
    at_once: bool
    subscribed: bool
    rules: int
    calls: Callable[[Arguments], tuple[Arguments, Arguments]] | None
    granted_with: str

    @property
    def container(self) -> bytes | None:
        """b"FOLLOWER" for b"FOLLOWER JOIN"; None for a command of one word."""
        head, space, _ = self.name.partition(b" ")
        return head if space else None

    @property
    def shown_name(self) -> str:
        """The name as Redis shows it: 'set', 'follower|join'."""
        return self.name.decode("ascii").replace(" ", "|").lower()

    def is_slow(self, words: Arguments) -> bool:
        """Whether it would take long with these words."""
        return self.slow(words) if callable(self.slow) else self.slow

    def keys_in(self, words: Arguments) -> Arguments:
        """The words that `keys` names."""
        first, last, step = self.keys
        return words[first : last + 1 or None : step] if first else []

    @property
    def arity(self) -> int:
        """How many words it takes, as Redis says it: negative means "at least"."""
        return self.fewest if self.fewest == self.most else -self.fewest


COMMANDS: dict[bytes, Command] = {}
"""What clients may say, by name."""

INTERNAL: dict[bytes, Command] = {}
"""What only nodes say to the machine; the names begin with "~"."""

CONTAINERS: dict[bytes, dict[bytes, Command]] = {}
"""The commands of two words, by their first and by their second word."""

PLAIN: dict[bytes, tuple[int, int, bool]] = {}
"""The fewest words, the most words, and whether it writes, of each read and write that needs no closer look:
one word long, quick, nothing to check. In both usual spellings. Most of what clients send is found here."""


def command[Function: Callable[..., Any]](
    use: str,
    kind: Kind,
    *,
    on: type = object,
    arity: int | tuple[int, int],
    group: str,
    help: str,
    keys: Keys = NO_KEY,
    reach: Reach | None = None,
    admin: bool = False,
    slow: bool | Callable[[Arguments], bool] = False,
    bulk: bool = False,
    check: Callable[[Arguments], Error | None] | None = None,
    nested: bool = True,
    alone: bool = False,
    quick: bool = False,
    at_once: bool = False,
    subscribed: bool = False,
    rules: int = OLDEST_RUNNING,
    calls: Callable[[Arguments], tuple[Arguments, Arguments]] | None = None,
    granted_with: str = "",
) -> Callable[[Function], Function]:
    """Describes the command that the function below carries out.

    use: the name and the arguments, as HELP shows them. clients/command_docs.py has the notation.
    on: the class of what the command works on: KeyValue, Ledger, a part of the worker.
    arity: the number of arguments, the name included, or the lowest and the highest number.
    reach: what a user needs a right to. Left out: the keys, and EVERYTHING for what works on the data, or on
    the cluster, and names no key.
    admin: only the categories @admin, @dangerous and @all give it to a user, or its own name.
    group: as in COMMAND DOCS.
    slow: whether this read goes through many keys or followers, or a function that says so of its words; the
    worker answers one such read a turn. A slow command about the connection gets a thread of its own.
    bulk: whether one call can work through many keys, followers or clients. Every slow command can. A
    node passes such commands to the log one request at a time. If it is nested, list it in clients/costs.py.
    check(words): why it cannot go into the log.
    nested: whether it may stand inside another command: in MULTI and, a read or a write, in ONCE. A read that
    may not never goes into the log.
    alone: everything before it must be answered first.
    quick: the worker answers this command about the connection. The client-handler thread answers the others,
    each of them alone.
    at_once: MULTI does not queue it.
    subscribed: a RESP2 client may say it while it is subscribed.
    rules: the version that introduced this read or write, if the previous release lacks the command
    (runtime/rules.py). The leader rejects the command until all members support that version, because a node
    stops at a log entry that it does not know.
    calls(words): the names of the commands that a script carries out, and its keys. A user needs the right to
    these, in the place of `reach`.
    granted_with: an older command, such as "period|page", whose name in an ACL rule also stands for this one.
    A role from an older release then stays sufficient for its work.
    """
    name = name_in(use)
    fewest, most = (arity, arity) if isinstance(arity, int) else arity
    nested = nested and not name.startswith(b"~")
    if reach is None:
        reach = Reach.EVERYTHING if keys == NO_KEY and kind is not CONNECTION else Reach.KEYS

    def note(function: Function) -> Function:
        _note(
            Command(
                name, use, kind, function, on, fewest, most, keys, reach, admin, group, help, slow,
                bulk or slow is not False, check, nested, alone, quick, at_once, subscribed, rules, calls,
                granted_with,
            )
        )  # fmt: skip
        return function

    return note


def name_in(use: str) -> bytes:
    """Return the name with which a command's usage line begins, such as b"FOLLOWER JOIN"."""
    parts = [word for word in use.split()[:2] if word.strip("~").isalpha() and word.isupper()]
    return " ".join(parts).encode()


def _note(new: Command) -> None:
    table = INTERNAL if new.name.startswith(b"~") else COMMANDS
    if new.name in table:
        raise ValueError(f"{new.use} is described twice")
    table[new.name] = new
    container, _, second = new.name.partition(b" ")
    if second:
        if container not in CONTAINERS:
            CONTAINERS[container] = {}
            about = command(
                f"{container.decode()} HELP",
                CONNECTION,
                arity=2,
                group=new.group,
                help="Lists the subcommands",
            )
            about(_explain)
        CONTAINERS[container][second] = new
    elif table is COMMANDS and new.kind in (READ, WRITE) and not new.bulk and new.check is None:
        PLAIN[new.name] = PLAIN[new.name.lower()] = (new.fewest, new.most, new.kind is WRITE)


def _explain(_connection: object, words: Arguments) -> Reply:
    """FOLLOWER HELP and its like."""
    container = words[0].upper()
    head = f"{container.decode('ascii')} <subcommand> [<arg> ...]. Subcommands are:"
    return [Simple(head), *(Simple(f"{each.use}: {each.help}") for each in CONTAINERS[container].values())]


# --- Looking a command up ---


def lookup(words: Arguments) -> Command | Error:
    """The command that a client's words name, or the error to answer, where Redis has the command as Redis
    words it: unknown command, unknown subcommand, wrong number of arguments."""
    if not words:
        return Error("ERR empty command")
    name = words[0].upper()
    subcommands = CONTAINERS.get(name)
    if subcommands is not None and len(words) > 1:
        found = subcommands.get(words[1].upper())
        if found is None:
            unknown = shown(up_to_url(words[1]))
            return Error(f"ERR unknown subcommand '{unknown}'. Try {name.decode('ascii')} HELP.")
    else:
        found = COMMANDS.get(name)  # COMMAND is a container, and a command by itself
        if found is None and subcommands is not None:
            return wrong_arity(name.decode("ascii").lower())
        if found is None or b" " in name:  # b"FOLLOWER JOIN" sent as one word is no command
            return _unknown_command(words)
    return found if found.fewest <= len(words) <= found.most else wrong_use(found)


_NOT_IN_REDIS = (
    b"FOLLOWER",
    b"REWARD",
    b"INTERVAL",
    b"NOTICE",
    b"RAFT",
    b"FLEET",
    b"OWNER",
    b"REQUEST",
    b"LOGIN",
    b"MONEY",
    b"PLAN",
    b"NODE",
)


def unwrapped(words: Arguments) -> Arguments:
    """Return a client's command without the words in which a node has named its user."""
    while words[0] in (b"~AS", b"~BY", b"~FOR"):
        words = words[3:]
    return words


def is_bulk(description: Command, arguments: Arguments) -> bool:
    """Return whether this is a bulk command, or a wrapper such as ONCE around a bulk command."""
    inner = lookup(arguments[3:]) if description.reach is Reach.COMMAND else description
    return isinstance(inner, Command) and inner.bulk


def wrong_use(found: Command) -> Error:
    """The error for words that a command does not take: how to use it, or what Redis says of its commands.
    Sessions keep such errors, so those of a read or a write never change."""
    says_how = found.container in _NOT_IN_REDIS and len(found.use) > len(found.name)
    return Error(f"ERR use {found.use}") if says_how else wrong_arity(found.shown_name)


def wrong_arity(shown_name: str) -> Error:
    """Redis' error for a wrong count of words; shown_name as 'set' or 'follower|join'."""
    return Error(f"ERR wrong number of arguments for '{shown_name}' command")


_SHOWN_LENGTH = 128  # how much of a client's words an error repeats, as in Redis


def shown(word: bytes) -> str:
    """A client's word inside an error line: cut, and without what breaks a line or steers a terminal."""
    text = word[:_SHOWN_LENGTH].decode("utf-8", "backslashreplace")
    return "".join([character if character.isprintable() else " " for character in text])


def up_to_url(word: bytes) -> bytes:
    """Cut a word after a URL's scheme. In a mistyped FOLLOWER CHECK, everything after that may be secret."""
    return b"".join(word.partition(b"://")[:2])


def _unknown_command(words: Arguments) -> Error:
    rest = ""
    for before, word in pairwise(words):
        if len(rest) >= _SHOWN_LENGTH or b"://" in before:
            break
        rest += f"'{shown(up_to_url(word))[: _SHOWN_LENGTH - len(rest)]}' "
    return Error(f"ERR unknown command '{shown(up_to_url(words[0]))}', with args beginning with: {rest}")


# --- Arguments ---

_ZERO = ord("0")
LEAST, MOST = -(2**63), 2**63 - 1  # 64-bit signed, as Redis counts
NOT_AN_INTEGER = Error("ERR value is not an integer or out of range")


def integer(word: bytes) -> int:
    """A 64-bit integer in its one canonical spelling: no plus, no leading zeros, no blanks."""
    if word.isdigit() and len(word) < 19 and (word[0] != _ZERO or word == b"0"):  # almost always
        return int(word)
    if len(word) <= 20:
        try:
            number = int(word)
        except ValueError:
            raise RefusedError(NOT_AN_INTEGER) from None
        if b"%d" % number == word and LEAST <= number <= MOST:
            return number
    raise RefusedError(NOT_AN_INTEGER)


# --- Redis' glob patterns: * ? [a-z] [^a] and backslash. Any thread ---

LONGEST_PATTERN = 4096  # bytes; compiling takes about a microsecond a byte
MOST_EFFORT = 64  # see Glob


Matcher = Callable[[bytes], object]  # true when the whole word matches


class Glob(NamedTuple):
    """A compiled pattern. effort: how often matching may look at each byte of a word. It is 0 if the pattern
    only compares the word's beginning and end."""

    matches: Matcher
    effort: int


class _Piece(NamedTuple):
    """What is before, between or after the stars. It matches exactly `length` bytes."""

    expression: bytes
    length: int
    is_literal: bool


def glob_matcher(pattern: bytes) -> Matcher:
    """Return a function that says whether a whole word matches. Raises RefusedError."""
    return compile_glob(pattern).matches


def admitted_glob(pattern: bytes) -> Glob:
    """Compile a pattern that any key may meet. Raises RefusedError if it is too long or slow to match.

    The state machine must not call this function: older logs may contain such patterns.
    """
    glob = compile_glob(pattern)
    if glob.effort > MOST_EFFORT:
        raise RefusedError(
            f"ERR a part of a pattern that is between two * and contains ? or [] may match at most "
            f"{MOST_EFFORT} bytes: shorten that part"
        )
    return glob


def is_prefix_pattern(pattern: bytes) -> bool:
    """Whether the pattern is a literal text and a star. It then needs no regular expression."""
    return re.fullmatch(rb"[^*?[\\]*\*", pattern) is not None


@lru_cache(maxsize=128)
def compile_glob(pattern: bytes) -> Glob:
    """Raises RefusedError.

    A piece has a fixed length, so its leftmost occurrence is always good enough, and nothing backtracks. `re`
    searches for a literal piece in linear time (Knuth-Morris-Pratt), and tries any other at every position.
    """
    if len(pattern) > LONGEST_PATTERN:
        raise RefusedError(f"ERR pattern is longer than {LONGEST_PATTERN} bytes")
    if is_prefix_pattern(pattern):
        return Glob(methodcaller("startswith", pattern[:-1]), 0)
    first, *rest = _pieces(pattern)
    if not rest:
        return Glob(re.compile(first.expression, re.DOTALL).fullmatch, 0)
    last, middle = rest[-1], [piece for piece in rest[:-1] if piece.length]
    least = last.length + sum([piece.length for piece in middle])
    expression = b"%b.{%d,}+(?<=%b)" % (first.expression, least, last.expression)
    ends_match = re.compile(expression, re.DOTALL).match
    if not middle:
        return Glob(ends_match, 0)
    searches = [re.compile(piece.expression, re.DOTALL).search for piece in middle]
    has_ends = bool(first.length or last.length)

    def matches(word: bytes) -> bool:
        if has_ends and not ends_match(word):
            return False
        at, end = first.length, len(word) - last.length
        for search in searches:
            found = search(word, at, end)
            if found is None:
                return False
            at = found.end()
        return True

    return Glob(matches, max([1 if piece.is_literal else piece.length for piece in middle]))


def _pieces(pattern: bytes) -> list[_Piece]:
    pieces: list[_Piece] = []
    parts: list[bytes] = []
    at, is_literal = 0, True
    while at < len(pattern):
        char = pattern[at : at + 1]
        if char == b"*":
            pieces.append(_Piece(b"".join(parts), len(parts), is_literal))
            parts, is_literal = [], True
        elif char in b"?[":
            at, expression = (at, b".") if char == b"?" else _character_class(pattern, at + 1)
            parts.append(expression)
            is_literal = False
        else:
            if char == b"\\" and at + 1 < len(pattern):
                at += 1
            parts.append(re.escape(pattern[at : at + 1]))
        at += 1
    return [*pieces, _Piece(b"".join(parts), len(parts), is_literal)]


def _character_class(pattern: bytes, at: int) -> tuple[int, bytes]:
    """One [...], `at` behind its bracket. Returns where it ends (its ] or the last byte) and its expression.

    As in Redis: a class may lack its ], a range may run backwards, and "]" may end a range ("[a-]").
    """
    negated = pattern[at : at + 1] == b"^"
    at += negated
    listed = b""
    while at < len(pattern) and pattern[at] != ord("]"):
        left = len(pattern) - at
        if pattern[at] == ord("\\") and left >= 2:
            at += 1
            listed += b"\\x%02x" % pattern[at]
        elif left >= 3 and pattern[at + 1] == ord("-"):
            low, high = sorted((pattern[at], pattern[at + 2]))
            listed += b"\\x%02x-\\x%02x" % (low, high)
            at += 2
        else:
            listed += b"\\x%02x" % pattern[at]
        at += 1
    if not listed:
        return at, b"." if negated else b"(?!)"
    return at, (b"[^" if negated else b"[") + listed + b"]"
