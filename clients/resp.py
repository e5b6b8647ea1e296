"""RESP2 and RESP3 as a Redis server speaks them: replies to bytes, and bytes to commands. It does no I/O.

Replies are what commands.py describes; any thread may encode them. `encode_reply` stands on the hot path,
once a command on the worker: the common cases come first, and headers and fixed answers are computed once.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from commands import OK, Error, Reply, Simple
from sockets import breathe, in_c

OK_BYTES: Final = b"+OK\r\n"
NULL_ARRAY: Final = b"*-1\r\n"
NULL_BYTES: Final[tuple[bytes, ...]] = (b"", b"", b"$-1\r\n", b"_\r\n")  # by protocol
_BULK_HEADERS: Final = [b"$%d\r\n" % length for length in range(2048)]
_SMALL_INTEGERS = tuple(b":%d\r\n" % number for number in range(1024))
_BREAKS = str.maketrans("\r\n", "  ")


def encode_reply(reply: Reply, protocol: int) -> bytes:
    """The bytes of one reply in RESP version `protocol` (2 or 3).

    A map becomes a flat field, value array in RESP2; CR and LF in a status or an error become spaces, so that
    no text can break the framing. Raises TypeError for what is not a Reply: a bug in who made it.
    """
    if type(reply) is bytes:
        return _bulk(reply)
    if reply is OK:
        return OK_BYTES
    if reply is None:
        return NULL_BYTES[protocol]
    encoder = _ENCODERS.get(type(reply))
    if encoder is not None:
        return encoder(reply)
    parts: list[bytes] = []
    _append(parts, reply, protocol)
    return b"".join(parts)


def array_items(data: bytes) -> list[bytes]:
    """The items of an encoded array, each as it is encoded."""
    items: list[bytes] = []
    start = position = data.index(b"\r\n") + 2
    missing = 1  # values that belong to the item at `start`
    while position < len(data):
        kind, line_end = data[position : position + 1], data.index(b"\r\n", position)
        missing -= 1
        size = int(data[position + 1 : line_end]) if kind in b"$*%" else 0
        position = line_end + 2
        if kind == b"$" and size >= 0:
            position += size + 2
        elif size > 0:
            missing += 2 * size if kind == b"%" else size
        if not missing:
            items.append(data[start:position])
            start, missing = position, 1
    return items


def encode_push(items: Iterable[Reply], protocol: int) -> bytes:
    """An out-of-band message: a push in RESP3, an array in RESP2 (as Redis sends pub/sub messages)."""
    parts = [encode_reply(item, protocol) for item in items]
    mark = b">%d\r\n" if protocol == 3 else b"*%d\r\n"
    return mark % len(parts) + b"".join(parts)


def _bulk(data: bytes) -> bytes:
    length = len(data)
    if length < 2048:
        return _BULK_HEADERS[length] + data + b"\r\n"
    return b"$%d\r\n%b\r\n" % (length, data)


def _integer(number: int) -> bytes:
    return _SMALL_INTEGERS[number] if 0 <= number < 1024 else b":%d\r\n" % number


def _text(text: str) -> bytes:
    return _bulk(_utf8(text))


def _simple(text: str) -> bytes:
    return b"+" + _utf8(_one_line(text)) + b"\r\n"


def _error(text: str) -> bytes:
    return b"-" + _utf8(_one_line(text)) + b"\r\n"


def _one_line(text: str) -> str:
    return text.translate(_BREAKS) if "\r" in text or "\n" in text else text


def _utf8(text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:  # a lone surrogate: show it rather than fail
        return text.encode("utf-8", "backslashreplace")


# What encodes without knowing the protocol, by exact type.
_ENCODERS: dict[type, Callable[[Any], bytes]] = {
    bytes: _bulk,
    int: _integer,
    str: _text,
    Simple: _simple,
    Error: _error,
}


def _append(parts: list[bytes], reply: Reply, protocol: int) -> None:
    """Appends the encoding of any reply, nested ones too."""
    encoder = _ENCODERS.get(type(reply))
    if encoder is not None:
        parts.append(encoder(reply))
    elif reply is None:
        parts.append(NULL_BYTES[protocol])
    elif isinstance(reply, list):
        parts.append(b"*%d\r\n" % len(reply))
        for item in reply:
            _append(parts, item, protocol)
    elif isinstance(reply, dict):
        parts.append(b"%%%d\r\n" % len(reply) if protocol == 3 else b"*%d\r\n" % (2 * len(reply)))
        for field, value in reply.items():
            _append(parts, field, protocol)
            _append(parts, value, protocol)
    elif isinstance(reply, (Error, Simple)):
        parts.append(_error(reply) if isinstance(reply, Error) else _simple(reply))
    elif isinstance(reply, str):  # an enumeration's member, say
        parts.append(_text(reply))
    elif isinstance(reply, int) and not isinstance(reply, bool):
        parts.append(_integer(int(reply)))
    else:
        raise TypeError(f"{type(reply).__name__} is no reply: {reply!r:.100}")


# --- From bytes to commands: RESP arrays of bulk strings, and inline commands ---
#
# Two ways through the same bytes, with the same result:
#
# * `parse_request` reads one command. It refuses a size that is too large before those bytes come, and says
#   how many bytes are missing. It judges everything unusual.
# * `read_commands` takes the whole, well-formed commands at the beginning of what came, and leaves the rest
#   to `parse_request`. Where setup.py has compiled the program, it is the function of _speedups.c.
#
# `RequestParser` joins them for one connection. It holds at most max_request_bytes plus one read.


MAX_INLINE_BYTES = 65536  # as Redis: PROTO_INLINE_MAX_SIZE
_MAX_HEADER_BYTES = 32  # "*1048576\r\n" needs 10
_SMALLEST_ARGUMENT = 6  # "$0\r\n\r\n"
_SHORT_BYTES = 1024
_ARRAY, _BULK = ord("*"), ord("$")
_WORDS = {b"*%d" % words: words for words in range(1, 129)}  # of a command
_TWO = b"*2\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n"
_THREE = b"*3\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n"
_USUAL_PIECES = 7  # of a command with three words; of longer ones read_commands takes fewer than it might


class ProtocolError(Exception):
    """The bytes are no RESP: the text is for the client, in Redis' words. The connection must be closed."""


