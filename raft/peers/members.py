"""Tracks and admits this node's peers: the members, and nodes outside its configuration (*guests*).

For each of them, a *dialer* thread keeps an outgoing connection open. A connection begins with a handshake,
in which the dialing node sends a Hello. The connection then belongs to the worker, the one thread that runs
the Raft loop.

A *guest* is a node that is not in this node's configuration. It may be a leader that was added while this
node was down. New guests are therefore admitted, but only while this node has no live leader. This node dials
a guest at the address in the guest's Hello, in order to reply to it.

A member may have moved, so it is dialed at up to three addresses: those in the log, in config.yaml, and in
the member's own Hello. The handshake verifies that the right node has accepted the connection. If config.yaml
contradicts the log when this node starts, the log's address is not dialed. This node may be a part of a copy
of the cluster, and the original would then be at that address.

A node's *identity* is the random id of its data directory. A member that presents a different identity than
the configuration records has lost its disk, and is refused. Peers.follow() describes the exceptions.
"""

from __future__ import annotations

import logging
import socket
import threading
import time
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from ..core.state import CoreState, Role
from ..security.certificates import Certificates
from ..settings.modes import LIBRARY, Mode, describe_mode_mismatch, how_to_replace
from ..system.quiet_log import QuietLog
from ..system.sockets import Stream
from ..version import FIRST_RULES
from .confirmations import Confirmations
from .dialer import CONNECT_TIMEOUT_S, Dialer, Handover
from .handshake import (
    NO_MARK,
    Address,
    HandshakeError,
    Hello,
    Mark,
    PeerAddress,
    RefusedByPeerError,
    Welcome,
    introduce,
    wrap_outgoing,
)
from .lineage import supersedes
from .links import PeerStatistics

MAX_GUESTS = 16
GUEST_LINGER_S = 10.0  # A guest is forgotten after this long without a connection.
_EXPIRY_S = 1.0  # the interval between two checks for such guests

_logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Guest:
    address: tuple[str, int]
    seen_s: float  # when the guest last had a connection or a handshake


