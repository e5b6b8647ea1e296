"""Adapter connects a user's StateMachine to a node, by implementing Application (raft/application/).

RaftNode.propose and the other calls become requests (raft/calls/). The worker, the one thread that runs the
Raft loop, routes them like any other request. It applies them to the user's state machine (raft/machine/),
and completes their futures. The user's code therefore normally runs on the worker: the machine's methods, the
leadership hook and the futures' callbacks. While the disk blocks the worker, the disk-watch thread calls the
hook and fails the late calls, and keeps the worker from resuming meanwhile.

The calls of a RaftClient become requests too (raft/client_service/), and take the same path.
"""

from __future__ import annotations

import inspect
import logging
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from ..application.application import Application
from ..application.failures import BUSY
from ..application.replicated import ReplicatedMachine
from ..application.replies import OK, Error
from ..application.request import Request
from ..calls.calls import Calls
from ..calls.client_messages import SNAPSHOT, NodeReport
from ..calls.requests import (
    ADD,
    PROTOCOL,
    QUERY,
    REMOVE,
    TARGETS,
    TYPED_PROTOCOL,
    WATCH,
    CommandWeight,
    MachineRequest,
)
from ..client_service.clients import ClientService
from ..machine.machine import AdaptedMachine, is_user_command
from ..machine.upgrades import Upgrades
from ..machine.watches import Watches
from ..peers.frames import DECODE_ERRORS
from ..peers.messages import ApplicationMessage, Pong
from ..settings.keys import RaftMember
from ..state_machine import StateMachine
from ..values import plain
from ..values.codec import COMMAND, Codec
from ..version import PACKAGE
from ..worker.access import NodeAccess
from ..worker.applier import COMMANDS_PER_ITERATION
from ..worker.startup import servers_of
from ..worker.steps import STEP_MS
from ..worker.writes import MAX_ENTRY_COMMANDS
from .services import AdapterServices

log = logging.getLogger(__name__)

ENTRY_RESULT_BYTES: Final = 1 << 20  # the target size of one entry's results
LOG_CACHE_BYTES: Final = 4 << 20  # small, because the memory belongs to the user's program


class _Forwarded(MachineRequest):
    """Commands as the leader receives them, from a peer, a client or its own process."""

    def __init__(
        self,
        commands: list[list[bytes]],
        command_weight: CommandWeight,
        upgrades: Upgrades,
        codec: Codec,
        is_typed: bool,
    ) -> None:
        super().__init__(commands, True, command_weight)  # `writes` is True: queries are never forwarded
        self._upgrades = upgrades
        self._codec = codec
        self._is_typed = is_typed  # whether the sender's machine has types

    def may_be_logged(self, rules: int) -> bool:  # noqa: ARG002
        """Return whether all members can read the commands. Their sender may have newer code."""
        if not self._codec.has_types and not self._is_typed:
            return True
        schema = self._upgrades.for_next_entry()
        return not any(
            self._codec.problem_with(command[1], COMMAND, schema, is_typed=self._is_typed)
            for command in self.commands
        )


