"""COMMAND and COMMAND DOCS, which present the descriptions from commands.py in the format of Redis 7.

Cluster clients use these commands to find a command's keys, and redis-cli uses them for its syntax hints. The
arguments are parsed from the description's usage line, `Command.use`, which has this notation:

    NX                    a token, which is typed literally
    seconds               a value; _TYPES lists the values that are not plain strings, such as `key`
    EX seconds            a token with its values, up to the next token
    [GET]                 an optional part
    NX|XX  all|outside    a choice of tokens
    NX | IFEQ value       a choice that extends to the enclosing brackets, or else over all arguments
    [channel ...]         zero or more values
    key [key ...]         one or more values
"""

from __future__ import annotations

import re
from collections import deque
from functools import cache, partial
from typing import NamedTuple

from super_node.clients.connection import Connection
from super_node.commands import (
    ANY,
    COMMANDS,
    CONNECTION,
    CONTAINERS,
    READ,
    WRITE,
    Arguments,
    Command,
    Reply,
    Simple,
    command,
)
from super_node.machine.arguments import SYNTAX_ERROR

_server = partial(command, kind=CONNECTION, group="server")

# --- A command's arguments ---

_TYPES = {
    **dict.fromkeys(("key", "newkey", "source", "destination"), "key"),
    **dict.fromkeys(("unix-time-seconds", "unix-time-milliseconds"), "unix-time"),
    **dict.fromkeys(("seconds", "milliseconds", "increment", "decrement", "start", "end"), "integer"),
    **dict.fromkeys(("count", "cursor", "index", "numkeys", "protover", "bits", "client-id"), "integer"),
    **dict.fromkeys(("n", "seq", "interval", "amount", "min", "from", "offset", "destination-db"), "integer"),
    "pattern": "pattern",
}


class Argument(NamedTuple):
    """One argument in the reply of COMMAND DOCS."""

    name: str
    type: str
    token: str = ""
    optional: bool = False
    multiple: bool = False
    parts: tuple[Argument, ...] = ()  # the nested arguments, if the type is "block" or "oneof"


def parse_arguments(description: Command) -> tuple[Argument, ...]:
    """Return the arguments in a command's `use`. Raise ValueError if `use` does not follow the notation."""
    # After the command's name, each bracket is a piece, and so is each word between spaces and brackets.
    pieces = deque(re.findall(r"[\[\]]|[^\s\[\]]+", description.use[len(description.name) :]))
    parsed = _choice(pieces) if pieces else ()
    if pieces:
        raise ValueError(f"{description.use}: {pieces[0]} stands where it cannot")
    return parsed


def _choice(pieces: deque[str]) -> tuple[Argument, ...]:
    """Consume alternatives that are separated by "|", up to the closing bracket or the end."""
    choices = [_sequence(pieces)]
    while pieces and pieces[0] == "|":
        pieces.popleft()
        choices.append(_sequence(pieces))

    if len(choices) == 1:
        return choices[0]
    return (_group("oneof", tuple(map(_as_one, choices))),)


def _sequence(pieces: deque[str]) -> tuple[Argument, ...]:
    """Consume consecutive arguments, up to "|", "]", "..." or the end."""
    parsed: tuple[Argument, ...] = ()
    while pieces and pieces[0] not in ("|", "]", "..."):
        piece = pieces.popleft()
        if piece == "[":
            parsed = _with_brackets(parsed, pieces)
        elif "|" in piece:
            parsed += (_group("oneof", tuple(map(_token, piece.split("|")))),)
        elif not piece.isupper():
            parsed += (Argument(piece, _TYPES.get(piece, "string")),)
        elif pieces and (pieces[0].islower() or "|" in pieces[0][1:]):
            # A token with values, as in "EX seconds", or with a choice, as in "TYPE NORMAL|MASTER".
            parsed += (_as_one(_sequence(pieces))._replace(token=piece),)
        else:
            parsed += (_token(piece),)

    if not parsed:
        raise ValueError(f"an argument is missing before {' '.join(pieces) or 'the end'}")
    return parsed


def _with_brackets(before: tuple[Argument, ...], pieces: deque[str]) -> tuple[Argument, ...]:
    """Consume the part after an opening bracket, and return `before` with that part added."""
    inside = _choice(pieces)
    multiple = bool(pieces) and pieces[0] == "..."
    if multiple:
        pieces.popleft()
    if not pieces or pieces.popleft() != "]":
        raise ValueError("a closing bracket is missing")

    if multiple and before[-len(inside) :] == inside:  # "key [key ...]" is a single, repeated argument
        return (*before[: -len(inside)], _as_one(inside)._replace(multiple=True))
    return (*before, _as_one(inside)._replace(optional=True, multiple=multiple or _as_one(inside).multiple))


