"""ONCE, transactions, and what nodes pass on: carried out at most once, and in one piece."""

from __future__ import annotations

import random

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.commands import OK, Error, RefusedError, Reply
from super_node.machine import keys as keys_module
from super_node.machine import snapshot
from super_node.machine.machine import Machine
from super_node.machine.sessions import fingerprint
from super_node.machine.transactions import encode_transaction
from super_node.raft.application.batch import BatchFormatError, decode_batch, encode_batch, encode_commands
from super_node.raft.application.sessions import (
    IDLE_MS,
    KEPT_REPLIES,
    MAX_FORWARDED_BYTES,
    MAX_STORED_REPLY_BYTES,
    Limits,
    SessionTable,
)
from tests.machine.machine_support import Driver
from tests.support.clock import START_MS
from tests.support.examples import examples

EXPIRED = "ERR session expired"
TOO_OLD = "ERR this sequence number is below"
HOUR = 3_600_000


def refused(reply: Reply, beginning: str) -> bool:
    return isinstance(reply, Error) and reply.startswith(beginning)


# --- the promise ---

SAID = st.sampled_from(
    [("INCR", "n"), ("APPEND", "s", "x"), ("SET", "n", "x", "GET"), ("DEL", "n"), ("INCR", "s"),
     ("GET", "n"), ("MGET", "n", "s"), ("GET",), ("FOLLOWER", "LEAVE", "w"), ("TYPE", "n"), ("PTTL", "n"),
     ("INCR", "n", "n")]
)  # fmt: skip


@settings(max_examples=examples(200))
@given(
    st.lists(SAID, min_size=1, max_size=12),
    st.lists(st.tuples(st.integers(0, 11), st.integers(0, 1), st.integers(1, 3)), max_size=60),
    st.booleans(),
)
def test_any_interleaving_of_retries_gives_the_first_answer(
    commands: list[tuple[str, ...]], sent: list[tuple[int, int, int]], together: bool
) -> None:
    """Against a model that carries out each (session, number) when it first comes, and never again."""
    once, plain = Driver(), Driver()
    first: dict[tuple[int, int], Reply] = {}
    for number, session, copies in sent:
        command = commands[number % len(commands)]
        words = [str(word).encode() for word in ("ONCE", f"s{session}", number + 1, *command)]
        if (session, number) not in first:
            first[session, number] = plain(*command)
        if together:  # in one entry
            replies = once.batch(*[words] * copies)
        else:
            replies = [once.batch(words)[0] for _ in range(copies)]
        assert replies == [first[session, number]] * copies
        assert [type(reply) for reply in replies] == [type(first[session, number])] * copies
    assert once.machine.kv.values == plain.machine.kv.values


@settings(max_examples=examples(60))
@given(st.randoms(use_true_random=False), st.integers(1, 3 * KEPT_REPLIES))
def test_at_most_one_execution_in_any_order_beyond_the_window_too(
    shuffle: random.Random, highest: int
) -> None:
    run = Driver()
    numbers = [number for number in range(1, highest + 1) for _ in range(3)]
    shuffle.shuffle(numbers)
    answers: dict[int, set[Reply]] = {}
    for number in numbers:
        reply = run("ONCE", "s", number, "INCR", f"n{number}")
        if not refused(reply, TOO_OLD):
            answers.setdefault(number, set()).add(reply)  # type: ignore[arg-type]
    assert all(given == {1} for given in answers.values())
    assert set(run.machine.kv.values) == {b"n%d" % number for number in answers}
    assert set(run.machine.kv.values.values()) <= {b"1"}
    # What a client keeps to, it can rely on.
    assert {*range(max(1, highest - KEPT_REPLIES + 1), highest + 1)} <= set(answers)


@pytest.mark.parametrize(
    ("first", "again", "same"),
    [
        (("SET", "a", "1"), ("set", "a", "1"), True),
        (("FOLLOWER", "LEAVE", "w"), ("follower", "leave", "w"), True),
        (("SET", "a", "1"), ("SET", "a", "2"), False),
        (("SET", "a", "1"), ("SET", "A", "1"), False),
        (("SET", "a", "1"), ("SET", "a", "1", "NX"), False),
        (("SET", "a", "1"), ("GET", "a"), False),
        (("MGET", "ab", "c"), ("MGET", "a", "bc"), False),
    ],
)
def test_the_same_number_with_another_command_is_an_error(
    run: Driver, first: tuple[str, ...], again: tuple[str, ...], same: bool
) -> None:
    answer = run("ONCE", "s", 1, *first)
    reply = run("ONCE", "s", 1, *again)
    assert reply == answer if same else refused(reply, "ERR this sequence number of the session was used")
    assert run("ONCE", "s", 1, *first) == answer


