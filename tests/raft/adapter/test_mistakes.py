"""A user's mistakes get a clear error, and lose nothing. One real node runs in this process."""

from __future__ import annotations

import socket
import sys
import threading
from concurrent.futures import wait
from queue import SimpleQueue
from typing import Any

import pytest

from super_node.raft import (
    CommandError,
    IndeterminateError,
    NotAppliedError,
    RaftNode,
    ResultLostError,
    Settings,
)
from super_node.raft.storage.errors import StorageError
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, notes_with, read, write
from tests.raft.tiny import TinyApplication
from tests.support.loop import loop_of
from tests.support.waiting import eventually


class UnprintableError(Exception):
    def __str__(self) -> str:
        raise RuntimeError


def test_a_wrong_argument_fails_at_the_call(nodes: Nodes) -> None:
    nodes.sections["limits"] = {"max_request_bytes": 1024}
    node = nodes.start_alone()
    for call in (node.propose, node.query):
        with pytest.raises(TypeError, match="set"):
            call({1})
        with pytest.raises(ValueError, match=r"limits\.max_request_bytes"):
            call(b"x" * 1024)
        for timeout in (0, -1, float("inf"), float("nan")):
            with pytest.raises(ValueError, match="timeout"):
                call(1, timeout=timeout)
    with pytest.raises(ValueError, match="raft_port"):
        node.add_member(2, "127.0.0.1", 70_000)
    with pytest.raises(ValueError, match="without a port"):
        node.add_member(2, "127.0.0.1:7102", 7102)
    assert read(node) == []


@pytest.mark.slow
def test_too_many_pending_calls_fail_at_the_call(nodes: Nodes) -> None:
    nodes.sections["limits"] = {"max_pending_requests": 5}
    node = nodes.start(1)
    futures = [node.propose(number, timeout=PATIENT_S) for number in range(5)]
    with pytest.raises(NotAppliedError, match=r"limits\.max_pending_requests"):
        node.propose(5)

    nodes.start(2)
    nodes.start(3)
    wait(futures)
    assert write(node, 6) == 6
    assert sorted(read(node)) == [0, 1, 2, 3, 4, 6]


def test_the_constructor_names_a_wrong_machine_or_hook(nodes: Nodes) -> None:
    async def hook(_is_leader: bool) -> None:
        pass

    for options in (
        {"machine": Notes},
        {"machine": Notes(), "on_leadership": hook},
        {"on_leadership": print},
    ):
        with pytest.raises(TypeError):
            RaftNode(1, settings=nodes.settings(), **options)


def test_a_call_requires_a_machine_and_a_start(nodes: Nodes) -> None:
    with pytest.raises(RuntimeError, match="machine"):
        RaftNode(1, settings=Settings(), application=TinyApplication).propose(1)
    node = RaftNode(1, settings=nodes.settings(), machine=Notes())
    with pytest.raises(RuntimeError, match=r"start\(\)"):
        node.propose(1)


def test_a_port_in_use_fails_the_start_and_every_call(nodes: Nodes) -> None:
    nodes.size = 1
    node = RaftNode(1, settings=nodes.settings(), machine=Notes())
    with socket.create_server(("127.0.0.1", nodes.ports[1])), pytest.raises(OSError, match="in use"):
        node.start()
    assert isinstance(node.propose(1).exception(0), NotAppliedError)

    nodes.running[1] = node
    node.start()
    assert write(node, "a") == 1


def test_a_machine_serves_one_node_once(nodes: Nodes) -> None:
    machine = Notes()
    write(nodes.start_alone(machine), "a")
    nodes.stop(1)
    with pytest.raises(ValueError, match="new machine"):
        nodes.start_alone(machine)
    assert read(nodes.start_alone()) == ["a"]


@pytest.mark.parametrize(
    "error", [KeyError("a"), SystemExit(3), UnprintableError(), ValueError("\ud800" * 9999)]
)
def test_an_exception_reaches_the_caller(nodes: Nodes, error: BaseException) -> None:
    def fail_for_one(argument: Any) -> Any:
        if argument == 1:
            raise error
        return argument

    node = nodes.start_alone(notes_with(apply=fail_for_one, query=fail_for_one))
    for call in (node.propose, node.query):
        before, failing, after = (call(number, timeout=PATIENT_S) for number in range(3))
        with pytest.raises(CommandError, match="in fail_for_one") as raised:
            failing.result()
        assert raised.value.__notes__[0].startswith("raised at test_mistakes.py, line")
        assert raised.value.type_name == type(error).__name__
        assert (before.result(), after.result()) == (0, 2)


