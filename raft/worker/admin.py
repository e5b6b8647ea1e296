"""RAFT commands that no log holds: TRANSFER, ADD, PROMOTE and REMOVE for the leader, BACKUP for any node."""

from __future__ import annotations

import logging
from collections import deque
from dataclasses import dataclass
from functools import partial

import msgspec

from super_node.clients.request import NEVER, Request
from super_node.commands import (
    COMMANDS,
    INTERNAL,
    LEADER,
    NODE,
    OK,
    Command,
    Error,
    Reach,
    RefusedError,
    Reply,
    Words,
    command,
    lookup,
    wrong_use,
)
from super_node.raft.core.configuration import Configuration, Server
from super_node.raft.core.core import RaftCore
from super_node.raft.core.reconfiguration import caught_up, is_promotion_due, may_vote, refuse_removal
from super_node.raft.core.state import CoreState, Role
from super_node.raft.storage.snapshots import PIECE_BYTES, RawReader, SnapshotStore
from super_node.raft.worker.interfaces import Members
from super_node.raft.worker.requests import NO_SPACE, NOT_LEADER, Requests
from super_node.settings import Member

log = logging.getLogger(__name__)


def worker_command(request: Request) -> Command | None:
    """The command in this request if the worker itself carries it out, not the machine: a connection never
    mixes such commands with others."""
    words = request.commands[0]
    if len(request.commands) != 1:
        return None
    found = INTERNAL.get(words[0]) or lookup(words)
    return found if isinstance(found, Command) and found.kind in (LEADER, NODE) else None


_NOT_TAKEN_OVER = Error("ERR the other node did not take over in time; the leader has not changed")


class Transfers:
    """Owned by the worker. A transfer is answered when its outcome shows."""

    def __init__(self, core: RaftCore) -> None:
        self._core = core
        self._under_way: Request | None = None  # asked for it

    @property
    def requested(self) -> bool:
        """Whether a client asked for the transfer that is under way."""
        return self._under_way is not None

    def take(self, request: Request, now: float) -> None:
        """Begin one, or answer why not; call while this node leads."""
        words = request.commands[0]
        try:
            refusal = transfer(self._core, words, now)
        except RefusedError as refused:
            refusal = refused.error
        if refusal is not None:
            request.answer([Error(refusal)])
        else:
            request.may_have_run, self._under_way = True, request

    def advance(self) -> None:
        """Answer once another node leads, or the transfer was given up. In housekeeping."""
        state, request = self._core.state, self._under_way
        if request is None or state.leader_id is None or state.transfer_target is not None:
            return
        self._under_way = None
        # Another election may have come first, which is as good.
        request.answer([_NOT_TAKEN_OVER if state.role is Role.LEADER else OK])


@command(
    "RAFT TRANSFER [id]",
    LEADER,
    on=Transfers,
    words=(2, 3),
    reach=Reach.NOTHING,
    admin=True,
    group="cluster",
    help="Transfers the leadership, optionally to the given member",
)
def transfer(core: RaftCore, words: Words, now: float) -> str | None:
    """Begins it, or says why not. It is answered once another node leads, or none has taken over in time."""
    refusal = core.transfer(_number(words[2], "id") if len(words) == 3 else None, now)
    return None if refusal is None else f"ERR {refusal}"


# --- RAFT BACKUP ---

MAX_OPEN = 4  # snapshots: each keeps its file's space on the disk, pruned or not
FORGET_MS = 60_000.0

_NONE = Error("ERR this node has no snapshot yet: RAFT SNAPSHOT takes one")
_FULL = Error(f"BUSY {MAX_OPEN} backups are being read from this node: try again later, or another node")


@dataclass(slots=True)
class _Open:
    """A snapshot being read. clients: how many have opened it; until: monotonic ms."""

    reader: RawReader
    clients: int = 0
    until: float = 0.0


