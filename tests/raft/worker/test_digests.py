"""DigestComparison: who compares what with whom, who is told to end, and what a single peer cannot do."""

from __future__ import annotations

import logging
import random
import time
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from super_node.raft.application.failures import DISPUTED
from super_node.raft.core.configuration import Configuration
from super_node.raft.core.invariants import InvariantError
from super_node.raft.core.state import Role
from super_node.raft.peers.frames import MessageCodec
from super_node.raft.peers.messages import DigestReport, Forward, ForwardReply, Ping
from super_node.raft.settings.modes import Mode
from super_node.raft.storage.errors import DivergedError
from super_node.raft.worker.applier import apply_stored
from super_node.raft.worker.child import Child, ChildResult, Outcome, fork_result
from super_node.raft.worker.digester import ComputedDigest, Digester
from super_node.raft.worker.digests import COST_FACTOR, RETRY_MS, DigestComparison
from tests.raft.tiny import TINY, TinyMachine
from tests.raft.worker.runtime_support import Bench, following, leading

A, B, C = "a" * 64, "b" * 64, "c" * 64
X, Y, Z = "1" * 64, "2" * 64, "3" * 64  # hashes of bytes
ME = 1


class Stub(Digester):
    """Digests that the test decides: at once, or when it says so."""

    def __init__(self) -> None:
        self.next: ComputedDigest | None = None
        self.later: int | None = None
        self.begun = 0

    @property
    def running(self) -> int | None:
        return self.later

    def begin(self) -> ComputedDigest | None:
        self.begun += 1
        return self.next

    def poll(self) -> ComputedDigest | None:
        taken = None
        if self.later is not None and self.next is not None:
            taken, self.next, self.later = self.next, None, None
        return taken

    def abandon(self) -> None:
        self.later = None

    def close(self) -> None:
        pass


class One:
    """Node 1's DigestComparison; what it sends, and a clock. The other members are the test."""

    def __init__(
        self,
        voters: tuple[int, ...] = (1, 2, 3),
        learners: tuple[int, ...] = (),
        leader: int | None = 2,
        interval_s: float = 60,
        mode: Mode = TINY,
    ) -> None:
        self.state = SimpleNamespace(
            node_id=ME, configuration=Configuration(voters, learners), leader_id=leader, term=7, now=0.0
        )
        self.state.durable_index = 12
        self.state.log = SimpleNamespace(term=lambda _index: 7)
        self.flushed = 0  # how many of the sent messages have left
        self.machine = SimpleNamespace(applied_index=0, applied_term=7, is_comparable=lambda: True)
        self.sent: list[tuple[int, DigestReport]] = []
        self.stub = Stub()
        self.now = 0.0
        core: Any = SimpleNamespace(state=self.state)
        machine: Any = self.machine
        network: Any = SimpleNamespace(send=self._send, flush=self._flush)
        self.digests = DigestComparison(
            core, machine, network, interval_s=interval_s, digester=self.stub, mode=mode
        )

    def _send(self, peer: int, message: Any) -> bool:
        MessageCodec().encode(message)
        self.sent.append((peer, message))
        return True

    def _flush(self) -> None:
        self.flushed = len(self.sent)

    def poll(self, after_ms: float = 1.0) -> None:
        self.now += after_ms
        self.digests.poll(self.now)

    def apply(self, index: int, digest: str = A, *, cost_s: float = 0.001, live: bool = True) -> None:
        """~DIGEST is applied at index, and this node's digest is there at once."""
        self.machine.applied_index = index
        self.stub.next = ComputedDigest(index, digest, cost_s)
        self.digests.applied(live)

    def apply_large(self, index: int, bytes_hash: str) -> None:
        """~DIGEST is applied at index. The bytes' hash is there at once, and the digest is being computed."""
        self.machine.applied_index = index
        self.stub.next = ComputedDigest(index, "", 1.0, bytes_hash)
        self.digests.applied(True)
        self.stub.next, self.stub.later = None, index

    def finish(self, index: int, digest: str, bytes_hash: str) -> None:
        assert self.stub.later == index, "the digest was abandoned"
        self.stub.next = ComputedDigest(index, digest, 9.0, bytes_hash)

    def hear(self, sender: int, index: int, digest: str, bytes_hash: str = "") -> None:
        self.digests.on_report(sender, DigestReport(index, digest, bytes_hash=bytes_hash))

    def diverged(self) -> str:
        with pytest.raises(DivergedError) as caught:
            self.poll()
        return str(caught.value)


