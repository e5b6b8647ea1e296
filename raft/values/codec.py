"""Encodes the commands, questions, results, errors and states of one StateMachine class.

A machine with types has its values converted to plain data first (typed/). plain.py turns plain data into
bytes. With `is_quick`, a method raises TooLongError for a large value (pace.py). The content of a declared
error is the list of its `args` and the dict of its attributes.
"""

from __future__ import annotations

import sys
import types
import typing
from annotationlib import Format
from contextlib import suppress
from typing import Any, Final

from ..peers.frames import DECODE_ERRORS
from ..peers.messages import FIRST_SCHEMA, Schema
from ..state_machine import StateMachine
from ..storage.errors import OutdatedMachineError
from ..worker.forwarded import MAX_REPLY_BYTES
from . import gradual, plain, plain_state
from .pace import TooLongError
from .replies import NONE
from .typed import Types
from .typed.classes import TAG, is_scalar

COMMAND: Final = "command"
QUESTION: Final = "question"
TYPES: Final = "(types)"  # among the names in the schema of every machine with types
_LISTED_NAMES: Final = 5  # in an error message
_ONE_STEP_BYTES: Final = 1 << 20  # msgspec decodes this much well within a step


class Codec:
    """The encoding for a machine's class. Without a class, all values are plain data. Any thread may use it.

    The constructor raises TypeError if one of the machine's types is not supported."""

    def __init__(self, machine_class: type[Any] | None) -> None:
        self.name = "the machine"
        self.errors: tuple[type[Exception], ...] = ()
        self.schema = FIRST_SCHEMA  # what this code supports: see raft/machine/upgrades.py
        self._types: Types | None = None
        self._defaults: dict[str, str] = {}
        if machine_class is not None:
            self.name = machine_class.__name__
            self.errors = machine_class._raft_errors
            self._types = _types_of(machine_class)
            names = FIRST_SCHEMA.names if self._types is None else self._types.names | {TYPES}
            self.schema = Schema(machine_class._raft_version, names)
            self._defaults = {} if self._types is None else self._types.simple_defaults()

    @property
    def has_types(self) -> bool:
        """Whether the values are more than plain data."""
        return self._types is not None

    # --- commands, questions and results --------------------------------------------------------------

    def encode_call(self, value: object, role: str, max_bytes: int, *, is_local: bool = False) -> bytes:
        """Encode a COMMAND or a QUESTION. Raise TypeError or ValueError if it is invalid."""
        if self._types is not None:
            value = self._types.flatten_call(value, role, max_bytes, is_local=is_local)
        return plain.encode(value, role, max_bytes, is_local=is_local)

    def problem_with(
        self, data: bytes, role: str, in_force: Schema | None = None, *, is_typed: bool = False
    ) -> str:
        """Return why another process' COMMAND or QUESTION is not acceptable, or "" if it is.

        With `in_force`, it must also use nothing that this schema lacks. is_typed: the sender has types."""
        try:
            value = plain.decode(data)
            plain.encode(value, role)
            lacks_types = in_force is not None and TYPES not in in_force.names
            if lacks_types and (is_typed or self.has_types) and _has_tag([value]):
                return "it is not plain data, and not all members have a machine with types yet"
            if self._types is not None:
                self._types.check_call(value, role, None if in_force is None else in_force.names)
        except (*DECODE_ERRORS, TypeError, ValueError) as error:
            return str(error)
        return ""

    def encode_result(
        self, result: object, max_bytes: int, *, is_local: bool = False, is_quick: bool = False
    ) -> bytes:
        """Encode a result. Raise TypeError or ValueError if that is impossible."""
        if result is None:
            return NONE
        if self._types is None or is_scalar(result):
            return plain.encode(
                result, "result", max_bytes, is_result=True, is_local=is_local, is_quick=is_quick
            )

        data = [self._types.flatten(result, "result", max_bytes=max_bytes, is_quick=is_quick)]
        encoded = plain.encode(data[0], "result", max_bytes, is_local=is_local, is_quick=is_quick)
        if len(encoded) > _ONE_STEP_BYTES:
            gradual.free_in_background(data)
        return encoded

    def decode(self, data: bytes, *, is_quick: bool = False) -> Any:
        """Decode a command, a question or a result. Raise UnreadableError if this code lacks its type."""
        if data == NONE:
            return None
        if len(data) > _ONE_STEP_BYTES:
            if is_quick:
                raise TooLongError
            return self._decode_large(data)

        value = plain.decode(data)
        if self._types is None or is_scalar(value):
            return value
        return self._types.rebuild(value, is_quick=is_quick)

    def _decode_large(self, data: bytes) -> Any:
        parts = plain_state.decode(data)
        value = self.rebuild_state(parts)
        gradual.free(parts)
        return value

    # --- declared errors ------------------------------------------------------------------------------

    def encode_error(self, error: BaseException, *, is_quick: bool = False) -> bytes:
        """Return the content of a declared error. Attributes that cannot be encoded are left out.

        Raise TypeError or ValueError if its `args` cannot be encoded."""
        attributes = {}
        for name, value in vars(error).items():
            with suppress(TypeError, ValueError):
                self.encode_result(value, MAX_REPLY_BYTES, is_quick=is_quick)
                attributes[name] = value
        return self.encode_result([list(error.args), attributes], MAX_REPLY_BYTES, is_quick=is_quick)

    def decode_error(self, class_name: str, content: bytes) -> Exception | None:
        """Return the declared error, or None if this code lacks its class or cannot create it."""
        classes = list(self.errors)
        while classes:
            error_class = classes.pop(0)
            if error_class.__name__ == class_name:
                break
            classes += error_class.__subclasses__()
        else:
            return None

        try:
            arguments, attributes = self.decode(content)
            # __init__ is not called, because its parameters may differ from `args`.
            error = error_class.__new__(error_class, *arguments)
            BaseException.__init__(error, *arguments)
            vars(error).update(attributes)
        except Exception:  # noqa: BLE001 - the user's __new__ must not stop the node
            return None
        return error

    # --- states and schemas ---------------------------------------------------------------------------

    def encode_state(self, state: object, *, is_quick: bool = False) -> bytes:
        """Encode a result of snapshot(). Raise TypeError if that is impossible."""
        if self._types is None:
            return plain_state.encode(state, "snapshot()", is_quick=is_quick)

        data = [self._types.flatten(state, "snapshot()", keeps_shared=True, is_quick=is_quick)]
        encoded = plain_state.encode(data[0], "snapshot()", is_quick=is_quick)
        if len(encoded) > _ONE_STEP_BYTES:
            gradual.free_in_background(data)
        return encoded

    def rebuild_state(self, parts: list[Any], only: Schema | None = None) -> Any:
        """Return the state that plain_state.decode() has read. Fields outside `only` get their defaults."""
        if self._types is None:
            return parts[-1]
        return self._types.rebuild(parts[-1], None if only is None else only.names, shared=parts[:-1])

    def check_plain(self, parts: list[Any], written_by: Schema) -> None:
        """Raise OutdatedMachineError if this code would take the typed values in a state for plain dicts."""
        if self._types is None and TYPES in written_by.names and _has_tag(parts):
            raise OutdatedMachineError(
                f"{self.name} has no types, but a member with types has written a snapshot that is not plain "
                "data: run the code with types"
            )

    def has_new_fields(self, schema: Schema) -> bool:
        """Return whether this code has added something to one of the schema's classes."""
        return any(name.rpartition(".")[0] in schema.names for name in self.schema.names - schema.names)

    def defaults_added_to(self, older: Schema, newer: Schema) -> dict[str, str]:
        """Return the defaults of the fields that `newer` adds to the classes of `older`."""
        added = newer.names - older.names
        return {
            name: default
            for name, default in self._defaults.items()
            if name in added and name.rpartition(".")[0] in older.names
        }

    def require(self, schema: Schema) -> None:
        """Raise OutdatedMachineError unless this code can read the data that was written under the schema."""
        if self.schema.version < schema.version:
            raise OutdatedMachineError(
                f"{self.name} has version {self.schema.version}, but its cluster has been upgraded to "
                f"version {schema.version}: run the newer code. An upgrade cannot be rolled back"
            )
        if not self.schema.covers(schema):
            missing = ", ".join(sorted(schema.names - self.schema.names)[:_LISTED_NAMES])
            raise OutdatedMachineError(
                f"{self.name} lacks {missing}, which its cluster uses: run the code that has it. Stored data "
                "needs every class, field and type that it ever had, so add to them, but never remove, "
                "rename or replace one"
            )
        for name, default in schema.defaults.items():
            if self._defaults.get(name) != default:
                raise OutdatedMachineError(
                    f"older data lacks {name}, and would change with that field's default: set the default "
                    f"back to {default}"
                )

        fields = [] if self._types is None else self._types.fields_without_default(schema.names)
        if fields:
            raise OutdatedMachineError(
                f"the cluster's data lacks {', '.join(fields[:_LISTED_NAMES])}: give each new field a "
                "default that is equal on all nodes"
            )


