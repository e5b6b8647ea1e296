"""The replicated state machine, which holds the keys, the ledger, the sessions and the users.

The state changes only by applying log entries in order. The machine is deterministic: the same entries give
the same state and the same replies on every node (paper section 2). The time is the leader's timestamp inside
the entry, never this node's clock. This module stores nothing on disk, so a restarted node applies its log
again.

A logged command with invalid arguments gets an Error reply, which is the same on every node. It must not
raise an exception, because that entry would stop every node permanently. The machine raises only for an entry
that this release cannot understand, because the node would diverge if it continued.

Only the worker, the thread that runs the Raft loop, may call the machine's methods.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from types import MethodType

from super_node.commands import (
    ANY,
    COMMANDS,
    CONTAINERS,
    INTERNAL,
    NO_KEY,
    OK,
    READ,
    WRITE,
    Arguments,
    Command,
    Error,
    Reach,
    RefusedError,
    Reply,
    command,
    lookup,
    size_of,
)
from super_node.ledger import lineage_commands, node_invitation_commands, projection, settings_commands, sites  # noqa: F401
from super_node.ledger.enrollment import audit_commands, owner_commands, request_commands, roster, services  # noqa: F401
from super_node.ledger.lineage import REFUSED_COMMANDS
from super_node.ledger.measurement import away  # noqa: F401
from super_node.ledger.measurement.push_commands import catch_up_with_url
from super_node.ledger.measurement.pushes import Ingress
from super_node.ledger.money import (  # noqa: F401
    bank_commands,
    book_queries,
    booking,
    correction_queries,
    excuse_commands,
    period_payouts,
    plan_commands,
    preview_commands,
    withdrawal_commands,
)
from super_node.ledger.notification import (  # noqa: F401
    announcement_commands,
    message_facts,
    notice_commands,
    pay_warning_commands,
    work_facts,
)
from super_node.ledger.points import own_claims, payouts  # noqa: F401
from super_node.ledger.state import IN_BROWSER, UNNAMED, Actor, Context, Ledger
from super_node.ledger.state import InvariantError as InvariantError  # Machine.digest raises it
from super_node.ledger.turns import interval_commands, self_reports  # noqa: F401
from super_node.ledger.views import pages  # noqa: F401
from super_node.machine import keyspace, leaving, script_table, snapshot, staff  # noqa: F401  # register commands
from super_node.machine.logins import Directory
from super_node.machine.prerelease_marks import PrereleaseError, wrote_commands
from super_node.machine.revocations import complete_revocations, remember_deleted_owners
from super_node.machine.sessions import fingerprint, session_and_number, session_names
from super_node.machine.strings import LONGEST_VALUE, KeyValue
from super_node.machine.transactions import decode_transaction
from super_node.machine.users import CHANGED, UserTable
from super_node.raft.application import ReplicatedMachine
from super_node.runtime.rules import OtherReleaseError, Rules
from super_node.security.rights import mark_of

# A command's function, its minimum arity, its maximum arity, and whether it writes.
_Row = tuple[Callable[[Arguments], Reply], int, int, bool]
_Rows = dict[bytes, _Row]

# Up to these limits, computing a digest takes no longer than forking a child to compute it. See is_small().
SMALL_WEIGHT = 10_000
SMALL_BYTES = 1 << 20
_LEDGER_ROW_WEIGHT = 10

_SMALL_ANSWERS_BYTES = 1 << 20  # what fits beside the largest value
_LEFT_OUT = Error("ERR the command was carried out, but with its answer that of all would be too large")


class MachineError(Exception):
    """The machine was given an entry or a read that it cannot execute. This is fatal: the node must stop."""


class OutOfOrderError(MachineError):
    """An entry's index does not follow the index of the last applied entry."""


class UnknownCommandError(MachineError):
    """A command is unknown, perhaps because it is from a newer release, or is not allowed in its context."""


