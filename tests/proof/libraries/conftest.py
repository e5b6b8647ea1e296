"""The libraries, installed unless they are there, and a cluster for them."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.proof.libraries import installed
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
