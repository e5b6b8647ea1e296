"""The cluster that `init --hosts` writes, with real delay between its sites: docs/operating/sites.md."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from bench.distance import seconds_until_a_write
from bench.run import SOURCES
from bench.sites import BAD_DAY, SITES, Link, three_sites, why_unavailable, with_worst
from bench.spread import SuperNodes

pytestmark = [pytest.mark.process, pytest.mark.timeout(300), pytest.mark.needs_tool("ip")]

# The longest round trip exceeds the shortest configured election timeout. Loss could cause an election.
DELAYS = {ends: Link(link.round_trip_ms, link.jitter_ms) for ends, link in BAD_DAY.items()}
# Any node may win the first election. Then two links get shorter, which nodes notice sooner than the reverse.
EQUALLY_FAR = dict.fromkeys(DELAYS, DELAYS[frozenset((2, 3))])


def test_distant_sites_need_no_tuning(tmp_path: Path) -> None:
    if reason := why_unavailable():
        pytest.skip(reason)
    with three_sites(EQUALLY_FAR) as sites, SuperNodes(sites, tmp_path, SOURCES) as cluster:
        worst = cluster.leader()
        sites.connect(with_worst(DELAYS, worst))
        term = cluster.view(worst).term

        deadline = time.monotonic() + 120
        with ThreadPoolExecutor(len(SITES)) as clients:
            while cluster.view(worst).term == term:
                assert time.monotonic() < deadline, "the leadership has stayed at the worst site"
                list(clients.map(cluster.read, SITES))  # raises if a node refuses
                list(clients.map(cluster.write, SITES))
        best = cluster.leader()
        assert best != worst
        assert "is nearer to a majority" in (tmp_path / f"node-{worst}.log").read_text()
        assert cluster.view(best).term == term + 1, "the transfer is the only election"

        cluster.write(worst, "kept", b"acknowledged")
        cluster.kill(best)
        seconds_until_a_write(cluster, set(SITES) - {best})  # raises if none is acknowledged
        assert cluster.ask(cluster.leader(), "GET", "kept") == b"acknowledged"
