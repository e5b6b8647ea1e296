"""Puts for etcd over gRPC, one under way on each connection, as redis-benchmark's clients have.

A gRPC library for Python would cost much more CPU than this. So the frames of HTTP/2 (RFC 9113) are made
here: a request is always the same HEADERS (RFC 7541, literals only) and one DATA frame.
"""

from __future__ import annotations

import random
import selectors
import socket
import struct
import time
from contextlib import ExitStack

from bench.servers import HOST

_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GOAWAY, _WINDOW = 0, 1, 3, 4, 6, 7, 8
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_OPENING = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_WIDE = struct.pack(">I", 1 << 30)  # bytes of answers before the window would have to be opened again


def _frame(kind: int, flags: int, stream: int, body: bytes = b"") -> bytes:
    return len(body).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + body


def _short(text: bytes) -> bytes:
    """Behind its length, which HPACK and protobuf write alike below 127."""
    assert len(text) < 127
    return bytes([len(text)]) + text


_PUT = (
    b"\x83\x86"  # :method POST, :scheme http
    + b"\x04" + _short(b"/etcdserverpb.KV/Put")  # :path
    + b"\x01" + _short(HOST.encode())  # :authority
    + b"\x0f\x10" + _short(b"application/grpc")  # content-type
    + b"\x00" + _short(b"te") + _short(b"trailers")
)  # fmt: skip


class _Client:
    def __init__(self, sock: socket.socket) -> None:
        self.sent_at = 0.0
        self._sock = sock
        self._buffer = bytearray()
        self._stream = -1
        self._answered = False  # an error has headers, but no message
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.sendall(_OPENING + _frame(_SETTINGS, 0, 0) + _frame(_WINDOW, 0, 0, _WIDE))

    def put(self, key: bytes, value: bytes) -> None:
        request = b"\x0a" + _short(key) + b"\x12" + _short(value)  # etcdserverpb.PutRequest
        self._stream += 2
        self._answered, self.sent_at = False, time.perf_counter()
        self._sock.sendall(
            _frame(_HEADERS, _END_HEADERS, self._stream, _PUT)
            + _frame(_DATA, _END_STREAM, self._stream, struct.pack(">BI", 0, len(request)) + request)
        )

    def receive(self) -> bool:
        """Whether the answer is complete."""
        data, complete = self._sock.recv(65536), False
        if not data:
            raise RuntimeError("etcd closed the connection")
        self._buffer += data
        while len(self._buffer) >= (end := 9 + int.from_bytes(self._buffer[:3])):
            kind, flags, body = self._buffer[3], self._buffer[4], bytes(self._buffer[9:end])
            del self._buffer[:end]
            ends = kind == _HEADERS and bool(flags & _END_STREAM)
            if kind in (_RESET, _GOAWAY) or (ends and not self._answered):
                raise RuntimeError(f"etcd refused a Put: {body!r}")
            if kind in (_SETTINGS, _PING) and not flags & _ACK:
                self._sock.sendall(_frame(kind, _ACK, 0, body if kind == _PING else b""))
            self._answered |= kind == _DATA
            complete |= ends
        return complete


def put(port: int, clients: int, requests: int, keys: int, size: int) -> tuple[float, list[float]]:
    """So many Puts of random keys; how many a second, and the milliseconds of each. Raises RuntimeError."""
    times_ms: list[float] = []
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        idle = []
        for _ in range(clients):
            sock = stack.enter_context(socket.create_connection((HOST, port), timeout=10))
            idle.append(_Client(sock))
            selector.register(sock, selectors.EVENT_READ, idle[-1])
        began, unsent = time.perf_counter(), requests
        while len(times_ms) < requests:
            while idle and unsent:
                idle.pop().put(b"key:%012d" % random.randrange(keys), b"x" * size)
                unsent -= 1
            for key, _ in selector.select():
                if key.data.receive():
                    times_ms.append(1000 * (time.perf_counter() - key.data.sent_at))
                    idle.append(key.data)
        return requests / (time.perf_counter() - began), times_ms
