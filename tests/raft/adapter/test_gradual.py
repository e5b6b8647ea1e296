"""A large value is encoded, decoded, hashed and freed in short steps, with the same result as in one step."""

from __future__ import annotations

import itertools
import time
from collections import OrderedDict, deque
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.raft.values import gradual, pace, plain, plain_state, writer
from super_node.raft.values.state_hash import hash_state
from super_node.raft.values.typed import Types
from tests.raft.adapter.test_plain import VALUES

encode = msgspec.msgpack.encode
decode = msgspec.msgpack.decode

# The lengths at which msgpack changes its format.
LENGTHS = (0, 1, 2, 4, 8, 15, 16, 17, 31, 32, 255, 256, 65_535, 65_536)
NUMBERS = [sign * 2**bits for sign in (1, -1) for bits in (0, 5, 6, 7, 8, 15, 16, 31, 32, 63)]


def read(data: bytes, step_bytes: int) -> Any:
    reader = gradual.Reader(data, 0, decode, step_bytes)
    value = reader.read()
    reader.check_end()
    return value


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    recorded: list[float] = []
    monkeypatch.setattr(time, "sleep", recorded.append)
    monkeypatch.setattr(time, "monotonic", itertools.count(1).__next__)  # so that every pause is due
    return recorded


@pytest.mark.usefixtures("pauses")
@pytest.mark.parametrize("step_bytes", [7, 300, 1 << 20])
def test_every_format_of_msgpack_is_read(step_bytes: int) -> None:
    values: list[Any] = [None, True, False, 0.5, *NUMBERS]
    for length in LENGTHS:
        values += ["x" * length, b"\xdd" * length, msgspec.msgpack.Ext(9, b"\xdf" * length)]
    for length in (0, 15, 16, 65_536):
        values += [[0] * length, dict.fromkeys(range(length))]
    assert read(encode(values), step_bytes) == values
    assert read(b"\x92\xca\x3f\x00\x00\x00\x01", step_bytes) == [0.5, 1]  # msgspec writes no float32


@given(VALUES, st.integers(1, 40))
def test_the_size_of_a_step_changes_nothing(value: Any, step_bytes: int) -> None:
    data = plain_state.encode([value], "state").removeprefix(plain_state.TABLE)
    decode_any = msgspec.msgpack.Decoder(ext_hook=lambda code, content: (code, bytes(content))).decode
    assert repr(gradual.Reader(data, 0, decode_any, step_bytes).read()) == repr(decode_any(data))


@pytest.mark.usefixtures("pauses")
@pytest.mark.parametrize("step_bytes", [1, 9, 1000])
def test_invalid_data_is_refused(step_bytes: int) -> None:
    data = encode({"rows": [{"name": "x" * 40, "count": 70_000}, [1.5, None]]})
    cut_short = [data[:length] for length in range(len(data))]
    for invalid in (*cut_short, data + b"\x00", b"\xdd\xff\xff\xff\xff\x00", b"\x91\xc1", b"\x91" * 5000):
        with pytest.raises(msgspec.DecodeError):
            read(invalid, step_bytes)


def test_no_step_is_long_although_the_large_part_is_nested(pauses: list[float]) -> None:
    state = {"tables": [{"rows": {number: [number, "text"] for number in range(2000)}}]}
    data = encode(state)
    sizes = []

    def decode_and_record(encoded: bytes) -> Any:
        sizes.append(len(encoded))
        return decode(encoded)

    assert gradual.Reader(data, 0, decode_and_record, 1000).read() == state
    assert max(sizes) <= 1005  # with the header of a batch
    assert len(pauses) >= len(data) // 3000


@dataclass
class Row:
    number: int


TYPES = Types(Any, Any, list[int | Row])
MANY = 3 * pace.STEP_VALUES
PASSES: dict[str, Any] = {
    "flatten rows": lambda **how: TYPES.flatten([Row(1)] * MANY, "state", **how),
    "flatten a set": lambda **how: TYPES.flatten(set(range(MANY)), "state", **how),
    "rebuild": lambda **how: TYPES.rebuild([{"$": "Row", "number": list(range(MANY))}], **how),
    "encode a result": lambda **how: plain.encode(dict.fromkeys(range(MANY)), "result", **how),
    "encode long texts": lambda **how: plain.encode(["x" * 100_000] * 200, "result", **how),
    "encode a state": lambda **how: plain_state.encode([[0]] * MANY, "state", **how),
}


@pytest.mark.parametrize("name", PASSES)
def test_a_pass_over_a_large_value_pauses_or_gives_up(pauses: list[float], name: str) -> None:
    with pytest.raises(pace.TooLongError):
        PASSES[name](is_quick=True)
    assert not pauses
    PASSES[name]()
    assert len(pauses) >= 2


def test_hashing_pauses(pauses: list[float]) -> None:
    hash_state({"rows": list(range(MANY))}, ())
    assert len(pauses) >= 3


@pytest.mark.parametrize("length", [0, 15, 16, 5000, 65_535, 65_536])
def test_pieces_are_short_and_have_the_bytes_of_the_whole(length: int) -> None:
    rows = {"rows": dict.fromkeys(range(length), "x"), "pairs": [(1, None)] * length}
    value = [0, {"tables": (rows,), "k" * 6_000_000: 1}, b"x" * 6_000_000, 1]
    weights = []

    def encode_and_record(piece: object) -> bytes:
        if not isinstance(piece, (str, bytes)):
            weights.append(writer._weight(piece, plain.NO_LIMIT))
        return encode(piece)

    assert writer.Writer(encode_and_record, pace.Pace()).write(value) == encode(value)
    assert max(weights) <= pace.STEP_VALUES + 1  # with the batch itself


@given(VALUES)
def test_pieces_have_the_same_extensions(value: Any) -> None:
    large = [value, [None] * pace.STEP_VALUES, {2**70: value, "\ud800": [0] * pace.STEP_VALUES}]
    assert plain.encode_large(large, True) == plain.encode_checked(large, True)


@pytest.mark.parametrize("new_container", [list, tuple, set, deque, dict.fromkeys, OrderedDict.fromkeys])
def test_freeing_pauses_and_spares_what_is_still_used(
    monkeypatch: pytest.MonkeyPatch, new_container: Any
) -> None:
    freed: list[None] = []
    freed_at_pauses = [0]
    monkeypatch.setattr(time, "monotonic", itertools.count(1).__next__)
    monkeypatch.setattr(time, "sleep", lambda _: freed_at_pauses.append(len(freed)))

    class Leaf:
        def __del__(self) -> None:
            freed.append(None)

    count = 3 * pace.STEP_VALUES
    used = {"rows": list(range(count))}
    objects: list[object] = [{"nested": [new_container(Leaf() for _ in range(count))], "used": used}]
    gradual.free(objects)

    freed_at_pauses.append(len(freed))
    assert (objects, len(freed), used) == ([], count, {"rows": list(range(count))})
    assert all(after - before <= pace.STEP_VALUES for before, after in pairwise(freed_at_pauses))


def test_the_parts_of_an_object_are_found_without_its_code() -> None:
    class Odd:
        __slots__ = ("__dict__", "in_slot", "unset")

        def __getstate__(self) -> object:
            raise NotImplementedError

    class Record(msgspec.Struct):
        rows: list[int]

    odd: Any = Odd()
    odd.in_dict = [1]
    odd.in_slot = [2]
    assert gradual.parts_of(odd) == [[1], [2]]
    assert gradual.parts_of(Record([3])) == [[3]]
