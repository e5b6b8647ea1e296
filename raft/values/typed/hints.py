"""Reads type expressions: builds their shapes, and collects their classes and names.

msgspec.inspect cannot do this. It refuses a union of several dataclasses, and a recursive alias.
"""

from __future__ import annotations

import annotationlib
import dataclasses
import re
import typing
from collections import abc
from enum import Enum
from types import NoneType
from typing import Annotated, Any, Literal, get_args, get_origin

import msgspec

from .classes import Classes, is_record
from .flatten import SUPPORTED
from .leaves import LEAF_BY_CLASS
from .shapes import (
    COLLECTIONS,
    AnyShape,
    ConstrainedShape,
    DictShape,
    ItemsShape,
    LiteralShape,
    RecordShape,
    Shape,
    TupleShape,
    TypedDictShape,
    UnionShape,
    ValueShape,
)

_ANY = AnyShape("Any")
_EXACT = (NoneType, bool, int, str, bytes, *LEAF_BY_CLASS)
_QUALIFIERS = (typing.Final, typing.Required, typing.NotRequired, typing.ReadOnly)
_MAPPINGS = (dict, abc.Mapping, abc.MutableMapping)
_COLLECTIONS: dict[object, tuple[type, ...]] = {
    list: (list,),
    tuple: (tuple,),
    set: (set,),
    frozenset: (frozenset,),
    abc.MutableSequence: (list,),
    abc.Sequence: (list, tuple),
    abc.MutableSet: (set,),
    abc.Set: (set, frozenset),
    abc.Collection: COLLECTIONS,
    abc.Iterable: COLLECTIONS,
}
_CONSTRAINTS = ("gt", "ge", "lt", "le", "multiple_of", "pattern", "min_length", "max_length", "tz")


class _UnsupportedError(Exception):
    """The text says what is wrong with a type, and the fix."""


class HintReader:
    """Reads type expressions, and keeps the classes and names that they contain."""

    def __init__(self) -> None:
        self.classes = Classes()
        self.names: set[str] = set()
        self.records: dict[type, RecordShape] = {}  # without the arguments of a generic class
        self.skips_unsupported = False
        self._shapes: dict[object, Shape] = {}  # of the types that can be recursive

    def read(self, hint: Any, owner: str) -> Shape:
        """Return the shape of a type. `owner` is the name of the field or the role that has the type."""
        try:
            return self._read(hint, owner)
        except (_UnsupportedError, NameError) as error:
            if self.skips_unsupported:
                return _ANY
            fix = ": define or import that name at module level" if isinstance(error, NameError) else ""
            raise TypeError(f"{owner} has the type {_text(hint)}, but {error}{fix}") from None

    def _read(self, hint: Any, owner: str) -> Shape:
        origin = get_origin(hint) or hint
        arguments = get_args(hint)
        if hint is Any or hint is object or hint is typing.Final:
            return _ANY
        if hint is None:
            return self._value("None", (NoneType,), owner)
        if isinstance(hint, typing.TypeVar):
            return self.read(hint.__bound__ or Any, owner)
        if isinstance(hint, typing.NewType):
            return self.read(hint.__supertype__, owner)
        if origin in _QUALIFIERS:
            return self.read(arguments[0], owner)
        if origin is Annotated:
            return _constrained(self.read(arguments[0], owner), arguments[1:])
        if origin is typing.Union:
            return UnionShape(_text(hint), [self.read(option, owner) for option in arguments])
        if origin is Literal:
            return self._literal(hint, owner)
        if isinstance(origin, typing.TypeAliasType):
            return self._shapes.get((hint, owner)) or self._alias(hint, origin, owner)
        if isinstance(origin, type):
            return self._class(hint, origin, owner)
        raise _UnsupportedError("that is not a type: write the class itself, without quotes")

    def _class(self, hint: Any, cls: type, owner: str) -> Shape:
        text = _text(hint)
        arguments = get_args(hint)
        if cls in _EXACT:
            return self._value(text, (cls,), owner)
        if cls is float:
            return self._value(text, (float, int), owner)
        if cls is tuple and hasattr(hint, "__args__") and ... not in arguments:
            return TupleShape(text, [self.read(item, owner) for item in arguments])
        if cls in _COLLECTIONS:
            return ItemsShape(text, _COLLECTIONS[cls], self.read((*arguments, Any)[0], owner))
        if cls in _MAPPINGS:
            key, item = arguments or (Any, Any)
            return DictShape(text, self.read(key, owner), self.read(item, owner))
        if issubclass(cls, Enum):
            self.classes.add_enum(cls)
            self.names.update([cls.__name__], [f"{cls.__name__}.{name}" for name in cls.__members__])
            return Shape(text, (cls,))
        if typing.is_typeddict(cls):
            return self._shapes.get((hint, owner)) or self._typed_dict(hint, cls, owner)
        if is_record(cls):
            return self._shapes.get(hint) or self._record(hint, cls)
        raise _UnsupportedError(f"{cls.__name__} cannot be stored: {SUPPORTED}")

    def _value(self, text: str, classes: tuple[type, ...], owner: str) -> Shape:
        """Return the shape of a type that contains no other values. In a field, each class has a name."""
        if "." not in owner:
            return Shape(text, classes)
        names = {cls: f"{owner}:{cls.__name__}" for cls in classes}
        self.names.update(names.values())
        return ValueShape(text, names)

    def _literal(self, hint: Any, owner: str) -> Shape:
        names: dict[tuple[type, object], str] = {}
        for value in get_args(hint):
            self.read(type(value), "a Literal")
            text = f"{type(value).__name__}.{value.name}" if isinstance(value, Enum) else ascii(value)
            names[type(value), value] = f"{owner}={text}"
        self.names.update(names.values())
        return LiteralShape(_text(hint), names)

    def _alias(self, hint: Any, alias: Any, owner: str) -> Shape:
        value = _substitute(alias.__value__, _bindings(hint))
        shape = UnionShape(_text(hint), [])
        self._shapes[hint, owner] = shape
        shape.options.append(self.read(value, owner))
        shape.classes = shape.options[0].classes
        return shape

    def _typed_dict(self, hint: Any, cls: Any, owner: str) -> Shape:
        hints = _field_hints(hint, cls)
        shape = TypedDictShape(_text(hint))
        self._shapes[hint, owner] = shape
        for key, item in hints.items():
            shape.items[key] = self.read(item, owner)
            # __required_keys__ misses a qualifier in a postponed annotation.
            qualifiers = _qualifiers(item)
            is_required = key in cls.__required_keys__ or typing.Required in qualifiers
            if is_required and typing.NotRequired not in qualifiers:
                shape.required.append(key)
        return shape

    def _record(self, hint: Any, cls: type) -> Shape:
        hints = _field_hints(hint, cls)
        for attribute, field_hint in hints.items():
            if field_hint is dataclasses.InitVar or isinstance(field_hint, dataclasses.InitVar):
                raise _UnsupportedError(f"{cls.__name__}.{attribute} is an InitVar: make it a field")

        record = self.classes.add_record(cls)
        self.names.update([record.name], [field.name for field in record.fields])
        shape = RecordShape(_text(hint), cls)
        self._shapes[hint] = shape
        if hint is cls:
            self.records[cls] = shape
        else:
            self.read(cls, record.name)
        for field in record.fields:
            shape.fields.append((field, self.read(hints.get(field.attribute, Any), field.name)))
        return shape


