"""The cluster's users in the machine: what ACL SETUSER and ACL DELUSER store, and whom ~AS lets through."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

import super_node.machine.users as users_module
import super_node.server.assembly  # noqa: F401  # all commands are known
from super_node.clients.loggable import may_be_logged
from super_node.commands import COMMANDS, Error
from super_node.machine.machine import Machine
from super_node.machine.users import CHANGED, MAX_ACL_ARGUMENTS, MAX_USER_BYTES, TOO_LARGE, TOO_LONG
from super_node.security.acl_rules import checked_rule
from super_node.security.permissions import User, permitted
from super_node.security.rights import hash_of, mark_of
from tests.machine.machine_support import Driver, RealRedis
from tests.support.examples import examples

ONE, TWO = "a-secret-of-some-length", "another-secret-of-length"
RULES = [
    *("on", "OFF", "reset", "nopass", "resetpass", f">{ONE}", f">{TWO}", f"<{ONE}", f"!{hash_of(TWO)}"),
    *(f"#{hash_of(ONE)}", "~a*", "~b", "~*", "allkeys", "resetkeys", "&c", "allchannels", "resetchannels"),
    *("+get", "-GET", "+set", "+@read", "-@write", "+@string", "+@all", "nocommands"),
]
TRIED = (["GET", "a1"], ["SET", "b", "x"], ["INCR", "c"], ["DEL", "a"], ["SUBSCRIBE", "c"])


@pytest.fixture
def run() -> Driver:
    driver = Driver()
    driver("~RULES", 6)
    return driver


@settings(max_examples=examples(100), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.lists(st.sampled_from(RULES), max_size=4), min_size=1, max_size=5))
def test_a_user_is_changed_as_in_redis(real_redis: RealRedis, calls: list[list[str]]) -> None:
    run = Driver()
    for ask in (run, real_redis):
        ask("ACL", "DELUSER", "ann")
        ask("ACL", "SETUSER", "ann")
    for rules in calls:
        ours = run("ACL", "SETUSER", "ann", *map(checked_rule, rules))
        assert isinstance(ours, Error) is isinstance(real_redis("ACL", "SETUSER", "ann", *rules), Error)
    user = User(["ann"], stored=run.machine.users.lines["ann"])
    said: Any = real_redis("ACL", "GETUSER", "ann")
    theirs, described = dict(zip(said[::2], said[1::2], strict=True)), user.describe()
    assert described["flags"] == [each.decode() for each in theirs[b"flags"] if b"payload" not in each]
    assert described["passwords"] == [each.decode() for each in theirs[b"passwords"]]
    for field in ("keys", "channels"):
        assert described[field] == theirs[field.encode()].decode()
    for words in TRIED:
        allowed = not isinstance(permitted(user, [word.encode() for word in words]), Error)
        assert allowed is (real_redis("ACL", "DRYRUN", "ann", *words) == b"OK"), words


def test_applying_does_not_ask_which_commands_this_release_has(run: Driver) -> None:
    assert run("ACL", "SETUSER", "ann", "on", "~*", "+later|command", "+@later", "+get") == "OK"
    user = User(["ann"], stored=run.machine.users.lines["ann"])
    assert permitted(user, [b"GET", b"a"]) is COMMANDS[b"GET"]
    assert isinstance(permitted(user, [b"SET", b"a", b"b"]), Error)


@pytest.mark.parametrize(
    "words",
    [
        *(["SETUSER", "ann", rule] for rule in (f">{ONE}", f"<{ONE}", "", "~a b", b"~\xff", "~a\n")),
        *(
            [verb, name]
            for verb in ("SETUSER", "DELUSER")
            for name in ("default", "a:b", "", "x" * 65, "a\n")
        ),
        ["SETUSER", "ann", *["on"] * (MAX_ACL_ARGUMENTS + 1)],
        ["DELUSER", *["ann"] * (MAX_ACL_ARGUMENTS + 1)],
    ],
)
def test_what_no_leader_takes_changes_nothing_in_the_log_either(run: Driver, words: list[Any]) -> None:
    assert not may_be_logged(
        [b"ACL", *(each if isinstance(each, bytes) else each.encode() for each in words)]
    )
    assert isinstance(run("ACL", *words), Error)
    assert not run.machine.users.lines


def test_limits(run: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(users_module, "MAX_USERS", 2)
    assert [run("ACL", "SETUSER", name) for name in "aba"] == ["OK"] * 3
    assert "at most 2 users" in str(run("ACL", "SETUSER", "c"))
    before = dict(run.machine.users.lines)
    assert (
        run("ACL", "SETUSER", "a", "on", *(f"~{each * (MAX_USER_BYTES // 3)}" for each in "xyz")) == TOO_LARGE
    )
    assert run("ACL", "SETUSER", "a", *["on"] * (MAX_ACL_ARGUMENTS + 1)) == TOO_LONG
    assert run.machine.users.lines == before
    for _ in range(MAX_USER_BYTES // 100):  # the same again takes no more room
        assert run("ACL", "SETUSER", "a", *["+get", "-get", f"#{hash_of(ONE)}"] * 20) == "OK"


def test_a_command_counts_only_while_its_user_is_the_same(run: Driver) -> None:
    run("ACL", "SETUSER", "ann", "on", f"#{hash_of(ONE)}")
    as_ann: list[Any] = ["~AS", "ann", mark_of(run.machine.users.lines["ann"]), "INCR", "n"]
    assert run(*as_ann) == 1
    run("ACL", "SETUSER", "ann", "on")
    assert run(*as_ann) == 2
    run("ACL", "SETUSER", "ann", "resetpass", f"#{hash_of(TWO)}")
    assert run(*as_ann) == CHANGED
    assert run("ACL", "DELUSER", "ann", "ann", "bob") == 1
    assert run(*as_ann) == CHANGED
    assert run("GET", "n") == b"2"


def test_a_leader_logs_only_a_clients_command_as_a_user() -> None:
    as_ann = [b"~AS", b"ann", b"mark"]
    for words in ([b"ACL", b"SETUSER", b"ann"], [b"ACL", b"DELUSER", b"ann"], [*as_ann, b"GET", b"a"]):
        assert may_be_logged(words)
    for inner in ([], [b"~VERSION"], [b"~RULES", b"9"], [*as_ann, b"GET", b"a"], [b"RAFT", b"DIGEST"]):
        assert not may_be_logged([*as_ann, *inner])


def test_snapshot_and_digest_hold_the_users(run: Driver) -> None:
    other = Machine.load("test", run.machine.dump())
    run("ACL", "SETUSER", "ann", "on", "~caf\u00e9\u2028")
    other.apply_commands(run.machine.applied_index, 1, run.now_ms, [])
    assert other.digest() != run.machine.digest()
    other.become(Machine.load("test", run.machine.dump()))
    other.apply_commands(other.applied_index + 1, 1, run.now_ms, [[b"ACL", b"SETUSER", b"ann", b"+get"]])
    run("ACL", "SETUSER", "ann", "+get")
    assert other.users.lines == {"ann": "on ~caf\u00e9\u2028 resetchannels -@all +get"}
    assert other.digest() == run.machine.digest()
