"""Sockets: waiting for them, listening, and short system calls that keep the interpreter's lock. Any thread.

socket.send() gives the lock away and must get it back. While another thread computes, as the projector does,
that takes a whole switch interval for each call. So what cannot block and copies little keeps the lock; what
may take long (fdatasync, a poll, a large piece) gives it away as ever.

Where setup.py has compiled the program, send and receive are those of _speedups.c. Elsewhere they call the
socket's methods, which release the lock. Other sockets than plain ones (TLS) are always asked themselves.
"""

from __future__ import annotations

import ctypes
import os
import select
import socket
import threading
from contextlib import suppress
from functools import cached_property
from typing import Any, Protocol

from .compiling import in_c
from .forks import keep_from_children, no_fork

_SPEEDUPS = f"{__package__}._speedups"
_PIECE_BYTES = 1 << 20
_SEND_FLAGS = int(socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL)  # the program may not ignore SIGPIPE
_RECEIVE_FLAGS = int(socket.MSG_DONTWAIT)


class Stream(Protocol):
    """A connected socket, plain or one that speaks TLS (raft/security/tls.py)."""

    def send(self, data: bytes | memoryview, /) -> int: ...
    def sendall(self, data: bytes, /) -> None: ...
    def recv(self, most: int, /) -> bytes: ...
    def recv_into(self, buffer: memoryview, most: int = 0, /) -> int: ...
    def shutdown(self, how: int, /) -> None: ...
    def fileno(self) -> int: ...
    def setblocking(self, flag: bool, /) -> None: ...
    def settimeout(self, seconds: float | None, /) -> None: ...
    def getsockname(self) -> Any: ...
    def close(self) -> None: ...


class Buffer:
    """Memory to receive into, for one thread at a time."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.data = bytearray(size)
        self.view = memoryview(self.data)


def _send(sock: Stream, data: bytes) -> int:
    """Sends as much as a non-blocking socket takes, so that epoll will tell when it takes more. Returns how
    many bytes that were, perhaps 0. Raises OSError."""
    total = 0
    try:
        while total < len(data):
            rest = memoryview(data)[total:]
            total += sock.send(rest, _SEND_FLAGS) if type(sock) is socket.socket else sock.send(rest)
    except BlockingIOError:
        pass
    return total


def send_waiting(sock: Stream, waiting: bytearray) -> int:
    """The same for bytes that the socket did not take before; what it takes now leaves `waiting`."""
    before, full = len(waiting), False
    while waiting and not full:
        piece = bytes(waiting[:_PIECE_BYTES])
        sent = send(sock, piece)
        del waiting[:sent]
        full = sent < len(piece)
    return before - len(waiting)


def _receive(sock: Stream, buffer: Buffer, most: int = 0) -> int:
    """As sock.recv_into(buffer, most) of a non-blocking socket: how many bytes came, 0 at the end of the
    stream. most: 0, or more than the buffer has, is all of it. Raises OSError, BlockingIOError when there is
    nothing."""
    if not 0 < most < buffer.size:
        most = buffer.size
    if type(sock) is socket.socket:
        return sock.recv_into(buffer.view, most, _RECEIVE_FLAGS)
    return sock.recv_into(buffer.view, most)


def _receive_bytes(sock: Stream, buffer: Buffer, most: int = 0) -> bytes:
    """What receive() gets into the buffer, b"" at the end of the stream. Raises as receive()."""
    return bytes(buffer.view[: _receive(sock, buffer, most)])


send = in_c(_SPEEDUPS, "send", _send)
receive = in_c(_SPEEDUPS, "receive", _receive)
receive_bytes = in_c(_SPEEDUPS, "receive_bytes", _receive_bytes)


class _Wakeable:
    """The part of a poller through which any thread can end its wait, also after close()."""

    def __init__(self) -> None:
        self._fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)  # -1 after close()
        self._asleep = self._woken = False
        # Against close(): the number must not come to name another file. Reentrant, as a finalizer may wake.
        self._lock = threading.RLock()

    def wake(self) -> None:
        """Makes the wait under way, or else the next one, return at once. It costs a system call only if the
        thread sleeps. wait() sets _asleep, then reads _woken; here it is the other way round, so one of the
        two sees the other."""
        self._woken = True
        if self._asleep:
            self._asleep = False
            with self._lock:
                if self._fd >= 0:
                    os.eventfd_write(self._fd, 1)

    def close(self) -> None:
        """Twice is harmless."""
        with self._lock:
            descriptor = self._fd
            self._fd = -1
            if descriptor >= 0:
                os.close(descriptor)


class Poller(_Wakeable):
    """An epoll for one thread to wait in, which any thread can wake."""

    def __init__(self) -> None:
        super().__init__()
        with no_fork:
            self.epoll = select.epoll()
            keep_from_children(self)
        self.epoll.register(self._fd, select.EPOLLIN | select.EPOLLET)  # each write is an edge: nobody reads

    def fileno(self) -> int:
        """Return the epoll's descriptor, or -1 after close()."""
        return -1 if self.epoll.closed else self.epoll.fileno()

    def wait(self, timeout_s: float) -> list[tuple[int, int]]:
        """As epoll.poll; -1 is for ever. One of the descriptors may be the poller's own."""
        self._asleep = True
        events = self.epoll.poll(0 if self._woken else timeout_s)
        self._asleep = self._woken = False
        return events

    def close(self) -> None:
        super().close()
        self.epoll.close()