# --- verdicts -----------------------------------------------------------------------------------------


def test_everybody_is_told_this_nodes_digest() -> None:
    one = One(learners=(4,))
    one.apply(10, A)
    assert one.sent == [(peer, DigestReport(10, A)) for peer in (2, 3, 4)]


def test_members_that_agree_go_on() -> None:
    one = One()
    one.apply(10, A)
    assert one.digests.agreed_index == 0
    one.hear(2, 10, A)
    one.poll()
    assert one.digests.agreed_index == 10


def test_who_differs_from_a_majority_ends_and_says_all() -> None:
    one = One(leader=ME)  # a majority counts whoever leads
    one.apply(10, A)
    one.hear(2, 10, B)
    one.poll()
    one.hear(3, 10, B)
    said = one.diverged()
    for part in ("node 1", "index 10", A, B, "[2, 3]", "`tiny repair 1`"):
        assert part in said


def test_the_reports_may_come_before_the_own_digest() -> None:
    one = One()
    one.hear(2, 10, B)
    one.hear(3, 10, B)
    one.poll()
    one.apply(10, A)
    one.diverged()


def test_who_agrees_with_a_majority_names_the_one_that_does_not_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    one = One()
    one.apply(10, A)
    one.hear(2, 10, A)
    one.poll()
    one.hear(3, 10, B)
    for _ in range(3):
        one.poll()
        one.hear(2, 11, A)
    (record,) = caplog.records
    assert record.levelno == logging.ERROR and "node 3 differs: at index 10" in record.getMessage()


def test_different_indexes_are_never_compared() -> None:
    one = One()
    one.apply(10, A)
    one.hear(2, 11, B)
    one.hear(3, 9, B)
    one.hear(3, 11, B)
    one.poll()
    one.apply(11, B)
    one.poll()
    assert one.digests.agreed_index == 11


def test_learners_do_not_count() -> None:
    one = One(learners=(4, 5))
    one.apply(10, A)
    one.hear(4, 10, B)
    one.hear(5, 10, B)
    one.hear(2, 10, B)
    one.poll(100)
    one.hear(3, 10, A)
    one.poll()
    assert one.digests.agreed_index == 10


def test_a_learner_judges_itself() -> None:
    one = One(voters=(2, 3, 4), learners=(1,))
    one.apply(10, A)
    one.hear(2, 10, B)
    one.poll()
    one.hear(4, 10, B)
    one.diverged()


def test_who_is_no_member_any_more_is_not_named(caplog: pytest.LogCaptureFixture) -> None:
    one = One()
    one.apply(10, A)
    one.hear(3, 10, B)
    one.state.configuration = Configuration((1, 2))
    one.hear(2, 10, A)
    one.poll()
    assert one.digests.agreed_index == 10 and caplog.records == []


@pytest.mark.parametrize("leader", [ME, 2])
@pytest.mark.parametrize("others", [(B,), (B, C), (B, B, A)])
def test_if_no_majority_can_agree_everybody_ends(leader: int, others: tuple[str, ...]) -> None:
    one = One(voters=tuple(range(1, len(others) + 2)), leader=leader)
    for peer, digest in enumerate(others, start=2):
        one.hear(peer, 10, digest)
    one.apply(10, A)
    said = one.diverged()
    for part in ("index 10", "no majority", "term 7, index 12", TINY.no_verdict):
        assert part in said
    assert one.flushed == len(others), "the others need this node's digest to end too"


