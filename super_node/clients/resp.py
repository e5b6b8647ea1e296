"""The server side of RESP2 and RESP3: encodes replies and parses commands. This module does no I/O.

raft/application/replies.py defines the types of replies. bytes and str are encoded as bulk strings, None as
null, and a dict as a map. Any thread may encode a reply. `encode_reply` is on the hot path, once for each
command. So the common cases come first, and headers and fixed replies are precomputed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from super_node.commands import OK, Error, Reply, Simple
from super_node.raft.system.compiling import in_c

OK_BYTES: Final = b"+OK\r\n"
NULL_ARRAY: Final = b"*-1\r\n"
NULL_BYTES: Final[tuple[bytes, ...]] = (b"", b"", b"$-1\r\n", b"_\r\n")  # indexed by the RESP version
_BULK_HEADERS: Final = [b"$%d\r\n" % length for length in range(2048)]
_SMALL_INTEGERS = tuple(b":%d\r\n" % number for number in range(1024))
_BREAKS = str.maketrans("\r\n", "  ")


def encode_reply(reply: Reply, protocol: int) -> bytes:
    """Return one reply, encoded in the RESP version `protocol` (2 or 3).

    In RESP2, a map becomes a flat array of fields and values. CR and LF in a status or an error become
    spaces, so that no text can break the framing. Raise TypeError if the value is not a Reply, which is a bug
    in the code that produced it.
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
    """Split an encoded array or map into its items, which stay encoded."""
    items: list[bytes] = []
    start = data.index(b"\r\n") + 2
    position = start
    missing = 1  # how many values, including nested values, the item at `start` still lacks
    while position < len(data):
        kind = data[position : position + 1]
        line_end = data.index(b"\r\n", position)
        missing -= 1
        size = int(data[position + 1 : line_end]) if kind in b"$*%" else 0
        position = line_end + 2
        if kind == b"$" and size >= 0:
            position += size + 2
        elif size > 0:
            missing += 2 * size if kind == b"%" else size

        if not missing:
            items.append(data[start:position])
            start = position
            missing = 1
    return items


def encode_push(items: Iterable[Reply], protocol: int) -> bytes:
    """Encode an out-of-band message as Redis does for pub/sub: as a push in RESP3, or an array in RESP2."""
    parts = [encode_reply(item, protocol) for item in items]
    header = b">%d\r\n" if protocol == 3 else b"*%d\r\n"
    return header % len(parts) + b"".join(parts)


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
    except UnicodeEncodeError:  # the text has a lone surrogate, which is escaped instead of causing a failure
        return text.encode("utf-8", "backslashreplace")


# The encoders of the types that are the same in RESP2 and RESP3, by exact type.
_ENCODERS: dict[type, Callable[[Any], bytes]] = {
    bytes: _bulk,
    int: _integer,
    str: _text,
    Simple: _simple,
    Error: _error,
}


def _append(parts: list[bytes], reply: Reply, protocol: int) -> None:
    """Append the encoding of any reply, including a nested reply, to `parts`."""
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
    elif isinstance(reply, str):  # a subclass, such as a member of a StrEnum
        parts.append(_text(reply))
    elif isinstance(reply, int) and not isinstance(reply, bool):
        parts.append(_integer(int(reply)))
    else:
        raise TypeError(f"{type(reply).__name__} is no reply: {reply!r:.100}")


# --- Parsing commands: RESP arrays of bulk strings, and inline commands ---
#
# There are two parsers, which give the same result for the same bytes:
#
# * `read_commands` is the fast path. It parses the complete, well-formed commands at the start of the input.
#   If setup.py has compiled the program, it is the function from _speedups.c.
# * `RequestParser` continues, one argument at a time, where the fast path stops. It handles all unusual
#   input, and rejects an oversized command before its bytes arrive. It buffers at most max_request_bytes
#   plus one read.


