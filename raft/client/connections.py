"""A client's thread and sockets. The thread runs the dispatcher, and completes the futures.

The client keeps a connection to every member, each opened by a Dialer thread as between nodes. While it knows
no leader, it also dials the nodes of its settings and all members that any node has named.
"""

from __future__ import annotations

import atexit
import logging
import select
import threading
import time
from collections import deque
from contextlib import suppress
from functools import partial
from os import getpid
from typing import NamedTuple

from ..application.failures import Unavailable
from ..application.request import NEVER
from ..calls.calls import Call, Calls
from ..calls.channel import READ_BYTES, Channel
from ..calls.client_messages import ClientMessage, Goodbye, View, decode_server_message
from ..core.invariants import ProtocolViolation
from ..peers.dialer import Dialer, Handover, Outgoing
from ..peers.frames import DECODE_ERRORS, FrameError, MessageError
from ..peers.handshake import Address, Welcome
from ..security.certificates import Certificates
from ..settings import Settings
from ..system.hosts import sleep_in_child
from ..system.quiet_log import QuietLog
from ..system.sockets import Buffer, ClientPoller, Stream
from ..system.threads import CLIENT
from ..values.codec import Codec
from ..worker.clock import SystemClock
from .dispatcher import Dispatcher
from .greeting import greet

log = logging.getLogger(__name__)

DRAIN_S = 2.0  # how long close() waits for the pending calls
_LONGEST_WAIT_S = 3600.0  # poll takes no endless number
_CLOSED = Unavailable("CLUSTERDOWN the client is closed")


class _Link(NamedTuple):
    channel: Channel
    dialer: Dialer
    opened_s: float


class _DialProblems(QuietLog):
    """Keeps a dialer's latest problem for the errors of calls, and logs it only as information."""

    def __init__(self, problems: dict[int, str], node_id: int) -> None:
        super().__init__(log)
        self._problems = problems
        self._node_id = node_id

    def write(self, level: int, cause: str, address: str, text: str) -> bool:  # noqa: ARG002
        self._problems[self._node_id] = f"{address}: {text}"
        return super().write(logging.INFO, cause, address, text)