def test_nobody_ends_without_the_silent_voter(caplog: pytest.LogCaptureFixture) -> None:
    """The leader may be the one with damaged data."""
    one = One()
    one.apply(10, A)
    one.hear(2, 10, B)
    one.poll()
    one.poll()
    (record,) = caplog.records
    assert one.digests.is_disputed and "nodes [3]" in record.getMessage()
    one.hear(3, 10, B)  # and yet: now there is a majority
    one.diverged()


def test_a_voter_that_needs_longer_is_waited_for() -> None:
    """It may be the one that makes this node's digest the majority's."""
    one = One()
    for index in (10, 20):
        one.apply(index, A)
        one.hear(2, index, B)
        one.poll(50_000)
        assert one.digests.is_disputed
        one.hear(3, index, A)
        one.poll()
        assert one.digests.agreed_index == index and not one.digests.is_disputed


def test_a_dispute_lasts_until_a_majority_agrees() -> None:
    one = One()
    one.apply(10, A)
    one.hear(2, 10, B)
    one.poll()
    one.apply(20, A)
    one.poll()
    assert one.digests.is_disputed
    one.state.configuration = Configuration((1,))
    one.poll()
    assert not one.digests.is_disputed


def test_neither_a_learner_nor_a_later_report_begins_a_dispute() -> None:
    one = One(learners=(4,))
    one.apply(10, A)
    one.hear(4, 10, B)
    one.poll()
    assert not one.digests.is_disputed
    one.hear(2, 10, A)
    one.hear(3, 10, B)
    one.poll()
    one.hear(2, 20, A)
    one.poll()
    assert not one.digests.is_disputed


def test_alone_with_its_digest_nobody_is_blamed(caplog: pytest.LogCaptureFixture) -> None:
    one = One()
    for index in (10, 20, 30):
        one.apply(index, A)
        one.poll(60_000)
    assert caplog.records == [] and one.digests.agreed_index == 0 and not one.digests.is_disputed


def test_a_dispute_does_not_wait_for_the_cost_of_its_digest() -> None:
    one = One(interval_s=60)
    one.apply(10, A, cost_s=9.0)
    one.hear(2, 10, B)
    one.poll()
    one.machine.applied_index = 11
    assert due_after(one) == pytest.approx(60_000, abs=200)


# --- the bytes first ----------------------------------------------------------------------------------


def test_the_digest_is_abandoned_once_all_members_have_the_same_bytes() -> None:
    one = One(learners=(4,))
    one.apply_large(10, X)
    one.hear(2, 10, "", X)
    one.hear(3, 10, A, X)
    one.poll()
    assert (one.digests.agreed_index, one.stub.running, one.digests.latest.index) == (10, 10, 0)

    one.hear(4, 10, "", X)
    one.poll(RETRY_MS)
    one.poll()
    assert (one.stub.running, one.stub.begun, one.digests.latest) == (None, 1, DigestReport(10, X))
    one.machine.applied_index = 11
    assert due_after(one) == pytest.approx(1000 * COST_FACTOR - RETRY_MS, abs=200)


@pytest.mark.parametrize("others", [(Y, Y), (Y, Z), ("", "")])
def test_other_bytes_prove_nothing(others: tuple[str, str], caplog: pytest.LogCaptureFixture) -> None:
    one = One()
    one.apply_large(10, X)
    for peer, bytes_hash in enumerate(others, start=2):
        one.hear(peer, 10, A if peer == 2 or not bytes_hash else "", bytes_hash)
    one.poll()
    assert (one.digests.agreed_index, one.digests.is_disputed, caplog.records) == (0, False, [])

    one.finish(10, A, X)
    one.poll()
    assert (one.digests.agreed_index, one.digests.latest.digest, caplog.records) == (10, A, [])


