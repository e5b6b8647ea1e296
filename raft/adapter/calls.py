"""A user's calls, such as propose(). Each call becomes a Request, and completes its future exactly once.

The worker, the one thread that runs the Raft loop, executes the requests. An iteration is one pass of that
loop. The machine is the user's StateMachine.
"""

from __future__ import annotations

from concurrent.futures import Future
from os import getpid
from typing import Any, Final

import msgspec

from ..access import Raft
from ..replies import Reply
from ..request import NEVER, Request, Target
from ..settings.keys import RaftMember
from ..state_machine import IndeterminateError, NotAppliedError
from ..worker.writes import MAX_ENTRY_COMMANDS
from . import plain
from .future import CallFuture
from .machine import APPLY, is_inside_machine
from .replies import FAILED, decode_failure, encode_reply

PROTOCOL: Final = 1  # the version of the replies' encoding: see raft/adapter/replies.py

# The commands other than APPLY. They never enter the Raft log. Each has one argument, encoded by plain.py.
QUERY: Final = b"QUERY"  # the question
ADD: Final = b"ADD"  # the fields of a RaftMember
REMOVE: Final = b"REMOVE"  # the id of the node to remove
TRANSFER: Final = b"TRANSFER"  # the id of the next leader, or None for the most up-to-date voter
TARGETS: Final = {ADD: Target.LEADER, REMOVE: Target.LEADER, TRANSFER: Target.TRANSFER}


class MachineRequest(Request):
    """Commands for the user's machine or for the leader. They come from this node or from a peer."""

    def __init__(self, commands: list[list[bytes]], writes: bool, calls: Calls) -> None:
        super().__init__(commands, writes, PROTOCOL)
        self.calls = calls
        self.ends_iteration = False  # set after a query if the remaining queries must wait an iteration

    def encode(self, replies: list[Reply]) -> list[bytes]:
        return [encode_reply(reply) for reply in replies]

    def weight(self) -> int:
        return len(self.commands) * self.calls.command_weight

    def is_slow(self) -> bool:
        return self.ends_iteration


class Call(MachineRequest):
    """One command from the program that runs this node."""

    def end(self, encoded_replies: list[bytes]) -> None:
        """Complete the call's future. A Call does not use `on_done`."""
        if not self.done:
            self.done = True
            self.calls.finish(self, encoded_replies[0])