def test_a_large_answer_is_given_once_and_never_carried_out_again(run: Driver) -> None:
    value = "x" * (MAX_STORED_REPLY_BYTES + 1)
    run("SET", "k", value)
    assert run("ONCE", "s", 1, "GETDEL", "k") == value.encode()
    run("SET", "k", "new")
    assert refused(run("ONCE", "s", 1, "GETDEL", "k"), "ERR the command was carried out before")
    assert run("GET", "k") == b"new"
    run("SET", "k", "y" * (MAX_STORED_REPLY_BYTES - 3))
    assert run("ONCE", "s", 2, "GETDEL", "k") == run("ONCE", "s", 2, "GETDEL", "k")


@pytest.mark.parametrize(
    "words",
    [
        ("ONCE", "", 1, "INCR", "n"),
        ("ONCE", "s" * 129, 1, "INCR", "n"),
        ("ONCE", "s", 0, "INCR", "n"),
        ("ONCE", "s", "01", "INCR", "n"),
        ("ONCE", "s", 1),
    ],
)
def test_bad_words_are_refused_and_leave_no_session(run: Driver, words: tuple[str | int, ...]) -> None:
    assert refused(run(*words), "ERR ")
    assert run("EXISTS", "n") == 0
    assert len(run.machine.sessions) == 0


# --- the end of sessions ---


def test_an_idle_session_expires_by_log_time(run: Driver) -> None:
    run("ONCE", "s", 1, "INCR", "n")
    run.now_ms += IDLE_MS - 1
    assert run("ONCE", "s", 1, "INCR", "n") == 1  # and is used again with that
    run.now_ms += IDLE_MS - 1
    assert run("ONCE", "s", 2, "INCR", "n") == 2
    run.now_ms += IDLE_MS
    assert refused(run("ONCE", "s", 2, "INCR", "n"), EXPIRED)
    assert refused(run("ONCE", "s", 3, "INCR", "n"), EXPIRED)
    assert run("ONCE", "t", 3, "INCR", "n") == 3
    run.now_ms += 29 * 24 * HOUR
    assert refused(run("ONCE", "s", 2, "INCR", "n"), EXPIRED)
    run.now_ms += 2 * 24 * HOUR
    run("ONCE", "u", 1, "GET", "n")  # tombstones are looked through when a session is
    assert run("ONCE", "s", 2, "INCR", "n") == 4  # the promise is over: see the module


def use(sessions: SessionTable, name: str, number: int, now_ms: int = START_MS, reply: Reply = OK) -> str:
    """One ONCE: "new", "again" or "expired"."""
    mark = fingerprint([b"SET", b"a", b"b"])
    try:
        known = sessions.recall(name.encode(), number, mark, now_ms)
    except RefusedError as refusal:
        assert refused(refusal.error, EXPIRED)
        return "expired"
    if known is not None:
        assert known == (reply,)
        return "again"
    sessions.keep(name.encode(), number, mark, reply, now_ms)
    return "new"


def test_the_session_not_used_for_longest_makes_room() -> None:
    sessions = SessionTable(Limits(sessions=3))
    assert [use(sessions, name, 1) for name in "abcab"] == ["new"] * 3 + ["again"] * 2
    assert use(sessions, "d", 1) == "new"
    assert [use(sessions, name, 1) for name in "abcd"] == ["again", "again", "expired", "again"]
    assert (len(sessions), len(sessions.tombstones)) == (3, 1)
    assert use(copy_of(sessions, Limits(sessions=3)), "c", 1) == "expired"


