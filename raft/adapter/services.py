"""Starts, monitors and stops a node with a user's StateMachine. It opens no port and starts no thread.

The worker is the one thread that runs the Raft loop, and an iteration is one pass of that loop.
"""

from __future__ import annotations

import logging
import threading
import time
from contextlib import ExitStack
from weakref import WeakValueDictionary

from super_node.raft.adapter.calls import Calls
from super_node.raft.application import Services
from super_node.raft.peers.network import PeerNetwork
from super_node.raft.request import NEVER
from super_node.raft.state_machine import StateMachine
from super_node.raft.threads import WORKER
from super_node.raft.worker.clock import Clock
from super_node.runtime.quiet_log import QuietLog
from super_node.security.tls import Certificates, certificates_of
from super_node.settings import Settings

log = logging.getLogger(__name__)

DAY_S = 86_400
EXPIRES_SOON_S = 30 * DAY_S

# The StateMachine instances that a node of this process has started with, by id().
_used_machines: WeakValueDictionary[int, StateMachine] = WeakValueDictionary()


class AdapterServices(Services):
    """The Services for a user's StateMachine. raft/application.py documents the overridden methods."""

    def __init__(
        self, node_id: int, settings: Settings, clock: Clock, machine: StateMachine, calls: Calls
    ) -> None:
        self._node_id = node_id
        self._settings = settings
        self._clock = clock
        self._machine = machine
        self._calls = calls
        self._certificates: Certificates | None = None
        self._iteration_ms = -NEVER  # when the worker's latest iteration began, as measure() last saw it
        self._minutely_log = QuietLog(log)
        self._daily_log = QuietLog(log, DAY_S)

    def prepare(self) -> Certificates | None:
        if id(self._machine) in _used_machines:
            raise ValueError(
                f"a node was already started with this {type(self._machine).__name__}, and the log would be "
                "applied to it twice: each start() requires a new RaftNode with a new machine"
            )

        settings = self._settings
        self._certificates = certificates_of(settings.security.tls, self._node_id, settings.cluster.name)
        return self._certificates

    def open(self, network: PeerNetwork, opened: ExitStack) -> None:  # noqa: ARG002
        # These callbacks fail the calls even if the port cannot be opened and the worker never runs.
        opened.callback(self._calls.abandon, NEVER)
        opened.callback(self._calls.close, "has stopped")

    def listen(self) -> None:
        self.claim_machine()

    def claim_machine(self) -> None:
        """Record that the log is applied to this StateMachine, so that prepare() refuses to reuse it."""
        _used_machines[id(self._machine)] = self._machine

    def measure(self) -> None:
        self._watch_worker()
        if self._certificates is not None:
            self._watch_certificates(self._certificates)

    def _watch_worker(self) -> None:
        """Enforce the calls' timeouts while the worker is blocked.

        This runs once a second. Even an idle worker wakes twice a second, so the worker is blocked if it has
        begun no iteration since this method last ran."""
        iteration_ms = self._calls.iteration_ms()
        if iteration_ms == self._iteration_ms:
            self._minutely_log.warning(
                "blocked",
                f"node {self._node_id}",
                "has been blocked for more than a second: a method of its machine, on_leadership or a "
                "future's callback is too slow, and delays heartbeats and all calls",
            )
            self._calls.abandon(self._clock.monotonic_ms())
        self._iteration_ms = iteration_ms

    def _watch_certificates(self, certificates: Certificates) -> None:
        certificates.refresh()
        left_s = certificates.expires_s - time.time()
        if left_s < EXPIRES_SOON_S:
            text = f"expires in {int(left_s / DAY_S)} days: replace it; the node needs no restart"
            self._daily_log.warning("expiry", str(certificates.files.cert), text)

    def on_fatal(self, error: BaseException) -> None:
        """Fail all later calls."""
        self._calls.close(f"has stopped after a fatal error: {error}")

    def prepare_stop(self) -> None:
        if threading.current_thread().name == WORKER:
            raise RuntimeError("stop() waits for the node's threads, so call it from a thread of your own")

    def stop(self, timeout_s: float, *, disk_hangs: bool) -> None:  # noqa: ARG002
        self._calls.close("has stopped")
        deadline = time.monotonic() + timeout_s
        while self._calls.has_pending() and time.monotonic() < deadline:
            time.sleep(0.005)
