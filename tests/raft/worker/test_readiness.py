"""status().ready is true only while a call through the node can succeed."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from super_node.raft.calls.client_messages import NodeReport, decode_report
from super_node.raft.core.messages import AppendEntriesResponse
from super_node.raft.status import MAX_NORMAL_LAG, NodeStatus, Obstacle, describe_unready
from super_node.raft.storage.errors import DiskFullError
from super_node.raft.worker.disk_trouble import HANG_MS
from super_node.raft.worker.housekeeping import MAX_WAIT_MS
from super_node.raft.worker.loop import BLOCKED_MS
from super_node.raft.worker.pings import MISSED_PINGS
from super_node.raft.worker.status_board import MAX_BUSY_MS
from tests.raft.worker.runtime_support import TIMEOUT_MAX, TIMEOUT_MIN, Bench
from tests.raft.worker.test_stalled_disk import SET, stall


def running(voters: int = 3) -> Bench:
    bench = Bench(voters=voters)
    bench.node._life.finish_start()
    assert not bench.node.status().ready, "it has no leader yet"
    return bench


def leading(voters: int = 3) -> Bench:
    bench = running(voters)
    bench.lead()
    assert bench.node.status().ready
    return bench


def following() -> Bench:
    bench = running()
    bench.follow(2)
    assert bench.node.status().ready
    return bench


def obstacle_of(bench: Bench) -> str:
    status = bench.node.status()
    assert status.ready == (not status.obstacle)
    return status.obstacle


def test_a_leader_without_a_majority() -> None:
    bench = leading()
    bench.turn(after_ms=TIMEOUT_MAX + 1)
    assert not bench.node.status().ready


def test_a_follower_without_heartbeats() -> None:
    bench = following()
    bench.turn(after_ms=TIMEOUT_MIN + 1)
    assert obstacle_of(bench) == Obstacle.LEADER_SILENT
    bench.follow(2)
    assert not obstacle_of(bench)


def test_a_follower_whose_messages_do_not_reach_the_leader() -> None:
    bench = following()
    for _ in range(MISSED_PINGS + 2):
        bench.node.send_ping_request(2)
        bench.follow(2)
    assert obstacle_of(bench) == Obstacle.LEADER_SILENT


def test_a_follower_that_lacks_much_of_the_log() -> None:
    bench = following()
    bench.turn((2, replace(bench.heartbeat(2), leader_commit=MAX_NORMAL_LAG + 1)))
    assert obstacle_of(bench) == Obstacle.BEHIND
    bench.replicate(SET)
    assert not obstacle_of(bench)


def test_a_machine_that_stays_busy() -> None:
    bench = following()
    bench.machine.is_busy = True
    bench.node.publish_status()
    assert not obstacle_of(bench)

    bench.loop.parts.board._free_ms -= MAX_BUSY_MS + 1
    bench.node.publish_status()
    assert obstacle_of(bench) == Obstacle.BUSY


@pytest.mark.parametrize("voters", [1, 3])
def test_a_stalled_disk(voters: int) -> None:
    bench = leading(voters)
    stall(bench, TIMEOUT_MIN)
    assert obstacle_of(bench) == Obstacle.DISK_STALLED
    bench.settle()
    assert not obstacle_of(bench)


@pytest.mark.parametrize("role", ["alone", "follower"])
def test_a_full_disk(role: str) -> None:
    bench = leading(1) if role == "alone" else following()
    bench.storage.log.low = True
    bench.turn()
    assert obstacle_of(bench) == Obstacle.DISK_FULL
    bench.storage.log.low = False
    bench.turn()
    assert not obstacle_of(bench)


def test_a_leader_whose_followers_have_full_disks() -> None:
    bench = leading()
    state = bench.state
    response = AppendEntriesResponse(state.term, True, state.log.last_index, state.round, full=True)
    bench.turn((2, response), (3, response))
    assert obstacle_of(bench) == Obstacle.DISK_FULL


def test_a_worker_that_waits_for_space_does_not_hang() -> None:
    def append() -> None:
        obstacles.append(obstacle_of(bench))
        bench.clock.now += HANG_MS
        if len(obstacles) < 3:
            raise DiskFullError("the disk is full")

    obstacles: list[str] = []
    bench = leading(1)
    bench.storage.log.on_append = append
    bench.ask(SET)
    assert obstacles == ["", Obstacle.DISK_FULL, Obstacle.DISK_FULL]


@pytest.mark.parametrize(
    ("idle_ms", "obstacle"), [(MAX_WAIT_MS, ""), (BLOCKED_MS, Obstacle.BLOCKED), (HANG_MS, Obstacle.HUNG)]
)
def test_a_blocked_worker(idle_ms: float, obstacle: str) -> None:
    bench = leading(1)
    bench.clock.now += idle_ms
    assert obstacle_of(bench) == obstacle
    bench.turn()
    assert not obstacle_of(bench)


@pytest.mark.parametrize(
    "change",
    [
        *({"state": state} for state in ("new", "starting", "stopping", "stopped", "failed")),
        {"role": "removed"},
        {"refusal": "its data directory is new"},
        {"disputed": True},
        {"has_quorum": False},
        {"obstacle": "of_a_later_release"},
    ],
)
def test_each_field_that_prevents_calls(change: dict[str, object]) -> None:
    status: NodeStatus = replace(leading().node.status(), **change)
    assert not status.ready and describe_unready(status)


def test_the_report_of_an_older_node_has_no_obstacle() -> None:
    report = msgspec.to_builtins(NodeReport(status=leading().node.status(), machine_version=1))
    del report["status"]["obstacle"]
    assert decode_report(msgspec.msgpack.encode(report)).status.ready
