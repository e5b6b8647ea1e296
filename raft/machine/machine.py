"""Wraps a user's StateMachine in a ReplicatedMachine, and encodes its commands, results and state.

A user's command enters the log as `APPLY data`, where raft/values/codec.py encodes the data. The internal
command ~ONCE wraps it, and names a *session* (raft/application/sessions.py). The session stores the results,
so that a command which is sent again is not executed twice. The leader's own command `UPGRADE schema` puts a
schema into force (raft/machine/upgrades.py).
"""

from __future__ import annotations

import gc
import logging
from collections.abc import Iterable
from threading import current_thread, get_ident, main_thread
from typing import Final

import msgspec

from ..application.batch import BatchFormatError
from ..application.replicated import ReplicatedMachine
from ..application.replies import OK, Reply
from ..application.sessions import Limits, SessionTable
from ..calls.calls import threads_in_machine
from ..calls.requests import APPLY
from ..peers.frames import DECODE_ERRORS
from ..peers.messages import FIRST_SCHEMA, Schema
from ..state_machine import StateMachine, log_time_of
from ..storage.errors import NoSnapshotError, OutdatedMachineError, StorageError
from ..system.quiet_log import QuietLog
from ..values import gradual, plain, plain_state
from ..values.codec import Codec
from ..values.replies import (
    encode_declared_error,
    encode_exception,
    encode_lost_result,
    escaped,
    place_of,
    text_of,
)
from ..values.typed import UnreadableError
from ..worker.forwarded import MAX_REPLY_BYTES
from . import frozen
from .restore_check import RestoreCheck

log = logging.getLogger(__name__)

UPGRADE: Final = b"UPGRADE"
_RESTART_FIX: Final = "Correct the machine, and start the node again; no data is lost"
# `forwarded_bytes` must never change, because the size of the stored results decides which session expires.
SESSION_LIMITS: Final = Limits(forwarded_bytes=8 << 20, overflow_bytes=256 << 20)


