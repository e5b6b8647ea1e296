"""The state of 74e8c6b as `restore` takes it over. tests/released asks a node that was restored from it."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from hashlib import blake2b

import msgspec
import pytest

from super_node.commands import RefusedError
from super_node.ledger.projection import next_batch
from super_node.machine import prerelease
from super_node.machine.machine import Machine
from super_node.machine.prerelease import load
from super_node.machine.prerelease_marks import is_prerelease_entry, is_prerelease_state
from super_node.machine.snapshot import MAGIC
from super_node.raft.application.batch import encode_batch
from super_node.raft.storage.errors import SnapshotFormatError
from tests.released.kept import CLUSTER, state_of_74e8c6b


@pytest.fixture
def state() -> bytes:
    return state_of_74e8c6b()


def in_pieces(whole: bytes, size: int) -> Iterator[bytes]:
    return (whole[at : at + size] for at in range(0, len(whole), size))


def test_it_is_a_sound_state_of_this_release(state: bytes) -> None:
    machine = load(CLUSTER, [state])
    assert Machine.load(CLUSTER, machine.dump()).digest() == machine.digest()
    assert load(CLUSTER, in_pieces(state, 7)).digest() == machine.digest()


def test_bans_have_a_reason_and_a_beginning(state: bytes) -> None:
    by_id = load(CLUSTER, [state]).ledger.followers.by_id
    assert [by_id[name].ban_reason for name in ("silent", "noisy", "always")] == ["misses", "spam", None]
    assert by_id["silent"].banned_at == by_id["silent"].latest_outcomes()[0].closed_at


def test_no_interval_has_more_turns_than_it_can_judge(state: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(prerelease, "MAX_TURNS", 2)
    intervals = load(CLUSTER, [state]).ledger.intervals
    assert [len(ordinals) for ordinals in intervals.coming.values()] == [2, 2]
    assert min(intervals.coming) == intervals.last + 1


def test_what_mongodb_lacks_of_claims_still_gets_there(state: bytes) -> None:
    batch = next_batch(load(CLUSTER, [state]).ledger, 1000)
    assert batch is not None
    assert [claim.id for claim in batch.claims] == ["bill-1", "bill-2"]


def frame(section: int, content: object) -> bytes:
    packed = msgspec.msgpack.encode(content)
    return struct.pack("<IB", len(packed), section) + packed


def test_an_expired_session_stays_expired() -> None:
    """What comes late under its name is not carried out a second time."""
    mark = blake2b(b"expired", digest_size=8).digest()
    head = frame(1, [MAGIC, 1, "c", 9, 1, 3_600_000, 0, 0, 1, 0])
    sessions = load("c", [head + frame(5, [[1, mark]]) + frame(7, [])]).sessions
    assert sessions.recall(b"new", 1, b"", 3_600_000) is None
    with pytest.raises(RefusedError):
        sessions.recall(b"expired", 1, b"", 3_600_000)


def test_what_is_cut_short_is_refused(state: bytes) -> None:
    for broken in (state[:-1], state[:2000], b""):
        with pytest.raises(SnapshotFormatError):
            load(CLUSTER, [broken])


def test_only_its_own_data_is_taken_for_it(state: bytes) -> None:
    assert is_prerelease_state(state)
    assert not is_prerelease_state(next(Machine("c").dump()))
    assert not is_prerelease_state(b"")
    policy = b'{"interval_ms":1000,"followers_per_interval":0}'
    assert is_prerelease_entry(encode_batch(1, [[b"GET", b"a"], [b"~OPEN", b"1", b"2000", b"1", policy]]))
    assert not is_prerelease_entry(encode_batch(1, [[b"SET", b"~OPEN", policy]]))
