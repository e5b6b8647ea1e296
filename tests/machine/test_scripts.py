"""EVAL and EVALSHA in the machine. tests/proof/libraries/ compares what each script does with Redis."""

from __future__ import annotations

import re
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from redis.lock import Lock

from super_node.commands import COMMANDS, LEAST, MOST, Error
from super_node.machine import scripts
from super_node.machine.machine import Machine
from super_node.machine.script_table import KNOWN, TABLE, sha_of
from super_node.runtime.rules import NEWEST
from tests.machine.machine_support import Driver, as_bytes
from tests.support.examples import examples

RELEASE = sha_of(Lock.LUA_RELEASE_SCRIPT.encode())
# Of each version's rows, so that none comes or goes once nodes run it.
RELEASED = {7: b"911bb5354d0075d30cf92322a6abc953ee6dbc55"}


@pytest.fixture
def run() -> Driver:
    return newest()


def newest() -> Driver:
    driver = Driver()
    driver("~RULES", NEWEST)
    return driver


def sha(script: scripts.Script) -> bytes:
    return next(name for name, (each, _) in KNOWN.items() if each is script)


def test_the_table() -> None:
    assert len(KNOWN) == sum(map(len, TABLE.values()))
    assert all(re.fullmatch(b"[0-9a-f]{40}", name) for name in KNOWN)
    assert all(name in COMMANDS for script, _ in KNOWN.values() for name in script.calls)
    marks = {rules: sha_of("".join(sorted(row[0] for row in rows)).encode()) for rules, rows in TABLE.items()}
    assert marks == RELEASED, "a new script needs a new version of the rules: machine/script_table.py"
    assert max(TABLE) <= NEWEST


@pytest.mark.parametrize(
    "call", [("EVAL", Lock.LUA_RELEASE_SCRIPT), ("evalsha", RELEASE), ("EvalSha", RELEASE.upper())]
)
def test_a_lock_is_released_only_by_its_holder(run: Driver, call: tuple[str, str | bytes]) -> None:
    run("SET", "lock", "mine")
    assert (run(*call, 1, "lock", "theirs"), run("GET", "lock")) == (0, b"mine")
    assert (run(*call, 1, "lock", "mine"), run("GET", "lock")) == (1, None)


def test_an_unknown_script_is_refused_with_what_to_use(run: Driver) -> None:
    text = Lock.LUA_RELEASE_SCRIPT + " "
    name = sha_of(text.encode()).decode()
    run("SET", "lock", "mine")
    assert re.match(f"ERR unknown script {name}: .*DELEX", str(run("EVAL", text, 1, "lock", "mine")))
    assert re.match("NOSCRIPT .*DELEX", str(run("EVALSHA", name, 1, "lock", "mine")))
    assert run("GET", "lock") == b"mine"