def test_the_digests_decide_between_other_bytes() -> None:
    one = One()
    one.apply_large(10, X)
    one.hear(2, 10, B, Y)
    one.hear(3, 10, B, Y)
    one.finish(10, A, X)
    assert "has diverged" in one.diverged()


def test_a_majority_with_the_same_bytes_computes_its_digest_for_the_others() -> None:
    one = One()
    one.apply_large(10, X)
    one.hear(2, 10, "", X)
    one.hear(3, 10, B, Y)
    one.poll()
    one.finish(10, A, X)
    one.poll()
    assert (3, DigestReport(10, A, bytes_hash=X)) in one.sent and not one.digests.is_disputed


def test_the_same_bytes_at_another_index_do_not_count() -> None:
    one = One()
    one.apply_large(10, X)
    one.hear(2, 11, "", X)
    one.hear(3, 11, "", X)
    one.poll()
    assert (one.digests.agreed_index, one.stub.running) == (0, 10)


def test_an_abandoned_digest_is_made_up_for_a_peer_that_restarts_with_other_bytes() -> None:
    one = One()
    one.apply_large(10, X)
    one.hear(2, 10, "", X)
    one.hear(3, 10, "", X)
    one.poll()
    one.hear(3, 10, "", Y)
    one.poll()
    assert one.stub.begun == 2


def test_the_digest_is_shown_again_if_a_peer_restarts_with_other_bytes() -> None:
    one = One()
    one.apply_large(10, X)
    one.finish(10, A, X)
    one.hear(2, 10, "", X)
    for bytes_hash, shown in ((X, X), (Y, A)):
        one.hear(3, 10, "", bytes_hash)
        one.poll()
        assert one.digests.latest.digest == shown


def test_a_report_is_compatible_with_release_0_13() -> None:
    class Released(msgspec.Struct, array_like=True, tag="dr"):
        index: int
        digest: str
        wanted: bool = False

    sent = msgspec.msgpack.encode(DigestReport(10, A, bytes_hash=X))
    assert msgspec.msgpack.decode(sent, type=Released) == Released(10, A)
    received = msgspec.msgpack.decode(msgspec.msgpack.encode(Released(10, A, True)), type=DigestReport)
    assert (received.index, received.digest, received.bytes_hash) == (10, A, "")


def test_the_verdict_depends_neither_on_the_bytes_nor_on_the_timing() -> None:
    for seed in range(300):
        check_verdict(random.Random(seed))


def check_verdict(rng: random.Random) -> None:
    """Node 1 has the digest A. A peer with its bytes may have abandoned its digest only if all have them."""
    voters = tuple(range(1, rng.choice((3, 5)) + 1))
    states = {peer: rng.choice([(A, X), (A, X), (A, Y), (A, ""), (B, Z)]) for peer in voters[1:]}
    has_one_encoding = set(states.values()) == {(A, X)}
    one = One(voters)
    one.apply_large(10, X)

    steps = [ME, *states, *states]
    rng.shuffle(steps)
    heard = set()
    errors = []
    for node in steps:
        if node != ME:
            digest, bytes_hash = states[node]
            one.hear(node, 10, digest if node in heard and not has_one_encoding else "", bytes_hash)
            heard.add(node)
        elif not has_one_encoding:
            one.finish(10, A, X)
        try:
            one.poll()
        except DivergedError as error:
            errors.append(error)

    is_in_majority = [digest for digest, _ in states.values()].count(B) <= len(voters) // 2
    assert (one.digests.agreed_index == 10, not errors) == (is_in_majority, is_in_majority)
    assert not (is_in_majority and one.digests.is_disputed)
    assert one.digests.latest.digest == (X if has_one_encoding else A)


# --- what a peer cannot do ----------------------------------------------------------------------------


