"""The product's commands in a Forward: which may be logged, their replies, and exactly-once execution."""

from __future__ import annotations

import pytest

from super_node.clients.request import FOLLOWER_WEIGHT, ClientRequest
from super_node.commands import COMMANDS
from super_node.machine.machine import Machine
from super_node.machine.transactions import encode_transaction
from super_node.raft.peers.messages import Forward, ForwardReply
from super_node.raft.worker.forwarded import MAX_COMMANDS
from super_node.raft.worker.forwarding import RETRY_MS
from super_node.raft.worker.writes import GATHER_MS, MAX_ENTRY_BYTES, MAX_ENTRY_COMMANDS
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.runtime_support import TIMEOUT_MAX, is_error, passed_on
from tests.raft.worker.test_forwarding import TOO_LARGE
from tests.raft.worker.test_forwarding_sessions import INCR, Peers
from tests.raft.worker.test_router import wait
from tests.server.product_bench import ProductBench, following, leading
from tests.support.examples import examples

SET = [b"SET", b"a", b"1"]


@pytest.mark.parametrize(
    ("protocol", "commands"),
    [
        pytest.param(2, [], id="no command"),
        pytest.param(2, [[]], id="an empty command"),
        pytest.param(2, [SET, [b"NOSUCH", b"a"]], id="unknown here"),
        pytest.param(2, [SET, [b"REWARD", b"NOSUCH"]], id="unknown subcommand"),
        pytest.param(2, [[b"REWARD"]], id="a container alone"),
        pytest.param(2, [[b"SET", b"a"]], id="too few words"),
        pytest.param(2, [[b"~OPEN", b"1", b"1", b"1", b"{}"]], id="a leader's own command"),
        pytest.param(2, [[b"PING"]], id="nothing for the machine"),
        pytest.param(2, [[b"MULTI"]], id="not supported yet"),
        pytest.param(2, [[b"RAFT", b"TRANSFER"]], id="for the leader itself"),
        pytest.param(2, [SET, [b"RAFT", b"DIGEST"]], id="what goes alone"),
        pytest.param(
            2, [[b"~ONCE", b"~2.peer.2", b"1", b"\x91\x91\xc4\x04PING"]], id="a node session in another"
        ),
        pytest.param(2, [[b"ONCE", b"~2.peer.2", b"1", *SET]], id="a node's session as a client's"),
        pytest.param(2, [[b"~EXEC", b"rubbish"]], id="no transaction"),
        pytest.param(7, [SET], id="another protocol"),
        pytest.param(2, [SET] * (MAX_COMMANDS + 1), id="too many"),
    ],
)
def test_what_the_machine_does_not_know_never_gets_into_the_log(
    protocol: int, commands: list[list[bytes]]
) -> None:
    """An entry that the machine cannot apply would stop every node, at every start again."""
    bench = leading(max_pending=10_000)
    before = len(bench.storage.log.stored)
    bench.turn((2, Forward(5, protocol, commands, b"~2.peer.1", 1)))
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.error is not None and reply.error.startswith("ERR ")
    assert len(bench.storage.log.stored) == before
    assert bench.router.requests.pending() == 0


@pytest.mark.parametrize("protocol", [2, 3])
def test_the_leader_answers_in_the_clients_protocol(protocol: int) -> None:
    bench = ProductBench()
    bench.lead()
    bench.turn(
        (2, passed_on(5, SET, [b"get", b"nothing"], [b"fOLLOWER", b"info", b"node-1"], protocol=protocol))
    )
    bench.settle()
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.replies[0] == b"+OK\r\n"
    assert reply.replies[1] == (b"$-1\r\n" if protocol == 2 else b"_\r\n")
    assert reply.replies[2][:1] == (b"*" if protocol == 2 else b"%")


def test_a_refusal_reaches_the_client_without_its_line_breaks() -> None:
    bench = following()
    waiter = bench.ask(SET, SET)
    (forward,) = bench.network.take(Forward, 2)
    bench.turn((2, ForwardReply(forward.request_id, [], "BUSY for\r\nnow")))
    assert waiter.answers == [b"-BUSY for  now\r\n"] * 2
    assert bench.router.requests.pending() == 0


def test_a_huge_answer_is_passed_on_as_an_error() -> None:
    bench = ProductBench()
    bench.lead()
    for _ in range(6):
        bench.ask([b"APPEND", b"a", b"x" * (3 << 20)])
    bench.turn((2, passed_on(5, [b"GETDEL", b"a"])))
    bench.settle()
    assert bench.network.take(ForwardReply, 2) == [ForwardReply(5, [TOO_LARGE])]


def test_the_stamp_of_a_large_forwarded_command_is_this_turns() -> None:
    bench = ProductBench()
    bench.lead()
    bench.turn((2, passed_on(7, [b"SET", b"k", b"v" * MAX_ENTRY_BYTES, b"PX", b"5000"])), after_ms=200)
    stamped_at = bench.at_ms
    bench.settle()
    assert bench.machine.next_expiry_ms() == stamped_at + 5000


