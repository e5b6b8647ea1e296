"""Sends a snapshot's file to a peer whose next entry the leader's log no longer has (paper section 7, figure
13; thesis chapter 5). The peer pulls it:

    leader: SnapshotSender                        follower: SnapshotReceiver
    InstallSnapshot(offset, data)       ->        appended to a temporary file
                                        <-        InstallSnapshotResponse(wanted: the next byte)
    InstallSnapshot(wanted, data)       ->        ...
                                                  whole: a thread verifies it and loads a Machine from it
                                                  loaded: fsync, rename
                                        <-        AppendEntriesResponse(match_index >= the snapshot's)

The follower's `wanted` is the only truth about what has arrived: the sender believes it whichever way it
moves, so a lost chunk, a broken connection, a follower that restarts (0) and one that still has half of the
file all need no message of their own.

Several chunks are in flight, so that distance does not limit the rate. Heartbeats share the connection and
wait behind these chunks. The window is therefore what the peer has acknowledged in the last few round trips:
it grows as long as the link has room, and it never queues more than those round trips on a slow link.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from dataclasses import dataclass, field

from super_node.raft.core.invariants import ProtocolViolation
from super_node.raft.core.messages import InstallSnapshot, InstallSnapshotResponse
from super_node.raft.core.snapshots import needs_snapshot
from super_node.raft.core.state import CoreState
from super_node.raft.storage.errors import CorruptSnapshotError
from super_node.raft.storage.snapshots import RawReader, SnapshotInfo, SnapshotStore
from super_node.raft.worker.interfaces import Network

log = logging.getLogger(__name__)

CHUNK = 1 << 20  # the most bytes in one message, as in an AppendEntries
MIN_CHUNK = 32 << 10
MAX_WINDOW = 8 << 20
CHUNKS_A_WINDOW = 4
QUEUED_ROUND_TRIPS, QUEUED_MS = 3, 20.0  # together, how far the window looks back
REPEAT_MS = 1000.0  # at the earliest, for a chunk that has brought the peer no further
FORGET_MS = 60_000.0  # a peer silent for so long keeps no file open and no log from being compacted


@dataclass(slots=True)
class _Stream:
    """One peer's snapshot. The peer has the bytes before `wanted`. sent_ms, round: of the last chunk sent."""

    info: SnapshotInfo
    reader: RawReader
    wanted: int = 0
    sent_ms: float = 0.0
    round: int = 0
    in_flight: deque[tuple[int, float]] = field(default_factory=deque)  # each chunk's end, and when it left
    arrived: deque[tuple[float, int]] = field(default_factory=deque)  # when acknowledged, and how many bytes
    round_trip_ms: float = math.inf  # the shortest

    @property
    def sent(self) -> int:
        """The offset of the next chunk."""
        return self.in_flight[-1][0] if self.in_flight else self.wanted

    def acknowledge(self, wanted: int, now: float) -> None:
        """Note that the peer has the bytes before `wanted`, which is among those in flight."""
        while self.in_flight and self.in_flight[0][0] <= wanted:
            self.round_trip_ms = min(self.round_trip_ms, now - self.in_flight.popleft()[1])
        self.arrived.append((now, wanted - self.wanted))
        self.wanted = wanted
        while self.arrived[0][0] < now - QUEUED_ROUND_TRIPS * self.round_trip_ms - QUEUED_MS:
            self.arrived.popleft()

    def window(self, smallest: int) -> int:
        """Return how many bytes may be in flight. smallest: the size of the smallest chunk."""
        return min(smallest + sum(size for _, size in self.arrived), MAX_WINDOW)


