"""Checks a value against its declared type. A *shape* is a type expression, prepared for the check."""

from __future__ import annotations

from enum import Enum
from typing import Any, Final

import msgspec

from .. import plain
from .classes import MISSING, Field, is_scalar
from .flatten import TOO_DEEP, key_path
from .rebuild import NOT_AGREED

COLLECTIONS: Final = (list, tuple, set, frozenset)


class Flaw:
    """The path to a wrong value followed by the problem, and the exception that reports it."""

    def __init__(self, text: str, error: type[Exception] = TypeError) -> None:
        self.text = text
        self.error = error

    def inside(self, path: str) -> Flaw:
        return Flaw(path + self.text, self.error)


class Check:
    """One pass over a value. Each part is checked once for each shape, so the pass takes linear time."""

    def __init__(self, records: dict[type, RecordShape], name: str, names: frozenset[str] | None) -> None:
        self.records = records
        self.names = names
        self._name = name
        self._depth = 0
        self._flaws: dict[tuple[int, Shape, bool], Flaw | None] = {}
        self._visited: list[object] = []  # keeps the ids valid

    def run(self, shape: Shape, value: object) -> None:
        self._depth = 1  # nothing asks for the whole value again, so its result is not stored
        flaw = shape.find_flaw(value, self) if shape.admits(value) else shape.mismatch(value)
        if flaw is not None:
            raise flaw.error(self._name + flaw.text)

    def find_flaw(self, shape: Shape, value: object) -> Flaw | None:
        if not shape.admits(value):
            return shape.mismatch(value)
        if is_scalar(value):
            return shape.find_flaw(value, self)

        key = (id(value), shape, self.names is None)
        if key not in self._flaws:
            if self._depth == plain.MAX_DEPTH:
                raise TypeError(self._name + TOO_DEEP)
            self._depth += 1
            self._flaws[key] = shape.find_flaw(value, self)
            self._depth -= 1
            self._visited.append(value)
        return self._flaws[key]


class Shape:
    """A value of exactly one of `classes`. Subclasses of Shape also check the value's content."""

    def __init__(self, text: str, classes: tuple[type, ...] = ()) -> None:
        self.text = text
        self.classes = classes

    def admits(self, value: object) -> bool:
        """Return whether the value has the right class."""
        return type(value) in self.classes

    def find_flaw(self, _value: Any, _check: Check, /) -> Flaw | None:
        """Check the content of an admitted value."""
        return None

    def mismatch(self, value: object) -> Flaw:
        return Flaw(f" must be {self.text}, got {_describe(value)}")


class AnyShape(Shape):
    """Any value. The records in it still have their declared fields."""

    def admits(self, _value: object) -> bool:
        return True

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        kind = type(value)
        if kind is dict:
            return _find_flaw_in_dict(self, self, value, check)
        if kind in COLLECTIONS:
            return _find_flaw_in_items(self, value, check)
        record = check.records.get(kind)
        return None if record is None else record.find_flaw(value, check)


class UnionShape(Shape):
    """A union. An alias is a union with one option, which is added later because it may be recursive."""

    def __init__(self, text: str, options: list[Shape]) -> None:
        super().__init__(text)
        self.options = options

    def admits(self, value: object) -> bool:
        return any(option.admits(value) for option in self.options)

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        first_flaw = None
        for option in self.options:
            if option.admits(value):
                flaw = option.find_flaw(value, check)
                if flaw is None:
                    return None
                first_flaw = first_flaw or flaw
        return first_flaw


class ValueShape(Shape):
    """A field's type that contains no other values. `names` has the name of each of its classes."""

    def __init__(self, text: str, names: dict[type, str]) -> None:
        super().__init__(text, tuple(names))
        self._names = names

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        name = self._names[type(value)]
        if check.names is not None and name not in check.names:
            return Flaw(f": {name} {NOT_AGREED}")
        return None


class LiteralShape(Shape):
    """A Literal. `names` has the name of each value, by its class and the value."""

    def __init__(self, text: str, names: dict[tuple[type, object], str]) -> None:
        super().__init__(text, tuple([cls for cls, _ in names]))
        self._names = names

    def admits(self, value: object) -> bool:
        return type(value) in self.classes and (type(value), value) in self._names

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        name = self._names[type(value), value]
        if check.names is not None and name not in check.names:
            return Flaw(f": {name} {NOT_AGREED}")
        return None


