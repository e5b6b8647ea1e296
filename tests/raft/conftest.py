"""The cluster for tests that only talk to one.

The fixtures import what they need, because each mutant of the core starts pytest again and uses neither.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest

from tests.support.ports import free_port

if TYPE_CHECKING:
    from super_node.demo.mongodb import EmbeddedServer
    from tests.support.cluster import Cluster


@pytest.fixture(scope="module")
def mongodb(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedServer]:
    """Where the calm cluster writes what it has paid."""
    from super_node.demo.mongodb import EmbeddedServer

    with EmbeddedServer(tmp_path_factory.mktemp("calm-mongodb"), port=free_port()) as server:
        yield server


@pytest.fixture(scope="module")
def calm(tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three nodes that no test stops. They are patient, so that a busy machine brings no election: no turn is
    excused."""
    from super_node.demo.mongodb import NoServerError
    from tests.support.cluster import running
    from tests.support.followers import REWARDS
    from tests.support.ledger import check_balances

    raft = {"election_timeout_ms": [2000, 4000]}
    database = {"name": "calm"}
    with suppress(NoServerError):  # only the tests that read MongoDB need one
        database["uri"] = request.getfixturevalue("mongodb").uri
    with running(tmp_path_factory.mktemp("calm"), raft=raft, rewards=REWARDS, database=database) as cluster:
        cluster.leader()
        yield cluster
        check_balances(cluster)
        cluster.agree()
