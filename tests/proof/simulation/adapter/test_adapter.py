"""The schedules with a user's StateMachine are repeatable, and find bugs in the adapter and in the loop."""

from __future__ import annotations

import hashlib
from collections import deque
from typing import Any

import pytest

from super_node.raft.adapter.application import Adapter
from super_node.raft.application.request import NEVER, Request
from super_node.raft.application.sessions import SessionTable
from super_node.raft.calls.calls import Calls, Watch
from super_node.raft.calls.future import CallFuture
from super_node.raft.calls.requests import WATCH
from super_node.raft.client.dispatcher import Dispatcher, _Node
from super_node.raft.client_service import leases
from super_node.raft.client_service.clients import ClientService
from super_node.raft.machine import frozen
from super_node.raft.machine.machine import AdaptedMachine
from super_node.raft.machine.upgrades import Upgrades
from super_node.raft.machine.watches import Watches
from super_node.raft.peers.messages import Schema
from super_node.raft.worker.forwarding import Forwarding
from super_node.raft.worker.loop import Loop
from super_node.raft.worker.membership import Membership
from super_node.raft.worker.reads import Reads
from super_node.raft.worker.requests import Requests
from tests.proof.simulation.__main__ import main
from tests.proof.simulation.schedule import Schedule, execute


def _nothing(*_arguments: object) -> None:
    pass


def _read_at_once(reads: Reads, request: Request) -> None:
    reads.confirmed.append((0, deque([request])))


def _hash_in_order(encoded_state: bytes) -> str:
    return hashlib.sha256(encoded_state).hexdigest()


def _extend_for_ever(_requests: Requests, request: Request) -> None:
    request.deadline = NEVER


def _acknowledge_removal(_membership: Membership, _node_id: int, request: Request, _now: float) -> None:
    request.reply([None])


def _renumber(dispatcher: Dispatcher, leader: Any, now: float, send: Any = Dispatcher._send_batch) -> None:
    batch = dispatcher._batch
    if batch is not None and leader.node_id not in batch.awaited:
        leader.number += 1
        batch.session = leader.session
        batch.number = leader.number
    send(dispatcher, leader, now)


def _forget_copy(dispatcher: Dispatcher, node_id: int, disconnected: Any = Dispatcher.disconnected) -> None:
    if dispatcher._batch is not None:
        dispatcher._batch.awaited.pop(node_id, None)
    disconnected(dispatcher, node_id)


def _keep_no_overflow(table: SessionTable, *arguments: Any, keep: Any = SessionTable.keep) -> None:
    keep(table, *arguments)
    table._drop_overflow(arguments[0])


def _never_expire(dispatcher: Dispatcher, _now: float) -> None:
    dispatcher._expires_ms = NEVER


def _resend_no_reads(dispatcher: Dispatcher, choose_route: Any = Dispatcher._choose_route) -> None:
    asks = dispatcher._asks
    choose_route(dispatcher)
    dispatcher._asks = asks


def _watch_at_once(reads: Reads, request: Request, gather: Any = Reads.gather) -> None:
    if request.commands[0][0] == WATCH:
        _read_at_once(reads, request)
    else:
        gather(reads, request)


def _end_watch(_calls: Calls, _watch: Watch, future: CallFuture, _reply: bytes, result: object) -> None:
    future.set_result(result)


def _use_own_time(machine: AdaptedMachine, index: int, at_ms: int, _commands: object) -> None:
    machine._log_time.at_ms = at_ms + id(machine) // 16 % 1000


def _let_time_fall(machine: AdaptedMachine, index: int, at_ms: int, _commands: object) -> None:
    machine._at_ms = at_ms - 1000 * (index % 2)
    machine._log_time.at_ms = machine._at_ms


def _restore_no_time(machine: AdaptedMachine, restore: Any = AdaptedMachine._restore) -> None:
    at_ms = machine._log_time.at_ms
    restore(machine)
    machine._log_time.at_ms = at_ms


def _own_schema(upgrades: Upgrades) -> Schema:
    return upgrades._codec.schema


def _upgrade_twice(machine: AdaptedMachine, schema: Schema, upgrade: Any = AdaptedMachine._upgrade) -> Any:
    yield from upgrade(machine, schema)
    machine._user_machine.upgrade(schema.version)


def _read_inside_an_entry(loop: Loop, continue_work: Any = Loop._continue_work) -> None:
    loop.machine.is_busy = False
    loop.router.reads.serve(loop.at_ms)
    loop.machine.is_busy = True
    continue_work(loop)