class Machine(ReplicatedMachine):
    """Applies log entries and serves reads.

    `kv`, `ledger`, `sessions` and `users` are the replicated state. `cluster_name` is part of the digest.
    Only tests change the inherited `newest_rules`.
    """

    def __init__(self, cluster_name: str) -> None:
        super().__init__()
        self.cluster_name = cluster_name
        self.kv = KeyValue()
        self.ledger = Ledger()
        self.users = UserTable()
        self._actor = UNNAMED  # the user who sent the command that is being executed
        self._bind()

    def _bind(self) -> None:
        """Finds the commands that the machine carries out, and ties each to the state that it works on."""
        self._logged: _Rows = {}  # may stand in an entry
        self._inner: _Rows = {}  # may stand inside another command
        self._reads: _Rows = {}  # may be read
        for name, each in (*COMMANDS.items(), *INTERNAL.items()):
            if each.kind is not READ and each.kind is not WRITE:
                continue

            function: Callable[[Arguments], Reply]
            if each.on is Ledger:
                function = partial(self._with_ledger, each)
            elif each.on is UserTable:
                function = partial(self._with_users, each)
            elif each.on is Directory:
                function = partial(self._with_directory, each)
            else:
                function = MethodType(each.function, self.kv if each.on is KeyValue else self)

            writes = each.kind is WRITE
            row = (function, each.fewest, each.most, writes)
            for spelling in (name, name.lower()):
                if each.nested:
                    self._inner[spelling] = row
                if each.nested or writes:
                    self._logged[spelling] = row
                if not writes:
                    self._reads[spelling] = row

    def context(self) -> Context:
        """Return the ledger's view of the entry that is being applied."""
        return Context(self.applied_index, self.applied_term, self.kv.at_ms, self.rules, self._actor)

    def _with_ledger(self, found: Command, words: Arguments) -> Reply:
        """Execute a command of the ledger. An owner's login may name only the owner's own followers."""
        self.ledger.events.worked_on += 1
        if found.name in REFUSED_COMMANDS:
            self.ledger.lineage.require_not_superseded()
        if self._actor is not UNNAMED and self._actor.owner and found.reach is Reach.FOLLOWER:
            owner_commands.require_own(self.ledger, self._actor.owner, words[2])
        reply: Reply = found.function(self.ledger, self.context(), words)
        return reply

    def _with_users(self, found: Command, words: Arguments) -> Reply:
        """Execute ACL SETUSER or ACL DELUSER, and record its changes in the audit trail."""
        lines, names = self.users.lines, words[2:3] if found.name == b"ACL SETUSER" else words[2:]
        before = {name: lines.get(name) for name in (each.decode("latin-1") for each in names)}
        reply: Reply = found.function(self.users, words)
        for name, line in before.items():
            self.directory().note_change(name, line)
        return reply

    def directory(self) -> Directory:
        """Return the state that the commands of machine/logins.py work on."""
        return Directory(self.ledger, self.users, self.context())

    def _with_directory(self, found: Command, words: Arguments) -> Reply:
        directory = self.directory()
        reply: Reply = found.function(directory, directory.context, words)
        return reply

    def run_as(self, words: Arguments, *, logged: bool) -> Reply:
        """Execute the command inside ~BY or ~FOR as the user that the wrapper names."""
        user, role = words[1].decode("latin-1"), words[2].decode("latin-1")
        self._actor = Actor(user, role.removeprefix(IN_BROWSER), role.startswith(IN_BROWSER))
        try:
            return self._carry_out(self._logged if logged else self._reads, words[3:])
        finally:
            self._actor = UNNAMED

    @property
    def rows(self) -> int:
        """The number of keys plus the number of followers (scored services). Any thread may read it."""
        return len(self.kv.values) + len(self.ledger.followers.in_order)

    @property
    def at_ms(self) -> int:
        """The log time, which is the latest applied timestamp, in ms since the epoch."""
        return self.kv.at_ms

    # --- Applying ---

    def apply_commands(
        self, index: int, term: int, at_ms: int, commands: list[Arguments], want_replies: bool = True
    ) -> list[Reply]:
        """Apply the next entry, and return one reply for each command. `at_ms` is the leader's timestamp.

        If `want_replies` is False, skip the reads and return []. Raise OutOfOrderError, UnknownCommandError
        or PrereleaseError, which are all fatal.
        """
        # Only the first reward policy in the log is checked for data from before release 0.1.0.
        if self.ledger.policy is None and wrote_commands(commands):
            raise PrereleaseError(f"entry {index} of this cluster's log")
        if index != self.applied_index + 1:
            raise OutOfOrderError(f"entry {index} after entry {self.applied_index}")

        self.applied_index = index
        self.applied_term = term
        self.kv.advance(at_ms, index)

        rows = self._logged
        replies: list[Reply] = []
        for words in commands:
            if len(words) == 3 and words[0] == b"SET":  # the most frequent write skips the table
                self.kv.put_for_good(words[1], words[2])
                replies.append(OK)
                continue
            function, fewest, most, writes = rows.get(words[0]) or self._find(rows, words)
            if writes or want_replies:
                if fewest <= len(words) <= most:
                    try:
                        replies.append(function(words))
                    except RefusedError as refused:
                        replies.append(refused.error)
                else:
                    replies.append(_wrong_use(words))
        return replies if want_replies else []

    def _find(self, rows: _Rows, words: Arguments) -> _Row:
        """Return the row of a subcommand, or of a command in mixed case. Raise UnknownCommandError."""
        name = words[0].upper()
        if name in CONTAINERS and len(words) > 1:
            name += b" " + words[1].upper()

        row = rows.get(name)
        if row is None:
            shown = b" ".join(words[:2])[:64]
            raise UnknownCommandError(
                f"{shown!r} cannot stand where it does, after entry {self.applied_index}"
            )
        return row

    # --- Reading ---

    def read(self, words: Arguments, now_ms: int) -> Reply:
        """Return the reply to a read of the applied state, hiding the keys that have expired by `now_ms`.

        Raise UnknownCommandError if the command is not a read, which is a bug in the caller.
        """
        self.kv.reader_ms = now_ms
        return self._carry_out(self._reads, words)

    def meets_expired(self, words: Arguments, now_ms: int) -> bool:
        """Return whether this read may touch a key that has expired by `now_ms` but has not been removed."""
        kv = self.kv
        kv.reader_ms = now_ms
        if not kv.hides_any():
            return False

        found = lookup(words)
        if not isinstance(found, Command) or found.on is not KeyValue:
            return False
        return found.keys == NO_KEY or any(kv.hides(key) for key in words[1:])

    def _carry_out(self, rows: _Rows, words: Arguments) -> Reply:
        function, fewest, most, _ = rows.get(words[0]) or self._find(rows, words)
        if not fewest <= len(words) <= most:
            return _wrong_use(words)
        try:
            return function(words)
        except RefusedError as refused:
            return refused.error

    def run_inside(self, commands: list[Arguments], forwarded: bool = False) -> list[Reply]:
        """Execute the commands inside another command, and return their replies.

        If `forwarded` is set, accept every command that a log entry may contain, not only nestable commands.

        The replies become one reply, which every node builds and may store in a session. A reply that would
        make the total too large is replaced with an error. Otherwise, a transaction that reads a large value
        many times would crash all nodes, and crash them again after every restart.
        """
        rows = self._logged if forwarded else self._inner
        replies: list[Reply] = []
        room = LONGEST_VALUE + _SMALL_ANSWERS_BYTES
        for words in commands:
            reply = self._carry_out(rows, words)
            size = size_of(reply)
            if size > room:
                reply = _LEFT_OUT
            else:
                room -= size
            replies.append(reply)
        return replies

    def run_forwarded(self, commands: list[Arguments]) -> list[Reply]:
        """Execute the commands inside ~ONCE, which another node has forwarded."""
        return self.run_inside(commands, forwarded=True)

    def next_expiry_ms(self) -> int | None:
        """Return the earliest expiry time in ms since the epoch, or None if no key expires.

        The leader proposes ~EXPIRE at that time."""
        return self.kv.expiry.next_ms()

    def digest(self) -> str:
        """Return the SHA-256 of all replicated state, in hex.

        The digest is equal on all nodes that have applied the same entries. Raise InvariantError if the
        ledger is inconsistent."""
        return snapshot.digest(self)

    def is_small(self) -> bool:
        """Return whether digest() takes less time than a fork."""
        ledger_rows = len(self.ledger.followers.in_order) + len(self.ledger.claims)
        if snapshot.row_count(self) + _LEDGER_ROW_WEIGHT * ledger_rows > SMALL_WEIGHT:
            return False

        value_bytes = sum(map(len, self.kv.values.values()))
        return self.sessions.taken_bytes + self.ledger.outbox.bytes + value_bytes <= SMALL_BYTES

    def summary(self) -> str:
        """Describe the state's size for a log message."""
        return f"{len(self.kv.values)} keys"

    # --- Snapshots ---

    def dump(self, on_progress: snapshot.Progress | None = None) -> Iterator[bytes]:
        """Yield the complete state in chunks of at most 256 KiB, in the format of machine/snapshot.py.

        The machine must not change until the last chunk. `on_progress` is called with the number of rows done
        and the total number of rows."""
        return snapshot.dump(self, on_progress)

    @classmethod
    def load(
        cls, cluster_name: str, chunks: Iterable[bytes], on_progress: snapshot.Progress | None = None
    ) -> Machine:
        """Return a machine with the state that dump() has produced. The chunks may have any size.

        Raise SnapshotFormatError for invalid data. Exceptions from iterating over `chunks` propagate."""
        return snapshot.load(cls(cluster_name), chunks, on_progress)

    def become(self, other: ReplicatedMachine) -> None:
        """Take over the state of a freshly loaded machine, which must not be used afterwards.

        The ledger's events that have not been collected yet are lost with the old state."""
        assert isinstance(other, Machine)
        self.kv, self.ledger, self.sessions = other.kv, other.ledger, other.sessions
        self.users = other.users
        self.applied_index, self.applied_term = other.applied_index, other.applied_term
        self.rules = other.rules
        other._logged, other._inner, other._reads = {}, {}, {}  # their cycles would keep the state alive
        self.digest_due = False
        self._bind()