def _text(hint: object) -> str:
    """Return a type as it is usually written, without the names of modules."""
    text = annotationlib.type_repr(hint).replace("NoneType", "None")
    return re.sub(r"""('[^']*'|"[^"]*")|(?:\w+\.|<locals>\.)+(?=\w)""", lambda match: match[1] or "", text)


def _constrained(shape: Shape, annotations: tuple[object, ...]) -> Shape:
    for meta in annotations:
        if isinstance(meta, msgspec.Meta) and any(getattr(meta, name) is not None for name in _CONSTRAINTS):
            constraint: Any = Annotated[(*shape.classes, Any)[0], meta]
            try:
                msgspec.inspect.type_info(constraint)
            except TypeError as error:
                raise _UnsupportedError(
                    f"msgspec cannot check that on {shape.text} ({error}): put the Meta on a type that "
                    "supports it, and not on a whole union"
                ) from None
            shape = ConstrainedShape(shape, constraint)
    return shape


def _qualifiers(hint: object) -> list[object]:
    origin = get_origin(hint)
    if origin in _QUALIFIERS or origin is Annotated:
        return [origin, *_qualifiers(get_args(hint)[0])]
    return []


def _field_hints(hint: Any, cls: type) -> dict[str, Any]:
    """Return the types of a class's fields, with the arguments of generic classes filled in."""
    try:
        hints = typing.get_type_hints(cls, include_extras=True)
    except NameError:  # a class in a function may refer to itself
        hints = typing.get_type_hints(cls, localns={cls.__name__: cls}, include_extras=True)
    except (AttributeError, SyntaxError, TypeError) as error:
        raise _UnsupportedError(f"an annotation of {cls.__name__} is invalid: {error}") from None

    # Each field takes the arguments of the class that declares it, so the bases come last.
    filled: dict[str, Any] = {}
    declarations = [hint]
    for declaration in declarations:
        declaring = get_origin(declaration) or declaration
        if isinstance(declaring, type):
            bindings = _bindings(declaration)
            bases = vars(declaring).get("__orig_bases__", declaring.__bases__)
            declarations.extend(_substitute(base, bindings) for base in bases if _has_fields(base))
            for name in annotationlib.get_annotations(declaring, format=annotationlib.Format.FORWARDREF):
                # A TypedDict repeats the annotations of its bases.
                if name not in filled or typing.is_typeddict(declaring):
                    filled[name] = _substitute(hints[name], bindings)
    return hints | filled


def _has_fields(base: object) -> bool:
    return (get_origin(base) or base) not in (typing.Generic, typing.Protocol, msgspec.Struct)


def _bindings(hint: Any) -> dict[object, object]:
    parameters = getattr(get_origin(hint), "__parameters__", ())
    return dict(zip(parameters, get_args(hint), strict=False))


def _substitute(hint: Any, bindings: dict[object, object]) -> Any:
    if isinstance(hint, typing.TypeVar):
        return bindings.get(hint, hint)
    parameters = getattr(hint, "__parameters__", ())
    if bindings and parameters and get_origin(hint) is not None:
        return hint[tuple(bindings.get(parameter, parameter) for parameter in parameters)]
    return hint
