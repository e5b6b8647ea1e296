"""The replicated state machine, which holds the keys, the ledger, the sessions and the users.

The ledger has the services that the cluster scores (followers), their points and their pay. A session stores
the replies to recent commands, so that a retry is not executed twice. `Machine.rules` is the rules version,
the version of the machine's behavior that all members apply (runtime/rules.py). Commands whose names begin
with "~" are internal: only nodes send them.

The state changes only by applying log entries in order. The machine is deterministic: the same entries give
the same state and the same replies on every node (paper section 2). The time is the leader's timestamp inside
the entry, never this node's clock. This module stores nothing on disk, so a restarted node applies its log
again.

A logged command with invalid arguments gets an Error reply, which is the same on every node. It must not
raise an exception, because that entry would stop every node permanently. Applying raises only for an entry
that is out of order or that this release cannot understand, because the node would diverge if it continued.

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
from super_node.ledger.enrollment import (  # noqa: F401
    acts,
    audit_commands,
    owner_commands,
    request_commands,
    roster,
    services,
)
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
    own_ids,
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
from super_node.machine.prerelease_marks import PrereleaseError, has_prerelease_policy
from super_node.machine.revocations import (
    complete_revocations,
    end_owner_logins,
    end_service_logins,
    remember_deleted_owners,
)
from super_node.machine.sessions import fingerprint, session_and_number, session_names
from super_node.machine.strings import MAX_VALUE_BYTES, KeyValue
from super_node.machine.transactions import decode_transaction
from super_node.machine.users import CHANGED, UserTable
from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.version import OtherReleaseError
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING, Rules
from super_node.security.rights import mark_of

# A command's function, its minimum arity, its maximum arity, and whether it writes.
_Row = tuple[Callable[[Arguments], Reply], int, int, bool]
_Table = dict[bytes, _Row]  # by the command's name, in upper case and in lower case

# A digest is a hash of the state. Up to these limits, computing it in this process takes no longer than
# forking a child for it (is_small). The weight is the number of rows in all of the state's tables, plus
# _LEDGER_ROW_WEIGHT for each follower and for each claim, which is a follower's request to redeem points.
SMALL_WEIGHT = 10_000
SMALL_BYTES = 1 << 20
_LEDGER_ROW_WEIGHT = 10

# The replies inside one transaction may total MAX_VALUE_BYTES plus this much. See run_inside().
_SMALL_REPLIES_BYTES = 1 << 20
_LEFT_OUT = Error("ERR the command was carried out, but with its answer that of all would be too large")


class UnknownCommandError(Exception):
    """A command is unknown, perhaps because it is from a newer release, or is not allowed in its context.

    This is fatal: the node must stop."""


class Machine(ReplicatedMachine):
    """Applies log entries and serves reads.

    `kv`, `ledger`, `sessions` and `users` are the replicated state. `cluster_name` is part of the digest.
    The inherited `newest_rules` is the newest rules version that this release supports. Only tests change it.
    """

    def __init__(self, cluster_name: str) -> None:
        super().__init__()
        self.newest_rules = NEWEST
        self.oldest_rules = OLDEST_RUNNING
        self.cluster_name = cluster_name
        self.kv = KeyValue()
        self.ledger = Ledger()
        self.users = UserTable()
        self._actor = UNNAMED  # the user who sent the command that is being executed
        self._bind()

    def _bind(self) -> None:
        """Build the tables of commands, binding each command's function to the state that it works on."""
        self._logged: _Table = {}  # the commands that a log entry may contain
        self._nested: _Table = {}  # the commands allowed inside MULTI, and inside ONCE (see once() below)
        self._reads: _Table = {}  # the commands that read() accepts
        for name, description in (*COMMANDS.items(), *INTERNAL.items()):
            if description.kind is not READ and description.kind is not WRITE:
                continue

            function: Callable[[Arguments], Reply]
            if description.on is Ledger:
                function = partial(self._with_ledger, description)
            elif description.on is UserTable:
                function = partial(self._with_users, description)
            elif description.on is Directory:
                function = partial(self._with_directory, description)
            else:
                function = MethodType(description.function, self.kv if description.on is KeyValue else self)

            writes = description.kind is WRITE
            row = (function, description.fewest, description.most, writes)
            for spelling in (name, name.lower()):
                if description.nested:
                    self._nested[spelling] = row
                if description.nested or writes:  # a read may be logged only if MULTI accepts it
                    self._logged[spelling] = row
                if not writes:
                    self._reads[spelling] = row

    def context(self) -> Context:
        """Return the ledger's view of the entry that is being applied."""
        return Context(self.applied_index, self.applied_term, self.kv.at_ms, self.rules, self._actor)

    def _with_ledger(self, description: Command, arguments: Arguments) -> Reply:
        """Execute a command of the ledger.

        An owner is the person who is paid for a follower. Owners may name only their own followers."""
        self.ledger.events.worked_on += 1  # server/application.py estimates the entry's work from this count
        # These commands fail once another cluster, restored from this cluster's backup, has taken over.
        if description.name in REFUSED_COMMANDS:
            self.ledger.lineage.require_not_superseded()
        # Reach.FOLLOWER marks the commands about one follower, such as `FOLLOWER INFO name`.
        if self._actor is not UNNAMED and self._actor.owner and description.reach is Reach.FOLLOWER:
            follower_id = arguments[2]
            owner_commands.require_own(self.ledger, self._actor.owner, follower_id)

        reply: Reply = description.function(self.ledger, self.context(), arguments)
        if self.ledger.events.transferred:
            end_service_logins(self.directory())
        if self.ledger.events.removed_owners:
            end_owner_logins(self.directory())
        return reply

    def _with_users(self, description: Command, arguments: Arguments) -> Reply:
        """Execute ACL SETUSER or ACL DELUSER, and record its changes in the audit trail."""
        lines = self.users.lines
        raw_names = arguments[2:3] if description.name == b"ACL SETUSER" else arguments[2:]
        before = {name: lines.get(name) for name in (raw_name.decode("latin-1") for raw_name in raw_names)}

        reply: Reply = description.function(self.users, arguments)
        for name, line in before.items():
            self.directory().note_change(name, line)
        return reply

    def directory(self) -> Directory:
        """Return the state that the commands of machine/logins.py work on."""
        return Directory(self.ledger, self.users, self.context())

    def _with_directory(self, description: Command, arguments: Arguments) -> Reply:
        directory = self.directory()
        reply: Reply = description.function(directory, directory.context, arguments)
        return reply

    def run_as(self, arguments: Arguments, *, logged: bool) -> Reply:
        """Execute the command inside `~BY user role COMMAND …` or ~FOR as that user.

        `logged` is True for ~BY, which is in the log. The role has the prefix IN_BROWSER if the command comes
        from a web page."""
        user = arguments[1].decode("latin-1")
        role = arguments[2].decode("latin-1")
        self._actor = Actor(user, role.removeprefix(IN_BROWSER), role.startswith(IN_BROWSER))
        try:
            return self._execute(self._logged if logged else self._reads, arguments[3:])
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

    def begin_entry(self, index: int, at_ms: int, commands: list[Arguments]) -> None:
        """Advance the log time, and remove the keys that have expired. PrereleaseError is fatal."""
        # Refuse a log from before release 0.1.0. Such a log is recognized by the format of its reward policy
        # (the settings for scoring), so the check is needed only until the first policy has been applied.
        if self.ledger.policy is None and has_prerelease_policy(commands):
            raise PrereleaseError(f"entry {index} of this cluster's log")
        self.kv.advance(at_ms, index)

    def apply_command(self, command: Arguments, wants_reply: bool) -> Reply:
        """Execute a command of an entry. Raise UnknownCommandError, which is fatal, if that is impossible."""
        # SET key value is the most frequent write, so it skips the table.
        if len(command) == 3 and command[0] == b"SET":
            self.kv.put_persistent(command[1], command[2])
            return OK
        return self._execute(self._logged, command, skips_reads=not wants_reply)

    def apply_forwarded(self, commands: list[Arguments]) -> list[Reply]:
        """Execute the commands that another node has forwarded to the leader."""
        return self.run_inside(commands, forwarded=True)

    def _find(self, table: _Table, arguments: Arguments) -> _Row:
        """Return the row of a subcommand, or of a command in mixed case.

        Raise UnknownCommandError if the table has no such command."""
        name = arguments[0].upper()
        if name in CONTAINERS and len(arguments) > 1:
            name += b" " + arguments[1].upper()

        row = table.get(name)
        if row is None:
            shown = b" ".join(arguments[:2])[:64]
            raise UnknownCommandError(
                f"{shown!r} cannot stand where it does, after entry {self.applied_index}"
            )
        return row

    # --- Reading ---

    def read(self, arguments: Arguments, now_ms: int) -> Reply:
        """Return the reply to a read of the applied state, hiding the keys that have expired by `now_ms`.

        Raise UnknownCommandError if the command is not a read, which is a bug in the caller.
        """
        self.kv.reader_ms = now_ms
        return self._execute(self._reads, arguments)

    def may_touch_expired(self, arguments: Arguments, now_ms: int) -> bool:
        """Return whether this read may touch a key that has expired by `now_ms` but has not been removed."""
        kv = self.kv
        kv.reader_ms = now_ms
        if not kv.hides_any():
            return False

        description = lookup(arguments)
        if not isinstance(description, Command) or description.on is not KeyValue:
            return False
        # A command that names no key, such as KEYS or DBSIZE, may touch any key.
        return description.keys == NO_KEY or any(kv.hides(key) for key in arguments[1:])

    def _execute(self, table: _Table, arguments: Arguments, *, skips_reads: bool = False) -> Reply:
        function, min_arity, max_arity, writes = table.get(arguments[0]) or self._find(table, arguments)
        if skips_reads and not writes:
            return None
        if not min_arity <= len(arguments) <= max_arity:
            return _wrong_use(arguments)
        try:
            return function(arguments)
        except RefusedError as refused:
            return refused.error

    def run_inside(self, commands: list[Arguments], forwarded: bool = False) -> list[Reply]:
        """Execute the commands inside another command, and return their replies.

        If `forwarded` is set, accept every command that a log entry may contain, not only nestable commands.

        The replies become one reply, which every node builds and may store in a session. A reply that would
        make the total too large is replaced with an error. Without that limit, a transaction that reads a
        large value many times would exhaust the memory of all nodes, and again when they replay their logs.
        """
        table = self._logged if forwarded else self._nested
        replies: list[Reply] = []
        room = MAX_VALUE_BYTES + _SMALL_REPLIES_BYTES
        for arguments in commands:
            reply = self._execute(table, arguments)
            size = size_of(reply)
            if size > room:
                reply = _LEFT_OUT
            else:
                room -= size
            replies.append(reply)
        return replies

    def next_expiry_ms(self) -> int | None:
        """Return the earliest expiry time in ms since the epoch, or None if no key expires.

        The leader proposes ~EXPIRE at that time."""
        return self.kv.expiry.next_ms()

    def digest(self) -> str:
        """Return the digest, which is the SHA-256 of all replicated state, in hex.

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

        The old ledger is dropped together with any events in it that have not been published yet."""
        assert isinstance(other, Machine)
        super().become(other)
        self.kv = other.kv
        self.ledger = other.ledger
        self.users = other.users

        # The functions in `other`'s command tables refer back to `other`. These cycles would keep `other`
        # alive, and with it the state above, even after a later snapshot has replaced that state.
        other._logged = {}
        other._nested = {}
        other._reads = {}

        self._bind()


