"""SCAN's index, expiry by log time alone, and which keys changed."""

from __future__ import annotations

import random
from zlib import crc32

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.commands import COMMANDS, READ, Reply
from super_node.machine import keys as keys_module
from super_node.machine.keys import ExpiryTimes, KeyIndex
from super_node.machine.machine import Machine
from super_node.machine.strings import KeyValue
from tests.machine.machine_support import Driver
from tests.support.clock import START_MS
from tests.support.examples import examples


def all_pages(index: KeyIndex, count: int = 10) -> list[bytes]:
    keys, cursor = list[bytes](), 0
    while True:
        cursor, page = index.page(cursor, count)
        keys += page
        if not cursor:
            return keys


@pytest.mark.parametrize("size", [0, 1, 16, 17, 33, 1000, 5000])
def test_every_key_exactly_once_when_nothing_changes(size: int) -> None:
    keys = {b"key:%d" % number for number in range(size)}
    assert sorted(all_pages(KeyIndex(keys))) == sorted(keys)


@pytest.mark.parametrize("seed", range(examples(80)))
def test_keys_present_all_the_time_are_returned_however_the_others_change(seed: int) -> None:
    chance = random.Random(seed)
    lasting = {b"lasting:%d" % number for number in range(chance.choice([3, 60, 900]))}
    index = KeyIndex(lasting)
    fleeting: list[bytes] = []
    seen: set[bytes] = set()
    cursor, made, growing = 0, 0, True
    while True:
        cursor, page = index.page(cursor, chance.choice([1, 10, 50]))
        seen.update(page)
        if not cursor:
            break
        growing = chance.random() < 0.5 if chance.random() < 0.1 else growing
        for _ in range(chance.randrange(200)):
            if growing or not fleeting:
                made += 1
                fleeting.append(b"fleeting:%d" % made)
                index.add(fleeting[-1])
            else:
                index.remove(fleeting.pop(chance.randrange(len(fleeting))))
    assert lasting <= seen


def test_a_cursor_continues_on_a_node_whose_table_has_another_size() -> None:
    keys = [b"key:%d" % number for number in range(3000)]
    small = KeyIndex(keys)
    large = KeyIndex(keys)
    extra = [b"extra:%d" % number for number in range(9000)]
    for key in extra:
        large.add(key)
    for key in extra:
        large.remove(key)
    assert len(large._buckets) != len(small._buckets)
    for first, second in ((small, large), (large, small)):
        cursor, seen = 0, set[bytes]()
        while True:
            cursor, page = first.page(cursor, 10)
            seen.update(page)
            first, second = second, first
            if not cursor:
                break
        assert seen == set(keys)


def test_the_table_grows_and_shrinks_with_its_keys() -> None:
    keys = [b"key:%d" % number for number in range(20_000)]
    index = KeyIndex(keys)
    assert 20_000 / 17 <= len(index._buckets) <= 20_000 / 15
    assert max(map(len, index._buckets)) < 100
    for key in keys[10:]:
        index.remove(key)
    assert len(index._buckets) <= 3
    assert sorted(all_pages(index)) == sorted(keys[:10])
    for key in keys[:10]:
        index.remove(key)
    assert len(index) == 0
    assert all_pages(index) == []


def test_a_page_is_no_longer_than_it_need_be() -> None:
    index = KeyIndex(b"key:%d" % number for number in range(20_000))
    cursor, page = index.page(0, 10)
    assert cursor
    assert 10 <= len(page) < 110


def colliding_keys(count: int) -> list[bytes]:
    """Keys with the same CRC-32: any key, followed by the four bytes that bring the hash to one value."""
    table = []
    for byte in range(256):
        value = byte
        for _ in range(8):
            value = value >> 1 ^ (0xEDB88320 if value & 1 else 0)
        table.append(value)
    by_top = {value >> 24: (byte, value) for byte, value in enumerate(table)}
    keys = []
    for number in range(count):
        prefix = b"%06d" % number
        state, wanted, places = crc32(prefix) ^ 0xFFFFFFFF, 0x12345678 ^ 0xFFFFFFFF, []
        for _ in range(4):  # backwards: which table rows lead to the wanted state
            byte, value = by_top[wanted >> 24]
            places.append(byte)
            wanted = (wanted ^ value) << 8 & 0xFFFFFFFF
        suffix = bytearray()
        for place in reversed(places):
            suffix.append((state ^ place) & 0xFF)
            state = state >> 8 ^ table[place]
        keys.append(prefix + bytes(suffix))
    return keys


def test_keys_made_to_collide_do_not_make_removal_slow() -> None:
    keys = colliding_keys(30_000)
    assert len({crc32(key) for key in keys}) == 1
    index = KeyIndex(keys)
    assert sorted(all_pages(index)) == sorted(keys)
    (crowded,) = (bucket for bucket in index._buckets if bucket)
    assert isinstance(crowded, dict)  # a list would be searched for each removal
    for key in reversed(keys):
        index.remove(key)
    assert len(index) == 0