MAX_INLINE_BYTES = 65536  # Redis' PROTO_INLINE_MAX_SIZE
_MAX_HEADER_BYTES = 32  # "*1048576\r\n" needs 10
_SMALLEST_ARGUMENT = 6  # "$0\r\n\r\n"
# The most arguments and lines that one take() parses outside the fast path. A command can have a million
# arguments, and parsing them all at once would stall the Raft loop, whose thread does the parsing.
MAX_STEPS = 2048
_ARRAY = ord("*")
_BULK = ord("$")
_ARGUMENT_COUNTS = {b"*%d" % count: count for count in range(1, 129)}  # by a command's first line
# The templates of an encoded command with two or with three arguments.
_TWO = b"*2\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n"
_THREE = b"*3\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n"
# The number of lines in a command with three arguments, such as SET. split_commands splits off this many
# lines for each command that it may return. If the commands have more lines, it returns fewer commands per
# call.
_USUAL_LINES = 7


class ProtocolError(Exception):
    """The input is not valid RESP, so the connection must be closed.

    The message is sent to the client, and uses Redis' wording."""


class RequestParser:
    """Turns one connection's bytes into commands."""

    def __init__(self, max_request_bytes: int) -> None:
        """Create a parser. `max_request_bytes` limits the size of one command, including its framing."""
        self._max_bytes = max_request_bytes
        self._parts: list[bytes] = []  # the input that has not been parsed yet
        self._size = 0  # the total length of `_parts`
        self._needed_bytes = 0  # parsing cannot continue until `_size` reaches this number

        # The state of a partly parsed command.
        self._arguments: list[bytes] = []
        self._arguments_left = 0
        self._parsed_bytes = 0

        self.buffered = 0  # the bytes of input that have not been returned as commands yet
        self.ready = False  # take() can make progress without more input
        # Once this is set, nothing more is parsed. The commands before the error have been returned.
        self.error: ProtocolError | None = None

    def fail(self, problem: str) -> None:
        """Record a protocol error, and discard all buffered input."""
        self.error = ProtocolError(f"Protocol error: {problem}")
        self._parts = []
        self._arguments = []
        self.buffered = 0
        self.ready = False

    def take(self, data: bytes, limit: int, max_bytes: int = 0) -> list[list[bytes]]:
        """Add data from the socket, and return up to `limit` complete commands.

        Each command is a non-empty list of arguments. If `max_bytes` is not 0, it lowers the size limit of
        each command."""
        if self.error is not None:
            return []

        if self._size:
            self._parts.append(data)
            self._size += len(data)
            if self._size < self._needed_bytes:
                self.buffered += len(data)
                return []
            data = b"".join(self._parts)
            self._parts = []

        max_bytes = min(max_bytes, self._max_bytes) if max_bytes else self._max_bytes
        commands: list[list[bytes]] = []
        position = 0
        steps = 0
        self._needed_bytes = 0
        tried_fast_path = False  # once read_commands has stopped, it is not retried for each argument
        while position < len(data) and len(commands) < limit and not self._needed_bytes and steps < MAX_STEPS:
            steps += 1
            if not tried_fast_path and not self._arguments_left:
                parsed, used_bytes = read_commands(data[position:], limit - len(commands), max_bytes)
                commands = commands + parsed if commands else parsed
                position += used_bytes
                tried_fast_path = True
                continue

            try:
                position = self._step(data, position, max_bytes)
            except ProtocolError as error:
                self.fail(str(error))
                return commands
            if self._arguments and not self._arguments_left:
                commands.append(self._arguments)
                steps += len(self._arguments)
                self._arguments = []
                self._parsed_bytes = 0

        self._size = len(data) - position
        self.buffered = self._size + self._parsed_bytes
        self.ready = self._size > 0 and not self._needed_bytes
        if self._size:
            self._parts.append(data[position:])
        return commands

    def _step(self, data: bytes, start: int, max_bytes: int) -> int:
        """Parse an inline command, an array's header or one argument. Return the position after it.

        If the element is incomplete, record how many bytes it needs at least, and return `start`. As in
        Redis, an empty line and an empty array are skipped. Raise ProtocolError for invalid input."""
        if not self._arguments_left and data[start] != _ARRAY:
            self._arguments, end = _parse_inline(data, start, min(max_bytes, MAX_INLINE_BYTES))
        elif not self._arguments_left:
            count, end = _read_header(data, start, "multibulk length")
            if count > 0:
                self._arguments_left = count
                self._parsed_bytes = end - start
                if self._parsed_bytes + count * _SMALLEST_ARGUMENT > max_bytes:
                    raise _too_big("invalid multibulk length", max_bytes)
        elif data[start] != _BULK:
            raise ProtocolError(f"expected '$', got '{_shown(data[start])}'")
        else:
            length, body = _read_header(data, start, "bulk length")
            end = body if body > len(data) else body + length + 2  # the header may still be incomplete
            if length < 0:
                raise ProtocolError("invalid bulk length")
            # The command's size if all of its remaining arguments are empty.
            minimum_size = self._parsed_bytes + end - start + (self._arguments_left - 1) * _SMALLEST_ARGUMENT
            if body <= len(data) and minimum_size > max_bytes:
                raise _too_big("invalid bulk length", max_bytes)
            if end <= len(data):
                self._arguments.append(data[body : end - 2])
                self._arguments_left -= 1
                self._parsed_bytes += end - start

        if end <= len(data):
            return end
        self._needed_bytes = end - start
        return start


