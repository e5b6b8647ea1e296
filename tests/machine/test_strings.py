"""The value commands by table: what is sent, one word after the other, and what is answered."""

from __future__ import annotations

import tracemalloc

import pytest

from super_node.commands import Reply, Simple
from super_node.machine.machine import Machine
from tests.machine.machine_support import Driver, as_bytes

SYNTAX = "ERR syntax error"
INTEGER = "ERR value is not an integer or out of range"
OVERFLOW = "ERR increment or decrement would overflow"
SET_TIME = "ERR invalid expire time in 'set' command"
EXPIRE_TIME = "ERR invalid expire time in 'expire' command"
NX_AND_OTHERS = "ERR NX and XX, GT or LT options at the same time are not compatible"
START_S = 1_700_000_000
LARGEST = 2**63 - 1

STORIES: dict[str, list[tuple[str, object]]] = {
    "get and set": [("GET k", None), ("SET k v", "OK"), ("get k", b"v"), ("Set k w", "OK"), ("GeT k", b"w")],
    "nx": [("SET k v NX", "OK"), ("SET k w nx", None), ("GET k", b"v"), ("SET k w NX NX GET", b"v")],
    "xx": [("SET k v XX", None), ("EXISTS k", 0), ("SET k v", "OK"), ("SET k w xx", "OK"), ("GET k", b"w")],
    "set get": [("SET k v GET", None), ("SET k w GET", b"v"), ("SET k x XX GET", b"w"), ("GET k", b"x")],
    "set nx get": [("SET k v NX GET", None), ("GET k", b"v"), ("SET k w NX GET", b"v"), ("GET k", b"v")],
    "ifeq": [
        ("SET k new IFEQ old", None),
        ("EXISTS k", 0),
        ("SET k old", "OK"),
        ("SET k new ifeq wrong", None),
        ("SET k new IFEQ old", "OK"),
        ("GET k", b"new"),
        ("SET k x IFEQ wrong GET", b"new"),
        ("SET k x IFEQ new GET EX 10", b"new"),
        ("TTL k", 10),
        ("SET k y IFEQ", SYNTAX),
        ("SET k y IFEQ x NX", SYNTAX),
        ("SET k y XX IFEQ x", SYNTAX),
        ("GET k", b"x"),
    ],
    "set with a time": [
        ("SET k v EX 10", "OK"),
        ("PTTL k", 10_000),
        ("SET k v px 1500", "OK"),
        ("PTTL k", 1500),
        (f"SET k v EXAT {START_S + 7}", "OK"),
        ("TTL k", 7),
        (f"SET k v PXAT {START_S * 1000 + 77}", "OK"),
        ("PTTL k", 77),
        ("SET k w KEEPTTL", "OK"),
        ("PTTL k", 77),
        ("SET k w", "OK"),
        ("PTTL k", -1),
        ("SET k w KEEPTTL", "OK"),
        ("PTTL k", -1),
        ("SET k w EX 10 EX 20", "OK"),
        ("TTL k", 20),
    ],
    "set with a time that has passed": [
        ("SET k old", "OK"),
        ("SET k v EXAT 1", "OK"),
        ("GET k", None),
        ("DBSIZE", 0),
        (f"SET k v PXAT {START_S * 1000}", "OK"),
        ("EXISTS k", 0),
        ("SET k v EXAT 1 GET", None),
        ("SCAN 0", [b"0", []]),
    ],
    "set with wrong options": [
        ("SET k v EX", SYNTAX),
        ("SET k v EX 10 PX 10", SYNTAX),
        ("SET k v EX 10 KEEPTTL", SYNTAX),
        ("SET k v KEEPTTL EX 10", SYNTAX),
        ("SET k v NX XX", SYNTAX),
        ("SET k v PERSIST", SYNTAX),
        ("SET k v EX x", INTEGER),
        ("SET k v EX 0", SET_TIME),
        (f"SET k v EX {LARGEST}", SET_TIME),
        (f"SET k v PX {LARGEST}", SET_TIME),
        ("EXISTS k", 0),
        (f"SET k v PXAT {LARGEST}", "OK"),
        ("GET k", b"v"),
    ],
    "getdel": [("SET k v EX 9", "OK"), ("GETDEL k", b"v"), ("GETDEL k", None), ("TTL k", -2)],
    "getex": [
        ("GETEX k EX abc", None),
        ("SET k v", "OK"),
        ("GETEX k", b"v"),
        ("TTL k", -1),
        ("GETEX k EX 10", b"v"),
        ("TTL k", 10),
        ("GETEX k EX 0", "ERR invalid expire time in 'getex' command"),
        ("GETEX k PERSIST EX 1", SYNTAX),
        ("GETEX k EX 1 PERSIST", SYNTAX),
        ("GETEX k KEEPTTL", SYNTAX),
        ("GETEX k persist", b"v"),
        ("TTL k", -1),
        ("GETEX k PXAT 1", b"v"),
        ("EXISTS k", 0),
    ],
    "del and exists": [
        ("MSET a 1 b 2 c 3", "OK"),
        ("EXISTS a b x a", 3),
        ("DEL a a x b", 2),
        ("DEL a", 0),
        ("KEYS *", [b"c"]),
        ("DBSIZE", 1),
    ],
    "many at once": [
        ("MSET a 1 b 2 a 3", "OK"),
        ("MGET a x b", [b"3", None, b"2"]),
        ("MSETNX x 1 a 9", 0),
        ("MSETNX x 1 y 2 x 3", 1),
        ("MGET x y", [b"3", b"2"]),
        ("MSET a 1 b", "ERR wrong number of arguments for 'mset' command"),
        ("MSETNX a 1 b", "ERR wrong number of arguments for 'msetnx' command"),
        ("EXPIRE a 10", 1),
        ("MSET a 5", "OK"),
        ("TTL a", -1),
    ],
    "numbers": [
        ("INCR n", 1),
        ("INCRBY n 41", 42),
        ("DECRBY n 50", -8),
        ("DECR n", -9),
        ("GET n", b"-9"),
        ("EXPIRE n 10", 1),
        ("INCR n", -8),
        ("TTL n", 10),
        ("INCRBY n +1", INTEGER),
        ("INCRBY n 9223372036854775808", INTEGER),
        ("DECRBY n -9223372036854775808", "ERR decrement would overflow"),
        (f"SET n {LARGEST}", "OK"),
        ("INCR n", OVERFLOW),
        ("INCRBY n 0", LARGEST),
        (f"SET n {-LARGEST - 1}", "OK"),
        ("DECR n", OVERFLOW),
    ],
    "no numbers": [
        (f"SET k {word}\nINCR k", INTEGER)
        for word in ("x", "1.5", "01", "+1", "-0", "00", "1_000", "0x1", "9223372036854775808", "\u00b2", "-")
    ],
    "append and strlen": [
        ("STRLEN k", 0),
        ("APPEND k ab", 2),
        ("EXPIRE k 10", 1),
        ("APPEND k c", 3),
        ("GET k", b"abc"),
        ("STRLEN k", 3),
        ("TTL k", 10),
    ],
    "type": [("TYPE k", Simple("none")), ("SET k v", "OK"), ("TYPE k", Simple("string"))],
    "expire": [
        ("EXPIRE k 10", 0),
        ("PTTL k", -2),
        ("SET k v", "OK"),
        ("PTTL k", -1),
        ("EXPIRE k 10", 1),
        ("TTL k", 10),
        ("PEXPIRE k 1499", 1),
        ("TTL k", 1),
        ("PEXPIRE k 1500", 1),
        ("TTL k", 2),
        ("PERSIST k", 1),
        ("PERSIST k", 0),
        ("EXPIRE k x", INTEGER),
        (f"EXPIRE k {LARGEST}", EXPIRE_TIME),
        (f"EXPIRE k {-LARGEST}", EXPIRE_TIME),
        (f"PEXPIRE k {LARGEST}", "ERR invalid expire time in 'pexpire' command"),
        ("EXPIRE none x FOO", "ERR Unsupported option FOO"),
        ("EXPIRE none x", INTEGER),
        ("EXPIRE k 0", 1),
        ("EXISTS k", 0),
    ],
    "expire on conditions": [
        ("SET k v", "OK"),
        ("EXPIRE k 10 XX", 0),
        ("EXPIRE k 10 GT", 0),
        ("EXPIRE k 10 nx", 1),
        ("EXPIRE k 20 NX", 0),
        ("EXPIRE k 10 GT", 0),
        ("EXPIRE k 11 GT", 1),
        ("EXPIRE k 11 LT", 0),
        ("EXPIRE k 10 LT XX", 1),
        ("PERSIST k", 1),
        ("EXPIRE k 5 LT XX", 0),
        ("EXPIRE k 5 LT", 1),
        ("EXPIRE k 5 NX GT", NX_AND_OTHERS),
        ("EXPIRE k 5 LT GT", "ERR GT and LT options at the same time are not compatible"),
    ],
    "delex": [
        ("DELEX k IFNE v", 0),
        ("SET k v", "OK"),
        ("DELEX k IFEQ other", 0),
        ("DELEX k IFNE v", 0),
        ("DELEX k IFEQ", "ERR wrong number of arguments for 'delex' command"),
        ("DELEX k IFDEQ v", "ERR Invalid condition. Use IFEQ or IFNE"),
        ("DELEX k ifeq v", 1),
        ("SET k v\nDELEX k IFNE other", 1),
        ("SET k v\nDELEX k", 1),
        ("EXISTS k", 0),
    ],
    "a value takes its time along, to the millisecond": [
        ("PSETEX a 1499 v\nSETEX b 99 w\nRENAME a b", "OK"),
        ("PEXPIRETIME b", START_S * 1000 + 1499),
        ("EXPIRETIME b", START_S + 1),
        ("EXPIRETIME a", -2),
        ("COPY b c\nPTTL c", 1499),
        ("SET a x\nCOPY a c REPLACE\nEXPIRETIME c", -1),
        (f"EXPIREAT c {START_S + 5}\nPTTL c", 5000),
        (f"PEXPIREAT c {START_S * 1000}\nKEYS *", [b"b", b"a"]),
    ],
    "flushall": [
        ("MSET a 1 b 2", "OK"),
        ("EXPIRE a 10", 1),
        ("FLUSHALL FOO", SYNTAX),
        ("FLUSHALL SYNC ASYNC", SYNTAX),
        ("DBSIZE", 2),
        ("FLUSHALL async", "OK"),
        ("DBSIZE", 0),
        ("SCAN 0", [b"0", []]),
        ("SET a 1 KEEPTTL", "OK"),
        ("TTL a", -1),
        ("flushall SYNC", "OK"),
        ("KEYS *", []),
    ],
    "keys": [
        ("MSET one 1 two 2 three 3", "OK"),
        ("KEYS t*", [b"two", b"three"]),
        ("KEYS ???", [b"one", b"two"]),
        ("KEYS nothing", []),
        (f"KEYS {'?' * 5000}", "ERR pattern is longer than 4096 bytes"),
    ],
    "too few or too many words, as only a faulty peer could log them": [
        ("GET", "ERR wrong number of arguments for 'get' command"),
        ("SET k", "ERR wrong number of arguments for 'set' command"),
        ("INCR a b", "ERR wrong number of arguments for 'incr' command"),
        ("APPEND a", "ERR wrong number of arguments for 'append' command"),
    ],
}


