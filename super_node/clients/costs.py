"""Estimates how long bulk commands would take on this node's data, and rejects those that would stall it.

A bulk command can work through many keys or rows in one call. The node that receives the command decides
whether to pass it on. If that takes an estimate, the node first applies all committed log entries. No other
node repeats the decision, so nodes of different releases may have different estimates.

Some bulk commands work on the ledger, the part of the replicated state with the scored services (followers),
their points and their pay.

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
FEW_BULK = 16  # in a transaction with at most this many bulk commands, only slow patterns are estimated
# A pattern's effort is how often matching may examine each byte of a name (commands.Glob). A pattern is
# *slow* if its effort exceeds MOST_EFFORT. For a key or channel up to this length, even a slow pattern costs
# little more than a pattern with MOST_EFFORT.
SHORT_NAME_BYTES = 512

_COMMAND_US = 10  # per bulk command
_NAME_US = 0.15  # per key or channel that is examined
_MATCH_US = 0.5  # per key or channel that matches
_COMPARISON_US = 0.006  # per byte of a name and per unit of the pattern's effort (commands.Glob)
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


def depends_on_data(connection: Connection, command: Command, arguments: Arguments) -> bool:
    """Return whether the command's admission depends on the node's data.

    A command inside a transaction is checked only when EXEC arrives."""
    queue = connection.queue
    if queue is None:
        return _has_slow_pattern(_without_once(command, arguments))
    return command.name == b"EXEC" and _needs_estimate(queue)


def _without_once(command: Command, arguments: Arguments) -> Arguments:
    """Return the command inside `ONCE session seq`, or any other command unchanged."""
    return arguments[3:] if command.reach is Reach.COMMAND else arguments


def _needs_estimate(queue: Queue) -> bool:
    return queue.bulk > FEW_BULK or (queue.bulk > 0 and any(map(_has_slow_pattern, queue.all_commands())))


def why_not_run(connection: Connection, command: Command, arguments: Arguments) -> Error | None:
    """Return an error if a command outside a transaction would stall the node, or else None."""
    if connection.queue is not None or not depends_on_data(connection, command, arguments):
        return None

    reason = _why_too_costly(connection.server, [_without_once(command, arguments)], 1)
    return Error(f"ERR {reason}") if reason else None


def why_not_executed(server: ServerState, queue: Queue) -> Error | None:
    """Return an error if the transaction would stall the nodes, or else None."""
    if not _needs_estimate(queue):
        return None

    reason = _why_too_costly(server, queue.all_commands(), queue.bulk)
    return Error(f"EXECABORT Transaction discarded because of: {reason}") if reason else None


def _why_too_costly(server: ServerState, commands: list[Arguments], bulk_count: int) -> str:
    """Return the reason why the commands exceed BUDGET_US, or "" if they do not."""
    data = _Data(server)
    total_us = 0.0
    for command, arguments in _with_descriptions(commands):
        with suppress(RefusedError):  # a command with invalid arguments fails at once, so it costs nothing
            if bulk_count > FEW_BULK and command.bulk:
                total_us += _COMMAND_US + COSTS.get(command.name, _default_cost)(data, arguments)
            elif _has_slow_pattern(arguments):
                total_us += data.matching_long_names(arguments)
        if total_us > BUDGET_US:
            return _TOO_MUCH_WORK if bulk_count > FEW_BULK else _SLOW_PATTERN
        if command.kind is WRITE:
            data.note_write(command, arguments)
    return ""


def _with_descriptions(commands: Iterable[Arguments]) -> Iterator[tuple[Command, Arguments]]:
    for arguments in commands:
        command = lookup(arguments)
        if isinstance(command, Command):
            yield command, arguments


def _pattern_in(arguments: Arguments) -> bytes:
    """Return the pattern of KEYS, SCAN or PUBSUB, or else "*". Raise RefusedError for invalid options."""
    name = arguments[0].upper() if arguments else b""
    match name, len(arguments):
        case (b"KEYS", 2) | (b"PUBSUB", 3):
            return arguments[-1]
        case b"SCAN", _:
            pattern, _, _ = scan_options(arguments[2:])
            return pattern
    return b"*"


def _has_slow_pattern(arguments: Arguments) -> bool:
    try:
        pattern = _pattern_in(arguments)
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
        self._new_rows = 0
        self._new_followers = 0

    def note_write(self, command: Command, arguments: Arguments) -> None:
        """Record the most that a write can add to the data.

        A write on keys, or a script, is assumed to create every key that it names. Any other write is assumed
        to create one row for every four arguments."""
        if command.on is KeyValue or command.calls is not None:
            keys = command.keys_in(arguments) if command.calls is None else arguments[3:]
            self._new_keys.update((key, None) for key in keys if key not in self._kv.values)
            self._longest_new_key = max([self._longest_new_key, *keys], key=len)
        else:
            self._new_rows += max(1, len(arguments) // 4)
            if command.container == b"FOLLOWER":
                self._new_followers += 1

    def rows(self, existing: int, limit: float = float("inf")) -> float:
        """Return how many rows one command can reach in a table that has `existing` rows now."""
        return min(existing + self._new_rows, limit)

    def followers(self, limit: float = float("inf")) -> float:
        """Return how many followers (scored services) one command can reach."""
        return min(len(self.ledger.followers.in_order) + self._new_followers, limit)

    def users(self) -> float:
        """Return how many users there are."""
        return self.rows(len(self.server.users.by_name) + len(self.server.users.replicated_in_force or ()))

    def matching(self, arguments: Arguments) -> float:
        """Return the cost of KEYS, SCAN or PUBSUB CHANNELS. Raise RefusedError for invalid arguments."""
        pattern = _pattern_in(arguments)
        glob = compile_glob(pattern)
        compile_us = 30 + 15 * pattern.count(b"*") + 2 * len(pattern)
        cost_us = 0.0 if is_prefix_pattern(pattern) else compile_us

        # Estimating takes time too, so the costly steps are skipped once the budget is exceeded.
        for names in self._names(arguments):
            cost_us += _NAME_US * len(names)
            if glob.effort and cost_us <= BUDGET_US:
                cost_us += _COMPARISON_US * glob.effort * sum(map(len, names))
            if names and cost_us <= BUDGET_US:
                sample = [*islice(names, 0, None, len(names) // _SAMPLE + 1)]
                matches = [*filter(glob.matches, sample)]
                cost_us += _MATCH_US * len(names) * len(matches) / len(sample)
        return cost_us

    def matching_long_names(self, arguments: Arguments) -> float:
        """Return the cost of matching only the long names. Raise RefusedError for invalid arguments."""
        lengths = (length for names in self._names(arguments) for length in map(len, names))
        long_bytes = sum(length for length in lengths if length > SHORT_NAME_BYTES)
        return _COMPARISON_US * compile_glob(_pattern_in(arguments)).effort * long_bytes

    def _names(self, arguments: Arguments) -> list[Collection[bytes]]:
        """Return the collections of keys or channels that a command compares with its pattern."""
        name = arguments[0].upper()
        if name == b"PUBSUB":
            subcommand = arguments[1].upper()
            subscriptions = self.server.subscriptions
            channels = subscriptions.channels if subcommand == b"CHANNELS" else subscriptions.shards
            return [list(channels)]  # a copy, because the client-handler thread owns the subscriptions

        if name == b"SCAN" and (cursor := arguments[1]).isdigit() and len(cursor) <= 20:
            _, count, _ = scan_options(arguments[2:])
            # Use the actual page if it is smaller than the whole keyspace and is cheap to fetch here.
            if count < len(self._kv.values) + len(self._new_keys) and count * _NAME_US < BUDGET_US / 10:
                new_keys = [self._longest_new_key] * min(len(self._new_keys), count + _BUCKET)
                _, page = self._kv.index.page(int(cursor), count)
                return [page, new_keys]
        return [self._kv.values, self._new_keys]


def _default_cost(_data: _Data, _arguments: Arguments) -> float:
    """Return the cost of a bulk command that is missing from COSTS."""
    return BUDGET_US / FEW_BULK


def _count(argument: bytes, default: int, limit: int) -> int:
    return min(int(argument[:20]), limit) if argument.isdigit() else default


def _follower_list(data: _Data, arguments: Arguments) -> float:
    options = dict(zip(map(bytes.upper, arguments[3::2]), arguments[4::2], strict=False))
    returned = data.followers(_count(options.get(b"COUNT", b""), 100, MAX_EXAMINED))
    return 0.8 * returned + (0.1 * data.followers(MAX_EXAMINED) if b"STATE" in options else 0)


def _fleet_announce(data: _Data, arguments: Arguments) -> float:
    cost_us = 50 + data.rows(len(data.ledger.terms.windows))
    has_options = len(arguments) > 6
    if has_options:
        cost_us += 0.2 * data.followers()
    return cost_us


# The cost function of every bulk command that a transaction can contain. Most costs are the microseconds for
# one row, multiplied by the number of rows that one call can reach.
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
    b"REWARD TOP": lambda data, arguments: (
        0.05 * data.followers() + 2 * data.followers(_count(arguments[-1], 10, MAX_TOP_COUNT))
    ),
    b"REWARD DUE": lambda data, _: 2 * data.followers(PIECE),
    b"REWARD PAYOUT": lambda data, _: 10 * data.followers(PIECE),
    b"REWARD UNDO": lambda data, _: 10 * data.followers(PIECE),
    b"REWARD PAYOUTS": lambda data, arguments: (
        30 * data.rows(len(data.ledger.payouts), 1 if arguments[2:] else MAX_LISTED)
    ),
    b"REWARD UNPAID": lambda data, _: (
        3 * data.rows(len(data.ledger.own_claims.waiting_after(None, CLAIMS_A_PAGE)), CLAIMS_A_PAGE)
    ),
    b"FLEET ANNOUNCE": _fleet_announce,
    b"FLEET WINDOWS": lambda data, _: 10 * data.rows(len(data.ledger.terms.windows)),
    b"FLEET EXCUSE": lambda data, arguments: (
        100 * data.followers(1 if arguments[6:] and arguments[6].upper() == b"FOLLOWER" else 120)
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