class Backups:
    """Owned by the worker. Clients that read this node's newest snapshot, which stays until they are done.

    A client is done when it says so, or is silent for FORGET_MS. Reading a piece from the page cache takes a
    tenth of a millisecond.
    """

    def __init__(self, store: SnapshotStore) -> None:
        self._store = store
        self._open: dict[int, _Open] = {}  # by index

    def take(self, request: Request, now: float) -> None:
        """Carry the command out. Raises StorageError: the disk failed, the node must stop."""
        words = request.commands[0]
        try:
            reply = backup(self, words, now)
        except RefusedError as refused:
            reply = refused.error
        request.answer([reply])

    def expire(self, now: float) -> None:
        """Forget what nobody has read for a minute. Cheap when nothing is open."""
        for index in [index for index, each in self._open.items() if each.until <= now]:
            self._open.pop(index).reader.close()

    def close(self) -> None:
        """The node stops."""
        self.expire(float("inf"))

    def open_newest(self, now: float) -> Reply:
        info = self._store.latest()
        if info is None:
            return _NONE
        opened = self._open.get(info.index)
        if opened is None:
            self.expire(now)
            if len(self._open) >= MAX_OPEN:
                return _FULL
            opened = self._open[info.index] = _Open(self._store.reader(info))
        opened.clients += 1
        opened.until = now + FORGET_MS
        return [info.index, info.term, info.bytes]

    def read(self, index: int, offset: int, now: float) -> Reply:
        opened = self._find(index)
        opened.until = now + FORGET_MS
        return opened.reader.read_at(offset, PIECE_BYTES)

    def close_one(self, index: int) -> Reply:
        opened = self._find(index)
        opened.clients -= 1
        if opened.clients <= 0:
            self._open.pop(index).reader.close()
        return OK

    def _find(self, index: int) -> _Open:
        opened = self._open.get(index)
        if opened is None:
            raise RefusedError(f"ERR no backup of entry {index} is open here: RAFT BACKUP OPEN begins one")
        return opened


@command(
    "RAFT BACKUP OPEN | READ index offset | CLOSE index",
    NODE,
    on=Backups,
    words=(3, 5),
    admin=True,
    group="cluster",
    help="Streams this node's newest snapshot",
)
def backup(backups: Backups, words: Words, now: float) -> Reply:
    """OPEN answers [index, term, size] of the newest snapshot. READ answers at most PIECE_BYTES of its file
    from the offset on, nothing at its end; the client verifies the checksums in it. CLOSE ends it."""
    word = words[2].upper()
    if word == b"OPEN" and len(words) == 3:
        return backups.open_newest(now)
    if word == b"READ" and len(words) == 5:
        return backups.read(_offset(words[3]), _offset(words[4]), now)
    if word == b"CLOSE" and len(words) == 4:
        return backups.close_one(_offset(words[3]))
    return wrong_use(COMMANDS[b"RAFT BACKUP"])


def _offset(word: bytes) -> int:
    """An index or an offset. Raises RefusedError."""
    if not word.isdigit() or len(word) > 18:
        raise RefusedError("ERR value is not an integer or out of range")
    return int(word)


# --- RAFT ADD, PROMOTE and REMOVE ---

MAX_MEMBERS = 32
MAX_WAITING = 16


class _NotYetError(RefusedError):
    """A member's next answer may allow the change: it has just started, or the leader is new."""


