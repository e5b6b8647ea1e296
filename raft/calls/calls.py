"""A user's calls, such as propose(). Each call becomes a Request, and completes its future exactly once.

RaftNode and RaftClient share this code. A node passes the requests to its worker, the one thread that runs
the Raft loop. A client passes them to its own thread, which sends them to the leader.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from os import getpid
from threading import get_ident
from typing import Any, Final

import msgspec

from ..application.failures import UNKNOWN_COMMAND
from ..application.request import NEVER
from ..settings import LimitSettings
from ..settings.keys import RaftMember
from ..state_machine import CommandError, IndeterminateError, NotAppliedError, ResultLostError
from ..system.tasks import Task
from ..values import plain
from ..values.codec import COMMAND, QUESTION, Codec
from ..values.pace import STEP_VALUES, TooLongError
from ..values.replies import FAILED, decode_failure
from ..values.typed import UnreadableError
from ..worker.clock import Clock
from ..worker.steps import Steps, Work
from .future import CallFuture, Wakeups
from .requests import (
    ADD,
    APPLY,
    QUERY,
    TARGETS,
    TYPED_PROTOCOL,
    WATCH,
    CommandWeight,
    MachineRequest,
    fingerprint_of,
)

HOW_TO_UPGRADE: Final = (
    "A new command or field can be used once all members run the new code: `super-raft status` shows them"
)
LAST_LOOK_MS: Final = 2000.0  # before a watch's timeout; that leaves time for an election
SHORT_REPLY_BYTES: Final = 256  # the worker decodes a whole entry's replies of this size within a step

# The threads that are inside a method of a user's machine. One set serves all nodes of the process, because a
# command that a method proposes to another cluster would be multiplied too.
threads_in_machine: Final[set[int]] = set()


class Call(MachineRequest):
    """One command from the program that runs this node or client."""

    def __init__(self, command: list[bytes], writes: bool, calls: Calls) -> None:
        super().__init__([command], writes, calls.command_weight)
        self.calls = calls

    def end(self, encoded_replies: list[bytes]) -> None:
        """Complete the call's future. A Call does not use `on_done`."""
        if not self.done:
            self.done = True
            self.calls.finish(self, encoded_replies[0])

    def deliver(self, reply: bytes) -> None:
        self.calls.finish(self, reply)


class Watch(Call):
    """One request of a watch. Without a fingerprint, it is a *look*, which gets the current value at once.

    With one, it waits for another value. A node that is cut off or overloaded would not notice that value, so
    a watch takes a last look shortly before its timeout, instead of ending with an outdated `seen`."""

    def __init__(self, question: bytes, fingerprint: bytes, seen: object, calls: Calls) -> None:
        super().__init__([WATCH, question, fingerprint], False, calls)
        self.seen = seen
        self.is_waiting = bool(fingerprint)
        self.began_ms = 0.0  # only for the first look
        self.ends_ms = 0.0  # the timeout of the whole watch; a look has it as `own_deadline` instead
        self.is_last_look = False


