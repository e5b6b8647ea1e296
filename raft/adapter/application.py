"""Adapter connects a user's StateMachine to a node, by implementing Application (raft/application.py).

RaftNode.propose and the other calls become requests (calls.py). The worker, the one thread that runs the Raft
loop, routes them like any other request. It applies them to the user's state machine (machine.py), and
completes their futures. The user's code therefore normally runs on the worker: the machine's methods, the
leadership hook and the futures' callbacks. While the disk blocks the worker, the disk-watch thread calls the
hook, and keeps the worker from resuming meanwhile.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from ..access import Raft
from ..application import Application
from ..replicated import ReplicatedMachine
from ..replies import OK, Error
from ..request import Request
from ..settings.keys import RaftMember
from ..state_machine import StateMachine
from ..version import PACKAGE
from ..worker.applier import COMMANDS_PER_ITERATION
from ..worker.startup import servers_of
from ..worker.writes import MAX_ENTRY_COMMANDS
from . import plain
from .calls import ADD, PROTOCOL, REMOVE, TARGETS, Calls, MachineRequest
from .machine import AdaptedMachine, is_user_command
from .services import AdapterServices

log = logging.getLogger(__name__)

STEP_MS: Final = 20.0  # how long the user's machine should run at a time, because heartbeats wait meanwhile
ENTRY_RESULT_BYTES: Final = 1 << 20  # the target size of one entry's results; the hard limit is 8 MiB
LOG_CACHE_BYTES: Final = 4 << 20  # small, because the memory belongs to the user's program


class Adapter(Application):
    """Connects a user's StateMachine to the node. raft/application.py documents the overridden methods."""

    def __init__(
        self, raft: Raft, machine: StateMachine, on_leadership: Callable[[bool], object] | None
    ) -> None:
        _check_arguments(machine, on_leadership)
        super().__init__()
        self.log_cache_bytes = LOG_CACHE_BYTES
        self.uses_sessions_on_leader = True  # the leader's own commands are resent after a failover too
        self.calls = Calls(raft)
        # The same object as `services`, under a name whose type has the adapter's additional methods.
        self.lifecycle = AdapterServices(raft.node_id, raft.settings, raft.clock, machine, self.calls)
        self.services = self.lifecycle
        self._user_machine = machine
        self._compares_states = raft.settings.raft.digest_interval_s > 0
        self._on_leadership = on_leadership
        self._raft = raft
        self._leads = False  # the last value that was passed to on_leadership

    def built(self) -> None:
        """Restore the user's machine, and accept calls.

        Raise StorageError if restore() fails. If the node has no snapshot yet, the user's snapshot() is
        called once as a test, and its exception propagates."""
        machine = self._raft.machine
        assert isinstance(machine, AdaptedMachine)
        self._machine = machine

        if machine.applied_index == 0:
            machine.encode_state()  # detects a faulty snapshot() now, and not at the first snapshot
        machine.restore_loaded()
        self.calls.open()

    def new_machine(self) -> AdaptedMachine:
        return AdaptedMachine(self._user_machine, checks_restore=self._compares_states)

    def load_machine(
        self,
        chunks: Iterable[bytes],
        source: str,  # noqa: ARG002
        on_progress: Callable[[int, int], None] | None,  # noqa: ARG002
    ) -> ReplicatedMachine:
        machine = self.new_machine()
        machine.load(chunks)
        return machine

    # --- requests -------------------------------------------------------------------------------------

    def new_request(self, commands: list[list[bytes]], protocol: int) -> Request | None:
        if protocol != PROTOCOL:
            return None

        request = MachineRequest(commands, True, self.calls)  # `writes` is True: queries are never forwarded
        first = commands[0]
        if first[0] in TARGETS and len(first) == 2:  # ADD, REMOVE or TRANSFER, with its one argument
            request.target = TARGETS[first[0]]
            return request
        return request if all(is_user_command(command) for command in commands) else None

    def read(self, request: Request, at_ms: int) -> None:  # noqa: ARG002
        assert isinstance(request, MachineRequest)
        request.end([self._machine.query(request.commands[0][1])])  # the only command is `QUERY question`
        # If this pass of the loop has run for more than STEP_MS, the remaining queries wait for the next.
        request.ends_iteration = self._raft.clock.monotonic_ms() - self._raft.now > STEP_MS

    def execute(self, request: Request, now: float) -> None:
        raft = self._raft
        name, data = request.commands[0]
        try:
            argument = plain.decode(data)
            if name == ADD:
                server = servers_of([msgspec.convert(argument, RaftMember)])[0]
                raft.add_member(server, request, now, promote=True)
            elif name == REMOVE:
                raft.remove_member(msgspec.convert(argument, int), request, now)
            elif argument == raft.node_id:  # the remaining command is TRANSFER
                request.reply([OK])  # that node leads already
            else:
                raft.transfer_leadership(msgspec.convert(argument, int | None), request, now)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError, TypeError) as error:
            request.fail(Error(f"ERR {error}"))

    def after_apply(self, took_ms: float) -> int:
        """Measure the last entry, so that later entries have fewer commands if commands are slow or large.

        Return the entry's cost. An entry that takes STEP_MS uses up the budget of one pass of the loop."""
        machine = self._machine
        if machine.entry_commands:
            # `entries` is the number of entries over which these commands should have been spread. If 100
            # commands took 40 ms, that is 2. Each command then weighs 21 of an entry's 1024, so 48 fit into
            # one.
            entries = max(took_ms / STEP_MS, machine.entry_result_bytes / ENTRY_RESULT_BYTES)
            self.calls.command_weight = 1 + int(entries * MAX_ENTRY_COMMANDS / machine.entry_commands)
        return int(took_ms / STEP_MS * COMMANDS_PER_ITERATION)

    # --- the leadership hook --------------------------------------------------------------------------

    def leader_elected(self, now: float, at_ms: int) -> None:  # noqa: ARG002
        self._notify(leads=self._raft.leads)

    def stepped_down(self) -> None:
        self._notify(leads=False)

    def leadership_given_up(self) -> None:
        self._call_hook(leads=False)

    def disconnect_clients(self) -> None:
        self._notify(leads=False)  # the worker is stopping

    def _notify(self, *, leads: bool) -> None:
        if leads != self._leads:
            self._raft.node.publish_status()  # the hook may read status()
            self._call_hook(leads=leads)

    def _call_hook(self, *, leads: bool) -> None:
        if leads == self._leads or self._on_leadership is None:
            return
        self._leads = leads
        try:
            self._on_leadership(leads)
        except BaseException:
            log.exception("on_leadership(%s) has raised an exception", leads)


def _check_arguments(machine: object, on_leadership: object) -> None:
    if not isinstance(machine, StateMachine):
        raise TypeError(
            f"machine must be an instance of a subclass of {PACKAGE}.StateMachine, got {machine!r}"
        )
    if on_leadership is not None and not callable(on_leadership):
        raise TypeError(f"on_leadership must be a function, got {on_leadership!r}")
    for function in (machine.apply, machine.query, machine.snapshot, machine.restore, on_leadership):
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"{function.__name__} cannot be async: the node calls it on its own thread")
