"""The descriptions of commands, how a request finds its own, and patterns."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import super_node.clients.server  # all commands are known once the node is imported
import super_node.server.assembly  # noqa: F401
from super_node.commands import (
    COMMANDS,
    CONNECTION,
    CONTAINERS,
    LONGEST_PATTERN,
    ONE,
    PLAIN,
    READ,
    WRITE,
    Arguments,
    Command,
    Error,
    RefusedError,
    Reply,
    command,
    glob_matcher,
    lookup,
)
from super_node.machine.strings import KeyValue
from tests.machine.machine_support import RealRedis
from tests.support.examples import examples, for_each
from tests.support.nodes import Nodes, through

CONTRACT = (
    "PING ECHO HELLO AUTH SELECT QUIT RESET INFO TIME COMMAND MULTI EXEC DISCARD WATCH UNWATCH ONCE "
    "GET SET GETDEL GETEX DEL EXISTS MGET MSET MSETNX INCR DECR INCRBY DECRBY APPEND STRLEN TYPE "
    "EXPIRE PEXPIRE TTL PTTL PERSIST SCAN KEYS DBSIZE FLUSHALL "
    "SUBSCRIBE PSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE READONLY READWRITE ASKING"
)
CONTRACT_CONTAINERS = {
    "ACL": "WHOAMI USERS LIST GETUSER CAT GENPASS DRYRUN LOG LOAD SETUSER DELUSER",
    "CLIENT": "ID SETNAME GETNAME SETINFO LIST INFO",
    "COMMAND": "COUNT DOCS INFO LIST",
    "CONFIG": "GET",
    "RAFT": "INFO LEADER MEMBERS ADD PROMOTE REMOVE TRANSFER SNAPSHOT BACKUP DIGEST",
    "CLUSTER": "SLOTS SHARDS NODES INFO MYID KEYSLOT",
    "FOLLOWER": "JOIN REPORT LEAVE INFO LIST PARDON",
    "REWARD": "BALANCE CLAIM TOP HISTORY",
    "INTERVAL": "CURRENT SHOW",
}
OWN = (
    b"NODE",
    b"FOLLOWER",
    b"REWARD",
    b"INTERVAL",
    b"NOTICE",
    b"RAFT",
    b"FLEET",
    b"OWNER",
    b"REQUEST",
    b"LOGIN",
    b"MONEY",
    b"PLAN",
)  # Redis does not have them


def request(spec: Command, words: int) -> list[bytes]:
    name = spec.name.split(b" ")
    return name + [b"x"] * (words - len(name))


def test_every_command_of_the_contract_is_known() -> None:
    names = [f"{first} {second}" for first, all in CONTRACT_CONTAINERS.items() for second in all.split()]
    assert {name.encode() for name in (*CONTRACT.split(), *names)} <= set(COMMANDS)


@for_each(COMMANDS.values(), name=lambda spec: spec.name.decode())
def test_each_row_is_found_in_any_case_with_its_fewest_words(spec: Command) -> None:
    words = request(spec, spec.fewest)
    assert lookup(words) is spec
    assert lookup([word.lower() for word in words]) is spec
    assert lookup([word.capitalize() for word in words]) is spec


@for_each(COMMANDS.values(), name=lambda spec: spec.name.decode())
def test_each_row_refuses_too_few_and_too_many_words(spec: Command) -> None:
    fewest, most = spec.fewest, spec.most
    wrong = Error(f"ERR wrong number of arguments for '{spec.shown_name}' command")
    if spec.container in OWN and spec.use != spec.name.decode():
        wrong = Error(f"ERR use {spec.use}")
    if fewest > len(spec.name.split()):
        assert lookup(request(spec, fewest - 1)) == wrong
    if most < 100:
        assert lookup(request(spec, most + 1)) == wrong
    elif spec.name != b"COMMAND":  # there another word is a subcommand
        assert lookup(request(spec, fewest + 1)) is spec


@pytest.mark.parametrize("container", sorted(CONTAINERS))
def test_containers_explain_themselves(container: bytes) -> None:
    found = lookup([container, b"help"])
    assert isinstance(found, Command)
    assert found.kind is CONNECTION
    lines = found.function(None, [container.lower(), b"help"])
    for spec in CONTAINERS[container].values():
        assert f"{spec.use}: {spec.help}" in lines
        assert spec.use.startswith(spec.name.decode())


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ([b"FOO"], "ERR unknown command 'FOO', with args beginning with: "),
        ([b"foo", b"a", b"b'c"], "ERR unknown command 'foo', with args beginning with: 'a' 'b'c' "),
        ([b"FOO\r\nBAR", b"a"], "ERR unknown command 'FOO  BAR', with args beginning with: 'a' "),
        ([b"\xc2\x9b1m\xd7\xb5"], "ERR unknown command ' 1m ', with args beginning with: "),
        ([b"\xff"], "ERR unknown command '\\xff', with args beginning with: "),
        ([b"~OPEN", b"1"], "ERR unknown command '~OPEN', with args beginning with: '1' "),
        ([b"FOLLOWER JOIN", b"a"], "ERR unknown command 'FOLLOWER JOIN', with args beginning with: 'a' "),
        ([b""], "ERR unknown command '', with args beginning with: "),
        ([], "ERR empty command"),
        ([b"follower", b"foo"], "ERR unknown subcommand 'foo'. Try FOLLOWER HELP."),
        ([b"Client"], "ERR wrong number of arguments for 'client' command"),
        ([b"reward", b"history"], "ERR use REWARD HISTORY name [COUNT n]"),
        ([b"config", b"get"], "ERR wrong number of arguments for 'config|get' command"),
    ],
)
def test_errors_are_worded_as_in_redis(words: list[bytes], error: str) -> None:
    found = lookup(words)
    assert isinstance(found, Error)
    assert found == error


def test_long_words_are_cut_in_errors() -> None:
    found = lookup([b"x" * 200, b"y" * 300, b"z"])
    assert found == f"ERR unknown command '{'x' * 128}', with args beginning with: '{'y' * 128}' "


def test_arity_and_keys_are_those_of_redis(real_redis: RealRedis) -> None:
    not_there = (b"ONCE", b"DELEX")  # DELEX came with Redis 8.4
    ours = [spec for name, spec in COMMANDS.items() if spec.container is None and name not in not_there]
    described: Any = real_redis("COMMAND", "INFO", *[spec.name for spec in ours])
    assert {spec.name: (spec.arity, *spec.keys) for spec in ours} == {
        row[0].upper(): (row[1], row[3], row[4], row[5]) for row in described
    }


def test_plain_commands_are_those_that_lookup_has_nothing_to_add_to() -> None:
    assert b"SET" in PLAIN
    assert b"get" in PLAIN
    for name, (fewest, most, writes) in PLAIN.items():
        for count in range(1, 8):
            found = lookup([name] + [b"x"] * (count - 1))
            if fewest <= count <= most:
                assert isinstance(found, Command)
                assert found.kind is (WRITE if writes else READ)
                assert found.check is None
                assert not found.is_slow([name] + [b"9999"] * (count - 1))
            else:
                assert str(found).startswith("ERR wrong number of arguments")


def test_a_read_that_the_log_cannot_hold_is_sent_alone() -> None:
    """Any other read that is pipelined with a write gets into the write's log entry."""
    reads = [spec for spec in COMMANDS.values() if spec.kind is READ and not spec.nested]
    assert [spec.name for spec in reads if spec.slow is not True] == []


