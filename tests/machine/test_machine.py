"""The machine as a whole: order, determinism, mixed batches, the ledger behind it."""

from __future__ import annotations

import pytest

from super_node.commands import COMMANDS, Error, Kind
from super_node.machine.machine import Machine, UnknownCommandError
from super_node.machine.strings import MAX_VALUE_BYTES
from super_node.machine.transactions import encode_transaction
from super_node.raft.application.batch import encode_commands
from super_node.raft.application.replicated import OutOfOrderError
from tests.machine.machine_support import Driver
from tests.support.clock import START_MS
from tests.support.policy import members_json, policy_json

POLICY, MEMBERS = policy_json(ban_threshold=10, max_spam=10), members_json("node-1")


Entry = tuple[int, int, int, list[list[bytes]]]  # index, term, time, commands


def entry(index: int, *commands: list[bytes], at_ms: int = START_MS, term: int = 1) -> Entry:
    return index, term, at_ms, list(commands)


# --- the order of entries ---


def test_entries_are_applied_one_after_the_other() -> None:
    machine = Machine("c")
    assert machine.apply_commands(*entry(1)) == []
    assert machine.apply_commands(*entry(2, [b"SET", b"k", b"v"], [b"GET", b"k"])) == ["OK", b"v"]
    assert machine.apply_commands(*entry(3, term=4, at_ms=0)) == []
    assert (machine.applied_index, machine.applied_term, machine.at_ms) == (3, 4, START_MS)


@pytest.mark.parametrize("index", [0, 1, 3, 4])
def test_an_entry_out_of_order_is_refused(index: int) -> None:
    machine = Machine("c")
    machine.apply_commands(*entry(1, [b"SET", b"k", b"v"]))
    before = machine.digest()
    with pytest.raises(OutOfOrderError):
        machine.apply_commands(*entry(index, [b"SET", b"k", b"w"]))
    assert machine.digest() == before


@pytest.mark.parametrize(
    "words",
    [
        [b"LPUSH", b"a", b"b"],
        [b""],
        [b"PING"],
        [b"FOLLOWER", b"FOO"],
        [b"RAFT", b"SNAPSHOT"],
        [b"RAFT", b"DIGEST"],
        [b"~VERSION"],
        [b"ONCE", b"s", b"1", b"NEW"],
        [b"ONCE", b"s", b"1", b"PING"],
        [b"ONCE", b"s", b"1", b"~EXPIRE"],
        [b"ONCE", b"s", b"1", b"ONCE", b"s", b"2", b"GET", b"a"],
        [b"ONCE", b"s", b"1", b"RAFT", b"DIGEST"],
        [b"~EXEC", encode_transaction([], [[b"NEW"]])],
        [b"~EXEC", encode_transaction([], [[b"~EXPIRE"]])],
    ],
)
@pytest.mark.parametrize("want_replies", [True, False])
def test_a_command_from_a_newer_version_stops_the_node(words: list[bytes], want_replies: bool) -> None:
    machine = Machine("c")
    with pytest.raises(UnknownCommandError):
        machine.apply_commands(*entry(1, [b"SET", b"k", b"v"], words), want_replies)


@pytest.mark.parametrize("want_replies", [True, False])
def test_a_comparison_of_digests_changes_nothing_and_is_noted(want_replies: bool) -> None:
    machine, other = Machine("c"), Machine("c")
    assert not machine.digest_due
    replies = machine.apply_commands(*entry(1, [b"SET", b"k", b"v"], [b"~DIGEST"]), want_replies)
    assert replies == (["OK", "OK"] if want_replies else [])
    other.apply_commands(*entry(1, [b"SET", b"k", b"v"]))
    assert machine.digest() == other.digest()
    assert machine.digest_due
    machine.digest_due = False
    with pytest.raises(UnknownCommandError):
        machine.apply_commands(*entry(2, [b"~DIGEST", b"x"]), want_replies)
    assert not machine.digest_due, "it takes no argument"
    machine.apply_commands(*entry(3, [b"~DIGEST"]), want_replies)
    machine.become(Machine("c"))
    assert not machine.digest_due


# --- reads ---


def test_every_read_of_the_table_is_answered_and_changes_nothing(run: Driver) -> None:
    run("~TERM", 1, POLICY, MEMBERS)
    run("SET", "k", "v")
    before = run.machine.digest()
    for spec in COMMANDS.values():
        if spec.kind is not Kind.READ:
            continue
        words = spec.name.split()
        words += [b"0"] * (abs(spec.arity) - len(words))
        for spelling in (words, [word.lower() for word in words], [word.title() for word in words]):
            assert run.machine.read(spelling, run.now_ms) == run.machine.read(words, run.now_ms)
        assert run.machine.digest() == before


def test_nothing_but_reads_is_read(run: Driver) -> None:
    before = run.machine.digest()
    for spec in COMMANDS.values():
        words = spec.name.split()
        words += [b"1"] * (abs(spec.arity) - len(words))
        if spec.kind is not Kind.READ:
            with pytest.raises(UnknownCommandError):
                run.machine.read(words, run.now_ms)
    for name in (b"~EXPIRE", b"~TERM", b"nothing"):
        with pytest.raises(UnknownCommandError):
            run.machine.read([name], run.now_ms)
    assert run.machine.digest() == before


def test_no_entry_makes_an_answer_of_any_size(run: Driver) -> None:
    """ONCE s 1 MGET a a a ... with a value of 64 MiB made every node pack gigabytes, at each start again."""
    large = bytes(MAX_VALUE_BYTES)
    run("SET", "a", large)
    answer = run("ONCE", "s", 1, "MGET", *["a"] * 1000)
    assert isinstance(answer, Error) and "more than" in answer
    assert run("MGET", "a", "b") == [large, None]
    commands = [*[[b"GET", b"a"]] * 3, [b"STRLEN", b"a"]]
    for words in (
        [b"~EXEC", encode_transaction([], commands)],
        [b"~ONCE", b"~2.run.1", b"1", encode_commands(commands)],
    ):
        first, *rest, length = run(*words)  # type: ignore[misc]
        assert first == large and length == MAX_VALUE_BYTES
        assert all(isinstance(each, Error) and "carried out" in each for each in rest)