def scan(run: Driver, *options: str | int) -> list[Reply]:
    keys: list[Reply] = []
    cursor: Reply = b"0"
    while True:
        assert isinstance(cursor, bytes)
        reply = run("SCAN", cursor, *options)
        assert isinstance(reply, list)
        cursor, page = reply
        assert isinstance(page, list)
        keys += page
        if cursor == b"0":
            return keys


def test_the_command_has_its_options(run: Driver) -> None:
    for number in range(300):
        run("SET", f"key:{number}", "v")
    everything = {b"key:%d" % number for number in range(300)}
    assert set(scan(run)) == everything
    assert set(scan(run, "COUNT", 1000)) == everything
    assert set(scan(run, "match", "key:1?", "COUNT", 7)) == {b"key:%d" % number for number in range(10, 20)}
    assert set(scan(run, "TYPE", "String")) == everything
    assert scan(run, "TYPE", "hash") == []


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (["abc"], "ERR invalid cursor"),
        (["-1"], "ERR invalid cursor"),
        ([""], "ERR invalid cursor"),
        (["18446744073709551616"], "ERR invalid cursor"),
        (["1" * 5000], "ERR invalid cursor"),
        (["0", "COUNT", "0"], "ERR syntax error"),
        (["0", "COUNT", "x"], "ERR value is not an integer or out of range"),
        (["0", "COUNT"], "ERR syntax error"),
        (["0", "FOO", "1"], "ERR syntax error"),
        (["0", "MATCH", "?" * 5000], "ERR pattern is longer than 4096 bytes"),
    ],
)
def test_bad_arguments_are_refused(run: Driver, options: list[str], error: str) -> None:
    assert run("SCAN", *options) == error


@pytest.mark.parametrize("cursor", ["18446744073709551615", "4294967296"])
def test_a_cursor_beyond_the_last_ends_the_scan(run: Driver, cursor: str) -> None:
    run("SET", "k", "v")
    assert run("SCAN", cursor) == [b"0", []]


# --- when keys expire ---


def test_a_key_is_there_until_an_entry_reaches_its_time(run: Driver) -> None:
    run("SET", "k", "v", "PX", 100)
    run.now_ms += 99
    assert run("GET", "k") == b"v"
    run.now_ms += 1
    assert run("GET", "k") is None
    assert run("DBSIZE") == 0


@pytest.mark.parametrize(
    "name", [name for name, each in COMMANDS.items() if each.on is KeyValue and each.kind is READ]
)
def test_every_read_hides_an_expired_key_and_removes_nothing(run: Driver, name: bytes) -> None:
    arguments = {b"DBSIZE": b"", b"KEYS": b"*", b"SCAN": b"0", b"MGET": b"stays k", b"EXISTS": b"stays k"}
    arguments[b"GETRANGE"] = b"k 0 -1"
    words, machine = [name, *arguments.get(name, b"k").split()], run.machine
    run("SET", "stays", "v", "PX", 101)
    without = machine.read(words, START_MS)
    run("SET", "k", "v", "PX", 100)
    digest = machine.digest()
    assert machine.read(words, START_MS + 100) == without != machine.read(words, START_MS + 99)
    assert machine.may_touch_expired(words, START_MS + 100) and not machine.may_touch_expired(
        words, START_MS + 99
    )
    assert machine.digest() == digest
    machine.read(words, START_MS + 100)
    assert run("ONCE", "s", 1, *words) != without, "an entry goes by the log's time alone"


def test_the_time_left_goes_by_the_readers_clock_unless_that_is_behind(run: Driver) -> None:
    run("SET", "k", "v", "PX", 100)
    assert run.machine.read([b"PTTL", b"k"], START_MS + 40) == 60
    assert run.machine.read([b"PTTL", b"k"], 0) == 100


def test_log_time_never_goes_back(run: Driver) -> None:
    run("SET", "k", "v", "PX", 100)
    run.now_ms += 50
    run("SET", "other", "v")
    run.now_ms -= 1000
    assert run("PTTL", "k") == 50
    run("SET", "late", "v", "PX", 10)
    assert run("PTTL", "late") == 10
    assert run.machine.at_ms == START_MS + 50


def test_time_passes_between_entries_not_within_one(run: Driver) -> None:
    replies = run.batch([b"SET", b"k", b"v", b"PX", b"1"], [b"GET", b"k"], [b"PTTL", b"k"])
    assert replies == ["OK", b"v", 1]


def test_a_key_set_anew_does_not_die_of_its_old_time(run: Driver) -> None:
    run("SET", "k", "v", "PX", 10)
    run("SET", "k", "w")
    run("SET", "l", "v", "PX", 10)
    run("DEL", "l")
    run("SET", "l", "w", "PX", 1000)
    run.now_ms += 500
    assert run("MGET", "k", "l") == [b"w", b"w"]
    assert run("PTTL", "l") == 500


