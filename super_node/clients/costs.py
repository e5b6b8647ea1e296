"""Estimates how long bulk commands would take on this node's data, and rejects those that would stall it.

A bulk command can work through many keys or rows in one call. The node that receives the command decides
whether to accept it. If the decision needs an estimate, the node first applies all committed log entries. The
other nodes apply a logged command without estimating it again, so a new release can safely change the costs.

Some bulk commands work on the ledger, the part of the replicated state with the services that the cluster
scores, their points and their pay. In this file, a *follower* is such a service, never a Raft follower.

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

# A pattern's *effort* is the most times that matching examines each byte of a name (commands.Glob). It is 0
# for `a*b`, 1 for `*abc*`, and 3 for `*a?c*`. A pattern is *slow* if its effort is above the threshold
# MOST_EFFORT (64). On a key or channel of at most SHORT_NAME_BYTES, even a slow pattern costs little more
# than a pattern at that threshold. So matching_long_names() counts only the longer names.
SHORT_NAME_BYTES = 512

_COMMAND_US = 10  # per bulk command
_NAME_US = 0.15  # per key or channel that is examined
_MATCH_US = 0.5  # per key or channel that matches
_COMPARISON_US = 0.006  # per byte of a name and per unit of the pattern's effort (commands.Glob)
_SAMPLE = 32  # the number of names from which the fraction of matches is estimated
_BUCKET = 32  # an allowance for the keys beyond COUNT in a page of SCAN, which consists of whole hash buckets

_TOO_MUCH_WORK = (
    "its bulk commands, such as KEYS and SCAN, would go through too much data in one step: send them outside "
    f"MULTI (in redis-py, with transaction=False), or at most {FEW_BULK} in a transaction"
)
_SLOW_PATTERN = (
    f"a part of a pattern that is between two * and contains ? or [] may match at most {MOST_EFFORT} bytes, "
    "because some keys or channels are very long: shorten that part"
)


def depends_on_data(connection: Connection, command: Command, arguments: Arguments) -> bool:
    """Return whether the node must estimate the command's cost on its data before it accepts the command.

    A command inside a transaction is checked only when EXEC arrives."""
    queue = connection.queue
    if queue is None:
        return _has_slow_pattern(_inner_arguments(command, arguments))
    return command.name == b"EXEC" and _needs_estimate(queue)


def _inner_arguments(command: Command, arguments: Arguments) -> Arguments:
    """Return the command inside a wrapper, or any other command unchanged.

    Reach.COMMAND marks the two wrappers. `ONCE session seq COMMAND …` keeps a retry from running COMMAND
    again. `FLEET APPLY run COMMAND …` runs COMMAND only if the client holds the lease for changing followers.
    """
    return arguments[3:] if command.reach is Reach.COMMAND else arguments


def _needs_estimate(queue: Queue) -> bool:
    return queue.bulk > FEW_BULK or (queue.bulk > 0 and any(map(_has_slow_pattern, queue.all_commands())))


def why_not_run(connection: Connection, command: Command, arguments: Arguments) -> Error | None:
    """Check a single command outside MULTI. Return an error if it would stall the node, or else None.

    Only a slow pattern can cause that error. For a transaction, see why_not_executed()."""
    if connection.queue is not None or not depends_on_data(connection, command, arguments):
        return None

    reason = _why_too_costly(connection.server, [_inner_arguments(command, arguments)], 1)
    return Error(f"ERR {reason}") if reason else None


def why_not_executed(server: ServerState, queue: Queue) -> Error | None:
    """Check a whole transaction at EXEC. Return an error if it would stall the nodes, or else None."""
    if not _needs_estimate(queue):
        return None

    reason = _why_too_costly(server, queue.all_commands(), queue.bulk)
    return Error(f"EXECABORT Transaction discarded because of: {reason}") if reason else None


def _why_too_costly(server: ServerState, commands: list[Arguments], bulk_count: int) -> str:
    """Return the reason why the commands exceed BUDGET_US, or "" if they do not.

    `bulk_count` is the number of bulk commands among them. Above FEW_BULK, each bulk command counts with its
    full cost. Otherwise only the matching of slow patterns against long names counts."""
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
    """Yield each command's record from commands.py together with its arguments. Skip invalid commands."""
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
        # The effort never exceeds the pattern's length, so a short pattern need not be compiled.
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
        # `calls` is set only for the scripts, `EVAL script numkeys …` and EVALSHA. Every argument after
        # `numkeys` is counted as a key.
        if command.on is KeyValue or command.calls is not None:
            keys = command.keys_in(arguments) if command.calls is None else arguments[3:]
            self._new_keys.update((key, None) for key in keys if key not in self._kv.values)
            self._longest_new_key = max([self._longest_new_key, *keys], key=len)
        else:
            self._new_rows += max(1, len(arguments) // 4)
            if command.container == b"FOLLOWER":
                self._new_followers += 1

    def rows(self, existing: int, limit: float = float("inf")) -> float:
        """Return how many rows one command can reach in a table that has `existing` rows now.

        `limit` is the most rows that the command handles in one call."""
        return min(existing + self._new_rows, limit)

    def followers(self, limit: float = float("inf")) -> float:
        """Return how many followers (scored services) a command reaches if it handles at most `limit`."""
        return min(len(self.ledger.followers.in_order) + self._new_followers, limit)

    def users(self) -> float:
        """Return the number of users in this node's users file plus the number of replicated users."""
        # `by_name` has the file's users. `replicated_in_force` has the users that ACL SETUSER has created, or
        # is None if the node has no users file and therefore ignores them.
        return self.rows(len(self.server.users.by_name) + len(self.server.users.replicated_in_force or ()))

    def matching(self, arguments: Arguments) -> float:
        """Return the microseconds that KEYS, SCAN or PUBSUB CHANNELS needs to match its pattern.

        Raise RefusedError for invalid arguments."""
        pattern = _pattern_in(arguments)
        glob = compile_glob(pattern)
        compile_us = 30 + 15 * pattern.count(b"*") + 2 * len(pattern)
        cost_us = 0.0 if is_prefix_pattern(pattern) else compile_us  # `prefix*` needs no regular expression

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
        """Return the microseconds for matching the pattern against the names longer than SHORT_NAME_BYTES.

        Raise RefusedError for invalid arguments."""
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

        # A valid cursor is a 64-bit number, which has at most 20 digits.
        if name == b"SCAN" and (cursor := arguments[1]).isdigit() and len(cursor) <= 20:
            _, count, _ = scan_options(arguments[2:])
            # Fetch the page that SCAN would return, if COUNT is below the number of keys and fetching takes
            # less than a tenth of the budget. Otherwise assume that SCAN examines all keys.
            if count < len(self._kv.values) + len(self._new_keys) and count * _NAME_US < BUDGET_US / 10:
                new_keys = [self._longest_new_key] * min(len(self._new_keys), count + _BUCKET)
                _, page = self._kv.index.page(int(cursor), count)
                return [page, new_keys]
        return [self._kv.values, self._new_keys]


def _default_cost(_data: _Data, _arguments: Arguments) -> float:
    """Return the cost of a bulk command that is missing from COSTS."""
    return BUDGET_US / FEW_BULK


def _count(argument: bytes, default: int, limit: int) -> int:
    """Return a count argument as a number of at most `limit`, or `default` if it is not a number."""
    return min(int(argument[:20]), limit) if argument.isdigit() else default


def _follower_list(data: _Data, arguments: Arguments) -> float:
    """Return the cost of `FOLLOWER LIST cursor [COUNT n] [STATE state]`. The default COUNT is 100.

    With STATE, the command may examine up to MAX_EXAMINED followers to find those that it returns."""
    options = dict(zip(map(bytes.upper, arguments[3::2]), arguments[4::2], strict=False))
    returned = data.followers(_count(options.get(b"COUNT", b""), 100, MAX_EXAMINED))
    return 0.8 * returned + (0.1 * data.followers(MAX_EXAMINED) if b"STATE" in options else 0)


def _fleet_announce(data: _Data, arguments: Arguments) -> float:
    """Return the cost of `FLEET ANNOUNCE id from seconds reason [option ...]`, which schedules maintenance.

    With the option GROUP, the command searches the followers for a member of that group. This estimate adds
    the cost of that search for any option."""
    cost_us = 50 + data.rows(len(data.ledger.terms.windows))
    has_options = len(arguments) > 6
    if has_options:
        cost_us += 0.2 * data.followers()
    return cost_us


# The cost function of every bulk command that a transaction can contain. Most costs are the microseconds for
# one row, multiplied by the number of rows that one call can reach. The constants named MAX_… or …_A_PAGE are
# the commands' own limits on that number.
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
    # A payout is made in batches. One call of these three commands handles at most PIECE followers.
    b"REWARD DUE": lambda data, _: 2 * data.followers(PIECE),
    b"REWARD PAYOUT": lambda data, _: 10 * data.followers(PIECE),
    b"REWARD UNDO": lambda data, _: 10 * data.followers(PIECE),
    # `REWARD PAYOUTS [name]` returns one payout if it has a name, and otherwise a list.
    b"REWARD PAYOUTS": lambda data, arguments: (
        30 * data.rows(len(data.ledger.payouts), 1 if arguments[2:] else MAX_LISTED)
    ),
    b"REWARD UNPAID": lambda data, _: (
        3 * data.rows(len(data.ledger.own_claims.waiting_after(None, CLAIMS_A_PAGE)), CLAIMS_A_PAGE)
    ),
    b"FLEET ANNOUNCE": _fleet_announce,
    b"FLEET WINDOWS": lambda data, _: 10 * data.rows(len(data.ledger.terms.windows)),
    # `FLEET EXCUSE id from until reason [FOLLOWER name | GROUP text]` turns past downtime into maintenance.
    # With FOLLOWER, it changes one follower. Otherwise one call changes at most about 100 followers, so 120
    # is on the safe side. The 100 is _PIECE divided by _CHANGE in ledger/money/excuse_commands.py.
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
