"""Unsupported types, wrong values and malformed data are refused with their path."""

from __future__ import annotations

import enum
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import InitVar, dataclass, field, make_dataclass
from datetime import datetime, tzinfo
from importlib.resources import files
from pathlib import Path
from typing import Annotated, Any
from zoneinfo import ZoneInfo

import msgspec
import pytest

from super_node.raft import StateMachine
from super_node.raft.values import plain
from super_node.raft.values.codec import COMMAND, QUESTION, Codec
from super_node.raft.values.typed import Types, UnreadableError
from tests.raft.adapter.test_typed import LIMIT, TYPES, Color, Mode, Seat, Take, Tree, restored, sent

type Nested = int | list[Nested] | list[Nested | None]


@dataclass
class Renew(Take):
    pass


@dataclass(eq=False)
class Ticket:
    number: int = field(init=False)


def deep(wrap: Callable[[Any], object], levels: int, value: object = 0) -> Any:
    for _ in range(levels):
        value = wrap(value)
    return value


@pytest.mark.parametrize(
    "hint",
    [
        Path,
        deque[int],
        defaultdict[str, int],
        list[complex] | None,
        Callable[[], int],
        "Missing",
        "int.missing",
        InitVar[int],
        Annotated[str, msgspec.Meta(gt=0)],
        Annotated[int | None, msgspec.Meta(gt=0)],
    ],
)
def test_an_unsupported_type_is_refused_unless_only_results_have_it(hint: object) -> None:
    job = make_dataclass("Job", [("target", hint)])
    for arguments in ((job, None, None), (None, job, None), (None, None, list[job])):
        with pytest.raises(TypeError, match="Job"):
            Types(*arguments)
    assert Types(None, None, None, [job | Take]).flatten(Take("x"), "result")


def test_names_must_be_distinct_and_not_reserved() -> None:
    for other in (make_dataclass("Take", []), enum.Enum("Take", "A"), msgspec.defstruct("B", [], tag="Take")):
        with pytest.raises(TypeError, match="'Take'"):
            Types(Take, None, other)
    with pytest.raises(TypeError, match="reserved"):
        Types(msgspec.defstruct("A", [], tag=":tuple"), None, None)
    for key in ("$", "?a"):
        with pytest.raises(TypeError, match="reserved"):
            Types(msgspec.defstruct("A", ["a"], rename={"a": key}), None, None)


def test_a_wrong_call_names_the_path_and_the_expected_type() -> None:
    types = Types(Take | dict[str, list[Take]], Annotated[int, msgspec.Meta(gt=0)], None)
    with pytest.raises(TypeError, match=r"^command\.seconds must be int, got str '30'$"):
        sent(types, Take("x", "30"))
    with pytest.raises(TypeError, match=r"^command\['a'\]\[1\] must be Take, got None$"):
        sent(types, {"a": [Take("x"), None]})
    with pytest.raises(TypeError, match="undeclared subclass of Take"):
        sent(types, Renew("x"))
    with pytest.raises(ValueError, match=r"^question"):
        types.flatten_call(0, "question", LIMIT)
    with pytest.raises(UnreadableError, match=r"^question"):
        types.check_call(0, "question")


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        (Path(), "PosixPath"),
        (defaultdict(int), "defaultdict"),
        (Renew("x"), "does not declare"),
        (enum.Enum("Color", "RED").RED, "does not declare"),
        (datetime(2026, 1, 1, tzinfo=tzinfo()), "tzinfo"),
        (Ticket(), "not set"),
        ({Ticket()}, "mutable"),
        ({Ticket(): 1}, "mutable"),
        ({(float("nan"),): number for number in range(2)}, "NaN"),
    ],
)
def test_a_value_that_cannot_be_stored_is_refused(value: object, problem: str) -> None:
    with pytest.raises(TypeError, match=rf"^result\['a'\]\[0\]\.row.*{problem}"):
        Types(Seat, Color, Take | Ticket).flatten({"a": [Seat(row=value)]}, "result")


def test_a_value_that_contains_itself_is_refused() -> None:
    tree = Tree([])
    tree.children += [tree, tree]
    types = Types(Tree, None, Tree)
    with pytest.raises(TypeError, match="contains itself"):
        sent(types, tree)
    with pytest.raises(TypeError, match="contains itself"):
        restored(tree, types)


@pytest.mark.parametrize("wrap", [lambda v: [v], lambda v: (v,), lambda v: {(): v}, lambda v: Seat(row=v)])
def test_whatever_is_not_too_deep_can_be_read(wrap: Callable[[Any], object]) -> None:
    with pytest.raises(TypeError, match="nested"):
        for levels in range(45, 102):
            value = deep(wrap, levels)
            assert TYPES.check_call(sent(TYPES, value), "command") == restored(value) == value