class Adapter(Application):
    """Connects a user's StateMachine to the node. The base class documents the overridden methods."""

    def __init__(
        self, raft: NodeAccess, machine: object, on_leadership: Callable[[bool], object] | None
    ) -> None:
        user_machine = _checked_machine(machine, on_leadership)
        self._codec = Codec(type(user_machine))
        self.calls = Calls(
            f"node {raft.node_id}",
            self._codec,
            raft.settings.limits,
            raft.clock,
            raft.enqueue,
            raft.wake_for_requests,
            is_local=True,
        )
        # The same object as `services`, under a name whose type has the adapter's additional methods.
        self.lifecycle = AdapterServices(raft, user_machine, self.calls)
        super().__init__(services=self.lifecycle)
        self.schema = self._codec.schema
        self.log_cache_bytes = LOG_CACHE_BYTES
        self.uses_sessions_on_leader = True  # the leader's own commands are resent after a failover too
        self.pages_replies = True
        self.serves_raft_clients = True
        self._user_machine = user_machine
        self._compares_states = raft.settings.raft.digest_interval_s > 0
        self._on_leadership = on_leadership
        self._raft = raft
        self._leads = False  # the last value that was passed to on_leadership
        self._is_built = False

    def built(self) -> None:
        """Restore the user's machine, and accept calls.

        Raise StorageError if restore() fails, or if the machine's code is too old for the data. If the node
        has no snapshot yet, the user's snapshot() is called once as a test, and its exception propagates."""
        raft = self._raft
        machine = raft.machine
        assert isinstance(machine, AdaptedMachine)
        self._machine = machine
        self._upgrades = Upgrades(raft, machine, self._codec)
        self._watches = Watches(raft, machine)
        self.clients = ClientService(
            raft, self, self._upgrades, self._codec, self._watches, self.calls.command_weight, self.report
        )
        self.lifecycle.client_service = self.clients

        self._upgrades.check_log()
        if machine.applied_index == 0:
            machine.encode_state()  # detects a faulty snapshot() now, and not at the first snapshot
        machine.restore_loaded()
        self.calls.open()
        self._is_built = True

    def report(self) -> NodeReport:
        """Return the node's state for an operator. Any thread, at any time."""
        status = self._raft.node.status()
        if not self._is_built:
            return NodeReport(status=status, machine_version=self.schema.version)

        digest = self._raft.digest
        return NodeReport(
            status=status,
            digest_index=digest.index,
            digest=digest.digest,
            machine_version=self.schema.version,
            cluster_version=self._machine.schema.version,
            is_ahead=not self._machine.schema.covers(self.schema),
            clients=len(self.clients.clients),
            watches=self._watches.count,
        )

    def new_machine(self) -> AdaptedMachine:
        return AdaptedMachine(
            self._user_machine,
            self._codec,
            self._raft.clock,
            checks_restore=self._compares_states,
            may_fork=self.owns_process,
        )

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
        if protocol not in (PROTOCOL, TYPED_PROTOCOL):
            return None

        is_typed = protocol == TYPED_PROTOCOL
        request = _Forwarded(commands, self.calls.command_weight, self._upgrades, self._codec, is_typed)
        first = commands[0]
        if first[0] in TARGETS and len(first) == 2:  # ADD, REMOVE or TRANSFER, with its one argument
            request.target = TARGETS[first[0]]
            return request
        return request if all(is_user_command(command) for command in commands) else None

    def read(self, request: Request, at_ms: int) -> None:  # noqa: ARG002
        assert isinstance(request, MachineRequest)
        if request.done:
            return

        command = request.commands[0]  # the only one
        if not request.has_room():
            request.fail(BUSY)
        elif command[0] == QUERY:
            self._machine.query(command[1], request.max_reply_bytes, request.end_with)
        elif command[0] == WATCH:
            self._watches.begin(request)
        else:  # CONFIRM
            request.reply([OK])
        # If this pass of the loop has run for more than STEP_MS, the remaining queries wait for the next.
        is_late = self._raft.clock.monotonic_ms() - self._raft.now > STEP_MS
        request.ends_iteration = is_late or self._machine.is_busy

    def execute(self, request: Request, now: float) -> None:
        raft = self._raft
        if request.commands[0][0] == SNAPSHOT:
            raft.take_snapshot(request)
            return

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
        except (*DECODE_ERRORS, TypeError) as error:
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
            self.calls.command_weight.value = 1 + int(entries * MAX_ENTRY_COMMANDS / machine.entry_commands)
        return int(took_ms / STEP_MS * COMMANDS_PER_ITERATION)

    # --- clients, watches and upgrades ----------------------------------------------------------------

    def read_clients(self, events: list[tuple[int, int]]) -> list[Request]:
        port = self.lifecycle.client_port
        return [] if port is None else port.read(events)

    def flush(self, now: float) -> float:
        due_ms = self._watches.advance(now)
        if self.calls.advance():
            due_ms = now
        if self.clients.clients:
            self.clients.publish_view()
            if self.lifecycle.client_port is not None:
                self.lifecycle.client_port.flush(now)
        return due_ms

    def leader_tick(self, now: float, at_ms: int) -> bool:
        self._upgrades.propose_if_due(now, at_ms)
        return True

    def on_peer_message(self, sender: int, message: ApplicationMessage | Pong, now: float) -> None:  # noqa: ARG002
        if isinstance(message, Pong):
            self._upgrades.note(sender, message.schema)

    # --- the leadership hook --------------------------------------------------------------------------

    def leader_elected(self, now: float, at_ms: int) -> None:
        if self._raft.leads:
            self._upgrades.begin_leadership(now, at_ms)
        self._notify(leads=self._raft.leads)

    def stepped_down(self) -> None:
        self._notify(leads=False)

    def leadership_given_up(self) -> None:
        self._call_hook(leads=False)

    def disconnect_clients(self) -> None:
        self._notify(leads=False)  # the worker is stopping
        self.lifecycle.close_client_port()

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


def _checked_machine(machine: object, on_leadership: object) -> StateMachine:
    if not isinstance(machine, StateMachine):
        raise TypeError(
            f"machine must be an instance of a subclass of {PACKAGE}.StateMachine, got {machine!r}"
        )
    if on_leadership is not None and not callable(on_leadership):
        raise TypeError(f"on_leadership must be a function, got {on_leadership!r}")

    functions: list[object] = [machine.apply, machine.query, machine.snapshot, machine.restore, on_leadership]
    if machine._raft_version > 1:
        functions.append(machine.upgrade)
    for function in functions:
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"{function.__name__} cannot be async: the node calls it on its own thread")

    if machine._raft_version == 1 and type(machine).upgrade is not StateMachine.upgrade:
        name = type(machine).__name__
        log.warning(
            "the node calls %s.upgrade only with a version, as in `class %s(…, version=2)`", name, name
        )
    return machine