def _wrong_use(words: Arguments) -> Error:
    found = lookup(words)
    assert isinstance(found, Error)  # it judges by the same description
    return found


# --- Commands that contain other commands. machine/sessions.py explains the sessions of ONCE ---


def _check_once(words: Arguments) -> Error | None:
    """Return the error if `ONCE session seq COMMAND ...` must not be logged, or else None."""
    try:
        session_and_number(words)
    except RefusedError as refused:
        return refused.error

    inner = lookup(words[3:])
    if isinstance(inner, Error):
        return inner
    if inner.kind not in (READ, WRITE) or not inner.nested:
        return Error(f"ERR '{inner.shown_name}' cannot stand in ONCE: it takes a read or a write of the data")
    return None


@command(
    "ONCE session seq command [arg ...]",
    WRITE,
    on=Machine,
    arity=(4, ANY),
    check=_check_once,
    nested=False,
    reach=Reach.COMMAND,
    group="transactions",
    help="Runs a command at most once per session and sequence number",
)
def once(machine: Machine, words: Arguments) -> Reply:
    session, number = session_and_number(words)
    inner = words[3:]
    mark, now_ms = fingerprint(inner), machine.at_ms
    names = [session]
    if machine.rules >= Rules.SHARED_SESSIONS:
        session, names = session_names(machine.sessions, words[0], session)
    for name in names:
        first = machine.sessions.recall(name, number, mark, now_ms)
        if first is not None:
            return first[0]

    (reply,) = machine.run_inside([inner])
    machine.sessions.keep(session, number, mark, reply, now_ms)
    return reply


