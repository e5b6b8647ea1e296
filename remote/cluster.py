"""A client for the whole cluster: it fails over from node to node until one gives a definite reply.

A request may reach several nodes, and a node that failed may have executed it. So send only requests that are
idempotent.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, TypeVar

from clients.connection import shown_address
from remote.link import TRY_AGAIN, Address, Link, LinkLost, error_text, is_unknown_command
from remote.reports import client_addresses
from runtime.asking import ClusterError as ClusterError
from settings import SecuritySettings, Settings

REPLY_TIMEOUT_S = 5.0
ROUND_PAUSE_S = 0.2  # after every node has failed once

_Result = TypeVar("_Result")


class TryNextNode(Exception):
    """The node replied, but another node or a later attempt may succeed."""


class OldRulesError(ClusterError):
    """The command needs a newer rules version than the cluster has in force."""


class NoPermissionError(ClusterError):
    """The user may not run the command."""


class UnavailableError(ClusterError):
    """No node gave a definite reply. `failures` has the last reason for each node that was tried."""

    def __init__(self, failures: Mapping[Address, str]) -> None:
        super().__init__("; ".join(f"{shown_address(node)}: {why}" for node, why in failures.items()))
        self.failures = failures


def try_nodes(
    nodes: Sequence[Address],
    attempt: Callable[[Address], _Result],
    retry_s: float = 0.0,
    *,
    wait_for_nodes: bool = False,
) -> _Result:
    """Call `attempt` for each node in turn, and return the first result. Raises UnavailableError.

    An attempt fails by raising LinkLost or TryNextNode. By default every node is tried in each round, and
    rounds repeat for `retry_s` seconds provided that some node replies. With `wait_for_nodes`, rounds repeat
    even if all nodes are unreachable, and the deadline can end a round early.
    """
    deadline = time.monotonic() + retry_s
    failures: dict[Address, str] = {}
    while True:
        replied = False
        for node in nodes:
            try:
                return attempt(node)
            except (LinkLost, TryNextNode) as failure:
                failures[node] = str(failure)
                replied |= isinstance(failure, TryNextNode)
            if wait_for_nodes and time.monotonic() >= deadline:
                break
        if time.monotonic() >= deadline or not (replied or wait_for_nodes):
            raise UnavailableError(failures)
        time.sleep(ROUND_PAUSE_S)


class ClusterClient:
    """Keeps a connection to one node, and moves on to the next node when a request fails there.

    `retry_s` and `wait_for_nodes` apply to each request; see try_nodes. A client belongs to one thread.
    Requests raise ConfigError if a file that `security` names cannot be read.
    """

    def __init__(
        self,
        nodes: Iterable[Address],
        security: SecuritySettings,
        retry_s: float = 0.0,
        *,
        wait_for_nodes: bool = False,
    ) -> None:
        self._nodes = deque(nodes)  # the current node comes first
        self._security = security
        self._retry_s, self._wait_for_nodes = retry_s, wait_for_nodes
        self._link: Link | None = None

    def __enter__(self) -> ClusterClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def address(self) -> Address:
        """The current node. After a successful request, this is the node that replied."""
        return self._nodes[0]

    def run(self, request: Callable[[Link], _Result]) -> _Result:
        """Call `request` with a connection to each node in turn, as try_nodes does."""

        def attempt(node: Address) -> _Result:
            if self._link is None:
                self._link = Link(node, REPLY_TIMEOUT_S, self._security)
            try:
                return request(self._link)
            except (LinkLost, TryNextNode):
                self.close()
                self._nodes.rotate(-1)
                raise

        return try_nodes(tuple(self._nodes), attempt, self._retry_s, wait_for_nodes=self._wait_for_nodes)

    def reply_to(self, *command: str) -> Any:
        """Return the first definite reply to a command, even if it is an error. Raises UnavailableError."""

        def request(link: Link) -> Any:
            reply = link.ask(*command)
            if (error := error_text(reply)) is not None and error.startswith(TRY_AGAIN):
                raise TryNextNode(error)
            return reply

        return self.run(request)

    def ask(self, *command: str) -> Any:
        """Return the reply to a command. Raises ClusterError, also for an error reply."""
        reply = self.reply_to(*command)
        if (error := error_text(reply)) is None:
            return reply
        if is_unknown_command(error):
            fix = "start and upgrade all nodes, which `status` names"
            raise OldRulesError(f"the cluster still has the rules of an older release: {fix}")
        raise (NoPermissionError if error.startswith("NOPERM") else ClusterError)(error)

    def close(self) -> None:
        """Close the connection. The next request opens a new one."""
        if self._link is not None:
            self._link.close()
            self._link = None


def connect(settings: Settings, retry_s: float, *, leader_first: bool = False) -> ClusterClient:
    """Return a client for the configured nodes that waits up to `retry_s` for them. Raises ConfigError.

    leader_first: for bulk writes, which are slower if another node forwards them."""
    nodes = client_addresses(settings, leader_first=leader_first)
    return ClusterClient(nodes, settings.security, retry_s, wait_for_nodes=True)