@pytest.mark.parametrize("liar", [2, 3])
def test_no_single_peer_ends_anyone_by_rubbish(liar: int) -> None:
    one, honest = One(leader=ME), 5 - liar
    for index in range(10, 200, 10):
        one.apply(index, A)
        for wrong in (index - 1, index + 10, 2**63, 0, -index, index):
            for digest in ("b" * 10**6, B + "\n", "x", "A" * 64, "", "?", B, C):
                for sender in (liar, 9):
                    one.hear(sender, wrong, "", digest)
                    one.hear(sender, wrong, digest)
                one.poll()
        one.hear(honest, index, A)
        one.poll()
        assert one.digests.agreed_index == index
    assert one.digests._peer_reports == {liar: DigestReport(190, C), honest: DigestReport(190, A)}


def test_restarted_peers_may_report_another_digest() -> None:
    one = One()
    one.apply(10, A)
    one.hear(2, 10, A)
    one.hear(3, 10, A)
    one.poll()
    one.hear(2, 10, B)
    one.poll()
    assert not one.digests.is_disputed
    one.hear(3, 10, B)
    one.diverged()


# --- when ---------------------------------------------------------------------------------------------


def due_after(one: One, limit_ms: float = 10**7, step_ms: float = 100) -> float:
    since = one.now
    while not one.digests.due(one.now):
        one.poll(step_ms)
        assert one.now - since <= limit_ms
    return one.now - since


def test_it_is_due_at_intervals_when_something_was_applied() -> None:
    one = One(interval_s=60)
    one.machine.applied_index = 5
    assert due_after(one) == pytest.approx(60_000, abs=200)
    assert not one.digests.due(one.now)
    one.apply(6)
    one.poll(10 * 60_000)
    assert not one.digests.due(one.now), "an idle cluster rests"
    one.machine.applied_index = 7
    assert one.digests.due(one.now)
    assert due_after(one) == pytest.approx(60_000, abs=200), "not again while it is under way"


def test_zero_is_never_and_one_node_has_nobody_to_compare_with() -> None:
    for one in (One(interval_s=0), One(voters=(1,))):
        one.machine.applied_index = 5
        one.poll(10**9)
        assert not one.digests.due(one.now)


def test_it_costs_a_hundredth_at_most() -> None:
    one = One(interval_s=60)
    one.poll()
    one.apply(5, cost_s=2.0)
    one.machine.applied_index = 6
    assert due_after(one) == pytest.approx(2000 * COST_FACTOR, abs=200)


def test_not_while_the_last_one_still_runs() -> None:
    one = One(interval_s=1)
    one.machine.applied_index = 6
    one.stub.later = 5
    one.poll(10**6)
    assert not one.digests.due(one.now)


def test_a_new_leader_counts_from_the_last_one_too() -> None:
    one = One(interval_s=60)
    one.poll(59_000)
    one.apply(5)
    one.machine.applied_index = 9
    assert due_after(one) == pytest.approx(60_000, abs=200)


def test_who_catches_up_takes_none() -> None:
    one = One()
    one.apply(5, live=False)
    one.digests.send_latest(2)
    assert one.sent == []


def test_a_missed_comparison_is_made_up_without_an_entry() -> None:
    one = One()
    one.apply(5, A, live=False)
    one.hear(2, 5, A)
    one.poll()
    assert one.digests.agreed_index == 5
    one.poll(10 * RETRY_MS)
    assert one.stub.begun == 1 and not one.digests.due(one.now)


def test_a_digest_that_fails_is_repeated_rarely() -> None:
    one = One()
    one.machine.applied_index = 5
    one.hear(2, 5, A)
    for _ in range(15):
        one.poll(RETRY_MS / 10)
    assert one.stub.begun == 2


# --- in the node's worker -----------------------------------------------------------------------------


def pass_time(bench: Bench, ms: float, step_ms: float = 40) -> None:
    """A client keeps writing, because an idle cluster compares nothing. Node 2 keeps acknowledging."""
    for _ in range(int(ms / step_ms)):
        bench.submit([b"INCR", b"n"])
        bench.clock.now += step_ms - 1
        bench.ack()


