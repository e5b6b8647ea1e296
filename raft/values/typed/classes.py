"""What the conversions need to know about each class, computed once."""

from __future__ import annotations

import dataclasses
import time
from collections.abc import Callable
from enum import Enum
from typing import Any, Final

import msgspec

TAG: Final = "$"
CONTENT: Final = "v"
MARK: Final = "?"
BUILT_IN: Final = ":"  # begins each built-in tag, and no class's name
MISSING: Final = object()
_new: Final[Any] = object.__new__
_set_attribute: Final[Any] = object.__setattr__  # also for a frozen class


def is_scalar(value: object) -> bool:
    kind = type(value)
    return kind is str or kind is int or value is None or kind is float or kind is bool or kind is bytes


def is_record(cls: type) -> bool:
    """Return whether the class is a NamedTuple, a Struct, or a dataclass that consists of its fields."""
    if issubclass(cls, tuple):
        return hasattr(cls, "_fields")
    if issubclass(cls, (list, dict, set, frozenset, str, bytes, int, float, BaseException)):
        return False
    return issubclass(cls, msgspec.Struct) or dataclasses.is_dataclass(cls)


class Field:
    """A field of a record. `default` is MISSING unless the default is the same every time."""

    def __init__(
        self, owner: str, attribute: str, key: str, default: object, factory: Callable[[], object] | None
    ) -> None:
        if key == TAG or key.startswith(MARK):
            raise TypeError(f"{owner}.{attribute} has the reserved name {key!r}: choose another name")
        self.attribute = attribute
        self.key = key
        self.marked_key = MARK + key
        self.name = f"{owner}.{key}"
        self.factory = factory
        self.default = default if factory is None else _constant_result(factory)

    def is_default(self, value: object) -> bool:
        try:
            return type(value) is type(self.default) and bool(value == self.default)
        except ArithmeticError:  # a signaling NaN
            return False


def _constant_result(factory: Callable[[], object]) -> object:
    try:
        first = factory()
        time.sleep(1e-6)  # so that datetime.now returns another value
        return first if first == factory() else MISSING
    except Exception:  # noqa: BLE001 - a factory may need a context, such as a request
        return MISSING


class Record:
    """A dataclass, Struct or NamedTuple."""

    def __init__(self, cls: Any) -> None:
        self.cls: Any = cls
        self.name: str = cls.__name__
        self.is_tuple = issubclass(cls, tuple)
        self.has_post_init = not self.is_tuple and hasattr(cls, "__post_init__")
        self._struct_class: Any = None

        if self.is_tuple:
            self.is_mutable = False
            fields = [self._field(name, name, cls._field_defaults.get(name, MISSING)) for name in cls._fields]
        elif issubclass(cls, msgspec.Struct):
            config = cls.__struct_config__
            if isinstance(config.tag, str):
                self.name = config.tag
            self.is_mutable = not (config.frozen and config.eq)
            self._struct_class = _without_post_init(cls) if self.has_post_init else cls
            fields = self._struct_fields()
        else:
            self.is_mutable = not (cls.__dataclass_params__.frozen and cls.__eq__ is not object.__eq__)
            fields = [
                self._field(field.name, field.name, field.default, field.default_factory)
                for field in dataclasses.fields(cls)
            ]

        self._attributes = [field.attribute for field in fields]  # in the order of their declaration
        self.fields = sorted(fields, key=lambda field: field.key)
        self.keys = {TAG, *[field.key for field in fields]}

    def create(self, values: dict[str, object]) -> Any:
        """Return an instance with these attributes, without running __init__ or __post_init__."""
        if self.is_tuple:
            return tuple.__new__(self.cls, [values[attribute] for attribute in self._attributes])
        if self._struct_class is None:
            instance = _new(self.cls)
            self.set_fields(instance, values)
        else:
            instance = self._struct_class(**values)
            if self.has_post_init:
                _set_attribute(instance, "__class__", self.cls)
        return instance

    def set_fields(self, instance: Any, values: dict[str, object]) -> None:
        set_field = _set_attribute if self._struct_class is None else msgspec.structs.force_setattr
        for attribute, value in values.items():
            set_field(instance, attribute, value)

    def _struct_fields(self) -> list[Field]:
        # msgspec.structs.fields() would fail for a local class that refers to itself.
        attributes = self.cls.__struct_fields__
        defaults = self.cls.__struct_defaults__
        defaults = (MISSING,) * (len(attributes) - len(defaults)) + defaults
        fields = []
        for attribute, key, default in zip(
            attributes, self.cls.__struct_encode_fields__, defaults, strict=True
        ):
            is_factory = type(default).__module__ == "msgspec._core" and hasattr(default, "factory")
            fields.append(self._field(attribute, key, default, default.factory if is_factory else None))
        return fields

    def _field(self, attribute: str, key: str, default: object, factory: Any = None) -> Field:
        if default is dataclasses.MISSING or default is msgspec.NODEFAULT:
            default = MISSING
        return Field(self.name, attribute, key, default, None if factory is dataclasses.MISSING else factory)


def _without_post_init(struct: Any) -> object:
    """Return a subclass with the same layout. Only its constructor can create a Struct."""
    return type(struct)(struct.__name__, (struct,), {"__post_init__": lambda _: None})


class Classes:
    """The records and enums of one machine."""

    def __init__(self) -> None:
        self.records: dict[type, Record] = {}
        self.records_by_name: dict[str, Record] = {}
        self.enums_by_name: dict[str, type[Enum]] = {}

    def add_record(self, cls: type) -> Record:
        record = self.records.get(cls)
        if record is None:
            record = Record(cls)
            self._check_name(record.name, cls)
            self.records[cls] = record
            self.records_by_name[record.name] = record
        return record

    def add_enum(self, cls: type[Enum]) -> None:
        self._check_name(cls.__name__, cls)
        self.enums_by_name[cls.__name__] = cls

    def _check_name(self, name: str, cls: type) -> None:
        if name.startswith(BUILT_IN):
            raise TypeError(f"{cls.__qualname__} has the reserved tag {name!r}: remove the leading colon")
        record = self.records_by_name.get(name)
        other = self.enums_by_name.get(name, cls) if record is None else record.cls
        if other is not cls:
            raise TypeError(
                f"{other.__module__}.{other.__qualname__} and {cls.__module__}.{cls.__qualname__} are both "
                f"stored as {name!r}: rename one of these classes"
            )