class RequestParser:
    """Turns one connection's bytes into commands.

    buffered: how many bytes wait to be parsed or completed. ready: take() has something new without more
    input. Once `error` is set, nothing more is parsed; the commands before it have been handed out.
    """

    def __init__(self, max_request_bytes: int) -> None:
        """max_request_bytes bounds one command with its framing."""
        self._max_bytes = max_request_bytes
        self._parts: list[bytes] = []
        self._missing = 0  # bytes that must be there before another try makes sense; 0: no command has begun
        self.buffered = 0
        self.ready = False
        self.error: ProtocolError | None = None

    def fail(self, problem: str) -> None:
        """What came breaks a rule that the parser does not know."""
        self.error = ProtocolError(f"Protocol error: {problem}")
        self._parts, self.buffered, self.ready = [], 0, False

    def take(self, data: bytes, limit: int, max_bytes: int = 0) -> list[list[bytes]]:
        """Adds what was read from the socket, and returns up to `limit` complete commands, each a non-empty
        list of words. max_bytes: a lower bound than usual for each of them."""
        if self.error is not None:
            return []
        if self.buffered:
            self._parts.append(data)
            self.buffered += len(data)
            if self.buffered < self._missing:
                return []
            data, self._parts = b"".join(self._parts), []
        max_bytes = min(max_bytes, self._max_bytes) if max_bytes else self._max_bytes
        commands: list[list[bytes]] = []
        position = 0
        if not self._missing:  # else a long command would be cut up each time that more of it comes
            commands, position = read_commands(data, limit, max_bytes)
        while position < len(data) and len(commands) < limit:
            try:
                words, end = parse_request(data, position, max_bytes)
            except ProtocolError as error:
                self.error, position = error, len(data)
                break
            completed, self._missing = self._missing, end if words is None else 0
            if words is None:
                break
            position = end
            if words:
                commands.append(words)
            if completed and len(commands) < limit:
                more, used = read_commands(data[position:], limit - len(commands), max_bytes)
                commands += more
                position += used
        self.buffered = len(data) - position
        self.ready = self.buffered > 0 and not self._missing
        if self.buffered:
            self._parts.append(data[position:])
        return commands