def digests_in(bench: Bench) -> int:
    return commands(bench).count([b"~DIGEST"])


def commands(bench: Bench) -> list[list[bytes]]:
    return [command for batch in bench.logged() for command in batch]


def test_the_worker_proposes_and_compares(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "perf_counter", lambda: 0.0)  # a slow digest postpones the next
    bench = leading(digest_interval_s=2)
    pass_time(bench, 1200)
    assert digests_in(bench) == 0
    pass_time(bench, 600)
    assert digests_in(bench) == 1
    (report,) = bench.network.take(DigestReport, 3)
    bench.turn((3, report))
    assert bench.digests.agreed_index == report.index
    pass_time(bench, 10_000)
    assert 4 <= digests_in(bench) <= 6
    told = {report.index for report in bench.network.take(DigestReport, 3)}
    assert digests_in(bench) == len(told) + 1, "each is told"
    bench.turn(*[(3, Ping(nonce, 0)) for nonce in range(1, 6)])
    assert [report.index for report in bench.network.take(DigestReport, 3)] == [max(told)], "and again"


def test_the_worker_that_differs_ends_before_it_serves_anything() -> None:
    bench = leading(digest_interval_s=2)
    pass_time(bench, 1800)
    (report,) = bench.network.take(DigestReport, 3)
    waiter = bench.submit([b"SET", b"a", b"1"])
    wrong = DigestReport(report.index, B)
    with pytest.raises(DivergedError):
        bench.turn((2, wrong), (3, wrong))
    assert waiter.answer is None and [b"SET", b"a", b"1"] not in commands(bench)


def test_a_disputed_leader_serves_nothing_until_a_majority_agrees() -> None:
    bench = leading(digest_interval_s=2)
    pass_time(bench, 1800)
    (report,) = bench.network.take(DigestReport, 3)
    waiters = [bench.submit([b"GET", b"a"])]  # it already waits for its read index
    bench.turn((3, DigestReport(report.index, B)), after_ms=10)
    waiters.append(bench.submit([b"SET", b"b", b"1"]))
    bench.turn((3, Forward(1, 2, [[b"SET", b"b", b"1"]], b"~3", 1)))
    bench.ack()
    (reply,) = bench.network.take(ForwardReply, 3)
    assert reply.error == DISPUTED and [waiter.answer for waiter in waiters] == [None, None]
    assert [b"SET", b"b", b"1"] not in commands(bench)

    bench.turn((2, report), after_ms=30)
    bench.ack()
    assert [waiter.answer for waiter in waiters] == [b"$-1\r\n", b"+OK\r\n"]


def test_not_without_a_quorum() -> None:
    bench = leading(digest_interval_s=2)
    pass_time(bench, 960)
    for _ in range(50):  # nobody says anything more
        bench.turn(after_ms=10)
    assert bench.state.role is Role.LEADER and digests_in(bench) == 0
    bench.ack()
    bench.turn()
    assert digests_in(bench) == 1


def test_not_during_a_transfer() -> None:
    bench = leading(digest_interval_s=2)
    pass_time(bench, 1200)
    bench.state.transfer_target, bench.state.transfer_deadline_ms = 3, 1e12
    pass_time(bench, 800)
    assert bench.state.role is Role.LEADER and digests_in(bench) == 0
    bench.state.transfer_target = None
    pass_time(bench, 200)
    assert digests_in(bench) == 1


