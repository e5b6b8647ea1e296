"""Finds the state machine's gates, and checks that the recorded logs take their old sides.

A gate is a comparison with a rules version, such as `context.rules < Rules.BOOKS`.

    python -m tests.released.logs.gates             print the gates whose old side no log takes
    python -m tests.released.logs.gates --mutate    print the gates that can be removed unnoticed

Both need a new process, because a cached function would hide its gate.
"""

from __future__ import annotations

import ast
import multiprocessing
import operator
import sys
from collections.abc import Callable, Iterator
from functools import cache
from itertools import islice
from pathlib import Path
from types import CodeType
from typing import NamedTuple

import super_node
from super_node.runtime.rules import NEWEST, Rules
from tests.released.logs import recording
from tests.released.logs.replay import differences

PACKAGE = Path(super_node.__file__).parent
FOLDERS = ("ledger", "machine")

# The file, and the first and last line and column of an expression.
Position = tuple[str, int | None, int | None, int | None, int | None]


class Gate(NamedTuple):
    file: str
    line: int
    source: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line}: {self.source}"


def find_gates() -> dict[Position, Gate]:
    """Return the comparisons in which one operand names a feature, as Rules.BOOKS does."""
    gates = {}
    for path in sorted(path for folder in FOLDERS for path in (PACKAGE / folder).rglob("*.py")):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Compare) and _is_gate(node):
                position = (str(path), node.lineno, node.end_lineno, node.col_offset, node.end_col_offset)
                gates[position] = Gate(str(path.relative_to(PACKAGE)), node.lineno, ast.unparse(node))
    return gates


def _is_gate(comparison: ast.Compare) -> bool:
    operands = [ast.unparse(operand) for operand in (comparison.left, *comparison.comparators)]
    names_feature = any("Rules." in operand for operand in operands)
    compares_features = len(operands) == 2 and operands[0].endswith(".since") and "rules" not in operands[1]
    if names_feature:
        return not compares_features
    is_ordering = isinstance(comparison.ops[0], ast.Lt | ast.LtE | ast.Gt | ast.GtE)
    is_bound = any(operand.endswith(("newest_rules", "NEWEST")) for operand in operands)
    return is_ordering and not is_bound and any(operand.endswith("rules") for operand in operands)


@cache
def _position(code: CodeType, offset: int) -> Position:
    return (code.co_filename, *next(islice(code.co_positions(), offset // 2, None)))


def watch_gates(taken: set[Position], removed: Position | None = None) -> None:
    """From now on, add each gate that takes its old side to `taken`. The gate `removed` takes the new side.

    Rules is a subclass of int, so Python asks the feature for the result, whichever operand it is."""

    def watched(compare: Callable[[int, int], bool]) -> Callable[[int, int], bool]:
        def method(feature: int, version: int) -> bool:
            if not isinstance(version, int):
                return NotImplemented
            result = compare(int(feature), int(version))
            new_side = compare(int(feature), NEWEST + 1)
            if result == new_side:
                return result

            caller = sys._getframe(1)
            position = _position(caller.f_code, caller.f_lasti)
            taken.add(position)
            return new_side if position == removed else result

        return method

    for name in ("lt", "le", "gt", "ge", "eq"):
        setattr(Rules, f"__{name}__", watched(getattr(operator, name)))


@cache
def _logs() -> list[recording.Log]:
    return [log for release in recording.releases() for log in recording.load(release).values()]


def _taken_by(number: int) -> set[Position]:
    taken: set[Position] = set()
    watch_gates(taken)
    for difference in differences(_logs()[number]):
        raise AssertionError(f"a log differs even with all gates: {difference}")
    return taken


def _is_noticed(removed: Position, numbers: list[int]) -> bool:
    watch_gates(set(), removed)
    try:
        return any(any(differences(_logs()[number])) for number in numbers)
    except Exception:  # noqa: BLE001  # whatever the mutant raises fails the test too
        return True


def never_taken() -> Iterator[Gate]:
    """Yield the gates whose old side no log takes."""
    taken = set().union(*map(_taken_by, range(len(_logs()))))
    yield from (gate for position, gate in find_gates().items() if position not in taken)


def never_noticed() -> Iterator[Gate]:
    """Yield the gates that can always take their new side without changing the results of any log."""
    numbers = range(len(_logs()))
    with multiprocessing.get_context("fork").Pool(1, maxtasksperchild=1) as pool:
        taken = pool.map(_taken_by, numbers, chunksize=1)
        for position, gate in find_gates().items():
            takers = [number for number in reversed(numbers) if position in taken[number]]
            if not pool.apply(_is_noticed, (position, takers)):
                yield gate


if __name__ == "__main__":
    for gate in never_noticed() if sys.argv[1:] == ["--mutate"] else never_taken():
        print(gate, flush=True)
