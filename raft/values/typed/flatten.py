"""Turns a typed value into plain data."""

from __future__ import annotations

from enum import Enum, Flag
from typing import Any, Final

from .. import plain
from ..pace import Pace
from .classes import CONTENT, MISSING, TAG, Classes, Record, is_record, is_scalar
from .leaves import LEAF_BY_CLASS

TOO_DEEP: Final = f" is nested more than {plain.MAX_DEPTH} deep, or contains itself"
SUPPORTED: Final = (
    "use a dataclass, Struct, NamedTuple, enum, Decimal, UUID, date, time, datetime, timedelta, or a "
    "built-in scalar, list, tuple, set or dict"
)
# A larger immutable value stays shared too, because copies of copies could grow exponentially.
_MAX_COPIED_BYTES: Final = 1024


class _RefusedError(Exception):
    """The text is a path followed by the problem. Each enclosing value prepends its part of the path."""


def key_path(key: object) -> str:
    """Return the part of a path that stands for a dict's key."""
    if isinstance(key, (str, bytes)):
        return f"[{key[:60]!r}]"
    if isinstance(key, int) and key.bit_length() <= 64:
        return f"[{key!r}]"
    return f"[<{type(key).__name__}>]"


class Flattener:
    """One pass over a value. Error messages call the value `name`."""

    def __init__(
        self,
        classes: Classes,
        name: str,
        max_bytes: int,
        *,
        marks_defaults: bool,
        keeps_shared: bool,
        is_quick: bool,
    ) -> None:
        self.met_classes: set[type] = set()  # of the records, the leaves and the enums' members
        self._classes = classes
        self._name = name
        self._max_bytes = max_bytes
        self._room = max_bytes  # the limit, minus a lower bound of the encoded size
        self._marks_defaults = marks_defaults
        self._keeps_shared = keeps_shared
        self._pace = Pace(is_quick)
        self._is_in_key = False  # or in an item of a set
        self._data_by_id: dict[int, object] = {}
        self._visited: list[object] = []  # keeps the ids valid, also for values that a descriptor computes

    def flatten(self, value: object) -> object:
        try:
            data = self._value(value, 0)
        except _RefusedError as error:
            raise TypeError(f"{self._name}{error}") from None
        self._check_room()
        return data

    def _check_room(self) -> None:
        if self._room < 0:
            raise plain.TooLargeError(f"{self._name} takes more than {self._max_bytes} bytes")

    def _value(self, value: Any, depth: int) -> object:
        """Flatten a value that will be inside `depth` plain lists and dicts."""
        kind = type(value)
        self._room -= 1
        self._pace.count(1)
        if kind is str or kind is bytes:
            self._room -= len(value)
            return value
        if kind is int:
            number: int = value
            self._room -= number.bit_length() // 8
            return value
        if value is None or kind is float or kind is bool:
            return value

        self._check_room()
        if depth >= plain.MAX_DEPTH:
            raise _RefusedError(TOO_DEEP)
        record = self._classes.records.get(kind)
        if record is None:
            is_mutable = kind is list or kind is dict or kind is set or kind is bytearray
        else:
            is_mutable = record.is_mutable
        if is_mutable and self._is_in_key:
            raise _RefusedError(
                f" is a mutable {kind.__name__} in a key or a set: use a tuple or a frozen class with __eq__"
            )
        if not self._keeps_shared or self._is_in_key:
            return self._convert(value, record, depth)

        identity = id(value)
        data = self._data_by_id.get(identity)
        if data is None:
            room = self._room
            data = self._convert(value, record, depth)
            if is_mutable or room - self._room > _MAX_COPIED_BYTES:
                self._data_by_id[identity] = data
                self._visited.append(value)
        return data

    def _convert(self, value: Any, record: Record | None, depth: int) -> object:
        kind = type(value)
        if record is not None:
            self.met_classes.add(kind)
            return self._record(value, record, depth + 1)
        if kind is list:
            return self._items(value, depth + 1)
        if kind is dict:
            return self._dict(value, depth + 1)
        if kind is tuple:
            return {TAG: ":tuple", CONTENT: self._items(list(value), depth + 2)}
        if kind is set or kind is frozenset:
            items = [self._key(item, depth + 2) for item in value]
            return {TAG: ":set" if kind is set else ":frozenset", CONTENT: sorted(items, key=self._sort_key)}

        self.met_classes.add(kind)
        leaf = LEAF_BY_CLASS.get(kind)
        if leaf is not None:
            try:
                content = leaf.flatten(value)
            except TypeError as error:
                raise _RefusedError(f" {error}") from None
            if isinstance(content, (str, bytes)):
                self._room -= len(content)
            return {TAG: leaf.tag, CONTENT: content}

        class_name = kind.__name__
        if self._classes.enums_by_name.get(class_name) is kind:
            return {TAG: class_name, CONTENT: _flatten_member(value)}
        if is_record(kind) or issubclass(kind, Enum):
            raise _RefusedError(
                f" is of type {class_name}, which the machine does not declare: name that class in the types "
                "of StateMachine[...], or in the return annotation of apply or query"
            )
        raise _RefusedError(f" is of type {class_name}, which cannot be stored: {SUPPORTED}, and no subclass")

    def _record(self, value: object, record: Record, depth: int) -> object:
        data: dict[str, object] = {TAG: record.name}
        for field in record.fields:
            item = getattr(value, field.attribute, MISSING)
            if item is MISSING:
                raise _RefusedError(f".{field.attribute} is not set: give the field a value or a default")
            try:
                item_data = self._value(item, depth)
            except _RefusedError as error:
                raise _inside(f".{field.attribute}", error) from None
            is_marked = self._marks_defaults and field.is_default(item)
            data[field.marked_key if is_marked else field.key] = item_data
        return data

    def _items(self, items: list[object], depth: int) -> list[object]:
        data: list[object] = []
        try:
            for item in items:
                data.append(self._value(item, depth))  # noqa: PERF401 - the path needs the length so far
        except _RefusedError as error:
            raise _inside(f"[{len(data)}]", error) from None
        return data

    def _dict(self, pairs: dict[object, object], depth: int) -> object:
        is_plain = TAG not in pairs and self._has_scalar_keys(pairs)
        if not is_plain:
            depth += 1

        data: dict[object, object] = {}
        for key, item in pairs.items():
            key_data = self._value(key, depth) if is_plain else _encode_key(self._key(key, depth))
            try:
                data[key_data] = self._value(item, depth)
            except _RefusedError as error:
                raise _inside(key_path(key), error) from None
        if len(data) < len(pairs):
            raise _RefusedError(" has several keys that are stored alike: use no NaN in a key")
        return data if is_plain else {TAG: ":dict", CONTENT: data}

    def _has_scalar_keys(self, pairs: dict[object, object]) -> bool:
        for key in pairs:
            self._pace.count(1)
            if not is_scalar(key):
                return False
        return True

    def _sort_key(self, data: object) -> bytes:
        self._pace.count(1)
        return _encode_key(data)

    def _key(self, key: object, depth: int) -> object:
        was_in_key = self._is_in_key
        self._is_in_key = True
        try:
            data = self._value(key, depth)
        except _RefusedError as error:
            raise _inside("{…}", error) from None
        self._is_in_key = was_in_key
        self._check_room()
        return data


def _inside(path: str, error: _RefusedError) -> _RefusedError:
    return error if str(error) == TOO_DEEP else _RefusedError(f"{path}{error}")


def _encode_key(data: object) -> bytes:
    return plain.encode(data, "a key", is_local=True)


def _flatten_member(member: Any) -> object:
    if not isinstance(member, Flag):
        if type(member)._member_map_.get(member._name_) is not member:
            raise _RefusedError(f" is not a declared member of {type(member).__name__}: declare the member")
        return member._name_

    names: list[Any] = []
    unnamed_bits = member.value
    for bit in member:
        if bit is not None and bit.name is not None:
            names.append(bit.name)
            unnamed_bits &= ~bit.value
    names.sort()
    return [*names, unnamed_bits] if unnamed_bits else names