def split_commands(data: bytes, limit: int, max_bytes: int) -> tuple[list[list[bytes]], int]:
    """read_commands in Python: up to `limit` commands from the start of `data`, and how many bytes they took.

    It cuts at the line breaks, takes the pieces for words, and encodes the commands again. If that gives the
    bytes that came, they were well-formed. If not, as when a word has a line break in it, it takes none.
    """
    commands: list[list[bytes]] = []
    if len(data) > max_bytes or data[:1] != b"*":
        return commands, 0
    pieces = data.split(b"\r\n", limit * _USUAL_PIECES)  # no more: the next call would cut them again
    end = len(pieces) - 1  # the last one is what follows the last line break
    begin = 0
    while begin < end and len(commands) < limit:
        words = _WORDS.get(pieces[begin], 0)
        after = begin + 1 + 2 * words  # a length and a word each
        if not words or after > end:
            break
        commands.append(pieces[begin + 2 : after : 2])
        begin = after
    written = b"".join(map(encoded, commands))
    return (commands, len(written)) if data.startswith(written) else ([], 0)


read_commands: Final[Callable[[bytes, int, int], tuple[list[list[bytes]], int]]] = in_c(
    "read_commands", split_commands
)


def encoded(args: list[bytes]) -> bytes:
    """A command as an array of bulk strings."""
    if len(args) == 3:  # SET and GET: a third of the time of the line below
        first, second, third = args
        return _THREE % (len(first), first, len(second), second, len(third), third)
    if len(args) == 2:
        first, second = args
        return _TWO % (len(first), first, len(second), second)
    return b"*%d\r\n" % len(args) + b"".join([b"$%d\r\n%b\r\n" % (len(word), word) for word in args])


def encoded_length(args: list[bytes]) -> int:
    """How many bytes a command takes as an array of bulk strings."""
    total = 3 + len(str(len(args)))
    for word in args:
        length = len(word)
        total += length + (6 if length < 10 else 7 if length < 100 else 5 + len(str(length)))
    return total


def parse_request(data: bytes, start: int, max_bytes: int) -> tuple[list[bytes] | None, int]:
    """One command from data[start:], which must not be empty: (words, where it ends).

    No words ([]) for an empty line and an empty array, which Redis skips too. (None, n) when it is unfinished
    and cannot be finished with fewer than n bytes from `start` on. Raises ProtocolError, also for a declared
    size beyond max_bytes, before those bytes come.
    """
    if data[start] != _ARRAY:
        return _parse_inline(data, start, min(max_bytes, MAX_INLINE_BYTES))
    count, position = _read_header(data, start, "multibulk length")
    if position < 0:
        return None, len(data) - start + 1
    if count <= 0:
        return [], position
    budget = start + max_bytes  # where the command must have ended
    if position + count * _SMALLEST_ARGUMENT > budget:
        raise _too_big("invalid multibulk length", max_bytes)
    args: list[bytes] = []
    size = len(data)
    for others in range(count - 1, -1, -1):  # how many arguments follow this one
        if position >= size:
            return None, position - start + _least(position - start, others + 1)
        if data[position] != _BULK:
            raise ProtocolError(f"Protocol error: expected '$', got '{_shown(data[position])}'")
        length, body = _read_header(data, position, "bulk length")
        if body < 0:
            return None, size - start + 1
        if length < 0:
            raise ProtocolError("Protocol error: invalid bulk length")
        end = body + length + 2
        if end + others * _SMALLEST_ARGUMENT > budget:
            raise _too_big("invalid bulk length", max_bytes)
        if end > size:
            return None, end - start + _least(end - start, others)
        args.append(data[body : end - 2])
        position = end
        if not others & 1023:
            breathe()
    return args, position


