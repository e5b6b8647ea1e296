"""Wraps a user's StateMachine in a ReplicatedMachine, and encodes its commands, results and state.

A user's command enters the log as `APPLY data`, where raft/values/codec.py encodes the data. The internal
command ~ONCE wraps it, and names a *session* (raft/application/sessions.py). The session stores the results,
so that a command which is sent again is not executed twice. The leader's own command `UPGRADE schema` puts a
schema into force (raft/machine/upgrades.py).

The machine does long work in steps (raft/worker/steps.py), and is *busy* until that work ends: an entry with
slow commands, the encoding of a large result or state, and the verification of restore(). The state changes
only through that work meanwhile.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial
from threading import current_thread, get_ident, main_thread
from typing import Final

import msgspec

from ..application.batch import BatchFormatError, decode_commands
from ..application.replicated import DIGEST, ONCE, ReplicatedMachine
from ..application.replies import OK, RefusedError, Reply
from ..application.sessions import Limits, SessionTable, batch_fingerprint
from ..calls.calls import threads_in_machine
from ..calls.requests import APPLY
from ..peers.frames import DECODE_ERRORS
from ..peers.messages import FIRST_SCHEMA, Schema
from ..state_machine import StateMachine, log_time_of
from ..storage.errors import NoSnapshotError, OutdatedMachineError, StorageError
from ..system.tasks import Task
from ..values import gradual, plain_state
from ..values.codec import Codec
from ..values.pace import TooLongError
from ..values.replies import place_of
from ..values.typed import UnreadableError
from ..worker.clock import Clock, SystemClock
from ..worker.steps import Steps, Work
from . import frozen
from .restore_check import check_restore
from .results import Results

log = logging.getLogger(__name__)

UPGRADE: Final = b"UPGRADE"
LONG_HOLD_S: Final = 1.0
_SERVE_ADVICE: Final = (
    "its state is so large that each snapshot makes its calls wait for more than a second. Run the node with "
    "`super-raft serve`, which takes snapshots in a child process"
)
_RESTART_FIX: Final = "Correct the machine, and start the node again; no data is lost"
# `forwarded_bytes` must never change, because the size of the stored results decides which session expires.
SESSION_LIMITS: Final = Limits(forwarded_bytes=8 << 20, overflow_bytes=256 << 20)


class AdaptedMachine(ReplicatedMachine):
    """The ReplicatedMachine for a user's StateMachine. Owned by the thread that runs the Raft loop.

    If `checks_restore` is true, each restore() is verified: snapshot() must then return the same state. With
    `may_fork`, a child encodes a large state, so the machine is not busy meanwhile."""

    def __init__(
        self,
        user_machine: StateMachine,
        codec: Codec | None = None,
        clock: Clock | None = None,
        *,
        checks_restore: bool = True,
        may_fork: bool = False,
    ) -> None:
        super().__init__(SessionTable(SESSION_LIMITS))
        self.schema = FIRST_SCHEMA  # the schema in force, which is a part of the replicated state
        self.entry_commands = 0  # how many commands the last entry has applied
        self.entry_result_bytes = 0  # the total size of those commands' results
        self._user_machine = user_machine
        self._codec = codec or Codec(type(user_machine))
        self._log_time = log_time_of(user_machine)
        self._checks_restore = checks_restore
        self._may_fork = may_fork
        self._results = Results(self._codec)
        self._clock = clock or SystemClock()
        self.steps = Steps(self._clock)
        self._at_ms = 0
        # A snapshot's header, its state for restore(), and its encoded state, until restore_loaded().
        self._loaded: tuple[frozen.MachineHeader, object, bytes] | None = None

    @property
    def at_ms(self) -> int:
        return self._at_ms

    def summary(self) -> str:
        return f"the state of {self._codec.name}"

    # --- long work ------------------------------------------------------------------------------------

    def _begin(self, work: Work) -> None:
        """Do the first step of the work. The machine must not be busy."""
        self.is_busy = True
        self.steps.add(work)
        self.continue_work()

    def continue_work(self) -> None:
        self.is_busy = self.steps.advance()

    def cancel_work(self) -> None:
        self.steps.cancel()

    # --- entries --------------------------------------------------------------------------------------

    def begin_entry(self, index: int, at_ms: int, commands: list[list[bytes]]) -> None:  # noqa: ARG002
        self._at_ms = max(self._at_ms, at_ms)
        self._log_time.at_ms = self._at_ms
        self.entry_commands = 0
        self.entry_result_bytes = 0

    def apply_commands(
        self,
        index: int,
        term: int,
        at_ms: int,
        commands: list[list[bytes]],
        want_replies: bool = True,  # noqa: ARG002 - the sessions store them in any case
    ) -> list[Reply]:
        self.move_to(index, term, at_ms, commands)
        replies: list[Reply] = []
        self._begin(self._apply_entry(commands, replies))
        return replies

    def _apply_entry(self, commands: list[list[bytes]], replies: list[Reply]) -> Work:
        for command in commands:
            if len(command) == 4 and command[0] == ONCE:
                yield from self._apply_batch(command[1], int(command[2]), command[3], replies)
                continue

            if command == [DIGEST]:
                self.digest_due = True
            elif (schema := schema_in(command)) is None:
                raise self._unknown_command_error(command)  # a user's command is always inside ~ONCE
            elif schema.covers(self.schema) and not self.schema.covers(schema):
                yield from self._upgrade(schema)  # unless another leader has proposed it too
            replies.append(OK)

    def _apply_batch(self, session: bytes, number: int, batch: bytes, replies: list[Reply]) -> Work:
        """Apply the commands inside ~ONCE, unless they are a resent copy. Add one reply for all of them."""
        fingerprint = batch_fingerprint(batch)
        try:
            stored = self.sessions.recall(session, number, fingerprint, self._at_ms)
        except RefusedError as refused:
            stored = (refused.error,)
        if stored is not None:
            replies.append(stored[0])
            return

        results: list[Reply] = []
        for command in decode_commands(batch):
            if self.entry_commands and self.steps.is_over():
                yield
            reply = self._apply_one(command)
            if isinstance(reply, Task):
                yield from self.steps.complete(reply)
                reply = reply.result()
            assert isinstance(reply, bytes)
            results.append(reply)
            self.entry_commands += 1
            self.entry_result_bytes += len(reply)
        self.sessions.keep(session, number, fingerprint, results, self._at_ms)
        replies.append(results)

    def _apply_one(self, command: list[bytes]) -> bytes | Task:
        """Apply `APPLY data`, and return the encoded reply, or a task that encodes it."""
        if not is_user_command(command):
            raise self._unknown_command_error(command)

        thread = get_ident()
        threads_in_machine.add(thread)
        try:
            result = self._user_machine.apply(self._codec.decode(command[1]))
        except UnreadableError as unreadable:  # the other nodes may read it, so it must not be skipped
            raise OutdatedMachineError(
                f"{self._codec.name} cannot read a command in entry {self.applied_index}: {unreadable}. "
                f"{_RESTART_FIX}"
            ) from unreadable
        except MemoryError as error:  # the others may apply the whole command, so this state must not be used
            raise MemoryError(
                f"MemoryError in entry {self.applied_index}. Start the node again with more memory, or with "
                "an apply() that needs less: it then applies that entry again"
            ) from error
        except BaseException as error:  # even SystemExit, which would otherwise stop every node
            if isinstance(error, KeyboardInterrupt) and current_thread() is main_thread():
                raise  # Ctrl-C during RaftNode.replay
            return self._results.of_error(error, self.applied_index)
        finally:
            threads_in_machine.discard(thread)
        return self._results.of_command(result, self.applied_index)

    def _unknown_command_error(self, command: list[bytes]) -> BatchFormatError:
        return BatchFormatError(f"entry {self.applied_index} has the unknown command {command[0][:40]!r}")

    def _upgrade(self, schema: Schema) -> Work:
        """Put the schema into force. Raise StorageError if the user's code lacks it, or fails."""
        self._codec.require(schema)
        previous = self.schema
        self.schema = Schema(schema.version, schema.names, schema.defaults | previous.defaults)
        log.info(
            "upgrade in entry %d: the machine has version %d, and %d new names in its types",
            self.applied_index, schema.version, len(schema.names - previous.names),
        )  # fmt: skip

        try:
            if self._codec.has_new_fields(previous):
                # Each node has filled the new fields since another entry, so all begin with the defaults now.
                old_state = gradual.parts_of(self._user_machine)
                task = Task("upgrade", partial(self._copy_state, self._call_snapshot(), previous))
                yield from self.steps.complete(task)
                _call(partial(self._user_machine.restore, task.result()))
                gradual.free_in_background(old_state)
            for version in range(previous.version + 1, schema.version + 1):
                _call(partial(self._user_machine.upgrade, version))
        except Exception as error:
            problem = f"the upgrade to version {schema.version} has failed in entry {self.applied_index}"
            raise StorageError(f"{problem}: {error!r} at {place_of(error)}. {_RESTART_FIX}") from error

    def _copy_state(self, state: object, only: Schema) -> object:
        parts = plain_state.decode(self._codec.encode_state(state))
        copy = self._codec.rebuild_state(parts, only)
        gradual.free(parts)
        return copy

    # --- queries --------------------------------------------------------------------------------------

    def query(self, question: bytes, max_bytes: int, deliver: Callable[[bytes], None]) -> None:
        """Pass the reply to deliver(). For a large result, the machine is busy until then."""
        thread = get_ident()
        threads_in_machine.add(thread)
        try:
            result = self._user_machine.query(self._codec.decode(question))
            reply = self._results.of_query(result, max_bytes)
        except BaseException as error:  # noqa: BLE001 - the caller of query() receives the error
            reply = self._results.of_error(error, None)
        finally:
            threads_in_machine.discard(thread)

        if isinstance(reply, Task):
            self._begin(self._deliver_later(reply, deliver))
        else:
            deliver(reply)

    def _deliver_later(self, task: Task, deliver: Callable[[bytes], None]) -> Work:
        yield from self.steps.complete(task)
        deliver(task.result())

    # --- snapshots ------------------------------------------------------------------------------------

    def encode_state(self) -> bytes:
        """Return the user's encoded state.

        Raise TypeError if the state cannot be encoded. An exception of snapshot() propagates."""
        return self._codec.encode_state(self._call_snapshot())

    def _call_snapshot(self) -> object:
        return _call(self._user_machine.snapshot)

    def freeze(self) -> ReplicatedMachine:
        """Encode a small state at once. Leave a large one to a child, or be busy until it is encoded."""
        try:
            state = self._call_snapshot()
        except BaseException as error:
            log.exception("the machine's snapshot() has failed at entry %d", self.applied_index)
            raise NoSnapshotError(f"snapshot() has failed with {type(error).__name__}") from error

        # snapshot() has returned None, so it probably lacks a return statement. If that were saved and the
        # log compacted, the state would be lost.
        if state is None:
            raise NoSnapshotError(
                "snapshot() returns None: add a return statement, or wrap the None in a list"
            )

        header = self._header()
        try:
            encoded = frozen.encode_state(self._codec, state, is_quick=True)
        except TooLongError:
            return self._freeze_large(header, partial(frozen.encode_state, self._codec, state))
        is_small = len(encoded) <= frozen.SMALL_BYTES
        return frozen.FrozenMachine(header, lambda: encoded, is_copy=True, is_small=is_small)

    def _freeze_large(self, header: frozen.MachineHeader, encode: Callable[[], bytes]) -> ReplicatedMachine:
        if self._may_fork:
            return frozen.FrozenMachine(header, encode, is_copy=False)

        task = Task("encode", encode)
        self._begin(self._advising(self.steps.complete(task)))
        return frozen.FrozenMachine(header, task.result, is_copy=True)

    def _header(self) -> frozen.MachineHeader:
        return frozen.MachineHeader(
            frozen.VERSION,
            self.applied_index,
            self.applied_term,
            self._at_ms,
            self.sessions.save(),
            self.schema,
            self._codec.schema,
        )

    def _advising(self, encoding: Work) -> Work:
        """Do the work, which encodes the whole state. If that takes long, advise a process that may fork."""
        began_ms = self._clock.monotonic_ms()
        result = yield from encoding
        is_slow = not self._may_fork and self._clock.monotonic_ms() - began_ms > LONG_HOLD_S * 1000
        if is_slow and not self.advice:
            log.warning("this node is slow: %s", _SERVE_ADVICE)
        self.advice = _SERVE_ADVICE if is_slow else ""
        return result

    def is_comparable(self) -> bool:
        """Return whether the code has exactly the schema in force. Newer code may have more in its state."""
        return not self.is_busy and self.schema.covers(self._codec.schema)

    def load(self, chunks: Iterable[bytes]) -> None:
        """Read a snapshot without calling the user's machine. Any thread may call this.

        Raise SnapshotFormatError if the snapshot is invalid, and StorageError if the code cannot read it."""
        header, parts, encoded_state = frozen.load(chunks)
        self.applied_index = header.applied_index
        self.applied_term = header.applied_term
        self._at_ms = header.at_ms
        self.schema = header.schema
        self.sessions.restore(header.sessions)

        self._codec.require(header.schema)
        self._codec.check_plain(parts, header.written_by)
        try:
            self._loaded = (header, self._codec.rebuild_state(parts), encoded_state)
        except UnreadableError as error:
            raise self._restore_error(repr(error)) from error
        gradual.free(parts)

    def become(self, other: ReplicatedMachine) -> None:
        assert isinstance(other, AdaptedMachine)
        super().become(other)
        self.schema = other.schema
        self._at_ms = other._at_ms
        self._loaded = other._loaded
        other._loaded = None

        # Without these references, the old state would be freed in one long step, and so would the loaded
        # state if restore() copies it.
        leftovers = [self._loaded, *gradual.parts_of(self._user_machine)]
        self._restore()
        gradual.free_in_background(leftovers)

    def restore_loaded(self) -> None:
        """Pass the state that load() has read, if any, to the user's machine, and wait for the verification.

        Raise StorageError if restore() fails or is incomplete."""
        self._restore()
        self.finish_work()

    def _restore(self) -> None:
        if self._loaded is None:
            return
        header, state, encoded_state = self._loaded
        self._loaded = None
        self._log_time.at_ms = header.at_ms

        # Code with another schema may rightly convert the state.
        is_checked = self._checks_restore and header.written_by == self._codec.schema
        try:
            _call(partial(self._user_machine.restore, state))
            restored = self._call_snapshot() if is_checked else None
        except Exception as error:
            raise self._restore_error(repr(error)) from error
        if is_checked:
            self._begin(self._verify(restored, encoded_state))

    def _verify(self, restored: object, encoded_state: bytes) -> Work:
        check = check_restore(self.steps, self._codec, restored, encoded_state, may_fork=self._may_fork)
        problem = yield from self._advising(check)
        if problem:
            raise self._restore_error(problem)

    def _restore_error(self, problem: str) -> StorageError:
        return StorageError(
            f"the machine's restore() has failed for the snapshot of entry {self.applied_index}: {problem}. "
            f"{_RESTART_FIX}"
        )


def _call(method: Callable[[], object]) -> object:
    """Call a method of the user's machine, inside which propose() is refused."""
    threads_in_machine.add(get_ident())
    try:
        return method()
    finally:
        threads_in_machine.discard(get_ident())


def upgrade_command(schema: Schema) -> list[bytes]:
    """Return the command that puts the schema into force."""
    return [UPGRADE, msgspec.msgpack.encode(schema, order="deterministic")]


def schema_in(command: list[bytes]) -> Schema | None:
    """Return the schema of a valid UPGRADE command, or None for any other command."""
    if len(command) != 2 or command[0] != UPGRADE:
        return None
    try:
        return msgspec.msgpack.decode(command[1], type=Schema)
    except DECODE_ERRORS:
        return None


def is_user_command(command: list[bytes]) -> bool:
    """Return whether the command has the form `APPLY data`, which propose() produces."""
    return len(command) == 2 and command[0] == APPLY
