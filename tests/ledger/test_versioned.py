"""A field that a new rules version adds changes nothing that older versions store or answer."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Annotated, Any

import msgspec
import pytest

from ledger.state import InvariantError
from ledger.versioned import downgrade, fields, rules_needed, type_at, upgrade
from runtime.rules import FIRST, NEWEST, Rules
from tests.support.cluster import ROOT


class Part(msgspec.Struct, frozen=True):
    name: str = msgspec.field(name="n")
    size: Annotated[int, msgspec.Meta(ge=0), Rules.PIECES] = 0


class Row(msgspec.Struct, array_like=True, tag="row", kw_only=True):
    first: int
    notes: Annotated[list[str], Rules.NOTICES] = []
    parts: tuple[Part, ...] = ()
    last: Part | None


class Plain(msgspec.Struct, array_like=True, tag="plain"):
    number: int


TABLE = dict[str, Row | Plain]


def table(size: int = 0, notes: tuple[str, ...] = ()) -> dict[str, Row | Plain]:
    return {"a": Row(first=1, notes=list(notes), parts=(Part("p", size),), last=Part("q")), "b": Plain(2)}


@pytest.mark.parametrize(
    ("value", "rules", "stored"),
    [
        (table(), FIRST, ["row", 1, [{"n": "p"}], {"n": "q"}]),
        (table(3), Rules.PIECES, ["row", 1, [{"n": "p", "size": 3}], {"n": "q", "size": 0}]),
        (table(3, ("x",)), Rules.NOTICES, ["row", 1, ["x"], [{"n": "p", "size": 3}], {"n": "q", "size": 0}]),
    ],
)
def test_each_version_stores_its_own_fields_and_loads_them_again(value: Any, rules: int, stored: Any) -> None:
    assert rules_needed(value) == rules
    encoded = msgspec.msgpack.encode(downgrade(value, rules))
    assert msgspec.msgpack.decode(encoded) == {"a": stored, "b": ["plain", 2]}
    assert upgrade(msgspec.msgpack.decode(encoded, type=type_at(TABLE, rules))) == value


@pytest.mark.parametrize("value", [table(size=1), table(notes=("x",))])
def test_a_field_that_is_set_too_early_is_not_dropped_silently(value: Any) -> None:
    with pytest.raises(InvariantError):
        downgrade(value, Rules.PIECES - 1)


def test_an_older_type_keeps_its_constraints() -> None:
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert(["row", 1, [], {"n": "q", "size": -1}], type_at(Row, Rules.PIECES))


def test_a_versioned_field_needs_a_default() -> None:
    with pytest.raises(TypeError):
        fields(msgspec.defstruct("Wrong", [("field", Annotated[int, Rules.PIECES])]))


SCRIPT = """
import sys
from database.documents import reward_document
from database.later import _row
from ledger.followers import FollowerRow
from machine.machine import Machine
from tests.machine.machine_support import Driver
from tests.released.formats import problems
from tests.support.policy import members_json, policy_json

run, released = Driver(), int(sys.argv[1])
run("~TERM", 1, policy_json(), members_json("node-1"))
run("FOLLOWER", "JOIN", "alice", "1.0")
for rules in range(1, released + 1):
    run("~RULES", rules)
    run.machine.become(Machine.load("test", run.machine.dump()))
    print(b"".join(run.machine.dump()).hex(), run("FOLLOWER", "INFO", "alice"))
print(problems())

if run.machine.newest_rules > released:
    document = reward_document(run.machine.ledger.known("alice"))
    assert type(document.pop("region")).__name__ == "Int64"
    assert _row(FollowerRow, document).region == 0
    run("~RULES", released + 1)
    run.machine.ledger.known("alice").region = 7
    run.machine.become(Machine.load("test", run.machine.dump()))
    assert run("FOLLOWER", "INFO", "alice")["region"] == 7
    assert _row(FollowerRow, reward_document(run.machine.ledger.known("alice"))).region == 7
    print("added")
"""


def test_a_follower_field_takes_one_line_and_leaves_older_versions_alone(tmp_path: Path) -> None:
    """Follows "Add a follower field" of the architecture page in a copy of two packages."""
    field = "    region: Annotated[Long, Rules.EXAMPLE] = 0\n"
    imports = "from typing import Annotated\nfrom runtime.rules import Rules\n"
    for package in ("ledger", "runtime"):
        shutil.copytree(ROOT / package, tmp_path / package, ignore=shutil.ignore_patterns("__pycache__"))
    for file, before, added in (
        ("runtime/rules.py", "    FIRST = 1", f"    EXAMPLE = {NEWEST + 1}\n"),
        ("ledger/followers.py", "    earned: Long", field),
        ("ledger/followers.py", "import msgspec\n", imports),
    ):
        (tmp_path / file).write_text((tmp_path / file).read_text().replace(before, added + before, 1))

    def output(directory: Path) -> str:
        command, environment = [sys.executable, "-c", SCRIPT, str(NEWEST)], {"PYTHONPATH": str(ROOT)}
        return subprocess.check_output(command, cwd=directory, env=os.environ | environment, text=True)

    assert output(tmp_path) == output(ROOT) + "added\n"