def _has_tag(values: list[Any]) -> bool:
    """Return whether some plain data stands for a typed value, or contains one."""
    unvisited = list(values)
    visited_ids: set[int] = set()
    while unvisited:
        value = unvisited.pop()
        if not isinstance(value, (list, dict)) or id(value) in visited_ids:
            continue
        visited_ids.add(id(value))
        if type(value) is dict and TAG in value:
            return True
        unvisited += value.values() if type(value) is dict else value
    return False


def _types_of(machine_class: type[Any]) -> Types | None:
    """Return the types in the class' StateMachine[…], or None if it has no brackets."""
    arguments = _type_arguments(machine_class)
    if all(argument is Any for argument in arguments):
        return None

    others = [_hints_of(method).get("return") for method in (machine_class.apply, machine_class.query)]
    for error_class in machine_class._raft_errors:
        others += [*_hints_of(error_class).values(), *_hints_of(error_class.__init__).values()]
    command, question, state = arguments
    return Types(command, question, state, others)


def _type_arguments(machine_class: Any) -> tuple[Any, ...]:
    """Return the arguments that a class passes to StateMachine, directly or through generic base classes.

    `machine_class` may have arguments of its own, as in Store[int]."""
    origin = typing.get_origin(machine_class) or machine_class
    given = typing.get_args(machine_class)
    if origin is StateMachine:
        return given

    values = dict(zip(origin.__parameters__, given, strict=False))
    for base in types.get_original_bases(origin):
        if not issubclass(typing.get_origin(base) or base, StateMachine):
            continue
        if typing.get_origin(base) is not None:
            base = _resolved(base, origin)
            if base.__parameters__:
                base = base[tuple(values.get(parameter, Any) for parameter in base.__parameters__)]
        if arguments := _type_arguments(base):
            return arguments
    return ()


def _resolved(base: Any, subclass: type[Any]) -> Any:
    """Return the base class with the types that its strings name, as in StateMachine["Take", …]."""
    holder = types.SimpleNamespace(__annotations__={"base": base})
    try:
        return typing.get_type_hints(holder, vars(sys.modules[subclass.__module__]), include_extras=True)[
            "base"
        ]
    except NameError as error:
        raise TypeError(f"{subclass.__name__} names an unknown type: {error}") from None


def _hints_of(annotated: Any) -> dict[str, Any]:
    """Return the annotations. A name that only a type checker knows stays a ForwardRef."""
    return typing.get_type_hints(annotated, format=Format.FORWARDREF)