class Peers:
    """The members, the guests and their dialers. Any thread may use this object.

    One lock guards the tables, and is never held during I/O. After a change, Handover.review() asks the
    worker to recheck its connections. The worker does that with may_stay_connected() and dialer().
    """

    def __init__(
        self,
        own: Hello,
        members: Mapping[int, PeerAddress],
        handover: Handover,
        quiet_log: QuietLog,
        on_fatal: Callable[[str, BaseException], None],
        clock: Callable[[], float] = time.monotonic,
        certificates: Certificates | None = None,
        *,
        listed: Mapping[int, Address] | None = None,
        confirmations: Confirmations | None = None,
        restored: bool = False,
        on_second_cluster: Callable[[Hello], None] | None = None,
        on_superseded: Callable[[int, Address], None] | None = None,
        dialed_in: Container[int] = (),
        mode: Mode = LIBRARY,
    ) -> None:
        """Record the members. Dialing begins only with start().

        `own` is the template for this node's Hello, without the fields about the recipient. `dialed_in`
        contains the ids of the peers that have an incoming connection. PeerNetwork describes `listed`,
        `confirmations`, `restored`, `on_second_cluster` and `on_superseded`."""
        self._restored = restored
        self._on_second_cluster = on_second_cluster
        self._on_superseded = on_superseded
        self._listed = listed or {}
        self._confirmations = confirmations or Confirmations(own.identity)
        self._dialed_in = dialed_in
        self._mode = mode
        self._own = own
        self._handover = handover
        self._quiet_log = quiet_log
        self._on_fatal = on_fatal
        self._clock = clock
        self._certificates = certificates

        # Whether a peer has shown that a cluster with this name already exists.
        self.cluster_exists = False
        # Whether a peer has expected a different data directory under this node's id.
        self.other_identity_expected = False
        # Whether a member has dialed this node at this node's address in config.yaml, which proves that the
        # address works.
        self.reached = False
        # The peers whose latest reply was that this node is not a member. follow() clears the set.
        self.not_member_according_to: frozenset[int] = frozenset()
        # The *rules version* that a peer must support (raft/worker/versions.py).
        self.rules = FIRST_RULES
        # The members that did not support that version in their latest handshake.
        self.outdated: frozenset[int] = frozenset()

        self._leader_id: int | None = None
        self._accepts_guests = False
        self._lock = threading.Lock()
        self._members = self._without_self(members)
        self._guests: dict[int, _Guest] = {}
        self._dialers: dict[int, Dialer] = {}
        self._retired: list[Dialer] = []  # the stopped dialers whose threads may still be running
        self._presented_identities: dict[int, str] = {}  # from each peer's latest handshake
        self._announced: dict[int, Address] = {}  # the address in each member's latest Hello
        self._overridden: dict[int, Address] = {}  # the logged addresses that config.yaml contradicts
        self._statistics: dict[int, PeerStatistics] = {}
        self._next_expiry_s = 0.0
        self._running = False

    def announce_rules(self, newest_rules: int) -> None:
        """Set the newest rules version that this node's machine supports. Call it before start()."""
        self._own = replace(self._own, newest_rules=newest_rules)

    def start(self, raft_port: int) -> None:
        """Start dialing. Call this before the first handshake. `raft_port` is the port that is bound."""
        with self._lock:
            self._own = replace(self._own, raft_port=raft_port)
            self._running = True
            for peer_id, member in self._members.items():
                logged = member.host, member.raft_port
                if self._listed.get(peer_id, logged) != logged:
                    self._overridden[peer_id] = logged
                self._dial(peer_id, self._addresses(peer_id))

    def runs_at(self, address: Address, cluster_id: str) -> bool:
        """Return whether another process with this node's identity accepts connections at the address."""
        hello = replace(self._own, to_id=self._own.from_id, cluster_id=cluster_id)
        try:
            with socket.create_connection(address, CONNECT_TIMEOUT_S) as sock:
                introduce(wrap_outgoing(sock, self._certificates), hello)
        except RefusedByPeerError as refusal:
            return refusal.cause == "copy"
        except HandshakeError, OSError, ValueError:  # ValueError: the host name is invalid
            pass
        return False

    def set_members(self, members: Mapping[int, PeerAddress], cluster_id: str) -> None:
        """Replace the members. An entry for this node itself is ignored.

        New members are dialed, and members that have moved are redialed. The worker closes the connections
        of removed members, and of members whose recorded identity has changed. That happens after this method
        returns, and the messages already sent to a removed member still arrive.

        An empty `cluster_id` keeps the current id. Pass an id only from a committed configuration. Nodes with
        different ids refuse each other, so an id that is later rolled back would isolate this node forever.
        """
        others = self._without_self(members)
        with self._lock:
            old_members = self._members
            self._members = others
            self._own = replace(self._own, cluster_id=cluster_id or self._own.cluster_id)
            for peer_id in others.keys() & self._guests.keys():
                del self._guests[peer_id]  # The guest is now a member, so its configured address applies.
            if not self._running:
                return

            for peer_id in self._dialers.keys() - others.keys() - self._guests.keys():
                self._retire(peer_id)
            for peer_id, member in others.items():
                if peer_id in old_members and old_members[peer_id].identity and not member.identity:
                    # The member was removed and added again, so forget its old identity.
                    self._retire(peer_id)
                    self._presented_identities.pop(peer_id, None)
                self._dial(peer_id, self._addresses(peer_id))
            self._prune()

        self._handover.review()

    def follow(self, leader_id: int | None, accepts_guests: bool) -> None:
        """Set the leader that this node follows, and whether non-members may connect as guests.

        This node's configuration may be outdated, so the leader may connect even if its identity differs
        from the recorded identity. While guests are accepted, the same applies to every peer.

        Only the worker calls this method. After each change, the worker rechecks all connections."""
        if (leader_id, accepts_guests) != (self._leader_id, self._accepts_guests):
            self._leader_id = leader_id
            self._accepts_guests = accepts_guests
            with self._lock:
                self.not_member_according_to = frozenset()
            self._handover.review()

    def close(self) -> list[Dialer]:
        """Stop all dialers and return them. The caller joins their threads."""
        with self._lock:
            self._running = False
            dialers = [*self._dialers.values(), *self._retired]
            self._dialers.clear()
            self._retired.clear()

        for dialer in dialers:
            dialer.stop()
        return dialers

    # ---- handshakes ----------------------------------------------------------------------------------------

    def admit(self, hello: Hello, source: str) -> Welcome:
        """Return the Welcome for a Hello from the host `source`, or raise HandshakeError to refuse it.

        A non-member becomes a guest if guests are accepted. The handshake threads call this method."""
        if self._on_second_cluster is not None and self._is_second_cluster(hello):
            self._on_second_cluster(hello)

        with self._lock:
            own = self._own
            if not self._running:
                raise HandshakeError("closed", "this node is stopping")
            if hello.cluster_id and hello.cluster == own.cluster:
                self.cluster_exists = True

            try:
                check_hello(hello, own, self._mode)
            except HandshakeError as refusal:
                # The dialer expects another data directory here. If this node has a live leader, the cluster
                # is using this directory, so the dialer's record is taken to be outdated.
                if refusal.cause == "identity" and self._has_leader():
                    raise _outdated_record_error(hello.from_id, own.from_id) from None
                if refusal.cause == "identity":
                    self.other_identity_expected = True
                raise

            self._check_rules(hello.from_id, hello.newest_rules)
            if self._restored and not hello.cluster_id:
                self._check_without_cluster_id(hello)

            is_new_guest = False
            if hello.from_id in self._members:
                self._check_identity(hello.from_id, self._required_identity(hello.from_id), hello.identity)
                self._note_addresses(hello)
            else:
                is_new_guest = self._admit_guest(hello, source)

        # `confirmed` describes the directory `to_identity`, so it means nothing without that identity.
        self._check_own_data(hello.from_id, hello.confirmed if hello.to_identity else NO_MARK)
        if is_new_guest:
            text = "node %d: is not a member here, and is accepted as a guest; replying to %s:%d"
            _logger.info(text, hello.from_id, *reply_address(hello, source))

        confirmed = self._confirmations.mark_of(hello.identity)
        return Welcome(own.from_id, own.run_id, own.identity, own.cluster_id, own.newest_rules, confirmed)

    def _greet(self, peer_id: int, sock: Stream, dialed: Address) -> Welcome:
        """Run the dialer's side of the handshake, and verify the peer. The dialer threads call this method.

        Raise HandshakeError if the peer refuses this node, or is not the expected node. Raise OSError if the
        connection fails."""
        with self._lock:
            expected = self._expected_identity(peer_id)
        confirmed = self._confirmations.mark_of(expected)
        hello = replace(self._own, to_id=peer_id, to_identity=expected, confirmed=confirmed, dialed=dialed)

        try:
            welcome = introduce(sock, hello)
        except RefusedByPeerError as refusal:
            if refusal.cause == "superseded" and self._on_superseded is not None:
                self._on_superseded(peer_id, dialed)
            # These refusals come from a member of an existing cluster. They mean that this node was never
            # added, has lost its disk, or runs a release that is too old.
            if refusal.cause in ("sender", "guests", "identity", "rules"):
                self.cluster_exists = True
            if refusal.cause == "sender" and not self._has_leader():
                with self._lock:
                    self.not_member_according_to |= {peer_id}
            raise

        with self._lock:
            self.not_member_according_to -= {peer_id}
            own = self._own
            expected = self._expected_identity(peer_id)
        if welcome.cluster_id:
            self.cluster_exists = True

        check_cluster_id(peer_id, welcome.cluster_id, own, self._mode)
        self._check_identity(peer_id, expected, welcome.identity)
        with self._lock:
            self._check_rules(peer_id, welcome.newest_rules)
        self._check_own_data(peer_id, welcome.confirmed)
        return welcome

    def _check_rules(self, peer_id: int, newest: int) -> None:
        """Raise HandshakeError if the peer's `newest` rules version is too old. The caller holds the lock."""
        if newest >= self.rules:
            self.outdated -= {peer_id}
            return

        if peer_id in self._members:
            self.outdated |= {peer_id}
        raise HandshakeError(
            "rules",
            f"node {peer_id} runs a release that knows the rules up to version {newest}, but node "
            f"{self._own.from_id} requires version {self.rules}: upgrade node {peer_id}. The upgraded nodes "
            "pause until they are a majority",
            peer_id,
        )

    def _is_second_cluster(self, hello: Hello) -> bool:
        """Return whether this node is alone in its cluster, although the dialer's cluster includes it."""
        own = self._own
        is_meant = hello.cluster == own.cluster and hello.to_id == own.from_id != hello.from_id
        return is_meant and not self._members and not _cluster_ids_agree(hello.cluster_id, own.cluster_id)

    def _has_leader(self) -> bool:
        return self._leader_id is not None and not self._accepts_guests

    def _check_identity(self, peer_id: int, recorded: str, presented: str) -> None:
        """Raise HandshakeError if the peer presents a different identity than the recorded identity.

        The error normally advises to replace the node (Mode.replace), which gives a member a new identity.
        That may have happened already, without a follower's log having the new identity yet. A follower
        therefore reports only that its record may be outdated."""
        if recorded in ("", presented):
            return
        if self._has_leader() and self._leader_id != self._own.from_id:
            raise _outdated_record_error(self._own.from_id, peer_id)
        raise HandshakeError("identity", _lost_directory_text(self._mode, peer_id), peer_id)

    def _check_without_cluster_id(self, hello: Hello) -> None:
        """Raise HandshakeError unless a peer without a cluster id is a member with the recorded identity.

        This check is for a node that was restored from a backup, and applies even while it has no leader.
        In a restored cluster, every member with data has the cluster id from its snapshot. So this peer
        either has no data or is from the old cluster. A node of the old cluster must be kept out, because it
        would win an election with its longer log."""
        member = self._members.get(hello.from_id)
        if member is None:
            raise non_member_error(hello.from_id, self._own, self._mode)
        self._check_identity(hello.from_id, member.identity, hello.identity)

    def _check_own_data(self, peer_id: int, confirmed: Mark) -> None:
        """Check this node's disk against the term and the log index that it once `confirmed` to the peer.

        A disk with a lower term or a shorter log was restored to an older state (confirmations.py). In that
        case, end all connections and raise HandshakeError."""
        self._confirmations.compare(peer_id, confirmed)
        if self._confirmations.is_outdated:
            with self._lock:
                for dialer in self._dialers.values():
                    dialer.stop()
            self._handover.review()

            node_id = self._own.from_id
            fix = how_to_replace(self._mode, node_id)
            raise HandshakeError("identity", f"node {node_id} {OUTDATED_DISK}: {fix}")

    def _note_addresses(self, hello: Hello) -> None:
        """Record the address that a member announces, and whether it has reached this node's own address.

        Also update the member's dialer with the announced address.

        Raise HandshakeError if the same data directory is still connected from another address, which
        suggests a copy of the node. The caller holds the lock."""
        peer_id = hello.from_id
        address = (hello.host, hello.raft_port)
        old_address = self._announced.get(peer_id, address)
        if (
            old_address != address
            and peer_id in self._dialed_in
            and self._presented_identities.get(peer_id) == hello.identity
        ):
            old_host, old_port = old_address
            raise HandshakeError(
                "copy",
                f"node {peer_id} is still connected from {old_host}:{old_port}. Unless it has just moved, "
                f"stop the copy of it{self._mode.copy_hint}",
                peer_id,
            )

        if hello.dialed == (self._own.host, self._own.raft_port):
            self.reached = True
        if hello.host not in _ANY_HOST and 0 < hello.raft_port < 65536:
            self._announced[peer_id] = address
            self._dial(peer_id, self._addresses(peer_id))

    def _admit_guest(self, hello: Hello, source: str) -> bool:
        """Admit a non-member as a guest, or raise HandshakeError. Return whether the guest is new.

        An existing guest may reconnect even when no new guests are accepted, because that guest may be this
        node's leader. The caller holds the lock."""
        peer_id = hello.from_id
        now = self._clock()
        is_guest = peer_id in self._guests
        if not is_guest and not self._accepts_guests:
            raise non_member_error(peer_id, self._own, self._mode)
        if not is_guest and len(self._guests) >= MAX_GUESTS:
            raise non_member_error(peer_id, self._own, self._mode, len(self._guests))

        address = reply_address(hello, source)
        self._guests[peer_id] = _Guest(address, now)
        self._dial(peer_id, (address,))
        return not is_guest

    # ---- for the worker ------------------------------------------------------------------------------------

    def may_stay_connected(self, peer_id: int, identity: str, cluster_id: str) -> bool:
        """Return whether a peer that has presented this identity and cluster id may stay connected."""
        with self._lock:
            own = self._own
            required_identity = self._required_identity(peer_id)
            is_member_or_guest = peer_id in self._members or peer_id in self._guests

        ids_match = required_identity in ("", identity) and _cluster_ids_agree(cluster_id, own.cluster_id)
        return is_member_or_guest and ids_match and not self._confirmations.is_outdated

    def dialer(self, peer_id: int) -> Dialer | None:
        """Return the peer's dialer, or None if the peer is not being dialed."""
        return self._dialers.get(peer_id)

    def note_connection(self, peer_id: int, identity: str) -> PeerStatistics:
        """Record the identity that a peer has presented on a new connection. Return the peer's counters."""
        with self._lock:
            if identity:
                self._presented_identities[peer_id] = identity
            else:
                self._presented_identities.pop(peer_id, None)
            return self._statistics.setdefault(peer_id, PeerStatistics())

    def expire_guests(self, *connected: Container[int]) -> None:
        """Forget the guests that have had no connection for GUEST_LINGER_S.

        Each container in `connected` has the ids of the peers with a connection in one direction."""
        if not self._guests or self._clock() < self._next_expiry_s:
            return

        expired = []
        with self._lock:
            now = self._clock()
            self._next_expiry_s = now + _EXPIRY_S
            for peer_id, guest in list(self._guests.items()):
                if any(peer_id in peer_ids for peer_ids in connected):
                    guest.seen_s = now
                elif now - guest.seen_s >= GUEST_LINGER_S:
                    expired.append(peer_id)
                    del self._guests[peer_id]
                    self._retire(peer_id)
            self._prune()

        for peer_id in expired:
            _logger.info("node %d: the guest is gone", peer_id)

    # ---- for any thread ------------------------------------------------------------------------------------

    def presented_identities(self) -> dict[int, str]:
        """Return the identity from each peer's latest handshake. Omit the peers that have presented none."""
        with self._lock:
            return dict(self._presented_identities)

    def statistics(self) -> dict[int, PeerStatistics]:
        """Return the counters by peer id. The counters are live objects, not copies."""
        with self._lock:
            return dict(self._statistics)

    def _without_self(self, members: Mapping[int, PeerAddress]) -> dict[int, PeerAddress]:
        return {peer_id: member for peer_id, member in members.items() if peer_id != self._own.from_id}

    # ---- the caller holds the lock -------------------------------------------------------------------------

    def _is_identity_trusted(self, peer_id: int) -> bool:
        """Return whether the peer may present any identity, because this node's record may be outdated."""
        return self._accepts_guests or peer_id == self._leader_id

    def _required_identity(self, peer_id: int) -> str:
        """Return the identity that the peer must present, or "" if any identity is accepted."""
        member = self._members.get(peer_id)
        return "" if member is None or self._is_identity_trusted(peer_id) else member.identity

    def _expected_identity(self, peer_id: int) -> str:
        """Return the identity that this node expects when it dials the peer.

        That is normally the recorded identity. If the peer's identity is trusted, and the peer has presented
        an identity in an earlier handshake, the presented identity is expected instead."""
        member = self._members.get(peer_id)
        recorded = "" if member is None else member.identity
        if self._is_identity_trusted(peer_id):
            return self._presented_identities.get(peer_id, recorded)
        return recorded

    def _addresses(self, peer_id: int) -> tuple[Address, ...]:
        """Return a member's possible addresses, the most likely first.

        The sources are the Raft log (`logged`), config.yaml (`listed`) and the member's Hello (`announced`).
        The announced address comes first if another source confirms it. Otherwise the logged address comes
        first, unless config.yaml has overridden it."""
        member = self._members[peer_id]
        logged = member.host, member.raft_port
        listed = self._listed.get(peer_id)
        announced = self._announced.get(peer_id)
        if announced == logged:
            return (logged,)

        candidates: tuple[Address | None, ...] = (logged, announced, listed)
        if self._overridden.get(peer_id) == logged:
            candidates = (listed, announced)
        elif announced == listed:
            candidates = (announced, logged)
        return tuple(dict.fromkeys(address for address in candidates if address is not None))

    def _dial(self, peer_id: int, addresses: tuple[Address, ...]) -> None:
        """Ensure that a dialer dials the peer at these addresses.

        An existing dialer is kept if its addresses are the same, or if it has reached the first address."""
        if self._confirmations.is_outdated:
            return

        current = self._dialers.get(peer_id)
        if current is not None:
            if current.addresses == addresses or current.address == addresses[0]:
                current.addresses = addresses
                return
            self._retire(peer_id)
            self._handover.review()

        self._statistics.setdefault(peer_id, PeerStatistics())
        dialer = Dialer(
            peer_id,
            addresses,
            partial(self._greet, peer_id),
            self._handover,
            self._quiet_log,
            self._on_fatal,
            self._certificates,
        )
        self._dialers[peer_id] = dialer
        dialer.start()

    def _retire(self, peer_id: int) -> None:
        """Stop the peer's dialer, and keep it in `_retired` until its thread has ended."""
        dialer = self._dialers.pop(peer_id, None)
        self._retired = [retired for retired in self._retired if not retired.join(0)]
        if dialer is not None:
            dialer.stop()
            self._retired.append(dialer)

    def _prune(self) -> None:
        """Forget the nodes that are neither members nor guests, so that strangers cannot fill the tables."""
        peer_ids = self._members.keys() | self._guests.keys()
        for table in (self._presented_identities, self._announced, self._statistics):
            for peer_id in table.keys() - peer_ids:
                del table[peer_id]


