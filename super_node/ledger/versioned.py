"""Fields of stored structs that exist only from a rules version on.

Annotate such a field with its version and give it a default. It may be anywhere in the struct:

    region: Annotated[str, Rules.REGIONS] = ""

Under an older version, snapshots and digests leave the field out, so nodes of two releases produce the same
bytes. An older snapshot loads with the default. The field must keep the default under older versions.

A reply that lists a struct's fields must use `type_at` or `downgrade` too. Policy and AwayRules cannot
have versioned fields, because they are also encoded into log entries. Why.encode must leave them out itself.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache, partial, reduce
from operator import or_
from typing import Annotated, Any, NamedTuple, Union, get_args, get_origin

import msgspec

from super_node.ledger.state import InvariantError
from super_node.runtime.rules import FIRST, Rules

_UNIONS = (Union, type(int | str))
_current: dict[type, type] = {}  # for each struct that type_at has made, the struct that it was made from


class Field(NamedTuple):
    """A field of a struct. kind: its type without the version. since: the version that introduced it."""

    name: str
    stored_name: str
    kind: Any
    since: int
    default: Any


def split(annotation: Any) -> tuple[Any, int]:
    """Return a type without its version annotation, and the version."""
    if get_origin(annotation) is not Annotated or not isinstance(get_args(annotation)[-1], Rules):
        return annotation, FIRST
    kind, *others, since = get_args(annotation)
    return (Annotated[(kind, *others)] if others else kind), since


@cache
def fields(struct: type[msgspec.Struct]) -> tuple[Field, ...]:
    """Return all fields of a struct, in their stored order."""
    found = []
    for each in msgspec.structs.fields(struct):
        default = each.default if each.default_factory is msgspec.NODEFAULT else each.default_factory()
        field = Field(each.name, each.encode_name, *split(each.type), default)
        if field.since > FIRST and each.required:
            raise TypeError(f"{struct.__name__}.{each.name} has a rules version, so it needs a default")
        found.append(field)
    return tuple(found)


@cache
def type_at(kind: Any, rules: int) -> Any:
    """Return a type as it is stored under a rules version. A type without newer fields is unchanged."""
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        return _struct_at(kind, rules)
    origin, arguments = get_origin(kind), get_args(kind)
    older = tuple(type_at(each, rules) for each in arguments)
    if older == arguments:
        return kind
    return reduce(or_, older) if origin in _UNIONS else origin[older]


def _struct_at(struct: type[msgspec.Struct], rules: int) -> type[msgspec.Struct]:
    kept = [each._replace(kind=type_at(each.kind, rules)) for each in fields(struct) if each.since <= rules]
    if tuple(kept) == fields(struct):
        return struct
    config = struct.__struct_config__
    older = msgspec.defstruct(
        struct.__name__,
        [(each.name, each.kind, msgspec.field(name=each.stored_name, default=each.default)) for each in kept],
        kw_only=True,
        array_like=config.array_like,
        omit_defaults=config.omit_defaults,
        forbid_unknown_fields=config.forbid_unknown_fields,
        tag=config.tag,
        tag_field=config.tag_field,
        gc=False,
    )
    _current[older] = struct
    return older


def downgrade(value: Any, rules: int) -> Any:
    """Return a value without the fields that are newer than `rules`, for encoding.

    Raises InvariantError if such a field is set: a node that loaded the result would differ from this one."""
    if (needed := rules_needed(value)) > rules:
        raise InvariantError(f"{value!r:.200} uses a field of rules version {needed} under version {rules}")
    return without_newer(value, rules)


def without_newer(value: Any, rules: int) -> Any:
    """Return a value without the fields that are newer than `rules`, even if they are set."""
    return _convert(value, partial(type_at, rules=rules))


def upgrade(value: Any) -> Any:
    """Return a value that was decoded with a type from type_at as a value of today's types."""
    return _convert(value, lambda struct: _current.get(struct, struct))


def rules_needed(value: Any) -> int:
    """Return the oldest rules version that can store all fields that are set in a value."""
    if isinstance(value, msgspec.Struct):
        added, nested = _added(type(value)), _nested(type(value))
        versions = [each.since for each in added if getattr(value, each.name) != each.default]
        return max([FIRST, *versions, *(rules_needed(getattr(value, name)) for name in nested)])
    if isinstance(value, Mapping | list | tuple):
        return max(map(rules_needed, value.values() if isinstance(value, Mapping) else value), default=FIRST)
    return FIRST


def _convert(value: Any, target_of: Callable[[type], Any]) -> Any:
    """Copy each struct in a value into its target type. One of the two types is always today's."""
    kind = type(value)
    if isinstance(value, msgspec.Struct):
        target = target_of(kind)
        if target is kind:
            return value
        older = kind if kind in _current else target
        values = {name: getattr(value, name) for name in older.__struct_fields__}
        for name in values.keys() & _nested(_current[older]):
            values[name] = _convert(values[name], target_of)
        return target(**values)
    if isinstance(value, dict):
        return {key: _convert(each, target_of) for key, each in value.items()}
    if kind in (list, tuple):
        return kind(_convert(each, target_of) for each in value)
    return value


@cache
def _added(struct: type[msgspec.Struct]) -> tuple[Field, ...]:
    return tuple(each for each in fields(struct) if each.since > FIRST)


@cache
def _nested(struct: type[msgspec.Struct]) -> tuple[str, ...]:
    """Return the names of the fields that can hold a struct with versioned fields."""
    return tuple(each.name for each in fields(struct) if type_at(each.kind, FIRST) != each.kind)
