"""Whom this node is connected with: the members of its configuration, its guests, a dialer for each of them.

A guest is a node that this one does not know as a member, let in because this node has no living leader: it
may be the leader, added while this node was away. Its address comes from its hello, so that it can be
answered.

A member may have moved. It is dialed where the log has it, where config.yaml lists it, and where its own
hello says that it is; the handshake shows whether the right node has answered.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from super_node.raft.core.state import CoreState, Role
from super_node.raft.modes import PRODUCT, Mode, how_to_replace, mode_of, other_mode
from super_node.raft.peers.confirmations import Confirmations
from super_node.raft.peers.dialer import Dialer, Handover
from super_node.raft.peers.handshake import (
    NOTHING,
    Address,
    HandshakeError,
    Hello,
    Mark,
    PeerAddress,
    RefusedByPeerError,
    Welcome,
    introduce,
)
from super_node.raft.peers.links import PeerStatistics
from super_node.runtime.program import PROGRAM
from super_node.runtime.quiet_log import QuietLog
from super_node.runtime.rules import FIRST
from super_node.runtime.sockets import Stream
from super_node.security.tls import Certificates

MAX_GUESTS = 16
GUEST_LINGER_S = 10.0  # a guest that has been gone for so long is forgotten
_EXPIRY_S = 1.0

_logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Guest:
    address: tuple[str, int]
    seen_s: float  # when it last had a connection, or shook hands


class Peers:
    """Members, guests, dialers, and what is known of each: one lock, held for no I/O. Any thread.

    cluster_heard: whether a peer has shown that a cluster of this name has been founded. other_data_wanted:
    whether a peer has looked for another data directory under this node's id. The worker learns of changes by
    handover.review() and asks keeps() and dialer() which connections may stay.

    rules: the version in force, as far as this node has applied the log. Who cannot apply them is refused.
    reached: whether a member has dialed this node at the address that it takes for its own.
    disowned_by: the peers whose latest reply was that this node is no member, until it follows a leader.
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
        dialed_in: Container[int] = (),
    ) -> None:
        """own: what this node says of itself, to nobody yet. listed, confirmations, restored: see
        PeerNetwork. dialed_in: the peers whose connections the worker reads."""
        self._restored = restored
        self._listed = listed or {}
        self._confirmations = confirmations or Confirmations(own.identity)
        self._dialed_in = dialed_in
        self._mode = mode_of(own.cluster)
        self._own = replace(own, newest_rules=self._mode.newest_rules)
        self._handover = handover
        self._quiet_log = quiet_log
        self._on_fatal = on_fatal
        self._clock = clock
        self._certificates = certificates
        self.cluster_heard = self.other_data_wanted = self.reached = False
        self.disowned_by: frozenset[int] = frozenset()
        self.rules = FIRST
        self._leader_id: int | None = None
        self._open_to_strangers = False
        self._lock = threading.Lock()
        self._members = self._others(members)
        self._guests: dict[int, _Guest] = {}
        self._dialers: dict[int, Dialer] = {}
        self._retired: list[Dialer] = []
        self._heard: dict[int, str] = {}
        self._announced: dict[int, Address] = {}  # by the members themselves
        self._statistics: dict[int, PeerStatistics] = {}
        self._next_expiry_s = 0.0
        self._running = False

    def start(self, raft_port: int) -> None:
        """Begin to dial; before the first handshake. raft_port: where this node really listens."""
        with self._lock:
            self._own = replace(self._own, raft_port=raft_port)
            self._running = True
            for peer_id in self._members:
                self._dial(peer_id, self._addresses(peer_id))

    def set_members(self, members: Mapping[int, PeerAddress], cluster_id: str) -> None:
        """From now on these are the members (this node's own entry is ignored): start dialing new ones, drop
        the connections of those that have gone or whose recorded identity is another one, redial those that
        have moved. What was sent to one that goes still arrives. Returns before the worker has closed what
        has to be closed.

        cluster_id: the cluster's name for itself; "" leaves it as it is. Take it from a committed
        configuration alone: nodes with different ones never talk again, so a name that is rolled back later
        would cut this node off for good.
        """
        others = self._others(members)
        with self._lock:
            before, self._members = self._members, others
            self._own = replace(self._own, cluster_id=cluster_id or self._own.cluster_id)
            for peer_id in others.keys() & self._guests.keys():
                del self._guests[peer_id]  # the configuration knows better where it is
            if not self._running:
                return
            for peer_id in self._dialers.keys() - others.keys() - self._guests.keys():
                self._retire(peer_id)
            for peer_id, member in others.items():
                if peer_id in before and before[peer_id].identity and not member.identity:
                    self._retire(peer_id)  # removed and added again: forget its old identity
                    self._heard.pop(peer_id, None)
                self._dial(peer_id, self._addresses(peer_id))
            self._prune()
        self._handover.review()

    def follow(self, leader_id: int | None, open_to_strangers: bool) -> None:
        """Whom this node follows, and whether nodes that are no members may become guests. Then, and of the
        leader, no recorded identity is held against a peer, for this node may be the one that is behind. When
        that ends, all connections are looked at again. Worker."""
        if (leader_id, open_to_strangers) != (self._leader_id, self._open_to_strangers):
            self._leader_id, self._open_to_strangers = leader_id, open_to_strangers
            with self._lock:
                self.disowned_by = frozenset()
            self._handover.review()

    def close(self) -> list[Dialer]:
        """No dials any more; returns the dialers, stopped but not joined."""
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
        """The answer to a hello that came from the host source; makes a stranger a guest while that is
        allowed. Raises HandshakeError. Handshake threads."""
        with self._lock:
            own = self._own
            if not self._running:
                raise HandshakeError("closed", "this node is stopping")
            if hello.cluster_id and hello.cluster == own.cluster:
                self.cluster_heard = True
            try:
                check_hello(hello, own)
            except HandshakeError as refusal:
                if refusal.cause == "identity" and self._has_leader():
                    raise _out_of_date(hello.from_id, own.from_id) from None
                self.other_data_wanted |= refusal.cause == "identity"
                raise
            check_rules(hello.from_id, hello.newest_rules, self.rules)
            if self._restored and not hello.cluster_id:
                self._check_nameless(hello)
            if hello.from_id in self._members:
                self._check_identity(hello.from_id, self._recorded(hello.from_id), hello.identity)
                self._note_addresses(hello)
            new = hello.from_id not in self._members and self._admit_guest(hello, source)
        self._check_own_data(hello.from_id, hello.confirmed if hello.to_identity else NOTHING)
        if new:
            text = "node %d: is not a member here, and is accepted as a guest; replying to %s:%d"
            _logger.info(text, hello.from_id, *answer_address(hello, source))
        confirmed = self._confirmations.of(hello.identity)
        return Welcome(own.from_id, own.run_id, own.identity, own.cluster_id, own.newest_rules, confirmed)

    def _greet(self, peer_id: int, sock: Stream, dialed: Address) -> Welcome:
        """Introduce this node. Raises HandshakeError if it is refused, or unless the node that answers is the
        one meant; OSError. Dialer threads."""
        with self._lock:
            expected = self._expected(peer_id)
        confirmed = self._confirmations.of(expected)
        hello = replace(self._own, to_id=peer_id, to_identity=expected, confirmed=confirmed, dialed=dialed)
        try:
            welcome = introduce(sock, hello)
        except RefusedByPeerError as refusal:
            # Members of a cluster refuse nodes that have lost their disk, were never added or are too old.
            if refusal.cause in ("sender", "guests", "identity", "rules"):
                self.cluster_heard = True
            if refusal.cause == "sender" and not self._has_leader():
                with self._lock:
                    self.disowned_by |= {peer_id}
            raise
        with self._lock:
            self.disowned_by -= {peer_id}
            own, expected = self._own, self._expected(peer_id)
        if welcome.cluster_id:
            self.cluster_heard = True
        check_cluster_id(peer_id, welcome.cluster_id, own)
        self._check_identity(peer_id, expected, welcome.identity)
        check_rules(peer_id, welcome.newest_rules, self.rules)
        self._check_own_data(peer_id, welcome.confirmed)
        return welcome

    def _has_leader(self) -> bool:
        return self._leader_id is not None and not self._open_to_strangers

    def _check_identity(self, peer_id: int, recorded: str, said: str) -> None:
        """Raises HandshakeError if another data directory than the peer's is recorded for it. A follower
        leaves it to its leader to call for `replace`: its own record may be from before one."""
        if recorded in ("", said):
            return
        if self._has_leader() and self._leader_id != self._own.from_id:
            raise _out_of_date(self._own.from_id, peer_id)
        raise HandshakeError("identity", _lost_directory(self._mode, peer_id), peer_id)

    def _check_nameless(self, hello: Hello) -> None:
        """A restored node checks a peer that names no cluster id, even while it has no leader.

        Every member with data has the id from its snapshot. So this peer is empty or belongs to the old
        cluster, and an old node would win the vote with its longer log."""
        member = self._members.get(hello.from_id)
        if member is None:
            raise refuse_stranger(hello.from_id, self._own)
        self._check_identity(hello.from_id, member.identity, hello.identity)

    def _check_own_data(self, peer_id: int, confirmed: Mark) -> None:
        """Raises HandshakeError (identity), and ends all connections, if this node has less than that."""
        self._confirmations.compare(peer_id, confirmed)
        if self._confirmations.set_back:
            with self._lock:
                for dialer in self._dialers.values():
                    dialer.stop()
            self._handover.review()
            node_id = self._own.from_id
            fix = how_to_replace(self._mode, node_id)
            raise HandshakeError("identity", f"node {node_id} {SET_BACK}: {fix}")

    def _note_addresses(self, hello: Hello) -> None:
        """Under the lock: where a member says that it is, and where it has found this node. Raises
        HandshakeError (copy) if it is still connected from elsewhere."""
        peer_id, address = hello.from_id, (hello.host, hello.raft_port)
        before = self._announced.get(peer_id, address)
        if before != address and peer_id in self._dialed_in and self._heard.get(peer_id) == hello.identity:
            other_way = f": `{PROGRAM} restore` creates a second cluster" if self._mode is PRODUCT else ""
            raise HandshakeError(
                "copy",
                f"node {peer_id} is still connected from {before[0]}:{before[1]}. Unless it has just moved, "
                f"stop the copy of it{other_way}",
                peer_id,
            )
        self.reached |= hello.dialed == (self._own.host, self._own.raft_port)
        if hello.host not in _ANY_HOST and 0 < hello.raft_port < 65536:
            self._announced[peer_id] = address
            self._dial(peer_id, self._addresses(peer_id))

    def _admit_guest(self, hello: Hello, source: str) -> bool:
        """Under the lock. True for a new one. One that is there already may come again while the door is
        closed: it may be the very leader that closed it."""
        peer_id, now = hello.from_id, self._clock()
        known = peer_id in self._guests
        if not known and not self._open_to_strangers:
            raise refuse_stranger(peer_id, self._own)
        if not known and len(self._guests) >= MAX_GUESTS:
            raise refuse_stranger(peer_id, self._own, len(self._guests))
        address = answer_address(hello, source)
        self._guests[peer_id] = _Guest(address, now)
        self._dial(peer_id, (address,))
        return not known

    # ---- the worker's questions ----------------------------------------------------------------------------

    def keeps(self, peer_id: int, identity: str, cluster_id: str) -> bool:
        """May a peer that introduced itself so stay connected?"""
        with self._lock:
            own, recorded = self._own, self._recorded(peer_id)
            known = peer_id in self._members or peer_id in self._guests
        same = recorded in ("", identity) and _may_be_one(cluster_id, own.cluster_id)
        return known and same and not self._confirmations.set_back

    def dialer(self, peer_id: int) -> Dialer | None:
        """Who dials the peer, None if nobody does."""
        return self._dialers.get(peer_id)

    def note_connection(self, peer_id: int, identity: str) -> PeerStatistics:
        """Note a new connection and what the peer said it is; returns where to count what goes over it."""
        with self._lock:
            if identity:
                self._heard[peer_id] = identity
            else:
                self._heard.pop(peer_id, None)
            return self._statistics.setdefault(peer_id, PeerStatistics())

    def expire_guests(self, *present: Container[int]) -> None:
        """Forget the guests that have been gone for GUEST_LINGER_S; present: who has a connection in either
        direction."""
        if not self._guests or self._clock() < self._next_expiry_s:
            return
        gone = []
        with self._lock:
            now = self._clock()
            self._next_expiry_s = now + _EXPIRY_S
            for peer_id, guest in list(self._guests.items()):
                if any(peer_id in each for each in present):
                    guest.seen_s = now
                elif now - guest.seen_s >= GUEST_LINGER_S:
                    gone.append(peer_id)
                    del self._guests[peer_id]
                    self._retire(peer_id)
            self._prune()
        for peer_id in gone:
            _logger.info("node %d: the guest is gone", peer_id)

    # ---- anybody's questions -------------------------------------------------------------------------------

    def heard_identities(self) -> dict[int, str]:
        """The name of its data directory by member or guest, as its last handshake said; who has said none is
        left out."""
        with self._lock:
            return dict(self._heard)

    def statistics(self) -> dict[int, PeerStatistics]:
        """The live counters by peer."""
        with self._lock:
            return dict(self._statistics)

    # ---- under the lock ------------------------------------------------------------------------------------

    def _others(self, members: Mapping[int, PeerAddress]) -> dict[int, PeerAddress]:
        return {peer_id: each for peer_id, each in members.items() if peer_id != self._own.from_id}

    def _trusted(self, peer_id: int) -> bool:
        """Whether the peer's identity is not held against it: this node may be the one that is behind."""
        return self._open_to_strangers or peer_id == self._leader_id

    def _recorded(self, peer_id: int) -> str:
        member = self._members.get(peer_id)
        return "" if member is None or self._trusted(peer_id) else member.identity

    def _expected(self, peer_id: int) -> str:
        """Whom this node looks for when it dials: a trusted peer as it has introduced itself, if it has;
        nobody is trusted before."""
        member = self._members.get(peer_id)
        recorded = "" if member is None else member.identity
        return self._heard.get(peer_id, recorded) if self._trusted(peer_id) else recorded

    def _addresses(self, peer_id: int) -> tuple[Address, ...]:
        """Where a member may be, the likeliest first: that on which two sources agree, else the log's."""
        member = self._members[peer_id]
        logged = member.host, member.raft_port
        listed, announced = self._listed.get(peer_id), self._announced.get(peer_id)
        if announced == logged:
            return (logged,)
        found = (announced, logged) if announced == listed else (logged, announced, listed)
        return tuple(dict.fromkeys(each for each in found if each is not None))

    def _dial(self, peer_id: int, addresses: tuple[Address, ...]) -> None:
        """See to it that the peer is dialed, and at these addresses."""
        if self._confirmations.set_back:
            return
        current = self._dialers.get(peer_id)
        if current is not None:
            if current.addresses == addresses or current.address == addresses[0]:
                current.addresses = addresses
                return
            self._retire(peer_id)
            self._handover.review()
        self._statistics.setdefault(peer_id, PeerStatistics())
        dialer = self._dialers[peer_id] = Dialer(
            peer_id,
            addresses,
            partial(self._greet, peer_id),
            self._handover,
            self._quiet_log,
            self._on_fatal,
            self._certificates,
        )
        dialer.start()

    def _retire(self, peer_id: int) -> None:
        dialer = self._dialers.pop(peer_id, None)
        self._retired = [each for each in self._retired if not each.join(0)]
        if dialer is not None:
            dialer.stop()
            self._retired.append(dialer)

    def _prune(self) -> None:
        """Nothing is remembered of who is gone: these tables must not grow with strangers."""
        known = self._members.keys() | self._guests.keys()
        for table in (self._heard, self._announced, self._statistics):
            for peer_id in table.keys() - known:
                del table[peer_id]