def test_a_command_is_described_once() -> None:
    with pytest.raises(ValueError, match="twice"):
        command("GET", READ, arity=2, group="string", help="Another GET")(lambda _state, _words: None)


@pytest.fixture
def new_command() -> Iterator[None]:
    """A command that this node does not have, described in one place."""

    @command("DOUBLE key", WRITE, on=KeyValue, arity=2, keys=ONE, group="string", help="Doubles a number")
    def double(kv: KeyValue, words: Arguments) -> Reply:
        return kv.add(words[1], int(kv.values[words[1]]))

    yield
    for table in (COMMANDS, PLAIN):
        for name in (b"DOUBLE", b"double"):
            table.pop(name, None)


@pytest.mark.slow
@pytest.mark.usefixtures("new_command")
def test_one_description_is_all_that_a_new_command_needs(tmp_path: Path) -> None:
    """At the leader, through a follower, in MULTI and in ONCE."""
    nodes = Nodes(tmp_path)
    nodes.start()
    try:
        leader, follower = nodes.leader(), nodes.others()[0]
        assert through(leader, ("SET", "n", "1"), ("DOUBLE", "n")) == [b"OK", 2]
        assert through(follower, ("double", "n")) == [4]
        for number, node in enumerate((leader, follower)):
            before = 4 << 2 * number
            in_transaction = through(node, ("MULTI",), ("DOUBLE", "n"), ("GET", "n"), ("EXEC",))
            assert in_transaction[-1] == [before * 2, b"%d" % (before * 2)]
            once = ("ONCE", "session", str(number + 1), "DOUBLE", "n")
            assert through(node, once, once, ("GET", "n")) == [before * 4, before * 4, b"%d" % (before * 4)]
        refused = through(follower, ("DOUBLE",))
        assert str(refused[0]) == "ERR wrong number of arguments for 'double' command"
    finally:
        nodes.stop()


# --- Glob patterns: by table, against redis-server, and never slow ---


