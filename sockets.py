"""Short system calls that keep the interpreter's lock. Any thread.

socket.send() gives the lock away before the call and must get it back behind it, which takes longer than the
call itself as soon as a second thread has something to do: measured with one that does the same, a send and a
recv of 5 bytes took 30 µs with the lock given away and 5.5 µs with it kept. So what cannot block and copies
little keeps it; what may take long (fdatasync, a poll that waits, a large piece) gives it away as ever.

Where setup.py has compiled the program, these functions are those of _syscalls.c. Elsewhere they call the C
library through ctypes, which takes 1 to 2 µs more a call. Other sockets than plain ones (TLS) are asked
themselves.
"""

from __future__ import annotations

import ctypes
import errno
import os
import select
import socket
import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Protocol

SHORT_BYTES = 64 * 1024  # the kernel copies this in about 10 µs
_ONE = (1).to_bytes(8, sys.byteorder)
_AGAIN = (errno.EAGAIN, errno.EWOULDBLOCK)


def _library() -> ctypes.PyDLL | None:
    """The C library, called with the lock held; None: do without."""
    if sys.platform != "linux":
        return None
    try:
        library = ctypes.PyDLL(None, use_errno=True)
        for function in (library.send, library.recv):
            function.argtypes = (ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
            function.restype = ctypes.c_ssize_t
        library.send.argtypes = (ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t, ctypes.c_int)
        library.write.argtypes = (ctypes.c_int, ctypes.c_char_p, ctypes.c_size_t)
        library.write.restype = ctypes.c_ssize_t
    except (OSError, AttributeError):
        return None
    return library


_C = _library()
_Plain = socket.socket if _C is not None else None  # the type of a socket that these functions call for
if _C is not None:
    _c_send, _c_recv, _c_write = _C.send, _C.recv, _C.write
    _SEND_FLAGS = socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL
    _RECV_FLAGS = int(socket.MSG_DONTWAIT)


class Stream(Protocol):
    """A connected socket, plain or one that speaks TLS (security/tls.py)."""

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
        self._memory = (ctypes.c_char * size).from_buffer(self.data)
        self.address = ctypes.addressof(self._memory)


def send(sock: Stream, data: bytes) -> int:
    """As sock.send(data) of a non-blocking socket: how many bytes it took. Raises OSError, BlockingIOError
    when it takes none."""
    size = len(data)
    if type(sock) is not _Plain or size > SHORT_BYTES:
        return sock.send(data)
    while True:
        sent: int = _c_send(sock.fileno(), data, size, _SEND_FLAGS)
        if sent >= 0:
            return sent
        _raise_unless_interrupted()


def receive(sock: Stream, buffer: Buffer, most: int = 0) -> int:
    """As sock.recv_into(buffer, most) of a non-blocking socket: how many bytes came, 0 at the end of the
    stream. most: 0, or more than the buffer has, is all of it. Raises OSError, BlockingIOError when there is
    nothing."""
    if not 0 < most < buffer.size:
        most = buffer.size
    if type(sock) is not _Plain:
        return sock.recv_into(buffer.view, most)
    while True:
        size: int = _c_recv(sock.fileno(), buffer.address, most, _RECV_FLAGS)
        if size >= 0:
            return size
        _raise_unless_interrupted()


class WakeUp:
    """An eventfd to be polled with other descriptors. signal() may be called by any thread at any time: the
    descriptor lives as long as anyone can name it, so that its number is nobody else's meanwhile."""

    def __init__(self) -> None:
        self.fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)

    def signal(self) -> None:
        """Make it readable. Raises OSError."""
        signal_eventfd(self.fd)

    def clear(self) -> None:
        """It is readable no more. The thread that polls; BlockingIOError if it was not."""
        os.eventfd_read(self.fd)

    def __del__(self) -> None:
        os.close(self.fd)


def receive_bytes(sock: Stream, buffer: Buffer) -> bytes:
    """What receive() gets into the buffer, b"" at the end of the stream. Raises as receive()."""
    return bytes(buffer.view[: receive(sock, buffer)])


def poll_now(epoll: select.epoll) -> list[tuple[int, int]]:
    """As epoll.poll(0). Raises OSError."""
    return epoll.poll(0)


def signal_eventfd(fd: int) -> None:
    """As os.eventfd_write(fd, 1). Raises OSError; a full counter counts as signalled."""
    if _C is None:
        os.eventfd_write(fd, 1)
        return
    while _c_write(fd, _ONE, 8) != 8:
        if ctypes.get_errno() in _AGAIN:
            return
        _raise_unless_interrupted()


def _raise_unless_interrupted() -> None:
    code = ctypes.get_errno()
    if code != errno.EINTR:
        raise OSError(code, os.strerror(code))


if not TYPE_CHECKING:
    with suppress(ImportError):  # not compiled
        from _syscalls import poll_now, receive, receive_bytes, send, signal_eventfd  # noqa: F401


def breathe() -> None:
    """Let other threads have the interpreter's lock if they want it. Any thread.

    Compiled code keeps the lock until it waits for something, however long that takes; entering a function
    that is interpreted is where CPython looks whether it is wanted. A loop over what a client may make as
    long as it likes calls this every thousand times or so. So this module must never be compiled.
    """


def _bound(host: str, port: int, backlog: int | None = None) -> socket.socket:
    """A TCP socket on host:port, which listens if it has a backlog. "::" takes IPv4 too. Raises OSError."""
    family, kind, _, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    sock = socket.socket(family, kind)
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
_prctl = getattr(ctypes.CDLL(None, use_errno=True), "prctl", None)
_PR_SET_PDEATHSIG = 1


def end_with_parent(parent_pid: int, signal_number: int) -> None:
    """From now on this process gets the signal when its parent ends, however that ends; at once if it has
    ended already. What counts is the end of the thread that started this process. Linux only: elsewhere
    nothing happens."""
    if _prctl is None:
        return
    if _prctl(_PR_SET_PDEATHSIG, signal_number, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "prctl(PR_SET_PDEATHSIG) failed")
    if os.getppid() != parent_pid:  # it ended before the line above
        os.kill(os.getpid(), signal_number)