def _wrong_use(arguments: Arguments) -> Error:
    """Return the error for a command with the wrong number of arguments."""
    error = lookup(arguments)
    assert isinstance(error, Error)  # lookup checks the same arity as the machine's tables
    return error


# --- Commands that contain other commands. machine/sessions.py explains the sessions of ONCE ---


def _check_once(arguments: Arguments) -> Error | None:
    """Return the error if `ONCE session seq COMMAND ...` must not be logged, or else None."""
    try:
        session_and_number(arguments)
    except RefusedError as refused:
        return refused.error

    inner = lookup(arguments[3:])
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
def once(machine: Machine, arguments: Arguments) -> Reply:
    """Execute the inner command and store its reply. For a retry, return the stored reply instead."""
    session, number = session_and_number(arguments)
    inner = arguments[3:]
    inner_fingerprint = fingerprint(inner)  # a hash, to detect a number that is reused for another command
    now_ms = machine.at_ms
    names = [session]
    if machine.rules >= Rules.SHARED_SESSIONS:  # a session of the user `default` can have two names
        spelling = arguments[0]
        session, names = session_names(machine.sessions, spelling, session)

    for name in names:
        stored_replies = machine.sessions.recall(name, number, inner_fingerprint, now_ms)
        if stored_replies is not None:
            return stored_replies[0]

    (reply,) = machine.run_inside([inner])
    machine.sessions.keep(session, number, inner_fingerprint, reply, now_ms)
    return reply


