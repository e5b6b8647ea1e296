"""Plain data comes back exactly as it was, and equal states have equal digests."""

from __future__ import annotations

import datetime
import math
import struct
import tracemalloc
from collections import defaultdict
from decimal import Decimal
from http import HTTPStatus
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.raft.machine import frozen
from super_node.raft.machine.machine import AdaptedMachine
from super_node.raft.storage.errors import SnapshotFormatError
from super_node.raft.values import plain, plain_state
from tests.raft.adapter.support import Notes, notes_with

SCALARS = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.integers(-(2**200), 2**200)
    | st.floats(allow_nan=False)
    | st.text(max_size=3)
    | st.binary(max_size=3)
)
VALUES = st.recursive(SCALARS, lambda items: st.lists(items) | st.dictionaries(SCALARS, items), max_leaves=12)


def freeze(state: Any) -> Any:
    return AdaptedMachine(notes_with(snapshot=lambda: [state])).freeze()


def restored(state: Any) -> Any:
    return plain_state.decode(plain_state.encode(state, "state"))[-1]


def doubled(times: int) -> Any:
    """Return a few lists that form a tree of 2**times leaves."""
    value: Any = [0]
    for _ in range(times):
        value = [value, value]
    return value


def shape(value: Any, numbers: dict[int, int]) -> Any:
    """Describe the value, including which of its containers are one object."""
    if not isinstance(value, list | dict):
        return repr(value)
    if id(value) in numbers:
        return numbers[id(value)]
    numbers[id(value)] = len(numbers)
    pairs = value.items() if isinstance(value, dict) else enumerate(value)
    return type(value), [(repr(key), shape(item, numbers)) for key, item in pairs]


@st.composite
def sharing_values(draw: st.DrawFn) -> Any:
    values = [draw(VALUES)]
    for _ in range(draw(st.integers(1, 5))):
        positions = draw(st.lists(st.integers(0, len(values) - 1), max_size=3))
        items = [values[position] for position in positions]
        values.append(dict(enumerate(items)) if draw(st.booleans()) else items)
    return values[-1]


def reordered(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: reordered(value[key]) for key in reversed(value)}
    return [reordered(item) for item in value] if isinstance(value, list) else value


@given(VALUES)
def test_a_value_keeps_its_types_and_its_order(value: Any) -> None:
    assert repr(plain.decode(plain.encode(value, "value"))) == repr(value)


@pytest.mark.parametrize("number", [2**64 - 1, 2**64, -(2**63), -(2**63) - 1, 2**71, -(2**71), 10**400])
def test_an_integer_has_no_bound(number: int) -> None:
    assert plain.decode(plain.encode({number: [number]}, "value")) == {number: [number]}


@pytest.mark.parametrize(
    "value",
    [(1,), {1}, bytearray(), Decimal(1), datetime.date.min, HTTPStatus.OK, defaultdict(int), object(), 1j],
    ids=lambda value: type(value).__name__,
)
def test_another_type_is_rejected_with_its_place(value: object) -> None:
    with pytest.raises(TypeError, match=rf"command\[1\]\['a'\] is of type {type(value).__name__}"):
        plain.encode([0, {"a": value}], "command")
    for state in ([0, {"a": value}], [0, {"a": value}, doubled(60)]):
        with pytest.raises(TypeError, match=rf"state\[1\]\['a'\] is of type {type(value).__name__}"):
            plain_state.encode(state, "state")


def test_a_key_must_be_plain_too() -> None:
    for encode in (plain.encode, plain_state.encode):
        with pytest.raises(TypeError, match="key of type tuple"):
            encode({(1, 2): 3}, "command")


def test_nesting_is_bounded() -> None:
    value: list[Any] = []
    for _ in range(plain.MAX_DEPTH - 1):
        value = [value]
    assert plain.decode(plain.encode(value, "command")) == value

    circle: list[Any] = []
    circle.append(circle)
    for too_deep in ([value], circle):
        with pytest.raises(TypeError, match="nested"):
            plain.encode(too_deep, "command")

    assert restored(value) == value
    assert restored([value[0], value[0]]) == [value[0], value[0]]
    for too_deep in ([value], circle, [value[0], [value[0]]], [[value[0]], value[0]]):
        with pytest.raises(TypeError, match="nested"):
            restored(too_deep)


@given(VALUES, VALUES)
def test_digests_are_equal_exactly_for_equal_states(state: Any, other: Any) -> None:
    assert freeze(state).digest() == freeze(reordered(state)).digest()
    assert (freeze(state).digest() == freeze(other).digest()) == (state == other)


