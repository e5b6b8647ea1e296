"""RESP. Replies: byte for byte, and as hiredis reads them. Requests: cut anywhere, and bad ones refused."""

from __future__ import annotations

import tracemalloc
from enum import StrEnum
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.clients.resp import (
    MAX_INLINE_BYTES,
    MAX_STEPS,
    RequestParser,
    array_items,
    encode_push,
    encode_reply,
    read_commands,
    split_commands,
    split_inline,
)
from super_node.commands import OK, Error, Reply, Simple
from tests.clients.clients_support import resp


class Colour(StrEnum):
    RED = "red"


@pytest.mark.parametrize(
    ("reply", "resp2", "resp3"),
    [
        (OK, b"+OK\r\n", b"+OK\r\n"),
        (Simple("PONG"), b"+PONG\r\n", b"+PONG\r\n"),
        (None, b"$-1\r\n", b"_\r\n"),
        (b"", b"$0\r\n\r\n", b"$0\r\n\r\n"),
        (b"a\r\nb", b"$4\r\na\r\nb\r\n", b"$4\r\na\r\nb\r\n"),
        ("é", b"$2\r\n\xc3\xa9\r\n", b"$2\r\n\xc3\xa9\r\n"),
        ("\udc80", b"$6\r\n\\udc80\r\n", b"$6\r\n\\udc80\r\n"),
        (0, b":0\r\n", b":0\r\n"),
        (-1, b":-1\r\n", b":-1\r\n"),
        (2**62, b":4611686018427387904\r\n", b":4611686018427387904\r\n"),
        (Error("ERR a\r\nb\nc"), b"-ERR a  b c\r\n", b"-ERR a  b c\r\n"),
        (Simple("a\r\n+OK"), b"+a  +OK\r\n", b"+a  +OK\r\n"),
        (Error("X \udcff"), b"-X \\udcff\r\n", b"-X \\udcff\r\n"),
        ([], b"*0\r\n", b"*0\r\n"),
        ({}, b"*0\r\n", b"%0\r\n"),
        (
            {"a": 1, "b": None},
            b"*4\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n$-1\r\n",
            b"%2\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n_\r\n",
        ),
        ([OK, [Error("E"), {"x": [1]}]], b"*2\r\n+OK\r\n*2\r\n-E\r\n*2\r\n$1\r\nx\r\n*1\r\n:1\r\n", None),
        (Colour.RED, b"$3\r\nred\r\n", b"$3\r\nred\r\n"),
    ],
)
def test_known_encodings(reply: Reply, resp2: bytes, resp3: bytes | None) -> None:
    assert encode_reply(reply, 2) == resp2
    if resp3 is not None:
        assert encode_reply(reply, 3) == resp3


@pytest.mark.parametrize("size", [0, 9, 10, 1023, 1024, 2047, 2048, 2049, 100_000])
def test_bulk_strings_of_every_header_width(size: int) -> None:
    assert encode_reply(b"x" * size, 2) == b"$%d\r\n" % size + b"x" * size + b"\r\n"


@pytest.mark.parametrize("number", [-1, 0, 1023, 1024, 1025])
def test_integers_around_the_table(number: int) -> None:
    assert encode_reply(number, 2) == b":%d\r\n" % number


@pytest.mark.parametrize("bad", [1.5, True, object(), {1, 2}, (1, 2), [1, 2.5], {"a": True}, bytearray(b"x")])
def test_what_is_no_reply_is_loud(bad: Any) -> None:
    with pytest.raises(TypeError, match="is no reply"):
        encode_reply(bad, 2)


def test_pushes() -> None:
    assert encode_push([b"message", b"c", b"p"], 3) == b">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\np\r\n"
    assert encode_push([b"subscribe", None, 1], 2) == b"*3\r\n$9\r\nsubscribe\r\n$-1\r\n:1\r\n"


replies = st.recursive(
    st.none() | st.integers(-(2**63), 2**63 - 1) | st.binary() | st.text("aé\r\n$", max_size=5),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=8,
)


@given(st.lists(replies, max_size=5), st.sampled_from([2, 3]))
def test_an_encoded_array_is_cut_into_its_items(items: list[Any], protocol: int) -> None:
    assert array_items(encode_reply(items, protocol)) == [encode_reply(item, protocol) for item in items]


# --- From bytes to commands ---

MAX = 4096


def parser(max_bytes: int = MAX) -> RequestParser:
    return RequestParser(max_bytes)


def parse_all(data: bytes, max_bytes: int = MAX) -> tuple[list[list[bytes]], str | None]:
    """Everything in one piece: the commands, and the error's text."""
    made = parser(max_bytes)
    commands = made.take(data, 1024)
    while more := made.take(b"", 1024):
        commands += more
    return commands, str(made.error) if made.error is not None else None