@pytest.mark.parametrize("story", STORIES)
def test_story(run: Driver, story: str) -> None:
    for lines, expected in STORIES[story]:
        reply: Reply = None
        for line in lines.split("\n"):
            reply = run(*line.split(" "))
        assert (lines, reply) == (lines, expected)
        assert type(reply) is type(expected) or isinstance(reply, str)


def test_any_bytes_are_keys_and_values(run: Driver) -> None:
    for word in (b"", b"\x00\xff\r\n", b" ", b"x" * 100_000, "ключ".encode()):
        run("SET", word, word)
        assert run("GET", word) == word
        assert run("DEL", word) == 1


def test_the_longest_value_is_64_mib(run: Driver) -> None:
    run("SET", "k", b"x" * (64 * 2**20 - 1))
    assert run("APPEND", "k", "y") == 64 * 2**20
    assert run("APPEND", "k", "z") == "ERR string exceeds maximum allowed size"
    assert run("APPEND", "k", "") == 64 * 2**20


@pytest.mark.parametrize(
    ("line", "use"),
    [
        ("REWARD HISTORY a b", "REWARD HISTORY name [COUNT n]"),
        ("reward history a LIMIT 3", "REWARD HISTORY name [COUNT n]"),
        ("REWARD TOP 1 2", "REWARD TOP [n]"),
        ("FOLLOWER LIST 0 COUNT", "FOLLOWER LIST [cursor [COUNT n] [STATE active|banned|left]]"),
        ("FOLLOWER LIST 0 STATE happy", "FOLLOWER LIST [cursor [COUNT n] [STATE active|banned|left]]"),
        ("FOLLOWER JOIN a 1.0 b c", "FOLLOWER JOIN name version [address]"),
    ],
)
def test_wrong_arguments_of_our_own_commands_are_answered_with_their_use(
    run: Driver, line: str, use: str
) -> None:
    words = line.split()
    assert run(*words) == run("ONCE", "s", 1, *words) == f"ERR use {use}"
    if "JOIN" not in line:
        assert run.machine.read([as_bytes(word) for word in words], run.now_ms) == f"ERR use {use}"


