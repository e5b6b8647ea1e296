"""The base class and the errors for a program that replicates its own state: docs/guides/state-machine.md."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any


class StateMachine(ABC):
    """The base class of a replicated state. Pass a new instance to RaftNode as `machine`.

    Commands, questions, results and states are *plain data*: None, bool, int, float, str, bytes, and lists
    and dicts of these. A tuple in a result arrives as a list. The node never calls two of these methods at
    once, so they need no lock. The node does nothing else during a call, so each must return quickly. Inside
    them, RaftNode.propose raises RuntimeError.
    """

    @abstractmethod
    def apply(self, command: Any) -> Any:
        """Change the state, and return the result for RaftNode.propose.

        Every node calls it with the same commands in the same order. After a restart, a node calls it again
        with the commands since its last snapshot. It must depend only on the state and the command.

        If it raises, the node logs the exception, and RaftNode.propose raises CommandError. No node rolls
        back the changes that it has made, so validate the command before you change the state. MemoryError
        stops the node, which applies the command again after its restart."""

    @abstractmethod
    def query(self, question: Any) -> Any:
        """Return the result for RaftNode.query, without changing the state."""

    @abstractmethod
    def snapshot(self) -> Any:
        """Return the whole state as plain data. The node encodes it at once, so it need not be a copy.

        A list or dict that the state contains in several places is one object again in restore()."""

    @abstractmethod
    def restore(self, state: Any) -> None:
        """Replace the whole state with one that snapshot() has returned, on this node or on another."""


class NotAppliedError(Exception):
    """A call such as RaftNode.propose has changed nothing and never will, so it is safe to repeat."""


class IndeterminateError(Exception):
    """The command may have been applied, or may be applied later. A repetition could apply it twice."""


class ResultLostError(IndeterminateError):
    """The command was applied, but its result is too large or is not plain data. Do not repeat it."""


class CommandError(Exception):
    """The machine's `apply` or `query` has raised an exception, or `query` has not returned plain data.

    The message is the exception's class and text, such as "KeyError: 'job-7'". The attribute `type_name` is
    the name of that class. For a result that is not plain data, they describe the error from encoding it.
    """

    def __init__(self, message: str, type_name: str = "") -> None:
        super().__init__(message)
        self.type_name = type_name
