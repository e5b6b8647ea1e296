"""PeerNetwork, which carries the messages between this node and the other members over TCP.

Each pair of nodes has two connections, one for each direction. A node sends only on the connections that it
has dialed, and reads only from the connections that its peers have dialed. Two nodes therefore never have to
agree on which connection to keep, and a break in either direction is detected.

Until its handshake is complete, a socket belongs to the acceptor's threads or to the peer's dialer thread.
That thread then puts the socket into the Handover, a mailbox (raft/peers/dialer.py). From then on the socket
belongs to the *worker*, the one thread that runs the Raft loop. Only the worker calls receive() and send().

raft/peers/members.py decides which nodes may connect. The network neither retransmits messages nor queues
them for a disconnected peer, because Raft sends them again.
"""

from __future__ import annotations

import contextlib
import logging
import select
import time
import uuid
from collections.abc import Callable, Mapping

import msgspec

from ..security.certificates import Certificates
from ..settings.modes import LIBRARY, Mode
from ..system.forks import no_fork
from ..system.quiet_log import QuietLog
from ..system.sockets import Buffer, Poller, listen
from .acceptor import Acceptor, OnClient
from .confirmations import Confirmations
from .dialer import Handover, IncomingConnection, Outgoing
from .frames import MAX_HELLO_BYTES, FrameError, MessageCodec, MessageError
from .handshake import PROTOCOL_VERSION, Address, Hello, PeerAddress
from .links import IncomingLink, OutgoingLink
from .members import Peers
from .messages import MessageTypes, PeerMessage

OUTBOX_BYTES = 64 * 1024 * 1024  # the default limit for the bytes that wait to be sent to one peer
READ_BYTES = 256 * 1024  # the limit per socket and call of receive(), so that no peer starves the others
_BACKLOG = 128
_JOIN_S = 3.0  # how long close() waits for each thread
_LONGEST_ID = "0" * 32  # a placeholder with the length of an identity or a cluster id
_LONGEST_HOST = "h" * 253  # a placeholder with the maximum length of a host name
_READABLE = select.EPOLLIN | select.EPOLLRDHUP

_logger = logging.getLogger(__name__)


