"""dump() and load(): the same machine, which goes on in the same way; anything else is a typed error."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from super_node.machine.machine import Machine
from super_node.machine.snapshot import CHUNK, SnapshotVersionError
from super_node.raft.storage.errors import SnapshotFormatError
from super_node.runtime.rules import NEWEST
from tests.machine.machine_support import Driver
from tests.support.clock import START_MS
from tests.support.policy import members_json, policy_json

POLICY, MEMBERS = policy_json().decode(), members_json("node-1").decode()


def copy_of(run: Driver) -> Driver:
    twin = Driver()
    twin.now_ms = run.now_ms
    twin.machine = Machine.load("test", list(run.machine.dump()))
    return twin


def pages(machine: Machine, count: int = 7) -> Iterator[object]:
    cursor: object = b"0"
    while True:
        reply = machine.read([b"SCAN", cursor, b"COUNT", b"%d" % count], START_MS)  # type: ignore[list-item]
        assert isinstance(reply, list)
        yield reply
        cursor = reply[0]
        if cursor == b"0":
            return


def assert_same(left: Machine, right: Machine) -> None:
    assert left.digest() == right.digest()
    assert (left.applied_index, left.applied_term, left.at_ms) == (
        right.applied_index,
        right.applied_term,
        right.at_ms,
    )
    assert list(left.kv.values.items()) == list(right.kv.values.items())
    assert left.next_expiry_ms() == right.next_expiry_ms()
    assert list(pages(left)) == list(pages(right))


def busy(keys: int = 300) -> Driver:
    run = Driver()
    run("~TERM", 1, POLICY, MEMBERS)
    for number in range(keys):
        run("SET", f"key {number}", f"value {number}" * (number % 9), "PX", 1000 + number * 10)
    for number in range(0, keys, 3):
        run("PERSIST", f"key {number}")
    for number in range(0, keys, 7):
        run("DEL", f"key {number}")
    run("FOLLOWER", "JOIN", "a", "1.0")
    run("~OPEN", 1, START_MS + 2000, 1, POLICY)
    run("FOLLOWER", "REPORT", "a", 1, "done")
    run("ONCE", "session", 1, "INCR", "counter")
    run("ONCE", "session", 2, "SCAN", "0")
    run("ONCE", "other", 1, "MGET", "key 1", "nothing")
    return run


def test_scan_goes_on_from_a_cursor_of_the_one_dumped() -> None:
    """Also after keys went, so that the number of buckets depends on the past."""
    run = Driver()
    for number in range(3000):
        run("SET", f"key {number}", "x")
    for number in range(2500):
        run("DEL", f"key {number}")
    twin = copy_of(run)
    assert list(pages(run.machine)) == list(pages(twin.machine))
    first = run("SCAN", 0, "COUNT", 50)
    assert first == twin("SCAN", 0, "COUNT", 50)
    for number in range(4000, 4600):
        assert run("SET", f"key {number}", "x") == twin("SET", f"key {number}", "x")
    assert list(pages(run.machine)) == list(pages(twin.machine))
    assert_same(run.machine, twin.machine)


def test_chunks_are_small_even_of_large_values() -> None:
    run = Driver()
    run("SET", "large", b"x" * 3_000_000)
    for number in range(20):
        run("SET", f"key {number}", b"y" * 400_000)
    chunks = list(run.machine.dump())
    assert max(map(len, chunks)) <= CHUNK
    assert min(map(len, chunks)) >= 1
    assert_same(run.machine, Machine.load("test", chunks))


@pytest.mark.parametrize("size", [1, 2, 5, 1000, 10**9])
def test_the_cut_of_the_chunks_does_not_matter(size: int) -> None:
    run = busy()
    stream = b"".join(run.machine.dump())
    pieces = [stream[at : at + size] for at in range(0, len(stream), size)]
    assert_same(run.machine, Machine.load("test", pieces))


def test_progress_goes_from_nothing_to_everything() -> None:
    run = busy(5000)
    dumped: list[tuple[int, int]] = []
    loaded: list[tuple[int, int]] = []
    chunks = list(run.machine.dump(lambda *done: dumped.append(done)))
    Machine.load("test", chunks, lambda *done: loaded.append(done))
    for told in (dumped, loaded):
        assert len(told) > 4
        assert sorted(told) == told
        assert told[-1][0] == told[-1][1] > 5000


def test_become_takes_over_everything_in_place() -> None:
    run, other = busy(), Driver()
    other("SET", "only here", "x", "PX", 5)
    twin = copy_of(run)
    other.now_ms = run.now_ms
    other.machine.become(twin.machine)
    assert_same(run.machine, other.machine)
    for words in (("SET", "k", "v"), ("GET", "only here"), ("SCAN", "0"), ("FOLLOWER", "INFO", "a")):
        assert run(*words) == other(*words)
    run.now_ms = other.now_ms = START_MS + 2_000_000
    run("~EXPIRE"), other("~EXPIRE")
    assert_same(run.machine, other.machine)


# --- what is refused


def test_another_cluster_is_refused_naming_both() -> None:
    with pytest.raises(SnapshotFormatError, match=r"'test'.*'other'"):
        Machine.load("other", busy().machine.dump())


def test_the_state_of_newer_rules_is_refused_naming_both_versions() -> None:
    run = busy()
    run.machine.rules = 75
    with pytest.raises(SnapshotVersionError, match=f"version 77, this release reads 3 to {NEWEST + 2}"):
        Machine.load("test", run.machine.dump())


@pytest.mark.proof
def test_a_stream_cut_at_every_byte_is_refused() -> None:
    stream = b"".join(busy(30).machine.dump())
    for end in range(len(stream)):
        with pytest.raises(SnapshotFormatError):
            Machine.load("test", [stream[:end]])
    with pytest.raises(SnapshotFormatError):
        Machine.load("test", [stream, b"x"])
    Machine.load("test", [stream])


def test_frames_missing_doubled_or_swapped_are_refused() -> None:
    stream, frames = b"".join(busy(2500).machine.dump()), []
    while stream:
        end = 4 + int.from_bytes(stream[:4], "little")
        frames.append(stream[:end])
        stream = stream[end:]
    assert len(frames) > 20
    for n, frame in enumerate(frames):
        for some in ([], [frame, frame], [*frames[n + 1 : n + 2], frame]):
            if some != [frame]:  # the last has none behind it
                with pytest.raises(SnapshotFormatError):
                    Machine.load("test", [*frames[:n], *some, *frames[n + len(some[1:]) + 1 :]])


@pytest.mark.proof
def test_every_flipped_byte_is_refused() -> None:
    stream = b"".join(busy(20).machine.dump())
    for at in range(len(stream)):
        flipped = bytearray(stream)
        flipped[at] ^= 1 << at % 8
        with pytest.raises(SnapshotFormatError):
            Machine.load("test", [bytes(flipped)])


def test_a_ledger_that_contradicts_itself_is_refused() -> None:
    run = busy()
    run.machine.ledger.followers.by_id["a"].balance += 1
    with pytest.raises(SnapshotFormatError, match="balance of a"):
        Machine.load("test", run.machine.dump())


def test_what_the_chunks_raise_comes_through() -> None:
    def broken() -> Iterator[bytes]:
        yield next(busy().machine.dump())[:100]
        raise OSError("the disk")

    with pytest.raises(OSError, match="the disk"):
        Machine.load("test", broken())


def test_a_state_that_exactly_fills_its_chunks_has_no_empty_chunk() -> None:
    """A snapshot file cannot hold an empty chunk, and a node that fails to write a snapshot exits."""

    def with_value(length: int) -> Driver:
        run = Driver()
        run("SET", "key", "x" * length)
        return run

    overhead = len(b"".join(with_value(CHUNK // 2).machine.dump())) - CHUNK // 2
    run = with_value(CHUNK - overhead)
    assert [len(chunk) for chunk in run.machine.dump()] == [CHUNK]
    assert_same(run.machine, copy_of(run).machine)
