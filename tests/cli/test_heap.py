"""A node's threads share one malloc arena, because each arena keeps freed memory."""

from __future__ import annotations

import platform
import subprocess
import sys

import pytest

from tests.support.cluster import ROOT

PROGRAM = """
import ctypes, threading
from super_node.raft.system.heap import share_one_heap

share_one_heap()
thread = threading.Thread(target=bytearray, args=(10_000,))
thread.start()
thread.join()
ctypes.CDLL(None).malloc_stats()
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has arenas")
def test_a_new_thread_gets_no_arena_of_its_own() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, check=True)
    assert done.stderr.count(b"Arena ") == 1
