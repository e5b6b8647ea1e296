"""Reduces a command's output and files to what a program relies on. Prose is left out.

The fields after a step's ` | ` select from standard output:

    plan.pool              a value in JSON
    owners:owner,amount    these values of each item of a list in JSON
    csv:8                  the first 8 columns of CSV, because a release may append columns
    text                   all lines
"""

from __future__ import annotations

import csv
import hashlib
import json
from collections.abc import Iterator
from typing import Any
from xml.etree import ElementTree

import yaml

Result = dict[str, Any]


def select_fields(output: str, fields: list[str]) -> Result:
    """Return the value of each field."""
    result: Result = {}
    for field in fields:
        path, _, columns = field.partition(":")
        if path == "text":
            result[path] = output.splitlines()
        elif path == "csv":
            result[path] = [",".join(row[: int(columns)]) for row in csv.reader(output.splitlines())]
        elif columns:
            result[path] = [_row(each, columns.split(",")) for each in _value(json.loads(output), path)]
        else:
            result[path] = _value(json.loads(output), path)
    return result


def _value(tree: Any, path: str) -> Any:
    for key in path.split("."):
        tree = tree.get(key) if tree else None
    return tree


def _row(item: Any, columns: list[str]) -> str:
    """Return the columns that are set."""
    values = {each: _value(item, each) for each in columns}
    is_set = {each: value is not False and value not in (None, "", []) for each, value in values.items()}
    return " ".join(f"{each}={value!r}" for each, value in values.items() if is_set[each])


def describe_file(name: str, content: bytes) -> list[str] | str:
    """Return a payment file or a sheet so that any changed byte shows. Other files need only exist."""
    if name.endswith(".csv"):
        return content.decode().split("\n")
    if not name.endswith(".xml"):
        return "written"
    root = ElementTree.fromstring(content)
    parts = (
        each for tag in ("ReqdExctnDt", "DbtrAcct", "CdtTrfTxInf") for each in root.iterfind(f".//{{*}}{tag}")
    )
    lines = [" ".join(" ".join(each.itertext()).split()) for each in parts]
    return [*lines, f"sha256 {hashlib.sha256(content).hexdigest()[:16]}"]


def differences(recorded: dict[str, Result], current: dict[str, Result]) -> Iterator[str]:
    """Describe each value that differs. None stands for a missing value or file.

    If a step has another exit code, its other values are not compared."""
    for label, now in current.items():
        then = recorded[label]
        keys = ["exit"] if now["exit"] != then["exit"] else [*(then | now)]
        for key in keys:
            if now.get(key) != then.get(key):
                yield f"{label}: {key} is {now.get(key)}, was {then.get(key)}"


def as_yaml(results: dict[str, Result]) -> str:
    """Return results as a recording has them."""
    return yaml.safe_dump(results, sort_keys=False, allow_unicode=True, width=1000)
