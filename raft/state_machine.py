"""The base class and the errors for a program that replicates its own state: docs/guides/state-machine.md."""

from __future__ import annotations

import weakref
from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import Any, ClassVar, Protocol

MAX_VERSION = 10_000


@dataclass(slots=True)
class LogTime:
    """The value of one machine's `log_time_ms`, which its node advances."""

    at_ms: int = 0


# By the machine's id(). The value is no attribute of the machine, whose state may be all of vars(self).
_log_times: dict[int, LogTime] = {}


def log_time_of(machine: object) -> LogTime:
    """Return the log time that this machine sees."""
    if id(machine) not in _log_times:
        _log_times[id(machine)] = LogTime()
        weakref.finalize(machine, _log_times.pop, id(machine)).atexit = False  # its node may still run
    return _log_times[id(machine)]


class _LogTimeAttribute:
    """Reads the log time. Unlike a property, it lets a test assign another value."""

    def __get__(self, machine: object, _owner: type) -> object:
        return self if machine is None else log_time_of(machine).at_ms


class StateMachine[Command = Any, Question = Any, State = Any](ABC):
    """The base class of a replicated state. Pass a new instance to RaftNode as `machine`.

    `StateMachine[Command, Question, State]` names the types of the commands, the questions and the state.
    The results may also contain the classes in the return annotations of `apply` and `query`. Without the
    brackets, all values are *plain data*: None, bool, int, float, str, bytes, and lists and dicts of these.

    The class statement takes two keywords. `errors` is a tuple of the exception classes that are results,
    which the caller receives as they are. `version` is 1 by default: see `upgrade`.

    The attribute `log_time_ms` is the leader's wall clock in the log entry that is being applied, or was
    applied last, in milliseconds since the epoch. It is equal on all nodes, and never decreases.

    The node never calls two methods at once, so they need no lock. The node does nothing else during a call,
    so each must return quickly. Inside them, RaftNode.propose raises RuntimeError.
    """

    log_time_ms: int = _LogTimeAttribute()  # type: ignore[assignment]
    _raft_errors: ClassVar[tuple[type[Exception], ...]] = ()
    _raft_version: ClassVar[int] = 1

    def __init_subclass__(
        cls, *, errors: tuple[type[Exception], ...] | None = None, version: int | None = None, **others: Any
    ) -> None:
        super().__init_subclass__(**others)
        if errors is not None:
            cls._raft_errors = _checked_errors(errors)
        if version is not None:
            if type(version) is not int or not 1 <= version <= MAX_VERSION:
                raise ValueError(f"version must be an integer from 1 to {MAX_VERSION}, got {version!r}")
            cls._raft_version = version

    @abstractmethod
    def apply(self, command: Command) -> Any:
        """Change the state, and return the result for RaftNode.propose.

        Every node calls it with the same commands in the same order. After a restart, a node calls it again
        with the commands since its last snapshot. It must depend only on the state, the command and
        `log_time_ms`.

        If it raises one of `errors`, the caller receives that exception. Every node logs any other exception,
        and the caller receives CommandError. No node rolls back the changes that it has made, so validate the
        command before you change the state. MemoryError stops the node, which applies the command again after
        its restart."""

    @abstractmethod
    def query(self, question: Question) -> Any:
        """Return the result for RaftNode.query and RaftNode.watch, without changing the state."""

    @abstractmethod
    def snapshot(self) -> State:
        """Return the whole state. It need not be a copy, because no command changes what is being encoded.

        A mutable object that the state contains in several places is one object again in restore()."""

    @abstractmethod
    def restore(self, state: State) -> None:
        """Replace the whole state with one that snapshot() has returned, on this node or on another."""

    def upgrade(self, version: int) -> None:  # noqa: B027 - optional
        """Migrate the state to `version`. By default, this does nothing.

        Every node calls it at the same log index, once all members have that version. It is called for each
        version from 2 on, in order, also in a new cluster. It must be as deterministic as `apply`, and must
        keep handling the earlier versions. If it raises, the node stops, and retries at its next start."""


class Machine[Command, Question, Result, Answer](Protocol):
    """A StateMachine as a type checker sees it, to infer the types of a call's argument and result."""

    def apply(self, command: Command, /) -> Result: ...

    def query(self, question: Question, /) -> Answer: ...


def _checked_errors(errors: Any) -> tuple[type[Exception], ...]:
    if isinstance(errors, tuple) and all(
        isinstance(error, type) and issubclass(error, Exception) for error in errors
    ):
        return errors
    raise TypeError(f"errors must be a tuple of exception classes, such as (HeldError,), got {errors!r}")


class NotAppliedError(Exception):
    """A call such as RaftNode.propose has changed nothing and never will, so it is safe to repeat."""


class IndeterminateError(Exception):
    """The command may have been applied, or may be applied later. A repetition could apply it twice."""


class ResultLostError(IndeterminateError):
    """The command was applied, but its result is too large or cannot be encoded. Do not repeat it."""


class CommandError(Exception):
    """The machine's `apply` or `query` has raised an exception that is not among its `errors`.

    The message is the exception's class and text, such as "KeyError: 'job-7'". The attribute `type_name` is
    the name of that class. If the result of `query` cannot be encoded, they describe that error.
    """

    def __init__(self, message: str, type_name: str = "") -> None:
        super().__init__(message)
        self.type_name = type_name