def test_many_bytes_make_sessions_expire_but_never_the_one_in_use() -> None:
    sessions = SessionTable(Limits(table_bytes=20_000))
    for number in range(1, 30):
        assert use(sessions, "a", number, reply=b"x" * 3000) == "new"
    assert len(sessions) == 1
    for name in "bcdefghi":
        assert use(sessions, name, 1, reply=b"x" * 3000) == "new"
        assert sessions.taken_bytes <= 20_000
    assert [use(sessions, name, 1, reply=b"x" * 3000) for name in "abcd"] == ["expired"] * 4
    assert use(sessions, "i", 1, reply=b"x" * 3000) == "again"


def test_tombstones_are_bounded_by_number() -> None:
    sessions = SessionTable(Limits(sessions=1, tombstones=5))
    for number in range(10):
        assert use(sessions, f"s{number}", 1) == "new"
    assert len(sessions.tombstones) == 5
    assert [use(sessions, f"s{number}", 1) for number in range(4, 10)] == ["expired"] * 5 + ["again"]
    assert use(sessions, "s0", 1) == "new"


def test_a_crowd_expires_a_few_at_a_time_and_none_is_used_again() -> None:
    sessions = SessionTable()
    for number in range(200):
        use(sessions, f"s{number}", 1)
    later = START_MS + IDLE_MS
    assert use(sessions, "s150", 1, later) == "expired"
    assert len(sessions) > 150
    for number in range(20):
        use(sessions, "t", number + 1, later)
    assert (len(sessions), len(sessions.tombstones)) == (1, 200)
    assert {use(sessions, f"s{number}", 1, later) for number in range(200)} == {"expired"}
    for number in range(20):
        use(sessions, "u", number + 1, later + 31 * 24 * HOUR)
    assert len(sessions.tombstones) == 1  # that of "t"


# --- state ---


def copy_of(sessions: SessionTable, limits: Limits) -> SessionTable:
    """The same table, from a snapshot."""
    machine, twin = Machine("c"), Machine("c")
    machine.sessions, twin.sessions = sessions, SessionTable(limits)
    snapshot.load(twin, machine.dump())
    assert twin.digest() == machine.digest()
    return twin.sessions


@settings(max_examples=examples(100))
@given(
    st.lists(st.tuples(st.sampled_from("abcdef"), st.integers(1, 100), st.integers(0, HOUR)), max_size=150)
)
def test_a_restored_table_is_the_same_and_stays_so(uses: list[tuple[str, int, int]]) -> None:
    limits = Limits(sessions=4, table_bytes=6000, tombstones=3, idle_ms=8 * HOUR, tombstone_ms=10 * HOUR)
    first, now_ms = SessionTable(limits), START_MS
    second = SessionTable(limits)
    for at, (name, number, passed_ms) in enumerate(uses):
        now_ms += passed_ms
        use(first, name, number, now_ms)
        if at == len(uses) // 2:
            second = copy_of(first, limits)
        elif at > len(uses) // 2:
            use(second, name, number, now_ms)
            assert second.taken_bytes == first.taken_bytes
    if uses:
        assert (first.by_name, first.tombstones) == (second.by_name, second.tombstones)
    assert len(first.tombstones) == len({*first.tombstones}) == sum(count for _, count in first.hours) <= 3


# --- node sessions: what nodes pass on ---


def forwarded(number: int, *commands: tuple[str, ...], name: bytes = b"~1.run.1") -> list[bytes]:
    return [b"~ONCE", name, b"%d" % number, encode_commands([[w.encode() for w in c] for c in commands])]


def test_a_node_session_carries_out_all_or_nothing_and_answers_the_same_again(run: Driver) -> None:
    batch = forwarded(1, ("INCR", "n"), ("GET", "n"), ("INCR", "n", "x"), ("SET", "a", "b"))
    first = run.batch(batch)[0]
    assert first == [1, b"1", Error("ERR wrong number of arguments for 'incr' command"), OK]
    assert run.batch(batch, batch) == [first, first]
    assert run("GET", "n") == b"1"
    assert refused(
        run.batch(forwarded(1, ("INCR", "n")))[0], "ERR this sequence number of the session was used"
    )