def _token(text: str) -> Argument:
    return Argument(text.lower(), "pure-token", text.upper())


def _as_one(parts: tuple[Argument, ...]) -> Argument:
    """Return a single argument unchanged, and several arguments as one "block"."""
    return parts[0] if len(parts) == 1 else _group("block", parts)


def _group(kind: str, parts: tuple[Argument, ...]) -> Argument:
    return Argument("-".join(part.token.lower() or part.name for part in parts), kind, parts=parts)


# --- COMMAND DOCS ---


@cache
def _names() -> tuple[bytes, ...]:
    """Return the top-level names: one-word commands, and containers of subcommands such as CLIENT."""
    return tuple(dict.fromkeys(description.container or name for name, description in COMMANDS.items()))


@_server("COMMAND DOCS [command-name ...]", arity=(2, ANY), help="Returns the documentation of commands")
def _command_docs(_connection: Connection, arguments: Arguments) -> Reply:
    """Return a map from each name to its documentation. Unknown names are omitted."""
    wanted = [argument.upper() for argument in arguments[2:]] or _names()
    docs: dict[str, Reply] = {name.decode().lower(): _docs(name) for name in wanted if name in _names()}
    return docs


@cache
def _docs(name: bytes) -> dict[str, Reply]:
    subcommands = CONTAINERS.get(name, {})
    if name in COMMANDS:
        docs = _doc(COMMANDS[name])
    else:
        group = next(iter(subcommands.values())).group
        docs = {"summary": f"The {name.decode()} commands", "since": "1.0.0", "group": group}

    if subcommands:
        docs["subcommands"] = {
            description.shown_name: _doc(description) for description in subcommands.values()
        }
    return docs


def _doc(description: Command) -> dict[str, Reply]:
    doc: dict[str, Reply] = {"summary": description.help, "since": "1.0.0", "group": description.group}
    if parsed := parse_arguments(description):
        doc["arguments"] = [_argument_doc(argument) for argument in parsed]
    return doc


def _argument_doc(argument: Argument) -> Reply:
    doc: dict[str, Reply] = {"name": argument.name, "type": argument.type}
    if argument.token:
        doc["token"] = argument.token
    flags: list[Reply] = [Simple(flag) for flag in ("optional", "multiple") if getattr(argument, flag)]
    if flags:
        doc["flags"] = flags
    if argument.parts:
        doc["arguments"] = [_argument_doc(part) for part in argument.parts]
    return doc


# --- COMMAND ---

_FLAGS = {READ: "readonly", WRITE: "write"}


@_server("COMMAND", arity=(1, ANY), help="Returns details of all commands")
def _command(_connection: Connection, _arguments: Arguments) -> Reply:
    return [_entry(name) for name in _names()]


@_server("COMMAND COUNT", arity=2, help="Returns the number of commands")
def _command_count(_connection: Connection, _arguments: Arguments) -> Reply:
    return len(_names())


@_server("COMMAND LIST", arity=(2, ANY), help="Lists the command names")
def _command_list(_connection: Connection, arguments: Arguments) -> Reply:
    """Return all top-level names. Redis' FILTERBY option is not supported."""
    if len(arguments) > 2:
        return SYNTAX_ERROR
    return [name.decode().lower() for name in _names()]


@_server(
    "COMMAND INFO [command-name ...]", arity=(2, ANY), help="Returns details of the named commands, or of all"
)
def _command_info(_connection: Connection, arguments: Arguments) -> Reply:
    """Return an entry for each name, or null for an unknown name."""
    wanted = [argument.upper() for argument in arguments[2:]] or _names()
    return [_entry(name) if name in _names() else None for name in wanted]


@cache
def _entry(name: bytes) -> Reply:
    """Return the entry of COMMAND INFO for a top-level name, with the ten fields of Redis 7."""
    subcommands: list[Reply] = [_fields(description, []) for description in CONTAINERS.get(name, {}).values()]
    if name in COMMANDS:
        return _fields(COMMANDS[name], subcommands)
    # The name is only a container of subcommands. The arity -2 means at least two arguments.
    return [name.decode().lower(), -2, [], 0, 0, 0, [], [], [], subcommands]


def _fields(description: Command, subcommands: list[Reply]) -> Reply:
    """Return name, arity, flags, first key, last key, key step, three empty lists, and the subcommands.

    In Redis, the three lists have the ACL categories, the tips and the key specifications."""
    flags: list[Reply] = [Simple(_FLAGS[description.kind])] if description.kind in _FLAGS else []
    if description.group == "pubsub":
        flags.append(Simple("pubsub"))
    return [description.shown_name, description.arity, flags, *description.keys, [], [], [], subcommands]
