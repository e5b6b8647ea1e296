"""The garbage collector's policy in a process that exists for one node. An embedded node never uses it.

A full collection pauses all threads, for a time that grows with the state. A long pause causes an election.
So Python's own full collections become very rare, and a timer runs them instead:

- once a minute, as long as they are short;
- otherwise only when the number of the process' objects has doubled, which bounds the cyclic garbage.

Every collection skips the state that the node has loaded at its start.
"""

from __future__ import annotations

import gc
import logging
import sys
import time

log = logging.getLogger(__name__)

THRESHOLDS = (10_000, 5, 5_000)  # a full collection after 300 million new objects
INTERVAL_S = 60.0
SHORT_S = 0.05  # of CPU time


def postpone_full_collections() -> None:
    """Keep Python from starting full collections. Call it before the node loads its state."""
    gc.set_threshold(*THRESHOLDS)


class Collector:
    """Runs the full collections. Create it once the node has loaded its state."""

    def __init__(self) -> None:
        gc.freeze()
        self._fewest_blocks = sys.getallocatedblocks()  # since the last collection
        self._due_s = time.monotonic() + INTERVAL_S
        self._was_short = True

    def collect_if_due(self) -> None:
        """Run a full collection if one is due. Call it about once a second."""
        blocks = sys.getallocatedblocks()  # unlike gc.get_objects(), this visits no object
        self._fewest_blocks = min(self._fewest_blocks, blocks)
        has_doubled = blocks > 2 * self._fewest_blocks
        if has_doubled or (self._was_short and time.monotonic() >= self._due_s):
            self._collect()

    def _collect(self) -> None:
        began_s = time.thread_time()
        gc.collect()
        took_s = time.thread_time() - began_s

        self._fewest_blocks = sys.getallocatedblocks()
        self._due_s = time.monotonic() + INTERVAL_S
        self._was_short = took_s <= SHORT_S
        if not self._was_short:
            log.info("a full garbage collection has paused the node for %.0f ms", 1000 * took_s)
