"""In this folder, the fixture `local` is the network of the manual's examples."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.manual.example import NOVEMBER_BEGINS_MS, enroll_fleet, plan
from tests.support.local_cluster import SLOW_POLICY, LocalCluster
from tests.support.local_network import LocalNetwork, local_network


@pytest.fixture
def local(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalNetwork]:
    """Ann's, Bob's and Cy's services at the start of November 2027. Commands write into `tmp_path`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tests.support.local_cluster.START_MS", NOVEMBER_BEGINS_MS)
    cluster = LocalCluster(**SLOW_POLICY)

    with local_network(tmp_path, cluster, payouts=plan()) as network:
        enroll_fleet(network)
        yield network
