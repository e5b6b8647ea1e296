"""Whose a session is: the user `default` has the same ones with a users file and without."""

from __future__ import annotations

import pytest

from super_node.clients.transactions import check_and_name_session
from super_node.commands import COMMANDS, Error, Reply
from super_node.machine.machine import Machine
from super_node.raft.application.sessions import IDLE_MS
from super_node.runtime.rules import NEWEST
from super_node.security.permissions import User
from tests.machine.machine_support import Driver

NO_FILE, DEFAULT, ALICE = User(["default"]), User(["default"], b"default:"), User(["alice"], b"alice:")
either = pytest.mark.parametrize("user", [NO_FILE, DEFAULT], ids=["no file", "file"])


def incr(run: Driver, user: User, session: bytes, number: int = 1, spelling: bytes = b"ONCE") -> Reply:
    words = [spelling, session, b"%d" % number, b"INCR", b"n"]
    return check_and_name_session(user, COMMANDS[b"ONCE"], words) or run(*words)


def incr_through_older(run: Driver, user: User, session: bytes) -> Reply:
    """As a node of release 0.1.0 puts it into the log."""
    return run("ONCE", user.session_prefix + session, 1, "INCR", "n")


@either
@pytest.mark.parametrize("session", [b"s", b"app:7", b"default:s"])
def test_default_has_the_same_sessions_either_way(run: Driver, user: User, session: bytes) -> None:
    run("~RULES", NEWEST)
    assert [incr(run, each, session) for each in (user, NO_FILE, DEFAULT)] == [1, 1, 1]


@either
@pytest.mark.parametrize("session", [b"s", b"app:7"])
def test_a_session_protects_during_an_update_and_after_it(run: Driver, user: User, session: bytes) -> None:
    assert incr_through_older(run, user, session) == incr(run, user, session) == 1
    run("~RULES", NEWEST)
    assert incr(run, user, session) == 1
    assert incr(run, NO_FILE, session, 2) == incr(run, DEFAULT, session, 2) == 2


@either
def test_an_older_session_protects_either_way_also_once_it_has_expired(run: Driver, user: User) -> None:
    incr_through_older(run, user, b"s")
    run("~RULES", NEWEST)
    assert incr(run, NO_FILE, b"s") == incr(run, DEFAULT, b"s") == 1
    run.now_ms += IDLE_MS
    assert all(isinstance(incr(run, each, b"s"), Error) for each in (NO_FILE, DEFAULT))


def test_a_session_goes_on_whose_name_expired_without_the_file(run: Driver) -> None:
    incr(run, NO_FILE, b"s")
    run.now_ms += IDLE_MS
    incr(run, DEFAULT, b"s", 2)
    run("~RULES", NEWEST)
    assert incr(run, DEFAULT, b"s", 3) == 3


def test_older_rules_judge_as_older_releases_do(run: Driver) -> None:
    older = Driver()
    run("~RULES", 3), older("~RULES", 3)
    for answer, user in enumerate((NO_FILE, DEFAULT), 1):
        assert incr(run, user, b"s") == incr_through_older(older, user, b"s") == answer
    assert run.machine.digest() == older.machine.digest()


@pytest.mark.parametrize("spelling", [b"ONCE", b"Once", b"once"])
def test_default_and_another_user_share_no_session(run: Driver, spelling: bytes) -> None:
    run("~RULES", NEWEST)
    asked = [(ALICE, b"s"), (DEFAULT, b"alice:s"), (DEFAULT, b"alice:t"), (ALICE, b"t"), (DEFAULT, b"s")]
    assert [incr(run, user, session, spelling=spelling) for user, session in asked] == [1, 2, 3, 4, 5]


def test_the_longest_name_outlives_a_snapshot(run: Driver) -> None:
    run("~RULES", NEWEST)
    incr(run, NO_FILE, b"x" * 128)
    run.machine.become(Machine.load("test", run.machine.dump()))
    assert incr(run, NO_FILE, b"x" * 128) == 1


@either
def test_a_name_that_begins_like_the_user_is_another_session(run: Driver, user: User) -> None:
    run("~RULES", NEWEST)
    assert [incr(run, user, session) for session in (b"s", b"default:s")] == [1, 2]
