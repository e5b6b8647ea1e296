"""Sends a snapshot file to a follower that needs entries which the leader's log no longer has.

See paper section 7 and figure 13, and thesis chapter 5. The follower pulls the file in chunks:

    leader: SnapshotSender                        follower: SnapshotReceiver
    InstallSnapshot(offset, data)       ->        appends the data to a temporary file
                                        <-        InstallSnapshotResponse(wanted: the next offset)
    InstallSnapshot(wanted, data)       ->        ...
                                                  verifies the complete file and loads it, on a thread
                                                  fsyncs and renames the file
                                        <-        AppendEntriesResponse(match_index >= the snapshot's index)

Only the follower's `wanted` determines which bytes have arrived. The sender continues from that offset,
whether the offset has moved forwards or backwards. No special message is therefore needed for a lost chunk, a
broken connection, a restarted follower (which requests offset 0), or a follower that has half of the file.

Several chunks are in flight, so that the round-trip time does not limit the rate. But heartbeats share the
connection and wait behind these chunks, so a *window* limits the bytes in flight. The window is one small
chunk plus the bytes that the follower has acknowledged in the last three round trips. If the link has spare
capacity, the window therefore grows with each round trip. If the link is saturated, the window is what the
link carries in about three round trips, which bounds a heartbeat's wait.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from dataclasses import dataclass, field

from ..core.invariants import ProtocolViolation
from ..core.messages import InstallSnapshot, InstallSnapshotResponse
from ..core.snapshots import needs_snapshot
from ..core.state import CoreState
from ..storage.snapshots import RawReader, SnapshotInfo, SnapshotStore
from .interfaces import Network

log = logging.getLogger(__name__)

MAX_CHUNK = 1 << 20  # the maximum bytes in one message, as for an AppendEntries
MIN_CHUNK = 32 << 10
MAX_WINDOW = 8 << 20
CHUNKS_PER_WINDOW = 4
# The window counts the bytes acknowledged in the last QUEUED_ROUND_TRIPS round trips plus QUEUED_MS.
QUEUED_ROUND_TRIPS = 3
QUEUED_MS = 20.0
REPEAT_MS = 1000.0  # the minimum time before an unacknowledged chunk is sent again
# A snapshot's transfer ends if the peer is silent for this long. The transfer then no longer keeps a file
# open or prevents the log's compaction.
FORGET_MS = 60_000.0


@dataclass(slots=True)
class _Stream:
    """The transfer of a snapshot to one peer."""

    info: SnapshotInfo
    reader: RawReader
    wanted: int = 0  # the peer has the bytes before this offset
    sent_ms: float = 0.0  # when the last chunk was sent
    round: int = 0  # the number of the leader's latest round of heartbeats at that time
    in_flight: deque[tuple[int, float]] = field(default_factory=deque)  # each chunk's end and send time
    arrived: deque[tuple[float, int]] = field(default_factory=deque)  # each acknowledgement's time and bytes
    round_trip_ms: float = math.inf  # the shortest round trip of a chunk

    @property
    def sent(self) -> int:
        """The offset of the next chunk."""
        return self.in_flight[-1][0] if self.in_flight else self.wanted

    def acknowledge(self, wanted: int, now: float) -> None:
        """Record that the peer has the bytes before `wanted`, which is an offset within the bytes sent."""
        while self.in_flight and self.in_flight[0][0] <= wanted:
            _, sent_ms = self.in_flight.popleft()
            self.round_trip_ms = min(self.round_trip_ms, now - sent_ms)

        self.arrived.append((now, wanted - self.wanted))
        self.wanted = wanted
        while self.arrived[0][0] < now - QUEUED_ROUND_TRIPS * self.round_trip_ms - QUEUED_MS:
            self.arrived.popleft()

    def window(self, min_chunk_bytes: int) -> int:
        """Return how many bytes may be in flight."""
        return min(min_chunk_bytes + sum(size for _, size in self.arrived), MAX_WINDOW)


class SnapshotSender:
    """Sends snapshots to the peers that need them. Owned by the thread that runs the Raft loop.

    A transfer begins, and resumes, with a single chunk. It continues with the same snapshot even if the
    leader takes a newer snapshot meanwhile. A peer that restarts at offset 0 gets the newest snapshot.
    """

    def __init__(self, state: CoreState, store: SnapshotStore, network: Network) -> None:
        self.chunk_bytes = MAX_CHUNK
        self.repeat_ms = REPEAT_MS
        # A peer has discarded what it had received of the newest snapshot, perhaps because the file is
        # damaged. Snapshots (raft/worker/snapshots.py) clears this flag, and verifies the file.
        self.was_discarded = False
        self._state = state
        self._store = store
        self._network = network
        self._streams: dict[int, _Stream] = {}

    def advance(self, now: float) -> None:
        """Start the transfers that are needed, end all others, and send lost chunks again.

        Raise StorageError if the file cannot be read."""
        state = self._state
        if not state.progress and not self._streams:
            return

        recipients = []
        for peer, progress in state.progress.items():
            if needs_snapshot(state, peer) and now < progress.last_contact_ms + FORGET_MS:
                recipients.append(peer)

        for peer in self._streams.keys() - recipients:
            self._streams.pop(peer).reader.close()

        for peer in recipients:
            stream = self._streams.get(peer)
            if stream is None:
                self._resume(peer, 0, now)
            elif now >= stream.sent_ms + self.repeat_ms and state.progress[peer].acked_round > stream.round:
                # The peer has acknowledged a later heartbeat, so the chunk is not merely delayed.
                self._resume(peer, stream.wanted, now)

    def on_response(self, peer: int, message: InstallSnapshotResponse, now: float) -> None:
        """Send the chunks that a peer requests. Call it after the core has handled the message.

        Raise ProtocolViolation for an offset outside the file, and StorageError if the file is unreadable."""
        stream = self._streams.get(peer)
        if stream is None or not needs_snapshot(self._state, peer):
            return
        if (message.term, message.last_index) != (self._state.term, stream.info.index):
            return
        if not 0 <= message.wanted <= stream.info.bytes:
            raise ProtocolViolation(f"node {peer} requests byte {message.wanted} of {stream.info.bytes}")

        # Send nothing in response to an unchanged offset, which has two causes. The peer may have received a
        # chunk twice: replying to both responses would send every later chunk twice too. Or the peer accepts
        # no data at present (its disk is full, or it is loading): replying would start a busy loop.
        if message.wanted == stream.wanted:
            return

        if message.wanted == 0 and stream.info == self._store.latest():
            self.was_discarded = True

        acknowledges_chunk = stream.wanted < message.wanted <= stream.sent
        # Start over with one chunk if the offset has jumped, or if the peer has the whole file.
        if not acknowledges_chunk or message.wanted == stream.info.bytes:
            self._resume(peer, message.wanted, now)
            return

        stream.acknowledge(message.wanted, now)
        window = stream.window(min(MIN_CHUNK, self.chunk_bytes))
        while stream.sent < min(stream.wanted + window, stream.info.bytes):
            self._send_chunk(peer, stream, max(MIN_CHUNK, window // CHUNKS_PER_WINDOW), now)

    def pinned_index(self) -> int | None:
        """Return the index of the oldest snapshot that is being sent, or None if there is no transfer.

        The log must keep the entries after that index, because the peer needs them next."""
        return min((stream.info.index for stream in self._streams.values()), default=None)

    def close(self) -> None:
        """End all transfers, and close their files. advance() begins the transfers again."""
        while self._streams:
            _, stream = self._streams.popitem()
            stream.reader.close()

    def _resume(self, peer: int, offset: int, now: float) -> None:
        """Forget the chunks in flight, and send one chunk from this offset.

        At the end of the file the chunk is empty. The reply then shows whether the peer, which is loading the
        snapshot, still has the whole file.
        """
        stream = self._streams.get(peer)
        newest = self._store.latest()
        if newest is None:
            return

        if stream is None or (offset == 0 and newest != stream.info):
            if stream is not None:
                self._streams.pop(peer).reader.close()
            stream = _Stream(newest, self._store.reader(newest))
            self._streams[peer] = stream
            log.info("sending node %d the snapshot of entry %d, %d bytes", peer, newest.index, newest.bytes)

        stream.wanted = offset
        stream.in_flight.clear()
        self._send_chunk(peer, stream, MIN_CHUNK, now)

    def _send_chunk(self, peer: int, stream: _Stream, size: int, now: float) -> None:
        state = self._state
        info = stream.info
        offset = stream.sent
        size = min(size, self.chunk_bytes, info.bytes - offset)
        # A file that has shrunk is padded. The peer then refuses it, like a file with any other damage.
        data = stream.reader.read_at(offset, size).ljust(size, b"\0")

        stream.in_flight.append((offset + size, now))
        stream.sent_ms = now
        stream.round = state.round
        chunk = InstallSnapshot(state.term, state.node_id, info.index, info.term, offset, info.bytes, data)
        self._network.send(peer, chunk)
