"""The leader adds, promotes and removes members, one change at a time (thesis chapter 4).

The leader also records each member's *identity*, which is the random id of the member's data directory. A
server that later appears with the same node id and another directory is then known to have lost its votes and
entries. If a member has moved, the leader records the new addresses too.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from ..application.failures import NO_SPACE, NOT_LEADER, Busy
from ..application.replies import OK, Error, RefusedError
from ..application.request import NEVER, Request
from ..core.configuration import Configuration, Server
from ..core.core import RaftCore
from ..core.reconfiguration import caught_up, check_removal, is_promotion_due, may_vote
from ..core.state import CoreState, Role
from ..settings.modes import LIBRARY, Mode
from .interfaces import Members
from .requests import Requests

log = logging.getLogger(__name__)

MAX_MEMBERS = 32
MAX_WAITING = 16  # the most requested changes in the queue
DISPUTE_IS_OPEN = Error(
    "ERR the nodes' states differ, and the voters that are down must decide which is right: start them. If "
    "they cannot return, follow the steps in the leader's log"
)


class _NotYetError(RefusedError):
    """A refusal that is retried for a while: a learner may still catch up, or a voter may still respond."""


class _Change(NamedTuple):
    """A requested change that waits for the earlier changes."""

    request: Request
    # Returns the configuration to append, or None if the change is in force already. Raises RefusedError.
    configuration: Callable[[], Configuration | None]


class Membership:
    """Queues and appends the leader's membership changes. Owned by the thread that runs the Raft loop.

    Call add(), promote() and remove() on the leader. Their request gets OK once the change is committed.

    `new_cluster_id` becomes the cluster's id if this node is the cluster's first leader. `is_managed` is the
    Application.is_managed. If it is true, the leader promotes learners automatically, once enough of them
    are ready to reach the next odd number of voters. With 3 voters, it waits for 2 learners.
    """

    def __init__(
        self,
        core: RaftCore,
        peers: Members,
        requests: Requests,
        new_cluster_id: str,
        *,
        is_managed: bool = False,
        mode: Mode = LIBRARY,
    ) -> None:
        self._mode = mode
        self._core = core
        self._state = core.state
        self._peers = peers
        self._requests = requests
        self._new_cluster_id = new_cluster_id
        self._is_managed = is_managed
        self._waiting: deque[_Change] = deque()
        self._moved: dict[int, Server] = {}  # by node id: new addresses that are not in the log yet
        self._under_way: tuple[int, int, Request] | None = None  # the uncommitted change, by index and term

    def add(self, server: Server, request: Request, now: float, *, promote: bool) -> None:
        """Add a learner. If `promote` is true, the learner becomes a voter once it has caught up."""
        self._queue(_Change(request, partial(_with_learner, self._state, server, promote)), now)

    def promote(self, node_id: int, request: Request, now: float) -> None:
        """Promote a learner that has caught up to a voter."""
        self._queue(_Change(request, partial(_with_voter, self._state, node_id, self._mode)), now)

    def remove(self, node_id: int, request: Request, now: float) -> None:
        """Remove a voter or a learner."""
        self._queue(_Change(request, partial(_without, self._state, node_id, self._mode)), now)

    def moved(self, server: Server | None) -> None:
        """Note a member's new addresses, if any.

        Only the leader keeps them. The member repeats them in its replies to pings until the log has them."""
        state = self._state
        if server is not None and state.role is Role.LEADER and state.configuration.has(server.id):
            self._moved[server.id] = server

    def reply_if_committed(self) -> None:
        """Reply to the request for the current change if that change is committed."""
        if self._under_way is None:
            return
        index, term, request = self._under_way
        # In a later term, another leader may have committed its own entry at that index.
        if self._state.commit_index >= index and self._state.term == term:
            self._under_way = None
            request.reply([OK])

    def advance(self, now: float) -> None:
        """Begin the next change if the previous change is committed. This is cheap if no change waits."""
        state = self._state
        if state.role is not Role.LEADER:
            return

        # The identities precede every client's write in the log. Once a write is acknowledged, a majority
        # therefore has them, and no election needs all founding nodes any more.
        if state.is_founding():
            self._record_identities(now)

        self.reply_if_committed()
        # Wait until the previous change is committed and a removal is finished (`departing`). Also wait until
        # this leader has committed an entry of its own term, because an earlier leader's change may be
        # pending. No change begins during a leadership transfer.
        is_changing = state.configuration_index > state.commit_index or state.departing
        if is_changing or state.commit_index < state.term_first_index or state.transfer_target is not None:
            return

        # The leader's automatic changes come before the requested changes. Each of these calls returns True
        # if it has appended a change, and the next change must wait for that commit.
        if self._record_identities(now) or self._record_addresses(now) or self._promote_when_due(now):
            return

        while self._waiting and self._under_way is None:
            change = self._waiting[0]
            try:
                if not change.request.done:  # a request that is done has been given up
                    self._begin(change, now)
            except _NotYetError as refused:
                # The request normally has two request timeouts, and is retried only until one timeout is
                # left. A node that has forwarded the request has a deadline too. Failing early lets its
                # client get the reason for the refusal instead of a timeout.
                if now < change.request.deadline - self._requests.timeout_ms:
                    return
                change.request.fail(refused.error)
            except RefusedError as refused:
                change.request.fail(refused.error)
            self._waiting.popleft()

    def give_up(self) -> None:
        """Stop waiting for the change that is in the log, which may yet be committed."""
        self.reply_if_committed()  # this leader may have removed itself
        if self._under_way is not None:
            _, _, request = self._under_way
            request.give_up(NOT_LEADER)
            self._under_way = None

    def leadership_lost(self) -> None:
        """Give up the change that is in the log, and let the queued changes wait for the next leader."""
        self.give_up()
        self._moved.clear()
        waiting = self._waiting
        self._waiting = deque()
        for change in waiting:
            self._requests.hold(change.request)

    # --- requested changes ----------------------------------------------------------------------------

    def _queue(self, change: _Change, now: float) -> None:
        if self._requests.is_disputed:
            change.request.fail(DISPUTE_IS_OPEN)
            return

        self._waiting = deque([earlier for earlier in self._waiting if not earlier.request.done])
        if len(self._waiting) >= MAX_WAITING:
            change.request.fail(Busy("BUSY too many changes of the members are waiting"))
            return
        self._waiting.append(change)
        self.advance(now)

    def _begin(self, change: _Change, now: float) -> None:
        """Append the change. Raise RefusedError if it is not possible."""
        request = change.request
        configuration = change.configuration()
        if configuration is None:
            # A deposed leader's members may be outdated. Only a commit shows that the change is in force.
            configuration = self._state.configuration
        if not self._has_room(configuration):
            raise RefusedError(NO_SPACE)

        index_or_refusal = self._core.change_configuration(configuration, now)
        if isinstance(index_or_refusal, str):
            raise RefusedError(f"ERR {index_or_refusal}")
        request.may_have_run = True
        # The reply now follows the commit or the end of the leadership. Only a deadline that the caller has
        # chosen still applies. `own_deadline` is 0 if there is none.
        request.deadline = request.own_deadline or NEVER
        self._under_way = (index_or_refusal, self._state.term, request)

    def _has_room(self, configuration: Configuration) -> bool:
        """Return whether this leader and a majority of the configuration's voters have disk space."""
        return not self._state.log.is_nearly_full and self._state.quorum_has_disk_space(configuration)

    # --- automatic changes: each method returns whether it has appended an entry ----------------------

    def _record_identities(self, now: float) -> bool:
        configuration = self._state.configuration
        if configuration.cluster_id and all(server.identity for server in configuration.servers):
            return False

        identities = {**self._peers.presented_identities(), self._state.node_id: self._state.identity}
        changed = configuration.with_identities(identities, self._new_cluster_id)
        # change_configuration() returns the new entry's index, or a string with the reason for a refusal.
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

    def _promote_when_due(self, now: float) -> bool:
        if not self._is_managed:
            return False

        state = self._state
        learners = state.configuration.learners
        ready = [learner for learner in learners if caught_up(state, learner) and may_vote(state, learner)]
        if not is_promotion_due(len(state.configuration.voters), len(ready)):
            return False
        changed = state.configuration.with_voter(ready[0])
        return self._has_room(changed) and isinstance(self._core.change_configuration(changed, now), int)


