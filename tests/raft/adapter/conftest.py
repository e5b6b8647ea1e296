from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.raft.adapter.support import Nodes


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    nodes = Nodes(tmp_path)
    yield nodes
    for client in nodes.clients:
        client.close()
    nodes.stop(*nodes.running)
