"""What a process takes."""

from __future__ import annotations

import contextlib
import os
import re
import time
from dataclasses import dataclass
from pathlib import Path


@dataclass
class Usage:
    """At one moment, or at the most."""

    rss_mb: float = 0.0
    descriptors: int = 0
    threads: int = 0

    def __str__(self) -> str:
        return f"{self.rss_mb:.0f} MB, {self.descriptors} descriptors, {self.threads} threads"


def usage_of(pid: int) -> Usage:
    """Now; zeros if there is no such process."""
    usage = Usage()
    with contextlib.suppress(OSError):
        status = Path(f"/proc/{pid}/status").read_text()
        found = dict(re.findall(r"^(VmRSS|Threads):\s+(\d+)", status, re.MULTILINE))
        usage.rss_mb = round(int(found.get("VmRSS", 0)) / 1024, 1)
        usage.threads = int(found.get("Threads", 0))
        usage.descriptors = len(list(Path(f"/proc/{pid}/fd").iterdir()))
    return usage


def checkers_of(pid: int) -> list[int]:
    """The children of this process that test followers."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            parent = int((process / "stat").read_text().rpartition(")")[2].split()[1])
            if parent == pid and b"checks.child" in (process / "cmdline").read_bytes():
                found.append(int(process.name))
    return found


def cpu_s_of(pid: int) -> float:
    """Return the CPU time of a process, and of its children that have exited."""
    children = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
    own_s = time.clock_gettime(~pid << 3 | 2)  # as clock_getcpuclockid(3): finer than the ticks in /proc
    return own_s + sum(map(int, children)) / os.sysconf("SC_CLK_TCK")