def test_the_work_for_a_call_is_bounded() -> None:
    types = Types(Nested, None, None)
    doubled = deep(lambda value: [value, value], 60)
    with pytest.raises(plain.TooLargeError):
        types.flatten_call(doubled, "command", 10_000)
    with pytest.raises(plain.TooLargeError):
        types.flatten(doubled, "result", max_bytes=10_000)
    with pytest.raises(plain.TooLargeError):
        TYPES.flatten_call("x" * 11, "command", 10)
    with pytest.raises(UnreadableError, match="must be"):  # both options of the union fit at each level
        types.check_call(deep(lambda value: [value], 99, "x"), "command")


@pytest.mark.parametrize(
    "data",
    [
        {"$": 1},
        {"$": "Unknown"},
        {"$": "Take"},
        {"$": "Take", "holder": {"$": ":uuid", "v": b""}},
        {"$": "Color", "v": "GREEN"},
        {"$": "Color", "v": ["RED"]},
        {"$": "Mode", "v": "READ"},
        {"$": "Mode", "v": [None]},
        {"$": ":tuple", "v": "ab"},
        {"$": ":set", "v": [[]]},
        {"$": ":dict", "v": {"a": 1}},
        {"$": ":dict", "v": {b"\xc1": 1}},
        {"$": ":dict", "v": {b"\x90": 1}},
        {"$": ":bytearray", "v": 2**40},
        {"$": ":decimal", "v": "ten"},
        {"$": ":date"},
        {"$": ":time", "v": ["12:00", 2, None]},
        {"$": ":datetime", "v": ["2026-01-31", 0, "No/Where"]},
        {"$": ":timedelta", "v": [2**63, 0, 0]},
        {(1,): 2},
        [datetime.min],
        deep(lambda value: [value], 5000),
    ],
)
def test_malformed_data_is_unreadable(data: object) -> None:
    with pytest.raises(UnreadableError):
        TYPES.rebuild(data)
    with pytest.raises(UnreadableError):
        TYPES.check_call(data, "command")


def test_undeclared_bits_of_a_flag_are_stored_but_refused_in_a_call() -> None:
    assert restored(Mode(17)) is Mode(17)
    with pytest.raises(UnreadableError, match="Mode"):
        TYPES.check_call(sent(TYPES, Mode(17)), "command")


@pytest.mark.parametrize("define", [make_dataclass, msgspec.defstruct])
def test_a_failing_post_init_refuses_a_call_but_not_stored_data(define: Any) -> None:
    stock = define("Stock", [("count", int)], namespace={"__post_init__": lambda self: 1 / self.count})
    types = Types(stock, None, stock)
    value = stock(1)
    value.count = 0
    assert restored(value, types) == value
    with pytest.raises(UnreadableError, match=r"Stock\.__post_init__ raised ZeroDivisionError"):
        types.check_call(sent(types, value), "command")


@dataclass
class Positive:
    number: int

    def __post_init__(self) -> None:
        if self.number <= 0:
            raise ValueError("not positive")


class Lenient(StateMachine[Mode | Positive | datetime | list[Any], Mode | Color, None]):
    pass


def changed_later() -> Positive:
    value = Positive(1)
    value.number = 0
    return value


def in_unknown_zone() -> datetime:
    with files("tzdata.zoneinfo").joinpath("UTC").open("rb") as file:
        return datetime(2027, 1, 1, tzinfo=ZoneInfo.from_file(file, key="Own/Zone"))


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (Mode(64), "bits that no member has"),
        (changed_later(), "not positive"),
        (in_unknown_zone(), "Own/Zone"),
        ([Color.RED], "Color is in neither"),
    ],
)
def test_a_command_that_the_leader_would_refuse_fails_at_the_call(command: object, cause: str) -> None:
    with pytest.raises(TypeError, match=cause):
        Codec(Lenient).encode_call(command, COMMAND, LIMIT)


def test_a_question_is_refused_only_if_its_node_would_refuse_it() -> None:
    codec = Codec(Lenient)
    assert not codec.problem_with(codec.encode_call(Color.RED, QUESTION, LIMIT), QUESTION)
    assert codec.decode(codec.encode_call(Mode(64), QUESTION, LIMIT, is_local=True)) == 64
    with pytest.raises(TypeError, match="bits that no member has"):
        codec.encode_call(Mode(64), QUESTION, LIMIT)
