"""This checkout offers what the latest release offers, except for the breaks in deliberate.txt."""

from __future__ import annotations

import time
from pathlib import Path

import pytest
import yaml

from tests.released.deliberate import listed_breaks, problems
from tests.released.surface import FILE, Tree, lost, surface


@pytest.mark.process
@pytest.mark.stand_in
def test_nothing_is_gone_that_programs_use(tmp_path: Path) -> None:
    before = yaml.safe_load(FILE.read_text(encoding="utf-8"))
    listed = listed_breaks()
    until = time.monotonic() + 30

    def enough(found: Tree) -> bool:
        awaited = {name: before[name] for name in ("events", "http", "mongodb")}
        missing = [f"surface/{difference}" for difference in lost(awaited, found)]
        has_come = all(any(text in difference for text in listed) for difference in missing)
        return has_come or time.monotonic() > until

    gone = problems("surface/", [*lost(before, surface(tmp_path, enough))], listed)
    assert not gone, "\n".join(gone)


def test_what_is_gone_or_means_something_else_is_named_and_what_is_new_is_not() -> None:
    before = {
        "GET a": "text",
        "RAFT LEADER": ["number", {"host": "text"}],
        "INFO": {"role": "text"},
        "a": None,
    }
    assert [*lost(before, before | {"new": "text", "a": 1, "INFO": {"role": "text", "new": "text"}})] == []
    assert [*lost(before, before | {"GET a": "number"})] == ["GET a: was text, is number"]
    assert [*lost(before, before | {"INFO": {"new": "text"}})] == ["INFO › role: gone"]
    assert [*lost(before, before | {"RAFT LEADER": ["number", {"new": "text"}]})] == [
        "RAFT LEADER › host: gone"
    ]
    assert [*lost(before, {name: each for name, each in before.items() if name != "a"})] == ["a: gone"]


def test_a_command_may_gain_only_optional_arguments() -> None:
    assert not [*lost("arity 4 readonly", "arity -4 readonly")]
    for now in ("arity 5 readonly", "arity -5 readonly", "arity -4 write"):
        assert [*lost("arity 4 readonly", now)]
    assert [*lost("arity -4 readonly", "arity 4 readonly")]


def test_each_item_of_a_list_keeps_its_fields() -> None:
    assert not [*lost([{"a": "text"}], [{"a": "text"}, {"a": None}])]
    assert [*lost([{"a": "text"}], [{"a": "text"}, {"b": "text"}])] == ["a: gone"]