# Both nodes log a refusal: its text travels in the Refused frame. So the texts below call both nodes by their
# numbers and end with what the operator does next.

_ANY_HOST = frozenset({"", "0.0.0.0", "::"})  # to listen everywhere: nobody else can dial that
SET_BACK = "has less than it once confirmed, as after a return to an older image or copy of its disk"


def check_hello(hello: Hello, own: Hello) -> None:
    """Whether the dialer means this node. Raises HandshakeError: cluster, target, identity (of this node) or
    sender."""
    if owner := other_mode(hello.cluster, own.cluster):
        text = f"node {hello.from_id} belongs to {owner}, as node {own.from_id} does"
        raise HandshakeError("cluster", f"{text}: correct the addresses in config.yaml", hello.from_id)
    if hello.cluster != own.cluster:
        raise HandshakeError(
            "cluster",
            f"node {hello.from_id} belongs to cluster {hello.cluster[:100]!r}, node {own.from_id} to "
            f"{own.cluster[:100]!r}: correct cluster.name or the addresses in config.yaml",
            hello.from_id,
        )
    check_cluster_id(hello.from_id, hello.cluster_id, own)
    if hello.to_id != own.from_id:
        text = f"the dialer expects node {hello.to_id}, but this is node {own.from_id}"
        raise HandshakeError("target", f"{text}: correct the addresses", hello.from_id)
    if hello.from_id == own.from_id:
        text = f"two nodes claim to be node {own.from_id}: each needs a unique id"
        raise HandshakeError("sender", text, hello.from_id)
    if hello.to_identity and hello.to_identity != own.identity:
        raise HandshakeError("identity", _lost_directory(mode_of(own.cluster), own.from_id), hello.from_id)


