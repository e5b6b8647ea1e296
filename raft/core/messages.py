"""The log entry and the messages of Raft (paper figure 2, and thesis 4.2.3, 6.4 and 9.6).

Each message has its own type, and carries a term. The receiver identifies the sender by the connection, which
the handshake has verified (raft/peers/handshake.py).

A type's `tag` is its name on the wire. `array_like` encodes the fields by position. For compatibility between
releases, therefore add a field only at the end of a message, and give it a default. `gc=False` exempts a type
from Python's cyclic garbage collector.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TypeAlias

import msgspec


class EntryKind(IntEnum):
    """The meaning of an entry's data. The numbers are stored on disk and sent to peers. Never change them."""

    NOOP = 0  # a leader's first entry in its term (paper section 8)
    COMMANDS = 1  # a batch of the application's commands: raft/application/batch.py
    CONFIGURATION = 2  # a cluster configuration (thesis chapter 4)


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An immutable log entry (paper figure 2, "log[]")."""

    index: int  # starts at 1
    term: int  # starts at 1
    kind: int  # an EntryKind
    data: bytes  # opaque to Raft


class RequestVote(msgspec.Struct, frozen=True, array_like=True, tag="rv", gc=False):
    """The RequestVote RPC (paper 5.2, 5.4.1)."""

    term: int  # In a pre-vote, this is the term that the candidate would start, not its current term.
    candidate_id: int
    last_log_index: int
    last_log_term: int
    # Whether the candidate only asks if the voter would grant a vote (thesis 9.6).
    pre_vote: bool = False
    # Whether the leader has requested this election, in order to transfer leadership (thesis 3.10). If so,
    # a server may vote even though it is in contact with that leader.
    transfer: bool = False
    # The voter's identity (the random id of its data directory), as the candidate's configuration records
    # it. It is "" if none is recorded.
    voter_identity: str = ""
    # Whether this election would create the cluster, because the candidate's configuration records no
    # voter's identity yet (raft/core/election.py).
    founding: bool = False


class RequestVoteResponse(msgspec.Struct, frozen=True, array_like=True, tag="rvr", gc=False):
    """The reply to RequestVote."""

    term: int  # the voter's term, except that a granted pre-vote echoes the requested term
    vote_granted: bool
    pre_vote: bool = False


class AppendEntries(msgspec.Struct, frozen=True, array_like=True, tag="ae"):
    """The AppendEntries RPC, which is also the heartbeat (paper 5.2, 5.3)."""

    term: int
    leader_id: int
    prev_log_index: int
    prev_log_term: int
    entries: tuple[Entry, ...]
    leader_commit: int
    # The number of the leader's latest broadcast. A reply that echoes the number proves that the follower
    # still accepted this leader after that broadcast began (thesis 6.4).
    round: int = 0


class AppendEntriesResponse(msgspec.Struct, frozen=True, array_like=True, tag="aer", gc=False):
    """The reply to AppendEntries."""

    term: int
    success: bool
    # On success, the follower's log matches the leader's up to this index, and is durable up to this index.
    match_index: int
    round: int = 0  # echoes the request's round

    # On failure, prev_log_index echoes the rejected request's value. conflict_index and conflict_term show
    # where the leader should retry (the optimization at the end of paper 5.3). conflict_term is 0 if the
    # follower's log is too short.
    prev_log_index: int = 0
    conflict_index: int = 0
    conflict_term: int = 0

    # Whether the follower's disk is full. If so, the leader sends no entries until a reply clears this flag.
    # The follower may have stored fewer entries than the request had, as match_index shows.
    full: bool = False


class ReadIndexRequest(msgspec.Struct, frozen=True, array_like=True, tag="ri", gc=False):
    """A follower's request for a read index, on behalf of its clients (thesis 6.4, last paragraph)."""

    term: int
    request_id: int


class ReadIndexResponse(msgspec.Struct, frozen=True, array_like=True, tag="rir", gc=False):
    """The reply to ReadIndexRequest."""

    term: int
    request_id: int
    read_index: int  # The reads are linearizable once the follower has applied this index.
    ok: bool  # false if the sender is not the leader


class TimeoutNow(msgspec.Struct, frozen=True, array_like=True, tag="tn", gc=False):
    """The leader's request that a follower start an election at once, without PreVote (thesis 3.10)."""

    term: int
    # Whether a user requested this leadership transfer. Only code outside raft/core sets
    # and reads this field.
    manual: bool = False


class InstallSnapshot(msgspec.Struct, frozen=True, array_like=True, tag="is"):
    """A chunk of a snapshot, for a peer whose next entry has been compacted (paper section 7, figure 13).

    The message has no configuration, because the snapshot file's header contains it.
    """

    term: int
    leader_id: int
    last_index: int  # the last entry that the snapshot covers
    last_term: int
    offset: int  # the position of `data` in the snapshot file
    total: int  # the size of the snapshot file in bytes
    data: bytes


class InstallSnapshotResponse(msgspec.Struct, frozen=True, array_like=True, tag="isr", gc=False):
    """The follower's progress in receiving a snapshot.

    Once the follower has installed the whole snapshot, it sends an AppendEntriesResponse instead."""

    term: int
    last_index: int  # identifies the snapshot
    wanted: int  # the offset of the next byte that the follower needs


Message: TypeAlias = (
    RequestVote
    | RequestVoteResponse
    | AppendEntries
    | AppendEntriesResponse
    | ReadIndexRequest
    | ReadIndexResponse
    | TimeoutNow
    | InstallSnapshot
    | InstallSnapshotResponse
)
