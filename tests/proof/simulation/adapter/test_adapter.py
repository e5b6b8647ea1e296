"""The schedules with a user's StateMachine are repeatable, and find bugs in the adapter and in the loop."""

from __future__ import annotations

import hashlib
from collections import deque
from typing import Any

import pytest

from super_node.raft.adapter import frozen
from super_node.raft.adapter.application import Adapter
from super_node.raft.adapter.machine import AdaptedMachine
from super_node.raft.request import NEVER, Request
from super_node.raft.sessions import SessionTable
from super_node.raft.worker.membership import Membership
from super_node.raft.worker.reads import Reads
from super_node.raft.worker.requests import Requests
from tests.proof.simulation.__main__ import main
from tests.proof.simulation.schedule import Schedule, execute


def _nothing(*_arguments: object) -> None:
    pass


def _read_at_once(reads: Reads, request: Request) -> None:
    reads.confirmed.append((0, deque([request])))


def _hash_in_order(value: object, _known: object) -> bytes:
    return hashlib.sha256(repr(value).encode()).digest()


def _extend_for_ever(_requests: Requests, request: Request) -> None:
    request.deadline = NEVER


def _acknowledge_removal(_membership: Membership, _node_id: int, request: Request, _now: float) -> None:
    request.reply([None])


# The complaint, and the arguments of setattr.
BUGS: dict[str, tuple[str, Any, str, Any]] = {
    "sessions are not restored from a snapshot": ("twice", SessionTable, "restore", _nothing),
    "a repeated Forward is applied again": ("twice", SessionTable, "recall", _nothing),
    "restore() is not called": ("differs", AdaptedMachine, "restore_loaded", _nothing),
    "a query has no read index": ("linearizable", Reads, "gather", _read_at_once),
    "a command that may have run is refused": ("in spite of", Request, "give_up", Request.fail),
    "a write has no deadline": ("outlasts its timeout", Requests, "extend_deadline", _extend_for_ever),
    "a stop leaves futures pending": ("outlasts its node", Requests, "close", _nothing),
    "the hook misses a step-down": ("on_leadership", Adapter, "stepped_down", _nothing),
    "a digest depends on the order of a dict": ("another digest", frozen, "_hash", _hash_in_order),
    "a removal is only acknowledged": ("not committed", Membership, "remove", _acknowledge_removal),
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
    monkeypatch.setattr(AdaptedMachine, "query", lambda *_: b"\x00")  # 0, which no key ever has
    assert main(["--seeds", "5", "--steps", "200", "--jobs", "1", "--shrink", "1"]) == 1
    printed = capsys.readouterr().out
    assert "5 of 5 schedules, 0 failed" in printed
    assert "python -m tests.proof.simulation --seed 0 --adapter --steps 200\n" in printed
    assert main(["--seed", "0", "--adapter", "--steps", "200"]) == 1
