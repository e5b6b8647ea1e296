"""The rules have a version, which the log raises: before it all is judged, and written, as it always was."""

from __future__ import annotations

import pytest

from super_node.commands import Error
from super_node.machine.machine import Machine
from super_node.machine.snapshot import SnapshotVersionError, load
from super_node.raft.version import OtherReleaseError
from super_node.runtime.rules import FIRST, NEWEST
from tests.machine.machine_support import Driver
from tests.support.policy import members_json, policy_json


def rich() -> Driver:
    """Alice has claimed one point more than she had, and then earned enough."""
    run = Driver()
    policy = policy_json(reward=10, penalty=5)
    run("~TERM", 1, policy, members_json("node-1"))
    run("FOLLOWER", "JOIN", "alice", "1.0")
    earn(run, 1)
    assert isinstance(run("REWARD", "CLAIM", "alice", 11, "c1"), Error)
    earn(run, 2)
    return run


def earn(run: Driver, interval: int) -> None:
    run("~OPEN", interval, run.now_ms + 2000, 1, policy_json(reward=10, penalty=5))
    run("FOLLOWER", "REPORT", "alice", interval, "done")
    run("~CLOSE", interval, 1, 0, "node-1")


def test_a_cluster_begins_with_the_first_rules_and_the_log_raises_them() -> None:
    run = rich()
    assert run.machine.rules == FIRST
    assert isinstance(run("REWARD", "CLAIM", "alice", 11, "c1"), Error)
    assert run("~RULES", 2) == "OK"
    assert run("REWARD", "CLAIM", "alice", 11, "c1") == 4


def test_a_former_leader_does_not_lower_them() -> None:
    run = rich()
    run("~RULES", 2)
    run("~RULES", 1)
    assert run.machine.rules == 2


def test_a_snapshot_keeps_the_version_and_the_digest_tells_it() -> None:
    run, other = rich(), rich()
    run("~RULES", 2), other("~EXPIRE")
    assert run.machine.digest() != other.machine.digest()
    for each in (run, other):
        copy = Machine.load("test", each.machine.dump())
        assert copy.rules == each.machine.rules
        assert copy.digest() == each.machine.digest()
        each.machine.become(copy)
        assert each.machine.rules == copy.rules


@pytest.mark.parametrize("want_replies", [True, False])
def test_a_release_that_does_not_know_the_rules_stops_at_the_entry_and_names_the_cure(
    want_replies: bool,
) -> None:
    run = rich()
    index = run.machine.applied_index + 1
    words = [b"~RULES", b"%d" % (NEWEST + 1)]
    with pytest.raises(OtherReleaseError, match=rf"entry {index}: .*version {NEWEST + 1} .*install"):
        run.machine.apply_commands(index, 1, run.now_ms, [words, [b"SET", b"k", b"v"]], want_replies)
    assert not run.machine.kv.values


def test_a_release_refuses_a_snapshot_of_rules_that_it_does_not_know() -> None:
    run, older = rich(), Machine("test")
    run("~RULES", 2)
    older.newest_rules = 1
    with pytest.raises(SnapshotVersionError, match="version 4, this release reads 3 to 3"):
        load(older, run.machine.dump())
