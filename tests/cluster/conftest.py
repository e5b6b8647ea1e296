"""The cluster for tests that only talk to one."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import pytest

from super_node.demo.mongodb import NoServerError
from tests.support.cluster import Cluster, running
from tests.support.followers import REWARDS
from tests.support.ledger import check_balances


@pytest.fixture(scope="module")
def calm(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest, any_mongodb: None
) -> Iterator[Cluster]:
    """Three nodes that no test stops. They are patient, so that a busy machine brings no election: no turn is
    excused."""
    raft = {"election_timeout_ms": [2000, 4000]}
    database = {"name": request.path.stem}
    with suppress(NoServerError):  # only the tests that read MongoDB need one
        database["uri"] = request.getfixturevalue("server").uri
    with running(tmp_path_factory.mktemp("calm"), raft=raft, rewards=REWARDS, database=database) as cluster:
        cluster.leader()
        yield cluster
        check_balances(cluster)
        cluster.agree()
