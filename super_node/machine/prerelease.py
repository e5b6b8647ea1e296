"""Loads the state of commit 74e8c6b, the program before release 0.1.0, for the command `restore`.

That program scored followers (the monitored services) differently. Applying its Raft log with the current
code would change their balances of points, so a node refuses to run on that log. Instead, the operator takes
a backup with the old program. That backup is a snapshot of the state machine, so `restore` can import it
without applying any old log entry.

The followers are stored in the ledger, a part of the replicated state. An *interval* is one round of scoring,
in which each follower has a slot, its *turn*. A *claim* is a follower's request to redeem points.

The state is a sequence of frames, which is split into chunks at arbitrary positions. A frame consists of the
content's length (u32, little endian), a section number (u8), and the content in msgpack:

    1  head      _Head; always the first frame
    2  values    [keys, values]
    3  expiries  [keys, times in ms]
    4  versions  the recent changes for WATCH; ignored, because they mean nothing to a new cluster
    5  sessions  a list of rows; see below
    6  ledger    [kind, content]; see _import_ledger
    7  end       always the last frame

A *session* stores the replies to a client's numbered commands, so that a retry is not executed twice
(raft/application/sessions.py). An expired session leaves a *tombstone*, an 8-byte hash of its name. Section 5
has two kinds of rows:

    [name, time of last use in ms, [[command's number, stored reply], ...]]    one session
    [hour since the epoch, concatenated tombstones]                            the sessions that expired then
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Literal

import msgspec

from super_node.ledger.enrollment.followers import (
    ACTIVE,
    BANNED,
    EXCUSED,
    HIT,
    KEPT_OUTCOMES,
    MEMBER,
    MISSED,
    OUTSIDE,
    Follower,
    FollowerState,
)
from super_node.ledger.measurement.intervals import MAX_TURNS, OpenInterval
from super_node.ledger.points.claims import Claim, key
from super_node.ledger.points.policy import Policy
from super_node.ledger.replicated import rebuild_derived
from super_node.ledger.state import InvariantError, Ledger
from super_node.machine.machine import Machine
from super_node.machine.prerelease_marks import NAME
from super_node.raft.application.sessions import (
    FINGERPRINT_BYTES,
    REPLY_COST,
    SESSION_COST,
    Session,
    SessionTable,
)
from super_node.raft.storage.errors import SnapshotFormatError

_HEAD = 1
_VALUES = 2
_EXPIRIES = 3
_SESSIONS = 5
_LEDGER = 6
_END = 7
_OUTCOME = struct.Struct("<qqqqB")  # a turn's interval, closing time, change of balance, new balance, outcome


# --- The old structs. Each has the format's fields in order, up to the last field that is needed ---


class _Head(msgspec.Struct, array_like=True):
    magic: str
    version: int
    cluster: str
    applied_index: int
    applied_term: int
    at_ms: int
    keys: int
    expiries: int
    buckets: int  # the size of the hash table for SCAN


class _LedgerHead(msgspec.Struct, array_like=True):
    version: int
    policy: Policy | None
    members: list[str]
    last: int  # the number of the latest interval
    cursor: int
    open: OpenInterval | None  # the interval in progress
    chain: bytes
    max_bytes: int
    projected_index: int  # the changes of all log entries up to this index had been written to MongoDB


class _Follower(msgspec.Struct, array_like=True):
    id: str
    ordinal: int  # the follower's position in the list of all followers
    kind: str  # "member" for a node of the cluster, or "worker" for any other service (today OUTSIDE)
    address: str
    state: Literal["active", "banned", "left"]
    joined_at: int
    updated_at: int
    applied_index: int  # the index of the log entry that last changed the follower
    balance: int
    earned: int
    penalties: int
    claimed: int
    misses_in_row: int
    spam: int
    banned_until: int | None
    pardon_reason: str | None
    departed: bool
    answered_upto: int
    answered_mask: int
    outcomes: int  # the total number of outcomes that the follower has ever had
    history: bytes  # a ring buffer of _OUTCOME records; outcome number n is in slot n % KEPT_OUTCOMES


class _Claim(msgspec.Struct, array_like=True):
    id: str
    node: str  # the id of the follower that made the claim, not of a Raft node
    amount: int
    at: int
    accepted: bool
    balance: int
    penalty: int
    index: int  # the index of the log entry with the claim


# --- Importing the state ---


def load(cluster: str, chunks: Iterable[bytes]) -> Machine:
    """Return a machine with the state of 74e8c6b that these chunks contain.

    Closed intervals are not imported, nor is the queue of turn outcomes that waited to be written to MongoDB.

    Today a follower has totals of its answered, missed and excused turns. The old state lacks those totals,
    so they are computed from the follower's history, which has only its latest 32 turns.

    Raise SnapshotFormatError for invalid data. Exceptions from iterating over `chunks` propagate.
    """
    machine = Machine(cluster)
    kv = machine.kv
    sessions = machine.sessions
    ledger = machine.ledger
    buckets = 1
    section = 0

    try:
        for section, content in _frames(chunks):
            if section == _HEAD:
                head = _decode(content, _Head)
                machine.applied_index = head.applied_index
                machine.applied_term = head.applied_term
                kv.at_ms = head.at_ms
                buckets = head.buckets
            elif section == _VALUES:
                kv.values.update(zip(*_decode(content, tuple[list[bytes], list[bytes]]), strict=True))
            elif section == _EXPIRIES:
                kv.expiry.at_ms.update(zip(*_decode(content, tuple[list[bytes], list[int]]), strict=True))
            elif section == _SESSIONS:
                _import_sessions(sessions, _decode(content, list[msgspec.Raw]))
            elif section == _LEDGER:
                _import_ledger(ledger, *_decode(content, tuple[int, msgspec.Raw]))
        if section != _END:
            raise SnapshotFormatError("the state is cut short")

        kv.buckets = buckets
        kv.expiry.rebuild_derived()
        sessions.rebuild_derived()
        rebuild_derived(ledger)
    except (msgspec.MsgspecError, struct.error, ValueError, OverflowError, InvariantError) as error:
        raise SnapshotFormatError(f"not a state of {NAME}: {error}") from error
    return machine


def _frames(chunks: Iterable[bytes]) -> Iterator[tuple[int, bytes]]:
    """Yield the section number and the content of each frame."""
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        while len(buffer) > 4 and len(buffer) >= (end := 5 + int.from_bytes(buffer[:4], "little")):
            yield buffer[4], bytes(buffer[5:end])
            del buffer[:end]


def _import_sessions(sessions: SessionTable, rows: list[msgspec.Raw]) -> None:
    for row in rows:
        if bytes(row)[:1] == b"\x92":  # a msgpack array of two items, so the row holds tombstones
            hour, marks = _decode(row, tuple[int, bytes])
            tombstones = [mark for (mark,) in struct.iter_unpack("<Q", marks)]
            sessions.tombstones.extend(tombstones)
            sessions.hours.append([hour, len(tombstones)])  # the hour decides when they are removed
        else:
            name, last_ms, replies = _decode(row, tuple[bytes, int, list[tuple[int, bytes]]])
            # Estimate the session's memory as SessionTable.keep does. A stored reply begins with a hash of
            # its command, the fingerprint, which that estimate does not count.
            size = SESSION_COST + len(name)
            size += sum(REPLY_COST + len(reply) - FINGERPRINT_BYTES for _, reply in replies)
            sessions.by_name[name] = Session(last_ms, size, dict(replies))
            sessions.taken_bytes += size


def _import_ledger(ledger: Ledger, kind: int, content: msgspec.Raw) -> None:
    """Import one frame of the ledger.

    Kind 0 is the ledger's head, kind 1 has followers, and kind 3 has claims. The other kinds are ignored.
    Kind 2 has closed intervals. Kinds 4, 5 and 6 have the outcomes, claims and changed followers that had not
    been written to MongoDB. Kinds 5 and 6 are redundant: a claim or a follower still has to be written if its
    `applied_index` is above the head's `projected_index`."""
    if kind == 0:
        head = _decode(content, _LedgerHead)
        ledger.policy = head.policy
        ledger.followers.members = head.members
        ledger.intervals.last = head.last
        ledger.intervals.open = head.open
        ledger.outbox.projected_index = head.projected_index
    elif kind == 1:
        for follower in _decode(content, list[_Follower]):
            _import_follower(ledger, follower)
    elif kind == 3:
        for claim in _decode(content, list[_Claim]):
            _import_claim(ledger, claim)


