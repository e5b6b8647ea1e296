"""Free TCP ports on 127.0.0.1."""

from __future__ import annotations

import fcntl
import itertools
import socket
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

# Below the range from which outgoing connections get theirs: none of them can take a port before the test
# binds it, or while its node is down.
FIRST, LAST, BLOCK = 15_000, 28_000, 250
DEMOS = range(LAST, 32_000, 317)  # each the first port of a demo, which takes them up to 203 later


@cache
def _own_ports() -> Iterator[int]:
    """A block of ports, again and again. No other process of tests takes from it while this one runs."""
    for first in range(FIRST, LAST, BLOCK):
        try:
            lock = (Path(tempfile.gettempdir()) / f"super-node-ports-{first}").open("a")
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:  # another process has it
            continue
        _locks.append(lock)
        return itertools.cycle(range(first, first + BLOCK))
    raise RuntimeError("too many tests run at once: no ports are left for this one")


_locks: list[object] = []  # held until the process ends


def free_ports(count: int) -> list[int]:
    """So many ports that nobody listens on now, all different."""
    found: list[int] = []
    for port in itertools.islice(_own_ports(), BLOCK):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        found.append(port)
        if len(found) == count:
            return found
    raise RuntimeError(f"no {count} free ports on 127.0.0.1")


def free_port() -> int:
    """One of them."""
    return free_ports(1)[0]


def free_client_port() -> int:
    """One for `init`, which also takes those 100 below and above it."""
    free = free_ports(220)
    return next(each for each in free if {each - 100, each + 100} <= set(free))


def absent_mongodb() -> str:
    """The URI of a MongoDB that is not there, and for which nobody waits long."""
    return f"mongodb://127.0.0.1:{free_port()}/?directConnection=true&serverSelectionTimeoutMS=50"