@pytest.mark.parametrize(
    ("state", "other"),
    [
        ([1, 0, 2**70], [True, -0.0, 2.0**70]),
        ({1: "a"}, {1.0: "a"}),
        (math.nan, struct.unpack(">d", bytes.fromhex("fff8000000000001"))[0]),
    ],
)
def test_equal_numbers_have_one_digest(state: Any, other: Any) -> None:
    assert freeze(state).digest() == freeze(other).digest()


@pytest.mark.parametrize(
    ("state", "other"),
    [([1, 2], [2, 1]), ({1: 2, 3: 4}, {1: 4, 3: 2}), ([[1], 2], [[1, 2]]), ("a", b"a"), ([], {}), (None, 0)],
)
def test_similar_states_differ(state: Any, other: Any) -> None:
    assert freeze(state).digest() != freeze(other).digest()


def test_a_snapshot_of_a_later_format_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as later:
        later.setattr(frozen, "TREE_VERSION", 4)
        chunks = list(freeze([]).dump())
    with pytest.raises(SnapshotFormatError, match="version 4"):
        AdaptedMachine(Notes()).load(chunks)


@given(sharing_values())
def test_a_state_keeps_what_it_shares(state: Any) -> None:
    before = shape(state, {})
    assert shape(restored(state), {}) == before
    assert shape(state, {}) == before
    assert freeze(state).digest() == freeze(reordered(state)).digest()  # that copy shares nothing


def test_exactly_two_references_are_found() -> None:
    rows = [{"number": number} for number in range(1000)]
    state = [rows, {row["number"]: row for row in rows}]
    rows, by_number = restored(state)
    assert all(by_number[row["number"]] is row for row in rows)


def test_a_heavily_shared_state_stays_small() -> None:
    copy = freeze(doubled(90))
    assert len(b"".join(copy.dump())) < 2000
    assert copy.digest() != freeze(doubled(89)).digest()

    notes = Notes()
    machine = AdaptedMachine(notes)
    machine.load(copy.dump())
    machine.restore_loaded()
    assert id(notes.notes[0][0]) == id(notes.notes[0][1])


def test_restore_may_copy_what_is_shared() -> None:
    notes = Notes()
    vars(notes)["restore"] = lambda state: notes.notes.extend(reordered(state))
    machine = AdaptedMachine(notes)
    machine.load(freeze(doubled(3)).dump())
    machine.restore_loaded()
    assert notes.notes == [doubled(3)]


def test_the_previous_release_agrees_on_digests_and_on_an_unshared_snapshot() -> None:
    row = {"a": [1.0, 2**70, "é", b"b", None]}
    assert freeze([row, row]).digest() == "a58bdc7bcb34f84684792f9adf324e83a61ac0887c27c803545b3af345032d06"
    assert frozen.load(freeze(row).dump())[0].version == 1
    assert frozen.load(freeze([row, row]).dump())[0].version == 2


@pytest.mark.parametrize(
    "table", [b"\x90", b"\x91\xd4\x03\x00", b"\x01"], ids=["empty", "circular", "no array"]
)
def test_a_damaged_table_is_refused(table: bytes) -> None:
    *header, _state = freeze(doubled(1)).dump()
    with pytest.raises(SnapshotFormatError):
        AdaptedMachine(Notes()).load([*header, plain_state.TABLE + table])


def test_a_lone_surrogate_stays_in_the_state_but_enters_no_log() -> None:
    state = {"\ud83d": ["a\udc00", 2**70]}
    assert restored(state) == state
    assert freeze(state).digest() != freeze({"\ud83e": state["\ud83d"]}).digest()
    assert plain.decode(plain.encode(state, "result", is_local=True)) == state
    with pytest.raises(ValueError, match=r"command has a lone surrogate in '\\ud83d'"):
        plain.encode(state, "command")


def test_a_large_value_is_refused_before_it_is_encoded() -> None:
    size = 8 << 20
    values = [bytes(size), "x" * size, 1 << 8 * size, {"x" * size: 0}, [bytes(900)] * 10_000, doubled(90)]
    tracemalloc.start()
    try:
        for value in values:
            with pytest.raises(plain.TooLargeError):
                plain.encode(value, "command", 1000)
        assert tracemalloc.get_traced_memory()[1] < size // 2
    finally:
        tracemalloc.stop()


@given(VALUES)
def test_the_limit_is_exact(value: Any) -> None:
    data = plain.encode(value, "command")
    assert plain.encode(value, "command", len(data)) == data
    with pytest.raises(plain.TooLargeError):
        plain.encode(value, "command", len(data) - 1)
