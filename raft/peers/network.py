"""PeerNetwork: messages between this node and the other members over TCP.

Two connections per pair of nodes, one for each direction: a node sends only on those it dialed itself and
reads only those the peers dialed. So there is never a question which of two connections is the right one, and
a break in either direction shows.

Who owns what: the acceptor, its handshake helpers and the dialers (one thread per peer) own a socket until
the handshake is done, then put it into the Handover; from there on it belongs to the worker, the one thread
that calls receive and send. raft/peers/members.py knows who belongs. Nothing is repeated or kept for an
absent peer: Raft sends again.
"""

from __future__ import annotations

import contextlib
import logging
import select
import time
import uuid
from collections.abc import Callable, Mapping

import msgspec

from super_node.raft.peers.acceptor import Acceptor
from super_node.raft.peers.confirmations import Confirmations
from super_node.raft.peers.dialer import Handover, IncomingConnection, Outgoing
from super_node.raft.peers.frames import MAX_HELLO_BYTES, FrameError, MessageCodec, MessageError
from super_node.raft.peers.handshake import PROTOCOL_VERSION, Address, Hello, PeerAddress
from super_node.raft.peers.links import IncomingLink, OutgoingLink
from super_node.raft.peers.members import Peers
from super_node.raft.peers.messages import ApplicationMessage, PeerMessage
from super_node.runtime.quiet_log import QuietLog
from super_node.runtime.sockets import Buffer, Poller, listen
from super_node.security.tls import Certificates

OUTBOX_BYTES = 64 * 1024 * 1024
READ_BYTES = 256 * 1024  # per socket and turn, so that no peer starves the others
_BACKLOG = 128
_JOIN_S = 3.0
_ID = "0" * 32  # the length of identities and cluster ids
_HOST = "h" * 253  # the longest
_READABLE = select.EPOLLIN | select.EPOLLRDHUP

_logger = logging.getLogger(__name__)