def test_exceptions_of_apply_are_logged_at_a_limited_rate(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    node = nodes.start_alone(notes_with(apply=lambda key: {}[key]))
    for key in "abc":
        node.propose(key, timeout=PATIENT_S).exception()
    (message,) = [message for message in caplog.messages if "KeyError" in message]
    assert "test_mistakes.py" in message and "'a'" in message


def test_a_memory_error_stops_the_node_and_loses_no_command(nodes: Nodes) -> None:
    class Starving(Notes):
        def apply(self, command: Any) -> Any:
            self.notes.append("half applied")
            raise MemoryError

    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    node = nodes.start_alone(Starving())
    assert isinstance(node.propose("a", timeout=PATIENT_S).exception(), IndeterminateError)
    assert node.wait(PATIENT_S) and node.exit_code == 1
    nodes.stop(1)
    assert read(nodes.start_alone()) == ["a"]


def test_a_result_may_contain_a_tuple(nodes: Nodes) -> None:
    node = nodes.start_alone(notes_with(apply=lambda _command: (1, (2**70,)), query=lambda _question: ()))
    assert write(node, None) == [1, [2**70]]
    assert read(node) == []


@pytest.mark.parametrize(
    ("result", "problem"),
    [({1}, "of type set"), (["\ud83d"], "surrogate"), ([bytes(1000)] * 10_000, "takes more than")],
    ids=["type", "surrogate", "size"],
)
def test_a_result_that_cannot_be_encoded_is_no_failed_command(
    nodes: Nodes, result: Any, problem: str
) -> None:
    node = nodes.start_alone(notes_with(apply=lambda _command: result, query=lambda _question: {1}))
    with pytest.raises(ResultLostError, match=f"was applied.*{problem}"):
        write(node, None)
    with pytest.raises(CommandError, match="of type set"):
        read(node)


def test_a_method_of_the_machine_cannot_change_anything(nodes: Nodes) -> None:
    refused: set[tuple[str, int]] = set()

    def try_calls(method: str) -> list[Any]:
        calls = (
            lambda: node.propose("multiplied"),
            lambda: node.add_member(2, "127.0.0.1", nodes.ports[2]),
            lambda: node.remove_member(2),
            lambda: node.transfer_leadership(),
        )
        for number, call in enumerate(calls):
            with pytest.raises(RuntimeError, match="every node runs"):
                call()
            refused.add((method, number))
        return []

    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    node = nodes.start_alone()
    write(node, "a")
    eventually(lambda: node.status().snapshot_index, "a snapshot")
    nodes.stop(1)

    nodes.sections["raft"]["digest_interval_s"] = 0
    methods = ("apply", "query", "snapshot", "restore")
    machine = notes_with(**{name: lambda *_, name=name: try_calls(name) for name in methods})
    node = nodes.start_alone(machine)
    write(node, "b")
    read(node)
    eventually(lambda: len(refused) == 16, "a refusal of each call in each method")


def test_the_hook_and_a_callback_may_propose(nodes: Nodes) -> None:
    def on_leadership(is_leader: bool) -> None:
        if is_leader:
            node.propose("hook").add_done_callback(lambda _future: node.propose("callback"))

    nodes.size = 1
    node = RaftNode(1, settings=nodes.settings(), machine=Notes(), on_leadership=on_leadership)
    nodes.running[1] = node
    node.start()
    eventually(lambda: read(node) == ["hook", "callback"], "both commands")


def test_later_changes_to_a_command_or_a_result_do_not_reach_the_state(nodes: Nodes) -> None:
    node = nodes.start_alone()
    command = ["a"]
    future = node.propose(command, timeout=PATIENT_S)
    command.append("changed")
    future.result()
    read(node)[0].append("changed")
    assert read(node) == [["a"]]


def test_waiting_on_the_worker_raises(nodes: Nodes) -> None:
    errors: SimpleQueue[Exception] = SimpleQueue()
    started = threading.Event()

    def wait_for_result(_argument: object) -> None:
        started.wait()
        for block in (lambda: node.query(None).result(), lambda: node.query(None).exception(), node.stop):
            try:
                block()
            except RuntimeError as error:
                errors.put(error)

    node = nodes.start_alone(notes_with(apply=wait_for_result), on_leadership=wait_for_result)
    future = node.propose(None, timeout=PATIENT_S)
    future.add_done_callback(wait_for_result)
    started.set()
    for _ in range(9):  # three from the hook, from apply and from the callback
        errors.get(timeout=PATIENT_S)
    assert read(node) == []


def test_a_hook_that_raises_is_logged(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    node = nodes.start_alone(on_leadership=sys.exit)
    assert write(node, "a") == 1
    assert "on_leadership(True)" in caplog.text


@pytest.mark.slow
def test_futures_end_while_apply_blocks(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    entered = threading.Event()
    released = threading.Event()

    def block(_command: Any) -> None:
        entered.set()
        released.wait()

    node = nodes.start_alone(notes_with(apply=block))
    try:
        blocking = node.propose(None, timeout=PATIENT_S)
        entered.wait(PATIENT_S)
        command = node.propose(None, timeout=0.1)
        question = node.query(None, timeout=0.1)
        assert isinstance(command.exception(PATIENT_S), IndeterminateError)
        assert isinstance(question.exception(PATIENT_S), NotAppliedError)
        assert "blocked" in caplog.text
    finally:
        released.set()
    assert blocking.result() is None


def test_stop_ends_the_futures_of_a_blocked_node(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.raft.system.threads.JOIN_S", 0.05)
    monkeypatch.setattr("super_node.raft.node.DRAIN_S", 0.05)
    entered = threading.Event()
    released = threading.Event()
    node = nodes.start_alone(notes_with(apply=lambda _command: entered.set() or released.wait()))
    try:
        future = node.propose("a", timeout=PATIENT_S)
        entered.wait(PATIENT_S)
        node.stop()
        assert isinstance(future.exception(0), IndeterminateError)
        with pytest.raises(StorageError):  # the worker may still write to the directory
            nodes.start_alone()
    finally:
        released.set()


def test_a_faulty_snapshot_fails_the_first_start(nodes: Nodes) -> None:
    with pytest.raises(TypeError, match=r"snapshot\(\)\['seen'\] is of type set"):
        nodes.start_alone(notes_with(snapshot=lambda: {"seen": set()}))
    assert write(nodes.start_alone(), "a") == 1


@pytest.mark.slow
@pytest.mark.parametrize("snapshot", [lambda: 1 / 0, set, sys.exit, lambda: None])
def test_a_node_outlives_a_snapshot_that_fails_later(
    nodes: Nodes, caplog: pytest.LogCaptureFixture, snapshot: Any
) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 5}
    machine = Notes()
    node = nodes.start_alone(machine)
    vars(machine)["snapshot"] = snapshot
    for number in range(10):
        write(node, number)
    eventually(lambda: "no snapshot of entry" in caplog.text, "the warning")
    assert write(node, 10) == 11

    nodes.stop(1)
    assert read(nodes.start_alone()) == list(range(11))


def test_a_faulty_restore_fails_the_start_and_loses_nothing(nodes: Nodes) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 5}
    node = nodes.start_alone()
    for number in range(10):
        write(node, number)
    eventually(lambda: node.status().snapshot_index, "a snapshot")
    nodes.stop(1)

    with pytest.raises(StorageError, match=r"restore\(\).*ZeroDivisionError"):
        nodes.start_alone(notes_with(restore=lambda _state: 1 / 0))
    with pytest.raises(StorageError, match="returns another state"):
        nodes.start_alone(notes_with(restore=lambda _state: None))
    assert read(nodes.start_alone()) == list(range(10))


def test_restore_may_convert_the_state_while_digests_are_off(nodes: Nodes) -> None:
    class Converting(Notes):
        def restore(self, state: Any) -> None:
            self.notes = [note.upper() for note in state]

    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    node = nodes.start_alone()
    write(node, "a")
    index = loop_of(node).core.state.log.last_index
    eventually(lambda: node.status().snapshot_index >= index, "a snapshot")
    nodes.stop(1)

    nodes.sections["raft"]["digest_interval_s"] = 0
    assert read(nodes.start_alone(Converting())) == ["A"]


def test_ctrl_c_interrupts_a_replay(nodes: Nodes) -> None:
    def interrupt(_command: Any) -> None:
        raise KeyboardInterrupt

    with pytest.raises(CommandError):  # on the worker, it is an exception like any other
        write(nodes.start_alone(notes_with(apply=interrupt)), "a")
    nodes.stop(1)
    with pytest.raises(KeyboardInterrupt):
        RaftNode(1, settings=nodes.settings(), machine=notes_with(apply=interrupt)).replay()


def test_a_call_after_a_fork_raises(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    node = nodes.start_alone()
    monkeypatch.setattr("super_node.raft.calls.calls.getpid", lambda: 1)
    with pytest.raises(RuntimeError, match="fork"):
        node.propose(1)
