"""New code reads old data, and old code reads new data or names what it lacks."""

from __future__ import annotations

import enum
from dataclasses import field, make_dataclass
from datetime import datetime
from typing import Literal
from uuid import UUID, uuid4

import pytest

from super_node.raft.values.typed import Types, UnreadableError
from tests.raft.adapter.test_typed import sent

OldMode = enum.Flag("Mode", "READ")
OldTake = make_dataclass("Take", [("mode", OldMode), ("kind", Literal["a"])], module="old")
OLD = Types(OldTake, None, None)

Mode = enum.Flag("Mode", "READ WRITE")
Urgency = enum.Enum("Urgency", "LOW HIGH")
Take = make_dataclass(
    "Take",
    [
        ("mode", Mode),
        ("kind", Literal["a", "b"]),
        ("urgency", Urgency, Urgency.LOW),
        ("style", Literal["short", "long"], "short"),
        ("notes", list[str], field(default_factory=list)),
    ],
)
Release = make_dataclass("Release", [("holder", str, "")])
Ask = make_dataclass("Ask", [("holder", str)])
NEW = Types(Release | Take, Ask, None)


def test_the_names_are_those_of_the_commands_and_the_state() -> None:
    names = {"Take", "Take.mode", "Take.kind", "Take.kind='a'", "Mode", "Mode.READ"}
    assert OLD.names == Types(None, Ask, list[OldTake], [Release]).names == names
    assert OLD.names < NEW.names


def test_new_code_reads_old_data() -> None:
    data = sent(OLD, OldTake(OldMode.READ, "a"))
    assert NEW.rebuild(data) == NEW.check_call(data, "command", OLD.names) == Take(Mode.READ, "a")
    assert NEW.rebuild(data).notes is not NEW.rebuild(data).notes


def test_new_fields_at_their_default_need_no_upgrade() -> None:
    data = sent(NEW, Take(Mode.READ, "a"))
    assert OLD.check_call(data, "command", OLD.names) == OldTake(OldMode.READ, "a")
    assert NEW.check_call(data, "command", OLD.names) == Take(Mode.READ, "a")


@pytest.mark.parametrize(
    ("command", "missing"),
    [
        (Release(), "Release"),
        (Take(Mode.WRITE, "a"), "Mode.WRITE"),
        (Take(Mode.READ, "b"), "'b'"),
        (Take(Mode.READ, "a", Urgency.HIGH), "Take.urgency"),
        (Take(Mode.READ, "a", notes=["n"]), "Take.notes"),
    ],
)
def test_a_new_name_is_refused_until_the_cluster_has_it(command: object, missing: str) -> None:
    data = sent(NEW, command)
    with pytest.raises(UnreadableError, match=missing):
        OLD.check_call(data, "command")
    with pytest.raises(UnreadableError, match=missing):
        NEW.check_call(data, "command", OLD.names)
    assert NEW.check_call(data, "command", NEW.names) == command


def test_a_new_flag_is_also_refused_as_a_number() -> None:
    with pytest.raises(UnreadableError, match=r"Mode\.WRITE"):
        NEW.check_call({"$": "Take", "kind": "a", "mode": {"$": "Mode", "v": [2]}}, "command", OLD.names)


def test_stored_fields_outside_the_names_are_ignored() -> None:
    data = NEW.flatten(Take(Mode.READ, "a", Urgency.HIGH), "state")
    assert OLD.rebuild(data) == OldTake(OldMode.READ, "a")
    assert NEW.rebuild(data, OLD.names) == Take(Mode.READ, "a")
    assert NEW.rebuild(NEW.flatten(Release("x"), "state"), OLD.names) == Release("x")


def test_a_changed_default_does_not_change_a_logged_command() -> None:
    later = Types(make_dataclass("Release", [("holder", str, "anyone")]), None, None)
    assert later.rebuild(sent(NEW, Release())).holder == ""


def test_an_added_field_needs_a_constant_default() -> None:
    fields = [
        ("holder", str),
        ("id", UUID, field(default_factory=uuid4)),
        ("at", datetime, field(default_factory=datetime.now)),
        ("notes", list[str], field(default_factory=list)),
        ("count", int, 0),
    ]
    types = Types(make_dataclass("Release", fields) | OldTake, Ask, None)
    added = types.fields_without_default(frozenset(["Release", "Ask"]))
    assert added == ["Release.at", "Release.holder", "Release.id"]
    assert types.fields_without_default(types.names) == []
    with pytest.raises(UnreadableError, match=r"Release\.at"):
        types.check_call({"$": "Release", "holder": "x"}, "command")
