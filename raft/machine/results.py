"""Encodes what a user's apply() or query() has returned or raised, at once if it is small."""

from __future__ import annotations

import logging
from functools import partial

from ..system.quiet_log import QuietLog
from ..system.tasks import Task
from ..values.codec import Codec
from ..values.pace import TooLongError
from ..values.plain import TooLargeError
from ..values.replies import (
    encode_declared_error,
    encode_exception,
    encode_lost_result,
    escaped,
    place_of,
    text_of,
)
from ..worker.forwarded import MAX_REPLY_BYTES

log = logging.getLogger(__name__)


class Results:
    """Each public method returns the reply, or for a large value, an unstarted Task that computes the reply.

    The value may be a part of the state, which must not change until the task has ended."""

    def __init__(self, codec: Codec) -> None:
        self._codec = codec
        self._problems = QuietLog(log)

    def of_command(self, result: object, index: int) -> bytes | Task:
        """Encode the result of apply() in the entry with this index."""
        try:
            return self._command_reply(result, index, True)
        except TooLongError:
            return Task("encode", partial(self._command_reply, result, index, False))

    def of_query(self, result: object, max_bytes: int) -> bytes | Task:
        """Encode the result of query(), or an error if it exceeds `max_bytes`."""
        try:
            return self._query_reply(result, max_bytes, True)
        except TooLongError:
            return Task("encode", partial(self._query_reply, result, max_bytes, False))

    def of_error(self, error: BaseException, index: int | None) -> bytes | Task:
        """Encode an exception of apply() in the entry with this index, or with None, of query()."""
        try:
            return self._error_reply(error, index, True)
        except TooLongError:
            return Task("encode", partial(self._error_reply, error, index, False))

    def _command_reply(self, result: object, index: int, is_quick: bool) -> bytes:
        try:
            return self._codec.encode_result(result, MAX_REPLY_BYTES, is_quick=is_quick)
        except (TypeError, ValueError, RuntimeError) as error:  # RuntimeError: another thread has changed it
            self._log_problem("result", index, f"has succeeded, but its {error}")
            return encode_lost_result(str(error))

    def _query_reply(self, result: object, max_bytes: int, is_quick: bool) -> bytes:
        try:
            return self._codec.encode_result(result, max_bytes, is_local=True, is_quick=is_quick)
        except TooLongError:
            raise
        except TooLargeError:
            problem = f"the result exceeds {max_bytes >> 20} MiB, the limit for a RaftClient"
            return encode_exception(ValueError(f"{problem}: query it in parts"))
        except BaseException as error:  # noqa: BLE001 - the caller of query() receives the error
            return encode_exception(error)

    def _error_reply(self, error: BaseException, index: int | None, is_quick: bool) -> bytes:
        name = type(error).__name__
        if isinstance(error, self._codec.errors):
            try:
                return encode_declared_error(error, self._codec.encode_error(error, is_quick=is_quick))
            except (TypeError, ValueError, RuntimeError) as problem:
                text = f"reaches its caller as CommandError: its {problem}"
                self._problems.warning(name, name, escaped(text))

        if index is not None:
            self._log_problem(name, index, f"has raised {name} at {place_of(error)}: {text_of(error)}")
        return encode_exception(error)

    def _log_problem(self, cause: str, index: int, text: str) -> None:
        self._problems.warning(cause, "the machine's apply()", escaped(f"in entry {index}, it {text}"))
