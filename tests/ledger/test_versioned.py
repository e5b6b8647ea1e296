"""A field that a new rules version adds changes nothing that older versions store or answer."""

from __future__ import annotations

import inspect
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Annotated, Any

import msgspec
import pytest

from super_node.ledger.enrollment.followers import FollowerRow
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.why import Why
from super_node.ledger.notification.notices import Notice
from super_node.ledger.outbox import DayRow
from super_node.ledger.points.claims import PayoutRow
from super_node.ledger.state import InvariantError
from super_node.ledger.versioned import downgrade, fields, rules_needed, type_at, upgrade
from super_node.ledger.views.follower_replies import FollowerStatus
from super_node.runtime.rules import FIRST, NEWEST, Rules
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


def test_replies_have_each_field_of_a_followers_row() -> None:
    assert set(FollowerRow.__struct_fields__) <= set(FollowerStatus.__struct_fields__)


SCRIPT = """
import sys
from tests.support.documents import reward_document
from super_node.restore.from_mongodb.reading import _row
from super_node.ledger.enrollment.followers import FollowerRow
from super_node.machine.machine import Machine
from super_node.runtime.rules import Rules
from tests.machine.machine_support import Driver
from tests.released.formats import problems
from tests.support.policy import members_json, policy_json

run, released = Driver(), int(sys.argv[1])
run("~TERM", 1, policy_json(), members_json("node-1"))
run("FOLLOWER", "JOIN", "alice", "1.0")
for rules in range(1, released + 1):
    run("~RULES", rules)
    if rules >= Rules.PAYOUT_RECORDS:
        print(run("REWARD", "START", f"p{rules}", 1, "all", "run"), run("REWARD", "PAYOUT", f"p{rules}", 0))
    if rules >= Rules.HEALTH_CHECKS:
        print(run("FOLLOWER", "CHECK", "alice", "tcp://host:1"), run("NOTICE", "LIST", 0))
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


def output(directory: Path) -> str:
    """Run SCRIPT with the package in this directory in place of the project's."""
    command, environment = [sys.executable, "-c", SCRIPT, str(NEWEST)], {"PYTHONPATH": str(ROOT)}
    return subprocess.check_output(command, cwd=directory, env=os.environ | environment, text=True)


def add_fields(directory: Path, *structs: type) -> None:
    """Follow "Add a follower field" of the page of recipes for each struct, in a copy of the package."""
    shutil.copytree(
        ROOT / "super_node", directory / "super_node", ignore=shutil.ignore_patterns("__pycache__")
    )
    rules = directory / "super_node/runtime/rules.py"
    rules.write_text(rules.read_text().replace("    FIRST = 1", f"    NEW = {NEWEST + 1}\n    FIRST = 1"))
    imports = (
        "from typing import Annotated\nfrom super_node.ledger.field_types import Long\n"
        "from super_node.runtime.rules import Rules\n"
    )
    queries = directory / "super_node/ledger/views/queries.py"
    queries.write_text(
        queries.read_text().replace("spam=follower.spam,", "spam=follower.spam, region=follower.region,")
    )
    for struct in (*structs, FollowerStatus):
        file, source = directory / f"{struct.__module__.replace('.', '/')}.py", inspect.getsource(struct)
        changed = f"{imports}{source}    region: Annotated[Long, Rules.NEW] = 0\n"
        file.write_text(file.read_text().replace(source, changed))


@pytest.mark.proof
def test_a_new_field_leaves_older_versions_alone(tmp_path: Path) -> None:
    add_fields(tmp_path, FollowerRow, Check, PayoutRow, Notice, DayRow)
    assert output(tmp_path) == output(ROOT) + "added\n"


@pytest.mark.proof
def test_a_field_that_would_change_packed_bytes_is_reported(tmp_path: Path) -> None:
    add_fields(tmp_path, FollowerRow, Why)
    assert "'Why is packed" in output(tmp_path)
