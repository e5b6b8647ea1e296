"""The libraries, installed unless they are there, a cluster for them, and the scripts that they send."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.machine.machine_support import RealRedis
from tests.proof.libraries import installed
from tests.proof.libraries.contenders import offered
from tests.proof.libraries.trial import ROAMS, Trial
from tests.support.cluster import Cluster, running


@pytest.fixture(scope="session", autouse=True)
def _installed() -> None:
    if not installed.VERSIONS.exists():
        installed.install()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three nodes for one test, which may kill them."""
    with running(tmp_path) as three:
        yield three


@pytest.fixture(scope="session")
def scripts(real_redis: RealRedis, tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    """By library, such as "redis 8.2.1 of pip": the scripts that its uses send to a real redis-server."""
    with offered(tmp_path_factory.mktemp("uses")) as uses:
        trial = Trial([use for use in uses if use.part != ROAMS], [real_redis.port] * 3)
        trial.run()
    if trial.faults:
        pytest.fail(f"These uses fail even with a real redis-server:\n{trial.report()}", pytrace=False)
    sent = [
        (use.library, *each)
        for use, taps in trial.taps.items()
        for tap in taps
        for each in tap.scripts.items()
    ]
    texts = {sha: text for _, sha, text in sent if text}  # Redis asks only the first library for a text
    found: dict[str, set[str]] = {}
    for library, sha, _ in sent:
        found.setdefault(library, set()).add(texts[sha])
    return {library: sorted(each) for library, each in found.items()}