class SnapshotSender:
    """Owned by the worker. A transfer begins, and resumes, with a single chunk.

    A peer goes on with the snapshot that it was begun with, whatever newer one is taken meanwhile; it gets
    the newest when it has to begin at 0 again.
    """

    def __init__(self, state: CoreState, store: SnapshotStore, network: Network) -> None:
        self.chunk_bytes, self.repeat_ms = CHUNK, REPEAT_MS
        self._state = state
        self._store = store
        self._network = network
        self._streams: dict[int, _Stream] = {}

    def advance(self, now: float) -> None:
        """Begin for who needs a snapshot, end for who does not, repeat what was lost. now: monotonic ms.

        Raises StorageError if the file cannot be read."""
        state = self._state
        if not state.progress and not self._streams:
            return
        needy = [
            peer
            for peer, progress in state.progress.items()
            if needs_snapshot(state, peer) and now < progress.last_contact_ms + FORGET_MS
        ]
        for peer in self._streams.keys() - needy:
            self._streams.pop(peer).reader.close()
        for peer in needy:
            stream = self._streams.get(peer)
            if stream is None:
                self._resume(peer, 0, now)
            elif now >= stream.sent_ms + self.repeat_ms and state.progress[peer].acked_round > stream.round:
                # It has answered a heartbeat that left after the chunk: that is not just slow on its way.
                self._resume(peer, stream.wanted, now)

    def on_response(self, peer: int, message: InstallSnapshotResponse, now: float) -> None:
        """A peer pulls the next chunks; the core has seen the message.

        Raises ProtocolViolation for an offset that the file does not have, and as advance()."""
        stream = self._streams.get(peer)
        if stream is None or not needs_snapshot(self._state, peer):
            return
        if (message.term, message.last_index) != (self._state.term, stream.info.index):
            return
        if not 0 <= message.wanted <= stream.info.bytes:
            raise ProtocolViolation(f"node {peer} requests byte {message.wanted} of {stream.info.bytes}")
        # The same offset again answers a duplicate, or the peer takes nothing just now (its disk is full, it
        # loads). To answer that would double every later chunk, or go round in a circle at full speed.
        if message.wanted == stream.wanted:
            return
        if not stream.wanted < message.wanted <= stream.sent or message.wanted == stream.info.bytes:
            self._resume(peer, message.wanted, now)
            return
        stream.acknowledge(message.wanted, now)
        window = stream.window(min(MIN_CHUNK, self.chunk_bytes))
        while stream.sent < min(stream.wanted + window, stream.info.bytes):
            self._send_chunk(peer, stream, max(MIN_CHUNK, window // CHUNKS_A_WINDOW), now)

    def pinned_index(self) -> int | None:
        """The oldest snapshot that is being sent: who loads it will need the log behind it. None: none is."""
        return min((stream.info.index for stream in self._streams.values()), default=None)

    def close(self) -> None:
        """The node stops."""
        while self._streams:
            self._streams.popitem()[1].reader.close()

    def _resume(self, peer: int, offset: int, now: float) -> None:
        """Forget what is in flight, and send one chunk from this offset.

        At the file's end the chunk is empty: it asks whether the peer, which loads, still has it all."""
        stream, newest = self._streams.get(peer), self._store.latest()
        if newest is None:
            return
        if stream is None or (offset == 0 and newest != stream.info):
            if stream is not None:
                self._streams.pop(peer).reader.close()
            stream = self._streams[peer] = _Stream(newest, self._store.reader(newest))
            log.info("sending node %d the snapshot of entry %d, %d bytes", peer, newest.index, newest.bytes)
        stream.wanted = offset
        stream.in_flight.clear()
        self._send_chunk(peer, stream, MIN_CHUNK, now)

    def _send_chunk(self, peer: int, stream: _Stream, size: int, now: float) -> None:
        state, info, offset = self._state, stream.info, stream.sent
        size = min(size, self.chunk_bytes, info.bytes - offset)
        data = stream.reader.read_at(offset, size)
        if len(data) != size:
            raise CorruptSnapshotError(info.path, offset + len(data), f"it has had {info.bytes} bytes")
        stream.in_flight.append((offset + size, now))
        stream.sent_ms, stream.round = now, state.round
        chunk = InstallSnapshot(state.term, state.node_id, info.index, info.term, offset, info.bytes, data)
        self._network.send(peer, chunk)
