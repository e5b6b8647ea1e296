"""Full garbage collections skip a growing state, and the program's own cycles are still freed."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]

# A process of its own, because freezing affects all objects. The injected clock decides what is slow.
PROGRAM = """
import gc, itertools, os, sys, time, weakref
from unittest.mock import patch
from super_node.raft.machine import collector
from super_node.raft.machine.collector import COLLECTOR

class Holder:
    pass

def collect(seconds):
    time.thread_time = itertools.count(0, seconds).__next__
    gc.collect()

def collect_and_audit():
    collect(1)
    COLLECTOR._next_audit_s = 0
    COLLECTOR.audit()
    if COLLECTOR._audit is not None:
        COLLECTOR._audit.wait()
        COLLECTOR.audit()

def grow():
    machine.rows += [[number] * 10 for number in range(50_000)]

def is_frozen():
    return len(gc.get_objects()) < 1000

collector.GUEST_NICE = 0
gc.disable()
threshold = gc.get_threshold()
machine = Holder()
machine.rows = []
with COLLECTOR.watching(machine):
    for rows in ([], [[0]] * 50_000):
        machine.rows = rows
        collect_and_audit()
        collect(1)
        assert not gc.get_freeze_count(), "a small state is not the cause of a slow collection"

    grow()
    collect_and_audit()
    collect(collector.SLOW_S / 2)
    assert not gc.get_freeze_count(), "a quick collection changes nothing"
    for _ in range(2):
        grow()
        collect_and_audit()
        assert is_frozen(), "the state stays frozen while it grows"

    for new_content in (lambda: [None] * 2_000_000, lambda: b"x" * 200_000_000):
        holder = Holder()
        holder.cycle = [holder, new_content()]
        garbage = weakref.ref(holder)
        collect(1)
        del holder
        collect_and_audit()
        collect(1)
        assert garbage() is None, "a frozen cycle is freed if it has many references, or much memory"

        COLLECTOR.audit()
        assert COLLECTOR._audit is None and not gc.get_freeze_count(), "the program is left alone for a while"
        collect_and_audit()
        collect(1)
        assert is_frozen()

    def refuse(*_, **__):
        raise OSError("no memory")

    for owner, name in ((COLLECTOR, "_count"), (collector, "fork_result")):
        with patch.object(owner, name, refuse):
            collect_and_audit()
        collect(1)
        assert not gc.get_freeze_count(), "nothing stays frozen without an audit"
        collect_and_audit()
        collect(1)
        assert is_frozen()

    if os.fork() == 0:
        os._exit(len(gc.callbacks))
    assert os.wait()[1] == 0, "the program's own child freezes nothing"

    with COLLECTOR.watching(Holder()):
        pass
    assert gc.callbacks and gc.get_freeze_count(), "another node still runs"
assert not gc.callbacks and not gc.get_freeze_count() and gc.get_threshold() == threshold

with COLLECTOR.watching(Holder()), COLLECTOR.loading():
    collect_and_audit()
    assert is_frozen(), "a state that is being loaded is in no machine yet"
"""


def test_the_state_is_frozen_and_garbage_is_not_kept() -> None:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, check=False, text=True
    )
    assert done.returncode == 0, done.stderr
