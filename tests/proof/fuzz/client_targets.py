"""Targets: what clients send, from bytes to commands."""

from __future__ import annotations

import re
from collections.abc import Iterator
from unittest import mock

import hiredis

from super_node.clients import resp as resp_module
from super_node.clients.resp import (
    ProtocolError,
    RequestParser,
    encoded_length,
    split_inline,
)
from tests.proof.fuzz import samples
from tests.proof.fuzz.target import Feed, Target, check

LIMIT = 1024


def parse(data: bytes, cuts: list[int], fast: bool, limit: int) -> tuple[list[list[bytes]], str | None]:
    """All commands in a stream that arrives cut at these places, and the error behind them. Not fast: all
    is read word by word."""
    parser, commands, start = RequestParser(LIMIT), [], 0
    with mock.patch.object(resp_module, "read_commands", resp_module.read_commands if fast else _no_commands):
        for end in [*sorted(cut % (len(data) + 1) for cut in cuts), len(data)]:
            commands += parser.take(data[start:end], limit)
            start = end
            while parser.ready:
                before = parser._size
                commands += parser.take(b"", limit)
                check(parser._size < before or not parser.ready, "ready, and nothing comes of it")
    return commands, str(parser.error) if parser.error is not None else None


def _no_commands(_data: bytes, _limit: int, _max_bytes: int) -> tuple[list[list[bytes]], int]:
    return [], 0


def resp(data: bytes) -> None:
    """Requests: the same commands and error however cut, by the fast reader or without."""
    feed = Feed(data)
    flags = feed.byte()
    cuts = [feed.byte() << 8 | feed.byte() for _ in range(flags >> 6)]
    stream = feed.rest()
    expected = parse(stream, [], False, 1 << 30)
    whole = parse(stream, [], True, 1 << 30)
    check(whole == expected, f"{whole} instead of {expected}")
    if flags & 1:  # one of three more ways: all of them would be half of the time
        cut = parse(stream, cuts, True, 1 + (flags & 7))
    elif flags & 2:
        cut = parse(stream, list(range(0, len(stream), _STEPS[flags >> 3 & 7])), True, 32)
    else:
        cut = parse(stream, cuts, False, 3)
    check(cut == expected, f"{cut} instead of {expected}")
    for words in expected[0]:
        check(words and sum(map(len, words)) <= LIMIT, "an empty or oversize command")
        encoded = request(words)
        check(encoded_length(words) == len(encoded), f"encoded_length of {words}")
        check(parse(encoded, [], True, 10) in (([words], None), ([], _too_big(encoded))), "round trip")
    _like_hiredis(stream, expected)


_STEPS = (1, 2, 3, 5, 8, 13, 21, 34)


def _too_big(encoded: bytes) -> str | None:
    """The error for a command that became longer than the limit by being encoded."""
    return parse(encoded, [], False, 1)[1] if len(encoded) > LIMIT else None


def _like_hiredis(stream: bytes, expected: tuple[list[list[bytes]], str | None]) -> None:
    """Where our reader finds nothing wrong in a row of arrays, hiredis reads the same."""
    if expected[1] is not None or not stream.startswith(b"*") or _OTHER_TYPES.search(stream):
        return
    reader = hiredis.Reader()
    reader.feed(stream)
    for words in expected[0]:
        try:
            theirs = reader.gets()
            while theirs == [] or theirs is None:  # "*0", "*-1": nothing to do
                theirs = reader.gets()
        except hiredis.HiredisError:
            return  # an inline command, say: no RESP
        if not isinstance(theirs, list):
            return
        check(theirs == words, f"hiredis reads {theirs}, we read {words}")


_OTHER_TYPES = re.compile(rb"[-+:_#,(=!~%>|.]")  # inline commands to us, values of RESP3 to hiredis


def request(words: list[bytes]) -> bytes:
    """A command as an array of bulk strings."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)


def inline(data: bytes) -> None:
    """The words of an inline command: quoted again they are the same."""
    words = split_inline(data)
    quoted = b" ".join(b'"' + b"".join(b"\\x%02x" % byte for byte in word) + b'"' for word in words)
    check(split_inline(quoted) == words, f"{words} comes back changed")


def _inline_seeds() -> Iterator[bytes]:
    yield from samples.USES
    yield from (
        b'set a "x\\x41\\n\\"q"',
        b"set 'it\\'s' ''",
        b'"a" \'b\'\t"c"',
        b'get "unbalanced',
        b"a\x00b",
    )


def _resp_seeds() -> Iterator[bytes]:
    everything = b"".join(request(words) for words in samples.COMMAND_LINES[:12])
    for flags in (0x00, 0x4A, 0xC1, 0x3F, 0x40, 0x02):
        head = bytes([flags, 0, 9, 0, 20, 0, 21][: 1 + 2 * (flags >> 6)])
        yield head + everything
        yield head + b"*0\r\n*-1\r\n\r\nPING\r\n*1\r\n$4\r\nPING\r\nset a 'b c'\r\n" + everything[:60]
        yield head + b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1\r\n$5\r\nhello\r\n"
        yield head + b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$9\r\n*1\r\n$1\r\na\r\n"
        yield head + b"*1048576\r\n$1\r\n"


TARGETS = (
    Target("resp", resp, (), _resp_seeds, max_bytes=1500),
    Target("inline", inline, (ProtocolError,), _inline_seeds, max_bytes=512),
)