class PeerNetwork:
    """This node's connections to the other members of its cluster, and to its guests (raft/peers/members.py).

    node_id, cluster_name: who this node is. members, cluster_id: see Peers. host, port: where to listen
    (port 0: any, see address); listen_on: the address for that, if host is only what the others dial.
    on_fatal(thread name, exception): called once a background thread dies of a fault in this program; the
    node has to stop. outbox_bytes: bound of what waits for one peer. run_id names this process to its peers
    (default: a new random one), identity this node's data directory. certificates: for TLS, None is without.
    listed: where config.yaml has the nodes. confirmations: for the handshakes to tell and compare.
    restored: whether `restore` has made this node's data directory. message_types: the application's.
    Raises ValueError if the cluster name is too long for a hello.

    peers: who belongs; any thread may ask and tell it. poller: the worker waits in it. For the worker to take
    out: `broken`, peers one of whose connections has ended, so that their process may have died (connections
    that this node dropped do not count), and `refused`, peers at whose address nobody listened. `receiving`
    has the peers whose bytes have arrived without completing a message.

    batches: if set, messages wait for flush(). TCP's congestion window counts packets, and on a lossy link it
    is so small that a burst of short messages would otherwise take several round trips.
    """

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
        listen_on: str = "",
        certificates: Certificates | None = None,
        listed: Mapping[int, Address] | None = None,
        confirmations: Confirmations | None = None,
        message_types: tuple[type[ApplicationMessage], ...] = (),
    ) -> None:
        self.node_id = node_id
        self.run_id = run_id if run_id is not None else uuid.uuid4().hex
        self.address: tuple[str, int] = (listen_on or host, port)  # the actual one after start()
        own = Hello(cluster_name, PROTOCOL_VERSION, node_id, 0, self.run_id, identity, cluster_id, host, port)
        longest = msgspec.structs.replace(own, cluster_id=_ID, raft_port=65535, to_id=2**31, to_identity=_ID)
        longest = msgspec.structs.replace(longest, confirmed=(2**62, 2**62), dialed=(_HOST, 65535))
        if len(msgspec.msgpack.encode(longest)) > MAX_HELLO_BYTES:
            raise ValueError(f"the cluster name is too long for a hello of {MAX_HELLO_BYTES} bytes")
        self._on_fatal = on_fatal
        self._certificates = certificates
        self._outbox_bytes = outbox_bytes
        self._quiet_log = QuietLog(_logger)
        self._codec = MessageCodec(message_types)
        self._buffer = Buffer(READ_BYTES)
        # worker only
        self._incoming: dict[int, IncomingLink] = {}
        self._outgoing: dict[int, OutgoingLink] = {}
        self._by_fd: dict[int, IncomingLink | OutgoingLink] = {}
        self.broken: list[int] = []
        self.refused: list[int] = []
        self.receiving: set[int] = set()
        self.batches = False
        self._batched: set[int] = set()
        self.poller = Poller()
        self._handover = Handover(self.poller.wake)
        self.peers = Peers(
            *(own, members, self._handover, self._quiet_log, on_fatal),
            certificates=certificates,
            listed=listed,
            confirmations=confirmations,
            restored=restored,
            dialed_in=self._incoming,
        )
        self._acceptor: Acceptor | None = None

    # ---- any thread ----------------------------------------------------------------------------------------

    def start(self) -> None:
        """Listen and begin to dial. Raises OSError if the address cannot be listened on. Call it once."""
        listener = listen(*self.address, "other nodes", _BACKLOG)
        self.address = listener.getsockname()[:2]
        self._acceptor = Acceptor(
            listener,
            self.peers.admit,
            on_peer=self._hurry,
            handover=self._handover,
            quiet_log=self._quiet_log,
            on_fatal=self._on_fatal,
            certificates=self._certificates,
        )
        self.peers.start(self.address[1])
        self._acceptor.start()

    def connected(self, peer_id: int) -> bool:
        """Is there a connection to send on?"""
        return peer_id in self._outgoing

    # ---- worker only ---------------------------------------------------------------------------------------

    def newest_rules(self, peer_id: int) -> int:
        """The newest version of the rules that the peer's process knows; 0 while it is not connected."""
        link = self._incoming.get(peer_id)
        return 0 if link is None else link.newest_rules

    def receive(self, events: list[tuple[int, int]]) -> list[tuple[int, PeerMessage]]:
        """Serves the connections of which the poller tells. Returns (sender's id, message), in order per
        sender. A peer that sends rubbish loses its connection, no more."""
        messages: list[tuple[int, PeerMessage]] = []
        for fd, mask in events:
            link = self._by_fd.get(fd)
            if link is None:  # a client's, or dropped a moment ago
                continue
            try:
                if isinstance(link, IncomingLink):
                    complete = link.read(self._buffer, self._codec)
                    if not complete:
                        self.receiving.add(link.peer_id)
                    for message in complete:
                        messages.append((link.peer_id, message))  # noqa: PERF401 - compiled, this is faster
                elif mask & ~select.EPOLLOUT:
                    link.check()
                else:
                    link.flush()
                    self._watch_room(link)
            except OSError as error:
                self._lost(link, str(error))
            except (FrameError, MessageError) as error:
                self._close_link(link)
                self._quiet_log.warning(type(error).__name__, f"node {link.peer_id}", f"dropped: {error}")
        if not self._handover.empty:
            self._take_handover()
        return messages

    def send(self, peer_id: int, message: PeerMessage) -> bool:
        """False: not connected, or the outbox is full; nobody has the message then. True is no promise that
        it arrives. Raises FrameTooLongError for a message above the frame cap (16 MiB)."""
        link = self._outgoing.get(peer_id)
        if link is None:
            return False
        try:
            taken = link.send(self._codec.encode(message), self.batches)
        except OSError as error:
            self._lost(link, str(error))
            return False
        if self.batches:
            self._batched.add(peer_id)
        elif link.outbox:
            self._watch_room(link)
        return taken

    def flush(self) -> None:
        """Send the messages that were batched."""
        while self._batched:
            link = self._outgoing.get(self._batched.pop())
            if link is not None and link.outbox:
                try:
                    link.flush()
                    self._watch_room(link)
                except OSError as error:
                    self._lost(link, str(error))

    def keep_house(self, leader_id: int | None, leaderless: bool, rules: int) -> None:
        """Now and then. leader_id: whom this node follows. leaderless: it knows no living leader, so nodes
        that are no members may become guests. rules: the version in force; who does not know it is
        refused."""
        self.peers.follow(leader_id, leaderless)
        self.peers.rules = rules
        self.peers.expire_guests(self._incoming, self._outgoing)

    def close(self) -> None:
        """Stop the threads, close the sockets. Idempotent. To be called by the worker, or when it has
        ended."""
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

    # ---- inside --------------------------------------------------------------------------------------------

    def _hurry(self, peer_id: int) -> None:
        """The peer has dialed in, so it is up: if its dialer is pausing, it need not (handshake threads)."""
        dialer = self.peers.dialer(peer_id)
        if dialer is not None and peer_id not in self._outgoing:
            dialer.hurry()

    def _watch_room(self, link: OutgoingLink) -> None:
        """Has the poller tell of room in the socket as long as something waits for it."""
        if link.waits_for_room != bool(link.outbox):
            link.waits_for_room = not link.waits_for_room
            self.poller.epoll.modify(link.sock, _READABLE | (select.EPOLLOUT if link.outbox else 0))

    def _lost(self, link: IncomingLink | OutgoingLink, why: str) -> None:
        """The peer, or the network, has ended a connection."""
        way = "from" if isinstance(link, IncomingLink) else "to"
        _logger.info("node %d: connection %s it lost: %s", link.peer_id, way, why)
        self.broken.append(link.peer_id)
        self.poller.wake()
        self._close_link(link)

    def _close_link(self, link: IncomingLink | OutgoingLink) -> None:
        self._by_fd.pop(link.sock.fileno(), None)
        link.sock.close()  # leaves the epoll set with it
        if isinstance(link, OutgoingLink):
            if self._outgoing.get(link.peer_id) is link:
                del self._outgoing[link.peer_id]
            link.dialer.broken(time.monotonic() - link.opened_s)
        elif self._incoming.get(link.peer_id) is link:
            del self._incoming[link.peer_id]

    def _take_handover(self) -> None:
        news = self._handover.take()
        self.refused += sorted(news.refused)
        if news.review:
            self._review()
        for incoming in news.incoming.values():
            self._adopt_incoming(incoming)
        for outgoing in news.outgoing.values():
            self._adopt_outgoing(outgoing)

    def _review(self) -> None:
        """The members have changed: close the connections of who is none any more, has moved, or is somebody
        else. What waits for it leaves first if the socket takes it: it may say that it was removed."""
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
        return self.peers.keeps(link.peer_id, link.identity, link.cluster_id)

    def _adopt_incoming(self, new: IncomingConnection) -> None:
        """Read new from now on; the peer's older connection, which it has given up, goes."""
        if not self._may_stay(new):
            new.sock.close()
            return
        old = self._incoming.get(new.peer_id)
        if old is not None:
            if old.run_id != new.run_id:  # another process: the one we knew has died
                self.broken.append(new.peer_id)
            self._close_link(old)
        outgoing = self._outgoing.get(new.peer_id)
        if outgoing is not None and outgoing.run_id != new.run_id:  # leads to the dead process: dial again
            self._lost(outgoing, "it has restarted")
        statistics = self.peers.note_connection(new.peer_id, new.identity)
        statistics.connects_in += 1
        link = IncomingLink(new, statistics)
        self._incoming[new.peer_id] = link
        self._register(link)

    def _adopt_outgoing(self, new: Outgoing) -> None:
        """Send on new from now on."""
        peer_id = new.dialer.peer_id
        if self.peers.dialer(peer_id) is not new.dialer:  # no longer a member, or it has moved
            new.sock.close()
            return
        if not self.peers.keeps(peer_id, new.identity, new.cluster_id):
            new.sock.close()
            new.dialer.broken(0.0)
            return
        old = self._outgoing.get(peer_id)
        if old is not None:  # of a dialer that has been replaced meanwhile
            self._close_link(old)
        statistics = self.peers.note_connection(peer_id, new.identity)
        statistics.connects_out += 1
        link = OutgoingLink(new, self._outbox_bytes, time.monotonic(), statistics)
        self._outgoing[peer_id] = link
        self._register(link)

    def _register(self, link: IncomingLink | OutgoingLink) -> None:
        self._by_fd[link.sock.fileno()] = link
        self.poller.epoll.register(link.sock, _READABLE)