def test_a_script_of_later_rules_is_answered_as_a_release_without_it_does(
    run: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    words = ("EVAL", Lock.LUA_RELEASE_SCRIPT, 1, "lock", "mine")
    monkeypatch.delitem(KNOWN, RELEASE)
    without = run(*words)
    monkeypatch.setitem(KNOWN, RELEASE, (scripts.delete_if_mine, NEWEST + 1))
    assert isinstance(without, Error) and run(*words) == without


@pytest.mark.parametrize(
    ("rest", "error"),
    [
        ("x", "not an integer"),
        ("-1", "negative"),
        ("2 a", "greater"),
        ("0 a", "at least"),
        ("1 a", "at least"),
    ],
)
def test_wrong_numbers_of_keys(run: Driver, rest: str, error: str) -> None:
    assert error in str(run("EVALSHA", RELEASE, *rest.split()))


def test_a_counter_keeps_the_time_of_its_first_hit(run: Driver) -> None:
    count = ("EVALSHA", sha(scripts.count_from_zero), 1, "n", 10, 2)
    assert run(*count) == 2
    run.now_ms += 9999
    assert (run(*count), run("PTTL", "n")) == (4, 1)
    run.now_ms += 1
    assert (run(*count), run("PTTL", "n")) == (2, 10_000)


def test_the_window_slides_with_the_time_of_the_log(run: Driver) -> None:
    def admitted() -> int:
        hit = ("EVALSHA", sha(scripts.count_in_sliding_window), 2, "before", "now", 10, 60, 1)
        return sum(run(*hit) == 1 for _ in range(15))

    assert admitted() == 10
    run.now_ms += 60_000
    assert admitted() == 0
    run.now_ms += 30_000
    assert admitted() == 5
    run.now_ms += 120_000
    assert admitted() == 10


def test_a_search_of_all_keys_has_a_limit_for_each_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.machine.strings.MAX_KEYS_TO_SEARCH", 2)
    run = newest()
    clear = ("EVALSHA", sha(scripts.delete_matching), 1, "a*")
    run("MSET", "a1", 1, "a2", 1, "b", 1)
    assert "SCAN and UNLINK" in str(run(*clear))
    run("DEL", "a2")
    assert (run(*clear), run("KEYS", "*")) == (1, [b"b"])
    replies = run.batch(*[[as_bytes(word) for word in clear]] * 3)
    assert [isinstance(reply, Error) for reply in replies] == [False, False, True]
    assert run(*clear) == 0


@pytest.mark.parametrize("pattern", ["*a*", "a?*", "[a]*", "\\a*", "a", ""])
def test_a_search_takes_only_a_prefix(run: Driver, pattern: str) -> None:
    run("SET", "a", 1)
    assert "prefix*" in str(run("EVALSHA", sha(scripts.delete_matching), 1, pattern))
    assert run("DBSIZE") == 1


def test_a_long_token_is_for_one_key_only(run: Driver) -> None:
    take = ("EVALSHA", sha(scripts.take_if_all_free))
    assert "at most 256 bytes" in str(run(*take, 2, "a", "b", "t" * 257, 1000))
    assert (run(*take, 1, "a", "t" * 257, 1000), run(*take, 2, "b", "c", "t" * 256, 1000)) == (1, 2)


@pytest.mark.parametrize(("limit", "admitted"), [("2.5", 2), ("2.0", 2), ("inf", 5), ("1e+999", 5)])
def test_a_limit_need_not_be_an_integer(run: Driver, limit: str, admitted: int) -> None:
    hit = ("EVALSHA", sha(scripts.count_in_sliding_window), 2, "before", "now", limit, 60, 1)
    assert [run(*hit) for _ in range(5)] == [1] * admitted + [None] * (5 - admitted)


WORDS = st.sampled_from(
    ["a", "b", "", "true", "PX", 0, 1, 2, 70, -1, 5000, LEAST, MOST, MOST // 1000 - 2**40]
)
CALLS = st.tuples(st.sampled_from(sorted(KNOWN)), st.integers(0, 3), st.lists(WORDS, min_size=3, max_size=6))


@settings(max_examples=examples(200))
@given(st.lists(st.tuples(WORDS, WORDS), max_size=4), st.lists(CALLS, max_size=20))
def test_no_words_stop_a_node_or_spoil_a_snapshot(values: list[Any], calls: list[Any]) -> None:
    """Under ONCE, so that the answers are part of the state."""
    run = newest()
    for key, value in values:
        run("SET", key, value)
    for number, (name, count, words) in enumerate(calls, 1):
        run("ONCE", "session", number, "EVALSHA", name, count, *words)
        run.now_ms += 1
    assert Machine.load("test", run.machine.dump()).digest() == run.machine.digest()


def test_a_backoff_beyond_64_bits_is_refused(run: Driver) -> None:
    run("SET", "n", 99)
    assert "invalid expire time" in str(
        run("EVALSHA", sha(scripts.hit_with_backoff), 1, "n", LEAST, 1, "false", "true")
    )
    assert run("GET", "n") == b"99"