class ClientPoller(_Wakeable):
    """A Poller for a client's few sockets. It uses select.poll, which gevent makes cooperative."""

    def __init__(self) -> None:
        with no_fork:
            super().__init__()
            keep_from_children(self)

    @cached_property
    def poll(self) -> select.poll:
        """The sockets to wait for. Only the waiting thread uses it, as gevent ties it to its first thread."""
        poll = select.poll()
        poll.register(self._fd, select.POLLIN)
        return poll

    def fileno(self) -> int:
        """Return the descriptor through which the poller is woken, or -1 after close()."""
        return self._fd

    def wait(self, timeout_s: float) -> list[tuple[int, int]]:
        """Return the descriptors that are ready, with their events. One of them may be the poller's own."""
        self._asleep = True
        events = self.poll.poll(0 if self._woken else timeout_s * 1000)
        self._asleep = self._woken = False
        if any(descriptor == self._fd for descriptor, _ in events):
            with suppress(BlockingIOError):
                os.read(self._fd, 8)  # resets the counter
        return events


def breathe() -> None:
    """Let other threads have the interpreter's lock if they want it. Any thread.

    Compiled code keeps the lock until it waits for something, however long that takes; entering a function
    that is interpreted is where CPython looks whether it is wanted. A loop over what a client may make as
    long as it likes calls this every thousand times or so. So this module must never be compiled.
    """


def new_socket(family: int, kind: int, protocol: int = 0) -> socket.socket:
    """Return a blocking socket that no forked child keeps open. socket.setdefaulttimeout does not apply."""
    with no_fork:
        sock = keep_from_children(socket.socket(family, kind, protocol))
    sock.setblocking(True)
    return sock


def _bound(host: str, port: int, backlog: int | None = None) -> socket.socket:
    """A TCP socket on host:port, which listens if it has a backlog. "::" takes IPv4 too. Raises OSError."""
    family, kind, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    sock = new_socket(family, kind)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        sock.bind(address)
        if backlog is not None:
            sock.listen(backlog)
    except BaseException:
        sock.close()
        raise
    return sock


def try_port(host: str, port: int) -> int:
    """Whether a server could listen on host:port now: raises OSError if not. Returns the port, for port 0 one
    that is free."""
    with _bound(host, port) as probe:
        return int(probe.getsockname()[1])


class ListenError(OSError):
    """The port cannot be listened on; the text names the address and the reason."""


def listen(host: str, port: int, whom: str, backlog: int) -> socket.socket:
    """A listening, blocking TCP socket on host:port (port 0: any). whom: for the error's text. Raises
    ListenError, e.g. if the address is taken or is not ours. Any thread."""
    try:
        return _bound(host, port, backlog)
    except OSError as error:
        raise ListenError(f"cannot listen for {whom} on {host}:{port}: {error.strerror or error}") from error


# Loaded now: a forked child of a process with several threads may hang when it loads or imports anything.
_prctl = ctypes.CDLL(None, use_errno=True).prctl
PR_SET_PDEATHSIG = 1


def end_with_parent(parent_pid: int, signal_number: int) -> None:
    """From now on this process gets the signal when its parent ends, however that ends; at once if it has
    ended already. What counts is the end of the thread that started this process."""
    if _prctl(PR_SET_PDEATHSIG, signal_number, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "prctl(PR_SET_PDEATHSIG) failed")
    if os.getppid() != parent_pid:  # it ended before the line above
        os.kill(os.getpid(), signal_number)


def give_way(nice: int) -> None:
    """For a node's child: the node comes first, for the processor and for memory."""
    with suppress(OSError):
        os.nice(nice)
    # When memory runs out the kernel ends the largest process, the node, unless another one offers itself.
    with suppress(OSError):
        score = os.open("/proc/self/oom_score_adj", os.O_WRONLY)
        try:
            os.write(score, b"1000")
        finally:
            os.close(score)


def is_own_address(address: str) -> bool:
    """Return whether this machine can listen on an IP address."""
    try:
        try_port(address, 0)
    except OSError:
        return False
    return True
