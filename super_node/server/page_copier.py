"""Spreads the cost of a fork over many iterations.

After a fork for a snapshot or a digest, the kernel copies each memory page when it is first written to, and
CPython writes to every object that it reads. ~CLOSE reads all probed services in one step, so the worker
reads them beforehand, a batch at a time.
"""

from __future__ import annotations

from super_node.machine.machine import Machine
from super_node.raft.worker.child import Job

TOUCHED_PER_STEP = 1000  # services


class PageCopier:
    """Owned by the worker."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._children: list[Job] = []  # at the last step
        self._touched = 0  # services since the latest fork

    def advance(self, children: list[Job]) -> None:
        """Copy the pages of the next services, if one of the forked children is running."""
        if any(child not in self._children for child in children):  # a new fork shares all pages again
            self._touched = 0
        self._children = children
        if children:
            self._machine.ledger.terms.touch(self._touched, self._touched + TOUCHED_PER_STEP)
            self._touched += TOUCHED_PER_STEP