def test_append_makes_a_large_value_longer_without_a_copy(run: Driver) -> None:
    size = 16 * 1024 * 1024
    tracemalloc.start()
    try:
        run("SET", "k", bytes(size))
        tracemalloc.reset_peak()
        for number in range(20):
            assert run("APPEND", "k", "x") == size + number + 1
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 1.5 * size  # a copy takes twice the size while it is made
    assert run("GET", "k") == bytes(size) + b"x" * 20


def test_append_changes_no_reply_given_before(run: Driver) -> None:
    old = b"v" * 100_000
    run("SET", "k", old)
    given = [run("GET", "k"), run("MGET", "k"), run("SET", "k", old, "GET"), run("GETEX", "k")]
    assert run("APPEND", "k", "tail") == run("STRLEN", "k") == len(old) + 4
    assert given == [old, [old], old, old]
    machine = run.machine
    assert Machine.load("test", machine.dump()).digest() == machine.digest()
    assert run("GETDEL", "k") == old + b"tail"


def test_one_entry_copies_no_more_than_the_longest_value(run: Driver) -> None:
    run("SET", "a", bytes(33 * 2**20))
    first, second = run.batch([b"COPY", b"a", b"b"], [b"COPY", b"a", b"c"])
    assert first == 1 and "again" in str(second)
    assert run("COPY", "a", "c") == 1
    assert run("GET", "c") == run("GET", "a") and run("GET", "c") is not run("GET", "a")