def _may_be_one(cluster_id: str, other: str) -> bool:
    """False if both nodes know their cluster, and it is not the same."""
    return not cluster_id or other in ("", cluster_id)


def check_cluster_id(peer_id: int, cluster_id: str, own: Hello) -> None:
    """Raises HandshakeError (cluster) if the peer is of another cluster of this name."""
    if not _may_be_one(cluster_id, own.cluster_id):
        raise HandshakeError(
            "cluster",
            f"node {peer_id} and node {own.from_id} belong to different clusters: another cluster of the "
            f"same name, perhaps one restored from a backup. {mode_of(own.cluster).other_cluster}",
            peer_id,
        )


def check_rules(peer_id: int, newest: int, in_force: int) -> None:
    """Raises HandshakeError (rules) if the peer cannot apply what the cluster writes into its log."""
    if newest < in_force:
        raise HandshakeError(
            "rules",
            f"node {peer_id} runs a release that knows the rules up to version {newest}, the cluster judges "
            f"by version {in_force}: install the release of the other nodes on node {peer_id}",
            peer_id,
        )


def refuse_stranger(peer_id: int, own: Hello, guests: int | None = None) -> HandshakeError:
    """The refusal of a node that is no member here. guests: how many there are, if that is the reason."""
    full = "" if guests is None else f" (which has {guests} guests already)"
    mode = mode_of(own.cluster)
    way_in = f"{mode.add} {peer_id} ..." if mode is PRODUCT else mode.add
    return HandshakeError(
        "sender" if guests is None else "guests",
        f"node {peer_id} is not a member in the configuration of node {own.from_id}{full}: it tries again by "
        f"itself; if it was never added or has been removed, {way_in} is the way in",
        peer_id,
    )


