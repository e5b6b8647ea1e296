"""A large state is decoded and freed in short steps, with the same result as in one step."""

from __future__ import annotations

import time
from collections import OrderedDict, deque
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.raft.machine import frozen
from super_node.raft.values import gradual, plain_state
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
    assert len(pauses) >= len(data) // 2000


@dataclass
class Row:
    number: int


@pytest.mark.parametrize("item", [1, Row(1)])
def test_only_a_state_is_rebuilt_with_pauses(pauses: list[float], item: object) -> None:
    types = Types(Any, Any, list[int | Row])
    state = [item] * 3 * gradual.STEP_VALUES
    data = types.flatten(state, "state")
    pauses.clear()
    assert types.rebuild(data) == state and not pauses
    assert types.rebuild(data, shared=[]) == state and len(pauses) >= 3


@pytest.mark.parametrize("new_container", [list, tuple, set, deque, dict.fromkeys, OrderedDict.fromkeys])
def test_freeing_pauses_and_spares_what_is_still_used(
    monkeypatch: pytest.MonkeyPatch, new_container: Any
) -> None:
    freed: list[None] = []
    freed_at_pauses = [0]
    monkeypatch.setattr(time, "sleep", lambda _: freed_at_pauses.append(len(freed)))

    class Leaf:
        def __del__(self) -> None:
            freed.append(None)

    count = 3 * gradual.STEP_VALUES
    used = {"rows": list(range(count))}
    objects: list[object] = [{"nested": [new_container(Leaf() for _ in range(count))], "used": used}]
    gradual.free(objects)

    freed_at_pauses.append(len(freed))
    assert (objects, len(freed), used) == ([], count, {"rows": list(range(count))})
    assert all(after - before <= gradual.STEP_VALUES for before, after in pairwise(freed_at_pauses))


def test_the_size_of_a_state_is_judged_without_the_users_code() -> None:
    class Odd:
        def __sizeof__(self) -> int:
            raise NotImplementedError

    cycle: list[object] = []
    cycle.append(cycle)
    assert frozen.is_small({"rows": [Row(1), Odd()]})
    for large in (Row(2**2_000_000), [Row(number) for number in range(10_000)], deque(range(10**5)), cycle):
        assert not frozen.is_small({"nested": [large]})