class Membership:
    """Owned by the worker. The leader changes the members, one change at a time (thesis chapter 4).

    It also records each member's identity, the random name of its data directory, when it first hears it: a
    server that comes later under this id with another directory is then known to have lost its promises.
    And it records the new addresses of a member that has moved.

    new_cluster_id: what a founding cluster calls itself if this node leads it first. is_managed: the leader
    promotes learners by itself, as is_promotion_due allows.
    """

    def __init__(
        self,
        core: RaftCore,
        peers: Members,
        requests: Requests,
        new_cluster_id: str,
        *,
        is_managed: bool = False,
    ) -> None:
        self._is_managed = is_managed
        self._core = core
        self._state = core.state
        self._peers = peers
        self._new_cluster_id = new_cluster_id
        self._requests = requests
        self._wanted: deque[Request] = deque()
        self._moved: dict[int, Server] = {}  # not recorded yet
        self._under_way: tuple[int, Request] | None = None  # the entry's index, and who asked for it

    def take(self, request: Request, now: float) -> None:
        """A change is wanted; call while this node leads. It is answered once it is committed."""
        self._wanted = deque([each for each in self._wanted if not each.done])
        if len(self._wanted) >= MAX_WAITING:
            request.fail(Error("BUSY too many changes of the members are waiting"))
        else:
            self._wanted.append(request)
            self.advance(now)

    def moved(self, server: Server | None) -> None:
        """A member, or this node, is at these addresses. It says so again until the log has them."""
        state = self._state
        if server is not None and state.role is Role.LEADER and state.configuration.has(server.id):
            self._moved[server.id] = server

    def answer_committed(self) -> None:
        """Answer a change that is committed by now."""
        if self._under_way is not None and self._state.commit_index >= self._under_way[0]:
            request, self._under_way = self._under_way[1], None
            request.answer([OK])

    def advance(self, now: float) -> None:
        """Go on with what is wanted. In housekeeping; cheap when nothing is."""
        state = self._state
        if state.role is not Role.LEADER:
            return
        self.answer_committed()
        under_way = state.configuration_index > state.commit_index or state.departing
        if under_way or state.commit_index < state.term_first_index or state.transfer_target is not None:
            return
        if self._record_identities(now) or self._record_addresses(now) or self._promote(now):
            return
        while self._wanted and self._under_way is None:
            request = self._wanted[0]
            try:
                if not request.done:  # else it was given up
                    self._begin(request, now)
            except _NotYetError as refused:
                # A change has two request deadlines. It waits during the first, so that the reason for a
                # refusal still reaches a client of another node.
                if now < request.deadline - self._requests.hold_ms:
                    return
                request.fail(refused.error)
            except RefusedError as refused:
                request.fail(refused.error)
            self._wanted.popleft()

    def give_up(self) -> None:
        """Wait no longer for the change that is in the log: it may yet be committed."""
        self.answer_committed()  # this leader may have removed itself
        if self._under_way is not None:
            self._under_way[1].give_up(NOT_LEADER)
            self._under_way = None

    def leadership_lost(self) -> None:
        """What is in the log may yet be committed by another leader; the rest was not begun."""
        self.give_up()
        self._moved.clear()
        wanted, self._wanted = self._wanted, deque()
        for request in wanted:
            self._requests.hold(request)

    # --- inside ---------------------------------------------------------------------------------------

    def _record_identities(self, now: float) -> bool:
        configuration = self._state.configuration
        if configuration.cluster_id and all(server.identity for server in configuration.servers):
            return False
        heard = {**self._peers.heard_identities(), self._state.node_id: self._state.identity}
        changed = configuration.with_identities(heard, self._new_cluster_id)
        return changed != configuration and isinstance(self._core.change_configuration(changed, now), int)

    def _record_addresses(self, now: float) -> bool:
        if not self._moved:
            return False
        before = self._state.configuration
        changed = before.with_addresses(self._moved.values())
        self._moved.clear()
        if changed == before or not self._has_room(changed):
            return False
        if isinstance(self._core.change_configuration(changed, now), str):
            return False
        for server in changed.servers:
            if server not in before.servers:
                log.info("node %d has moved: recording it at %s", server.id, _address(server))
        return True

    def _promote(self, now: float) -> bool:
        state, configuration = self._state, self._state.configuration
        if not self._is_managed:
            return False
        ready = [each for each in configuration.learners if caught_up(state, each) and may_vote(state, each)]
        if not is_promotion_due(len(configuration.voters), len(ready)):
            return False
        changed = configuration.with_voter(ready[0])
        return self._has_room(changed) and isinstance(self._core.change_configuration(changed, now), int)

    def _has_room(self, wanted: Configuration) -> bool:
        """Whether this leader, and a majority of those voters, have space on their disks."""
        return not self._state.log.low and self._state.quorum_has_room(wanted)

    def _begin(self, request: Request, now: float) -> None:
        """Append the change, unless it is in force already. Raises RefusedError."""
        words = request.commands[0]
        wanted = COMMANDS[b" ".join(words[:2]).upper()].function(self._state, words)
        if wanted is not None and not self._has_room(wanted):
            raise RefusedError(NO_SPACE)
        outcome = None if wanted is None else self._core.change_configuration(wanted, now)
        if outcome is None:
            request.answer([OK])  # it is so already
        elif isinstance(outcome, str):
            raise RefusedError(f"ERR {outcome}")
        else:
            request.may_have_run, request.deadline = True, NEVER
            self._under_way = (outcome, request)


