"""Spreads the copy-on-write cost of a fork over many iterations of the Raft loop.

The node forks to write a snapshot or to compute a digest (a hash of its state). After a fork, the kernel
copies each memory page when the page is first written to. CPython writes to every object that it reads,
because it updates the reference count.

The internal command ~CLOSE, which ends a scoring interval, reads all services that have a health check. Just
after a fork, that one command would cause all those copies, and block the loop. So the loop reads the
services beforehand, a batch in each iteration.
"""

from __future__ import annotations

from super_node.machine.machine import Machine

TOUCHED_PER_STEP = 1000  # how many services one call of advance() reads


class PageCopier:
    """Reads the probed services in batches after a fork. Only the thread of the Raft loop may use it."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._children: list[object] = []  # the forked children that were running at the previous call
        self._touched = 0  # how many services have been read since the latest fork

    def advance(self, children: list[object]) -> None:
        """Read the next batch of services if a forked child is running, so the kernel copies their pages."""
        if any(child not in self._children for child in children):  # a new fork shares all pages again
            self._touched = 0
        self._children = children

        if children:
            self._machine.ledger.terms.touch(self._touched, self._touched + TOUCHED_PER_STEP)
            self._touched += TOUCHED_PER_STEP