def test_leader_and_follower_take_it_at_the_end_of_the_entry() -> None:
    """The leader applies the commands it has at hand, a follower the stored entry: the same digest."""
    leader = leading()
    waiters = [leader.client([b"SET", b"before", b"1"])]
    leader.router.route(waiters[0].request)
    leader.router.proposals.add_system([b"~DIGEST"])
    waiters.append(leader.submit([b"SET", b"after", b"1"]))
    leader.turn()
    leader.ack()
    (report,) = leader.network.take(DigestReport, 2)
    entry = leader.storage.log.stored[report.index - 1]
    assert b"before" in entry.data and b"after" in entry.data
    assert [waiter.answer for waiter in waiters] == [b"+OK\r\n"] * 2
    plain = TinyMachine()
    for stored in leader.storage.log.stored[: report.index]:
        apply_stored(plain, stored)
    assert report.digest == plain.digest()

    follower = Bench()
    term = leader.state.term
    stored = leader.storage.log.stored[: report.index]
    follower.turn((2, follower.heartbeat(2, term, *stored)))
    assert follower.network.take(DigestReport, 2) == [report]
    assert follower.network.take(DigestReport, 3) == [report]


def test_entries_behind_it_in_the_same_turn_are_not_in_it() -> None:
    bench = following()
    plain = TinyMachine()
    bench.replicate([b"SET", b"a", b"1"], [b"~DIGEST"])
    (first,) = bench.network.take(DigestReport, 2)
    for stored in bench.storage.log.stored:
        apply_stored(plain, stored)
    assert first.digest == plain.digest()
    index = bench.state.log.last_index
    more = [
        bench.entry(index + 1, [b"~DIGEST"]),
        bench.entry(index + 2, [b"SET", b"a", b"2"]),
    ]
    bench.turn((2, bench.heartbeat(2, 1, *more)))
    assert bench.machine.applied_index == index + 2
    (second,) = bench.network.take(DigestReport, 2)
    apply_stored(plain, more[0])
    assert second == DigestReport(index + 1, plain.digest())


def test_what_was_in_the_log_at_the_start_is_not_compared() -> None:
    earlier = Bench()
    log = [earlier.entry(1, [b"SET", b"a", b"1"], [b"~DIGEST"])]
    bench = Bench(log=log, term=1)
    bench.turn((2, bench.heartbeat(2, 1)))
    assert bench.machine.applied_index == 1
    assert bench.network.take(DigestReport) == []
    bench.replicate([b"~DIGEST"])
    assert len(bench.network.take(DigestReport)) == 2


def test_a_node_far_behind_does_not_compare() -> None:
    bench = following()
    entries = [bench.entry(1, [b"~DIGEST"])]
    entries += [bench.entry(index, [b"SET", b"a", b"1"]) for index in range(2, 1003)]
    entries += [bench.entry(1003, [b"~DIGEST"])]
    bench.turn((2, bench.heartbeat(2, 1, *entries)))
    while bench.machine.applied_index < 1003:
        bench.turn()
    assert [report.index for report in bench.network.take(DigestReport, 2)] == [1003]


# --- taking a digest ----------------------------------------------------------------------------------


def machine_of(keys: int, *, small: bool = False) -> TinyMachine:
    machine = TinyMachine()
    machine.apply_commands(1, 1, 1000, [[b"SET", b"%d" % key, b"v" * 8] for key in range(keys)])
    machine.small = small
    return machine


class Forks:
    """Real children, counted; and ended with the test."""

    def __init__(self) -> None:
        self.children: list[Child] = []

    def __call__(self, compute: Callable[[], bytes]) -> Child:
        child = fork_result(compute)
        self.children.append(child)
        return child


@pytest.fixture
def forks() -> Iterator[Forks]:
    made = Forks()
    yield made
    for child in made.children:
        child.cancel()


def taken_by(digester: Digester, limit_s: float = 20) -> ComputedDigest | None:
    deadline = time.monotonic() + limit_s
    while digester.running is not None:
        taken = digester.poll()
        if taken is not None:
            return taken
        assert time.monotonic() < deadline
        time.sleep(0.002)
    return None


def test_a_small_state_is_hashed_on_the_spot(forks: Forks) -> None:
    machine = machine_of(100, small=True)
    taken = Digester(machine, forks).begin()
    assert taken is not None and (taken.index, taken.digest) == (1, machine.digest())
    assert 0 < taken.cost_s < 5
    assert forks.children == []


