"""A client for the whole cluster: it fails over from node to node until one gives a definite reply.

A request may reach several nodes, and a node that failed may have executed it. So send only requests that are
idempotent.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from super_node.raft.settings import Member
from super_node.raft.text.formatting import shown_address
from super_node.remote.link import REPLY_TIMEOUT_S, Address, Link, LinkLost, client_address, error_text
from super_node.remote.link import TryNextNode as TryNextNode
from super_node.remote.nearest import nearest
from super_node.remote.reports import NodeReport, is_too_old, open_if
from super_node.runtime.asking import TRY_AGAIN, UPGRADE_NEEDED, cluster_error, parse_info
from super_node.runtime.asking import ClusterError as ClusterError
from super_node.runtime.rules import OLDEST_RELEASE
from super_node.settings import SecuritySettings, Settings

ROUND_PAUSE_S = 0.2  # after every node has failed once


class UnavailableError(ClusterError):
    """No node gave a definite reply. `failures` has the last reason for each node that was tried."""

    def __init__(self, failures: Mapping[Address, str]) -> None:
        super().__init__("; ".join(f"{shown_address(node)}: {why}" for node, why in failures.items()))
        self.failures = failures


def try_nodes[Result](
    nodes: Sequence[Address],
    attempt: Callable[[Address], Result],
    retry_s: float = 0.0,
    *,
    wait_for_nodes: bool = False,
) -> Result:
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

    `retry_s` and `wait_for_nodes` apply to each request; see try_nodes. `link` is an open connection to the
    first node. With `checks_release`, nodes that are too old for this release are skipped. A client belongs
    to one thread. Requests raise ConfigError if a file that `security` names cannot be read.
    """

    def __init__(
        self,
        nodes: Iterable[Address],
        security: SecuritySettings,
        retry_s: float = 0.0,
        *,
        wait_for_nodes: bool = False,
        link: Link | None = None,
        checks_release: bool = False,
    ) -> None:
        self._nodes = deque(nodes)  # the current node comes first
        self.security = security
        self._retry_s, self._wait_for_nodes = retry_s, wait_for_nodes
        self._link = link
        self._checks_release = checks_release

    def __enter__(self) -> ClusterClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def address(self) -> Address:
        """The current node. After a successful request, this is the node that replied."""
        return self._nodes[0]

    def run[Result](self, request: Callable[[Link], Result]) -> Result:
        """Call `request` with a connection to each node in turn, as try_nodes does."""

        def attempt(node: Address) -> Result:
            is_new = self._link is None
            if self._link is None:
                self._link = Link(node, REPLY_TIMEOUT_S, self.security)
            try:
                if is_new and self._checks_release and _is_too_old(self._link):
                    raise TryNextNode(f"runs a release before {OLDEST_RELEASE}, so {UPGRADE_NEEDED}")
                return request(self._link)
            except LinkLost, TryNextNode:
                self.close()
                self._nodes.rotate(-1)
                raise

        return try_nodes(tuple(self._nodes), attempt, self._retry_s, wait_for_nodes=self._wait_for_nodes)

    def reply_to(self, *command: str) -> Any:
        """Return the first definite reply to a command, even if it is an error. Raises UnavailableError."""
        return self.run(lambda link: _definite(link.ask(*command)))

    def ask(self, *command: str) -> Any:
        """Return the reply to a command. Raises ClusterError, also for an error reply."""
        reply = self.reply_to(*command)
        if (error := error_text(reply)) is not None:
            raise cluster_error(error)
        return reply

    def ask_all(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """See BatchAsker. Raises UnavailableError."""
        replies = self.run(lambda link: [_definite(each) for each in link.ask_all(commands)])
        return [each if (error := error_text(each)) is None else cluster_error(error) for each in replies]

    def try_once(self, *command: str) -> None:
        """See BatchAsker."""

        def request(link: Link) -> None:
            with suppress(LinkLost):
                link.ask(*command)

        self.run(request)

    def close(self) -> None:
        """Close the connection. The next request opens a new one."""
        if self._link is not None:
            self._link.close()
            self._link = None


def _definite(reply: Any) -> Any:
    """Return the reply. Raises TryNextNode for an error that another attempt may not get."""
    if (error := error_text(reply)) is not None and error.startswith(TRY_AGAIN):
        raise TryNextNode(error)
    return reply


def _is_too_old(link: Link) -> bool:
    return is_too_old(parse_info(str(link.ask("RAFT", "INFO"))))


def _is_usable(report: NodeReport) -> bool:
    """Return whether the node has a leader, and a release that works with this release.

    A user without the permission for RAFT INFO cannot tell, and can use the node all the same."""
    if (report.problem or "").startswith("NOPERM"):
        return True
    if is_too_old(report.info):
        return False
    return bool(report.number("leader_id")) and report.info.get("role") != "removed"


def _rank(report: NodeReport, members: Sequence[Member], leader_first: bool) -> int:
    """Return the node's place in the order of preference. Equal nodes keep the configuration's order."""
    leader = report.number("leader_id")
    return sorted(members, key=lambda each: (each.id == leader) != leader_first).index(report.member)


def connect(
    settings: Settings, retry_s: float, *, leader_first: bool = False, wait_for_nodes: bool = True
) -> ClusterClient:
    """Return a client that starts at the nearest node with a leader. Raises ConfigError.

    Among equally near nodes it prefers a Raft follower, because the leader has enough to do. leader_first
    reverses that for bulk writes, which are slower if another node forwards them."""
    best, failures = nearest(  # type: ignore[type-var]  # mypy 2.5 takes `OpenNode | None` for the connection
        settings.cluster.nodes,
        partial(open_if, _is_usable, settings.security),
        lambda each: _rank(each.report, settings.cluster.nodes, leader_first),
    )
    first = best and best.report.member
    members = sorted(
        settings.cluster.nodes, key=lambda each: (each != first, isinstance(failures.get(each), LinkLost))
    )
    return ClusterClient(
        map(client_address, members),
        settings.security,
        retry_s,
        wait_for_nodes=wait_for_nodes,
        link=best.link if best else None,
        checks_release=best is None,  # older nodes have no majority once a current node has a leader
    )
