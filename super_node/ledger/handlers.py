"""Connects a command of the ledger to its handler: parses the arguments, and encodes the reply.

    @handler("FLEET EXAMPLE name [count] [GROUP text] [OPEN]", READ, as_json=True, group="fleet", help="…")
    def example(
        ledger: Ledger, context: Context, name: FollowerId, count: Count = 10, *, group: Text = "",
        open_: bool = False,
    ) -> ExampleReply: ...

The parameters after the ledger and the context are the command's arguments:

    name: Type              a required argument
    name: Type = default    an optional argument
    *names: Type            all remaining arguments
    *, name: Type = ...     the option `NAME value`; a trailing underscore is not part of the name
    *, name: bool = False   the flag `NAME`

A type names its parser, as in `FollowerId = Annotated[str, follower_id]`; arguments.py has the common types.
The arguments are parsed from left to right, and the first RefusedError is the reply. ONCE stores replies, so
the order of a command's checks is part of the rules. An argument that is checked later, or only in some
cases, therefore has the type `bytes`, and the handler parses it.

A handler returns a plain reply, or a Struct that ledger_client/ decodes. A field of that Struct may have a
rules version, and is then left out under older rules: see versioned.py.

Every command of the ledger passes here, so the module is compiled.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum
from functools import cache
from inspect import CO_VARARGS, Parameter, signature
from typing import Annotated, Any, Final, NamedTuple, get_args, get_origin

import msgspec
from msgspec import UNSET
from msgspec.structs import astuple

from super_node.commands import ANY, Arguments, Error, Kind, Reply, Simple, command, name_in
from super_node.ledger import arguments, versioned
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import NEWEST

_Requirement = Callable[[Any, Context], object]


class WithLedger(NamedTuple):
    """Marks a parser that depends on the state or the rules. It is called as parse(ledger, context, raw)."""

    parse: Callable[[Any, Context, bytes], object]


def handler[Function: Callable[..., Any]](
    use: str,
    kind: Kind,
    *,
    on: type = Ledger,
    arity: int | tuple[int, int] | None = None,
    requires: _Requirement | None = None,
    as_json: bool = False,
    **description: Any,
) -> Callable[[Function], Function]:
    """Describe the command that the function below handles. `command` in commands.py has the other keywords.

    on: the class of the handler's first parameter.
    arity: the command's length, if it differs from what the parameters imply.
    requires(ledger, context): raises RefusedError before any argument is parsed.
    as_json: whether the reply is one JSON text. Otherwise a Struct becomes a map, or an array if array_like.
    """

    def register(function: Function) -> Function:
        bound = BoundHandler(function, len(name_in(use).split()), requires, as_json)
        command(use, kind, on=on, arity=arity or bound.word_range(), **description)(bound.run)
        return function

    return register


class _Parsers(NamedTuple):
    """The parsers of a handler's parameters. Options and flags map their names to those of the parameters."""

    positional: list[Any]
    remaining: Any
    by_parameter: dict[str, Any]
    options: dict[str, str]
    flags: dict[str, str]


