"""Accepts connections on listening sockets, and divides the process's file descriptors among them.

A node that cannot open its next log file ends. So the limit of the process is divided: OWN for the node, one
share() for handshakes on the raft port, two more for an application's ports, and the rest for its clients.
The limit is read each time, so that `prlimit` helps a running node. Any thread.
"""

from __future__ import annotations

import errno
import resource
import socket
import time
from contextlib import suppress

from .forks import keep_from_children, no_fork
from .quiet_log import QuietLog

OWN = 64  # log, snapshots, peers, listeners, an application's database
FULL_SHARE = 128
_LEAST_SHARE = 8  # a browser opens six connections
_SHARES = 3
_PARTS = 32  # a share is one such part of a low limit
_BROKEN_LISTENER = (errno.EBADF, errno.EINVAL, errno.ENOTSOCK)
_PAUSE_S = 0.01


def limit() -> int:
    """How many descriptors this process may have open."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def needed(max_clients: int) -> int:
    """The limit that has room for so many clients, and for full shares."""
    return max(OWN + _SHARES * FULL_SHARE + max_clients, _PARTS * FULL_SHARE)


def raise_limit(max_clients: int) -> None:
    """Raises the limit to what is needed, as far as the system allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):  # a sandbox may forbid it
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(needed(max_clients), hard)), hard))


def share() -> int:
    """How many descriptors the handshakes on the raft port may take; likewise each other share."""
    return max(_LEAST_SHARE, min(FULL_SHARE, limit() // _PARTS))


def most_clients(max_clients: int) -> int:
    """How many clients may be connected: limits.max_clients, or fewer under a low limit."""
    return min(max_clients, max(_LEAST_SHARE, limit() - OWN - _SHARES * share()))


def accept(listener: socket.socket, name: str, log: QuietLog) -> tuple[socket.socket, tuple[str, int]] | None:
    """Returns the next connection and its address, or None if none waits. The log calls the port `name`.

    The listener must be non-blocking, because forks wait for this call.

    Raises OSError only if the listener itself is broken. Every other error passes: the machine is short of
    something, or Linux reports what the network did to the new connection (accept(2))."""
    try:
        with no_fork:
            sock, (host, port, *_) = listener.accept()
            keep_from_children(sock)
    except BlockingIOError:
        return None
    except OSError as error:
        if error.errno in _BROKEN_LISTENER:
            raise
        log.warning("accept", name, f"cannot accept a connection, retrying: {error.strerror}")
        time.sleep(_PAUSE_S)  # the listener may stay readable
        return None
    if "." in host:  # a listener on "::" sees 10.0.0.1 as ::ffff:10.0.0.1
        host = host.removeprefix("::ffff:")
    return sock, (host, port)