# The text of a refusal is sent to the refused node, so it appears in the program logs of both nodes. The
# texts below therefore name nodes by their ids. Most of them end with the operator's next step.

_ANY_HOST = frozenset({"", "0.0.0.0", "::"})  # the wildcard addresses, which another node cannot dial
OUTDATED_DISK = "has less than it once confirmed, as after a return to an older image or copy of its disk"


def check_hello(hello: Hello, own: Hello, mode: Mode) -> None:
    """Raise HandshakeError unless the dialer belongs to this cluster, and has reached the node it intended.

    The error's cause is "cluster", "superseded", "target", "copy", "sender" or "identity". "identity" means
    that the dialer expects a different data directory on this node."""
    # The super node program and a program that uses Raft as a library must not connect.
    if mode_mismatch := describe_mode_mismatch(hello.cluster, own.cluster):
        text = f"node {hello.from_id} belongs to {mode_mismatch}, as node {own.from_id} does"
        raise HandshakeError("cluster", f"{text}: correct the addresses in config.yaml", hello.from_id)
    if hello.cluster != own.cluster:
        raise HandshakeError(
            "cluster",
            f"node {hello.from_id} belongs to cluster {hello.cluster[:100]!r}, node {own.from_id} to "
            f"{own.cluster[:100]!r}: correct cluster.name or the addresses in config.yaml",
            hello.from_id,
        )
    if hello.to_id == own.from_id and supersedes(own.cluster_id, hello.cluster_id):
        text = f"node {own.from_id} belongs to a cluster that was restored from a backup of the dialer's"
        raise HandshakeError("superseded", text, hello.from_id)
    check_cluster_id(hello.from_id, hello.cluster_id, own, mode)

    if hello.to_id != own.from_id:
        text = f"the dialer expects node {hello.to_id}, but this is node {own.from_id}"
        raise HandshakeError("target", f"{text}: correct the addresses", hello.from_id)
    if hello.identity and hello.identity == own.identity:
        text = f"a copy of the data directory of node {own.from_id} was started, and must not join"
        raise HandshakeError("copy", text, hello.from_id)
    if hello.from_id == own.from_id:
        text = f"two nodes claim to be node {own.from_id}: each needs a unique id"
        raise HandshakeError("sender", text, hello.from_id)
    if hello.to_identity and hello.to_identity != own.identity:
        raise HandshakeError("identity", _lost_directory_text(mode, own.from_id), hello.from_id)