def test_a_node_session_keeps_its_last_answer_only_and_takes_no_lower_number(run: Driver) -> None:
    for number in (1, 2, 5):
        run.batch(forwarded(number, ("INCR", "n")))
    for number in (1, 2, 3, 4):
        assert refused(run.batch(forwarded(number, ("INCR", "n")))[0], TOO_OLD)
    assert run.batch(forwarded(5, ("INCR", "n"))) == [[3]]
    assert run("GET", "n") == b"3"
    (session,) = run.machine.sessions.by_name.values()
    assert len(session.answers) == 1


def test_once_and_transactions_stand_in_a_node_session(run: Driver) -> None:
    inner = ("ONCE", "s", "1", "INCR", "n")
    assert run.batch(forwarded(1, inner, inner)) == [[1, 1]]
    assert run.batch(forwarded(2, inner), forwarded(1, inner, name=b"~2.run.1")) == [[1], [1]]
    data = encode_transaction([], [[b"INCR", b"n"], [b"GET", b"n"]])
    words = [b"~ONCE", b"~1.run.1", b"3", encode_commands([[b"~EXEC", data]])]
    assert run.batch(words, words) == [[[2, b"2"]]] * 2
    assert run("GET", "n") == b"2"


def test_a_clients_session_cannot_be_a_node_session(run: Driver) -> None:
    run.batch(forwarded(1, ("INCR", "n")))
    assert refused(run("ONCE", "~1.run.1", 1, "INCR", "n"), "ERR a session's name must not begin with '~'")
    assert run("GET", "n") == b"1"
    assert len(run.machine.sessions) == 1