_scripting = partial(
    command, on=Machine, arity=(3, ANY), calls=script_table.calls, group="scripting", rules=Rules.SCRIPTS
)


@_scripting("EVAL script numkeys [key ...] [arg ...]", WRITE, help="Runs a supported script")
@_scripting("EVALSHA sha1 numkeys [key ...] [arg ...]", WRITE, help="Runs a supported script by its SHA-1")
def evaluate(machine: Machine, words: Arguments) -> Reply:
    return script_table.run(machine.kv, machine.rules, words)


_internal = partial(command, on=Machine, group="internal")


@_internal("~ONCE", WRITE, arity=4, help="Carries out what another node passes on for its clients")
def forwarded_once(machine: Machine, words: Arguments) -> Reply:
    """Execute `~ONCE session seq commands` at most once (raft/sessions.py).

    Return an array of all replies, or an error if nothing was executed."""
    return machine.sessions.apply_once(words, machine.at_ms, machine.run_forwarded)


@_internal("~EXEC", WRITE, arity=2, help="Carries out a transaction")
def execute(machine: Machine, words: Arguments) -> Reply:
    """Execute the transaction in `~EXEC data`. Return null, and execute nothing, if a watched key changed."""
    transaction = decode_transaction(words[1])
    last_change = machine.kv.versions.last_change
    if any(last_change(key) > seen for key, seen in transaction.watched):
        return None
    return machine.run_inside(transaction.commands)


