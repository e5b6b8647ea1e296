"""The raft port's listener: one thread accepts, short-lived helper threads shake hands."""

from __future__ import annotations

import logging
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable

from super_node.raft.peers.dialer import Handover, IncomingConnection, shut_down
from super_node.raft.peers.handshake import (
    DEADLINE_S,
    HandshakeError,
    Hello,
    Welcome,
    check_dialer,
    receive,
    wrap_incoming,
)
from super_node.runtime import ports
from super_node.runtime.quiet_log import QuietLog
from super_node.runtime.sockets import Stream
from super_node.security.tls import Certificates

MAX_HANDSHAKES = 32

_logger = logging.getLogger(__name__)


class Acceptor:
    """Accepts connections and hands those of verified peers to the worker.

    At most max_handshakes handshakes are under way; for one more the oldest is broken off of the address that
    has most of them, so that strangers who say nothing do not keep peers out. admit and on_peer are called by
    the helper threads: admit(hello, the dialer's address) says who is let in (see receive), on_peer(peer_id)
    follows every accepted handshake. start and stop may be called by any thread.
    """

    def __init__(
        self,
        listener: socket.socket,
        admit: Callable[[Hello, str], Welcome],
        on_peer: Callable[[int], None],
        handover: Handover,
        quiet_log: QuietLog,
        on_fatal: Callable[[str, BaseException], None],
        max_handshakes: int = MAX_HANDSHAKES,
        deadline_s: float = DEADLINE_S,
        certificates: Certificates | None = None,
    ) -> None:
        self._listener = listener
        self._admit = admit
        self._on_peer = on_peer
        self._handover = handover
        self._quiet_log = quiet_log
        self._on_fatal = on_fatal
        self._max_handshakes = max_handshakes
        self._deadline_s = deadline_s
        self._certificates = certificates
        self._lock = threading.Lock()
        self._handshakes: dict[threading.Thread, tuple[socket.socket, str]] = {}  # the oldest first
        self._broken_off: set[threading.Thread] = set()  # those of them that are about to end
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="raft-accept", daemon=True)
        self._started = 0

    def start(self) -> None:
        """Begin to accept."""
        self._thread.start()

    def stop(self, timeout_s: float) -> bool:
        """Close the listener, break off handshakes under way, wait up to timeout_s seconds for each thread.
        False if one is still running then."""
        self._stopping.set()
        shut_down(self._listener)  # close() alone would not end accept()
        self._thread.join(timeout_s)
        self._listener.close()
        with self._lock:
            running = dict(self._handshakes)
        for sock, _ in running.values():
            shut_down(sock)
        for thread in running:
            thread.join(timeout_s)
        return not any(thread.is_alive() for thread in (self._thread, *running))

    def _run(self) -> None:
        try:
            while not self._stopping.is_set():
                try:
                    accepted = ports.accept(self._listener, "raft port", self._quiet_log)
                except OSError:
                    if self._stopping.is_set():
                        return
                    raise
                if accepted is not None:
                    sock, (host, _) = accepted
                    self._begin(sock, host)
        except Exception as error:  # noqa: BLE001  a node nobody can reach is a zombie: let it stop
            self._on_fatal(self._thread.name, error)

    def _begin(self, sock: socket.socket, host: str) -> None:
        """Start a helper thread for a new connection, in the place of another one if there are too many."""
        self._started += 1
        thread = threading.Thread(
            target=self._shake, args=(sock, host), name=f"raft-handshake-{self._started}", daemon=True
        )
        most = min(self._max_handshakes, ports.share() // 2)
        with self._lock:
            self._make_room(most)
            # Who was broken off ends in a moment; should threads not get on at all, this is the bound.
            room = len(self._handshakes) < 2 * most and not self._stopping.is_set()
            if room:
                self._handshakes[thread] = sock, host
        if room:
            thread.start()
        else:
            sock.close()

    def _make_room(self, most: int) -> None:
        """Under the lock: break off a handshake if as many as there may be are under way."""
        going_on = {
            thread: host for thread, (_, host) in self._handshakes.items() if thread not in self._broken_off
        }
        if len(going_on) < most:
            return
        busiest = Counter(going_on.values()).most_common(1)[0][0]
        oldest = next(thread for thread, host in going_on.items() if host == busiest)
        self._broken_off.add(oldest)
        shut_down(self._handshakes[oldest][0])
        text = f"closed to make room: {most} handshakes are in progress"
        self._quiet_log.warning("too many", busiest, text)

    def _shake(self, sock: socket.socket, host: str) -> None:
        """Body of a helper thread: one handshake."""
        thread = threading.current_thread()
        try:
            try:
                until = time.monotonic() + self._deadline_s
                peer = wrap_incoming(sock, self._certificates, self._deadline_s)
                hello = receive(
                    peer, lambda hello: self._judge(peer, hello, host), max(0.001, until - time.monotonic())
                )
                peer.setblocking(False)
            finally:
                with self._lock:
                    del self._handshakes[thread]
                    self._broken_off.discard(thread)
            _logger.info("node %d: has dialed in from %s (run %s)", hello.from_id, host, hello.run_id[:40])
            told = hello.identity, hello.cluster_id, hello.newest_rules
            self._handover.put(hello.from_id, IncomingConnection(hello.from_id, hello.run_id, peer, *told))
            self._on_peer(hello.from_id)
        except HandshakeError as failure:
            sock.close()
            if not self._stopping.is_set():
                who = host if failure.peer_id is None else f"{host} (node {failure.peer_id})"
                self._quiet_log.write(
                    failure.level, failure.cause, who, f"refused on the raft port: {failure}"
                )
        except OSError as error:
            sock.close()
            if not self._stopping.is_set():
                self._quiet_log.warning("broken", host, f"lost in the handshake: {error}")
        except Exception as error:  # noqa: BLE001  a fault of this program, not of the peer
            sock.close()
            self._on_fatal(thread.name, error)

    def _judge(self, peer: Stream, hello: Hello, host: str) -> Welcome:
        check_dialer(peer, hello, self._certificates)
        welcome = self._admit(hello, host)
        if self._certificates is not None and isinstance(peer, socket.socket):
            text = "has dialed in without TLS, which security.tls.migrating allows"
            self._quiet_log.warning("plain", f"node {hello.from_id}", text)
        return welcome