def _cluster_ids_agree(cluster_id: str, other: str) -> bool:
    """Return False if both nodes have a cluster id and the two ids differ. Otherwise return True."""
    return not cluster_id or other in ("", cluster_id)


def check_cluster_id(peer_id: int, cluster_id: str, own: Hello, mode: Mode) -> None:
    """Raise HandshakeError if the peer belongs to another cluster that has the same name."""
    if not _cluster_ids_agree(cluster_id, own.cluster_id):
        raise HandshakeError(
            "cluster",
            f"node {peer_id} and node {own.from_id} belong to different clusters: another cluster of the "
            f"same name, perhaps one restored from a backup. {mode.other_cluster}",
            peer_id,
        )


def non_member_error(peer_id: int, own: Hello, mode: Mode, guests: int | None = None) -> HandshakeError:
    """Return the error that refuses a non-member.

    If the reason is that this node has too many guests, `guests` is their number."""
    guests_note = "" if guests is None else f" (which has {guests} guests already)"
    add_command = mode.add_node.replace("{id}", str(peer_id))
    return HandshakeError(
        "sender" if guests is None else "guests",
        f"node {peer_id} is not a member in the configuration of node {own.from_id}{guests_note}: it tries "
        f"again by itself; if it was never added or has been removed, {add_command} is the way in",
        peer_id,
    )


