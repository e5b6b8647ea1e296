"""The three locks of docs/redis.md, run unchanged, with contenders on all nodes."""

from __future__ import annotations

import re
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from super_node.runtime.rules import NEWEST
from tests.support.cluster import ROOT, Cluster, running
from tests.support.waiting import eventually

SECTION = (ROOT / "docs/redis.md").read_text().partition("\n## Locks\n")[2]
WAYS = re.findall(r"```python\n(.*?)```", SECTION, re.DOTALL)
TURNS = 10


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("locks")) as three:
        eventually(
            lambda: all(three.info(n)["rules"] == str(NEWEST) for n in three.ids), "the newest rules", 20
        )
        yield three


@pytest.mark.parametrize("way", range(3))
@pytest.mark.proof
@pytest.mark.process
def test_one_holder_at_a_time_and_none_left(cluster: Cluster, way: int) -> None:
    client, numbers, deadline = cluster.client(1), [], time.monotonic() + 20
    client.flushdb()

    def work(number: int | None = None) -> None:
        assert client.incr("holders") == 1
        numbers.append(number)
        client.decr("holders")

    def contend(node: int) -> None:
        while len(numbers) < TURNS and time.monotonic() < deadline:
            exec(WAYS[way], {"r": cluster.client(node), "uuid": uuid, "work": work})

    with ThreadPoolExecutor() as pool:
        list(pool.map(contend, cluster.ids))
    assert len(numbers) >= TURNS and not client.exists("report")
    given = [number for number in numbers if number is not None]
    assert given == sorted(set(given)) and bool(given) == (way == 2)