_scripting = partial(command, on=Machine, arity=(3, ANY), calls=script_table.calls, group="scripting")


@_scripting("EVAL script numkeys [key ...] [arg ...]", WRITE, help="Runs a supported script")
@_scripting("EVALSHA sha1 numkeys [key ...] [arg ...]", WRITE, help="Runs a supported script by its SHA-1")
def evaluate(machine: Machine, arguments: Arguments) -> Reply:
    return script_table.run(machine.kv, machine.rules, arguments)


_internal = partial(command, on=Machine, group="internal")


@_internal("~EXEC", WRITE, arity=2, help="Carries out a transaction")
def execute(machine: Machine, arguments: Arguments) -> Reply:
    """Execute the transaction in `~EXEC data`. Return null, and execute nothing, if a watched key changed."""
    transaction = decode_transaction(arguments[1])
    last_change = machine.kv.versions.last_change
    if any(last_change(key) > watched_index for key, watched_index in transaction.watched):
        return None
    return machine.run_inside(transaction.commands)


@_internal(
    "~AS",
    WRITE,
    arity=(4, ANY),
    help="Carries out a command of one of the cluster's users",
)
def as_user(machine: Machine, arguments: Arguments) -> Reply:
    """Execute `~AS name mark COMMAND ...`, where `mark` is a hash of the user's ACL rules.

    The node that checked the user's permissions may have lagged behind the log. So the command is executed
    only if the user's rules still have that hash."""
    name = arguments[1].decode("latin-1")
    mark = arguments[2]
    if mark_of(machine.users.lines.get(name, "")) != mark:
        return CHANGED
    # `forwarded` accepts every command that a log entry may contain, such as ~EXEC.
    return machine.run_inside([arguments[3:]], forwarded=True)[0]


