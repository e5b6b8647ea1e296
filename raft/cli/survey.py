"""Asks all nodes for their reports in parallel, and determines which of them form the cluster."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import dataclass
from queue import Empty, SimpleQueue
from threading import Thread

from ..calls.client_messages import NodeReport
from ..client.direct import NodeConnection
from ..peers.lineage import supersedes
from ..settings import Member, Settings
from ..state_machine import NotAppliedError
from ..status import NodeStatus
from ..text.formatting import shown_address

STEP_S = 2.0  # the limit for each step with a node: connecting, its report, and the confirmation
TOTAL_S = 5.0  # the limit for all nodes together, which also covers a DNS lookup that hangs


@dataclass(frozen=True)
class Answer:
    """What one node has replied at one address."""

    member: Member
    report: NodeReport | None = None  # None if the node is unreachable
    is_serving: bool = False  # it has completed a linearizable read, which requires a working majority
    error: str = ""  # why the node is unreachable, or does not serve

    @property
    def address(self) -> str:
        return shown_address((self.member.host, self.member.raft_port))

    @property
    def cluster_id(self) -> str:
        """The id of the node's cluster, or "" if the node is unreachable or has none yet."""
        return "" if self.report is None else self.report.status.cluster_id


@dataclass(frozen=True)
class Survey:
    """The answers of all nodes."""

    answers: tuple[Answer, ...]  # one for each node id, in ascending order
    cluster_id: str  # the id that most nodes report, unless a restore has superseded that cluster
    newest: NodeStatus | None  # the most up-to-date status in that cluster; None if no node is reachable

    def is_foreign(self, answer: Answer) -> bool:
        """Return whether the node belongs to another cluster of the same name."""
        return answer.cluster_id not in ("", self.cluster_id)

    def serving(self) -> list[Answer]:
        """Return the cluster's nodes that serve. The list is empty without a working majority."""
        return [answer for answer in self.answers if answer.is_serving and not self.is_foreign(answer)]

    def leader_id(self) -> int | None:
        """Return the leader's id, or None without a working majority."""
        if self.newest is None or not self.serving():
            return None
        return self.newest.leader_id

    def describe_failures(self) -> str:
        """Return a line for each node that does not serve, each after a line break."""
        failed = [answer for answer in self.answers if answer.error]
        return "".join(f"\n  node {answer.member.id}: {answer.error}" for answer in failed)


def survey_cluster(settings: Settings) -> Survey:
    """Ask the nodes of the settings, and the members that those report. Raise ConfigError."""
    answers = ask_nodes(settings, with_members=True)

    # A minority that works is a second cluster, such as a node that has founded one alone.
    def support(cluster_id: str) -> tuple[bool, int, bool]:
        is_current = not any(supersedes(answer.cluster_id, cluster_id) for answer in answers)
        nodes = [answer for answer in answers if answer.cluster_id == cluster_id]
        return is_current, len({node.member.id for node in nodes}), any(node.is_serving for node in nodes)

    cluster_id = max((answer.cluster_id for answer in answers if answer.cluster_id), key=support, default="")
    own = [answer for answer in answers if answer.cluster_id == cluster_id]
    newest = max((answer.report.status for answer in own if answer.report), key=_recency, default=None)

    # Other ids come from a node of another cluster, or from a node whose list of members is outdated.
    known = (*settings.cluster.nodes, *(newest.members if newest else ()))
    best = []
    for node_id in sorted({member.id for member in known}):
        candidates = [answer for answer in answers if answer.member.id == node_id]
        if candidates:
            best.append(max(candidates, key=lambda answer: (answer in own, answer.report is not None)))
    return Survey(tuple(best), cluster_id, newest)


def _recency(status: NodeStatus) -> tuple[int, bool, int, int]:
    return status.term, status.role == "leader", status.commit_index, status.last_log_index


def ask_nodes(settings: Settings, *, with_members: bool) -> list[Answer]:
    """Return an answer for each node of the settings, within TOTAL_S. Raise ConfigError.

    If `with_members` is true, also ask each member that a node reports, at the address that it reports."""
    answers: dict[tuple[int, str, int], Answer] = {}
    # A thread sends its answer so far, and whether that answer is final.
    updates: SimpleQueue[tuple[Answer, bool] | Exception] = SimpleQueue()
    deadline = time.monotonic() + TOTAL_S

    def begin(members: Iterable[Member]) -> None:
        for member in members:
            if _key(member) not in answers:
                answers[_key(member)] = Answer(member, error="it has not replied in time")
                Thread(target=_ask, args=(settings, member, updates), name="survey", daemon=True).start()

    begin(settings.cluster.nodes)
    finished = 0
    while finished < len(answers):
        try:
            update = updates.get(timeout=max(0.0, deadline - time.monotonic()))
        except Empty:
            break
        if isinstance(update, Exception):
            raise update

        answer, is_final = update
        answers[_key(answer.member)] = answer
        if is_final:
            finished += 1
        if with_members and answer.report is not None:
            begin(answer.report.status.members)
    return list(answers.values())


def _key(member: Member) -> tuple[int, str, int]:
    return member.id, member.host, member.raft_port


def _ask(settings: Settings, member: Member, updates: SimpleQueue[tuple[Answer, bool] | Exception]) -> None:
    report = None
    try:
        with NodeConnection(settings, member.id, (member.host, member.raft_port), STEP_S) as connection:
            report = connection.report()
            updates.put((Answer(member, report, error="it has not completed a read in time"), False))
            connection.confirm()
            report = connection.report()  # the read may have waited for an election
    except OSError as error:
        updates.put((Answer(member, report, error=error.strerror or str(error)), True))
    except NotAppliedError as error:
        updates.put((Answer(member, report, error=str(error)), True))
    except Exception as error:  # noqa: BLE001 - ask_nodes() raises it
        updates.put(error)
    else:
        updates.put((Answer(member, report, is_serving=True), True))
