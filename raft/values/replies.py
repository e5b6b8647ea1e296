"""The encoding of the replies to a user's calls. Nodes store these replies and send them to each other.

A reply is an encoded result (raft/values/plain.py), or FAILED and then a list in msgpack:

    ["RAISED", class, text, place]    the user's StateMachine has raised an exception
    ["RAISED", class, text, content]  the same for one of its `errors`; `content` is bytes: see codec.py
    ["ERR", "", problem]              a command was applied, but its result cannot be encoded
    [code, text]                      an error of the node: raft/application/failures.py

Release 0.13.0 takes every ERR for a lost result, so it understands all of these.
"""

from __future__ import annotations

import os
import traceback
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from ..application.replies import Error, Reply
from ..state_machine import CommandError, IndeterminateError, NotAppliedError, ResultLostError
from ..version import PACKAGE
from . import plain

FAILED: Final = b"\xc1"  # no msgpack value begins with this byte
MAX_TEXT: Final = 2000  # each string of a failure is cut to this many characters
NONE: Final = plain.encode(None, "result")
_NOT_KEPT: Final = (
    "the results of its batch exceeded 8 MiB, and the leader runs release 0.14.0 or no longer has all of them"
)

# Takes a declared error's class name and content. Returns the exception, or None if the class is unknown.
RebuildError = Callable[[str, bytes], Exception | None]


def encode_reply(reply: Reply) -> bytes:
    """Encode a reply: the machine's result, an error of the node, or OK, which becomes the result None."""
    if isinstance(reply, bytes):
        return reply
    if isinstance(reply, Error):
        return _encode_error(reply)
    return NONE


@lru_cache(maxsize=32)  # the leader encodes REPLY_TOO_LARGE in advance for every Forward without pages
def _encode_error(error: Error) -> bytes:
    code, _, text = error.partition(" ")
    return _failure([code, text])


def encode_exception(error: BaseException) -> bytes:
    """Return the reply for an exception of the user's machine."""
    return _failure(["RAISED", type(error).__name__, text_of(error), place_of(error)])


def encode_declared_error(error: BaseException, content: bytes) -> bytes:
    """Return the reply for one of the machine's `errors`. `content` has the exception's arguments."""
    fields = ["RAISED", escaped(type(error).__name__), escaped(text_of(error)), content]
    return FAILED + plain.encode(fields, "failure")


def encode_lost_result(problem: str) -> bytes:
    """Return the reply for an applied command whose result cannot be encoded."""
    return _failure(["ERR", "", problem])


def text_of(error: BaseException) -> str:
    """Return the start of the exception's message."""
    try:
        return str(error)[:MAX_TEXT]
    except Exception:  # noqa: BLE001 - a faulty __str__ would stop every node at the same entry
        return ""


def place_of(error: BaseException) -> str:
    """Return the exception's innermost frame in the user's code, or "" if there is none."""
    place = ""
    for frame, line in traceback.walk_tb(error.__traceback__):
        if not frame.f_globals.get("__name__", "").startswith(f"{PACKAGE}."):
            # The directory may differ between nodes, and the replies' sizes decide which session expires.
            file_name = os.path.basename(frame.f_code.co_filename)  # noqa: PTH119 - Path is much slower
            place = f"{file_name}, line {line}, in {frame.f_code.co_name}"
    return place


def escaped(text: str) -> str:
    """Return the text with each lone surrogate escaped, because neither msgpack nor a log file takes one."""
    return text.encode("utf-8", "backslashreplace").decode()


def _failure(fields: list[str]) -> bytes:
    texts = [escaped(field[:MAX_TEXT]) for field in fields]
    return FAILED + plain.encode(texts, "failure")


def decode_failure(reply: bytes, *, is_command: bool, rebuild: RebuildError | None = None) -> Exception:
    """Return the exception for a reply that begins with FAILED. `is_command` is true for propose()."""
    fields: list[Any] = plain.decode(reply[1:])
    code = fields[0]
    if code == "RAISED":
        _, type_name, text, place = fields
        error = CommandError(f"{type_name}: {text}" if text else type_name, type_name)
        if isinstance(place, bytes):  # the content of a declared error
            declared = None if rebuild is None else rebuild(type_name, place)
            return error if declared is None else declared
        if place:
            error.add_note(f"raised at {place}")
        return error

    if code == "INDETERMINATE":
        return IndeterminateError(
            "no leader confirmed the call before its timeout, a failover, stop() or close(); it may or may "
            "not take effect"
        )
    # For propose(), ERR means that the command ran, but its result could not be encoded, stored or sent.
    if code == "ERR" and is_command:
        problem = fields[2] if len(fields) > 2 else _NOT_KEPT
        return ResultLostError(
            f"the command was applied, so do not repeat it, but its result is lost: {problem}. If the state "
            "still has the result, read it with query()"
        )
    return NotAppliedError(fields[1])
