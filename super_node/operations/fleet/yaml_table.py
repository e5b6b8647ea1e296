"""Reads a fleet file in YAML as a table: a list of followers, alone or under the key `followers`.

Every scalar stays text, so 0042 and `no` survive. A row has cells only for the keys that its entry has.
The parser's events are read directly, because PyYAML's composer has no limit on depth or size.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

import yaml

from super_node.operations.fleet.sheet_cells import COLUMNS, EXPLICIT_NAMES, SPLIT_COLUMNS
from super_node.raft.settings.files import NOT_UTF_8, decode_text, is_misread, yaml_problem
from super_node.runtime.threads import free_in_steps
from super_node.tables.cells import MAX_COLUMNS, too_large
from super_node.tables.reader import LIMITS, UNREADABLE, Row, Table, TableError

SUFFIXES = (".yaml", ".yml")
LISTS = ("text", "json", "send")  # a list may stand for the lines of these cells
_LOADER: Any = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
_MAX_DEPTH = 6
_NULLS = ("~", "null", "Null", "NULL")
_VERBATIM = ("text", "body", "send")  # spaces and line breaks at their ends count
_IGNORED = re.compile(r"[\W_]")  # in a key
_NAMES = {_IGNORED.sub("", word): column for column, others in COLUMNS.items() for word in (column, *others)}


class _Node(NamedTuple):
    line: int
    value: str | list[_Node] | dict[str, _Node]
    is_inline: bool = False  # in brackets


def parse_yaml_table(content: bytes) -> Table:
    """Return the followers in a YAML file. Raises TableError."""
    text = decode_text(content)
    if is_misread(text):
        raise TableError(NOT_UTF_8)
    if _plain_rows(text) > LIMITS.rows:
        raise too_large(LIMITS.rows, "rows")
    try:
        root = _Composer(yaml.parse(text, _LOADER)).document()
    except yaml.reader.ReaderError as error:
        found = re.search("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f\ufffe\uffff]", text)
        line = text.count("\n", 0, found.start() if found else error.position) + 1
        raise TableError(f"line {line}: has a control character: remove it") from None
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        has_tab = re.match(" *\t", "".join(text.split("\n")[line - 1 : line]))
        problem = "indent with spaces, not tabs" if has_tab else yaml_problem(error)
        raise TableError(f"line {line}: is not valid YAML: {problem}") from None
    others = []
    if isinstance(root.value, dict) and "followers" in root.value:
        others = [key for key in root.value if key != "followers" and not key.startswith("x-")]
        root = root.value["followers"]
    if not isinstance(root.value, list):
        raise TableError(f"line {root.line}: has no list of followers: write `followers:`, then `- name: …`")
    table = _table(root.value, others)
    free_in_steps(root.value)
    return table


def _plain_rows(text: str) -> int:
    """Count the followers of a list in the usual block style, which is many times faster than parsing."""
    first = re.search(r"(?:\A|^followers: *\r?\n)( *- )", text, re.MULTILINE)
    if first is None:
        return 0
    next_key = re.compile(r"\n[^\s#-]").search(text, first.end())
    return text.count(f"\n{first[1]}", first.start(), next_key.start() if next_key else None)


def _table(entries: list[_Node], unknown: list[str]) -> Table:
    known: dict[str, str | None] = {}  # the column of each key
    rows, problems = [], []
    for entry in entries:
        if not isinstance(entry.value, dict):
            problems.append(f"line {entry.line}: write a follower as `- name: …`, with its other keys below")
            continue
        cells: dict[str, str] = {}
        for key, node in entry.value.items():
            if key not in known:
                known[key] = _NAMES.get(_IGNORED.sub("", key.casefold()))
            if (column := known[key]) is None:
                continue
            if (cell := _cell(column, node)) is None:
                fix = "put its value in single quotes" + ", and several on `- ` lines" * (column in LISTS)
                problems.append(f"line {node.line}: {column} must be text: {fix}")
            if column in cells and (
                column not in SPLIT_COLUMNS or (cell and cells[column] not in ("", cell))
            ):
                problems.append(f"line {node.line}: has two keys for {column}: keep one")
            cells[column] = cell or cells.get(column, "")
        rows.append(Row(entry.line, cells))
    if len(known) > MAX_COLUMNS:
        raise too_large(MAX_COLUMNS, "different keys")
    if problems:
        raise TableError(*problems)
    columns = {column: key for key, column in known.items() if column}
    unknown = unknown + [key for key, column in known.items() if not column]
    return Table(columns, unknown, rows, separator=",")  # YAML's decimal mark is the point, as in such a CSV


def _cell(column: str, node: _Node) -> str | None:
    """Return a value as a spreadsheet's cell would have it. Headers may also be a mapping or a list."""
    value = node.value
    if isinstance(value, str):
        return value if column in _VERBATIM else value.strip()
    if column in EXPLICIT_NAMES:
        return UNREADABLE
    if column in (*LISTS, "status") and isinstance(value, list):
        items = [each.value.strip() for each in value if isinstance(each.value, str)]
        if column == "send":
            items = [each.replace("\n", r"\n") for each in items]
        # `text: [OK]` is more likely a text that lacks its quotes.
        is_list = len(items) == len(value) and (column == "status" or not node.is_inline)
        return ("," if column == "status" else "\n").join(items) if is_list else None
    pairs = value.items() if isinstance(value, dict) else [("", each) for each in value]
    if column != "header" or not all(isinstance(each.value, str) for _, each in pairs):
        return None
    return "\n".join(f"{name}{': ' if name else ''}{each.value}" for name, each in pairs)