def test_refreshing_or_replacing_times_does_not_fill_the_queue() -> None:
    times = ExpiryTimes()
    for at in range(100_000):
        times.set(b"refreshed", 10**9 + at)
        times.set(b"earlier", 10**9 - at)
    for at in range(20_000):
        times.set(b"lock", 2 * 10**9 + at)
        times.at_ms.pop(b"lock")
    assert len(times._heap) <= 2 * 2 + 1024
    assert times.next_ms() == 10**9 - 99_999


def with_stale_queue() -> Driver:
    """ "a" expires after "b", but the queue of times still has it before."""
    run = Driver()
    run("SET", "a", 1, "PX", 1000)
    run("SET", "b", 1, "PX", 1500)
    run("PEXPIRE", "a", 2000)
    for number in range(300):  # a and b are in no generation of versions any more
        run("SET", f"k{number}", 1)
    return run


@pytest.mark.parametrize("how", ["asks for the next time", "was restored"])
def test_a_leader_and_a_restored_node_agree_with_the_others_on_what_expires_together(
    how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only a leader asks when the next key is due, which puts its queue right; so does loading a snapshot.
    The order in which keys go is that of their versions: a difference would end a healthy node."""
    monkeypatch.setattr(keys_module, "GENERATION_KEYS", 100)
    run, other = with_stale_queue(), with_stale_queue()
    if how == "was restored":
        other.machine = Machine.load("test", list(other.machine.dump()))
    else:
        assert other.machine.next_expiry_ms() == START_MS + 1500
    for driver in (run, other):
        driver.now_ms = START_MS + 3000
        driver("~EXPIRE")
    assert run.machine.digest() == other.machine.digest()


ACTIONS = st.sampled_from(["set", "drop", "due", "next", "clear"])


@settings(max_examples=examples(100))
@given(st.lists(st.tuples(ACTIONS, st.integers(0, 5), st.integers(0, 60))))
def test_the_queue_agrees_with_a_plain_dict(steps: list[tuple[str, int, int]]) -> None:
    times, plain, now = ExpiryTimes(), dict[bytes, int](), 0
    for action, number, amount in steps:
        key = b"%d" % number
        if action == "set":
            times.set(key, now + amount)
            plain[key] = now + amount
        elif action == "drop":
            assert times.at_ms.pop(key, None) == plain.pop(key, None)
        elif action == "due":
            now += amount
            due = sorted((at, each) for each, at in plain.items() if at <= now)
            assert times.take_due(now) == [each for _, each in due]
            plain = {each: at for each, at in plain.items() if at > now}
        elif action == "clear":
            times.clear()
            plain.clear()
        assert times.at_ms == plain
        assert times.next_ms() == min(plain.values(), default=None)


def test_many_keys_at_once_let_other_threads_in(monkeypatch: pytest.MonkeyPatch) -> None:
    """As a long command does."""
    breaths: list[None] = []
    monkeypatch.setattr(keys_module, "breathe", lambda: breaths.append(None))
    times = ExpiryTimes()
    for number in range(5000):
        times.set(b"%d" % number, number % 7)
    assert len(times.take_due(10)) == 5000
    assert len(breaths) == 4


# --- which keys changed lately ---


def test_generations_turn_and_the_floor_rises(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys_module, "GENERATION_KEYS", 100)
    run = Driver()
    run("SET", "old", "1")
    kv = run.machine.kv
    for number in range(99):
        run("SET", f"k{number}", "1")
    run("SET", "k0", "1")
    assert kv.versions.last_change(b"old") == 1
    assert kv.versions.last_change(b"none") == 0
    for number in range(400):
        run("SET", f"l{number % 200}", "1")
    assert kv.versions.last_change(b"old") == kv.versions.last_change(b"none") == kv.versions.floor > 100
    assert kv.versions.last_change(b"l199") == run.machine.applied_index
    assert len(kv.versions.recent) <= 100 + 64
    assert len(kv.versions.older) <= 100 + 64


def test_long_names_are_bounded_by_their_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys_module, "GENERATION_BYTES", 100_000)
    run = Driver()
    for number in range(1000):
        run("SET", f"{number:01000d}", "1")
        run("DEL", f"{number:01000d}")
    kept = run.machine.kv.versions
    assert sum(map(len, (*kept.recent, *kept.older))) < 2 * (100_000 + 64_000)


def test_a_restored_machine_turns_at_the_same_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keys_module, "GENERATION_KEYS", 100)
    first, second = Driver(), Driver()
    for number in range(1, 700):
        first("SET", f"k{number}", "1")
        if number == 333:
            second.machine = Machine.load("test", first.machine.dump())
        elif number > 333:
            second("SET", f"k{number}", "1")
    assert first.machine.digest() == second.machine.digest()
    assert first.machine.kv.versions.floor > 333
