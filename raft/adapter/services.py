"""Starts, monitors and stops a node with a user's StateMachine.

The worker is the one thread that runs the Raft loop, and an iteration is one pass of that loop.
"""

from __future__ import annotations

import logging
import threading
import time
from contextlib import ExitStack
from functools import partial
from weakref import WeakValueDictionary

from ..application.request import NEVER
from ..application.services import PeerPort, Services
from ..calls.calls import Calls
from ..client_service.client_port import ClientPort
from ..client_service.clients import ClientService
from ..peers.reachability import why_unreachable
from ..security.certificates import Certificates, certificates_of
from ..state_machine import StateMachine
from ..system.quiet_log import QuietLog
from ..system.sockets import Stream
from ..system.threads import NodeThreads
from ..worker.access import NodeAccess
from ..worker.loop import BLOCKED_MS

log = logging.getLogger(__name__)

DAY_S = 86_400
EXPIRES_SOON_S = 30 * DAY_S
TIMEOUT_CHECK_S = 0.1  # how often the calls' timeouts are checked while the worker is blocked
_BLOCKED = "is blocked by its disk or by a slow method of its machine"

# The StateMachine instances that a node of this process has started with, by id().
_used_machines: WeakValueDictionary[int, StateMachine] = WeakValueDictionary()


class AdapterServices(Services):
    """The Services for a user's StateMachine. The base class documents the overridden methods."""

    client_service: ClientService  # set by the adapter before open()

    def __init__(self, raft: NodeAccess, machine: StateMachine, calls: Calls) -> None:
        self.client_port: ClientPort | None = None  # None until open()
        self._raft = raft
        self._node_id = raft.node_id
        self._settings = raft.settings
        self._clock = raft.clock
        self._machine = machine
        self._calls = calls
        self._certificates: Certificates | None = None
        self._minutely_log = QuietLog(log)
        self._daily_log = QuietLog(log, DAY_S)

    def prepare(self) -> Certificates | None:
        if id(self._machine) in _used_machines:
            raise ValueError(
                f"a node was already started with this {type(self._machine).__name__}, and the log would be "
                "applied to it twice: each start() requires a new RaftNode with a new machine"
            )

        self._certificates = certificates_of(self._settings, self._node_id)
        return self._certificates

    def open(self, port: PeerPort, opened: ExitStack) -> None:
        self._port = port
        # These callbacks fail the calls even if the port cannot be opened and the worker never runs.
        opened.callback(self._calls.cancel_decoding)
        opened.callback(self.abandon_calls)
        opened.callback(self._calls.close, "has stopped")
        self.client_port = ClientPort(self.client_service, port.poller, self._clock)
        opened.callback(self.close_client_port)

    def serve_client(self, client_socket: Stream, address: object) -> None:
        if self.client_port is None:
            client_socket.close()
        else:
            self.client_port.adopt(client_socket, address)

    def close_client_port(self) -> None:
        """Disconnect all clients, and accept no more."""
        if self.client_port is not None:
            self.client_port.close()

    def abandon_calls(self) -> None:
        """Fail the calls that a blocked or ended worker has left pending."""
        self._calls.abandon(NEVER, _BLOCKED)

    def listen(self) -> None:
        self.claim_machine()

    def claim_machine(self) -> None:
        """Record that the log is applied to this StateMachine, so that prepare() refuses to reuse it."""
        _used_machines[id(self._machine)] = self._machine

    def start(self, threads: NodeThreads) -> None:
        threads.start("timeouts", partial(self._watch_worker, threads.stopping))

        member = self._settings.member(self._node_id)
        reason = why_unreachable(self._settings.cluster, member, self._port.address[0])
        if reason is not None:
            log.warning("%s", reason)

    def measure(self) -> None:
        if self._certificates is not None:
            self._watch_certificates(self._certificates)

    def _watch_worker(self, stopping: threading.Event) -> None:
        """Enforce the calls' timeouts while the worker is blocked.

        This needs a thread of its own, because a slow disk also blocks the meter thread, and the disk-watch
        thread may be in the user's code. That thread also acts only while the disk is the cause."""
        iteration_ms = self._raft.now
        is_blocked = False
        while not stopping.wait(TIMEOUT_CHECK_S if is_blocked else BLOCKED_MS / 1000):
            previous_ms = iteration_ms
            iteration_ms = self._raft.now
            is_blocked = iteration_ms == previous_ms
            if is_blocked:
                self._minutely_log.warning(
                    "blocked",
                    f"node {self._node_id}",
                    "has been blocked for more than a second: its disk, a method of its machine, "
                    "on_leadership or a future's callback is too slow, and delays heartbeats and all calls",
                )
                self._calls.abandon(self._clock.monotonic_ms(), _BLOCKED)

    def _watch_certificates(self, certificates: Certificates) -> None:
        certificates.refresh()
        left_s = certificates.expires_s - time.time()
        if left_s < EXPIRES_SOON_S:
            text = f"expires in {int(left_s / DAY_S)} days: replace it; the node needs no restart"
            self._daily_log.warning("expiry", str(certificates.files.cert), text)

    def on_fatal(self, error: BaseException) -> None:
        """Fail all later calls."""
        self._calls.close(f"has stopped after a fatal error: {error}")

    def stop(self, timeout_s: float, *, disk_hangs: bool) -> None:  # noqa: ARG002
        self._calls.close("has stopped")
        deadline = time.monotonic() + timeout_s
        while self._calls.has_pending() and time.monotonic() < deadline:
            time.sleep(0.005)
