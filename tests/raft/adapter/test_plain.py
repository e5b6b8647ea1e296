"""Plain data comes back exactly as it was, and equal states have equal digests."""

from __future__ import annotations

import datetime
import math
import struct
from collections import defaultdict
from decimal import Decimal
from http import HTTPStatus
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.raft.adapter import frozen, plain
from super_node.raft.adapter.machine import AdaptedMachine
from super_node.raft.storage.errors import SnapshotFormatError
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


def test_a_key_must_be_plain_too() -> None:
    with pytest.raises(TypeError, match="key of type tuple"):
        plain.encode({(1, 2): 3}, "command")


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
        later.setattr(frozen, "VERSION", 2)
        chunks = list(freeze([]).dump())
    with pytest.raises(SnapshotFormatError, match="version 2"):
        AdaptedMachine(Notes()).load(chunks)