def split_commands(data: bytes, limit: int, max_bytes: int) -> tuple[list[list[bytes]], int]:
    """Return up to `limit` commands from the start of `data`, and their length in bytes.

    This is the Python version of read_commands. It splits the data at the line breaks, assumes that every
    second line is an argument, and encodes the commands again. If the result equals the input, the input was
    well-formed. Otherwise, such as when an argument contains a line break, it returns no commands.
    """
    commands: list[list[bytes]] = []
    # Data within `max_bytes` cannot contain an oversized command. RequestParser handles any longer data.
    if len(data) > max_bytes or data[:1] != b"*":
        return commands, 0

    lines = data.split(b"\r\n", limit * _USUAL_LINES)  # limited, because the next call splits the rest again
    end = len(lines) - 1  # the last item is the rest of the data, not a complete line
    begin = 0
    while begin < end and len(commands) < limit:
        count = _ARGUMENT_COUNTS.get(lines[begin], 0)
        after = begin + 1 + 2 * count  # each argument has a line for its length and a line for its value
        if not count or after > end:
            break
        commands.append(lines[begin + 2 : after : 2])
        begin = after

    written = b"".join(map(encoded, commands))
    return (commands, len(written)) if data.startswith(written) else ([], 0)


read_commands: Final[Callable[[bytes, int, int], tuple[list[list[bytes]], int]]] = in_c(
    "super_node.clients._speedups", "read_commands", split_commands
)


def encoded(arguments: list[bytes]) -> bytes:
    """Return a command, encoded as an array of bulk strings."""
    if len(arguments) == 3:  # SET and GET have special cases, which are faster than the general case below
        first, second, third = arguments
        return _THREE % (len(first), first, len(second), second, len(third), third)
    if len(arguments) == 2:
        first, second = arguments
        return _TWO % (len(first), first, len(second), second)
    return b"*%d\r\n" % len(arguments) + b"".join(
        [b"$%d\r\n%b\r\n" % (len(argument), argument) for argument in arguments]
    )


def encoded_length(arguments: list[bytes]) -> int:
    """Return the length of a command that is encoded as an array of bulk strings."""
    total = 3 + len(str(len(arguments)))  # "*", the digits of the count, and CRLF
    for argument in arguments:
        length = len(argument)
        # The framing is "$" and two CRLFs, which make 5 bytes, plus the digits of the length.
        if length < 10:
            total += length + 6
        elif length < 100:
            total += length + 7
        else:
            total += length + 5 + len(str(length))
    return total