class ConstrainedShape(Shape):
    """A type with a msgspec.Meta. `constraint` is the annotated class, without the types of any items."""

    def __init__(self, inner: Shape, constraint: Any) -> None:
        super().__init__(inner.text, inner.classes)
        self._inner = inner
        self._constraint = constraint

    def admits(self, value: object) -> bool:
        return self._inner.admits(value)

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        try:
            msgspec.convert(value, self._constraint)
        except (msgspec.ValidationError, OverflowError) as error:
            return Flaw(f" violates its constraint: {error}", ValueError)
        return self._inner.find_flaw(value, check)


class ItemsShape(Shape):
    """A collection whose items have one type."""

    def __init__(self, text: str, classes: tuple[type, ...], item: Shape) -> None:
        super().__init__(text, classes)
        self._item = item

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        return _find_flaw_in_items(self._item, value, check)


class TupleShape(Shape):
    """A tuple of a fixed length."""

    def __init__(self, text: str, items: list[Shape]) -> None:
        super().__init__(text, (tuple,))
        self._items = items

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        if len(value) != len(self._items):
            return Flaw(f" must be {self.text}, got a tuple of length {len(value)}")
        for index, shape in enumerate(self._items):
            flaw = check.find_flaw(shape, value[index])
            if flaw is not None:
                return flaw.inside(f"[{index}]")
        return None


class DictShape(Shape):
    """A dict with one type for its keys and one for its values."""

    def __init__(self, text: str, key: Shape, item: Shape) -> None:
        super().__init__(text, (dict,))
        self._key = key
        self._item = item

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        return _find_flaw_in_dict(self._key, self._item, value, check)


class TypedDictShape(Shape):
    """A TypedDict. Its items are added later, because it may be recursive."""

    def __init__(self, text: str) -> None:
        super().__init__(text, (dict,))
        self.items: dict[str, Shape] = {}
        self.required: list[str] = []

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        for name in self.required:
            if name not in value:
                return Flaw(f"{key_path(name)} is missing, but {self.text} requires it")
        for key, item in value.items():
            shape = self.items.get(key)
            flaw = Flaw(f" is not a key of {self.text}") if shape is None else check.find_flaw(shape, item)
            if flaw is not None:
                return flaw.inside(key_path(key))
        return None


class RecordShape(Shape):
    """A record of one class, or of a subclass that the machine declares too."""

    def __init__(self, text: str, cls: type) -> None:
        super().__init__(text, (cls,))
        self.fields: list[tuple[Field, Shape]] = []

    def admits(self, value: object) -> bool:
        return isinstance(value, self.classes)

    def find_flaw(self, value: Any, check: Check, /) -> Flaw | None:
        own_shape = self if type(value) in self.classes else check.records.get(type(value))
        if own_shape is None:
            subclass = type(value).__name__
            return Flaw(f" is of type {subclass}, an undeclared subclass of {self.text}: add it to the union")

        names = check.names
        for field, shape in own_shape.fields:
            if names is not None and field.name not in names:
                check.names = None  # a new field's default may be a new Literal value
            flaw = check.find_flaw(shape, getattr(value, field.attribute, MISSING))
            check.names = names
            if flaw is not None:
                return flaw.inside(f".{field.attribute}")
        return None


def _find_flaw_in_items(shape: Shape, items: Any, check: Check) -> Flaw | None:
    for index, item in enumerate(items):
        flaw = check.find_flaw(shape, item)
        if flaw is not None:
            return flaw.inside(f"[{index}]" if isinstance(items, (list, tuple)) else "{…}")
    return None


def _find_flaw_in_dict(keys: Shape, items: Shape, pairs: dict[object, object], check: Check) -> Flaw | None:
    for key, item in pairs.items():
        flaw = check.find_flaw(keys, key)
        if flaw is not None:
            return flaw.inside("{…}")
        flaw = check.find_flaw(items, item)
        if flaw is not None:
            return flaw.inside(key_path(key))
    return None


def _describe(value: object) -> str:
    """Return a value's type, and the value itself if its repr is certain to be short."""
    if value is MISSING:
        return "no value"
    if value is None:
        return "None"
    if isinstance(value, Enum):
        return f"{type(value).__name__}.{value.name}"
    if isinstance(value, (str, bytes)):
        return f"{type(value).__name__} {value[:60]!r}"
    if isinstance(value, float) or (isinstance(value, int) and value.bit_length() <= 64):
        return f"{type(value).__name__} {value!r}"
    return type(value).__name__