# The complaint, and the arguments of setattr.
BUGS: dict[str, tuple[str, Any, str, Any]] = {
    "sessions are not restored from a snapshot": ("twice", SessionTable, "restore", _nothing),
    "a repeated Forward is applied again": ("twice", SessionTable, "recall", _nothing),
    "restore() is not called": ("differs", AdaptedMachine, "_restore", _nothing),
    "a query has no read index": ("linearizable", Reads, "gather", _read_at_once),
    "a query sees a half of an entry": ("linearizable", Loop, "_continue_work", _read_inside_an_entry),
    "a command that may have run is refused": ("in spite of", Request, "give_up", Request.fail),
    "a write has no deadline": ("outlasts its timeout", Requests, "extend_deadline", _extend_for_ever),
    "a stop leaves futures pending": ("outlasts its node", Requests, "close", _nothing),
    "the hook misses a step-down": ("on_leadership", Adapter, "stepped_down", _nothing),
    "a digest depends on the order of a dict": ("another digest", frozen, "digest_of", _hash_in_order),
    "a removal is only acknowledged": ("not committed", Membership, "remove", _acknowledge_removal),
    "a resent batch gets a new number": ("twice", Dispatcher, "_send_batch", _renumber),
    "a lease keeps its numbers": ("linearizable", leases, "NUMBERS_PER_LEASE", 0),
    "a lost copy is not in doubt": ("twice", Dispatcher, "disconnected", _forget_copy),
    "a client's call has no deadline": ("outlasts its timeout", Dispatcher, "_expire", _never_expire),
    "a closed client leaves futures pending": ("outlasts its node or", Dispatcher, "give_up_all", _nothing),
    "clients do not learn of a new leader": ("no result for", ClientService, "publish_view", _nothing),
    "a new leader does not get the watches": ("no end of", Dispatcher, "_choose_route", _resend_no_reads),
    "a session has no overflow": ("below the limit is lost", SessionTable, "keep", _keep_no_overflow),
    "a Raft follower relays nothing": ("no result for", Forwarding, "relay", _nothing),
    "a client stays with a silent leader": ("no result for", _Node, "owe", _nothing),
    "a watch has no read index": ("linearizable", Reads, "gather", _watch_at_once),
    "a watch does not wait": ("without a change", Calls, "_finish_watch", _end_watch),
    "a waiting watch is never checked": ("no end of", Watches, "_is_check_due", _nothing),
    "log time depends on the node": ("log_time_ms differs", AdaptedMachine, "begin_entry", _use_own_time),
    "log time decreases": ("log_time_ms decreases", AdaptedMachine, "begin_entry", _let_time_fall),
    "log time is not restored": ("log_time_ms differs", AdaptedMachine, "_restore", _restore_no_time),
    "an upgrade does not wait for the members": ("although member", Upgrades, "_common_schema", _own_schema),
    "an upgrade is never proposed": ("no upgrade", Upgrades, "propose_if_due", _nothing),
    "an upgrade runs twice": ("upgrade() runs twice", AdaptedMachine, "_upgrade", _upgrade_twice),
    "a node that is ahead sends digests": ("another digest", AdaptedMachine, "is_comparable", lambda _: True),
}


@pytest.mark.parametrize("bug", BUGS)
def test_a_bug_is_found(bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    complaint, *patch = BUGS[bug]
    monkeypatch.setattr(*patch)
    failures = (execute(Schedule(seed, adapter=True)).failure for seed in range(200))
    assert any(failure and complaint in failure.reason.splitlines()[0] for failure in failures)


@pytest.mark.parametrize("seed", range(5))
def test_one_seed_gives_one_schedule(seed: int) -> None:
    assert execute(Schedule(seed, adapter=True)) == execute(Schedule(seed, adapter=True))


def test_a_run_of_the_product_includes_them_and_prints_how_to_repeat_a_failure(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(AdaptedMachine, "query", lambda *given: given[-1](b"\x00"))  # no key ever has 0
    assert main(["--seeds", "5", "--steps", "200", "--jobs", "1", "--shrink", "1"]) == 1
    printed = capsys.readouterr().out
    assert "5 of 5 schedules, 0 failed" in printed
    assert "python -m tests.proof.simulation --seed 0 --adapter --steps 200\n" in printed
    assert main(["--seed", "0", "--adapter", "--steps", "200"]) == 1