class BoundHandler:
    """Calls a handler with the words of a command. name_length: how many of them are the command's name."""

    def __init__(
        self, function: Callable[..., Any], name_length: int, requires: _Requirement | None, as_json: bool
    ) -> None:
        self.function = function
        self._as_json = as_json
        self._name_length = name_length
        self._requires = requires
        self._parsers: _Parsers | None = None

    def word_range(self) -> tuple[int, int]:
        """Return the minimum and the maximum length of the command.

        This runs for every handler at the program's start, where inspect.signature would be too slow."""
        code = self.function.__code__
        maximum = self._name_length + code.co_argcount - 2  # without the ledger and the context
        minimum = maximum - len(self.function.__defaults__ or ())
        if code.co_flags & CO_VARARGS:
            return minimum, ANY

        for default in (self.function.__kwdefaults__ or {}).values():
            is_flag = default is False
            maximum += 1 if is_flag else 2
        return minimum, maximum

    def _find_parsers(self) -> _Parsers:
        """The annotations are evaluated on first use, because most programs never run a handler."""
        parsers = _Parsers([], None, {}, {}, {})
        for parameter in list(signature(self.function, eval_str=True).parameters.values())[2:]:
            name = parameter.name
            if parameter.kind is Parameter.VAR_POSITIONAL:
                parsers = parsers._replace(remaining=_parser_of(parameter.annotation))
            elif parameter.kind is not Parameter.KEYWORD_ONLY:
                parsers.positional.append(_parser_of(parameter.annotation))
            elif parameter.default is False:
                parsers.flags[name.removesuffix("_")] = name
            else:
                parsers.options[name.removesuffix("_")] = name
                parsers.by_parameter[name] = _parser_of(parameter.annotation)
        self._parsers = parsers
        return parsers

    def run(self, ledger: Any, context: Context, words: Arguments) -> Reply:
        """Return the reply to a command of a valid length. Raises RefusedError."""
        if self._requires is not None:
            self._requires(ledger, context)

        parsers = self._parsers or self._find_parsers()
        position = self._name_length
        values = []
        for parser in parsers.positional:
            if position == len(words):
                break
            values.append(_parse(parser, ledger, context, words[position]))
            position += 1

        if position == len(words):
            result = self.function(ledger, context, *values)
        else:
            result = self._call_with_rest(parsers, ledger, context, values, words[position:])

        if context.rules < NEWEST:
            result = versioned.without_newer(result, context.rules)
        return msgspec.json.encode(result) if self._as_json else as_reply(result)

    def _call_with_rest(
        self, parsers: _Parsers, ledger: Any, context: Context, values: list[Any], rest: Arguments
    ) -> Any:
        """Call the handler with the words that follow its positional arguments."""
        if parsers.remaining is not None:
            remaining = [_parse(parsers.remaining, ledger, context, raw) for raw in rest]
            return self.function(ledger, context, *values, *remaining)

        present = arguments.options(rest, parsers.options, list(parsers.flags))
        keywords: dict[str, object] = {name: flag in present for flag, name in parsers.flags.items()}
        for option, name in parsers.options.items():
            if option in present:
                keywords[name] = _parse(parsers.by_parameter[name], ledger, context, present[option])
        return self.function(ledger, context, *values, **keywords)


def _parser_of(annotation: Any) -> Any:
    """Return the parser that a parameter's type names. `Type | None` has the parser of Type."""
    if annotation is bytes:
        return bytes
    if get_origin(annotation) is Annotated:
        return get_args(annotation)[-1]
    if type(None) in get_args(annotation):
        return _parser_of(get_args(annotation)[0])
    raise TypeError(f"{annotation} names no parser: use bytes or Annotated[type, parser]")


def _parse(parser: Any, ledger: Any, context: Context, raw: bytes) -> Any:
    if type(parser) is WithLedger:
        return parser.parse(ledger, context, raw)
    return parser(raw)


_PLAIN_TYPES: Final = frozenset({int, str, bytes, Simple, Error, type(None)})


def as_reply(value: Any) -> Any:
    """Return a value in the types of the Redis protocol. A bool becomes 0 or 1, and UNSET is left out."""
    if type(value) in _PLAIN_TYPES:
        return value
    if isinstance(value, msgspec.Struct):
        elements = _as_array(astuple(value))
        if _is_array_like(type(value)):
            return elements
        fields = zip(value.__struct_encode_fields__, elements, strict=True)
        return {name: field for name, field in fields if field is not UNSET}
    if isinstance(value, (list, tuple)):
        return _as_array(value)
    if isinstance(value, dict):
        return {as_reply(key): as_reply(element) for key, element in value.items()}
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, bool):
        return int(value)
    return value


def _as_array(values: Sequence[Any]) -> list[Any]:
    return [value if type(value) in _PLAIN_TYPES else as_reply(value) for value in values]


@cache
def _is_array_like(struct: type[msgspec.Struct]) -> bool:
    return struct.__struct_config__.array_like
