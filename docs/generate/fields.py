"""Reads the descriptions of fields from web/openapi.json and fields.yaml into one form.

Fields are keyed by path: `check.url` is a field of the object `check`, and `away[].from` is a field of each
object in the array `away`.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias

import yaml

from docs.generate.markdown import code, listed, sentence, table
from super_node.runtime.program import PACKAGE

Tree: TypeAlias = dict[str, Any]

OPENAPI: Tree = json.loads((PACKAGE / "web/openapi.json").read_text(encoding="utf-8"))
YAML_LOADER = yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader
DATA: Tree = yaml.load(Path(__file__).with_name("fields.yaml").read_bytes(), YAML_LOADER)


class Field(NamedTuple):
    """One documented field.

    types: names of types, and literal values in backticks. schema: the named schema of openapi.json that
    describes the field's own fields, if there is one."""

    types: tuple[str, ...]
    description: str
    schema: str = ""


Fields: TypeAlias = dict[str, Field]


def resolved(part: Tree) -> Tree:
    """Return a part of openapi.json with its $ref replaced by the target. Its own keys take precedence."""
    if "$ref" not in part:
        return part
    _, _, kind, name = part["$ref"].split("/")
    return {**OPENAPI["components"][kind][name], **part}


def types_of(schema: Tree) -> tuple[str, ...]:
    if values := schema.get("enum") or ("const" in schema and [schema["const"]]):
        return tuple("null" if value is None else code(value) for value in values)
    kinds = schema.get("type", "any")
    return (kinds,) if isinstance(kinds, str) else tuple(kinds)


def of_schema(schema: Tree, prefix: str = "") -> Fields:
    """Return the fields of a JSON Schema for an object, or for an array of objects."""
    schema, found = resolved(schema), {}
    for name, part in resolved(schema.get("items", schema)).get("properties", {}).items():
        part, path = resolved(part), prefix + name
        inner = of_schema(part, path + ("[]." if "items" in part else "."))
        reference = part.get("$ref") or part.get("items", {}).get("$ref", "")
        found[path] = Field(types_of(part), part["description"], reference.split("/")[-1] if inner else "")
        found |= inner
    return found


def of_entry(entry: Tree) -> Fields:
    """Return the fields of an entry of fields.yaml. That file's header explains the notation."""
    like, found = _named(entry["like"]) if "like" in entry else {}, {}
    for path, text in entry.get("fields", {}).items():
        if text is None:
            found[path] = like[path]
            found |= {each: like[each] for each in like if is_inside(each, path)}
            continue
        types, _, description = text.removeprefix("(").partition(")")
        found[path] = Field(tuple(re.split(", | or ", types)), description.strip() or like[path].description)
    return found


def _named(name: str) -> Fields:
    schemas = OPENAPI["components"]["schemas"]
    return of_schema(schemas[name]) if name in schemas else of_entry(DATA["shared"][name])


def is_inside(path: str, parent: str) -> bool:
    return path.startswith((f"{parent}.", f"{parent}[]."))


def field_table(fields: Fields) -> str:
    rows = ((code(path), listed(each.types), sentence(each.description)) for path, each in fields.items())
    return table(("Field", "Type", "Description"), rows)
