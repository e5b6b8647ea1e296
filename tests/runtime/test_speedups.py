"""The functions that have a twin in C. tests/proof/nodes/test_installed.py runs these tests with the
twins."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from super_node.clients.resp import read_commands
from super_node.raft.system.sockets import Buffer, receive, receive_bytes, send
from tests.clients.clients_support import resp
from tests.support.examples import examples

SHORT_BYTES = 64 * 1024  # as in _speedups.c
Pair = tuple[socket.socket, socket.socket]


@pytest.fixture
def pair() -> Iterator[Pair]:
    near, far = socket.socketpair()
    near.setblocking(False)
    far.setblocking(False)
    yield near, far
    near.close()
    far.close()


@pytest.mark.parametrize("data", [b"x", b"a\0b\r\n\0", bytes(range(256)) * 16])
def test_what_is_sent_arrives_whole(pair: Pair, data: bytes) -> None:
    buffer = Buffer(65536)
    assert send(pair[0], data) == len(data)
    assert receive(pair[1], buffer) == len(data)
    assert bytes(buffer.view[: len(data)]) == data


def test_no_more_is_taken_than_was_asked_for_or_fits(pair: Pair) -> None:
    buffer = Buffer(8)
    send(pair[0], bytes(range(20)))
    assert [receive(pair[1], buffer, most) for most in (3, 0, 99)] == [3, 8, 8]
    assert bytes(buffer.view) == bytes(range(11, 19))


def test_bytes_come_in_pieces_of_the_buffer(pair: Pair) -> None:
    buffer = Buffer(8)
    send(pair[0], bytes(range(12)))
    first = receive_bytes(pair[1], buffer)
    assert (first, receive_bytes(pair[1], buffer)) == (bytes(range(8)), bytes(range(8, 12)))
    assert first == bytes(range(8)), "it is a copy: the buffer is used again"
    with pytest.raises(BlockingIOError):
        receive_bytes(pair[1], buffer)


class Wrapped(socket.socket):
    """Not plain: stands for TLS, whose bytes only its own methods know."""

    def send(self, data: object, flags: int = 0) -> int:
        assert isinstance(data, memoryview)
        return super().send(bytes(reversed(data)), flags)

    def recv_into(self, buffer: object, nbytes: int = 0, flags: int = 0) -> int:
        assert isinstance(buffer, memoryview)
        size = super().recv_into(buffer, nbytes, flags)
        buffer[:size] = bytes(reversed(buffer[:size]))
        return size


def test_a_socket_that_is_not_plain_is_asked_itself(pair: Pair) -> None:
    with Wrapped(fileno=os.dup(pair[0].fileno())) as wrapped:
        wrapped.setblocking(False)
        buffer = Buffer(8)
        assert send(wrapped, b"abc") == 3
        assert receive_bytes(pair[1], buffer) == b"cba"
        send(pair[1], b"123456789")
        assert receive(wrapped, buffer, 2) == 2 and bytes(buffer.view[:2]) == b"21"
        assert receive_bytes(wrapped, buffer) == b"9876543"
        with pytest.raises(BlockingIOError):
            receive(wrapped, buffer)


def test_what_is_no_bytes_is_not_sent(pair: Pair) -> None:
    with pytest.raises(TypeError):
        send(pair[0], "text")  # type: ignore[arg-type]


def test_a_full_socket_takes_a_part_then_nothing(pair: Pair) -> None:
    taken = 0
    while sent := send(pair[0], b"x" * SHORT_BYTES):
        taken += sent
    assert taken > 0
    buffer, got = Buffer(4096), 0
    while got < taken:
        got += receive(pair[1], buffer)
    assert got == taken
    with pytest.raises(BlockingIOError):
        receive(pair[1], buffer)


def test_more_than_a_little_goes_the_way_of_the_socket(pair: Pair) -> None:
    pair[0].setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
    assert send(pair[0], b"x" * (SHORT_BYTES + 1)) > 0


def test_a_peer_that_is_gone_is_an_error_and_no_signal(pair: Pair) -> None:
    pair[1].close()
    assert receive(pair[0], Buffer(10)) == 0
    assert receive_bytes(pair[0], Buffer(10)) == b""
    with pytest.raises(BrokenPipeError):
        send(pair[0], b"x")


def test_a_closed_socket_is_an_error(pair: Pair) -> None:
    pair[0].close()
    buffer = Buffer(10)
    for call in (
        lambda: send(pair[0], b"x"),
        lambda: receive(pair[0], buffer),
        lambda: receive_bytes(pair[0], buffer),
    ):
        with pytest.raises(OSError, match="Bad file descriptor"):
            call()


# --- read_commands ---

COMMANDS = st.lists(st.lists(st.binary(max_size=12), min_size=1, max_size=5), max_size=5)
PIECES = [
    b"\r\n",
    b"$3",
    b"*2",
    b"*1",
    b"*0",
    b"$03",
    b"$1",
    b"$0",
    b"a",
    b"GET",
    b"\n",
    b"\r",
    b"$-1",
    b"9" * 9,
]
ODD = st.lists(st.sampled_from(PIECES), max_size=16)


@given(COMMANDS)
def test_ordinary_commands_are_all_taken(commands: list[list[bytes]]) -> None:
    data = b"".join(resp(*words) for words in commands)
    if not any(b"\r\n" in word for words in commands for word in words):
        assert read_commands(data, 99, 1024) == (commands, len(data))


@settings(max_examples=examples(400))
@given(
    COMMANDS, ODD.map(b"\r\n".join) | ODD.map(b"".join), st.integers(0, 99), st.integers(1, 6), st.booleans()
)
@example([], b"*2\r\n$3\r\nGET\r\n$01\r\nk\r\n", 0, 5, False)
@example([], b"*3\r\n$3\r\nGET\r\n$1\r\nk\r\n", 0, 5, False)
@example([[b"SET", b"k", b"\r\n"], [b"SEX", b"k", b"v"]], b"", 0, 5, False)
@example([[b"SET", b"k" * 12, b"v" * 12]], b"", 0, 5, True)
def test_nothing_is_taken_but_well_formed_commands_within_the_bounds(
    commands: list[list[bytes]], odd: bytes, cut: int, limit: int, small: bool
) -> None:
    whole = b"".join(resp(*words) for words in commands)
    data, max_bytes = whole[: max(0, len(whole) - cut % 20)] + odd, 40 if small else 1024
    taken, end = read_commands(data, limit, max_bytes)
    assert data[:end] == b"".join(resp(*words) for words in taken)
    assert len(taken) <= limit and all(len(resp(*words)) <= max_bytes for words in taken)