def test_a_large_state_is_hashed_by_a_child_as_it_was(forks: Forks) -> None:
    machine = machine_of(100)
    wanted = machine.digest()
    digester = Digester(machine, forks)
    assert digester.begin() is None
    assert digester.running == 1
    machine.apply_commands(2, 1, 1000, [[b"SET", b"more", b"1"], [b"DEL", b"7"]])
    taken = taken_by(digester)
    assert taken is not None and (taken.index, taken.digest) == (1, wanted) and taken.cost_s > 0
    assert digester.running is None and digester.poll() is None
    assert machine.digest() != wanted


def test_the_hash_of_the_bytes_precedes_the_digest(forks: Forks, monkeypatch: pytest.MonkeyPatch) -> None:
    machine = machine_of(100)
    monkeypatch.setattr(machine, "bytes_hash", lambda: X)
    digester = Digester(machine, forks)
    digester.begin()
    forks.children[0].wait()
    for digest in ("", machine.digest()):
        taken = taken_by(digester)
        assert taken is not None and (taken.digest, taken.bytes_hash) == (digest, X)


def test_an_abandoned_child_ends_silently(
    forks: Forks, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    machine = machine_of(100)
    monkeypatch.setattr(machine, "bytes_hash", lambda: X)
    monkeypatch.setattr(machine, "digest", lambda: time.sleep(600))
    digester = Digester(machine, forks)
    digester.begin()
    assert taken_by(digester) is not None
    digester.abandon()
    assert taken_by(digester) is None and caplog.records == []


def test_one_child_at_a_time(forks: Forks, caplog: pytest.LogCaptureFixture) -> None:
    machine = machine_of(100)
    digester = Digester(machine, forks)
    digester.begin()
    machine.apply_commands(2, 1, 1000, [[b"~DIGEST"]])
    assert digester.begin() is None
    assert len(forks.children) == 1 and digester.running == 1
    assert "no digest of the state at 2" in caplog.text
    assert (taken_by(digester) or ComputedDigest(0, "", 0)).index == 1


def test_no_child_no_digest(caplog: pytest.LogCaptureFixture) -> None:
    def refuse(_compute: Callable[[], bytes]) -> Child:
        raise OSError("cannot allocate memory")

    digester = Digester(machine_of(100), refuse)
    assert digester.begin() is None
    assert digester.running is None and digester.poll() is None
    (record,) = caplog.records
    assert record.levelno == logging.WARNING and "cannot allocate memory" in record.getMessage()


def test_a_killed_child_is_a_warning(forks: Forks, caplog: pytest.LogCaptureFixture) -> None:
    digester = Digester(machine_of(100), forks)
    digester.begin()
    outcome = Outcome(ChildResult.KILLED, "killed by signal 9", 0.1)
    forks.children[0].cancel()
    forks.children[0]._outcome = outcome
    assert taken_by(digester) is None
    (record,) = caplog.records
    assert record.levelno == logging.WARNING and "killed by signal 9" in record.getMessage()
    assert digester.begin() is None and digester.running == 1, "the next one works again"


@pytest.mark.parametrize("large", [False, True])
def test_a_state_that_contradicts_itself_ends_the_node(
    large: bool, forks: Forks, monkeypatch: pytest.MonkeyPatch
) -> None:
    def digest() -> str:
        raise InvariantError("the sums differ")

    machine = machine_of(3, small=not large)
    monkeypatch.setattr(machine, "digest", digest)
    digester = Digester(machine, forks)
    with pytest.raises(InvariantError, match="the sums differ"):
        digester.begin()
        taken_by(digester)
    assert len(forks.children) == large


def test_close_ends_the_child(forks: Forks) -> None:
    digester = Digester(machine_of(100), forks)
    digester.begin()
    digester.close()
    outcome = forks.children[0].poll()
    assert outcome is not None and outcome.result in (ChildResult.CANCELLED, ChildResult.DONE)
    digester.close()