@_internal(
    "~AS",
    WRITE,
    arity=(4, ANY),
    rules=Rules.CLUSTER_USERS,
    help="Carries out a command of one of the cluster's users",
)
def as_user(machine: Machine, words: Arguments) -> Reply:
    """Execute `~AS name mark COMMAND ...`, where `mark` is a hash of the user's ACL rules.

    The node that checked the user's permissions may have lagged behind the log. So the command is executed
    only if the user's rules still have that hash."""
    if mark_of(machine.users.lines.get(words[1].decode("latin-1"), "")) != words[2]:
        return CHANGED
    return machine.run_inside([words[3:]], forwarded=True)[0]


@_internal("~BY user role", WRITE, arity=(4, ANY), rules=Rules.OWNERS, help="Carries out a user's command")
def by_user(machine: Machine, words: Arguments) -> Reply:
    """Execute `~BY user role COMMAND ...`. See clients/attribution.py."""
    return machine.run_as(words, logged=True)


@_internal("~FOR user role", READ, arity=(4, ANY), rules=Rules.OWNERS, help="Answers a user's read")
def for_user(machine: Machine, words: Arguments) -> Reply:
    return machine.run_as(words, logged=False)


# --- Commands on the whole state ---


@_internal("~VERSION", READ, arity=1, help="Answers the index that a key watched now must not change after")
def version(machine: Machine, _words: Arguments) -> Reply:
    return machine.applied_index


@_internal("~EXPIRE", WRITE, arity=1, help="Lets due keys go, as the beginning of every entry does")
def expire_due(_machine: Machine, _words: Arguments) -> Reply:
    return OK


@_internal("~RULES", WRITE, arity=2, help="From here on the rules of this version judge: runtime/rules.py")
def raise_rules(machine: Machine, words: Arguments) -> Reply:
    """Execute `~RULES version`, which activates a rules version (runtime/rules.py).

    The command is idempotent, because two leaders may propose the same version. Raise OtherReleaseError,
    which is fatal, if this release does not support the version."""
    version = int(words[1])
    if version > machine.newest_rules:
        raise OtherReleaseError(
            f"entry {machine.applied_index}: the cluster judges by version {version} of the rules from here "
            f"on, this release knows 1 to {machine.newest_rules}. Nothing was changed: install the release "
            "that the other nodes run"
        )

    activate_rules(machine, version)
    return OK


def activate_rules(machine: Machine, version: int) -> None:
    """Activate a rules version unless a newer version is active, and migrate the state to that version."""
    before = machine.rules
    machine.rules = max(before, version)

    if before < Rules.BOOKS <= version:
        booking.catch_up(machine.ledger, machine.context())
    if before == Rules.OWNERS and version >= Rules.OWN_COLUMNS:
        machine.ledger.followers_of_0_9 = len(machine.ledger.followers.in_order)
    # A new cluster starts with the first version, so that step does not count as an upgrade.
    if Rules.FIRST < before < Rules.UPGRADE_TIME <= version:
        machine.ledger.upgraded_at = machine.context().at_ms
        machine.ledger.pushes.ingress = Ingress(may_be_unreachable=True)
    if before < Rules.LOGINS <= version:
        remember_deleted_owners(machine.directory())
    if before < Rules.LASTING_REVOCATIONS <= version:
        complete_revocations(machine.directory())
    if before < Rules.FORMER_DOMAINS <= version:
        catch_up_with_url(machine.ledger, machine.context().at_ms)
    if Rules.FIRST < before < Rules.NOTICE_DETAILS and version >= Rules.WEBHOOK_TITLES:
        machine.ledger.keeps_titles_of_0_11 = True


@_internal("~DIGEST", WRITE, arity=1, help="Has all members compare their digests after this entry")
def compare(machine: Machine, _words: Arguments) -> Reply:
    machine.digest_due = True
    return OK


@command(
    "RAFT DIGEST",
    READ,
    on=Machine,
    arity=2,
    slow=True,
    nested=False,
    admin=True,
    group="cluster",
    help="Returns the applied index and a hash of all replicated state",
)
def digest(machine: Machine, _words: Arguments) -> Reply:
    return [machine.applied_index, machine.digest()]
