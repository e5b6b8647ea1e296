"""ReplicatedMachine executes the Raft's own commands, which the tiny machine does not know."""

from __future__ import annotations

import pytest

from super_node.raft.application.batch import encode_commands
from super_node.raft.application.replicated import DIGEST, ONCE, OutOfOrderError
from super_node.raft.application.replies import OK, Error, Reply
from tests.raft.tiny import TinyMachine
from tests.support.clock import START_MS

INCR = [b"INCR", b"a"]


def apply(machine: TinyMachine, *commands: list[bytes], want_replies: bool = True) -> list[Reply]:
    return machine.apply_commands(machine.applied_index + 1, 1, START_MS, list(commands), want_replies)


def once(number: int, *commands: list[bytes]) -> list[bytes]:
    return [ONCE, b"~2.run.1", b"%d" % number, encode_commands(list(commands))]


def test_a_resent_copy_gets_the_stored_replies() -> None:
    machine = TinyMachine()
    assert apply(machine, once(1, INCR, INCR), want_replies=False) == []
    assert apply(machine, once(1, INCR, INCR), once(2, INCR)) == [[1, 2], [3]]


def test_the_stored_replies_survive_a_snapshot() -> None:
    machine = TinyMachine()
    apply(machine, once(1, INCR))
    assert apply(TinyMachine.load(machine.dump()), once(1, INCR), INCR) == [[1], 2]


@pytest.mark.parametrize("command", [once(1, INCR), once(2, [b"DEL", b"a"])], ids=["older", "reused"])
def test_a_wrong_sequence_number_executes_nothing(command: list[bytes]) -> None:
    machine = TinyMachine()
    apply(machine, once(2, INCR))
    (reply,) = apply(machine, command)
    assert isinstance(reply, Error)
    assert machine.values == {b"a": b"1"}


def test_the_digest_command_asks_for_a_digest() -> None:
    machine = TinyMachine()
    apply(machine, INCR)
    assert not machine.digest_due
    assert apply(machine, [DIGEST]) == [OK]
    assert machine.digest_due


@pytest.mark.parametrize("index", [1, 3])
def test_an_entry_out_of_order_changes_nothing(index: int) -> None:
    machine = TinyMachine()
    apply(machine, INCR)
    with pytest.raises(OutOfOrderError):
        machine.apply_commands(index, 1, START_MS, [INCR])
    assert (machine.applied_index, machine.values) == (1, {b"a": b"1"})