_change = partial(command, kind=LEADER, on=Membership, reach=Reach.NOTHING, admin=True, group="cluster")


@_change(
    "RAFT ADD id host raft_port client_port http_port [AUTO]",
    words=(7, 8),
    help="Adds a node to the cluster as a learner; AUTO promotes it once it has caught up",
)
def add(state: CoreState, words: Words) -> Configuration | None:
    """The configuration that is wanted, None if it is in force already, as of the functions below."""
    configuration = state.configuration
    server, promote = _server(words)
    known = configuration.server(server.id)
    if known is not None:
        if msgspec.structs.replace(known, identity="") == server:
            return None
        raise RefusedError(f"ERR node {server.id} is a member already, at {_address(known)}")
    for other in configuration.servers:
        if _address(other) == _address(server):
            raise RefusedError(f"ERR {_address(other)} is the address of node {other.id}")
    if len(configuration.servers) >= MAX_MEMBERS:
        raise RefusedError(f"ERR a cluster has at most {MAX_MEMBERS} members")
    return configuration.with_learner(server, promote=promote)


@_change("RAFT PROMOTE id", words=3, help="Promotes a learner to a voter")
def promote(state: CoreState, words: Words) -> Configuration | None:
    node_id, configuration = _member(state, words), state.configuration
    if node_id in configuration.voters:
        return None
    if not configuration.identity_of(node_id) or not caught_up(state, node_id):
        behind = state.log.last_index - state.progress[node_id].match_index
        raise _NotYetError(
            f"ERR node {node_id} has not caught up: it lacks {behind} entries; try again later"
        )
    return configuration.with_voter(node_id)


@_change("RAFT REMOVE id", words=3, help="Removes a node from the cluster")
def remove(state: CoreState, words: Words) -> Configuration | None:
    node_id = _member(state, words)
    changed = state.configuration.without(node_id)
    if refusal := refuse_removal(state, node_id):
        raise _NotYetError(f"ERR {refusal}") if changed.voters else RefusedError(f"ERR {refusal}")
    return changed


def _member(state: CoreState, words: Words) -> int:
    """The id of a member. Raises RefusedError."""
    node_id = _number(words[2], "id")
    if not state.configuration.has(node_id):
        raise RefusedError(f"ERR node {node_id} is not a member: see RAFT MEMBERS")
    return node_id


def _address(server: Server) -> str:
    return f"{server.host}:{server.raft_port}"


def _number(word: bytes, what: str) -> int:
    if not word.isdigit() or len(word) > 10:
        raise RefusedError(f"ERR {what} is not a number")
    return int(word)


def _server(args: Words) -> tuple[Server, bool]:
    """What RAFT ADD names, and whether it is to be a voter. Raises RefusedError."""
    promote = len(args) == 8
    if promote and args[7].upper() != b"AUTO":
        raise RefusedError(wrong_use(COMMANDS[b"RAFT ADD"]))
    numbers = {
        name: _number(word, name)
        for name, word in zip(
            ("id", "raft_port", "client_port", "http_port"), (args[2], *args[4:7]), strict=True
        )
    }
    try:
        member = msgspec.convert({**numbers, "host": args[3].decode("utf-8", "replace")}, Member)
    except msgspec.ValidationError as error:
        raise RefusedError(f"ERR {error}") from error
    server = Server(member.id, member.host, member.raft_port, member.client_port, member.http_port)
    return server, promote