class PeerNetwork:
    """This node's connections to the other members and to *guests*.

    A guest is a node that this node's configuration lacks. That configuration may be outdated, so the guest
    may be a member, and even the leader (raft/peers/members.py)."""

    def __init__(
        self,
        node_id: int,
        cluster_name: str,
        members: Mapping[int, PeerAddress],
        host: str,
        port: int,
        on_fatal: Callable[[str, BaseException], None],
        *,
        outbox_bytes: int = OUTBOX_BYTES,
        run_id: str | None = None,
        identity: str = "",
        cluster_id: str = "",
        restored: bool = False,
        on_second_cluster: Callable[[Hello], None] | None = None,
        on_superseded: Callable[[int, Address], None] | None = None,
        listen_on: str = "",
        certificates: Certificates | None = None,
        listed: Mapping[int, Address] | None = None,
        confirmations: Confirmations | None = None,
        message_types: MessageTypes = (),
        mode: Mode = LIBRARY,
        on_client: OnClient | None = None,
    ) -> None:
        """Create the network of node `node_id` in the cluster `cluster_name`. start() opens the sockets.

        members         The members' addresses in the Raft configuration.
        cluster_id      The cluster's random id, or "" if it has none yet.
        host, port      This node's address. Port 0 chooses a free port, which `address` has after start().
        on_fatal        Called with the thread's name and the exception if a bug ends a background thread.
                        The node must then stop.
        outbox_bytes    The limit for the bytes that wait to be sent to one peer.
        run_id          Identifies this process to its peers. The default is a new random id.
        identity        The random id of this node's data directory.
        restored        Whether this node's data directory was created from a backup.
        on_second_cluster   Called if this node has no peers, and another cluster dials it as its member.
        on_superseded   Called if a member's address has a node of this cluster's successor (lineage.py).
        listen_on       The address to listen on, if it differs from `host`, which the peers dial.
        certificates    The certificates for TLS, or None to run without TLS.
        listed          The nodes' addresses in config.yaml. They take precedence over those in `members`.
        confirmations   The term and the index that each peer has confirmed. The handshakes use them to detect
                        a disk that was restored to an older state (raft/peers/confirmations.py).
        message_types   The types of the application's own messages.
        mode            The application's advice in refusals.
        on_client       Called with the socket and the host of each RaftClient. If None, clients are refused.

        Raise ValueError if the cluster's name is too long for a Hello.
        """
        self.node_id = node_id
        self.run_id = run_id if run_id is not None else uuid.uuid4().hex
        self.address: tuple[str, int] = (listen_on or host, port)  # start() sets the address that is bound.

        own_hello = Hello(
            cluster_name, PROTOCOL_VERSION, node_id, 0, self.run_id, identity, cluster_id, host, port
        )
        longest_hello = msgspec.structs.replace(
            own_hello,
            cluster_id=_LONGEST_ID,
            raft_port=65535,
            to_id=2**31,
            to_identity=_LONGEST_ID,
            confirmed=(2**62, 2**62),
            dialed=(_LONGEST_HOST, 65535),
        )
        if len(msgspec.msgpack.encode(longest_hello)) > MAX_HELLO_BYTES:
            raise ValueError(f"the cluster name is too long for a hello of {MAX_HELLO_BYTES} bytes")

        self._own_hello = own_hello
        self._on_client = on_client
        self._on_fatal = on_fatal
        self._certificates = certificates
        self._outbox_bytes = outbox_bytes
        self._quiet_log = QuietLog(_logger)
        self._codec = MessageCodec(message_types)
        self._buffer = Buffer(READ_BYTES)

        # Only the worker changes these dictionaries or uses their links. Other threads may test for a key.
        self._incoming: dict[int, IncomingLink] = {}
        self._outgoing: dict[int, OutgoingLink] = {}
        self._by_fd: dict[int, IncomingLink | OutgoingLink] = {}

        # The worker reads and clears the next three attributes. `broken` has the peers whose connection has
        # ended, which may mean that their process has died. A connection that this node has closed counts
        # only if the reason was that the peer has restarted.
        self.broken: list[int] = []
        self.refused: list[int] = []  # the peers at whose address no process was listening
        self.receiving: set[int] = set()  # the peers whose bytes have arrived without completing a message

        # If `batches` is true, messages wait for flush(), so that they share packets. TCP's congestion window
        # counts packets. On a lossy link the window is so small that a burst of short messages would
        # otherwise take several round trips.
        self.batches = False
        self._batched: set[int] = set()  # the peers whose messages wait for flush()

        self.poller = Poller()  # The worker waits in this poller.
        self._handover = Handover(self.poller.wake)
        # Any thread may use `peers`, which decides which nodes may connect.
        self.peers = Peers(
            own_hello,
            members,
            self._handover,
            self._quiet_log,
            on_fatal,
            certificates=certificates,
            listed=listed,
            confirmations=confirmations,
            restored=restored,
            on_second_cluster=on_second_cluster,
            on_superseded=on_superseded,
            mode=mode,
            dialed_in=self._incoming,
        )
        self._acceptor: Acceptor | None = None

    # ---- any thread ----------------------------------------------------------------------------------------

    def start(self) -> None:
        """Start listening and dialing. Call this method once. Raise OSError if listening fails."""
        listener = listen(*self.address, "other nodes", _BACKLOG)
        self.address = listener.getsockname()[:2]
        self._acceptor = Acceptor(
            listener,
            self._own_hello,
            self.peers.admit,
            on_peer=self._redial_now,
            handover=self._handover,
            quiet_log=self._quiet_log,
            on_fatal=self._on_fatal,
            certificates=self._certificates,
            on_client=self._on_client,
        )
        self.peers.start(self.address[1])
        self._acceptor.start()

    def connected(self, peer_id: int) -> bool:
        """Return whether there is a connection on which to send to the peer."""
        return peer_id in self._outgoing

    # ---- worker only ---------------------------------------------------------------------------------------

    def traffic(self) -> dict[int, tuple[int, int]]:
        """Return the bytes received and the bytes sent, by the peer's id. Any thread may call this."""
        return {peer: (counts.bytes_in, counts.bytes_out) for peer, counts in self.peers.statistics().items()}

    def newest_rules(self, peer_id: int) -> int:
        """Return the newest rules version that the peer supports, or 0 if the peer has not dialed this node.

        The result can thus be 0 although connected() is true, which tests the other direction. A *rules
        version* numbers the state machine's behavior (worker/versions.py)."""
        link = self._incoming.get(peer_id)
        return 0 if link is None else link.newest_rules

    def receive(self, events: list[tuple[int, int]]) -> list[tuple[int, PeerMessage]]:
        """Handle the poller's events, and return the received messages with their senders' ids.

        The messages of each sender are in order. Invalid data only closes the connection that carried it."""
        messages: list[tuple[int, PeerMessage]] = []
        for fd, mask in events:
            link = self._by_fd.get(fd)
            if link is None:  # The socket belongs to a client, or has just been closed.
                continue
            try:
                if isinstance(link, IncomingLink):
                    received = link.read(self._buffer, self._codec)
                    if not received:
                        self.receiving.add(link.peer_id)
                    for message in received:
                        messages.append((link.peer_id, message))  # noqa: PERF401 - faster when compiled
                elif mask & ~select.EPOLLOUT:  # An outgoing socket is readable, closed or has an error.
                    link.check()
                else:
                    link.flush()
                    self._watch_writable(link)
            except OSError as error:
                self._on_link_lost(link, str(error))
            except (FrameError, MessageError) as error:
                self._close_link(link)
                self._quiet_log.warning(type(error).__name__, f"node {link.peer_id}", f"dropped: {error}")

        if not self._handover.empty:
            self._take_handover()
        return messages

    def send(self, peer_id: int, message: PeerMessage) -> bool:
        """Send a message to a peer. Return False, and drop it, if there is no connection or no outbox space.

        True does not guarantee that the message arrives. Raise FrameTooLongError if the message exceeds the
        limit for a frame (16 MiB)."""
        link = self._outgoing.get(peer_id)
        if link is None:
            return False

        try:
            accepted = link.send(self._codec.encode(message), self.batches)
        except OSError as error:
            self._on_link_lost(link, str(error))
            return False

        if self.batches:
            self._batched.add(peer_id)
        elif link.outbox:
            self._watch_writable(link)
        return accepted

    def waiting_bytes(self, peer_id: int) -> int:
        """Return how many bytes for the peer its socket has not accepted yet."""
        link = self._outgoing.get(peer_id)
        return 0 if link is None else len(link.outbox)

    def flush(self) -> None:
        """Send the messages that were batched."""
        while self._batched:
            link = self._outgoing.get(self._batched.pop())
            if link is not None and link.outbox:
                try:
                    link.flush()
                    self._watch_writable(link)
                except OSError as error:
                    self._on_link_lost(link, str(error))

    def update_admission(self, leader_id: int | None, leaderless: bool, rules: int) -> None:
        """Update which peers are admitted, and expire old guests. The worker calls this periodically.

        `leader_id` is the leader that this node follows. `leaderless` means that this node has no live
        leader, in which case non-members may connect as guests. `rules` is the rules version that a peer
        must support."""
        self.peers.follow(leader_id, leaderless)
        self.peers.rules = rules
        self.peers.expire_guests(self._incoming, self._outgoing)

    def close(self) -> None:
        """Stop the threads and close the sockets. This method is idempotent.

        Call it from the worker, or after the worker has ended."""
        dialers = self.peers.close()
        if self._acceptor is not None and not self._acceptor.stop(_JOIN_S):
            _logger.error("the raft port's threads did not stop within %.0f s", _JOIN_S)
        for dialer in dialers:
            if not dialer.join(_JOIN_S):
                _logger.error("the dialer of node %d did not stop within %.0f s", dialer.peer_id, _JOIN_S)

        self._handover.close()
        for link in list(self._by_fd.values()):
            self._close_link(link)
        self.poller.close()

    # ---- internals -----------------------------------------------------------------------------------------

    def _redial_now(self, peer_id: int) -> None:
        """Skip the dialer's pause, because the peer has dialed in and so is up. Runs in handshake threads."""
        dialer = self.peers.dialer(peer_id)
        if dialer is not None and peer_id not in self._outgoing:
            dialer.skip_pause()

    def _watch_writable(self, link: OutgoingLink) -> None:
        """Watch the socket for EPOLLOUT only while its outbox has bytes."""
        if link.waits_for_writable != bool(link.outbox):
            link.waits_for_writable = not link.waits_for_writable
            self.poller.epoll.modify(link.sock, _READABLE | (select.EPOLLOUT if link.outbox else 0))

    def _on_link_lost(self, link: IncomingLink | OutgoingLink, reason: str) -> None:
        """Close a link that the peer or the network has ended, and report the peer in `broken`."""
        direction = "from" if isinstance(link, IncomingLink) else "to"
        _logger.info("node %d: connection %s it lost: %s", link.peer_id, direction, reason)
        self.broken.append(link.peer_id)
        self.poller.wake()
        self._close_link(link)

    def _close_link(self, link: IncomingLink | OutgoingLink) -> None:
        if self._by_fd.pop(link.sock.fileno(), None) is not None:
            # Closing leaves the socket in the epoll set as long as a child process has a copy.
            self.poller.epoll.unregister(link.sock)
        with no_fork:  # close() forgets the descriptor before it closes it
            link.sock.close()

        if isinstance(link, OutgoingLink):
            if self._outgoing.get(link.peer_id) is link:
                del self._outgoing[link.peer_id]
            link.dialer.broken(time.monotonic() - link.opened_s)
        elif self._incoming.get(link.peer_id) is link:
            del self._incoming[link.peer_id]

    def _take_handover(self) -> None:
        """Process the new connections and the other events that the background threads have handed over."""
        events = self._handover.take()
        self.refused += sorted(events.refused)
        if events.review:
            self._review()
        for incoming in events.incoming.values():
            self._adopt_incoming(incoming)
        for outgoing in events.outgoing.values():
            self._adopt_outgoing(outgoing)

    def _review(self) -> None:
        """Close the connections of peers that were removed, have moved, or have a different identity.

        Flush a peer's outbox first, as far as the socket allows, because its last messages may notify the
        peer of its removal."""
        for link in list(self._by_fd.values()):
            if isinstance(link, OutgoingLink):
                if self._may_stay(link) and self.peers.dialer(link.peer_id) is link.dialer:
                    continue
                with contextlib.suppress(OSError):
                    link.flush()
            elif self._may_stay(link):
                continue
            _logger.info("node %d: connection closed: the members have changed", link.peer_id)
            self._close_link(link)

    def _may_stay(self, link: IncomingConnection | IncomingLink | OutgoingLink) -> bool:
        return self.peers.may_stay_connected(link.peer_id, link.identity, link.cluster_id)

    def _adopt_incoming(self, connection: IncomingConnection) -> None:
        """Start reading from a new connection. Close the peer's previous incoming connection."""
        if not self._may_stay(connection):
            connection.sock.close()
            return

        old_link = self._incoming.get(connection.peer_id)
        if old_link is not None:
            if old_link.run_id != connection.run_id:  # The peer's previous process has died.
                self.broken.append(connection.peer_id)
            self._close_link(old_link)

        outgoing = self._outgoing.get(connection.peer_id)
        if outgoing is not None and outgoing.run_id != connection.run_id:
            # The outgoing connection leads to the dead process, so dial again.
            self._on_link_lost(outgoing, "it has restarted")

        statistics = self.peers.note_connection(connection.peer_id, connection.identity)
        statistics.connects_in += 1
        link = IncomingLink(connection, statistics)
        self._incoming[connection.peer_id] = link
        self._register(link)

    def _adopt_outgoing(self, connection: Outgoing) -> None:
        """Start sending on a new connection."""
        peer_id = connection.dialer.peer_id
        if self.peers.dialer(peer_id) is not connection.dialer:  # The peer was removed, or has moved.
            connection.sock.close()
            return
        if not self.peers.may_stay_connected(peer_id, connection.identity, connection.cluster_id):
            connection.sock.close()
            connection.dialer.broken(0.0)
            return

        old_link = self._outgoing.get(peer_id)
        if old_link is not None:  # This link is from a dialer that has since been replaced.
            self._close_link(old_link)

        statistics = self.peers.note_connection(peer_id, connection.identity)
        statistics.connects_out += 1
        link = OutgoingLink(connection, self._outbox_bytes, time.monotonic(), statistics)
        self._outgoing[peer_id] = link
        self._register(link)

    def _register(self, link: IncomingLink | OutgoingLink) -> None:
        self._by_fd[link.sock.fileno()] = link
        self.poller.epoll.register(link.sock, _READABLE)
