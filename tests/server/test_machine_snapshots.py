"""The product's machine in the Raft's snapshots and digests."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from super_node.ledger.invariants import check_ledger
from super_node.machine.machine import SMALL_BYTES, SMALL_WEIGHT, Machine
from super_node.raft.application.replicated import ReplicatedMachine
from super_node.raft.core.invariants import InvariantError
from super_node.raft.peers.messages import DigestReport
from super_node.raft.storage.errors import SnapshotFormatError
from super_node.raft.version import OtherReleaseError
from super_node.raft.worker.digests import Digester
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.install_support import Follower, Source, check_installed, install
from tests.raft.worker.snapshot_support import take, until, write
from tests.raft.worker.test_digests import Forks, digests_in, taken_by
from tests.server.product_bench import ProductBench, following, leading, leading_alone
from tests.support.policy import policy_json

SNAPSHOT = [b"RAFT", b"SNAPSHOT"]


# --- snapshots ----------------------------------------------------------------------------------------


def eventful(bench: ProductBench) -> None:
    """A bit of everything that is state."""
    bench.ask([b"ONCE", b"s", b"1", b"INCR", b"n"])
    bench.turn()
    for command in (
        [b"SET", b"fleeting", b"1", b"PX", b"50000"],
        [b"FOLLOWER", b"JOIN", b"f", b"1.0"],
        [b"SET", b"kept", b"yes"],
    ):
        bench.ask(command)
        bench.turn()


@pytest.mark.parametrize("more", [0, 5])
def test_a_restart_goes_on_from_the_snapshot(tmp_path: Path, more: int) -> None:
    bench = leading_alone(tmp_path)
    eventful(bench)
    index = take(bench, SNAPSHOT)
    write(bench, more)
    digest, applied = bench.machine.digest(), bench.machine.applied_index
    at_snapshot = bench.state.commit_index - more
    bench.close()
    again = ProductBench(directory=tmp_path, voters=1)
    assert again.machine.applied_index == again.state.commit_index == index == at_snapshot
    assert again.snapshots.index == index
    if not more:
        assert again.machine.digest() == digest
    again.published.clear()
    again.win()
    until(again, lambda: again.machine.applied_index >= applied)
    news = [payload for channel, payload in again.published if channel == "cluster"]
    assert not any("joined" in payload for payload in news), "told already, before the restart"
    again.turn()
    assert again.ask([b"ONCE", b"s", b"1", b"INCR", b"n"]).answer == b":1\r\n", "not a second time"
    assert again.machine.kv.values[b"n"] == b"1"
    again.turn(after_ms=60_000)
    until(again, lambda: b"fleeting" not in again.machine.kv.values)
    assert again.machine.kv.values[b"kept"] == b"yes"
    check_ledger(again.machine.ledger)
    assert again.machine.ledger.followers.in_order


def test_keys_and_followers_count_as_rows_and_the_keys_are_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    bench = leading_alone(tmp_path)
    before = bench.machine.rows
    eventful(bench)
    assert bench.machine.rows == before + 4
    assert f"snapshot of entry {take(bench, SNAPSHOT)} done: 3 keys" in caplog.text


class ProductFollower(Follower):
    """Receives snapshots, and loads them with the product's application."""

    def __init__(self) -> None:
        self.application = ProductBench().application
        super().__init__()

    def new_machine(self) -> ReplicatedMachine:
        return self.application.new_machine()

    def load_machine(self, chunks: Iterable[bytes], source: str, on_progress: None) -> ReplicatedMachine:
        return self.application.load_machine(chunks, source, on_progress)


@pytest.mark.parametrize(
    ("content", "error"),
    [(b"rubbish", SnapshotFormatError), (b"\x99\0\0\0\x01\x9a\xb2super-node-machine", OtherReleaseError)],
    ids=["machine", "release"],
)
def test_a_state_that_cannot_be_loaded_stops_the_node_but_is_never_put_in_place(
    content: bytes, error: type[Exception]
) -> None:
    follower = ProductFollower()
    before = Source(20, empty=follower.new_machine())
    install(follower, before)
    follower.feed_pieces(30, [content])
    with pytest.raises(error):
        follower.install()
    assert follower.network.wakes == 2
    check_installed(follower, before)
    install(follower, Source(30, empty=follower.new_machine()))


# --- digests ------------------------------------------------------------------------------------------


@pytest.fixture
def forks() -> Iterator[Forks]:
    made = Forks()
    yield made
    for child in made.children:
        child.cancel()


def machine_of(keys: int, size: int = 8) -> Machine:
    machine = Machine("test")
    machine.apply_commands(1, 1, 1000, [[b"SET", b"%d" % key, b"v" * size] for key in range(keys)])
    return machine


@pytest.mark.parametrize(("keys", "small"), [(100, True), (SMALL_WEIGHT, False)])
def test_the_number_of_keys_decides_whether_a_state_is_small(keys: int, small: bool) -> None:
    assert machine_of(keys).is_small() is small


@pytest.mark.parametrize("what", ["values", "sessions", "versions", "ledger"])
def test_what_is_not_small(what: str, forks: Forks) -> None:
    machine = Machine("test")
    if what == "values":
        machine = machine_of(3, SMALL_BYTES // 3 + 1)
    elif what == "sessions":
        words = [[b"ONCE", b"s%d" % n, b"1", b"SET", b"k", b"1"] for n in range(SMALL_BYTES // 500)]
        machine.apply_commands(1, 1, 1000, words)
    elif what == "versions":
        gone = [[word, b"%d" % key, *rest] for key in range(SMALL_WEIGHT + 1)
                for word, rest in ((b"SET", [b"1"]), (b"DEL", []))]  # fmt: skip
        machine.apply_commands(1, 1, 1000, gone)
        assert not machine.kv.values
    else:
        joins = [[b"FOLLOWER", b"JOIN", b"f%d" % n, b"1.0"] for n in range(1000)]
        machine.apply_commands(1, 1, 1000, [[b"~TERM", b"1", policy_json(), b"[]"], *joins])
    digester = Digester(machine, forks)
    assert digester.begin() is None and digester.running == 1
    taken = taken_by(digester)
    assert taken is not None and taken.digest == machine.digest()


@pytest.mark.parametrize("large", [False, True])
def test_a_ledger_that_contradicts_itself_ends_the_node(
    large: bool, forks: Forks, monkeypatch: pytest.MonkeyPatch
) -> None:
    machine = machine_of(SMALL_WEIGHT if large else 3)
    monkeypatch.setattr(time, "process_time", lambda: 0.5)
    machine.ledger.followers.counts["active"] += 1
    digester = Digester(machine, forks)
    with pytest.raises(InvariantError, match="states are counted"):
        digester.begin()
        taken_by(digester)
    assert len(forks.children) == large


def test_not_before_the_term_is_applied() -> None:
    bench = following(digest_interval_s=2)
    bench.replicate([b"SET", b"a", b"1"])
    bench.clock.now += 2000
    bench.win()
    for _ in range(3):
        bench.turn()
    assert digests_in(bench) == 0
    for _ in range(4):
        bench.ack()
        bench.turn()
    assert digests_in(bench) == 1


def test_leader_and_follower_have_the_same_digest_with_only_the_intervals_in_the_log() -> None:
    leader = leading(digest_interval_s=2)
    for _ in range(45):
        leader.clock.now += 39
        leader.ack()
    (report,) = leader.network.take(DigestReport, 2)
    follower = ProductBench()
    follower.turn((2, follower.heartbeat(2, leader.state.term, *leader.storage.log.stored[: report.index])))
    assert follower.network.take(DigestReport, 2) == [report]