@pytest.mark.parametrize(
    ("pattern", "matching", "others"),
    [
        (b"*", [b"", b"a", b"\n", b"a\xff"], []),
        (b"", [b""], [b"a"]),
        (b"h?llo", [b"hello", b"h\nllo", b"h*llo"], [b"hllo", b"heello"]),
        (b"h*llo", [b"hllo", b"heeeello"], [b"hllo!", b"xhllo"]),
        (b"h[ae]llo", [b"hello", b"hallo"], [b"hillo", b"h[llo"]),
        (b"h[^e]llo", [b"hallo", b"h^llo"], [b"hello"]),
        (b"h[a-c]llo", [b"hallo", b"hcllo"], [b"hdllo", b"h-llo"]),
        (b"h[c-a]llo", [b"hbllo"], [b"hdllo"]),
        (b"h\\*llo", [b"h*llo"], [b"hello"]),
        (b"h\\[a]", [b"h[a]"], [b"ha"]),
        (b"[\\]]", [b"]"], [b"\\"]),
        (b"[a", [b"a"], [b"[a"]),
        (b"[", [], [b"[", b""]),
        (b"[]", [], [b"]", b"[]", b""]),
        (b"[^]", [b"x", b"\n"], [b"", b"xx"]),
        (b"[^", [b"x"], [b""]),
        (b"a\\", [b"a\\"], [b"a"]),
        (b"[a-]", [b"^", b"]", b"a"], [b"-", b"b"]),
        (b"a.b|c(d)$", [b"a.b|c(d)$"], [b"axb|c(d)$"]),
        (b"\xff*\x00", [b"\xff\x00", b"\xffabc\x00"], [b"\xff"]),
        (b"**a**", [b"a", b"bab"], [b"", b"b"]),
        (b"a*a", [b"aa", b"aba"], [b"a"]),
        (b"*a*ab", [b"aab", b"aabab"], [b"ab"]),
        (b"*a*b*", [b"xxaxxbxx", b"ab"], [b"xxbxxaxx"]),
        (b"rewards:*", [b"rewards:node-1", b"rewards:"], [b"reward:node-1"]),
        (b"[-a]", [b"-", b"a"], [b"b"]),
    ],
)
def test_patterns(pattern: bytes, matching: list[bytes], others: list[bytes]) -> None:
    matcher = glob_matcher(pattern)
    assert [word for word in matching if not matcher(word)] == []
    assert [word for word in others if matcher(word)] == []


@pytest.mark.timeout(20)
@pytest.mark.parametrize("piece", [b"a*", b"*a", b"?*a", b"[a-b]*", b"*a?"])
def test_no_pattern_takes_exponential_time(piece: bytes) -> None:
    matcher = glob_matcher(piece * 40 + b"c")
    for _ in range(20):
        assert not matcher(b"a" * 2000 + b"b")


@pytest.mark.parametrize("form", [b"*%b*", b"*%b", b"*a*?%b", b"%b*"])
def test_a_long_literal_takes_linear_time(form: bytes) -> None:
    """Trying the literal at every position would exceed the test's CPU limit."""
    literal, word = b"a" * 2000 + b"b" + b"a" * 2000, b"a" * 20_000_000
    assert not glob_matcher(form % literal)(word)
    assert glob_matcher(form % literal)(literal if form == b"%b*" else word + literal)


def _slowly(pattern: bytes, text: bytes) -> bool:
    """The plain definition, for stars and question marks."""
    if not pattern:
        return not text
    if pattern[:1] == b"*":
        return any(_slowly(pattern[1:], text[cut:]) for cut in range(len(text) + 1))
    return bool(text) and pattern[:1] in (b"?", text[:1]) and _slowly(pattern[1:], text[1:])


@given(
    st.lists(st.sampled_from([b"a", b"b", b"*", b"?"]), max_size=7).map(b"".join),
    st.lists(st.sampled_from([b"a", b"b"]), max_size=8).map(b"".join),
)
def test_stars_against_the_plain_definition(pattern: bytes, text: bytes) -> None:
    assert bool(glob_matcher(pattern)(text)) is _slowly(pattern, text)


@given(st.binary(max_size=20), st.binary(max_size=20))
def test_any_bytes_are_a_pattern(pattern: bytes, text: bytes) -> None:
    glob_matcher(pattern)(text)


def test_a_pattern_has_a_longest_length() -> None:
    assert glob_matcher(b"x" * LONGEST_PATTERN)(b"x" * LONGEST_PATTERN)
    with pytest.raises(RefusedError):
        glob_matcher(b"x" * (LONGEST_PATTERN + 1))


TEXTS = st.lists(st.sampled_from(b"ab-]^[\\*?"), min_size=1, max_size=4).map(bytes)
PATTERNS = st.lists(st.sampled_from(b"ab-]^[\\*?[]**a"), min_size=1, max_size=9).map(bytes)


@settings(max_examples=examples(100), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(PATTERNS, st.sets(TEXTS, min_size=1, max_size=12))
def test_matches_are_those_of_redis(real_redis: RealRedis, pattern: bytes, words: set[bytes]) -> None:
    real_redis("FLUSHALL")
    real_redis("MSET", *[part for word in words for part in (word, b"v")])
    matched = real_redis("KEYS", pattern)
    assert isinstance(matched, list)
    assert {word for word in words if glob_matcher(pattern)(word)} == set(matched)