STREAM = (
    resp(b"SET", b"k", b"v")
    + b"PING\r\n"
    + resp(b"GET", b"k")
    + b"\r\n*0\r\n*-1\r\n*-10\r\n"
    + resp(b"SET", b"", b"\r\n*3\r\n+x")
    + b"set \"a b\" 'c'\n"
    + resp(b"MGET", *[b"x" * n for n in range(12)])
    + resp(b"ECHO", b"y" * 300)
)
COMMANDS = [
    [b"SET", b"k", b"v"],
    [b"PING"],
    [b"GET", b"k"],
    [b"SET", b"", b"\r\n*3\r\n+x"],
    [b"set", b"a b", b"c"],
    [b"MGET", *[b"x" * n for n in range(12)]],
    [b"ECHO", b"y" * 300],
]


def test_cut_in_two_at_every_byte() -> None:
    for cut in range(1, len(STREAM)):
        made = parser()
        got = []
        for piece in (STREAM[:cut], STREAM[cut:]):
            got += made.take(piece, 1024)
        assert got == COMMANDS, f"cut at {cut}"
        assert made.error is None
        assert made.buffered == 0
        assert not made.ready


@pytest.mark.parametrize("limit", [1, 2, 3, 7])
def test_a_limit_leaves_the_rest_for_the_next_take(limit: int) -> None:
    made = parser()
    got: list[list[bytes]] = []
    while more := made.take(b"" if got else STREAM, limit):
        assert len(more) <= limit
        got += more
        assert made.ready == (len(got) < len(COMMANDS))
    assert got == COMMANDS


TOO_BIG = "a request may have at most 4096 bytes"
BAD = [
    (b"*x\r\n", "invalid multibulk length"),
    (b"*\r\n", "invalid multibulk length"),
    (b"*-0\r\n", "invalid multibulk length"),
    (b"*03\r\n", "invalid multibulk length"),
    (b"*+1\r\n", "invalid multibulk length"),
    (b"*" + b"1" * 40, "invalid multibulk length"),
    (b"*1000000000\r\n", f"invalid multibulk length: {TOO_BIG}"),
    (b"*800\r\n", f"invalid multibulk length: {TOO_BIG}"),
    (b"*1\r\n$1000000000\r\n", f"invalid bulk length: {TOO_BIG}"),
    (b"*1\r\n$4090\r\n", f"invalid bulk length: {TOO_BIG}"),
    (b"*1\r\n$-1\r\n", "invalid bulk length"),
    (b"*1\r\n$\r\n", "invalid bulk length"),
    (b"*1\r\n$" + b"0" * 40, "invalid bulk length"),
    (b"*1\r\n+PING\r\n", "expected '$', got '+'"),
    (b"*2\r\n$3\r\nGET\r\n*1\r\n$1\r\nk\r\n", "expected '$', got '*'"),
    (b"*1\r\n\x00", "expected '$', got '\\x00'"),
    (b'set "a\r\n', "unbalanced quotes in request"),
    (b"set 'a\r\n", "unbalanced quotes in request"),
    (b"set 'a\\'\r\n", "unbalanced quotes in request"),
    (b'set "a"b\r\n', "unbalanced quotes in request"),
    (b"x" * 4096, "too big inline request"),
    (b"POST / HTTP/1.1\r\nHost: a\r\n\r\nSET a b\r\n", "this port does not speak HTTP"),
    (b"Host: a\r\n", "this port does not speak HTTP"),
]


@pytest.mark.parametrize(("data", "text"), BAD, ids=[repr(data[:30]) for data, _ in BAD])
def test_a_bad_request_is_refused_at_once_and_alone(data: bytes, text: str) -> None:
    for before in (b"", resp(b"PING") * 3, b"PING\r\n" * 3):
        commands, error = parse_all(before + data + resp(b"SET", b"never", b"run"))
        assert [[word.upper() for word in args] for args in commands] == ([[b"PING"]] * 3 if before else [])
        assert error is not None
        assert error.startswith(f"Protocol error: {text}")


@pytest.mark.parametrize(("data", "text"), BAD, ids=[repr(data[:30]) for data, _ in BAD])
def test_a_bad_request_is_refused_byte_by_byte_too(data: bytes, text: str) -> None:
    made = parser()
    for number in range(len(data)):
        assert made.take(data[number : number + 1], 10) == []
    assert made.error is not None
    assert str(made.error).startswith(f"Protocol error: {text}")


def test_after_an_error_nothing_is_kept() -> None:
    made = parser()
    assert made.take(b"*x\r\n", 1) == []
    assert made.take(b"PING\r\n" * 1000, 1) == []
    assert made.buffered == 0


