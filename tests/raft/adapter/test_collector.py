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
from super_node.raft.adapter import collector
from super_node.raft.adapter.collector import COLLECTOR

class Holder:
    pass

def collect(seconds):
    time.thread_time = itertools.count(0, seconds).__next__
    gc.collect()

def audit():
    COLLECTOR.audit()
    assert COLLECTOR._audit is not None
    COLLECTOR._audit.wait()
    COLLECTOR.audit()

def new_cycles(count):
    holder = Holder()
    holder.items = [[holder] for _ in range(count)]
    return holder

gc.disable()
collector.fork_result = lambda count, fork=collector.fork_result: fork(count, nice=0)
threshold = gc.get_threshold()
machine = Holder()
machine.rows = []
with COLLECTOR.watching(machine):
    collect(collector.SLOW_S / 2)
    assert not gc.get_freeze_count(), "a quick collection changes nothing"

    for _ in range(3):
        machine.rows += [[number] for number in range(100_000)]
        collect(1)
        audit()
        assert len(gc.get_objects()) < 1000, "the state stays frozen while it grows"

    holder = new_cycles(250_000)
    collect(1)
    garbage = weakref.ref(holder)
    del holder
    audit()
    collect(1)
    assert garbage() is None, "frozen cycles are freed once they are many"
    assert gc.get_freeze_count() > len(machine.rows)

    if os.fork() == 0:
        os._exit(len(gc.callbacks))
    assert os.wait()[1] == 0, "the program's own child freezes nothing"

    with COLLECTOR.watching(Holder()):
        pass
    assert gc.callbacks and gc.get_freeze_count(), "another node still runs"
assert not gc.callbacks and not gc.get_freeze_count() and gc.get_threshold() == threshold
"""


def test_the_state_is_frozen_and_garbage_is_not_kept() -> None:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, check=False, text=True
    )
    assert done.returncode == 0, done.stderr