class Calls:
    """The pending calls of a node or a client. Any thread may use this class.

    `owner` names that node or client in messages. submit(call) queues a call, or returns False. wake()
    wakes the thread that takes the queued calls. The thread that removes a call from `_pending` completes the
    call's future."""

    def __init__(
        self,
        owner: str,
        codec: Codec,
        limits: LimitSettings,
        clock: Clock,
        submit: Callable[[Call], bool],
        wake: Callable[[], None],
        *,
        is_local: bool,
    ) -> None:
        self.command_weight = CommandWeight()
        self._owner = owner
        self._codec = codec
        self._max_bytes = limits.max_request_bytes
        self._max_pending = limits.max_pending_requests
        self._clock = clock
        self._queue = submit
        self._wakeups = Wakeups(wake)
        self._is_local = is_local  # this is a node: questions stay in its process, and its worker ends calls
        # The replies that a node has yet to decode, by command. A write's result waits for no watch.
        self._decoding = {name: Steps(clock) for name in (APPLY, QUERY, WATCH)}
        self._pending: dict[Call, CallFuture[Any]] = {}
        self._pid = 0  # the id of the process that executes the calls; 0 until open()
        self._closed_because = ""

    def open(self) -> None:
        """Accept calls from now on."""
        self._pid = getpid()
        self._closed_because = ""

    def close(self, reason: str) -> None:
        """Fail the watches and every later call with this reason. If already closed, keep the earlier one."""
        self._closed_because = self._closed_because or reason
        for call in list(self._pending):
            if isinstance(call, Watch):
                self._fail(call, NotAppliedError(f"{self._owner} {self._closed_because}"))

    def has_pending(self) -> bool:
        """Return whether any call is still waiting for its result."""
        return bool(self._pending)

    def has_pending_writes(self) -> bool:
        """Return whether a call other than a query or a watch is still waiting for its result."""
        return any(call.writes for call in list(self._pending))

    # --- beginning ------------------------------------------------------------------------------------

    def propose(self, command: object, timeout_s: float) -> CallFuture[Any]:
        _refuse_inside_machine()
        call = Call([APPLY, self._encode(command, COMMAND)], True, self)
        if self._codec.has_types:
            call.protocol = TYPED_PROTOCOL
        return self._submit(call, timeout_s)

    def query(self, question: object, timeout_s: float) -> CallFuture[Any]:
        return self._submit(Call([QUERY, self._encode(question, QUESTION)], False, self), timeout_s)

    def watch(self, question: object, seen: object, timeout_s: float) -> CallFuture[Any]:
        watch = Watch(self._encode(question, QUESTION), b"", seen, self)
        watch.began_ms = self._clock.monotonic_ms()
        return self._submit(watch, timeout_s)

    def add_member(self, node_id: int, host: str, raft_port: int, timeout_s: float) -> CallFuture[Any]:
        if host.count(":") == 1:  # host:port; an IPv6 address has at least two colons
            raise ValueError(f"host must be a host name or an IP address without a port, got {host!r}")
        fields = {"id": node_id, "host": host, "raft_port": raft_port}
        try:
            msgspec.convert(fields, RaftMember)
        except msgspec.ValidationError as error:
            raise ValueError(f"node {node_id} cannot be at {host!r}, port {raft_port}: {error}") from None
        return self.ask_leader(ADD, fields, timeout_s)

    def ask_leader(self, name: bytes, argument: object, timeout_s: float) -> CallFuture[Any]:
        """Send ADD, REMOVE or TRANSFER to the leader, and return a future of the result."""
        _refuse_inside_machine()
        call = Call([name, plain.encode(argument, "node_id", self._max_bytes)], True, self)
        call.target = TARGETS[name]
        return self._submit(call, timeout_s)

    def _encode(self, value: object, role: str) -> bytes:
        is_local = self._is_local and role == QUESTION
        try:
            return self._codec.encode_call(value, role, self._max_bytes, is_local=is_local)
        except plain.TooLargeError as error:
            raise ValueError(f"the {error}: split it, or raise limits.max_request_bytes") from None

    def _submit(self, call: Call, timeout_s: float) -> CallFuture[Any]:
        if not self._pid:
            raise RuntimeError(f"{self._owner} is not running: call start() first")
        if getpid() != self._pid:
            raise RuntimeError(
                f"{self._owner} runs in the parent process: start it after the fork, or use a RaftClient"
            )
        if not 0 < timeout_s < NEVER:
            raise ValueError(f"timeout must be a positive number of seconds, got {timeout_s}")
        if len(self._pending) >= self._max_pending:
            raise NotAppliedError(
                f"{self._max_pending} calls are pending on {self._owner}: wait for some of their results, or "
                "raise limits.max_pending_requests"
            )

        future: CallFuture[Any] = CallFuture(self._pid, self._wakeups)
        call.own_deadline = self._clock.monotonic_ms() + timeout_s * 1000
        self._begin(call, future)
        return future

    def _begin(self, call: Call, future: CallFuture[Any]) -> None:
        self._pending[call] = future
        if self._closed_because or not self._queue(call):
            reason = self._closed_because or "is stopping or blocked"
            self._fail(call, NotAppliedError(f"{self._owner} {reason}"))
        else:
            self._wakeups.call_queued()

    # --- ending ---------------------------------------------------------------------------------------

    def finish(self, call: Call, reply: bytes) -> None:
        """End the call with its reply. A node leaves a long reply to advance(), and keeps the order."""
        steps = self._decoding.get(call.commands[0][0]) if self._is_local and call.failure is None else None
        if steps is not None and (len(reply) > SHORT_REPLY_BYTES or (call.writes and steps.has_work())):
            steps.add(self._finish_in_steps(call, reply, steps))
        else:
            self._end(call, reply, self._decode(call, reply, False))

    def advance(self) -> bool:
        """Decode a node's long replies for a step. Return whether some are left. Only on the worker."""
        has_work = False
        for steps in self._decoding.values():
            has_work |= steps.advance()
        return has_work

    def cancel_decoding(self) -> None:
        """Drop the replies that advance() has not decoded, because the worker has ended."""
        for steps in self._decoding.values():
            steps.cancel()

    def _finish_in_steps(self, call: Call, reply: bytes, steps: Steps) -> Work:
        try:
            self._end(call, reply, self._decode(call, reply, True))
            return
        except TooLongError:
            task = Task("decode", partial(self._decode, call, reply, False))
        yield from steps.complete(task)
        self._end(call, reply, task.result())

    def _decode(self, call: Call, reply: bytes, is_quick: bool) -> object:
        """Return the result or the exception in a reply. No result is an exception."""
        if reply.startswith(FAILED):
            if is_quick and len(reply) > STEP_VALUES:
                raise TooLongError
            return self._error_in(reply, call)
        try:
            return self._codec.decode(reply, is_quick=is_quick)
        except UnreadableError as error:
            return _unreadable_result_error(call, error)

    def _end(self, call: Call, reply: bytes, result: object) -> None:
        if isinstance(result, Exception):
            self._fail(call, result)
            return

        future = self._pending.pop(call, None)
        if future is None:
            return
        if isinstance(call, Watch):
            self._finish_watch(call, future, reply, result)
        else:
            future.set_result(result)

    def _finish_watch(self, watch: Watch, future: CallFuture[Any], reply: bytes, result: object) -> None:
        """End the watch if the result differs from `seen`. Otherwise wait for a reply that differs."""
        try:
            is_unchanged = bool(result == watch.seen)
        except Exception as error:  # noqa: BLE001 - the user's __eq__ must not stop this thread
            future.set_exception(error)
            return

        now = self._clock.monotonic_ms()
        ends_ms = watch.ends_ms or watch.own_deadline
        if not is_unchanged or now >= ends_ms:
            future.set_result(result)
            return

        # The last look is likely to take as long as this one, as with a large result or many watches.
        took_ms = now - watch.began_ms if watch.began_ms else 0.0
        last_look_ms = ends_ms - LAST_LOOK_MS - min(2 * took_ms, (ends_ms - now) / 4)
        waiting = Watch(watch.commands[0][1], fingerprint_of(reply), result, self)
        waiting.ends_ms = ends_ms
        waiting.own_deadline = ends_ms if watch.is_last_look or now >= last_look_ms else last_look_ms
        self._begin(waiting, future)

    def _end_waiting(self, waiting: Watch, future: CallFuture[Any]) -> None:
        """Take the last look at the deadline of a waiting watch, or after that look, end the watch."""
        if waiting.own_deadline == waiting.ends_ms:
            future.set_result(waiting.seen)
            return

        look = Watch(waiting.commands[0][1], b"", waiting.seen, self)
        look.own_deadline = waiting.ends_ms
        look.is_last_look = True
        self._begin(look, future)

    def abandon(self, until_ms: float, reason: str) -> None:
        """Fail the calls whose deadline is before `until_ms`, because their thread is blocked or has ended.

        With NEVER, fail all calls."""
        for call in list(self._pending):
            if call.own_deadline >= until_ms:
                continue
            if call.writes:
                self._fail(
                    call, IndeterminateError(f"{self._owner} {reason}; the call may still take effect")
                )
            else:
                self._fail(call, NotAppliedError(f"{self._owner} {reason}"))

    def _error_in(self, reply: bytes, call: Call) -> Exception:
        if call.failure == UNKNOWN_COMMAND:
            return NotAppliedError(f"the cluster does not know this command yet. {HOW_TO_UPGRADE}")
        is_command = call.commands[0][0] == APPLY
        return decode_failure(reply, is_command=is_command, rebuild=self._codec.decode_error)

    def _fail(self, call: Call, error: Exception) -> None:
        future = self._pending.pop(call, None)
        if future is None:
            return
        is_late = isinstance(error, NotAppliedError) and self._clock.monotonic_ms() >= call.own_deadline
        if is_late and isinstance(call, Watch) and call.is_waiting:
            self._end_waiting(call, future)
        else:
            future.set_exception(error)


def _unreadable_result_error(call: Call, error: UnreadableError) -> Exception:
    problem = f"this process cannot read the result: {error}. Run it with the same code as the nodes"
    if call.writes:
        return ResultLostError(f"the command was applied, so do not repeat it, but {problem}")
    return CommandError(problem, type(error).__name__)


def _refuse_inside_machine() -> None:
    """Raise RuntimeError if a method of the machine makes a call that changes something."""
    if threads_in_machine and get_ident() in threads_in_machine:
        raise RuntimeError(
            "a StateMachine's method cannot propose a command or change the cluster, because every node runs "
            "the method, and again after a restart. Change the state directly in apply(), or record the work "
            "in the state for a thread on the leader"
        )