def _read_header(data: bytes, start: int, label: str) -> tuple[int, int]:
    """Return the number in a line such as "*3" or "$3", and the position of the next line.

    If the line is incomplete, the position is beyond the end of the data. Raise ProtocolError, with `label`
    in its text, if the line is invalid."""
    end = data.find(b"\r\n", start, start + _MAX_HEADER_BYTES)
    if end < 0:
        if len(data) - start >= _MAX_HEADER_BYTES:
            raise ProtocolError(f"invalid {label}")
        return 0, len(data) + 1

    number = data[start + 1 : end]
    digits = number.removeprefix(b"-")
    if digits.isdigit() and (digits[0] != 48 or number == b"0"):  # 48 is "0": leading zeros are invalid
        return int(number), end + 2
    raise ProtocolError(f"invalid {label}")


def _too_big(problem: str, max_bytes: int) -> ProtocolError:
    return ProtocolError(f"{problem}: a request may have at most {max_bytes} bytes")


def _shown(byte: int) -> str:
    return chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}"


def _parse_inline(data: bytes, start: int, max_bytes: int) -> tuple[list[bytes], int]:
    """Return the arguments of an inline command, and the position of the next line.

    If the line is incomplete, the position is beyond the end of the data."""
    end = data.find(b"\n", start, start + max_bytes)
    if end < 0:
        if len(data) - start >= max_bytes:
            raise ProtocolError("too big inline request")
        return [], len(data) + 1

    arguments = split_inline(data[start:end])
    if arguments and arguments[0].lower() in (b"post", b"host:"):
        # These words begin lines of an HTTP request. A web page can make a browser send such a request to
        # this port, and the lines of its body must not be executed as inline commands.
        raise ProtocolError("this port does not speak HTTP")
    return arguments, end + 1


_SPACE = b" \t\r\n\v\f\0"
_PLAIN = re.compile(rb"[^\"' \t\r\n\v\f\0]+")
_QUOTED = re.compile(rb'"((?:[^"\\]|\\.)*)"|\'((?:[^\'\\]|\\\'|\\(?!\'))*)\'', re.DOTALL)
_ESCAPE = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|(.))", re.DOTALL)
_ESCAPED = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def split_inline(line: bytes) -> list[bytes]:
    """Split an inline command into arguments. Quoting works as in redis-cli: "a\\x20b\\n" and 'it\\'s'.

    Raise ProtocolError if a quote is not closed, or if a closing quote is not followed by whitespace.
    """
    if b'"' not in line and b"'" not in line:
        return line.replace(b"\0", b" ").split()

    arguments: list[bytes] = []
    position = 0
    line = line.rstrip(_SPACE)
    while position < len(line):
        if line[position] in _SPACE:
            position += 1
            continue
        argument, position = _read_argument(line, position)
        arguments.append(argument)
    return arguments


def _read_argument(line: bytes, position: int) -> tuple[bytes, int]:
    """Return the inline argument that begins at `position`, and the position after it."""
    argument = b""
    plain = _PLAIN.match(line, position)
    if plain:
        argument = plain.group()
        position = plain.end()

    if position < len(line) and line[position] in b"\"'":
        quoted = _QUOTED.match(line, position)
        if quoted is None or line[quoted.end() : quoted.end() + 1].strip(_SPACE):
            raise ProtocolError("unbalanced quotes in request")
        double_quoted, single_quoted = quoted.groups()
        argument += (
            _ESCAPE.sub(_unescape, double_quoted)
            if double_quoted is not None
            else single_quoted.replace(b"\\'", b"'")
        )
        position = quoted.end()
    return argument, position


def _unescape(match: re.Match[bytes]) -> bytes:
    code, letter = match.groups()
    if code is not None:
        return bytes([int(code, 16)])
    return _ESCAPED.get(letter, letter)
