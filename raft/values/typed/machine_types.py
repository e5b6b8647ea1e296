"""The conversions for the types of one machine."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, time
from enum import Flag
from typing import Any, Final

from ..plain import NO_LIMIT
from .classes import MISSING, Classes, is_scalar
from .flatten import Flattener
from .hints import HintReader
from .leaves import LEAF_BY_CLASS
from .rebuild import Rebuilder, UnreadableError
from .shapes import Check

_NOT_STORED: Final = "is in neither the type of the commands nor that of the state: name it in one of them"


class Types:
    """The arguments of StateMachine[...], and `others`: more types that results and errors may contain.

    Raise TypeError if two classes have one name, or if a type is unsupported and is not in `others`. An
    instance never changes, so any thread may use it."""

    def __init__(
        self, command: object, question: object, state: object, others: Iterable[object] = ()
    ) -> None:
        reader = HintReader()
        self._shapes = {"command": reader.read(command, "command")}
        reader.read(state, "state")
        self.names = frozenset(reader.names)

        self._shapes["question"] = reader.read(question, "question")
        reader.skips_unsupported = True
        for other in others:
            reader.read(other, "result")
        self._classes = reader.classes
        self._records = reader.records
        self._always_readable = {
            "command": _always_readable(self._classes, self.names),
            "question": _always_readable(self._classes, frozenset(reader.names)),
        }

    def flatten_call(self, value: object, role: str, max_bytes: int, *, is_local: bool = False) -> object:
        """Check a "command" or a "question" against its type, and return it as plain data.

        Raise TypeError for a wrong type, ValueError for a violated constraint, and plain.TooLargeError once
        a lower bound of the size exceeds `max_bytes`. Unless `is_local`, also raise TypeError if a node with
        the same code would refuse the data."""
        Check(self._records, role, None).run(self._shapes[role], value)
        flattener = Flattener(
            self._classes, role, max_bytes, marks_defaults=True, keeps_shared=False, is_quick=False
        )
        data = flattener.flatten(value)
        if not is_local and not flattener.met_classes <= self._always_readable[role]:
            self._check_readable(data, role)
        return data

    def _check_readable(self, data: object, role: str) -> None:
        names = self.names if role == "command" else None
        try:
            Rebuilder(self._classes, names, is_strict=True, if_outside=_NOT_STORED).rebuild(data)
        except UnreadableError as error:
            raise TypeError(f"the nodes cannot read the {role}: {error}") from None

    def check_call(self, data: object, role: str, names: frozenset[str] | None = None) -> Any:
        """Return the "command" or "question" that an untrusted caller has sent, or raise UnreadableError.

        With `names`, the call may use only those names, except in a marked field."""
        value = Rebuilder(self._classes, names, is_strict=True).rebuild(data)
        try:
            Check(self._records, role, names).run(self._shapes[role], value)
        except (TypeError, ValueError, RecursionError) as error:
            raise UnreadableError(str(error)) from None
        return value

    def flatten(
        self,
        value: object,
        name: str,
        *,
        keeps_shared: bool = False,
        max_bytes: int = NO_LIMIT,
        is_quick: bool = False,
    ) -> object:
        """Return any value as plain data, or raise TypeError. Error messages call the value `name`.

        With `keeps_shared`, a mutable object that occurs several times becomes one list or dict."""
        flattener = Flattener(
            self._classes, name, max_bytes, marks_defaults=False, keeps_shared=keeps_shared, is_quick=is_quick
        )
        return flattener.flatten(value)

    def rebuild(
        self,
        data: object,
        names: frozenset[str] | None = None,
        *,
        shared: list[Any] | None = None,
        is_quick: bool = False,
    ) -> Any:
        """Return the value of stored data without checking its types, or raise UnreadableError.

        A field that the data lacks gets its default. So does a field outside `names` whose class is in
        `names`. Each list or dict in `shared` becomes one object, wherever it occurs."""
        return Rebuilder(self._classes, names, is_strict=False, shared=shared, is_quick=is_quick).rebuild(
            data
        )

    def simple_defaults(self) -> dict[str, str]:
        """Return a text for each constant default that contains no other value, by the name of its field."""
        simple_classes = {*LEAF_BY_CLASS, *self._classes.enums_by_name.values()}
        defaults: dict[str, str] = {}
        for record in self._classes.records.values():
            for field in record.fields:
                default = field.default
                if is_scalar(default) or type(default) in simple_classes:
                    defaults[field.name] = ascii(self.flatten(default, field.name))
        return defaults

    def fields_without_default(self, names: frozenset[str]) -> list[str]:
        """Return the fields that this code adds to the classes in `names` without a constant default."""
        added = self.names - names
        fields: list[str] = []
        for record in self._classes.records.values():
            for field in record.fields:
                if record.name in names and field.name in added and field.default is MISSING:
                    fields.append(field.name)  # noqa: PERF401
        return sorted(fields)


def _always_readable(classes: Classes, names: frozenset[str]) -> set[type]:
    """Return the classes of which a node accepts every value, if a call may use these names."""
    readable: set[type] = set(LEAF_BY_CLASS) - {datetime, time}  # their zone may be unknown
    for cls, record in classes.records.items():
        if record.name in names and not record.has_post_init:
            readable.add(cls)
    for name, enum in classes.enums_by_name.items():
        if not issubclass(enum, Flag) and all(f"{name}.{member}" in names for member in enum.__members__):
            readable.add(enum)
    return readable
