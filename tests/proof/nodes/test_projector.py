"""MongoDB is killed again and again while the projector writes."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from tests.database.conftest import own_server, projectors  # noqa: F401 - fixtures
from tests.database.database_support import Model, NodeSource, Projectors, stored
from tests.database.test_projector import At, caught_up
from tests.support.mongodb import ReplicaSet
from tests.support.waiting import eventually


def work_until(fault: At, model: Model) -> None:
    """Followers earn and claim until the fault has happened."""
    while not fault.done.wait(0.01):
        if model.index - model.projected < 40:
            model.close_interval()
            model.claim("w3", 1)


def test_killed_under_load_and_restarted(
    own_server: EmbeddedServer,  # noqa: F811
    projectors: Projectors,  # noqa: F811
    caplog: pytest.LogCaptureFixture,
) -> None:
    """SIGKILL in mid-batch, three times at different commands; in the end MongoDB equals the model."""
    own_server.start()
    started = threading.Semaphore()

    def kill() -> None:
        started.acquire()  # the projector finds a server that comes back before start() has returned
        own_server.kill()

    model = Model(followers=20)
    kills = [
        At("insert", "intervals", 4, kill),
        At("update", "rewards", 9, kill),
        At("update", "claims", 12, kill),
    ]
    source = NodeSource(model, max_entries=4)
    projector = projectors(source, own_server.uri, "ledger", chunk_rows=15, listeners=kills, timeout_ms=5000)
    projector.start()
    for count, kill in enumerate(kills, 1):
        work_until(kill, model)
        # A server that is back at once lets the writer's retry succeed, without a warning.
        eventually(lambda count=count: caplog.text.count(" is away: ") >= count, "the warning")
        own_server.start()
        started.release()
    eventually(lambda: caught_up(model), "everything is projected")
    with new_client(own_server.uri) as client:
        assert stored(client["ledger"]) == model.documents()


def test_a_replica_set_loses_its_primary_under_load(
    tmp_path: Path,
    projectors: Projectors,  # noqa: F811
) -> None:
    """It steps down in mid-batch, then the next one is killed: no outcome is lost, none is there twice."""
    with ReplicaSet(tmp_path) as replica_set:
        model = Model(followers=20)
        faults = [
            At("insert", "intervals", 4, replica_set.step_down),
            At("update", "rewards", 20, lambda: replica_set.primary().kill()),
        ]
        source = NodeSource(model, max_entries=4)
        uri = replica_set.uri
        projector = projectors(source, uri, "ledger", chunk_rows=15, listeners=faults, timeout_ms=5000)
        projector.start()
        for fault in faults:
            work_until(fault, model)
        eventually(lambda: caught_up(model), "everything is projected")
        projector.stop()
        with new_client(uri) as client:
            assert stored(client["ledger"]) == model.documents()