def test_the_largest_allowed_request_and_one_byte_more() -> None:
    frame = len(resp(b"SET", b"k", b"")) - 1 + len(str(MAX))  # "$0" becomes "$40xx"
    value = b"v" * (MAX - frame)
    request = resp(b"SET", b"k", value)
    assert len(request) == MAX
    assert parse_all(request) == ([[b"SET", b"k", value]], None)
    commands, error = parse_all(resp(b"SET", b"k", value + b"v"))
    assert commands == []
    assert error is not None
    assert "at most 4096 bytes" in error


def test_an_inline_command_may_be_as_long_as_in_redis() -> None:
    word = b"x" * (MAX_INLINE_BYTES - 1)
    assert parse_all(word + b"\n", 1 << 20) == ([[word]], None)
    assert parse_all(word + b"x\n", 1 << 20) == ([], "Protocol error: too big inline request")


def test_many_requests_together_may_exceed_the_limit() -> None:
    one = resp(b"SET", b"k", b"v" * 1000)
    assert parse_all(one * 50) == ([[b"SET", b"k", b"v" * 1000]] * 50, None)


def test_declared_sizes_allocate_nothing() -> None:
    tracemalloc.start()
    try:
        for header in (b"*1000000000\r\n", b"*1\r\n$1000000000\r\n", b"*9999\r\n" * 9, b"*100000\r\n" * 3):
            parse_all(resp(b"PING") + header, 1 << 20)
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()


def test_a_large_value_that_trickles_in_is_joined_once() -> None:
    value = b"v" * 900_000
    request = resp(b"SET", b"k", value)
    made = parser(1 << 20)
    got = []
    for start in range(0, len(request), 1000):
        assert not got
        got = made.take(request[start : start + 1000], 1)
        assert made.buffered <= 1 << 20
    assert got == [[b"SET", b"k", value]]


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (b"  \t ", []),
        (b"  SET a\tb \r", [b"SET", b"a", b"b"]),
        (rb'"\x41\n\r\t\b\a\\\"\q"', [b'A\n\r\t\b\a\\"q']),
        (rb"'a\'b\n\\ '", [rb"a'b\n\\ "]),
        (b"'' \"\"", [b"", b""]),
        (b'a"b c"', [b"ab c"]),
        (b"\xff\xfe", [b"\xff\xfe"]),
    ],
)
def test_inline_words_as_redis_cuts_them(line: bytes, words: list[bytes]) -> None:
    assert split_inline(line) == words


def test_the_fast_reader_declines_what_only_looks_like_words() -> None:
    """A word with a line break shifts the pieces; a wrong length shows when it is written again."""
    good = resp(b"SET", b"k", b"v")
    for odd in (resp(b"SET", b"k", b"a\r\nb"), good.replace(b"$1", b"$2"), good.replace(b"$3", b"$03")):
        assert split_commands(odd, 9, MAX) == ([], 0)
        assert split_commands(good + odd, 9, MAX) == ([], 0)
    no_array = (b"*0\r\n", b"*-1\r\n", b"PING\r\n", b"\r\n", good.replace(b"*3", b"*03"))
    for odd in (*no_array, good[:-1], good[:-2]):
        assert split_commands(odd, 9, MAX) == ([], 0)
        assert split_commands(good + odd, 9, MAX) == ([[b"SET", b"k", b"v"]], len(good))
    long = resp(*([b"w"] * 128))
    assert split_commands(long, 99, MAX) == ([[b"w"] * 128], len(long))
    assert split_commands(long, 9, MAX) == ([], 0), "it looks no farther than nine usual commands reach"


def test_the_fast_reader_does_take_ordinary_pipelines() -> None:
    data = resp(b"SET", b"k", b"v") * 100
    for _ in range(2):
        assert read_commands(data, 1024, MAX) == ([[b"SET", b"k", b"v"]] * 100, len(data))
    assert read_commands(data + b"*3\r\n$3\r\nSE", 1024, MAX) == ([[b"SET", b"k", b"v"]] * 100, len(data))
    assert read_commands(data, 7, MAX) == ([[b"SET", b"k", b"v"]] * 7, len(data) * 7 // 100)


@pytest.mark.parametrize(
    ("data", "commands"),
    [(resp(b"DEL", *[b""] * 20_000), [[b"DEL", *[b""] * 20_000]]), (b"\n" * 20_000, [])],
    ids=["a long command", "empty lines"],
)
def test_much_to_parse_is_parsed_once_and_in_pieces(data: bytes, commands: list[list[bytes]]) -> None:
    """The worker parses: it has to get back to Raft soon."""
    made = parser(1 << 20)
    got, takes = made.take(data, 10), 1
    while made.ready:
        got += made.take(b"", 10)
        takes += 1
    assert got == commands and not made.buffered
    assert takes == 20_000 // MAX_STEPS + 1