class Connections:
    """The running part of a RaftClient in one process. Any thread may call the public methods."""

    def __init__(self, settings: Settings, certificates: Certificates | None, codec: Codec) -> None:
        self.pid = getpid()
        self._settings = settings
        self._certificates = certificates
        self._clock = SystemClock()
        self._poller = ClientPoller()
        self.calls = Calls(
            "the client", codec, settings.limits, self._clock, self._submit, self._poller.wake, is_local=False
        )
        self.calls.open()
        self._dispatcher = Dispatcher(self._send, self.calls.command_weight)
        self._handover = Handover(self._poller.wake)
        self._buffer = Buffer(READ_BYTES)
        self._submitted: deque[Call] = deque()
        self._dialers: dict[int, Dialer] = {}  # by node id
        self._stopped_dialers: list[Dialer] = []  # whose threads may still run
        self._links: dict[int, _Link] = {}  # by node id
        self._node_ids: dict[int, int] = {}  # by descriptor
        self._must_review = True  # the nodes to dial may have changed
        self._is_started = False
        self._ends_when_idle = False
        self._ends_ms = NEVER
        self._thread = threading.Thread(target=self._run, name=CLIENT, daemon=True)

    def start(self) -> None:
        """Start the thread, which begins to dial."""
        atexit.register(self._finish_before_exit)
        self._is_started = True
        self._thread.start()

    def end_when_idle(self) -> None:
        """Disconnect once all calls have ended. The handle's finalizer calls this."""
        self._ends_when_idle = True
        if self.pid == getpid():
            self._poller.wake()

    def close(self) -> None:
        """End all calls within DRAIN_S, and disconnect. A callback that calls this does not wait."""
        if self.pid != getpid():  # a forked child's copy
            return
        self.calls.close("is closed")
        self._end_at(self._clock.monotonic_ms() + DRAIN_S * 1000)
        if not self._is_started:
            self._poller.close()
        elif self._thread.is_alive() and threading.current_thread() is not self._thread:
            self._thread.join(DRAIN_S + 1)
            self.calls.abandon(NEVER, "is blocked by a future's callback")

    def join(self) -> None:
        """After close(), wait until all threads have ended."""
        self._thread.join()
        for dialer in self._stopped_dialers:
            dialer.join(None)

    def _finish_before_exit(self) -> None:
        """Wait for the last writes, which the daemon thread would drop.

        The client stays open, because the program's own exit handlers and daemon threads may still use it."""
        deadline = time.monotonic() + DRAIN_S
        while self.pid == getpid() and self.calls.has_pending_writes() and time.monotonic() < deadline:
            time.sleep(0.005)

    def _end_at(self, ends_ms: float) -> None:
        self._ends_ms = min(self._ends_ms, ends_ms)
        self._poller.wake()

    def _submit(self, call: Call) -> bool:
        self._submitted.append(call)
        return True

    def _on_fatal(self, thread: str, error: BaseException) -> None:
        log.critical("the client has failed in thread %s: %s", thread, error, exc_info=error)
        self.calls.close(f"has failed with {error!r}: create a new one")
        self._end_at(0.0)

    # --- the client's thread --------------------------------------------------------------------------

    def _run(self) -> None:
        try:
            while (wait_s := self._advance()) is not None:
                events = self._poller.wait(wait_s)
                if self.pid != getpid():
                    self._handover.close()
                    sleep_in_child()  # or else it would send the parent's calls, in the parent's sessions
                self._handle(events)
        except BaseException as error:  # noqa: BLE001 - the calls receive it
            self._on_fatal(CLIENT, error)
        finally:
            self._shut_down()

    def _advance(self) -> float | None:
        """Send what is due. Return how long to wait for the sockets, or None if the client ends."""
        while self._submitted:
            self._dispatcher.submit(self._submitted.popleft())
        now = self._clock.monotonic_ms()
        due_ms = min(self._dispatcher.advance(now), self._ends_ms)

        for node_id, link in list(self._links.items()):
            try:
                link.channel.flush()
            except OSError as error:
                self._drop(node_id, error)
                due_ms = now

        is_ending = self._ends_when_idle or self._ends_ms != NEVER
        if now >= self._ends_ms or (is_ending and not self.calls.has_pending()):
            return None
        if self._must_review:
            self._review_dialers()
        return min(max(due_ms - now, 0.0) / 1000, _LONGEST_WAIT_S)

    def _handle(self, events: list[tuple[int, int]]) -> None:
        for fd, mask in events:
            if fd in self._node_ids and mask & ~select.POLLOUT:
                self._read(self._node_ids[fd])
        if not self._handover.empty:
            for node_id, connection in self._handover.take().outgoing.items():
                self._adopt(node_id, connection)

    def _read(self, node_id: int) -> None:
        self._dispatcher.heard(node_id, self._clock.monotonic_ms())
        try:
            for payload in self._links[node_id].channel.read(self._buffer):
                message = decode_server_message(payload)
                self._must_review |= isinstance(message, View)
                self._dispatcher.receive(node_id, message, self._clock.monotonic_ms())
        except (OSError, FrameError, MessageError, ProtocolViolation, *DECODE_ERRORS) as error:
            self._drop(node_id, error)

    def _send(self, node_id: int, message: ClientMessage) -> None:
        self._links[node_id].channel.send(message)

    def _shut_down(self) -> None:
        atexit.unregister(self._finish_before_exit)
        self.calls.close("is closed")
        while self._submitted:
            self._submitted.popleft().fail(_CLOSED)
        self._dispatcher.give_up_all(_CLOSED)
        self.calls.abandon(NEVER, "is closed")

        for node_id in list(self._dialers):
            self._stop_dialer(node_id)
        self._handover.close()
        for link in self._links.values():
            link.channel.send(Goodbye())
            with suppress(OSError):
                link.channel.flush()
            link.channel.close()
        self._poller.close()

    # --- dialing --------------------------------------------------------------------------------------

    def _review_dialers(self) -> None:
        """Dial each known node. The address in the settings comes first, because it may be outside a NAT."""
        self._must_review = False
        listed = {member.id: (member.host, member.raft_port) for member in self._settings.cluster.nodes}
        addresses: dict[int, dict[Address, None]] = {}
        if not self._dispatcher.has_leader():
            # The known members stay, because the nodes in the settings may all have been replaced.
            addresses = {
                node_id: dict.fromkeys(dialer.addresses) for node_id, dialer in self._dialers.items()
            }
            for node_id, address in listed.items():
                addresses.setdefault(node_id, {})[address] = None
        for server in self._dispatcher.members():
            first = {listed[server.id]: None} if server.id in listed else {}
            addresses.setdefault(server.id, first)[server.host, server.raft_port] = None

        for node_id in self._dialers.keys() - addresses.keys():
            self._stop_dialer(node_id)
            self._dispatcher.problems.pop(node_id, None)
        for node_id, known in addresses.items():
            if node_id in self._dialers:
                self._dialers[node_id].addresses = tuple(known)
            else:
                self._dial(node_id, tuple(known))

    def _dial(self, node_id: int, addresses: tuple[Address, ...]) -> None:
        problems = _DialProblems(self._dispatcher.problems, node_id)
        greet_node = partial(self._greet, node_id)
        dialer = Dialer(
            node_id, addresses, greet_node, self._handover, problems, self._on_fatal, self._certificates
        )
        self._dialers[node_id] = dialer
        dialer.start()

    def _stop_dialer(self, node_id: int) -> None:
        dialer = self._dialers.pop(node_id)
        dialer.stop()
        self._stopped_dialers = [stopped for stopped in self._stopped_dialers if not stopped.join(0)]
        self._stopped_dialers.append(dialer)

    def _greet(self, node_id: int, sock: Stream, _address: Address) -> Welcome:
        try:
            return greet(sock, self._settings, node_id)
        finally:
            if self._certificates is not None:
                self._certificates.refresh()  # a renewed certificate is used from the next attempt on

    def _adopt(self, node_id: int, connection: Outgoing) -> None:
        if self._dialers.get(node_id) is not connection.dialer:
            connection.sock.close()
            return
        if node_id in self._links:  # from a dialer that has been replaced
            self._drop(node_id, ConnectionError("the connection was replaced"))

        channel = Channel(connection.sock, self._poller.poll)
        self._links[node_id] = _Link(channel, connection.dialer, time.monotonic())
        self._node_ids[channel.fd] = node_id
        self._dispatcher.connected(node_id)
        self._read(node_id)  # TLS may have buffered more than the handshake, which the poller cannot see

    def _drop(self, node_id: int, error: Exception) -> None:
        link = self._links.pop(node_id)
        del self._node_ids[link.channel.fd]
        link.channel.close()
        link.dialer.broken(time.monotonic() - link.opened_s)
        self._dispatcher.problems.setdefault(node_id, f"node {node_id}: {error}")
        self._dispatcher.disconnected(node_id)
        self._must_review = True