def reply_address(hello: Hello, source: str) -> tuple[str, int]:
    """Return the address at which to dial a guest, which is the listening address in the guest's Hello.

    If the guest listens on a wildcard address, use `source`, the host from which it has dialed. Raise
    HandshakeError if the Hello has no valid node id or port."""
    if hello.from_id < 1 or not 0 < hello.raft_port < 65536:
        text = f"node {hello.from_id} is not a member, and sent no address for replies"
        raise HandshakeError("sender", text, hello.from_id)

    host = source if hello.host in _ANY_HOST else hello.host
    return host, hello.raft_port


def _outdated_record_error(recorder_id: int, node_id: int) -> HandshakeError:
    """Return the error for a node, `recorder_id`, whose log may have an old identity for `node_id`."""
    text = f"the log of node {recorder_id} has another data directory for node {node_id}"
    return HandshakeError(
        "sender", f"{text}: this resolves when it catches up; otherwise the leader's log has the fix"
    )


def _lost_directory_text(mode: Mode, node_id: int) -> str:
    return (
        f"node {node_id} has lost its data directory (or has another one, perhaps from before a restore); "
        f"its promises are gone: {how_to_replace(mode, node_id)}"
    )


def peer_addresses(state: CoreState) -> dict[int, PeerAddress]:
    """Return the address and the required identity of every node that this node exchanges messages with.

    These nodes are the members of the configuration in effect, and those of the committed configuration
    before it. A removed member still receives the log until its removal is committed.

    An identity is required only if all of these configurations agree on it, for two reasons:

    - An uncommitted record may be rolled back, so it must not keep a node out.
    - A committed record may be outdated. After a restart, the committed configuration is the snapshot's.
      A server that has since been removed and added again has a new identity. Without that server, there
      might be no quorum to commit the entry that records the new identity.

    A leader always requires the newest recorded identity, because it must not count replies from another
    data directory."""
    servers = [server for _, configuration in state.configurations for server in configuration.servers]
    identities: dict[int, set[str]] = {}
    for server in servers:
        identities.setdefault(server.id, set()).add(server.identity)
    if state.role is Role.LEADER:
        identities |= {server.id: {server.identity} for server in state.configuration.servers}

    addresses = {}
    for server in servers:
        identity = server.identity if len(identities[server.id]) == 1 else ""
        addresses[server.id] = PeerAddress(server.host, server.raft_port, identity)
    return addresses