class AdaptedMachine(ReplicatedMachine):
    """The ReplicatedMachine for a user's StateMachine. Owned by the thread that runs the Raft loop.

    If `checks_restore` is true, each restore() is verified: snapshot() must then return the same state."""

    def __init__(
        self, user_machine: StateMachine, codec: Codec | None = None, *, checks_restore: bool = True
    ) -> None:
        super().__init__(SessionTable(SESSION_LIMITS))
        self.schema = FIRST_SCHEMA  # the schema in force, which is a part of the replicated state
        self.entry_commands = 0  # how many commands the last entry has applied
        self.entry_result_bytes = 0  # the total size of those commands' results
        self._user_machine = user_machine
        self._codec = codec or Codec(type(user_machine))
        self._log_time = log_time_of(user_machine)
        self._checks_restore = checks_restore
        self._problems = QuietLog(log)
        self._at_ms = 0
        # A snapshot's header, its state for restore(), and its encoded state, until restore_loaded().
        self._loaded: tuple[frozen.MachineHeader, object, bytes] | None = None
        self._check: RestoreCheck | None = None  # of the last restore(), until `is_verified`

    @property
    def at_ms(self) -> int:
        return self._at_ms

    def summary(self) -> str:
        return f"the state of {self._codec.name}"

    def begin_entry(self, index: int, at_ms: int, commands: list[list[bytes]]) -> None:  # noqa: ARG002
        self._at_ms = max(self._at_ms, at_ms)
        self._log_time.at_ms = self._at_ms
        self.entry_commands = 0
        self.entry_result_bytes = 0

    def apply_command(self, command: list[bytes], wants_reply: bool) -> Reply:  # noqa: ARG002
        schema = schema_in(command)
        if schema is None:
            raise self._unknown_command_error(command)  # a user's command is always inside ~ONCE
        if schema.covers(self.schema) and not self.schema.covers(schema):
            self._upgrade(schema)  # unless another leader has proposed it too
        return OK

    def _upgrade(self, schema: Schema) -> None:
        """Put the schema into force. Raise StorageError if the user's code lacks it, or fails."""
        self._codec.require(schema)
        previous = self.schema
        self.schema = Schema(schema.version, schema.names, schema.defaults | previous.defaults)
        log.info(
            "upgrade in entry %d: the machine has version %d, and %d new names in its types",
            self.applied_index, schema.version, len(schema.names - previous.names),
        )  # fmt: skip

        threads_in_machine.add(get_ident())
        try:
            if self._codec.has_new_fields(previous):
                # Each node has filled the new fields since another entry, so all begin with the defaults now.
                parts = plain_state.decode(self._encode(self._user_machine.snapshot()))
                self._user_machine.restore(self._codec.rebuild_state(parts, previous))
            for version in range(previous.version + 1, schema.version + 1):
                self._user_machine.upgrade(version)
        except Exception as error:
            problem = f"the upgrade to version {schema.version} has failed in entry {self.applied_index}"
            raise StorageError(f"{problem}: {error!r} at {place_of(error)}. {_RESTART_FIX}") from error
        finally:
            threads_in_machine.discard(get_ident())

    def apply_forwarded(self, commands: list[list[bytes]]) -> list[Reply]:
        """Apply the commands inside ~ONCE. Every proposed command arrives here, even the leader's own."""
        replies: list[Reply] = []
        thread = get_ident()
        threads_in_machine.add(thread)
        try:
            for command in commands:
                if not is_user_command(command):
                    raise self._unknown_command_error(command)
                reply = self._apply_one(command[1])
                self.entry_result_bytes += len(reply)
                replies.append(reply)
        except MemoryError as error:
            raise MemoryError(
                f"MemoryError in entry {self.applied_index}. Start the node again with more memory, or with "
                "an apply() that needs less: it then applies that entry again"
            ) from error
        finally:
            threads_in_machine.discard(thread)
        self.entry_commands += len(commands)
        return replies

    def _apply_one(self, command: bytes) -> bytes:
        """Apply an encoded command, and return the encoded reply."""
        try:
            result = self._user_machine.apply(self._codec.decode(command))
        except UnreadableError as unreadable:  # the other nodes may read it, so it must not be skipped
            raise OutdatedMachineError(
                f"{self._codec.name} cannot read a command in entry {self.applied_index}: {unreadable}. "
                f"{_RESTART_FIX}"
            ) from unreadable
        except MemoryError:
            raise  # the other nodes may apply the whole command, so this node's state must not be used
        except BaseException as error:  # even SystemExit, which would otherwise stop every node
            if isinstance(error, KeyboardInterrupt) and current_thread() is main_thread():
                raise  # Ctrl-C during RaftNode.replay
            reply = self._declared_error_reply(error)
            if reply is not None:
                return reply
            name = type(error).__name__
            self._log_problem(name, f"has raised {name} at {place_of(error)}: {text_of(error)}")
            return encode_exception(error)

        try:
            return self._codec.encode_result(result, MAX_REPLY_BYTES)
        except (TypeError, ValueError, RuntimeError) as error:  # RuntimeError: another thread has changed it
            self._log_problem("result", f"has succeeded, but its {error}")
            return encode_lost_result(str(error))

    def _declared_error_reply(self, error: BaseException) -> bytes | None:
        """Return the reply for one of the machine's `errors`, or None for any other exception."""
        if not isinstance(error, self._codec.errors):
            return None
        try:
            return encode_declared_error(error, self._codec.encode_error(error))
        except (TypeError, ValueError, RuntimeError) as problem:
            name = type(error).__name__
            self._problems.warning(name, name, escaped(f"reaches its caller as CommandError: its {problem}"))
            return None

    def _log_problem(self, cause: str, text: str) -> None:
        line = escaped(f"in entry {self.applied_index}, it {text}")
        self._problems.warning(cause, "the machine's apply()", line)

    def _unknown_command_error(self, command: list[bytes]) -> BatchFormatError:
        return BatchFormatError(f"entry {self.applied_index} has the unknown command {command[0][:40]!r}")

    def query(self, question: bytes) -> bytes:
        """Return the encoded reply to an encoded question."""
        threads_in_machine.add(get_ident())
        try:
            result = self._user_machine.query(self._codec.decode(question))
            return self._codec.encode_result(result, plain.NO_LIMIT, is_local=True)
        except BaseException as error:  # noqa: BLE001 - the caller of query() receives the error
            return self._declared_error_reply(error) or encode_exception(error)
        finally:
            threads_in_machine.discard(get_ident())

    # --- snapshots ------------------------------------------------------------------------------------

    def encode_state(self) -> bytes:
        """Return the user's encoded state.

        Raise TypeError if the state cannot be encoded. An exception of snapshot() propagates."""
        return self._encode(self._call_snapshot())

    def _encode(self, state: object) -> bytes:
        return plain_state.encode(self._codec.flatten_state(state), "snapshot()")

    def _call_snapshot(self) -> object:
        threads_in_machine.add(get_ident())
        try:
            return self._user_machine.snapshot()
        finally:
            threads_in_machine.discard(get_ident())

    def freeze(self) -> ReplicatedMachine:
        if not self.is_verified:
            raise NoSnapshotError("the result of restore() is still being verified")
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
        return frozen.FrozenMachine(self, state, self.schema, self._codec)

    def is_comparable(self) -> bool:
        """Return whether the code has exactly the schema in force. Newer code may have more in its state."""
        return self.is_verified and self.schema.covers(self._codec.schema)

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
        machine = self._user_machine
        leftovers = [self._loaded, *gc.get_referents(machine), *vars(machine).values()]
        self._restore()
        if not frozen.is_small(leftovers):
            gradual.free_in_background(leftovers)

    def restore_loaded(self) -> None:
        """Pass the state that load() has read, if any, to the user's machine, and wait for the verification.

        Raise StorageError if restore() fails or is incomplete."""
        self._restore()
        if self._check is not None:
            self._check.wait()
            self.poll_verification()

    def _restore(self) -> None:
        if self._loaded is None:
            return
        header, state, encoded_state = self._loaded
        self._loaded = None
        self._log_time.at_ms = header.at_ms
        self.cancel_verification()

        threads_in_machine.add(get_ident())
        try:
            self._user_machine.restore(state)
            # Code with another schema may rightly convert the state.
            if self._checks_restore and header.written_by == self._codec.schema:
                restored = frozen.FrozenMachine(self, self._user_machine.snapshot(), self.schema, self._codec)
                self._check = RestoreCheck(restored, encoded_state)
        except Exception as error:
            raise self._restore_error(repr(error)) from error
        finally:
            threads_in_machine.discard(get_ident())
        self.is_verified = self._check is None
        self.poll_verification()

    def poll_verification(self) -> None:
        problem = None if self._check is None else self._check.poll()
        if problem is None:
            return

        self._check = None
        if problem:
            raise self._restore_error(problem)
        self.is_verified = True

    def cancel_verification(self) -> None:
        if self._check is not None:
            self._check.cancel()
            self._check = None

    def _restore_error(self, problem: str) -> StorageError:
        return StorageError(
            f"the machine's restore() has failed for the snapshot of entry {self.applied_index}: {problem}. "
            f"{_RESTART_FIX}"
        )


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
