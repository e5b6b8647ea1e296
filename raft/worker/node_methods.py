"""Declares the methods of RaftNode that the Raft loop calls, so that the loop need not import RaftNode."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Sequence

from ..application.request import Request
from ..core.messages import AppendEntries, Entry, RequestVote
from ..peers.messages import PeerMessage
from ..status import NodeStatus
from ..system.compiling import mypyc_attr
from ..system.sockets import Stream


@mypyc_attr(allow_interpreted_subclasses=True)
class NodeMethods:
    """The methods of RaftNode that the loop and the application call. raft/node.py documents them.

    This is a base class, because compiled code calls a Protocol's methods slowly."""

    @abstractmethod
    def turn(self, messages: Iterable[tuple[int, PeerMessage]], requests: Iterable[Request]) -> None: ...

    @abstractmethod
    def start_election(self) -> None: ...

    @abstractmethod
    def send_heartbeat(self) -> None: ...

    @abstractmethod
    def handle_append_entries(
        self, leader_id: int, entries: Sequence[Entry], leader_commit: int, request: AppendEntries
    ) -> None: ...

    @abstractmethod
    def handle_request_vote(self, term: int, candidate_id: int, request: RequestVote) -> None: ...

    @abstractmethod
    def send_request_vote_request(self, raft_member: int, request: RequestVote) -> None: ...

    @abstractmethod
    def become_leader(self) -> None: ...

    @abstractmethod
    def reset_election(self) -> None: ...

    @abstractmethod
    def reset_election_timeout(self) -> None: ...

    @abstractmethod
    def send_ping_request(self, raft_member: int) -> None: ...

    @abstractmethod
    def has_responded(self, raft_member: int) -> bool: ...

    @abstractmethod
    def status(self) -> NodeStatus: ...

    @abstractmethod
    def publish_status(self) -> None: ...

    @abstractmethod
    def handle_client(self, client_socket: Stream, addr: object) -> None: ...