def _import_claim(ledger: Ledger, old: _Claim) -> None:
    claim = Claim(
        id=old.id,
        node=old.node,
        amount=old.amount,
        at=old.at,
        accepted=old.accepted,
        balance=old.balance,
        penalty=old.penalty,
        applied_index=old.index,
    )

    if claim.accepted:
        ledger.claims[key(claim.node, claim.id)] = claim
    else:
        ledger.refused_claims[claim.node] = claim  # a follower has at most one stored rejected claim
    if claim.applied_index > ledger.outbox.projected_index:  # the claim is not in MongoDB yet
        ledger.outbox.rows.append(claim)


def _import_follower(ledger: Ledger, old: _Follower) -> None:
    followers = ledger.followers
    policy = ledger.policy
    follower = Follower(
        id=old.id,
        kind=MEMBER if old.kind == MEMBER else OUTSIDE,
        address=old.address,
        state=FollowerState(old.state),
        earned=old.earned,
        penalties=old.penalties,
        claimed=old.claimed,
        misses_in_row=old.misses_in_row,
        spam=old.spam,
        banned_until=old.banned_until,
        pardon_reason=old.pardon_reason,
        joined_at=old.joined_at,
        updated_at=old.updated_at,
        applied_index=old.applied_index,
        ordinal=old.ordinal,
        departed=old.departed,
    )

    for number in range(max(0, old.outcomes - KEPT_OUTCOMES), old.outcomes):
        offset = number % KEPT_OUTCOMES * _OUTCOME.size
        interval, at_ms, delta, balance, outcome = _OUTCOME.unpack_from(old.history, offset)
        follower.balance = balance
        follower.remember(interval, at_ms, outcome, delta)
        if outcome == HIT:
            follower.answered += 1
        elif outcome == MISSED:
            follower.missed += 1
        elif outcome == EXCUSED:
            follower.excused += 1
    follower.balance = old.balance
    if old.earned and not follower.answered:
        # The follower answered none of the turns in its history, but its points show that it answered an
        # older turn. Count that turn. With `answered` at 0, the follower would pass for one that never earned
        # anything, and a full ledger may delete such a follower (see `idle` below).
        follower.answered = 1

    if old.state == ACTIVE:  # the first MAX_TURNS active followers get the next interval, and so on
        follower.next_turn = ledger.intervals.last + 1 + followers.counts[ACTIVE] // MAX_TURNS
    elif old.state == BANNED and policy is not None:
        # The old state has neither the ban's reason nor its start, so both are inferred from the policy.
        follower.ban_reason = "spam" if old.spam >= policy.max_spam else "misses"
        follower.banned_at = max(old.joined_at, (old.banned_until or 0) - policy.ban_cooldown_s * 1000)

    # `idle` is an ordered set, stored as a dict's keys. It has the banned or departed outside services that
    # never earned anything. When the ledger is full, a new follower replaces the first of them.
    if old.state != ACTIVE and follower.kind == OUTSIDE and not (follower.answered or old.claimed):
        followers.idle[old.ordinal] = None
    followers.counts[old.state] += 1
    followers.in_order.append(follower)


def _decode[T](content: bytes | msgspec.Raw, kind: type[T]) -> T:
    return msgspec.msgpack.decode(content, type=kind)