def test_an_entry_or_a_forward_gathers_fewer_commands_of_followers_than_of_keys() -> None:
    limit = MAX_ENTRY_COMMANDS // FOLLOWER_WEIGHT
    joins = [[b"FOLLOWER", b"JOIN", b"w", b"1.0"]] * (limit // 2)
    leader, peer = leading(max_pending=4 * limit), following()
    first = leader.state.log.last_index + 1
    for bench in (leader, peer):
        for _ in range(4):
            assert bench.router.requests.submit(ClientRequest(joins, True, 2, lambda _answers: None))
        bench.turn()

    forwards = peer.network.take(Forward, 2)
    assert [len(forward.commands) for forward in forwards] == [limit] * 2
    leader.turn(*((2, forward) for forward in forwards))
    leader.turn(after_ms=GATHER_MS)
    assert [len(commands) for commands in leader.written(first)] == [limit] * 4


# --- rules versions -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "words",
    [
        [b"APPEND", b"k", b"v"],
        [b"ONCE", b"s", b"1", b"APPEND", b"k", b"v"],
        [b"~EXEC", encode_transaction([], [[b"APPEND", b"k", b"v"]])],
    ],
)
def test_a_new_command_waits_for_the_rules_that_brought_it(
    words: list[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    """In the log it would end every node of the release before."""
    monkeypatch.setitem(COMMANDS, b"APPEND", COMMANDS[b"APPEND"]._replace(rules=NEWEST))
    bench = ProductBench()
    bench.lead()
    client = bench.submit([b"SET", b"a", b"1"], words)
    bench.turn((2, passed_on(7, words)))
    bench.network.releases = {2: NEWEST, 3: OLDEST_RUNNING}
    wait(bench, TIMEOUT_MAX)
    assert client.answers is not None
    assert all(is_error(answer, "ERR") and b"update the nodes" in answer for answer in client.answers)
    (reply,) = bench.network.take(ForwardReply)
    assert "Nothing was executed" in reply.error
    bench.settle()
    assert not bench.machine.kv.values

    bench.ask([b"SET", b"a", b"1"])  # all others go on
    bench.machine.rules = NEWEST
    bench.turn((2, passed_on(8, words)))
    bench.settle()
    assert bench.machine.kv.values == {b"a": b"1", b"k": b"v"}


def test_a_new_command_is_taken_if_its_rules_come_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in the last moments of an upgrade."""
    monkeypatch.setitem(COMMANDS, b"APPEND", COMMANDS[b"APPEND"]._replace(rules=NEWEST))
    bench = ProductBench()
    bench.lead()
    client = bench.ask([b"APPEND", b"k", b"v"])
    wait(bench, TIMEOUT_MAX * 0.8)
    bench.network.releases = {2: NEWEST, 3: NEWEST}
    bench.settle()
    wait(bench, 3 * RETRY_MS)
    assert client.answer == b":1\r\n"


def test_a_new_command_that_was_passed_on_is_not_logged_by_the_next_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(COMMANDS, b"APPEND", COMMANDS[b"APPEND"]._replace(rules=NEWEST))
    bench = following()
    bench.machine.rules = OLDEST_RUNNING
    client = bench.ask([b"APPEND", b"k", b"v"])
    assert bench.network.take(Forward)
    bench.win()
    bench.settle()
    assert client.answer is None  # the lost leader may have it
    assert not bench.machine.kv.values


# --- exactly once ---------------------------------------------------------------------------------------


def test_a_repeat_whose_first_copy_is_in_the_same_log_is_proposed_again_and_both_get_one_answer() -> None:
    bench = ProductBench()
    bench.lead()
    bench.turn((2, passed_on(1, INCR)), (2, passed_on(2, INCR)))
    copies = [Forward(number, 2, [INCR], b"~2.peer.1", 1) for number in (3, 4)]
    bench.turn((2, copies[0]))
    bench.turn((2, copies[1]))
    bench.settle()
    assert [reply.replies for reply in bench.network.take(ForwardReply, 2)] == [
        [b":1\r\n"], [b":2\r\n"], [b":1\r\n"], [b":1\r\n"],
    ]  # fmt: skip
    assert bench.machine.kv.values[b"n"] == b"2"


def test_the_table_of_the_leader_really_expires_a_node_session() -> None:
    """From the machine's refusal to the word on the wire."""
    bench = ProductBench()
    bench.lead()
    bench.turn((2, Forward(1, 2, [INCR], b"~2.peer.1", 5)))
    bench.settle()
    bench.turn((2, Forward(2, 2, [INCR], b"~2.peer.1", 4)))
    bench.settle()
    first, second = bench.network.take(ForwardReply, 2)
    assert first.replies == [b":1\r\n"]
    assert second.error is not None and second.error.startswith("SESSION ERR")
    assert bench.machine.kv.values[b"n"] == b"1"


@pytest.mark.parametrize("seed", range(examples(30)))
def test_no_command_runs_twice_whatever_happens_to_leaders_and_answers(seed: int) -> None:
    machine = Machine("peers")
    peers = Peers(seed, following(), machine)
    peers.run()
    peers.check(machine.kv.values)
