"""Estimates how long bulk commands would take on this node's data, and rejects those that would stall it.

A bulk command can work through many keys or rows in one call. The node that receives the command catches up
with the log, and decides before it passes the command on. So the estimates are not replicated state, and
nodes of different releases may disagree about them.

Costs are in microseconds of uncompiled Python. Only the worker, the thread that runs the Raft loop, may call
this module.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from itertools import islice

from super_node.clients.connection import Connection, Queue, ServerState
from super_node.commands import (
    MOST_EFFORT,
    WRITE,
    Arguments,
    Command,
    Error,
    Reach,
    RefusedError,
    compile_glob,
    is_prefix_pattern,
    lookup,
)
from super_node.ledger.money.payments import ROWS_A_PAGE
from super_node.ledger.money.periods import MAX_LISTED
from super_node.ledger.notification.notice_commands import FOLLOWERS_A_PAGE, MARKS_A_PAGE, NOTICES_A_PAGE
from super_node.ledger.points.own_claims import CLAIMS_A_PAGE
from super_node.ledger.points.payouts import PIECE
from super_node.ledger.views.queries import MAX_EXAMINED, MAX_TOP_COUNT
from super_node.machine.arguments import scan_options
from super_node.machine.strings import KeyValue

BUDGET_US = 200_000  # below the shortest election timeout of the default settings
FEW_BULK = 16  # a transaction may have this many bulk commands, however much data the node has
# Against a key or channel up to this length, no pattern is much slower than a pattern with MOST_EFFORT.
SHORT_NAME_BYTES = 512

_COMMAND_US, _NAME_US, _MATCH_US, _COMPARISON_US = 10, 0.15, 0.5, 0.006
_SAMPLE = 32  # the number of names from which the fraction of matches is estimated
_BUCKET = 32  # the number of keys that a page of SCAN may have beyond its COUNT

_TOO_MUCH_WORK = (
    "its bulk commands, such as KEYS and SCAN, would go through too much data in one step: send them outside "
    f"MULTI (in redis-py, with transaction=False), or at most {FEW_BULK} in a transaction"
)
_SLOW_PATTERN = (
    f"a part of a pattern that is between two * and contains ? or [] may match at most {MOST_EFFORT} bytes, "
    "because some keys or channels are very long: shorten that part"
)


def depends_on_data(connection: Connection, found: Command, words: Arguments) -> bool:
    """Return whether the command's admission depends on the node's data.

    A command inside a transaction is checked only when EXEC arrives."""
    queue = connection.queue
    if queue is None:
        return _has_slow_pattern(words[3:] if found.reach is Reach.COMMAND else words)
    return found.name == b"EXEC" and _needs_estimate(queue)


def _needs_estimate(queue: Queue) -> bool:
    return queue.bulk > FEW_BULK or (queue.bulk > 0 and any(map(_has_slow_pattern, queue.all_commands())))


def why_not_run(connection: Connection, found: Command, words: Arguments) -> Error | None:
    """Return an error if a command outside a transaction would stall the node, or else None."""
    if connection.queue is not None or not depends_on_data(connection, found, words):
        return None
    why = _why_too_costly(connection.server, [words[3:] if found.reach is Reach.COMMAND else words], 1)
    return Error(f"ERR {why}") if why else None


def why_not_executed(server: ServerState, queue: Queue) -> Error | None:
    """Return an error if the transaction would stall the nodes, or else None."""
    why = _needs_estimate(queue) and _why_too_costly(server, queue.all_commands(), queue.bulk)
    return Error(f"EXECABORT Transaction discarded because of: {why}") if why else None


def _why_too_costly(server: ServerState, commands: list[Arguments], bulk: int) -> str:
    """Return the reason why the commands exceed BUDGET_US, or "" if they do not."""
    data, total_us = _Data(server), 0.0
    for found, words in _described(commands):
        with suppress(RefusedError):  # a command with invalid arguments fails at once, so it costs nothing
            if bulk > FEW_BULK and found.bulk:
                total_us += _COMMAND_US + COSTS.get(found.name, _unknown)(data, words)
            elif _has_slow_pattern(words):
                total_us += data.matching_long_names(words)
        if total_us > BUDGET_US:
            return _TOO_MUCH_WORK if bulk > FEW_BULK else _SLOW_PATTERN
        if found.kind is WRITE:
            data.note_write(found, words)
    return ""


def _described(commands: Iterable[Arguments]) -> Iterator[tuple[Command, Arguments]]:
    return ((found, words) for words in commands if isinstance(found := lookup(words), Command))


def _pattern_in(words: Arguments) -> bytes:
    """Return the pattern of KEYS, SCAN or PUBSUB, or else "*". Raise RefusedError for invalid options."""
    match words[0].upper() if words else b"", len(words):
        case (b"KEYS", 2) | (b"PUBSUB", 3):
            return words[-1]
        case b"SCAN", _:
            return scan_options(words[2:])[0]
    return b"*"


def _has_slow_pattern(words: Arguments) -> bool:
    try:
        pattern = _pattern_in(words)
        return len(pattern) > MOST_EFFORT and compile_glob(pattern).effort > MOST_EFFORT
    except RefusedError:
        return False


class _Data:
    """The node's data, plus an upper bound on what the transaction's earlier writes add to it."""

    def __init__(self, server: ServerState) -> None:
        self.server = server
        self.ledger = server.backend.machine.ledger
        self._kv = server.backend.machine.kv
        self._new_keys: dict[bytes, None] = {}
        self._longest_new_key = b""
        self._new_rows = self._new_followers = 0

    def note_write(self, found: Command, words: Arguments) -> None:
        """Add a write's worst-case growth.

        A write on keys creates every key that it names. Any other write creates a row per four arguments."""
        if found.on is KeyValue or found.calls is not None:
            keys = found.keys_in(words) if found.calls is None else words[3:]
            self._new_keys.update((key, None) for key in keys if key not in self._kv.values)
            self._longest_new_key = max([self._longest_new_key, *keys], key=len)
        else:
            self._new_rows += max(1, len(words) // 4)
            self._new_followers += found.container == b"FOLLOWER"

    def rows(self, existing: int, most: float = float("inf")) -> float:
        """Return how many rows one command can reach in a table that has `existing` rows now."""
        return min(existing + self._new_rows, most)

    def followers(self, most: float = float("inf")) -> float:
        """Return how many followers (scored services) one command can reach."""
        return min(len(self.ledger.followers.in_order) + self._new_followers, most)

    def users(self) -> float:
        """Return how many users there are."""
        return self.rows(len(self.server.users.by_name) + len(self.server.users.of_cluster or ()))

    def matching(self, words: Arguments) -> float:
        """Return the cost of KEYS, SCAN or PUBSUB CHANNELS. Raise RefusedError for invalid arguments."""
        pattern = _pattern_in(words)
        glob = compile_glob(pattern)
        compile_us = 30 + 15 * pattern.count(b"*") + 2 * len(pattern)
        cost_us = 0.0 if is_prefix_pattern(pattern) else compile_us

        for names in self._names(words):
            cost_us += _NAME_US * len(names)
            if glob.effort and cost_us <= BUDGET_US:
                cost_us += _COMPARISON_US * glob.effort * sum(map(len, names))
            if names and cost_us <= BUDGET_US:
                sample = [*islice(names, 0, None, len(names) // _SAMPLE + 1)]
                cost_us += _MATCH_US * len(names) * len([*filter(glob.matches, sample)]) / len(sample)
        return cost_us

    def matching_long_names(self, words: Arguments) -> float:
        """Return the cost of matching only the long names. Raise RefusedError for invalid arguments."""
        lengths = (length for names in self._names(words) for length in map(len, names))
        long_bytes = sum(length for length in lengths if length > SHORT_NAME_BYTES)
        return _COMPARISON_US * compile_glob(_pattern_in(words)).effort * long_bytes

    def _names(self, words: Arguments) -> list[Collection[bytes]]:
        """Return the collections of keys or channels that a command compares with its pattern."""
        if words[0].upper() == b"PUBSUB":  # a copy, because the handler thread owns the subscriptions
            table = self.server.subscriptions
            return [list(table.channels if words[1].upper() == b"CHANNELS" else table.shards)]
        if words[0].upper() == b"SCAN" and words[1].isdigit() and len(words[1]) <= 20:
            count = scan_options(words[2:])[1]
            if count < len(self._kv.values) + len(self._new_keys) and count * _NAME_US < BUDGET_US / 10:
                new_keys = [self._longest_new_key] * min(len(self._new_keys), count + _BUCKET)
                return [self._kv.index.page(int(words[1]), count)[1], new_keys]
        return [self._kv.values, self._new_keys]


def _unknown(_data: _Data, _words: Arguments) -> float:
    return BUDGET_US / FEW_BULK


def _count(word: bytes, default: int, most: int) -> int:
    return min(int(word[:20]), most) if word.isdigit() else default


def _follower_list(data: _Data, words: Arguments) -> float:
    options = dict(zip(map(bytes.upper, words[3::2]), words[4::2], strict=False))
    returned = data.followers(_count(options.get(b"COUNT", b""), 100, MAX_EXAMINED))
    return 0.8 * returned + (0.1 * data.followers(MAX_EXAMINED) if b"STATE" in options else 0)


# Every bulk command that a transaction can contain.
COSTS: dict[bytes, Callable[[_Data, Arguments], float]] = {
    b"KEYS": _Data.matching,
    b"SCAN": _Data.matching,
    b"PUBSUB CHANNELS": _Data.matching,
    b"PUBSUB SHARDCHANNELS": _Data.matching,
    b"CLIENT LIST": lambda data, _: 15 * len(data.server.connections),
    b"ACL USERS": lambda data, _: data.users(),
    b"ACL LIST": lambda data, _: 3 * data.users(),
    b"ACL LOAD": lambda data, _: 100 * len(data.server.users.by_name),
    b"FOLLOWER LIST": _follower_list,
    b"REWARD TOP": lambda data, words: (
        0.05 * data.followers() + 2 * data.followers(_count(words[-1], 10, MAX_TOP_COUNT))
    ),
    b"REWARD DUE": lambda data, _: 2 * data.followers(PIECE),
    b"REWARD PAYOUT": lambda data, _: 10 * data.followers(PIECE),
    b"REWARD UNDO": lambda data, _: 10 * data.followers(PIECE),
    b"REWARD PAYOUTS": lambda data, words: (
        30 * data.rows(len(data.ledger.payouts), 1 if words[2:] else MAX_LISTED)
    ),
    b"REWARD UNPAID": lambda data, _: (
        3 * data.rows(len(data.ledger.own_claims.waiting_after(None, CLAIMS_A_PAGE)), CLAIMS_A_PAGE)
    ),
    b"FLEET ANNOUNCE": lambda data, words: (
        50 + data.rows(len(data.ledger.terms.windows)) + 0.2 * data.followers() * (len(words) > 6)
    ),
    b"FLEET WINDOWS": lambda data, _: 10 * data.rows(len(data.ledger.terms.windows)),
    b"FLEET EXCUSE": lambda data, words: (
        100 * data.followers(1 if words[6:] and words[6].upper() == b"FOLLOWER" else 120)
    ),
    b"NOTICE LIST": lambda data, _: (
        10 * data.rows(len(data.ledger.notices.kept), NOTICES_A_PAGE) + 0.01 * len(data.ledger.notices.kept)
    ),
    b"NOTICE FOLLOWERS": lambda data, _: 8 * data.followers(FOLLOWERS_A_PAGE),
    b"NOTICE FAILING": lambda data, _: 5 * data.rows(len(data.ledger.notices.watched), FOLLOWERS_A_PAGE),
    b"NOTICE PAYMENTS": lambda data, _: 20 * data.followers(ROWS_A_PAGE),
    b"NOTICE MARKS": lambda data, _: (
        2 * data.rows(len(data.ledger.notices.marks), MARKS_A_PAGE) + 0.02 * len(data.ledger.notices.marks)
    ),
}