class _Composer:
    """Builds nodes from events. An alias counts with the size of what it stands for."""

    def __init__(self, events: Iterator[Any]) -> None:
        self._events = events
        self._anchors: dict[str, tuple[_Node, int, int]] = {}
        self._nodes = self._characters = 0

    def document(self) -> _Node:
        roots = [self._node(each, 0) for each in self._events if isinstance(each, yaml.NodeEvent)]
        if len(roots) > 1:
            raise TableError(f"line {roots[1].line}: begins a second document: remove the `---` above it")
        return roots[0] if roots else _Node(1, "")

    def _node(self, event: Any, depth: int) -> _Node:
        line, nodes, characters = event.start_mark.line + 1, self._nodes, self._characters
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise TableError(f"line {line}: has an unknown alias: quote text that begins with *")
            node, nodes, characters = self._anchors[event.anchor]
            self._count(nodes, characters)
            return node
        if event.tag:
            raise TableError(f"line {line}: has a YAML tag: quote text that begins with !")
        if isinstance(event, yaml.ScalarEvent):
            node = _Node(line, "" if not event.style and event.value in _NULLS else event.value)
        elif depth == _MAX_DEPTH:
            raise TableError(f"line {line}: is nested too deeply: a follower's values must be text")
        else:
            items = []
            while not isinstance(item := next(self._events), yaml.CollectionEndEvent):
                items.append(self._node(item, depth + 1))
                if len(items) > LIMITS.rows and isinstance(event, yaml.SequenceStartEvent):
                    raise too_large(LIMITS.rows, "rows")
            value = _mapping(items) if isinstance(event, yaml.MappingStartEvent) else items
            node = _Node(line, value, bool(event.flow_style))
        self._count(1, len(node.value))
        if event.anchor:
            self._anchors[event.anchor] = node, self._nodes - nodes, self._characters - characters
        return node

    def _count(self, nodes: int, characters: int) -> None:
        self._nodes += nodes
        self._characters += characters
        if self._nodes > LIMITS.cells:
            raise too_large(LIMITS.cells, "keys and values")
        if self._characters > LIMITS.unpacked_bytes:
            raise too_large(LIMITS.unpacked_bytes, "characters")


def _mapping(items: list[_Node]) -> dict[str, _Node]:
    mapping: dict[str, _Node] = {}
    for key, value in zip(items[::2], items[1::2], strict=True):
        if not isinstance(key.value, str) or key.value in mapping:
            raise TableError(
                f"line {key.line}: has a key that is repeated or is not text: is a `- ` missing?"
            )
        mapping[key.value] = value
    merged = mapping.pop("<<", _Node(0, []))
    for source in merged.value if isinstance(merged.value, list) else [merged]:
        if not isinstance(source.value, dict):
            raise TableError(f"line {merged.line}: `<<` requires the alias of a mapping")
        mapping = source.value | mapping
    return mapping
