"""Turns plain data into a typed value. The data may come from other code, or from an untrusted caller."""

from __future__ import annotations

from enum import Enum, Flag
from typing import Any, Final

from .. import plain
from ..pace import Pace, TooLongError
from .classes import CONTENT, MARK, MISSING, TAG, Classes, Field, Record, is_scalar
from .leaves import LEAF_BY_TAG

_COLLECTIONS: Final[dict[str, Any]] = {":tuple": tuple, ":set": set, ":frozenset": frozenset}
_UPGRADE: Final = "upgrade it to the code that wrote the data"
NOT_AGREED: Final = "is not yet known to every member of the cluster: finish the upgrade of all nodes first"


class UnreadableError(ValueError):
    """Plain data that this code cannot turn into a value."""


class Rebuilder:
    """One pass over plain data, which it does not change.

    A strict pass refuses what a lenient pass ignores: an unknown field that is not marked, a failing
    __post_init__, and the use of a name outside `names`, of which its error says `if_outside`.

    `shared` is given for a state. Each list or dict in it becomes one object, wherever it occurs."""

    def __init__(
        self,
        classes: Classes,
        names: frozenset[str] | None,
        *,
        is_strict: bool,
        if_outside: str = NOT_AGREED,
        shared: list[Any] | None = None,
        is_quick: bool = False,
    ) -> None:
        self._classes = classes
        self._names = names
        self._is_strict = is_strict
        self._if_outside = if_outside
        self._shared_by_id: dict[int, object] | None = None  # MISSING until the value is rebuilt
        if shared:
            self._shared_by_id = dict.fromkeys(map(id, shared), MISSING)
        self._pace = Pace(is_quick)

    def rebuild(self, data: object) -> Any:
        try:
            return self._value(data, 0)
        except UnreadableError, MemoryError, TooLongError:
            raise
        except Exception as error:  # from a constructor, or from a user's __hash__ or default_factory
            raise UnreadableError(f"the data is malformed: {_describe(error)}") from error

    def _value(self, data: Any, depth: int) -> object:
        self._pace.count(1)
        kind = type(data)
        if kind is not dict and kind is not list:
            if not is_scalar(data):
                raise UnreadableError(f"a value of type {kind.__name__} is not plain data")
            return data
        if depth >= plain.MAX_DEPTH:
            raise UnreadableError(f"the data is nested more than {plain.MAX_DEPTH} deep")
        shared_by_id = self._shared_by_id
        if shared_by_id is None or id(data) not in shared_by_id:
            return self._convert(data, depth + 1)

        if shared_by_id[id(data)] is MISSING:
            shared_by_id[id(data)] = self._convert(data, depth + 1)
        return shared_by_id[id(data)]

    def _convert(self, data: Any, depth: int) -> object:
        if type(data) is list:
            return [self._value(item, depth) for item in data]
        pairs: dict[object, object] = data
        tag = pairs.get(TAG, MISSING)
        if tag is MISSING:
            return {self._value(key, depth): self._value(item, depth) for key, item in pairs.items()}
        if not isinstance(tag, str):
            raise UnreadableError(f"the key {TAG!r} is reserved for the name of a class")

        record = self._classes.records_by_name.get(tag)
        if record is not None:
            return self._record(pairs, record, depth)
        return self._tagged(tag, pairs.get(CONTENT), depth)

    def _tagged(self, tag: str, content: Any, depth: int) -> object:
        leaf = LEAF_BY_TAG.get(tag)
        if leaf is not None:
            _expect(tag, content, leaf.stored_as)
            return leaf.rebuild(content)
        enum = self._classes.enums_by_name.get(tag)
        if enum is not None:
            self._require(tag)
            return self._flag(enum, content) if issubclass(enum, Flag) else self._member(enum, content)
        if tag in _COLLECTIONS:
            _expect(tag, content, list)
            return _COLLECTIONS[tag]([self._value(item, depth) for item in content])
        if tag == ":dict":
            _expect(tag, content, dict)
            return {self._key(key, depth): self._value(item, depth) for key, item in content.items()}
        raise UnreadableError(f"this code has no class {tag[:100]!r}: declare the class, or {_UPGRADE}")

    def _key(self, encoded: bytes, depth: int) -> object:
        return self._value(plain.decode(encoded), depth)

    def _member(self, enum: type[Enum], name: Any) -> Enum:
        _expect(enum.__name__, name, str)
        member = enum._member_map_.get(name)
        if member is None:
            raise UnreadableError(f"this code has no member {enum.__name__}.{name[:100]}: {_UPGRADE}")
        if self._is_strict:
            self._require(f"{enum.__name__}.{name}")
        return member

    def _flag(self, enum: Any, parts: Any) -> object:
        _expect(enum.__name__, parts, list)
        bits = 0
        for part in parts:
            if type(part) is int:
                if self._is_strict:
                    self._check_bits(enum, part)
                bits |= part
            else:
                bits |= self._member(enum, part).value
        return enum(bits)

    def _check_bits(self, enum: Any, bits: int) -> None:
        """Refuse bits outside all members. A Flag class caches each distinct value for ever."""
        for name, member in enum.__members__.items():
            if member.value & bits:
                self._require(f"{enum.__name__}.{name}")
                bits &= ~member.value
        if bits:
            raise UnreadableError(f"{enum.__name__} has bits that no member has: declare a member for them")

    def _require(self, name: str) -> None:
        if self._is_strict and self._names is not None and name not in self._names:
            raise UnreadableError(f"{name} {self._if_outside}")

    def _record(self, pairs: dict[object, object], record: Record, depth: int) -> object:
        if self._is_strict:
            self._check_keys(pairs, record)
        names = self._names
        if names is not None and record.name not in names:
            names = None

        stored: dict[str, object] = {}
        defaults: dict[str, object] = {}
        for field in record.fields:
            data = pairs.get(field.key, MISSING)
            if data is MISSING:
                data = pairs.get(field.marked_key, MISSING)
            is_agreed = names is None or field.name in names
            if data is MISSING or not (is_agreed or self._is_strict):
                defaults[field.attribute] = self._default(field)
            else:
                stored[field.attribute] = self._field(field, data, is_agreed, depth)

        value = record.create(stored | defaults if defaults else stored)
        if record.has_post_init:
            self._run_post_init(record, value)
            record.set_fields(value, stored)
        return value

    def _check_keys(self, pairs: dict[object, object], record: Record) -> None:
        self._require(record.name)
        for key in pairs:
            if not isinstance(key, str):
                raise UnreadableError(f"{record.name} has a field whose name is not a str")
            if key != TAG and not key.startswith(MARK):
                if key not in record.keys:
                    raise UnreadableError(f"this code has no field {record.name}.{key[:100]}: {_UPGRADE}")
                self._require(f"{record.name}.{key}")

    def _field(self, field: Field, data: object, is_agreed: bool, depth: int) -> object:
        if is_scalar(data):
            self._pace.count(1)
            return data
        names = self._names
        if not is_agreed:
            self._names = None  # a new field's default may be of a new class
        try:
            value = self._value(data, depth)
        except MemoryError, TooLongError:
            raise
        except UnreadableError as unreadable:
            raise UnreadableError(f"{field.name}: {unreadable}") from None
        except Exception as error:
            raise UnreadableError(f"{field.name} is malformed: {_describe(error)}") from error
        self._names = names
        return value

    def _default(self, field: Field) -> object:
        # In a command, a default such as uuid4() would differ between the nodes.
        if field.default is MISSING and (field.factory is None or self._is_strict):
            raise UnreadableError(f"the data has no {field.name}: give a new field a constant default")
        return field.default if field.factory is None else field.factory()

    def _run_post_init(self, record: Record, value: Any) -> None:
        try:
            value.__post_init__()
        except MemoryError:
            raise
        except Exception as error:
            # Stored data must stay readable, although a field has changed or the check has become stricter.
            if self._is_strict:
                raise UnreadableError(f"{record.name}.__post_init__ raised {_describe(error)}") from error


def _expect(tag: str, content: object, cls: type) -> None:
    if type(content) is not cls:
        raise UnreadableError(f"{tag} must be stored as {cls.__name__}, not as {type(content).__name__}")


def _describe(error: Exception) -> str:
    return f"{type(error).__name__}: {str(error)[:200]}"
