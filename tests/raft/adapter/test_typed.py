"""Typed values come back exactly as they were, in a format that never changes."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal, localcontext
from typing import Annotated, Any, Final, Literal, NamedTuple, NewType, NotRequired, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.raft.values import plain, plain_state
from super_node.raft.values.state_hash import hash_state
from super_node.raft.values.typed import Types

LIMIT = 1 << 20
BERLIN = ZoneInfo("Europe/Berlin")


class Color(enum.Enum):
    RED = 1
    BLUE = "b"


class Level(enum.IntEnum):
    LOW = 1


class Size(enum.StrEnum):
    BIG = "big"


class Mode(enum.IntFlag):
    WRITE = 1
    READ = 2
    OTHERS = 12


@dataclass
class Take:
    holder: str
    seconds: int = 30


@dataclass(frozen=True, slots=True, kw_only=True)
class Seat:
    row: Any


class Point(NamedTuple):
    y: Any
    x: int = 0


class Order(msgspec.Struct, tag="order", rename="camel"):
    unit_price: Any
    notes: list[str] = []
    label: str = msgspec.field(default="", name="title")


@dataclass
class Box[T]:
    item: T


@dataclass
class IntBox(Box[int]):
    doubled: Final[int] = field(init=False, default=0)


@dataclass
class Tree:
    children: list[Tree]


class Options(TypedDict):
    depth: int
    more: NotRequired[Options]


type Json = int | list[Json] | dict[str, Json]
type Pair[T] = tuple[T, T]
UserId = NewType("UserId", int)

TYPES = Types(Any, None, Take | Seat | Point | Order | Color | Level | Size | Mode)

ZONES = st.sampled_from(
    [None, UTC, BERLIN, timezone(timedelta(hours=-5), "EST"), timezone(timedelta(microseconds=1))]
)
LEAVES = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(2**70), 2**70),
    st.floats(allow_nan=False),
    st.sampled_from(["$", "v", "?a", ":tuple", "é", b"", *Color, *Level, *Size]),
    st.sampled_from([0, 1, 2, 3, 12, 13]).map(Mode),
    st.decimals(allow_nan=False),
    st.uuids(),
    st.dates(),
    st.times(timezones=ZONES),
    st.datetimes(timezones=ZONES),
    st.timedeltas(),
)
KEYS = st.recursive(
    LEAVES,
    lambda keys: (
        st.tuples(keys, keys)
        | st.builds(Seat, row=keys)
        | st.builds(Point, keys)
        | st.frozensets(keys, max_size=1)
    ),
    max_leaves=3,
)
VALUES = st.recursive(
    KEYS | st.binary(max_size=2).map(bytearray) | st.sampled_from(["NaN", "-sNaN7"]).map(Decimal),
    lambda values: st.one_of(
        st.lists(values, max_size=3),
        st.tuples(values),
        st.sets(KEYS, max_size=1),  # the repr of a larger set depends on its history
        st.dictionaries(KEYS, values, max_size=3),
        st.builds(Order, values),
    ),
    max_leaves=6,
)


def stored(state: object, types: Types = TYPES) -> bytes:
    return plain_state.encode(types.flatten(state, "state", keeps_shared=True), "state")


def restored(state: object, types: Types = TYPES) -> Any:
    *shared, data = plain_state.decode(stored(state, types))
    return types.rebuild(data, shared=shared)


def digest(state: object) -> bytes:
    *shared, data = plain_state.decode(stored(state))
    return hash_state(data, map(id, shared))


def sent(types: Types, command: object) -> Any:
    return plain.decode(plain.encode(types.flatten_call(command, "command", LIMIT, is_local=True), "command"))


@given(VALUES)
def test_a_value_comes_back_exactly(value: Any) -> None:
    assert repr(restored(value)) == repr(value)
    assert repr(TYPES.rebuild(sent(TYPES, value))) == repr(value)
    assert repr(TYPES.check_call(sent(TYPES, value), "command", TYPES.names)) == repr(value)


@pytest.mark.parametrize(
    ("value", "data"),
    [
        ([None, True, 1, 1.5, "a", b"b", {1: {}}], [None, True, 1, 1.5, "a", b"b", {1: {}}]),
        (Take("x"), {"$": "Take", "holder": "x", "seconds": 30}),
        (Point(1), {"$": "Point", "x": 0, "y": 1}),
        (Order(1), {"$": "order", "notes": [], "title": "", "unitPrice": 1}),
        (Color.BLUE, {"$": "Color", "v": "BLUE"}),
        (Mode(11), {"$": "Mode", "v": ["READ", "WRITE", 8]}),
        (Mode(0), {"$": "Mode", "v": []}),
        ((1, 2), {"$": ":tuple", "v": [1, 2]}),
        ({"b", "aa", "a", 300}, {"$": ":set", "v": ["a", "b", "aa", 300]}),
        (frozenset([2, 1]), {"$": ":frozenset", "v": [1, 2]}),
        ({"$": 1}, {"$": ":dict", "v": {b"\xa1$": 1}}),
        ({(1,): 2}, {"$": ":dict", "v": {b"\x82\xa1$\xa6:tuple\xa1v\x91\x01": 2}}),
        (bytearray(b"ab"), {"$": ":bytearray", "v": b"ab"}),
        (Decimal("1.10"), {"$": ":decimal", "v": "1.10"}),
        (Decimal("1e9"), {"$": ":decimal", "v": "1E+9"}),
        (UUID(int=1), {"$": ":uuid", "v": bytes(15) + b"\x01"}),
        (date(2026, 1, 31), {"$": ":date", "v": "2026-01-31"}),
        (time(12, 30), {"$": ":time", "v": ["12:30:00", 0, None]}),
        (
            time(1, tzinfo=timezone(timedelta(seconds=1), "X")),
            {"$": ":time", "v": ["01:00:00", 0, [10**6, "X"]]},
        ),
        (datetime(2026, 1, 31, tzinfo=UTC), {"$": ":datetime", "v": ["2026-01-31T00:00:00", 0, [0]]}),
        (
            datetime(2026, 10, 25, 2, 30, 0, 5, BERLIN, fold=1),
            {"$": ":datetime", "v": ["2026-10-25T02:30:00.000005", 1, "Europe/Berlin"]},
        ),
        (timedelta(seconds=-1), {"$": ":timedelta", "v": [-1, 86399, 0]}),
    ],
)
def test_the_format_never_changes(value: object, data: object) -> None:
    with localcontext(capitals=0):
        assert repr(TYPES.flatten(value, "value")) == repr(data)
    assert TYPES.rebuild(data) == value


def test_a_call_marks_the_fields_that_have_their_default() -> None:
    assert sent(TYPES, Take("x")) == {"$": "Take", "holder": "x", "?seconds": 30}
    assert sent(TYPES, Take("x", 5)) == {"$": "Take", "holder": "x", "seconds": 5}
    assert sent(TYPES, Order(1)) == {"$": "order", "?notes": [], "?title": "", "unitPrice": 1}


@pytest.mark.parametrize(
    ("hint", "right", "wrong"),
    [
        (None, None, 0),
        (int, 1, True),
        (float, 1, "1"),
        (date, date.min, datetime.min),
        (UserId, 1, 1.0),
        (Take | Seat | None, Seat(row=1), Point(1)),
        (list[int] | list[str], ["a"], ["a", 1]),
        (Literal["a", 1, Color.RED], Color.RED, True),
        (Annotated[int, "a note", msgspec.Meta(title="n")], 1, None),
        (Annotated[Sequence[Take], msgspec.Meta(min_length=1)], (Take("x"),), [1]),
        (Annotated[float, msgspec.Meta(ge=0.5)], 1, None),
        (Json, {"a": [1, {"b": 2}]}, {"a": [1, {"b": "2"}]}),
        (Pair[str], ("a", "b"), ("a", 1)),
        (tuple[int, ...], (1, 2, 3), [1]),
        (tuple[()], (), (1,)),
        (tuple, (1, "a"), []),
        (list, [(1,)], ()),
        (dict, {(1,): 2}, []),
        (frozenset[int], frozenset([1]), frozenset("a")),
        (Mapping[UUID, int], {UUID(int=1): 1}, {"a": 1}),
        (Box[str], Box("a"), Box(1)),
        (Box[list[Box[int]]], Box([Box(1)]), Box([Box("a")])),
        (IntBox, IntBox(1), IntBox("a")),
        (tuple[Box[int], IntBox], (IntBox(1), IntBox(2)), (Box(1), Box(2))),
        (tuple[Any, Take], ([Take("x")], Take("x")), ([Take(1)], Take("x"))),
        (Tree, Tree([Tree([])]), Tree([Tree([1])])),
        (Options, {"depth": 1, "more": {"depth": 2}}, {"depth": 1, "more": {}}),
        (Options, {"depth": 1}, {"depth": 1, "typo": 2}),
        (Order, Order(1, ["a"]), Order(1, [1])),
        (Point, Point(1), (1, 0)),
    ],
)
def test_the_caller_and_the_node_check_the_declared_type(hint: object, right: object, wrong: object) -> None:
    types = Types(hint, None, None, [Point])
    assert repr(types.check_call(sent(types, right), "command", types.names)) == repr(right)
    with pytest.raises(TypeError, match=r"^command"):
        sent(types, wrong)
    with pytest.raises(ValueError, match=r"^command"):
        types.check_call(types.flatten(wrong, "value"), "command")


def test_a_local_class_may_refer_to_itself() -> None:
    @dataclass
    class Link:
        next: Link | None

    class Chain(msgspec.Struct, frozen=True, kw_only=True):
        size: int = 0
        next: Chain | None

    value = [Link(Link(None)), Chain(next=Chain(next=None))]
    assert restored(value, Types(None, None, Link | Chain)) == value


@pytest.mark.parametrize("base", [object, msgspec.Struct])
def test_post_init_derives_attributes_but_changes_no_stored_field(base: type) -> None:
    options = {} if base is object else {"dict": True}

    class Price(base, **options):
        cents: int

        def __post_init__(self) -> None:
            self.is_derived = True
            self.cents *= 100

    cls = dataclass(Price) if base is object else Price
    price = restored(cls(2), Types(None, None, cls))
    assert (price.cents, price.is_derived) == (200, True)


@pytest.mark.parametrize("part", [[1], {"a": 1}, {(1,): 2}, {1}, bytearray(b"a"), Take("x"), Order(1)])
def test_a_shared_mutable_object_stays_shared(part: object) -> None:
    state = restored([part, (part,), Seat(row=part), restored(part)])
    assert state[0] is state[1][0] is state[2].row
    assert state[0] == state[3] and state[0] is not state[3]


@pytest.mark.parametrize("part", [(1, 2), Decimal(1), Color.RED, Seat(row=1), Point(1), frozenset([1])])
def test_a_shared_immutable_object_needs_no_table(part: object) -> None:
    assert stored([part, part]) == stored([part, restored(part)])
    assert not stored([part, part]).startswith(plain_state.TABLE)


def test_shared_tuples_do_not_grow_exponentially() -> None:
    state: tuple[object, ...] = ()
    for _ in range(40):
        state = (state, state)
    assert len(stored(restored(state))) < 100_000

    large = tuple(range(2000))
    assert digest([large, large]) == digest([large, tuple(range(2000))])


def test_a_dict_keeps_its_order_but_the_digest_ignores_it() -> None:
    state = {UUID(int=2): 1, Color.RED: 2, Seat(row=1): 3, "$": 4}
    backwards = dict(reversed(state.items()))
    assert list(restored(backwards)) == list(backwards)
    assert digest(state) == digest(backwards)
    assert digest(state) != digest(state | {"$": 5})
