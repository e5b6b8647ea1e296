"""The built-in types that are not plain data and contain no other values."""

from __future__ import annotations

from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Any, Final
from uuid import UUID
from zoneinfo import ZoneInfo

_MICROSECOND: Final = timedelta(microseconds=1)


class Leaf:
    """A type with its two conversions. `stored_as` is the class of the plain data."""

    def __init__(
        self, cls: type, stored_as: type, flatten: Callable[[Any], object], rebuild: Callable[[Any], object]
    ) -> None:
        self.cls = cls
        self.tag = f":{cls.__name__.lower()}"
        self.stored_as = stored_as
        self.flatten = flatten
        self.rebuild = rebuild


def _flatten_decimal(value: Decimal) -> str:
    return str(value).replace("e", "E")  # the thread's decimal context chooses the letter


def _flatten_clock(value: datetime | time) -> list[object]:
    zone = value.tzinfo
    if zone is None:
        return [value.isoformat(), value.fold, None]
    return [value.replace(tzinfo=None).isoformat(), value.fold, _flatten_zone(zone)]


def _flatten_zone(zone: Any) -> object:
    if type(zone) is timezone:
        arguments: Any = zone.__reduce__()[1]  # tzname() would make up a name
        return [arguments[0] // _MICROSECOND, *arguments[1:]]
    if type(zone) is ZoneInfo and zone.key is not None:
        return zone.key
    raise TypeError(f"has a tzinfo of type {type(zone).__name__}: use datetime.timezone or ZoneInfo(key)")


def _rebuild_clock(cls: Any, content: list[Any]) -> object:
    text, fold, zone = content
    return cls.fromisoformat(text).replace(fold=fold, tzinfo=_rebuild_zone(zone))


def _rebuild_zone(zone: Any) -> tzinfo | None:
    if zone is None:
        return None
    if type(zone) is str:
        return ZoneInfo(zone)
    offset, *name = zone
    return timezone(offset * _MICROSECOND, *name)


_LEAVES: Final = (
    Leaf(bytearray, bytes, bytes, bytearray),
    Leaf(Decimal, str, _flatten_decimal, Decimal),
    Leaf(UUID, bytes, lambda value: value.bytes, lambda content: UUID(bytes=content)),
    Leaf(date, str, date.isoformat, date.fromisoformat),
    Leaf(time, list, _flatten_clock, lambda content: _rebuild_clock(time, content)),
    Leaf(datetime, list, _flatten_clock, lambda content: _rebuild_clock(datetime, content)),
    Leaf(
        timedelta,
        list,
        lambda value: [value.days, value.seconds, value.microseconds],
        lambda content: timedelta(*content),
    ),
)
LEAF_BY_CLASS: Final = {leaf.cls: leaf for leaf in _LEAVES}
LEAF_BY_TAG: Final = {leaf.tag: leaf for leaf in _LEAVES}