def test_of_large_answers_a_node_session_keeps_what_fits(run: Driver) -> None:
    for key, size in (("small", 10), ("large", MAX_FORWARDED_BYTES), ("half", MAX_FORWARDED_BYTES // 2)):
        run("SET", key, "x" * size)
    batch = forwarded(1, ("GETDEL", "small"), ("GETDEL", "large"), ("GETDEL", "half"), ("GETDEL", "none"))
    first = run.batch(batch)[0]
    assert isinstance(first, list) and [len(value) if value else value for value in first] == [  # type: ignore[arg-type]
        10, MAX_FORWARDED_BYTES, MAX_FORWARDED_BYTES // 2, None,
    ]  # fmt: skip
    again = run.batch(batch)[0]
    assert isinstance(again, list) and [again[0], again[2], again[3]] == [first[0], first[2], None]
    assert refused(again[1], "ERR the command was carried out before, but its answer was too large")
    many = forwarded(2, *[("GET", "small")] * 4096)
    assert run.batch(many) == run.batch(many)
    (session,) = run.machine.sessions.by_name.values()
    assert len(session.answers[2]) <= MAX_FORWARDED_BYTES + 8


@pytest.mark.parametrize("data", [b"", b"\x80", b"\x91\x90", b"\x91\xc4\x01x"])
def test_what_is_no_array_of_commands_stops_the_node(run: Driver, data: bytes) -> None:
    with pytest.raises(BatchFormatError):
        run.batch([b"~ONCE", b"~1.run.1", b"1", data])


# --- ~EXEC and ~VERSION: atomic, and no change is missed ---


def execute(run: Driver, watched: dict[bytes, int], *commands: list[bytes]) -> Reply:
    return run.batch([b"~EXEC", encode_transaction(watched.items(), list(commands))])[0]


def version(run: Driver) -> int:
    seen = run.machine.read([b"~VERSION"], run.now_ms)
    assert isinstance(seen, int)
    return seen


def test_commands_follow_each_other_and_errors_stop_nothing(run: Driver) -> None:
    reply = execute(run, {}, [b"set", b"a", b"x"], [b"INCR", b"a"], [b"GET"], [b"GET", b"a"])
    assert reply == [
        OK,
        Error("ERR value is not an integer or out of range"),
        Error("ERR wrong number of arguments for 'get' command"),
        b"x",
    ]
    assert execute(run, {}) == []


def test_a_change_in_the_same_entry_counts(run: Driver) -> None:
    seen = version(run)
    data = encode_transaction({b"a": seen}.items(), [[b"SET", b"done", b"1"]])
    assert run.batch([b"SET", b"a", b"1"], [b"~EXEC", data]) == [OK, None]
    seen = version(run)
    data = encode_transaction({b"a": seen}.items(), [[b"SET", b"done", b"1"]])
    assert run.batch([b"~EXEC", data], [b"SET", b"a", b"1"], [b"~EXEC", data]) == [[OK], OK, None]


KEYS = st.sampled_from([b"a", b"b", b"c", b"d"])
CHANGES = st.one_of(
    st.tuples(st.just(b"SET"), KEYS, st.just(b"1")),
    st.tuples(st.sampled_from([b"DEL", b"GETDEL", b"INCR", b"PERSIST", b"GET", b"GETEX"]), KEYS),
    st.tuples(st.just(b"APPEND"), KEYS, st.just(b"1")),
    st.tuples(st.just(b"EXPIRE"), KEYS, st.sampled_from([b"1", b"100", b"-1"])),
    st.tuples(st.just(b"GETEX"), KEYS, st.just(b"EX"), st.just(b"1")),
    st.tuples(st.just(b"SET"), KEYS, st.just(b"2"), st.sampled_from([b"NX", b"XX", b"KEEPTTL"])),
    st.tuples(st.just(b"MSETNX"), KEYS, st.just(b"1"), KEYS, st.just(b"2")),
    st.just((b"FLUSHALL",)),
    st.just((b"MGET", b"a", b"b", b"c", b"d")),
)


@settings(max_examples=examples(300))
@given(
    st.lists(st.tuples(CHANGES, st.integers(0, 1500)), max_size=12),
    st.integers(0, 12),
    KEYS,
    st.integers(1, 6),
    st.integers(0, 2),
)
def test_what_changed_the_key_or_its_expiry_is_never_missed(
    steps: list[tuple[tuple[bytes, ...], int]], watch_at: int, key: bytes, generation: int, few: int
) -> None:
    """With generations of a few keys too. And without forgetting nothing else makes EXEC fail."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(keys_module, "GENERATION_KEYS", generation)
        patch.setattr(keys_module, "_WEIGHED_AT_ONCE", 1)
        patch.setattr("super_node.machine.keyspace._FEW_KEYS", few)
        forgetful = Driver()
        check(forgetful, steps, watch_at, key, exact=False)
    check(Driver(), steps, watch_at, key, exact=True)


def check(
    run: Driver, steps: list[tuple[tuple[bytes, ...], int]], watch_at: int, key: bytes, exact: bool
) -> None:
    kv = run.machine.kv
    seen, changed, written = 0, False, False
    for at, (words, passed_ms) in enumerate(steps):
        if at == watch_at:
            seen, changed, written = version(run), False, False
        run.now_ms += passed_ms
        before = kv.values.get(key), kv.expiries.get(key)
        run.batch(list(words))
        changed = changed or (kv.values.get(key), kv.expiries.get(key)) != before
        written = written or words[0] not in (b"GET", b"MGET")  # SET of the same value is a change too
    reply = execute(run, {key: seen}, [b"EXISTS", b"none"])
    assert reply is None if changed else reply is None or reply == [0]
    if exact and not changed and not written:
        assert reply == [0]


def test_flushall_of_many_keys_changes_every_key(run: Driver) -> None:
    run.batch(*[[b"SET", b"k%d" % number, b"1"] for number in range(2000)])
    seen = version(run)
    run("FLUSHALL")
    assert execute(run, {b"k7": seen}, [b"EXISTS", b"none"]) is None
    seen = version(run)
    run("SET", "b", "1")
    assert execute(run, {b"a": seen}, [b"EXISTS", b"none"]) == [0]
    assert execute(run, {b"b": seen}, [b"EXISTS", b"none"]) is None


# --- the data of an entry ---


@pytest.mark.parametrize(
    "value",
    [
        [],
        [1],
        [1, [], "a newer version's field"],
        ["1", []],
        [-1, []],
        [2**54, []],
        [1, None],
        [1, [[]]],
        [1, [["GET"]]],
        [1, [[b"GET", 5]]],
        {"at_ms": 1, "commands": []},
    ],
)
def test_what_is_no_batch_is_refused(value: object) -> None:
    with pytest.raises(BatchFormatError):
        decode_batch(msgspec.msgpack.encode(value))


def test_bytes_behind_the_batch_are_refused() -> None:
    with pytest.raises(BatchFormatError):
        decode_batch(encode_batch(1, [[b"GET", b"k"]]) + b"\x00")
