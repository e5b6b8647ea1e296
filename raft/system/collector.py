"""The garbage collector's policy in a process that exists for one node. An embedded node never uses it.

A full collection pauses all threads, for a time that grows with the state. A long pause causes an election.
So Python's own full collections become very rare, and a timer runs them instead:

- once a minute, as long as they are short;
- whenever the number of the process' objects has grown by half.

Collections skip *frozen* objects: the state that the node has loaded at its start, and the survivors of a
long collection, if they have added a third since the last freeze. A cycle among frozen objects is never
freed. But each freeze requires that many live objects, so the frozen objects number at most four times the
largest state. A state without cycles loses nothing.
"""

from __future__ import annotations

import gc
import logging
import math
import sys
import time

log = logging.getLogger(__name__)

THRESHOLDS = (10_000, 5, 5_000)  # a full collection after 300 million new objects
INTERVAL_S = 60.0
SHORT_S = 0.05  # of CPU time
COLLECT_AT_GROWTH = 3 / 2
FREEZE_AT_GROWTH = 4 / 3


def postpone_full_collections() -> None:
    """Keep Python from starting full collections. Call it before the node loads its state."""
    gc.set_threshold(*THRESHOLDS)


class Collector:
    """Runs the full collections. Create it once the node has loaded its state."""

    def __init__(self) -> None:
        gc.freeze()
        # The lowest number of objects since the last freeze, and since the last collection.
        self._frozen = self._collected = _count_objects()
        self._due_s = time.monotonic() + INTERVAL_S

    def collect_if_due(self) -> None:
        """Run a full collection if one is due. Call it about once a second."""
        objects = _count_objects()
        self._frozen = min(self._frozen, objects)
        self._collected = min(self._collected, objects)
        if objects > COLLECT_AT_GROWTH * self._collected or time.monotonic() >= self._due_s:
            self._collect()

    def _collect(self) -> None:
        began_s = time.thread_time()
        gc.collect()
        took_s = time.thread_time() - began_s
        self._collected = _count_objects()
        self._due_s = time.monotonic() + INTERVAL_S
        if took_s <= SHORT_S:
            return

        log.info("a full garbage collection has paused the node for %.0f ms", 1000 * took_s)
        if self._collected > FREEZE_AT_GROWTH * self._frozen:
            gc.freeze()
            self._frozen = self._collected
        else:
            self._due_s = math.inf  # the next collection would be long too


def _count_objects() -> int:
    """Return about the number of the process' objects. Unlike gc.get_objects(), this visits none of them."""
    return sys.getallocatedblocks()