def answer_address(hello: Hello, source: str) -> tuple[str, int]:
    """Where to dial a guest back: its own listening address, at source (where it dialed from) if it listens
    everywhere. Raises HandshakeError (sender) if it is none."""
    if hello.from_id < 1 or not 0 < hello.raft_port < 65536:
        text = f"node {hello.from_id} is not a member, and sent no address for replies"
        raise HandshakeError("sender", text, hello.from_id)
    return source if hello.host in _ANY_HOST else hello.host, hello.raft_port


def _out_of_date(knower: int, node_id: int) -> HandshakeError:
    text = f"the log of node {knower} has another data directory for node {node_id}"
    return HandshakeError(
        "sender", f"{text}: this resolves when it catches up; otherwise the leader's log has the fix"
    )


def _lost_directory(mode: Mode, node_id: int) -> str:
    return (
        f"node {node_id} has lost its data directory (or has another one, perhaps from before a restore); "
        f"its promises are gone: {how_to_replace(mode, node_id)}"
    )


def peer_addresses(state: CoreState) -> dict[int, PeerAddress]:
    """Everyone this node talks to: the members of the configuration in force, and those of the committed one
    before it, who still get the log until the change is committed.

    An identity counts only where all of these agree on it. A record that may be taken back must not keep
    anyone out; nor must one that is out of date: after a restart the committed one is the snapshot's, and a
    server that was removed and added since comes with another directory. Without it there might be no quorum
    to commit what says so. A leader goes by its newest record: it must count no other directory's answers."""
    servers = [server for _, configuration in state.configurations for server in configuration.servers]
    recorded: dict[int, set[str]] = {}
    for server in servers:
        recorded.setdefault(server.id, set()).add(server.identity)
    if state.role is Role.LEADER:
        recorded |= {server.id: {server.identity} for server in state.configuration.servers}
    return {
        server.id: PeerAddress(
            server.host, server.raft_port, server.identity if len(recorded[server.id]) == 1 else ""
        )
        for server in servers
    }
