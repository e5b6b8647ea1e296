"""The jump from an old release to the rules floor: see runtime/rules.py."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from super_node.machine.machine import Machine
from super_node.raft.application.batch import decode_batch, encode_batch
from super_node.raft.application.failures import PAUSED
from super_node.raft.core.messages import AppendEntries, Entry, EntryKind
from super_node.raft.peers.messages import Forward
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING, Rules
from super_node.server.problems import ProblemList
from super_node.status import why_not_ready
from super_node.status.problems import Code
from tests.raft.worker.runtime_support import TIMEOUT_MAX
from tests.server.product_bench import ProductBench
from tests.support.policy import members_json, policy_json

OLD = Rules.TYPED_ARGUMENTS - 1  # rejects the amount 1,000, which every later version adds
COMMITTED = [
    [[b"~TERM", b"2", policy_json(), members_json("node-1", "node-2", "node-3")]],
    [[b"~RULES", b"%d" % OLD]],
    [[b"FOLLOWER", b"JOIN", b"a", b"1.0"], [b"REWARD", b"ADJUST", b"a", b"7", b"why", b"first"]],
]
TAIL = [
    [[b"REWARD", b"ADJUST", b"a", b"1,000", b"why", b"typed"]],
    [[b"REWARD", b"ADJUST", b"a", b"20", b"why", b"plain"]],
]


def upgraded_node() -> ProductBench:
    """Node 1 at its first start after the upgrade. Its log ends with entries that may not be committed."""
    entries = [
        Entry(index, 1, EntryKind.COMMANDS, encode_batch(index, commands))
        for index, commands in enumerate(COMMITTED + TAIL, 1)
    ]
    return connected(ProductBench(log=entries, term=1))


def connected(bench: ProductBench) -> ProductBench:
    bench.network.releases = {2: NEWEST}
    bench.network.outdated = frozenset({3})
    return bench


def restarted(bench: ProductBench) -> ProductBench:
    return connected(ProductBench(log=list(bench.storage.log.stored), term=bench.state.term))


def commit_floor(bench: ProductBench) -> None:
    bench.settle()
    assert bench.machine.rules == OLDEST_RUNNING


def upgrade_last_node(bench: ProductBench) -> None:
    bench.network.releases[3] = NEWEST
    bench.network.outdated = frozenset()
    bench.turn()
    assert bench.logged()[-1][0] == [b"~RULES", b"%d" % NEWEST]


STEPS: list[Callable[[ProductBench], None]] = [
    ProductBench.win,  # appends the floor
    commit_floor,
    upgrade_last_node,  # appends the newest rules
    ProductBench.settle,
]


def balance(bench: ProductBench) -> int:
    return bench.machine.ledger.known("a").balance


def assert_equals_a_replay(bench: ProductBench) -> None:
    replayed = Machine(bench.machine.cluster_name)
    for entry in bench.storage.log.stored:
        if entry.kind == EntryKind.COMMANDS:
            batch = decode_batch(entry.data)
            replayed.apply_commands(entry.index, entry.term, batch.at_ms, batch.commands)
        else:
            replayed.apply_commands(entry.index, entry.term, replayed.at_ms, [])
    assert replayed.digest() == bench.machine.digest()


@pytest.mark.parametrize("done", range(len(STEPS) + 1))
def test_a_leader_that_restarts_at_any_step_applies_the_tail_under_its_old_rules(done: int) -> None:
    bench = upgraded_node()
    for step in STEPS[:done]:
        step(bench)

    bench = restarted(bench)
    write = bench.submit([b"FOLLOWER", b"JOIN", b"b", b"1.0"], [b"SETNX", b"key", b"1"])
    bench.win()
    bench.settle()
    assert bench.machine.rules == (NEWEST if done > 2 else OLDEST_RUNNING)
    assert write.answers is not None and write.answers[1] == b":1\r\n"
    assert balance(bench) == 27
    assert_equals_a_replay(bench)


@pytest.mark.parametrize("has_led", [False, True])
def test_another_leader_may_replace_the_tail_and_an_uncommitted_floor(has_led: bool) -> None:
    bench = upgraded_node()
    if has_led:
        bench.win()

    bench = restarted(bench)
    term = bench.state.term + 1
    floor = [b"~RULES", b"%d" % OLDEST_RUNNING]
    entries = (
        bench.entry(len(COMMITTED) + 1, floor, term=term),
        bench.entry(len(COMMITTED) + 2, *TAIL[0], term=term),
    )
    bench.turn((2, AppendEntries(term, 2, len(COMMITTED), 1, entries, entries[-1].index, 1)))
    assert (bench.machine.rules, balance(bench)) == (OLDEST_RUNNING, 1007)
    assert_equals_a_replay(bench)


def test_a_read_waits_for_the_floor_although_its_read_index_is_applied() -> None:
    bench = upgraded_node()
    bench.win()
    read = bench.ask([b"GET", b"key"])
    no_op = len(COMMITTED + TAIL) + 1
    bench.ack(upto=no_op)
    bench.ack(upto=no_op)
    assert (bench.machine.applied_index, read.answer) == (no_op, None)
    assert why_not_ready(bench.application.published_status())

    bench.settle()
    assert read.answer == b"$-1\r\n"


def test_during_the_pause_every_message_names_the_upgrade() -> None:
    bench = upgraded_node()
    bench.network.releases = {}
    bench.network.outdated = frozenset({2, 3})
    clients = [bench.ask([b"GET", b"key"]), bench.ask([b"SET", b"key", b"1"])]
    bench.turn(after_ms=3 * TIMEOUT_MAX)
    assert [client.answer for client in clients] == [f"-{PAUSED}\r\n".encode()] * 2
    assert not bench.network.take(Forward)

    status = bench.application.published_status()
    assert "upgrade nodes 2 and 3" in str(why_not_ready(status))
    (problem,) = ProblemList(lambda: status, lambda: bench.node.settings).current()
    assert problem.code == Code.NO_LEADER and "Upgrade nodes 2 and 3" in problem.sentence()


def test_after_the_pause_the_last_old_node_is_to_be_upgraded_and_not_replaced() -> None:
    bench = upgraded_node()
    bench.lead()
    status = bench.application.published_status()
    (problem,) = ProblemList(lambda: status, lambda: bench.node.settings).current()
    assert (problem.code, problem.subject) == (Code.NODE_REJECTED, "3")
    assert bench.network.rules == OLDEST_RUNNING


def test_peers_must_support_the_floor_before_the_log_is_applied() -> None:
    bench = upgraded_node()
    assert (bench.machine.rules, bench.network.rules) == (Rules.FIRST, OLDEST_RUNNING)