@_internal("~BY user role", WRITE, arity=(4, ANY), help="Carries out a user's command")
def by_user(machine: Machine, arguments: Arguments) -> Reply:
    """Execute `~BY user role COMMAND ...`, which names the command's user for the ledger.

    ~FOR does the same for a read outside the log. See clients/attribution.py."""
    return machine.run_as(arguments, logged=True)


@_internal("~FOR user role", READ, arity=(4, ANY), help="Answers a user's read")
def for_user(machine: Machine, arguments: Arguments) -> Reply:
    return machine.run_as(arguments, logged=False)


# --- Commands on the whole state ---


@_internal("~VERSION", READ, arity=1, help="Answers the index that a key watched now must not change after")
def version(machine: Machine, _arguments: Arguments) -> Reply:
    return machine.applied_index


@_internal("~EXPIRE", WRITE, arity=1, help="Lets due keys go, as the beginning of every entry does")
def expire_due(_machine: Machine, _arguments: Arguments) -> Reply:
    """Do nothing. Applying the entry has already advanced the log time and removed the expired keys."""
    return OK


@_internal("~RULES", WRITE, arity=2, help="From here on the rules of this version judge: runtime/rules.py")
def raise_rules(machine: Machine, arguments: Arguments) -> Reply:
    """Execute `~RULES version`, which activates a rules version (runtime/rules.py).

    The command is idempotent, because two leaders may propose the same version. Raise OtherReleaseError,
    which is fatal, if this release does not support the version."""
    version = int(arguments[1])
    if version > machine.newest_rules:
        raise OtherReleaseError(
            f"entry {machine.applied_index}: the cluster judges by version {version} of the rules from here "
            f"on, this release knows 1 to {machine.newest_rules}. Nothing was changed: install the release "
            "that the other nodes run"
        )

    activate_rules(machine, version)
    return OK


def activate_rules(machine: Machine, version: int) -> None:
    """Activate a rules version unless a newer version is active, and migrate the state to that version.

    `before < Rules.X <= version` means that this call turns on the feature X. runtime/rules.py describes each
    feature. Version n belongs to release 0.n.0, and an upgrade can skip versions."""
    before = machine.rules
    machine.rules = max(before, version)

    if before < Rules.BOOKS <= version:
        booking.catch_up(machine.ledger, machine.context())  # enters the earlier payouts into the accounts
    # From version 9 directly to 11 or later. Nothing reads this mark, but it is stored and in the digest.
    if before == Rules.OWNERS and version >= Rules.OWN_COLUMNS:
        machine.ledger.followers_of_0_9 = len(machine.ledger.followers.in_order)
    # Record the time of the upgrade to version 11 or later. `before` must be above FIRST, because a new
    # cluster also starts at FIRST and then activates the newest version.
    if Rules.FIRST < before < Rules.UPGRADE_TIME <= version:
        machine.ledger.upgraded_at = machine.context().at_ms
        machine.ledger.pushes.ingress = Ingress(may_be_unreachable=True)
    if before < Rules.LOGINS <= version:
        remember_deleted_owners(machine.directory())
    if before < Rules.LASTING_REVOCATIONS <= version:
        complete_revocations(machine.directory())
    if before < Rules.FORMER_DOMAINS <= version:
        catch_up_with_url(machine.ledger, machine.context().at_ms)
    # From version 11 or earlier directly to 13 or later. Nothing reads this mark either.
    if Rules.FIRST < before < Rules.NOTICE_DETAILS and version >= Rules.WEBHOOK_TITLES:
        machine.ledger.keeps_titles_of_0_11 = True
    if before < Rules.ONLY_OWN_IDS <= version:
        own_ids.switch(machine.ledger, machine.context().at_ms)
    if before < Rules.OUTSIDE_EDITS <= version:
        machine.ledger.edits.catch_up(machine.ledger.audit_trail.entries)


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
def digest(machine: Machine, _arguments: Arguments) -> Reply:
    return [machine.applied_index, machine.digest()]