def _least(so_far: int, arguments: int) -> int:
    """How many bytes to wait for when so many arguments are still to come and `so_far` bytes are there.

    All they need at least, so that a long command that trickles in is not looked at for every byte; of a
    short one, which costs nothing to look at, one byte: it may be a wrong one.
    """
    if not arguments:
        return 0
    return 1 if so_far < _SHORT_BYTES else arguments * _SMALLEST_ARGUMENT


def _read_header(data: bytes, start: int, what: str) -> tuple[int, int]:
    """The number in a "*3" or "$3" line, and where the next line starts (-1: not yet)."""
    end = data.find(b"\r\n", start, start + _MAX_HEADER_BYTES)
    if end < 0:
        if len(data) - start >= _MAX_HEADER_BYTES:
            raise ProtocolError(f"Protocol error: invalid {what}")
        return 0, -1
    number = data[start + 1 : end]
    digits = number.removeprefix(b"-")
    if digits.isdigit() and (digits[0] != 48 or number == b"0"):
        return int(number), end + 2
    raise ProtocolError(f"Protocol error: invalid {what}")


def _too_big(problem: str, max_bytes: int) -> ProtocolError:
    return ProtocolError(f"Protocol error: {problem}: a request may have at most {max_bytes} bytes")


def _shown(byte: int) -> str:
    return chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}"


def _parse_inline(data: bytes, start: int, max_bytes: int) -> tuple[list[bytes] | None, int]:
    end = data.find(b"\n", start, start + max_bytes)
    if end < 0:
        if len(data) - start >= max_bytes:
            raise ProtocolError("Protocol error: too big inline request")
        return None, len(data) - start + 1
    args = split_inline(data[start:end])
    if args and args[0].lower() in (b"post", b"host:"):
        # A web page can make a browser send this here: nothing in the body may be taken for commands.
        raise ProtocolError("Protocol error: this port does not speak HTTP")
    return args, end + 1


_SPACE = b" \t\r\n\v\f\0"
_PLAIN = re.compile(rb"[^\"' \t\r\n\v\f\0]+")
_QUOTED = re.compile(rb'"((?:[^"\\]|\\.)*)"|\'((?:[^\'\\]|\\\'|\\(?!\'))*)\'', re.DOTALL)
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_ESCAPED = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def split_inline(line: bytes) -> list[bytes]:
    """The words of an inline command, with quotes as in redis-cli: "a\\x20b\\n" and 'it\\'s'.

    Raises ProtocolError when a quote is not closed or something sticks to the closing one.
    """
    words: list[bytes] = []
    position = 0
    line = line.rstrip(_SPACE)
    while position < len(line):
        if line[position] in _SPACE:
            position += 1
            continue
        word, position = _read_word(line, position)
        words.append(word)
    return words


def _read_word(line: bytes, position: int) -> tuple[bytes, int]:
    word = b""
    plain = _PLAIN.match(line, position)
    if plain:
        word, position = plain.group(), plain.end()
    if position < len(line) and line[position] in b"\"'":
        quoted = _QUOTED.match(line, position)
        if quoted is None or line[quoted.end() : quoted.end() + 1].strip(_SPACE):
            raise ProtocolError("Protocol error: unbalanced quotes in request")
        double, single = quoted.groups()
        word += _ESCAPE.sub(_unescape, double) if double is not None else single.replace(b"\\'", b"'")
        position = quoted.end()
    return word, position


def _unescape(match: re.Match[bytes]) -> bytes:
    code, letter = match.groups()
    if code is not None:
        return bytes([int(code, 16)])
    return _ESCAPED.get(letter, letter)