class Calls:
    """The pending calls of a node. Any thread may use this class.

    The thread that removes a call from `_pending` completes the call's future."""

    def __init__(self, raft: Raft) -> None:
        # An entry has room for MAX_ENTRY_COMMANDS / command_weight commands. That is one command at first.
        # Adapter.after_apply adjusts the weight once it has measured the commands' duration and results.
        self.command_weight = MAX_ENTRY_COMMANDS
        self._raft = raft
        self._node_id = raft.node_id
        self._max_bytes = raft.settings.limits.max_request_bytes
        self._max_pending = raft.settings.limits.max_pending_requests
        self._clock = raft.clock
        self._pending: dict[Call, CallFuture] = {}
        self._pid = 0  # the id of the process that runs the worker; 0 until open()
        self._closed_because = ""

    def open(self) -> None:
        """Accept calls from now on."""
        self._pid = getpid()
        self._closed_because = ""

    def close(self, reason: str) -> None:
        """Fail every later call with this reason. If already closed, keep the earlier reason."""
        self._closed_because = self._closed_because or reason

    def has_pending(self) -> bool:
        """Return whether any call is still waiting for its result."""
        return bool(self._pending)

    def iteration_ms(self) -> float:
        """Return when the worker began its latest iteration."""
        return self._raft.now

    # --- beginning ------------------------------------------------------------------------------------

    def propose(self, command: object, timeout_s: float) -> Future[Any]:
        _refuse_inside_machine()
        return self._submit(Call([[APPLY, self._encode(command, "command")]], True, self), timeout_s)

    def query(self, question: object, timeout_s: float) -> Future[Any]:
        data = self._encode(question, "question", is_local=True)
        return self._submit(Call([[QUERY, data]], False, self), timeout_s)

    def add_member(self, node_id: int, host: str, raft_port: int, timeout_s: float) -> Future[Any]:
        if host.count(":") == 1:  # host:port; an IPv6 address has at least two colons
            raise ValueError(f"host must be a host name or an IP address without a port, got {host!r}")
        fields = {"id": node_id, "host": host, "raft_port": raft_port}
        try:
            msgspec.convert(fields, RaftMember)
        except msgspec.ValidationError as error:
            raise ValueError(f"node {node_id} cannot be at {host!r}, port {raft_port}: {error}") from None
        return self.ask_leader(ADD, fields, timeout_s)

    def ask_leader(self, name: bytes, argument: object, timeout_s: float) -> Future[Any]:
        """Send ADD, REMOVE or TRANSFER to the leader, and return a future of the result."""
        _refuse_inside_machine()
        call = Call([[name, self._encode(argument, "node_id")]], True, self)
        call.target = TARGETS[name]
        return self._submit(call, timeout_s)

    def _encode(self, value: object, name: str, *, is_local: bool = False) -> bytes:
        try:
            return plain.encode(value, name, self._max_bytes, is_local=is_local)
        except plain.TooLargeError as error:
            raise ValueError(f"the {error}: split it, or raise limits.max_request_bytes") from None

    def _submit(self, call: Call, timeout_s: float) -> Future[Any]:
        if not self._pid:
            raise RuntimeError(f"node {self._node_id} is not running: call start() first")
        if getpid() != self._pid:
            raise RuntimeError(f"node {self._node_id} runs in the parent process: start it after the fork")
        if not 0 < timeout_s < NEVER:
            raise ValueError(f"timeout must be a positive number of seconds, got {timeout_s}")
        if len(self._pending) >= self._max_pending:
            raise NotAppliedError(
                f"{self._max_pending} calls are pending on node {self._node_id}: wait for some of their "
                "results, or raise limits.max_pending_requests"
            )

        future = CallFuture()
        call.own_deadline = self._clock.monotonic_ms() + timeout_s * 1000
        self._pending[call] = future
        if self._closed_because or not self._raft.submit(call):
            reason = self._closed_because or "is stopping or blocked"
            self._fail(call, NotAppliedError(f"node {self._node_id} {reason}"))
        return future

    # --- ending ---------------------------------------------------------------------------------------

    def finish(self, call: Call, reply: bytes) -> None:
        """End the call with the worker's reply."""
        if reply.startswith(FAILED):
            self._fail(call, decode_failure(reply, is_command=call.commands[0][0] == APPLY))
            return
        future = self._pending.pop(call, None)
        if future is not None:
            future.set_result(plain.decode(reply))

    def abandon(self, until_ms: float) -> None:
        """Fail the calls whose deadline is before `until_ms`, because the worker is blocked or has ended.

        With NEVER, fail all calls."""
        reason = f"node {self._node_id} is blocked by its disk or by a slow method of its machine"
        for call in list(self._pending):
            if call.own_deadline >= until_ms:
                continue
            if call.writes:
                self._fail(call, IndeterminateError(f"{reason}; the call may still take effect"))
            else:
                self._fail(call, NotAppliedError(reason))

    def _fail(self, call: Call, error: Exception) -> None:
        future = self._pending.pop(call, None)
        if future is not None:
            future.set_exception(error)


def _refuse_inside_machine() -> None:
    """Raise RuntimeError if a method of the machine makes a call that changes something."""
    if is_inside_machine():
        raise RuntimeError(
            "a StateMachine's method cannot propose a command or change the cluster, because every node runs "
            "the method, and again after a restart. Change the state directly in apply(), or record the work "
            "in the state for a thread on the leader"
        )