def _with_learner(state: CoreState, server: Server, promote: bool) -> Configuration | None:
    configuration = state.configuration
    existing = configuration.server(server.id)
    if existing is not None:
        if replace(existing, identity="") == server:  # a repeated request; `server` has no identity yet
            return None
        raise RefusedError(f"ERR node {server.id} is a member already, at {_address(existing)}")

    for other in configuration.servers:
        if _address(other) == _address(server):
            raise RefusedError(f"ERR {_address(other)} is the address of node {other.id}")
    if len(configuration.servers) >= MAX_MEMBERS:
        raise RefusedError(f"ERR a cluster has at most {MAX_MEMBERS} members")
    return configuration.with_learner(server, promote=promote)


def _with_voter(state: CoreState, node_id: int, mode: Mode) -> Configuration | None:
    _require_member(state, node_id, mode)
    configuration = state.configuration
    if node_id in configuration.voters:
        return None
    if not configuration.identity_of(node_id) or not caught_up(state, node_id):
        behind = state.log.last_index - state.progress[node_id].match_index
        raise _NotYetError(
            f"ERR node {node_id} has not caught up: it lacks {behind} entries; try again later"
        )
    return configuration.with_voter(node_id)


def _without(state: CoreState, node_id: int, mode: Mode) -> Configuration:
    _require_member(state, node_id, mode)
    changed = state.configuration.without(node_id)
    if refusal := check_removal(state, node_id):
        if changed.voters:
            raise _NotYetError(f"ERR {refusal}")
        raise RefusedError(f"ERR {refusal}")  # the last voter can never be removed
    return changed


def _require_member(state: CoreState, node_id: int, mode: Mode) -> None:
    if not state.configuration.has(node_id):
        raise RefusedError(f"ERR node {node_id} is not a member: see {mode.members}")


def _address(server: Server) -> str:
    return f"{server.host}:{server.raft_port}"
